//! The places of the entries of a slot's lists, since the keyspace knows an entry by its index alone.
//!
//! A list that has not changed since its region was made has no places here. Its entries get those of [`first_place`] with its first
//! change, which are the same in all regions.

use crate::list::{STEP_BYTES, first_place, is_place};
use crate::wire::{Damaged, In, Out, require};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// See the module's head.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListPlaces {
    lists: BTreeMap<Arc<[u8]>, VecDeque<Place>>,
    entries: usize,
    /// What the slot's other copies have not been told yet.
    edits: Vec<(Arc<[u8]>, Edit)>,
}

/// Nearly all places have one step.
#[derive(Clone, Debug, PartialEq)]
enum Place {
    Short([u8; STEP_BYTES]),
    Long(Box<[u8]>),
}

impl Place {
    fn new(bytes: &[u8]) -> Place {
        bytes.try_into().map_or_else(|_| Place::Long(bytes.into()), Place::Short)
    }
    fn bytes(&self) -> &[u8] {
        match self {
            Place::Short(bytes) => bytes,
            Place::Long(bytes) => bytes,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Edit {
    Insert(Place),
    /// So many entries from an index on.
    Remove(usize, usize),
    Delete,
}

impl ListPlaces {
    /// Gives the `len` entries of a list their places, unless they have some.
    pub fn open(&mut self, key: &[u8], len: usize) {
        if !self.lists.contains_key(key) {
            (0..len).for_each(|index| _ = self.insert(key, &first_place(index)));
        }
    }

    /// The index of an entry. `Err`: the index that it would get.
    pub fn index(&self, key: &[u8], place: &[u8]) -> Result<usize, usize> {
        self.lists.get(key).map_or(Err(0), |list| list.binary_search_by(|own| own.bytes().cmp(place)))
    }
    pub fn at(&self, key: &[u8], index: usize) -> Option<&[u8]> {
        self.lists.get(key)?.get(index).map(Place::bytes)
    }
    pub fn len(&self, key: &[u8]) -> usize {
        self.lists.get(key).map_or(0, VecDeque::len)
    }
    pub(crate) fn bytes(&self) -> usize {
        /// A list's node in the map, and its key.
        const LIST_BYTES: usize = 160;
        self.entries * size_of::<Place>() + self.lists.len() * LIST_BYTES
    }

    /// Adds an entry, unless it is there. Returns its index.
    pub fn insert(&mut self, key: &[u8], place: &[u8]) -> usize {
        self.index(key, place).unwrap_or_else(|index| {
            self.edit(key, Edit::Insert(Place::new(place)));
            index
        })
    }
    /// Removes those of `count` entries from an index on that are there.
    pub fn remove(&mut self, key: &[u8], index: usize, count: usize) {
        self.edit(key, Edit::Remove(index, count));
    }
    pub fn delete(&mut self, key: &[u8]) {
        if self.lists.contains_key(key) {
            self.edit(key, Edit::Delete);
        }
    }

    fn edit(&mut self, key: &[u8], edit: Edit) {
        let key = self.lists.get_key_value(key).map_or_else(|| key.into(), |(key, _)| key.clone());
        self.carry_out(&key, edit.clone());
        self.edits.push((key, edit));
    }

    fn carry_out(&mut self, key: &Arc<[u8]>, edit: Edit) {
        let list = self.lists.entry(key.clone()).or_default();
        self.entries -= list.len();
        match edit {
            Edit::Insert(place) => {
                if let Err(index) = list.binary_search_by(|own| own.bytes().cmp(place.bytes())) {
                    list.insert(index, place);
                }
            }
            Edit::Remove(index, count) => {
                list.drain(index.min(list.len())..index.saturating_add(count).min(list.len()));
            }
            Edit::Delete => list.clear(),
        }
        self.entries += list.len();
        if list.is_empty() {
            self.lists.remove(key);
        } else if list.len() < list.capacity() / 4 {
            list.shrink_to(2 * list.len());
        }
    }

    pub(crate) fn has_edits(&self) -> bool {
        !self.edits.is_empty()
    }
    pub(crate) fn forget_edits(&mut self) {
        self.edits = Vec::new();
    }

    /// Writes the edits, each behind `tag`.
    pub(crate) fn write_edits<'a>(&'a self, tag: u8, out: &mut Out<'a>) {
        self.edits.iter().for_each(|(key, edit)| write_edit(tag, key, edit, out));
    }
    /// Each entry's key and place, for [`write_place`].
    pub(crate) fn all(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.lists.iter().flat_map(|(key, list)| list.iter().map(move |place| (&**key, place.bytes())))
    }
    /// Carries out an edit of another copy of the slot.
    pub(crate) fn read_edit(&mut self, input: &mut In<'_>) -> Result<(), Damaged> {
        let key = Arc::from(input.key()?);
        let edit = match input.number()? {
            INSERT => Edit::Insert(Place::new(input.bytes()?)),
            REMOVE => Edit::Remove(input.number()?, input.number()?),
            DELETE => Edit::Delete,
            _ => return Err(Damaged),
        };
        require(!matches!(&edit, Edit::Insert(place) if !is_place(place.bytes())))?;
        self.carry_out(&key, edit);
        Ok(())
    }
}

const INSERT: u8 = 0;
const REMOVE: u8 = 1;
const DELETE: u8 = 2;

/// Writes the edit that adds an entry.
pub(crate) fn write_place<'a>(tag: u8, (key, place): (&'a [u8], &[u8]), out: &mut Out<'a>) {
    write_edit(tag, key, &Edit::Insert(Place::new(place)), out);
}

fn write_edit<'a>(tag: u8, key: &'a [u8], edit: &Edit, out: &mut Out<'a>) {
    out.number(tag);
    out.key(key);
    match edit {
        Edit::Insert(place) => {
            out.number(INSERT);
            out.bytes(place.bytes());
        }
        Edit::Remove(index, count) => {
            [REMOVE.into(), *index, *count].into_iter().for_each(|n| out.number(n as u64))
        }
        Edit::Delete => out.number(DELETE),
    }
}
