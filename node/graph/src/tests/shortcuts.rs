//! Indexes and rewrites change no answer and no error. The graphs are large enough for the planner to use them.

use super::Graph;

/// As it is written without indexes, and as it is planned with them.
fn compare(setup: &[&str], indexes: &[&str], texts: impl IntoIterator<Item = String>) {
    let mut plain = Graph::of(setup);
    let mut indexed = Graph::of(&[indexes, setup].concat());
    for text in texts {
        let wanted = plain.ask(&format!("CYPHER shoal_rewrites=false {text}"));
        let is_meant = ["Division by zero", "Type mismatch"].iter().any(|error| wanted.starts_with(error));
        assert!(is_meant || plain.has_answered, "{text}: {wanted}");
        assert_eq!(indexed.ask(&text), wanted, "{text}");
    }
}

#[test]
fn an_index_gives_the_order_of_values_of_any_type() {
    let long = "x".repeat(70);
    let plain = format!(
        "[i % 50, i / 7.0, 's' + i % 40, '{long}' + i % 30, i % 3 = 0, date('1960-01-01') + duration({{days: 99 * i}}), \
         localtime('10:00:00') + duration({{seconds: i}}), localdatetime('1969-12-31T23:55:00') + duration({{seconds: i}}), 0.0 / 0.0]"
    );
    let all = format!(
        "({plain} + [[i], duration({{days: i}}), point({{latitude: 1, longitude: i % 90}})])[i % 12]"
    );
    let setup = format!(
        "UNWIND range(0, 599) AS i CREATE (:A {{i: i, plain: {plain}[i % 9], mixed: {all}, text: '{long}' + i * 7 % 600, \
         sparse: CASE WHEN i % 200 > 0 THEN i % 100 END, rare: CASE WHEN i % 200 = 0 THEN i END}})"
    );
    let conditions = [
        "",
        "WHERE a.i % 97 = 3",
        "WHERE @ > 3",
        "WHERE @ < 's2'",
        "WHERE @ IS NOT NULL",
        "WHERE @ >= date('1970-01-01')",
    ];
    let endings = [
        "RETURN a.i ORDER BY @, a.i DESC LIMIT 7",
        "RETURN a.i ORDER BY @ DESC, a.i SKIP 2 LIMIT 5",
        "RETURN a.i ORDER BY @ DESC LIMIT 5",
        "RETURN a.i ORDER BY @ LIMIT 5",
        "RETURN min(@), max(@)",
    ];
    let texts = ["plain", "mixed", "text", "sparse", "rare"].into_iter().flat_map(|key| {
        let texts = conditions
            .into_iter()
            .flat_map(|condition| endings.map(|ending| format!("MATCH (a:A) {condition} {ending}")));
        texts.map(move |text| text.replace('@', &format!("a.{key}")))
    });
    compare(&[&setup], &["CREATE INDEX FOR (a:A) ON (a.plain, a.mixed, a.text, a.sparse, a.rare)"], texts);
}

#[test]
fn an_index_has_times_with_fractions_and_zones_among_the_others() {
    let times = "[localdatetime('1969-12-31T23:59:50'), datetime('2020-01-01T01:00:00+01:00'), datetime('2020-01-01T00:00:00Z'), \
                 localtime('10:00:00'), time('00:30:00+01:00'), time('00:00:00Z')]";
    let time =
        |number: &str| format!("({times}[{number} % 6] + duration({{milliseconds: {number} / 6 * 250}}))");
    let setup = format!("UNWIND range(0, 599) AS i CREATE (:A {{i: i, t: {0}, l: [{0}]}})", time("i"));
    let texts = (22..32).flat_map(|number| {
        let endings = [
            "a.t = @ RETURN count(*), sum(a.i)",
            "a.t < @ RETURN count(*), sum(a.i)",
            "@ IN a.l RETURN count(*), sum(a.i)",
            "a.t >= @ RETURN a.i ORDER BY a.t LIMIT 3",
            "a.t <= @ RETURN a.i ORDER BY a.t DESC LIMIT 3",
        ];
        endings.map(|ending| format!("MATCH (a:A) WHERE {}", ending.replace('@', &time(&number.to_string()))))
    });
    let others = ["MATCH (a:A) RETURN a.i ORDER BY a.t LIMIT 1", "MATCH (a:A) WHERE 1 IN a.t RETURN a"];
    compare(&[&setup], &["CREATE INDEX FOR (a:A) ON (a.t, a.l)"], texts.chain(others.map(String::from)));
}

#[test]
fn an_index_finds_all_points_within_a_distance() {
    let setup = "UNWIND [-90, -89.99, -45, -0.001, 0, 0.001, 60, 89.5, 90] AS latitude \
                 UNWIND [-180, -179.999, -179, -90, -0.001, 0, 0.002, 1, 90, 178, 179.999, 180] AS longitude \
                 CREATE (:A {p: point({latitude: latitude, longitude: longitude})})";
    let texts = ["-1", "0", "120", "250.5", "120000", "3000000", "11000000", "21000000", "1e300", "null", "'far'"]
        .map(|far| format!("MATCH (a:A) WITH a SKIP 0 MATCH (b:A) WHERE distance(b.p, a.p) <= {far} RETURN count(*), sum(id(b))"));
    let wrong = [
        "CREATE (:A {p: 'home'})",
        "MATCH (b:A) WHERE distance(b.p, point({latitude: 1, longitude: 1})) < 1 RETURN b",
    ];
    compare(&[setup], &["CREATE INDEX FOR (a:A) ON (a.p)"], texts.into_iter().chain(wrong.map(String::from)));
}

#[test]
fn an_index_finds_the_items_of_lists_that_change() {
    let setup = "UNWIND range(0, 399) AS i CREATE (:A {i: i, l: [[i, i, 'x'], [i / 1.0, [i]], [], null, range(i, i + 300)][i % 5]})";
    let items = ["5", "6", "6.0", "'x'", "[6]", "null", "404", "-1"];
    let finds = || items.map(|item| format!("MATCH (a:A) WHERE {item} IN a.l RETURN count(*), sum(a.i)"));
    let others = [
        "MATCH (a:A) WHERE any(x IN [5, null, 11, 5] WHERE x IN a.l) RETURN count(*), sum(a.i)",
        "MATCH (a:A) WHERE any(x IN a.l WHERE x = a.i) RETURN count(*)",
        "MATCH (a:A) WHERE a.i % 2 = 0 SET a.l = a.l[1..3] + 5",
        "MATCH (a:A) WHERE a.i % 7 = 0 DELETE a",
    ];
    let texts = finds().into_iter().chain(others.map(String::from)).chain(finds());
    let texts = texts.chain(["CREATE (:A {l: 'no list'})".into()]).chain(finds());
    compare(&[setup], &["CREATE INDEX FOR (a:A) ON (a.l)"], texts);
}

#[test]
fn the_table_of_a_join_follows_the_writes() {
    let texts = [
        "MERGE (x:A {k: i % 7}) ON MATCH SET x.k = i % 11",
        "MERGE (x:B {k: i % 7, c: 1}) ON MATCH SET x.c = i % 3",
        "CALL (i) { MERGE (x:C {k: i % 7}) FOREACH (j IN range(1, i % 2) | REMOVE x:C) }",
        "CALL (i) { MERGE (y:D {k: i % 5}) REMOVE y:D WITH y MATCH (z {k: i % 3}) WITH z ORDER BY id(z) LIMIT 1 SET z:D }",
        "CALL (i) { MATCH (y) WHERE y.k IN [i % 9, 2.0, 2, null] WITH count(y) AS c CREATE (:F {k: c % 11}) }",
        "CALL (i) { MERGE (y:E {k: i % 7}) WITH y WHERE i % 3 = 0 DELETE y }",
        "CALL (i) { MATCH ()-[r:R {k: i % 4}]->() SET r.k = i % 5 WITH count(*) AS c CREATE ()-[:R {k: c % 4}]->() }",
    ];
    let state = "MATCH (x) OPTIONAL MATCH (x)-[r]->() RETURN labels(x) AS l, x.k, x.c, r.k, count(*) ORDER BY l, x.k, x.c, r.k";
    let texts =
        texts.into_iter().flat_map(|text| [format!("UNWIND range(1, 150) AS i {text}"), state.into()]);
    compare(&[], &[], texts);
}

#[test]
fn guards_and_distances_leave_out_no_path() {
    let setup = [
        "UNWIND range(0, 11) AS i CREATE (:A {i: i})",
        "MATCH (a:A), (b:A) WHERE b.i IN [(a.i + 1) % 11, a.i * 3 % 10] AND a.i <> 7 CREATE (a)-[:R {w: (a.i + b.i) % 5}]->(b)",
    ];
    let patterns = [
        "(a {i: 1})-[r*]->(b)",
        "(a {i: 2})-[r*0..5]-(b {i: 6})",
        "(a)-[r*1..4]-(a)",
        "(a)-[r*]->(a)",
        "(a {i: 8})<-[r*2..6]-(b)",
    ];
    let conditions = [
        "true",
        "all(x IN relationships(p) WHERE x.w > 0)",
        "none(x IN r WHERE x.w = 2) AND all(x IN nodes(p) WHERE x.i <> 6)",
        "all(x IN nodes(p) WHERE x.i <> 1)",
        "all(x IN r WHERE 8 / x.w > 0)",
        "all(x IN r WHERE 8 / x.w > 0) AND length(p) > 99",
        "all(x IN nodes(p) WHERE 1 / (x.i - 11) < 1)",
    ];
    let endings =
        ["count(*)", "count(DISTINCT a), max(id(a))", "sum(length(p)), sum(size(r))", "sum(nodes(p)[-1].i)"];
    let matches = patterns
        .into_iter()
        .flat_map(|pattern| conditions.map(|condition| format!("MATCH p = {pattern} WHERE {condition}")));
    let texts = matches.flat_map(|start| {
        let ends = format!("{start} RETURN count(DISTINCT {})", if start.contains("(b") { "b" } else { "a" });
        endings.map(|ending| format!("{start} RETURN {ending}")).into_iter().chain([ends])
    });
    // A search between two nodes ends at the first path, and does not see an error on another.
    let may_end_early =
        |text: &String| text.contains("{i: 6}") && text.contains(" / ") && text.contains("DISTINCT");
    compare(&setup, &[], texts.filter(|text| !may_end_early(text)));
    // Without a bound end no distances are used.
    let mut graph = Graph::of(&setup);
    for length in ["*", "*3..7", "*0..6"] {
        let bound =
            graph.ask(&format!("MATCH (a), (b) WITH a, b SKIP 0 MATCH (a)-[{length}]->(b) RETURN count(*)"));
        assert_eq!(bound, graph.ask(&format!("MATCH (a)-[{length}]->(b) RETURN count(*)")));
    }
}

#[test]
fn a_match_that_continues_another_may_use_its_edges_again() {
    let setup = [
        "UNWIND range(0, 199) AS i CREATE (:A {i: i})",
        "MATCH (a:A), (b:A) WHERE b.i IN [0, (a.i + 1) % 200] CREATE (a)-[:R {i: a.i % 9}]->(b)",
    ];
    let texts = [
        "MATCH (a)-[r]->(b) MATCH (b)<-[s]-(c {i: 5}) RETURN count(*), sum(a.i)",
        "MATCH (a)-[r]->(b) MATCH (a)-[r]->(c) RETURN count(*)",
        "MATCH (a:A) WHERE any(x IN [1, 2] WHERE x = a.i) MATCH p = (a)-[*1..3]-(b) RETURN count(*), sum(length(p))",
        "MATCH (a) WHERE EXISTS { (a)-[{i: 3}]->() } WITH a MATCH (a)<-[r]-(b) MATCH (b)-->(:A {i: 0}) RETURN count(r)",
        "UNWIND [0, null, 7, 0] AS i OPTIONAL MATCH (h:A {i: i}) MATCH (h)<-[r:R]-(a:A) RETURN a.i ORDER BY a.i DESC LIMIT 3",
        "UNWIND [7, 0, 1] AS i MATCH (h:A {i: i})<-[r:R]-(a) RETURN r.i, a.i ORDER BY r.i DESC, a.i LIMIT 3",
        "UNWIND [7, 0] AS i CALL (i) { MATCH (:A {i: i})<--(a:A) RETURN a ORDER BY a.i SKIP 1 LIMIT 2 } RETURN i, a.i",
    ];
    let indexes = ["CREATE INDEX FOR (a:A) ON (a.i)", "CREATE INDEX FOR ()-[r:R]-() ON (r.i)"];
    compare(&setup, &indexes, texts.map(String::from));
}

#[test]
fn a_total_that_grows_in_place_changes_no_other_value() {
    for (text, answer) in [
        (
            "WITH [0] AS s RETURN reduce(l = s, i IN [1, [2, 3]] | l + i + size(l)), s",
            "[0, 1, 1, 2, 3, 3], [0]",
        ),
        ("RETURN reduce(l = [0], i IN [1, 2] | l + l)", "[0, 0, 0, 0]"),
        ("RETURN reduce(l = [0], i IN [1, [2, 3]] | i + l)", "[2, 3, 1, 0]"),
        (
            "RETURN reduce(l = [], i IN [1, null, 2] | l + i), reduce(l = [], i IN [1, null, 2] | i + l)",
            "null, null",
        ),
        (
            "RETURN reduce(s = 'a', i IN [1, 'b', [2], 3] | s + i), reduce(s = 'a', i IN [1, null] | s + i)",
            "[a1b, 2, 3], null",
        ),
        ("RETURN reduce(s = '', i IN [1, 2] | s + i + s)", "121"),
    ] {
        assert_eq!(Graph::default().ask(text), answer, "{text}");
    }
}

/// Graphs with loops, cycles and double edges, in which all paths can still be walked.
#[test]
fn ends_and_least_lengths_are_those_of_all_paths() {
    let patterns = ["-[r:R*]->", "<-[r:R*]-", "-[r:R*]-", "-[r:R*0..]->", "-[r:R*..2]->", "-[r:R*..3]-"];
    let endings = [
        "(b) RETURN a.i, b.i, min(length(p)) ORDER BY a.i, b.i",
        "(b) RETURN a.i, min(size(r)), count(DISTINCT b) ORDER BY a.i",
        "(b) RETURN a.i, min(length(p)), max(length(p)) ORDER BY a.i",
        "(a) RETURN a.i, min(length(p)) ORDER BY a.i",
        "(b {i: 2}) RETURN a.i, min(length(p)) ORDER BY a.i",
        "(b)-[:R]->(c) RETURN DISTINCT a.i, c.i ORDER BY a.i, c.i",
        "(b)<-[s:R]-(c) RETURN DISTINCT a.i, b.i, id(s) ORDER BY a.i, b.i, id(s)",
        "(b)-[s]->(c) RETURN DISTINCT a.i, b.i, id(s) ORDER BY a.i, b.i, id(s)",
        "(a)-[s:R]->(c) RETURN DISTINCT a.i, id(s) ORDER BY a.i, id(s)",
        "(b)-[:R]->(c {i: 1}) RETURN a.i, min(length(p)) ORDER BY a.i",
        "(b)-[:R]->(c)-[:R]->(d) RETURN DISTINCT a.i, d.i ORDER BY a.i, d.i",
    ];
    for seed in 1..=12 {
        let edges = format!(
            "UNWIND range(1, 7) AS k MATCH (a {{i: k * {seed} % 11 % 5}}), (b {{i: (k * k + {seed}) * {seed} % 13 % 5}}) CREATE (a)-[:R]->(b)"
        );
        let texts = patterns
            .iter()
            .flat_map(|pattern| endings.map(|ending| format!("MATCH p = (a){pattern}{ending}")));
        compare(&["UNWIND range(0, 4) AS i CREATE (:A {i: i})", &edges], &[], texts);
    }
}

#[test]
fn a_node_is_found_as_the_neighbour_of_another() {
    let setup = [
        "UNWIND range(0, 299) AS i CREATE (:A {i: i})",
        "UNWIND range(0, 99) AS i CREATE (:B {i: i})",
        "MATCH (a), (b) WHERE b.i = a.i * 7 % 300 OR b.i = a.i % 5 + 20 AND a.i % 9 = 0 OR b.i = 3 CREATE (a)-[:R]->(b)",
    ];
    let texts = ["-[r:R]->", "<-[r:R]-", "-[r]-"].into_iter().flat_map(|edge| {
        ["0", "3", "21", "null", "400"].into_iter().flat_map(move |i| {
            let bare = edge.replace('r', "");
            [
                format!("MATCH (a:A){edge}(b:A) WHERE a.i = {i} OR b.i = {i} RETURN count(r), sum(a.i), sum(b.i)"),
                format!("MATCH (a:A){edge}(b) WHERE a.i = 5 OR id(b) IN [{i}, 9] RETURN a.i, id(r) ORDER BY a.i, id(r) LIMIT 4"),
                format!("OPTIONAL MATCH (b:A {{i: {i}}}) MATCH (a:A) WHERE (a){bare}(b) RETURN count(a), sum(a.i)"),
                format!("MATCH (b {{i: {i}}}), (a:B) WHERE (a){bare}(b) OR a.i = 1 RETURN count(a), sum(a.i)"),
                format!("MATCH (b:A {{i: {i}}}), (a:A) WHERE EXISTS {{ MATCH (a){bare}(b) RETURN count(*) }} RETURN count(a)"),
            ]
        })
    });
    compare(&setup, &["CREATE INDEX FOR (a:A) ON (a.i)", "CREATE INDEX FOR (b:B) ON (b.i)"], texts);
}
