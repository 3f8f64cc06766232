//! Options, times and values as text.

use crate::text::number::{parse_f64, parse_i64};
use crate::{Args, Error};
use arrayvec::ArrayVec;
use proto::resp::Reply;
use storage::value::series::Sample;

/// The arguments behind a command's fixed ones. As in Redis an option is found anywhere, and its first mention counts.
#[derive(Clone, Copy)]
pub(super) struct Words<'a> {
    pub all: Args<'a>,
    pub command: &'a [u8],
    /// Where labels begin. Several clients write IGNORE or ON_DUPLICATE behind them, so there a word in capitals is an option too.
    pub first_label: usize,
}

pub(super) fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

impl<'a> Words<'a> {
    pub fn of(args: Args<'a>, first: usize) -> Words<'a> {
        Words { all: &args[first..], command: args[0], first_label: usize::MAX }
    }
    /// For a command that may have LABELS.
    pub fn with_labels(args: Args<'a>, first: usize) -> Words<'a> {
        let words = Words::of(args, first);
        Words { first_label: words.position("LABELS").map_or(usize::MAX, |at| at + 1), ..words }
    }
    pub fn position(self, name: &str) -> Option<usize> {
        let is_it = |(at, word): (usize, &&[u8])| {
            is(word, name) && (at < self.first_label || *word == name.as_bytes())
        };
        self.all.iter().enumerate().position(is_it)
    }
    pub fn has(self, name: &str) -> bool {
        self.position(name).is_some()
    }
    /// All that follows an option.
    pub fn behind(self, name: &str) -> Option<Args<'a>> {
        self.position(name).map(|at| &self.all[at + 1..])
    }
    /// The word that follows an option. `Err`: there is none.
    pub fn operand(self, name: &str) -> Result<Option<&'a [u8]>, Error> {
        self.behind(name).map(|rest| rest.first().copied().ok_or_else(|| self.wrong_arity())).transpose()
    }
    /// The integer that follows an option.
    pub fn integer(self, name: &str, error: Error) -> Result<Option<i64>, Error> {
        self.behind(name).map(|rest| rest.first().and_then(|word| parse_i64(word)).ok_or(error)).transpose()
    }
    pub fn wrong_arity(self) -> Error {
        Error::Arity(String::from_utf8_lossy(self.command).to_lowercase())
    }
}

#[inline]
pub(super) fn parse_time(text: &[u8]) -> Option<u64> {
    parse_i64(text)?.try_into().ok()
}

/// The two ends of a range.
pub(super) fn parse_ends(from: &[u8], to: &[u8]) -> Result<(u64, u64), Error> {
    let from = if from == b"-" { 0 } else { parse_time(from).ok_or(refusal!("wrong fromTimestamp"))? };
    Ok((
        from,
        if to == b"+" { Sample::TIME_MAX } else { parse_time(to).ok_or(refusal!("wrong toTimestamp"))? },
    ))
}

/// A number as JSON writes it, or NaN.
#[inline]
pub(super) fn parse_value(text: &[u8]) -> Option<f64> {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    match unsigned.split_at(unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count()) {
        ([], rest) => is(rest.strip_prefix(b"+").unwrap_or(rest), "nan").then_some(f64::NAN),
        ([b'0', _, ..], _) => None,
        (_, [] | [b'.', b'0'..=b'9', ..] | [b'e' | b'E', ..]) => parse_f64(text),
        _ => None,
    }
}

/// A value's line of RESP2 has 27 bytes at most.
type Line = ArrayVec<u8, 32>;

#[inline]
fn put(line: &mut Line, bytes: &[u8]) {
    line.try_extend_from_slice(bytes).expect("a line is short");
}

/// The fewest digits that read back as the value: plain from 1 to 1e16, else as `2.5E-1`.
#[inline]
fn put_value(line: &mut Line, value: f64) {
    if !value.is_finite() {
        return put(line, if value.is_nan() { b"NaN" } else { &b"-Infinity"[usize::from(value > 0.0)..] });
    }
    if value.is_sign_negative() {
        line.push(b'-');
    }
    let size = value.abs();
    // Most measurements have two decimals at most, and integers are printed faster.
    let hundredths = (size * 100.0 + 0.5) as i64;
    if (size == 0.0 || (1.0..1e13).contains(&size)) && hundredths as f64 / 100.0 == size {
        put(line, itoa::Buffer::new().format(hundredths / 100).as_bytes());
        return match [hundredths / 10, hundredths].map(|number| b'0' + (number % 10) as u8) {
            [b'0', b'0'] => {}
            [first, b'0'] => put(line, &[b'.', first]),
            [first, second] => put(line, &[b'.', first, second]),
        };
    }
    let mut buffer = ryu::Buffer::new();
    let text = buffer.format_finite(size);
    let Some(decimals) = text.strip_prefix("0.") else {
        put(line, text.strip_suffix(".0").unwrap_or(text).as_bytes());
        if !(1.0..1e15).contains(&size) {
            line.make_ascii_uppercase();
        }
        return;
    };
    // Ryu writes an exponent itself behind five zeros.
    let digits = decimals.trim_start_matches('0').as_bytes();
    line.push(digits[0]);
    if digits.len() > 1 {
        line.push(b'.');
        put(line, &digits[1..]);
    }
    put(line, &[b'E', b'-', b'1' + (decimals.len() - digits.len()) as u8]);
}

/// What TS.ADD reads as this value, unless it is infinite.
pub(crate) fn text_of(value: f64) -> Line {
    let mut line = Line::new();
    put_value(&mut line, value);
    line
}

#[inline]
pub(super) fn reply_value(out: &mut Reply, value: f64) {
    if out.is_resp3() {
        return out.double(value);
    }
    let mut line = Line::new();
    line.push(b'+');
    put_value(&mut line, value);
    put(&mut line, b"\r\n");
    out.raw(&line);
}
