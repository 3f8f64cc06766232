//! `CLUSTER HOP VERSION slots`, with two bytes for each slot. A router asks before and after it reads several shards (F17).
//!
//! Invariant: two equal answers on one connection show that no key of these slots has changed in between, and that no transaction has
//! run at another shard whose part is still missing here.

use super::Outcome;
use crate::keys::SLOT_HELD;
use crate::{Error, ExecContext};
use proto::Slot;
use proto::resp::Reply;
use storage::Ownership;

/// Answers nil if this node does not serve all keys of the slots, or if one of them is locked.
pub(super) fn run(context: &ExecContext, slots: &[u8], out: &mut Reply) -> Result<Outcome, Error> {
    let (view, keyspace) = (context.cluster.ok_or(Error::CLUSTER_DOWN)?, &*context.engine.keyspace);
    let slots = super::decision::slots_of(slots).ok_or(Error::Syntax)?;
    let is_served = |slot: &Slot| {
        keyspace.prefetch_slot(*slot);
        view.owner(*slot).is_some_and(|owner| owner.id == view.myself) && view.hint(*slot).is_none()
    };
    if !context.status.has_lease || !slots.iter().all(is_served) {
        out.null();
        return Ok(Outcome::Done);
    }
    let mut writes = 0u32;
    for slot in slots {
        // The other clients of this link are not to wait for a script or a long command.
        let Some(guard) = keyspace.lock(slot) else {
            out.null();
            return Ok(Outcome::Done);
        };
        let state = guard.state();
        if state.ownership == Ownership::Paused || state.flags & SLOT_HELD != 0 && keyspace.holds().has(slot)
        {
            return Ok(Outcome::Busy(slot));
        }
        writes = writes.wrapping_add(state.writes);
    }
    // With another epoch the slots may have been elsewhere in between.
    out.int((view.epoch.0 << u32::BITS | u64::from(writes)) as i64);
    Ok(Outcome::Done)
}
