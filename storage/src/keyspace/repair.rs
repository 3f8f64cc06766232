//! Values that the store could not give back, and how a copy from another node takes their place.
//!
//! Invariant: a copy is taken only if the key has had one value since the loss was listed. The entry still names the same place then,
//! and no databases were swapped.

use super::Keyspace;
use super::tier::{Fetched, Tier, Wanted};
use crate::cold::Place;
use proto::Slot;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Losses that are known at a time. Others are noted when they are read again.
const LOSSES_MAX: usize = 1024;

/// The keys whose values could not be read, by place.
#[derive(Default)]
pub(super) struct Losses {
    keys: Mutex<BTreeMap<Place, Box<[u8]>>>,
    swaps: AtomicU64,
}

impl Losses {
    fn keys(&self) -> MutexGuard<'_, BTreeMap<Place, Box<[u8]>>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn note(&self, key: &[u8], place: Place) {
        let mut keys = self.keys();
        if keys.len() < LOSSES_MAX {
            keys.insert(place, key.into());
        }
    }
    pub fn note_swap(&self) {
        self.swaps.fetch_add(1, Ordering::SeqCst);
    }
}

/// A value that could not be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    pub db: u16,
    pub key: Box<[u8]>,
    pub place: Place,
    /// How often databases had been swapped.
    pub swaps: u64,
}

impl Tier {
    /// Whether the value at this place could not be read, and was not replaced since.
    pub fn is_lost(&self, place: Place) -> bool {
        self.losses.keys().contains_key(&place)
    }
    /// Whether that is so of any place.
    pub fn has_losses(&self) -> bool {
        !self.losses.keys().is_empty()
    }
    /// Reads a lost value once more, and forgets the loss if that works. Waits for the disk.
    pub fn try_again(&self, loss: &Loss) {
        if self.store().read(loss.place, &mut Vec::new()).is_ok_and(|record| record.key == &*loss.key) {
            self.losses.keys().remove(&loss.place);
        }
    }
    /// Reads a value as [`Tier::write_value`] has written it. Waits for the disk.
    pub fn copy(&self, wanted: &Wanted) -> Option<Vec<u8>> {
        self.read_bytes(wanted.key(), wanted.place(), &mut Vec::new()).ok().map(<[u8]>::to_vec)
    }
}

impl Keyspace {
    /// The values that could not be read, but for those in slots that are locked. Forgets those that no key has any more.
    pub fn losses(&self) -> Vec<Loss> {
        let Some(Tier { losses, .. }) = self.tier() else { return Vec::new() };
        let (noted, swaps) = (losses.keys().clone(), losses.swaps.load(Ordering::SeqCst));
        let find = |(place, key): (Place, Box<[u8]>)| {
            let (guard, hash) = (self.lock(Slot::of_key(&key))?, self.hash(&key));
            let place_in = |db: u16| Some(guard.db(db).get(&key, hash)?.cold()?.place);
            let db = (0..self.databases()).find(|db| place_in(*db) == Some(place));
            if db.is_none() {
                losses.keys().remove(&place);
            }
            Some(Loss { db: db?, key, place, swaps })
        };
        noted.into_iter().filter_map(find).collect()
    }

    /// Puts `copy` ([`Tier::write_value`]) into memory in the place of a lost value. False: the key may have another value by now,
    /// or the copy is not of the type and length that the entry says. The caller holds the global lock, and no slot.
    pub fn repair(&self, loss: &Loss, copy: &[u8]) -> bool {
        let Loss { db, key, place, swaps } = loss;
        let Some(tier) = self.tier().filter(|tier| tier.is_lost(*place)) else { return false };
        if tier.losses.swaps.load(Ordering::SeqCst) != *swaps || *db >= self.databases() {
            return false;
        }
        let wanted = self
            .lock_soon(Slot::of_key(key))
            .and_then(|guard| guard.db(*db).get(key, self.hash(key))?.wanted(*db, None));
        let fetched = wanted
            .filter(|wanted| wanted.place() == *place)
            .and_then(|wanted| tier.fetched(&wanted, copy).ok());
        let is_repaired = fetched.is_some_and(|fetched| self.put_back(*db, fetched));
        if is_repaired {
            tier.losses.keys().remove(place);
        }
        is_repaired
    }

    /// Puts a value into memory. False: its entry names another place by now, or its slot is held for long. The caller holds the
    /// global lock.
    pub fn put_back(&self, db: u16, fetched: Fetched) -> bool {
        let Some(mut guard) = self.lock_soon(Slot::of_key(fetched.key())) else { return false };
        let entry = guard.db_mut(db).into_entry(fetched.key(), self.hash(fetched.key()));
        entry.is_some_and(|mut entry| entry.warm(fetched))
    }
}
