//! The leader gives roles to members that have seeds and no role (G3 to G6, G8), one version at a time.

use super::{REPLACED_SETTING, fill, layout};
use crate::admin::{Request, successor};
use crate::config::Mutation;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::topology::{Ballot, Member, Shard, Topology};
use crate::wire::envelope::Shape;
use proto::{Epoch, Mono, NodeId, Now, ShardId, Slot, SlotRange};
use std::sync::Arc;

/// Nodes that [`REPLACED_SETTING`] names; the oldest is dropped. So many ids fit into a setting.
const REPLACED_MAX: usize = 96;

impl Topology {
    /// Whether a member holds nothing, and nothing is on its way to it.
    fn is_idle(&self, node: NodeId) -> bool {
        self.shard_of(node).is_none_or(|shard| shard.members.len() == 1 && self.is_unused(shard.id))
    }
    /// Whether a member is idle, or a replica of a shard that holds nothing.
    fn is_dispensable(&self, node: NodeId) -> bool {
        let is_replica_of_unused = |shard: &Shard| shard.primary.node != node && self.is_unused(shard.id);
        self.is_idle(node) || self.shard_of(node).is_some_and(is_replica_of_unused)
    }
    fn is_unused(&self, shard: ShardId) -> bool {
        let is_target = self.moves.iter().any(|m| m.to == shard) || self.hints.iter().any(|h| h.to == shard);
        !self.is_in_use(shard) && !is_target
    }

    fn set_replaced(&mut self, nodes: impl Iterator<Item = NodeId>) {
        let words: Vec<String> = nodes.map(|node| node.to_string()).collect();
        let kept = &words[words.len().saturating_sub(REPLACED_MAX)..];
        self.set(REPLACED_SETTING, (!kept.is_empty()).then(|| kept.join(" ")));
    }
}

impl Core {
    /// True: a version was proposed.
    pub(crate) fn give_roles(
        &mut self,
        now: Now,
        topo: &Topology,
        ballot: Ballot,
        out: &mut Vec<Effect>,
    ) -> bool {
        let has_seeds = topo.members.iter().any(|member| self.shape_of(member.id).is_some());
        if !has_seeds || topo.seal.is_some() {
            return false;
        }
        let mut next = successor(topo, ballot);
        let free = self.free(topo);
        let change = match topo.is_formed() {
            false => self.form(&free, &mut next),
            true => self.mend(now.mono, &free, &mut next).or_else(|| self.grow(&free, &mut next)),
        };
        let change = change
            .or_else(|| self.review_replaced(now.mono, &mut next))
            .or_else(|| self.fill(now.mono, &mut next));
        self.remove_replaced(now, topo, out);
        self.give_up_lost_cache(now, topo, out);
        let Some((mark, line)) = change else { return false };
        if let Err(rule) = next.check() {
            out.push(Effect::Log(format!("Not done, because of {rule}: {line}")));
            return false;
        }
        self.marks.hit(mark);
        out.push(Effect::Tell(line));
        self.ask_to_step_aside(topo, &next, out);
        self.propose(now, Arc::new(next), Vec::new(), out);
        true
    }

    /// Members that wait for a role.
    fn free<'a>(&self, topo: &'a Topology) -> Vec<&'a Member> {
        let is_free = |member: &&Member| {
            let node = member.id;
            let is_well = self.membership.is_online(node) && !topo.rests(node) && !topo.is_guest(node);
            let has_term =
                || topo.shard_of(node).is_some_and(|s| Some(s.primary) == self.promises.process(node));
            let is_replaced = || topo.replaced().any(|replaced| replaced == node);
            self.shape_of(node).is_some()
                && !self.is_spare(node)
                && is_well
                && topo.is_idle(node)
                && has_term()
                && !is_replaced()
        };
        topo.members.iter().filter(is_free).collect()
    }

    /// P3
    pub(crate) fn may_follow(&self, node: NodeId, primary: NodeId) -> bool {
        !self.config.is_placement_strict || !self.record.topology.is_needlessly_beside(node, primary)
    }

    /// `None`: there are too few nodes, or too few zones.
    fn groups(&self, free: &[&Member], shards: usize, copies: usize) -> Option<Vec<Vec<NodeId>>> {
        let are_enough = shards > 0 && free.len() >= shards * copies;
        let groups = are_enough.then(|| layout::groups(&self.record.topology, free, shards, copies))?;
        let is_placed = |group: &Vec<NodeId>| group[1..].iter().all(|node| self.may_follow(*node, group[0]));
        groups.iter().all(is_placed).then_some(groups)
    }

    pub(super) fn lacks_zones(&self, shape: Shape) -> bool {
        let free = self.free(&self.record.topology);
        free.len() >= shape.nodes() && self.groups(&free, shape.shards.into(), shape.copies()).is_none()
    }

    /// G3: one version gives all roles and all slots.
    fn form(&self, free: &[&Member], next: &mut Topology) -> Option<(Mark, String)> {
        let shape = self.offered_shape().filter(|_| self.is_gathering() && self.doubt().is_none())?;
        let count = usize::from(shape.shards);
        let shards = make_shards(next, &self.groups(free, count, shape.copies())?);
        share_unowned_slots(next, &shards);
        let line = format!(
            "The cluster forms, with cluster-shards {count} and cluster-replicas {} (G3)",
            shape.replicas
        );
        Some((Mark::G3Formed, line))
    }

    /// G6: the new nodes say how many shards there should be, since the others may get the new file later.
    fn grow(&self, free: &[&Member], next: &mut Topology) -> Option<(Mark, String)> {
        let shape = free.iter().filter_map(|member| self.shape_of(member.id)).max()?;
        let willing: Vec<&Member> =
            free.iter().copied().filter(|m| self.shape_of(m.id) == Some(shape)).collect();
        let lacking = usize::from(shape.shards).saturating_sub(next.shards_in_use().count());
        let groups = self.groups(&willing, lacking.min(willing.len() / shape.copies()), shape.copies())?;
        let shards = make_shards(next, &groups);
        share_unowned_slots(next, &shards);
        for shard in shards {
            next.set(&fill::setting(shard), Some("yes".into()));
        }
        let primaries: Vec<String> = groups.iter().map(|group| next.place_of(group[0])).collect();
        let line = format!(
            "The cluster grows to cluster-shards {}. New primaries: {} (G6)",
            shape.shards,
            primaries.join(", ")
        );
        (!self.mutated(Mutation::G6)).then_some((Mark::G6Grown, line))
    }

    /// Whether a member has failed for a node timeout, or has failed and a new node has its name or address.
    fn is_lost(&self, now: Mono, member: &Member, free: &[&Member]) -> bool {
        let failed = self.membership.failed_since(member.id);
        failed.is_some_and(|at| now >= at + self.times.wait || free.iter().any(|new| is_heir(new, member)))
    }

    /// G8: without files nothing is left of a shard whose nodes have all come back as new ones. Its slots are given up, and G6 goes on.
    fn give_up_lost_cache(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) {
        if !self.data_policy.is_cache || self.submissions.has_own() {
            return;
        }
        let has_heir = |old: &NodeId| {
            let mut living = topo.members.iter().filter(|new| self.membership.is_online(new.id));
            topo.member(*old).is_some_and(|old| living.any(|new| is_heir(new, old)))
        };
        let mut lost = self.lost_shards(now).into_iter().filter_map(|id| topo.shard(id));
        let lost = lost.find(|shard| topo.has_slots(shard.id) && shard.members.iter().all(has_heir));
        let Some((shard, node)) = lost.zip(self.free(topo).first().map(|free| free.id)) else { return };
        out.push(Effect::Tell(format!(
            "All copies of slots {} have come back empty, and the nodes keep no files. Their keys are lost, and a new shard takes these slots (G8)",
            topo.slots_text(shard.id)
        )));
        self.submit_own(now, Request::DelSlots { node, slots: topo.slots_of(shard.id) }, out);
    }

    /// G5: the shard with the fewest copies gets one.
    fn mend(&self, now: Mono, free: &[&Member], next: &mut Topology) -> Option<(Mark, String)> {
        let topo = &*self.record.topology;
        let mut offers = Vec::new();
        for shard in topo.shards_in_use().filter(|shard| self.membership.is_online(shard.primary.node)) {
            let members =
                shard.members.iter().filter(|node| topo.replaced().all(|replaced| replaced != **node));
            let (lost, kept): (Vec<&Member>, Vec<&Member>) = members
                .filter_map(|node| topo.member(*node))
                .partition(|member| self.is_lost(now, member, free));
            let is_wanted = |new: &&&Member| {
                self.shape_of(new.id).is_some_and(|shape| kept.len() < shape.copies())
                    && self.may_follow(new.id, shard.primary.node)
            };
            let offer = |new: &&Member| {
                (
                    kept.len(),
                    layout::beside(new, kept.iter().copied()),
                    new.id,
                    shard.id,
                    lost.first().map(|m| m.id),
                )
            };
            offers.extend(free.iter().filter(is_wanted).map(offer));
        }
        let (_, _, node, shard, lost) = offers.into_iter().min().filter(|_| !self.mutated(Mutation::G5))?;
        next.add_replica(shard, node);
        next.set_replaced(topo.replaced().chain(lost));
        let why =
            lost.map_or("whose shard lacks a copy".into(), |lost| format!("in the place of node {lost}"));
        let (name, primary) = (topo.place_of(node), topo.place_of(topo.shard(shard)?.primary.node));
        Some((Mark::G5Mended, format!("{name} becomes a replica of {primary}, {why} (G5)")))
    }

    /// G5: a member without a role that is lost counts as replaced. One that is back and follows nobody does so no longer.
    fn review_replaced(&self, now: Mono, next: &mut Topology) -> Option<(Mark, String)> {
        let topo = &*self.record.topology;
        let is_back = |node: &NodeId| {
            let is_heard = self.membership.is_online(*node) && self.promises.seen(*node).is_some();
            is_heard && topo.shard_of(*node).is_some_and(|shard| shard.primary.node == *node)
        };
        // A node alone keeps the mark, which lets it join with its old copy.
        if let Some(back) = topo.replaced().find(is_back).filter(|_| topo.members.len() > 1) {
            // If it has become the primary of its old shard, another copy is one too many.
            let members = topo.shard_of(back)?.members.iter().copied();
            let mut replicas = members.filter(|node| topo.replaced().all(|replaced| replaced != *node));
            let surplus = self.shape_of(back).and_then(|shape| replicas.nth(shape.replicas.into()));
            next.set_replaced(topo.replaced().filter(|node| *node != back).chain(surplus));
            return Some((Mark::G5Mended, format!("{} is back (G5)", topo.place_of(back))));
        }
        self.config.shape.filter(|shape| shape.shards > 0)?;
        let is_gone = |member: &&Member| {
            // A witness that an operator has added has no seeds, and would not come back by itself.
            let is_ours = self.shape_of(member.id).is_some() || self.promises.seen(member.id).is_none();
            // Two nodes would be left with one voter.
            let can_go = !topo.has_voter_node(member.id) || topo.members.len() > 3;
            self.is_lost(now, member, &[]) && topo.is_dispensable(member.id) && is_ours && can_go
        };
        let gone = topo.members.iter().filter(is_gone).find(|m| topo.replaced().all(|node| node != m.id))?.id;
        next.set_replaced(topo.replaced().chain([gone]));
        Some((
            Mark::G5Mended,
            format!("{} has no role and does not answer: it is removed (G5)", topo.place_of(gone)),
        ))
    }

    /// G5: a node that was replaced goes when the others of its shard have their copies. If it is back by then it only loses its role.
    fn remove_replaced(&mut self, now: Now, topo: &Topology, out: &mut Vec<Effect>) {
        for node in topo.replaced().filter(|node| topo.member(*node).is_some()) {
            let is_spared = |shard: &Shard| shard.primary.node != node && self.is_whole(shard);
            let is_spared = topo.shard_of(node).is_some_and(is_spared);
            if self.membership.failed_since(node).is_some() && (is_spared || topo.is_dispensable(node)) {
                self.submit_own(now, Request::Forget { node }, out);
            } else if is_spared && self.membership.is_online(node) && self.shape_of(node).is_some() {
                self.submit_own(now, Request::Replicate { node, target: node }, out);
            }
        }
    }

    /// Whether all members of a shard that were not replaced answer and have their copies.
    pub(crate) fn is_whole(&self, shard: &Shard) -> bool {
        let is_replaced = |node: NodeId| self.record.topology.replaced().any(|replaced| replaced == node);
        shard
            .members
            .iter()
            .all(|node| is_replaced(*node) || self.membership.is_online(*node) && self.has_copy(*node))
    }

    /// H8: this node has no role, and a shard lacks a copy.
    pub(crate) fn is_role_due(&self) -> bool {
        let topo = &self.record.topology;
        let is_free = !self.config.is_spare && topo.is_idle(self.record.node);
        let Some(shape) = self.config.shape.filter(|_| is_free) else { return false };
        let living =
            |shard: &Shard| shard.members.iter().filter(|node| self.membership.is_online(**node)).count();
        topo.shards_in_use().any(|shard| living(shard) < shape.copies())
    }

    /// For CLUSTER EXPLAIN: this node has no role, and the leader knows no seeds.
    pub(crate) fn old_leader(&self) -> Option<String> {
        let topo = &self.record.topology;
        let is_waiting = self.config.shape.is_some() && topo.is_idle(self.record.node);
        let leader = self.leader().filter(|leader| is_waiting && self.lacks_envelopes(*leader))?;
        Some(format!(
            "This node gets no role while {} leads, which is of an earlier release. Upgrade all nodes",
            topo.place_of(leader)
        ))
    }

    /// For CLUSTER EXPLAIN: members that have no role, and what would give them one.
    pub(crate) fn without_role(&self) -> Vec<(NodeId, String)> {
        let topo = &self.record.topology;
        let (free, shards) = (self.free(topo), topo.shards_in_use().count());
        let text = |member: &&Member| {
            let (name, shape) = (topo.place_of(member.id), self.shape_of(member.id)?);
            let what = match usize::from(shape.shards) > shards {
                true if free.len() < shape.copies() => {
                    format!("more nodes: a new shard needs {}, and has {}", shape.copies(), free.len())
                }
                true => {
                    "a new shard, whose nodes must agree on cluster-shards and fit cluster-placement".into()
                }
                false => "a shard that lacks a copy, or for a higher cluster-shards".into(),
            };
            Some((member.id, format!("{name} has no role. It waits for {what}")))
        };
        free.iter().filter(|_| topo.is_formed()).filter_map(text).collect()
    }
}

fn share_unowned_slots(next: &mut Topology, shards: &[ShardId]) {
    let unowned: Vec<Slot> = Slot::all().filter(|slot| next.owner(*slot).is_none()).collect();
    let first = |shard: usize| (shard * unowned.len() + shards.len() / 2) / shards.len();
    for (i, shard) in shards.iter().enumerate() {
        next.assign(&SlotRange::compact(unowned[first(i)..first(i + 1)].iter().copied()), Some(*shard));
    }
}

/// Whether a new node has the host name or the address of an old one.
fn is_heir(new: &Member, old: &Member) -> bool {
    let (old, new) = (&old.address, &new.address);
    old.bus_port == new.bus_port
        && (old.ip == new.ip || !old.hostname.is_empty() && old.hostname == new.hostname)
}

/// The first node of each group keeps its shard and its term, and the others follow it.
fn make_shards(next: &mut Topology, groups: &[Vec<NodeId>]) -> Vec<ShardId> {
    // Tools expect each primary to show an epoch of its own.
    let epochs = next.ver.0..;
    next.ver.0 += groups.len() as u64 - 1;
    let make = |(group, epoch): (&Vec<NodeId>, u64)| {
        let (id, ver) = (next.shard_of(group[0]).expect("a free node has a term").id, next.ver);
        group[1..].iter().for_each(|node| next.add_replica(id, *node));
        let shard = next.shard_mut(id).expect("just found");
        (shard.config_epoch, shard.rev) = (Epoch(epoch), ver);
        id
    };
    groups.iter().zip(epochs).map(make).collect()
}
