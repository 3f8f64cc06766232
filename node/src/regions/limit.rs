//! `region-ledger-max`: when the changes that are kept for an unreachable region take too much memory, writes are refused.

use super::directory::{each_slot, own_slots};
use super::{older, status};
use crate::env::Env;
use crate::memory::usage::Human;
use crate::shared::Shared;
use regions::{Region, RegionSet, Registry};
use std::sync::atomic::Ordering;

/// What the ledgers may grow by in a second. Choice: a million records of 500 bytes.
const SECOND_BYTES_MAX: u64 = 500 << 20;

/// The regions to which no link leads, and from which none comes.
pub(super) fn unreachable<E: Env>(shared: &Shared<E>, registry: &Registry) -> RegionSet {
    let is_down = |region: &Region| {
        shared.regions.with_peer(*region, |peer| peer.links.values().all(|link| !link.is_up))
    };
    status::silent(shared, registry).iter().filter(is_down).collect()
}

/// How the changes that this node keeps stand to the limit.
#[derive(Default)]
pub(super) struct Limit {
    /// The regions that are away, and have lapsed at some slots.
    pub lapsing: RegionSet,
    /// The log has said that half of it is passed.
    has_warned: bool,
    /// A region is away, and writes could pass the limit within a second.
    is_near: bool,
}

impl Limit {
    /// Once a second, and when [`Limit::is_newly_passed`].
    pub fn look<E: Env>(&mut self, shared: &Shared<E>) {
        let (regions, limit) = (&shared.regions.data, status::ledger_limit(shared));
        shared.regions.ledger_bytes.store(regions.totals().bytes, Ordering::Relaxed);
        self.is_near = false;
        let Some(registry) = regions.registry() else { return set_full(shared, false) };
        let (bytes, own) = (kept_bytes(shared), each_slot(&own_slots(shared)).collect());
        let is_stopped =
            registry.members().others.iter().any(|other| !regions.stopped_slots(other, &own).is_empty());
        let is_away = is_stopped || !unreachable(shared, &registry).is_empty();
        set_full(shared, is_away && bytes > limit);
        self.is_near = is_away && limit.checked_sub(bytes).is_some_and(|room| room < SECOND_BYTES_MAX);
        if bytes > limit / 2 && !self.has_warned {
            let slowest = status::of(shared)
                .and_then(|status| status.others.into_iter().max_by_key(|other| other.lag_ms))
                .filter(|other| other.lag_ms > status::LAG_MS_MAX);
            let blame = slowest.map_or_else(String::new, |other| {
                format!(" Region {} lacks the changes of {} s.", other.name, other.lag_ms / 1000)
            });
            tracing::warn!(
                "The changes that are kept for other regions take {}, more than half of region-ledger-max.{blame}",
                Human(bytes)
            );
        }
        // It is said again only after they have been much smaller.
        self.has_warned = bytes > if self.has_warned { limit / 4 } else { limit / 2 };
        older::lapse::follow(shared, &registry, &mut self.lapsing);
    }

    /// Whether writes have passed the limit since the last look. It counts only near the limit, since that reads all slots.
    pub fn is_newly_passed<E: Env>(&self, shared: &Shared<E>) -> bool {
        self.is_near && kept_bytes(shared) > status::ledger_limit(shared)
    }
}

fn kept_bytes<E: Env>(shared: &Shared<E>) -> u64 {
    shared.regions.data.sum_of(|own| own.ledger.bytes()) as u64
}

fn set_full<E: Env>(shared: &Shared<E>, is_full: bool) {
    match (shared.regions.data.is_ledger_full.swap(is_full, Ordering::Relaxed), is_full) {
        (false, true) => tracing::warn!(
            "Writes are refused: the changes kept for an unreachable region exceed region-ledger-max. Bring that region back, raise region-ledger-max, or remove the region with REGION FORGET"
        ),
        (true, false) => tracing::info!("Writes are no longer refused because of region-ledger-max"),
        _ => {}
    }
}
