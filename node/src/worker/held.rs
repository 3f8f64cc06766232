//! Replies that wait until their writes are kept: in the append-only file, or by the in-sync set. Where there are replicas,
//! replies to writes wait until those have been sent the writes ([`crate::replica::outlets`]). Short replies to scripts and other
//! commands off the fast path wait for the end of a batch of several clients.
//!
//! What a batch has written goes to the append-only file once, behind the last of its connections; then their replies leave.
//! Those that have to wait for longer are sent when the worker hears that they may.
//!
//! Invariant: a worker that holds replies has said so ([`crate::shared::State::is_release_awaited`]) before it looked for the last time
//! how far they may leave.

use super::Worker;
use super::connection::Connection;
use crate::client::inbox::WorkerMessage;
use crate::env::Env;
use crate::shared::held_replies::Released;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// The clients whose replies have not left at the end of their batch. A release looks at these, and not at thousands of idle ones.
#[derive(Default)]
pub(super) struct Unsent {
    pub clients: BTreeSet<u64>,
    /// At the last release.
    seen: Option<Released>,
}

impl<E: Env> Worker<E> {
    /// A connection's reply, which may leave at `until`, was sent while `released` held, or waits for the batch's end in any
    /// case. Returns whether it waits; the batch's end looks after it.
    pub(crate) fn hold(
        &self,
        connection: &Rc<Connection<E>>,
        until: u64,
        released: Released,
        is_late: bool,
    ) -> bool {
        let is_held = (is_late || until > released.end) && !connection.is_closed();
        if is_held {
            self.held.borrow_mut().push(connection.clone());
        }
        is_held
    }

    /// Has the log take what the batch's replies wait for, and sends those that may leave.
    pub(crate) fn send_held(&self) {
        if self.held.borrow().is_empty() {
            return;
        }
        if self.shared.state.is_log_awaited.load(Ordering::Acquire) {
            self.shared.persist.tail.commit(&self.shared, self.shared.feed.committed_end().0);
        }
        let released = self.released();
        let mut held = self.held.take();
        let mut is_left = false;
        for connection in held.drain(..) {
            self.send_on(&connection, released);
            if connection.output_bytes() > 0 {
                self.unsent.borrow_mut().clients.insert(connection.id);
                is_left = true;
            }
            if !connection.is_at_ease() {
                connection.wake();
            }
        }
        *self.held.borrow_mut() = held;
        if is_left {
            self.await_release(released);
        }
    }

    /// Sends what may leave since the last look.
    pub(super) fn send_released(&self) {
        let released = self.released();
        let mut is_left = false;
        let Unsent { clients, seen } =
            self.unsent.replace(Unsent { clients: BTreeSet::new(), seen: Some(released) });
        let connections: Vec<_> =
            if seen.is_some_and(|seen| seen.term == released.term && seen.end <= released.end) {
                clients.into_iter().filter_map(|client| self.connection(client)).collect()
            } else {
                // Replies that only waited for their socket may be void now, or held.
                self.connections.borrow().values().cloned().collect()
            };
        for connection in connections.iter().filter(|c| c.output_bytes() > 0) {
            self.send_on(connection, released);
            if connection.output_bytes() == 0 || connection.is_cut() {
                connection.wake();
            }
            if connection.output_bytes() > 0 && !connection.is_closed() {
                self.unsent.borrow_mut().clients.insert(connection.id);
                is_left = true;
            }
        }
        if is_left {
            self.await_release(released);
        }
    }

    fn send_on(&self, connection: &Rc<Connection<E>>, released: Released) {
        if connection.flush(released).is_err() {
            connection.close(false);
        }
        self.count_buffers(connection);
    }

    fn await_release(&self, seen: Released) {
        self.inbox.awaits_release.store(true, Ordering::SeqCst);
        self.shared.state.is_release_awaited.store(true, Ordering::SeqCst);
        if self.released() != seen {
            self.inbox.post(WorkerMessage::Released);
        }
    }
}
