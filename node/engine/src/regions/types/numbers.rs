//! Increments as amounts that add up exactly, in whatever order.

use regions::Amount;

/// INCRBYFLOAT gives numbers with up to so many decimal places. An amount counts units of the last one.
const PLACES: usize = 17;
const ONE: i128 = 10i128.pow(PLACES as u32);

/// A decimal number in those units. `None`: it is none, or does not fit. Up to 10^21 all do.
fn units(text: &[u8]) -> Option<i128> {
    let (is_negative, digits) = text.strip_prefix(b"-").map_or((false, text), |digits| (true, digits));
    let mut parts = digits.splitn(2, |byte| *byte == b'.');
    let (whole, fraction) =
        (parts.next().filter(|whole| !whole.is_empty())?, parts.next().unwrap_or_default());
    let digit =
        |sum: i128, byte: &u8| sum.checked_mul(10)?.checked_add(char::from(*byte).to_digit(10)?.into());
    let scale = 10i128.pow(PLACES.checked_sub(fraction.len())? as u32);
    let units = whole.iter().chain(fraction).try_fold(0, digit)?.checked_mul(scale)?;
    Some(if is_negative { -units } else { units })
}

/// Of two decimal numbers. `None` counts as 0.
pub(super) fn decimal_difference(old: Option<&[u8]>, new: &[u8]) -> Option<Amount> {
    Some(Amount { whole: units(new)?.checked_sub(old.map_or(Some(0), units)?)?, float: 0.0 })
}

/// As INCRBY and INCRBYFLOAT would write it.
pub(super) fn decimal_sum(written: Option<&[u8]>, added: Amount) -> Option<Vec<u8>> {
    let sum = written.map_or(Some(0), units)?.saturating_add(added.whole);
    let (whole, fraction) = (sum.unsigned_abs() / ONE as u128, sum.unsigned_abs() % ONE as u128);
    let mut text = Vec::from(if sum < 0 { "-" } else { "" });
    text.extend_from_slice(itoa::Buffer::new().format(whole).as_bytes());
    if fraction > 0 {
        text.extend_from_slice(format!(".{fraction:0PLACES$}").trim_end_matches('0').as_bytes());
    }
    Some(text)
}

/// An amount of scores counts units of 2^-60, and has what is finer as its float.
const SCORE_UNITS: f64 = (1u64 << 60) as f64;

/// `None`: it is 2^64 or more.
fn score_amount(score: f64) -> Option<Amount> {
    let units = (score * SCORE_UNITS).round();
    (score.abs() < u64::MAX as f64)
        .then(|| Amount { whole: units as i128, float: score - units / SCORE_UNITS })
}

pub(super) fn score_difference(old: f64, new: f64) -> Option<Amount> {
    Some(score_amount(new)?.minus(score_amount(old)?))
}

pub(super) fn score_sum(written: f64, added: Amount) -> f64 {
    let score_of = |amount: Amount| amount.whole as f64 / SCORE_UNITS + amount.float;
    let sum = score_amount(written).map_or(written + score_of(added), |own| score_of(own.plus(added)));
    if sum.is_nan() { written } else { sum }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decimal_number_comes_of_its_difference() {
        let all = [
            "0",
            "7",
            "-7",
            "0.1",
            "-0.00000000000000001",
            "9223372036854775807",
            "-9223372036854775808",
            "10.5",
        ];
        for (old, new) in
            all.iter().flat_map(|old| all.iter().map(move |new| (old.as_bytes(), new.as_bytes())))
        {
            assert_eq!(decimal_sum(Some(old), decimal_difference(Some(old), new).unwrap()).unwrap(), new);
        }
        for text in ["", "-", "1e3", "text", " 1", "0.000000000000000001", "10000000000000000000000", "1.2.3"]
        {
            assert_eq!(decimal_sum(Some(text.as_bytes()), Amount::default()), None, "{text}");
        }
    }

    #[test]
    fn a_score_comes_of_the_differences_on_its_way() {
        for step in [1.0, 0.1, -0.3, 0.0001, 1e15, 1.7e-7] {
            let (mut score, mut added) = (5.5, Amount::default());
            for _ in 0..1000 {
                added = added.plus(score_difference(score, score + step).unwrap());
                score += step;
                assert_eq!(score_sum(5.5, added), score, "{step}");
            }
        }
        assert_eq!(score_difference(1.0, f64::INFINITY), None);
        assert_eq!(score_sum(f64::INFINITY, Amount { whole: 5, float: 0.0 }), f64::INFINITY);
    }
}
