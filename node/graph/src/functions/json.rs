//! `toJSON`, with FalkorDB's fields and spaces.

use super::entities::{labels, type_name};
use super::to_text;
use crate::Result;
use crate::context::Context;
use crate::reply::{Writer, float_text, path_item};
use crate::value::Value;
use storage::value::property_graph::Entity;

pub fn to_json(cx: &Context, arguments: &[Value]) -> Result<Value> {
    if arguments[0].is_null() {
        return Ok(Value::Null);
    }
    let mut out = Writer::new(cx.work);
    write(&mut out, cx, &arguments[0])?;
    Ok(Value::text(out.text()))
}

fn write(out: &mut Writer, cx: &Context, value: &Value) -> Result<()> {
    match value {
        Value::Float(number) if number.is_finite() => out.push(&float_text(*number)),
        Value::Null | Value::Float(_) => out.push("null"),
        Value::Bool(_) | Value::Int(_) => out.push(&to_text(value).unwrap_or_default()),
        Value::List(list) => out.items("[]", list.len(), &|out, at| write(out, cx, &list[at])),
        Value::Path(ids) => out.items("[]", ids.len(), &|out, at| write(out, cx, &path_item(ids, at))),
        Value::Vector(vector) => {
            out.items("[]", vector.len(), &|out, at| write(out, cx, &Value::Float(vector[at].into())))
        }
        _ if let Some(map) = value.as_map() => out.items("{}", map.len(), &|out, at| {
            string(out, cx, &map[at].0)?;
            out.push(": ")?;
            write(out, cx, &map[at].1)
        }),
        Value::Node(id) => write(out, cx, &object(&node(cx, *id)?)?),
        Value::Edge(id) => write(out, cx, &edge(cx, *id)?),
        Value::Point { latitude, longitude } => out.push(&format!(
            r#"{{"crs":"wgs-84","latitude":{latitude:.6},"longitude":{longitude:.6},"height":null}}"#
        )),
        _ => string(out, cx, &to_text(value).unwrap_or_default()),
    }
}

fn string(out: &mut Writer, cx: &Context, text: &str) -> Result<()> {
    cx.work.prepare(r"\u0000".len() * text.len())?;
    out.push(&serde_json::to_string(text).expect("each string has a form in JSON"))
}

fn object(fields: &[(&str, Value)]) -> Result<Value> {
    Value::map(fields.iter().map(|(name, value)| ((*name).into(), value.clone())).collect())
}

fn node(cx: &Context, id: u32) -> Result<[(&'static str, Value); 4]> {
    Ok([
        ("type", Value::text("node")),
        ("id", Value::Int(id.into())),
        ("labels", labels(cx, &[Value::Node(id)])?),
        ("properties", cx.properties(Entity::Node, id)?),
    ])
}

fn edge(cx: &Context, id: u32) -> Result<Value> {
    let ends = cx.ends(id)?;
    object(&[
        ("type", Value::text("relationship")),
        ("id", Value::Int(id.into())),
        ("relationship", type_name(cx, ends)),
        ("properties", cx.properties(Entity::Edge, id)?),
        ("start", object(&node(cx, ends.from)?[1..])?),
        ("end", object(&node(cx, ends.to)?[1..])?),
    ])
}
