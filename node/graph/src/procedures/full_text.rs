//! The procedures `db.idx.fulltext.*`.

use super::{Body, Procedure, Rows, SCORED_EDGE, SCORED_NODE, give, reading, scored};
use crate::context::Context;
use crate::draft::{Draft, IndexKind, IndexStatement};
use crate::error::refuse;
use crate::functions::Types;
use crate::value::{Text, Value};
use crate::{Error, Result, text_index};
use storage::value::property_graph::Entity;

pub const ALL: &[Procedure] = &[
    reading("db.idx.fulltext.queryNodes", 2, SCORED_NODE, |cx, arguments, rows| {
        query(cx, Entity::Node, arguments, rows)
    }),
    reading("db.idx.fulltext.queryRelationships", 2, SCORED_EDGE, |cx, arguments, rows| {
        query(cx, Entity::Edge, arguments, rows)
    }),
    Procedure {
        name: "db.idx.fulltext.createNodeIndex",
        arguments: 0..=usize::MAX,
        columns: &[],
        body: Body::Write(create),
    },
    Procedure { name: "db.idx.fulltext.drop", arguments: 1..=1, columns: &[], body: Body::Write(drop_all) },
];

fn query(cx: &Context, entity: Entity, arguments: &[Value], rows: Rows) -> Result<()> {
    arguments.iter().try_for_each(|argument| Types::TEXT.or(Types::NULL).check(argument))?;
    let [Value::Text(label), Value::Text(text)] = arguments else { return Ok(()) };
    let Some(label) = cx.graph.labels(entity).id(label) else { return Ok(()) };
    let hits = text_index::search(cx.graph, entity, label, text, cx.work)?;
    give(cx, rows, &mut hits.all.iter().map(|hit| Ok(scored(entity, hit.id, hit.score))))
}

/// The label and each field are a name, or a map with the name and options.
fn create(draft: &mut Draft, arguments: &[Value]) -> Result<()> {
    let [label, _, ..] = arguments else { refuse!("Minimum number of arguments is 2") };
    let (label, common) = named(label, "Label", "can")?;
    for field in &arguments[1..] {
        let (key, own) = named(field, "Field", "must")?;
        draft.create_index(&statement(label, vec![key.clone()]), &Value::map([common, own].concat())?)?;
    }
    Ok(())
}

fn named<'a>(argument: &'a Value, what: &str, verb: &str) -> Result<(&'a Text, &'a [(Text, Value)])> {
    match argument {
        Value::Text(name) => Ok((name, &[])),
        Value::Map(options) => match options.value(&what.to_ascii_lowercase()) {
            Some(Value::Text(name)) => Ok((name, options)),
            Some(_) => refuse!("{what} must be string"),
            None => refuse!("{what} is missing"),
        },
        _ => refuse!("{what} argument {verb} be string or map"),
    }
}

fn drop_all(draft: &mut Draft, arguments: &[Value]) -> Result<()> {
    let Value::Text(label) = &arguments[0] else { return Err(Error::mismatch("String", &arguments[0])) };
    let graph = draft.graph();
    let all =
        graph.labels(Entity::Node).id(label).map_or(&[][..], |label| graph.indexes_of(Entity::Node, label));
    let texts = all.iter().filter(|index| index.on.kind == IndexKind::Text);
    let keys: Vec<Text> = texts.map(|index| graph.keys().name(index.on.key).into()).collect();
    if keys.is_empty() {
        refuse!("ERR Unable to drop index on :{label}: no such index.");
    }
    draft.drop_index(&statement(label, keys))
}

fn statement(label: &Text, keys: Vec<Text>) -> IndexStatement {
    IndexStatement {
        kind: IndexKind::Text,
        entity: Entity::Node,
        label: label.clone(),
        keys,
        is_optional: false,
    }
}
