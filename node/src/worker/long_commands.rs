//! Long commands: those that may take long run on a thread beside the worker that serves their client, so that they make
//! no client wait. Some always may (flag LONG); others find out how much they are about to look at ([`engine::keys::SizeLimit`]),
//! or have very many arguments.
//!
//! A worker takes one side thread from the pool, and returns it after some seconds without work. It executes as the worker does, with an interpreter
//! and a way through the gate of its own, and sends back what the worker needs to answer. Meanwhile the connection waits
//! as for any reply that another thread makes. The side thread steps back behind the worker where both share a core, but
//! not so far that it starves: it may hold what the worker's clients wait for.
//!
//! A long command reserves its keys ([`storage::Reservation`]), so clients that use other keys of its slots go on as well.
//!
//! Scripts begin on their worker ([`super::scripts`]). They come here when that cannot take them.
//!
//! Invariant: what holds for commands of a worker holds here: the role is looked at under the global lock, the lease after
//! the command, and a reply waits for what its unit waits for.
//! Invariant: a client has at most one long command, so that its replies keep their order and the queue is bounded.

pub use crate::client::inbox::Done;

use super::cold_values::GIVEN_UP_MAX;
use super::connection::{Connection, Phase};
use super::host::{HostFns, NodeHost};
use super::{LONG_REPLY_BYTES, Worker};
use crate::client::inbox::{PendingReply, WorkerMessage};
use crate::client::registry::Client;
use crate::cold::reads::HeldValues;
use crate::env::Env;
use crate::observe::samples::Sample;
use crate::shared::Shared;
use crate::shared::batch_state::BatchState;
use crossbeam::queue::SegQueue;
use engine::keys::budget::IsAbandoned;
use engine::script::LastRun;
use engine::spec::{FlowCommand, Handler, flag};
use engine::stats::Stats;
use engine::{Args, ExecContext, Local, Outcome, Ran, Session, Spec, YieldPoint, execute};
use proto::resp::{Reply, Span};
use proto::{Mono, SharedBytes};
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::GateReader;
use tokio::sync::Notify;

/// Between two attempts when all long commands wait for slots or for the gate.
const PAUSE: Duration = Duration::from_millis(1);
/// Arguments of a command that runs in line: some hundred microseconds for those that cost most.
pub const ARGS_MAX: usize = 2048;
/// Bytes of such a command: some hundred microseconds of copying.
pub const BYTES_MAX: u32 = 1 << 20;

/// A command on its way to the side thread.
pub struct LongCommand {
    pub client: Arc<Client>,
    pub spec: &'static Spec,
    pub raw: SharedBytes,
    /// Its arguments in `raw`.
    pub spans: Vec<Span>,
    pub session: Session,
    /// It waits for a pause to end, and its client is counted as blocked.
    pub is_postponed: bool,
}

/// Long commands that wait for the side thread. Its worker takes back those that would wait for a slow script.
#[derive(Default)]
struct Orders {
    queue: SegQueue<Box<LongCommand>>,
    bell: Notify,
    /// The worker needs the thread no more.
    is_closed: AtomicBool,
}

/// Where a long command runs.
pub enum Choice {
    /// On its worker. The number is never there.
    InLine(Option<u64>),
    /// On the side thread.
    Aside,
}

/// A worker's side of the long commands.
#[derive(Default)]
pub struct LongCommands {
    side: Option<Arc<Orders>>,
    /// Sent and not come back.
    underway: usize,
    refused_at: Option<Mono>,
    /// Rounds of background work since the last one was sent.
    idle_rounds: u32,
}

impl Drop for LongCommands {
    fn drop(&mut self) {
        self.return_side();
    }
}

impl LongCommands {
    /// Whether a command of this client may run on the side thread.
    pub fn may_leave<E: Env>(shared: &Shared<E>, spec: &Spec, session: &Session) -> bool {
        let is_flow = matches!(spec.command.run, Handler::Flow(_));
        let answers = is_flow || spec.has(flag::LONG) || matches!(spec.command.run, Handler::Keys(_));
        // What is queued for a transaction is not run.
        let may_leave =
            session.multi.as_ref().is_none_or(|multi| spec.has(flag::NOT_QUEUED) && multi.may_run_aside());
        shared.env.moves_long_commands()
            && session.is_authenticated()
            && may_leave
            && answers
            && !spec.has(flag::BLOCKING)
            && !(spec.has(flag::SHARED) && shared.status(shared.env.now().mono).sharing.decides(spec))
            && !session.is_primary_link
            && session.importing.is_none()
            && (!session.is_subscribed() || session.is_resp3)
    }

    /// Whether it is known before a command runs that it has much to do. `bytes`: of the command as it came.
    pub fn is_large(spec: &Spec, args: Args, bytes: u32, session: &Session) -> bool {
        let ends_transaction = matches!(
            spec.command.run,
            Handler::Flow(FlowCommand::Exec | FlowCommand::Discard | FlowCommand::Unwatch)
        );
        args.len() > ARGS_MAX || bytes > BYTES_MAX || ends_transaction && session.has_long_transaction()
    }

    /// Where a command with the flag LONG runs.
    pub fn choose<E: Env>(&self, shared: &Shared<E>, spec: &Spec, args: Args, session: &Session) -> Choice {
        if !LongCommands::may_leave(shared, spec, session)
            || self.refused_at.is_some() && self.is_refused(shared.env.now().mono)
        {
            return Choice::InLine(None);
        }
        if matches!(spec.command.run, Handler::Flow(_)) && !session.has_long_transaction() {
            return Choice::InLine(None);
        }
        if spec.has(flag::OFTEN_SHORT) && args.len() <= ARGS_MAX {
            return Choice::InLine(None);
        }
        if spec.full_name == "acl|list" && shared.users.are_few() {
            return Choice::InLine(None);
        }
        Choice::Aside
    }

    // For programs that use this crate as a library. Where a script runs does not depend on its earlier runs.
    pub fn clock_us<E: Env>(&self, shared: &Shared<E>, _script: u64) -> u64 {
        shared.env.now().mono.0
    }
    pub fn judge(&mut self, _script: u64, _us: u64, _last: LastRun) {}

    /// Starts the side thread unless it runs. False: the system refuses it.
    fn has_side<E: Env>(&mut self, worker: &Worker<E>) -> bool {
        let Worker { shared, functions, index, .. } = worker;
        if self.side.is_none() {
            let orders = Arc::<Orders>::default();
            let (shared_, functions, orders_) = (shared.clone(), functions.clone(), orders.clone());
            let index = *index;
            let main = move || -> Pin<Box<dyn Future<Output = ()>>> {
                Box::pin(async move { Side::new(shared_, functions, index).run(orders_).await })
            };
            match shared.pool.take(&shared.env) {
                Ok(thread) => {
                    thread.run(Box::new(main));
                    self.side = Some(orders);
                }
                Err(_) => self.refused_at = Some(shared.env.now().mono),
            }
        }
        self.side.is_some()
    }

    fn return_side(&mut self) {
        if let Some(side) = self.side.take() {
            side.is_closed.store(true, Ordering::Release);
            side.bell.notify_one();
        }
    }

    /// A round of background work. Returns whether a command is under way.
    pub(super) fn count_round(&mut self) -> bool {
        /// Choice: seconds, so that the thread seldom has to make an interpreter and compile scripts again.
        const IDLE_ROUNDS_MAX: u32 = 50;
        self.idle_rounds = if self.underway > 0 { 0 } else { self.idle_rounds.saturating_add(1) };
        if self.idle_rounds > IDLE_ROUNDS_MAX {
            self.return_side();
        }
        self.underway > 0
    }

    /// The system has just refused the side thread.
    pub fn is_refused(&self, now: Mono) -> bool {
        const AGAIN: Duration = Duration::from_secs(10);
        self.refused_at.is_some_and(|at| now.since(at) < AGAIN)
    }

    /// The side thread must have been started.
    pub fn send<E: Env>(&mut self, worker: &Worker<E>, long_command: LongCommand) {
        assert!(self.has_side(worker), "the side thread runs");
        let side = self.side.as_ref().expect("just seen");
        // The long commands of other workers' clients are not to queue behind it.
        worker.low_load().interrupt();
        side.queue.push(Box::new(long_command));
        side.bell.notify_one();
        (self.underway, self.idle_rounds) = (self.underway + 1, 0);
    }

    /// Takes back what the side thread has not taken up.
    fn take_back(&mut self) -> Vec<LongCommand> {
        let side = self.side.iter();
        let taken: Vec<_> =
            side.flat_map(|side| std::iter::from_fn(|| side.queue.pop().map(|e| *e))).collect();
        self.underway -= taken.len();
        taken
    }
}

/// What to do when a command holds the global lock for long: say so if it is a slow script, else come
/// again.
pub fn gate_is_held<E: Env>(
    shared: &Shared<E>,
    context: &mut ExecContext,
    session: &mut Session,
    resolved: &Result<&'static Spec, engine::Error>,
    out: &mut Reply,
) -> Outcome {
    let of_batch = std::mem::replace(&mut context.now, shared.env.now());
    let is_refused = engine::refuse_busy(context, session, resolved, out);
    context.now = of_batch;
    match is_refused {
        true if resolved.as_ref().is_ok_and(|spec| spec.has(flag::ENDS_IF_REFUSED)) => Outcome::Close,
        true => Outcome::Done,
        false => Outcome::again_later(),
    }
}

/// Answers BUSY if a slow script runs.
fn tell_busy<E: Env>(shared: &Shared<E>, stats: &Stats, out: &mut Reply) -> bool {
    let busy = shared.busy_script();
    if let Some(error) = &busy {
        stats.count_error(error.code());
        out.error(&error.to_string());
    }
    busy.is_some()
}

/// When a command may stop early. Transactions and scripts may not: they are carried out whole.
fn is_abandoned<E: Env>(shared: &Arc<Shared<E>>, long_command: &LongCommand) -> Option<IsAbandoned> {
    matches!(long_command.spec.command.run, Handler::Keys(_))
        .then(|| abandonment(shared, &long_command.client, long_command.spec.has(flag::READONLY)))
}

/// For a command that begins now. `needs_reader`: it also stops if its client may not read the reply.
pub(super) fn abandonment<E: Env>(
    shared: &Arc<Shared<E>>,
    client: &Arc<Client>,
    needs_reader: bool,
) -> IsAbandoned {
    /// A client that has closed its side may still read, as `nc` does. It gets the answer to a read that takes no longer than this.
    const HUNG_UP: Duration = Duration::from_secs(1);
    let (shared, client) = (shared.clone(), client.clone());
    let begun = shared.env.now().mono;
    Arc::new(move || {
        client.is_gone.load(Ordering::Relaxed)
            || shared.state.is_shutting_down.load(Ordering::Relaxed)
            || needs_reader
                && client.has_hung_up.load(Ordering::Relaxed)
                && shared.env.now().mono.since(begun) > HUNG_UP
    })
}

/// The side thread.
struct Side<E: Env> {
    shared: Arc<Shared<E>>,
    functions: HostFns<E>,
    worker: usize,
    local: Local,
    gate: GateReader,
}

impl<E: Env> Drop for Side<E> {
    fn drop(&mut self) {
        self.local.scripts.end(&self.shared.engine.scripts);
    }
}

impl<E: Env> Side<E> {
    fn new(shared: Arc<Shared<E>>, functions: HostFns<E>, worker: usize) -> Side<E> {
        let mailbox = shared.inboxes[worker].clone();
        let mut local = Local::new(shared.env.rand(), mailbox);
        local.effects.guests.gives_up = shared.engine.keyspace.tier().is_some();
        local.effects.graphs.shared = Some(shared.graphs.clone());
        local.reserves_keys = true;
        let gate = shared.engine.keyspace.gate().register_patient();
        Side { shared, functions, worker, local, gate }
    }

    /// Works until the worker needs it no more.
    async fn run(mut self, orders: Arc<Orders>) {
        // Those that have to wait for a slot or for the gate.
        let mut waiting: VecDeque<Box<LongCommand>> = VecDeque::new();
        loop {
            let is_closed = orders.is_closed.load(Ordering::Acquire);
            if waiting.is_empty() && orders.queue.is_empty() {
                if is_closed {
                    return;
                }
                orders.bell.notified().await;
            }
            let mut has_run = false;
            for left in (0..=waiting.len()).rev() {
                let next = if left > 0 { waiting.pop_front() } else { orders.queue.pop() };
                let Some(mut long_command) = next else { break };
                let mut done = self.attempt(&mut long_command);
                if done.is_none() && self.local.effects.guests.lacks_any() {
                    done = self.attempt_with_values(&mut long_command).await;
                }
                self.postpone(&mut long_command, done.is_none());
                match done {
                    Some(done) => {
                        has_run = true;
                        // Who has the reply changes a value that this alone may still refer to.
                        drop(long_command);
                        self.post(done);
                    }
                    None => waiting.push_back(long_command),
                }
            }
            if !has_run && !waiting.is_empty() {
                if is_closed {
                    return;
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Brings the worker what it needs to answer, as soon as the disk has what the reply says.
    fn post(&self, mut done: Done) {
        let (inbox, emptied) = (self.shared.inboxes[self.worker].clone(), done.emptied.take());
        self.shared
            .persist
            .after_saving(emptied, move || inbox.post(WorkerMessage::LongCommand(Box::new(done))));
    }

    /// Counts a client among those that wait while its long command is paused.
    fn postpone(&self, long_command: &mut LongCommand, is_waiting: bool) {
        let shared = &self.shared;
        let is_paused = is_waiting && shared.pause.holds_writes(shared.env.now().mono);
        match (std::mem::replace(&mut long_command.is_postponed, is_paused), is_paused) {
            (false, true) => shared.counters.blocked.fetch_add(1, Ordering::Relaxed),
            (true, false) => shared.counters.blocked.fetch_sub(1, Ordering::Relaxed),
            _ => 0,
        };
    }

    /// Runs a long command; `None`: it has to wait, and nothing was done.
    fn attempt(&mut self, long_command: &mut LongCommand) -> Option<Done> {
        let mut session = long_command.session.lend();
        long_command.session.hand_over(&mut session);
        let mut done = self.attempt_as(long_command, session);
        if !done.has_ended {
            done.session.hand_over(&mut long_command.session);
        }
        done.has_ended.then_some(done)
    }

    /// As [`Side::attempt`], when the values were read for which the command gave up.
    async fn attempt_with_values(&mut self, long_command: &mut LongCommand) -> Option<Done> {
        let (readers, mut done) = (&self.shared.clone().cold.readers, None);
        let (mut held, mut given_up) = (HeldValues::default(), 0);
        while done.is_none() && self.local.effects.guests.lacks_any() {
            readers.fetch_wanted(&mut self.local.effects.guests, &mut held).await;
            // What it finds out by and by it reads where it runs.
            given_up += 1;
            self.local.effects.guests.gives_up = given_up < GIVEN_UP_MAX;
            done = self.attempt(long_command);
            self.local.effects.guests.gives_up = true;
        }
        readers.release(&mut self.local.effects.guests, held);
        done
    }

    fn attempt_as(&mut self, long_command: &LongCommand, session: Session) -> Done {
        let shared = self.shared.clone();
        let args: SmallVec<[&[u8]; 8]> = long_command.spans.iter().map(|s| s.of(&long_command.raw)).collect();
        let mut done = Done::new(long_command.client.id, session);
        if long_command.client.is_gone.load(Ordering::Relaxed) {
            return Done { is_void: true, has_ended: true, ..done };
        }
        if done.session.users_epoch != shared.users.epoch() && done.session.user().is_some() {
            // It has waited here, and users have changed.
            crate::acl::change::renew_running(&shared, &mut done.session);
        }
        self.local.effects.is_abandoned = is_abandoned(&shared, long_command);
        done.has_ended =
            BatchState::with(&shared, |batch_state| self.run_in(batch_state, long_command, &args, &mut done));
        self.local.effects.is_abandoned = None;
        done
    }

    /// False: it has to wait, and nothing was done.
    fn run_in(
        &mut self,
        batch_state: &BatchState,
        long_command: &LongCommand,
        args: Args,
        done: &mut Done,
    ) -> bool {
        let shared = &self.shared;
        let engine = &shared.engine;
        let is_lfu = batch_state.settings.engine.maxmemory_policy.is_lfu();
        engine.keyspace.set_clock(engine::keys::lru::fresh(batch_state.now.wall.0, is_lfu));
        let begun = (shared.env.ticks())();
        self.local.ticked = begun;
        let stats: &Stats = &shared.stats[shared.inboxes.len() + self.worker];
        let looked_up = || stats.hits.get() + stats.misses.get();
        let looked_up_before = looked_up();
        let mut host = NodeHost::new(&self.functions, shared, &long_command.client, batch_state);
        let mut out = Reply::with_references(done.session.is_resp3);
        let resolved = Ok(long_command.spec);
        let Some(inside) = self.gate.enter_soon() else {
            if !engine.keyspace.gate().is_held() {
                return false;
            }
            let mut context = batch_state.exec_context(shared, stats, &mut self.local, &mut host, None);
            let outcome = gate_is_held(shared, &mut context, &mut done.session, &resolved, &mut out);
            done.term = batch_state.term;
            done.reply = out;
            return matches!(outcome, Outcome::Done);
        };
        let inside = RefCell::new(inside);
        if batch_state.is_outdated(&shared.state) {
            return false;
        }
        let is_valid = Cell::new(true);
        let pass = || {
            inside.borrow_mut().give_way();
            let is_gone = long_command.client.is_gone.load(Ordering::Relaxed);
            is_valid.set(!is_gone && !batch_state.ends_reads(&shared.state));
            is_valid.get()
        };
        let yield_point = YieldPoint(&pass);
        let raw = Some(&*long_command.raw);
        let mut context = batch_state.exec_context(shared, stats, &mut self.local, &mut host, None);
        // A script is one step: the gate is not closed in its middle, nor does it run twice.
        context.input = Some(&long_command.raw);
        context.yield_point = (!long_command.spec.has(flag::SCRIPT)).then_some(&yield_point);
        let mut outcome = execute(&mut context, &mut done.session, &resolved, args, raw, &mut out);
        if !is_valid.get() {
            return false;
        }
        if matches!(outcome, Outcome::NeedsGate) {
            outcome = inside.borrow_mut().outside(|| {
                let Some(closed) = engine.keyspace.gate().try_close() else {
                    let mut context =
                        batch_state.exec_context(shared, stats, &mut self.local, &mut host, None);
                    return gate_is_held(shared, &mut context, &mut done.session, &resolved, &mut out);
                };
                if batch_state.is_outdated(&shared.state) {
                    return Outcome::again_later();
                }
                host.is_exclusive = true;
                let mut context =
                    batch_state.exec_context(shared, stats, &mut self.local, &mut host, Some(&closed));
                execute(&mut context, &mut done.session, &resolved, args, raw, &mut out)
            });
        }
        match outcome {
            Outcome::Done => {}
            Outcome::Close => done.is_last = true,
            Outcome::Busy(_) if done.session.is_sent_on => {
                done.unrun = Some(long_command.raw.clone());
                return true;
            }
            Outcome::Busy(_) | Outcome::NeedsGate | Outcome::Elsewhere | Outcome::Cold => return false,
            Outcome::Later if host.errand.is_some() => {
                done.errand = host.errand.take();
                return true;
            }
            // No answer could reach the client from here, and the command may have had its effect.
            Outcome::Blocked(_) | Outcome::Later => {
                tracing::error!(
                    "'{}' has not answered on its thread. Its client is disconnected",
                    long_command.spec.full_name
                );
                done.is_last = true;
            }
        }
        // W12: as for a worker's commands.
        done.is_void = batch_state.has_lost_lease(shared);
        done.is_data = !long_command.spec.has(flag::STALE)
            || looked_up() != looked_up_before
            || done.session.written != long_command.session.written;
        done.emptied = host.emptied.take();
        done.term = batch_state.term;
        done.reply = out;
        // They are so few that each is looked at.
        let ticks = (shared.env.ticks())().wrapping_sub(begun);
        let (spec, db) = (long_command.spec, long_command.session.db);
        let mut sample = Sample::default();
        sample.begin(1);
        sample.tell(&Ran { spec, args, ticks, db, is_script: false, is_waiting: false });
        let bytes = (long_command.raw.len(), done.reply.total_len());
        shared.observe.samples.add(&mut sample, bytes, batch_state.now.mono);
        stats.net_out.add(bytes.1 as u64);
        stats.writes.add(1);
        true
    }
}

impl<E: Env> Worker<E> {
    /// Sends a command to the side thread; who would have to wait there for a slow script is told so. `at`: where it begins in the
    /// buffer that the spans are of.
    pub(crate) fn send_long_command(
        &self,
        connection: &Connection<E>,
        spec: &'static Spec,
        raw: SharedBytes,
        spans: &[Span],
        at: u32,
        session: &mut Session,
        out: &mut Reply,
    ) -> Outcome {
        if self.long_commands.borrow().underway > 0 && tell_busy(&self.shared, self.stats(), out) {
            return Outcome::Done;
        }
        if !self.long_commands.borrow_mut().has_side(self) {
            // It comes again, and stays here then.
            return Outcome::again_later();
        }
        self.commit_staged(session);
        let mut lent = session.lend();
        session.hand_over(&mut lent);
        let long_command = LongCommand {
            client: connection.client.clone(),
            spec,
            raw,
            spans: spans.iter().map(|s| Span { start: s.start - at, len: s.len }).collect(),
            session: lent,
            is_postponed: false,
        };
        connection.is_long_command.set(true);
        self.long_commands.borrow_mut().send(self, long_command);
        Outcome::Later
    }

    /// Tells those whose long commands would wait for a slow script.
    pub(crate) fn refuse_long_commands(&self, batch_state: &BatchState) {
        let slow_ms = batch_state.settings.engine.busy_reply_threshold_ms;
        if self.long_commands.borrow().underway < 2
            || !self.shared.engine.scripts.control.is_slow(batch_state.now.mono, slow_ms)
        {
            return;
        }
        let taken = self.long_commands.borrow_mut().take_back();
        for mut long_command in taken {
            let mut out = Reply::new(long_command.session.is_resp3);
            let resolved = Ok(long_command.spec);
            let is_told = self.with_exec_context(batch_state, |context| {
                engine::refuse_busy(context, &mut long_command.session, &resolved, &mut out)
            });
            if !is_told {
                self.long_commands.borrow_mut().send(self, long_command);
                continue;
            }
            self.long_commands.borrow_mut().underway += 1;
            let done = Done::new(long_command.client.id, long_command.session);
            let done = Done { reply: out, term: batch_state.term, has_ended: true, ..done };
            self.finish_long_command(done);
        }
    }

    /// A long command came back.
    pub(crate) fn finish_long_command(&self, done: Done) {
        self.long_commands.borrow_mut().underway -= 1;
        self.answer_long_command(done);
    }

    /// For a command that has run on any other thread.
    pub(super) fn answer_long_command(&self, mut done: Done) {
        let Some(connection) = self.connection(done.client) else {
            // It may have entered its client anywhere after that had left.
            engine::execute::transaction::unwatch(&mut done.session, &self.shared.engine);
            self.shared.tracking.end(done.client);
            return crate::observe::monitor::end_monitoring(&self.shared, done.client);
        };
        self.bring(&connection, done);
    }

    /// Answers as the worker does after a batch.
    fn bring(&self, connection: &Rc<Connection<E>>, mut done: Done) {
        connection.is_long_command.set(false);
        done.session.hand_over(&mut connection.session.borrow_mut());
        if connection.phase() != Phase::Waiting {
            return;
        }
        let has_written = connection.session.borrow().written != done.session.written;
        let written = done.session.written;
        connection.session.borrow_mut().take_back(done.session);
        if let Some(command) = done.unrun {
            connection.input.borrow_mut().splice(0..0, command.iter().copied());
            *connection.partial.borrow_mut() = None;
            connection.set_phase(Phase::Ready);
            return self.go_on(connection);
        }
        if let Some(errand) = done.errand {
            let session = connection.session.borrow();
            let reply = PendingReply::new(
                self.shared.inbox_of(&connection.client).clone(),
                session.id,
                session.is_resp3,
            );
            return self.shared.regions.send_home(errand, &session, reply);
        }
        let state = &self.shared.state;
        let until = if !state.is_gated.load(Ordering::Acquire) {
            0
        } else if done.is_data && state.is_read_gated.load(Ordering::Acquire) {
            self.shared.feed.end().0
        } else if has_written {
            written
        } else {
            0
        };
        let released = self.released();
        if done.is_void || released.term != done.term && (done.is_data || until > 0) {
            // It is not known whether what it says holds.
            return connection.close(false);
        }
        let bytes = done.reply.total_len();
        if bytes > LONG_REPLY_BYTES && self.is_too_long(connection, bytes, &self.shared.settings()) {
            return connection.close(false);
        }
        let now = self.shared.env.now();
        connection.set_phase(if done.is_last { Phase::Closing } else { Phase::Ready });
        self.describe(connection, 0, now);
        connection.send_reply(&mut done.reply, until, released);
        self.hold(connection, until, released, false);
        self.check_output(connection, &self.shared.settings(), now);
        self.go_on(connection);
    }
}
