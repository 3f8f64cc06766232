//! Commands on a hash field keep their effect when its own time passes in one region, and another has replaced that time (R41, R42).
//!
//! Each number that a command adds or writes has a bit of its own.

use super::commanded::{Story, lacked_in};
use super::expiries::{additions_in, expect_few_stops, expect_none_wrong, text_at_rest};
use super::histories::{Rng, seeds};
use super::maps::split_time;
use super::table::run_lines;
use super::world::{START_MS, Site, World};
use std::cell::Cell;

const ADD: &str = "HINCRBY k f N";
const PROLONG: &str = "HEXPIREAT k f 900";
const KEEP_TIME: &str = "HSETEX k KEEPTTL f N";

/// What regions run. `N` stands for a number.
const MIXES: [&[&str]; 8] = [
    &[ADD, ADD, "HSET k f N"],
    &[ADD, ADD, "HSET k f N", "HSET k f N@900", PROLONG],
    &[ADD, ADD, KEEP_TIME, PROLONG],
    &[KEEP_TIME, KEEP_TIME, PROLONG, "HPERSIST k f", "HSET k f N"],
    &[ADD, ADD, ADD, KEEP_TIME, PROLONG, "HPERSIST k f", "HSET k f N"],
    &[ADD, ADD, ADD, "HDEL k f", "HSET k f N"],
    &[ADD, ADD, ADD, "HDEL k f", PROLONG, KEEP_TIME],
    &[ADD, ADD, ADD, "DEL k", PROLONG, "HSET k f N"],
];

/// All regions have the field 1, which expires at `due_ms`.
fn begin(seed: u64, due_ms: i64) -> (Story, &'static [&'static str]) {
    let (mut rng, mix) = (Rng::new(seed), MIXES[seed as usize % MIXES.len()]);
    let mut world = World::new(rng.pick(&[2, 3, 3, 4]));
    world.use_writers(seed);
    world.settle(true);
    let first = format!("{} 1; HEXPIREAT k f {due_ms}", rng.pick(&["HINCRBY k f", "HSET k f"]));
    run_lines(&mut world, 0, &first);
    let forgets = rng.percent(50);
    world.settle(forgets);
    let steps =
        format!("{} regions: [0: {first}] {}", world.sites.len(), if forgets { "(all forget) " } else { "" });
    (Story { world, rng, lines: [""; 3], has_writes: true, steps }, mix)
}

/// Regions change a field before its time has come. Also returns the numbers that are judged, by the write that wins.
fn before_expiry(seed: u64) -> (Story, impl Fn(u64) -> u64) {
    let (mut story, mix) = begin(seed, 50);
    let (count, flows_max) = (2 + story.rng.below(7), story.rng.below(4));
    // Each write or removal with the additions that it has seen.
    let (mut added, mut replacing, mut has_removal) = (0, Vec::new(), false);
    for step in 0..count {
        let (at, line) = (story.rng.pick(&story.world.numbers()), story.rng.pick(mix));
        story.world.now_ms += story.rng.pick(&[0, 1]);
        if line == ADD {
            added |= 2 << step;
        } else if line.contains(" N") || line.contains("DEL") {
            replacing.push((2 << step, added & !lacked_in(&story.world, at)));
        }
        has_removal |= line.contains("DEL");
        story.run(at, &line.replace(" N", &format!(" {}", 2 << step)));
        story.flow(flows_max);
    }
    // Also without an expiry, the order of the batches decides what a new time brings back of a removed field, and whether
    // additions count that only a losing write has seen (R40).
    let judged = move |shown: u64| {
        let seen_by = |wins: bool| {
            let commands = replacing.iter().filter(|(number, _)| (shown & number != 0) == wins);
            commands.fold(0, |all, (_, seen)| all | seen)
        };
        match (mix.contains(&PROLONG), has_removal) {
            (false, _) => u64::MAX,
            (true, false) => !seen_by(false) | seen_by(true),
            (true, true) => added & !seen_by(false) & !seen_by(true),
        }
    };
    (story, judged)
}

/// Compares a history with one in which all links work before the first time has come.
fn refused_expiry(seed: u64) -> Option<(String, String)> {
    let (mut in_time, judged) = before_expiry(seed);
    in_time.world.settle(true);
    in_time.wait(100);
    let (expected, expected_text) = (in_time.at_rest(), text_at_rest(&mut in_time.world));

    // The first number is no addition, so it is judged unless a removal may have met a new time.
    let (judged, is_time_judged) = (judged(expected), judged(expected) & 1 != 0);

    let (mut story, _) = before_expiry(seed);
    story.wait(100);
    let is_prolonged = |site: &&Site| {
        let mut fields = site.primary.maps.0.values().flat_map(|key| key.items.values());
        fields.any(|field| split_time(field).1.is_none_or(|at_ms| at_ms > START_MS + 100))
    };
    let living = story.world.sites.values().filter(is_prolonged).fold(0, |all, own| all | additions_in(own));
    story.flow(10);
    let (found, text) = (story.at_rest(), text_at_rest(&mut story.world));
    let fault = match found {
        _ if found & !expected & judged != 0 && expected != 0 => "a command is undone",
        _ if found != 0 && expected == 0 && is_time_judged => "it has not expired",
        // A field that is gone in all regions does not come back.
        _ if expected & !found & judged != 0 && expected & living != 0 => "a number is lost",
        _ if found == expected && text != expected_text && is_time_judged => "it has another time",
        _ => return None,
    };
    Some((
        format!("mix {}: {fault}", seed as usize % MIXES.len()),
        format!("{}: {text}, not {expected_text}", story.steps),
    ))
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_refused_expiry_changes_nothing_in_a_field() {
    expect_none_wrong(seeds(4000).chain([14_647, 1_004_735, 7_004_519]), refused_expiry);
}

/// Region 0 always has a time that is ahead. In the others the field expires again and again, and all add and write.
/// With `stops`, region 1 only adds, and starts from an old file once. It counts the histories that need an operator.
fn change_while_kept_alive(seed: u64, stops: Option<&Cell<usize>>) -> Option<(String, String)> {
    let (mut story, _) = begin(seed, 100);
    let write = ["HSET k f", "HSETEX k KEEPTTL f"][seed as usize % 2];
    let (count, flows_max) = (2 + story.rng.below(30), 1 + story.rng.below(5));
    let (restored_at, mut files) = (story.rng.below(count), Vec::new());
    // What commands have added, what region 0 has shown, what writes may have replaced, and the last write.
    let (mut added, mut living, mut reached, mut writes, mut last_write) = (0, 0, 0, 0, 0);
    for step in 0..count {
        let (at, number) = (story.rng.pick(&story.world.numbers()), 2 << step);
        story.world.now_ms += 1;
        story.world.run(0, &format!("HEXPIREAT k f {}", story.world.now_ms + 100));
        living |= story.shown_in(0);
        let wait_ms = story.rng.pick(&[1, 1, 1, 70, 70]);
        story.wait(wait_ms);
        files.extend(stops.map(|_| story.world.sites[&1].primary.clone()));
        if stops.is_some() && step == restored_at {
            story.world.restore(1, &story.rng.pick(&files));
            story.steps += "[1 is restored] ";
        }
        story.world.expire(at);
        if story.rng.percent(12) && (stops.is_none() || at != 1) {
            reached |= story.shown_in(at) | (number - 1) & !lacked_in(&story.world, at);
            (writes, last_write) = (writes | number, number);
            story.run(at, &format!("{write} {number}"));
        } else {
            added |= number;
            story.run(at, &format!("HINCRBY k f {number}"));
        }
        story.flow(flows_max);
    }
    run_lines(&mut story.world, 0, "HPERSIST k f");
    story.world.settle(true);
    if !story.world.resyncs().stopped.is_empty() {
        let Some(stops) = stops else { panic!("a link has stopped: {}", story.steps) };
        stops.set(stops.get() + 1);
        return None;
    }
    let (found, kept) = (story.at_rest(), added & living & !reached);
    let fault = match found {
        _ if found & writes != last_write => "the last write does not count",
        _ if found & kept != kept => "an addition is lost",
        _ => return None,
    };
    Some((format!("{write}: {fault}"), format!("{}: {found}, with {kept} kept", story.steps)))
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn commands_hold_in_a_field_that_one_region_keeps_alive() {
    expect_none_wrong(seeds(1000).chain([1_000_427, 1_003_794, 1_004_177, 2_113_513]), |seed| {
        change_while_kept_alive(seed, None)
    });
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn commands_hold_in_such_a_field_although_a_region_is_restored() {
    let stops = Cell::new(0);
    expect_none_wrong(seeds(1000).chain([3389, 5302, 3_003_987, 7_001_412, 7_005_277]), |seed| {
        change_while_kept_alive(seed, Some(&stops))
    });
    expect_few_stops(stops.get());
}
