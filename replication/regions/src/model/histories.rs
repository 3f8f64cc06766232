//! Random histories: links that delay, repeat and break, wrong clocks, failovers, a region that joins and one that is lost.
//!
//! `REGIONS_SEED` is the first seed and `REGIONS_SEEDS` their number. The output of a failed test has the steps of its history.

use super::commands::run_plain;
use super::maps::Maps;
use super::world::{Counts, World, region};
use crate::RegionSet;
use proto::SplitMix;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub struct Rng(SplitMix);

impl Rng {
    pub fn new(seed: u64) -> Rng {
        Rng(SplitMix(seed.wrapping_mul(0xD134_2543_DE82_EF95)))
    }
    pub fn below(&mut self, bound: usize) -> usize {
        self.0.below(bound as u64) as usize
    }
    pub fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }
    pub fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }
}

// K is a key, M a name, N a small number, I an index, U a number and C a letter that are used once, and T a time.
const STRINGS: &[&str] = &["SET K U", "SET K text", "INCRBY K N", "INCRBY K 0.1"];
pub const RANGES: &[&str] = &["SET K U", "SETRANGE K I U", "SETRANGE K I U", "SETBIT K 14 1", "SETBIT K 6 0"];
const SETS: &[&str] = &["SADD K M", "SADD K M", "SREM K M"];
const HASHES: &[&str] = &["HSET K M U", "HDEL K M", "HINCRBY K M N"];
const ZSETS: &[&str] = &["ZADD K N M", "ZREM K M", "ZINCRBY K N M"];
const LISTS: &[&str] = &[
    "LPUSH K U",
    "RPUSH K U",
    "LPOP K",
    "RPOP K",
    "LINSERT K I U",
    "LINSERT K I U",
    "LSET K I U",
    "LTRIM K 2",
];
const REMOVALS: &[&str] = &["DEL K", "DEL K", "FLUSHALL", "RENAME a b", "RENAME b a"];
const EXPIRIES: &[&str] = &["EXPIREAT K T", "EXPIREAT K T", "PERSIST K"];
pub const WHILE_EXPIRING: [&[&str]; 4] = [
    &[
        "HSET K M U",
        "HINCRBY K M N",
        "HINCRBY K M N",
        "HEXPIREAT K M T",
        "HEXPIREAT K M T",
        "HPERSIST K M",
        "HDEL K M",
    ],
    &["PFADD K M", "PFADD K I", "EXPIREAT K T", "EXPIREAT K T", "PERSIST K", "DEL K"],
    &["BF.ADD K M", "BF.ADD K I", "EXPIREAT K T", "EXPIREAT K T", "PERSIST K", "DEL K"],
    &["SETRANGE K I U", "SETBIT K 14 1", "EXPIREAT K T", "EXPIREAT K T", "PERSIST K", "SET K U"],
];
pub const KEEPING_TIMES: &[&str] = &[
    "HSETEX K KEEPTTL x U",
    "HSETEX K KEEPTTL x U",
    "HSET K x U",
    "HINCRBY K x N",
    "HINCRBY K x N",
    "HEXPIREAT K x T",
    "HEXPIREAT K x T",
    "HPERSIST K x",
    "HDEL K x",
    "EXPIREAT K T",
    "DEL K",
];

pub struct History {
    pub world: World,
    pub rng: Rng,
    pub commands: Vec<&'static str>,
    pub keys: &'static [&'static str],
    /// The only region that gets commands.
    writer: Option<u8>,
    /// All regions but two are lost, each while it sends its last command.
    pub has_sudden_losses: bool,
    /// The regions that evict keys for themselves alone.
    pub small: Vec<u8>,
    steps: Vec<String>,
    /// A command has removed these items, which are members with unique names, having seen them.
    removed: BTreeSet<Vec<u8>>,
}

/// Prints a history that has failed.
impl Drop for History {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.note("it has failed".into());
            println!("{}", self.steps.join("\n"));
        }
    }
}

impl History {
    /// `commands`: `None` for a random choice of them.
    pub fn new(seed: u64, commands: Option<&[&'static str]>) -> History {
        let mut rng = Rng::new(seed);
        let mut drawn = rng.pick(&[STRINGS, RANGES, SETS, HASHES, ZSETS, LISTS]).to_vec();
        for (more, chance) in [
            (STRINGS, 20),
            (RANGES, 10),
            (SETS, 10),
            (HASHES, 10),
            (REMOVALS, 30),
            (&["DEL K"], 40),
            (EXPIRIES, 40),
        ] {
            drawn.extend(more.iter().filter(|_| rng.percent(chance)));
        }
        let mut world = World::new(rng.pick(&[2, 3, 3, 4]));
        world.sites.values_mut().for_each(|site| site.skew_ms = rng.pick(&[0, 0, 3, 30, 300]));
        History {
            world,
            commands: commands.map_or(drawn, <[_]>::to_vec),
            keys: rng.pick(&[&["a"][..], &["a", "b"]]),
            rng,
            writer: None,
            has_sudden_losses: false,
            small: Vec::new(),
            steps: vec![format!("REGIONS_SEED={seed} REGIONS_SEEDS=1")],
            removed: BTreeSet::new(),
        }
    }

    pub fn line(&mut self) -> String {
        let (rng, unique) = (&mut self.rng, self.steps.len());
        let words = rng.pick(&self.commands).split(' ').map(|word| match word {
            "K" => rng.pick(self.keys).into(),
            "M" => rng.pick(&["x", "y", "z"]).into(),
            "N" => rng.pick(&["1", "2", "-3"]).into(),
            "I" => rng.below(3).to_string(),
            "U" => unique.to_string(),
            "C" => char::from(b'A' + unique as u8).into(),
            "T" => (self.world.now_ms + rng.pick(&[20, 100, 400, 100_000])).to_string(),
            word => word.to_string(),
        });
        words.collect::<Vec<String>>().join(" ")
    }

    pub fn command(&mut self, at: u8) -> String {
        let members = |world: &World| -> BTreeSet<Vec<u8>> {
            world.sites[&at].primary.maps.0.values().flat_map(|entry| entry.items.keys().cloned()).collect()
        };
        let (line, before) = (self.line(), members(&self.world));
        if self.world.fetches_for(at, &line) {
            return format!("{line} in {at} waits for an evicted key");
        }
        let lines = self.world.site(at).primary.lines.len();
        self.world.run(at, &line);
        self.removed.extend(before.difference(&members(&self.world)).cloned());
        let has_changed = self.world.site(at).primary.lines.len() > lines;
        format!("{line} in {at}{}", if has_changed { "" } else { " changes nothing" })
    }

    fn detours(&mut self) -> RegionSet {
        if self.rng.percent(20) { (0..5).map(region).collect() } else { RegionSet::default() }
    }

    /// All links work for a moment, or all but one.
    pub fn flow(&mut self) -> String {
        let pairs = self.world.pairs();
        let slow = self.rng.percent(50).then(|| self.rng.pick(&pairs));
        for _ in 0..1 + self.rng.below(3) {
            for (from, to) in pairs.iter().copied().filter(|pair| Some(*pair) != slow) {
                let detours = self.detours();
                self.world.flow(from, to, detours);
            }
        }
        let forgetting: Vec<u8> = self.world.numbers().into_iter().filter(|_| self.rng.percent(60)).collect();
        forgetting.iter().for_each(|at| self.world.forget(*at, usize::MAX));
        let summing: Vec<u8> = forgetting.iter().copied().filter(|_| self.rng.percent(40)).collect();
        summing.iter().for_each(|at| self.world.write_sums(*at, usize::MAX));
        format!("all links but {slow:?} work, {forgetting:?} forget, and {summing:?} write sums")
    }

    /// One link works for a moment. Its receiver may let keys expire before, and forget afterwards.
    pub fn move_batches(&mut self, from: u8, to: u8) -> String {
        if self.rng.percent(50) {
            self.world.expire(to);
        }
        let (detours, bytes_max) = (self.detours(), self.rng.pick(&[1, 1000, 1000]));
        match self.rng.below(4) {
            0 => _ = self.world.send(from, to, detours, bytes_max),
            1 => _ = self.world.deliver(from, to, false),
            _ => _ = self.world.flow(from, to, detours),
        }
        if self.rng.percent(30) {
            self.world.forget(to, usize::MAX);
            self.world.write_sums(to, self.rng.pick(&[0, 100]));
        }
        format!("batches from {from} to {to} move")
    }

    pub fn step(&mut self, commands_percent: usize, flows_percent: usize) {
        self.world.now_ms += self.rng.pick(&[0, 1, 5, 20]);
        let (from, to) = self.rng.pick(&self.world.pairs());
        let step = match self.rng.below(30) {
            _ if self.small.contains(&from) && self.rng.percent(40) => {
                let key = self.rng.pick(self.keys);
                if self.rng.percent(50) {
                    self.world.settle(true);
                }
                self.world.evict(from, key);
                format!("{from} may evict {key}")
            }
            _ if self.rng.percent(commands_percent) => self.command(self.writer.unwrap_or(from)),
            _ if self.rng.percent(flows_percent) => self.flow(),
            0 => {
                self.world.fail_over(from);
                self.world.site(from).skew_ms = self.rng.pick(&[0, 3, 300]);
                format!("failover in {from}")
            }
            1 | 2 => {
                self.world.disconnect(from, to);
                format!("{from} to {to} breaks")
            }
            3 => {
                self.world.expire(from);
                format!("keys expire in {from}")
            }
            4..8 => {
                self.world.forget(from, self.rng.pick(&[1, 100]));
                self.world.write_sums(from, self.rng.pick(&[0, 1, 100]));
                format!("{from} forgets, and may write sums")
            }
            8..14 => {
                let (detours, bytes_max) = (self.detours(), self.rng.pick(&[1, 70, 1000]));
                self.world.send(from, to, detours, bytes_max);
                format!("{from} sends {to} {bytes_max} bytes with {detours:?}")
            }
            14..22 => {
                let (detours, bytes_max) = (self.detours(), self.rng.pick(&[1, 70, 1000]));
                self.world.send(from, to, detours, bytes_max);
                self.world.deliver(from, to, false);
                format!("{from} sends {to} {bytes_max} bytes with {detours:?}, and a batch arrives")
            }
            _ => {
                self.world.deliver(from, to, self.rng.percent(15));
                format!("a batch from {from} arrives at {to}")
            }
        };
        self.note(step);
    }

    /// A region runs a command, and each other region gets a few records of it.
    fn send_in_part(&mut self, from: u8) {
        let steps = [self.flow(), self.command(from)];
        self.note(steps.join("; "));
        for to in self.world.numbers().into_iter().filter(|to| *to != from) {
            for _ in 0..self.rng.below(4) {
                self.world.send(from, to, RegionSet::default(), 1);
                self.world.deliver(from, to, false);
                self.note(format!("a record from {from} arrives at {to}"));
            }
        }
    }

    pub fn note(&mut self, step: String) {
        let texts =
            self.world.sites.values().map(|site| self.keys.iter().map(|key| site.primary.maps.text(key)));
        let texts: Vec<Vec<String>> = texts.map(Iterator::collect).collect();
        let events =
            self.world.resyncs.as_mut().map(|all| std::mem::take(&mut all.events)).unwrap_or_default();
        self.steps.push(format!("{} ms: {step}{events} {texts:?}", self.world.now_ms));
    }

    /// Runs a history until all has settled. Returns the lines of the regions that are left, and those of a lost one.
    pub fn run(&mut self) -> (Vec<String>, Vec<String>) {
        let (commands_percent, flows_percent) = (self.rng.pick(&[15, 30, 50]), self.rng.pick(&[0, 15, 35]));
        let steps = self.rng.pick(&[7, 20, 40]);
        let go_on = |history: &mut History, most: usize| {
            (0..history.rng.below(most + 1)).for_each(|_| history.step(commands_percent, flows_percent));
        };
        go_on(self, steps);
        if self.rng.percent(25) {
            let (new, old) = (self.world.sites.len() as u8, self.world.numbers());
            for at in &old {
                let members = &mut self.world.site(*at).members;
                members.others = members.others.with(region(new));
                go_on(self, 3);
            }
            let source = self.rng.pick(&old);
            self.world.fill(new, source);
            self.note(format!("{new} is filled from {source}"));
        }
        go_on(self, 2 * steps);
        let mut lost_lines = Vec::new();
        while self.world.sites.len() > 2 && (self.has_sudden_losses || self.rng.percent(30)) {
            let lost = self.rng.pick(&self.world.numbers());
            if self.writer == Some(lost) {
                break;
            }
            if self.has_sudden_losses {
                self.send_in_part(lost);
            }
            lost_lines.extend(self.world.lose(lost).primary.lines);
            self.note(format!("{lost} is lost"));
            for at in self.world.numbers() {
                go_on(self, 6);
                self.world.give_up(at, lost);
                self.note(format!("{at} gives {lost} up"));
            }
            go_on(self, steps);
        }
        self.world.settle(true);
        self.world.numbers().into_iter().for_each(|at| self.world.recall_all(at));
        self.world.settle(true);
        self.world.agreed();
        self.world.now_ms += 1000;
        self.world.numbers().into_iter().for_each(|at| self.world.expire(at));
        self.world.settle(true);
        self.world.write_sums(self.world.numbers()[0], usize::MAX);
        self.world.settle(true);
        // One region's sums free the counters of all. But a record that was kept for a lapsed region waits for its own region's turn.
        for at in self.world.numbers() {
            let ledger = &self.world.sites[&at].primary.slot.ledger;
            assert!(ledger.records.settled().all(|(_, item)| item.added().is_none()), "{ledger:?}");
            assert_eq!(ledger.unsettled(), 0, "{ledger:?}");
            self.world.write_sums(at, usize::MAX);
            self.world.settle(true);
        }
        self.note("all has settled".into());
        for ledger in self.world.sites.values().map(|site| &site.primary.slot.ledger) {
            assert!(ledger.is_empty(), "{ledger:?}");
        }
        (self.world.sites.values().flat_map(|site| site.primary.lines.clone()).collect(), lost_lines)
    }
}

pub fn seeds(count: u64) -> Range<u64> {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let first = number("REGIONS_SEED", 0);
    first..first + number("REGIONS_SEEDS", count)
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_after_any_history() {
    let (mut all, seeds) = (Counts::default(), seeds(20_000));
    for seed in seeds.clone().chain([625_275_212]) {
        let mut history = History::new(seed, None);
        history.run();
        history.world.agreed();
        let counts = &history.world.counts;
        all.forgotten += counts.forgotten;
        all.sent_from_last_set += counts.sent_from_last_set;
        all.conflicts += counts.conflicts;
        all.type_conflicts += counts.type_conflicts;
        all.revived += counts.revived;
        all.records_sent += counts.records_sent;
    }
    println!("{all:?}");
    let least = seeds.count() / 1000;
    assert!(
        [all.forgotten, all.conflicts, all.type_conflicts, all.revived, all.sent_from_last_set]
            .iter()
            .all(|n| *n >= least),
        "{all:?}"
    );
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_on_strings_with_ranges() {
    for seed in seeds(3000).chain([126_635]) {
        let more = [
            &[][..],
            &["DEL K"],
            &["DEL K", "EXPIREAT K T", "PERSIST K"],
            &["DEL K", "INCRBY K N"],
            &["DEL K", "SADD K M"],
        ];
        History::new(seed, Some(&[RANGES, more[seed as usize % more.len()]].concat())).run();
    }
}

/// Few writes of the whole string, which would hide a difference, and ranges that overlap with other bytes.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_on_ranges_that_overlap() {
    for seed in seeds(3000).chain([21_740]) {
        let more = [
            &["SET a U"][..],
            &["DEL a"],
            &["SET a U", "DEL a"],
            &["SET a U", "EXPIREAT a T", "PERSIST a"],
            &["DEL a", "INCRBY a N", "SADD a M"],
        ];
        let ranges = ["SETRANGE a I U", "SETRANGE a I U", "SETRANGE a 1 long", "SETRANGE a 3 U"];
        History::new(seed, Some(&[&ranges, more[seed as usize % more.len()]].concat())).run();
    }
}

/// Removals of whole collections, whose effect depends on what a region has forgotten.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_on_collections_that_a_lost_region_has_removed() {
    for seed in seeds(5000).chain([72_679]) {
        let more = [&[][..], &["EXPIREAT a T", "PERSIST a"], &["RENAME a b", "RENAME b a"], &["SREM a M"]];
        let commands = [&["SADD a U", "SADD a M", "DEL a"], more[seed as usize % more.len()]].concat();
        let mut history = History::new(seed, Some(&commands));
        history.has_sudden_losses = true;
        history.run();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn sums_are_exact_after_any_history() {
    for seed in seeds(3000) {
        let mut history = History::new(seed, Some(&["INCRBY K U"]));
        let (lines, lost_lines) = history.run();
        let sums = |lines: &[String]| {
            let mut sums = BTreeMap::from([("a".to_string(), 0), ("b".to_string(), 0)]);
            for words in lines.iter().map(|line| Vec::from_iter(line.split(' '))) {
                *sums.get_mut(words[1]).unwrap() += words[2].parse::<i64>().unwrap();
            }
            sums
        };
        for (key, sum) in sums(&lines) {
            let shown = history.world.agreed().text(&key).parse().unwrap_or(0);
            assert!((sum..=sum + sums(&lost_lines)[&key]).contains(&shown), "{key} is {shown}, not {sum}");
        }
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_member_is_there_unless_a_region_has_removed_it() {
    for seed in seeds(3000) {
        let mut history = History::new(seed, Some(&["SADD K U", "SADD K U", "SADD K U", "DEL K"]));
        let (lines, _) = history.run();
        for words in
            lines.iter().map(|line| Vec::from_iter(line.split(' '))).filter(|words| words[0] == "SADD")
        {
            let is_there = history.world.agreed().text(words[1]).split(' ').any(|member| member == words[2]);
            assert!(is_there || history.removed.contains(words[2].as_bytes()), "{words:?} is lost");
        }
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_that_see_everything_are_one_plain_server() {
    for seed in seeds(2000).chain([401_156, 401_204, 10_724_581, 10_727_720]) {
        let (mut history, mut plain) = (History::new(seed, None), Maps::default());
        // Floating-point sums depend on their order.
        history.commands.retain(|command| !command.contains('.'));
        history.world.sites.values_mut().for_each(|site| site.skew_ms = 0);
        for _ in 0..25 {
            history.world.now_ms += history.rng.pick(&[0, 1, 30]);
            let (at, line) = (history.rng.pick(&history.world.numbers()), history.line());
            let now_ms = super::world::START_MS + history.world.now_ms;
            plain.0.retain(|_, entry| entry.expiry_ms.is_none_or(|at| at > now_ms));
            run_plain(&mut plain, &line);
            history.world.run(at, &line);
            history.world.settle(history.rng.percent(50));
            history.note(format!("{line} in {at}"));
            assert_eq!(history.world.agreed().without_places(), plain.without_places());
        }
        let counts = &history.world.counts;
        assert_eq!((counts.conflicts, counts.type_conflicts, counts.revived), (0, 0, 0));
    }
}

impl History {
    /// Only region 0 gets commands.
    fn with_one_writer(seed: u64) -> History {
        let strings = ["SET a U", "SETRANGE a 5 U", "SETRANGE a 0 U", "INCRBY a N", "DEL a"];
        let mut history = History::new(seed, seed.is_multiple_of(2).then_some(&strings));
        // Floating-point sums depend on their order, and each region lets keys expire by its own clock.
        history.commands.retain(|command| !command.contains('.') && !EXPIRIES.contains(command));
        history.writer = Some(0);
        history
    }

    fn expect_plain(&self, lines: &[String]) {
        let mut plain = Maps::default();
        lines.iter().for_each(|line| run_plain(&mut plain, line));
        assert_eq!(self.world.agreed().without_places(), plain.without_places());
    }

    fn expect_plain_after_recall(&mut self) {
        self.world.settle(true);
        self.world.recall_all(1);
        self.world.settle(true);
        self.expect_plain(&self.world.sites[&0].primary.lines);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn what_one_region_writes_alone_is_what_a_plain_server_has() {
    for seed in seeds(5000).chain([23_130]) {
        let mut history = History::with_one_writer(seed);
        let lines = history.run().0;
        history.expect_plain(&lines);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn what_one_region_writes_alone_is_kept_through_the_resyncs_of_failovers() {
    for seed in seeds(3000).chain([413_918]) {
        let mut history = History::with_one_writer(seed);
        history.world.use_writers(seed);
        let lines = history.run().0;
        history.expect_plain(&lines);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn what_one_region_writes_alone_is_kept_while_another_evicts() {
    for seed in
        seeds(3000).chain([4951, 6042, 7846, 17_088, 1_008_742, 1_013_299, 1_019_875, 1_027_204, 1_034_000])
    {
        let mut history = History::with_one_writer(seed);
        history.small = vec![1];
        (0..60).for_each(|_| history.step(30, 15));
        history.expect_plain_after_recall();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn what_one_region_writes_alone_is_kept_while_another_recalls_it() {
    for seed in seeds(3000).chain([
        3106, 6502, 6910, 8386, 8446, 8628, 909_620, 1_110_768, 3_001_306, 4_000_478, 7_004_711, 10_207_940,
        10_506_440, 10_711_595,
    ]) {
        let mut history = History::with_one_writer(seed);
        history.world.use_writers(seed);
        history.small = vec![1];
        for _ in 0..60 {
            history.step(30, 15);
            if history.rng.percent(15) {
                history.world.recall_all(1);
                history.note("1 recalls its evicted keys".into());
            }
        }
        history.expect_plain_after_recall();
    }
}

/// The others write other keys, so that it lapses, or so that it loses something when it starts from its file.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn what_one_region_writes_alone_is_kept_when_it_is_filled_again() {
    for seed in seeds(4000) {
        let (mut history, has_lapsed) = (History::with_one_writer(seed), seed % 4 < 2);
        history.commands.retain(|command| *command != "FLUSHALL");
        (0..history.rng.below(25)).for_each(|_| history.step(40, 30));
        history.world.settle(true);
        history.world.write_sums(0, usize::MAX);
        history.world.settle(true);
        if has_lapsed {
            history.world.cut(RegionSet::default().with(region(0)));
        } else {
            let file = history.world.site(0).primary.clone();
            history.world.run(0, "SET other 0");
            history.world.settle(true);
            history.world.now_ms += 1000;
            history.world.restore(0, &file);
        }
        for _ in 0..history.rng.below(8) {
            history.world.now_ms += 1;
            let step = history.command(0);
            history.note(step);
        }
        if has_lapsed {
            history.world.now_ms += history.rng.pick(&[0, 1000]);
            history.world.run(1, "SET other 1");
            history.world.settle(false);
            (1..history.world.sites.len() as u8).for_each(|at| history.world.lapse(at, true));
            history.world.settle(true);
            history.world.cut(RegionSet::default());
        }
        assert!(history.world.mend(0));
        history.world.has_loss = true;
        history.world.settle(true);
        history.world.run(0, "DEL other");
        history.world.settle(true);
        history.expect_plain(&history.world.sites[&0].primary.lines);
    }
}

#[test]
fn a_region_that_gets_the_number_of_one_that_has_left_raises_no_alarm() {
    let (mut alarms, seeds, with_alarm) = (0, seeds(3000), [1_001_529, 1_030_217, 1_031_458]);
    for seed in seeds.clone().chain(with_alarm) {
        let mut history = History::new(seed, Some([&["INCRBY a U"], &["SADD a U"]][seed as usize % 2]));
        let go_on = |history: &mut History| (0..history.rng.below(8)).for_each(|_| history.step(40, 30));
        let mut others = history.world.numbers();
        let Some(leaving) = others.pop().filter(|_| others.len() > 1) else { continue };
        go_on(&mut history);
        for at in &others {
            history.world.flow(leaving, *at, RegionSet::default());
            history.world.replicate(*at);
        }
        let lines = history.world.lose(leaving).primary.lines;
        for at in &others {
            history.world.give_up(*at, leaving);
            history.note(format!("{at} gives {leaving} up"));
            go_on(&mut history);
        }
        for at in &others {
            history.world.count_again(*at, leaving);
            history.note(format!("{at} counts {leaving} again"));
            go_on(&mut history);
        }
        let source = history.rng.pick(&others);
        history.world.fill_again(leaving, source, lines, None);
        history.note(format!("{leaving} is filled from {source}"));
        // The region that has left may have reported changes that the source lacks. The new one is then filled again, once the source has them.
        if others.iter().any(|other| history.world.has_lost_report(leaving, *other)) {
            for (from, to) in
                history.world.pairs().into_iter().filter(|(from, to)| *from != leaving && *to != leaving)
            {
                history.world.flow(from, to, RegionSet::default());
            }
            assert!(history.world.mend(leaving));
            alarms += 1;
        }
        go_on(&mut history);
        history.world.settle(true);
        history.expect_all_additions(seed % 2 == 0);
    }
    assert!(alarms <= with_alarm.len() + seeds.count().div_ceil(500), "{alarms}");
}

impl History {
    /// One region goes back to an earlier state and takes writes before it notices.
    fn lose_data(&mut self) {
        self.start_from_old_file(0);
        self.mend_loss();
    }

    /// Region 0 starts from an old file or none, and takes writes. `skew_ms`: how far its clock is ahead then.
    fn start_from_old_file(&mut self, skew_ms: i64) {
        let go_on = |history: &mut History| (0..history.rng.below(25)).for_each(|_| history.step(40, 30));
        go_on(self);
        self.world.replicate(0);
        let file = if self.rng.percent(20) { Default::default() } else { self.world.site(0).primary.clone() };
        self.note("0 saves".into());
        go_on(self);
        for (from, to) in self.world.pairs() {
            // A repeated batch that is still on its way may break the connection at the first attempt.
            (0..2).for_each(|_| _ = self.world.flow(from, to, RegionSet::default()));
        }
        let lines = self.world.site(0).primary.lines.clone();
        self.world.now_ms += 1000;
        self.world.restore(0, &file);
        self.world.site(0).skew_ms = skew_ms;
        self.world.site(0).primary.lines = lines;
        self.note("0 starts from its file".into());
        for _ in 0..self.rng.below(6) {
            let at = self.rng.pick(&[0, 0, 1]);
            let step = self.command(at);
            self.note(step);
        }
    }

    fn mend_loss(&mut self) {
        let is_mended = self.world.mend(0);
        self.note(format!("0 is filled again: {is_mended}"));
        self.world.has_loss = true;
        (0..self.rng.below(4)).for_each(|_| drop(self.flow()));
        self.world.settle(true);
        self.world.has_loss = false;
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_after_one_has_lost_data() {
    for seed in seeds(3000).chain([6910, 7420]) {
        let mut history = History::new(seed, None);
        history.lose_data();
        history.run();
        history.world.agreed();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_region_that_has_lost_data_keeps_what_it_has_added_since() {
    for seed in seeds(3000).chain([4452, 14_247, 17_297, 1_010_027, 12_402_525, 31_001_254]) {
        let commands = [&["INCRBY a U"], &["SADD a U"]][seed as usize % 2];
        let mut history = History::new(seed, Some(commands));
        history.lose_data();
        history.expect_all_additions(seed % 2 == 0);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_region_that_has_lost_data_keeps_its_new_writes_if_its_clock_has_gone_back() {
    for seed in seeds(3000).chain([4131, 4_011_475, 7_002_903, 10_406_463, 10_724_735]) {
        let mut history = History::new(seed, Some([&["INCRBY a U"], &["SADD a U"]][seed as usize % 2]));
        if seed % 4 < 2 {
            for at in history.world.numbers() {
                let step = history.command(at);
                history.note(step);
            }
            history.world.settle(true);
        }
        history.start_from_old_file(-3000);
        // The batches of the others come before it has asked for their positions.
        history.world.has_loss = true;
        for from in history.world.numbers().into_iter().filter(|from| *from != 0) {
            history.world.flow(from, 0, RegionSet::default());
        }
        history.world.forget(0, usize::MAX);
        history.mend_loss();
        history.expect_all_additions(seed % 2 == 0);
    }
}

impl History {
    /// All lines have added a number to the key `a`, which is a counter or else a set.
    pub fn expect_all_additions(&self, is_counter: bool) {
        let lines = self.world.sites.values().flat_map(|site| &site.primary.lines);
        let mut numbers = Vec::from_iter(lines.map(|line| line.rsplit(' ').next().unwrap().to_string()));
        numbers.sort();
        let expected = match is_counter {
            _ if numbers.is_empty() => "-".into(),
            true => numbers.iter().map(|number| number.parse::<i64>().unwrap()).sum::<i64>().to_string(),
            false => numbers.join(" "),
        };
        assert_eq!(self.world.agreed().text("a"), expected);
    }

    /// Some regions are cut off, and the others let them lapse. `is_mutual`: so do they.
    pub fn let_lapse(&mut self, is_mutual: bool) {
        (0..self.rng.below(25)).for_each(|_| self.step(40, 30));
        let mut kept = self.world.numbers();
        let away = Vec::from_iter(
            (0..=self.rng.below(kept.len() - 1)).map(|_| kept.remove(self.rng.below(kept.len()))),
        );
        self.world.cut(away.iter().copied().map(region).collect());
        self.note(format!("{away:?} are cut off"));
        let lapsing = if is_mutual { self.world.numbers() } else { kept };
        for _ in 0..self.rng.below(40) {
            self.step(40, 30);
            if self.rng.percent(30) {
                let (at, is_full) = (self.rng.pick(&lapsing), self.rng.percent(50));
                self.world.lapse(at, is_full);
                self.note(format!("{at} may let the others lapse; it is full: {is_full}"));
            }
        }
        // The regions of one side have followed each other by the time that the links are back.
        for _ in 0..if is_mutual || away.len() > 1 { 2 } else { 0 } {
            self.world.settle(false);
            lapsing.iter().for_each(|at| self.world.lapse(*at, false));
            self.world.settle(false);
        }
        self.world.cut(RegionSet::default());
    }

    /// The same, and then they are filled again.
    fn lapse(&mut self, is_mutual: bool) {
        self.let_lapse(is_mutual);
        self.world.has_loss = true;
        self.note("the cut ends".into());
        (0..self.rng.below(10)).for_each(|_| self.step(40, 30));
        self.world.settle(true);
        self.world.numbers().into_iter().for_each(|at| self.world.write_sums(at, usize::MAX));
        self.world.settle(true);
        self.world.has_loss = false;
        self.note("all are filled again".into());
        self.world.agreed();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_after_some_have_lapsed() {
    let (mut refills, seeds) = (0, seeds(4000));
    for seed in seeds.clone().chain([16_100, 1_404_064, 3_046_860, 457_431_655, 625_267_124]) {
        let mut history = History::new(seed, None);
        history.lapse(seed % 2 == 0);
        history.run();
        refills += history.world.counts.refills;
    }
    assert!(refills >= seeds.count() / 4, "{refills}");
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_region_that_has_lapsed_keeps_what_it_has_added() {
    for seed in seeds(4500).chain([1_006_403, 1_030_360, 3_036_502]) {
        let (commands, is_mutual) =
            [(&["INCRBY a U"], false), (&["SADD a U"], false), (&["SADD a U"], true)][seed as usize % 3];
        let mut history = History::new(seed, Some(commands));
        history.lapse(is_mutual);
        history.expect_all_additions(seed % 3 == 0);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_once_evicted_keys_are_recalled() {
    let (mut evicted, seeds) = (0, seeds(3000));
    for seed in seeds.clone().chain([9586, 55_077]) {
        let mut history = History::new(seed, None);
        history.small = history.rng.pick(&[vec![1], vec![0, 1]]);
        history.run();
        evicted += history.world.counts.evicted;
    }
    assert!(evicted >= seeds.count() / 4, "{evicted}");
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn an_eviction_takes_nothing_from_a_region_that_keeps_the_key() {
    for seed in seeds(1500) {
        let mut history = History::new(seed, Some([&["INCRBY a U"], &["SADD a U"]][seed as usize % 2]));
        history.small = vec![1];
        (0..60).for_each(|_| history.step(30, 30));
        history.world.settle(true);
        history.world.recall_all(1);
        history.world.settle(true);
        history.expect_all_additions(seed % 2 == 0);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_after_stamps_from_the_future_are_replaced() {
    for seed in seeds(3000) {
        let mut history = History::new(seed, None);
        history.commands.retain(|command| !EXPIRIES.contains(command));
        (0..15).for_each(|_| history.step(40, 30));
        history.world.site(0).skew_ms = 365 * 86_400_000;
        history.world.run(0, "SET other 1");
        (0..6).for_each(|at| drop(history.command(u8::from(at % 3 == 2))));
        history.world.flow(1, 0, RegionSet::default());
        history.world.now_ms += 1000;
        history.world.site(0).skew_ms = 0;
        history.world.restamp(0);
        history.run();
        history.world.agreed();
        let times = history.world.sites.values().map(|site| site.primary.slot.ledger.clock_time().0);
        assert!(times.max() < Some(super::world::START_MS + 60_000));
    }
}
