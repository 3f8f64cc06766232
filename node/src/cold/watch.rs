//! Looks at the tier once a second: notices reads that fail or hang, and warns of what an operator should change.
//!
//! Invariant: it never touches the disk, so it goes on while that hangs.

use super::doctor::{Facts, Trouble};
use crate::env::Env;
use crate::shared::Shared;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// In seconds: for so long a read error counts, and reads may stand still.
const FAILING_S: usize = 10;
/// What "recent" means for the share of cold reads, and the time between two examinations.
const WINDOW_S: usize = 60;
/// Between two warnings of the same trouble.
const WARNING_S: usize = 3600;

/// See the module's head.
#[derive(Default)]
struct Watch {
    /// One for each second, the newest first.
    counts: VecDeque<Counts>,
    seconds: usize,
    warned_at: BTreeMap<Trouble, usize>,
}

/// Since the start, but for the clients that wait.
#[derive(Clone, Copy, Default)]
struct Counts {
    commands: u64,
    reads: u64,
    errors: u64,
    ended: u64,
    waiting: u64,
}

/// Until the node ends.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let (mut watch, cold) = (Watch::default(), &shared.cold);
    while !cold.is_stopped() {
        watch.add(counts(&shared));
        cold.are_reads_failing.store(watch.are_reads_failing(), Ordering::Relaxed);
        cold.reads_ppm.store(watch.reads_ppm(), Ordering::Relaxed);
        if watch.seconds.is_multiple_of(WINDOW_S) {
            let troubles = Facts::of(&shared).troubles().into_iter();
            troubles
                .filter(|(trouble, _)| watch.is_due(*trouble))
                .for_each(|(_, text)| tracing::warn!("{text}"));
        }
        if watch.seconds.is_multiple_of(FAILING_S) {
            cold.readers.fade();
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn counts<E: Env>(shared: &Shared<E>) -> Counts {
    let (reads, errors) = shared.engine.keyspace.tier().expect("there is a store").reads();
    let commands = shared.stats.iter().flat_map(|stats| &stats.commands).map(|one| one.calls.get()).sum();
    let readers = &shared.cold.readers;
    let [ended, waiting] = [&readers.ended, &readers.waiting].map(|count| count.load(Ordering::Relaxed));
    Counts { commands, reads, errors, ended, waiting }
}

impl Watch {
    fn add(&mut self, counts: Counts) {
        // CONFIG RESETSTAT.
        if self.counts.front().is_some_and(|last| last.commands > counts.commands) {
            self.counts.clear();
        }
        self.counts.truncate(WINDOW_S);
        self.counts.push_front(counts);
        self.seconds += 1;
    }
    /// Or the oldest that there are.
    fn seconds_ago(&self, seconds: usize) -> Counts {
        self.counts[seconds.min(self.counts.len() - 1)]
    }

    fn are_reads_failing(&self) -> bool {
        let now = self.seconds_ago(0);
        let stuck = self.counts.iter().take_while(|then| then.waiting > 0 && then.ended == now.ended);
        stuck.count() > FAILING_S || now.errors > self.seconds_ago(FAILING_S).errors
    }
    fn reads_ppm(&self) -> u64 {
        let (now, then) = (self.seconds_ago(0), self.seconds_ago(WINDOW_S));
        (now.reads - then.reads) * 1_000_000 / (now.commands - then.commands).max(1)
    }

    /// Whether to warn of this now.
    fn is_due(&mut self, trouble: Trouble) -> bool {
        let is_due = self.warned_at.get(&trouble).is_none_or(|at| self.seconds - at >= WARNING_S);
        if is_due {
            self.warned_at.insert(trouble, self.seconds);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of two hours in which `is_so` holds.
    fn seconds_when(counts: fn(u64) -> Counts, is_so: fn(&mut Watch) -> bool) -> Vec<u64> {
        let mut watch = Watch::default();
        let is_so = |second: &u64| {
            watch.add(counts(*second));
            is_so(&mut watch)
        };
        (0..7200).filter(is_so).collect()
    }

    #[test]
    fn reads_are_failing_after_an_error_or_ten_seconds_without_an_answer() {
        let failing = |counts| seconds_when(counts, |watch| watch.are_reads_failing());
        assert_eq!(
            failing(|s| Counts { errors: u64::from(s >= 5), ..Counts::default() }),
            Vec::from_iter(5..15)
        );
        assert_eq!(failing(|s| Counts { waiting: u64::from(s < 12), ..Counts::default() }), [10, 11]);
        assert!(failing(|s| Counts { waiting: 1, ended: s / 5, ..Counts::default() }).is_empty());
    }

    #[test]
    fn a_warning_comes_once_an_hour() {
        assert_eq!(seconds_when(|_| Counts::default(), |watch| watch.is_due(Trouble::SlowReads)), [0, 3600]);
    }

    #[test]
    fn the_share_of_cold_reads_survives_a_reset_of_the_statistics() {
        let counts = |s| Counts { commands: s % 5000 * 100, reads: s * 9, ..Counts::default() };
        assert_eq!(seconds_when(counts, |watch| watch.reads_ppm() != 90_000), [0, 5000]);
    }
}
