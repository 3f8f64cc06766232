//! What all threads of a node share.

pub(crate) mod batch_state;
pub mod connect;
pub mod exclusive;
pub mod held_replies;
pub mod invalidate;
mod publish;
pub mod tallies;

pub use held_replies::{Released, reply_condition};

use crate::client::inbox::{ClientMessage, InboxEntry, WorkerInbox, WorkerMessage};
use crate::client::message::Message;
use crate::client::pubsub::PubSub;
use crate::client::registry::{Client, Clients};
use crate::config::{Config, NodeSettings};
use crate::env::Env;
use arc_swap::{ArcSwap, ArcSwapOption};
use crossbeam::utils::CachePadded;
use engine::stats::Stats;
use engine::{Engine, Status};
use proto::{ClusterView, FeatureLevel, Mono, NodeId, Now, Release};
use smallvec::SmallVec;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use crate::client::inbox::PendingReply as Ticket;
pub use held_replies::reply_condition as gate;

/// The node's common state. Threads meet here and in their inboxes, nowhere else.
pub struct Shared<E: Env> {
    pub env: E,
    pub engine: Engine,
    pub feed: Arc<replication::feed::Feed>,
    pub config: Mutex<Config>,
    pub settings: ArcSwap<NodeSettings>,
    /// `None` when cluster mode is off.
    pub view: ArcSwapOption<ClusterView>,
    /// The decided topology behind the view; `None` when cluster mode is off.
    pub topology: ArcSwapOption<gossip::Topology>,
    /// Rings at each new version.
    pub adopted: tokio::sync::Notify,
    pub state: State,
    pub clients: Clients,
    pub cold: crate::cold::state::ColdState,
    pub users: crate::acl::state::Users,
    pub observe: crate::observe::state::Observe,
    /// A session of the Lua debugger is open.
    pub debugging: AtomicBool,
    pub tracking: crate::client::tracking::Tracking,
    pub pause: crate::client::pause::Pause,
    pub pubsub: PubSub,
    pub sentinel: crate::sentinel::state::SentinelState,
    pub messages: crate::client::message::Messages,
    pub inboxes: Vec<Arc<WorkerInbox<E::Socket>>>,
    /// Clients per worker, for who hands out connections.
    pub load: Vec<AtomicUsize>,
    pub active_workers: crate::worker::active_workers::ActiveWorkers,
    /// Counters of commands. Each thread adds to its own, which `stats_of` finds.
    pub stats: Vec<Arc<CachePadded<Stats>>>,
    pub counters: Counters,
    pub started: Now,
    /// 40 hex digits that change with every start.
    pub run_id: String,
    pub(crate) release: Arc<Release>,
    pub control: crate::cluster::state::ControlHandle,
    pub persist: crate::persist::state::PersistHandle<E::Socket>,
    pub disposal: crate::memory::lazy_free::Disposal,
    pub(crate) process: crate::memory::process::Recent,
    pub(crate) room: crate::memory::process::Room,
    pub listening: crate::listen::state::ListenHandle<E::Socket>,
    pub http: crate::http::state::HttpHandle<E::Socket>,
    pub upstream: crate::upstream::state::UpstreamHandle<E::Socket>,
    /// What new connections over TLS use; `None` until it is configured.
    pub tls: ArcSwapOption<crate::tls::Tls>,
    pub replication: crate::replica::state::ReplicationState,
    pub mirror: Arc<crate::mirror::state::MirrorState>,
    pub regions: crate::regions::state::RegionState<E::Socket>,
    pub migrations: crate::cluster::migration::state::Migrations,
    pub migrate_links: Arc<crate::peer::pool::Links>,
    /// To all primaries, for searches.
    pub search_links: crate::peer::pool::Idle,
    pub(crate) backup: Arc<crate::backup::state::BackupState>,
    pub(crate) changes: crate::changes::state::ChangesState,
    pub(crate) graphs: Arc<engine::commands::graph::Graphs>,
    pub(crate) graph_threads: crate::env::job_threads::JobThreads,
    pub(crate) pool: crate::env::pool::Pool,
}

/// What decides whether commands run; read once per batch.
#[derive(Default)]
pub struct State {
    pub is_loading: AtomicBool,
    /// A primary's data are loaded beside ours, which is served meanwhile.
    pub is_async_loading: AtomicBool,
    pub is_replica: AtomicBool,
    pub is_link_up: AtomicBool,
    pub is_save_failing: AtomicBool,
    pub is_log_failing: AtomicBool,
    pub is_paused: AtomicBool,
    /// Why writes wait before they take locks: a set of [`throttle`] causes. The code that sets one takes it back.
    pub throttle: AtomicU32,
    /// Database that a replica's stream has selected; set by its link under the global lock, with the bytes it appends.
    pub stream_db: AtomicU32,
    pub good_replicas: AtomicU32,
    /// Cluster mode: until when this node may serve as a primary, in microseconds of the monotonic clock.
    pub lease_until: AtomicU64,
    /// Cluster mode: until when commands that need data wait, by the same clock, since the shard changes its primary.
    pub role_changes_until: AtomicU64,
    /// Until when new clients may take this replica for the primary that it was, by the same clock.
    pub former_primary_until: AtomicU64,
    /// Replies to writes wait until the feed is released up to their end.
    pub is_gated: AtomicBool,
    /// Replies to reads wait as well.
    pub is_read_gated: AtomicBool,
    pub released: AtomicU64,
    /// Counts terms whose held replies will never be allowed: a client that still waits for one is disconnected.
    pub term: AtomicU64,
    /// The in-sync set is smaller than `min-in-sync`.
    pub is_short_of_copies: AtomicBool,
    /// What each [`reply_condition`] lets through: `None` for all, else the offset up to which units may be acknowledged.
    gates: Mutex<[Option<u64>; 2]>,
    /// A worker holds replies until [`State::released`] moves.
    pub is_release_awaited: AtomicBool,
    /// Replies wait for the append-only file.
    pub is_log_awaited: AtomicBool,
    /// The append-only file has taken the feed up to here; meaningless while there is none.
    pub log_taken: AtomicU64,
    /// The append-only file is durable up to here; 0 while there is none.
    pub log_synced: AtomicU64,
    pub is_shutting_down: AtomicBool,
    /// The last files are written: nothing runs any more, since nothing would keep it.
    pub has_ended: AtomicBool,
    /// The old data went for a primary's, which have not come whole: nothing of it is saved.
    pub is_partial: AtomicBool,
    /// Workers do nothing that they are not asked for (DEBUG PAUSE-CRON).
    pub is_cron_paused: AtomicBool,
    /// Scripts are not judged by their time (DEBUG SET-SCRIPTS-SHORT).
    pub are_scripts_short: AtomicBool,
    /// Active expiry is on (DEBUG SET-ACTIVE-EXPIRE).
    pub is_expiring: AtomicBool,
    /// Counts moves that took slots from here: a batch that began before the last one knows the slots' owner wrongly.
    pub slots_left: AtomicU64,
    /// Counts changes of the slots that move key by key, of the regions, and the first client that tracks keys. A batch that began before
    /// the last one could make a key that has left, or of which no region or client hears.
    pub hints_changed: AtomicU64,
    /// Until when searches ask as an earlier release does, in microseconds of the monotonic clock.
    pub(crate) plain_searches_until: AtomicU64,
    pub(crate) sharing: crate::cluster::decided::sharing::state::SharingState,
    pub(crate) pending_indexes: crate::cluster::decided::state::Pending,
    pub(crate) pending_regions: crate::cluster::decided::state::Pending,
    pub(crate) pending_libraries: crate::cluster::decided::state::Pending,
    pub(crate) commits: crate::route::commits::Commits,
    /// `router-consistency per-shard`
    pub(crate) is_routed_per_shard: AtomicBool,
    pub(crate) hearing: crate::route::hearing::Hearing,
}

/// Causes for writes to wait: a reader that must keep what they bring is behind.
pub mod throttle {
    /// A snapshot's consumer.
    pub const SNAPSHOT: u32 = 1 << 0;
    /// The append-only file.
    pub const LOG: u32 = 1 << 1;
    /// A slot migration.
    pub const MIGRATION: u32 = 1 << 2;
    /// The node is about to end.
    pub const SHUTDOWN: u32 = 1 << 3;
    /// The node writes its last files. A primary's stream waits as well.
    pub const LAST_FILES: u32 = 1 << 4;
    /// Another node, with the messages that scripts and transactions have published.
    pub(crate) const MESSAGES: u32 = 1 << 5;
}

impl State {
    /// Sets or takes back a cause for writes to wait.
    pub fn set_throttle(&self, cause: u32, is_on: bool) {
        match is_on {
            true => self.throttle.fetch_or(cause, Ordering::AcqRel),
            false => self.throttle.fetch_and(!cause, Ordering::AcqRel),
        };
    }
    fn has_lease(&self, now: Mono) -> bool {
        now.0 < self.lease_until.load(Ordering::Acquire)
    }
    /// The shard changes its primary, and it is not settled who serves it.
    #[inline]
    pub fn is_changing_role(&self, now: Mono) -> bool {
        now.0 < self.role_changes_until.load(Ordering::Relaxed)
    }
    /// Writes wait, for a planned failover or for a reader that is behind.
    #[inline]
    pub fn holds_writes(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed) || self.throttle.load(Ordering::Relaxed) != 0
    }
}

/// Who runs commands. A number is below the number of workers.
#[derive(Clone, Copy)]
pub(crate) enum Thread {
    Worker(usize),
    Side(usize),
    /// It helps with a primary's stream or the append-only file.
    Replay(usize),
    Script(usize),
    /// The router's, for commands on copies of keys.
    Copies(usize),
    Changes,
    Debugger,
    /// It applies a primary's stream or the append-only file. It is the last.
    Stream,
}

impl Thread {
    /// Its place in [`Shared::stats`].
    pub fn index(self, workers: usize) -> usize {
        let (group, number) = match self {
            Thread::Worker(number) => (0, number),
            Thread::Side(number) => (1, number),
            Thread::Replay(number) => (2, number),
            Thread::Script(number) => (3, number),
            Thread::Copies(number) => (4, number),
            Thread::Changes => (5, 0),
            Thread::Debugger => (5, 1),
            Thread::Stream => (5, 2),
        };
        group * workers + number
    }
}

/// Figures of INFO that no worker owns.
#[derive(Default)]
pub struct Counters {
    /// Bytes of replication links; those of clients are counted by their workers.
    pub net_in: AtomicU64,
    pub net_out: AtomicU64,
    pub blocked: AtomicUsize,
    pub peak_bytes: AtomicU64,
    /// See [`crate::memory::usage::counted`].
    pub text_bytes: AtomicU64,
    /// Commands a second, sampled by the control thread.
    pub ops_per_s: AtomicU64,
    pub bytes_in_per_s: AtomicU64,
    pub bytes_out_per_s: AtomicU64,
    pub repl_in_per_s: AtomicU64,
    pub repl_out_per_s: AtomicU64,
    pub passes_per_s: AtomicU64,
    pub pass_us_per_s: AtomicU64,
    /// When `peak_bytes` was reached: wall clock, in s.
    pub peak_at_s: AtomicI64,
    /// Since when memory is compacted: monotonic clock, in ms; 0: it is not.
    pub defrag_since_ms: AtomicU64,
    pub tallies: tallies::Tallies,
    pub ticks_per_us: AtomicU64,
    pub clock_ms: AtomicI64,
}

impl<E: Env> Shared<E> {
    pub fn settings(&self) -> arc_swap::Guard<Arc<NodeSettings>> {
        self.settings.load()
    }
    pub fn config(&self) -> MutexGuard<'_, Config> {
        self.config.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn status(&self, now: Mono) -> Status {
        self.status_with(&self.settings(), now)
    }
    /// As [`Shared::status`], for who has the settings at hand.
    #[inline]
    fn status_with(&self, settings: &NodeSettings, now: Mono) -> Status {
        let s = &self.state;
        let load = |b: &AtomicBool| b.load(Ordering::Relaxed);
        let (is_replica, has_lease) = (load(&s.is_replica), s.has_lease(now));
        let awaits_regions = self.regions.is_starting.load(Ordering::Acquire)
            && !is_replica
            && (has_lease || !settings.is_cluster);
        Status {
            is_loading: load(&s.is_loading),
            is_loading_new: false,
            is_async_loading: load(&s.is_async_loading),
            is_replica,
            is_link_up: load(&s.is_link_up),
            has_lease,
            is_save_failing: load(&s.is_save_failing),
            is_log_failing: load(&s.is_log_failing),
            good_replicas: s.good_replicas.load(Ordering::Relaxed),
            is_room_coming: self.cold.makes_room(now),
            is_paused: s.holds_writes() || self.pause.holds_writes(now) || awaits_regions,
            is_paused_for_all: self.pause.holds_all(now),
            is_changing_role: s.is_changing_role(now),
            is_short_of_copies: load(&s.is_short_of_copies),
            is_busy: self.is_busy(&settings.engine, now),
            is_region_closed: self.regions.data.is_closed() || load(&self.backup.is_restoring),
            sharing: match settings.are_users_and_functions_shared && settings.is_cluster {
                true => s.sharing.at(now),
                false => engine::execute::sharing::Sharing::Off,
            },
        }
    }

    /// The lowest feature level among these members. `None`: one of them has none, or was not heard yet.
    pub(crate) fn lowest_level(&self, members: impl IntoIterator<Item = NodeId>) -> Option<FeatureLevel> {
        self.view.load().as_ref()?.lowest_level(members)
    }
    /// As [`Shared::lowest_level`], among the primaries that have slots.
    pub(crate) fn lowest_level_of_primaries(&self) -> Option<FeatureLevel> {
        let view = self.view.load_full()?;
        view.lowest_level(view.nodes.iter().filter(|node| node.serves_slots()).map(|node| node.id))
    }
    /// As [`Shared::lowest_level`], of the owner of a slot.
    pub(crate) fn level_of_owner(&self, slot: proto::Slot) -> Option<FeatureLevel> {
        let view = self.view.load();
        view.as_ref().and_then(|view| view.lowest_level([view.owner(slot)?.id]))
    }

    /// Whether a node of this cluster answers as a Sentinel. This node's own port does so before the cluster's view lists it.
    pub(crate) fn has_sentinels(&self, view: &ClusterView) -> bool {
        self.settings().sentinel_port != 0 || view.nodes.iter().any(|node| node.sentinel_port != 0)
    }

    /// What a client is told while a slow script runs. `None`: none does.
    pub fn busy_script(&self) -> Option<engine::Error> {
        let slow_ms = self.settings().engine.busy_reply_threshold_ms;
        self.engine.scripts.control.busy(self.env.now().mono, slow_ms)
    }

    /// A slow script keeps all clients from being served, since the settings say so.
    fn is_busy(&self, settings: &engine::Settings, now: Mono) -> bool {
        // In this order: the lists of running scripts change all the time.
        settings.is_busy_for_all && self.engine.scripts.control.is_slow(now, settings.busy_reply_threshold_ms)
    }

    /// At the workers, and at `router-upstream`.
    pub(crate) fn connection_count(&self) -> usize {
        self.load.iter().map(|load| load.load(Ordering::Relaxed)).sum::<usize>() + self.upstream.clients()
    }

    /// The worker with the fewest clients, of those that serve.
    pub fn least_loaded(&self) -> usize {
        let load = |i: &usize| self.load[*i].load(Ordering::Relaxed);
        (0..self.active_workers.active()).min_by_key(load).expect("at least one worker")
    }
    /// Under a low load that is the first worker, which is awake. It passes on the clients that stay, so it takes none that cannot move.
    pub(crate) fn worker_for_new_client(&self, is_tls: bool) -> usize {
        /// Choice: more than a program has that connects for each job, and less than a benchmark opens at once.
        const ABOVE_SHARE_MAX: usize = 8;
        let (least, load) = (self.least_loaded(), |index: usize| self.load[index].load(Ordering::Relaxed));
        let is_first_better = self.active_workers.low_load.is_low()
            && !is_tls
            && !self.tracking.is_on()
            && self.inboxes[0].is_empty()
            && load(0) < load(least) + ABOVE_SHARE_MAX;
        if is_first_better { 0 } else { least }
    }
    /// The inbox of the worker that serves a client.
    pub fn inbox_of(&self, client: &Client) -> &Arc<WorkerInbox<E::Socket>> {
        &self.inboxes[client.worker()]
    }
    /// Has a worker free what is large: one that has little to do.
    pub fn dispose(&self, garbage: crate::memory::lazy_free::Garbage) {
        self.dispose_at(&self.inboxes[self.least_loaded()], garbage);
    }
    /// As [`Shared::dispose`], by the worker of this inbox.
    pub fn dispose_at(&self, inbox: &WorkerInbox<E::Socket>, garbage: crate::memory::lazy_free::Garbage) {
        self.disposal.count(&garbage);
        inbox.post(WorkerMessage::Garbage(garbage));
    }
    /// Posts to the worker that serves a client.
    pub fn tell(&self, client: &Client, note: ClientMessage) {
        self.inbox_of(client).post(WorkerMessage::Client(client.id, note));
    }
    /// Ends when each worker has finished its batch and has heeded what it was told so far.
    pub(crate) fn barrier(&self) -> impl Future<Output = ()> + use<E> {
        let (token, mut dropped) = tokio::sync::mpsc::channel(1);
        for inbox in self.inboxes.iter() {
            inbox.post_entry(InboxEntry::Barrier(token.clone()));
        }
        async move { _ = dropped.recv().await }
    }
    /// Ends a wait on a link that blocked clients share, unless it has ended. Its worker gets the note.
    pub(crate) fn claim_shared_wait(&self, id: u64, note: ClientMessage) {
        if let Some(worker) = self.clients.shared_waits.claim(id) {
            self.inboxes[worker].post(WorkerMessage::Client(id, note));
        }
    }
    /// Ends such a wait without a reply. The router sends its command again.
    pub(crate) fn give_back_shared_wait(&self, id: u64) {
        self.claim_shared_wait(id, ClientMessage::Demoted);
    }
    /// Posts a message for some clients, once to each of their workers. Returns how many clients they are.
    fn push_to_all<'a>(&self, clients: impl Iterator<Item = &'a Client>, message: Message) -> usize {
        let mut all: SmallVec<[(usize, u64); 32]> =
            clients.map(|client| (client.worker(), client.id)).collect();
        all.sort_unstable_by_key(|(worker, _)| *worker);
        for own in all.chunk_by(|a, b| a.0 == b.0) {
            self.inboxes[own[0].0].post(match own {
                [(_, client)] => WorkerMessage::Client(*client, ClientMessage::Push(message.clone())),
                _ => WorkerMessage::Push(message.clone(), own.iter().map(|(_, client)| *client).collect()),
            });
        }
        all.len()
    }
    /// As [`Shared::tell`] for the client of an id, if there is one.
    pub fn tell_id(&self, client: u64, note: ClientMessage) {
        if let Some(client) = self.clients.get(client) {
            self.tell(&client, note);
        }
    }

    /// Where the clients' buffers take too much together, ends the largest clients.
    #[inline]
    pub fn evict_clients(&self) {
        let max = self.clients.bytes_max.load(Ordering::Relaxed);
        let bytes = self.clients.bytes();
        if max > 0 && bytes > max {
            self.evict_clients_above(max, "Evicting client");
        }
        let replies_max = self.room.replies_max.load(Ordering::Relaxed);
        if bytes as u64 > replies_max
            && let Some(surplus @ 1..) = self.clients.reply_bytes().checked_sub(replies_max as usize)
        {
            self.evict_clients_above(
                bytes.saturating_sub(surplus),
                "Evicting client: the process has no memory for its unread replies",
            );
        }
    }

    #[cold]
    fn evict_clients_above(&self, bytes_max: usize, line: &str) {
        for victim in self.clients.choose_victims(bytes_max) {
            tracing::info!(client = victim.id, peer = %victim.peer, "{line}");
            self.tell(&victim, ClientMessage::Kill { is_soft: false });
        }
    }

    pub(crate) fn stats_of(&self, thread: Thread) -> &Arc<CachePadded<Stats>> {
        &self.stats[thread.index(self.inboxes.len())]
    }

    /// CONFIG RESETSTAT.
    pub fn reset_stats(&self) {
        self.stats.iter().for_each(|stats| stats.reset());
        self.disposal.total.store(0, Ordering::Relaxed);
        self.clients.accepted.store(0, Ordering::Relaxed);
        self.clients.rejected.store(0, Ordering::Relaxed);
        self.clients.priority_rejected.store(0, Ordering::Relaxed);
        self.clients.evicted.store(0, Ordering::Relaxed);
        self.users.log.reset_counts();
        self.graphs.reset_counts();
        self.engine.keyspace.query_share().refusals.store(0, Ordering::Relaxed);
        self.counters.tallies.reset();
        self.control.outbox.dropped.store(0, Ordering::Relaxed);
        self.control.outbox.disconnected.store(0, Ordering::Relaxed);
        self.replication.reset_counts();
        self.engine.scripts.cache.evicted.store(0, Ordering::Relaxed);
        self.replication.dropped.store(0, Ordering::Relaxed);
        self.counters.net_in.store(0, Ordering::Relaxed);
        self.counters.net_out.store(0, Ordering::Relaxed);
        self.observe.samples.reset_slots();
    }

    /// Changes of data since the node began, Redis's `dirty`.
    pub fn dirty(&self) -> u64 {
        self.stats.iter().map(|stats| stats.dirty.get()).sum()
    }

    /// Commands that all threads have run.
    pub(crate) fn total_calls(&self) -> u64 {
        self.stats.iter().map(|stats| stats.commands.iter().map(|c| c.calls.get()).sum::<u64>()).sum()
    }

    /// As [`Shared::total_stats`], without the figures of each command.
    pub(crate) fn total_counts(&self) -> Stats {
        let total = Stats::new(0);
        self.stats.iter().for_each(|stats| total.add(stats));
        total
    }

    /// Statistics of all workers together.
    pub fn total_stats(&self) -> Stats {
        let total = Stats::new(self.engine.table.len());
        self.stats.iter().for_each(|stats| total.add(stats));
        total
    }
}
