//! Execution: a batch's memory is asked for ahead, then its commands run in order, connection by connection.

use super::batch::{ArgList, Batch, Group, Item};
use super::connection::{Connection, Phase, TURN_REPLY_BYTES};
use super::host::NodeHost;
use super::long_commands::{self, Choice, LongCommands};
use super::reply::{output_limit, refuse_cut_read};
use super::sampler::Sampler;
use super::scripts::GateMode;
use super::staging::runs_beside_stage;
use super::{Core, Worker, lua_debugger};
use crate::acl::state::Renewed;
use crate::client::inbox::{ClientMessage, WorkerMessage};
use crate::client::registry::Door;
use crate::env::Env;
use crate::observe;
use crate::persist::state::Emptied;
use crate::shared::batch_state::BatchState;
use engine::execute::session::Face;
use engine::regions::{Errand, home};
use engine::spec::flag;
use engine::{Args, ExecContext, FastPath, Outcome, Session, Spec, execute};
use proto::resp::Reply;
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::GateInside;

/// A batch whose time is older than this after a wait for the global lock ends, so that no time to live is cut short. Choice: a worker can
/// lose its core for as long.
const WAIT_MAX: Duration = Duration::from_millis(10);

/// Being under the global lock, for a batch.
pub(super) struct Inside<'a> {
    gate: GateInside<'a>,
    /// The gate was left: what was true for the batch may be no more.
    has_left: bool,
    /// Another holds the global lock exclusively, and the rest of the batch queues for it.
    is_given_up: bool,
    /// Somebody has had the global lock exclusively, so the time in the [`BatchState`] may be old.
    has_waited: bool,
}

impl Inside<'_> {
    /// What was true for the command before is true for the next one.
    #[inline]
    fn is_steady(&self) -> bool {
        !self.has_left && self.gate.is_inside()
    }
}

/// How the next command stands to the gate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Entry {
    Inside,
    /// What was read for the batch is true no more: it runs in another.
    Outdated,
    /// Another has it closed.
    Outside,
}

/// Where a command begins that does not take the fast path.
#[derive(Clone, Copy)]
enum Way {
    /// In the batch. With `may_move` it goes to the side thread if it finds much to do.
    Here {
        may_move: bool,
    },
    /// On a stack of its own, from which it can move to another thread.
    Script,
    SideThread,
}

/// How far a batch has been got ready.
#[derive(Default)]
pub(super) struct Ahead {
    /// Something is to be done before the command at this place runs.
    next: usize,
    /// The memory of those before this place was asked for.
    prefetched: usize,
}

/// What the commands of a group came to.
#[derive(Default)]
pub(super) struct GroupResult {
    /// How many ran; the others are put off.
    pub ran: usize,
    /// How many of these are answered later.
    pub later: usize,
    /// Replies may show data.
    pub is_data: bool,
    /// They were no other commands than those of a fast path: the session is as it was.
    pub is_plain: bool,
}

/// Runs a command in the fast path, if it is one for it.
#[inline]
fn run_plain<'g, E: Env>(
    fast_path: &mut FastPath<'g>,
    context: &mut ExecContext<'g>,
    session: &mut Session,
    batch: &Batch<E>,
    item: &Item,
    out: &mut Reply,
) -> Option<Outcome> {
    if item.raw.len > long_commands::BYTES_MAX {
        return None;
    }
    let (spec, keys) = (item.spec?, batch.keys(item));
    let (buf, spans) = (batch.bytes(item.buffer), item.args(&batch.spans));
    let raw = item.raw.of(buf);
    let (two, three, four, many): ([&[u8]; 2], [&[u8]; 3], [&[u8]; 4], ArgList<'_>);
    // Without a loop where they are as many as nearly always.
    let args: Args = match spans {
        [a, b] => {
            two = [a.of(buf), b.of(buf)];
            &two
        }
        [a, b, c] => {
            three = [a.of(buf), b.of(buf), c.of(buf)];
            &three
        }
        [a, b, c, d] => {
            four = [a.of(buf), b.of(buf), c.of(buf), d.of(buf)];
            &four
        }
        spans if spans.len() > long_commands::ARGS_MAX => return None,
        _ => {
            many = batch.args(item);
            &many
        }
    };
    fast_path.run(context, session, spec, keys, args, raw, out)
}

/// Opens a fast path if the first of these commands may take it. That and closing it cost a fifth of a small command.
#[inline(always)] // the fast path is large, and would be copied
fn open<'g>(
    context: &mut ExecContext<'g>,
    session: &Session,
    items: &[Item],
    out: &mut Reply,
) -> Option<FastPath<'g>> {
    let spec = items.first()?.spec?;
    if spec.is_plain || spec.is_plain_of_many { FastPath::open(context, session, out) } else { None }
}

/// Closes a fast path if it is open.
#[inline]
fn close<'g>(fast_path: &mut Option<FastPath<'g>>, context: &mut ExecContext<'g>) {
    // It is large, and `take` would copy it in any case.
    if fast_path.is_some() {
        fast_path.take().expect("just seen").close(context);
    }
}

/// What a browser sends that a hostile page makes talk to us: Redis ends such connections too, lest the body of a
/// request be taken for commands.
fn is_cross_protocol(name: &[u8]) -> bool {
    [&b"post"[..], b"host:"].iter().any(|n| n.eq_ignore_ascii_case(name))
}

impl<E: Env> Worker<E> {
    /// Runs everything in the batch, and empties it: of parts of commands, too, which their connections have kept.
    pub fn run_batch(self: &Rc<Self>) {
        let Some(mut batch) = self.batch.take() else { return };
        if !batch.groups.is_empty() {
            self.run_commands(&mut batch);
        }
        if batch.items.len() > super::low_load::COMMANDS_MAX {
            self.low_load().interrupt();
        }
        self.ran.set(batch.items.len());
        batch.clear();
        *self.batch.borrow_mut() = Some(batch);
    }

    fn run_commands(self: &Rc<Self>, batch: &mut Batch<E>) {
        if !self.inbox.is_empty() {
            self.process_inbox();
        }
        self.shared.replication.arrivals.await_all();
        let cached = &mut *self.cached.borrow_mut();
        BatchState::with_cached(&self.shared, cached, |batch_state| {
            if batch_state.is_short_of_memory(&self.shared) {
                self.make_room(batch_state);
            }
            self.run_groups(batch_state, batch);
        });
        if !self.set_aside.borrow().is_empty() {
            self.process_inbox();
        }
    }

    /// Evicts before anything runs, whatever it is, as Redis does before each command. A client that tracks what went learns of
    /// it before the replies.
    #[cold]
    fn make_room(self: &Rc<Self>, batch_state: &BatchState) {
        {
            let mut gate = self.gate.borrow_mut();
            let Some(_inside) = gate.enter_soon() else { return };
            if batch_state.is_outdated(&self.shared.state) {
                return;
            }
            // Whether there is room is the business of each command that needs some.
            self.evict(batch_state);
        }
        self.process_inbox();
    }

    #[inline]
    fn run_groups(self: &Rc<Self>, batch_state: &BatchState, batch: &mut Batch<E>) {
        let mut groups = std::mem::take(&mut batch.groups);
        let mut ahead = Ahead::default();
        {
            let mut core = self.core.borrow_mut();
            batch_state.start_clocks(&self.shared, &mut core.local);
            self.begin_staging(&mut core);
            core.gathers_replies = groups.len() > 1;
            core.sampler.begin(self.shared.observe.samples.interval_max());
            let mut gate = self.gate.borrow_mut();
            let mut inside =
                Inside { gate: gate.stand_before(), has_left: true, is_given_up: false, has_waited: false };
            let poll_delay = &mut *self.poll_delay.borrow_mut();
            for group in &groups {
                poll_delay.count(&group.connection.last_seen);
                if inside.gate.give_way_soon() {
                    (inside.has_left, inside.has_waited) = (true, true);
                }
                let (core, inside, ahead) = (&mut core, &mut inside, &mut ahead);
                match batch_state.view.filter(|_| group.connection.is_routed()) {
                    Some(view) => self.run_routed(core, inside, batch, group, batch_state, view, ahead),
                    None => {
                        _ = self.run_group(core, inside, batch, group, group.items.end, batch_state, ahead)
                    }
                }
            }
            self.end_staging(&mut core, &groups);
            core.sampler.end(batch.items.len());
            poll_delay.turn_ends(groups.len(), batch_state.now.mono, batch_state.settings.rest, || {
                self.shared.env.all_busy_us()
            });
        }
        groups.clear();
        batch.groups = groups;
    }

    /// Runs commands of one client. `end`: where the last of its commands stands. False: not all have run, and the rest up to there is
    /// put off.
    pub(super) fn run_group(
        self: &Rc<Self>,
        core: &mut Core,
        inside: &mut Inside,
        batch: &Batch<E>,
        group: &Group<E>,
        end: usize,
        batch_state: &BatchState,
        ahead: &mut Ahead,
    ) -> bool {
        let connection = &group.connection;
        core.out.clear();
        if connection.session.borrow().users_epoch != batch_state.users_epoch {
            self.renew_user(connection);
        }
        let mut session = connection.session.borrow_mut();
        core.out.set_bytes_max(output_limit(&session, batch_state.settings).hard_bytes as usize);
        let (written, is_hop) = (session.written, session.face == Face::Hop);
        let looked_up = || self.stats().lookups() + self.scripts.with_keys.get();
        let looked_up_before = looked_up();
        let mut result = self.run_items(core, inside, batch, group, batch_state, &mut session, ahead);
        let is_touched = looked_up() != looked_up_before || session.written != written;
        if !is_touched && connection.client.door == Door::Sentinel {
            result.is_data = false;
        } else if !is_touched && (is_hop || result.ran < group.items.len()) {
            // A command that waits has shown nothing, so a change of roles need not end its connection.
            let ran = &batch.items[group.items.start..][..result.ran];
            result.is_data = ran.iter().any(|item| self.may_show_data(batch, item, is_hop));
        } else if !is_touched
            && (batch_state.status.is_short_of_copies
                || !batch_state.status.has_lease && batch_state.view.is_some())
            && has_only_refusals(&core.out.since(0))
        {
            result.is_data = false;
        } else if !result.is_plain && !is_touched && result.is_data {
            result.is_data = !self.asks_only_about_nodes(batch, &batch.items[group.items.clone()]);
        }
        result.is_data |= is_touched;
        drop(session);
        if result.ran > 0 && connection.is_ready() {
            self.postpone(connection, false);
        }
        let has_run_all = result.ran == group.items.len();
        if !has_run_all {
            self.put_off(connection, batch, group.items.start + result.ran..end);
        }
        self.reply(core, connection, batch_state, written, &result);
        if !result.is_plain {
            self.limit_transaction(connection);
        }
        has_run_all
    }

    /// For a command that has looked up no key, as a search and a transaction of DBSIZE do not.
    fn may_show_data(&self, batch: &Batch<E>, item: &Item, is_hop: bool) -> bool {
        let spec = item.spec.or_else(|| self.shared.engine.table.resolve(&batch.args(item)).ok());
        spec.is_none_or(|spec| !spec.has(flag::STALE) || is_hop && spec.has(flag::SCATTERED | flag::LONG))
    }

    /// Clients and monitors ask for the topology when a node has failed. The reply shows no data, so it neither waits for in-sync
    /// replicas nor is dropped when the lease ends. Other subcommands, such as CLUSTER COUNTKEYSINSLOT, may show data.
    /// PING must not wait either: an in-sync replica sends it before it can follow a new primary.
    #[inline(never)]
    fn asks_only_about_nodes(&self, batch: &Batch<E>, items: &[Item]) -> bool {
        const NAMES: [&str; 5] =
            ["cluster|info", "cluster|myid", "cluster|nodes", "cluster|shards", "cluster|slots"];
        let resolve = |item| self.shared.engine.table.resolve(&batch.args(item));
        items.iter().all(|item| match item.spec {
            Some(spec) => {
                spec.has(flag::STALE) || spec.full_name == "ping" && item.args(&batch.spans).len() == 1
            }
            None => resolve(item).is_ok_and(|spec| NAMES.contains(&&*spec.full_name)),
        })
    }

    fn run_items(
        self: &Rc<Self>,
        core: &mut Core,
        inside: &mut Inside,
        batch: &Batch<E>,
        group: &Group<E>,
        batch_state: &BatchState,
        session: &mut Session,
        ahead: &mut Ahead,
    ) -> GroupResult {
        let connection = &group.connection;
        let Core { local, out, sampler, .. } = core;
        let mut host = self.host(connection, batch_state, false);
        let mut context = batch_state.exec_context(&self.shared, self.stats(), local, &mut host, None);
        // Clients with a fast path have nothing about them that could not go elsewhere.
        context.may_move = self.shared.env.moves_long_commands();
        let mut result = GroupResult { is_plain: true, ..GroupResult::default() };
        let (mut ran_plain, mut is_ready) = (None, connection.is_ready());
        let mut large_bytes = batch_state.large_bytes;
        let mut takes_pushes = session.takes_pushes();
        if takes_pushes {
            self.add_pushes(connection, session, out, 0);
        }
        let mut fast_path = open(&mut context, session, &batch.items[group.items.clone()], out);
        for place in group.items.clone() {
            // Clients may write a whole pipeline before they read: all of it is served, a part at a time.
            if out.len() > TURN_REPLY_BYTES || !is_ready {
                break;
            }
            if place >= ahead.next {
                let is_sampled = self.get_ready(batch, (place, session.db), batch_state, sampler, ahead);
                // The engine then tells of the command as of one that is slow, and it counts as one that is large.
                context.report_ticks = if is_sampled { 0 } else { self.shared.observe.report_ticks() };
                large_bytes = if is_sampled { 0 } else { batch_state.large_bytes };
            }
            let (item, before) = (&batch.items[place], out.len());
            // Commands that a stale replica answers show no data, unless they look up keys after all.
            result.is_data |= item.spec.is_none_or(|s| !s.has(flag::STALE));
            let entry = if inside.is_steady() {
                Entry::Inside
            } else {
                let entry = self.enter(inside, batch_state);
                fast_path.iter_mut().for_each(FastPath::look_again);
                entry
            };
            let plain = match &mut fast_path {
                Some(fast_path) if entry == Entry::Inside => {
                    run_plain(fast_path, &mut context, session, batch, item, out)
                }
                _ => None,
            };
            let mut outcome = plain.unwrap_or(Outcome::Elsewhere);
            // The fast path can neither hand a command to another thread nor take the global lock exclusively.
            if matches!(outcome, Outcome::Elsewhere | Outcome::NeedsGate) {
                ran_plain = None;
                result.is_plain = false;
                close(&mut fast_path, &mut context);
                let inside = (&mut *inside, entry);
                outcome =
                    self.run_item(&mut context, session, inside, connection, batch, item, batch_state, out);
                if !matches!(outcome, Outcome::Busy(_)) {
                    session.leave_lock_queue();
                }
                takes_pushes |= session.takes_pushes();
                fast_path = open(&mut context, session, &batch.items[place + 1..group.items.end], out);
                is_ready = connection.is_ready();
            } else {
                ran_plain = item.spec;
            }
            if out.is_cut()
                && let Some(spec) = item.spec
            {
                refuse_cut_read(session, spec, out, before);
            }
            let bytes = (item.raw.len as usize, out.total_len_since(before));
            if bytes.0.max(bytes.1) >= large_bytes {
                self.note_sizes(connection, &batch.args(item), bytes, &outcome, batch_state);
            }
            result.ran += 1;
            let mut outcome = match outcome {
                Outcome::Done if !takes_pushes => continue,
                outcome => outcome,
            };
            result.is_plain &= matches!(outcome, Outcome::Done);
            if matches!(outcome, Outcome::Cold) {
                close(&mut fast_path, &mut context);
                let rest = Group { connection: connection.clone(), items: place..group.items.end };
                if !self.fetch_values(&mut context, batch, &rest, session, result.ran == 1) {
                    outcome = self.run_reading(&mut context, session, inside, batch, &rest, batch_state, out);
                }
            }
            if let Some(errand) = connection.errand.take() {
                close(&mut fast_path, &mut context);
                let added = self.send_home(
                    &mut context,
                    session,
                    connection,
                    *errand,
                    batch,
                    place + 1..group.items.end,
                );
                (result.ran, result.later) = (result.ran + added, result.later + added);
            }
            if takes_pushes && matches!(outcome, Outcome::Done) {
                self.add_pushes(connection, session, out, before);
                continue;
            }
            if let (Outcome::Blocked(waiter), Some(_)) = (&outcome, session.next_shared_wait) {
                self.begin_shared_wait(connection, session, waiter.clone(), out);
                continue;
            }
            self.keep(connection, session, item, outcome, batch_state, &mut result);
            is_ready = connection.is_ready();
        }
        fast_path.into_iter().for_each(|fast_path| fast_path.close(&mut context));
        if let Some(spec) = ran_plain {
            connection.client.command.store(spec.id + 1, Ordering::Relaxed);
        }
        result
    }

    /// Sends a command to its home region, with those of the `next` that can go along. Returns how many do.
    #[cold]
    fn send_home(
        &self,
        context: &mut ExecContext,
        session: &Session,
        connection: &Connection<E>,
        mut errand: Errand,
        batch: &Batch<E>,
        next: Range<usize>,
    ) -> usize {
        let goes_along = |item: &&Item| {
            let args = &*batch.args(item);
            !item.is_error
                && self
                    .shared
                    .engine
                    .table
                    .resolve(args)
                    .is_ok_and(|spec| errand.add(context, session, spec, args))
        };
        let added = batch.items[next].iter().take_while(goes_along).count();
        self.send_errand(connection, session, errand);
        added
    }

    /// Does what is due before the command at `place`, and says whether it is one to look at for HOTKEYS. The commands behind it
    /// most likely use the same database.
    #[inline]
    fn get_ready(
        &self,
        batch: &Batch<E>,
        (place, db): (usize, u16),
        batch_state: &BatchState,
        sampler: &mut Sampler,
        ahead: &mut Ahead,
    ) -> bool {
        if place >= ahead.prefetched {
            let (keyspace, regions) = (&self.shared.engine.keyspace, &self.shared.regions.data);
            ahead.prefetched = match regions.is_on() {
                true => batch.prefetch_in_region(keyspace, regions, db, place),
                false => batch.prefetch(keyspace, db, place),
            };
        }
        if place < sampler.next() {
            ahead.next = ahead.prefetched.min(sampler.next());
            return false;
        }
        self.sample.borrow_mut().begin(sampler.take(place, batch_state.now.mono));
        ahead.next = place + 1;
        true
    }

    /// Keeps a connection whose command has no reply yet, or whose last it was.
    fn keep(
        &self,
        connection: &Rc<Connection<E>>,
        session: &Session,
        item: &Item,
        outcome: Outcome,
        batch_state: &BatchState,
        result: &mut GroupResult,
    ) {
        if connection.has_values.get() && !outcome.is_to_run_again() {
            // It may wait for long.
            self.postpone(connection, false);
        }
        match outcome {
            Outcome::Done => {}
            // Its values are on their way.
            Outcome::Cold => result.ran -= 1,
            // Nothing was done, so the command starts over.
            Outcome::Busy(_) | Outcome::NeedsGate | Outcome::Elsewhere => {
                if !connection.has_values.get() {
                    self.postpone(connection, batch_state.status.is_paused);
                }
                if !connection.park(session) {
                    if session.ticket.has_just_starved() {
                        self.retry.take();
                    }
                    self.parked.borrow_mut().push(connection.clone());
                }
                result.ran -= 1;
            }
            Outcome::Blocked(waiter) => self.block(connection, waiter),
            // The answer comes through the inbox, which this thread opens later.
            Outcome::Later => {
                connection.set_phase(Phase::Waiting);
                let is_blocked = item.spec.is_some_and(|s| s.has(flag::WAITS));
                self.postpone(connection, is_blocked);
                result.later += 1;
            }
            Outcome::Close => connection.set_phase(Phase::Closing),
        }
    }

    fn host<'a>(
        &'a self,
        connection: &'a Rc<Connection<E>>,
        batch_state: &'a BatchState<'a>,
        is_exclusive: bool,
    ) -> NodeHost<'a, E> {
        NodeHost {
            connection: Some(connection),
            is_exclusive,
            sample: Some(&self.sample),
            ..NodeHost::new(&self.functions, &self.shared, &connection.client, batch_state)
        }
    }

    /// Goes under the global lock, where it is not, and looks whether the batch's state still holds.
    fn enter(&self, inside: &mut Inside, batch_state: &BatchState) -> Entry {
        inside.is_given_up = inside.is_given_up || !inside.gate.return_soon();
        if inside.is_given_up {
            return Entry::Outside;
        }
        let is_old = inside.has_waited && self.shared.env.now().mono.since(batch_state.now.mono) > WAIT_MAX;
        if is_old || batch_state.is_outdated(&self.shared.state) {
            return Entry::Outdated;
        }
        inside.has_left = false;
        Entry::Inside
    }

    /// Runs any command.
    fn run_item(
        self: &Rc<Self>,
        context: &mut ExecContext,
        session: &mut Session,
        (inside, entry): (&mut Inside, Entry),
        connection: &Rc<Connection<E>>,
        batch: &Batch<E>,
        item: &Item,
        batch_state: &BatchState,
        out: &mut Reply,
    ) -> Outcome {
        let args = &*batch.args(item);
        if item.is_error {
            out.error(&format!("ERR {}", String::from_utf8_lossy(args[0])));
            return Outcome::Close;
        }
        let engine = &self.shared.engine;
        let resolved = match item.spec {
            _ if connection.client.door == Door::Sentinel => {
                if batch_state
                    .view
                    .is_some_and(|view| self.shared.sentinel.is_switching(view, batch_state.now.mono))
                {
                    return Outcome::again_later();
                }
                self.shared.sentinel.table.resolve(args)
            }
            Some(spec) => Ok(spec),
            None => engine.table.resolve(args),
        };
        if resolved.is_err() && is_cross_protocol(args[0]) {
            tracing::warn!(client = connection.id, peer = %connection.client.peer, "closed: the client has sent an HTTP request");
            connection.close(false);
            return Outcome::Done;
        }
        if let Ok(spec) = &resolved {
            connection.client.command.store(spec.id + 1, Ordering::Relaxed);
            if context.local.staging.is_used() && !runs_beside_stage(spec) {
                self.commit_staged(session);
            }
        }
        match entry {
            Entry::Inside => {}
            Entry::Outdated => return Outcome::again_later(),
            Entry::Outside if !engine.keyspace.gate().is_held() || self.shared.busy_script().is_none() => {
                self.shared.queue_at_gate(&mut session.ticket);
                return Outcome::again_later();
            }
            Entry::Outside if resolved.as_ref().is_ok_and(|spec| spec.runs_outside_the_gate()) => {
                if batch_state.is_outdated(&self.shared.state) {
                    return Outcome::again_later();
                }
            }
            Entry::Outside => {
                self.drop_job(connection.id);
                if let Ok(spec) = resolved {
                    execute::implicit::prepare_for_busy(session, spec, args);
                }
                return self.shared.refuse_or_wait(context, session, &resolved, out);
            }
        }
        let Ok(spec) = resolved else { return execute(context, session, &resolved, args, None, out) };
        // A command for a home region is only sent there. While all get BUSY, nothing is queued behind the slow script.
        let must_stay =
            batch_state.status.is_busy || home::is_for_home(engine, context.settings, session, spec, args);
        let parts = (batch.raw(item), item.args(&batch.spans), item.raw.start);
        if !must_stay
            && let Some(outcome) = lua_debugger::intercept(self, connection, spec, args, parts, session, out)
        {
            return outcome;
        }
        let way = if must_stay {
            Way::Here { may_move: false }
        } else {
            self.way_of(spec, args, item, session, batch_state)
        };
        let command = (batch, item, batch_state);
        let mut outcome = match way {
            Way::SideThread => Outcome::Elsewhere,
            Way::Script => {
                self.run_script(context, session, connection, (spec, GateMode::Shared), command, out)
            }
            Way::Here { may_move } => {
                let of_batch = std::mem::replace(&mut context.may_move, may_move);
                context.first_key = batch.keys(item).first().copied();
                let outcome = if spec.has(flag::DETACHES) {
                    self.run_detaching(context, session, connection, (spec, args), (batch, item), out)
                } else {
                    execute(context, session, &resolved, args, Some(parts.0), out)
                };
                (context.may_move, context.first_key) = (of_batch, None);
                outcome
            }
        };
        if matches!(outcome, Outcome::NeedsGate) {
            (inside.has_left, inside.has_waited) = (true, true);
            inside.gate.leave();
            self.commit_staged(session);
            outcome = match way {
                Way::Script => {
                    self.run_script(context, session, connection, (spec, GateMode::Exclusive), command, out)
                }
                _ => self.run_alone(context, session, connection, spec, command, out),
            };
        }
        match outcome {
            Outcome::Elsewhere => self.send_long_command(connection, spec, (batch, item), session, out),
            outcome => outcome,
        }
    }

    fn way_of(&self, spec: &Spec, args: Args, item: &Item, session: &Session, state: &BatchState) -> Way {
        let long_commands = self.long_commands.borrow();
        if !LongCommands::may_leave(&self.shared, spec, session) || long_commands.is_refused(state.now.mono) {
            return Way::Here { may_move: false };
        }
        let is_large = LongCommands::is_large(spec, args, item.raw.len, session);
        let is_aside = || matches!(long_commands.choose(&self.shared, spec, args, session), Choice::Aside);
        let leaves = if spec.has(flag::LONG) { !spec.has(flag::DETACHES) && is_aside() } else { is_large };
        match leaves {
            true if spec.has(flag::SCRIPT) && !is_large => Way::Script,
            true => Way::SideThread,
            false => Way::Here { may_move: true },
        }
    }

    /// Runs the first command of a group, which reads what it needs from the disk while the others wait.
    #[cold]
    fn run_reading(
        self: &Rc<Self>,
        context: &mut ExecContext,
        session: &mut Session,
        inside: &mut Inside,
        batch: &Batch<E>,
        group: &Group<E>,
        batch_state: &BatchState,
        out: &mut Reply,
    ) -> Outcome {
        let (entry, item) = (self.enter(inside, batch_state), &batch.items[group.items.start]);
        let (inside, connection) = ((inside, entry), &group.connection);
        context.local.effects.guests.gives_up = false;
        let outcome = self.run_item(context, session, inside, connection, batch, item, batch_state, out);
        context.local.effects.guests.gives_up = true;
        outcome
    }

    /// Runs a command under the exclusive global lock.
    fn run_alone(
        self: &Rc<Self>,
        context: &mut ExecContext,
        session: &mut Session,
        connection: &Rc<Connection<E>>,
        spec: &'static Spec,
        (batch, item, batch_state): (&Batch<E>, &Item, &BatchState),
        out: &mut Reply,
    ) -> Outcome {
        let Some(closed) = batch_state.lock_exclusively(&self.shared, session) else {
            return self.shared.refuse_or_wait(context, session, &Ok(spec), out);
        };
        let start = out.len();
        let mut host = self.host(connection, batch_state, true);
        let mut alone =
            batch_state.exec_context(&self.shared, self.stats(), context.local, &mut host, Some(&closed));
        let outcome = execute(&mut alone, session, &Ok(spec), &batch.args(item), Some(batch.raw(item)), out);
        context.report_ticks = alone.report_ticks;
        drop(closed);
        match host.emptied.take() {
            Some(emptied) if !batch_state.has_lost_lease(&self.shared) => {
                self.answer_when_saved(connection, emptied, out.split_off(start), session.written);
                Outcome::Later
            }
            _ => outcome,
        }
    }

    /// Holds a reply back until the disk has what it says.
    #[cold]
    pub(super) fn answer_when_saved(
        &self,
        connection: &Connection<E>,
        emptied: Emptied,
        reply: Vec<u8>,
        written: u64,
    ) {
        let (inbox, client) = (self.inbox.clone(), connection.id);
        self.shared.persist.after_saving(Some(emptied), move || {
            inbox.post(WorkerMessage::Client(client, ClientMessage::Reply { bytes: reply, written }))
        });
    }

    /// Counts a connection among those that wait while it is paused.
    pub(crate) fn postpone(&self, connection: &Connection<E>, is_paused: bool) {
        let was_paused = connection.is_postponed.replace(is_paused);
        match (was_paused, is_paused) {
            (false, true) => self.shared.counters.blocked.fetch_add(1, Ordering::Relaxed),
            (true, false) if connection.has_values.get() => {
                self.let_values_go(connection);
                0
            }
            (true, false) => self.shared.counters.blocked.fetch_sub(1, Ordering::Relaxed),
            _ => 0,
        };
    }

    /// A command whose request or reply is long, or that is looked at for HOTKEYS.
    #[cold]
    fn note_sizes(
        &self,
        of: &Connection<E>,
        args: Args,
        bytes: (usize, usize),
        outcome: &Outcome,
        state: &BatchState,
    ) {
        if outcome.is_to_run_again() || of.is_long_command.get() {
            // It is noted when it has run.
            return drop(self.sample.take());
        }
        observe::note_sizes(
            &self.shared,
            &of.client,
            args,
            bytes,
            &mut self.sample.borrow_mut(),
            state.now.mono,
        );
    }

    /// Users have changed: the connection's own may have other rights now, or be gone.
    #[cold]
    pub(super) fn renew_user(&self, connection: &Rc<Connection<E>>) {
        if let Renewed::Gone = self.shared.users.renew(&mut connection.session.borrow_mut()) {
            connection.close(false);
        }
    }

    /// A client that waits for keys which its user may not use any more runs its command again, to be told so.
    pub(super) fn recheck_waiting(self: &Rc<Self>) {
        self.refuse_shared_waits(|link, waiter| {
            self.renew_user(link);
            !waiter.is_allowed_to(&link.session.borrow())
        });
        let connections: Vec<_> = self.connections.borrow().values().cloned().collect();
        for connection in connections {
            if connection.client.waits_away.load(Ordering::Relaxed) {
                self.renew_user(&connection);
                if connection.denial_of_wait().is_some() {
                    self.unblock_away(&connection, true);
                }
            }
            let Some(waiter) = connection.waiter() else { continue };
            self.renew_user(&connection);
            if !waiter.is_allowed_to(&connection.session.borrow()) {
                self.run_again(&connection);
            }
        }
    }

    /// Commands that could not run yet go back to the connection, before what it read later.
    pub(super) fn put_off(&self, connection: &Rc<Connection<E>>, batch: &Batch<E>, items: Range<usize>) {
        if items.is_empty() || matches!(connection.phase(), Phase::Closing | Phase::Closed) {
            return;
        }
        let rest_bytes = connection.input.borrow().len();
        connection.put_back(batch.copy_raw(items, rest_bytes));
    }
}

/// Such replies show no data, so they need not wait for a replica that is silent (D14, D26).
#[cold]
fn has_only_refusals(replies: &[u8]) -> bool {
    let is_refusal = |line: &[u8]| {
        [&b"-NOREPLICAS "[..], b"-CLUSTERDOWN ", b"-MOVED "].iter().any(|code| line.starts_with(code))
    };
    !replies.is_empty() && replies.split_inclusive(|byte| *byte == b'\n').all(is_refusal)
}
