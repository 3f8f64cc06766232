use super::*;
use crate::tests::Graph;
use crate::value::Text;
use crate::work::Host;

/// Stops after so many slices of work.
pub struct Slices(pub usize);

impl Host for Slices {
    fn go_on(&mut self, _: usize, _: usize) -> bool {
        self.0 = self.0.saturating_sub(1);
        self.0 > 0
    }
    fn elapsed_ns(&mut self) -> u64 {
        0
    }
}

/// `OK`, or the error.
pub fn change(
    graph: &mut Graph,
    make: impl for<'a> FnOnce(&Version, &'a Work<'a>) -> Result<Commit>,
) -> String {
    let commit = make(&graph.version, &Work::new(&mut Slices(usize::MAX), 64 << 20));
    commit
        .map(|commit| graph.version = commit.version)
        .map_or_else(|error| error.to_string(), |()| "OK".into())
}

/// As in `CREATE UNIQUE NODE P a b`.
fn constraint(graph: &mut Graph, line: &str) -> String {
    let words: Vec<Text> = line.split(' ').map(Text::new).collect();
    let entity = Entity::ALL[usize::from(words[2] != "NODE")];
    let statement = ConstraintStatement {
        is_unique: words[1] == "UNIQUE",
        entity,
        label: words[3].clone(),
        keys: words[4..].to_vec(),
    };
    change(graph, |version, work| constrain(version, words[0] == "CREATE", &statement, work))
}

#[test]
fn writes_are_counted_as_by_falkordb() {
    let mut graph = Graph::default();
    for (text, counts) in [
        ("CREATE (:A:B:A {a: 1, z: 2, n: null})", "Labels added: 2, Nodes created: 1, Properties set: 2"),
        ("MATCH (n) SET n:A:C, n.a = 1", "Labels added: 1"),
        ("MATCH (n) SET n += {a: 1, z: 3, n: null}", "Properties set: 1, Properties removed: 1"),
        ("MATCH (n) SET n = {a: 1, q: 3}", "Properties set: 2, Properties removed: 2"),
        ("MATCH (n) REMOVE n:C:Z, n.q, n.z", "Labels removed: 1, Properties removed: 1"),
        ("MATCH (n) DELETE n CREATE (n)-[:R]->()", "Failed to create relationship; endpoint was not found."),
        ("MATCH (n) CREATE (n)-[:R]->(n)", "Relationships created: 1"),
        ("MATCH (n)-[r]->() DELETE n, n DELETE r", "Nodes deleted: 1, Relationships deleted: 1"),
    ] {
        assert_eq!(graph.ask(text), counts, "{text}");
    }
}

#[test]
fn a_unique_constraint_holds_at_the_end_of_each_query() {
    const BROKEN: &str = "unique constraint violation on node of type P";
    let mut graph = Graph::of(&[
        "CREATE (:P {a: 1, b: 'x'}), (:P {a: 2, b: 'x'}), (:P {a: 1}), (:P {a: 1}), (:Q {a: 1, b: 'x'})",
    ]);
    assert_eq!(constraint(&mut graph, "CREATE UNIQUE NODE P b a"), "missing supporting exact-match index");
    graph.ask("CREATE INDEX FOR (n:P) ON (n.a, n.b)");
    assert_eq!(constraint(&mut graph, "CREATE UNIQUE NODE P b a"), "OK");
    assert_eq!(constraint(&mut graph, "CREATE UNIQUE NODE P a b"), "Constraint already exists");
    assert_eq!(graph.ask("CREATE (:P {a: 1.0, b: 'x'})"), BROKEN);
    assert_eq!(graph.ask("MATCH (n:Q) SET n:P WITH n CALL db.labels() YIELD label RETURN label"), BROKEN);
    assert_eq!(graph.ask("MATCH (n:P {b: 'x'}) SET n.a = 3 - n.a RETURN count(n)"), "2");
    assert_eq!(graph.ask("DROP INDEX FOR (n:P) ON (n.a)"), "Index supports constraint");
    assert_eq!(
        constraint(&mut graph, "DROP UNIQUE NODE P a"),
        "Unable to drop constraint, no such constraint."
    );
    assert_eq!(constraint(&mut graph, "DROP UNIQUE NODE P a b"), "OK");
    assert_eq!(graph.ask("MATCH (n:Q) SET n:P"), "Labels added: 1");
}

#[test]
fn a_constraint_that_the_graph_breaks_has_failed_until_it_is_made_again() {
    let mut graph = Graph::of(&["CREATE ()-[:R]->()"]);
    assert_eq!(constraint(&mut graph, "CREATE MANDATORY RELATIONSHIP R x"), "OK");
    assert_eq!(graph.ask("CALL db.constraints()"), "MANDATORY, R, [x], RELATIONSHIP, FAILED");
    assert_eq!(graph.ask("CREATE ()-[r:R]->() RETURN id(r)"), "1");
    graph.ask("MATCH ()-[r]->() SET r.x = 1");
    assert_eq!(constraint(&mut graph, "CREATE MANDATORY RELATIONSHIP R x"), "OK");
    assert_eq!(graph.ask("CALL db.constraints() YIELD status"), "OPERATIONAL");
    assert_eq!(
        graph.ask("MATCH ()-[r]->() REMOVE r.x"),
        "mandatory constraint violation: edge with relationship-type R missing property x"
    );
}

#[test]
fn effects_need_their_serial_and_end_at_the_limits() {
    let graph = Graph::of(&["UNWIND range(1, 2000) AS i CREATE (:A {i: i})"]).version;
    let effects: Vec<u8> = storage::value::property_graph::GraphFields::new(graph).flatten().collect();
    let pieces: Vec<&[u8]> = effects.chunks(7).collect();
    let nodes = |serial, slices, bytes| {
        let commit = apply(&Version::default(), serial, &pieces, &Work::new(&mut Slices(slices), bytes));
        commit.map(|commit| commit.version.count(Entity::Node, None))
    };
    assert_eq!(nodes(0, 1000, 1 << 20), Ok(2000));
    assert_eq!(
        nodes(1, 1000, 1 << 20),
        Err(Error::new("ERR the effects are for serial 1, but the graph has serial 0"))
    );
    assert_eq!(nodes(0, 3, 1 << 20), Err(Error::Stopped));
    assert_eq!(nodes(0, 1000, effects.len() + 5000), Err(crate::work::too_large()));
}
