//! W17: a primary with a lease serves, unless another shard has lately been without one.

use super::world::World;
use proto::{Epoch, ShardId};
use std::collections::BTreeMap;

/// The leases of all terms, in true time.
#[derive(Default)]
pub(super) struct Leases(BTreeMap<(ShardId, Epoch), Unbroken>);

/// The latest time in which a term had a lease without a gap. A crash does not end it.
#[derive(Default)]
struct Unbroken {
    from_us: u64,
    until_us: u64,
}

impl World {
    pub(super) fn note_lease(&mut self, i: usize) {
        let node = &self.nodes[i];
        let Some((term, until)) = node.core.as_ref().and_then(|core| core.tenure().zip(core.lease_until()))
        else {
            return;
        };
        let lease = self.leases.0.entry(term).or_default();
        if lease.until_us < self.now {
            lease.from_us = self.now;
        }
        lease.until_us = node.true_time(until);
    }

    pub(super) fn check_availability(&mut self) {
        for node in self.nodes.iter().filter(|node| node.is_lease_valid(self.now)) {
            let core = node.core.as_ref().expect("it has a lease");
            let topo = core.topology();
            // The leader's verdict holds for three periods, and may have been delayed.
            let lately_us = 5 * core.times().upkeep_period.as_micros() as u64 + self.net.late_us();
            let is_served =
                |lease: &Unbroken| lease.from_us + lately_us < self.now && self.now < lease.until_us;
            if !topo
                .shards
                .iter()
                .all(|shard| self.leases.0.get(&(shard.id, shard.epoch)).is_some_and(is_served))
            {
                continue;
            }
            if !gossip::view::is_ok(core, node.clock(self.now).mono)
                && topo.slots_assigned() == proto::Slot::COUNT
            {
                return self.fail(format!("n{} says CLUSTERDOWN, although no lease has run out", node.index));
            }
        }
    }
}
