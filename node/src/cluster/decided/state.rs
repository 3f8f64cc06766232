//! Decided indexes, regions or libraries that wait for the global lock, because a script or long command runs.

use proto::lock;
use std::sync::Mutex;
use storage::lock_queue::Ticket;
use storage::{GateClosed, Keyspace};
use tokio::sync::Notify;

/// The wait of one kind of decision. Only the control thread uses it.
#[derive(Default)]
pub(crate) struct Pending {
    /// `Some` during a wait. These run at its end.
    answers: Mutex<Option<Vec<Box<dyn FnOnce() + Send>>>>,
    ticket: Mutex<Ticket>,
    begun: Notify,
}

impl Pending {
    /// Takes the exclusive global lock. `None`: a task waits for it, and then puts the latest decision in force.
    pub(super) fn close_gate<'k>(
        &self,
        keyspace: &'k Keyspace,
        mut ticket: Ticket,
    ) -> Option<GateClosed<'k>> {
        if lock(&self.answers).is_some() {
            return None;
        }
        let closed = keyspace.close_in_turn(&mut ticket);
        if closed.is_none() {
            *lock(&self.answers) = Some(Vec::new());
            *lock(&self.ticket) = ticket;
            self.begun.notify_one();
        }
        closed
    }

    /// Returns the place in the queue for locks when the next wait begins.
    pub(super) async fn next(&self) -> Ticket {
        self.begun.notified().await;
        std::mem::take(&mut lock(&self.ticket))
    }

    /// Runs `answer` when nothing waits any more.
    pub(super) fn when_in_force(&self, answer: impl FnOnce() + Send + 'static) {
        if let Some(answers) = &mut *lock(&self.answers) {
            return answers.push(Box::new(answer));
        }
        answer();
    }

    pub(super) fn end(&self) {
        let answers = lock(&self.answers).take();
        for answer in answers.into_iter().flatten() {
            answer();
        }
    }
}
