//! What other threads see of the HTTP thread: its inbox, and the history that it keeps.

use crate::observe::history::History;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::mpsc;

/// Connections that are served at one time. Choice: far more than scrapers and balancers open.
pub const CONNECTIONS_MAX: usize = 64;

/// An accepted connection.
pub struct Visit<S> {
    pub socket: S,
    pub peer: SocketAddr,
    /// It is one too many, so an older one is closed.
    pub is_over_limit: bool,
    pub(super) place: Place,
}

/// Counts a connection until its end.
pub(super) struct Place(Arc<AtomicUsize>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What another thread leaves for this one.
pub type Work = Box<dyn FnOnce() + Send>;

/// What the HTTP thread receives.
pub enum Message<S> {
    Visit(Visit<S>),
    Work(Work),
    /// It ends.
    Stop,
}
pub type HttpInbox<S> = mpsc::UnboundedReceiver<Message<S>>;

/// See the module's head.
pub struct HttpHandle<S> {
    messages: mpsc::UnboundedSender<Message<S>>,
    /// Taken by the thread, which starts with the first port.
    inbox: Mutex<Option<HttpInbox<S>>>,
    open: Arc<AtomicUsize>,
    history: Mutex<History>,
    disk_space: Mutex<Option<(u64, u64)>>,
}

impl<S> Default for HttpHandle<S> {
    fn default() -> Self {
        let (messages, inbox) = mpsc::unbounded_channel();
        HttpHandle {
            messages,
            inbox: Mutex::new(Some(inbox)),
            open: Arc::default(),
            history: Mutex::default(),
            disk_space: Mutex::default(),
        }
    }
}

impl<S> HttpHandle<S> {
    /// Hands over a connection. Above [`CONNECTIONS_MAX`] it takes the place of another. It is closed if as many again wait
    /// for the thread.
    pub fn take(&self, socket: S, peer: SocketAddr) {
        let place = Place(self.open.clone());
        let others = self.open.fetch_add(1, Ordering::Relaxed);
        if others < 2 * CONNECTIONS_MAX {
            let is_over_limit = others >= CONNECTIONS_MAX;
            // An error: the node ends.
            let _ = self.messages.send(Message::Visit(Visit { socket, peer, is_over_limit, place }));
        }
    }
    /// Ends the thread, if it runs.
    pub fn stop(&self) {
        let _ = self.messages.send(Message::Stop);
    }
    /// Has the thread do something. Where it does not run, the caller does it.
    pub fn run(&self, work: Work) {
        let is_running = self.inbox.lock().unwrap_or_else(PoisonError::into_inner).is_none();
        if !is_running {
            return work();
        }
        // An error: the node ends.
        let _ = self.messages.send(Message::Work(work));
    }
    /// `None`: the thread runs already.
    pub(super) fn inbox(&self) -> Option<HttpInbox<S>> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
    /// Free bytes and size of the data folder's disk, as last asked for. `None` without `http-port`.
    pub(crate) fn disk_space(&self) -> Option<(u64, u64)> {
        *self.disk_space.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub(super) fn set_disk_space(&self, space: Option<(u64, u64)>) {
        *self.disk_space.lock().unwrap_or_else(PoisonError::into_inner) = space;
    }
    /// Empty without `http-port`.
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_are_marked_and_far_too_many_closed() {
        let handle = HttpHandle::default();
        let mut inbox = handle.inbox().expect("nobody has it yet");
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        (0..3 * CONNECTIONS_MAX).for_each(|i| handle.take(i, peer));
        let mut next = || match inbox.try_recv() {
            Ok(Message::Visit(visit)) => Some(visit),
            _ => None,
        };
        let mut visits: Vec<Visit<usize>> = std::iter::from_fn(&mut next).collect();
        assert_eq!(visits.len(), 2 * CONNECTIONS_MAX);
        assert!(visits.iter().all(|v| v.is_over_limit == (v.socket >= CONNECTIONS_MAX)));
        visits.truncate(1);
        handle.take(0, peer);
        assert!(!next().expect("there is room again").is_over_limit);
    }
}
