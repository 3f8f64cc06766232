//! The clock from which stamps come (B10). It is the wall clock, but it does not follow a step until the step has lasted.
//!
//! Invariant: within one term, two stamps are as far apart as the monotonic clock says, but for small steps.

use crate::Stamp;
use proto::Now;
use std::sync::atomic::{AtomicI64, Ordering};

/// Smaller steps of the wall clock are followed at once.
const STEP_MS_MIN: u64 = 1000;
/// Larger steps end a term, if they last. Choice: far above what NTP corrects at once on a machine that runs.
pub const STEP_MS_MAX: u64 = 60_000;
/// A stamp that is further ahead of the clock comes from a wrong one. A shard may take a stamp from a peer that is a minute ahead.
pub const AHEAD_MS_MAX: u64 = 120_000;

#[derive(Default)]
pub struct SteadyClock {
    /// The wall clock minus the monotonic one, when that was last accepted.
    offset_ms: AtomicI64,
}

impl SteadyClock {
    pub fn read(&self, now: Now) -> Stamp {
        let wall_ms = match self.has_stepped(now) {
            true => now.mono.as_ms() as i64 + self.offset_ms.load(Ordering::Relaxed),
            false => now.wall.0,
        };
        wall_ms.max(0) as Stamp
    }

    pub fn has_stepped(&self, now: Now) -> bool {
        offset_ms(now).abs_diff(self.offset_ms.load(Ordering::Relaxed)) > STEP_MS_MIN
    }

    /// Follows the wall clock from now on.
    pub fn accept(&self, now: Now) {
        self.offset_ms.store(offset_ms(now), Ordering::Relaxed);
    }
}

fn offset_ms(now: Now) -> i64 {
    now.wall.0 - now.mono.as_ms() as i64
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{Mono, WallMs};

    #[test]
    fn a_step_is_followed_only_when_it_is_accepted() {
        let now = |mono_ms, wall_ms| Now { mono: Mono::from_ms(mono_ms), wall: WallMs(wall_ms) };
        let clock = SteadyClock::default();
        clock.accept(now(10, 1_000_000));
        assert_eq!(
            [1_000_500, 1_030_000, 9_000_000, 5].map(|ms| clock.read(now(20, ms))),
            [1_000_500, 1_000_010, 1_000_010, 1_000_010]
        );
        clock.accept(now(20, 5));
        assert_eq!(clock.read(now(30, 15)), 15);
    }
}
