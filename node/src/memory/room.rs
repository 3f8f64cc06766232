//! What `maxmemory` leaves of the memory that the process may use. Requests, queries, replies and slow replicas give way before that is gone.
//!
//! The free memory is measured at each cron run. Until the next, each of them may take only a part of it. So may the pages that they have
//! freed, which the allocator would keep for a second.
//!
//! Small values that go leave holes which larger ones cannot use. When these are needed, defragmentation hurries, and at last writes wait for it.
//! The holes that it cannot close count against `maxmemory`.

use super::{Overhead, process, usage};
use crate::env::Env;
use crate::shared::Shared;
use proto::Mono;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use storage::slab;

/// A replica may always be so far behind. Choice: what a healthy one has on its way under full load.
const BEHIND_BYTES_MIN: u64 = 8 << 20;
/// Queries may always have so much, and so may replies while twice as much is free.
const PART_BYTES_MIN: u64 = 16 << 20;
/// So much may always be freed before the allocator gives it back.
const FREED_BYTES_MIN: u64 = 4 << 20;
/// Queries and replies do not get the last memory, which is for a snapshot and for the writes until the next measurement.
const RESERVE_BYTES: u64 = 32 << 20;
/// Clients may write so much between two cron runs. With less, busy workers measure too.
const NEAR_BYTES: u64 = 256 << 20;
/// What `used_memory` lacks. Choice: 4 MiB of stacks and tables, as measured with eight workers, and the busiest pages of the program.
const EMPTY_SERVER_BYTES: u64 = 12 << 20;
const BETWEEN_LOOKS: Duration = Duration::from_millis(2);

pub(super) fn renew<E: Env>(shared: &Shared<E>) {
    let (free, share) = (free_bytes(shared), shared.engine.keyspace.query_share());
    let spare = free.saturating_sub(RESERVE_BYTES);
    let replies = shared.clients.reply_bytes() as u64;
    note_free(shared, free, shared.env.now().mono);
    let replies_min = (replies + free / 2).clamp(PART_BYTES_MIN / 4, PART_BYTES_MIN);
    shared.room.replies_max.store((replies + spare / 2).max(replies_min), Relaxed);
    let queries_max = (share.used() as u64 + spare / 4).max(PART_BYTES_MIN);
    share.set_ceiling(queries_max.try_into().unwrap_or(usize::MAX));
    let freed_max = if free == u64::MAX { free } else { (spare / 8).max(FREED_BYTES_MIN) };
    shared.env.limit_freed_memory(freed_max.try_into().unwrap_or(usize::MAX));
}

/// Before a batch.
#[inline]
pub(crate) fn look_if_due<E: Env>(shared: &Shared<E>, now: Mono) {
    if now.0 >= shared.room.next_look.load(Relaxed) {
        look(shared, now);
    }
}

#[cold]
pub(super) fn look<E: Env>(shared: &Shared<E>, now: Mono) {
    look_below(shared, RESERVE_BYTES / 2, now);
}

/// Measures for a request that needs `bytes`.
pub(crate) fn look_for<E: Env>(shared: &Shared<E>, bytes: u64, now: Mono) {
    look_below(shared, bytes + RESERVE_BYTES, now);
}

fn look_below<E: Env>(shared: &Shared<E>, low_bytes: u64, now: Mono) {
    if shared.room.free.load(Relaxed) != u64::MAX
        && let Some(free) = measure(shared, low_bytes)
    {
        note_free(shared, free, now);
    }
}

/// Only the reserve is left.
pub(crate) fn is_short<E: Env>(shared: &Shared<E>) -> bool {
    shared.room.free.load(Relaxed) < reserve_bytes(shared.room.limit.load(Relaxed)) * 2 / 3
}

/// Whether so many bytes more would leave a part of the reserve. The allocator may have to give memory back first.
pub(crate) fn can_spare<E: Env>(shared: &Shared<E>, bytes: u64) -> bool {
    let needed = bytes + reserve_bytes(shared.room.limit.load(Relaxed)) / 3;
    if shared.room.free.load(Relaxed) < needed {
        look_for(shared, bytes, shared.env.now().mono);
    }
    shared.room.free.load(Relaxed) >= needed
}

/// Whether a request may take `bytes` of `free` without a claim.
pub(crate) fn is_plenty(free: u64, bytes: u64) -> bool {
    /// Choice: all connections of a server can hardly begin to send so much between two cron runs.
    const UNCLAIMED_BYTES_MAX: u64 = 256 << 10;
    free == u64::MAX || free >= NEAR_BYTES && bytes <= UNCLAIMED_BYTES_MAX
}

/// With less than `low_bytes` free, the allocator first gives back what it can.
fn measure<E: Env>(shared: &Shared<E>, low_bytes: u64) -> Option<u64> {
    let free = || Some(shared.room.limit.load(Relaxed).saturating_sub(process::resident_bytes()?));
    free().filter(|free| *free >= low_bytes).or_else(|| {
        shared.env.purge_allocator();
        free()
    })
}

fn note_free<E: Env>(shared: &Shared<E>, free: u64, now: Mono) {
    let room = &shared.room;
    room.free.store(free, Relaxed);
    let unclaimed = room.uploads.note_free(free, reserve_bytes(room.limit.load(Relaxed)) / 3);
    let growing_max = (unclaimed.saturating_sub(RESERVE_BYTES) / 2).max(PART_BYTES_MIN.min(unclaimed / 2));
    room.replies.set_max(growing_max.try_into().unwrap_or(usize::MAX));
    let (share, last_bytes) =
        (shared.engine.keyspace.query_share(), reserve_bytes(room.limit.load(Relaxed)) / 2);
    let hard_max = (share.used() as u64).saturating_add(unclaimed - unclaimed.min(last_bytes));
    share.set_hard_ceiling(hard_max.try_into().unwrap_or(usize::MAX));
    room.next_look.store(if free < NEAR_BYTES { (now + BETWEEN_LOOKS).0 } else { u64::MAX }, Relaxed);
    let beside_keys = room.limit.load(Relaxed).saturating_sub(shared.settings().engine.maxmemory);
    let needs_holes = free < (beside_keys / 2).max(2 * RESERVE_BYTES)
        && now.0 >= room.futile_until.load(Relaxed)
        && has_holes(slab::usage());
    room.needs_holes.store(needs_holes, Relaxed);
    room.holds_writes.store(needs_holes && free < RESERVE_BYTES, Relaxed);
    room.lost.store(if free < 2 * RESERVE_BYTES { lost_bytes(shared) } else { 0 }, Relaxed);
    if needs_holes {
        room.hurry.notify_one();
    }
}

/// By how much keys must stay below `maxmemory` to fit the process together with their holes. Resident memory cannot tell: it also has
/// what requests, queries and replies take for a moment, and no key is evicted for these.
fn lost_bytes<E: Env>(shared: &Shared<E>) -> u64 {
    let (slab, limit) = (slab::usage(), shared.room.limit.load(Relaxed));
    let allocator = shared.process.get(&shared.env).allocator;
    let holes = slab.span_bytes.saturating_sub(slab.object_bytes)
        + allocator.map_or(0, |(_, memory)| memory.active.saturating_sub(memory.allocated));
    (shared.settings().engine.maxmemory + holes + EMPTY_SERVER_BYTES + reserve_bytes(limit))
        .saturating_sub(limit)
}

/// What keys leave of the process's limit.
fn reserve_bytes(limit: u64) -> u64 {
    RESERVE_BYTES.min(limit / 10)
}

/// Defragmentation leaves a sixteenth.
fn has_holes(slab: slab::Usage) -> bool {
    slab.span_bytes.saturating_sub(slab.object_bytes) > slab.span_bytes / 14 + (4 << 20)
}

/// Without a `maxmemory` below the limit nothing is kept free.
fn free_bytes<E: Env>(shared: &Shared<E>) -> u64 {
    let (maxmemory, limit) = (shared.settings().engine.maxmemory, shared.room.limit.load(Relaxed));
    if maxmemory == 0 || maxmemory >= limit {
        return u64::MAX;
    }
    let slab = slab::usage();
    let used = usage::used_bytes(shared, &Overhead::of(shared))
        + shared.engine.keyspace.query_share().used() as u64
        + slab.span_bytes.saturating_sub(slab.object_bytes);
    if used < limit / 2 {
        return limit - used;
    }
    measure(shared, 2 * RESERVE_BYTES).unwrap_or(limit.saturating_sub(used))
}

/// Whether the writes that a replica has not taken yet are more than the memory that is still free.
pub(crate) fn is_exceeded_by_replica<E: Env>(shared: &Shared<E>, behind_bytes: u64) -> bool {
    behind_bytes > shared.room.free.load(Relaxed).max(BEHIND_BYTES_MIN)
}
