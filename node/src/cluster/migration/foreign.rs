//! Keys of slots that belong to other shards: a primary deletes them (S7).

use crate::cluster::slot_delete::delete_some;
use crate::env::Env;
use crate::shared::Shared;
use gossip::topology::Topology;
use proto::{Mono, ShardId, Slot, SlotRange};
use std::sync::Arc;
use std::time::Duration;
use storage::GateReader;

/// To count the keys of a slot takes its lock, and there are thousands: those that were empty are looked at again this seldom.
const LOOK_AGAIN: Duration = Duration::from_secs(10);
/// Slots that are compared at once.
const PIECE_SLOTS: usize = 256;

/// What is known of the slots of others.
pub struct Foreign {
    /// By slot: it was another's, and empty.
    is_empty: Box<[bool]>,
    looked_at: Mono,
    /// The version of the topology and the slots that were leaving, when all foreign slots were last found empty.
    clean: Option<(u64, Vec<SlotRange>)>,
}

impl Default for Foreign {
    fn default() -> Foreign {
        Foreign { is_empty: vec![false; Slot::COUNT].into(), looked_at: Mono(0), clean: None }
    }
}

/// S7: by slot, whether its keys are another shard's, and of no use here. `leaving`: slots whose writes may still be on their
/// way to the new owner. What is deleted here would be deleted there, by an owner that has not heard yet that it is one.
pub(super) fn foreign_slots(topology: &Topology, shard: ShardId, leaving: &[SlotRange]) -> Box<[bool]> {
    let mut is_foreign: Box<[bool]> = vec![false; Slot::COUNT].into();
    let mut mark = |range: &SlotRange, is: bool| {
        is_foreign[range.first.index()..=range.last.index()].fill(is);
    };
    topology.owners.iter().filter(|o| o.shard != shard).for_each(|o| mark(&o.range, true));
    let arriving = topology.moves.iter().filter(|m| m.to == shard).flat_map(|m| &m.slots);
    arriving.chain(leaving).for_each(|range| mark(range, false));
    for hint in topology.hints.iter().filter(|h| h.to == shard) {
        is_foreign[hint.slot.index()] = false;
    }
    is_foreign
}

impl Foreign {
    /// S7: only a primary purges, through its stream, slots that are another's and for which no move to it is listed.
    pub async fn delete<E: Env>(
        &mut self,
        shared: &Arc<Shared<E>>,
        topology: &Topology,
        shard: ShardId,
        leaving: &[SlotRange],
        gate: &mut GateReader,
    ) {
        let now = shared.env.now().mono;
        if now.since(self.looked_at) >= LOOK_AGAIN {
            self.is_empty.fill(false);
            (self.looked_at, self.clean) = (now, None);
        }
        let state = Some((topology.ver.0, leaving.to_vec()));
        if self.clean == state {
            return;
        }
        self.clean = None;
        let is_foreign = foreign_slots(topology, shard, leaving);
        // Most versions change few owners, or none.
        let pieces = is_foreign.chunks(PIECE_SLOTS).zip(self.is_empty.chunks(PIECE_SLOTS)).enumerate();
        let changed =
            Vec::from_iter(pieces.filter(|(_, (now, known))| now != known).map(|(at, _)| at * PIECE_SLOTS));
        for slot in changed.into_iter().flat_map(|first| first..first + PIECE_SLOTS) {
            let slot = Slot::new(slot as u16).expect("pieces divide the slots");
            let is_empty = &mut self.is_empty[slot.index()];
            *is_empty &= is_foreign[slot.index()];
            // In this order: to count keys takes the slot's lock, which a slow script may hold where a slot is ours.
            if !is_foreign[slot.index()] || *is_empty {
                continue;
            }
            let has_any = shared.engine.keyspace.has_keys(slot) || shared.engine.feed.slot_state().has(slot);
            if has_any && !empty(shared, topology, slot, gate).await {
                return;
            }
            self.is_empty[slot.index()] = true;
        }
        self.clean = state;
    }
}

/// Deletes the keys of a slot. False: it is not known any more whose they are.
async fn empty<E: Env>(
    shared: &Arc<Shared<E>>,
    topology: &Topology,
    slot: Slot,
    gate: &mut GateReader,
) -> bool {
    loop {
        let inside = shared.enter_gate_in_turn(gate).await;
        let is_current = shared.topology.load().as_ref().is_some_and(|t| t.ver == topology.ver);
        if !is_current || !shared.status(shared.env.now().mono).has_lease {
            return false;
        }
        engine::keys::slot_delete::wake_waiters(&shared.engine, slot);
        // Caches of clients hear of later changes from the new owner alone.
        let deleted = delete_some(shared, slot);
        drop(inside);
        if deleted == 0 {
            return true;
        }
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gossip::topology::{Address, Member};
    use proto::{Boot, Generation, NodeId, StoreId};

    #[test]
    fn keys_stay_until_the_last_write_to_the_new_owner_has_left() {
        let (here, there) = (ShardId([1; 20]), ShardId([2; 20]));
        let member = Member {
            id: NodeId([1; 20]),
            store: StoreId(1),
            address: Address::default(),
            join: 0,
            no_failover: false,
            is_spare: false,
        };
        let mut topology = Topology::alone(Default::default(), member, there, Boot(1), Generation(1));
        let slot = Slot::new(7).expect("a slot");
        let range = SlotRange::new(slot, slot).expect("one slot");
        let is_foreign =
            |topology: &Topology, shard, leaving: &[SlotRange]| foreign_slots(topology, shard, leaving)[7];
        assert!(!is_foreign(&topology, here, &[]), "it is nobody's");
        topology.assign(&[range], Some(there));
        assert!(is_foreign(&topology, here, &[]) && !is_foreign(&topology, there, &[]));
        assert!(!is_foreign(&topology, here, &[range]));
    }
}
