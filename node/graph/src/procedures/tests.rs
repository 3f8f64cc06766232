use crate::draft::tests::change;
use crate::draft::{Draft, apply};
use crate::tests::Graph;
use crate::value::Value;
use storage::vector::distance::{angle_of, squares_of};

fn found(graph: &mut Graph, query: &str) -> String {
    graph.ask(&format!(
        "CALL db.idx.fulltext.queryNodes('T', {query:?}) YIELD node RETURN id(node) ORDER BY id(node)"
    ))
}

fn texts() -> Graph {
    Graph::of(&[
        "CREATE (:T {a: 'Running the dogs', b: 'cat g-1'}), (:T {b: 'dog run 1-g'}), (:T {a: ['dog']}), (:U {a: 'dog'})",
        "CALL db.idx.fulltext.createNodeIndex('T', 'a', {field: 'b', weight: 5})",
        "CREATE (:T {a: 'dogs, the running'})",
    ])
}

#[test]
fn full_text_has_the_operators_of_search() {
    let mut graph = texts();
    for (query, ids) in [
        ("dog", "0; 1; 4"),
        ("DOGS cat", "0"),
        ("cat | nothing", "0"),
        ("the", "0; 4"),
        ("dog -cat", "1; 4"),
        ("-the", "1"),
        ("the ~cat", "0; 4"),
        ("*", "0; 1; 4"),
        ("@b:runs", "1"),
        ("@c:dog", ""),
        ("runn*", "0; 4"),
        ("*at", "0"),
        ("%cut%", "0"),
        ("\"the dogs\"", "0"),
        ("dog -\"the dogs\"", "1; 4"),
        (r#"(@b:"g\-1") (who | dog)"#, "0"),
        (r"g\-1", "0"),
        ("(@b:cat) ()", ""),
        ("cat | ( )", "0"),
        ("", ""),
        ("(dog", "RediSearch: Syntax error at offset 1 near dog"),
    ] {
        assert_eq!(found(&mut graph, query), ids, "{query}");
    }
    assert_eq!(
        graph.ask("CALL db.idx.fulltext.queryNodes('T', 'dog') YIELD node RETURN id(node)"),
        "1; 0; 4"
    );
    assert_eq!(graph.ask("CALL db.idx.fulltext.queryNodes('U', 'dog')"), "");
    graph.ask("UNWIND range(1, 300) AS i CREATE (:T {a: 'dogs'})");
    assert_eq!(found(&mut graph, "g (@a:dogs)"), "0", "few candidates are looked up in a long list");
}

#[test]
fn postings_follow_all_writes_also_within_a_query() {
    let mut graph = texts();
    let call = "WITH n CALL db.idx.fulltext.queryNodes('T', 'bird') YIELD node";
    assert_eq!(
        graph.ask(&format!("MATCH (n:U) SET n:T, n.a = 'bird' {call} SET n.a = 'cat cat' RETURN id(node)")),
        "3"
    );
    assert_eq!([found(&mut graph, "bird"), found(&mut graph, "cat")], ["", "0; 3"]);
    for text in
        ["MATCH (n:U) REMOVE n:T", "MATCH (n:T) WHERE n.b IS NULL DELETE n", "MATCH (n:T) SET n = {a: 1}"]
    {
        graph.ask(text);
    }
    assert_eq!(graph.ask("CALL db.indexes() YIELD info RETURN info.numRecords"), "0");
    assert_eq!(graph.ask("CALL db.idx.fulltext.drop('T')"), "Indices deleted: 2");
    assert_eq!(graph.ask("CALL db.idx.fulltext.drop('T')"), "ERR Unable to drop index on :T: no such index.");
}

#[test]
fn a_posting_without_its_entity_is_passed_over() {
    let mut graph = texts();
    let posting: &[u8] = b"\x08\0\0\0\x01\x0b\0\x09cat\0\0\0\0\x63\x01";
    assert_eq!(change(&mut graph, |version, work| apply(version, version.serial(), &[posting], work)), "OK");
    assert_eq!([found(&mut graph, "cat"), found(&mut graph, "\"cat cat\"")], ["0", ""]);
}

#[test]
fn options_of_text_indexes() {
    let long = "ä".repeat(300);
    for (options, text, query, ids) in [
        ("language: 'German'", "Häuser", "haus", "0"),
        ("language: 'chinese'", "我爱数据库", "数据", "0"),
        ("stopwords: ['Und']", "x und y", "und", ""),
        ("stopwords: ['und']", "x und y", "\"x y\"", "0"),
        ("nostem: true", "dogs", "dog", ""),
        ("phonetic: 'dm:en'", "Stephen", "steven", "0"),
        ("", &long, &long, "0"),
    ] {
        let mut graph = Graph::of(&[
            &format!("CREATE FULLTEXT INDEX FOR (n:T) ON (n.a) OPTIONS {{{options}}}"),
            &format!("CREATE (:T {{a: '{text}'}})"),
        ]);
        assert_eq!(found(&mut graph, query), ids, "{options}");
    }
    for (arguments, error) in [
        ("'T'", "Minimum number of arguments is 2"),
        ("{}, 'c'", "Label is missing"),
        ("{label: 'T', language: 'x'}, 'a'", "Attribute 'a' is already indexed"),
        ("{label: 'T', language: 'x'}, 'c'", "Language is not supported"),
        ("{label: 'T', language: 'french'}, 'c'", "Can not override index configuration"),
    ] {
        assert_eq!(texts().ask(&format!("CALL db.idx.fulltext.createNodeIndex({arguments})")), error);
    }
}

#[test]
fn vectors_of_edges_are_found_by_their_distance() {
    let mut graph = Graph::of(&[
        "CREATE VECTOR INDEX FOR ()-[r:R]-() ON (r.v) OPTIONS {dimension: 2, similarityFunction: 'euclidean'}",
        "UNWIND [vecf32([3, 4]), vecf32([0, 1]), [0.0, 0.0], vecf32([0]), vecf32([0, 0])] AS v CREATE ()-[:R {v: v}]->()",
        "MATCH ()-[r]->() WHERE id(r) = 4 DELETE r",
    ]);
    for (arguments, reply) in [
        ("'v', 9223372036854775807, vecf32([0, 0])", "1, 1; 0, 5"),
        ("'v', 1, vecf32([3, 2])", "0, 2"),
        ("'v', 1, vecf32([0])", "Vector dimension mismatch, expected 2 but got 1"),
        ("'w', 1, vecf32([0, 0])", "Attempted to access undefined attribute"),
        ("'v', 0, vecf32([0, 0])", "Invalid arguments for procedure 'db.idx.vector.queryRelationships'"),
    ] {
        let call = format!("CALL db.idx.vector.queryRelationships('R', {arguments})");
        assert_eq!(graph.ask(&format!("{call} YIELD relationship AS r, score RETURN id(r), score")), reply);
    }
}

/// Too many to compare all, and too long to be kept as floats.
#[test]
fn a_vector_index_finds_95_of_the_100_nearest() {
    let draw =
        |seed: u64, at: u8| (xxhash_rust::xxh3::xxh3_64_with_seed(&[at], seed) >> 40) as f32 / 8e6 - 1.0;
    let vector = |id: u64| Vec::from_iter((0..48).map(|at| draw(!(id % 20), at) + 0.5 * draw(id, at)));
    let all: Vec<_> = (0..2500).map(vector).collect();
    for (function, distance) in [("cosine", angle_of as fn(&[f32], &[f32]) -> f32), ("euclidean", squares_of)]
    {
        let options = format!("{{dimension: 48, similarityFunction: '{function}', efConstruction: 40}}");
        let mut graph = Graph::of(&[&format!("CREATE VECTOR INDEX FOR (n:A) ON (n.v) OPTIONS {options}")]);
        change(&mut graph, |version, work| {
            let mut draft = Draft::new(version, work);
            all.iter().try_for_each(|own| {
                draft.create_node(&[0], &[(0, Value::Vector(own[..].into()))]).map(drop)
            })?;
            Ok(draft.finish()?.1.unwrap())
        });
        let mut hits = 0;
        for wanted in (5000..5020).map(vector) {
            let mut nearest = Vec::from_iter(0..all.len());
            nearest.sort_by_cached_key(|&id| distance(&all[id], &wanted).to_bits());
            let ids = graph.ask(&format!(
                "CALL db.idx.vector.queryNodes('A', 'v', 10, vecf32({wanted:?})) YIELD node RETURN id(node)"
            ));
            hits += ids.split("; ").filter(|id| nearest[..10].contains(&id.parse().unwrap())).count();
        }
        assert!(hits >= 190, "{function}: {hits} of 200");
    }
}

#[test]
fn the_catalogue_describes_a_graph() {
    let mut graph = texts();
    graph.ask("CREATE INDEX ON :T(a)");
    for (call, rows) in [
        ("DB.PROPERTYKEYS()", "a; b"),
        ("db.labels()", "T; U"),
        ("db.meta.stats()", "{T: 4, U: 1}, {}, 0, 5, 2, 0, 2"),
        ("db.indexes() YIELD label, properties, types", "T, [a, b], {a: [RANGE, FULLTEXT], b: [FULLTEXT]}"),
        ("dbms.procedures() YIELD mode WHERE mode = 'WRITE' RETURN count(*)", "4"),
        (
            "dbms.functions() YIELD name, aggregation WHERE name IN ['abs', 'sum'] RETURN aggregation",
            "false; true",
        ),
    ] {
        assert_eq!(graph.ask(&format!("CALL {call}")), rows);
    }
}
