//! Hashes: fields with values, packed while small, then a table of one-allocation elements.
//!
//! Redis makes a table of a hash as soon as one value is long. Here a hash of few fields stays packed then: that saves about 400 bytes,
//! and three of the four reads of memory that lead to a field. It is marked, and shows the encoding that it has in Redis.

pub(crate) mod element;
mod expiring;
pub mod seeded;
mod segment;
pub(crate) mod table;

use super::collection_ptr::{Small, View, ViewMut, Word};
use super::cpu_prefetch::{ElementAhead, prefetch, prefetch_bytes, prefetch_from};
use super::packed::{self, PACKED_BYTES_MAX, Packed};
use super::saving::{self, ElementSink, piece_len};
use super::thresholds::Thresholds;
use crate::slab::class_size;
use element::Element;
use expiring::Expiring;
pub use expiring::{FIELD_EXPIRY_MAX, Live, Numbered};
use std::hint::black_box;
use std::sync::Arc;
use table::Table;

/// Fields and values. Order is that of insertion while packed, that of the keyed hash afterwards.
#[derive(Clone, Default)]
#[repr(transparent)]
pub struct Hash {
    /// Packed: field, value, field, value ...
    word: Word<Packed, Big>,
}

/// What is not packed.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "boxed as a whole, and hashes with fields that expire are few")]
enum Big {
    Table(Fields),
    Expiring(Expiring),
}

type Fields = Table<Element<true>>;

/// Up to so many fields and bytes a hash stays packed, whatever the thresholds say. A choice: a change copies no more than the largest
/// object of the slab.
const FEW_FIELDS: usize = 32;
const FEW_BYTES: usize = crate::slab::SMALL_MAX - 16;

impl Hash {
    /// An empty hash; allocates nothing.
    pub fn new() -> Hash {
        Hash::default()
    }

    /// The name OBJECT ENCODING gives: `listpack`, `listpackex` (of which some fields expire) or `hashtable`.
    pub fn encoding(&self) -> &'static str {
        match self.word.view() {
            View::Small(packed) if !packed.is_marked() => "listpack",
            View::Big(Big::Expiring(e)) if e.fields.encoding() == "listpack" => "listpackex",
            _ => "hashtable",
        }
    }

    /// Number of fields.
    pub fn len(&self) -> usize {
        match self.word.view() {
            View::Small(packed) => packed.len() / 2,
            View::Big(Big::Table(table)) => table.len(),
            View::Big(Big::Expiring(e)) => e.fields.len(),
        }
    }

    /// Whether there is no field.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes allocated beyond the eight of the value itself.
    pub fn heap_bytes(&self) -> usize {
        match self.word.view() {
            View::Small(packed) => packed.heap_bytes(),
            View::Big(Big::Table(table)) => class_size(size_of::<Big>()) + table.heap_bytes(),
            View::Big(Big::Expiring(e)) => e.heap_bytes(),
        }
    }

    /// The value of a field.
    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        match self.word.view() {
            View::Small(packed) => find(packed, field).map(|(_, value)| value),
            View::Big(Big::Table(table)) => {
                let hash = seeded::hash(table.seed(), field);
                table.find(hash, |e| e.key() == field).map(|e| e.get().1)
            }
            View::Big(Big::Expiring(e)) => e.fields.get(field),
        }
    }

    /// Whether a field is there.
    pub fn contains(&self, field: &[u8]) -> bool {
        self.get(field).is_some()
    }

    /// Sets a field, which no longer expires; `true` if it is new.
    pub fn set(&mut self, field: &[u8], value: &[u8], thresholds: &Thresholds) -> bool {
        self.before_change(field, true);
        self.put(field, value, thresholds)
    }

    fn put(&mut self, field: &[u8], value: &[u8], thresholds: &Thresholds) -> bool {
        if let ViewMut::Small(packed) = self.word.view_mut() {
            if let Some(is_new) = put_packed(packed, field, value, thresholds) {
                return is_new;
            }
            self.convert(thresholds.hash_seed);
        }
        match self.word.view_mut() {
            ViewMut::Small(_) => unreachable!("converted above"),
            ViewMut::Big(Big::Table(table)) => set(table, field, value),
            ViewMut::Big(Big::Expiring(e)) => {
                let is_new = e.fields.put(field, value, thresholds);
                if e.forget_time(field) {
                    self.settle();
                }
                is_new
            }
        }
    }

    /// As [`Hash::set`]; a field that expires goes on doing so.
    pub fn set_keeping_expiry(&mut self, field: &[u8], value: &[u8], thresholds: &Thresholds) -> bool {
        self.before_change(field, true);
        match self.word.view_mut() {
            ViewMut::Big(Big::Expiring(e)) => e.fields.put(field, value, thresholds),
            _ => self.put(field, value, thresholds),
        }
    }

    /// Sets or takes away (`None`) the time in ms since 1970, at most [`FIELD_EXPIRY_MAX`], at which a field expires.
    /// `false`: there is no such field.
    pub fn set_expiry(&mut self, field: &[u8], at_ms: Option<i64>, thresholds: &Thresholds) -> bool {
        if !self.contains(field) {
            return false;
        }
        self.before_change(field, true);
        match (self.word.view_mut(), at_ms) {
            (ViewMut::Big(Big::Expiring(e)), Some(at_ms)) => e.set_time(field, at_ms, thresholds),
            (ViewMut::Big(Big::Expiring(e)), None) => {
                e.forget_time(field);
                self.settle();
            }
            (_, Some(at_ms)) => {
                let expiring = Expiring::new(std::mem::take(self), field, at_ms, thresholds);
                self.word = Word::big(Box::new(Big::Expiring(expiring)));
            }
            (_, None) => {}
        }
        true
    }

    /// When a field expires; `None`: never, or there is no such field.
    pub fn expiry(&self, field: &[u8]) -> Option<i64> {
        self.expiring()?.time(field)
    }

    /// The soonest time at which a field expires; `None`: none does.
    #[inline]
    pub fn next_expiry(&self) -> Option<i64> {
        if self.word.is_big() { self.expiring().map(Expiring::soonest) } else { None }
    }

    /// Removes up to `max` fields whose time is not after `now_ms`, and hands them out, the soonest first.
    pub fn take_due(&mut self, now_ms: i64, max: usize) -> Vec<Vec<u8>> {
        if self.is_saving()
            && let Some(e) = self.expiring()
        {
            e.due_fields(now_ms, max).iter().for_each(|field| self.before_change(field, false));
        }
        let ViewMut::Big(Big::Expiring(e)) = self.word.view_mut() else { return Vec::new() };
        let taken = e.take_due(now_ms, max);
        self.settle();
        taken
    }

    /// The fields that [`Hash::take_due`] would remove.
    #[doc(hidden)]
    pub fn due_fields(&self, now_ms: i64, max: usize) -> Vec<Vec<u8>> {
        self.expiring().map_or_else(Vec::new, |e| e.due_fields(now_ms, max))
    }

    /// The hash as it is at a time: what has expired by then is hidden.
    #[inline]
    pub fn live(&self, now_ms: i64) -> Live<'_> {
        Live::new(self, self.expiring(), now_ms)
    }

    #[inline]
    fn expiring(&self) -> Option<&Expiring> {
        match self.word.view() {
            View::Big(Big::Expiring(e)) => Some(e),
            _ => None,
        }
    }

    /// Goes back to the plain form when no field expires any more.
    fn settle(&mut self) {
        if let ViewMut::Big(Big::Expiring(e)) = self.word.view_mut()
            && e.is_spent()
        {
            *self = std::mem::take(&mut e.fields);
        }
    }

    /// Removes a field; `false` if it was not there.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        self.before_change(field, false);
        self.take_out(field)
    }

    fn take_out(&mut self, field: &[u8]) -> bool {
        match self.word.view_mut() {
            ViewMut::Small(packed) => {
                let Some((value_at, _)) = find(packed, field) else { return false };
                packed.remove_pair(value_at - packed::entry_bytes(field.len()));
                true
            }
            ViewMut::Big(Big::Table(table)) => {
                let hash = seeded::hash(table.seed(), field);
                table.remove(hash, |e| e.key() == field).is_some()
            }
            ViewMut::Big(Big::Expiring(e)) => {
                let is_removed = e.fields.take_out(field);
                if e.forget_time(field) {
                    self.settle();
                }
                is_removed
            }
        }
    }

    /// Lets a snapshot take the fields in pieces. False: it takes all of this hash at a time.
    pub(crate) fn begin_saving(&mut self, sink: Arc<dyn ElementSink>) -> bool {
        let Some(table) = self.table_mut() else { return false };
        table.saving.begin(sink, 0);
        true
    }
    #[inline]
    pub(crate) fn is_saving(&self) -> bool {
        match self.word.view() {
            View::Small(_) => false,
            View::Big(Big::Table(table)) => table.saving.is_on(),
            View::Big(Big::Expiring(e)) => e.fields.is_saving(),
        }
    }
    /// Hands more fields to the snapshot, about `bytes` of them.
    pub(crate) fn save_some(&mut self, bytes: usize) {
        match self.word.view_mut() {
            ViewMut::Small(_) => {}
            ViewMut::Big(Big::Table(table)) => save_some(table, bytes, |_| None),
            ViewMut::Big(Big::Expiring(e)) => e.save_some(bytes),
        }
    }

    /// Tells a snapshot in progress that a field gets another value or time, or goes.
    #[inline]
    fn before_change(&mut self, field: &[u8], stays: bool) {
        if self.is_saving() {
            self.hand_over(field, stays);
        }
    }
    #[cold]
    fn hand_over(&mut self, field: &[u8], stays: bool) {
        let (old, expiry) = (self.get(field).map(<[u8]>::to_vec), self.expiry(field));
        let table = self.table_mut().expect("what is saved in pieces is a table");
        let place = Fields::place(seeded::hash(table.seed(), field));
        if let Some(old) = old {
            table.saving.before_removal(&place, saving::Element::Field(field, &old, expiry));
        }
        if stays {
            table.saving.on_insertion(&place, field);
        }
    }
    fn table_mut(&mut self) -> Option<&mut Fields> {
        match self.word.view_mut() {
            ViewMut::Small(_) => None,
            ViewMut::Big(Big::Table(table)) => Some(table),
            ViewMut::Big(Big::Expiring(e)) => e.fields.table_mut(),
        }
    }

    /// Asks the CPU for what look-ups of fields will read, a step at a time: see [`ElementAhead::step`].
    #[inline]
    pub(crate) fn prefetch(&self, step: u32, fields: &mut [ElementAhead<'_>]) -> usize {
        let table = match self.word.view() {
            View::Small(packed) => {
                packed.prefetch();
                return 0;
            }
            View::Big(Big::Table(table)) => table,
            View::Big(Big::Expiring(e)) => return e.fields.prefetch(step, fields),
        };
        Element::prefetch_in(table, step, fields)
    }

    /// Asks the CPU for the values of these fields in several hashes; for all values, without fields. Each link of the way there is
    /// read for all hashes before the next one, so that the waits overlap. `bytes`: what a hash probably takes at least.
    pub fn prefetch_values(hashes: &[&Hash], fields: &[&[u8]], bytes: usize) {
        for hash in hashes {
            match hash.word.view() {
                View::Small(packed) => prefetch_from(packed.start(), bytes),
                View::Big(big) => prefetch(std::ptr::from_ref(big).cast()),
            }
        }
        for hash in hashes {
            match hash.word.view() {
                View::Small(packed) => {
                    prefetch_bytes(packed.body().get(bytes.saturating_sub(8)..).unwrap_or_default())
                }
                // To look behind the last field reads the heads of all segments, in few instructions.
                View::Big(_) => _ = black_box((hash.len() <= FEW_FIELDS).then(|| hash.at(FEW_FIELDS))),
            }
        }
        let tables = || hashes.iter().filter(|hash| hash.word.is_big());
        if fields.is_empty() {
            tables()
                .flat_map(|hash| hash.iter().take(FEW_FIELDS))
                .for_each(|(_, value)| prefetch_bytes(value));
        }
        for field in fields {
            tables().filter_map(|hash| hash.get(field)).for_each(prefetch_bytes);
        }
    }

    /// Moves what small hashes hold out of spans that are being emptied.
    pub(crate) fn leave_span(&mut self) {
        self.word.leave_span();
    }

    /// All fields with their values.
    pub fn iter(&self) -> Iter<'_> {
        match self.word.view() {
            View::Small(packed) => Iter { body: IterBody::Packed(packed.iter()), left: self.len() },
            View::Big(Big::Table(table)) => Iter { body: IterBody::Table(table.iter()), left: self.len() },
            View::Big(Big::Expiring(e)) => e.fields.iter(),
        }
    }

    /// The field with number `index`: each number below `len()` names another field until the hash changes.
    pub fn at(&self, index: usize) -> Option<(&[u8], &[u8])> {
        match self.word.view() {
            View::Small(packed) => {
                let mut iter = packed.iter_from(packed.position((2 * index).min(packed.len())));
                Some((iter.next()?, iter.next()?))
            }
            View::Big(Big::Table(table)) => table.at(index).map(Element::get),
            View::Big(Big::Expiring(e)) => e.fields.at(index),
        }
    }

    /// A field drawn evenly by a random number. `None`: the hash is empty.
    pub fn random(&self, rand: u64) -> Option<(&[u8], &[u8])> {
        self.at((rand % self.len().max(1) as u64) as usize)
    }

    /// HSCAN: yields about `count` fields from `cursor` on and returns the next cursor, 0 at the end. A packed hash is yielded whole.
    pub fn scan<'a>(&'a self, cursor: u64, count: usize, f: &mut dyn FnMut(&'a [u8], &'a [u8])) -> u64 {
        match self.word.view() {
            View::Small(_) => {
                self.iter().for_each(|(field, value)| f(field, value));
                0
            }
            View::Big(Big::Table(table)) => table.scan(cursor, count, |e| f(e.get().0, e.get().1)),
            View::Big(Big::Expiring(e)) => e.fields.scan(cursor, count, f),
        }
    }

    fn convert(&mut self, seed: u64) {
        let View::Small(packed) = self.word.view() else { return };
        let mut table = Table::new(seed);
        let mut iter = packed.iter();
        while let (Some(field), Some(value)) = (iter.next(), iter.next()) {
            let hash = seeded::hash(seed, field);
            table.insert(hash, Element::new(hash, field, value));
        }
        self.word = Word::big(Box::new(Big::Table(table)));
    }
}

/// Sets a field, and says whether it is new. `None`: the hash has to become a table first.
#[inline]
fn put_packed(packed: &mut Packed, field: &[u8], value: &[u8], thresholds: &Thresholds) -> Option<bool> {
    let found = find(packed, field).map(|(at, old)| (at, old.len()));
    let (fields, bytes) = match found {
        Some((_, old)) => (packed.len() / 2, packed.bytes() - old + value.len()),
        None => (packed.len() / 2 + 1, packed.bytes() + field.len() + value.len()),
    };
    let is_listpack = !packed.is_marked()
        && field.len().max(value.len()) <= thresholds.hash_max_listpack_value
        && (found.is_some() || fields <= thresholds.hash_max_listpack_entries)
        && bytes <= PACKED_BYTES_MAX;
    if !is_listpack && (fields > FEW_FIELDS || bytes > FEW_BYTES) {
        return None;
    }
    match found {
        Some((at, _)) => packed.replace(at, value),
        None => packed.insert_pair(packed.bytes(), field, value),
    }
    if !is_listpack {
        packed.mark();
    }
    Some(found.is_none())
}

/// Position and bytes of a field's value.
fn find<'a>(packed: &'a Packed, field: &[u8]) -> Option<(usize, &'a [u8])> {
    let mut iter = packed.iter();
    while let Some(key) = iter.next() {
        let at = iter.position();
        let value = iter.next()?;
        if key == field {
            return Some((at, value));
        }
    }
    None
}

fn set(table: &mut Table<Element<true>>, field: &[u8], value: &[u8]) -> bool {
    let hash = seeded::hash(table.seed(), field);
    let is_new = table.update(hash, |e| e.key() == field, |e| e.set_value(value)).is_none();
    if is_new {
        table.insert(hash, Element::new(hash, field, value));
    }
    is_new
}

fn save_some(table: &mut Fields, bytes: usize, expiry: impl Fn(&[u8]) -> Option<i64>) {
    let count = piece_len(bytes, table.len(), table.heap_bytes());
    table.save_some(count, |element| {
        let (field, value) = element.get();
        saving::Element::Field(field, value, expiry(field))
    });
}

/// Fields with their values.
pub struct Iter<'a> {
    body: IterBody<'a>,
    left: usize,
}

enum IterBody<'a> {
    Packed(packed::Iter<'a>),
    Table(table::Iter<'a, Element<true>>),
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let pair = match &mut self.body {
            IterBody::Packed(iter) => (iter.next()?, iter.next()?),
            IterBody::Table(iter) => iter.next()?.get(),
        };
        self.left -= 1;
        Some(pair)
    }

    /// Looks at the form once, and not for each field.
    #[inline]
    fn fold<B, F: FnMut(B, Self::Item) -> B>(self, first: B, f: F) -> B {
        match self.body {
            IterBody::Packed(mut iter) => {
                std::iter::from_fn(|| Some((iter.next()?, iter.next()?))).fold(first, f)
            }
            IterBody::Table(iter) => iter.map(Element::get).fold(first, f),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Iter<'_> {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::{BTreeMap, BTreeSet};

    fn small() -> Thresholds {
        Thresholds { hash_max_listpack_entries: 8, hash_max_listpack_value: 16, ..Thresholds::default() }
    }

    #[test]
    fn is_no_listpack_past_either_threshold_and_never_again() {
        let t = small();
        let mut h = Hash::new();
        for i in 0..8 {
            h.set(&[i], &[b'v'; 16], &t);
        }
        assert_eq!(h.encoding(), "listpack");
        h.set(b"ninth", b"", &t);
        assert_eq!(h.encoding(), "hashtable");
        assert!(h.remove(b"ninth") && h.encoding() == "hashtable");
        for (field, value) in [(17, 0), (0, 17)] {
            let mut h = Hash::new();
            h.set(&vec![0; field], &vec![0; value], &t);
            assert_eq!(h.encoding(), "hashtable");
        }
    }

    #[test]
    fn few_fields_stay_packed_although_a_value_is_long() {
        let (mut h, t) = (Hash::new(), Thresholds::default());
        let form = |h: &Hash| (h.encoding(), h.word.is_big());
        for value in [&[1; 3000][..], &[2; 3001], b"short"] {
            h.set(b"text", value, &t);
            assert_eq!((form(&h), h.len(), h.get(b"text")), (("hashtable", false), 1, Some(value)));
        }
        (1..FEW_FIELDS as u8).for_each(|n| _ = h.set(&[n], b"v", &t));
        h.set_expiry(b"text", Some(5), &t);
        assert_eq!(h.encoding(), "hashtable");
        h.set_expiry(b"text", None, &t);
        assert_eq!(form(&h.clone()), ("hashtable", false));
        for (field, value) in [(&b"one more"[..], &b"v"[..]), (b"text", &[3; FEW_BYTES])] {
            let mut h = h.clone();
            h.set(field, value, &t);
            assert_eq!(
                (form(&h), h.get(field), h.get(&[1])),
                (("hashtable", true), Some(value), Some(&b"v"[..]))
            );
        }
    }

    #[test]
    fn each_index_is_another_field() {
        let t = small();
        for n in [1, 8, 500] {
            let mut h = Hash::new();
            (0..n).for_each(|i: u32| _ = h.set(&i.to_be_bytes(), b"v", &t));
            let all: BTreeSet<_> = (0..h.len()).map(|i| h.at(i).unwrap().0).collect();
            assert_eq!((all.len(), h.at(h.len())), (n as usize, None));
        }
        assert_eq!(Hash::new().random(5), None);
    }

    proptest! {
        #[test]
        fn behaves_as_a_map(ops in prop::collection::vec((0..3u8, 0..200u16, prop_oneof![0..20usize, Just(300usize)]), 1..400)) {
            let t = small();
            let (mut hash, mut model) = (Hash::new(), BTreeMap::<Vec<u8>, Vec<u8>>::new());
            for (n, (op, field, size)) in ops.into_iter().enumerate() {
                let field = format!("field:{field}").into_bytes();
                if op == 0 {
                    prop_assert_eq!(hash.remove(&field), model.remove(&field).is_some());
                } else {
                    let value = vec![n as u8; size];
                    prop_assert_eq!(hash.set(&field, &value, &t), model.insert(field.clone(), value).is_none());
                }
                prop_assert_eq!(hash.get(&field), model.get(&field).map(|v| &v[..]));
                prop_assert_eq!(hash.len(), model.len());
            }
            let all: BTreeMap<_, _> = hash.iter().map(|(f, v)| (f.to_vec(), v.to_vec())).collect();
            prop_assert_eq!(&all, &model);
            let mut scanned = BTreeMap::new();
            let mut cursor = 0;
            loop {
                cursor = hash.scan(cursor, 10, &mut |f, v| _ = scanned.insert(f.to_vec(), v.to_vec()));
                if cursor == 0 { break; }
            }
            prop_assert_eq!(&scanned, &model);
            let copy = hash.clone();
            prop_assert!(copy.iter().eq(hash.iter()));
        }
    }
}
