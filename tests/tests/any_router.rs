//! A client gets the same answer at each router, whichever node has its cursor, its other connections or its keys.

use crate::one_server::Routers;
use std::collections::BTreeSet;
use tests::client::flat;
use tests::{Client, Cluster, Value, eventually};

/// Node 0 has the key `b`, and node 1 has `a`. Node 2 is a replica of node 0.
fn routers() -> Routers {
    Routers::of(Cluster::new().shards(2).replicas_of(0, 1).args(&["--cluster-node-timeout", "60000"]))
}

fn pair(reply: Value) -> [String; 2] {
    [0, 1].map(|at| flat(&reply.as_list().unwrap()[at]))
}

fn transaction(client: &mut Client, line: &str) -> Value {
    client.ok("MULTI");
    client.ok(line);
    client.ok("EXEC")
}

#[test]
fn a_cursor_gives_the_rows_of_its_own_query_at_each_router() {
    let routers = routers();
    let mut clients = [0, 1, 2].map(|node| routers.client(node));
    clients[0].ok("FT.CREATE orders SCHEMA customer TAG");
    for n in 0..30 {
        clients[0].ok(&format!("HSET order:{n} customer c{}", n % 3));
    }
    let query = |n| format!("FT.AGGREGATE orders @customer:{{c{n}}} LOAD 1 customer WITHCURSOR COUNT 1");
    let pages = [0, 1, 2].map(|n| pair(clients[n].ok(&query(n))));
    for (n, [_, cursor]) in pages.iter().enumerate() {
        let read = format!("FT.CURSOR READ orders {cursor}");
        for client in &mut clients {
            assert_eq!(client.run(&read), format!("1 customer c{n} {cursor}"));
        }
        clients[0].ok(&format!("FT.CURSOR DEL orders {cursor}"));
        assert_eq!(clients[1].run(&read), "Cursor not found");
    }
}

#[test]
fn the_id_of_a_client_leads_to_its_node() {
    let routers = routers();
    let (mut waiting, mut other) = (routers.client(2), routers.client(0));
    let (id, own) = (waiting.run("CLIENT ID"), other.run("CLIENT ID"));
    assert!(other.run(&format!("CLIENT LIST ID {id}")).contains(&format!("id={id} ")));
    assert!(other.run(&format!("CLIENT LIST ID {id} {own}")).contains("several nodes"));
    assert!(other.call(&format!("CLIENT TRACKING ON REDIRECT {id}")).is_error());
    waiting.send(&["BLPOP", "a", "0"]).unwrap();
    routers.count_blocked(1, "1");
    assert_eq!(other.run(&format!("CLIENT UNBLOCK {id}")), "1");
    assert_eq!(waiting.receive().unwrap(), Value::Null);
    assert_eq!(other.run(&format!("CLIENT KILL ID {id}")), "1");
    assert!(waiting.receive().is_err());
}

#[test]
fn scans_of_collections_are_complete_through_a_failover() {
    let routers = routers();
    let mut client = routers.client(1);
    let members = |before: &str| String::from_iter((0..1000).map(|n| format!("{before} m{n}")));
    client.ok(&format!("HSET {{b}}H first{} 0", members("").replace(" m", " 0 m")));
    client.ok(&format!("SADD {{b}}S{}", members("")));
    client.ok(&format!("ZADD {{b}}Z{}", members(" 0")));
    let mut scan =
        |kind, cursor: &str| pair(client.ok(&format!("{kind}SCAN {{b}}{kind} {cursor} COUNT 500")));
    let first_pages = ["H", "S", "Z"].map(|kind| (kind, scan(kind, "0")));
    routers.nodes[2].client().ok("CLUSTER FAILOVER");
    eventually("the failover", || routers.nodes[2].server.info("role") == "master");
    for (kind, [mut cursor, mut seen]) in first_pages {
        while cursor != "0" {
            let [next, page] = scan(kind, &cursor);
            (cursor, seen) = (next, format!("{seen} {page}"));
        }
        assert_eq!(BTreeSet::from_iter(seen.split(' ').filter(|word| word.starts_with('m'))).len(), 1000);
    }
}

#[test]
fn the_subscribers_of_a_silent_node_are_not_taken_for_none() {
    let mut routers = routers();
    let (mut subscriber, mut client) = (routers.client(2), routers.client(0));
    subscriber.ok("SUBSCRIBE news");
    client.ok("CONFIG SET router-hold 2000");
    routers.nodes[2].server.freeze();
    assert!(client.run("PUBSUB NUMSUB news").starts_with("TRYAGAIN"));
    routers.nodes[2].server.kill();
    assert_eq!(client.run("PUBSUB NUMSUB news"), "news 0");
}

#[test]
fn a_client_that_waits_at_another_node_loses_its_permission_there() {
    let routers = routers();
    for line in ["BLPOP a 0\r\n", "BLPOP a b 0\r\n"] {
        routers.nodes[0].client().ok("ACL SETUSER worker on nopass ~* +@all");
        routers.nodes[1].client().ok("ACL SETUSER worker on nopass ~* +@all");
        let mut waiting = routers.client(0);
        waiting.ok("AUTH worker any");
        waiting.send_raw(line.as_bytes()).unwrap();
        routers.count_blocked(1, "1");
        routers.nodes[0].client().ok("ACL SETUSER worker resetkeys");
        assert!(waiting.receive_text().starts_with("NOPERM"));
        routers.count_blocked(1, "0");
    }
}

#[test]
fn reset_ends_a_watch_and_a_refused_discard_does_not() {
    let routers = routers();
    let mut client = routers.client(0);
    for (line, is_watched) in [("RESET", false), ("DISCARD", true)] {
        client.ok("WATCH a");
        client.call(line);
        routers.client(1).ok("INCR a");
        assert_eq!(transaction(&mut client, "INCR a") == Value::Null, is_watched, "{line}");
    }
}

#[test]
fn wait_is_about_the_shards_that_have_the_writes() {
    let routers = routers();
    let [mut writer, mut dropper, mut publisher] = [0, 0, 2].map(|node| routers.client(node));
    writer.ok("FT.CREATE books SCHEMA title TEXT");
    writer.ok("HSET a title Emma");
    assert_eq!(flat(&transaction(&mut writer, "WAIT 1 0")), "0");
    dropper.ok("FT.DROPINDEX books DD");
    assert_eq!(dropper.run("WAIT 1 100"), "0");
    publisher.ok("SET b 1");
    publisher.ok("PUBLISH news hello");
    assert_eq!(publisher.run("WAIT 1 0"), "1");
}

#[test]
fn a_script_on_copies_counts_deliveries() {
    let routers = routers();
    let mut client = routers.client(0);
    for line in ["XADD a 1-1 f 1", "XGROUP CREATE a g 0", "XREADGROUP GROUP g c STREAMS a >"] {
        client.ok(line);
    }
    client.ok("EVAL redis.call('XREADGROUP','GROUP','g','c','STREAMS',KEYS[1],0) 2 a b");
    assert!(client.run("XPENDING a g - + 1").ends_with(" 2"));
}

#[test]
fn a_key_that_moves_with_its_slot_raises_no_event() {
    let routers = routers();
    let (source, target) = (&routers.nodes[0], &routers.nodes[1]);
    let (mut client, mut subscriber) = (routers.client(0), routers.client(0));
    client.ok("SET b 1");
    client.ok("CONFIG SET notify-keyspace-events EA");
    subscriber.ok("PSUBSCRIBE __keyevent@0__:*");
    target.client().ok(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", source.id));
    source.client().ok(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", target.id));
    source.client().ok(&format!("MIGRATE 127.0.0.1 {} b 0 60000", target.server.port));
    client.ok("SET a 1");
    assert!(subscriber.receive_text().ends_with(":set a"));
}
