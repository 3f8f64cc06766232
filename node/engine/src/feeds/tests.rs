use super::{Definition, Feeds, Pattern};
use crate::commands::stream::changes::APPLY;
use crate::keys::touched::{OTHER_TYPES, Words, filled, tokens};
use crate::settings::{EvictionPolicy, notify};
use crate::slot_state::{SlotState, piece};
use crate::spec::{Command, Handler, flag};
use crate::testing::Runner;
use crate::{Feed, Outcome, Rng, Session, Table, Unit};
use changes::{Batch, Piece, Room};
use proto::Slot;
use proto::resp::{Value, arguments, decode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

static CHANGES: Command =
    Command { name: "changes", arity: -2, run: Handler::Container, subcommands: &[APPLY], ..Command::BASE };

/// The feeds of a primary, and those of a replica that gets its pieces.
#[derive(Default)]
struct Shard {
    primary: Feeds,
    replica: Feeds,
}

impl Feed for Shard {
    fn is_attached(&self) -> bool {
        true
    }
    fn append(&self, _slot: Option<Slot>, unit: &Unit) -> u64 {
        for (_, command) in unit.ops() {
            if let Some(piece) = piece::of_command(&arguments(command).unwrap()) {
                self.replica.take_piece(piece).unwrap();
            }
        }
        0
    }
    fn slot_state(&self) -> SlotState<'_> {
        SlotState { regions: None, feeds: Some(&self.primary) }
    }
}

struct Node {
    runner: Runner,
    shard: Arc<Shard>,
    begun_ms: i64,
}

fn with_values(name: &str, value_bytes_max: usize) -> Definition {
    Definition { value_bytes_max, ..Definition::new(name.as_bytes()) }
}

impl Node {
    fn new(definitions: &[Definition], buffer_bytes: usize) -> Node {
        let runner = Runner::with_table(Table::new(crate::commands::all().chain([&CHANGES])));
        let (mut runner, shard) = (runner.storing_on(&storage::MemDisk::new()), Arc::<Shard>::default());
        shard.primary.define(definitions.to_vec(), buffer_bytes);
        runner.engine.feed = shard.clone();
        Node { begun_ms: runner.now_ms, runner, shard }
    }

    fn plain() -> Node {
        Node::new(&[with_values("feed", 20)], 1 << 20)
    }

    /// Sends what waits for a feed, as the replica has it, and twice. Returns the reply.
    fn deliver(&mut self, index: usize) -> String {
        let feed = self.shard.primary.catalogue().feeds[index].clone();
        let (copy, mut batch, mut ends) =
            (self.shard.replica.open(&feed.id), Batch::head(&feed.id, 0), Vec::new());
        assert_eq!(copy.waiting_bytes(), feed.waiting_bytes());
        for slot in copy.waiting_slots() {
            copy.read_outbox(slot, |outbox| {
                let section = outbox.first_section(slot, &mut Room { bytes: usize::MAX, entries: u64::MAX });
                section.write(&mut batch);
                ends.push((slot, section.last.number));
            });
        }
        let (first, rest) = batch.split_at(3);
        self.runner.run_args(&[b"CHANGES", b"APPLY", &feed.id.name, first, rest]);
        let reply = self.runner.run_args(&[b"CHANGES", b"APPLY", &feed.id.name, &batch]);
        ends.iter().for_each(|(slot, _)| assert_eq!(copy.position(*slot), feed.position(*slot)));
        if !reply.starts_with('-') {
            self.shard.primary.commit(&self.runner.engine, &feed, &Piece::Delivered(ends));
        }
        reply
    }

    /// The new entries of a feed, each without its database, slot, number and time.
    fn entries(&mut self, index: usize) -> Vec<String> {
        assert_eq!(self.deliver(index), "+OK\r\n");
        let name = self.shard.primary.catalogue().feeds[index].id.name.clone();
        let (all, _) = decode(&self.runner.answer(&[b"XRANGE", &name, b"-", b"+"]).1).unwrap().unwrap();
        self.runner.run_args(&[b"DEL", &name]);
        self.shown(&all)
    }

    /// The next entries of a group of `feed`, which count as acknowledged.
    fn read(&mut self, group: &str, count: usize) -> Vec<String> {
        let line = format!("XREADGROUP GROUP {group} me COUNT {count} NOACK STREAMS feed >");
        let (reply, _) = decode(self.runner.run(&line).as_bytes()).unwrap().unwrap();
        reply.as_list().map_or(Vec::new(), |streams| self.shown(&streams[0].as_list().unwrap()[1]))
    }

    /// Writes, and does what the sender does after that.
    fn write(&mut self, line: &str, times: usize) {
        for _ in 0..times {
            let reply = self.runner.run(line);
            assert!(!reply.starts_with('-'), "{reply}");
        }
        self.runner.look_at_streams();
        assert_eq!(self.deliver(0), "+OK\r\n");
    }

    fn shown(&self, all: &Value) -> Vec<String> {
        let text = |word: &Value| String::from_utf8_lossy(word.as_bytes().unwrap()).into_owned();
        let field = |pair: &[Value]| match &*text(&pair[0]) {
            "slot" if text(&pair[1]) == "-1" => Some("all".into()),
            "db" | "slot" | "n" | "at" => None,
            "expires" => Some(format!("expires=+{}", text(&pair[1]).parse::<i64>().unwrap() - self.begun_ms)),
            "event" | "key" | "type" | "value" => Some(text(&pair[1])),
            name => Some(format!("{name}={}", text(&pair[1]))),
        };
        let entry = |entry: &Value| {
            Vec::from_iter(entry.as_list().unwrap()[1].as_list().unwrap().chunks(2).filter_map(field))
                .join(" ")
        };
        all.as_list().unwrap().iter().map(entry).collect()
    }

    fn told(&mut self, lines: &str) -> String {
        for line in lines.split("; ") {
            let reply = self.runner.run(line);
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
        self.entries(0).join(", ")
    }

    fn digests(&self) -> BTreeMap<String, (storage::digest::Digest, Option<i64>)> {
        let (keyspace, mut all) = (&self.runner.engine.keyspace, BTreeMap::new());
        for slot in keyspace.occupied(0, Slot::default()) {
            let mut note = |entry: storage::Entry<'_>| {
                let digest = storage::digest::Digest::of_value(entry.value(), None, 0);
                all.insert(String::from_utf8_lossy(entry.key()).into(), (digest, entry.expire_ms()));
            };
            let mut cursor = keyspace.lock_wait(slot).db(0).scan(0, &mut note);
            while cursor != 0 {
                cursor = keyspace.lock_wait(slot).db(0).scan(cursor, &mut note);
            }
        }
        all
    }
}

#[test]
fn an_entry_shows_what_its_command_has_left() {
    for (lines, expected) in [
        ("SET a 1; INCR a; GET a; DEL a; DEL a", "set a string 1, incrby a string 2, del a string 2"),
        ("MULTI; SET a 1; APPEND a 2; EXEC", "set a string 1, append a string 12"),
        (r#"EVAL "redis.call('SET','a',1) redis.call('GETDEL','a')" 1 a"#, "set a string 1, del a string 1"),
        ("HSET h f 1; HSET h g 2; UNLINK h", "hset h hash .f=1, hset h hash .f=1 .g=2, del h hash .f=1 .g=2"),
        ("HSET h f 1; HDEL h f", "hset h hash .f=1, hdel h none, del h hash .f=1"),
        ("SET a 1; RENAME a {a}b", "set a string 1, rename_from a none, rename_to {a}b string 1"),
        ("SET a 1; MOVE a 1", "set a string 1, move_from a none"),
        ("SET a 1; PEXPIREAT a 1", "set a string 1, del a string 1"),
        ("JSON.SET j $ [1]; JSON.DEL j", "json.set j ReJSON-RL [1], json.del j none, del j ReJSON-RL [1]"),
        ("RPUSH l 1", "rpush l list omitted=type"),
        ("SET a 123456789012345678901", "set a string omitted=size"),
        ("HSET h 1234567890 12345678901", "hset h hash omitted=size"),
        ("BF.ADD b 1; BF.ADD b 1", "bf.add b MBbloom-- omitted=type"),
        ("SET a 1; FLUSHDB; FLUSHALL", "set a string 1, flush"),
        ("SET a 1; SWAPDB 0 1; SWAPDB 0 1; SWAPDB 0 0", "set a string 1, flush, flush"),
        (
            "XADD x 1 f v; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >; XACK x g 1; XACK x g 1",
            "xadd x stream omitted=type, xgroup-create x stream omitted=type, xgroup-createconsumer x stream omitted=type, xack x stream omitted=type",
        ),
        ("XGROUP CREATE feed g 0 MKSTREAM", ""),
    ] {
        assert_eq!(Node::plain().told(lines), expected, "{lines}");
    }
}

#[test]
fn a_key_that_expires_or_is_evicted_brings_its_last_value() {
    let mut node = Node::plain();
    node.told("SET a 1 PX 10; HSET {a}b f 2; PEXPIRE {a}b 10; SET {a}c 3");
    node.runner.now_ms += 20;
    assert_eq!(node.told("BF.ADD a 1"), "expired a expires=+10 string 1, bf.add a MBbloom-- omitted=type");
    assert_eq!(node.runner.expire_cycle(), 1);
    node.runner.all(&["DEL a", "XADD feed 1 event spared"]);
    (node.runner.settings.maxmemory, node.runner.settings.maxmemory_policy) = (1, EvictionPolicy::AllKeysLru);
    _ = node.runner.make_room();
    node.runner.settings.maxmemory = 0;
    assert_eq!(
        node.entries(0),
        [
            "spared",
            "expired {a}b expires=+10 hash .f=2",
            "del a MBbloom-- omitted=type",
            "evicted {a}c string 3"
        ]
    );
}

#[test]
fn a_key_that_is_replaced_after_its_time_has_expired_first() {
    for line in ["SET a 2", "SET a 2 KEEPTTL", "SETEX a 9 2", "MSET a 2", "RENAME {a}b a", "BITOP OR a {a}b"]
    {
        let mut node = Node::plain();
        node.told("SET a 1 PX 10; SET {a}b 2");
        node.runner.settings.notify_keyspace_events = notify::KEYEVENT | notify::EXPIRED;
        node.runner.now_ms += 20;
        let told = node.told(line);
        assert!(told.starts_with("expired a expires=+10 string 1, "), "{line}: {told}");
        assert!(told.replace(" expires=+9020", "").ends_with(" a string 2"), "{line}: {told}");
        assert_eq!(node.runner.published(), ["__keyevent@0__:expired a"], "{line}");
    }
}

#[test]
fn an_entry_has_the_expiry_time_of_a_key_that_has_one() {
    let mut node =
        Node::new(&[with_values("feed", 20), with_values("small", 1), with_values("bare", 0)], 1 << 20);
    assert_eq!(
        node.told("SET a 12 PX 50; PEXPIRE a 70; PERSIST a"),
        "set a expires=+50 string 12, expire a expires=+50 string 12, expire a expires=+70 string 12, persist a string 12"
    );
    assert_eq!(
        node.entries(1)[2..],
        ["expire a expires=+70 string omitted=size", "persist a string omitted=size"]
    );
    assert_eq!(node.entries(2)[2..], ["expire a expires=+70", "persist a"]);
}

#[test]
fn a_hash_whose_last_fields_expire_brings_them() {
    let mut node = Node::plain();
    node.told("HSET h f 1; HPEXPIRE h 10 FIELDS 1 f");
    node.runner.now_ms += 20;
    node.runner.expire_cycle();
    assert_eq!(node.entries(0), ["hexpired h none", "del h hash .f=1"]);
}

#[test]
fn a_value_on_flash_is_not_read_and_a_stream_there_is() {
    let mut node = Node::plain();
    node.runner.run("SET a 1234567890123456");
    node.deliver(0);
    node.runner.engine.keyspace.chill_all().unwrap();
    assert_eq!(node.told("DEL a"), "set a string 1234567890123456, del a string omitted=flash");
}

#[test]
fn what_a_waiting_client_takes_has_an_entry() {
    let mut node = Node::new(&[with_values("feed", 0)], 1 << 20);
    let own = std::mem::replace(&mut node.runner.session, Session::new(7));
    let _waiter = node.runner.answer(&[b"BLPOP", b"l", b"0"]);
    node.runner.session = own;
    assert_eq!(node.told("RPUSH l 1"), "rpush l, lpop l, del l");
}

#[test]
fn each_feed_has_its_own_keys_events_and_size() {
    let patterns = vec![Pattern::new(b"{a}?"), Pattern::new(b"b*")];
    let narrow = Definition { patterns, classes: notify::NEW | notify::GENERIC, ..with_values("narrow", 1) };
    let mut node = Node::new(&[with_values("feed", 20), narrow], 1 << 20);
    assert_eq!(
        node.told("SET {a}1 12; SET {a}12 1; DEL {a}1"),
        "set {a}1 string 12, set {a}12 string 1, del {a}1 string 12"
    );
    assert_eq!(node.entries(1), ["new {a}1 string omitted=size", "del {a}1 string omitted=size"]);
    assert_eq!((node.entries(0), node.runner.published()), (vec![], vec![]));
}

#[test]
fn a_replayed_write_makes_no_entry() {
    let mut node = Node::plain();
    assert_eq!(node.runner.run_as(&mut Session::for_replay(), "SET a 1"), "+OK\r\n");
    assert_eq!(node.told("INCR a"), "incrby a string 2");
}

#[test]
fn a_stuck_feed_tells_its_loss_and_costs_the_others_nothing() {
    let mut node = Node::new(&[with_values("feed", 20), with_values("stuck", 20)], 1000);
    node.runner.run("SET stuck 1");
    for count in 1..=100 {
        assert_eq!(node.told("INCR a"), format!("incrby a string {count}"));
    }
    assert!(node.deliver(1).starts_with("-WRONGTYPE"));
    assert!((700..=1000).contains(&node.shard.primary.catalogue().waiting_bytes()));
    node.runner.run("DEL stuck");
    let entries = node.entries(1);
    assert_eq!(entries.last(), Some(&format!("gap lost={}", 101 - entries.len())));
}

/// What each run of entries has: a value, none, or a loss.
fn kinds(entries: &[String]) -> Vec<&str> {
    let kind =
        |entry: &String| ["omitted", "gap"].into_iter().find(|word| entry.contains(word)).unwrap_or("value");
    let mut kinds = Vec::from_iter(entries.iter().map(kind));
    kinds.dedup();
    kinds
}

#[test]
fn a_full_buffer_omits_values_before_it_drops_entries() {
    let mut node = Node::new(&[with_values("feed", 1000)], 10_000);
    node.runner.all(&[&*format!("SET a {:x>1000}", 1); 100]);
    let entries = node.entries(0);
    assert_eq!(
        (kinds(&entries), &*entries[7]),
        (vec!["value", "omitted", "gap"], "set a string omitted=memory")
    );
}

#[test]
fn a_write_whose_values_are_larger_than_the_buffer_keeps_its_entries() {
    let mut node = Node::new(&[with_values("feed", 1000)], 10_000);
    let keys = Vec::from_iter((0..40).map(|number| format!("{{a}}{number}")));
    let pairs = String::from_iter(keys.iter().map(|key| format!(" {key} {:x>1000}", 1)));
    for line in [format!("MSET{pairs}"), format!("DEL {}", keys.join(" "))] {
        node.runner.run(&line);
        let entries = node.entries(0);
        assert_eq!((entries.len(), kinds(&entries)), (40, vec!["omitted"]));
    }
}

/// 200 keys of 1 kB that have expired, with a buffer for a tenth of them.
fn before_mass_expiry(prefix: &str) -> Node {
    let mut node = Node::new(&[Definition { classes: notify::EXPIRED, ..with_values("feed", 1000) }], 20_000);
    (0..200).for_each(|number| _ = node.runner.run(&format!("SET {prefix}{number} {number:x>1000} PX 10")));
    node.runner.now_ms += 20;
    node
}

#[test]
fn a_mass_expiry_waits_for_the_delivery_of_its_entries() {
    for prefix in ["apart", "{together}"] {
        let (mut node, mut entries) = (before_mass_expiry(prefix), Vec::new());
        while node.runner.expire_cycle() > 0 {
            node.runner.now_ms += 10_000;
            assert_eq!(node.runner.expire_cycle(), 0);
            entries.extend(node.entries(0));
        }
        assert_eq!((entries.len(), kinds(&entries)), (200, vec!["value"]), "{prefix}");
    }
}

#[test]
fn expiry_waits_neither_for_ever_nor_when_writes_need_the_memory() {
    let changes: [fn(&mut Runner); 2] =
        [|runner| runner.now_ms += 30_000, |runner| runner.settings.maxmemory = 1];
    for change in changes {
        let mut node = before_mass_expiry("key");
        let removed = node.runner.expire_cycle();
        assert_eq!((removed < 10, node.runner.expire_cycle()), (true, 0));
        change(&mut node.runner);
        assert_eq!(node.runner.expire_cycle(), 200 - removed);
    }
}

#[test]
fn a_transaction_that_is_larger_than_the_buffer_is_lost_whole() {
    let mut node = Node::new(&[with_values("feed", 20)], 1000);
    assert_eq!(
        node.told(&format!("MULTI; {}EXEC; INCR a", "INCR a; ".repeat(100))),
        "gap lost=100, incrby a string 101"
    );
}

#[test]
fn entries_that_are_trimmed_unread_are_counted() {
    let mut node = Node::new(&[Definition { maxlen: 3, ..with_values("feed", 0) }], 1 << 20);
    node.runner.all(&["XGROUP CREATE feed g 0 MKSTREAM", "INCR a", "INCR a"]);
    node.deliver(0);
    node.runner.run("XREADGROUP GROUP g c STREAMS feed >");
    node.runner.all(&["INCR a"; 8]);
    assert_eq!(node.entries(0), ["incrby a", "incrby a", "incrby a", "gap all lost=-1 group=g"]);
    assert_eq!(node.shard.primary.catalogue().feeds[0].tally.trimmed.load(Relaxed), 5);
}

fn with_groups(definition: Definition, groups: &[&str]) -> Node {
    let mut node = Node::new(&[definition], 16 << 20);
    groups.iter().for_each(|group| _ = node.runner.run(&format!("XGROUP CREATE feed {group} 0 MKSTREAM")));
    node
}

#[test]
fn a_group_that_is_away_gets_one_gap_before_all_that_is_left() {
    let (mut node, mut seen) =
        (with_groups(Definition { maxlen: 3, ..with_values("feed", 9) }, &["away", "near"]), Vec::new());
    for _ in 0..20 {
        node.write("INCR a", 2);
        seen.extend(node.read("near", 10));
    }
    assert_eq!(seen.len(), 41);
    assert_eq!(
        Vec::from_iter(seen.iter().filter(|entry| entry.starts_with("gap"))),
        ["gap all lost=-1 group=away"]
    );
    assert_eq!(
        node.read("away", 10),
        ["gap all lost=-1 group=away", "incrby a string 38", "incrby a string 39", "incrby a string 40"]
    );
}

#[test]
fn each_loss_of_a_slow_group_has_a_gap_behind_it_or_in_its_place() {
    for seed in 0..50 {
        let mut node = with_groups(Definition { maxlen: 5, ..with_values("feed", 9) }, &["slow"]);
        let (mut rng, mut seen) = (Rng::new(seed), Vec::new());
        for _ in 0..40 {
            node.write("INCR a", rng.below(5) as usize);
            seen.extend(node.read("slow", 1 + rng.below(3) as usize));
        }
        seen.extend(node.read("slow", 100));
        let (mut last, mut follows_gap, mut is_untold) = (0, false, false);
        for entry in &seen {
            let Some(number) = entry.strip_prefix("incrby a string ") else {
                (follows_gap, is_untold) = (true, false);
                continue;
            };
            is_untold |= number != (last + 1).to_string() && !follows_gap;
            (last, follows_gap) = (number.parse().unwrap(), false);
        }
        assert!(!is_untold, "seed {seed}: {seen:?}");
    }
}

/// With 16 MiB of `maxmemory`, of which keys take more than half. Returns a write with a value of 10 kB too.
fn short_of_memory(maxlen: usize, groups: &[&str]) -> (Node, String) {
    let patterns = vec![Pattern::new(b"a")];
    let mut node = with_groups(Definition { maxlen, patterns, ..with_values("feed", 20_000) }, groups);
    node.runner.settings.maxmemory = 16 << 20;
    node.runner.beside_bytes = 10 << 20;
    (node, format!("SET a {}", "x".repeat(10_000)))
}

#[test]
fn acknowledged_entries_give_way_first() {
    let (mut node, line) = short_of_memory(100_000, &["g"]);
    node.write(&line, 1);
    node.runner.run("XREADGROUP GROUP g stuck STREAMS feed >");
    for _ in 0..50 {
        node.write(&line, 20);
        let entries = node.read("g", 100);
        assert_eq!((entries.len(), kinds(&entries)), (20, vec!["value"]));
    }
    assert!(node.runner.engine.keyspace.used_bytes() < 3 << 20);
    assert!(node.runner.run("XREADGROUP GROUP g stuck STREAMS feed 0").len() > 10_000);
}

#[test]
fn values_give_way_before_unread_entries_and_those_before_writes() {
    for (maxlen, groups) in [(100_000, &["g"][..]), (0, &[])] {
        let (mut node, line) = short_of_memory(maxlen, groups);
        (0..50).for_each(|_| node.write(&line, 20));
        assert_eq!(node.runner.run("XLEN feed"), ":1000\r\n");
        node.runner.beside_bytes = 14 << 20;
        assert!(node.runner.engine.keyspace.used_bytes() > 2 << 20);
        assert_eq!(node.runner.run("SET b 1"), "+OK\r\n");
        assert_eq!(node.runner.look_at_streams(), 1);
        assert_eq!(kinds(&node.entries(0)), ["value", "omitted", "gap"]);
    }
}

#[test]
fn a_group_that_never_acknowledges_gets_a_gap_and_fills_no_memory() {
    let (mut node, _) = short_of_memory(1_000_000, &["g"]);
    let mut has_gap = false;
    for _ in 0..100 {
        node.write("INCR a", 1000);
        has_gap |= node.runner.run("XREADGROUP GROUP g stuck STREAMS feed >").contains("gap");
    }
    assert!(has_gap && node.runner.engine.keyspace.used_bytes() < 5 << 20);
}

#[test]
fn a_full_server_refuses_writes_and_still_delivers_entries() {
    let (mut node, line) = short_of_memory(100_000, &["g"]);
    node.write(&line, 1);
    node.runner.beside_bytes = 16 << 20;
    assert!(node.runner.run(&line).starts_with("-OOM"));
    node.write("DEL a", 1);
    assert_eq!(node.read("g", 10).len(), 2);
}

#[test]
fn a_stream_that_has_come_without_its_positions_gets_one_gap() {
    let mut node = Node::plain();
    node.runner.run("XGROUP CREATE feed g 0 MKSTREAM");
    assert_eq!(node.runner.look_at_streams(), 0);
    node.write("INCR a", 1);
    assert_eq!(node.runner.look_at_streams(), 0);
    node.shard.primary.replace(None);
    node.shard.replica.replace(None);
    assert_eq!(node.runner.look_at_streams(), 1);
    node.write("DBSIZE", 1);
    assert_eq!(node.runner.look_at_streams(), 0);
    assert_eq!(node.told("INCR a"), "incrby a string 1, gap all lost=-1, incrby a string 2");
}

#[test]
fn an_interruption_gives_one_gap_with_a_write_or_without() {
    let mut node = Node::plain();
    node.shard.primary.interrupt();
    assert_eq!(node.told("INCR a; INCR a"), "gap all lost=-1, incrby a string 1, incrby a string 2");
    node.shard.primary.interrupt();
    (0..2).for_each(|_| _ = node.runner.look_at_streams());
    assert_eq!(node.entries(0), ["gap all lost=-1"]);
}

#[test]
fn a_full_buffer_drops_no_gap_for_all_slots() {
    let mut node = Node::new(&[with_values("feed", 20)], 1000);
    node.shard.primary.interrupt();
    assert_eq!(
        node.told(&format!("MULTI; {}EXEC; INCR a", "INCR a; ".repeat(100))),
        "gap all lost=-1, gap lost=100, incrby a string 101"
    );
}

#[test]
fn a_stream_leaves_a_cache_room_for_its_keys() {
    let mut node = Node::new(&[with_values("feed", 2000)], 1 << 20);
    (node.runner.settings.maxmemory, node.runner.settings.maxmemory_policy) =
        (4 << 20, EvictionPolicy::AllKeysLru);
    for number in 0..6000 {
        assert_eq!(node.runner.run(&format!("SET {{a}}{number} {number:x>1000}")), "+OK\r\n");
        if number % 100 == 0 {
            node.write("DBSIZE", 1);
        }
    }
    assert!(node.runner.engine.keyspace.len(0) > 500);
}

#[test]
fn every_key_that_a_command_of_the_table_changes_has_an_entry() {
    let (mut node, mut changes) = (Node::plain(), 0);
    let table = Runner::hot().engine.table;
    let writes = table
        .specs()
        .iter()
        .filter(|spec| spec.has(flag::WRITE | flag::MAY_REPLICATE) && !spec.has(flag::WHOLE_DB));
    for spec in writes.filter(|spec| matches!(spec.command.run, Handler::Keys(_))) {
        let mut words = Words { rng: Rng::new(5 + spec.id as u64), options: Vec::new() };
        tokens(spec.command.args, &mut words.options);
        let own = OTHER_TYPES.iter().find(|(prefix, _)| spec.full_name.starts_with(prefix));
        for number in 0..60 {
            if number % 10 == 0 {
                node.runner.run("FLUSHALL");
                node.runner = filled(node.runner, &[], &mut Rng::new(1));
                own.iter()
                    .flat_map(|(_, lines)| lines.split("; "))
                    .for_each(|line| _ = node.runner.run(line));
                node.entries(0);
            }
            let mut line = words.command(spec);
            let keys =
                spec.key_positions(&Vec::from_iter(line.iter().map(String::as_bytes))).unwrap_or_default();
            if let Some(key) =
                keys.first().and_then(|at| line.get_mut(*at)).filter(|_| own.is_some() && number % 2 == 0)
            {
                *key = "own".into();
            }
            let before = node.digests();
            node.runner.session.never_waits = true;
            assert!(matches!(
                node.runner.answer(&Vec::from_iter(line.iter().map(String::as_bytes))).0,
                Outcome::Done
            ));
            let (after, entries) = (node.digests(), node.entries(0));
            for key in before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key)) {
                let last = entries.iter().rfind(|entry| entry.split(' ').nth(1) == Some(key));
                let is_gone =
                    last.map(|entry| entry.starts_with("del ") || entry.split(' ').nth(2) == Some("none"));
                assert_eq!(is_gone, Some(!after.contains_key(key)), "{line:?} changes {key}: {entries:?}");
                changes += 1;
            }
        }
    }
    assert!(changes > 2000, "{changes}");
}
