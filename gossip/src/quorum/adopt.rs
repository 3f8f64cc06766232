//! Taking up a decided version: the one place where a node's topology changes.

use super::Role;
use crate::config::Mutation;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::topology::{Delta, Shard, Topology};
use crate::wire::Message;
use proto::{Epoch, NodeId, Now};
use std::sync::Arc;

impl Core {
    /// `deltas` lead from our version to `value`; empty when the whole value came. `is_ours`: decided by our leading.
    pub(crate) fn adopt(
        &mut self,
        now: Now,
        value: Arc<Topology>,
        deltas: Vec<Delta>,
        is_ours: bool,
        out: &mut Vec<Effect>,
    ) {
        let old = std::mem::replace(&mut self.record.topology, value.clone());
        // A12: only upwards; what was accepted for an instance that is closed is void; `promised` stays.
        assert!(value.order() > old.order(), "A12: {:?} after {:?}", value.order(), old.order());
        self.record.accepted = None;
        self.hash = deltas.last().map_or_else(|| value.hash(), |d| d.hash);
        self.spread.keep(deltas);
        if value.voters != old.voters {
            self.marks.hit(Mark::VotersChanged);
        }
        if value.cfg != old.cfg && !self.mutated(Mutation::W3) {
            // W3: under the voters before me a primary may still hold a lease that I know nothing of.
            self.promises.blanket(now.mono + self.longest_wait(&old).max(self.longest_wait(&value)));
        }
        // W7: a new term is born with a promise, or it would be replaced before its first request arrives.
        for shard in &value.shards {
            if old.shard(shard.id).is_none_or(|s| s.primary != shard.primary || s.epoch != shard.epoch) {
                self.promises.promise(shard.primary, now.mono + self.promise_length());
            }
        }
        self.promises.adopted(value.ver, now.mono);
        self.vote.confirmed.forget_ended_terms(&old, &value);
        self.vote.mask_dirty = true;
        self.vote.mask.clear();
        self.membership.follow(&value, now.mono);
        // A term that begins anew for a dead primary says nothing of it.
        let has_changed = |shard: &&Shard| {
            old.shard(shard.id).is_some_and(|former| former.primary.node != shard.primary.node)
        };
        for shard in value.shards.iter().filter(has_changed) {
            self.membership.on_promoted(shard.primary.node, now.mono + self.times.suspicion, now.mono);
        }
        let me = self.record.node;
        let (was, is) = (old.shard_of(me).map(|s| s.id), value.shard_of(me).map(|s| s.id));
        match concerns(me, &old, &value) {
            true => self.persist(out),
            // A majority holds it as accepted: a node that forgets it learns it again.
            false => self.persist_soon(out),
        }
        if was.is_some() && is.is_some() && was != is {
            // D10: what is held belongs to another shard; before it goes, the generation does.
            self.end_generation(out);
        }
        out.push(Effect::Adopted(value.clone()));
        if !is_ours && !matches!(self.role, Role::Follower) {
            self.step_down(now);
        }
        if value.settings != old.settings {
            self.act(now);
        }
        self.refuse_term(&old, out);
        self.take_up_tenure(now, out);
        self.settle_submissions(out);
        if value.member(me).is_none() {
            self.on_removed(now, out);
        }
    }

    /// D16: a node that was promoted for a copy which it has given up since it was asked does not become primary. A former primary serves
    /// what it has, and so does who was named by TAKEOVER.
    fn refuse_term(&mut self, old: &Topology, out: &mut Vec<Effect>) {
        let (me, topo) = (self.record.node, self.record.topology.clone());
        let Some(shard) = topo.tenure_of(self.me()).filter(|shard| !shard.strict) else { return };
        let was_other = old.shard(shard.id).is_some_and(|former| former.primary.node != me);
        let is_taken_over = shard.lossy && shard.contains_in_sync(me, self.record.generation);
        let is_empty = self.position.epoch == Epoch(0) && topo.has_slots(shard.id);
        if was_other && is_empty && !is_taken_over && !self.mutated(Mutation::D18) {
            self.void_term = Some(shard.epoch);
            // So that the voters need not wait for a lease that nobody has.
            for voter in &topo.voters {
                let message = Message::Release { boot: self.record.boot, tenure: shard.epoch };
                self.send(voter.node, message, out);
            }
        }
    }

    pub(crate) fn on_decided(&mut self, now: Now, from: NodeId, chain: Vec<Delta>, out: &mut Vec<Effect>) {
        let (mut topo, mut hash) = (self.record.topology.clone(), self.hash);
        let mut applied = Vec::new();
        for delta in chain.into_iter().filter(|d| d.ver > self.record.topology.ver) {
            let Some(next) = delta.apply(&topo, hash) else {
                self.need_topology(now, from, out);
                break;
            };
            (topo, hash) = (Arc::new(next), delta.hash);
            applied.push(delta);
        }
        if !applied.is_empty() {
            self.adopt(now, topo, applied, false, out);
            self.pass_on(out);
        }
    }

    pub(crate) fn on_decided_full(&mut self, now: Now, topology: Topology, out: &mut Vec<Effect>) {
        let is_newer = topology.cluster == self.record.cluster()
            && topology.order() > self.record.topology.order()
            && topology.check().is_ok();
        // A14: a lineage that a guest has begun alone is none of ours.
        let is_guests = topology.lineage > self.record.topology.lineage
            && self.record.topology.is_guest(topology.by.node)
            && !self.record.topology.is_guest(self.record.node);
        if is_guests {
            return;
        }
        if is_newer {
            self.marks.hit(Mark::FullTopology);
            self.adopt(now, Arc::new(topology), Vec::new(), false, out);
            self.pass_on(out);
        }
    }

    pub(crate) fn on_need_topo(
        &mut self,
        now: Now,
        from: NodeId,
        ver: Epoch,
        hash: u64,
        out: &mut Vec<Effect>,
    ) {
        if ver < self.record.topology.ver || hash != self.hash {
            self.send_topology(now, from, ver, Some(hash), out);
        }
    }
}

/// Whether a version changes anything that this node must know after a restart: its place, its term, who votes.
fn concerns(me: NodeId, old: &Topology, new: &Topology) -> bool {
    let place = |topo: &Topology| {
        let shard = topo.shard_of(me).map(|s| (s.id, s.primary, s.epoch, s.in_sync.clone(), s.strict));
        (topo.cluster, topo.lineage, topo.cfg, topo.seal.is_some(), topo.member(me).cloned(), shard)
    };
    place(old) != place(new) || old.settings != new.settings
}

impl Core {
    /// The longest promise that any voter of this version may have given (W3, W15).
    pub(crate) fn longest_wait(&self, topo: &Topology) -> std::time::Duration {
        let bound = topo.longest_promise().filter(|_| !self.mutated(Mutation::W15));
        self.times.wait.max(bound.unwrap_or_default())
    }

    pub(crate) fn need_topology(&mut self, now: Now, from: NodeId, out: &mut Vec<Effect>) {
        if self.spread.may_ask(from, now.mono, self.times.resend) {
            let message = Message::NeedTopo { ver: self.record.topology.ver, hash: self.hash };
            self.send(from, message, out);
        }
    }
}
