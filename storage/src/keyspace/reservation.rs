//! A long command keeps its keys to itself, and not their slots: commands on other keys of these slots go on.
//!
//! The command locks its slots as any other, and turns the locks into a [`Reservation`]. From then on it locks one slot at a time, and
//! only while it uses the slot's table. For [`Keyspace::lock`] a reserved slot stays locked. So whatever goes through whole slots
//! (snapshots, expiry, eviction, defragmentation) keeps out. Only [`Keyspace::lock_beside`] gets in.
//!
//! Invariant: from the begin of a reservation to its end no other thread changes, moves or frees the entry of a reserved key.

use super::Keyspace;
use super::db::Db;
use super::entry::Entry;
use super::slot::SlotGuard;
use hashbrown::HashTable;
use proto::Slot;
use std::sync::{Arc, PoisonError, RwLock};

const MANY_SLOTS: usize = 1024;

/// Keys by their [`Keyspace::hash`], in whichever database.
pub struct KeySet(HashTable<u64>);

impl KeySet {
    fn contains(&self, hash: u64) -> bool {
        self.0.find(hash, |known| *known == hash).is_some()
    }
}

impl FromIterator<u64> for KeySet {
    fn from_iter<I: IntoIterator<Item = u64>>(hashes: I) -> KeySet {
        let hashes = hashes.into_iter();
        let mut table = HashTable::with_capacity(hashes.size_hint().0);
        for hash in hashes {
            table.entry(hash, |known| *known == hash, |known| *known).or_insert(hash);
        }
        KeySet(table)
    }
}

/// The keys of all reservations. There is at most one for each thread.
#[derive(Default)]
pub(super) struct Reserved(RwLock<Vec<Arc<KeySet>>>);

/// See the module's head. Dropping it frees the slots.
pub struct Reservation<'a> {
    keyspace: &'a Keyspace,
    keys: Arc<KeySet>,
    slots: Vec<Slot>,
    /// The slot that was used last, if it is still locked.
    locked: Option<SlotGuard<'a>>,
    /// A snapshot is in progress. A write hands it the neighbours of its key, and marks those that are large.
    is_saving: bool,
}

impl Keyspace {
    /// Reserves `keys`, whose slots these are. The caller holds the global lock shared until the end, so no snapshot begins.
    pub fn reserve<'a>(
        &'a self,
        keys: KeySet,
        guards: impl Iterator<Item = SlotGuard<'a>>,
    ) -> Reservation<'a> {
        let keys = Arc::new(keys);
        self.reserved.0.write().unwrap_or_else(PoisonError::into_inner).push(keys.clone());
        let reserve = |guard: SlotGuard<'a>| {
            assert!(!guard.is_reserved(), "a slot has one reservation at a time");
            self.line(guard.slot()).lock().set_reserved(true);
            guard.slot()
        };
        let slots = guards.map(reserve).collect();
        let is_saving = self.snapshot.lock().unwrap_or_else(PoisonError::into_inner).is_some();
        Reservation { keyspace: self, keys, slots, locked: None, is_saving }
    }

    /// Locks slots for the keys with these hashes, also those in which other keys are reserved. `Err`: this slot is held for longer than
    /// one spins, or a key is reserved; nothing is locked.
    ///
    /// # Safety
    /// In a slot that [is reserved](SlotGuard::is_reserved) the caller uses no other keys than these.
    pub unsafe fn lock_beside(
        &self,
        slots: &[Slot],
        hashes: impl Iterator<Item = u64>,
    ) -> Result<Vec<SlotGuard<'_>>, Slot> {
        let lock = |slot: &Slot| self.lock(*slot).or_else(|| self.lock_reserved(*slot)).ok_or(*slot);
        let guards: Vec<_> = slots.iter().map(lock).collect::<Result<_, _>>()?;
        // A reservation does not end while one of its slots is locked here.
        match guards.iter().find(|guard| guard.is_reserved()) {
            Some(shared) if self.is_any_reserved(hashes) => Err(shared.slot()),
            _ => Ok(guards),
        }
    }

    /// Whether the slot has a reservation, and the keys with these hashes have none.
    #[doc(hidden)]
    pub fn is_reserved_for_others(&self, slot: Slot, hashes: impl Iterator<Item = u64>) -> bool {
        self.line(slot).lock().is_reserved() && !self.is_any_reserved(hashes)
    }

    fn is_any_reserved(&self, mut hashes: impl Iterator<Item = u64>) -> bool {
        let reserved = self.reserved.0.read().unwrap_or_else(PoisonError::into_inner);
        hashes.any(|hash| reserved.iter().any(|keys| keys.contains(hash)))
    }

    fn lock_reserved(&self, slot: Slot) -> Option<SlotGuard<'_>> {
        let line = self.line(slot);
        line.lock().lock_reserved().then(|| SlotGuard::new(self, line, slot))
    }
}

impl<'a> Reservation<'a> {
    pub fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// Locks one of its slots in the place of the one before. It waits for a short command at most.
    pub fn guard(&mut self, slot: Slot) -> &mut SlotGuard<'a> {
        self.locked.take_if(|guard| guard.slot() != slot);
        self.locked.get_or_insert_with(|| lock(self.keyspace, slot))
    }

    /// Locks one more of its slots, if that takes no waiting.
    pub fn try_lock(&self, slot: Slot) -> Option<SlotGuard<'a>> {
        let line = self.keyspace.line(slot);
        line.lock().try_lock_reserved().then(|| SlotGuard::new(self.keyspace, line, slot))
    }

    /// Unlocks the slot that was used last.
    pub fn unlock(&mut self) {
        self.locked = None;
    }

    /// The entry of a key, to be read for as long as it takes: the slot is unlocked meanwhile. `touch` gets it before that, and may
    /// set its clock.
    pub fn read(
        &mut self,
        slot: Slot,
        db: u16,
        key: &[u8],
        hash: u64,
        touch: impl FnOnce(Entry<'_>),
    ) -> Option<Entry<'_>> {
        self.guard(slot);
        // The entry outlives the lock by the module's invariant. The holder changes it through `self` alone, which is borrowed.
        let entry = Db::new(self.keyspace, slot, db).get(key, hash);
        if !entry.inspect(|entry| touch(*entry)).is_some_and(|entry| self.stays_locked(entry, hash)) {
            self.unlock();
        }
        entry
    }

    fn stays_locked(&self, entry: Entry<'_>, hash: u64) -> bool {
        // Among so many slots the next one is locked in a moment, and a look at `keys` would miss the cache.
        let is_brief = self.slots.len() > MANY_SLOTS && entry.bytes() <= crate::slab::SMALL_MAX;
        // A read of a value on flash is noted in its entry.
        is_brief || self.is_saving || entry.cold().is_some() || !self.keys.contains(hash)
    }

    /// Ends it, and keeps all slots locked, in the order in which they were handed over.
    pub fn into_guards(mut self) -> Vec<SlotGuard<'a>> {
        self.take_back().collect()
    }

    fn take_back(&mut self) -> impl Iterator<Item = SlotGuard<'a>> {
        self.unlock();
        self.slots.drain(..).map(|slot| {
            let guard = lock(self.keyspace, slot);
            self.keyspace.line(slot).lock().set_reserved(false);
            guard
        })
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.take_back().for_each(drop);
        let mut reserved = self.keyspace.reserved.0.write().unwrap_or_else(PoisonError::into_inner);
        reserved.retain(|keys| !Arc::ptr_eq(keys, &self.keys));
    }
}

fn lock(keyspace: &Keyspace, slot: Slot) -> SlotGuard<'_> {
    assert!(keyspace.line(slot).lock().is_reserved(), "slot {slot} is not reserved");
    super::wait_for(|| keyspace.lock_reserved(slot))
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::{Expiry, ValueRef};

    const KEY: &[u8] = b"{t}reserved";

    fn beside<'a>(keyspace: &'a Keyspace, key: &[u8]) -> Option<SlotGuard<'a>> {
        // SAFETY: the tests use this key alone.
        unsafe { keyspace.lock_beside(&[Slot::of_key(key)], [keyspace.hash(key)].into_iter()) }.ok()?.pop()
    }

    fn reserve(keyspace: &Keyspace) -> Reservation<'_> {
        let mut guard = keyspace.lock_wait(Slot::of_key(KEY));
        guard.db_mut(0).set_str(KEY, keyspace.hash(KEY), b"value", Expiry::None);
        keyspace.reserve([keyspace.hash(KEY)].into_iter().collect(), [guard].into_iter())
    }

    #[test]
    fn a_reserved_slot_is_open_for_its_other_keys_alone() {
        let (keyspace, slot) = (Keyspace::new(1, [1, 2]), Slot::of_key(KEY));
        let mut reservation = reserve(&keyspace);
        assert!(beside(&keyspace, b"{t}other").is_some_and(|guard| guard.is_reserved()));
        assert!(beside(&keyspace, KEY).is_none() && keyspace.lock(slot).is_none());
        reservation.guard(slot);
        assert!(beside(&keyspace, b"{t}other").is_none(), "its table is in use");
        drop(reservation);
        assert!(keyspace.lock(slot).is_some_and(|guard| !guard.is_reserved()));
        assert!(keyspace.reserved.0.read().unwrap().is_empty());
    }

    #[test]
    fn a_reserved_entry_is_read_while_its_table_grows_and_shrinks() {
        let keyspace = Keyspace::new(1, [1, 2]);
        let mut reservation = reserve(&keyspace);
        let entry = reservation.read(Slot::of_key(KEY), 0, KEY, keyspace.hash(KEY), |_| {}).unwrap();
        let keys: Vec<Vec<u8>> = (0..300).map(|i| format!("{{t}}{i}").into_bytes()).collect();
        for key in &keys {
            beside(&keyspace, key).unwrap().db_mut(0).set_str(key, keyspace.hash(key), b"x", Expiry::None);
        }
        assert!(
            keys.iter().all(|key| beside(&keyspace, key).unwrap().db_mut(0).delete(key, keyspace.hash(key)))
        );
        assert!(matches!(entry.value(), ValueRef::Str(b"value")));
    }
}
