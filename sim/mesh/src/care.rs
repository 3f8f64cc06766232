//! Nodes that fall ill and operators who drain nodes and zones; what care may never do, and what CLUSTER EXPLAIN must say.

use super::world::World;
use gossip::care::{Drained, Vitals, drain_setting};
use gossip::explain::{Question, Severity};
use gossip::marks::Mark;
use gossip::{Command, Event, Request};
use proto::{Epoch, ShardId};
use std::collections::BTreeMap;

/// What has been seen of it over the whole run.
#[derive(Default)]
pub struct Watch {
    /// Who is ill in truth.
    ill: BTreeMap<usize, Illness>,
    /// How often each node has let another rest, as leader, and has had a living primary replaced.
    acts: BTreeMap<usize, (u32, u32)>,
    last_rest: Option<u64>,
    /// Who could not write its log until when.
    wrote: BTreeMap<usize, u64>,
    /// Terms in which nobody serves a shard while this node leads, and since when.
    unserved: BTreeMap<(ShardId, Epoch, usize), u64>,
}

struct Illness {
    since: u64,
    vitals: Vitals,
    /// It takes its lease, and yet hands nothing over.
    is_stuck: bool,
}

/// The leader hears of it within that time, unless the two are cut off from each other.
const NEWS_US: u64 = 1_500_000;

/// As long as the longest promise that a voter may give here, and half as long again: what lasts less ends by itself.
const LONG_US: u64 = 2_250_000;

impl World {
    /// A node falls ill, or is well again.
    pub(super) fn fall_ill(&mut self, target: usize) {
        if !self.care.ill.contains_key(&target) {
            // One in two cannot write its log any more.
            let vitals =
                if (self.now / 1000).is_multiple_of(2) { Vitals::LOG_FAILS } else { Vitals::DISK_FULL };
            return self.ail(target, vitals, (self.now / 2000).is_multiple_of(2));
        }
        self.recover(target);
    }
    fn recover(&mut self, target: usize) {
        if self.refuses_writes(target) {
            self.care.wrote.insert(target, self.now);
        }
        self.care.ill.remove(&target);
        self.say_vitals(target);
    }
    pub(super) fn ail(&mut self, target: usize, vitals: Vitals, is_stuck: bool) {
        self.care.ill.insert(target, Illness { since: self.now, vitals, is_stuck });
        self.say_vitals(target);
    }
    pub(super) fn refuses_writes(&self, i: usize) -> bool {
        self.care.ill.get(&i).is_some_and(|ill| ill.vitals == Vitals::LOG_FAILS)
    }
    pub(super) fn is_stuck(&self, i: usize) -> bool {
        self.care.ill.get(&i).is_some_and(|ill| ill.is_stuck)
    }
    pub(super) fn recover_all(&mut self) {
        Vec::from_iter(self.care.ill.keys().copied()).into_iter().for_each(|i| self.recover(i));
    }
    pub(super) fn say_vitals(&mut self, i: usize) {
        let vitals = self.care.ill.get(&i).map_or(Vitals::default(), |ill| ill.vitals);
        self.feed(i, Event::Vitals(vitals));
    }

    /// An operator drains a node or its zone, or has enough of it.
    pub(super) fn drain(&mut self, target: usize) {
        let Some(core) = &self.nodes[target].core else { return };
        let topo = core.topology().clone();
        let open = topo.drained().into_iter().next().map(|(what, _)| what);
        let id = self.nodes[target].id;
        let (what, value) = match open {
            Some(what) => (what, None),
            None if self.fault_rng.chance(400) => {
                (Drained::Zone(topo.zone_of(id).to_string()), Some(self.now.to_string()))
            }
            None => (Drained::Node(id), Some(self.now.to_string())),
        };
        self.command(target, Command::Decide(Request::Setting { name: drain_setting(&what), value }));
    }

    fn is_long_ill(&self, i: usize) -> bool {
        self.care.ill.get(&i).is_some_and(|ill| self.now > ill.since + NEWS_US)
    }

    /// A node has just stepped: V4 if it has had a living primary replaced, V5 and V7 if it has let somebody rest.
    pub(super) fn check_acts(&mut self, i: usize) {
        let count = |mark| self.nodes[i].core.as_ref().map_or(0, |c| c.marks().count(mark));
        let counts = (count(Mark::V3Rests), count(Mark::V4Replaced));
        let before = self.care.acts.insert(i, counts).unwrap_or_default();
        // It may have taken writes again since its leader heard of it last.
        let since = self.now.saturating_sub(NEWS_US);
        let has_cause = |i| self.refuses_writes(i) || self.care.wrote.get(&i).is_some_and(|at| *at > since);
        if counts.1 > before.1 && !(0..self.nodes.len()).any(has_cause) {
            self.fail("V4: a primary is replaced against its will, and all of them take writes".into());
        }
        if counts.0 <= before.0 {
            return;
        }
        let pause_us = 2 * self.plan.wait_ms * 1000;
        if self.care.last_rest.is_some_and(|at| self.now < at + pause_us * 9 / 10) {
            self.fail("V5: two nodes were let rest one right after the other".into());
        }
        self.care.last_rest = Some(self.now);
        let ill = (0..self.nodes.len()).filter(|i| self.is_long_ill(*i)).count();
        if ill * 3 > self.nodes.len() {
            self.fail(format!("V7: {ill} of {} nodes are ill, and care acts", self.nodes.len()));
        }
    }

    /// V6: a role is offered to `to`.
    pub(super) fn check_heir(&mut self, from: usize, to: usize) {
        let id = self.nodes[to].id;
        let is_known = self.nodes[from].core.as_ref().is_some_and(|c| !c.vitals_of(id).is_well());
        if is_known && self.is_long_ill(to) {
            self.fail(format!("V6: n{to} is ill and is offered a role"));
        }
    }

    /// For each shard that nobody has served for a while the leader knows why.
    pub(super) fn check_explained(&mut self) {
        let is_leader = |i: &usize| self.nodes[*i].core.as_ref().is_some_and(|c| c.is_leader());
        let Some(leader) = (0..self.nodes.len()).find(is_leader) else { return };
        let clock = self.nodes[leader].clock(self.now);
        let Some(core) = &self.nodes[leader].core else { return };
        let topo = core.topology();
        let serves = |id: ShardId| {
            let served = self.nodes.iter().filter(|n| n.is_lease_valid(self.now));
            served.filter_map(|n| n.core.as_ref()?.tenure()).any(|(shard, _)| shard == id)
        };
        let open = topo.shards.iter().filter(|s| topo.has_slots(s.id) && !serves(s.id));
        let open: Vec<(ShardId, Epoch, usize)> = open.map(|s| (s.id, s.epoch, leader)).collect();
        let (now, known) = (self.now, std::mem::take(&mut self.care.unserved));
        let since = |term: &(ShardId, Epoch, usize)| known.get(term).copied().unwrap_or(now);
        let is_long = open.iter().any(|term| now > since(term) + LONG_US);
        if is_long {
            // As whoever asks the shard's primary: the leader answers, and the primary adds what it alone knows.
            let found = core.explain(clock, &Question::All);
            let alone = self.nodes.iter().filter(|n| n.core.as_ref().is_some_and(|c| c.tenure().is_some()));
            let alone = alone.flat_map(|n| {
                let core = n.core.as_ref().expect("it has a term");
                core.explain_more(n.clock(self.now), Vec::new())
            });
            if !found.iter().chain(&alone.collect::<Vec<_>>()).any(|f| f.severity == Severity::Error) {
                return self.fail(format!("{open:?} not served, and n{leader} says only {found:?}"));
            }
        }
        self.care.unserved = open.into_iter().map(|term| (term, since(&term))).collect();
    }
}
