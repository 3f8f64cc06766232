//! Gives memory back that deleting left scattered: spans of the slab with few objects are emptied by moving these, slot by
//! slot, under the slot's lock, and go back to the kernel.
//!
//! Whole spans that are free and stay so go back as well, within half a second.
//!
//! Runs on the control thread in short slices, when more than an eighth of the spans' memory is free, and at most for
//! about a fifth of the time. When the process needs that memory (`room.rs`) it begins at once, and makes no pauses. What stands inside big collections stays where it is.

use crate::env::Env;
use crate::shared::Shared;
use crate::shared::tallies::Tally;
use proto::Slot;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::slab;

/// Between looks at how much is free here and there.
const INTERVAL: Duration = Duration::from_secs(1);
/// Between looks at free spans: those that were not needed in between go back.
const IDLE: Duration = Duration::from_millis(200);
/// Segments (of at most 62 keys) moved before others have their turn: some 100 us.
const SLICE_SEGMENTS: usize = 32;
/// Spans given back before others have their turn: as long.
const SLICE_SPANS: usize = 8;
const PAUSE: Duration = Duration::from_millis(1);
/// After a walk that has emptied few spans, nobody hurries or waits for the next one for so long.
const FUTILE: Duration = Duration::from_secs(10);

/// Gives back whatever pays, until the node stops.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    tokio::join!(give_back_idle(&shared.env), compact(&shared));
}

async fn give_back_idle<E: Env>(env: &E) {
    loop {
        tokio::time::sleep(env.until_next(IDLE)).await;
        let mut idle = slab::idle_spans();
        while idle.give_back(SLICE_SPANS) {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

async fn compact<E: Env>(shared: &Shared<E>) {
    loop {
        _ = tokio::time::timeout(shared.env.until_next(INTERVAL), shared.room.hurry.notified()).await;
        if !shared.env.is_memory_sparse() && !shared.room.needs_holes.load(Ordering::Relaxed) {
            continue;
        }
        let marked = slab::begin_compaction();
        if marked > 0 {
            let (counters, begun_ms) = (&shared.counters, shared.env.now().mono.as_ms());
            counters.defrag_since_ms.store(begun_ms, Ordering::Relaxed);
            walk(shared).await;
            counters.defrag_since_ms.store(0, Ordering::Relaxed);
            counters.tallies.add(Tally::DefragMs, shared.env.now().mono.as_ms().saturating_sub(begun_ms));
        }
        let (emptied, now) = (marked.saturating_sub(slab::take_back_leaving()), shared.env.now().mono);
        if emptied <= marked / 4 {
            shared.room.futile_until.store((now + FUTILE).0, Ordering::Relaxed);
        }
        if shared.room.needs_holes.load(Ordering::Relaxed) {
            super::room::look(shared, now);
        }
    }
}

async fn walk<E: Env>(shared: &Shared<E>) {
    let keyspace = &shared.engine.keyspace;
    let mut left = SLICE_SEGMENTS;
    for db in 0..keyspace.databases() {
        let mut next = keyspace.next_occupied(db, Slot::default());
        while let Some(slot) = next {
            let mut cursor = 0;
            loop {
                // What a script holds for long is left as it is.
                let Some(mut guard) = keyspace.lock_soon(slot) else { break };
                cursor = guard.db_mut(db).leave_spans(cursor);
                drop(guard);
                left -= 1;
                if left == 0 {
                    left = SLICE_SEGMENTS;
                    match shared.room.needs_holes.load(Ordering::Relaxed) {
                        true => tokio::task::yield_now().await,
                        false => tokio::time::sleep(PAUSE).await,
                    }
                }
                if cursor == 0 {
                    break;
                }
            }
            next = Slot::new(slot.number() + 1).and_then(|slot| keyspace.next_occupied(db, slot));
        }
    }
}
