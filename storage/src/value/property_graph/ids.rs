//! A set of ids. As in Roaring bitmaps, a block is a sorted list while it has few ids: a graph may have hundreds of rare types.

use super::account::Account;
use super::tree::{Item, Tree};
use std::sync::Arc;

const BLOCK_IDS: u32 = 4096;
/// Words of a block of bits. One more follows them: the number of its ids.
const WORDS: usize = BLOCK_IDS as usize / 16;
/// Choice: from here on bits take at most 8 bytes for an id.
const LISTED_MAX: usize = 64;

#[derive(Clone, Default)]
pub(super) struct Ids {
    blocks: Tree<Arc<[u16]>>,
    len: u32,
}

impl Item for Ids {}

impl Ids {
    #[inline]
    pub fn len(&self) -> u32 {
        self.len
    }
    #[inline]
    pub fn has(&self, id: u32) -> bool {
        self.blocks.get(id / BLOCK_IDS).is_some_and(|block| has(block, id % BLOCK_IDS))
    }

    /// Adds an id that is missing, or removes one that is there.
    pub fn toggle(&mut self, id: u32, account: &mut Account) {
        let low = (id % BLOCK_IDS) as u16;
        self.blocks.change(id / BLOCK_IDS, account, &mut |block, account| {
            let was_there = block.as_ref().is_some_and(|block| has(block, low.into()));
            self.len = if was_there { self.len - 1 } else { self.len + 1 };
            match block {
                Some(bits) if bits.len() > WORDS => {
                    flip(account.own_slice(bits), low);
                    if bits[WORDS] == 0 {
                        account.remove(bits);
                        *block = None;
                    }
                }
                Some(list) if list.len() == LISTED_MAX && !was_there => {
                    let mut bits = [0; WORDS + 1];
                    list.iter().chain([&low]).for_each(|&low| flip(&mut bits, low));
                    account.replace(list, bits.into());
                }
                _ => {
                    let at = block.as_ref().map_or(0, |list| list.partition_point(|&other| other < low));
                    account.splice(block, at, was_there.into(), (!was_there).then_some(low));
                }
            }
        });
    }

    /// The lowest id from this one on that is missing. `u32::MAX` always is.
    pub fn first_missing(&self, mut id: u32) -> u32 {
        while let Some(block) = self.blocks.get(id / BLOCK_IDS) {
            let (start, is_full) = (id - id % BLOCK_IDS, block.get(WORDS) == Some(&(BLOCK_IDS as u16)));
            if !is_full && let Some(low) = (id - start..BLOCK_IDS).find(|&low| !has(block, low)) {
                return start + low;
            }
            id = start + BLOCK_IDS;
        }
        id
    }
}

#[inline]
fn has(block: &[u16], low: u32) -> bool {
    if block.len() > WORDS {
        block[low as usize / 16] >> (low % 16) & 1 != 0
    } else {
        block.contains(&(low as u16))
    }
}

fn flip(bits: &mut [u16], low: u16) {
    bits[usize::from(low / 16)] ^= 1 << (low % 16);
    bits[WORDS] = if has(bits, low.into()) { bits[WORDS] + 1 } else { bits[WORDS] - 1 };
}

/// The ids of a set, ascending.
pub(super) struct IdsFrom<'a> {
    ids: Option<&'a Ids>,
    /// Bits of the next ids, from `start` on.
    word: u64,
    start: u32,
    /// Where the word after this one is looked for.
    next: u64,
}

impl<'a> IdsFrom<'a> {
    #[inline]
    pub fn new(ids: Option<&'a Ids>, first: u32) -> IdsFrom<'a> {
        IdsFrom { ids, word: 0, start: 0, next: first.into() }
    }

    fn next_word(&mut self) -> Option<()> {
        let next = u32::try_from(self.next).ok()?;
        let (number, block) = self.ids?.blocks.first_from(next / BLOCK_IDS)?;
        let low = next.saturating_sub(number * BLOCK_IDS) as usize;
        let (first, word, end) = if block.len() > WORDS {
            let four = &block[low / 64 * 4..][..4];
            let word = four.iter().rev().fold(0, |word, &part| word << 16 | u64::from(part));
            (low, word >> (low % 64), low / 64 * 64 + 64)
        } else {
            let rest = &block[block.partition_point(|&other| usize::from(other) < low)..];
            let first = rest.first().map_or(BLOCK_IDS as u16 - 1, |&first| first) / 64 * 64;
            let near = rest.iter().take_while(|&&other| other < first + 64);
            (first.into(), near.fold(0, |word, other| word | 1 << (other - first)), usize::from(first) + 64)
        };
        (self.word, self.start) = (word, number * BLOCK_IDS + first as u32);
        self.next = u64::from(number * BLOCK_IDS) + end as u64;
        Some(())
    }
}

impl Iterator for IdsFrom<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        while self.word == 0 {
            self.next_word()?;
        }
        let id = self.start + self.word.trailing_zeros();
        self.word &= self.word - 1;
        Some(id)
    }
}

#[cfg(test)]
impl Ids {
    pub fn recount(&self) -> usize {
        self.blocks.recount(super::account::bytes_of)
    }
}
