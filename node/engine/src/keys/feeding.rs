//! What change feeds are told of keys. Without feeds each of these calls is one branch.

use super::{Keys, is_abroad};
use crate::execute::locks::Locks;
use crate::feeds::Feeds;
use crate::feeds::notes::Values;
use proto::Slot;
use std::sync::atomic::Ordering;
use storage::{Entry, KeyAhead, Keyspace};

impl Values for (&Keyspace, &mut Locks<'_>) {
    fn get(&mut self, db: u16, key: &[u8]) -> Option<Entry<'_>> {
        let KeyAhead { slot, hash } = self.0.key_ahead(key);
        self.1.guard(slot).db(db).get(key, hash)
    }
}

impl Keys<'_> {
    /// A key has changed, with this class and event if it has one.
    #[inline(always)]
    pub(super) fn note_for_feeds(&mut self, key: &[u8], event: Option<(u32, &'static str)>) {
        if let Some(feeds) = self.feeds.filter(|feeds| feeds.may_cover(key)) {
            self.effects.feed_notes.note(feeds, self.db, key, event);
            self.heed_notes();
        }
    }

    /// A string has changed that only other regions have.
    pub(super) fn note_evicted_for_feeds(&mut self, key: &[u8], class: u32, event: &str) {
        if let Some(feeds) = self.feeds {
            self.effects.feed_notes.note_evicted(feeds, self.db, key, class, event);
            self.heed_notes();
        }
    }

    /// A key may be about to go.
    #[inline]
    pub(crate) fn note_last_value(&mut self, key: &[u8]) {
        if let Some(feeds) = self.feeds.filter(|feeds| feeds.may_cover(key)) {
            let values = &mut (&*self.engine.keyspace, &mut self.locks);
            self.effects.feed_notes.note_last_value(feeds, self.db, key, values);
            self.heed_notes();
        }
    }

    /// Until there is a note, commands end as they do without feeds.
    #[inline]
    fn heed_notes(&mut self) {
        if !self.effects.feed_notes.is_empty() {
            (self.is_noted, self.has_notes) = (true, true);
        }
    }

    /// The keys of these slots in a database are about to go, or to be others. Under the exclusive global lock.
    pub(super) fn note_flush(&mut self, db: u16, slots: impl Iterator<Item = Slot>) {
        let Some(feeds) = self.feeds else { return };
        self.make_entries("");
        feeds.has_flushed.store(true, Ordering::Relaxed);
        let is_own = |slot: &Slot| {
            self.cluster.is_none_or(|view| view.owner(*slot).is_some_and(|owner| owner.id == view.myself))
        };
        slots.filter(is_own).for_each(|slot| self.effects.feed_notes.note_flush(feeds, db, slot));
        self.heed_notes();
    }

    /// The keys of a locked slot change in ways that have no entries.
    pub(crate) fn note_gap(&mut self, slot: Slot) {
        if let Some(feeds) = self.feeds {
            self.effects.feed_notes.note_gap(feeds, self.db, slot);
            self.heed_notes();
        }
    }

    /// Ends a command: its notes become entries.
    #[inline]
    pub(crate) fn make_entries(&mut self, command: &str) {
        let notes = &mut self.effects.feed_notes;
        if notes.count() > 0 {
            notes.end_command(command, &mut (&*self.engine.keyspace, &mut self.locks), self.now_ms);
        }
    }

    /// Ends a write: its entries go into the outboxes, and into its unit.
    #[inline]
    pub(crate) fn fill_outboxes(&mut self) {
        if let Some(feeds) = self.feeds {
            // Keys expire and are evicted outside of commands too.
            self.make_entries("");
            if !self.effects.feed_notes.is_empty() {
                self.fill_outboxes_of(feeds);
            }
        }
    }

    #[inline(never)]
    fn fill_outboxes_of(&mut self, feeds: &Feeds) {
        // Otherwise a write beside a long command could get a later number, and reach the replication stream first.
        self.locks.end_reservation();
        let is_abroad = |key: &[u8]| is_abroad(self.engine, self.settings, key);
        self.effects.feed_notes.fill_outboxes((self.engine, feeds), self.now_ms, &mut self.unit, is_abroad);
    }
}
