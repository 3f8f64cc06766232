//! The way of a query through a list.

use super::dense::Dense;
use super::posting::{FieldSet, Written, read_varint};
use super::{Block, List, ShortList};
use crate::bits::{Bits, PAGE};
use std::ops::Range;
use std::sync::Arc;
use storage::with_wide_registers;

/// Goes through a list as it was when this was made, page by page.
#[derive(Debug)]
pub struct Reader {
    blocks: Blocks,
    len: usize,
    /// The text fields that count; `None` for a tag.
    fields: Option<FieldSet>,
    next: Cursor,
    /// The number of the block of the last page, if that is dense.
    dense: Option<usize>,
    /// Its postings otherwise.
    sparse: Postings,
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

/// Those of a word in one page.
#[derive(Default, Debug)]
struct Postings {
    found: Vec<Found>,
    /// By the place of a document, which of them it has.
    numbers: Vec<u16>,
}

#[derive(Clone, Copy, Debug)]
struct Found {
    frequency: u32,
    /// Where its head is.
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
            dense: None,
            sparse: Postings::default(),
        })
    }
    pub fn len(&self) -> usize {
        self.len
    }
    pub fn is_tag(&self) -> bool {
        self.fields.is_none()
    }
    /// Memory that it takes at most.
    pub fn bytes(&self) -> usize {
        let postings = self.len.min(PAGE) * size_of::<Found>() + PAGE * size_of::<u16>();
        self.blocks.last.bytes.len() + if self.is_tag() { 0 } else { postings }
    }
    /// What it has taken to read the last page, about.
    #[inline]
    pub fn cost_ns(&self) -> usize {
        match self.dense.is_some() && self.fields.is_none_or(|fields| fields == FieldSet::MAX) {
            true => 50,
            false => 3 * self.len / (self.blocks.last.last as usize / PAGE + 1),
        }
    }
    pub fn rewind(&mut self) {
        self.next = Cursor::default();
    }
    /// The page of the first document that was not read yet.
    #[inline]
    pub fn next_page(&self) -> Option<usize> {
        let block = self.blocks.get(self.next.block)?;
        let gap = || read_varint(&block.bytes, self.next.at).0 as usize;
        Some(if block.is_dense { block.last as usize } else { self.next.document + gap() } / PAGE)
    }

    /// Which of the `wanted` documents of a page it has. Pages are read in ascending order.
    pub fn read(&mut self, page: usize, wanted: &Bits) -> Bits {
        let (start, mut bits) = (page * PAGE, Bits::NONE);
        self.dense = None;
        self.sparse.found.clear();
        while let Some(&Block { last, is_dense, ref bytes }) = self.blocks.get(self.next.block)
            && let Some(first) = wanted.next(self.next.document.saturating_sub(start))
        {
            let behind = Cursor { block: self.next.block + 1, at: 0, document: last as usize };
            match self.fields {
                // A block without a wanted document is skipped.
                _ if behind.document < start + first => {}
                _ if is_dense && behind.document / PAGE > page => break,
                fields if is_dense => {
                    (self.dense, self.next) = (Some(self.next.block), behind);
                    return read_dense(Dense(bytes), fields, wanted);
                }
                None => self.next.read_tags(bytes, start, &mut bits),
                Some(fields) => self.next.read_words(bytes, start, fields, &mut bits, &mut self.sparse),
            }
            if behind.document >= start + PAGE {
                break;
            }
            self.next = behind;
        }
        bits & *wanted
    }

    /// Brings the first lines of the full blocks that end in some pages into the CPU's cache.
    pub(crate) fn touch(&self, pages: Range<usize>) {
        const LINES: [usize; 5] = [0, 64, 128, 192, 256];
        let full = self.blocks.full.as_deref().map_or(&[][..], Vec::as_slice);
        let before = |page: usize| full.partition_point(|block| (block.last as usize) < page * PAGE);
        let blocks = full[before(pages.start)..before(pages.end)].iter().take(pages.len());
        let touch = |bytes: &[u8]| LINES.iter().fold(0, |all, at| all ^ bytes[(bytes.len() - 1).min(*at)]);
        std::hint::black_box(blocks.fold(0, |all, block| all ^ touch(&block.bytes)));
    }
    /// All of its documents, one by one. `None`: it has more than one block.
    #[inline]
    pub(crate) fn short_list(&self) -> Option<ShortList<'_>> {
        let list = ShortList { bytes: &self.blocks.last.bytes, fields: self.fields, at: 0, document: 0 };
        self.blocks.full.is_none().then_some(list)
    }

    #[inline]
    fn bytes_of(&self, block: usize) -> &[u8] {
        &self.blocks.get(block).expect("it was read").bytes
    }
    #[inline]
    fn found(&self, place: usize) -> Option<&Found> {
        self.sparse.found.get(usize::from(*self.sparse.numbers.get(place)?))
    }
    #[inline]
    fn dense(&self) -> Option<Dense<'_>> {
        self.dense.filter(|_| !self.is_tag()).map(|block| Dense(self.bytes_of(block)))
    }

    /// Of the word in a document that [`Reader::read`] has returned last.
    #[inline]
    pub fn frequency(&self, place: usize) -> u32 {
        match self.dense() {
            Some(dense) => dense.posting(place, false).frequency,
            None => self.found(place).map_or(1, |found| found.frequency),
        }
    }
    /// Calls `each` with some of these documents and their frequencies.
    #[inline]
    pub(crate) fn each_frequency(&self, of: &Bits, mut each: impl FnMut(usize, u32)) {
        match self.dense() {
            Some(dense) => with_wide_registers(
                #[inline(always)]
                || {
                    for place in of.iter() {
                        each(place, dense.posting(place, false).frequency);
                    }
                },
            ),
            None => of.iter().for_each(|at| each(at, self.found(at).map_or(1, |found| found.frequency))),
        }
    }
    /// Calls `each` for some of these documents, with what is kept beside their places and their [`Reader::position_bits`].
    #[inline]
    pub(crate) fn each_position_bits<T>(&self, of: &mut [(usize, T)], each: impl Fn(&mut T, Option<u64>)) {
        let of = of.iter_mut();
        match self.dense() {
            Some(dense) => with_wide_registers(
                #[inline(always)]
                || {
                    for (place, kept) in of {
                        each(kept, dense.posting(*place, true).position_bits());
                    }
                },
            ),
            None => of.for_each(|(place, kept)| each(kept, self.position_bits(*place))),
        }
    }
    /// The places of the word in such a document as bits, if all are below 63, as in most titles and descriptions.
    #[inline]
    pub fn position_bits(&self, place: usize) -> Option<u64> {
        self.posting(place)?.position_bits()
    }
    /// Calls `each` with the places of the word in such a document.
    #[inline]
    pub fn each_position(&self, place: usize, each: impl FnMut(u32)) {
        if let Some(posting) = self.posting(place) {
            posting.each_position(each);
        }
    }
    #[inline(always)]
    fn posting(&self, place: usize) -> Option<Written<'_>> {
        if let Some(dense) = self.dense() {
            return Some(dense.posting(place, true));
        }
        let found = self.found(place)?;
        let (bytes, at) = (self.bytes_of(found.block as usize), found.at as usize);
        Some(Written::read(bytes[at], bytes, at + 1))
    }
}

fn read_dense(dense: Dense<'_>, fields: Option<FieldSet>, wanted: &Bits) -> Bits {
    let bits = dense.documents() & *wanted;
    match fields {
        None | Some(FieldSet::MAX) => bits,
        Some(fields) => bits.filter(|place| dense.posting(place, false).fields & fields != 0),
    }
}

/// These read a sparse block to its end, or to the end of the page that begins at document `start`.
impl Cursor {
    #[inline(never)]
    fn read_tags(&mut self, bytes: &[u8], start: usize, bits: &mut Bits) {
        let Cursor { block, mut at, mut document } = *self;
        while at < bytes.len()
            && let (gap, end) = read_varint(bytes, at)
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
        fields: FieldSet,
        bits: &mut Bits,
        out: &mut Postings,
    ) {
        out.numbers.resize(PAGE, 0);
        let (Cursor { block, mut at, mut document }, numbers) = (*self, &mut out.numbers[..PAGE]);
        while at < bytes.len()
            && let (gap, head) = read_varint(bytes, at)
            && document + (gap as usize) < start + PAGE
        {
            let posting = Written::read(bytes[head], bytes, head + 1);
            (document, at) = (document + gap as usize, posting.end);
            if document >= start {
                numbers[document % PAGE] = out.found.len() as u16;
                out.found.push(Found { frequency: posting.frequency, block: block as u32, at: head as u32 });
                bits.add_if(document % PAGE, posting.fields & fields != 0);
            }
        }
        *self = Cursor { block, at, document };
    }
}
