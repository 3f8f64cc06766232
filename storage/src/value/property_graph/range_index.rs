//! An index of one property by its values. An entry is a class of types, the value in a form that sorts as bytes, and the id.
//! A list also has an entry for each item. Entries are never stored: an index is filled when its graph is loaded.
//!
//! Invariant: a lookup gives all entities that match, and maybe others. The caller checks its condition again.

use super::leaf::Key;
use super::ordered::{Cursor, Ordered};
use super::span::Span;
use super::stored::{FineTime, Stored};
use arrayvec::ArrayVec;
use smallvec::SmallVec;
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Clone, Default)]
pub struct RangeIndex(pub(super) Ordered);

#[derive(Clone, Copy, Debug)]
pub enum Probe<'a> {
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(&'a str),
}

#[derive(Clone, Copy, Debug)]
pub enum Lookup<'a> {
    Equal(Probe<'a>),
    /// Inclusive, and within the class of types of its bounds.
    Between(Option<Probe<'a>>, Option<Probe<'a>>),
    Prefix(&'a str),
}

/// Of a longer text a hash follows these bytes, so that URLs with a long common start are still told apart.
pub(super) const TEXT_BYTES_MAX: usize = 64;
pub(super) type Entry = ArrayVec<u8, { TEXT_BYTES_MAX + 13 }>;
/// Those of one entity, ascending.
pub(super) type Entries = SmallVec<[Entry; 1]>;
/// Choice: more than an entity has tags, and fewer than an embedding has numbers.
const ITEMS_MAX: usize = 256;
const ID_BYTES: usize = size_of::<u32>();

/// The first byte of an entry. From `ZONED_DATE_TIME` to `NUMBER` the entries have the order of ORDER BY.
pub(super) mod class {
    /// These three by a hash, for unique constraints.
    pub const LIST: u8 = 0;
    pub const LONG_LIST: u8 = 1;
    pub const OTHER: u8 = 2;
    pub const POINT: u8 = 3;
    /// Times with a zone that are the same instant have one form, and an order that is not known here.
    pub const ZONED_DATE_TIME: u8 = 4;
    pub const DATE_TIME: u8 = 5;
    pub const DATE: u8 = 6;
    pub const ZONED_TIME: u8 = 7;
    pub const TIME: u8 = 8;
    pub const TEXT: u8 = 9;
    pub const BOOL: u8 = 10;
    pub const NUMBER: u8 = 11;
    /// The form of an item of a list follows.
    pub const ITEM: u8 = 12;
}

impl RangeIndex {
    /// Each id once.
    #[inline]
    pub fn find<'a>(&'a self, lookup: Lookup<'_>) -> impl Iterator<Item = u32> + use<'a> {
        self.ids(lookup.span())
    }
    /// How many ids [`RangeIndex::find`] gives.
    pub fn count(&self, lookup: Lookup<'_>) -> u64 {
        let Span { low, high } = lookup.span();
        self.count_within(&(low, high))
    }
    /// Entities that have the property.
    pub fn len(&self) -> u64 {
        self.0.seek(&[class::ITEM]).rank()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[doc(hidden)]
    #[inline]
    pub fn ids(&self, span: Span) -> impl Iterator<Item = u32> {
        self.within((span.low, span.high))
    }
    /// The numbers of its entries. The end is not below the start.
    #[doc(hidden)]
    pub fn ranks(&self, span: &Span) -> Range<u64> {
        let start = self.0.seek(&span.low).rank();
        start..self.0.seek(&span.high).rank().max(start)
    }
    /// Of an entry that exists.
    #[doc(hidden)]
    pub fn id_at(&self, rank: u64) -> u32 {
        u32::from_be_bytes(self.0.skip(rank).key_at(rank).tail())
    }
    /// How many entities have the value of a typical entity: all, divided by the number of different values if these are equally
    /// frequent. It is the mean of so many samples.
    #[doc(hidden)]
    pub fn repeats(&self, samples: u64) -> u64 {
        let len = self.len();
        let repeats = (0..samples.min(len)).map(|sample| {
            let rank = (2 * sample + 1) * len / (2 * samples.min(len));
            let key = self.0.skip(rank).key_at(rank);
            let value: Entry = key.bytes().take(key.len() - ID_BYTES).collect();
            self.count_within(&(value.clone(), with_id(value, u32::MAX)))
        });
        repeats.sum::<u64>() / samples.min(len).max(1)
    }
    /// These entries of [`Span::all`] as ORDER BY has their values. `None`: the index does not know that order.
    #[doc(hidden)]
    pub fn in_order(&self, ranks: Range<u64>, is_descending: bool) -> Option<InOrder<'_>> {
        let cursor = self.0.seek(&[class::ZONED_DATE_TIME]);
        (ranks.is_empty() || cursor.rank() <= ranks.start).then_some(InOrder {
            set: &self.0,
            cursor,
            rest: ranks,
            group: 0..0,
            is_descending,
        })
    }

    #[inline]
    pub(super) fn within(&self, (low, high): (Entry, Entry)) -> impl Iterator<Item = u32> {
        self.0.seek(&low).take_while(move |key| key.is_below(&high)).map(|key| u32::from_be_bytes(key.tail()))
    }
    pub(super) fn count_within(&self, (low, high): &(Entry, Entry)) -> u64 {
        self.0.seek(high).rank().saturating_sub(self.0.seek(low).rank())
    }
}

impl Lookup<'_> {
    fn span(self) -> Span {
        match self {
            Lookup::Equal(probe) => Span::equal(probe.stored()),
            Lookup::Between(low, high) => Span::between(low.map(Probe::stored), high.map(Probe::stored)),
            Lookup::Prefix(text) => Span::prefix(text),
        }
    }
}

/// Entities by their values, in groups. Within a group ids ascend, in either direction.
#[doc(hidden)]
#[non_exhaustive]
pub struct InOrder<'a> {
    set: &'a Ordered,
    cursor: Cursor<'a>,
    rest: Range<u64>,
    group: Range<u64>,
    is_descending: bool,
}

impl InOrder<'_> {
    /// Begins the next group. `true`: its values are equal. Else they are in no order: long strings with the same start, or one
    /// instant in several zones.
    pub fn next_group(&mut self) -> Option<bool> {
        let mut ranks = self.rest.clone();
        let mut next = || if self.is_descending { ranks.next_back() } else { ranks.next() };
        let (rank, neighbour) = (next()?, next());
        let key = self.cursor.key_at(rank);
        let start = group_start(key);
        self.group = rank..rank + 1;
        if neighbour.is_some_and(|neighbour| group_start(self.cursor.key_at(neighbour)) == start) {
            if self.is_descending {
                self.group.start = self.set.seek(&start).rank().max(self.rest.start);
            } else {
                let mut end = start.clone();
                end.extend(std::iter::repeat_n(u8::MAX, end.remaining_capacity()));
                self.group.end = self.set.seek(&end).rank().min(self.rest.end);
            }
        }
        if self.is_descending {
            self.rest.end = self.group.start
        } else {
            self.rest.start = self.group.end
        }
        Some(
            start.len() + ID_BYTES == key.len()
                && !matches!(start[0], class::ZONED_DATE_TIME | class::ZONED_TIME),
        )
    }
    pub fn next_id(&mut self) -> Option<u32> {
        self.group.next().map(|rank| u32::from_be_bytes(self.cursor.key_at(rank).tail()))
    }
}

/// An entry without its id, and without the hash of a long text.
fn group_start(key: Key<'_>) -> Entry {
    key.bytes().take((key.len() - ID_BYTES).min(TEXT_BYTES_MAX + 2)).collect()
}

impl<'a> Probe<'a> {
    pub(super) fn stored(self) -> Stored<'a> {
        match self {
            Probe::Bool(fact) => Stored::Bool(fact),
            Probe::Int(number) => Stored::Int(number),
            Probe::Float(number) => Stored::Float(number),
            Probe::Text(text) => Stored::Text(text.as_bytes()),
        }
    }
}

/// Around the entries of one value.
pub(super) fn bounds_of(value: Stored<'_>) -> (Entry, Entry) {
    let low = sortable(value);
    (low.clone(), with_id(low, u32::MAX))
}

pub(super) fn with_id(mut entry: Entry, id: u32) -> Entry {
    append(&mut entry, &id.to_be_bytes());
    entry
}

/// No value's form begins with that of another. Numbers have the same form if and only if they are equal, or both NaN.
pub(super) fn sortable(value: Stored<'_>) -> Entry {
    let mut entry = Entry::new();
    match value {
        Stored::Bool(fact) => append(&mut entry, &[class::BOOL, fact.into()]),
        Stored::Int(number) => put_number(&mut entry, number as f64, Some(number)),
        Stored::Float(number) => put_number(&mut entry, number, None),
        Stored::Text(text) => {
            entry = text_start(text);
            entry.push((text.len() > TEXT_BYTES_MAX).into());
            if text.len() > TEXT_BYTES_MAX {
                append(&mut entry, &xxh3_64(text).to_be_bytes()[..6]);
            }
        }
        Stored::DateTime(seconds) => put_time(&mut entry, class::DATE_TIME, seconds, 0),
        Stored::Date(seconds) => put_time(&mut entry, class::DATE, seconds, 0),
        Stored::Time(seconds) => put_time(&mut entry, class::TIME, seconds, 0),
        _ if let Some(time) = FineTime::of(value).filter(|time| time.kind != FineTime::DURATION) => {
            let class = match time.kind {
                FineTime::ZONED_DATE_TIME => class::ZONED_DATE_TIME,
                FineTime::DATE_TIME => class::DATE_TIME,
                FineTime::ZONED_TIME => class::ZONED_TIME,
                _ => class::TIME,
            };
            put_time(&mut entry, class, time.seconds, time.ns);
        }
        Stored::Point { latitude, longitude } => {
            entry = interleaved(grid_place(latitude.into(), longitude.into()))
        }
        _ => {
            entry.push(match value {
                _ if FineTime::of(value).is_some() => class::OTHER,
                Stored::List(list) if list.iter().nth(ITEMS_MAX).is_none() => class::LIST,
                Stored::List(_) => class::LONG_LIST,
                _ => class::OTHER,
            });
            append(&mut entry, &xxh3_64(&value.to_bytes()).to_be_bytes());
        }
    }
    entry
}

pub(super) fn item_entry(item: Stored<'_>) -> Entry {
    let mut entry = sortable(item);
    entry.insert(0, class::ITEM);
    entry
}

pub(super) fn entries_of(value: Stored<'_>, id: u32) -> Entries {
    let mut entries = Entries::from_buf([with_id(sortable(value), id)]);
    if let (Stored::List(list), class::LIST) = (value, entries[0][0]) {
        entries.extend(list.iter().map(|item| with_id(item_entry(item), id)));
        entries.sort_unstable();
        entries.dedup();
    }
    entries
}

/// Row and column in a grid of 2^32 by 2^32 squares, each 360 / 2^32 degrees wide.
pub(super) fn grid_place(latitude: f64, longitude: f64) -> [u32; 2] {
    [latitude, longitude].map(|degrees| ((degrees + 180.0) / 360.0 * f64::from(u32::MAX)) as u32)
}

/// The bits of row and column in turn (Z-order). So the points of each larger square stand side by side.
pub(super) fn interleaved(place: [u32; 2]) -> Entry {
    let [row, column] = place.map(u64::from);
    let bits = (0..32).rev().fold(0, |bits, at| bits << 2 | (row >> at & 1) << 1 | column >> at & 1);
    [class::POINT].into_iter().chain(u64::to_be_bytes(bits)).collect()
}

fn put_time(entry: &mut Entry, class: u8, seconds: i64, ns: u32) {
    entry.push(class);
    append(entry, &(seconds ^ i64::MIN).to_be_bytes());
    append(entry, &ns.to_be_bytes());
}

fn put_number(entry: &mut Entry, number: f64, exact: Option<i64>) {
    // Adding 0 makes 0 of -0. NaN is above infinity.
    let bits = if number.is_nan() { 0x7FF8 << 48 } else { (number + 0.0).to_bits() };
    entry.push(class::NUMBER);
    append(entry, &(bits ^ ((bits as i64 >> 63) as u64 | 1 << 63)).to_be_bytes());
    // From here on up to 1,025 integers are rounded to one float.
    if number.abs() >= (1u64 << f64::MANTISSA_DIGITS) as f64 {
        let rest = exact.map_or(0, |exact| i128::from(exact) - number as i128);
        append(entry, &((rest + 0x8000) as u16).to_be_bytes());
    }
}

/// UTF-8 has no byte above 0xF4. So each can be raised by one, which frees 0 for the end.
pub(super) fn text_start(text: &[u8]) -> Entry {
    let mut entry = Entry::new();
    entry.push(class::TEXT);
    append(&mut entry, &text[..text.len().min(TEXT_BYTES_MAX)]);
    entry[1..].iter_mut().for_each(|byte| *byte += 1);
    entry
}

#[inline]
fn append(entry: &mut Entry, bytes: &[u8]) {
    entry.try_extend_from_slice(bytes).expect("there is room for the longest");
}
