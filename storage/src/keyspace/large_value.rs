//! A large collection on its way into a snapshot, in pieces: the lock of its slot is held for one at a time.
//!
//! The record's head is written when a segment is saved, with the number of elements. They follow one by one: from the walk, which
//! looks the key up for each piece, and from clients that change what the walk has not reached ([`crate::value::saving`]).

use super::Keyspace;
use super::directory::Root;
use super::entry::RawEntry;
use crate::Scale;
use crate::rdb::{Access, Format, LargeRecord, PlainRecords};
use crate::value::saving::{Element, ElementSink};
use proto::Slot;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Bytes of a value from which on it is taken in pieces. Choice: a segment of 62 smaller ones takes a millisecond.
const LARGE_BYTES: usize = 16 << 10;
/// Bytes of a piece, with what memory management adds. Choice: a tenth of a millisecond, some more if nothing is in the cache.
const PIECE_BYTES: usize = 64 << 10;

/// What large values share with their snapshot.
#[derive(Default)]
pub(super) struct Underway {
    /// Values of which something is missing.
    pub values: AtomicU32,
    /// Bytes that wait for the consumer.
    pub bytes: AtomicU64,
    pub has_ended: AtomicBool,
    /// Somebody waits for the slot that was walked last.
    pub is_slot_wanted: AtomicBool,
    pub scale: Scale,
}

impl Underway {
    /// To be called with the slot's lock held, before that is released.
    pub fn look_at_waiters(&self, keyspace: &Keyspace, slot: Slot) {
        if keyspace.line(slot).lock().is_wanted() {
            self.is_slot_wanted.store(true, Ordering::Relaxed);
        }
    }
}

/// See the module's head.
pub(super) struct LargeValue {
    pub slot: Slot,
    pub home: u16,
    key: Box<[u8]>,
    format: Format,
    record: Mutex<LargeRecord>,
    /// Elements that are missing.
    left: AtomicU64,
    /// The consumer has the record's head.
    is_begun: AtomicBool,
    underway: Arc<Underway>,
}

impl LargeValue {
    /// Begins with a value; `None`: it is taken whole. The caller holds the slot's lock and has no reference into the value.
    pub fn begin(
        (slot, home): (Slot, u16),
        entry: RawEntry,
        format: &Format,
        access: Access,
        underway: &Arc<Underway>,
    ) -> Option<Arc<LargeValue>> {
        if entry.value().outside_bytes() < underway.scale.of(LARGE_BYTES) {
            return None;
        }
        let large = Arc::new(LargeValue {
            slot,
            home,
            key: entry.key().into(),
            format: *format,
            record: Mutex::default(),
            left: AtomicU64::new(entry.value().elements()),
            is_begun: AtomicBool::new(false),
            underway: underway.clone(),
        });
        // SAFETY: the lock is held, and no reference into the value lives.
        let is_begun = unsafe { entry.value_mut() }.begin_saving(large.clone());
        if !is_begun {
            return None;
        }
        underway.values.fetch_add(1, Ordering::Relaxed);
        large.write(|record| {
            *record = LargeRecord::begin(format, entry.key(), entry.value(), entry.expire_ms(), access);
        });
        Some(large)
    }

    fn record(&self) -> MutexGuard<'_, LargeRecord> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
    fn write<R>(&self, write: impl FnOnce(&mut LargeRecord) -> R) -> R {
        let mut record = self.record();
        let before = record.ready_len();
        let result = write(&mut record);
        self.underway.bytes.fetch_add((record.ready_len() - before) as u64, Ordering::Relaxed);
        result
    }

    /// Hands over one more piece, unless somebody holds the slot for long.
    pub fn save_piece(&self, keyspace: &Keyspace) {
        if let Some(guard) = keyspace.lock_soon(self.slot) {
            self.save(keyspace, keyspace.root_ref(guard.slot(), self.home), false);
            self.underway.look_at_waiters(keyspace, self.slot);
        }
    }

    /// Hands over all that is left, from the table that the key stands in. The caller holds the slot's lock, or owns the table.
    pub fn save_rest(&self, keyspace: &Keyspace, root: &Root) {
        self.save(keyspace, root, true);
    }

    fn save(&self, keyspace: &Keyspace, root: &Root, is_rest: bool) {
        if self.is_complete() {
            return;
        }
        let found = root.find(keyspace.hash(&self.key), &self.key);
        let (_, _, entry) = found.expect("who takes the key away completes the value");
        // SAFETY: the lock is held, or the table owned, and no reference into the value lives.
        unsafe { entry.value_mut() }.save_some(if is_rest {
            usize::MAX
        } else {
            self.underway.scale.of(PIECE_BYTES)
        });
    }

    /// The next bytes of the record, and whether they begin it. If it had all before the call, no more come.
    pub fn take_ready(&self) -> (PlainRecords, bool) {
        let records = self.record().take_ready();
        self.underway.bytes.fetch_sub(records.bytes.len() as u64, Ordering::Relaxed);
        let is_first = !records.bytes.is_empty() && !self.is_begun.swap(true, Ordering::Relaxed);
        (records, is_first)
    }
    pub fn has_all(&self) -> bool {
        self.left.load(Ordering::Acquire) == 0
    }
}

impl ElementSink for LargeValue {
    fn take(&self, element: Element<'_>) {
        let left = self.write(|record| record.add(&self.format, element));
        self.left.store(left, Ordering::Release);
        if left == 0 {
            self.underway.values.fetch_sub(1, Ordering::Release);
        }
    }
    fn is_complete(&self) -> bool {
        self.has_all() || self.underway.has_ended.load(Ordering::Relaxed)
    }
}

/// Hands the rest of a collection over whose key is about to hold something else. The caller holds the slot's lock and has no
/// reference into the value.
#[inline]
pub(super) fn complete(entry: RawEntry) {
    if entry.value().is_saving() {
        // SAFETY: by contract.
        unsafe { entry.value_mut() }.save_some(usize::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::{Event, LoadOptions, RdbError, RdbWriter, dump, load};
    use crate::value::pages::PAGE_BYTES;
    use crate::value::stream::Group;
    use crate::{
        Array, Bloom, BloomParams, Collection, Expiry, Hash, List, Model, Part, Set, Snapshot,
        SnapshotOptions, Stream, StreamId, Thresholds, Value, ValueMut, ValueRef, ZSet,
    };
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Elements with what belongs to them.
    type Elements = BTreeMap<Vec<u8>, Vec<u8>>;
    type State = BTreeMap<Vec<u8>, Elements>;

    const SLOT: u16 = 7;
    const KEYS: [&str; 8] = ["set", "hash", "zset", "list", "text", "filter", "stream", "array"];

    fn elements(value: ValueRef<'_>) -> Elements {
        match value {
            ValueRef::Str(bytes) => [(b"text".to_vec(), bytes.to_vec())].into(),
            ValueRef::Set(v) => v.iter().map(|m| (m.to_vec(), Vec::new())).collect(),
            ValueRef::Hash(hash) => {
                let of = |(f, v): (&[u8], &[u8])| {
                    (f.to_vec(), [v, format!("{:?}", hash.expiry(f)).as_bytes()].concat())
                };
                hash.iter().map(of).collect()
            }
            ValueRef::List(v) => {
                v.iter().enumerate().map(|(i, entry)| (i.to_be_bytes().to_vec(), entry.to_vec())).collect()
            }
            ValueRef::ZSet(v) => v.iter().map(|(m, s)| (m.to_vec(), s.to_string().into())).collect(),
            ValueRef::Model(_) => [(b"filter".to_vec(), dump(value, &Format::default()))].into(),
            ValueRef::Stream(stream) => {
                let of = |(name, value): (Part<'_>, Part<'_>)| [name.to_vec(), value.to_vec()].concat();
                let entries = stream.log.range(StreamId::MIN, StreamId::MAX);
                let groups = stream
                    .groups()
                    .map(|(name, group)| (name.to_vec(), group.last_id.ms.to_be_bytes().to_vec()));
                entries
                    .map(|e| (e.id.to_be_bytes().to_vec(), e.fields.map(of).collect::<Vec<_>>().concat()))
                    .chain(groups)
                    .collect()
            }
            ValueRef::Array(array) => {
                array.iter().map(|(index, value)| (index.to_be_bytes().to_vec(), value.to_vec())).collect()
            }
            _ => unreachable!("not used here"),
        }
    }

    fn state(keyspace: &Keyspace) -> State {
        let guard = keyspace.lock_wait(Slot::new(SLOT).unwrap());
        let db = guard.db(0);
        let entry = |key: &str| db.get(key.as_bytes(), keyspace.hash(key.as_bytes()));
        KEYS.iter().filter_map(|key| Some((key.as_bytes().to_vec(), elements(entry(key)?.value())))).collect()
    }

    fn member(i: u32) -> Vec<u8> {
        // Some are long enough to be compressed.
        let tail = if i.is_multiple_of(5) {
            "a tail that repeats itself, repeats itself, repeats itself"
        } else {
            ""
        };
        format!("member:{i}{tail}").into_bytes()
    }

    fn add_entry(stream: &mut Stream, i: u32) {
        let id = stream.log.next_id(0).unwrap();
        stream.log.append(id, &[b"field".to_vec(), member(i)], &Thresholds::default());
    }

    /// Puts a new value of so many elements at a key.
    fn make(keyspace: &Keyspace, key: &str, len: u32) {
        let t = Thresholds::default();
        let value = match key {
            "set" => {
                let mut set = Set::new();
                (0..len).for_each(|i| _ = set.insert(&member(i), &t));
                Value::Set(set)
            }
            "hash" => {
                let mut hash = Hash::new();
                (0..len).for_each(|i| _ = hash.set(&member(i), &member(i / 2), &t));
                Value::Hash(hash)
            }
            "zset" => {
                let mut zset = ZSet::new();
                (0..len).for_each(|i| _ = zset.insert(&member(i), f64::from(i % 100), &t));
                Value::ZSet(zset)
            }
            "list" => {
                let mut list = List::new();
                (0..len).for_each(|i| list.push_back(&member(i), &t));
                Value::List(list)
            }
            "stream" => {
                let mut stream = Stream::new();
                (0..len).for_each(|i| add_entry(&mut stream, i));
                stream.add_group(b"group", Group::new(StreamId::new(u64::from(len) / 2, 0), None));
                stream.into_value()
            }
            "array" => {
                let mut array = Array::new();
                (0..len).for_each(|i| _ = array.set(u64::from(i) * 3, &member(i)));
                array.into_value()
            }
            "filter" => {
                // Of up to 200 kB.
                let params = BloomParams { capacity: u64::from(len) * 50, ..BloomParams::default() };
                let mut bloom = Bloom::with(&params, u64::MAX).unwrap();
                (0..len).for_each(|i| _ = bloom.add(&member(i), || u64::MAX));
                bloom.into_value()
            }
            _ => Value::str(&member(len).repeat(len as usize)),
        };
        let mut guard = keyspace.lock_wait(Slot::new(SLOT).unwrap());
        guard.db_mut(0).insert(key.as_bytes(), keyspace.hash(key.as_bytes()), value, None);
    }

    #[derive(Clone, Debug)]
    enum Op {
        /// Elements from a number on come, or get another value or score.
        Put(usize, u32, u32),
        Remove(usize, u32, u32),
        Delete(usize),
        SetText(usize),
        Make(usize, u32),
        Move(usize, usize),
        /// A field begins to expire, or no longer does.
        Expire(u32, bool),
        Flush,
        Walk(usize),
        Drain,
    }

    fn op() -> impl Strategy<Value = Op> {
        let (key, from, count) = (0..KEYS.len(), 0..3000u32, 1..200u32);
        prop_oneof![
            12 => (key.clone(), from.clone(), count.clone()).prop_map(|(k, f, n)| Op::Put(k, f, n)),
            12 => (key.clone(), from.clone(), count).prop_map(|(k, f, n)| Op::Remove(k, f, n)),
            1 => key.clone().prop_map(Op::Delete),
            1 => key.clone().prop_map(Op::SetText),
            1 => (key.clone(), from.clone()).prop_map(|(k, n)| Op::Make(k, n + 1)),
            1 => (key.clone(), key).prop_map(|(a, b)| Op::Move(a, b)),
            2 => (from, any::<bool>()).prop_map(|(f, yes)| Op::Expire(f, yes)),
            1 => Just(Op::Flush),
            8 => (1..6usize).prop_map(Op::Walk),
            4 => Just(Op::Drain),
        ]
    }

    fn change(keyspace: &Keyspace, key: usize, from: u32, count: u32, is_removal: bool) {
        let t = Thresholds::default();
        let key = KEYS[key].as_bytes();
        let mut guard = keyspace.lock_wait(Slot::new(SLOT).unwrap());
        let mut db = guard.db_mut(0);
        let Some(mut entry) = db.get_mut(key, keyspace.hash(key)) else { return };
        let is_empty = match (entry.value_mut(), is_removal) {
            (ValueMut::Set(v), true) => {
                (from..from + count).for_each(|i| _ = v.remove(&member(i)));
                v.is_empty()
            }
            (ValueMut::Set(v), false) => {
                (from..from + count).for_each(|i| _ = v.insert(&member(i), &t));
                false
            }
            (ValueMut::Hash(v), true) => {
                (from..from + count).for_each(|i| _ = v.remove(&member(i)));
                v.is_empty()
            }
            (ValueMut::Hash(v), false) => {
                (from..from + count).for_each(|i| _ = v.set(&member(i), &member(count), &t));
                false
            }
            (ValueMut::ZSet(v), true) => {
                (from..from + count).for_each(|i| _ = v.remove(&member(i)));
                v.is_empty()
            }
            (ValueMut::ZSet(v), false) => {
                (from..from + count).for_each(|i| _ = v.insert(&member(i), f64::from(count % 120), &t));
                false
            }
            (ValueMut::List(v), true) => {
                v.remove_range(from as usize * v.len() / 3000, count as usize);
                v.is_empty()
            }
            (ValueMut::List(v), false) => {
                // At both ends, and a few between.
                (0..count / 3).for_each(|i| v.push_back(&member(i), &t));
                (0..count / 3).for_each(|i| v.push_front(&member(i), &t));
                (0..count / 40).for_each(|i| v.insert((from + i) as usize * v.len() / 3200, b"inserted", &t));
                (0..count / 40).for_each(|i| _ = v.set((from + i) as usize * v.len() / 3200, &member(i), &t));
                false
            }
            (ValueMut::Model(Model::Bloom(v)), false) => {
                (from..from + count).for_each(|i| _ = v.add(&member(i), || u64::MAX));
                false
            }
            (ValueMut::Stream(v), false) => {
                (from..from + count).for_each(|i| add_entry(v, i));
                false
            }
            (ValueMut::Stream(v), true) => {
                (from..from + count).for_each(|i| _ = v.log.delete(StreamId::new(0, i.into())));
                v.remove_group(b"group");
                false
            }
            (ValueMut::Array(v), false) => {
                (from..from + count).for_each(|i| _ = v.set(i.into(), &member(i)));
                false
            }
            (ValueMut::Array(v), true) => {
                v.remove_range(from.into(), (from + count).into());
                v.is_empty()
            }
            (ValueMut::Str(v), _) => {
                v.iter_mut().skip(from as usize).take(count as usize).for_each(|byte| *byte = b'x');
                false
            }
            _ => false,
        };
        drop(entry);
        if is_empty {
            db.delete(key, keyspace.hash(key));
        }
    }

    fn apply(keyspace: &Keyspace, snapshot: &Snapshot, file: &mut File, op: &Op) {
        let slot = Slot::new(SLOT).unwrap();
        let hash = |key: usize| keyspace.hash(KEYS[key].as_bytes());
        match *op {
            Op::Put(key, from, count) => change(keyspace, key, from, count, false),
            Op::Remove(key, from, count) => change(keyspace, key, from, count, true),
            Op::Delete(key) => {
                keyspace.lock_wait(slot).db_mut(0).delete(KEYS[key].as_bytes(), hash(key));
            }
            Op::SetText(key) => {
                let mut guard = keyspace.lock_wait(slot);
                guard.db_mut(0).set_str(KEYS[key].as_bytes(), hash(key), b"now a text", Expiry::None);
            }
            Op::Make(key, len) => make(keyspace, KEYS[key], len),
            Op::Move(from, to) => {
                let mut guard = keyspace.lock_wait(slot);
                let mut db = guard.db_mut(0);
                if let Some(value) = db.remove(KEYS[from].as_bytes(), hash(from)) {
                    db.insert(KEYS[to].as_bytes(), hash(to), value, None);
                }
            }
            Op::Expire(field, yes) => {
                let mut guard = keyspace.lock_wait(slot);
                let mut db = guard.db_mut(0);
                if let Some(mut entry) = db.get_mut(b"hash", hash(1))
                    && let ValueMut::Hash(v) = entry.value_mut()
                {
                    v.set_expiry(&member(field), yes.then_some(1 << 41), &Thresholds::default());
                }
            }
            Op::Flush => keyspace.lock_wait(slot).db_mut(0).clear(),
            Op::Walk(times) => (0..times).for_each(|_| _ = snapshot.walk_next(keyspace)),
            Op::Drain => file.drain(snapshot),
        }
    }

    /// A file in the making.
    struct File {
        writer: RdbWriter,
        out: Vec<u8>,
        keys: usize,
    }

    impl File {
        fn begin(snapshot: &Snapshot) -> File {
            let (mut writer, mut out) = (RdbWriter::new(*snapshot.format()), Vec::new());
            writer.header(&[], &mut out);
            File { writer, out, keys: 0 }
        }
        fn drain(&mut self, snapshot: &Snapshot) {
            while let Some(block) = snapshot.next_block().unwrap() {
                self.keys += block.keys as usize;
                self.writer.records(block.db, &block.records, &mut self.out);
            }
        }
        fn complete(mut self, snapshot: &Snapshot, keyspace: &Keyspace) -> State {
            loop {
                let is_walked = snapshot.is_walked();
                self.drain(snapshot);
                if is_walked {
                    break;
                }
                assert!(snapshot.walk_next(keyspace));
            }
            assert!(snapshot.is_finished() && snapshot.queued_bytes() == 0);
            self.writer.finish(&mut self.out);
            let mut model = State::new();
            load::<RdbError>(&mut &self.out[..], LoadOptions::default(), &mut |event| {
                if let Event::Key(record) = event {
                    assert!(model.insert(record.key, elements(record.value.as_ref())).is_none());
                }
                Ok(())
            })
            .unwrap();
            assert_eq!(model.len(), self.keys);
            model
        }
    }

    fn begin(keyspace: &Keyspace) -> Arc<Snapshot> {
        keyspace.begin_snapshot(SnapshotOptions::default(), &keyspace.gate().close()).unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

        #[test]
        fn what_is_written_meanwhile_is_not_in_the_snapshot(
            lens in prop::collection::vec(1..3000u32, KEYS.len()),
            first in prop::collection::vec(op(), 0..60),
            second in prop::collection::vec(op(), 0..60),
            is_given_up in any::<bool>(),
        ) {
            let keyspace = Keyspace::new(1, [5, 6]);
            KEYS.iter().zip(&lens).for_each(|(key, len)| make(&keyspace, key, *len));
            // Twice, so that the second meets values of which the first had a part.
            for (round, ops) in [&first, &second].into_iter().enumerate() {
                let instant = state(&keyspace);
                let snapshot = begin(&keyspace);
                let mut file = File::begin(&snapshot);
                ops.iter().for_each(|op| apply(&keyspace, &snapshot, &mut file, op));
                if round == 1 || !is_given_up {
                    prop_assert!(file.complete(&snapshot, &keyspace) == instant);
                }
                keyspace.end_snapshot(&snapshot);
            }
        }
    }

    #[test]
    fn one_hold_of_the_lock_takes_a_piece() {
        for key in &KEYS[..4] {
            let keyspace = Keyspace::new(1, [5, 6]);
            make(&keyspace, key, 50_000);
            let whole = state(&keyspace);
            let snapshot = begin(&keyspace);
            let mut file = File::begin(&snapshot);
            // A client that adds a member has the segment handed over, and none of the members.
            change(&keyspace, KEYS.iter().position(|k| k == key).unwrap(), 60_000, 1, false);
            assert!(snapshot.queued_bytes() < 100);
            let mut pieces = 0;
            while !snapshot.is_walked() {
                let before = snapshot.queued_bytes();
                assert!(snapshot.walk_next(&keyspace));
                let piece = snapshot.queued_bytes() - before;
                assert!(piece <= 2 * PIECE_BYTES as u64, "{key}: {piece}");
                file.drain(&snapshot);
                pieces += 1;
            }
            assert!(pieces > 10, "{key}: {pieces}");
            assert!(file.complete(&snapshot, &keyspace) == whole);
        }
    }

    /// A filter of 256 MB whose pages all take memory.
    fn large_filter() -> Bloom {
        let params = BloomParams { capacity: 200_000_000, ..BloomParams::default() };
        let mut bloom = Bloom::with(&params, u64::MAX).unwrap();
        let pages = bloom.byte_len() / PAGE_BYTES as u64;
        (0..pages).for_each(|page| assert!(bloom.load_chunk(page * PAGE_BYTES as u64, &[1])));
        assert!(bloom.heap_bytes() > 256 << 20);
        bloom
    }

    /// Pages that two filters do not share.
    fn unshared(a: &Bloom, b: &Bloom) -> usize {
        let (a, b) = (&a.filters()[0].bytes, &b.filters()[0].bytes);
        (0..a.count()).filter(|page| !std::ptr::eq(a.page(*page), b.page(*page))).count()
    }

    #[test]
    fn of_a_large_filter_one_hold_of_the_lock_takes_references_and_copies_few_pages() {
        let keyspace = Keyspace::new(1, [5, 6]);
        let (slot, key) = (Slot::new(SLOT).unwrap(), b"filter");
        let hash = keyspace.hash(key);
        let filter = large_filter();
        let copy = filter.clone();
        assert_eq!(unshared(&filter, &copy), 0, "COPY takes references");
        keyspace.lock_wait(slot).db_mut(0).insert(key, hash, filter.into_value(), None);
        let snapshot = begin(&keyspace);
        let mut guard = keyspace.lock_wait(slot);
        let mut db = guard.db_mut(0);
        let mut entry = db.get_mut(key, hash).unwrap();
        assert_eq!(snapshot.queued_bytes(), 0, "who writes first hands over references");
        entry.change(|filter: &mut Bloom| {
            filter.add(b"new", || u64::MAX);
            let copied = unshared(filter, &copy);
            assert!((1..=filter.filters()[0].hashes as usize).contains(&copied), "{copied}");
        });
        drop(entry);
        assert!(db.delete(key, hash));
        drop(guard);
        // The consumer gets it in pieces, as it was.
        let mut bytes = 0;
        while let Some(block) = snapshot.next_block().unwrap() {
            assert!(block.records.len() < 2 * PAGE_BYTES);
            bytes += block.records.len() as u64;
        }
        assert!((copy.byte_len()..copy.byte_len() + 1000).contains(&bytes));
        assert_eq!(snapshot.queued_bytes(), 0);
        keyspace.end_snapshot(&snapshot);
    }

    #[test]
    fn of_a_long_stream_one_hold_of_the_lock_takes_references_and_copies_a_block() {
        let keyspace = Keyspace::new(1, [5, 6]);
        make(&keyspace, "stream", 100_000);
        let instant = state(&keyspace);
        let snapshot = begin(&keyspace);
        let (slot, key) = (Slot::new(SLOT).unwrap(), b"stream");
        let mut guard = keyspace.lock_wait(slot);
        let mut db = guard.db_mut(0);
        let mut entry = db.get_mut(key, keyspace.hash(key)).unwrap();
        assert_eq!(snapshot.queued_bytes(), 0, "who writes first hands over references");
        entry.change(|stream: &mut Stream| {
            let before = stream.log.share_blocks();
            assert!(before.len() > 500);
            assert!(stream.log.delete(StreamId::new(0, 50_000)));
            let after = stream.log.share_blocks();
            let sealed = before.len() - 1;
            let copied = (0..sealed).filter(|i| !before[*i].is_same(&after[*i])).count();
            assert_eq!((after.len(), copied), (before.len(), 1));
        });
        drop(entry);
        drop(guard);
        assert!(File::begin(&snapshot).complete(&snapshot, &keyspace) == instant);
        keyspace.end_snapshot(&snapshot);
    }

    #[test]
    fn a_long_string_is_copied_once_if_it_changes_while_a_snapshot_has_it() {
        let keyspace = Keyspace::new(1, [5, 6]);
        make(&keyspace, "text", 100_000);
        let instant = state(&keyspace);
        let place = || {
            let guard = keyspace.lock_wait(Slot::new(SLOT).unwrap());
            guard.db(0).get(b"text", keyspace.hash(b"text")).unwrap().shared_str().unwrap().as_ptr()
        };
        let places = [(); 3].map(|()| {
            change(&keyspace, 4, 7, 1, false);
            place()
        });
        assert!(places.iter().all(|at| *at == places[0]), "nobody else has it");
        let changed = state(&keyspace);
        assert!(changed != instant);
        let snapshot = begin(&keyspace);
        assert!(snapshot.walk_next(&keyspace));
        let before = place();
        let copies = [(); 3].map(|()| {
            change(&keyspace, 4, 9, 1, false);
            place()
        });
        assert!(copies[0] != before && copies.iter().all(|at| *at == copies[0]));
        assert!(File::begin(&snapshot).complete(&snapshot, &keyspace) == changed);
        keyspace.end_snapshot(&snapshot);
    }
}
