//! `tests/cypher/replies/` compares the answers with FalkorDB's.

use crate::tests::Graph;

#[test]
fn the_lightest_paths_are_the_first_of_all_paths() {
    let mut graph = Graph::of(&[
        "UNWIND range(0, 5) AS n CREATE ({n: n})",
        "UNWIND range(0, 13) AS i MATCH (a {n: i % 6}), (b {n: (i + i / 6 + 1) % 6}) CREATE (a)-[:R {w: i % 3, c: i * 3 % 5}]->(b)",
    ]);
    for (target, (length, cost, count)) in
        (1..6).flat_map(|n| [(5, 99, 99), (2, 99, 4), (5, 5, 3)].map(|limits| (n, limits)))
    {
        let ends = format!("MATCH (a {{n: 0}}), (b {{n: {target}}})");
        let all = graph.ask(&format!(
            "{ends} MATCH p = (a)-[r*..{length}]-(b) WHERE list.dedup(nodes(p)) = nodes(p) \
             WITH reduce(s = 0, e IN r | s + e.w) AS w, reduce(s = 0, e IN r | s + e.c) AS c, size(r) AS l \
             WHERE c <= {cost} RETURN w, c, l ORDER BY w, c, l LIMIT {count}"
        ));
        let found = graph.ask(&format!(
            "{ends} CALL algo.SPpaths({{sourceNode: a, targetNode: b, weightProp: 'w', costProp: 'c', relDirection: 'both', \
             maxLen: {length}, maxCost: {cost}, pathCount: {count}}}) YIELD path, pathWeight, pathCost \
             RETURN pathWeight, pathCost, length(path)"
        ));
        assert!(found == all && found.starts_with(char::is_numeric), "{ends}: {found} instead of {all}");
    }
}

#[test]
fn a_dense_graph_is_searched_within_the_limits() {
    let mut graph = Graph::of(&[
        "UNWIND range(0, 29) AS n CREATE ({n: n})",
        "MATCH (a), (b) CREATE (a)-[:R]->(b)",
        "MATCH (a {n: 0}) CREATE (a)-[:R]->(:Leaf)",
    ]);
    let mut count = |name| {
        let options = "{sourceNode: a, targetNode: b, pathCount: 1000000000}";
        graph.ask(&format!(
            "MATCH (a {{n: 0}}), (b:Leaf) CALL algo.{name}({options}) YIELD path RETURN count(path)"
        ))
    };
    assert_eq!(count("SPpaths"), "1");
    assert_eq!(count("SSpaths"), "Query's mem consumption exceeded capacity");
}

#[test]
fn communities_that_never_settle_end_at_the_timeout() {
    let text = "CALL algo.labelPropagation({maxIterations: 9000000000000})";
    assert_eq!(Graph::of(&["CREATE ()-[:R]->()"]).ask(text), "Query timed out");
}
