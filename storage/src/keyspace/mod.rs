//! All keys of a node: 16384 slots, each with its lock and one table per database.
//!
//! Invariants: a slot's tables and state are touched under its lock only; nothing here is global, so two keyspaces
//! can live in one process. SWAPDB only exchanges two entries of `places`: tables stay where they are.

pub(crate) mod chill;
pub(crate) mod counters;
pub(crate) mod db;
pub(crate) mod directory;
pub(crate) mod entry;
pub(crate) mod gate;
pub(crate) mod holds;
pub(crate) mod keyhash;
pub(crate) mod label_index;
mod large_value;
pub(crate) mod lock;
#[doc(hidden)]
pub mod lock_queue;
#[cfg(test)]
pub(crate) mod model_test;
pub(crate) mod prefetch;
pub(crate) mod repair;
pub(crate) mod reservation;
pub(crate) mod segment;
mod series_bar;
pub(crate) mod slot;
pub(crate) mod snapshot;
pub(crate) mod swap;
pub(crate) mod table;
pub(crate) mod tier;
#[cfg(test)]
mod tier_test;
pub(crate) mod token;
pub(crate) mod weights;

use crate::Scale;
use crate::value::json::Names;
use counters::Counters;
use directory::Root;
use gate::{Gate, GateClosed};
use keyhash::KeyHasher;
use proto::Slot;
use slot::{SlotGuard, SlotLine};
use snapshot::Snapshot;
use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use tier::Tier;
use token::Token;
use weights::Weights;

/// See the module's head.
pub struct Keyspace {
    lines: Box<[SlotLine; Slot::COUNT]>,
    hasher: KeyHasher,
    /// Where the tables of a database are: the index into `homes`, changed by SWAPDB.
    places: Box<[AtomicU16]>,
    homes: Box<[OnceLock<Box<Home>>]>,
    pub(crate) counters: Arc<Counters>,
    /// The epoch that segments are stamped with; raised by each snapshot.
    pub(crate) epoch: AtomicU32,
    pub(crate) snapshot: Mutex<Option<Arc<Snapshot>>>,
    /// Access clock of entries that are made now.
    pub(crate) clock: AtomicU32,
    gate: Gate,
    token: Token,
    lock_queue: Arc<lock_queue::LockQueue>,
    holds: Arc<holds::Holds>,
    json_names: OnceLock<Arc<Names>>,
    reserved: reservation::Reserved,
    scale: Scale,
    linking: label_index::SharedLinking,
    series_bars: AtomicU64,
    graph_bars: AtomicU64,
    /// One bit for each slot that may have something in [`slot::SlotState::side`].
    sides: Box<[AtomicU64]>,
    on_staged: OnceLock<Box<dyn Fn(u16) + Send + Sync>>,
    query_share: Arc<crate::meter::Share>,
    /// Patterns of the keys that are never evicted, and whether there are any.
    spared: Mutex<Arc<[Vec<u8>]>>,
    has_spared: AtomicBool,
}

/// One database's tables and the hints about them that are read without locks.
pub(crate) struct Home {
    /// Roots by slot; none for home 0, whose roots are in the slots' lines.
    roots: Box<[UnsafeCell<Root>]>,
    /// Lower bounds of the slots' next expiry.
    pub(crate) next_expiry: Box<[NextExpiry]>,
    /// One bit per slot that has keys.
    occupied: Box<[AtomicU64]>,
    /// By [`weights::Among`].
    weights: Box<[Weights; 2]>,
    /// Made with the first time series that has labels.
    labels: OnceLock<Box<label_index::LabelIndex>>,
}

// SAFETY: a root is only touched under its slot's lock; it owns what it points to, all of it Send.
unsafe impl Sync for Home {}
// SAFETY: as above.
unsafe impl Send for Home {}

/// A time in ms, `i64::MAX` for never. Zeros stand for never, so that what is never set takes no memory.
pub(crate) struct NextExpiry(AtomicI64);

impl NextExpiry {
    /// One for each slot.
    fn all_never() -> Box<[NextExpiry]> {
        // SAFETY: zeros are a valid atomic number.
        unsafe { Box::new_zeroed_slice(Slot::COUNT).assume_init() }
    }
    #[inline]
    pub(crate) fn get(&self) -> i64 {
        self.0.load(Ordering::Relaxed) ^ i64::MAX
    }
    #[inline]
    pub(crate) fn set(&self, at_ms: i64) {
        self.0.store(at_ms ^ i64::MAX, Ordering::Relaxed);
    }
}

impl Home {
    fn own_bytes(&self) -> usize {
        let hints = self.next_expiry.len() * 8 + self.occupied.len() * 8 + size_of_val(&*self.weights);
        self.roots.len() * size_of::<Root>() + hints
    }
}

static EMPTY: Root = Root::EMPTY;

impl Keyspace {
    /// An empty keyspace with `databases` databases (at least one). The seed keys the hash of all tables: random in
    /// production, fixed in simulations.
    pub fn new(databases: u16, hash_seed: [u64; 2]) -> Keyspace {
        Keyspace::with_hasher(databases, KeyHasher::new(hash_seed))
    }

    pub(crate) fn with_hasher(databases: u16, hasher: KeyHasher) -> Keyspace {
        assert!(databases > 0);
        let keyspace = Keyspace {
            lines: SlotLine::all_new(),
            hasher,
            places: (0..databases).map(AtomicU16::new).collect(),
            homes: (0..databases).map(|_| OnceLock::new()).collect(),
            counters: Arc::new(Counters::new(databases)),
            epoch: AtomicU32::new(0),
            snapshot: Mutex::default(),
            clock: AtomicU32::new(0),
            gate: Gate::default(),
            token: Token::default(),
            lock_queue: Arc::default(),
            holds: Default::default(),
            json_names: OnceLock::new(),
            reserved: Default::default(),
            scale: Scale::FULL,
            linking: Default::default(),
            series_bars: Default::default(),
            graph_bars: Default::default(),
            sides: (0..Slot::COUNT / 64).map(|_| AtomicU64::new(0)).collect(),
            on_staged: OnceLock::new(),
            query_share: Arc::default(),
            spared: Mutex::default(),
            has_spared: AtomicBool::new(false),
        };
        keyspace.counters.add_bytes(keyspace.own_bytes() as isize);
        keyspace
    }

    /// The same keyspace, whose snapshots and commands take smaller values for large ones.
    pub fn at_scale(mut self, scale: Scale) -> Keyspace {
        self.scale = scale;
        self
    }
    #[inline]
    pub fn scale(&self) -> Scale {
        self.scale
    }

    /// Bytes of the keyspace without any table, all counted with the first slot.
    pub(crate) fn own_bytes(&self) -> u64 {
        let homes = self.homes.iter().filter_map(|home| home.get()).map(|home| home.own_bytes());
        (Slot::COUNT * size_of::<SlotLine>() + homes.sum::<usize>()) as u64
    }

    /// The keyed hash under which `key` is stored.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash(key)
    }
    pub(crate) fn hasher(&self) -> KeyHasher {
        self.hasher
    }
    /// The access clock that new entries begin with; the engine sets it once per batch.
    pub fn set_clock(&self, clock: u32) {
        // All workers read its cache line.
        if self.clock.load(Ordering::Relaxed) != clock {
            self.clock.store(clock, Ordering::Relaxed);
        }
    }
    pub fn databases(&self) -> u16 {
        self.places.len() as u16
    }
    /// Gives the keyspace a store for values that are not used. Once, before there is any key.
    pub fn set_tier(&self, tier: Arc<Tier>) {
        assert!(self.counters.tier.set(tier).is_ok(), "there is one store");
    }
    /// Where values are that are not in memory; `None`: all are.
    #[inline]
    pub fn tier(&self) -> Option<&Tier> {
        self.counters.tier.get().map(|tier| &**tier)
    }
    /// The names of members that its JSON documents have in common.
    pub fn json_names(&self) -> &Arc<Names> {
        self.json_names.get_or_init(Arc::default)
    }
    /// The gate that commands pass and operations on everything close.
    pub fn gate(&self) -> &Gate {
        &self.gate
    }
    /// What a script holds that may wait for slots.
    pub fn token(&self) -> &Token {
        &self.token
    }
    /// The slots that transactions over several shards hold.
    pub fn holds(&self) -> &Arc<holds::Holds> {
        &self.holds
    }

    #[inline]
    pub(crate) fn line(&self, slot: Slot) -> &SlotLine {
        &self.lines[slot.index()]
    }

    /// Locks a slot if it is free: one compare-and-swap on the slot's line.
    #[inline]
    pub fn try_lock(&self, slot: Slot) -> Option<SlotGuard<'_>> {
        let line = self.line(slot);
        line.lock().try_lock().then(|| SlotGuard::new(self, line, slot))
    }
    /// As [`Keyspace::try_lock`], for a worker whose stage has this mark: its own writes keep their order there.
    #[inline]
    pub fn try_lock_staging(&self, slot: Slot, own: u16) -> Option<SlotGuard<'_>> {
        let line = self.line(slot);
        line.lock().try_lock().then(|| SlotGuard::with_stage(self, line, slot, own))
    }
    /// Whoever locks a slot with a mark in [`slot::SlotState::staged`] calls `commit` with it first. So nothing that he does with the
    /// slot gets into the replication stream before its last write. Once, before there is any mark.
    pub fn on_staged(&self, commit: impl Fn(u16) + Send + Sync + 'static) {
        assert!(self.on_staged.set(Box::new(commit)).is_ok(), "there is one stream");
    }
    #[inline(never)]
    fn commit_staged(&self, mark: u16) {
        self.on_staged.get().expect("who leaves marks says what they mean")(mark);
    }
    /// Locks a slot, spinning for 1-2 µs at most. `None`: still held, the caller should do something else.
    #[inline]
    pub fn lock(&self, slot: Slot) -> Option<SlotGuard<'_>> {
        self.lock_staging(slot, 0)
    }
    /// As [`Keyspace::lock`], with `own` as in [`Keyspace::try_lock_staging`].
    #[inline]
    pub fn lock_staging(&self, slot: Slot, own: u16) -> Option<SlotGuard<'_>> {
        let line = self.line(slot);
        (line.lock().try_lock() || line.lock().spin_lock())
            .then(|| SlotGuard::with_stage(self, line, slot, own))
    }
    /// Locks a slot, yielding the thread while it is held. For background work, never for workers.
    pub fn lock_wait(&self, slot: Slot) -> SlotGuard<'_> {
        wait_for(|| self.lock(slot))
    }

    /// As [`Keyspace::lock_wait`], for about a millisecond at most: a script may hold a slot for ever.
    pub fn lock_soon(&self, slot: Slot) -> Option<SlotGuard<'_>> {
        const LOOKS_MAX: u32 = 32;
        (0..LOOKS_MAX).find_map(|looks| {
            let guard = self.lock(slot);
            if guard.is_none() {
                if looks < LOOKS_MAX / 2 { std::thread::yield_now() } else { crate::sync::rest() }
            }
            guard
        })
    }

    /// Keys of a database, expired ones included.
    pub fn len(&self, db: u16) -> u64 {
        self.counters.keys(self.place(db))
    }
    pub fn is_empty(&self) -> bool {
        (0..self.databases()).all(|db| self.len(db) == 0)
    }
    /// Keys of a database that have an expiry.
    pub fn expires_len(&self, db: u16) -> u64 {
        self.counters.expires(self.place(db))
    }
    /// Hashes of a database of which some fields expire.
    pub fn field_expires_len(&self, db: u16) -> u64 {
        self.counters.field_expires(self.place(db))
    }
    /// Values in a database that Valkey has no type for: arrays and models.
    pub fn redis_only_len(&self, db: u16) -> u64 {
        self.counters.redis_only(self.place(db))
    }
    /// Keys of a slot in a database; takes the slot's lock, so the caller must not hold it.
    pub fn slot_len(&self, slot: Slot, db: u16) -> u64 {
        self.lock_wait(slot).db(db).len()
    }
    /// Keys of a slot in all databases.
    pub fn slot_len_of_all(&self, slot: Slot) -> u64 {
        let guard = self.lock_wait(slot);
        (0..self.databases()).map(|db| guard.db(db).len()).sum()
    }
    pub fn has_keys(&self, slot: Slot) -> bool {
        self.slot_len_of_all(slot) > 0
    }
    /// Bytes held by keys, values, tables and slots, by allocator class; what other threads change meanwhile may or
    /// may not be counted.
    pub fn used_bytes(&self) -> u64 {
        self.counters.bytes()
    }

    /// The memory for queries and scripts on these keys.
    #[doc(hidden)]
    #[inline]
    pub fn query_share(&self) -> &Arc<crate::meter::Share> {
        &self.query_share
    }

    /// Sets the patterns of `maxmemory-except`.
    #[doc(hidden)]
    pub fn spare_from_eviction(&self, patterns: Vec<Vec<u8>>) {
        let mut spared = self.spared.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        self.has_spared.store(!patterns.is_empty(), Ordering::Relaxed);
        *spared = patterns.into();
    }
    /// `None`: any key may be evicted.
    #[doc(hidden)]
    pub fn spared_from_eviction(&self) -> Option<Arc<[Vec<u8>]>> {
        let patterns = || self.spared.lock().unwrap_or_else(std::sync::PoisonError::into_inner).clone();
        self.has_spared.load(Ordering::Relaxed).then(patterns)
    }

    /// The first slot from `from` on that has keys in `db`, without locks.
    pub fn next_occupied(&self, db: u16, from: Slot) -> Option<Slot> {
        next_bit(&self.homes[self.place(db) as usize].get()?.occupied, from)
    }
    /// All slots from `from` on that have keys in `db`, without locks.
    #[doc(hidden)]
    pub fn occupied(&self, db: u16, from: Slot) -> impl Iterator<Item = Slot> {
        let next = move |slot: &Slot| self.next_occupied(db, Slot::new(slot.number() + 1)?);
        std::iter::successors(self.next_occupied(db, from), next)
    }
    /// Notes whether a slot has something in [`slot::SlotState::side`]. That it has nothing any more need not be said.
    pub fn set_has_side(&self, slot: Slot, yes: bool) {
        set_bit(&self.sides, slot, yes);
    }
    /// The first slot from `from` on that may have something there, without locks.
    pub fn next_with_side(&self, from: Slot) -> Option<Slot> {
        next_bit(&self.sides, from)
    }
    /// The first slot from `from` on whose next expiry in `db` may be at or before `now_ms`, without locks.
    pub fn next_due(&self, db: u16, from: Slot, now_ms: i64) -> Option<Slot> {
        self.first_due(db, from.index()..Slot::COUNT, now_ms)
    }
    /// As [`Keyspace::next_due`], among the slots with these numbers.
    #[doc(hidden)]
    pub fn first_due(&self, db: u16, slots: std::ops::Range<usize>, now_ms: i64) -> Option<Slot> {
        let home = self.homes[self.place(db) as usize].get()?;
        let i = home.next_expiry[slots.clone()].iter().position(|at| at.get() <= now_ms)?;
        Slot::new((slots.start + i) as u16)
    }

    /// Exchanges two databases. The closed gate proves that no command is in progress.
    pub fn swap_dbs(&self, a: u16, b: u16, _closed: &GateClosed<'_>) {
        self.tier().into_iter().for_each(|tier| tier.losses.note_swap());
        let (x, y) = (self.place(a), self.place(b));
        self.places[a as usize].store(y, Ordering::Release);
        self.places[b as usize].store(x, Ordering::Release);
    }

    /// The home of a database. Panics if there is no such database.
    #[inline]
    pub(crate) fn place(&self, db: u16) -> u16 {
        self.places[db as usize].load(Ordering::Acquire)
    }

    /// The root of a slot in a home, for reading. The caller holds the slot's lock.
    #[inline]
    pub(crate) fn root_ref(&self, slot: Slot, home: u16) -> &Root {
        if home == 0 {
            // SAFETY: the slot's lock is held by the caller.
            return unsafe { &*self.line(slot).root().get() };
        }
        match self.homes[home as usize].get() {
            // SAFETY: as above.
            Some(home) => unsafe { &*home.roots[slot.index()].get() },
            None => &EMPTY,
        }
    }

    pub(crate) fn home(&self, index: u16) -> &Home {
        self.homes[index as usize].get_or_init(|| {
            let roots = if index == 0 { 0 } else { Slot::COUNT };
            let home = Home {
                roots: (0..roots).map(|_| UnsafeCell::new(Root::EMPTY)).collect(),
                next_expiry: NextExpiry::all_never(),
                labels: OnceLock::new(),
                weights: Weights::new_pair(),
                occupied: (0..Slot::COUNT / 64).map(|_| AtomicU64::new(0)).collect(),
            };
            self.counters.add_bytes(home.own_bytes() as isize);
            Box::new(home)
        })
    }

    /// The root of a slot in a home, as a cell to be borrowed mutably by a holder of the slot's lock.
    pub(crate) fn root_cell(&self, slot: Slot, home: u16) -> &UnsafeCell<Root> {
        if home == 0 { self.line(slot).root() } else { &self.home(home).roots[slot.index()] }
    }

    /// Sets or clears the bit that says a slot has keys.
    pub(crate) fn set_occupied(&self, slot: Slot, home: u16, yes: bool) {
        set_bit(&self.home(home).occupied, slot, yes);
    }

    fn weights(&self, home: u16, among: weights::Among) -> &Weights {
        &self.home(home).weights[among as usize]
    }

    pub(crate) fn set_next_expiry(&self, slot: Slot, home: u16, at_ms: i64) {
        self.home(home).next_expiry[slot.index()].set(at_ms);
    }

    pub(crate) fn next_expiry(&self, slot: Slot, home: u16) -> i64 {
        self.homes[home as usize].get().map_or(i64::MAX, |h| h.next_expiry[slot.index()].get())
    }
}

/// `words`: one bit for each slot.
fn next_bit(words: &[AtomicU64], from: Slot) -> Option<Slot> {
    let first = from.index() / 64;
    for (i, word) in words.iter().enumerate().skip(first) {
        let mut bits = word.load(Ordering::Relaxed);
        if i == first {
            bits &= !0 << (from.index() % 64);
        }
        if bits != 0 {
            return Slot::new((i * 64) as u16 + bits.trailing_zeros() as u16);
        }
    }
    None
}

/// The caller holds the slot's lock.
fn set_bit(words: &[AtomicU64], slot: Slot, yes: bool) {
    let (word, bit) = (&words[slot.index() / 64], 1u64 << (slot.index() % 64));
    if (word.load(Ordering::Relaxed) & bit != 0) != yes {
        word.fetch_xor(bit, Ordering::Relaxed);
    }
}

/// Tries to lock a slot until that succeeds, yielding the thread in between.
fn wait_for<'a>(lock: impl Fn() -> Option<SlotGuard<'a>>) -> SlotGuard<'a> {
    const YIELDS_MAX: u32 = 20;
    let mut looks = 0;
    loop {
        if let Some(guard) = lock() {
            return guard;
        }
        looks += 1;
        // The holder's thread may have a lower priority than this one.
        if looks < YIELDS_MAX { std::thread::yield_now() } else { crate::sync::rest() }
    }
}

impl Drop for Keyspace {
    fn drop(&mut self) {
        for slot in Slot::all() {
            for home in 0..self.homes.len() as u16 {
                if home == 0 || self.homes[home as usize].get().is_some() {
                    // SAFETY: `&mut self`: there is no other user.
                    unsafe { (*self.root_cell(slot, home).get()).free_all(self.tier()) };
                }
            }
        }
    }
}
