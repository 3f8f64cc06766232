//! How commands, searches and graph queries count their work and their memory.
//!
//! Work is counted in estimated nanoseconds, so nothing here reads a clock. Memory has two limits: that of one query, and the [`Share`]
//! that all queries of a node have together. None of it counts for eviction.
//!
//! Invariant: a meter is asked before memory is taken. What it has claimed of the share returns when it is dropped.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// Work between two questions whether a query may go on.
pub const SLICE_NS: usize = 50_000;
/// Work of a command that has no timeout.
pub const NS_MAX: usize = 3_000_000_000;
/// Memory that a command may build. Choice for both limits: far above what an application asks for, and within what a server has left.
pub const BYTES_MAX: usize = 256 << 20;

pub const TOO_LONG: &str = "ERR The command needs more than its limit of 3 seconds of work";
pub const SHARE_IS_FULL: &str =
    "OOM command not allowed when queries, scripts and replies use more than 'maxmemory-queries'.";

/// A query has so much without the share, and claims it in such steps. So small queries run whatever large ones have taken.
const STEP_BYTES: usize = 1 << 20;

/// The memory that all queries and scripts of a node have together. By default it has no limit.
#[derive(Debug)]
pub struct Share {
    max: AtomicUsize,
    /// A lower limit, for as long as the process is short of memory.
    ceiling: AtomicUsize,
    /// All that the process has left, for those that must not be stopped halfway.
    hard_ceiling: AtomicUsize,
    /// By meters.
    claimed: AtomicUsize,
    /// What queries have left behind: replies, cursors, plans, old versions of graphs.
    left_behind: AtomicUsize,
    /// Claims that were refused.
    pub refusals: AtomicU64,
}

impl Default for Share {
    fn default() -> Share {
        Share {
            max: usize::MAX.into(),
            ceiling: usize::MAX.into(),
            hard_ceiling: usize::MAX.into(),
            claimed: 0.into(),
            left_behind: 0.into(),
            refusals: 0.into(),
        }
    }
}

impl Share {
    pub fn max(&self) -> usize {
        self.max.load(Relaxed)
    }
    /// The most that one query can ever have.
    pub fn query_bytes_max(&self) -> usize {
        self.max().max(STEP_BYTES)
    }
    pub fn set_max(&self, bytes: usize) {
        self.max.store(bytes, Relaxed);
    }
    #[doc(hidden)]
    pub fn set_ceiling(&self, bytes: usize) {
        self.ceiling.store(bytes, Relaxed);
    }
    #[doc(hidden)]
    pub fn set_hard_ceiling(&self, bytes: usize) {
        self.hard_ceiling.store(bytes, Relaxed);
    }
    /// With more than this the process would be killed.
    #[doc(hidden)]
    #[inline]
    pub fn hard_room(&self) -> usize {
        self.hard_ceiling.load(Relaxed).saturating_sub(self.used())
    }
    #[inline]
    fn present_max(&self) -> usize {
        self.max().min(self.ceiling.load(Relaxed))
    }
    pub fn set_left_behind(&self, bytes: usize) {
        self.left_behind.store(bytes, Relaxed);
    }
    #[inline]
    pub fn used(&self) -> usize {
        self.claimed.load(Relaxed) + self.left_behind.load(Relaxed)
    }
    #[inline]
    pub fn room(&self) -> usize {
        self.present_max().saturating_sub(self.used())
    }

    /// False: there is no room, and nothing was taken.
    fn claim(&self, bytes: usize) -> bool {
        let max = self.present_max().saturating_sub(self.left_behind.load(Relaxed));
        let add = |claimed: usize| claimed.checked_add(bytes).filter(|sum| *sum <= max);
        let is_claimed = self.claimed.try_update(Relaxed, Relaxed, add).is_ok();
        if !is_claimed {
            self.refusals.fetch_add(1, Relaxed);
        }
        is_claimed
    }
    /// For memory that is in use already. The holder had `before` in the share, and now has `now`.
    pub fn replace_claim(&self, before: usize, now: usize) {
        self.claimed.fetch_add(now.wrapping_sub(before), Relaxed);
    }
}

/// Why a query gets no more memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoRoom {
    /// It would pass its own limit.
    Query,
    /// All queries together would pass theirs.
    Share,
}

/// The work and the memory of one query.
pub struct Meter {
    spent_ns: Cell<usize>,
    /// Where the current slice of work began, and where it ends.
    slice_ns: [Cell<usize>; 2],
    held: Cell<usize>,
    bytes_max: Cell<usize>,
    /// Up to here nobody has to be asked.
    granted: Cell<usize>,
    claimed: Cell<usize>,
    share: Option<Arc<Share>>,
}

impl Meter {
    /// Without a share only `bytes_max` holds.
    #[inline]
    pub fn new(bytes_max: usize, share: Option<Arc<Share>>) -> Meter {
        let bytes_max = bytes_max.min(isize::MAX as usize);
        Meter {
            spent_ns: Cell::new(0),
            slice_ns: [Cell::new(0), Cell::new(SLICE_NS)],
            held: Cell::new(0),
            bytes_max: Cell::new(bytes_max),
            granted: Cell::new(bytes_max.min(STEP_BYTES)),
            claimed: Cell::new(0),
            share,
        }
    }
    /// For a part of the query, which may have what the query does not hold.
    pub fn part(&self) -> Meter {
        Meter::new(self.room(), self.share.clone())
    }

    // Work.

    /// Counts work. False: the slice is over. The caller asks whether it may go on, and calls [`Meter::next_slice`].
    #[inline]
    pub fn spend(&self, ns: usize) -> bool {
        self.spent_ns.update(|spent| spent.saturating_add(ns));
        self.spent_ns.get() < self.slice_ns[1].get()
    }
    pub fn spent_ns(&self) -> usize {
        self.spent_ns.get()
    }
    /// Returns the work of the slice that has ended, counted from the beginning of the query.
    pub fn next_slice(&self) -> Range<usize> {
        let spent = self.spent_ns.get();
        self.slice_ns[1].set(spent.saturating_add(SLICE_NS));
        self.slice_ns[0].replace(spent)..spent
    }
    /// Ends the slice at the next [`Meter::spend`].
    pub fn interrupt(&self) {
        self.slice_ns[1].set(0);
    }

    // Memory.

    #[inline]
    pub fn held(&self) -> usize {
        self.held.get()
    }
    /// What the query's own limit leaves.
    #[inline]
    pub fn room(&self) -> usize {
        self.bytes_max.get() - self.held.get()
    }
    #[inline]
    pub fn raise_limit(&self, bytes: usize) {
        self.bytes_max.update(|max| max.saturating_add(bytes).min(isize::MAX as usize));
    }
    /// For memory that is soon freed, or that the caller sums up itself. The share keeps room for it until the query ends.
    #[inline]
    pub fn check_room(&self, bytes: usize) -> Result<(), NoRoom> {
        if bytes <= self.granted.get() - self.held.get() { Ok(()) } else { self.grow(bytes) }
    }
    /// For memory that counts until [`Meter::release`].
    #[inline]
    pub fn hold(&self, bytes: usize) -> Result<(), NoRoom> {
        self.check_room(bytes)?;
        self.held.update(|held| held + bytes);
        Ok(())
    }
    #[inline]
    pub fn release(&self, bytes: usize) {
        self.held.update(|held| held - bytes);
    }

    #[cold]
    fn grow(&self, bytes: usize) -> Result<(), NoRoom> {
        if bytes > self.room() {
            return Err(NoRoom::Query);
        }
        let granted = (self.held.get() + bytes).next_multiple_of(STEP_BYTES).min(self.bytes_max.get());
        if let Some(share) = &self.share {
            if !share.claim(granted - self.claimed.get()) {
                return Err(NoRoom::Share);
            }
            self.claimed.set(granted);
        }
        self.granted.set(granted);
        Ok(())
    }
}

impl Drop for Meter {
    #[inline]
    fn drop(&mut self) {
        if let Some(share) = &self.share
            && self.claimed.get() > 0
        {
            share.replace_claim(self.claimed.get(), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1 << 20;

    fn share_of(bytes: usize) -> Arc<Share> {
        let share = Arc::<Share>::default();
        share.set_max(bytes);
        share
    }

    #[test]
    fn queries_have_one_share_together_and_give_it_back() {
        let share = share_of(10 * MB);
        let [first, second] = [(); 2].map(|()| Meter::new(8 * MB, Some(share.clone())));
        assert_eq!(first.hold(7 * MB), Ok(()));
        assert_eq!(first.hold(2 * MB), Err(NoRoom::Query));
        assert_eq!(second.hold(4 * MB), Err(NoRoom::Share));
        assert_eq!((share.used(), second.held(), share.refusals.load(Relaxed)), (7 * MB, 0, 1));
        drop(first);
        assert_eq!(second.hold(4 * MB), Ok(()));
        drop(second);
        assert_eq!(share.used(), 0);
    }

    #[test]
    fn a_small_query_runs_although_the_share_is_full() {
        let share = share_of(10 * MB);
        share.set_left_behind(11 * MB);
        let meter = Meter::new(BYTES_MAX, Some(share));
        assert_eq!(meter.hold(STEP_BYTES), Ok(()));
        assert_eq!(meter.check_room(1), Err(NoRoom::Share));
        meter.release(10);
        assert_eq!(meter.check_room(10), Ok(()));
    }

    #[test]
    fn slices_cover_all_work() {
        let meter = Meter::new(0, None);
        assert!(meter.spend(SLICE_NS - 1) && !meter.spend(3));
        assert_eq!(meter.next_slice(), 0..SLICE_NS + 2);
        assert!(meter.spend(1));
        meter.interrupt();
        assert!(!meter.spend(0));
        assert_eq!(meter.next_slice(), SLICE_NS + 2..SLICE_NS + 3);
    }
}
