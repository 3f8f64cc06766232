//! Moving roles away from members that rest, and back into balance. A role moves by CLUSTER FAILOVER, which the leader has
//! the heir ask for (V3): nothing is lost, and clients wait for some milliseconds.

use crate::admin::Request;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::quorum::Role;
use crate::topology::{Shard, Topology};
use crate::wire::Message;
use proto::view::Health;
use proto::{Epoch, Mono, NodeId, Now, ShardId};

impl Core {
    /// The leader's care for the cluster, once a period while all is calm: one thing at a time (V5).
    pub(crate) fn take_care(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) {
        if !topo.moves.is_empty() && !self.mutated(crate::Mutation::V5) {
            return;
        }
        let _ = self.is_handing_over(now, topo)
            || self.submissions.has_own()
            || self.relieve(now, topo, out)
            || self.judge_ills(now, topo, out)
            || self.send_spare(now, topo, out)
            || self.part_copies(now, topo, out)
            || self.balance_zones(now, topo, out)
            || self.leave_lead(now, topo);
    }

    /// A hand-over that was asked for is under way.
    fn is_handing_over(&self, now: Now, topo: &Topology) -> bool {
        topo.shards
            .iter()
            .filter_map(|s| self.asked_at(s))
            .any(|at| now.mono < at + self.times.request_deadline)
    }

    /// When a replica was last asked to take over in the present term.
    fn asked_at(&self, shard: &Shard) -> Option<Mono> {
        let Role::Leader(leader) = &self.role else { return None };
        leader.care.asked.get(&shard.id).filter(|(epoch, _)| *epoch == shard.epoch).map(|(_, at)| *at)
    }

    fn ask_to_stand_in(&mut self, now: Now, shard: &Shard, heir: NodeId, out: &mut Vec<Effect>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.care.asked.insert(shard.id, (shard.epoch, now.mono));
        }
        self.marks.hit(Mark::V3StandIn);
        self.send(heir, Message::StandIn { shard: shard.id, tenure: shard.epoch }, out);
    }

    /// At the heir.
    pub(crate) fn on_stand_in(&mut self, now: Now, id: ShardId, tenure: Epoch, out: &mut Vec<Effect>) {
        let topo = self.record.topology.clone();
        let me = self.record.node;
        let is_heir = |s: &&Shard| s.epoch == tenure && s.primary.node != me && s.members.contains(&me);
        if topo.shard(id).filter(is_heir).is_some() {
            self.ask_to_hand_over(now, None, id, out);
        }
    }

    /// A primary that rests gives its role to a healthy copy. One that could not do so keeps no other waiting.
    fn relieve(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) -> bool {
        let is_due = |s: &&Shard| topo.rests(s.primary.node) && self.membership.is_online(s.primary.node);
        let heirs = topo.shards.iter().filter(is_due).filter_map(|s| Some((s, self.heir(s, None)?)));
        let Some((shard, heir)) = heirs.min_by_key(|(s, _)| self.asked_at(s)) else { return false };
        if self.asked_at(shard).is_some() && self.may_replace(shard) {
            self.begin_replacing(now, topo, shard, out);
        } else {
            self.ask_to_stand_in(now, shard, heir, out);
        }
        true
    }

    /// P4: after failovers the primaries may stand in few zones. They are spread again, one at a time, once all has been
    /// well for long.
    fn balance_zones(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) -> bool {
        let move_ = self.uneven(topo).filter(|_| self.config.has_role_balance);
        let is_well = self.are_all_well(topo);
        let Role::Leader(leader) = &mut self.role else { return false };
        let Some((shard, heir)) = move_.filter(|_| is_well) else {
            leader.care.uneven_since = None;
            return false;
        };
        let since = *leader.care.uneven_since.get_or_insert(now.mono);
        if now.mono < since + self.times.long_well || now.mono < leader.care.next_act {
            return false;
        }
        let shard = topo.shard(shard).expect("just found");
        let (slots, heir_name) = (topo.slots_text(shard.id), topo.place_of(heir));
        out.push(Effect::Tell(format!(
            "{heir_name} takes slots {slots} from {}, whose zone has more primaries than others (P4)",
            topo.place_of(shard.primary.node)
        )));
        self.act(now);
        self.ask_to_stand_in(now, shard, heir, out);
        // If it fails, writes have waited for nothing: the next try is as far away as this one was.
        if let Role::Leader(leader) = &mut self.role {
            leader.care.uneven_since = None;
        }
        true
    }

    pub(super) fn are_all_well(&self, topo: &Topology) -> bool {
        topo.members.iter().all(|m| {
            self.membership.health(m.id) == Health::Online
                && self.vitals_of(m.id).is_well()
                && !topo.rests(m.id)
        })
    }

    /// A shard whose role would even out the zones, and who takes it: only where the difference is two or more.
    fn uneven(&self, topo: &Topology) -> Option<(ShardId, NodeId)> {
        let zones = topo.zones();
        if zones.len() < 2 {
            return None;
        }
        let by_zone = self.primaries_by_zone();
        let primaries_in = |zone: &str| by_zone.get(zone).copied().unwrap_or(0);
        topo.shards.iter().find_map(|shard| {
            let here = primaries_in(topo.zone_of(shard.primary.node));
            let target = zones.iter().filter(|z| primaries_in(z) + 2 <= here && topo.has_slots(shard.id));
            target.into_iter().find_map(|zone| Some((shard.id, self.heir(shard, Some(zone))?)))
        })
    }

    /// V9: a spare takes the place of a copy that is lost or rests for long. Who comes back later stays as one more copy.
    fn send_spare(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) -> bool {
        let is_gone = |node: NodeId| {
            let is_silent =
                self.membership.failed_since(node).is_some_and(|at| now.mono >= at + self.times.long_well);
            let long_ms = self.times.long_well.as_millis() as i64;
            let rests = topo.care_of(node).is_some_and(|r| r.is_resting && now.wall.0 >= r.since.0 + long_ms);
            is_silent || rests
        };
        let is_spare = |node: &NodeId| topo.member(*node).is_some_and(|m| m.is_spare);
        // Spares that have come already stand for those that are gone.
        let lacks = |shard: &&Shard| {
            let gone = shard.members.iter().filter(|m| is_gone(**m)).count();
            let came = shard.members.iter().filter(|m| is_spare(m)).count();
            topo.has_slots(shard.id) && self.membership.is_online(shard.primary.node) && gone > came
        };
        let Some(shard) = topo.shards.iter().find(lacks) else { return false };
        let is_free = |node: &NodeId| {
            let is_idle = topo.shard_of(*node).is_none_or(|s| s.members.len() == 1 && !topo.has_slots(s.id));
            is_idle
                && self.membership.is_online(*node)
                && !topo.rests(*node)
                && self.vitals_of(*node).is_well()
        };
        let beside = |node: &NodeId| {
            let zones = shard.members.iter().filter(|m| !is_gone(**m)).map(|m| topo.zone_of(*m));
            zones.filter(|zone| !zone.is_empty() && *zone == topo.zone_of(*node)).count()
        };
        let spares = topo.members.iter().filter(|m| m.is_spare).map(|m| m.id).filter(is_free);
        // P3: where no copy is yet, if there is a choice.
        let Some(node) = spares.min_by_key(|node| (beside(node), *node)) else { return false };
        let (spare, target) = (topo.place_of(node), shard.primary.node);
        out.push(Effect::Tell(format!(
            "{spare} is a spare, and becomes a replica of {}, whose shard lacks a copy (V9)",
            topo.place_of(target)
        )));
        self.marks.hit(Mark::V9Spare);
        self.act(now);
        self.submit_own(now, Request::Replicate { node, target }, out);
        true
    }

    /// A leader that should not vote lets another lead, so that it can be replaced as a voter.
    fn leave_lead(&mut self, now: Now, topo: &Topology) -> bool {
        let (me, unwanted) = (self.record.node, self.should_not_vote(now, topo));
        let heirs = topo.voters.iter().filter(|v| !unwanted.contains(&v.node) && v.node != me);
        let heirs = heirs.filter(|v| self.membership.is_online(v.node));
        let is_due = unwanted.contains(&me) && heirs.count() >= self.votes_needed();
        if is_due {
            self.step_down(now);
            self.election_at = now.mono + self.times.election * 4;
        }
        is_due
    }
}
