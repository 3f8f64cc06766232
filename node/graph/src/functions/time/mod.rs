//! Dates, times and durations, to the nanosecond and with zones. The present is that of the query, and in UTC unless a zone is named.

mod arithmetic;
mod between;
mod components;
mod duration;
mod fields;
mod moment;
mod truncate;
mod zone;

pub use arithmetic::{arithmetic, later};
pub(super) use components::component;

use super::{Function, INT, MAP, TEXT, Types, function};
use crate::Error;
use crate::value::time::{Moment, SECOND_NS, Temporal};
use crate::value::{Text, Value};
use between::Unit;
use smol_str::format_smolstr;

/// The parts that a moment has.
#[derive(Clone, Copy, PartialEq)]
struct Kind {
    has_date: bool,
    has_time: bool,
    has_zone: bool,
}

impl Kind {
    const DATE: Kind = Kind { has_date: true, has_time: false, has_zone: false };
    const LOCAL_TIME: Kind = Kind { has_date: false, has_time: true, has_zone: false };
    const LOCAL_DATE_TIME: Kind = Kind { has_date: true, has_time: true, has_zone: false };
    const TIME: Kind = Kind { has_zone: true, ..Kind::LOCAL_TIME };
    const DATE_TIME: Kind = Kind { has_zone: true, ..Kind::LOCAL_DATE_TIME };
}

const SOURCE: Types = MAP.or(TEXT);
const WITH_DATE: Types = SOURCE.or(Types::DATE_TIME).or(Types::DATE);
const WITH_TIME: Types = SOURCE.or(Types::DATE_TIME).or(Types::TIME);
const MOMENT: Types = Types::DATE_TIME.or(Types::DATE).or(Types::TIME).or(Types::NULL);
const DATE_TIME: Types = Types::DATE_TIME.or(Types::NULL);
const DURATION: Types = Types::DURATION.or(Types::NULL);

/// Each kind of moment has the same five functions. All three clocks are that of the query.
macro_rules! with_moments {
    ($($name:literal: $kind:expr, $source:expr, $result:expr;)* others: $($other:expr,)*) => {
        &[$(
            function($name, &[$source], $result.or(Types::NULL), |cx, x| moment::new(cx, x, $kind)).taking(0..=1),
            with_moments!(@clock $name ".transaction", $kind, $source, $result),
            with_moments!(@clock $name ".statement", $kind, $source, $result),
            with_moments!(@clock $name ".realtime", $kind, $source, $result),
            function(concat!($name, ".truncate"), &[TEXT, MOMENT, MAP], $result.or(Types::NULL), |cx, x| {
                truncate::truncate(cx, x, $kind)
            })
            .taking(2..=3),
        )* $($other,)*]
    };
    (@clock $name:literal $clock:literal, $kind:expr, $source:expr, $result:expr) => {
        function(concat!($name, $clock), &[$source], $result.or(Types::NULL), |cx, x| moment::clock(cx, x, $kind))
            .taking(0..=1)
    };
}

pub(super) const ALL: &[Function] = with_moments! {
    "date": Kind::DATE, WITH_DATE, Types::DATE;
    "localtime": Kind::LOCAL_TIME, WITH_TIME, Types::TIME;
    "localdatetime": Kind::LOCAL_DATE_TIME, WITH_DATE, Types::DATE_TIME;
    "time": Kind::TIME, WITH_TIME, Types::TIME;
    "datetime": Kind::DATE_TIME, WITH_DATE, Types::DATE_TIME;
    others:
    function("timestamp", &[], Types::INT, |cx, _| Ok(Value::Int(cx.run.state.now_ms))),
    function("datetime.fromEpoch", &[INT, INT], DATE_TIME, |cx, x| moment::from_epoch(cx, x, &[SECOND_NS, 1])),
    function("datetime.fromEpochMillis", &[INT], DATE_TIME, |cx, x| moment::from_epoch(cx, x, &[MS_NS])),
    function("duration", &[SOURCE], DURATION, duration::new),
    function("duration.between", &[MOMENT; 2], DURATION, |cx, x| between::between(cx, x, Unit::All)),
    function("duration.inMonths", &[MOMENT; 2], DURATION, |cx, x| between::between(cx, x, Unit::Months)),
    function("duration.inDays", &[MOMENT; 2], DURATION, |cx, x| between::between(cx, x, Unit::Days)),
    function("duration.inSeconds", &[MOMENT; 2], DURATION, |cx, x| between::between(cx, x, Unit::Seconds)),
};

/// In the form of ISO 8601, with the name of a zone as in RFC 9557. `None` for other types.
pub(super) fn iso_text(value: &Value) -> Option<Text> {
    let moment = match value.to_temporal()? {
        Temporal::Duration(duration) => return Some(duration::iso_text(duration).into()),
        Temporal::Moment(moment) => moment,
    };
    let zone = moment.zone.as_ref().map(zone::iso_text).unwrap_or_default();
    Some(match (moment.date, moment.time) {
        (Some(date), None) => format_smolstr!("{date}"),
        (None, Some(time)) => format_smolstr!("{time}{zone}"),
        _ => format_smolstr!("{}{zone}", moment.civil()),
    })
}

fn moment_of(value: &Value) -> Option<Moment> {
    if let Temporal::Moment(moment) = value.to_temporal()? { Some(moment) } else { None }
}

pub fn out_of_range() -> Error {
    Error::new("The date or duration is out of range")
}

fn unknown_key() -> Error {
    Error::new("datetime components map contains an unknown key")
}

const MS_NS: i128 = 1_000_000;
/// The work of one function.
const TIME_NS: usize = 200;
