//! Samples in the order of their times: closed blocks, an open end, and the last sample, which counters change often.
//!
//! Invariant: nothing but speed and size depends on where blocks begin. A node that has loaded a file has other blocks.

use super::Sample;
use super::block::{self, Block};
use super::gorilla::Gorilla;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// See the module's head. A copy shares the blocks.
#[derive(Clone)]
pub(crate) struct Samples {
    last: Sample,
    open: Gorilla,
    closed: Option<Arc<Closed>>,
}

#[derive(Clone, Default)]
struct Closed {
    blocks: VecDeque<Block>,
    len: usize,
    bytes: usize,
}

/// In the place of the last sample where there is none.
const NONE: Sample = Sample { time: u64::MAX, value: 0.0 };
static NO_BLOCKS: VecDeque<Block> = VecDeque::new();

impl Default for Samples {
    fn default() -> Samples {
        Samples { last: NONE, open: Gorilla::default(), closed: None }
    }
}

impl Samples {
    #[inline]
    pub fn last(&self) -> Option<Sample> {
        Some(self.last).filter(|last| last.time != NONE.time)
    }
    pub fn len(&self) -> usize {
        self.closed.as_ref().map_or(0, |closed| closed.len) + self.end_len()
    }
    #[inline]
    pub fn prefetch_end(&self) {
        self.open.prefetch();
    }
    fn end_len(&self) -> usize {
        usize::from(self.open.len) + usize::from(self.last().is_some())
    }
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.open.heap_bytes() + self.closed.as_ref().map_or(0, |closed| size_of::<Closed>() + closed.bytes)
    }
    fn blocks(&self) -> &VecDeque<Block> {
        self.closed.as_ref().map_or(&NO_BLOCKS, |closed| &closed.blocks)
    }

    /// The numbers of the parts that may have samples in these times. The part behind the blocks is the open end.
    pub fn parts(&self, from: u64, to: u64) -> Range<usize> {
        let end_time = if self.open.len > 0 { self.open.first.time } else { self.last.time };
        let end = match end_time <= to {
            true => self.blocks().len() + 1,
            false => self.blocks().partition_point(|block| block.first_time <= to),
        };
        self.part_of(from).min(end)..end
    }
    fn part_of(&self, time: u64) -> usize {
        self.blocks().partition_point(|block| block.last_time < time)
    }
    /// False: there is no sample of this time.
    pub fn may_have(&self, time: u64) -> bool {
        self.blocks().get(self.part_of(time)).is_none_or(|block| block.may_have(time))
    }
    /// The samples of this part and of all later ones. It counts the shorter side.
    pub fn len_from(&self, part: usize) -> usize {
        let (blocks, part) = (self.blocks(), part.min(self.blocks().len()));
        let sum = |parts: Range<usize>| blocks.range(parts).map(Block::len).sum::<usize>();
        if 2 * part < blocks.len() {
            self.len() - sum(0..part)
        } else {
            sum(part..blocks.len()) + self.end_len()
        }
    }
    /// About how many samples these parts have.
    pub fn len_about(&self, parts: Range<usize>) -> usize {
        (parts.len() * block::LEN).min(self.len())
    }
    /// Times of the first and the last sample, samples and bytes of each part.
    pub fn outline(&self) -> impl Iterator<Item = [u64; 4]> {
        let of =
            |block: &Block| [block.first_time, block.last_time, block.len() as u64, block.bytes() as u64];
        let first = if self.open.len > 0 { self.open.first } else { self.last };
        let bytes = self.open.heap_bytes() + 2 * size_of::<Sample>();
        self.blocks().iter().map(of).chain([[
            first.time,
            self.last.time,
            self.end_len() as u64,
            bytes as u64,
        ]])
    }
    /// Replaces what is in `out` by the samples of a part.
    pub fn unpack(&self, part: usize, out: &mut Vec<Sample>) {
        if let Some(block) = self.blocks().get(part) {
            return block.unpack(out);
        }
        out.clear();
        out.reserve(self.end_len() + 1);
        out.extend(self.open.samples());
        out.extend(self.last());
    }
    pub fn unpacked(&self, part: usize) -> Vec<Sample> {
        let mut samples = Vec::new();
        self.unpack(part, &mut samples);
        samples
    }

    /// Appends a sample that is later than all others.
    #[inline]
    pub fn push(&mut self, sample: Sample) {
        if let Some(last) = self.last() {
            self.open.push(last);
            if usize::from(self.open.len) == block::LEN {
                self.close();
            }
        }
        self.last = sample;
    }
    #[inline(never)]
    fn close(&mut self) {
        let open = std::mem::take(&mut self.open);
        self.insert_block(self.blocks().len(), Block::of(&Vec::from_iter(open.samples()), Some(&open)));
    }

    /// Adds a sample, or replaces the one of its time.
    pub fn put(&mut self, sample: Sample) {
        match self.last() {
            Some(last) if sample.time == last.time => self.last = sample,
            Some(last) if sample.time < last.time => self.edit(self.part_of(sample.time), |samples| {
                match samples.binary_search_by_key(&sample.time, |own| own.time) {
                    Ok(index) => samples[index] = sample,
                    Err(index) => samples.insert(index, sample),
                }
            }),
            _ => self.push(sample),
        }
    }

    /// Removes the samples of these times, and returns how many they were.
    pub fn remove(&mut self, from: u64, to: u64) -> usize {
        let (len, parts) = (self.len(), self.parts(from, to));
        let cut = |samples: &mut Vec<Sample>| samples.retain(|sample| !(from..=to).contains(&sample.time));
        if parts.len() > 1 {
            self.edit(parts.end - 1, cut);
            self.remove_blocks(parts.start + 1..parts.end - 1);
        }
        if !parts.is_empty() {
            self.edit(parts.start, cut);
        }
        if let (None, Some(part)) = (self.last(), self.blocks().len().checked_sub(1)) {
            let samples = self.unpacked(part);
            self.remove_blocks(part..part + 1);
            samples.into_iter().for_each(|sample| self.push(sample));
        }
        len - self.len()
    }

    /// Frees the blocks that end before a time.
    #[inline]
    pub fn free_before(&mut self, time: u64) {
        if self.blocks().front().is_some_and(|block| block.last_time < time) {
            self.remove_blocks(0..self.part_of(time));
        }
    }

    fn edit(&mut self, part: usize, change: impl FnOnce(&mut Vec<Sample>)) {
        let mut samples = Vec::with_capacity(block::LEN_MAX + 1);
        self.unpack(part, &mut samples);
        change(&mut samples);
        if part == self.blocks().len() {
            (self.open, self.last) = (Gorilla::default(), NONE);
            return samples.into_iter().for_each(|sample| self.push(sample));
        }
        if samples.is_empty() {
            return self.remove_blocks(part..part + 1);
        }
        if samples.len() > block::LEN_MAX {
            self.insert_block(part + 1, Block::of(&samples.split_off(samples.len() / 2), None));
        }
        let (new, closed) = (Block::of(&samples, None), self.closed_mut());
        let old = &mut closed.blocks[part];
        (closed.len, closed.bytes) =
            (closed.len + new.len() - old.len(), closed.bytes + new.bytes() - old.bytes());
        *old = new;
    }

    fn closed_mut(&mut self) -> &mut Closed {
        Arc::make_mut(self.closed.get_or_insert_default())
    }
    fn insert_block(&mut self, part: usize, block: Block) {
        let closed = self.closed_mut();
        closed.len += block.len();
        closed.bytes += block.bytes();
        closed.blocks.insert(part, block);
    }
    fn remove_blocks(&mut self, parts: Range<usize>) {
        let closed = self.closed_mut();
        for block in closed.blocks.drain(parts) {
            closed.len -= block.len();
            closed.bytes -= block.bytes();
        }
        if closed.blocks.capacity() > 4 * closed.blocks.len() {
            closed.blocks.shrink_to_fit();
        }
    }
}

/// Makes [`Samples`] of many at once, as they come from a file.
#[derive(Default)]
pub(crate) struct SamplesBuilder {
    samples: Samples,
    pending: Vec<Sample>,
}

impl SamplesBuilder {
    /// False: it is not later than the one before, or its time is negative.
    #[inline]
    pub fn push(&mut self, sample: Sample) -> bool {
        if sample.time > Sample::TIME_MAX || self.pending.last().is_some_and(|last| last.time >= sample.time)
        {
            return false;
        }
        if self.pending.len() == block::LEN {
            self.close();
        }
        self.pending.push(sample);
        true
    }
    fn close(&mut self) {
        // Only where values repeat can Gorilla's bits be much fewer.
        let repeats =
            self.pending.windows(2).filter(|pair| pair[0].value.to_bits() == pair[1].value.to_bits());
        let mut gorilla = (repeats.count() > block::LEN / 4).then(Gorilla::default);
        if let Some(gorilla) = &mut gorilla {
            self.pending.iter().for_each(|sample| gorilla.push(*sample));
        }
        self.samples.insert_block(self.samples.blocks().len(), Block::of(&self.pending, gorilla.as_ref()));
        self.pending.clear();
    }
    pub fn finish(mut self) -> Samples {
        self.pending.into_iter().for_each(|sample| self.samples.push(sample));
        self.samples
    }
}
