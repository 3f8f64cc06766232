//! Asking the CPU ahead for what commands will look up, so that their reads of memory overlap.
//!
//! A look-up is a chain of reads, each of which says where the next one is. Many chains go forward together: each stage is
//! asked for all of them before the next one begins. All of it is guesses, of which a look-up is independent.

use super::Keyspace;
use super::db::{Db, LookAhead};
use super::entry::RawEntry;
use super::slot::SlotGuard;
use crate::value::ValueRef;
use crate::value::cpu_prefetch::{ElementAhead, KeyAhead, prefetch};
use crate::{Collection, Series};
use arrayvec::ArrayVec;
use proto::Slot;

/// Slots that are locked together: what a worker runs at a time.
const SLOTS_TOGETHER: usize = 32;
type HeldSlots<'a> = ArrayVec<SlotGuard<'a>, SLOTS_TOGETHER>;

/// Takes steps until there is no other. `step` is told the number of each and how many elements it is for, and returns for how
/// many there is another.
#[inline]
fn take_steps(mut left: usize, mut step: impl FnMut(u32, usize) -> usize) {
    let mut number = 0;
    while left > 0 {
        left = step(number, left);
        number += 1;
    }
}

impl ValueRef<'_> {
    /// Asks for what look-ups of these elements will read. Some hundred stay in the cache until they are used.
    pub fn prefetch_elements<'a>(self, elements: impl Iterator<Item = &'a [u8]>) {
        /// A choice: about twice as many as a core reads lines at a time.
        const TOGETHER: usize = 32;
        let mut elements = elements.map(|element| ElementAhead::new(KeyAhead::default(), element)).peekable();
        while elements.peek().is_some() {
            let mut some: ArrayVec<_, TOGETHER> = elements.by_ref().take(TOGETHER).collect();
            take_steps(some.len(), |number, left| ElementAhead::step(self, number, &mut some[..left]));
        }
    }
}

impl Keyspace {
    #[inline]
    fn try_lock_to_prefetch(&self, slot: Slot) -> Option<SlotGuard<'_>> {
        let line = self.line(slot);
        line.lock().try_lock().then(|| SlotGuard::to_prefetch(self, line, slot))
    }

    /// Locks a slot unless it is in `held` already. False: somebody else holds it.
    #[inline(always)]
    fn hold_to_prefetch<'a>(&'a self, slot: Slot, held: &mut HeldSlots<'a>) -> bool {
        let Some(guard) = self.try_lock_to_prefetch(slot) else {
            return held.iter().any(|guard| guard.slot() == slot);
        };
        held.push(guard);
        true
    }

    /// Where a key is, whose slot's line is asked for: the first stage of looking it up.
    #[inline(never)] // of all that a key is hashed for one copy is enough
    pub fn key_ahead(&self, key: &[u8]) -> KeyAhead {
        let slot = Slot::of_key(key);
        prefetch((&raw const *self.line(slot)).cast());
        KeyAhead { slot, hash: self.hash(key) }
    }

    /// As [`Keyspace::key_ahead`], and asks for nothing: the key is looked up much later, or by another thread.
    #[inline]
    pub fn key_for_later(&self, key: &[u8]) -> KeyAhead {
        KeyAhead { slot: Slot::of_key(key), hash: self.hash(key) }
    }

    /// All stages for keys of [`Keyspace::key_for_later`].
    pub fn prefetch_with_slots(&self, db: u16, keys: &[KeyAhead]) {
        keys.iter().for_each(|key| self.prefetch_slot(key.slot));
        self.prefetch(db, keys);
    }
    /// Asks for the line with a slot's lock.
    #[inline]
    pub fn prefetch_slot(&self, slot: Slot) {
        prefetch((&raw const *self.line(slot)).cast());
    }

    /// The stages behind the first, for several keys at a time: asks for the segments, then for the places in them that point to
    /// entries, then for the entries. Leaves out what is in locked slots.
    pub fn prefetch(&self, db: u16, keys: &[KeyAhead]) {
        let home = self.place(db);
        for keys in keys.chunks(SLOTS_TOGETHER) {
            let mut held = HeldSlots::new();
            let mut ahead: ArrayVec<LookAhead<'_>, SLOTS_TOGETHER> = ArrayVec::new();
            for key in keys {
                if self.hold_to_prefetch(key.slot, &mut held)
                    && let Some(one) = Db::of_home(self, key.slot, home).look_ahead(key.hash)
                {
                    ahead.push(one);
                }
            }
            LookAhead::go_on(&mut ahead);
        }
    }

    /// As [`Keyspace::prefetch`], for what [`Db::sample`] will choose in these slots by these random numbers.
    pub fn prefetch_samples(&self, db: u16, draws: &[(Slot, u64)]) {
        let home = self.place(db);
        for draws in draws.chunks(SLOTS_TOGETHER) {
            draws.iter().for_each(|(slot, _)| self.prefetch_slot(*slot));
            // All locks come first: taking one waits for the reads before it, which then do not overlap.
            let mut held = HeldSlots::new();
            let draws: ArrayVec<_, SLOTS_TOGETHER> =
                draws.iter().filter(|(slot, _)| self.hold_to_prefetch(*slot, &mut held)).collect();
            let ahead: ArrayVec<_, SLOTS_TOGETHER> = draws
                .iter()
                .filter_map(|(slot, rand)| Db::of_home(self, *slot, home).look_ahead(*rand))
                .collect();
            LookAhead::go_on_to_samples(&ahead);
        }
    }

    /// The stages behind [`Keyspace::prefetch`] for keys that hold time series.
    pub fn prefetch_series(&self, db: u16, keys: &[KeyAhead]) {
        let home = self.place(db);
        for keys in keys.chunks(SLOTS_TOGETHER) {
            let mut held = HeldSlots::new();
            let keys: ArrayVec<_, SLOTS_TOGETHER> =
                keys.iter().filter(|key| self.hold_to_prefetch(key.slot, &mut held)).collect();
            let entries = keys
                .iter()
                .filter_map(|key| self.root_ref(key.slot, home).locate(key.hash)?.probe(key.hash, |_| true));
            let values: ArrayVec<_, SLOTS_TOGETHER> = entries.map(|entry| entry.value()).collect();
            Series::prefetch_all(
                &values.into_iter().filter_map(Series::of).collect::<ArrayVec<_, SLOTS_TOGETHER>>(),
            );
        }
    }

    /// Stages behind those: asks for what look-ups of elements in collections will read. Leaves out what is in locked slots.
    /// The order of `elements` is lost.
    pub fn prefetch_elements(&self, db: u16, elements: &mut [ElementAhead<'_>]) {
        let home = self.place(db);
        let (mut from, mut alone) = (0, 0);
        while from < elements.len() {
            let key = elements[from].key;
            let run = elements[from..].iter().take_while(|e| e.key == key).count();
            if run > 1 {
                // Elements of one key share its lock and its look-up.
                let run = &mut elements[from..from + run];
                self.on_value(key, home, |value| {
                    take_steps(run.len(), |number, left| ElementAhead::step(value, number, &mut run[..left]));
                });
            } else {
                elements.swap(alone, from);
                alone += 1;
            }
            from += run;
        }
        take_steps(alone, |number, left| {
            ElementAhead::further(&mut elements[..left], |element| {
                let (key, one) = (element.key, std::slice::from_mut(element));
                self.on_value(key, home, |value| ElementAhead::step(value, number, one)) > 0
            })
        });
    }

    /// Calls `f` with the collection that is probably at a key, under its lock. Nothing, if it is locked or none is there.
    #[inline]
    fn on_value<R: Default>(&self, key: KeyAhead, home: u16, f: impl FnOnce(ValueRef<'_>) -> R) -> R {
        let Some(_guard) = self.try_lock_to_prefetch(key.slot) else { return R::default() };
        let Some(seg) = self.root_ref(key.slot, home).locate(key.hash) else { return R::default() };
        // Another key with the same tag bits is a string nearly always.
        let is_collection = |entry: RawEntry| !matches!(entry.value(), ValueRef::Str(_) | ValueRef::Cold(_));
        seg.probe(key.hash, is_collection).map_or_else(R::default, |entry| f(entry.value()))
    }
}
