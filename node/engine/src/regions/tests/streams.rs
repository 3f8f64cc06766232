//! Streams: what single cases come to, what they cost, and random histories.
//!
//! `REGIONS_SEED` is the first seed and `REGIONS_SEEDS` their number.

use super::super::types::rule_of;
use super::super::values::Source;
use super::{World, region};
use crate::{Outcome, Rng, Session};
use proto::Slot;
use regions::{Cursor, Kind, RegionSet, SentItem};
use std::collections::BTreeSet;

/// A reply without the heads of arrays and strings.
fn words(reply: &str) -> String {
    reply.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
}

impl World {
    /// Returns the last reply. READ stands for a read of new entries by the group `g`.
    fn say(&mut self, at: usize, lines: &str) -> String {
        let lines = lines.replace("READ ", "XREADGROUP GROUP g ").replace(" >", " STREAMS s >");
        lines.split_terminator("; ").fold(String::new(), |_, line| words(&self.run(at, line)))
    }

    /// A new link brings so many records of the key `s`, each in a batch of its own, and breaks.
    fn trickle(&mut self, from: usize, to: usize, records: u64) {
        let (slot, mut sent) = (Slot::of_key(b"s"), 0);
        self.connect(from, to, slot);
        let mut cursor = Cursor::new(self.regions(to).positions(slot, region(from)).unwrap(), 2);
        self.sites[from].replicate();
        while sent < records
            && let Some((bytes, count)) = self.next_record(from, slot, &mut cursor)
        {
            let args: [&[u8]; 5] = [b"REGION", b"APPLY", b"s", &(to as u64).to_be_bytes(), &bytes];
            assert_eq!(self.runner(to).run_args(&args), "+OK\r\n");
            sent += count as u64;
        }
        self.links.remove(&(from, to, slot));
    }

    fn next_record(&self, from: usize, slot: Slot, cursor: &mut Cursor) -> Option<(Vec<u8>, usize)> {
        let (keyspace, regions) = (&*self.sites[from].primary.runner.engine.keyspace, self.regions(from));
        let (guard, mut cell, mut bytes) = (&keyspace.lock_wait(slot), regions.cell(slot), Vec::new());
        let (own, tenure) = cell.tenure();
        let (unreadable, fetched) = Default::default();
        let source = Source {
            link: Some(1),
            keyspace,
            guard,
            extras: &own.extras,
            unreadable,
            fetched,
            reader: Default::default(),
            settings: None,
        };
        let batch = own.ledger.next_batch(&source, &regions.members(), cursor, RegionSet::default(), 1)?;
        tenure.claim(&own.ledger);
        batch.encode(&mut bytes);
        Some((bytes, batch.records()))
    }

    /// What the primary of a region has for its replica.
    fn replayed(&self, at: usize) -> String {
        String::from_utf8_lossy(&self.sites[at].primary.stream.commands.lock().unwrap().concat()).into()
    }
}

/// `before` is in both regions. Then one runs `here` and the other `there`, which is later. Returns the first one's answer to `question`.
fn outcome(before: &str, here: &str, there: &str, question: &str) -> String {
    let mut world = World::new(2);
    world.say(0, before);
    world.settle(before);
    world.say(0, here);
    world.say(1, there);
    world.settle(there);
    world.say(0, question)
}

#[test]
fn ids_end_in_the_number_of_their_region() {
    let mut world = World::new(3);
    assert_eq!([0, 0, 2, 2].map(|at| world.say(at, "XADD s 0-* f v")), ["0-16", "0-32", "0-2", "0-18"]);
    assert!(world.say(1, "XADD s * f v").ends_with("-1"));
    let refusal = "-ERR With regions the server chooses the end of an id; use * or ms-*";
    assert_eq!(["XADD t 5-1 f v", "XADD t 5 f v"].map(|line| world.say(1, line)), [refusal; 2]);
    let last = format!("XADD t 5-* f v; XSETID t 5-{}; XADD t 5-* f v", u64::MAX - 1);
    assert!(world.say(1, &last).contains("equal or smaller"));
    world.settle("");
}

#[test]
fn a_setting_lets_full_ids_through() {
    let mut world = World::new(2);
    for at in 0..2 {
        world.runner(at).settings.is_region_stream_id_free = true;
        assert_eq!(world.say(at, &format!("XADD s 5-7 f {at}")), "5-7");
    }
    world.settle("");
    assert_eq!(world.say(0, "XRANGE s - +"), "5-7 f 1");
}

#[test]
fn changes_that_have_not_seen_each_other_are_merged() {
    const ONE: &str = "XADD s 1-* f a; XGROUP CREATE s g 0";
    const GOT: &str = "XADD s 1-* f a; XGROUP CREATE s g 0; READ c >";
    const ALL: &str = "XRANGE s - +";
    const LATE: &str = "XADD s 2-* f b";
    const PASSES: &str = "XADD s 3-* f c; READ c >";
    const PENDING: &str = "XPENDING s g";
    for (before, here, there, question, expected) in [
        (ONE, "XADD s 3-* f c", LATE, ALL, "1-0 f a 2-1 f b 3-0 f c"),
        ("", "XADD s 1-* f a", "XADD s 1-* f b", ALL, "1-0 f a 1-1 f b"),
        (ONE, "XDEL s 1-0 2-1", LATE, ALL, "2-1 f b"),
        (ONE, "XADD s 3-* f c; XTRIM s MINID 9", LATE, ALL, "2-1 f b"),
        (ONE, "DEL s", LATE, ALL, "2-1 f b"),
        (ONE, "DEL s", "", "EXISTS s", ":0"),
        (ONE, "", "XDEL s 1-0", "EXISTS s", ":1"),
        (ONE, PASSES, LATE, "READ c >", "s 2-1 f b"),
        (ONE, PASSES, LATE, "READ c >; READ c >", ""),
        (ONE, PASSES, "XADD s 2-* f b; READ d >", "READ c >", ""),
        (
            ONE,
            PASSES,
            LATE,
            "READ c >; XINFO GROUPS s",
            "name g consumers :1 pending :3 last-delivered-id 3-0 entries-read :3 lag :0",
        ),
        (ONE, "XADD s 3-* f c; XGROUP SETID s g $", LATE, "READ c >", "s 2-1 f b"),
        (ONE, "XADD s 3-* f c; XGROUP SETID s g 3", LATE, "READ c >", ""),
        (GOT, "XGROUP SETID s g 0", "XADD s 2-* f b; READ d >", "READ c >", "s 1-0 f a 2-1 f b"),
        (ONE, "XADD s 3-* f c; READ c NOACK >", LATE, "XTRIM s MAXLEN 0 ACKED; XRANGE s - +", "2-1 f b"),
        (ONE, PASSES, LATE, "XDELEX s ACKED IDS 1 2-1", ":2"),
        (ONE, PASSES, "", "XDELEX s ACKED IDS 1 2-1", ":-1"),
        (ONE, "READ c >", "READ d >", PENDING, ":1 1-0 1-0 d 1"),
        (ONE, "", "READ d >; XDEL s 1-0", PENDING, ":1 1-0 1-0 d 1"),
        (GOT, "", "XACK s g 1-0", PENDING, ":0"),
        (GOT, "XACK s g 1-0", "XCLAIM s g d 0 1-0", PENDING, ":1 1-0 1-0 d 1"),
        (GOT, "XGROUP DELCONSUMER s g c", "XADD s 2-* f b; READ c >", PENDING, ":1 2-1 2-1 c 1"),
        (ONE, "XGROUP DESTROY s g", "READ d >", "XINFO GROUPS s", ""),
        (ONE, "XGROUP DESTROY s g", "READ d >", "XGROUP CREATE s g 0; XPENDING s g", ":0"),
    ] {
        assert_eq!(outcome(before, here, there, question), expected, "{here} beside {there}: {question}");
    }
}

#[test]
fn a_reader_that_waits_gets_a_late_entry() {
    let mut world = World::new(2);
    world.say(0, "XADD s 3-* f c; XGROUP CREATE s g 0; READ c >");
    let line = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >";
    assert_eq!(world.runner(0).run_as(&mut Session::new(7), line), "blocked");
    world.say(1, "XADD s 2-* f b");
    world.settle("");
    assert_eq!(words(&world.runner(0).letters.0.lock().unwrap()[0].1), "s 2-1 f b");
}

#[test]
fn a_settled_read_ends_where_an_entry_may_still_arrive() {
    let mut world = World::new(2);
    world.say(0, "XADD s 1-* f a");
    world.settle("");
    world.say(1, "XADD s 2-* f b");
    // So many that the ledger has an index.
    (0..200).for_each(|_| _ = world.say(0, "XADD s 3-* f c"));
    world.flow(0, 1);
    for id in ["0", "+"] {
        assert_eq!(words(&world.run(0, &format!("XREAD SETTLED STREAMS s {id}"))), "s 1-0 f a");
    }
    let (outcome, _) = world
        .runner(0)
        .answer(&Vec::from_iter("XREAD SETTLED BLOCK 0 STREAMS s $".split(' ').map(str::as_bytes)));
    assert!(matches!(outcome, Outcome::Blocked(waiter) if waiter.runs_again));
    world.settle("");
    assert_eq!(words(&world.run(0, "XREAD SETTLED COUNT 2 STREAMS s 1-0")), "s 2-1 f b 3-0 f c");
    assert_eq!(crate::testing::run(&["XREAD SETTLED STREAMS s 0"]), "-ERR syntax error\r\n");
}

#[test]
fn a_key_that_is_named_twice_gives_each_entry_once() {
    let mut world = World::new(2);
    world.say(0, "XADD s 3-* f c; XGROUP CREATE s g 0; READ c >");
    world.say(1, "XADD s 2-* f b");
    world.settle("");
    assert_eq!(words(&world.run(0, "XREADGROUP GROUP g c STREAMS s s > >")), "s 2-1 f b");
}

#[test]
fn a_read_of_two_streams_leaves_the_one_alone_that_has_nothing() {
    let mut world = World::new(2);
    world.say(0, "XADD s 1-* f a; XGROUP CREATE s g $; XADD t 1-* f b; XGROUP CREATE t g 0");
    world.say(0, "XGROUP CREATECONSUMER s g c");
    world.settle("");
    world.say(1, "DEL s");
    assert_eq!(words(&world.run(0, "XREADGROUP GROUP g c CLAIM 9 STREAMS s t > >")), "t 1-0 f b :0 :0");
    world.settle("");
    assert_eq!(world.say(0, "EXISTS s"), ":0");
}

#[test]
fn streams_that_are_older_than_their_regions_are_merged_too() {
    let mut world = World::new(2);
    for node in world.sites.iter_mut().flat_map(|site| [&mut site.primary, &mut site.replica]) {
        for line in ["XADD s 1-5 f a", "XGROUP CREATE s g $", "XADD s 1-6 f b"] {
            node.runner.run_as(&mut Session::for_replay(), line);
        }
    }
    assert_eq!(world.say(0, "XADD s 3-* f d; READ c >"), "s 1-6 f b 3-0 f d");
    world.say(1, "XADD s 2-* f c; XDEL s 1-5");
    world.settle("");
    assert_eq!(world.say(1, "READ c >"), "s 2-1 f c");
    assert!(world.say(0, "XINFO STREAM s").contains("entries-added :4"));
}

#[test]
fn a_small_change_of_a_large_stream_sends_and_replays_little() {
    let mut world = World::new(2);
    (1..=2000).for_each(|ms| _ = world.say(0, &format!("XADD s {ms}-* f v")));
    world.say(0, "XGROUP CREATE s g 0; READ c COUNT 1000 >");
    world.settle("filling");
    world.say(0, "XADD s 3000-* f v");
    for line in [
        "XADD s 2500-* f v",
        "XADD s MAXLEN 2000 * f v",
        "XDEL s 700-0",
        "XTRIM s MINID 5",
        "READ d COUNT 1 >",
        "XACK s g 9-0",
        "XCLAIM s g d 0 10-0",
        "XNACK s g FAIL IDS 1 11-0",
        "XGROUP CREATE s h $",
        "XCFGSET s IDMP-MAXSIZE 5; XSETID s 9999999999999-0",
    ] {
        let before = world.sent_bytes;
        world.say(1, line);
        world.flow(1, 0);
        assert!((1..400).contains(&(world.sent_bytes - before)), "{line}: {}", world.sent_bytes - before);
        assert!(world.replayed(0).len() < 1500, "{line}: {}", world.replayed(0));
        world.settle(line);
    }
}

#[test]
fn what_is_no_item_of_a_stream_is_refused() {
    let entry = |last: u8| [&b"e"[..], &[0; 15], &[last]].concat();
    let is_valid = |name: &[u8], value: &[u8]| {
        let item = SentItem { kind: Kind::Collection(0), name, value: Some(value), is_counter: false };
        rule_of(storage::Kind::Stream).is_valid(&item, &Default::default())
    };
    assert!(is_valid(&entry(1), b"\x01f\x01v") && is_valid(b"g\x01g\x03", &[0; 6]));
    for (name, value) in [
        (&entry(0)[..], &b"\x01f\x01v"[..]),
        (&entry(1), b"\x01f"),
        (&entry(1), b"\x01f\x02v"),
        (b"\0", &[0; 2]),
        (b"t\x11", &[0; 6]),
        (b"t\x01", &[0xff; 60]),
        (b"g\x81\0g\x03", &[0; 6]),
        (b"g\x01g\x03", &[0, 0, 0, 0, 0, 0, 16, 1, 1]),
    ] {
        assert!(!is_valid(name, value), "{}: {}", name.escape_ascii(), value.escape_ascii());
    }
}

// G is a group, C a consumer, I an id that was given, N a small number and U a word that is used once. No command makes the group
// `g` pass an entry without a delivery.
const USUAL: &[&str] = &[
    "XADD s * f U",
    "XADD s * f U",
    "XADD s * U 1 f 2",
    "XREADGROUP GROUP G C COUNT N STREAMS s >",
    "XREADGROUP GROUP G C STREAMS s >",
    "XACK s G I I",
];
const SOMETIMES: &[&[&str]] = &[
    &["XDEL s I", "XTRIM s MINID I", "XADD s MAXLEN 40 * f U"],
    &["XTRIM s MAXLEN N", "XTRIM s MAXLEN ~ N DELREF", "XTRIM s MAXLEN N ACKED"],
    &["XDELEX s DELREF IDS 1 I", "XACKDEL s G ACKED IDS 2 I I"],
    &["XCLAIM s G C 0 I FORCE", "XAUTOCLAIM s G C 0 0 COUNT N", "XREADGROUP GROUP G C STREAMS s 0"],
    &["XNACK s G FAIL IDS 1 I", "XREADGROUP GROUP G C CLAIM 0 COUNT N STREAMS s >"],
    &["XGROUP DELCONSUMER s G C", "XGROUP CREATECONSUMER s G C", "XREADGROUP GROUP G C NOACK STREAMS s >"],
    &["XGROUP DESTROY s G", "XGROUP CREATE s G 0 MKSTREAM", "XGROUP SETID s G 0"],
    &["XGROUP CREATE s h $", "XGROUP SETID s h I ENTRIESREAD N", "XCLAIM s h C 0 I LASTID I"],
];
const REMOVALS: &[&str] = &["DEL s", "XGROUP CREATE s G 0 MKSTREAM"];
/// With these the regions only have to agree.
const WILD: &[&str] = &[
    "XSETID s I ENTRIESADDED N",
    "XSETID s I MAXDELETEDID I",
    "XADD s N-* f U",
    "COPY s {s}2 REPLACE",
    "RENAME {s}2 s",
    "PEXPIRE s N",
    "PERSIST s",
    "SET s 1",
];

struct History {
    world: World,
    rng: Rng,
    steps: Vec<String>,
    ids: Vec<String>,
    /// The words of the entries that nobody has removed, and of those that the group `g` has got.
    kept: BTreeSet<String>,
    delivered: BTreeSet<String>,
    /// The last id that a reader with SETTLED has got in any region, and the words of all its entries.
    settled: (String, BTreeSet<String>),
}

fn unique_words(reply: &str) -> BTreeSet<String> {
    reply.split_whitespace().filter(|word| word.starts_with("u.")).map(String::from).collect()
}

impl History {
    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.rng.below(all.len() as u64) as usize].clone()
    }

    fn word(&mut self, word: &str) -> String {
        match word {
            "G" => self.pick(&["g", "g", "h"]).into(),
            "C" => self.pick(&["c", "d"]).into(),
            "I" => self.pick(&Vec::from_iter(self.ids.iter().rev().take(8).cloned())),
            "N" | "N-*" => word.replace('N', self.pick(&["1", "2", "5"])),
            "U" => format!("u.{}", self.steps.len()),
            word => word.into(),
        }
    }

    fn entries(&mut self, at: usize) -> BTreeSet<String> {
        unique_words(&self.world.runner(at).run("XRANGE s - +"))
    }

    fn command(&mut self, at: usize, pattern: &str) {
        let line = pattern.split(' ').map(|word| self.word(word)).collect::<Vec<_>>().join(" ");
        let mut before = self.entries(at);
        let reply = words(&self.world.run(at, &line));
        if line.starts_with("XADD") && !reply.starts_with('-') {
            self.ids.push(reply.clone());
            self.kept.extend(unique_words(&line));
            before.extend(unique_words(&line));
        }
        if line.starts_with("XREADGROUP GROUP g") {
            self.delivered.extend(unique_words(&reply));
        }
        before.difference(&self.entries(at)).for_each(|gone| _ = self.kept.remove(gone));
        self.steps.push(format!("{line} in {at}: {reply}"));
    }

    fn read_settled(&mut self, at: usize) {
        let reply = self.world.runner(at).run(&format!("XREAD SETTLED STREAMS s {}", self.settled.0));
        let is_id = |word: &&str| word.starts_with(|c: char| c.is_ascii_digit()) && word.contains('-');
        self.settled.0 = reply.lines().rfind(is_id).unwrap_or(&self.settled.0).into();
        self.settled.1.extend(unique_words(&reply));
    }

    fn step(&mut self, commands: &[&str]) {
        let at = self.rng.below(3) as usize;
        self.read_settled(at);
        let (to, records) = ((at + 1 + self.rng.below(2) as usize) % 3, 1 + self.rng.below(6));
        let step = match self.rng.below(100) {
            0..60 => {
                let pattern = self.pick(commands);
                return self.command(at, pattern);
            }
            60..78 => format!("{at} sends to {to}: {}", self.world.flow(at, to)),
            78..93 => {
                format!("{at} sends {records} records to {to}: {:?}", self.world.trickle(at, to, records))
            }
            93..96 => format!("all agree: {:?}", self.world.settle(&self.steps.join("\n"))),
            96..98 => format!("failover in {at}: {:?}", self.world.fail_over(at)),
            _ => format!("on flash in {at}: {}", self.world.runner(at).engine.keyspace.chill_all().is_ok()),
        };
        self.steps.push(step);
    }

    fn run(&mut self) {
        let mut commands = USUAL.to_vec();
        commands.extend(SOMETIMES.iter().filter(|_| self.rng.below(3) == 0).copied().flatten());
        let kind = self.rng.below(4);
        match kind {
            0 => commands.extend(REMOVALS.iter().chain(WILD)),
            1 => commands.extend(REMOVALS),
            _ => self.world.sites[1].primary.runner.now_ms += self.rng.below(20) as i64,
        }
        // A short stream is replayed by RESTORE more often.
        (0..self.pick(&[0, 0, 60])).for_each(|_| self.command(0, USUAL[0]));
        ["XGROUP CREATE s g 0 MKSTREAM", "XGROUP CREATE s h 0"]
            .into_iter()
            .for_each(|line| self.command(0, line));
        if self.rng.below(4) > 0 {
            self.world.settle("at first");
        }
        (0..20 + self.rng.below(100)).for_each(|_| self.step(&commands));
        self.world.settle(&self.steps.join("\n"));
        if kind > 0 {
            self.check_entries();
        }
    }

    fn check_entries(&mut self) {
        let at = self.rng.below(3) as usize;
        self.command(at, "XGROUP CREATE s g 0 MKSTREAM");
        self.command(at, "XREADGROUP GROUP g c STREAMS s >");
        let steps = self.steps.join("\n");
        assert_eq!(self.entries(at), self.kept, "{steps}");
        assert_eq!(self.kept.difference(&self.delivered).next(), None, "{steps}");
        self.read_settled(at);
        assert_eq!(self.kept.difference(&self.settled.1).next(), None, "{steps}");
        self.world.settle(&steps);
        assert_eq!(self.world.say((at + 1) % 3, "READ c >"), "", "{steps}");
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn no_entry_is_lost_or_passed_over_in_any_history() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first: u64 = number("REGIONS_SEED", 0);
    for seed in first..first + number("REGIONS_SEEDS", 300) {
        let mut history = History {
            world: World::new(3),
            rng: Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) << 1),
            steps: vec![format!("REGIONS_SEED={seed} REGIONS_SEEDS=1")],
            ids: vec!["1-1".into()],
            kept: BTreeSet::new(),
            delivered: BTreeSet::new(),
            settled: ("0".into(), BTreeSet::new()),
        };
        history.run();
        assert_eq!(history.world.unsettled(), 0, "REGIONS_SEED={seed}");
    }
}
