//! Writes in a region that has evicted their keys.

use super::World;
use super::eviction::{evict_all, evicted, is_never_evicted};
use super::manual::VALUES;
use crate::keys::touched::{OTHER_TYPES, Words, filled, tokens};
use crate::spec::{Handler, flag};
use crate::{Outcome, Rng, Session};
use std::sync::atomic::Ordering::Relaxed;

const FETCHING: &str =
    "-TRYAGAIN A key was evicted in this region, and is still being fetched from another\r\n";
const NO_LINK: &str = "-TRYAGAIN A key was evicted in this region, and no other region is reachable\r\n";

/// One attempt in region 1. `None`: the command is to run again.
fn attempt(world: &mut World, line: &str) -> Option<String> {
    let (outcome, reply) = world.runner(1).answer(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
    (!matches!(outcome, Outcome::Busy(_))).then(|| String::from_utf8_lossy(&reply).into())
}

/// Runs a line in region 1, where it may wait for one round trip.
pub(super) fn write(world: &mut World, line: &str) -> String {
    attempt(world, line).unwrap_or_else(|| {
        // The link is another connection than the client, which may be in a transaction.
        let client = std::mem::replace(&mut world.runner(1).session, Session::new(0));
        world.flow(1, 0);
        world.flow(0, 1);
        world.runner(1).session = client;
        attempt(world, line).unwrap_or_else(|| panic!("{line} still waits"))
    })
}

/// As [`World::settle`], for regions that may differ by evicted keys.
fn exchange(world: &mut World) {
    while world.flow(1, 0) | world.flow(0, 1) {}
}

fn let_time_pass(world: &World) {
    (0..3).for_each(|_| world.regions(1).tidy_recalls());
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn no_write_has_another_result_because_its_keys_were_evicted() {
    const LINES: u64 = 12;
    let (mut worlds, mut waits, mut wrong) = ([World::new(2), World::new(2)], 0, Vec::new());
    let table = crate::testing::Runner::hot().engine.table;
    let writes = table.specs().iter().filter(|spec| spec.has(flag::WRITE) && !spec.has(flag::ADMIN));
    for spec in writes.filter(|spec| matches!(spec.command.run, Handler::Keys(_))) {
        let mut options = Vec::new();
        tokens(spec.command.args, &mut options);
        let mut words = Words { rng: Rng::new(spec.id as u64), options };
        let own = OTHER_TYPES.iter().find(|(prefix, _)| spec.full_name.starts_with(prefix));
        for number in 0..LINES {
            let mut line = words.command(spec);
            let keys = spec.key_positions(&Vec::from_iter(line.iter().map(String::as_bytes)));
            if let Some(at) = keys.unwrap_or_default().first().filter(|at| **at < line.len()) {
                let fitting = ["string", "list", "set", "zset", "hash"][number as usize % 5];
                line[*at] = if own.is_some() && number % 2 == 0 { "own" } else { fitting }.into();
            }
            if !spec.is_arity(line.len()) {
                continue;
            }
            let line = line.join(" ");
            let [expected, found] = [0, 1].map(|evicts| {
                let world = &mut worlds[evicts];
                world.run(0, "FLUSHALL");
                let runner = world.runner(0);
                *runner = filled(std::mem::take(runner), &[], &mut Rng::new(1));
                own.iter().flat_map(|(_, lines)| lines.split("; ")).for_each(|line| _ = runner.run(line));
                ["string", "set", "own"].iter().for_each(|key| _ = runner.run(&format!("EXPIRE {key} 900")));
                world.settle(&line);
                if evicts == 1 {
                    let_time_pass(world);
                    evict_all(world);
                }
                let runner = world.runner(1);
                (runner.local.rng, runner.session) = (Rng::new(number), Session::new(number));
                runner.session.never_waits = spec.has(flag::BLOCKING);
                let mut reply = attempt(world, &line).filter(|reply| reply != FETCHING);
                if reply.is_none() {
                    waits += 1;
                    exchange(world);
                    reply = attempt(world, &line);
                }
                exchange(world);
                let counts_keys = ["del", "unlink"].contains(&&*spec.full_name);
                (reply.filter(|_| !counts_keys), world.sites[0].primary.digests())
            });
            wrong.extend((found != expected).then(|| format!("{line}: {:?}, not {:?}", found.0, expected.0)));
        }
    }
    assert_eq!(wrong, [""; 0]);
    assert!(waits > 1000, "only {waits} lines waited");
}

#[test]
fn a_write_runs_on_the_whole_key_and_keeps_its_expiry_time() {
    for (lines, line, reply) in [
        ("SET k abc", "APPEND k d", ":4\r\n"),
        ("SET k 100", "INCR k", ":101\r\n"),
        ("SET k a", "SETNX k b", ":0\r\n"),
        ("SET k a", "SET k b NX", "$-1\r\n"),
        ("SET k a", "SET k b KEEPTTL", "+OK\r\n"),
        ("SET k a", "COPY k {k}2", ":1\r\n"),
        ("SADD k a b", "SREM k b", ":1\r\n"),
        ("SADD k a b", "SUNIONSTORE {k}2 k", ":2\r\n"),
        ("RPUSH k a b", "BLPOP k 0", "*2\r\n$1\r\nk\r\n$1\r\na\r\n"),
        ("HSET k f 1", "EVAL return(redis.call('hincrby',KEYS[1],'f',1)) 1 k", ":2\r\n"),
    ] {
        let mut world = evicted(&format!("{lines}; EXPIRE k 900"));
        assert_eq!(write(&mut world, line), reply, "{line}");
        world.settle(line);
        assert_eq!(world.run(0, "TTL k"), ":900\r\n", "{line}");
    }
}

#[test]
fn a_recall_of_any_type_outlasts_a_failover() {
    for value in VALUES.iter().filter(|value| !is_never_evicted(value)) {
        let mut world = evicted(value.make);
        assert_eq!(attempt(&mut world, "EXPIRE k 900"), None);
        world.fail_over(1);
        let_time_pass(&world);
        assert_eq!(attempt(&mut world, "EXPIRE k 900"), None, "{}", value.make);
        assert_eq!(write(&mut world, "EXPIRE k 900"), ":1\r\n", "{}", value.make);
        world.settle(value.make);
    }
}

#[test]
fn a_write_waits_for_the_last_part_of_a_large_collection() {
    let members = Vec::from_iter((0..1000).map(|number| format!("{number:0200}")));
    let mut world = evicted(&format!("SADD k {}", members.join(" ")));
    assert_eq!(attempt(&mut world, "SUNIONSTORE {k}2 k"), None);
    world.flow(1, 0);
    world.flow_up_to(0, 1, 1);
    assert_eq!(world.run(1, "EXISTS k"), ":1\r\n");
    assert_eq!(attempt(&mut world, "SUNIONSTORE {k}2 k"), None);
    assert_eq!(write(&mut world, "SUNIONSTORE {k}2 k"), ":1000\r\n");
}

#[test]
fn the_answer_of_one_region_is_enough() {
    for (make, line) in [("HSET k f 1", "HSET k f 2"), ("SET k 1", "INCR k"), ("SADD k a", "SPOP k")] {
        let mut world = World::new(3);
        world.run(0, make);
        world.settle("");
        evict_all(&mut world);
        write(&mut world, line);
        assert!(attempt(&mut world, line).is_some(), "{line}");
        world.settle(line);
    }
}

#[test]
fn a_write_waits_for_a_key_that_a_third_region_has_recalled() {
    let mut world = World::new(3);
    world.run(0, "SADD k a b");
    world.settle("");
    world.sites.swap(1, 2);
    evict_all(&mut world);
    world.sites.swap(1, 2);
    evict_all(&mut world);
    assert!(matches!(world.runner(2).answer(&[b"SADD", b"k", b"c"]).0, Outcome::Busy(_)));
    world.flow(2, 1);
    assert_eq!(attempt(&mut world, "SREM k a"), None);
    world.flow(2, 0);
    assert_eq!(write(&mut world, "SREM k a"), ":1\r\n");
    world.settle("");
}

#[test]
fn a_write_runs_if_no_region_has_the_key_any_more() {
    for (make, line) in [("SET k 5", "INCR k"), ("RPUSH k a", "RPUSH k b")] {
        let mut world = evicted(make);
        world.run(0, "DEL k");
        assert_eq!(write(&mut world, line), ":1\r\n");
        assert_eq!(attempt(&mut world, line).unwrap(), ":2\r\n");
        world.settle(line);
    }
}

#[test]
fn what_deletes_or_replaces_a_key_on_its_way_back_holds() {
    for lines in ["DEL k", "FLUSHALL", "SET k v", "SET k v; DEL k", "SUNIONSTORE k {k}2", "DEL k; SADD k n"] {
        for value in VALUES.iter().filter(|value| !is_never_evicted(value)) {
            let [expected, found] = [false, true].map(|evicts| {
                let mut world = evicted(value.make);
                world.run(1, "SADD {k}2 m");
                if evicts {
                    assert_eq!(attempt(&mut world, "PERSIST k"), None);
                    world.flow(1, 0);
                }
                lines.split("; ").for_each(|line| _ = attempt(&mut world, line).expect(line));
                world.settle(lines);
                world.sites[0].primary.digests()
            });
            assert_eq!(found, expected, "{lines} after {}", value.make);
        }
    }
}

#[test]
fn a_write_is_refused_if_the_key_does_not_come_in_time() {
    let mut world = evicted("SET k 1");
    assert_eq!(attempt(&mut world, "INCR k"), None);
    world.wait(3000);
    assert_eq!(attempt(&mut world, "INCR k").unwrap(), FETCHING);
    exchange(&mut world);
    assert_eq!(attempt(&mut world, "INCR k").unwrap(), ":2\r\n");
}

#[test]
fn no_recall_begins_without_a_link_or_with_an_older_region() {
    let mut world = evicted("SET k 1");
    world.regions(1).recalls.is_understood.store(false, Relaxed);
    assert!(attempt(&mut world, "INCR k").unwrap().contains("release is older"));
    world.regions(1).recalls.has_link.store(false, Relaxed);
    assert_eq!(attempt(&mut world, "INCR k").unwrap(), NO_LINK);
    assert_eq!(world.runner(1).answer_in_lane(&[b"INCR", b"k"]).unwrap(), NO_LINK.as_bytes());
    assert_eq!(attempt(&mut world, "GET k").unwrap(), "$-1\r\n");
    assert_eq!(attempt(&mut world, "EVAL return(redis.call('get',KEYS[1])) 1 k").unwrap(), "$-1\r\n");
    assert!(!world.flow(1, 0));
}

#[test]
fn a_transaction_waits_or_is_refused_before_it_changes_anything() {
    let mut world = evicted("SET k 1");
    let queue = |world: &mut World, line| ["MULTI", line, "INCR k"].map(|line| world.run(1, line));
    world.regions(1).recalls.has_link.store(false, Relaxed);
    queue(&mut world, "INCR other");
    assert_eq!(attempt(&mut world, "EXEC").unwrap(), NO_LINK);
    world.regions(1).recalls.has_link.store(true, Relaxed);
    queue(&mut world, "INCR other");
    assert_eq!(write(&mut world, "EXEC"), "*2\r\n:1\r\n:2\r\n");

    let mut world = evicted("SET k 1");
    queue(&mut world, "DEL k");
    assert_eq!(attempt(&mut world, "EXEC").unwrap(), "*2\r\n:0\r\n:1\r\n");
}

#[test]
fn a_script_gets_an_error_for_an_undeclared_key_which_is_then_fetched() {
    let get_and_set = "EVAL return(redis.call('set','k',(redis.call('get','k')or(0))+1)) 0";
    for (line, reply) in [("EVAL return(redis.call('incr','k')) 0", ":2\r\n"), (get_and_set, "+OK\r\n")] {
        let mut world = evicted("SET k 1");
        assert!(attempt(&mut world, line).unwrap().starts_with(FETCHING.trim_end()));
        exchange(&mut world);
        assert_eq!(attempt(&mut world, line).unwrap(), reply);
        assert_eq!(world.run(1, "GET k"), "$1\r\n2\r\n");
    }
}

#[test]
fn a_key_that_has_come_back_stays_for_its_client() {
    let mut world = evicted("SET k 1");
    assert_eq!(attempt(&mut world, "INCR k"), None);
    world.settle("");
    evict_all(&mut world);
    assert_eq!(world.run(1, "EXISTS k"), ":1\r\n");
    let_time_pass(&world);
    assert!(!world.regions(1).recalls.may_lack_keys());
    evict_all(&mut world);
    assert_eq!(world.run(1, "EXISTS k"), ":0\r\n");
}

#[test]
fn sort_stores_nothing_until_the_keys_of_its_patterns_are_fetched() {
    let mut world = evicted("RPUSH k 1 2; MSET {k}w1 9 {k}w2 8; HSET {k}h1 f a; HSET {k}h2 f b");
    let line = "SORT k BY {k}w* GET {k}h*->f STORE {k}out";
    assert_eq!(write(&mut world, line), FETCHING);
    world.fail_over(1);
    exchange(&mut world);
    assert_eq!(attempt(&mut world, line).unwrap(), ":2\r\n");
    world.settle(line);
    assert_eq!(world.run(0, "LRANGE {k}out 0 -1"), "*2\r\n$1\r\nb\r\n$1\r\na\r\n");
}

#[test]
fn the_series_of_a_compaction_rule_are_not_evicted() {
    let rule = "TS.CREATE {k}raw; TS.CREATE {k}sum; TS.CREATERULE {k}raw {k}sum AGGREGATION sum 10";
    let mut world = evicted(&format!("TS.CREATE k; {rule}; TS.ADD {{k}}raw 1 5"));
    write(&mut world, "TS.ADD {k}raw 11 1");
    exchange(&mut world);
    assert_eq!(world.run(0, "TS.GET {k}sum"), "*2\r\n:0\r\n+5\r\n");
}

#[test]
fn a_transaction_does_not_replace_a_watched_key_that_it_has_read_as_missing() {
    let mut world = evicted("SET k 1");
    let lines = ["WATCH k", "GET k", "MULTI", "SET k 2"];
    assert_eq!(lines.map(|line| world.run(1, line))[1], "$-1\r\n");
    assert_eq!(write(&mut world, "EXEC"), "*-1\r\n");
    assert_eq!(lines.map(|line| world.run(1, line))[1], "$1\r\n1\r\n");
    assert_eq!(write(&mut world, "EXEC"), "*1\r\n+OK\r\n");
}

#[test]
fn a_blocked_move_fetches_a_destination_that_was_evicted_while_it_waited() {
    let mut world = World::new(2);
    for line in ["RPUSH {k}to old", "EXPIRE {k}to 900"] {
        world.run(0, line);
    }
    world.settle("before");
    let line = "BLMOVE {k}from {k}to LEFT RIGHT 0";
    assert_eq!(world.runner(1).run_as(&mut Session::new(7), line), "blocked");
    evict_all(&mut world);
    assert_eq!(world.run(1, "EXISTS {k}to"), ":0\r\n");
    world.run(1, "RPUSH {k}from new");
    assert_eq!(*world.runner(1).letters.0.lock().unwrap(), [(7, "retry".to_string())]);
    assert_eq!(world.run(1, "LLEN {k}from"), ":1\r\n");
}
