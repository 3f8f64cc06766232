//! Scripts that make each shard by itself, and one cluster of them after.

use tests::cluster_node::ClusterNode as Node;
use tests::{Value, wait_for};

/// A cluster of its own: a primary of these slots and its replica.
fn shard(first: usize, last: usize) -> [Node; 2] {
    let nodes = tests::Cluster::new().slots(&[(first, last)]).replicas(1).start();
    nodes.try_into().ok().expect("a primary and its replica")
}

#[test]
fn shards_that_are_clusters_become_one_with_their_data() {
    // Slots of `a` and `b`: 15495 and 3300.
    let (low, high) = (shard(0, 8191), shard(8192, 16383));
    low[0].client().ok("CONFIG SET cluster-require-full-coverage no");
    high[0].client().ok("CONFIG SET cluster-require-full-coverage no");
    wait_for("the first write", || (!low[0].client().call("SET b low").is_error()).then_some(()));
    wait_for("the first write", || (!high[0].client().call("SET a high").is_error()).then_some(()));
    low[1].meet(&high[0]);
    let nodes: Vec<&Node> = low.iter().chain(&high).collect();
    for node in &nodes {
        node.waits_for("cluster_known_nodes", "4");
        node.waits_for("cluster_state", "ok");
    }
    for (node, get, value) in [(&low, "GET b", "low"), (&high, "GET a", "high")] {
        assert_eq!(node[0].client().ok(get).as_text(), Some(value));
        wait_for("the replica goes on", || {
            (node[1].client().info("master_link_status") == "up").then_some(())
        });
        let mut replica = node[1].client();
        replica.ok("READONLY");
        assert_eq!(replica.ok(get).as_text(), Some(value));
    }
    let moved = low[0].client().call("GET a");
    assert!(matches!(&moved, Value::Error(text) if text.starts_with("MOVED 15495 ")), "{moved:?}");

    // As in Redis 8.4, the node that gets slots is asked.
    let mut client = low[0].client();
    for (line, error) in [
        ("IMPORT 0 3", "this node is already the owner of the slot range"),
        ("IMPORT 8000 9000", "slots belong to different source nodes"),
        ("IMPORT 9000 9002 9002 9003", "Slot 9002 specified multiple times"),
        ("IMPORT 9000 9001 7", "wrong number of arguments for 'cluster|migration' command"),
        ("CANCEL ALL NOW", "wrong number of arguments for 'cluster|migration' command"),
    ] {
        let reply = client.call(&format!("CLUSTER MIGRATION {line}"));
        assert_eq!(reply, Value::Error(format!("ERR {error}")), "{line}");
    }
    let id = client.text("CLUSTER MIGRATION IMPORT 15495 15500 15400 15400");
    wait_for("the slot", || (client.call("GET a").as_text() == Some("high")).then_some(()));
    let status = client.ok(&format!("CLUSTER MIGRATION STATUS ID {id}"));
    let fields: Vec<_> = status.as_list().unwrap()[0].as_list().unwrap().iter().map(Value::as_text).collect();
    assert_eq!(fields[..4], [Some("id"), Some(&*id), Some("slots"), Some("15400 15495-15500")]);
    assert_eq!(client.call("CLUSTER MIGRATION STATUS ID x"), Value::Array(Vec::new()));
    assert_eq!(client.call("CLUSTER MIGRATION CANCEL ALL"), Value::Int(0));
}

/// As in Valkey 9.
#[test]
fn a_replica_of_no_one_is_an_empty_primary() {
    let nodes = shard(0, 16383);
    wait_for("the first write", || (!nodes[0].client().call("SET b 1").is_error()).then_some(()));
    wait_for("the replica has it", || (nodes[1].client().call("DBSIZE") == Value::Int(1)).then_some(()));
    let wrong = nodes[1].client().call("CLUSTER REPLICATE NO TWO");
    assert!(matches!(&wrong, Value::Error(text) if text.starts_with("ERR unknown subcommand")), "{wrong:?}");
    nodes[1].client().ok("CLUSTER REPLICATE NO ONE");
    wait_for("its new role", || (nodes[1].client().info("role") == "master").then_some(()));
    assert_eq!(nodes[1].client().call("DBSIZE"), Value::Int(0));
    // Nothing happens to a primary.
    nodes[0].client().ok("CLUSTER REPLICATE NO ONE");
    assert_eq!(nodes[0].client().ok("GET b").as_text(), Some("1"));
    nodes[1].client().ok(&format!("CLUSTER REPLICATE {}", nodes[0].id));
    wait_for("the data again", || (nodes[1].client().call("DBSIZE") == Value::Int(1)).then_some(()));
}

#[test]
fn a_replica_that_leaves_its_shard_drops_its_copy_from_the_append_only_file() {
    for command in ["CLUSTER REPLICATE NO ONE", "CLUSTER RESET"] {
        let mut nodes = tests::Cluster::new().replicas(1).args(&["--appendonly", "yes"]).start();
        wait_for("the first write", || (!nodes[0].client().call("SET b 1").is_error()).then_some(()));
        nodes[1].server.catch_up(&nodes[0].server);
        nodes[1].client().ok(command);
        // Without the other node it gets no lease, and so deletes no keys of foreign slots.
        nodes[0].server.kill();
        nodes[1].server.shut_down("");
        nodes[1].server.start_again();
        assert_eq!(nodes[1].server.run("DBSIZE"), "0", "{command}");
    }
}
