//! A JSON document has an item for its root, and for each member of an object that is within objects only. An array is one value.
//!
//! The name of an item is its path: [`STEP`] before the name of each member. Its value is the member's rank (`places.rs`) in eight
//! bytes, and its text, which is `{}` for any object. A value that is no object is a rival of all items below its path.

mod apply;
mod difference;
mod places;
mod reader;
mod replay;

pub(in crate::regions) use difference::Difference;
pub(in crate::regions) use reader::Reader;

use super::{Change, Item, Rule};
use crate::Settings;
use places::{Node, Places, RANK_MAX};
use regions::{Extras, Rivals, SentItem};
use storage::value::json::{BYTES_MAX, DEPTH_MAX, Json, Writer};
use storage::{Collection, ValueRef};

pub(super) struct Documents;

/// No text in UTF-8 has this byte.
const STEP: u8 = 0xFF;
const OBJECT: &[u8] = b"{}";

/// The names of the members on a path.
fn steps(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == STEP).skip(1)
}
fn child(path: &[u8], name: &[u8]) -> Vec<u8> {
    [path, &[STEP], name].concat()
}

/// The rank and the text.
fn split(value: &[u8]) -> Option<(u64, &[u8])> {
    value.split_first_chunk().map(|(rank, text)| (u64::from_le_bytes(*rank), text))
}

fn is_path(path: &[u8]) -> bool {
    path.first().is_none_or(|first| *first == STEP) && steps(path).all(|name| str::from_utf8(name).is_ok())
}

fn is_value_at(path: &[u8], value: &[u8]) -> bool {
    let Some((rank, text)) = split(value) else { return false };
    let Ok(parsed) = Writer::parse(text) else { return false };
    rank <= if path.is_empty() { 0 } else { RANK_MAX }
        && (text == OBJECT || places::members_of(parsed.root()).is_none())
        && steps(path).count() + parsed.root().depth() <= DEPTH_MAX
}

/// Whether a document stays below its limit if `text` takes the place of so many bytes.
fn has_room(json: &Json, path: &[u8], text: &[u8], replaced: usize) -> bool {
    /// The head and the name's length of a member, at most.
    const MEMBER_BYTES: usize = 32;
    let rest = json.bytes() - replaced + path.len() + MEMBER_BYTES * (steps(path).count() + 1);
    // No text of one byte takes more than four.
    rest + 4 * text.len() <= BYTES_MAX
        || Writer::parse(text).is_ok_and(|parsed| rest + parsed.as_bytes().len() <= BYTES_MAX)
}

impl Rule for Documents {
    fn has_named_items(&self) -> bool {
        false
    }
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        self.get_next(value, item, &mut Reader::default())
    }
    fn get_next(&self, value: ValueRef<'_>, item: &Item<'_>, reader: &mut Reader) -> Option<Vec<u8>> {
        let node = reader.find(Places::of(item.extras, item.key), item.key, Json::of(value)?, item.name)?;
        let text = if node.members().is_some() { OBJECT.into() } else { node.value.to_text() };
        (!node.place.is_implied).then(|| [&node.place.rank.to_le_bytes()[..], &text].concat())
    }
    fn names(&self, value: ValueRef<'_>, key: &[u8], extras: &Extras) -> Vec<Vec<u8>> {
        let (places, mut names) = (Places::of(extras, key), Vec::new());
        Json::of(value).into_iter().for_each(|json| places.list(b"", places.root(json), &mut names));
        names
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        !item.is_counter && is_path(item.name) && item.value.is_none_or(|value| is_value_at(item.name, value))
    }

    fn has_rivals(&self) -> bool {
        true
    }
    fn rivals(&self, value: ValueRef<'_>, item: &Item<'_>, new: &[u8]) -> Rivals {
        let Some((json, (_, text))) = Json::of(value).zip(split(new)) else { return Rivals::NONE };
        let (places, mut names) = (Places::of(item.extras, item.key), Vec::new());
        let (len, node): (_, Node<'_>) = places.nearest(json, item.name);
        let is_own = len == item.name.len();
        match node.members() {
            None if !is_own => names.push(item.name[..len].to_vec()),
            Some(_) if is_own && text != OBJECT => places.list_within(item.name, node, &mut names),
            _ => {}
        }
        let replaced = if is_own && text != OBJECT { node.value.as_bytes().len() } else { 0 };
        if has_room(json, item.name, text, replaced) { Rivals::Named(names) } else { Rivals::NoRoom }
    }

    fn show_all(&self, change: &mut Change<'_, '_>, key: &[u8], items: &[(&[u8], Option<&[u8]>)]) -> bool {
        apply::show(change, key, items, BYTES_MAX)
    }
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], path: &[u8], value: &[u8]) {
        assert!(apply::show(change, key, &[(path, Some(value))], usize::MAX), "its rivals have gone");
    }
    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], path: &[u8]) {
        apply::show(change, key, &[(path, None)], usize::MAX);
    }
}
