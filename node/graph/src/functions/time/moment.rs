//! Makes dates and times: of the present, a text, a map, or another moment.

use super::fields::Fields;
use super::zone::{self, Rules};
use super::{Kind, MS_NS, TIME_NS, moment_of, unknown_key};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::time::{Moment, SECOND_NS, Temporal, Zone};
use crate::value::{Map, Value};
use jiff::civil::{DateTime, Time};

pub(super) fn new(cx: &Context, arguments: &[Value], kind: Kind) -> Result<Value> {
    cx.work.spend(TIME_NS)?;
    let moment = match arguments {
        [] => now(cx, &Rules::UTC, kind)?,
        [Value::Text(text)] => of_text(cx, text, kind)?,
        [value] if let Some(map) = value.as_map() => of_map(cx, map, kind)?,
        [value] if let Some(moment) = moment_of(value) => moment,
        _ => return Ok(Value::Null),
    };
    Ok(as_kind(moment, kind))
}

/// As [`new`], but a text may also be the zone of the present.
pub(super) fn clock(cx: &Context, arguments: &[Value], kind: Kind) -> Result<Value> {
    match arguments {
        [Value::Text(text)] if Fields::of_text(text, kind.has_date).is_none() => {
            Ok(as_kind(now(cx, &Rules::of_text(text, cx.work)?, kind)?, kind))
        }
        _ => new(cx, arguments, kind),
    }
}

/// The arguments count units of so many nanoseconds since 1970.
pub(super) fn from_epoch(cx: &Context, arguments: &[Value], units_ns: &[i128]) -> Result<Value> {
    cx.work.spend(TIME_NS)?;
    let mut ns = 0;
    for (argument, unit_ns) in arguments.iter().zip(units_ns) {
        let Value::Int(count) = *argument else { return Ok(Value::Null) };
        ns += i128::from(count) * unit_ns;
    }
    Ok(as_kind(Rules::UTC.at_utc(ns)?, Kind::DATE_TIME))
}

/// Drops the parts that the kind lacks. A missing time is midnight, and a missing zone is UTC.
pub(super) fn as_kind(moment: Moment, kind: Kind) -> Value {
    let zone = kind.has_zone.then_some(match moment.zone {
        Some(zone) if kind.has_date => zone,
        Some(zone) => Zone { name: None, ..zone },
        None => Zone { offset: jiff::tz::Offset::UTC, name: None },
    });
    let time = kind.has_time.then(|| moment.time.unwrap_or(Time::midnight()));
    Temporal::Moment(Moment { date: moment.date.filter(|_| kind.has_date), time, zone }).into()
}

/// Without a zone it has whole seconds, as in FalkorDB.
fn now(cx: &Context, rules: &Rules, kind: Kind) -> Result<Moment> {
    let ns = i128::from(cx.run.state.now_ms) * MS_NS;
    rules.at_utc(if kind.has_zone { ns } else { ns - ns.rem_euclid(SECOND_NS) })
}

/// A time without a date has the offset that its zone has now.
pub(super) fn rules_for(cx: &Context, zone: &Value, kind: Kind) -> Result<Rules> {
    let Value::Text(text) = zone else { refuse!("timezone must be a string") };
    let rules = Rules::of_text(text, cx.work)?;
    if kind.has_date {
        Ok(rules)
    } else {
        Ok(now(cx, &rules, kind)?.zone.map_or(rules, |zone| Rules::Fixed(zone.offset)))
    }
}

/// Without a zone the fraction and the offset are dropped, as in FalkorDB: the same text must find what a program has stored.
fn of_text(cx: &Context, text: &str, kind: Kind) -> Result<Moment> {
    let is_ignorable = |rest: &str| rest.chars().all(|c| c.is_ascii_digit() || ".,Z+-:".contains(c));
    let read = Fields::of_text(text, kind.has_date).filter(|(_, rest)| kind.has_zone || is_ignorable(rest));
    let Some((mut fields, rest)) = read else {
        refuse!("Failed to parse {}", if kind == Kind::DATE { "date" } else { "datetime" })
    };
    if !kind.has_zone {
        return fields.on(&Moment::default(), kind);
    }
    let written = fields.read_fraction(rest);
    if !kind.has_date && written.contains('[') {
        refuse!("A time without a date can have an offset, but no named time zone");
    }
    zone::at_written(fields.on(&Moment::default(), kind)?.civil(), written, cx.work)
}

fn of_map(cx: &Context, map: &Map, kind: Kind) -> Result<Moment> {
    cx.work.spend(50 * map.len())?;
    let (mut fields, mut base, mut zone, mut epoch_ns) = (Fields::default(), Moment::default(), None, None);
    for (key, value) in map.iter() {
        let is = |name: &str| key.eq_ignore_ascii_case(name);
        match *value {
            _ if is("timezone") => zone = Some(rules_for(cx, value, kind)?),
            _ if is("datetime") || is("date") && kind.has_date || is("time") && kind.has_time => {
                select(&mut base, key, value, Kind { has_date: !is("time"), has_time: !is("date"), ..kind })?;
            }
            Value::Int(count) if kind == Kind::DATE_TIME && (is("epochSeconds") || is("epochMillis")) => {
                epoch_ns = Some(i128::from(count) * if is("epochMillis") { MS_NS } else { SECOND_NS });
            }
            _ if kind == Kind::DATE_TIME && (is("epochSeconds") || is("epochMillis")) => {
                refuse!("{key} must be an integer value")
            }
            _ => fields.add(key, value, kind)?,
        }
    }
    if let Some(ns) = epoch_ns {
        base = zone.take().unwrap_or(Rules::UTC).at_utc(ns)?;
    }
    match &zone {
        Some(rules) if map.len() == 1 => return now(cx, rules, kind),
        Some(_) if !kind.has_zone => return Err(unknown_key()),
        _ => {}
    }
    let local = fields.on(&base, kind)?;
    if kind.has_zone { in_zone(cx, local.civil(), base.zone, zone, kind) } else { Ok(local) }
}

/// Takes the date, or the time with its zone, or both from another moment.
fn select(base: &mut Moment, key: &str, value: &Value, parts: Kind) -> Result<()> {
    let has_parts = |other: &Moment| {
        (other.date.is_some() || !parts.has_date) && (other.time.is_some() || !parts.has_time)
    };
    let Some(other) = moment_of(value).filter(has_parts) else {
        refuse!("{key} cannot be taken from a value of the type {}", value.type_name())
    };
    if parts.has_date {
        base.date = other.date;
    }
    if parts.has_time {
        (base.time, base.zone) = (other.time, other.zone);
    }
    Ok(())
}

/// A time that has a zone of its `own` keeps its instant in the `wanted` one.
fn in_zone(
    cx: &Context,
    local: DateTime,
    own: Option<Zone>,
    wanted: Option<Rules>,
    kind: Kind,
) -> Result<Moment> {
    let Some(own) = own else { return wanted.unwrap_or(Rules::UTC).at_local(local, None) };
    let rules = if kind.has_date { Rules::of(&own, cx.work)? } else { Rules::Fixed(own.offset) };
    let moment = rules.at_local(local, Some(own.offset))?;
    wanted.map_or(Ok(moment.clone()), |wanted| wanted.at_utc(moment.utc_ns()))
}
