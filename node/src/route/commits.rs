//! Counts the transactions over several shards whose EXEC has left this node, so that a shutdown does not divide one (F10).
//!
//! Invariant: once it is closed and idle, no such EXEC is on its way, and none leaves.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// See the module's head.
#[derive(Default)]
pub(crate) struct Commits {
    under_way: AtomicUsize,
    is_closed: AtomicBool,
}

/// A transaction counts until this is dropped.
pub(super) struct Commit<'a>(&'a Commits);

impl Commits {
    /// `None`: the node is about to end.
    pub(super) fn begin(&self) -> Option<Commit<'_>> {
        // It counts first: who closes and then finds none under way is seen by all that come later.
        self.under_way.fetch_add(1, Ordering::SeqCst);
        let commit = Commit(self);
        (!self.is_closed()).then_some(commit)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    pub(crate) fn set_closed(&self, is_closed: bool) {
        self.is_closed.store(is_closed, Ordering::SeqCst);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.under_way.load(Ordering::SeqCst) == 0
    }
}

impl Drop for Commit<'_> {
    fn drop(&mut self) {
        self.0.under_way.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn none_begins_while_it_is_closed_and_those_of_before_count() {
        let commits = Commits::default();
        let first = commits.begin();
        commits.set_closed(true);
        assert!(commits.begin().is_none() && !commits.is_idle());
        drop(first);
        assert!(commits.is_idle());
        commits.set_closed(false);
        assert!(commits.begin().is_some());
    }
}
