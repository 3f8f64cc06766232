//! Clients that wait for keys (BLPOP and its kin), and keys that clients watch.
//!
//! Waiters stand in queues beside the slots of their keys. A command that changes such a key serves them, under the same
//! locks and before any other command can see the change; the reply travels to the waiter's worker through its mailbox.
//!
//! Invariant: a waiter is served, timed out or unblocked once: the three race for one atomic state.

pub use super::waiters::{Mailbox, Nothing, SlotWaiters, WaitRequest, Waiter};
pub use super::watched::{Presence, Watched};

use super::waiters::WAITING;
use super::{Keys, SLOT_COPIED, SizeLimit};
use crate::execute::command_context::{Cx, Replay, Waiting};
use crate::spec::table::Spec;
use crate::spec::{Handler, flag};
use crate::{Args, Error, Rng, Session};
use proto::resp::Reply;
use proto::{ClusterView, Slot};
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use storage::Ownership;

/// Puts a client into the queues of the keys it waits for. Their slots are locked.
pub fn enqueue(
    keys: &mut Keys<'_>,
    session: &Session,
    spec: &'static Spec,
    args: Args,
    request: WaitRequest,
    mailbox: &Arc<dyn Mailbox>,
) -> Arc<Waiter> {
    let waiter = Arc::new(Waiter {
        session: session.next_shared_wait.unwrap_or(session.id),
        spec,
        args: request.args.unwrap_or_else(|| args.iter().map(|a| a.to_vec()).collect()),
        db: keys.db,
        is_resp3: session.is_resp3,
        keys: request.keys,
        timeout_ms: request.timeout_ms,
        ends_on_error: request.ends_on_error,
        runs_again: request.runs_again,
        takes_turn: spec.has(flag::FOR_ROUTER) && session.next_shared_wait.is_some(),
        phase: AtomicU8::new(WAITING),
        mailbox: mailbox.clone(),
    });
    let db = keys.db;
    for key in waiter.keys() {
        keys.side(Slot::of_key(key)).queue(db, key, &waiter);
    }
    waiter
}

/// A reply for a client that was served; delivered after the unit is in the feed.
pub struct Served {
    waiter: Arc<Waiter>,
    reply: Vec<u8>,
}

impl Served {
    pub fn deliver(self, written: u64) {
        self.waiter.mailbox.deliver(self.waiter.session, self.reply, written);
    }
}

/// Serves the clients that wait for keys which changed, in the order in which they came, until nothing changes any
/// more: one gets what is popped, all get what is only read. Bounded: each round serves a waiter or ends. `each` is
/// called for each of them, with what serving it is replayed as.
pub fn serve<'g>(keys: &mut Keys<'g>, rng: &mut Rng, each: &mut dyn FnMut(&mut Keys<'g>, Served)) {
    while let Some((db, key)) = keys.effects.ready.pop() {
        let (slot, mut place, mut turn) = (Slot::of_key(&key), 0, None);
        while turn.is_none() {
            // Of thousands that wait for one element, those behind the first are not tried.
            let is_there = is_there(keys, db, &key);
            let Some(waiter) = keys.side(slot).nth(db, &key, place, is_there) else { break };
            if !waiter.is_waiting() {
                keys.side(slot).forget(&waiter);
                continue;
            }
            match attempt(keys, rng, &waiter) {
                Attempt::Done(reply) => {
                    for slot in waiter.slots() {
                        keys.side(slot).forget(&waiter);
                    }
                    turn = waiter.takes_turn.then_some(waiter.session);
                    each(keys, Served { waiter, reply });
                    continue;
                }
                Attempt::Retry => waiter.mailbox.retry(waiter.session),
                Attempt::Nothing => {}
            }
            place += 1;
        }
        if keys.cluster.is_some() {
            keys.side(slot).set_turn(db, &key, turn);
        }
        if turn.is_some() {
            // The pop of that client lets the next one have a turn.
            keys.effects.ready.retain(|other| (other.0, &other.1) != (db, &key));
        }
    }
}

fn is_there(keys: &mut Keys<'_>, db: u16, key: &[u8]) -> bool {
    let own_db = std::mem::replace(&mut keys.db, db);
    let presence = keys.presence(key);
    keys.db = own_db;
    presence != Presence::Absent
}

enum Attempt {
    Done(Vec<u8>),
    /// A slot is held by another, or on its way: the command is to run again from its beginning.
    Retry,
    /// There is nothing for this client; it goes on waiting.
    Nothing,
}

fn attempt(keys: &mut Keys<'_>, rng: &mut Rng, waiter: &Arc<Waiter>) -> Attempt {
    let args: SmallVec<[&[u8]; 8]> = waiter.args.iter().map(|a| a.as_slice()).collect();
    let Some(slots) = waiter.spec.slots(&args) else { return Attempt::Nothing };
    if !keys.locks.try_extend(&slots) || !waiter.takes_turn && is_any_moving(keys, &slots) {
        return Attempt::Retry;
    }
    if waiter.spec.has(flag::READONLY) && lacks_values(keys, waiter, &args) {
        // It takes nothing from others, and may as well come later.
        return Attempt::Retry;
    }
    // The destination of a BLMOVE may have been evicted in this region meanwhile.
    if keys.may_lack_keys() && keys.recall_for(waiter.spec, &args, false).is_some() {
        return Attempt::Retry;
    }
    if keys.has_home_moved(waiter) {
        return Attempt::Retry;
    }
    if !waiter.begin_serving() {
        return Attempt::Nothing;
    }
    // The one whose turn it is keeps it, though others wait for the disk.
    let gives_up = keys.set_gives_up(false);
    let reply = run_for(keys, rng, waiter, &args);
    keys.set_gives_up(gives_up);
    waiter.end_serving(reply.is_some());
    reply.map_or(Attempt::Nothing, Attempt::Done)
}

/// Whether one of a waiter's slots has left since it began to wait, is about to, or is held. Only the checks of a new command can
/// tell whether it may still run here.
fn is_any_moving(keys: &mut Keys<'_>, slots: &[Slot]) -> bool {
    let view = keys.cluster;
    slots.iter().any(|slot| {
        if keys.engine.keyspace.holds().has(*slot) {
            return true;
        }
        let state = keys.locks.guard(*slot).state();
        let is_apart = |view: &ClusterView| {
            state.flags & SLOT_COPIED != 0 || view.owner(*slot).is_none_or(|owner| owner.id != view.myself)
        };
        state.ownership == Ownership::Paused
            || view.is_some_and(|view| view.hint(*slot).is_some() || slots.len() > 1 && is_apart(view))
    })
}

fn lacks_values(keys: &mut Keys<'_>, waiter: &Waiter, args: Args) -> bool {
    let db = std::mem::replace(&mut keys.db, waiter.db);
    let is_lacking = keys.lacks_values(waiter.spec, args);
    keys.record_notes(false);
    keys.db = db;
    if is_lacking {
        // Its own thread asks for them.
        keys.effects.guests.take_wanted();
    }
    is_lacking
}

/// Runs a waiter's command; `None` when it goes on waiting. A key of the wrong type ends no wait but that for a group of
/// a stream, as in Redis.
fn run_for(keys: &mut Keys<'_>, rng: &mut Rng, waiter: &Waiter, args: Args) -> Option<Vec<u8>> {
    let Handler::Keys(run) = waiter.spec.command.run else { return None };
    let mut out = Reply::new(waiter.is_resp3);
    let (db, dirty) = (keys.db, keys.effects.dirty);
    keys.db = waiter.db;
    // Whoever serves it has written by now.
    keys.size_limit = SizeLimit::NONE;
    let mut cx = Cx::new(args, keys, &mut out, rng, Waiting::Allowed);
    cx.is_resumed = true;
    let result: Result<(), Error> = run(&mut cx);
    let (is_waiting, replay) = (cx.unfinished.is_some(), cx.replay);
    keys.end_command(waiter.spec, keys.effects.dirty > dirty);
    keys.db = db;
    if let Err(error) = result {
        if !waiter.ends_on_error {
            return None;
        }
        keys.stats.count_error(error.code());
        keys.stats.commands[waiter.spec.id].failed.add(1);
        out.clear();
        out.error(&error.to_string());
        return Some(out.take());
    }
    if is_waiting {
        return None;
    }
    if keys.effects.dirty > dirty && replay == Replay::AsIs {
        keys.unit.push(waiter.db, &waiter.args);
    }
    Some(out.take())
}
