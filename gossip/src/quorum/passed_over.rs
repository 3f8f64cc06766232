//! D27: when a copy is promoted that may lack writes, the topology names the members that may have them. One that does have more saves
//! its data before a full sync replaces them.

use crate::admin::Request;
use crate::core::Core;
use crate::effect::Effect;
use crate::topology::{SETTINGS_MAX, Topology};
use proto::{NodeId, Now, Offset};

/// Before a node's id. The value is the offset of the copy that was promoted.
pub(crate) const PASSED_OVER: &str = "cluster-passed-over-";

fn setting(node: NodeId) -> String {
    format!("{PASSED_OVER}{node}")
}

impl Topology {
    /// Where the copy ended that was promoted instead of this member.
    #[doc(hidden)]
    pub fn passed_over_at(&self, node: NodeId) -> Option<Offset> {
        self.setting(&setting(node))?.parse().ok().map(Offset)
    }

    pub(crate) fn room_for_settings(&self) -> usize {
        SETTINGS_MAX.saturating_sub(self.settings.len())
    }

    pub(crate) fn pass_over(&mut self, nodes: &[NodeId], promoted: Offset) {
        for node in nodes {
            let lowest = self.passed_over_at(*node).map_or(promoted, |earlier| earlier.min(promoted));
            self.set(&setting(*node), Some(lowest.0.to_string()));
        }
    }
}

impl Core {
    /// A member has its name removed once it has synced.
    pub(crate) fn end_passing_over(&mut self, now: Now, out: &mut Vec<Effect>) {
        let (topo, me) = (&self.record.topology, self.record.node);
        let is_any = topo.settings.iter().any(|(name, _)| name.starts_with(PASSED_OVER));
        if is_any && topo.passed_over_at(me).is_some() && self.has_copy(me) {
            self.submit_own(now, Request::Setting { name: setting(me), value: None }, out);
        }
    }
}
