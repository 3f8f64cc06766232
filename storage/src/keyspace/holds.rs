//! Slots that a transaction over several shards holds between its check and its run. Unlike a lock, a hold outlasts the command that
//! takes it, and whoever drops it needs no lock.
//!
//! A transaction whose decision is to outlive a node also has a *record*, which all copies of the shard keep. It holds its slots by itself.
//!
//! Invariant: a slot has one hold at a time. It is taken under the slot's lock.

use proto::{Slot, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// All holds of a keyspace.
pub struct Holds {
    /// One bit for each slot.
    slots: [AtomicU64; Slot::COUNT / 64],
    count: AtomicUsize,
    ended: AtomicU64,
    transactions: Mutex<Transactions>,
    /// Records that hold slots.
    holding: AtomicUsize,
}

/// By their ids.
#[derive(Default)]
struct Transactions {
    records: BTreeMap<Box<[u8]>, Record>,
    /// A connection of this node works on these.
    open: BTreeSet<Box<[u8]>>,
    /// Counts the calls of [`Holds::close_all`].
    term: u64,
}

struct Record {
    /// Ascending.
    slots: Vec<Slot>,
    bytes: Arc<[u8]>,
}

/// A transaction is open until this is dropped, or until [`Holds::close_all`].
#[doc(hidden)]
pub struct Open {
    all: Arc<Holds>,
    id: Box<[u8]>,
    term: u64,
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
            transactions: Mutex::default(),
            holding: AtomicUsize::new(0),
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
        let is_in = |record: &Record| record.slots.binary_search(&slot).is_ok();
        word.load(Ordering::SeqCst) & bit != 0
            || self.holding.load(Ordering::SeqCst) > 0 && lock(&self.transactions).records.values().any(is_in)
    }
    pub fn is_any(&self) -> bool {
        self.count.load(Ordering::SeqCst) > 0 || self.holding.load(Ordering::SeqCst) > 0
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

#[doc(hidden)]
impl Holds {
    /// `slots`: ascending.
    pub fn keep(&self, id: &[u8], slots: Vec<Slot>, bytes: Arc<[u8]>) {
        self.holding.fetch_add((!slots.is_empty()).into(), Ordering::SeqCst);
        let before = lock(&self.transactions).records.insert(id.into(), Record { slots, bytes });
        self.let_go(before);
    }
    pub fn forget(&self, id: &[u8]) {
        let before = lock(&self.transactions).records.remove(id);
        self.let_go(before);
    }
    pub fn forget_all(&self) {
        let before = std::mem::take(&mut lock(&self.transactions).records);
        self.let_go(before.into_values());
    }
    fn let_go(&self, records: impl IntoIterator<Item = Record>) {
        for _ in records.into_iter().filter(|record| !record.slots.is_empty()) {
            self.holding.fetch_sub(1, Ordering::SeqCst);
            self.ended.fetch_add(1, Ordering::SeqCst);
        }
    }

    pub fn record(&self, id: &[u8]) -> Option<Arc<[u8]>> {
        lock(&self.transactions).records.get(id).map(|record| record.bytes.clone())
    }
    pub fn records(&self) -> Vec<Arc<[u8]>> {
        lock(&self.transactions).records.values().map(|record| record.bytes.clone()).collect()
    }
    pub fn records_not_open(&self) -> Vec<Arc<[u8]>> {
        let Transactions { records, open, .. } = &*lock(&self.transactions);
        records.iter().filter(|(id, _)| !open.contains(*id)).map(|(_, record)| record.bytes.clone()).collect()
    }

    /// `None`: it is open already.
    pub fn open(self: &Arc<Self>, id: &[u8]) -> Option<Open> {
        let mut all = lock(&self.transactions);
        all.open.insert(id.into()).then(|| Open { all: self.clone(), id: id.into(), term: all.term })
    }
    pub fn is_open(&self, id: &[u8]) -> bool {
        lock(&self.transactions).open.contains(id)
    }
    /// The node is no primary any more.
    pub fn close_all(&self) {
        let mut all = lock(&self.transactions);
        all.open.clear();
        all.term += 1;
    }
}

impl Open {
    pub fn id(&self) -> &[u8] {
        &self.id
    }
    pub fn is_valid(&self) -> bool {
        lock(&self.all.transactions).term == self.term
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let mut all = lock(&self.all.transactions);
        if all.term == self.term {
            all.open.remove(&self.id);
        }
    }
}

impl Hold {
    #[doc(hidden)]
    pub fn slots(&self) -> &[Slot] {
        &self.slots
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
