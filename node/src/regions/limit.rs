//! `region-ledger-max`: when the changes that are kept for an unreachable region take too much memory, writes are refused.
//!
//! Release 0.3.0 drops these changes instead: the absent region *lapses* (R30 of the crate `regions`), and is filled again when it is
//! back (`mend.rs`). This node never begins that, but follows it in slots where that release has.

use super::status;
use crate::env::Env;
use crate::memory::usage::Human;
use crate::shared::Shared;
use proto::{FeatureLevel, lock};
use regions::{Region, RegionSet, Registry};
use std::sync::atomic::Ordering;

/// The regions to which no link leads, and from which none comes.
fn unreachable<E: Env>(shared: &Shared<E>, registry: &Registry) -> RegionSet {
    let is_down = |region: &Region| {
        shared.regions.with_peer(*region, |peer| peer.links.values().all(|link| !link.is_up))
    };
    status::silent(shared, registry).iter().filter(is_down).collect()
}

/// The regions that may lapse: they are unreachable, and no other region hears of them.
pub(super) fn away<E: Env>(shared: &Shared<E>, registry: &Registry) -> RegionSet {
    let away = unreachable(shared, registry);
    let will_follow = |region| {
        shared.regions.lowest_level(region) >= Some(FeatureLevel::BOUNDED_REGIONS)
            && lock(&shared.regions.beats)
                .answers
                .get(&region)
                .is_some_and(|answers| answers.values().all(|answer| answer.silent.contains_all(away)))
    };
    let mut present = registry.members().others.without_all(away).iter();
    if !away.is_empty() && present.all(will_follow) { away } else { RegionSet::default() }
}

/// How the changes that this node keeps stand to the limit.
#[derive(Default)]
pub(super) struct Limit {
    /// The regions that are away, and have lapsed at some slots.
    pub lapsing: RegionSet,
    /// The log has said that half of it is passed.
    has_warned: bool,
}

impl Limit {
    /// Once a second.
    pub fn look<E: Env>(&mut self, shared: &Shared<E>) {
        let (regions, limit) = (&shared.regions.data, status::ledger_limit(shared));
        shared.regions.ledger_bytes.store(regions.totals().bytes, Ordering::Relaxed);
        let Some(registry) = regions.registry() else { return set_full(shared, false) };
        let (bytes, away) = (regions.sum_of(|own| own.ledger.bytes()) as u64, away(shared, &registry));
        set_full(shared, bytes > limit && !unreachable(shared, &registry).is_empty());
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
        let has_lapsed =
            |region: &Region| regions.sum_of(|own| own.ledger.lapsed().contains(*region).into()) > 0;
        let lapsing: RegionSet = away.iter().filter(has_lapsed).collect();
        for region in lapsing.without_all(std::mem::replace(&mut self.lapsing, lapsing)).iter() {
            tracing::warn!(
                "Region {} is away, and the changes that were kept for it have passed region-ledger-max in a region with release 0.3.0. They are dropped. When it is back, its slots are filled again",
                registry.name(region)
            );
        }
        if !away.is_empty() {
            let members = registry.members();
            regions.mark_untidy_where(|own| own.ledger.is_to_lapse(&members, away, false));
        }
    }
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
