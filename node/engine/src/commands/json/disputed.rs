//! Writes with a path on whose meaning versions of RedisJSON disagree ([`Path::is_disputed`]).
//!
//! Invariant: replicas and the append-only file get the result of such a write, so every server that replays it has the same document.
//!
//! Invariant: such a write of another server counts as failed, since its result there is unknown.

use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::Budget;
use crate::keys::origin::Origin;
use crate::text::json_path::Path;
use std::collections::{BTreeMap, BTreeSet};
use storage::Collection;
use storage::value::json::Json;

type Write = fn(&mut Cx) -> Result<(), Error>;

const DISPUTED: &str = "ERR Versions of RedisJSON disagree on what this path changes";
/// The check searches the document before the write does, and both count for the command's limit. So it gets one such part of a budget.
const BUDGET_PARTS: usize = 8;

/// Runs a command whose arguments begin with a key and a path.
#[inline]
pub(super) fn write(cx: &mut Cx, write: Write) -> Result<(), Error> {
    let (args, is_suspect) = (cx.args, cx.args.get(2).is_some_and(|path| may_be_disputed(path)));
    if is_suspect {
        with_care(cx, 1, write, |cx| is_disputed(cx, args[1], args[2], false, &budget(cx)))
    } else {
        write(cx)
    }
}

/// The same for JSON.DEL, where any path to several values matters.
pub(super) fn delete(cx: &mut Cx, write: Write) -> Result<(), Error> {
    let args = cx.args;
    let is_suspect = |path: &&[u8]| may_be_disputed(path) || path.iter().any(|byte| b"*:".contains(byte));
    with_care(cx, 1, write, |cx| {
        args.get(2).is_some_and(is_suspect) && is_disputed(cx, args[1], args[2], true, &budget(cx))
    })
}

/// The same for JSON.MSET. RedisJSON looks up all paths before it changes anything, and Shoal one after the other.
pub(super) fn write_many(cx: &mut Cx, write: Write) -> Result<(), Error> {
    let (triplets, _) = cx.args[1..].as_chunks::<3>();
    with_care(cx, triplets.len(), write, |cx| {
        // Documents that an earlier triplet has changed, and whether by a path that may lead anywhere.
        let (mut changed, mut paths) = (BTreeMap::new(), BTreeSet::new());
        let budget = budget(cx);
        triplets.iter().any(|&[key, path, _]| {
            let is_plain = path.starts_with(b"$")
                && !path.iter().any(|byte| b"*:-'\" ".contains(byte))
                && !may_be_disputed(path);
            let mut parents = (0..path.len()).filter(|at| b".[".contains(&path[*at])).map(|at| &path[..at]);
            let depends_on_earlier = changed.insert(key, is_plain).is_some_and(|was_plain: bool| {
                !was_plain || !is_plain || parents.any(|parent| paths.contains(&(key, parent)))
            });
            paths.insert((key, path));
            depends_on_earlier || may_be_disputed(path) && is_disputed(cx, key, path, false, &budget)
        })
    })
}

/// Whether it may have a filter, a list, an escape or a descent.
#[inline]
fn may_be_disputed(path: &[u8]) -> bool {
    let mut before = 0;
    path.iter().any(|byte| {
        matches!((std::mem::replace(&mut before, *byte), byte), (_, b'?' | b',' | b'\\') | (b'.', b'.'))
    })
}

/// `count`: how many triplets of arguments begin with a key.
fn with_care(
    cx: &mut Cx,
    count: usize,
    write: Write,
    is_disputed: impl FnOnce(&mut Cx) -> bool,
) -> Result<(), Error> {
    let origin = cx.keys.is_replayed.then(|| cx.keys.effects.origin.get());
    if origin == Some(Origin::Shoal) || !is_disputed(cx) {
        return write(cx);
    }
    if origin == Some(Origin::OtherServer) {
        return Err(Error::text(DISPUTED));
    }
    let dirty = cx.keys.effects.dirty;
    write(cx)?;
    if origin.is_some() {
        cx.keys.stats.count_error("ERR".into());
        cx.out.error(&format!("{DISPUTED}. It has run by Shoal's rules"));
    } else if cx.keys.effects.dirty != dirty {
        replay_documents(cx, count);
    }
    Ok(())
}

fn budget(cx: &Cx) -> Budget {
    cx.keys.budget().with_part_of_its_work(BUDGET_PARTS)
}

/// The write itself reports what is wrong with the key or the path. A server that has logged newer syntax knows it.
/// A path that outlasts the budget counts as disputed.
fn is_disputed(cx: &mut Cx, key: &[u8], text: &[u8], deletes: bool, budget: &Budget) -> bool {
    let (Ok(path), Some(json)) = (Path::parse(text), stored(cx, key)) else { return false };
    cx.keys.locks.give_way();
    budget.allow_for(json.bytes() / BUDGET_PARTS);
    !cx.keys.is_replayed && path.has_newer_syntax()
        || path.is_disputed(json.root(), deletes, budget).unwrap_or(true)
}

fn stored(cx: &mut Cx, key: &[u8]) -> Option<Json> {
    Json::of(cx.keys.peek_value(key).ok()??.value()).cloned()
}

fn replay_documents(cx: &mut Cx, count: usize) {
    let keys = BTreeSet::from_iter(cx.args.iter().skip(1).step_by(3).take(count).copied());
    let text_of = |key| {
        let json = stored(cx, key)?;
        cx.keys.locks.give_way();
        // Earlier releases took names that are not UTF-8. JSON.SET would refuse these.
        Some((key, String::from_utf8(json.to_text()).ok()?))
    };
    let Some(texts) = keys.into_iter().map(text_of).collect::<Option<Vec<_>>>() else { return };
    for (key, text) in texts {
        cx.replay(&[b"JSON.SET", key, b"$", text.as_bytes()]);
    }
}
