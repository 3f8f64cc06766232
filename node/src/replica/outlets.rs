//! Replicas get what a batch has written before its clients get their replies.
//!
//! Programs write at the primary and read at a replica at once. Replication is asynchronous, but Redis sends to its replicas
//! before it answers, so that on one machine such a read finds the new value. Here a link is a task of one worker, which would
//! come to it when the replies have left. So a link that has nothing to send lends its reader, and each worker that has written
//! sends on all links before its replies leave. Without this 86 % of such reads were old, with it less than 1 %. Who appends to the
//! feed elsewhere wakes the link's task.
//!
//! Invariant: a link's bytes are sent either by its task, or under the lock of [`Outlets`].

use super::state::ReplicationState;
use super::sync_queue::Waker;
use replication::feed::Reader;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The links that workers may send on, by client.
#[derive(Default)]
pub struct Outlets {
    all: Mutex<BTreeMap<u64, Outlet>>,
    is_any: AtomicBool,
}

/// A link that its task has lent.
pub(super) struct Outlet {
    pub client: Arc<crate::client::registry::Client>,
    pub reader: Reader,
    /// Does not block.
    pub socket: Box<dyn Write + Send>,
    /// Of the history that the replica follows.
    pub turn: u64,
    pub wake: Arc<Waker>,
    /// The task has to go on: the socket is full or broken, or the history ended.
    pub is_over: bool,
}

/// Bytes taken from the feed at a time.
const SEND_BYTES: usize = 64 * 1024;

/// What a worker's thread is at.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Round {
    #[default]
    None,
    /// It sends at the end if it has written.
    Begun,
    /// A link relies on it.
    Due,
}

thread_local! {
    static ROUND: Cell<Round> = const { Cell::new(Round::None) };
}

/// Whether this thread will send what it has just appended to the feed. From now on it must.
pub(super) fn will_send() -> bool {
    ROUND.with(|round| {
        let is_begun = round.get() != Round::None;
        if is_begun {
            round.set(Round::Due);
        }
        is_begun
    })
}

impl Outlets {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Outlet>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// Where a link stands that was lent.
    pub(super) fn position(&self, client: u64) -> Option<u64> {
        self.lock().get(&client).map(|outlet| outlet.reader.position().0)
    }

    /// Has the tasks of all links take them back.
    pub(super) fn wake_all(&self) {
        self.lock().values().for_each(|outlet| outlet.wake.notify());
    }

    /// Takes a link back; its task sends again.
    pub(super) fn take(&self, client: u64) -> Option<Outlet> {
        let mut all = self.lock();
        let outlet = all.remove(&client)?;
        outlet.wake.is_lent.store(false, Ordering::SeqCst);
        self.is_any.store(!all.is_empty(), Ordering::Relaxed);
        Some(outlet)
    }
}

impl ReplicationState {
    /// Lends a link to the workers until its task is woken. `net_out` counts what is sent.
    pub(super) fn lend(&self, client: u64, mut outlet: Outlet, net_out: &AtomicU64) {
        let mut all = self.outlets.lock();
        outlet.wake.is_lent.store(true, Ordering::SeqCst);
        outlet.send(self, net_out);
        all.insert(client, outlet);
        self.outlets.is_any.store(true, Ordering::Relaxed);
    }

    /// A worker begins to run what came: until [`ReplicationState::end_round`] no other thread is woken for what it appends.
    /// False: there is nobody to send to.
    #[inline]
    pub fn begin_round(&self) -> bool {
        let is_any = self.outlets.is_any();
        if is_any {
            ROUND.set(Round::Begun);
        }
        is_any
    }

    /// Sends what is new, if this thread has appended something. `has_written`: replies to writes are about to leave.
    pub fn end_round(&self, has_written: bool, net_out: &AtomicU64) {
        if ROUND.replace(Round::None) == Round::Due || has_written {
            self.outlets.lock().values_mut().for_each(|outlet| outlet.send(self, net_out));
        }
    }
}

impl Outlet {
    /// Sends all there is. On return its task is woken by the next append, unless it was woken now.
    fn send(&mut self, replication: &ReplicationState, net_out: &AtomicU64) {
        while !self.is_over {
            let pieces = self.reader.pieces(SEND_BYTES).unwrap_or_default();
            if pieces.is_empty() && !self.reader.wait() {
                return;
            }
            // Behind the look at the feed, before anything is sent: see the head of `primary`.
            self.is_over = replication.turn() != self.turn || pieces.is_empty() && self.is_stuck();
            for piece in pieces {
                if self.is_over {
                    break;
                }
                // The task meets the error again.
                let sent = self.socket.write(&piece).unwrap_or(0);
                self.reader.advance(self.reader.position().plus(sent as u64));
                net_out.fetch_add(sent as u64, Ordering::Relaxed);
                self.client.count_output(sent);
                self.is_over = sent < piece.len();
            }
            if self.is_over {
                self.wake.notify();
            }
        }
    }

    /// What it needs is not held any more.
    fn is_stuck(&self) -> bool {
        self.reader.pieces(1).is_err()
    }
}
