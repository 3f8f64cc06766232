//! Failover: which shards may be given another primary, and asking their members. [`super::best_copy`] chooses among these.
//!
//! Invariant: a failover to a current copy changes the primary and nothing else (D8).

use super::Role;
use super::best_copy::{Choice, Report, Reports, STALE, best_of, comparable_reach};
use crate::admin::{promote, successor};
use crate::config::Mutation;
use crate::core::Core;
use crate::effect::Effect;
use crate::explain::Stage;
use crate::marks::Mark;
use crate::topology::{Primary, Shard, Topology};
use crate::wire::Message;
use crate::wire::v3::Position;
use proto::view::Health;
use proto::{Mono, NodeId, Now, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Reports about a shard whose primary may be replaced.
#[derive(Debug)]
pub(crate) struct Collecting {
    began: Mono,
    pub deadline: Mono,
    reports: Reports,
}

/// Whether a voter's mask says that it has no promise to the primary of the shard at this index (W8).
pub(super) fn is_freed(mask: &[u64], index: usize) -> bool {
    mask.get(index / 64).is_some_and(|word| word >> (index % 64) & 1 == 1)
}

impl Core {
    pub(crate) fn on_position_ask(&mut self, now: Mono, from: NodeId, id: ShardId, out: &mut Vec<Effect>) {
        let me = self.record.node;
        let Some(shard) = self.record.topology.shard(id).filter(|s| s.members.contains(&me)) else { return };
        if self.is_loading {
            return self.send_vitals(from, out);
        }
        if self.void_term == Some(shard.epoch) {
            // A primary always may stand again, but this one has nothing (D16).
            return;
        }
        // A primary that got no lease in a whole term cannot reach the voters. Its copy would win again and again.
        let is_stepping = self.draining.is_some()
            || self.tenure.as_ref().is_some_and(|t| {
                t.is_stepping || t.lease_until == Mono(0) && now >= t.began + self.times.lease
            });
        let mut position =
            Position { is_draining: self.position.is_draining || is_stepping, ..self.position };
        let is_replica = shard.primary.node != me && !shard.strict;
        let is_stale = is_replica && !self.has_current_copy(now);
        if is_stale {
            position.epoch.0 |= STALE;
        }
        let is_unfit = is_stale && self.record.topology.has_slots(id);
        if is_unfit && self.spread.spoken_by(from).is_some_and(|version| version < 3) {
            // D18: leaders of earlier releases promote any node that answers.
            return;
        }
        self.send(from, Message::PositionIs { shard: id, position }, out);
    }

    pub(crate) fn on_position(&mut self, now: Now, process: Primary, shard: ShardId, position: Position) {
        let topo = self.record.topology.clone();
        if self.promises.is_dead(process) {
            // A late word of an earlier life.
            return;
        }
        let Role::Leader(leader) = &mut self.role else { return };
        let is_member = topo.shard(shard).is_some_and(|s| s.members.contains(&process.node));
        if let Some(collecting) = leader.failovers.get_mut(&shard).filter(|_| is_member) {
            collecting.reports.insert(process.node, Report::read(process, position));
            collecting.deadline = collecting.deadline.min(now.mono + self.times.position_window);
            leader.is_stirred = true;
        }
    }

    /// W8: proposes only what a majority of fresh masks says can be decided.
    pub(crate) fn propose_failovers(&mut self, now: Now, out: &mut Vec<Effect>) -> bool {
        self.refresh_mask(now);
        let topo = self.record.topology.clone();
        let Role::Leader(leader) = &self.role else { return false };
        if topo.is_closed() {
            return false;
        }
        let ballot = leader.ballot;
        let mut next = None;
        for (i, shard) in topo.shards.iter().enumerate() {
            if !is_freed(&self.vote.mask, i) {
                self.end_wait(now, shard, out);
            }
            if !self.is_freed_by_majority(now, i) {
                if !self.is_replacing(now, shard) {
                    self.forget_collecting(shard.id);
                }
            } else if let Some(Choice { report, is_lossy, .. }) = self.collect(now, shard, out)
                && let passed_over = self.passed_over(shard, &report)
                && passed_over.len() <= next.as_ref().unwrap_or(&*topo).room_for_settings()
            {
                let next = next.get_or_insert_with(|| successor(&topo, ballot));
                next.pass_over(&passed_over, report.position.offset);
                let (to, ver) = (report.process, next.ver);
                let changed = next.shard_mut(shard.id).expect("same shards");
                promote(changed, to, ver);
                if self.mutated(Mutation::D8) {
                    changed.in_sync.retain(|m| m.node == to.node);
                }
                if is_lossy {
                    self.marks.hit(Mark::Lossy);
                    (changed.lossy, changed.in_sync) = (true, vec![report.copy()]);
                }
                self.marks.hit(Mark::Failover);
            }
        }
        let Some(next) = next else {
            self.give_way(now);
            return false;
        };
        self.settle_care(now);
        self.propose(now, Arc::new(next), Vec::new(), out);
        true
    }

    pub(crate) fn forget_collecting(&mut self, shard: ShardId) {
        if let Role::Leader(leader) = &mut self.role {
            leader.failovers.remove(&shard);
        }
    }

    fn is_freed_by_majority(&self, now: Now, index: usize) -> bool {
        is_freed(&self.vote.mask, index) && self.voters_for(now, index, true) >= self.votes_needed()
    }

    /// Voters whose promise to the shard's primary has run out, or else those that are known to keep one.
    fn voters_for(&self, now: Now, index: usize, is_free: bool) -> usize {
        let Role::Leader(leader) = &self.role else { return 0 };
        let is_fresh = |at: Mono| now.mono < at + self.times.election;
        let others = self.record.topology.voters.iter().filter(|v| v.node != self.record.node);
        let fresh = others.filter_map(|v| leader.acks.get(&v.node)).filter(|a| is_fresh(a.at));
        let masks = fresh.filter_map(|a| a.free.as_ref()).chain([&self.vote.mask]);
        masks.filter(|mask| is_freed(mask, index) == is_free).count()
    }

    /// How far the failover of a shard has come, as its leader sees it; `None`: there is none, or another node leads.
    pub(crate) fn failover_stage(&self, now: Now, index: usize) -> Option<Stage> {
        let Role::Leader(leader) = &self.role else { return None };
        let shard = &self.record.topology.shards[index];
        // W4: who has voted for other voters or another primary renews no lease until that is decided, which may have to wait
        // for leases.
        let waiting = leader.proposal.as_ref().filter(|p| !p.waits.is_empty()).map(|p| &p.value);
        let is_replaced = |next: &Arc<Topology>| {
            next.voters != self.record.topology.voters
                || next.shard(shard.id).is_none_or(|s| s.primary != shard.primary)
        };
        if waiting.is_some_and(is_replaced) {
            return Some(Stage::Deciding);
        }
        if !self.is_freed_by_majority(now, index) {
            let of = self.record.topology.voters.len();
            let voters = self.voters_for(now, index, false);
            let Primary { node, boot, store } = shard.primary;
            // The voters and the primary need a moment to confirm a new version.
            let is_spreading =
                now.mono < leader.version_changed + self.times.election + self.times.lease_period;
            // The very process must live, and hear the voters. Its own lease this node knows for certain.
            let is_heard = |at: Mono| now.mono < at + self.times.wait;
            let serves = match node == self.record.node {
                true => self.is_lease_valid(now.mono),
                false => {
                    self.promises.seen(node) == Some((store, boot))
                        && self.membership.is_online(node)
                        && self.spread.heard_at(node).is_some_and(is_heard)
                        && !self.vote.deaf.contains(&node)
                        && (is_spreading || self.is_up_to_date(node))
                }
            };
            if serves && (is_spreading || voters >= self.votes_needed()) {
                return None;
            }
            let at_most_ms = self.longest_wait(&self.record.topology).as_millis() as u64;
            return Some(Stage::Promised { voters, of, at_most_ms });
        }
        let reports = self.reports(shard);
        let is_missing = |m: &&NodeId| reports.is_none_or(|reports| !reports.contains_key(m));
        let missing: Vec<NodeId> = shard.members.iter().filter(is_missing).copied().collect();
        let is_deciding = missing.is_empty() || leader.proposal.is_some();
        Some(if is_deciding { Stage::Deciding } else { Stage::Asking(missing) })
    }

    /// D27: the members that may have more than the copy that is promoted.
    fn passed_over(&self, shard: &Shard, promoted: &Report) -> Vec<NodeId> {
        let Some(reports) = self.reports(shard).filter(|_| self.record.topology.has_slots(shard.id)) else {
            return Vec::new();
        };
        let is_in_doubt = !self.has_followed_to_the_end(shard, promoted);
        let may_have_more = |node: &NodeId| match reports.get(node) {
            Some(report) => is_in_doubt && report.position.offset > promoted.position.offset,
            None => is_in_doubt || !shard.strict && self.is_member_loading(*node),
        };
        shard.members.iter().copied().filter(may_have_more).collect()
    }

    fn reports(&self, shard: &Shard) -> Option<&Reports> {
        let Role::Leader(leader) = &self.role else { return None };
        Some(&leader.failovers.get(&shard.id)?.reports)
    }

    /// The member that goes furthest, of those that have answered in a failover.
    pub(crate) fn furthest_copy(&self, shard: &Shard) -> Option<NodeId> {
        let reports = self.reports(shard)?;
        let furthest = reports.values().max_by_key(|report| comparable_reach(shard, reports, report))?;
        Some(furthest.process.node)
    }

    /// Asks the shard's members how far they reach; says whom to promote once that is known.
    fn collect(&mut self, now: Now, shard: &Shard, out: &mut Vec<Effect>) -> Option<Choice> {
        let (reports, all_answered) = self.positions(now, shard, out)?;
        let Role::Leader(leader) = &self.role else { return None };
        let preferred = leader.preferred.get(&shard.id).copied();
        // A primary that hands over is about to say to whom.
        let hands_over = reports.get(&shard.primary.node).is_some_and(|report| report.position.is_draining);
        let &Collecting { began, deadline, .. } = leader.failovers.get(&shard.id)?;
        if hands_over && now.mono < deadline && preferred.is_none() {
            return None;
        }
        let choice = self.choose(shard, &reports, preferred);
        let awaits_others = choice.is_some_and(|choice| choice.awaits_others);
        // A19: a primary that loads may have writes that no replica has. It gets the time that it would get if it were silent.
        let awaits_primary = !shard.strict
            && preferred.is_none()
            && !reports.contains_key(&shard.primary.node)
            && self.is_member_loading(shard.primary.node)
            && now.mono < self.promises.granted_until(shard.primary);
        if awaits_others && self.has_time_for_others(now, shard) || awaits_primary {
            self.ask_positions_again(now, shard, out);
            return None;
        }
        // D23: that primary gets the next term only after a longer wait for its replicas.
        let stays = hands_over && choice.is_some_and(|choice| choice.report.process == shard.primary);
        let is_awaited =
            |m: &NodeId| !reports.contains_key(m) && self.membership.health(*m) != Health::Failed;
        if stays && now.mono < began + self.times.election * 2 && shard.members.iter().any(is_awaited) {
            self.ask_positions_again(now, shard, out);
            return None;
        }
        let is_exiting = stays && !all_answered && self.is_ending(shard.primary.node);
        let choice = choice.filter(|_| !is_exiting);
        if choice.is_none() {
            self.marks.hit(Mark::NoCandidate);
            self.note_wait(now, shard, |member| reports.contains_key(&member));
            self.ask_positions_again(now, shard, out);
        }
        choice
    }

    /// D20: silent members have one node timeout, from when a copy could first have been promoted.
    fn has_time_for_others(&mut self, now: Now, shard: &Shard) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        now.mono < *leader.candidate_since.entry(shard.id).or_insert(now.mono) + self.times.wait
    }

    /// A healthy copy in the in-sync set, other than the primary's (V4).
    pub(crate) fn whole_copy(&mut self, now: Now, shard: &Shard, out: &mut Vec<Effect>) -> Option<Primary> {
        let (reports, _) = self.positions(now, shard, out)?;
        let is_fit = |r: &&Report| {
            let node = r.process.node;
            let is_whole = shard.contains_in_sync(node, r.position.generation) && self.is_current(shard, r);
            node != shard.primary.node && is_whole && self.unfit(shard, node).is_none()
        };
        let best = best_of(shard, reports.values().filter(is_fit), None);
        let best = best.map(|report| report.process);
        if best.is_none() {
            self.ask_positions_again(now, shard, out);
        }
        best
    }

    /// How far the shard's members reach, and whether all of them have said so. `None`: some have yet to answer.
    fn positions(&mut self, now: Now, shard: &Shard, out: &mut Vec<Effect>) -> Option<(Reports, bool)> {
        let Role::Leader(leader) = &self.role else { return None };
        let Some(collecting) = leader.failovers.get(&shard.id) else {
            self.ask_for_positions(now, shard, out);
            return None;
        };
        let heard = |m: &NodeId| collecting.reports.contains_key(m);
        let all_answered = shard.members.iter().all(heard);
        let living_answered =
            shard.members.iter().all(|m| heard(m) || self.membership.health(*m) == Health::Failed);
        let is_over = now.mono >= collecting.deadline;
        (living_answered || is_over).then(|| (collecting.reports.clone(), all_answered))
    }

    /// Those that answered are asked as well: they may have got further.
    fn ask_positions_again(&mut self, now: Now, shard: &Shard, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &self.role else { return };
        if leader.failovers.get(&shard.id).is_some_and(|c| now.mono >= c.deadline) {
            self.ask_for_positions(now, shard, out);
        }
    }

    fn ask_for_positions(&mut self, now: Now, shard: &Shard, out: &mut Vec<Effect>) {
        let deadline = now.mono + self.times.position_window;
        let Role::Leader(leader) = &mut self.role else { return };
        let collecting = leader.failovers.entry(shard.id);
        let first = || Collecting { began: now.mono, deadline, reports: BTreeMap::new() };
        collecting.or_insert_with(first).deadline = deadline;
        for member in &shard.members {
            self.send(*member, Message::PositionAsk { shard: shard.id }, out);
        }
    }
}
