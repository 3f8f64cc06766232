//! Who could take a primary's role by a planned hand-over.

use crate::core::Core;
use crate::topology::Shard;
use proto::NodeId;
use std::fmt;

/// Why a member cannot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unfit {
    Silent,
    NoFailover,
    NotInSync,
    NoCopy,
    Rests,
    Ill,
    Guest,
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Unfit::Silent => "does not answer",
            Unfit::NoFailover => "has cluster-replica-no-failover yes or replica-priority 0",
            Unfit::NotInSync => "is not in the in-sync set",
            Unfit::NoCopy => {
                "has not finished a sync, or has had no link to its primary for too long (its log says why)"
            }
            Unfit::Rests => "rests or is drained",
            Unfit::Ill => "is ill itself",
            Unfit::Guest => "joined by itself, and no member has agreed to it yet",
        })
    }
}

impl Core {
    /// `None`: this member can replace a primary that has failed.
    pub(crate) fn unable(&self, shard: &Shard, node: NodeId) -> Option<Unfit> {
        let topo = &self.record.topology;
        if !self.membership.is_online(node) {
            Some(Unfit::Silent)
        } else if topo.is_guest(node) {
            Some(Unfit::Guest)
        } else if topo.member(node).is_none_or(|m| m.no_failover) {
            Some(Unfit::NoFailover)
        } else if shard.strict && !shard.in_sync.iter().any(|copy| copy.node == node) {
            Some(Unfit::NotInSync)
        } else if self.is_without_copy(node) {
            Some(Unfit::NoCopy)
        } else {
            None
        }
    }

    /// `None`: this member may be given the role of one that lives (V6: only a healthy copy is).
    pub(crate) fn unfit(&self, shard: &Shard, node: NodeId) -> Option<Unfit> {
        let is_ill = !self.vitals_of(node).is_well();
        let soft =
            if self.record.topology.rests(node) { Some(Unfit::Rests) } else { is_ill.then_some(Unfit::Ill) };
        self.unable(shard, node).or(soft.filter(|_| !self.mutated(crate::Mutation::V6)))
    }

    /// The best of them, among those in `zone` if it is given.
    pub(crate) fn heir(&self, shard: &Shard, zone: Option<&str>) -> Option<NodeId> {
        let topo = &self.record.topology;
        let others = shard.members.iter().copied().filter(|m| *m != shard.primary.node);
        let is_there = |m: &NodeId| zone.is_none_or(|zone| topo.zone_of(*m) == zone);
        let fit = others.filter(|m| is_there(m) && self.unfit(shard, *m).is_none());
        let reached = |m: NodeId| self.membership.peer(m).map_or(self.position.offset.0, |p| p.offset);
        // Where fewest primaries are, then who is furthest.
        fit.min_by_key(|m| (self.primaries_in(topo.zone_of(*m)), std::cmp::Reverse(reached(*m)), *m))
    }

    /// Primaries with slots in a zone.
    pub(crate) fn primaries_in(&self, zone: &str) -> usize {
        let topo = &self.record.topology;
        let served = topo.shards.iter().filter(|s| topo.has_slots(s.id));
        served.filter(|s| topo.zone_of(s.primary.node) == zone).count()
    }
}
