//! An entry of a slot's log. It holds a record, or the two that a SET makes. The common states take no memory beside it.

use crate::address::{Address, OwnedAddress, Part};
use crate::item::{Item, Version};
use crate::ledger::{decode_expiry, encode_expiry};
use crate::{Kind, Stamp};
use std::borrow::Cow;

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub place: u64,
    /// The slot's clock at its last change.
    pub clock: Stamp,
    pub address: OwnedAddress,
    pub state: State,
}

const _: () = assert!(size_of::<Entry>() == 72);

/// All but the last have one change, which is their first stamp.
#[derive(Clone, Debug)]
pub(crate) enum State {
    /// Its record has moved on.
    Gap,
    /// The keyspace has the value.
    Written(Stamp),
    /// The same of a whole value, and the key's expiry time, which the same write has set.
    Replaced(Stamp, Expiry),
    /// The record of an expiry time.
    Timed(Stamp, Expiry),
    /// A command has removed the write with the second stamp.
    Removed(Stamp, Stamp),
    Other(Box<Item>),
}

/// Unix time in ms, or none, in eight bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiry(i64);

impl Expiry {
    /// The earliest time stands for none. A key that has it expires a millisecond later.
    pub fn new(at_ms: Option<i64>) -> Expiry {
        Expiry(at_ms.map_or(i64::MIN, |at| at.max(i64::MIN + 1)))
    }
    pub fn at_ms(self) -> Option<i64> {
        (self.0 != i64::MIN).then_some(self.0)
    }
}

impl State {
    pub fn new(part: Part, item: Item) -> State {
        match (item.only_write(), item.only_change(), part, &item.value) {
            (Some(stamp), _, Part::Expiry, at) => {
                State::Timed(stamp, Expiry::new(decode_expiry(at.as_deref())))
            }
            (Some(stamp), _, _, None) => State::Written(stamp),
            (None, Some(stamp), _, None)
                if !item.is_written && item.version == removed(item.version.stamp) =>
            {
                State::Removed(stamp, item.version.stamp)
            }
            _ => State::Other(Box::new(item)),
        }
    }

    /// Of [`State::Replaced`] that of the value.
    pub fn item(&self) -> Cow<'_, Item> {
        Cow::Owned(match *self {
            State::Gap => Item::default(),
            State::Written(stamp) | State::Replaced(stamp, _) => Item::written(stamp, None),
            State::Timed(stamp, expiry) => Item::written(stamp, encode_expiry(expiry.at_ms())),
            State::Removed(stamp, write) => {
                Item { version: removed(write), is_written: false, ..Item::written(stamp, None) }
            }
            State::Other(ref item) => return Cow::Borrowed(item),
        })
    }
    pub fn into_item(self) -> Item {
        if let State::Other(item) = self { *item } else { self.item().into_owned() }
    }

    pub fn only_change(&self) -> Option<Stamp> {
        match *self {
            State::Written(stamp)
            | State::Replaced(stamp, _)
            | State::Timed(stamp, _)
            | State::Removed(stamp, _) => Some(stamp),
            State::Gap | State::Other(_) => None,
        }
    }
}

fn removed(stamp: Stamp) -> Version {
    Version { turns: 1, ..Version::written(stamp) }
}

impl Entry {
    /// The number of its records.
    pub fn len(&self) -> usize {
        match self.state {
            State::Gap => 0,
            State::Replaced(..) => 2,
            _ => 1,
        }
    }
    pub fn is_gap(&self) -> bool {
        matches!(self.state, State::Gap)
    }

    pub fn records(&self) -> impl Iterator<Item = (Address<'_>, Cow<'_, Item>)> {
        let address = self.address.get();
        let addresses = [address, Address::expiry(address.key)].into_iter().take(self.len());
        addresses.map(|address| (address, self.item(address.part)))
    }
    pub fn holds(&self, address: Address<'_>) -> bool {
        let own = self.address.get();
        match self.state {
            State::Gap => false,
            State::Replaced(..) if address.part == Part::Expiry => own.key == address.key,
            _ => own == address,
        }
    }
    /// The record of a part that it holds.
    pub fn item(&self, part: Part) -> Cow<'_, Item> {
        match self.state {
            State::Replaced(stamp, expiry) if part == Part::Expiry => {
                Cow::Owned(State::Timed(stamp, expiry).into_item())
            }
            _ => self.state.item(),
        }
    }

    /// Takes out the record of a part that it holds.
    pub fn take(&mut self, part: Part) -> Item {
        match std::mem::replace(&mut self.state, State::Gap) {
            State::Replaced(stamp, expiry) if part == Part::Expiry => {
                self.state = State::Written(stamp);
                State::Timed(stamp, expiry).into_item()
            }
            State::Replaced(stamp, expiry) => {
                self.address = OwnedAddress::new(Address::expiry(self.address.get().key));
                self.state = State::Timed(stamp, expiry);
                Item::written(stamp, None)
            }
            state => state.into_item(),
        }
    }

    /// Whether nothing of it is left after a write of the key's value and expiry time with this stamp.
    pub fn is_outdated_by(&self, kind: Kind, stamp: Stamp) -> bool {
        let part = self.address.get().part;
        (part == Part::Item(kind) || part == Part::Expiry)
            && self.state.only_change().is_some_and(|own| own.region() == stamp.region() && own < stamp)
    }

    pub fn outside_bytes(&self) -> usize {
        let item =
            if let State::Other(item) = &self.state { size_of::<Item>() + item.outside_bytes() } else { 0 };
        self.address.outside_bytes() + item
    }
}
