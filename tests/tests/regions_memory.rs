//! Memory of regions: a small one evicts for itself alone, and none keeps more than its limit for one that is away.

use crate::regions_mending::{all_come_to, write};
use tests::regions::{self, apart, rest, settle, status, tool};
use tests::{Server, eventually};

fn fill(server: &Server, prefix: &str, keys: usize, value_bytes: usize) {
    let mut client = server.client();
    (0..keys).for_each(|key| _ = client.ok(&format!("SETRANGE {prefix}:{key} {value_bytes} x")));
}

fn number(server: &Server, field: &str) -> usize {
    status(server, field).parse().unwrap()
}

#[test]
fn a_small_region_evicts_nothing_that_a_large_one_has_room_for() {
    let [eu, us] = regions::start(&[]);
    write(&eu, &["HSET cart apples 1", "SET stale 1"]);
    fill(&eu, "theirs", 200, 50_000);
    settle(&[&eu], 1);
    rest(&[&eu, &us]);
    write(&us, &["CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"]);
    eventually("it has evicted all", || us.run("DBSIZE") == "0");
    write(&us, &["CONFIG SET maxmemory 8mb", "DEL stale"]);
    fill(&us, "own", 400, 50_000);
    settle(&[&us], 1);
    eventually("it is within its limit", || us.run("DBSIZE").parse::<usize>().unwrap() < 170);
    assert_eq!([eu.run("DBSIZE"), eu.run("EXISTS stale")], ["601", "0"]);
    assert!(number(&us, "evicted_only_here") > 400);
    assert!(tool(&eu, &["check"]).contains("No difference"));
    write(&eu, &["HSET cart pears 2"]);
    all_come_to(&[&us], "HMGET cart apples pears", "1 2");
    write(&us, &["FLUSHALL"]);
    all_come_to(&[&eu], "DBSIZE", "0");
}

#[test]
fn regions_with_the_same_room_evict_for_each_other() {
    let [eu, us] = regions::start(&["--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru"]);
    // A region that has not said how much room it has may have any.
    eventually("both have told", || {
        [(&eu, "us"), (&us, "eu")].iter().all(|(own, other)| regions::link(own, other, "state") == "online")
    });
    fill(&eu, "k", 400, 50_000);
    settle(&[&eu, &us], 1);
    eventually("they have the same", || eu.run("DBSIZE") == us.run("DBSIZE"));
    assert!(eu.run("DBSIZE").parse::<usize>().unwrap() < 170);
}

#[test]
fn what_is_kept_for_a_region_that_is_away_is_dropped_at_the_limit_and_both_keep_their_writes() {
    let mut all = regions::start::<3>(&["--region-ledger-max", "100kb", "--appendonly", "yes"]);
    write(&all[0], &["INCRBY count 1", "MSET old 1 gone 1", "SADD set a"]);
    settle(&[&all[0]], 2);
    ["eu", "us"].into_iter().for_each(|name| _ = tool(&all[2], &["pause", name]));
    write(&all[2], &["INCRBY count 10", "SET old 2", "SADD set b"]);
    all[2].kill();
    write(&all[1], &["INCRBY count 100", "DEL gone", "SADD set c"]);
    fill(&all[0], "k", 2000, 1);
    // The last writes may have come after the first drop, and fit below the limit.
    write(&all[0], &["CONFIG SET region-ledger-max 1"]);
    eventually("the changes are dropped", || all[..2].iter().all(|own| number(own, "ledger_unsettled") < 10));
    assert!(number(&all[0], "slots_to_refill") > 1000);
    eventually("the log says so", || all[0].log().contains("Region asia is away"));
    all[0].kill();
    all[0].start_again();
    all[2].start_again();
    ["eu", "us"].into_iter().for_each(|name| _ = tool(&all[2], &["resume", name]));
    all_come_to(&all.each_ref(), "MGET count old gone", "111 2 (nil)");
    all_come_to(&all.each_ref(), "SORT set ALPHA", "a b c");
    all_come_to(&all.each_ref(), "DBSIZE", "2003");
    rest(&all.each_ref());
    eventually("no slot waits", || all.iter().all(|own| number(own, "slots_to_refill") == 0));
}

#[test]
fn regions_that_have_both_passed_the_limit_keep_the_new_keys_and_elements_of_both() {
    let [eu, us] = regions::start(&["--region-ledger-max", "1"]);
    write(&eu, &["HSET shared old 1"]);
    settle(&[&eu], 1);
    apart([&eu, &us], || {
        write(&eu, &["HSET shared eu 1", "SET only-eu 1"]);
        write(&us, &["HSET shared us 1", "SET only-us 1 EX 900"]);
        rest(&[&eu, &us]);
    });
    all_come_to(&[&eu, &us], "HMGET shared old eu us", "1 1 1");
    all_come_to(&[&eu, &us], "MGET only-eu only-us", "1 1");
    assert_ne!(eu.run("TTL only-us"), "-1");
    assert!(us.log().contains("Both sides of a network partition have exceeded region-ledger-max"));
}

#[test]
fn a_small_region_does_not_make_a_large_one_that_returns_lose_its_keys() {
    let mut all = regions::start::<3>(&["--region-ledger-max", "1", "--appendonly", "yes"]);
    write(&all[0], &["SET {k}cold 1"]);
    settle(&[&all[0]], 2);
    rest(&all.each_ref());
    write(&all[0], &["CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"]);
    eventually("it has evicted all", || all[0].run("DBSIZE") == "0");
    write(&all[0], &["CONFIG SET maxmemory 100mb"]);
    all[2].kill();
    write(&all[1], &["SET {k}new 1"]);
    eventually("both drop the change", || all[..2].iter().all(|own| number(own, "slots_to_refill") > 0));
    rest(&[&all[0], &all[1]]);
    all[2].start_again();
    all_come_to(&[&all[2]], "MGET {k}cold {k}new", "1 1");
}

#[test]
fn a_large_region_with_an_old_file_keeps_the_keys_that_the_small_one_has_evicted() {
    let [mut eu, us] = regions::start(&[]);
    write(&eu, &["RPUSH {k}cold a b", "SAVE"]);
    settle(&[&eu], 1);
    rest(&[&eu, &us]);
    write(&us, &["CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"]);
    eventually("it has evicted all", || us.run("DBSIZE") == "0");
    write(&us, &["CONFIG SET maxmemory 100mb"]);
    write(&eu, &["SET {k}new 1"]);
    settle(&[&eu], 1);
    eu.kill();
    eu.start_again();
    all_come_to(&[&eu], "GET {k}new", "1");
    assert_eq!(number(&eu, "evicted_only_here"), 0);
    write(&eu, &["RPUSH {k}cold c"]);
    all_come_to(&[&eu, &us], "LRANGE {k}cold 0 -1", "a b c");
}
