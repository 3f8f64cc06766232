//! Replica migration, as Redis calls it: a primary that has lost all its replicas gets one from a shard that has more than
//! it needs. The next crash of that primary then loses nothing.

use super::Role;
use crate::admin::Request;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::topology::{Shard, Topology};
use proto::{NodeId, Now};

impl Core {
    /// The leader asks for one such move at a time.
    pub(crate) fn migrate_replica(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) {
        let Some(barrier) = self.config.migration_barrier else { return };
        let Role::Leader(leader) = &mut self.role else { return };
        let membership = &self.membership;
        let replicas = |shard: &Shard| -> Vec<NodeId> {
            let others = shard.members.iter().filter(|m| **m != shard.primary.node);
            others.filter(|m| membership.is_online(**m)).copied().collect()
        };
        // Who never had a replica is meant to have none.
        let is_orphan = |shard: &&Shard| {
            let has_lost_all = shard.members.len() > 1 && replicas(shard).is_empty();
            has_lost_all && membership.is_online(shard.primary.node) && topo.has_slots(shard.id)
        };
        let orphans: Vec<&Shard> = topo.shards.iter().filter(is_orphan).collect();
        leader.orphans.retain(|id, _| orphans.iter().any(|shard| shard.id == *id));
        for shard in &orphans {
            leader.orphans.entry(shard.id).or_insert(now.mono);
        }
        let is_due = |shard: &&&Shard| now.mono >= leader.orphans[&shard.id] + self.times.orphaned;
        let Some(orphan) = orphans.iter().find(is_due) else { return };
        let richest = topo.shards.iter().map(replicas).max_by_key(|replicas| replicas.len());
        let richest = richest.filter(|replicas| !replicas.iter().any(|node| self.is_member_loading(*node)));
        let Some(replicas) = richest.filter(|replicas| replicas.len() > barrier) else { return };
        let Some(node) = replicas.into_iter().min() else { return };
        self.marks.hit(Mark::ReplicaMigration);
        self.submit_own(now, Request::Replicate { node, target: orphan.primary.node }, out);
    }
}
