//! CLUSTER FAILOVER in its three modes, and the hand-over of a process that ends.

use super::submit::HandOverWait;
use super::{FailoverMode, Outcome, Refusal, Request};
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::quorum::{Draining, Role};
use crate::topology::{Ballot, InSync, Member, Topology, Voter};
use crate::wire::Message;
use proto::{Epoch, Generation, NodeId, Now, ShardId};
use std::sync::Arc;

/// Voters of a new lineage. Choice: as upkeep would take for a small cluster; it corrects it later.
const TAKEOVER_VOTERS_MAX: usize = 5;

impl Core {
    pub(crate) fn on_failover(&mut self, now: Now, token: u64, mode: FailoverMode, out: &mut Vec<Effect>) {
        let topo = self.record.topology.clone();
        let me = self.record.node;
        // Without a majority a primary may go on with the nodes that it reaches, too.
        let is_alone = mode == FailoverMode::Takeover && !self.has_quorum();
        // So may a primary that has restarted, and waits for its replicas (D20).
        let has_restarted = mode == FailoverMode::Takeover && topo.tenure_of(self.me()).is_none();
        let shard = topo.shard_of(me).filter(|s| s.primary.node != me || is_alone || has_restarted);
        let Some(shard) = shard else {
            out.push(Effect::Answer { token, result: Err(Refusal::NotReplica) });
            return;
        };
        let (shard, to) = (shard.id, me);
        match mode {
            FailoverMode::Takeover if !self.has_quorum() && topo.is_guest(me) => {
                out.push(Effect::Answer { token, result: Err(Refusal::Guest) });
            }
            FailoverMode::Takeover if !self.has_quorum() => self.take_over(now, token, shard, out),
            FailoverMode::Takeover => self.on_decide(now, token, Request::TakeOver { shard, to }, out),
            FailoverMode::Force => self.on_decide(now, token, Request::Prefer { shard, to }, out),
            FailoverMode::Default => self.ask_to_hand_over(now, Some(token), shard, out),
        }
    }

    /// Answers when the replica has been asked, which then goes on as for CLUSTER FAILOVER.
    pub(crate) fn on_ask_for_heir(&mut self, token: u64, id: ShardId, out: &mut Vec<Effect>) {
        let topo = self.record.topology.clone();
        let found = topo.shard(id).and_then(|shard| Some((self.heir(shard, None)?, shard.epoch)));
        let result = match found {
            _ if self.draining.is_some() || self.submissions.hand_over.is_some() => Err(Refusal::Busy),
            None => Err(Refusal::NotCandidate),
            Some((heir, tenure)) => {
                self.send(heir, Message::StandIn { shard: id, tenure }, out);
                Ok(Outcome::Done)
            }
        };
        out.push(Effect::Answer { token, result });
    }

    /// `token`: of the client that waits, if there is one.
    pub(crate) fn ask_to_hand_over(
        &mut self,
        now: Now,
        token: Option<u64>,
        id: ShardId,
        out: &mut Vec<Effect>,
    ) {
        let topo = self.record.topology.clone();
        let shard = topo.shard(id).expect("the caller's own");
        let refusal = if !self.membership.is_online(shard.primary.node) {
            Some(Refusal::PrimaryDown)
        } else if self.submissions.hand_over.is_some() {
            Some(Refusal::Busy)
        } else {
            None
        };
        if let Some(refusal) = refusal {
            out.extend(token.map(|token| Effect::Answer { token, result: Err(refusal) }));
            return;
        }
        let deadline = now.mono + self.times.request_deadline;
        self.submissions.hand_over = Some(HandOverWait { token, shard: id, epoch: shard.epoch, deadline });
        self.submissions.asked_term = Some(shard.epoch);
        self.send(shard.primary.node, Message::HandOver { shard: id, tenure: shard.epoch }, out);
    }

    /// Whether the primary of a term that has ended has made way for this node, and is likely to follow it (D8).
    #[doc(hidden)]
    pub fn has_handed_over(&self, former: NodeId, term: Epoch) -> bool {
        self.submissions.asked_term == Some(term) && self.membership.is_online(former)
    }

    /// Whether the primary of a term without an in-sync set has said that this node has all its writes (C8).
    #[doc(hidden)]
    pub fn has_all_writes_of(&self, term: Epoch) -> bool {
        self.submissions.drained_term == Some(term)
    }

    /// At the primary: pause, let the replica catch up, stop, and have it promoted.
    pub(crate) fn on_hand_over(
        &mut self,
        now: Now,
        from: NodeId,
        id: ShardId,
        epoch: Epoch,
        out: &mut Vec<Effect>,
    ) {
        let topo = self.record.topology.clone();
        let is_mine = self.tenure.as_ref().is_some_and(|t| t.shard == id && t.epoch == epoch);
        let shard = topo.shard(id).filter(|s| is_mine && s.members.contains(&from));
        let reason = match shard {
            None => Some(Refusal::Changed),
            Some(_) if topo.is_guest(from) => Some(Refusal::Guest),
            Some(s) if s.strict && !s.in_sync.iter().any(|m| m.node == from) => Some(Refusal::NotInSync),
            Some(_) if self.draining.as_ref().is_some_and(|d| d.to == Some(from)) => return,
            Some(_) if self.draining.is_some() => Some(Refusal::Busy),
            Some(_) => None,
        };
        if let Some(reason) = reason {
            self.send(from, Message::HandOverRefused { shard: id, reason }, out);
            return;
        }
        self.begin_draining(now, Some(from), None, out);
    }

    fn begin_draining(&mut self, now: Now, to: Option<NodeId>, token: Option<u64>, out: &mut Vec<Effect>) {
        let deadline = now.mono + self.times.request_deadline;
        self.draining = Some(Draining { to, token, deadline, is_done: false });
        out.push(Effect::Drain { to });
    }

    pub(crate) fn on_drained(&mut self, now: Now, to: NodeId, generation: Generation, out: &mut Vec<Effect>) {
        let Some(tenure) = &self.tenure else { return };
        let (shard, epoch) = (tenure.shard, tenure.epoch);
        let Some(draining) = self.draining.as_mut().filter(|d| !d.is_done) else { return };
        draining.is_done = true;
        self.marks.hit(Mark::PlannedFailover);
        // W11: from here on this process does not serve in this term, whatever becomes of the request.
        self.release_tenure(out);
        if self.record.topology.shard(shard).is_some_and(|s| !s.strict || s.lossy) {
            self.send(to, Message::StepAside { tenure: epoch }, out);
        }
        self.submit_own(now, Request::HandOver { shard, epoch, to, generation }, out);
    }

    pub(crate) fn on_drain_failed(&mut self, out: &mut Vec<Effect>) {
        let Some(draining) = self.draining.take_if(|d| !d.is_done) else { return };
        let shard = self.tenure.as_ref().map(|t| t.shard).unwrap_or_default();
        if let Some(to) = draining.to {
            self.send(to, Message::HandOverRefused { shard, reason: Refusal::NotCaughtUp }, out);
        }
        if let Some(token) = draining.token {
            self.end_without_heir(token, out);
        }
    }

    /// The process ends anyway: the lease is given back, so that others need not wait for it (D23).
    pub(crate) fn end_without_heir(&mut self, token: u64, out: &mut Vec<Effect>) {
        self.release_tenure(out);
        out.push(Effect::Answer { token, result: Err(Refusal::NotCaughtUp) });
    }

    pub(crate) fn tick_draining(&mut self, now: Now, out: &mut Vec<Effect>) {
        if self.draining.as_ref().is_some_and(|d| !d.is_done && now.mono >= d.deadline) {
            self.on_drain_failed(out);
        }
        if self.draining.as_ref().is_some_and(|d| d.is_done && d.token.is_some()) && self.is_left_alone() {
            let token = self.draining.as_mut().and_then(|d| d.token.take());
            out.extend(token.map(|token| Effect::Answer { token, result: Err(Refusal::Changed) }));
        }
    }

    /// All replicas end as well, or most voters: no hand-over will be decided.
    fn is_left_alone(&self) -> bool {
        let (topo, me) = (&self.record.topology, self.record.node);
        let has_heir =
            topo.shard_of(me).is_some_and(|s| s.members.iter().any(|m| *m != me && !self.is_ending(*m)));
        !has_heir || topo.voters.iter().filter(|v| !self.is_ending(v.node)).count() < topo.majority()
    }

    /// Another term has begun: a hand-over of ours has come to its end.
    pub(crate) fn end_draining(&mut self, out: &mut Vec<Effect>) {
        if let Some(token) = self.draining.take().and_then(|d| d.token) {
            out.push(Effect::Answer { token, result: Ok(Outcome::Done) });
        }
    }

    pub(crate) fn on_hand_over_refused(&mut self, shard: ShardId, reason: Refusal, out: &mut Vec<Effect>) {
        if let Some(wait) = self.submissions.hand_over.take_if(|h| h.shard == shard) {
            out.extend(wait.token.map(|token| Effect::Answer { token, result: Err(reason) }));
        }
    }

    /// At a primary: the leader is about to remove our slotless shard and would have to wait for our lease.
    /// At a replica: our primary has stepped aside for us.
    pub(crate) fn on_step_aside(&mut self, from: NodeId, tenure: Epoch, out: &mut Vec<Effect>) {
        let Some(mine) = &self.tenure else {
            let shard = self.record.topology.shard_of(self.record.node);
            if from != self.record.node && shard.is_some_and(|s| (s.primary.node, s.epoch) == (from, tenure))
            {
                self.submissions.drained_term = Some(tenure);
            }
            return;
        };
        if mine.epoch == tenure && !self.record.topology.has_slots(mine.shard) {
            self.release_tenure(out);
        }
    }

    pub(crate) fn on_shut_down(&mut self, now: Now, token: u64, out: &mut Vec<Effect>) {
        let topo = self.record.topology.clone();
        let may_inherit =
            |node: &NodeId| *node != self.record.node && topo.member(*node).is_some_and(|m| !m.no_failover);
        let has_heir = topo.shard_of(self.record.node).is_some_and(|s| s.members.iter().any(may_inherit));
        if self.tenure.is_none() || !has_heir {
            self.release_tenure(out);
            out.push(Effect::Answer { token, result: Ok(Outcome::Done) });
        } else if self.draining.is_none() {
            self.begin_draining(now, None, Some(token), out);
        } else {
            out.push(Effect::Answer { token, result: Err(Refusal::Busy) });
        }
    }

    /// TAKEOVER without a majority: a new lineage, whose voters are the nodes on this side.
    fn take_over(&mut self, now: Now, token: u64, shard: ShardId, out: &mut Vec<Effect>) {
        let old = self.record.topology.clone();
        let me = self.me();
        let round = self.record.promised.round.max(self.round_seen) + 1;
        let ballot = Ballot { round, node: me.node };
        let mut next: Topology = super::successor(&old, ballot);
        next.lineage += 1;
        next.cfg = next.ver;
        next.voters = self.takeover_voters(&old);
        let ver = next.ver;
        let taken = next.shard_mut(shard).expect("the caller's own");
        // D20 chooses the copy if this one has been restored and the whole shard runs: only the votes are missing then.
        let lacks_only_votes = self.is_restored
            && self.followed.is_none()
            && taken.members.iter().all(|m| self.membership.is_online(*m));
        if taken.primary != me && !lacks_only_votes {
            super::promote(taken, me, ver);
            taken.lossy = true;
            taken.in_sync = vec![InSync { node: me.node, generation: self.record.generation }];
            let others =
                taken.members.iter().copied().filter(|m| *m != me.node).take(old.room_for_settings());
            let others = Vec::from_iter(others);
            next.pass_over(&others, self.position.offset);
        }
        next.check().expect("a takeover keeps the topology sound");
        self.record.promised = ballot;
        self.role = Role::Follower;
        self.marks.hit(Mark::Lossy);
        self.adopt(now, Arc::new(next), Vec::new(), false, out);
        // A node that shows an old version from now on is sent this one.
        let others = old.members.iter().map(|m| m.id).filter(|m| *m != me.node);
        let others: Vec<NodeId> = others.filter(|m| self.membership.is_online(*m)).collect();
        for member in others {
            self.send_topology(now, member, Epoch(0), None, out);
        }
        out.push(Effect::Answer { token, result: Ok(Outcome::Done) });
    }

    fn takeover_voters(&self, old: &Topology) -> Vec<Voter> {
        let own = Voter { node: self.record.node, store: self.record.store };
        let online = old
            .members
            .iter()
            .filter(|m| m.id != own.node && !old.is_guest(m.id) && self.membership.is_online(m.id));
        let mut voters = vec![own];
        // H7: a member may have a store that nobody could decide yet.
        let store = |m: &Member| self.promises.seen(m.id).map_or(m.store, |(store, _)| store);
        voters.extend(online.map(|m| Voter { node: m.id, store: store(m) }).take(TAKEOVER_VOTERS_MAX - 1));
        if voters.len() % 2 == 0 {
            voters.pop();
        }
        voters.sort();
        voters
    }
}
