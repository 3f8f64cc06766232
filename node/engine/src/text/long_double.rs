//! Sums as INCRBYFLOAT and HINCRBYFLOAT make them: 80-bit floats of x87, printed as `%.17Lf` without trailing zeros. Those of
//! AROP are printed as `%.17Lg`.
//!
//! Rust has no such type, and clients see its digits: 9223372036854775807 plus 10.1 is 9223372036854775817. Only what Redis
//! needs is here: reading decimal text, one addition, printing. Rounding is to nearest, ties to even, as the hardware and glibc do.
//! Bounds: texts have at most 5 KiB, and numbers at most [`DIGITS_MAX`] digits before the point.

use super::number::parse_f64;

/// The sum of two numbers in text. `None`: one is no number, or infinite.
pub fn add(a: &[u8], b: &[u8]) -> Option<String> {
    let sum = Float::parse(a)?.plus(Float::parse(b)?).print();
    (sum.trim_start_matches('-').len() <= DIGITS_MAX).then_some(sum)
}

/// The largest x87 number has one more.
const DIGITS_MAX: usize = 4932;

/// Whether a stored text can be added to. Sums may be larger than any `f64`, and are printed without an exponent.
pub(crate) fn is_number(text: &[u8]) -> bool {
    parse_f64(text).is_some() || is_printed_sum(text)
}

fn is_printed_sum(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    (1..=DIGITS_MAX).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit)
}

/// A number as AROP reads it.
#[derive(Clone, Copy, Debug)]
pub struct Number(Value);

#[derive(Clone, Copy, Debug)]
enum Value {
    Finite(Float),
    Infinite {
        is_negative: bool,
    },
    /// The sum of both infinities.
    Nan,
}

impl From<i64> for Number {
    fn from(value: i64) -> Number {
        Number(Value::Finite(Float::of_int(value.into())))
    }
}

impl Number {
    /// Decimal text, or that of an infinity.
    pub fn parse(text: &[u8]) -> Option<Number> {
        if let Some(float) = Float::parse_short(text) {
            return Some(Number(Value::Finite(float)));
        }
        let value = parse_f64(text)?;
        let infinite = || Some(Value::Infinite { is_negative: value < 0.0 });
        let value = if value.is_infinite() { infinite() } else { Float::parse_any(text).map(Value::Finite) };
        value.map(Number)
    }

    pub fn is_less(&self, other: &Number) -> bool {
        match (self.0, other.0) {
            (Value::Finite(a), Value::Finite(b)) => a.is_less(b),
            (Value::Infinite { is_negative }, Value::Finite(_)) => is_negative,
            (Value::Finite(_), Value::Infinite { is_negative }) => !is_negative,
            (Value::Infinite { is_negative: a }, Value::Infinite { is_negative: b }) => a && !b,
            _ => false,
        }
    }

    /// The integer towards zero, if it has 64 bits.
    pub fn truncate(&self) -> Option<i64> {
        let Value::Finite(float) = self.0 else { return None };
        let magnitude = match float.exponent {
            _ if float.mantissa == 0 => 0,
            0.. => return None,
            exponent => i128::from(float.mantissa.checked_shr(exponent.unsigned_abs()).unwrap_or(0)),
        };
        i64::try_from(if float.is_negative { -magnitude } else { magnitude }).ok()
    }

    fn plus(self, other: Number) -> Number {
        Number(match (self.0, other.0) {
            (Value::Finite(a), Value::Finite(b)) => Value::Finite(a.plus(b)),
            (Value::Infinite { is_negative: a }, Value::Infinite { is_negative: b }) if a != b => Value::Nan,
            (Value::Nan, _) | (_, Value::Nan) => Value::Nan,
            (infinite @ Value::Infinite { .. }, _) | (_, infinite) => infinite,
        })
    }

    /// The text that C's `%.17Lg` gives.
    pub fn print_general(&self) -> String {
        match self.0 {
            Value::Finite(float) => match self.truncate() {
                Some(whole)
                    if whole.unsigned_abs() < 10u64.pow(17) && Float::of_int(whole.into()) == float =>
                {
                    whole.to_string()
                }
                _ => float.print_general(),
            },
            Value::Infinite { is_negative } => if is_negative { "-inf" } else { "inf" }.into(),
            Value::Nan => "nan".into(),
        }
    }
}

/// A sum of many numbers, each addition of which is rounded.
#[derive(Default, Debug)]
pub struct Sum {
    /// Integers, as long as their sum is exact.
    whole: Option<i64>,
    total: Option<Number>,
}

impl Sum {
    #[inline]
    pub fn add_int(&mut self, value: i64) {
        match (self.total, self.whole.unwrap_or(0).checked_add(value)) {
            (None, Some(sum)) => self.whole = Some(sum),
            _ => self.add(value.into()),
        }
    }
    pub fn add(&mut self, value: Number) {
        self.total = Some(match self.total() {
            Some(total) => total.plus(value),
            None => value,
        });
    }
    /// `None`: nothing was added.
    pub fn total(&self) -> Option<Number> {
        self.total.or(self.whole.map(Number::from))
    }
}

/// `mantissa * 2^exponent`; the mantissa's top bit is set, or all of it is zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Float {
    is_negative: bool,
    mantissa: u64,
    exponent: i32,
}

/// Decimal exponents below this are zero: less than the smallest that can be told from it.
const EXPONENT_MIN: i64 = -5000;
/// Digits behind the point.
const DECIMALS: u32 = 17;

impl Float {
    /// Rounds `mantissa * 2^exponent`, plus something below its last bit if `is_inexact`.
    fn round(is_negative: bool, mantissa: u128, exponent: i32, is_inexact: bool) -> Float {
        let over = 64 - mantissa.leading_zeros() as i32;
        if over <= 0 {
            let shift = (mantissa as u64).leading_zeros().min(63);
            return Float {
                is_negative,
                mantissa: (mantissa as u64) << shift,
                exponent: exponent - shift as i32,
            };
        }
        let (kept, rest) = (mantissa >> over, mantissa & ((1 << over) - 1));
        let half = 1u128 << (over - 1);
        let is_up = rest > half || rest == half && (is_inexact || kept & 1 == 1);
        let kept = kept + u128::from(is_up);
        match u64::try_from(kept) {
            Ok(mantissa) => Float { is_negative, mantissa, exponent: exponent + over },
            Err(_) => Float { is_negative, mantissa: 1 << 63, exponent: exponent + over + 1 },
        }
    }

    fn of_int(value: i128) -> Float {
        Float::round(value < 0, value.unsigned_abs(), 0, false)
    }

    /// Plain digits, with a point or without, as long as a division of 128 bits is enough.
    fn parse_short(text: &[u8]) -> Option<Float> {
        /// So many digits fit into 128 bits. A divisor of so many zeros has 60 bits, and leaves the quotient more than 64.
        const DIGITS: usize = 38;
        const FRACTION_DIGITS: usize = 18;
        let (is_negative, text) = match text.strip_prefix(b"-") {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let (whole, fraction) = match text.iter().position(|c| *c == b'.') {
            Some(point) => (&text[..point], &text[point + 1..]),
            None => (text, &[][..]),
        };
        if !(1..=DIGITS).contains(&(whole.len() + fraction.len())) || fraction.len() > FRACTION_DIGITS {
            return None;
        }
        let mut digits = whole.iter().chain(fraction);
        let value =
            digits.try_fold(0u128, |n, c| c.is_ascii_digit().then(|| n * 10 + u128::from(c - b'0')))?;
        if value == 0 {
            return Some(Float { is_negative, mantissa: 0, exponent: 0 });
        }
        let (shift, divisor) = (value.leading_zeros(), u128::from(10u64.pow(fraction.len() as u32)));
        let (dividend, quotient) = (value << shift, (value << shift) / divisor);
        Some(Float::round(is_negative, quotient, -(shift as i32), quotient * divisor != dividend))
    }

    fn is_less(self, other: Float) -> bool {
        let magnitude = |f: Float| (f.mantissa > 0, f.exponent, f.mantissa);
        match (self.is_negative && self.mantissa > 0, other.is_negative && other.mantissa > 0) {
            (false, false) => magnitude(self) < magnitude(other),
            (true, true) => magnitude(self) > magnitude(other),
            (is_negative, _) => is_negative,
        }
    }

    fn parse(text: &[u8]) -> Option<Float> {
        Float::parse_short(text).or_else(|| Float::parse_any(text))
    }

    fn parse_any(text: &[u8]) -> Option<Float> {
        if !parse_f64(text).is_some_and(f64::is_finite) && !is_printed_sum(text) {
            return None;
        }
        let (is_negative, digits) = match text {
            [b'-', rest @ ..] => (true, rest),
            [b'+', rest @ ..] => (false, rest),
            rest => (false, rest),
        };
        if digits.len() > 1 && digits[1].eq_ignore_ascii_case(&b'x') {
            let (value, exponent) = super::number::hex_parts(std::str::from_utf8(&digits[2..]).ok()?)?;
            return Some(Float::round(is_negative, value.into(), exponent, false));
        }
        let (number, exponent) = match digits.iter().position(|c| c.eq_ignore_ascii_case(&b'e')) {
            None => (digits, 0),
            Some(at) => (&digits[..at], std::str::from_utf8(&digits[at + 1..]).ok()?.parse::<i64>().ok()?),
        };
        let mut all = Big::default();
        let (mut exponent, mut is_fraction) = (exponent, false);
        for &c in number {
            if c == b'.' {
                is_fraction = true;
                continue;
            }
            all.multiply_add(10, u32::from(c - b'0'));
            exponent -= i64::from(is_fraction);
        }
        if all.bits() == 0 || exponent < EXPONENT_MIN - number.len() as i64 {
            return Some(Float { is_negative, mantissa: 0, exponent: 0 });
        }
        Some(Float::of_ratio(is_negative, all, exponent))
    }

    /// `digits * 10^exponent`, rounded.
    fn of_ratio(is_negative: bool, mut digits: Big, exponent: i64) -> Float {
        let mut divisor = Big::default();
        divisor.multiply_add(0, 1);
        for _ in 0..exponent.unsigned_abs() {
            if exponent > 0 { &mut digits } else { &mut divisor }.multiply_add(10, 0);
        }
        // So that the quotient has 65 or 66 bits: all of the mantissa and at least one to round by.
        let shift = divisor.bits() as i32 - digits.bits() as i32 + 65;
        if shift > 0 { &mut digits } else { &mut divisor }.shift_left(shift.unsigned_abs() as usize);
        let quotient = digits.divide(divisor, 66);
        Float::round(is_negative, quotient, -shift, digits.bits() > 0)
    }

    fn plus(self, other: Float) -> Float {
        let magnitude = |f: Float| (f.mantissa > 0, f.exponent, f.mantissa);
        let (large, small) = if magnitude(self) < magnitude(other) { (other, self) } else { (self, other) };
        if small.mantissa == 0 {
            return large;
        }
        // 63 bits below the larger number's last hold all of the smaller that can matter; what is lost is known to be there.
        let distance = (large.exponent - small.exponent) as u32;
        let (a, b) = (u128::from(large.mantissa) << 63, u128::from(small.mantissa) << 63);
        let shifted = b.checked_shr(distance).unwrap_or(0);
        let is_inexact = distance >= 128 || shifted << distance != b;
        let sum = match large.is_negative == small.is_negative {
            true => a + shifted,
            false => a - shifted - u128::from(is_inexact),
        };
        Float::round(large.is_negative && sum > 0, sum, large.exponent - 63, is_inexact)
    }

    fn print(self) -> String {
        let unit = 10u128.pow(DECIMALS);
        let mut text = String::with_capacity(40);
        let fraction = if self.exponent >= 0 {
            let mut all = Big::default();
            all.multiply_add(0, (self.mantissa >> 32) as u32);
            all.shift_left(32);
            all.multiply_add(1, self.mantissa as u32);
            all.shift_left(self.exponent as usize);
            text.push_str(&all.print());
            0
        } else {
            let shift = self.exponent.unsigned_abs();
            let scaled = u128::from(self.mantissa) * unit;
            let kept = scaled.checked_shr(shift).unwrap_or(0);
            let rest = scaled - kept.checked_shl(shift).unwrap_or(0);
            let half = 1u128.checked_shl(shift - 1).unwrap_or(u128::MAX);
            let rounded = kept + u128::from(rest > half || rest == half && kept & 1 == 1);
            let whole = rounded / unit;
            text.push_str(itoa::Buffer::new().format(whole as u64));
            rounded - whole * unit
        };
        if fraction > 0 {
            // The 1 before the digits keeps their zeros.
            text.push('.');
            text.push_str(itoa::Buffer::new().format((unit + fraction) as u64)[1..].trim_end_matches('0'));
        }
        if self.is_negative && text != "0" {
            text.insert(0, '-');
        }
        text
    }
}

impl Float {
    fn print_general(self) -> String {
        const DIGITS: usize = 17;
        let sign = if self.is_negative { "-" } else { "" };
        if self.mantissa == 0 {
            return format!("{sign}0");
        }
        let mut all = Big::default();
        all.multiply_add(0, (self.mantissa >> 32) as u32);
        all.shift_left(32);
        all.multiply_add(1, self.mantissa as u32);
        // All digits of the exact value; so many of them stand behind the point.
        let fraction = match self.exponent {
            exponent @ 0.. => {
                all.shift_left(exponent as usize);
                0
            }
            exponent => {
                (0..exponent.unsigned_abs()).for_each(|_| all.multiply_add(5, 0));
                exponent.unsigned_abs() as i32
            }
        };
        let exact = all.print();
        let mut exponent = exact.len() as i32 - 1 - fraction;
        let (kept, rest) = exact.split_at(exact.len().min(DIGITS));
        let mut kept: u64 = kept.parse().expect("digits");
        let half = format!("5{}", "0".repeat(rest.len().saturating_sub(1)));
        if !rest.is_empty() && (rest > half.as_str() || rest == half && kept % 2 == 1) {
            kept += 1;
        }
        let mut digits = kept.to_string();
        exponent += i32::from(digits.len() > exact.len().min(DIGITS));
        digits.truncate(digits.trim_end_matches('0').len());
        let (first, others) = digits.split_at(1);
        let point = if others.is_empty() { "" } else { "." };
        match exponent {
            0..17 if digits.len() as i32 <= exponent + 1 => {
                format!("{sign}{digits}{}", "0".repeat(exponent as usize + 1 - digits.len()))
            }
            0..17 => {
                format!("{sign}{}.{}", &digits[..exponent as usize + 1], &digits[exponent as usize + 1..])
            }
            -4..0 => format!("{sign}0.{}{digits}", "0".repeat((-exponent - 1) as usize)),
            _ => {
                let direction = if exponent < 0 { '-' } else { '+' };
                format!("{sign}{first}{point}{others}e{direction}{:02}", exponent.abs())
            }
        }
    }
}

/// A natural number: 32 bits a limb, the lowest first, no zero on top.
#[derive(Clone, Default, Debug)]
struct Big {
    limbs: Vec<u32>,
}

impl Big {
    fn bits(&self) -> usize {
        self.limbs.last().map_or(0, |top| 32 * self.limbs.len() - top.leading_zeros() as usize)
    }

    fn trim(&mut self) {
        while self.limbs.last() == Some(&0) {
            self.limbs.pop();
        }
    }

    fn multiply_add(&mut self, factor: u32, addend: u32) {
        let mut carry = u64::from(addend);
        for limb in &mut self.limbs {
            carry += u64::from(*limb) * u64::from(factor);
            *limb = carry as u32;
            carry >>= 32;
        }
        if carry > 0 {
            self.limbs.push(carry as u32);
        }
        self.trim();
    }

    fn shift_left(&mut self, bits: usize) {
        self.multiply_add(1 << (bits % 32), 0);
        if !self.limbs.is_empty() {
            self.limbs.splice(0..0, std::iter::repeat_n(0, bits / 32));
        }
    }

    fn halve(&mut self) {
        let mut carry = 0;
        for limb in self.limbs.iter_mut().rev() {
            (*limb, carry) = (*limb >> 1 | carry << 31, *limb & 1);
        }
        self.trim();
    }

    fn is_at_least(&self, other: &Big) -> bool {
        let order = self.limbs.len().cmp(&other.limbs.len());
        order.then_with(|| self.limbs.iter().rev().cmp(other.limbs.iter().rev())).is_ge()
    }

    /// Subtracts a number that is not greater.
    fn subtract(&mut self, other: &Big) {
        let mut borrow = 0;
        for (i, limb) in self.limbs.iter_mut().enumerate() {
            let less = u64::from(other.limbs.get(i).copied().unwrap_or(0)) + borrow;
            let (value, is_below) = u64::from(*limb).overflowing_sub(less);
            *limb = value as u32;
            borrow = u64::from(is_below);
        }
        self.trim();
    }

    /// The quotient, which has at most `bits` bits; the remainder stays.
    fn divide(&mut self, mut divisor: Big, bits: usize) -> u128 {
        divisor.shift_left(bits);
        let mut quotient = 0;
        for _ in 0..=bits {
            quotient <<= 1;
            if self.is_at_least(&divisor) {
                self.subtract(&divisor);
                quotient |= 1;
            }
            divisor.halve();
        }
        quotient
    }

    fn print(mut self) -> String {
        const GROUP: u64 = 1_000_000_000;
        let mut groups = Vec::new();
        while !self.limbs.is_empty() {
            let mut rest = 0;
            for limb in self.limbs.iter_mut().rev() {
                rest = rest << 32 | u64::from(*limb);
                *limb = (rest / GROUP) as u32;
                rest %= GROUP;
            }
            self.trim();
            groups.push(rest);
        }
        let Some(top) = groups.pop() else { return "0".into() };
        groups.iter().rev().fold(top.to_string(), |text, group| format!("{text}{group:09}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sum(a: &str, b: &str) -> String {
        add(a.as_bytes(), b.as_bytes()).unwrap()
    }

    #[test]
    fn a_sum_beyond_f64_can_be_added_to() {
        let large = sum("1e308", "1e308");
        assert!(is_number(large.as_bytes()));
        assert_eq!(sum(&large, "-1e308"), sum("1e308", "0"));
    }

    #[test]
    fn sums_as_redis_prints_them() {
        // Each was answered so by Redis 7.0.15.
        for (a, b, expected) in [
            ("10.50", "0.1", "10.6"),
            ("0.1", "0.2", "0.3"),
            ("3", "-1.20", "1.8"),
            ("1", "-1", "0"),
            ("5.0e3", "2.0e2", "5200"),
            ("11", "1e-3", "11.001"),
            ("9223372036854775807", "10.10", "9223372036854775817"),
            ("-5", "1e-3", "-4.999"),
            ("-0", "0", "0"),
        ] {
            assert_eq!(sum(a, b), expected, "{a} + {b}");
        }
        assert_eq!(add(b"inf", b"1"), None);
        assert_eq!(add(b"x", b"1"), None);
    }

    #[test]
    fn far_apart_and_huge() {
        assert_eq!(sum("1e300", "1e-300"), sum("1e300", "0"));
        assert_eq!(sum("1e18", "-1e-18"), "1000000000000000000");
        assert!(sum("1e308", "7e307").starts_with("17000000000000000000"));
        assert_eq!(sum("1e-400", "1"), "1");
        assert_eq!(sum("0x10", "1"), "17");
    }

    proptest! {
        #[test]
        fn short_decimals_are_read_alike(text in "-?([0-9]{1,38}|[0-9]{1,9}\\.|[0-9]{0,20}\\.[0-9]{1,18})") {
            prop_assert_eq!(Float::parse_short(text.as_bytes()), Float::parse_any(text.as_bytes()), "{}", text);
        }

        #[test]
        fn integers_are_printed_alike(bits: i64, shift in 0..64, half in "|\\.5") {
            let text = format!("{}{half}", bits >> shift);
            let float = Float::parse(text.as_bytes()).unwrap();
            prop_assert_eq!(Number(Value::Finite(float)).print_general(), float.print_general());
        }

        #[test]
        fn sums_of_integers_are_exact(a in -(1i64 << 62)..1 << 62, b in -(1i64 << 62)..1 << 62) {
            prop_assert_eq!(sum(&a.to_string(), &b.to_string()), (a + b).to_string());
        }

        #[test]
        fn a_sum_is_no_worse_than_that_of_doubles(a in -1e9..1e9f64, b in -1e9..1e9f64) {
            let printed: f64 = sum(&format!("{a:?}"), &format!("{b:?}")).parse().unwrap();
            prop_assert!((printed - (a + b)).abs() <= (a.abs() + b.abs()) * f64::EPSILON + 1e-16, "{printed} {}", a + b);
        }
    }
}
