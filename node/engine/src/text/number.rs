//! Numbers as Redis reads them: strict, without leading zeros, plus signs or spaces.

use crate::error::Error;
use std::ops::RangeInclusive;

/// An integer in its only canonical form: `-0`, `+1`, `01` and ` 1` are none.
pub fn parse_i64(text: &[u8]) -> Option<i64> {
    match text {
        [] => None,
        [b'0'] => Some(0),
        [b'1'..=b'9', ..] => digits(text).and_then(|n| i64::try_from(n).ok()),
        [b'-', rest @ ..] if matches!(rest, [b'1'..=b'9', ..]) => {
            let n = digits(rest)?;
            if n == 1 << 63 { Some(i64::MIN) } else { i64::try_from(n).ok().map(|n| -n) }
        }
        _ => None,
    }
}

/// An unsigned integer in canonical form.
pub fn parse_u64(text: &[u8]) -> Option<u64> {
    match text {
        [b'0'] => Some(0),
        [b'1'..=b'9', ..] => digits(text),
        _ => None,
    }
}

/// An integer within bounds. Errors as Redis words them: no integer at all, or out of these bounds.
pub fn parse_within(text: &[u8], bounds: RangeInclusive<i64>) -> Result<i64, Error> {
    let n = parse_i64(text).ok_or(Error::NotInteger)?;
    match bounds.contains(&n) {
        true => Ok(n),
        false => Err(Error::err(&format!(
            "value is out of range, value must between {} and {}",
            bounds.start(),
            bounds.end()
        ))),
    }
}

#[inline]
fn digits(text: &[u8]) -> Option<u64> {
    if text.len() < 8 { few_digits(text) } else { many_digits(text) }
}

/// Too few to overflow.
#[inline]
fn few_digits(text: &[u8]) -> Option<u64> {
    text.iter().try_fold(0, |n, c| c.is_ascii_digit().then(|| n * 10 + u64::from(c - b'0')))
}

/// Eight at a time: a timestamp has thirteen.
fn many_digits(text: &[u8]) -> Option<u64> {
    const EACH: u64 = 0x0101_0101_0101_0101;
    let (head, chunks) = text.as_rchunks::<8>();
    chunks.iter().try_fold(few_digits(head)?, |n, chunk| {
        let ones = u64::from_be_bytes(*chunk) ^ (EACH * u64::from(b'0'));
        // Adding 6 carries a byte above 9 into its high half.
        if (ones | ones.wrapping_add(EACH * 6)) & (EACH * 0xF0) != 0 {
            return None;
        }
        let twos = ((ones >> 8) * 10 + ones) & 0x00FF_00FF_00FF_00FF;
        let fours = ((twos >> 16) * 100 + twos) & 0x0000_FFFF_0000_FFFF;
        n.checked_mul(100_000_000)?.checked_add((fours >> 32) * 10_000 + (fours & 0xFFFF))
    })
}

/// A floating point number as `strtod` reads it, without surrounding space; never NaN.
pub fn parse_f64(text: &[u8]) -> Option<f64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    if let Some(value) = short_decimal(digits) {
        return Some(if digits.len() < text.len() { -value } else { value });
    }
    let text = std::str::from_utf8(text).ok()?;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if unsigned.is_empty() || unsigned.len() > FLOAT_BYTES_MAX {
        return None;
    }
    if let Some(hex) = unsigned.strip_prefix("0x").or(unsigned.strip_prefix("0X")) {
        let value = hex_parts(hex)
            .map(|(digits, exponent)| digits as f64 * 2f64.powi(exponent))
            .filter(|v| v.is_finite())?;
        return Some(if text.starts_with('-') { -value } else { value });
    }
    if unsigned.eq_ignore_ascii_case("inf") || unsigned.eq_ignore_ascii_case("infinity") {
        return Some(if text.starts_with('-') { f64::NEG_INFINITY } else { f64::INFINITY });
    }
    // Rust also reads `nan`, which is no number here, and overflows to infinity, which Redis refuses.
    if !unsigned.bytes().all(|c| c.is_ascii_digit() || matches!(c, b'.' | b'e' | b'E' | b'+' | b'-')) {
        return None;
    }
    text.parse::<f64>().ok().filter(|v| v.is_finite())
}

/// A few digits, with a point or without, as most numbers are. They and the power of ten are exact, so their quotient is rounded once.
#[inline]
fn short_decimal(text: &[u8]) -> Option<f64> {
    if matches!(text, [] | [b'.']) || text.len() > f64::DIGITS as usize {
        return None;
    }
    let (mut value, mut divisor) = (0, None);
    for c in text {
        match (c, &mut divisor) {
            (b'.', None) => divisor = Some(1),
            (b'0'..=b'9', divisor) => {
                value = value * 10 + i64::from(c - b'0');
                *divisor = divisor.map(|divisor: i64| divisor * 10);
            }
            _ => return None,
        }
    }
    Some(divisor.map_or(value as f64, |divisor| value as f64 / divisor as f64))
}

/// A number as `strtod` reads a whole C string: up to a NUL, past spaces, and nothing at all as 0.
pub fn parse_c_f64(text: &[u8]) -> Option<f64> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    if text.is_empty() {
        return Some(0.0);
    }
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    parse_f64(&text[text.iter().take_while(|byte| is_space(byte)).count()..])
}

/// Redis reads no longer text as a float.
const FLOAT_BYTES_MAX: usize = 5 * 1024 - 1;

/// What stands behind `0x`, such as `1.8p+1`: an integer, and the power of two to multiply it by.
pub(super) fn hex_parts(text: &str) -> Option<(u64, i32)> {
    let (number, exponent) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = u64::from_str_radix(&[whole, fraction].concat(), 16).ok()?;
    let exponent = i32::from(exponent.parse::<i16>().ok()?) - 4 * fraction.len() as i32;
    (exponent.abs() < f64::MAX_EXP).then_some((digits, exponent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_read_as_the_standard_library_does_whichever_byte_is_changed() {
        let numbers = ["18446744073709551615000000", "99999999999999999999999999"];
        for number in numbers.iter().flat_map(|number| (1..=number.len()).map(|len| &number[..len])) {
            for (at, byte) in (0..number.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
                let mut text = number.as_bytes().to_vec();
                text[at] = byte;
                let wanted = String::from_utf8_lossy(&text).parse().ok().filter(|_| byte != b'+');
                assert_eq!(digits(&text), wanted, "{text:?}");
            }
        }
    }

    #[test]
    fn integers_have_one_form() {
        for text in ["", "-", "-0", "+1", "01", " 1", "1 ", "9223372036854775808", "1.0", "0x1"] {
            assert_eq!(parse_i64(text.as_bytes()), None, "{text}");
        }
        for n in [0, 1, -1, i64::MAX, i64::MIN, 1234567890] {
            assert_eq!(parse_i64(n.to_string().as_bytes()), Some(n));
        }
        assert_eq!(parse_u64(b"18446744073709551615"), Some(u64::MAX));
        assert_eq!(parse_u64(b"18446744073709551616"), None);
    }

    #[test]
    fn floats() {
        for text in ["", "nan", "1 ", " 1", "1e400", "abc", "--1", "1e"] {
            assert_eq!(parse_f64(text.as_bytes()), None, "{text}");
        }
        assert_eq!(parse_f64(b"-inf"), Some(f64::NEG_INFINITY));
        assert_eq!(parse_f64(b"+1.5e3"), Some(1500.0));
        assert_eq!(parse_f64(b"3."), Some(3.0));
        for text in ["0", "-0", "0012", "-999999999999999", "9999999999999999", "-", "+", "+7", "12a"] {
            let expected = text.parse::<f64>().ok().map(f64::to_bits);
            assert_eq!(parse_f64(text.as_bytes()).map(f64::to_bits), expected, "{text}");
        }
    }

    #[test]
    fn floats_in_c_strings() {
        assert_eq!(parse_c_f64(b""), Some(0.0));
        assert_eq!(parse_c_f64(b" \x0b1.5"), Some(1.5));
        assert_eq!(parse_c_f64(b"2\0x"), Some(2.0));
        for text in ["nan", " ", "1 "] {
            assert_eq!(parse_c_f64(text.as_bytes()), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn decimals_are_read_as_the_standard_library_reads_them(text in r"-?[0-9]{0,9}\.{0,2}[0-9]{0,9}") {
            assert_eq!(parse_f64(text.as_bytes()).map(f64::to_bits), text.parse().ok().map(f64::to_bits));
        }
    }
}
