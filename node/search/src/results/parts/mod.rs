//! A question to several nodes: each answers for the documents of its own slots, and one of them joins the answers.
//!
//! A part holds what is needed to join it: by what its results are ordered, how far its groups have got, and which slots it is
//! about. Whoever joins makes sure that each slot is there once.

mod figures;
mod hybrid;
pub mod leaving;
mod rows;
mod search;

pub use crate::index::slots::Slots;
pub use crate::matching::figures::{Figures, LACKS_FIGURES, Round};
pub use figures::MARK as FIGURES_MARK;

// Old paths, for programs that use this crate as a library.
pub mod codec {
    pub use crate::value::codec::*;
}

use crate::error::Result;
use crate::value::codec::{BROKEN, Reader, put_bytes, put_len};
use proto::{Slot, SlotRange};
use std::collections::BTreeSet;

/// The form of parts. A node of a release that writes another one is not understood.
const FORM: u8 = 1;

impl Slots {
    /// Writes what a part begins with.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.push(FORM);
        put_len(self.0.len(), out);
        for range in self.0.iter() {
            out.extend_from_slice(&range.first.number().to_le_bytes());
            out.extend_from_slice(&range.last.number().to_le_bytes());
        }
    }
}

/// Texts, such as tags.
pub fn write_list(texts: &[Vec<u8>], out: &mut Vec<u8>) {
    put_len(texts.len(), out);
    texts.iter().for_each(|text| put_bytes(text, out));
}
/// All texts of several such lists, each once.
pub fn join_lists(parts: &[&[u8]]) -> Result<BTreeSet<Vec<u8>>> {
    let mut all = BTreeSet::new();
    for part in parts {
        all.extend(Reader::new(part).list(|reader| Ok(reader.bytes()?.to_vec()))?);
    }
    Ok(all)
}

/// A part as it came: its slots, and the rest.
pub fn read(bytes: &[u8]) -> Result<(Vec<SlotRange>, &[u8])> {
    let mut reader = Reader::new(bytes);
    if reader.byte()? != FORM {
        return Err(BROKEN);
    }
    let slot = |reader: &mut Reader<'_>| {
        let number = reader.take(2)?.try_into().expect("two bytes");
        Slot::new(u16::from_le_bytes(number)).ok_or(BROKEN)
    };
    let mut ranges = Vec::new();
    for _ in 0..reader.count()? {
        ranges.push(SlotRange::new(slot(&mut reader)?, slot(&mut reader)?).ok_or(BROKEN)?);
    }
    Ok((ranges, reader.rest()))
}

#[cfg(test)]
mod tests;
