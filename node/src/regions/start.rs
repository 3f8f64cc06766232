//! After a start a primary holds its clients' writes for a moment. A write would otherwise stand on an old value if the node has lost
//! data, and get a wrong expiry time if its clock is wrong.

use super::directory::{each_slot, is_serving, own_slots};
use super::{clock, older};
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::SlotSet;
use engine::regions::losses::Stage;
use proto::Mono;
use regions::{Region, RegionSet, Registry};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Regions that bring nothing are waited for so long. Choice: some round trips, and the pause between two attempts of a link.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Resyncs that keep arriving are waited for so long. Choice: a large data set takes minutes, and its slots serve meanwhile.
const HOLD_MAX: Duration = Duration::from_secs(10);

/// Since when a node that serves holds writes.
#[derive(Default)]
pub(super) struct Hold {
    began: Option<Mono>,
    /// The count of merged resyncs, and when it last grew.
    resyncs: (u64, Mono),
}

/// When the node has loaded its data, and before it serves.
pub(crate) fn hold_writes<E: Env>(shared: &Shared<E>) {
    let random = u64::from_str_radix(&shared.run_id[..16], 16).expect("a run id has 40 hex digits");
    shared.regions.data.seed_writers(random);
    shared.regions.is_starting.store(true, Ordering::Release);
}

/// Whether other regions bring back what a node of this region has lost.
pub(crate) fn is_refilled(registry: &Registry) -> bool {
    registry.exchanges() && !registry.members().others.is_empty()
}

impl Hold {
    /// Lets clients write once the node has what the other regions know and their time, or these do not answer.
    pub fn look<E: Env>(&mut self, shared: &Shared<E>) {
        if !shared.regions.is_starting.load(Ordering::Acquire) {
            return;
        }
        let has_links = |own: &Arc<Registry>| is_refilled(own) && !own_slots(shared).is_empty();
        if let Some(registry) = shared.regions.data.registry().filter(has_links)
            && !(is_serving(shared) && self.is_over(shared, &registry))
        {
            return;
        }
        shared.regions.is_starting.store(false, Ordering::Release);
    }

    fn is_over<E: Env>(&mut self, shared: &Shared<E>, registry: &Registry) -> bool {
        let (regions, own) = (&shared.regions.data, each_slot(&own_slots(shared)).collect::<SlotSet>());
        // Before the losses: a link notices them before it counts as told.
        let silent = older::mend::untold(shared, registry);
        let answering = registry.members().others.without_all(registry.paused).without_all(silent);
        let is_awaited = |region: &Region| !regions.awaiting_resync(*region, &own).is_empty();
        let awaited: RegionSet = answering.iter().filter(is_awaited).collect();
        // A region that refuses connections may be restarting too.
        let has_all = silent.is_empty() && awaited.is_empty() && clock::is_chosen_with(shared, answering);
        if !self.has_timed_out(shared) && !has_all || !regions.losses.at(Stage::Noticed).is_empty() {
            return false;
        }
        if answering.without_all(awaited) != registry.members().others {
            regions.note_unsure();
        }
        for name in silent.iter().map(|region| registry.name(region)) {
            if older::mend::survey_number(shared) == 0 {
                tracing::warn!(
                    "Region {name} has not answered since the start. This node takes writes without knowing whether it has lost data"
                );
            }
        }
        for name in awaited.iter().map(|region| registry.name(region)) {
            tracing::warn!(
                "Region {name} has not resynced all slots since the start. This node takes writes, and merges them with what it may have lost"
            );
        }
        true
    }

    fn has_timed_out<E: Env>(&mut self, shared: &Shared<E>) -> bool {
        let (now, count) = (shared.env.now().mono, shared.regions.data.resyncs());
        if self.began.is_none() || self.resyncs.0 != count {
            self.resyncs = (count, now);
        }
        now.since(*self.began.get_or_insert(now)) > HOLD_MAX || now.since(self.resyncs.1) > SILENCE_MAX
    }
}
