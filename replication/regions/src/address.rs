//! What a record is about.

use crate::Kind;
use std::cmp::Ordering;
use xxhash_rust::xxh3::xxh3_64;

/// A key, and a part of it. The items of one kind of a key are neighbours in this order, and so are its ranges.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Address<'a> {
    pub key: &'a [u8],
    pub part: Part,
    /// Of an item or a range. Empty for the other parts.
    pub name: &'a [u8],
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Part {
    /// The removal of all that a collection held up to a cut (R11).
    Clear(Kind),
    Item(Kind),
    /// Some bits of a value of the kind [`Kind::Whole`] with this number (R22).
    Range(u8),
    Expiry,
}

impl<'a> Address<'a> {
    pub fn item(key: &'a [u8], kind: Kind, name: &'a [u8]) -> Address<'a> {
        Address { key, part: Part::Item(kind), name }
    }
    pub fn clear(key: &'a [u8], kind: Kind) -> Address<'a> {
        Address { key, part: Part::Clear(kind), name: &[] }
    }
    pub fn expiry(key: &'a [u8]) -> Address<'a> {
        Address { key, part: Part::Expiry, name: &[] }
    }
    /// No address of the key is before it.
    pub fn first(key: &'a [u8]) -> Address<'a> {
        Address::clear(key, Kind::Whole(0))
    }

    /// Equal addresses have the same, and those of one key have the same [`KEY_BITS`].
    pub fn hash(self) -> u32 {
        let of_key = xxh3_64(self.key) as u32;
        if self.name.is_empty() { of_key } else { of_key ^ xxh3_64(self.name) as u32 & !KEY_BITS }
    }
}

/// The bits of a hash that depend on the key alone.
pub(crate) const KEY_BITS: u32 = 0xffff_0000;

/// A Bloom filter of the [`KEY_BITS`] of hashes.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyFilter([u64; 4]);

impl KeyFilter {
    /// With so many keys a quarter of all others pass.
    pub const KEYS: usize = 88;

    fn places(hash: u32) -> [(usize, u64); 2] {
        [hash >> 24, hash >> 16 & 0xff].map(|byte| (byte as usize / 64, 1 << (byte % 64)))
    }
    pub fn insert(&mut self, hash: u32) {
        KeyFilter::places(hash).into_iter().for_each(|(word, bit)| self.0[word] |= bit);
    }
    pub fn may_have(&self, hash: u32) -> bool {
        KeyFilter::places(hash).into_iter().fold(true, |all, (word, bit)| all & (self.0[word] & bit != 0))
    }
}

/// An address that a ledger or a batch keeps. Most need no memory of their own.
#[derive(Clone, Debug)]
pub(crate) enum OwnedAddress {
    Short { part: Part, key_len: u8, len: u8, bytes: [u8; SHORT_BYTES] },
    Long { part: Part, key_len: u32, bytes: Box<[u8]> },
}

const SHORT_BYTES: usize = 26;
const _: () = assert!(size_of::<OwnedAddress>() == 32);

impl OwnedAddress {
    #[inline(always)]
    pub fn new(Address { key, part, name }: Address<'_>) -> OwnedAddress {
        let len = key.len() + name.len();
        if len > SHORT_BYTES {
            let key_len = key.len().try_into().expect("a key has at most 512 MiB");
            return OwnedAddress::Long { part, key_len, bytes: [key, name].concat().into() };
        }
        let mut bytes = [0; SHORT_BYTES];
        bytes[..key.len()].copy_from_slice(key);
        if !name.is_empty() {
            bytes[key.len()..len].copy_from_slice(name);
        }
        OwnedAddress::Short { part, key_len: key.len() as u8, len: len as u8, bytes }
    }

    #[inline]
    pub fn get(&self) -> Address<'_> {
        let (part, (key, name)) = match self {
            OwnedAddress::Short { part, key_len, len, bytes } => {
                (*part, bytes[..usize::from(*len)].split_at(usize::from(*key_len)))
            }
            OwnedAddress::Long { part, key_len, bytes } => (*part, bytes.split_at(*key_len as usize)),
        };
        Address { key, part, name }
    }

    pub fn outside_bytes(&self) -> usize {
        if let OwnedAddress::Long { bytes, .. } = self { bytes.len() } else { 0 }
    }
}

impl PartialEq for OwnedAddress {
    fn eq(&self, other: &OwnedAddress) -> bool {
        self.get() == other.get()
    }
}
impl Eq for OwnedAddress {}
impl PartialOrd for OwnedAddress {
    fn partial_cmp(&self, other: &OwnedAddress) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for OwnedAddress {
    fn cmp(&self, other: &OwnedAddress) -> Ordering {
        self.get().cmp(&other.get())
    }
}
