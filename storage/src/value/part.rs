//! Strings inside the blocks of streams and arrays: integers and short strings with one byte of overhead or none.
//!
//! ```text
//! 0x00..0x7F  the integer itself          0x80..0xBF  string of 0 to 63 bytes
//! 0xC0..0xDF  integer of 13 bits, 2 bytes  0xE0..0xEF  string of up to 4095 bytes, 2 bytes of head
//! 0xF0        string, length in 4 bytes    0xF1..0xF4  integer of 2, 3, 4, 8 bytes
//! ```
//! Higher first bytes are free for marks of those who use this.
//! Bytes are those of this module's own writing: reading them checks nothing but the slice's bounds.

use crate::value::set::parse_int;

/// A field name or a value of a stream's entry, or an element of an array.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part<'a> {
    Int(i64),
    Bytes(&'a [u8]),
}

impl Part<'_> {
    /// Calls `f` with the bytes; an integer's are its decimal text.
    #[inline]
    pub fn with<R>(self, f: impl FnOnce(&[u8]) -> R) -> R {
        match self {
            Part::Int(value) => f(itoa::Buffer::new().format(value).as_bytes()),
            Part::Bytes(bytes) => f(bytes),
        }
    }

    /// The bytes in an allocation of their own.
    pub fn to_vec(self) -> Vec<u8> {
        self.with(<[u8]>::to_vec)
    }
}

/// A part as it is written: all of an integer, or what stands before the bytes of a string.
pub(super) struct Encoded<'a> {
    head: [u8; HEAD_MAX],
    head_len: u8,
    bytes: &'a [u8],
}

/// An integer of eight bytes behind its tag.
const HEAD_MAX: usize = 9;

impl Encoded<'_> {
    pub(super) fn len(&self) -> usize {
        self.head_len as usize + self.bytes.len()
    }
    fn head(&self) -> &[u8] {
        &self.head[..self.head_len as usize]
    }
    /// Fills `out`, which is as long as the part.
    pub(super) fn write(&self, out: &mut [u8]) {
        let (head, bytes) = out.split_at_mut(self.head_len as usize);
        head.copy_from_slice(self.head());
        bytes.copy_from_slice(self.bytes);
    }
}

/// Makes a part of bytes, an integer if they are the canonical text of one.
pub(super) fn encode(bytes: &[u8]) -> Encoded<'_> {
    match parse_int(bytes) {
        Some(value) => encode_int(value),
        None => encode_bytes(bytes),
    }
}

fn encoded<'a>(tag: &[u8], rest: &[u8], bytes: &'a [u8]) -> Encoded<'a> {
    let mut head = [0; HEAD_MAX];
    head[..tag.len()].copy_from_slice(tag);
    head[tag.len()..tag.len() + rest.len()].copy_from_slice(rest);
    Encoded { head, head_len: (tag.len() + rest.len()) as u8, bytes }
}

fn encode_int(value: i64) -> Encoded<'static> {
    let le = value.to_le_bytes();
    let (tag, width) = match value {
        0..=127 => (value as u8, 0),
        -4096..=4095 => {
            let bits = (value & 0x1FFF) as u16;
            return encoded(&[0xC0 | (bits >> 8) as u8, bits as u8], &[], &[]);
        }
        -0x8000..=0x7FFF => (0xF1, 2),
        -0x80_0000..=0x7F_FFFF => (0xF2, 3),
        -0x8000_0000..=0x7FFF_FFFF => (0xF3, 4),
        _ => (0xF4, 8),
    };
    encoded(&[tag], &le[..width], &[])
}

fn encode_bytes(bytes: &[u8]) -> Encoded<'_> {
    match bytes.len() {
        n @ 0..=63 => encoded(&[0x80 | n as u8], &[], bytes),
        n @ 64..=4095 => encoded(&[0xE0 | (n >> 8) as u8, n as u8], &[], bytes),
        n => {
            let n = u32::try_from(n).expect("callers bound the length");
            encoded(&[0xF0], &n.to_le_bytes(), bytes)
        }
    }
}

/// Appends a part, as an integer if its text is the canonical text of one.
pub(super) fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    let part = encode(bytes);
    out.extend_from_slice(part.head());
    out.extend_from_slice(part.bytes);
}

/// Reads the part at `at`, which moves behind it.
#[inline(always)] // for most parts a call costs more than the work
pub(super) fn read<'a>(bytes: &'a [u8], at: &mut usize) -> Part<'a> {
    let (tag, from) = (bytes[*at], *at + 1);
    let (part, end) = match tag {
        0..=0x7F => (Part::Int(tag.into()), from),
        0x80..=0xBF => {
            let end = from + (tag & 63) as usize;
            (Part::Bytes(&bytes[from..end]), end)
        }
        _ => {
            let mut end = *at;
            (read_any(bytes, &mut end), end)
        }
    };
    *at = end;
    part
}

fn read_any<'a>(bytes: &'a [u8], at: &mut usize) -> Part<'a> {
    let (head, len, is_int) = shape(bytes, *at);
    let from = *at + head;
    *at = from + len;
    let data = &bytes[from..*at];
    if !is_int {
        return Part::Bytes(data);
    }
    Part::Int(match bytes[from - head] {
        tag @ 0..=0x7F => tag as i64,
        tag @ 0xC0..=0xDF => {
            let bits = ((tag & 31) as i64) << 8 | data[0] as i64;
            (bits << 51) >> 51
        }
        // Each width on its own: copying so many bytes as it turns out takes longer than all the rest.
        0xF1 => i16::from_le_bytes(data.try_into().expect("two bytes")).into(),
        0xF2 => (i32::from_le_bytes([0, data[0], data[1], data[2]]) >> 8).into(),
        0xF3 => i32::from_le_bytes(data.try_into().expect("four bytes")).into(),
        _ => i64::from_le_bytes(data.try_into().expect("eight bytes")),
    })
}

/// Moves `at` behind the part that stands there.
#[inline(always)] // as `read`
pub(super) fn skip(bytes: &[u8], at: &mut usize) {
    *at += match bytes[*at] {
        0..=0x7F => 1,
        tag @ 0x80..=0xBF => 1 + (tag & 63) as usize,
        _ => {
            let (head, len, _) = shape(bytes, *at);
            head + len
        }
    };
}

/// Bytes of head and of data of the part at `at`, and whether it is an integer.
#[inline]
fn shape(bytes: &[u8], at: usize) -> (usize, usize, bool) {
    match bytes[at] {
        0..=0x7F => (1, 0, true),
        tag @ 0x80..=0xBF => (1, (tag & 63) as usize, false),
        0xC0..=0xDF => (1, 1, true),
        tag @ 0xE0..=0xEF => (2, ((tag & 15) as usize) << 8 | bytes[at + 1] as usize, false),
        0xF0 => {
            let len: [u8; 4] = bytes[at + 1..at + 5].try_into().expect("four bytes");
            (5, u32::from_le_bytes(len) as usize, false)
        }
        0xF1 => (1, 2, true),
        0xF2 => (1, 3, true),
        0xF3 => (1, 4, true),
        0xF4 => (1, 8, true),
        tag => unreachable!("part of kind {tag}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::varint::{put_varint, varint};

    #[test]
    fn integers_and_strings_of_all_widths() {
        let mut texts: Vec<Vec<u8>> = Vec::new();
        for bits in 0..63 {
            for delta in [-1, 0, 1] {
                for sign in [1, -1] {
                    texts.push(((1i64 << bits) + delta).wrapping_mul(sign).to_string().into());
                }
            }
        }
        texts.push(i64::MIN.to_string().into());
        texts.extend([0, 1, 63, 64, 4095, 4096, 70_000].map(|n| vec![b'x'; n]));
        texts.extend(["-0", "01", "1 ", "9223372036854775808"].map(|t| t.into()));
        let mut out = Vec::new();
        texts.iter().for_each(|t| put(&mut out, t));
        let (mut at, mut skipped) = (0, 0);
        for text in &texts {
            assert_eq!(&read(&out, &mut at).to_vec(), text);
            skip(&out, &mut skipped);
            assert_eq!(at, skipped);
        }
        assert_eq!(at, out.len());
    }

    #[test]
    fn small_integers_take_one_or_two_bytes() {
        for (text, bytes) in [("0", 1), ("127", 1), ("128", 2), ("-4096", 2), ("4096", 3), ("1000000", 4)] {
            let mut out = Vec::new();
            put(&mut out, text.as_bytes());
            assert_eq!(out.len(), bytes, "{text}");
        }
    }

    #[test]
    fn numbers_of_all_widths() {
        for value in [0, 1, 127, 128, 1 << 35, u64::MAX] {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            let mut at = 0;
            assert_eq!((varint(&out, &mut at), at), (value, out.len()));
        }
    }
}
