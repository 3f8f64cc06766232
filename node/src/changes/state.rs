//! What all threads of a node see of change feeds.

use changes::{FeedId, Version};
use engine::feeds::Feeds;
use gossip::Topology;
use proto::{Mono, lock};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::Notify;

pub(crate) struct ChangesState {
    pub feeds: Arc<Feeds>,
    /// Wakes the sender.
    pub news: Arc<Notify>,
    deliveries: Mutex<BTreeMap<FeedId, Delivery>>,
    pub is_stopped: AtomicBool,
    /// Held while [`UNSAVED_FILE`] is changed.
    pub(super) unsaved_file: Arc<Mutex<UnsavedFile>>,
}

/// It is there while the next process may lack writes that clients have seen.
pub(super) const UNSAVED_FILE: &str = "changes-unsaved";

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum UnsavedFile {
    /// Its gap may be owed.
    #[default]
    OfEarlierProcess,
    Own,
    /// A shutdown has saved all, so the file is not written again.
    Removed,
}

/// How the sender fares with one feed.
#[derive(Default)]
pub(crate) struct Delivery {
    /// By part.
    pub streams: Vec<StreamTurn>,
    /// It stays when the feed works again.
    pub last_error: String,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct StreamTurn {
    /// A batch is on its way.
    pub is_busy: bool,
    /// The next batch begins with the slot of this number, so that each slot has its turn.
    pub next_slot: u16,
    /// Batches that have failed in a row.
    pub failures: u32,
    pub retry_at: Option<Mono>,
}

impl ChangesState {
    pub fn new(lacks_rule: impl Fn(&str) -> bool) -> ChangesState {
        let news = Arc::new(Notify::new());
        let (bell, lacked) =
            (news.clone(), ["C1", "C2", "C4", "C6", "C7"].into_iter().find(|rule| lacks_rule(rule)));
        let feeds = Arc::new(Feeds::new(move || bell.notify_one(), lacked));
        ChangesState {
            feeds,
            news,
            deliveries: Mutex::default(),
            is_stopped: false.into(),
            unsaved_file: Arc::default(),
        }
    }

    /// A shutdown has put all writes on the disk. If [`UNSAVED_FILE`] stays, consumers get one gap too many.
    pub fn note_saved(&self, disk: &dyn storage::Disk) {
        let mut file = lock(&self.unsaved_file);
        if std::mem::replace(&mut *file, UnsavedFile::Removed) == UnsavedFile::Own {
            _ = disk.remove(UNSAVED_FILE);
        }
    }

    pub fn deliveries(&self) -> MutexGuard<'_, BTreeMap<FeedId, Delivery>> {
        lock(&self.deliveries)
    }

    pub fn with_delivery<R>(&self, id: &FeedId, change: impl FnOnce(&mut Delivery) -> R) -> R {
        let new =
            || Delivery { streams: vec![StreamTurn::default(); id.parts.into()], ..Delivery::default() };
        change(self.deliveries().entry(id.clone()).or_insert_with(new))
    }

    /// To be called before the node serves under this topology.
    pub fn take_version(&self, topology: &Topology) {
        let cluster = u32::from_le_bytes(*topology.cluster.0.first_chunk().expect("an id has 20 bytes"));
        self.feeds.set_version(Version { cluster, lineage: topology.lineage, epoch: topology.ver.0 });
    }

    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.news.notify_one();
    }
}
