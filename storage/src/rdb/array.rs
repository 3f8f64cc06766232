//! Arrays as Redis 8.8 writes them: the number of elements, where the last insertion was, then index and value of each.
//!
//! A value is an integer, a double or a string. Redis writes a double where that is how it holds the text, which is the one
//! [`double_text`] gives. The form was compared with Redis 8.8.0.

use super::object::{DUPLICATE, Input, Stop};
use super::write::{Encoding, Format, put_len, put_string};
use crate::Array;
use crate::value::part::Part;
use crate::value::set::IntText;
use std::iter;

/// How the next value is written.
pub(super) mod tag {
    pub const STRING: u64 = 0;
    pub const INT: u64 = 1;
    pub const DOUBLE: u64 = 2;
    /// Up to seven bytes, which Redis holds without an allocation.
    pub const SHORT_STRING: u64 = 3;
}
const SHORT_MAX: usize = 7;
/// What Redis holds as an integer has 62 bits.
const INTS: std::ops::Range<i64> = -(1 << 61)..1 << 61;

pub(super) fn put_array(out: &mut Vec<u8>, array: &Array, format: &Encoding<'_>) {
    put_begin(out, array);
    array.iter().for_each(|(index, value)| put_element(out, index, value, format));
}

/// What [`put_array`] writes, in pieces and behind `head`.
pub(super) fn array_pieces(head: Vec<u8>, array: Array, format: Format) -> impl Iterator<Item = Vec<u8>> {
    /// Choice: as many as are written at a time.
    const PIECE_BYTES: usize = 64 << 10;
    let (mut begun, mut next) = (head, Some(0));
    put_begin(&mut begun, &array);
    iter::from_fn(move || {
        let mut out = std::mem::take(&mut begun);
        let mut elements = array.range(next?, u64::MAX);
        next = loop {
            let Some((index, value)) = elements.next() else { break None };
            put_element(&mut out, index, value, &(&format).into());
            if out.len() >= PIECE_BYTES {
                break Some(index + 1);
            }
        };
        Some(out)
    })
}

fn put_begin(out: &mut Vec<u8>, array: &Array) {
    put_len(out, array.count());
    put_len(out, array.inserted().is_some().into());
    array.inserted().into_iter().for_each(|index| put_len(out, index));
}

fn put_element(out: &mut Vec<u8>, index: u64, value: Part<'_>, format: &Encoding<'_>) {
    put_len(out, index);
    match value {
        Part::Int(value) if INTS.contains(&value) => {
            put_len(out, tag::INT);
            out.extend_from_slice(&value.to_le_bytes());
        }
        value => value.with(|bytes| {
            put_len(out, if bytes.len() <= SHORT_MAX { tag::SHORT_STRING } else { tag::STRING });
            put_string(out, bytes, format);
        }),
    }
}

pub(super) fn read_array(input: &mut Input<'_>) -> Result<Array, Stop> {
    let mut array = Array::new();
    let count = input.len()?;
    let inserted = match input.len()? {
        0 => None,
        1 => Some(read_index(input)?),
        _ => return Err(Stop::Corrupt("an unknown form of array")),
    };
    for _ in 0..count {
        let index = read_index(input)?;
        let is_new = match input.len()? {
            tag::STRING | tag::SHORT_STRING => array.set(index, &input.string()?),
            tag::INT => array.set(index, &IntText::new(input.i64_le()?)),
            tag::DOUBLE => array.set(index, double_text(f64::from_bits(input.u64_le()?)).as_bytes()),
            _ => return Err(Stop::Corrupt("an unknown element of an array")),
        };
        if !is_new {
            return Err(DUPLICATE);
        }
    }
    array.set_inserted(inserted);
    Ok(array)
}

/// Moves behind an array without building it.
pub(super) fn skip_array(input: &mut Input<'_>) -> Result<(), Stop> {
    let count = input.len()?;
    if input.len()? == 1 {
        input.len()?;
    }
    (0..count).try_for_each(|_| match (input.len()?, input.len()?).1 {
        tag::STRING | tag::SHORT_STRING => input.skip_string(),
        tag::INT | tag::DOUBLE => input.u64_le().map(drop),
        _ => Err(Stop::Corrupt("an unknown element of an array")),
    })
}

fn read_index(input: &mut Input<'_>) -> Result<u64, Stop> {
    match input.len()? {
        index if index <= Array::INDEX_MAX => Ok(index),
        _ => Err(Stop::Corrupt("an index beyond all arrays")),
    }
}

/// The text that an array of Redis holds as this double: the shortest digits that read back equal, with an exponent where
/// plain digits would be many, and with `.0` where they would be those of an integer.
fn double_text(value: f64) -> String {
    let text = proto::resp::Shortest::of(value);
    let is_whole = text.as_bytes().iter().all(|c| c.is_ascii_digit() || *c == b'-');
    [text.as_str(), if is_whole { ".0" } else { "" }].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_have_the_text_that_redis_gives() {
        for text in [
            "0.0",
            "-0.0",
            "1.0",
            "-7.25",
            "100000.0",
            "1e+23",
            "1.5e+300",
            "-2.5e-10",
            "0.0001",
            "0.000125",
            "123456789.125",
            "0.30000000000000004",
            "5e-324",
            "inf",
            "-inf",
            "nan",
        ] {
            let value: f64 = text.parse().unwrap();
            assert_eq!(double_text(value), text);
        }
    }
}
