//! Reads properties. Scans spend most of their time here, so plain numbers and strings have short ways on which no value is moved.

use super::{Reader, Row};
use crate::Result;
use crate::check::program::{Expr, Name, Op, Operator};
use crate::functions;
use crate::value::Value;
use storage::value::property_graph::{Entity, Stored};

impl<'g, 'q> Reader<'g, 'q> {
    pub(super) fn property(&self, owner: &Value, key: Name) -> Result<Value> {
        match owner.as_entity() {
            Some((entity, id)) => self.stored(entity, id, self.id(key)),
            None => self.member(owner, self.text(key)),
        }
    }

    /// `owner[key]`
    pub(super) fn member(&self, owner: &Value, key: &str) -> Result<Value> {
        match (owner, owner.as_entity()) {
            (_, Some((entity, id))) => self.stored(entity, id, self.cx.graph.keys().id(key)),
            (Value::Null, _) => Ok(Value::Null),
            (Value::Map(map), _) => {
                self.spend(4 * map.len()).map(|()| map.value(key).cloned().unwrap_or_default())
            }
            _ => functions::component(owner, key),
        }
    }

    fn stored(&self, entity: Entity, id: u32, key: Option<u16>) -> Result<Value> {
        let record = self.cx.record(entity, id)?;
        self.spend(PROPERTY_NS + record.bytes() / 4)?;
        match key.and_then(|key| record.get(key)) {
            Some(Stored::Int(number)) => Ok(Value::Int(number)),
            Some(Stored::Vector(vector)) => {
                self.prefetch_vector(entity, id.wrapping_add(2), key);
                Ok(Value::Vector(vector.clone()))
            }
            Some(stored) => self.cx.value_of(stored),
            None => Ok(Value::Null),
        }
    }

    /// Vectors lie apart from their records, and are most often read by a scan that goes by ids.
    #[inline(never)]
    fn prefetch_vector(&self, entity: Entity, id: u32, key: Option<u16>) {
        if let Some(Stored::Vector(vector)) =
            self.cx.graph.record(entity, id).and_then(|record| record.get(key?))
        {
            vector
                .chunks(256)
                .take(2)
                .for_each(|part| storage::prefetch_from(part.as_ptr().cast(), size_of_val(part)));
        }
    }

    /// The value of `variable.key` if an entity has it, and the work of finding it.
    #[inline(always)]
    pub(super) fn in_place(&self, expr: &Expr, row: &Row) -> Option<(Stored<'g>, usize)> {
        let (owner, key) = expr.property()?;
        let (entity, id) = row[owner].as_entity()?;
        let record = self.cx.graph.record(entity, id)?;
        Some((record.get(self.id(key)?)?, PROPERTY_NS + record.bytes() / 4))
    }

    /// A comparison of a property with a given value of the same plain type, and its work. `None`: it is something else.
    #[inline(never)]
    pub(super) fn compare_in_place(&self, expr: &'q Expr, row: &Row) -> Option<(bool, usize)> {
        let (Op::Operator(Operator::Compare(comparison)), [left, right]) = (&expr.op, &expr.args[..]) else {
            return None;
        };
        let (order, ns) = match (self.given(right)?, self.in_place(left, row)?) {
            (Value::Int(given), (Stored::Int(own), ns)) => (own.cmp(given), ns),
            (Value::Float(given), (Stored::Float(own), ns)) => (own.partial_cmp(given)?, ns),
            (Value::Text(given), (Stored::Text(own), ns)) => {
                (own.cmp(given.as_bytes()), ns + given.len() / 16)
            }
            _ => return None,
        };
        Some((comparison.holds_for(order), ns))
    }
}

/// With a share of a cache miss.
const PROPERTY_NS: usize = 50;
