//! Sets of types: what a function takes and gives.

use crate::value::Value;
use crate::value::time::{Temporal, TimeKind};
use crate::{Error, Result};
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Types(u32);

/// By their bits, which have the order in which FalkorDB's errors list them.
const NAMES: &str =
    "Map Node Edge List Path Datetime Date Time Duration String Boolean Integer Float Null Point Vectorf32";

impl Types {
    pub const MAP: Types = Types(1);
    pub const NODE: Types = Types(1 << 1);
    pub const EDGE: Types = Types(1 << 2);
    pub const LIST: Types = Types(1 << 3);
    pub const PATH: Types = Types(1 << 4);
    pub const DATE_TIME: Types = Types(1 << 5);
    pub const DATE: Types = Types(1 << 6);
    pub const TIME: Types = Types(1 << 7);
    pub const DURATION: Types = Types(1 << 8);
    pub const TEXT: Types = Types(1 << 9);
    pub const BOOL: Types = Types(1 << 10);
    pub const INT: Types = Types(1 << 11);
    pub const FLOAT: Types = Types(1 << 12);
    pub const NULL: Types = Types(1 << 13);
    pub const POINT: Types = Types(1 << 14);
    pub const VECTOR: Types = Types(1 << 15);
    pub const NUMBER: Types = Types::INT.or(Types::FLOAT);
    pub const TEMPORAL: Types = Types::DATE_TIME.or(Types::DATE).or(Types::TIME).or(Types::DURATION);
    pub const ANY: Types = Types((1 << 16) - 1);

    pub const fn or(self, other: Types) -> Types {
        Types(self.0 | other.0)
    }
    pub const fn meets(self, other: Types) -> bool {
        self.0 & other.0 != 0
    }

    #[inline]
    pub fn of(value: &Value) -> Types {
        match value {
            Value::Null => Types::NULL,
            Value::Bool(_) => Types::BOOL,
            Value::Int(_) => Types::INT,
            Value::Float(_) => Types::FLOAT,
            Value::Text(_) => Types::TEXT,
            Value::List(_) => Types::LIST,
            Value::Map(_) => value.as_fine_time().map_or(Types::MAP, Types::of_time),
            Value::Node(_) => Types::NODE,
            Value::Edge(_) => Types::EDGE,
            Value::Path(_) => Types::PATH,
            Value::Vector(_) => Types::VECTOR,
            Value::Point { .. } => Types::POINT,
            Value::DateTime(_) => Types::DATE_TIME,
            Value::Date(_) => Types::DATE,
            Value::Time(_) => Types::TIME,
            Value::Duration { .. } => Types::DURATION,
        }
    }

    /// A time with a zone has the type of one without.
    fn of_time(time: &Temporal) -> Types {
        match time.kind() {
            TimeKind::ZonedDateTime | TimeKind::DateTime => Types::DATE_TIME,
            TimeKind::Date => Types::DATE,
            TimeKind::ZonedTime | TimeKind::Time => Types::TIME,
            TimeKind::Duration => Types::DURATION,
        }
    }

    /// Fails unless the value has one of these types.
    #[inline]
    pub fn check(self, value: &Value) -> Result<()> {
        if self.meets(Types::of(value)) { Ok(()) } else { Err(self.mismatch(value)) }
    }
    #[cold]
    pub fn mismatch(self, found: &Value) -> Error {
        Error::mismatch(&self.to_string(), found)
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = NAMES.split(' ').enumerate().filter(|(bit, _)| self.meets(Types(1 << bit)));
        match &names.map(|(_, name)| name).collect::<Vec<_>>()[..] {
            [] => Ok(()),
            [one] => f.write_str(one),
            [first, last] => write!(f, "{first} or {last}"),
            [others @ .., last] => write!(f, "{}, or {last}", others.join(", ")),
        }
    }
}
