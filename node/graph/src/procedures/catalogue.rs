//! The procedures that describe a graph, and the language.

use super::{Body, Procedure, Rows, give, reading};
use crate::Result;
use crate::context::Context;
use crate::functions::{self, Types, aggregate};
use crate::value::{Text, Value};
use storage::value::property_graph::{Entity, Index, Names, Version};

pub const ALL: &[Procedure] = &[
    reading("db.labels", 0, &[("label", Types::TEXT)], |cx, _, rows| {
        names(cx, cx.graph.labels(Entity::Node), rows)
    }),
    reading("db.relationshipTypes", 0, &[("relationshipType", Types::TEXT)], |cx, _, rows| {
        names(cx, cx.graph.labels(Entity::Edge), rows)
    }),
    reading("db.propertyKeys", 0, &[("propertyKey", Types::TEXT)], |cx, _, rows| {
        names(cx, cx.graph.keys(), rows)
    }),
    reading("db.indexes", 0, INDEXES, indexes),
    reading("db.constraints", 0, CONSTRAINTS, constraints),
    reading("db.meta.stats", 0, STATS, stats),
    reading("dbms.functions", 0, FUNCTIONS, list_functions),
    reading("dbms.procedures", 0, &[("name", Types::TEXT), ("mode", Types::TEXT)], list_procedures),
];

/// Clients take the place of a row for the number of its name.
fn names(cx: &Context, names: &Names, rows: Rows) -> Result<()> {
    give(cx, rows, &mut names.iter().map(|name| Ok([Value::text(name)])))
}

const INDEXES: &[(&str, Types)] = &[
    ("label", Types::TEXT),
    ("properties", Types::LIST),
    ("types", Types::MAP),
    ("options", Types::MAP),
    ("language", Types::TEXT),
    ("stopwords", Types::LIST),
    ("entitytype", Types::TEXT),
    ("status", Types::TEXT),
    ("info", Types::MAP),
];

/// A row for each label, the last first, as FalkorDB lists them.
fn indexes(cx: &Context, _: &[Value], rows: Rows) -> Result<()> {
    cx.work.spend(1000 * cx.graph.indexes().len())?;
    let labels = cx.graph.indexes().chunk_by(|a, b| (a.on.entity, a.on.label) == (b.on.entity, b.on.label));
    give(cx, rows, &mut labels.rev().map(|all| indexes_of_label(cx.graph, all)))
}

fn indexes_of_label(graph: &Version, all: &[Index]) -> Result<[Value; 9]> {
    let (mut types, mut options, mut fields) = (Vec::new(), Vec::new(), Vec::new());
    for of_key in all.chunk_by(|a, b| a.on.key == b.on.key) {
        let key = Text::new(graph.keys().name(of_key[0].on.key));
        let kinds = of_key.iter().map(|index| ["RANGE", "FULLTEXT", "VECTOR"][index.on.kind as usize]);
        types.push((key.clone(), texts(kinds)?));
        options.push((key.clone(), vector_options(of_key)?));
        for index in of_key {
            let name = Value::text(format!("{}{key}", ["range:", "", "vector:"][index.on.kind as usize]));
            let weight = Value::Float(index.text().map_or(0.0, |text| text.options.weight));
            // FalkorDB's bits. `shoal-cli graph import` reads them.
            let flags = index.text().map_or(0, |text| {
                4 * i64::from(!text.options.is_stemmed) + 8 * i64::from(text.options.is_phonetic)
            });
            fields.push(map(&[
                ("path", name.clone()),
                ("name", name),
                ("options", Value::Int(flags)),
                ("textWeight", weight),
            ])?);
        }
    }
    let (on, text) = (all[0].on, all.iter().find_map(Index::text).map(|index| &index.options));
    let language = Value::text(text.map_or("english", |text| &text.language));
    let stop_words = text.iter().flat_map(|text| &text.stop_words);
    let is_loading = all.iter().filter_map(Index::vector).any(|index| index.is_loading);
    let info = [
        ("lang", language.clone()),
        ("fields", Value::list(fields)?),
        ("numRecords", number(all.iter().map(Index::entries).sum())),
        ("invertedSize", number(all.iter().map(|index| index.heap_bytes() as u64).sum())),
    ];
    Ok([
        Value::text(graph.labels(on.entity).name(on.label)),
        texts(types.iter().map(|(key, _)| key))?,
        Value::map(types)?,
        Value::map(options)?,
        language,
        texts(stop_words.map(|word| String::from_utf8_lossy(word)))?,
        entity_type(on.entity),
        Value::text(if is_loading { "UNDER CONSTRUCTION" } else { "OPERATIONAL" }),
        map(&info)?,
    ])
}

fn vector_options(of_key: &[Index]) -> Result<Value> {
    let Some(own) = of_key.iter().find_map(Index::vector).map(|index| index.options) else { return map(&[]) };
    map(&[
        ("dimension", number(own.dimension.into())),
        ("similarityFunction", Value::text(if own.is_cosine { "cosine" } else { "euclidean" })),
        ("M", number(own.m.into())),
        ("efConstruction", number(own.ef_construction.into())),
        ("efRuntime", number(own.ef_runtime.into())),
    ])
}

const CONSTRAINTS: &[(&str, Types)] = &[
    ("type", Types::TEXT),
    ("label", Types::TEXT),
    ("properties", Types::LIST),
    ("entitytype", Types::TEXT),
    ("status", Types::TEXT),
];

fn constraints(cx: &Context, _: &[Value], rows: Rows) -> Result<()> {
    let mut all = cx.graph.constraints().iter().rev().map(|own| {
        Ok([
            Value::text(if own.is_unique { "UNIQUE" } else { "MANDATORY" }),
            Value::text(cx.graph.labels(own.entity).name(own.label)),
            texts(own.keys.iter().map(|&key| cx.graph.keys().name(key)))?,
            entity_type(own.entity),
            Value::text(if own.has_failed { "FAILED" } else { "OPERATIONAL" }),
        ])
    });
    give(cx, rows, &mut all)
}

const STATS: &[(&str, Types)] = &[
    ("labels", Types::MAP),
    ("relTypes", Types::MAP),
    ("relCount", Types::INT),
    ("nodeCount", Types::INT),
    ("labelCount", Types::INT),
    ("relTypeCount", Types::INT),
    ("propertyKeyCount", Types::INT),
];

fn stats(cx: &Context, _: &[Value], rows: Rows) -> Result<()> {
    let graph = cx.graph;
    cx.work.prepare(graph.memory().names)?;
    let [labels, types] = Entity::ALL.map(|entity| {
        cx.work.spend(300 * graph.labels(entity).len())?;
        let names = graph.labels(entity).iter().zip(0..=u16::MAX);
        Value::map(names.map(|(name, id)| (name.into(), number(graph.count(entity, Some(id))))).collect())
    });
    let [nodes, edges] = Entity::ALL.map(|entity| number(graph.count(entity, None)));
    let [label_count, type_count] = Entity::ALL.map(|entity| number(graph.labels(entity).len() as u64));
    rows(&[labels?, types?, edges, nodes, label_count, type_count, number(graph.keys().len() as u64)])
        .map(drop)
}

const FUNCTIONS: &[(&str, Types)] = &[
    ("name", Types::TEXT),
    ("return_type", Types::TEXT),
    ("arguments", Types::LIST),
    ("internal", Types::BOOL),
    ("reducible", Types::BOOL),
    ("aggregation", Types::BOOL),
    ("variable_len", Types::BOOL),
];

fn list_functions(cx: &Context, _: &[Value], rows: Rows) -> Result<()> {
    let row = |name: &str, result: Types, parameters: &[Types], facts: [bool; 3]| {
        cx.work.spend(1000)?;
        let (result, parameters) =
            (Value::text(result.to_string()), texts(parameters.iter().map(Types::to_string))?);
        let [is_reducible, is_aggregate, has_any_number] = facts.map(Value::Bool);
        Ok([
            Value::text(name),
            result,
            parameters,
            Value::Bool(false),
            is_reducible,
            is_aggregate,
            has_any_number,
        ])
    };
    let plain = functions::all().map(|own| {
        row(
            own.name,
            own.result,
            own.parameters,
            [!own.is_random, false, *own.arguments.end() > own.parameters.len()],
        )
    });
    // The parser knows these two itself.
    let built_in = [
        row("coalesce", Types::ANY, &[Types::ANY], [true, false, true]),
        row("exists", Types::BOOL, &[Types::ANY], [true, false, false]),
    ];
    let aggregates =
        aggregate::ALL.iter().map(|own| row(own.name, own.result, own.parameters, [false, true, false]));
    give(cx, rows, &mut plain.chain(built_in).chain(aggregates))
}

fn list_procedures(cx: &Context, _: &[Value], rows: Rows) -> Result<()> {
    let mut all: Vec<_> = super::all().collect();
    all.sort_by_cached_key(|own| own.name.to_ascii_lowercase());
    let mode = |own: &Procedure| if matches!(own.body, Body::Read(_)) { "READ" } else { "WRITE" };
    give(cx, rows, &mut all.into_iter().map(|own| Ok([own.name, mode(own)].map(Value::text))))
}

fn entity_type(entity: Entity) -> Value {
    Value::text(if entity == Entity::Node { "NODE" } else { "RELATIONSHIP" })
}
fn number(count: u64) -> Value {
    Value::Int(count as i64)
}
fn texts(all: impl Iterator<Item = impl AsRef<str>>) -> Result<Value> {
    Value::list(all.map(Value::text).collect())
}
fn map(entries: &[(&str, Value)]) -> Result<Value> {
    Value::map(entries.iter().map(|(key, value)| (Text::new(key), value.clone())).collect())
}
