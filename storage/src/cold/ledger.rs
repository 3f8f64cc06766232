//! How many bytes of a store are still wanted.

use super::Place;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Counts places that were given out.
#[derive(Default)]
pub struct Ledger {
    live: AtomicU64,
    /// Records whose length their place does not tell, and how many entries name each: a base that is loaded again names what a
    /// snapshot may still hold. They are few: each has megabytes.
    long: Mutex<BTreeMap<Place, (u64, u32)>>,
}

impl Ledger {
    fn long(&self) -> MutexGuard<'_, BTreeMap<Place, (u64, u32)>> {
        self.long.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn live(&self) -> u64 {
        self.live.load(Ordering::Relaxed)
    }
    pub fn add(&self, place: Place, bytes: usize) {
        if place.bytes().is_none() {
            self.long().entry(place).or_insert((bytes as u64, 0)).1 += 1;
        }
        self.live.fetch_add(bytes as u64, Ordering::Relaxed);
    }
    /// Returns the length of its record, padding included.
    pub fn take(&self, place: Place) -> u64 {
        let bytes = match place.bytes() {
            Some(bytes) => bytes as u64,
            None => {
                let mut long = self.long();
                let (bytes, count) = long.remove(&place).expect("a place is released once");
                long.extend((count > 1).then_some((place, (bytes, count - 1))));
                bytes
            }
        };
        self.live.fetch_sub(bytes, Ordering::Relaxed);
        bytes
    }
}
