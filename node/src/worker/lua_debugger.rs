//! Sessions of the Lua debugger.
//!
//! A client that has said SCRIPT DEBUG sends EVAL: a task of its connection is then the session's ear and mouth, and the script
//! runs on a thread of its own, since it waits for a person. Bytes go between the two over a [`Line`]. A synchronous session
//! holds the global lock exclusively from its beginning to its end, as a script that needs every key; an asynchronous one works
//! on copies (`engine::script::debug::copies`), holds up no client and holds the global lock only while it copies.
//!
//! What ends scripts ends sessions: SCRIPT KILL, a change of the node's role, and its end.
//!
//! Invariant: a node has at most one session.

use super::Worker;
use super::connection::Connection;
use super::executor::{Access, Call, Executor};
use super::host::HostFns;
use super::long_commands::LongCommand;
use crate::client::inbox::Done;
use crate::env::Env;
use crate::shared::batch_state::BatchState;
use crate::shared::exclusive::{POLL, next_attempt};
use crate::shared::{Shared, Thread};
use engine::script::control::Running;
use engine::script::debug::copied::Copied;
use engine::script::debug::copies::copies_of;
use engine::script::debug::{DebugClient, Debugger, Heard};
use engine::spec::{Handler, ScriptCommand};
use engine::{Args, Outcome, Session, Spec};
use proto::Now;
use proto::lock;
use proto::resp::{Reply, Span};
use smallvec::SmallVec;
use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;
use storage::GateReader;
use tokio::sync::Notify;

/// Between two looks at whether a script that waits for its client is to end.
const LOOK: Duration = Duration::from_millis(20);
/// Input that waits for the script; then no more is read. More than the engine takes for one command.
const INPUT_BYTES_MAX: usize = 2 << 20;

const TAKEN: &str = "ERR Another Lua debugging session is open on this node, which has one at a time";
const IN_MULTI: &str = "ERR Lua debugging is not possible inside a transaction";
const NOT_SHA: &str = "ERR Please use EVAL instead of EVALSHA for debugging";
const NO_THREADS: &str = "ERR Lua debugging is not possible on this node, which has one thread";

/// What SCRIPT DEBUG asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// YES: on copies of the keys, while others are served.
    OnCopies,
    /// SYNC: on the keys themselves, while others wait.
    Sync,
}

/// An EVAL that is to be debugged.
pub struct Request {
    mode: Mode,
    long_command: LongCommand,
}

/// Between that task and the session's thread.
#[derive(Default)]
struct Line {
    said: Mutex<Said>,
    /// Rings when something was said.
    bell: Condvar,
    told: Mutex<Told>,
    /// Rings when something was told.
    reader: Notify,
}

#[derive(Default)]
struct Said {
    bytes: Vec<u8>,
    is_gone: bool,
}

#[derive(Default)]
struct Told {
    bytes: Vec<u8>,
    answer: Option<Done>,
}

impl Line {
    fn say(&self, bytes: &[u8]) {
        lock(&self.said).bytes.extend_from_slice(bytes);
        self.bell.notify_one();
    }
    fn hang_up(&self) {
        lock(&self.said).is_gone = true;
        self.bell.notify_one();
    }
    fn is_gone(&self) -> bool {
        lock(&self.said).is_gone
    }
    fn tell(&self, bytes: &[u8]) {
        lock(&self.told).bytes.extend_from_slice(bytes);
        self.reader.notify_one();
    }
    fn answer(&self, answer: Done) {
        lock(&self.told).answer = Some(answer);
        self.reader.notify_one();
    }
}

/// Takes an EVAL whose client wants it debugged. `None`: it runs as any other. `at`: where `raw` begins in the buffer that
/// the spans are of.
pub fn intercept<E: Env>(
    worker: &Worker<E>,
    connection: &Connection<E>,
    spec: &'static Spec,
    args: Args,
    (raw, spans, at): (&[u8], &[Span], u32),
    session: &mut Session,
    out: &mut Reply,
) -> Option<Outcome> {
    let mode = connection.debug_mode.get()?;
    let Handler::Script(ScriptCommand::Eval { is_sha, .. }) = spec.command.run else { return None };
    let is_told = session.is_authenticated() && (!session.is_subscribed() || session.is_resp3);
    if !is_told || is_sha && args[1].len() != 40 {
        return None;
    }
    if let Some(multi) = &mut session.multi {
        multi.is_aborted = true;
    }
    if session.in_multi() || is_sha {
        worker.stats().count_error("ERR".into());
        out.error(if is_sha { NOT_SHA } else { IN_MULTI });
        return Some(Outcome::Done);
    }
    worker.commit_staged(session);
    let long_command = LongCommand {
        client: connection.client.clone(),
        spec,
        raw: raw.into(),
        spans: spans.iter().map(|s| Span { start: s.start - at, len: s.len }).collect(),
        session: session.lend(),
        is_postponed: false,
    };
    *connection.debugged.borrow_mut() = Some(Box::new(Request { mode, long_command }));
    Some(Outcome::Later)
}

/// Serves a session until it has ended. The connection's replies so far have been sent.
pub async fn serve<E: Env>(worker: &Rc<Worker<E>>, connection: &Rc<Connection<E>>, request: Box<Request>) {
    let line = Arc::<Line>::default();
    connection.has_deferred.set(false);
    *connection.partial.borrow_mut() = None;
    line.say(&std::mem::take(&mut *connection.input.borrow_mut()));
    begin(worker, &line, request, connection.session.borrow().lend());
    let answer = converse(worker, connection, &line).await;
    let Some(mut done) = answer else {
        line.hang_up();
        return connection.close(false);
    };
    *connection.input.borrow_mut() = std::mem::take(&mut lock(&line.said).bytes);
    connection.session.borrow_mut().hand_over(&mut done.session);
    worker.complete(done);
}

/// Begins a session in a thread of its own, or says why not.
fn begin<E: Env>(worker: &Worker<E>, line: &Arc<Line>, request: Box<Request>, session: Session) {
    let shared = &worker.shared;
    let has_threads = shared.env.has_side_threads();
    let place = if has_threads { Place::take(shared) } else { None };
    let refuse = |text: &str| {
        // As when a session ends: the client knows that it is not in one.
        line.tell(b"*1\r\n+<endsession>\r\n");
        let mut done = Done { is_last: true, ..Done::new(session.id, session) };
        done.reply.error(text);
        line.answer(done);
    };
    let Some(place) = place else { return refuse(if has_threads { TAKEN } else { NO_THREADS }) };
    let (functions, line) = (worker.functions.clone(), line.clone());
    let main = move || -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(async move { run(place, &functions, &line, *request).await })
    };
    if let Err(refused) = shared.env.try_spawn_thread("debugger", Box::new(main)) {
        refuse(&format!("ERR {refused}"));
    }
}

/// Carries bytes both ways until the script is answered. What the client sends waits until it has read what it was told.
/// `None`: the connection has ended.
async fn converse<E: Env>(
    worker: &Rc<Worker<E>>,
    connection: &Rc<Connection<E>>,
    line: &Line,
) -> Option<Done> {
    let (mut out, mut sent) = (Vec::new(), 0);
    let mut is_gone = false;
    loop {
        let mut told = std::pin::pin!(line.reader.notified());
        let step = poll_fn(|cx| {
            if connection.is_closed() {
                return Poll::Ready(Some(None));
            }
            // First, so that nothing is told between the look and the wait.
            let is_told = told.as_mut().poll(cx).is_ready();
            out.append(&mut lock(&line.told).bytes);
            while sent < out.len() {
                match connection.poll_output(cx, &out[sent..]) {
                    Poll::Ready(Ok(n)) if n > 0 => {
                        worker.stats().net_out.add(n as u64);
                        sent += n;
                    }
                    Poll::Ready(_) => return Poll::Ready(Some(None)),
                    Poll::Pending if is_told => return Poll::Ready(None),
                    Poll::Pending => return Poll::Pending,
                }
            }
            (out, sent) = (Vec::new(), 0);
            let mut told = lock(&line.told);
            if told.bytes.is_empty()
                && let Some(answer) = told.answer.take()
            {
                return Poll::Ready(Some(Some(answer)));
            }
            drop(told);
            while !is_gone && lock(&line.said).bytes.len() < INPUT_BYTES_MAX {
                match connection.poll_input(cx) {
                    Poll::Ready(Ok(n)) if n > 0 => {
                        connection.client.count_input(worker.stats(), n);
                        line.say(&std::mem::take(&mut *connection.input.borrow_mut()));
                    }
                    // Who will send no more still gets its reply.
                    Poll::Ready(Ok(_)) => {
                        is_gone = true;
                        line.hang_up();
                    }
                    Poll::Ready(Err(_)) => return Poll::Ready(Some(None)),
                    Poll::Pending => break,
                }
            }
            if is_told { Poll::Ready(None) } else { Poll::Pending }
        })
        .await;
        if let Some(end) = step {
            return end;
        }
    }
}

/// What has to hold for a session to go on.
#[derive(Clone, Copy)]
struct Basis {
    is_replica: bool,
    is_loading: bool,
    has_lease: bool,
    is_cluster: bool,
    slots_left: u64,
}

impl Basis {
    fn of(batch_state: &BatchState) -> Basis {
        Basis {
            is_replica: batch_state.status.is_replica,
            is_loading: batch_state.status.is_loading,
            has_lease: batch_state.status.has_lease,
            is_cluster: batch_state.view.is_some(),
            slots_left: batch_state.slots_left,
        }
    }
    fn holds<E: Env>(&self, shared: &Shared<E>) -> bool {
        let status = shared.status(shared.env.now().mono);
        self.is_replica == status.is_replica
            && self.is_loading == status.is_loading
            && !(self.is_cluster && self.has_lease && !status.has_lease)
            && self.slots_left == shared.state.slots_left.load(Ordering::Relaxed)
    }
}

/// The client of a session, as its thread has it.
struct Client<E: Env> {
    shared: Arc<Shared<E>>,
    line: Arc<Line>,
    mode: Mode,
    gate: GateReader,
    basis: Rc<Cell<Option<Basis>>>,
    running: Option<Arc<Running>>,
}

impl<E: Env> Client<E> {
    /// Whether the script is to end; where it is because the node has changed, it is ended here.
    fn is_to_end(&self) -> bool {
        let holds = self.basis.get().is_none_or(|basis| basis.holds(&self.shared));
        match &self.running {
            Some(running) => {
                if !holds {
                    running.stop();
                }
                running.is_killed() || running.is_stopped()
            }
            None => !holds,
        }
    }
}

impl<E: Env> DebugClient for Client<E> {
    fn opens(&mut self) {
        match self.mode {
            Mode::Sync => tracing::warn!("Redis synchronous debugging eval session started"),
            Mode::OnCopies => tracing::warn!("Lua debugging session on copies of the keys started"),
        }
    }

    fn begins(&mut self, running: &Arc<Running>) {
        self.running = Some(running.clone());
        if self.mode == Mode::OnCopies {
            self.shared.engine.scripts.control.set_aside(Some(running.clone()));
        }
    }

    fn read(&mut self, input: &mut Vec<u8>) -> Heard {
        loop {
            if self.is_to_end() {
                return Heard::End;
            }
            let mut said = lock(&self.line.said);
            if said.bytes.is_empty() && !said.is_gone {
                let waited = self.line.bell.wait_timeout(said, LOOK);
                said = waited.unwrap_or_else(PoisonError::into_inner).0;
            }
            if !said.bytes.is_empty() {
                input.append(&mut said.bytes);
                drop(said);
                // Its task may have stopped reading.
                self.line.reader.notify_one();
                return Heard::More;
            }
            if said.is_gone {
                return Heard::Gone;
            }
        }
    }

    fn write(&mut self, bytes: &[u8]) {
        if !self.line.is_gone() {
            self.line.tell(bytes);
        }
    }

    fn now(&mut self) -> Now {
        self.shared.env.now()
    }

    fn copy(&mut self, keys: &[&[u8]]) -> Option<Vec<Copied>> {
        let shared = self.shared.clone();
        loop {
            if self.is_to_end() {
                return None;
            }
            if let Some(_inside) = self.gate.enter_soon()
                && self.basis.get().is_none_or(|basis| basis.holds(&shared))
                && let Ok(copies) = copies_of(&shared.engine.keyspace, keys)
            {
                return Some(copies);
            }
            shared.env.stall(POLL);
        }
    }
}

/// The place of the node's only session.
struct Place<E: Env>(Arc<Shared<E>>);

impl<E: Env> Place<E> {
    fn take(shared: &Arc<Shared<E>>) -> Option<Place<E>> {
        let is_taken = shared.debugging.swap(true, Ordering::AcqRel);
        (!is_taken).then(|| Place(shared.clone()))
    }
}

impl<E: Env> Drop for Place<E> {
    fn drop(&mut self) {
        self.0.engine.scripts.control.set_aside(None);
        self.0.debugging.store(false, Ordering::Release);
    }
}

/// The session's thread.
async fn run<E: Env>(place: Place<E>, functions: &HostFns<E>, line: &Arc<Line>, request: Request) {
    let shared = &place.0.clone();
    let Request { mode, long_command } = request;
    let basis = Rc::<Cell<Option<Basis>>>::default();
    let client = Client {
        shared: shared.clone(),
        line: line.clone(),
        mode,
        gate: shared.engine.keyspace.gate().register(),
        basis: basis.clone(),
        running: None,
    };
    let args: SmallVec<[&[u8]; 8]> = long_command.spans.iter().map(|s| s.of(&long_command.raw)).collect();
    let debugger = Debugger::new(Box::new(client), args[1], mode == Mode::OnCopies);
    let call =
        &Call { client: &long_command.client, spec: long_command.spec, args: &args, raw: &long_command.raw };
    let mut executor =
        Executor::new(shared.clone(), functions.clone(), Thread::Debugger, call.client.worker());
    executor.local.scripts.debugger = Some(debugger.clone());
    let mut done = Done::new(call.client.id, long_command.session.lend());
    let mut attempt = |state: &BatchState, done: &mut Done| {
        basis.set(Some(Basis::of(state)));
        state.start_clocks(shared, &mut executor.local);
        let outcome = match mode {
            Mode::OnCopies => executor.run(state, call, Access::Copies, done),
            Mode::Sync => executor.run_exclusively(state, call, done),
        };
        (!outcome.is_to_run_again()).then(|| executor.finish(state, call, &outcome, done))
    };
    while BatchState::with(shared, |state| attempt(state, &mut done)).is_none() {
        if line.is_gone() {
            return;
        }
        next_attempt(&done.session.ticket).await;
    }
    // A client that is told of the end can begin the next one.
    drop(place);
    done.is_last = debugger.end();
    match mode {
        _ if !done.is_last => {}
        Mode::Sync => tracing::warn!("Redis synchronous debugging eval session ended"),
        Mode::OnCopies => tracing::warn!("Lua debugging session on copies of the keys ended"),
    }
    let line = line.clone();
    shared.persist.after_saving(done.emptied.take(), move || line.answer(done));
}
