//! DEBUG DIGEST and DEBUG DIGEST-VALUE, by [`storage::digest`]. Follows the idea of Redis's DEBUG DIGEST, not its bytes.

use proto::Slot;
use storage::digest::{self, NOTHING_EXPIRED};
use storage::{Entry, Keyspace, Unreadable};

pub type Digest = [u8; 20];

/// The digest as 40 hex digits.
pub fn hex(digest: &Digest) -> String {
    digest.iter().map(|b| format!("{b:02x}")).collect()
}

/// Of everything. Locks a slot at a time: a digest of one moment only while no client writes.
pub fn of_all(keyspace: &Keyspace) -> Result<Digest, Unreadable> {
    let (mut sum, mut failed) = (digest::Digest::NONE, None);
    for slot in Slot::all() {
        let guard = keyspace.lock_wait(slot);
        for db in 0..keyspace.databases() {
            let db_view = guard.db(db);
            let mut cursor = 0;
            loop {
                cursor = db_view.scan(cursor, &mut |entry| match of_entry(keyspace, entry) {
                    Ok(digest) => sum ^= digest.at_key(db, entry.key()),
                    Err(unreadable) => failed = Some(unreadable),
                });
                if cursor == 0 {
                    break;
                }
            }
        }
    }
    failed.map_or(Ok(sum.to_bytes()), Err)
}

/// Of the value of one key and the time at which it expires; zeros if there is none. A key that has expired counts until it is removed.
pub fn of_key(keyspace: &Keyspace, db: u16, key: &[u8]) -> Result<Digest, Unreadable> {
    let guard = keyspace.lock_wait(Slot::of_key(key));
    let entry = guard.db(db).get(key, keyspace.hash(key));
    entry.map_or(Ok([0; 20]), |entry| Ok(of_entry(keyspace, entry)?.to_bytes()))
}

fn of_entry(keyspace: &Keyspace, entry: Entry<'_>) -> Result<digest::Digest, Unreadable> {
    keyspace.with_value(entry, |value| digest::Digest::of_value(value, entry.expire_ms(), NOTHING_EXPIRED))
}
