//! `+ - * / % ^`. Integers do not wrap.

use super::{Reader, Row};
use crate::check::program::{Expr, Op, Operator};
use crate::error::refuse;
use crate::functions;
use crate::value::Value;
use crate::work::Work;
use crate::{Error, Result};

impl<'q> Reader<'_, 'q> {
    #[inline(never)]
    pub(super) fn arithmetic(&self, signs: &[u8], args: &'q [Expr], row: &mut Row) -> Result<Value> {
        let mut result = Value::Null;
        self.fold(signs, args, row, &mut result).map(|()| result)
    }

    /// Numbers are changed where they stand: moving a value costs more than the operation.
    fn fold(&self, signs: &[u8], args: &'q [Expr], row: &mut Row, left: &mut Value) -> Result<()> {
        self.spend(10 * args.len())?;
        self.operand(&args[0], row, left)?;
        for (&sign, arg) in signs.iter().zip(&args[1..]) {
            let (mut right, _held) = (Value::Null, self.cx.work.hold(left.bytes())?);
            self.operand(arg, row, &mut right)?;
            match (&mut *left, &right) {
                (Value::Int(a), &Value::Int(b)) if sign != b'^' => *a = integers(sign, *a, b)?,
                (Value::Float(a), _) if let Some(b) = right.as_float() => *a = floats(sign, *a, b),
                (&mut Value::Int(a), &Value::Float(b)) => *left = Value::Float(floats(sign, a as f64, b)),
                _ => *left = apply(sign, left, &right, self.cx.work)?,
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn operand(&self, expr: &'q Expr, row: &mut Row, out: &mut Value) -> Result<()> {
        match expr.op {
            Op::Literal(Value::Int(number)) => *out = Value::Int(number),
            Op::Literal(Value::Float(number)) => *out = Value::Float(number),
            Op::Operator(Operator::Arithmetic(ref signs)) => self.fold(signs, &expr.args, row, out)?,
            _ => match self.value(expr, row) {
                Ok(Value::Int(number)) => *out = Value::Int(number),
                Ok(Value::Float(number)) => *out = Value::Float(number),
                other => *out = other?,
            },
        }
        Ok(())
    }
}

pub fn apply(sign: u8, left: &Value, right: &Value, work: &Work) -> Result<Value> {
    work.spend(5)?;
    match (left, right, left.as_float().zip(right.as_float())) {
        (&Value::Int(a), &Value::Int(b), _) if sign != b'^' => integers(sign, a, b).map(Value::Int),
        (.., Some((a, b))) => Ok(Value::Float(floats(sign, a, b))),
        (Value::Null, ..) | (_, Value::Null, _) => Ok(Value::Null),
        _ => others(sign, left, right, work),
    }
}

fn integers(sign: u8, a: i64, b: i64) -> Result<i64> {
    let result = match sign {
        b'+' => a.checked_add(b),
        b'-' => a.checked_sub(b),
        b'*' => a.checked_mul(b),
        _ if b == 0 => refuse!("Division by zero"),
        b'/' => a.checked_div(b),
        _ => Some(a.wrapping_rem(b)),
    };
    result.ok_or_else(Error::overflow)
}

fn floats(sign: u8, a: f64, b: f64) -> f64 {
    match sign {
        b'+' => a + b,
        b'-' => a - b,
        b'*' => a * b,
        b'/' => a / b,
        b'%' => a % b,
        _ => a.powf(b),
    }
}

#[inline(never)]
fn others(sign: u8, left: &Value, right: &Value, work: &Work) -> Result<Value> {
    fn items(value: &Value) -> &[Value] {
        if let Value::List(items) = value { items } else { std::slice::from_ref(value) }
    }
    let text = |value| functions::to_text(value).ok_or_else(|| Error::mismatch("String", value));
    work.prepare(left.bytes() + right.bytes())?;
    match (sign, left, right) {
        (b'+', Value::List(_), _) | (b'+', _, Value::List(_)) => {
            Value::list([items(left), items(right)].concat())
        }
        (b'+', ..) if let Some((a, b)) = left.as_map().zip(right.as_map()) => {
            Value::map([&a[..], &b[..]].concat())
        }
        (b'+', Value::Text(_), _) | (b'+', _, Value::Text(_)) => {
            Ok(Value::text([text(left)?, text(right)?].concat()))
        }
        _ => functions::time::arithmetic(sign, left, right, work).unwrap_or_else(|| {
            Err(Error::mismatch(
                "Integer, Float, or Null",
                if left.as_float().is_some() { right } else { left },
            ))
        }),
    }
}
