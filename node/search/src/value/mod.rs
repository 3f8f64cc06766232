//! Values of the fields of results: what APPLY, FILTER, SORTBY and reducers work with.

pub(crate) mod codec;
pub(crate) mod geo;
mod json;
pub(crate) mod pairs;
pub(crate) mod shape;
pub(crate) mod vectors;

use crate::args::float;
pub use json::PathMatches;
use proto::resp::{Reply, percent_g};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

#[derive(Clone, Default, Debug, PartialEq)]
pub enum Value {
    #[default]
    Null,
    Number(f64),
    Text(Arc<[u8]>),
    List(Arc<[Value]>),
    Json(Arc<PathMatches>),
}

impl Value {
    pub fn text(bytes: impl Into<Arc<[u8]>>) -> Value {
        Value::Text(bytes.into())
    }
    pub fn list(values: Vec<Value>) -> Value {
        Value::List(values.into())
    }
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// Those of a list, or else the value itself.
    pub(crate) fn elements(&self) -> &[Value] {
        if let Value::List(values) = self { values } else { std::slice::from_ref(self) }
    }

    /// The number that it is or says.
    pub fn number(&self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(*number),
            Value::Text(text) => float(text),
            Value::List(values) => values.first()?.number(),
            Value::Json(matches) => matches.first.number(),
            Value::Null => None,
        }
    }

    /// As clients see it.
    pub fn as_text(&self) -> Cow<'_, [u8]> {
        match self {
            Value::Null => Cow::Borrowed(b""),
            Value::Number(number) => Cow::Owned(number_text(*number).into_bytes()),
            Value::Text(text) => Cow::Borrowed(text),
            Value::Json(matches) => Cow::Borrowed(&matches.text),
            Value::List(values) => {
                Cow::Owned(values.iter().map(Value::as_text).collect::<Vec<_>>().join(&b","[..]))
            }
        }
    }

    pub fn is_true(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(values) => !values.is_empty(),
            Value::Json(matches) => matches.first.is_true(),
        }
    }

    /// The order of SORTBY: numbers by size, also where one of the two is text that says one; else by bytes.
    pub fn compare(&self, other: &Value) -> Ordering {
        match (self, other) {
            // Both zeros are one number.
            (Value::Number(a), Value::Number(b)) => (a + 0.0).total_cmp(&(b + 0.0)),
            (Value::Json(_), _) | (_, Value::Json(_)) => self.plain().compare(other.plain()),
            (Value::Null, Value::Null) => Ordering::Equal,
            (Value::Null, _) => Ordering::Less,
            (_, Value::Null) => Ordering::Greater,
            (Value::Text(a), Value::Text(b)) => a.cmp(b),
            (Value::List(a), Value::List(b)) => {
                let differing = a.iter().zip(b.iter()).map(|(a, b)| a.compare(b)).find(|o| o.is_ne());
                differing.unwrap_or(a.len().cmp(&b.len()))
            }
            _ => match (self.number(), other.number()) {
                (Some(a), Some(b)) => a.total_cmp(&b),
                _ => self.as_text().cmp(&other.as_text()),
            },
        }
    }

    /// Adds bytes that are the same for equal values and differ for others.
    pub fn write_key(&self, out: &mut Vec<u8>) {
        match self {
            Value::Null => out.push(0),
            Value::Number(number) => {
                // Both zeros are one number.
                let bits = (number + 0.0).to_bits();
                out.push(1);
                out.extend_from_slice(&bits.to_le_bytes());
            }
            Value::Text(_) | Value::Json(_) => {
                let text = &*self.as_text();
                out.push(if matches!(self, Value::Text(_)) { 2 } else { 4 });
                out.extend_from_slice(&(text.len() as u64).to_le_bytes());
                out.extend_from_slice(text);
            }
            Value::List(values) => {
                out.push(3);
                out.extend_from_slice(&(values.len() as u64).to_le_bytes());
                values.iter().for_each(|value| value.write_key(out));
            }
        }
    }

    pub fn reply(&self, out: &mut Reply) {
        match self {
            Value::Null => out.null(),
            Value::List(values) => {
                out.array(values.len());
                values.iter().for_each(|value| value.reply(out));
            }
            Value::Number(number) if let Some(text) = twelve_digits(*number, &mut [0; _]) => out.bulk(text),
            _ => out.bulk(&self.as_text()),
        }
    }

    /// Bytes that names with their values take, about.
    pub fn bytes_of(fields: &[(Vec<u8>, Value)]) -> usize {
        fields.iter().map(|(name, value)| size_of_val(name) + name.len() + value.bytes()).sum()
    }
    /// Bytes that it takes, about.
    pub fn bytes(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Text(text) => text.len(),
                Value::Json(matches) => matches.text.len() + matches.first.bytes(),
                Value::List(values) => values.iter().map(Value::bytes).sum(),
                _ => 0,
            }
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Value {
        Value::Number(value as u8 as f64)
    }
}

/// One end of a range of numbers.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Bound {
    pub number: f64,
    pub is_inclusive: bool,
}

/// A number as RediSearch writes it: without a point where it is an integer, else with 12 digits.
pub fn number_text(number: f64) -> String {
    if number.is_nan() {
        return "nan".into();
    }
    if number.is_infinite() {
        return if number > 0.0 { "inf".into() } else { "-inf".into() };
    }
    let whole = number as i64;
    if whole as f64 == number && whole != i64::MAX {
        whole.to_string()
    } else {
        twelve_digits(number, &mut [0; _])
            .map_or_else(|| percent_g(number, 12), |text| String::from_utf8_lossy(text).into())
    }
}

/// What `%.12g` writes, by way of an integer. `None`: it is too large or too small for that, or no number.
fn twelve_digits(number: f64, room: &mut [u8; 40]) -> Option<&[u8]> {
    const UNITS: [f64; 15] =
        [1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15];
    const END: usize = 18;
    let decimals = 1 + UNITS.partition_point(|unit| number.abs() * unit < 1e11);
    let unit = *UNITS.get(decimals - 1)?;
    let scaled = number.abs() * unit;
    let mut digits = (scaled + 0.5) as u64;
    if digits as f64 - scaled == 0.5 {
        // Halfway between two results, as distances often are. The rounding error of the product decides; without one, round to even.
        let lost = number.abs().mul_add(unit, -scaled);
        digits -= u64::from(lost < 0.0 || lost == 0.0 && digits % 2 == 1);
    }
    if !(100_000_000_000..1_000_000_000_000).contains(&digits) {
        return None;
    }
    room.fill(b'0');
    room[END - 12..END].copy_from_slice(itoa::Buffer::new().format(digits).as_bytes());
    // The decimals make room for the point.
    let point = END - decimals;
    room.copy_within(point..point + 15, point + 1);
    room[point] = b'.';
    let start = (END - 12).min(point - 1) - usize::from(number < 0.0);
    if number < 0.0 {
        room[start] = b'-';
    }
    let last = room[..=END].iter().rposition(|byte| *byte != b'0').expect("there is a point");
    Some(&room[start..last + usize::from(last > point)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quick_way_writes_the_same_digits() {
        for n in 1..2000 {
            for number in [
                f64::from(n).sin(),
                f64::from(n).cos() / 99.0,
                f64::from(n) / 4096.0,
                1.0 - f64::from(n) * 1e-15,
            ] {
                let number = number * 10f64.powi(n % 18 - 6);
                assert_eq!(number_text(number), percent_g(number, 12));
            }
        }
    }

    #[test]
    fn ties_and_their_neighbours_are_rounded_as_printf_does() {
        for n in 1..20_000 {
            let of_24_bits = f64::from((n as f32).sqrt() * 7.0);
            let in_13_digits = (1e11 + f64::from(n) * 7919.0 + 0.5) / 10f64.powi(n % 15 + 1);
            for number in
                [of_24_bits, in_13_digits].into_iter().flat_map(|at| [at.next_down(), at, at.next_up()])
            {
                let text = twelve_digits(number, &mut [0; _]).map(<[u8]>::to_vec);
                assert_eq!(text, Some(percent_g(number, 12).into_bytes()), "{number}");
            }
        }
    }

    #[test]
    fn numbers_are_written_as_integers_or_with_twelve_digits() {
        for (number, text) in [
            (5.0, "5"),
            (-0.0, "0"),
            (-1200.0, "-1200"),
            (0.00125, "0.00125"),
            (1.0 / 3.0, "0.333333333333"),
            (3e16, "30000000000000000"),
            (1e20, "1e+20"),
            (f64::NAN, "nan"),
            (f64::NEG_INFINITY, "-inf"),
            (0.1 + 0.2, "0.3"),
        ] {
            let mut reply = Reply::default();
            Value::Number(number).reply(&mut reply);
            assert_eq!(number_text(number), text);
            assert_eq!(reply.as_bytes(), format!("${}\r\n{text}\r\n", text.len()).as_bytes());
        }
    }

    #[test]
    fn text_that_says_a_number_is_compared_with_numbers_as_one() {
        assert_eq!(Value::text(*b"10").compare(&Value::Number(9.0)), Ordering::Greater);
        assert_eq!(Value::text(*b"10").compare(&Value::text(*b"9")), Ordering::Less);
        assert_eq!(Value::Null.compare(&Value::Number(-1.0)), Ordering::Less);
    }
}
