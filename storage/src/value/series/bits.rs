//! Rows of bits. They fill words of 64 bits from the lowest bit up, as in the files of RedisTimeSeries.

/// Writes the low `width` bits of `value`, which has no others, at bit `at`. The bits there are zero.
#[inline]
pub(super) fn put(words: &mut [u64], at: usize, value: u64, width: u32) {
    let (word, offset) = (at / 64, (at % 64) as u32);
    words[word] |= value << offset;
    if offset + width > 64 {
        words[word + 1] = value >> (64 - offset);
    }
}

/// A number with its lowest `width` bits set, of 0 to 64.
#[inline]
pub(super) fn mask(width: u32) -> u64 {
    u64::MAX.unbounded_shr(64 - width)
}

/// Reads bits in order. Behind the last word it finds zeros.
pub(super) struct BitReader<'a> {
    words: &'a [u64],
    pub at: usize,
}

impl BitReader<'_> {
    pub fn new(words: &[u64]) -> BitReader<'_> {
        BitReader { words, at: 0 }
    }
    /// The next 64 bits.
    #[inline]
    pub fn peek(&self) -> u64 {
        let word = |index: usize| u128::from(self.words.get(index).copied().unwrap_or(0));
        ((word(self.at / 64) | word(self.at / 64 + 1) << 64) >> (self.at % 64)) as u64
    }
    #[inline]
    pub fn take(&mut self, width: u32) -> u64 {
        let value = self.peek() & mask(width);
        self.at += width as usize;
        value
    }
}
