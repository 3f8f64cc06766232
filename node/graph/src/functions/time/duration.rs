//! Durations: months and seconds. Without zones a day always has 24 hours, so days need no count of their own.

use super::{DAY_S, Fields, later, out_of_range, unknown_key};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::Value;

/// Each unit in months and seconds.
const UNITS: [(&str, f64, f64); 11] = [
    ("years", 12.0, 0.0),
    ("months", 1.0, 0.0),
    ("weeks", 0.0, 7.0 * DAY_S as f64),
    ("days", 0.0, DAY_S as f64),
    ("hours", 0.0, 3600.0),
    ("minutes", 0.0, 60.0),
    ("seconds", 0.0, 1.0),
    ("milliseconds", 0.0, 1e-3),
    ("microseconds", 0.0, 1e-6),
    ("nanoseconds", 0.0, 1e-9),
    ("quarters", 3.0, 0.0),
];

/// Of each of the [`UNITS`].
type Amounts = [f64; UNITS.len()];

pub fn new(cx: &Context, arguments: &[Value]) -> Result<Value> {
    cx.work.spend(200)?;
    let mut amounts = Amounts::default();
    match &arguments[0] {
        Value::Map(map) => {
            for (key, value) in map.iter() {
                let unit =
                    UNITS.iter().position(|unit| unit.0.eq_ignore_ascii_case(key)).ok_or_else(unknown_key)?;
                let Some(amount) = value.as_float() else { refuse!("{key} must be a numerical value") };
                amounts[unit] = amount;
            }
        }
        Value::Text(text) if read(text, &mut amounts).is_some() => {}
        // Also for a text that is no duration, as in FalkorDB.
        _ => return Ok(Value::Null),
    }
    let parts = amounts.iter().zip(UNITS).map(|(amount, unit)| (amount * unit.1, amount * unit.2));
    let (months, seconds) = parts.fold((0.0, 0.0), |all, part| (all.0 + part.0, all.1 + part.1));
    of_parts(months, seconds).ok_or_else(out_of_range)
}

/// `P1Y2M3DT4H` or `P0001-02-03T04:00:00`.
fn read(text: &str, amounts: &mut Amounts) -> Option<()> {
    let text = text.strip_prefix('P')?;
    if text.ends_with(|c: char| c.is_ascii_digit()) {
        let fields = Fields::of_text(text, true)?;
        let all = [fields.get("year")?, fields.get("month")?, 0, fields.get("day")?, 0, 0, fields.time_s()];
        amounts[..all.len()].copy_from_slice(&all.map(|amount| amount as f64));
        return Some(());
    }
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut amounts = amounts.iter_mut();
    for (mut rest, letters) in [(date, "YMWD"), (time, "HMS")] {
        for (letter, amount) in letters.chars().zip(&mut amounts) {
            if let Some((number, behind)) = rest.split_once(letter) {
                (*amount, rest) = (number.parse().ok()?, behind);
            }
        }
        rest.is_empty().then_some(())?;
    }
    Some(())
}

/// `None` unless a reply can carry it, which it does as the instant so long after 1970.
pub fn of_parts(months: f64, seconds: f64) -> Option<Value> {
    const MEAN_MONTH_S: f64 = 365.2425 / 12.0 * DAY_S as f64;
    // Rounded to microseconds first, so that 0.7 days do not lose a second to the float's last digit.
    let seconds = seconds + months.fract() * MEAN_MONTH_S;
    let seconds = seconds.trunc() + (seconds.fract() * 1e6).round() / 1e6;
    let (months, seconds) = (months as i32, seconds.is_finite().then_some(seconds as i64)?);
    later(0, months, seconds).map(|_| Value::Duration { months, seconds })
}

pub fn component(months: i64, seconds: i64, name: &str) -> Option<i64> {
    let (days, seconds) = (seconds / DAY_S, seconds % DAY_S);
    Some(match name {
        "years" => months / 12,
        "quarters" => months / 3,
        "months" => months,
        "weeks" => days / 7,
        "days" => days,
        "hours" => seconds / 3600,
        "minutes" => seconds / 60,
        "seconds" => seconds,
        "milliseconds" => seconds * 1_000,
        "microseconds" => seconds * 1_000_000,
        "nanoseconds" => seconds * 1_000_000_000,
        "quartersofyear" => months / 3 % 4,
        "monthsofquarter" => months % 3,
        "monthsofyear" => months % 12,
        "daysofweek" => days % 7,
        "minutesofhour" => seconds / 60 % 60,
        "secondsofminute" => seconds % 60,
        "millisecondsofsecond" | "microsecondsofsecond" | "nanosecondsofsecond" => 0,
        _ => return None,
    })
}

pub fn iso_text(months: i64, seconds: i64) -> String {
    let written = |parts: [(i64, char); 3]| {
        parts.map(|(count, unit)| if count == 0 { String::new() } else { format!("{count}{unit}") }).concat()
    };
    let date = written([(months / 12, 'Y'), (months % 12, 'M'), (seconds / DAY_S, 'D')]);
    match written([(seconds / 3600 % 24, 'H'), (seconds / 60 % 60, 'M'), (seconds % 60, 'S')]).as_str() {
        "" if date.is_empty() => "PT0S".into(),
        "" => format!("P{date}"),
        time => format!("P{date}T{time}"),
    }
}
