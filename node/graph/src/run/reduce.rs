//! `reduce`. A list or a string that grows by `+` is not copied for each item.

use super::arithmetic::apply;
use super::lists::items;
use super::{Reader, Row};
use crate::Result;
use crate::check::program::{Expr, Op, Operator, Place};
use crate::value::Value;
use std::slice::from_ref;

impl<'q> Reader<'_, 'q> {
    #[inline(never)]
    pub(super) fn reduce(
        &self,
        total: Place,
        place: Place,
        args: &'q [Expr],
        row: &mut Row,
    ) -> Result<Value> {
        let (list, _held) = self.held_value(&args[0], row)?;
        let Some(items) = items(&list)? else { return Ok(Value::Null) };
        row[total] = self.value(&args[1], row)?;
        let is_total = |expr: &Expr| expr.variable() == Some(total);
        let is_apart = |expr: &Expr| !expr.reads(&mut |read| read == total);
        let rest = match summands(&args[2]) {
            [first, added @ ..] if is_total(first) && added.iter().all(is_apart) => {
                self.grow_text([total, place], added, items, row)?
            }
            [added, last] if is_total(last) && is_apart(added) => {
                self.grow_front([total, place], added, items, row)?
            }
            _ => items,
        };
        for item in rest {
            self.spend(10)?;
            let _held = self.cx.work.hold(row[total].bytes())?;
            row[place] = item.clone();
            row[total] = self.next_total(total, &args[2], row)?;
        }
        row[place] = Value::Null;
        Ok(std::mem::take(&mut row[total]))
    }

    /// In `total + a + b` a list grows where it is, because its old value is not read again.
    fn next_total(&self, total: Place, expr: &'q Expr, row: &mut Row) -> Result<Value> {
        match &expr.op {
            _ if !matches!(row[total], Value::List(_)) => self.value(expr, row),
            Op::Operator(Operator::Case { has_subject }) => {
                self.next_total(total, self.case(*has_subject, &expr.args, row)?, row)
            }
            _ if let [first, added @ ..] = summands(expr)
                && first.variable() == Some(total) =>
            {
                let added = self.values(added, row)?;
                if added.iter().any(Value::is_null) {
                    return Ok(Value::Null);
                }
                let Value::List(mut list) = std::mem::take(&mut row[total]) else {
                    unreachable!("it was one")
                };
                for value in &added {
                    list = Value::appended(list, added_items(value), self.cx.work)?;
                }
                Ok(Value::List(list))
            }
            _ => self.value(expr, row),
        }
    }

    /// For `total + a + b` with a string. Gives the items from the first on that makes something else of it.
    fn grow_text<'i>(
        &self,
        [total, place]: [Place; 2],
        added: &'q [Expr],
        items: &'i [Value],
        row: &mut Row,
    ) -> Result<&'i [Value]> {
        let Value::Text(start) = &row[total] else { return Ok(items) };
        let (mut text, mut held, mut rest) = (start.to_string(), self.cx.work.held(), items);
        while let [item, later @ ..] = rest {
            row[place] = item.clone();
            let values = self.values(added, row)?;
            if values.iter().any(|value| matches!(value, Value::Null | Value::List(_))) {
                break;
            }
            for value in &values {
                let Value::Text(part) = apply(b'+', &Value::text(""), value, self.cx.work)? else {
                    unreachable!("it is added to a string")
                };
                held.set(2 * (text.len() + part.len()))?;
                text.push_str(&part);
            }
            rest = later;
        }
        self.cx.work.prepare(text.len())?;
        row[total] = Value::text(text);
        Ok(rest)
    }

    /// The same for `a + total` with a list.
    fn grow_front<'i>(
        &self,
        [total, place]: [Place; 2],
        added: &'q Expr,
        items: &'i [Value],
        row: &mut Row,
    ) -> Result<&'i [Value]> {
        let Value::List(end) = &row[total] else { return Ok(items) };
        let mut held = self.cx.work.hold(row[total].bytes())?;
        let (mut reversed, mut rest): (Vec<Value>, _) = (end.iter().rev().cloned().collect(), items);
        while let [item, later @ ..] = rest {
            row[place] = item.clone();
            let value = self.value(added, row)?;
            if value.is_null() {
                break;
            }
            self.spend(20 + value.bytes() / 4)?;
            held.add(size_of::<Value>() + value.bytes())?;
            reversed.extend(added_items(&value).iter().rev().cloned());
            rest = later;
        }
        self.spend(6 * reversed.len())?;
        reversed.reverse();
        row[total] = Value::list(reversed)?;
        Ok(rest)
    }
}

/// Those of `a + b + c`.
fn summands(expr: &Expr) -> &[Expr] {
    match &expr.op {
        Op::Operator(Operator::Arithmetic(signs)) if signs.iter().all(|&sign| sign == b'+') => &expr.args,
        _ => &[],
    }
}

/// What `+` adds to a list.
fn added_items(value: &Value) -> &[Value] {
    if let Value::List(items) = value { items } else { from_ref(value) }
}
