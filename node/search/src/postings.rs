//! Which documents have a word or a tag, and where. A list is bytes in blocks. Full blocks never change, so a query shares them,
//! copies the last one, and reads without a lock.
//!
//! Each document stands as its distance from the one before, in a varint. In the list of a word a [`Posting`] follows.

use crate::bits::{Bits, PAGE};
use std::sync::Arc;

/// With the counts of its reference a block takes 512 bytes.
const BLOCK_BYTES: usize = 496;
const VARINT_BYTES_MAX: usize = 5;

/// Set of text fields, by their numbers.
pub type FieldSet = u128;

/// What one document says of a word.
#[derive(Clone, Copy, Debug)]
pub struct Posting<'a> {
    pub frequency: u32,
    pub fields: FieldSet,
    /// Places of the word in the document, ascending.
    pub positions: &'a [u32],
}

impl Posting<'_> {
    /// Writes the frequency, the fields and the length of the positions, then the gaps between the positions. The three numbers
    /// share a byte if they are small. Else they are varints behind a zero.
    pub fn write(&self, out: &mut Vec<u8>) {
        let gaps = || {
            self.positions
                .iter()
                .scan(0, |last, position| Some(position - std::mem::replace(last, *position)))
        };
        let len: u32 = gaps().map(|gap| (gap | 1).ilog2() / 7 + 1).sum();
        if let (1..8, ..8, 1..=4) = (self.frequency, self.fields, len) {
            out.push((self.frequency << 5 | (self.fields as u32) << 2 | (len - 1)) as u8);
        } else {
            [0, self.frequency.into(), self.fields, len.into()]
                .into_iter()
                .for_each(|number| write(number, out));
        }
        gaps().for_each(|gap| write(gap.into(), out));
    }
}

/// The frequency, the fields and the length of the positions of the posting at `at`, and where the positions begin.
#[inline(always)]
fn read_head(bytes: &[u8], at: usize) -> (u32, FieldSet, usize, usize) {
    let head = bytes[at];
    if head != 0 {
        return ((head >> 5).into(), (head >> 2 & 7).into(), usize::from(head & 3) + 1, at + 1);
    }
    std::hint::cold_path();
    let (frequency, at) = read(bytes, at + 1);
    let (fields, at) = read(bytes, at);
    let (len, at) = read(bytes, at);
    (frequency as u32, fields, len as usize, at)
}

#[inline]
fn write(mut number: u128, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// The varint at `at`, and where it ends.
#[inline(always)]
fn read(bytes: &[u8], mut at: usize) -> (u128, usize) {
    if bytes[at] < 0x80 {
        return (bytes[at].into(), at + 1);
    }
    std::hint::cold_path();
    if bytes[at + 1] < 0x80 {
        return ((u32::from(bytes[at] & 0x7f) | u32::from(bytes[at + 1]) << 7).into(), at + 2);
    }
    let (mut number, mut shift) = (0, 0);
    loop {
        number |= u128::from(bytes[at] & 0x7f) << shift;
        if bytes[at] < 0x80 {
            return (number, at + 1);
        }
        (at, shift) = (at + 1, shift + 7);
    }
}

/// What the allocator gives for so many bytes: jemalloc has four sizes between two powers of two.
fn class_size(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(16))
}

#[derive(Clone, Debug)]
struct Block {
    last: u32,
    bytes: Arc<[u8]>,
}

/// A word or a tag with its documents.
#[derive(Default, Debug)]
pub struct List {
    full: Option<Arc<Vec<Block>>>,
    /// The word, then the last block: most words are rare, and need this one allocation.
    bytes: Vec<u8>,
    word_len: u32,
    last: u32,
    len: u32,
    /// The number of the word's stem in its dictionary, plus one.
    stem: u32,
}

impl List {
    pub fn of(word: &[u8]) -> List {
        let mut bytes = Vec::with_capacity(class_size(word.len() + 8));
        bytes.extend_from_slice(word);
        List { bytes, word_len: word.len() as u32, ..List::default() }
    }
    #[inline]
    pub fn word(&self) -> &[u8] {
        &self.bytes[..self.word_len as usize]
    }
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
    /// Reads the memory that [`List::word`] and [`List::push`] will need.
    #[inline]
    pub fn touch(&self) {
        std::hint::black_box((self.bytes.first().copied(), self.bytes.last().copied()));
    }
    fn last_block(&self) -> Block {
        Block { last: self.last, bytes: self.bytes[self.word_len as usize..].into() }
    }

    /// Adds a document behind all others, with its written posting; a tag has none. Returns the bytes that were allocated.
    #[inline]
    pub fn push(&mut self, document: u32, posting: &[u8]) -> usize {
        let (needed, capacity) = (VARINT_BYTES_MAX + posting.len(), self.bytes.capacity());
        let (used, mut allocated) = (self.bytes.len() - self.word_len as usize, 0);
        if used > 0 && used + needed > BLOCK_BYTES {
            let block = self.last_block();
            Arc::make_mut(self.full.get_or_insert_default()).push(block);
            self.bytes.truncate(self.word_len as usize);
            allocated = used + 2 * size_of::<Block>();
        }
        let len = self.bytes.len();
        if len + needed > capacity {
            // To the allocator's next size: doubling would leave a quarter of the index unused.
            self.bytes.reserve_exact(class_size(len + needed) - len);
        }
        write((document - self.last).into(), &mut self.bytes);
        self.bytes.extend_from_slice(posting);
        (self.last, self.len) = (document, self.len + 1);
        allocated + self.bytes.capacity() - capacity
    }
}

/// Goes through a list as it was when this was made, page by page.
#[derive(Debug)]
pub struct Reader {
    blocks: Blocks,
    len: usize,
    /// The text fields that count; `None` for a tag.
    fields: Option<FieldSet>,
    next: Cursor,
    /// The postings of the last page, and by the place of a document which of them it has. Empty for a tag.
    found: Vec<Found>,
    numbers: Vec<u16>,
}

#[derive(Debug)]
struct Blocks {
    full: Option<Arc<Vec<Block>>>,
    last: Block,
}

impl Blocks {
    #[inline]
    fn get(&self, number: usize) -> Option<&Block> {
        let full = self.full.as_deref().map_or(&[][..], Vec::as_slice);
        full.get(number).or((number == full.len()).then_some(&self.last))
    }
}

#[derive(Clone, Copy, Default, Debug)]
struct Cursor {
    block: usize,
    at: usize,
    /// The one before.
    document: usize,
}

#[derive(Clone, Copy, Default, Debug)]
struct Found {
    frequency: u32,
    /// Where its posting begins.
    block: u32,
    at: u32,
}

impl Reader {
    /// `None`: the list is empty.
    pub fn new(list: &List, fields: Option<FieldSet>) -> Option<Reader> {
        (!list.is_empty()).then(|| Reader {
            blocks: Blocks { full: list.full.clone(), last: list.last_block() },
            len: list.len(),
            fields,
            next: Cursor::default(),
            found: fields.map_or(Vec::new(), |_| vec![Found::default(); list.len().min(PAGE)]),
            numbers: fields.map_or(Vec::new(), |_| vec![0; PAGE]),
        })
    }
    pub fn len(&self) -> usize {
        self.len
    }
    pub fn is_tag(&self) -> bool {
        self.fields.is_none()
    }
    /// Memory that it takes.
    pub fn bytes(&self) -> usize {
        self.blocks.last.bytes.len() + size_of_val(&self.found[..]) + size_of_val(&self.numbers[..])
    }
    /// What it takes to read a page, about.
    #[inline]
    pub fn cost_ns(&self) -> usize {
        3 * self.len / (self.blocks.last.last as usize / PAGE + 1)
    }
    pub fn rewind(&mut self) {
        self.next = Cursor::default();
    }
    /// The page of the first document that was not read yet.
    #[inline]
    pub fn next_page(&self) -> Option<usize> {
        let block = self.blocks.get(self.next.block)?;
        Some((self.next.document + read(&block.bytes, self.next.at).0 as usize) / PAGE)
    }

    /// Which of the `wanted` documents of a page it has. Pages are read in ascending order.
    pub fn read(&mut self, page: usize, wanted: &Bits) -> Bits {
        let (start, mut count, mut bits) = (page * PAGE, 0, Bits::NONE);
        while let Some(Block { last, bytes }) = self.blocks.get(self.next.block)
            && let Some(first) = wanted.next(self.next.document.saturating_sub(start))
        {
            // A block without a wanted document is skipped.
            if *last as usize >= start + first {
                let (next, found, numbers) = (&mut self.next, &mut self.found[..], &mut self.numbers[..]);
                match self.fields {
                    None => next.read_tags(bytes, start, &mut bits),
                    Some(FieldSet::MAX) => {
                        next.read_words(bytes, start, |_| true, &mut bits, found, numbers, &mut count)
                    }
                    Some(asked) => next.read_words(
                        bytes,
                        start,
                        |of| of & asked != 0,
                        &mut bits,
                        found,
                        numbers,
                        &mut count,
                    ),
                }
                if next.at < bytes.len() {
                    break;
                }
            }
            self.next = Cursor { block: self.next.block + 1, at: 0, document: *last as usize };
        }
        bits & *wanted
    }

    #[inline]
    fn found(&self, place: usize) -> Option<&Found> {
        self.found.get(usize::from(*self.numbers.get(place)?))
    }
    /// Of the word in a document that [`Reader::read`] has returned last.
    #[inline]
    pub fn frequency(&self, place: usize) -> u32 {
        self.found(place).map_or(1, |found| found.frequency)
    }
    /// The places of the word in such a document as bits, if all are below 63, as in most titles and descriptions.
    #[inline]
    pub fn position_bits(&self, place: usize) -> Option<u64> {
        let (mut bits, mut last) = (0u64, 0);
        self.each_position(place, |position| (bits, last) = (bits | 1u64.wrapping_shl(position), position));
        (last < 63 && bits != 0).then_some(bits)
    }
    /// Calls `each` with the places of the word in such a document.
    #[inline]
    pub fn each_position(&self, place: usize, mut each: impl FnMut(u32)) {
        let Some(found) = self.found(place) else { return };
        let bytes = &self.blocks.get(found.block as usize).expect("it was read").bytes;
        let (_, _, len, mut at) = read_head(bytes, found.at as usize);
        let (end, mut position) = (at + len, 0);
        while at < end {
            let (gap, next) = read(bytes, at);
            (position, at) = (position + gap as u32, next);
            each(position);
        }
    }
}

/// These read a block to its end, or to the end of the page that begins at document `start`. They are the hottest loops of a query.
impl Cursor {
    #[inline(never)]
    fn read_tags(&mut self, bytes: &[u8], start: usize, bits: &mut Bits) {
        let Cursor { block, mut at, mut document } = *self;
        while at < bytes.len()
            && let (gap, end) = read(bytes, at)
            && document + (gap as usize) < start + PAGE
        {
            (document, at) = (document + gap as usize, end);
            bits.add_if(document % PAGE, document >= start);
        }
        *self = Cursor { block, at, document };
    }

    #[inline(never)]
    fn read_words(
        &mut self,
        bytes: &[u8],
        start: usize,
        counts: impl Fn(FieldSet) -> bool,
        bits: &mut Bits,
        found: &mut [Found],
        numbers: &mut [u16],
        count: &mut usize,
    ) {
        let (Cursor { block, mut at, mut document }, numbers, mut next) =
            (*self, &mut numbers[..PAGE], *count);
        while at < bytes.len()
            && let (gap, head) = read(bytes, at)
            && document + (gap as usize) < start + PAGE
        {
            let (frequency, fields, len, positions) = read_head(bytes, head);
            (document, at) = (document + gap as usize, positions + len);
            if document >= start {
                found[next] = Found { frequency, block: block as u32, at: head as u32 };
                numbers[document % PAGE] = next as u16;
                next += 1;
                bits.add_if(document % PAGE, counts(fields));
            }
        }
        (*self, *count) = (Cursor { block, at, document }, next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_finds_what_was_there_when_it_was_made() {
        let mut list = List::of(b"word");
        let push = |list: &mut List, n: u32| {
            let (mut bytes, fields) = (Vec::new(), if n.is_multiple_of(2) { 1 } else { 1 << 100 });
            Posting { frequency: n % 9 + 1, fields, positions: &[n, n + 3] }.write(&mut bytes);
            list.push(n * 3, &bytes);
        };
        (0..1000).for_each(|n| push(&mut list, n));
        let readers =
            [(FieldSet::MAX, 3), (1, 6)].map(|(fields, step)| (Reader::new(&list, Some(fields)), step));
        (1000..2000).for_each(|n| push(&mut list, n));
        for (reader, step) in readers {
            let mut reader = reader.unwrap();
            for (page, wanted) in [(0, !Bits::NONE), (2, (500..PAGE).collect())] {
                let has = |document: usize| document.is_multiple_of(step) && document < 3000;
                let found = reader.read(page, &wanted);
                assert_eq!(found, wanted.filter(|place| has(page * PAGE + place)));
                for place in found.iter() {
                    let (n, mut positions) = ((page * PAGE + place) as u32 / 3, Vec::new());
                    reader.each_position(place, |position| positions.push(position));
                    assert_eq!((reader.frequency(place), positions), (n % 9 + 1, vec![n, n + 3]));
                }
            }
            assert_eq!(reader.next_page(), None);
        }
        assert_eq!(list.word(), b"word");
    }

    #[test]
    fn tags_take_little_more_than_a_byte_for_a_document() {
        let mut list = List::default();
        assert!((0..10_000).map(|n| list.push(n * 5, &[])).sum::<usize>() < 12_000);
    }
}
