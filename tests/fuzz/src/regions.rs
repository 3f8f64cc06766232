//! What another region sends, and what a stream or a file holds for regions: an error, or a state with which everything goes on.

use engine::regions::send::{Progress, next_batch};
use engine::regions::{APPLY, Regions, SlotSet, piece};
use engine::spec::{Command, Handler};
use engine::testing::Runner;
use engine::{Feed, Table, Unit};
use proto::Slot;
use regions::{Positions, Region, Registry};
use std::sync::Arc;

static REGION: Command = Command { name: "region", arity: -2, run: Handler::Container, subcommands: &[APPLY], ..Command::BASE };

/// A key of each type, and a change of each. All are of one slot.
const VALUES: &[&str] = &[
    "SET {a}s 1 EX 100", "INCR {a}s", "HSET {a}h f 1 g 2", "HINCRBY {a}h f 2", "HPEXPIRE {a}h 5000 FIELDS 1 g", "SADD {a}e m n",
    "SREM {a}e m", "ZADD {a}z 1 m", "ZINCRBY {a}z 0.5 m", "RPUSH {a}l a b c", "LINSERT {a}l AFTER a x", "LPOP {a}l", "PFADD {a}p m",
    "SETBIT {a}t 9 1", "XADD {a}x * f v", "XGROUP CREATE {a}x g 0", "XREADGROUP GROUP g c STREAMS {a}x >", "ARSET {a}r 3 v",
    r#"JSON.SET {a}j $ '{"a":{"b":[1]}}'"#, "VADD {a}v VALUES 2 1 2 m", "BF.ADD {a}b m", "CMS.INITBYDIM {a}c 2 1", "RENAME {a}e {a}d",
];

#[derive(Default)]
struct InRegion(Regions);

impl Feed for InRegion {
    fn is_attached(&self) -> bool {
        true
    }
    fn append(&self, _slot: Option<Slot>, _unit: &Unit) -> u64 {
        0
    }
    fn regions(&self) -> Option<&Regions> {
        Some(&self.0)
    }
}

/// Of the sender, the receiver, or a copy of the sender. Each is used again, since a new table of all slots takes milliseconds.
fn emptied(number: u8) -> Arc<InRegion> {
    thread_local! {
        static FEEDS: [Arc<InRegion>; 3] = Default::default();
    }
    let feed = FEEDS.with(|feeds| feeds[usize::from(number)].clone());
    feed.0.set_registry(None);
    feed.0.replace_ledgers(None);
    // The first write of a slot takes another path than later ones.
    (0..2).filter_map(Region::new).for_each(|region| feed.0.take_written(region, &SlotSet::all(), &mut SlotSet::default()));
    feed
}

fn node(number: u8, lines: &[&str]) -> (Runner, Arc<InRegion>) {
    let (mut runner, feed) = (Runner::with_table(Table::new(engine::commands::all().chain([&REGION]))), emptied(number));
    feed.0.set_registry(Registry::from_text(&format!("region:0 0 eu\nregion:1 1 us\nregion:self 1 {number} online")));
    runner.engine.feed = feed.clone();
    lines.iter().for_each(|line| _ = runner.run(line));
    (runner, feed)
}

fn first_batch((runner, feed): &(Runner, Arc<InRegion>)) -> Vec<u8> {
    let (guard, mut bytes) = (runner.engine.keyspace.lock_wait(Slot::of_key(b"a")), Vec::new());
    let batch = next_batch(&runner.engine, &feed.0, &guard, &mut Progress::new(Positions::default()), 1, Default::default());
    batch.into_iter().flatten().for_each(|batch| batch.encode(&mut bytes));
    bytes
}

/// The first byte chooses some commands. The rest are changes of their batch and of their ledger, four bytes each, and are tried as
/// they are too.
pub fn run(input: &[u8]) {
    let Some((first, edits)) = input.split_first() else { return };
    let start = usize::from(*first) % VALUES.len();
    let lines = &VALUES[start..VALUES.len().min(start + 4)];
    let changed = |mut bytes: Vec<u8>| {
        for edit in edits.as_chunks::<4>().0.iter().take(3) {
            let at = usize::from(u16::from_le_bytes([edit[0], edit[1]])) % bytes.len().max(1);
            bytes.get_mut(at).into_iter().for_each(|byte| *byte = *byte & edit[2] ^ edit[3]);
        }
        bytes
    };
    let (sender, mut receiver) = (node(0, lines), node(1, if *first < 128 { lines } else { &[] }));
    let batch = first_batch(&sender);
    for mut bytes in [changed(batch[..batch.len().saturating_sub(4)].to_vec()), edits.to_vec()] {
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        receiver.0.run_args(&[b"REGION", b"APPLY", b"a", &1u64.to_be_bytes(), &bytes]);
    }
    lines.iter().for_each(|line| _ = receiver.0.run(line));
    first_batch(&receiver);

    _ = (Positions::decode(edits), str::from_utf8(edits).map(Registry::from_text));
    for piece in piece::of_ledgers(sender.1.0.ledgers([Slot::of_key(b"a")].into_iter()), None).map(changed).chain([edits.to_vec()]) {
        let copy = &emptied(2).0;
        if copy.take_piece(&piece, false).is_ok() {
            let ledgers = copy.ledgers(piece::slot_of(&piece).into_iter());
            piece::of_ledgers(ledgers, None).for_each(|again| copy.take_piece(&again, false).expect("it was written here"));
        }
    }
}
