//! Each start of a primary is a new writer, so no position hides what an earlier process has written.

use crate::regions_copies::{LOGGED, copy_of};
use crate::regions_mending::{all_come_to, write};
use tests::regions::{self, link, rest, settle, tool, tool_fails, wait_for_link};
use tests::{Cluster, Server, eventually};

fn write_everywhere(at: &Server, all: &[&Server], lines: &[&str]) {
    write(at, lines);
    settle(all, all.len() - 1);
    rest(all);
}

fn snapshot(server: &Server) -> Vec<u8> {
    write(server, &["SAVE"]);
    std::fs::read(server.dir.join("dump.rdb")).unwrap()
}

fn start_from(server: &mut Server, snapshot: &[u8]) {
    std::fs::write(server.dir.join("dump.rdb"), snapshot).unwrap();
    server.start_again();
}

#[test]
fn a_second_restart_before_the_link_is_up_loses_nothing() {
    let [eu, mut us] = regions::start(&[]);
    write(&us, &["INCRBY count 1", "SAVE"]);
    write_everywhere(&us, &[&eu, &us], &["INCRBY count 10", "SET confirmed 1"]);
    us.kill();
    eu.freeze();
    us.start_again();
    write(&us, &["INCRBY count 100"]);
    us.shut_down("SAVE");
    us.start_again();
    write(&us, &["INCRBY count 1000"]);
    eu.signal(libc::SIGCONT);
    all_come_to(&[&us, &eu], "MGET count confirmed", "1111 1");
}

#[test]
fn lost_writes_that_only_a_silent_region_has_reach_all() {
    let [eu, mut us, asia] = regions::start(&[]);
    write_everywhere(&us, &[&eu, &us, &asia], &["SET old 1", "SAVE"]);
    tool(&us, &["pause", "eu"]);
    write(&us, &["SET confirmed 1"]);
    settle(&[&us], 1);
    asia.freeze();
    us.kill();
    us.start_again();
    us.run("REGION RESUME eu");
    write(&us, &["SET new 1"]);
    eventually("they exchange changes meanwhile", || eu.run("GET new") == "1");
    asia.signal(libc::SIGCONT);
    all_come_to(&[&eu, &us, &asia], "MGET old confirmed new", "1 1 1");
}

#[test]
fn a_copy_that_has_spoken_for_a_moment_hides_no_write() {
    let [eu, us] = regions::start(LOGGED);
    write_everywhere(&us, &[&eu, &us], &["SET {k}old 1"]);
    let mut copy = copy_of(&us, LOGGED);
    copy.kill();
    tool(&us, &["pause", "eu"]);
    write(&us, &["SET {k}order 1"]);
    us.freeze();
    copy.start_again();
    copy.run("REGION RESUME us");
    tests::wait_for("it has taken its place", || copy.client().call("INCR {k}copied").as_int());
    write_everywhere(&eu, &[&eu, &copy], &["SET {k}meanwhile 1"]);
    copy.kill();
    us.signal(libc::SIGCONT);
    tool(&us, &["resume", "eu"]);
    all_come_to(&[&eu, &us], "MGET {k}old {k}order {k}copied {k}meanwhile", "1 1 1 1");
}

#[test]
fn regions_with_two_pasts_keep_both_until_one_yields() {
    let [mut eu, mut us] = regions::start(&["--region-home", "home:* eu", "--region-batch-ms", "20"]);
    write_everywhere(&eu, &[&eu, &us], &["SET {k}shared 1"]);
    let early = [&eu, &us].map(snapshot);
    write_everywhere(&eu, &[&eu, &us], &["SET {k}first 1"]);
    let first_past = snapshot(&eu);
    [&mut eu, &mut us].into_iter().for_each(Server::kill);
    start_from(&mut eu, &early[0]);
    start_from(&mut us, &early[1]);
    write_everywhere(&us, &[&eu, &us], &["SET {k}second 1"]);
    eu.kill();
    start_from(&mut eu, &first_past);
    wait_for_link(&eu, "us", "stopped");
    wait_for_link(&us, "eu", "stopped");
    assert!(link(&eu, "us", "last_error").contains("region yield us"));
    assert_eq!([&eu, &us].map(|server| server.run("MGET {k}first {k}second")), ["1 (nil)", "(nil) 1"]);
    assert!(tool_fails(&eu, &["check", "--repair", "eu"]).contains("Not repaired: a link is not online"));
    assert!(tool_fails(&us, &["check"]).contains("A link is stopped"));
    assert!(tool_fails(&eu, &["leave"]).contains("region yield us"));
    write(&eu, &["SET other 1", "SET {k}since 1"]);
    eventually("other slots go on", || us.run("GET other") == "1");
    for _ in 0..20 {
        assert_eq!(us.run("INCR home:count"), us.run("GET home:count"));
    }
    assert!(us.run("SET home:{k} 1").contains("HOMEDOWN The home of this key has stopped merging"));
    assert!(
        us.run("EVAL return(redis.call('set','home:{k}',1)) 1 home:count").contains("has stopped merging")
    );
    assert_eq!(eu.run("SET home:{k} 1"), "OK");
    assert_eq!(eu.run("REGION WAIT 1 50"), "0");
    tool(&eu, &["yield", "us"]);
    all_come_to(&[&eu, &us], "MGET {k}shared {k}first {k}second {k}since", "1 (nil) 1 1");
    wait_for_link(&eu, "us", "online");
    assert!(tool_fails(&eu, &["yield", "us"]).contains("No slot"));
}

#[test]
fn a_slot_that_has_moved_sends_again_although_the_other_region_is_idle() {
    let (eu, us) = (Cluster::new().shards(2).args(&["--save", ""]).start(), Server::shoal(&["--save", ""]));
    regions::unite(&[&eu[0].server, &us]);
    settle(&[&eu[0].server, &eu[1].server, &us], 1);
    crate::regions_shards::move_slot("b", &eu[0], &eu[1]);
    eu[1].insist("SET b moved");
    all_come_to(&[&us], "GET b", "moved");
}
