//! What the engine does for a router: it marks the commands that did not run, and holds slots for a transaction over several shards.
//! The rules are F3 and F10 to F13 of `docs/protocol.md`.
//!
//! Invariant: once CLUSTER HOP HOLD has answered HELD, EXEC is refused only if this node has lost its lease or the slots.

use super::admission::{self, Route};
use super::away::Plan;
use super::command_context::{Cx, Waiting};
use super::locks::{Locks, ascending};
use super::session::Face;
use super::waiting::Wanted;
use super::{
    Outcome, conclude, decision, exec, implicit, keys, lend, paused, run_one, run_resolved, transaction,
    version,
};
use crate::keys::waiters::Nothing;
use crate::keys::{Keys, SLOT_AWAITS_HOLD, SLOT_HELD};
use crate::spec::{FlowCommand, Handler, flag};
use crate::text::number::parse_u64;
use crate::{Args, Error, ExecContext, Session, Spec, script};
use proto::resp::{Reply, encode_command};
use proto::{ClusterView, Slot};
use std::time::Duration;
use storage::Ownership;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A router that has sent neither KEEP nor EXEC by then loses its hold. Choice: far above a round trip on a busy machine, and below the time after
/// which clients give up.
pub const HOLD_MAX: Duration = Duration::from_secs(2);

/// Whether an error says that the command has not run, and may run later, elsewhere or in other parts.
fn is_misplaced(error: &Error) -> bool {
    error.is_unrun() || matches!(error, Error::CrossSlot | Error::ReadOnlyReplica) || error.code() == "ASK"
}

/// The error for EXEC. A router sends a misplaced transaction again.
pub(super) fn abort_unless_misplaced(error: Error) -> Error {
    if is_misplaced(&error) { error } else { super::abort(&error) }
}

/// Whether this node's router sends a refused command on, so that its client sees no error.
pub(super) fn is_for_router(context: &ExecContext, session: &Session, spec: &Spec, error: &Error) -> bool {
    let is_about_data = match spec.command.run {
        Handler::Flow(command) => command == FlowCommand::Exec,
        Handler::Host | Handler::Container => false,
        _ if context.status.sharing.decides(spec) => false,
        _ => !session.in_multi() && !spec.is_routed && !spec.has(flag::SCATTERED),
    };
    let is_routed =
        context.cluster.is_some() && session.is_routed() && !session.is_asking && !session.is_monitor;
    is_routed && is_about_data && is_misplaced(error)
}

/// Whether another node's router gets this error as a refusal.
pub(super) fn is_marked(session: &Session, error: &Error) -> bool {
    session.marks_refusals && (is_misplaced(error) || *error == script::run::NO_SCRIPT)
}

/// Writes the error of a command that has not run, and says what becomes of the connection.
///
/// A refusal is a blob error, which no command or script can answer. That of a read which may wait has a second line: the command,
/// with what `$` has stood for.
pub fn refuse(session: &Session, flags: u64, args: Args, error: &Error, out: &mut Reply) -> Outcome {
    if !is_marked(session, error) {
        out.error(&error.to_string());
        return if session.face == Face::Hop && error.is_unrun() { Outcome::Close } else { Outcome::Done };
    }
    let mut text = error.to_string().into_bytes();
    if flags & flag::BLOCKING != 0 && flags & flag::READONLY != 0 && !session.in_multi() {
        text.push(b'\n');
        encode_command(args, &mut text);
    }
    out.raw(&[format!("!{}\r\n", text.len()).as_bytes(), &text, b"\r\n"].concat());
    match &*error.code() {
        // Each client has one command on this link.
        _ if session.next_shared_wait.is_some() => Outcome::Done,
        // These two are about one key or one script: what stands behind them may run.
        "ASK" | "NOSCRIPT" if !session.is_ordered => Outcome::Done,
        _ => Outcome::Close,
    }
}

/// Whether a command of a router passes no gate: CLUSTER HOP asks those that matter to it, and for EXEC it has asked them.
pub(super) fn is_admitted(session: &Session, spec: &Spec) -> Option<FlowCommand> {
    let Handler::Flow(command) = spec.command.run else { return None };
    let is_held = session.multi.as_ref().is_some_and(|multi| multi.hold.is_some() || multi.lending.is_some());
    (command == FlowCommand::Hop || command == FlowCommand::Exec && is_held).then_some(command)
}

/// F13: a router's command does not wait here for a hold that lasts. The router has it wait, for as long as `router-hold`, and sends what
/// stood behind it again. A transaction that waits for its own hold has its own time.
#[cold]
pub(super) fn wait_or_refuse(
    context: &ExecContext,
    session: &Session,
    spec: &Spec,
    slot: Slot,
) -> Result<Outcome, Error> {
    const HELD: Error = Error::text("TRYAGAIN A transaction over several shards holds the slot of a key");
    let is_of_router = session.marks_refusals || is_for_router(context, session, spec, &HELD);
    let is_holder = session.in_multi() && is_admitted(session, spec).is_some();
    if is_of_router && !is_holder && context.engine.keyspace.holds().lasts(slot) {
        return Err(HELD);
    }
    Ok(Outcome::Busy(slot))
}

/// For a command under the exclusive global lock: a held slot, if the command may change keys that it does not name, as FLUSHALL does.
#[cold]
pub(super) fn held_against_all_keys(context: &ExecContext, session: &Session, spec: &Spec) -> Option<Slot> {
    const FLUSHES: u64 = flag::WHOLE_DB | flag::WRITE;
    let flushes = |spec: &Spec| spec.command.flags & (FLUSHES | flag::SCATTERED) == FLUSHES;
    let may_flush = flushes(spec)
        || spec.has(flag::SCRIPT)
        || session.multi.iter().flat_map(|multi| &multi.queue).any(|(spec, _)| flushes(spec));
    if !may_flush || session.is_primary_link || session.importing.is_some() {
        return None;
    }
    context.engine.keyspace.holds().ask_for_none(context.now.mono)
}

/// `CLUSTER HOP verb ...`
pub(super) fn run(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &Spec,
    args: Args,
    out: &mut Reply,
) -> Result<Outcome, Error> {
    if session.face != Face::Hop {
        return Err(Error::text("ERR CLUSTER HOP is for connections that CLUSTER ROUTE has opened"));
    }
    match (args[2], &args[3..]) {
        (b"MARK", []) => session.marks_refusals = true,
        (b"ORDERED", []) => session.is_ordered = true,
        (b"ORDERED", [b"SHARED"]) => (session.is_ordered, session.is_shared_link) = (true, true),
        (b"FIRST", []) => {
            let first = session.multi.as_ref().and_then(|multi| multi.first_key);
            out.int(first.map_or(-1, |number| number as i64));
            return Ok(Outcome::Done);
        }
        (b"BEGIN", []) => implicit::begin(session),
        (b"VERSION", [slots]) => return version::run(context, slots, out),
        (b"OWNERS", []) => {
            out.int(context.cluster.map_or(0, owners));
            return Ok(Outcome::Done);
        }
        (b"SCRIPT", [text]) => script::run::keep(context.engine, text),
        // The keys stay watched.
        (b"RELEASE", []) => session.multi = None,
        (b"READ" | b"WRITE", _) => lend::queue(context, session, &args[2..])?,
        (b"OPEN" | b"PREPARE" | b"DECIDE" | b"OUTCOME" | b"FINISH" | b"FORGET", _) => {
            return decision::run(context, session, &args[2..], out).map(|()| Outcome::Done);
        }
        (b"KEYS", &[count_max, db, slot]) => {
            return lend::list_keys(context, session, [count_max, db, slot], out);
        }
        (b"JUDGE", calls) => lend::judge(context, session, calls)?,
        (b"TERMS", []) => {
            return Ok(if lend::terms(context, session, out) {
                Outcome::Done
            } else {
                Outcome::again_later()
            });
        }
        (b"STAMP", []) => {
            let held = session.multi.as_mut().filter(|multi| multi.hold.is_some());
            let pinned = held.and_then(|multi| Some((multi, context.engine.feed.pin_stamp()?)));
            out.int(pinned.as_ref().map_or(0, |(_, (stamp, _))| *stamp as i64));
            pinned
                .into_iter()
                .for_each(|(multi, (_, pin))| multi.pin = Some(std::panic::AssertUnwindSafe(pin)));
            return Ok(Outcome::Done);
        }
        (b"LABEL", [stamp]) => {
            let label = context.engine.feed.label(parse_u64(stamp).ok_or(Error::NotInteger)?);
            session.multi.iter_mut().for_each(|multi| multi.label.clone_from(&label));
        }
        (b"KEEP", []) => {
            let hold = session.multi.as_mut().and_then(|multi| multi.hold.as_mut());
            out.simple(if hold.is_some() { "HELD" } else { "BUSY" });
            hold.into_iter().for_each(|(_, since)| *since = context.now.mono);
            return Ok(Outcome::Done);
        }
        (verb @ (b"TRY" | b"HOLD"), rest @ ([] | [b"PROBE"])) => {
            return match hold(context, session, spec, !rest.is_empty(), out)? {
                Outcome::Busy(_) if verb == b"TRY" => {
                    out.simple("BUSY");
                    Ok(Outcome::Done)
                }
                outcome => Ok(outcome),
            };
        }
        (b"NOW", command @ [_, ..]) if !session.in_multi() => {
            let spec = context.engine.table.resolve(command)?;
            if !matches!(spec.command.run, Handler::Keys(_)) {
                return Err(Error::Syntax);
            }
            (session.never_waits, context.first_key) = (true, None);
            let outcome = run_resolved(context, session, spec, command, None, out);
            session.never_waits = false;
            return outcome;
        }
        _ => context.host.run_hop(&args[2..], session)?,
    }
    out.ok();
    Ok(Outcome::Done)
}

/// A number that is the same for views in which the same shards have the same slots, and the same slots move key by key.
pub fn owners(view: &ClusterView) -> i64 {
    let of = |shard: &[u8], first: Slot, last: Slot| {
        xxh3_64_with_seed(shard, (first.index() << 16 | last.index()) as u64)
    };
    let owned = view
        .nodes
        .iter()
        .flat_map(|node| node.slots.iter().map(|range| of(&node.shard.0, range.first, range.last)));
    let moving = view.hints.iter().map(|hint| of(b"", hint.slot, hint.slot));
    (owned.chain(moving).fold(0, u64::wrapping_add) >> 1) as i64
}

/// Refuses a page of SCAN whose first slot is another node's, or whose keys are at two nodes.
pub(super) fn route_page(
    context: &ExecContext,
    session: &Session,
    spec: &Spec,
    args: Args,
) -> Result<(), Error> {
    let Some(view) = context.cluster else { return Ok(()) };
    let Plan::Pages(slot) = Plan::of(view, spec, args) else { return Ok(()) };
    match admission::route(context, session, &[slot], spec.command.flags)? {
        Route::Here => Ok(()),
        _ => Err(Error::TryAgain),
    }
}

/// Checks all that EXEC would check, and holds the slots of the transaction and of the watched keys. `is_probed`: its commands say first
/// whether they would succeed.
fn hold(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &Spec,
    is_probed: bool,
    out: &mut Reply,
) -> Result<Outcome, Error> {
    let (flags, slots) = admit(context, session, spec)?;
    let status = &context.status;
    if status.is_paused || status.is_paused_for_all || status.is_changing_role {
        return Ok(Outcome::again_later());
    }
    let (holds, now) = (context.engine.keyspace.holds(), context.now.mono);
    let must_wait =
        if flags & flag::WHOLE_DB != 0 { holds.ask_for_none(now).is_some() } else { holds.is_barred(now) };
    if must_wait {
        return Ok(Outcome::again_later());
    }
    // Also where only watched keys are here.
    admission::route(context, session, &[], flag::WRITE)?;
    let view = context.cluster.ok_or(Error::CLUSTER_DOWN)?;
    let route = match session.in_implicit_multi() && !view.hints.is_empty() {
        // `implicit::check` routes each command.
        true => Route::Here,
        false => admission::route(context, session, &slots, flags & !flag::ASKING)?,
    };
    let all = match flags & flag::WHOLE_DB != 0 {
        true => &view.me().slots[..],
        false => &[],
    };
    let named = transaction::with_watched(session, &slots);
    let held: Vec<Slot> =
        ascending::<[Slot; 4]>(all.iter().flat_map(|range| range.iter()).chain(named)).into_vec();
    let locks = match Locks::take(&context.engine.keyspace, &held) {
        Ok(locks) => locks,
        Err(slot) => return Wanted::by_command(context, &held).wait_for(context, session, Some(slot)),
    };
    let mut keys = keys(context, session, locks);
    let result = match paused(&mut keys, session, &held) {
        Some(slot) => Ok(Some(Outcome::Busy(slot))),
        None => check(context, session, &mut keys, (route, &slots), is_probed, out),
    };
    if let Ok(None) = result {
        held.iter().for_each(|slot| keys.locks.guard(*slot).state_mut().flags |= SLOT_HELD);
        let hold = context.engine.keyspace.holds().take(held);
        let multi = session.multi.as_mut().expect("admitted");
        (multi.hold, multi.held_at_ms) = (Some((hold, context.now.mono)), context.now.wall.0);
        multi.first_key = implicit::first_key(multi, &mut keys);
        out.simple("HELD");
    }
    conclude(context, session, &mut keys, &[]);
    result.map(|outcome| outcome.unwrap_or(Outcome::Done))
}

/// The gates of EXEC, and the rights for each command. Returns the flags and the slots of the transaction.
fn admit(context: &mut ExecContext, session: &Session, hop: &Spec) -> Result<(u64, Vec<Slot>), Error> {
    let multi = session.multi.as_ref().filter(|multi| multi.hold.is_none());
    let multi = multi.ok_or(Error::text("ERR There is no transaction to hold"))?;
    if multi.is_aborted {
        return Err(exec::ABORTED);
    }
    // A client that has sent no MULTI need not have the right to EXEC.
    let exec = context.engine.table.declared(b"exec").expect("EXEC is declared");
    let exec = if multi.lending.is_some() || multi.is_implicit { hop } else { exec };
    admission::admit(context, session, exec, &[b"exec"]).map_err(abort_unless_misplaced)?;
    session.check_queue().map_err(abort_unless_misplaced)?;
    Ok((multi.flags(), multi.slots().into_vec()))
}

/// Looks at the keys, whose slots are locked. `None`: the transaction can run. Otherwise its answer is written, if it has one.
fn check<'g>(
    context: &mut ExecContext<'g>,
    session: &Session,
    keys: &mut Keys<'g>,
    (route, slots): (Route, &[Slot]),
    is_probed: bool,
    out: &mut Reply,
) -> Result<Option<Outcome>, Error> {
    exec::check_moves(context, session, keys, route, slots)?;
    if session.in_implicit_multi() {
        implicit::check(context, session, keys)?;
    }
    if transaction::is_watch_broken(session, keys) {
        out.null_array();
        return Ok(Some(Outcome::Done));
    }
    if keys.may_lack_keys()
        && let Some(absence) = keys.recall_for_queue(session)
    {
        return absence.wait_or_refuse().map(Some);
    }
    if !is_probed {
        return Ok(None);
    }
    if transaction::lacks_values(session, keys) {
        return Ok(Some(Outcome::Cold));
    }
    let queue = session.multi.iter().flat_map(|multi| &multi.queue);
    let (start, gives_up) = (out.len(), keys.set_gives_up(false));
    keys.is_probe = true;
    let mut is_failing = false;
    for (spec, args) in queue.filter(|(spec, _)| spec.has(flag::ALL_OR_NOTHING)) {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        keys.note_rights(session, spec, &args);
        run_one(context, spec, &args, None, out, keys, Waiting::Refused);
        is_failing = !matches!(&*out.since(start), b"+OK\r\n" | b":1\r\n");
        if is_failing {
            break;
        }
        out.truncate(start);
    }
    keys.is_probe = false;
    keys.set_gives_up(gives_up);
    Ok(is_failing.then_some(Outcome::Done))
}

/// Whether a transaction holds a locked slot.
#[cold]
pub(crate) fn is_held(keys: &mut Keys<'_>, slot: Slot) -> bool {
    let is_held = keys.engine.keyspace.holds().has(slot);
    if !is_held {
        // Who drops a hold has no lock, and leaves the flag.
        keys.locks.guard(slot).state_mut().flags &= !SLOT_HELD;
    }
    is_held
}

/// As [`paused`], for the transaction that holds the slots: a slot move waits for it.
pub(super) fn paused_for_holder(keys: &mut Keys<'_>, slots: &[Slot]) -> Option<Slot> {
    slots.iter().copied().find(|slot| {
        let state = keys.locks.guard(*slot).state();
        state.ownership == Ownership::Paused && state.flags & SLOT_AWAITS_HOLD == 0
    })
}

/// `CLUSTER AWAIT key [key ...]` waits until one of the keys exists, and takes nothing. On a shared link it gets a *turn* (F20).
pub fn await_keys(cx: &mut Cx) -> Result<(), Error> {
    let keys = &cx.args[2..];
    match keys.iter().any(|key| cx.keys.exists(key)) {
        true => cx.out.ok(),
        false => cx.block(keys.iter().map(|key| key.to_vec()).collect(), 0, Nothing::Array),
    }
    Ok(())
}
