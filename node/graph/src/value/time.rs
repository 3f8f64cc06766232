//! Dates, times and durations in one form.
//!
//! The variants of [`Value`] are promised to programs, and hold whole seconds without a zone. Any other time is a *fine* one, which a
//! [`Value::Map`] without entries carries. So ask [`Value::as_map`] where a value of any type may come.
//!
//! Invariant: a time that a plain variant can hold is never a fine one. So equal times have one form, also where they are stored.

use super::{Items, Map, Text, Value};
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, datetime};
use jiff::tz::Offset;
use std::cmp::Ordering;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Temporal {
    Moment(Moment),
    Duration(Duration),
}

/// In the order of ORDER BY.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum TimeKind {
    ZonedDateTime,
    DateTime,
    Date,
    ZonedTime,
    Time,
    Duration,
}

/// It has a date or a time or both, and a zone only with a time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Moment {
    pub date: Option<Date>,
    pub time: Option<Time>,
    pub zone: Option<Zone>,
}

/// Only a moment with a date has a zone with a name.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Zone {
    pub offset: Offset,
    pub name: Option<Text>,
}

/// Months differ in their days, and in a zone days differ in their hours. So each has its own count.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Duration {
    pub months: i32,
    pub days: i64,
    pub ns: i128,
}

impl Value {
    /// `None` also for a fine time.
    #[inline]
    pub(crate) fn as_map(&self) -> Option<&Map> {
        match self {
            Value::Map(map) if map.time.is_none() => Some(map),
            _ => None,
        }
    }
    #[inline]
    pub(crate) fn as_fine_time(&self) -> Option<&Temporal> {
        if let Value::Map(map) = self { map.time.as_deref() } else { None }
    }

    pub(crate) fn has_fine_time(&self) -> bool {
        match self {
            Value::List(list) => list.iter().any(Value::has_fine_time),
            _ => self.as_fine_time().is_some(),
        }
    }

    /// Of a plain time or a fine one.
    pub(crate) fn to_temporal(&self) -> Option<Temporal> {
        let local = |date, time| Temporal::Moment(Moment { date, time, zone: None });
        Some(match *self {
            Value::DateTime(at) => local(Some(civil(at).date()), Some(civil(at).time())),
            Value::Date(at) => local(Some(civil(at).date()), None),
            Value::Time(at) => local(None, Some(civil(at).time())),
            Value::Duration { months, seconds } => {
                Temporal::Duration(Duration::with_days(months, i128::from(seconds) * SECOND_NS))
            }
            _ => self.as_fine_time()?.clone(),
        })
    }
}

impl From<Temporal> for Value {
    fn from(time: Temporal) -> Value {
        let whole = time.in_whole_seconds();
        if let Some(whole) = whole.filter(|whole| whole.to_temporal().as_ref() == Some(&time)) {
            return whole;
        }
        let bytes = size_of::<Items<Value>>() + 16 + size_of::<Temporal>();
        let time = Some(Box::new(time));
        Value::Map(Arc::new(Items { items: Vec::new(), bytes, depth: 0, by_key: Box::default(), time }))
    }
}

impl Temporal {
    pub fn kind(&self) -> TimeKind {
        let Temporal::Moment(Moment { date, time, zone }) = self else { return TimeKind::Duration };
        match (date, time, zone) {
            (Some(_), Some(_), Some(_)) => TimeKind::ZonedDateTime,
            (Some(_), Some(_), None) => TimeKind::DateTime,
            (Some(_), None, _) => TimeKind::Date,
            (None, _, Some(_)) => TimeKind::ZonedTime,
            (None, _, None) => TimeKind::Time,
        }
    }
    pub fn type_name(&self) -> &'static str {
        match self.kind() {
            TimeKind::ZonedDateTime => "ZonedDatetime",
            TimeKind::DateTime => "Datetime",
            TimeKind::Date => "Date",
            TimeKind::ZonedTime => "ZonedTime",
            TimeKind::Time => "Time",
            TimeKind::Duration => "Duration",
        }
    }

    /// For two of the same kind. Moments go by their instants, and durations by their mean lengths. Only equal ones are equal.
    pub fn order(&self, other: &Temporal) -> Ordering {
        self.key().cmp(&other.key())
    }
    pub fn key(&self) -> (i128, i64, i64, Option<&str>) {
        match self {
            Temporal::Moment(moment) => {
                let offset_s = moment.zone.as_ref().map_or(0, |zone| zone.offset.seconds());
                (
                    moment.utc_ns(),
                    offset_s.into(),
                    0,
                    moment.zone.as_ref().and_then(|zone| zone.name.as_deref()),
                )
            }
            Temporal::Duration(duration) => {
                let length_ns = i128::from(duration.months) * MONTH_NS + duration.days_and_time_ns();
                (length_ns, duration.months.into(), duration.days, None)
            }
        }
    }

    /// The plain value that is left without the fraction. `None`: it has a zone.
    pub fn in_whole_seconds(&self) -> Option<Value> {
        Some(match self {
            Temporal::Moment(Moment { zone: Some(_), .. }) => return None,
            Temporal::Moment(moment) => {
                let seconds = moment.local_ns().div_euclid(SECOND_NS) as i64;
                match (moment.date, moment.time) {
                    (Some(_), Some(_)) => Value::DateTime(seconds),
                    (Some(_), None) => Value::Date(seconds),
                    (None, _) => Value::Time(seconds),
                }
            }
            Temporal::Duration(duration) => {
                let seconds = (duration.days_and_time_ns() / SECOND_NS).try_into().ok()?;
                Value::Duration { months: duration.months, seconds }
            }
        })
    }
}

impl Moment {
    /// Without a date it is on the first day of 1970, and without a time at midnight.
    pub fn civil(&self) -> DateTime {
        DateTime::from_parts(self.date.unwrap_or(EPOCH.date()), self.time.unwrap_or(Time::midnight()))
    }
    /// Since 1970, on its own clock.
    pub fn local_ns(&self) -> i128 {
        self.civil().duration_since(EPOCH).as_nanos()
    }
    /// Since 1970 in UTC, if it has a zone.
    pub fn utc_ns(&self) -> i128 {
        self.local_ns() - self.zone.as_ref().map_or(0, |zone| i128::from(zone.offset.seconds()) * SECOND_NS)
    }
}

impl Duration {
    /// Each 24 hours become a day.
    pub fn with_days(months: i32, ns: i128) -> Duration {
        let days = (ns / DAY_NS).clamp(i64::MIN.into(), i64::MAX.into()) as i64;
        Duration { months, days, ns: ns % DAY_NS }
    }
    pub fn days_and_time_ns(&self) -> i128 {
        i128::from(self.days) * DAY_NS + self.ns
    }
}

fn civil(seconds: i64) -> DateTime {
    EPOCH.saturating_add(SignedDuration::from_secs(seconds))
}

pub(crate) const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
pub(crate) const SECOND_NS: i128 = 1_000_000_000;
/// The mean month of the Gregorian calendar.
pub(crate) const MONTH_NS: i128 = 2_629_746 * SECOND_NS;
pub(crate) const DAY_NS: i128 = 86_400 * SECOND_NS;
