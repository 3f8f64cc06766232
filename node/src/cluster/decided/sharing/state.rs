//! What workers see of the shared users, functions and indexes, and the changes that they ask for.

use engine::Spec;
use engine::acl::User;
use engine::execute::sharing::Sharing;
use proto::Mono;
use search::definitions::Definitions;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, oneshot};

/// Commands wait so long for a node that catches up, before they are refused. Choice: it takes some milliseconds.
const WAIT_US: u64 = 1_000_000;

#[derive(Default)]
pub struct SharingState {
    /// Until when this node is known to lack no change that was answered, in microseconds of the monotonic clock.
    pub(super) current_until: AtomicU64,
    /// The node has started with the users of its cluster.
    pub was_on: AtomicBool,
    /// At most one for each client.
    jobs: Mutex<VecDeque<Job>>,
    pub(super) has_job: Notify,
    indexes: Mutex<Indexes>,
    pub(super) wants_list: Notify,
    /// The users of the list that was read last, by their lines. Rules take long to read, and a change leaves most of them alone.
    pub(super) read_users: Mutex<BTreeMap<Vec<u8>, User>>,
}

#[derive(Default)]
pub struct Indexes {
    /// The lists of definitions that this node holds, by name.
    pub lists: BTreeMap<String, Arc<Definitions>>,
    /// With what [`search::Catalogue::changes`] said then.
    pub in_force: Option<(Decided, u64)>,
    /// They wait for a new list, since the settings are full. At most one for each client.
    pub(super) waiting: Vec<oneshot::Sender<Result<(), String>>>,
}

/// The indexes, aliases and dictionaries of one version of the topology.
pub struct Decided {
    pub cluster: gossip::topology::ClusterId,
    pub list: Arc<Definitions>,
    /// What has changed since the list.
    pub settings: BTreeMap<String, String>,
}

/// A client's command that waits for the voters.
pub struct Job {
    /// `None`: sharing is only turned on.
    pub edit: Option<Edit>,
    pub asker: Asker,
    /// Gets the encoded reply or the text of an error, on the control thread.
    pub then: Box<dyn FnOnce(Result<Vec<u8>, String>) + Send>,
}

pub struct Asker {
    pub client: u64,
    pub user: Option<Arc<User>>,
    pub spec: &'static Spec,
    pub args: Vec<Vec<u8>>,
}

/// What is to change. The details are in the arguments of the command.
pub enum Edit {
    SetUser,
    DeleteUsers,
    ReplaceUsers(Vec<User>),
    /// `requirepass`.
    DefaultPassword(Vec<u8>),
    Libraries,
    LoadScript,
    FlushScripts,
}

impl Asker {
    pub(super) fn args(&self) -> Vec<&[u8]> {
        self.args.iter().map(Vec::as_slice).collect()
    }
}

impl SharingState {
    /// For a node that has the directive on.
    pub fn at(&self, now: Mono) -> Sharing {
        match now.0.checked_sub(self.current_until.load(Ordering::Acquire)) {
            None => Sharing::Current,
            Some(..WAIT_US) => Sharing::Awaited,
            Some(_) => Sharing::Unconfirmed,
        }
    }

    pub fn ask(&self, job: Job) {
        self.jobs().push_back(job);
        self.has_job.notify_one();
    }

    pub fn indexes(&self) -> MutexGuard<'_, Indexes> {
        self.indexes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the settings of indexes go into a new list.
    pub fn ask_for_list(&self) -> oneshot::Receiver<Result<(), String>> {
        let (sender, answer) = oneshot::channel();
        self.indexes().waiting.push(sender);
        self.wants_list.notify_one();
        answer
    }

    pub(super) fn jobs(&self) -> MutexGuard<'_, VecDeque<Job>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
