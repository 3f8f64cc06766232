//! Addresses and names: nodes that come back elsewhere, and what their seeds resolve to.

use super::node::SimNode;
use super::world::{Happening, World};
use gossip::{BusAddress, Event, Lookup, Packet, Peer};

const LOOKUP_US: u64 = 100_000;

impl World {
    /// Who gets a packet: the node that has the address now, whoever was meant.
    pub(super) fn receiver(&self, from: usize, to: &Peer, packet: &Packet) -> Option<usize> {
        let ip = match (to, packet.addressee().filter(|to| !to.address.ip.is_empty())) {
            (Peer::Node(id), _) if *id == self.nodes[from].id => return Some(from),
            (Peer::Node(id), None) => return self.index_of(*id),
            (Peer::Node(_), Some(to)) => &to.address.ip,
            (Peer::Address { ip, .. }, _) => ip,
        };
        self.nodes.iter().position(|node| node.config.address.ip == *ip)
    }

    /// The seeds are the first nodes, from their first start on. Nodes see a change at different times.
    pub(super) fn on_lookup(&mut self) {
        self.schedule(self.now + LOOKUP_US, Happening::Lookup);
        let named =
            self.nodes.iter().take(self.plan.seeds).filter(|node| node.life > 0 || node.core.is_some());
        let lookup = Lookup {
            seeds: named.map(|node| BusAddress::of(&node.config.address)).collect(),
            ..Lookup::default()
        };
        for i in 0..self.nodes.len() {
            if self.nodes[i].core.as_ref().is_some_and(|core| core.is_searching())
                && self.fault_rng.chance(500)
            {
                self.feed(i, Event::Lookup(lookup.clone()));
            }
        }
        if self.plan.shape.is_some() {
            self.stand_in_for_data();
        }
    }

    pub(super) fn give_new_address(&mut self, i: usize) {
        self.next_token += 1;
        self.nodes[i].config.address.ip = format!("10.1.{}.{}", self.next_token / 256, self.next_token % 256);
    }

    /// These nodes come back at new addresses, or at each other's.
    pub(super) fn relocate(&mut self, nodes: &[usize], is_swap: bool) {
        for i in nodes {
            let down = self.downtime();
            self.crash_for(*i, down);
        }
        let ended: Vec<usize> = nodes.iter().copied().filter(|i| self.nodes[*i].core.is_none()).collect();
        if !is_swap {
            return ended.iter().for_each(|i| self.give_new_address(*i));
        }
        let mut ips: Vec<String> = ended.iter().map(|i| self.nodes[*i].config.address.ip.clone()).collect();
        self.fault_rng.shuffle(&mut ips);
        ended.iter().zip(ips).for_each(|(i, ip)| self.nodes[*i].config.address.ip = ip);
    }

    /// One more node, which does not run yet.
    pub(super) fn add_node(&mut self) -> usize {
        self.plan.drift_ppm.push(0);
        self.nodes.push(SimNode::new(self.nodes.len(), &self.plan, None));
        self.nodes.len() - 1
    }
}
