//! Reads properties. Scans spend most of their time here, so plain numbers and strings have short ways on which no value is moved.

use super::{Reader, Row, tried};
use crate::Result;
use crate::check::program::{Expr, Name, Op, Operator, Place};
use crate::functions::{self, Function};
use crate::value::Value;
use crate::work::Held;
use std::cmp::Ordering;
use storage::value::property_graph::{Entity, Record, Stored};

type Property = (Entity, u32, Option<u16>);

/// A long list that was read lately.
pub struct LastList<'q> {
    of: Property,
    /// It is valid for this reader only.
    reader: u64,
    value: Value,
    _held: Held<'q>,
}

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
            _ if let Some(map) = owner.as_map() => self
                .spend(4 * map.len().min(64) + key.len())
                .map(|()| map.value(key).cloned().unwrap_or_default()),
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
            Some(list @ Stored::List(_)) if list.bytes() > LONG_LIST_BYTES => {
                self.long_list((entity, id, key), list)
            }
            Some(stored) => self.cx.value_of(stored),
            None => Ok(Value::Null),
        }
    }

    /// A loop over `a.list[i] * b.list[i]` reads the same lists again and again.
    #[inline(never)]
    fn long_list(&self, of: Property, list: Stored) -> Result<Value> {
        let (mut last, reader) = (self.execution.last_lists.borrow_mut(), self.execution.readers.get());
        if let Some(known) = last.iter().find(|known| (known.of, known.reader) == (of, reader)) {
            return Ok(known.value.clone());
        }
        last.truncate(2);
        let value = self.cx.value_of(list)?;
        last.insert(
            0,
            LastList { of, reader, _held: self.cx.work.hold(value.bytes())?, value: value.clone() },
        );
        Ok(value)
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
        let (given, (own, ns)) = (self.given(right)?, self.in_place(left, row)?);
        let compared = if let Value::Text(text) = given { text.len() } else { 0 };
        Some((comparison.holds_for(plain_order(own, given)?), ns + compared / 16))
    }

    /// The distance of a property from a given vector, and its work. `None`: the call is something else.
    #[inline]
    pub(super) fn distance_in_place(
        &self,
        function: &Function,
        args: &'q [Expr],
        row: &Row,
    ) -> Option<(f64, usize)> {
        let (distance, [first, second]) = (function.distance?, args) else { return None };
        let (Value::Vector(given), (Stored::Vector(own), ns)) =
            (self.given(second)?, self.in_place(first, row)?)
        else {
            return None;
        };
        let (owner, key) = first.property().filter(|_| own.len() == given.len())?;
        let (entity, id) = row[owner].as_entity()?;
        self.prefetch_vector(entity, id.wrapping_add(2), self.id(key));
        Some((distance(own, given).into(), ns + own.len() / 2))
    }

    /// For a condition that compares a property of the variable at `place` with a constant. With `takes_row` also with another
    /// variable or its property.
    pub(super) fn rejection(
        &self,
        condition: &'q Expr,
        place: Place,
        takes_row: bool,
        row: &mut Row,
    ) -> Result<Option<Rejection>> {
        let (&Op::Operator(Operator::Compare(comparison)), [left, right]) =
            (&condition.op, &condition.args[..])
        else {
            return Ok(None);
        };
        let own = |side: &Expr| {
            side.property().filter(|(owner, _)| *owner == place).and_then(|(_, key)| self.id(key))
        };
        let (key, other, holds) = match (own(left), own(right)) {
            (Some(key), None) => (key, right, ORDERS.map(|order| comparison.holds_for(order))),
            (None, Some(key)) => (key, left, ORDERS.map(|order| comparison.holds_for(order.reverse()))),
            _ => return Ok(None),
        };
        let variable = other.variable().or(other.property().map(|(owner, _)| owner));
        let is_of_row = takes_row && variable.is_some_and(|variable| variable != place);
        if !other.is_constant && !is_of_row {
            return Ok(None);
        }
        // The caller does not count the work of comparing.
        let value = tried(self.value(other, row))?.filter(|value| value.bytes() <= SHORT_BYTES);
        Ok(value.map(|value| Rejection { key, value, holds }))
    }
}

/// A comparison of a property with a value.
pub struct Rejection {
    key: u16,
    value: Value,
    /// For each of [`ORDERS`].
    holds: [bool; 3],
}

const ORDERS: [Ordering; 3] = [Ordering::Less, Ordering::Equal, Ordering::Greater];

impl Rejection {
    /// Whether the record is sure to fail it.
    #[inline(always)]
    pub fn rejects(&self, record: Record) -> bool {
        match record.get(self.key) {
            Some(own) => {
                plain_order(own, &self.value).is_some_and(|order| !self.holds[(order as i8 + 1) as usize])
            }
            None => true,
        }
    }
}

/// `None` unless both are of the same plain type.
#[inline(always)]
fn plain_order(own: Stored, given: &Value) -> Option<Ordering> {
    match (own, given) {
        (Stored::Int(own), Value::Int(given)) => Some(own.cmp(given)),
        (Stored::Float(own), Value::Float(given)) => own.partial_cmp(given),
        (Stored::Text(own), Value::Text(given)) => Some(own.cmp(given.as_bytes())),
        _ => None,
    }
}

/// With a share of a cache miss.
const PROPERTY_NS: usize = 50;
const LONG_LIST_BYTES: usize = 128;
const SHORT_BYTES: usize = 256;
