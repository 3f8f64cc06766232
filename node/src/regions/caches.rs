//! Whether this node's evictions are its own (R31 of the crate `regions`).
//!
//! They are if another region would keep the key for longer: it has more room, or as much room and far more readers. That region's own
//! evictions then reach all others, and take the names away that these have kept.

use super::directory::own_slots;
use super::state::beats::{Answer, Cache};
use crate::env::Env;
use crate::shared::Shared;
use engine::settings::EvictionPolicy;
use proto::resp::{Reply, Value};
use proto::{Slot, lock};
use regions::{Region, Registry};
use std::sync::atomic::Ordering::Relaxed;

/// Rooms are equal if they differ by less than this part.
const ROOM_DIVISOR: i64 = 32;
/// What flash adds to a node's room. Choice: more than any memory.
const FLASH_BYTES: u64 = 1 << 44;
/// A region has far more readers if it has so many times the reads, and so many more each second.
const READS_FACTOR: i64 = 4;
const READS_MIN: i64 = 10;
/// The rate of reads falls by this part each second when they end.
const DECAY_DIVISOR: u64 = 64;
/// A primary that is too small for all data is sent this part of its room at a time, and so many slots at least. Each part takes a beat.
const FILL_DIVISOR: usize = 4;
const FILLED_SLOTS_MIN: usize = 64;

/// A figure of this node's slots as it would be for all.
fn scaled<E: Env>(shared: &Shared<E>, number: u64) -> i64 {
    i64::try_from(u128::from(number) * Slot::COUNT as u128 / slot_count(shared)).unwrap_or(i64::MAX)
}

fn slot_count<E: Env>(shared: &Shared<E>) -> u128 {
    own_slots(shared).iter().map(|range| range.iter().count() as u128).sum::<u128>().max(1)
}

fn flash_bytes<E: Env>(shared: &Shared<E>) -> u64 {
    shared.engine.keyspace.tier().map_or(0, |_| FLASH_BYTES)
}

impl Cache {
    fn own<E: Env>(shared: &Shared<E>) -> Cache {
        let (settings, reads_per_s) = (shared.settings(), lock(&shared.regions.beats).own_reads_per_s);
        let room_bytes = match (settings.engine.maxmemory, settings.engine.maxmemory_policy) {
            (0, _) | (_, EvictionPolicy::NoEviction) => i64::MAX,
            (bytes, _) => scaled(shared, bytes.saturating_add(flash_bytes(shared))),
        };
        Cache { room_bytes, reads_per_s: scaled(shared, reads_per_s) }
    }

    /// Takes what [`write`] has written in another region.
    pub(super) fn read(numbers: &[Value]) -> Option<Cache> {
        let [room_bytes, reads_per_s, ..] = numbers else { return None };
        Some(Cache { room_bytes: room_bytes.as_int()?.max(0), reads_per_s: reads_per_s.as_int()? })
    }

    /// It keeps keys for longer than a cache with so many reads that has less room than this.
    fn outlasts_room(self, reads_per_s: i64) -> i64 {
        match self.reads_per_s > reads_per_s.saturating_mul(READS_FACTOR).saturating_add(READS_MIN) {
            true => self.room_bytes.saturating_add(self.room_bytes / ROOM_DIVISOR),
            false => self.room_bytes - self.room_bytes / (ROOM_DIVISOR + 1),
        }
    }
}

/// Three numbers for the answer to REGION BEAT.
pub(crate) fn write<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    let own = Cache::own(shared);
    out.int(own.room_bytes);
    out.int(own.reads_per_s);
    out.int(lock(&shared.regions.beats).own_evicted_keys as i64);
}

/// Once a second. `counted`: the reads up to the last call.
pub(super) fn count_reads<E: Env>(shared: &Shared<E>, counted: &mut u64) {
    let total = shared.total_counts();
    let reads = total.hits.get() + total.misses.get();
    let evicted = shared.regions.data.sum_of(|own| own.ledger.evicted_keys().len());
    let mut beats = lock(&shared.regions.beats);
    beats.own_evicted_keys = evicted;
    let rate = &mut beats.own_reads_per_s;
    *rate =
        (*rate - rate.div_ceil(DECAY_DIVISOR)).max(reads.saturating_sub(std::mem::replace(counted, reads)));
}

/// Tells the engine from which `maxmemory` on it evicts for all regions, so that a new limit counts at once. A region that has not said how
/// much room it has may have any.
pub(super) fn renew<E: Env>(shared: &Shared<E>, registry: &Registry) {
    let (reads_per_s, mut room_bytes) = (Cache::own(shared).reads_per_s, 0);
    for region in registry.members().others.iter() {
        let beats = lock(&shared.regions.beats);
        let of_answer =
            |answer: &Answer| answer.cache.map_or(i64::MAX, |cache| cache.outlasts_room(reads_per_s));
        let greatest = beats.answers.get(&region).and_then(|answers| answers.values().map(of_answer).max());
        room_bytes = greatest.unwrap_or(i64::MAX).max(room_bytes);
    }
    let bytes = (room_bytes as u128 * slot_count(shared) / Slot::COUNT as u128) as u64;
    shared.regions.data.evicts_for_all_from.store(bytes.saturating_sub(flash_bytes(shared)).max(1), Relaxed);
}

/// Whether this node evicts at all, and for itself alone.
pub(super) fn evicts_alone<E: Env>(shared: &Shared<E>) -> bool {
    Cache::own(shared).room_bytes < i64::MAX
        && shared.regions.data.evicts_alone(shared.settings().engine.maxmemory)
}

/// Whether this node may lack keys that other regions have. A region that it fills would lose them.
pub(super) fn is_partial<E: Env>(shared: &Shared<E>) -> bool {
    evicts_alone(shared) || shared.regions.data.sum_of(|own| own.ledger.evicted_keys().len()) > 0
}

/// How many keys the primaries of another region to which this node has links have evicted for themselves alone.
pub(super) fn evicted_keys_of<E: Env>(shared: &Shared<E>, region: Region) -> i64 {
    let beats = lock(&shared.regions.beats);
    let answers = beats.answers.get(&region).into_iter().flat_map(|all| all.values());
    answers.fold(0, |sum, answer| answer.evicted_keys.saturating_add(sum))
}

/// How many slots this node fills at a time at a primary of another region. A slot evicts nothing before it is filled, so one with less
/// room than these data take gets them in parts.
pub(super) fn slots_per_fill<E: Env>(shared: &Shared<E>, to: Region, address: &str) -> usize {
    let held_bytes = scaled(shared, shared.engine.keyspace.used_bytes());
    let cache = lock(&shared.regions.beats).answers.get(&to).and_then(|answers| answers.get(address)?.cache);
    match cache.filter(|cache| cache.room_bytes < held_bytes) {
        Some(cache) => {
            let fitting = Slot::COUNT as u128 * cache.room_bytes as u128 / held_bytes as u128;
            (fitting as usize / FILL_DIVISOR).max(FILLED_SLOTS_MIN)
        }
        None => Slot::COUNT,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_counts_before_readers_and_never_both_keep_longer() {
        let cache = |room_bytes, reads_per_s| Cache { room_bytes, reads_per_s };
        for (one, other, expected) in [
            (cache(i64::MAX, 0), cache(1000, 5000), true),
            (cache(1100, 0), cache(1000, 5000), true),
            (cache(1000, 5000), cache(1010, 0), true),
            (cache(1010, 5000), cache(1000, 2000), false),
            (cache(1000, 5), cache(1000, 0), false),
        ] {
            let outlasts = |a: Cache, b: Cache| b.room_bytes < a.outlasts_room(b.reads_per_s);
            assert_eq!([outlasts(one, other), outlasts(other, one)], [expected, false], "{one:?}");
        }
    }
}
