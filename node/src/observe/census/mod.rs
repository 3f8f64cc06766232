//! Big and cold keys, as the slow walk of `state.rs` has found them.

pub mod sizes;
pub(super) mod state;

pub use state::*;

use crate::env::Env;
use crate::shared::Shared;
use proto::Slot;
use std::ops::Range;

/// What was found. `shows_names`: the client may read all keys; see [`engine::Session::may_read_any_key`].
pub fn report<E: Env>(shared: &Shared<E>, shows_names: bool) -> Census {
    let is_lfu = shared.settings().engine.maxmemory_policy.is_lfu();
    let (workers, keyspace) = (shared.inboxes.len(), &shared.engine.keyspace);
    found(&shared.observe.census, workers, keyspace, shared.env.now(), is_lfu, shows_names)
}

impl SlotBytes {
    /// `None`: not all of the first rounds have ended.
    pub fn of<E: Env>(shared: &Shared<E>) -> Option<SlotBytes> {
        SlotBytes::within(shared, 0..Slot::COUNT)
    }
    /// As [`SlotBytes::of`], for who asks only about the slots with these numbers.
    pub(crate) fn within<E: Env>(shared: &Shared<E>, slots: Range<usize>) -> Option<SlotBytes> {
        SlotBytes::found(&shared.observe.census, shared.inboxes.len(), slots)
    }
}
