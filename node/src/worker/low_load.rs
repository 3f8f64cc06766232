//! When the first worker serves the clients of the others.
//!
//! Under a low load most of the processor time goes into waking threads, and into filling their caches again. One worker sleeps less often
//! than several, and wakes no other to hand it a message or a job. So the others lend it their connections ([`super::rebalance`]). Each
//! goes back before its next command is read, as soon as the load is not low.

use crate::client::registry::Client;
use proto::{Mono, lock};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// Percentage of one core that all workers together stay below for the load to become low, and for it to stay so.
const RAN_MAX: u64 = 50;
const RAN_MAX_WHILE_LOW: u64 = 65;
/// The load counts as low after this time below the limits, without an interruption.
const CALM: Duration = Duration::from_secs(1);
/// The load is measured over at least this time.
const PERIOD_MIN: Duration = Duration::from_millis(50);
/// Choice: moving so many takes a few milliseconds.
const CLIENTS_MAX: usize = 500;
/// A batch with more commands is a burst, for which all workers are needed at once.
pub(super) const COMMANDS_MAX: usize = 128;

/// A new connection is not lent. It may be closed soon, or become one that cannot move back, as by CLIENT TRACKING.
pub(super) fn is_settled(client: &Client, now_ms: i64) -> bool {
    /// Choice: each is more than a client library needs to set up its connection.
    const AGE_MS_MIN: i64 = 100;
    const COMMANDS_MIN: u64 = 32;
    now_ms - client.created_ms >= AGE_MS_MIN || client.total_commands.load(Relaxed) >= COMMANDS_MIN
}

/// See the module's head.
#[derive(Default)]
pub(crate) struct LowLoad {
    is_low: AtomicBool,
    /// [`LowLoad::interrupt`] was called in this period.
    is_interrupted: AtomicBool,
    /// Connections of other workers that the first one has.
    pub lent: AtomicUsize,
    period: Mutex<Period>,
}

#[derive(Default)]
struct Period {
    begun: Mono,
    ran_us: u64,
    calm_since: Option<Mono>,
}

impl LowLoad {
    #[inline]
    pub fn is_low(&self) -> bool {
        self.is_low.load(Relaxed) && !self.is_interrupted.load(Relaxed)
    }

    /// All workers are needed, whatever the load has been.
    #[inline]
    pub fn interrupt(&self) {
        // Busy workers only read this cache line.
        if !self.is_interrupted.load(Relaxed) {
            self.is_interrupted.store(true, Relaxed);
        }
    }

    /// `ran_us`: processor time of all workers since their start.
    pub fn judge(&self, now: Mono, ran_us: u64, clients: usize) {
        let mut period = lock(&self.period);
        let took = now.since(period.begun);
        if took < PERIOD_MIN {
            return;
        }
        let ran = ran_us.saturating_sub(period.ran_us) * 100 / took.as_micros() as u64;
        let ran_max = if self.is_low() { RAN_MAX_WHILE_LOW } else { RAN_MAX };
        let is_calm = !self.is_interrupted.swap(false, Relaxed) && ran < ran_max && clients <= CLIENTS_MAX;
        let calm_since = period.calm_since.filter(|_| is_calm).unwrap_or(now);
        self.is_low.store(now.since(calm_since) >= CALM, Relaxed);
        *period = Period { begun: now, ran_us, calm_since: Some(calm_since) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Node {
        load: LowLoad,
        now: Mono,
        ran_us: u64,
    }

    impl Node {
        /// In how many of 20 periods the load is low.
        fn low_of_20(&mut self, ran_percent: u64, clients: usize) -> usize {
            let is_low = |_: &usize| {
                self.now.0 += 100_000;
                self.ran_us += 1000 * ran_percent;
                self.load.judge(self.now, self.ran_us, clients);
                self.load.is_low()
            };
            (0..20).filter(is_low).count()
        }
    }

    #[test]
    fn the_load_is_low_after_a_calm_second_and_until_one_worker_is_not_enough() {
        let mut node = Node::default();
        assert_eq!([40, 60, 70, 60, 40].map(|ran| node.low_of_20(ran, 10)), [10, 20, 0, 0, 11]);
        assert_eq!(node.low_of_20(0, CLIENTS_MAX + 1), 0);
    }

    #[test]
    fn an_interruption_holds_at_once_and_for_a_second() {
        let mut node = Node::default();
        assert_eq!(node.low_of_20(0, 10), 10);
        node.load.interrupt();
        assert!(!node.load.is_low());
        assert_eq!(node.low_of_20(0, 10), 10);
    }
}
