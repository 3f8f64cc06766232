//! Rounds of concurrent commands, after each of which the regions are compared.
//!
//! One region passes on the changes of the others, merged with records that they may have forgotten.

use super::histories::{History, KEEPING_TIMES, RANGES, WHILE_EXPIRING, seeds};
use super::table::run_lines;
use super::world::{World, region};
use crate::RegionSet;
use crate::ranges::ALONG_BYTES_MAX;

const RELAY: u8 = 0;

/// The detour over the relay is faster than the direct links.
fn exchange(world: &mut World) {
    let mut pairs = world.pairs();
    pairs.sort_by_key(|(from, to)| (*to != RELAY, *from != RELAY));
    for _ in 0..30 {
        let mut is_busy = false;
        for (from, to) in pairs.iter().copied() {
            let detours = if from == RELAY { (0..5).map(region).collect() } else { RegionSet::default() };
            is_busy |= world.flow(from, to, detours);
        }
        if !is_busy {
            return;
        }
    }
    panic!("the regions never stop sending");
}

/// Regions are compared after each round, since later writes would hide a difference.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_while_one_with_old_records_passes_changes_on() {
    let strings = [RANGES, &["DEL K", "DEL K", "INCRBY K N", "INCRBY K N"]].concat();
    for seed in seeds(3000).chain([3118, 9_501_388]) {
        let mut history = History::new(seed, (seed % 2 == 0).then_some(&strings[..]));
        if seed % 4 == 0 {
            history.commands.extend(["EXPIREAT K T", "PERSIST K"]);
        }
        history.world.use_writers(seed);
        history.world.settle(true);
        for _ in 0..20 {
            for _ in 0..=history.rng.below(3) {
                history.world.now_ms += history.rng.pick(&[1, 5, 20]);
                let at = history.rng.pick(&history.world.numbers());
                let step = history.command(at);
                history.note(step);
            }
            exchange(&mut history.world);
            let mut forgetting = history.world.numbers();
            forgetting.retain(|at| history.rng.percent(if *at == RELAY { 15 } else { 85 }));
            for at in &forgetting {
                history.world.forget(*at, usize::MAX);
            }
            history.note(format!("all links work, and {forgetting:?} forget"));
            history.world.agreed();
            if history.rng.percent(20) {
                let at = history.rng.pick(&history.world.numbers());
                history.world.write_sums(at, usize::MAX);
                history.note(format!("{at} writes sums"));
            }
        }
        history.run();
    }
}

fn run_rounds(seed: u64, commands: Option<&[&'static str]>) {
    let mut history = History::new(seed, commands);
    history.keys = &["a"];
    history.world.use_writers(seed);
    for _ in 0..10 {
        (0..history.rng.below(20)).for_each(|_| history.step(40, 10));
        exchange(&mut history.world);
        history.world.settle(history.rng.percent(50));
        history.note("all links work".into());
        history.world.agreed();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_after_each_round_of_commands_and_single_batches() {
    let strings = [RANGES, &["DEL K", "INCRBY K N", "INCRBY K N", "EXPIREAT K T", "PERSIST K"]].concat();
    let rows = [&WHILE_EXPIRING[..], &[WHILE_EXPIRING[0], &strings]].concat();
    for seed in seeds(2000).chain([6850, 14_224, 15_670, 1_700_135, 4_005_490, 7_001_631, 9_508_875]) {
        run_rounds(seed, rows.get(seed as usize % (rows.len() + 1)).copied());
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_after_each_round_of_writes_that_keep_a_time() {
    for seed in seeds(1000).chain([7_004_381]) {
        run_rounds(seed, Some(KEEPING_TIMES));
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_after_each_round_of_commands_on_one_counter() {
    let of_key = ["EXPIREAT a T", "PERSIST a", "DEL a"];
    let field =
        ["HSET a x U", "HINCRBY a x N", "HINCRBY a x N", "HEXPIREAT a x T", "HEXPIREAT a x T", "HDEL a x"];
    let rows = [
        [&field[..], &["HPERSIST a x"]].concat(),
        [&field[..], &of_key].concat(),
        [&["SET a U", "INCRBY a N", "INCRBY a N", "INCRBY a N", "EXPIREAT a T"][..], &of_key].concat(),
        [&["ZADD a U x", "ZINCRBY a N x", "ZINCRBY a N x", "ZREM a x", "EXPIREAT a T"][..], &of_key].concat(),
    ];
    for seed in seeds(2000).chain([1_652_873, 9_615_993, 10_507_395]) {
        run_rounds(seed, Some(&rows[seed as usize % rows.len()]));
    }
}

#[test]
fn regions_agree_when_a_hidden_range_takes_the_record_of_a_visible_one() {
    for command in ["DEL k", "SET k wxyz"] {
        let mut world = World::new(4);
        world.use_writers(1);
        run_lines(&mut world, 0, "SET k abcd");
        world.settle(true);
        run_lines(&mut world, 1, "SETRANGE k 0 A");
        run_lines(&mut world, 0, "SETRANGE k 0 B");
        world.flow(0, 3, RegionSet::default());
        run_lines(&mut world, 3, command);
        run_lines(&mut world, 2, "DEL k");
        for from in [1, 3, 0] {
            world.flow(from, 2, RegionSet::default());
        }
        exchange(&mut world);
        assert!(!world.agreed().text("k").contains('B'), "{command}");
    }
}

#[test]
fn a_field_that_outlasts_its_removal_by_a_later_time_keeps_its_increments() {
    for first in [1, 2] {
        let mut world = World::new(3);
        world.use_writers(1);
        world.run(1, "HINCRBY k f 3");
        exchange(&mut world);
        world.run(RELAY, "HDEL k f");
        for at in [first, 3 - first] {
            world.now_ms += 10;
            run_lines(&mut world, at, "HEXPIREAT k f 900");
        }
        for from in [first, 3 - first] {
            world.flow(from, RELAY, RegionSet::default());
        }
        world.flow(RELAY, first, RegionSet::default());
        exchange(&mut world);
        assert_eq!(world.agreed().text("k"), "f=3@900");
    }
}

#[test]
fn two_regions_that_make_a_removed_string_anew_keep_the_ranges_of_both() {
    for (from, to) in [(0, 1), (1, 0)] {
        let mut world = World::new(2);
        world.use_writers(1);
        run_lines(&mut world, 0, "SET k old; DEL k");
        exchange(&mut world);
        run_lines(&mut world, 1, "SETRANGE k 0 a");
        run_lines(&mut world, 0, "SETRANGE k 1 b");
        world.flow(from, to, RegionSet::default());
        exchange(&mut world);
        assert_eq!(world.agreed().text("k"), "ab");
    }
}

#[test]
fn a_range_that_was_removed_does_not_come_back_on_top_of_a_concurrent_increment() {
    for (from, to) in [(0, 1), (1, 0)] {
        let mut world = World::new(2);
        world.use_writers(1);
        world.settle(true);
        run_lines(&mut world, 0, "SETRANGE k 0 text; DEL k");
        run_lines(&mut world, 1, "INCRBY k 5");
        world.flow(from, to, RegionSet::default());
        exchange(&mut world);
        assert_eq!(world.agreed().text("k"), "5");
    }
}

#[test]
fn a_range_that_arrives_after_its_removal_stays_removed() {
    let mut world = World::new(3);
    world.use_writers(1);
    world.settle(true);
    run_lines(&mut world, 0, "SETRANGE k 0 ab");
    world.flow(0, 1, RegionSet::default());
    run_lines(&mut world, 1, "DEL k");
    world.flow(1, 2, RegionSet::default());
    run_lines(&mut world, 2, "SETRANGE k 2 X");
    exchange(&mut world);
    assert_eq!(world.agreed().text("k"), "\\x00\\x00X");
}

#[test]
fn a_range_that_has_come_within_a_whole_value_stays_removed() {
    for length in [1, ALONG_BYTES_MAX + 1] {
        let mut world = World::new(3);
        world.use_writers(1);
        world.settle(true);
        run_lines(&mut world, 0, "SET k abc");
        world.flow(0, 2, RegionSet::default());
        world.run(2, &format!("SETRANGE k 1 {}", "X".repeat(length)));
        world.flow(2, 0, RegionSet::default());
        world.flow(0, 1, RegionSet::default());
        assert_eq!(world.sites[&1].primary.maps, world.sites[&2].primary.maps);
        run_lines(&mut world, 1, "DEL k");
        exchange(&mut world);
        assert!(world.agreed().0.is_empty(), "{length} bytes");
    }
}

#[test]
fn a_range_that_was_replaced_does_not_come_back_on_top_of_a_concurrent_removal() {
    for (line, expected) in [("DEL k", "-"), ("SET k wxyz", "wxyz"), ("DEL k; SETRANGE k 0 Y", "Y")] {
        let mut world = World::new(3);
        world.use_writers(1);
        run_lines(&mut world, 0, "SET k abcd");
        world.settle(true);
        run_lines(&mut world, 1, "SETRANGE k 1 X");
        world.send(1, 2, RegionSet::default(), usize::MAX);
        run_lines(&mut world, 1, line);
        run_lines(&mut world, 2, "DEL k");
        world.deliver(1, 2, false);
        assert_eq!(world.sites[&2].primary.maps.text("k"), "\\x00X");
        exchange(&mut world);
        assert_eq!(world.agreed().text("k"), expected, "{line}");
    }
}

#[test]
fn a_range_outlasts_the_commands_of_two_regions_that_its_own_region_passes_on() {
    for (first, second, expected) in [("DEL k", "DEL k", "\\x00X"), ("SET k cccc", "SET k bbbb", "bXbb")] {
        let mut world = World::new(3);
        world.use_writers(1);
        run_lines(&mut world, RELAY, "SET k abcd");
        world.settle(true);
        run_lines(&mut world, RELAY, "SETRANGE k 1 X");
        run_lines(&mut world, 2, first);
        run_lines(&mut world, 1, second);
        exchange(&mut world);
        assert_eq!(world.agreed().text("k"), expected);
    }
}

#[test]
fn an_increment_of_a_string_that_ranges_have_made_keeps_its_value_on_a_detour() {
    for has_writers in [true, false] {
        let mut world = World::new(3);
        if has_writers {
            world.use_writers(1);
        }
        world.run(1, "SET k 6");
        world.settle(true);
        world.run(1, "DEL k");
        world.now_ms += 10;
        world.run(RELAY, "SETRANGE k 0 28");
        exchange(&mut world);
        world.forget(1, usize::MAX);
        world.forget(2, usize::MAX);
        world.run(1, "INCRBY k 1");
        exchange(&mut world);
        assert_eq!(world.agreed().text("k"), "29");
    }
}
