//! The JSON.SET and JSON.DEL that make one document of another, with its members in the same order.

use super::super::Change;
use super::places::members_of;
use storage::value::json::{Item, Json};

/// Each command takes a replica time in proportion to the document. Choice: with more, it parses the whole text sooner.
const COMMANDS_MAX: usize = 64;

/// To be called before the change. False: they are the same.
pub(super) fn difference(change: &mut Change<'_, '_>, key: &[u8], old: Option<&Json>, new: &Json) -> bool {
    let mut commands = Vec::new();
    old.into_iter().for_each(|old| compare(b"$", old.root(), new.root(), &mut commands));
    if old.is_none() || commands.len() > COMMANDS_MAX {
        commands = vec![(b"$".into(), Some(new.root()))];
    }
    for (path, value) in commands.iter().filter(|_| change.replays_parts(key)).collect::<Vec<_>>() {
        match value {
            Some(value) => change.replay(&[b"JSON.SET", key, path, &value.to_text()]),
            None => change.replay(&[b"JSON.DEL", key, path]),
        }
    }
    !commands.is_empty()
}

/// A path with its new value, or none.
type Command<'j> = (Vec<u8>, Option<Item<'j>>);
type Member<'j> = (&'j [u8], Item<'j>);

fn compare<'j>(path: &[u8], old: Item<'j>, new: Item<'j>, commands: &mut Vec<Command<'j>>) {
    if old.as_bytes() == new.as_bytes() {
        return;
    }
    let first = commands.len();
    let is_done = match members_of(old).zip(members_of(new)) {
        Some((old, new)) => {
            compare_members(path, &Vec::from_iter(old), &Vec::from_iter(new), commands).is_some()
        }
        None => old.to_text() == new.to_text(),
    };
    if !is_done {
        commands.truncate(first);
        commands.push((path.into(), Some(new)));
    }
}

/// JSON.SET adds at the end. So from the first member that is out of order on, all are removed and added. `None`: the object is to be set.
fn compare_members<'j>(
    path: &[u8],
    mut old: &[Member<'j>],
    new: &[Member<'j>],
    commands: &mut Vec<Command<'j>>,
) -> Option<()> {
    let (mut kept, mut gone) = (0, Vec::new());
    while let Some(at) = new.get(kept).and_then(|(name, _)| old.iter().position(|(own, _)| own == name)) {
        let ((name, before), after) = (old[at], new[kept].1);
        if before.as_bytes() != after.as_bytes() {
            compare(&child(path, name)?, before, after, commands);
        }
        gone.extend(&old[..at]);
        (old, kept) = (&old[at + 1..], kept + 1);
    }
    gone.extend(old);
    // So it does not matter whether a replica keeps a document that JSON.DEL has emptied.
    if kept == 0 && !gone.is_empty() {
        return None;
    }
    let gone = gone.into_iter().map(|(name, _): Member<'j>| (name, None));
    for (name, value) in gone.chain(new[kept..].iter().map(|(name, value)| (*name, Some(*value)))) {
        commands.push((child(path, name)?, value));
    }
    Some(())
}

/// `None`: the name would need escapes, which the paths of Redis do not have for all of these.
fn child(path: &[u8], name: &[u8]) -> Option<Vec<u8>> {
    let is_plain = !name.is_empty() && !name.iter().any(|byte| matches!(byte, ..b' ' | b'"' | b'\'' | b'\\'));
    is_plain.then(|| [path, b"[\"", name, b"\"]"].concat())
}
