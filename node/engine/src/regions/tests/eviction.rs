//! Keys that one region evicts, and the other keeps.

use super::manual::{Lines, VALUES};
use super::recall::write;
use super::{World, region};
use crate::regions::losses::{Offer, Stage};
use crate::regions::piece;
use crate::settings::EvictionPolicy;
use proto::Slot;
use regions::{RegionSet, Stamp};
use std::sync::atomic::Ordering::Relaxed;

/// Region 1 evicts all that it may.
pub(super) fn evict_all(world: &mut World) {
    let runner = world.runner(1);
    (runner.settings.maxmemory, runner.settings.maxmemory_policy) = (1, EvictionPolicy::AllKeysLru);
    _ = runner.make_room();
    runner.settings.maxmemory = 0;
}

pub(super) fn is_never_evicted(value: &Lines) -> bool {
    ["XADD", "PF", "BF", "CF", "CMS", "TOPK", "TDIGEST", "FT"]
        .iter()
        .any(|prefix| value.make.starts_with(prefix))
}

/// Both regions have had what these lines make, and region 1 has evicted it.
pub(super) fn evicted(lines: &str) -> World {
    let mut world = World::new(2);
    lines.split("; ").for_each(|line| _ = world.run(0, line));
    world.settle(lines);
    evict_all(&mut world);
    world.flow(1, 0);
    assert_eq!([world.run(0, "EXISTS k"), world.run(1, "EXISTS k")], [":1\r\n", ":0\r\n"], "{lines}");
    world
}

#[test]
fn a_key_of_any_type_comes_back_whole_when_it_changes() {
    for value in VALUES.iter().filter(|value| !is_never_evicted(value) && !value.add.starts_with("SETBIT")) {
        let mut world = evicted(&format!("{}; EXPIRE k 900", value.make));
        world.fail_over(1);
        world.run(0, value.add);
        let expected = world.sites[0].primary.digests();
        world.settle(value.make);
        assert_eq!(world.sites[1].primary.digests(), expected, "{}", value.make);
    }
}

#[test]
fn a_string_stays_evicted_while_others_set_its_bits_and_comes_back_with_them() {
    let mut world = evicted("SETBIT k 1 1");
    ["SETBIT k 9 1", "EXPIRE k 900"].iter().for_each(|line| _ = world.run(0, line));
    world.flow(0, 1);
    assert_eq!(world.run(1, "EXISTS k"), ":0\r\n");
    world.fail_over(1);
    write(&mut world, "SETBIT k 17 1");
    world.settle("");
    assert_eq!(world.run(1, "BITCOUNT k"), ":3\r\n");
}

#[test]
fn what_deletes_or_replaces_an_evicted_key_reaches_the_other_region() {
    for (line, kind) in [("DEL k", "none"), ("UNLINK k", "none"), ("FLUSHALL", "none"), ("SET k v", "string")]
    {
        for value in VALUES.iter().filter(|value| !is_never_evicted(value)) {
            let mut world = evicted(value.make);
            world.run(1, line);
            world.settle(line);
            assert_eq!(world.run(0, "TYPE k"), format!("+{kind}\r\n"), "{line} after {}", value.make);
        }
    }
}

#[test]
fn what_adds_to_an_evicted_key_adds_to_what_the_other_region_has() {
    for (lines, line, question, expected) in [
        ("SET k 100", "INCR k", "GET k", "$3\r\n101\r\n"),
        ("HSET k f 1", "HSET k g 2", "HLEN k", ":2\r\n"),
        ("RPUSH k a", "RPUSH k b", "LINDEX k 0", "$1\r\na\r\n"),
    ] {
        let mut world = evicted(lines);
        write(&mut world, line);
        world.settle(line);
        assert_eq!(world.run(1, question), expected, "{line}");
    }
}

#[test]
fn a_removal_from_a_key_that_has_partly_returned_leaves_the_rest() {
    for (lines, addition, removal) in [
        ("ZADD k 100 a", "ZADD k 5 n", "ZREMRANGEBYSCORE k 0 10"),
        ("ZADD k 100 a", "ZADD k 5 n", "ZREMRANGEBYRANK k 0 0"),
        ("ZADD k 100 a", "ZADD k 5 n", "ZPOPMIN k"),
        ("ARSET k 0 a", "ARSET k 9 n", "ARDEL k 9"),
        ("ARSET k 0 a", "ARSET k 9 n", "ARDELRANGE k 5 10"),
        ("SADD k a", "SADD k n", "SREM k n"),
        ("HSET k a 1", "HSET k n 1", "HGETDEL k FIELDS 1 n"),
        ("RPUSH k a", "RPUSH k n", "LTRIM k 0 -2"),
        ("VADD k VALUES 1 1 a", "VADD k VALUES 1 2 n", "VREM k n"),
    ] {
        let mut world = evicted(lines);
        let expected = world.sites[0].primary.digests();
        // Only the addition has arrived when the removal is sent.
        world.run(0, addition);
        world.flow(0, 1);
        write(&mut world, removal);
        world.settle(removal);
        assert_eq!(world.sites[1].primary.digests(), expected, "{removal}");
    }
}

#[test]
fn a_key_stays_until_the_other_region_has_it() {
    let mut world = World::new(2);
    world.run(1, "SET k v");
    evict_all(&mut world);
    world.settle("");
    assert_eq!(world.run(0, "EXISTS k"), ":1\r\n");
}

#[test]
fn the_region_with_the_most_room_evicts_for_all() {
    let mut world = World::new(2);
    world.regions(1).evicts_for_all_from.store(1, Relaxed);
    world.run(0, "SET k v");
    world.settle("");
    evict_all(&mut world);
    world.settle("");
    assert_eq!(world.run(0, "EXISTS k"), ":0\r\n");
}

#[test]
fn an_eviction_for_all_spares_what_its_region_has_not_seen() {
    let mut world = World::new(2);
    world.regions(1).evicts_for_all_from.store(1, Relaxed);
    world.run(0, "SADD k seen");
    world.settle("");
    world.run(0, "SADD k unseen");
    evict_all(&mut world);
    world.settle("");
    assert_eq!(world.run(1, "SMEMBERS k"), "*1\r\n$6\r\nunseen\r\n");
}

#[test]
fn a_hyperloglog_on_flash_stays_and_other_strings_go() {
    let mut world = World::new(2);
    world.run(0, &format!("PFADD sketch {}", Vec::from_iter((0..200).map(|n| n.to_string())).join(" ")));
    world.run(0, &format!("SET text {}", "v".repeat(400)));
    world.settle("");
    let keyspace = world.runner(1).engine.keyspace.clone();
    keyspace.chill_all().unwrap();
    assert_eq!(keyspace.tier().unwrap().keys(), 2);
    (0..20).for_each(|_| evict_all(&mut world));
    assert_eq!([world.run(1, "EXISTS sketch"), world.run(1, "EXISTS text")], [":1\r\n", ":0\r\n"]);
}

#[test]
fn a_list_that_a_refilled_slot_keeps_has_the_same_entries_as_in_a_third_region() {
    let (mut world, slot) = (World::without_writers(3), Slot::of_key(b"k"));
    world.run(0, "RPUSH k c d");
    world.run(0, "LPUSH k b a");
    world.settle("");
    evict_all(&mut world);
    assert_eq!(world.run(1, "EXISTS k"), ":0\r\n");

    let (position, lapsed) = (Stamp::default(), RegionSet::default());
    let losses = &world.regions(0).losses;
    losses.notice(slot, Offer { source: region(1), position, is_partial: true, lapsed });
    losses.retain(|_, loss| {
        loss.stage = Stage::HandedIn;
        true
    });
    let ledgers = world.regions(1).ledgers_for_new_region([slot].into_iter());
    let pieces = piece::of_ledgers(ledgers, Some(region(1))).map(|piece| ("PING", piece));
    for (step, argument) in [("BEGIN", b"k".to_vec())].into_iter().chain(pieces) {
        let args: [&[u8]; 7] = [b"REGION", b"LOAD", b"k", &[0; 8], b"1", step.as_bytes(), &argument];
        assert_eq!(world.runner(0).run_args(&args), "+OK\r\n");
    }

    world.run(2, "LPOP k");
    world.flow(2, 0);
    assert_eq!(world.run(0, "LRANGE k 0 -1"), world.run(2, "LRANGE k 0 -1"));
}

#[test]
fn a_sketch_or_a_stream_stays_since_a_write_would_replace_it_everywhere() {
    for value in VALUES.iter().filter(|value| is_never_evicted(value)) {
        let mut world = World::new(2);
        world.run(0, value.make);
        world.settle("");
        evict_all(&mut world);
        assert_eq!(world.run(1, "EXISTS k"), ":1\r\n", "{}", value.make);
    }
}

#[test]
fn far_over_the_limit_writes_are_refused_and_only_a_cut_deletes_this_regions_own_keys() {
    let mut world = World::new(2);
    world.run(0, "SET theirs v");
    world.flow(0, 1);
    world.run(1, "SET own v");
    let runner = world.runner(1);
    (runner.settings.maxmemory, runner.settings.maxmemory_policy) = (1, EvictionPolicy::AllKeysLru);
    runner.beside_bytes = 100 << 20;
    for (is_cut_off, own) in [(false, ":1\r\n"), (true, ":0\r\n")] {
        world.regions(1).is_cut_off.store(is_cut_off, Relaxed);
        assert!(world.run(1, "SET more v").starts_with("-OOM"));
        assert_eq!([world.run(1, "EXISTS theirs"), world.run(1, "EXISTS own")], [":1\r\n", own]);
    }
}
