//! Graphs on running nodes: in files, at replicas, through slot moves, the router, the tools and the mirror, and in regions.

use proto::Slot;
use tests::client::flat;
use tests::regions::{self, settle};
use tests::{Client, Cluster, Server, cli, eventually};

const AT_ONCE: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

fn rows(client: &mut Client, words: &[&str]) -> String {
    let reply = client.try_call(words).expect("an answer in time");
    flat(reply.as_list().and_then(|parts| parts.get(1)).unwrap_or(&reply))
}

/// The rows of a query; without any, its statistics or its error.
pub fn ask(client: &mut Client, key: &str, text: &str) -> String {
    rows(client, &["GRAPH.QUERY", key, text])
}

pub fn nodes_in(client: &mut Client, key: &str) -> String {
    rows(client, &["GRAPH.RO_QUERY", key, "MATCH (n) RETURN count(n)"])
}

/// 1,501 nodes, which take several pieces of a file, with an index of each kind and a constraint.
fn fill(client: &mut Client, key: &str) {
    for text in [
        "CREATE INDEX FOR (p:P) ON (p.n)",
        "CREATE (h:Hub) WITH h UNWIND range(1, 1500) AS n CREATE (h)-[:K {r: rand()}]->(:P {n: n, id: randomUUID()})",
        "MATCH (p:P) WHERE p.n < 20 SET p.text = 'word' + p.n, p.v = vecf32([p.n, 1])",
        "CREATE FULLTEXT INDEX FOR (p:P) ON (p.text)",
        "CREATE VECTOR INDEX FOR (p:P) ON (p.v) OPTIONS {dimension: 2, similarityFunction: 'euclidean'}",
    ] {
        let reply = ask(client, key, text);
        assert!(reply.contains("execution time"), "{text}: {reply}");
    }
    client.ok(&format!("GRAPH.CONSTRAINT CREATE {key} UNIQUE NODE P PROPERTIES 1 n"));
}

fn assert_is_whole(client: &mut Client, key: &str) {
    for (text, expected) in [
        ("MATCH (:Hub)-[:K]->(p) RETURN sum(p.n)", "1125750"),
        ("CALL db.idx.fulltext.queryNodes('P', 'word7') YIELD node RETURN node.n", "7"),
        ("CALL db.idx.vector.queryNodes('P', 'v', 1, vecf32([9, 1])) YIELD node RETURN node.n", "9"),
        ("CREATE (:P {n: 5})", "unique constraint violation on node of type P"),
    ] {
        assert_eq!(ask(client, key, text), expected);
    }
}

fn digest(server: &Server) -> String {
    server.client().text("DEBUG DIGEST")
}

#[test]
fn replicas_the_mirror_and_the_files_have_the_same_graphs() {
    let mut primary = Server::shoal(&[&AT_ONCE[..], &["--appendonly", "yes"]].concat());
    // Its own limits do not hold for what its primary sends.
    let mut replica = Server::shoal(&[
        "--graph-query-memory",
        "1",
        "--graph-timeout",
        "1",
        "--cold-dir",
        "cold",
        "--maxmemory",
        "1gb",
    ]);
    let (mirror, mut client) = (Server::shoal(&[]), primary.client());
    fill(&mut client, "before");
    client.ok(&format!("CONFIG SET mirror-target 127.0.0.1:{} mirror-percent 100", mirror.port));
    eventually("the mirror has its copy", || primary.info("mirror_state") == "mirroring");
    replica.replicate(&primary);
    replica.catch_up(&primary);
    fill(&mut client, "after");
    client.ok("MULTI");
    ask(&mut client, "before", "MATCH (p:P) SET p.r = rand()");
    for line in ["GRAPH.COPY before copy", "GRAPH.QUERY copy CREATE()", "EXEC", "GRAPH.QUERY empty RETURN(1)"]
    {
        client.ok(line);
    }
    replica.catch_up(&primary);
    assert_ne!(replica.info("graph_long_queries"), "0", "large changes are made without a lock");
    let expected = digest(&primary);
    eventually("the mirror has everything", || digest(&mirror) == expected);
    primary.kill();
    replica.save_and_restart();
    primary.start_again();
    assert_eq!([digest(&primary), digest(&replica)], [&*expected; 2]);
    assert_is_whole(&mut primary.client(), "copy");
}

#[test]
fn a_graph_moves_with_its_slot_while_it_is_written_and_back_as_a_key() {
    let nodes = Cluster::new().shards(2).replicas_of(1, 1).args(&["--cluster-node-timeout", "15000"]).start();
    let (mut router, slot) =
        (Client::connect(nodes[0].open_router()).expect("it listens"), Slot::of_key(b"b"));
    fill(&mut router, "b");
    ["PEXPIREAT b 4000000000000", "GRAPH.QUERY {b}empty RETURN(1)"]
        .into_iter()
        .for_each(|line| _ = router.ok(line));
    nodes[0].insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes[1].id));
    let mut count = 1501;
    eventually("the slot has moved", || {
        router.ok("GRAPH.QUERY b CREATE({r:rand()})");
        count += 1;
        assert_eq!(router.run("GRAPH.LIST").len(), "b {b}empty".len());
        nodes[1].owns(slot)
    });
    assert!(!nodes[1].server.run("INFO commandstats").contains("restore"), "it has come in pieces");
    crate::verify::assert_equal(&nodes[0]);
    nodes[0].insist(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", nodes[1].id));
    nodes[1].insist(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", nodes[0].id));
    assert_eq!(router.run("PEXPIRETIME b"), "4000000000000");
    nodes[1].insist(&format!("MIGRATE 127.0.0.1 {} b 0 30000", nodes[0].server.port));
    assert!(ask(&mut router, "b", "MATCH (p:P) SET p.moved = true").starts_with("Properties set: 1500"));
    assert_eq!(nodes_in(&mut router, "b"), count.to_string());
    assert_is_whole(&mut router, "b");
}

#[test]
fn graphs_are_imported_backed_up_and_copied_between_shards() {
    let (single, cluster) = (Server::shoal(&[]), crate::router::Cluster::start());
    fill(&mut single.client(), "a");
    let (at, from, mut router) =
        (cluster.nodes[0].address(), format!("127.0.0.1:{}", single.port), cluster.client());
    let folder = single.dir.join("backup").display().to_string();
    cli::succeeds(cli::cluster(&[], &["import", &at, "--from", &from]));
    cli::succeeds(cli::cluster(&[], &["backup", &folder, &at]));
    router.ok("GRAPH.DELETE a");
    cli::succeeds(cli::cluster(&[], &["restore", &folder, &at]));
    assert_eq!(
        [router.run("GRAPH.COPY a c"), router.run("GRAPH.COPY a c")],
        ["OK", "destination key already exists"]
    );
    assert!(["a c", "c a"].contains(&&*router.run("GRAPH.LIST")));
    assert_is_whole(&mut router, "c");
    router.ok("GRAPH.CONFIG SET TIMEOUT_MAX 70000");
    eventually("all nodes have it", || {
        cluster.nodes[2].server.run("GRAPH.CONFIG GET timeout_max") == "TIMEOUT_MAX 70000"
    });
}

#[test]
fn the_import_tool_copies_a_graph_by_queries() {
    let [source, target] = [(); 2].map(|()| Server::shoal(&[]));
    fill(&mut source.client(), "g");
    cli::succeeds(cli::graph(
        &["-p", &target.port.to_string()],
        &["import", &format!("127.0.0.1:{}", source.port)],
    ));
    assert_eq!(target.run("KEYS *"), "g");
    assert_is_whole(&mut target.client(), "g");
}

#[test]
fn a_primary_never_has_both_a_graph_and_a_replica_that_would_drop_it() {
    let mut primary = Server::shoal(&AT_ONCE);
    let follow_as_older = |mut link: Client| {
        link.ok("REPLCONF capa psync2 capa shoal capa series");
        (link.run("PSYNC ? -1"), link)
    };
    let link = follow_as_older(primary.client());
    assert!(primary.run("GRAPH.QUERY g CREATE()").ends_with("upgrade all nodes"));
    drop(link);
    eventually("the replica has left", || primary.run("GRAPH.QUERY g CREATE()").starts_with("Nodes created"));
    primary.save_and_restart();
    assert!(follow_as_older(primary.client()).0.ends_with("upgrade the replica"));
}

#[test]
fn a_graph_is_written_in_its_home_and_read_in_all_regions() {
    let [eu, us, asia] =
        [(); 3].map(|()| Server::shoal(&["--save", "", "--region-home", "g* eu", "--region-causal", "yes"]));
    fill(&mut eu.client(), "g1");
    regions::unite(&[&eu, &us, &asia]);
    regions::wait_for_link(&us, "eu", "online");
    let mut client = us.client();
    fill(&mut client, "g2");
    let mut write = |times| {
        (0..times).for_each(|_| _ = client.ok("GRAPH.QUERY g2 CREATE({r:rand()})"));
        settle(&[&eu, &us, &asia], 2);
        assert_eq!([digest(&us), digest(&asia)], [&*digest(&eu); 2]);
    };
    write(30);
    assert_eq!([nodes_in(&mut asia.client(), "g1"), nodes_in(&mut asia.client(), "g2")], ["1501", "1531"]);
    // The region forgets which version it has, so the next changes do not fit.
    asia.client().ok("DEBUG RELOAD");
    write(1);
    assert!(us.run("GRAPH.QUERY other CREATE()").contains("needs a home"));
}
