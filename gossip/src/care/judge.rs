//! Which nodes are ill, and which of them are to rest: the leader's side of V5 to V8.

use super::replace::Replacing;
use super::rest::care_setting;
use super::{Heal, Rest, Vitals};
use crate::Mutation;
use crate::admin::successor;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::quorum::Role;
use crate::topology::{SETTINGS_MAX, Topology};
use crate::wire::Message;
use proto::view::Health;
use proto::{Epoch, Mono, NodeId, Now, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// What a leader keeps of it. A new leader begins anew: what was decided is in the topology.
#[derive(Debug)]
pub(crate) struct Care {
    /// What nodes that are ill have said of themselves.
    ills: BTreeMap<NodeId, Vitals>,
    /// What members have last said of their copies, unless these are usable.
    copies: BTreeMap<NodeId, CopyState>,
    /// Since when those that rest have been well.
    well: BTreeMap<NodeId, Mono>,
    /// V5: nothing is done before.
    pub next_act: Mono,
    /// The term of each shard in which a replica was last asked to take the role, and when.
    pub asked: BTreeMap<ShardId, (Epoch, Mono)>,
    /// V4
    pub replacing: Option<Replacing>,
    /// What was said last about each node that is ill.
    told: BTreeMap<NodeId, String>,
    /// Since when the zones' shares of primaries have been uneven (P4).
    pub uneven_since: Option<Mono>,
    /// Since when all members have been well, and no search for an exchange of replicas has failed (P7).
    pub well_since: Option<Mono>,
}

/// The first number of `Vitals`. Leaders below feature level 8 know only 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyState {
    Usable = 0,
    /// A failover would not accept it (D18, D19).
    Lacking = 1,
    /// A19
    Loading = 2,
}

impl CopyState {
    pub fn read(number: u32) -> CopyState {
        let known =
            [CopyState::Lacking, CopyState::Loading].into_iter().find(|state| *state as u32 == number);
        known.unwrap_or(CopyState::Usable)
    }
}

impl Care {
    /// `after`: when this leader may act first. It does not know what happened before it led.
    pub fn new(after: Mono) -> Care {
        Care {
            ills: BTreeMap::new(),
            copies: BTreeMap::new(),
            well: BTreeMap::new(),
            next_act: after,
            asked: BTreeMap::new(),
            replacing: None,
            told: BTreeMap::new(),
            uneven_since: None,
            well_since: None,
        }
    }
}

/// So often a node says at once that it is well again. After that it repeats it once in as many periods, since the leader may have been
/// cut off from it: a leader takes a node for ill until it hears otherwise.
const REPEATS: u32 = 10;
/// A replica says that it has no copy after this time. Choice: most first syncs are over by then.
const FIRST_SYNC: Duration = Duration::from_secs(5);
/// A day: who falls ill again within it stays away for longer.
const RELAPSE: Duration = Duration::from_secs(24 * 3600);

impl Core {
    /// What this leader knows of a node's own judgement; well if it has heard nothing.
    pub fn vitals_of(&self, node: NodeId) -> Vitals {
        let Role::Leader(leader) = &self.role else { return Vitals::default() };
        if node == self.record.node {
            self.vitals
        } else {
            leader.care.ills.get(&node).copied().unwrap_or_default()
        }
    }

    pub(crate) fn on_own_vitals(&mut self, now: Now, vitals: Vitals) {
        if vitals != self.vitals {
            self.vitals = vitals;
            self.repeat_vitals(now.mono);
        }
    }

    pub(crate) fn repeat_vitals(&mut self, now: Mono) {
        self.next_vitals = now;
        self.vitals_until = now + self.times.vitals_period * REPEATS;
    }

    /// Only the leader knows that of others.
    pub(crate) fn copy_state(&self, node: NodeId) -> CopyState {
        let is_own = node == self.record.node;
        match &self.role {
            _ if is_own && self.is_loading => CopyState::Loading,
            _ if is_own && self.reports_no_copy => CopyState::Lacking,
            Role::Leader(leader) if !is_own => {
                leader.care.copies.get(&node).copied().unwrap_or(CopyState::Usable)
            }
            _ => CopyState::Usable,
        }
    }

    /// Whether a member answers, and has yet to load its data.
    pub(crate) fn is_member_loading(&self, node: NodeId) -> bool {
        self.copy_state(node) == CopyState::Loading && self.membership.health(node) != Health::Failed
    }

    pub(crate) fn send_vitals(&self, to: NodeId, out: &mut Vec<Effect>) {
        let mut numbers = [0; 8];
        numbers[0] = self.copy_state(self.record.node) as u32;
        self.send(to, Message::Vitals { bits: self.vitals.0, numbers }, out);
    }

    /// In a strict shard the in-sync set tells instead.
    fn judge_own_copy(&mut self, now: Mono) {
        let (topo, me) = (&self.record.topology, self.record.node);
        let lacks_copy = !self.has_current_copy(now)
            && self.shard_of(me).is_some_and(|s| s.primary.node != me && !s.strict && topo.has_slots(s.id));
        self.no_copy_since = lacks_copy.then(|| self.no_copy_since.unwrap_or(now));
        let reports_no_copy = self.no_copy_since.is_some_and(|since| now >= since + FIRST_SYNC);
        if reports_no_copy != self.reports_no_copy {
            self.reports_no_copy = reports_no_copy;
            self.repeat_vitals(now);
        }
    }

    /// Tells the leader how this node fares: when that changes, then for as long as it is ill and some times more, and now and then.
    /// A replica that is ill also tells its primary, which chooses its successor when it shuts down.
    pub(crate) fn tick_vitals(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.judge_own_copy(now.mono);
        if now.mono < self.next_vitals {
            return;
        }
        let Some(leader) = self.leader() else { return };
        let is_usable = self.copy_state(self.record.node) == CopyState::Usable;
        let is_said = self.vitals.is_well() && is_usable && now.mono >= self.vitals_until;
        self.next_vitals = now.mono + self.times.vitals_period * if is_said { REPEATS } else { 1 };
        let me = self.record.node;
        let primary = self.record.topology.shard_of(me).map(|shard| shard.primary.node);
        let primary = primary.filter(|node| *node != leader && !self.vitals.is_well());
        for node in std::iter::once(leader).chain(primary).filter(|node| *node != me) {
            self.send_vitals(node, out);
        }
    }

    pub(crate) fn on_vitals(&mut self, now: Mono, from: NodeId, vitals: Vitals, copy: CopyState) {
        self.note_replica_vitals(now, from, vitals);
        if self.copy_state(from) == CopyState::Loading
            && copy != CopyState::Loading
            && let Some(shard) = self.shard_of(from)
        {
            // A19: it is asked for its position before its silence counts.
            self.forget_collecting(shard.id);
        }
        let Role::Leader(leader) = &mut self.role else { return };
        if copy == CopyState::Usable {
            leader.care.copies.remove(&from);
        } else {
            leader.care.copies.insert(from, copy);
        }
        if vitals.is_well() {
            leader.care.ills.remove(&from);
        } else {
            leader.care.ills.insert(from, vitals);
        }
    }

    /// Members that are ill and have no rest yet, with what is wrong.
    fn ill_members(&self, topo: &Topology) -> Vec<(NodeId, Vitals)> {
        let members = topo.members.iter().map(|m| (m.id, self.vitals_of(m.id)));
        members.filter(|(node, ills)| !ills.is_well() && !topo.rests(*node)).collect()
    }

    /// V7: so many are ill that the cause is not theirs.
    pub(crate) fn is_braked(&self) -> bool {
        let topo = &self.record.topology;
        let sick = |m: NodeId| !self.vitals_of(m).is_well() || !self.membership.is_online(m);
        let ill = topo.members.iter().filter(|m| sick(m.id)).count();
        ill * 3 > topo.members.len() && !self.mutated(Mutation::V7)
    }

    /// One look at all who are ill or rest. True: something was asked for.
    pub(crate) fn judge_ills(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        leader.care.ills.retain(|node, _| topo.member(*node).is_some());
        leader.care.copies.retain(|node, _| topo.member(*node).is_some());
        if self.let_return(now, topo, out) {
            return true;
        }
        let ill = self.ill_members(topo);
        let Role::Leader(leader) = &mut self.role else { return false };
        leader.care.told.retain(|node, _| ill.iter().any(|(id, _)| id == node));
        let mut due = None;
        for (node, ills) in ill {
            let seen = format!("{} is ill: {}", topo.place_of(node), ills.describe());
            let (verdict, may_act) = self.verdict(now, topo, node, due.is_none());
            self.tell_once(node, format!("{seen}. {verdict}"), out);
            due = due.or(may_act.then_some((node, ills)));
        }
        let Some((node, ills)) = due else { return false };
        let trial = match topo.care_of(node) {
            // V8: the trial doubles with each relapse within a day.
            Some(last) => (last.trial * 2).min(self.times.trial * 60),
            None => self.times.trial,
        };
        let rest = Rest { is_resting: true, since: now.wall, trial, ills };
        self.marks.hit(Mark::V3Rests);
        // What failed before it was ill says nothing of now (V4).
        if let Role::Leader(leader) = &mut self.role {
            leader.care.asked.clear();
        }
        self.act(now);
        self.decide_rest(now, topo, node, Some(rest), out);
        true
    }

    /// What is to be done about a node that is ill, in words, and whether it may be done now. `is_first`: no other node is due.
    fn verdict(&self, now: Now, topo: &Topology, node: NodeId, is_first: bool) -> (String, bool) {
        let served = topo.shards.iter().find(|s| s.primary.node == node && topo.has_slots(s.id));
        let Role::Leader(leader) = &self.role else { return Default::default() };
        if self.is_braked() {
            return (
                "Nothing is done, since more than a third of the nodes are ill or silent (V7)".into(),
                false,
            );
        }
        if served.is_some_and(|shard| self.heir(shard, None).is_none()) {
            return ("It keeps its role, since no other copy is healthy (V6)".into(), false);
        }
        // The best replica changes with each write, so its name would repeat the line.
        let act = if served.is_some() { "A replica takes its role, and it rests" } else { "It rests" };
        let is_due = is_first && (now.mono >= leader.care.next_act || self.mutated(Mutation::V5));
        match self.config.heal {
            Heal::Yes if is_due => (format!("{act} until it has been well for a while (V3)"), true),
            Heal::Yes => ("Healing waits, since the cluster pauses after each change (V5)".into(), false),
            Heal::Advise => (format!("With heal yes this would follow: {act} (V3)"), false),
            Heal::No => ("Nothing is done, since heal is no".into(), false),
        }
    }

    /// V8: who has been well for its trial comes back.
    fn let_return(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) -> bool {
        for member in &topo.members {
            let Some(rest) = topo.care_of(member.id) else { continue };
            if !rest.is_resting {
                if now.wall.0 - rest.since.0 > RELAPSE.as_millis() as i64 {
                    self.decide_rest(now, topo, member.id, None, out);
                    return true;
                }
                continue;
            }
            let is_well = self.vitals_of(member.id).is_well() && self.membership.is_online(member.id);
            let Role::Leader(leader) = &mut self.role else { return false };
            if !is_well {
                leader.care.well.remove(&member.id);
                continue;
            }
            let since = *leader.care.well.entry(member.id).or_insert(now.mono);
            if now.mono >= since + rest.trial {
                leader.care.well.remove(&member.id);
                let back = Rest { is_resting: false, since: now.wall, ..rest };
                self.marks.hit(Mark::V8Returned);
                out.push(Effect::Tell(format!(
                    "{} has been well for {} s and takes roles again (V8)",
                    topo.place_of(member.id),
                    rest.trial.as_secs()
                )));
                self.decide_rest(now, topo, member.id, Some(back), out);
                return true;
            }
        }
        false
    }

    /// For the next version or not at all: a request could be decided much later, when it is not true any more (A11).
    fn decide_rest(
        &mut self,
        now: Now,
        topo: &Topology,
        node: NodeId,
        rest: Option<Rest>,
        out: &mut Vec<Effect>,
    ) {
        let Role::Leader(leader) = &self.role else { return };
        let mut next = successor(topo, leader.ballot);
        next.set(&care_setting(node), rest.map(|rest| rest.to_string()));
        if next.settings.len() <= SETTINGS_MAX {
            self.propose(now, Arc::new(next), Vec::new(), out);
        }
    }

    /// V5: the next act comes later.
    pub(crate) fn act(&mut self, now: Now) {
        self.pause_care(now, self.times.care_pause);
    }
    /// V5: after a failover the cluster is left alone.
    pub(crate) fn settle_care(&mut self, now: Now) {
        self.pause_care(now, self.times.care_settle);
    }
    fn pause_care(&mut self, now: Now, pause: Duration) {
        if let Role::Leader(leader) = &mut self.role {
            leader.care.next_act = leader.care.next_act.max(now.mono + pause);
        }
    }

    /// V11
    fn tell_once(&mut self, node: NodeId, line: String, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.care.told.get(&node) != Some(&line) {
            leader.care.told.insert(node, line.clone());
            out.push(Effect::Tell(line));
        }
    }

    /// What was last said about nodes that are ill, for CLUSTER EXPLAIN.
    pub(crate) fn told_of_ills(&self) -> Vec<(NodeId, String)> {
        let Role::Leader(leader) = &self.role else { return Vec::new() };
        leader.care.told.iter().map(|(node, line)| (*node, line.clone())).collect()
    }
}
