//! Which release each member runs, as its packets say.
//!
//! A release belongs to a process, not to a node. The core says which process speaks for a member (H4). So a node that is downgraded
//! loses its level with its first packet, and neither a late packet nor a twin changes the level of a member.

use gossip::Core;
use gossip::topology::MEMBERS_MAX;
use proto::{NodeId, Release};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Further processes are not noted until others are forgotten. Choice: each member of the largest cluster, before and after a restart.
const PROCESSES_MAX: usize = 2 * MEMBERS_MAX;

/// By node, and by the number that its process drew at its start.
#[derive(Default)]
pub(super) struct Releases(BTreeMap<(NodeId, u64), Arc<Release>>);

impl Releases {
    /// `read` is called until the process is known.
    pub(super) fn note(&mut self, node: NodeId, run: u64, read: impl FnOnce() -> Option<Release>) {
        if self.0.len() < PROCESSES_MAX && !self.0.contains_key(&(node, run)) {
            self.0.extend(read().map(|release| ((node, run), Arc::new(release))));
        }
    }

    /// The other members whose releases are known.
    pub(super) fn of_members(&mut self, core: &Core) -> BTreeMap<NodeId, Arc<Release>> {
        if self.0.len() >= PROCESSES_MAX {
            self.0.retain(|(node, run), _| core.run_of(*node) == Some(*run));
        }
        let known = |node| Some((node, self.0.get(&(node, core.run_of(node)?))?.clone()));
        core.topology().members.iter().filter_map(|member| known(member.id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_cannot_grow_the_table_without_end() {
        let mut releases = Releases::default();
        for run in 0..=PROCESSES_MAX as u64 {
            releases.note(NodeId([1; 20]), run, || Some(Release::default()));
        }
        assert_eq!(releases.0.len(), PROCESSES_MAX);
    }
}
