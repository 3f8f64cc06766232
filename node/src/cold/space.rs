//! Gives room in `cold-dir` back: has keys evicted and dead bytes collected, as [`super::room`] says.

use super::room::Room;
use crate::client::inbox::WorkerMessage;
use crate::env::Env;
use crate::shared::Shared;
use engine::settings::EvictionPolicy;
use std::time::Duration;

/// Bytes that are written again at a time, where none leave memory.
const MOVED_BYTES: u64 = 1 << 20;
/// Times that a worker is asked to evict before values have their turn again. Choice: some thousand keys, as many as a batch has.
const EVICTIONS_MAX: usize = 64;
/// Longest wait for its answer. A worker that has stopped gives none.
const PATIENCE: Duration = Duration::from_secs(1);

pub fn room<E: Env>(shared: &Shared<E>) -> Room {
    shared.cold.room(shared.engine.keyspace.tier().expect("there is a store"), shared.settings().cold.size)
}

/// Does a piece of that work, and writes about twice as much again as has `gone` to the disk. False: there was nothing to do.
pub async fn give_back<E: Env>(shared: &Shared<E>, gone: u64) -> bool {
    let (mut now, mut evictions) = (room(shared), 0);
    while evictions < EVICTIONS_MAX && now.surplus() > 0 && evict(shared, now.surplus()).await {
        (now, evictions) = (room(shared), evictions + 1);
    }
    collect(shared, now, gone) || evictions > 0
}

/// A worker evicts, since replicas, the log and clients have to be told.
async fn evict<E: Env>(shared: &Shared<E>, bytes: u64) -> bool {
    if shared.settings().engine.maxmemory_policy == EvictionPolicy::NoEviction {
        return false;
    }
    let (answer, answered) = tokio::sync::oneshot::channel();
    shared.inboxes[0].post(WorkerMessage::FlashFull(bytes, answer));
    tokio::time::timeout(PATIENCE, answered).await == Ok(Ok(true))
}

fn collect<E: Env>(shared: &Shared<E>, room: Room, gone: u64) -> bool {
    let mut keyspace = &*shared.engine.keyspace;
    let store = keyspace.tier().expect("there is a store").store();
    match store.reclaim((2 * gone).max(MOVED_BYTES).min(room.step()), room.waste(), &mut keyspace) {
        Ok(moved) => moved > 0 || store.usage().disk < room.disk,
        Err(error) => {
            tracing::debug!("cold-dir: {error}");
            false
        }
    }
}
