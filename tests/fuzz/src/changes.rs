//! Batches and pieces of change feeds: an error that changes nothing, or a state that can be saved, sent and written to.

use ::changes::{Batch, Room};
use engine::commands::stream::changes::APPLY;
use engine::feeds::{Definition, Feeds};
use engine::slot_state::SlotState;
use engine::spec::{Command, Handler};
use engine::testing::Runner;
use engine::{Feed, Table, Unit};
use proto::Slot;
use std::sync::Arc;

static CHANGES: Command = Command { name: "changes", arity: -2, run: Handler::Container, subcommands: &[APPLY], ..Command::BASE };

#[derive(Default)]
struct WithFeeds(Feeds);

impl Feed for WithFeeds {
    fn is_attached(&self) -> bool {
        true
    }
    fn append(&self, _slot: Option<Slot>, _unit: &Unit) -> u64 {
        0
    }
    fn slot_state(&self) -> SlotState<'_> {
        SlotState { regions: None, feeds: Some(&self.0) }
    }
}

/// The input is tried as a batch and as a piece, for the feed `s`. The corpus is about the slot of the key `a`.
pub fn run(input: &[u8]) {
    let (mut runner, node) = (Runner::with_table(Table::new(engine::commands::all().chain([&CHANGES]))), Arc::<WithFeeds>::default());
    node.0.define(vec![Definition { value_bytes_max: 100, maxlen: 3, ..Definition::new(b"s") }], 1 << 20);
    runner.engine.feed = node.clone();
    runner.run("SET a 1");
    let slots = [b"a", b"s"].map(|key| Slot::of_key(key));
    let saved = |node: &WithFeeds| Vec::from_iter(node.slot_state().snapshot(&slots).map(|(_, piece)| piece));
    let before = saved(&node);
    let is_no_batch = runner.run_args(&[b"CHANGES", b"APPLY", b"s", input]).starts_with('-');
    if is_no_batch && node.slot_state().take_piece(input, false).is_err() {
        assert_eq!((saved(&node), runner.run("EXISTS s")), (before, ":0\r\n".into()));
    }
    let copy = WithFeeds::default();
    saved(&node).iter().for_each(|piece| copy.slot_state().take_piece(piece, false).expect("it was written here"));
    assert_eq!(saved(&copy), saved(&node));
    let feed = node.0.catalogue().feeds[0].clone();
    let (mut batch, mut room) = (Batch::head(&feed.id, 0), Room { bytes: 1000, entries: 10 });
    feed.waiting_slots().for_each(|slot| feed.read_outbox(slot, |outbox| outbox.first_section(slot, &mut room).write(&mut batch)));
    assert_eq!(runner.run_args(&[b"CHANGES", b"APPLY", b"s", &batch]), "+OK\r\n");
    assert_eq!(runner.run("SET a 2"), "+OK\r\n");
}
