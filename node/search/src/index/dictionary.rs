//! Words or tags, each with a number and its documents. They are found by a hash, and in their order for patterns.
//!
//! Invariant: a word keeps its number. So a writer looks its words up first, and holds the exclusive lock only to append.

use crate::index::lookup::{Hash, Lookup};
use crate::index::postings::List;
use std::hint::black_box;
use storage::is_same_key;

/// Entries of one allocation, so that no insertion moves more.
const CHUNK: usize = 512;
/// The same for the order, in which each insertion moves half a chunk.
const ORDERED_CHUNK: usize = 128;
/// Words that are looked up together.
pub const AT_ONCE: usize = 32;

#[derive(Debug)]
pub struct Dictionary {
    lists: Vec<Vec<List>>,
    numbers: Lookup,
    /// In the order of the words. No chunk is empty.
    ordered: Vec<Vec<Ordered>>,
    len: u32,
    list_bytes: usize,
}

/// The numbers of a word and of its stem.
#[derive(Clone, Copy)]
pub struct Known {
    pub word: u32,
    pub stem: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
struct Ordered {
    /// The first bytes of the word, which decide most comparisons without a look at its list.
    start: [u8; 8],
    number: u32,
}

fn start_of(word: &[u8]) -> [u8; 8] {
    std::array::from_fn(|at| word.get(at).copied().unwrap_or(0))
}

impl Dictionary {
    pub fn new(seed: u64) -> Dictionary {
        Dictionary {
            lists: Vec::new(),
            numbers: Lookup::new(seed),
            ordered: Vec::new(),
            len: 0,
            list_bytes: 0,
        }
    }
    pub fn len(&self) -> usize {
        self.len as usize
    }
    pub fn bytes(&self) -> usize {
        self.list_bytes + self.numbers.bytes()
    }
    #[inline]
    pub fn list(&self, number: u32) -> &List {
        &self.lists[number as usize / CHUNK][number as usize % CHUNK]
    }
    #[inline]
    pub fn list_mut(&mut self, number: u32) -> &mut List {
        &mut self.lists[number as usize / CHUNK][number as usize % CHUNK]
    }
    #[inline]
    pub fn number(&self, word: &[u8]) -> Option<u32> {
        self.numbers.find(word, |number| self.list(number).word())
    }
    pub fn get(&self, word: &[u8]) -> Option<&List> {
        self.number(word).map(|number| self.list(number))
    }

    /// Finds up to [`AT_ONCE`] words, and brings their lists and those of their stems into the CPU's cache. One by one each word would
    /// wait for memory five times.
    pub fn find_all(&self, words: &[&[u8]]) -> [Option<Known>; AT_ONCE] {
        let (mut hashes, none, len) = ([Hash::default(); AT_ONCE], List::default(), words.len());
        hashes.iter_mut().zip(words).for_each(|(hash, word)| *hash = self.numbers.hash(word));
        self.numbers.touch(&hashes[..len]);
        let (mut known, mut lists) = ([None; AT_ONCE], [(&none, &none); AT_ONCE]);
        for ((known, lists), hash) in known.iter_mut().zip(&mut lists).zip(&hashes[..len]) {
            if let Some(guess) = self.numbers.find_by(*hash, |_| true) {
                (*known, lists.0) = (Some(Known { word: guess, stem: None }), self.list(guess));
            }
        }
        self.touch(&mut lists[..len]);
        for ((known, (list, _)), word) in known.iter_mut().zip(lists).zip(words) {
            *known = match *known {
                Some(guess) if is_same_key(list.word(), word) => Some(Known { stem: list.stem(), ..guess }),
                Some(_) => self.number(word).map(|word| Known { word, stem: self.list(word).stem() }),
                None => None,
            };
        }
        known
    }

    /// Puts the list of its stem beside each list, and reads what is needed of both.
    fn touch<'a>(&'a self, lists: &mut [(&'a List, &'a List)]) {
        black_box(lists.iter().fold(0, |all, (list, _)| all ^ list.room() ^ list.len()));
        lists.iter_mut().for_each(|(list, stem)| *stem = list.stem().map_or(*list, |stem| self.list(stem)));
        black_box(lists.iter().fold(0, |all, (list, stem)| all ^ list.touch() ^ stem.touch()));
    }

    /// The number of a word, which is added if it is new.
    #[inline]
    pub fn add(&mut self, word: &[u8]) -> u32 {
        self.number(word).unwrap_or_else(|| {
            let number = self.add_new(word);
            self.add_to_order(word, number);
            number
        })
    }
    /// The same for a stem or a sound. No pattern means these, so they have no place in the order.
    pub fn add_form(&mut self, form: &[u8]) -> u32 {
        self.number(form).unwrap_or_else(|| self.add_new(form))
    }

    fn add_new(&mut self, word: &[u8]) -> u32 {
        let number = self.len;
        if self.len().is_multiple_of(CHUNK) {
            self.lists.push(Vec::new());
        }
        self.lists[number as usize / CHUNK].push(List::of(word));
        self.numbers.insert(word, number);
        self.len += 1;
        self.list_bytes += size_of::<List>() + self.list(number).room();
        number
    }

    fn add_to_order(&mut self, word: &[u8], number: u32) {
        self.list_bytes += size_of::<Ordered>() * 3 / 2;
        let ((chunk, at), entry) = (self.place_in_order(word), Ordered { start: start_of(word), number });
        let Some(entries) = self.ordered.get_mut(chunk) else { return self.ordered.push(vec![entry]) };
        entries.insert(at, entry);
        if entries.len() == ORDERED_CHUNK {
            let half = entries.split_off(ORDERED_CHUNK / 2);
            self.ordered.insert(chunk + 1, half);
        }
    }

    /// See [`List::push`].
    #[inline]
    pub fn push(&mut self, number: u32, document: u32, posting: &[u8]) {
        self.list_bytes += self.list_mut(number).push(document, posting);
    }

    fn place_in_order(&self, word: &[u8]) -> (usize, usize) {
        let start = start_of(word);
        let is_before = |other: &Ordered| match other.start == start {
            true => self.list(other.number).word() < word,
            false => u64::from_be_bytes(other.start) < u64::from_be_bytes(start),
        };
        let chunk = self.ordered.partition_point(|entries| is_before(&entries[0])).saturating_sub(1);
        (chunk, self.ordered.get(chunk).map_or(0, |entries| entries.partition_point(is_before)))
    }
    /// The lists that have documents, in the order of their words, from `word` on.
    pub fn lists_from<'a>(&'a self, word: &[u8]) -> impl Iterator<Item = &'a List> + use<'a> {
        let (chunk, at) = self.place_in_order(word);
        let entries = self.ordered[chunk..].iter().flatten().skip(at);
        entries.map(|entry| self.list(entry.number)).filter(|list| !list.is_empty())
    }
}

/// What is large is freed in pieces, between which others have their turn.
impl Drop for Dictionary {
    fn drop(&mut self) {
        self.lists.drain(..).flatten().for_each(|list| storage::freed(list.len() as u32 / 128 + 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_keep_their_numbers_and_come_in_order() {
        let mut dictionary = Dictionary::new(1);
        let word = |n: u32| format!("common{:04}", n * 7919 % 3000).into_bytes();
        for n in 0..6000 {
            assert_eq!(dictionary.add(&word(n)), n % 3000);
            dictionary.push(n % 3000, n, &[]);
        }
        for from in [0, 255, 256, 1500, 2999, 3000] {
            let words = dictionary.lists_from(format!("common{from:04}").as_bytes()).map(List::word);
            assert!(words.eq((from..3000).map(|n| format!("common{n:04}").into_bytes())), "{from}");
        }
    }
}
