//! What all threads see of the port for clients of Sentinel.

use super::follow::state::FollowState;
use super::picture::{Group, Picture};
use crate::client::pubsub::PubSub;
use engine::Table;
use proto::{ClusterView, Mono, NodeId};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long the name of a new primary is held back. Choice: below the timeouts of clients. It may never come to serve.
pub(super) const SWITCH_MAX: Duration = Duration::from_secs(1);

/// See the module's head.
pub struct SentinelState {
    /// The commands that these clients find.
    pub table: Table,
    /// Their subscriptions, so that no channel of the data shows.
    pub pubsub: PubSub,
    /// Groups of other servers that this node follows.
    pub follow: FollowState,
    /// What subscribers were told last.
    told: Mutex<Picture>,
    /// Since when commands wait for `told` to name a new primary.
    pub(super) waiting_since: Mutex<Option<Mono>>,
    /// What SENTINEL SET was given of our own groups, by group and option. It is shown, and changes nothing.
    options: Mutex<BTreeMap<(String, String), String>>,
}

impl SentinelState {
    pub fn new(table: Table) -> SentinelState {
        let (pubsub, follow, told, waiting_since, options) = Default::default();
        SentinelState { table, pubsub, follow, told, waiting_since, options }
    }
    pub(super) fn told(&self) -> MutexGuard<'_, Picture> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Whether commands wait, because a shard has a primary that is not announced yet. Clients that learn of it close their connections to
    /// the former one, and repeat what that has not answered.
    #[cold]
    pub(crate) fn is_switching(&self, view: &ClusterView, now: Mono) -> bool {
        let is_replaced = |group: &Group| {
            let announced = NodeId::from_hex(group.primary.id.as_bytes()).and_then(|id| view.node(&id));
            announced.is_some_and(|node| !node.serves_slots())
        };
        let told = self.told();
        told.own.iter().any(is_replaced)
            && now < *proto::lock(&self.waiting_since).get_or_insert(now) + SWITCH_MAX
    }
    fn options(&self) -> MutexGuard<'_, BTreeMap<(String, String), String>> {
        self.options.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Options are few, and groups are those that exist.
    pub fn set_option(&self, group: &str, option: &str, value: String) {
        self.options().insert((group.into(), option.into()), value);
    }
    pub fn option(&self, group: &str, option: &str) -> Option<String> {
        self.options().get(&(group.into(), option.into())).cloned()
    }
    /// SENTINEL RESET.
    pub fn forget_options(&self, group: &str) {
        self.options().retain(|(name, _), _| name != group);
    }
}
