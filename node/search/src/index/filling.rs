//! Which keys a generation still lacks. A new index needs a [`Walk`] over all keys, which it shares with all that are made before that
//! walk begins. A generation that replaces a complete one needs only the keys of that one, which are [`Listed`].
//!
//! Several threads may fill one generation. Each puts the next keys in and then says so: to put a key in twice changes nothing.

use super::Generation;
use super::table::Table;
use crate::bits::PAGE;
use proto::Slot;
use proto::lock;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

#[derive(Default, Debug)]
pub(crate) struct Walk {
    has_begun: AtomicBool,
    /// Slots before this one are done.
    slots: AtomicUsize,
    /// Where it stopped within a slot that has very many keys.
    stopped: Mutex<(u16, u64)>,
}

impl Walk {
    pub fn ended() -> Arc<Walk> {
        Arc::new(Walk { slots: Slot::COUNT.into(), ..Walk::default() })
    }
    /// The walk that begins next. Nobody fills an index meanwhile: the global lock is held exclusively, or keys are loaded.
    pub fn join(next: &Mutex<Arc<Walk>>) -> Arc<Walk> {
        let mut next = lock(next);
        if next.has_begun.load(Ordering::Relaxed) || next.slots.load(Ordering::Relaxed) > 0 {
            *next = Arc::default();
        }
        next.clone()
    }
}

#[derive(Clone, Default)]
pub(crate) struct Listed {
    sources: VecDeque<Source>,
    /// The number of sources that are done, and the next document of the first one.
    at: (u64, u32),
}

#[derive(Clone)]
enum Source {
    Documents(Arc<Table>),
    Key(Vec<u8>),
}

/// Listed keys that are to be put in.
pub struct NextKeys {
    pub keys: Vec<Vec<u8>>,
    end: (u64, u32),
}

impl Generation {
    /// Whether all keys that were there are in the index.
    pub fn is_filled(&self) -> bool {
        self.has_walked() && !self.has_listed.load(Ordering::Acquire)
    }
    pub(super) fn has_walked(&self) -> bool {
        self.walk.slots.load(Ordering::Acquire) >= Slot::COUNT
    }
    /// Whether it gets the keys that are found for the other one.
    pub fn walks_with(&self, other: &Generation) -> bool {
        Arc::ptr_eq(&self.walk, &other.walk)
    }
    /// The slot whose keys are to be put in next.
    pub fn next_slot(&self) -> Option<Slot> {
        self.walk.has_begun.store(true, Ordering::Relaxed);
        Slot::new(u16::try_from(self.walk.slots.load(Ordering::Acquire)).ok()?)
    }
    /// Slots up to this one are in all generations that walk with this one.
    pub fn set_filled(&self, slot: Slot) {
        self.walk.slots.fetch_max(slot.index() + 1, Ordering::AcqRel);
    }
    /// Where to go on in a slot; 0: at its begin.
    pub fn place_in(&self, slot: Slot) -> u64 {
        let (of, place) = *lock(&self.walk.stopped);
        if of == slot.number() { place } else { 0 }
    }
    pub fn stop_in(&self, slot: Slot, place: u64) {
        *lock(&self.walk.stopped) = (slot.number(), place);
    }
    pub fn set_all_filled(&self) {
        self.walk.slots.store(Slot::COUNT, Ordering::Release);
    }
    pub fn progress(&self) -> f64 {
        let (slots, listed) = (self.walk.slots.load(Ordering::Acquire), lock(&self.listed));
        match listed.sources.front() {
            Some(Source::Documents(table)) => f64::from(listed.at.1) / f64::from(table.given.max(1)),
            _ => slots as f64 / (Slot::COUNT + listed.sources.len()) as f64,
        }
    }

    /// It is not filled until this key is put in.
    pub fn list_key(&self, key: &[u8]) {
        self.list(Source::Key(key.to_vec()));
    }
    /// The same for all keys that another one has, or has listed.
    pub(super) fn list_keys_of(&self, other: &Generation) {
        *lock(&self.listed) = lock(&other.listed).clone();
        self.list(Source::Documents(other.table()));
    }
    fn list(&self, source: Source) {
        let mut listed = lock(&self.listed);
        listed.sources.push_back(source);
        self.has_listed.store(true, Ordering::Release);
    }

    /// Up to `most` listed keys, which is at least 1. `None`: all are in.
    pub fn next_keys(&self, most: usize) -> Option<NextKeys> {
        let listed = lock(&self.listed);
        let ((done, from), behind) = (listed.at, (listed.at.0 + 1, 0));
        let table = match listed.sources.front()? {
            Source::Key(key) => return Some(NextKeys { keys: vec![key.clone()], end: behind }),
            Source::Documents(table) => table,
        };
        let mut documents = from..table.given.min(from + PAGE as u32);
        let living = documents.by_ref().filter(|document| table.is_living(*document));
        let keys = living.take(most).map(|document| table.key(document).to_vec()).collect();
        Some(NextKeys {
            keys,
            end: if documents.start < table.given { (done, documents.start) } else { behind },
        })
    }
    /// These are in.
    pub fn pass_keys(&self, keys: NextKeys) {
        let mut listed = lock(&self.listed);
        if keys.end.0 > listed.at.0 {
            listed.sources.pop_front();
        }
        listed.at = listed.at.max(keys.end);
        self.has_listed.store(!listed.sources.is_empty(), Ordering::Release);
    }
}
