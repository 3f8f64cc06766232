//! Brings documents into the CPU's cache before a search reads them. The way to a field is a chain of seven reads of memory. Each
//! link is read for all documents before the next one, so that the waits overlap.

use crate::keys::indexing::DB;
use search::work::AHEAD;
use smallvec::SmallVec;
use std::hint::black_box;
use storage::{ElementAhead, Hash, KeyAhead, Keyspace, ValueRef};

type Few<T> = SmallVec<[T; AHEAD]>;

/// Of whole hashes. A choice: beyond these a core has enough to do with one hash.
const FIELDS_MAX: usize = 16;

pub fn whole(keyspace: &Keyspace, keys: &[&[u8]]) {
    with_hashes(keyspace, keys, &entries(keyspace, keys), |hashes| {
        let (mut all, mut seen): (Few<_>, _) = (hashes.iter().map(|hash| hash.iter()).collect(), 0);
        for (_, value) in all.iter_mut().flat_map(|fields| fields.take(FIELDS_MAX)) {
            seen ^= value.get(value.len() / 2).unwrap_or(&0) ^ value.last().unwrap_or(&0);
        }
        black_box(seen);
    });
}

pub fn fields(keyspace: &Keyspace, keys: &[&[u8]], fields: &[&[u8]]) {
    let ahead = entries(keyspace, keys);
    if fields.is_empty() {
        return;
    }
    with_hashes(keyspace, keys, &ahead, |_| ());
    let of_key = |key: &KeyAhead| {
        let key = *key;
        fields.iter().map(move |field| ElementAhead::new(key, field))
    };
    keyspace.prefetch_elements(DB, &mut ahead.iter().flat_map(of_key).collect::<Few<_>>());
}

/// Asks for the entries of keys.
fn entries(keyspace: &Keyspace, keys: &[&[u8]]) -> Few<KeyAhead> {
    let ahead: Few<_> = keys.iter().map(|key| keyspace.key_ahead(key)).collect();
    keyspace.prefetch(DB, &ahead);
    ahead
}

/// Calls `look` with the hashes whose slots are free, when their tables are in the cache. All slots are locked together, because
/// to take a lock waits for all reads before it.
fn with_hashes(keyspace: &Keyspace, keys: &[&[u8]], ahead: &[KeyAhead], look: impl FnOnce(&[&Hash])) {
    let guards: Few<_> = ahead.iter().map(|key| keyspace.try_lock(key.slot)).collect();
    let hashes = guards.iter().zip(keys).zip(ahead).filter_map(|((guard, key), ahead)| {
        let entry = guard.as_ref()?.db(DB).get(key, ahead.hash).filter(|entry| entry.cold().is_none())?;
        if let ValueRef::Hash(hash) = entry.value() { Some(hash) } else { None }
    });
    let hashes: Few<&Hash> = hashes.collect();
    black_box(hashes.iter().map(|hash| hash.len() + hash.heap_bytes()).sum::<usize>());
    // To look behind the last field reads the heads of all segments, in few instructions.
    hashes.iter().filter(|hash| hash.len() <= FIELDS_MAX).for_each(|hash| _ = black_box(hash.at(FIELDS_MAX)));
    look(&hashes);
}
