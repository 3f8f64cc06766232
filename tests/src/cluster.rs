//! Forms clusters of real processes: `Cluster::new().shards(3).replicas(1).start()`.

use crate::cli;
use crate::cluster_node::ClusterNode;

/// What a cluster is to be. At first: one shard with all slots, without replicas.
pub struct Cluster<'a> {
    /// By shard: its first and last slot.
    slots: Vec<(usize, usize)>,
    /// By replica: the number of its shard.
    replicas: Vec<usize>,
    witnesses: usize,
    password: &'static str,
    args: &'a [&'a str],
}

const SLOTS: usize = 16_384;

impl Default for Cluster<'_> {
    fn default() -> Self {
        Cluster::new()
    }
}

impl<'a> Cluster<'a> {
    pub fn new() -> Cluster<'a> {
        Cluster { slots: vec![(0, SLOTS - 1)], replicas: Vec::new(), witnesses: 0, password: "", args: &[] }
    }
    /// So many shards, which share the slots as `redis-cli --cluster create` has them.
    pub fn shards(self, count: usize) -> Cluster<'a> {
        let first = |shard: usize| (shard * SLOTS + count / 2) / count;
        self.slots(&(0..count).map(|shard| (first(shard), first(shard + 1) - 1)).collect::<Vec<_>>())
    }
    /// A shard for each range of slots.
    pub fn slots(self, ranges: &[(usize, usize)]) -> Cluster<'a> {
        Cluster { slots: ranges.to_vec(), ..self }
    }
    /// So many replicas for each of the shards.
    pub fn replicas(self, each: usize) -> Cluster<'a> {
        (0..self.slots.len()).fold(self, |cluster, shard| cluster.replicas_of(shard, each))
    }
    pub fn replicas_of(mut self, shard: usize, count: usize) -> Cluster<'a> {
        self.replicas.extend(vec![shard; count]);
        self
    }
    /// Members without slots or a primary.
    pub fn witnesses(self, count: usize) -> Cluster<'a> {
        Cluster { witnesses: count, ..self }
    }
    pub fn password(self, password: &'static str) -> Cluster<'a> {
        Cluster { password, ..self }
    }
    /// More arguments for each node.
    pub fn args(self, args: &'a [&'a str]) -> Cluster<'a> {
        Cluster { args, ..self }
    }

    fn nodes(&self) -> Vec<ClusterNode> {
        let count = self.slots.len() + self.replicas.len() + self.witnesses;
        (0..count).map(|_| ClusterNode::start_with(self.password, self.args)).collect()
    }

    /// Forms it with CLUSTER commands, and waits until it is whole. Returns the primaries, then the replicas, then the witnesses.
    pub fn start(self) -> Vec<ClusterNode> {
        let nodes = self.nodes();
        for (node, (first, last)) in nodes.iter().zip(&self.slots) {
            node.client().ok(&format!("CLUSTER ADDSLOTSRANGE {first} {last}"));
        }
        nodes[1..].iter().for_each(|node| node.meet(&nodes[0]));
        nodes.iter().for_each(|node| node.waits_for("cluster_known_nodes", &nodes.len().to_string()));
        let replicas = &nodes[self.slots.len()..][..self.replicas.len()];
        replicas.iter().zip(&self.replicas).for_each(|(node, shard)| node.follow(&nodes[*shard]));
        replicas.iter().for_each(ClusterNode::waits_for_its_primary);
        if self.slots.iter().map(|(first, last)| last - first + 1).sum::<usize>() == SLOTS {
            nodes.iter().for_each(|node| node.waits_for("cluster_state", "ok"));
        }
        if nodes.len() >= 3 {
            nodes.iter().for_each(|node| node.waits_for("cluster_can_fail_over", "yes"));
        }
        // Until a node knows the level of another, it treats that as one of the first release.
        for node in &nodes {
            node.waits_for("cluster_feature_level", &proto::FeatureLevel::CURRENT.to_string());
        }
        nodes
    }

    /// Forms it with `shoal-cli cluster create`, which chooses slots and roles. Returns the primaries, then the replicas.
    pub fn create(self) -> Vec<ClusterNode> {
        assert_eq!(self.witnesses, 0, "the tool gives each node a role");
        let mut nodes = self.nodes();
        let login = ["-a", self.password];
        let each = (self.replicas.len() / self.slots.len()).to_string();
        let options = if self.password.is_empty() { &[][..] } else { &login };
        let mut create = cli::cluster(options, &["create", "--yes", "--replicas", &each]);
        create.args(nodes.iter().map(ClusterNode::address));
        cli::succeeds(create);
        nodes.sort_by_key(|node| node.client().info("role"));
        nodes[self.slots.len()..].iter().for_each(ClusterNode::waits_for_its_primary);
        nodes
    }
}
