//! Any node of a cluster answers for the documents of all, each of which is there once.

use crate::router::Cluster;
use tests::cluster_node::ClusterNode;
use tests::{Client, Server, Value, wait_for};

const DOCUMENTS: usize = 300;

/// Runs a command in whose words `_` is a space. Returns all that the answer says, in one line.
fn ask(client: &mut Client, line: &str) -> String {
    fn flat(value: &Value) -> String {
        match value {
            Value::Int(number) => number.to_string(),
            Value::Error(text) => text.clone(),
            value => match value.as_list() {
                Some(list) => list.iter().map(flat).collect::<Vec<_>>().join(" "),
                None => value.as_text().unwrap_or("nothing").to_string(),
            },
        }
    }
    let words: Vec<String> = line.split(' ').map(|word| word.replace('_', " ")).collect();
    flat(&client.try_call(&words).unwrap_or_else(|error| panic!("{line}: {error}")))
}

fn fill(cluster: &Cluster) {
    let mut client = cluster.client();
    for number in 0..DOCUMENTS {
        client.ok(&format!(
            "HSET doc:{number} title word{} tag t{} n {number} v {number:03}",
            number % 3,
            number % 5
        ));
    }
}

/// Creates the index at one node, and waits until the others have it.
fn create(cluster: &Cluster) {
    let fields = "title TEXT SORTABLE tag TAG SORTABLE n NUMERIC SORTABLE v VECTOR FLAT 6 TYPE UINT8 DIM 3 DISTANCE_METRIC L2";
    cluster.nodes[1].client().ok(&format!("FT.CREATE docs PREFIX 1 doc: SCHEMA {fields}"));
    for node in &cluster.nodes {
        wait_for("the index", || (node.client().ok("FT._LIST").as_list()?.len() == 1).then_some(()));
    }
}

fn count(client: &mut Client) -> String {
    ask(client, "FT.SEARCH docs * LIMIT 0 0")
}

#[test]
fn any_node_answers_for_all_documents() {
    let cluster = Cluster::start();
    create(&cluster);
    fill(&cluster);
    let mut clients: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    clients.push(cluster.client());
    for client in &mut clients {
        assert_eq!(count(client), DOCUMENTS.to_string());
        let found = ask(client, "FT.SEARCH docs @title:word1 SORTBY n DESC LIMIT 2 2 RETURN 1 n");
        assert_eq!(found, "100 doc:292 n 292 doc:289 n 289");
        let groups = ask(
            client,
            "FT.AGGREGATE docs @n:[0_99] GROUPBY 1 @tag REDUCE COUNT 0 AS c REDUCE AVG 1 @n AS a SORTBY 2 @tag ASC LIMIT 1 2",
        );
        assert_eq!(groups, "5 tag t1 c 20 a 48.5 tag t2 c 20 a 49.5");
        let fused = ask(
            client,
            "FT.HYBRID docs SEARCH @n:[20_29] VSIM @v $v KNN 2 K 1 COMBINE RRF 4 CONSTANT 0 WINDOW 2 PARAMS 2 v 021",
        );
        assert!(
            fused.starts_with(
                "total_results 2 results __key doc:21 __score 1.5 __key doc:20 __score 1 warnings"
            ),
            "{fused}"
        );
        assert_eq!(ask(client, "FT.TAGVALS docs tag"), "t0 t1 t2 t3 t4");
        let info = ask(client, "FT.INFO docs");
        assert!(info.contains(&format!("num_docs {DOCUMENTS} ")), "{info}");
        assert_eq!(
            ask(client, "FT.SEARCH nothing *"),
            "SEARCH_INDEX_NOT_FOUND Index not found: nothing; nothing: no such index"
        );
    }
    let first = &mut clients[0];
    assert_eq!(ask(first, "FT.CREATE docs SCHEMA n NUMERIC"), "Index already exists");
    first.ok("MULTI");
    first.ok("FT.SEARCH docs *");
    assert!(ask(first, "EXEC").contains("can't be part of a transaction"));
    first.ok("FT.ALIASADD other docs");
    assert_eq!(ask(first, "FT.SEARCH other @n:[7_7] NOCONTENT"), "1 doc:7");
    first.ok("FT.DROPINDEX docs DD");
    assert_eq!(
        ask(first, "FT.SEARCH other *"),
        "SEARCH_INDEX_NOT_FOUND Index not found: other; other: no such index"
    );
    assert_eq!(cluster.client().ok("DBSIZE").as_int(), Some(0));
}

#[test]
fn a_profile_has_the_results_of_all_shards() {
    let cluster = Cluster::start();
    create(&cluster);
    fill(&cluster);
    let queries =
        [("SEARCH", "@n:[0_9] SORTBY n RETURN 1 n"), ("AGGREGATE", "* GROUPBY 0 REDUCE COUNT 0 AS c")];
    for (style, protocol) in [("redis", 2), ("redis", 3), ("redis-stack", 2), ("redis-stack", 3)] {
        for node in &cluster.nodes {
            node.client().ok(&format!("CONFIG SET search-replies {style}"));
        }
        let mut client = cluster.nodes[2].client();
        client.ok(&format!("HELLO {protocol}"));
        for (kind, query) in queries {
            let call = |client: &mut Client, line: String| {
                client.try_call(&Vec::from_iter(line.split(' ').map(|word| word.replace('_', " ")))).unwrap()
            };
            let results = call(&mut client, format!("FT.{kind} docs {query}"));
            let (found, profile) =
                match call(&mut client, format!("FT.PROFILE docs {kind} LIMITED QUERY {query}")) {
                    Value::Array(both) => (both[0].clone(), both[1].clone()),
                    Value::Map(pairs) if style == "redis" => (pairs[0].1.clone(), pairs[1].1.clone()),
                    Value::Map(pairs) => (Value::Map(pairs[..5].to_vec()), pairs[5].1.clone()),
                    other => panic!("{other:?}"),
                };
            assert_eq!(found, results, "{style} {protocol}");
            assert!(format!("{profile:?}").contains("Iterators profile"), "{profile:?}");
        }
    }
    let mut client = cluster.nodes[0].client();
    assert_eq!(
        ask(&mut client, "FT.PROFILE docs AGGREGATE QUERY * WITHCURSOR"),
        "FT.PROFILE does not support cursor"
    );
    client.ok("MULTI");
    client.ok("FT.PROFILE docs SEARCH QUERY *");
    assert!(ask(&mut client, "EXEC").contains("can't be part of a transaction"));
}

#[test]
fn who_may_not_read_all_keys_may_not_change_indexes() {
    const REFUSED: &str = "NOPERM This command needs permission to read all keys";
    let cluster = Cluster::start();
    create(&cluster);
    for node in &cluster.nodes {
        node.client().ok("ACL SETUSER some on nopass ~doc:* +@all");
    }
    let mut client = cluster.nodes[0].client();
    client.ok("AUTH some any");
    for line in [
        "FT.CREATE other SCHEMA n NUMERIC",
        "FT.ALTER docs SCHEMA ADD m NUMERIC",
        "FT.ALIASADD other docs",
        "FT.DICTADD words a",
        "FT.SYNUPDATE docs group a b",
        "FT.DROPINDEX docs",
    ] {
        assert_eq!(ask(&mut client, line), REFUSED, "{line}");
    }
}

#[test]
fn who_may_read_all_keys_of_an_index_may_search_it() {
    const REFUSED: &str = "NOPERM User does not have the required permissions to query the index";
    let cluster = Cluster::start();
    create(&cluster);
    fill(&cluster);
    let mut client = cluster.nodes[0].client();
    for (rules, may) in [
        ("~doc:* +@all", true),
        ("%R~d?c* +@all", true),
        ("+@all (~doc:* +@search)", true),
        ("~doc:1* +@all", false),
        ("~doc: +@all", false),
        ("%W~doc:* +@all", false),
        ("~*[^1* +@all", false),
        ("+@all (~doc:* +get)", false),
    ] {
        cluster
            .nodes
            .iter()
            .for_each(|node| _ = node.client().ok(&format!("ACL SETUSER some reset on nopass {rules}")));
        client.ok("AUTH some any");
        assert_eq!(count(&mut client) == DOCUMENTS.to_string(), may, "{rules}");
        assert_eq!(client.ok("FT._LIST").as_list().map(<[_]>::len), Some(may.into()), "{rules}");
        for line in ["FT.SEARCH docs *", "FT.AGGREGATE docs *", "FT.INFO docs", "FT.CURSOR READ docs 1"] {
            assert_eq!(ask(&mut client, line) == REFUSED, !may, "{rules}: {line}");
        }
    }
}

#[test]
fn each_document_is_there_once_while_slots_move() {
    let cluster = Cluster::start();
    create(&cluster);
    fill(&cluster);
    let ids: Vec<String> = cluster.nodes.iter().map(|node| node.client().text("CLUSTER MYID")).collect();
    let mut asked = cluster.nodes[2].client();
    for (from, to) in [(0, 1), (1, 0), (0, 1)] {
        // The source may hear of the last move later than the node that is asked.
        cluster.nodes[from].insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5460 NODE {}", ids[to]));
        let is_there = |client: &mut Client| {
            let nodes = client.text("CLUSTER NODES");
            let line = nodes.lines().find(|line| line.contains(&ids[to])).unwrap_or_default().to_string();
            line.split(' ').skip(8).any(|slots| slots.starts_with("0-"))
        };
        let mut searches = 0;
        while !is_there(&mut asked) {
            assert_eq!(count(&mut asked), DOCUMENTS.to_string());
            searches += 1;
        }
        assert!(searches > 0);
        assert_eq!(count(&mut asked), DOCUMENTS.to_string());
    }
}

/// No lease ends on a busy machine, so no question is repeated.
fn patient_cluster() -> Cluster {
    let cluster = Cluster::start();
    cluster.nodes[0].insist("CONFIG SET cluster-node-timeout 30000");
    cluster.nodes.iter().for_each(|node| node.waits_for("cluster_state", "ok"));
    cluster
}

/// Words are rare at one node and frequent at another. The documents come in the order of their keys, which decides among equals.
fn fill_unevenly(client: &mut Client) {
    client.ok("FT.CREATE docs SCHEMA t TEXT g TAG none TAG INDEXMISSING v VECTOR FLAT 6 TYPE UINT8 DIM 3 DISTANCE_METRIC L2");
    for (tag, count, kinds) in [("a", 120, 3), ("b", 50, 11), ("c", 8, 2)] {
        for n in 0..count {
            let words: Vec<String> =
                (0..=n % 7 + kinds).map(|at| format!("word{}", (n + at * at) % kinds)).collect();
            let line =
                format!("HSET {{{tag}}}{n:03} t {}_id{n}{tag} g g{} v {n:03}", words.join("_"), n % kinds);
            assert_eq!(ask(client, &line), "3");
        }
    }
    client.ok("FT.CONFIG SET MAXEXPANSIONS 15");
    client.ok("CONFIG SET search-default-dialect 2");
}

fn rankings(client: &mut Client) -> Vec<String> {
    let mut lines = vec!["FT.SEARCH docs id* LIMIT 0 0".to_string()];
    for scorer in ["TFIDF", "TFIDF.DOCNORM", "BM25", "BM25STD", "BM25STD.NORM", "BM25STD.TANH", "DISMAX"] {
        for query in
            ["word1", "word0|word9", "-word2_word1", "id1*", "%id7a%_~@g:{g1}", "ismissing(@none)", "*"]
        {
            lines.push(format!("FT.SEARCH docs {query} SCORER {scorer} WITHSCORES NOCONTENT"));
        }
        lines.push(format!("FT.AGGREGATE docs word9 SCORER {scorer} ADDSCORES LOAD 1 @v SORTBY 1 @v"));
        lines.push(format!("FT.HYBRID docs SEARCH word9 SCORER {scorer} VSIM @v $v KNN 2 K 1 COMBINE LINEAR 4 ALPHA 1 BETA 1 PARAMS 2 v 111"));
    }
    let answer = |line: &String| {
        let reply = ask(client, line);
        assert!(
            reply.trim_start_matches("total_results ").starts_with(|c| matches!(c, '1'..='9')),
            "{line}: {reply}"
        );
        format!("{line}: {}", reply.split("warnings").next().unwrap_or_default())
    };
    lines.iter().map(answer).collect()
}

#[test]
fn shards_rank_as_one_node_does() {
    let (cluster, alone) = (patient_cluster(), Server::shoal(&[]));
    [cluster.client(), alone.client()].iter_mut().for_each(fill_unevenly);
    let (wanted, [first, second, third]) =
        (rankings(&mut alone.client()), [0, 1, 2].map(|at| &cluster.nodes[at]));
    let compare = |node: &ClusterNode| {
        rankings(&mut node.client()).iter().zip(&wanted).for_each(|(a, b)| assert_eq!(a, b))
    };
    compare(first);
    let slot = proto::Slot::of_key(b"b");
    first.client().ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {0} {0} NODE {1}", slot.number(), second.id));
    tests::eventually("the slot has moved", || {
        second.owns(slot) && ask(&mut first.client(), "FT.INFO docs").contains("num_docs 178 ")
    });
    tests::eventually("the settings", || {
        third.client().run("FT.CONFIG GET DEFAULT_DIALECT") == "DEFAULT_DIALECT 2"
    });
    compare(third);
}

#[test]
fn a_query_without_scores_takes_one_round_and_pages_have_each_result_once() {
    let cluster = patient_cluster();
    create(&cluster);
    fill(&cluster);
    let (mut client, mut other) = (cluster.client(), cluster.nodes[2].client());
    for (query, rounds) in [("word1", 2), ("word1 SORTBY n", 1), ("wor* LIMIT 0 0", 1), ("@n:[1_9]", 1)] {
        other.ok("CONFIG RESETSTAT");
        ask(&mut client, &format!("FT.SEARCH docs {query}"));
        let calls = other.run("INFO commandstats");
        assert!(calls.contains(&format!("cmdstat_ft.search:calls={rounds},")), "{query}: {calls}");
    }
    let pages: Vec<_> =
        (0..10).map(|page| client.run(&format!("FT.SEARCH docs word1 NOCONTENT LIMIT {page}0 10"))).collect();
    let keys: std::collections::BTreeSet<_> = pages.iter().flat_map(|page| page.split(' ').skip(1)).collect();
    assert_eq!(keys.len(), 100);
}

#[test]
fn a_score_does_not_depend_on_which_shard_has_the_words_of_a_pattern() {
    let (cluster, alone) = (patient_cluster(), Server::start(&[]));
    create(&cluster);
    alone.client().ok("FT.CREATE docs SCHEMA title TEXT");
    let [of_cluster, of_one] = [cluster.client(), alone.client()].map(|mut client| {
        assert_eq!(ask(&mut client, "HSET doc:{a} title bike_oak_elm_biking"), "1");
        assert_eq!(ask(&mut client, "HSET doc:{b} title cafe"), "1");
        ask(&mut client, "FT.SEARCH docs bike|caf* WITHSCORES NOCONTENT")
    });
    assert!(of_one.starts_with("2 doc:{a}"), "{of_one}");
    assert_eq!(of_cluster, of_one);
}

#[test]
fn there_may_be_more_definitions_than_settings() {
    let mut nodes = tests::Cluster::new().start();
    let mut client = nodes[0].client();
    for line in [
        "FT.CREATE i SKIPINITIALSCAN SCHEMA t TEXT",
        "FT.CREATE j SCHEMA t TEXT",
        "FT.ALIASADD a j",
        "HSET k t word",
    ] {
        client.ok(line);
    }
    (0..1100).for_each(|number| _ = client.ok(&format!("FT.DICTADD d{number} word")));
    assert_eq!(ask(&mut client, "FT.CREATE a SCHEMA t TEXT"), "Index already exists");
    // The alias goes with its index.
    for line in [
        "FT.CONFIG SET MINPREFIX 1",
        "FT.ALTER a SCHEMA ADD n NUMERIC",
        "FT.DROP a KEEPDOCS",
        "FT.CREATE a SCHEMA t TEXT",
        "SAVE",
    ] {
        client.ok(line);
    }
    nodes[0].restart();
    nodes.push(ClusterNode::start(""));
    nodes[1].meet(&nodes[0]);
    for node in &nodes {
        tests::eventually("the indexes", || node.client().run("FT.SEARCH i word NOCONTENT") == "1 k");
        let answers = ["FT._LIST", "FT.DICTDUMP d0", "FT.DICTDUMP d1099"].map(|line| node.client().run(line));
        assert_eq!(answers, ["a i", "word", "word"]);
        assert!(!node.server.log().contains("is missing here"));
        tests::eventually("one list", || {
            node.server.files().iter().filter(|name| name.contains("shared-indexes")).count() == 1
        });
    }
}

#[test]
fn a_single_node_keeps_its_indexes_when_it_meets_another() {
    let mut nodes = tests::Cluster::new().start();
    nodes[0].client().ok("FT.CREATE i SCHEMA t TEXT");
    nodes[0].client().ok("HSET k t word");
    nodes.push(ClusterNode::start(""));
    nodes[0].meet(&nodes[1]);
    for node in nodes.iter().rev() {
        tests::eventually("the index", || node.client().run("FT.SEARCH i word NOCONTENT") == "1 k");
    }
}

#[test]
fn suggestions_and_matched_words_come_from_all_shards() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    for line in [
        "FT.CREATE i SCHEMA t TEXT u TEXT",
        "HSET a t tide",
        "HSET b u tide",
        "HSET c u tile",
        "HSET d t oak",
    ] {
        client.ok(line);
    }
    assert_eq!(ask(&mut client, "FT.SPELLCHECK i @t:time"), "TERM time 0.5 tide");
    assert_eq!(client.run("FT.AGGREGATE i oak SORTBY 1 @t APPLY matched_terms() AS m"), "1 t oak m oak");
}
