//! S11: before any key is sent, the target says whether the slots fit into its `maxmemory`. A cache is full by design, so it evicts
//! for the slots that an operator moves. It never does for those that a router moves.

use crate::env::Env;
use crate::memory::usage;
use crate::shared::Shared;
use engine::Error;
use proto::SlotRange;

/// Keys that are measured in one hold of a slot's lock.
const KEYS_PER_STEP: usize = 1000;
/// What a key takes in its slot's table, about.
const TABLE_BYTES_PER_KEY: usize = 16;

/// At the source: the memory that the keys of these slots take, with their share of the search indexes.
pub(super) async fn measure<E: Env>(shared: &Shared<E>, slots: &[SlotRange]) -> u64 {
    let (keyspace, mut bytes) = (&shared.engine.keyspace, 0);
    for slot in slots.iter().flat_map(|range| range.iter()) {
        let (mut db, mut cursor) = (0, 0);
        while db < keyspace.databases() {
            let (guard, mut keys) = (shared.lock_in_turn(slot).await, 0);
            while db < keyspace.databases() && keys < KEYS_PER_STEP {
                cursor = guard.db(db).scan(cursor, &mut |entry| {
                    keys += 1;
                    bytes += entry.bytes() + TABLE_BYTES_PER_KEY;
                });
                db += u16::from(cursor == 0);
            }
            drop(guard);
            if keys > 0 {
                tokio::task::yield_now().await;
            }
        }
    }
    let index_share = shared.engine.search.room().held as f64 / keyspace.used_bytes().max(1) as f64;
    (bytes as f64 * (1.0 + index_share)) as u64
}

/// At the target: keeps room for migration `id` until it ends. False: there is no limit to keep.
pub(super) fn reserve<E: Env>(shared: &Shared<E>, id: u64, bytes: u64) -> Result<bool, Error> {
    let maxmemory = shared.settings().engine.maxmemory;
    if maxmemory == 0
        || shared.cold.makes_room(shared.env.now().mono)
        || usage::may_evict(shared) && !crate::route::gather::has_started(id)
    {
        return Ok(false);
    }
    let used = shared.engine.keyspace.used_bytes() + usage::counted(shared);
    let mut arriving = shared.migrations.arriving();
    arriving.reserved.remove(&id);
    // Keys that other migrations have brought already count twice.
    let free = maxmemory.saturating_sub(used + arriving.reserved.values().sum::<u64>());
    if bytes > free {
        return Err(Error::Text(
            format!(
                "OOM The slots need {bytes} bytes, and {free} are free. Raise maxmemory, or move fewer slots"
            )
            .into(),
        ));
    }
    arriving.reserved.insert(id, bytes);
    Ok(true)
}
