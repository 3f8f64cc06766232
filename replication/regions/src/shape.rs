//! Items that depend on each other: those that cannot stand together (R19), and one that needs others beside it (R20).

use crate::address::Address;
use crate::item::Item;
use crate::receive::Merge;
use crate::{Conflict, Kind, Rivals, Stamp};
use std::cmp::Reverse;

/// As [`Item::expired`]: the removal is for lack of other items, and a region that has some refuses it.
fn alone() -> Option<Stamp> {
    Some(Stamp::default())
}

/// The state of an attached item that is to be shown.
pub(crate) struct Attached<'a> {
    address: Address<'a>,
    item: Item,
    has_changed: bool,
}

impl Merge<'_> {
    /// Shows states of a kind whose items may have rivals. The key is of this kind, or is not there.
    pub(crate) fn show_among_rivals(&mut self, key: &[u8], kind: Kind, items: Vec<State<'_>>) {
        if self.show_at_once(key, kind, &items) {
            return items
                .into_iter()
                .for_each(|(address, item)| self.write.ledger.change(address, |own| *own = item));
        }
        let (mut live, mut gone): (Vec<_>, Vec<_>) = items.into_iter().partition(|(_, item)| item.is_live());
        // What is within another item has a longer name, and goes before it.
        gone.sort_by_key(|(address, _)| Reverse(address.name.len()));
        gone.into_iter().for_each(|(address, item)| self.put(key, kind, address, item));
        live.sort_by_key(|(_, item)| item.newest());
        // An item gets a second try, since a later one may remove its rivals.
        let beaten: Vec<_> = live.into_iter().filter_map(|own| self.contest(key, kind, own).err()).collect();
        for first_try in beaten {
            if let Err(beaten) = self.contest(key, kind, first_try.0) {
                let ((address, item), conflict) = *beaten;
                self.received.conflicts.push(conflict);
                self.write.ledger.change(address, |own| *own = item);
                self.give_up(key, kind, address);
            }
        }
    }

    fn show_at_once(&mut self, key: &[u8], kind: Kind, items: &[State<'_>]) -> bool {
        let shown: Vec<_> = items.iter().map(|(_, item)| self.write.shown(kind, item)).collect();
        let named = items.iter().zip(&shown).map(|((address, _), value)| (address.name, value.as_deref()));
        items.is_empty() || self.write.values.show_all(key, kind, &Vec::from_iter(named))
    }

    /// Shows a live item in the place of its rivals. `Err`: one of them is later, and nothing has changed.
    fn contest<'a>(&mut self, key: &[u8], kind: Kind, (address, item): State<'a>) -> Result<(), Beaten<'a>> {
        let shown = self.write.shown(kind, &item).unwrap_or_default();
        let rivals = self.write.values.rivals(key, kind, address.name, &shown);
        if let Some(other) = self.newest_of(key, kind, address, item.newest(), &rivals) {
            let name = (rivals != Rivals::All).then(|| address.name.to_vec());
            let (winner, loser) = (other.max(item.newest()), other.min(item.newest()));
            let conflict = Conflict { key: key.to_vec(), name, winner, loser };
            if other >= item.newest() {
                return Err(Box::new(((address, item), conflict)));
            }
            self.received.conflicts.push(conflict);
            self.remove_rivals(key, kind, rivals);
        }
        self.put(key, kind, address, item);
        Ok(())
    }

    /// The stamp of a rival that is not before `own`, or else of the latest. `None`: there is no rival.
    fn newest_of(
        &self,
        key: &[u8],
        kind: Kind,
        address: Address<'_>,
        own: Stamp,
        rivals: &Rivals,
    ) -> Option<Stamp> {
        let ledger = &self.write.ledger;
        match rivals {
            Rivals::Named(names) => {
                let newest =
                    |name: &Vec<u8>| ledger.record(Address::item(key, kind, name)).map(|item| item.newest());
                names.iter().map(|name| newest(name).unwrap_or_default()).max()
            }
            Rivals::All => {
                let others = || ledger.live_items(key, kind).filter(|(other, _)| other.name != address.name);
                let stamps = || others().map(|(_, item)| item.newest());
                Some(stamps().find(|stamp| *stamp >= own).or_else(|| stamps().max()).unwrap_or_default())
            }
            Rivals::NoRoom => Some(own),
        }
    }

    fn remove_rivals(&mut self, key: &[u8], kind: Kind, rivals: Rivals) {
        let names = match rivals {
            Rivals::Named(names) => names,
            Rivals::All | Rivals::NoRoom => {
                let mut names = self.write.values.names(key);
                names.retain(|name| Some(&name[..]) != self.write.values.attached(kind));
                self.write.values.delete(key);
                names
            }
        };
        let are_gone = self.write.values.show_all(
            key,
            kind,
            &Vec::from_iter(names.iter().map(|name| (&name[..], None))),
        );
        for address in names.iter().rev().map(|name| Address::item(key, kind, name)) {
            if are_gone { self.write.note_removal(address, None) } else { self.give_up(key, kind, address) }
        }
    }

    /// Removes an item, as a write of this region.
    fn give_up(&mut self, key: &[u8], kind: Kind, address: Address<'_>) {
        if self.write.values.kind(key) == Some(kind) {
            self.write.values.remove(key, address.name);
        }
        self.write.note_removal(address, None);
    }

    fn put(&mut self, key: &[u8], kind: Kind, address: Address<'_>, item: Item) {
        match self.write.shown(kind, &item) {
            Some(value) => self.write.values.set(key, kind, address.name, &value),
            None if self.write.values.kind(key) == Some(kind) => self.write.values.remove(key, address.name),
            None => {}
        }
        self.write.ledger.change(address, |own| *own = item);
    }

    /// The attached item of a kind, to be shown after all others: its state among `items`, or else the one that it has.
    pub(crate) fn take_attached<'a>(
        &self,
        key: &'a [u8],
        kind: Kind,
        items: &mut Vec<State<'_>>,
    ) -> Option<Attached<'a>> {
        let address = Address::item(key, kind, self.write.values.attached(kind)?);
        let sent = items.iter().position(|(own, _)| *own == address).map(|at| items.remove(at).1);
        let has_changed = sent.is_some();
        let item = sent.unwrap_or_else(|| self.write.ledger.state(address, self.write.values));
        Some(Attached { address, item, has_changed })
    }

    pub(crate) fn show_attached(&mut self, key: &[u8], kind: Kind, attached: Attached<'_>) {
        let Attached { address, item, has_changed } = attached;
        let shown = self.write.shown(kind, &item);
        if has_changed {
            self.write.ledger.change(address, |own| *own = item);
        }
        match (shown, self.write.values.kind(key) == Some(kind)) {
            (Some(value), true) => self.write.values.set(key, kind, address.name, &value),
            (Some(_), false) => self.write.note_removal(address, alone()),
            (None, true) => self.write.values.remove(key, address.name),
            (None, false) => {}
        }
    }

    /// Whether a command has removed an attached item in one state, while the other has only gone or come back by R20. The command counts.
    pub(crate) fn stays_removed(&self, address: Address<'_>, kind: Kind, own: &Item, other: &Item) -> bool {
        let (winner, loser) = if own.version > other.version { (own, other) } else { (other, own) };
        (winner.version.reviver.is_some() || winner.expired == alone())
            && loser.version.is_removed()
            && loser.expired.is_none()
            && self.write.values.attached(kind) == Some(address.name)
            && self.has_missed(winner, loser)
    }

    /// Writes an attached item again that another region has removed since it had nothing beside it.
    pub(crate) fn revive_if_attached(
        &mut self,
        address: Address<'_>,
        kind: Kind,
        own: &mut Item,
        removal: &Item,
    ) {
        let is_refusable = removal.expired == alone() && removal.version.is_removed();
        if is_refusable
            && own.is_live()
            && removal.version > own.version
            && self.write.values.attached(kind) == Some(address.name)
        {
            let (shown, stamp) = (self.write.shown(kind, own), self.write.stamp());
            own.write(removal.version.revived(self.write.me), shown, stamp);
        }
    }
}

pub(crate) type State<'a> = (Address<'a>, Item);
type Beaten<'a> = Box<(State<'a>, Conflict)>;
