//! Clients that wait: for keys, for what others do, for their time to be up.

use super::Worker;
use super::connection::{Connection, Phase};
use crate::env::Env;
use crate::observe;
use crate::shared::held_replies::Ending;
use engine::Error;
use engine::keys::waiters::SlotWaiters;
use proto::Slot;
use proto::resp::Reply;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const UNBLOCKED: &[u8] = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";
pub(crate) const FAREWELL: &str = "TRYAGAIN This node is shutting down";

impl<E: Env> Worker<E> {
    pub(super) fn block(&self, connection: &Rc<Connection<E>>, waiter: Arc<engine::keys::waiters::Waiter>) {
        self.shared.counters.blocked.fetch_add(1, Ordering::Relaxed);
        if waiter.timeout_ms > 0 {
            connection.blocked_at.set(self.shared.env.now().mono);
            let sleep = tokio::time::sleep(Duration::from_millis(waiter.timeout_ms));
            self.keep_timer_before(sleep.deadline());
            *connection.deadline.borrow_mut() = Some(Box::pin(sleep));
        }
        connection.block(waiter);
    }

    /// tokio interrupts its own event loop for a timer that ends before all others. That would cost each blocking pop two system calls.
    pub(super) fn keep_timer_before(&self, deadline: Instant) {
        let mut first = self.first_timer.borrow_mut();
        if first.as_ref().is_none_or(|timer| timer.is_elapsed() || timer.deadline() > deadline) {
            let timer = first.insert(Box::pin(tokio::time::sleep_until(deadline)));
            _ = timer.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        }
    }

    /// A waiting connection's reply has come.
    pub(super) fn answer(&self, connection: &Rc<Connection<E>>, bytes: Vec<u8>, written: u64) {
        let (phase, waiter) = (connection.phase(), connection.waiter());
        if let Some(waiter) = &waiter {
            self.shared.counters.blocked.fetch_sub(1, Ordering::Relaxed);
            if self.shared.observe.report_ticks() == 0 {
                self.tell_served(connection, waiter);
            }
        }
        *connection.deadline.borrow_mut() = None;
        let ending = Ending { term: self.released().term, written, ..Ending::default() };
        if self.is_in_doubt(written) {
            return connection.close(false);
        }
        if written > 0 {
            connection.session.borrow_mut().written = written;
        }
        if matches!(phase, Phase::Blocked | Phase::Waiting) {
            self.postpone(connection, false);
            connection.set_phase(Phase::Ready);
        }
        self.reply_to_waiting(connection, bytes, ending);
    }

    /// Whether what has served a client was written by a term that is over, or to too few copies.
    pub(super) fn is_in_doubt(&self, written: u64) -> bool {
        let state = &self.shared.state;
        written > 0
            && self.shared.settings().durability != crate::config::Durability::Async
            && (state.is_replica.load(Ordering::Acquire) || state.is_short_of_copies.load(Ordering::Relaxed))
    }

    /// A connection that waited has its reply: it reads on, or goes on with what came meanwhile.
    pub(crate) fn go_on(&self, connection: &Rc<Connection<E>>) {
        connection.has_deferred.set(connection.input_bytes() > 0);
        self.count_buffers(connection);
        connection.wake();
    }

    /// A command that waited has been served: it belongs into the log of slow ones if all do.
    #[cold]
    pub(super) fn tell_served(&self, connection: &Rc<Connection<E>>, waiter: &engine::keys::waiters::Waiter) {
        let args: Vec<&[u8]> = waiter.args().iter().map(|a| a.as_slice()).collect();
        observe::was_served(&self.shared, &connection.client, waiter.spec, &args);
    }

    /// The waiter's queues cannot be served by another: the command runs again here.
    pub(super) fn run_again(&self, connection: &Rc<Connection<E>>) {
        let Some(waiter) = connection.waiter() else { return };
        if waiter.claim() || connection.client.is_retry_claimed.swap(false, Ordering::Relaxed) {
            self.resubmit(connection, &waiter);
        }
    }

    /// As [`Worker::run_again`], for a wait that was claimed.
    pub(super) fn resubmit(
        &self,
        connection: &Rc<Connection<E>>,
        waiter: &Arc<engine::keys::waiters::Waiter>,
    ) {
        self.end_wait(waiter);
        let mut args = waiter.args().to_vec();
        // Another node's router takes the time off by itself.
        if !waiter.runs_again && !connection.session.borrow().marks_refusals {
            let (mut begun, now) = (connection.blocked_at.get(), self.shared.env.now().mono);
            crate::route::hold::shorten_wait(waiter.spec, &mut args, &mut begun, now);
        }
        self.run_first(connection, &args);
    }

    fn run_first(&self, connection: &Rc<Connection<E>>, args: &[Vec<u8>]) {
        let mut again = Vec::new();
        proto::resp::encode_command(args, &mut again);
        *connection.deadline.borrow_mut() = None;
        self.run_next(connection, again);
    }

    /// A waiting connection's time is up.
    pub fn time_up(&self, connection: &Rc<Connection<E>>) {
        *connection.deadline.borrow_mut() = None;
        if connection.waiter().is_some_and(|waiter| waiter.runs_again) {
            return self.run_again(connection);
        }
        if let Some(waiter) = connection.waiter()
            && waiter.claim()
        {
            self.end_wait(&waiter);
            if let Some(args) = waiter.args_at_timeout() {
                return self.run_first(connection, args);
            }
            let reply = waiter.timeout_reply();
            self.finish_wait(connection, &reply);
        }
    }

    /// Ends a wait that was claimed for that. `count`: what one for copies would answer.
    pub(super) fn unblock(&self, connection: &Rc<Connection<E>>, is_error: bool, count: Option<Vec<u8>>) {
        let (spec_id, reply) = match (connection.waiter(), count) {
            (Some(waiter), _) => {
                self.end_wait(&waiter);
                (waiter.spec().id, waiter.timeout_reply())
            }
            (None, Some(count)) if connection.phase() == Phase::Waiting => {
                (connection.client.command.load(Ordering::Relaxed) - 1, count)
            }
            // The wait that was meant has ended, and another has begun.
            (None, None) if connection.client.waits_away.load(Ordering::Relaxed) => return,
            (None, None) if connection.is_routed() => return self.unblock_away(connection, is_error),
            _ => return,
        };
        self.postpone(connection, false);
        if !is_error {
            return self.finish_wait(connection, &reply);
        }
        self.stats().count_error("UNBLOCKED".into());
        self.stats().commands[spec_id].failed.add(1);
        self.finish_wait(connection, UNBLOCKED);
    }

    /// Ends a wait for keys that this node does not serve any more.
    pub(super) fn end_demoted(&self, connection: &Rc<Connection<E>>) {
        let Some(waiter) = connection.waiter() else { return };
        if self.shared.view.load().is_some() {
            // It is answered with MOVED, or a router has it wait on at the new primary.
            return self.resubmit(connection, &waiter);
        }
        self.end_wait(&waiter);
        self.postpone(connection, false);
        self.stats().count_error("UNBLOCKED".into());
        self.stats().commands[waiter.spec().id].failed.add(1);
        self.finish_wait(connection, crate::replica::wait::DEMOTED);
        connection.close(true);
    }

    /// Tells a router that nothing has run which is not answered yet. Otherwise it would not know, and disconnect its clients.
    pub(super) fn refuse_the_rest(&self, connection: &Rc<Connection<E>>) {
        self.refuse_shared_waits_of(connection);
        if matches!(connection.phase(), Phase::Ready | Phase::InBatch | Phase::Parked) {
            let mut out = Reply::new(false);
            let error = Error::text(FAREWELL);
            engine::execute::hop::refuse(&connection.session.borrow(), 0, &[], &error, &mut out);
            connection.send(out.as_bytes(), 0, self.released());
            connection.close(true);
        }
    }

    pub(super) fn finish_wait(&self, connection: &Rc<Connection<E>>, reply: &[u8]) {
        connection.set_phase(Phase::Ready);
        self.reply_to_waiting(connection, reply.to_vec(), Ending::default());
    }

    fn reply_to_waiting(&self, connection: &Rc<Connection<E>>, mut reply: Vec<u8>, ending: Ending) {
        if !connection.session.borrow_mut().end_reply() {
            reply.clear();
        }
        self.reply_late(connection, &mut Reply::encoded(reply), ending);
    }

    /// Takes a waiter out of the queues beside its slots: later from one that is held, maybe by a script without end.
    pub(super) fn end_wait(&self, waiter: &Arc<engine::keys::waiters::Waiter>) {
        waiter.claim();
        self.shared.counters.blocked.fetch_sub(1, Ordering::Relaxed);
        for slot in waiter.slots() {
            if !self.take_out(waiter, slot) {
                self.left_waiters.borrow_mut().push((waiter.clone(), slot));
            }
        }
    }

    /// False: the slot is held.
    pub(super) fn take_out(&self, waiter: &Arc<engine::keys::waiters::Waiter>, slot: Slot) -> bool {
        let Some(mut guard) = self.shared.engine.keyspace.lock_soon(slot) else { return false };
        let state = guard.state_mut();
        if let Some(side) = state.side.as_mut().and_then(|s| s.downcast_mut::<SlotWaiters>()) {
            side.forget(waiter);
            if side.is_empty() {
                state.side = None;
            }
        }
        true
    }
}
