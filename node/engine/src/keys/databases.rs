//! Changes of whole databases: FLUSHDB, FLUSHALL and SWAPDB.

use super::waiters::SlotWaiters;
use super::watched::Presence;
use super::{Keys, indexing};
use proto::Slot;
use smallvec::SmallVec;
use std::collections::BTreeSet;

impl<'g> Keys<'g> {
    /// Removes all keys of a database, or of all. Only under the exclusive global lock.
    pub fn flush(&mut self, db: Option<u16>) {
        self.effects.is_flushed |= self.is_tracked;
        self.effects.is_emptied |= db.is_none();
        self.drop_indexes(db);
        self.effects.has_rest = true;
        let keyspace = &*self.engine.keyspace;
        let all: SmallVec<[u16; 16]> = db.map_or(0..keyspace.databases(), |db| db..db + 1).collect();
        for slot in self.slots_with_side() {
            self.mark_watched(slot, |of| db.is_none_or(|db| db == of).then_some(None));
            // Readers of groups learn that their stream is gone.
            let waited = self.side(slot).waited_keys(&all);
            self.effects.ready.extend(waited);
        }
        if all.contains(&0) {
            self.record_flush(keyspace.occupied(0, Slot::default()));
        }
        for db in all {
            self.note_flush(db, keyspace.occupied(db, Slot::default()));
            for slot in keyspace.occupied(db, Slot::default()) {
                let guard = self.locks.guard(slot);
                guard.state_mut().count_write();
                if let Some(table) = guard.db_mut(db).take_table() {
                    self.effects.garbage.push(Box::new(table));
                }
            }
        }
    }

    /// The slots in which clients watch keys or wait for them. Only under the exclusive global lock.
    fn slots_with_side(&mut self) -> Vec<Slot> {
        let keyspace = &*self.engine.keyspace;
        let has_side = |slot: &Slot| {
            let has_side = self.locks.guard(*slot).state().side.is_some();
            keyspace.set_has_side(*slot, has_side);
            has_side
        };
        slots_by(|from| keyspace.next_with_side(from)).filter(has_side).collect()
    }

    /// The databases of a slot are about to change as a whole. `becomes`: for those that do, the number of the one that
    /// takes its place, or none if it will be empty.
    fn mark_watched(&mut self, slot: Slot, becomes: impl Fn(u16) -> Option<Option<u16>>) {
        let state = self.locks.guard(slot).state_mut();
        let side = state.side.as_mut().and_then(|s| s.downcast_mut::<SlotWaiters>());
        let watched = side.map(|s| s.watched_keys()).unwrap_or_default();
        let own_db = self.db;
        for (db, key) in watched {
            let Some(next) = becomes(db) else { continue };
            self.db = db;
            let before = self.presence(&key);
            let now = match next {
                Some(next) => {
                    self.db = next;
                    self.presence(&key)
                }
                None => Presence::Absent,
            };
            self.side(slot).mark_watchers(db, &key, before, now);
        }
        self.db = own_db;
    }

    /// Swaps two databases. Only under the exclusive global lock. Clients that wait for keys of either may find them now.
    pub fn swap_dbs(&mut self, a: u16, b: u16) {
        let closed = self.locks.closed().expect("runs with the gate closed");
        let slots = self.slots_with_side();
        for slot in slots.iter().copied() {
            let other = |db| if db == a { Some(Some(b)) } else { (db == b).then_some(Some(a)) };
            self.mark_watched(slot, other);
        }
        if self.feeds.is_some() && a != b {
            let keyspace = &*self.engine.keyspace;
            let changed =
                BTreeSet::from_iter([a, b].into_iter().flat_map(|db| keyspace.occupied(db, Slot::default())));
            [a, b].into_iter().for_each(|db| self.note_flush(db, changed.iter().copied()));
        }
        self.locks.release();
        self.engine.keyspace.swap_dbs(a, b, closed);
        if [a, b].contains(&indexing::DB) {
            self.engine.search.reset();
        }
        for slot in slots {
            let state = self.locks.guard(slot).state_mut();
            if let Some(side) = state.side.as_mut().and_then(|s| s.downcast_mut::<SlotWaiters>()) {
                self.effects.ready.extend(side.waited_keys(&[a, b]));
            }
        }
    }
}

/// The slots that `next` finds, which gives the first one from a slot on.
fn slots_by(next: impl Fn(Slot) -> Option<Slot>) -> impl Iterator<Item = Slot> {
    std::iter::successors(next(Slot::default()), move |slot| next(Slot::new(slot.number() + 1)?))
}
