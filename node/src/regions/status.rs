//! The figures of REGION STATUS and INFO regions.

use super::directory::{each_slot, own_slots};
use super::state::Peer;
use super::{caches, clock, compare};
use crate::env::Env;
use crate::shared::Shared;
use engine::regions::CLOCK_ERROR;
use proto::{FeatureLevel, Mono, Slot, lock};
use regions::{Phase, Region, RegionSet, Registry};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

// An old path, for programs that use this crate as a library.
pub use super::findings::findings;

/// A region that has not called for so long gets its changes here by way of the others.
const DETOUR_AFTER: Duration = Duration::from_secs(5);

/// Between two signs of life of a link that works.
const BEAT_GAP_MAX: Duration = Duration::from_secs(2);

/// A link is not that far behind for as long as it works.
pub(super) const LAG_MS_MAX: u64 = 10_000;

/// This region, as this node sees it.
pub struct Status {
    pub name: String,
    pub state: &'static str,
    pub numbers: [(&'static str, u64); 11],
    pub others: Vec<Other>,
}

/// Another region.
pub struct Other {
    pub name: String,
    pub address: String,
    pub state: &'static str,
    /// Age of the oldest change here that it may lack.
    pub lag_ms: u64,
    pub numbers: [(&'static str, i64); 6],
    pub last_error: String,
}

/// `None`: the node belongs to no region.
pub fn of<E: Env>(shared: &Shared<E>) -> Option<Status> {
    let (regions, now) = (&shared.regions.data, shared.env.now().mono);
    let (registry, totals, own) = (regions.registry()?, regions.totals(), own_slots(shared));
    let others = registry.members().others;
    let ahead_ms =
        others.iter().map(|region| regions.ahead_ms[usize::from(region.number())].load(Relaxed)).max();
    let is_filled = |slot: &Slot| registry.phase != Phase::Joining && !regions.is_unfilled(*slot);
    let numbers = [
        ("number", registry.me.number().into()),
        ("count", 1 + others.iter().count() as u64),
        ("slots", each_slot(&own).count() as u64),
        ("slots_filled", each_slot(&own).filter(is_filled).count() as u64),
        ("ledger_items", totals.items),
        ("ledger_unsettled", totals.unsettled),
        ("ledger_bytes", totals.bytes),
        ("conflicts", regions.conflicts.load(Relaxed)),
        ("type_conflicts", regions.type_conflicts.load(Relaxed)),
        ("revived", regions.revived.load(Relaxed)),
        ("clock_ahead_ms", ahead_ms.unwrap_or(0) as u64),
    ];
    let others = others.iter().map(|region| other(shared, &registry, region, !own.is_empty(), now)).collect();
    let state = match () {
        () if registry.is_copy() => "copy",
        () if is_mending(shared) => "mending",
        () => registry.phase.name(),
    };
    Some(Status { name: registry.own().name.clone(), state, numbers, others })
}

/// Whether the node has lost data, and has not got all of it back yet.
pub(crate) fn is_mending<E: Env>(shared: &Shared<E>) -> bool {
    let regions = &shared.regions.data;
    !regions.losses.is_empty() || regions.is_mending(&each_slot(&own_slots(shared)).collect())
}

/// Slots of this node that cannot be merged with a region until an operator has chosen.
pub(super) fn slots_stopped<E: Env>(shared: &Shared<E>, region: Region) -> usize {
    shared.regions.data.stopped_slots(region, &each_slot(&own_slots(shared)).collect()).len()
}

/// What the log and `last_error` say of such slots.
pub(super) fn stop_text(registry: &Registry, region: Region, slots: usize) -> String {
    let (own, other) = (&registry.own().name, registry.name(region));
    format!(
        "{slots} slots cannot be merged, since both regions have data that the other has lost. To keep those of {other}, run 'shoal-cli region yield {other}' in {own}. To keep those of {own}, run 'shoal-cli region yield {own}' in {other}"
    )
}

fn other<E: Env>(
    shared: &Shared<E>,
    registry: &Registry,
    region: Region,
    is_primary: bool,
    now: Mono,
) -> Other {
    let peer: Peer = shared.regions.with_peer(region, |peer| peer.clone());
    let ms_since = |time| now.since(time).as_millis() as u64;
    let stopped = slots_stopped(shared, region);
    let state = match () {
        () if !is_primary => "replica",
        () if registry.paused.contains(region) => "paused",
        () if peer.error.contains(CLOCK_ERROR) => "clock",
        () if !peer.is_covered || peer.links.values().any(|link| !link.is_up) => "unreachable",
        () if stopped > 0 => "stopped",
        () if peer.links.values().any(|link| link.is_filling) => "filling",
        () => "online",
    };
    let received_bytes = shared.regions.data.received_bytes[usize::from(region.number())].load(Relaxed);
    let is_compressed = !peer.links.is_empty() && peer.links.values().all(|link| link.is_compressed);
    let mut addresses = peer.links.iter().filter(|(_, link)| link.is_up).map(|(address, _)| address);
    Other {
        name: registry.name(region).into(),
        address: addresses
            .next()
            .or(registry.regions[&region].addresses.first())
            .cloned()
            .unwrap_or_default(),
        state,
        lag_ms: peer.lag_ms(now),
        numbers: [
            ("number", region.number().into()),
            ("rtt_ms", peer.rtt.as_millis() as i64),
            ("sent_bytes", peer.sent_bytes as i64),
            ("received_bytes", received_bytes as i64),
            ("last_seen_ms", peer.last_seen.map_or(-1, |time| ms_since(time) as i64)),
            ("compressed", is_compressed.into()),
        ],
        last_error: if state == "stopped" {
            stop_text(registry, region, stopped)
        } else if state == "filling"
            && let waiting @ 1.. =
                shared.regions.data.slots_put_off(region, &each_slot(&own_slots(shared)).collect())
        {
            format!(
                "{waiting} slots wait with the resync from {} until all regions are reachable, since another one may have newer values. If a region is lost, run 'shoal-cli region forget'",
                registry.name(region)
            )
        } else if peer.error.is_empty() && peer.has_other_homes {
            "its region-home is not that of this node".into()
        } else {
            peer.error
        },
    }
}

/// Fields behind [`Status::numbers`].
pub(crate) fn more_numbers<E: Env>(shared: &Shared<E>) -> [(&'static str, i64); 5] {
    let regions = &shared.regions.data;
    [
        ("slots_refilled", regions.losses.refilled() as i64 + regions.full_resyncs() as i64),
        ("slots_to_refill", regions.sum_of(|own| usize::from(!own.ledger.lapsed().is_empty())) as i64),
        ("evicted_only_here", regions.sum_of(|own| own.ledger.evicted_keys().len()) as i64),
        ("clock_error_ms", clock::error_ms(shared)),
        ("messages_dropped", shared.regions.messages.dropped.load(Relaxed) as i64),
    ]
}

/// Fields behind [`Other::numbers`].
pub(crate) fn more_numbers_of<E: Env>(shared: &Shared<E>, other: &Other) -> [(&'static str, i64); 5] {
    let region = shared.regions.data.registry().and_then(|registry| registry.find(&other.name));
    let offset_ms = region.map_or(0, |region| clock::offset_ms(shared, region));
    [
        ("missing_ms", missing_ms(shared, other) as i64),
        ("clock_offset_ms", offset_ms),
        ("slots_different", slots_different(shared, other) as i64),
        ("last_compared_ms", region.map_or(-1, |region| compare::last_compared_ms(shared, region))),
        ("evicted_only_there", region.map_or(0, |region| caches::evicted_keys_of(shared, region))),
    ]
}

/// Slots of this node whose data were found to differ from another region.
pub(super) fn slots_different<E: Env>(shared: &Shared<E>, other: &Other) -> u64 {
    let region = shared.regions.data.registry().and_then(|registry| registry.find(&other.name));
    region.map_or(0, |region| compare::slots_different(shared, region) as u64)
}

/// For how long changes of another region have not arrived here, or only late. 0: they arrive.
pub(crate) fn missing_ms<E: Env>(shared: &Shared<E>, other: &Other) -> u64 {
    let region = shared.regions.data.registry().and_then(|registry| registry.find(&other.name));
    region.map_or(0, |region| missing_of(shared, region))
}

fn missing_of<E: Env>(shared: &Shared<E>, region: Region) -> u64 {
    let heard_at = lock(&shared.regions.speakers).heard_whole_at.get(&region).copied();
    let time = heard_at.map(|at| shared.env.now().mono.since(at)).filter(|time| *time > DETOUR_AFTER);
    time.map_or(0, |time| time.as_millis() as u64)
}

/// Notes the regions whose links bring all slots of this node, and do not lag.
pub(super) fn note_whole_links<E: Env>(shared: &Shared<E>, registry: &Registry) {
    let (now, own) =
        (shared.env.now().mono, own_slots(shared).iter().map(|range| range.iter().count()).sum::<usize>());
    let mut slots = [0; Region::COUNT as usize];
    let mut speakers = lock(&shared.regions.speakers);
    for caller in speakers.callers.values() {
        let beat = caller.beat.filter(|beat| now.since(beat.at) < BEAT_GAP_MAX && beat.lag_ms < LAG_MS_MAX);
        slots[usize::from(caller.region.number())] += beat.map_or(0, |beat| beat.slots);
    }
    for region in registry.members().others.iter() {
        let heard_at = speakers.heard_whole_at.entry(region).or_insert(now);
        if slots[usize::from(region.number())] >= own {
            *heard_at = now;
        }
    }
}

/// The field `feature_level` of another region.
pub(crate) fn feature_level<E: Env>(shared: &Shared<E>, other: &Other) -> u16 {
    let region = shared.regions.data.registry().and_then(|registry| registry.find(&other.name));
    FeatureLevel::number(region.and_then(|region| shared.regions.lowest_level(region)))
}

/// Of the region that is furthest behind this node, or whose changes have been missing here for longest.
pub fn greatest_lag_ms<E: Env>(shared: &Shared<E>) -> u64 {
    let others = shared.regions.data.registry().map(|registry| registry.members().others).unwrap_or_default();
    let now = shared.env.now().mono;
    let lag_ms = |region| shared.regions.with_peer(region, |peer| peer.lag_ms(now));
    others.iter().map(|region| lag_ms(region).max(missing_of(shared, region))).max().unwrap_or(0)
}

/// Notes that a link of a region has called. Returns the regions whose links have not for long.
pub fn beat<E: Env>(shared: &Shared<E>, registry: &Registry, sender: Region) -> RegionSet {
    note_call(shared, sender);
    silent(shared, registry)
}

pub(crate) fn note_call<E: Env>(shared: &Shared<E>, sender: Region) {
    shared.regions.with_peer(sender, |peer| peer.last_heard = Some(shared.env.now().mono));
}

/// The regions whose links have not called for long.
pub(super) fn silent<E: Env>(shared: &Shared<E>, registry: &Registry) -> RegionSet {
    let now = shared.env.now().mono;
    let is_silent = |peer: &mut Peer| {
        peer.last_heard.max(peer.owed_since).is_some_and(|time| now.since(time) > DETOUR_AFTER)
    };
    registry.members().others.iter().filter(|region| shared.regions.with_peer(*region, is_silent)).collect()
}

/// `region-ledger-max` in bytes. Without one it is half of the memory that `maxmemory` leaves of what the process may use, or else a quarter of
/// that. It is high because writes are refused above it.
pub fn ledger_limit<E: Env>(shared: &Shared<E>) -> u64 {
    let (settings, process_bytes) = (shared.settings(), shared.process.get(&shared.env).limit_bytes);
    match (settings.regions.ledger_bytes_max, settings.engine.maxmemory) {
        (0, 0) => process_bytes / 4,
        (0, maxmemory) => (process_bytes.saturating_sub(maxmemory) / 2).max(maxmemory / 10),
        (limit, _) => limit,
    }
}
