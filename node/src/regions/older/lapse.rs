//! At `region-ledger-max`, release 0.3.0 drops the changes that it keeps: the absent region *lapses* (R30), and is filled again when it is
//! back (`mend.rs`). This node never begins that, but follows it in slots where that release has.

use crate::env::Env;
use crate::regions::limit::unreachable;
use crate::shared::Shared;
use proto::{FeatureLevel, lock};
use regions::{Region, RegionSet, Registry};

/// The regions that may lapse: they are unreachable, and no other region hears of them.
pub(in crate::regions) fn away<E: Env>(shared: &Shared<E>, registry: &Registry) -> RegionSet {
    if registry.has_writers() {
        return RegionSet::default();
    }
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

/// Once a second. `lapsing`: the regions that are away, and have lapsed at some slots.
pub(in crate::regions) fn follow<E: Env>(shared: &Shared<E>, registry: &Registry, lapsing: &mut RegionSet) {
    let (regions, away) = (&shared.regions.data, away(shared, registry));
    let has_lapsed = |region: &Region| regions.sum_of(|own| own.ledger.lapsed().contains(*region).into()) > 0;
    let now: RegionSet = away.iter().filter(has_lapsed).collect();
    for region in now.without_all(std::mem::replace(lapsing, now)).iter() {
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
