//! Replies to writes that wait until the append-only file or the in-sync replicas have the write.

use super::Shared;
use crate::client::inbox::WorkerMessage;
use crate::env::Env;
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

/// How far replies may leave, and in which term: see [`super::State::term`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Released {
    pub end: u64,
    pub term: u64,
}

/// Who may hold back replies to writes; see [`Shared::allow`].
pub mod reply_condition {
    /// Until the append-only file has it, with `appendfsync always` durably.
    pub const LOG: usize = 0;
    /// `durability`: until the in-sync set has it.
    pub const IN_SYNC: usize = 1;
}

/// What decides when the reply of a command may leave, in whichever way it has run.
#[derive(Clone, Copy, Default)]
pub(crate) struct Ending {
    /// The term in which it began.
    pub term: u64,
    /// The end of its writes in the replication stream, or 0.
    pub written: u64,
    pub shown: Shown,
    pub has_lost_lease: bool,
}

/// The writes that a reply may show.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Shown {
    #[default]
    Nothing,
    /// Those of the slots that it has locked, which are in the stream.
    Committed,
    /// The same, and those in its worker's stage.
    Staged,
    /// Also those in the stages of other workers. DBSIZE and a search see these without locking their slots.
    Everything,
}

impl<E: Env> Shared<E> {
    /// The offset that a reply waits for, and how far replies may leave now. `None`: its client has to be disconnected, because what
    /// it says may belong to another primary by now (W12).
    #[inline]
    pub(crate) fn reply_condition(&self, ending: Ending) -> Option<(u64, Released)> {
        let until = match ending.shown {
            _ if !self.state.is_gated.load(Ordering::Acquire) => 0,
            _ if !self.state.is_read_gated.load(Ordering::Acquire) => ending.written,
            Shown::Nothing => ending.written,
            Shown::Committed => self.feed.committed_end().0,
            Shown::Staged => engine::STAGED,
            Shown::Everything => self.feed.end().0,
        };
        let released = self.released();
        let is_of_ended_term = released.term != ending.term && (ending.shown != Shown::Nothing || until > 0);
        (!ending.has_lost_lease && !is_of_ended_term).then_some((until, released))
    }

    /// What may leave now.
    pub fn released(&self) -> Released {
        // In this order: a thread that sees an offset of a later term sees that term as well.
        let end = self.state.released.load(Ordering::Acquire);
        Released { end, term: self.state.term.load(Ordering::Acquire) }
    }

    /// As [`Shared::released`], for a task that waits until it may pass on more of the stream (D26).
    pub(crate) fn released_for_waiter(&self) -> Released {
        if self.state.is_short_of_copies.load(Ordering::Relaxed) {
            self.state.is_release_awaited.store(true, Ordering::SeqCst);
        }
        self.released()
    }

    /// Lets held replies go whose units end at or before `end`.
    fn release(&self, end: u64) {
        let has_moved = self.state.released.fetch_max(end, Ordering::SeqCst) < end;
        if has_moved && self.state.is_release_awaited.swap(false, Ordering::SeqCst) {
            for inbox in
                self.inboxes.iter().filter(|inbox| inbox.awaits_release.swap(false, Ordering::SeqCst))
            {
                inbox.post(WorkerMessage::Released);
            }
        }
    }

    /// Whether replies wait for the append-only file from now on.
    pub fn hold_for_log(&self, is_held: bool) {
        self.state.is_log_awaited.store(is_held, Ordering::SeqCst);
        self.renew_log_gate();
    }

    /// The append-only file has the feed up to `end`.
    pub fn log_took(&self, end: u64) {
        self.state.log_taken.fetch_max(end, Ordering::SeqCst);
        self.renew_log_gate();
    }

    /// The feed has something for the append-only file.
    pub fn is_log_behind(&self) -> bool {
        self.state.log_taken.load(Ordering::Relaxed) < self.feed.end().0
    }

    /// Lets replies go as far as the append-only file keeps its promise: with `appendfsync always` what is durable, else what
    /// the kernel has, so that a killed process loses nothing of it.
    pub(crate) fn renew_log_gate(&self) {
        let mut gates = self.gates();
        let state = &self.state;
        let taken = match self.settings().appendfsync {
            crate::config::Fsync::Always => &state.log_synced,
            _ => &state.log_taken,
        };
        let is_awaited = state.is_log_awaited.load(Ordering::SeqCst);
        gates[reply_condition::LOG] = is_awaited.then(|| taken.load(Ordering::SeqCst));
        self.open(&gates);
    }

    /// A [`reply_condition`] lets replies go whose units end at or before `end`; `None`: all of them. What all gates let
    /// through is released.
    pub fn allow(&self, gate: usize, end: Option<u64>) {
        let mut gates = self.gates();
        gates[gate] = end;
        self.open(&gates);
    }

    fn open(&self, gates: &[Option<u64>; 2]) {
        let held = gates.iter().flatten().min().copied();
        self.state.is_gated.store(held.is_some(), Ordering::SeqCst);
        self.release(held.unwrap_or_else(|| self.feed.end().0));
    }

    fn gates(&self) -> MutexGuard<'_, [Option<u64>; 2]> {
        self.state.gates.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A reply that was held just when the last gate opened is let go.
    pub fn release_if_open(&self) {
        let gates = self.gates();
        if gates.iter().all(Option::is_none) {
            self.release(self.feed.end().0);
        }
    }

    /// The feed began again at `end`: what was said of its offsets before holds no more.
    pub fn restart_release(&self, end: u64) {
        let _gates = self.gates();
        self.state.released.store(end, Ordering::SeqCst);
        self.inboxes.iter().for_each(|m| m.post(WorkerMessage::Released));
    }

    /// Holds all replies, also to reads, until the in-sync set has confirmed the stream (D13). A term or synchronous replication begins so.
    pub fn hold_all(&self) {
        let mut gates = self.gates();
        gates[reply_condition::IN_SYNC] = Some(0);
        self.state.released.store(0, Ordering::SeqCst);
        self.state.is_gated.store(true, Ordering::SeqCst);
        self.state.is_read_gated.store(true, Ordering::SeqCst);
    }

    /// A term has ended: what it had not acknowledged never leaves; those who wait for it are disconnected, since
    /// its outcome is not known. The caller knows that this node does not serve.
    pub fn end_term(&self) {
        self.void_held_replies();
        self.stop_waiting_for_replicas();
    }

    pub(crate) fn stop_waiting_for_replicas(&self) {
        self.state.is_read_gated.store(false, Ordering::SeqCst);
        self.allow(reply_condition::IN_SYNC, None);
    }

    /// Disconnects the clients whose replies are held, or whose commands are running on data.
    pub(crate) fn void_held_replies(&self) {
        self.state.term.fetch_add(1, Ordering::SeqCst);
        for inbox in self.inboxes.iter() {
            inbox.post(WorkerMessage::Released);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, NodeSettings};
    use crate::env::Real;
    use std::sync::Arc;

    #[test]
    fn a_reply_waits_for_what_it_shows_and_ends_with_its_term() {
        let (env, config) = (Real::new(Arc::new(storage::MemDisk::new())), Config::default());
        let settings = NodeSettings::from(&config);
        let shared = crate::node::build(env, config, settings, 1).0;
        let ping = Ending::default();
        let (read, write) = (Ending { shown: Shown::Staged, ..ping }, Ending { written: 7, ..ping });
        let offsets = || [ping, read, write].map(|ending| Some(shared.reply_condition(ending)?.0));
        assert_eq!(offsets(), [Some(0); 3]);
        assert_eq!(shared.reply_condition(Ending { has_lost_lease: true, ..read }), None);
        shared.hold_for_log(true);
        assert_eq!(offsets(), [Some(0), Some(0), Some(7)]);
        shared.hold_all();
        assert_eq!(offsets(), [Some(0), Some(engine::STAGED), Some(7)]);
        shared.void_held_replies();
        assert_eq!(offsets(), [Some(0), None, None]);
    }
}
