//! A replica that has failed a write of its primary is no copy. It acknowledges nothing from that write on, is ill, stands last in a
//! failover, and syncs anew. The pauses before these syncs grow, since the next one may end in the same way.

use proto::Mono;
use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_millis(250);
/// Choice: each try makes the primary save and send everything.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// So long after a failure the node is ill, as for other ills.
const ILL: Duration = Duration::from_secs(60);
/// After so long without a failure the pauses begin anew.
const FORGOTTEN: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FailedWrites {
    /// No full sync has ended since the last failure.
    pub is_differing: bool,
    last: Option<Mono>,
    pause: Duration,
}

impl FailedWrites {
    pub(super) fn add(&mut self, now: Mono) {
        let is_repeated = self.last.is_some_and(|last| now.since(last) < FORGOTTEN);
        let pause = if is_repeated { (2 * self.pause).min(PAUSE_MAX) } else { PAUSE_MIN };
        *self = FailedWrites { is_differing: true, last: Some(now), pause };
    }

    /// What is left of the pause before the next sync.
    pub(super) fn pause_left(&self, now: Mono) -> Duration {
        self.last.map_or(Duration::ZERO, |last| (last + self.pause).since(now))
    }

    pub fn is_ill(&self, now: Mono) -> bool {
        self.is_differing || self.last.is_some_and(|last| now.since(last) < ILL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_the_failures_have_stopped() {
        let (mut failed, mut now) = (FailedWrites::default(), Mono(1));
        let mut pause_after = |quiet_s| {
            now = now + Duration::from_secs(quiet_s);
            failed.add(now);
            failed.pause_left(now).as_millis()
        };
        assert_eq!([1, 1, 1].map(&mut pause_after), [250, 500, 1000]);
        assert_eq!([400; 12].map(&mut pause_after)[11], 300_000);
        assert_eq!(pause_after(3600), 250);
    }

    #[test]
    fn a_replica_is_well_a_minute_after_the_failure_if_it_has_synced() {
        let mut failed = FailedWrites::default();
        assert!(!failed.is_ill(Mono(0)));
        failed.add(Mono(0));
        assert!(failed.is_ill(Mono::from_ms(100_000)));
        failed.is_differing = false;
        assert_eq!([59_000, 60_000].map(|ms| failed.is_ill(Mono::from_ms(ms))), [true, false]);
    }
}
