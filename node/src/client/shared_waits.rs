//! The blocked commands of other nodes' clients, which share links (F18). Any thread can end one by its id.

use engine::keys::waiters::Waiter;
use proto::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// By their ids.
#[derive(Default)]
pub(crate) struct SharedWaits(Mutex<BTreeMap<u64, Wait>>);

#[derive(Clone)]
struct Wait {
    worker: usize,
    /// The client id of its link.
    link: u64,
    waiter: Arc<Waiter>,
}

/// The id of the first wait on a link. No client has such an id, and links do not count far enough to meet.
pub(crate) fn first_id(random: u64) -> u64 {
    1 << 62 | random >> 3
}

impl SharedWaits {
    pub fn add(&self, worker: usize, link: u64, waiter: Arc<Waiter>) {
        lock(&self.0).insert(waiter.session, Wait { worker, link, waiter });
    }
    pub fn remove(&self, id: u64) {
        lock(&self.0).remove(&id);
    }
    /// Ends a wait, and returns the worker that has to be told. `None`: it has ended already.
    pub fn claim(&self, id: u64) -> Option<usize> {
        let Wait { worker, waiter, .. } = lock(&self.0).get(&id).cloned()?;
        waiter.claim().then_some(worker)
    }
    /// Each wait, behind the client id of its link.
    pub fn with_links(&self) -> Vec<(u64, Arc<Waiter>)> {
        lock(&self.0).values().map(|wait| (wait.link, wait.waiter.clone())).collect()
    }
    pub fn all(&self) -> Vec<Arc<Waiter>> {
        lock(&self.0).values().map(|wait| wait.waiter.clone()).collect()
    }
}
