//! Some hundred samples that never change in place. Values that were written with few decimals are stored as integers, as in ALP
//! (Afroozeh et al. 2024): that takes a fifth of Gorilla's bits, and is read faster.
//!
//! ```text
//! block   samples (10 bits), form (4): the number of decimals, RAW or GORILLA; a column of times, and one of values
//! column  is of differences (1), the number before the first, the least, zeros at the end of all (6); then groups
//! group   width (7), and 32 numbers above the least. An outlier widens only its group, and regular times have width 0
//! ```

use super::Sample;
use super::bits::{self, BitReader, mask};
use super::gorilla::{Gorilla, GorillaReader};
use crate::cpu::with_wide_registers;
use crate::slab::class_size;
use std::sync::Arc;

/// Samples of a new block. Choice: a late sample packs its block again, in some microseconds.
pub(super) const LEN: usize = 256;
/// A block that late samples have filled beyond this is split.
pub(super) const LEN_MAX: usize = LEN + LEN / 2;
const GROUP: usize = 32;
const POWERS: [f64; 10] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];
/// The integers are the bits of the values.
const RAW: u64 = 14;
/// The second word is the first value, and Gorilla's bits follow.
const GORILLA: u64 = 15;

/// See the module's head.
#[derive(Clone)]
pub(super) struct Block {
    pub first_time: u64,
    pub last_time: u64,
    words: Arc<[u64]>,
}

impl Block {
    /// Of 1 to [`LEN_MAX`] samples in order. `gorilla`: the same samples, whose bits are kept if they are fewer.
    pub fn of(samples: &[Sample], gorilla: Option<&Gorilla>) -> Block {
        let (first, len) = (samples[0], samples.len());
        let mut out = Packer { words: [0; _], at: 0 };
        let (times, values) = (&mut [0; LEN_MAX][..len], &mut [0; LEN_MAX][..len]);
        with_wide_registers(
            #[inline(always)]
            || {
                times
                    .iter_mut()
                    .zip(samples)
                    .for_each(|(time, sample)| *time = (sample.time - first.time) as i64);
                out.put(len as u64 | as_integers(samples, values) << 10, 14);
                for numbers in [times, values] {
                    out.column(numbers);
                }
            },
        );
        let packed = &out.words[..out.at.div_ceil(64)];
        let words = match gorilla.map(Gorilla::words).filter(|words| words.len() + 2 < packed.len()) {
            Some(words) => [&[len as u64 | GORILLA << 10, first.value.to_bits()], words].concat().into(),
            None => packed.into(),
        };
        Block { first_time: first.time, last_time: samples[len - 1].time, words }
    }

    pub fn len(&self) -> usize {
        (self.words[0] & mask(10)) as usize
    }
    pub fn bytes(&self) -> usize {
        size_of::<Block>() + class_size(2 * size_of::<usize>() + size_of_val(&*self.words))
    }

    /// False: it has no sample of this time. It reads no values.
    pub fn may_have(&self, time: u64) -> bool {
        let mut bits = BitReader::new(&self.words);
        let (len, wanted) = (bits.take(10) as usize, time.wrapping_sub(self.first_time));
        let mut is_there = bits.take(4) == GORILLA;
        if !is_there {
            read_column(&mut bits, &mut [(); LEN_MAX][..len], |(), number| {
                is_there |= number as u64 == wanted
            });
        }
        is_there
    }

    /// Replaces what is in `out` by its samples.
    pub fn unpack(&self, out: &mut Vec<Sample>) {
        let mut bits = BitReader::new(&self.words);
        out.resize(bits.take(10) as usize, Sample::default());
        let form = bits.take(4);
        if form == GORILLA {
            out[0] = Sample { time: self.first_time, value: f64::from_bits(self.words[1]) };
            let mut reader = GorillaReader::new(out[0], &self.words[2..]);
            return out[1..].fill_with(|| reader.sample());
        }
        let first_time = self.first_time;
        read_column(&mut bits, out, |sample, number| sample.time = first_time + number as u64);
        match POWERS.get(form as usize) {
            Some(&power) => {
                read_column(&mut bits, out, |sample, number| sample.value = number as f64 / power)
            }
            None => {
                read_column(&mut bits, out, |sample, number| sample.value = f64::from_bits(number as u64))
            }
        }
    }
}

/// Fills `numbers` with integers that give the values back bit for bit. Returns their form.
#[inline(always)]
fn as_integers(samples: &[Sample], numbers: &mut [i64]) -> u64 {
    /// A sum with it has the rounded number in its lowest bits, up to 2^51. Unlike a cast this is done for several at a time.
    const ROUNDER: f64 = (3u64 << 51) as f64;
    'forms: for (decimals, power) in POWERS.iter().enumerate() {
        for (samples, numbers) in samples.chunks(GROUP).zip(numbers.chunks_mut(GROUP)) {
            let mut wrong_bits = 0;
            for (sample, number) in samples.iter().zip(numbers) {
                let sum = sample.value * power + ROUNDER;
                *number = sum.to_bits().wrapping_sub(ROUNDER.to_bits()) as i64;
                wrong_bits |= (sum.to_bits() ^ ROUNDER.to_bits()) >> 52;
                wrong_bits |= ((sum - ROUNDER) / power).to_bits() ^ sample.value.to_bits();
            }
            if wrong_bits != 0 {
                continue 'forms;
            }
        }
        return decimals as u64;
    }
    samples.iter().zip(numbers).for_each(|(sample, number)| *number = sample.value.to_bits() as i64);
    RAW
}

struct Packer {
    /// Two columns of full width with their heads.
    words: [u64; 2 * LEN_MAX + 16],
    at: usize,
}

impl Packer {
    #[inline]
    fn put(&mut self, value: u64, width: u32) {
        bits::put(&mut self.words, self.at, value, width);
        self.at += width as usize;
    }
    /// Its width, then the number with its sign as the lowest bit.
    fn signed(&mut self, number: i64) {
        let folded = (number << 1 ^ number >> 63) as u64;
        self.put(width_of(folded).into(), 7);
        self.put(folded, width_of(folded));
    }

    #[inline(always)]
    fn column(&mut self, numbers: &mut [i64]) {
        let steps = &mut [0; LEN_MAX][..numbers.len()];
        steps[1..]
            .iter_mut()
            .zip(numbers.windows(2))
            .for_each(|(step, pair)| *step = pair[1].wrapping_sub(pair[0]));
        steps[0] = steps[steps.len() - 1];
        let before = numbers[0].wrapping_sub(steps[0]);
        let ((least, spread), (least_step, step_spread)) = (bounds(numbers), bounds(steps));
        let is_of_steps = step_spread < spread;
        let (numbers, before, least) =
            if is_of_steps { (steps, before, least_step) } else { (numbers, 0, least) };
        numbers.iter_mut().for_each(|number| *number = number.wrapping_sub(least));
        let used = |numbers: &[i64]| numbers.iter().fold(0, |all, number| all | *number as u64);
        let shift = used(numbers).trailing_zeros() % 64;
        self.put(is_of_steps.into(), 1);
        self.signed(before);
        self.signed(least);
        self.put(shift.into(), 6);
        for group in numbers.chunks(GROUP) {
            let width = width_of(used(group) >> shift);
            self.put(width.into(), 7);
            match width {
                0 => {}
                // One write of 64 bits serves four numbers.
                ..=16 if group.len() == GROUP => {
                    for four in group.as_chunks::<4>().0 {
                        let word =
                            four.iter().rfold(0, |word, number| word << width | *number as u64 >> shift);
                        self.put(word, 4 * width);
                    }
                }
                _ => group.iter().for_each(|number| self.put(*number as u64 >> shift, width)),
            }
        }
    }
}

fn width_of(number: u64) -> u32 {
    64 - number.leading_zeros()
}

/// The least number, and how far the greatest is from it.
#[inline(always)]
fn bounds(numbers: &[i64]) -> (i64, u64) {
    let (min, max) = numbers.iter().fold((i64::MAX, i64::MIN), |(min, max), n| (min.min(*n), max.max(*n)));
    (min, max.abs_diff(min))
}

#[inline]
fn read_column<T>(bits: &mut BitReader<'_>, out: &mut [T], mut set: impl FnMut(&mut T, i64)) {
    // All ones where the number before counts.
    let carried = -(bits.take(1) as i64);
    let [mut number, least] = [(); 2].map(|()| {
        let width = bits.take(7) as u32;
        let folded = bits.take(width);
        (folded >> 1) as i64 ^ -((folded & 1) as i64)
    });
    let shift = bits.take(6);
    let mut next = |sample: &mut T, above: u64| {
        number = (number & carried).wrapping_add(least.wrapping_add((above << shift) as i64));
        set(sample, number);
    };
    for group in out.chunks_mut(GROUP) {
        match bits.take(7) as u32 {
            0 => group.iter_mut().for_each(|sample| next(sample, 0)),
            // One read of 64 bits serves four numbers.
            width @ ..=16 if group.len() == GROUP => {
                for four in group.as_chunks_mut::<4>().0 {
                    let mut word = bits.take(4 * width);
                    for sample in four {
                        next(sample, word & mask(width));
                        word >>= width;
                    }
                }
            }
            width => group.iter_mut().for_each(|sample| next(sample, bits.take(width))),
        }
    }
}
