//! A node is its id, not its address: where each member listens now, and which process speaks for it. Rules H1 to H8.
//!
//! Invariant: nothing here is decided or saved. An address is a hint for sending; the envelope says for whom a packet is (H2).
//! Invariant: one process at a time speaks for a member. Packets of any other reach no other part of the core (H4).

mod admit;
mod greet;
mod ready;
mod verdict;

use crate::config::Mutation;
use crate::core::Core;
use crate::wire::envelope::{Addressee, BusAddress, Envelope, Shape, Stage, Verdict};
use proto::{Boot, Mono, NodeId, StoreId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Hosts {
    /// Of this process.
    pub run: u64,
    pub stage: Stage,
    /// A member that was not heard yet has been silent since then.
    began: Mono,
    accepted: BTreeMap<NodeId, Process>,
    /// The hash of the topology by which former members were last removed from these.
    pruned_at: u64,
    changes: u64,
    /// By node and run.
    claims: BTreeMap<(NodeId, u64), Claim>,
    /// Stores that members have given up by H7. The same snapshot may be put back again.
    retired: BTreeSet<(NodeId, StoreId)>,
    /// Where others have heard members; greeted in the next round.
    rumoured: BTreeMap<NodeId, BusAddress>,
    next_round: Mono,
    arrival: ready::Arrival,
    /// When this process was last told that it is a twin.
    called_twin: Option<Mono>,
    /// When it learned that its folder is an older one.
    pub restored: Option<Mono>,
}

/// The process that speaks for a member.
#[derive(Debug)]
struct Process {
    store: StoreId,
    boot: Boot,
    /// `None`: of a release without envelopes.
    run: Option<u64>,
    address: BusAddress,
    /// Where its packets come from.
    source: Option<String>,
    /// What the topology said when it was heard. An address that was decided since is the newer one.
    listed: BusAddress,
    first_heard: Mono,
    heard: Mono,
    stage: Stage,
    shape: Option<Shape>,
    is_spare: bool,
    has_copy: bool,
    /// It has accepted this process.
    knows_us: bool,
}

/// Another process that says it is the member.
#[derive(Debug)]
struct Claim {
    store: StoreId,
    address: BusAddress,
    source: Option<String>,
    heard: Mono,
    /// Of the pings to both processes.
    seq: u64,
    /// Rounds since the accepted process was heard.
    rounds_unanswered: u32,
    /// The claim is no late packet of a process that has ended.
    is_alive: bool,
    verdict: Option<Verdict>,
    is_logged: bool,
}

impl Hosts {
    pub fn new(run: u64, now: Mono) -> Hosts {
        Hosts { run, began: now, ..Hosts::default() }
    }
}

impl Claim {
    fn is_twin(&self) -> bool {
        self.is_alive && self.verdict == Some(Verdict::Twin)
    }
    /// Where it runs. A twin may announce the address of the node that it was copied from.
    fn found_at(&self) -> BusAddress {
        BusAddress { ip: self.source.as_ref().unwrap_or(&self.address.ip).clone(), port: self.address.port }
    }
}

impl Core {
    /// H1: where packets for a member go. `None`: it is no member.
    pub fn bus_address(&self, node: NodeId) -> Option<BusAddress> {
        let listed = &self.record.topology.member(node)?.address;
        let heard =
            self.hosts.accepted.get(&node).filter(|p| p.listed.is(listed) && !self.mutated(Mutation::H1));
        Some(heard.map_or_else(|| BusAddress::of(listed), |process| process.address.clone()))
    }

    /// [`Envelope::run`] of the process that speaks for another member. `None`: it was not heard yet, or sends no envelopes.
    #[doc(hidden)]
    pub fn run_of(&self, node: NodeId) -> Option<u64> {
        self.hosts.accepted.get(&node)?.run
    }

    /// Since when the present process of a member is known to run.
    #[doc(hidden)]
    pub fn known_since(&self, node: NodeId) -> Option<Mono> {
        let own = (node == self.record.node).then_some(self.hosts.began);
        own.or_else(|| Some(self.hosts.accepted.get(&node)?.first_heard))
    }

    /// Grows when a member is heard as another process, or at another address.
    #[doc(hidden)]
    pub fn process_changes(&self) -> u64 {
        self.hosts.changes
    }

    pub(crate) fn addressee(&self, node: NodeId) -> Addressee {
        let verdict = self.run_of(node).map(|run| (run, Verdict::Accepted));
        Addressee { node, address: self.bus_address(node).unwrap_or_default(), verdict }
    }

    pub(crate) fn envelope(&self, to: Option<Addressee>) -> Envelope {
        Envelope {
            run: self.hosts.run,
            from: BusAddress::of(&self.address),
            stage: self.hosts.stage,
            to,
            shape: self.offered_shape(),
            is_spare: self.config.is_spare,
            is_formed: self.record.topology.is_formed(),
            has_copy: self.has_copy(self.record.node),
            moved: Vec::new(),
        }
    }

    /// What a member's configuration asks for. `None`: it has no seeds, or was not heard yet.
    pub(crate) fn shape_of(&self, node: NodeId) -> Option<Shape> {
        if node == self.record.node { self.offered_shape() } else { self.hosts.accepted.get(&node)?.shape }
    }

    pub(crate) fn lacks_envelopes(&self, node: NodeId) -> bool {
        self.hosts.accepted.get(&node).is_some_and(|process| process.run.is_none())
    }

    pub(crate) fn is_spare(&self, node: NodeId) -> bool {
        self.hosts
            .accepted
            .get(&node)
            .map_or(node == self.record.node && self.config.is_spare, |process| process.is_spare)
    }

    /// Whether a member has a copy from the present term of its shard, as it said last.
    pub(crate) fn has_copy(&self, node: NodeId) -> bool {
        if node == self.record.node {
            return self.shard_of(node).is_some_and(|shard| shard.epoch == self.position.epoch);
        }
        self.is_up_to_date(node) && self.hosts.accepted.get(&node).is_some_and(|process| process.has_copy)
    }

    /// Whether this process is a twin that takes no part (H6).
    pub fn is_halted(&self) -> bool {
        self.hosts.stage == Stage::Halted
    }

    /// Whether the process of a member has said that it ends.
    pub fn is_ending(&self, node: NodeId) -> bool {
        let own = (node == self.record.node).then_some(self.hosts.stage);
        own.or_else(|| Some(self.hosts.accepted.get(&node)?.stage)) == Some(Stage::Ending)
    }

    /// Members that this process has not heard yet, or that do not answer.
    pub fn missed(&self) -> impl Iterator<Item = NodeId> {
        self.others()
            .filter(|node| !self.hosts.accepted.contains_key(node) || !self.membership.is_online(*node))
    }

    fn others(&self) -> impl Iterator<Item = NodeId> {
        self.record.topology.members.iter().map(|member| member.id).filter(|node| *node != self.record.node)
    }

    fn knows_us(&self, node: NodeId) -> bool {
        node == self.record.node || self.hosts.accepted.get(&node).is_some_and(|process| process.knows_us)
    }

    pub(crate) fn is_known_to_voters(&self) -> bool {
        let topo = &self.record.topology;
        topo.voters.iter().filter(|voter| self.knows_us(voter.node) && self.has_its_store(voter)).count()
            >= topo.majority()
    }
}
