//! What all threads see of the groups that this node follows.

use super::group::Followed;
use crate::config::bytes::to_bytes;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Redis's default of `down-after-milliseconds`.
const DOWN_AFTER_MS: u64 = 30_000;

/// Options of SENTINEL SET that are kept, by the names that they have in a file.
pub const OPTIONS: [&str; 5] =
    ["auth-pass", "auth-user", "down-after-milliseconds", "failover-timeout", "parallel-syncs"];

/// A group and what SENTINEL SET says of it.
#[derive(Clone, Debug)]
pub struct FollowedGroup {
    pub known: Followed,
    pub options: BTreeMap<&'static str, String>,
}

impl FollowedGroup {
    pub fn new(known: Followed) -> FollowedGroup {
        FollowedGroup { known, options: BTreeMap::new() }
    }
    pub(super) fn down_after_ms(&self) -> u64 {
        let given = self.options.get("down-after-milliseconds");
        given.and_then(|text| text.parse().ok()).unwrap_or(DOWN_AFTER_MS)
    }
    pub(super) fn set(&mut self, option: &str, value: String) {
        match OPTIONS.iter().find(|known| **known == option) {
            Some(option) => drop(self.options.insert(option, value)),
            None if option == "quorum" => self.known.quorum = value.parse().unwrap_or(self.known.quorum),
            None => tracing::info!("SENTINEL SET {option} has no effect: nothing is decided here"),
        }
    }
    /// What follows AUTH; empty: no login.
    pub(super) fn login(&self) -> Vec<Vec<u8>> {
        let word =
            |name: &str| self.options.get(name).filter(|word| !word.is_empty()).map(|word| to_bytes(word));
        match word("auth-pass") {
            Some(password) => word("auth-user").into_iter().chain([password]).collect(),
            None => Vec::new(),
        }
    }
}

/// By their names.
pub type Groups = BTreeMap<String, FollowedGroup>;

/// What all threads see of it.
#[derive(Default)]
pub struct FollowState {
    groups: Mutex<Groups>,
    /// The text of the file, as it was written last.
    pub(super) saved: Mutex<String>,
    pub(super) changed: tokio::sync::Notify,
}

impl FollowState {
    pub fn groups(&self) -> MutexGuard<'_, Groups> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn option(&self, name: &str, option: &str) -> Option<String> {
        self.groups().get(name)?.options.get(option).cloned()
    }
    pub fn is_any(&self) -> bool {
        !self.groups().is_empty()
    }
}
