//! Numbers as C's `%g` writes them, and as Lua reads them. The interpreter uses these too: C's functions take three times as long.
#![allow(unsafe_code)]

use arrayvec::ArrayString;
use proto::resp::Shortest;
use std::ffi::{CStr, c_char, c_int};
use std::fmt::Write;

/// A sign, 17 digits, and zeros or an exponent.
pub type NumberText = ArrayString<32>;

/// An argument of `redis.call`, as Redis 8 writes it: a whole number without an exponent, any other with the fewest digits.
pub fn format_argument(value: f64) -> NumberText {
    let mut text = NumberText::new();
    if value as i64 as f64 == value && value.abs() <= (i64::MAX / 2) as f64 {
        text.push_str(itoa::Buffer::new().format(value as i64));
    } else {
        text.push_str(Shortest::of(value).as_str());
    }
    text
}

/// `%.<precision>g`.
pub fn format_g(value: f64, precision: usize) -> NumberText {
    assert!((1..=17).contains(&precision));
    let (mut text, size) = (NumberText::new(), value.abs());
    if value.is_sign_negative() {
        text.push('-');
    }
    if !value.is_finite() {
        text.push_str(if value.is_nan() { "nan" } else { "inf" });
    } else if size as u64 as f64 == size && (size as u64) < 10u64.pow(precision as u32) {
        text.push_str(itoa::Buffer::new().format(size as u64));
    } else {
        push_rounded(&mut text, size, precision);
    }
    text
}

fn push_rounded(text: &mut NumberText, size: f64, precision: usize) {
    const ZEROS: &str = "0000000000000000";
    let mut scientific = NumberText::new();
    write!(scientific, "{size:.*e}", precision - 1).expect("it has room");
    let (digits, exponent) = scientific.split_at(if precision == 1 { 1 } else { precision + 1 });
    let (first, others) = (&digits[..1], digits.get(2..).unwrap_or("").trim_end_matches('0'));
    let exponent: i32 = exponent[1..].parse().expect("Rust writes a number");
    let point = |fraction: &str| if fraction.is_empty() { "" } else { "." };
    let mut push = |parts: &[&str]| parts.iter().for_each(|part| text.push_str(part));
    if !(-4..precision as i32).contains(&exponent) {
        push(&[first, point(others), others]);
        write!(text, "e{exponent:+03}").expect("it has room");
    } else if exponent < 0 {
        push(&["0.", &ZEROS[..(-exponent - 1) as usize], first, others]);
    } else {
        let (whole, fraction) = others.split_at(others.len().min(exponent as usize));
        push(&[first, whole, &ZEROS[..exponent as usize - whole.len()], point(fraction), fraction]);
    }
}

/// Writes a number as `tostring` does, and returns the length.
///
/// # Safety
/// `text` has room for a [`NumberText`].
// SAFETY: nothing else has this name.
#[unsafe(no_mangle)]
unsafe extern "C" fn shoal_lua_write_number(number: f64, text: *mut u8) -> usize {
    if number > 0.0 && f64::from(number as u32) == number {
        let (mut rest, len) = (number as u32, (number as u32).ilog10() as usize + 1);
        for at in (0..len).rev() {
            // SAFETY: as the caller's. There are at most ten digits.
            unsafe { text.add(at).write(b'0' + (rest % 10) as u8) };
            rest /= 10;
        }
        return len;
    }
    let written = format_g(number, 14);
    // SAFETY: as the caller's.
    unsafe { text.copy_from_nonoverlapping(written.as_ptr(), written.len()) };
    written.len()
}

/// Reads a decimal number with nothing around it. 0: the text is something else, which Lua has to look at.
///
/// # Safety
/// `text` ends with a zero.
// SAFETY: nothing else has this name.
#[unsafe(no_mangle)]
unsafe extern "C" fn shoal_lua_read_number(
    text: *const c_char,
    number: &mut std::mem::MaybeUninit<f64>,
) -> c_int {
    // SAFETY: as the caller's.
    let read = decimal(unsafe { CStr::from_ptr(text) }.to_bytes());
    read.map(|read| number.write(read)).is_some().into()
}

fn decimal(text: &[u8]) -> Option<f64> {
    let is_number = text.iter().all(|c| matches!(c, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-'));
    is_number.then(|| std::str::from_utf8(text).ok()?.parse().ok())?
}

/// The number that a text is. Follows Lua: space around it, and hexadecimal.
pub fn number_of(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?.trim();
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if let Some(hex) = unsigned.strip_prefix("0x").or(unsigned.strip_prefix("0X")) {
        let number = u64::from_str_radix(hex, 16).ok()? as f64;
        return Some(if text.starts_with('-') { -number } else { number });
    }
    decimal(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    unsafe extern "C" {
        fn snprintf(text: *mut u8, len: usize, format: *const c_char, ...) -> c_int;
        fn strtod(text: *const u8, end: *mut *mut c_char) -> f64;
    }

    #[test]
    fn drawn_numbers_are_written_and_read_as_by_the_c_library() {
        let mut rng = crate::Rng::new(1);
        for _ in 0..100_000 {
            let (digits, scale) = (rng.next_u64() >> rng.below(64), 10f64.powi(rng.below(24) as i32));
            let values =
                [f64::from_bits(rng.next_u64()), digits as f64 / scale, -(digits as f64) / 8.0, scale - 0.5];
            let (value, precision) = (values[rng.below(4) as usize], 1 + rng.below(17) as usize);
            let mut of_c = [0; 32];
            // SAFETY: the arguments fit the format, and the text ends with a zero afterwards.
            let (len, read) = unsafe {
                let len =
                    snprintf(of_c.as_mut_ptr(), of_c.len(), c"%.*g".as_ptr(), precision as c_int, value);
                (len as usize, strtod(of_c.as_ptr(), std::ptr::null_mut()))
            };
            assert_eq!(format_g(value, precision).as_bytes(), &of_c[..len], "{value:e} {precision}");
            assert_eq!(decimal(&of_c[..len]), value.is_finite().then_some(read));
        }
    }

    #[test]
    fn arguments_are_written_as_by_redis() {
        for (value, text) in [
            (0.1, "0.1"),
            (1e-7, "1e-7"),
            (-0.0, "0"),
            (1e17, "100000000000000000"),
            (2f64.powi(62), "4611686018427387904"),
            (1e19, "1e+19"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(&*format_argument(value), text);
        }
    }

    #[test]
    fn as_c_writes_them() {
        for (value, text) in [
            (1.0, "1"),
            (-3.5, "-3.5"),
            (0.1, "0.10000000000000001"),
            (1e15, "1000000000000000"),
            (1e17, "1e+17"),
            (9007199254740993.0, "9007199254740992"),
            (1e-5, "1.0000000000000001e-05"),
            (-0.0, "-0"),
            (f64::INFINITY, "inf"),
        ] {
            assert_eq!(&*format_g(value, 17), text);
        }
        for (value, text) in [(0.1, "0.1"), (1e15, "1e+15"), (123456789012345.0, "1.2345678901234e+14")] {
            assert_eq!(&*format_g(value, 14), text);
        }
    }
}
