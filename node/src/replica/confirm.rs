//! D28: replies that wait for the in-sync set are released by the thread that learns of the last copy, without the control loop.
//!
//! Invariant: the control loop takes the [`super::state::SteadySet`] back before it changes the set or the term. Replies are released
//! under the same lock, so none is by a set that was taken back.

use crate::config::Durability;
use crate::env::Env;
use crate::shared::Shared;
use crate::shared::held_replies::reply_condition;
use proto::Offset;
use std::sync::atomic::Ordering;

/// The replica on this link has acknowledged more. `None`: this node's disk has.
pub(crate) fn confirm<E: Env>(shared: &Shared<E>, link: Option<u64>) {
    if release(shared, link).is_none() {
        shared.replication.acknowledged.notify_one();
    }
}

/// This node's disk has more. With synchronous replication a replica says so at once; otherwise its link does, if the primary has asked.
pub(crate) fn tell_primary_of_sync<E: Env>(shared: &Shared<E>) {
    if shared.settings().durability == Durability::Async || !super::inlet::acknowledge(shared) {
        shared.replication.log_synced.notify_one();
    }
}

/// `None`: the control loop has to look.
fn release<E: Env>(shared: &Shared<E>, link: Option<u64>) -> Option<()> {
    let state = &mut *shared.replication.state();
    let set = state.steady_set.as_mut().filter(|set| link.is_none_or(|link| set.links.contains(&link)))?;
    let mut held =
        Offset(if set.needs_disks { shared.state.log_synced.load(Ordering::Acquire) } else { u64::MAX });
    for link in &set.links {
        let acked = state.acks.get(*link)?;
        held = held.min(if set.needs_disks { acked.synced } else { acked.offset });
    }
    if held > set.acknowledged {
        set.acknowledged = held;
        shared.allow(reply_condition::IN_SYNC, Some(held.0));
    }
    (shared.env.now().mono < set.round_due).then_some(())
}
