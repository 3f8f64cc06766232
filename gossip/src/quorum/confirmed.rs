//! D24: voters remember how far each primary has confirmed writes to its clients. A copy that ends before that lacks some, whatever its
//! own files say. They may be an older snapshot of its disk.
//!
//! The offset travels in the numbers of `Vitals` that older nodes ignore: 1 to 3 begin the shard's id, 4 and 5 are the term's epoch,
//! and 6 and 7 the offset, with the low half first.

use super::failover::is_freed;
use crate::core::Core;
use crate::effect::Effect;
use crate::topology::{Primary, Shard, Topology};
use crate::wire::Message;
use proto::{Epoch, Mono, NodeId, Offset, ShardId};
use std::collections::BTreeMap;

/// What a voter has heard of the present terms.
#[derive(Debug, Default)]
pub(crate) struct ConfirmedOffsets(BTreeMap<(ShardId, Epoch), Offset>);

/// A primary's side, for one term.
#[derive(Debug, Default)]
pub(crate) struct OwnConfirmed {
    /// By the in-sync set.
    acknowledged: Offset,
    told: Offset,
    /// An offset that stays the same is told again then, for voters that are new or have restarted.
    pub repeat_at: Mono,
}

impl ConfirmedOffsets {
    pub fn of(&self, shard: &Shard) -> Offset {
        self.0.get(&(shard.id, shard.epoch)).copied().unwrap_or_default()
    }

    pub fn forget_ended_terms(&mut self, old: &Topology, new: &Topology) {
        self.0.retain(|(id, epoch), _| {
            old.lineage == new.lineage && new.shard(*id).is_some_and(|s| s.epoch == *epoch)
        });
    }
}

impl Core {
    /// The in-sync set holds the stream of this term up to `offset`.
    #[doc(hidden)]
    pub fn set_acknowledged(&mut self, term: Epoch, offset: Offset) {
        if let Some(tenure) = self.tenure.as_mut().filter(|tenure| tenure.epoch == term) {
            tenure.confirmed.acknowledged = offset;
        }
    }

    /// At a primary, with its lease requests.
    pub(super) fn tell_confirmed(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let Some(tenure) = &mut self.tenure else { return };
        let Some(shard) = self.record.topology.shard(tenure.shard).filter(|s| s.members.len() > 1) else {
            return;
        };
        let own = &mut tenure.confirmed;
        let offset = if shard.strict { own.acknowledged } else { self.position.offset };
        if offset == Offset(0) || offset == own.told && now < own.repeat_at {
            return;
        }
        (own.told, own.repeat_at) = (offset, now + self.times.vitals_period);
        for voter in &self.record.topology.voters {
            self.send(voter.node, self.confirmed_message(shard, offset), out);
        }
    }

    /// At a voter, before it tells the leader which primaries may be replaced. The leader may have restarted.
    pub(super) fn relay_confirmed(&self, leader: NodeId, out: &mut Vec<Effect>) {
        for (index, shard) in self.record.topology.shards.iter().enumerate() {
            if is_freed(&self.vote.mask, index) && self.vote.confirmed.of(shard) > Offset(0) {
                self.send(leader, self.confirmed_message(shard, self.vote.confirmed.of(shard)), out);
            }
        }
    }

    pub(crate) fn on_confirmed(&mut self, from: Primary, numbers: [u32; 8]) {
        let wide = |at: usize| u64::from(numbers[at]) | u64::from(numbers[at + 1]) << 32;
        let topo = &self.record.topology;
        let is_meant = |shard: &&Shard| shard.epoch.0 == wide(4) && id_start(shard.id) == numbers[1..4];
        let Some(shard) = self.shard_of(from.node).into_iter().chain(&topo.shards).find(is_meant) else {
            return;
        };
        if from == shard.primary || topo.is_voter(from.node, from.store) {
            let term = (shard.id, shard.epoch);
            let known = self.vote.confirmed.0.entry(term).or_default();
            *known = Offset(known.0.max(wide(6)));
        }
    }

    fn confirmed_message(&self, shard: &Shard, offset: Offset) -> Message {
        let halves = |number: u64| [number as u32, (number >> 32) as u32];
        let mut numbers = [self.reports_no_copy.into(); 8];
        numbers[1..4].copy_from_slice(&id_start(shard.id));
        numbers[4..6].copy_from_slice(&halves(shard.epoch.0));
        numbers[6..].copy_from_slice(&halves(offset.0));
        Message::Vitals { bits: self.vitals.0, numbers }
    }
}

fn id_start(shard: ShardId) -> [u32; 3] {
    std::array::from_fn(|index| u32::from_le_bytes(shard.0.as_chunks().0[index]))
}
