//! The planner takes the short way. Work is what the query counts, not time.

use super::Graph;
use crate::Mode;

fn people() -> Graph {
    Graph::of(&[
        "CREATE INDEX FOR (p:P) ON (p.id, p.group)",
        "CREATE INDEX FOR ()-[k:K]-() ON (k.id)",
        "UNWIND range(0, 1999) AS i CREATE (:P {id: i, group: 1, name: 'p' + i})",
        "MATCH (a:P) UNWIND [1, 7] AS d MATCH (b:P {id: (a.id + d) % 2000}) CREATE (a)-[:K {id: 10 * a.id + d}]->(b)",
    ])
}

#[test]
fn a_pattern_begins_at_its_cheapest_part() {
    let mut graph = people();
    for (pattern, first, count) in [
        ("(a:P)-->(b:P {group: 1, id: 5.0})", "Node By Index Scan | (b:P) | group, id", "2"),
        ("(a:P)-[k:K {id: 17}]-(b:P)", "Edge By Index Scan | [k:K] | id", "2"),
        ("(a:P) WHERE a.id IN [1, 1, null] OR 1 <= a.id < 4", "Node By Index Scan | (a:P) | id", "3"),
        ("(a:P) WHERE a.id > 1000 AND a.id <= 1002", "Node By Index Scan | (a:P) | id", "2"),
        ("(a)-->(b) WHERE id(b) >= 10 AND id(b) < 12", "NodeByIdSeek | (b)", "4"),
        ("()-[:K]->()", "Count", "4000"),
    ] {
        let text = format!("MATCH {pattern} RETURN count(*)");
        assert_eq!(graph.plan(&text, Mode::Explain)[0], first, "{text}");
        assert_eq!((graph.ask(&text).as_str(), graph.spent_ns), (count, 0), "{text}");
    }
}

#[test]
fn what_could_be_quadratic_or_worse_is_not() {
    let mut graph = people();
    let entries: Vec<_> = (0..2000).map(|i| format!("k{i}: {i}")).collect();
    for text in [
        &format!(
            "CYPHER m={{{}}} UNWIND keys($m) AS k WITH k WHERE k = 'k' + $m[k] RETURN count(*)",
            entries.join(",")
        ),
        "CREATE (n {l: range(0, 1999)}) RETURN size([i IN range(0, 1999) WHERE n.l[i] = i])",
        "MATCH (a:P), (b:P) WHERE a.name = b.name RETURN count(*)",
        "UNWIND range(0, 1999) AS i MATCH (a:P {name: 'p' + i}) RETURN count(*)",
        "MATCH (a:P) WITH collect(a) AS all MATCH (b:P) WHERE b IN all RETURN count(*)",
        "MATCH (:P {id: 0})-[*]-(b) RETURN count(DISTINCT b)",
        "UNWIND range(2000, 3999) AS i MERGE (:P {group: 2, id: i}) RETURN count(*)",
    ] {
        assert_eq!(graph.ask(text), "2000", "{text}");
        assert!(graph.spent_ns < 20_000_000, "{text}: {}", graph.spent_ns);
    }
}

/// Seven nodes, and edges around which there are millions of paths.
fn knot(edges: &str) -> Graph {
    let edge = |word: &str| {
        let [from, kind, to, n] =
            word.as_bytes().try_into().map(|word: [u8; 4]| word.map(char::from)).unwrap();
        format!("(n{from})-[:{kind} {{n: {n}}}]->(n{to})")
    };
    let (nodes, edges) = edges.split_once(" | ").unwrap();
    let edges: Vec<_> = edges.split(' ').map(edge).collect();
    Graph::of(&[&format!("CREATE {nodes}, {}", edges.join(", "))])
}

#[test]
fn paths_without_a_limit_wait_for_what_drops_rows() {
    let mut graph = knot(
        "(n0:B {n: 3}), (n1:A:B), (n2:A {n: 1}), (n3:A {n: 0}), (n4 {n: 2}), (n5 {n: 3}), (n6:B {n: 3}) | \
         0S20 3R22 6R23 4R41 3R00 5R22 2R51 6R63 0S22 5S53 6S03 2R62 2R53 2S20",
    );
    let text = "WITH 0 AS none MATCH (:B)<--(:B)-[s:S]->(:A {n: 3}), (:B {n: none})-[*0..]-(:B) \
                WHERE NOT type(s) = 'R' RETURN count(*)";
    for index in ["(i:A)", "(i:B)", "()-[i:R]-()", "()-[i:S]-()"] {
        graph.ask(&format!("CREATE INDEX FOR {index} ON (i.n)"));
        assert_eq!(graph.ask_within(text, 5_000_000), "0", "{index}");
    }
}

#[test]
fn paths_without_a_limit_are_not_walked_once_for_each_end() {
    let mut graph = knot(
        "(n0:A:B {n: 3}), (n1:A:B {n: 0}), (n2:A:B {n: 2}), (n3:A:B {n: 3}), (n4:A:B {n: 3}), (n5:A:B {n: 2}), (n6:A) | \
         4S03 1S30 2R02 3S02 2S51 3R42 3R01 1R09 1S20 1R12 5R03 4S50 0S29",
    );
    let text = "CYPHER shoal_rewrites=false MATCH (a)-[:S|R]-(b:A) \
                RETURN sum(size([(b)-->()-[:S|R*0.. {n: a.n}]-(:B)-[{n: a.n}]-(:A) | 1]))";
    let wanted = graph.ask(text.trim_start_matches("CYPHER shoal_rewrites=false "));
    assert_eq!(graph.ask_within(text, 400_000_000), wanted);
}

#[test]
fn a_plan_shows_conditions_and_the_properties_of_indexes() {
    let mut graph = people();
    let text = "MATCH p = (a:P)-[:K*]->(b) WHERE ($id IS NULL OR a.id = $id) AND all(k IN relationships(p) WHERE k.id % 2 = 1) \
                AND NOT b.name STARTS WITH 'a|    b' RETURN DISTINCT b";
    let wanted = [
        "Node By Index Scan | (a:P) | id",
        "Filter | (a:P)",
        "Filter | ($id IS NULL) OR (a.id = $id)",
        "Breadth First Traverse | (a)-[:K*1..INF]->(b) | all(k IN relationships(p) WHERE (k.id % 2) = 1)",
        "Filter | NOT (b.name STARTS WITH 'a b')",
        "Distinct",
        "Results",
    ];
    assert_eq!(graph.plan(&format!("CYPHER id=1 {text}"), Mode::Explain), wanted);
    let newest = graph.plan("MATCH (a:P) RETURN a ORDER BY a.id DESC LIMIT 3", Mode::Explain);
    assert_eq!(newest[0], "Node By Index Scan | (a:P) | id DESC");
}

#[test]
fn a_profile_shows_the_plan_that_a_hub_gets() {
    let mut graph = people();
    graph.ask("MATCH (hub:P {id: 0}), (a:P) CREATE (a)-[:F]->(hub)");
    let lines = graph.plan("MATCH (hub:P {id: 0})<-[:F]-(a:P {id: 5}) RETURN a", Mode::Profile);
    let rows_of = |start: &str| {
        Some(lines.iter().find(|line| line.starts_with(start))?.split([':', ',']).nth_back(2)?.trim())
    };
    assert_eq!(
        ["Conditional Traverse", "Other Plan", "Expand Into"].map(rows_of),
        ["0", "1", "1"].map(Some),
        "{lines:?}"
    );
}

#[test]
fn a_profile_counts_the_rows_of_each_operator() {
    let lines = people().plan("MATCH (a:P)-[:K]->(b) WHERE a.id IN [1, 2] RETURN b LIMIT 3", Mode::Profile);
    let rows =
        lines.iter().map(|line| line.split([':', ',']).nth_back(2).unwrap().trim()).collect::<Vec<_>>();
    assert_eq!(rows, ["2", "2", "2", "3", "3", "3"], "{lines:?}");
}
