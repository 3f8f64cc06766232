//! Twins, older folders, and what nodes with seeds wait for.

use super::{Report, Severity};
use std::time::Duration;

/// For so long a node mentions that its folder was an older one. Choice: whoever has put it back has looked by then.
const RESTORED_FOR: Duration = Duration::from_secs(3600);

impl Report<'_> {
    pub(super) fn hosts(&mut self) {
        for (node, text) in self.core.twins() {
            self.add(Severity::Warning, "twin", &self.topo.place_of(node), text);
        }
        for (node, text) in self.core.without_role() {
            self.add(Severity::Notice, "no-role", &self.topo.place_of(node), text);
        }
        for shard in self.topo.shards.iter().filter(|shard| self.topo.is_filling(shard.id)) {
            let name = self.topo.place_of(shard.primary.node);
            let text = format!(
                "{name} is the primary of a new shard. Slots move there while all its replicas have their copies"
            );
            self.add(Severity::Notice, "growing", &name, text);
        }
        self.own_process();
    }

    /// What only this process knows of itself.
    pub(super) fn own_process(&mut self) {
        let (core, name) = (self.core, self.here());
        let restored = core.hosts.restored.filter(|at| self.now.mono < *at + RESTORED_FOR);
        let restored = restored.map(|_| {
            format!("{name} was started from an older copy of its directory. It goes on as a new copy (H7)")
        });
        for (severity, code, text) in [
            (Severity::Error, "twin", core.own_twin(self.now.mono)),
            (Severity::Error, "forming", core.awaited()),
            (Severity::Warning, "no-role", core.old_leader()),
            (Severity::Notice, "older-folder", restored),
        ] {
            if let Some(text) = text.filter(|text| self.found.iter().all(|found| found.text != *text)) {
                self.add(severity, code, &name, text);
            }
        }
    }
}
