//! Waits until what has been written would survive a failover (R6 of the crate `regions`).
//!
//! That is more than a client waits for with `durability async`: every replica that is online must have it. Otherwise another region
//! could hold a write that this one has lost.

use super::directory::is_serving;
use crate::env::Env;
use crate::shared::Shared;
use proto::Offset;
use std::sync::atomic::Ordering;
use std::time::Duration;

const LOOK: Duration = Duration::from_millis(1);
/// Replicas are asked again after so many looks.
const LOOKS_PER_QUESTION: u64 = 100;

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

/// Ends when the log and the replicas have the stream up to an instant. A replica that does not answer is dropped after `repl-timeout`.
pub async fn survive<E: Env>(shared: &Shared<E>, instant: Instant) -> Result<(), String> {
    if shared.env.lacks_rule("R6") {
        return Ok(());
    }
    for looks in 0.. {
        let (is_gated, released) = (shared.state.is_gated.load(Ordering::SeqCst), shared.released());
        let is_replicated = shared.replication.state().acks.bytes_behind(instant.end) == 0;
        // Last: replicas are dropped when a primary steps down.
        if shared.released().term != instant.term || !is_serving(shared) {
            break;
        }
        if is_replicated && (!is_gated || released.end >= instant.end.0) {
            return Ok(());
        }
        if !is_replicated && looks % LOOKS_PER_QUESTION == 0 {
            let mut gate = shared.engine.keyspace.gate().register();
            let _inside = gate.enter_wait();
            if is_serving(shared) {
                crate::replica::ask_for_acks(shared);
            }
        }
        tokio::time::sleep(LOOK).await;
    }
    Err(NOT_SERVING.into())
}
