//! What the threads of a node see of its links to other regions.

use engine::regions::Regions;
use proto::Mono;
use regions::Region;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};

/// Work for the control thread. Each client has one at most, and so has each link.
pub type Job = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// See the module's head.
pub struct RegionState {
    /// Registry and ledgers.
    pub data: Arc<Regions>,
    /// Held while the registry is being changed from here.
    pub turn: tokio::sync::Mutex<()>,
    /// Rings when another region has acknowledged something.
    pub acknowledged: Notify,
    /// Of all ledgers, a moment ago.
    pub ledger_bytes: AtomicU64,
    pub has_thread: AtomicBool,
    pub is_stopped: AtomicBool,
    peers: Mutex<BTreeMap<Region, Peer>>,
    jobs: mpsc::UnboundedSender<Job>,
    inbox: Mutex<Option<mpsc::UnboundedReceiver<Job>>>,
}

/// Another region, as this node's links see it.
#[derive(Clone, Default)]
pub struct Peer {
    /// It has all that was written here before this time.
    pub acked_until: Mono,
    /// Since when this node is a primary that owes it changes. `None`: it is not.
    pub owed_since: Option<Mono>,
    /// By the address of its primary.
    pub links: BTreeMap<String, LinkState>,
    /// The links have all slots of this node.
    pub is_covered: bool,
    pub rtt: Duration,
    pub sent_bytes: u64,
    /// When one of its nodes last answered, and when one of its links last called.
    pub last_seen: Option<Mono>,
    pub last_heard: Option<Mono>,
    /// Why the last link has ended.
    pub error: String,
}

#[derive(Clone, Copy, Default)]
pub struct LinkState {
    pub is_up: bool,
    /// Some of its slots are not filled yet over there.
    pub is_filling: bool,
    pub acked_until: Mono,
}

impl Peer {
    /// After a link has come further.
    pub fn renew_acked(&mut self) {
        let least = self.links.values().map(|link| link.acked_until).min().filter(|_| self.is_covered);
        self.acked_until = self.acked_until.max(least.unwrap_or_default());
    }
    pub fn has_all_before(&self, time: Mono) -> bool {
        self.acked_until > time
    }
}

impl RegionState {
    pub fn new(data: Arc<Regions>) -> RegionState {
        let (jobs, inbox) = mpsc::unbounded_channel();
        RegionState {
            data,
            turn: Default::default(),
            acknowledged: Notify::new(),
            ledger_bytes: Default::default(),
            has_thread: Default::default(),
            is_stopped: Default::default(),
            peers: Mutex::default(),
            jobs,
            inbox: Mutex::new(Some(inbox)),
        }
    }

    pub fn peers(&self) -> MutexGuard<'_, BTreeMap<Region, Peer>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn with_peer<T>(&self, region: Region, f: impl FnOnce(&mut Peer) -> T) -> T {
        f(self.peers().entry(region).or_default())
    }

    /// Has the control thread run what `make` makes.
    pub fn spawn<F: Future<Output = ()> + 'static>(&self, make: impl FnOnce() -> F + Send + 'static) {
        // Nobody takes it when the node ends.
        _ = self.jobs.send(Box::new(move || Box::pin(make())));
    }
    pub(super) fn take_jobs(&self) -> mpsc::UnboundedReceiver<Job> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner).take().expect("one task runs the jobs")
    }
}
