//! Published messages that wait for other regions.

use proto::Mono;
use regions::Region;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

/// See the module's head.
#[derive(Default)]
pub(crate) struct Messages {
    pub queues: Mutex<BTreeMap<Region, Queue>>,
    pub added: Notify,
    /// Each counts once for each region that may lack it.
    pub dropped: AtomicU64,
}

#[derive(Default)]
pub(crate) struct Queue {
    /// Each with the time of its PUBLISH.
    pub commands: VecDeque<(Mono, Arc<[u8]>)>,
    pub bytes: usize,
}
