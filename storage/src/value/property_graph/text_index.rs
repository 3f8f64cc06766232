//! The postings of one property. An entry is a term, a NUL, the id, and how often the term is there (u8).
//! Which terms a text has is the caller's business. A reader must expect postings of entities that do not exist.

use super::leaf::{KEY_BYTES_MAX, Key, KeyBytes};
use super::ordered::{Ordered, key_of};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Bytes of an entry behind its term.
const TAIL: usize = 6;
pub const TERM_BYTES_MAX: usize = KEY_BYTES_MAX - TAIL;

#[derive(Clone)]
pub struct TextIndex {
    pub options: Arc<TextOptions>,
    pub(super) entries: Ordered,
}

#[derive(Clone, PartialEq, Debug)]
pub struct TextOptions {
    pub language: String,
    pub stop_words: BTreeSet<Vec<u8>>,
    pub weight: f64,
    pub is_stemmed: bool,
    pub is_phonetic: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Posting {
    pub id: u32,
    pub count: u8,
}

impl Posting {
    #[inline]
    fn of(entry: Key<'_>) -> Posting {
        let [id @ .., count]: [u8; 5] = entry.tail();
        Posting { id: u32::from_be_bytes(id), count }
    }
}

impl TextOptions {
    /// About.
    pub(super) fn heap_bytes(&self) -> usize {
        let words = self.stop_words.iter().map(|word| 48 + word.len());
        size_of::<TextOptions>() + self.language.len() + words.sum::<usize>()
    }
}

impl TextIndex {
    /// How many postings a term of up to [`TERM_BYTES_MAX`] has, and these by their ids.
    pub fn postings<'a>(&'a self, term: &[u8]) -> (usize, impl Iterator<Item = Posting> + use<'a>) {
        let [first, end] = [0, 1].map(|mark| self.entries.seek(&key_of(&[term, &[mark]])));
        let len = (end.rank() - first.rank()) as usize;
        (len, first.take(len).map(Posting::of))
    }
    pub fn posting(&self, term: &[u8], id: u32) -> Option<Posting> {
        let start = key_of(&[term, &[0], &id.to_be_bytes()]);
        let key = self.entries.seek(&start).next()?;
        key.bytes().take(start.len()).eq(start).then(|| Posting::of(key))
    }
    /// The terms that begin with up to [`TERM_BYTES_MAX`] bytes, ascending.
    pub fn terms(&self, prefix: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        let first_from = move |start: &[u8]| {
            let key = self.entries.seek(start).next()?;
            Some(key.bytes().take(key.len() - TAIL).collect::<Vec<u8>>())
                .filter(|term| term.starts_with(prefix))
        };
        std::iter::successors(first_from(prefix), move |term| first_from(&key_of(&[term, &[1]])))
    }
}

pub(super) fn entry(term: &[u8], posting: Posting) -> KeyBytes {
    key_of(&[term, &[0], &posting.id.to_be_bytes(), &[posting.count]])
}

pub(super) fn is_entry(bytes: &[u8]) -> bool {
    bytes.iter().position(|&byte| byte == 0).is_some_and(|end| end + TAIL == bytes.len())
}
