//! What makes, merges and deletes documents and their members: JSON.SET, JSON.MSET, JSON.MERGE, JSON.DEL and JSON.CLEAR.

use super::change::Update;
use super::{
    CHANGE, KEY, PATH, VALUE, access_of, budget, check_texts, disputed, document, error, find, needed, path,
};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::keys::Budget;
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::json_path::{Items, New, Path};
use std::collections::{BTreeMap, BTreeSet};
use storage::value::json::{Change, Item, Json, View, Writer};

const NOT_STATIC: Error = Error::text("Err wrong static path");
const NOT_AT_ROOT: Error = Error::text("ERR new objects must be created at the root");

#[derive(Clone, Copy, PartialEq, Eq)]
enum Only {
    New,
    Old,
}

pub const JSON_SET: Command = Command {
    name: "json.set",
    summary: "Sets values of a document, or makes one.",
    arity: -4,
    args: &[
        KEY,
        PATH,
        VALUE,
        Arg::one_of("condition", &[Arg::word("nx", "NX"), Arg::word("xx", "XX")]).optional(),
    ],
    run: Handler::Keys(|cx| disputed::write(cx, set)),
    ..CHANGE
};
fn set(cx: &mut Cx) -> Result<(), Error> {
    let (mut only, mut words) = (None, cx.args[4..].iter().map(|word| word.to_ascii_uppercase()));
    while let Some(word) = words.next() {
        let mut is_next_among = |known: &[&str]| {
            let word = words.next().ok_or_else(|| wrong_arity(cx))?;
            Ok::<_, Error>(known.iter().any(|known| known.as_bytes() == word))
        };
        match word.as_slice() {
            b"NX" if only.is_none() => only = Some(Only::New),
            b"XX" if only.is_none() => only = Some(Only::Old),
            b"FORMAT" if is_next_among(&["JSON", "STRING"])? => {}
            b"FORMAT" => return Err(Error::text("ERR wrong format")),
            // Redis 8.8 rounds arrays of numbers to this type. Here they keep their digits.
            b"FPHA" if is_next_among(&["BF16", "FP16", "FP32", "FP64"])? => {}
            b"FPHA" => return Err(Error::text("ERR invalid FPHA type")),
            _ => return Err(Error::Syntax),
        }
    }
    check_texts(cx)?;
    let path = path(cx, 2)?;
    let old = document(cx, cx.args[1])?;
    let update = match path.is_root() {
        true => set_root(old.as_ref(), value_for(cx, &path, cx.args[3])?, only),
        false => {
            let budget = cx.keys.budget();
            budget.allow_for(old.as_ref().map_or(0, Json::bytes));
            let update = set_within(
                old.as_ref(),
                &path,
                Writer::parse(cx.args[3]).map_err(error)?.root(),
                only,
                &budget,
            )?;
            if let Some(old) = old.as_ref().filter(|_| update.is_some() && cx.keys.regions.is_some()) {
                cx.keys.note_set(cx.args[1], &find(&path, old, &budget)?);
            }
            update
        }
    };
    conclude(cx, old, update, "json.set")
}

/// Reads a value that is set at a path.
fn value_for(cx: &Cx, path: &Path<'_>, text: &[u8]) -> Result<Json, Error> {
    Json::parse_among(text, path.is_root().then(|| cx.keys.engine.keyspace.json_names())).map_err(error)
}

/// Stores what a command has made of its document, if anything, and answers.
fn conclude(
    cx: &mut Cx,
    old: Option<Json>,
    update: Option<Update>,
    event: &'static str,
) -> Result<(), Error> {
    match update {
        Some(update) => {
            update.store(cx, cx.args[1], old, event);
            cx.out.ok();
        }
        // Redis 8.12 makes the missing parents with `json-auto-create-deep-paths`, and replicates the command as it was sent.
        None if cx.keys.is_replayed => return Err(Error::text("ERR The path has no parent in the document")),
        None => cx.out.null(),
    }
    Ok(())
}

/// The document with the value at a path. `None`: nothing is to be set.
fn set_in(
    old: Option<&Json>,
    path: &Path<'_>,
    value: &Json,
    budget: &Budget,
) -> Result<Option<Update>, Error> {
    match path.is_root() {
        true => Ok(set_root(old, value.clone(), None)),
        false => set_within(old, path, value.root(), None, budget),
    }
}

fn set_root(old: Option<&Json>, value: Json, only: Option<Only>) -> Option<Update> {
    let is = if old.is_some() { Only::Old } else { Only::New };
    only.is_none_or(|only| only == is).then_some(Update::Root(value))
}

fn set_within(
    old: Option<&Json>,
    path: &Path<'_>,
    value: Item<'_>,
    only: Option<Only>,
    budget: &Budget,
) -> Result<Option<Update>, Error> {
    let Some(old) = old else { return if only == Some(Only::Old) { Ok(None) } else { Err(NOT_AT_ROOT) } };
    let items = find(path, old, budget)?;
    match (items.is_empty(), only) {
        // It could have made nothing, whatever is there.
        (false, Some(Only::New)) if path.parent(old.root()).is_none() => Err(NOT_STATIC),
        (false, Some(Only::New)) | (true, Some(Only::Old)) => Ok(None),
        (true, _) => add_to(old, path, value, budget),
        (false, _) => {
            budget.expect_bytes((items.len() - 1).saturating_mul(value.as_bytes().len()))?;
            Update::of(old, &items, budget, |_, _| Change::Replace(value.as_bytes().to_vec())).map(Some)
        }
    }
}

/// The document with a new member where the path ends.
fn add_to(old: &Json, path: &Path<'_>, value: Item<'_>, budget: &Budget) -> Result<Option<Update>, Error> {
    let (parent, New::Member(name)) = path.parent(old.root()).ok_or(NOT_STATIC)? else {
        return Err(Error::text("ERR array index out of range"));
    };
    if std::str::from_utf8(name).is_err() && !budget.is_unlimited() {
        return Err(Error::text("ERR The name of a member must be UTF-8"));
    }
    let Some(View::Object(members)) = parent.map(Item::view) else { return Ok(None) };
    let end = members.len();
    Update::of(old, parent.as_slice(), budget, |_, _| members.splice(end..end, [(name, value)].into_iter()))
        .map(Some)
}

pub const JSON_MERGE: Command = Command {
    name: "json.merge",
    summary: "Merges a value into values of a document. Members with null are deleted.",
    arity: 4,
    args: &[KEY, PATH, VALUE],
    run: Handler::Keys(|cx| disputed::write(cx, merge_at)),
    ..CHANGE
};
fn merge_at(cx: &mut Cx) -> Result<(), Error> {
    check_texts(cx)?;
    let path = path(cx, 2)?;
    let old = document(cx, cx.args[1])?;
    // A new document gets the numbers of its names here, and not under the lock of its slot.
    let value =
        if old.is_none() { value_for(cx, &path, cx.args[3]) } else { Json::parse(cx.args[3]).map_err(error) };
    let budget = cx.keys.budget();
    budget.allow_for(old.as_ref().map_or(0, Json::bytes));
    let value = value?;
    let update = merge_in(old.as_ref(), &path, &value, &budget)?;
    if let Some(old) = old.as_ref().filter(|_| update.is_some() && cx.keys.regions.is_some()) {
        let mut patched = Vec::new();
        find(&path, old, &budget)?.iter().for_each(|item| find_patched(*item, value.root(), &mut patched));
        cx.keys.note_set(cx.args[1], &patched);
    }
    conclude(cx, old, update, "json.merge")
}
fn merge_in(
    old: Option<&Json>,
    path: &Path<'_>,
    value: &Json,
    budget: &Budget,
) -> Result<Option<Update>, Error> {
    let items = old.map_or(Ok(Items::new()), |old| find(path, old, budget))?;
    let Some(old) = old.filter(|_| !items.is_empty()) else { return set_in(old, path, value, budget) };
    budget.spend((items.len() - 1).saturating_mul(4 * value.bytes()))?;
    let merged = Update::of(old, &items, budget, |_, item| {
        let mut writer = Writer::default();
        merge(Some(item), value.root(), &mut writer);
        Change::Replace(writer.into_bytes())
    });
    merged.map(Some)
}

/// Adds the values that a patch replaces, be it with the same.
fn find_patched<'j>(item: Item<'j>, patch: Item<'_>, found: &mut Vec<Item<'j>>) {
    let (View::Object(members), View::Object(patches)) = (item.view(), patch.view()) else {
        return found.push(item);
    };
    let patches: BTreeMap<&[u8], Item<'_>> = patches.collect();
    for (name, item) in members {
        patches.get(name).into_iter().for_each(|patch| find_patched(item, *patch, found));
    }
}

/// Follows RFC 7396.
fn merge(item: Option<Item<'_>>, patch: Item<'_>, out: &mut Writer) {
    let View::Object(patch_members) = patch.view() else { return out.item(patch) };
    let (mark, mut count) = (out.begin(), 0);
    let mut patches: BTreeMap<&[u8], Item<'_>> = patch_members.collect();
    if let Some(View::Object(members)) = item.map(Item::view) {
        for (name, item) in members {
            let patch = patches.remove(name);
            if patch.is_some_and(|patch| matches!(patch.view(), View::Null)) {
                continue;
            }
            count += 1;
            out.name(name);
            match patch {
                Some(patch) => merge(Some(item), patch, out),
                None => out.item(item),
            }
        }
    }
    let is_new =
        |(name, patch): &(&[u8], Item<'_>)| patches.contains_key(name) && !matches!(patch.view(), View::Null);
    for (name, patch) in patch_members.filter(is_new) {
        count += 1;
        out.name(name);
        merge(None, patch, out);
    }
    out.end(mark, true, count);
}

pub const JSON_MSET: Command = Command {
    name: "json.mset",
    summary: "Sets values of several documents, all at one moment.",
    complexity: "O(n) where n is the size of the documents together",
    arity: -4,
    flags: CHANGE.flags | flag::ALL_OR_NOTHING,
    keys: &[KeySpec::range(1, -1, 3, key::RW | key::UPDATE | key::ACCESS | key::VARIABLE_FLAGS)],
    vary: Some(|args| key::RW | key::UPDATE | access_of(args.iter().skip(2).step_by(3))),
    args: &[Arg::block("triplet", &[KEY, PATH, VALUE]).multiple()],
    run: Handler::Keys(|cx| disputed::write_many(cx, mset)),
    ..CHANGE
};
fn mset(cx: &mut Cx) -> Result<(), Error> {
    let (triplets, rest) = cx.args[1..].as_chunks::<3>();
    if !rest.is_empty() {
        return Err(wrong_arity(cx));
    }
    check_texts(cx)?;
    // All or nothing: what is wrong shows before anything is stored.
    let mut documents: BTreeMap<&[u8], (Option<Json>, Option<Json>)> = BTreeMap::new();
    let (budget, mut replaced) = (cx.keys.budget(), BTreeSet::new());
    for [key, path, text] in triplets {
        budget.allow_for(text.len());
        let path = Path::parse(path).map_err(error)?;
        let value = value_for(cx, &path, text)?;
        if !documents.contains_key(key) {
            let json = document(cx, key)?;
            budget.allow_for(json.as_ref().map_or(0, Json::bytes));
            documents.insert(key, (json.clone(), json));
        }
        let (old, json) = documents.get_mut(key).expect("just put there");
        if old.is_none() && !path.is_root() {
            return Err(NOT_AT_ROOT);
        }
        // RedisJSON: a path that was right until an earlier one changed the document is passed over.
        let update = set_in(json.as_ref(), &path, &value, &budget)
            .or_else(|_| set_in(old.as_ref(), &path, &value, &budget).map(|_| None))?;
        budget.verdict()?;
        replaced.extend(path.is_root().then_some(*key));
        match (update, json) {
            (None, _) => {}
            (Some(update), Some(json)) => update.apply(json),
            (Some(update), none) => *none = Some(update.into_new()),
        }
    }
    if cx.keys.is_probe {
        documents.clear();
    }
    // Before anything is stored, since it may run out of budget.
    let mut set = Vec::new();
    for [key, path, _] in
        triplets.iter().filter(|[key, ..]| cx.keys.regions.is_some() && !replaced.contains(key))
    {
        if let Some((Some(old), _)) = documents.get(key) {
            set.push((*key, find(&Path::parse(path).map_err(error)?, old, &budget)?));
        }
    }
    set.into_iter().for_each(|(key, items)| cx.keys.note_set(key, &items));
    for (key, (old, json)) in documents {
        let update = if replaced.contains(key) { Update::Root } else { Update::Whole };
        update(json.expect("it was there or set")).store(cx, key, old, "json.mset");
    }
    cx.out.ok();
    Ok(())
}

pub const JSON_DEL: Command = Command {
    name: "json.del",
    summary: "Deletes values of a document, or the document.",
    arity: -2,
    flags: flag::WRITE,
    keys: &[KeySpec::one(1, key::RW | key::DELETE | key::ACCESS | key::VARIABLE_FLAGS)],
    vary: Some(|args| key::RW | key::DELETE | access_of(args.get(2).into_iter())),
    args: &[KEY, PATH.optional()],
    run: Handler::Keys(|cx| disputed::delete(cx, del)),
    ..CHANGE
};
pub const JSON_FORGET: Command = Command { name: "json.forget", ..JSON_DEL };
fn del(cx: &mut Cx) -> Result<(), Error> {
    let (key, path) = (cx.args[1], path(cx, 2)?);
    let Some(json) = document(cx, key)? else {
        cx.out.int(0);
        return Ok(());
    };
    let budget = budget(cx, &json);
    let items = outermost(find(&path, &json, &budget)?);
    cx.out.int(items.len() as i64);
    if path.is_root() {
        cx.keys.delete_quietly(key);
        cx.keys.changed(key, notify::MODULE, "json.del");
    } else if !items.is_empty() {
        Update::of(&json, &items, &budget, |_, _| Change::Remove)?.store(cx, key, Some(json), "json.del");
    }
    Ok(())
}

/// The values, each once, without those that are within others.
fn outermost(mut items: Items<'_>) -> Vec<Item<'_>> {
    items.sort_unstable_by_key(|item| item.at());
    let mut end = 0;
    items.retain(|item| {
        let is_outside = item.at() >= end;
        end = end.max(item.at() + item.as_bytes().len());
        is_outside
    });
    items.into_vec()
}

pub const JSON_CLEAR: Command = Command {
    name: "json.clear",
    summary: "Empties arrays and objects of a document, and sets its numbers to 0.",
    arity: -2,
    flags: flag::WRITE,
    args: &[KEY, PATH.optional()],
    run: Handler::Keys(|cx| disputed::write(cx, clear)),
    ..CHANGE
};
fn clear(cx: &mut Cx) -> Result<(), Error> {
    let (key, path) = (cx.args[1], path(cx, 2)?);
    let json = needed(cx)?;
    let (mut count, budget) = (0, budget(cx, &json));
    let update = Update::of(&json, &outermost(find(&path, &json, &budget)?), &budget, |_, item| {
        let mut writer = Writer::default();
        match item.view() {
            View::Array(members) if members.len() > 0 => writer.array([].into_iter()),
            View::Object(members) if members.len() > 0 => writer.object([].into_iter()),
            View::Int(0) | View::Null | View::Bool(_) | View::String(_) => return Change::Keep,
            View::Float(0.0) | View::Array(_) | View::Object(_) => return Change::Keep,
            View::Int(_) | View::Uint(_) | View::Float(_) => writer.int(0),
        }
        count += 1;
        Change::Replace(writer.into_bytes())
    })?;
    if count > 0 {
        update.store(cx, key, Some(json), "json.clear");
    }
    cx.out.int(count);
    Ok(())
}

pub static COMMANDS: &[Command] = &[JSON_SET, JSON_MERGE, JSON_MSET, JSON_DEL, JSON_FORGET, JSON_CLEAR];
