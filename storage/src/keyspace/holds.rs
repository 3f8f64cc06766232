//! Slots that a transaction over several shards holds between its check and its run. Unlike a lock, a hold outlasts the command that
//! takes it, and whoever drops it needs no lock.
//!
//! A transaction whose decision is to outlive a node also has a *record*, which all copies of the shard keep. It holds its slots by itself.
//!
//! Invariant: a slot has one hold at a time. It is taken under the slot's lock.

use proto::{Mono, Slot, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Holds are looked at this often. One that is seen twice counts as lasting, so it is one to two times this old by then. Choice: far above a round trip, and short for a client.
const AGE: Duration = Duration::from_millis(100);
/// No hold is taken for so long after a call of [`Holds::ask_for_none`]. Who still waits asks again before that.
const BARRED: Duration = Duration::from_millis(20);

/// One bit for each slot.
struct Bits([AtomicU64; Slot::COUNT / 64]);

impl Default for Bits {
    fn default() -> Bits {
        Bits(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl Bits {
    fn place(&self, slot: Slot) -> (&AtomicU64, u64) {
        (&self.0[slot.index() / 64], 1 << (slot.index() % 64))
    }
    fn has(&self, slot: Slot) -> bool {
        let (word, bit) = self.place(slot);
        word.load(Ordering::SeqCst) & bit != 0
    }
    /// False: it was set already.
    fn set(&self, slot: Slot) -> bool {
        let (word, bit) = self.place(slot);
        word.fetch_or(bit, Ordering::SeqCst) & bit == 0
    }
    fn clear(&self, slot: Slot) {
        let (word, bit) = self.place(slot);
        word.fetch_and(!bit, Ordering::SeqCst);
    }
    fn first(&self) -> Option<Slot> {
        let mut words = self.0.iter().map(|word| word.load(Ordering::SeqCst)).zip(0u16..);
        let (word, at) = words.find(|(word, _)| *word != 0)?;
        Slot::new(at * 64 + word.trailing_zeros() as u16)
    }
}

/// All holds of a keyspace.
#[derive(Default)]
pub struct Holds {
    slots: Bits,
    /// Those of them that [`Holds::age`] has seen once, and twice.
    seen: Bits,
    lasting: Bits,
    /// In microseconds of [`Mono`].
    aged_at: AtomicU64,
    barred_until: AtomicU64,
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

impl Holds {
    /// Holds slots that the caller has locked, and that nobody holds.
    pub fn take(self: &Arc<Self>, slots: Vec<Slot>) -> Hold {
        self.count.fetch_add(1, Ordering::SeqCst);
        for slot in &slots {
            assert!(self.slots.set(*slot), "slot {slot} is held already");
        }
        Hold { all: self.clone(), slots }
    }
    pub fn has(&self, slot: Slot) -> bool {
        let is_in = |record: &Record| record.slots.binary_search(&slot).is_ok();
        self.slots.has(slot)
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
}

#[doc(hidden)]
impl Holds {
    /// Finds the holds that last. One thread calls it now and then.
    pub fn age(&self, now: Mono) {
        if self.count.load(Ordering::SeqCst) == 0
            || now.since(Mono(self.aged_at.load(Ordering::Relaxed))) < AGE
        {
            return;
        }
        self.aged_at.store(now.0, Ordering::Relaxed);
        for ((held, seen), lasting) in self.slots.0.iter().zip(&self.seen.0).zip(&self.lasting.0) {
            let held = held.load(Ordering::SeqCst);
            lasting.store(seen.swap(held, Ordering::SeqCst) & held, Ordering::SeqCst);
        }
    }
    /// Whether the hold of a slot may not end soon. That of a record without a router waits for other nodes.
    pub fn lasts(&self, slot: Slot) -> bool {
        if self.slots.has(slot) { self.lasting.has(slot) } else { self.has(slot) }
    }

    /// For a command on all keys: a slot that it has to wait for, if any. New holds wait behind it, unless it waits for one that lasts.
    pub fn ask_for_none(&self, now: Mono) -> Option<Slot> {
        let of_record =
            || lock(&self.transactions).records.values().find_map(|record| record.slots.first().copied());
        let slot = self.slots.first().or_else(of_record)?;
        if !self.lasts(slot) {
            self.barred_until.store((now + BARRED).0, Ordering::Relaxed);
        }
        Some(slot)
    }
    pub fn is_barred(&self, now: Mono) -> bool {
        now.0 < self.barred_until.load(Ordering::Relaxed)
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
            [&self.all.seen, &self.all.lasting, &self.all.slots].iter().for_each(|bits| bits.clear(*slot));
        }
        self.all.count.fetch_sub(1, Ordering::SeqCst);
        self.all.ended.fetch_add(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOT: Slot = Slot::new(700).unwrap();

    #[test]
    fn a_hold_lasts_when_it_is_seen_twice_and_rivals_that_take_turns_do_not() {
        let holds = Arc::<Holds>::default();
        let first = holds.take(vec![SLOT]);
        holds.age(Mono::from_ms(100));
        drop(first);
        let _second = holds.take(vec![SLOT]);
        [200, 250].into_iter().for_each(|ms| holds.age(Mono::from_ms(ms)));
        assert!(!holds.lasts(SLOT));
        holds.age(Mono::from_ms(300));
        assert!(holds.lasts(SLOT));
    }

    #[test]
    fn a_command_on_all_keys_bars_new_holds_unless_it_waits_for_other_nodes() {
        let (holds, now) = (Arc::<Holds>::default(), Mono::from_ms(100));
        assert_eq!(holds.ask_for_none(now), None);
        holds.keep(b"id", vec![SLOT], Arc::default());
        assert_eq!((holds.ask_for_none(now), holds.is_barred(now)), (Some(SLOT), false));
        let _hold = holds.take(vec![SLOT]);
        assert_eq!((holds.ask_for_none(now), holds.is_barred(now)), (Some(SLOT), true));
        assert!(!holds.is_barred(now + BARRED));
    }
}
