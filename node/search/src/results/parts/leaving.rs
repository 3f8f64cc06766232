//! Whether slots have left this node while it searched. A slot pauses before anybody else may have it, so who looks before and after a
//! search whether any has paused knows that all were its own the whole time.

use proto::Epoch;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
pub struct Leaving {
    /// Odd while slots pause.
    turn: AtomicU64,
    /// The version of the cluster that says whose the last ones are.
    since: AtomicU64,
}

impl Leaving {
    /// Slots are about to pause.
    pub fn begin(&self) {
        self.turn.fetch_or(1, Ordering::AcqRel);
    }
    /// None pauses any more: this version says whose they are.
    pub fn end(&self, version: Epoch) {
        self.since.fetch_max(version.0, Ordering::AcqRel);
        let turn = self.turn.load(Ordering::Acquire);
        self.turn.store(turn + (turn & 1), Ordering::Release);
    }
    /// Stays the same as long as no slot pauses. `None`: some do, or this version does not know yet whose they are.
    pub fn mark(&self, version: Epoch) -> Option<u64> {
        let turn = self.turn.load(Ordering::Acquire);
        (turn & 1 == 0 && version.0 >= self.since.load(Ordering::Acquire)).then_some(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_changes_when_a_slot_pauses_and_counts_for_new_versions_only() {
        let leaving = Leaving::default();
        let before = leaving.mark(Epoch(5));
        assert!(before.is_some() && before == leaving.mark(Epoch(5)));
        leaving.begin();
        assert_eq!(leaving.mark(Epoch(5)), None);
        leaving.end(Epoch(6));
        assert_eq!(leaving.mark(Epoch(5)), None, "whoever knows version 5 alone takes the slot for its own");
        let after = leaving.mark(Epoch(6));
        assert!(after.is_some() && after != before);
    }
}
