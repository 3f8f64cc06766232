//! Text to document in one pass, for text without mistakes and without a name that an object has twice. Any other is left to
//! [`super::parse`], which is slower.

use super::names::{self, MEMBERS_MAX};
use super::text::plain_len;
use super::write::DIGITS_MAX;
use super::{DEPTH_MAX, Names, POWERS, Writer};
use smallvec::SmallVec;
use std::borrow::Cow;

pub(super) fn scan(text: &[u8], names: Option<&Names>) -> Option<Writer> {
    let out = Writer { out: Vec::with_capacity(text.len() + 16) };
    let mut scanner = Scanner { text: std::str::from_utf8(text).ok()?, at: 0, names, out };
    scanner.value(0)?;
    scanner.peek().is_none().then_some(scanner.out)
}

struct Scanner<'a> {
    text: &'a str,
    at: usize,
    names: Option<&'a Names>,
    out: Writer,
}

impl<'a> Scanner<'a> {
    #[inline]
    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }
    /// The next byte that is no space.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\n' | b'\t' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }
    #[inline]
    fn take(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }
    #[inline]
    fn word(&mut self, word: &[u8]) -> Option<()> {
        self.rest().starts_with(word).then(|| self.at += word.len())
    }

    /// A value that stands in `depth` others.
    fn value(&mut self, depth: usize) -> Option<()> {
        match self.peek()? {
            b'"' => self.string().map(|string| self.out.string(&string)),
            b'{' if depth < DEPTH_MAX => self.object(depth + 1),
            b'[' if depth < DEPTH_MAX => self.members(b']', |scanner| scanner.value(depth + 1)),
            b't' => self.word(b"true").map(|()| self.out.bool(true)),
            b'f' => self.word(b"false").map(|()| self.out.bool(false)),
            b'n' => self.word(b"null").map(|()| self.out.null()),
            _ => self.number(),
        }
    }

    #[inline]
    fn members(&mut self, end: u8, mut member: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        let (mark, mut count) = (self.out.begin(), 0);
        self.at += 1;
        while self.take(end).is_none() {
            if count > 0 {
                self.take(b',')?;
            }
            member(self)?;
            count += 1;
        }
        self.out.end(mark, end == b'}', count);
        Some(())
    }

    fn object(&mut self, depth: usize) -> Option<()> {
        let mut hashes = SmallVec::<[u64; 32]>::new();
        self.members(b'}', |scanner| {
            let name = scanner.string()?;
            let hash = names::hash(&name);
            let names = scanner.names.filter(|_| hashes.len() < MEMBERS_MAX);
            scanner.out.name_among(&name, hash, names);
            hashes.push(hash);
            scanner.take(b':')?;
            scanner.value(depth)
        })?;
        if !hashes.spilled() {
            return (1..hashes.len()).all(|i| !hashes[..i].contains(&hashes[i])).then_some(());
        }
        hashes.sort_unstable();
        hashes.windows(2).all(|pair| pair[0] != pair[1]).then_some(())
    }

    #[inline(always)] // returned through memory it costs a tenth
    fn string(&mut self) -> Option<Cow<'a, [u8]>> {
        self.take(b'"')?;
        let (rest, len) = (self.rest(), plain_len(self.rest()));
        if *rest.get(len)? != b'"' {
            return self.escaped_string().map(Cow::Owned);
        }
        self.at += len + 1;
        Some(Cow::Borrowed(&rest[..len]))
    }
    fn escaped_string(&mut self) -> Option<Vec<u8>> {
        let mut strings = serde_json::Deserializer::from_str(&self.text[self.at - 1..]).into_iter::<String>();
        let string = strings.next()?.ok()?;
        self.at += strings.byte_offset() - 1;
        Some(string.into_bytes())
    }

    fn number(&mut self) -> Option<()> {
        let (start, mut digits) = (self.at, 0);
        let sign = if self.word(b"-").is_some() { -1 } else { 1 };
        let (is_zero_first, whole) = (self.rest().starts_with(b"0"), self.digits(&mut digits)?);
        if is_zero_first && whole > 1 {
            return None;
        }
        let power = if self.word(b".").is_some() { self.digits(&mut digits)? } else { 0 };
        let has_exponent = self.word(b"e").or_else(|| self.word(b"E")).is_some();
        if has_exponent {
            self.word(b"+").or_else(|| self.word(b"-"));
            self.digits(&mut 0)?;
        }
        // 18 digits fit into 63 bits, and -0 is no integer.
        let is_plain = !has_exponent && whole + power <= 18 && (digits != 0 || sign > 0);
        let text = &self.text[start..self.at];
        if is_plain && power == 0 {
            self.out.int(sign * digits);
        } else if is_plain && power < POWERS.len() && digits < DIGITS_MAX {
            self.out.decimal(sign * digits, power as u8);
        } else if let Ok(value) = text.parse() {
            self.out.uint(value);
        } else if let Ok(value @ ..0) = text.parse() {
            self.out.int(value);
        } else {
            self.out.float(text.parse().ok().filter(|value: &f64| value.is_finite())?);
        }
        Some(())
    }

    /// Appends digits to a number, which may wrap. Returns how many; `None`: there is none.
    #[inline]
    fn digits(&mut self, number: &mut i64) -> Option<usize> {
        let start = self.at;
        while let Some(digit @ b'0'..=b'9') = self.text.as_bytes().get(self.at) {
            *number = number.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'));
            self.at += 1;
        }
        (self.at > start).then_some(self.at - start)
    }
}
