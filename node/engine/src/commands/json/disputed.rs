//! Writes with a path on whose meaning versions of RedisJSON disagree ([`Path::is_disputed`]).
//!
//! Invariant: replicas and the append-only file get the result of such a write, so every server that replays it has the same document.
//!
//! Invariant: such a write of another server counts as failed, since its result there is unknown.

use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::origin::Origin;
use crate::text::json_path::Path;
use std::collections::BTreeSet;
use storage::Collection;
use storage::value::json::Json;

type Write = fn(&mut Cx) -> Result<(), Error>;

const DISPUTED: &str = "ERR Versions of RedisJSON disagree on what this path changes";

/// Runs a command whose arguments begin with a key and a path.
#[inline]
pub(super) fn write(cx: &mut Cx, write: Write) -> Result<(), Error> {
    write_many(cx, 1, write)
}

/// Runs a command with `count` triplets of a key, a path and a value.
#[inline]
pub(super) fn write_many(cx: &mut Cx, count: usize, write: Write) -> Result<(), Error> {
    if cx.args.iter().skip(2).step_by(3).take(count).any(|path| may_be_disputed(path)) {
        return write_with_care(cx, count, write);
    }
    write(cx)
}

/// Whether it may have a filter, a list or a descent.
#[inline]
fn may_be_disputed(path: &[u8]) -> bool {
    let mut before = 0;
    path.iter()
        .any(|byte| matches!((std::mem::replace(&mut before, *byte), byte), (_, b'?' | b',') | (b'.', b'.')))
}

fn write_with_care(cx: &mut Cx, count: usize, write: Write) -> Result<(), Error> {
    let origin = cx.keys.is_replayed.then(|| cx.keys.effects.origin.get());
    if origin == Some(Origin::Shoal) || !has_disputed_path(cx, count) {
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

fn has_disputed_path(cx: &mut Cx, count: usize) -> bool {
    let mut earlier = BTreeSet::new();
    for triplet in cx.args[1..].chunks(3).take(count) {
        let [key, text, ..] = *triplet else { continue };
        // Then the path is applied to another document than the stored one.
        let is_again = count > 1 && !earlier.insert(key);
        if may_be_disputed(text) && (is_again || is_disputed_at(cx, key, text)) {
            return true;
        }
    }
    false
}

/// The write itself reports what is wrong with the key or the path.
fn is_disputed_at(cx: &mut Cx, key: &[u8], text: &[u8]) -> bool {
    let (Ok(path), Some(json)) = (Path::parse(text), stored(cx, key)) else { return false };
    cx.keys.locks.give_way();
    path.is_disputed(json.root(), &super::budget(cx, &json)).unwrap_or(true)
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
