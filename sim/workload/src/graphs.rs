//! Graphs and their commands. A text in Cypher or a blob cannot be drawn from the declaration of its argument.

use crate::grammar::Draw;
use crate::shapes::{Shape, Size, letters};
use crate::{Command, command};
use gossip::rng::Rng;

/// Nodes of a new graph. Each takes far longer than an element of another type.
const NODES_MAX: usize = 200;

const INDEXES: [&str; 4] = [
    "CREATE INDEX FOR (n:m0) ON (n.m0)",
    "CREATE INDEX FOR ()-[e:m1]-() ON (e.m0)",
    "CREATE FULLTEXT INDEX FOR (n:m0) ON (n.text)",
    "CREATE VECTOR INDEX FOR (n:m0) ON (n.v) OPTIONS {dimension: 2, similarityFunction: 'euclidean'}",
];

const WRITES: [&str; 10] = [
    "CREATE (:m0 {m0: $n, text: $text})-[:m2 {list: [$n, 0.5, $text]}]->(:m1)",
    "MERGE (n:m0 {m0: $n}) ON MATCH SET n:m2, n.v = vecf32([$n, 3]) ON CREATE SET n.text = 'new words'",
    "MATCH (n:m0) WHERE n.m0 % 7 = $n SET n.m1 = coalesce(n.m1, 0) + 1, n.text = null",
    "MATCH (n:m0 {m0: $n}) DETACH DELETE n",
    "MATCH ()-[e:m1]->() WHERE e.m0 < $n DELETE e",
    "MATCH ()-[e:m1 {m0: $n}]->(n) SET e = {m0: $n + 1, text: $text} REMOVE n:m0",
    // It fails halfway for some numbers.
    "UNWIND [3, 2, 1] AS i CREATE (:m3 {m0: 6 / (i - $n)})",
    "DROP INDEX FOR (n:m0) ON (n.m0)",
    "DROP FULLTEXT INDEX FOR (n:m0) ON (n.text)",
    "RETURN $n",
];

const READS: [&str; 4] = [
    "MATCH (n:m0 {m0: $n})-[e]-(other) RETURN n, e, other LIMIT 5",
    "MATCH (:m0 {m0: $n})-[*1..2]-(n) RETURN labels(n), count(*), size($text)",
    "CALL db.idx.fulltext.queryNodes('m0', 'words') YIELD node RETURN count(node)",
    "CALL db.idx.vector.queryNodes('m0', 'v', 2, vecf32([$n, 1])) YIELD node RETURN node.m0",
];

fn query(name: &str, key: &str, text: &str) -> Command {
    vec![name.into(), key.into(), text.into()]
}

/// A hub with its neighbours, and some indexes.
pub(crate) fn build(key: &str, size: Size, rng: &mut Rng) -> Vec<Command> {
    let count = size.count.min(NODES_MAX);
    let create = format!(
        "CYPHER text='some words {}' CREATE (hub:m0 {{m0: 0}}) WITH hub UNWIND range(1, {count}) AS n \
         CREATE (hub)-[:m1 {{m0: n}}]->(:m0 {{m0: n, text: $text, v: vecf32([n, n % 5])}})",
        letters((size.bytes() / count).max(1), rng)
    );
    let texts = [create.as_str()].into_iter().chain(INDEXES.into_iter().filter(|_| rng.chance(300)));
    texts.map(|text| query("GRAPH.QUERY", key, text)).collect()
}

impl Draw<'_> {
    /// `None`: this command is drawn as others are.
    pub(crate) fn graph_command(&mut self, name: &str) -> Option<Command> {
        let text = match name {
            "graph.query" | "graph.profile" | "graph.explain" => self.pick(&[&WRITES[..], &INDEXES].concat()),
            "graph.ro_query" => self.pick(&READS),
            "graph.bulk" => return Some(self.bulk()),
            _ => return None,
        };
        let (number, word) = (self.rng.below(8), letters(self.sizes.bytes(self.rng).min(20_000), self.rng));
        Some(query(
            name,
            &self.key(Shape::named("graph")),
            &format!("CYPHER n={number} text='{word}' {text}"),
        ))
    }

    /// One node with an integer.
    fn bulk(&mut self) -> Command {
        let (key, begin) = (self.key(Shape::named("graph")), self.pick(&["", "", " BEGIN"]));
        let blob = [&b"m0\0\x01\0\0\0m0\0\x04"[..], &self.rng.below(8).to_le_bytes()].concat();
        [command(&format!("GRAPH.BULK {key}{begin} 1 0 1 0")), vec![blob]].concat()
    }

    /// A new graph in one RESTORE. The keys of the workload have no home region, so in a region no query may write them.
    pub(crate) fn restored_graph(&mut self, key: &str) -> Command {
        for command in Shape::named("graph").build("scratch", self.sizes, self.rng) {
            self.model.run(&command);
        }
        let [payload, _] = ["DUMP scratch", "DEL scratch"].map(|line| self.model.run(&command(line)));
        self.model.take_replayed();
        [command(&format!("RESTORE {key} 0")), vec![payload.as_bytes().expect("it was made").to_vec()]]
            .concat()
    }
}
