//! No text takes more time, memory or stack than its limits.

use super::Graph;

#[test]
fn each_loop_ends_at_the_timeout() {
    let mut graph = Graph::of(&["UNWIND range(1, 30) AS i CREATE ()", "MATCH (a), (b) CREATE (a)-[:R]->(b)"]);
    for text in [
        "MATCH (), (), (), (), (), (), () RETURN count(*)",
        "MATCH ()-[*]->() RETURN count(*)",
        "WITH range(1, 99999) AS l RETURN reduce(a = 0, x IN l | reduce(b = 0, y IN l | b))",
        "WITH range(1, 99999) AS l FOREACH (x IN l | FOREACH (y IN l | DELETE null))",
    ] {
        assert_eq!(graph.ask(text), "Query timed out", "{text}");
    }
}

#[test]
fn memory_is_refused_before_it_is_taken() {
    for text in [
        "RETURN range(1, 9000000000)",
        "RETURN size(reduce(s = 'ab', i IN range(1, 60) | s + s))",
        "RETURN reduce(l = [], i IN range(1, 90) | [l, l]) = []",
        "UNWIND range(1, 9999) AS i WITH range(i, 99999) AS l ORDER BY i RETURN size(l)",
        "UNWIND range(1, 9999) AS i RETURN size(collect(range(i, 99999)))",
    ] {
        assert_eq!(Graph::default().ask(text), "Query's mem consumption exceeded capacity", "{text}");
    }
}

#[test]
fn nesting_is_bounded() {
    // As much as a thread of the server has.
    std::thread::Builder::new().stack_size(8 << 20).spawn(nest).unwrap().join().unwrap();
}

/// Each shape runs when it is about as deep as it may be, and is refused when it is far deeper.
fn nest() {
    let mut graph = Graph::of(&["CREATE (a)-[:R]->(a)"]);
    for (start, open, middle, close, depth) in [
        ("RETURN ", "(", "1", ")", 100),
        ("RETURN ", "[", "1", "][0]", 100),
        ("RETURN ", "- - ", "1", "", 99),
        ("RETURN ", "CASE WHEN true THEN ", "1", " END", 199),
        ("RETURN ", "abs(", "1", ")", 100),
        ("RETURN ", "COUNT { MATCH () RETURN ", "1", " }", 99),
        ("", "CALL { ", "CREATE (n) DELETE n RETURN 1 AS a", " } RETURN a", 99),
        ("WITH 1 AS a ", "WITH a + 0 AS a ORDER BY a ", "RETURN a", "", 495),
        ("", "WITH count(*) AS a ", "RETURN a", "", 990),
        ("", "OPTIONAL MATCH ()-[*]->() ", "RETURN 1", "", 245),
        ("MATCH ()", ", ()", " RETURN 1", "", 200),
    ] {
        let text = |depth| [start, &open.repeat(depth), middle, &close.repeat(depth)].concat();
        assert_eq!(graph.ask(&text(depth)), "1", "{open}");
        let refusal = graph.ask(&text(5000));
        assert!(
            refusal.contains("levels of nesting") || refusal.contains("too complex"),
            "{open}: {refusal}"
        );
    }
    assert!(graph.ask(&format!("CYPHER a={} RETURN 1", "[".repeat(5000))).contains("levels of nesting"));
    assert!(graph.ask("RETURN reduce(l = [], i IN range(1, 5000) | [l])").contains("100 levels deep"));
}

#[test]
fn chains_and_scripts_may_be_long() {
    let mut graph = Graph::default();
    assert_eq!(graph.ask(&format!("RETURN 0{}", " + 1".repeat(20_000))), "20000");
    let script: String = (1..=5000).map(|i| format!(" CREATE (n{})-[:R]->(n{i})", i - 1)).collect();
    assert_eq!(graph.ask(&script), "Nodes created: 5001, Relationships created: 5000");
    assert_eq!(graph.ask("MATCH (a)-[*]->() WHERE id(a) = 0 RETURN count(*)"), "5000");
}

#[test]
fn names_of_nested_columns_count_as_memory() {
    let text = format!(
        "RETURN {}size('{}'){} AS a",
        "COLLECT { RETURN ".repeat(40),
        "x".repeat(2 << 20),
        " }".repeat(40)
    );
    assert_eq!(Graph::default().ask(&text), "Query's mem consumption exceeded capacity");
}

#[test]
fn classes_that_ignore_case_are_paid_for_before_they_are_compiled() {
    let matches = |classes: usize| {
        format!("RETURN size(string.matchRegEx('a', '(?i){}'))", r"[\\s\\S]".repeat(classes))
    };
    let mut graph = Graph::default();
    assert_eq!(graph.ask(&matches(1)), "1");
    assert!(graph.spent_ns > 4_000_000);
    assert_eq!(graph.ask(&matches(30)), "Query timed out");
    assert_eq!(graph.ask(&matches(2000)), "Invalid regex, err=it is too large");
}
