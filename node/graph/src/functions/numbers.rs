//! Functions of numbers.

use super::{FLOAT, Function, INT, NUMBER, Types, function};
use crate::context::Context;
use crate::value::Value;
use crate::{Error, Result};
use std::f64::consts::{E, PI};

pub const ALL: &[Function] = &[
    function("abs", &[NUMBER], NUMBER, abs),
    function("ceil", &[NUMBER], NUMBER, |_, x| rounded(x, f64::ceil)),
    function("floor", &[NUMBER], NUMBER, |_, x| rounded(x, f64::floor)),
    function("round", &[NUMBER], NUMBER, |_, x| rounded(x, f64::round)),
    function("sign", &[NUMBER], INT, sign),
    function("rand", &[], Types::FLOAT, rand).random(),
    function("e", &[], Types::FLOAT, |_, _| Ok(Value::Float(E))),
    function("pi", &[], Types::FLOAT, |_, _| Ok(Value::Float(PI))),
    function("sqrt", &[NUMBER], FLOAT, |_, x| of_one(x, f64::sqrt)),
    function("pow", &[NUMBER, NUMBER], FLOAT, |_, x| of_two(x, f64::powf)),
    function("exp", &[NUMBER], FLOAT, |_, x| of_one(x, f64::exp)),
    function("log", &[NUMBER], FLOAT, |_, x| of_one(x, f64::ln)),
    function("log10", &[NUMBER], FLOAT, |_, x| of_one(x, f64::log10)),
    function("sin", &[NUMBER], FLOAT, |_, x| of_one(x, f64::sin)),
    function("cos", &[NUMBER], FLOAT, |_, x| of_one(x, f64::cos)),
    function("tan", &[NUMBER], FLOAT, |_, x| of_one(x, f64::tan)),
    function("cot", &[NUMBER], FLOAT, |_, x| of_one(x, |x| x.cos() / x.sin())),
    function("asin", &[NUMBER], FLOAT, |_, x| of_one(x, f64::asin)),
    function("acos", &[NUMBER], FLOAT, |_, x| of_one(x, f64::acos)),
    function("atan", &[NUMBER], FLOAT, |_, x| of_one(x, f64::atan)),
    function("atan2", &[NUMBER, NUMBER], FLOAT, |_, x| of_two(x, f64::atan2)),
    function("degrees", &[NUMBER], FLOAT, |_, x| of_one(x, f64::to_degrees)),
    function("radians", &[NUMBER], FLOAT, |_, x| of_one(x, f64::to_radians)),
    function("haversin", &[NUMBER], FLOAT, |_, x| of_one(x, haversine)),
];

fn of_one(arguments: &[Value], compute: fn(f64) -> f64) -> Result<Value> {
    Ok(arguments[0].as_float().map_or(Value::Null, |x| Value::Float(compute(x))))
}

fn of_two(arguments: &[Value], compute: fn(f64, f64) -> f64) -> Result<Value> {
    let both = arguments[0].as_float().zip(arguments[1].as_float());
    Ok(both.map_or(Value::Null, |(x, y)| Value::Float(compute(x, y))))
}

fn rounded(arguments: &[Value], round: fn(f64) -> f64) -> Result<Value> {
    if let [Value::Int(whole)] = *arguments { Ok(Value::Int(whole)) } else { of_one(arguments, round) }
}

fn abs(_: &Context, arguments: &[Value]) -> Result<Value> {
    match arguments {
        [Value::Int(number)] => number.checked_abs().map(Value::Int).ok_or_else(Error::overflow),
        _ => of_one(arguments, f64::abs),
    }
}

fn sign(_: &Context, arguments: &[Value]) -> Result<Value> {
    Ok(arguments[0].as_float().map_or(Value::Null, |x| Value::Int(i64::from(x > 0.0) - i64::from(x < 0.0))))
}

fn rand(cx: &Context, _: &[Value]) -> Result<Value> {
    const STEPS: u64 = 1 << f64::MANTISSA_DIGITS;
    Ok(Value::Float((cx.run.state.draw() as u64 % STEPS) as f64 / STEPS as f64))
}

pub fn haversine(angle: f64) -> f64 {
    (angle / 2.0).sin().powi(2)
}
