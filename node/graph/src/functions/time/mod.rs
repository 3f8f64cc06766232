//! Dates, times and durations, to the second and without zones: the replies have no types for more. The present is in UTC.

mod duration;
mod fields;

use super::{Function, MAP, TEXT, Types, function};
use crate::context::Context;
use crate::error::refuse;
use crate::value::{Text, Value};
use crate::work::Work;
use crate::{Error, Result};
use fields::Fields;
use jiff::civil::{DateTime, datetime};
use jiff::{SignedDuration, Span};
use smol_str::format_smolstr;

const SOURCE: Types = MAP.or(TEXT);
const WITH_DATE: &[Types] = &[SOURCE.or(Types::DATE_TIME).or(Types::DATE)];
const WITH_TIME: &[Types] = &[SOURCE.or(Types::DATE_TIME).or(Types::TIME)];
const DATE: Function = function("date", WITH_DATE, Types::DATE.or(Types::NULL), date).taking(0..=1);
const TIME: Function = function("localtime", WITH_TIME, Types::TIME.or(Types::NULL), time).taking(0..=1);
const DATE_TIME: Function =
    function("localdatetime", WITH_DATE, Types::DATE_TIME.or(Types::NULL), date_time).taking(0..=1);

pub(super) const ALL: &[Function] = &[
    function("timestamp", &[], Types::INT, |cx, _| Ok(Value::Int(cx.run.state.now_ms))),
    DATE,
    TIME,
    DATE_TIME,
    Function { name: "date.transaction", ..DATE },
    Function { name: "localtime.transaction", ..TIME },
    Function { name: "localdatetime.transaction", ..DATE_TIME },
    function("duration", &[SOURCE], Types::DURATION.or(Types::NULL), duration::new),
];

fn date(cx: &Context, arguments: &[Value]) -> Result<Value> {
    Ok(instant(cx, arguments, Types::DATE)?.map_or(Value::Null, |at| Value::Date(at - at.rem_euclid(DAY_S))))
}

fn time(cx: &Context, arguments: &[Value]) -> Result<Value> {
    Ok(instant(cx, arguments, Types::TIME)?.map_or(Value::Null, |at| Value::Time(at.rem_euclid(DAY_S))))
}

fn date_time(cx: &Context, arguments: &[Value]) -> Result<Value> {
    Ok(instant(cx, arguments, Types::DATE_TIME)?.map_or(Value::Null, Value::DateTime))
}

/// The seconds since 1970 that the argument stands for.
fn instant(cx: &Context, arguments: &[Value], wanted: Types) -> Result<Option<i64>> {
    cx.work.spend(200)?;
    let has_date = wanted != Types::TIME;
    Ok(Some(match arguments {
        [] => cx.run.state.now_ms.div_euclid(1000),
        [Value::DateTime(at) | Value::Date(at) | Value::Time(at)] => seconds_of(civil(*at)),
        [Value::Map(map)] => Fields::of_map(map, wanted)?.seconds(has_date)?,
        [Value::Text(text)] => match Fields::of_text(text, has_date) {
            Some(fields) => fields.seconds(has_date)?,
            None => refuse!("Failed to parse {}", if wanted == Types::DATE { "date" } else { "datetime" }),
        },
        _ => return Ok(None),
    }))
}

/// `+`, `-`, `*` and `/`. `None`: the operator is not defined for these types.
pub fn arithmetic(operator: u8, left: &Value, right: &Value, work: &Work) -> Option<Result<Value>> {
    if let Err(error) = work.spend(200) {
        return Some(Err(error));
    }
    let is_duration = |value| Types::of(value) == Types::DURATION;
    let is_swapped = matches!(operator, b'+' | b'*') && !is_duration(right) || operator == b'/';
    let (other, &Value::Duration { months, seconds }) =
        (if is_swapped { (right, left) } else { (left, right) })
    else {
        return None;
    };
    let result = match (operator, other.as_float()) {
        (b'/', Some(0.0)) => return Some(Err(Error::new("Division by zero"))),
        (b'/', Some(by)) => duration::of_parts(f64::from(months) / by, seconds as f64 / by),
        (b'*', Some(by)) => duration::of_parts(f64::from(months) * by, seconds as f64 * by),
        _ if !Types::TEMPORAL.meets(Types::of(other)) => return None,
        (b'+', _) => add(other, months, seconds),
        (b'-', _) => add(other, months.saturating_neg(), seconds.saturating_neg()),
        _ => return None,
    };
    Some(result.ok_or_else(out_of_range))
}

fn add(value: &Value, more_months: i32, more_s: i64) -> Option<Value> {
    match *value {
        Value::DateTime(at) => later(at, more_months, more_s).map(Value::DateTime),
        Value::Date(at) => later(at, more_months, more_s - more_s % DAY_S).map(Value::Date),
        Value::Time(at) => Some(Value::Time((at % DAY_S + more_s % DAY_S).rem_euclid(DAY_S))),
        Value::Duration { months, seconds } => {
            duration::of_parts(months.checked_add(more_months)?.into(), seconds.checked_add(more_s)? as f64)
        }
        _ => None,
    }
}

/// A day that the later month does not have becomes its last day. `None` outside the years from -9999 to 9999.
pub fn later(at: i64, months: i32, seconds: i64) -> Option<i64> {
    let at = civil(at).checked_add(Span::new().try_months(months).ok()?).ok()?;
    at.checked_add(SignedDuration::from_secs(seconds)).ok().map(seconds_of)
}

pub(super) fn component(value: &Value, name: &str) -> Result<Value> {
    let lower = name.to_ascii_lowercase();
    let (noun, found) = match *value {
        Value::DateTime(at) => ("datetime", of_date(at, &lower).or_else(|| of_time(at, &lower))),
        Value::Date(at) => ("date", of_date(at, &lower)),
        Value::Time(at) => ("time", of_time(at, &lower)),
        Value::Duration { months, seconds } => {
            ("duration", duration::component(months.into(), seconds, &lower))
        }
        _ => return Err(Types::TEMPORAL.mismatch(value)),
    };
    found.map(Value::Int).ok_or_else(|| Error::new(format!("unknown {noun} component {name}")))
}

fn of_date(at: i64, name: &str) -> Option<i64> {
    let date = civil(at).date();
    let quarter = (date.month() + 2) / 3;
    Some(match name {
        "year" => date.year().into(),
        "quarter" => quarter.into(),
        "month" => date.month().into(),
        "day" => date.day().into(),
        "week" => date.iso_week_date().week().into(),
        "weekyear" => date.iso_week_date().year().into(),
        "weekday" | "dayofweek" => date.weekday().to_monday_one_offset().into(),
        "ordinalday" => date.day_of_year().into(),
        "quarterday" | "dayofquarter" => {
            (date.day_of_year() - jiff::civil::date(date.year(), 3 * quarter - 2, 1).day_of_year() + 1).into()
        }
        _ => return None,
    })
}

fn of_time(at: i64, name: &str) -> Option<i64> {
    match name {
        "hour" => Some(at.rem_euclid(DAY_S) / 3600),
        "minute" => Some(at.rem_euclid(3600) / 60),
        "second" => Some(at.rem_euclid(60)),
        "millisecond" | "microsecond" | "nanosecond" => Some(0),
        _ => None,
    }
}

/// In the form of ISO 8601. `None` for other types.
pub(super) fn iso_text(value: &Value) -> Option<Text> {
    match *value {
        Value::DateTime(at) => Some(format_smolstr!("{}", civil(at))),
        Value::Date(at) => Some(format_smolstr!("{}", civil(at).date())),
        Value::Time(at) => Some(format_smolstr!("{}", civil(at).time())),
        Value::Duration { months, seconds } => Some(duration::iso_text(months.into(), seconds).into()),
        _ => None,
    }
}

fn civil(seconds: i64) -> DateTime {
    EPOCH.saturating_add(SignedDuration::from_secs(seconds))
}

fn seconds_of(at: DateTime) -> i64 {
    at.duration_since(EPOCH).as_secs()
}

pub fn out_of_range() -> Error {
    Error::new("The date or duration is out of range")
}

fn unknown_key() -> Error {
    Error::new("datetime components map contains an unknown key")
}

const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
const DAY_S: i64 = 86_400;
