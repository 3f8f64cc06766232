//! The cluster as a node sees it at one moment: one immutable value from which every reply about the cluster is made.
//!
//! Invariant: CLUSTER SLOTS, SHARDS, NODES and each redirect derive from the same view, so they cannot disagree.

use crate::{Epoch, FeatureLevel, NodeId, Release, ShardId, Slot, SlotRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A decided topology with what gossip adds to it. Published whole, swapped atomically.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// Version of the topology: Redis's `currentEpoch`.
    pub epoch: Epoch,
    pub myself: NodeId,
    /// Sorted by id; contains `myself`.
    pub nodes: Vec<NodeView>,
    /// Index into `nodes` of each slot's owner.
    owners: Box<[u16; Slot::COUNT]>,
    pub is_ok: bool,
    /// Voters of the topology.
    pub voters: Vec<NodeId>,
    /// Members that joined by themselves and decide nothing yet.
    pub guests: Vec<NodeId>,
    /// Members that should hold no role, since they are ill or are being drained.
    pub resting: Vec<NodeId>,
    /// Whether a failed primary of this cluster would be replaced without an operator.
    pub can_fail_over: bool,
    /// Slots that are being moved key by key: the node they go to or come from.
    pub hints: Vec<SlotHint>,
    /// Of the nodes that have named theirs.
    releases: BTreeMap<NodeId, Arc<Release>>,
    /// Members from which this process has had no packet yet.
    unheard: Vec<NodeId>,
    /// The slots that this node has got within the last [`ClusterView::VERSIONS_KEPT`] versions, and when.
    gains: Vec<(SlotRange, Epoch)>,
}

/// A slot that is being moved with SETSLOT and MIGRATE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotHint {
    pub slot: Slot,
    pub from: NodeId,
    pub to: NodeId,
    /// Which of the two sides said so. Redis's tools set the target's first.
    pub is_importing: bool,
    pub is_migrating: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Primary,
    /// Of the node with this id.
    Replica(NodeId),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Health {
    Online,
    /// Silent for longer than gossip allows: Redis's PFAIL.
    Suspected,
    Failed,
}

#[derive(Clone, Debug)]
pub struct NodeView {
    pub id: NodeId,
    pub shard: ShardId,
    /// An address that clients can reach; empty while unknown.
    pub ip: String,
    /// Of clients in plain TCP; 0: none.
    pub port: u16,
    /// Of clients over TLS; 0: none.
    pub tls_port: u16,
    pub bus_port: u16,
    /// Of clients that know one server alone; 0: none.
    pub router_port: u16,
    /// Of clients of Sentinel; 0: none.
    pub sentinel_port: u16,
    pub hostname: String,
    /// Where it stands, as `region/zone`; empty while unknown.
    pub zone: String,
    pub role: Role,
    pub health: Health,
    /// Version at which the shard's present term began.
    pub config_epoch: Epoch,
    pub is_link_connected: bool,
    /// Wall clock in ms of the oldest unanswered probe, 0 for none.
    pub ping_sent_ms: i64,
    pub pong_received_ms: i64,
    /// Replication offset as last heard.
    pub offset: u64,
    pub slots: Vec<SlotRange>,
}

/// How clients are told to reach a node: `cluster-preferred-endpoint-type`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum EndpointType {
    #[default]
    Ip,
    /// For clients that compare names with certificates.
    Hostname,
    /// As they reached the node that tells them.
    Unknown,
}

impl NodeView {
    pub fn slot_count(&self) -> usize {
        self.slots.iter().map(|range| range.last.index() - range.first.index() + 1).sum()
    }
    /// A healthy primary with these slots, of a shard of its own, whose address is not known yet.
    pub fn primary(id: NodeId, slots: Vec<SlotRange>) -> NodeView {
        NodeView {
            id,
            shard: ShardId(id.0),
            ip: String::new(),
            port: 0,
            tls_port: 0,
            bus_port: 0,
            router_port: 0,
            sentinel_port: 0,
            hostname: String::new(),
            zone: String::new(),
            role: Role::Primary,
            health: Health::Online,
            config_epoch: Epoch(1),
            is_link_connected: true,
            ping_sent_ms: 0,
            pong_received_ms: 0,
            offset: 0,
            slots,
        }
    }

    /// It is a primary that has slots.
    pub fn serves_slots(&self) -> bool {
        !self.slots.is_empty()
    }
    /// What redirects name; `?` where there is no host name, as in Redis.
    pub fn endpoint(&self, preferred: EndpointType) -> &str {
        match preferred {
            EndpointType::Ip => &self.ip,
            EndpointType::Hostname if self.hostname.is_empty() => "?",
            EndpointType::Hostname => &self.hostname,
            EndpointType::Unknown => "",
        }
    }
    /// The port for a client that speaks as it does to whom it asks; where there is none, the other.
    pub fn client_port(&self, is_tls: bool) -> u16 {
        match (is_tls, self.port, self.tls_port) {
            (true, port, 0) | (false, port, _) if port != 0 => port,
            (_, _, tls_port) => tls_port,
        }
    }
    /// Where clients without TLS reach it, if there is such a port.
    pub fn client_address(&self) -> String {
        format!("{}:{}", self.ip, self.client_port(false))
    }
}

impl ClusterView {
    const NOBODY: u16 = u16::MAX;

    /// Builds the view; `nodes[..].slots` says who owns what.
    pub fn new(epoch: Epoch, myself: NodeId, mut nodes: Vec<NodeView>) -> ClusterView {
        nodes.sort_by_key(|n| n.id);
        let mut owners = Box::new([Self::NOBODY; Slot::COUNT]);
        for (index, node) in nodes.iter().enumerate() {
            for range in &node.slots {
                owners
                    .get_mut(range.first.index()..=range.last.index())
                    .unwrap_or_default()
                    .fill(index as u16);
            }
        }
        let hints = Vec::new();
        ClusterView {
            epoch,
            myself,
            nodes,
            owners,
            is_ok: false,
            voters: Vec::new(),
            guests: Vec::new(),
            resting: Vec::new(),
            can_fail_over: false,
            hints,
            releases: BTreeMap::new(),
            unheard: Vec::new(),
            gains: Vec::new(),
        }
    }

    #[doc(hidden)]
    pub fn with_releases(self, releases: BTreeMap<NodeId, Arc<Release>>) -> ClusterView {
        ClusterView { releases, ..self }
    }
    /// What a node runs. `None`: it has no feature level, or was not heard yet.
    #[doc(hidden)]
    pub fn release(&self, id: NodeId) -> Option<&Release> {
        self.releases.get(&id).map(|release| &**release)
    }
    /// [`FeatureLevel::lowest`] of these nodes.
    #[doc(hidden)]
    pub fn lowest_level(&self, nodes: impl IntoIterator<Item = NodeId>) -> Option<FeatureLevel> {
        FeatureLevel::lowest(nodes.into_iter().map(|id| self.release(id).map(Release::level)))
    }
    /// As [`ClusterView::lowest_level`], among all nodes.
    #[doc(hidden)]
    pub fn lowest_level_of_all(&self) -> Option<FeatureLevel> {
        self.lowest_level(self.nodes.iter().map(|node| node.id))
    }
    #[doc(hidden)]
    pub fn with_unheard(self, unheard: Vec<NodeId>) -> ClusterView {
        ClusterView { unheard, ..self }
    }
    /// Whether one of these nodes is known to be below a level. Silence is no reason to give up a guarantee.
    #[doc(hidden)]
    pub fn is_any_below(&self, level: FeatureLevel, nodes: impl IntoIterator<Item = NodeId>) -> bool {
        nodes.into_iter().any(|id| self.lowest_level([id]) < Some(level) && !self.unheard.contains(&id))
    }

    /// A cursor names its version modulo this number.
    #[doc(hidden)]
    pub const VERSIONS_KEPT: u64 = 256;

    /// Notes which slots this node has got since the view before. In a new term all count as new.
    #[doc(hidden)]
    pub fn after(mut self, before: Option<&ClusterView>) -> ClusterView {
        let term = |view: &ClusterView| view.node(&view.myself).map(|me| (me.id, me.config_epoch));
        let before = before.filter(|before| before.epoch <= self.epoch && term(before) == term(&self));
        let mut gains = before.map_or(Vec::new(), |before| before.gains.clone());
        if before.is_none_or(|before| before.epoch != self.epoch) {
            gains.retain(|(_, version)| version.0 + Self::VERSIONS_KEPT > self.epoch.0);
            let is_new =
                |slot: &Slot| self.is_own(*slot) && before.is_none_or(|before| !before.is_own(*slot));
            let new = SlotRange::compact(Vec::from_iter(Slot::all().filter(is_new)));
            gains.extend(new.into_iter().map(|range| (range, self.epoch)));
        }
        self.gains = gains;
        self
    }
    #[doc(hidden)]
    pub fn is_own(&self, slot: Slot) -> bool {
        self.owner(slot).is_some_and(|owner| owner.id == self.myself)
    }
    /// Whether this node has got a slot after a version, which is given modulo [`ClusterView::VERSIONS_KEPT`].
    #[doc(hidden)]
    pub fn has_got_after(&self, slot: Slot, version: u64) -> bool {
        let age = self.epoch.0.wrapping_sub(version) % Self::VERSIONS_KEPT;
        self.gains.iter().any(|(range, got)| range.contains(slot) && self.epoch.0 - got.0 < age)
    }

    #[inline]
    pub fn owner(&self, slot: Slot) -> Option<&NodeView> {
        match self.owners[slot.index()] {
            Self::NOBODY => None,
            index => Some(&self.nodes[index as usize]),
        }
    }
    pub fn node(&self, id: &NodeId) -> Option<&NodeView> {
        self.nodes.binary_search_by_key(id, |n| n.id).ok().map(|i| &self.nodes[i])
    }
    pub fn me(&self) -> &NodeView {
        self.node(&self.myself).expect("a view contains its own node")
    }
    /// The primary of the shard that this node belongs to: itself or the one it replicates.
    pub fn my_primary(&self) -> NodeId {
        match self.me().role {
            Role::Primary => self.myself,
            Role::Replica(of) => of,
        }
    }
    /// Whether this primary has every slot.
    pub fn has_all_slots(&self, id: NodeId) -> bool {
        self.node(&id).is_some_and(|node| node.slot_count() == Slot::COUNT)
    }
    pub fn replicas_of(&self, id: NodeId) -> impl Iterator<Item = &NodeView> {
        self.nodes.iter().filter(move |n| n.role == Role::Replica(id))
    }
    pub fn hint(&self, slot: Slot) -> Option<&SlotHint> {
        self.hints.iter().find(|h| h.slot == slot)
    }
    /// Whether the loss of any one zone leaves a majority of the voters, and a copy of each slot's data that is not known to
    /// have failed. False where no zones are known.
    pub fn can_lose_a_zone(&self) -> bool {
        let zones = self.zones();
        let can_lose = |zone: &&str| {
            let is_left = |node: &NodeView| node.zone != **zone && node.health != Health::Failed;
            let voters = self.voters.iter().filter_map(|id| self.node(id)).filter(|n| is_left(n)).count();
            let mut owners = self.nodes.iter().filter(|n| !n.slots.is_empty());
            voters > self.voters.len() / 2
                && owners.all(|owner| is_left(owner) || self.replicas_of(owner.id).any(is_left))
        };
        !zones.is_empty() && zones.iter().all(can_lose)
    }
    /// Those of failed nodes too.
    #[doc(hidden)]
    pub fn zones(&self) -> BTreeSet<&str> {
        self.nodes.iter().map(|n| &*n.zone).filter(|z| !z.is_empty()).collect()
    }
    pub fn slots_assigned(&self) -> usize {
        self.nodes.iter().map(NodeView::slot_count).sum()
    }
    /// Slots whose owner's health is `health`.
    pub fn slots_with(&self, health: Health) -> usize {
        self.nodes.iter().filter(|node| node.health == health).map(NodeView::slot_count).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owning(last: u16, version: u64) -> ClusterView {
        let slots = SlotRange::new(Slot::default(), Slot::new(last).unwrap()).unwrap();
        let nodes = vec![
            NodeView::primary(NodeId([1; 20]), vec![slots]),
            NodeView::primary(NodeId([2; 20]), Vec::new()),
        ];
        ClusterView::new(Epoch(version), NodeId([1; 20]), nodes)
    }

    #[test]
    fn a_node_knows_which_slots_it_has_got_after_a_version() {
        let view = owning(1, 260).after(Some(&owning(1, 257).after(Some(&owning(0, 250).after(None)))));
        let are_new =
            |version: u64| [0, 1].map(|slot| view.has_got_after(Slot::new(slot).unwrap(), version % 256));
        assert_eq!(
            [249, 250, 256, 257].map(are_new),
            [[true, true], [false, true], [false, true], [false, false]]
        );
        let mut next_term = owning(1, 261);
        next_term.nodes[0].config_epoch = Epoch(261);
        assert!(next_term.after(Some(&view)).has_got_after(Slot::default(), 260 % 256));
    }

    #[test]
    fn a_node_that_was_not_heard_is_not_known_to_be_old() {
        let other = [NodeId([2; 20])];
        assert!(owning(0, 1).is_any_below(FeatureLevel::CURRENT, other));
        assert!(!owning(0, 1).with_unheard(other.into()).is_any_below(FeatureLevel::CURRENT, other));
    }
}
