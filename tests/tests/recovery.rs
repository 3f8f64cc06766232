//! Nodes that come back slowly, late, or from restored files, and which copy their shard keeps.

use tests::client::flat;
use tests::cluster_node::ClusterNode;
use tests::{Cluster, cli, eventually, wait_for};

/// A primary with 1,000 keys, a replica that has saved them, and a witness.
fn saved_at_the_replica() -> Vec<ClusterNode> {
    let nodes = Cluster::new().replicas(1).witnesses(1).start();
    nodes[0].client().ok(&(0..1000).fold("MSET".to_string(), |line, n| format!("{line} {{k}}{n} paid")));
    nodes[1].server.catch_up(&nodes[0].server);
    nodes[1].client().ok("SAVE");
    nodes
}

fn explained(node: &ClusterNode) -> String {
    node.server.run("CLUSTER EXPLAIN")
}

fn in_sync(more: &[&str]) -> Vec<ClusterNode> {
    let args = [&["--durability", "in-sync-fsync", "--appendonly", "yes"], more].concat();
    let nodes = Cluster::new().replicas(1).witnesses(1).args(&args).start();
    eventually("both copies are in sync", || nodes[0].server.info("in_sync_copies") == "2");
    nodes
}

#[test]
fn a_replica_that_loads_votes_and_its_empty_primary_waits_for_it() {
    let mut nodes = saved_at_the_replica();
    for node in nodes.iter_mut().rev() {
        node.server.kill();
    }
    nodes[1].server.launch_again(&["--key-load-delay", "100000"]);
    nodes[0].start_again();
    eventually("two voters agree to wait", || explained(&nodes[0]).contains("are being loaded at"));
    nodes[1].client().ok("CONFIG SET key-load-delay 0");
    eventually("the replica serves", || nodes[1].server.run("GET {k}999") == "paid");
    eventually("both have the keys", || nodes[0].server.run("DBSIZE") == "1000");
}

#[test]
fn a_replica_that_returns_too_late_saves_its_keys_before_it_syncs() {
    let mut nodes = saved_at_the_replica();
    nodes[1].server.kill();
    nodes[0].restart();
    nodes[0].insist("SET {k}0 newer");
    nodes[1].start_again();
    eventually("it has synced", || nodes[1].server.run("DBSIZE") == "1");
    let file = nodes[1].server.files().into_iter().find(|name| name.starts_with("kept-")).expect("a file");
    eventually("all nodes name it", || nodes[2].server.run("CLUSTER HISTORY").contains(&file));
    let path = nodes[1].server.dir.join(file);
    cli::succeeds(cli::cluster(&[], &["restore", path.to_str().unwrap(), &nodes[1].address(), "--keep"]));
    assert_eq!(nodes[0].server.run("MGET {k}0 {k}999"), "newer paid");
}

#[test]
fn a_replica_that_is_missed_below_min_in_sync_may_take_over_until_a_client_sees_more() {
    for is_read in [false, true] {
        // A write is admitted for one second after the replica's end.
        let mut nodes = in_sync(&["--min-in-sync", "2", "--cluster-node-timeout", "4000"]);
        nodes[0].insist("SET order paid");
        nodes[1].server.kill();
        let reply = nodes[0].client().try_call(&["SET", "order", "unconfirmed"]);
        assert!(!reply.is_ok_and(|reply| !reply.is_error()));
        assert!(nodes[0].server.run("SET other 1").starts_with("NOREPLICAS"));
        let is_shown = is_read && nodes[0].server.run("GET order") == "unconfirmed";
        nodes[0].server.kill();
        nodes[1].start_again();
        match is_shown {
            true => nodes[1].waits_for("cluster_unserved_shards", "1"),
            false => eventually("the replica serves", || nodes[1].server.run("GET order") == "paid"),
        }
    }
}

#[test]
fn a_node_with_restored_files_waits_for_the_better_copy_and_then_counts_again() {
    let mut nodes = in_sync(&[]);
    nodes[0].client().ok("SET order paid");
    for node in nodes.iter_mut().rev() {
        node.server.kill();
    }
    nodes[2].start_again();
    nodes[1].server.launch_again(&["--cluster-restored", "today"]);
    eventually("its vote does not count", || explained(&nodes[1]).contains("no-majority"));
    nodes[0].start_again();
    let is_whole = |node: &ClusterNode| explained(node).contains("Nothing is wrong");
    eventually("it votes and is in sync", || nodes.iter().all(is_whole));
    assert_eq!(nodes[0].server.info("role"), "master");
    nodes[0].server.kill();
    eventually("it takes over", || nodes[1].server.run("GET order") == "paid");
    nodes[1].restart();
    assert!(nodes[1].server.log().contains("cluster-restored is ignored"));
    eventually("it still votes", || nodes[1].server.run("GET order") == "paid");
}

#[test]
fn a_replica_takes_the_epoch_of_a_new_primary_when_it_has_the_writes_before_that_term() {
    let nodes = Cluster::new().replicas(2).args(&["--cluster-node-timeout", "15000"]).start();
    let epoch = || {
        // The control loop answers this, so it has looked at the link.
        explained(&nodes[2]);
        let line = std::fs::read_to_string(nodes[2].server.dir.join("nodes.conf.stream")).unwrap();
        line.split(' ').next().unwrap().to_string()
    };
    let mut lagging = nodes[2].client();
    lagging.ok("CONFIG SET masteruser nobody masterauth wrong");
    let before = epoch();
    lagging.ok("CLIENT KILL TYPE master");
    nodes[0].client().ok("SET order paid");
    nodes[1].client().ok("CLUSTER FAILOVER");
    eventually("it knows the new primary", || {
        lagging.info("master_port") == nodes[1].server.port.to_string()
    });
    lagging.ok("CLIENT PAUSE 600000 WRITE");
    lagging.ok("CONFIG SET masteruser default");
    eventually("its link is up", || lagging.info("master_link_status") == "up");
    assert_eq!([epoch(), epoch()], [&*before; 2]);
    lagging.ok("CLIENT UNPAUSE");
    eventually("it has caught up", || epoch() != before);
}

#[test]
fn a_takeover_after_all_nodes_were_restored_leaves_the_shard_to_its_best_copy() {
    let mut nodes = saved_at_the_replica();
    for node in nodes.iter_mut().rev() {
        node.server.kill();
    }
    for node in &mut nodes {
        node.server.launch_again(&["--cluster-restored", "today"]);
    }
    eventually("the cause is named", || explained(&nodes[0]).contains("0 of 3 votes count"));
    nodes[0].client().ok("CLUSTER FAILOVER TAKEOVER");
    eventually("the replica serves", || nodes[1].server.run("GET {k}999") == "paid");
}

/// A primary and a replica with append-only files and `repl-diskless-load`, and a witness. The replica's link is down.
fn diskless_and_disconnected() -> Vec<ClusterNode> {
    let args = ["--appendonly", "yes", "--repl-diskless-load", "swapdb"];
    let nodes = Cluster::new().replicas(1).witnesses(1).args(&args).start();
    let mut client = nodes[0].client();
    client.ok("SET order open");
    assert_eq!(client.run("WAITAOF 1 1 0"), "1 1");
    nodes[1].client().ok("CONFIG SET masteruser nobody masterauth wrong");
    nodes[1].client().ok("CLIENT KILL TYPE master");
    nodes
}

/// The value of `order` after all nodes have crashed. No decision is possible until both copies are back.
fn order_after_a_power_cut(nodes: &mut [ClusterNode]) -> String {
    for node in nodes.iter_mut().rev() {
        node.server.kill();
    }
    for node in nodes.iter_mut() {
        node.start_again();
    }
    let read = |node: &ClusterNode| Some(node.client().call("GET order")).filter(|reply| !reply.is_error());
    flat(&wait_for("a primary", || nodes.iter().find_map(read)))
}

#[test]
fn a_primary_whose_files_are_older_than_its_diskless_sync_is_replaced_after_a_power_cut() {
    let mut nodes = diskless_and_disconnected();
    let (mut first, mut second) = (nodes[0].client(), nodes[1].client());
    first.ok("SET order paid");
    first.ok("WAITAOF 1 0 0");
    first.ok("DEBUG CHANGE-REPL-ID");
    second.ok("CONFIG SET masteruser default rdb-key-save-delay 100000000");
    nodes[1].waits_for_its_primary();
    nodes[1].insist("CLUSTER FAILOVER");
    eventually("they have changed roles", || first.run("INFO replication").contains("link_status:up"));
    assert_eq!(second.info("aof_rewrite_in_progress"), "1");
    assert_eq!(order_after_a_power_cut(&mut nodes), "paid");
}

#[test]
fn the_longer_file_of_a_former_primary_does_not_count_as_its_diskless_sync() {
    let mut nodes = diskless_and_disconnected();
    let mut first = nodes[0].client();
    first.ok(&format!("SET order {}", "x".repeat(10_000)));
    first.ok("DEL order");
    first.ok("WAITAOF 1 0 0");
    nodes[0].server.kill();
    eventually("the replica serves", || nodes[1].server.run("GET order") == "open");
    let mut second = nodes[1].client();
    second.ok("SET order paid");
    second.ok("WAITAOF 1 0 0");
    // It has no keys, so that it saves its own copy at once, and only the base after the sync takes long.
    nodes[0].server.launch_again(&["--rdb-key-save-delay", "100000000"]);
    eventually("it has synced", || nodes[0].server.run("INFO replication").contains("link_status:up"));
    // The control loop answers this, so it has ended a turn since the link is up.
    for _ in 0..2 {
        explained(&nodes[0]);
    }
    assert_eq!(nodes[0].server.info("aof_rewrite_in_progress"), "1");
    assert_eq!(order_after_a_power_cut(&mut nodes), "paid");
}
