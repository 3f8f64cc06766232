//! `shoal-cli cluster verify`: it names each key that differs and no other, whatever clients and the cluster do meanwhile.

use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};
use tests::cli::{self, text};
use tests::cluster_node::ClusterNode as Node;
use tests::{Client, Server, Value, wait_for};

/// Each line changes what replication keeps equal of the key in its second word, or its third behind XGROUP.
const CHANGES: &str = "SET text a; PEXPIREAT text 4000000000000; PEXPIREAT text 4000000000001; RPUSH list a b; LSET list 0 b; \
    SADD set 1 2; SADD set a; ZADD zset -0 a; ZADD zset 1 b; HSET hash f v g v; HPEXPIREAT hash 4000000000000 FIELDS 1 f; \
    XADD s 1-1 f v; XADD s 2-1 f v; XSETID s 3-1; XSETID s 3-1 ENTRIESADDED 9; XSETID s 3-1 MAXDELETEDID 1-0; XGROUP CREATE s g 0; \
    XGROUP CREATECONSUMER s g a; XGROUP CREATECONSUMER s g b; XGROUP SETID s g 1-1; XGROUP SETID s g 1-1 ENTRIESREAD 1; \
    XCLAIM s g a 0 1-1 FORCE; XCLAIM s g b 0 1-1; ARSET array 7 a; ARINSERT array b; PFADD hll a; BF.ADD bloom a; BF.ADD bloom b; \
    CF.ADD cuckoo a; CF.ADD cuckoo a; CMS.INITBYDIM cms 9 2; CMS.INCRBY cms a 1; TOPK.RESERVE top 2; TOPK.ADD top a; \
    TDIGEST.CREATE t; TDIGEST.ADD t 1.5; TS.CREATE ts; TS.ADD ts 1 1; TS.ALTER ts LABELS a 1; \
    GRAPH.QUERY graph CREATE()-[:K]->(); GRAPH.QUERY graph CREATE({n:1}); GRAPH.CONSTRAINT CREATE graph MANDATORY NODE P PROPERTIES 1 n; \
    JSON.SET json $ [1,2.0]; JSON.SET json $[0] 1.0; VADD v VALUES 2 1 0 a; VADD v VALUES 2 0 1 b; \
    VADD v VALUES 2 1 1 c; VREM v a; VSETATTR v b {\"a\":1}; FT.SUGADD sug a 1; FT.SUGADD sug a 2; FT.SUGADD sug a 2 PAYLOAD p";

/// Primaries first, each with one replica.
pub fn formed(shards: usize, args: &[&str]) -> Vec<Node> {
    // On a busy machine no node is to be taken for dead.
    let args = [&["--cluster-node-timeout", "15000"], args].concat();
    tests::Cluster::new().shards(shards).replicas(1).args(&args).create()
}

fn verify(node: &Node, options: &[&str]) -> Output {
    cli::cluster(&[], &[&["verify", &node.address()], options].concat()).output().expect("it runs")
}

pub fn assert_equal(node: &Node) -> String {
    let ended = verify(node, &[]);
    assert!(ended.status.success() && text(&ended).contains("[OK] No difference"), "{}", text(&ended));
    text(&ended)
}

fn replicate(client: &mut Client) {
    assert_eq!(client.ok("WAIT 1 0").as_int(), Some(1));
}

/// Runs `test` while a client of `port` sends `lines` again and again, each time with another number in the place of `#`.
fn while_writing(port: u16, lines: &[&str], test: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = Stop(&is_over);
        scope.spawn(|| {
            let mut client = Client::connect(port).expect("it listens");
            for number in (0..200).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                for line in lines {
                    if let Value::Error(moved) = client.call(&line.replace('#', &number.to_string()))
                        && let Some(port) = moved.rsplit(':').next().and_then(|port| port.parse().ok())
                    {
                        client = Client::connect(port).expect("it listens");
                    }
                }
            }
        });
        test();
    });
}

/// A hash that is reserved while its digest is taken.
fn add_large(client: &mut Client, key: &str) {
    let fields: String = (0..3000).map(|i| format!(" field:{i} {i}")).collect();
    client.ok(&format!("HSET {key}{fields}"));
}

#[test]
fn a_digest_sees_each_change_and_survives_a_file() {
    let server = Server::start(&["--workers", "1"]);
    let mut client = server.client();
    for line in CHANGES.split("; ") {
        let has_verb = line.starts_with("XGROUP") || line.starts_with("GRAPH.CONSTRAINT");
        let key = line.split(' ').nth(if has_verb { 2 } else { 1 }).unwrap();
        let before = client.ok(&format!("DEBUG DIGEST-VALUE {key}"));
        client.ok(line);
        assert_ne!(client.ok(&format!("DEBUG DIGEST-VALUE {key}")), before, "{line}");
    }
    let all = client.text("DEBUG DIGEST");
    client.ok("CONFIG SET hash-max-listpack-entries 0 set-max-intset-entries 0 zset-max-listpack-entries 0");
    client.ok("DEBUG RELOAD");
    assert_eq!((client.text("DEBUG DIGEST"), 40), (all.clone(), all.len()));
}

#[test]
fn equal_copies_are_equal_while_clients_write_and_keys_expire() {
    let nodes = formed(1, &[]);
    let mut client = nodes[0].client();
    client.ok("FT.CREATE index PREFIX 1 doc: SCHEMA n NUMERIC");
    CHANGES.split("; ").for_each(|line| drop(client.ok(line)));
    add_large(&mut client, "large");
    // Reading its history again counts as a delivery at the primary alone.
    client.ok("XREADGROUP GROUP g b STREAMS s 0");
    let writes = [
        "INCR hot",
        "HINCRBY large field:# 1",
        "SET short:# v PX 3",
        "HINCRBY doc:# n 1",
        "HPEXPIRE doc:# 2 FIELDS 1 n",
        "HSET doc:1# n # other 1",
        "PEXPIRE doc:1# 2",
    ];
    while_writing(nodes[0].server.port, &writes, || {
        (0..3).for_each(|_| assert!(assert_equal(&nodes[0]).contains("Indexes: 1.")));
    });
    assert_eq!(nodes[1].client().info("unexpected_error_replies"), "0");
}

#[test]
fn keys_that_differ_are_named_also_if_they_are_written_all_the_time() {
    let nodes = formed(1, &["--cluster-databases", "2"]);
    let (mut primary, mut replica) = (nodes[0].client(), nodes[1].client());
    add_large(&mut primary, "large");
    for line in ["MSET {a}same 1 {a}gone 1 {a}lease 1", "SET hot 0"] {
        primary.ok(line);
    }
    replicate(&mut primary);
    replica.ok("SAVE");
    for line in ["DEL {a}gone", "EXPIRE {a}lease 9999", "INCR hot", "HSET large new 1", "SELECT 1"] {
        primary.ok(line);
    }
    primary.try_call(&[&b"SET"[..], b"\x1b[2J\xff \n", b"1"]).unwrap();
    replicate(&mut primary);
    // The replica loses the writes since its snapshot, and goes on with the stream.
    replica.ok("DEBUG RELOAD NOSAVE");

    while_writing(nodes[0].server.port, &["INCR hot", "HINCRBY large field:# 1", "INCR {a}same"], || {
        let ended = verify(&nodes[0], &[]);
        let said = text(&ended);
        for line in [
            r#""{a}gone" (slot 15495, database 0) is extra"#,
            r#""{a}lease" (slot 15495, database 0) is different"#,
            r#""hot" (slot 6093, database 0) is different"#,
            r#": "large" (slot "#,
            r#": "\x1b[2J\xff \n" (slot "#,
            "database 1) is missing",
            "Keys that differ: 5. Undecided keys: 0. Nodes not compared in full: 0",
        ] {
            assert!(said.contains(line), "{line}: {said}");
        }
        assert_eq!(ended.status.code(), Some(1));
    });
    let json = text(&verify(&nodes[0], &["--json"]));
    assert!(json.contains(r#""key_hex": "1b5b324aff200a""#) && json.contains(r#""ok": false"#), "{json}");
    let cut = text(&verify(&nodes[0], &["--limit", "2"]));
    assert!(cut.contains("Keys that differ: 2. Undecided keys: 0. Nodes not compared in full: 1"), "{cut}");
}

/// Equal digests of such a key prove nothing, so the tool has to hear of it.
#[test]
fn a_replica_notes_the_keys_that_are_written_while_it_is_compared() {
    let nodes = formed(1, &["--cluster-databases", "2"]);
    let (mut primary, mut replica) = (nodes[0].client(), nodes[1].client());
    replica.ok("CLUSTER DIGEST WATCH 15495 15495");
    for line in ["INCR {a}1", "DECR {a}1", "INCR {b}1", "MULTI", "INCR {a}2", "SELECT 1", "INCR {a}3", "EXEC"]
    {
        primary.ok(line);
    }
    replicate(&mut primary);
    let key = |(db, name): (i64, &str)| Value::Array(vec![Value::Int(db), Value::Bulk(name.into())]);
    let written = [(0, "{a}1"), (0, "{a}2"), (1, "{a}3")].map(key);
    assert_eq!(replica.ok("CLUSTER DIGEST WRITTEN"), Value::Array(written.into()));
}

#[test]
fn a_node_that_cannot_be_compared_is_a_failure() {
    let mut nodes = formed(1, &[]);
    let assert_fails = |primary: &Node, reason: &str| {
        let ended = verify(primary, &["--timeout", "1"]);
        let said = text(&ended);
        assert!(ended.status.code() == Some(1) && said.contains(reason), "{reason}: {said}");
    };
    let not_compared = format!("{} was not compared in full", nodes[1].address());
    nodes[1].client().ok("CONFIG SET masterauth wrong");
    nodes[0].client().ok("CLIENT KILL TYPE replica");
    wait_for("the end of the link", || {
        (nodes[1].client().info("master_link_status") == "down").then_some(())
    });
    assert_fails(&nodes[0], &not_compared);
    nodes[1].server.kill();
    assert_fails(&nodes[0], &not_compared);
}

#[test]
fn a_failover_and_moving_slots_are_no_difference() {
    let nodes = formed(2, &[]);
    let mut client = nodes[0].client();
    let owned =
        (0..).map(|i| format!("{{{i}}}")).find(|tag| !client.call(&format!("SET {tag} 1")).is_error());
    let (tag, port) = (owned.unwrap(), nodes[0].server.port);
    let slot = client.ok(&format!("CLUSTER KEYSLOT {tag}")).as_int().unwrap();
    let replica =
        nodes[2..].iter().find(|node| node.client().info("master_port") == port.to_string()).unwrap();
    while_writing(port, &[&format!("INCR {tag}hot"), &format!("RPUSH {tag}list:# a")], || {
        std::thread::scope(|scope| {
            let changes = scope.spawn(|| {
                cli::succeeds(cli::cluster(&[], &["failover", &replica.address()]));
                let mut owner = replica.client();
                let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes[1].id);
                wait_for("the move to begin", || (!owner.call(&migrate).is_error()).then_some(()));
                wait_for("the move", || (owner.ok("DBSIZE").as_int() == Some(0)).then_some(()));
            });
            while !changes.is_finished() {
                assert_equal(&nodes[1]);
            }
        });
        assert!(!assert_equal(&nodes[0]).contains("Keys compared: 0."));
    });
}

#[test]
fn values_stay_on_flash_and_as_long_unused_as_they_were() {
    let nodes =
        formed(1, &["--cold-dir", "flash", "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lfu"]);
    let (mut client, value) = (nodes[0].client(), "x".repeat(500));
    client.ok("CONFIG SET lfu-decay-time 0");
    client.ok("FT.CREATE index SCHEMA f TAG");
    (0..50).for_each(|i| drop(client.ok(&format!("HSET cold:{i} f {value}"))));
    assert_eq!(client.ok("DEBUG COLD *").as_int(), Some(50));
    add_large(&mut client, "large");
    let state = |client: &mut Client| {
        (client.info("cold_keys"), client.ok("OBJECT FREQ large"), client.ok("OBJECT FREQ cold:1"))
    };
    let before = state(&mut client);
    (0..2).for_each(|_| assert!(assert_equal(&nodes[0]).contains("Keys compared: 51.")));
    assert_eq!(state(&mut client), before);
    assert_eq!(client.info("cold_blocking_reads"), "0");
}
