//! Whether a balancer should send clients here, and whether a rollout may stop the next node. A node that refuses only writes is
//! ready: clients still read, and delete keys to make room.

use crate::env::Env;
use crate::shared::Shared;
use std::sync::atomic::Ordering;

/// Why clients are better served elsewhere; `None`: this node serves them.
pub(crate) fn obstacle<E: Env>(shared: &Shared<E>) -> Option<String> {
    let now = shared.env.now().mono;
    let status = shared.status(now);
    let is_ending = shared.state.is_shutting_down.load(Ordering::Relaxed);
    if is_ending || shared.persist.shutdown.remaining_ms(now).is_some() {
        return Some("The server is shutting down.".into());
    }
    if status.is_loading {
        return Some("The server is loading its data.".into());
    }
    if let Some(registry) =
        shared.regions.data.registry().filter(|registry| registry.phase == regions::Phase::Behind)
    {
        let what = if registry.is_copy() {
            "is a copy of"
        } else {
            "lacks changes of the other regions, and belongs to"
        };
        return Some(format!(
            "This server {what} region {}. It takes no writes, and its data get no newer.",
            registry.own().name
        ));
    }
    let settings = shared.settings();
    if settings.is_cluster {
        if shared.topology.load().as_ref().is_some_and(|topology| topology.removed_at().is_some()) {
            return Some("This node was removed from its cluster.".into());
        }
        let view = shared.view.load();
        // A node without seeds that has no cluster yet waits for nothing but its operator.
        let has_cluster = view.as_ref().is_some_and(|view| view.is_ok || view.nodes.len() > 1);
        if let Some(why) = &shared.control.status().unready
            && (has_cluster || !settings.cluster_seeds.is_empty())
        {
            return Some(format!("{why}."));
        }
        let Some(view) = view.as_ref().filter(|view| view.is_ok) else {
            return Some("The state of the cluster is not ok.".into());
        };
        if status.sharing.is_closed() {
            return Some("This node may lack the latest users and functions of its cluster.".into());
        }
        if view.resting.contains(&view.myself) {
            return Some("The cluster takes all roles from this node: it is ill or is being drained.".into());
        }
    }
    if let Some(refusal) = super::refusals::of_all(shared, &status) {
        return Some(format!("This server serves no keys: {}.", refusal.cause));
    }
    if status.is_replica && !settings.is_cluster && !shared.replication.has_copy() {
        return Some("This replica has not finished a sync with its primary.".into());
    }
    None
}
