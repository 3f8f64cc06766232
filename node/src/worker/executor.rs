//! Runs a client's command outside of its worker's batch: on the side thread, on a script's stack, or in the debugger.
//! [`Worker::complete`] then answers the client.

use super::Worker;
use super::connection::{Connection, Phase};
use super::host::{HostFns, NodeHost};
use crate::client::inbox::{Done, PendingReply};
use crate::client::registry::Client;
use crate::env::Env;
use crate::observe::samples::Sample;
use crate::shared::batch_state::BatchState;
use crate::shared::held_replies::{Ending, Shown};
use crate::shared::{Shared, Thread};
use engine::script::debug::copies::execute_on_copies;
use engine::spec::flag;
use engine::{Args, Local, Outcome, Spec, YieldPoint, execute};
use proto::SharedBytes;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use storage::GateClosed;

/// What one thread or stack needs to run commands.
pub(super) struct Executor<E: Env> {
    pub shared: Arc<Shared<E>>,
    functions: HostFns<E>,
    thread: Thread,
    pub local: Local,
    /// For HOTKEYS.
    pub sample: RefCell<Sample>,
}

/// A command of a client.
pub(super) struct Call<'a> {
    pub client: &'a Arc<Client>,
    pub spec: &'static Spec,
    pub args: Args<'a>,
    pub raw: &'a [u8],
}

/// How the caller holds the global lock.
#[derive(Clone, Copy)]
pub(super) enum Access<'a> {
    /// Shared, on a worker.
    Script,
    /// Shared, on the side thread. Values may keep the command's buffer.
    Long(&'a SharedBytes, Option<&'a YieldPoint<'a>>),
    Exclusive(&'a GateClosed<'a>),
    /// The debugger works on copies of the keys, and needs no lock.
    Copies,
    /// The caller has not got the lock. The command waits, or gets BUSY.
    Denied,
}

impl<E: Env> Executor<E> {
    pub fn new(shared: Arc<Shared<E>>, functions: HostFns<E>, thread: Thread, worker: usize) -> Executor<E> {
        let mut local = Local::new(shared.env.rand(), shared.inboxes[worker].clone());
        local.effects.graphs.shared = Some(shared.graphs.clone());
        Executor { shared, functions, thread, local, sample: RefCell::default() }
    }

    /// Makes one attempt with the session in `done`, and leaves the reply there.
    pub fn run(&mut self, state: &BatchState, call: &Call, access: Access, done: &mut Done) -> Outcome {
        let (shared, stats) = (&self.shared, self.shared.stats_of(self.thread));
        let (session, out) = (&mut done.session, &mut done.reply);
        let before = (stats.lookups(), session.written);
        let closed = if let Access::Exclusive(closed) = access { Some(closed) } else { None };
        let mut host = NodeHost::new(&self.functions, shared, call.client, state);
        (host.is_exclusive, host.sample) = (closed.is_some(), Some(&self.sample));
        let context = &mut state.exec_context(shared, stats, &mut self.local, &mut host, closed);
        context.may_move = matches!(access, Access::Script);
        if let Access::Long(input, yield_point) = access {
            (context.input, context.yield_point) = (Some(input), yield_point);
        }
        let outcome = match access {
            Access::Denied => return shared.refuse_or_wait(context, session, &Ok(call.spec), out),
            Access::Copies => {
                let seed = [shared.env.rand(), shared.env.rand()];
                let outcome = execute_on_copies(context, session, call.spec, call.args, seed, out);
                session.written = before.1;
                outcome
            }
            _ => execute(context, session, &Ok(call.spec), call.args, Some(call.raw), out),
        };
        done.is_data =
            !call.spec.has(flag::STALE) || closed.is_some() || before != (stats.lookups(), session.written);
        (done.errand, done.emptied) = (host.errand.take(), host.emptied.take());
        outcome
    }

    /// As [`Executor::run`] under the exclusive global lock, if that is to be had.
    pub fn run_exclusively(&mut self, state: &BatchState, call: &Call, done: &mut Done) -> Outcome {
        let shared = self.shared.clone();
        let closed = state.lock_exclusively(&shared, &mut done.session);
        self.run(state, call, closed.as_ref().map_or(Access::Denied, Access::Exclusive), done)
    }

    /// Ends a command that has its reply: looks at the lease, and tells COMMANDLOG and HOTKEYS.
    pub fn finish(&mut self, state: &BatchState, call: &Call, outcome: &Outcome, done: &mut Done) {
        if done.reply.is_cut() {
            super::reply::refuse_cut_read(&done.session, call.spec, &mut done.reply, 0);
        }
        (done.term, done.is_void) = (state.term, state.has_lost_lease(&self.shared));
        done.is_last = !matches!(outcome, Outcome::Done);
        if matches!(outcome, Outcome::Blocked(_) | Outcome::Later) && done.errand.is_none() {
            // No answer could reach the client from here, and the command may have had its effect.
            let name = &call.spec.full_name;
            tracing::error!("'{name}' has not answered on its thread. Its client is disconnected");
        }
        let bytes = (call.raw.len(), done.reply.total_len());
        crate::observe::note_sizes(
            &self.shared,
            call.client,
            call.args,
            bytes,
            self.sample.get_mut(),
            state.now.mono,
        );
    }
}

impl<E: Env> Worker<E> {
    /// Takes the result of a command that has run on another thread.
    pub(super) fn complete(&self, mut done: Done) {
        let Some(connection) = self.connection(done.client) else {
            // It may have entered its client anywhere after that had left.
            engine::execute::transaction::unwatch(&mut done.session, &self.shared.engine);
            self.shared.tracking.end(done.client);
            return crate::observe::monitor::end_monitoring(&self.shared, done.client);
        };
        connection.is_long_command.set(false);
        let mut session = connection.session.borrow_mut();
        done.session.hand_over(&mut session);
        if connection.phase() != Phase::Waiting {
            return session.leave_lock_queue();
        }
        let written = if session.written == done.session.written { 0 } else { done.session.written };
        session.take_back(done.session);
        drop(session);
        let shown = if done.is_data { Shown::Everything } else { Shown::Nothing };
        let mut ending = Ending { term: done.term, written, shown, has_lost_lease: done.is_void };
        if let Some(command) = done.unrun {
            return self.run_next(&connection, command.to_vec());
        } else if let Some(errand) = done.errand {
            self.send_errand(&connection, &connection.session.borrow(), errand);
            ending = Ending::default();
        } else {
            connection.set_phase(if done.is_last { Phase::Closing } else { Phase::Ready });
        }
        self.reply_late(&connection, &mut done.reply, ending);
    }

    /// The command runs before whatever the client has sent since.
    pub(super) fn run_next(&self, connection: &Rc<Connection<E>>, command: Vec<u8>) {
        connection.put_back(command);
        connection.set_phase(Phase::Ready);
        self.reply_late(connection, &mut Default::default(), Ending::default());
    }

    pub(super) fn send_errand(
        &self,
        to: &Connection<E>,
        session: &engine::Session,
        errand: engine::regions::Errand,
    ) {
        let reply = PendingReply::new(self.inbox.clone(), to.id, session.is_resp3);
        self.shared.regions.send_home(errand, session, reply);
    }
}
