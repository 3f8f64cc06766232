//! The end of a write, whoever has made it: a command, expiry or eviction. A merge from another region is a command.
//!
//! In this order: the ledgers of regions get their stamps, the unit goes into the feed, clients that wait for the keys are served, indexes
//! and clients that cache are told, the locks are released, and notifications go out.

use super::exec_context::ExecContext;
use super::propagate::{self, Cause};
use super::session::Session;
use crate::Rng;
use crate::keys::{Keys, blocking};
use proto::Slot;

/// What follows from a command or a transaction: waiters are served, the unit goes into the feed, the locks are
/// released, replies of the served and notifications go out.
#[inline]
pub(crate) fn conclude<'g>(
    context: &mut ExecContext<'g>,
    session: &mut Session,
    keys: &mut Keys<'g>,
    slots: &[Slot],
) {
    if keys.regions.is_some() {
        // Keys expire outside of commands too, as for WATCH.
        keys.record_notes(false);
    }
    settle(context, session, keys, slots);
    keys.give_back(context);
}

/// As [`conclude`], where another command follows with the same [`Keys`].
#[inline(always)]
pub(crate) fn settle<'g>(
    context: &mut ExecContext<'g>,
    session: &mut Session,
    keys: &mut Keys<'g>,
    slots: &[Slot],
) {
    if keys.effects.dirty > 0 {
        keys.stats.dirty.add(keys.effects.dirty);
    }
    if !keys.effects.ready.is_empty() {
        serve(context, session, keys, slots);
    } else if !keys.unit.is_empty() && !session.is_primary_link {
        let slot = slot_of_unit(keys, slots);
        session.written = context.local.staging.propagate(context.engine, slot, &keys.unit, &mut keys.locks);
    }
    keys.release(context);
}

/// What serves a client that waited is replayed after what it waited for, as a unit of its own. Their slots are locked:
/// nothing comes between them.
#[cold]
fn serve<'g>(context: &mut ExecContext<'g>, session: &mut Session, keys: &mut Keys<'g>, slots: &[Slot]) {
    append(context, session, keys, slots);
    keys.unit.clear();
    let mut rng = std::mem::replace(&mut context.local.rng, Rng::new(0));
    let mut served = Vec::new();
    blocking::serve(keys, &mut rng, &mut |keys, waiter| {
        served.push((append(context, session, keys, &[]), waiter));
        keys.unit.clear();
    });
    append(context, session, keys, &[]);
    context.local.rng = rng;
    served.into_iter().for_each(|(written, served)| served.deliver(written));
}

/// Appends the unit at once: the clients that it serves wait for its offset at other workers.
fn append(context: &ExecContext, session: &mut Session, keys: &Keys<'_>, slots: &[Slot]) -> u64 {
    if !keys.unit.is_empty() && !session.is_primary_link {
        session.written =
            context.local.staging.propagate_now(context.engine, slot_of_unit(keys, slots), &keys.unit);
    }
    // Nothing was appended, and the offset of an earlier write is not known yet.
    if session.written >= propagate::STAGED { 0 } else { session.written }
}

#[inline]
fn slot_of_unit(keys: &Keys<'_>, slots: &[Slot]) -> Option<Slot> {
    match slots {
        // A transaction or a script may have used more than the keys that it names.
        _ if keys.locks.closed().is_some() => None,
        [slot] if keys.locks.len() <= 1 => Some(*slot),
        _ => match *keys.locks.slots() {
            [slot] => Some(slot),
            _ => None,
        },
    }
}
