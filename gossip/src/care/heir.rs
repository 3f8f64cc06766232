//! Who could take a primary's role by a planned hand-over.

use super::{CopyState, Vitals};
use crate::core::Core;
use crate::topology::Shard;
use proto::{Mono, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A replica repeats once a period that it is ill. Its primary believes that for so many periods.
const BELIEVED_PERIODS: u32 = 3;

/// Why a member cannot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unfit {
    Silent,
    Loading,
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
            Unfit::Loading => "is loading its data",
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
        } else if self.is_member_loading(node) {
            Some(Unfit::Loading)
        } else if topo.is_guest(node) {
            Some(Unfit::Guest)
        } else if topo.member(node).is_none_or(|m| m.no_failover) {
            Some(Unfit::NoFailover)
        } else if shard.strict && !shard.in_sync.iter().any(|copy| copy.node == node) {
            Some(Unfit::NotInSync)
        } else if self.copy_state(node) == CopyState::Lacking {
            Some(Unfit::NoCopy)
        } else {
            None
        }
    }

    /// `None`: this member may be given the role of one that lives (V6: only a healthy copy is).
    pub(crate) fn unfit(&self, shard: &Shard, node: NodeId) -> Option<Unfit> {
        self.unable(shard, node).or(self.unwell(node).filter(|_| !self.mutated(crate::Mutation::V6)))
    }

    /// `None`: this member neither rests nor is ill, as far as the leader knows.
    pub(crate) fn unwell(&self, node: NodeId) -> Option<Unfit> {
        let is_ill = !self.vitals_of(node).is_well();
        if self.record.topology.rests(node) { Some(Unfit::Rests) } else { is_ill.then_some(Unfit::Ill) }
    }

    pub(super) fn note_replica_vitals(&mut self, now: Mono, from: NodeId, vitals: Vitals) {
        let Some(shard) = self.shard_of(self.record.node).cloned() else { return };
        self.ill_replicas.retain(|node, _| *node != from && shard.members.contains(node));
        if !vitals.is_well() && shard.members.contains(&from) {
            self.ill_replicas.insert(from, now);
        }
    }

    /// V10: the replicas that rest or are ill, if this primary has a healthy one to hand over to.
    #[doc(hidden)]
    pub fn replicas_to_avoid(&self, now: Mono) -> Vec<NodeId> {
        let me = self.record.node;
        let Some(shard) = self.record.topology.shard_of(me) else { return Vec::new() };
        let is_recent = |at: &Mono| now < *at + self.times.vitals_period * BELIEVED_PERIODS;
        let is_unwell = |node: &NodeId| {
            self.unwell(*node).is_some() || self.ill_replicas.get(node).is_some_and(is_recent)
        };
        let able = shard.members.iter().copied().filter(|m| *m != me && self.unable(shard, *m).is_none());
        let (unwell, healthy): (Vec<NodeId>, Vec<NodeId>) = able.partition(is_unwell);
        if healthy.is_empty() { Vec::new() } else { unwell }
    }

    /// The best of them, among those in `zone` if it is given.
    pub(crate) fn heir(&self, shard: &Shard, zone: Option<&str>) -> Option<NodeId> {
        let topo = &self.record.topology;
        let others = shard.members.iter().copied().filter(|m| *m != shard.primary.node);
        let is_there = |m: &NodeId| zone.is_none_or(|zone| topo.zone_of(*m) == zone);
        let fit = others.filter(|m| is_there(m) && self.unfit(shard, *m).is_none());
        let reached = |m: NodeId| self.membership.peer(m).map_or(self.position.offset.0, |p| p.offset);
        // Where fewest primaries are, then who is furthest.
        let by_zone = if zone.is_none() { self.primaries_by_zone() } else { BTreeMap::new() };
        fit.min_by_key(|m| (by_zone.get(topo.zone_of(*m)), std::cmp::Reverse(reached(*m)), *m))
    }

    /// Primaries with slots. Zones without any are left out.
    pub(crate) fn primaries_by_zone(&self) -> BTreeMap<&str, usize> {
        let (topo, mut counts) = (&self.record.topology, BTreeMap::new());
        let served = BTreeSet::from_iter(topo.owners.iter().map(|owned| owned.shard));
        for shard in served.into_iter().filter_map(|id| topo.shard(id)) {
            *counts.entry(topo.zone_of(shard.primary.node)).or_default() += 1;
        }
        counts
    }
}
