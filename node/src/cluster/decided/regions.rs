//! The regions that this cluster's data are shared with. A single server takes them up in the same way.

use crate::client::inbox::ClientMessage;
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::piece;
use gossip::Topology;
use regions::{Phase, Registry};
use std::sync::atomic::Ordering;
use storage::GateClosed;
use storage::lock_queue::Ticket;

/// Puts the decided registry in force.
pub fn take_up<E: Env>(shared: &Shared<E>, topology: &Topology) {
    take_up_with(shared, topology, None);
}

pub(super) fn take_up_with<'s, E: Env>(
    shared: &'s Shared<E>,
    topology: &Topology,
    closed: Option<GateClosed<'s>>,
) {
    let next = Registry::read(|name| topology.setting(name));
    // The new registry may refuse writes, so short commands wait for it too.
    let close = || shared.state.pending_regions.close_gate(&shared.engine.keyspace, Ticket::urgent());
    if shared.regions.data.registry().as_deref() != next.as_ref()
        && let Some(closed) = closed.or_else(close)
    {
        adopt(shared, next, &closed);
    }
}

/// Puts a registry in force between two commands.
pub fn adopt<E: Env>(shared: &Shared<E>, next: Option<Registry>, _closed: &GateClosed<'_>) {
    let (regions, before) = (&shared.regions.data, shared.regions.data.registry());
    log_change(before.as_deref(), next.as_ref());
    if before.is_none() && next.is_some() {
        // With regions there is one database.
        for client in shared.clients.all().iter().filter(|client| client.db.load(Ordering::Relaxed) != 0) {
            shared.tell(client, ClientMessage::Kill { is_soft: false });
        }
    }
    // Replicas hear of it in their stream, behind the last change of a ledger.
    if next.is_none() && regions.has_ledgers() && !shared.state.is_replica.load(Ordering::Acquire) {
        shared.dispose(vec![Box::new(piece::drop_ledgers(&shared.engine, regions))]);
    }
    regions.set_registry(next);
    // A batch of commands that has begun before does not know what is refused now.
    shared.state.hints_changed.fetch_add(1, Ordering::Release);
}

fn log_change(before: Option<&Registry>, after: Option<&Registry>) {
    let Some(after) = after else { return tracing::info!("This node belongs to no region any more") };
    let name = &after.own().name;
    match after.phase {
        phase if before.is_some_and(|before| before.phase == phase) => {}
        _ if after.is_copy() => tracing::error!(
            "This is a copy of region {name}, which runs in another process. It takes no writes, and changes nothing in the regions. If the other process is gone or is a replica now, REGION RESUME {name} takes its place. REGION DETACH leaves the regions for good, and keeps the data"
        ),
        Phase::Behind => tracing::error!(
            "Region {name} has lost changes that the other regions count on, or they have forgotten it. It takes no writes. To continue alone, send REGION LEAVE. To be a region again, empty it after that and send REGION JOIN"
        ),
        phase => tracing::info!("Region {name} is {}", phase.name()),
    }
    if after.has_writers() && before.is_some_and(|before| !before.has_writers()) {
        tracing::info!("All regions have feature level 10. Nodes of older releases are refused from now on");
    }
    let (known, others) =
        (before.map(|before| before.members().others).unwrap_or_default(), after.members().others);
    for region in others.iter().filter(|region| !known.contains(*region)) {
        tracing::info!("Region {} is a member", after.name(region));
    }
    for region in known.iter().filter(|region| after.forgotten.contains(*region)) {
        tracing::warn!("Region {} is forgotten", after.name(region));
    }
}
