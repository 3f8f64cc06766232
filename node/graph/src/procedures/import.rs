//! Makes nodes and edges with the ids that they had elsewhere, for `shoal-cli graph import`.

use super::{Body, Procedure};
use crate::Result;
use crate::draft::Draft;
use crate::error::refuse;
use crate::functions::Types;
use crate::value::Value;
use storage::value::property_graph::{Ends, Entity};

pub const ALL: &[Procedure] = &[
    Procedure { name: "db.import.nodes", arguments: 1..=1, columns: &[], body: Body::Write(nodes) },
    Procedure { name: "db.import.relationships", arguments: 1..=1, columns: &[], body: Body::Write(edges) },
];

fn nodes(draft: &mut Draft, arguments: &[Value]) -> Result<()> {
    for row in items(&arguments[0])? {
        let [own, labels, map] = items(row)? else { refuse!("A node is [id, labels, properties]") };
        let labels =
            items(labels)?.iter().map(|name| label(draft, Entity::Node, name)).collect::<Result<Vec<_>>>()?;
        let properties = properties(draft, map)?;
        draft.create_node_with_id(Some(id(own)?), &labels, &properties)?;
    }
    Ok(())
}

fn edges(draft: &mut Draft, arguments: &[Value]) -> Result<()> {
    for row in items(&arguments[0])? {
        let [own, from, to, name, map] = items(row)? else {
            refuse!("A relationship is [id, source, target, type, properties]")
        };
        let ends = Ends { from: id(from)?, to: id(to)?, label: label(draft, Entity::Edge, name)? };
        let properties = properties(draft, map)?;
        draft.create_edge_with_id(Some(id(own)?), ends, &properties)?;
    }
    Ok(())
}

fn items(value: &Value) -> Result<&[Value]> {
    if let Value::List(items) = value { Ok(items) } else { Err(Types::LIST.mismatch(value)) }
}

fn id(value: &Value) -> Result<u32> {
    match *value {
        Value::Int(id) if (0..u32::MAX.into()).contains(&id) => Ok(id as u32),
        Value::Int(id) => refuse!("An id is from 0 to {}, but this is {id}", u32::MAX - 1),
        _ => Err(Types::INT.mismatch(value)),
    }
}

fn label(draft: &mut Draft, entity: Entity, name: &Value) -> Result<u16> {
    let Value::Text(name) = name else { return Err(Types::TEXT.mismatch(name)) };
    draft.label(entity, name)
}

fn properties(draft: &mut Draft, map: &Value) -> Result<Vec<(u16, Value)>> {
    let entries = map.as_map().ok_or_else(|| Types::MAP.mismatch(map))?.iter();
    entries.map(|(key, value)| Ok((draft.key(key)?, value.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use crate::tests::Graph;

    #[test]
    fn entities_get_the_ids_that_are_named_and_later_ones_the_free_ids() {
        let mut graph = Graph::of(&[
            "CALL db.import.nodes([[70000, ['A', 'B'], {n: 1}], [1, [], {}]]) CREATE (), ()",
            "CALL db.import.relationships([[5, 1, 70000, 'R', {w: 0.5}]])",
            "CREATE ()",
        ]);
        assert_eq!(graph.ask("MATCH (n) RETURN collect(id(n))"), "[0, 1, 2, 3, 70000]");
        assert_eq!(graph.ask("MATCH (a)-[r:R]->(b:B) RETURN id(a), id(r), r.w, b.n"), "1, 5, 0.5, 1");
        for (text, error) in [
            ("CALL db.import.nodes([[1, [], {}]])", "The id 1 is in use"),
            (
                "MATCH (n:A) DELETE n WITH 1 AS x CALL db.import.nodes([[70000, [], {}]])",
                "The id 70000 is in use",
            ),
            ("CALL db.import.nodes([[-1, [], {}]])", "An id is from 0"),
            ("CALL db.import.relationships([[0, 1, 9, 'R', {}]])", "Failed to create relationship"),
        ] {
            assert!(graph.ask(text).starts_with(error), "{text}");
        }
    }
}
