//! Finds the time series of a database by their labels. Each slot lists its series. Each slot also has a Bloom filter of their
//! labels; these are stored by rows, with one bit for each slot, so a few rows tell which slots are worth a look.
//!
//! Invariant: only [`super::db::DbMut`] changes a slot's list, where a key comes, goes or is replaced. So the list is exact through
//! renames, expiry, flushes and slot moves.
//! Invariant: the bits of a listed series are never cleared, so a query reads rows without a lock.

use super::Keyspace;
use super::keyhash::KeyHasher;
use crate::value::cpu_prefetch::{prefetch_from, prefetch_value};
use crate::value::series::{Label, Labels, Series};
use arrayvec::ArrayVec;
use hashbrown::HashTable;
use proto::Slot;
use smallvec::SmallVec;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock};

/// Choice: 2 MiB when all are in use. With a million series one slot in fifty is looked at in vain.
const ROWS: usize = 1024;
const WORDS: usize = Slot::COUNT / 64;
/// Lists that a query reads at a time. Choice: about as many as a core reads lines.
const TOGETHER: usize = 16;
/// What a series takes in a list that is half full.
pub(crate) const LISTED_BYTES: usize = 2 * size_of::<Listed>();

/// See the module's head.
pub(crate) struct LabelIndex {
    /// In groups of 64 slots.
    lists: [OnceLock<Box<[Mutex<List>; 64]>>; WORDS],
    rows: [OnceLock<Box<[AtomicU64; WORDS]>>; ROWS],
}

#[derive(Default)]
struct List {
    series: HashTable<Listed>,
    /// Series that have left since the slot's bits were exact.
    left: usize,
}

pub(crate) struct Listed {
    /// A Bloom filter of its labels.
    signature: u64,
    labels: Labels,
}

/// The hash of a label with its value.
#[derive(Clone, Copy)]
pub struct LabelHash(u64);

impl LabelHash {
    fn of(hasher: KeyHasher, (name, value): Label<'_>) -> LabelHash {
        LabelHash(hasher.hash(name).rotate_left(31) ^ hasher.hash(value))
    }
    fn rows(self) -> [usize; 3] {
        [0, 10, 20].map(|shift| (self.0 >> shift) as usize % ROWS)
    }
    #[inline]
    fn signature(self) -> u64 {
        1 << (self.0 >> 32 & 63) | 1 << (self.0 >> 40 & 63) | 1 << (self.0 >> 48 & 63)
    }
}

/// What rules of compaction a keyspace has had. It never falls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Linking {
    None,
    WithinSlots,
    AcrossSlots,
}

#[derive(Default)]
pub(crate) struct SharedLinking {
    level: AtomicU8,
    /// One bit for each slot that has had an end of a rule.
    slots: OnceLock<Box<[AtomicU64; WORDS]>>,
}

impl LabelIndex {
    fn list(&self, slot: Slot) -> MutexGuard<'_, List> {
        self.unlocked(slot).lock().expect("no holder panics")
    }
    fn unlocked(&self, slot: Slot) -> &Mutex<List> {
        let group =
            self.lists[slot.index() / 64].get_or_init(|| Box::new(std::array::from_fn(|_| Mutex::default())));
        &group[slot.index() % 64]
    }

    fn insert(&self, hasher: KeyHasher, slot: Slot, labels: &Labels) {
        let (mut list, mut signature) = (self.list(slot), 0);
        // Choice: so seldom that it costs each series that has left little.
        if list.left > list.series.len() + 16 {
            self.clear_unused(hasher, slot, &mut list);
        }
        for hash in labels.iter().map(|label| LabelHash::of(hasher, label)) {
            signature |= hash.signature();
            for row in hash.rows() {
                let row = self.rows[row].get_or_init(|| Box::new([const { AtomicU64::new(0) }; WORDS]));
                super::set_bit(&row[..], slot, true);
            }
        }
        let listed = Listed { signature, labels: labels.clone() };
        list.series.insert_unique(hasher.hash(labels.key()), listed, |own| hasher.hash(own.labels.key()));
    }

    fn clear_unused(&self, hasher: KeyHasher, slot: Slot, list: &mut List) {
        let mut is_used = [false; ROWS];
        let labels = list.series.iter().flat_map(|listed| listed.labels.iter());
        labels.flat_map(|label| LabelHash::of(hasher, label).rows()).for_each(|row| is_used[row] = true);
        for row in (0..ROWS).filter(|row| !is_used[*row]).filter_map(|row| self.rows[row].get()) {
            super::set_bit(&row[..], slot, false);
        }
        list.left = 0;
    }

    /// Removes the entry of a key, unless it has these labels. The entry of a series that stays is there for any query meanwhile.
    fn remove_other(&self, hasher: KeyHasher, slot: Slot, key: &[u8], kept: Option<&Labels>) {
        let mut list = self.list(slot);
        let is_other = |own: &Listed| own.labels.key() == key && Some(&own.labels) != kept;
        let Ok(entry) = list.series.find_entry(hasher.hash(key), is_other) else { return };
        entry.remove();
        list.left += 1;
        if list.series.capacity() > 8 * list.series.len() {
            list.series.shrink_to_fit(|own| hasher.hash(own.labels.key()));
        }
    }
}

impl Keyspace {
    fn label_index(&self, home: u16) -> Option<&LabelIndex> {
        self.homes[home as usize].get()?.labels.get().map(|index| &**index)
    }

    /// Notes which series is at a key now. The slot is locked.
    pub(super) fn relist(&self, slot: Slot, home: u16, key: &[u8], series: Option<&Series>) {
        self.note_series(series.is_some());
        for partner in series.into_iter().flat_map(Series::partners) {
            self.note_linked(slot);
            self.note_linking(if Slot::of_key(partner) == slot {
                Linking::WithinSlots
            } else {
                Linking::AcrossSlots
            });
        }
        let labels = series.map(Series::labels).filter(|labels| labels.iter().next().is_some());
        if let Some(labels) = labels {
            self.list_labels(slot, home, labels);
        }
        if let Some(index) = self.label_index(home) {
            index.remove_other(self.hasher, slot, key, labels);
        }
    }

    fn list_labels(&self, slot: Slot, home: u16, labels: &Labels) {
        let new = || {
            Box::new(LabelIndex {
                lists: [const { OnceLock::new() }; _],
                rows: [const { OnceLock::new() }; _],
            })
        };
        let index = self.home(home).labels.get_or_init(new);
        if index.list(slot).series.find(self.hash(labels.key()), |own| own.labels == *labels).is_none() {
            index.insert(self.hasher, slot, labels);
        }
    }

    /// Empties the list of a slot whose table is taken out.
    pub(super) fn take_listed(&self, slot: Slot, home: u16) -> HashTable<Listed> {
        let Some(mut list) = self.label_index(home).map(|index| index.list(slot)) else {
            return HashTable::new();
        };
        list.left += list.series.len();
        std::mem::take(&mut list.series)
    }

    /// Lists the series of a table that has come from another keyspace.
    pub(super) fn adopt_listed(&self, other: &Keyspace, slot: Slot, db: u16) {
        self.note_linking(other.linking());
        if other.may_have_rules(slot) {
            self.note_linked(slot);
        }
        self.note_series(other.has_had_series());
        self.note_graph(other.has_had_graphs());
        other
            .take_listed(slot, db)
            .iter()
            .for_each(|listed| self.list_labels(slot, self.place(db), &listed.labels));
    }

    fn note_linked(&self, slot: Slot) {
        let slots = self.linking.slots.get_or_init(|| Box::new([const { AtomicU64::new(0) }; WORDS]));
        super::set_bit(&slots[..], slot, true);
    }
    /// False: no series of this slot has a rule. The slot is locked.
    #[inline]
    pub fn may_have_rules(&self, slot: Slot) -> bool {
        let word =
            self.linking.slots.get().map_or(0, |slots| slots[slot.index() / 64].load(Ordering::Relaxed));
        word >> (slot.index() % 64) & 1 == 1
    }
    fn note_linking(&self, linking: Linking) {
        if self.linking() < linking {
            self.linking.level.fetch_max(linking as u8, Ordering::Relaxed);
        }
    }
    /// It counts the series of the slots that the caller has locked.
    #[inline]
    pub fn linking(&self) -> Linking {
        [Linking::None, Linking::WithinSlots, Linking::AcrossSlots]
            [usize::from(self.linking.level.load(Ordering::Relaxed))]
    }

    pub fn label_hash(&self, label: Label<'_>) -> LabelHash {
        LabelHash::of(self.hasher, label)
    }

    /// The slots that may have a series with one label of each of these lists.
    pub fn slots_with_labels(&self, db: u16, wanted: &[Vec<LabelHash>]) -> Vec<Slot> {
        let home = self.place(db);
        let Some(index) = self.label_index(home) else { return Vec::new() };
        let load = |word: &AtomicU64| word.load(Ordering::Relaxed);
        let (mut words, occupied) = ([u64::MAX; WORDS], &self.home(home).occupied);
        for choices in wanted {
            let mut any = [0; WORDS];
            for hash in choices {
                if let [Some(a), Some(b), Some(c)] = hash.rows().map(|row| index.rows[row].get()) {
                    [a, b, c].into_iter().for_each(|row| prefetch_value(&**row));
                    (0..WORDS).for_each(|at| any[at] |= load(&a[at]) & load(&b[at]) & load(&c[at]));
                }
            }
            words.iter_mut().zip(&any).for_each(|(word, any)| *word &= any);
        }
        let mut slots = Vec::with_capacity(TOGETHER);
        for (at, word) in words.iter().enumerate().filter(|(_, word)| **word != 0) {
            let mut word = word & load(&occupied[at]);
            while word != 0 {
                slots.extend(Slot::new(64 * at as u16 + word.trailing_zeros() as u16));
                word &= word - 1;
            }
        }
        slots
    }

    /// Adds the series of a slot that may have such labels, expired or not, if `may_read` allows for a list of its length. The slot
    /// need not be locked: then a series whose labels are being changed may be there twice.
    pub fn series_with_labels(
        &self,
        db: u16,
        slot: Slot,
        wanted: &[Vec<LabelHash>],
        may_read: impl FnOnce(usize) -> bool,
        out: &mut Vec<Labels>,
    ) {
        let mut may_read = Some(may_read);
        self.series_of_slots(
            db,
            &[slot],
            wanted,
            &mut |len| may_read.take().is_some_and(|may| may(len)),
            out,
        );
    }

    /// The same for several slots, which ascend. Their reads of memory overlap.
    pub fn series_of_slots(
        &self,
        db: u16,
        slots: &[Slot],
        wanted: &[Vec<LabelHash>],
        may_read: &mut dyn FnMut(usize) -> bool,
        out: &mut Vec<Labels>,
    ) {
        let Some(index) = self.label_index(self.place(db)) else { return };
        let may_match = |own: &&Listed| {
            wanted.iter().all(|choices| choices.iter().any(|hash| hash.signature() & !own.signature == 0))
        };
        assert!(slots.is_sorted_by(|a, b| a < b), "lists are locked in this order");
        for slots in slots.chunks(TOGETHER) {
            slots.iter().for_each(|slot| prefetch_value(index.unlocked(*slot)));
            let mut lists: ArrayVec<_, TOGETHER> = slots.iter().map(|slot| index.list(*slot)).collect();
            lists.retain(|list| may_read(list.series.len()));
            // A table has its entries below each other, from its first on.
            for first in lists.iter().filter_map(|list| list.series.iter().next()) {
                prefetch_from(std::ptr::from_ref(first).wrapping_sub(7).cast(), 8 * size_of::<Listed>());
            }
            let mut found = SmallVec::<[&Labels; 2 * TOGETHER]>::new();
            for own in lists.iter().flat_map(|list| &list.series).filter(may_match) {
                own.labels.prefetch();
                found.push(&own.labels);
            }
            out.extend(found.into_iter().cloned());
        }
    }
}
