//! What a node and each of its threads keep for graphs, beside the keys.

use super::Job;
use super::attached::Pin;
use super::turn::Turns;
use graph::{Cache, Folder};
use proto::Mono;
use proto::lock;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use storage::Disk;

/// Of one thread.
#[derive(Default)]
pub struct LocalGraphs {
    /// `None` in an engine without a node.
    pub shared: Option<Arc<Graphs>>,
    /// The next command may end with [`crate::Outcome::Elsewhere`] and leave a job.
    pub may_detach: bool,
    /// The job that a command has left. It is put here again when that command runs the next time.
    pub job: Option<Box<Job>>,
    /// The last job's reply is of a version that has been replaced. A client that caches it must be told.
    pub is_reply_outdated: bool,
    /// No room could be made for the last write that was admitted.
    pub(crate) is_memory_full: bool,
    cache: OnceCell<Cache>,
}

impl LocalGraphs {
    pub(super) fn cache(&self) -> &Cache {
        self.cache.get_or_init(|| self.shared.as_deref().map(Graphs::new_cache).unwrap_or_default())
    }
}

/// Of a node.
pub struct Graphs {
    clock: Box<dyn Fn() -> Mono + Send + Sync>,
    /// For texts that jobs parse.
    cache: OnceLock<Cache>,
    /// Of the caches of all threads.
    plan_bytes: Arc<AtomicUsize>,
    pub(super) turns: Arc<Turns>,
    /// For LOAD CSV. `None`: it is off.
    pub(super) folder: Option<Arc<dyn Folder>>,
    jobs: Mutex<BTreeMap<u64, Arc<JobStatus>>>,
    bytes: AtomicU64,
    /// Since statistics were reset: jobs, writes that had to begin again, and queries whose time was up.
    pub detached: AtomicU64,
    pub restarted: AtomicU64,
    pub timed_out: AtomicU64,
    /// A simulation takes out the check of the version before a swap, to see that this is noticed.
    pub(super) swaps_blindly: bool,
    /// Each replica that cannot read times with zones or fractions has a clone.
    fine_time_bar: Arc<()>,
}

struct ImportFolder(Arc<dyn Disk>);

impl Folder for ImportFolder {
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        self.0.open_within(name)
    }
}

/// What others see of a job.
pub struct JobStatus {
    pub db: u16,
    pub key: Vec<u8>,
    pub received_ms: i64,
    pub begun: Mono,
    pub is_replayed: bool,
    /// Else it waits for its graph or for a thread, or has given way to others.
    pub is_running: AtomicBool,
    pub(super) text: Mutex<String>,
    pub(super) held_bytes: AtomicUsize,
    pub(super) pin: Mutex<Option<Pin>>,
}

impl JobStatus {
    /// The beginning of its query.
    pub fn text(&self) -> String {
        lock(&self.text).clone()
    }
}

impl Graphs {
    pub fn new(clock: impl Fn() -> Mono + Send + Sync + 'static, swaps_blindly: bool) -> Graphs {
        Graphs {
            clock: Box::new(clock),
            cache: OnceLock::new(),
            plan_bytes: Arc::default(),
            turns: Arc::default(),
            folder: None,
            jobs: Mutex::default(),
            bytes: AtomicU64::new(0),
            detached: AtomicU64::new(0),
            restarted: AtomicU64::new(0),
            timed_out: AtomicU64::new(0),
            swaps_blindly,
            fine_time_bar: Arc::default(),
        }
    }

    /// While the result lives, queries store no time with a zone or a fraction.
    #[doc(hidden)]
    pub fn bar_fine_times(&self) -> Arc<()> {
        self.fine_time_bar.clone()
    }
    pub(super) fn takes_fine_times(&self) -> bool {
        Arc::strong_count(&self.fine_time_bar) == 1
    }

    /// Lets LOAD CSV read the files of this disk.
    #[doc(hidden)]
    pub fn with_import_folder(self, disk: Option<Arc<dyn Disk>>) -> Graphs {
        Graphs { folder: disk.map(|disk| Arc::new(ImportFolder(disk)) as _), ..self }
    }

    pub(super) fn now(&self) -> Mono {
        (self.clock)()
    }

    fn new_cache(&self) -> Cache {
        Cache::counted_in(self.plan_bytes.clone())
    }

    pub(super) fn cache(&self) -> &Cache {
        self.cache.get_or_init(|| self.new_cache())
    }

    /// The oldest first.
    pub fn jobs(&self) -> Vec<Arc<JobStatus>> {
        lock(&self.jobs).values().cloned().collect()
    }

    /// Lists a job, and returns its number.
    pub(super) fn enter(&self, status: Arc<JobStatus>) -> u64 {
        self.detached.fetch_add(1, Relaxed);
        let mut jobs = lock(&self.jobs);
        let number = jobs.last_key_value().map_or(0, |(last, _)| last + 1);
        jobs.insert(number, status);
        number
    }

    pub(super) fn leave(&self, number: u64) {
        lock(&self.jobs).remove(&number);
    }

    /// What [`Graphs::count_bytes`] has found last.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// The memory of jobs, and what queries have left behind.
    pub fn count_bytes(&self) -> u64 {
        let held: usize = lock(&self.jobs).values().map(|job| job.held_bytes.load(Relaxed)).sum();
        let bytes = (held + self.left_behind_bytes()) as u64;
        self.bytes.store(bytes, Relaxed);
        bytes
    }

    /// Cached plans, and for each graph what its oldest version in use keeps alive.
    #[doc(hidden)]
    pub fn left_behind_bytes(&self) -> usize {
        let mut pinned = BTreeMap::new();
        for job in lock(&self.jobs).values() {
            if let Some(pin) = &*lock(&job.pin) {
                let most = pinned.entry(pin.graph()).or_insert(0);
                *most = pin.bytes().max(*most);
            }
        }
        pinned.values().sum::<usize>() + self.plan_bytes.load(Relaxed)
    }

    pub fn reset_counts(&self) {
        [&self.detached, &self.restarted, &self.timed_out].iter().for_each(|count| count.store(0, Relaxed));
    }
}
