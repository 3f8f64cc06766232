//! WATCH and EXEC: the steps of a transaction that take locks.

use super::admission::{self, Route};
use super::command_context::Waiting;
use super::locks::{Locks, Place, Places};
use super::outcome::{Again, Unfinished};
use super::session::{Multi, Step};
use super::waiting::Wanted;
use super::{
    Outcome, conclude, decision, hop, keys, lend, paused, push, refuse_abroad, remember, run_engine,
    run_nested_host, run_one, transaction,
};
use crate::acl::Context;
use crate::error::KEYS_IN_USE;
use crate::keys::{Keys, SizeLimit};
use crate::spec::{Handler, flag};
use crate::{Args, Error, ExecContext, Session, Spec, script};
use proto::Slot;
use proto::resp::Reply;
use smallvec::SmallVec;

pub(super) const ABORTED: Error = Error::text("EXECABORT Transaction discarded because of previous errors.");

pub(crate) fn watch(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &Spec,
    args: Args,
    out: &mut Reply,
) -> Result<Outcome, Error> {
    if session.in_multi() {
        return Err(Error::text("ERR WATCH inside MULTI is not allowed"));
    }
    let mut places = Places::of(&context.engine.keyspace, spec, args, &[]);
    let slots = places.number();
    admission::route(context, session, &slots, 0)?;
    let wanted = Wanted::by_command(context, &slots);
    let locks = match Locks::take_for_keys(context, &slots, 0, || places.hashes()) {
        Ok(locks) => locks,
        Err(slot) if wanted.is_beside_reservation(context, slot, 0, places.hashes()) => {
            return Ok(wanted.retry(context, session, slot));
        }
        Err(slot) => return wanted.wait_for(context, session, Some(slot)),
    };
    let mut keys = keys(context, session, locks);
    keys.take_places(places);
    transaction::watch(session, &mut keys, args);
    conclude(context, session, &mut keys, &slots);
    out.ok();
    Ok(Outcome::Done)
}

/// `Err`: the caller discards the transaction, or has the router send it on.
pub(super) fn exec(
    context: &mut ExecContext,
    session: &mut Session,
    out: &mut Reply,
) -> Result<Outcome, Error> {
    let Some(transaction) = &session.multi else { return Err(Error::text("ERR EXEC without MULTI")) };
    if transaction.is_aborted {
        return Err(ABORTED);
    }
    let flags = transaction.flags();
    if flags & flag::UNNAMED_KEYS != 0 && context.exclusive.is_none() {
        let is_early = super::waiting::awaits_stream(context, session, flags);
        return Ok(if is_early { Outcome::again_later() } else { Outcome::NeedsGate });
    }
    let (slots, is_held) = (transaction.slots(), transaction.hold.is_some());
    let step = transaction.lending.as_ref().map(|lending| lending.step);
    if step.is_some() && !is_held {
        // The router has sent it behind a TRY.
        out.simple("BUSY");
        return Ok(Outcome::Done);
    }
    if transaction.open.as_ref().is_some_and(|(open, _)| !open.is_valid()) {
        // This node was a replica in between, and another may have answered for the transaction.
        return Err(Error::CLUSTER_DOWN);
    }
    // What a router reads under its hold may have left with MIGRATE before.
    let is_checked = is_held && step.is_none_or(|step| step == Step::Write);
    let now_ms = if step.is_some() { transaction.held_at_ms } else { context.now.wall.0 };
    let route = match is_checked {
        true => admission::route_held(context, &slots)?,
        false => admission::route(context, session, &slots, flags & !flag::ASKING)?,
    };
    if context.status.is_paused && flags & (flag::WRITE | flag::MAY_REPLICATE) != 0 && !is_held {
        return Ok(Outcome::again_later());
    }
    if flags & flag::SCRIPT != 0 && !is_held && script::run::may_meet_paused(context, session, &slots) {
        return Ok(Outcome::again_later());
    }
    let locked = transaction::with_watched(session, &slots);
    let wanted = Wanted::by_command(context, &locked);
    if let Some(outcome) = wanted.await_turn(context, session).map_err(hop::abort_unless_misplaced)? {
        return Ok(outcome);
    }
    let engine = context.engine;
    let hashes = || transaction::key_hashes(session, engine);
    let locks = match Locks::take_for_keys(context, &locked, flags, hashes) {
        Ok(locks) => locks,
        Err(slot) if wanted.is_beside_reservation(context, slot, flags, hashes()) => {
            return Ok(wanted.retry(context, session, slot));
        }
        Err(slot) => {
            return wanted.wait_for(context, session, Some(slot)).map_err(hop::abort_unless_misplaced);
        }
    };
    wanted.note_held(context, session);
    admission::check_import(session)?;
    let mut keys = keys(context, session, locks);
    keys.now_ms = now_ms;
    let waits =
        if is_held { hop::paused_for_holder(&mut keys, &slots) } else { paused(&mut keys, session, &locked) };
    if let Some(slot) = waits {
        keys.give_back(context);
        return Ok(Outcome::Busy(slot));
    }
    if !is_checked && let Err(error) = check_moves(context, session, &mut keys, route, &slots) {
        conclude(context, session, &mut keys, &slots);
        return Err(error);
    }
    if flags & flag::LINKED != 0
        && keys.reach_partners_of_all(session.multi.as_ref().expect("checked above")).is_err()
    {
        conclude(context, session, &mut keys, &slots);
        return Ok(if context.has_far_partners() { Outcome::NeedsGate } else { Outcome::again_later() });
    }
    let is_broken = !is_held && transaction::is_watch_broken(session, &mut keys);
    // A transaction that holds its slots was checked before, but a router may read more keys under its hold.
    let is_unchecked = !is_held || step.is_some_and(|step| step != Step::Write);
    if keys.may_lack_keys()
        && is_unchecked
        && !is_broken
        && !context.status.is_replica
        && let Some(absence) = keys.recall_for_queue(session)
    {
        conclude(context, session, &mut keys, &slots);
        // No key can arrive in a slot that is held.
        return if is_held { Err(absence.error()) } else { absence.wait_or_refuse() };
    }
    if !is_broken && transaction::lacks_values(session, &mut keys) {
        conclude(context, session, &mut keys, &slots);
        return Ok(Outcome::Cold);
    }
    let mut transaction = session.multi.take().expect("checked above");
    let (mut later, reply_start) = (None, out.len());
    if is_broken {
        out.null_array();
    } else if let Some(bytes) = lend::too_many_bytes(&transaction, &mut keys) {
        out.int(bytes as i64);
    } else if transaction.flags() & flag::LATER != 0 {
        later = Some(std::mem::take(&mut transaction.queue));
    } else if !run_queue(context, session, &mut keys, &transaction, out) {
        session.multi = Some(transaction);
        conclude(context, session, &mut keys, &slots);
        return Ok(Outcome::Elsewhere);
    }
    if let Some(lending) = &transaction.lending {
        (keys.db, keys.now_ms) = (session.db, context.now.wall.0);
        if let Some(events) = &lending.events {
            keys.forget_events();
            events.iter().for_each(|(channel, message)| context.host.publish(channel, message));
        }
        if lending.step != Step::Write {
            session.multi = Some(transaction);
            conclude(context, session, &mut keys, &slots);
            return Ok(Outcome::Done);
        }
    }
    decision::conclude(&transaction, &mut keys);
    if let Some(label) = transaction.label.as_ref().filter(|_| !keys.unit.is_empty()) {
        keys.unit.push(keys.db, &[b"PING", &label[..]]);
    }
    // A held part runs because the other shards do. Below `min-in-sync` it must not be acknowledged.
    let lacks_copies = is_held && context.status.is_short_of_copies && !keys.unit.is_empty();
    // The slots are still locked, and those who wait for their keys are served next.
    transaction.hold = None;
    conclude(context, session, &mut keys, &slots);
    transaction::unwatch(session, context.engine);
    if lacks_copies {
        out.truncate(reply_start);
        return Ok(Outcome::Close);
    }
    if let Some(queue) = later {
        context.host.run_later(&queue, session);
        return Ok(Outcome::Later);
    }
    Ok(Outcome::Done)
}

/// Refuses a transaction, whose slots are locked, that a slot move is in the way of.
pub(super) fn check_moves(
    context: &ExecContext,
    session: &Session,
    keys: &mut Keys<'_>,
    route: Route,
    slots: &[Slot],
) -> Result<(), Error> {
    match route {
        Route::Here => Ok(()),
        _ => admission::check_presence_of_queued(context, session, route, keys, slots[0]),
    }
}

/// False: it has only read so far, and has come to a command that takes long. All of it is to run elsewhere.
fn run_queue<'g>(
    context: &mut ExecContext<'g>,
    session: &mut Session,
    keys: &mut Keys<'g>,
    transaction: &Multi,
    out: &mut Reply,
) -> bool {
    let start = out.len();
    // The reply is for a client, and no part of a search.
    keys.is_hop = false;
    // What the commands before have changed stays.
    let gives_up = keys.set_gives_up(false);
    out.array(transaction.queue.len());
    let may_take_long = transaction.flags() & flag::LONG != 0;
    for (at, (spec, args)) in transaction.queue.iter().enumerate() {
        if may_take_long {
            context.host.renew_user(session);
        }
        let args: SmallVec<[&[u8]; 8]> = args.iter().map(|a| a.as_slice()).collect();
        keys.db = transaction.lending.as_ref().map_or(session.db, |lending| lending.dbs[at]);
        keys.locks.give_way();
        if keys.effects.dirty > 0 || !keys.unit.is_empty() || !spec.names_its_keys() {
            keys.size_limit = SizeLimit::NONE;
        }
        if transaction.lending.is_none()
            && let Err(denied) = session.check(spec, &args)
        {
            context.host.denied(&denied, Context::Multi, spec, &args, session);
            let error = denied.error_in_exec();
            keys.stats.count_error(error.code());
            out.error(&error.to_string());
            continue;
        }
        if let Err(error) = refuse_abroad(context, session, spec, &args) {
            keys.stats.count_error(error.code());
            out.error(&error.to_string());
            continue;
        }
        keys.note_rights(session, spec, &args);
        match spec.command.run {
            Handler::Keys(_) => {
                if spec.is_single_key {
                    keys.set_only_place(Place::new(args[1], context.engine.keyspace.key_ahead(args[1])));
                }
                match run_one(context, spec, &args, None, out, keys, Waiting::Refused) {
                    None => {}
                    Some(Unfinished::Again(Again::Elsewhere)) => {
                        out.truncate(start);
                        keys.set_gives_up(gives_up);
                        return false;
                    }
                    // The transaction has restored a series, and another client holds a partner of it.
                    Some(Unfinished::Again(_) | Unfinished::Waits(_)) => out.error(KEYS_IN_USE),
                }
                if session.is_watched() {
                    remember(context, session, keys, spec, &args);
                }
            }
            Handler::Host => match run_nested_host(context, session, keys, spec, &args, out) {
                Outcome::Done | Outcome::Close => {}
                Outcome::Later | Outcome::Blocked(_) => {
                    out.error("ERR Command not allowed inside a transaction")
                }
                Outcome::Busy(_) | Outcome::NeedsGate | Outcome::Elsewhere | Outcome::Cold => {
                    out.error(KEYS_IN_USE)
                }
            },
            Handler::Script(command) => {
                script::run::execute_queued(context, session, spec, command, &args, keys, out);
            }
            Handler::Engine(_) => {
                let has_changed = run_engine(context, spec, &args, session.db, out);
                if has_changed {
                    keys.effects.dirty += 1;
                    push(keys, &args, None);
                }
            }
            // Inside a transaction there is nothing left to forget.
            Handler::Flow(_) => out.ok(),
            Handler::Container => out.error(&Error::Arity(spec.full_name.clone()).to_string()),
        }
    }
    keys.set_gives_up(gives_up);
    true
}
