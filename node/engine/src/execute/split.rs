//! Writes of several slots that do not stay together: one of them is being copied to another shard, or all are copies of keys of several
//! shards. Such a write is replayed key by key, by the values that it has left.
//!
//! Invariant: a unit has no command on such slots that [`away::by_slot`] cannot split.

use super::away;
use crate::keys::{Keys, SLOT_COPIED};
use crate::spec::{flag, key};
use crate::text::number::parse_i64;
use crate::{Args, Spec};
use proto::Slot;
use proto::resp::arguments;
use storage::rdb::dump;

/// Replaces the commands that the last one has added to the unit, as far as they have to be split.
#[inline(never)]
pub(super) fn split_last(keys: &mut Keys<'_>) {
    let is_any_apart = match keys.cluster {
        Some(_) if keys.locks.closed().is_some() => true,
        Some(_) if keys.locks.len() <= 1 => false,
        Some(_) => {
            let slots = keys.locks.slots();
            keys.are_apart(&slots)
        }
        None => keys.engine.feed.takes_single_slots(),
    };
    if !is_any_apart {
        return;
    }
    let mut values = Vec::new();
    for (db, command) in keys.unit.take_unsplit() {
        match values_of(keys, db, &command) {
            Some(more) => values.extend(more),
            None => keys.unit.push_raw(db, &command),
        }
    }
    values.iter().for_each(|(db, args)| keys.unit.push(*db, args));
    keys.unit.mark_split();
}

/// A command with its database.
type Replayed = (u16, Vec<Vec<u8>>);

/// The commands that give the written keys their values. `None`: the command stays as it is.
fn values_of(keys: &mut Keys<'_>, db: u16, command: &[u8]) -> Option<Vec<Replayed>> {
    let args = arguments(command)?;
    let spec = keys.engine.table.resolve_replayed(&args).ok()?;
    if away::has_parts(spec) || !keys.are_apart(&spec.slots(&args)?) {
        return None;
    }
    let db = other_db(spec, &args).map_or(db, |(other, _)| other);
    let (own_db, gives_up) = (std::mem::replace(&mut keys.db, db), keys.set_gives_up(false));
    let mut written = spec.keys_with_flags(&args).unwrap_or_default();
    written.retain(|(_, flags)| *flags & key::RO == 0);
    let values = written.iter().map(|(place, _)| Some((db, value_of(keys, args[*place])?))).collect();
    keys.db = own_db;
    keys.set_gives_up(gives_up);
    values
}

/// `None`: the value is on flash, and cannot be read.
fn value_of(keys: &mut Keys<'_>, key: &[u8]) -> Option<Vec<Vec<u8>>> {
    let format = keys.engine.payload_format();
    let sees_expired = std::mem::replace(&mut keys.sees_expired, true);
    let found = keys.peek_value(key).map(|entry| entry.map(|e| (dump(e.value(), &format), e.expire_ms())));
    keys.sees_expired = sees_expired;
    Some(match found.ok()? {
        None => vec![b"UNLINK".into(), key.into()],
        Some((payload, at)) => {
            let at = at.unwrap_or(0).to_string();
            vec![b"RESTORE".into(), key.into(), at.into(), payload, b"REPLACE".into(), b"ABSTTL".into()]
        }
    })
}

/// The database that MOVE or COPY writes to, if the arguments name one, and the key there.
pub(super) fn other_db<'a>(spec: &Spec, args: Args<'a>) -> Option<(u16, &'a [u8])> {
    if !spec.has(flag::OTHER_DB) || spec.command.keys.is_empty() {
        return None;
    }
    let (number, key) = match spec.is_single_key {
        true => (args[2], args[1]),
        false => (args[3..].windows(2).rfind(|pair| pair[0].eq_ignore_ascii_case(b"DB"))?[1], args[2]),
    };
    Some((parse_i64(number)?.try_into().ok()?, key))
}

impl Keys<'_> {
    /// For a command that moves an element: whether it is to replay that for each key, which costs less than their values.
    pub(crate) fn are_keys_apart(&mut self, source: &[u8], target: &[u8]) -> bool {
        let slots = [source, target].map(|key| self.place(key).slot);
        self.are_apart(&slots)
    }

    /// Whether a write of these locked slots has to be replayed slot by slot.
    fn are_apart(&mut self, slots: &[Slot]) -> bool {
        slots.iter().any(|slot| *slot != slots[0])
            && match self.cluster {
                Some(_) => slots.iter().any(|slot| self.locks.guard(*slot).state().flags & SLOT_COPIED != 0),
                None => self.engine.feed.takes_single_slots(),
            }
    }
}
