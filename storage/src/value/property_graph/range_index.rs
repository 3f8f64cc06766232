//! An index of one property by its values. An entry is a class of types, the value in a form that sorts as bytes, and the id.
//!
//! Invariant: a lookup gives all entities that match, and maybe others. The caller checks its condition again.

use super::ordered::Ordered;
use super::stored::Stored;
use arrayvec::ArrayVec;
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
const TEXT_BYTES_MAX: usize = 64;
pub(super) type Entry = ArrayVec<u8, { TEXT_BYTES_MAX + 12 }>;

const BOOL: u8 = 0;
const NUMBER: u8 = 1;
const TEXT: u8 = 2;
/// By a hash, for unique constraints only.
const OTHER: u8 = 3;

impl RangeIndex {
    /// Each id once.
    #[inline]
    pub fn find<'a>(&'a self, lookup: Lookup<'_>) -> impl Iterator<Item = u32> + use<'a> {
        self.within(lookup.bounds())
    }
    /// How many ids [`RangeIndex::find`] gives.
    pub fn count(&self, lookup: Lookup<'_>) -> u64 {
        self.count_within(&lookup.bounds())
    }
    /// Entities that have the property.
    pub fn len(&self) -> u64 {
        self.0.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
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
    fn bounds(self) -> (Entry, Entry) {
        let bound = |probe: Probe<'_>| match probe {
            Probe::Text(text) if text.len() > TEXT_BYTES_MAX => text_start(text.as_bytes()),
            _ => sortable(probe.stored()),
        };
        let (low, high) = match self {
            Lookup::Equal(probe) => return bounds_of(probe.stored()),
            Lookup::Prefix(text) => (text_start(text.as_bytes()), text_start(text.as_bytes())),
            Lookup::Between(low, high) => {
                let class: Entry = low.or(high).map(|probe| bound(probe)[0]).into_iter().collect();
                (low.map_or(class.clone(), bound), high.map_or(class, bound))
            }
        };
        (low, with_id(high, u32::MAX))
    }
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
        Stored::Bool(fact) => append(&mut entry, &[BOOL, fact.into()]),
        Stored::Int(number) => put_number(&mut entry, number as f64, Some(number)),
        Stored::Float(number) => put_number(&mut entry, number, None),
        Stored::Text(text) => {
            entry = text_start(text);
            entry.push((text.len() > TEXT_BYTES_MAX).into());
            if text.len() > TEXT_BYTES_MAX {
                append(&mut entry, &xxh3_64(text).to_be_bytes()[..6]);
            }
        }
        _ => {
            entry.push(OTHER);
            append(&mut entry, &xxh3_64(&value.to_bytes()).to_be_bytes());
        }
    }
    entry
}

fn put_number(entry: &mut Entry, number: f64, exact: Option<i64>) {
    // Adding 0 makes 0 of -0. NaN is above infinity.
    let bits = if number.is_nan() { 0x7FF8 << 48 } else { (number + 0.0).to_bits() };
    entry.push(NUMBER);
    append(entry, &(bits ^ ((bits as i64 >> 63) as u64 | 1 << 63)).to_be_bytes());
    // From here on up to 1,025 integers are rounded to one float.
    if number.abs() >= (1u64 << f64::MANTISSA_DIGITS) as f64 {
        let rest = exact.map_or(0, |exact| i128::from(exact) - number as i128);
        append(entry, &((rest + 0x8000) as u16).to_be_bytes());
    }
}

/// UTF-8 has no byte above 0xF4. So each can be raised by one, which frees 0 for the end.
fn text_start(text: &[u8]) -> Entry {
    let mut entry = Entry::new();
    entry.push(TEXT);
    append(&mut entry, &text[..text.len().min(TEXT_BYTES_MAX)]);
    entry[1..].iter_mut().for_each(|byte| *byte += 1);
    entry
}

#[inline]
fn append(entry: &mut Entry, bytes: &[u8]) {
    entry.try_extend_from_slice(bytes).expect("there is room for the longest");
}
