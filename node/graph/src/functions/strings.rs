//! Functions of strings. Places and lengths count code points.

use super::{Function, INT, LIST, TEXT, Types, function, gather, text_of};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::reply::Writer;
use crate::value::Value;

pub const ALL: &[Function] = &[
    function("toLower", &[TEXT], TEXT, |cx, x| in_case(cx, x, str::to_lowercase)),
    function("toUpper", &[TEXT], TEXT, |cx, x| in_case(cx, x, str::to_uppercase)),
    function("trim", &[TEXT], TEXT, |cx, x| part(cx, x, |text, _| Ok(text.trim()))),
    function("lTrim", &[TEXT], TEXT, |cx, x| part(cx, x, |text, _| Ok(text.trim_start()))),
    function("rTrim", &[TEXT], TEXT, |cx, x| part(cx, x, |text, _| Ok(text.trim_end()))),
    function("left", &[TEXT, INT], TEXT, |cx, x| part(cx, x, left)),
    function("right", &[TEXT, INT], TEXT, |cx, x| part(cx, x, right)),
    function("substring", &[TEXT, Types::INT, Types::INT], TEXT, |cx, x| part(cx, x, substring))
        .taking(2..=3),
    function("replace", &[TEXT, TEXT, TEXT], TEXT, replace),
    function("split", &[TEXT, TEXT], LIST, split),
    function("string.join", &[LIST, Types::TEXT], TEXT, join).taking(1..=2),
    function("randomUUID", &[], Types::TEXT, random_uuid).random(),
    // In FalkorDB a hint for how to store the string.
    function("intern", &[TEXT], TEXT, |_, x| Ok(x[0].clone())),
];

fn in_case(cx: &Context, arguments: &[Value], change: fn(&str) -> String) -> Result<Value> {
    let [Value::Text(text)] = arguments else { return Ok(Value::Null) };
    // In the other case a letter can take three times the bytes.
    let (bytes, ns) = if text.is_ascii() { (1, 0) } else { (3, 10) };
    cx.work.prepare(bytes * text.len())?;
    cx.work.spend(ns * text.len())?;
    Ok(Value::text(change(text)))
}

fn part(
    cx: &Context,
    arguments: &[Value],
    cut: for<'a> fn(&'a str, &[Value]) -> Result<&'a str>,
) -> Result<Value> {
    let [Value::Text(text), others @ ..] = arguments else { return Ok(Value::Null) };
    let part = cut(text, others)?;
    cx.work.prepare(part.len())?;
    Ok(Value::text(part))
}

fn left<'a>(text: &'a str, length: &[Value]) -> Result<&'a str> {
    let [length] = length else { return Ok(text) };
    Ok(&text[..offset(text, count(length, "length")?)])
}

fn right<'a>(text: &'a str, length: &[Value]) -> Result<&'a str> {
    Ok(&text[offset(text, text.chars().count().saturating_sub(count(&length[0], "length")?))..])
}

fn substring<'a>(text: &'a str, bounds: &[Value]) -> Result<&'a str> {
    left(&text[offset(text, count(&bounds[0], "start")?)..], &bounds[1..])
}

fn offset(text: &str, place: usize) -> usize {
    text.char_indices().nth(place).map_or(text.len(), |(offset, _)| offset)
}

fn count(value: &Value, name: &str) -> Result<usize> {
    let Value::Int(count @ 0..) = *value else { refuse!("{name} must be a non-negative integer") };
    Ok(count as usize)
}

fn replace(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::Text(text), Value::Text(old), Value::Text(new)] = arguments else { return Ok(Value::Null) };
    joined(cx, &mut text.split(old.as_str()).map(Ok), new)
}

fn split(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::Text(text), Value::Text(separator)] = arguments else { return Ok(Value::Null) };
    if text.is_empty() {
        return Value::list(vec![Value::text("")]);
    }
    let parts = text.split(separator.as_str()).filter(|part| !(part.is_empty() && separator.is_empty()));
    gather(cx, &mut parts.map(|part| Ok(Value::text(part))))
}

fn join(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let Value::List(list) = &arguments[0] else { return Ok(Value::Null) };
    joined(cx, &mut list.iter().map(text_of), arguments.get(1).map_or(Ok(""), text_of)?)
}

pub fn joined(cx: &Context, parts: &mut dyn Iterator<Item = Result<&str>>, separator: &str) -> Result<Value> {
    let mut out = Writer::new(cx.work);
    for (place, part) in parts.enumerate() {
        if place > 0 {
            out.push(separator)?;
        }
        out.push(part?)?;
    }
    Ok(Value::text(out.text()))
}

/// Version 4 of RFC 9562.
fn random_uuid(cx: &Context, _: &[Value]) -> Result<Value> {
    cx.work.spend(200)?;
    let bits = (cx.run.state.draw() & !((0xf << 76) | (3 << 62))) | (4 << 76) | (2 << 62);
    let hex = format!("{bits:032x}");
    Ok(Value::text([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")))
}
