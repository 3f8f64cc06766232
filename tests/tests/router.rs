//! `router-port`: plain clients see the whole cluster as one server.

use std::io::Write;
use tests::cluster_node::ClusterNode;
use tests::server::free_port;
use tests::{Client, Value, wait_for};

/// Three primaries, which share the slots.
pub struct Cluster {
    pub nodes: Vec<ClusterNode>,
    port: u16,
}

/// Their slots belong to the first, the second and the third node.
const KEYS: [&str; 3] = ["b", "c", "a"];

impl Cluster {
    pub fn start() -> Cluster {
        let nodes = tests::Cluster::new().shards(3).start();
        let port = free_port();
        nodes[0].client().ok(&format!("CONFIG SET router-port {port}"));
        Cluster { nodes, port }
    }
    pub fn client(&self) -> Client {
        Client::connect(self.port).expect("the router listens")
    }
}

fn texts(value: &Value) -> Vec<&str> {
    value.as_list().expect("a list").iter().filter_map(Value::as_text).collect()
}

#[test]
fn a_plain_client_sees_one_server() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    for key in KEYS {
        assert_eq!(client.text(&format!("SET {key} {key}1")), "OK");
    }
    assert_eq!(texts(&client.ok("MGET a nothing b c")), ["a1", "b1", "c1"]);
    assert_eq!(client.ok("DBSIZE").as_int(), Some(3));
    assert_eq!(client.ok("EXISTS a b c d").as_int(), Some(3));
    let mut keys = client.ok("KEYS *").as_list().expect("a list").len();
    assert_eq!(keys, 3);
    let page = client.ok("SCAN 0 COUNT 100");
    let [cursor, found] = page.as_list().expect("two parts") else { panic!("{page:?}") };
    keys = found.as_list().expect("a list").len();
    assert_eq!((cursor.as_text(), keys), (Some("0"), 3));
    assert_eq!(client.text("MSET a 2 b 2 c 2"), "OK");
    assert_eq!(client.ok("DEL a b c").as_int(), Some(3));
    assert_eq!(client.run("SMOVE a b member"), "0");
    let error = format!("{:?}", client.call("CLUSTER NODES"));
    assert!(error.contains("This instance has cluster support disabled"), "{error}");
    assert!(client.text("INFO").contains("redis_mode:standalone"));
}

#[test]
fn a_library_is_not_said_to_be_loaded_while_a_primary_without_slots_keeps_another() {
    let nodes = tests::Cluster::new().shards(2).witnesses(1).start();
    let port = free_port();
    nodes[0].client().ok(&format!("CONFIG SET router-port {port}"));
    let load = |client: &mut Client, options: &[&str], version: u32| {
        let code = format!("#!lua name=l\nredis.register_function('f', function() return {version} end)");
        client.send(&[&["FUNCTION", "LOAD"], options, &[&code]].concat()).expect("sent");
        client.receive_text()
    };
    let (mut router, mut witness) = (Client::connect(port).expect("the router listens"), nodes[2].client());
    load(&mut witness, &[], 1);
    assert!(load(&mut router, &[], 2).contains("already exists"));
    assert!(!load(&mut router, &["REPLACE"], 2).contains("ERR"));
    assert!(witness.run("FUNCTION LIST WITHCODE").contains("return 2"));
    witness.ok("FUNCTION DELETE l");
    assert_eq!(router.text("FUNCTION DELETE l"), "OK");
}

#[test]
fn answers_come_in_the_order_of_the_commands() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    // Some owners are slower than others, and some answers are made here.
    let lines: Vec<String> = (0..600)
        .map(|i| match i % 7 {
            0 => format!("ECHO {i}"),
            1 => format!("EVAL return{{KEYS[1],{i}}} 1 {}", KEYS[i % 3]),
            _ => format!("APPEND {} {i},", KEYS[i % 3]),
        })
        .collect();
    let mut lens = [0usize; 3];
    for line in &lines {
        client.send(&line.split(' ').collect::<Vec<_>>()).expect("sent");
    }
    for (i, line) in lines.iter().enumerate() {
        let answer = client.receive().expect("an answer");
        match i % 7 {
            0 => assert_eq!(answer.as_text(), Some(i.to_string().as_str())),
            1 => assert_eq!(answer.as_list().map(|list| list.len()), Some(2), "{line}: {answer:?}"),
            _ => {
                lens[i % 3] += i.to_string().len() + 1;
                assert_eq!(answer.as_int(), Some(lens[i % 3] as i64), "{line}");
            }
        }
    }
}

#[test]
fn a_transaction_runs_where_its_keys_are() {
    let cluster = Cluster::start();
    let (mut client, mut other) = (cluster.client(), cluster.client());
    for key in KEYS {
        for is_changed in [false, true] {
            client.ok(&format!("WATCH {key}"));
            if is_changed {
                other.ok(&format!("SET {key} 5"));
            }
            client.ok("MULTI");
            assert_eq!(client.text(&format!("SET {key} 1")), "QUEUED");
            client.ok(&format!("INCR {key}"));
            let answer = client.ok("EXEC");
            assert_eq!(answer.as_list().is_none(), is_changed, "{key}: {answer:?}");
        }
        assert_eq!(client.text(&format!("GET {key}")), "5");
    }
    client.ok("MULTI");
    client.ok("SET a 1");
    client.ok("RENAME a b");
    assert_eq!([client.run("EXEC"), client.run("EXISTS a"), client.run("GET b")], ["OK OK", "0", "1"]);
    // What was watched is forgotten with UNWATCH.
    client.ok("WATCH a");
    client.ok("UNWATCH");
    other.ok("SET a 7");
    client.ok("MULTI");
    client.ok("GET a");
    assert_eq!(texts(&client.ok("EXEC")), ["7"]);
}

#[test]
fn a_shutdown_waits_for_a_transaction_over_several_shards() {
    let mut cluster = Cluster::start();
    let (mut client, mut owner) = (cluster.client(), cluster.nodes[1].client());
    owner.ok("CONFIG SET busy-reply-threshold 1");
    client.ok("MULTI");
    client.ok("SET a 1");
    client.try_call(&["EVAL", "while true do end", "1", "c"]).expect("it serves");
    client.send(&["EXEC"]).expect("it serves");
    wait_for("the script to run", || owner.run("PING").contains("BUSY").then_some(()));
    let router = &mut cluster.nodes[0].server;
    router.shut_down("NOSAVE");
    assert!(router.log().contains("Waiting for transactions over several shards"), "{}", router.log());
}

#[test]
fn blpop_through_the_router() {
    let cluster = Cluster::start();
    for key in KEYS {
        let mut waiting = cluster.client();
        waiting.send(&["BLPOP", &format!("{{{key}}}list"), "0"]).expect("sent");
        let mut other = cluster.client();
        let blocked = || cluster.nodes.iter().any(|node| node.client().info("blocked_clients") != "0");
        wait_for("BLPOP", || blocked().then_some(()));
        other.ok(&format!("RPUSH {{{key}}}list x"));
        assert_eq!(texts(&waiting.receive().expect("an answer")).last(), Some(&"x"));
        // One that has left gets nothing.
        waiting.send(&["BLPOP", &format!("{{{key}}}list"), "0"]).expect("sent");
        wait_for("BLPOP", || blocked().then_some(()));
        drop(waiting);
        wait_for("its end", || (!blocked()).then_some(()));
        assert_eq!(other.ok(&format!("RPUSH {{{key}}}list y")).as_int(), Some(1));
        assert_eq!(other.text(&format!("LPOP {{{key}}}list")), "y");
    }
}

#[test]
fn one_subscription_sees_all_keyspace_events() {
    let cluster = Cluster::start();
    cluster.nodes.iter().for_each(|node| _ = node.client().ok("CONFIG SET notify-keyspace-events KEA"));
    let (mut listener, mut client) = (cluster.client(), cluster.client());
    listener.ok("PSUBSCRIBE __keyspace@0__:*");
    let heard = |node: &ClusterNode| node.client().text("CLIENT LIST").contains("psub=1");
    wait_for("the other nodes", || cluster.nodes.iter().all(heard).then_some(()));
    for key in KEYS {
        client.ok(&format!("SET {key} 1"));
        let message = listener.receive().expect("a message");
        assert_eq!(texts(&message)[2..], [format!("__keyspace@0__:{key}").as_str(), "set"]);
    }
}

#[test]
fn caches_of_clients_hear_of_changes_at_all_nodes() {
    let cluster = Cluster::start();
    let (mut reader, mut writer) = (cluster.client(), cluster.client());
    reader.ok("HELLO 3");
    reader.ok("CLIENT TRACKING ON");
    // The router flushes its caches when it begins to hear the other primaries.
    assert_eq!([reader.receive_text(), reader.receive_text()], ["invalidate (nil)"; 2]);
    for key in KEYS {
        writer.ok(&format!("SET {key} 1"));
        reader.ok(&format!("GET {key}"));
        writer.ok(&format!("SET {key} 2"));
        let told = reader.receive().expect("a message");
        let Value::Push(parts) = &told else { panic!("{told:?}") };
        assert_eq!((parts[0].as_text(), texts(&parts[1])), (Some("invalidate"), vec![key]));
    }
}

/// The keys of the invalidations that a client gets before that of `key`.
fn told_before(client: &mut Client, key: &str) -> Vec<String> {
    let keys = || match client.receive().expect("a message") {
        Value::Push(parts) => tests::client::flat(&parts[1]),
        other => panic!("{other:?}"),
    };
    std::iter::repeat_with(keys).take_while(|told| told != key).take(100).collect()
}

#[test]
fn routers_do_not_tell_each_other_what_they_have_heard() {
    let nodes = tests::Cluster::new().shards(3).start();
    let mut caches: Vec<Client> =
        nodes.iter().map(|node| Client::connect(node.open_router()).expect("the router listens")).collect();
    for cache in &mut caches {
        cache.ok("HELLO 3");
        cache.ok("CLIENT TRACKING ON BCAST");
    }
    let listeners = |node: &ClusterNode| node.client().text("CLIENT LIST").matches("flags=tB").count();
    tests::eventually("each router listens to the others", || nodes.iter().all(|node| listeners(node) == 3));
    for round in 0..5 {
        for (node, key) in nodes.iter().zip(KEYS) {
            node.client().ok(&format!("SET {key} 1"));
            for cache in &mut caches {
                // A router that begins to listen to a node has its clients empty their caches once.
                let told = told_before(cache, key);
                assert!(told.len() <= if round == 0 { 2 } else { 0 }, "{told:?}");
            }
        }
    }
}

#[test]
fn a_snapshot_through_the_router_is_of_all_shards_or_refused() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    client.ok("MSET a 1 b 1 c 1");
    for line in ["SYNC", "PSYNC ? -1"] {
        assert!(client.run(line).contains("shoal-cli cluster backup"), "{line}");
    }
    assert_eq!(client.run("SAVE"), "OK");
    for node in &cluster.nodes {
        assert_eq!(node.client().info("rdb_changes_since_last_save"), "0");
    }
    let oldest = cluster.nodes.iter().filter_map(|node| node.client().ok("LASTSAVE").as_int()).min();
    assert_eq!(client.ok("LASTSAVE").as_int(), oldest);

    let only = tests::Cluster::new().start();
    let mut client = Client::connect(only[0].open_router()).expect("the router listens");
    client.ok("SET the-key 1");
    client.send(&["SYNC"]).expect("sent");
    assert!(String::from_utf8_lossy(&client.receive_file()).contains("the-key"));
}

#[test]
fn a_replica_of_the_router_is_disconnected_when_a_second_shard_gets_slots() {
    let nodes = tests::Cluster::new().witnesses(1).start();
    let replica = tests::Server::shoal(&[]);
    replica.client().ok(&format!("REPLICAOF 127.0.0.1 {}", nodes[0].open_router()));
    tests::eventually("the link is up", || replica.info("master_link_status") == "up");
    nodes[0].insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 100 NODE {}", nodes[1].id));
    tests::eventually("it is refused", || replica.log().contains("keys of one shard only"));
    assert_eq!(replica.info("master_link_status"), "down");
}

#[test]
fn slot_moves_under_a_plain_client() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    let target = &cluster.nodes[1].id;
    let mut expected = 0;
    let mut admin = cluster.nodes[2].client();
    admin.ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 10923 16383 NODE {target}"));
    let owner = || {
        cluster.nodes[1]
            .client()
            .text("CLUSTER NODES")
            .lines()
            .any(|l| l.contains("myself") && l.contains("16383"))
    };
    while !owner() {
        for _ in 0..50 {
            expected += 1;
            assert_eq!(client.ok("INCR a").as_int(), Some(expected));
        }
    }
    assert_eq!(client.ok("INCR a").as_int(), Some(expected + 1));
}

#[test]
fn who_sends_no_more_still_gets_the_answers() {
    let cluster = Cluster::start();
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", cluster.port)).expect("the router listens");
    stream.write_all(b"SET a 1\r\nSET b 2\r\nSET c 3\r\nGET a\r\n").expect("sent");
    stream.shutdown(std::net::Shutdown::Write).expect("half closed");
    let mut all = String::new();
    std::io::Read::read_to_string(&mut stream, &mut all).expect("all answers");
    assert_eq!(all, "+OK\r\n+OK\r\n+OK\r\n$1\r\n1\r\n");
}

#[test]
fn databases_are_those_of_the_cluster() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    assert!(client.call("SELECT 1").is_error());
    assert_eq!(client.text("SELECT 0"), "OK");
}

#[test]
fn user_is_judged_by_the_owner() {
    let cluster = Cluster::start();
    for node in &cluster.nodes {
        node.client().ok("ACL SETUSER app on >secret ~* +@all");
    }
    cluster.nodes[2].client().ok("ACL SETUSER app -set");
    let mut client = cluster.client();
    client.ok("AUTH app secret");
    client.ok("SET b 1");
    client.ok("SET c 1");
    let answer = format!("{:?}", client.call("SET a 1"));
    assert!(answer.contains("NOPERM"), "{answer}");
    client.ok("GET a");
    cluster.nodes[1].client().ok("ACL DELUSER app");
    let answer = format!("{:?}", client.call("GET c"));
    assert!(answer.contains("NOPERM This node has no user 'app'"), "{answer}");
}

#[test]
fn one_shard_looks_like_a_primary_with_replicas() {
    let nodes: Vec<ClusterNode> = (0..2).map(|_| ClusterNode::start("")).collect();
    nodes[0].meet(&nodes[1]);
    nodes.iter().for_each(|node| node.waits_for("cluster_known_nodes", "2"));
    nodes[0].client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    let replicate = format!("CLUSTER REPLICATE {}", nodes[0].id);
    wait_for("the replica", || (!nodes[1].client().call(&replicate).is_error()).then_some(()));
    wait_for("the link", || (nodes[1].client().info("master_link_status") == "up").then_some(()));
    nodes.iter().for_each(|node| _ = node.client().ok("CONFIG SET port-face plain"));
    let (mut primary, mut replica) = (nodes[0].client(), nodes[1].client());
    assert_eq!(replica.info("cluster_enabled"), "0");
    assert_eq!((primary.info("role").as_str(), replica.info("role").as_str()), ("master", "slave"));
    assert_eq!(replica.text("MSET a 1 b 2 c 3"), "OK");
    replica.ok("RENAME a d");
    assert_eq!(texts(&primary.ok("MGET d b c")), ["1", "2", "3"]);
    replica.ok("MULTI");
    replica.ok("INCR b");
    replica.ok("INCR c");
    assert_eq!(replica.ok("EXEC").as_list().map(<[Value]>::len), Some(2));
    // The replica answers by itself a client that has not written.
    replica.ok("CONFIG SET replica-local-reads yes");
    let mut replica = nodes[1].client();
    let reads = replica.info("keyspace_hits").parse::<u64>().expect("a number");
    wait_for("the write", || (replica.text("GET c") == "4").then_some(()));
    assert!(replica.info("keyspace_hits").parse::<u64>().expect("a number") > reads);
}

/// Two shards, of which the first has a replica, and a router at the other's primary.
struct Pair {
    owner: ClusterNode,
    replica: ClusterNode,
    other: ClusterNode,
    port: u16,
}

impl Pair {
    fn start() -> Pair {
        let [owner, replica, other] = [0; 3].map(|_| ClusterNode::start(""));
        other.meet(&owner);
        other.meet(&replica);
        [&owner, &replica, &other].into_iter().for_each(|node| node.waits_for("cluster_known_nodes", "3"));
        for (node, range) in [(&owner, "8192 16383"), (&other, "0 8191")] {
            let add = format!("CLUSTER ADDSLOTSRANGE {range}");
            wait_for("slots", || (!node.client().call(&add).is_error()).then_some(()));
        }
        let replicate = format!("CLUSTER REPLICATE {}", owner.id);
        wait_for("the replica", || (!replica.client().call(&replicate).is_error()).then_some(()));
        wait_for("the link", || (replica.client().info("master_link_status") == "up").then_some(()));
        other.waits_for("cluster_can_fail_over", "yes");
        let port = free_port();
        other.client().ok(&format!("CONFIG SET router-port {port}"));
        Pair { owner, replica, other, port }
    }
    pub fn client(&self) -> Client {
        Client::connect(self.port).expect("the router listens")
    }
}

#[test]
fn plain_client_survives_kill_of_a_primary() {
    let mut pair = Pair::start();
    let (mut client, mut watcher) = (pair.client(), pair.client());
    assert_eq!(client.ok("INCR a").as_int(), Some(1));
    watcher.ok("WATCH a");
    assert_eq!(client.ok("WAIT 1 0").as_int(), Some(1));
    pair.owner.server.kill();
    // It waits for the replica.
    assert_eq!(client.ok("INCR a").as_int(), Some(2));
    // Who watched the key cannot know what has become of it.
    watcher.ok("MULTI");
    watcher.ok("GET a");
    assert_eq!(watcher.ok("EXEC"), Value::Null);
    assert_eq!(pair.replica.client().text("GET a"), "2");
}

#[test]
fn hand_over_is_not_noticed() {
    let pair = Pair::start();
    let mut client = pair.client();
    let mut count = 0;
    for node in [&pair.replica, &pair.owner] {
        node.client().ok("CLUSTER FAILOVER");
        while node.client().info("role") != "master" {
            for _ in 0..20 {
                count += 1;
                assert_eq!(client.ok("INCR a").as_int(), Some(count));
            }
        }
    }
}

#[test]
fn a_primary_hands_over_again_before_it_has_served() {
    let pair = Pair::start();
    let (mut replica, mut owner) = (pair.replica.client(), pair.owner.client());
    for _ in 0..20 {
        wait_for("the link", || (replica.info("master_link_status") == "up").then_some(()));
        replica.send(&["CLUSTER", "FAILOVER"]).expect("sent");
        // The former primary asks for its role as soon as it may: before it has connected to the new one.
        let mut answers = std::iter::repeat_with(|| owner.run("CLUSTER FAILOVER"));
        assert_eq!(answers.find(|answer| !answer.contains("to a replica")).as_deref(), Some("OK"));
        assert_eq!(replica.receive_text(), "OK");
        wait_for("the roles", || (replica.info("role") == "slave").then_some(()));
    }
}

#[test]
fn no_command_overtakes_the_part_of_an_earlier_one_at_the_routers_own_node() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    client.send_raw(b"MSET a 1 b 1\r\nGET b\r\nDEL a b\r\nSET b 2\r\nMGET a b\r\nINCR b\r\n").expect("sent");
    let replies: Vec<Value> = (0..6).map(|_| client.receive().expect("an answer")).collect();
    assert_eq!((replies[1].as_text(), texts(&replies[4])), (Some("1"), vec!["2"]));
    assert_eq!(client.text("GET b"), "3");
}

#[test]
fn no_command_overtakes_a_rename_from_one_shard_to_another() {
    let cluster = Cluster::start();
    let mut client = cluster.client();
    client.send_raw(b"SET a 1\r\nRENAME a b\r\nRENAMENX b c\r\nGET c\r\nZMPOP 3 a b c\r\n").expect("sent");
    assert_eq!([0; 5].map(|_| client.receive_text()), ["OK", "OK", "1", "1", "ERR syntax error"]);
}

#[test]
fn slow_ones_delay_nobody() {
    let pair = Pair::start();
    let (mut slow, mut client) = (pair.client(), pair.client());
    slow.send(&["EVAL", "while true do end", "1", "a"]).expect("sent");
    let is_running = || pair.owner.client().text("CLIENT LIST").contains("cmd=eval");
    wait_for("the script", || is_running().then_some(()));
    assert_eq!(client.text("SET d 1"), "OK");
    wait_for("its end", || (!client.call("SCRIPT KILL").is_error()).then_some(()));
    assert!(slow.receive().expect("an error").is_error());
    // A node that stands still holds up those alone who need it.
    pair.owner.server.freeze();
    slow.send(&["GET", "a"]).expect("sent");
    assert_eq!(client.text("SET b 1"), "OK");
    pair.owner.server.signal(18); // SIGCONT
    assert_eq!(slow.receive().expect("an answer"), Value::Null);
}

#[test]
fn hop_is_not_forwarded() {
    let pair = Pair::start();
    let mut router = pair.other.client();
    assert_eq!(router.text("CLUSTER ROUTE default 2"), "OK");
    // Nothing runs behind the first command that is another node's.
    ["SET b 1", "SET a 1", "SET b 2"].iter().for_each(|line| {
        router.send(&line.split(' ').collect::<Vec<_>>()).expect("sent");
    });
    assert_eq!(router.receive().expect("an answer").as_text(), Some("OK"));
    assert!(format!("{:?}", router.receive()).contains("MOVED 15495"));
    assert!(router.receive().is_err());
    assert_eq!(pair.other.client().text("GET b"), "1");
    pair.other.client().ok("ACL SETUSER few on >secret ~* +@all -flushall");
    let mut client = pair.other.client();
    client.ok("AUTH few secret");
    assert!(format!("{:?}", client.call("CLUSTER ROUTE default 2")).contains("NOPERM"));
    assert!(client.try_call(&["PING"]).is_err(), "nothing runs behind a refusal");
}

#[test]
fn wait_is_also_about_a_long_write_at_the_routers_own_node() {
    let pair = Pair::start();
    let mut client = pair.client();
    // The router's node has no replica, the other shard has one.
    client.ok(&format!("RPUSH b{}", " x".repeat(5000)));
    client.ok("SET a 1");
    assert_eq!(client.ok("WAIT 1 100").as_int(), Some(0));
    let mut other = pair.client();
    other.ok("SET a 2");
    assert_eq!(other.ok("WAIT 1 0").as_int(), Some(1));
}

/// Two shards with a replica each, and two clients of the first primary's router. The second shard has the key `a`.
fn two_shards_with_replicas() -> (Vec<ClusterNode>, [Client; 2]) {
    let nodes =
        tests::Cluster::new().shards(2).replicas(1).args(&["--cluster-node-timeout", "15000"]).start();
    let port = nodes[0].open_router();
    (nodes, [port; 2].map(|port| Client::connect(port).expect("the router listens")))
}

#[test]
fn each_wait_covers_all_earlier_writes() {
    let (nodes, [mut client, _]) = two_shards_with_replicas();
    client.ok("MSET a 0 b 0");
    assert_eq!(client.run("WAIT 1 0"), "1");
    nodes[3].server.freeze();
    client.ok("SET a 1");
    assert_eq!([0; 3].map(|_| client.run("WAIT 1 50")), ["0"; 3]);
    client.ok("SET b 1");
    assert_eq!(client.run("WAIT 1 50"), "0");
    nodes[3].server.signal(libc::SIGCONT);
    assert_eq!(client.run("WAIT 1 0"), "1");
}

#[test]
fn wait_never_confirms_a_write_whose_primary_was_replaced() {
    let (nodes, [mut client, mut confirmed]) = two_shards_with_replicas();
    confirmed.ok("SET a 0");
    assert_eq!(confirmed.run("WAIT 1 0"), "1");
    client.ok("SET a 1");
    nodes[3].insist("CLUSTER FAILOVER");
    let is_promoted = |line: &str| line.starts_with(&nodes[3].id) && line.contains("master");
    tests::eventually("the router knows", || {
        nodes[0].client().text("CLUSTER NODES").lines().any(is_promoted)
    });
    assert_eq!(client.run("WAIT 1 0"), "0");
    assert!(client.run("WAIT 1 0").contains("write again"));
    client.ok("SET a 1");
    assert_eq!([client.run("WAIT 1 0"), confirmed.run("WAIT 1 0")], ["1", "1"]);
}

/// One shard with two replicas.
fn one_shard() -> Vec<ClusterNode> {
    tests::Cluster::new().replicas(2).args(&["--cluster-node-timeout", "15000"]).start()
}

#[test]
fn wait_at_the_only_primary_covers_a_transaction_after_watch() {
    let nodes = one_shard();
    let mut client = Client::connect(nodes[0].open_router()).expect("the router listens");
    nodes[2].server.freeze();
    for wait in [&["WAIT 2 50"][..], &["MULTI", "WAIT 2 0", "EXEC"]] {
        for line in ["WATCH a", "MULTI", "INCR a", "EXEC"] {
            client.ok(line);
        }
        let count = wait.iter().map(|line| client.run(line)).last().unwrap();
        assert!(count == "0" || count == "1", "{count}");
    }
    nodes[2].server.signal(libc::SIGCONT);
    assert_eq!(client.run("WAIT 2 0"), "2");
}

#[test]
fn wait_in_one_shard_tells_confirmed_writes_from_others_after_a_failover() {
    let nodes = one_shard();
    let [port, in_doubt_port] = [0, 1].map(|at| nodes[at].open_router());
    let [mut confirmed, mut in_doubt] = [port, in_doubt_port].map(|port| Client::connect(port).unwrap());
    confirmed.ok("SET a 0");
    assert_eq!(confirmed.run("WAIT 2 0"), "2");
    in_doubt.ok("SET a 1");
    let mut also_in_doubt = Client::connect(in_doubt_port).unwrap();
    also_in_doubt.ok("SET a 1");
    nodes[1].insist("CLUSTER FAILOVER");
    nodes[0].waits_for_its_primary();
    confirmed.ok("SET a 2");
    assert_eq!(confirmed.run("WAIT 2 0"), "2");
    assert_eq!(also_in_doubt.run("WAIT 1 0"), "0");
    in_doubt.ok("MULTI");
    in_doubt.ok("WAIT 1 0");
    assert!(in_doubt.run("EXEC").ends_with("write again"));
    assert!(in_doubt.run("WAIT 1 0").ends_with("write again"));
    in_doubt.ok("SET a 1");
    assert_eq!(in_doubt.run("WAIT 2 0"), "2");
}

#[test]
fn wait_follows_a_write_to_the_new_owner_of_its_slot() {
    let pair = Pair::start();
    let mut client = pair.client();
    client.ok("SET a 1");
    // From the shard with a replica to the one without.
    let slot = client.run("CLUSTER KEYSLOT a");
    pair.owner.insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", pair.other.id));
    tests::eventually("the slot has moved", || pair.other.client().run("GET a") == "1");
    assert_eq!(client.run("WAIT 1 50"), "0");
}

#[test]
fn client_unblock_ends_a_wait_at_another_node() {
    let nodes = one_shard();
    let port = nodes[1].open_router();
    let [mut client, mut other] = [port; 2].map(|port| Client::connect(port).expect("the router listens"));
    let id = client.run("CLIENT ID");
    client.ok("SET a 1");
    assert_eq!(client.run("WAIT 2 0"), "2");
    for (how, reply) in [("TIMEOUT", "2"), ("ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK")] {
        client.send(&["WAIT", "3", "0"]).unwrap();
        tests::eventually("it is unblocked", || other.run(&format!("CLIENT UNBLOCK {id} {how}")) == "1");
        assert_eq!(client.receive_text(), reply);
    }
    assert_eq!(client.run("GET a"), "1");
}

#[test]
fn a_slot_changes_its_owner_when_the_targets_replica_has_the_keys() {
    let pair = Pair::start();
    let (mut source, mut target) = (pair.other.client(), pair.owner.client());
    source.ok("SET b 1");
    wait_for("an online replica", || target.text("INFO replication").contains("state=online").then_some(()));
    pair.replica.server.freeze();
    source.ok(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", pair.owner.id));
    // The source asks again and again how far the replica is.
    let calls = |text: String| text.split_once("syncslots:calls=")?.1.split(',').next()?.parse::<u32>().ok();
    wait_for("the questions", || calls(target.text("INFO commandstats")).filter(|calls| *calls > 20));
    assert_eq!(source.text("GET b"), "1");
    pair.replica.server.signal(libc::SIGCONT);
    wait_for("the new owner", || (target.call("GET b").as_text() == Some("1")).then_some(()));
}

#[test]
fn the_file_of_a_full_sync_is_the_base_of_the_replicas_log() {
    let owner = ClusterNode::start("");
    let mut replica = ClusterNode::start_with("", &["--appendonly", "yes"]);
    owner.client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    wait_for("the slots", || (!owner.client().call("SET synced-key 1").is_error()).then_some(()));
    owner.meet(&replica);
    let (mut client, replicate) = (replica.client(), format!("CLUSTER REPLICATE {}", owner.id));
    let rewrites = client.info("aof_rewrites");
    wait_for("the replica", || (!client.call(&replicate).is_error()).then_some(()));
    wait_for("the link", || (client.info("master_link_status") == "up").then_some(()));
    assert_eq!(client.info("aof_rewrites"), rewrites);
    owner.server.freeze();
    replica.restart();
    assert_eq!(replica.client().ok("DBSIZE").as_int(), Some(1));
}

#[test]
fn a_router_opens_a_link_to_an_owner_whose_clients_are_paused() {
    let nodes = tests::Cluster::new()
        .shards(2)
        .args(&["--cluster-node-timeout", "15000", "--router-hold", "1000", "--cluster-databases", "2"])
        .start();
    let mut client = Client::connect(nodes[0].open_router()).expect("the router listens");
    client.ok("SELECT 1");
    nodes[1].client().ok("CLIENT PAUSE 3000 ALL");
    assert_eq!(client.run("INCR a"), "1");
}
