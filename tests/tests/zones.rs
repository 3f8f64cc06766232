//! Nodes say where they stand, and a cluster is spread over zones.

use std::process::Command;
use tests::Value;
use tests::cluster_node::ClusterNode as Node;
use tests::server::shoal_cli_binary;

fn zone_of(node: &Node) -> String {
    node.client().info("availability_zone")
}

#[test]
fn the_loss_of_a_zone_leaves_every_slot_served() {
    let mut nodes: Vec<Node> = (0..9).map(|_| Node::start("")).collect();
    for (i, node) in nodes.iter().enumerate() {
        node.client().ok(&format!("CONFIG SET availability-zone region/{}", i / 3));
    }
    let at: Vec<String> = nodes.iter().map(Node::address).collect();
    let mut create = Command::new(shoal_cli_binary());
    create.args(["cluster", "create", "--replicas", "2", "--yes"]).args(&at);
    let output = create.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    // All three primaries stand in the first zone, so each has its replicas in the others.
    nodes[8].waits_for("cluster_can_lose_a_zone", "yes");
    nodes[8].waits_for("cluster_zones", "3");
    nodes[8].waits_for("cluster_replicas_missing", "0");
    nodes[8].waits_for("cluster_shards_in_one_zone", "0");
    nodes.drain(..3);
    for node in &nodes {
        node.waits_for("cluster_state", "ok");
    }
    nodes[0].waits_for("cluster_replicas_missing", "3");
    assert_eq!(zone_of(&nodes[0]), "region/1");
    let hello = nodes[0].client().ok("HELLO 2");
    let fields: Vec<_> = hello.as_list().expect("pairs").iter().filter_map(Value::as_text).collect();
    assert_eq!(fields[fields.len() - 2..], ["availability_zone", "region/1"]);
}

#[test]
fn shards_whose_copies_share_a_zone_are_counted() {
    let nodes: Vec<Node> = (0..6).map(|_| Node::start("")).collect();
    let mut create = Command::new(shoal_cli_binary());
    create.args(["cluster", "create", "--replicas", "1", "--yes"]).args(nodes.iter().map(Node::address));
    let output = create.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    nodes[0].waits_for("cluster_shards_in_one_zone", "0");
    nodes[0].waits_for("cluster_my_slots", "5461");
    nodes[5].waits_for("cluster_my_slots", "0");
    nodes.iter().for_each(|node| _ = node.client().ok("CONFIG SET availability-zone region/a"));
    nodes[0].waits_for("cluster_shards_in_one_zone", "3");
    nodes[5].client().ok("CONFIG SET availability-zone region/b");
    nodes[0].waits_for("cluster_shards_in_one_zone", "2");
}
