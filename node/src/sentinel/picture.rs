//! Primaries and replicas in the words of Sentinel.

use proto::view::Health;
use std::sync::Arc;

/// A server as Sentinel's clients are told of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Instance {
    /// Sentinel's `runid`: who it is, across restarts and addresses.
    pub id: String,
    pub ip: String,
    pub port: u16,
    pub health: Health,
    /// Wall clock in ms of its last sign of life; 0: it is this node.
    pub heard_ms: i64,
    pub offset: u64,
    /// It follows its primary.
    pub is_link_up: bool,
    /// `replica-priority`.
    pub priority: u32,
}

/// A primary with its replicas, by a name of their own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Group {
    pub name: String,
    pub primary: Instance,
    pub replicas: Vec<Instance>,
    pub epoch: u64,
    /// It consists of other servers, about which others decide.
    pub is_followed: bool,
    pub watchers: Arc<Watchers>,
}

/// Who watches a primary and decides about its failovers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Watchers {
    /// The others that answer as a Sentinel.
    pub sentinels: Vec<Instance>,
    /// Who decides: how many there are, and how many answer.
    pub voters: [usize; 2],
    /// How many have to agree that a primary is down.
    pub quorum: usize,
    /// A primary that fails is replaced.
    pub can_fail_over: bool,
    /// Silence after which a server is down.
    pub down_after_ms: u64,
}

/// All that this node can tell.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Picture {
    /// The cluster, and then each shard.
    pub(super) own: Vec<Group>,
    /// Groups of other servers.
    pub(super) followed: Vec<Group>,
}

impl Picture {
    /// The groups to list. A cluster of one shard is listed once.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        let listed = if self.own.len() == 2 { 1 } else { self.own.len() };
        let own = self.own[..listed].iter().filter(|group| self.successor_of(&group.name).is_none());
        own.chain(self.followed.iter().filter(|group| !self.is_replaced(group)))
    }
    pub fn find(&self, name: &[u8]) -> Option<&Group> {
        let has_name = |group: &&Group| group.name.as_bytes() == name;
        self.groups().find(has_name).or_else(|| self.own.iter().find(has_name))
    }
    /// The followed group that goes by a name of ours, instead of ours.
    pub(super) fn successor_of(&self, name: &str) -> Option<&Group> {
        self.followed.iter().find(|group| group.name == name && !self.is_replaced(group))
    }
    /// Whether the primary of a followed group now follows ours, which goes by the same name: clients are to come here.
    pub(super) fn is_replaced(&self, followed: &Group) -> bool {
        let own = self.own.iter().find(|group| group.name == followed.name);
        own.is_some_and(|own| own.replicas.iter().any(|replica| replica.is_at(&followed.primary)))
    }
}

impl Instance {
    pub(super) fn is_at(&self, other: &Instance) -> bool {
        (&self.ip, self.port) == (&other.ip, other.port)
    }
}
