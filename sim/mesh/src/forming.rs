//! Profile G: empty nodes with one configuration form a cluster in bad weather. Then it loses a volume, grows, and meets as many new
//! nodes as would make a second cluster.

use super::node::SimNode;
use super::world::World;
use gossip::{Command, Event, Position, Request, Shape};
use proto::{Slot, StoreId};

impl World {
    /// What follows the weather.
    pub(super) fn live_on(&mut self, shape: Shape) {
        self.settle("forming", shape);
        if shape.replicas > 0 && self.nodes.len() >= 3 {
            let lost = self.fault_rng.below(self.nodes.len() as u64) as usize;
            self.lose_volume(lost);
            self.settle("a lost volume", shape);
        }
        let grown = Shape { shards: shape.shards + 1, ..shape };
        self.plan.shape = Some(grown);
        self.start_more(shape.copies());
        self.settle("growing", grown);
        let (old, until) = (self.nodes.len(), self.now + 3_000_000);
        for (a, b) in (0..old).flat_map(|a| (old..old + grown.nodes()).map(move |b| (a, b))) {
            self.net.cut(a, b, until);
            self.net.cut(b, a, until);
        }
        self.start_more(grown.nodes());
        self.settle("nodes behind a cut", grown);
    }

    fn start_more(&mut self, count: usize) {
        for _ in 0..count {
            let node = self.add_node();
            self.start(node);
        }
    }

    /// It comes back as another node, at the same address or a new one.
    fn lose_volume(&mut self, i: usize) {
        let down = self.downtime();
        self.crash_for(i, down);
        self.lose_disk(i);
        let node = &mut self.nodes[i];
        node.id.0[1] = node.id.0[1].wrapping_add(1);
        (node.config.id, node.config.store) = (Some(node.id), Some(StoreId(self.fault_rng.draw())));
        if self.fault_rng.chance(500) {
            self.give_new_address(i);
        }
    }

    /// While too few nodes are together for a cluster to form: later the node may be the only voter, or a whole shard.
    pub(super) fn lose_early_volume(&mut self, i: usize) {
        let needed = self.plan.shape.map_or(0, Shape::nodes);
        let is_small = |node: &SimNode| {
            node.disk.as_ref().is_none_or(|record| record.topology.members.len() + 1 < needed)
        };
        if self.nodes.iter().all(is_small) && !self.ledger.is_formed() {
            self.lose_volume(i);
        }
    }

    /// Replicas sync at once, and so do slots move.
    pub(super) fn stand_in_for_data(&mut self) {
        for i in 0..self.nodes.len() {
            let Some(core) = &self.nodes[i].core else { continue };
            let (topo, known) = (core.topology().clone(), core.position().epoch);
            let Some(shard) = topo.shard_of(core.id()) else { continue };
            if known != shard.epoch {
                self.feed(i, Event::Position(Position { epoch: shard.epoch, ..Position::default() }));
            }
            let leaving =
                topo.moves.iter().find(|m| m.from == shard.id && self.nodes[i].is_lease_valid(self.now));
            if let Some((id, to)) = leaving.and_then(|m| Some((m.id, topo.shard(m.to)?))) {
                self.command(
                    i,
                    Command::Decide(Request::MoveCommit { id, epoch_from: shard.epoch, epoch_to: to.epoch }),
                );
            }
        }
    }

    fn settle(&mut self, after: &str, shape: Shape) {
        let end = self.now + 12_000_000;
        while let (Err(what), None) = (self.has_shape(shape), &self.violation) {
            if self.now >= end {
                self.fail(format!("after {after}: {what}"));
            }
            self.run_until(self.now + 100_000);
        }
    }

    /// All nodes are ready in one cluster, which has no other members, and its shards are as configured.
    fn has_shape(&self, shape: Shape) -> Result<(), String> {
        for node in &self.nodes {
            let core = node.core.as_ref().ok_or("a node is down")?;
            if let Some(why) = core.unready(node.clock(self.now).mono) {
                return Err(format!("n{}: {why}", node.index));
            }
        }
        self.healed()?;
        let topo = self.nodes[0].core.as_ref().expect("just seen").topology();
        let served = topo.shards.iter().filter(|shard| topo.has_slots(shard.id));
        let slots = |shard| topo.slots_of(shard).iter().map(|range| range.iter().count()).sum::<usize>();
        let found: Vec<(usize, usize)> = served.map(|shard| (shard.members.len(), slots(shard.id))).collect();
        let count = usize::from(shape.shards);
        let fits = |(copies, slots): &(usize, usize)| {
            *copies == shape.copies() && slots.abs_diff(Slot::COUNT / count) < count
        };
        match found.len() == count && found.iter().all(fits) && topo.members.len() == self.nodes.len() {
            true => Ok(()),
            false => Err(format!("{} members; shards with (copies, slots) {found:?}", topo.members.len())),
        }
    }
}
