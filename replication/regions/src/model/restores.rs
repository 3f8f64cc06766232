//! Random histories in which regions start from older files or none, and copies of a region speak for it (R34 to R36).
//!
//! The judge knows each command, and which of them each process has had. Regions must end equal. No addition of which a copy is left may be
//! lost, and none may count twice. Where the rules cannot decide, an operator chooses. A write that two processes have sent may outlast its
//! removal: that is counted, and must be rare.

use super::commands::run_plain;
use super::histories::{History, KEEPING_TIMES, RANGES, WHILE_EXPIRING, seeds};
use super::maps::Maps;
use super::resyncs::{Commands, Resyncs};
use super::table::run_lines;
use super::world::{Copy, Site, World, region};
use crate::address::Part;
use crate::{Batch, RegionSet};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Faults {
    /// Partitions, failovers, and restarts from the newest file.
    Restarts,
    /// Also, one region starts from any of its files, or empty.
    Restores,
    /// Also, its processes are cut off for a time while another speaks.
    Copies,
    /// The same in all regions.
    Anywhere,
}

/// Each command that adds has a token of its own. `A` is an amount that tells it in a sum, `E` an element, and `P` a place of
/// its own in a string.
const JUDGED: [&[&str]; 7] = [
    &["INCRBY a A"],
    &["INCRBY a A", "INCRBY a A", "INCRBY a A", "DEL a"],
    &["HINCRBY a x A", "HINCRBY a x A", "HINCRBY a x A", "HDEL a x"],
    &["SADD a E"],
    &["SADD a E", "SADD a E", "SREM a E", "DEL a"],
    &["RPUSH a E", "LPUSH a E", "LPOP a", "RPOP a"],
    &["SET a E"],
];
const JUDGED_RANGES: &[&str] = &["SETRANGE a P E"];
/// A sum in base 4 shows an amount that counts twice, and is exact in a float.
const COMMANDS_MAX: usize = 26;

struct Command {
    at: u8,
    adds: bool,
    /// The tokens that it has taken from the key.
    removed: Commands,
    /// It removes what its region has seen, without naming it.
    is_blind: bool,
    is_set: bool,
    /// The commands that its region had for certain.
    knew: Commands,
    /// The ranges that its region had, visible or not, and the commands that their regions had run before.
    had_ranges: Commands,
}

struct Story {
    history: History,
    faults: Faults,
    is_judged: bool,
    commands: Vec<Command>,
    files: Vec<(u8, Copy)>,
    /// Processes that run, and that no link reaches.
    cut_off: Vec<(u8, Site)>,
    /// Batches of processes that were replaced.
    late: Vec<(u8, u8, (Batch, Commands))>,
    has_chosen: bool,
    /// A removal was undone.
    is_back: bool,
}

impl Story {
    fn new(seed: u64, faults: Faults, commands: Option<&[&'static str]>) -> Story {
        let mut history = History::new(seed, commands);
        history.keys = if commands.is_some() { &["a"] } else { history.keys };
        history.world.use_writers(seed);
        Story::after(history, faults, commands.is_some())
    }

    fn after(history: History, faults: Faults, is_judged: bool) -> Story {
        let files = history.world.numbers().into_iter().map(|at| (at, Copy::default())).collect();
        let (commands, cut_off, late) = (Vec::new(), Vec::new(), Vec::new());
        Story {
            history,
            faults,
            is_judged,
            commands,
            files,
            cut_off,
            late,
            has_chosen: false,
            is_back: false,
        }
    }

    fn run(&mut self) {
        for _ in 0..self.history.rng.pick(&[20, 50, 100]) {
            let at = self.history.rng.pick(&self.history.world.numbers());
            match self.history.rng.below(100) {
                0..25 => self.command(at),
                25..31 => self.save(at),
                31..35 => self.partition(at),
                35..43 => self.start(if self.faults == Faults::Anywhere { at } else { 0 }),
                43..45 => self.deliver_late(),
                45..50 => {
                    self.history.world.settle(true);
                    self.history.world.write_sums(at, usize::MAX);
                    self.history.note(format!("all settles, and {at} writes sums"));
                }
                _ => self.history.step(0, 35),
            }
        }
        self.history.world.cut(RegionSet::default());
        self.settle();
    }

    fn command(&mut self, at: u8) {
        if !self.is_judged {
            let step = self.history.command(at);
            return self.history.note(step);
        }
        let number = self.commands.len();
        if number == COMMANDS_MAX {
            return;
        }
        if self.history.world.waits_for(at, "a") {
            return self.history.note(format!("{at} waits for the evicted key"));
        }
        let (before, line) = (self.tokens_at(at), self.history.line());
        let present = Vec::from_iter((0..number).filter(|token| has(before, *token)));
        let element = match line.starts_with("SREM") {
            true if present.is_empty() => return,
            true => self.history.rng.pick(&present),
            false => number,
        };
        let line =
            line.replace(" A", &format!(" {}", 1u64 << (2 * number))).replace(" E", &format!(" e{element}"));
        let line = line.replace(" P", &format!(" {}", 4 * (number + 1)));
        let had_ranges = self.ranges_at(at);
        self.history.world.run(at, &line);
        let (after, is_set) = (self.tokens_at(at), line.starts_with("SET "));
        let is_blind = is_set || line.contains("DEL");
        let (adds, knew) = (has(after, number), self.history.world.site(at).primary.known);
        self.commands.push(Command {
            at,
            adds,
            removed: before & !after,
            is_blind,
            is_set,
            knew,
            had_ranges,
        });
        self.history.world.site(at).primary.known |= 1 << number;
        *self.history.world.resyncs().made.entry(at).or_default() |= 1 << number;
        self.history.note(format!("command {number}: {line} in {at}"));
    }

    fn save(&mut self, at: u8) {
        self.files.push((at, self.history.world.site(at).primary.clone()));
        self.history.note(format!("{at} saves file {}", self.files.len() - 1));
    }

    fn partition(&mut self, at: u8) {
        let cut_off = if self.history.rng.percent(50) {
            RegionSet::default().with(region(at))
        } else {
            RegionSet::default()
        };
        self.history.world.cut(cut_off);
        self.history.note(format!("{cut_off:?} are cut off"));
    }

    /// Another process speaks for a region.
    fn start(&mut self, at: u8) {
        let History { world, rng, .. } = &mut self.history;
        self.late.extend(world.take_in_flight(at).into_iter().map(|(to, batch)| (at, to, batch)));
        let waiting = self.cut_off.iter().position(|(own, _)| *own == at).filter(|_| rng.percent(50));
        if let Some(place) = waiting {
            std::mem::swap(&mut self.cut_off[place].1, world.site(at));
            world.links.retain(|(from, to), _| *from != at && *to != at);
            return self.history.note(format!("another process of {at} is reached again"));
        }
        let files = Vec::from_iter((0..self.files.len()).filter(|file| self.files[*file].0 == at));
        let file = (self.faults > Faults::Restarts && rng.percent(80)).then(|| rng.pick(&files));
        let copy = file.map_or_else(|| world.site(at).primary.clone(), |file| self.files[file].1.clone());
        if self.faults >= Faults::Copies && rng.percent(40) {
            let members = world.site(at).members;
            self.cut_off.push((at, std::mem::replace(world.site(at), Site::new(members, Copy::default()))));
        }
        world.restore(at, &copy);
        world.site(at).skew_ms = rng.pick(&[0, 0, 300, -300]);
        self.history.note(format!("{at} starts from file {file:?}"));
    }

    fn deliver_late(&mut self) {
        if !self.late.is_empty() {
            let (from, to, batch) = self.late.remove(0);
            self.history.world.take_batch(from, to, batch);
            self.history.note(format!("a batch of a former process of {from} arrives at {to}"));
        }
    }

    /// Links that have stopped go on when one side has yielded.
    fn settle(&mut self) {
        for _ in 0..10 {
            self.history.world.resyncs().stopped.clear();
            self.history.world.settle(true);
            self.history.note("all links work".into());
            let stopped = std::mem::take(&mut self.history.world.resyncs().stopped);
            // The operator keeps the data of the lowest region, so that the choices agree.
            let choice = |(at, other): &(u8, u8)| match stopped.contains(&(*other, *at)) {
                true => (*at.max(other), *at.min(other)),
                false => (*at, *other),
            };
            let Some((at, other)) = stopped.iter().map(choice).min_by_key(|(_, other)| *other) else {
                return self.end();
            };
            assert!(self.faults > Faults::Restarts, "an operator is needed although no file was old");
            self.history.world.yield_to(at, other);
            self.history.note(format!("{at} yields to {other}"));
            self.has_chosen = true;
        }
        panic!("the operator has chosen again and again");
    }

    fn end(&mut self) {
        let world = &mut self.history.world;
        world.numbers().into_iter().for_each(|at| world.recall_all(at));
        world.settle(true);
        world.agreed();
        for at in world.numbers() {
            world.write_sums(at, usize::MAX);
            world.settle(true);
        }
        for ledger in world.sites.values().map(|site| &site.primary.slot.ledger) {
            assert!(ledger.is_empty() && !ledger.is_pending(), "{ledger:?}");
        }
        self.history.note("all has settled".into());
        if self.is_judged {
            self.is_back = self.judge();
            assert!(!self.is_back || self.faults > Faults::Restarts, "an addition that was removed is back");
        }
    }

    fn tokens_at(&self, at: u8) -> Commands {
        tokens(&self.history.world.sites[&at].primary.maps.text("a"))
    }

    fn ranges_at(&self, at: u8) -> Commands {
        let mut all = 0;
        for (address, range) in self.history.world.sites[&at].primary.slot.ledger.all_records() {
            if let (Part::Range(_), Some(value)) = (address.part, &range.value) {
                let token = tokens(&value.escape_ascii().to_string());
                all |= token
                    | (token - 1)
                        & self
                            .history
                            .world
                            .resyncs
                            .as_ref()
                            .unwrap()
                            .made_in(range.version.stamp.region().number());
            }
        }
        all
    }

    fn has_ranges(&self) -> bool {
        self.history.commands.starts_with(JUDGED_RANGES)
    }

    /// Returns whether an addition is back that a command has removed.
    fn judge(&self) -> bool {
        let (world, shown) = (&self.history.world, tokens(&self.history.world.agreed().text("a")));
        if self.has_chosen {
            return false;
        }
        let left = world.sites.values().fold(0, |all, site| all | site.primary.known);
        let numbered = || self.commands.iter().enumerate();
        let reported = &world.resyncs.as_ref().unwrap().reported;
        // Whether another process of a command's region has confirmed a token without that command.
        let was_confirmed = |token: usize, (number, command): (usize, &Command)| {
            let is_so = |(at, known, text): &(u8, Commands, String)| {
                *at == command.at && has(*known | tokens(text), token) && !has(*known, number)
            };
            self.faults > Faults::Restarts && reported.iter().any(is_so)
        };
        // Idle keys have no stamps. So the DEL or SET of a restored region also takes what that region had confirmed.
        let has_ranges = self.has_ranges();
        let may_have_taken = |token: usize, other: (usize, &Command)| {
            let has_seen = has_ranges && has(other.1.had_ranges | other.1.knew, token);
            has(other.1.removed, token) || other.1.is_blind && (has_seen || was_confirmed(token, other))
        };
        let is_register = self.history.commands == ["SET a E"];
        for (token, _) in numbered().filter(|(token, command)| command.adds && has(left, *token)) {
            // Of concurrent SETs one stays.
            let is_there = if is_register { shown != 0 } else { has(shown, token) };
            assert!(
                is_there || numbered().any(|other| may_have_taken(token, other)),
                "command {token} is lost"
            );
        }
        // The sum of a counter is a write, and may be later than the removal of a restored region.
        let is_counter = self.history.commands[0].contains("INCRBY");
        numbered().filter(|(number, _)| has(left, *number)).any(|remover| {
            let mut back = (0..COMMANDS_MAX).filter(|token| has(remover.1.removed & shown, *token));
            // A range stays on top of a SET that its removal has not seen (R22).
            let is_unseen_set = |(number, command): (usize, &Command)| {
                command.is_set && number != remover.0 && !has(remover.1.knew, number)
            };
            let is_on_set = world.agreed().text("a").starts_with("set") && numbered().any(is_unseen_set);
            !is_on_set && back.any(|token| !is_counter || !was_confirmed(token, remover))
        })
    }
}

fn has(commands: Commands, number: usize) -> bool {
    commands >> number & 1 == 1
}

/// The commands whose additions the text of a key shows. Panics if it shows one twice.
fn tokens(text: &str) -> Commands {
    let (mut all, text) = (Vec::new(), text.replace("\\x00", " "));
    for word in text
        .split_whitespace()
        .map(|word| word.trim_start_matches("x="))
        .filter(|word| !["-", "set"].contains(word))
    {
        match word.strip_prefix('e') {
            Some(number) => all.push(number.parse().unwrap()),
            None => {
                let sum: u64 = word.parse().unwrap();
                all.extend(
                    (0..32).flat_map(|token| std::iter::repeat_n(token, (sum >> (2 * token) & 3) as usize)),
                );
            }
        }
    }
    assert_eq!(BTreeSet::from_iter(&all).len(), all.len(), "{text} has an addition twice");
    all.iter().map(|token| 1 << token).sum()
}

/// `known`: seeds that once failed.
fn run_all(faults: Faults, known: &[u64]) {
    let mut counts = BTreeMap::<&str, usize>::new();
    for seed in seeds(2000).chain(known.iter().copied()) {
        let mut story = Story::new(seed, faults, JUDGED.get(seed as usize % (JUDGED.len() + 3)).copied());
        story.run();
        let Resyncs { partial, full, .. } = *story.history.world.resyncs();
        let (chosen, back) = (story.has_chosen.into(), story.is_back.into());
        for (name, count) in
            [("histories", 1), ("partial", partial), ("full", full), ("chosen", chosen), ("back", back)]
        {
            *counts.entry(name).or_default() += count;
        }
    }
    println!("{faults:?}: {counts:?}");
    let histories = counts["histories"];
    match faults {
        Faults::Restarts => assert_eq!(counts["full"], 0),
        _ => assert!(counts["full"] >= histories / 4, "{counts:?}"),
    }
    assert!(counts["chosen"] <= 2 + histories / 50 && counts["back"] <= 2 + histories / 2000, "{counts:?}");
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_after_restarts_without_a_full_resync_or_an_operator() {
    run_all(Faults::Restarts, &[7269, 10_128, 62_060, 67_100]);
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_after_one_region_is_restored() {
    run_all(
        Faults::Restores,
        &[
            1228, 5655, 6694, 7331, 7393, 10_817, 11_554, 43_205, 48_274, 52_524, 68_367, 121_079, 802_457,
            12_604_601,
        ],
    );
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_after_copies_have_spoken() {
    run_all(
        Faults::Copies,
        &[
            893, 5121, 7400, 11_420, 34_032, 40_439, 48_410, 56_019, 178_084, 1_103_649, 3_003_141,
            7_007_605, 9_407_822, 10_720_552, 10_727_001, 13_005_798,
        ],
    );
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_after_restores_and_copies_in_all_regions() {
    run_all(
        Faults::Anywhere,
        &[
            1300, 13_424, 21_995, 23_916, 24_430, 37_710, 51_209, 106_830, 112_533, 173_703, 174_364,
            214_029, 300_650, 302_892,
        ],
    );
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_while_regions_join_evict_and_are_lost() {
    for seed in seeds(2000).chain([
        2853, 12_147, 14_884, 26_622, 30_168, 110_987, 308_226, 906_634, 1_666_025, 1_703_979, 5_005_249,
        31_006_404,
    ]) {
        let mut history = History::new(seed, None);
        history.world.use_writers(seed);
        history.has_sudden_losses = seed % 3 == 0;
        history.small = if seed % 4 == 0 { vec![1] } else { Vec::new() };
        history.run();
        assert_eq!(history.world.resyncs().stopped, BTreeSet::new());
        assert_eq!(history.world.resyncs().full, 0);
    }
}

/// The lost regions may be the only ones that have a key, so that a recall gets no answer.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_when_all_evict_and_some_are_lost() {
    for seed in seeds(2000) {
        let commands = [RANGES, &["DEL K", "EXPIREAT K T"]].concat();
        let mut history = History::new(seed, (seed % 2 == 0).then_some(&commands[..]));
        history.world.use_writers(seed);
        history.has_sudden_losses = seed % 3 != 0;
        history.small = vec![0, 1, 2, 3];
        history.run();
        assert_eq!(history.world.resyncs().stopped, BTreeSet::new());
    }
}

/// No cut stands above such keys yet, so the region that fills the next one puts it there.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_while_regions_join_beside_keys_that_are_older_than_all() {
    for seed in seeds(2000).chain([27_059, 39_873, 50_422, 1_106_714, 1_663_867, 4_012_374, 10_722_101]) {
        let (mut history, mut older) = (History::new(seed, None), Maps::default());
        run_plain(&mut older, "SET older 1");
        for site in history.world.sites.values_mut() {
            (site.primary.maps, site.replica.maps) = (older.clone(), older.clone());
        }
        history.commands.retain(|command| *command != "FLUSHALL");
        history.world.use_writers(seed);
        history.has_sudden_losses = seed % 3 == 0;
        history.small = if seed % 4 == 0 { vec![1] } else { Vec::new() };
        history.run();
        assert_eq!(history.world.agreed().text("older"), "1");
        assert_eq!(history.world.resyncs().stopped, BTreeSet::new());
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_on_strings_with_ranges() {
    for seed in seeds(2000).chain([
        3047, 3427, 4788, 4898, 6244, 7755, 18_611, 50_489, 1_110_955, 1_507_781, 1_803_683, 2_001_296,
        3_021_428, 7_006_999, 7_111_747, 7_114_211,
    ]) {
        let more =
            [&["DEL K"][..], &["DEL K", "INCRBY K N"], &["DEL K", "SADD K M"], &["DEL K", "EXPIREAT K T"]];
        let faults = [Faults::Restarts, Faults::Restores, Faults::Copies][seed as usize % 3];
        let mut story = Story::new(seed, faults, None);
        story.history.commands = [RANGES, more[seed as usize % more.len()]].concat();
        story.run();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_on_what_is_changed_while_it_expires() {
    for seed in seeds(3000).chain([1_506_800]) {
        let faults = [Faults::Restarts, Faults::Restores, Faults::Copies][seed as usize % 3];
        let mut story = Story::new(seed, faults, None);
        story.history.commands = WHILE_EXPIRING[seed as usize % WHILE_EXPIRING.len()].to_vec();
        story.run();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writers_agree_on_a_field_whose_writes_keep_its_time() {
    for seed in seeds(1000).chain([1_000_316, 7_005_036]) {
        let faults = [Faults::Restarts, Faults::Restores, Faults::Copies][seed as usize % 3];
        let mut story = Story::new(seed, faults, None);
        story.history.commands = KEEPING_TIMES.to_vec();
        story.run();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn slots_of_an_older_release_get_writers_at_any_moment() {
    for seed in seeds(4000).chain([400_198, 409_959, 902_575, 10_205_191, 12_403_287]) {
        let commands = [None, Some(&["INCRBY a U"][..]), Some(&["SADD a U"][..])][seed as usize % 3];
        let (mut history, has_lapsed, is_mutual) =
            (History::new(seed, commands), seed % 4 >= 2, seed % 4 == 3);
        match has_lapsed {
            true => history.let_lapse(is_mutual),
            false => (0..history.rng.below(60)).for_each(|_| history.step(40, 30)),
        }
        history.world.use_writers(seed);
        history.note("the slot gets writers".into());
        (0..history.rng.below(20)).for_each(|_| history.step(40, 30));
        let mut story =
            Story::after(history, if has_lapsed { Faults::Anywhere } else { Faults::Restarts }, false);
        story.settle();
        if commands.is_some() && !story.has_chosen {
            story.history.expect_all_additions(seed % 3 == 1);
        }
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn no_range_is_lost_when_another_region_is_restored() {
    for seed in seeds(2000).chain([2104, 4831, 5330, 8186, 10_719_116]) {
        let faults = [Faults::Restarts, Faults::Restores, Faults::Copies][seed as usize % 3];
        Story::new(seed, faults, Some(JUDGED_RANGES)).run();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn no_range_is_lost_around_a_removal() {
    let commands = [JUDGED_RANGES, JUDGED_RANGES, &["DEL a"]].concat();
    for seed in seeds(2000).chain([368, 2127, 2494, 2817, 6417, 1_801_627, 3_031_962]) {
        Story::new(seed, Faults::Restarts, Some(&commands)).run();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn no_range_is_lost_around_a_write_of_the_whole_string() {
    let commands = [JUDGED_RANGES, JUDGED_RANGES, &["DEL a", "SET a set"]].concat();
    for seed in seeds(2000).chain([368, 372, 647, 7967]) {
        Story::new(seed, Faults::Restarts, Some(&commands)).run();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_while_one_region_evicts_and_another_is_restored() {
    let rows = [&JUDGED[..], &[JUDGED_RANGES]].concat();
    for seed in seeds(2000).chain([
        2082, 2455, 5138, 8748, 10_861, 605_198, 703_507, 7_006_529, 12_401_595, 12_402_731, 31_009_518,
        32_009_927,
    ]) {
        let mut story =
            Story::new(seed, Faults::Restores, rows.get(seed as usize % (rows.len() + 1)).copied());
        // The judge counts on the last region, which keeps its copy.
        story.history.small = Vec::from_iter(1..story.history.world.numbers().len() as u8 - 1);
        story.run();
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn nothing_is_lost_while_all_regions_but_one_evict() {
    let rows = [&JUDGED[..], &[JUDGED_RANGES; 2]].concat();
    for seed in seeds(2000) {
        let mut story = Story::new(seed, Faults::Restarts, Some(rows[seed as usize % rows.len()]));
        story.history.small = Vec::from_iter(0..story.history.world.numbers().len() as u8 - 1);
        story.run();
    }
}

#[test]
fn a_region_that_waits_for_a_string_answers_no_recall_with_the_ranges_that_it_has_got() {
    for (first, second) in [(0, 1), (1, 0)] {
        let (mut world, _) = evicted_after_save(3, "SET k abc", "SET other b");
        world.evict(0, "k");
        world.run(2, "SETRANGE k 1 X");
        world.recall_all(first);
        world.now_ms += 10;
        world.recall_all(second);
        for (from, to) in [(2, 0), (2, 1), (0, 1), (1, 0)] {
            world.flow(from, to, RegionSet::default());
        }
        assert_eq!(text_after_recalls(world), "aXc");
    }
}

#[test]
fn a_restored_region_writes_above_its_position_in_each_region() {
    for is_written_early in [false, true] {
        let mut world = World::new(3);
        world.use_writers(1);
        let file = world.site(0).primary.clone();
        world.site(1).skew_ms = 300;
        world.run(1, "SET other b");
        // Region 1 hears of the writer of region 0 only while that is pending, and region 2 gets its position.
        for (from, to) in [[(1, 0), (0, 1)], [(2, 0), (0, 2)]].map(|both| both.repeat(3)).concat() {
            world.flow(from, to, RegionSet::default());
        }
        world.restore(0, &file);
        if is_written_early {
            world.run(0, "SET k v");
        }
        for from in [1, 2] {
            while !world.site(0).primary.slot.ledger.is_synced_with(region(from)) {
                assert!(world.flow(from, 0, RegionSet::default()));
            }
        }
        if !is_written_early {
            world.run(0, "SET k v");
        }
        world.settle(true);
        assert_eq!(world.agreed().text("k"), "v");
    }
}

/// Region 0 runs `first` and saves the file that is returned. The last region runs `later`, and region 1 evicts `k`.
fn evicted_after_save(regions: u8, first: &str, later: &str) -> (World, Copy) {
    let mut world = World::new(regions);
    world.use_writers(1);
    world.run(0, first);
    world.settle(true);
    let file = world.site(0).primary.clone();
    world.now_ms += 10;
    world.run(regions - 1, later);
    world.settle(true);
    world.evict(1, "k");
    assert_eq!(world.counts.evicted, 1);
    (world, file)
}

fn text_after_recalls(mut world: World) -> String {
    world.cut(RegionSet::default());
    world.settle(true);
    world.numbers().into_iter().for_each(|at| world.recall_all(at));
    world.settle(true);
    world.agreed().text("k")
}

#[test]
fn a_restored_region_answers_no_recall_while_a_third_region_may_have_a_newer_value() {
    for (first, later, expected) in
        [("SET k a", "SET k b", "b"), ("HSET k f a", "HSET k f b", "f=b"), ("SADD k a", "SADD k b", "a b")]
    {
        for recalls_first in [false, true] {
            let (mut world, file) = evicted_after_save(3, first, later);
            world.cut(RegionSet::default().with(region(2)));
            if recalls_first {
                world.recall_all(1);
            }
            world.restore(0, &file);
            world.settle(true);
            assert!(world.waits_for(1, "k"), "{later}");
            world.settle(true);
            assert!(world.waits_for(1, "k"), "{later}");
            assert_eq!(text_after_recalls(world), expected, "{later}");
        }
    }
}

#[test]
fn a_restored_region_keeps_the_last_copy_of_a_key_that_was_recalled_before_it_started() {
    for (first, expected) in [("SET k a", "a"), ("HSET k f a", "f=a")] {
        let (mut world, file) = evicted_after_save(2, first, "SET other b");
        world.recall_all(1);
        world.restore(0, &file);
        assert_eq!(text_after_recalls(world), expected);
    }
}

#[test]
fn what_an_emptied_region_writes_to_an_evicted_key_is_added_to_the_copy_that_is_left() {
    for (first, line, with_copy, alone) in [
        ("SET k 1", "INCRBY k 2", "3", "2"),
        ("SADD k a", "SADD k b", "a b", "b"),
        ("SET k ab", "SETRANGE k 0 X", "Xb", "X"),
    ] {
        for (regions, expected) in [(3, with_copy), (2, alone)] {
            let (mut world, _) = evicted_after_save(regions, first, "SET other b");
            world.cut(RegionSet::default().with(region(2)));
            world.restore(0, &Copy::default());
            world.run(0, line);
            world.settle(true);
            assert_eq!(text_after_recalls(world), expected, "{line} with {regions} regions");
        }
    }
}

/// Region 2 is restored with old copies of `k` and `other`. Regions 0 and 1 have each evicted one of them, and have the other's newer value.
fn restored_beside_two_that_evict(recalling: &[u8]) -> World {
    let mut world = World::new(3);
    world.use_writers(1);
    let mut files = Vec::new();
    for value in ["a", "b"] {
        world.now_ms += 10;
        world.run(0, &format!("SET k {value}"));
        world.run(0, &format!("SET other {value}"));
        world.settle(true);
        files.push(world.site(2).primary.clone());
    }
    world.evict(0, "k");
    world.evict(1, "other");
    for at in recalling {
        world.recall_all(*at);
    }
    world.restore(2, &files[0]);
    world
}

/// These regions exchange what they have with region 2, in this order.
fn hear(world: &mut World, regions: &[u8]) {
    for from in regions {
        world.flow(*from, 2, RegionSet::default());
        world.flow(2, *from, RegionSet::default());
    }
}

fn expect_newer_values(mut world: World) {
    world.settle(true);
    assert_eq!(world.sites[&2].primary.maps.text("other"), "b");
    assert_eq!(text_after_recalls(world), "b");
}

#[test]
fn a_restart_between_two_full_resyncs_keeps_no_old_copy_of_an_evicted_key() {
    let mut world = restored_beside_two_that_evict(&[]);
    hear(&mut world, &[0, 1]);
    assert_eq!(world.resyncs().full, 1);
    let between = world.site(2).primary.clone();
    world.restore(2, &between);
    expect_newer_values(world);
}

#[test]
fn a_recall_in_a_full_resync_waits_for_the_keys_of_a_third_region_that_also_evicts() {
    for recalling in [&[0][..], &[1], &[0, 1]] {
        let mut world = restored_beside_two_that_evict(recalling);
        hear(&mut world, &[0, 1, 1, 0, 0, 1]);
        expect_newer_values(world);
    }
}

#[test]
fn a_restored_region_answers_a_recall_of_all_other_regions_with_the_last_copy() {
    let (mut world, file) = evicted_after_save(3, "SET k a", "SET other b");
    world.evict(2, "k");
    world.recall_all(1);
    world.recall_all(2);
    world.restore(0, &file);
    assert_eq!(text_after_recalls(world), "a");
}

#[test]
fn what_a_restored_region_adds_to_something_that_has_expired_by_its_old_time_is_merged() {
    for (first, later, line, expected) in [
        ("HSET k f 100; HEXPIREAT k f 50", "HPERSIST k f; HINCRBY k f 20", "HINCRBY k f 3", "f=123"),
        ("SET k 100; EXPIREAT k 50", "PERSIST k; INCRBY k 20", "INCRBY k 3", "123"),
        ("SET k ab; EXPIREAT k 50", "PERSIST k; SETRANGE k 2 c", "SETRANGE k 0 X", "Xbc"),
        ("PFADD k a; EXPIREAT k 50", "PERSIST k; PFADD k b", "PFADD k c", "#abc"),
        ("BF.ADD k a; EXPIREAT k 50", "PERSIST k; BF.ADD k b", "BF.ADD k c", "bits=#abc"),
    ] {
        let mut world = World::new(2);
        world.use_writers(1);
        run_lines(&mut world, 1, first);
        world.settle(true);
        let file = world.site(0).primary.clone();
        run_lines(&mut world, 1, later);
        world.settle(true);
        world.now_ms += 100;
        world.restore(0, &file);
        world.run(0, line);
        world.settle(true);
        assert_eq!(world.agreed().text("k"), expected, "{line}");
    }
}
