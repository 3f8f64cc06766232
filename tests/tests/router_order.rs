//! Pipelines keep their order over several shards, and MSET, MGET and DEL are atomic. The keys `b`, `c` and `a` are at the nodes 0, 1 and 2.

use crate::one_server::Routers;
use tests::{Client, Cluster, eventually};

pub fn routers() -> Routers {
    Routers::of(Cluster::new().shards(3).args(&["--cluster-node-timeout", "60000"]))
}

/// `lines`: commands, each of which ends with a semicolon.
pub fn send(client: &mut Client, lines: &str) {
    client.send_raw(lines.replace(';', "\r\n").as_bytes()).unwrap();
}

pub fn pipeline(client: &mut Client, lines: &str) -> Vec<String> {
    send(client, lines);
    lines.matches(';').map(|_| client.receive_text()).collect()
}

/// Sends a write for a node that is paused, and one for another node. Returns whether the second one has overtaken the first.
fn is_overtaken(consistency: &str) -> bool {
    let routers = routers();
    let mut client = routers.client(0);
    client.ok(&format!("CONFIG SET router-consistency {consistency}"));
    routers.nodes[1].client().ok("CLIENT PAUSE 600000 WRITE");
    send(&mut client, "SET c job; SET b id;");
    routers.count_blocked(1, "1");
    let is_overtaken = routers.client(0).run("EXISTS b") == "1";
    routers.nodes[1].client().ok("CLIENT UNPAUSE");
    assert_eq!([client.receive_text(), client.receive_text()], ["OK", "OK"]);
    is_overtaken
}

#[test]
fn a_write_waits_for_the_one_before_it_unless_the_directive_says_otherwise() {
    assert_eq!(["strict", "per-shard"].map(is_overtaken), [false, true]);
}

#[test]
fn readers_see_pipelines_in_their_order_and_msets_whole() {
    let routers = routers();
    let [mut writer, mut other, mut reader] = [0, 1, 2].map(|node| routers.client(node));
    writer.ok("MSET a 0 b 0 c 0");
    for (round, length) in (0..90).zip([1, 3, 40].into_iter().cycle()) {
        send(&mut writer, &"INCR a; INCR b; INCR c;".repeat(length));
        send(&mut other, &format!("MSET {{a}}x {round} {{b}}x {round}; DEL {{b}}x {{a}}x;"));
        let reads = "GET c; GET b; GET a; EXISTS {a}x {b}x;".repeat(1 + round % 4);
        for seen in pipeline(&mut reader, &reads).chunks(4) {
            assert!(
                seen[..3].iter().map(|count| count.parse::<u32>().unwrap()).is_sorted() && seen[3] != "1",
                "{seen:?}"
            );
        }
        assert_eq!([other.receive_text(), other.receive_text()], ["OK", "2"]);
        assert!((0..3 * length).map(|_| writer.receive().unwrap().as_int().unwrap()).is_sorted());
    }
    assert_eq!(reader.run("MGET a b c"), "1320 1320 1320");
}

#[test]
fn a_full_shard_refuses_a_whole_mset_but_only_its_own_commands_of_a_pipeline() {
    let routers = routers();
    let mut client = routers.client(0);
    client.ok("MSET a 1 b 1 c 1");
    routers.nodes[1].client().ok("CONFIG SET maxmemory 1");
    assert!(client.run("MSET a 2 b 2 c 2").starts_with("OOM"));
    assert_eq!(client.run("MGET a b c"), "1 1 1");
    let replies = pipeline(&mut client, &"INCR a; INCR c;".repeat(50));
    assert!(replies.iter().skip(1).step_by(2).all(|reply| reply.starts_with("OOM")));
    assert_eq!(replies[98], "51");
    assert_eq!(client.run("DEL a b c"), "3");
}

#[test]
fn split_commands_need_no_permission_for_multi() {
    let routers = routers();
    for node in &routers.nodes {
        node.client().ok("ACL SETUSER app on nopass ~* +mset +msetnx +mget");
    }
    let replies = pipeline(&mut routers.client(0), "AUTH app any; MSETNX a 1 b 1; MSET a 2 c 2; MGET a b c;");
    assert_eq!(replies, ["OK", "1", "OK", "2 1 2"]);
}

#[test]
fn a_blocked_client_is_served_in_the_middle_of_a_long_pipeline() {
    let routers = routers();
    let mut waiting = routers.client(1);
    send(&mut waiting, "BLPOP a 0;");
    routers.count_blocked(2, "1");
    let replies = pipeline(&mut routers.client(0), &"RPUSH a job; INCR c; DEL a; INCR c;".repeat(8));
    assert_eq!(replies[2], "0");
    assert_eq!(waiting.receive_text(), "a job");
}

#[test]
fn the_pipeline_of_a_client_that_has_left_runs_to_its_end() {
    let routers = routers();
    // So it outlasts several rounds of background work.
    routers.nodes[1].client().ok("CLIENT PAUSE 500 WRITE");
    send(&mut routers.client(0), &"INCR b; INCR c; INCR a;".repeat(3));
    eventually("all have run", || routers.nodes[2].server.run("GET a") == "3");
}

#[test]
fn split_commands_find_the_keys_of_a_slot_that_has_half_moved() {
    let routers = routers();
    let (mut client, mut source, mut target) =
        (routers.client(0), routers.nodes[2].client(), routers.nodes[1].client());
    client.ok("MSET {a}stays 1 {a}moves 1");
    target.ok(&format!("CLUSTER SETSLOT 15495 IMPORTING {}", source.run("CLUSTER MYID")));
    source.ok(&format!("CLUSTER SETSLOT 15495 MIGRATING {}", target.run("CLUSTER MYID")));
    source.ok(&format!("MIGRATE 127.0.0.1 {} {{a}}moves 0 60000", routers.nodes[1].server.port));
    client.ok("MSET {a}stays 2 {a}moves 3 {a}new 4 b 5 c 6");
    assert_eq!([source.run("DBSIZE"), target.run("DBSIZE")], ["1", "3"]);
    assert_eq!(client.run("MGET {a}stays {a}moves {a}new b c"), "2 3 4 5 6");
    assert_eq!(
        pipeline(&mut client, "INCR {a}new; DEL {a}stays {a}moves; EXISTS {a}new {a}stays b;"),
        ["5", "2", "2"]
    );
}

#[test]
fn a_shard_that_is_busy_refuses_a_whole_mset_and_keeps_no_transaction_open() {
    let routers = routers();
    let (mut client, mut owner, mut slow) =
        (routers.client(0), routers.nodes[2].client(), routers.nodes[2].client());
    owner.ok("CONFIG SET busy-reply-threshold 1");
    client.ok("CONFIG SET router-hold 5000");
    client.ok("MSET a 1 b 1");
    slow.send(&["EVAL", "redis.call('DBSIZE') while true do end", "0"]).unwrap();
    eventually("the script runs", || owner.run("GET a").starts_with("BUSY"));
    assert!(client.call("MSET a 2 b 2").is_error());
    owner.ok("SCRIPT KILL");
    assert!(slow.receive().unwrap().is_error());
    assert_eq!(pipeline(&mut client, "EVAL return(7) 1 a; MGET a b;"), ["7", "1 1"]);
}

#[test]
fn mset_waits_for_a_pause_that_is_longer_than_router_hold() {
    let routers = routers();
    let replies = pipeline(
        &mut routers.client(0),
        "CONFIG SET router-hold 2000; CLIENT PAUSE 3000 WRITE; MSET a 1 b 1;",
    );
    assert_eq!(replies, ["OK"; 3]);
}

#[test]
fn a_blocked_xread_sees_a_whole_transaction() {
    let routers = routers();
    let mut waiting = routers.client(0);
    send(&mut waiting, "XREAD BLOCK 0 STREAMS a c $ $;");
    routers.count_blocked(1, "1");
    routers.count_blocked(2, "1");
    pipeline(&mut routers.client(1), "MULTI; XADD a 1 f v; XADD c 1 f v; EXEC;");
    assert_eq!(waiting.receive_text(), "a 1-0 f v c 1-0 f v");
}

#[test]
fn a_scan_of_copies_goes_on_at_any_router() {
    let routers = routers();
    let mut clients = [0, 1, 2].map(|node| routers.client(node));
    clients[0].ok(&format!("SADD a{}", String::from_iter((0..600).map(|number| format!(" m{number}")))));
    let (mut cursor, mut count) = ("0".to_string(), 0);
    for turn in 0.. {
        let page = clients[turn % 3]
            .run(&format!("EVAL return(redis.call('SSCAN',KEYS[1],{cursor},'COUNT',50)) 2 a b"));
        (cursor, count) = (page.split(' ').next().unwrap().into(), count + page.matches(" m").count());
        if cursor == "0" || count > 600 {
            break;
        }
    }
    assert_eq!(count, 600);
}

#[test]
fn wait_in_a_transaction_on_copies_counts_no_replica_of_the_router() {
    let routers = Routers::of(Cluster::new().shards(2).replicas_of(0, 1));
    for node in [0, 2] {
        assert_eq!(
            pipeline(&mut routers.client(node), "SET b 1; MULTI; RENAME b a; WAIT 1 0; EXEC;")[4],
            "OK 0"
        );
    }
}

#[test]
fn a_slot_that_is_to_move_key_by_key_asks_for_room() {
    let routers = routers();
    routers.client(0).ok("SETRANGE a 8000000 x");
    let (mut target, import) =
        (routers.nodes[1].client(), format!("CLUSTER SETSLOT 15495 IMPORTING {}", routers.nodes[2].id));
    target.ok("CONFIG SET maxmemory 6mb");
    assert!(target.run(&import).contains("OOM The slots need"));
    target.ok("CONFIG SET maxmemory 60mb");
    target.ok(&import);
}
