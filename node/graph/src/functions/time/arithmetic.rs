//! Adds durations to moments and to each other, and multiplies them.

use super::zone::{Rules, shifted};
use super::{TIME_NS, duration, out_of_range};
use crate::value::Value;
use crate::value::time::{DAY_NS, Duration, EPOCH, Moment, SECOND_NS, Temporal};
use crate::work::Work;
use crate::{Error, Result};
use jiff::Span;
use jiff::civil::DateTime;

/// `+`, `-`, `*` and `/`. `None`: the operator is not defined for these types.
pub fn arithmetic(operator: u8, left: &Value, right: &Value, work: &Work) -> Option<Result<Value>> {
    let is_duration = |value: &Value| matches!(value.to_temporal(), Some(Temporal::Duration(_)));
    let is_swapped = matches!(operator, b'+' | b'*') && !is_duration(right) || operator == b'/';
    let (other, own) = if is_swapped { (right, left) } else { (left, right) };
    let Temporal::Duration(by) = own.to_temporal()? else { return None };
    let by = if operator == b'-' { duration::negated(by) } else { by };
    let result = match (operator, other.to_temporal()) {
        (b'/', _) if other.as_float()? == 0.0 => Err(Error::new("Division by zero")),
        (b'*' | b'/', _) => duration::scaled(by, other, operator == b'/')?.map(Temporal::Duration),
        (b'+' | b'-', Some(Temporal::Duration(first))) => duration::sum(first, by).map(Temporal::Duration),
        (b'+' | b'-', Some(Temporal::Moment(moment))) => moved(&moment, by, work).map(Temporal::Moment),
        _ => return None,
    };
    // Plain durations do not tell days from hours, and neither does what is made of them.
    let are_plain = [left, right].iter().all(|value| value.as_fine_time().is_none());
    Some(work.spend(TIME_NS).and(result).and_then(|result| match result {
        Temporal::Duration(all) if are_plain => duration::checked(duration::with_whole_days(all)),
        Temporal::Duration(all) => duration::checked(all),
        moment => Ok(moment.into()),
    }))
}

/// Months and days go by the calendar, and the rest by the clock. A date takes only whole days, and a time goes round.
pub(super) fn moved(moment: &Moment, by: Duration, work: &Work) -> Result<Moment> {
    if moment.date.is_none() {
        let time = shifted(moment.civil(), by.ns % DAY_NS)?.time();
        return Ok(Moment { time: Some(time), ..moment.clone() });
    }
    let (start, days_ns) = (months_later(moment.civil(), by.months)?, i128::from(by.days) * DAY_NS);
    let Some(zone) = &moment.zone else {
        let end =
            shifted(start, days_ns + if moment.time.is_some() { by.ns } else { by.ns - by.ns % DAY_NS })?;
        return Ok(Moment { date: Some(end.date()), time: moment.time.map(|_| end.time()), zone: None });
    };
    let rules = Rules::of(zone, work)?;
    rules.at_utc(rules.at_local(shifted(start, days_ns)?, Some(zone.offset))?.utc_ns() + by.ns)
}

/// A day that the later month does not have becomes its last day.
fn months_later(at: DateTime, months: i32) -> Result<DateTime> {
    Span::new().try_months(months).and_then(|months| at.checked_add(months)).map_err(|_| out_of_range())
}

/// The seconds since 1970 of the instant so long after it. `Err` outside the years from -9999 to 9999.
pub fn later(months: i32, seconds: i64) -> Result<i64> {
    let at = shifted(months_later(EPOCH, months)?, i128::from(seconds) * SECOND_NS)?;
    Ok(at.duration_since(EPOCH).as_secs())
}
