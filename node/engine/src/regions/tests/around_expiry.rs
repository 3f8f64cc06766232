//! Drawn additions to a key that expires while a region is cut off. Each addition has a bit of its own, so their sum shows which count.

use super::World;
use super::histories::{pick, seeds};
use crate::Rng;
use crate::regions::send::{Chores, tidy_with};
use proto::{Slot, WallMs};

/// The lines that add the number `N`, that let it expire in `N` ms, and that read all numbers.
const LINES: &[[&str; 3]] = &[
    ["SADD k N", "PEXPIRE k N", "SMEMBERS k"],
    ["RPUSH k N", "PEXPIRE k N", "LRANGE k 0 -1"],
    ["INCRBY k N", "PEXPIRE k N", "GET k"],
    ["ZINCRBY k N m", "PEXPIRE k N", "ZSCORE k m"],
    ["HINCRBY k f N", "PEXPIRE k N", "HGET k f"],
    ["HINCRBY k f N", "HPEXPIRE k N FIELDS 1 f", "HGET k f"],
];

struct Story {
    world: World,
    rng: Rng,
    lines: [&'static str; 3],
    away: Option<usize>,
    next: u64,
    expected: u64,
    steps: String,
}

impl Story {
    fn any_region(&mut self) -> usize {
        self.rng.below(3) as usize
    }
    fn run(&mut self, at: usize, line: &str, number: u64) {
        let line = line.replace(" N", &format!(" {number}"));
        let reply = self.world.run(at, &line);
        assert!(!reply.starts_with('-'), "{}{line}: {reply}", self.steps);
        self.steps += &format!("[{at}: {line}] ");
    }
    fn add(&mut self, at: usize) {
        self.run(at, self.lines[0], self.next);
        self.expected += self.next;
        self.next *= 2;
    }
    fn sum(&mut self, at: usize) -> u64 {
        self.world.run(at, self.lines[2]).lines().filter_map(|line| line.parse::<u64>().ok()).sum()
    }

    /// Links work for a moment, one at a time.
    fn flow(&mut self, flows_max: u64) {
        for _ in 0..self.rng.below(flows_max + 1) {
            let from = self.any_region();
            let to = (from + 1 + self.rng.below(2) as usize) % 3;
            if self.rng.below(5) > 0 {
                self.world.runner(to).expire_cycle();
            } else {
                self.steps += "(late) ";
            }
            if self.away != Some(from) && self.away != Some(to) && self.world.flow(from, to) {
                self.steps += &format!("{from}>{to} ");
            }
            if self.rng.below(3) == 0 {
                let node = &self.world.sites[to].primary;
                let (engine, now) = (&node.runner.engine, WallMs(node.runner.now_ms));
                let chores = Chores { now, may_write_sums: true, ..Chores::default() };
                tidy_with(
                    engine,
                    &node.stream.regions,
                    &engine.keyspace.lock_wait(Slot::of_key(b"k")),
                    chores,
                );
                self.steps += &format!("({to} forgets) ");
            }
        }
    }

    /// Region 0 starts from a file once region 1 has all that it has, and gets its resync.
    fn restore(&mut self, file: usize) {
        self.exchange();
        // What has expired in region 1 may live on in region 0 alone.
        if self.world.sites[0].primary.digests() == self.world.sites[1].primary.digests() {
            self.world.restore(0, file);
            self.steps += "[0 is restored] ";
            self.flow(3);
        }
    }
    fn exchange(&mut self) {
        for (from, to) in [(0, 1), (1, 0)].repeat(4) {
            self.world.flow(from, to);
        }
        self.steps += "0<>1 ";
    }
}

/// Returns its steps, as an error if the sum is wrong.
fn add_around_expiry(seed: u64, may_restore: bool) -> Result<String, String> {
    let lines = LINES[seed as usize % LINES.len()];
    let rng = Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) << 1);
    let steps = format!("REGIONS_SEED={seed}: ");
    let mut story = Story { world: World::new(3), rng, lines, away: None, next: 1, expected: 0, steps };
    let [maker, away, prolonger] = [0; 3].map(|_| story.any_region());
    let (is_prolonged, far) = (story.rng.below(10) < 7, *pick(&mut story.rng, &[900, 90_000]));
    story.add(maker);
    story.run(maker, lines[1], 50);
    story.world.settle(&story.steps);
    story.flow(3);
    let files = [0, story.world.save(0)];
    story.away = Some(away);
    for step in 0..4 {
        if step == 1 && is_prolonged {
            story.run(prolonger, lines[1], far);
        } else if story.rng.below(10) < 4 {
            let at = story.any_region();
            story.add(at);
        }
        story.flow(2);
    }
    story.world.wait(100);
    story.steps += &format!("[100 ms pass without {away}] ");
    if !is_prolonged {
        story.expected = 0;
    }
    let mut is_restored = false;
    for _ in 0..story.rng.below(16) {
        let at = story.any_region();
        match story.rng.below(10) {
            // Until its resync a restored region acts on old values.
            0..4 if at == 0 && is_restored => {}
            0..3 => story.add(at),
            3 => {
                story.add(at);
                story.run(at, lines[1], far);
            }
            4 | 5 if may_restore && !is_restored => {
                let file = *pick(&mut story.rng, &files);
                story.restore(file);
                is_restored = true;
            }
            6 => story.away = Some(at),
            _ => story.away = None,
        }
        story.flow(5);
    }
    for at in 0..3 {
        story.world.runner(at).expire_cycle();
    }
    story.world.settle(&story.steps);
    let sum = story.sum(0);
    if sum != story.expected {
        return Err(format!("{}: {sum}, not {}", story.steps, story.expected));
    }
    Ok(story.steps)
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn each_addition_around_an_expiry_counts_once() {
    let wrong = Vec::from_iter(seeds().filter_map(|seed| add_around_expiry(seed, false).err()));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn each_addition_around_an_expiry_counts_once_after_a_restore() {
    let stories = Vec::from_iter(seeds().map(|seed| add_around_expiry(seed, true)));
    let wrong = Vec::from_iter(stories.iter().filter_map(|story| story.clone().err()));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    // A single seed, as it is given to repeat a failure, may have no restore.
    let restored = stories.iter().flatten().filter(|steps| steps.contains("is restored")).count();
    assert!(restored >= stories.len() / 50, "only {restored} of {} stories have a restore", stories.len());
}
