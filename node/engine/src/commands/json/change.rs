//! How commands change a document: all is worked out first, so that an error leaves it as it was.

use super::{Results, budget, find};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::Budget;
use crate::settings::notify;
use crate::text::json_path::Path;
use storage::Collection;
use storage::value::json::{Change, Item, Json, Limit, Patch, try_edit};

/// To change one of several values.
const CHANGE_NS: usize = 100;

/// What becomes of a document.
pub enum Update {
    /// Another document takes its place.
    Root(Json),
    /// It is written anew, with some values changed.
    Whole(Json),
    Patch(Patch),
}

impl Update {
    /// Changes these values of a document. `change` gets the number of each among them.
    pub fn of(
        json: &Json,
        items: &[Item<'_>],
        budget: &Budget,
        mut change: impl FnMut(usize, Item<'_>) -> Change,
    ) -> Result<Update, Error> {
        let update = match items {
            [] => Ok(Update::Whole(json.clone())),
            [item] => json.patch(item.at(), change(0, *item)).map(Update::Patch),
            _ => {
                budget.spend(json.bytes() + items.len() * CHANGE_NS)?;
                let paid = |number, item: Item<'_>| {
                    let before = item.as_bytes().len();
                    let change = if budget.has_time(before) { change(number, item) } else { Change::Keep };
                    if budget.has_room(change.growth(before)) { change } else { Change::Keep }
                };
                try_edit(json, &items.iter().map(|item| item.at()).collect::<Vec<_>>(), paid)
                    .map(Update::Whole)
            }
        };
        budget.verdict()?;
        update.map_err(|limit| match limit {
            Limit::Depth => Error::text("ERR recursion limit exceeded"),
            Limit::Bytes => Error::text("ERR the document would be larger than 1 GiB"),
        })
    }

    pub fn apply(self, json: &mut Json) {
        match self {
            Update::Root(new) | Update::Whole(new) => *json = new,
            Update::Patch(patch) => json.apply(patch),
        }
    }

    /// The document of a key that had none.
    pub fn into_new(self) -> Json {
        let (Update::Root(json) | Update::Whole(json)) = self else {
            unreachable!("a patch is made of a document")
        };
        json
    }

    /// Carries it out at a key. `old`: what was read there. It goes first, or the document would have to be copied.
    pub fn store(self, cx: &mut Cx, key: &[u8], old: Option<Json>, event: &'static str) {
        let is_new = old.is_none();
        if let Some(old) = old.filter(|_| !matches!(self, Update::Root(_))) {
            cx.keys.note_document(key, &old);
        }
        match self {
            update if is_new => cx.keys.store(key, update.into_new().into_value(), None),
            Update::Root(new) | Update::Whole(new) => replace(cx, key, new),
            Update::Patch(patch) => apply(cx, key, patch),
        }
        cx.keys.changed(key, notify::MODULE, event);
    }
}

/// Changes the document at a key. If that takes long, the document leaves the key meanwhile, so that others can use the slot. Nobody
/// sees that: the key is locked or reserved, and a snapshot has taken its reference at the first write.
fn apply(cx: &mut Cx, key: &[u8], patch: Patch) {
    let taken = with_document(cx, key, |json| {
        if !json.is_quick(&patch) {
            return Some((std::mem::take(json), patch));
        }
        json.apply(patch);
        None
    });
    if let Some((mut json, patch)) = taken {
        cx.keys.locks.give_way();
        json.apply(patch);
        replace(cx, key, json);
    }
}

/// Puts another document in the place of that at a key. Others use the slot while the old one is freed.
fn replace(cx: &mut Cx, key: &[u8], new: Json) {
    let old = with_document(cx, key, |json| std::mem::replace(json, new));
    cx.keys.locks.give_way();
    drop(old);
}

fn with_document<R>(cx: &mut Cx, key: &[u8], change: impl FnOnce(&mut Json) -> R) -> R {
    cx.keys.update(key, change).ok().flatten().expect("it was just read")
}

/// Changes each value that a path leads to, and tells what came of it; `None` for those of another type. `Err`: nothing is changed.
pub fn change_all<R>(
    cx: &mut Cx,
    json: Json,
    path: &Path<'_>,
    event: &'static str,
    mut change: impl FnMut(Item<'_>) -> Result<Option<(Change, R)>, Error>,
) -> Result<Results<R>, Error> {
    let budget = budget(cx, &json);
    let items = find(path, &json, &budget)?;
    budget.take(items.len() * size_of::<Option<R>>())?;
    let mut results: Results<R> = match items.len() {
        1 => [None].into(),
        count => (0..count).map(|_| None).collect(),
    };
    let (mut is_changed, mut failure) = (false, None);
    let update = Update::of(&json, &items, &budget, |number, item| match change(item) {
        Ok(Some((change, result))) => {
            is_changed |= !matches!(change, Change::Keep);
            results[number] = Some(result);
            change
        }
        Ok(None) => Change::Keep,
        Err(error) => {
            failure.get_or_insert(error);
            Change::Keep
        }
    });
    drop(items);
    let update = failure.map_or(update, Err)?;
    if is_changed {
        update.store(cx, cx.args[1], Some(json), event);
    }
    Ok(results)
}
