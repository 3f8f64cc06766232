//! Memory of regions: a small one evicts for itself alone, and none keeps more than its limit for one that is away.

use crate::regions_mending::{all_come_to, write};
use crate::versions::earlier_release;
use tests::regions::{self, apart, rest, settle, status, tool};
use tests::server::shoal_binary;
use tests::{Client, Cluster, Server, eventually};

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

fn evict_all(server: &Server) {
    write(server, &["CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"]);
    eventually("it has evicted all", || server.run("DBSIZE") == "0");
    write(server, &["CONFIG SET maxmemory 100mb"]);
}

#[test]
fn a_region_cannot_leave_with_the_only_copy_of_evicted_keys() {
    let [eu, us] = regions::start(&[]);
    write(&eu, &["MSET a 1 b 2"]);
    settle(&[&eu], 1);
    rest(&[&eu, &us]);
    evict_all(&us);
    eventually("the other region knows it", || regions::link(&eu, "us", "evicted_only_there") == "2");
    assert!(regions::tool_fails(&eu, &["leave"]).contains("have evicted keys that only this one has"));
    assert_eq!([us.run("INCR a"), us.run("INCR b")], ["2", "3"]);
    eventually("it lacks no key", || regions::link(&eu, "us", "evicted_only_there") == "0");
    assert!(tool(&eu, &["leave"]).contains("Region eu has left"));
}

#[test]
fn a_write_to_an_evicted_key_waits_for_it_or_is_refused() {
    let [eu, us] = regions::start(&[]);
    write(&eu, &["MSET log abc count 7 script 1 apart 1", "SADD admins ann bob"]);
    settle(&[&eu], 1);
    rest(&[&eu, &us]);
    evict_all(&us);
    let lines = ["APPEND log d", "SREM admins bob", "EVAL return(redis.call('incr',KEYS[1])) 1 script"];
    assert_eq!(lines.map(|line| us.run(line)), ["4", "1", "2"]);
    let mut client = us.client();
    assert_eq!(["MULTI", "INCR count", "EXEC"].map(|line| client.run(line)), ["OK", "QUEUED", "8"]);
    apart([&eu, &us], || {
        eventually("it is refused", || us.run("INCR apart").ends_with("no other region is reachable"));
    });
    all_come_to(&[&us], "INCR apart", "2");
    all_come_to(&[&eu], "MGET log count script apart", "abcd 8 2 2");
    all_come_to(&[&eu, &us], "SMEMBERS admins", "ann");
}

#[test]
fn a_write_over_several_shards_fetches_its_evicted_keys() {
    let (eu, us) = (Cluster::new().shards(2).start(), Server::shoal(&["--save", ""]));
    regions::unite(&[&eu[0].server, &us]);
    write(&us, &["MSET b 1 c 2 d 3", "SADD a x"]);
    settle(&[&us], 1);
    (0..2).for_each(|shard| evict_all(&eu[shard].server));
    let mut client = Client::connect(eu[0].open_router()).unwrap();
    assert_eq!(client.run("RENAME b a"), "OK");
    let replies = ["MULTI", "INCR c", "INCR d", "EXEC"].map(|line| client.run(line));
    assert_eq!(replies[3], "3 4");
    all_come_to(&[&us], "MGET a b c d", "1 (nil) 3 4");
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

fn wait_for_refusal(server: &Server) {
    eventually("writes are refused", || server.client().call("DEL nothing").is_error());
    let error = server.run("SET refused 1");
    assert!(error.starts_with("OOM") && error.contains("REGION FORGET"), "{error}");
}

#[test]
fn regions_at_the_limit_refuse_writes_and_lose_none() {
    let [eu, us] = regions::start(&[]);
    write(&eu, &["MSET changed old gone 1"]);
    settle(&[&eu], 1);
    apart([&eu, &us], || {
        write(&eu, &["INCR count", "CONFIG SET region-ledger-max 1"]);
        write(&us, &["INCR count", "SET changed new", "DEL gone", "CONFIG SET region-ledger-max 1"]);
        wait_for_refusal(&eu);
        wait_for_refusal(&us);
        assert_eq!(us.run("GET changed"), "new");
    });
    all_come_to(&[&eu, &us], "MGET count changed gone refused", "2 new (nil) (nil)");
    all_come_to(&[&eu, &us], "SET later 1", "OK");
}

#[test]
fn a_region_that_has_lost_its_data_and_reached_the_limit_empties_no_other() {
    let [eu, mut us] = regions::start(&[]);
    write(&eu, &["SET {k}account 1"]);
    settle(&[&eu], 1);
    rest(&[&eu, &us]);
    us.kill();
    eu.freeze();
    us.start_again();
    write(&us, &["SET {k}session 1", "CONFIG SET region-ledger-max 1"]);
    wait_for_refusal(&us);
    eu.signal(libc::SIGCONT);
    all_come_to(&[&us, &eu], "MGET {k}account {k}session", "1 1");
}

#[test]
fn each_remedy_that_the_error_names_ends_the_refusal() {
    let [eu, mut us] = regions::start(&[]);
    us.kill();
    write(&eu, &["SET kept 1"]);
    for remedy in ["CONFIG SET region-ledger-max 1gb", "REGION FORGET us"] {
        write(&eu, &["CONFIG SET region-ledger-max 1"]);
        wait_for_refusal(&eu);
        write(&eu, &[remedy]);
        eventually(remedy, || eu.run("SET later 1") == "OK");
    }
}

#[test]
fn a_write_over_several_shards_is_refused_at_the_limit_too() {
    let (eu, mut us) = (Cluster::new().shards(2).start(), Server::shoal(&["--save", ""]));
    regions::unite(&[&eu[0].server, &us]);
    us.kill();
    let mut client = Client::connect(eu[0].open_router()).unwrap();
    client.ok("MSET a 1 b 2");
    eu[1].client().ok("CONFIG SET region-ledger-max 1");
    eventually("writes are refused", || client.run("SET a 1").starts_with("OOM"));
    for line in ["RENAME b a", "EVAL redis.call('incr','b');redis.call('incr','a') 2 a b"] {
        assert!(client.run(line).contains("region-ledger-max"), "{line}");
    }
    assert_eq!(client.run("MGET a b"), "1 2");
}

/// Regions of release 0.3.0, which drops changes at the limit.
fn start_dropping<const N: usize>(args: &[&str]) -> [Server; N] {
    let all = [(); N].map(|()| Server::start_binary(&earlier_release(), &[&["--save", ""], args].concat()));
    regions::unite(&all.each_ref());
    all
}

fn start_upgraded(server: &mut Server) {
    server.restart_as(shoal_binary(), &["--appendonly", "yes"]);
}

#[test]
#[ignore = "needs the server of 0.3.0 in SHOAL_BEFORE"]
fn what_is_kept_for_a_region_that_is_away_is_dropped_at_the_limit_and_both_keep_their_writes() {
    let mut all = start_dropping::<3>(&["--region-ledger-max", "100kb", "--appendonly", "yes"]);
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
    all[1].kill();
    for server in &mut all {
        start_upgraded(server);
    }
    ["eu", "us"].into_iter().for_each(|name| _ = tool(&all[2], &["resume", name]));
    all_come_to(&all.each_ref(), "MGET count old gone", "111 2 (nil)");
    all_come_to(&all.each_ref(), "SORT set ALPHA", "a b c");
    all_come_to(&all.each_ref(), "DBSIZE", "2003");
    rest(&all.each_ref());
    eventually("no slot waits", || all.iter().all(|own| number(own, "slots_to_refill") == 0));
}

/// Two regions of 0.3.0 have both dropped changes in a partition. So many of them are upgraded before it ends.
fn heal_after_both_have_dropped(upgraded: usize) -> [Server; 2] {
    let [mut eu, mut us] = start_dropping(&["--region-ledger-max", "1", "--appendonly", "yes"]);
    write(&eu, &["HSET shared old 1"]);
    settle(&[&eu], 1);
    tool(&eu, &["pause", "us"]);
    tool(&us, &["pause", "eu"]);
    write(&eu, &["HSET shared eu 1", "SET only-eu 1"]);
    write(&us, &["HSET shared us 1", "SET only-us 1 EX 900"]);
    rest(&[&eu, &us]);
    for server in [&mut us, &mut eu].into_iter().take(upgraded) {
        // No reply waits for the record of the drop, so a killed server's log may lack it.
        server.shut_down("");
        start_upgraded(server);
        assert_eq!(number(server, "slots_to_refill"), 2);
    }
    tool(&eu, &["resume", "us"]);
    tool(&us, &["resume", "eu"]);
    all_come_to(&[&eu, &us], "MGET only-eu only-us", "1 1");
    assert_ne!(eu.run("TTL only-us"), "-1");
    [eu, us]
}

#[test]
#[ignore = "needs the server of 0.3.0 in SHOAL_BEFORE"]
fn regions_that_have_both_passed_the_limit_keep_the_new_keys_and_elements_of_both() {
    let [eu, us] = heal_after_both_have_dropped(1);
    all_come_to(&[&eu, &us], "HMGET shared old eu us", "1 1 1");
    assert!(us.log().contains("Both sides of a network partition have exceeded region-ledger-max"));
}

#[test]
#[ignore = "needs the server of 0.3.0 in SHOAL_BEFORE"]
fn upgraded_regions_that_have_both_passed_the_limit_keep_their_data_until_one_yields() {
    let [eu, us] = heal_after_both_have_dropped(2);
    regions::wait_for_link(&us, "eu", "stopped");
    assert_eq!([&eu, &us].map(|region| region.run("HMGET shared old eu us")), ["1 1 (nil)", "1 (nil) 1"]);
    tool(&us, &["yield", "eu"]);
    all_come_to(&[&eu, &us], "HMGET shared old eu us", "1 1 (nil)");
}

#[test]
#[ignore = "needs the server of 0.3.0 in SHOAL_BEFORE"]
fn a_small_region_does_not_make_a_large_one_that_returns_lose_its_keys() {
    let mut all = start_dropping::<3>(&["--region-ledger-max", "1", "--appendonly", "yes"]);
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
    all[1].kill();
    for server in &mut all[1..] {
        start_upgraded(server);
    }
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
