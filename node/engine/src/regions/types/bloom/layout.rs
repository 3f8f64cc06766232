//! The names of a Bloom filter's items.

use super::{USUAL, settings_of};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use storage::Bloom;
use storage::value::pages::Pages;
use storage::value::sketch::bloom::{Filter, option};

/// Bytes of bits in an item. Choice: BF.ADD sends about 1.4 KB at the default error rate, and the records of a filter that is written
/// as a whole take about twice its size.
pub(super) const PIECE_BYTES: u64 = 128;

/// The name of the item with the growth and the options of the chain.
pub(super) const SETTINGS: &[u8] = b"";
/// The name of the one item for all filters of a chain that is not [`is_regular`].
pub(super) const IRREGULAR: &[u8] = b"*";

/// All that a filter of the chain is made with. The chain is in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Geometry {
    /// The bits of positive floats have their order.
    error_rate: Reverse<u64>,
    capacity: u64,
    bits_per_item: u64,
    bits: u64,
    bytes: u64,
    hashes: u16,
    bits_log2: u8,
    pub is_hash_64: bool,
}

/// What an item says of a filter.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Count,
    /// The bits from this byte on.
    Piece(u64),
}

pub(super) fn is_hash_64(bloom: &Bloom) -> bool {
    bloom.options() & option::HASH_64 != 0
}

/// Whether its filters are in order and its counts add up, as in every chain that BF.ADD has made. BF.LOADCHUNK and RESTORE can make others.
pub(super) fn is_regular(bloom: &Bloom) -> bool {
    let counts = || bloom.filters().iter().map(|filter| filter.items);
    counts().all(|count| count <= COUNT_MAX)
        && counts().sum::<u64>() == bloom.items()
        && Geometry::all(bloom).is_sorted_by(|a, b| a < b)
}

/// Of a filter. The counts of the longest chain add up without overflow.
pub(super) const COUNT_MAX: u64 = 1 << 53;

impl Geometry {
    pub fn all(bloom: &Bloom) -> impl Iterator<Item = Geometry> {
        bloom.filters().iter().map(|filter| Geometry {
            error_rate: Reverse(filter.error_rate.to_bits()),
            capacity: filter.capacity,
            bits_per_item: filter.bits_per_item.to_bits(),
            bits: filter.bits,
            bytes: filter.bytes.len(),
            hashes: filter.hashes as u16,
            bits_log2: filter.bits_log2,
            is_hash_64: is_hash_64(bloom),
        })
    }
    /// The number of such a filter in a chain.
    pub fn find(self, bloom: &Bloom) -> Option<usize> {
        Geometry::all(bloom).position(|own| own == self)
    }

    pub fn empty_filter(self) -> Filter {
        Filter {
            capacity: self.capacity,
            error_rate: f64::from_bits(self.error_rate.0),
            hashes: self.hashes.into(),
            bits_per_item: f64::from_bits(self.bits_per_item),
            bits: self.bits,
            bits_log2: self.bits_log2,
            items: 0,
            bytes: Pages::zeroed(self.bytes),
        }
    }
    /// Of the piece that begins at a byte.
    pub fn piece_len(self, at: u64) -> u64 {
        PIECE_BYTES.min(self.bytes - at)
    }

    pub fn name(self, part: Part) -> Vec<u8> {
        let numbers = [self.error_rate.0, self.capacity, self.bits_per_item, self.bits, self.bytes]
            .map(u64::to_le_bytes);
        let mut name =
            [numbers.as_flattened(), &self.hashes.to_le_bytes(), &[self.bits_log2, self.is_hash_64.into()]]
                .concat();
        if let Part::Piece(at) = part {
            name.extend(((at / PIECE_BYTES) as u32).to_be_bytes());
        }
        name
    }

    pub fn parse(name: &[u8]) -> Option<(Geometry, Part)> {
        let (numbers, rest) = name.split_first_chunk::<40>()?;
        let [error_rate, capacity, bits_per_item, bits, bytes] =
            std::array::from_fn(|at| u64::from_le_bytes(numbers.as_chunks().0[at]));
        let (&[low, high, bits_log2, wide @ (0 | 1)], rest) = rest.split_first_chunk()? else { return None };
        let (error_rate, hashes, is_hash_64) =
            (Reverse(error_rate), u16::from_le_bytes([low, high]), wide == 1);
        let part = match rest {
            [] => Part::Count,
            number => Part::Piece(
                Some(u64::from(u32::from_be_bytes(number.try_into().ok()?)) * PIECE_BYTES)
                    .filter(|at| *at < bytes)?,
            ),
        };
        Some((
            Geometry { error_rate, capacity, bits_per_item, bits, bytes, hashes, bits_log2, is_hash_64 },
            part,
        ))
    }
}

/// The items that hold elements which were just added.
/// `None`: the chain is not regular.
pub(in crate::regions) fn changed_by(bloom: &Bloom, elements: &[&[u8]]) -> Option<Changed> {
    let geometries: Vec<Geometry> = is_regular(bloom).then(|| Geometry::all(bloom).collect())?;
    let (mut added, mut pieces) = (vec![0; geometries.len()], BTreeMap::new());
    for element in elements {
        // It was in no filter before its own, and those take no more.
        let number = (0..geometries.len()).find(|number| bloom.filter_has(*number, element))?;
        added[number] += 1;
        for bit in bloom.bits_in(number, element) {
            let at = bit / 8 / PIECE_BYTES * PIECE_BYTES;
            let none = || vec![0; geometries[number].piece_len(at) as usize];
            pieces.entry((number, at)).or_insert_with(none)[(bit / 8 - at) as usize] |= 1 << (bit % 8);
        }
    }
    let counts = geometries.iter().zip(bloom.filters()).zip(added).filter(|(_, added)| *added > 0);
    let pieces =
        pieces.into_iter().map(|((number, at), bits)| (geometries[number].name(Part::Piece(at)), bits));
    Some(Changed {
        counts: counts.map(|((own, filter), added)| (own.name(Part::Count), filter.items - added)).collect(),
        pieces: pieces.collect(),
        settings: (settings_of(bloom) != USUAL).then_some(SETTINGS),
    })
}

/// Names of items.
pub(in crate::regions) struct Changed {
    /// Each with its value before.
    pub counts: Vec<(Vec<u8>, u64)>,
    /// Each with the bits that the elements need, whether they have changed or not: so they stay beside a DEL that had not seen them.
    pub pieces: Vec<(Vec<u8>, Vec<u8>)>,
    pub settings: Option<&'static [u8]>,
}
