//! Durations: how they are made, computed and written.
//!
//! Invariant: each is within what a compact reply can carry, which it does as the instant so long after 1970.

use super::fields::Fields;
use super::{MS_NS, TIME_NS, later, out_of_range, unknown_key};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::Value;
use crate::value::time::{DAY_NS, Duration, MONTH_NS, SECOND_NS, Temporal};

/// Each unit in months and nanoseconds.
const UNITS: [(&str, f64, i128); 11] = [
    ("years", 12.0, 0),
    ("months", 1.0, 0),
    ("weeks", 0.0, 7 * DAY_NS),
    ("days", 0.0, DAY_NS),
    ("hours", 0.0, 3600 * SECOND_NS),
    ("minutes", 0.0, 60 * SECOND_NS),
    ("seconds", 0.0, SECOND_NS),
    ("milliseconds", 0.0, MS_NS),
    ("microseconds", 0.0, 1000),
    ("nanoseconds", 0.0, 1),
    ("quarters", 3.0, 0),
];

/// Of each of the [`UNITS`]: a number, or null for none.
type Amounts = [Value; UNITS.len()];

/// Each 24 hours become a day, as in FalkorDB.
pub(super) fn new(cx: &Context, arguments: &[Value]) -> Result<Value> {
    cx.work.spend(TIME_NS)?;
    let mut amounts = Amounts::default();
    match &arguments[0] {
        Value::Map(map) => {
            for (key, value) in map.iter() {
                let unit =
                    UNITS.iter().position(|unit| unit.0.eq_ignore_ascii_case(key)).ok_or_else(unknown_key)?;
                if value.as_float().is_none() {
                    refuse!("{key} must be a numerical value");
                }
                amounts[unit] = value.clone();
            }
        }
        Value::Text(text) if read(text, &mut amounts).is_some() => {}
        // Also for a text that is no duration, as in FalkorDB.
        _ => return Ok(Value::Null),
    }
    let (mut months, mut ns) = (0.0, 0);
    for (amount, (_, unit_months, unit_ns)) in amounts.iter().zip(UNITS) {
        months += amount.as_float().unwrap_or(0.0) * unit_months;
        ns += match *amount {
            Value::Int(count) => i128::from(count) * unit_ns,
            Value::Float(count) => whole(count * unit_ns as f64)?,
            _ => 0,
        };
    }
    let (months, rest_ns) = split_months(months)?;
    checked(with_whole_days(Duration { months, days: 0, ns: ns + rest_ns }))
}

/// `P1Y2M3DT4H` or `P0001-02-03T04:00:00`.
fn read(text: &str, amounts: &mut Amounts) -> Option<()> {
    let text = text.strip_prefix('P')?;
    if text.ends_with(|c: char| c.is_ascii_digit()) {
        let (mut fields, rest) = Fields::of_text(text, true)?;
        fields.read_fraction(rest).chars().all(|c| c.is_ascii_digit() || "+-:".contains(c)).then_some(())?;
        let [hour, minute, second, ns] =
            ["hour", "minute", "second", "nanosecond"].map(|name| fields.get(name).unwrap_or(0));
        let all = [
            fields.get("year")?,
            fields.get("month")?,
            0,
            fields.get("day")?,
            hour,
            minute,
            second,
            0,
            0,
            ns,
            0,
        ];
        *amounts = all.map(Value::Int);
        return Some(());
    }
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut amounts = amounts.iter_mut();
    for (mut rest, letters) in [(date, "YMWD"), (time, "HMS")] {
        for (letter, amount) in letters.chars().zip(&mut amounts) {
            if let Some((number, behind)) = rest.split_once(letter) {
                *amount =
                    number.parse().map(Value::Int).or_else(|_| number.parse().map(Value::Float)).ok()?;
                rest = behind;
            }
        }
        rest.is_empty().then_some(())?;
    }
    Some(())
}

/// Rounded to the 15 digits that a float is sure of, so that 0.7 days lose nothing to its last bit. Then the fraction is cut off.
fn whole(ns: f64) -> Result<i128> {
    if ns.is_nan() || ns.abs() > 1e30 {
        return Err(out_of_range());
    }
    let excess = ns.abs().max(1.0).log10() as i32 - 14;
    let scale = 10i128.pow(excess.unsigned_abs());
    Ok(if excess > 0 {
        (ns / scale as f64).round() as i128 * scale
    } else {
        (ns * scale as f64).round() as i128 / scale
    })
}

/// The whole months, and the rest as a part of the mean month.
fn split_months(months: f64) -> Result<(i32, i128)> {
    // The rest has fewer sure digits than the whole. Milliseconds are left for 10,000 years.
    let rest_ms = whole((months.fract() * (MONTH_NS / MS_NS) as f64).round())?;
    Ok((months as i32, rest_ms * MS_NS))
}

pub(super) fn with_whole_days(duration: Duration) -> Duration {
    Duration::with_days(duration.months, duration.days_and_time_ns())
}

pub(super) fn checked(duration: Duration) -> Result<Value> {
    let seconds = |ns: i128| i64::try_from(ns / SECOND_NS).map_err(|_| out_of_range());
    later(duration.months, seconds(duration.days_and_time_ns())?)?;
    // Days and hours of opposite signs could cancel each other.
    seconds(duration.ns * 1000).map(|_| Temporal::Duration(duration).into())
}

pub(super) fn negated(Duration { months, days, ns }: Duration) -> Duration {
    Duration { months: months.saturating_neg(), days: days.saturating_neg(), ns: -ns }
}

pub(super) fn sum(a: Duration, b: Duration) -> Result<Duration> {
    let both = a.months.checked_add(b.months).zip(a.days.checked_add(b.days));
    both.map(|(months, days)| Duration { months, days, ns: a.ns + b.ns }).ok_or_else(out_of_range)
}

/// `None`: `by` is no number. Parts of months become days, and parts of days become hours.
pub(super) fn scaled(duration: Duration, by: &Value, divides: bool) -> Option<Result<Duration>> {
    let factor = by.as_float()?;
    let scale = |number: f64| if divides { number / factor } else { number * factor };
    let scale_ns = |ns: i128| match *by {
        Value::Int(by) if divides => Ok(ns / i128::from(by)),
        Value::Int(by) => {
            ns.checked_mul(by.into()).filter(|ns| ns.unsigned_abs() < 1 << 100).ok_or_else(out_of_range)
        }
        _ => whole(scale(ns as f64)),
    };
    Some(split_months(scale(duration.months.into())).and_then(|(months, rest_ns)| {
        let days = Duration::with_days(months, rest_ns + scale_ns(i128::from(duration.days) * DAY_NS)?);
        Ok(Duration { ns: days.ns + scale_ns(duration.ns)?, ..days })
    }))
}

pub(super) fn iso_text(Duration { months, days, ns }: Duration) -> String {
    let part = |count: i128, unit: char| if count == 0 { String::new() } else { format!("{count}{unit}") };
    let (months, minutes, rest_ns) = (i128::from(months), ns / (60 * SECOND_NS), ns % (60 * SECOND_NS));
    let date = [part(months / 12, 'Y'), part(months % 12, 'M'), part(days.into(), 'D')].concat();
    let seconds = if rest_ns % SECOND_NS == 0 {
        part(rest_ns / SECOND_NS, 'S')
    } else {
        let (sign, size) = (if rest_ns < 0 { "-" } else { "" }, rest_ns.abs());
        format!("{sign}{}.{}S", size / SECOND_NS, format!("{:09}", size % SECOND_NS).trim_end_matches('0'))
    };
    match [part(minutes / 60, 'H'), part(minutes % 60, 'M'), seconds].concat().as_str() {
        "" if date.is_empty() => "PT0S".into(),
        "" => format!("P{date}"),
        time => format!("P{date}T{time}"),
    }
}
