//! Regions: clusters or single servers that hold the same data, all take writes, and agree afterwards.
//!
//! The crate `regions` has the rules, and `engine::regions` notes writes and merges batches. This folder connects the nodes.
//! Each primary keeps a link to each primary of another region with which it has slots in common (`links.rs`, `link.rs`). It is a
//! client there, so routing, users, TLS and durability are those of any client. A region that has joined gets a snapshot first (`fill.rs`).
//! A new primary of a slot gets a resync, which brings what it has lost (`handshake.rs`). Links also show who speaks for a region (`speakers.rs`), and what time it is (`clock.rs`).
//! Memory is bounded by `limit.rs` and `caches.rs`. `compare.rs` looks for data that differ.
//!
//! Links run on a thread of their own. Changes of membership (`membership.rs`), snapshots and commands for a key's home region (`home.rs`)
//! are for the control thread.
//!
//! Invariant: no client waits for another region, unless it says REGION WAIT or writes a key whose home is there or is moving from there
//! (`takeover.rs`).
//! Invariant: nothing leaves this region before it would survive a failover here (`replica/survive.rs`).

pub(crate) mod caches;
pub(crate) mod clock;
mod compare;
pub(crate) mod digests;
pub mod directory;
pub(crate) mod file;
mod fill;
pub mod findings;
mod handshake;
pub mod hello;
mod home;
mod indexes;
mod limit;
mod link;
mod links;
pub mod membership;
pub(crate) mod messages;
pub(crate) mod older;
pub mod positions;
pub mod registry;
mod reports;
pub(crate) mod room;
pub(crate) mod speakers;
pub(crate) mod start;
pub mod state;
pub mod status;
pub(crate) mod takeover;
mod upkeep;
pub mod wait;

use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Longest silence of another region's node that owes an answer.
const SILENCE: Duration = Duration::from_secs(10);

/// Runs the jobs that other threads leave for the control thread.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let (mut jobs, errands) = shared.regions.take_inboxes();
    let _errands = Task::spawn(home::serve(shared.clone(), errands));
    let _takeovers = Task::spawn(takeover::run(shared.clone()));
    while let Some(job) = jobs.recv().await {
        spawn_local(job());
    }
}

/// When the node has started, and knows whether it belongs to a region.
pub(crate) fn start<E: Env>(shared: &Arc<Shared<E>>) {
    start::Hold::default().look(shared);
    look(shared);
}

/// Starts the thread for links when the node first needs it.
pub fn look<E: Env>(shared: &Arc<Shared<E>>) {
    let regions = &shared.regions;
    if (regions.data.is_on() || regions.data.has_ledgers())
        && !regions.has_thread.swap(true, Ordering::Relaxed)
    {
        let own = shared.clone();
        shared.env.spawn_thread("regions", Box::new(move || Box::pin(upkeep::run(own))));
    }
}

/// A task that ends when this is dropped.
struct Task<T>(tokio::task::JoinHandle<T>);

impl<T: 'static> Task<T> {
    fn spawn(future: impl Future<Output = T> + 'static) -> Task<T> {
        Task(spawn_local(future))
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
