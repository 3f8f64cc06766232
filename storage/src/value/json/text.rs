//! Document to text.

use super::{Item, Members, Name, View, number, tag, unzigzag};

/// What stands between the parts of a text. By default nothing does.
#[derive(Clone, Copy, Default)]
pub struct Style<'a> {
    /// Once for each array or object around a line.
    pub indent: &'a [u8],
    /// Before each member, and before the end.
    pub newline: &'a [u8],
    /// Behind a name's colon.
    pub space: &'a [u8],
}

impl Item<'_> {
    /// The value as text, in its shortest form.
    pub fn to_text(self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.text_len_guess());
        self.write_text(&Style::default(), 0, &mut text);
        text
    }

    /// Room in which most texts fit.
    pub fn text_len_guess(self) -> usize {
        2 * self.as_bytes().len() + 32
    }

    /// Appends the value as text. `depth`: of arrays and objects that the caller has begun.
    #[inline(always)] // members are many and short
    pub fn write_text(self, style: &Style<'_>, depth: usize, out: &mut Vec<u8>) {
        if self.bytes[self.at] == tag::DECIMAL && write_decimal(&self.bytes[self.at + 1..], out) {
            return;
        }
        match self.view() {
            View::Null => out.extend_from_slice(b"null"),
            View::Bool(value) => out.extend_from_slice(if value { b"true" } else { b"false" }),
            View::Int(value) => out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes()),
            View::Uint(value) => out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes()),
            // The shortest digits that give the number again, in the layout that RedisJSON has.
            View::Float(value) => out.extend_from_slice(ryu::Buffer::new().format_finite(value).as_bytes()),
            View::String(value) => write_string(value, out),
            View::Array(members) => write_members(members, false, style, depth, out),
            View::Object(members) => write_members(members, true, style, depth, out),
        }
    }
}

/// Writes the digits of a decimal as they are kept. False: it is so small that it is written with an exponent.
fn write_decimal(bytes: &[u8], out: &mut Vec<u8>) -> bool {
    const ZEROS: &[u8] = b"0.0000";
    let (mut at, mut buffer) = (0, itoa::Buffer::new());
    let (value, power) = (unzigzag(number(bytes, &mut at)), usize::from(bytes[at]));
    let digits = buffer.format(value.unsigned_abs()).as_bytes();
    let pieces = match digits.len().checked_sub(power) {
        _ if power == 0 => [digits, b".", b"0"],
        Some(whole @ 1..) => [&digits[..whole], b".", &digits[whole..]],
        _ => match ZEROS.get(..2 + power - digits.len()) {
            Some(zeros) => [zeros, b"", digits],
            None => return false,
        },
    };
    out.extend((value < 0).then_some(b'-'));
    pieces.into_iter().flatten().for_each(|byte| out.push(*byte));
    true
}

fn write_members(
    mut members: Members<'_>,
    is_object: bool,
    style: &Style<'_>,
    depth: usize,
    out: &mut Vec<u8>,
) {
    let (begin, end) = if is_object { (b'{', b'}') } else { (b'[', b']') };
    out.push(begin);
    let is_empty = members.len() == 0;
    for (i, (name, item)) in std::iter::from_fn(|| members.next_member()).enumerate() {
        if i > 0 {
            out.push(b',');
        }
        style.begin_line(depth + 1, out);
        if is_object {
            match name {
                Name::Shared(number) => item.names.expect("its document has them").write(number, out),
                Name::Own(name) => {
                    write_string(name, out);
                    out.push(b':');
                }
            }
            if !style.space.is_empty() {
                out.extend_from_slice(style.space);
            }
        }
        item.write_text(style, depth + 1, out);
    }
    if !is_empty {
        style.begin_line(depth, out);
    }
    out.push(end);
}

impl Style<'_> {
    #[inline]
    pub fn begin_line(&self, depth: usize, out: &mut Vec<u8>) {
        if self.newline.is_empty() && self.indent.is_empty() {
            return;
        }
        out.extend_from_slice(self.newline);
        (0..depth).for_each(|_| out.extend_from_slice(self.indent));
    }
}

/// Bytes before the first quote, backslash or control character. It looks at eight at a time.
#[inline]
pub(super) fn plain_len(bytes: &[u8]) -> usize {
    const EACH: u64 = u64::MAX / 0xFF;
    // The lowest byte that is below a number gets its top bit set; those above it may.
    let below = |word: u64, bound: u8| word.wrapping_sub(EACH * u64::from(bound)) & !word & (EACH << 7);
    let equal = |word: u64, byte: u8| below(word ^ (EACH * u64::from(byte)), 1);
    let special = |word: u64| below(word, 0x20) | equal(word, b'"') | equal(word, b'\\');
    let (words, rest) = bytes.as_chunks::<8>();
    for (i, word) in words.iter().map(|word| u64::from_le_bytes(*word)).enumerate() {
        let found = special(word);
        if found != 0 {
            return 8 * i + found.trailing_zeros() as usize / 8;
        }
    }
    if bytes.last_chunk().is_some_and(|word| special(u64::from_le_bytes(*word)) == 0) {
        return bytes.len();
    }
    8 * words.len() + rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | 0..0x20)).count()
}

/// Only what must be is escaped.
pub fn write_string(value: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    let mut rest = value;
    while let Some(at) = Some(plain_len(rest)).filter(|at| *at < rest.len()) {
        out.extend_from_slice(&rest[..at]);
        let letter = match rest[at] {
            b'\n' => b'n',
            b'\r' => b'r',
            b'\t' => b't',
            8 => b'b',
            12 => b'f',
            byte => byte,
        };
        out.push(b'\\');
        if letter < 0x20 {
            const DIGITS: &[u8; 16] = b"0123456789abcdef";
            out.extend_from_slice(b"u00");
            out.extend_from_slice(&[DIGITS[usize::from(letter >> 4)], DIGITS[usize::from(letter & 15)]]);
        } else {
            out.push(letter);
        }
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}
