//! Functions of nodes, edges, paths and maps.

use super::{BOOL, CALL_NS, EDGE, Function, INT, LIST, MAP, NODE, TEXT, Types, function, gather, text_of};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::value::Value;
use std::collections::BTreeSet;
use storage::value::property_graph::{Direction, Ends, Entity};

const PATH: Types = Types::PATH.or(Types::NULL);
const NODE_AND_TYPES: &[Types] = &[NODE, Types::LIST.or(Types::TEXT)];

pub const ALL: &[Function] = &[
    function("id", &[NODE.or(EDGE)], INT, id),
    function("labels", &[NODE], LIST, labels),
    function("hasLabels", &[NODE, Types::LIST], BOOL, has_labels),
    function("type", &[EDGE], TEXT, |cx, x| of_edge(cx, x, type_name)),
    function("startNode", &[EDGE], NODE, |cx, x| of_edge(cx, x, |_, ends| Value::Node(ends.from))),
    function("endNode", &[EDGE], NODE, |cx, x| of_edge(cx, x, |_, ends| Value::Node(ends.to))),
    function("keys", &[MAP.or(NODE).or(EDGE)], LIST, keys),
    function("properties", &[MAP.or(NODE).or(EDGE)], MAP, properties),
    function("indegree", NODE_AND_TYPES, INT, |cx, x| degree(cx, x, Direction::In)).taking(1..=usize::MAX),
    function("outdegree", NODE_AND_TYPES, INT, |cx, x| degree(cx, x, Direction::Out)).taking(1..=usize::MAX),
    function("nodes", &[PATH], LIST, nodes),
    // The `r` of `[r*]` is a list of edges here and a path in FalkorDB, whose users pass it to these two.
    function("relationships", &[PATH.or(LIST)], LIST, relationships),
    function("length", &[PATH.or(LIST)], INT, length),
];

fn id(_: &Context, arguments: &[Value]) -> Result<Value> {
    Ok(arguments[0].as_entity().map_or(Value::Null, |(_, id)| Value::Int(id.into())))
}

pub fn labels(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::Node(node)] = *arguments else { return Ok(Value::Null) };
    let (names, record) = (cx.graph.labels(Entity::Node), cx.record(Entity::Node, node)?);
    gather(cx, &mut record.labels().map(|label| Ok(Value::text(names.name(label)))))
}

/// The number of a label or type, if the graph has it.
fn label_id(cx: &Context, entity: Entity, name: &Value) -> Result<Option<u16>> {
    cx.work.spend(CALL_NS + name.bytes())?;
    Ok(cx.graph.labels(entity).id(text_of(name)?))
}

fn has_labels(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::Node(node), Value::List(names)] = arguments else { return Ok(Value::Null) };
    cx.record(Entity::Node, *node)?;
    for name in names.iter() {
        let label = label_id(cx, Entity::Node, name)?;
        if label.is_none() || !cx.graph.has(Entity::Node, label, *node) {
            return Ok(Value::Bool(false));
        }
    }
    Ok(Value::Bool(true))
}

fn of_edge(cx: &Context, arguments: &[Value], pick: fn(&Context, Ends) -> Value) -> Result<Value> {
    let [Value::Edge(edge)] = *arguments else { return Ok(Value::Null) };
    Ok(pick(cx, cx.ends(edge)?))
}

pub fn type_name(cx: &Context, ends: Ends) -> Value {
    Value::text(cx.graph.labels(Entity::Edge).name(ends.label))
}

fn keys(cx: &Context, arguments: &[Value]) -> Result<Value> {
    if let [Value::Map(map)] = arguments {
        return gather(cx, &mut map.iter().map(|(key, _)| Ok(Value::Text(key.clone()))));
    }
    let Some((entity, id)) = arguments[0].as_entity() else { return Ok(Value::Null) };
    let record = cx.record(entity, id)?;
    gather(cx, &mut record.properties().map(|(key, _)| Ok(Value::text(cx.graph.keys().name(key)))))
}

fn properties(cx: &Context, arguments: &[Value]) -> Result<Value> {
    arguments[0]
        .as_entity()
        .map_or_else(|| Ok(arguments[0].clone()), |(entity, id)| cx.properties(entity, id))
}

fn degree(cx: &Context, arguments: &[Value], direction: Direction) -> Result<Value> {
    let Value::Node(node) = arguments[0] else { return Ok(Value::Null) };
    let count = |label| cx.graph.degree(node, direction, label) as i64;
    let names = match &arguments[1..] {
        [] => return Ok(Value::Int(count(None))),
        [Value::List(names)] => &names[..],
        [Value::List(_), ..] => {
            refuse!(
                "Received {} arguments, expected at most 2 because second argument is List",
                arguments.len()
            )
        }
        names => names,
    };
    let mut labels = BTreeSet::new();
    for name in names {
        labels.extend(label_id(cx, Entity::Edge, name)?);
    }
    Ok(Value::Int(labels.into_iter().map(Some).map(count).sum()))
}

fn nodes(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::Path(ids)] = arguments else { return Ok(Value::Null) };
    gather(cx, &mut ids.iter().step_by(2).map(|&id| Ok(Value::Node(id))))
}

fn relationships(cx: &Context, arguments: &[Value]) -> Result<Value> {
    match &arguments[0] {
        Value::Path(ids) => gather(cx, &mut ids.iter().skip(1).step_by(2).map(|&id| Ok(Value::Edge(id)))),
        edges => length(cx, arguments).map(|_| edges.clone()),
    }
}

fn length(cx: &Context, arguments: &[Value]) -> Result<Value> {
    match &arguments[0] {
        Value::Path(ids) => Ok(Value::Int(ids.len() as i64 / 2)),
        Value::List(edges) if edges.iter().all(|edge| matches!(edge, Value::Edge(_))) => {
            cx.work.spend(edges.len()).map(|()| Value::Int(edges.len() as i64))
        }
        other => PATH.check(other).map(|()| Value::Null),
    }
}
