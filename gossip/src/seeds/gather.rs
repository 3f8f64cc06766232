//! Empty nodes find the cluster at their seeds, or each other (G1 to G3).

use super::Answer;
use crate::admin::Request;
use crate::config::Mutation;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::topology::Primary;
use crate::wire::Packet;
use crate::wire::envelope::{BusAddress, Shape};
use proto::{Mono, Now};

impl Core {
    /// Whether this node has seeds, and no cluster with slots yet. Nodes that an operator has brought together are left alone.
    pub(crate) fn is_gathering(&self) -> bool {
        let topo = &self.record.topology;
        let is_meant = self.config.shape.is_some_and(|shape| shape.shards > 0 || topo.members.len() == 1);
        is_meant && !topo.is_formed() && topo.removed_at().is_none()
    }

    /// What this node offers to others. `None`: it takes no role.
    pub(crate) fn offered_shape(&self) -> Option<Shape> {
        let topo = &self.record.topology;
        let shape = self.config.shape.filter(|_| topo.removed_at().is_none())?;
        if !self.is_alone_with_keys() {
            return Some(shape);
        }
        // G1: a role would delete them. The old copy of a node that was replaced may go, but not into a new cluster.
        topo.replaced().any(|node| node == self.record.node).then_some(Shape { shards: 0, ..shape })
    }

    fn is_alone_with_keys(&self) -> bool {
        self.seeds.lookup.has_keys && self.record.topology.members.len() == 1 && self.is_gathering()
    }

    pub(super) fn gather(&mut self, now: Now, out: &mut Vec<Effect>) {
        let topo = self.record.topology.clone();
        if topo.members.len() > 1 {
            if self.should_leave(now.mono) {
                self.leave_gathering(now, out);
            }
            return;
        }
        match (self.cluster_to_join(), &topo.seal) {
            (Some(at), None) => self.seal_for(now, at.ip, at.port, out),
            // It brings no slots, so no harm is done if the other side takes it after all.
            (None, Some(seal)) if !self.meets.is_joining() && self.unanswered().is_none() => {
                self.submit_own(now, Request::Unseal { join: seal.join }, out)
            }
            _ => {}
        }
    }

    /// G1, G2: where a cluster answers that goes before ours. All nodes order them alike.
    pub(crate) fn cluster_to_join(&self) -> Option<BusAddress> {
        // Before the first lookup it is not known whether this node has keys.
        let has_looked = self.seeds.lookup != super::Lookup::default();
        let shape = self.offered_shape().filter(|_| has_looked && self.is_gathering())?;
        let may_gather = shape.shards > 0 && self.unanswered().is_none();
        let is_open = |answer: &Answer| match answer.is_formed {
            true => !self.mutated(Mutation::G1),
            false => may_gather && answer.may_form,
        };
        let open = self.seeds.answers.iter().filter(|(_, answer)| is_open(answer));
        // Of one cluster, the node that has answered last: the others may be gone, or cut off from their leader.
        let (address, best) =
            open.min_by_key(|(_, a)| (!a.is_formed, a.is_alone, a.cluster, std::cmp::Reverse(a.at)))?;
        (best.cluster != self.record.cluster()).then(|| address.clone())
    }

    /// G2: the only voter ends its cluster for one that goes before it. The others leave when the voter is lost and new nodes have come.
    fn should_leave(&self, now: Mono) -> bool {
        let [voter] = self.record.topology.voters[..] else { return false };
        if self.is_voter() {
            return self.record.accepted.is_none() && self.cluster_to_join().is_some();
        }
        let is_lost =
            self.membership.failed_since(voter.node).is_some_and(|at| now >= at + self.times.wait * 2);
        let is_elsewhere = |answer: &Answer| answer.cluster != self.record.cluster();
        is_lost && self.unanswered().is_none() && self.seeds.answers.values().any(is_elsewhere)
    }

    /// G2: a later life of the only voter speaks from another cluster, so ours will never decide again.
    pub(crate) fn follow_voter_out(&mut self, now: Now, packet: &Packet, out: &mut Vec<Effect>) {
        let topo = &self.record.topology;
        let [voter] = topo.voters[..] else { return };
        let is_later =
            |was: Primary| was.node == packet.from && was.store != packet.store && was.boot < packet.boot;
        if self.is_gathering() && topo.shard_of(voter.node).is_some_and(|shard| is_later(shard.primary)) {
            self.leave_gathering(now, out);
        }
    }

    fn leave_gathering(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.marks.hit(Mark::G2Left);
        self.seeds.answers.clear();
        self.begin_anew(now, false, None, out);
    }

    /// Names a seed behind which there may be a cluster.
    fn unanswered(&self) -> Option<String> {
        let lookup = &self.seeds.lookup;
        if self.mutated(Mutation::G3) {
            return None;
        }
        if let Some(word) = lookup.unresolved.first() {
            return Some(format!("the seed {word:?} to resolve"));
        }
        if lookup.seeds.is_empty() {
            return Some("its seeds to resolve".into());
        }
        let is_silent = |seed: &&BusAddress| !self.seeds.answers.contains_key(seed);
        let silent = lookup.seeds.iter().find(is_silent)?;
        Some(format!("an answer from the seed with the cluster bus at {silent}"))
    }

    /// G3: what keeps this cluster from forming, beside the number of its nodes.
    pub(super) fn doubt(&self) -> Option<String> {
        if self.cluster_to_join().is_some() {
            return Some("the cluster at its seeds to take it in".into());
        }
        let is_apart =
            |answer: &Answer| answer.cluster != self.record.cluster() && !self.mutated(Mutation::G1);
        let apart = self.seeds.answers.iter().find(|(_, answer)| is_apart(answer));
        self.unanswered()
            .or_else(|| apart.map(|(at, _)| format!("the seed with the cluster bus at {at} to join")))
    }

    /// What a node with seeds waits for until its cluster has slots.
    pub(crate) fn awaited(&self) -> Option<String> {
        let shape = self.config.shape.filter(|_| self.is_gathering())?;
        if self.offered_shape().is_none() {
            let text = "This node holds keys, and joins no cluster by itself since that would delete them. Start it with an empty \
                        directory, or send it FLUSHALL";
            return Some(text.into());
        }
        let topo = &self.record.topology;
        let able = topo
            .members
            .iter()
            .filter(|m| !m.is_spare && !topo.is_guest(m.id) && self.membership.is_online(m.id));
        let (count, needed) = (able.count(), shape.nodes());
        let what = match self.doubt() {
            _ if self.is_alone_with_keys() => "its cluster, in which another node has taken its place".into(),
            _ if shape.shards == 0 && self.cluster_to_join().is_none() => self
                .unanswered()
                .unwrap_or_else(|| "a cluster at its seeds. With cluster-shards 0 it forms none".into()),
            Some(doubt) => doubt,
            None if count < needed => format!(
                "more nodes: {count} of {needed} are there, for cluster-shards {} and cluster-replicas {}",
                shape.shards, shape.replicas
            ),
            None if self.lacks_zones(shape) => {
                "nodes in other zones, since cluster-placement is strict".into()
            }
            None => format!("{} to form the cluster", topo.place_of(topo.voters[0].node)),
        };
        Some(format!("This node waits for {what}"))
    }
}
