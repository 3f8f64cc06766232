//! Looks once a second whether `cold-dir` is still there, and whether values that could not be read still cannot.

use super::state::Condition;
use crate::env::Env;
use crate::shared::Shared;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::Tier;

const PERIOD: Duration = Duration::from_secs(1);

/// Runs on the control thread for as long as the node lives.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    if let Some(tier) = shared.engine.keyspace.tier() {
        // A disk that hangs keeps no command waiting for a replica.
        tokio::join!(watch_disk(&shared), end_waits(&shared, tier));
    }
}

/// Whether the node cannot rely on `cold-dir`.
pub fn is_failing<E: Env>(shared: &Shared<E>) -> bool {
    shared.cold.health.has_losses() || shared.cold.condition(shared.env.now().mono) == Condition::Failing
}

async fn watch_disk<E: Env>(shared: &Arc<Shared<E>>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        let theirs = shared.clone();
        shared.env.blocking(move || check_disk(&theirs)).await;
    }
}

fn check_disk<E: Env>(shared: &Shared<E>) {
    let (keyspace, health) = (&shared.engine.keyspace, &shared.cold.health);
    let tier = keyspace.tier().expect("there is a store");
    let folder = tier.store().check();
    if !health.is_folder_lost.swap(folder.is_err(), Ordering::Relaxed)
        && let Err(error) = folder
    {
        tracing::error!(
            "cold-dir has lost files: {error}. Replace this node, or restart it with an empty directory"
        );
    }
    let losses = keyspace.losses();
    // Commands that wait for a replica need the value in memory.
    if !shared.cold.readers.copies.is_any() {
        losses.iter().for_each(|loss| tier.try_again(loss));
    }
    health.has_losses.store(losses.iter().any(|loss| tier.is_lost(loss.place)), Ordering::Relaxed);
}

async fn end_waits<E: Env>(shared: &Shared<E>, tier: &Tier) {
    let copies = &shared.cold.readers.copies;
    loop {
        tokio::time::sleep(PERIOD).await;
        if !shared.replication.has_side_link(|_| true) || shared.state.is_replica.load(Ordering::Relaxed) {
            copies.has_source.store(false, Ordering::Relaxed);
        }
        copies.count_checkup();
        copies.release(tier);
    }
}
