//! Functions of lists. A negative place counts from the end.

use super::{ANY, BOOL, Function, INT, LIST, MAP, TEXT, Types, function};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::{Value, sorted_places};
use hashbrown::hash_table::{Entry, HashTable};

pub const ALL: &[Function] = &[
    function("size", &[LIST.or(TEXT)], INT, |_, x| {
        Ok(size(&x[0]).map_or(Value::Null, |n| Value::Int(n as i64)))
    }),
    function("isEmpty", &[LIST.or(TEXT).or(MAP)], BOOL, is_empty),
    function("head", &[LIST], ANY, |_, x| Ok(items(&x[0]).first().cloned().unwrap_or_default())),
    function("last", &[LIST], ANY, |_, x| Ok(items(&x[0]).last().cloned().unwrap_or_default())),
    function("tail", &[LIST], LIST, |cx, x| remove(cx, &[x[0].clone(), Value::Int(0)])),
    function("reverse", &[LIST.or(TEXT)], LIST.or(TEXT), reverse),
    function("range", &[Types::INT; 3], Types::LIST, range).taking(2..=3),
    function("list.remove", &[LIST, Types::INT, Types::INT], LIST, remove).taking(2..=3),
    function("list.sort", &[LIST, Types::BOOL], LIST, sort).taking(1..=2),
    function("list.insert", &[LIST, Types::INT, ANY, Types::BOOL], LIST, insert_one).taking(3..=4),
    function("list.insertListElements", &[LIST, LIST, Types::INT, Types::BOOL], LIST, insert_all)
        .taking(3..=4),
    function("list.dedup", &[LIST], LIST, dedup),
];

/// Null has none.
fn items(list: &Value) -> &[Value] {
    if let Value::List(list) = list { list } else { &[] }
}

fn concatenated(cx: &Context, parts: &[&[Value]]) -> Result<Vec<Value>> {
    cx.work.prepare(parts.iter().map(|part| size_of_val(*part)).sum())?;
    Ok(parts.concat())
}

fn size(value: &Value) -> Option<usize> {
    match value {
        Value::List(list) => Some(list.len()),
        Value::Map(map) => Some(map.len()),
        Value::Text(text) => Some(text.chars().count()),
        _ => None,
    }
}

fn is_empty(_: &Context, arguments: &[Value]) -> Result<Value> {
    Ok(size(&arguments[0]).map_or(Value::Null, |size| Value::Bool(size == 0)))
}

fn reverse(cx: &Context, arguments: &[Value]) -> Result<Value> {
    cx.work.prepare(arguments[0].bytes())?;
    match &arguments[0] {
        Value::List(list) => Value::list(list.iter().rev().cloned().collect()),
        Value::Text(text) => Ok(Value::Text(text.chars().rev().collect())),
        _ => Ok(Value::Null),
    }
}

/// The optional third argument of `range` and `list.remove`.
fn third_or_one(arguments: &[Value]) -> i64 {
    if let Some(&Value::Int(number)) = arguments.get(2) { number } else { 1 }
}

fn range(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::Int(start), Value::Int(end), ..] = *arguments else { return Ok(Value::Null) };
    let step = third_or_one(arguments);
    if step == 0 {
        refuse!("ArgumentError: step argument to range() can't be 0");
    }
    let is_empty = if step > 0 { end < start } else { end > start };
    let count = if is_empty { 0 } else { (end.abs_diff(start) / step.unsigned_abs()).saturating_add(1) };
    cx.work.prepare((count as usize).saturating_mul(size_of::<Value>()))?;
    let mut list = Vec::new();
    list.try_reserve_exact(count as usize).map_err(|_| crate::work::too_large())?;
    for place in 0..count as i64 {
        cx.work.spend(2)?;
        list.push(Value::Int(start.wrapping_add(place.wrapping_mul(step))));
    }
    Value::list(list)
}

fn place_among(count: usize, place: i64) -> Option<usize> {
    usize::try_from(if place < 0 { place + count as i64 } else { place }).ok().filter(|place| *place < count)
}

fn remove(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::List(list), Value::Int(place), ..] = arguments else { return Ok(Value::Null) };
    let Some(start) = place_among(list.len(), *place) else { return Ok(arguments[0].clone()) };
    let end = (start + third_or_one(arguments).max(0) as usize).min(list.len());
    Value::list(concatenated(cx, &[&list[..start], &list[end..]])?)
}

fn sort(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let Value::List(list) = &arguments[0] else { return Ok(Value::Null) };
    cx.work.prepare(2 * size_of_val(&list[..]))?;
    let places = sorted_places(list.len(), |a, b| {
        cx.work.spend(15 + list[a].bytes() / 16).map(|()| list[a].order(&list[b]).is_lt())
    })?;
    let mut sorted: Vec<_> = places.into_iter().map(|place| list[place].clone()).collect();
    if let [_, Value::Bool(false)] = arguments {
        sorted.reverse();
    }
    Value::list(sorted)
}

fn insert_one(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let new = if arguments[2].is_null() { &[] } else { &arguments[2..3] };
    insert(cx, &arguments[0], &arguments[1], new, arguments.get(3))
}

fn insert_all(cx: &Context, arguments: &[Value]) -> Result<Value> {
    insert(cx, &arguments[0], &arguments[2], items(&arguments[1]), arguments.get(3))
}

fn insert(
    cx: &Context,
    list: &Value,
    place: &Value,
    new: &[Value],
    may_repeat: Option<&Value>,
) -> Result<Value> {
    let (Value::List(old), Value::Int(place)) = (list, place) else { return Ok(Value::Null) };
    let Some(place) = place_among(old.len() + 1, *place) else { return Ok(list.clone()) };
    let new = if let Some(Value::Bool(false)) = may_repeat { &unseen(cx, old, new)? } else { new };
    Value::list(concatenated(cx, &[&old[..place], new, &old[place..]])?)
}

fn dedup(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::List(list)] = arguments else { return Ok(Value::Null) };
    Value::list(unseen(cx, &[], list)?)
}

/// The items of `new` that are not in `old`, each once.
fn unseen(cx: &Context, old: &[Value], new: &[Value]) -> Result<Vec<Value>> {
    let (mut seen, mut kept, mut held) = (HashTable::<(u64, &Value)>::new(), Vec::new(), cx.work.held());
    for (place, item) in old.iter().chain(new).enumerate() {
        cx.work.prepare(128 + item.bytes())?;
        let hash = item.hash(cx.run.seed);
        if let Entry::Vacant(entry) = seen.entry(hash, |seen| seen.1.order(item).is_eq(), |seen| seen.0) {
            held.add(2 * size_of::<Value>())?;
            entry.insert((hash, item));
            kept.extend((place >= old.len()).then(|| item.clone()));
        }
    }
    Ok(kept)
}
