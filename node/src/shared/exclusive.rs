//! Waiting for the global lock: by commands, by the node's own work, and for a change of role.
//!
//! Invariant: a script that has written is stopped only if the node gives up its role or the script's slot.

use super::Shared;
use crate::env::Env;
use engine::spec::flag;
use engine::{ExecContext, Outcome, Session, Spec};
use proto::resp::Reply;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Wake, Waker};
use std::time::Duration;
use storage::lock_queue::{LockSet, Ticket};
use storage::{GateClosed, GateInside, GateReader};

/// Between two attempts when nobody will wake the waiter: it has met a pause, or a holder that is not listed in the queue.
pub(crate) const POLL: Duration = Duration::from_millis(1);
/// A change of role lets scripts run for so long. Choice: far below the shortest lease.
const GRACE_MS: u64 = 200;

impl<E: Env> Shared<E> {
    /// Takes the exclusive global lock for the node's own work, when the scripts and long commands that came earlier have ended.
    pub(crate) async fn close_gate_in_turn(&self, mut ticket: Ticket) -> GateClosed<'_> {
        loop {
            if let Some(closed) = self.engine.keyspace.close_in_turn(&mut ticket) {
                return closed;
            }
            next_attempt(&ticket).await;
        }
    }

    /// Takes the global lock shared, without blocking the thread while a script has it exclusively.
    pub(crate) async fn enter_gate_in_turn<'g>(&self, reader: &'g mut GateReader) -> GateInside<'g> {
        let (mut inside, mut ticket) = (reader.stand_before(), Ticket::default());
        while !inside.return_soon() {
            self.queue_at_gate(&mut ticket);
            next_attempt(&ticket).await;
        }
        inside
    }

    /// Locks a slot for the node's own work, without blocking the thread while a script has it.
    pub(crate) async fn lock_in_turn(&self, slot: proto::Slot) -> storage::SlotGuard<'_> {
        let (keyspace, mut ticket) = (&self.engine.keyspace, Ticket::default());
        loop {
            if let Some(guard) = keyspace.lock_soon(slot) {
                return guard;
            }
            let wanted = LockSet::new(&[slot], false);
            keyspace.lock_queue().miss(&mut ticket, &wanted, &wanted, true);
            next_attempt(&ticket).await;
        }
    }

    /// For a command or task that has not got the global lock shared.
    pub(crate) fn queue_at_gate(&self, ticket: &mut Ticket) {
        self.engine.keyspace.lock_queue().miss(ticket, &LockSet::default(), &LockSet::default(), false);
    }

    /// For a command that has not got the global lock. It gets BUSY if a slow script is in its way, and otherwise runs again.
    pub(crate) fn refuse_or_wait(
        &self,
        context: &mut ExecContext,
        session: &mut Session,
        resolved: &Result<&'static Spec, engine::Error>,
        out: &mut Reply,
    ) -> Outcome {
        let of_batch = std::mem::replace(&mut context.now, self.env.now());
        let is_refused = engine::refuse_busy(context, session, resolved, out);
        context.now = of_batch;
        match is_refused {
            true if resolved.as_ref().is_ok_and(|spec| spec.has(flag::ENDS_IF_REFUSED)) => Outcome::Close,
            true => Outcome::Done,
            false => Outcome::again_later(),
        }
    }

    /// Blocks a thread of a primary's stream until its next attempt. A slow script that only reads is ended for it.
    pub(crate) fn block_stream(&self, ticket: &Ticket) {
        /// Between two looks at whether the script has become slow, or the link has ended.
        const LOOK: Duration = Duration::from_millis(20);
        self.end_slow_scripts();
        if ticket.sleeps_with(&Waker::from(Arc::new(Unpark(std::thread::current())))) {
            std::thread::park_timeout(LOOK);
        } else {
            std::thread::yield_now();
        }
    }

    /// Takes the exclusive global lock for a change of role, which cannot wait: the control thread would miss its lease. A script that
    /// stays inside for longer than a moment is ended, even if it has written.
    pub fn close_gate(&self) -> GateClosed<'_> {
        let (keyspace, mut ticket) = (&self.engine.keyspace, Ticket::default());
        loop {
            if let Some(closed) = keyspace.gate().try_close() {
                return closed;
            }
            // No further script begins. Earlier waiters are passed, since they may be tasks of this thread.
            keyspace.lock_queue().miss(&mut ticket, &LockSet::GLOBAL, &LockSet::GLOBAL, false);
            self.end_long_scripts();
        }
    }

    /// Ends the slow scripts that have written nothing, since the primary's stream needs what they hold.
    pub fn end_slow_scripts(&self) {
        let slow_ms = self.settings().engine.busy_reply_threshold_ms;
        if slow_ms > 0 && self.engine.scripts.control.is_any() {
            self.engine.scripts.control.stop_readers(self.env.now().mono, slow_ms);
        }
    }

    /// Ends scripts that keep the node from changing its role.
    pub fn end_long_scripts(&self) {
        self.engine.scripts.control.stop(self.env.now().mono, GRACE_MS);
        self.env.stall(POLL);
    }

    /// Locks a slot that the node gives up at once. A script that holds it for longer than a moment is ended.
    pub fn lock_for_node(&self, slot: proto::Slot) -> storage::SlotGuard<'_> {
        let (keyspace, mut ticket) = (&self.engine.keyspace, Ticket::default());
        loop {
            if let Some(guard) = keyspace.lock_soon(slot) {
                return guard;
            }
            let wanted = LockSet::new(&[slot], false);
            keyspace.lock_queue().miss(&mut ticket, &wanted, &wanted, true);
            self.engine.scripts.control.stop_holders_of(slot, self.env.now().mono, GRACE_MS);
            self.env.stall(POLL);
        }
    }
}

/// Waits until an attempt that has failed is worth repeating.
pub(crate) async fn next_attempt(ticket: &Ticket) {
    if ticket.is_asleep() {
        poll_fn(|cx| if ticket.sleeps_with(cx.waker()) { Poll::Pending } else { Poll::Ready(()) }).await;
    } else {
        tokio::time::sleep(POLL).await;
    }
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
