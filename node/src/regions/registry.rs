//! Changes the list of regions. In a cluster the voters decide it. A single server puts it into its replication stream.

use super::file;
use crate::cluster::decided::{ask_voters, regions::adopt};
use crate::env::Env;
use crate::replica::survive::{Copies, Instant, survive};
use crate::shared::Shared;
use engine::regions::{NO_REGION, piece};
use regions::{Registry, SETTING_PREFIX};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::lock_queue::Ticket;

/// Changes the registry of a node that is in a region. `Err`: the text for a client.
pub async fn change<E: Env>(
    shared: &Arc<Shared<E>>,
    change: impl FnOnce(&mut Registry) -> Result<(), String>,
) -> Result<(), String> {
    replace(shared, |registry| {
        let mut registry = registry.ok_or_else(|| NO_REGION.to_string())?;
        change(&mut registry).map(|()| Some(registry))
    })
    .await
}

/// Puts what `next` makes of the registry in its place. `None`: the node belongs to no region.
pub async fn replace<E: Env>(
    shared: &Arc<Shared<E>>,
    next: impl FnOnce(Option<Registry>) -> Result<Option<Registry>, String>,
) -> Result<(), String> {
    let _turn = shared.regions.turn.lock().await;
    let before = shared.regions.data.registry().map(Arc::unwrap_or_clone);
    let after = next(before.clone())?;
    if after == before {
        return Ok(());
    }
    let Some(topology) = shared.topology.load_full() else { return replace_alone(shared, after).await };
    // A change that was cut off may have left settings behind, which no new region is to inherit.
    let own = topology.settings.iter().filter(|(name, _)| name.starts_with(SETTING_PREFIX)).cloned();
    let known = before.as_ref().map_or_else(|| own.collect(), Registry::settings);
    for setting in Registry::changes(&known, after.as_ref()) {
        let (sender, decided) = tokio::sync::oneshot::channel();
        ask_voters(shared, vec![setting], move |result| _ = sender.send(result));
        decided.await.map_err(|_| "ERR The server is shutting down")??;
    }
    Ok(())
}

/// Takes the registry from a single server. Its file says so first, since its last snapshot still has the registry.
pub(super) async fn detach_alone<E: Env>(shared: &Arc<Shared<E>>) -> Result<(), String> {
    let _turn = shared.regions.turn.lock().await;
    let former = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    if shared.state.is_replica.load(Ordering::Acquire) {
        return Err(engine::Error::ReadOnlyReplica.to_string());
    }
    let noted = file::note_detached(shared, &former).await;
    if let Err(why) = replace_alone(shared, None).await {
        file::keep(shared, shared.regions.data.registry().as_deref()).await;
        return Err(why);
    }
    noted.map_err(|why| format!("ERR This server is detached only until it starts again, since {why}"))
}

async fn replace_alone<E: Env>(shared: &Arc<Shared<E>>, next: Option<Registry>) -> Result<(), String> {
    let instant = {
        let closed = shared.close_gate_in_turn(Ticket::default()).await;
        if shared.state.is_replica.load(Ordering::Acquire) {
            return Err(engine::Error::ReadOnlyReplica.to_string());
        }
        if shared.settings().is_cluster || shared.state.holds_writes() {
            return Err("TRYAGAIN Writes are paused".into());
        }
        piece::append_registry(&shared.engine, next.as_ref());
        adopt(shared, next, &closed);
        Instant::now(shared)
    };
    file::keep(shared, shared.regions.data.registry().as_deref()).await;
    survive(shared, instant, Copies::Online).await.map_err(|why| format!("ERR {why}"))
}
