//! The entries of a write that has not ended, and how they get into the outboxes (C1).

use super::budget::value_bytes_of;
use super::feed::ChangeFeed;
use super::state::{Catalogue, Feeds};
use crate::Unit;
use crate::slot_state::piece;
use changes::{Entry, Group, Piece, Section};
use proto::Slot;
use std::ops::Range;

/// Of the entries of one write, whatever `change-buffer` is. Choice: half of the default `proto-max-bulk-len`.
const WRITE_BYTES_MAX: usize = 256 << 20;

#[derive(Default)]
pub(super) struct Pending {
    list: Vec<Item>,
    bytes: Vec<u8>,
    /// Room for the entries of a group, the same without values, the group, and its piece.
    scratch: [Vec<u8>; 4],
}

struct Item {
    /// The feed's place in the catalogue, and the slot.
    outbox: (usize, Slot),
    /// `None`: it is lost, and only takes its number.
    entry: Option<Range<usize>>,
}

/// What one write may copy of values. Its entries without values may take as much again. More could not be kept anyway.
pub(super) fn bytes_max(catalogue: &Catalogue) -> usize {
    catalogue.buffer_bytes.min(WRITE_BYTES_MAX)
}

/// Empties a buffer, and keeps some of its room for the next write.
pub(super) fn reuse<T>(buffer: &mut Vec<T>) {
    const BYTES_KEPT: usize = 128 << 10;
    buffer.clear();
    buffer.shrink_to(BYTES_KEPT / size_of::<T>());
}

impl Pending {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn add(&mut self, catalogue: &Catalogue, feed: usize, slot: Slot, entry: Entry<'_>) {
        let (start, bytes_max) = (self.bytes.len(), bytes_max(catalogue));
        let entry = (start <= 2 * bytes_max).then(|| {
            match start + entry.fields.len() <= bytes_max {
                true => entry.write(&mut self.bytes),
                false => entry.write_without_value(&mut self.bytes),
            }
            start..self.bytes.len()
        });
        self.list.push(Item { outbox: (feed, slot), entry });
    }

    /// Numbers the entries, and puts them into the outboxes of their slots, which are locked. `unit`: `None` if nobody reads it.
    /// `is_abroad` says of a stream that another region runs its feed.
    pub fn fill_outboxes(
        &mut self,
        (feeds, catalogue): (&Feeds, &Catalogue),
        now_ms: i64,
        mut unit: Option<&mut Unit>,
        is_abroad: impl Fn(&[u8]) -> bool,
    ) {
        let Pending { list, bytes, scratch: [entries, without_values, groups, piece] } = self;
        list.sort_by_key(|item| item.outbox);
        for items in list.chunk_by(|a, b| a.outbox == b.outbox) {
            let (feed, slot): (&ChangeFeed, _) = (&catalogue.feeds[items[0].outbox.0], items[0].outbox.1);
            let part = feed.id.part_of(slot);
            if is_abroad(feed.stream_for(slot)) {
                feed.interrupt(part);
                continue;
            }
            let was_interrupted = feed.take_interruption(part);
            if was_interrupted {
                Entry::STREAM_GAP.write(entries);
            }
            let count = items.len() as u64 + u64::from(was_interrupted);
            items
                .iter()
                .filter_map(|item| item.entry.clone())
                .for_each(|at| entries.extend_from_slice(&bytes[at]));
            feed.change_outbox(slot, |outbox| {
                let mut group = outbox.next_group(catalogue.version, now_ms.max(0) as u64, count, entries);
                let (waiting, share) = (feed.waiting_bytes(), catalogue.buffer_share(feed));
                if waiting + entries.len() > value_bytes_of(share) {
                    group.numbered().for_each(|(_, entry)| entry.write_without_value(without_values));
                    group.entries = without_values;
                }
                group.write(groups);
                if items.iter().any(|item| item.entry.is_none()) || waiting + groups.len() > share {
                    groups.clear();
                    // No other slot would learn of its loss, so the gap for all slots stays.
                    let has_stream_gap = group.numbered().any(|(_, entry)| entry == Entry::STREAM_GAP);
                    if has_stream_gap {
                        let mut gap = Vec::new();
                        Entry::STREAM_GAP.write(&mut gap);
                        Group { count: 1, entries: &gap, ..group }.write(groups);
                    }
                    feed.tally.count_loss(&feed.tally.lost, group.count - u64::from(has_stream_gap), now_ms);
                }
                let section = Section { slot, delivered: outbox.delivered(), last: group.last(), groups };
                outbox.add(&section);
                if let Some(unit) = &mut unit {
                    feed.write_piece(Some(slot), &Piece::Added(section), piece);
                    piece::push(unit, feed.id.db, piece);
                }
            });
            [&mut *entries, without_values, groups, piece].into_iter().for_each(reuse);
        }
        self.clear();
        feeds.wake_sender();
    }

    pub fn clear(&mut self) {
        reuse(&mut self.list);
        reuse(&mut self.bytes);
    }
}
