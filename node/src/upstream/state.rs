//! What other threads see of the relay.

use crate::client::registry::Client;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::mpsc;

/// Clients that came to `router-port`.
pub type UpstreamInbox<S> = mpsc::UnboundedReceiver<(S, Arc<Client>)>;

/// See the module's head.
pub struct UpstreamHandle<S> {
    /// `None`: the node ends.
    clients: Mutex<Option<mpsc::UnboundedSender<(S, Arc<Client>)>>>,
    /// Taken by the thread, which starts with the first client.
    inbox: Mutex<Option<UpstreamInbox<S>>>,
    /// Clients that count for `maxclients` here. While this node serves one, its connection to `port` counts in its place.
    pub(super) counted: AtomicUsize,
}

impl<S> Default for UpstreamHandle<S> {
    fn default() -> Self {
        let (clients, inbox) = mpsc::unbounded_channel();
        UpstreamHandle {
            clients: Mutex::new(Some(clients)),
            inbox: Mutex::new(Some(inbox)),
            counted: AtomicUsize::new(0),
        }
    }
}

impl<S> UpstreamHandle<S> {
    /// How many count for `maxclients`.
    pub fn clients(&self) -> usize {
        self.counted.load(Ordering::Relaxed)
    }
    pub fn take(&self, socket: S, client: Arc<Client>) {
        if let Some(clients) = &*self.clients.lock().unwrap_or_else(PoisonError::into_inner) {
            // An error: the node ends.
            let _ = clients.send((socket, client));
        }
    }
    /// Ends the thread, if it runs.
    pub fn stop(&self) {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
    /// `None`: the thread runs already.
    pub(super) fn inbox(&self) -> Option<UpstreamInbox<S>> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
