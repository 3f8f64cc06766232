//! G7: a new shard gets its share of the slots. A setting names it until then, so that another leader goes on.

use crate::core::Core;
use crate::marks::Mark;
use crate::topology::{Move, Shard, Topology};
use proto::{Mono, ShardId, Slot, SlotRange};

const PREFIX: &str = "cluster-filling-";
/// Slots of one migration. Choice: a failed attempt costs an eighth of the data at most.
const SLOTS_MAX: usize = 2048;

pub(super) fn setting(shard: ShardId) -> String {
    format!("{PREFIX}{shard}")
}

impl Topology {
    pub(crate) fn is_filling(&self, shard: ShardId) -> bool {
        self.setting(&setting(shard)).is_some()
    }
    pub(super) fn is_in_use(&self, shard: ShardId) -> bool {
        self.has_slots(shard) || self.is_filling(shard)
    }
    pub(super) fn shards_in_use(&self) -> impl Iterator<Item = &Shard> {
        self.shards.iter().filter(|shard| self.is_in_use(shard.id))
    }
    fn slot_list(&self, shard: ShardId) -> Vec<Slot> {
        self.slots_of(shard).iter().flat_map(|range| range.iter()).collect()
    }
}

impl Core {
    /// Begins the next migration, or ends the filling of a shard.
    pub(super) fn fill(&mut self, now: Mono, next: &mut Topology) -> Option<(Mark, String)> {
        let topo = self.record.topology.clone();
        if !topo.moves.is_empty() || !topo.hints.is_empty() {
            self.seeds.next_move = now + self.times.care_pause;
            return None;
        }
        let (name, _) = topo.settings.iter().find(|(name, _)| name.starts_with(PREFIX))?;
        let count = topo.shards_in_use().count().max(1);
        let share = topo.slots_assigned() / count;
        let is_wanted =
            |s: &&Shard| self.shape_of(s.primary.node).is_none_or(|shape| usize::from(shape.shards) >= count);
        let shard = topo.shards.iter().find(|shard| setting(shard.id) == *name).filter(is_wanted);
        let Some(to) = shard.filter(|shard| topo.slot_list(shard.id).len() < share) else {
            next.set(name, None);
            let line = match shard {
                Some(shard) => {
                    format!("{} has its share of the slots (G7)", topo.place_of(shard.primary.node))
                }
                None => {
                    "A new shard gets no more slots: it was removed, or its cluster-shards was lowered (G7)"
                        .into()
                }
            };
            return Some((Mark::G7Filled, line));
        };
        let from = topo.shards.iter().max_by_key(|shard| topo.slot_list(shard.id).len())?;
        let held = topo.slot_list(from.id);
        let taken = (held.len() - share).min(share - topo.slot_list(to.id).len()).min(SLOTS_MAX);
        let slots = SlotRange::compact(held[held.len() - taken..].iter().copied());
        let first = slots.first()?.first;
        let has_failed = self.seeds.last_moved == Some(first) && now < self.seeds.next_move;
        if has_failed || !self.is_whole(to) || !self.membership.is_online(from.primary.node) {
            return None;
        }
        (self.seeds.last_moved, self.seeds.next_move) = (Some(first), now + self.times.care_pause);
        let line = format!(
            "The new shard of {} takes slots {} (G7)",
            topo.place_of(to.primary.node),
            SlotRange::list(&slots)
        );
        next.moves.push(Move { id: self.rng.draw(), slots, from: from.id, to: to.id });
        Some((Mark::G7Filled, line))
    }
}
