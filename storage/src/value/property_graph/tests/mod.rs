//! The containers against those of std, drawn changes against a plain graph, and bytes from outside.

mod containers;
mod edits;
mod files;

use super::account::bytes_of;
use super::ids::Ids;
use super::range_index::{bounds_of, entries_of};
use super::*;
use crate::digest::{Digest, NOTHING_EXPIRED};
use crate::rdb::{Format, dump, restore};
use crate::vector::tests::Draws;
use crate::{Collection, Thresholds};
use Entity::{Edge, Node};

fn editor(graph: &Version) -> Editor<'static> {
    Editor::new(graph, Box::new(|_, _| Ok(())))
}

fn edited(graph: &Version, change: impl FnOnce(&mut Editor) -> Result<(), Fault>) -> Result<Edited, Fault> {
    let mut editor = editor(graph);
    change(&mut editor)?;
    editor.finish()
}

fn applied(graph: &Version, effects: &[u8]) -> Result<Arc<Version>, Fault> {
    edited(graph, |editor| editor.apply(effects)).map(|edited| edited.version)
}

fn dumped(graph: &Arc<Version>) -> Vec<u8> {
    dump(PropertyGraph::new(graph.clone()).into_value().as_ref(), &Format::default())
}

fn restored(payload: &[u8]) -> Arc<Version> {
    PropertyGraph::of(restore(payload, &Thresholds::default()).unwrap().as_ref()).unwrap().version().clone()
}

fn digest(graph: &Arc<Version>) -> Digest {
    Digest::of_value(PropertyGraph::new(graph.clone()).into_value().as_ref(), None, NOTHING_EXPIRED)
}

/// Three labels, three types and so many keys, each named by its number.
fn named(keys: u16) -> Arc<Version> {
    let mut editor = editor(&Version::default());
    for name in ["0", "1", "2"] {
        editor.label(Node, name).and(editor.label(Edge, name)).unwrap();
    }
    (0..keys).for_each(|key| _ = editor.key(&key.to_string()).unwrap());
    editor.finish().unwrap().version
}

/// For label 0 of nodes.
fn on(key: u16, kind: IndexKind) -> Indexed {
    Indexed { entity: Node, label: 0, key, kind }
}

const VECTORS: IndexOptions = IndexOptions::Vector(VectorOptions {
    dimension: 2,
    is_cosine: false,
    m: 4,
    ef_construction: 20,
    ef_runtime: 10,
});

/// All that follows from the records agrees with them.
fn check(graph: &Version) {
    for entity in Entity::ALL {
        for label in 0..graph.labels(entity).len() as u16 {
            let has_it = |&id: &u32| graph.record(entity, id).unwrap().labels().any(|own| own == label);
            assert!(graph.ids(entity, Some(label)).eq(graph.ids(entity, None).filter(has_it)));
            assert_eq!(graph.count(entity, Some(label)), graph.ids(entity, Some(label)).count() as u64);
        }
    }
    for direction in [Direction::Out, Direction::In] {
        let links = graph.ids(Edge, None).map(|edge| match (graph.ends(edge).unwrap(), direction) {
            (Ends { from: node, to: other, label }, Direction::Out)
            | (Ends { to: node, from: other, label }, _) => (node, Link { label, other, edge }),
        });
        let listed = graph
            .ids(Node, None)
            .flat_map(|node| graph.links(node, direction, None).map(move |link| (node, link)));
        assert!(listed.eq(std::collections::BTreeSet::from_iter(links)));
        for node in graph.ids(Node, None) {
            let (all, mut links) =
                (Vec::from_iter(graph.links(node, direction, None)), graph.links(node, direction, None));
            let mut plain = all.into_iter();
            assert!(
                [0, 1, 3, 110, 0, 300].into_iter().all(|skipped| links.nth(skipped) == plain.nth(skipped))
            );
        }
    }
    for index in graph.indexes() {
        let values =
            graph.ids(index.on.entity, None).filter_map(|id| Some((id, graph.indexed_value(index.on, id)?)));
        if let Some(range) = index.range() {
            let found =
                values.inspect(|&(id, value)| assert!(range.within(bounds_of(value)).any(|own| own == id)));
            let entries = found.map(|(id, value)| entries_of(value, id).len() as u64).collect::<Vec<_>>();
            assert_eq!((entries.len() as u64, entries.iter().sum()), (range.len(), range.0.len()));
        } else if let Some(vectors) = index.vector().filter(|own| !own.is_loading) {
            let codes =
                values.filter_map(|(id, value)| Some((id, vectors.code(vectors.accepted(Some(value))?))));
            let found = codes.inspect(|(id, code)| assert_eq!(vectors.code_at(*id), Some(&code[..])));
            assert_eq!(found.count() as u32, vectors.count());
        }
    }
    assert_eq!(graph.memory(), recount(graph));
}

fn recount(graph: &Version) -> Memory {
    let [nodes, edges] = graph.tables.each_ref().map(|table| table.records.recount());
    let [labels, types] =
        graph.tables.each_ref().map(|table| table.ids.recount() + table.members.recount(Ids::recount));
    let links = types + graph.adjacency[0].recount() + graph.adjacency[1].recount();
    let keys = graph.constraints().iter().map(|own| allocated(2 * own.keys.len()));
    let schema =
        graph.names.iter().map(Names::heap_bytes).chain(keys).chain(graph.constraints.iter().map(bytes_of));
    let (names, indexes) =
        (bytes_of(&Arc::new(Version::default())) + schema.sum::<usize>(), graph.indexes.recount());
    assert_eq!(graph.heap_bytes(), nodes + edges + labels + links + names + indexes);
    Memory { nodes, edges, labels, links, indexes, names }
}
