//! The router when a connection between nodes breaks, lags or leads to another server. Of two shards the first has `b`, and the second `a`.

use std::time::Duration;
use tests::cluster_node::ClusterNode;
use tests::relay::Relay;
use tests::{Client, Cluster, eventually, eventually_or};

/// Has `other` look for the client port of `node` at `port`.
fn announce(node: &ClusterNode, port: u16, other: &ClusterNode) {
    node.client().ok(&format!("CONFIG SET cluster-announce-port {port}"));
    eventually("the port is known", || other.client().text("CLUSTER NODES").contains(&format!(":{port}@")));
}

/// Breaks the connection on which RENAME sends a value to the other shard. `expected`: MGET of the old and the new name.
fn rename_over_a_broken_connection(source_decides: bool, expected: &str) {
    let nodes = Cluster::new().shards(2).start();
    // The shard with the lower id decides, and ids are random.
    let mut shards = [(&nodes[0], "b"), (&nodes[1], "a")];
    shards.sort_by_key(|(node, _)| node.client().text("CLUSTER MYSHARDID"));
    if !source_decides {
        shards.reverse();
    }
    let [(source, old), (target, new)] = shards;
    source.waits_for("cluster_feature_level", "10");
    let relay = Relay::start(target.server.port, Duration::ZERO);
    announce(target, relay.port, source);
    let router = source.open_router();
    let mut client = Client::connect(router).unwrap();
    client.ok(&format!("SET {old} the-only-copy"));
    relay.break_at(b"the-only-copy", 1);
    // The client may be disconnected.
    _ = client.try_call(&["RENAME", old, new]);
    let values = || Client::connect(router).unwrap().run(&format!("MGET {old} {new}"));
    eventually_or("the value has the expected name", || values() == expected, values);
}

#[test]
fn rename_over_two_shards_is_repeated_when_a_connection_breaks_before_the_decision() {
    rename_over_a_broken_connection(true, "(nil) the-only-copy");
}

#[test]
fn rename_over_two_shards_changes_nothing_when_the_decision_does_not_arrive() {
    rename_over_a_broken_connection(false, "the-only-copy (nil)");
}

#[test]
fn no_write_goes_to_another_cluster_at_the_address_of_a_node() {
    let nodes = Cluster::new().shards(2).args(&["--router-hold", "300"]).start();
    let stranger = Cluster::new().start().remove(0);
    announce(&nodes[1], stranger.server.port, &nodes[0]);
    let reply = Client::connect(nodes[0].open_router()).unwrap().run("SET a paid");
    assert!(reply.starts_with("CLUSTERDOWN"), "{reply}");
    assert_eq!(stranger.server.run("DBSIZE"), "0");
}

#[test]
fn a_replica_that_lags_answers_reads_only_after_readonly_and_before_watch() {
    let nodes = Cluster::new().replicas(1).witnesses(1).args(&["--port-face", "plain"]).start();
    let (primary, replica) = (&nodes[0].server, &nodes[1].server);
    nodes[0].insist("SET stock 1");
    replica.catch_up(primary);
    // Replication stops, and the router's links still work.
    let relay = Relay::start(primary.port, Duration::ZERO);
    relay.break_at(b"PSYNC", usize::MAX);
    announce(&nodes[0], relay.port, &nodes[1]);
    eventually("the replica goes through the relay", || {
        replica.info("master_port") == relay.port.to_string() && primary.info("connected_slaves") == "0"
    });
    nodes[0].insist("SET stock 2");
    let mut client = replica.client();
    assert_eq!(client.run("GET stock"), "2");
    client.ok("READONLY");
    assert_eq!(client.run("GET stock"), "1");
    client.send_raw(b"WATCH stock\r\nGET stock\r\n").unwrap();
    assert_eq!([client.receive_text(), client.receive_text()], ["OK", "2"]);
}

#[test]
fn the_output_limit_of_clients_does_not_end_the_link_of_a_router() {
    let nodes = tests::Cluster::new().shards(2).start();
    let mut client = tests::Client::connect(nodes[0].open_router()).unwrap();
    client.ok("SETRANGE a 20000000 x");
    nodes[1].client().try_call(&["CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0"]).unwrap();
    assert_eq!(client.ok("GET a").as_bytes().map(<[u8]>::len), Some(20_000_001));
    assert!(nodes[1].client().try_call(&["GET", "a"]).is_err());
}
