//! What expires in a cut-off region while another region prolongs it (R38).

use super::histories::{History, seeds};
use super::maps::{number, sketch, split_time};
use super::table::run_lines;
use super::world::{World, region};
use crate::RegionSet;
use std::collections::BTreeSet;

/// What all regions had, what a region does in which `k` lives on, what a cut-off region does, and what `k` is then.
/// `|` parts the lines of the first region into those before and after the other's. `WAIT` lets 100 ms pass.
#[rustfmt::skip]
const ROWS: &[(&str, &str, &str, &str)] = &[
    ("SADD k a; EXPIREAT k 50", "PERSIST k", "SADD k b; SADD k c; SREM k a; WAIT", "b c"),
    ("SADD k a; EXPIREAT k 50", "PERSIST k", "SADD k b; SREM k b; WAIT", "a"),
    ("SADD k a; EXPIREAT k 50", "PERSIST k", "SADD k b; WAIT; SADD k c", "a b c"),
    ("SADD k a; EXPIREAT k 50", "PERSIST k", "SADD k b; WAIT; SADD k c; EXPIREAT k 900", "a b c until 900"),
    ("SADD k a; EXPIREAT k 50", "PERSIST k | EXPIREAT k 900", "SADD k b; EXPIREAT k 60; WAIT", "a b until 900"),
    ("SADD k a; EXPIREAT k 50", "PERSIST k; SREM k a", "SADD k b; WAIT", "b"),
    ("RPUSH k a; RPUSH k b; EXPIREAT k 50", "PERSIST k", "LPOP k; RPUSH k a; WAIT", "b a"),
    ("RPUSH k a; EXPIREAT k 50", "PERSIST k", "LSET k 0 b; WAIT", "b"),
    ("HSET k f 1; EXPIREAT k 50", "PERSIST k", "HSET k f 2; HINCRBY k g 3; WAIT", "f=2 g=3"),
    ("HSET k f 1; EXPIREAT k 50", "PERSIST k | HSET k f 3", "HSET k f 2; WAIT", "f=3"),
    ("HSET k f 1; EXPIREAT k 50", "PERSIST k | HEXPIREAT k f 900", "HSET k f 2; WAIT", "f=2@900"),
    ("ZADD k 1 m; EXPIREAT k 50", "PERSIST k | ZINCRBY k 10 m", "ZINCRBY k 2 m; WAIT", "m=13"),
    ("SET k 1; EXPIREAT k 50", "PERSIST k", "INCRBY k 3; WAIT", "4"),
    ("INCRBY k 1; EXPIREAT k 50", "PERSIST k; INCRBY k 10", "INCRBY k 3; WAIT; INCRBY k 100", "114"),
    ("SET k 1; EXPIREAT k 50", "PERSIST k", "INCRBY k 3; WAIT; INCRBY k 10; EXPIREAT k 900; INCRBY k 20", "34 until 900"),
    ("SET k 1; EXPIREAT k 50", "PERSIST k | EXPIREAT k 900", "INCRBY k 3; WAIT; INCRBY k 10; EXPIREAT k 150; WAIT", "14 until 900"),
    ("SET k a PXAT 50", "PERSIST k | EXPIREAT k 900", "SET k b PXAT 60; WAIT", "b until 900"),
    ("SET k ab PXAT 50", "PERSIST k", "SETRANGE k 1 X; WAIT", "aX"),
    ("PFADD k a; EXPIREAT k 50", "PERSIST k | PFADD k c", "PFADD k b; WAIT", "#abc"),
    ("PFADD k a; EXPIREAT k 50", "PERSIST k", "PFADD k b; WAIT; PFADD k c", "#abc"),
    ("PFADD k a; EXPIREAT k 50", "PERSIST k | EXPIREAT k 900", "PFADD k b; WAIT; PFADD k c; EXPIREAT k 150; WAIT", "#abc until 900"),
    ("BF.ADD k a; EXPIREAT k 50", "PERSIST k", "BF.ADD k b; WAIT; BF.ADD k c", "bits=#abc"),
    ("HSET k f 100; HEXPIREAT k f 50", "HPERSIST k f", "HINCRBY k f 3; WAIT", "f=103"),
    ("HSET k f 100; HEXPIREAT k f 50", "HINCRBY k f 20; HEXPIREAT k f 900", "HINCRBY k f 3; WAIT; HINCRBY k f 4", "f=127@900"),
    ("HSET k f a; HEXPIREAT k f 50", "HPERSIST k f | HEXPIREAT k f 900", "HSET k f b; HEXPIREAT k f 60; WAIT", "f=b@900"),
    ("HSET k f 1; HEXPIREAT k f 50", "HPERSIST k f", "HINCRBY k f 10; WAIT; HINCRBY k f 100; HEXPIREAT k f 900", "f=111@900"),
    ("HSET k f 1; HEXPIREAT k f 50", "HPERSIST k f", "WAIT; HINCRBY k f 100; HEXPIREAT k f 900", "f=101@900"),
    ("HSET k f 1; HEXPIREAT k f 50", "HPERSIST k f | HEXPIREAT k f 900", "HINCRBY k f 10; WAIT; HINCRBY k f 100; HEXPIREAT k f 150; WAIT", "f=111@900"),
    // What is made after an expiry gets nothing of what has expired.
    ("SADD k a; EXPIREAT k 50", "| SADD k c; EXPIREAT k 900", "SADD k b; WAIT", "c until 900"),
    ("SADD k a; EXPIREAT k 50", "| SADD k c", "SADD k b; WAIT", "c"),
    ("", "| HSET k g 2; EXPIREAT k 900; EXPIREAT k 800", "HSET k f 1; EXPIREAT k 50; WAIT", "g=2 until 800"),
    ("", "| INCRBY k 1; EXPIREAT k 900", "INCRBY k 10; EXPIREAT k 50; WAIT; INCRBY k 20; EXPIREAT k 150; WAIT", "1 until 900"),
    ("", "| SET k 0 PXAT 900; INCRBY k 1", "INCRBY k 10; EXPIREAT k 50; WAIT", "1 until 900"),
    ("HSET k g 1", "| HINCRBY k f 1; HEXPIREAT k f 900", "HINCRBY k f 10; HEXPIREAT k f 50; WAIT", "f=1@900 g=1"),
    ("", "| RPUSH k new", "RPUSH k old; EXPIREAT k 50; WAIT", "new"),
    ("", "| INCRBY k 1", "INCRBY k 10; EXPIREAT k 50; WAIT", "1"),
    ("", "| INCRBY k 1", "SET k 10 PXAT 50; WAIT", "1"),
    ("", "| SETRANGE k 1 X", "SETRANGE k 0 Y; EXPIREAT k 50; WAIT", "\\x00X"),
    ("SADD k a; EXPIREAT k 50", "| SADD k c", "EXPIREAT k 80; WAIT", "c"),
    ("SET k ab PXAT 50", "SETRANGE k 0 P | SETRANGE k 2 Q", "SETRANGE k 1 X; WAIT", "\\x00\\x00Q"),
    ("SET k ab PXAT 50", "SETRANGE k 0 P | WAIT", "SETRANGE k 1 X; WAIT; SETRANGE k 2 Y", "\\x00\\x00Y"),
    ("SET k ab PXAT 50", "SETRANGE k 0 P | SETRANGE k 2 Q", "SETRANGE k 1 X; WAIT; SETRANGE k 3 Y", "\\x00\\x00QY"),
    ("HSET k g 1; HSET k f 1; HEXPIREAT k f 50", "| HINCRBY k f 100; HEXPIREAT k f 900", "WAIT; HINCRBY k f 10; HEXPIREAT k f 150; WAIT", "f=100@900 g=1"),
    // Nor does a key come back that is gone in both regions.
    ("SADD k a; EXPIREAT k 50", "PERSIST k; DEL k", "SADD k b; WAIT", "-"),
    ("SET k a PXAT 50", "PERSIST k | EXPIREAT k 900; DEL k", "SET k b PXAT 60; WAIT", "-"),
    ("SADD k a; EXPIREAT k 50", "SET k v", "SADD k b; WAIT", "v"),
    ("SADD k a; EXPIREAT k 50", "PERSIST k", "SADD k b; EXPIREAT k 60; WAIT", "-"),
];

/// Regions 0 and 2 have run the lines of a row, and have not heard of each other.
fn parted((before, here, there, _): &(&str, &str, &str, &str), forgets: bool) -> World {
    let mut world = World::new(3);
    world.use_writers(1);
    run_lines(&mut world, 1, before);
    world.settle(forgets);
    let (first, last) = here.split_once('|').unwrap_or((here, ""));
    run_lines(&mut world, 0, first.trim());
    run_lines(&mut world, 2, there);
    run_lines(&mut world, 0, last.trim());
    world
}

#[test]
fn every_row_holds_whichever_way_its_records_take() {
    let mut wrong = Vec::new();
    for row in ROWS {
        for variant in 0..12 {
            let mut world = parted(row, variant % 2 == 1);
            match variant / 2 {
                0 => _ = world.flow(0, 2, RegionSet::default()),
                1 => _ = world.flow(2, 0, RegionSet::default()),
                2 => {
                    while world.send(2, 0, RegionSet::default(), 1) {
                        world.deliver(2, 0, false);
                    }
                }
                3 => {
                    world.flow(2, 1, RegionSet::default());
                    world.flow(1, 0, RegionSet::default().with(region(2)));
                }
                4 => {
                    world.expire(1);
                    for (from, to) in [(1, 0), (0, 2), (0, 1)] {
                        world.flow(from, to, RegionSet::default());
                    }
                }
                _ => {
                    world.replicate(2);
                    world.fail_over(2);
                }
            }
            world.settle(true);
            world.numbers().into_iter().for_each(|at| world.expire(at));
            world.settle(true);
            let found = world.agreed().text("k");
            if found != row.3 {
                wrong.push(format!("{row:?}, variant {variant}: {found}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_new_key_gets_nothing_of_one_that_another_region_has_removed_late() {
    let mut world = World::new(2);
    world.use_writers(1);
    run_lines(&mut world, 0, "SADD k a; EXPIREAT k 50");
    world.settle(true);
    run_lines(&mut world, 1, "SADD k b");
    run_lines(&mut world, 0, "WAIT; SADD k c; EXPIREAT k 900");
    run_lines(&mut world, 1, "WAIT");
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "c until 900");
}

#[test]
fn a_key_that_is_made_after_a_time_has_passed_gets_neither_that_time_nor_what_arrives_late() {
    for (line, expected) in [("SADD k", "2"), ("INCRBY k", "2")] {
        for (from, to) in [(0, 1), (1, 0)] {
            let mut world = World::new(2);
            world.use_writers(1);
            world.settle(true);
            run_lines(&mut world, 0, &format!("{line} 1; EXPIREAT k 50"));
            run_lines(&mut world, 1, &format!("WAIT; {line} 2"));
            world.flow(from, to, RegionSet::default());
            world.settle(true);
            assert_eq!(world.agreed().text("k"), expected, "{line}, and {from} sends first");
        }
    }
}

#[test]
fn a_region_that_starts_from_an_old_file_brings_what_had_expired_unsent() {
    for (before, there, expected) in [("SADD k a", "SADD k b", "a b"), ("INCRBY k 1", "INCRBY k 3", "4")] {
        for is_settled in [false, true] {
            let mut world = World::new(2);
            world.use_writers(1);
            run_lines(&mut world, 0, &format!("{before}; EXPIREAT k 50"));
            world.settle(true);
            world.write_sums(0, usize::MAX);
            world.settle(true);
            run_lines(&mut world, 1, there);
            let file = world.site(1).primary.clone();
            if is_settled {
                world.settle(true);
            }
            run_lines(&mut world, 0, "PERSIST k");
            world.flow(0, 1, RegionSet::default());
            if is_settled {
                world.settle(true);
            }
            world.restore(1, &file);
            run_lines(&mut world, 1, "WAIT");
            world.settle(true);
            assert_eq!(world.agreed().text("k"), expected, "{there}, settled: {is_settled}");
        }
    }
}

/// Region 0 always has a time that is ahead, and the others have the last one that has reached them. `prolong` sets it.
fn expect_all_while_kept_alive(seed: u64, command: &'static str, prolong: &str, steps: &[usize]) {
    let mut history = History::new(seed, Some(&[command]));
    history.world.use_writers(seed);
    history.world.sites.values_mut().for_each(|site| site.skew_ms = 0);
    history.command(0);
    history.world.settle(true);
    let keep_alive = |world: &mut World| {
        world.run(0, &format!("{prolong} {}", world.now_ms + 400));
        world.replicate(0);
    };
    for _ in 0..history.rng.pick(steps) {
        keep_alive(&mut history.world);
        history.world.now_ms += history.rng.pick(&[0, 0, 0, 70]);
        history.step(30, 5);
    }
    keep_alive(&mut history.world);
    history.world.settle(true);
    history.note("all has settled".into());
    let lines = history.world.sites.values().flat_map(|site| &site.primary.lines);
    let added = lines.filter(|line| line[..4] == command[..4]).map(|line| line.rsplit(' ').next().unwrap());
    let items = &history.world.agreed().0[&b"a"[..]].items;
    let value = split_time(items.values().next().unwrap()).0;
    if command.contains("INCRBY") {
        assert_eq!(number(value), Some(added.map(|number| number.parse::<f64>().unwrap()).sum()));
    } else if command.ends_with('C') {
        assert_eq!(
            value.escape_ascii().to_string(),
            sketch(String::from_iter(added).as_bytes()).escape_ascii().to_string()
        );
    } else {
        let found = items.iter().map(|(name, value)| if value.is_empty() { &name[..] } else { &value[..] });
        assert_eq!(BTreeSet::from_iter(found), added.map(str::as_bytes).collect());
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_key_that_one_region_keeps_alive() {
    for seed in seeds(2000)
        .chain([2297, 2469, 2671, 4543, 5943, 7903, 17_805, 21_039, 22_937, 24_837, 27_343, 27_787])
    {
        let command = ["SADD a U", "INCRBY a U", "RPUSH a U", "HINCRBY a f U"][seed as usize % 4];
        expect_all_while_kept_alive(seed, command, "EXPIREAT a", &[20, 60, 150]);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_sketch_that_one_region_prolongs() {
    for seed in seeds(1000).chain([601_718]) {
        expect_all_while_kept_alive(
            seed,
            ["PFADD a C", "BF.ADD a C"][seed as usize % 2],
            "EXPIREAT a",
            &[20, 55],
        );
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_field_that_one_region_prolongs() {
    for seed in seeds(1000).chain([1075, 2074, 3049, 602_333]) {
        expect_all_while_kept_alive(seed, "HINCRBY a f U", "HEXPIREAT a f", &[20, 60, 150]);
    }
}
