//! Removing what a slot holds, as writes: of slots that moved away, and before a slot arrives again.

use super::waiters::SlotWaiters;
use super::watched::Presence;
use crate::Engine;
use crate::execute::propagate::Unit;
use crate::execute::propagate::{Cause, propagate};
use crate::feeds::Feeds;
use crate::feeds::notes::{Notes, Values};
use crate::settings::notify;
use proto::Slot;
use storage::{Entry, SlotGuard, Value};

/// Keys that were deleted, with their values. Large ones take long to free.
pub type Taken = Vec<(Vec<u8>, Value)>;

/// Deletes up to `keys_max` keys of a slot, of one database after the other, and replays that. Returns how many.
/// Called under the global lock; waits for the slot.
pub fn delete_keys(engine: &Engine, slot: Slot, keys_max: usize) -> usize {
    delete_keys_telling(engine, slot, keys_max, &mut |_| {})
}

/// As [`delete_keys`]; `told` gets each key that was there.
pub fn delete_keys_telling(
    engine: &Engine,
    slot: Slot,
    keys_max: usize,
    told: &mut dyn FnMut(&[u8]),
) -> usize {
    take_keys(engine, slot, keys_max).iter().inspect(|(key, _)| told(key)).count()
}

/// As [`delete_keys`], and hands over what was there. The slot's state goes when no key is left.
pub fn take_keys(engine: &Engine, slot: Slot, keys_max: usize) -> Taken {
    let (mut guard, mut unit) = (engine.keyspace.lock_wait(slot), Unit::default());
    let mut taken = Vec::new();
    match (0..engine.keyspace.databases()).find(|db| !guard.db(*db).is_empty()) {
        Some(db) => taken = remove_first(engine, &mut guard, db, keys_max, &mut unit),
        None => engine.feed.slot_state().drop_slot(slot, &mut unit),
    }
    append(engine, slot, &unit);
    taken
}

/// Deletes all keys of a locked slot that stays at this node, in one unit with the `flush` entries of change feeds.
#[doc(hidden)]
pub fn flush(engine: &Engine, feeds: &Feeds, guard: &mut SlotGuard<'_>, now_ms: i64) -> Taken {
    let (mut taken, mut notes, mut unit) = (Vec::new(), Notes::default(), Unit::default());
    for db in 0..engine.keyspace.databases() {
        if !guard.db(db).is_empty() {
            notes.note_flush(feeds, db, guard.slot());
            taken.extend(remove_first(engine, guard, db, usize::MAX, &mut unit));
        }
    }
    notes.fill_outboxes((engine, feeds), now_ms, &mut unit, |_| false);
    append(engine, guard.slot(), &unit);
    taken
}

fn remove_first(
    engine: &Engine,
    guard: &mut SlotGuard<'_>,
    db: u16,
    keys_max: usize,
    unit: &mut Unit,
) -> Taken {
    let mut keys: Vec<Vec<u8>> = Vec::new();
    let mut cursor = 0;
    loop {
        cursor = guard.db(db).scan(cursor, &mut |entry| {
            if keys.len() < keys_max {
                keys.push(entry.key().to_vec());
            }
        });
        if cursor == 0 || keys.len() >= keys_max {
            break;
        }
    }
    let keys: Vec<&[u8]> = keys.iter().map(|k| k.as_slice()).collect();
    remove(engine, guard, db, &keys, unit)
}

/// Deletes keys of one slot and replays that. Called under the global lock; waits for the slot.
pub fn delete(engine: &Engine, slot: Slot, db: u16, keys: &[&[u8]]) {
    delete_telling(engine, slot, db, keys, &mut |_| {});
}

/// As [`delete`]; `told` gets each key that was there.
pub fn delete_telling(engine: &Engine, slot: Slot, db: u16, keys: &[&[u8]], told: &mut dyn FnMut(&[u8])) {
    take(engine, &mut engine.keyspace.lock_wait(slot), db, keys).iter().for_each(|(key, _)| told(key));
}

/// As [`delete`] in a slot that is locked, and hands over what was there.
pub fn take(engine: &Engine, guard: &mut SlotGuard<'_>, db: u16, keys: &[&[u8]]) -> Taken {
    let mut unit = Unit::default();
    let taken = remove(engine, guard, db, keys, &mut unit);
    append(engine, guard.slot(), &unit);
    taken
}

/// As [`take`], for keys that MIGRATE has sent to another server. Change feeds get `del` entries.
#[doc(hidden)]
pub fn take_migrated(
    engine: &Engine,
    guard: &mut SlotGuard<'_>,
    db: u16,
    keys: &[&[u8]],
    now_ms: i64,
) -> Taken {
    let Some(feeds) = engine.feed.slot_state().feeds else { return take(engine, guard, db, keys) };
    let (mut notes, mut unit) = (Notes::default(), Unit::default());
    keys.iter().for_each(|key| notes.note_last_value(feeds, db, key, &mut (engine, &*guard)));
    let taken = remove(engine, guard, db, keys, &mut unit);
    taken.iter().for_each(|(key, _)| notes.note(feeds, db, key, Some((notify::GENERIC, "del"))));
    notes.end_command("migrate", &mut (engine, &*guard), now_ms);
    notes.fill_outboxes((engine, feeds), now_ms, &mut unit, |_| false);
    append(engine, guard.slot(), &unit);
    taken
}

impl Values for (&Engine, &SlotGuard<'_>) {
    fn get(&mut self, db: u16, key: &[u8]) -> Option<Entry<'_>> {
        self.1.db(db).get(key, self.0.keyspace.hash(key))
    }
}

fn append(engine: &Engine, slot: Slot, unit: &Unit) {
    if !unit.is_empty() {
        propagate(engine, Some(slot), unit, Cause::Departure);
    }
}

fn remove(engine: &Engine, guard: &mut SlotGuard<'_>, db: u16, keys: &[&[u8]], unit: &mut Unit) -> Taken {
    let mut taken = Vec::new();
    let mut args: Vec<&[u8]> = vec![b"DEL"];
    for key in keys {
        if let Some(value) = guard.db_mut(db).remove(key, engine.keyspace.hash(key)) {
            args.push(key);
            taken.push((key.to_vec(), value));
        }
        if let Some(side) = guard.state_mut().side.as_mut().and_then(|s| s.downcast_mut::<SlotWaiters>()) {
            side.mark_watchers(db, key, Presence::Live, Presence::Absent);
            // Readers of a group learn that their stream is gone.
            (0..).map_while(|place| side.nth(db, key, place, false)).for_each(|waiter| waiter.ask_again());
        }
    }
    if args.len() > 1 {
        guard.state_mut().count_write();
        super::indexing::forget(engine, guard.slot(), db, &args[1..]);
        unit.push(db, &args);
    }
    taken
}

/// Tells the log and the replicas that all slots are empty, and have no state. Called under the exclusive global lock, by who empties them.
#[doc(hidden)]
pub fn append_flush(engine: &Engine) {
    let mut unit = Unit::default();
    engine.feed.slot_state().push_emptied(&mut unit);
    unit.push(0, &[b"FLUSHALL"]);
    propagate(engine, None, &unit, Cause::Departure);
}

/// Tells the clients that wait for keys of a slot to ask again: the slot is another's now.
pub fn wake_waiters(engine: &Engine, slot: Slot) {
    let guard = engine.keyspace.lock_wait(slot);
    if let Some(side) = guard.state().side.as_ref().and_then(|s| s.downcast_ref::<SlotWaiters>()) {
        side.waiters().for_each(|w| w.ask_again());
    }
}
