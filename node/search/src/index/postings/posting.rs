//! One word in one document, as bytes: a head of one byte, and a rest.
//!
//! | head | says | rest |
//! |---|---|---|
//! | `1fpppppp` | the word stands once, at position `p` in the first or second field | none |
//! | `0nnnffll` | frequency `n`, the set of fields `f + 1`, and `l + 1` bytes of positions | the positions |
//! | `00000000` | nothing | the same three numbers as varints, then the positions |
//!
//! Each position stands as its distance from the one before, in a varint.

pub use crate::schema::FieldSet;

/// What one document says of a word.
#[derive(Clone, Copy, Debug)]
pub struct Posting<'a> {
    pub frequency: u32,
    pub fields: FieldSet,
    /// Places of the word in the document, ascending.
    pub positions: &'a [u32],
}

const SINGLE: u8 = 0x80;

impl Posting<'_> {
    #[inline]
    pub fn write(&self, out: &mut Vec<u8>) {
        match *self {
            Posting { frequency: 1, fields: fields @ 1..=2, positions: &[position @ ..64] } => {
                out.push(SINGLE | (fields as u8 - 1) << 6 | position as u8)
            }
            _ => self.write_with_rest(out),
        }
    }

    fn write_with_rest(&self, out: &mut Vec<u8>) {
        let gaps = || {
            self.positions
                .iter()
                .scan(0, |last, position| Some(position - std::mem::replace(last, *position)))
        };
        let len: u32 = gaps().map(|gap| (gap | 1).ilog2() / 7 + 1).sum();
        if let (1..8, 1..=4, 1..=4) = (self.frequency, self.fields, len) {
            out.push((self.frequency << 4 | (self.fields as u32 - 1) << 2 | (len - 1)) as u8);
        } else {
            let numbers = [0, self.frequency.into(), self.fields, len.into()];
            numbers.into_iter().for_each(|number| write_varint(number, |byte| out.push(byte)));
        }
        gaps().for_each(|gap| write_varint(gap.into(), |byte| out.push(byte)));
    }
}

/// A written posting.
#[derive(Clone, Copy)]
pub struct Written<'a> {
    head: u8,
    pub frequency: u32,
    pub fields: FieldSet,
    bytes: &'a [u8],
    positions: usize,
    /// Of its rest.
    pub end: usize,
}

impl<'a> Written<'a> {
    /// Whether all but the positions can be read without the rest.
    #[inline]
    pub fn is_told_by(head: u8) -> bool {
        head != 0
    }
    /// Whether there is no rest.
    #[inline]
    pub fn is_only(head: u8) -> bool {
        head >= SINGLE
    }

    /// The rest begins at `at`.
    #[inline(always)]
    pub fn read(head: u8, bytes: &'a [u8], at: usize) -> Written<'a> {
        if Written::is_told_by(head) {
            // The two forms follow each other by chance.
            let choose =
                |single: u8, other| std::hint::select_unpredictable(Written::is_only(head), single, other);
            let (frequency, fields) = (choose(1, head >> 4), choose(head >> 6 & 1, head >> 2 & 3) + 1);
            let end = at + usize::from(choose(0, (head & 3) + 1));
            return Written {
                head,
                frequency: frequency.into(),
                fields: fields.into(),
                bytes,
                positions: at,
                end,
            };
        }
        std::hint::cold_path();
        let (frequency, at) = read_varint(bytes, at);
        let (fields, at) = read_varint(bytes, at);
        let (len, at) = read_varint(bytes, at);
        Written { head, frequency: frequency as u32, fields, bytes, positions: at, end: at + len as usize }
    }

    /// `None`: some position is 63 or more.
    #[inline(always)]
    pub fn position_bits(&self) -> Option<u64> {
        let (mut bits, mut last) = (0u64, 0);
        self.each_position(|position| (bits, last) = (bits | 1u64.wrapping_shl(position), position));
        (last < 63 && bits != 0).then_some(bits)
    }
    #[inline(always)]
    pub fn each_position(&self, mut each: impl FnMut(u32)) {
        if Written::is_only(self.head) {
            return each((self.head & 63).into());
        }
        let (mut position, mut at) = (0, self.positions);
        while at < self.end {
            let (gap, next) = read_varint(self.bytes, at);
            (position, at) = (position + gap as u32, next);
            each(position);
        }
    }
}

#[inline]
pub fn write_varint(mut number: u128, mut push: impl FnMut(u8)) {
    while number >= 0x80 {
        push(number as u8 | 0x80);
        number >>= 7;
    }
    push(number as u8);
}

/// The varint at `at`, and where it ends.
#[inline(always)]
pub fn read_varint(bytes: &[u8], mut at: usize) -> (u128, usize) {
    if bytes[at] < 0x80 {
        return (bytes[at].into(), at + 1);
    }
    if bytes[at + 1] < 0x80 {
        return ((u32::from(bytes[at] & 0x7f) | u32::from(bytes[at + 1]) << 7).into(), at + 2);
    }
    std::hint::cold_path();
    let (mut number, mut shift) = (0, 0);
    loop {
        number |= u128::from(bytes[at] & 0x7f) << shift;
        if bytes[at] < 0x80 {
            return (number, at + 1);
        }
        (at, shift) = (at + 1, shift + 7);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_read_as_it_was_written() {
        for (frequency, fields, positions, len) in [
            (1, 1, &[0][..], 1),
            (1, 2, &[63], 1),
            (1, 2, &[64], 2),
            (1, 4, &[1], 2),
            (7, 3, &[1, 2, 200], 5),
            (8, 1, &[1], 5),
            (2, 5, &[1, 2], 6),
            (2, 1, &[200, 100_000], 9),
        ] {
            let (mut bytes, mut read) = (Vec::new(), Vec::new());
            Posting { frequency, fields, positions }.write(&mut bytes);
            let written = Written::read(bytes[0], &bytes, 1);
            written.each_position(|position| read.push(position));
            assert_eq!((written.frequency, written.fields, &read[..]), (frequency, fields, positions));
            assert_eq!((bytes.len(), written.end), (len, len), "{positions:?}");
        }
    }
}
