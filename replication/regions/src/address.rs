//! What a record is about.

use crate::Kind;
use std::sync::Arc;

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
    Item(Kind, Arc<[u8]>),
    Expiry,
}

impl Address {
    pub fn item(key: &Arc<[u8]>, kind: Kind, name: &[u8]) -> Address {
        Address { key: key.clone(), part: Part::Item(kind, name.into()) }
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
    pub fn bytes(&self) -> usize {
        self.key.len() + self.name().len()
    }
}
