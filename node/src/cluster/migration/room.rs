//! S11: before any key is sent, the target says whether the slots fit into its `maxmemory`. A cache is full by design, so it evicts
//! for the slots that an operator moves. It never does for those that a router moves.

use crate::env::Env;
use crate::memory::usage;
use crate::route::link::call_up;
use crate::shared::Shared;
use engine::Error;
use proto::{NodeId, Slot, SlotRange};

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
    let Some(free) = free_bytes(shared, !crate::route::gather::has_started(id)) else { return Ok(false) };
    let mut arriving = shared.migrations.arriving();
    arriving.reserved.remove(&id);
    // Keys that other migrations have brought already count twice.
    check(bytes, free.saturating_sub(arriving.reserved.values().sum()))?;
    arriving.reserved.insert(id, bytes);
    Ok(true)
}

/// At the target of a slot that is to move key by key. A source that does not say how large it is may be of an older release.
pub(crate) async fn check_import<E: Env>(
    shared: &Shared<E>,
    slot: Slot,
    source: NodeId,
) -> Result<(), Error> {
    let Some(free) = free_bytes(shared, true) else { return Ok(()) };
    let Some(mut connection) = call_up(shared, source).await else { return Ok(()) };
    let size = connection.call(&[b"CLUSTER", b"SYNCSLOTS", b"SIZE", slot.to_string().as_bytes()]).await;
    let bytes = size.ok().and_then(|size| size.as_int()).unwrap_or(0);
    check(bytes as u64, free.saturating_sub(shared.migrations.arriving().reserved.values().sum()))
}

/// `None`: this node takes any amount.
pub(crate) fn free_bytes<E: Env>(shared: &Shared<E>, is_for_operator: bool) -> Option<u64> {
    let maxmemory = shared.settings().engine.maxmemory;
    if maxmemory == 0
        || shared.cold.makes_room(shared.env.now().mono)
        || is_for_operator && usage::may_evict(shared)
    {
        return None;
    }
    Some(maxmemory.saturating_sub(shared.engine.keyspace.used_bytes() + usage::counted(shared)))
}

fn check(bytes: u64, free: u64) -> Result<(), Error> {
    if bytes <= free {
        return Ok(());
    }
    let text = format!(
        "OOM The slots need {bytes} bytes, and {free} are free. Raise maxmemory, or move fewer slots"
    );
    Err(Error::Text(text.into()))
}
