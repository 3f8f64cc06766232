//! A set of the documents of one page. Queries work on such sets, 64 documents with each instruction.

use std::ops::{BitAnd, BitOr, Not};
use storage::with_wide_registers;

/// Documents of a page. A choice: their scores fit into the first-level cache.
pub const PAGE: usize = 1024;
const WORDS: usize = PAGE / 64;

/// The page of a document, and its place there.
#[inline]
pub fn locate(document: u32) -> (usize, usize) {
    (document as usize / PAGE, document as usize % PAGE)
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Bits([u64; WORDS]);

impl Bits {
    pub const NONE: Bits = Bits([0; WORDS]);

    /// The lowest bit of the first byte is the first document.
    #[inline]
    pub(crate) fn of_bytes(bytes: &[u8; PAGE / 8]) -> Bits {
        Bits(std::array::from_fn(|at| u64::from_le_bytes(bytes.as_chunks().0[at])))
    }
    #[inline]
    pub fn has(&self, place: usize) -> bool {
        self.0[place / 64] >> (place % 64) & 1 != 0
    }
    #[inline]
    pub fn add(&mut self, place: usize) {
        self.add_if(place, true);
    }
    #[inline]
    pub fn add_if(&mut self, place: usize, is_added: bool) {
        self.0[place / 64] |= u64::from(is_added) << (place % 64);
    }
    pub fn remove(&mut self, place: usize) {
        self.0[place / 64] &= !(1 << (place % 64));
    }
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.iter().fold(0, |any, word| any | word) == 0
    }
    #[inline]
    pub fn len(&self) -> usize {
        with_wide_registers(
            #[inline(always)]
            || self.0.iter().map(|word| word.count_ones() as usize).sum(),
        )
    }
    /// The first place from `from` on.
    #[inline]
    pub fn next(&self, from: usize) -> Option<usize> {
        let (mut at, mut word) = (from / 64, self.0.get(from / 64)? & u64::MAX << (from % 64));
        while word == 0 {
            at += 1;
            word = *self.0.get(at)?;
        }
        Some(at * 64 + word.trailing_zeros() as usize)
    }
    /// The places in ascending order.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        let words = self.0.iter().rev().fold(0u32, |words, word| words << 1 | u32::from(*word != 0));
        Places { bits: self, words, at: 0, word: 0 }
    }
    #[inline]
    pub fn filter(&self, mut keep: impl FnMut(usize) -> bool) -> Bits {
        let mut kept = Bits::NONE;
        for place in self.iter() {
            kept.add_if(place, keep(place));
        }
        kept
    }
}

struct Places<'a> {
    bits: &'a Bits,
    /// A bit for each word to come that is not empty, so that empty ones cost no branch.
    words: u32,
    at: usize,
    /// What is left of the word `at`.
    word: u64,
}

impl Iterator for Places<'_> {
    type Item = usize;

    #[inline(always)]
    fn next(&mut self) -> Option<usize> {
        if self.word == 0 {
            self.at = self.words.trailing_zeros() as usize;
            self.word = *self.bits.0.get(self.at)?;
            self.words &= self.words - 1;
        }
        let place = self.at * 64 + self.word.trailing_zeros() as usize;
        self.word &= self.word - 1;
        Some(place)
    }
}

impl FromIterator<usize> for Bits {
    #[inline]
    fn from_iter<I: IntoIterator<Item = usize>>(places: I) -> Bits {
        let mut bits = Bits::NONE;
        places.into_iter().for_each(|place| bits.add(place));
        bits
    }
}

impl BitAnd for Bits {
    type Output = Bits;
    #[inline]
    fn bitand(self, other: Bits) -> Bits {
        Bits(std::array::from_fn(|at| self.0[at] & other.0[at]))
    }
}
impl BitOr for Bits {
    type Output = Bits;
    #[inline]
    fn bitor(self, other: Bits) -> Bits {
        Bits(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }
}
impl Not for Bits {
    type Output = Bits;
    #[inline]
    fn not(self) -> Bits {
        Bits(std::array::from_fn(|at| !self.0[at]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_come_back_in_order() {
        let places = [0, 63, 64, 700, PAGE - 1];
        let bits: Bits = places.into_iter().rev().collect();
        assert_eq!(bits.iter().collect::<Vec<_>>(), places);
        assert_eq!([1, 65, 700, PAGE].map(|from| bits.next(from)), [Some(63), Some(700), Some(700), None]);
        assert_eq!(((!bits).len(), (bits & !bits).iter().next()), (PAGE - 5, None));
    }
}
