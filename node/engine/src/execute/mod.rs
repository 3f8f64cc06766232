//! The way of one command: resolve, admit, queue or lock, run, replay, serve, unlock.

pub mod admission;
pub mod away;
#[doc(hidden)]
pub mod closed;
pub mod command_context;
pub(crate) mod conclude;
#[doc(hidden)]
pub mod decision;
pub(crate) mod exec;
pub mod exec_context;
pub mod fast_path;
pub mod hop;
#[doc(hidden)]
pub mod implicit;
#[doc(hidden)]
pub mod lend;
pub mod locks;
pub mod mirror;
#[cfg(test)]
mod moving_test;
pub mod on_copies;
pub(crate) mod outcome;
pub mod propagate;
#[cfg(test)]
mod reserved_test;
pub mod session;
pub mod sharing;
mod split;
pub mod transaction;
mod version;
pub(crate) mod waiting;

use crate::keys::{Keys, SLOT_HELD, blocking};
use crate::regions::Absence;
use crate::regions::home::refuse_abroad;
use crate::spec::table::Spec;
use crate::spec::{FlowCommand, Group, Handler, flag};
use crate::{Args, Error, script};
use admission::Route;
use command_context::{Cx, EngineCx, Replay, Waiting};
pub(crate) use conclude::{conclude, settle};
use exec_context::{ExecContext, HostOutcome, Published, PublishedBy, Ran};
use locks::{Locks, Place, Places};
pub use outcome::Outcome;
use outcome::{Again, Unfinished};
use proto::Slot;
use proto::resp::Reply;
use session::{Face, ReplyMode, Session};
use waiting::Wanted;

const OUT_OF_SEQUENCE: Error = Error::text("TRYAGAIN An earlier step of this connection was refused");

/// Runs a command of `args`, the name first. `resolved`: what [`crate::Table::resolve`] says of them.
/// `raw`: the command as it stood on the wire, if it was RESP.
pub fn execute(
    context: &mut ExecContext,
    session: &mut Session,
    resolved: &Result<&'static Spec, Error>,
    args: Args,
    raw: Option<&[u8]>,
    out: &mut Reply,
) -> Outcome {
    let start = out.len();
    out.set_resp3(session.is_resp3);
    let result = match resolved {
        Ok(spec) if session.is_out_of_sequence && spec.has(flag::IN_SEQUENCE) => Err(OUT_OF_SEQUENCE),
        Ok(spec) => match run_resolved(context, session, spec, args, raw, out) {
            Ok(Outcome::Busy(slot)) => hop::wait_or_refuse(context, session, spec, slot),
            result => result,
        },
        Err(Error::Arity(name)) if name == "exec" && session.in_multi() => {
            Err(discard(context, session, &Error::Arity(name.clone())))
        }
        Err(error) => Err(error.clone()),
    };
    let outcome = match result {
        Ok(outcome) => outcome,
        Err(error)
            if resolved.as_ref().is_ok_and(|spec| hop::is_for_router(context, session, spec, &error)) =>
        {
            out.truncate(start);
            session.is_sent_on = true;
            Outcome::again_later()
        }
        Err(error) if resolved.as_ref().is_ok_and(|spec| is_early(context, session, spec, args, &error)) => {
            out.truncate(start);
            Outcome::again_later()
        }
        Err(error) => {
            refuse(context, session, resolved.as_ref().ok().copied(), &error);
            out.truncate(start);
            let flags = resolved.as_ref().map_or(0, |spec| spec.command.flags);
            let outcome = hop::refuse(session, flags, args, &error, out);
            if flags & flag::ENDS_IF_REFUSED != 0 { Outcome::Close } else { outcome }
        }
    };
    if outcome.is_to_run_again() {
        waiting::end_attempt(session, &outcome);
    } else {
        if session.importing.is_some() {
            session.import_checksum.add(args);
        }
        finish(session, out, start, resolved.as_ref().map_or(0, |spec| spec.command.flags), &outcome);
    }
    outcome
}

/// Whether the source of a slot may have sent the client here, and know of the new owner sooner than this node. MOVED would send
/// it back and forth.
fn is_early(context: &ExecContext, session: &Session, spec: &Spec, args: Args, error: &Error) -> bool {
    let is_due = |slot: &Slot| context.host.is_slot_due(*slot);
    session.face == Face::Cluster
        && error.code() == "MOVED"
        && spec.slots(args).is_some_and(|slots| slots.first().is_some_and(is_due))
}

/// Answers BUSY in the place of [`execute`] while a slow script holds the global lock exclusively. False: it has ended
/// meanwhile. Touches no slot: keys stay watched.
pub fn refuse_busy(
    context: &mut ExecContext,
    session: &mut Session,
    resolved: &Result<&'static Spec, Error>,
    out: &mut Reply,
) -> bool {
    let Some(mut error) = context.busy_script() else { return false };
    let spec = resolved.as_ref().ok().copied();
    if session.in_multi() && spec.is_some_and(|s| matches!(s.command.run, Handler::Flow(FlowCommand::Exec))) {
        session.multi = None;
        error = abort(&error);
    }
    refuse(context, session, spec, &error);
    let start = out.len();
    out.set_resp3(session.is_resp3);
    out.error(&error.to_string());
    finish(session, out, start, spec.map_or(0, |spec| spec.command.flags), &Outcome::Done);
    true
}

/// One-shot states end with the command.
fn finish(session: &mut Session, out: &mut Reply, start: usize, flags: u64, outcome: &Outcome) {
    session.leave_lock_queue();
    session.awaited_stream = None;
    if flags & flag::ASKING == 0 && !session.in_multi() {
        session.is_asking = false;
    }
    if session.is_watched() && flags & flag::KEEPS_STATES == 0 && !session.in_multi() {
        session.is_caching = false;
    }
    if flags & flag::IN_SEQUENCE != 0 && session.is_region_link && out.since(start).starts_with(b"-") {
        session.is_out_of_sequence = true;
    }
    const SUBSCRIBES: u64 = flag::PUBSUB | flag::SUBSCRIBED;
    if flags & SUBSCRIBES == SUBSCRIBES {
        // Confirmations are messages and no replies: a client that wants none of those gets them all the same.
        if matches!(session.reply_mode, ReplyMode::Skip | ReplyMode::SkipNext) {
            session.reply_mode = ReplyMode::On;
        }
        return;
    }
    if session.reply_mode != ReplyMode::On {
        out.truncate(start);
        // The host ends a reply that it sends later.
        if !matches!(outcome, Outcome::Blocked(_) | Outcome::Later) {
            session.end_reply();
        }
    }
}

fn refuse(context: &mut ExecContext, session: &mut Session, spec: Option<&'static Spec>, error: &Error) {
    context.stats.count_error(error.code());
    let is_exec = spec.is_some_and(|s| s.has(flag::NOT_QUEUED));
    let spec = spec.or_else(|| match error {
        Error::Arity(name) => context.engine.table.by_any_name(name.as_bytes()),
        _ => None,
    });
    if let Some(spec) = spec {
        context.stats.commands[spec.id].rejected.add(1);
    }
    if let Some(multi) = &mut session.multi
        && !is_exec
    {
        multi.is_aborted = true;
    }
}

fn run_resolved(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &'static Spec,
    args: Args,
    raw: Option<&[u8]>,
    out: &mut Reply,
) -> Result<Outcome, Error> {
    let awaits_indexes = spec.command.group == Group::Search
        && context.engine.search.is_changing()
        && !session.is_primary_link;
    // Nearly all commands of all connections: no gate has anything to say about them.
    if session.is_plain()
        && !awaits_indexes
        && (spec.command.flags | flag::ANY) & (context.watched | flag::EXCLUSIVE | flag::SCATTERED) == 0
        && let Handler::Keys(_) = spec.command.run
    {
        return run_keys(context, session, spec, args, raw, out);
    }
    if session.face == Face::Hop
        && let Some(command) = hop::is_admitted(session, spec)
    {
        return run_flow(context, session, spec, command, args, out);
    }
    if let Err(error) = admission::admit(context, session, spec, args) {
        if context.status.is_loading_new && error.code() == "LOADING" {
            return Ok(Outcome::again_later());
        }
        if context.status.sharing == sharing::Sharing::Awaited && error == sharing::UNCONFIRMED {
            return Ok(Outcome::again_later());
        }
        if error == Error::Oom && context.status.is_room_coming {
            return Ok(Outcome::again_later());
        }
        return Err(aborted(context, session, spec, error));
    }
    if awaits_indexes {
        return context.busy_script().map_or(Ok(Outcome::again_later()), Err);
    }
    let status = &context.status;
    let is_handed_over =
        session.takes_redirects() && status.is_replica && status.is_paused && context.cluster.is_none();
    if (context.status.is_changing_role || is_handed_over)
        && (!spec.has(flag::STALE) || is_about_keys(session, spec))
        && !session.is_primary_link
    {
        return Ok(Outcome::again_later());
    }
    let is_queued = session.in_multi() && !spec.has(flag::NOT_QUEUED);
    if is_queued {
        // Redirects are told while queueing, so that the client need not send the rest.
        if context.cluster.is_some() && session.face != Face::OneServer {
            let slots = spec.slots(args).unwrap_or_default();
            admission::route(context, session, &slots, spec.command.flags)?;
        }
        let flags = match spec.command.run {
            Handler::Script(command) => {
                script::run::flags_of(context.engine, command, args, spec.command.flags)
            }
            _ if spec.has(flag::DETACHES) && spec.is_write() => spec.command.flags | flag::DENYOOM,
            // The first client begins to track under the exclusive global lock.
            Handler::Host if spec.full_name == "client|tracking" => spec.command.flags | flag::EXCLUSIVE,
            _ => spec.command.flags,
        };
        let changes_messages = session.is_subscribed() && spec.full_name == "hello";
        let multi = session.multi.as_mut().expect("in a transaction");
        multi.push_as(spec, args, flags);
        multi.subscribes |= changes_messages;
        out.raw(b"+QUEUED\r\n");
        return Ok(Outcome::Done);
    }
    if context.status.sharing.decides(spec) && !session.is_primary_link {
        return Ok(run_host(context, session, spec, args, out).0);
    }
    if spec.has(flag::SCATTERED) && context.cluster.is_some() && !session.is_primary_link {
        match session.face {
            Face::Hop if context.status.has_lease => {}
            Face::Hop => return Err(Error::CLUSTER_DOWN),
            _ => return Ok(run_host(context, session, spec, args, out).0),
        }
    }
    if spec.has(flag::EXCLUSIVE) && context.exclusive.is_none() {
        if waiting::awaits_stream(context, session, spec.command.flags) {
            return Ok(Outcome::again_later());
        }
        if let Some(prepare) = spec.command.prepare {
            prepare(context, args);
        }
        return Ok(Outcome::NeedsGate);
    }
    if context.exclusive.is_some()
        && let Some(slot) = hop::held_against_all_keys(context, session, spec)
    {
        return Ok(Outcome::Busy(slot));
    }
    // Scripts say themselves whether they write.
    let may_write = spec.has(flag::WRITE | flag::MAY_REPLICATE) && !spec.has(flag::SCRIPT);
    let is_paused_for_all =
        context.status.is_paused_for_all && !spec.has(flag::FOR_ROUTER) && !opens_link(session, spec);
    let is_awaited =
        || session.is_region_link && spec.has(flag::IN_SEQUENCE) && context.host.awaits_only_regions();
    if (context.status.is_paused && may_write && !is_awaited() || is_paused_for_all)
        && !session.is_primary_link
    {
        // What belongs to another node does not wait for this one.
        admission::route(context, session, &spec.slots(args).unwrap_or_default(), spec.command.flags)?;
        return Ok(Outcome::again_later());
    }
    if !context.settings.region_homes.is_empty()
        && let Some(outcome) = crate::regions::home::send_home(context, session, spec, args)?
    {
        return Ok(outcome);
    }
    match spec.command.run {
        Handler::Keys(_) => run_keys(context, session, spec, args, raw, out),
        Handler::Host => {
            if spec.has(flag::WAITS) && session.marks_refusals {
                admission::route(context, session, &[], flag::WRITE)?;
            }
            let (outcome, is_replayed) = run_host(context, session, spec, args, out);
            if is_replayed {
                replay(context, session, args, raw, 0);
            }
            Ok(outcome)
        }
        Handler::Script(command) => script::run::execute(context, session, spec, command, args, out),
        Handler::Engine(_) => {
            if run_engine(context, spec, args, session.db, out) {
                replay(context, session, args, raw, 1);
            }
            Ok(Outcome::Done)
        }
        Handler::Flow(command) => run_flow(context, session, spec, command, args, out),
        Handler::Container => Err(match args.get(1) {
            Some(name) => crate::spec::table::unknown_subcommand(spec, name),
            None => Error::Arity(spec.full_name.clone()),
        }),
    }
}

/// Whether a router may send the command to open a link. It takes a node that does not answer these for one that has failed.
fn opens_link(session: &Session, spec: &Spec) -> bool {
    match &*spec.full_name {
        "auth" | "client|setname" | "cluster|myid" | "cluster|route" => true,
        "select" => session.face == Face::Hop && !session.marks_refusals,
        _ => false,
    }
}

/// Scripts, EXEC and WATCH may run at a stale replica, but use the keys of a primary.
fn is_about_keys(session: &Session, spec: &Spec) -> bool {
    match spec.command.run {
        Handler::Flow(FlowCommand::Exec) => session
            .multi
            .as_ref()
            .is_some_and(|m| m.common_flags() & flag::STALE == 0 || m.flags() & flag::SCRIPT != 0),
        Handler::Flow(FlowCommand::Watch) => true,
        _ => spec.has(flag::SCRIPT),
    }
}

/// Runs a command of a transaction's flow; writes its reply or its error.
fn run_flow(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &'static Spec,
    command: FlowCommand,
    args: Args,
    out: &mut Reply,
) -> Result<Outcome, Error> {
    let db = session.db;
    let result = match command {
        FlowCommand::Exec => exec::exec(context, session, out),
        FlowCommand::Watch => exec::watch(context, session, spec, args, out),
        FlowCommand::Hop => hop::run(context, session, spec, args, out),
        _ => transaction::unlocked(command, session, context.engine, out).map(|()| Outcome::Done),
    };
    match &result {
        Ok(outcome) if outcome.is_to_run_again() => return result,
        Err(error) if hop::is_for_router(context, session, spec, error) => return result,
        Err(_) if command == FlowCommand::Exec && session.in_multi() => {
            transaction::discard(session, context.engine);
        }
        _ => {}
    }
    let ticks = context.local.lap(context.ticks);
    let stats = context.stats.ran(spec.id, ticks);
    if ticks >= context.report_ticks {
        tell(context, spec, args, ticks, db, false);
    }
    result.or_else(|error| {
        stats.failed.add(1);
        context.stats.count_error(error.code());
        Ok(hop::refuse(session, 0, args, &error, out))
    })
}

/// What a client is told of a refusal. That of an EXEC ends its transaction.
fn aborted(context: &ExecContext, session: &mut Session, spec: &Spec, error: Error) -> Error {
    if session.face == Face::Hop && matches!(spec.command.run, Handler::Flow(FlowCommand::Multi)) {
        // A router has sent the whole transaction already. Its commands must not run one by one.
        session.multi.get_or_insert_default().is_aborted = true;
    }
    if !matches!(spec.command.run, Handler::Flow(FlowCommand::Exec)) {
        return error;
    }
    if hop::is_for_router(context, session, spec, &error) || hop::is_marked(session, &error) {
        return error;
    }
    if error.code() == "REDIRECT" {
        // Valkey 8: the client sends all of it to the primary.
        transaction::discard(session, context.engine);
        return error;
    }
    discard(context, session, &error)
}

fn discard(context: &ExecContext, session: &mut Session, error: &Error) -> Error {
    transaction::discard(session, context.engine);
    abort(error)
}

fn abort(error: &Error) -> Error {
    let text = error.to_string();
    let reason = match error {
        Error::Arity(_) => text.strip_prefix("ERR ").unwrap_or(&text),
        _ => &text,
    };
    Error::Text(format!("EXECABORT Transaction discarded because of: {reason}").into())
}

/// Runs a command of the node; writes its reply or its error. Says as well whether it is to be replayed.
pub(crate) fn run_host(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &'static Spec,
    args: Args,
    out: &mut Reply,
) -> (Outcome, bool) {
    let result = context.host.run(spec, args, session, out);
    if !matches!(result, Ok(HostOutcome::NeedsGate)) {
        let ticks = context.local.lap(context.ticks);
        context.stats.ran(spec.id, ticks);
        context.report_ticks = context.host.report_ticks();
        if ticks >= context.report_ticks {
            // After SELECT, that is the new database.
            tell(context, spec, args, ticks, session.db, false);
        }
    }
    let stats = &context.stats.commands[spec.id];
    match result {
        Ok(HostOutcome::Done) => (Outcome::Done, false),
        Ok(HostOutcome::Replayed) => (Outcome::Done, true),
        Ok(HostOutcome::Later) => (Outcome::Later, false),
        Ok(HostOutcome::Close) => (Outcome::Close, false),
        Ok(HostOutcome::NeedsGate) => (Outcome::NeedsGate, false),
        Err(error) => {
            stats.failed.add(1);
            context.stats.count_error(error.code());
            out.error(&error.to_string());
            (if spec.has(flag::ENDS_IF_REFUSED) { Outcome::Close } else { Outcome::Done }, false)
        }
    }
}

/// As [`run_host`], in a script or transaction. A published message waits for the end of that.
pub(crate) fn run_nested_host(
    context: &mut ExecContext,
    session: &mut Session,
    keys: &mut Keys<'_>,
    spec: &'static Spec,
    args: Args,
    out: &mut Reply,
) -> Outcome {
    let (start, is_pubsub) = (out.len(), spec.has(flag::PUBSUB));
    let is_together = is_pubsub && context.host.publishes_together();
    if is_pubsub && (spec.has(flag::SUBSCRIBED) || !is_together) {
        // Earlier messages go first, and by the earlier subscriptions. A transaction has all its locks already.
        keys.publish_messages(context.host);
    }
    session.is_message_held = is_together && spec.has(flag::MAY_REPLICATE);
    let (outcome, is_replayed) = run_host(context, session, spec, args, out);
    if std::mem::take(&mut session.is_message_held) && !out.since(start).starts_with(b"-") {
        keys.hold_message(Published::new(PublishedBy::command(spec, session), args[1], args[2]));
    }
    if is_replayed {
        push(keys, args, None);
    }
    if session.tracking().is_some() {
        keys.begin_tracking();
    }
    outcome
}

/// Replays a command that has no keys, as it came. `dirty`: changes that it counts as.
fn replay(context: &mut ExecContext, session: &mut Session, args: Args, raw: Option<&[u8]>, dirty: u64) {
    let locks = Locks::take_for(context, &[]).expect("no lock is asked for");
    let mut keys = keys(context, session, locks);
    keys.effects.dirty += dirty;
    push(&mut keys, args, raw);
    conclude(context, session, &mut keys, &[]);
}

/// Runs a command without keys; writes its reply or its error. Returns whether it is to be replayed.
pub(crate) fn run_engine(
    context: &mut ExecContext,
    spec: &'static Spec,
    args: Args,
    db: u16,
    out: &mut Reply,
) -> bool {
    let Handler::Engine(run) = spec.command.run else { unreachable!("the caller has looked") };
    let start = out.len();
    let mut cx = EngineCx { context, args, out, has_changed: false };
    let result = run(&mut cx);
    let has_changed = cx.has_changed;
    let ticks = context.local.lap(context.ticks);
    if ticks >= context.report_ticks {
        tell(context, spec, args, ticks, db, false);
    }
    let stats = context.stats.ran(spec.id, ticks);
    if let Err(error) = result {
        stats.failed.add(1);
        context.stats.count_error(error.code());
        out.truncate(start);
        out.error(&error.to_string());
        return false;
    }
    if spec.has(flag::LOGGED) {
        context.host.log_command(spec, args);
    }
    has_changed
}

fn run_keys(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &'static Spec,
    args: Args,
    raw: Option<&[u8]>,
    out: &mut Reply,
) -> Result<Outcome, Error> {
    if spec.is_single_key {
        let place = Place::of_only(context, args[1]);
        return run_placed(context, session, spec, args, raw, out, place.into(), &[place.at.slot]);
    }
    if spec.is_routed
        && let Some(slot) = spec.routed_slot(args)
    {
        admission::route(context, session, &[slot], spec.command.flags)?;
    }
    if session.marks_refusals && spec.has(flag::WHOLE_DB) {
        hop::route_page(context, session, spec, args)?;
    }
    let mut places = Places::of(&context.engine.keyspace, spec, args, context.first_key.as_slice());
    let slots = places.number();
    run_placed(context, session, spec, args, raw, out, places, &slots)
}

#[inline]
fn run_placed(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &'static Spec,
    args: Args,
    raw: Option<&[u8]>,
    out: &mut Reply,
    places: Places,
    slots: &[Slot],
) -> Result<Outcome, Error> {
    let route = match context.cluster {
        // A cursor is at the node that has opened it, which may be a replica.
        Some(_) if slots.is_empty() && spec.full_name.starts_with("ft.cursor|") => Route::Here,
        Some(_) => admission::route(context, session, slots, spec.command.flags)?,
        None => Route::Here,
    };
    let wanted = Wanted::by_command(context, slots);
    if let Some(outcome) = wanted.await_turn(context, session)? {
        return Ok(outcome);
    }
    let locks = match Locks::take_for_keys(context, slots, spec.command.flags, || places.hashes()) {
        Ok(locks) => locks,
        Err(slot) if wanted.is_beside_reservation(context, slot, spec.command.flags, places.hashes()) => {
            return Ok(wanted.retry(context, session, slot));
        }
        Err(slot) => return wanted.wait_for(context, session, Some(slot)),
    };
    if slots.is_empty() && context.exclusive.is_none() {
        // Such as KEYS and a search: they let others have the global lock as they go.
        session.leave_lock_queue();
    } else {
        wanted.note_held(context, session);
    }
    admission::check_import(session)?;
    let mut keys = keys(context, session, locks);
    keys.take_places(places);
    if session.is_watched() {
        keys.note_rights(session, spec, args);
    }
    if let Some(slot) = paused(&mut keys, session, slots) {
        keys.give_back(context);
        return Ok(Outcome::Busy(slot));
    }
    if let [slot, ..] = *slots
        && route != Route::Here
        && let Err(error) = admission::check_presence(context, session, route, &mut keys, spec, args, slot)
    {
        conclude(context, session, &mut keys, slots);
        return Err(error);
    }
    // Of one key the function finds out itself, before it changes anything.
    if !spec.is_single_key && keys.lacks_values(spec, args) {
        conclude(context, session, &mut keys, slots);
        return Ok(Outcome::Cold);
    }
    let waiting =
        if session.is_primary_link || session.never_waits { Waiting::Refused } else { Waiting::Allowed };
    let start = out.len();
    keys.may_reply_unlocked = true;
    keys.locks.give_way();
    let unfinished = run_one(context, spec, args, raw, out, &mut keys, waiting);
    if unfinished.is_none() && !spec.has(flag::ADMIN | flag::DETACHES) && mirror::is_of_all(&mut keys, slots)
    {
        // A second system's reply is compared with it.
        keys.unlocked_reply.take().into_iter().for_each(|write| write(out));
        if !out.is_cut() {
            mirror::tell(context, &mut keys, spec, args, &out.since(start), slots);
        }
    }
    if session.is_watched() {
        remember(context, session, &mut keys, spec, args);
    }
    let outcome = outcome(context, session, &mut keys, spec, args, unfinished);
    conclude(context, session, &mut keys, slots);
    if let Some(write) = keys.unlocked_reply {
        write(out);
        let ticks = context.local.lap(context.ticks);
        context.stats.commands[spec.id].ticks.add(ticks);
    }
    Ok(outcome)
}

/// What becomes of a command that ran under its locks, which are still held.
#[inline(always)] // as the next two: to call them costs a twentieth of a GET
pub(crate) fn outcome(
    context: &ExecContext,
    session: &Session,
    keys: &mut Keys<'_>,
    spec: &'static Spec,
    args: Args,
    unfinished: Option<Unfinished>,
) -> Outcome {
    let Some(unfinished) = unfinished else { return Outcome::Done };
    outcome_of(context, session, keys, spec, args, unfinished)
}
#[cold]
fn outcome_of(
    context: &ExecContext,
    session: &Session,
    keys: &mut Keys<'_>,
    spec: &'static Spec,
    args: Args,
    unfinished: Unfinished,
) -> Outcome {
    match unfinished {
        Unfinished::Again(again) => again.into(),
        Unfinished::Waits(request) => {
            let mailbox = &context.local.mailbox;
            Outcome::Blocked(blocking::enqueue(keys, session, spec, args, *request, mailbox))
        }
    }
}

/// A slot that pauses while it moves to another shard, or that a transaction holds: its commands wait.
pub(crate) fn paused(keys: &mut Keys<'_>, session: &Session, slots: &[Slot]) -> Option<Slot> {
    if session.is_primary_link {
        return None;
    }
    slots.iter().copied().find(|slot| {
        let state = keys.locks.guard(*slot).state();
        state.ownership == storage::Ownership::Paused
            || state.flags & SLOT_HELD != 0 && hop::is_held(keys, *slot)
    })
}

/// The keyspace as this session's commands see it.
#[inline]
pub(crate) fn keys<'g>(context: &mut ExecContext<'g>, session: &Session, locks: Locks<'g>) -> Keys<'g> {
    // The source of a slot that arrives has carried the commands out, as a primary has.
    let is_replayed = session.is_primary_link || session.importing.is_some();
    let mut keys = Keys::of(context, locks, session.db, is_replayed);
    keys.sees_expired = keys.is_replayed || session.is_import_source && context.settings.is_importing;
    keys.is_no_touch = session.is_no_touch;
    keys.is_for_all_nodes = session.face != Face::Cluster;
    keys.is_hop = session.face == Face::Hop;
    keys
}

/// Runs one command whose slots are locked; writes its reply or its error, or tells why there is none.
#[inline(always)]
pub(crate) fn run_one(
    context: &mut ExecContext,
    spec: &'static Spec,
    args: Args,
    raw: Option<&[u8]>,
    out: &mut Reply,
    keys: &mut Keys<'_>,
    waiting: Waiting,
) -> Option<Unfinished> {
    let Handler::Keys(run) = spec.command.run else {
        unreachable!("only commands with keys run under locks")
    };
    let start = out.len();
    let dirty = keys.effects.dirty;
    if keys.may_lack_keys()
        && spec.is_write()
        && let Some(absence) = keys.recall_for(spec, args, matches!(waiting, Waiting::InScript))
    {
        return refuse_absent(spec, absence, keys, waiting, out);
    }
    let mut cx = Cx::new(args, keys, out, &mut context.local.rng, waiting);
    let result = run(&mut cx);
    let (unfinished, replay) = (cx.unfinished, cx.replay);
    if let Some(again) = result.as_ref().err().and_then(Again::of) {
        assert!(keys.effects.dirty == dirty, "{} gives up although it has changed something", spec.full_name);
        out.truncate(start);
        keys.record_notes(false);
        if again != Again::Cold {
            keys.effects.guests.take_wanted();
        }
        return Some(Unfinished::Again(again));
    }
    let ticks = context.local.lap(context.ticks);
    let stats = keys.stats.ran(spec.id, ticks);
    if let Err(error) = result {
        // It may have noted values before.
        keys.effects.guests.take_wanted();
        stats.failed.add(1);
        out.truncate(start);
        keys.stats.count_error(error.code());
        out.error(&error.to_string());
    }
    if ticks >= context.report_ticks {
        tell(context, spec, args, ticks, keys.db, unfinished.is_some());
    }
    let is_as_is = replay == Replay::AsIs && spec.has(flag::WRITE | flag::MAY_REPLICATE);
    if keys.effects.dirty > dirty {
        if is_as_is && context.engine.feed.is_attached() {
            push(keys, args, raw);
        }
        if !spec.is_single_key {
            split::split_last(keys);
        }
    }
    if keys.has_notes {
        keys.end_command(spec, keys.effects.dirty > dirty);
    }
    unfinished
}

/// Ends a write that needs a key which only other regions have: it runs again later if it may wait, or gets an error.
#[cold]
fn refuse_absent(
    spec: &Spec,
    absence: Absence,
    keys: &mut Keys<'_>,
    waiting: Waiting,
    out: &mut Reply,
) -> Option<Unfinished> {
    keys.record_notes(false);
    if absence == Absence::Coming && matches!(waiting, Waiting::Allowed) {
        return Some(Unfinished::Again(Again::Paused(Slot::default())));
    }
    let error = absence.error();
    keys.stats.commands[spec.id].rejected.add(1);
    keys.stats.count_error(error.code());
    out.error(&error.to_string());
    None
}

/// Keeps in mind what a client has read that wants to be told when it changes. The slots are still locked.
#[cold]
pub(crate) fn remember(
    context: &mut ExecContext,
    session: &Session,
    keys: &mut Keys<'_>,
    spec: &Spec,
    args: Args,
) {
    if session.remembers_keys() && spec.has(flag::READONLY) {
        remember_keys(context, keys, spec, args);
    }
}

/// Keeps the keys of a command in mind.
pub(crate) fn remember_keys(context: &mut ExecContext, keys: &mut Keys<'_>, spec: &Spec, args: Args) {
    // What changed before was changed before the client read it.
    keys.tell_changes(context.host);
    let places = spec.key_positions(args).unwrap_or_default();
    context.host.remember(&mut places.iter().map(|place| args[*place]));
}

/// Tells the host of a command that was slow, or that a client monitors.
#[cold]
pub(crate) fn tell(
    context: &mut ExecContext,
    spec: &'static Spec,
    args: Args,
    ticks: u64,
    db: u16,
    is_waiting: bool,
) {
    let ran = Ran { spec, args, ticks, db, is_script: context.is_script, is_waiting };
    context.host.ran(&ran);
}

/// Replays a command as it came.
fn push(keys: &mut Keys<'_>, args: Args, raw: Option<&[u8]>) {
    match raw {
        Some(bytes) => match keys.shared(bytes) {
            None => keys.unit.push_raw(keys.db, bytes),
            Some(command) => keys.unit.push_shared(keys.db, command),
        },
        None => keys.unit.push(keys.db, args),
    }
}
