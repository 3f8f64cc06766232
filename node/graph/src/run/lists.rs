//! Expressions over lists: subscripts, IN, comprehensions and quantifiers.

use super::expression::{decide, fact};
use super::rows::RowSet;
use super::{Reader, Row};
use crate::check::program::{Comparison, Expr, Loop, Place};
use crate::value::Value;
use crate::work::Held;
use crate::{Error, Result};
use std::slice::from_ref;

/// What one IN keeps between rows. A long list that comes again and again becomes a set.
#[derive(Default)]
pub struct Members<'q> {
    list: Option<(Value, Held<'q>)>,
    uses: usize,
    set: Option<RowSet<'q>>,
}

impl<'q> Reader<'_, 'q> {
    pub(super) fn index(&self, list: &Value, index: &Value) -> Result<Value> {
        match (list, index) {
            (Value::Null, _) | (_, Value::Null) => Ok(Value::Null),
            (Value::List(items), &Value::Int(at)) => {
                let item = usize::try_from(from_start(at, items)).ok().and_then(|at| items.get(at));
                Ok(item.cloned().unwrap_or_default())
            }
            (Value::List(_), _) => Err(Error::mismatch("Integer", index)),
            (_, Value::Text(key)) => self.member(list, key),
            (Value::Map(_) | Value::Node(_) | Value::Edge(_), _) => Err(Error::mismatch("String", index)),
            _ => Err(Error::mismatch("Map, Node, Edge, List, or Null", list)),
        }
    }

    pub(super) fn sublist(&self, list: &Value, from: &Value, to: &Value) -> Result<Value> {
        match (items(list)?, from, to) {
            (None, ..) | (_, Value::Null, _) | (.., Value::Null) => Ok(Value::Null),
            (Some(items), &Value::Int(from), &Value::Int(to)) => {
                let [from, to] =
                    [from, to].map(|at| from_start(at, items).clamp(0, items.len() as i64) as usize);
                let part = items.get(from..to).unwrap_or_default();
                self.cx.work.prepare(size_of_val(part))?;
                Value::list(part.to_vec())
            }
            (_, Value::Int(_), other) | (_, other, _) => Err(Error::mismatch("Integer or Null", other)),
        }
    }

    /// `operands` are the item and the list.
    #[inline(never)]
    pub(super) fn is_member(&self, number: usize, operands: &[Value]) -> Result<Option<bool>> {
        let (item, list) = (&operands[0], &operands[1]);
        let Some(items) = items(list)? else { return Ok(None) };
        // For these, equality and grouping agree.
        if items.len() > SET_MIN
            && matches!(item, Value::Int(_) | Value::Text(_) | Value::Node(_) | Value::Edge(_))
        {
            let mut members = self.execution.memberships[number].borrow_mut();
            if let Some(set) = self.set_of(list, items, &mut members)? {
                let has = |value| set.find(from_ref(value)).map(|(_, at)| at.is_some());
                return Ok(if has(item)? { Some(true) } else { (!has(&Value::Null)?).then_some(false) });
            }
        }
        decide(true, &mut items.iter().map(|other| self.compare(Comparison::Equal, other, item)))
    }

    fn set_of<'m>(
        &self,
        list: &Value,
        items: &[Value],
        members: &'m mut Members<'q>,
    ) -> Result<Option<&'m RowSet<'q>>> {
        if !members.list.as_ref().is_some_and(|(known, _)| known.shares(list)) {
            *members =
                Members { list: Some((list.clone(), self.cx.work.hold(list.bytes())?)), uses: 0, set: None };
        }
        members.uses += 1;
        if members.uses == SET_MIN {
            let mut set = RowSet::new(&[0], self.execution);
            items.iter().try_for_each(|item| set.insert(from_ref(item)).map(drop))?;
            members.set = Some(set);
        }
        Ok(members.set.as_ref())
    }

    #[inline(never)]
    pub(super) fn looped(&self, kind: Loop, place: Place, args: &'q [Expr], row: &mut Row) -> Result<Value> {
        let (list, mut held) = self.held_value(&args[0], row)?;
        let Some(items) = items(&list)? else { return Ok(Value::Null) };
        let (mut results, mut hits, mut has_null) = (Vec::new(), 0, false);
        for item in items {
            row[place] = item.clone();
            match (self.test(&args[1], row)?, kind) {
                (None, _) => has_null = true,
                (Some(true), Loop::Comprehension) => {
                    let result =
                        args.get(2).map_or_else(|| Ok(item.clone()), |result| self.value(result, row))?;
                    held.add(size_of::<Value>() + result.bytes())?;
                    results.push(result);
                }
                // `all` looks for an item that fails, and the others for one that passes.
                (Some(passes), _) => hits += usize::from(passes != (kind == Loop::All)),
            }
            row[place] = Value::Null;
            if hits > usize::from(kind == Loop::Single) {
                return Ok(Value::Bool(kind == Loop::Any));
            }
        }
        match kind {
            Loop::Comprehension => Value::list(results),
            _ => Ok(fact((!has_null).then_some(hits == 1 || matches!(kind, Loop::All | Loop::None)))),
        }
    }
}

/// `None` for null.
pub(super) fn items(list: &Value) -> Result<Option<&[Value]>> {
    match list {
        Value::List(items) => Ok(Some(items)),
        Value::Null => Ok(None),
        _ => Err(Error::mismatch("List or Null", list)),
    }
}

/// A negative index counts from the end.
fn from_start(index: i64, items: &[Value]) -> i64 {
    if index < 0 { index + items.len() as i64 } else { index }
}

/// Items and uses from which a set pays.
const SET_MIN: usize = 12;
