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
//! Invariant: a client has at most one long command, so that its replies keep their order and the queue is bounded.

pub use crate::client::inbox::Done;

use super::Worker;
use super::batch::{Batch, Item};
use super::cold_values::GIVEN_UP_MAX;
use super::connection::Connection;
use super::executor::{Access, Call, Executor};
use super::host::HostFns;
use crate::client::inbox::WorkerMessage;
use crate::client::registry::Client;
use crate::cold::reads::HeldValues;
use crate::env::Env;
use crate::shared::batch_state::BatchState;
use crate::shared::exclusive::next_attempt;
use crate::shared::{Shared, Thread};
use crossbeam::queue::SegQueue;
use engine::keys::budget::IsAbandoned;
use engine::script::LastRun;
use engine::spec::{FlowCommand, Handler, flag};
use engine::{Args, ExecContext, Outcome, Ran, Session, Spec, YieldPoint};
use futures_util::future::select_all;
use proto::resp::{Reply, Span};
use proto::{Mono, SharedBytes};
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::GateReader;
use tokio::sync::Notify;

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
    shared.refuse_or_wait(context, session, resolved, out)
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
    executor: Executor<E>,
    worker: usize,
    gate: GateReader,
}

impl<E: Env> Drop for Side<E> {
    fn drop(&mut self) {
        self.executor.local.scripts.end(&self.shared.engine.scripts);
    }
}

impl<E: Env> Side<E> {
    fn new(shared: Arc<Shared<E>>, functions: HostFns<E>, worker: usize) -> Side<E> {
        let mut executor = Executor::new(shared.clone(), functions, Thread::Side(worker), worker);
        executor.local.reserves_keys = true;
        let gate = shared.engine.keyspace.gate().register_patient();
        Side { shared, executor, worker, gate }
    }

    /// Works until the worker needs it no more. Commands that wait for a lock or a pause go before new ones.
    async fn run(mut self, orders: Arc<Orders>) {
        let mut waiting: Vec<Box<LongCommand>> = Vec::new();
        loop {
            let (is_closed, mut has_run) = (orders.is_closed.load(Ordering::Acquire), false);
            let new = std::iter::once_with(|| orders.queue.pop()).flatten();
            for mut command in std::mem::take(&mut waiting).into_iter().chain(new) {
                let done =
                    if command.session.ticket.is_asleep() { None } else { self.attempt(&mut command).await };
                self.postpone(&mut command, done.is_none());
                let Some(done) = done else {
                    waiting.push(command);
                    continue;
                };
                // Who has the reply changes a value that this alone may still refer to.
                drop(command);
                self.post(done);
                has_run = true;
            }
            if has_run || !orders.queue.is_empty() {
                continue;
            } else if is_closed {
                return;
            }
            let turns = waiting.iter().map(|command| Box::pin(next_attempt(&command.session.ticket)));
            tokio::select! {
                biased;
                () = orders.bell.notified() => {}
                _ = async { select_all(turns).await }, if !waiting.is_empty() => {}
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

    /// Runs a command, and reads from flash what it needs. `None`: it has to wait, and nothing was done.
    async fn attempt(&mut self, command: &mut LongCommand) -> Option<Done> {
        let (shared, mut held) = (self.shared.clone(), HeldValues::default());
        let mut done = Done::new(command.client.id, command.session.lend());
        command.session.hand_over(&mut done.session);
        if command.client.is_gone.load(Ordering::Relaxed) {
            return Some(Done { is_void: true, ..done });
        }
        // Transactions and scripts are carried out whole.
        self.executor.local.effects.is_abandoned = matches!(command.spec.command.run, Handler::Keys(_))
            .then(|| abandonment(&shared, &command.client, command.spec.has(flag::READONLY)));
        // One that has waited for its locks reads under them. If it gave them up, it would lose its turn each time.
        let may_give_up = shared.engine.keyspace.tier().is_some() && !done.session.ticket.is_used();
        let mut has_ended = false;
        for given_up in 0.. {
            // What it finds out by and by it reads where it runs.
            self.executor.local.effects.guests.gives_up = may_give_up && given_up < GIVEN_UP_MAX;
            has_ended = BatchState::with(&shared, |state| self.run_in(state, command, &mut done));
            if has_ended || !self.executor.local.effects.guests.lacks_any() {
                break;
            }
            shared.cold.readers.fetch_wanted(&mut self.executor.local.effects.guests, &mut held).await;
        }
        shared.cold.readers.release(&mut self.executor.local.effects.guests, held);
        self.executor.local.effects.is_abandoned = None;
        if !has_ended {
            done.session.hand_over(&mut command.session);
        }
        has_ended.then_some(done)
    }

    /// False: it has to wait, and nothing was done.
    fn run_in(&mut self, state: &BatchState, command: &LongCommand, done: &mut Done) -> bool {
        let (Side { shared, executor, gate, .. }, LongCommand { client, spec, raw, .. }) = (self, command);
        let args: &SmallVec<[&[u8]; 8]> = &command.spans.iter().map(|span| span.of(raw)).collect();
        let call = &Call { client, spec, args, raw };
        if done.session.users_epoch != shared.users.epoch() && done.session.user().is_some() {
            crate::acl::change::renew_running(shared, &mut done.session);
        }
        done.reply = Reply::within(shared.room.replies.clone(), done.session.is_resp3);
        done.reply
            .set_bytes_max(super::reply::output_limit(&done.session, state.settings).hard_bytes as usize);
        state.start_clocks(shared, &mut executor.local);
        let (begun, is_valid) = (executor.local.ticked, Cell::new(true));
        let Some(inside) = gate.enter_soon().map(RefCell::new) else {
            shared.queue_at_gate(&mut done.session.ticket);
            return shared.engine.keyspace.gate().is_held()
                && !executor.run(state, call, Access::Denied, done).is_to_run_again();
        };
        if state.is_outdated(&shared.state) {
            return false;
        }
        let pass = || {
            inside.borrow_mut().give_way();
            is_valid.set(!client.is_gone.load(Ordering::Relaxed) && !state.ends_reads(&shared.state));
            is_valid.get()
        };
        // A script is one step: the gate is not closed in its middle, nor does it run twice.
        let yield_point = (!spec.has(flag::SCRIPT)).then_some(YieldPoint(&pass));
        let mut outcome = executor.run(state, call, Access::Long(raw, yield_point.as_ref()), done);
        if matches!(outcome, Outcome::NeedsGate) && is_valid.get() {
            inside.borrow_mut().leave();
            outcome = executor.run_exclusively(state, call, done);
        }
        if outcome.is_to_run_again() || !is_valid.get() {
            done.unrun = (done.session.is_sent_on && is_valid.get()).then(|| raw.clone());
            return done.unrun.is_some();
        }
        // They are so few that each is sampled.
        let (ticks, sample) = ((shared.env.ticks())().wrapping_sub(begun), executor.sample.get_mut());
        sample.begin(1);
        sample.tell(&Ran { spec, args, ticks, db: command.session.db, is_script: false, is_waiting: false });
        executor.finish(state, call, &outcome, done);
        true
    }
}

impl<E: Env> Worker<E> {
    /// Sends a command to the side thread. One that would have to wait there for a slow script gets BUSY.
    pub(super) fn send_long_command(
        &self,
        connection: &Connection<E>,
        spec: &'static Spec,
        (batch, item): (&Batch<E>, &Item),
        session: &mut Session,
        out: &mut Reply,
    ) -> Outcome {
        let long_commands = &mut *self.long_commands.borrow_mut();
        if long_commands.underway > 0
            && let Some(busy) = self.shared.busy_script()
        {
            self.stats().count_error(busy.code());
            out.error(&busy.to_string());
            return Outcome::Done;
        }
        if !long_commands.has_side(self) {
            // It comes again, and stays here then.
            return Outcome::again_later();
        }
        self.commit_staged(session);
        let (client, raw, mut lent) = (connection.client.clone(), batch.raw_to_send(item), session.lend());
        let spans = batch.own_spans(item).collect();
        session.hand_over(&mut lent);
        connection.begin_long_command();
        long_commands
            .send(self, LongCommand { client, spec, raw, spans, session: lent, is_postponed: false });
        Outcome::Later
    }

    /// While a script is slow, those who wait for its locks or its thread get BUSY.
    pub(super) fn tell_of_slow_script(&self, state: &BatchState) {
        if self.shared.busy_script().is_none() {
            return;
        }
        self.shared.engine.keyspace.lock_queue().wake_all();
        let LongCommands { side: Some(ref side), underway: 2.., .. } = *self.long_commands.borrow() else {
            return;
        };
        for mut command in Vec::from_iter(std::iter::from_fn(|| side.queue.pop())) {
            let (spec, mut reply) = (Ok(command.spec), Reply::default());
            if self.with_exec_context(state, |context| {
                engine::refuse_busy(context, &mut command.session, &spec, &mut reply)
            }) {
                let done = Done { reply, ..Done::new(command.client.id, command.session) };
                self.inbox.post(WorkerMessage::LongCommand(Box::new(done)));
            } else {
                side.queue.push(command);
                side.bell.notify_one();
            }
        }
    }

    /// A command has come back from the side thread.
    pub(super) fn finish_long_command(&self, done: Done) {
        self.long_commands.borrow_mut().underway -= 1;
        self.complete(done);
    }
}
