//! Samples as differences to the sample before, so that one is appended without reading any. Follows Gorilla (Pelkonen et al. 2015),
//! with the widths that the files of RedisTimeSeries have.
//!
//! ```text
//! time   the change of the distance. None: 0. Else a 1 for each class up to its own, a 0 unless that is the last, and the change
//! value  its bits XOR those before. Equal: 0. In the window before: 1 0 bits. Else: 1 1, leading zeros (5), width - 1 (6), bits
//! ```

use super::Sample;
use super::bits::{self, BitReader, mask};

/// Bits of a change of distance, by class.
const WIDTHS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];
pub(crate) const SAMPLE_BITS_MAX: usize = 6 + 64 + 13 + 64;

/// See the module's head. The first sample is not in the bits.
#[derive(Clone)]
pub(crate) struct Gorilla {
    words: Box<[u64]>,
    pub bits: u32,
    pub len: u16,
    /// Zeros on both sides of the window.
    pub leading: u8,
    pub trailing: u8,
    pub first: Sample,
    pub last: Sample,
    pub distance: u64,
}

impl Default for Gorilla {
    fn default() -> Gorilla {
        let (first, last) = Default::default();
        Gorilla {
            words: Box::default(),
            bits: 0,
            len: 0,
            leading: 32,
            trailing: 32,
            first,
            last,
            distance: 0,
        }
    }
}

impl Gorilla {
    pub fn words(&self) -> &[u64] {
        &self.words[..self.bits.div_ceil(64) as usize]
    }
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.words)
    }

    /// Appends a sample that is later than all others.
    pub fn push(&mut self, sample: Sample) {
        if self.len == 0 {
            self.first = sample;
        } else {
            self.put_time(sample.time - self.last.time);
            self.put_value(sample.value.to_bits() ^ self.last.value.to_bits());
        }
        self.last = sample;
        self.len += 1;
    }

    fn put_time(&mut self, distance: u64) {
        let change = distance.wrapping_sub(std::mem::replace(&mut self.distance, distance)) as i64;
        if change == 0 {
            return self.put(0, 1);
        }
        let needed = 65 - (change ^ (change >> 63)).leading_zeros();
        let class = WIDTHS.iter().position(|width| *width >= needed).expect("the last class holds all");
        self.put(mask(class as u32), (class as u32 + 1).min(6));
        self.put(change as u64 & mask(WIDTHS[class]), WIDTHS[class]);
    }

    fn put_value(&mut self, changed: u64) {
        if changed == 0 {
            return self.put(0, 1);
        }
        let (leading, trailing) = (changed.leading_zeros().min(31) as u8, changed.trailing_zeros() as u8);
        let width = 64 - leading - trailing;
        if leading >= self.leading && trailing >= self.trailing && 11 + u32::from(width) > self.window() {
            self.put(0b01, 2);
        } else {
            self.put(0b11 | u64::from(leading) << 2 | u64::from(width - 1) << 7, 13);
            (self.leading, self.trailing) = (leading, trailing);
        }
        self.put(changed >> self.trailing, self.window());
    }

    fn window(&self) -> u32 {
        u32::from(64 - self.leading - self.trailing)
    }

    #[inline(always)] // most widths are constants
    fn put(&mut self, value: u64, width: u32) {
        if (self.bits + width) as usize > 64 * self.words.len() {
            self.grow();
        }
        bits::put(&mut self.words, self.bits as usize, value, width);
        self.bits += width;
    }

    /// To 32, 80, 160, 320 bytes and so on, which are classes of the allocator.
    #[cold]
    fn grow(&mut self) {
        let mut words = vec![0; if self.words.is_empty() { 4 } else { (2 * self.words.len()).max(10) }];
        words[..self.words.len()].copy_from_slice(&self.words);
        self.words = words.into();
    }

    #[inline]
    pub fn prefetch(&self) {
        crate::value::cpu_prefetch::prefetch_value(&*self.words);
    }
    pub fn samples(&self) -> impl Iterator<Item = Sample> {
        let mut reader = GorillaReader::new(self.first, &self.words);
        (0..self.len).map(move |index| if index == 0 { self.first } else { reader.sample() })
    }
}

/// Reads the samples behind the first. Any bits give some samples.
pub(crate) struct GorillaReader<'a> {
    bits: BitReader<'a>,
    last: Sample,
    distance: u64,
    window: u32,
    trailing: u32,
}

impl GorillaReader<'_> {
    pub fn new(first: Sample, words: &[u64]) -> GorillaReader<'_> {
        GorillaReader { bits: BitReader::new(words), last: first, distance: 0, window: 0, trailing: 32 }
    }
    pub fn bits_read(&self) -> u64 {
        self.bits.at as u64
    }

    #[inline(always)] // so that the reader stays in registers
    pub fn sample(&mut self) -> Sample {
        let mut ahead = self.bits.peek();
        if ahead & 1 == 0 {
            self.bits.at += 1;
            ahead >>= 1;
        } else {
            let class = ahead.trailing_ones().min(6) as usize;
            self.bits.at += (class + 1).min(6);
            let unused = 64 - WIDTHS[class];
            let change = ((self.bits.take(WIDTHS[class]) << unused) as i64) >> unused;
            self.distance = self.distance.wrapping_add_signed(change);
            ahead = self.bits.peek();
        }
        self.last.time = self.last.time.wrapping_add(self.distance);
        self.bits.at += [1, 2, 1, 13][ahead as usize & 0b11];
        if ahead & 0b11 == 0b11 {
            self.window = (ahead >> 7 & 63) as u32 + 1;
            self.trailing = (64 - self.window).saturating_sub((ahead >> 2 & 31) as u32);
        }
        if ahead & 1 == 1 {
            let changed = self.bits.take(self.window) << self.trailing;
            self.last.value = f64::from_bits(self.last.value.to_bits() ^ changed);
        }
        self.last
    }
}
