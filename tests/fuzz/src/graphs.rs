//! What the targets for property graphs share: a small graph with each kind of index, tight limits, and the checks of a write.

use crate::memory::peak_of;
use graph::draft::{self, Commit, ConstraintStatement};
use graph::work::{Host, Work};
use graph::{Cache, Options, Query, Result};
use proto::resp::{self, Reply};
use std::sync::{Arc, LazyLock};
use storage::rdb::{Format, dump, restore};
use storage::value::property_graph::{Entity, Version};
use storage::{Collection, PropertyGraph, Thresholds};

const NS_MAX: usize = 5_000_000;
const BYTES_MAX: usize = 4 << 20;
/// Lists grow by doubling, and a value is made before it is held.
pub const PEAK_BYTES_MAX: usize = 8 * BYTES_MAX;

const DATA: &[&str] = &[
    "CREATE INDEX FOR (n:A) ON (n.i, n.t)",
    "CREATE FULLTEXT INDEX FOR (n:A) ON (n.t)",
    "CREATE VECTOR INDEX FOR (n:A) ON (n.v) OPTIONS {dimension: 2, similarityFunction: 'cosine'}",
    "UNWIND range(0, 3) AS i CREATE (:A {i: i, t: 'red cats ' + i, v: vecf32([i, 1])})",
    "MATCH (a), (b) WHERE b.i = a.i * 2 % 3 CREATE (a)-[:R {i: a.i}]->(b)",
    "CREATE (:B {i: date('2020-02-29'), t: duration('P1M'), v: [1.5, [true], localtime('12:00')]})",
];

/// They read and then remove all that a graph has.
const USES: &[&str] = &[
    "MATCH (n) OPTIONAL MATCH p = (n)-[r]->() RETURN n, r, toJSON(p)",
    "MATCH (n:B) RETURN toString(n.i), n.i + n.t, n.i.week, n.t * 2 ORDER BY n.v",
    "CALL db.indexes()",
    "CALL algo.WCC()",
    "CALL db.idx.fulltext.queryNodes('A', 'c* | \"red cats\" | -red')",
    "CREATE (n:A {t: 'cat', v: vecf32([1, 2])}) WITH n CALL db.idx.vector.queryNodes('A', 'v', 3, n.v) YIELD node RETURN node",
    "MATCH (n) DETACH DELETE n",
];

pub static SAMPLE: LazyLock<Arc<Version>> = LazyLock::new(|| {
    let graph = DATA.iter().fold(Arc::default(), |graph, text| ask(&graph, text.as_bytes()).expect(text));
    let unique = ConstraintStatement {
        is_unique: true,
        entity: Entity::Node,
        label: "A".into(),
        keys: vec!["i".into()],
    };
    limited(&graph, |work| draft::constrain(&graph, true, &unique, work).map(Some)).expect("it has an index")
});

/// Nanoseconds of work that are left.
struct Budget(usize);

impl Host for Budget {
    fn go_on(&mut self, ns: usize, _: usize) -> bool {
        self.0 = self.0.saturating_sub(ns);
        self.0 > 0
    }
    fn elapsed_ns(&mut self) -> u64 {
        0
    }
}

/// The next version, if `run` makes one. Its effects must give a replica the same.
pub fn limited(
    graph: &Version,
    run: impl for<'a> FnOnce(&'a Work<'a>) -> Result<Option<Commit>>,
) -> Option<Arc<Version>> {
    let mut commit = None;
    let peak = peak_of(|| commit = run(&Work::new(&mut Budget(NS_MAX), BYTES_MAX)).ok().flatten());
    assert!(peak < PEAK_BYTES_MAX, "it took {peak} bytes");
    let Commit { version, serial, effects, .. } = commit?;
    if !effects.is_empty() {
        let replica = draft::apply(
            graph,
            serial,
            &[&effects.concat()],
            &Work::new(&mut Budget(usize::MAX), usize::MAX),
        );
        assert!(
            dumped(&replica.expect("a replica refuses the effects").version) == dumped(&version),
            "a replica differs"
        );
    }
    Some(version)
}

/// An error, or one whole reply.
pub fn ask(graph: &Version, text: &[u8]) -> Option<Arc<Version>> {
    let mut reply = Reply::new(false);
    let options = Options { is_compact: text.len() % 2 == 1, ..Options::default() };
    let next = limited(graph, |work| {
        let outcome = Query::parse(text, &Cache::default(), work)?.run(graph, &options, work, &mut reply);
        assert_eq!(outcome.is_err(), reply.is_empty());
        outcome
    });
    // The decoder has a limit of depth, which a compact reply may pass.
    if let Ok(decoded) = resp::decode(reply.as_bytes()) {
        assert_eq!(decoded.map_or(0, |(_, len)| len), reply.as_bytes().len());
    }
    next
}

/// A graph that was accepted can be saved, loaded, read and changed.
pub fn use_all(graph: Option<Arc<Version>>) {
    let Some(graph) = graph else { return };
    let payload = dumped(&graph);
    assert!(dumped(&restored(&payload).expect("what was written cannot be read")) == payload);
    USES.iter().for_each(|text| drop(ask(&graph, text.as_bytes())));
}

pub fn dumped(graph: &Arc<Version>) -> Vec<u8> {
    dump(
        PropertyGraph::new(graph.clone()).into_value().as_ref(),
        &Format { compress: false, ..Format::default() },
    )
}

pub fn restored(payload: &[u8]) -> Option<Arc<Version>> {
    Some(PropertyGraph::of(restore(payload, &Thresholds::default()).ok()?.as_ref())?.version().clone())
}
