//! What the engine's writes need for continuous backup: a flush gets a stamp of its own (B1), and the parts of a transaction over several
//! shards get one together (B4).

use crate::backup::state::BackupState;
use backup::mark::Mark;
use engine::feeds::Feeds;
use engine::regions::Regions;
use engine::slot_state::SlotState;
use engine::{Cause, Unit};
use proto::Slot;
use proto::resp::arguments;
use replication::feed::Feed;
use replication::stamps::between_ticks;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The node's outermost feed.
pub(crate) struct Stamped<F> {
    pub feed: F,
    pub stream: Arc<Feed>,
    pub backup: Arc<BackupState>,
    pub feeds: Arc<Feeds>,
}

impl<F> Stamped<F> {
    #[cold]
    fn mark_if_flush(&self, unit: &Unit) {
        /// A flush and a label are shorter.
        const BYTES_MAX: usize = 100;
        let (mut has_flush, mut label) = (false, None);
        for args in
            unit.ops().filter(|(_, bytes)| bytes.len() < BYTES_MAX).filter_map(|(_, bytes)| arguments(bytes))
        {
            let is = |name: &[u8]| args.first().is_some_and(|first| first.eq_ignore_ascii_case(name));
            has_flush |= is(b"FLUSHALL") || is(b"FLUSHDB");
            if let Some(Mark::Label(stamp)) = Mark::of_command(&args) {
                label = Some(stamp);
            }
        }
        if has_flush {
            let stamp = between_ticks(self.stream.stamp());
            self.stream.raise_stamp(stamp);
            self.backup.append(Mark::Flush(label.map_or(stamp, |label| label.min(stamp))));
        }
    }

    #[inline]
    fn look_at(&self, slot: Option<Slot>, unit: &Unit) {
        if slot.is_none() && self.stream.has_clock() && self.stream.is_attached() {
            self.mark_if_flush(unit);
        }
    }
}

impl<F: engine::Feed> engine::Feed for Stamped<F> {
    fn is_attached(&self) -> bool {
        self.feed.is_attached()
    }
    fn append(&self, slot: Option<Slot>, unit: &Unit) -> u64 {
        self.append_caused(slot, unit, Cause::Command)
    }
    fn append_caused(&self, slot: Option<Slot>, unit: &Unit, cause: Cause) -> u64 {
        self.look_at(slot, unit);
        self.feed.append_caused(slot, unit, cause)
    }
    fn stage(&self, stage: usize, slot: Option<Slot>, unit: &Unit) -> Option<u16> {
        self.look_at(slot, unit);
        self.feed.stage(stage, slot, unit)
    }
    fn commit(&self, stage: usize) {
        self.feed.commit(stage);
    }
    fn regions(&self) -> Option<&Regions> {
        self.feed.regions()
    }
    fn slot_state(&self) -> SlotState<'_> {
        SlotState { regions: self.feed.regions(), feeds: Some(&self.feeds) }
    }
    fn pin_stamp(&self) -> Option<(u64, Box<dyn Send + Sync>)> {
        let pin = self.stream.has_clock().then(|| self.stream.pin_stamp())?;
        Some((pin.stamp, Box::new(pin)))
    }
    fn label(&self, stamp: u64) -> Option<Vec<u8>> {
        self.stream.raise_stamp_to_peer(stamp);
        self.stream.has_clock().then(|| Mark::Label(stamp).argument())
    }
    fn is_restoring(&self) -> bool {
        self.backup.is_restoring.load(Ordering::Relaxed)
    }
}
