//! Text to document in one pass, for text without mistakes and without a name that an object has twice. Any other is left to
//! [`super::parse`], which is slower.
//!
//! Each function takes the text from where it is to read, and returns what is left. So that stays in registers.

use super::names::{self, MEMBERS_MAX};
use super::text::plain_len;
use super::write::DIGITS_MAX;
use super::{DEPTH_MAX, Names, POWERS, Writer};
use smallvec::SmallVec;

pub(super) fn scan(text: &[u8], names: Option<&Names>) -> Option<Writer> {
    if !text.is_ascii() && std::str::from_utf8(text).is_err() {
        return None;
    }
    let out = Writer { out: Vec::with_capacity(text.len() + 64) };
    let mut scanner = Scanner { names, next_name: 0, out };
    let rest = scanner.value(text, 0)?;
    skip_spaces(rest).is_empty().then_some(scanner.out)
}

struct Scanner<'n> {
    names: Option<&'n Names>,
    /// The number of the name that probably comes next. Names get their numbers in the order of the first document of a kind.
    next_name: usize,
    out: Writer,
}

/// What is left of the text. `None`: it is not for this reader.
type Rest<'t> = Option<&'t [u8]>;

impl Scanner<'_> {
    /// A value that stands in `depth` others.
    #[inline(always)] // members are many and short
    fn value<'t>(&mut self, text: &'t [u8], depth: usize) -> Rest<'t> {
        match skip_spaces(text) {
            text @ [b'"', ..] => self.string(text),
            [b'{', rest @ ..] if depth < DEPTH_MAX => self.object(rest, depth + 1),
            [b'[', rest @ ..] if depth < DEPTH_MAX => self.array(rest, depth + 1),
            [b't', b'r', b'u', b'e', rest @ ..] => Some(rest).inspect(|_| self.out.bool(true)),
            [b'f', b'a', b'l', b's', b'e', rest @ ..] => Some(rest).inspect(|_| self.out.bool(false)),
            [b'n', b'u', b'l', b'l', rest @ ..] => Some(rest).inspect(|_| self.out.null()),
            text => self.number(text),
        }
    }

    #[inline(always)] // as `value`
    fn string<'t>(&mut self, text: &'t [u8]) -> Rest<'t> {
        let content = &text[1..];
        let len = plain_len(content);
        let [b'"', rest @ ..] = &content[len..] else {
            return string(text, |string| self.out.string(string));
        };
        self.out.string_at_start(content, len);
        Some(rest)
    }

    fn array<'t>(&mut self, mut text: &'t [u8], depth: usize) -> Rest<'t> {
        let (mark, mut count) = (self.out.begin(), 0);
        while let Some(member) = next_member(&mut text, count, b']')? {
            text = self.value(member, depth)?;
            count += 1;
        }
        self.out.end(mark, false, count);
        Some(text)
    }

    fn object<'t>(&mut self, mut text: &'t [u8], depth: usize) -> Rest<'t> {
        let (mark, mut seen) = (self.out.begin(), SeenNames::default());
        while let Some(member) = next_member(&mut text, seen.len(), b'}')? {
            let (hash, rest) = self.name(member, self.names.filter(|_| seen.len() < MEMBERS_MAX))?;
            seen.add(hash);
            text = self.value(rest, depth)?;
        }
        self.out.end(mark, true, seen.len());
        seen.are_different().then_some(text)
    }

    /// A name with its colon. Returns its hash as well.
    #[inline(always)] // as `value`
    fn name<'t>(&mut self, text: &'t [u8], names: Option<&Names>) -> Option<(u64, &'t [u8])> {
        let Some(found) = names.and_then(|names| names.strip(self.next_name, text)) else {
            return self.other_name(text, names);
        };
        self.out.shared_name(self.next_name);
        self.next_name += 1;
        Some(found)
    }
    fn other_name<'t>(&mut self, text: &'t [u8], names: Option<&Names>) -> Option<(u64, &'t [u8])> {
        let mut hash = 0;
        let rest = string(text, |name| {
            hash = names::hash(name);
            self.next_name =
                self.out.name_among(name, hash, names).map_or(self.next_name, |number| number + 1);
        })?;
        Some((hash, skip_spaces(rest).strip_prefix(b":")?))
    }

    #[inline(always)] // as `value`
    fn number<'t>(&mut self, text: &'t [u8]) -> Rest<'t> {
        let (sign, unsigned) = if let [b'-', rest @ ..] = text { (-1, rest) } else { (1, text) };
        let (whole, after_whole) = digits(unsigned, 0)?;
        if unsigned[0] == b'0' && unsigned.len() - after_whole.len() > 1 {
            return None;
        }
        let ((value, rest), power) = match after_whole {
            [b'.', fraction @ ..] => {
                digits(fraction, whole).map(|read| (read, fraction.len() - read.1.len()))?
            }
            _ => ((whole, after_whole), 0),
        };
        // 18 digits fit into 63 bits, and -0 is no integer.
        let is_plain = unsigned.len() - rest.len() <= 18 && (value != 0 || sign > 0);
        match rest {
            [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] => {
                return self.other_number(text, digits(exponent, 0)?.1);
            }
            _ if is_plain && power == 0 => self.out.int(sign * value),
            _ if is_plain && power < POWERS.len() && value < DIGITS_MAX => {
                self.out.decimal(sign * value, power as u8);
            }
            _ => return self.other_number(text, rest),
        }
        Some(rest)
    }
    /// The number that stands before `rest`.
    fn other_number<'t>(&mut self, text: &[u8], rest: &'t [u8]) -> Rest<'t> {
        let text = std::str::from_utf8(&text[..text.len() - rest.len()]).ok()?;
        if let Ok(value) = text.parse() {
            self.out.uint(value);
        } else if let Ok(value @ ..0) = text.parse() {
            self.out.int(value);
        } else {
            self.out.float(text.parse().ok().filter(|value: &f64| value.is_finite())?);
        }
        Some(rest)
    }
}

#[inline(always)]
fn skip_spaces(mut text: &[u8]) -> &[u8] {
    while let [b' ' | b'\n' | b'\t' | b'\r', rest @ ..] = text {
        text = rest;
    }
    text
}

/// The text from the member behind the first `count` on, if there is one. Else `text` is what follows the `end`.
#[inline(always)]
fn next_member<'t>(text: &mut &'t [u8], count: usize, end: u8) -> Option<Option<&'t [u8]>> {
    match skip_spaces(text) {
        [b',', rest @ ..] if count > 0 => Some(Some(skip_spaces(rest))),
        [byte, rest @ ..] if *byte == end => {
            *text = rest;
            Some(None)
        }
        first => (count == 0).then_some(Some(first)),
    }
}

/// Reads a string with its quotes, and calls `take` with it.
fn string(text: &[u8], take: impl FnOnce(&[u8])) -> Rest<'_> {
    let content = text.strip_prefix(b"\"")?;
    let unescaped;
    let (string, rest) = match content.split_at(plain_len(content)) {
        (plain, [b'"', rest @ ..]) => (plain, rest),
        _ => {
            unescaped = escaped_string(text)?;
            (unescaped.0.as_bytes(), unescaped.1)
        }
    };
    take(string);
    Some(rest)
}
fn escaped_string(text: &[u8]) -> Option<(String, &[u8])> {
    let mut strings = serde_json::Deserializer::from_slice(text).into_iter::<String>();
    Some((strings.next()?.ok()?, &text[strings.byte_offset()..]))
}

/// Appends digits to a number, which may wrap. `None`: there is none.
#[inline(always)]
fn digits(text: &[u8], mut number: i64) -> Option<(i64, &[u8])> {
    let mut left = text;
    while let [digit @ b'0'..=b'9', rest @ ..] = left {
        (number, left) = (number.wrapping_mul(10).wrapping_add(i64::from(digit - b'0')), rest);
    }
    (left.len() < text.len()).then_some((number, left))
}

/// The hashes of the names of an object.
#[derive(Default)]
struct SeenNames {
    hashes: SmallVec<[u64; 32]>,
    /// One bit for each hash, and those that several have: only these may be the same.
    bits: u64,
    bits_twice: u64,
}

impl SeenNames {
    #[inline]
    fn len(&self) -> usize {
        self.hashes.len()
    }
    #[inline]
    fn add(&mut self, hash: u64) {
        self.hashes.push(hash);
        self.bits_twice |= self.bits & Self::bit(hash);
        self.bits |= Self::bit(hash);
    }
    #[inline]
    fn bit(hash: u64) -> u64 {
        1 << (hash >> 58)
    }

    #[inline]
    fn are_different(&mut self) -> bool {
        if self.hashes.spilled() {
            self.hashes.sort_unstable();
            return self.hashes.windows(2).all(|pair| pair[0] != pair[1]);
        }
        let hashes = self.hashes.as_slice();
        let is_again = |(at, hash): (usize, &u64)| {
            self.bits_twice & Self::bit(*hash) != 0 && hashes[..at].contains(hash)
        };
        self.bits_twice == 0 || !hashes.iter().enumerate().any(is_again)
    }
}
