//! The duration from one moment to another.

use super::arithmetic::moved;
use super::zone::Rules;
use super::{TIME_NS, duration, moment_of};
use crate::Result;
use crate::context::Context;
use crate::value::Value;
use crate::value::time::{DAY_NS, Duration, Moment};
use crate::work::Work;
use jiff::civil::DateTime;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Unit {
    /// Whole months, then whole days, then the rest.
    All,
    Months,
    Days,
    Seconds,
}

pub(super) fn between(cx: &Context, arguments: &[Value], unit: Unit) -> Result<Value> {
    cx.work.spend(4 * TIME_NS)?;
    let (Some(a), Some(b)) = (moment_of(&arguments[0]), moment_of(&arguments[1])) else {
        return Ok(Value::Null);
    };
    let (from, to) = (completed(&a, &b, cx.work)?, completed(&b, &a, cx.work)?);
    // Months and days are counted on the calendar of the first.
    let end = match &from.zone {
        Some(zone) => Rules::of(zone, cx.work)?.at_utc(to.utc_ns())?,
        None => to,
    };
    let (mut found, has_dates) = (Duration::default(), a.date.is_some() && b.date.is_some());
    if has_dates && matches!(unit, Unit::All | Unit::Months) {
        found.months = whole_months(from.civil(), end.civil());
    }
    if has_dates && matches!(unit, Unit::All | Unit::Days) {
        let local = Moment { zone: None, ..from.clone() };
        found.days = ((end.local_ns() - moved(&local, found, cx.work)?.local_ns()) / DAY_NS) as i64;
    }
    if matches!(unit, Unit::All | Unit::Seconds) {
        found.ns = end.utc_ns() - moved(&from, found, cx.work)?.utc_ns();
    }
    duration::checked(found)
}

/// A missing date or zone is that of the other moment. A missing time is midnight.
fn completed(own: &Moment, other: &Moment, work: &Work) -> Result<Moment> {
    let local = Moment { date: own.date.or(other.date), time: own.time, zone: None }.civil();
    match (&own.zone, &other.zone) {
        (None, Some(zone)) => Rules::of(zone, work)?.at_local(local, None),
        (zone, _) => Ok(Moment { date: Some(local.date()), time: Some(local.time()), zone: zone.clone() }),
    }
}

fn whole_months(from: DateTime, to: DateTime) -> i32 {
    let months = 12 * i32::from(to.year() - from.year()) + i32::from(to.month() - from.month());
    let rest = (to.day(), to.time()).cmp(&(from.day(), from.time()));
    if months.signum() == -(rest as i32) { months - months.signum() } else { months }
}
