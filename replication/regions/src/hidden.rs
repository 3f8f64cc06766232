//! Items that a value has no room for, such as what a stream's group has delivered of each region. They are merged like other items.

use crate::wire::{Damaged, In, Out};
use std::collections::BTreeMap;

type Items = BTreeMap<Vec<u8>, Vec<u8>>;

/// Those of one slot, by key and name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HiddenItems {
    keys: BTreeMap<Vec<u8>, Items>,
    bytes: usize,
    /// What the slot's other copies have not been told yet.
    edits: Vec<(Vec<u8>, Edit)>,
}

#[derive(Clone, Debug, PartialEq)]
enum Edit {
    Set(Vec<u8>, Vec<u8>),
    Remove(Vec<u8>),
    Delete,
}

const SET: u8 = 0;
const REMOVE: u8 = 1;
const DELETE: u8 = 2;

/// An item's share of the maps.
const ITEM_BYTES: usize = 96;

impl HiddenItems {
    pub fn get(&self, key: &[u8], name: &[u8]) -> Option<&[u8]> {
        self.keys.get(key)?.get(name).map(Vec::as_slice)
    }
    /// Names and values of the items of a key whose names begin with `prefix`, in order.
    pub fn with_prefix<'a>(
        &'a self,
        key: &[u8],
        prefix: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let all = self.keys.get(key).into_iter().flat_map(move |items| items.range(prefix.to_vec()..));
        all.take_while(move |(name, _)| name.starts_with(prefix)).map(|(name, value)| (&name[..], &value[..]))
    }
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// `None` removes the item.
    pub fn set(&mut self, key: &[u8], name: &[u8], value: Option<&[u8]>) {
        if self.get(key, name) != value {
            self.edit(
                key,
                value.map_or_else(|| Edit::Remove(name.into()), |value| Edit::Set(name.into(), value.into())),
            );
        }
    }
    pub fn delete(&mut self, key: &[u8]) {
        if self.keys.contains_key(key) {
            self.edit(key, Edit::Delete);
        }
    }

    fn edit(&mut self, key: &[u8], edit: Edit) {
        self.carry_out(key, edit.clone());
        self.edits.push((key.into(), edit));
    }

    fn carry_out(&mut self, key: &[u8], edit: Edit) {
        let (items, bytes) = (self.keys.entry(key.into()).or_default(), |name: &[u8], value: &[u8]| {
            ITEM_BYTES + name.len() + value.len()
        });
        match edit {
            Edit::Set(name, value) => {
                self.bytes += bytes(&name, &value);
                self.bytes -= items.get(&name).map_or(0, |old| bytes(&name, old));
                items.insert(name, value);
            }
            Edit::Remove(name) => self.bytes -= items.remove(&name).map_or(0, |old| bytes(&name, &old)),
            Edit::Delete => {
                std::mem::take(items).iter().for_each(|(name, old)| self.bytes -= bytes(name, old))
            }
        }
        if items.is_empty() {
            self.keys.remove(key);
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
        for (key, edit) in &self.edits {
            match edit {
                Edit::Set(name, value) => write_hidden(tag, key, name, value, out),
                Edit::Remove(name) => write_removal(tag, key, name, out),
                Edit::Delete => write_edit(tag, key, DELETE, &[], out),
            }
        }
    }
    /// Each item's key, name and value, for [`write_hidden`].
    pub(crate) fn all(&self) -> impl Iterator<Item = [&[u8]; 3]> {
        self.keys
            .iter()
            .flat_map(|(key, items)| items.iter().map(move |(name, value)| [&key[..], name, value]))
    }
    /// Carries out an edit of another copy of the slot.
    pub(crate) fn read_edit(&mut self, input: &mut In<'_>) -> Result<(), Damaged> {
        let key = input.key()?;
        let edit = match input.number()? {
            SET => Edit::Set(input.bytes()?.into(), input.bytes()?.into()),
            REMOVE => Edit::Remove(input.bytes()?.into()),
            DELETE => Edit::Delete,
            _ => return Err(Damaged),
        };
        self.carry_out(key, edit);
        Ok(())
    }
}

/// Writes the edit that sets an item.
pub(crate) fn write_hidden<'a>(tag: u8, key: &'a [u8], name: &[u8], value: &[u8], out: &mut Out<'a>) {
    write_edit(tag, key, SET, &[name, value], out);
}

pub(crate) fn write_removal<'a>(tag: u8, key: &'a [u8], name: &[u8], out: &mut Out<'a>) {
    write_edit(tag, key, REMOVE, &[name], out);
}

/// A key, and the value that one of its items gets or none.
type NamedEdit<'a> = (&'a [u8], Option<&'a [u8]>);

/// Reads an edit that sets or removes the item with this name. `None`: it is another edit.
pub(crate) fn read_named_edit<'a>(name: &[u8], input: &mut In<'a>) -> Result<Option<NamedEdit<'a>>, Damaged> {
    let (key, edit) = (input.key()?, input.number::<u8>()?);
    if edit > REMOVE || input.bytes()? != name {
        return Ok(None);
    }
    Ok(Some((key, (edit == SET).then(|| input.bytes()).transpose()?)))
}

fn write_edit<'a>(tag: u8, key: &'a [u8], edit: u8, rest: &[&[u8]], out: &mut Out<'a>) {
    out.number(tag);
    out.key(key);
    out.number(edit);
    rest.iter().for_each(|bytes| out.bytes(bytes));
}
