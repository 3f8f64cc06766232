//! Phase 1: standing for leadership. Chapter 4.1.

use super::{Leader, Role};
use crate::admin::{Outcome, Refusal};
use crate::config::Mutation;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::topology::{Ballot, Delta, Topology, Voter};
use crate::wire::Message;
use proto::{Mono, NodeId, Now};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Candidate {
    pub ballot: Ballot,
    /// Others still follow it, for all that it knows.
    pub has_led: bool,
    /// A4: by (node, store).
    pub promises: BTreeMap<Voter, Option<(Ballot, Arc<Topology>)>>,
}

impl Core {
    pub(crate) fn restart_election_timer(&mut self, now: Now) {
        let base = self.times.election.as_micros() as u64;
        // A9: random in [1, 2] times the base, so that two candidates seldom meet twice.
        let wait = std::time::Duration::from_micros(self.rng.between(base, 2 * base));
        self.election_at = now.mono + wait;
    }

    pub(crate) fn stand(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.stand_as(now, matches!(self.role, Role::Leader(_)), out);
    }

    fn stand_as(&mut self, now: Now, has_led: bool, out: &mut Vec<Effect>) {
        self.restart_election_timer(now);
        if !self.is_voter() {
            return;
        }
        let round = self.record.promised.round.max(self.round_seen) + 1;
        let ballot = Ballot { round, node: self.record.node };
        self.role = Role::Candidate(Candidate { ballot, has_led, promises: BTreeMap::new() });
        self.vote.following = None;
        for voter in self.record.topology.voters.clone() {
            if voter.node != self.record.node {
                self.send(voter.node, Message::Prepare { ballot }, out);
            }
        }
        if self.votes_needed() == 1 {
            self.send(self.record.node, Message::Prepare { ballot }, out);
        }
    }

    pub(crate) fn on_prepare(&mut self, now: Now, from: Voter, ballot: Ballot, out: &mut Vec<Effect>) {
        // A7, A8: only a voter of my version, with its own store; A5: at my version (seen to by the caller).
        if !self.is_voter() || !self.record.topology.is_voter(from.node, from.store) {
            return;
        }
        let leads = self.vote.following.is_some_and(|(_, leader)| leader != from.node);
        if leads && now.mono < self.vote.leader_heard + self.times.election / 3 {
            // A9: sticky.
            self.marks.hit(Mark::A9Sticky);
            return;
        }
        // A1
        if ballot < self.record.promised && !self.mutated(Mutation::A1) {
            self.send(from.node, Message::Nack { promised: self.record.promised }, out);
            return;
        }
        if ballot > self.record.promised || self.mutated(Mutation::A1) {
            self.record.promised = ballot;
            // A2: durable before it is said.
            self.persist_vote(out);
        }
        if from.node != self.record.node {
            self.restart_election_timer(now);
        }
        let topo = &self.record.topology;
        let accepted =
            self.record.accepted.as_ref().map(|(b, value)| (*b, Delta::between(topo, self.hash, value)));
        self.send(from.node, Message::Promise { ballot, accepted }, out);
    }

    pub(crate) fn on_promise(
        &mut self,
        now: Now,
        from: Voter,
        ballot: Ballot,
        accepted: Option<(Ballot, Delta)>,
        out: &mut Vec<Effect>,
    ) {
        if !self.record.topology.voters.contains(&from) {
            return;
        }
        let accepted = match accepted {
            None => None,
            Some((b, delta)) => match delta.apply(&self.record.topology, self.hash) {
                Some(value) => Some((b, Arc::new(value))),
                None => return,
            },
        };
        let (needed, me) = (self.votes_needed(), self.record.node);
        match &mut self.role {
            Role::Leader(leader) if leader.ballot == ballot => {
                leader.promised.insert(from);
            }
            Role::Candidate(candidate) if candidate.ballot == ballot => {
                candidate.promises.insert(from, accepted);
                let count = candidate.promises.len();
                let has_own = candidate.promises.keys().any(|voter| voter.node == me);
                if count >= needed && has_own {
                    self.lead(now, out);
                } else if count + 1 >= needed && !has_own {
                    // A16: a candidate promises last. One that others refuse, because they hear a leader, could not follow that leader any
                    // more. It never leads without: only its own promise keeps it from using a ballot twice.
                    self.send(me, Message::Prepare { ballot }, out);
                }
            }
            _ => {}
        }
    }

    fn lead(&mut self, now: Now, out: &mut Vec<Effect>) {
        let Role::Candidate(candidate) = std::mem::replace(&mut self.role, Role::Follower) else { return };
        let promised = candidate.promises.keys().copied().collect();
        let leader = Leader::new(candidate.ballot, promised, now.mono, now.mono + self.times.care_settle);
        self.role = Role::Leader(Box::new(leader));
        self.vote.following = Some((candidate.ballot, self.record.node));
        self.membership.leader = self.membership.leader.max(self.vote.following);
        // A3: the highest accepted value may be decided already; it is repeated unchanged.
        let highest = candidate.promises.into_values().flatten().max_by_key(|(ballot, _)| *ballot);
        if let Some((_, value)) = highest
            && !self.mutated(Mutation::A3)
        {
            self.marks.hit(Mark::A3Repeat);
            self.propose(now, value, Vec::new(), out);
        }
        self.send_heartbeats(now, out);
    }

    /// A17: a leader that ends names its successor, in the words for having promised it a higher ballot. Earlier releases pass that over.
    pub(crate) fn on_resign(&mut self, now: Now, token: u64, out: &mut Vec<Effect>) {
        let others = self
            .record
            .topology
            .voters
            .iter()
            .map(|voter| voter.node)
            .filter(|node| *node != self.record.node);
        let mut others: Vec<NodeId> = others.filter(|node| self.membership.is_online(*node)).collect();
        let (Role::Leader(leader), false) = (&self.role, others.is_empty()) else {
            return out.push(Effect::Answer { token, result: Err(Refusal::Changed) });
        };
        // The one that has answered last is told last, so that the others do not stick to this leader when it stands.
        others.sort_by_key(|node| (!self.is_ending(*node), leader.acks.get(node).map(|ack| ack.at)));
        let promised = Ballot { round: leader.ballot.round + 1, node: others[others.len() - 1] };
        self.step_down(now);
        others.into_iter().for_each(|node| self.send(node, Message::Nack { promised }, out));
        out.push(Effect::Answer { token, result: Ok(Outcome::Done) });
    }

    pub(crate) fn on_nack(&mut self, now: Now, from: NodeId, promised: Ballot, out: &mut Vec<Effect>) {
        self.round_seen = self.round_seen.max(promised.round);
        let (mine, has_led) = match &self.role {
            Role::Follower => {
                let has_resigned = |(ballot, leader): &mut (Ballot, NodeId)| {
                    *leader == from && *ballot < promised && promised.node != from
                };
                if self.vote.following.take_if(has_resigned).is_some() && promised.node == self.record.node {
                    self.stand(now, out);
                }
                return;
            }
            Role::Candidate(candidate) => (candidate.ballot, candidate.has_led),
            Role::Leader(leader) => (leader.ballot, true),
        };
        if promised <= mine {
            return;
        }
        self.step_down(now);
        if has_led {
            // A16: voters that did not hear this leader have promised each other. If the rest follows another one by now, it refuses.
            self.stand_as(now, has_led, out);
        }
    }

    /// Back to following. Requests die with leadership (A11); those who asked will ask again.
    pub(crate) fn step_down(&mut self, now: Now) {
        self.role = Role::Follower;
        if self.vote.following.is_some_and(|(_, leader)| leader == self.record.node) {
            self.vote.following = None;
        }
        self.restart_election_timer(now);
    }

    /// A2: a vote is durable before it is said.
    pub(crate) fn persist_vote(&mut self, out: &mut Vec<Effect>) {
        if !self.mutated(Mutation::A2) {
            self.persist(out);
        }
    }

    pub(crate) fn role_deadline(&self) -> Mono {
        match &self.role {
            Role::Leader(leader) => leader.next_deadline(),
            _ if self.is_voter() => self.election_at,
            _ => Mono(u64::MAX),
        }
    }
}
