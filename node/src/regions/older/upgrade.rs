//! Gives the slots writers (R34) once all nodes of all regions can read them. A region that hears of that from another follows at once.
//!
//! Invariant: once a region has writers, no node below their feature level gets a link from it, a link to it, or its replication stream.

use crate::env::Env;
use crate::regions::hello::line_in;
use crate::regions::registry;
use crate::shared::Shared;
use proto::{FeatureLevel, lock};
use regions::{Region, Registry};
use std::sync::Arc;

/// What a node of an older release is told, and what is logged of it.
pub(crate) const TOO_OLD: &str =
    "These regions have all reached feature level 10: upgrade the node that runs an older release";

// Lines beside the registry. The first names the lowest feature level among the nodes of the region.
const LEVEL_LINE: &str = "region-level ";
const WRITERS_LINE: &str = "writers ";

/// The replicas of a single server count while they are connected.
pub(crate) fn is_ready<E: Env>(shared: &Shared<E>) -> bool {
    own_level(shared) >= Some(FeatureLevel::REGION_WRITERS)
}

fn own_level<E: Env>(shared: &Shared<E>) -> Option<FeatureLevel> {
    let of_cluster = shared.view.load().as_ref().map(|view| view.lowest_level_of_all());
    FeatureLevel::lowest(of_cluster.into_iter().chain([shared.replication.lowest_named_level()]))
}

/// The lines that this node adds to the registry that it tells.
pub(in crate::regions) fn lines<E: Env>(shared: &Shared<E>, registry: &Registry) -> String {
    match registry.has_writers() {
        true => format!("{WRITERS_LINE}yes\n"),
        false => format!("{LEVEL_LINE}{}\n", FeatureLevel::number(own_level(shared))),
    }
}

/// Whether the node that has told this text belongs to a region with writers.
pub(in crate::regions) fn has_writers(told: &str) -> bool {
    line_in(told, WRITERS_LINE).is_some()
}

/// Notes what a node of another region has told.
pub(crate) fn note<E: Env>(shared: &Shared<E>, region: Region, told: &str) {
    let level = line_in(told, LEVEL_LINE).and_then(FeatureLevel::parse);
    let mut beats = lock(&shared.regions.beats);
    beats.has_heard_of_writers |= has_writers(told);
    beats.ready = match level >= Some(FeatureLevel::REGION_WRITERS) {
        true => beats.ready.with(region),
        false => beats.ready.without(region),
    };
}

/// Whether this region is to have writers from now on.
pub(in crate::regions) fn is_due<E: Env>(shared: &Shared<E>, registry: &Registry) -> bool {
    if registry.has_writers() || !registry.exchanges() {
        return false;
    }
    let (others, is_ready) = (registry.members().others, is_ready(shared));
    let beats = lock(&shared.regions.beats);
    beats.has_heard_of_writers || is_ready && !others.is_empty() && beats.ready.contains_all(others)
}

pub(in crate::regions) async fn finish_if_due<E: Env>(shared: &Arc<Shared<E>>) -> Result<(), String> {
    if !shared.regions.data.registry().is_some_and(|own| is_due(shared, &own)) {
        return Ok(());
    }
    registry::change(shared, |own| {
        own.set_writers();
        Ok(())
    })
    .await
}
