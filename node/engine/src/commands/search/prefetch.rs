//! Brings documents into the CPU's cache before a search reads them. The way to a field is a chain of reads of memory. Each link is
//! read for all documents before the next one, so that the waits overlap.

use crate::keys::indexing::DB;
use arrayvec::ArrayVec;
use search::work::AHEAD;
use storage::{Entry, Hash, Keyspace, LookAhead, ValueRef};

type Few<T> = ArrayVec<T, AHEAD>;

/// Guesses: what a hash takes at least, and what it takes beside a value that is known to be long.
const BYTES_MIN: usize = 192;
const NAME_BYTES: usize = 32;

/// Of hashes it asks for these fields, or for all without any. Then it calls `look` with each hash and the number of its key.
/// `value_bytes`: of the fields, as far as that is known.
///
/// All slots are locked together, because to take a lock waits for all reads before it. Keys whose slots are not free are left out.
pub fn documents(
    keyspace: &Keyspace,
    keys: &[&[u8]],
    fields: &[&[u8]],
    value_bytes: usize,
    mut look: impl FnMut(usize, &Entry<'_>, &Hash),
) {
    let keys = &keys[..keys.len().min(AHEAD)];
    let (mut ahead, mut guards) = (Few::new(), Few::new());
    keys.iter().for_each(|key| ahead.push(keyspace.key_ahead(key)));
    ahead.iter().for_each(|key| guards.push(keyspace.try_lock(key.slot)));
    let db = |at: usize| {
        let of_other_key = || guards.iter().flatten().find(|guard| guard.slot() == ahead[at].slot);
        Some(guards[at].as_ref().or_else(of_other_key)?.db(DB))
    };
    let (mut begun, mut entries, mut hashes) = (Few::new(), Few::new(), Few::new());
    (0..keys.len()).filter_map(|at| db(at)?.look_ahead(ahead[at].hash)).for_each(|one| begun.push(one));
    LookAhead::go_on(&mut begun);
    for (at, key) in keys.iter().enumerate() {
        if let Some(entry) = db(at).and_then(|db| db.get(key, ahead[at].hash))
            && entry.cold().is_none()
            && let ValueRef::Hash(hash) = entry.value()
        {
            entries.push((at, entry));
            hashes.push(hash);
        }
    }
    Hash::prefetch_values(&hashes, fields, BYTES_MIN.max(value_bytes + NAME_BYTES));
    entries.iter().zip(&hashes).for_each(|((at, entry), hash)| look(*at, entry, hash));
}
