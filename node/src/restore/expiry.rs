//! What becomes of the times to live in data of an earlier moment.

use super::scratch::Scratch;
use crate::env::Env;
use engine::keys::slot_delete;
use proto::Slot;
use storage::{Entry, Hash, ValueRef};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// Keys and hash fields expire when they would have.
    Keep,
    /// Each gets the time that it had left at the moment.
    Shift,
}

/// Returns how many keys were alive at the moment, and have expired since.
pub(super) fn settle<E: Env>(scratch: &Scratch<E>, expiry: Expiry, moment_ms: i64) -> u64 {
    let (engine, settings) = (&scratch.shared.engine, scratch.shared.settings());
    let (keyspace, now_ms) = (&engine.keyspace, scratch.shared.env.now().wall.0.max(moment_ms));
    let (due_ms, shift_ms) =
        if expiry == Expiry::Shift { (moment_ms, now_ms - moment_ms) } else { (now_ms, 0) };
    let mut expired = 0;
    for db in
        (0..keyspace.databases()).filter(|db| keyspace.expires_len(*db) + keyspace.field_expires_len(*db) > 0)
    {
        for slot in Slot::all() {
            let mut guard = keyspace.lock_wait(slot);
            let (mut keys, mut cursor) = (Vec::new(), Some(0));
            while let Some(at) = cursor {
                let mut note = |entry: Entry<'_>| keys.extend(expires(&entry).then(|| entry.key().to_vec()));
                cursor = Some(guard.db(db).scan(at, &mut note)).filter(|next| *next != 0);
            }
            for key in keys {
                let mut entry =
                    guard.db_mut(db).into_entry(&key, keyspace.hash(&key)).expect("it was just seen");
                let own_ms = entry.expire_ms();
                let settle_fields =
                    |hash: &mut Hash| settle_fields(hash, due_ms, shift_ms, &settings.engine.thresholds);
                let fields_ms =
                    if entry.read().cold().is_none() { entry.change(settle_fields).flatten() } else { None };
                let Some(end_ms) =
                    own_ms.into_iter().chain(fields_ms).min().filter(|end_ms| *end_ms <= due_ms)
                else {
                    entry.set_expire(own_ms.map(|at| at.saturating_add(shift_ms)));
                    continue;
                };
                expired += u64::from(end_ms > moment_ms);
                drop(entry);
                drop(slot_delete::take(engine, &mut guard, db, &[&key]));
            }
        }
    }
    expired
}

/// A hash whose fields expire is never on flash.
fn expires(entry: &Entry<'_>) -> bool {
    entry.expire_ms().is_some()
        || matches!(entry.value(), ValueRef::Hash(hash) if hash.next_expiry().is_some())
}

/// `Some`: no field is left since then.
fn settle_fields(
    hash: &mut Hash,
    due_ms: i64,
    shift_ms: i64,
    thresholds: &storage::Thresholds,
) -> Option<i64> {
    hash.next_expiry()?;
    let times =
        Vec::from_iter(hash.iter().filter_map(|(field, _)| Some((field.to_vec(), hash.expiry(field)?))));
    hash.take_due(due_ms, usize::MAX);
    for (field, at) in times.iter().filter(|(_, at)| *at > due_ms && shift_ms > 0) {
        hash.set_expiry(field, Some((at + shift_ms).min(storage::value::hash::FIELD_EXPIRY_MAX)), thresholds);
    }
    times.iter().map(|(_, at)| *at).max().filter(|_| hash.is_empty())
}
