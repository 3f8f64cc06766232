//! A client of the router gets what one server would answer, also where the keys of a command are of several shards.

use tests::cluster_node::ClusterNode;
use tests::{Client, Cluster, Value, eventually};

/// Their slots belong to the first, the second and the third shard.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// Three shards, and a router at each node.
pub struct Routers {
    pub nodes: Vec<ClusterNode>,
    ports: Vec<u16>,
}

impl Routers {
    pub fn start() -> Routers {
        Routers::of(Cluster::new().shards(3))
    }
    pub fn of(cluster: Cluster) -> Routers {
        let nodes = cluster.start();
        Routers { ports: nodes.iter().map(ClusterNode::open_router).collect(), nodes }
    }
    pub fn client(&self, node: usize) -> Client {
        Client::connect(self.ports[node]).expect("the router listens")
    }
    pub fn count_blocked(&self, node: usize, count: &str) {
        eventually("the clients wait", || self.nodes[node].server.info("blocked_clients") == count);
    }
}

fn transaction(client: &mut Client, lines: &[&str]) -> Value {
    client.ok("MULTI");
    lines.iter().for_each(|line| _ = client.call(line));
    client.call("EXEC")
}

fn numbers(reply: &Value) -> Vec<i64> {
    reply.as_list().expect("a list").iter().map(|value| value.as_int().unwrap_or(0)).collect()
}

fn assert_error(reply: &Value, text: &str) {
    assert!(matches!(reply, Value::Error(error) if error.contains(text)), "{reply:?} lacks {text}");
}

fn send(client: &mut Client, line: &str) {
    client.send(&line.split(' ').collect::<Vec<_>>()).expect("sent");
}

#[test]
fn a_script_runs_once_whatever_its_error_says() {
    let routers = Routers::start();
    let mut client = routers.client(0);
    for (count, code) in (1..).zip(["TRYAGAIN", "MOVED", "ASK", "LOADING", "CLUSTERDOWN", "NOSCRIPT"]) {
        let script = format!("redis.call('incr', KEYS[1]) return redis.error_reply('{code} of the script')");
        assert_error(&client.try_call(&["EVAL", &script, "1", "a"]).unwrap(), "of the script");
        assert_eq!(client.ok("GET a").as_int(), Some(count));
    }
}

#[test]
fn a_transaction_over_shards_runs_whole_or_not_at_all() {
    let routers = Routers::start();
    let (mut client, mut other) = (routers.client(0), routers.client(1));
    let all = ["INCR a", "INCR b", "INCR c"];
    assert_eq!(numbers(&transaction(&mut client, &all)), [1, 1, 1]);
    for changed in KEYS {
        KEYS.iter().for_each(|key| _ = client.ok(&format!("WATCH {key}")));
        other.ok(&format!("SET {changed} 1"));
        assert_eq!(transaction(&mut client, &all), Value::Null, "{changed}");
    }
    // The last shard alone has no room, or denies the command.
    for (deny, allow, error) in [
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "OOM"),
        ("ACL SETUSER default -incr", "ACL SETUSER default +incr", "NOPERM"),
    ] {
        routers.nodes[2].client().ok(deny);
        assert_error(&transaction(&mut client, &all), error);
        routers.nodes[2].client().ok(allow);
    }
    assert_eq!(numbers(&client.ok("MGET a b c")), [1, 1, 1]);
    assert_eq!(
        transaction(&mut client, &["DBSIZE", "FLUSHDB", "DBSIZE"]).as_list().unwrap()[0],
        Value::Int(3)
    );
    assert!(routers.nodes.iter().all(|node| node.client().ok("DBSIZE") == Value::Int(0)));
}

#[test]
fn a_limited_user_has_transactions_and_scripts_over_shards() {
    let routers = Routers::start();
    for node in &routers.nodes {
        node.client().ok("ACL SETUSER app on nopass ~a ~b ~c &* +@all -@dangerous");
    }
    let mut client = routers.client(0);
    client.ok("AUTH app any");
    assert_eq!(numbers(&transaction(&mut client, &["INCR a", "INCR c"])), [1, 1]);
    let script = "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])";
    assert_eq!(client.try_call(&["EVAL", script, "2", "a", "c"]).unwrap(), Value::Int(2));
    assert_error(&transaction(&mut client, &["INCR a", "INCR other"]), "EXECABORT");
    client.ok("RENAME a b");
    assert_eq!(numbers(&client.ok("MGET a b c")), [0, 2, 2]);
}

#[test]
fn a_router_that_stands_still_holds_a_slot_for_a_short_time() {
    let routers = Routers::start();
    let mut router = routers.nodes[2].client();
    ["CLUSTER ROUTE default 2", "CLUSTER HOP MARK", "MULTI", "SET a held"]
        .iter()
        .for_each(|line| _ = router.ok(line));
    assert_eq!(router.text("CLUSTER HOP HOLD"), "HELD");
    assert_eq!(routers.nodes[2].client().ok("GET a"), Value::Null);
    assert!(router.try_call(&["EXEC"]).is_err(), "the reader has waited until the hold was ended");
    assert_eq!(routers.client(0).ok("GET a"), Value::Null);
}

#[test]
fn rename_takes_a_key_to_another_shard() {
    // On a busy machine the large value takes a node's only worker for more than a second.
    let routers = Routers::of(Cluster::new().shards(3).args(&["--cluster-node-timeout", "60000"]));
    let mut client = routers.client(1);
    assert_error(&client.call("RENAME a b"), "no such key");
    ["HSET a field 1", "PEXPIREAT a 99999999999999", "SET b old"].iter().for_each(|line| _ = client.ok(line));
    assert_eq!(client.ok("RENAMENX a b"), Value::Int(0));
    client.ok("RENAME a b");
    assert_eq!(client.ok("RENAMENX b c"), Value::Int(1));
    assert_eq!(
        numbers(&transaction(&mut client, &["EXISTS a b", "HGET c field", "PEXPIRETIME c"])),
        [0, 1, 99999999999999]
    );

    // Bytes that do not shrink in a copy.
    let mut rng = tests::differential::draw::Rng(1);
    let large: Vec<u8> = (0..17 << 20).map(|_| rng.below(256) as u8).collect();
    client.try_call(&[&b"SET"[..], b"a", &large]).unwrap();
    client.ok("CONFIG SET router-gather-slots 0");
    client.ok("RENAME a b");
    assert!(client.ok("GET b").as_bytes() == Some(&large[..]));
    assert_eq!(client.ok("EXISTS a b"), Value::Int(1));
}

#[test]
fn a_pop_that_waits_at_three_shards_takes_one_element() {
    let routers = Routers::start();
    let (mut waiting, mut other) = (routers.client(0), routers.client(1));
    send(&mut waiting, "BLPOP a b c 0");
    routers.count_blocked(2, "1");
    transaction(&mut other, &["RPUSH a 1", "RPUSH b 1", "RPUSH c 1"]);
    assert_eq!(waiting.receive().unwrap().as_list().map(<[_]>::len), Some(2));
    assert_eq!(other.ok("EXISTS a b c"), Value::Int(2));

    other.ok("FLUSHALL");
    send(&mut waiting, "BLPOP a b c 0");
    routers.count_blocked(2, "1");
    drop(waiting);
    (0..3).for_each(|node| routers.count_blocked(node, "0"));
    assert_eq!(numbers(&transaction(&mut other, &["RPUSH a 1", "RPUSH c 1"])), [1, 1]);
    assert_eq!(other.ok("EXISTS a b c"), Value::Int(2));
}

#[test]
fn client_unblock_ends_a_wait_at_other_shards() {
    let routers = Routers::start();
    let (mut waiting, mut other) = (routers.client(0), routers.client(0));
    let id = waiting.ok("CLIENT ID").as_int().unwrap();
    for wait in ["BLPOP a 0", "BLPOP a c 0"] {
        send(&mut waiting, wait);
        routers.count_blocked(2, "1");
        assert_eq!(other.ok(&format!("CLIENT UNBLOCK {id} ERROR")), Value::Int(1));
        assert_error(&waiting.receive().unwrap(), "UNBLOCKED client unblocked");
        routers.count_blocked(2, "0");
    }
    assert_eq!(waiting.ok("RPUSH a 1"), Value::Int(1));
}

#[test]
fn a_client_whose_write_is_in_doubt_is_disconnected() {
    let mut routers = Routers::start();
    let mut client = routers.client(0);
    client.ok("SET a 1");
    routers.nodes[2].client().ok("CLIENT PAUSE 100000 WRITE");
    client.send_raw(b"SET a 2\r\nGET a\r\n").unwrap();
    routers.count_blocked(2, "1");
    routers.nodes[2].server.kill();
    let end = client.receive().expect_err("nobody knows whether it has run");
    assert!(
        matches!(end.kind(), std::io::ErrorKind::UnexpectedEof | std::io::ErrorKind::ConnectionReset),
        "{end}"
    );
}

#[test]
fn scripts_and_waits_follow_a_planned_failover() {
    let routers = Routers::of(Cluster::new().shards(3).replicas_of(2, 1));
    let (mut client, mut waiting) = (routers.client(3), routers.client(0));
    let sha = client.text("SCRIPT LOAD return(redis.call('incr',KEYS[1]))");
    send(&mut waiting, "BLMOVE {a}from {a}to LEFT LEFT 0");
    routers.count_blocked(2, "1");
    routers.nodes[3].client().ok("CLUSTER FAILOVER");
    let mut count = 0;
    eventually("the failover", || {
        count += 1;
        assert_eq!(client.ok(&format!("EVALSHA {sha} 1 a")), Value::Int(count));
        assert_eq!(client.ok("DBSIZE"), Value::Int(1));
        routers.nodes[3].server.info("role") == "master"
    });
    client.ok("RPUSH {a}from job");
    assert_eq!(waiting.receive().unwrap().as_text(), Some("job"));
}

#[test]
fn subscribers_of_all_routers_are_counted() {
    let routers = Routers::start();
    let mut subscribers = [0, 1, 2].map(|node| routers.client(node));
    subscribers.iter_mut().for_each(|subscriber| _ = subscriber.ok("SUBSCRIBE news"));
    let mut client = routers.client(1);
    assert_eq!(numbers(&client.ok("PUBSUB NUMSUB news")), [0, 3]);
    assert_eq!(client.ok("PUBLISH news hello"), Value::Int(3));
    client.ok("CONFIG SET notify-keyspace-events Ex");
    for node in &routers.nodes {
        assert_eq!(
            node.client().ok("CONFIG GET notify-keyspace-events").as_list().unwrap()[1].as_text(),
            Some("xE")
        );
    }
}

#[test]
fn one_shard_is_one_server_at_a_replica_too() {
    let nodes = Cluster::new().replicas(1).witnesses(1).args(&["--port-face", "plain"]).start();
    let mut client = nodes[1].client();
    client.ok("SELECT 15");
    let script = "redis.call('set', 'one', 1) return redis.call('incr', 'two')";
    assert_eq!(client.try_call(&["EVAL", script, "0"]).unwrap(), Value::Int(1));
    assert_eq!(client.try_call(&["EVAL", script, "1", "three"]).unwrap(), Value::Int(2));
    assert_eq!(numbers(&transaction(&mut client, &["DBSIZE", "FLUSHDB", "DBSIZE"])), [2, 0, 0]);
    for count in 0..200 {
        client.send_raw(format!("SET a {count}\r\nGET a\r\n").as_bytes()).unwrap();
        client.receive().unwrap();
        assert_eq!(client.receive().unwrap().as_int(), Some(count), "it reads what it has written");
    }
}

#[test]
fn wait_knows_where_a_client_has_written_before_it_moved_to_another_worker() {
    let args = ["--workers", "2", "--workers-active", "2"];
    let routers = Routers::of(Cluster::new().shards(3).replicas_of(0, 1).args(&args));
    let mut clients = [0; 4].map(|node| routers.client(node));
    clients.iter_mut().for_each(|client| _ = client.ok("SET a 1"));
    let mut admin = routers.nodes[0].client();
    admin.ok("CONFIG SET workers-active 1");
    eventually("the clients have moved", || admin.info("workers_clients").ends_with(",0"));
    // The shard of the router has a replica, and that of the key has none.
    clients.iter_mut().for_each(|client| assert_eq!(client.ok("WAIT 1 10"), Value::Int(0)));
}

#[test]
fn a_node_that_has_met_no_other_watches_keys() {
    let routers = Routers::of(Cluster::new());
    let mut client = routers.client(0);
    client.ok("WATCH a");
    assert_eq!(numbers(&transaction(&mut client, &["INCR a", "INCR b"])), [1, 1]);
}

#[test]
fn client_reply_holds_for_commands_that_wait_and_for_reset() {
    let routers = Routers::start();
    let silent = [
        "CLIENT REPLY SKIP,BLPOP b 0.01",
        "CLIENT REPLY SKIP,BLPOP a 0.01",
        "CLIENT REPLY SKIP,WAIT 1 1",
        "CLIENT REPLY SKIP,CLUSTER EXPLAIN",
        "CLIENT REPLY SKIP,RESET",
        "CLIENT REPLY SKIP,CLIENT REPLY SKIP,PING",
        "CLIENT REPLY OFF,BLPOP b 0.01,BLPOP a 0.01,WAIT 1 1,CLIENT REPLY SKIP,PING,CLIENT REPLY ON",
        "CLIENT REPLY SKIP,BLPOP b 0",
    ];
    for mut client in [routers.nodes[0].client(), routers.client(0)] {
        for lines in silent {
            for line in lines.split(',').chain(["ECHO next"]) {
                send(&mut client, line);
            }
            if lines.ends_with("ON") {
                assert_eq!(client.receive_text(), "OK");
            } else if lines.ends_with("b 0") {
                routers.count_blocked(0, "1");
                routers.nodes[0].client().ok("LPUSH b job");
            }
            assert_eq!(client.receive_text(), "next", "{lines}");
        }
    }
}

#[test]
fn a_refusal_of_the_router_heeds_client_reply() {
    let routers = Routers::start();
    let mut client = routers.client(0);
    let refused = "SSUBSCRIBE a";
    for line in
        ["CLIENT REPLY OFF", refused, "CLIENT REPLY ON", "CLIENT REPLY SKIP", refused, "ECHO one", refused]
    {
        send(&mut client, line);
    }
    assert_eq!([client.receive_text(), client.receive_text()], ["OK", "one"]);
    assert!(client.receive_text().contains("no shard channels"));
}
