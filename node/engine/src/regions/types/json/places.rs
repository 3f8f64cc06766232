//! Where a member stands in its object, so that all regions have the same order.
//!
//! Members are in the order of their ranks, and of their names where those are equal. A new member gets the rank behind the last.
//! An object is *implied* if its own item is not there while items within it are. Its rank is 0.
//!
//! Invariant: a place is among the hidden items only if it is implied, or its rank is not one more than that of the member before.
//! So a document that has only grown has none. These hidden items are not sent: each region makes them of the ranks.

use super::{STEP, child, steps};
use regions::{Extras, HiddenItems};
use std::collections::BTreeMap;
use storage::value::json::{Item, Json, Members, View};

/// Far more than a document can come to, and far from overflow.
pub(super) const RANK_MAX: u64 = 1 << 62;

/// In the name of a hidden item, between the path of an object and the name of a member.
const MEMBER: u8 = 0xFE;
/// The name of the hidden item that says that the root is implied.
const ROOT: &[u8] = &[0xFD];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    pub rank: u64,
    pub is_implied: bool,
}

impl Place {
    pub const IMPLIED: Place = Place { rank: 0, is_implied: true };

    pub fn at(rank: u64) -> Place {
        Place { rank, is_implied: false }
    }
    fn to_bytes(self) -> Vec<u8> {
        if self.is_implied { Vec::new() } else { self.rank.to_le_bytes().into() }
    }
    fn from_bytes(bytes: &[u8]) -> Place {
        bytes.try_into().map_or(Place::IMPLIED, |rank| Place::at(u64::from_le_bytes(rank)))
    }
}

/// The root, or a member.
#[derive(Clone, Copy)]
pub(super) struct Node<'j> {
    pub name: &'j [u8],
    pub value: Item<'j>,
    pub place: Place,
}

impl<'j> Node<'j> {
    pub fn members(&self) -> Option<Members<'j>> {
        members_of(self.value)
    }
}

/// `None`: it is no object.
pub(super) fn members_of(value: Item<'_>) -> Option<Members<'_>> {
    if let View::Object(members) = value.view() { Some(members) } else { None }
}

/// A hidden item's name, and its new value or none.
pub(super) type Edit = (Vec<u8>, Option<Vec<u8>>);

pub(super) fn carry_out(edits: &[Edit], key: &[u8], extras: &mut Extras) {
    edits.iter().for_each(|(name, value)| extras.hidden.set(key, name, value.as_deref()));
}

pub(super) fn root_edit(is_implied: bool) -> Edit {
    (ROOT.into(), is_implied.then(Vec::new))
}

/// The places of one document.
#[derive(Clone, Copy)]
pub(super) struct Places<'a> {
    hidden: &'a HiddenItems,
    key: &'a [u8],
}

impl<'a> Places<'a> {
    pub fn of(extras: &'a Extras, key: &'a [u8]) -> Places<'a> {
        Places { hidden: &extras.hidden, key }
    }

    pub fn root<'j>(self, json: &'j Json) -> Node<'j> {
        let place = self.hidden.get(self.key, ROOT).map_or(Place::at(0), |_| Place::IMPLIED);
        Node { name: b"", value: json.root(), place }
    }

    /// The members of what is at `path`. None if that is no object.
    pub fn members<'j>(self, path: &[u8], node: Node<'j>) -> impl Iterator<Item = Node<'j>> + use<'j> {
        let (kept, mut rank) = (self.kept(path), 0);
        node.members().into_iter().flatten().map(move |(name, value)| {
            let place = kept.get(name).copied().unwrap_or(Place::at(rank + 1));
            rank = place.rank;
            Node { name, value, place }
        })
    }

    fn kept(self, path: &[u8]) -> BTreeMap<Vec<u8>, Place> {
        let prefix = [path, &[MEMBER]].concat();
        let kept = self.hidden.with_prefix(self.key, &prefix);
        kept.map(|(name, place)| (name[prefix.len()..].to_vec(), Place::from_bytes(place))).collect()
    }

    /// The last node on a path that is there, behind the length of its own path.
    pub fn nearest<'j>(self, json: &'j Json, path: &[u8]) -> (usize, Node<'j>) {
        let (mut len, mut node) = (0, self.root(json));
        for name in steps(path) {
            let Some(next) = self.members(&path[..len], node).find(|own| own.name == name) else { break };
            (len, node) = (len + 1 + name.len(), next);
        }
        (len, node)
    }

    /// Adds the names of the items at a path and below it, each before those within it.
    pub fn list(self, path: &[u8], node: Node<'_>, names: &mut Vec<Vec<u8>>) {
        if !node.place.is_implied {
            names.push(path.to_vec());
        }
        self.list_within(path, node, names);
    }
    pub fn list_within(self, path: &[u8], node: Node<'_>, names: &mut Vec<Vec<u8>>) {
        if node.members().is_some() {
            self.members(path, node).for_each(|member| self.list(&child(path, member.name), member, names));
        }
    }

    /// The edits after which the object at `path` has these members, which are in order.
    pub fn edits<'n>(self, path: &[u8], members: impl Iterator<Item = (&'n [u8], Place)>) -> Vec<Edit> {
        let (mut kept, mut rank, mut edits) = (self.kept(path), 0, Vec::new());
        let name_of = |member: &[u8]| [path, &[MEMBER], member].concat();
        for (name, place) in members {
            if place != Place::at(rank + 1) && kept.remove(name) != Some(place) {
                edits.push((name_of(name), Some(place.to_bytes())));
            }
            rank = place.rank;
        }
        edits.extend(kept.keys().map(|name| (name_of(name), None)));
        edits
    }

    /// The edits that forget all places below a path.
    pub fn forget_within(self, path: &[u8], edits: &mut Vec<Edit>) {
        for prefix in [MEMBER, STEP].map(|byte| [path, &[byte]].concat()) {
            edits.extend(self.hidden.with_prefix(self.key, &prefix).map(|(name, _)| (name.to_vec(), None)));
        }
    }
}
