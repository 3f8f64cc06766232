//! CLUSTER DELSLOTS, FLUSHSLOTS and SETSLOT NODE wait here until no script runs. The control loop then pauses their slots under the
//! exclusive global lock (S1).
//!
//! Invariant: no command runs between the check that a slot has no keys and its pause.

use super::state::Answer;
use gossip::{Core, Refusal, Request};
use storage::lock_queue::Ticket;
use storage::{GateClosed, Keyspace};

/// The requests that wait, in the order of their arrival.
#[derive(Default)]
pub(super) struct SlotRequests {
    pub waiting: Vec<(Request, Answer)>,
    ticket: Ticket,
}

impl SlotRequests {
    /// Whether a request has to wait. The other commands of its transaction keep their order with one that does.
    pub fn holds_back(&self, core: &Core, request: &Request) -> bool {
        use Request::{AddSlots, BumpEpoch, DelSlots, Importing, Migrating, SlotTo, Stable};
        let may_follow = matches!(
            request,
            AddSlots { .. }
                | DelSlots { .. }
                | SlotTo { .. }
                | Migrating { .. }
                | Importing { .. }
                | Stable { .. }
                | BumpEpoch { .. }
        );
        may_follow && !self.waiting.is_empty() || !core.given_up(request).is_empty()
    }

    /// Takes the exclusive global lock if requests wait and it is their turn.
    pub fn take_turn<'k>(&mut self, keyspace: &'k Keyspace) -> Option<GateClosed<'k>> {
        if self.waiting.is_empty() {
            return None;
        }
        let closed = keyspace.close_in_turn(&mut self.ticket)?;
        self.ticket = Ticket::default();
        Some(closed)
    }
}

/// As in Redis, only DELSLOTS may give up a slot that has keys.
pub(super) fn check_keys(core: &Core, keyspace: &Keyspace, request: &Request) -> Result<(), Refusal> {
    let has_keys =
        core.given_up(request).iter().flat_map(|range| range.iter()).any(|slot| keyspace.has_keys(slot));
    if has_keys && !matches!(request, Request::DelSlots { .. }) { Err(Refusal::HoldsKeys) } else { Ok(()) }
}
