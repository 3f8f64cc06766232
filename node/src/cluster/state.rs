//! What other threads see of the control loop, and the requests that they leave for it.

use super::history::History;
use super::messages::state::Outbox;
use crate::client::pubsub::Space;
use gossip::{Command, Outcome, Refusal};
use proto::{Mono, NodeId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc;

/// Takes the answer of a request.
pub type Answer = Box<dyn FnOnce(Result<Outcome, Refusal>) + Send>;

/// What the rest of the node asks of the control loop.
pub enum ControlRequest {
    /// A message for the subscribers of other nodes.
    Publish { space: Space, channel: Vec<u8>, message: Vec<u8> },
    /// A sentence for the history of every node.
    Note(String),
    /// A change of the cluster, or a question to it.
    Command { command: Command, answer: Answer },
}

/// A bus link, as CLUSTER LINKS shows it.
#[derive(Clone, Debug)]
pub struct LinkInfo {
    pub is_outgoing: bool,
    pub ip: String,
    pub bus_port: u16,
    pub created_ms: i64,
    pub queued_bytes: usize,
}

/// What the loop publishes besides the view, for CLUSTER INFO and CLUSTER LINKS.
#[derive(Clone, Debug, Default)]
pub struct ControlStatus {
    pub sent: u64,
    pub received: u64,
    pub links: Vec<LinkInfo>,
    pub my_epoch: u64,
    pub leader: Option<proto::NodeId>,
    pub failure_reports: Vec<(proto::NodeId, usize)>,
    pub moves: Vec<gossip::topology::Move>,
    /// Shards that no node may serve: a sentence for each.
    pub unserved: Vec<String>,
    /// Why the next node may not be stopped yet (H8).
    pub unready: Option<String>,
    /// Nodes that were forgotten.
    pub departed: Vec<proto::NodeId>,
}

/// The way to the control loop.
pub struct ControlHandle {
    requests: mpsc::UnboundedSender<ControlRequest>,
    is_cluster: bool,
    pub link_count: Arc<AtomicUsize>,
    /// The file with the topology is behind its log.
    pub is_file_late: AtomicBool,
    /// This node shuts down, and another is about to get its vote (A18).
    pub(crate) is_vote_leaving: AtomicBool,
    pub(super) status: Mutex<ControlStatus>,
    history: Mutex<History>,
    pub(crate) outbox: Outbox,
    pub(crate) refused_logins: RefusedLogins,
}

/// When members have last refused the login of this node's router.
#[derive(Default)]
pub(crate) struct RefusedLogins(Mutex<BTreeMap<NodeId, Mono>>);

impl RefusedLogins {
    /// Choice: a router that has clients tries again sooner.
    const REMEMBERED: Duration = Duration::from_secs(30);

    pub fn add(&self, member: NodeId, now: Mono) {
        proto::lock(&self.0).insert(member, now);
    }
    pub fn remove(&self, member: NodeId) {
        proto::lock(&self.0).remove(&member);
    }
    pub fn recent(&self, now: Mono) -> Option<NodeId> {
        let mut all = proto::lock(&self.0);
        all.retain(|_, at| now < *at + Self::REMEMBERED);
        all.keys().next().copied()
    }
}

/// What the loop receives.
pub type ControlInbox = mpsc::UnboundedReceiver<ControlRequest>;

impl ControlHandle {
    pub fn new(is_cluster: bool) -> (ControlHandle, ControlInbox) {
        let (requests, inbox) = mpsc::unbounded_channel();
        let handle = ControlHandle {
            requests,
            is_cluster,
            link_count: Arc::default(),
            is_file_late: AtomicBool::new(false),
            is_vote_leaving: AtomicBool::new(false),
            status: Mutex::new(ControlStatus {
                unready: Some("This node is starting".into()),
                ..ControlStatus::default()
            }),
            history: Mutex::default(),
            outbox: Outbox::default(),
            refused_logins: RefusedLogins::default(),
        };
        (handle, inbox)
    }
    /// Sends a message to the subscribers of the other nodes.
    pub fn publish(&self, space: Space, channel: &[u8], message: &[u8]) {
        if self.is_cluster {
            self.outbox.add(space, channel, message);
        }
    }
    /// Says in the log and the history of every node who has asked for something.
    pub fn note(&self, line: String) {
        if self.is_cluster {
            let _ = self.requests.send(ControlRequest::Note(line));
        }
    }
    /// Asks for a change; `answer` is called once, on the control thread.
    pub fn ask(&self, command: Command, answer: Answer) {
        let _ = self.requests.send(ControlRequest::Command { command, answer });
    }
    /// Bus links that are open.
    pub fn links(&self) -> usize {
        self.link_count.load(Ordering::Relaxed)
    }
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn status(&self) -> MutexGuard<'_, ControlStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
