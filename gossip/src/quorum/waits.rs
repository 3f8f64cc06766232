//! Shards that no node may serve: found by the leader, told to all nodes, shown to operators.

use super::Role;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::topology::Shard;
use crate::wire::Message;
use crate::wire::v3::Wait;
use proto::view::Health;
use proto::{Mono, NodeId, Now, ShardId};

/// A shard that waits, as the leader keeps it.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub wait: Wait,
    since: Mono,
    found: Mono,
    /// W17: one node timeout after the primary's last lease request. It may have restarted, or released its lease, before.
    declared_from: Mono,
}

impl Core {
    /// No member that has answered may be promoted. To be noted again and again while it is so.
    pub(crate) fn note_wait(&mut self, now: Now, shard: &Shard, has_answered: impl Fn(NodeId) -> bool) {
        let (refused, mut awaited): (Vec<NodeId>, Vec<NodeId>) =
            shard.members.iter().partition(|m| has_answered(**m));
        awaited.sort_by_key(|m| *m != shard.primary.node);
        let is_heard =
            |m: &&NodeId| self.spread.heard_at(**m).is_some_and(|at| now.mono < at + self.times.election);
        let unreached =
            awaited.iter().filter(is_heard).copied().filter(|m| !self.is_member_loading(*m)).collect();
        let wait = Wait { shard: shard.id, epoch: shard.epoch, awaited, unreached, refused };
        let Role::Leader(leader) = &mut self.role else { return };
        let known = leader.waits.get(&shard.id).filter(|w| w.wait.epoch == shard.epoch);
        let since = known.map_or(now.mono, |w| w.since);
        let declared_from = self.promises.granted_until(shard.primary);
        leader.waits.insert(shard.id, Waiting { wait, since, found: now.mono, declared_from });
    }

    /// The shard's primary has a lease again. Other shards need not wait until the last `Unserved` is outdated.
    pub(super) fn end_wait(&mut self, now: Now, shard: &Shard, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        leader.candidate_since.remove(&shard.id);
        if leader.waits.remove(&shard.id).is_some_and(|ended| ended.wait.epoch == shard.epoch) {
            self.send_waits(&self.waits(now.mono), out);
        }
    }

    /// A13: who is awaited lives, as others say, but this leader gets no answer: another one may. To be called when it has
    /// nothing to decide.
    pub(crate) fn give_way(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        let has_lasted = |w: &&Waiting| w.found == now.mono && now.mono >= w.since + self.times.wait;
        let lives = |m: &NodeId| self.membership.health(*m) == Health::Online && !self.is_member_loading(*m);
        let is_first = |m: &NodeId| self.gave_way.get(m).is_none_or(|until| now.mono >= *until);
        let missed_in = |w: &Waiting| w.wait.awaited.iter().copied().find(lives).filter(is_first);
        let missed = leader.waits.values().filter(has_lasted).find_map(missed_in);
        let others = self.record.topology.voters.iter().filter(|v| v.node != self.record.node);
        let has_heirs = others.filter(|v| self.membership.is_online(v.node)).count() >= self.votes_needed();
        let (Some(missed), true) = (missed, has_heirs) else { return };
        self.gave_way.insert(missed, now.mono + self.times.voter_dead);
        self.marks.hit(Mark::A13GaveWay);
        self.step_down(now);
        // The others have their turn first.
        self.election_at = now.mono + self.times.election * 4;
    }

    /// Tells all nodes, once a period.
    pub(crate) fn tell_waits(&mut self, now: Now, out: &mut Vec<Effect>) {
        let period = self.times.upkeep_period;
        let Role::Leader(leader) = &mut self.role else { return };
        if now.mono < leader.next_tell || leader.waits.is_empty() {
            return;
        }
        let waits = self.waits(now.mono);
        if let (Role::Leader(leader), false) = (&mut self.role, waits.is_empty()) {
            leader.next_tell = now.mono + period;
            self.send_waits(&waits, out);
        }
    }

    fn send_waits(&self, waits: &[Wait], out: &mut Vec<Effect>) {
        for member in self.record.topology.members.iter().filter(|member| member.id != self.record.node) {
            self.send(member.id, Message::Unserved { waits: waits.to_vec() }, out);
        }
    }

    /// S9: shards of which no member has answered anybody for as long as a lease may run. The voters look at the lease itself.
    pub(crate) fn lost_shards(&self, now: Now) -> Vec<ShardId> {
        let is_gone = |node: &NodeId| {
            let is_heard = self.spread.heard_at(*node).is_some_and(|at| now.mono < at + self.times.wait);
            let failed = self.membership.failed_since(*node);
            !is_heard && failed.is_some_and(|at| now.mono >= at + self.times.wait)
        };
        let shards = self.record.topology.shards.iter();
        shards.filter(|shard| shard.members.iter().all(is_gone)).map(|shard| shard.id).collect()
    }

    pub(crate) fn on_unserved(&mut self, now: Now, waits: Vec<Wait>) {
        self.vote.unserved = (waits, now.mono);
    }

    /// Shards that no node may serve for now, as far as the leader is heard.
    pub fn waits(&self, now: Mono) -> Vec<Wait> {
        let period = self.times.upkeep_period;
        let is_open = |wait: &&Wait| {
            self.record.topology.shard(wait.shard).is_some_and(|shard| shard.epoch == wait.epoch)
        };
        match &self.role {
            Role::Leader(leader) => {
                let fresh =
                    leader.waits.values().filter(|w| w.declared_from <= now && now < w.found + period);
                fresh.map(|w| &w.wait).filter(is_open).cloned().collect()
            }
            _ => {
                let (waits, heard) = &self.vote.unserved;
                let is_fresh = now < *heard + period * 3;
                waits.iter().filter(|_| is_fresh).filter(is_open).cloned().collect()
            }
        }
    }
}
