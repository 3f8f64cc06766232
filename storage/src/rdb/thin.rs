//! The record of a thin base: a key whose value is in `cold-dir`. Its type is Shoal's own, so that every other reader refuses the file.
//!
//! ```text
//! type 200, key (a string), form u8, elements (a length), place u64
//! ```
//! The form has the kind in its low three bits, the encoding in the next four, and in the highest whether a string was changed in place.

use super::object::{Input, Stop};
use super::write::{put_len, put_marks, put_string};
use super::{Access, Format, kind};
use crate::ColdValue;
use crate::cold::Place;

const RAW: u8 = 1 << 7;

/// What a thin base says of a value.
#[derive(Clone, Copy, Debug)]
pub struct ThinValue {
    pub(crate) cold: ColdValue,
    pub(crate) is_raw: bool,
}

impl ThinValue {
    pub(crate) fn write(self, out: &mut Vec<u8>, key: &[u8], expire_ms: Option<i64>, access: Access) {
        put_marks(out, expire_ms, access);
        out.push(kind::THIN);
        put_string(out, key, &(&Format { compress: false, ..Format::default() }).into());
        out.push(self.cold.stored_form() | if self.is_raw { RAW } else { 0 });
        put_len(out, self.cold.elements.into());
        out.extend_from_slice(&self.cold.place.to_bits().to_le_bytes());
    }

    /// Reads what follows the key.
    pub(super) fn read(input: &mut Input<'_>) -> Result<ThinValue, Stop> {
        let (form, elements, place) = (input.u8()?, input.len()?, Place::from_bits(input.u64_le()?));
        let cold =
            u32::try_from(elements).ok().and_then(|count| ColdValue::from_stored(form & !RAW, count, place));
        Ok(ThinValue {
            cold: cold.ok_or(Stop::Corrupt("a value of no known form"))?,
            is_raw: form & RAW != 0,
        })
    }
}
