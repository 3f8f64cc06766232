//! `value.year` and the like.

use super::zone::offset_text;
use super::{MS_NS, Types, out_of_range};
use crate::value::Value;
use crate::value::time::{Duration, Moment, SECOND_NS, Temporal};
use crate::{Error, Result};
use jiff::civil::{Date, Time};

pub fn component(value: &Value, name: &str) -> Result<Value> {
    let lower = name.to_ascii_lowercase();
    let (noun, found) = match value.to_temporal().ok_or_else(|| Types::TEMPORAL.mismatch(value))? {
        Temporal::Duration(duration) => {
            let found = of_duration(duration, &lower).map(i64::try_from).transpose();
            ("duration", found.map_err(|_| out_of_range())?.map(Value::Int))
        }
        Temporal::Moment(moment) => {
            let of_date = moment.date.and_then(|date| of_date(date, &lower));
            let number = of_date.or_else(|| of_time(moment.time?, &lower));
            let noun =
                if moment.date.is_none() { "time" } else { moment.time.map_or("date", |_| "datetime") };
            (noun, number.map(Value::Int).or_else(|| of_zone(&moment, &lower)))
        }
    };
    found.ok_or_else(|| Error::new(format!("unknown {noun} component {name}")))
}

/// `name` is in lower case.
pub(super) fn of_date(date: Date, name: &str) -> Option<i64> {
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

pub(super) fn of_time(time: Time, name: &str) -> Option<i64> {
    let ns = i64::from(time.subsec_nanosecond());
    Some(match name {
        "hour" => time.hour().into(),
        "minute" => time.minute().into(),
        "second" => time.second().into(),
        "millisecond" => ns / 1_000_000,
        "microsecond" => ns / 1000,
        "nanosecond" => ns,
        _ => return None,
    })
}

fn of_zone(moment: &Moment, name: &str) -> Option<Value> {
    let zone = moment.zone.as_ref()?;
    let since_1970 = |unit_ns| moment.date.map(|_| Value::Int(moment.utc_ns().div_euclid(unit_ns) as i64));
    match (name, &zone.name) {
        ("timezone", Some(name)) => Some(Value::Text(name.clone())),
        ("timezone" | "offset", _) => Some(Value::text(offset_text(zone.offset))),
        ("offsetminutes", _) => Some(Value::Int((zone.offset.seconds() / 60).into())),
        ("offsetseconds", _) => Some(Value::Int(zone.offset.seconds().into())),
        ("epochseconds", _) => since_1970(SECOND_NS),
        ("epochmillis", _) => since_1970(MS_NS),
        _ => None,
    }
}

/// The fraction of a second is never negative.
fn of_duration(Duration { months, days, ns }: Duration, name: &str) -> Option<i128> {
    let (months, days) = (i128::from(months), i128::from(days));
    let (seconds, fraction_ns) = (ns.div_euclid(SECOND_NS), ns.rem_euclid(SECOND_NS));
    Some(match name {
        "years" => months / 12,
        "quarters" => months / 3,
        "months" => months,
        "weeks" => days / 7,
        "days" => days,
        "hours" => seconds / 3600,
        "minutes" => seconds / 60,
        "seconds" => seconds,
        "milliseconds" => ns.div_euclid(MS_NS),
        "microseconds" => ns.div_euclid(1000),
        "nanoseconds" => ns,
        "quartersofyear" => months / 3 % 4,
        "monthsofquarter" => months % 3,
        "monthsofyear" => months % 12,
        "daysofweek" => days % 7,
        "minutesofhour" => seconds / 60 % 60,
        "secondsofminute" => seconds % 60,
        "millisecondsofsecond" => fraction_ns / MS_NS,
        "microsecondsofsecond" => fraction_ns / 1000,
        "nanosecondsofsecond" => fraction_ns,
        _ => return None,
    })
}
