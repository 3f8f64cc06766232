//! Keeping the voter set odd, alive and spread over zones and hosts. Chapter 6.
//!
//! Invariant: never in the version before a failover: a change of voters costs E without one (W3).

use super::Role;
use super::failover::is_freed;
use crate::admin::{successor, with_voters};
use crate::core::Core;
use crate::effect::Effect;
use crate::topology::{Ballot, Member, PROMISE_SETTING, Topology, Voter};
use proto::{NodeId, Now};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Voters that a cluster of so many living nodes should have.
fn target(nodes: usize) -> usize {
    match nodes {
        // With two voters the death of either stops both; one voter is the lesser evil.
        0..=2 => 1,
        3..=4 => 3,
        5..=49 => 5,
        50..=499 => 7,
        _ => 9,
    }
}

impl Core {
    /// Members that vote only where no others can: they rest, or are in another region (P6).
    pub(crate) fn should_not_vote(&self, now: Now, topo: &Topology) -> Vec<NodeId> {
        let resting = topo.resting();
        if self.config.is_across_regions {
            return resting;
        }
        let may_vote =
            |id: NodeId| !self.is_long_dead(now, id) && !resting.contains(&id) && !topo.is_guest(id);
        let far = topo.too_far_to_vote(may_vote);
        resting.into_iter().chain(far).collect()
    }

    fn is_long_dead(&self, now: Now, node: NodeId) -> bool {
        self.membership.failed_since(node).is_some_and(|at| now.mono >= at + self.times.voter_dead)
    }

    /// Nodes that could begin to vote now: they answer, with the store the topology knows, at our version.
    pub(crate) fn voter_pool(&self, now: Now) -> Vec<Voter> {
        let topo = &self.record.topology;
        self.next_voters(now, &topo.voters, |node| self.spread.shown_by(node) == Some(topo.order()))
    }

    /// Members that are no voters, answer and are fit, in the order in which they should join `voters`.
    pub(super) fn next_voters(
        &self,
        now: Now,
        voters: &[Voter],
        is_fit: impl Fn(NodeId) -> bool,
    ) -> Vec<Voter> {
        let topo = &self.record.topology;
        let unwanted = self.should_not_vote(now, topo);
        // Voters in a zone, and on a host of it.
        let (mut zones, mut hosts) = (BTreeMap::<&str, usize>::new(), BTreeMap::<(&str, &str), usize>::new());
        let host = |node: NodeId| {
            topo.member(node).map(|m| (m.address.zone.as_str(), m.address.ip.as_str())).unwrap_or_default()
        };
        for voter in voters {
            *zones.entry(host(voter.node).0).or_default() += 1;
            *hosts.entry(host(voter.node)).or_default() += 1;
        }
        let is_ready = |id: NodeId, store| {
            id == self.record.node
                || (self.membership.is_online(id)
                    && self.promises.seen(id).is_some_and(|(s, _)| s == store)
                    && is_fit(id))
        };
        let mut pool: Vec<Voter> = topo
            .members
            .iter()
            .filter(|m| !topo.is_voter(m.id, m.store) && !topo.is_guest(m.id) && is_ready(m.id, m.store))
            .filter(|m| !unwanted.contains(&m.id) && !self.is_ending(m.id))
            .map(|m| Voter { node: m.id, store: m.store })
            .collect();
        // Zones without a voter first, then hosts, and none twice before each has had its turn (P2).
        let mut spread = Vec::new();
        while !pool.is_empty() {
            let voters_beside = |v: &Voter| {
                let host = host(v.node);
                (zones.get(host.0).copied().unwrap_or(0), hosts.get(&host).copied().unwrap_or(0))
            };
            let least = pool.iter().map(voters_beside).min();
            let at = pool.iter().position(|v| Some(voters_beside(v)) == least);
            let voter = pool.remove(at.expect("the least is there"));
            *zones.entry(host(voter.node).0).or_default() += 1;
            *hosts.entry(host(voter.node)).or_default() += 1;
            spread.push(voter);
            if spread.len() >= proto::limits::VOTERS_MAX {
                break;
            }
        }
        spread
    }

    pub(crate) fn propose_upkeep(&mut self, now: Now, out: &mut Vec<Effect>) {
        let topo = self.record.topology.clone();
        let period = self.times.upkeep_period;
        let Role::Leader(leader) = &mut self.role else { return };
        if now.mono < leader.next_upkeep {
            return;
        }
        leader.next_upkeep = now.mono + period;
        let ballot = leader.ballot;
        if leader.members_count != topo.members.len() {
            (leader.members_count, leader.members_changed) = (topo.members.len(), now.mono);
        }
        if self.leave_out_news(now, &topo, ballot, out) || self.make_guests_members(now, &topo, ballot, out) {
            return;
        }
        // G2: nodes that gather keep their one voter.
        if self.give_roles(now, &topo, ballot, out) || self.is_gathering() {
            return;
        }
        self.migrate_replica(now, &topo, out);
        let Role::Leader(leader) = &mut self.role else { return };
        let is_settled = now.mono >= leader.members_changed + period;
        // No failover is to come in a shard of which no member is left.
        let lost = self.lost_shards(now);
        let is_calm = topo.shards.iter().enumerate().all(|(at, shard)| {
            !is_freed(&self.vote.mask, at) && self.membership.is_online(shard.primary.node)
                || lost.contains(&shard.id)
        });
        let is_fixed = topo.setting("cluster-voters-fixed") == Some("yes");
        if !is_settled || !is_calm || topo.seal.is_some() {
            return;
        }
        let has_proposed = !is_fixed && self.keep_voters(now, &topo, ballot, out);
        if !has_proposed && !lost.iter().any(|shard| topo.has_slots(*shard)) {
            self.take_care(now, &topo, out);
        }
    }

    /// True: a change was proposed.
    fn keep_voters(&mut self, now: Now, topo: &Topology, ballot: Ballot, out: &mut Vec<Effect>) -> bool {
        let wanted = self.wanted_voters(topo, now);
        let alive = wanted.iter().filter(|v| self.membership.is_online(v.node)).count();
        if wanted != topo.voters && wanted.len() % 2 == 1 && alive > wanted.len() / 2 {
            let next = with_voters(successor(topo, ballot), wanted);
            self.propose(now, Arc::new(next), Vec::new(), out);
            true
        } else if let Some(ms) = self.shorter_promise(now, topo) {
            let mut next = successor(topo, ballot);
            next.set(PROMISE_SETTING, Some(ms.to_string()));
            self.propose(now, Arc::new(next), Vec::new(), out);
            true
        } else {
            false
        }
    }

    /// A member of an earlier release has come back: what it has no words for is taken out, so that it can follow.
    fn leave_out_news(&mut self, now: Now, topo: &Topology, ballot: Ballot, out: &mut Vec<Effect>) -> bool {
        let is_plain = topo.members.iter().all(Member::is_plain);
        if is_plain || !self.has_old_members() {
            return false;
        }
        let mut next = successor(topo, ballot);
        next.members = topo.members.iter().map(Member::plain).collect();
        self.propose(now, Arc::new(next), Vec::new(), out);
        true
    }

    /// W15: what to decide once every voter has promised for less than was decided, for as long as a promise may run.
    fn shorter_promise(&mut self, now: Now, topo: &Topology) -> Option<u64> {
        let bound = topo.longest_promise()?;
        let own = Some(self.times.wait.as_micros() as u64);
        let Role::Leader(leader) = &mut self.role else { return None };
        let others = topo.voters.iter().filter(|v| v.node != self.record.node);
        let waits = others.map(|v| leader.acks.get(&v.node).and_then(|ack| ack.wait_us));
        let longest_us = waits.chain([own]).collect::<Option<Vec<u64>>>()?.into_iter().max()?;
        let ms = longest_us.div_ceil(1000);
        if u128::from(ms) >= bound.as_millis() {
            leader.shorter_since = None;
            return None;
        }
        let since = *leader.shorter_since.get_or_insert(now.mono);
        (now.mono >= since + bound + bound / 10).then_some(ms)
    }

    fn wanted_voters(&self, topo: &Topology, now: Now) -> Vec<Voter> {
        let is_long_dead = |node: NodeId| self.is_long_dead(now, node);
        let living = topo.members.iter().filter(|m| !is_long_dead(m.id) && !topo.is_guest(m.id));
        let unwanted = self.should_not_vote(now, topo);
        let wished = living.clone().filter(|m| !unwanted.contains(&m.id)).count();
        // Three where there can be three, even if one of them rests.
        let target = target(wished).max(target(living.count()).min(3));
        let is_kept =
            |v: &Voter| topo.member(v.node).is_some_and(|m| m.store == v.store) && !is_long_dead(v.node);
        let mut wanted: Vec<Voter> = topo.voters.iter().copied().filter(is_kept).collect();
        while wanted.len() > target {
            // Who does not answer goes first; never the leader itself.
            let at = wanted
                .iter()
                .position(|v| !self.membership.is_online(v.node))
                .or_else(|| {
                    wanted.iter().position(|v| v.node != self.record.node && unwanted.contains(&v.node))
                })
                .or_else(|| wanted.iter().rposition(|v| v.node != self.record.node));
            wanted.remove(at.expect("more than one voter"));
        }
        let room = target - wanted.len();
        if room == 0 && !self.leave_unwanted(now, &unwanted, &mut wanted) {
            self.leave_crowded_zone(now, topo, &mut wanted);
        }
        wanted.extend(self.voter_pool(now).into_iter().take(room));
        wanted.sort();
        wanted
    }

    /// One voter moves at a time.
    fn leave_unwanted(&self, now: Now, unwanted: &[NodeId], wanted: &mut [Voter]) -> bool {
        let at = wanted.iter().position(|v| unwanted.contains(&v.node) && v.node != self.record.node);
        let Some((at, next)) = at.zip(self.voter_pool(now).first().copied()) else { return false };
        wanted[at] = next;
        true
    }

    /// P2: no zone has a majority of the voters if another can take one without having it then. One voter moves at a time.
    fn leave_crowded_zone(&self, now: Now, topo: &Topology, wanted: &mut [Voter]) {
        let zone = |node: NodeId| topo.zone_of(node);
        let (count, most) = (|z: &str| wanted.iter().filter(|v| zone(v.node) == z).count(), wanted.len() / 2);
        let is_crowded = |v: &Voter| !zone(v.node).is_empty() && count(zone(v.node)) > most;
        let Some(at) = wanted.iter().rposition(|v| is_crowded(v) && v.node != self.record.node) else {
            return;
        };
        let has_room = |v: &Voter| !zone(v.node).is_empty() && count(zone(v.node)) < most;
        if let Some(next) = self.voter_pool(now).into_iter().find(has_room) {
            wanted[at] = next;
        }
    }
}
