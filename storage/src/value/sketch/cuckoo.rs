//! Cuckoo filters that grow: tables of buckets with fingerprints of one byte. An item may stand in one of two buckets of each
//! table. Where both are full, others are moved to their second bucket, and if that does not help a table is added.
//!
//! Fingerprints stand where RedisBloom puts them after the same commands, so that files and dumps go both ways.

use super::murmur::hash64;
use crate::slab::class_size;
use crate::value::pages::{self, Pages};
use std::collections::BTreeMap;

/// See the module's head.
#[derive(Clone)]
pub struct Cuckoo(Box<Parts>);

#[derive(Clone)]
struct Parts {
    params: CuckooParams,
    items: u64,
    /// Since items were last moved to older tables.
    deletes: u64,
    /// At least one. The first has as many buckets as the parameters say.
    tables: Vec<Table>,
}

#[derive(Clone)]
struct Table {
    /// A power of two.
    buckets: u64,
    bytes: Pages,
}

/// What a filter is made of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CuckooParams {
    /// Of the first table, a power of two.
    pub buckets: u64,
    /// Fingerprints in a bucket, 1 to 255.
    pub bucket_len: u16,
    /// How many fingerprints may be moved for one item, 1 and up.
    pub moves_max: u16,
    /// How many times as many buckets each table has as the one before: 0 or a power of two. 0: there is one table.
    pub growth: u16,
}

/// What became of an item that was to be added.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Insertion {
    Inserted,
    /// It, or one with the same fingerprint, is there.
    Exists,
    /// The filter is full and must not grow.
    Full,
    /// The next table would be too large. Nothing was changed.
    TooLarge,
}

/// No fingerprint: the place is free.
const FREE: u8 = 0;
/// Tables that a file may have. A filter that grows stops long before.
const TABLES_MAX: usize = u16::MAX as usize;
/// Part of the items that were deleted from which on the others are moved to older tables.
const DELETES_PART: f64 = 0.1;

/// While a filter is compacted: how many of the oldest tables have no room in these two buckets. They only get fuller meanwhile.
type FullTables = BTreeMap<[u64; 2], usize>;
/// Fewer full tables are looked at again.
const MANY_TABLES: usize = 64;

/// Where an item may stand: the hashes of its two buckets.
#[derive(Clone, Copy)]
struct Places {
    fingerprint: u8,
    hashes: [u64; 2],
}

impl Places {
    fn of(item: &[u8]) -> Places {
        let hash = hash64(item, 0);
        Places::from_bucket((hash % 255) as u8 + 1, hash)
    }
    /// Of a fingerprint that stands in a bucket.
    fn from_bucket(fingerprint: u8, hash: u64) -> Places {
        Places { fingerprint, hashes: [hash, other(fingerprint, hash)] }
    }
}
/// The second bucket of a fingerprint that may stand in the first, and the first of one that stands in the second.
fn other(fingerprint: u8, hash: u64) -> u64 {
    hash ^ (u64::from(fingerprint) * 0x5bd1_e995)
}

impl CuckooParams {
    /// With the least number of buckets that hold `capacity` items. RedisBloom rounds the growth up as well.
    pub fn new(capacity: u64, bucket_len: u16, moves_max: u16, growth: u16) -> CuckooParams {
        let growth = if growth == 0 { 0 } else { growth.next_power_of_two() };
        let buckets = (capacity / u64::from(bucket_len)).next_power_of_two();
        CuckooParams { buckets, bucket_len, moves_max, growth }
    }
    /// Buckets of a table by its number. `None`: more than there are numbers.
    fn buckets_of(&self, number: usize) -> Option<u64> {
        let growth = u64::from(self.growth).checked_pow(u32::try_from(number).ok()?)?;
        self.buckets.checked_mul(growth)
    }
    fn is_sound(&self) -> bool {
        self.buckets.is_power_of_two()
            && (1..=255).contains(&self.bucket_len)
            && self.moves_max > 0
            && (self.growth == 0 || self.growth.is_power_of_two())
    }
}

impl Table {
    /// `None`: it would take more than `bytes_max`.
    fn new(buckets: u64, bucket_len: u16, bytes_max: u64) -> Option<Table> {
        let bytes = buckets.checked_mul(bucket_len.into()).filter(|bytes| *bytes <= bytes_max)?;
        Some(Table { buckets, bytes: Pages::zeroed(bytes) })
    }

    /// Where the bucket of a hash begins.
    fn bucket(&self, hash: u64, bucket_len: u16) -> u64 {
        hash % self.buckets * u64::from(bucket_len)
    }
    fn byte(&self, at: u64) -> u8 {
        let [byte] = self.bytes.array(at);
        byte
    }
    /// The places of an item that hold `byte`, those of its first bucket before those of its second.
    fn find(&self, places: Places, bucket_len: u16, byte: u8) -> impl Iterator<Item = u64> + use<'_> {
        let buckets = places.hashes.map(|hash| self.bucket(hash, bucket_len));
        let all = buckets.into_iter().flat_map(move |start| start..start + u64::from(bucket_len));
        all.filter(move |at| self.byte(*at) == byte)
    }
    /// Replaces the first of the bytes that [`Table::find`] finds. False: there is none.
    fn replace(&mut self, places: Places, bucket_len: u16, byte: u8, by: u8) -> bool {
        let found = self.find(places, bucket_len, byte).next();
        found.into_iter().for_each(|at| self.bytes.set_array(at, [by]));
        found.is_some()
    }
}

impl Cuckoo {
    /// `None`: it would take more than `bytes_max`.
    pub fn with(params: &CuckooParams, bytes_max: u64) -> Option<Cuckoo> {
        assert!(params.is_sound());
        let first = Table::new(params.buckets, params.bucket_len, bytes_max)?;
        Some(Cuckoo(Box::new(Parts { params: *params, items: 0, deletes: 0, tables: vec![first] })))
    }

    /// A filter of parts that came from elsewhere. `None`: they do not fit together.
    pub fn from_parts(params: CuckooParams, items: u64, deletes: u64, tables: Vec<Pages>) -> Option<Cuckoo> {
        if !params.is_sound() || !(1..=TABLES_MAX).contains(&tables.len()) {
            return None;
        }
        let tables = tables.into_iter().enumerate().map(|(number, bytes)| {
            let buckets = params.buckets_of(number).filter(|buckets| *buckets > 0)?;
            let is_sound = buckets.checked_mul(params.bucket_len.into()) == Some(bytes.len());
            is_sound.then_some(Table { buckets, bytes })
        });
        Some(Cuckoo(Box::new(Parts { params, items, deletes, tables: tables.collect::<Option<_>>()? })))
    }

    /// Lengths of the tables of a filter with so many. `None`: there is no such filter.
    pub fn table_lens(params: &CuckooParams, tables: usize) -> Option<Vec<u64>> {
        let is_sound = params.is_sound() && (1..=TABLES_MAX).contains(&tables);
        let len = |number| params.buckets_of(number)?.checked_mul(params.bucket_len.into());
        if is_sound { (0..tables).map(len).collect() } else { None }
    }

    pub fn params(&self) -> &CuckooParams {
        &self.0.params
    }
    pub fn items(&self) -> u64 {
        self.0.items
    }
    pub fn deletes(&self) -> u64 {
        self.0.deletes
    }
    pub fn tables(&self) -> impl ExactSizeIterator<Item = &Pages> {
        self.0.tables.iter().map(|table| &table.bytes)
    }
    /// Bytes of all tables.
    pub fn byte_len(&self) -> u64 {
        self.tables().map(Pages::len).sum()
    }
    /// Memory behind the value itself.
    pub fn heap_bytes(&self) -> usize {
        let list = class_size(self.0.tables.capacity() * size_of::<Table>());
        size_of::<Parts>() + list + self.tables().map(Pages::heap_bytes).sum::<usize>()
    }

    /// Whether an item was added, or one with the same fingerprint.
    pub fn contains(&self, item: &[u8]) -> bool {
        self.found(item).next().is_some()
    }
    /// How often an item was added, with those that have the same fingerprint.
    pub fn count(&self, item: &[u8]) -> u64 {
        self.found(item).count() as u64
    }
    fn found(&self, item: &[u8]) -> impl Iterator<Item = u64> + use<'_> {
        let (places, len) = (Places::of(item), self.0.params.bucket_len);
        self.0.tables.iter().flat_map(move |table| table.find(places, len, places.fingerprint))
    }

    /// Adds an item, also if it is there. If the filter has to grow, `room` says how many bytes the next table may take.
    pub fn insert(&mut self, item: &[u8], room: impl FnOnce() -> u64) -> Insertion {
        let (places, len) = (Places::of(item), self.0.params.bucket_len);
        let is_inserted =
            self.0.tables.iter_mut().rev().any(|table| table.replace(places, len, FREE, places.fingerprint))
                || self.insert_by_moves(places);
        if !is_inserted {
            if self.0.params.growth == 0 {
                return Insertion::Full;
            }
            let next =
                self.0.params.buckets_of(self.0.tables.len()).filter(|_| self.0.tables.len() < TABLES_MAX);
            let Some(mut next) = next.and_then(|buckets| Table::new(buckets, len, room())) else {
                return Insertion::TooLarge;
            };
            next.replace(places, len, FREE, places.fingerprint);
            self.0.tables.push(next);
        }
        self.0.items += 1;
        Insertion::Inserted
    }
    /// As [`Cuckoo::insert`], unless the item is there.
    pub fn insert_new(&mut self, item: &[u8], room: impl FnOnce() -> u64) -> Insertion {
        if self.contains(item) { Insertion::Exists } else { self.insert(item, room) }
    }

    /// Puts a fingerprint into the full bucket of the newest table. The one that was there goes to its other bucket, and so on.
    /// False: there were too many moves, and all are undone.
    fn insert_by_moves(&mut self, places: Places) -> bool {
        let (len, moves_max) = (self.0.params.bucket_len, self.0.params.moves_max);
        let table = self.0.tables.last_mut().expect("there is one");
        let mut moved = places.fingerprint;
        let mut bucket = places.hashes[0] % table.buckets;
        let mut swapped = Vec::new();
        for number in 0..u64::from(moves_max) {
            let at = bucket * u64::from(len) + number % u64::from(len);
            let old = table.byte(at);
            table.bytes.set_array(at, [moved]);
            swapped.push((at, old));
            moved = old;
            bucket = other(moved, bucket) % table.buckets;
            let start = bucket * u64::from(len);
            if let Some(free) = (start..start + u64::from(len)).find(|at| table.byte(*at) == FREE) {
                table.bytes.set_array(free, [moved]);
                return true;
            }
        }
        swapped.into_iter().rev().for_each(|(at, old)| table.bytes.set_array(at, [old]));
        false
    }

    /// Takes one item out, or one with the same fingerprint. False: there is none.
    pub fn delete(&mut self, item: &[u8]) -> bool {
        let (places, len) = (Places::of(item), self.0.params.bucket_len);
        if !self.0.tables.iter_mut().rev().any(|table| table.replace(places, len, places.fingerprint, FREE)) {
            return false;
        }
        self.0.items = self.0.items.saturating_sub(1);
        self.0.deletes += 1;
        if self.has_many_deletes(0) {
            self.compact(false);
        }
        true
    }
    /// Whether after so many more the items are moved to older tables, which looks at all of them.
    pub fn has_many_deletes(&self, more: u64) -> bool {
        let items = self.0.items.saturating_sub(more);
        self.0.tables.len() > 1 && (self.0.deletes + more) as f64 > items as f64 * DELETES_PART
    }

    /// Moves items to older tables, from the newest on, and lets go of the newest ones that are empty then. Unless `is_full`, it
    /// ends at the first table of which something is left.
    pub fn compact(&mut self, is_full: bool) {
        let mut full = FullTables::new();
        for number in (1..self.0.tables.len()).rev() {
            let is_empty = self.compact_table(number, &mut full);
            if is_empty && number == self.0.tables.len() - 1 {
                self.0.tables.pop();
            }
            if !is_empty && !is_full {
                break;
            }
        }
        self.0.deletes = 0;
    }
    fn compact_table(&mut self, number: usize, full: &mut FullTables) -> bool {
        let len = self.0.params.bucket_len;
        let (older, table) = self.0.tables.split_at_mut(number);
        let table = &mut table[0];
        let mut is_empty = true;
        for at in 0..table.bytes.len() {
            let fingerprint = table.byte(at);
            if fingerprint == FREE {
                continue;
            }
            let places = Places::from_bucket(fingerprint, at / u64::from(len));
            let from = full.get(&places.hashes).map_or(0, |count| number.min(*count));
            let moved_to =
                (from..number).find(|older_one| older[*older_one].replace(places, len, FREE, fingerprint));
            if let count @ MANY_TABLES.. = moved_to.unwrap_or(number) {
                full.insert(places.hashes, count);
            }
            if moved_to.is_some() {
                table.bytes.set_array(at, [FREE]);
            } else {
                is_empty = false;
            }
        }
        is_empty
    }

    /// The bytes from a place on, at most `max` and no more than to the end of a table. `None`: the last table ends before.
    pub fn chunk(&self, at: u64, max: u64) -> Option<(u64, impl Iterator<Item = &[u8]>)> {
        let (number, from) = pages::locate(self.tables(), at)?;
        let bytes = &self.0.tables[number].bytes;
        let len = max.min(bytes.len() - from);
        Some((len, bytes.pieces(from..from + len)))
    }
    /// Replaces bytes from a place on. False: they are not all of one table, and nothing was changed.
    pub fn load_chunk(&mut self, at: u64, bytes: &[u8]) -> bool {
        match pages::locate(self.tables(), at) {
            Some((number, from)) if bytes.len() as u64 <= self.0.tables[number].bytes.len() - from => {
                self.0.tables[number].bytes.write(from, bytes);
                true
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(params: CuckooParams, items: u32) -> Cuckoo {
        let mut filter = Cuckoo::with(&params, u64::MAX).unwrap();
        for i in 0..items {
            assert_eq!(filter.insert(&i.to_le_bytes(), || u64::MAX), Insertion::Inserted);
        }
        filter
    }

    #[test]
    fn what_was_added_is_found_until_it_is_deleted() {
        let mut filter = filled(CuckooParams::new(1000, 2, 20, 2), 5000);
        assert!((0..5000u32).all(|i| filter.contains(&i.to_le_bytes())));
        let wrong = (5000..15_000u32).filter(|i| filter.contains(&i.to_le_bytes())).count();
        assert!(wrong < 1000, "{wrong} of 10000");
        let tables = filter.tables().len();
        assert!(tables > 2);
        assert!((0..4900u32).all(|i| filter.delete(&i.to_le_bytes())));
        assert!((4900..5000u32).all(|i| filter.contains(&i.to_le_bytes())));
        assert_eq!(filter.items(), 100);
        assert!(filter.tables().len() < tables, "older tables have room for the rest");
    }

    #[test]
    fn an_item_is_counted_and_added_once_if_asked() {
        let mut filter = filled(CuckooParams::new(100, 2, 20, 1), 0);
        (0..3).for_each(|_| _ = filter.insert(b"a", || u64::MAX));
        assert_eq!(filter.insert_new(b"a", || u64::MAX), Insertion::Exists);
        assert_eq!((filter.count(b"a"), filter.count(b"b"), filter.items()), (3, 0, 3));
        assert!(filter.delete(b"a") && !filter.delete(b"b"));
        assert_eq!(filter.count(b"a"), 2);
    }

    #[test]
    fn a_full_one_stays_as_it_was() {
        let mut filter = filled(CuckooParams::new(4, 1, 20, 0), 0);
        while filter.insert(b"a", || u64::MAX) == Insertion::Inserted {}
        let bytes = |filter: &Cuckoo| filter.chunk(0, 100).unwrap().1.flatten().copied().collect::<Vec<u8>>();
        let (before, items) = (bytes(&filter), filter.items());
        assert_eq!(filter.insert(b"a", || u64::MAX), Insertion::Full);
        assert_eq!((bytes(&filter), filter.items()), (before, items));
    }

    #[test]
    fn none_becomes_larger_than_it_may() {
        assert!(Cuckoo::with(&CuckooParams::new(1 << 20, 2, 20, 1), 1 << 19).is_none());
        let mut filter = filled(CuckooParams::new(16, 2, 20, 2), 0);
        let refused =
            (0..100u32).map(|i| filter.insert(&i.to_le_bytes(), || 31)).find(|r| *r != Insertion::Inserted);
        assert_eq!((refused, filter.tables().len()), (Some(Insertion::TooLarge), 1));
    }

    #[test]
    fn parts_that_do_not_fit_are_refused() {
        let params = CuckooParams::new(16, 2, 20, 2);
        let tables = |lens: &[u64]| lens.iter().map(|len| Pages::zeroed(*len)).collect::<Vec<_>>();
        assert_eq!(Cuckoo::table_lens(&params, 3), Some(vec![16, 32, 64]));
        assert!(Cuckoo::from_parts(params, 0, 0, tables(&[16, 32])).is_some());
        assert!(Cuckoo::from_parts(params, 0, 0, tables(&[16, 16])).is_none());
        assert!(Cuckoo::from_parts(params, 0, 0, vec![]).is_none());
        for params in [
            CuckooParams { buckets: 7, ..params },
            CuckooParams { buckets: 0, ..params },
            CuckooParams { bucket_len: 0, ..params },
            CuckooParams { growth: 0, ..params },
            CuckooParams { growth: 3, ..params },
            CuckooParams { moves_max: 0, ..params },
        ] {
            assert!(Cuckoo::from_parts(params, 0, 0, tables(&[16, 32])).is_none(), "{params:?}");
        }
        assert_eq!(Cuckoo::table_lens(&params, 70), None);
    }
}
