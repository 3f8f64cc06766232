//! Memory for data that come without clients who could wait: from a file, a full sync or a primary's stream. Nothing of them may be
//! evicted or refused, so they are read as fast as values leave memory.
//!
//! The cooler's thread begins at `cold-from`. Halfway from there to `maxmemory` a replica waits for it. A little above, a loader
//! lets values go itself: it may hold the global lock, or fill a keyspace that the cooler does not see.

use super::cooler::{Cooler, Round};
use crate::env::Env;
use crate::shared::Shared;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::Keyspace;

/// In quarters of the way from `cold-from` to `maxmemory`.
const WAIT_FROM: u64 = 2;
const HELP_FROM: u64 = 3;
/// Between looks at whether there is room.
const LOOK: Duration = Duration::from_millis(1);
/// After a round in vain, which may have walked all keys, the next one comes when memory has grown by one part in so many.
const RETRY_PARTS: u64 = 64;

/// Bytes that count for `maxmemory`.
fn used<E: Env>(shared: &Shared<E>) -> u64 {
    let beside = shared.cold.beside_bytes.load(Ordering::Relaxed);
    shared.engine.keyspace.used_bytes() + beside + crate::memory::usage::counted(shared)
}

/// Whether memory is used beyond so many quarters of the way from `cold-from` to `maxmemory`.
pub(super) fn is_above<E: Env>(shared: &Shared<E>, quarters: u64) -> bool {
    let settings = shared.settings();
    let (max, from) = (settings.engine.maxmemory, settings.cold.from);
    max > 0 && used(shared) > max / 400 * (4 * from + quarters * (100 - from))
}

/// Waits while memory is short and the cooler frees some, or until the caller `has_to_go_on`.
pub async fn wait_for_room<E: Env>(shared: &Shared<E>, has_to_go_on: impl Fn() -> bool) {
    let is_short = || shared.engine.keyspace.tier().is_some() && is_above(shared, WAIT_FROM);
    while is_short() && shared.cold.makes_room(shared.env.now().mono) && !has_to_go_on() {
        tokio::time::sleep(LOOK).await;
    }
}

/// A loader's own way to free memory.
pub struct RoomMaker<E: Env> {
    shared: Arc<Shared<E>>,
    coolers: [Cooler; 2],
    retry_at_bytes: u64,
}

impl<E: Env> RoomMaker<E> {
    /// `None`: there is no cold tier.
    pub fn new(shared: &Arc<Shared<E>>) -> Option<RoomMaker<E>> {
        let room = |_| RoomMaker { shared: shared.clone(), coolers: Default::default(), retry_at_bytes: 0 };
        shared.engine.keyspace.tier().map(room)
    }

    /// Lets values go if memory is nearly full: those of the keyspace that is `filled`, then those of the one in use. Waits for
    /// the disk.
    pub fn make(&mut self, filled: &Keyspace) {
        let RoomMaker { shared, coolers: [own, other], retry_at_bytes } = self;
        let served = &*shared.engine.keyspace;
        let is_beside = !std::ptr::eq(served, filled);
        let gets_on =
            |cooler: &mut Cooler, keyspace| matches!(cooler.round(shared, keyspace), Ok(Round::Freed(_)));
        loop {
            if is_beside {
                shared.cold.beside_bytes.store(filled.used_bytes(), Ordering::Relaxed);
            }
            if !is_above(shared, HELP_FROM) || used(shared) < *retry_at_bytes {
                return;
            }
            let has_freed = gets_on(own, filled) || is_beside && gets_on(other, served);
            *retry_at_bytes = if has_freed { 0 } else { used(shared) + used(shared) / RETRY_PARTS };
        }
    }
}

impl<E: Env> Drop for RoomMaker<E> {
    fn drop(&mut self) {
        self.shared.cold.beside_bytes.store(0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cold::state::Condition;
    use crate::env::Real;
    use futures_util::FutureExt;
    use proto::Slot;
    use storage::cold::Log;
    use storage::{Expiry, MemDisk, Tier};

    const MAX: u64 = 8 << 20;

    fn node() -> Arc<Shared<Real>> {
        let shared = crate::persist::tests::node();
        let store = Arc::new(Log::open(Arc::new(MemDisk::new())).unwrap());
        shared.engine.keyspace.set_tier(Arc::new(Tier::new(store, 0)));
        let mut config = shared.config().clone();
        config.set("maxmemory", &[MAX.to_string()], false).unwrap();
        shared.publish_config(&config);
        shared
    }
    fn set(keyspace: &Keyspace, number: u32) {
        let key = number.to_le_bytes();
        keyspace.lock_wait(Slot::of_key(&key)).db_mut(0).set_str(
            &key,
            keyspace.hash(&key),
            &[7; 20_000],
            Expiry::None,
        );
    }

    #[test]
    fn old_and_new_data_of_a_full_sync_share_the_limit() {
        let shared = node();
        let (served, mut room) = (&*shared.engine.keyspace, RoomMaker::new(&shared).unwrap());
        for number in 0..500 {
            set(served, number);
            room.make(served);
        }
        let beside = served.beside();
        for number in 0..500 {
            set(&beside, number);
            room.make(&beside);
            assert!(served.used_bytes() + beside.used_bytes() < MAX, "at key {number}");
        }
    }

    #[tokio::test]
    async fn a_replica_waits_for_memory_only_while_some_is_freed() {
        let shared = node();
        let waits = |condition, has_to_go_on| {
            shared.cold.set(condition, shared.env.now().mono);
            wait_for_room(&shared, || has_to_go_on).now_or_never().is_none()
        };
        assert!(!waits(Condition::Ok, false));
        (0..400).for_each(|number| set(&shared.engine.keyspace, number));
        assert!(waits(Condition::Ok, false) && !waits(Condition::Ok, true) && !waits(Condition::Full, false));
    }
}
