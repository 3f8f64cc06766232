//! Scripts begin on their worker. One that must wait, or has become long, continues on a thread of the pool
//! ([`engine::script::aside`]), and its client waits as for a long command.
//!
//! The worker has to go on meanwhile. So a script borrows nothing from it: it runs with a [`Runner`] on a stack of its own, which the
//! worker leaves until the other thread is done. A worker has one runner. While that is away, scripts go to the side thread.
//!
//! Invariant: the other thread releases the script's slots and leaves the global lock. Nobody waits for the worker to take the runner back.

use super::Worker;
use super::batch::{Batch, Item};
use super::connection::Connection;
use super::executor::{Access, Call, Executor};
use crate::client::inbox::Done;
use crate::client::registry::Client;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Thread;
use crate::shared::batch_state::{BatchState, CachedState};
use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use engine::script::aside::{Aside, OtherThread, STACK_BYTES};
use engine::{ExecContext, Outcome, STAGED, Session, Spec};
use proto::resp::{Reply, Span};
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::mem::ManuallyDrop;
use std::ptr::NonNull;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use storage::{GateReader, Keyspace};
use tokio::sync::oneshot;

/// How long a script holds up the other clients of its worker. Choice: as long as a command may ([`engine::keys::SizeLimit`]).
const ON_WORKER_US: u64 = 250;
/// A script that has moved for longer counts as a long command for [`super::low_load`]. Others move only because their worker has lost its core.
const AWAY_FOR_LONG: Duration = Duration::from_millis(10);
/// Room for commands and for replies that is kept between scripts.
const KEPT_BYTES: usize = 64 << 10;

/// A worker's side of its scripts.
pub(super) struct Scripts<E: Env> {
    place: Cell<Place<E>>,
    /// How many have used keys on the worker. Its own statistics do not show that.
    pub with_keys: Cell<u64>,
}

/// How a script holds the global lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum GateMode {
    Shared,
    /// The worker itself has to be outside of it.
    Exclusive,
}

enum Place<E: Env> {
    NotMade,
    Here(Box<Runner<E>>, DefaultStack),
    Away,
}

type Running<E> = Coroutine<(), Leaving, Box<Runner<E>>>;

/// All that a script runs with.
struct Runner<E: Env> {
    executor: Executor<E>,
    cached: CachedState<E>,
    exit: Rc<Exit>,
    /// The command, and its arguments in it.
    raw: Vec<u8>,
    spans: Vec<Span>,
    /// Its session is the client's while a script runs.
    done: Done,
    outcome: Outcome,
}

/// The way to the other thread.
struct Exit {
    gate: RefCell<GateReader>,
    ticks_max: Cell<u64>,
    has_moved: Cell<bool>,
    keyspace: Arc<Keyspace>,
    /// The script has the global lock exclusively.
    has_closed_gate: Cell<bool>,
    /// Of the script that runs. `None`: there are no other threads, as in a simulation.
    yielder: Cell<Option<NonNull<Yielder<(), Leaving>>>>,
}

/// A script that leaves its worker, and the copy of its client's session that stays with the connection.
type Leaving = (Rest, Box<Session>);

/// What is left of a script. It stands on the runner's stack.
struct Rest(NonNull<dyn FnMut()>);
// SAFETY: all that it reaches is either `Sync` or the runner's, and the worker does not touch the runner until it has run.
unsafe impl Send for Rest {}

impl<E: Env> Default for Scripts<E> {
    fn default() -> Self {
        Scripts { place: Cell::new(Place::NotMade), with_keys: Cell::new(0) }
    }
}

impl Exit {
    /// Goes under the global lock, until [`Exit::leave_gate`].
    fn enter_gate(&self) -> bool {
        self.gate.borrow_mut().enter().map(std::mem::forget).is_some()
    }
    fn leave_gate(&self) {
        if self.has_closed_gate.take() {
            self.keyspace.gate().open();
        }
        self.gate.borrow_mut().stand_before().leave();
    }
}

impl OtherThread for Exit {
    fn ticks_max(&self) -> u64 {
        self.ticks_max.get()
    }
    fn run(&self, copy: Session, rest: &mut dyn FnMut()) {
        let Some(yielder) = self.yielder.get() else { return rest() };
        self.has_moved.set(true);
        let rest: &mut dyn FnMut() = &mut || {
            rest();
            self.leave_gate();
        };
        // SAFETY: this is called on the yielder's stack, which stays as it is until `rest` has run. Only the lifetime changes.
        unsafe {
            let rest = std::mem::transmute::<NonNull<dyn FnMut() + '_>, NonNull<dyn FnMut()>>(rest.into());
            yielder.as_ref().suspend((Rest(rest), Box::new(copy)));
        }
    }
}

impl Rest {
    fn run(mut self) {
        // SAFETY: the runner is neither resumed nor dropped before this has returned.
        unsafe { self.0.as_mut()() }
    }
}

impl<E: Env> Runner<E> {
    fn with_stack(worker: &Worker<E>) -> std::io::Result<(Box<Runner<E>>, DefaultStack)> {
        let shared = &worker.shared;
        let gate = RefCell::new(shared.engine.keyspace.gate().register_patient());
        let exit = Rc::new(Exit {
            gate,
            ticks_max: Cell::new(0),
            has_moved: Cell::new(false),
            keyspace: shared.engine.keyspace.clone(),
            has_closed_gate: Cell::new(false),
            yielder: Cell::new(None),
        });
        let mut executor = Executor::new(
            shared.clone(),
            worker.functions.clone(),
            Thread::Script(worker.index),
            worker.index,
        );
        executor.local.scripts.aside = Some(Rc::new(Aside::new(exit.clone())?));
        let runner = Runner {
            executor,
            cached: CachedState::new(shared),
            exit,
            raw: Vec::new(),
            spans: Vec::new(),
            done: Done::new(0, Session::new(0)),
            outcome: Outcome::Done,
        };
        Ok((Box::new(runner), DefaultStack::new(STACK_BYTES)?))
    }

    /// `of_batch` is used only before the script begins.
    fn run(
        &mut self,
        client: &Arc<Client>,
        spec: &'static Spec,
        of_batch: NonNull<BatchState>,
        mode: GateMode,
    ) {
        let Runner { executor, cached, exit, raw, done, .. } = self;
        (self.outcome, done.is_data) = (Outcome::again_later(), false);
        // SAFETY: the worker waits for this coroutine, which has not been suspended yet.
        let Some(state) = &cached.adopt(unsafe { of_batch.as_ref() }) else { return };
        let (shared, closed);
        let access = match mode {
            GateMode::Shared if exit.enter_gate() => Access::Script,
            GateMode::Shared => return executor.shared.queue_at_gate(&mut done.session.ticket),
            GateMode::Exclusive => {
                shared = executor.shared.clone();
                closed = state.lock_exclusively(&shared, &mut done.session).map(ManuallyDrop::new);
                exit.has_closed_gate.set(closed.is_some());
                closed.as_deref().map_or(Access::Denied, Access::Exclusive)
            }
        };
        let args: &SmallVec<[&[u8]; 24]> = &self.spans.iter().map(|span| span.of(raw)).collect();
        let call = &Call { client, spec, args, raw };
        self.outcome = executor.run(state, call, access, done);
        exit.leave_gate();
        // The batch ends a script that has stayed.
        match exit.has_moved.take() {
            true if self.outcome.is_to_run_again() => done.unrun = Some(raw.clone().into()),
            true => executor.finish(state, call, &self.outcome, done),
            false => {}
        }
    }

    /// Makes room for the next script.
    fn clear(&mut self) {
        if self.done.reply.len() > KEPT_BYTES {
            self.done.reply = Reply::default();
        }
        self.done.reply.clear();
        self.raw.clear();
        self.raw.shrink_to(KEPT_BYTES);
        self.spans.clear();
    }
}

impl<E: Env> Worker<E> {
    /// Runs EVAL or one of its relatives. `Later`: it has moved to the other thread. `Elsewhere`: it has not begun.
    #[inline(never)]
    pub(super) fn run_script(
        self: &Rc<Self>,
        context: &mut ExecContext,
        session: &mut Session,
        connection: &Connection<E>,
        (spec, mode): (&'static Spec, GateMode),
        (batch, item, batch_state): (&Batch<E>, &Item, &BatchState),
        out: &mut Reply,
    ) -> Outcome {
        let Some((mut runner, stack)) = self.take_runner() else { return Outcome::Elsewhere };
        runner.raw.extend_from_slice(batch.raw(item));
        runner.spans.extend(batch.own_spans(item));
        runner.done.client = connection.id;
        std::mem::swap(session, &mut runner.done.session);
        runner.executor.local.staging = context.local.staging.clone();
        runner.executor.local.ticked = context.local.ticked;
        runner.executor.local.effects.guests.gives_up = context.local.effects.guests.gives_up;
        runner.exit.ticks_max.set(self.ticks_on_worker());
        self.sample.swap(&runner.executor.sample);

        let batch_state = &BatchState { report_ticks: context.report_ticks, ..*batch_state };
        let (client, of_batch) = (connection.client.clone(), NonNull::from(batch_state).cast());
        let has_threads = self.shared.env.has_side_threads();
        let mut running = Running::<E>::with_stack(stack, move |yielder, ()| {
            runner.exit.yielder.set(has_threads.then(|| yielder.into()));
            runner.run(&client, spec, of_batch, mode);
            runner
        });
        let mut runner = loop {
            match running.resume(()) {
                CoroutineResult::Return(runner) => break runner,
                CoroutineResult::Yield((rest, copy)) => {
                    let Some(has_run) = self.send_rest(rest) else { continue };
                    *session = *copy;
                    connection.begin_long_command();
                    context.local.ticked = (context.ticks)();
                    spawn_local(self.clone().take_back_runner(ManuallyDrop::new(running), has_run));
                    return Outcome::Later;
                }
            }
        };

        std::mem::swap(session, &mut runner.done.session);
        self.sample.swap(&runner.executor.sample);
        context.local.ticked = runner.executor.local.ticked;
        if runner.executor.local.staging.is_used() {
            context.local.staging = runner.executor.local.staging.clone();
        }
        self.scripts.with_keys.update(|count| count + u64::from(runner.done.is_data));
        match runner.done.emptied.take() {
            Some(emptied) if !batch_state.has_lost_lease(&self.shared) => {
                self.commit_staged(session);
                self.answer_when_saved(connection, emptied, runner.done.reply.take(), session.written);
                runner.outcome = Outcome::Later;
            }
            _ => out.raw(runner.done.reply.as_bytes()),
        }
        // It is set if the script has moved, and the system has refused a thread.
        runner.done.unrun = None;
        if let Some(errand) = runner.done.errand.take() {
            connection.errand.set(Some(Box::new(errand)));
        }
        let outcome = std::mem::replace(&mut runner.outcome, Outcome::Done);
        let guests = &mut context.local.effects.guests;
        let has_values = matches!(outcome, Outcome::Cold)
            && !guests.want_for(&mut runner.executor.local.effects.guests, &self.shared.engine.keyspace);
        runner.clear();
        self.scripts.place.set(Place::Here(runner, running.into_stack()));
        if !has_values {
            return outcome;
        }
        // The values that it has waited for are in memory now. Any others it reads on the other thread.
        context.local.effects.guests.gives_up = false;
        let outcome =
            self.run_script(context, session, connection, (spec, mode), (batch, item, batch_state), out);
        context.local.effects.guests.gives_up = true;
        outcome
    }

    /// Background work: see [`engine::script::LocalScripts::tidy`].
    pub(super) fn tidy_interpreters(&self) {
        let scripts = &self.shared.engine.scripts;
        self.core.borrow_mut().local.scripts.tidy(scripts);
        let mut place = self.scripts.place.replace(Place::Away);
        if let Place::Here(runner, _) = &mut place {
            runner.executor.local.scripts.tidy(scripts);
        }
        self.scripts.place.set(place);
    }

    fn take_runner(&self) -> Option<(Box<Runner<E>>, DefaultStack)> {
        match self.scripts.place.replace(Place::Away) {
            Place::Here(runner, stack) => Some((runner, stack)),
            Place::Away => None,
            Place::NotMade => Runner::with_stack(self)
                .inspect_err(|error| {
                    tracing::warn!(
                        "The system refuses a stack for scripts: {error}. They run on the side thread"
                    )
                })
                .ok(),
        }
    }

    fn ticks_on_worker(&self) -> u64 {
        if self.shared.state.are_scripts_short.load(Relaxed) {
            return u64::MAX;
        }
        ON_WORKER_US * self.shared.counters.ticks_per_us.load(Relaxed).max(1)
    }

    /// `None`: the system refuses a thread, and the rest has run here.
    #[cold]
    fn send_rest(&self, rest: Rest) -> Option<oneshot::Receiver<()>> {
        match self.shared.pool.take(&self.shared.env) {
            Ok(thread) => Some(thread.call(|| rest.run())),
            Err(_) => {
                rest.run();
                None
            }
        }
    }

    /// If the node ends first, the stack is not freed: the other thread may still use it.
    async fn take_back_runner(
        self: Rc<Self>,
        running: ManuallyDrop<Running<E>>,
        mut has_run: oneshot::Receiver<()>,
    ) {
        loop {
            match tokio::time::timeout(AWAY_FOR_LONG, &mut has_run).await {
                Ok(result) => break result.expect("a thread of the pool does not panic"),
                Err(_) => self.low_load().interrupt(),
            }
        }
        let mut running = ManuallyDrop::into_inner(running);
        let mut runner = running.resume(()).as_return().expect("a script moves once");
        let mut done = std::mem::replace(&mut runner.done, Done::new(0, Session::new(0)));
        if done.session.written >= STAGED {
            // The script has written nothing. The end of its batch has given the copy the offset of the client's last write.
            let connection = self.connection(done.client);
            done.session.written = connection.map_or(0, |connection| connection.session.borrow().written);
        }
        runner.executor.sample.take();
        runner.clear();
        self.scripts.place.set(Place::Here(runner, running.into_stack()));
        let (saved, is_saved) = oneshot::channel();
        self.shared.persist.after_saving(done.emptied.take(), move || _ = saved.send(()));
        if is_saved.await.is_ok() {
            // The messages that the script has caused for its client leave with the reply.
            self.process_inbox();
            self.complete(done);
        }
    }
}
