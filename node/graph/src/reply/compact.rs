//! Values for clients: each is its code and its content.

use super::{Cell, float_text, path_item};
use crate::Result;
use crate::functions::{Types, time, to_text};
use crate::value::Value;
use proto::resp::percent_g;
use storage::value::property_graph::{Entity, Record, Stored};

impl Cell<'_, '_, '_> {
    pub(super) fn compact(&mut self, value: &Value) -> Result<()> {
        self.reply.array(2);
        self.code_and_content(value)
    }

    fn code_and_content(&mut self, value: &Value) -> Result<()> {
        if Types::TEMPORAL.meets(Types::of(value))
            && let Some(other) = self.time_as_sent(value)
        {
            return self.code_and_content(&other);
        }
        self.prepare(0)?;
        self.reply.int(code(value));
        match *value {
            Value::Null => self.reply.null(),
            Value::Bool(fact) => self.reply.bulk(if fact { b"true" } else { b"false" }),
            Value::Int(number) | Value::DateTime(number) | Value::Date(number) => self.reply.int(number),
            Value::Float(number) => self.bulk(float_text(number).as_bytes())?,
            Value::Text(ref text) => self.bulk(text.as_bytes())?,
            Value::List(ref list) => {
                self.reply.array(list.len());
                list.iter().try_for_each(|item| self.compact(item))?;
            }
            Value::Map(ref map) => {
                self.reply.array(2 * map.len());
                for (key, value) in map.iter() {
                    self.bulk(key.as_bytes())?;
                    self.compact(value)?;
                }
            }
            Value::Node(id) => self.compact_node(id)?,
            Value::Edge(id) => self.compact_edge(id)?,
            Value::Path(ref ids) => self.compact_path(ids)?,
            Value::Vector(ref vector) => {
                self.reply.array(vector.len());
                for &number in vector.iter() {
                    self.prepare(DOUBLE_BYTES)?;
                    self.reply.double(number.into());
                }
            }
            Value::Point { latitude, longitude } => {
                self.cx.work.spend(1000)?;
                self.reply.array(2);
                for degrees in [latitude, longitude].map(f64::from) {
                    let text =
                        if degrees.is_finite() { percent_g(degrees, 15).into() } else { float_text(degrees) };
                    self.reply.bulk(text.as_bytes());
                }
            }
            Value::Time(seconds) => self.reply.int(YEAR_1900_S.saturating_add(seconds)),
            Value::Duration { months, seconds } => self.reply.int(time::later(months, seconds)?),
        }
        Ok(())
    }

    /// The codes for times have whole seconds and no zone. `None`: it is sent as it is.
    fn time_as_sent(&self, value: &Value) -> Option<Value> {
        let text = || to_text(value).map(Value::Text);
        if self.cx.run.has_times_as_text {
            text()
        } else {
            value.as_fine_time()?.in_whole_seconds().or_else(text)
        }
    }

    fn compact_node(&mut self, id: u32) -> Result<()> {
        let record = self.record(Entity::Node, id)?;
        let labels = record.labels().count();
        self.prepare(8 * labels)?;
        self.reply.array(3);
        self.reply.int(id.into());
        self.reply.array(labels);
        record.labels().for_each(|label| self.reply.int(label.into()));
        self.compact_properties(record)
    }

    fn compact_edge(&mut self, id: u32) -> Result<()> {
        let ends = self.cx.ends(id)?;
        self.reply.array(5);
        for number in [id, ends.label.into(), ends.from, ends.to] {
            self.reply.int(number.into());
        }
        self.compact_properties(self.record(Entity::Edge, id)?)
    }

    /// A list of its nodes, and one of its edges.
    fn compact_path(&mut self, ids: &[u32]) -> Result<()> {
        self.reply.array(2);
        for first in 0..2 {
            let mut places = (first..ids.len()).step_by(2);
            self.reply.array(2);
            self.reply.int(LIST);
            self.reply.array(places.len());
            places.try_for_each(|at| self.compact(&path_item(ids, at)))?;
        }
        Ok(())
    }

    fn compact_properties(&mut self, record: Record) -> Result<()> {
        self.reply.array(record.properties().count());
        for (key, stored) in record.properties() {
            self.reply.array(3);
            self.reply.int(key.into());
            if let Stored::Text(text) = stored {
                self.reply.int(TEXT);
                self.bulk(text)?;
            } else {
                self.code_and_content(&self.cx.value_of(stored)?)?;
            }
        }
        Ok(())
    }
}

fn code(value: &Value) -> i64 {
    match value {
        Value::Null => 1,
        Value::Text(_) => TEXT,
        Value::Int(_) => 3,
        Value::Bool(_) => 4,
        Value::Float(_) => 5,
        Value::List(_) => LIST,
        Value::Edge(_) => 7,
        Value::Node(_) => 8,
        Value::Path(_) => 9,
        Value::Map(_) => 10,
        Value::Point { .. } => 11,
        Value::Vector(_) => 12,
        Value::DateTime(_) => 13,
        Value::Date(_) => 14,
        Value::Time(_) => 15,
        Value::Duration { .. } => 16,
    }
}

const TEXT: i64 = 2;
const LIST: i64 = 6;
const DOUBLE_BYTES: usize = 32;
/// A time is sent as that time on 1900-01-01.
const YEAR_1900_S: i64 = -2_208_988_800;
