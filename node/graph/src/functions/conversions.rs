//! From one type to another. `toInteger` and `toIntegerOrNull` differ only in the types that they take, and so do the others.

use super::{ANY, BOOL, FLOAT, Function, INT, LIST, NUMBER, TEXT, Types, function, gather, json, time};
use crate::Result;
use crate::context::Context;
use crate::reply::float_text;
use crate::value::{Text, Value};
use smol_str::format_smolstr;

const SCALAR: Types = TEXT.or(BOOL).or(NUMBER);

pub const ALL: &[Function] = &[
    function("toBoolean", &[TEXT.or(BOOL).or(INT)], BOOL, |_, x| Ok(boolean(&x[0]))),
    function("toBooleanOrNull", &[ANY], BOOL, |_, x| Ok(boolean(&x[0]))),
    function("toBooleanList", &[LIST], LIST, |cx, x| each(cx, x, boolean)),
    function("toInteger", &[SCALAR], INT, |_, x| Ok(integer(&x[0]))),
    function("toIntegerOrNull", &[ANY], INT, |_, x| Ok(integer(&x[0]))),
    function("toIntegerList", &[LIST], LIST, |cx, x| each(cx, x, integer)),
    function("toFloat", &[TEXT.or(NUMBER)], FLOAT, |_, x| Ok(float(&x[0]))),
    function("toFloatOrNull", &[ANY], FLOAT, |_, x| Ok(float(&x[0]))),
    function("toFloatList", &[LIST], LIST, |cx, x| each(cx, x, float)),
    function("toString", &[SCALAR.or(Types::TEMPORAL).or(Types::POINT)], TEXT, |_, x| Ok(string(&x[0]))),
    function("toStringOrNull", &[ANY], TEXT, |_, x| Ok(string(&x[0]))),
    function("toStringList", &[LIST], LIST, |cx, x| each(cx, x, string)),
    function("toJSON", &[ANY], TEXT, json::to_json),
    function("typeOf", &[ANY], Types::TEXT, |_, x| Ok(Value::text(x[0].type_name()))),
];

fn each(cx: &Context, arguments: &[Value], convert: fn(&Value) -> Value) -> Result<Value> {
    let [Value::List(list)] = arguments else { return Ok(Value::Null) };
    gather(cx, &mut list.iter().map(|item| cx.work.spend(30 + item.bytes()).map(|()| convert(item))))
}

fn boolean(value: &Value) -> Value {
    match value {
        Value::Bool(fact) => Value::Bool(*fact),
        Value::Int(number) => Value::Bool(*number != 0),
        Value::Text(text) if text.eq_ignore_ascii_case("true") => Value::Bool(true),
        Value::Text(text) if text.eq_ignore_ascii_case("false") => Value::Bool(false),
        _ => Value::Null,
    }
}

fn integer(value: &Value) -> Value {
    const END: f64 = -(i64::MIN as f64);
    match value {
        Value::Int(number) => Value::Int(*number),
        Value::Bool(fact) => Value::Int((*fact).into()),
        // FalkorDB rounds down, also below zero. The TCK has no such case.
        Value::Float(number) if (-END..END).contains(number) => Value::Int(number.floor() as i64),
        Value::Text(text) if text.contains('.') => integer(&float(value)),
        Value::Text(text) => text.trim_start().parse().map_or(Value::Null, Value::Int),
        _ => Value::Null,
    }
}

fn float(value: &Value) -> Value {
    let number = match value {
        Value::Text(text) => {
            let is_in_range = |number: &f64| number.is_finite() || !text.contains(char::is_numeric);
            text.trim_start().parse().ok().filter(is_in_range)
        }
        _ => value.as_float(),
    };
    number.map_or(Value::Null, Value::Float)
}

fn string(value: &Value) -> Value {
    to_text(value).map_or(Value::Null, Value::Text)
}

/// As `toString`. `None` for null, and for the types that it refuses.
pub fn to_text(value: &Value) -> Option<Text> {
    Some(match value {
        Value::Text(text) => text.clone(),
        Value::Bool(fact) => Text::new_static(if *fact { "true" } else { "false" }),
        Value::Int(number) => itoa::Buffer::new().format(*number).into(),
        Value::Float(number) => {
            let text = float_text(*number);
            if text.parse::<i64>().is_ok() { format_smolstr!("{text}.0") } else { text }
        }
        Value::Point { latitude, longitude } => {
            format_smolstr!("point({{latitude: {latitude:.6}, longitude: {longitude:.6}}})")
        }
        _ => return time::iso_text(value),
    })
}
