//! Sections of an RDB file: runs of whole records of keys, which other threads decode. Finding where records end takes a small
//! part of the time that building their values takes.

use super::object::{Input, Stop};
use super::read::Decoder;
use super::{op, skip};

/// See the module's head.
pub struct Section<'a> {
    /// The file's decoder, which has passed over it.
    pub(super) of: &'a Decoder,
    pub(super) bytes: &'a [u8],
    /// Where it begins in the file.
    pub(super) offset: u64,
}

impl Section<'_> {
    /// Where it ends in the file.
    pub fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
    /// A decoder that has all bytes of the section, and gives its keys.
    pub fn decoder(&self) -> Decoder {
        self.of.of_section(self.bytes, self.offset)
    }
}

/// Where sections of at least `len_min` bytes end, and how many keys they have. The last one may be shorter. It ends before the first
/// record that is not whole, is no key, or cannot be passed over.
pub(super) fn find(bytes: &[u8], len_min: usize, is_valkey: bool) -> (Vec<usize>, u64) {
    let (mut input, mut ends, mut keys) = (Input::new(bytes), Vec::new(), 0);
    let (mut start, mut end) = (0, 0);
    while let Ok(true) = pass_key(&mut input, is_valkey) {
        (end, keys) = (input.at(), keys + 1);
        if end - start >= len_min {
            ends.push(end);
            start = end;
        }
    }
    ends.extend((end > start).then_some(end));
    (ends, keys)
}

/// Moves behind a key with its marks and its value. False: something else comes first.
#[inline]
fn pass_key(input: &mut Input<'_>, is_valkey: bool) -> Result<bool, Stop> {
    loop {
        match input.u8()? {
            op::EXPIRE_MS => _ = input.take(8)?,
            op::EXPIRE_S => _ = input.take(4)?,
            op::IDLE => _ = input.len()?,
            op::FREQ => _ = input.u8()?,
            op::SLOT_INFO => _ = (input.len()?, input.len()?, input.len()?),
            op::UNREAD_MIN.. => return Ok(false),
            number => {
                input.skip_string()?;
                return skip::elements(input, number, is_valkey);
            }
        }
    }
}
