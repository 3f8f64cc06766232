//! P7: copies of a shard that share a zone or a host are separated by an exchange of replicas with another shard.
//!
//! The first replica moves, and the second goes the other way when the first has its copy. A setting names both shards meanwhile, so
//! that another leader goes on.
//!
//! Invariant: each exchange leaves fewer copies beside each other, so the exchanges come to an end.

use super::Heal;
use crate::admin::successor;
use crate::core::Core;
use crate::effect::Effect;
use crate::quorum::Role;
use crate::seeds::beside;
use crate::topology::{Shard, Topology};
use proto::{NodeId, Now, ShardId};
use std::sync::Arc;

/// The shard that has given a replica, and the one that has got it.
const SETTING: &str = "cluster-exchanging";

/// Pairs of copies in one zone, and on one host. It is negative for a move that separates some.
type Crowding = (isize, isize);

fn replicas(shard: &Shard) -> impl Iterator<Item = NodeId> {
    shard.members.iter().copied().filter(|node| *node != shard.primary.node)
}

/// What it adds to the crowding if `node` goes from one shard to another, which `leaving` does not stay in.
fn crowding_of_move(
    topo: &Topology,
    node: NodeId,
    (from, to): (&Shard, &Shard),
    leaving: Option<NodeId>,
) -> Crowding {
    let Some(member) = topo.member(node) else { return (0, 0) };
    let in_shard = |shard: &Shard| {
        let others = shard.members.iter().filter(|other| **other != node && Some(**other) != leaving);
        beside(member, others.filter_map(|other| topo.member(*other)))
    };
    let (before, after) = (in_shard(from), in_shard(to));
    (after.0 as isize - before.0 as isize, after.1 as isize - before.1 as isize)
}

fn crowding_of_exchange(
    topo: &Topology,
    nodes: (NodeId, NodeId),
    (one, other): (&Shard, &Shard),
) -> Crowding {
    let there = crowding_of_move(topo, nodes.0, (one, other), Some(nodes.1));
    let back = crowding_of_move(topo, nodes.1, (other, one), Some(nodes.0));
    (there.0 + back.0, there.1 + back.1)
}

impl Core {
    /// True: an exchange is under way.
    pub(super) fn part_copies(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) -> bool {
        if let Some(shards) = topo.setting(SETTING) {
            return self.end_exchange(now, topo, shards, out);
        }
        let is_well = self.config.heal == Heal::Yes && self.are_all_well(topo);
        let Role::Leader(leader) = &mut self.role else { return false };
        if !is_well {
            leader.care.well_since = None;
            return false;
        }
        let since = *leader.care.well_since.get_or_insert(now.mono);
        let is_due = now.mono >= leader.care.next_act.max(since + self.times.long_well);
        let mut served = topo.shards.iter().filter(|shard| topo.has_slots(shard.id));
        if !is_due || !served.all(|shard| self.is_whole(shard)) {
            return false;
        }
        let Some((node, from, to)) = self.best_exchange(topo) else {
            // The search takes long in a large cluster.
            if let Role::Leader(leader) = &mut self.role {
                leader.care.well_since = None;
            }
            return false;
        };
        out.push(Effect::Tell(format!(
            "Two shards exchange a replica, so that fewer copies share a zone or a host. First {} becomes a replica of {} (P7)",
            topo.place_of(node),
            topo.place_of(to.primary.node)
        )));
        self.propose_exchange(now, Some((node, to.id)), Some(format!("{} {}", from.id, to.id)), out);
        true
    }

    /// The replica that moves first, its shard, and the other shard.
    fn best_exchange<'a>(&self, topo: &'a Topology) -> Option<(NodeId, &'a Shard, &'a Shard)> {
        let served = || topo.shards.iter().filter(|shard| topo.has_slots(shard.id));
        let mut best = ((0, 0), None);
        for (from, to) in served().flat_map(|from| served().map(move |to| (from, to))) {
            for node in replicas(from).filter(|node| from.id != to.id && self.may_move(*node, from, to)) {
                for other in replicas(to).filter(|other| self.may_follow(*other, from.primary.node)) {
                    let crowding = crowding_of_exchange(topo, (node, other), (from, to));
                    if crowding < best.0 {
                        best = (crowding, Some((node, from, to)));
                    }
                }
            }
        }
        best.1
    }

    /// A strict shard must keep the copies without which it refuses writes.
    fn may_move(&self, node: NodeId, from: &Shard, to: &Shard) -> bool {
        let left = from.in_sync.iter().filter(|copy| copy.node != node).count();
        (!from.strict || left >= self.data_policy.min_in_sync.max(1))
            && self.may_follow(node, to.primary.node)
    }

    fn end_exchange(&mut self, now: Now, topo: &Topology, shards: &str, out: &mut Vec<Effect>) -> bool {
        let shard = |word: &str| ShardId::from_hex(word.as_bytes()).and_then(|id| topo.shard(id));
        let shards = shards.split_once(' ').and_then(|(poor, rich)| shard(poor).zip(shard(rich)));
        // An operator or the seeds may have changed the shards meanwhile.
        let is_owed = |(poor, rich): &(&Shard, &Shard)| topo.has_slots(poor.id) && replicas(rich).count() > 1;
        let Some((poor, rich)) = shards.filter(is_owed) else {
            self.propose_exchange(now, None, None, out);
            return true;
        };
        if !self.is_whole(rich) {
            return false;
        }
        // The best one waits until it may move. Otherwise the replica that has just come could go back before it is in sync.
        let placeable = replicas(rich).filter(|node| self.may_follow(*node, poor.primary.node));
        let best = placeable.min_by_key(|node| crowding_of_move(topo, *node, (rich, poor), None));
        let Some(node) = best.filter(|node| self.may_move(*node, rich, poor)) else { return false };
        let (name, primary) = (topo.place_of(node), topo.place_of(poor.primary.node));
        out.push(Effect::Tell(format!("{name} becomes a replica of {primary} in return (P7)")));
        self.propose_exchange(now, Some((node, poor.id)), None, out);
        true
    }

    fn propose_exchange(
        &mut self,
        now: Now,
        moved: Option<(NodeId, ShardId)>,
        setting: Option<String>,
        out: &mut Vec<Effect>,
    ) {
        let Role::Leader(leader) = &self.role else { return };
        let mut next = successor(&self.record.topology, leader.ballot);
        if let Some((node, shard)) = moved {
            next.add_replica(shard, node);
        }
        next.set(SETTING, setting);
        match next.check() {
            Ok(()) => self.propose(now, Arc::new(next), Vec::new(), out),
            Err(rule) => out.push(Effect::Log(format!("No replica is exchanged, because of {rule}"))),
        }
        self.act(now);
    }
}
