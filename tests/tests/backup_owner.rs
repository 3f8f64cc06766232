//! Who writes to the place of a continuous backup: copies, drills, detached replicas and successors.

use crate::backup_place::{Place, run_all, sending, waits_for_state};
use tests::{Cluster, Server, eventually, eventually_or};

#[test]
fn a_server_that_ends_sends_its_last_writes_and_its_heir_owns_the_place() {
    let place = Place::new();
    let both = ["--restore-from", &place.url, "--backup-owner", "prod"];
    let mut first = sending(&place, &both);
    first.client().ok("CONFIG SET backup-interval-ms 3600000");
    first.client().ok("SET last 1");
    first.shut_down("");
    let mut heir = sending(&place, &both);
    assert_eq!((heir.run("GET last").as_str(), place.objects("/owner/").len()), ("1", 2));
    heir.client().ok("SET newer 1");
    place.reaches(heir.client(), &[]);
    heir.kill();
    heir.start_again();
    assert_eq!(heir.run("DBSIZE"), "2");
    waits_for_state(&heir, "ok");
    first.restart(&place.args(&[]));
    waits_for_state(&first, "foreign");
}

#[test]
fn a_copy_neither_writes_nor_deletes() {
    let place = Place::new();
    let mut original = sending(&place, &[]);
    original.client().ok("SET k 1");
    place.reaches(original.client(), &[]);
    let mut twin = Server::stopped();
    std::fs::copy(original.dir.join("backup-id"), twin.dir.join("backup-id")).unwrap();
    twin.restart(&place.args(&["--backup-keep", "1", "--backup-base-every", "1"]));
    let staging = Server::shoal(&place.args(&["--restore-from", &place.url]));
    [&twin, &staging].into_iter().for_each(|copy| waits_for_state(copy, "foreign"));
    assert_eq!(staging.run("GET k"), "1");
    original.shut_down("");
    twin.kill();
    twin.start_again();
    waits_for_state(&twin, "foreign");
    assert_eq!([place.objects("/term/").len(), place.objects("/owner/").len()], [1, 1]);
}

#[test]
fn a_drill_gets_the_place_only_by_a_command_and_the_original_can_take_it_back() {
    let place = Place::new();
    let mut original = sending(&place, &["--backup-owner", "prod"]);
    original.client().ok("SET who original");
    original.shut_down("SAVE");
    let other = Server::shoal(&place.args(&["--restore-from", &place.url, "--backup-owner", "staging"]));
    let drill = Server::shoal(&place.args(&["--restore-from", &place.url]));
    for copy in [&other, &drill] {
        waits_for_state(copy, "foreign");
        assert!(copy.info("backup_last_error").contains("BACKUP TAKEOVER"));
    }
    run_all(drill.client(), &["SET who drill", "BACKUP TAKEOVER"]);
    place.reaches(drill.client(), &[]);
    assert_eq!(place.restored(&[]).run("GET who"), "drill");
    original.start_again();
    waits_for_state(&original, "foreign");
    drop(drill);
    original.client().ok("BACKUP TAKEOVER");
    place.reaches(original.client(), &[]);
    assert_eq!(place.restored(&[]).run("GET who"), "original");
}

#[test]
fn a_server_that_has_stood_still_learns_at_once_that_its_place_is_taken() {
    let place = Place::new();
    let original = sending(&place, &["--backup-owner", "prod"]);
    original.freeze();
    let _heir = sending(&place, &["--restore-from", &place.url, "--backup-owner", "prod"]);
    original.signal(libc::SIGCONT);
    waits_for_state(&original, "foreign");
    assert_eq!(place.json("list", &[])["new_owners"].as_array().unwrap().len(), 1);
}

#[test]
fn a_copy_of_the_files_stays_foreign_while_the_original_is_down() {
    for is_copied_while_it_runs in [false, true] {
        let (place, mut copy) = (Place::new(), Server::stopped());
        let mut original = sending(&place, &[]);
        if !is_copied_while_it_runs {
            original.shut_down("");
        }
        for file in ["backup-id", "backup-terms"] {
            std::fs::copy(original.dir.join(file), copy.dir.join(file)).unwrap();
        }
        if !is_copied_while_it_runs {
            original.start_again();
        }
        let terms = |server: &Server| std::fs::read(server.dir.join("backup-terms")).unwrap();
        eventually("the original has gone on", || terms(&original) != terms(&copy));
        place.reaches(original.client(), &[]);
        original.kill();
        copy.restart(&place.args(&[]));
        waits_for_state(&copy, "foreign");
        original.start_again();
        waits_for_state(&original, "ok");
    }
}

/// Its replica has been detached, and has seen the primary go on.
fn detached(place: &Place) -> (Server, Server) {
    let (primary, replica) = (sending(place, &[]), Server::shoal(&place.args(&[])));
    // It watches the log for three of its intervals.
    replica.client().ok("CONFIG SET backup-interval-ms 1000");
    replica.replicate(&primary);
    waits_for_state(&replica, "ok");
    run_all(replica.client(), &["REPLICAOF NO ONE", "SET k replica"]);
    primary.client().ok("SET k primary");
    waits_for_state(&replica, "foreign");
    (primary, replica)
}

#[test]
fn a_detached_replica_stays_foreign_while_its_primary_restarts() {
    let place = Place::new();
    let (mut primary, replica) = detached(&place);
    primary.shut_down("SAVE");
    // It looks again after a minute, or when its access to the place changes.
    replica.client().ok(&format!("CONFIG SET backup-to {}/", place.url));
    eventually("it has looked", || replica.info("backup_last_error").contains(&format!("{}/.", place.url)));
    primary.start_again();
    place.reaches(primary.client(), &[]);
    assert_eq!([place.restored(&[]).run("GET k"), replica.info("backup_state")], ["primary", "foreign"]);
}

#[test]
fn a_detached_replica_sees_a_primary_that_seldom_uploads() {
    let place = Place::new();
    let (primary, replica) =
        (sending(&place, &[]), Server::shoal(&place.args(&["--backup-interval-ms", "1000"])));
    replica.replicate(&primary);
    waits_for_state(&replica, "ok");
    primary.client().ok("CONFIG SET backup-interval-ms 3600000");
    replica.client().ok("REPLICAOF NO ONE");
    waits_for_state(&replica, "foreign");
}

#[test]
fn a_replica_that_was_promoted_without_the_store_goes_on_after_a_restart() {
    let place = Place::new();
    let args = place.args(&["--restore-from", &place.url, "--save", "3600 1"]);
    let (mut primary, mut replica) = (sending(&place, &[]), Server::shoal(&args));
    replica.replicate(&primary);
    waits_for_state(&replica, "ok");
    primary.client().ok("SET k later");
    place.reaches(primary.client(), &[]);
    primary.kill();
    std::fs::rename(place.path("place"), place.path("away")).unwrap();
    std::fs::write(place.path("place"), "").unwrap();
    replica.client().ok("REPLICAOF NO ONE");
    eventually("it has tried", || replica.log().contains("The backup fails"));
    replica.kill();
    std::fs::remove_file(place.path("place")).unwrap();
    std::fs::rename(place.path("away"), place.path("place")).unwrap();
    replica.start_again();
    assert_eq!(replica.run("GET k"), "later");
    waits_for_state(&replica, "ok");
}

/// As in a failover that an operator asks of Sentinel.
#[test]
fn a_detached_replica_goes_on_once_its_former_primary_follows_it() {
    let place = Place::new();
    let (primary, replica) = detached(&place);
    let moment = place.reaches(primary.client(), &[]);
    primary.replicate(&replica);
    waits_for_state(&replica, "ok");
    place.reaches(replica.client(), &[]);
    let found = [&[][..], &["--restore-at", &moment]].map(|at| place.restored(at).run("GET k"));
    assert_eq!(found, ["replica", "primary"]);
}

#[test]
fn a_former_primary_that_follows_again_is_no_copy() {
    let place = Place::new();
    let (mut first, second) = (sending(&place, &[]), Server::shoal(&place.args(&[])));
    second.replicate(&first);
    waits_for_state(&second, "ok");
    first.kill();
    second.client().ok("REPLICAOF NO ONE");
    place.reaches(second.client(), &[]);
    first.start_again();
    waits_for_state(&first, "foreign");
    first.replicate(&second);
    waits_for_state(&first, "ok");
    second.client().ok("FAILOVER");
    eventually("it serves", || first.run("SET k 1") == "OK");
    place.reaches(first.client(), &[]);
    assert_eq!(place.restored(&[]).run("GET k"), "1");
}

#[test]
fn late_uploads_of_a_former_primary_do_not_make_a_node_a_copy() {
    for (later_ms, is_copy) in [(0, false), (600_000, true)] {
        let place = Place::new();
        let mut node = Cluster::new().args(&place.args(&[])).start().remove(0);
        let stamp = place.reaches(node.client(), &[]).parse::<u64>().unwrap() + later_ms;
        node.server.kill();
        let (log, mut offset) = (place.objects("/log/").remove(0), 0);
        let mut upload = || {
            offset += 1;
            let name = format!("{stamp:012x}-{:016x}-{offset:016x}-{:016x}", 7, offset + 1);
            std::fs::write(log.with_file_name(name), "").unwrap();
        };
        upload();
        node.start_again();
        eventually("it sees the other writer", || {
            upload();
            node.server.info("backup_state") == "foreign"
        });
        assert_eq!(node.server.dir.join("backup-copy").exists(), is_copy);
        waits_for_state(&node.server, if is_copy { "foreign" } else { "ok" });
    }
}

#[test]
fn a_copy_of_a_cluster_stays_foreign_while_the_original_is_down() {
    let place = Place::new();
    let mut node = Cluster::new().args(&place.args(&[])).start().remove(0);
    place.reaches(node.client(), &[]);
    let file = node.server.dir.join("backup-terms");
    let copied = std::fs::read(&file).unwrap();
    eventually("the original has gone on", || std::fs::read(&file).unwrap() != copied);
    place.reaches(node.client(), &[]);
    node.server.kill();
    std::fs::write(&file, copied).unwrap();
    node.start_again();
    waits_for_state(&node.server, "foreign");
    node.insist("BACKUP TAKEOVER");
    waits_for_state(&node.server, "ok");
}

#[test]
fn a_cluster_takes_the_place_by_a_command() {
    let place = Place::new();
    drop(sending(&place, &[]));
    let node = Cluster::new().args(&place.args(&[])).start().remove(0);
    waits_for_state(&node.server, "foreign");
    node.insist("SET k 1");
    node.insist("BACKUP TAKEOVER");
    place.reaches(node.client(), &[]);
    assert_eq!(place.restored(&[]).run("GET k"), "1");
}

#[test]
fn a_replica_that_could_not_go_on_says_so() {
    let place = Place::new();
    for (name, digits) in [("key", "ab"), ("other", "cd")] {
        std::fs::write(place.path(name), digits.repeat(32)).unwrap();
    }
    let (key, other) = (place.path("key"), place.path("other"));
    let primary = sending(&place, &["--backup-key-file", &key]);
    for (more, why) in [
        (&[][..], "Set backup-key-file"),
        (&["--backup-key-file", &other], "Add it to backup-key-file"),
        (&["--backup-key-file", &key, "--backup-to", "file://own"], "the same directory"),
    ] {
        let replica = Server::shoal(&place.args(more));
        // In a place of its own it has a base that is newer than the primary's.
        waits_for_state(&replica, if more.len() > 2 { "ok" } else { "foreign" });
        replica.replicate(&primary);
        eventually_or(why, || replica.info("backup_last_error").contains(why), || replica.log());
        assert_eq!(replica.info("backup_ok"), "0");
    }
}

#[test]
#[ignore = "needs the server of 0.3.0 in SHOAL_BEFORE"]
fn a_backup_of_the_last_release_goes_on() {
    let (place, old) = (Place::new(), crate::versions::earlier_release());
    let args = place.args(&["--restore-from", &place.url]);
    let (mut primary, mut replica) = (Server::start_binary(&old, &args), Server::stopped());
    waits_for_state(&primary, "ok");
    run_all(primary.client(), &["SET first 1", "SAVE", "SET second 2"]);
    let moment = place.reaches(primary.client(), &[]);
    // A replica of the new release can use what the old one writes.
    replica.restart(&place.args(&["--replicaof", &format!("127.0.0.1 {}", primary.port)]));
    waits_for_state(&replica, "ok");
    primary.shut_down("SAVE");
    let drill = Server::shoal(&[&args[..], &["--backup-owner", "drill"]].concat());
    waits_for_state(&drill, "foreign");
    primary.restart_as(tests::server::shoal_binary(), &args);
    primary.client().ok("SET third 3");
    waits_for_state(&primary, "ok");
    place.reaches(primary.client(), &[]);
    assert_eq!(place.restored(&["--restore-at", &moment]).run("DBSIZE"), "2");
    // The old release reads what the new one has written. It would miss a heartbeat that is deleted meanwhile.
    primary.shut_down("");
    let restored = Server::start_binary(&old, &["--save", "", "--restore-from", &place.url]);
    assert_eq!(restored.run("MGET first second third"), "1 2 3");
}
