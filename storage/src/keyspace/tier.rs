//! Values that are not in memory: how they go to a store and come back. What an entry says of such a value is enough for all who
//! ask for its type, encoding or length.
//!
//! Invariant: each place that an entry names is counted once, and released by whoever frees or changes the entry.

use super::Keyspace;
use super::entry::{Content, Entry, RawEntry};
use super::repair::Losses;
use crate::cold::{ColdStore, Hold, Place, ReadError};
use crate::rdb::{self, Format};
use crate::value::{Kind, Value, ValueRef};
use crate::{Thresholds, cold};
use proto::Slot;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// The store of a keyspace, and of those that are filled beside it.
pub struct Tier {
    store: Arc<dyn ColdStore>,
    /// See [`Thresholds::hash_seed`].
    hash_seed: u64,
    keys: AtomicU64,
    reads: AtomicU64,
    blocking_reads: AtomicU64,
    errors: AtomicU64,
    /// Values that came back since they were used again.
    promoted: AtomicU64,
    line: AtomicU32,
    pub(super) losses: Losses,
}

/// A value could not be read from the store. The entry of its key is as it was.
#[derive(Debug)]
pub struct Unreadable {
    pub key: Box<[u8]>,
    pub error: ReadError,
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the value of key '{}' cannot be read from cold-dir: ", self.key.escape_ascii())?;
        match &self.error {
            ReadError::Io(error) => write!(f, "{error}"),
            ReadError::Damaged => write!(f, "it is damaged"),
            ReadError::Gone => write!(f, "its file is gone"),
        }
    }
}

impl Tier {
    /// `hash_seed`: as that of the thresholds with which values are made.
    pub fn new(store: Arc<dyn ColdStore>, hash_seed: u64) -> Tier {
        let [keys, reads, blocking_reads, errors, promoted] = [const { AtomicU64::new(0) }; 5];
        Tier {
            store,
            hash_seed,
            keys,
            reads,
            blocking_reads,
            errors,
            promoted,
            line: AtomicU32::new(0),
            losses: Losses::default(),
        }
    }
    pub fn store(&self) -> &dyn ColdStore {
        &*self.store
    }
    /// Keys whose values are not in memory.
    pub fn keys(&self) -> u64 {
        self.keys.load(Ordering::Relaxed)
    }
    /// The age from which on values leave memory: seconds, or how far an LFU counter is from its highest. 0: none has left by itself.
    pub fn line(&self) -> u32 {
        self.line.load(Ordering::Relaxed)
    }
    pub fn set_line(&self, age: u32) {
        self.line.store(age, Ordering::Relaxed);
    }
    pub fn promoted(&self) -> u64 {
        self.promoted.load(Ordering::Relaxed)
    }
    /// Counts a value that comes back since it was used again.
    pub fn note_promoted(&self) {
        self.promoted.fetch_add(1, Ordering::Relaxed);
    }
    /// Counts a value that a command got from the store. `is_blocking`: it was read while others waited for the slot.
    pub fn note_read(&self, is_blocking: bool) {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.blocking_reads.fetch_add(u64::from(is_blocking), Ordering::Relaxed);
    }
    /// Values that commands got from the store, and those that could not be read.
    pub fn reads(&self) -> (u64, u64) {
        (self.reads.load(Ordering::Relaxed), self.errors.load(Ordering::Relaxed))
    }
    /// Values that were read while others waited for the slot.
    pub fn blocking_reads(&self) -> u64 {
        self.blocking_reads.load(Ordering::Relaxed)
    }
    /// What is there now can be read until the result is dropped.
    pub(super) fn hold(&self) -> Hold {
        self.store.hold()
    }

    /// An entry names one place more.
    pub(super) fn take(&self) {
        self.keys.fetch_add(1, Ordering::Relaxed);
    }
    /// No entry names the place any more.
    pub(super) fn release(&self, place: Place) {
        self.keys.fetch_sub(1, Ordering::Relaxed);
        self.store.release(place);
    }

    /// Appends the value as a store gets it, the same bytes for the same value. False: it has to stay in memory, since its fields
    /// expire, it is of a type that does not go to the store, a snapshot has a part of it, or it is there already.
    pub fn write_value(entry: Entry<'_>, out: &mut Vec<u8>) -> bool {
        let value = entry.value();
        let Some(version) = version_of(value).filter(|_| !value.is_saving()) else {
            return false;
        };
        // Nothing is compressed, since the slot is locked.
        rdb::write_value(out, value, &Format { version, compress: false, checksum: false });
        true
    }

    /// Reads a value. Waits for the disk.
    pub(super) fn read(&self, key: &[u8], cold: ColdValue) -> Result<Value, Unreadable> {
        let mut buffer = Vec::new();
        self.decode(key, cold, self.read_bytes(key, cold.place, &mut buffer)?)
    }
    /// Reads what [`Tier::write_value`] has written. Waits for the disk.
    pub(super) fn read_bytes<'b>(
        &self,
        key: &[u8],
        place: Place,
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8], Unreadable> {
        let record = self.store.read(place, buffer).map_err(|error| self.failed(key, place, error))?;
        self.value_in(record, key, place)
    }
    fn value_in<'b>(
        &self,
        record: cold::Record<'b>,
        key: &[u8],
        place: Place,
    ) -> Result<&'b [u8], Unreadable> {
        match record.key == key && record.slot == Slot::of_key(key) {
            true => Ok(record.value),
            false => Err(self.failed(key, place, ReadError::Damaged)),
        }
    }
    fn decode(&self, key: &[u8], cold: ColdValue, bytes: &[u8]) -> Result<Value, Unreadable> {
        let is_as_said = |value: &Value| {
            value.kind() == cold.kind() && value.as_ref().elements() == u64::from(cold.elements)
        };
        let value = rdb::read_value(bytes, &cold.thresholds(self.hash_seed)).ok().filter(is_as_said);
        value.ok_or_else(|| self.failed(key, cold.place, ReadError::Damaged))
    }
    fn failed(&self, key: &[u8], place: Place, error: ReadError) -> Unreadable {
        // A value that was moved or deleted while it was asked for says nothing about the disk.
        if !matches!(error, ReadError::Gone) {
            self.losses.note(key, place);
            self.errors.fetch_add(1, Ordering::Relaxed);
        }
        Unreadable { key: key.into(), error }
    }

    /// Reads the value of an entry. Waits for the disk. Panics if the value is in memory.
    pub fn fetch(&self, entry: Entry<'_>) -> Result<Fetched, Unreadable> {
        let wanted = entry.wanted(0, None).expect("who fetches a value has seen that it is not in memory");
        self.fetch_wanted(&wanted, &mut Vec::new(), || 1).map(|mut fetched| fetched.remove(0))
    }

    /// Reads a value once, by way of `buffer`, and makes as many of it as are wanted when it has been read. Waits for the disk.
    pub fn fetch_wanted(
        &self,
        wanted: &Wanted,
        buffer: &mut Vec<u8>,
        count: impl FnOnce() -> usize,
    ) -> Result<Vec<Fetched>, Unreadable> {
        let bytes = self.read_bytes(&wanted.key, wanted.place(), buffer);
        // However that went.
        let count = count();
        let bytes = bytes?;
        (0..count).map(|_| self.fetched(wanted, bytes)).collect()
    }

    /// The value in bytes that the caller has read where [`ColdStore::locate`] said. `None`: they are not what was written.
    pub fn fetch_from(&self, wanted: &Wanted, bytes: &[u8]) -> Option<Fetched> {
        let record = cold::Record::read(wanted.place().number(), bytes)?;
        self.fetched(wanted, self.value_in(record, &wanted.key, wanted.place()).ok()?).ok()
    }

    pub(super) fn fetched(&self, wanted: &Wanted, value: &[u8]) -> Result<Fetched, Unreadable> {
        let Wanted { key, cold, is_raw, .. } = wanted;
        let raw = RawEntry::create(key, Content::Owned(self.decode(key, *cold, value)?), None, 0);
        if *is_raw {
            raw.mark_raw();
        }
        Ok(Fetched { raw, place: cold.place })
    }
}

/// What it takes to read a value after the slot of its key was unlocked.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The database of its key.
    pub db: u16,
    /// The access clock, if the one that met the value has set it.
    pub clock: Option<u32>,
    key: Box<[u8]>,
    cold: ColdValue,
    is_raw: bool,
}

impl Wanted {
    pub fn key(&self) -> &[u8] {
        &self.key
    }
    pub fn place(&self) -> Place {
        self.cold.place
    }
    /// Whether it is checked and decoded so quickly, in some tens of microseconds, that a thread may do it which serves clients.
    pub fn is_small(&self) -> bool {
        self.bytes() <= 32 << 10 && (self.cold.kind() == Kind::Str || self.cold.elements <= 256)
    }
    /// About what it will take of memory.
    pub fn bytes(&self) -> u64 {
        // Only strings are too long for their place to say it.
        self.cold.place.bytes().map_or(u64::from(self.cold.elements), |bytes| bytes as u64)
    }
}

/// Bytes of a collection that leaves memory. Choice: it comes back as a whole, in some milliseconds.
const COLLECTION_BYTES_MAX: usize = 1 << 20;

/// The version in which a value is written. `None`: it has to stay in memory.
fn version_of(value: ValueRef<'_>) -> Option<u16> {
    match value {
        ValueRef::Array(_) | ValueRef::Model(_) | ValueRef::Cold(_) => None,
        value if value.outside_bytes() > COLLECTION_BYTES_MAX => None,
        ValueRef::Hash(hash) if hash.next_expiry().is_some() => None,
        // A file does not say when they may be forgotten.
        ValueRef::Stream(stream) if stream.producers.is_some() => None,
        ValueRef::Stream(_) => Some(12),
        // Later ones round scores.
        _ => Some(9),
    }
}

impl Entry<'_> {
    /// What it takes to read the value, which belongs to a key of database `db`, later. `None`: it is in memory. `clock`: see
    /// [`Wanted::clock`].
    pub fn wanted(&self, db: u16, clock: Option<u32>) -> Option<Wanted> {
        let cold = self.raw.cold()?;
        Some(Wanted { db, clock, key: self.key().into(), cold, is_raw: self.raw.is_raw() })
    }

    /// Bytes of memory that are free when the value has left it; 0: it has to stay.
    pub fn gain(&self) -> usize {
        let gain = self.bytes().saturating_sub(self.raw.cold_bytes());
        if gain == 0 || version_of(self.value()).is_none() { 0 } else { gain }
    }

    /// Notes that the value was looked at where it is, in the store. Returns how many seconds ago it was the time before, to eight
    /// seconds; `None`: never, or that is long ago.
    pub fn note_look(&self, now_ms: i64) -> Option<u32> {
        let cold = self.raw.cold()?;
        self.raw.set_cold_form(cold.looked_at(Some(look_at(now_ms))));
        cold.look().map(|before| ago(before, now_ms) * LOOK_S)
    }
    /// Forgets a look that is so old that its number will soon stand for a new one.
    pub fn forget_look(&self, now_ms: i64) {
        if let Some(cold) = self.raw.cold()
            && cold.look().is_some_and(|look| ago(look, now_ms) > LOOKS / 2)
        {
            self.raw.set_cold_form(cold.looked_at(None));
        }
    }
}

/// Seconds that looks are apart to be told from each other.
const LOOK_S: u32 = 8;
/// Numbers for times of looks, which go round after an hour. One more stands for none.
const LOOKS: u32 = (1 << (u16::BITS - LOOK_SHIFT)) - 1;

fn look_at(now_ms: i64) -> u32 {
    (now_ms / 1000 / i64::from(LOOK_S)).rem_euclid(LOOKS.into()) as u32
}
fn ago(look: u32, now_ms: i64) -> u32 {
    (look_at(now_ms) + LOOKS - look) % LOOKS
}

/// An entry beside the one of its key, with the value in memory.
pub struct Fetched {
    raw: RawEntry,
    place: Place,
}

// SAFETY: it owns its entry, whose value is Send.
unsafe impl Send for Fetched {}

impl Fetched {
    /// The value, with what the entry of its key says besides.
    pub fn beside(&mut self, entry: Entry<'_>) -> Entry<'_> {
        self.follow(entry.raw);
        Entry::new(self.raw)
    }
    fn follow(&mut self, entry: RawEntry) {
        self.raw.set_clock(entry.clock());
        if self.raw.expire_ms() != entry.expire_ms() {
            // SAFETY: it is owned here, and only the result is used.
            self.raw = unsafe { self.raw.set_expire(entry.expire_ms()) };
        }
    }
    pub fn key(&self) -> &[u8] {
        self.raw.key()
    }
    pub fn value(&self) -> ValueRef<'_> {
        Entry::new(self.raw).value()
    }
    /// Where the value was read. It is that of its key for as long as the entry names this place.
    pub fn place(&self) -> Place {
        self.place
    }
    /// The entry, to stand where `old` does.
    pub(super) fn into_entry(mut self, old: RawEntry) -> RawEntry {
        self.follow(old);
        let raw = self.raw;
        std::mem::forget(self);
        raw
    }
}

impl Drop for Fetched {
    fn drop(&mut self) {
        // SAFETY: nothing else knows the entry.
        unsafe { self.raw.free() };
    }
}

/// What an entry says of a value that is in the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ColdValue {
    /// The kind in the low three bits, the encoding's place in [`ENCODINGS`] in four, and the time of the last look.
    form: u16,
    /// Elements, fields or entries; bytes of a string.
    pub elements: u32,
    pub place: Place,
}

const KIND_BITS: u32 = 3;
const LOOK_SHIFT: u32 = 7;
const _: () = assert!(ENCODINGS.len() <= 1 << (LOOK_SHIFT - KIND_BITS));
const _: () = assert!((Kind::Stream as u8) < 1 << KIND_BITS);
/// By their numbers, which thin bases store.
const ENCODINGS: [&str; 9] =
    ["raw", "int", "embstr", "quicklist", "listpack", "intset", "hashtable", "skiplist", "stream"];

impl ColdValue {
    pub(super) fn new(form: u16, elements: u32, place: Place) -> ColdValue {
        ColdValue { form, elements, place }
    }
    /// Of a value in memory, whose bytes are at `place` from now on.
    fn of(entry: Entry<'_>, place: Place) -> ColdValue {
        let encoding = ENCODINGS.iter().position(|name| *name == entry.encoding());
        let encoding = encoding.expect("all that goes to a store has one of these");
        let elements = entry.value().elements().try_into().expect("no string is longer");
        ColdValue { form: entry.kind() as u16 | (encoding << KIND_BITS) as u16, elements, place }
    }
    pub(super) fn form(self) -> u16 {
        self.form
    }
    /// Kind and encoding in seven bits, for a file.
    pub(crate) fn stored_form(self) -> u8 {
        self.looked_at(None) as u8
    }
    /// From [`ColdValue::stored_form`]. `None`: no value in a store has that form.
    pub(crate) fn from_stored(form: u8, elements: u32, place: Place) -> Option<ColdValue> {
        let is_known =
            form % (1 << KIND_BITS) <= Kind::Stream as u8 && usize::from(form >> KIND_BITS) < ENCODINGS.len();
        is_known.then_some(ColdValue { form: form.into(), elements, place })
    }
    pub(super) fn kind_of(form: u16) -> Kind {
        Kind::ALL[form as usize & ((1 << KIND_BITS) - 1)]
    }
    pub fn kind(self) -> Kind {
        ColdValue::kind_of(self.form)
    }
    /// The name OBJECT ENCODING prints.
    pub fn encoding(self) -> &'static str {
        ENCODINGS[(self.form as usize % (1 << LOOK_SHIFT)) >> KIND_BITS]
    }
    /// When the value was last looked at in the store.
    fn look(self) -> Option<u32> {
        u32::from(self.form >> LOOK_SHIFT).checked_sub(1)
    }
    /// [`ColdValue::form`] after a look.
    fn looked_at(self, look: Option<u32>) -> u16 {
        let look = look.map_or(0, |look| look + 1);
        (self.form % (1 << LOOK_SHIFT)) | (look << LOOK_SHIFT) as u16
    }

    /// Those with which the value gets the encoding that it had.
    fn thresholds(self, hash_seed: u64) -> Thresholds {
        let is_small = matches!(self.encoding(), "listpack" | "intset");
        let max = if is_small { usize::MAX } else { 0 };
        Thresholds {
            hash_max_listpack_entries: max,
            hash_max_listpack_value: max,
            set_max_intset_entries: max,
            zset_max_listpack_entries: max,
            zset_max_listpack_value: max,
            stream_node_max_bytes: 0,
            stream_node_max_entries: 0,
            hash_seed,
            ..Thresholds::default()
        }
    }
}

impl RawEntry {
    /// The entry as it is when its value is at `place` alone.
    pub(super) fn chilled(self, place: Place) -> RawEntry {
        let value = ColdValue::of(Entry::new(self), place);
        RawEntry::create_cold(self.key(), value, self.expire_ms(), self.clock(), self.is_raw())
    }
}

impl Keyspace {
    /// Calls `f` with the value of an entry, wherever that is. Waits for the disk if it is not in memory.
    pub fn with_value<R>(
        &self,
        entry: Entry<'_>,
        f: impl FnOnce(ValueRef<'_>) -> R,
    ) -> Result<R, Unreadable> {
        match (entry.cold(), self.tier()) {
            (Some(cold), Some(tier)) => Ok(f(tier.read(entry.key(), cold)?.as_ref())),
            _ => Ok(f(entry.value())),
        }
    }

    /// Releases the place of an entry that is about to be freed or to get another value.
    #[inline]
    pub(super) fn give_up(&self, raw: RawEntry) {
        if let Some(cold) = raw.cold() {
            self.tier().expect("the value is there").release(cold.place);
        }
    }
}

/// The collector asks which records are still wanted, and says where they went.
impl cold::Owner for &Keyspace {
    fn wants(&mut self, record: &cold::Record<'_>, place: Place) -> bool {
        self.entry_at(record, place).is_some()
    }
    fn moved(&mut self, record: &cold::Record<'_>, from: Place, to: Place) -> bool {
        self.entry_at(record, from).map(|(_guard, raw)| raw.set_place(to)).is_some()
    }
}

impl Keyspace {
    /// The entry that names this place, with its slot locked. The record's database is no help: tables change hands.
    fn entry_at(&self, record: &cold::Record<'_>, place: Place) -> Option<(crate::SlotGuard<'_>, RawEntry)> {
        let guard = self.lock_wait(record.slot);
        let hash = self.hash(record.key);
        let found = (0..self.databases()).find_map(|home| {
            let (_, _, raw) = self.root_ref(record.slot, home).find(hash, record.key)?;
            raw.cold().is_some_and(|cold| cold.place == place).then_some(raw)
        });
        found.map(|raw| (guard, raw))
    }
}
