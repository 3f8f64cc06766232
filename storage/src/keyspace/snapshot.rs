//! Snapshots without fork: the state at one instant, written out while writing goes on.
//!
//! A snapshot raises the epoch while the global lock is exclusive. Each segment carries the epoch at which it was last saved
//! or made; a writer that meets an older stamp hands the segment to the snapshot first, then changes it. Walkers do
//! the rest, segment by segment. A table that is taken out whole (FLUSHALL) is handed over and walked later. Of large collections
//! a segment hands over only that they are there; their elements follow in pieces ([`super::large_value`]).
//!
//! Invariants: a segment of the epoch before is handed over exactly once, under its slot's lock (or, in a detached
//! table, by the owner of that); both halves of a split and both sides of a merge have the same stamp. So the blocks
//! together are exactly the state at the instant.
//!
//! Of values that are not in memory the place is handed over. They are read when the consumer asks for them, and can be read until
//! the snapshot is dropped.
//!
//! Of values whose bulk is counted references, such as long strings and models, the snapshot takes these, and makes its bytes when
//! the consumer asks for them.
//!
//! Extra memory is the queue of blocks, and what clients change of such values meanwhile: at most their size, as with fork.
//! Walkers stop while it is above a bound of the node's choice; writers never
//! wait here: the node looks at [`Snapshot::queued_bytes`] before it takes locks.

use super::Keyspace;
use super::db::Table;
use super::directory::Root;
use super::entry::{Entry, RawEntry};
use super::gate::GateClosed;
use super::large_value::{LargeValue, Underway};
use super::segment::Seg;
use super::tier::{ColdValue, Tier, Unreadable};
use crate::Scale;
use crate::cold::{Hold, Named, ReadError, read_ahead};
use crate::rdb::{Access, Format, Pieces, PlainRecords, ThinValue, shared_record};
use proto::lock;
use proto::{Slot, SlotRange};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

/// What to write and how.
#[derive(Clone)]
pub struct SnapshotOptions {
    pub format: Format,
    /// Only these slots, as slot migration needs; `None` for all.
    pub slots: Option<Vec<SlotRange>>,
    /// What an entry's access clock means, by the eviction policy in force.
    pub access: Arc<dyn Fn(u32) -> Access + Send + Sync>,
}

impl Default for SnapshotOptions {
    fn default() -> SnapshotOptions {
        SnapshotOptions { format: Format::default(), slots: None, access: Arc::new(|_| Access::None) }
    }
}

/// Another snapshot is in progress; nothing was changed.
#[derive(Debug, PartialEq, Eq)]
pub struct SnapshotBusy;

/// RDB records of some keys of one slot in one database, or a part of the record of a large value: then the next blocks go on
/// with it.
#[derive(Debug)]
pub struct Block {
    pub slot: Slot,
    /// The database's number at the snapshot's instant.
    pub db: u16,
    pub records: Vec<u8>,
    /// Records that begin here.
    pub keys: u32,
}

/// A snapshot in progress. It ends with [`Keyspace::end_snapshot`], whether it is finished or not.
pub struct Snapshot {
    epoch: u32,
    options: SnapshotOptions,
    wanted: [u64; Slot::COUNT / 64],
    /// Slots all of whose segments are saved; set under the slot's lock.
    walked: Box<[AtomicU64]>,
    slots_left: AtomicU32,
    next_slot: AtomicU32,
    walks: Mutex<Vec<Walk>>,
    detached: Mutex<Vec<Detached>>,
    detached_left: AtomicU32,
    /// Number and sizes of each home's database at the instant.
    dbs: Vec<u16>,
    sizes: Vec<(u64, u64)>,
    queue: Mutex<VecDeque<Queued>>,
    queued: AtomicU64,
    queue_limit: AtomicU64,
    on_full: OnceLock<Box<dyn Fn(bool) + Send + Sync>>,
    ended: AtomicBool,
    underway: Arc<Underway>,
    /// Where values are that are not in memory, and what keeps them there.
    tier: Option<Arc<(Arc<Tier>, Hold)>>,
}

/// A block that waits for the consumer.
struct Queued {
    slot: Slot,
    db: u16,
    keys: u32,
    records: Records,
}

enum Records {
    /// The consumer compresses them: the slot is not locked for that.
    Plain(PlainRecords),
    /// One, of which the consumer gets what is there, until it has all.
    Large(Arc<LargeValue>),
    /// One, whose bytes are made for the consumer. `None`: it makes some just now, without the queue's lock.
    Shared(Option<Pieces>),
    /// Those of values that are not in memory.
    Cold(Vec<ColdRecord>),
}

/// What a snapshot has next.
pub enum SnapshotPart {
    Block(Block),
    Cold(ColdPart),
}

/// Records whose values are not in memory.
pub struct ColdPart {
    /// Where they are, and what keeps them there.
    tier: Arc<(Arc<Tier>, Hold)>,
    format: Format,
    slot: Slot,
    db: u16,
    records: Vec<ColdRecord>,
}

impl ColdPart {
    /// Bytes on the disk, about.
    pub fn bytes(&self) -> usize {
        self.records.iter().map(|record| record.value.place.bytes().unwrap_or(COLD_BYTES)).sum()
    }
    /// As [`ColdPart::read`] for each, with fewer requests to the disk.
    pub fn read_all(parts: Vec<ColdPart>) -> Result<Vec<Block>, Unreadable> {
        if let Some(first) = parts.first() {
            read_ahead(
                first.tier.0.store(),
                parts.iter().flat_map(|part| &part.records).map(|record| record.value.place),
            );
        }
        parts.into_iter().map(ColdPart::read).collect()
    }
    /// Records that name the places of the values, for a thin base. `Err`: one of them is known to be lost.
    pub fn name(self, named: &mut Named) -> Result<Block, Unreadable> {
        let (tier, mut records) = (&self.tier.0, Vec::new());
        let has_losses = tier.has_losses();
        for ColdRecord { key, value, is_raw, expire_ms, access } in &self.records {
            if has_losses && tier.is_lost(value.place) {
                return Err(Unreadable { key: key.clone(), error: ReadError::Damaged });
            }
            named.add(value.place);
            ThinValue { cold: *value, is_raw: *is_raw }.write(&mut records, key, *expire_ms, *access);
        }
        Ok(Block { slot: self.slot, db: self.db, records, keys: self.records.len() as u32 })
    }
    /// Reads the values. Waits for the disk. `Err`: one of them cannot be read, so that the snapshot is not whole.
    pub fn read(self) -> Result<Block, Unreadable> {
        let mut records = PlainRecords::default();
        for ColdRecord { key, value, expire_ms, access, .. } in &self.records {
            let value = self.tier.0.read(key, *value)?;
            records.write(&self.format, key, value.as_ref(), *expire_ms, *access);
        }
        let keys = self.records.len() as u32;
        Ok(Block { slot: self.slot, db: self.db, records: records.compress(), keys })
    }
}

/// What a record has besides the value.
struct ColdRecord {
    key: Box<[u8]>,
    value: ColdValue,
    is_raw: bool,
    expire_ms: Option<i64>,
    access: Access,
}

impl ColdRecord {
    /// Of memory, while it waits.
    fn bytes(&self) -> u64 {
        (size_of::<ColdRecord>() + self.key.len()) as u64
    }
}

/// Where the walk of a slot stands.
struct Walk {
    slot: Slot,
    home: u16,
    from: u64,
}

struct Detached {
    slot: Slot,
    home: u16,
    table: Table,
    from: u64,
}

/// Bytes of values that are read from the disk for one block. Choice: as many as the consumer writes at a time.
const COLD_BYTES: usize = 256 << 10;

/// Segments per call of [`Snapshot::walk_next`]; the slot's lock is released after each. Choice: about a millisecond.
const STEP: usize = 64;

impl Keyspace {
    /// Begins a snapshot of this instant: every change made before is in it, none made after. All writers are
    /// without the global lock (that is what `closed` proves) and write inside it only.
    pub fn begin_snapshot(
        &self,
        options: SnapshotOptions,
        _closed: &GateClosed<'_>,
    ) -> Result<Arc<Snapshot>, SnapshotBusy> {
        let mut active = lock(&self.snapshot);
        if active.is_some() {
            return Err(SnapshotBusy);
        }
        let epoch = self.epoch.load(Ordering::Relaxed).checked_add(1).expect("fewer than 2^32 snapshots");
        self.epoch.store(epoch, Ordering::Release);
        let mut dbs = vec![0; self.databases() as usize];
        for db in 0..self.databases() {
            dbs[self.place(db) as usize] = db;
        }
        let sizes = (0..self.databases()).map(|db| (self.len(db), self.expires_len(db))).collect();
        let tier = self.counters.tier.get().map(|tier| Arc::new((tier.clone(), tier.hold())));
        let snapshot = Arc::new(Snapshot::new(epoch, options, dbs, sizes, tier, self.scale()));
        *active = Some(snapshot.clone());
        Ok(snapshot)
    }

    /// As [`Keyspace::end_snapshot`], whichever it is.
    pub(crate) fn end_any_snapshot(&self) {
        let active = lock(&self.snapshot).clone();
        active.iter().for_each(|snapshot| self.end_snapshot(snapshot));
    }

    /// Ends a snapshot: writers owe it nothing any more, and what is queued is dropped. Another may begin.
    pub fn end_snapshot(&self, snapshot: &Arc<Snapshot>) {
        let mut active = lock(&self.snapshot);
        if active.as_ref().is_some_and(|s| Arc::ptr_eq(s, snapshot)) {
            *active = None;
        }
        drop(active);
        snapshot.ended.store(true, Ordering::Relaxed);
        snapshot.underway.has_ended.store(true, Ordering::Relaxed);
        lock(&snapshot.walks).clear();
        let detached = std::mem::take(&mut *lock(&snapshot.detached));
        lock(&snapshot.queue).clear();
        snapshot.queued.store(0, Ordering::Relaxed);
        snapshot.underway.bytes.store(0, Ordering::Relaxed);
        drop(detached);
    }

    /// The snapshot that still wants the old content of a slot.
    fn snapshot_of(&self, slot: Slot, epoch: u32) -> Option<Arc<Snapshot>> {
        let active = lock(&self.snapshot);
        active.as_ref().filter(|s| s.epoch == epoch && s.wants(slot)).cloned()
    }

    /// Saves a segment whose stamp is older than `epoch` before it is changed, and stamps it. The caller holds the
    /// slot's lock.
    #[cold]
    pub(crate) fn save_segment(&self, slot: Slot, home: u16, seg: Seg, epoch: u32) {
        if let Some(snapshot) = self.snapshot_of(slot, epoch) {
            snapshot.save(slot, home, seg, SavedBy::Writer);
        }
        seg.set_stamp(epoch);
    }

    /// Hands a table that was just taken out of its slot to the snapshot in progress, if that still needs it. The
    /// caller holds the slot's lock.
    pub(crate) fn hand_over(&self, slot: Slot, home: u16, table: Table) -> Option<Table> {
        let epoch = self.epoch.load(Ordering::Relaxed);
        let snapshot = self.snapshot_of(slot, epoch);
        if let Some(snapshot) = &snapshot {
            let large = snapshot.large_values(|value| value.slot == slot && value.home == home);
            large.iter().for_each(|value| value.save_rest(self, table.root()));
        }
        match snapshot {
            Some(snapshot) if !snapshot.is_slot_walked(slot) => {
                snapshot.detached_left.fetch_add(1, Ordering::Relaxed);
                lock(&snapshot.detached).push(Detached { slot, home, table, from: 0 });
                None
            }
            _ => Some(table),
        }
    }
}

impl Snapshot {
    fn new(
        epoch: u32,
        options: SnapshotOptions,
        dbs: Vec<u16>,
        sizes: Vec<(u64, u64)>,
        tier: Option<Arc<(Arc<Tier>, Hold)>>,
        scale: Scale,
    ) -> Snapshot {
        let mut wanted = [0u64; Slot::COUNT / 64];
        match &options.slots {
            None => wanted.fill(!0),
            Some(ranges) => {
                ranges.iter().flat_map(|r| r.iter()).for_each(|s| wanted[s.index() / 64] |= bit(s))
            }
        }
        let left = wanted.iter().map(|word| word.count_ones()).sum();
        Snapshot {
            epoch,
            options,
            wanted,
            walked: (0..Slot::COUNT / 64).map(|_| AtomicU64::new(0)).collect(),
            slots_left: AtomicU32::new(left),
            next_slot: AtomicU32::new(0),
            walks: Mutex::default(),
            detached: Mutex::default(),
            detached_left: AtomicU32::new(0),
            dbs,
            sizes,
            queue: Mutex::default(),
            queued: AtomicU64::new(0),
            queue_limit: AtomicU64::new(u64::MAX),
            on_full: OnceLock::new(),
            ended: AtomicBool::new(false),
            underway: Arc::new(Underway { scale, ..Underway::default() }),
            tier,
        }
    }

    /// How the blocks are written.
    pub fn format(&self) -> &Format {
        &self.options.format
    }
    /// Keys, and keys with an expiry, that a database had at the instant.
    pub fn sizes(&self, db: u16) -> (u64, u64) {
        self.sizes[db as usize]
    }
    /// Bytes of blocks that wait for the consumer.
    pub fn queued_bytes(&self) -> u64 {
        self.queued.load(Ordering::Relaxed) + self.underway.bytes.load(Ordering::Relaxed)
    }
    /// Calls `on_full` with `true` from now on, on the thread of a writer that adds a block, whenever more than
    /// [`Snapshot::set_queue_limit`] waits; and with `false` behind it if the snapshot has ended meanwhile. The first that is
    /// given stays.
    pub fn set_on_full(&self, on_full: Box<dyn Fn(bool) + Send + Sync>) {
        let _ = self.on_full.set(on_full);
    }
    /// In bytes. Nothing is refused above it.
    pub fn set_queue_limit(&self, bytes: u64) {
        self.queue_limit.store(bytes, Ordering::Relaxed);
    }
    /// The next block, compressed if the format says so. `None`: none now; more may come unless the snapshot
    /// [`Snapshot::is_walked`] already before this call. Waits for the disk if the block has values that are not in memory. `Err`:
    /// one of them cannot be read, so that the snapshot is not whole and has to be ended.
    pub fn next_block(&self) -> Result<Option<Block>, Unreadable> {
        match self.next_part() {
            None => Ok(None),
            Some(SnapshotPart::Block(block)) => Ok(Some(block)),
            Some(SnapshotPart::Cold(part)) => part.read().map(Some),
        }
    }
    /// As [`Snapshot::next_block`], without waiting for the disk.
    pub fn next_part(&self) -> Option<SnapshotPart> {
        let block = |slot, db, records, keys| Some(SnapshotPart::Block(Block { slot, db, records, keys }));
        loop {
            let mut queue = lock(&self.queue);
            let front = queue.front_mut()?;
            let (slot, db) = (front.slot, front.db);
            match &mut front.records {
                Records::Plain(records) => {
                    let (keys, records) = (front.keys, std::mem::take(records));
                    queue.pop_front();
                    drop(queue);
                    self.queued.fetch_sub(records.bytes.len() as u64, Ordering::Relaxed);
                    return block(slot, db, records.compress(), keys);
                }
                Records::Large(value) => {
                    let has_all = value.has_all();
                    let (records, is_first) = value.take_ready();
                    if has_all {
                        queue.pop_front();
                    }
                    drop(queue);
                    if !records.bytes.is_empty() {
                        return block(slot, db, records.compress(), is_first.into());
                    }
                    if !has_all {
                        return None;
                    }
                }
                Records::Shared(pieces) => {
                    let (keys, mut pieces) = (std::mem::take(&mut front.keys), pieces.take());
                    drop(queue);
                    let piece = pieces.as_mut().and_then(Iterator::next);
                    self.put_back(pieces.filter(|_| piece.is_some()));
                    if let Some(records) = piece {
                        return block(slot, db, records, keys);
                    }
                }
                Records::Cold(records) => {
                    let some = next_cold(records);
                    if records.is_empty() {
                        queue.pop_front();
                    }
                    drop(queue);
                    self.queued.fetch_sub(some.iter().map(ColdRecord::bytes).sum(), Ordering::Relaxed);
                    let tier = self.tier.clone().expect("such values are in a store");
                    let format = self.options.format;
                    return Some(SnapshotPart::Cold(ColdPart { tier, format, slot, db, records: some }));
                }
            }
        }
    }

    /// What is left of the record at the front, of which some bytes were made. `None`: nothing is.
    fn put_back(&self, rest: Option<Pieces>) {
        let mut queue = lock(&self.queue);
        // It is not there if the snapshot was ended meanwhile.
        if let Some(Queued { records: Records::Shared(place), .. }) = queue.front_mut() {
            *place = rest;
            if place.is_none() {
                queue.pop_front();
            }
        }
    }
    /// Whether all blocks there will ever be have been queued.
    pub fn is_walked(&self) -> bool {
        // In this order: a table is handed over before its slot counts as walked.
        self.slots_left.load(Ordering::Acquire) == 0
            && self.detached_left.load(Ordering::Acquire) == 0
            && self.underway.values.load(Ordering::Acquire) == 0
    }
    /// Whether the snapshot is walked and its last block was taken.
    pub fn is_finished(&self) -> bool {
        self.is_walked() && lock(&self.queue).is_empty()
    }
    /// Whether somebody waits for a slot that was just walked. They come again within two milliseconds, and find it locked again
    /// if the walk goes on at once.
    pub fn is_slot_wanted(&self) -> bool {
        self.underway.is_slot_wanted.load(Ordering::Relaxed)
    }
    /// Says that the walk has rested.
    pub fn has_rested(&self) {
        self.underway.is_slot_wanted.store(false, Ordering::Relaxed);
    }
    /// Whether it was ended by [`Keyspace::end_snapshot`].
    pub fn is_ended(&self) -> bool {
        self.ended.load(Ordering::Relaxed)
    }
    /// Wanted slots that are not walked yet, for progress reports.
    pub fn slots_left(&self) -> u32 {
        self.slots_left.load(Ordering::Relaxed)
    }

    /// Whether the snapshot includes a slot.
    pub fn wants(&self, slot: Slot) -> bool {
        self.wanted[slot.index() / 64] & bit(slot) != 0
    }
    fn is_slot_walked(&self, slot: Slot) -> bool {
        self.walked[slot.index() / 64].load(Ordering::Relaxed) & bit(slot) != 0
    }

    /// Large values that the consumer does not have whole.
    pub(super) fn large_values(&self, is_meant: impl Fn(&LargeValue) -> bool) -> Vec<Arc<LargeValue>> {
        let queue = lock(&self.queue);
        let large = queue.iter().filter_map(|queued| match &queued.records {
            Records::Large(value) if is_meant(value) => Some(value.clone()),
            _ => None,
        });
        large.collect()
    }

    /// The value that the consumer waits for, unless it has all.
    fn awaited(&self) -> Option<Arc<LargeValue>> {
        match lock(&self.queue).front() {
            Some(Queued { records: Records::Large(value), .. }) if !value.has_all() => Some(value.clone()),
            _ => None,
        }
    }

    /// Walks a bounded piece of what is left (at most 64 segments, or a piece of a large value), wherever that is; for any
    /// number of background threads, which must not hold slot locks. Returns whether there was any: `false` may mean that
    /// other threads have the rest in hand.
    pub fn walk_next(&self, keyspace: &Keyspace) -> bool {
        if self.is_ended() {
            return false;
        }
        if let Some(value) = self.awaited() {
            value.save_piece(keyspace);
            return true;
        }
        let detached = lock(&self.detached).pop();
        if let Some(detached) = detached {
            self.walk_detached(detached);
            return true;
        }
        let resumed = lock(&self.walks).pop();
        let Some(mut walk) = resumed.or_else(|| self.next_wanted()) else { return false };
        for _ in 0..STEP {
            let before = (walk.home, walk.from);
            if self.walk_segment(keyspace, &mut walk) {
                return true;
            }
            if before == (walk.home, walk.from) || self.is_slot_wanted() {
                break;
            }
        }
        lock(&self.walks).push(walk);
        true
    }

    /// Walks all that is left of a slot, releasing its lock after each segment.
    pub fn walk_slot(&self, keyspace: &Keyspace, slot: Slot) {
        let mut walk = Walk { slot, home: 0, from: 0 };
        while self.wants(slot) && !self.is_ended() && !self.walk_segment(keyspace, &mut walk) {}
        for value in self.large_values(|value| value.slot == slot) {
            while !value.has_all() && !self.is_ended() {
                value.save_piece(keyspace);
            }
        }
    }

    fn next_wanted(&self) -> Option<Walk> {
        loop {
            let number = self.next_slot.fetch_add(1, Ordering::Relaxed);
            let Some(slot) = u16::try_from(number).ok().and_then(Slot::new) else {
                self.next_slot.store(Slot::COUNT as u32, Ordering::Relaxed);
                return None;
            };
            if self.wants(slot) && !self.is_slot_walked(slot) {
                return Some(Walk { slot, home: 0, from: 0 });
            }
        }
    }

    /// Saves the next segment that needs it. Returns whether the slot is done; not while it is held for long.
    fn walk_segment(&self, keyspace: &Keyspace, walk: &mut Walk) -> bool {
        let Some(guard) = keyspace.lock_soon(walk.slot) else { return false };
        while (walk.home as usize) < self.dbs.len() {
            let root = keyspace.root_ref(guard.slot(), walk.home);
            if let Some(from) = self.save_next(root, walk.slot, walk.home, walk.from, false) {
                walk.from = from;
                self.underway.look_at_waiters(keyspace, walk.slot);
                return false;
            }
            (walk.home, walk.from) = (walk.home + 1, 0);
        }
        // Under the lock, so that a table is either handed over before or was walked.
        let before = self.walked[walk.slot.index() / 64].fetch_or(bit(walk.slot), Ordering::Relaxed);
        if before & bit(walk.slot) == 0 {
            self.slots_left.fetch_sub(1, Ordering::Release);
        }
        true
    }

    /// Saves the first unsaved segment at or after `from`; returns where to go on, `None` at the table's end.
    fn save_next(&self, root: &Root, slot: Slot, home: u16, from: u64, is_detached: bool) -> Option<u64> {
        let mut at = from;
        loop {
            let (seg, next) = root.segment_from(at)?;
            let saved = seg.stamp() == self.epoch;
            if !saved {
                self.save(slot, home, seg, if is_detached { SavedBy::Owner } else { SavedBy::Walker });
                seg.set_stamp(self.epoch);
            }
            at = next?;
            if !saved {
                return Some(at);
            }
        }
    }

    fn walk_detached(&self, mut detached: Detached) {
        for _ in 0..STEP {
            match self.save_next(detached.table.root(), detached.slot, detached.home, detached.from, true) {
                Some(from) => detached.from = from,
                None => {
                    drop(detached);
                    self.detached_left.fetch_sub(1, Ordering::Release);
                    return;
                }
            }
        }
        lock(&self.detached).push(detached);
    }

    /// Queues the records of a segment. The caller holds the slot's lock or owns the table.
    fn save(&self, slot: Slot, home: u16, seg: Seg, by: SavedBy) {
        if seg.len() == 0 || self.is_ended() {
            return;
        }
        for i in 0..seg.len() {
            seg.entry(i).prefetch();
        }
        let format = &self.options.format;
        let access = |entry: RawEntry| (self.options.access)(entry.clock());
        let (mut small, mut large) = (SmallVec::<[RawEntry; 64]>::new(), Vec::new());
        let mut cold = Vec::new();
        for entry in (0..seg.len()).map(|i| seg.entry(i)) {
            if let Some(value) = entry.cold() {
                let (key, expire_ms) = (entry.key().into(), entry.expire_ms());
                cold.push(ColdRecord {
                    key,
                    value,
                    is_raw: entry.is_raw(),
                    expire_ms,
                    access: access(entry),
                });
                continue;
            }
            let begun = match shared_record(format, &Entry::new(entry), self.underway.scale, || access(entry))
            {
                Some(pieces) => Some(Records::Shared(Some(pieces))),
                // Nobody waits for a table that is owned, and its keys are looked up nowhere.
                None if by == SavedBy::Owner => None,
                None => LargeValue::begin((slot, home), entry, format, access(entry), &self.underway)
                    .map(Records::Large),
            };
            match begun {
                Some(value) => large.push(value),
                None => small.push(entry),
            }
        }
        let keys = small.len() as u32;
        let mut records = PlainRecords::default();
        records.bytes.reserve(64 * small.len());
        for e in &small {
            records.write(format, e.key(), e.value(), e.expire_ms(), access(*e));
        }
        if by == SavedBy::Writer {
            // Many wait at a time.
            records.bytes.shrink_to_fit();
        }
        let len = records.bytes.len() as u64 + cold.iter().map(ColdRecord::bytes).sum::<u64>();
        let db = self.dbs[home as usize];
        let queued = self.queued.fetch_add(len, Ordering::Relaxed) + len;
        if by == SavedBy::Writer
            && queued > self.queue_limit.load(Ordering::Relaxed)
            && let Some(on_full) = self.on_full.get()
        {
            on_full(true);
            if self.is_ended() {
                on_full(false);
            }
        }
        let mut queue = lock(&self.queue);
        if keys > 0 {
            queue.push_back(Queued { slot, db, keys, records: Records::Plain(records) });
        }
        if !cold.is_empty() {
            // Neighbours on the disk are read one after the other.
            cold.sort_unstable_by_key(|record| std::cmp::Reverse(record.value.place));
            queue.push_back(Queued { slot, db, keys: cold.len() as u32, records: Records::Cold(cold) });
        }
        queue.extend(large.into_iter().map(|records| Queued { slot, db, keys: 1, records }));
    }
}

/// Takes the last records: as many as are read together, or one.
fn next_cold(records: &mut Vec<ColdRecord>) -> Vec<ColdRecord> {
    let mut bytes = 0;
    let count = records.iter().rev().take_while(|record| {
        let is_first = bytes == 0;
        bytes += record.value.place.bytes().unwrap_or(COLD_BYTES);
        is_first || bytes <= COLD_BYTES
    });
    let mut some = records.split_off(records.len() - count.count());
    some.reverse();
    some
}

/// Who hands a segment over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SavedBy {
    /// A client waits.
    Writer,
    Walker,
    /// The table belongs to the snapshot.
    Owner,
}

fn bit(slot: Slot) -> u64 {
    1 << (slot.index() % 64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::{Event, LoadOptions, RdbError, RdbWriter, load};
    use crate::{Expiry, List, Thresholds, Value, ValueMut, ValueRef};
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Database and key to the value as text and the expiry.
    type Model = BTreeMap<(u16, Vec<u8>), (String, Option<i64>)>;

    const SLOTS: [u16; 3] = [0, 77, 16383];

    fn slot_of(key: u32) -> Slot {
        Slot::new(SLOTS[key as usize % SLOTS.len()]).unwrap()
    }
    fn text(key: u32) -> Vec<u8> {
        format!("key:{key}").into_bytes()
    }
    fn shown(value: ValueRef<'_>) -> String {
        match value {
            ValueRef::Str(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            ValueRef::List(list) => format!("list of {}", list.len()),
            _ => panic!("neither string nor list"),
        }
    }

    /// A file of the blocks in the order they came, loaded again.
    fn collect(snapshot: &Snapshot, keyspace: &Keyspace) -> Model {
        let (mut writer, mut out) = (RdbWriter::new(*snapshot.format()), Vec::new());
        writer.header(&[], &mut out);
        let mut keys = 0;
        loop {
            let walked = snapshot.is_walked();
            match snapshot.next_block().unwrap() {
                Some(block) => {
                    keys += block.keys as usize;
                    writer.records(block.db, &block.records, &mut out);
                }
                None if walked => break,
                None => assert!(snapshot.walk_next(keyspace)),
            }
        }
        assert!(snapshot.is_finished() && snapshot.queued_bytes() == 0);
        writer.finish(&mut out);
        let mut model = Model::new();
        load::<RdbError>(&mut &out[..], LoadOptions::default(), &mut |event| {
            if let Event::Key(r) = event {
                model.insert((r.db as u16, r.key), (shown(r.value.as_ref()), r.expire_ms));
            }
            Ok(())
        })
        .unwrap();
        assert_eq!(model.len(), keys, "no key comes twice");
        model
    }

    #[derive(Clone, Debug)]
    enum Op {
        Set(u16, u32, u32, Option<i64>),
        Push(u16, u32),
        Append(u16, u32),
        Expire(u16, u32, Option<i64>),
        Delete(u16, u32),
        SetMany(u16, u32, u32),
        DeleteMany(u16, u32, u32),
        Flush(u16, u32),
        Swap(u16, u16),
        Walk,
        WalkSlot(u32),
        Drain,
    }

    fn op() -> impl Strategy<Value = Op> {
        let (db, key) = (0..3u16, 0..2000u32);
        let expire = proptest::option::of(0..1000i64);
        prop_oneof![
            8 => (db.clone(), key.clone(), 0..100u32, expire.clone()).prop_map(|(d, k, v, e)| Op::Set(d, k, v, e)),
            3 => (db.clone(), key.clone()).prop_map(|(d, k)| Op::Push(d, k)),
            3 => (db.clone(), key.clone()).prop_map(|(d, k)| Op::Append(d, k)),
            2 => (db.clone(), key.clone(), expire).prop_map(|(d, k, e)| Op::Expire(d, k, e)),
            5 => (db.clone(), key.clone()).prop_map(|(d, k)| Op::Delete(d, k)),
            3 => (db.clone(), key.clone(), 0..900u32).prop_map(|(d, k, n)| Op::SetMany(d, k, n)),
            3 => (db.clone(), key.clone(), 0..900u32).prop_map(|(d, k, n)| Op::DeleteMany(d, k, n)),
            1 => (db.clone(), key.clone()).prop_map(|(d, k)| Op::Flush(d, k)),
            1 => (db.clone(), db).prop_map(|(a, b)| Op::Swap(a, b)),
            3 => Just(Op::Walk),
            1 => key.prop_map(Op::WalkSlot),
            1 => Just(Op::Drain),
        ]
    }

    fn apply(
        ks: &Keyspace,
        model: &mut Model,
        op: &Op,
        snapshot: Option<&Snapshot>,
        blocks: &mut Vec<Block>,
    ) {
        let set = |model: &mut Model, db: u16, key: u32, value: &str, expire: Option<i64>| {
            let (mut guard, k) = (ks.lock_wait(slot_of(key)), text(key));
            let expiry = expire.map_or(Expiry::None, Expiry::At);
            guard.db_mut(db).set_str(&k, ks.hash(&k), value.as_bytes(), expiry);
            model.insert((db, k), (value.into(), expire));
        };
        let delete = |model: &mut Model, db: u16, key: u32| {
            let k = text(key);
            let gone = ks.lock_wait(slot_of(key)).db_mut(db).delete(&k, ks.hash(&k));
            assert_eq!(gone, model.remove(&(db, k)).is_some());
        };
        match *op {
            Op::Set(db, key, value, expire) => set(model, db, key, &format!("value {value}"), expire),
            Op::Push(db, key) => {
                let (mut guard, k) = (ks.lock_wait(slot_of(key)), text(key));
                let mut db_mut = guard.db_mut(db);
                let old = db_mut.get_mut(&k, ks.hash(&k)).and_then(|mut e| match e.value_mut() {
                    ValueMut::List(list) => {
                        list.push_back(b"x", &Thresholds::default());
                        Some((list.len(), e.expire_ms()))
                    }
                    _ => None,
                });
                let (len, expire) = old.unwrap_or_else(|| {
                    let mut list = List::new();
                    list.push_back(b"x", &Thresholds::default());
                    db_mut.insert(&k, ks.hash(&k), Value::List(list), None);
                    (1, None)
                });
                model.insert((db, k), (format!("list of {len}"), expire));
            }
            Op::Append(db, key) => {
                let (mut guard, k) = (ks.lock_wait(slot_of(key)), text(key));
                let mut db_mut = guard.db_mut(db);
                if let Some(mut e) = db_mut.get_mut(&k, ks.hash(&k))
                    && matches!(e.value_mut(), ValueMut::Str(_))
                {
                    e.append(b"+");
                    model.get_mut(&(db, k)).unwrap().0.push('+');
                }
            }
            Op::Expire(db, key, expire) => {
                let k = text(key);
                ks.lock_wait(slot_of(key)).db_mut(db).set_expire(&k, ks.hash(&k), expire);
                model.entry((db, k)).and_modify(|v| v.1 = expire);
            }
            Op::Delete(db, key) => delete(model, db, key),
            Op::SetMany(db, key, n) => (key..key + n).for_each(|k| set(model, db, k, "many", None)),
            Op::DeleteMany(db, key, n) => (key..key + n).for_each(|k| delete(model, db, k)),
            Op::Flush(db, key) => {
                let slot = slot_of(key);
                ks.lock_wait(slot).db_mut(db).clear();
                model.retain(|(d, k), _| {
                    let number: u32 = std::str::from_utf8(&k[4..]).unwrap().parse().unwrap();
                    *d != db || slot_of(number) != slot
                });
            }
            Op::Swap(a, b) => {
                ks.swap_dbs(a, b, &ks.gate().close());
                let swap = |db| {
                    if db == a {
                        b
                    } else if db == b {
                        a
                    } else {
                        db
                    }
                };
                *model = std::mem::take(model).into_iter().map(|((d, k), v)| ((swap(d), k), v)).collect();
            }
            Op::Walk => {
                snapshot.map(|s| s.walk_next(ks));
            }
            Op::WalkSlot(key) => {
                snapshot.inspect(|s| s.walk_slot(ks, slot_of(key)));
            }
            Op::Drain => {
                if let Some(s) = snapshot {
                    blocks.extend(std::iter::from_fn(|| s.next_block().unwrap()));
                }
            }
        }
    }

    fn begin(ks: &Keyspace, options: SnapshotOptions) -> Arc<Snapshot> {
        ks.begin_snapshot(options, &ks.gate().close()).unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

        #[test]
        fn the_blocks_are_the_state_at_the_instant(
            before in prop::collection::vec(op(), 0..60),
            after in prop::collection::vec(op(), 0..120),
            then in prop::collection::vec(op(), 0..30),
        ) {
            let ks = Keyspace::new(3, [3, 4]);
            let mut model = Model::new();
            let empty = ks.used_bytes();
            before.iter().for_each(|op| apply(&ks, &mut model, op, None, &mut Vec::new()));
            // Two snapshots in a row, so that the second meets stamps of all ages.
            for ops in [&after, &then] {
                let instant = model.clone();
                let snapshot = begin(&ks, SnapshotOptions::default());
                for db in 0..3 {
                    let keys = instant.keys().filter(|k| k.0 == db).count() as u64;
                    prop_assert_eq!(snapshot.sizes(db).0, keys);
                }
                let mut blocks = Vec::new();
                for op in ops {
                    apply(&ks, &mut model, op, Some(&snapshot), &mut blocks);
                }
                // Drained early or late, the blocks are the same set; put the drained ones back in front.
                for Block { slot, db, records, keys } in blocks.into_iter().rev() {
                    snapshot.queued.fetch_add(records.len() as u64, Ordering::Relaxed);
                    let records = PlainRecords { bytes: records, ..PlainRecords::default() };
                    let block = Queued { slot, db, keys, records: Records::Plain(records) };
                    lock(&snapshot.queue).push_front(block);
                }
                prop_assert!(collect(&snapshot, &ks) == instant);
                ks.end_snapshot(&snapshot);
            }
            let last = begin(&ks, SnapshotOptions::default());
            prop_assert!(collect(&last, &ks) == model);
            ks.end_snapshot(&last);
            for slot in SLOTS {
                (0..3).for_each(|db| ks.lock_wait(Slot::new(slot).unwrap()).db_mut(db).clear());
            }
            // What is left are the databases' fixed parts.
            prop_assert!(ks.used_bytes() - empty < 3 * 800_000);
            prop_assert_eq!((ks.len(0), ks.len(1), ks.len(2)), (0, 0, 0));
        }
    }

    #[test]
    fn one_at_a_time_and_an_aborted_one_lets_go() {
        let ks = Keyspace::new(1, [1, 1]);
        let mut model = Model::new();
        apply(&ks, &mut model, &Op::SetMany(0, 0, 1), None, &mut Vec::new());
        let empty = ks.used_bytes();
        apply(&ks, &mut model, &Op::SetMany(0, 0, 2000), None, &mut Vec::new());
        let held = || ks.used_bytes() - empty;
        let full = held();
        let first = begin(&ks, SnapshotOptions::default());
        assert_eq!(
            ks.begin_snapshot(SnapshotOptions::default(), &ks.gate().close()).err(),
            Some(SnapshotBusy)
        );
        apply(&ks, &mut model, &Op::Flush(0, 0), None, &mut Vec::new());
        apply(&ks, &mut model, &Op::DeleteMany(0, 1, 1), None, &mut Vec::new());
        assert!(first.queued_bytes() > 0 && held() > full * 9 / 10, "the flushed table is still held");
        ks.end_snapshot(&first);
        assert!(first.queued_bytes() == 0 && first.next_block().unwrap().is_none() && !first.walk_next(&ks));
        assert!(held() < full * 7 / 10);
        let second = begin(&ks, SnapshotOptions::default());
        // Ending the first again does not end the second.
        ks.end_snapshot(&first);
        assert!(collect(&second, &ks) == model);
    }

    #[test]
    fn writers_are_told_when_more_waits_than_may() {
        let ks = Keyspace::new(1, [1, 1]);
        let mut model = Model::new();
        apply(&ks, &mut model, &Op::SetMany(0, 0, 2000), None, &mut Vec::new());
        let snapshot = begin(&ks, SnapshotOptions::default());
        let told = Arc::new(Mutex::new(Vec::new()));
        let theirs = told.clone();
        snapshot.set_on_full(Box::new(move |is_full| lock(&theirs).push(is_full)));
        apply(&ks, &mut model, &Op::DeleteMany(0, 0, 1), None, &mut Vec::new());
        snapshot.set_queue_limit(snapshot.queued_bytes());
        // The segment that was handed over is not again, and nobody waits for the walk.
        apply(&ks, &mut model, &Op::SetMany(0, 0, 1), None, &mut Vec::new());
        assert!(snapshot.walk_next(&ks) && lock(&told).is_empty());
        apply(&ks, &mut model, &Op::DeleteMany(0, 0, 2000), None, &mut Vec::new());
        let told = lock(&told);
        assert!(!told.is_empty() && told.iter().all(|is_full| *is_full));
    }

    #[test]
    fn only_the_slots_asked_for() {
        let ks = Keyspace::new(1, [1, 1]);
        let mut model = Model::new();
        apply(&ks, &mut model, &Op::SetMany(0, 0, 900), None, &mut Vec::new());
        let slot = slot_of(1);
        let options =
            SnapshotOptions { slots: SlotRange::new(slot, slot).map(|r| vec![r]), ..Default::default() };
        let instant: Model = model
            .clone()
            .into_iter()
            .filter(|(k, _)| {
                let number: u32 = std::str::from_utf8(&k.1[4..]).unwrap().parse().unwrap();
                slot_of(number) == slot
            })
            .collect();
        let snapshot = begin(&ks, options);
        assert_eq!(snapshot.slots_left(), 1);
        apply(&ks, &mut model, &Op::DeleteMany(0, 0, 600), None, &mut Vec::new());
        apply(&ks, &mut model, &Op::Flush(0, 0), None, &mut Vec::new());
        assert!(collect(&snapshot, &ks) == instant);
    }

    #[test]
    fn writers_and_walkers_at_once() {
        let ks = Keyspace::new(2, [1, 1]);
        let mut model = Model::new();
        apply(&ks, &mut model, &Op::SetMany(0, 0, 6000), None, &mut Vec::new());
        apply(&ks, &mut model, &Op::SetMany(1, 0, 3000), None, &mut Vec::new());
        let snapshot = begin(&ks, SnapshotOptions::default());
        std::thread::scope(|scope| {
            for thread in 0..2u32 {
                let ks = &ks;
                let mut reader = ks.gate().register();
                scope.spawn(move || {
                    let mut x = thread + 1;
                    for _ in 0..30_000 {
                        x = x.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                        let (key, db) = ((x >> 8) % 8000, (x >> 30) as u16 & 1);
                        let k = text(key);
                        let _inside = reader.enter_wait();
                        let mut guard = ks.lock_wait(slot_of(key));
                        match x >> 4 & 3 {
                            0 => drop(guard.db_mut(db).delete(&k, ks.hash(&k))),
                            _ => drop(guard.db_mut(db).set_str(&k, ks.hash(&k), b"changed", Expiry::At(1))),
                        }
                    }
                });
            }
            let snapshot = &snapshot;
            let ks = &ks;
            scope.spawn(move || while snapshot.walk_next(ks) {});
        });
        assert!(collect(&snapshot, &ks) == model);
    }
}
