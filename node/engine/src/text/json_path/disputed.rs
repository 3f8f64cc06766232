//! Paths on which Shoal and the versions of RedisJSON do not all agree. Found by comparing with RedisJSON 2.8, and by reading later ones.

use super::{Path, Search, Way, parse};
use crate::Error;
use crate::keys::budget::Budget;
use storage::value::json::{Item, View};

impl Path<'_> {
    /// Whether RedisJSON 2.8 refuses it, or reads it otherwise.
    pub(crate) fn has_newer_syntax(&self) -> bool {
        parse::has_newer_syntax(&self.full_text())
    }

    /// Whether a write with it may change other values of the document elsewhere. That is so if a filter selects a member of an object,
    /// looks at one of several values or orders arrays, and if the path leads to a value twice or to one within another.
    pub(crate) fn is_disputed(&self, root: Item<'_>, deletes: bool, budget: &Budget) -> Result<bool, Error> {
        let Way::Steps(steps) = &self.way else { return Ok(false) };
        let search = Search::new(root, budget);
        let mut items = search.all(steps)?;
        items.sort_unstable_by_key(|item| item.at());
        let overlap = |pair: &[Item<'_>]| pair[1].at() < end_of(pair[0]);
        Ok(search.is_disputed.get()
            || items.windows(2).any(overlap)
            || deletes && has_name_in_name(root, &items))
    }
}

/// RedisJSON 2.8 does not delete a value if the text of its path begins with that of another one: element 10 beside element 1.
/// `items` lie within `parent`, apart from each other and in their order.
fn has_name_in_name(parent: Item<'_>, mut items: &[Item<'_>]) -> bool {
    let (members, is_object) = match parent.view() {
        _ if items.len() < 2 => return false,
        View::Array(members) => (members, false),
        View::Object(members) => (members, true),
        _ => return false,
    };
    // The members that have some of the items, and whether each is one itself.
    let mut names = Vec::new();
    for (place, (name, member)) in members.enumerate() {
        let (within, rest) = items.split_at(items.partition_point(|item| item.at() < end_of(member)));
        items = rest;
        let Some(first) = within.first() else { continue };
        if has_name_in_name(member, within) {
            return true;
        }
        let name = if is_object { name.to_vec() } else { place.to_string().into_bytes() };
        names.push((name, first.at() == member.at()));
    }
    names.sort_unstable();
    names.windows(2).any(|pair| pair[0].1 && pair[1].0.starts_with(&pair[0].0))
}

fn end_of(item: Item<'_>) -> usize {
    item.at() + item.as_bytes().len()
}
