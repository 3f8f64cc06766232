//! The places of the entries of a long log, by their addresses.
//!
//! Removed items of collections stand apart. During a cut a key can gather very many, and who looks for its live items does not meet them.

use crate::Kind;
use crate::address::{Address, OwnedAddress, Part};
use crate::entry::{Entry, State};
use std::collections::BTreeMap;

type Places = BTreeMap<OwnedAddress, u64>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    removed: Places,
    others: Places,
}

impl Index {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.others.is_empty() && self.removed.is_empty()
    }
    pub fn len(&self) -> usize {
        self.others.len() + self.removed.len()
    }
    pub fn get(&self, address: &OwnedAddress) -> Option<u64> {
        self.others.get(address).or_else(|| self.removed.get(address)).copied()
    }
    pub fn insert(&mut self, entry: &Entry) {
        self.places_for(entry).insert(entry.address.clone(), entry.place);
    }
    pub fn remove(&mut self, entry: &Entry) {
        self.places_for(entry).remove(&entry.address);
    }

    /// The entries of a key from an address on, without removed items of collections.
    pub fn others<'s, 'a>(
        &'s self,
        from: Address<'a>,
    ) -> impl Iterator<Item = (Address<'s>, u64)> + use<'s, 'a> {
        of_key(&self.others, from)
    }
    /// Those that [`Index::others`] leaves out.
    pub fn removed<'s, 'a>(
        &'s self,
        from: Address<'a>,
    ) -> impl Iterator<Item = (Address<'s>, u64)> + use<'s, 'a> {
        of_key(&self.removed, from)
    }

    fn places_for(&mut self, entry: &Entry) -> &mut Places {
        let is_gone = match &entry.state {
            State::Removed(..) => true,
            State::Other(item) => !item.is_live(),
            _ => false,
        };
        match is_gone && matches!(entry.address.get().part, Part::Item(Kind::Collection(_))) {
            true => &mut self.removed,
            false => &mut self.others,
        }
    }
}

fn of_key<'s, 'a>(
    places: &'s Places,
    from: Address<'a>,
) -> impl Iterator<Item = (Address<'s>, u64)> + use<'s, 'a> {
    let all = places.range(OwnedAddress::new(from)..).map(|(address, place)| (address.get(), *place));
    all.take_while(move |(own, _)| own.key == from.key)
}
