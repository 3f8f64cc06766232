//! `cluster-secret` is set, changed and removed while a cluster serves.

use crate::shared_users::PATIENT;
use std::sync::atomic::{AtomicUsize, Ordering};
use tests::cluster_node::ClusterNode as Node;
use tests::{Cluster, eventually};

/// `cluster-secret` and `cluster-secret-also`, as the manual has them: set, changed, removed.
const STEPS: [(&str, &str); 7] =
    [("", "one"), ("one", ""), ("one", "two"), ("two", "one"), ("two", ""), ("", "two"), ("", "")];
const REFUSED: &str = "fit neither cluster-secret nor cluster-secret-also";

fn set(node: &Node, (secret, also): (&str, &str)) {
    node.client().ok(&format!("CONFIG SET cluster-secret {secret} cluster-secret-also {also}"));
}

/// Each node hears each other one, and none has refused a packet.
fn all_hear_each_other(nodes: &[Node]) {
    static ROUND: AtomicUsize = AtomicUsize::new(0);
    let channel = ROUND.fetch_add(1, Ordering::Relaxed);
    let mut listeners: Vec<_> = nodes.iter().map(Node::client).collect();
    listeners.iter_mut().for_each(|listener| _ = listener.ok(&format!("SUBSCRIBE {channel}")));
    for node in nodes {
        for listener in &mut listeners {
            // The first message after a restart may be lost with the old link.
            eventually("a message crosses the bus", || {
                node.client().ok(&format!("PUBLISH {channel} {}", node.id));
                listener.send(&["PING"]).unwrap();
                let heard = std::iter::repeat_with(|| listener.receive_text())
                    .take_while(|text| !text.starts_with("pong"));
                heard.filter(|text| text.ends_with(&node.id)).count() > 0
            });
        }
    }
    nodes.iter().for_each(|node| assert!(!node.server.log().contains(REFUSED), "{}", node.server.log()));
}

#[test]
fn by_config_set() {
    let nodes = Cluster::new().witnesses(2).args(&PATIENT).start();
    for step in STEPS {
        for node in &nodes {
            set(node, step);
            all_hear_each_other(&nodes);
            nodes[0].client().ok("INCR served");
        }
    }
}

#[test]
fn by_restarts() {
    let mut nodes = Cluster::new().shards(2).start();
    for (secret, also) in STEPS {
        for i in 0..nodes.len() {
            let bus = nodes[i].bus_port.to_string();
            nodes[i].server.shut_down("NOSAVE NOW");
            let cluster = ["--cluster-enabled", "yes", "--cluster-port", &bus, "--workers", "1"];
            nodes[i].server.restart(
                &[&cluster[..], &["--cluster-secret", secret, "--cluster-secret-also", also]].concat(),
            );
            all_hear_each_other(&nodes);
        }
    }
}

#[test]
fn open_links_are_held_to_a_new_secret() {
    for theirs in ["", "old"] {
        let nodes = Cluster::new().shards(2).args(&["--cluster-secret", theirs]).start();
        set(&nodes[0], ("new", "other"));
        eventually("the other node is refused", || nodes[0].server.log().contains(REFUSED));
    }
}

#[test]
fn nodes_with_a_secret_need_no_masterauth() {
    let nodes = Cluster::new().shards(2).replicas_of(1, 1).args(&["--cluster-secret", "one"]).start();
    let (port, mut operators) = (nodes[0].open_router(), Vec::from_iter(nodes.iter().map(Node::client)));
    for operator in &mut operators {
        operator.ok("CONFIG SET requirepass new");
        operator.ok("CLIENT KILL TYPE replica");
    }
    let mut client = tests::Client::connect(port).unwrap();
    let forged = format!("\0shoal-node 1\0{}new", "x".repeat(32));
    assert!(client.try_call(&["AUTH", "default", &forged]).unwrap().is_error());
    client.ok("AUTH new");
    client.ok("FT.CREATE books SCHEMA title TEXT");
    client.ok("HSET a title Emma");
    assert_eq!(client.run("FT.SEARCH books Emma NOCONTENT"), "1 a");
    eventually("the replica has logged in", || operators[2].run("DBSIZE") == "1");
    let slot = proto::Slot::of_key(b"a");
    operators[1].ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes[0].id));
    eventually("the slot has moved", || operators[0].run("HGET a title") == "Emma");
}

#[test]
fn a_message_that_waits_while_the_secret_changes_arrives() {
    let nodes = Cluster::new()
        .witnesses(1)
        .args(&["--cluster-secret", "one", "--cluster-node-timeout", "60000"])
        .start();
    let mut listener = nodes[1].client();
    listener.ok("SUBSCRIBE news");
    set(&nodes[1], ("two", ""));
    nodes[0].client().ok("PUBLISH news meanwhile");
    eventually("a frame is refused", || nodes[1].server.log().contains(REFUSED));
    set(&nodes[0], ("two", ""));
    assert_eq!(listener.receive_text(), "message news meanwhile");
}
