//! One process at a time speaks for a region. Copies, promoted replicas and former primaries change nothing beside it.

use std::process::Command;
use tests::regions::{self, link, settle, status, tool, wait_for_link};
use tests::{Cluster, Server, eventually};

pub const LOGGED: &[&str] =
    &["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"];

pub fn copy_of(server: &Server, args: &[&str]) -> Server {
    let mut copy = Server::stopped();
    assert!(
        Command::new("cp").arg("-r").arg(server.dir.join(".")).arg(&copy.dir).status().unwrap().success()
    );
    copy.restart(args);
    copy
}

fn wait_for_state(server: &Server, state: &str) {
    tests::eventually_or(state, || status(server, "state") == state, || server.run("REGION STATUS"));
}

#[test]
fn a_copy_changes_nothing_says_what_it_is_and_can_be_detached() {
    let [eu, us] = regions::start(LOGGED);
    eu.client().ok("MSET a 1 b 2");
    settle(&[&eu, &us], 1);
    let [flushed, leaving, kept] = [(); 3].map(|()| copy_of(&us, LOGGED));
    flushed.run("FLUSHALL");
    [&flushed, &leaving, &kept].into_iter().for_each(|copy| wait_for_state(copy, "copy"));
    assert!(kept.run("SET a 3").starts_with("ERR This is a copy of region us"));
    leaving.client().ok("REGION LEAVE");
    tool(&kept, &["detach"]);
    assert_eq!([kept.run("INCR a"), kept.info("region_state")], ["2", "off"]);
    us.client().ok("SET c 3");
    settle(&[&us, &eu], 1);
    assert_eq!([eu.run("MGET a b c"), status(&us, "state")], ["1 2 3", "online"]);
    assert_eq!(link(&eu, "us", "address"), format!("127.0.0.1:{}", us.port));
}

#[test]
fn a_copy_stays_one_when_its_region_ends_until_it_is_told_to_take_over() {
    let [eu, mut us] = regions::start(LOGGED);
    let mut copy = copy_of(&us, LOGGED);
    wait_for_state(&copy, "copy");
    us.kill();
    copy.kill();
    copy.start_again();
    assert_eq!(status(&copy, "state"), "copy");
    tool(&copy, &["resume", "us"]);
    eventually("it takes writes", || copy.run("SET k v") == "OK");
    eventually("they arrive", || eu.run("GET k") == "v");
}

#[test]
fn a_copy_of_a_cluster_changes_nothing() {
    let ([eu], us) = (regions::start(&[]), Cluster::new().args(LOGGED).start());
    eu.client().ok("SET k v");
    regions::join(&us[0].server, "us", &eu);
    let bus = tests::server::free_port().to_string();
    let copy =
        copy_of(&us[0].server, &[LOGGED, &["--cluster-enabled", "yes", "--cluster-port", &bus]].concat());
    eventually("it has taken the command, or knows what it is", || {
        ["OK", "ERR This is a copy"].iter().any(|start| copy.run("FLUSHALL").starts_with(start))
    });
    wait_for_state(&copy, "copy");
    settle(&[&eu, &us[0].server], 1);
    assert_eq!([eu.run("GET k"), status(&us[0].server, "state")], ["v", "online"]);
}

#[test]
fn a_promoted_replica_speaks_when_its_primary_follows_it() {
    let ([eu, us], next) = (regions::start(LOGGED), Server::shoal(LOGGED));
    next.replicate(&eu);
    next.catch_up(&eu);
    ["REPLICAOF NO ONE", "INCRBY count 2"].iter().for_each(|line| _ = next.client().ok(line));
    eventually("it is refused", || link(&next, "us", "last_error").contains("is a copy"));
    eu.client().ok("INCRBY count 5");
    settle(&[&eu], 1);
    assert_eq!(us.run("GET count"), "5");
    eu.replicate(&next);
    eventually("all have both", || [&us, &next, &eu].iter().all(|server| server.run("GET count") == "7"));
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_promoted_replica_that_has_become_a_copy_speaks_when_its_primary_follows_it() {
    let ([eu, us], next) = (regions::start(LOGGED), Server::shoal(LOGGED));
    next.replicate(&eu);
    next.catch_up(&eu);
    ["REPLICAOF NO ONE", "INCRBY count 2"].iter().for_each(|line| _ = next.client().ok(line));
    tests::eventually_after_long("it is a copy", || status(&next, "state") == "copy");
    assert!(next.run("INCR count").contains("REGION RESUME eu"));
    // Another replica is no reason to take the region's place.
    let other = Server::shoal(&[]);
    other.replicate(&next);
    other.catch_up(&next);
    eu.client().ok("INCRBY count 5");
    settle(&[&eu], 1);
    assert_eq!([us.run("GET count"), status(&next, "state")], ["5", "copy"]);
    eu.replicate(&next);
    eventually("all have both", || [&us, &next, &eu].iter().all(|server| server.run("GET count") == "7"));
    assert_eq!(next.run("INCR count"), "8");
}

#[test]
fn a_former_primary_is_a_copy_until_it_follows_its_successor() {
    let ([mut eu, us], next) = (regions::start(LOGGED), Server::shoal(LOGGED));
    next.replicate(&eu);
    next.catch_up(&eu);
    eu.kill();
    ["REPLICAOF NO ONE", "SET k new"].iter().for_each(|line| _ = next.client().ok(line));
    settle(&[&next, &us], 1);
    eu.start_again();
    wait_for_state(&eu, "copy");
    eu.replicate(&next);
    eventually("it follows", || eu.run("GET k") == "new" && status(&eu, "state") == "online");
    wait_for_link(&us, "eu", "online");
}

#[test]
fn a_detached_copy_stays_plain_when_it_starts_from_its_old_snapshot() {
    let [_eu, mut us] = regions::start(&[]);
    us.client().ok("SAVE");
    let mut copy = copy_of(&us, &[]);
    wait_for_state(&copy, "copy");
    assert_eq!(copy.run("REGION DETACH"), "OK");
    us.kill();
    for _ in 0..2 {
        copy.kill();
        copy.start_again();
        assert_eq!([copy.run("SET k v"), status(&copy, "name")], ["OK", ""]);
    }
}

#[test]
fn a_tool_reads_the_snapshot_of_a_region_without_its_membership() {
    let [eu, mut us] = regions::start(&[]);
    us.client().ok("SET k v");
    us.client().ok("SAVE");
    // A server that took this snapshot for its region would be behind, and get the later write.
    us.client().ok("SET later v");
    eventually("it has arrived", || eu.run("GET later") == "v");
    us.shut_down("NOSAVE");
    let (target, file) = (Server::shoal(&[]), us.dir.join("dump.rdb"));
    let words = ["restore", file.to_str().unwrap(), &format!("127.0.0.1:{}", target.port)];
    tests::cli::succeeds(tests::cli::cluster(&[], &words));
    assert_eq!(target.run("KEYS *"), "k");
    std::fs::write(us.dir.join(format!("region-{}.conf", us.port)), "detached from any region\n").unwrap();
    us.start_again();
    assert_eq!([us.run("GET k"), status(&us, "name")], ["v", ""]);
}

#[test]
fn a_detach_that_cannot_be_noted_says_so() {
    let [_eu, us] = regions::start(&[]);
    wait_for_link(&us, "eu", "online");
    assert!(us.run("REGION DETACH").starts_with("ERR This is no copy"));
    us.client().ok("REGION PAUSE eu");
    let file = format!("region-{}.conf", us.port);
    std::fs::remove_file(us.dir.join(&file)).unwrap();
    std::fs::create_dir(us.dir.join(&file)).unwrap();
    let reply = us.run("REGION DETACH");
    assert!(
        reply.contains(&format!("only until it starts again, since {file} cannot be written")),
        "{reply}"
    );
    assert_eq!(status(&us, "name"), "");
}
