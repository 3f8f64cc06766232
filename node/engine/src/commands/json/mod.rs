//! JSON documents, with the commands, replies and errors of RedisJSON 2.8. The value is in [`storage::value::json`], paths are in
//! [`crate::text::json_path`].
//!
//! A path that begins with `$` means a list of values, and its replies are lists; an older path means one value.

pub mod array;
mod change;
mod disputed;
pub mod document;
mod format;
pub mod number;
pub mod object;
pub mod read;
pub mod string;

use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::Budget;
use crate::spec::{Arg, Command, Group, KeySpec, flag, key};
use crate::text::json_path::{Items, Path};
use proto::resp::Reply;
use smallvec::SmallVec;
use std::borrow::Cow;
use storage::Collection;
use storage::value::json::{Item, Json, View};

const BASE: Command = Command {
    group: Group::Json,
    complexity: "O(n) where n is the size of the document",
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    // Whichever the argument is, the document is asked for ahead.
    element: 1,
    ..Command::BASE
};
/// Of those that change a document.
const CHANGE: Command = Command {
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE | key::ACCESS | key::VARIABLE_FLAGS)],
    vary: Some(|args| key::RW | key::UPDATE | access_of(args.get(2).into_iter())),
    ..BASE
};
/// Of those that answer with values as well.
const CHANGE_AND_SHOW: Command =
    Command { keys: &[KeySpec::one(1, key::RW | key::UPDATE | key::ACCESS)], vary: None, ..CHANGE };
const KEY: Arg = Arg::key("key", 0);
const PATH: Arg = Arg::string("path");
const VALUE: Arg = Arg::string("value");

const NO_KEY: Error = Error::text("ERR could not perform this operation on a key that doesn't exist");
const WRONG_KEY: Error = Error::text("Existing key has wrong Redis type");
/// Bytes of a document that are written or searched, and of a text that are read, in the time that an element of a collection takes.
const DOCUMENT_BYTES: usize = 64;
const TEXT_BYTES: usize = 32;

/// What has come of each value that a path leads to; `None` for those of another type.
type Results<R> = SmallVec<[Option<R>; 1]>;

/// Whether a filter matches shows in the reply. So a path that may have one needs the right to read.
fn access_of<'a>(mut paths: impl Iterator<Item = &'a &'a [u8]>) -> u16 {
    if paths.any(|path| path.contains(&b'?')) { key::ACCESS } else { 0 }
}

fn error(text: String) -> Error {
    Error::Text(Cow::Owned(text))
}

/// What a path does not lead to.
fn no_path(path: &[u8], rest: &str) -> Error {
    Error::err(&format!("Path '{}' does not exist{rest}", String::from_utf8_lossy(path)))
}
fn wrong_value(expected: &str, found: &str) -> Error {
    error(format!("WRONGTYPE wrong type of path value - expected {expected} but found {found}"))
}

/// The document at a key. It shares its bytes.
fn document(cx: &mut Cx, key: &[u8]) -> Result<Option<Json>, Error> {
    let json = match cx.keys.read(key)?.map(|entry| entry.value()) {
        None => return Ok(None),
        Some(value) => Json::of(value).ok_or(WRONG_KEY)?.clone(),
    };
    cx.keys.size_limit.check(json.bytes() / DOCUMENT_BYTES)?;
    // Beside a snapshot a long command keeps the slot of what it has read. This one has a reference of its own.
    cx.keys.locks.give_way();
    Ok(Some(json))
}
/// `Err`: others would wait while the command's arguments are read.
fn check_texts(cx: &Cx) -> Result<(), Error> {
    cx.keys.size_limit.check(cx.args.iter().map(|arg| arg.len()).sum::<usize>() / TEXT_BYTES)
}
/// The document that a command needs.
fn needed(cx: &mut Cx) -> Result<Json, Error> {
    document(cx, cx.args[1])?.ok_or(NO_KEY)
}
/// The document that a command describes. `None`: there is none, as the client of an older path has been told; others get the error.
fn described(cx: &mut Cx, path: &Path<'_>, no_key: Error) -> Result<Option<Json>, Error> {
    let json = document(cx, cx.args[1])?;
    if json.is_none() {
        if !path.is_legacy() {
            return Err(no_key);
        }
        cx.out.null();
    }
    Ok(json)
}

/// The path at this place of the arguments, or the root.
fn path<'a>(cx: &Cx<'a, '_>, at: usize) -> Result<Path<'a>, Error> {
    cx.args.get(at).map_or(Ok(Path::root()), |text| Path::parse(text).map_err(error))
}
/// The budget of a command on this document.
#[inline]
fn budget(cx: &Cx, json: &Json) -> Budget {
    let budget = cx.keys.budget();
    budget.allow_for(json.bytes());
    budget
}
#[inline]
fn find<'a>(path: &Path<'_>, json: &'a Json, budget: &Budget) -> Result<Items<'a>, Error> {
    path.items(json.root(), budget)
}
fn first<'a>(path: &Path<'_>, json: &'a Json, budget: &Budget) -> Result<Option<Item<'a>>, Error> {
    Ok(find(path, json, budget)?.first().copied())
}
/// Refuses a reply with these values before it is written, if it is certain to be too large.
#[inline]
fn expect_reply(items: &[Item<'_>], budget: &Budget) -> Result<(), Error> {
    // One value is no larger than its document.
    if items.len() < 2 {
        return Ok(());
    }
    budget.expect_bytes(items.iter().map(|item| item.as_bytes().len()).sum())
}
/// Writes a part of the reply for each value. A part is counted before the next one is written.
fn write_each<'a>(
    items: &[Item<'a>],
    budget: &Budget,
    out: &mut Reply,
    mut write: impl FnMut(Item<'a>, &mut Reply),
) -> Result<(), Error> {
    let mut counted = out.len();
    for item in items {
        budget.take(out.len() - std::mem::replace(&mut counted, out.len()))?;
        write(*item, out);
    }
    Ok(())
}

fn type_name(item: Item<'_>) -> &'static str {
    match item.view() {
        View::Null => "null",
        View::Bool(_) => "boolean",
        View::Int(_) | View::Uint(_) => "integer",
        View::Float(_) => "number",
        View::String(_) => "string",
        View::Array(_) => "array",
        View::Object(_) => "object",
    }
}

/// Answers with a list, or for an older path with the last result. `none`: there is none.
fn reply_each<R>(
    cx: &mut Cx,
    path: &Path<'_>,
    results: Results<R>,
    none: impl FnOnce() -> Error,
    write: impl Fn(&mut Reply, R),
) -> Result<(), Error> {
    if path.is_legacy() {
        write(cx.out, results.into_iter().flatten().next_back().ok_or_else(none)?);
        return Ok(());
    }
    cx.out.array(results.len());
    for result in results {
        match result {
            Some(result) => write(cx.out, result),
            None => cx.out.null(),
        }
    }
    Ok(())
}

/// As [`reply_each`], with lengths.
fn reply_lens(
    cx: &mut Cx,
    path: &Path<'_>,
    lens: Results<usize>,
    none: impl FnOnce() -> Error,
) -> Result<(), Error> {
    reply_each(cx, path, lens, none, |out, len| out.int(len as i64))
}
#[cfg(test)]
mod tests;
