//! Leading: heartbeats, masks, and what is proposed next.
//!
//! Order of proposals: what phase 1 found (A3), failovers, those by V4, requests, a no-op for a dangling vote (A10), upkeep.

use super::Role;
use super::failover::Collecting;
use super::waits::Waiting;
use crate::admin::{Change, Context, Held, Outcome, Refusal, Request, apply};
use crate::care::Care;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::topology::{Ballot, Delta, Primary, Topology, Voter};
use crate::wire::Message;
use proto::{Epoch, Mono, NodeId, Now, ShardId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Leader {
    pub ballot: Ballot,
    /// Who promised this ballot, by (node, store) (A6).
    pub promised: BTreeSet<Voter>,
    pub proposal: Option<Proposal>,
    pub queue: VecDeque<Pending>,
    /// Requests that wait for a primary's word, and how many have.
    pub held: Vec<Held>,
    pub next_word: u64,
    pub acks: BTreeMap<NodeId, Ack>,
    pub failovers: BTreeMap<ShardId, Collecting>,
    /// Since when a failover waits only for silent members (D20).
    pub candidate_since: BTreeMap<ShardId, Mono>,
    /// FAILOVER FORCE and TAKEOVER, and hand-overs that are not decided yet.
    pub preferred: BTreeMap<ShardId, Preference>,
    /// Answers already given, by (asker, its life, its number), so that a repeated request is not carried out twice.
    pub answered: VecDeque<((Primary, u64), Result<(Outcome, Epoch), Refusal>)>,
    pub began: Mono,
    /// When the latest version was decided, or this node began to lead.
    pub version_changed: Mono,
    pub next_heartbeat: Mono,
    pub next_upkeep: Mono,
    pub members_changed: Mono,
    pub members_count: usize,
    /// Since when every voter promises for less than was decided (W15).
    pub shorter_since: Option<Mono>,
    /// Shards whose replicas have all been lost, and since when.
    pub orphans: BTreeMap<ShardId, Mono>,
    /// Shards that no node may serve.
    pub waits: BTreeMap<ShardId, Waiting>,
    /// When all nodes are told of them next.
    pub next_tell: Mono,
    pub care: Care,
    /// Something has happened that may allow a proposal.
    pub is_stirred: bool,
}

/// A candidate that an operator has named.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Preference {
    pub node: NodeId,
    pub until: Mono,
    /// Whatever its copy lacks.
    pub is_takeover: bool,
}

#[derive(Debug)]
pub(crate) struct Proposal {
    pub value: Arc<Topology>,
    pub delta: Delta,
    pub acks: BTreeSet<Voter>,
    pub waits: BTreeMap<NodeId, Mono>,
    pub resend_at: Mono,
    pub pending: Vec<Pending>,
}

/// A request in a leader's hands.
#[derive(Debug)]
pub(crate) struct Pending {
    pub from: Primary,
    pub id: u64,
    pub is_retry: bool,
    pub request: Request,
    pub outcome: Outcome,
    /// The process that has answered since the request came (D21, D22).
    pub word_of: Option<Primary>,
}

#[derive(Debug)]
pub(crate) struct Ack {
    pub at: Mono,
    /// Free mask at our version, if the last one was.
    pub free: Option<Vec<u64>>,
    pub dangling: bool,
    /// How long it would promise, if it says (W15).
    pub wait_us: Option<u64>,
}

/// Requests that wait at a leader. Choice: far above what operators and primaries of a big cluster send at once.
pub(crate) const QUEUE_MAX: usize = 1024;
const ANSWERED_MAX: usize = 1024;

impl Leader {
    /// `settled`: when it may begin to care for nodes that are ill (V5).
    pub fn new(ballot: Ballot, promised: BTreeSet<Voter>, now: Mono, settled: Mono) -> Leader {
        Leader {
            ballot,
            promised,
            proposal: None,
            queue: VecDeque::new(),
            held: Vec::new(),
            next_word: 0,
            acks: BTreeMap::new(),
            failovers: BTreeMap::new(),
            candidate_since: BTreeMap::new(),
            preferred: BTreeMap::new(),
            answered: VecDeque::new(),
            began: now,
            version_changed: now,
            next_heartbeat: now,
            next_upkeep: now,
            members_changed: now,
            members_count: 0,
            shorter_since: None,
            orphans: BTreeMap::new(),
            waits: BTreeMap::new(),
            next_tell: now,
            care: Care::new(settled),
            is_stirred: true,
        }
    }

    pub fn next_deadline(&self) -> Mono {
        let proposal = self.proposal.as_ref().map(|p| p.resend_at);
        let collecting = self.failovers.values().map(|c| c.deadline).min();
        [Some(self.next_heartbeat), Some(self.next_upkeep), proposal, collecting]
            .into_iter()
            .flatten()
            .min()
            .unwrap()
    }

    pub fn remember_answer(&mut self, key: (Primary, u64), result: Result<(Outcome, Epoch), Refusal>) {
        if self.answered.len() >= ANSWERED_MAX {
            self.answered.pop_front();
        }
        self.answered.push_back((key, result));
    }
}

impl Core {
    pub(crate) fn tick_role(&mut self, now: Now, out: &mut Vec<Effect>) {
        match &self.role {
            Role::Leader(_) => self.tick_leader(now, out),
            _ if now.mono >= self.election_at => self.stand(now, out),
            _ => {}
        }
    }

    fn tick_leader(&mut self, now: Now, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let topo = self.record.topology.clone();
        if now.mono >= leader.next_heartbeat {
            // A9: a leader that a majority does not answer does not lead.
            let fresh = |node: NodeId| {
                node == self.record.node
                    || leader.acks.get(&node).is_some_and(|a| now.mono < a.at + self.times.election)
            };
            let answering = topo.voters.iter().filter(|v| fresh(v.node)).count();
            if answering < topo.majority() && now.mono >= leader.began + self.times.election {
                self.marks.hit(Mark::A9StepDown);
                self.step_down(now);
                return;
            }
            self.send_heartbeats(now, out);
            self.tell_waits(now, out);
        }
        self.pump(now, out);
    }

    pub(crate) fn send_heartbeats(&mut self, now: Now, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        leader.next_heartbeat = now.mono + self.times.leader_period;
        let ballot = leader.ballot;
        self.vote.leader_heard = now.mono;
        for voter in self.record.topology.voters.clone() {
            if voter.node != self.record.node {
                self.send(voter.node, Message::LeadHb { ballot }, out);
            }
        }
    }

    /// Notes who leads, as far as a ballot proves it.
    pub(crate) fn follow(&mut self, now: Now, ballot: Ballot, from: NodeId) {
        if ballot < self.record.promised || ballot.node != from {
            return;
        }
        let is_own = from == self.record.node;
        if !is_own && !matches!(self.role, Role::Follower) {
            self.step_down(now);
        }
        if self.vote.following != Some((ballot, from)) {
            self.vote.following = Some((ballot, from));
            self.vote.mask_dirty = true;
            self.vote.mask.clear();
        }
        self.membership.leader = self.membership.leader.max(self.vote.following);
        self.vote.leader_heard = now.mono;
        if !is_own {
            self.restart_election_timer(now);
        }
    }

    pub(crate) fn on_lead_hb(&mut self, now: Now, from: NodeId, ballot: Ballot, out: &mut Vec<Effect>) {
        if !self.is_voter() {
            return;
        }
        if ballot < self.record.promised {
            self.send(from, Message::Nack { promised: self.record.promised }, out);
            return;
        }
        self.follow(now, ballot, from);
        self.refresh_mask(now);
        self.send_lead_ack(out);
    }

    pub(crate) fn send_lead_ack(&mut self, out: &mut Vec<Effect>) {
        let Some((ballot, leader)) = self.vote.following else { return };
        if leader == self.record.node {
            return;
        }
        self.relay_confirmed(leader, out);
        // A10: a vote for a value that its proposer may have abandoned.
        let dangling = self.record.accepted.as_ref().is_some_and(|(b, _)| *b < ballot);
        let wait_us = Some(self.times.wait.as_micros() as u64);
        self.send(leader, Message::LeadAck { ballot, free: self.vote.mask.clone(), dangling, wait_us }, out);
    }

    pub(crate) fn on_lead_ack(&mut self, now: Now, from: Voter, ballot: Ballot, ack: Ack) {
        let is_voter = self.record.topology.voters.contains(&from);
        let Role::Leader(leader) = &mut self.role else { return };
        if !is_voter || leader.ballot != ballot {
            return;
        }
        // A mask that has changed may free a voter that had to wait.
        if let Some(proposal) = &mut leader.proposal
            && proposal.waits.remove(&from.node).is_some()
        {
            proposal.resend_at = now.mono;
        }
        leader.acks.insert(from.node, ack);
        leader.is_stirred = true;
    }

    /// Proposes the next thing, if nothing is in progress.
    pub(crate) fn pump(&mut self, now: Now, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        if let Some(proposal) = &mut leader.proposal {
            if now.mono >= proposal.resend_at {
                proposal.resend_at = now.mono + self.times.leader_period;
                self.send_accepts(out);
            }
            return;
        }
        let is_due = leader.is_stirred
            || !leader.queue.is_empty()
            || now.mono >= leader.next_upkeep
            || leader.failovers.values().any(|c| now.mono >= c.deadline);
        if !is_due {
            return;
        }
        leader.is_stirred = false;
        let is_proposed = self.propose_failovers(now, out)
            || self.propose_replacement(now, out)
            || self.propose_request(now, out)
            || self.propose_noop(now, out)
            || self.propose_vote_hand_over(now, out);
        if is_proposed {
            return;
        }
        self.propose_upkeep(now, out);
    }

    /// Proposes the next request. Those that form a cluster are decided together, since each node takes up each version.
    fn propose_request(&mut self, now: Now, out: &mut Vec<Effect>) -> bool {
        let topo = self.record.topology.clone();
        let (mut next, mut batch) = (topo.clone(), Vec::new());
        while let Role::Leader(leader) = &mut self.role
            && let Some(first) = leader.queue.front()
        {
            let is_forming = is_forming(&topo, &first.request) && is_forming(&next, &first.request);
            if !is_forming && !batch.is_empty() {
                break;
            }
            let (ballot, pending) = (leader.ballot, leader.queue.pop_front().expect("just seen"));
            if self.is_beyond_guest(&pending) {
                self.refuse_pending(pending, Refusal::Guest, out);
                continue;
            }
            if self.is_outdated_removal(&pending) {
                self.refuse_pending(pending, Refusal::Changed, out);
                continue;
            }
            let Some(mut pending) = self.hold(pending, out) else { continue };
            match self.judge_request(now, ballot, &next, &pending) {
                Ok(Change::Next(value, outcome)) => {
                    if matches!(pending.request, Request::Forget { .. } | Request::Replicate { .. }) {
                        self.ask_to_step_aside(&next, &value, out);
                    }
                    (next, pending.outcome) = (Arc::new(*value), outcome);
                    batch.push(pending);
                    if !is_forming {
                        break;
                    }
                }
                // No answer may rest on a version that is not decided yet.
                _ if !batch.is_empty() => {
                    if let Role::Leader(leader) = &mut self.role {
                        leader.queue.push_front(pending);
                    }
                    break;
                }
                Ok(Change::Nothing(outcome)) => {
                    self.note_preference(now, &pending.request);
                    pending.outcome = outcome;
                    self.answer_pending(pending, topo.ver, out);
                }
                Err(refusal) => self.refuse_pending(pending, refusal, out),
            }
        }
        let is_proposed = !batch.is_empty();
        if is_proposed {
            self.propose(now, next, batch, out);
        }
        is_proposed
    }

    fn judge_request(
        &self,
        now: Now,
        ballot: Ballot,
        topo: &Topology,
        pending: &Pending,
    ) -> Result<Change, Refusal> {
        let ctx = Context {
            ballot,
            is_retry: pending.is_retry,
            promises: &self.promises,
            pool: &self.voter_pool(now),
            membership: Some(&self.membership),
            lost: &self.lost_shards(now),
            // A node that joins in this version was not heard yet.
            speaks_3: self.all_speak_3() == Some(true)
                && topo.members.len() == self.record.topology.members.len(),
            is_placement_strict: self.config.is_placement_strict,
            mutation: self.config.mutation,
        };
        let mut change = apply(topo, &pending.request, &ctx)?;
        if let Change::Next(value, _) = &mut change {
            self.note_guests(topo, value, pending)?;
            value.forget_care();
        }
        Ok(change)
    }

    /// Whether all members read wire version 3. `None`: some were not heard yet, and no other is known not to.
    fn all_speak_3(&self) -> Option<bool> {
        let others = self.record.topology.members.iter().filter(|m| m.id != self.record.node);
        let spoken: Vec<Option<u8>> = others.map(|m| self.spread.spoken_by(m.id)).collect();
        let is_old = spoken.iter().flatten().any(|version| *version < 3);
        if is_old { Some(false) } else { (!spoken.contains(&None)).then_some(true) }
    }

    /// A member is known to be of a release before version 3.
    pub(crate) fn has_old_members(&self) -> bool {
        self.all_speak_3() == Some(false)
    }

    /// A forgotten primary without slots gives its lease back, so that no node waits for it.
    pub(crate) fn ask_to_step_aside(&self, topo: &Topology, next: &Topology, out: &mut Vec<Effect>) {
        for shard in topo.replaced_by(next) {
            self.send(shard.primary.node, Message::StepAside { tenure: shard.epoch }, out);
        }
    }

    pub(crate) fn note_preference(&mut self, now: Now, request: &Request) {
        let until = now.mono + self.times.wait * 2;
        let (shard, node, is_takeover) = match request {
            Request::Prefer { shard, to } => (*shard, *to, false),
            Request::TakeOver { shard, to } => (*shard, *to, true),
            // Its primary has given the lease back, so an ordinary failover may come first.
            Request::HandOver { shard, epoch, to, .. }
                if self.record.topology.shard(*shard).is_some_and(|s| s.epoch == *epoch) =>
            {
                (*shard, *to, false)
            }
            _ => return,
        };
        if let Role::Leader(leader) = &mut self.role {
            leader.preferred.insert(shard, Preference { node, until, is_takeover });
            // Who was refused is looked at again.
            leader.is_stirred = true;
        }
    }

    /// A10
    fn propose_noop(&mut self, now: Now, out: &mut Vec<Effect>) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let ballot = leader.ballot;
        let own = self.record.accepted.as_ref().is_some_and(|(b, _)| *b < ballot);
        if !own && !leader.acks.values().any(|a| a.dangling && a.free.is_some()) {
            return false;
        }
        self.marks.hit(Mark::A10Noop);
        let value = crate::admin::successor(&self.record.topology, ballot);
        self.propose(now, Arc::new(value), Vec::new(), out);
        true
    }

    pub(crate) fn answer_pending(&mut self, pending: Pending, ver: Epoch, out: &mut Vec<Effect>) {
        self.close_pending(pending.from, pending.id, Ok((pending.outcome, ver)), out);
    }
    pub(crate) fn refuse_pending(&mut self, pending: Pending, refusal: Refusal, out: &mut Vec<Effect>) {
        self.close_pending(pending.from, pending.id, Err(refusal), out);
    }
    fn close_pending(
        &mut self,
        from: Primary,
        id: u64,
        result: Result<(Outcome, Epoch), Refusal>,
        out: &mut Vec<Effect>,
    ) {
        if let Role::Leader(leader) = &mut self.role {
            leader.remember_answer((from, id), result.clone());
        }
        self.send(from.node, Message::Answer { id, result }, out);
    }
}

/// Whether a request adds a node, notes its address, or gives it its first role. None of these takes a copy or a vote away.
fn is_forming(topo: &Topology, request: &Request) -> bool {
    match request {
        Request::Join(_) | Request::Member(_) => true,
        Request::Replicate { node, .. } => {
            topo.shard_of(*node).is_some_and(|shard| !topo.has_slots(shard.id))
        }
        _ => false,
    }
}
