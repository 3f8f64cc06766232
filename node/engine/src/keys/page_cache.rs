//! Values of the cold tier that the kernel still has in memory. A command reads them on the spot, and need not give up.
//!
//! An attempt that fails costs a third of what a successful one saves. So they go on while one in four succeeds, and are rare otherwise.

use storage::{Fetched, Tier, Wanted};

/// Failures that a success makes up for.
const FAILURES_PER_SUCCESS: u32 = 3;
/// From so many failures on, one value in [`PROBE_EVERY`] is tried.
const FAILURES_MAX: u32 = 16;
const PROBE_EVERY: u32 = 64;

/// One thread's attempts.
#[derive(Default)]
pub struct PageCache {
    failures: u32,
    skipped: u32,
    buffer: Vec<u8>,
}

impl PageCache {
    /// Never waits for the disk. `None`: the value has to be read from there.
    pub fn fetch(&mut self, tier: &Tier, wanted: &Wanted) -> Option<Fetched> {
        if !wanted.is_small() || !self.is_worth_trying() {
            return None;
        }
        let extent = tier.store().locate(wanted.place())?;
        self.buffer.resize(extent.len, 0);
        let is_read = extent.file.read_cached(extent.offset, &mut self.buffer);
        self.note(is_read);
        is_read.then(|| tier.fetch_from(wanted, &self.buffer))?
    }

    fn is_worth_trying(&mut self) -> bool {
        self.skipped = if self.failures < FAILURES_MAX { 0 } else { (self.skipped + 1) % PROBE_EVERY };
        self.skipped == 0
    }
    fn note(&mut self, is_read: bool) {
        self.failures = match is_read {
            true => self.failures.saturating_sub(FAILURES_PER_SUCCESS),
            false => (self.failures + 1).min(FAILURES_MAX),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_are_rare_while_they_fail_and_resume_when_they_succeed() {
        let mut cache = PageCache::default();
        let mut attempts = |is_read: fn(u32) -> bool| {
            (0..1000).filter(|i| cache.is_worth_trying().then(|| cache.note(is_read(*i))).is_some()).count()
        };
        assert_eq!(attempts(|i| i % 4 == 0), 1000);
        assert!(attempts(|_| false) < 40);
        assert!(attempts(|_| true) > 900);
    }
}
