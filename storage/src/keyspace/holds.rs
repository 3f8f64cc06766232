//! Slots that a transaction over several shards holds between its check and its run. Unlike a lock, a hold outlasts the command that
//! takes it, and whoever drops it needs no lock.
//!
//! Invariant: a slot has one hold at a time. It is taken under the slot's lock.

use proto::Slot;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// All holds of a keyspace.
pub struct Holds {
    /// One bit for each slot.
    slots: [AtomicU64; Slot::COUNT / 64],
    count: AtomicUsize,
    ended: AtomicU64,
}

/// The slots of one transaction. Dropping it frees them.
pub struct Hold {
    all: Arc<Holds>,
    slots: Vec<Slot>,
}

impl Default for Holds {
    fn default() -> Holds {
        Holds {
            slots: std::array::from_fn(|_| AtomicU64::new(0)),
            count: AtomicUsize::new(0),
            ended: AtomicU64::new(0),
        }
    }
}

impl Holds {
    /// Holds slots that the caller has locked, and that nobody holds.
    pub fn take(self: &Arc<Self>, slots: Vec<Slot>) -> Hold {
        self.count.fetch_add(1, Ordering::SeqCst);
        for slot in &slots {
            let (word, bit) = self.bit(*slot);
            assert!(word.fetch_or(bit, Ordering::SeqCst) & bit == 0, "slot {slot} is held already");
        }
        Hold { all: self.clone(), slots }
    }
    pub fn has(&self, slot: Slot) -> bool {
        let (word, bit) = self.bit(slot);
        word.load(Ordering::SeqCst) & bit != 0
    }
    pub fn is_any(&self) -> bool {
        self.count.load(Ordering::SeqCst) > 0
    }
    /// How many holds have ended.
    #[doc(hidden)]
    #[inline]
    pub fn ended(&self) -> u64 {
        self.ended.load(Ordering::SeqCst)
    }
    fn bit(&self, slot: Slot) -> (&AtomicU64, u64) {
        (&self.slots[slot.index() / 64], 1 << (slot.index() % 64))
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        for slot in &self.slots {
            let (word, bit) = self.all.bit(*slot);
            word.fetch_and(!bit, Ordering::SeqCst);
        }
        self.all.count.fetch_sub(1, Ordering::SeqCst);
        self.all.ended.fetch_add(1, Ordering::SeqCst);
    }
}
