//! Between the values of a query and those of properties.

use super::Value;
use super::time::{Duration, EPOCH, Moment, SECOND_NS, Temporal, TimeKind, Zone};
use crate::context::Context;
use crate::error::refuse;
use crate::{Error, Result};
use jiff::SignedDuration;
use jiff::tz::Offset;
use storage::value::property_graph::{self, FineTime, ListWriter, Stored, unpack_vector};

const _: () = assert!(super::DEPTH_MAX == property_graph::DEPTH_MAX);

impl Context<'_, '_> {
    /// The value of a property. What is copied must fit the query's limits first.
    #[inline]
    pub fn value_of(&self, stored: Stored<'_>) -> Result<Value> {
        match stored {
            Stored::Int(number) => Ok(Value::Int(number)),
            _ => self.value_of_any(stored),
        }
    }
    fn value_of_any(&self, stored: Stored<'_>) -> Result<Value> {
        match stored {
            Stored::Text(text) => self.work.prepare(text.len())?,
            Stored::List(_) => {
                self.work.spend(2 * stored.bytes())?;
                self.work.prepare(bytes_as_value(stored))?;
            }
            _ => {}
        }
        Value::from_stored(stored)
    }
}

/// About. An item of one byte becomes a whole value.
fn bytes_as_value(stored: Stored<'_>) -> usize {
    let Stored::List(list) = stored else { return stored.bytes() };
    64 + list.iter().map(|item| size_of::<Value>() + bytes_as_value(item)).sum::<usize>()
}

impl Value {
    fn from_stored(stored: Stored<'_>) -> Result<Value> {
        Ok(match stored {
            Stored::Bool(fact) => Value::Bool(fact),
            Stored::Int(number) => Value::Int(number),
            Stored::Float(number) => Value::Float(number),
            Stored::Text(text) => {
                Value::text(str::from_utf8(text).map_err(|_| Error::new("Invalid UTF8 string"))?)
            }
            _ if let Some(time) = FineTime::of(stored) => {
                read_time(time).ok_or_else(|| Error::new("A stored time is invalid"))?.into()
            }
            Stored::List(list) => Value::list(list.iter().map(Value::from_stored).collect::<Result<_>>()?)?,
            Stored::Vector(vector) => Value::Vector(vector.clone()),
            Stored::PackedVector(packed) => Value::Vector(unpack_vector(packed)),
            Stored::Point { latitude, longitude } => Value::Point { latitude, longitude },
            Stored::DateTime(seconds) => Value::DateTime(seconds),
            Stored::Date(seconds) => Value::Date(seconds),
            Stored::Time(seconds) => Value::Time(seconds),
            Stored::Duration { months, seconds } => Value::Duration { months, seconds },
        })
    }

    /// Fails for what no property can hold, null included. A list is written to `room`, which must be new.
    pub(crate) fn to_stored<'a>(&'a self, room: &'a mut ListWriter) -> Result<Stored<'a>> {
        Ok(match *self {
            Value::Bool(fact) => Stored::Bool(fact),
            Value::Int(number) => Stored::Int(number),
            Value::Float(number) => Stored::Float(number),
            Value::Text(ref text) => Stored::Text(text.as_bytes()),
            Value::List(ref list) => {
                for item in list.iter() {
                    room.push(item.to_stored(&mut ListWriter::default())?);
                }
                room.list()
            }
            Value::Vector(ref vector) => Stored::Vector(vector),
            Value::Point { latitude, longitude } => Stored::Point { latitude, longitude },
            Value::DateTime(seconds) => Stored::DateTime(seconds),
            Value::Date(seconds) => Stored::Date(seconds),
            Value::Time(seconds) => Stored::Time(seconds),
            Value::Duration { months, seconds } => Stored::Duration { months, seconds },
            _ if let Some(time) = self.as_fine_time() => write_time(time, room),
            Value::Null | Value::Map(_) | Value::Node(_) | Value::Edge(_) | Value::Path(_) => {
                refuse!("Property values can only be of primitive types or arrays of primitive types")
            }
        })
    }
}

/// The rest of a duration is its months and days. That of a moment with a zone is its offset in seconds, and the name.
fn write_time<'a>(time: &Temporal, room: &'a mut ListWriter) -> Stored<'a> {
    let (ns, rest) = match time {
        Temporal::Duration(own) => {
            (own.ns, [&own.months.to_le_bytes()[..], &own.days.to_le_bytes()].concat())
        }
        Temporal::Moment(moment) => {
            let bytes = |zone: &Zone| {
                [&zone.offset.seconds().to_le_bytes()[..], zone.name.as_deref().unwrap_or("").as_bytes()]
                    .concat()
            };
            (moment.utc_ns(), moment.zone.as_ref().map(bytes).unwrap_or_default())
        }
    };
    let kind = match time.kind() {
        TimeKind::ZonedDateTime => FineTime::ZONED_DATE_TIME,
        TimeKind::DateTime => FineTime::DATE_TIME,
        TimeKind::ZonedTime => FineTime::ZONED_TIME,
        TimeKind::Time => FineTime::TIME,
        TimeKind::Duration => FineTime::DURATION,
        TimeKind::Date => unreachable!("a date is never a fine time"),
    };
    FineTime::new(kind, ns.div_euclid(SECOND_NS) as i64, ns.rem_euclid(SECOND_NS) as u32, &rest)
        .to_stored(room)
}

fn read_time(time: FineTime<'_>) -> Option<Temporal> {
    let ns = i128::from(time.seconds) * SECOND_NS + i128::from(time.ns);
    let first = time.rest.split_first_chunk().map(|(first, rest)| (i32::from_le_bytes(*first), rest));
    let zone = match (time.kind, first) {
        (FineTime::DURATION, Some((months, days))) => {
            return Some(Temporal::Duration(Duration {
                months,
                days: i64::from_le_bytes(days.try_into().ok()?),
                ns,
            }));
        }
        (FineTime::DATE_TIME | FineTime::TIME, None) => None,
        (FineTime::ZONED_DATE_TIME | FineTime::ZONED_TIME, Some((offset_s, name))) => {
            let name = Some(str::from_utf8(name).ok()?).filter(|name| !name.is_empty());
            Some(Zone { offset: Offset::from_seconds(offset_s).ok()?, name: name.map(Into::into) })
        }
        _ => return None,
    };
    let offset_ns = zone.as_ref().map_or(0, |zone| i128::from(zone.offset.seconds()) * SECOND_NS);
    let local = EPOCH.checked_add(SignedDuration::try_from_nanos_i128(ns + offset_ns)?).ok()?;
    let has_date = matches!(time.kind, FineTime::DATE_TIME | FineTime::ZONED_DATE_TIME);
    Some(Temporal::Moment(Moment { date: has_date.then(|| local.date()), time: Some(local.time()), zone }))
}
