//! Active expiry: each worker goes through its share of the slots and removes keys whose time has come.
//!
//! A slot knows a lower bound of its next expiry, so that one with nothing due costs one look.
//!
//! On replicas expired keys are hidden, and removed only when their primary says so: all copies stay equal. One lock covers at most 256
//! table segments or 512 hash fields of this work.
//!
//! A cycle stops at a key whose change feed is behind, unless writes need the memory.

use super::{FIELDS_MAX, Keys, evict, may_remove_from};
use crate::ExecContext;
use crate::execute::conclude::conclude_removal;
use crate::execute::locks::Locks;
use crate::execute::propagate::Cause;
use crate::feeds::expiry::ExpiryPace;
use proto::Slot;
use smallvec::SmallVec;
use std::ops::Range;
use storage::Due;
use storage::Keyspace;

/// Segments of one slot looked at under one lock: bounds the pause of a slot with very many keys.
const SEGMENTS_MAX: usize = 16;
/// Locks that one cycle takes for a slot with very many keys before it leaves the rest to the next.
const TURNS_MAX: usize = 128;

/// Where a cycle goes on: a slot of the share by its number in it, and the place in a slot that has very many keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Cursor {
    slot: usize,
    db: u16,
    segment: u64,
}

/// Goes through the share `worker` of `workers` equal ones, beginning at `cursor`, and removes up to about `keys_max`
/// keys. Returns the cursor for the next call and how many keys were removed.
pub fn cycle(
    context: &mut ExecContext,
    worker: usize,
    workers: usize,
    cursor: Cursor,
    keys_max: usize,
) -> (Cursor, usize) {
    let share = Slot::COUNT.div_ceil(workers);
    let begin = (worker * share).min(Slot::COUNT);
    let end = (begin + share).min(Slot::COUNT);
    let middle = (begin + cursor.slot).min(end);
    let keyspace = &context.engine.keyspace;
    let (dbs, now_ms) = (with_expiries(keyspace), context.now.wall.0);
    let feeds = context.engine.feed.slot_state().feeds.filter(|feeds| feeds.is_on());
    let pace =
        feeds.map(|feeds| ExpiryPace::begin(feeds, now_ms)).filter(|_| !evict::is_refusal_near(context));
    let (mut removed, mut at) = (0, (cursor.db, cursor.segment));
    for part in [middle..end, begin..middle] {
        let mut from = part.start;
        while let Some(slot) = first_due(keyspace, &dbs, from..part.end, now_ms) {
            let is_resumed = slot.index() == middle;
            let (at_, left) = (if is_resumed { at } else { (0, 0) }, keys_max - removed);
            let (count, rest) = expire_slot(context, slot, &dbs, at_, left, pace.as_ref());
            at = (0, 0);
            removed += count;
            from = slot.index() + 1;
            if let Some((db, segment)) = rest {
                return (Cursor { slot: slot.index() - begin, db, segment }, removed);
            }
            if removed >= keys_max {
                return (Cursor { slot: from - begin, ..Cursor::default() }, removed);
            }
        }
    }
    (Cursor::default(), removed)
}

/// Whether [`cycle`] may find something.
#[doc(hidden)]
pub fn is_any_due(keyspace: &Keyspace, now_ms: i64) -> bool {
    first_due(keyspace, &with_expiries(keyspace), 0..Slot::COUNT, now_ms).is_some()
}

fn with_expiries(keyspace: &Keyspace) -> SmallVec<[u16; 16]> {
    let has_expiries = |db: &u16| keyspace.expires_len(*db) > 0 || keyspace.field_expires_len(*db) > 0;
    (0..keyspace.databases()).filter(has_expiries).collect()
}

/// The first of these slots in which some of these databases may have an expired key.
fn first_due(keyspace: &Keyspace, dbs: &[u16], slots: Range<usize>, now_ms: i64) -> Option<Slot> {
    // Part by part, so that a database without any is not read to its end for each slot of another.
    const PART: usize = 256;
    slots.clone().step_by(PART).find_map(|from| {
        let part = from..slots.end.min(from + PART);
        dbs.iter().filter_map(|db| keyspace.first_due(*db, part.clone(), now_ms)).min()
    })
}

/// Removes the expired keys of a slot in `dbs`, from a database and place in it on. Returns their number, and where to go on if
/// the slot has too many keys for one call, more have expired than are wanted, or a change feed is behind.
fn expire_slot(
    context: &mut ExecContext,
    slot: Slot,
    dbs: &[u16],
    (db, segment): (u16, u64),
    keys_max: usize,
    pace: Option<&ExpiryPace>,
) -> (usize, Option<(u16, u64)>) {
    let (mut removed, mut turns) = (0, 0);
    for &next in dbs.iter().filter(|next| **next >= db) {
        let mut at = if next == db { segment } else { 0 };
        loop {
            let Some(part) = expire_part(context, slot, next, at, pace) else { return (removed, None) };
            removed += part.removed;
            if part.must_wait {
                return (removed, Some((next, at)));
            }
            if !part.has_more {
                at = part.next;
                if at == 0 {
                    break;
                }
            }
            turns += 1;
            if turns >= TURNS_MAX || removed >= keys_max {
                return (removed, Some((next, at)));
            }
        }
    }
    (removed, None)
}

/// What was done under one lock.
#[derive(Default)]
struct Part {
    removed: usize,
    /// Where to go on; 0: nowhere.
    next: u64,
    /// Further keys or fields have expired: this place is to be visited again.
    has_more: bool,
    /// The same, but in a later cycle.
    must_wait: bool,
}

/// `None`: another thread holds the slot, or its keys have to stay.
fn expire_part(
    context: &mut ExecContext,
    slot: Slot,
    db: u16,
    segment: u64,
    pace: Option<&ExpiryPace>,
) -> Option<Part> {
    let keyspace = &*context.engine.keyspace;
    let now_ms = context.now.wall.0;
    let mut locks = Locks::take(keyspace, &[slot]).ok()?;
    if !may_remove_from(context.cluster, locks.guard(slot))
        || Keys::must_stay(context.engine, locks.guard(slot))
    {
        return None;
    }
    let read = locks.guard(slot).db(db);
    if read.next_expiry() > now_ms {
        return Some(Part::default());
    }
    let mut due: Vec<(Vec<u8>, Due)> = Vec::new();
    let next =
        read.collect_due(now_ms, segment, SEGMENTS_MAX, &mut |key, what| due.push((key.to_vec(), what)));
    due.retain(|(key, _)| !super::is_abroad(context.engine, context.settings, key));
    if due.is_empty() {
        return Some(Part { next, ..Part::default() });
    }
    let mut keys = Keys::new(context, locks, db);
    let (mut removed, mut has_more, mut must_wait) = (0, false, false);
    for (key, what) in &due {
        must_wait = pace.is_some_and(|pace| pace.must_wait(db, key, what));
        if must_wait
            || keys.has_kept_enough()
            || pace.is_some_and(|pace| pace.is_step_full(&keys.effects.feed_notes))
        {
            has_more = true;
            break;
        }
        removed += match what {
            Due::Key => {
                keys.expire(key);
                1
            }
            Due::Fields => {
                let fields = keys.expire_fields(key, &[]);
                has_more |= fields >= FIELDS_MAX;
                fields
            }
        };
    }
    conclude_removal(context, &mut keys, slot, Cause::Expiry);
    Some(Part { removed, next, has_more, must_wait })
}
