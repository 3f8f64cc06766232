//! H8: a node is ready when the next one may be stopped.
//!
//! Invariant: what depends on other nodes is asked until it has held once. So a node that ends makes no other unready by this.

use crate::config::Mutation;
use crate::core::Core;
use crate::effect::Effect;
use crate::topology::{Shard, Voter};
use proto::view::Health;
use proto::{Epoch, Mono, NodeId, Now, ShardId};

/// A node in a cluster of more members pings the uninformed ones in every second round, and so on. All nodes may arrive at once.
const MEMBERS_PER_ROUND: usize = 16;

/// How far the cluster has taken this process in.
#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// The first version that listed it as it is, and when that was.
    listed: Option<((u64, Epoch), Mono)>,
    shard: Option<ShardId>,
    is_complete: bool,
    next_pings: Mono,
}

impl Core {
    /// Why the next node may not be stopped yet, as far as the control plane knows. The driver adds the link of a replica.
    pub fn unready(&self, now: Mono) -> Option<String> {
        let (topo, me) = (&self.record.topology, self.record.node);
        if let Some(text) = self.own_twin(now).or_else(|| self.awaited()) {
            return Some(text);
        }
        let (shard, arrival) = (self.shard_of(me), &self.hosts.arrival);
        if self.mutated(Mutation::H8) {
            return None;
        }
        if !arrival.is_complete || arrival.shard != shard.map(|shard| shard.id) {
            return Some(self.open_step(now).unwrap_or_else(|| "This node is taking up its role".into()));
        }
        self.lack_in(shard.filter(|shard| topo.has_slots(shard.id))?, now).map(String::from)
    }

    fn lack_in(&self, shard: &Shard, now: Mono) -> Option<&'static str> {
        let me = self.record.node;
        if shard.primary.node == me {
            return self
                .tenure
                .is_none()
                .then_some("This node was a primary. The voters have yet to say who serves its slots");
        }
        if !self.has_current_copy(now) {
            return Some("This replica has no copy with which it could take over");
        }
        let is_far =
            !self.config.is_across_regions && self.record.topology.too_far_for_in_sync(shard).contains(&me);
        let is_outside = shard.strict && !is_far && !shard.contains_in_sync(me, self.record.generation);
        is_outside.then_some("This replica is not in the in-sync set of its shard")
    }

    pub(super) fn tick_arrival(&mut self, now: Now, out: &mut Vec<Effect>) {
        let (topo, me) = (self.record.topology.clone(), self.record.node);
        let shard = self.shard_of(me).map(|shard| shard.id);
        let is_listed = topo.member(me).is_some_and(|entry| {
            let is_there = self.address.ip.is_empty() || self.address.ip == entry.address.ip;
            let ports = |a: &crate::topology::Address| (a.port, a.tls_port, a.bus_port);
            is_there && entry.store == self.record.store && ports(&entry.address) == ports(&self.address)
        });
        if !is_listed || shard != self.hosts.arrival.shard || self.is_gathering() {
            self.hosts.arrival = Arrival { shard, ..Arrival::default() };
        }
        if self.hosts.arrival.is_complete {
            return;
        }
        if is_listed && self.is_known_to_voters() {
            self.hosts.arrival.listed.get_or_insert((topo.order(), now.mono));
        }
        self.hosts.arrival.is_complete = !self.is_gathering() && self.open_step(now.mono).is_none();
        if now.mono >= self.hosts.arrival.next_pings {
            let rounds = topo.members.len().div_ceil(MEMBERS_PER_ROUND) as u32;
            self.hosts.arrival.next_pings =
                now.mono + (self.times.leader_period * rounds).min(self.times.wait / 3);
            self.uninformed().for_each(|node| self.ping(node, 0, out));
        }
    }

    /// Members that may live, and have not shown that they know this process and its address.
    fn uninformed(&self) -> impl Iterator<Item = NodeId> {
        let order = self.hosts.arrival.listed.map(|(order, _)| order);
        let living = self.others().filter(|node| self.membership.health(*node) != Health::Failed);
        living.filter(move |node| !self.knows_us(*node) || self.spread.shown_by(*node) < order)
    }

    fn open_step(&self, now: Mono) -> Option<String> {
        let topo = &self.record.topology;
        if !self.is_known_to_voters() {
            return Some("This node waits for an answer from most of the voters".into());
        }
        let Some((_, since)) = self.hosts.arrival.listed else {
            return Some("The voters have yet to decide this node's new address".into());
        };
        let is_behind = self.others().any(|node| self.spread.shown_by(node) > Some(topo.order()));
        if is_behind || self.is_voter() && self.vote.following.is_none() {
            return Some("This node has yet to catch up with the voters".into());
        }
        let votes = |voter: &&Voter| {
            self.membership.is_online(voter.node)
                && topo.member(voter.node).is_some_and(|member| member.store == voter.store)
        };
        let (living, all) = (topo.voters.iter().filter(votes).count(), topo.voters.len());
        if all >= 3 && living <= topo.majority() {
            return Some(format!("Only {living} of {all} voters answer, so no other may stop"));
        }
        // The rest takes seconds unless something else is wrong, which must not hold up a rollout for ever.
        if now >= since + self.times.request_deadline * 4 {
            return None;
        }
        if let Some(node) = self.uninformed().next() {
            return Some(format!("{} has yet to learn this node's address", topo.place_of(node)));
        }
        if self.are_voters_due() {
            return Some("The cluster has yet to choose its voters".into());
        }
        self.is_role_due().then(|| "This node is about to take the place of a missing one".into())
    }

    /// There could be three voters and are not, or one of them will never vote again.
    fn are_voters_due(&self) -> bool {
        let topo = &self.record.topology;
        let able = topo.members.iter().filter(|m| self.membership.is_online(m.id) && !topo.is_guest(m.id));
        let is_void = !self.is_voter() && topo.has_voter_node(self.record.node);
        let is_replaced =
            topo.replaced().any(|node| topo.has_voter_node(node) && !self.membership.is_online(node));
        let are_few = topo.voters.len() < 3 && able.count() >= 3;
        is_replaced || (is_void || are_few) && topo.setting("cluster-voters-fixed") != Some("yes")
    }
}
