//! Changes several values of a document: it is written anew, and what does not change is copied as it is. For one there is
//! [`super::patch`].

use super::write::head;
use super::{Buffer, Item, Json, Limit, Members, Names, View, Writer};
use std::ops::Range;

/// What becomes of a value.
pub enum Change {
    Keep,
    /// The root stays.
    Remove,
    /// One value, as a [`Writer`] has written it.
    Replace(Vec<u8>),
    /// Of an array or object; see [`Members::splice`].
    Splice(Splice),
}

/// Members in the place of others.
pub struct Splice {
    /// Bytes of the content that go.
    pub(super) range: Range<usize>,
    pub(super) bytes: Vec<u8>,
    /// Members afterwards.
    pub(super) count: usize,
    /// Of the deepest new one.
    depth: usize,
}

impl Change {
    /// By how many bytes it makes a value of `bytes` longer.
    pub fn growth(&self, bytes: usize) -> usize {
        match self {
            Change::Keep | Change::Remove => 0,
            Change::Replace(new) => new.len().saturating_sub(bytes),
            Change::Splice(splice) => splice.bytes.len().saturating_sub(splice.range.len()),
        }
    }
    /// As [`Item::depth`], of what is new.
    pub(super) fn depth(&self) -> usize {
        match self {
            Change::Keep | Change::Remove => 0,
            Change::Replace(bytes) => Item { bytes, at: 0, names: None }.depth(),
            Change::Splice(splice) => 1 + splice.depth,
        }
    }
}

impl Members<'_> {
    /// The change that puts `new` in the place of a range of them. Those of an object have names that it does not have yet.
    pub fn splice<'n>(self, range: Range<usize>, new: impl Iterator<Item = (&'n [u8], Item<'n>)>) -> Change {
        let (mut writer, mut count, mut depth) = (Writer::default(), self.count - range.len(), 0);
        for (name, item) in new {
            if self.is_object {
                writer.name(name);
            }
            match self.names {
                Some(names) => writer.item_among(item, names),
                None => writer.item(item),
            }
            (count, depth) = (count + 1, depth.max(item.depth()));
        }
        let from = self.behind(range.start);
        let range = from.at - self.at..from.behind(range.len()).at - self.at;
        Change::Splice(Splice { range, bytes: writer.out, count, depth })
    }

    /// Those behind the first ones.
    fn behind(mut self, count: usize) -> Self {
        if count == self.count {
            return Members { at: self.bytes.len(), count: 0, ..self };
        }
        (0..count).for_each(|_| _ = self.next_item());
        self
    }
}

/// Changes the values that begin `at` these places, each as often as it is named, in the order of their document, but what is within
/// another one before that. `change` gets the number of the place and the value. `None`: it would pass a [`Limit`].
pub fn edit(json: &Json, at: &[usize], change: impl FnMut(usize, Item<'_>) -> Change) -> Option<Json> {
    try_edit(json, at, change).ok()
}

/// As [`edit`], and says which limit.
pub fn try_edit(
    json: &Json,
    at: &[usize],
    change: impl FnMut(usize, Item<'_>) -> Change,
) -> Result<Json, Limit> {
    let mut order: Vec<(usize, usize)> = at.iter().copied().zip(0..).collect();
    order.sort_unstable();
    let (names, bytes) = (json.root().names, Ok(json.bytes()));
    let mut editor = Editor { places: &order, change, out: Writer::default(), names, bytes };
    editor.copy(json.root(), 0);
    editor.bytes.map(|_| Json(Buffer::new(&[editor.out.as_bytes()], json.0.names().cloned())))
}

struct Editor<'p, F> {
    /// Where values begin, and the numbers of these places.
    places: &'p [(usize, usize)],
    change: F,
    out: Writer,
    names: Option<&'p Names>,
    /// Of the document with the changes so far.
    bytes: Result<usize, Limit>,
}

impl<F: FnMut(usize, Item<'_>) -> Change> Editor<'_, F> {
    fn has_place_before(&self, end: usize) -> bool {
        self.places.first().is_some_and(|(at, _)| *at < end)
    }

    /// Copies a value which stands in `depth` others. False: it is removed.
    fn copy(&mut self, item: Item<'_>, depth: usize) -> bool {
        let end = item.end();
        if !self.has_place_before(end) {
            self.out.item(item);
            return true;
        }
        let count = self.places.iter().take_while(|(at, _)| *at == item.at).count();
        let (own, rest) = self.places.split_at(count);
        self.places = rest;
        let start = self.out.out.len();
        match item.view() {
            View::Array(_) | View::Object(_) if self.has_place_before(end) => self.copy_members(item, depth),
            _ => self.out.item(item),
        }
        own.iter().all(|(_, number)| self.apply(*number, start, depth))
    }

    fn copy_members(&mut self, item: Item<'_>, depth: usize) {
        let (View::Array(mut members) | View::Object(mut members)) = item.view() else { return };
        let (mark, mut count) = (self.out.begin(), 0);
        while let (name_at, Some(item)) = (members.at, members.next_item()) {
            let before = self.out.out.len();
            self.out.out.extend_from_slice(&item.bytes[name_at..item.at]);
            match self.copy(item, depth + 1) {
                true => count += 1,
                false => self.out.out.truncate(before),
            }
        }
        self.out.end(mark, members.is_object, count);
    }

    fn apply(&mut self, number: usize, start: usize, depth: usize) -> bool {
        let (Ok(whole), out) = (self.bytes, &mut self.out.out) else { return true };
        let (item, before) = (Item { bytes: out, at: start, names: self.names }, out.len());
        let change = (self.change)(number, item);
        let deepest = depth + change.depth();
        match (change, item.view()) {
            (Change::Keep, _) => {}
            (Change::Remove, _) => return depth == 0,
            (Change::Replace(bytes), _) => drop(out.splice(start.., bytes)),
            (Change::Splice(splice), View::Array(members) | View::Object(members)) => {
                let Members { at, is_object, .. } = members;
                out.splice(at + splice.range.start..at + splice.range.end, splice.bytes);
                out.splice(start..at, head(is_object, out.len() - at, splice.count));
            }
            (Change::Splice(_), _) => unreachable!("it was made of members"),
        }
        let now = (whole + out.len()).saturating_sub(before);
        self.bytes = Limit::check(deepest, whole, now).map(|()| now);
        true
    }
}
