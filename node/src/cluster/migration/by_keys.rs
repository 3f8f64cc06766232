//! What CLUSTER SETSLOT waits for, so that a key which moves with MIGRATE is at one node at any time.

use super::foreign::foreign_slots;
use crate::env::Env;
use crate::route::link::call_up;
use crate::shared::Shared;
use engine::Error;
use proto::resp::encode_command;
use proto::{NodeId, Slot};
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

/// Before a slot is taken from its source, which then deletes what it has left. Tools that know only database 0 leave the keys of the others.
pub(crate) async fn check_other_databases<E: Env>(
    shared: &Shared<E>,
    slot: Slot,
    source: NodeId,
) -> Result<(), Error> {
    let refusal = |why: &str| {
        let text = format!(
            "Can't assign hashslot {slot} while its source {why}. `shoal-cli cluster fix` ends the move"
        );
        Err(Error::err(&text))
    };
    let (databases, mut commands) = (shared.engine.keyspace.databases(), Vec::new());
    for db in 1..databases {
        encode_command(&["SELECT", &db.to_string()], &mut commands);
        encode_command(&["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()], &mut commands);
    }
    let ask = async {
        call_up(shared, source).await?.exchange(&commands, 2 * usize::from(databases - 1)).await.ok()
    };
    let replies = ask.await.filter(|replies| !replies.iter().any(|reply| reply.starts_with(b"-")));
    let Some(replies) = replies else { return refusal("does not say which databases have its keys") };
    match replies.chunks(2).position(|pair| pair[1] != b":0\r\n") {
        Some(at) => refusal(&format!("still holds keys of it in database {}", at + 1)),
        None => Ok(()),
    }
}
