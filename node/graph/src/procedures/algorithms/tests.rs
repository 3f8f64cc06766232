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

fn drawn_graph() -> Graph {
    Graph::of(&[
        "UNWIND range(0, 8) AS n CREATE (:N {n: n})",
        "UNWIND range(0, 12) AS i MATCH (a {n: i % 8}), (b {n: (i + i / 8 * 2 + 1) % 8}) CREATE (a)-[:R]->(b)",
    ])
}

#[test]
fn centralities_are_those_of_all_shortest_paths() {
    let mut graph = drawn_graph();
    let pairs =
        "MATCH (a), (b) WHERE a <> b MATCH p = allShortestPaths((a)-[*]->(b)) WITH a, b, collect(p) AS all";
    let counted = graph.ask(&format!(
        "{pairs} MATCH (n) WITH n, sum(1.0 * size([p IN all WHERE n IN nodes(p)[1..-1]]) / size(all)) AS score \
         RETURN n.n, round(score * 1e6) ORDER BY n.n"
    ));
    assert_eq!(
        graph.ask("CALL algo.betweenness() YIELD node, score RETURN node.n, round(score * 1e6)"),
        counted
    );
    let counted = graph
        .ask(&format!("{pairs} RETURN a.n, round(sum(1e6 / length(all[0]))), count(b) + 1 ORDER BY a.n"));
    let found = graph.ask("CALL algo.HarmonicCentrality() YIELD node, score, reachable RETURN node.n, round(score * 1e6), reachable");
    assert_eq!(found, counted + "; 8, 0, 1");
}

#[test]
fn a_sample_is_scaled_and_follows_from_its_seed() {
    let mut ring = Graph::of(&[
        "UNWIND range(0, 39) AS n CREATE ({n: n})",
        "MATCH (a), (b) WHERE b.n = (a.n + 1) % 40 CREATE (a)-[:R]->(b)",
    ]);
    let mut scores = |options: &str| {
        ring.ask(&format!("CALL algo.betweenness({options}) YIELD score RETURN sum(score), collect(score)"))
    };
    let [exact, one, again, other] =
        ["null", "{samplingSize: 5}", "{samplingSize: 5}", "{samplingSize: 5, samplingSeed: 7}"]
            .map(&mut scores);
    assert!(one == again && one != other && one != exact);
    assert!([exact, one, other].iter().all(|scores| scores.starts_with("29640, ")));
}

#[test]
fn centralities_of_many_small_components_are_exact() {
    let mut graph =
        Graph::of(&["UNWIND range(1, 2000) AS i CREATE ()-[:R]->()-[:R]->(), (), (), (), (), ()"]);
    let query =
        "CALL algo.HarmonicCentrality() YIELD score, reachable RETURN sum(score), max(score), max(reachable)";
    assert_eq!(graph.ask(query), "5000, 1.5, 3");
}

#[test]
fn high_ids_cost_no_more_than_low_ones() {
    let mut graph = Graph::of(&[
        "CALL db.import.nodes([[3, ['A'], {}], [7, ['A', 'B'], {}], [4000000000, ['B'], {}]])",
        "CALL db.import.relationships([[0, 3, 4000000000, 'R', {}]])",
    ]);
    let query = "CALL algo.WCC({nodeLabels: ['A', 'B']}) YIELD componentId RETURN count(*), count(DISTINCT componentId)";
    assert_eq!(graph.ask(query), "3, 2");
}

#[test]
fn a_spanning_forest_has_the_lightest_or_the_heaviest_edges() {
    let mut graph = Graph::of(&[
        "CREATE (a:P)-[:R {w: 1}]->(b:P)-[:R {w: 2}]->(c:P)<-[:S {w: -3}]-(a), (a)<-[:R {w: 0.5}]-(b), (a)-[:R {w: -9}]->(a), \
         (b)-[:R]->(c)-[:R]->(:Q), (:Q)",
    ]);
    let mut trees = |options: &str| {
        graph.ask(&format!(
            "CALL algo.MSF({{{options}}}) YIELD edges, nodes RETURN [e IN edges | toString(e.w)], size(nodes)"
        ))
    };
    assert_eq!(trees("weightAttribute: 'w'"), "[-3, 0.5, NULL], 4; [], 1");
    assert_eq!(trees("weightAttribute: 'w', objective: 'maximize', nodeLabels: ['P']"), "[2, 1], 3");
    assert_eq!(trees("relationshipTypes: ['S'], nodeLabels: ['P']"), "[-3], 2; [], 1");
    assert_eq!(trees("weightAttribute: 'x'"), "msf configuration, unknown attribute: x");
}

#[test]
fn centralities_end_at_the_timeout() {
    let mut graph =
        Graph::of(&["CREATE (hub) WITH hub UNWIND range(1, 4000) AS i CREATE (hub)-[:R]->()-[:R]->(hub)"]);
    for name in ["betweenness", "HarmonicCentrality"] {
        assert_eq!(graph.ask(&format!("CALL algo.{name}()")), "Query timed out");
    }
}
