//! Deleting all keys of a slot, step by step.

use crate::env::Env;
use crate::shared::Shared;
use crate::shared::invalidate::invalidate;
use engine::ChangedKey;
use engine::keys::is_freed_later;
use engine::keys::slot_delete::{Taken, take_keys};
use proto::Slot;

/// The slot is locked for so many at a time.
const KEYS_PER_STEP: usize = 100;

/// Deletes some keys of a slot and tells the caches of clients. Returns how many; 0: there are none left. The caller is inside
/// the global lock.
pub fn delete_some<E: Env>(shared: &Shared<E>, slot: Slot) -> usize {
    forget(shared, take_keys(&shared.engine, slot, KEYS_PER_STEP)).len()
}

/// Tells the caches of clients of deleted keys, which it returns. Their values are freed, large ones in pieces.
pub fn forget<E: Env>(shared: &Shared<E>, taken: Taken) -> Vec<ChangedKey> {
    let (gone, values): (Vec<_>, Vec<_>) =
        taken.into_iter().map(|(key, value)| (ChangedKey { key, is_own: false }, value)).unzip();
    invalidate(shared, None, &gone);
    for value in values.into_iter().filter(is_freed_later) {
        shared.dispose(vec![Box::new(value)]);
    }
    gone
}
