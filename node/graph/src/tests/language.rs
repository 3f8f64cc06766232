//! What the TCK does not cover.

use super::Graph;

fn ask(text: &str) -> String {
    Graph::default().ask(text)
}

/// Two ways from 1 to 4, a longer one, and one back.
fn diamond() -> Graph {
    Graph::of(&["CREATE (a:N {i: 1})-[:R {w: 1}]->(:N {i: 2})-[:R {w: 1}]->(d:N {i: 4})-[:R {w: 1}]->(a),
        (a)-[:R {w: 2}]->(c:N {i: 3})-[:R {w: 1}]->(d), (c)-[:R {w: 2}]->(:N {i: 5})-[:R {w: 2}]->(d)"])
}

#[test]
fn parameters_are_read_as_clients_write_them() {
    let text =
        "CYPHER a=-1 `b c`=\"x\\\"\ny\" c=[1, {`k`:null}] d=True e=1e-05 RETURN $a, $`b c`, $c, $d, $e";
    assert_eq!(ask(text), "-1, x\"\ny, [1, {k: NULL}], true, 1e-05");
    assert_eq!(ask(r"CYPHER a='\ud83d\ude00 g\-1' RETURN $a"), r"😀 g\-1");
    assert_eq!(ask("CYPHER a=1 RETURN $b"), "Missing parameters");
}

#[test]
fn a_text_may_come_from_a_file() {
    assert_eq!(ask("\u{feff}// one\r\nunwind [1]\u{a0}As größe /* two */\r\nReturn größe;\r\n"), "1");
}

#[test]
fn a_syntax_error_says_where_it_is_and_what_was_expected() {
    assert_eq!(
        ask("MATCH (é)\nRETURN é ORDER é.a"),
        "errMsg: Invalid input 'é': expected 'BY' line: 2, column: 16, offset: 27 errCtx: RETURN é ORDER é.a \
         errCtxOffset: 16"
    );
}

#[test]
fn a_query_that_fails_leaves_nothing() {
    let mut graph = Graph::default();
    assert_eq!(graph.ask("UNWIND [1, 0] AS i CREATE (:L {k: 1 / i})"), "Division by zero");
    assert_eq!(graph.ask("CALL db.labels()"), "");
}

#[test]
fn set_computes_all_values_of_a_row_first_and_sees_earlier_rows() {
    assert_eq!(ask("CREATE (n {a: 1, b: 2}) SET n.a = n.b, n.b = n.a RETURN n.a, n.b"), "2, 1");
    assert_eq!(ask("CREATE (n {a: 0}) FOREACH (i IN [1, 2, 3] | SET n.a = n.a + i) RETURN n.a"), "6");
}

#[test]
fn a_subquery_runs_for_each_row() {
    let nearest =
        "MATCH (a) WHERE a.i < 3 CALL { WITH a MATCH (a)-->(b) RETURN b ORDER BY b.i DESC LIMIT 1 }";
    assert_eq!(diamond().ask(&format!("{nearest} RETURN a.i, b.i")), "1, 3; 2, 4");
    let counted = "UNWIND [1, 2] AS i CALL (i) { CREATE () WITH 0 AS x MATCH (n) RETURN count(n) * i AS c }";
    assert_eq!(ask(&format!("{counted} RETURN i, c")), "1, 1; 2, 4");
    assert_eq!(ask("WITH 1 AS a CALL { RETURN a AS b } RETURN b"), "'a' not defined");
}

#[test]
fn a_shortest_path_is_the_shortest_that_passes_its_conditions() {
    let paths = |pattern: &str| {
        diamond().ask(&format!("MATCH p = {pattern} RETURN [n IN nodes(p) | n.i] AS l ORDER BY l"))
    };
    assert_eq!(paths("allShortestPaths(({i: 1})-[*]->({i: 4}))"), "[1, 2, 4]; [1, 3, 4]");
    assert_eq!(paths("shortestPath(({i: 4})<-[* {w: 2}]-({i: 1}))"), "[4, 5, 3, 1]");
    assert_eq!(
        paths("shortestPath(({i: 1})-[*]->({i: 4})) WHERE none(n IN nodes(p) WHERE n.i = 2)"),
        "[1, 3, 4]"
    );
    assert_eq!(paths("shortestPath(({i: 1})-[*..1]->({i: 4}))"), "");
    assert_eq!(paths("allShortestPaths((a {i: 1})-[*]->(a))"), "[1, 2, 4, 1]; [1, 3, 4, 1]");
}

#[test]
fn an_error_in_a_condition_counts_only_for_a_whole_match() {
    let mut graph = Graph::of(&["CREATE (:N {k: 0}), (:N {k: 1})-[:R]->()"]);
    assert_eq!(graph.ask("MATCH (n:N)-->() WHERE 1 / n.k = 1 RETURN n.k"), "1");
    assert_eq!(graph.ask("MATCH (n:N) WHERE 1 / n.k = 1 RETURN n.k"), "Division by zero");
}

#[test]
fn a_long_list_answers_in_like_a_short_one() {
    let text =
        "WITH [x IN range(1, 30) | x * 1.0] + [null] AS l UNWIND range(1, 40) AS i RETURN i IN l, count(*)";
    assert_eq!(ask(text), "true, 30; null, 10");
}

#[test]
fn names_may_be_keywords_and_of_any_script() {
    assert_eq!(ask("WITH {a$b: 1} AS case, 2 AS हिन्दी WITH case, हिन्दी AS end RETURN case.a$b, end"), "1, 2");
    assert_eq!(ask("UNWIND ['b', 'A'] AS x RETURN DISTINCT toLower(x) ORDER BY TOLOWER(x)"), "a; b");
}

#[test]
fn a_long_list_is_read_anew_after_a_write() {
    assert_eq!(
        ask("CREATE (n {l: range(1, 99)}) FOREACH (i IN [1, 2] | SET n.l = n.l + i) RETURN size(n.l)"),
        "101"
    );
}

#[test]
fn a_scan_with_a_comparison_finds_what_a_list_of_all_nodes_has() {
    let mut graph = Graph::of(&[
        "UNWIND range(0, 299) AS i CREATE (:N {i: i, v: [1, 2, 2.0, 0.0 / 0, '2', 'a', null, [2], true][i % 9]})",
        "MATCH (n) WHERE n.i IN range(30, 100) DELETE n",
    ]);
    for sign in ["=", "<>", "<", ">="] {
        for value in ["2", "2.0", "'2'", "null", "[2]"] {
            let listed =
                format!("MATCH (m) WITH collect(m) AS l RETURN [n IN l WHERE n.v {sign} {value} | n.i]");
            let scanned = format!("MATCH (n:N) WHERE n.v {sign} {value} RETURN collect(n.i)");
            assert_eq!(graph.ask(&scanned), graph.ask(&listed), "{scanned}");
        }
    }
    assert_eq!(graph.ask("MATCH (n:N) WHERE n.v = 2 RETURN count(n)"), "53");
}

#[test]
fn the_distance_of_a_property_is_null_without_it_and_an_error_for_another_length() {
    let mut graph = Graph::of(&["CREATE ({v: vecf32([0, 1])}), ({v: vecf32([3, 4])}), ()"]);
    let text = "MATCH (n) RETURN vec.euclideanDistance(n.v, vecf32([0, 0]))";
    assert_eq!(graph.ask(text), "1; 5; null");
    graph.ask("CREATE ({v: vecf32([1])})");
    assert_eq!(graph.ask(text), "Vector dimension mismatch, expected 1 but got 2");
}

#[test]
fn set_sees_a_map_before_it_on_the_same_entity() {
    let mut graph = Graph::default();
    for name in ["Ann", "Bea"] {
        let upsert = "MERGE (u:User {id: 1}) SET u += $row, u.lower = toLower(u.name) RETURN u.lower";
        assert_eq!(graph.ask(&format!("CYPHER row={{name: '{name}'}} {upsert}")), name.to_lowercase());
    }
    for (items, both) in [
        ("n.a = 5, n += {c: n.a}, n.d = n.a, n.e = n.c", "{a: 5, c: 1, d: 5, e: 1}, {a: 2}"),
        ("n = {c: 7}, n.d = n.a, n.c = 8, n.e = n.c", "{c: 8, e: 7}, {a: 2}"),
        ("n += {a: 9}, n.c = n.a, m.c = n.a", "{a: 9, c: 9}, {a: 2, c: 1}"),
        ("m.a = 7, n += {a: 9}, n.c = m.a", "{a: 9, c: 2}, {a: 7}"),
        ("n = m, m = n", "{a: 2}, {a: 1}"),
    ] {
        let text =
            format!("CREATE (n {{a: 1}}), (m {{a: 2}}) SET {items} RETURN properties(n), properties(m)");
        assert_eq!(Graph::default().ask(&text), both, "{items}");
    }
}

#[test]
fn create_passes_over_the_labels_of_a_matched_node() {
    let mut graph = Graph::of(&["CREATE (:X {n: 1}), (:Y)"]);
    assert_eq!(graph.ask("MATCH (a:X), (b:Y) CREATE (a:X {n: 1})-[:R]->(b:Y)"), "Relationships created: 1");
    for text in
        ["MATCH (a:X) CREATE (a:X)", "CREATE (a:X) CREATE (a:Y)-[:R]->()", "MATCH (a:X) MERGE (a:X)-[:R]->()"]
    {
        assert!(graph.ask(text).starts_with("The bound variable 'a' can't be redeclared"), "{text}");
    }
}

#[test]
fn the_mean_of_huge_floats_is_finite() {
    let mean = |numbers: &str| Graph::default().ask(&format!("UNWIND [{numbers}] AS x RETURN avg(x)"));
    assert_eq!(mean("1.7e308, 1.7e308"), "1.7e+308");
    assert_eq!(mean("1.5e308, 1.5e308, -1.5e308, 0.5e308"), "5e+307");
    assert_eq!(mean("1.7e308, 1.7e308, 1.0 / 0"), "inf");
}
