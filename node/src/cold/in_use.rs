//! Which values a primary's clients use, and what a replica makes of that. A replica sees only writes: by itself it would keep in
//! memory what was written, and read most of what clients want from flash after a failover.

use super::line::{self, Line};
use super::loading::is_above;
use crate::env::Env;
use crate::shared::Shared;
use engine::keys::lru;
use proto::Slot;
use std::sync::Arc;
use storage::{Entry, Walk, Wanted};

/// Keys that a primary looks at for one reply, and bytes of them that it sends. Choice: a tenth of a millisecond of a worker.
const STEP_KEYS: usize = 1000;
const STEP_BYTES: usize = 64 << 10;
/// A value comes into a replica's memory if it is younger than the oldest values there, which take one part in so many of it.
const OLDEST_PARTS: u64 = 20;

/// A key whose value the primary has in memory.
pub struct Used {
    pub db: u16,
    pub key: Vec<u8>,
    pub idle_s: u32,
    /// Its counter, under an LFU policy.
    pub frequency: Option<u8>,
}

/// At the primary: the next keys that were used within so many seconds. At the end of the keys `walk` begins again.
pub fn sample<E: Env>(shared: &Shared<E>, walk: &mut Walk, within_s: u32) -> Vec<Used> {
    let (settings, now_ms) = (shared.settings(), shared.env.now().wall.0);
    let lfu = settings.engine.maxmemory_policy.is_lfu().then_some(settings.engine.lfu);
    let (mut used, mut seen, mut bytes, mut is_more) = (Vec::new(), 0, 0, true);
    while is_more && seen < STEP_KEYS && bytes < STEP_BYTES {
        is_more = walk.step(&shared.engine.keyspace, &mut |_, db, entry| {
            seen += 1;
            let (idle_s, frequency) = lru::use_at(lfu, entry.clock(), now_ms);
            if idle_s <= within_s && entry.gain() >= settings.cold.value_min {
                bytes += entry.key().len();
                used.push(Used { db, key: entry.key().to_vec(), idle_s, frequency });
            }
        });
    }
    used
}

/// At a replica: counts these uses as its own, and reads the values into memory that belong there now.
pub async fn adopt<E: Env>(shared: &Arc<Shared<E>>, used: &[Used]) {
    let (keyspace, now_ms) = (&shared.engine.keyspace, shared.env.now().wall.0);
    let settings = shared.settings.load_full();
    let note = |used: &Used| {
        let guard = keyspace.try_lock(Slot::of_key(&used.key))?;
        let entry = guard.db(used.db).get(&used.key, keyspace.hash(&used.key))?;
        entry.set_clock(merged_clock(&settings.engine, entry, used, now_ms));
        entry.wanted(used.db, Some(entry.clock()))
    };
    let cold: Vec<Wanted> =
        used.iter().filter(|used| used.db < keyspace.databases()).filter_map(note).collect();
    if !cold.is_empty() {
        let theirs = shared.clone();
        shared.env.blocking(move || promote(&theirs, cold)).await;
    }
}

/// The clock of an entry after the primary's use. A replica's own readers count as well.
fn merged_clock(settings: &engine::Settings, entry: Entry<'_>, used: &Used, now_ms: i64) -> u32 {
    let lfu = settings.maxmemory_policy.is_lfu().then_some(settings.lfu);
    match (lru::use_at(lfu, entry.clock(), now_ms), used.frequency) {
        ((idle_s, None), _) => lru::fresh(now_ms - i64::from(idle_s.min(used.idle_s)) * 1000, false),
        ((_, Some(own)), Some(theirs)) => lru::fresh(now_ms, true) & !0xFF | u32::from(own.max(theirs)),
        ((_, Some(_)), None) => settings.lfu.touched(entry.clock(), now_ms),
    }
}

/// Waits for the disk.
fn promote<E: Env>(shared: &Shared<E>, mut cold: Vec<Wanted>) {
    let keyspace = &shared.engine.keyspace;
    let Some(tier) = keyspace.tier() else { return };
    let (max, from) = (shared.settings().engine.maxmemory, shared.settings().cold.from);
    // While memory has room to spare, nothing has to leave it for these.
    if keyspace.used_bytes() + max / OLDEST_PARTS + crate::memory::usage::counted(shared) > max / 100 * from {
        let (line, now_ms) = (line::find(shared, keyspace, max / OLDEST_PARTS), shared.env.now().wall.0);
        let stays = |(line, clock): (Line, u32)| !line.is_beyond(clock, now_ms);
        cold.retain(|wanted| line.zip(wanted.clock).is_some_and(stays));
    }
    storage::cold::read_ahead(tier.store(), cold.iter().map(Wanted::place));
    let (mut gate, mut buffer) = (keyspace.gate().register(), Vec::new());
    // The stream would have to wait for the cooler otherwise.
    for wanted in cold.iter().take_while(|_| !is_above(shared, 1)) {
        for fetched in tier.fetch_wanted(wanted, &mut buffer, || 1).unwrap_or_default() {
            let _inside = gate.enter_wait();
            if keyspace.put_back(wanted.db, fetched) {
                tier.note_promoted();
            }
        }
    }
}
