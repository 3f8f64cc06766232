//! Waits until what has been written would survive a failover. Regions and change feeds let nothing leave a shard before that.

use crate::config::Durability;
use crate::env::Env;
use crate::shared::Shared;
use proto::Offset;
use std::sync::atomic::Ordering;
use std::time::Duration;

const LOOK: Duration = Duration::from_millis(1);
/// Replicas are asked again after so many looks.
const LOOKS_PER_QUESTION: u64 = 100;

/// A replica acknowledges each second.
const SILENCE_MAX: Duration = Duration::from_secs(2);

pub const NOT_SERVING: &str = "this node is not a primary that serves";

/// A place in this node's replication stream.
#[derive(Clone, Copy)]
pub struct Instant {
    pub term: u64,
    pub end: Offset,
}

impl Instant {
    pub fn now<E: Env>(shared: &Shared<E>) -> Instant {
        Instant { term: shared.released().term, end: shared.feed.end() }
    }
}

/// The replicas that must have the writes. With `durability async` either is more than a client waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Copies {
    /// All that are online. One that does not answer is dropped after `repl-timeout`.
    Online,
    /// The in-sync set. With `durability async`, those that are online and not silent.
    Successors,
}

/// Whether this node may take writes as a primary.
pub fn is_serving<E: Env>(shared: &Shared<E>) -> bool {
    let status = shared.status(shared.env.now().mono);
    let has_ended = shared.state.has_ended.load(Ordering::Relaxed);
    !status.is_replica
        && !status.is_loading
        && !has_ended
        && (status.has_lease || !shared.settings().is_cluster)
}

/// Ends when the log and the replicas have the stream up to an instant.
pub async fn survive<E: Env>(shared: &Shared<E>, instant: Instant, copies: Copies) -> Result<(), String> {
    if copies == Copies::Online && shared.env.lacks_rule("R6") {
        return Ok(());
    }
    let mut next_question = 0;
    for looks in 0.. {
        let (is_gated, released) =
            (shared.state.is_gated.load(Ordering::SeqCst), shared.released_for_waiter());
        let silence_max = if copies == Copies::Online { Duration::MAX } else { SILENCE_MAX };
        let now = shared.env.now().mono;
        let is_replicated =
            shared.replication.state().acks.is_at_good_replicas(instant.end, now, silence_max);
        // Last: replicas are dropped when a primary steps down.
        if shared.released().term != instant.term || !is_serving(shared) {
            break;
        }
        let has_in_sync_set =
            shared.settings().is_cluster && shared.settings().durability != Durability::Async;
        let is_enough = is_replicated || copies == Copies::Successors && has_in_sync_set && is_gated;
        if is_enough && (!is_gated || released.end >= instant.end.0) {
            return Ok(());
        }
        if !is_replicated && looks >= next_question && ask_for_acks(shared) {
            next_question = looks + LOOKS_PER_QUESTION;
        }
        tokio::time::sleep(LOOK).await;
    }
    Err(NOT_SERVING.into())
}

/// False: another thread has the exclusive global lock.
fn ask_for_acks<E: Env>(shared: &Shared<E>) -> bool {
    let mut gate = shared.engine.keyspace.gate().register();
    let inside = gate.enter_soon();
    if inside.is_some() && is_serving(shared) {
        super::ask_for_acks(shared);
    }
    inside.is_some()
}
