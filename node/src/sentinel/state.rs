//! What all threads see of the port for clients of Sentinel.

use super::follow::state::FollowState;
use super::picture::Picture;
use crate::client::pubsub::PubSub;
use engine::Table;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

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
    /// What SENTINEL SET was given of our own groups, by group and option. It is shown, and changes nothing.
    options: Mutex<BTreeMap<(String, String), String>>,
}

impl SentinelState {
    pub fn new(table: Table) -> SentinelState {
        let (pubsub, follow, told, options) = Default::default();
        SentinelState { table, pubsub, follow, told, options }
    }
    pub(super) fn told(&self) -> MutexGuard<'_, Picture> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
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
