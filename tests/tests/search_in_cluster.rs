//! Any node of a cluster answers for the documents of all, each of which is there once.

use crate::router::Cluster;
use tests::{Client, Value, wait_for};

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
        assert_eq!(ask(client, "FT.SEARCH nothing *"), "nothing: no such index");
    }
    let first = &mut clients[0];
    assert_eq!(ask(first, "FT.CREATE docs SCHEMA n NUMERIC"), "Index already exists");
    first.ok("MULTI");
    first.ok("FT.SEARCH docs *");
    assert!(ask(first, "EXEC").contains("can't be part of a transaction"));
    first.ok("FT.ALIASADD other docs");
    assert_eq!(ask(first, "FT.SEARCH other @n:[7_7] NOCONTENT"), "1 doc:7");
    first.ok("FT.DROPINDEX docs DD");
    assert_eq!(ask(first, "FT.SEARCH other *"), "other: no such index");
    assert_eq!(cluster.client().ok("DBSIZE").as_int(), Some(0));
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
        let mut source = cluster.nodes[from].client();
        source.ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5460 NODE {}", ids[to]));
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

#[test]
fn the_most_indexes_leave_room_for_the_clusters_own_settings() {
    let nodes = tests::Cluster::new().start();
    let mut client = nodes[0].client();
    (0..958).for_each(|number| _ = client.ok(&format!("FT.DICTADD d{number} word")));
    client.ok("FT.CREATE i SCHEMA t TEXT");
    client.ok("FT.ALIASADD a i");
    for line in ["FT.CREATE j SCHEMA t TEXT", "FT.ALIASADD b i", "FT.DICTADD e word"] {
        assert!(ask(&mut client, line).ends_with("together they may be 960"), "{line}");
    }
    assert_eq!(ask(&mut client, "FT.CREATE a SCHEMA t TEXT"), "Index already exists");
    for line in [
        "CONFIG SET cluster-node-timeout 2000",
        "CONFIG SET heal yes",
        "FT.ALTER a SCHEMA ADD n NUMERIC",
        "FT.DROPINDEX a",
    ] {
        client.ok(line);
    }
    // The alias has gone with its index.
    client.ok("FT.CREATE a SCHEMA t TEXT");
    client.ok("FT.CREATE j SCHEMA t TEXT");
    assert!(!nodes[0].server.log().contains("is missing here"));
}
