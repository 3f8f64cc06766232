//! `date.truncate` and its kin: the beginning of the year, the week, the hour and so on in which a moment lies.

use super::fields::Fields;
use super::moment::{as_kind, rules_for};
use super::zone::{Rules, shifted};
use super::{Kind, MS_NS, TIME_NS, moment_of, out_of_range};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::Value;
use crate::value::time::{DAY_NS, Moment, SECOND_NS};
use jiff::civil::{Date, DateTime, ISOWeekDate, Weekday};

const TIME_UNITS: [(&str, i128); 6] = [
    ("day", DAY_NS),
    ("hour", 3600 * SECOND_NS),
    ("minute", 60 * SECOND_NS),
    ("second", SECOND_NS),
    ("millisecond", MS_NS),
    ("microsecond", 1000),
];

/// The map sets fields of the result. Its zone replaces that of the moment, and leaves the time on the clock as it is.
pub(super) fn truncate(cx: &Context, arguments: &[Value], kind: Kind) -> Result<Value> {
    cx.work.spend(2 * TIME_NS)?;
    let (Value::Text(unit), Some(moment)) = (&arguments[0], moment_of(&arguments[1])) else {
        return Ok(Value::Null);
    };
    if if kind.has_date { moment.date.is_none() } else { moment.time.is_none() } {
        refuse!("A value of the type {} cannot be truncated to this type", arguments[1].type_name());
    }
    let start = start_of(&moment, unit, kind)?;
    let (mut fields, mut rules) = (Fields::default(), None);
    for (key, value) in arguments.get(2).and_then(Value::as_map).map_or(&[][..], |map| map) {
        if kind.has_zone && key.eq_ignore_ascii_case("timezone") {
            rules = Some(rules_for(cx, value, kind)?);
        } else {
            fields.add(key, value, kind)?;
        }
    }
    fields.add_to_fraction(start.subsec_nanosecond());
    let local =
        fields.on(&Moment { date: Some(start.date()), time: Some(start.time()), zone: None }, kind)?;
    let rules = match (rules, &moment.zone) {
        (Some(rules), _) => rules,
        (None, Some(zone)) if kind == Kind::DATE_TIME => Rules::of(zone, cx.work)?,
        (None, zone) => zone.as_ref().map_or(Rules::UTC, |zone| Rules::Fixed(zone.offset)),
    };
    Ok(as_kind(rules.at_local(local.civil(), moment.zone.map(|zone| zone.offset))?, kind))
}

fn start_of(moment: &Moment, unit: &str, kind: Kind) -> Result<DateTime> {
    let (lower, date) = (unit.to_ascii_lowercase(), moment.civil().date());
    let time_unit = TIME_UNITS.iter().find(|(name, ns)| *name == lower && (kind.has_time || *ns == DAY_NS));
    if let Some((_, ns)) = time_unit {
        return shifted(moment.civil(), -moment.local_ns().rem_euclid(*ns));
    }
    let years = |count: i16| Date::new(date.year() - date.year().rem_euclid(count), 1, 1);
    let monday =
        |week| ISOWeekDate::new(date.iso_week_date().year(), week, Weekday::Monday).map(|day| day.date());
    let start = match lower.as_str() {
        _ if !kind.has_date => refuse!("A time cannot be truncated to '{unit:.100}'"),
        "millennium" => years(1000),
        "century" => years(100),
        "decade" => years(10),
        "year" => years(1),
        "weekyear" => monday(1),
        "quarter" => Date::new(date.year(), (date.month() - 1) / 3 * 3 + 1, 1),
        "month" => Ok(date.first_of_month()),
        "week" => monday(date.iso_week_date().week()),
        _ => refuse!("A date cannot be truncated to '{unit:.100}'"),
    };
    start.map(DateTime::from).map_err(|_| out_of_range())
}
