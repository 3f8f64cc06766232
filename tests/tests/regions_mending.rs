//! A region that has lost data is filled again by the others, and no limit of memory stops a link.

use tests::regions::{self, link, rest, settle, status, tool, tool_fails, wait_for_link};
use tests::{Cluster, Server, eventually, eventually_or};

pub fn write(server: &Server, lines: &[&str]) {
    let mut client = server.client();
    lines.iter().for_each(|line| _ = client.ok(line));
}

pub fn all_come_to(servers: &[&Server], question: &str, answer: &str) {
    for server in servers {
        let is_so = || server.run(question) == answer && status(server, "state") == "online";
        eventually_or(question, is_so, || format!("{}\n{}", server.run(question), server.log()));
    }
}

#[test]
fn a_region_with_an_old_file_gets_what_it_has_lost_and_keeps_what_it_has_taken_since() {
    let [eu, mut us] = regions::start(&[]);
    write(
        &us,
        &[
            "INCRBY count 3",
            "MSET gone 1 stale old",
            "RPUSH list a",
            "SAVE",
            "INCRBY count 4",
            "SET stale new",
            "RPUSH list b",
        ],
    );
    write(&eu, &["SET theirs 1"]);
    settle(&[&eu, &us], 1);
    rest(&[&eu, &us]);
    us.kill();
    eu.freeze();
    us.start_again();
    write(&us, &["INCRBY count 10", "DEL gone", "RPUSH list c", "SET own 1"]);
    eu.signal(libc::SIGCONT);
    all_come_to(&[&us, &eu], "MGET count gone stale own theirs", "17 (nil) new 1 1");
    all_come_to(&[&us, &eu], "LLEN list", "3");
    write(&us, &["INCR count"]);
    all_come_to(&[&eu], "GET count", "18");
    assert_eq!(status(&us, "number"), "1");
}

#[test]
fn sketches_keep_what_both_have_added_while_a_restored_region_was_cut_off() {
    let [eu, mut us] = regions::start(&[]);
    write(&us, &["PFADD visitors a", "BF.ADD seen a", "SAVE"]);
    settle(&[&us], 1);
    write(&eu, &["PFADD visitors b", "BF.ADD seen b"]);
    settle(&[&eu, &us], 1);
    rest(&[&eu, &us]);
    us.kill();
    eu.freeze();
    us.start_again();
    write(&us, &["PFADD visitors c", "BF.ADD seen c"]);
    eu.signal(libc::SIGCONT);
    all_come_to(&[&us, &eu], "PFCOUNT visitors", "3");
    all_come_to(&[&us, &eu], "BF.MEXISTS seen a b c d", "1 1 1 0");
}

#[test]
fn the_first_write_after_a_restart_waits_until_lost_slots_are_known() {
    let [eu, mut us] = regions::start(&[]);
    write(&us, &["SET text a", "SAVE", "APPEND text b"]);
    settle(&[&us, &eu], 1);
    rest(&[&eu, &us]);
    us.kill();
    us.start_again();
    let length = tests::wait_for("it is taken", || us.client().call("APPEND text c").as_int());
    // A region that has not answered within two seconds is not waited for, and then the write stands on the old value.
    assert!(length == 3 || us.log().contains("has not answered since the start"), "{length}");
    all_come_to(&[&us, &eu], "STRLEN text", &length.to_string());
}

#[test]
fn the_name_of_a_forgotten_region_is_free_at_once_in_all_regions() {
    let [eu, us, mut third] = regions::start(&[]);
    settle(&[&eu, &us, &third], 2);
    third.kill();
    tool(&us, &["forget", "asia"]);
    regions::join(&Server::shoal(&["--save", ""]), "asia", &eu);
}

#[test]
fn a_server_that_comes_back_empty_gets_keys_that_are_older_than_the_regions_and_serves_who_waits() {
    let [mut eu, us] = [(); 2].map(|()| Server::shoal(&["--save", ""]));
    write(&eu, &["SET old 1", "RPUSH jobs first"]);
    regions::unite(&[&eu, &us]);
    settle(&[&eu, &us], 1);
    eu.kill();
    us.freeze();
    eu.start_again();
    write(&eu, &["DEL nothing"]);
    assert!(eu.log().contains("Region us has not answered since the start"));
    let mut waiter = eu.client();
    waiter.send(&["BLPOP", "jobs", "0"]).unwrap();
    eventually("it waits", || eu.info("blocked_clients") == "1");
    us.signal(libc::SIGCONT);
    assert!(waiter.receive_text().contains("first"));
    all_come_to(&[&eu, &us], "KEYS *", "old");
}

#[test]
fn of_three_regions_that_lose_data_at_once_the_latest_fills_the_others() {
    let mut all = regions::start::<3>(&[]);
    for (at, server) in all.iter().enumerate() {
        write(server, &[&format!("SADD {{k}}set {at}"), "INCR {k}count"]);
        settle(&all.each_ref(), 2);
        rest(&all.each_ref());
        write(server, &["SAVE"]);
    }
    all.iter_mut().for_each(Server::kill);
    all.iter_mut().for_each(Server::start_again);
    all_come_to(&all.each_ref(), "SORT {k}set", "0 1 2");
    all_come_to(&all.each_ref(), "GET {k}count", "3");
}

#[test]
fn a_restored_region_says_that_its_resync_waits_for_a_third_region() {
    let [eu, mut us, third] = regions::start(&[]);
    write(&us, &["SET k 10", "SET {k}other old", "SAVE", "SET {k}other new"]);
    settle(&[&us], 2);
    rest(&[&eu, &us, &third]);
    us.kill();
    third.freeze();
    write(&eu, &["PEXPIRE k 1"]);
    eventually("the key has expired", || eu.run("EXISTS k") == "0");
    eu.freeze();
    us.start_again();
    write(&us, &["EXPIRE k 9000"]);
    eu.signal(libc::SIGCONT);
    let says_why = || link(&us, "eu", "last_error").starts_with("1 slots wait with the resync from eu");
    eventually_or("the link says why it waits", says_why, || us.run("REGION STATUS"));
    assert_eq!([status(&us, "state"), us.run("GET {k}other")], ["mending", "old"]);
    third.signal(libc::SIGCONT);
    all_come_to(&[&us, &eu, &third], "MGET k {k}other", "10 new");
}

#[test]
fn a_shard_that_has_lost_its_data_stops_no_other() {
    let ([eu], mut us) =
        (regions::start(&[]), Cluster::new().shards(2).args(&["--save", "", "--appendonly", "no"]).start());
    regions::join(&us[0].server, "us", &eu);
    write(&eu, &["MSET a 1 b 2"]);
    settle(&[&eu, &us[0].server, &us[1].server], 1);
    rest(&[&eu, &us[0].server, &us[1].server]);
    us[1].server.kill();
    us[1].start_again();
    all_come_to(&[&us[1].server], "GET a", "1");
    us[0].insist("INCR b");
    all_come_to(&[&eu], "MGET a b", "1 3");
    assert_eq!([&us[0], &us[1]].map(|node| status(&node.server, "slots_refilled")), ["0", "1"]);
}

#[test]
fn a_new_server_takes_the_place_and_the_number_of_a_lost_region() {
    let ([eu, mut us], next) = (regions::start(&[]), Server::shoal(&["--save", ""]));
    write(&us, &["INCRBY count 3"]);
    settle(&[&us, &eu], 1);
    let join = ["join", "us", &format!("127.0.0.1:{}", eu.port), "--replace"];
    assert!(tool_fails(&next, &join).contains("and it runs"));
    us.kill();
    assert!(tool_fails(&next, &join[..3]).contains("join with REPLACE"));
    tool(&next, &join);
    write(&next, &["INCR count"]);
    all_come_to(&[&eu, &next], "GET count", "4");
    assert_eq!(status(&next, "number"), "1");
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn the_number_of_a_region_that_has_left_is_given_again() {
    let ([eu, us], asia) = (regions::start(&[]), Cluster::new().args(&["--save", ""]).start());
    let (asia, address) = (&asia[0].server, format!("127.0.0.1:{}", eu.port));
    // These get the other numbers, and never come.
    for number in 2..16 {
        write(&eu, &[&format!("REGION ADMIT 1 {number:x} r{number} 127.0.0.1:{}", us.port)]);
        write(&eu, &[&format!("REGION FORGET r{number}")]);
    }
    for turn in 1..=3 {
        tool(asia, &["join", "asia", &address]);
        assert_eq!(status(asia, "number"), "2");
        [&eu, &us, asia].into_iter().for_each(|server| write(server, &["INCR count"]));
        all_come_to(&[&eu, &us, asia], "GET count", &(3 * turn).to_string());
        // Otherwise `us` may have heard more of this region than `eu`, and would fill that slot of the next one again.
        eventually("no record is left", || {
            [&eu, &us, asia].iter().all(|server| status(server, "ledger_items") == "0")
        });
        assert_eq!([&eu, &us, asia].map(|server| status(server, "slots_refilled")), ["0"; 3]);
        tool(asia, &["leave"]);
        write(asia, &["FLUSHALL"]);
    }
}

#[test]
fn a_region_without_room_cannot_join_and_a_full_one_takes_all_changes() {
    let ([eu], us) = (
        regions::start(&[]),
        Server::shoal(&["--save", "", "--maxmemory", "5mb", "--proto-max-bulk-len", "1mb"]),
    );
    write(&eu, &["SETRANGE large 6000000 x"]);
    let refusal = tool_fails(&us, &["join", "us", &format!("127.0.0.1:{}", eu.port)]);
    assert!(refusal.contains("its maxmemory is 5.00M"), "{refusal}");
    write(&eu, &["DEL large"]);
    regions::join(&us, "us", &eu);
    write(&eu, &[&format!("SET large {}", "x".repeat(6_000_000))]);
    settle(&[&eu], 1);
    assert!(us.run("SET k v").starts_with("OOM"));
    write(&eu, &["DEL large"]);
    settle(&[&eu], 1);
    eventually("it has room", || us.run("SET k v") == "OK");
}

#[test]
fn counters_give_their_records_back() {
    let [eu, us] = regions::start(&[]);
    (0..100).for_each(|player| {
        [&eu, &us].into_iter().for_each(|server| write(server, &[&format!("ZINCRBY board 1.5 {player}")]))
    });
    settle(&[&eu, &us], 1);
    eventually("no record is left", || [&eu, &us].iter().all(|server| status(server, "ledger_items") == "0"));
    write(&us, &["ZINCRBY board 1 7"]);
    all_come_to(&[&eu, &us], "ZSCORE board 7", "4");
}

#[test]
fn the_receiving_region_tells_that_changes_are_missing() {
    let [eu, us] = regions::start(&[]);
    wait_for_link(&us, "eu", "online");
    tool(&eu, &["pause", "us"]);
    eventually("it says so", || regions::link(&us, "eu", "missing_ms") != "0");
    tool(&eu, &["resume", "us"]);
    eventually("they arrive", || regions::link(&us, "eu", "missing_ms") == "0");
}

#[test]
fn what_has_expired_in_an_old_file_stays_where_it_was_prolonged() {
    let [eu, mut us] = regions::start(&[]);
    write(
        &us,
        &[
            "HSET h f v g w",
            "SET k v",
            "MULTI",
            "HPEXPIRE h 1500 FIELDS 1 f",
            "PEXPIRE k 1500",
            "SET clock 1 PX 1500",
            "EXEC",
            "SAVE",
        ],
    );
    write(&us, &["HSET h f new", "SET k new"]);
    settle(&[&us, &eu], 1);
    rest(&[&eu, &us]);
    eventually("the time has come", || eu.run("EXISTS clock") == "0");
    us.kill();
    eu.freeze();
    us.start_again();
    assert_eq!([us.run("HMGET h f g"), us.run("GET k")], ["(nil) w", "(nil)"]);
    us.run("HDEL h other");
    eu.signal(libc::SIGCONT);
    all_come_to(&[&us, &eu], "HMGET h f g", "new w");
    all_come_to(&[&us, &eu], "GET k", "new");
}

#[test]
fn a_key_that_was_prolonged_while_a_region_was_down_outlives_its_snapshot() {
    let [eu, mut us] = regions::start(&[]);
    write(&eu, &["HSET session user 7", "SET clock 1"]);
    settle(&[&eu], 1);
    rest(&[&eu, &us]);
    tool(&eu, &["pause", "us"]);
    tool(&us, &["pause", "eu"]);
    write(&us, &["DEBUG SET-ACTIVE-EXPIRE 0", "PEXPIRE session 300"]);
    us.shut_down("SAVE");
    write(&eu, &["EXPIRE session 9000", "PEXPIRE clock 300"]);
    eventually("the old time has passed", || eu.run("EXISTS clock") == "0");
    us.start_again();
    assert_eq!(us.info("rdb_last_load_keys_expired"), "0");
    tool(&eu, &["resume", "us"]);
    tool(&us, &["resume", "eu"]);
    all_come_to(&[&us, &eu], "HGET session user", "7");
}

#[test]
#[ignore = "needs the path of libfaketimeMT.so.1 in SHOAL_FAKETIME"]
fn a_start_with_a_wrong_clock_waits_for_the_time_of_the_regions() {
    use std::os::unix::fs::PermissionsExt;
    let library = std::env::var("SHOAL_FAKETIME").expect("SHOAL_FAKETIME is set");
    for shift in ["+1d", "-1d"] {
        let [eu, mut us] = tests::regions::start(&[]);
        us.client().ok("SET old 1 EX 3600");
        settle(&[&eu, &us], 1);
        us.shut_down("SAVE");
        let (script, binary) = (us.dir.join("shifted"), tests::server::shoal_binary().display());
        let variables = format!("LD_PRELOAD={library} FAKETIME={shift} FAKETIME_DONT_FAKE_MONOTONIC=1");
        std::fs::write(&script, format!("#!/bin/sh\n{variables} exec {binary} \"$@\"\n")).unwrap();
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o700)).unwrap();
        // It answers only when the first commands have arrived.
        eu.freeze();
        us.restart_as(&script, &["--save", ""]);
        let mut client = us.client();
        client.ok("EXISTS old");
        client.send(&["SET", "new", "1", "EX", "3600"]).unwrap();
        eu.signal(libc::SIGCONT);
        assert_eq!(client.receive_text(), "OK");
        settle(&[&eu, &us], 1);
        for (server, key) in [(&eu, "old"), (&eu, "new"), (&us, "old"), (&us, "new")] {
            let ttl: i64 = server.run(&format!("TTL {key}")).parse().unwrap();
            assert!((3000..=3603).contains(&ttl), "{shift}: {key} has {ttl} s");
        }
    }
}
