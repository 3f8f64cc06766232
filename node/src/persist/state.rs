//! What other threads see of persistence, and the requests that they leave for its task.

use super::aof_files::SyncedLog;
use super::aof_tail::LogTail;
use super::file_claim::Claims;
use crate::client::inbox::PendingReply;
use proto::Mono;
use replication::feed::Reader;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use storage::{Keyspace, Snapshot};
use tokio::sync::{Notify, mpsc, oneshot};

/// What commands ask of the persistence task.
pub enum PersistRequest<S> {
    Save(PendingReply<S>),
    BackgroundSave {
        pending_reply: PendingReply<S>,
        is_scheduled: bool,
    },
    /// Gives up the save in the background, or the one that is scheduled.
    CancelSave(PendingReply<S>),
    RewriteLog(PendingReply<S>),
    Reload {
        pending_reply: PendingReply<S>,
        source: ReloadSource,
    },
    /// Without a reply: a signal asks.
    ShutDown {
        pending_reply: Option<PendingReply<S>>,
        how: HowToEnd,
    },
    /// All databases were emptied, and an empty snapshot is to be written.
    Emptied(Emptied),
    /// All databases were emptied at this time, and were not saved.
    EmptiedUnsaved(Mono),
    /// Some directive was set.
    ConfigChanged,
    /// `appendonly` was switched off: answers when all that was logged is durable.
    LogEnded(PendingReply<S>),
    /// The disk has little room: what can be done without is removed.
    Relieve,
    /// See [`PersistHandle::stop_log`].
    StopLog(oneshot::Sender<()>),
    /// See [`PersistHandle::start_log`].
    StartLog,
    /// As `StartLog`, where the base is there already. The reader stands at its offset.
    ContinueLog(Box<(SyncedLog, Reader)>),
}

/// The words of SHUTDOWN.
#[derive(Clone, Copy, Default, Debug)]
pub struct HowToEnd {
    /// `None`: as `save` is configured.
    pub save: Option<bool>,
    /// Without waiting for replicas.
    pub is_now: bool,
    /// Whatever stands in the way.
    pub is_forced: bool,
    /// Not if nobody can take over the slots.
    pub is_safe: bool,
}

/// Valkey 8.1, for BGSAVE CANCEL.
pub const NO_SAVE: &str = "ERR Background saving is currently not in progress or scheduled";

/// What INFO shows.
#[derive(Clone, Debug, Default)]
pub struct PersistStatus {
    pub is_saving: bool,
    pub last_save_s: i64,
    pub is_last_save_ok: bool,
    pub last_save_duration_s: i64,
    pub saves: u64,
    /// When the save in progress began, in seconds of the monotonic clock.
    pub save_began_s: u64,
    pub rewrite_began_s: u64,
    pub is_rewrite_scheduled: bool,
    pub is_save_scheduled: bool,
    pub dirty_at_save: u64,
    pub loaded_keys: u64,
    pub loaded_expired: u64,
    pub is_rewriting: bool,
    pub is_last_rewrite_ok: bool,
    /// Failures in a row.
    pub failed_saves: u64,
    pub failed_rewrites: u64,
    pub last_rewrite_duration_s: i64,
    pub rewrites: u64,
    /// The log runs and has a base: what it holds is complete.
    pub is_log_complete: bool,
    pub is_log_ok: bool,
    pub log_bytes: u64,
    pub log_base_bytes: u64,
}

/// How far loading is, for INFO. Sizes in bytes.
#[derive(Debug, Default)]
pub struct LoadProgress {
    /// Wall clock, in seconds.
    pub began_s: AtomicI64,
    pub total: AtomicU64,
    pub loaded: AtomicU64,
}

impl LoadProgress {
    pub fn begin(&self, now_s: i64, total: u64) {
        self.began_s.store(now_s, Ordering::Relaxed);
        self.total.store(total, Ordering::Relaxed);
        self.loaded.store(0, Ordering::Relaxed);
    }

    /// As in Redis clients are not told of loading before the first `bytes` are loaded. So a server with little data never
    /// says it, nor does a new replica.
    pub fn is_new(&self, now_s: i64, bytes: u64) -> bool {
        // Choice: who waits for longer should know why.
        const WAIT_S: i64 = 5;
        now_s - self.began_s.load(Ordering::Relaxed) < WAIT_S && self.loaded.load(Ordering::Relaxed) < bytes
    }
}

/// Where DEBUG reloads data from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReloadSource {
    /// The snapshot. `is_saved`: it is written first; `is_flushed`: the data go first; `may_replace`: keys that are there
    /// are no error.
    Snapshot { is_saved: bool, is_flushed: bool, may_replace: bool },
    /// The append-only file, which is brought up to date first.
    Log,
}

/// The way to the persistence task.
pub struct PersistHandle<S> {
    requests: mpsc::UnboundedSender<PersistRequest<S>>,
    pub(super) status: Mutex<PersistStatus>,
    pub progress: LoadProgress,
    pub shutdown: ShutdownState,
    /// Who writes which file.
    pub claims: Claims,
    /// Where the append-only file is written.
    pub tail: LogTail,
    /// The longest time that a sync of the append-only file has taken since somebody last looked, in us.
    pub longest_sync_us: AtomicU64,
    /// `aof_delayed_fsync`: syncs of the append-only file that took longer than `appendfsync everysec` allows for.
    pub delayed_syncs: AtomicU64,
    /// Why nothing was loaded at the start: `cold-dir` lacks values of the append-only file. Only a replica may go on.
    pub lacking: OnceLock<String>,
    /// Of the commands that were last replayed.
    pub(crate) origin: engine::keys::origin::SharedOrigin,
    /// A full sync has replaced the data, and no base of the append-only file has them yet.
    pub(crate) is_log_outdated: AtomicBool,
    /// Held by the snapshot in progress.
    pub(super) snapshots: tokio::sync::Mutex<()>,
    active: Mutex<Option<Arc<Snapshot>>>,
}

/// What the task receives.
pub type PersistInbox<S> = mpsc::UnboundedReceiver<PersistRequest<S>>;

impl<S> PersistHandle<S> {
    pub fn new() -> (PersistHandle<S>, PersistInbox<S>) {
        let (requests, inbox) = mpsc::unbounded_channel();
        let status = PersistStatus {
            is_last_save_ok: true,
            is_last_rewrite_ok: true,
            is_log_ok: true,
            last_save_duration_s: -1,
            last_rewrite_duration_s: -1,
            ..PersistStatus::default()
        };
        (
            PersistHandle {
                requests,
                status: Mutex::new(status),
                progress: LoadProgress::default(),
                shutdown: ShutdownState::default(),
                claims: Claims::default(),
                tail: LogTail::default(),
                longest_sync_us: AtomicU64::new(0),
                delayed_syncs: AtomicU64::new(0),
                lacking: OnceLock::new(),
                origin: Default::default(),
                is_log_outdated: AtomicBool::new(false),
                snapshots: Default::default(),
                active: Mutex::default(),
            },
            inbox,
        )
    }
    /// A request after the task's end gets no answer: the node is going down.
    pub fn request(&self, request: PersistRequest<S>) {
        let _ = self.requests.send(request);
    }
    /// Calls `answer` when the empty snapshot is written, or at once if there is none.
    pub(crate) fn after_saving(&self, emptied: Option<Emptied>, answer: impl FnOnce() + Send + 'static) {
        match emptied {
            None => answer(),
            Some(emptied) => {
                self.request(PersistRequest::Emptied(Emptied { then: Some(Box::new(answer)), ..emptied }))
            }
        }
    }
    /// Ends the append-only log, whatever the configuration says, before the data are replaced by a primary's. What it
    /// holds is durable then, and stands until the next log is complete.
    pub async fn stop_log(&self) {
        let (done, answer) = oneshot::channel();
        self.request(PersistRequest::StopLog(done));
        // An error: the node is going down.
        let _ = answer.await;
    }
    /// Takes [`PersistHandle::stop_log`] back: if the log is configured, it begins again with a base of the data as
    /// they are now.
    pub fn start_log(&self) {
        self.is_log_outdated.store(true, Ordering::Release);
        self.request(PersistRequest::StartLog);
    }
    /// The append-only file runs, and has a base of the present data.
    pub(super) fn note_log_complete(&self) {
        self.is_log_outdated.store(false, Ordering::Release);
        self.status().is_log_complete = true;
    }
    /// Gives the snapshot in progress up: it answers with an error.
    pub fn end_snapshot(&self, keyspace: &Keyspace) {
        let active = self.active.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(active) = active {
            keyspace.end_snapshot(&active);
        }
    }
    pub(super) fn set_active(&self, snapshot: Option<Arc<Snapshot>>) {
        *self.active.lock().unwrap_or_else(PoisonError::into_inner) = snapshot;
    }
    /// Notes how long a sync of the append-only file has taken.
    pub(super) fn note_sync(&self, took_us: u64) {
        const DELAYED_US: u64 = 2_000_000; // as in Redis
        self.longest_sync_us.fetch_max(took_us, Ordering::Relaxed);
        self.delayed_syncs.fetch_add(u64::from(took_us > DELAYED_US), Ordering::Relaxed);
    }
    pub fn status(&self) -> MutexGuard<'_, PersistStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An empty snapshot that is to be written before the client is answered who emptied everything.
pub struct Emptied {
    pub(super) bytes: Vec<u8>,
    /// Changes counted up to its instant.
    pub(super) dirty: u64,
    pub(super) at: Mono,
    /// Answers the client.
    pub then: Option<Box<dyn FnOnce() + Send>>,
}

/// A shutdown that may be given up.
#[derive(Default)]
pub struct ShutdownState {
    pub(super) is_waiting: AtomicBool,
    /// When waiting for replicas ends, in ms of the monotonic clock; 0: it does not wait.
    pub(super) deadline_ms: AtomicU64,
    aborted: Notify,
}

impl ShutdownState {
    /// Gives a shutdown up that waits. False: there is none, or it is too late.
    pub fn abort(&self) -> bool {
        self.abort_after(|| {})
    }
    /// As [`ShutdownState::abort`]. `undo` runs if it succeeds, before the control thread hears of it.
    pub(crate) fn abort_after(&self, undo: impl FnOnce()) -> bool {
        let was_waiting = self.is_waiting.swap(false, Ordering::AcqRel);
        if was_waiting {
            // Whoever asks next is told so, before the control thread has heard of it.
            self.deadline_ms.store(0, Ordering::Relaxed);
            undo();
            self.aborted.notify_one();
        }
        was_waiting
    }
    /// How long replicas are still waited for, if they are.
    pub fn remaining_ms(&self, now: Mono) -> Option<u64> {
        match self.deadline_ms.load(Ordering::Relaxed) {
            0 => None,
            at => Some(at.saturating_sub(now.as_ms())),
        }
    }
    /// A shutdown waits from now on.
    pub(super) fn begin(&self) {
        self.is_waiting.store(true, Ordering::Release);
    }
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Acquire)
    }
    /// It waits no more. False: it was given up.
    pub(super) async fn end_waiting(&self) -> bool {
        let is_wanted = self.is_waiting.swap(false, Ordering::AcqRel);
        if !is_wanted {
            self.aborted.notified().await;
        }
        is_wanted
    }
    /// Waits for `what`; `None`: the shutdown was given up.
    pub async fn wait<T>(&self, what: impl Future<Output = T>) -> Option<T> {
        self.begin();
        let result = tokio::select! {
            biased;
            () = self.aborted.notified() => return None,
            result = what => result,
        };
        self.end_waiting().await.then_some(result)
    }
}
