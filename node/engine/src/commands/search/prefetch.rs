//! Brings documents into the CPU's cache before a search reads them. The way to a field is a chain of reads of memory. Each link is
//! read for all documents before the next one, so that the waits overlap.

use crate::keys::indexing::DB;
use search::work::AHEAD;
use smallvec::SmallVec;
use storage::{Hash, Keyspace, LookAhead, ValueRef};

type Few<T> = SmallVec<[T; AHEAD]>;

/// Of hashes it asks for these fields, or for all without any. Keys whose slots are locked are left out. All slots are locked
/// together, because to take a lock waits for all reads before it.
pub fn documents(keyspace: &Keyspace, keys: &[&[u8]], fields: &[&[u8]]) {
    let ahead: Few<_> = keys.iter().map(|key| keyspace.key_ahead(key)).collect();
    let guards: Few<_> = ahead.iter().filter_map(|key| keyspace.try_lock(key.slot)).collect();
    let found = keys.iter().zip(&ahead).filter_map(|(key, ahead)| {
        Some((guards.iter().find(|guard| guard.slot() == ahead.slot)?.db(DB), *key, ahead.hash))
    });
    let found: Few<_> = found.collect();
    LookAhead::go_on(&mut found.iter().filter_map(|(db, _, hash)| db.look_ahead(*hash)).collect::<Few<_>>());
    let hashes = found.iter().filter_map(|(db, key, hash)| {
        let entry = db.get(key, *hash).filter(|entry| entry.cold().is_none())?;
        if let ValueRef::Hash(hash) = entry.value() { Some(hash) } else { None }
    });
    Hash::prefetch_values(&hashes.collect::<Few<_>>(), fields);
}
