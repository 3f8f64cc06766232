//! Which copy of a shard gets the next term. Rules D6, D9 and D18 to D20. Follows the recovery of Kafka's KIP-966.
//!
//! A *current* copy is one that the shard's durability vouches for. Without one, the most complete copy wins.
//!
//! Invariant: without a current copy or TAKEOVER, nobody is promoted while a member that the shard relied on is silent.

use super::lead::Preference;
use crate::config::Mutation;
use crate::core::Core;
use crate::topology::{InSync, Primary, Shard};
use crate::wire::v3::Position;
use proto::view::Health;
use proto::{Epoch, NodeId, Offset};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// D19: set in the epoch of a stale replica's position. Leaders below feature level 8 take that for no term of the shard.
pub(super) const STALE: u64 = 1 << 63;

/// A member's answer to `PositionAsk`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    pub process: Primary,
    pub position: Position,
    is_stale: bool,
}

pub(super) type Reports = BTreeMap<NodeId, Report>;

/// The best of the copies that have answered.
#[derive(Clone, Copy)]
pub(super) struct Choice {
    pub report: Report,
    /// It may lack acknowledged writes, and begins a new in-sync set.
    pub is_lossy: bool,
    /// A silent member may have more, and gets one node timeout to say so.
    pub awaits_others: bool,
}

impl Core {
    /// `None`: the shard waits for a member, or for an operator.
    pub(super) fn choose(
        &self,
        shard: &Shard,
        reports: &Reports,
        preferred: Option<Preference>,
    ) -> Option<Choice> {
        if let Some(named) = preferred.filter(|p| p.is_takeover).and_then(|p| reports.get(&p.node)) {
            return Some(Choice {
                report: *named,
                is_lossy: !self.is_current(shard, named),
                awaits_others: false,
            });
        }
        let preferred = preferred.map(|p| p.node);
        let current = self.best_current(shard, reports, preferred);
        let lacks_nothing = |report: &Report| {
            shard.strict
                || !self.record.topology.has_slots(shard.id)
                || reports.values().any(|r| r.process == shard.primary && report.reach() >= r.reach())
        };
        if let Some(report) = current.filter(|r| lacks_nothing(r) || preferred == Some(r.process.node)) {
            return Some(Choice { report: *report, is_lossy: false, awaits_others: false });
        }
        let report = self.most_complete(shard, reports, current)?;
        let may_be_whole = self.is_current(shard, report) || self.seems_whole(shard, reports, report);
        let reach = |report| comparable_reach(shard, reports, report);
        if (shard.strict || !may_be_whole) && reports.values().any(|other| reach(other) > reach(report)) {
            // The better copy has `cluster-replica-no-failover`. A full sync would erase it.
            return None;
        }
        let is_primary_loading =
            !reports.contains_key(&shard.primary.node) && self.is_member_loading(shard.primary.node);
        if is_primary_loading && !self.has_followed_to_the_end(shard, report) {
            return None;
        }
        let is_silent = |node: &&NodeId| **node != shard.primary.node && !reports.contains_key(node);
        let silent = Vec::from_iter(shard.members.iter().filter(is_silent).copied());
        let is_loading = |node: &NodeId| self.is_member_loading(*node);
        let is_gone = |node: &NodeId| {
            self.membership.health(*node) == Health::Failed || self.is_ending(*node) || is_loading(node)
        };
        let awaits_others =
            silent.iter().any(|node| !may_be_whole || !is_gone(node)) && !self.mutated(Mutation::D20);
        if awaits_others && !may_be_whole && (shard.strict || silent.iter().any(is_loading)) {
            return None;
        }
        // D16: a replica without an epoch takes only a term that names its copy.
        let is_lossy = shard.strict || report.lacks_epoch(shard);
        Some(Choice { report: *report, is_lossy, awaits_others })
    }

    pub(super) fn is_current(&self, shard: &Shard, report: &Report) -> bool {
        let node = report.process.node;
        if shard.strict {
            let is_listed = shard.contains_in_sync(node, report.position.generation);
            return is_listed && self.has_confirmed_writes(shard, report) || self.mutated(Mutation::D6);
        }
        // D18, D19. A shard without slots has nothing to lose.
        report.process == shard.primary
            || node != shard.primary.node && report.is_of(shard) && !report.is_stale
            || !self.record.topology.has_slots(shard.id)
            || self.mutated(Mutation::D18)
    }

    /// Whether a current copy has been running since the primary's last lease request, and has what that had confirmed. So it does not
    /// depend on files.
    pub(super) fn has_followed_to_the_end(&self, shard: &Shard, report: &Report) -> bool {
        let last_grant_ends = self.promises.granted_until(shard.primary);
        let has_run = self
            .known_since(report.process.node)
            .is_some_and(|at| at + self.promise_length() <= last_grant_ends);
        report.process == shard.primary
            || has_run && self.is_current(shard, report) && self.has_confirmed_writes(shard, report)
    }

    /// Whether a copy that is not current reaches what was last recorded of the shard. Voters that have restarted know no offset.
    fn seems_whole(&self, shard: &Shard, reports: &Reports, best: &Report) -> bool {
        let reaches_its_mark = |copy: &InSync| {
            let position = reports.get(&copy.node).map(|report| report.position);
            position.is_some_and(|p| (p.continues..=p.generation).contains(&copy.generation))
        };
        let has_record = match shard.strict {
            true => shard.in_sync.iter().any(reaches_its_mark),
            false => self.vote.confirmed.of(shard) > Offset(0),
        };
        has_record && best.is_of(shard) && self.has_confirmed_writes(shard, best)
    }

    /// D24. The process that has confirmed them has them, whatever its last report says.
    fn has_confirmed_writes(&self, shard: &Shard, report: &Report) -> bool {
        report.process == shard.primary || report.position.offset >= self.vote.confirmed.of(shard)
    }

    fn may_be_promoted(&self, shard: &Shard, report: &Report) -> bool {
        let node = report.process.node;
        node == shard.primary.node || self.record.topology.member(node).is_some_and(|m| !m.no_failover)
    }

    fn best_current<'a>(
        &self,
        shard: &Shard,
        reports: &'a Reports,
        preferred: Option<NodeId>,
    ) -> Option<&'a Report> {
        let all = reports.values().filter(|r| self.may_be_promoted(shard, r) && self.is_current(shard, r));
        // V10. In a strict shard each of these has all acknowledged writes.
        let is_rival = |r: &Report, other: &Report| {
            let has_as_much = shard.strict || other.reach() >= r.reach();
            let is_replica = other.process.node != shard.primary.node && !other.position.is_draining;
            has_as_much && is_replica && self.unwell(other.process.node).is_none()
        };
        let is_passed_over = |r: &Report| {
            self.unwell(r.process.node).is_some()
                && preferred != Some(r.process.node)
                && all.clone().any(|other| is_rival(r, other))
        };
        best_of(shard, all.clone().filter(|r| !is_passed_over(r)), preferred)
    }

    /// D20: the best of the `current` copy and those that are not current. Among equals the former primary keeps its role.
    fn most_complete<'a>(
        &self,
        shard: &Shard,
        reports: &'a Reports,
        current: Option<&'a Report>,
    ) -> Option<&'a Report> {
        let is_missing = |node: &NodeId| is_relied_on(shard, *node) && !reports.contains_key(node);
        if current.is_none() && shard.members.iter().any(is_missing) {
            return None;
        }
        let others =
            reports.values().filter(|r| self.may_be_promoted(shard, r) && !self.is_current(shard, r));
        let others = others.filter(|r| {
            r.is_of(shard)
                || current.is_none() && (r.lacks_epoch(shard) || is_relied_on(shard, r.process.node))
        });
        others.chain(current).max_by_key(|report| {
            let node = report.process.node;
            let reach = comparable_reach(shard, reports, report);
            (reach, self.unwell(node).is_none(), node == shard.primary.node, !report.is_stale, Reverse(node))
        })
    }
}

/// Whether a member had all acknowledged writes before it failed.
fn is_relied_on(shard: &Shard, node: NodeId) -> bool {
    node == shard.primary.node || shard.strict && shard.in_sync.iter().any(|copy| copy.node == node)
}

/// Of a copy without an epoch the offset alone decides.
pub(super) fn comparable_reach(shard: &Shard, reports: &Reports, report: &Report) -> (Epoch, Offset) {
    if report.is_of(shard) {
        return report.reach();
    }
    if !report.lacks_epoch(shard) {
        return Default::default();
    }
    let newest = reports.values().filter(|r| r.is_of(shard)).map(|r| r.position.epoch).max();
    (newest.unwrap_or_default(), report.position.offset)
}

impl Report {
    pub fn read(process: Primary, sent: Position) -> Report {
        let position = Position { epoch: Epoch(sent.epoch.0 & !STALE), ..sent };
        Report { process, position, is_stale: sent.epoch.0 & STALE != 0 }
    }
    pub fn copy(&self) -> InSync {
        InSync { node: self.process.node, generation: self.position.generation }
    }
    fn reach(&self) -> (Epoch, Offset) {
        (self.position.epoch, self.position.offset)
    }
    /// Whether the copy is from files that end before its node's last term and name none. An older replica that has never synced
    /// may report an offset too, but not as stale.
    fn lacks_epoch(&self, shard: &Shard) -> bool {
        let is_of_shard = self.is_stale || shard.strict || self.process.node == shard.primary.node;
        is_of_shard && self.position.epoch == Epoch(0) && self.position.offset > Offset(0)
    }
    /// Whether the copy comes from a term of this shard: no later one than the present can have written it.
    fn is_of(&self, shard: &Shard) -> bool {
        self.position.epoch > Epoch(0) && self.position.epoch <= shard.epoch
    }
}

/// Draining members last, then the operator's wish, then the highest epoch and offset (D9). The process whose lease ran out comes
/// last among equals, and in a strict shard.
pub(super) fn best_of<'a>(
    shard: &Shard,
    reports: impl Iterator<Item = &'a Report>,
    preferred: Option<NodeId>,
) -> Option<&'a Report> {
    reports.max_by_key(|r| {
        let is_another = r.process != shard.primary;
        (
            !r.position.is_draining,
            preferred == Some(r.process.node),
            is_another && shard.strict,
            r.reach(),
            is_another,
            r.process.node == shard.primary.node,
            Reverse(r.process.node),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::{cluster, node, primary};
    use proto::Generation;

    fn report(n: u8, boot: u64, epoch: u64, offset: u64) -> Report {
        let position = Position {
            generation: Generation(1),
            epoch: Epoch(epoch),
            offset: Offset(offset),
            is_draining: false,
            continues: Generation(1),
        };
        Report::read(primary(n, boot), position)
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
        assert_eq!(best(&[report(1, 1, 5, 99), report(2, 1, 5, 99)], None), 2);
        assert_eq!(best(&[report(1, 1, 5, 99), report(2, 1, 5, 10)], None), 1);
        assert_eq!(best(&[report(1, 1, 5, 99), report(2, 1, 4, 10)], None), 1);
        assert_eq!(best(&[report(1, 2, 5, 99), report(2, 1, 5, 10)], None), 1);
    }

    #[test]
    fn an_older_leader_takes_a_stale_copy_for_one_of_another_shard() {
        let (shard, mut sent) = (cluster(&[&[1, 2]], &[1]).shards[0].clone(), report(2, 1, 1, 10));
        sent.position.epoch.0 |= STALE;
        let read = Report::read(sent.process, sent.position);
        assert!(!sent.is_of(&shard) && read.is_of(&shard) && read.is_stale);
    }

    #[test]
    fn a_draining_member_is_taken_only_if_there_is_no_other() {
        let mut leaving = report(1, 1, 5, 99);
        leaving.position.is_draining = true;
        assert_eq!(best(&[leaving, report(2, 1, 3, 1)], None), 2);
        assert_eq!(best(&[leaving], None), 1);
    }
}
