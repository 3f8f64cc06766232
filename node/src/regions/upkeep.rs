//! The main task of the thread for regions. It starts and ends links, has ledgers forget, and notices when this region is filled, has
//! lost data, is a copy, or keeps too much for another.

use super::directory::{call, each_slot, is_serving, open_own, own_slots};
use super::limit::Limit;
use super::older::{lapse, mend, upgrade};
use super::speakers::IS_COPY;
use super::start::Hold;
use super::state::Promotion;
use super::{Task, caches, clock, file, links, membership, messages, positions, registry, status};
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::send::Chores;
use engine::regions::{SlotSet, piece, send};
use proto::{FeatureLevel, Mono, Slot, WallMs};
use regions::{Phase, Region, Registry, SlotLedger};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::GateReader;
use storage::lock_queue::Ticket;

const LOOK: Duration = Duration::from_millis(50);
/// Looks between two counts of the ledgers' memory.
const LOOKS_PER_COUNT: u64 = 20;
/// Looks between two searches for counters whose sums can be written, and for stamps of a wrong clock. A counter in use is sent once more each time.
const LOOKS_PER_SEARCH: u64 = 100;
/// A promoted replica takes writes for so long while its former primary still speaks. Choice: Sentinel makes that a replica within ten seconds.
const HAND_OVER: Duration = Duration::from_secs(30);
/// Evicted keys come back when no other region has kept keys for longer than this node during this time. Choice: longer than a slot move.
const RECALL_AFTER: Duration = Duration::from_secs(30);
/// They come in so many parts, one with each search. Choice: the links stay free for writes.
const RECALL_PARTS: usize = 8;
/// Slots that are tidied before the links have their turn.
const SLOTS_PER_TURN: usize = 64;

struct Upkeep<E: Env> {
    shared: Arc<Shared<E>>,
    gate: GateReader,
    /// The id of the region whose links these are.
    id: Option<u64>,
    links: BTreeMap<Region, Task<()>>,
    /// The tasks that send published messages.
    messengers: BTreeMap<Region, Task<()>>,
    handing_in: Option<Task<()>>,
    /// Of this single server, unless a region has accepted it since.
    promotion: Option<Promotion>,
    was_replica: Option<bool>,
    /// A change of the region's phase that is under way.
    deciding: Option<Task<()>>,
    untidy: SlotSet,
    was_serving: bool,
    limit: Limit,
    /// Up to the last count.
    reads: u64,
    /// The last time at which this node evicted for itself alone, or a region ran an older release. See [`RECALL_AFTER`].
    alone_at: Mono,
    /// The next tidying asks other regions for keys that only this node has evicted.
    recalls: bool,
    /// The searches that have done so since `alone_at`.
    recalled_parts: usize,
}

/// Runs until the node ends.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let mut upkeep = Upkeep {
        gate: shared.engine.keyspace.gate().register(),
        shared: shared.clone(),
        id: None,
        links: BTreeMap::new(),
        messengers: BTreeMap::new(),
        handing_in: None,
        promotion: None,
        was_replica: None,
        deciding: None,
        untidy: SlotSet::default(),
        was_serving: false,
        limit: Limit::default(),
        reads: 0,
        alone_at: shared.env.now().mono,
        recalls: false,
        recalled_parts: 0,
    };
    let mut hold = Hold::default();
    let _indexes = Task::spawn(super::indexes::run(shared.clone()));
    for looks in (0..).take_while(|_| !shared.regions.is_stopped.load(Ordering::Relaxed)) {
        upkeep.renew_role().await;
        let (registry, is_serving) = (shared.regions.data.registry(), is_serving(&shared));
        super::wait::last_departure_ms(&shared);
        upkeep.renew_links(registry.as_deref());
        let is_sender = |own: &Registry| {
            own.exchanges() && !own.members().others.is_empty() && !own_slots(&shared).is_empty()
        };
        clock::steer(&shared, registry.as_deref().is_some_and(is_sender));
        if let Some(registry) = &registry {
            mend::look(&shared, registry, &mut upkeep.handing_in).await;
            status::note_whole_links(&shared, registry);
        }
        hold.look(&shared);
        upkeep.renew_eviction(registry.as_deref());
        if looks % LOOKS_PER_SEARCH == 0 && is_serving {
            upkeep.search();
        }
        match &registry {
            Some(registry) if is_serving => {
                upkeep.renew_phase(registry);
                upkeep.tidy(registry).await;
            }
            None if is_serving && shared.regions.data.has_ledgers() => drop_ledgers(&shared).await,
            Some(_) if shared.state.is_replica.load(Ordering::Acquire) => upkeep.tidy_as_replica(),
            _ => {}
        }
        upkeep.was_serving = is_serving;
        if looks % LOOKS_PER_COUNT == 0 || upkeep.limit.is_newly_passed(&shared) {
            upkeep.limit.look(&shared);
        }
        if looks % LOOKS_PER_COUNT == 0 {
            caches::count_reads(&shared, &mut upkeep.reads);
            shared.regions.data.tidy_recalls();
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// A node of no region has got them from a file, or from its former primary.
async fn drop_ledgers<E: Env>(shared: &Shared<E>) {
    let _closed = shared.close_gate_in_turn(Ticket::default()).await;
    if !shared.regions.data.is_on() && is_serving(shared) && !shared.state.holds_writes() {
        shared.dispose(vec![Box::new(piece::drop_ledgers(&shared.engine, &shared.regions.data))]);
    }
}

/// Other regions refuse later stamps. `None`: it may be this node's clock that is wrong.
fn stamp_limit<E: Env>(shared: &Shared<E>) -> Option<WallMs> {
    let limit = shared.env.now().wall.0.saturating_add_unsigned(shared.settings().engine.region_clock_max_ms);
    clock::is_common(shared).then_some(WallMs(limit))
}

impl<E: Env> Upkeep<E> {
    /// A single server has its file for as long as it is a primary.
    async fn renew_role(&mut self) {
        let shared = &self.shared;
        if shared.settings().is_cluster || shared.state.is_loading.load(Ordering::Acquire) {
            return;
        }
        // A server may be a replica for less than the time between two looks.
        let promotion = proto::lock(&shared.regions.promotion).take();
        let is_replica = shared.state.is_replica.load(Ordering::Acquire);
        if promotion.is_some() {
            (self.promotion, self.was_replica) = (promotion, Some(true));
        } else if self.was_replica == Some(false)
            && shared.regions.peers().values().flat_map(|peer| peer.links.values()).any(|link| link.is_up)
        {
            self.promotion = None;
        }
        if self.was_replica.replace(is_replica) != Some(is_replica) {
            let _turn = shared.regions.turn.lock().await;
            // A promotion during the last look has started links, which would go on without their state.
            self.links.clear();
            shared.regions.forget_peers();
            file::keep(shared, shared.regions.data.registry().as_deref().filter(|_| !is_replica)).await;
        }
    }

    /// Whether another region has said that this is a copy, and no primary before this one can be meant.
    fn is_refused_as_copy(&self) -> bool {
        let now = self.shared.env.now().mono;
        self.promotion.as_ref().is_none_or(|promotion| now.since(promotion.at) > HAND_OVER)
            && self
                .shared
                .regions
                .peers()
                .values()
                .any(|peer| peer.error.ends_with(IS_COPY) && peer.links.values().all(|link| !link.is_up))
    }

    /// Whether the primary that this server followed before its promotion has become its replica. It is true once for a promotion.
    fn has_former_primary_followed(&mut self) -> bool {
        let follows =
            |(host, port): &mut (String, u16)| crate::replica::has_replica_at(&self.shared, host, *port);
        self.promotion.as_mut().is_some_and(|promotion| promotion.former_primary.take_if(follows).is_some())
    }

    fn renew_links(&mut self, registry: Option<&Registry>) {
        let (shared, id) = (&self.shared, registry.map(|registry| registry.own().id));
        if std::mem::replace(&mut self.id, id) != id {
            self.links.clear();
            self.messengers.clear();
            shared.regions.forget_peers();
        }
        let Some(registry) = registry else { return };
        let (is_primary, now) = (!own_slots(shared).is_empty(), shared.env.now().mono);
        let others = registry.members().others;
        let sends_to = |to| is_primary && sends_to(registry, to);
        self.links.retain(|to, _| sends_to(*to));
        self.messengers.retain(|to, _| others.contains(*to));
        // Another region may get the number of a forgotten one.
        shared.regions.peers().retain(|to, _| others.contains(*to));
        proto::lock(&shared.regions.comparisons).retain(|to, _| others.contains(*to));
        for to in others.iter() {
            self.messengers.entry(to).or_insert_with(|| Task::spawn(messages::send(shared.clone(), to)));
            shared
                .regions
                .with_peer(to, |peer| peer.owed_since = peer.owed_since.or(Some(now)).filter(|_| is_primary));
            if sends_to(to) && is_serving(shared) {
                self.links.entry(to).or_insert_with(|| Task::spawn(links::keep(shared.clone(), to)));
            }
        }
    }

    fn renew_phase(&mut self, registry: &Registry) {
        if self.deciding.as_ref().is_some_and(|task| !task.0.is_finished()) {
            return;
        }
        if registry.is_copy() && self.has_former_primary_followed() {
            self.deciding =
                Some(Task::spawn(end_hand_over(self.shared.clone(), registry.own().name.clone())));
            return;
        }
        let (shared, regions) = (self.shared.clone(), &self.shared.regions.data);
        let is_copy = self.is_refused_as_copy();
        if (is_copy || regions.is_behind.load(Ordering::Relaxed)) && registry.exchanges() {
            self.deciding = Some(Task::spawn(fall_behind(shared, is_copy)));
        } else if registry.source().is_some()
            && !each_slot(&own_slots(&shared)).any(|slot| regions.is_unfilled(slot))
        {
            self.deciding = Some(Task::spawn(end_filling(shared, registry.clone())));
        } else if upgrade::is_due(&shared, registry) {
            self.deciding = Some(Task::spawn(finish_upgrade(shared)));
        }
    }

    fn renew_eviction(&mut self, registry: Option<&Registry>) {
        match registry.filter(|_| !own_slots(&self.shared).is_empty()) {
            Some(registry) => caches::renew(&self.shared, registry),
            None => self.shared.regions.data.evicts_for_all_from.store(0, Ordering::Relaxed),
        }
        let is_cut_off = registry.is_some_and(|registry| !status::silent(&self.shared, registry).is_empty());
        self.shared.regions.data.is_cut_off.store(is_cut_off, Ordering::Relaxed);
        // An older release would delete a key that is recalled.
        let is_older = |other| self.shared.regions.lowest_level(other) < Some(FeatureLevel::BOUNDED_REGIONS);
        let has_older = registry.is_some_and(|registry| registry.members().others.iter().any(is_older));
        let recalls = &self.shared.regions.data.recalls;
        recalls.is_understood.store(!has_older, Ordering::Relaxed);
        recalls.has_link.store(registry.is_some_and(|registry| self.can_recall(registry)), Ordering::Relaxed);
        if has_older || caches::evicts_alone(&self.shared) {
            self.alone_at = self.shared.env.now().mono;
        }
    }

    /// Whether a recall can end: some region is reachable, or there is no other.
    fn can_recall(&self, registry: &Registry) -> bool {
        let is_up = |region: Region| {
            self.links.contains_key(&region)
                && self.shared.regions.with_peer(region, |peer| peer.links.values().any(|link| link.is_up))
        };
        let others = registry.members().others;
        others.is_empty() || others.iter().any(is_up)
    }

    /// Finds the slots that have counters whose sums can be written, stamps of a wrong clock, or keys to recall.
    fn search(&mut self) {
        let limit = stamp_limit(&self.shared).unwrap_or(WallMs(i64::MAX));
        self.recalls = self.shared.env.now().mono.since(self.alone_at) > RECALL_AFTER;
        self.recalled_parts = if self.recalls { RECALL_PARTS.min(self.recalled_parts + 1) } else { 0 };
        self.shared.regions.data.mark_untidy_where(|SlotLedger { ledger, .. }| {
            ledger.has_settled_counters()
                || ledger.needs_new_stamps(limit)
                || self.recalls && ledger.evicted_keys().len() > 0
        });
    }

    /// Has the slots forget that hear of no batch: after a change of the regions, or when there was too much at once.
    async fn tidy(&mut self, registry: &Registry) {
        let recalls = std::mem::take(&mut self.recalls);
        let recall_parts = if recalls { RECALL_PARTS + 1 - self.recalled_parts } else { 0 };
        let Upkeep { shared, gate, untidy, .. } = self;
        let regions = &shared.regions.data;
        if !self.was_serving {
            regions.mark_all_untidy();
        }
        let own = own_slots(shared);
        let mut owned = SlotSet::default();
        own.iter().for_each(|range| owned.insert_range(*range));
        regions.take_untidy(&owned, untidy);
        let knows_sums = |other| shared.regions.lowest_level(other) >= Some(FeatureLevel::MENDING_REGIONS);
        let may_write_sums = registry.members().others.without_all(self.limit.lapsing).iter().all(knows_sums);
        let (now, stamp_limit) = (shared.env.now().wall, stamp_limit(shared));
        for slots in Vec::from_iter(untidy.iter()).chunks(SLOTS_PER_TURN) {
            let inside = gate.enter_wait();
            let away = lapse::away(shared, registry);
            let chores = Chores { now, may_write_sums, stamp_limit, away, is_full: false, recall_parts };
            if !is_serving(shared) || shared.state.holds_writes() || own_slots(shared) != own {
                return;
            }
            for slot in slots {
                let is_tidied = |guard| send::tidy_with(&shared.engine, regions, &guard, chores);
                if !owned.contains(*slot) || shared.engine.keyspace.lock(*slot).is_some_and(is_tidied) {
                    untidy.remove(*slot);
                }
            }
            drop(inside);
            tokio::task::yield_now().await;
        }
    }

    /// Forgets what this node had left to forget as a primary.
    fn tidy_as_replica(&mut self) {
        let regions = &self.shared.regions.data;
        regions.take_untidy(&SlotSet::all(), &mut self.untidy);
        self.untidy = self.untidy.iter().filter(|slot| !regions.forget_passed(*slot)).collect();
    }
}

async fn fall_behind<E: Env>(shared: Arc<Shared<E>>, is_copy: bool) {
    let decided = registry::change(&shared, |registry| {
        if is_copy {
            registry.set_copy(true)
        } else {
            registry.phase = Phase::Behind
        }
        Ok(())
    });
    if let Err(why) = decided.await {
        tracing::warn!(
            "This node must not write for its region any more, and cannot tell its cluster: {why}"
        );
        tokio::time::sleep(LOOK * LOOKS_PER_COUNT as u32).await;
    }
}

/// A promoted replica has become a copy because its former primary went on for long. That one speaks for the region no more.
async fn end_hand_over<E: Env>(shared: Arc<Shared<E>>, name: String) {
    tracing::info!(
        "The former primary of region {name} is now a replica of this server, which takes its place"
    );
    if let Err(why) = membership::resume(shared, name.clone()).await {
        tracing::warn!("This server may still be a copy, which REGION RESUME {name} ends: {why}");
    }
}

async fn finish_upgrade<E: Env>(shared: Arc<Shared<E>>) {
    if let Err(why) = upgrade::finish_if_due(&shared).await {
        tracing::warn!("All regions have been upgraded, and this node cannot tell its cluster: {why}");
        tokio::time::sleep(LOOK * LOOKS_PER_COUNT as u32).await;
    }
}

/// Declares the region filled if all slots are. One that is filled stays so, wherever it moves.
async fn end_filling<E: Env>(shared: Arc<Shared<E>>, registry: Registry) {
    let (id, me) = (registry.own().id.to_be_bytes(), registry.me.number().to_string());
    let mut filled: SlotSet =
        each_slot(&own_slots(&shared)).filter(|slot| !shared.regions.data.is_unfilled(*slot)).collect();
    for (_, mut connection) in open_own(&shared, true).await.unwrap_or_default() {
        let told = call(&mut connection, &[b"REGION", b"POSITIONS", &id, me.as_bytes()]).await;
        let slots = told.ok().as_ref().and_then(positions::read).into_iter().flat_map(|told| told.slots);
        slots.filter(|(_, positions)| positions.is_some()).for_each(|(slot, _)| filled.insert(slot));
    }
    let online = |own: &mut Registry| {
        own.phase = if own.phase == registry.phase { Phase::Online } else { own.phase };
        Ok(())
    };
    // Otherwise it is tried again, here or at the primary that is filled last.
    if filled.len() < Slot::COUNT || registry::change(&shared, online).await.is_err() {
        tokio::time::sleep(LOOK * 10).await;
    }
}

/// Whether the primaries of this region keep links to another.
pub(super) fn sends_to(registry: &Registry, to: Region) -> bool {
    registry.exchanges() && registry.members().others.contains(to) && !registry.paused.contains(to)
}
