//! Which items a command has changed, found by comparing the document with what it was.

use super::child;
use super::places::{self, Edit, Node, Place, Places, members_of};
use regions::Extras;
use std::collections::BTreeMap;
use std::ops::Range;
use storage::value::json::{Item, Json, Members};

/// Names of items.
#[derive(Default)]
pub(in crate::regions) struct Difference {
    pub written: Vec<Vec<u8>>,
    pub removed: Vec<Vec<u8>>,
    edits: Vec<Edit>,
    /// The bytes of the old document's values that count as written in any case. They are in order, and none is within another.
    set: Vec<Range<usize>>,
}

impl Difference {
    /// Also gives the members of `new` their places.
    pub fn of(
        old: &Json,
        new: &Json,
        mut set: Vec<Range<usize>>,
        key: &[u8],
        extras: &mut Extras,
    ) -> Difference {
        set.sort_by_key(|bytes| bytes.start);
        set.dedup_by(|later, earlier| later.end <= earlier.end);
        let (places, mut all) = (Places::of(extras, key), Difference { set, ..Difference::default() });
        let place = all.node(places, b"", Some(places.root(old)), new.root(), 0);
        all.edits.push(places::root_edit(place.is_implied));
        places::carry_out(&all.edits, key, extras);
        all
    }

    /// Compares what is at a path, and returns its place. An implied object that changes is written, so that it may be empty.
    fn node(
        &mut self,
        places: Places<'_>,
        path: &[u8],
        old: Option<Node<'_>>,
        new: Item<'_>,
        rank: u64,
    ) -> Place {
        if let Some(old) = old.filter(|old| self.is_untouched(old, new, rank)) {
            return old.place;
        }
        let (object, members) = (old.filter(|old| old.members().is_some()), members_of(new));
        let has_value = |old: &Node<'_>| match (object, members) {
            (None, None) => old.value.to_text() == new.to_text(),
            (object, members) => object.is_some() && members.is_some(),
        };
        if !old.is_some_and(|old| old.place == Place::at(rank) && has_value(&old) && !self.is_set(&old)) {
            self.written.push(path.to_vec());
        }
        match (object, members) {
            (_, Some(members)) => self.members(places, path, object, members),
            (Some(object), None) => self.remove_within(places, path, object),
            (None, None) => {}
        }
        Place::at(rank)
    }

    fn members(&mut self, places: Places<'_>, path: &[u8], old: Option<Node<'_>>, new: Members<'_>) {
        let mut in_order = old.into_iter().flat_map(|old| places.members(path, old)).peekable();
        let (mut others, mut row) = (BTreeMap::new(), Vec::<(&[u8], Place)>::with_capacity(new.len()));
        for (name, value) in new {
            let old = in_order.next_if(|old| old.name == name).or_else(|| {
                others.extend(in_order.by_ref().map(|old| (old.name, old)));
                others.remove(name)
            });
            let last = row.last().map(|(name, place)| (place.rank, *name));
            let kept = old.map(|old| old.place.rank).filter(|rank| Some((*rank, name)) > last);
            let rank = kept.unwrap_or(last.map_or(1, |(rank, _)| rank + 1));
            row.push(match old.filter(|old| self.is_untouched(old, value, rank)) {
                Some(old) => (name, old.place),
                None => (name, self.node(places, &child(path, name), old, value, rank)),
            });
        }
        for gone in in_order.chain(others.into_values()) {
            let path = child(path, gone.name);
            self.remove_within(places, &path, gone);
            self.removed.extend((!gone.place.is_implied).then_some(path));
        }
        self.edits.extend(places.edits(path, row.into_iter()));
    }

    fn remove_within(&mut self, places: Places<'_>, path: &[u8], old: Node<'_>) {
        let first = self.removed.len();
        places.list_within(path, old, &mut self.removed);
        // So that a region which has only some of the removals has no implied objects.
        self.removed[first..].reverse();
        places.forget_within(path, &mut self.edits);
    }

    /// The first of `set` that has a part of a value.
    fn set_at(&self, old: &Node<'_>) -> Option<&Range<usize>> {
        let first = self.set.get(self.set.partition_point(|bytes| bytes.end <= old.value.at()));
        first.filter(|bytes| bytes.start < old.value.at() + old.value.as_bytes().len())
    }
    /// An object is not written by a write of its member. An array is, by one of its element.
    fn is_set(&self, old: &Node<'_>) -> bool {
        self.set_at(old).is_some_and(|bytes| bytes.start <= old.value.at() || old.members().is_none())
    }
    fn is_untouched(&self, old: &Node<'_>, new: Item<'_>, rank: u64) -> bool {
        old.place.rank == rank && old.value.as_bytes() == new.as_bytes() && self.set_at(old).is_none()
    }
}
