//! Words or tags, each with a number and its documents. They are found by a hash, and in their order for patterns.
//!
//! Invariant: a word keeps its number. So a writer looks its words up first, and holds the exclusive lock only to append.

use crate::lookup::Lookup;
use crate::postings::List;

/// Entries of one allocation, so that no insertion moves more.
const CHUNK: usize = 512;

#[derive(Debug)]
pub struct Dictionary {
    lists: Vec<Vec<List>>,
    numbers: Lookup,
    /// Numbers in the order of their words. No chunk is empty.
    ordered: Vec<Vec<u32>>,
    len: u32,
    list_bytes: usize,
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

    /// Brings the lists of words and of their stems into the CPU's cache. One by one each would wait for memory three times.
    pub fn touch(&self, words: &[&[u8]]) {
        let numbers = self.numbers.guess(words);
        numbers.iter().for_each(|number| self.list(*number).touch());
        numbers.iter().for_each(|number| self.list(self.list(*number).stem().unwrap_or(*number)).touch());
    }

    /// The number of a word, which is added if it is new.
    pub fn add(&mut self, word: &[u8]) -> u32 {
        const BESIDE: usize = 20; // its place in the order, and the room behind the word
        if let Some(number) = self.number(word) {
            return number;
        }
        let number = self.len;
        if self.len().is_multiple_of(CHUNK) {
            self.lists.push(Vec::new());
        }
        self.lists[number as usize / CHUNK].push(List::of(word));
        self.numbers.insert(word, number);
        self.len += 1;
        self.list_bytes += size_of::<List>() + word.len() + BESIDE;
        let (chunk, at) = self.place_in_order(word);
        let Some(numbers) = self.ordered.get_mut(chunk) else {
            self.ordered.push(vec![number]);
            return number;
        };
        numbers.insert(at, number);
        if numbers.len() == CHUNK {
            let half = numbers.split_off(CHUNK / 2);
            self.ordered.insert(chunk + 1, half);
        }
        number
    }

    /// See [`List::push`].
    #[inline]
    pub fn push(&mut self, number: u32, document: u32, posting: &[u8]) {
        self.list_bytes += self.list_mut(number).push(document, posting);
    }

    fn place_in_order(&self, word: &[u8]) -> (usize, usize) {
        let is_before = |number: &u32| self.list(*number).word() < word;
        let chunk = self.ordered.partition_point(|numbers| is_before(&numbers[0])).saturating_sub(1);
        (chunk, self.ordered.get(chunk).map_or(0, |numbers| numbers.partition_point(is_before)))
    }
    /// The lists that have documents, in the order of their words, from `word` on.
    pub fn lists_from<'a>(&'a self, word: &[u8]) -> impl Iterator<Item = &'a List> + use<'a> {
        let (chunk, at) = self.place_in_order(word);
        let numbers = self.ordered[chunk..].iter().flatten().skip(at);
        numbers.map(|number| self.list(*number)).filter(|list| !list.is_empty())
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
        let word = |n: u32| format!("{:04}", n * 7919 % 3000).into_bytes();
        for n in 0..6000 {
            assert_eq!(dictionary.add(&word(n)), n % 3000);
            dictionary.push(n % 3000, n, &[]);
        }
        for from in [0, 255, 256, 1500, 2999, 3000] {
            let words = dictionary.lists_from(format!("{from:04}").as_bytes()).map(List::word);
            assert!(words.eq((from..3000).map(|n| format!("{n:04}").into_bytes())), "{from}");
        }
    }
}
