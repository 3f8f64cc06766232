//! Commands on a counter keep their effect when its key expires in one region and is prolonged in another (R41).
//!
//! Each number that a command adds or writes has a bit of its own.

use super::expiries::{additions_in, expect_few_stops, expect_none_wrong, flow_at_random, text_at_rest};
use super::histories::{Rng, seeds};
use super::table::run_lines;
use super::world::{START_MS, Site, World};
use std::cell::Cell;

/// The beginnings of the lines that add, that write, and that remove.
const LINES: [[&str; 3]; 3] = [
    ["INCRBY k", "SET k", "DEL k"],
    ["HINCRBY k f", "HSET k f", "DEL k"],
    ["HINCRBY k f", "HSET k f", "HDEL k f"],
];

pub struct Story {
    pub world: World,
    pub rng: Rng,
    pub lines: [&'static str; 3],
    pub has_writes: bool,
    pub steps: String,
}

impl Story {
    /// All regions have the counter 1, which expires at `due_ms`.
    fn new(seed: u64, due_ms: i64) -> Story {
        let (count, mut lines) = (2 + (seed / 3 % 3) as u8, LINES[seed as usize % 3]);
        if lines[0] != "INCRBY k" && seed / 18 % 4 == 3 {
            // In place of removals: what they take from a field with a new time depends on the order of the batches.
            lines[2] = "HEXPIREAT k f 90000";
        }
        let (mut world, mut rng) = (World::new(count), Rng::new(seed));
        world.use_writers(seed);
        world.settle(true);
        let (first, forgets) = (format!("{} 1; EXPIREAT k {due_ms}", rng.pick(&lines[..2])), rng.percent(50));
        run_lines(&mut world, 0, &first);
        world.settle(forgets);
        let steps = format!("{count} regions: [0: {first}] {}", if forgets { "(all forget) " } else { "" });
        Story { world, rng, lines, has_writes: seed / 9 % 2 == 1, steps }
    }

    /// Of `odds` lines one removes, and one may write.
    fn draw_line(&mut self, number: u64, odds: usize) -> String {
        let [add, write, remove] = self.lines;
        match self.rng.below(odds) {
            0 => remove.to_string(),
            1 if self.has_writes => format!("{write} {number}"),
            _ => format!("{add} {number}"),
        }
    }
    pub fn run(&mut self, at: u8, line: &str) {
        self.world.run(at, line);
        self.steps += &format!("[{at}: {line}] ");
    }
    pub fn wait(&mut self, ms: i64) {
        self.world.now_ms += ms;
        self.steps += &format!("[{ms} ms pass] ");
    }
    pub fn flow(&mut self, flows_max: usize) {
        self.steps += &flow_at_random(&mut self.world, &mut self.rng, flows_max);
    }
    pub fn shown_in(&self, at: u8) -> u64 {
        additions_in(&self.world.sites[&at])
    }
    pub fn at_rest(&mut self) -> u64 {
        text_at_rest(&mut self.world);
        self.shown_in(0)
    }
}

/// Regions change a counter before its time has come, and one gives it a later time.
fn before_expiry(seed: u64) -> Story {
    let mut story = Story::new(seed, 50);
    let count = 2 + story.rng.below(7);
    let (prolonged_at, flows_max) = (story.rng.below(count), story.rng.below(4));
    for step in 0..count {
        let (at, line) = (story.rng.pick(&story.world.numbers()), story.draw_line(2 << step, 5));
        story.world.now_ms += 1;
        story.run(at, if step == prolonged_at { "EXPIREAT k 900" } else { &line });
        story.flow(flows_max);
    }
    story
}

/// Compares a history with one in which all links work before the first time has come.
fn refused_expiry(seed: u64) -> Option<(String, String)> {
    let mut in_time = before_expiry(seed);
    in_time.world.settle(true);
    in_time.wait(100);
    let expected = in_time.at_rest();

    let mut story = before_expiry(seed);
    story.wait(100);
    let is_prolonged = |site: &&Site| {
        let key = site.primary.maps.0.get(&b"k"[..]);
        key.is_some_and(|key| key.expiry_ms.is_none_or(|at_ms| at_ms > START_MS + 100))
    };
    let living = story.world.sites.values().filter(is_prolonged).fold(0, |all, own| all | additions_in(own));
    story.flow(10);
    let found = story.at_rest();
    let fault = match found {
        _ if found & !expected != 0 => "a command is undone",
        // A key that is gone in all regions does not come back.
        _ if found != expected && expected & living != 0 => "a number is lost",
        _ => return None,
    };
    Some((format!("{:?}: {fault}", story.lines), format!("{}: {found}, not {expected}", story.steps)))
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_refused_expiry_changes_nothing_in_a_counter() {
    expect_none_wrong(seeds(2000).chain([3868, 405_080]), refused_expiry);
}

/// The increments that other regions have in their records, and that region `at` has never had.
pub fn lacked_in(world: &World, at: u8) -> u64 {
    let (cut, mut all, mut had) = (world.sites[&at].primary.slot.ledger.cut(), 0, 0);
    for (number, site) in &world.sites {
        let records = site.primary.slot.ledger.all_records().filter(|(address, _)| address.key == b"k");
        for counter in records.filter_map(|(_, record)| record.counter.clone()) {
            for (_, total) in counter.totals.iter().chain(counter.seen.iter()) {
                all |= total.sum.whole as u64;
                if *number == at || total.last <= cut {
                    had |= total.sum.whole as u64;
                }
            }
        }
    }
    all & !had
}

/// Region 0 always has a time that is ahead. In the others the key expires again and again, and all add, write and remove.
/// With `stops`, region 1 only adds, and starts from an old file once. It counts the histories that need an operator.
fn change_while_kept_alive(seed: u64, stops: Option<&Cell<usize>>) -> Option<(String, String)> {
    let is_restored = stops.is_some();
    let mut story = Story::new(seed, 100);
    let (count, flows_max) = (2 + story.rng.below(30), 1 + story.rng.below(5));
    let (restored_at, mut files) = (story.rng.below(count), Vec::new());
    // What commands have added, what region 0 has shown, what commands have replaced for certain, and what they may have.
    let (mut added, mut living, mut replaced, mut reached) = (0, 0, 0, 0);
    let mut increments = 1;
    for step in 0..count {
        let (at, number) = (story.rng.pick(&story.world.numbers()), 2 << step);
        story.world.now_ms += 1;
        story.world.run(0, &format!("EXPIREAT k {}", story.world.now_ms + 100));
        living |= story.shown_in(0);
        let wait_ms = story.rng.pick(&[1, 1, 1, 70, 70]);
        story.wait(wait_ms);
        files.extend(is_restored.then(|| story.world.sites[&1].primary.clone()));
        if is_restored && step == restored_at {
            story.world.restore(1, &story.rng.pick(&files));
            story.steps += "[1 is restored] ";
        }
        story.world.expire(at);
        let only_adds = is_restored && at == 1;
        let line =
            if only_adds { format!("{} {number}", story.lines[0]) } else { story.draw_line(number, 12) };
        let (shown, lacked) = (story.shown_in(at), lacked_in(&story.world, at));
        let had_key = story.shown_in(0) != 0;
        story.run(at, &line);
        if line.starts_with(story.lines[0]) {
            (added, increments) = (added | number, increments | number);
        } else if story.shown_in(at) != shown {
            (replaced, reached) = (replaced | shown, reached | shown | (number - 1) & !lacked);
        }
        if !had_key || story.shown_in(0) == 0 {
            // What other regions have added so far may expire with the former key (R39).
            added = 0;
        }
        story.flow(flows_max);
    }
    run_lines(&mut story.world, 0, "PERSIST k");
    story.world.settle(true);
    if !story.world.resyncs().stopped.is_empty() {
        let Some(stops) = stops else { panic!("a link has stopped: {}", story.steps) };
        stops.set(stops.get() + 1);
        return None;
    }
    if story.lines[2].starts_with("HEXPIREAT") {
        // A write that has won and got a new time keeps the increments that only the losing write has seen (R40).
        replaced &= !increments;
    }
    let (found, kept) = (story.at_rest(), added & living & !reached);
    let fault = match found {
        _ if found & replaced != 0 => "a command is undone",
        _ if found & kept != kept => "an addition is lost",
        _ => return None,
    };
    let steps = format!("{}: {found}, with {replaced} replaced and {kept} kept", story.steps);
    Some((format!("{:?}: {fault}", story.lines), steps))
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn commands_hold_in_a_counter_that_one_region_keeps_alive() {
    expect_none_wrong(
        seeds(1000).chain([11_732, 23_021, 201_857, 400_387, 403_552, 703_990, 2_000_297]),
        |seed| change_while_kept_alive(seed, None),
    );
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn commands_hold_in_such_a_counter_although_a_region_is_restored() {
    let seeds = seeds(1000).chain([
        3327, 5833, 12_470, 17_386, 22_082, 306_674, 400_232, 407_083, 614_839, 2_004_555, 2_005_948,
        2_113_294,
    ]);
    let stops = Cell::new(0);
    expect_none_wrong(seeds, |seed| change_while_kept_alive(seed, Some(&stops)));
    expect_few_stops(stops.get());
}
