//! The end of a write, whoever has made it: a command, expiry or eviction. A merge from another region is a command.
//!
//! In this order: the ledgers of regions get their stamps, the outboxes of change feeds their entries, the unit goes into the feed,
//! clients that wait for the keys are served, indexes, clients that cache and subscribers are told, and the locks are released.

use super::exec_context::ExecContext;
use super::propagate::{self, Cause};
use super::session::Session;
use crate::keys::{Keys, blocking};
use crate::{Rng, Spec};
use proto::Slot;

/// Who has written.
enum Author<'s> {
    Client(&'s mut Session),
    /// The node has removed keys by itself.
    Node(Cause),
}

impl Keys<'_> {
    /// Ends one command of a write. `has_changed`: false if it has only met what had expired.
    #[cold]
    #[inline(never)]
    pub(crate) fn end_command(&mut self, spec: &Spec, has_changed: bool) {
        self.record_notes(has_changed);
        self.make_entries(&spec.full_name);
    }
}

/// Ends a command or a transaction, and hands back what its [`Keys`] have borrowed.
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
    if keys.is_noted || !keys.effects.ready.is_empty() {
        return settle_for_listeners(context, session, keys, slots);
    }
    stage(context, session, keys, slots);
    keys.release_unnoted(context);
}

#[inline(never)]
fn settle_for_listeners<'g>(
    context: &mut ExecContext<'g>,
    session: &mut Session,
    keys: &mut Keys<'g>,
    slots: &[Slot],
) {
    if keys.effects.ready.is_empty() {
        keys.fill_outboxes();
        stage(context, session, keys, slots);
    } else {
        append_and_serve(context, Author::Client(session), keys, slots);
    }
    keys.release(context);
}

#[inline(always)]
fn stage(context: &mut ExecContext, session: &mut Session, keys: &mut Keys<'_>, slots: &[Slot]) {
    if !keys.unit.is_empty() && !session.is_primary_link {
        let slot = slot_of_unit(keys, slots);
        session.written = context.local.staging.propagate(context.engine, slot, &keys.unit, &mut keys.locks);
    }
}

/// As [`conclude`], for keys of one slot that have expired or were evicted.
pub(crate) fn conclude_removal<'g>(
    context: &mut ExecContext<'g>,
    keys: &mut Keys<'g>,
    slot: Slot,
    cause: Cause,
) {
    keys.record_notes(keys.effects.dirty > 0);
    append_and_serve(context, Author::Node(cause), keys, &[slot]);
    keys.give_back(context);
}

/// What serves a client that waited is replayed after what it waited for, as a unit of its own. Their slots are locked:
/// nothing comes between them.
#[inline(never)]
fn append_and_serve<'g>(
    context: &mut ExecContext<'g>,
    mut author: Author,
    keys: &mut Keys<'g>,
    slots: &[Slot],
) {
    author.append(context, keys, slots);
    if keys.effects.ready.is_empty() {
        return;
    }
    if let Author::Node(cause) = &mut author {
        *cause = Cause::Command;
    }
    let mut rng = std::mem::replace(&mut context.local.rng, Rng::new(0));
    let mut served = Vec::new();
    blocking::serve(keys, &mut rng, &mut |keys, waiter| {
        served.push((author.append(context, keys, &[]), waiter))
    });
    author.append(context, keys, &[]);
    context.local.rng = rng;
    // First, so that the workers of served clients have their messages when they send the replies.
    keys.tell_listeners(context.host);
    for (written, served) in served {
        served.deliver(written);
    }
}

impl Author<'_> {
    /// Appends the unit at once, and empties it. Returns the offset that served clients wait for at their workers.
    fn append(&mut self, context: &ExecContext, keys: &mut Keys<'_>, slots: &[Slot]) -> u64 {
        keys.fill_outboxes();
        let slot = || slot_of_unit(keys, slots);
        let written = match self {
            Author::Node(_) if keys.unit.is_empty() => 0,
            Author::Node(cause) => {
                propagate::propagate(context.engine, slots.first().copied().or_else(slot), &keys.unit, *cause)
            }
            Author::Client(session) => {
                if !keys.unit.is_empty() && !session.is_primary_link {
                    session.written = context.local.staging.propagate_now(context.engine, slot(), &keys.unit);
                }
                session.written
            }
        };
        keys.unit.clear();
        // Nothing was appended, and the offset of an earlier write is not known yet.
        if written >= propagate::STAGED { 0 } else { written }
    }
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

#[cfg(test)]
mod tests {
    use crate::settings::EvictionPolicy;
    use crate::testing::Runner;
    use crate::{Outcome, Session};

    #[test]
    fn a_reader_of_a_group_learns_however_its_stream_goes() {
        let ways: [fn(&mut Runner); 3] = [
            |r| _ = r.run("DEL s"),
            |r| {
                r.now_ms += 200;
                assert_eq!(r.expire_cycle(), 1);
            },
            |r| {
                (r.settings.maxmemory, r.settings.maxmemory_policy) = (1, EvictionPolicy::AllKeysLru);
                _ = r.make_room();
            },
        ];
        for remove in ways {
            let mut r = Runner::hot();
            r.all(&["XGROUP CREATE s g $ MKSTREAM", "PEXPIRE s 100"]);
            let own = std::mem::replace(&mut r.session, Session::new(7));
            let words: Vec<&[u8]> =
                "XREADGROUP GROUP g c BLOCK 0 STREAMS s >".split(' ').map(str::as_bytes).collect();
            assert!(matches!(r.answer(&words).0, Outcome::Blocked(_)));
            r.session = own;
            r.replayed();
            remove(&mut r);
            let letters = r.letters.0.lock().unwrap().clone();
            assert!(matches!(&letters[..], [(7, reply)] if reply.starts_with("-NOGROUP")), "{letters:?}");
            assert_eq!(r.replayed(), ["DEL s"]);
        }
    }
}
