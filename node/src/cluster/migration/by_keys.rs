//! What CLUSTER SETSLOT waits for, so that a key which moves with MIGRATE is at one node at any time.

use super::foreign::foreign_slots;
use crate::env::Env;
use crate::shared::Shared;
use proto::Slot;
use std::time::Duration;
use storage::lock_queue::Ticket;

/// Between two looks. Choice: a look for the exclusive global lock holds clients up for a moment.
const LOOK: Duration = Duration::from_millis(5);

/// Whether this primary is still deleting keys that it had as a former owner of the slot (S7).
pub fn has_former_keys<E: Env>(shared: &Shared<E>, slot: Slot) -> bool {
    let (Some(topology), Some(view)) = (shared.topology.load_full(), shared.view.load_full()) else {
        return false;
    };
    shared.status(shared.env.now().mono).has_lease
        && foreign_slots(&topology, view.me().shard, &[])[slot.index()]
        // Last, since it waits for the slot's lock, which a script may hold if the slot is ours.
        && shared.engine.keyspace.has_keys(slot)
}

/// At the target, before it takes a slot. Its former keys would count again. False: it has lost its lease, and deletes no more.
pub async fn await_no_former_keys<E: Env>(shared: &Shared<E>, slot: Slot) -> bool {
    while has_former_keys(shared, slot) {
        tokio::time::sleep(LOOK).await;
    }
    shared.status(shared.env.now().mono).has_lease
}

/// At the source, once the slot is marked: ends when no command is under way that has not seen the mark, and so could make a key here
/// that has left.
pub async fn await_earlier_commands<E: Env>(shared: &Shared<E>, slot: Slot) {
    loop {
        let closed = shared.close_gate_in_turn(Ticket::default()).await;
        if !shared.engine.keyspace.holds().has(slot) {
            return;
        }
        drop(closed);
        tokio::time::sleep(LOOK).await;
    }
}
