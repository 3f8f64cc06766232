//! With `durability in-sync` a transaction over several shards is whole or absent after a failure. The tests speak as a router does, so that
//! they can stop between two of its steps. The first shard has the key `b` and decides, and the second has `a`.

use tests::cluster_node::ClusterNode;
use tests::{Client, Cluster, eventually};

const ID: &str = "one";

/// Two primaries, then their replicas, then a witness.
fn cluster() -> Vec<ClusterNode> {
    let nodes = Cluster::new()
        .shards(2)
        .replicas(1)
        .witnesses(1)
        .args(&["--durability", "in-sync", "--appendonly", "yes"])
        .start();
    nodes.iter().for_each(|node| node.waits_for("cluster_feature_level", "10"));
    for (node, key) in nodes.iter().zip(["b", "a"]) {
        eventually("the replica is in sync", || node.client().info("in_sync_copies") == "2");
        node.insist(&format!("SET {key} 100"));
    }
    nodes
}

/// A link on which a part is held.
fn holding(node: &ClusterNode, part: &str) -> Client {
    let mut link = node.client();
    for line in
        ["CLUSTER ROUTE default 2", "MULTI", part, "CLUSTER HOP HOLD", &format!("CLUSTER HOP OPEN {ID}")]
    {
        link.ok(line);
    }
    link
}

/// The links to both shards, after the second has prepared its part of a transfer.
fn prepared(nodes: &[ClusterNode]) -> [Client; 2] {
    let [decider, mut other] = [holding(&nodes[0], "DECRBY b 30"), holding(&nodes[1], "INCRBY a 30")];
    other.ok(&format!("CLUSTER HOP PREPARE {}", nodes[0].client().text("CLUSTER MYSHARDID")));
    [decider, other]
}

fn commit(nodes: &[ClusterNode], decider: &mut Client) {
    decider.ok(&format!("CLUSTER HOP DECIDE {}", nodes[1].client().text("CLUSTER MYSHARDID")));
    assert_eq!(decider.run("EXEC"), "70");
}

/// The first value that a node gives.
fn value(node: &ClusterNode, key: &str) -> String {
    tests::wait_for("the node to serve", || {
        node.client().call(&format!("GET {key}")).as_text().map(String::from)
    })
}

fn outcome(node: &ClusterNode) -> String {
    let mut link = node.client();
    link.ok("CLUSTER ROUTE default 2");
    link.run(&format!("CLUSTER HOP OUTCOME {ID}"))
}

#[test]
fn a_part_is_dropped_if_the_router_goes_before_the_decision() {
    let nodes = cluster();
    drop(prepared(&nodes));
    assert_eq!([value(&nodes[0], "b"), value(&nodes[1], "a")], ["100", "100"]);
}

#[test]
fn a_part_is_run_if_the_router_goes_after_the_decision_which_is_then_forgotten() {
    let nodes = cluster();
    let [mut decider, other] = prepared(&nodes);
    commit(&nodes, &mut decider);
    drop((decider, other));
    assert_eq!([value(&nodes[0], "b"), value(&nodes[1], "a")], ["70", "130"]);
    eventually("it is forgotten", || outcome(&nodes[0]) == "NONE");
}

#[test]
fn the_successor_of_a_shard_that_has_prepared_runs_its_part_before_it_serves() {
    let mut nodes = cluster();
    let [mut decider, _other] = prepared(&nodes);
    commit(&nodes, &mut decider);
    nodes[1].server.kill();
    assert_eq!([value(&nodes[0], "b"), value(&nodes[3], "a")], ["70", "130"]);
}

#[test]
fn the_successor_of_the_shard_that_decides_knows_the_decision() {
    for (is_committed, expected) in [(true, ["70", "130"]), (false, ["100", "100"])] {
        let mut nodes = cluster();
        let [mut decider, other] = prepared(&nodes);
        if is_committed {
            commit(&nodes, &mut decider);
        }
        nodes[0].server.kill();
        drop(other);
        assert_eq!([value(&nodes[2], "b"), value(&nodes[1], "a")], expected);
    }
}

#[test]
fn a_part_that_runs_below_min_in_sync_is_not_acknowledged() {
    let nodes = cluster();
    let [mut decider, mut other] = prepared(&nodes);
    commit(&nodes, &mut decider);
    nodes[1].client().ok("CONFIG SET min-in-sync 3");
    eventually("writes are refused", || nodes[1].server.run("SET d 1").starts_with("NOREPLICAS"));
    assert!(other.try_call(&["EXEC"]).is_err());
    assert_eq!([value(&nodes[0], "b"), value(&nodes[1], "a")], ["70", "130"]);
}

#[test]
fn a_snapshot_has_the_parts_that_are_prepared() {
    let nodes = cluster();
    let [mut decider, mut other] = prepared(&nodes);
    commit(&nodes, &mut decider);
    other.ok("CLUSTER HOP KEEP");
    nodes[1].client().ok("SAVE");
    let file = std::fs::read(nodes[1].server.dir.join("dump.rdb")).expect("the snapshot");
    assert!(file.windows(17).any(|name| name == b"shoal-transaction"));
    nodes[1].client().ok("DEBUG RELOAD NOSAVE");
    drop(other);
    assert_eq!(value(&nodes[1], "a"), "130");
}

#[test]
fn a_router_takes_these_steps() {
    let nodes = cluster();
    let mut client = Client::connect(nodes[4].open_router()).expect("the router listens");
    assert_eq!(["MULTI", "DECRBY b 30", "INCRBY a 30", "EXEC"].map(|line| client.run(line))[3], "70 130");
    assert_eq!([client.run("RENAME a b"), client.run("MGET b"), client.run("EXISTS a")], ["OK", "130", "0"]);
    let logs = Vec::from_iter(
        nodes[..2].iter().map(|node| std::fs::read(node.server.log_file(".incr.aof")).expect("the file")),
    );
    let count = |word: &[u8]| {
        logs.iter().map(|log| log.windows(word.len()).filter(|text| *text == word).count()).sum::<usize>()
    };
    assert_eq!([count(b"prepared"), count(b"committed")], [2, 2]);
}

/// A prepared part that waits for a deciding shard, at which the transaction stays open while the result lives.
fn undecided(nodes: &[ClusterNode]) -> impl FnMut() + use<> {
    let [mut decider, other] = prepared(nodes);
    drop(other);
    move || assert_eq!(decider.text("CLUSTER HOP KEEP"), "HELD")
}

#[test]
fn a_client_that_waits_for_a_held_slot_holds_up_no_other_and_no_longer_than_router_hold() {
    let nodes = cluster();
    let ports = [4, 1].map(|at| nodes[at].open_router());
    let mut keep_open = undecided(&nodes);
    for port in ports {
        let [mut waiting, mut other] =
            [port; 2].map(|port| Client::connect(port).expect("the router listens"));
        waiting.send_raw(b"GET a\r\nSET a 0\r\n").expect("sent");
        // The key `d` is of the same shard.
        eventually("it has waited for long enough", || {
            keep_open();
            assert_eq!(other.run("EXISTS d"), "0");
            waiting.has_reply()
        });
        assert!(waiting.receive_text().starts_with("TRYAGAIN"));
        eventually("so has its next command", || (keep_open(), waiting.has_reply()).1);
        assert!(waiting.receive_text().starts_with("TRYAGAIN"));
    }
    drop(keep_open);
    assert_eq!(value(&nodes[1], "a"), "100");
}

#[test]
fn flushall_waits_for_a_part_that_is_held() {
    let nodes = cluster();
    let ([mut decider, mut other], mut client) = (prepared(&nodes), nodes[1].client());
    client.send(&["FLUSHALL"]).expect("sent");
    commit(&nodes, &mut decider);
    assert_eq!((other.run("EXEC"), client.receive_text()), ("130".into(), "OK".into()));
    assert_eq!(client.run("EXISTS a"), "0");
}

#[test]
fn a_part_is_dropped_when_an_operator_gives_up_the_shard_that_decides() {
    let mut nodes = cluster();
    nodes[1].waits_for("cluster_voters", "5");
    let links = prepared(&nodes);
    nodes[2].server.kill();
    nodes[0].server.kill();
    drop(links);
    tests::cli::succeeds(tests::cli::cluster(&[], &["fix", &nodes[1].address(), "--yes"]));
    assert_eq!(value(&nodes[1], "a"), "100");
}
