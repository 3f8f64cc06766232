//! Failover: which shards may be given another primary, and which one.
//!
//! Invariant: a failover changes the primary and nothing else (D8).
//! Invariant: without an operator's TAKEOVER no member is promoted that may lack what others hold: of a strict shard a member
//! of the set (D6), of any other one a member that has finished a sync of this shard (D18) and was connected lately (D19).

use super::Role;
use super::lead::Preference;
use crate::admin::{promote, successor};
use crate::config::Mutation;
use crate::core::Core;
use crate::effect::Effect;
use crate::explain::Stage;
use crate::marks::Mark;
use crate::topology::{InSync, Primary, Shard, Topology};
use crate::wire::Message;
use crate::wire::v3::Position;
use proto::view::Health;
use proto::{Epoch, Generation, Mono, NodeId, Now, Offset, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Reports about a shard whose primary may be replaced.
#[derive(Debug)]
pub(crate) struct Collecting {
    began: Mono,
    pub deadline: Mono,
    reports: BTreeMap<NodeId, Report>,
}

#[derive(Clone, Copy, Debug)]
struct Report {
    process: Primary,
    position: Position,
}

/// Whether a voter's mask says that it has no promise to the primary of the shard at this index (W8).
pub(super) fn is_freed(mask: &[u64], index: usize) -> bool {
    mask.get(index / 64).is_some_and(|word| word >> (index % 64) & 1 == 1)
}

impl Core {
    pub(crate) fn on_position_ask(&mut self, now: Mono, from: NodeId, id: ShardId, out: &mut Vec<Effect>) {
        let me = self.record.node;
        let Some(shard) = self.record.topology.shard(id).filter(|s| s.members.contains(&me)) else { return };
        if self.void_term == Some(shard.epoch) {
            // A primary always may stand again, but this one has nothing (D16).
            return;
        }
        let is_stepping = self.draining.is_some() || self.tenure.as_ref().is_some_and(|t| t.is_stepping);
        let mut position =
            Position { is_draining: self.position.is_draining || is_stepping, ..self.position };
        let is_replica = shard.primary.node != me && !shard.strict;
        if is_replica && !self.is_fresh(now) {
            // D19: said in the words for a copy that is not known to be whole.
            (position.epoch, position.offset) = Default::default();
        }
        let is_unfit = is_replica && position.epoch == Epoch(0) && self.record.topology.has_slots(id);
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
            collecting.reports.insert(process.node, Report { process, position });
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
        let mut next = successor(&topo, ballot);
        let mut is_changed = false;
        for (i, shard) in topo.shards.iter().enumerate() {
            if !self.is_freed_by_majority(now, i) {
                if !self.is_replacing(now, shard) {
                    self.forget_collecting(shard.id);
                }
            } else if let Some((to, lossy)) = self.collect(now, shard, out) {
                let ver = next.ver;
                let changed = next.shard_mut(shard.id).expect("same shards");
                promote(changed, to, ver);
                if self.mutated(Mutation::D8) {
                    changed.in_sync.retain(|m| m.node == to.node);
                }
                if let Some(copy) = lossy {
                    self.marks.hit(Mark::Lossy);
                    (changed.lossy, changed.in_sync) = (true, vec![copy]);
                }
                self.marks.hit(Mark::Failover);
                is_changed = true;
            }
        }
        if is_changed {
            self.settle_care(now);
            self.propose(now, Arc::new(next), Vec::new(), out);
        } else {
            self.give_way(now);
        }
        is_changed
    }

    fn forget_collecting(&mut self, shard: ShardId) {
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
        let reports = leader.failovers.get(&shard.id).map(|collecting| &collecting.reports);
        let is_missing = |m: &&NodeId| reports.is_none_or(|reports| !reports.contains_key(m));
        let missing: Vec<NodeId> = shard.members.iter().filter(is_missing).copied().collect();
        let is_deciding = missing.is_empty() || leader.proposal.is_some();
        Some(if is_deciding { Stage::Deciding } else { Stage::Asking(missing) })
    }

    /// Asks the shard's members how far they reach; says whom to promote once that is known.
    fn collect(
        &mut self,
        now: Now,
        shard: &Shard,
        out: &mut Vec<Effect>,
    ) -> Option<(Primary, Option<InSync>)> {
        let (reports, all_answered) = self.positions(now, shard, out)?;
        let Role::Leader(leader) = &self.role else { return None };
        let preferred = leader.preferred.get(&shard.id).copied();
        // A primary that hands over is about to say to whom.
        let hands_over = reports.get(&shard.primary.node).is_some_and(|report| report.position.is_draining);
        let &Collecting { began, deadline, .. } = leader.failovers.get(&shard.id)?;
        if hands_over && now.mono < deadline && preferred.is_none() {
            return None;
        }
        let choice = self.choose(shard, &reports, preferred, all_answered);
        // D23: that primary gets the next term only after a longer wait for its replicas.
        let stays = hands_over && choice.is_some_and(|(process, _)| process == shard.primary);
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

    /// A healthy copy in the in-sync set, other than the primary's (V4).
    pub(crate) fn whole_copy(&mut self, now: Now, shard: &Shard, out: &mut Vec<Effect>) -> Option<Primary> {
        let (reports, _) = self.positions(now, shard, out)?;
        let is_fit = |r: &&Report| {
            let node = r.process.node;
            let is_whole = shard.contains_in_sync(node, r.position.generation);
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
    fn positions(
        &mut self,
        now: Now,
        shard: &Shard,
        out: &mut Vec<Effect>,
    ) -> Option<(BTreeMap<NodeId, Report>, bool)> {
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

    fn choose(
        &self,
        shard: &Shard,
        reports: &BTreeMap<NodeId, Report>,
        preferred: Option<Preference>,
        all_answered: bool,
    ) -> Option<(Primary, Option<InSync>)> {
        let topo: &Topology = &self.record.topology;
        // TAKEOVER: the operator has named this copy, whatever it lacks.
        if let Some(taken) = preferred.filter(|p| p.is_takeover).and_then(|p| reports.get(&p.node)) {
            let is_whole = self.may_stand(shard, taken);
            return Some((taken.process, (!is_whole).then(|| taken.copy())));
        }
        let preferred = preferred.map(|p| p.node);
        let is_candidate = |r: &&Report| {
            r.process.node == shard.primary.node
                || topo.member(r.process.node).is_some_and(|m| !m.no_failover)
        };
        let is_legal = |r: &&Report| self.may_stand(shard, r);
        let legal = Vec::from_iter(reports.values().filter(is_candidate).filter(is_legal));
        // V10. In a strict shard each of these has all acknowledged writes.
        let is_rival = |r: &Report, other: &Report| {
            let has_as_much = shard.strict || other.reach() >= r.reach();
            let is_replica = other.process.node != shard.primary.node && !other.position.is_draining;
            has_as_much && is_replica && self.unwell(other.process.node).is_none()
        };
        let is_passed_over = |r: &Report| {
            self.unwell(r.process.node).is_some()
                && preferred != Some(r.process.node)
                && legal.iter().any(|other| is_rival(r, other))
        };
        let best = best_of(shard, legal.iter().copied().filter(|r| !is_passed_over(r)), preferred);
        if let Some(best) = best {
            return Some((best.process, None));
        }
        if let Some(best) = self.survivor(shard, reports, all_answered) {
            return Some((best.process, Some(best.copy())));
        }
        // Chapter 6: the whole set is gone. With every member's answer at hand the best copy may be taken, openly.
        let may_lose = shard.members.len() == 1
            || self.config.promote_best_of_all
            || topo.setting("cluster-promote-best-of-all") == Some("yes");
        if !shard.strict || !all_answered || !may_lose {
            return None;
        }
        let best = best_of(shard, reports.values().filter(is_candidate), preferred)?;
        Some((best.process, Some(best.copy())))
    }

    /// Whether a member may be promoted without an operator's word for it.
    fn may_stand(&self, shard: &Shard, report: &Report) -> bool {
        let node = report.process.node;
        if shard.strict {
            // D6: only (node, generation) in the set.
            return shard.contains_in_sync(node, report.position.generation) || self.mutated(Mutation::D6);
        }
        // D18: who has not finished a sync of this shard holds nothing of it. Its own primary always may, and a
        // shard without slots has nothing to lose.
        report.is_of(shard)
            || node == shard.primary.node
            || !self.record.topology.has_slots(shard.id)
            || self.mutated(Mutation::D18)
    }

    /// D20: every member of a strict set has been restarted, which ends the generations that it lists. Once all of them
    /// have answered, and each still holds what was recorded of it, the best of them goes on. So does any member where no
    /// member holds anything at all: nothing is left to wait for.
    fn survivor<'a>(
        &self,
        shard: &Shard,
        reports: &'a BTreeMap<NodeId, Report>,
        all_answered: bool,
    ) -> Option<&'a Report> {
        if !shard.strict {
            return None;
        }
        let listed = shard.in_sync.iter().map(|copy| (copy, reports.get(&copy.node)));
        let is_whole = !shard.in_sync.is_empty()
            && listed.clone().all(|(copy, report)| {
                report.is_some_and(|r| r.continues(copy.generation) || self.mutated(Mutation::D20))
            });
        if is_whole {
            return best_of(shard, listed.filter_map(|(_, report)| report), None);
        }
        let is_empty = all_answered && reports.values().all(|r| r.position.epoch == Epoch(0));
        if is_empty { best_of(shard, reports.values(), None) } else { None }
    }
}

impl Report {
    fn copy(&self) -> InSync {
        InSync { node: self.process.node, generation: self.position.generation }
    }
    fn reach(&self) -> (Epoch, Offset) {
        (self.position.epoch, self.position.offset)
    }
    /// Whether nothing is missing that was recorded in that generation.
    fn continues(&self, generation: Generation) -> bool {
        self.position.continues <= generation && generation <= self.position.generation
    }
    /// Whether the copy comes from a term of this shard: no later one than the present can have written it.
    fn is_of(&self, shard: &Shard) -> bool {
        self.position.epoch > Epoch(0) && self.position.epoch <= shard.epoch
    }
}

/// Draining members last, then the operator's wish, then another process than the one whose lease ran out if it has
/// followed the same term, then the highest (epoch, offset) (D9).
fn best_of<'a>(
    shard: &Shard,
    reports: impl Iterator<Item = &'a Report> + Clone,
    preferred: Option<NodeId>,
) -> Option<&'a Report> {
    let newest = reports.clone().map(|r| r.position.epoch).max()?;
    reports.max_by_key(|r| {
        let is_another = r.process != shard.primary && (shard.strict || r.position.epoch == newest);
        (
            !r.position.is_draining,
            preferred == Some(r.process.node),
            is_another,
            r.position.epoch,
            r.position.offset,
            r.process.node == shard.primary.node,
            std::cmp::Reverse(r.process.node),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::{cluster, node, primary};

    fn report(n: u8, boot: u64, epoch: u64, offset: u64) -> Report {
        let position = Position {
            generation: Generation(1),
            epoch: Epoch(epoch),
            offset: Offset(offset),
            is_draining: false,
            continues: Generation(1),
        };
        Report { process: primary(n, boot), position }
    }
    fn best(reports: &[Report], preferred: Option<u8>) -> u8 {
        let shard = cluster(&[&[1, 2, 3]], &[1]).shards[0].clone();
        best_of(&shard, reports.iter(), preferred.map(node)).unwrap().process.node.0[0]
    }

    #[test]
    fn d9_the_highest_epoch_then_offset_wins() {
        assert_eq!(best(&[report(2, 1, 5, 10), report(3, 1, 4, 99)], None), 2);
        assert_eq!(best(&[report(2, 1, 5, 10), report(3, 1, 5, 11)], None), 3);
        assert_eq!(best(&[report(2, 1, 5, 10), report(3, 1, 5, 11)], Some(2)), 2);
    }

    #[test]
    fn the_process_that_lost_its_lease_comes_last_among_equals() {
        assert_eq!(best(&[report(1, 1, 5, 99), report(2, 1, 5, 10)], None), 2);
        assert_eq!(best(&[report(1, 1, 5, 99), report(2, 1, 4, 10)], None), 1);
        assert_eq!(best(&[report(1, 2, 5, 99), report(2, 1, 5, 10)], None), 1);
    }

    #[test]
    fn a_draining_member_is_taken_only_if_there_is_no_other() {
        let mut leaving = report(1, 1, 5, 99);
        leaving.position.is_draining = true;
        assert_eq!(best(&[leaving, report(2, 1, 3, 1)], None), 2);
        assert_eq!(best(&[leaving], None), 1);
    }
}
