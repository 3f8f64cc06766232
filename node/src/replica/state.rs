//! What all threads see of replication: its history, replicas, and the link to the primary.

use super::arrivals::Arrivals;
use super::failed_writes::FailedWrites;
use super::outlets::Outlets;
use super::peer_version::PeerVersion;
use super::stream_queue::StreamQueue;
use crate::env::Env;
use proto::{Epoch, FeatureLevel, Mono, NodeId, Offset, ReplId};
use replication::acks::Acks;
use replication::history::History;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, mpsc};

/// What a client asked for that wants to be a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SyncRequest {
    /// PSYNC, not SYNC: the replica acknowledges and understands +FULLRESYNC.
    pub is_psync: bool,
    /// It names a history, known here or not: "?" stands for none.
    pub is_named: bool,
    /// The history it has, and what of it.
    pub has: Option<(ReplId, Offset)>,
}

/// What both sides of replication share, and what INFO and ROLE show.
pub struct ReplicationState {
    pub(super) state: Mutex<State>,
    /// Raised when the history changes its name or begins again: links to replicas of the number before end.
    pub(super) turn: AtomicU64,
    /// Raised with the state locked when the link to the primary ends on purpose; under the exclusive global lock when the
    /// role changes, so that the stream carries out nothing behind that.
    link_number: AtomicU64,
    /// For the link task: the primary to follow is another.
    pub(super) target_changed: Notify,
    pub(super) stream: StreamQueue,
    /// For the timer: a client waits, or a planned failover may go on.
    pub(super) round_due: Notify,
    /// For links to replicas that are at rest: the stream has grown, or its history has changed.
    pub(super) stream_moved: Notify,
    /// Full syncs that wait for a snapshot, and where the control thread finds them.
    pub(super) syncs: mpsc::UnboundedSender<super::sync_queue::Job>,
    pub(super) syncs_inbox: Mutex<Option<super::sync_queue::Inbox>>,
    /// Told whenever a replica acknowledged something or came or went; for one listener, the control loop.
    pub acknowledged: Notify,
    /// Told whenever the append-only file was synced; for the link to the primary.
    pub log_synced: Notify,
    /// Epoch of the term in which this node leads; 0 while it does not.
    pub(super) tenure: AtomicU64,
    pub outlets: Outlets,
    pub arrivals: Arrivals,
    /// `unexpected_error_replies`: commands of a primary or of the append-only file that were unknown or failed here, and keys of a
    /// full sync that were left out.
    pub dropped: Arc<AtomicU64>,
    pub marks: crate::verify::state::Marks,
    pub written: crate::verify::state::Written,
}

pub struct State {
    pub history: History,
    /// The data is that of the history up to the feed's end; not so in and after a full sync that did not finish.
    pub has_history: bool,
    /// This process has been in sync with a primary.
    pub has_synced: bool,
    /// The history comes from a snapshot. What we write ourselves is no part of it: the stream may have gone on
    /// elsewhere, or here before a crash.
    pub(super) is_history_loaded: bool,
    /// The offset of that snapshot. What this node appends before it has a role is no part of the snapshot's history.
    pub(super) loaded_end: Offset,
    /// Epoch and offset that the node's data files ended with.
    pub(super) recovered: Option<(Epoch, Offset)>,
    /// In a cluster: the term and shard of the data, as snapshots name them. At first that of the snapshot that was loaded.
    pub(crate) snapshot_term: Option<String>,
    /// In a cluster: the offset at which the term of this primary, or of the one that it follows, began. 0: not known.
    pub(crate) term_start: Offset,
    /// Members of the in-sync set that are silent, and stay in it (D26).
    pub(crate) silent_copies: usize,
    pub(crate) steady_set: Option<SteadySet>,
    pub info: ReplInfo,
    pub acks: Acks,
    /// By client id: those that sent PSYNC or SYNC.
    pub(super) replicas: BTreeMap<u64, Replica>,
    /// By client id: what REPLCONF said before that.
    pub(super) greetings: BTreeMap<u64, Greeting>,
    /// By client id: the feature levels of those that named one.
    pub(super) levels: BTreeMap<u64, FeatureLevel>,
    /// Members whose copies were found not to be ours; for the control loop.
    pub(super) diverged: BTreeMap<NodeId, (Epoch, u64)>,
    /// The primary finds our copy, in this generation, not to be its own.
    pub(super) is_refused: Option<u64>,
    /// The generation that has begun so that the copy may be thrown away; nothing was acknowledged in it.
    pub(super) may_discard: Option<u64>,
    /// The next command of the stream has failed, or needs a value that cannot be read: only a full sync gets past it.
    pub(super) is_stuck: bool,
    pub(super) failed_writes: FailedWrites,
    pub(super) target: Option<Target>,
    pub(super) failover: Option<Failover>,
    pub(super) is_following: bool,
    pub(super) link: LinkState,
    /// Since when there is no replica.
    pub(super) lonely_since: Option<Mono>,
    pub(super) last_ping: Option<Mono>,
}

/// D28: the in-sync set between two rounds of the control loop. The thread that reads an acknowledgement releases replies by it.
pub(crate) struct SteadySet {
    /// The client ids of the links to its replicas.
    pub links: Vec<u64>,
    /// Only what is on the disks counts (D17).
    pub needs_disks: bool,
    /// From then on an acknowledgement also wakes the control loop, which would take a replica for silent.
    pub round_due: Mono,
    pub acknowledged: Offset,
}

/// `REPLCONF shoal-level <level of the replica>` is answered with the level of the primary.
pub(crate) const LEVEL_OPTION: &str = "shoal-level";

/// `REPLCONF shoal-term-start ?` is answered with [`State::term_start`].
pub(crate) const TERM_START_OPTION: &str = "shoal-term-start";

/// `REPLCONF shoal-databases ?` is answered with the directive `databases`.
pub(crate) const DATABASES_OPTION: &str = "shoal-databases";

/// What a replica says of itself before it asks for the stream.
#[derive(Clone, Debug, Default)]
pub struct Greeting {
    pub port: u16,
    pub ip: Option<String>,
    /// `capa eof`: it takes snapshots whose length is not said before.
    pub can_eof: bool,
    /// `capa psync2`: it takes a new replid with +CONTINUE.
    pub can_psync2: bool,
    /// `capa shoal`: it reads whatever Shoal writes.
    pub is_shoal: bool,
    /// `capa series`: its release of Shoal has time series.
    pub has_series: bool,
    /// `capa graph`: the same of graphs.
    pub has_graphs: bool,
    /// `version`: that of Valkey. Redis's replicas do not say theirs.
    pub version: Option<PeerVersion>,
    pub is_rdb_only: bool,
    /// It wants no keys (`rdb-filter-only functions`).
    pub is_without_data: bool,
    /// In a cluster: who it is, and the generation of its data.
    pub node: Option<(NodeId, u64)>,
    /// In a cluster: the term that it follows.
    pub tenure: Option<Epoch>,
    /// It has a cold tier, and opens a second connection with this secret.
    pub token: Option<ReplId>,
    /// Of such a second connection: how far it has asked for keys in use.
    pub walk: storage::Walk,
}

#[derive(Clone, Debug)]
pub(super) struct Replica {
    pub(super) greeting: Greeting,
    pub(super) ip: String,
    pub(super) stage: Stage,
}

/// How far a replica is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// Waits for its snapshot to begin.
    Waiting,
    Snapshot,
    Online,
}

/// Our own link to a primary.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkState {
    pub(super) stage: LinkStage,
    pub(super) last_io: Option<Mono>,
    /// When this target's stream was last heard. It outlasts the connection, which may end before the control loop has looked.
    pub(super) followed_at: Option<Mono>,
    pub(super) down_since: Option<Mono>,
    /// Bytes of the snapshot, if the primary said, and those that came.
    pub(super) sync_total: Option<u64>,
    pub(super) sync_read: u64,
    /// Of the primary, as the last handshake has shown it.
    pub(super) level: Option<FeatureLevel>,
    /// The same, outside of a cluster. `None`: it is another server, or an older release.
    pub(super) databases: Option<u16>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum LinkStage {
    #[default]
    Connect,
    Connecting,
    Handshake,
    Sync,
    Connected,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ReplInfo {
    pub full_syncs: u64,
    pub partial_ok: u64,
    pub partial_err: u64,
}

impl ReplicationState {
    pub fn new(replid: ReplId) -> ReplicationState {
        let state = State {
            history: History::new(replid),
            has_history: true,
            has_synced: false,
            is_history_loaded: false,
            loaded_end: Offset(0),
            recovered: None,
            snapshot_term: None,
            term_start: Offset(0),
            silent_copies: 0,
            steady_set: None,
            info: ReplInfo::default(),
            acks: Acks::default(),
            diverged: BTreeMap::new(),
            is_refused: None,
            may_discard: None,
            replicas: BTreeMap::new(),
            greetings: BTreeMap::new(),
            levels: BTreeMap::new(),
            is_stuck: false,
            failed_writes: FailedWrites::default(),
            target: None,
            failover: None,
            is_following: false,
            link: LinkState::default(),
            lonely_since: None,
            last_ping: None,
        };
        let (syncs, syncs_inbox) = mpsc::unbounded_channel();
        ReplicationState {
            state: Mutex::new(state),
            syncs,
            syncs_inbox: Mutex::new(Some(syncs_inbox)),
            turn: AtomicU64::new(0),
            link_number: AtomicU64::new(0),
            target_changed: Notify::new(),
            stream: StreamQueue::default(),
            round_due: Notify::new(),
            stream_moved: Notify::new(),
            acknowledged: Notify::new(),
            log_synced: Notify::new(),
            tenure: AtomicU64::new(0),
            outlets: Outlets::default(),
            arrivals: Arrivals::default(),
            dropped: Arc::default(),
            marks: Default::default(),
            written: Default::default(),
        }
    }
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn info(&self) -> ReplInfo {
        self.state().info
    }
    pub fn replid(&self) -> ReplId {
        self.state().history.replid()
    }
    /// CONFIG RESETSTAT.
    pub(crate) fn reset_counts(&self) {
        let info = &mut self.state().info;
        (info.full_syncs, info.partial_ok, info.partial_err) = (0, 0, 0);
    }
    /// Takes up the history that a snapshot was made of, so that we may go on from it as a replica, and replicas of ours
    /// up to its end. Before the node serves.
    pub fn recover(&self, feed: &replication::feed::Feed, replid: ReplId, offset: Offset) {
        let mut state = self.state();
        state.history = History::new(replid);
        (state.is_history_loaded, state.loaded_end) = (true, offset);
        feed.restart(offset);
        feed.turn_backlog_on();
    }
    /// Whether the node has neither been a primary nor made a full sync since [`ReplicationState::recover`].
    pub(crate) fn is_history_loaded(&self) -> bool {
        self.state().is_history_loaded
    }
    /// Says what [`ReplicationState::recovered`] answers. Before the control loop starts.
    pub fn set_recovered(&self, epoch: Epoch, offset: Offset) {
        self.state().recovered = Some((epoch, offset));
    }
    /// Gives the history a new name, as if it shared nothing with what it was (DEBUG CHANGE-REPL-ID).
    pub fn rename_history<E: Env>(&self, env: &E) {
        self.state().history.replace(new_replid(env));
        self.next_turn();
    }
    /// CONFIG RESETSTAT.
    pub fn reset_stats(&self) {
        self.state().info = ReplInfo::default();
    }
    /// Changes what a client says of itself as a replica.
    pub fn greet(&self, client: u64, change: impl FnOnce(&mut Greeting)) {
        change(self.state().greetings.entry(client).or_default());
    }
    /// Notes the feature level of a client that is to be a replica. Only a Shoal has one.
    pub(crate) fn greet_with_level(&self, client: u64, level: FeatureLevel) {
        self.greet(client, |greeting| greeting.is_shoal = true);
        self.state().levels.insert(client, level);
    }

    /// Among this node and the replicas that have named one. Redis and Valkey name none.
    pub(crate) fn lowest_named_level(&self) -> Option<FeatureLevel> {
        FeatureLevel::lowest(self.state().levels.values().copied().map(Some))
    }

    /// Whether a replica has announced a second connection with such a token.
    pub fn has_side_link(&self, is_meant: impl Fn(ReplId) -> bool) -> bool {
        self.state().replicas.values().filter_map(|replica| replica.greeting.token).any(is_meant)
    }

    /// Says in which term this node leads; 0: in none.
    pub fn set_tenure(&self, epoch: Epoch) {
        self.tenure.store(epoch.0, Ordering::Release);
    }
    pub(crate) fn tenure(&self) -> Epoch {
        Epoch(self.tenure.load(Ordering::Acquire))
    }
    /// Members whose copies were found not to be ours since the last look: who, term and generation.
    pub fn take_diverged(&self) -> BTreeMap<NodeId, (Epoch, u64)> {
        std::mem::take(&mut self.state().diverged)
    }
    /// The generation of our copy that the primary refused to continue, until [`ReplicationState::let_discard`].
    pub fn refused(&self) -> Option<u64> {
        self.state().is_refused
    }
    /// D10: `generation` has begun, durably, for a copy that is to be thrown away.
    pub fn let_discard(&self, generation: u64) {
        let mut state = self.state();
        state.may_discard = Some(generation);
        state.is_refused = None;
    }
    /// The data is that of a history; not so in and after a full sync that did not finish.
    pub fn has_history(&self) -> bool {
        self.state().has_history
    }
    /// This process has finished a sync, and has not given up that copy since.
    pub fn has_copy(&self) -> bool {
        let state = self.state();
        state.has_synced && state.has_history
    }

    pub(crate) fn failed_writes(&self) -> FailedWrites {
        self.state().failed_writes
    }
    /// Later writes may have run here too. So the history gets a new name, and nobody continues from these data.
    pub(super) fn note_failed_write<E: Env>(&self, env: &E) {
        let mut state = self.state();
        state.is_stuck = true;
        state.failed_writes.add(env.now().mono);
        drop(state);
        self.rename_history(env);
    }

    /// The link to the primary that is to be.
    pub fn link_number(&self) -> u64 {
        self.link_number.load(Ordering::Acquire)
    }
    /// Ends the link to the primary: it begins anew, with whatever target there is.
    pub(super) fn end_link(&self, _state: &mut State) {
        self.link_number.fetch_add(1, Ordering::AcqRel);
        self.target_changed.notify_one();
    }

    pub(super) fn turn(&self) -> u64 {
        self.turn.load(Ordering::Acquire)
    }
    /// Makes all replicas ask again.
    pub(super) fn next_turn(&self) {
        self.turn.fetch_add(1, Ordering::AcqRel);
        self.outlets.wake_all();
    }
}

/// A name for a new history.
pub(super) fn new_replid<E: Env>(env: &E) -> ReplId {
    let mut id = [0u8; 20];
    id.chunks_mut(8).for_each(|c| c.copy_from_slice(&env.rand().to_le_bytes()[..c.len()]));
    ReplId(id)
}

/// A planned failover that was asked for and has not ended.
#[derive(Clone, Debug)]
pub struct Failover {
    /// Address of the replica; `None`: whichever has everything first.
    pub to: Option<(String, u16)>,
    /// Takes over when time is up, though it does not have everything.
    pub is_forced: bool,
    pub deadline: Option<Mono>,
    pub(super) stage: FailoverStage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FailoverStage {
    /// Writes will wait from the next batch on.
    Begun,
    WaitingForSync,
    /// This node follows already, and asks the replica to lead.
    InProgress,
}

impl Failover {
    pub fn new(to: Option<(String, u16)>, is_forced: bool, deadline: Option<Mono>) -> Failover {
        Failover { to, is_forced, deadline, stage: FailoverStage::Begun }
    }
    pub(super) fn name(&self) -> String {
        match &self.to {
            Some((host, port)) => format!("{host}:{port}"),
            None => "any replica".into(),
        }
    }
}

/// A primary to follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Target {
    pub host: String,
    pub port: u16,
    /// In a cluster: who we are, and the generation of our data; the primary is told.
    pub node: Option<NodeId>,
    pub generation: u64,
    /// The term that is followed.
    pub tenure: Epoch,
}
