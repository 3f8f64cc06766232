//! Which documents have a word or a tag, and where. A list is bytes in blocks. Full blocks never change, so a query shares them,
//! copies the last one, and reads without a lock.
//!
//! In a sparse block each document stands as its distance from the one before, in a varint. In the list of a word a [`Posting`]
//! follows. When a page with many documents of the list is complete, they become a [`dense`] block.
//!
//! Invariant: a dense block has all documents of the list in its page, and no others. The last block is sparse.

mod dense;
mod posting;
mod reader;
mod short_list;

pub use posting::{FieldSet, Posting, Written};
pub use reader::Reader;
pub use short_list::ShortList;

use crate::bits::PAGE;
use posting::write_varint;
use std::sync::Arc;

/// With the counts of its reference a sparse block takes 512 bytes.
const SPARSE_BYTES: usize = 496;
/// Documents of a page from which on their block is dense. A choice: at fewer it takes more than four times the memory.
const DENSE_MIN: u16 = 32;
const VARINT_BYTES_MAX: usize = 5;

#[derive(Clone, Debug)]
struct Block {
    last: u32,
    is_dense: bool,
    bytes: Arc<[u8]>,
}

/// A word or a tag with its documents.
#[derive(Default, Debug)]
pub struct List {
    full: Option<Arc<Vec<Block>>>,
    /// The word, then the last block up to `end`: most words are rare, and need this one allocation.
    bytes: Box<[u8]>,
    word_len: u32,
    end: u32,
    last: u32,
    len: u32,
    /// The number of the word's stem in its dictionary, plus one.
    stem: u32,
    /// Documents in the page of the last one.
    in_page: u16,
    /// The last block has these, and no others.
    is_of_page: bool,
}

/// What the allocator gives for so many bytes: jemalloc has four sizes between two powers of two.
fn class_size(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(32))
}

/// Some bytes, with room for `len` in all. Doubling would leave a quarter of the index unused.
fn with_room(bytes: &[u8], len: usize) -> Box<[u8]> {
    let mut room = Vec::with_capacity(class_size(len));
    room.extend_from_slice(bytes);
    room.resize(room.capacity(), 0);
    room.into()
}

impl List {
    pub fn of(word: &[u8]) -> List {
        let len = word.len() as u32;
        List { bytes: with_room(word, word.len() + 8), word_len: len, end: len, ..List::default() }
    }
    #[inline]
    pub fn word(&self) -> &[u8] {
        &self.bytes[..self.word_len as usize]
    }
    #[inline]
    pub fn stem(&self) -> Option<u32> {
        self.stem.checked_sub(1)
    }
    pub fn set_stem(&mut self, stem: u32) {
        self.stem = stem + 1;
    }
    /// Documents in the list, with those that have ended.
    pub fn len(&self) -> usize {
        self.len as usize
    }
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
    /// Memory for the word and the last block.
    pub fn room(&self) -> usize {
        self.bytes.len()
    }
    /// Some byte of the memory that [`List::word`] and [`List::push`] will need, which is read for that.
    #[inline]
    pub fn touch(&self) -> u8 {
        self.bytes.first().unwrap_or(&0) ^ self.bytes.get(self.end as usize).unwrap_or(&0)
    }
    fn last_bytes(&self) -> &[u8] {
        &self.bytes[self.word_len as usize..self.end as usize]
    }
    fn last_block(&self) -> Block {
        Block { last: self.last, is_dense: false, bytes: self.last_bytes().into() }
    }

    /// Adds a document behind all others, with its written posting; a tag has none. Returns the bytes that were allocated.
    #[inline]
    pub fn push(&mut self, document: u32, posting: &[u8]) -> usize {
        let (needed, mut allocated) = (VARINT_BYTES_MAX + posting.len(), 0);
        let is_in_page = (document as usize / PAGE == self.last as usize / PAGE) & !self.is_empty();
        let (used, is_complete) =
            ((self.end - self.word_len) as usize, !is_in_page & (self.in_page >= DENSE_MIN));
        let used_max = if is_in_page & self.is_of_page { dense::BYTES_MAX } else { SPARSE_BYTES };
        if is_complete | (used > 0) & (used + needed > used_max) {
            allocated += self.end_block(is_complete & self.is_of_page, posting.is_empty());
        }
        if self.end as usize + needed > self.bytes.len() {
            allocated += self.grow(needed);
        }
        self.is_of_page = if is_in_page { self.is_of_page } else { self.end == self.word_len };
        self.in_page = if is_in_page { self.in_page + 1 } else { 1 };
        self.append(document - self.last, posting);
        (self.last, self.len) = (document, self.len + 1);
        allocated
    }

    #[inline]
    fn append(&mut self, gap: u32, posting: &[u8]) {
        let mut end = self.end as usize;
        write_varint(gap.into(), |byte| (self.bytes[end], end) = (byte, end + 1));
        match posting {
            [head] => self.bytes[end] = *head,
            _ => self.bytes[end..end + posting.len()].copy_from_slice(posting),
        }
        self.end = (end + posting.len()) as u32;
    }

    /// Returns the bytes that it has added.
    #[cold]
    fn grow(&mut self, needed: usize) -> usize {
        let (end, before) = (self.end as usize, self.bytes.len());
        self.bytes = with_room(&self.bytes[..end], end + needed);
        self.bytes.len() - before
    }

    /// Adds the last block to the full ones. Returns the bytes that it takes.
    #[cold]
    fn end_block(&mut self, is_dense: bool, is_tag: bool) -> usize {
        let before = self.full.as_ref().and_then(|full| full.last()).map_or(0, |block| block.last as usize);
        let bytes = match is_dense {
            true => dense::of_sparse(self.last_bytes(), before, self.in_page.into(), is_tag),
            false => self.last_bytes().into(),
        };
        let allocated = bytes.len() + 2 * size_of::<Block>();
        Arc::make_mut(self.full.get_or_insert_default()).push(Block { last: self.last, is_dense, bytes });
        (self.end, self.is_of_page) = (self.word_len, false);
        allocated
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bits::Bits;

    /// By page: every so many documents have the word, so often at most. Some pages have too many bytes to be dense.
    const PAGES: [(usize, u32); 12] = [
        (3, 9),
        (1, 2),
        (100, 1),
        (2, 3),
        (32, 1),
        (33, 1),
        (1, 200),
        (20, 1),
        (5000, 1),
        (7, 9),
        (40, 90),
        (3, 1),
    ];

    fn posting(document: usize) -> Option<(u32, FieldSet, Vec<u32>)> {
        let ((step, most), n) = (PAGES[document / PAGE], document as u32 / 3);
        let positions = (0..=n % most).map(|at| n % 70 + 3 * at).collect();
        document.is_multiple_of(step).then(|| (n % most + 1, [1, 2, 3, 1 << 100][n as usize % 4], positions))
    }

    fn list(is_tag: bool) -> List {
        let mut list = List::of(b"word");
        for document in 0..PAGES.len() * PAGE {
            let (Some((frequency, fields, positions)), mut bytes) = (posting(document), Vec::new()) else {
                continue;
            };
            Posting { frequency, fields, positions: &positions }.write(&mut bytes);
            list.push(document as u32, if is_tag { &[] } else { &bytes });
        }
        list
    }

    #[test]
    fn a_reader_finds_the_same_in_both_kinds_of_blocks() {
        for (fields, step) in
            [(Some(FieldSet::MAX), 1), (Some(2), 1), (Some(1 << 100), 3), (None, 1), (None, 2)]
        {
            for wanted in [!Bits::NONE, (0..300).collect(), (500..PAGE).collect()] {
                let mut reader = Reader::new(&list(fields.is_none()), fields).unwrap();
                for page in (0..PAGES.len()).step_by(step) {
                    let of = |place| {
                        posting(page * PAGE + place).filter(|of| fields.is_none_or(|f| f & of.1 != 0))
                    };
                    let found = wanted.filter(|place| of(place).is_some());
                    assert!(found.is_empty() || reader.next_page().is_some_and(|next| next <= page));
                    assert_eq!(reader.read(page, &wanted), found, "{fields:?} {page}");
                    for place in found.iter() {
                        let mut positions = Vec::new();
                        reader.each_position(place, |position| positions.push(position));
                        let wanted = fields.and(of(place)).map_or((1, Vec::new()), |of| (of.0, of.2));
                        assert_eq!((reader.frequency(place), positions), wanted, "{page} {place}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_complete_page_is_dense_if_it_begins_a_block_and_has_enough_documents() {
        let blocks = list(false).full.unwrap();
        let pages = blocks.iter().filter(|block| block.is_dense).map(|block| block.last as usize / PAGE);
        assert_eq!(pages.collect::<Vec<_>>(), [0, 1, 4, 7, 9]);
    }

    #[test]
    fn a_reader_finds_what_was_there_when_it_was_made() {
        let mut list = List::of(b"tag");
        (0..1500).for_each(|document| _ = list.push(document, &[]));
        let mut reader = Reader::new(&list, None).unwrap();
        (1500..4000).for_each(|document| _ = list.push(document, &[]));
        assert_eq!([0, 1].map(|page| reader.read(page, &!Bits::NONE).len()), [PAGE, 1500 - PAGE]);
        assert_eq!((reader.next_page(), list.word()), (None, &b"tag"[..]));
    }

    #[test]
    fn tags_take_little_more_than_a_byte_for_a_document() {
        for step in [5, 50] {
            let mut list = List::default();
            assert!((0..10_000).map(|n| list.push(n * step, &[])).sum::<usize>() < 12_000);
        }
    }
}
