//! What a node with a continuous backup loads when it starts, and what a restore needs of the place.

use crate::backup_place::{Place, run_all, sending, waits_for_state};
use tests::{Cluster, Server, eventually, eventually_or};

#[test]
fn a_start_loads_the_backup_if_the_snapshot_is_older() {
    let place = Place::new();
    let mut server = sending(&place, &["--restore-from", &place.url, "--save", "3600 1"]);
    run_all(server.client(), &["SET deleted 1", "SAVE", "DEL deleted", "SET first 1"]);
    place.reaches(server.client(), &[]);
    server.kill();
    server.start_again();
    assert_eq!(server.run("KEYS *"), "first");
    assert!(server.dir.join("dump.rdb.before-restore").exists());
    // The file that it has now is the result of the restore.
    server.client().ok("SET second 2");
    place.reaches(server.client(), &[]);
    server.shut_down("NOSAVE");
    server.start_again();
    assert_eq!(server.run("MGET first second"), "1 2");
    assert_eq!(kept_files(&server), ["dump.rdb.before-restore"]);
}

#[test]
fn a_place_that_is_an_older_copy_of_itself_replaces_no_snapshot() {
    let place = Place::new();
    let mut server = sending(&place, &["--restore-from", &place.url, "--save", "3600 1"]);
    server.client().ok("SET k old");
    server.shut_down("");
    let [real, older] = ["place", "older"].map(|name| place.path(name));
    assert!(std::process::Command::new("cp").args(["-r", &real, &older]).status().unwrap().success());
    server.start_again();
    waits_for_state(&server, "ok");
    run_all(server.client(), &["SET k new", "SAVE"]);
    server.kill();
    std::fs::remove_dir_all(&real).unwrap();
    std::fs::rename(&older, &real).unwrap();
    server.start_again();
    assert_eq!(server.run("GET k"), "new");
}

#[test]
fn a_former_primary_loads_its_own_writes_and_not_those_of_its_successor() {
    let place = Place::new();
    let mut primary = sending(&place, &["--restore-from", &place.url, "--save", "3600 1"]);
    let replica = Server::shoal(&place.args(&[]));
    replica.replicate(&primary);
    waits_for_state(&replica, "ok");
    run_all(primary.client(), &["SET k saved", "SAVE", "SET k uploaded"]);
    place.reaches(primary.client(), &[]);
    primary.kill();
    run_all(replica.client(), &["REPLICAOF NO ONE", "SET k successor"]);
    place.reaches(replica.client(), &[]);
    primary.start_again();
    assert_eq!(primary.run("GET k"), "uploaded");
}

#[test]
fn primaries_whose_stamps_are_far_apart_are_not_ok() {
    let place = Place::new();
    let nodes = Cluster::new().shards(2).args(&place.args(&[])).start();
    let now_ms: u64 = place.reaches(nodes[0].client(), &[]).parse().unwrap();
    nodes[0].client().ok(&format!("CLUSTER SYNCSLOTS STAMP {}", now_ms + 59_000));
    // It looks again after a minute, or when its access to the place changes.
    nodes[1].client().ok(&format!("CONFIG SET backup-to {}/", place.url));
    eventually("it says so", || nodes[1].server.info("backup_last_error").contains("Set the clocks right"));
    assert_eq!(nodes[1].server.info("backup_state"), "failing");
}

fn kept_files(server: &Server) -> Vec<String> {
    server.files().into_iter().filter(|name| name.contains("before-restore")).collect()
}

#[test]
fn a_snapshot_from_before_the_backup_is_kept_through_later_restores() {
    let (place, mut server) = (Place::new(), Server::shoal(&[]));
    server.client().ok("SET k 0");
    server.shut_down("SAVE");
    let first = std::fs::read(server.dir.join("dump.rdb")).unwrap();
    server.restart(&place.args(&["--restore-from", &place.url, "--save", "3600 1"]));
    for count in ["1", "2"] {
        waits_for_state(&server, "ok");
        assert_eq!(server.run("INCR k"), count);
        place.reaches(server.client(), &[]);
        server.kill();
        server.start_again();
    }
    let kept =
        Vec::from_iter(kept_files(&server).iter().map(|name| std::fs::read(server.dir.join(name)).unwrap()));
    assert!(kept.len() == 2 && kept.contains(&first));
}

#[test]
fn a_snapshot_of_an_unknown_term_is_kept_under_a_name_of_its_own() {
    let (place, elsewhere) = (Place::new(), Place::new());
    let other = sending(&elsewhere, &[]);
    other.client().ok("SAVE");
    let saved_ms = other.run("LASTSAVE").parse::<u64>().unwrap() * 1000;
    let mut server = sending(&place, &["--restore-from", &place.url, "--save", "3600 1"]);
    server.client().ok("SET k 1");
    let reached_ms = || place.reaches(server.client(), &[]).parse::<u64>().unwrap();
    eventually("the backup is later than the file", || reached_ms() > saved_ms + 1000);
    server.kill();
    std::fs::copy(other.dir.join("dump.rdb"), server.dir.join("dump.rdb")).unwrap();
    server.start_again();
    assert_eq!(server.run("GET k"), "1");
    assert!(kept_files(&server)[0].starts_with("dump.rdb.before-restore-"));
}

#[test]
fn a_start_keeps_a_snapshot_that_is_newer_and_needs_no_store_after_a_shutdown() {
    let place = Place::new();
    let mut server = sending(&place, &["--restore-from", &place.url, "--save", "3600 1"]);
    run_all(server.client(), &["CONFIG SET backup-interval-ms 3600000", "SET unsent 1", "SAVE"]);
    server.kill();
    server.start_again();
    assert_eq!(server.run("GET unsent"), "1");
    waits_for_state(&server, "ok");
    server.shut_down("");
    std::fs::rename(place.path("place"), place.path("away")).unwrap();
    server.start_again();
    assert_eq!(server.run("GET unsent"), "1");
}

#[test]
fn a_start_loads_its_own_newer_backup_from_a_place_that_was_taken_over() {
    let place = Place::new();
    let mut server = sending(&place, &["--restore-from", &place.url, "--save", "3600 1"]);
    run_all(server.client(), &["SAVE", "SET own 1"]);
    place.reaches(server.client(), &[]);
    server.kill();
    let other = Server::shoal(&place.args(&[]));
    waits_for_state(&other, "foreign");
    run_all(other.client(), &["SET other 1", "BACKUP TAKEOVER"]);
    waits_for_state(&other, "ok");
    server.start_again();
    assert_eq!(server.run("KEYS *"), "own");
    waits_for_state(&server, "foreign");
}

#[test]
fn a_shutdown_that_the_store_has_missed_needs_no_store_at_the_next_start() {
    let place = Place::new();
    let mut server = sending(&place, &["--restore-from", &place.url, "--save", "3600 1"]);
    run_all(server.client(), &["CONFIG SET backup-interval-ms 3600000", "SET unsent 1"]);
    server.shut_down("NOW");
    std::fs::rename(place.path("place"), place.path("away")).unwrap();
    server.start_again();
    assert_eq!(server.run("GET unsent"), "1");
}

#[test]
fn a_primary_that_starts_from_a_snapshot_shares_no_later_offset_with_its_replicas() {
    let place = Place::new();
    let args = place.args(&["--save", "3600 1"]);
    let mut nodes = Cluster::new().replicas(1).witnesses(1).args(&args).start();
    waits_for_state(&nodes[1].server, "ok");
    nodes[0].client().ok("FT.CREATE names SCHEMA name TEXT");
    nodes[1].server.kill();
    let saved = tests::wait_for("a snapshot has the last offset", || {
        let offset = nodes[0].server.info("master_repl_offset");
        nodes[0].client().ok("SAVE");
        (nodes[0].server.info("master_repl_offset") == offset).then(|| offset.parse::<u64>().unwrap())
    });
    nodes[0].server.kill();
    nodes[0].start_again();
    eventually("it leads", || nodes[0].server.info("second_repl_offset") != "-1");
    assert_eq!(nodes[0].server.info("second_repl_offset"), (saved + 1).to_string());
}

#[test]
fn a_shard_that_has_crashed_loads_the_backup_if_its_snapshots_are_older() {
    let place = Place::new();
    let args = place.args(&["--restore-from", &place.url, "--save", "3600 1"]);
    let mut nodes = Cluster::new().replicas(1).witnesses(1).args(&args).start();
    waits_for_state(&nodes[0].server, "ok");
    waits_for_state(&nodes[1].server, "ok");
    run_all(nodes[0].client(), &["FT.CREATE names SCHEMA name TEXT", "SET deleted 1", "WAIT 1 0", "SAVE"]);
    nodes[1].client().ok("SAVE");
    run_all(nodes[0].client(), &["DEL deleted", "HSET later name anna"]);
    place.reaches(nodes[0].client(), &[]);
    for node in nodes.iter_mut().rev() {
        node.server.kill();
    }
    for node in &mut nodes {
        node.start_again();
    }
    for node in &nodes[..2] {
        eventually_or(
            "it has the later key alone",
            || node.client().run("KEYS *") == "later",
            || node.server.log(),
        );
        eventually("it is indexed", || node.client().run("FT.SEARCH names anna NOCONTENT") == "1 later");
    }
}

#[test]
fn a_server_that_was_shut_down_does_not_watch_the_log() {
    let place = Place::new();
    let mut server = sending(&place, &[]);
    server.shut_down("");
    // A watch would take three hours.
    let args = place.args(&["--restore-from", &place.url, "--backup-interval-ms", "3600000"]);
    for number in 1..3 {
        server.restart(&args);
        assert_eq!(server.run("INCR starts"), number.to_string());
        server.shut_down("");
    }
}

#[test]
fn an_empty_place_is_a_first_start_only_for_a_node_that_is_new_to_it() {
    let place = Place::new();
    let mut server = sending(&place, &["--restore-from", &place.url]);
    server.client().ok("SET k 1");
    server.shut_down("");
    std::fs::rename(place.path("place"), place.path("away")).unwrap();
    std::fs::create_dir(place.path("place")).unwrap();
    let (_, log) = Server::stopped().restart_to_fail(&["--restore-from", &place.url]);
    assert!(log.contains("has no backup. Check its name"), "{log}");
    server.launch_again(&[]);
    eventually("it says why it waits", || server.log().contains("Mount it"));
    assert!(server.run("GET k").contains("LOADING"));
    std::fs::rename(place.path("away"), place.path("place")).unwrap();
    eventually("it is restored", || server.run("GET k") == "1");
}

#[test]
fn stamps_of_a_clock_that_was_ahead_are_left_behind() {
    let place = Place::new();
    let mut server = sending(&place, &[]);
    server.shut_down("");
    let ready = place.objects("/ready/").remove(0);
    let term = ready.to_str().unwrap().rsplit('-').next().unwrap();
    std::fs::write(ready.with_file_name(format!("100000000000-{term}")), "").unwrap();
    server.start_again();
    waits_for_state(&server, "ok");
    server.client().ok("SET session alive EX 1000");
    let moment = place.reaches(server.client(), &[]);
    for at in ["latest", &moment] {
        assert_eq!(place.restored(&["--restore-at", at]).run("GET session"), "alive");
    }
}

#[test]
fn a_restore_needs_only_one_whole_base_and_its_logs() {
    let place = Place::new();
    let mut server = sending(&place, &["--backup-base-every", "1"]);
    eventually("there are two bases", || {
        server.client().ok("INCR n").as_int().is_some() && place.objects("/end").len() > 1
    });
    let count = server.run("GET n");
    server.shut_down("");
    for object in [place.objects("/owner/"), place.objects("/term/"), place.objects("/ready/")].concat() {
        std::fs::remove_file(object).unwrap();
    }
    for end in &place.objects("/end")[1..] {
        std::fs::write(end.with_file_name("00000000"), "damaged").unwrap();
    }
    assert_eq!(place.restored(&[]).run("GET n"), count);
}

#[test]
fn a_restore_takes_writes_that_a_raised_limit_has_allowed() {
    let place = Place::new();
    let mut server = sending(&place, &["--proto-max-bulk-len", "1gb"]);
    run_all(server.client(), &["SETBIT seen 4294967301 1", "DEL seen", "SET k 1"]);
    server.shut_down("");
    assert_eq!(place.restored(&[]).run("GET k"), "1");
}

#[test]
fn new_shards_get_keys_that_have_crossed_slots() {
    let place = Place::new();
    let mut server = sending(&place, &[]);
    // The slot of b is in the first half, and that of a in the second.
    run_all(server.client(), &["MSET b 1 c 2 d 3", "RENAME b a"]);
    server.shut_down("");
    let nodes =
        Cluster::new().shards(2).witnesses(1).args(&["--save", "", "--restore-from", &place.url]).start();
    eventually("all keys are there", || [0, 1].map(|at| nodes[at].client().run("DBSIZE")) == ["1", "2"]);
    nodes[1].insist("GET a");
    assert_eq!(nodes[1].client().run("GET a"), "1");
}

#[test]
fn an_idle_shard_replaces_its_heartbeats() {
    let place = Place::new();
    let (primary, replica) = (sending(&place, &[]), Server::shoal(&place.args(&[])));
    replica.replicate(&primary);
    waits_for_state(&replica, "ok");
    primary.client().ok("SET k 1");
    place.reaches(primary.client(), &[]);
    let mut seen = std::collections::BTreeSet::from_iter(place.objects("/log/"));
    let before = seen.len();
    eventually("it has sent 30 more logs, and has deleted most", || {
        let logs = place.objects("/log/");
        let is_few = logs.len() < before + 10;
        seen.extend(logs);
        is_few && seen.len() > before + 30
    });
    drop(primary);
    replica.client().ok("REPLICAOF NO ONE");
    place.reaches(replica.client(), &[]);
    assert_eq!(place.json("list", &[])["windows"].as_array().unwrap().len(), 1);
    assert_eq!(place.restored(&[]).run("GET k"), "1");
}
