//! What expires in a cut-off region while another region prolongs it (R38).

use super::commands::STRING;
use super::histories::{History, Rng, seeds};
use super::maps::{number, sketch, split_time};
use super::table::run_lines;
use super::world::{Copy, Site, World, region};
use crate::RegionSet;
use crate::address::Address;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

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
    ("HSET k g 1; HSET k f 100; HEXPIREAT k f 50", "HEXPIREAT k f 900", "HINCRBY k f 3; WAIT", "f=103@900 g=1"),
    ("HINCRBY k f 100; HEXPIREAT k f 50", "HEXPIREAT k f 900", "HINCRBY k f 3; WAIT", "f=103@900"),
    ("HSET k f 100; HEXPIREAT k f 50", "HINCRBY k f 20; HEXPIREAT k f 900", "HINCRBY k f 3; WAIT; HINCRBY k f 4", "f=127@900"),
    ("HSET k f a; HEXPIREAT k f 50", "HPERSIST k f | HEXPIREAT k f 900", "HSET k f b; HEXPIREAT k f 60; WAIT", "f=b@900"),
    ("HSET k f 1; HEXPIREAT k f 50", "HPERSIST k f", "HINCRBY k f 10; WAIT; HINCRBY k f 100; HEXPIREAT k f 900", "f=111@900"),
    ("HSET k f 1; HEXPIREAT k f 50", "HPERSIST k f", "WAIT; HINCRBY k f 100; HEXPIREAT k f 900", "f=101@900"),
    ("HSET k f 1; HEXPIREAT k f 50", "HPERSIST k f | HEXPIREAT k f 900", "HINCRBY k f 10; WAIT; HINCRBY k f 100; HEXPIREAT k f 150; WAIT", "f=111@900"),
    ("HSET k f 1; EXPIREAT k 50", "PERSIST k", "WAIT; HINCRBY k f 100; HEXPIREAT k f 900", "f=101@900"),
    ("HINCRBY k f 100; HEXPIREAT k f 50", "HSET k f 500", "HINCRBY k f 1; WAIT", "f=501"),
    ("HSET k f 100; HEXPIREAT k f 50", "HSET k f 500@900", "HINCRBY k f 1; WAIT; HINCRBY k f 2", "f=503@900"),
    ("HSET k f a; HEXPIREAT k f 50", "HEXPIREAT k f 900", "HSETEX k KEEPTTL f b", "f=b@900"),
    ("HSET k f a; HEXPIREAT k f 50", "HEXPIREAT k f 900", "HSETEX k KEEPTTL f b; WAIT", "f=b@900"),
    ("HSET k f a; HEXPIREAT k f 50", "HPERSIST k f", "HSETEX k KEEPTTL f b; WAIT", "f=b"),
    ("HSET k f a; HEXPIREAT k f 50", "HSET k f c", "HSETEX k KEEPTTL f b; WAIT", "f=b"),
    ("HSET k f a; HEXPIREAT k f 50", "HEXPIREAT k f 900", "WAIT; HSETEX k KEEPTTL f b", "f=b@900"),
    ("HSET k f a; HEXPIREAT k f 50", "HPERSIST k f | HEXPIREAT k f 900", "HSETEX k KEEPTTL f b; WAIT", "f=b@900"),
    ("HSET k f a; EXPIREAT k 50", "PERSIST k; HEXPIREAT k f 900", "HSETEX k KEEPTTL f b; WAIT", "f=b@900"),
    ("HINCRBY k f 100; HEXPIREAT k f 50", "HEXPIREAT k f 900; HINCRBY k f 1", "HSETEX k KEEPTTL f 500; WAIT", "f=501@900"),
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

/// What `k` is once all links have worked.
pub fn text_at_rest(world: &mut World) -> String {
    world.settle(true);
    world.numbers().into_iter().for_each(|at| world.expire(at));
    world.settle(true);
    world.agreed().text("k")
}

#[test]
fn every_row_holds_whichever_way_its_records_take() {
    let mut wrong = Vec::new();
    for row in ROWS {
        for variant in 0..16 {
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
                5 | 6 => {
                    // Region 1 is between the two, and has heard region 0 first.
                    world.flow(0, 1, RegionSet::default());
                    world.expire(1);
                    let (first, second) = if variant / 2 == 5 { (0, 2) } else { (2, 0) };
                    for _ in 0..2 {
                        world.flow(2, 1, RegionSet::default());
                        world.flow(1, first, RegionSet::default().with(region(second)));
                        world.flow(first, 1, RegionSet::default());
                        world.flow(1, second, RegionSet::default().with(region(first)));
                        world.flow(0, 1, RegionSet::default());
                    }
                }
                _ => {
                    world.replicate(2);
                    world.fail_over(2);
                }
            }
            let found = text_at_rest(&mut world);
            if found != row.3 {
                wrong.push(format!("{row:?}, variant {variant}: {found}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Links work for a moment, one at a time. Returns what has happened.
pub fn flow_at_random(world: &mut World, rng: &mut Rng, flows_max: usize) -> String {
    let mut steps = String::new();
    for _ in 0..rng.below(flows_max + 1) {
        let (from, to) = rng.pick(&world.pairs());
        let detours = if rng.percent(50) { (0..3).map(region).collect() } else { RegionSet::default() };
        if rng.percent(80) {
            world.expire(to);
        } else {
            steps += "(late) ";
        }
        if rng.percent(25) {
            // It crosses other batches.
            if world.send(from, to, detours, usize::MAX) {
                steps += &format!("{from}>{to}... ");
            }
        } else if world.flow(from, to, detours) {
            steps += &format!("{from}>{to}{} ", if detours.is_empty() { "" } else { "*" });
        }
        if rng.percent(30) {
            world.forget(to, usize::MAX);
            world.write_sums(to, usize::MAX);
            steps += &format!("({to} forgets) ");
        }
    }
    steps
}

/// `story` returns what has gone wrong, and its steps. Of each fault the shortest history is printed.
pub fn expect_none_wrong(seeds: impl Iterator<Item = u64>, story: impl Fn(u64) -> Option<(String, String)>) {
    let mut wrong = BTreeMap::<_, Vec<_>>::new();
    for seed in seeds {
        if let Some((fault, steps)) = story(seed) {
            wrong.entry(fault).or_default().push((steps.len(), seed, steps));
        }
    }
    let text = |(fault, all): (_, &Vec<_>)| format!("{fault}, {} times: {:?}\n", all.len(), all.iter().min());
    assert!(wrong.is_empty(), "{}", String::from_iter(wrong.iter().map(text)));
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn every_row_holds_while_links_return_in_any_order() {
    expect_none_wrong(seeds(5000), |seed| {
        let (row, mut rng) = (&ROWS[seed as usize % ROWS.len()], Rng::new(seed));
        // A time that is far ahead looks like that of a wrong clock (R26).
        let time = rng.pick(&["900", "90000"]);
        let [before, here, there, expected] =
            [row.0, row.1, row.2, row.3].map(|text| text.replace("900", time));
        let mut world = parted(&(&before, &here, &there, &expected), rng.percent(50));
        let steps = flow_at_random(&mut world, &mut rng, 12);
        let found = text_at_rest(&mut world);
        (found != expected).then(|| (format!("{row:?}: {found}"), steps))
    });
}

/// Each addition to `k` has a bit of its own.
struct Additions {
    world: World,
    rng: Rng,
    /// The beginnings of the lines that add, and that set the time.
    lines: (&'static str, &'static str),
    next: u64,
    expected: u64,
    steps: String,
}

impl Additions {
    fn run(&mut self, at: u8, line: &str, number: u64) {
        run_lines(&mut self.world, at, &format!("{line} {number}"));
        self.steps += &format!("[{at}: {line} {number}] ");
    }
    fn add(&mut self, at: u8) {
        self.run(at, self.lines.0, self.next);
        (self.expected, self.next) = (self.expected + self.next, self.next * 2);
    }
    fn flow(&mut self, flows_max: usize) {
        self.steps += &flow_at_random(&mut self.world, &mut self.rng, flows_max);
    }

    /// Region 0 starts from a file, once region 1 has all that it has.
    fn restore(&mut self, file: &Copy) {
        let cut_off = std::mem::take(&mut self.world.cut_off);
        for (from, to) in [(0, 1), (1, 0)].repeat(4) {
            self.world.flow(from, to, RegionSet::default());
        }
        self.world.cut_off = cut_off;
        // What has expired in region 1 may live on in region 0 alone.
        if self.world.site(0).primary.maps.text("k") == self.world.site(1).primary.maps.text("k") {
            self.world.restore(0, file);
            self.steps += "[0 is restored] ";
        }
    }
}

/// The sum of the additions that a region shows.
pub fn additions_in(site: &Site) -> u64 {
    let items = site.primary.maps.0.values().flat_map(|entry| &entry.items);
    items
        .map(|(name, value)| {
            number(if value.is_empty() { name } else { split_time(value).0 }).unwrap() as u64
        })
        .sum()
}

/// A key or a field expires while one region is cut off. Another may have prolonged it, and all may make it anew.
fn add_around_expiry(seed: u64, restores_max: usize) -> Option<(String, String)> {
    let all = [
        ("SADD k", "EXPIREAT k"),
        ("INCRBY k", "EXPIREAT k"),
        ("HINCRBY k f", "EXPIREAT k"),
        ("HINCRBY k f", "HEXPIREAT k f"),
    ];
    let (lines, mut world) = (all[seed as usize % all.len()], World::new(3));
    world.use_writers(seed);
    world.settle(true);
    let mut files = vec![world.site(0).primary.clone()];
    let mut story =
        Additions { world, rng: Rng::new(seed), lines, next: 1, expected: 0, steps: String::new() };
    let [maker, away, prolonger] = [0; 3].map(|_| story.rng.pick(&[0, 1, 2]));
    let (is_prolonged, far) = (story.rng.percent(70), story.rng.pick(&[900, 90_000]));
    story.add(maker);
    story.run(maker, lines.1, 50);
    story.world.settle(story.rng.percent(50));
    story.flow(3);
    files.push(story.world.site(0).primary.clone());
    let file = story.rng.pick(&files);
    story.world.cut_off = RegionSet::default().with(region(away));
    for step in 0..4 {
        if step == 1 && is_prolonged {
            story.run(prolonger, lines.1, far);
        } else if story.rng.percent(40) {
            let at = story.rng.pick(&[0, 1, 2]);
            story.add(at);
        }
        story.flow(2);
    }
    story.world.now_ms += 100;
    story.steps += &format!("[100 ms pass without {away}] ");
    if !is_prolonged {
        story.expected = 0;
    }
    let mut restores = 0;
    for _ in 0..story.rng.below(16) {
        let at = story.rng.pick(&[0, 1, 2]);
        match story.rng.below(10) {
            // Until its resync a restored region acts on old values.
            0..4 if at == 0 && story.world.site(0).primary.slot.ledger.is_pending() => {}
            0..3 => story.add(at),
            3 => {
                story.add(at);
                story.run(at, lines.1, far);
            }
            4 | 5 if restores < restores_max => {
                story.restore(&file);
                restores += 1;
            }
            6 => story.world.cut_off = RegionSet::default().with(region(at)),
            _ => story.world.cut_off = RegionSet::default(),
        }
        story.flow(5);
    }
    story.world.cut_off = RegionSet::default();
    story.world.settle(true);
    story.world.numbers().into_iter().for_each(|at| story.world.expire(at));
    story.world.settle(true);
    if restores > 0 && !story.world.resyncs().stopped.is_empty() {
        // Both sides keep their data until an operator has chosen.
        return None;
    }
    let (found, expected) = (Vec::from_iter(story.world.sites.values().map(additions_in)), story.expected);
    let fault = match found[0] {
        _ if found == [expected; 3] => return None,
        first if found != [first; 3] => "the regions differ",
        first if first & expected == first => "an addition is lost",
        _ => "too much is left",
    };
    Some((
        format!("{lines:?}, prolonged: {is_prolonged}: {fault}"),
        format!("{}: {found:?}, not {expected}", story.steps),
    ))
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn additions_around_an_expiry_count_once() {
    expect_none_wrong(seeds(2000).chain([704_182, 907_600, 2_113_051]), |seed| add_around_expiry(seed, 0));
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn additions_around_an_expiry_count_once_although_a_region_is_restored() {
    expect_none_wrong(
        seeds(3000).chain([
            3321, 121_412, 203_821, 304_173, 502_634, 702_874, 706_028, 708_449, 711_207, 715_189, 723_045,
            726_189, 730_521, 736_476, 751_924, 753_794, 806_428, 904_062, 1_000_053, 1_001_250, 1_004_884,
            1_006_373, 1_007_066, 1_103_790, 1_513_931, 4_000_251, 6_001_515, 6_003_959, 9_343_016,
            10_002_005, 33_008_219,
        ]),
        |seed| add_around_expiry(seed, 2),
    );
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
fn a_set_gets_no_increments_that_were_due_before_it_and_were_removed_late() {
    let mut world = World::new(2);
    world.use_writers(1);
    world.settle(true);
    run_lines(&mut world, 1, "INCRBY k 10; EXPIREAT k 50; WAIT; INCRBY k 20; EXPIREAT k 150");
    run_lines(&mut world, 0, "WAIT; SET k 1 PXAT 900");
    run_lines(&mut world, 1, "WAIT");
    assert_eq!(text_at_rest(&mut world), "1 until 900");
}

#[test]
fn a_counter_that_is_made_anew_outlasts_the_expiry_in_a_region_with_an_old_time() {
    expire_a_new_counter_by_an_old_time(true);
    expire_a_new_counter_by_an_old_time(false);
}

/// Without `keeps_commands` the record of the expiry lacks the state of R41, as it may after a full resync.
fn expire_a_new_counter_by_an_old_time(keeps_commands: bool) {
    let mut world = World::new(3);
    world.use_writers(1);
    run_lines(&mut world, 0, "INCRBY k 1; EXPIREAT k 50");
    world.settle(true);
    run_lines(&mut world, 0, "PERSIST k");
    run_lines(&mut world, 1, "WAIT; INCRBY k 10");
    world.flow(1, 0, RegionSet::default());
    run_lines(&mut world, 0, "SET other a; EXPIREAT k 900");
    world.send(0, 2, (0..3).map(region).collect(), 1);
    world.deliver(0, 2, false);
    assert_eq!(world.sites[&2].primary.maps.text("k"), "11 until 50");
    world.expire(2);
    if !keeps_commands {
        let ledger = &mut world.site(2).primary.slot.ledger;
        ledger.change(Address::item(b"k", STRING, b""), |item| item.set_commanded(None));
    }
    world.flow(2, 1, RegionSet::default());
    assert_eq!(world.sites[&1].primary.maps.text("k"), "10");
    assert_eq!(text_at_rest(&mut world), "11 until 900");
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

#[test]
fn an_expiry_in_a_restored_region_does_not_repeat_an_earlier_removal() {
    for (write, removal, expected) in
        [("HSET k f", "DEL k", "f=new"), ("HSET k f", "HDEL k f", "f=new"), ("SET k", "DEL k", "new")]
    {
        let mut world = World::new(3);
        world.use_writers(1);
        run_lines(&mut world, 0, &format!("{write} old; EXPIREAT k 50"));
        world.settle(true);
        let file = world.site(1).primary.clone();
        run_lines(&mut world, 0, &format!("{removal}; HSET other f 1"));
        world.settle(false);
        let lagging = world.site(2).primary.clone();
        run_lines(&mut world, 0, &format!("{write} new"));
        world.settle(true);
        world.restore(2, &lagging);
        world.restore(1, &file);
        run_lines(&mut world, 1, "WAIT");
        for (from, to) in [(2, 1), (1, 2)].repeat(4) {
            world.flow(from, to, (0..3).map(region).collect());
        }
        assert_eq!(text_at_rest(&mut world), expected, "{write}, {removal}");
    }
}

/// The first full resync lacks an evicted key, so region 0 sends one too. By then the position of region 2 covers its expiry.
#[test]
fn a_restored_region_passes_on_an_expiry_that_the_sender_of_its_resync_would_refuse() {
    let mut world = World::new(3);
    world.use_writers(1);
    world.settle(true);
    let file = world.site(1).primary.clone();
    run_lines(&mut world, 0, "SADD k a; EXPIREAT k 50; SET evicted 1");
    world.settle(true);
    world.evict(2, "evicted");
    run_lines(&mut world, 0, "PERSIST k");
    run_lines(&mut world, 2, "WAIT");
    world.restore(1, &file);
    for (from, to) in [[(2, 1), (1, 2)].repeat(4), [(0, 1), (1, 0)].repeat(4)].concat().repeat(3) {
        world.flow(from, to, (0..3).map(region).collect());
    }
    world.recall_all(2);
    assert_eq!(text_at_rest(&mut world), "a");
}

/// All regions have had what `add` makes of 1, with a time. Region 1 has then started from a file without it.
fn restored_without_key(add: &str, regions: u8) -> World {
    let mut world = World::new(regions);
    world.use_writers(1);
    world.settle(true);
    let file = world.site(1).primary.clone();
    run_lines(&mut world, 0, &format!("{}; EXPIREAT k 50", add.replace('#', "1")));
    world.settle(true);
    world.restore(1, &file);
    world
}

#[test]
fn a_key_that_a_restored_region_makes_with_a_time_gets_nothing_that_has_expired_before() {
    for (add, expected) in [("INCRBY k #", "100"), ("HINCRBY k f #", "f=100"), ("SADD k #", "100")] {
        let mut world = restored_without_key(add, 2);
        run_lines(&mut world, 0, &format!("{}; WAIT", add.replace('#', "10")));
        run_lines(&mut world, 1, &format!("{}; EXPIREAT k 900", add.replace('#', "100")));
        assert_eq!(text_at_rest(&mut world), format!("{expected} until 900"));
    }
}

#[test]
fn a_key_that_a_restored_region_makes_before_its_expiry_elsewhere_has_the_writes_of_both() {
    // The restored region adds 4, and the other one 2. The results are for these two orders.
    let rows = [
        ("INCRBY k #", ["7", "7"]),
        ("HINCRBY k f #", ["f=7", "f=7"]),
        ("ZINCRBY k # m", ["m=7", "m=7"]),
        ("PFADD k #", ["#124", "#124"]),
        ("BF.ADD k #", ["bits=#124", "bits=#124"]),
        ("HSET k f #", ["f=2", "f=4"]),
        ("SETRANGE k 1 #", ["\\x002", "\\x004"]),
        ("SADD k #", ["2 4", "2 4"]),
        ("RPUSH k #", ["4 2", "2 4"]),
    ];
    for (add, results) in rows {
        let (own, other) = (format!("{}; EXPIREAT k 900", add.replace('#', "4")), add.replace('#', "2"));
        let orders = [[(1, &own), (0, &other)], [(0, &other), (1, &own)]];
        for (order, expected) in orders.into_iter().zip(results) {
            for regions in [2, 3] {
                let mut world = restored_without_key(add, regions);
                for (at, lines) in order {
                    run_lines(&mut world, at, lines);
                }
                run_lines(&mut world, 0, "WAIT");
                assert_eq!(text_at_rest(&mut world), format!("{expected} until 900"), "{order:?}");
            }
        }
    }
}

#[test]
fn the_range_of_a_restored_region_loses_to_a_later_one() {
    let mut world = restored_without_key("SETRANGE k 0 ###", 2);
    run_lines(&mut world, 1, "SETRANGE k 0 ab");
    run_lines(&mut world, 0, "PERSIST k; SETRANGE k 1 c");
    assert_eq!(text_at_rest(&mut world), "ac1");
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
    expect_all(&history, command);
}

fn expect_all(history: &History, command: &str) {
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
    for seed in seeds(2000).chain([
        2297, 2469, 2671, 4543, 5943, 7903, 17_805, 21_039, 22_937, 24_837, 27_343, 27_787, 206_981, 700_167,
        803_395, 900_853, 1_000_213, 1_003_829, 1_104_031, 1_205_915, 1_211_571, 1_524_937, 1_609_063,
        1_609_191, 2_003_451,
    ]) {
        let command = ["SADD a U", "INCRBY a U", "RPUSH a U", "HINCRBY a f U"][seed as usize % 4];
        expect_all_while_kept_alive(seed, command, "EXPIREAT a", &[20, 60, 150]);
    }
}

/// The same with short times and single batches, so that the key expires again and again in the other regions. They may set times too.
/// `is_restored`: region 1 begins with an old file, and is cut off at first.
fn add_while_it_expires_again_and_again(seed: u64, is_restored: bool) -> History {
    let (command, prolong) =
        [("INCRBY a U", "EXPIREAT a"), ("HINCRBY a f U", "EXPIREAT a"), ("HINCRBY a f U", "HEXPIREAT a f")]
            [seed as usize % 3];
    let mut history = History::new(seed, Some(&[command]));
    history.world = World::new(history.rng.pick(&[2, 3, 3, 4]));
    history.world.use_writers(seed);
    history.command(0);
    history.world.settle(true);
    let (time_ms, mut others_percent) = (history.rng.pick(&[60, 120]), history.rng.pick(&[0, 0, 30]));
    let set_time = |world: &mut World, at| world.run(at, &format!("{prolong} {}", world.now_ms + time_ms));
    let mut cut_for = 0;
    if is_restored {
        let mut files = Vec::new();
        for _ in 0..3 {
            history.world.now_ms += 10;
            let step = history.command(0);
            set_time(&mut history.world, 0);
            history.world.settle(history.rng.percent(70));
            history.world.write_sums(0, history.rng.pick(&[0, 100]));
            history.world.settle(history.rng.percent(70));
            files.push(history.world.site(1).primary.clone());
            history.note(step);
        }
        history.world.restore(1, &history.rng.pick(&files));
        history.world.cut(RegionSet::default().with(region(1)));
        (others_percent, cut_for) = (history.rng.pick(&[0, 30, 100]), history.rng.below(30));
        history.note("1 is restored".into());
    }
    for number in 0..history.rng.pick(&[20, 40, 80]) {
        if number == cut_for {
            history.world.cut(RegionSet::default());
        }
        set_time(&mut history.world, 0);
        history.world.now_ms += history.rng.pick(&[1, 10, 50]);
        let (from, to) = history.rng.pick(&history.world.pairs());
        let step = if history.rng.percent(30) {
            let step = history.command(from);
            if history.rng.percent(others_percent) {
                set_time(&mut history.world, from);
            }
            step
        } else {
            history.move_batches(from, to)
        };
        history.note(step);
    }
    history.world.cut(RegionSet::default());
    set_time(&mut history.world, 0);
    history
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_counter_that_expires_again_and_again_in_other_regions() {
    for seed in
        seeds(2000).chain([19_705, 25_635, 30_336, 58_182, 58_971, 73_774, 110_367, 295_180, 3_001_435])
    {
        assert!(!expect_all_unless_stopped(add_while_it_expires_again_and_again(seed, false)));
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_counter_that_expires_in_a_restored_region() {
    let mut stops = 0;
    for seed in seeds(1000).chain([
        2106, 4988, 5297, 6092, 7124, 7594, 12_071, 14_501, 15_053, 15_240, 15_428, 27_670, 30_439, 45_284,
        48_347, 50_498, 65_177, 66_302, 73_562, 90_386, 105_276, 109_311, 124_614, 142_469, 216_825, 220_778,
        221_692, 268_453, 276_992, 300_328, 304_225, 309_070, 314_096, 335_823, 713_554, 1_000_250,
        2_110_007, 7_021_492, 8_008_657, 8_012_748, 9_048_299, 9_070_202, 10_105_776, 12_033_325, 12_140_157,
    ]) {
        stops += usize::from(expect_all_unless_stopped(add_while_it_expires_again_and_again(seed, true)));
    }
    expect_few_stops(stops);
}

/// The same with links of very different speeds, so that resyncs come from regions that lag, and arrive late.
fn add_behind_slow_links(seed: u64) -> History {
    let (command, prolong) =
        [("INCRBY a U", "EXPIREAT a"), ("HINCRBY a f U", "EXPIREAT a"), ("HINCRBY a f U", "HEXPIREAT a f")]
            [seed as usize % 3];
    let mut history = History::new(seed, Some(&[command]));
    history.world = World::new(history.rng.pick(&[3, 3, 3, 4]));
    history.world.use_writers(seed);
    history.command(0);
    history.world.settle(true);
    let set_time = |world: &mut World, at| world.run(at, &format!("{prolong} {}", world.now_ms + 60));
    let (mut files, times_percent) = (Vec::new(), history.rng.pick(&[0, 30, 100]));
    let restored_in = history.rng.pick(&[1, 2, 3]);
    for phase in 0..restored_in + history.rng.pick(&[2, 3]) {
        files.push(history.world.site(1).primary.clone());
        if phase == restored_in {
            history.world.restore(1, &history.rng.pick(&files));
            history.note("1 is restored".into());
        }
        let mut links = vec![history.rng.pick(&history.world.pairs())];
        for pair in history.world.pairs() {
            links.extend([pair].repeat(history.rng.pick(&[0, 1, 4])));
        }
        let commands_percent = history.rng.pick(&[10, 30, 50]);
        let pauses_ms = history.rng.pick(&[[1, 1, 5], [1, 10, 50]]);
        for _ in 0..history.rng.pick(&[8, 16, 30]) {
            set_time(&mut history.world, 0);
            history.world.now_ms += history.rng.pick(&pauses_ms);
            let at = history.rng.pick(&history.world.numbers());
            // What region 1 has not sent before its restore would be lost with its files.
            let step = if history.rng.percent(commands_percent) && (at != 1 || phase >= restored_in) {
                let step = history.command(at);
                if history.rng.percent(times_percent) {
                    set_time(&mut history.world, at);
                }
                step
            } else {
                let (from, to) = history.rng.pick(&links);
                history.move_batches(from, to)
            };
            history.note(step);
        }
    }
    set_time(&mut history.world, 0);
    history
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_counter_whose_resyncs_come_over_slow_links() {
    let mut stops = 0;
    for seed in seeds(1000)
        .chain([1830, 100_950, 118_719, 169_466, 1_051_846, 1_076_778, 1_113_376, 2_131_906, 2_136_844])
    {
        stops += usize::from(expect_all_unless_stopped(add_behind_slow_links(seed)));
    }
    expect_few_stops(stops);
}

/// The restored region has added before and after its file, and the counter is mostly idle. `skew_ms`: of its clock after the restore.
/// `are_two`: region 2 is restored as well, so region 1 may send a resync before it gets one.
/// Also returns whether region 1 has failed over before its first resync.
fn add_rarely_in_a_restored_region(seed: u64, skew_ms: i64, are_two: bool) -> (History, bool) {
    let command = ["INCRBY a U", "INCRBY a U", "HINCRBY a f U"][seed as usize % 3];
    let mut history = History::new(seed, Some(&[command]));
    history.world = World::new(3);
    history.world.use_writers(seed);
    history.command(0);
    history.world.settle(true);
    let time_ms = history.rng.pick(&[60, 200]);
    let set_time = |world: &mut World, at| world.run(at, &format!("EXPIREAT a {}", world.now_ms + time_ms));
    let go_on = |history: &mut History, writers: &[u8], steps_max: usize, pauses_ms: &[i64]| {
        for at in writers {
            if history.rng.percent(50) {
                let step = history.command(*at);
                if history.rng.percent(70) {
                    set_time(&mut history.world, *at);
                }
                history.note(step);
            }
        }
        for _ in 0..history.rng.below(steps_max) {
            set_time(&mut history.world, 0);
            history.world.now_ms += history.rng.pick(pauses_ms);
            let (from, to) = history.rng.pick(&history.world.pairs());
            let step = history.move_batches(from, to);
            history.note(step);
        }
    };
    go_on(&mut history, &[0, 1, 2], 40, &[1]);
    let [file, other_file] = [1, 2].map(|at| history.world.site(at).primary.clone());
    go_on(&mut history, &[], 40, if seed.is_multiple_of(2) { &[1] } else { &[10] });
    go_on(&mut history, &[1, 0, 2], 20, &[1]);
    history.world.settle(false);
    go_on(&mut history, &[], 20, &[1]);
    // The others have all that it has added since its file.
    let lines = history.world.site(1).primary.lines.clone();
    history.world.restore(1, &Copy { lines, ..file });
    history.world.site(1).skew_ms = skew_ms;
    if are_two {
        let lines = history.world.site(2).primary.lines.clone();
        history.world.restore(2, &Copy { lines, ..other_file });
    }
    history.world.cut(RegionSet::default().with(region(1)));
    history.note("1 is restored".into());
    go_on(&mut history, &[], 15, &[10, 30]);
    go_on(&mut history, &[1, 1, 0, 2], 25, &[10, 30]);
    let fails_over = skew_ms != 0 && history.rng.percent(50);
    if fails_over {
        history.world.replicate(1);
        history.world.fail_over(1);
        history.note("failover in 1".into());
        go_on(&mut history, &[1], 5, &[10, 30]);
    }
    history.world.cut(RegionSet::default());
    let pauses_ms = history.rng.pick(&[[1, 1, 10], [1, 10, 50]]);
    go_on(&mut history, &[0], 80, &pauses_ms);
    set_time(&mut history.world, 0);
    (history, fails_over)
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_counter_that_a_restored_region_rarely_adds_to() {
    let mut stops = 0;
    for seed in seeds(1000).chain([
        50_328, 103_295, 105_962, 107_737, 112_219, 151_752, 205_531, 229_347, 339_129, 515_905, 9_100_643,
        9_213_383, 10_405_142,
    ]) {
        stops += usize::from(expect_all_unless_stopped(add_rarely_in_a_restored_region(seed, 0, false).0));
    }
    expect_few_stops(stops);
}

/// Its increments stand below the cut of the others, and below their sums.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_counter_in_a_restored_region_whose_clock_is_behind() {
    // Without a failover, and with one.
    let mut stops = [0, 0];
    for seed in seeds(1000).chain([8475, 9893, 11_100_526, 12_007_519, 12_302_569, 702_971, 13_009_292]) {
        let skew_ms = [-1, -30, -100, -300][seed as usize / 3 % 4];
        let (history, has_failed_over) = add_rarely_in_a_restored_region(seed, skew_ms, false);
        stops[usize::from(has_failed_over)] += usize::from(expect_all_or_a_stop_that_ends(history));
    }
    expect_few_stops(stops[0]);
    expect_stops_in_one_of(6, stops[1]);
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_counter_in_two_restored_regions() {
    let mut stops = [0, 0];
    for seed in seeds(1000).chain([
        1547, 2315, 2417, 9416, 12_568, 15_311, 33_537, 42_598, 55_091, 61_133, 89_779, 99_138, 122_852,
        175_679, 273_797, 285_500, 290_827, 293_501, 305_316, 486_951,
    ]) {
        let skew_ms = [0, -30, -100, -300][seed as usize / 3 % 4];
        let (history, has_failed_over) = add_rarely_in_a_restored_region(seed, skew_ms, true);
        stops[usize::from(has_failed_over)] += usize::from(expect_all_or_a_stop_that_ends(history));
    }
    expect_stops_in_one_of(30, stops[0]);
    expect_stops_in_one_of(6, stops[1]);
}

/// Returns whether a link has stopped. The operator then keeps the data of the lower region.
fn expect_all_or_a_stop_that_ends(mut history: History) -> bool {
    history.world.settle(true);
    history.note("all has settled".into());
    let stopped = std::mem::take(&mut history.world.resyncs().stopped);
    if stopped.is_empty() {
        expect_all(&history, history.commands[0]);
        return false;
    }
    for (at, other) in stopped {
        history.world.yield_to(at.max(other), at.min(other));
    }
    history.world.settle(true);
    assert!(history.world.resyncs().stopped.is_empty(), "the operator's choice has not ended the stop");
    history.world.agreed();
    true
}

fn expect_stops_in_one_of(share: usize, stops: usize) {
    let histories = seeds(1000).count();
    println!("{stops} of {histories} histories need an operator");
    assert!(stops <= 20 + histories / share, "{stops} of {histories}");
}

/// All regions add to a field and give it a time that is far ahead, before and after their slots get writers.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_field_with_a_time_while_regions_are_upgraded() {
    for seed in seeds(2000).chain([2422, 3682, 8593]) {
        let mut history = History::new(seed, Some(&["HINCRBY a f U"]));
        history.world = World::new(history.rng.pick(&[2, 2, 3]));
        history.command(0);
        let steps = history.rng.pick(&[10, 30, 80]);
        let upgraded_at = [0, steps - 1, history.rng.below(steps)][seed as usize % 3];
        let commands_percent = history.rng.pick(&[10, 30]);
        for number in 0..steps {
            if number == upgraded_at {
                history.world.use_writers(seed);
                history.note("the slots get writers".into());
            }
            history.world.now_ms += history.rng.pick(&[0, 1, 10]);
            let (from, to) = history.rng.pick(&history.world.pairs());
            let step = match history.rng.below(100) {
                drawn if drawn < commands_percent => {
                    let step = history.command(from);
                    history.world.run(from, &format!("HEXPIREAT a f {}", history.world.now_ms + 600_000));
                    step
                }
                ..50 => history.flow(),
                50 => {
                    history.world.replicate(from);
                    history.world.fail_over(from);
                    format!("failover in {from}")
                }
                _ => history.move_batches(from, to),
            };
            history.note(step);
        }
        assert!(!expect_all_unless_stopped(history));
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn what_a_restored_region_adds_and_lets_expire_is_added_to_a_key_with_a_later_time() {
    let stops = Cell::new(0);
    expect_none_wrong(seeds(1000).chain([6897, 12_160, 3_100_789]), |seed| {
        let (mut world, mut rng) = (World::new(3), Rng::new(seed));
        let (add, expected) =
            [("INCRBY k", "1111"), ("HINCRBY k f", "f=1111"), ("SADD k", "1 10 100 1000")][seed as usize % 3];
        world.use_writers(seed);
        run_lines(&mut world, 0, &format!("{add} 1; EXPIREAT k 50"));
        world.settle(rng.percent(50));
        let mut steps = flow_at_random(&mut world, &mut rng, 12);
        let file = world.site(1).primary.clone();
        run_lines(&mut world, 0, &format!("EXPIREAT k 90000; {add} 10"));
        world.settle(rng.percent(50));
        steps += &flow_at_random(&mut world, &mut rng, 12);
        if rng.percent(70) {
            // The cut may pass the old time.
            run_lines(&mut world, 0, "WAIT; SET other 1");
            world.settle(rng.percent(80));
        }
        world.restore(1, &file);
        for number in [100, 1000] {
            let due = world.now_ms + 50;
            run_lines(&mut world, 1, &format!("{add} {number}; EXPIREAT k {due}"));
            run_lines(&mut world, 0, "EXPIREAT k 90000");
            run_lines(&mut world, 1, "WAIT");
        }
        run_lines(&mut world, 0, "EXPIREAT k 90000");
        steps += &format!("[1 is back] {}", flow_at_random(&mut world, &mut rng, 20));
        world.settle(true);
        if !world.resyncs().stopped.is_empty() {
            stops.set(stops.get() + 1);
            return None;
        }
        let found = text_at_rest(&mut world);
        (found != format!("{expected} until 90000")).then(|| (format!("{add}: {found}"), steps))
    });
    expect_few_stops(stops.get());
}

fn additions_in_three_regions(seed: u64) -> History {
    let mut history = History::new(seed, Some(&[["RPUSH a U", "INCRBY a U", "SADD a U"][seed as usize % 3]]));
    history.world = World::new(3);
    history.world.use_writers(seed);
    history
}

/// Returns whether a link has stopped.
fn expect_all_unless_stopped(mut history: History) -> bool {
    history.world.settle(true);
    history.note("all has settled".into());
    let has_stopped = !history.world.resyncs().stopped.is_empty();
    if !has_stopped {
        expect_all(&history, history.commands[0]);
    }
    has_stopped
}

pub fn expect_few_stops(stops: usize) {
    let histories = seeds(1000).count();
    println!("{stops} of {histories} histories need an operator");
    assert!(stops <= 2 + histories / 200, "{stops} of {histories}");
}

/// Region 0 alone writes and keeps the key alive. The others are cut off until it expires there, and one starts without data.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_key_that_is_kept_alive_while_another_region_is_emptied() {
    let mut stops = 0;
    for seed in seeds(1000).chain([14_410, 16_039, 1_903_624]) {
        let mut history = additions_in_three_regions(seed);
        for round in 0..8 {
            let (at, steps) = (history.rng.pick(&[1, 2]), history.rng.below(15));
            match history.rng.below(4) {
                _ if round == 0 => {}
                0 => history.world.restore(1, &Copy::default()),
                1 => history.world.cut(RegionSet::default().with(region(at))),
                _ => history.world.cut(RegionSet::default()),
            }
            history.note(format!("round {round}: {:?} are cut off", history.world.cut_off));
            for step in 0..=steps {
                if step == 0 || history.rng.percent(30) {
                    history.command(0);
                }
                history.world.run(0, &format!("EXPIREAT a {}", history.world.now_ms + 400));
                history.world.replicate(0);
                history.world.now_ms += history.rng.pick(&[0, 70, 200]);
                history.step(0, if round == 0 { 100 } else { 15 });
                history.world.sites.values_mut().for_each(|site| site.skew_ms = 0);
                let at = history.rng.pick(&[1, 2]);
                history.world.expire(at);
            }
        }
        history.world.cut(RegionSet::default());
        stops += usize::from(expect_all_unless_stopped(history));
    }
    expect_few_stops(stops);
}

/// The same while the emptied region is the only one that both others reach, and resyncs cross each other.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_key_that_expires_behind_an_emptied_region() {
    let mut stops = 0;
    for seed in seeds(1000).chain([2453]) {
        let mut history = additions_in_three_regions(seed);
        let keep_alive = |history: &mut History| {
            let step = history.command(0);
            history.world.run(0, &format!("EXPIREAT a {}", history.world.now_ms + 400));
            history.note(step);
        };
        for _ in 0..3 {
            keep_alive(&mut history);
            history.world.settle(history.rng.percent(80));
        }
        for _ in 0..history.rng.pick(&[3, 4, 5]) {
            history.world.now_ms += 100;
            keep_alive(&mut history);
        }
        history.world.restore(1, &Copy::default());
        let cut_for = history.rng.below(80);
        for step in 0..cut_for + history.rng.below(40) {
            let (from, to) = history.rng.pick(&history.world.pairs());
            let detours =
                if history.rng.percent(50) { (0..3).map(region).collect() } else { RegionSet::default() };
            match history.rng.below(10) {
                0 => {
                    history.world.now_ms += 50;
                    keep_alive(&mut history);
                }
                1 => history.world.expire(to),
                2 => history.world.forget(to, usize::MAX),
                _ if from + to == 2 && step < cut_for => {}
                3..6 => _ = history.world.send(from, to, detours, history.rng.pick(&[1, 1000, 1000])),
                6..9 => _ = history.world.deliver(from, to, false),
                _ => _ = history.world.flow(from, to, detours),
            }
            history.note(format!("{from} to {to}"));
        }
        stops += usize::from(expect_all_unless_stopped(history));
    }
    expect_few_stops(stops);
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_of_a_sketch_that_one_region_prolongs() {
    for seed in seeds(1000).chain([601_718, 703_109, 706_155, 803_443, 908_878, 1_002_584, 1_010_171]) {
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
    for seed in seeds(1000).chain([1075, 1315, 2074, 3049, 3412, 11_442, 602_333, 705_087, 806_806]) {
        expect_all_while_kept_alive(seed, "HINCRBY a f U", "HEXPIREAT a f", &[20, 60, 150]);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn no_link_stops_when_a_restored_region_hears_the_others_one_after_the_other() {
    expect_none_wrong(seeds(1000), |seed| {
        let (mut world, mut rng) = (World::new(3), Rng::new(seed));
        world.use_writers(seed);
        world.settle(true);
        let file = world.site(0).primary.clone();
        run_lines(&mut world, 0, "SADD k a");
        let mut steps = flow_at_random(&mut world, &mut rng, 12);
        run_lines(&mut world, 2, "SADD k b");
        steps += &flow_at_random(&mut world, &mut rng, 20);
        run_lines(&mut world, 1, "DEL k");
        world.restore(0, &file);
        if rng.percent(50) {
            run_lines(&mut world, 0, "SADD other c");
        }
        for (from, to) in [[(0, 2), (2, 0)].repeat(4), [(0, 1), (1, 0)].repeat(4)].concat() {
            world.flow(from, to, RegionSet::default());
        }
        world.settle(true);
        (!world.resyncs().stopped.is_empty()).then(|| ("a link has stopped".into(), steps))
    });
}

/// A counter expires in some regions while another has prolonged it. All may make it anew, and delete it.
fn delete_around_expiry(seed: u64) -> Option<(String, String)> {
    let lines = [("INCRBY k", "EXPIREAT k"), ("HINCRBY k f", "EXPIREAT k")][seed as usize % 2];
    let mut world = World::new(3 + (seed / 2 % 2) as u8);
    world.use_writers(seed);
    world.settle(true);
    let mut story =
        Additions { world, rng: Rng::new(seed), lines, next: 1, expected: 0, steps: String::new() };
    story.add(0);
    story.run(0, lines.1, 50);
    story.world.settle(story.rng.percent(50));
    story.run(0, lines.1, 900);
    story.world.now_ms += 100;
    // Region 2 gets the increment of a new key without a new time, and expires it.
    if story.rng.percent(50) {
        story.add(1);
        story.world.flow(1, 0, RegionSet::default());
        run_lines(&mut story.world, 0, "SET other 0");
        story.run(0, lines.1, 900);
        story.world.send(0, 2, (0..3).map(region).collect(), 1);
        story.world.deliver(0, 2, false);
        story.world.expire(2);
        story.steps += "[2 expires it] ";
    }
    let mut removed = 0;
    for _ in 0..story.rng.below(10) {
        let at = story.rng.pick(&story.world.numbers());
        if story.rng.percent(65) {
            story.add(at);
        } else {
            story.world.expire(at);
            let shown = additions_in(&story.world.sites[&at]);
            removed |= shown;
            run_lines(&mut story.world, at, "DEL k");
            story.steps += &format!("[{at}: DEL k] ");
            // It may also take earlier additions that had expired in its region.
            story.expected = 0;
        }
        story.flow(seed as usize / 4 % 6);
    }
    text_at_rest(&mut story.world);
    let found = additions_in(&story.world.sites[&0]);
    let fault = match found {
        _ if found & removed != 0 => "a DEL is undone",
        _ if found & story.expected != story.expected => "an addition is lost",
        _ => return None,
    };
    Some((format!("{lines:?}: {fault}"), format!("{}: {found}, with {removed} removed", story.steps)))
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_removal_around_an_expiry_takes_what_it_has_seen() {
    expect_none_wrong(seeds(2000), delete_around_expiry);
}
