//! More data than memory: files, replicas and slot moves with values on flash, on good days and on bad ones.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use tests::cluster_node::ClusterNode;
use tests::server::redis_binary;
use tests::{Client, Server, Value, wait_for};

const MEMORY: u64 = 8 << 20;
const TIER: &[&str] = &[
    "--save",
    "",
    "--workers",
    "1",
    "--maxmemory",
    "8mb",
    "--cold-dir",
    "flash",
    "--repl-backlog-size",
    "256kb",
    "--rdbcompression",
    "no",
];
const THIN: &[&str] = &["--appendonly", "yes", "--cold-base", "thin"];
/// Keys whose values take five times the memory.
const ALL: Range<usize> = 0..4200;
const FEW: Range<usize> = 0..20;

fn with<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [TIER, more].concat()
}
fn value(number: usize) -> String {
    format!("<{number:08}>").repeat(1000)
}
fn number(client: &mut Client, field: &str) -> u64 {
    client.info(field).parse().expect("a number")
}
fn until(client: &mut Client, field: &str, value: &str) {
    wait_for(&format!("{field}:{value}"), || (client.info(field) == value).then_some(()));
}

/// Sends the command that `line` makes for each key, some at a time.
fn each(
    server: &Server,
    keys: Range<usize>,
    line: impl Fn(usize) -> Vec<String>,
    check: impl Fn(usize, Value),
) {
    let mut client = server.client();
    for some in keys.collect::<Vec<_>>().chunks(10) {
        some.iter().for_each(|i| client.send(&line(*i)).unwrap());
        let replies: Vec<Value> = some.iter().map(|_| client.receive().unwrap()).collect();
        for (i, reply) in some.iter().zip(replies) {
            // On a busy machine a lease may come late.
            let served = |reply| {
                Some(reply)
                    .filter(|reply| !matches!(reply, Value::Error(text) if text.starts_with("CLUSTERDOWN")))
            };
            check(
                *i,
                served(reply)
                    .unwrap_or_else(|| wait_for("the lease", || served(client.try_call(&line(*i)).unwrap()))),
            );
        }
    }
}
fn write(server: &Server, command: &str, keys: Range<usize>, value: impl Fn(usize) -> String) {
    let line = |i| vec![command.into(), format!("key:{i}"), value(i)];
    each(server, keys, line, |_, reply| assert!(!reply.is_error(), "{reply:?}"));
}
fn assert_has(server: &Server, keys: Range<usize>) {
    let line = |i| vec!["GET".into(), format!("key:{i}")];
    each(server, keys, line, |i, reply| {
        assert!(reply.as_text() == Some(&value(i)), "key:{i}: {:.80}", format!("{reply:?}"))
    });
}
/// A few values of each type, all on flash. Returns their digest.
fn fill_few(server: &Server) -> String {
    write(server, "SET", FEW, value);
    let mut client = server.client();
    for line in [
        "RPUSH l a b",
        "SADD s 1 2",
        "HSET h f v",
        "ZADD z 0.1 m",
        "XADD x 1-1 f v",
        "SET n 1 EX 9999",
        "APPEND n 2",
    ] {
        client.ok(line);
    }
    assert_eq!(client.ok("DEBUG COLD *"), Value::Int(26));
    digest(server)
}
fn digest(server: &Server) -> String {
    server.client().text("DEBUG DIGEST")
}
/// Returns `aof_last_bgrewrite_status`.
fn rewrite(server: &Server) -> String {
    let mut client = server.client();
    until(&mut client, "aof_rewrite_in_progress", "0");
    client.ok("BGREWRITEAOF");
    until(&mut client, "aof_rewrite_in_progress", "0");
    client.info("aof_last_bgrewrite_status")
}
/// Changes a byte wherever the value of this number stands on flash.
fn damage(server: &Server, number: usize) {
    let (path, value) = (server.dir.join("flash/00000001.cold"), value(number));
    let at = fs::read(&path).unwrap().windows(10).rposition(|bytes| value.as_bytes().starts_with(bytes));
    fs::File::options()
        .write(true)
        .open(path)
        .unwrap()
        .write_all_at(b"!", at.expect("it is cold") as u64)
        .unwrap();
}
/// Waits for `is_done`, and looks at the server's memory meanwhile.
fn stays_below_the_limit(server: &Server, mut is_done: impl FnMut(&mut Client) -> bool) {
    let mut client = server.client();
    wait_for("the data", || {
        let (is_done, info) = (is_done(&mut client), client.text("INFO memory"));
        let field =
            |name| info.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok()).unwrap();
        let used = field("used_memory:") - field("mem_not_counted_for_evict:");
        // What was read at a time is put in before anybody looks.
        assert!(used < MEMORY + MEMORY / 8, "{used} bytes are used");
        is_done.then_some(())
    });
}
fn catch_up(replica: &Server, primary: &Server) {
    let end = number(&mut primary.client(), "master_repl_offset");
    stays_below_the_limit(replica, |client| {
        client.info("master_link_status") == "up" && number(client, "master_repl_offset") >= end
    });
}
fn follow(replica: &Server, primary: &Server) {
    replica.client().ok(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    catch_up(replica, primary);
}
/// A primary, and a replica that has asked it for lost values.
fn pair() -> (Server, Server) {
    let (primary, replica) = (Server::start(TIER), Server::start(TIER));
    follow(&replica, &primary);
    wait_for("the second connection", || {
        primary.client().text("CLIENT LIST TYPE normal").contains("cmd=replconf").then_some(())
    });
    (primary, replica)
}
/// A primary of all slots, its replica, and a primary without slots.
fn cluster(more: &[&str]) -> [ClusterNode; 3] {
    let nodes = [(); 3].map(|()| ClusterNode::start_with("", &with(more)));
    nodes[0].client().ok("CLUSTER ADDSLOTSRANGE 0 16383");
    nodes[1..].iter().for_each(|node| node.meet(&nodes[0]));
    accepted(&nodes[1], &format!("CLUSTER REPLICATE {}", nodes[0].id));
    nodes.iter().for_each(|node| node.waits_for("cluster_can_fail_over", "yes"));
    until(&mut nodes[1].client(), "master_link_status", "up");
    accepted(&nodes[0], "DEL key:0");
    nodes
}
fn accepted(node: &ClusterNode, line: &str) {
    wait_for(line, || (!node.client().call(line).is_error()).then_some(()));
}
/// For clusters that are busy and are to keep their primary.
const PATIENT: &[&str] = &["--cluster-node-timeout", "4000"];

#[test]
fn memory_stays_below_the_limit_while_loading() {
    let logged = with(&["--appendonly", "yes"]);
    let mut server = Server::start(&logged);
    write(&server, "SET", ALL, value);
    server.client().ok("SAVE");
    for args in [&logged, TIER] {
        server.kill();
        server.restart_to_load(args);
        stays_below_the_limit(&server, |client| client.info("loading") == "0");
        assert_has(&server, ALL);
    }
}

#[test]
fn a_full_sync_replaces_five_times_the_memory_in_every_way() {
    let (primary, replica) = (Server::start(TIER), Server::start(TIER));
    write(&primary, "SET", ALL, value);
    for way in ["on-empty-db", "swapdb", "disabled"] {
        replica.client().ok(&format!("CONFIG SET repl-diskless-load {way}"));
        follow(&replica, &primary);
        assert_has(&replica, ALL);
        replica.client().ok("REPLICAOF NO ONE");
    }
    assert_eq!(primary.client().info("sync_full"), "3");
}

#[test]
fn replica_keeps_up_with_cold_writes() {
    let (primary, replica) = pair();
    // All of the stream is there at once.
    replica.freeze();
    write(&primary, "SET", ALL, |i| value(i)[10..].into());
    write(&primary, "APPEND", ALL, |i| value(i)[..10].into());
    replica.signal(libc::SIGCONT);
    catch_up(&replica, &primary);
    let mut client = replica.client();
    assert!(number(&mut client, "cold_blocking_reads") < number(&mut client, "cold_hits") / 4);
    assert_has(&replica, ALL);
}

#[test]
fn stock_redis_loads_the_snapshot_and_follows_but_refuses_a_thin_base() {
    let Some(redis) = redis_binary() else { return };
    let mut server = Server::start(&with(THIN));
    let expected = fill_few(&server);
    let (stock, behind) =
        (Server::start_binary(redis, &["--repl-diskless-sync-delay", "0"]), Server::start(TIER));
    follow(&stock, &server);
    follow(&behind, &stock);
    assert_eq!(digest(&behind), expected);
    let expected = digest(&stock);
    assert!(server.log().contains("announces no cold-dir"));
    rewrite(&server);
    server.shut_down("SAVE NOW");
    let mut stock = server.follow(redis, &[]);
    assert_eq!(digest(&stock), expected);
    stock.kill();
    assert!(!stock.restart_to_fail(&["--appendonly", "yes"]).0.success());
}

#[test]
fn a_thin_base_brings_every_type_back_and_is_no_snapshot() {
    let mut server = Server::start(&with(THIN));
    fill_few(&server);
    let mut client = server.client();
    // Too long for its place to tell its length.
    client.ok("CONFIG SET maxmemory 100mb");
    client.ok("SETRANGE long 4200000 x");
    client.ok("DEBUG COLD long");
    let describe = |server: &Server| {
        let encodings =
            ["l", "s", "h", "z", "x", "n"].map(|key| server.client().text(&format!("OBJECT ENCODING {key}")));
        (encodings, server.client().info("cold_bytes"), digest(server))
    };
    let expected = describe(&server);
    assert_eq!(rewrite(&server), "ok");
    client.ok("DEBUG LOADAOF");
    server.kill();
    server.restart(&with(THIN));
    assert_eq!(describe(&server), expected);
    server.kill();
    assert!(fs::copy(server.log_file(".base.thin"), server.dir.join("dump.rdb")).unwrap() < 2000);
    assert!(server.restart_to_fail(&["--rdb-skip-unknown", "yes"]).1.contains("a thin base"));
    assert!(server.restart_to_fail(&with(&["--cold-store", "sled"])).1.contains("needs cold-store log"));
}

#[test]
fn kill_9_during_rewrites_loses_no_value() {
    for base in ["whole", "thin"] {
        let args = with(&["--appendonly", "yes", "--cold-base", base]);
        let (mut server, mut end) = (Server::start(&args), 0);
        for after in [0, 300, 30] {
            write(&server, "SET", end..end + 500, value);
            server.client().call("BGREWRITEAOF");
            write(&server, "SET", end + 500..end + 500 + after, value);
            end += 500 + after;
            server.kill();
            server.restart(&args);
        }
        assert_has(&server, 0..end);
    }
}

#[test]
fn no_snapshot_lacks_a_value_and_set_heals_a_bad_record() {
    let args = with(&["--appendonly", "yes"]);
    let (mut server, replica) = (Server::start(&args), Server::start(TIER));
    fill_few(&server);
    let mut client = server.client();
    client.ok("SAVE");
    damage(&server, 7);
    assert!(matches!(client.call("GET key:7"), Value::Error(text) if text.starts_with("IOERR")));
    assert!(matches!(client.call("SAVE"), Value::Error(text) if text.contains("'key:7'")));
    assert_eq!(rewrite(&server), "err");
    replica.client().ok(&format!("REPLICAOF 127.0.0.1 {}", server.port));
    wait_for("the sync to fail", || {
        server.log().contains("for replicas: the value of key 'key:7'").then_some(())
    });
    assert_eq!(replica.client().ok("DBSIZE"), Value::Int(0));
    drop(replica);
    for args in [&args, TIER] {
        server.kill();
        server.restart(args);
        assert_has(&server, FEW);
    }
    server.client().ok("DEBUG COLD *");
    damage(&server, 7);
    server.client().ok("SET key:7 new");
    server.client().ok("SAVE");
}

#[test]
fn when_the_folder_vanishes_a_thin_base_is_made_whole() {
    let mut server = Server::start(&with(THIN));
    let expected = fill_few(&server);
    rewrite(&server);
    assert_ne!(server.client().info("cold_base_bytes"), "0");
    fs::remove_dir_all(server.dir.join("flash")).unwrap();
    until(&mut server.client(), "cold_state", "failing");
    until(&mut server.client(), "cold_base_bytes", "0");
    server.kill();
    server.restart(&with(THIN));
    assert_eq!(digest(&server), expected);
}

#[test]
fn t5_without_its_folder_a_replica_syncs_and_a_primary_does_not_start() {
    let [mut primary, mut replica, _voter] = cluster(&[THIN, PATIENT].concat());
    let expected = fill_few(&primary.server);
    let lose_folder = |server: &mut Server| {
        server.client().ok("DEBUG COLD *");
        rewrite(server);
        server.kill();
        fs::remove_file(server.dir.join("flash/00000001.cold")).unwrap();
    };
    catch_up(&replica.server, &primary.server);
    lose_folder(&mut replica.server);
    replica.start_again();
    catch_up(&replica.server, &primary.server);
    assert!(replica.server.log().contains("starts without data"));
    assert_eq!(digest(&replica.server), expected);
    until(&mut replica.client(), "cold_base_bytes", "0");
    lose_folder(&mut primary.server);
    let (status, log) =
        primary.server.restart_to_fail(&with(&[THIN, &["--cluster-enabled", "yes"]].concat()));
    assert!(!status.success() && log.contains("00000001.cold is missing"), "{log}");
}

#[test]
fn a_lost_value_comes_from_a_replica_and_never_a_stale_one() {
    let (primary, replica) = pair();
    fill_few(&primary);
    catch_up(&replica, &primary);
    replica.client().ok("DEBUG COLD key:3");
    (3..5).for_each(|number| damage(&primary, number));
    assert_has(&primary, FEW);
    // The replica stays behind, with an earlier value of the same length.
    replica.client().ok("CLIENT PAUSE 100000 WRITE");
    let mut client = primary.client();
    client.ok(&format!("SET key:5 {}", value(55)));
    client.ok("DEBUG COLD key:5");
    damage(&primary, 55);
    assert!(matches!(client.call("GET key:5"), Value::Error(text) if text.starts_with("IOERR")));
    replica.client().ok("CLIENT UNPAUSE");
    assert!(client.text("GET key:5") == value(55));
    assert!(client.call(&format!("REPLCONF shoal-side {} LOST", "0".repeat(40))).is_error());
}

#[test]
fn a_replica_that_cannot_read_what_its_stream_changes_syncs_anew() {
    let ((primary, replica), nodes) = (pair(), cluster(&[PATIENT, &["--durability", "in-sync"]].concat()));
    for (primary, replica) in [(&primary, &replica), (&nodes[0].server, &nodes[1].server)] {
        fill_few(primary);
        catch_up(replica, primary);
        replica.client().ok("DEBUG COLD *");
        damage(replica, 3);
        primary.client().ok("APPEND key:3 more");
        catch_up(replica, primary);
        assert_eq!(digest(replica), digest(primary));
    }
}

#[test]
fn a_replica_has_in_memory_what_clients_of_its_primary_read() {
    const HOT: Range<usize> = 0..100;
    let (primary, replica) = pair();
    primary.client().ok("CONFIG SET maxmemory 100mb");
    write(&primary, "SET", HOT, value);
    catch_up(&replica, &primary);
    write(&primary, "SET", HOT.end..1500, value);
    catch_up(&replica, &primary);
    let mut client = replica.client();
    HOT.for_each(|i| drop(client.ok(&format!("DEBUG COLD key:{i}"))));
    let touch = HOT.fold("TOUCH".to_string(), |line, i| format!("{line} key:{i}"));
    let mut reader = primary.client();
    wait_for("the values in use", || {
        reader.ok(&touch);
        { HOT }.all(|i| client.text(&format!("OBJECT TIER key:{i}")) == "memory").then_some(())
    });
    assert!(number(&mut client, "cold_keys") > 700);
}

#[test]
fn a_failover_and_slot_moves_with_cold_values() {
    let [mut primary, replica, target] = cluster(PATIENT);
    write(&primary.server, "SET", ALL, value);
    catch_up(&replica.server, &primary.server);
    assert!(number(&mut replica.client(), "cold_keys") > ALL.end as u64 * 4 / 5);
    primary.server.kill();
    accepted(&replica, "GET key:0");
    assert_has(&replica.server, ALL);
    accepted(&replica, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 16383 NODE {}", target.id));
    stays_below_the_limit(&target.server, |client| !client.call("GET key:0").is_error());
    assert_has(&target.server, ALL);
    until(&mut replica.client(), "cold_bytes", "0");
}

#[test]
fn a_primary_whose_folder_has_vanished_is_ill_and_hands_over() {
    let [primary, replica, _voter] = cluster(&[]);
    accepted(&primary, "CLUSTER CONFIG SET heal yes");
    fill_few(&primary.server);
    fs::remove_dir_all(primary.server.dir.join("flash")).unwrap();
    let explain = || format!("{:?}", primary.client().call("CLUSTER EXPLAIN").as_list().map(texts));
    wait_for("the reason", || explain().contains("its cold-dir fails (replace the node)").then_some(()));
    accepted(&replica, "GET key:0");
    assert_has(&replica.server, FEW);
}

fn texts(values: &[Value]) -> String {
    values
        .iter()
        .map(|value| value.as_list().map_or_else(|| value.as_text().unwrap_or_default().into(), texts))
        .collect()
}

#[test]
fn a_transaction_gets_its_values_while_a_reader_of_a_large_one_waits_for_its_slot() {
    let node = tests::Cluster::new().args(&with(&["--cluster-node-timeout", "10000"])).start().remove(0);
    let (mut reader, mut router) = (node.client(), node.client());
    for line in ["SETRANGE {a}1 600000 x", "SETRANGE {a}2 600000 y", "DEBUG COLD *"] {
        reader.ok(line);
    }
    for line in ["CLUSTER ROUTE default 2", "MULTI", "GETRANGE {a}2 -1 -1"] {
        router.ok(line);
    }
    // The worker takes the hold while the reader's value is on its way. That value fills the room for reads.
    reader.ok("PING");
    node.server.freeze();
    reader.send(&["GETRANGE", "{a}1", "-1", "-1"]).unwrap();
    router.send(&["CLUSTER", "HOP", "HOLD"]).unwrap();
    router.send(&["EXEC"]).unwrap();
    node.server.signal(libc::SIGCONT);
    assert_eq!([router.receive_text(), router.receive_text(), reader.receive_text()], ["HELD", "y", "x"]);
}

#[test]
fn scripts_that_wait_for_each_other_get_their_values_from_flash() {
    let server = Server::start(TIER);
    write(&server, "SET", ALL, value);
    let mut client = server.client();
    let keys =
        ALL.map(|i| format!("key:{i}")).filter(|key| client.run(&format!("OBJECT TIER {key}")) == "flash");
    let keys = Vec::from_iter(keys.take(3));
    let mut holder = crate::turns::halt(&server, "shared", 0);
    let waiters = Vec::from_iter(keys.iter().map(|key| {
        let mut waiter = server.client();
        waiter.send(&["EVAL", "return #redis.call('GET', KEYS[2])", "2", "shared", key]).unwrap();
        waiter
    }));
    tests::eventually("all wait", || client.text("CLIENT LIST").matches("cmd=eval").count() == 4);
    client.ok("SUBSCRIBE go");
    assert_eq!(holder.receive_text(), "2");
    for mut waiter in waiters {
        assert_eq!(waiter.receive_text(), "10000");
    }
}
