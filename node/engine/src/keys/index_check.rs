//! Whether an index holds a key as it should. It reads the key as [`super::indexing`] does, and changes nothing.

use super::indexing::document;
use search::index::{Index, Mismatch};
use storage::{Entry, ValueRef};

/// Compares a key with a filled index. The key's slot is locked, and a hash has its value in memory. What has expired at `now_ms` and
/// is not removed yet may be in the index or not.
pub fn mismatch(index: &Index, key: &[u8], entry: Option<Entry<'_>>, now_ms: i64) -> Option<Mismatch> {
    let schema = index.schema();
    let Some(entry) = entry.filter(|_| schema.covers(key)) else { return index.mismatch(key, None) };
    let field_expire_ms = if let ValueRef::Hash(hash) = entry.value() { hash.next_expiry() } else { None };
    if entry.expire_ms().into_iter().chain(field_expire_ms).any(|at| at <= now_ms) {
        return None;
    }
    index.mismatch(key, document(&schema, key, &entry, now_ms).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Runner;
    use proto::Slot;

    fn look(r: &Runner, key: &str) -> Option<Mismatch> {
        let (keyspace, key) = (&r.engine.keyspace, key.as_bytes());
        let guard = keyspace.lock_wait(Slot::of_key(key));
        mismatch(&r.engine.search.all()[0], key, guard.db(0).get(key, keyspace.hash(key)), r.now_ms)
    }

    /// Moves a value, and does not tell the index.
    fn move_unseen(r: &Runner, from: &str, to: &str) {
        let (keyspace, from, to) = (&r.engine.keyspace, from.as_bytes(), to.as_bytes());
        let value = keyspace.lock_wait(Slot::of_key(from)).db_mut(0).remove(from, keyspace.hash(from));
        keyspace.lock_wait(Slot::of_key(to)).db_mut(0).insert(to, keyspace.hash(to), value.unwrap(), None);
    }

    #[test]
    fn keys_that_changed_behind_an_index_are_found() {
        let mut r = Runner::hot();
        r.all(&["FT.CREATE i SCHEMA n NUMERIC", "HSET a n 1", "HSET b n 2", "HSET c n 3"]);
        assert_eq!(["a", "b", "c", "d"].map(|key| look(&r, key)), [None; 4]);
        move_unseen(&r, "a", "b");
        move_unseen(&r, "c", "d");
        let found = ["a", "b", "d"].map(|key| look(&r, key));
        assert_eq!(found, [Mismatch::Extra, Mismatch::Stale, Mismatch::Missing].map(Some));
    }

    #[test]
    fn what_is_rightly_left_out_or_has_expired_is_no_mismatch() {
        let mut r = Runner::hot();
        r.all(&[
            "FT.CREATE i PREFIX 1 d: SCHEMA n NUMERIC",
            "HSET other n 1",
            "HSET d:misfit n x",
            "SET d:text 1",
        ]);
        r.all(&[
            "HSET d:key n 1",
            "PEXPIRE d:key 5",
            "HSET d:field n 1 m 1",
            "HPEXPIRE d:field 5 FIELDS 1 n",
        ]);
        r.now_ms += 10;
        assert_eq!(["other", "d:misfit", "d:text", "d:key", "d:field"].map(|key| look(&r, key)), [None; 5]);
    }
}
