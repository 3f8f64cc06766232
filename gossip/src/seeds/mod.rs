//! A cluster that forms, mends and grows from `cluster-seeds`, `cluster-shards` and `cluster-replicas`. Rules G1 to G8.
//!
//! Empty nodes gather in one cluster without slots, by the steps of CLUSTER MEET (`gather.rs`). The leader gives roles to members
//! that have none (`roles.rs`), by zones (`layout.rs`), and slots to new shards (`fill.rs`).
//!
//! Invariant: a node leaves its cluster by itself only while that has no slots.
//! Invariant: only nodes that have seeds are given roles.

mod fill;
mod gather;
mod layout;
mod roles;

pub(crate) use layout::beside;

use crate::core::Core;
use crate::effect::{Effect, Peer};
use crate::topology::{ClusterId, MEMBERS_MAX, Topology};
use crate::wire::envelope::BusAddress;
use crate::wire::{Message, Packet};
use proto::{Mono, NodeId, Now};
use std::collections::{BTreeMap, BTreeSet};

/// What the driver has found out for the core.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lookup {
    /// What `cluster-seeds` resolves to.
    pub seeds: BTreeSet<BusAddress>,
    /// Its words that resolve to nothing.
    pub unresolved: Vec<String>,
    /// What the host names of [`Core::missed`] members resolve to.
    pub named: BTreeSet<BusAddress>,
    /// The node holds keys.
    pub has_keys: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Seeds {
    pub lookup: Lookup,
    answers: BTreeMap<BusAddress, Answer>,
    next_round: Mono,
    /// The leader begins no slot migration before then.
    next_move: Mono,
    /// The first slot of the last one that it began.
    last_moved: Option<proto::Slot>,
    logged: Option<String>,
}

/// Who listens at an address.
#[derive(Clone, Copy, Debug)]
struct Answer {
    cluster: ClusterId,
    is_formed: bool,
    is_alone: bool,
    /// It has a `cluster-shards`.
    may_form: bool,
    at: Mono,
}

/// The upper half of the nonce of a greeting. The lower half tells which address was greeted.
const GREETING: u64 = 0x5EED_5EED << 32;
/// Setting with the nodes whose places others have taken, the latest last (G5).
pub(crate) const REPLACED_SETTING: &str = "cluster-replaced";

fn nonce_for(address: &BusAddress) -> u64 {
    GREETING | u64::from(crate::wire::crc32c(address.to_string().as_bytes()))
}

pub(crate) fn is_greeting(nonce: u64) -> bool {
    nonce >> 32 == GREETING >> 32
}

impl Topology {
    /// Whether any slot has an owner.
    pub fn is_formed(&self) -> bool {
        !self.owners.is_empty()
    }
    pub(crate) fn replaced(&self) -> impl Iterator<Item = NodeId> {
        let words = self.setting(REPLACED_SETTING).unwrap_or_default().split(' ');
        words.filter_map(|word| NodeId::from_hex(word.as_bytes()))
    }
}

impl Core {
    /// Whether the driver should resolve names, again and again, and say what it finds in [`crate::Event::Lookup`].
    pub fn is_searching(&self) -> bool {
        // G1: an empty node that is the only seed learns of the cluster in no other way.
        let is_calling = self.is_leader() && self.config.shape.is_some();
        !self.is_halted() && (is_calling || self.is_gathering() || self.missed().next().is_some())
    }

    /// It has no deadline of its own: failure detection ticks often enough.
    pub(crate) fn tick_seeds(&mut self, now: Now, out: &mut Vec<Effect>) {
        if now.mono < self.seeds.next_round {
            return;
        }
        self.seeds.next_round = now.mono + self.times.request_retry;
        let fresh_for = self.times.request_retry * 5;
        self.seeds.answers.retain(|_, answer| now.mono < answer.at + fresh_for);
        if self.is_gathering() {
            self.gather(now, out);
        }
        if self.is_searching() {
            self.greet_seeds(out);
        }
        let awaited = self.awaited();
        if awaited != self.seeds.logged {
            out.extend(awaited.clone().map(Effect::Log));
            self.seeds.logged = awaited;
        }
    }

    /// H3, G1
    fn greet_seeds(&self, out: &mut Vec<Effect>) {
        let missed: BTreeSet<NodeId> = self.missed().collect();
        let members = self.record.topology.members.iter().map(|member| member.id);
        let found = members.filter(|node| !missed.contains(node) && !self.is_gathering());
        // A seed may have taken the address at which this node is still listed.
        let address_of = |node| match node == self.record.node {
            true => Some(BusAddress::of(&self.address)),
            false => self.bus_address(node),
        };
        let found: BTreeSet<BusAddress> = found.filter_map(address_of).collect();
        let Lookup { seeds, named, .. } = &self.seeds.lookup;
        for address in seeds.union(named).filter(|address| !found.contains(address)) {
            let hello = Message::Hello { nonce: nonce_for(address), address: self.address.clone() };
            self.send_to(Peer::Address { ip: address.ip.clone(), bus_port: address.port }, hello, out);
        }
    }

    /// Notes who answers at a seed, and clusters that have this node among their own seeds.
    pub(crate) fn note_greeting(&mut self, now: Mono, source: Option<&str>, packet: &Packet) {
        // An earlier release does not say whether it has slots.
        let is_formed = packet.envelope.as_ref().is_none_or(|envelope| envelope.is_formed);
        let (address, is_alone) = match &packet.message {
            Message::HelloAck { nonce, members, .. } => (
                self.seeds.lookup.seeds.iter().find(|seed| nonce_for(seed) == *nonce).cloned(),
                *members == 1,
            ),
            Message::Hello { nonce, address } if is_greeting(*nonce) && is_formed => {
                let ip = if address.ip.is_empty() { source } else { Some(address.ip.as_str()) };
                (ip.map(|ip| BusAddress { ip: ip.into(), port: address.bus_port }), false)
            }
            _ => return,
        };
        let may_form = packet.envelope.as_ref().and_then(|e| e.shape).is_some_and(|shape| shape.shards > 0);
        if let Some(address) = address.filter(|_| self.seeds.answers.len() < 2 * MEMBERS_MAX) {
            let answer = Answer { cluster: packet.cluster, is_formed, is_alone, may_form, at: now };
            self.seeds.answers.insert(address, answer);
        }
    }
}
