//! Writes and removes items of a document, any number of them in one pass.

use super::super::Change;
use super::places::{self, Edit, Node, Place, Places};
use super::{OBJECT, STEP, child, replay, split, steps};
use crate::settings::notify;
use std::borrow::Cow;
use std::collections::BTreeMap;
use storage::Collection;
use storage::value::json::{Json, Writer};

/// The name of an item, and its valid value or none.
type Shown<'a> = (&'a [u8], Option<&'a [u8]>);

/// A value that is no object would have members.
struct HasRivals;

/// False: there are rivals, or the document would grow beyond `bytes_max`. Nothing has changed then.
pub(super) fn show(change: &mut Change<'_, '_>, key: &[u8], items: &[Shown<'_>], bytes_max: usize) -> bool {
    let old = change.keys.stored(key).and_then(|entry| Json::of(entry.value())).cloned();
    let (mut items, places) = (items.to_vec(), Places::of(change.extras, key));
    items.sort_by(|a, b| steps(a.0).cmp(steps(b.0)));
    let mut builder = Builder { places, edits: Vec::new() };
    let Ok(root) = builder.node(b"", old.as_ref().map(|old| places.root(old)), &items) else { return false };
    let Some((place, bytes)) = root else {
        old.iter().for_each(|_| change.delete(key));
        return true;
    };
    if bytes.len() > bytes_max {
        return false;
    }
    let (new, mut edits) = (old.clone().unwrap_or_default().with_root(&bytes), builder.edits);
    edits.push(places::root_edit(place.is_implied));
    places::carry_out(&edits, key, change.extras);
    change.reader = Default::default();
    if replay::difference(change, key, old.as_ref(), &new) {
        let event = if items.iter().all(|(_, value)| value.is_none()) { "json.del" } else { "json.set" };
        change.update(key, (notify::MODULE, event), |json: &mut Json| *json = new);
    }
    true
}

struct Builder<'a> {
    places: Places<'a>,
    edits: Vec<Edit>,
}

/// A value as a document keeps it.
type Built<'j> = (Place, Cow<'j, [u8]>);

impl Builder<'_> {
    /// What becomes of a path. `items`: those at it and below it, in order.
    fn node<'j>(
        &mut self,
        path: &[u8],
        old: Option<Node<'j>>,
        items: &[Shown<'j>],
    ) -> Result<Option<Built<'j>>, HasRivals> {
        let (own, within) = items.split_at(items.partition_point(|(name, _)| *name == path));
        let (place, leaf) = match (own.last(), old) {
            (Some((_, Some(value))), _) => parse(value),
            (None, Some(old)) => (old.place, old.members().is_none().then(|| old.value.as_bytes().into())),
            (Some((_, None)), _) | (None, None) => (Place::IMPLIED, None),
        };
        let members = self.members(path, old, within)?;
        match leaf {
            Some(_) if !members.is_empty() => Err(HasRivals),
            Some(leaf) => Ok(Some((place, leaf))),
            None if place.is_implied && members.is_empty() => Ok(None),
            None => Ok(Some((place, object(&members).into()))),
        }
    }

    fn members<'j>(
        &mut self,
        path: &[u8],
        old: Option<Node<'j>>,
        items: &[Shown<'j>],
    ) -> Result<Vec<(&'j [u8], Built<'j>)>, HasRivals> {
        if items.is_empty() && old.is_none_or(|old| old.members().is_none()) {
            return Ok(Vec::new());
        }
        let name_of = |item: &Shown<'j>| {
            item.0[path.len() + 1..].split(|byte| *byte == STEP).next().unwrap_or_default()
        };
        let mut changed: BTreeMap<_, _> =
            items.chunk_by(|a, b| name_of(a) == name_of(b)).map(|own| (name_of(&own[0]), own)).collect();
        let (places, mut row) = (self.places, Vec::new());
        for old in old.into_iter().flat_map(|old| places.members(path, old)) {
            let new = match changed.remove(old.name) {
                Some(items) => self.node(&child(path, old.name), Some(old), items)?,
                None => Some((old.place, old.value.as_bytes().into())),
            };
            row.extend(new.map(|new| (old.name, new)));
        }
        for (name, items) in changed {
            row.extend(self.node(&child(path, name), None, items)?.map(|new| (name, new)));
        }
        row.sort_by_key(|(name, (place, _))| (place.rank, *name));
        self.edits.extend(places.edits(path, row.iter().map(|(name, (place, _))| (*name, *place))));
        Ok(row)
    }
}

/// The place of an item, and its value unless that is an object.
fn parse<'j>(value: &[u8]) -> (Place, Option<Cow<'j, [u8]>>) {
    let (rank, text) = split(value).expect("it was checked");
    (
        Place::at(rank),
        (text != OBJECT).then(|| Writer::parse(text).expect("it was checked").into_bytes().into()),
    )
}

fn object(members: &[(&[u8], Built<'_>)]) -> Vec<u8> {
    let mut writer = Writer::default();
    let mark = writer.begin();
    for (name, (_, bytes)) in members {
        writer.name(name);
        writer.written(bytes);
    }
    writer.end(mark, true, members.len());
    writer.into_bytes()
}
