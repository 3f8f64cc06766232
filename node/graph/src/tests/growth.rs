//! Work grows with the answer. Each query runs on two graphs, of which one is ten times as large.

use super::Graph;
use storage::meter::SLICE_NS;

const SIZES: [usize; 2] = [500, 5000];

/// Each query comes with its answer, in which `N` is the size. At the larger size it may take `factor` times the work.
fn check(setup: &[&str], factor: usize, queries: &[(&str, &str)]) {
    let graphs = SIZES.map(|size| {
        let texts: Vec<_> = setup.iter().map(|text| format!("CYPHER n={size} {text}")).collect();
        Graph::of(&texts.iter().map(String::as_str).collect::<Vec<_>>()).version
    });
    let mut faults = Vec::new();
    for (text, answer) in queries {
        let [small, large] = [0, 1].map(|at| {
            let mut graph = Graph { version: graphs[at].clone(), ..Graph::default() };
            let rows = graph.ask(&format!("CYPHER n={} none=null {text}", SIZES[at]));
            if rows != answer.replace('N', &SIZES[at].to_string()) {
                faults.push(format!("{text}: {rows} at {}", SIZES[at]));
            }
            graph.spent_ns
        });
        // Work is seen in whole slices.
        if large >= factor * (small + SLICE_NS) {
            faults.push(format!("{text}: {small} and {large} ns"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn what_an_index_answers_takes_no_more_work_in_a_larger_graph() {
    let setup = [
        "CREATE INDEX FOR (s:Shop) ON (s.i, s.name, s.day, s.tags, s.place, s.tenant)",
        "CREATE INDEX FOR ()-[r:IN]-() ON (r.i)",
        "CREATE (c:City) WITH c UNWIND range(1, $n) AS i CREATE (c)<-[:IN {i: i}]-(:Shop {i: i, name: 's' + i, tenant: 0, \
         day: date('2000-01-01') + duration({days: i}), tags: ['all', 'tag' + i], \
         place: point({latitude: i % 80, longitude: i / 80 * 0.25})})",
    ];
    let queries = [
        ("MATCH (s:Shop) RETURN s.i ORDER BY s.i DESC LIMIT 1", "N"),
        ("MATCH (s:Shop) WHERE s.i > 0 RETURN s.i ORDER BY s.i SKIP 2 LIMIT 2", "3; 4"),
        ("MATCH (s:Shop) WHERE s.i < 400 WITH s ORDER BY s.i DESC LIMIT 2 RETURN s.name", "s399; s398"),
        ("MATCH (s:Shop) WHERE $none IS NULL OR s.i > $none RETURN s.i AS i ORDER BY i LIMIT 2", "1; 2"),
        (
            "MATCH (s:Shop) WHERE s.i > 9 OR (s.i = 9 AND s.name > 's') RETURN s.i ORDER BY s.i, s.name LIMIT 2",
            "9; 10",
        ),
        ("MATCH (s:Shop {tenant: 0}) WHERE s.i % 2 = 0 RETURN s.name ORDER BY s.day LIMIT 2", "s2; s4"),
        ("MATCH (:City)<-[:IN]-(s:Shop) RETURN s.i ORDER BY s.name LIMIT 2", "1; 10"),
        (
            "MATCH (c:City) WITH c LIMIT 1 MATCH (c)<-[:IN]-(s:Shop) RETURN s.i ORDER BY s.day DESC LIMIT 1",
            "N",
        ),
        ("MATCH ()-[r:IN]->() RETURN r.i ORDER BY r.i DESC LIMIT 1", "N"),
        ("MATCH (s:Shop) RETURN min(s.i), max(s.i)", "1, N"),
        ("MATCH (s:Shop) WHERE s.day <= date('2000-01-04') RETURN count(s)", "3"),
        ("MATCH (s:Shop {day: date('2000-01-04')}) RETURN s.i", "3"),
        (
            "MATCH (s:Shop) WHERE distance(s.place, point({latitude: 5, longitude: 0.5})) < 1000 RETURN s.i",
            "165",
        ),
        ("MATCH (s:Shop) WHERE 'tag7' IN s.tags RETURN s.i", "7"),
        ("MATCH (s:Shop) WHERE any(tag IN s.tags WHERE tag IN ['tag7', 'tag8']) RETURN s.i", "7; 8"),
        ("MATCH (s:Shop) WHERE 'all' IN s.tags AND s.i IN [7, 8] RETURN s.i", "7; 8"),
        ("MATCH (s:Shop) WHERE s.i = 7 OR s.name = 's8' OR 'tag9' IN s.tags RETURN s.i", "7; 8; 9"),
        (
            "MATCH (s:Shop) WHERE ($none IS NULL OR s.name = $none) AND ($n IS NULL OR s.i = $n) RETURN s.i",
            "N",
        ),
        ("MATCH (c:City)<-[:IN]-(s:Shop {i: 7}) RETURN s.i", "7"),
        ("MATCH (c:City) MATCH (c)<-[:IN]-(s:Shop) WHERE s.tenant = 0 AND s.i = 7 RETURN s.i", "7"),
    ];
    check(&setup, 2, &queries);
}

#[test]
fn a_condition_on_a_neighbour_takes_no_more_work_in_a_larger_graph() {
    let setup = [
        "CREATE INDEX FOR (a:A) ON (a.i)",
        "UNWIND range(1, $n) AS i CREATE (:A {i: i})",
        "MATCH (a:A) UNWIND [1, 2] AS k MATCH (b:A {i: a.i + k}) CREATE (a)-[:R]->(b)",
    ];
    let queries = [
        ("MATCH (a:A)-[r:R]->(b:A) WHERE a.i = 7 OR b.i = 7 RETURN count(r)", "4"),
        ("MATCH (b:A {i: 7}) MATCH (a:A) WHERE (a)-[:R]->(b) RETURN sum(a.i) = 11", "true"),
    ];
    check(&setup, 2, &queries);
}

#[test]
fn a_list_as_a_grouping_key_is_read_once() {
    let text = "MATCH (a) WITH collect(a.i) AS l MATCH (b) WITH l, count(b) AS c RETURN size(l), c";
    check(&["UNWIND range(1, $n) AS i CREATE ({i: i})"], 15, &[(text, "N, N")]);
}

#[test]
fn merge_without_an_index_is_linear() {
    let merged = |pattern: &str| {
        format!("UNWIND range(0, 2 * $n - 1) AS j WITH j / 2 AS i {pattern} RETURN count(DISTINCT x)")
    };
    let texts = [
        "MERGE (x:Item {id: i})",
        "MERGE (x {id: i})",
        "MERGE (x:Item {tenant: i % 2, id: i}) ON MATCH SET x.seen = true",
        "MERGE (x:Indexed {tenant: i % 2, id: i})",
        "MERGE (x:Item {id: i}) MERGE (y:Item {id: i / 2}) MERGE (x)-[:R]->(y)",
        "MATCH (hub:Hub) MERGE (hub)-[:HAS]->(x:Item {id: i})",
        "CALL (i) { MERGE (x:Item {id: i}) RETURN x }",
    ]
    .map(merged);
    let setup = ["CREATE (:Hub)", "CREATE INDEX FOR (x:Indexed) ON (x.tenant)"];
    check(&setup, 15, &texts.each_ref().map(|text| (text.as_str(), "N")));
}

#[test]
fn lists_and_strings_that_grow_are_linear() {
    let sizes = [
        "[] | l + i",
        "[] | l + [i]",
        "[] | [i] + l",
        "[] | CASE WHEN size(l) < i THEN l + i ELSE l END",
        "'' | l + i % 10",
    ]
    .map(|text| text.replacen(" |", ", i IN range(1, $n) |", 1))
    .map(|text| format!("RETURN size(reduce(l = {text}))"));
    check(&[], 15, &sizes.each_ref().map(|text| (text.as_str(), "N")));
}

#[test]
fn long_paths_are_linear() {
    let setup =
        ["UNWIND range(0, $n) AS i CREATE (s:Step {i: i}) WITH collect(s) AS l UNWIND range(1, $n) AS i \
                  WITH l[i - 1] AS a, l[i] AS b CREATE (a)-[:NEXT {ok: true}]->(b)"];
    let queries = [
        ("MATCH p = (:Step {i: 0})-[:NEXT*]->(b) RETURN max(length(p))", "N"),
        ("MATCH p = (a)-[:NEXT*]->(:Step {i: $n}) RETURN length(p) AS l ORDER BY l DESC LIMIT 1", "N"),
        ("MATCH (:Step {i: 0})-[r:NEXT*]->(b) RETURN max(size(r))", "N"),
        ("MATCH p = (:Step {i: 0})-[:NEXT* {ok: true}]->(b) RETURN count(b)", "N"),
        (
            "MATCH p = (:Step {i: 0})-[:NEXT*]->(b) WHERE none(x IN nodes(p) WHERE x.i < 0) RETURN count(b)",
            "N",
        ),
        ("MATCH p = (:Step {i: 0})-[:NEXT*]->(b) WHERE NOT (b)-->() RETURN last(nodes(p)).i", "N"),
    ];
    check(&setup, 15, &queries);
}

/// Each layer has two nodes, and each needs both of the next layer.
#[test]
fn paths_that_no_answer_needs_are_not_walked() {
    let setup = [
        "UNWIND range(0, $n / 2) AS layer UNWIND [0, 1] AS side CREATE (:P {layer: layer, side: side})",
        "MATCH (a:P), (b:P) WHERE b.layer = a.layer + 1 CREATE (a)-[:NEEDS {active: true}]->(b)",
    ];
    let queries = [
        ("MATCH p = TOP-[:NEEDS*]->(b) RETURN count(DISTINCT b)", "N"),
        ("MATCH p = TOP-[:NEEDS*]->(b) WHERE all(r IN relationships(p) WHERE r.active) RETURN count(DISTINCT b)", "N"),
        ("MATCH p = TOP-[:NEEDS*]->(b) WHERE all(x IN nodes(p) WHERE x.layer >= 0) RETURN count(DISTINCT b)", "N"),
        ("MATCH TOP-[:NEEDS* {active: true}]->(b) UNWIND [b] AS c RETURN count(DISTINCT c)", "N"),
        ("MATCH TOP-[:NEEDS*]->(b)-[:NEEDS]->(c) RETURN count(DISTINCT c) + 2", "N"),
        ("MATCH p = TOP-[:NEEDS*]->(b) WITH b, min(length(p)) AS d RETURN 2 * max(d)", "N"),
        ("MATCH TOP-[:NEEDS*]->(a) RETURN a.layer LIMIT 1", ""),
        ("MATCH p = TOP-[:NEEDS*]->(a) RETURN p", ""),
        ("MATCH (a:P {layer: 30, side: 0})-[:NEEDS*]->(a) RETURN count(*)", "0"),
        ("MATCH p = TOP-[:NEEDS*]->(:P {layer: 4, side: 1}) RETURN count(p)", "8"),
        ("MATCH TOP-[:NEEDS*]->(b) MATCH (b)-[:NEEDS*0..1]->(c) RETURN count(DISTINCT c)", "N"),
    ]
    .map(|(text, answer)| (text.replace("TOP", "(a:P {layer: 0, side: 0})"), answer));
    check(&setup, 15, &queries.each_ref().map(|(text, answer)| (text.as_str(), *answer)));
}
