//! A run: elements that follow each other, in one allocation.
//!
//! ```text
//! run      number of elements (u8), then the elements in order of their indexes
//! element  [0xFF, indexes that are left out before it], its value as a part
//! ```
//! The first index that an element may have is the run's base, which its owner knows. So an element without a gap before it
//! costs its value and at most one byte, and a gap costs two to eleven bytes, however wide it is.

use crate::value::collection_ptr::Bytes;
use crate::value::part::{self, Encoded, Part};
use crate::value::varint::varint;

/// Elements of a run: a look-up passes over half of them.
pub(super) const ELEMENTS_MAX: usize = 64;
/// Bytes of a run that has more than one element: a write moves half of them.
const BYTES_MAX: usize = 1024;
/// Bytes of a gap and of what stands before a string.
const HEADS_MAX: usize = 16;
/// A first byte that no part has.
const GAP: u8 = 0xFF;

#[derive(Clone, Default)]
pub(super) struct Run(Bytes);

/// Where an element stands.
#[derive(Clone, Copy)]
struct Place {
    index: u64,
    /// Where its gap begins, if there is one, and where its value does.
    at: usize,
    part: usize,
}

/// A gap as it is written; nothing where no index is left out.
struct Gap {
    bytes: [u8; 11],
    len: usize,
}

impl Gap {
    const NONE: Gap = Gap { bytes: [0; 11], len: 0 };

    fn new(mut indexes: u64) -> Gap {
        let mut gap = Gap::NONE;
        if indexes == 0 {
            return gap;
        }
        gap.bytes[0] = GAP;
        gap.len = 1;
        while indexes > 0x7F {
            gap.bytes[gap.len] = indexes as u8 | 0x80;
            gap.len += 1;
            indexes >>= 7;
        }
        gap.bytes[gap.len] = indexes as u8;
        gap.len += 1;
        gap
    }
    fn get(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl Run {
    /// A run of one element, at its base.
    pub(super) fn of(value: &[u8]) -> Run {
        let part = part::encode(value);
        let mut bytes = Bytes::zeroed(1 + part.len());
        let out = bytes.get_mut();
        out[0] = 1;
        part.write(&mut out[1..]);
        Run(bytes)
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.0.get().first().map_or(0, |count| *count as usize)
    }
    pub(super) fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }
    pub(super) fn leave_span(&mut self) {
        self.0.leave_span();
    }
    /// Whether there is room behind the last element for another of `len` bytes.
    pub(super) fn has_room(&self, len: usize) -> bool {
        self.len() < ELEMENTS_MAX && self.0.len() + len + HEADS_MAX <= BYTES_MAX
    }
    /// Whether it is to be split.
    pub(super) fn is_over(&self) -> bool {
        self.len() > ELEMENTS_MAX || self.len() > 1 && self.0.len() > BYTES_MAX
    }
    /// Whether two runs are better one.
    pub(super) fn is_to_join(&self, next: &Run) -> bool {
        self.len() < ELEMENTS_MAX / 4
            && self.len() + next.len() <= ELEMENTS_MAX * 3 / 4
            && self.0.len() + next.0.len() <= BYTES_MAX * 3 / 4
    }

    /// The elements in order.
    #[inline]
    pub(super) fn cursor(&self, base: u64) -> Cursor<'_> {
        Cursor { bytes: self.0.get(), at: 1, next: base }
    }

    /// The value at an index.
    #[inline]
    pub(super) fn get(&self, base: u64, index: u64) -> Option<Part<'_>> {
        let mut cursor = self.cursor(base);
        let place = cursor.seek(index)?;
        (place.index == index).then(|| part::read(cursor.bytes, &mut { place.part }))
    }

    /// The last index.
    pub(super) fn last(&self, base: u64) -> u64 {
        let mut cursor = self.cursor(base);
        while cursor.place().is_some() {}
        cursor.next.wrapping_sub(1)
    }

    /// Whether its elements follow each other without gaps.
    pub(super) fn is_dense(&self, base: u64) -> bool {
        let first = self.cursor(base).place();
        first.is_some_and(|first| self.last(base) - first.index + 1 == self.len() as u64)
    }

    /// Adds an element behind the last, leaving out `gap` indexes.
    pub(super) fn push(&mut self, gap: u64, value: &[u8]) {
        let end = self.0.len();
        self.replace(end, end, &Gap::new(gap), Some(&part::encode(value)), &Gap::NONE);
        self.0.get_mut()[0] += 1;
    }

    /// Sets the value at an index, which is not below the base. Whether it is new.
    pub(super) fn set(&mut self, base: u64, index: u64, value: &[u8]) -> bool {
        let value = part::encode(value);
        let mut cursor = self.cursor(base);
        let found = cursor.seek(index);
        let (before, end) = (cursor.next, cursor.at);
        match found {
            Some(place) if place.index == index => {
                let mut behind = place.part;
                part::skip(self.0.get(), &mut behind);
                self.replace(place.part, behind, &Gap::NONE, Some(&value), &Gap::NONE);
                return false;
            }
            Some(next) => {
                let (gap, rest) = (Gap::new(index - before), Gap::new(next.index - index - 1));
                self.replace(next.at, next.part, &gap, Some(&value), &rest);
            }
            None => self.replace(end, end, &Gap::new(index - before), Some(&value), &Gap::NONE),
        }
        self.0.get_mut()[0] += 1;
        true
    }

    /// Removes the element at an index. Whether it was there.
    pub(super) fn remove(&mut self, base: u64, index: u64) -> bool {
        let mut cursor = self.cursor(base);
        let Some(place) = cursor.seek(index).filter(|place| place.index == index) else { return false };
        let before = cursor.next;
        cursor.pass(place);
        match cursor.place() {
            Some(next) => self.replace(place.at, next.part, &Gap::new(next.index - before), None, &Gap::NONE),
            None => self.replace(place.at, self.0.len(), &Gap::NONE, None, &Gap::NONE),
        }
        self.0.get_mut()[0] -= 1;
        true
    }

    /// Gives the run a lower base.
    pub(super) fn lower(&mut self, base: u64, to: u64) {
        if let Some(first) = self.cursor(base).place() {
            self.replace(first.at, first.part, &Gap::new(first.index - to), None, &Gap::NONE);
        }
    }

    /// Moves about half of it to another run, whose base is returned. There are two elements at least.
    pub(super) fn split(&mut self, base: u64) -> (u64, Run) {
        let half = self.0.len() / 2;
        let mut cursor = self.cursor(base);
        let mut stay = 1;
        cursor.place();
        let mut first = cursor.place().expect("two elements");
        while first.at < half && stay + 1 < self.len() {
            stay += 1;
            first = cursor.place().expect("it was counted");
        }
        let bytes = self.0.get();
        let moved = bytes.len() - first.part;
        let mut run = Bytes::zeroed(1 + moved);
        let out = run.get_mut();
        out[0] = (self.len() - stay) as u8;
        out[1..].copy_from_slice(&bytes[first.part..]);
        self.replace(first.at, first.at + (first.part - first.at) + moved, &Gap::NONE, None, &Gap::NONE);
        self.0.get_mut()[0] = stay as u8;
        (first.index, Run(run))
    }

    /// Takes the elements of the next run.
    pub(super) fn join(&mut self, base: u64, next_base: u64, next: &Run) {
        let Some(first) = next.cursor(next_base).place() else { return };
        let gap = Gap::new(first.index - self.last(base) - 1);
        let (end, added) = (self.0.len(), &next.0.get()[first.part..]);
        self.0.splice(end, 0, gap.len + added.len());
        let out = &mut self.0.get_mut()[end..];
        out[..gap.len].copy_from_slice(gap.get());
        out[gap.len..].copy_from_slice(added);
        self.0.get_mut()[0] += next.len() as u8;
    }

    /// Puts a gap, a value and another gap in the place of some bytes.
    fn replace(&mut self, from: usize, to: usize, gap: &Gap, value: Option<&Encoded<'_>>, rest: &Gap) {
        let len = value.map_or(0, Encoded::len);
        self.0.splice(from, to - from, gap.len + len + rest.len);
        let out = &mut self.0.get_mut()[from..];
        out[..gap.len].copy_from_slice(gap.get());
        if let Some(value) = value {
            value.write(&mut out[gap.len..gap.len + len]);
        }
        out[gap.len + len..gap.len + len + rest.len].copy_from_slice(rest.get());
    }
}

/// Elements of a run in order.
#[derive(Clone)]
pub(super) struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The index of the next element if there is no gap before it.
    next: u64,
}

impl<'a> Cursor<'a> {
    /// Where the next element stands; stays before it.
    #[inline]
    fn peek(&self) -> Option<Place> {
        let (at, mut part, mut index) = (self.at, self.at, self.next);
        if *self.bytes.get(at)? == GAP {
            part += 1;
            index += varint(self.bytes, &mut part);
        }
        Some(Place { index, at, part })
    }
    /// Goes behind an element that is the next.
    #[inline]
    fn pass(&mut self, place: Place) {
        self.at = place.part;
        part::skip(self.bytes, &mut self.at);
        self.next = place.index + 1;
    }
    #[inline]
    fn place(&mut self) -> Option<Place> {
        let place = self.peek()?;
        self.pass(place);
        Some(place)
    }
    /// Goes to the first element from an index on, and stays before it.
    #[inline]
    fn seek(&mut self, index: u64) -> Option<Place> {
        loop {
            let place = self.peek()?;
            if place.index >= index {
                return Some(place);
            }
            self.pass(place);
        }
    }
    /// Index and value of the element that [`Cursor::mark`] was taken before.
    pub(super) fn at(&self, mark: Mark) -> (u64, Part<'a>) {
        (mark.index, part::read(self.bytes, &mut { mark.part as usize }))
    }
    /// Where the next element is to be found again.
    pub(super) fn mark(&mut self) -> Option<Mark> {
        // A run of several elements is small, and the value of a lone one begins near its start.
        self.place().map(|place| Mark { index: place.index, part: place.part as u32 })
    }
}

/// Where an element is.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) index: u64,
    part: u32,
}

impl<'a> Iterator for Cursor<'a> {
    type Item = (u64, Part<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<(u64, Part<'a>)> {
        let place = self.peek()?;
        self.at = place.part;
        self.next = place.index + 1;
        Some((place.index, part::read(self.bytes, &mut self.at)))
    }
}
