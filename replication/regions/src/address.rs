//! What a record is about.

use crate::Kind;
use smallvec::SmallVec;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A key, and a part of it. The items of one kind of a key are neighbours in this order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Address {
    pub key: Arc<[u8]>,
    pub part: Part,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Part {
    /// The removal of all that a collection held up to a cut (R11).
    Clear(Kind),
    /// Most names are short, and so is a place in a list.
    Item(Kind, SmallVec<[u8; 24]>),
    Expiry,
}

impl Address {
    pub fn item(key: &Arc<[u8]>, kind: Kind, name: &[u8]) -> Address {
        Address { key: key.clone(), part: Part::Item(kind, SmallVec::from_slice(name)) }
    }
    pub fn clear(key: &Arc<[u8]>, kind: Kind) -> Address {
        Address { key: key.clone(), part: Part::Clear(kind) }
    }
    pub fn expiry(key: &Arc<[u8]>) -> Address {
        Address { key: key.clone(), part: Part::Expiry }
    }

    /// The name of the item; empty for the other parts.
    pub fn name(&self) -> &[u8] {
        match &self.part {
            Part::Item(_, name) => name,
            Part::Clear(_) | Part::Expiry => &[],
        }
    }
    /// Equal addresses have the same. Others may, which costs time alone.
    pub fn hash(&self) -> u32 {
        let part = match self.part {
            Part::Clear(_) => 0,
            Part::Item(..) => 1,
            Part::Expiry => 2,
        };
        xxh3_64_with_seed(self.name(), xxh3_64_with_seed(&self.key, part)) as u32
    }
    pub fn bytes(&self) -> usize {
        self.key.len() + self.name().len()
    }
}
