//! `region-ledger-max`: when the changes that are kept for a region which is away take too much memory, that region lapses (R30 of the
//! crate `regions`). The changes go, and its slots are filled again when it is back (`mend.rs`).

use super::{caches, status};
use crate::env::Env;
use crate::memory::usage::Human;
use crate::shared::Shared;
use proto::{FeatureLevel, lock};
use regions::{Region, RegionSet, Registry};
use std::sync::atomic::Ordering;

/// The regions that may lapse: no link leads there or comes from there, and no other region hears of them.
pub(super) fn away<E: Env>(shared: &Shared<E>, registry: &Registry) -> RegionSet {
    let is_down = |region: &Region| {
        shared.regions.with_peer(*region, |peer| peer.links.values().all(|link| !link.is_up))
    };
    let away: RegionSet = status::silent(shared, registry).iter().filter(is_down).collect();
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
    /// This node is to let the regions lapse that are away. One that could not fill them only follows others.
    pub is_passed: bool,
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
        let Some(registry) = regions.registry() else { return };
        let (bytes, away) = (regions.sum_of(|own| own.ledger.bytes()) as u64, away(shared, &registry));
        self.is_passed = bytes > limit && !caches::is_partial(shared);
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
                "Region {} is away, and the changes that were kept for it have passed region-ledger-max in some region. They are dropped. When it is back, its slots are filled again",
                registry.name(region)
            );
        }
        if !away.is_empty() {
            let members = registry.members();
            regions.mark_untidy_where(|own| own.ledger.is_to_lapse(&members, away, self.is_passed));
        }
    }
}
