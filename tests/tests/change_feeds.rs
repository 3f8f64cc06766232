//! Change feeds with real processes: files, replicas, slot migrations, the router, users and regions.

use proto::Slot;
use std::collections::BTreeMap;
use tests::client::flat;
use tests::cluster_node::ClusterNode;
use tests::{Client, Cluster, Server, cli, eventually, regions, wait_for};

fn set_feeds(client: &mut Client, feeds: &str) -> String {
    flat(&client.try_call(&["CONFIG", "SET", "change-feeds", feeds]).unwrap())
}

/// Waits until the stream has at least so many entries. Returns the values of these fields of each.
fn entries(client: &mut Client, stream: &str, count: usize, names: &str) -> Vec<String> {
    let all = wait_for(&format!("{count} entries in {stream}"), || {
        client
            .call(&format!("XRANGE {stream} - +"))
            .as_list()
            .filter(|all| all.len() >= count)
            .map(<[_]>::to_vec)
    });
    let fields = all.iter().map(|entry| {
        let pairs = entry.as_list().unwrap()[1].as_list().unwrap().chunks(2);
        BTreeMap::from_iter(pairs.map(|pair| (flat(&pair[0]), flat(&pair[1]))))
    });
    fields
        .map(|mut fields| Vec::from_iter(names.split(' ').filter_map(|name| fields.remove(name))).join(" "))
        .collect()
}

/// What [`entries`] gives for `n value` of a counter.
fn counted(up_to: usize) -> Vec<String> {
    (1..=up_to).map(|number| format!("{number} {number}")).collect()
}

fn waits_for_state(server: &Server, words: &str) {
    eventually(words, || server.info("change_feed0").contains(words));
}

fn cluster(layout: Cluster<'_>, feeds: &str) -> Vec<ClusterNode> {
    let nodes = layout.start();
    nodes[0].waits_for("cluster_feature_level", "10");
    assert_eq!(set_feeds(&mut nodes[0].client(), feeds), "OK");
    nodes
}

fn move_slot_of(key: &str, from: &ClusterNode, to: &ClusterNode) {
    let slot = Slot::of_key(key.as_bytes());
    from.insist(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", to.id));
    eventually("the slot has moved", || to.owns(slot) && !from.owns(slot));
}

#[test]
fn a_waiting_group_gets_an_expired_hash_with_its_fields() {
    let server = Server::shoal(&["--change-feeds", "stream abandoned match cart:* events x values 64kb"]);
    let mut client = server.client();
    client.ok("XGROUP CREATE abandoned mailer 0 MKSTREAM");
    client.ok("HSET cart:17 sku A7 count 2");
    client.ok("PEXPIRE cart:17 1");
    let reply = client.run("XREADGROUP GROUP mailer me BLOCK 0 STREAMS abandoned >");
    let head = format!(" event expired key cart:17 db 0 slot {} n 1 at ", Slot::of_key(b"cart:17"));
    assert!(reply.contains(&head) && reply.ends_with(" type hash .sku A7 .count 2"), "{reply}");
}

#[test]
fn entries_that_wait_survive_each_kind_of_restart() {
    for (appendonly, save) in [("yes", "PING"), ("yes", "BGREWRITEAOF"), ("no", "SAVE")] {
        let mut server =
            Server::shoal(&["--appendonly", appendonly, "--change-feeds", "stream s match a values 9"]);
        server.run("INCR a");
        entries(&mut server.client(), "s", 1, "n");
        for line in ["RENAME s aside", "SET s blocked", "INCR a", "INCR a", save] {
            server.client().ok(line);
        }
        eventually("the rewrite ends", || server.info("aof_rewrite_in_progress") == "0");
        match save {
            // A crash would add a gap.
            "SAVE" => server.shut_down(save),
            _ => server.kill(),
        }
        server.start_again();
        waits_for_state(&server, "state=failing");
        assert!(server.info("change_feed0").contains("last_error=WRONGTYPE"));
        server.run("INCR a");
        server.run("RENAME aside s");
        assert_eq!(entries(&mut server.client(), "s", 4, "n value"), counted(4), "{save}");
        waits_for_state(&server, "state=ok,waiting_bytes=0,lag_ms=0");
    }
}

#[test]
fn a_key_that_has_expired_in_a_snapshot_gives_its_entry() {
    let mut server =
        Server::shoal(&["--enable-debug-command", "yes", "--change-feeds", "stream s events x values 9"]);
    for line in ["DEBUG SET-ACTIVE-EXPIRE 0", "SET a 1 PX 1"] {
        server.client().ok(line);
    }
    server.shut_down("SAVE");
    server.start_again();
    assert_eq!(entries(&mut server.client(), "s", 1, "event key value"), ["expired a 1"]);
}

#[test]
fn explain_names_a_primary_whose_file_lacks_the_feed() {
    let nodes = [ClusterNode::start_with("", &["--change-feeds", "stream s"]), ClusterNode::start("")];
    nodes[0].client().ok("CLUSTER ADDSLOTSRANGE 0 8000");
    nodes[1].client().ok("CLUSTER ADDSLOTSRANGE 8001 16383");
    nodes[1].meet(&nodes[0]);
    eventually("a warning", || {
        nodes[0].client().run("CLUSTER EXPLAIN").contains("have different change-feeds")
    });
}

#[test]
fn a_promoted_replica_sends_what_waited_at_its_primary() {
    for load in ["disabled", "swapdb"] {
        let args = [
            "--change-feeds",
            "stream s values 9",
            "--repl-diskless-load",
            load,
            "--repl-diskless-sync-delay",
            "0",
        ];
        let (primary, replica) = (Server::shoal(&args), Server::shoal(&args));
        primary.run("SET s blocked");
        primary.run("INCR a");
        replica.replicate(&primary);
        replica.catch_up(&primary);
        primary.run("INCR a");
        replica.catch_up(&primary);
        for line in ["REPLICAOF NO ONE", "INCR a", "DEL s"] {
            replica.client().ok(line);
        }
        let mut all = entries(&mut replica.client(), "s", 4, "lost value");
        let gap = all.iter().position(|entry| entry == "-1");
        all.remove(gap.expect("the primary may have had more"));
        assert_eq!(all, ["1", "2", "3"], "{load}");
    }
}

#[test]
fn a_redis_replica_has_the_stream() {
    let Some(redis) = Server::redis(&[]) else { return };
    let primary = Server::shoal(&["--change-feeds", "stream s values 9", "--repl-diskless-sync-delay", "0"]);
    primary.run("INCR a");
    redis.replicate(&primary);
    redis.catch_up(&primary);
    primary.run("INCR a");
    assert_eq!(entries(&mut redis.client(), "s", 2, "n value"), counted(2));
}

#[test]
fn a_start_from_a_snapshot_gives_a_gap_only_after_a_crash() {
    let mut server = Server::shoal(&["--change-feeds", "stream s", "--save", "3600 1"]);
    server.run("INCR a");
    entries(&mut server.client(), "s", 1, "n");
    server.shut_down("");
    server.start_again();
    server.run("INCR a");
    assert_eq!(entries(&mut server.client(), "s", 2, "event"), ["incrby", "incrby"]);
    server.kill();
    server.start_again();
    assert_eq!(entries(&mut server.client(), "s", 2, "event lost"), ["incrby", "gap -1"]);
}

#[test]
fn a_start_from_the_log_gives_a_gap_only_after_a_power_failure() {
    let mut server = Server::shoal(&["--change-feeds", "stream s", "--appendonly", "yes"]);
    let file = server.dir.join("changes-unsaved");
    server.run("INCR a");
    entries(&mut server.client(), "s", 1, "n");
    server.shut_down("");
    assert!(!file.exists());
    server.start_again();
    server.run("INCR a");
    entries(&mut server.client(), "s", 2, "n");
    server.kill();
    std::fs::read(&file).expect("the server has noted the boot");
    std::fs::write(&file, "an earlier boot").unwrap();
    server.start_again();
    assert!(entries(&mut server.client(), "s", 3, "event lost").contains(&"gap -1".into()));
}

#[test]
fn only_a_failover_that_may_lose_writes_gives_a_gap() {
    let args = ["--repl-diskless-sync-delay", "0"];
    let mut nodes = cluster(Cluster::new().replicas(1).witnesses(1).args(&args), "stream s");
    nodes[0].insist("INCR a");
    entries(&mut nodes[0].client(), "s", 1, "n");
    nodes[1].insist("CLUSTER FAILOVER");
    eventually("the replica leads", || nodes[1].owns(Slot::of_key(b"s")));
    nodes[1].insist("INCR a");
    assert_eq!(entries(&mut nodes[1].client(), "s", 2, "event"), ["incrby", "incrby"]);
    nodes[0].server.catch_up(&nodes[1].server);
    nodes[1].server.shut_down("");
    nodes[0].insist("INCR a");
    assert_eq!(entries(&mut nodes[0].client(), "s", 3, "event"), ["incrby"; 3]);
    nodes[1].start_again();
    nodes[1].server.catch_up(&nodes[0].server);
    nodes[0].server.kill();
    eventually("the replica leads again", || nodes[1].owns(Slot::of_key(b"s")));
    nodes[1].insist("EXISTS s");
    assert!(entries(&mut nodes[1].client(), "s", 4, "event slot").contains(&"gap -1".into()));
}

#[test]
fn a_replica_that_starts_as_a_primary_gives_a_gap() {
    let args = ["--change-feeds", "stream s", "--repl-diskless-sync-delay", "0"];
    let (primary, mut replica) = (Server::shoal(&args), Server::shoal(&args));
    replica.replicate(&primary);
    primary.run("INCR a");
    entries(&mut primary.client(), "s", 1, "n");
    replica.catch_up(&primary);
    replica.shut_down("SAVE");
    replica.restart(&args);
    assert_eq!(entries(&mut replica.client(), "s", 2, "event"), ["incrby", "gap"]);
}

#[test]
fn a_replica_has_the_gap_of_a_group_that_is_away() {
    let args = ["--change-feeds", "stream s values 9 maxlen 2", "--repl-diskless-sync-delay", "0"];
    let (primary, replica) = (Server::shoal(&args), Server::shoal(&args));
    replica.replicate(&primary);
    replica.catch_up(&primary);
    primary.run("XGROUP CREATE s away 0 MKSTREAM");
    for count in 1..=9 {
        primary.run("INCR a");
        eventually("it is delivered", || {
            entries(&mut primary.client(), "s", 1, "n").contains(&count.to_string())
        });
    }
    replica.catch_up(&primary);
    assert_eq!(entries(&mut replica.client(), "s", 3, "event group n"), ["gap away", "incrby 8", "incrby 9"]);
}

#[test]
fn a_stream_gives_its_memory_to_keys_that_it_does_not_cover() {
    let server = Server::shoal(&["--maxmemory", "48mb", "--change-feeds", "stream s match a values 1mb"]);
    let (mut client, value) = (server.client(), "x".repeat(100_000));
    client.ok("XGROUP CREATE s away 0 MKSTREAM");
    (0..200).for_each(|_| _ = client.ok(&format!("SET a {value}")));
    eventually("all are delivered", || client.run("XLEN s") == "200");
    (0..350).for_each(|number| _ = client.ok(&format!("SET other{number} {value}")));
    eventually("it is trimmed", || client.run("MEMORY USAGE s SAMPLES 0").parse::<u64>().unwrap() < 12 << 20);
    assert!(entries(&mut client, "s", 1, "event group").contains(&"gap away".into()));
}

#[test]
fn a_removed_feed_delivers_what_waits_and_begins_anew() {
    let server = Server::shoal(&["--change-feeds", "stream s values 9"]);
    let mut client = server.client();
    client.ok("SET s blocked");
    client.ok("INCR a");
    assert_eq!(set_feeds(&mut client, ""), "OK");
    client.ok("INCR a");
    client.ok("DEL s");
    eventually("it is forgotten", || server.log().contains("The change feed 's' has ended"));
    assert_eq!(set_feeds(&mut client, "stream s values 9"), "OK");
    client.ok("INCR a");
    assert_eq!(entries(&mut client, "s", 3, "n value lost"), ["1 1", "-1", "1 3"]);
}

#[test]
fn a_wrong_definition_or_user_leaves_the_feeds_as_they_are() {
    let server = Server::shoal(&["--change-feeds", "stream s values 9"]);
    let (mut admin, mut limited) = (server.client(), server.client());
    admin.ok("ACL SETUSER limited on nopass +@all ~own:*");
    limited.ok("AUTH limited x");
    assert!(set_feeds(&mut admin, "stream t valeus 9").contains("unknown word 'valeus'"));
    assert!(set_feeds(&mut admin, "stream t db 16").contains("'db 16' is out of range"));
    assert!(set_feeds(&mut limited, "stream own:all").ends_with("must be allowed to read all keys"));
    assert!(admin.run("CHANGES APPLY s nonsense").starts_with("ERR The batch is damaged"));
    limited.ok("INCR own:a");
    assert_eq!(entries(&mut admin, "s", 1, "key value"), ["own:a 1"]);
}

#[test]
fn migrate_is_a_deletion_and_parts_go_by_slot() {
    let [source, target] =
        [(); 2].map(|()| Server::shoal(&["--change-feeds", "stream s db 3 parts 4 values 9"]));
    let [mut from, mut to] = [source.client(), target.client()];
    [&mut from, &mut to].into_iter().for_each(|client| _ = client.ok("SELECT 3"));
    from.ok("SET a 1");
    from.ok(&format!("MIGRATE 127.0.0.1 {} a 3 60000", target.port));
    let stream = format!("s:{}", Slot::of_key(b"a").number() % 4);
    assert_eq!(entries(&mut from, &stream, 2, "event db value"), ["set 3 1", "del 3 1"]);
    assert_eq!(entries(&mut to, &stream, 1, "event db value"), ["restore 3 1"]);
}

#[test]
fn writes_beside_long_commands_of_their_slot_reach_the_log_in_the_order_of_their_numbers() {
    let mut server = Server::shoal(&["--appendonly", "yes", "--change-feeds", "stream s match {a}?"]);
    server.run("SET s blocked");
    server
        .run(&format!("SADD {{a}}large{}", String::from_iter((0..6000).map(|number| format!(" m{number}")))));
    let (mut long, mut short, mut writes) = (server.client(), server.client(), 0);
    for _ in 0..30 {
        long.send(&["SUNIONSTORE", "{a}1", "{a}large"]).unwrap();
        while !long.has_reply() && writes < 20_000 {
            short.ok("INCR {a}2");
            writes += 1;
        }
        assert_eq!(long.receive_text(), "6000");
    }
    server.kill();
    server.start_again();
    server.run("DEL s");
    assert!(
        entries(&mut server.client(), "s", writes + 30, "n")
            .into_iter()
            .eq((1..=writes + 30).map(|n| n.to_string()))
    );
}

#[test]
fn outboxes_and_positions_follow_their_slots_and_a_failover() {
    let args = ["--durability", "in-sync", "--repl-diskless-sync-delay", "0"];
    // The first shard has `s`, and the second `a`.
    let mut nodes =
        cluster(Cluster::new().shards(2).replicas(1).witnesses(1).args(&args), "stream s values 9");
    let increment = |node: &ClusterNode| node.insist("INCR a");
    nodes[0].insist("SET s blocked");
    increment(&nodes[1]);
    eventually("EXPLAIN names it", || {
        nodes[0].client().run("CLUSTER EXPLAIN").contains("Its stream cannot be written: WRONGTYPE")
    });
    move_slot_of("a", &nodes[1], &nodes[0]);
    eventually("the source has dropped the outbox", || nodes[1].server.info("change_buffer_bytes") == "0");
    increment(&nodes[0]);
    nodes[0].insist("DEL s");
    assert_eq!(entries(&mut nodes[0].client(), "s", 2, "n value"), counted(2));
    move_slot_of("s", &nodes[0], &nodes[1]);
    increment(&nodes[0]);
    nodes[3].insist("CLUSTER FAILOVER");
    eventually("the replica leads", || nodes[3].owns(Slot::of_key(b"s")));
    nodes[1].server.kill();
    increment(&nodes[0]);
    assert_eq!(entries(&mut nodes[3].client(), "s", 4, "n value"), counted(4));
}

#[test]
fn clients_of_the_router_get_entries_of_all_shards() {
    let nodes = cluster(Cluster::new().shards(2), "stream s values 4mb");
    let mut client = Client::connect(nodes[0].open_router()).unwrap();
    let large = "x".repeat(3 << 20);
    client.ok(&format!("SET a {large}"));
    assert!(entries(&mut client, "s", 1, "value") == [large]);
    nodes[1].client().ok(&format!("CLUSTER FLUSHSLOT {}", Slot::of_key(b"a")));
    client.ok("MSET a 1 b 2");
    let mut all = entries(&mut client, "s", 4, "key n event");
    all.sort();
    assert_eq!(all, ["2 flush", "a 1 set", "a 3 set", "b 1 set"]);
    let refusal = nodes[0].client().run(&format!("CLUSTER SETSLOT 1 MIGRATING {}", nodes[1].id));
    assert!(refusal.starts_with("ERR With change feeds keys leave a node only with their slot"), "{refusal}");
}

#[test]
fn a_restore_of_one_shard_makes_no_stream_of_its_waiting_entries() {
    let (nodes, target) = (cluster(Cluster::new().shards(2), "stream s"), Server::shoal(&[]));
    nodes[0].insist("SET s blocked");
    nodes[1].insist("INCR a");
    nodes[1].insist("SAVE");
    let (files, address) = (nodes[1].server.dir.to_str().unwrap(), format!("127.0.0.1:{}", target.port));
    cli::succeeds(cli::cluster(&[], &["restore", files, &address]));
    assert_eq!(target.run("KEYS *"), "a");
}

#[test]
fn a_stream_that_is_restored_without_its_feed_gets_a_gap_at_once() {
    let (source, target) = (Server::shoal(&["--change-feeds", "stream s"]), Server::shoal(&[]));
    source.run("INCR a");
    entries(&mut source.client(), "s", 1, "n");
    source.run("SAVE");
    let (files, address) = (source.dir.to_str().unwrap(), format!("127.0.0.1:{}", target.port));
    cli::succeeds(cli::cluster(&[], &["restore", files, &address]));
    assert_eq!(set_feeds(&mut target.client(), "stream s"), "OK");
    assert_eq!(entries(&mut target.client(), "s", 2, "event slot lost")[1], "gap -1 -1");
    target.run("INCR a");
    assert_eq!(entries(&mut target.client(), "s", 3, "event n"), ["incrby 1", "gap", "incrby 1"]);
}

#[test]
fn a_shard_that_has_lost_its_data_begins_behind_a_gap() {
    let mut nodes = cluster(Cluster::new().shards(2).witnesses(1), "stream s values 9");
    (0..2).for_each(|_| nodes[1].insist("INCR a"));
    entries(&mut nodes[0].client(), "s", 2, "n");
    nodes[1].restart();
    assert_eq!(entries(&mut nodes[0].client(), "s", 3, "event slot")[2], "gap -1");
    nodes[1].insist("INCR a");
    assert_eq!(
        entries(&mut nodes[0].client(), "s", 5, "event n lost"),
        ["incrby 1", "incrby 2", "gap -1", "gap -1", "incrby 1"]
    );
    eventually("the gap is named", || {
        nodes[0].client().run("CLUSTER EXPLAIN").contains("gaps in the stream: 2")
    });
}

#[test]
fn the_home_region_tells_of_the_writes_of_all_regions_once() {
    let [eu, us] = regions::start(&[]);
    assert!(set_feeds(&mut eu.client(), "stream s values 99").contains("needs a home"));
    for region in [&eu, &us] {
        assert_eq!(flat(&region.client().try_call(&["CONFIG", "SET", "region-home", "s eu"]).unwrap()), "OK");
        assert_eq!(set_feeds(&mut region.client(), "stream s values 99"), "OK");
    }
    for (count, (region, line)) in (1..).zip([(&eu, "HSET h f 1"), (&us, "HSET h g 2 i 3"), (&us, "DEL h")]) {
        region.client().ok(line);
        entries(&mut us.client(), "s", count, "n");
        regions::settle(&[&eu, &us], 1);
    }
    assert_eq!(entries(&mut us.client(), "s", 3, "n event .f .g"), ["1 hset 1", "2 hset 1 2", "3 del 1 2"]);
    waits_for_state(&us, "state=other-region");
    regions::tool(&eu, &["set", "region-home", "s us"]);
    assert_eq!(entries(&mut eu.client(), "s", 4, "event slot lost")[3..], ["gap -1 -1"]);
    us.client().ok("SET h 1");
    assert_eq!(entries(&mut eu.client(), "s", 5, "event")[3..], ["gap", "set"]);
}

#[test]
fn the_home_region_tells_of_changes_to_a_string_that_it_has_evicted() {
    let [eu, us] = regions::start(&[]);
    us.client().ok("SET bits 0");
    regions::settle(&[&us], 1);
    regions::rest(&[&eu, &us]);
    eu.client().ok("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1");
    eventually("it is evicted", || eu.run("DBSIZE") == "0");
    eu.client().ok("CONFIG SET maxmemory 1gb notify-keyspace-events KA");
    regions::tool(&eu, &["set", "region-home", "s eu"]);
    assert_eq!(set_feeds(&mut eu.client(), "stream s values 99"), "OK");
    let mut subscriber = eu.client();
    subscriber.ok("SUBSCRIBE __keyspace@0__:bits");
    let writes =
        [("SETBIT bits 7 1", "setrange"), ("EXPIRE bits 900", "expire"), ("PERSIST bits", "persist")];
    for (before, (line, event)) in writes.into_iter().enumerate() {
        us.client().ok(line);
        let all = entries(&mut eu.client(), "s", before + 1, "event key type omitted");
        assert_eq!(all[before..], [format!("{event} bits string evicted")]);
        assert_eq!(flat(&subscriber.receive().unwrap()), format!("message __keyspace@0__:bits {event}"));
    }
    assert_eq!([eu.run("EXISTS bits"), us.run("GET bits")], ["0", "1"]);
}

#[test]
fn a_feed_needs_the_rights_to_its_database_and_its_stream() {
    let server = Server::shoal(&[]);
    for (rules, refusal) in [
        ("~* +@all db=1 (db=0 ~public:* +@all)", "allowed to read all keys"),
        ("%R~* +@all", "'public:feed', so its user must be allowed XADD there"),
        ("%R~* ~public:* +config|set +xadd", "OK"),
    ] {
        let mut client = server.client();
        server.client().ok(&format!("ACL SETUSER maker reset on nopass {rules}"));
        client.ok("AUTH maker x");
        let reply = set_feeds(&mut client, "stream public:feed");
        assert!(reply.ends_with(refusal), "{rules}: {reply}");
    }
    let mut other = server.client();
    other.ok("ACL SETUSER other on nopass %R~* +config|set");
    other.ok("AUTH other x");
    assert!(set_feeds(&mut other, "").ends_with("must be allowed XADD there"));
}

#[test]
#[ignore = "needs the server of 0.3.0 in SHOAL_BEFORE"]
fn a_feed_of_the_last_release_goes_on_without_a_gap() {
    let old = crate::versions::earlier_release();
    for appendonly in ["yes", "no"] {
        let args = ["--appendonly", appendonly, "--change-feeds", "stream s match a values 9"];
        let mut server = Server::start_binary(&old, &args);
        server.run("INCR a");
        entries(&mut server.client(), "s", 1, "n");
        // Each release leaves an entry in its outbox for the other.
        for (binary, count) in [(tests::server::shoal_binary(), 3), (&*old, 5)] {
            for line in ["RENAME s aside", "SET s blocked", "INCR a"] {
                server.client().ok(line);
            }
            server.shut_down("SAVE");
            server.restart_as(binary, &args);
            server.run("RENAME aside s");
            server.run("INCR a");
            assert_eq!(entries(&mut server.client(), "s", count, "n value"), counted(count));
        }
    }
}
