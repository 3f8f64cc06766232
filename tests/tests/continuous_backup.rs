//! Continuous backup to a directory, with real processes. `tests/stock/backup_s3.py` has S3, and the city has faults under load.

use crate::backup_place::{Place, run_all, sending, waits_for_state};
use std::path::{Path, PathBuf};
use tests::cli::{self, text};
use tests::cluster_node::ClusterNode;
use tests::{Client, Cluster, Server, eventually, eventually_or, regions, wait_for};

const LIBRARY: &str = "FUNCTION LOAD #!lua\tname=lib\nredis.register_function('one',function()return(1)end)";

#[test]
fn a_flushall_is_undone() {
    let place = Place::new();
    let server = sending(&place, &[]);
    let writes = [
        "SET cart:1 a",
        "HSET cart:2 name anna",
        "FT.CREATE carts PREFIX 1 cart: SCHEMA name TEXT",
        LIBRARY,
        "SET other 1",
    ];
    run_all(
        server.client(),
        &[&writes[..], &["SELECT 3", "RPUSH cart:3 x y", "FLUSHALL", "SELECT 0", "SET cart:1 newer"]]
            .concat(),
    );
    place.reaches(server.client(), &[]);
    let list = place.json("list", &[]);
    assert_eq!(
        (list["windows"].as_array().unwrap().len(), list["flushes"].as_array().unwrap().len()),
        (1, 1),
        "{list}"
    );
    let (moment, saved) = (list["flushes"][0]["before_ms"].to_string(), place.path("saved"));
    assert_eq!(place.json("fetch", &[&saved, "--at", &moment])["keys"], 4);

    let address = format!("127.0.0.1:{}", server.port);
    cli::succeeds(cli::cluster(&[], &["restore", &saved, &address, "--match", "cart:*", "--keep"]));
    let mut client = server.client();
    assert_eq!(
        ["GET cart:1", "HGET cart:2 name", "EXISTS other", "SELECT 3", "LLEN cart:3"]
            .map(|line| client.run(line)),
        ["newer", "anna", "0", "OK", "2"]
    );

    let old = place.restored(&["--restore-at", &moment]);
    assert_eq!(["GET cart:1", "FCALL one 0", "DBSIZE"].map(|line| old.run(line)), ["a", "1", "3"]);
    eventually("the index is filled", || old.run("FT.SEARCH carts anna NOCONTENT") == "1 cart:2");
    assert!(
        !old.files().iter().any(|name| name.contains("rdb") || name.contains("restore")),
        "{:?}",
        old.files()
    );
    let writes = place.json("history", &["cart:1"])["writes"].as_array().unwrap().clone();
    let commands = Vec::from_iter(writes.iter().map(|write| write["command"][0].as_str().unwrap()));
    assert_eq!(commands[..3], ["SET", "FLUSHALL", "SET"]);
}

#[test]
fn times_to_live_are_kept_or_shifted() {
    let place = Place::new();
    let server = sending(&place, &[]);
    // All at once, so that nothing expires before the flush.
    let writes = [
        "MULTI",
        "SET stays 1 PX 1",
        "PERSIST stays",
        "SET long 1 EX 1000",
        "SET short 1 PX 2000",
        "HSET h a 1 b 2",
        "HPEXPIRE h 2000 FIELDS 1 a",
        "EXEC",
        "FLUSHALL",
    ];
    run_all(server.client(), &writes);
    server.client().ok("SET timer 1 PX 2100");
    eventually("the short times have passed", || server.run("EXISTS timer") == "0");
    let moment = place.json("list", &[])["flushes"][0]["before_ms"].to_string();
    let kept = place.json("fetch", &[&place.path("kept"), "--at", &moment]);
    assert_eq!((&kept["keys"], &kept["expired"]), (&3.into(), &1.into()));
    assert_eq!(
        place.json("fetch", &[&place.path("shifted"), "--at", &moment, "--expiry", "shift"])["keys"],
        4
    );
    let [kept, shifted] = ["keep", "shift"]
        .map(|expiry| place.restored(&["--restore-at", &moment, "--restore-expiry", expiry]));
    assert_eq!(["TTL stays", "HKEYS h"].map(|line| kept.run(line)), ["-1", "b"]);
    let [before, after] =
        [&kept, &shifted].map(|server| server.run("PEXPIRETIME long").parse::<u64>().unwrap());
    assert!(after > before + 2000, "{before} {after}");
}

#[test]
fn a_damaged_missing_or_foreign_object_fails_the_restore() {
    let place = Place::new();
    let key_file = place.path("key");
    std::fs::write(&key_file, "ab".repeat(32) + "\r\n").unwrap();
    std::fs::write(place.path("other"), "cd".repeat(32)).unwrap();
    let (mut server, key) =
        (sending(&place, &["--backup-key-file", &key_file]), ["--key-file", key_file.as_str()]);
    for line in ["SET a secret", "SET b 2", "SET c 3"] {
        server.client().ok(line);
        place.reaches(server.client(), &key);
    }
    server.shut_down("");
    let (saved, logs) = (place.path("saved"), place.objects("/log/"));
    let fetch_fails = |more: &[&str]| place.fails("fetch", &[&[saved.as_str()], more].concat());
    assert!(fetch_fails(&[]).contains("no key file is given"));
    assert!(
        fetch_fails(&["--key-file", &place.path("other")]).contains("a key that the key file does not have")
    );
    assert!(
        fetch_fails(&[&key[..], &["--at", "2001-01-01T00:00:00Z"]].concat())
            .contains("2001-01-01T00:00:00.000Z is outside")
    );
    let has_bytes = |path: &&PathBuf| matches!(Vec::from_iter(path.to_str().unwrap().rsplit('-'))[..], [to, from, ..] if to != from);
    for object in [logs.iter().filter(has_bytes).nth(1).unwrap(), &place.objects("/base/")[0]] {
        let (name, whole) = (object.file_name().unwrap().to_str().unwrap(), std::fs::read(object).unwrap());
        for wrong in [whole[..whole.len() - 1].to_vec(), std::fs::read(logs.last().unwrap()).unwrap()] {
            std::fs::write(object, wrong).unwrap();
            assert!(
                fetch_fails(&key).contains(&format!("{name} is damaged"))
                    && place.fails("verify", &key).contains(name)
            );
        }
        std::fs::remove_file(object).unwrap();
        assert!(fetch_fails(&key).contains("is missing") && place.fails("verify", &key).contains("missing"));
        if logs.contains(object) {
            assert!(place.fails("history", &[&["a"], &key[..]].concat()).contains("Writes may be missing"));
        }
        let (_, log) = Server::stopped().restart_to_fail(&[
            "--restore-from",
            &place.url,
            "--backup-key-file",
            &key_file,
        ]);
        assert!(log.contains("restore-from has failed") && !Path::new(&saved).exists(), "{log}");
        std::fs::write(object, whole).unwrap();
    }
    place.json("verify", &key);
    assert_eq!(place.json("fetch", &[&[saved.as_str()], &key[..]].concat())["keys"], 3);
}

#[test]
fn an_overflow_lets_the_first_base_finish() {
    let place = Place::new();
    let mut server = Server::shoal(&[]);
    server.run("DEBUG POPULATE 30000 key 1000");
    server.shut_down("SAVE");
    server.restart(&place.args(&["--backup-buffer", "100kb", "--rdb-key-save-delay", "2000"]));
    eventually("the snapshot has begun", || server.dir.join("temp-backup.rdb").exists());
    for _ in 0..3 {
        let sent = server.info("backup_sent_bytes");
        eventually("the log passes it", || server.info("backup_sent_bytes") != sent);
    }
    server.run(&format!("SET large {}", "x".repeat(200_000)));
    eventually("it has a gap", || server.info("backup_gaps") == "1");
    server.run("CONFIG SET rdb-key-save-delay 0");
    place.reaches(server.client(), &[]);
    let first_end = place.json("list", &[])["windows"][0]["to_ms"].to_string();
    assert_eq!(place.json("fetch", &[&place.path("a"), "--at", &first_end])["keys"], 30000);
}

#[test]
fn a_store_that_is_away_leaves_a_gap_and_holds_up_nobody() {
    let place = Place::new();
    let server = sending(&place, &["--backup-buffer", "100kb"]);
    let logs = place.objects("/log/")[0].parent().unwrap().to_owned();
    let (away, mut client) = (logs.with_file_name("away"), server.client());
    client.ok("SET early 1");
    place.reaches(server.client(), &[]);
    // The server is stopped meanwhile, or it would make the directory again.
    server.freeze();
    std::fs::rename(&logs, &away).and_then(|()| std::fs::write(&logs, "")).unwrap();
    server.signal(libc::SIGCONT);
    waits_for_state(&server, "failing");
    eventually("it says why", || server.info("backup_last_error").contains("cannot be written"));
    (0..300).for_each(|number| _ = client.ok(&format!("SET k{number} {}", "v".repeat(1000))));
    eventually("it has a gap", || server.info("backup_gaps") == "1");
    server.freeze();
    std::fs::remove_file(&logs).and_then(|()| std::fs::rename(&away, &logs)).unwrap();
    server.signal(libc::SIGCONT);
    place.reaches(server.client(), &[]);
    let windows = place.json("list", &[])["windows"].clone();
    let within = (windows[1]["from_ms"].as_u64().unwrap() - 1).to_string();
    assert!(place.fails("fetch", &[&place.path("a"), "--at", &within]).contains("outside of the windows"));
    let before = place.json("fetch", &[&place.path("a"), "--at", &within, "--allow-gaps"]);
    assert_eq!((&before["keys"], &before["at_ms"]), (&1.into(), &windows[0]["to_ms"]));
    assert_eq!(place.json("fetch", &[&place.path("b")])["keys"], 301);
    assert_eq!(place.json("history", &["early"])["gaps"][0]["from_ms"], windows[0]["to_ms"]);
}

#[test]
fn a_place_that_has_lost_objects_gets_a_new_base() {
    for (lost, is_successor) in [("term", false), ("base", false), ("away", false), ("base", true)] {
        let place = Place::new();
        let mut server = sending(&place, &[]);
        if is_successor {
            let replica = Server::shoal(&place.args(&[]));
            replica.replicate(&server);
            waits_for_state(&replica, "ok");
            std::mem::replace(&mut server, replica).kill();
            server.client().ok("REPLICAOF NO ONE");
        }
        server.client().ok("SET k 1");
        place.reaches(server.client(), &[]);
        // A server looks at its place once a minute, and after a failure.
        let logs = place.objects("/log/")[0].parent().unwrap().to_owned();
        let away = logs.with_file_name("away");
        server.freeze();
        std::fs::rename(&logs, &away).and_then(|()| std::fs::write(&logs, "")).unwrap();
        server.signal(libc::SIGCONT);
        waits_for_state(&server, "failing");
        server.freeze();
        std::fs::remove_dir_all(logs.with_file_name(lost))
            .and_then(|()| std::fs::remove_file(&logs))
            .unwrap();
        if away.exists() {
            std::fs::rename(&away, &logs).unwrap();
        }
        server.signal(libc::SIGCONT);
        eventually_or(lost, || place.objects("/ready/").len() == 2, || server.log());
        assert!(server.log().contains("the place has lost"));
        assert_eq!(place.restored(&[]).run("GET k"), "1");
    }
}

#[test]
fn a_loss_that_is_seen_without_a_lease_is_not_forgotten() {
    let place = Place::new();
    let nodes = Cluster::new().shards(3).args(&place.args(&["--cluster-node-timeout", "4000"])).start();
    let (server, shard) = (&nodes[0].server, nodes[0].client().run("CLUSTER MYSHARDID"));
    nodes[0].insist("SET b 1");
    place.reaches(nodes[0].client(), &[]);
    let logs = place.objects(&format!("{shard}/log/"))[0].parent().unwrap().to_owned();
    server.freeze();
    std::fs::remove_dir_all(&logs).and_then(|()| std::fs::write(&logs, "")).unwrap();
    server.signal(libc::SIGCONT);
    eventually("no log is written", || server.log().contains("An object cannot be written"));
    nodes[1..].iter().for_each(|node| node.server.freeze());
    nodes[0].waits_for("cluster_state", "fail");
    std::fs::remove_file(&logs).unwrap();
    eventually("a log is written", || !place.objects(&format!("{shard}/log/")).is_empty());
    nodes[1..].iter().for_each(|node| node.server.signal(libc::SIGCONT));
    eventually_or("a new base", || place.objects(&format!("{shard}/ready/")).len() == 2, || server.log());
    place.reaches(nodes[0].client(), &[]);
    assert_eq!(place.restored(&[]).run("GET b"), "1");
}

#[test]
fn the_history_of_a_key_has_an_index_that_was_dropped_with_its_documents() {
    let place = Place::new();
    let server = sending(&place, &[]);
    run_all(
        server.client(),
        &["FT.CREATE names SCHEMA name TEXT", "HSET k name anna", "FT.DROPINDEX names DD"],
    );
    place.reaches(server.client(), &[]);
    let shown = text(&place.tool("history", &["k"]));
    assert!(shown.contains("HSET k name anna") && shown.contains("FT.DROPINDEX names DD"), "{shown}");
}

#[test]
fn a_server_without_files_goes_back_to_a_moment_only_once() {
    let place = Place::new();
    let mut server = sending(&place, &[]);
    run_all(server.client(), &["SET old 1", "COPY old copied"]);
    let moment = place.reaches(server.client(), &[]);
    assert_eq!(place.json("history", &["old"])["writes"].as_array().unwrap().len(), 1);
    server.client().ok("SET old wrong");
    server.shut_down("");
    let args = place.args(&["--restore-from", &place.url, "--restore-at", &moment]);
    let old_tables = place.objects("/slots/");
    server.restart(&args);
    waits_for_state(&server, "ok");
    server.client().ok("SET new 2");
    server.shut_down("");
    server.start_again();
    assert_eq!(server.run("MGET old new"), "1 2");
    server.shut_down("");
    for table in place.objects("/slots/").iter().filter(|table| !old_tables.contains(table)) {
        std::fs::write(table, "damaged").unwrap();
    }
    let (_, log) = server.restart_to_fail(&args);
    assert!(log.contains("restore-from has failed") && log.contains("/slots/"), "{log}");
}

#[test]
fn the_file_of_a_full_sync_does_not_take_the_place_of_the_backup() {
    let place = Place::new();
    let mut primary = sending(&place, &[]);
    let mut replica = Server::shoal(&place.args(&["--restore-from", &place.url]));
    replica.replicate(&primary);
    replica.catch_up(&primary);
    primary.client().ok("SET later 1");
    primary.shut_down("");
    replica.kill();
    replica.start_again();
    assert_eq!(replica.run("GET later"), "1");
}

#[test]
fn old_objects_are_deleted_and_each_base_equals_its_replay() {
    let place = Place::new();
    let server = sending(
        &place,
        &["--backup-base-every", "1", "--backup-keep", "1", "--enable-protected-configs", "yes"],
    );
    let (first, mut client) = (place.objects("/base/")[0].clone(), server.client());
    eventually("the first base is deleted", || client.ok("INCR count").as_int().is_some() && !first.exists());
    client.ok("CONFIG SET backup-keep 0");
    let bases = server.info("backup_bases");
    eventually("there is another base", || server.info("backup_bases") != bases);
    place.reaches(server.client(), &[]);
    assert!(place.json("verify", &[])["compared"].as_u64() > Some(0));
    assert_eq!(place.restored(&[]).run("GET count"), client.run("GET count"));
}

#[test]
fn a_write_may_be_larger_than_an_object() {
    let place = Place::new();
    let server = sending(&place, &[]);
    server.client().ok(&format!("SET large {}", "v".repeat(40 << 20)));
    place.reaches(server.client(), &[]);
    assert_eq!(place.restored(&[]).run("STRLEN large"), (40 << 20).to_string());
}

#[test]
fn a_promoted_replica_goes_on_without_a_gap() {
    let place = Place::new();
    let (mut primary, replica) = (sending(&place, &[]), Server::shoal(&place.args(&[])));
    primary.client().ok("CONFIG SET backup-interval-ms 3600000");
    replica.replicate(&primary);
    replica.catch_up(&primary);
    waits_for_state(&replica, "ok");
    eventually("the replica has its primary's id", || {
        let [own, other] =
            [&replica, &primary].map(|server| std::fs::read(server.dir.join("backup-id")).ok());
        own == other
    });
    primary.client().ok("SET unsent 1");
    replica.catch_up(&primary);
    primary.kill();
    run_all(replica.client(), &["REPLICAOF NO ONE", "SET later 1"]);
    place.reaches(replica.client(), &[]);
    assert_eq!(
        (place.json("list", &[])["windows"].as_array().unwrap().len(), place.objects("/end").len()),
        (1, 1)
    );
    assert_eq!(place.restored(&[]).run("MGET unsent later"), "1 1");
}

#[test]
fn a_promoted_replica_without_the_key_writes_nothing_into_an_encrypted_backup() {
    let place = Place::new();
    let key = ["--backup-key-file", &place.path("key")];
    std::fs::write(key[1], "ab".repeat(32)).unwrap();
    let (mut primary, mut replica) = (sending(&place, &key), Server::shoal(&place.args(&[])));
    replica.replicate(&primary);
    eventually("the replica has its primary's id", || {
        std::fs::read(replica.dir.join("backup-id")).ok() == std::fs::read(primary.dir.join("backup-id")).ok()
    });
    primary.kill();
    let objects = place.objects("v1");
    run_all(replica.client(), &["REPLICAOF NO ONE", "SET card secret", "SAVE"]);
    eventually("it names the remedy", || {
        replica
            .info("backup_last_error")
            .starts_with("The backup is encrypted, and this node has no key. Set backup-key-file")
    });
    assert_eq!((replica.info("backup_state"), place.objects("v1")), ("failing".into(), objects));
    replica.kill();
    replica.restart(&place.args(&key));
    place.reaches(replica.client(), &["--key-file", key[1]]);
    assert_eq!(place.restored(&key).run("GET card"), "secret");
}

#[test]
fn values_on_flash_are_saved_and_restored() {
    let (place, small) =
        (Place::new(), ["--cold-dir", "cold", "--maxmemory", "24mb", "--enable-debug-command", "yes"]);
    let server = Server::shoal(&[&["--save", ""], &small[..]].concat());
    let mut client = server.client();
    let mut write = |numbers: std::ops::Range<usize>| {
        numbers.for_each(|n| _ = client.ok(&format!("APPEND k{} {}", n % 300, n.to_string().repeat(40_000))))
    };
    write(100..400);
    server.client().ok(&format!("CONFIG SET backup-interval-ms 50 backup-to {}", place.url));
    waits_for_state(&server, "ok");
    (0..300).step_by(7).for_each(|n| _ = server.client().ok(&format!("APPEND k{n} more")));
    place.reaches(server.client(), &[]);
    let mut restored = place.restored(&small);
    restored.kill();
    restored.start_again();
    assert_ne!(restored.info("cold_keys"), "0");
    assert_eq!(restored.run("DEBUG DIGEST"), server.run("DEBUG DIGEST"));
    // One replay after the other uses the same folder.
    server.client().ok("CONFIG SET backup-base-every 1");
    let has_bases = || server.client().ok("INCR n").as_int().is_some() && place.objects("/end").len() > 2;
    eventually("there are three bases", has_bases);
    place.reaches(server.client(), &[]);
    let checked = place.json("verify", &["--cold-dir", &place.path(""), "--maxmemory", "24mb"]);
    assert!(checked["compared"].as_u64() > Some(1), "{checked}");
}

fn router(node: &ClusterNode) -> Client {
    Client::connect(node.open_router()).expect("it listens")
}

#[test]
fn a_cluster_comes_back_with_another_size() {
    let place = Place::new();
    let args = place.args(&["--restore-from", &place.url, "--backup-owner", "prod"]);
    let mut old = Cluster::new().shards(3).args(&args).start();
    old.iter().for_each(|node| waits_for_state(&node.server, "ok"));
    let mut client = router(&old[0]);
    (0..200).for_each(|number| _ = client.ok(&format!("HSET h{number} name anna")));
    for line in [
        "FT.CREATE names SCHEMA name TEXT",
        LIBRARY,
        "GRAPH.QUERY g CREATE(:A)",
        "TS.ADD t 1 1",
        "SET e 1 EX 1000",
    ] {
        client.ok(line);
    }
    // One slot is on its way, and one of its two keys has moved.
    let slot = proto::Slot::of_key(b"{b}");
    run_all(old[0].client(), &["SET {b}1 1", "SET {b}2 2"]);
    old[1].insist(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", old[0].id));
    old[0].insist(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", old[1].id));
    old[0].insist(&format!("MIGRATE 127.0.0.1 {} {{b}}1 0 5000", old[1].server.port));
    place.reaches(old[0].client(), &[]);
    let explained = || old[2].client().run("CLUSTER EXPLAIN");
    let has_age = || explained().contains("The newest moment that can be restored is");
    eventually_or("all shards have told the age of their backup", has_age, explained);
    old.iter_mut().for_each(|node| node.server.kill());

    let new = Cluster::new().shards(2).replicas(1).args(&args).start();
    let (mut client, single) = (router(&new[0]), place.restored(&[]));
    new.iter().for_each(|node| waits_for_state(&node.server, "ok"));
    for mut client in [router(&new[1]), single.client()] {
        assert_eq!(
            ["DBSIZE", "MGET {b}1 {b}2", "FCALL one 0", "TS.GET t"].map(|line| client.run(line)),
            ["205", "1 2", "1", "1 1"]
        );
        eventually("the index is filled", || client.run("FT.SEARCH names anna LIMIT 0 0") == "200");
    }
    (0..2).for_each(|shard| {
        assert_eq!(new[shard].client().run("DBSIZE"), new[shard + 2].client().run("DBSIZE"))
    });
    client.ok("FLUSHALL");
    place.reaches(new[0].client(), &[]);
    let flushes = place.json("list", &[])["flushes"].clone();
    assert_eq!(flushes.as_array().unwrap().len(), 1, "{flushes}");
    let saved = place.path("saved");
    assert_eq!(place.json("fetch", &[&saved, "--at", &flushes[0]["before_ms"].to_string()])["keys"], 205);
    cli::succeeds(cli::cluster(&[], &["restore", &saved, &new[0].address(), "--keep"]));
    assert_eq!(client.run("DBSIZE"), "205");
}

#[test]
fn a_place_that_cannot_be_read_means_waiting() {
    let (place, moved) = (Place::new(), Place::new());
    let mut original = sending(&place, &[]);
    original.client().ok("SET b 1");
    original.shut_down("");
    let (args, mut single) = (["--save", "", "--restore-from", moved.url.as_str()], Server::stopped());
    single.restart_to_load(&args);
    let mut nodes = Cluster::new().shards(3).args(&args).start();
    nodes[0].restart();
    eventually("the slots are closed", || nodes[0].client().run("GET b").contains("LOADING"));
    assert!(single.run("GET b").contains("LOADING"));
    std::fs::rename(place.path("place"), moved.path("place")).unwrap();
    eventually("both are restored", || single.run("GET b") == "1" && nodes[0].client().run("GET b") == "1");
}

#[test]
fn a_cluster_without_files_ends_at_once_and_comes_back_whole() {
    let place = Place::in_memory();
    let args = place.args(&["--restore-from", &place.url]);
    let mut nodes = Cluster::new().shards(3).replicas(1).args(&args).start();
    nodes.iter().for_each(|node| waits_for_state(&node.server, "ok"));
    nodes[0].client().ok("CONFIG SET backup-interval-ms 3600000");
    let mut client = router(&nodes[0]);
    (0..100).for_each(|number| _ = client.ok(&format!("SET k{number} 1")));
    // The primaries hand over, and their successors send nothing.
    nodes[..3].iter_mut().for_each(|node| node.server.shut_down(""));
    nodes[3..].iter_mut().for_each(|node| node.server.kill());
    assert_eq!(place.json("fetch", &[&place.path("saved"), "--at", "end"])["keys"], 100);
    nodes.iter_mut().for_each(|node| node.server.start_again());
    let count = |node: &ClusterNode| node.client().run("DBSIZE").parse().unwrap_or(0);
    eventually("each shard has its keys twice", || nodes.iter().map(count).sum::<u32>() == 200);
    let mut client = router(&nodes[0]);
    eventually("all slots are open", || client.run("MGET k1 k2 k3") == "1 1 1");
}

#[test]
fn a_restore_of_latest_says_that_a_shard_has_more() {
    let place = Place::new();
    let args = place.args(&["--cluster-require-full-coverage", "no"]);
    let mut nodes = Cluster::new().shards(2).witnesses(1).args(&args).start();
    place.reaches(nodes[0].client(), &[]);
    nodes[0].server.shut_down("");
    nodes[1].insist("SET a 1");
    nodes[1].server.shut_down("");
    for (at, keys, is_warned) in [("latest", "0", true), ("end", "1", false)] {
        let told = text(&place.tool("fetch", &[&place.path(at), "--at", at]));
        assert_eq!(told.contains("--at end includes them"), is_warned, "{told}");
        let mut server = place.restored(&["--restore-at", at]);
        assert_eq!(server.run("DBSIZE"), keys);
        server.shut_down("");
        let log = server.log();
        let advice = log.lines().find_map(|line| line.split_once("run shoal-cli backup fetch with "));
        assert_eq!(advice.is_some(), is_warned, "{log}");
        if let Some((_, options)) = advice {
            let saved = place.path("advised");
            let words = Vec::from_iter([saved.as_str()].into_iter().chain(options.split(' ')));
            assert_eq!(place.json("fetch", &words)["keys"], 1);
        }
    }
}

#[test]
fn nodes_that_do_not_share_the_directory_say_so() {
    let nodes =
        Cluster::new().shards(3).args(&["--backup-to", "file://own", "--backup-interval-ms", "50"]).start();
    nodes.iter().for_each(|node| waits_for_state(&node.server, "failing"));
    assert!(nodes[0].server.info("backup_last_error").contains("the same directory"));
}

#[test]
fn a_hand_over_that_fails_does_not_make_the_backup_incomplete() {
    let place = Place::in_memory();
    // Nothing enters the stream by itself.
    let more = "--durability in-sync --shutdown-timeout 2 --cluster-node-timeout 60000 --backup-interval-ms 60000 \
                --repl-ping-replica-period 3600";
    let more = Vec::from_iter(more.split(' '));
    let mut nodes = Cluster::new().replicas(1).witnesses(1).args(&place.args(&more)).start();
    nodes[..2].iter().for_each(|node| waits_for_state(&node.server, "ok"));
    let mut client = nodes[0].client();
    assert_eq!(["SET k v", "WAIT 1 0"].map(|line| client.run(line)), ["OK", "1"]);
    nodes[1..].iter().for_each(|node| node.server.freeze());
    nodes[0].server.shut_down("");
    let log = nodes[0].server.log();
    assert!(log.contains("No replica has taken over") && !log.contains("The backup lacks"), "{log}");
    assert_eq!(place.json("fetch", &[&place.path("saved"), "--at", "end"])["keys"], 1);
}

#[test]
fn a_rolling_restart_keeps_the_window() {
    let place = Place::new();
    let mut nodes = Cluster::new().shards(1).replicas(2).args(&place.args(&["--appendonly", "yes"])).start();
    nodes.iter().for_each(|node| waits_for_state(&node.server, "ok"));
    // No upload is due by itself while the nodes restart.
    nodes[0].client().ok("CONFIG SET backup-interval-ms 3600000");
    nodes[0].client().ok("SET before 1");
    let restart = cli::cluster(&[], &["restart", &nodes[0].address(), "--yes", "--timeout", "30"]);
    let tool = std::thread::spawn(move || cli::succeeds(restart));
    let mut left = Vec::from_iter(nodes.iter_mut());
    while !left.is_empty() {
        let has_stopped = |node: &&mut ClusterNode| Client::connect(node.server.port).is_err();
        let stopped = wait_for("a node to stop", || left.iter().position(has_stopped));
        let node = left.remove(stopped);
        node.server.wait();
        node.start_again();
    }
    tool.join().unwrap();
    nodes[0].client().ok("SET after 2");
    // Each replica was an empty shard for a moment when it joined, and may have a base of that.
    let bases = format!("{}/base/", nodes[0].client().run("CLUSTER MYSHARDID"));
    nodes[0].server.shut_down("");
    // If the store is slow, the primary leaves the last write to its successor.
    eventually("the backup has both writes", || {
        place.restored(&["--restore-at", "end"]).run("MGET before after") == "1 2"
    });
    let list = place.json("list", &[]);
    let ends = place.objects(&bases).iter().filter(|path| path.ends_with("end")).count();
    assert_eq!((list["windows"].as_array().unwrap().len(), ends), (1, 1), "{list}");
}

#[test]
fn each_region_has_the_writes_of_all_and_one_undoes_a_flush_everywhere() {
    let places = [Place::new(), Place::new()];
    let debug = ["--enable-debug-command", "yes"];
    // One begins its backup before it is a region, and the other afterwards.
    let (eu, us) = (sending(&places[0], &debug), Server::shoal(&[&["--save", ""], &debug[..]].concat()));
    run_all(eu.client(), &["SET early 1", "RPUSH list a", "SET gone 1"]);
    regions::unite(&[&eu, &us]);
    regions::tool(&eu, &["set", "region-home", "graph:eu eu graph:us us"]);
    us.client().ok(&format!("CONFIG SET backup-interval-ms 50 backup-to {}", places[1].url));
    waits_for_state(&us, "ok");
    regions::apart([&eu, &us], || {
        for (server, name) in [(&eu, "eu"), (&us, "us")] {
            let lines = [
                "INCRBY count 2",
                "SET last NAME EX 1000",
                "HSET hash NAME 1 both NAME",
                "SADD set NAME",
                "ZINCRBY board 1 both",
                "RPUSH list NAME",
                "XADD stream * from NAME",
                "JSON.SET NAME $ [1]",
                "PFADD seen NAME",
                "TS.ADD series:NAME 1 1",
                "GRAPH.QUERY graph:NAME CREATE(:A)",
                "DEL gone",
            ];
            lines.iter().for_each(|line| _ = server.client().ok(&line.replace("NAME", name)));
        }
    });
    let (digest, keys) = (eu.run("DEBUG DIGEST"), eu.run("DBSIZE"));
    for (place, server) in places.iter().zip([&eu, &us]) {
        place.reaches(server.client(), &[]);
        let restored = place.restored(&debug);
        assert_eq!(restored.run("DEBUG DIGEST"), server.run("DEBUG DIGEST"));
        assert_eq!([restored.run("GET count"), regions::status(&restored, "name")], ["4", ""]);
        place.json("verify", &[]);
    }
    let (moment, saved) = (places[0].reaches(eu.client(), &[]), places[0].path("saved"));
    us.client().ok("FLUSHALL");
    regions::settle(&[&us], 1);
    assert_eq!(eu.run("DBSIZE"), "0");
    places[0].json("fetch", &[&saved, "--at", &moment]);
    cli::succeeds(cli::cluster(&[], &["restore", &saved, &format!("127.0.0.1:{}", eu.port), "--keep"]));
    regions::settle(&[&eu], 1);
    assert_eq!([eu.run("DEBUG DIGEST"), us.run("DBSIZE"), us.run("GET count")], [digest, keys, "4".into()]);
}

#[test]
fn a_region_that_has_lost_its_data_is_refilled_before_its_backup_goes_on() {
    for is_cluster in [false, true] {
        let (place, eu) = (Place::new(), Server::shoal(&["--save", ""]));
        let args = place.args(&["--restore-from", &place.url]);
        let mut nodes = if is_cluster { Cluster::new().args(&args).start() } else { Vec::new() };
        let mut single = (!is_cluster).then(|| Server::shoal(&args));
        let us = single.as_mut().unwrap_or_else(|| &mut nodes[0].server);
        waits_for_state(us, "ok");
        regions::unite(&[&eu, us]);
        run_all(us.client(), &["INCRBY count 10", "SET gone 1"]);
        regions::settle(&[us], 1);
        place.reaches(us.client(), &[]);
        us.kill();
        run_all(eu.client(), &["INCRBY count 5", "DEL gone"]);
        us.start_again();
        eventually_or("it has the other's keys", || us.run("GET count") == "15", || us.log());
        place.reaches(us.client(), &[]);
        assert_eq!([us.run("EXISTS gone"), regions::status(us, "state")], ["0", "online"]);
        assert!(us.log().contains("restore-from is skipped: this node gets its keys from the other regions"));
        let first = place.json("list", &[])["windows"][1]["from_ms"].to_string();
        assert_eq!(place.restored(&["--restore-at", &first]).run("GET count"), "15");
    }
}

#[test]
fn verify_goes_on_when_old_objects_are_deleted_meanwhile() {
    let place = Place::new();
    let mut server = sending(&place, &["--backup-base-every", "1"]);
    eventually("there are two bases", || {
        server.client().ok("INCR n").as_int().is_some() && place.objects("/end").len() > 1
    });
    server.shut_down("");
    // The tool waits at this pipe, when it has listed the place.
    let end = place.objects("/end").remove(0);
    let content = std::fs::read(&end).unwrap();
    std::fs::remove_file(&end).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&end).status().unwrap().success());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut pipe = std::fs::File::options().write(true).open(&end).unwrap();
            std::fs::remove_dir_all(end.parent().unwrap()).unwrap();
            std::io::Write::write_all(&mut pipe, &content).unwrap();
        });
        place.json("verify", &[]);
    });
}

#[test]
fn no_client_chooses_the_place_unless_that_is_enabled() {
    let nodes = Cluster::new().args(&["--enable-protected-configs", "no"]).start();
    for mut client in [nodes[0].client(), router(&nodes[0])] {
        for command in ["CONFIG SET", "CLUSTER CONFIG SET"] {
            assert_ne!(client.run(&format!("{command} backup-to file://elsewhere")), "OK", "{command}");
        }
    }
    let refusal = nodes[0].client().run("CLUSTER CONFIG SET backup-to file://elsewhere");
    assert!(refusal.ends_with("can't set protected config"), "{refusal}");
    assert_eq!(nodes[0].server.info("backup_state"), "off");
}

/// The files of the first release that wrote this format.
#[test]
fn version_1_of_the_format_is_read() {
    let place = Place::new();
    let listing = include_str!("fixtures/backup-v1.txt");
    for (name, hex) in listing.lines().filter_map(|line| line.split_once(' ')) {
        let (path, byte) = (PathBuf::from(place.path(&format!("place/{name}"))), |at| {
            u8::from_str_radix(&hex[at..at + 2], 16).unwrap()
        });
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, Vec::from_iter((0..hex.len()).step_by(2).map(byte))).unwrap();
    }
    std::fs::write(place.path("key"), "ab".repeat(32)).unwrap();
    let restored = place.restored(&["--backup-key-file", &place.path("key")]);
    assert_eq!(restored.run("MGET base plain sealed"), "1 2 3");
}
