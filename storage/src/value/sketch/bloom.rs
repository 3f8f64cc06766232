//! Bloom filters that grow: a chain of filters, each for more items and at a lower chance of error than the one before.
//!
//! The bits are those of RedisBloom, so that files and dumps go both ways. Its options are kept as they are: older versions
//! rounded the number of bits up to a power of two, and hashed with 32 bits.

use super::SKETCH_BYTES_MAX;
use super::murmur::{hash32, hash64};
use crate::slab::class_size;
use crate::value::pages::{self, Pages};

/// See the module's head.
#[derive(Clone)]
pub struct Bloom(Box<Parts>);

#[derive(Clone)]
struct Parts {
    items: u64,
    /// Set of [`option`]s.
    options: u32,
    /// How many times as many items the next filter is for.
    growth: u32,
    /// At least one.
    filters: Vec<Filter>,
}

/// How a filter was made.
pub mod option {
    /// The number of bits is not a power of two.
    pub const EXACT_SIZE: u32 = 1;
    /// The capacity was given as the logarithm of the number of bits. Only some old filters have it.
    pub const SIZE_IN_BITS: u32 = 2;
    /// Items are hashed with 64 bits.
    pub const HASH_64: u32 = 4;
    /// No filter is added when the first is full.
    pub const FIXED: u32 = 8;
    pub const ALL: u32 = EXACT_SIZE | SIZE_IN_BITS | HASH_64 | FIXED;
}

/// One filter of the chain.
#[derive(Clone)]
pub struct Filter {
    pub capacity: u64,
    /// The chance that an item is taken for one that was added.
    pub error_rate: f64,
    pub hashes: u32,
    pub bits_per_item: f64,
    pub bits: u64,
    /// Logarithm of the number of bits where that is a power of two, else 0.
    pub bits_log2: u8,
    pub items: u64,
    pub bytes: Pages,
}

/// What became of an item that was to be added.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Added {
    New,
    /// It, or others that set the same bits, had been added before.
    Known,
    /// The filter is full and must not grow.
    Full,
    /// The next filter would be too large. Nothing was changed.
    TooLarge,
}

/// The first filter has half the error that was asked for, and each further one half of the one before: the sum stays below.
const TIGHTENING: f64 = 0.5;
/// ln(2) and its square, with the digits that RedisBloom has.
#[expect(clippy::approx_constant, reason = "the last digits decide how many bits a filter has")]
const LN_2: f64 = 0.693147180559945;
const LN_2_SQUARED: f64 = 0.480453013918201;
/// Filters in a chain. The capacity of one that grows at all is beyond every memory long before; RedisBloom loads no more.
pub const FILTERS_MAX: usize = 1000;

/// What a new filter is made of.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct BloomParams {
    pub capacity: u64,
    /// Above 0 and below 1.
    pub error_rate: f64,
    /// 1 and up.
    pub growth: u32,
    pub is_fixed: bool,
}

impl Default for BloomParams {
    fn default() -> BloomParams {
        BloomParams { capacity: 100, error_rate: 0.01, growth: 2, is_fixed: false }
    }
}

/// Where the bits of an item are.
#[derive(Clone, Copy)]
struct ItemHash {
    first: u64,
    step: u64,
}

impl Filter {
    /// `None`: it would take more than `bytes_max`.
    fn new(capacity: u64, error_rate: f64, bytes_max: u64) -> Option<Filter> {
        let bits_per_item = (error_rate.ln() / LN_2_SQUARED).abs();
        // Above the range of u64 this is its end.
        let bits = ((capacity as f64 * bits_per_item) as u64).max(1);
        let bytes = bits.div_ceil(64).checked_mul(8).filter(|bytes| *bytes <= bytes_max)?;
        Some(Filter {
            capacity,
            error_rate,
            hashes: hashes(bits_per_item),
            bits_per_item,
            bits: bytes * 8,
            bits_log2: 0,
            items: 0,
            bytes: Pages::zeroed(bytes),
        })
    }

    /// Whether all places that an item may have are there.
    fn is_sound(&self) -> bool {
        let bits = self.places();
        self.error_rate > 0.0
            && self.error_rate < 1.0
            && self.hashes == hashes(self.bits_per_item)
            && self.hashes <= HASHES_MAX
            && bits.is_some_and(|bits| bits > 0 && bits.div_ceil(8) <= self.bytes.len())
            && self.bytes.len() <= SKETCH_BYTES_MAX
    }
    /// Number of places for bits; `None`: more than there are numbers.
    fn places(&self) -> Option<u64> {
        if self.bits_log2 > 0 { 1u64.checked_shl(self.bits_log2.into()) } else { Some(self.bits) }
    }
    #[inline]
    fn bits_of(&self, item: ItemHash) -> impl Iterator<Item = u64> + use<> {
        let places = self.places().expect("it was looked at");
        (0..u64::from(self.hashes)).map(move |i| item.first.wrapping_add(i.wrapping_mul(item.step)) % places)
    }
    fn has(&self, item: ItemHash) -> bool {
        self.bits_of(item).all(|bit| self.bytes.bit(bit))
    }
    fn add(&mut self, item: ItemHash) {
        self.bits_of(item).for_each(|bit| self.bytes.set_bit(bit));
        self.items += 1;
    }
}

/// Bits that an item may set: there is no smaller chance of error than 2^-1074.
const HASHES_MAX: u32 = 1100;

/// How many bits an item sets.
fn hashes(bits_per_item: f64) -> u32 {
    (LN_2 * bits_per_item).ceil() as u32
}

impl Bloom {
    /// `None`: it would take more than `bytes_max`.
    pub fn with(params: &BloomParams, bytes_max: u64) -> Option<Bloom> {
        let BloomParams { capacity, error_rate, growth, is_fixed } = *params;
        assert!(capacity > 0 && error_rate > 0.0 && error_rate < 1.0);
        let (fixed, tightening) = if is_fixed { (option::FIXED, 1.0) } else { (0, TIGHTENING) };
        let first = Filter::new(capacity, error_rate * tightening, bytes_max.min(SKETCH_BYTES_MAX))?;
        let options = option::EXACT_SIZE | option::HASH_64 | fixed;
        Some(Bloom(Box::new(Parts { items: 0, options, growth, filters: vec![first] })))
    }

    /// A filter of parts that came from elsewhere. `None`: they do not fit together.
    pub fn from_parts(items: u64, options: u32, growth: u32, filters: Vec<Filter>) -> Option<Bloom> {
        let is_sound = options & !option::ALL == 0
            && (1..=FILTERS_MAX).contains(&filters.len())
            && filters.iter().all(Filter::is_sound);
        is_sound.then_some(Bloom(Box::new(Parts { items, options, growth, filters })))
    }

    /// How often an item was new when it was added.
    pub fn items(&self) -> u64 {
        self.0.items
    }
    pub fn options(&self) -> u32 {
        self.0.options
    }
    pub fn growth(&self) -> u32 {
        self.0.growth
    }
    pub fn is_fixed(&self) -> bool {
        self.0.options & option::FIXED != 0
    }
    pub fn filters(&self) -> &[Filter] {
        &self.0.filters
    }
    /// For how many items there is room so far.
    pub fn capacity(&self) -> u64 {
        self.0.filters.iter().fold(0, |sum, filter| sum.saturating_add(filter.capacity))
    }
    /// Bytes of the bits of all filters.
    pub fn byte_len(&self) -> u64 {
        self.0.filters.iter().map(|filter| filter.bytes.len()).sum()
    }
    /// Memory behind the value itself.
    pub fn heap_bytes(&self) -> usize {
        let list = class_size(self.0.filters.capacity() * size_of::<Filter>());
        size_of::<Parts>()
            + list
            + self.0.filters.iter().map(|filter| filter.bytes.heap_bytes()).sum::<usize>()
    }

    fn hash(&self, item: &[u8]) -> ItemHash {
        if self.0.options & option::HASH_64 != 0 {
            let first = hash64(item, 0xc6a4_a793_5bd1_e995);
            return ItemHash { first, step: hash64(item, first) };
        }
        let first = hash32(item, 0x9747_b28c);
        ItemHash { first: first.into(), step: hash32(item, first).into() }
    }
    fn has(&self, item: ItemHash) -> bool {
        self.0.filters.iter().rev().any(|filter| filter.has(item))
    }

    /// Whether an item was added, or others that set the same bits.
    pub fn contains(&self, item: &[u8]) -> bool {
        self.has(self.hash(item))
    }

    /// As [`Bloom::contains`], of one filter of the chain.
    pub fn filter_has(&self, number: usize, item: &[u8]) -> bool {
        self.0.filters[number].has(self.hash(item))
    }
    /// The bits that stand for an item in one filter of the chain.
    pub fn bits_in(&self, number: usize, item: &[u8]) -> impl Iterator<Item = u64> + use<> {
        self.0.filters[number].bits_of(self.hash(item))
    }

    /// Adds an item. If the chain has to grow, `room` says how many bytes the next filter may take.
    pub fn add(&mut self, item: &[u8], room: impl FnOnce() -> u64) -> Added {
        let item = self.hash(item);
        if self.has(item) {
            return Added::Known;
        }
        let last = self.0.filters.last().expect("there is one");
        if last.items >= last.capacity {
            if self.is_fixed() {
                return Added::Full;
            }
            let capacity = last.capacity.saturating_mul(self.0.growth.into());
            let next = Filter::new(capacity, last.error_rate * TIGHTENING, room().min(SKETCH_BYTES_MAX));
            let Some(next) = next.filter(|next| next.capacity > 0 && self.0.filters.len() < FILTERS_MAX)
            else {
                return Added::TooLarge;
            };
            self.0.filters.push(next);
        }
        self.0.filters.last_mut().expect("there is one").add(item);
        self.0.items += 1;
        Added::New
    }

    /// The filter that has a byte of the chain, and where in it the byte is.
    fn filter_at(&self, at: u64) -> Option<(usize, u64)> {
        pages::locate(self.0.filters.iter().map(|filter| &filter.bytes), at)
    }
    /// The bits from a byte of the chain on, at most `max` bytes and no more than to the end of a filter. `None`: it ends before.
    pub fn chunk(&self, at: u64, max: u64) -> Option<(u64, impl Iterator<Item = &[u8]>)> {
        let (number, from) = self.filter_at(at)?;
        let bytes = &self.0.filters[number].bytes;
        let len = max.min(bytes.len() - from);
        Some((len, bytes.pieces(from..from + len)))
    }
    /// Replaces bits, from a byte of the chain on. False: they are not all of one filter, and nothing was changed.
    pub fn load_chunk(&mut self, at: u64, bits: &[u8]) -> bool {
        match self.filter_at(at) {
            Some((number, from)) if bits.len() as u64 <= self.0.filters[number].bytes.len() - from => {
                self.0.filters[number].bytes.write(from, bits);
                true
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_LIMIT: u64 = SKETCH_BYTES_MAX;

    fn filled(params: &BloomParams, items: u32) -> Bloom {
        let mut bloom = Bloom::with(params, NO_LIMIT).unwrap();
        (0..items).for_each(|i| _ = bloom.add(&i.to_le_bytes(), || NO_LIMIT));
        bloom
    }

    #[test]
    fn what_was_added_is_found_and_little_else() {
        let bloom = filled(&BloomParams::default(), 10_000);
        assert!((0..10_000u32).all(|i| bloom.contains(&i.to_le_bytes())));
        let wrong = (10_000..110_000u32).filter(|i| bloom.contains(&i.to_le_bytes())).count();
        assert!((100..1000).contains(&wrong), "{wrong} of 100000, at most 1 % are expected");
    }

    #[test]
    fn a_full_filter_gets_a_larger_and_stricter_one() {
        let bloom = filled(&BloomParams::default(), 350);
        let sizes: Vec<_> = bloom.filters().iter().map(|f| (f.capacity, f.error_rate, f.hashes)).collect();
        assert_eq!(sizes, [(100, 0.005, 8), (200, 0.0025, 9), (400, 0.00125, 10)]);
        let items: u64 = bloom.filters().iter().map(|f| f.items).sum();
        assert_eq!((bloom.items(), bloom.capacity()), (items, 700));
    }

    #[test]
    fn a_fixed_one_is_full_at_its_capacity() {
        let mut bloom = filled(&BloomParams { is_fixed: true, capacity: 10, ..BloomParams::default() }, 10);
        let results: Vec<_> = [0u32, 99].map(|i| bloom.add(&i.to_le_bytes(), || NO_LIMIT)).into();
        assert_eq!((results, bloom.items()), (vec![Added::Known, Added::Full], 10));
    }

    #[test]
    fn none_becomes_larger_than_it_may() {
        let params = BloomParams { capacity: 1 << 40, ..BloomParams::default() };
        assert!(Bloom::with(&params, NO_LIMIT).is_none());
        assert!(Bloom::with(&BloomParams { capacity: u64::MAX, ..params }, u64::MAX).is_none());
        let mut bloom = filled(&BloomParams::default(), 100);
        let refused = (100..110u32).map(|i| bloom.add(&i.to_le_bytes(), || 100)).find(|a| *a != Added::Known);
        assert_eq!((refused, bloom.filters().len()), (Some(Added::TooLarge), 1));
    }

    /// The numbers are RedisBloom's: its bits after BF.MADD with these items.
    #[test]
    fn bits_are_those_of_redisbloom() {
        let mut bloom = filled(&BloomParams::default(), 0);
        ["a", "b", "c"].iter().for_each(|item| _ = bloom.add(item.as_bytes(), || NO_LIMIT));
        let (len, pieces) = bloom.chunk(0, u64::MAX).unwrap();
        let bytes: Vec<u8> = pieces.flatten().copied().collect();
        assert_eq!((len, bytes.len()), (144, 144));
        let set: Vec<(usize, u8)> = bytes.into_iter().enumerate().filter(|(_, byte)| *byte != 0).collect();
        assert_eq!(set, SET);
    }
    #[rustfmt::skip]
    const SET: &[(usize, u8)] = &[
        (13, 64), (21, 80), (27, 4), (32, 2), (56, 8), (57, 64), (58, 32), (61, 130), (67, 8), (92, 16), (94, 1), (95, 1),
        (96, 16), (102, 1), (103, 32), (123, 128), (126, 8), (129, 4), (131, 2), (136, 32), (139, 128),
    ];

    #[test]
    fn parts_that_do_not_fit_are_refused() {
        let sound = || filled(&BloomParams::default(), 150).filters().to_vec();
        assert!(Bloom::from_parts(150, 5, 2, sound()).is_some());
        assert!(Bloom::from_parts(150, 16, 2, sound()).is_none());
        assert!(Bloom::from_parts(0, 5, 2, vec![]).is_none());
        let changes: [fn(&mut Filter); 7] = [
            |f| f.bits += 1,
            |f| f.bits = 0,
            |f| f.bits_log2 = 64,
            |f| f.bits_log2 = 20,
            |f| f.hashes = u32::MAX,
            |f| (f.bits_per_item, f.hashes) = (1e9, 693_147_181),
            |f| f.error_rate = f64::NAN,
        ];
        for (number, change) in changes.iter().enumerate() {
            let mut filters = sound();
            change(&mut filters[1]);
            assert!(Bloom::from_parts(150, 5, 2, filters).is_none(), "change {number}");
        }
    }

    #[test]
    fn chunks_build_the_same_filter() {
        let bloom = filled(&BloomParams { capacity: 50_000, ..BloomParams::default() }, 60_000);
        let empty =
            bloom.filters().iter().map(|f| Filter { bytes: Pages::zeroed(f.bytes.len()), ..f.clone() });
        let mut copy =
            Bloom::from_parts(bloom.items(), bloom.options(), bloom.growth(), empty.collect()).unwrap();
        let mut at = 0;
        while let Some((len, pieces)) = bloom.chunk(at, 70_000) {
            let bits: Vec<u8> = pieces.flatten().copied().collect();
            assert_eq!(bits.len() as u64, len);
            assert!(copy.load_chunk(at, &bits));
            at += len;
        }
        assert_eq!(at, bloom.byte_len());
        assert!((0..60_000u32).all(|i| copy.contains(&i.to_le_bytes())));
        assert!(!copy.load_chunk(at, b"x") && !copy.load_chunk(at - 1, b"xy"));
    }
}
