//! A block of many documents of one page. A query takes them as they stand, and finds the posting of one without reading the others.
//!
//! | part | bytes |
//! |---|---|
//! | a bit for each document of the page; the block of a tag ends here | 128 |
//! | for each group of 64 documents, where their heads begin and where their rests begin | 16 × 4 |
//! | the heads of all postings | 1 each |
//! | their rests | |

use super::posting::{Written, read_varint};
use crate::bits::{Bits, PAGE};
use std::sync::Arc;

const GROUPS: usize = PAGE / 64;
const STARTS: usize = PAGE / 8;
const HEADS: usize = STARTS + 4 * GROUPS;
/// Of the sparse block that one is made of, so that 16 bits say where something is.
pub const BYTES_MAX: usize = u16::MAX as usize - HEADS;

/// Makes one of a sparse block of `count` documents. `document`: the one before them.
pub fn of_sparse(sparse: &[u8], mut document: usize, count: usize, is_tag: bool) -> Arc<[u8]> {
    let mut block = Vec::with_capacity(HEADS + sparse.len());
    block.resize(if is_tag { STARTS } else { HEADS + count }, 0);
    let (mut at, mut groups) = (0, 0);
    for head in HEADS..HEADS + count {
        let (gap, posting) = read_varint(sparse, at);
        (document, at) = (document + gap as usize, posting);
        let place = document % PAGE;
        block[place / 8] |= 1 << (place % 8);
        if is_tag {
            continue;
        }
        if place / 64 >= groups {
            groups = place / 64 + 1;
            let starts = head as u32 | (block.len() as u32) << 16;
            block[STARTS + place / 64 * 4..][..4].copy_from_slice(&starts.to_le_bytes());
        }
        (block[head], at) = (sparse[posting], posting + 1);
        if !Written::is_only(block[head]) {
            at = Written::read(block[head], sparse, at).end;
            block.extend_from_slice(&sparse[posting + 1..at]);
        }
    }
    block.into()
}

#[derive(Clone, Copy)]
pub struct Dense<'a>(pub &'a [u8]);

impl<'a> Dense<'a> {
    #[inline]
    pub fn documents(self) -> Bits {
        Bits::of_bytes(self.0.first_chunk().expect("a bit for each"))
    }

    /// The posting of a document that it has. Its positions are right only `with_positions`.
    #[inline(always)]
    pub fn posting(self, place: usize, with_positions: bool) -> Written<'a> {
        let (front, group) = (self.0.first_chunk::<HEADS>().expect("it is of a word"), place % PAGE / 64);
        let documents = u64::from_le_bytes(front.as_chunks().0[group]);
        let starts = u32::from_le_bytes(front[STARTS..].as_chunks().0[group]) as usize;
        let (first, rest) = (starts & 0xffff, starts >> 16);
        let own = first + (documents & !(u64::MAX << (place % 64))).count_ones() as usize;
        let head = self.0[own];
        let needs_rest = if with_positions { !Written::is_only(head) } else { !Written::is_told_by(head) };
        Written::read(head, self.0, if needs_rest { self.skip(first..own, rest) } else { 0 })
    }

    /// Where the rests of some heads end, which begin `at`.
    fn skip(self, heads: std::ops::Range<usize>, at: usize) -> usize {
        self.0[heads].iter().fold(at, |at, head| Written::read(*head, self.0, at).end)
    }
}
