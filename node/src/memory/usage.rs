//! Memory beside keys and values: what INFO and MEMORY STATS show of it, and what of it counts for `maxmemory`.
//!
//! Follows Redis's `used_memory` without what `freeMemoryGetNotCountedMemory` leaves out: bytes of the feed that are held
//! beyond the backlog's size, since replicas or the log are behind. Were they counted, each eviction would be a command
//! that makes them more. Interpreters are left out as well, whose memory is not in Redis's `used_memory` either.
//!
//! Unlike in Redis, what reads and long requests take does not count: they have limits of their own (`queries.rs`, `uploads.rs`).

use crate::client::registry::state;
use crate::env::Env;
use crate::shared::Shared;
use engine::settings::EvictionPolicy;
use std::fmt;
use std::sync::atomic::Ordering;

/// In bytes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Overhead {
    pub clients: u64,
    /// Within `repl-backlog-size`.
    pub backlog: u64,
    /// Beyond it, for replicas and moves of slots that are behind.
    pub replicas: u64,
    /// Beyond it, for the append-only file alone.
    pub log: u64,
    pub scripts: u64,
    pub functions: u64,
    pub indexes: u64,
    /// Keys in the table of CLIENT TRACKING.
    pub tracking: u64,
    /// What is kept for other regions and for change feeds.
    pub ledgers: u64,
    /// Long queries of graphs, the old versions that they still read, and cached plans.
    pub graph_queries: u64,
}

impl Overhead {
    /// What is there now.
    pub fn of<E: Env>(shared: &Shared<E>) -> Overhead {
        let feed = &shared.feed;
        let surplus = feed.surplus_bytes();
        let log = log_lag(shared).min(surplus);
        Overhead {
            clients: client_bytes(shared),
            backlog: feed.held_bytes().saturating_sub(surplus),
            replicas: surplus - log,
            log,
            scripts: shared.engine.scripts.cache.bytes() as u64,
            functions: shared.engine.scripts.libraries.set().bytes() as u64,
            indexes: shared.engine.search.bytes() as u64,
            tracking: shared.tracking.bytes() as u64,
            ledgers: shared.regions.ledger_bytes.load(Ordering::Relaxed)
                + shared.changes.feeds.catalogue().memory_bytes() as u64,
            graph_queries: shared.graphs.count_bytes(),
        }
    }
    pub fn total(&self) -> u64 {
        self.counted() + self.not_counted()
    }
    /// What `maxmemory` does not limit: evicting keys would make it grow.
    pub fn not_counted(&self) -> u64 {
        self.replicas + self.log + self.ledgers + self.graph_queries
    }
    /// With replies and cursors, which eviction leaves out as well.
    pub fn counted(&self) -> u64 {
        self.clients + self.backlog + self.tracking + self.texts()
    }
    /// What is seldom changed, and takes time to sum up.
    fn texts(&self) -> u64 {
        self.scripts + self.functions + self.indexes
    }
}

/// Clients' buffers; what several of them share counts once, as it stands in memory.
fn client_bytes<E: Env>(shared: &Shared<E>) -> u64 {
    let own = shared.clients.bytes().saturating_sub(shared.clients.shared_bytes());
    (own + shared.messages.held_bytes()) as u64
}

/// Bytes that the append-only file has not taken yet.
fn log_lag<E: Env>(shared: &Shared<E>) -> u64 {
    match shared.settings().appendonly {
        true => shared.feed.end().0.saturating_sub(shared.state.log_taken.load(Ordering::Relaxed)),
        false => 0,
    }
}

/// Keys, values and everything beside them: `used_memory`.
pub fn used_bytes<E: Env>(shared: &Shared<E>, beside: &Overhead) -> u64 {
    shared.engine.keyspace.used_bytes() + beside.total()
}

/// What counts for `maxmemory` beside keys and values, for a batch: scripts and libraries as they were at the last cron run.
#[inline]
pub fn counted<E: Env>(shared: &Shared<E>) -> u64 {
    counted_beside_documents(shared) + shared.engine.search.room().held as u64
}

/// The same without the documents in indexes, which the engine counts as they come and go.
#[inline]
pub(crate) fn counted_beside_documents<E: Env>(shared: &Shared<E>) -> u64 {
    let feed = &shared.feed;
    let backlog = feed.held_bytes().saturating_sub(feed.surplus_bytes());
    let texts = shared.counters.text_bytes.load(Ordering::Relaxed);
    let clients = shared.clients.bytes_for_eviction() + shared.messages.held_bytes();
    (clients + shared.tracking.bytes()) as u64 + backlog + texts
}

/// Whether `maxmemory-policy` lets keys go to make room.
pub(crate) fn may_evict<E: Env>(shared: &Shared<E>) -> bool {
    let (policy, keyspace) = (shared.settings().engine.maxmemory_policy, &shared.engine.keyspace);
    let has_expiring = || (0..keyspace.databases()).any(|db| keyspace.expires_len(db) > 0);
    policy != EvictionPolicy::NoEviction && (!policy.is_volatile() || has_expiring())
}

/// Renews what [`counted`] takes from the last cron run.
pub fn renew<E: Env>(shared: &Shared<E>) {
    shared.engine.search.close_idle_cursors(shared.env.now().wall.0);
    super::queries::renew(shared);
    super::room::renew(shared);
    if shared.settings().engine.maxmemory > 0 {
        let indexes = shared.engine.search.defined_bytes() as u64;
        let texts = Overhead { indexes, ..Overhead::of(shared) }.texts();
        let evaluated = shared.engine.scripts.cache.evaluated_bytes() as u64;
        shared.counters.text_bytes.store(texts.saturating_sub(evaluated), Ordering::Relaxed);
    }
}

/// Notes the most that was ever used; returns it.
pub fn renew_peak<E: Env>(shared: &Shared<E>, used: u64) -> u64 {
    let before = shared.counters.peak_bytes.fetch_max(used, Ordering::Relaxed);
    if used > before {
        shared.counters.peak_at_s.store(shared.env.now().wall.0 / 1000, Ordering::Relaxed);
    }
    before.max(used)
}

/// What INFO shows as the replicas' buffers. Without replicas what is left of them belongs to no replica, and is not counted.
pub fn replica_buffer_bytes<E: Env>(shared: &Shared<E>, beside: &Overhead) -> u64 {
    let is_replica =
        |c: &std::sync::Arc<crate::client::registry::Client>| c.has(state::REPLICA) && !c.is_killed();
    if beside.replicas > 0 && shared.clients.all().iter().any(is_replica) { beside.replicas } else { 0 }
}

/// `1.50M`, as Redis writes sizes for people.
pub fn human(bytes: u64) -> String {
    Human(bytes).to_string()
}

/// Shows bytes as [`human`] does.
pub(crate) struct Human(pub u64);

impl fmt::Display for Human {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [&str; 5] = ["K", "M", "G", "T", "P"];
        if self.0 < 1024 {
            return write!(f, "{}B", self.0);
        }
        let mut value = self.0 as f64 / 1024.0;
        let mut unit = 0;
        while value >= 1024.0 && unit + 1 < UNITS.len() {
            value /= 1024.0;
            unit += 1;
        }
        write!(f, "{value:.2}{}", UNITS[unit])
    }
}
