//! Whoever has something standing at a node is told when the node does not serve it any more: waits, caches, channels.

use tests::cluster_node::ClusterNode as Node;
use tests::{Client, Server, Value, wait_for};

fn texts(value: &Value) -> Vec<String> {
    let parts = value.as_list().unwrap_or_default();
    parts.iter().map(|v| v.as_text().map_or_else(|| format!("{v:?}"), str::to_string)).collect()
}

#[test]
fn clients_that_wait_are_told_that_a_primary_became_a_replica() {
    let server = Server::start(&["--workers", "2"]);
    let mut admin = server.client();
    for command in ["BLPOP q 0", "BZPOPMIN z 0", "XREAD BLOCK 0 STREAMS s $", "WAIT 1 0"] {
        let mut waiter = server.client();
        waiter.send(&command.split(' ').collect::<Vec<_>>()).expect("it serves");
        wait_for("a blocked client", || admin.info("blocked_clients").starts_with('1').then_some(()));
        admin.ok("REPLICAOF 127.0.0.1 1");
        let told = waiter.receive().expect("it is told");
        let is_reason = |e: &String| e.starts_with("UNBLOCKED") && e.contains("instance state changed");
        assert!(matches!(&told, Value::Error(e) if is_reason(e)), "{command}: {told:?}");
        assert!(waiter.receive().is_err(), "{command}: it looks for the new primary");
        admin.ok("REPLICAOF NO ONE");
    }
}

#[test]
fn migrate_tells_caches_and_listeners() {
    let (source, target) = (Server::start(&["--notify-keyspace-events", "KEA"]), Server::start(&[]));
    let (mut client, mut cache, mut listener) = (source.client(), source.client(), source.client());
    client.ok("SET x 1");
    cache.ok("HELLO 3");
    cache.ok("CLIENT TRACKING ON");
    cache.ok("GET x");
    listener.ok("SUBSCRIBE __keyevent@0__:del");
    client.ok(&format!("MIGRATE 127.0.0.1 {} x 0 5000", target.port));
    let told = cache.receive().expect("it is told");
    let is_invalidate = |parts: &[Value]| parts[0].as_text() == Some("invalidate");
    assert!(matches!(&told, Value::Push(parts) if is_invalidate(parts)), "{told:?}");
    assert_eq!(texts(&listener.receive().expect("it is told")), ["message", "__keyevent@0__:del", "x"]);
}

/// CLUSTER DELSLOTS stands for all ways in which a slot leaves: each is a change of the topology.
#[test]
fn listeners_of_a_shard_channel_are_told_that_its_slot_left() {
    let server = Server::start(&[
        "--cluster-enabled",
        "yes",
        "--cluster-port",
        &tests::server::free_port().to_string(),
    ]);
    let mut admin = server.client();
    admin.ok("CLUSTER ADDSLOTSRANGE 0 16383");
    let mut listener = server.client();
    let subscribed =
        |client: &mut Client| client.try_call(&["SSUBSCRIBE", "news"]).ok().filter(|v| !v.is_error());
    wait_for("the slots to be served", || subscribed(&mut listener));
    let slot = admin.ok("CLUSTER KEYSLOT news").as_int().expect("a number");
    admin.ok(&format!("CLUSTER DELSLOTS {slot}"));
    let told = listener.receive().expect("it is told");
    assert_eq!(texts(&told)[..2], ["sunsubscribe", "news"]);
    assert_eq!(told.as_list().and_then(|parts| parts[2].as_int()), Some(0));
    // It is an ordinary connection again.
    assert_eq!(listener.call("PING").as_text(), Some("PONG"));
}

/// What clients may have standing at a node, each on a key or a channel of slot 0.
struct Standing {
    waits: Client,
    watches: Client,
    caches: Client,
    listens: Client,
}

/// Names of slot 0.
const KEY: &str = "{fHh}";

impl Standing {
    fn at(node: &Node) -> Standing {
        let client = || node.client();
        let (mut waits, mut watches, mut caches, mut listens) = (client(), client(), client(), client());
        watches.ok(&format!("SET {KEY} 1"));
        let blocked = || node.client().info("blocked_clients").starts_with('1').then_some(());
        waits.send(&["BLPOP", &format!("{KEY}list"), "0"]).expect("it serves");
        wait_for("a blocked client", blocked);
        watches.ok(&format!("WATCH {KEY}"));
        watches.ok("MULTI");
        watches.ok(&format!("INCR {KEY}"));
        caches.ok("HELLO 3");
        caches.ok("CLIENT TRACKING ON");
        caches.ok(&format!("GET {KEY}"));
        listens.ok(&format!("SSUBSCRIBE {KEY}"));
        Standing { waits, watches, caches, listens }
    }
    /// Its EXEC does nothing here, and says where the key is.
    fn transaction_is_redirected(&mut self, to: &Node) {
        let told = self.watches.call("EXEC");
        assert!(matches!(&told, Value::Error(text) if text.ends_with(&to.address())), "{told:?}");
    }
}

fn is_push(value: &Value, kind: &str) -> bool {
    matches!(value, Value::Push(parts) if parts[0].as_text() == Some(kind))
}

fn primaries() -> Vec<Node> {
    let nodes: Vec<Node> = (0..3).map(|_| Node::start("")).collect();
    nodes[0].client().ok("CLUSTER ADDSLOTSRANGE 0 8000");
    nodes[1].client().ok("CLUSTER ADDSLOTSRANGE 8001 16383");
    nodes[1..].iter().for_each(|node| node.meet(&nodes[0]));
    nodes.iter().for_each(|node| node.waits_for("cluster_state", "ok"));
    nodes
}

#[test]
fn who_has_something_standing_is_told_that_the_slot_moved() {
    let nodes = primaries();
    let mut standing = Standing::at(&nodes[0]);
    let moved = format!("MOVED 0 {}", nodes[1].address());
    nodes[0].client().ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {}", nodes[1].id));
    assert_eq!(standing.waits.receive().expect("it is told"), Value::Error(moved));
    standing.transaction_is_redirected(&nodes[1]);
    assert!(is_push(&standing.caches.receive().expect("it is told"), "invalidate"));
    assert_eq!(texts(&standing.listens.receive().expect("it is told"))[..2], ["sunsubscribe", KEY]);
}

#[test]
fn who_has_something_standing_is_told_that_the_primary_is_another() {
    let nodes = primaries();
    let follow = format!("CLUSTER REPLICATE {}", nodes[0].id);
    wait_for("REPLICATE", || (!nodes[2].client().call(&follow).is_error()).then_some(()));
    wait_for("a replica", || (nodes[2].client().info("master_link_status") == "up").then_some(()));
    let mut standing = Standing::at(&nodes[0]);
    nodes[2].client().ok("CLUSTER FAILOVER");
    let told = standing.waits.receive().expect("it is told");
    let heir = format!(":{}", nodes[2].server.port);
    assert!(
        matches!(&told, Value::Error(text) if text.starts_with("MOVED") && text.ends_with(&heir)),
        "{told:?}"
    );
    standing.transaction_is_redirected(&nodes[2]);
    // Copies and messages come here from the new primary.
    wait_for("the new primary", || {
        let mut client = nodes[2].client();
        client.call(&format!("SET {KEY} 2")).as_text().filter(|text| *text == "OK").map(|_| ())
    });
    assert!(is_push(&standing.caches.receive().expect("it is told"), "invalidate"));
    nodes[2].client().ok(&format!("SPUBLISH {KEY} news"));
    assert_eq!(texts(&standing.listens.receive().expect("it is told")), ["smessage", KEY, "news"]);
}
