//! Between the values of a query and those of properties.

use super::Value;
use crate::context::Context;
use crate::error::refuse;
use crate::{Error, Result};
use storage::value::property_graph::{self, ListWriter, Stored, unpack_vector};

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
            Value::Null | Value::Map(_) | Value::Node(_) | Value::Edge(_) | Value::Path(_) => {
                refuse!("Property values can only be of primitive types or arrays of primitive types")
            }
        })
    }
}
