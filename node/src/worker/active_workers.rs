//! How many of the workers serve clients.
//!
//! Where each has a core to itself, all do. Where others want the cores as well, such as the clients on the same machine, workers
//! queue for a processor although fewer of them could do the work; and whoever waits for one that stands in the queue waits
//! longer than if another had served him. So Shoal uses fewer: as many go on serving as the work needs, and the others hand them
//! their connections. All serve again when these have too much to do, and after some time to try it.

use super::low_load::LowLoad;
use crossbeam::utils::CachePadded;
use proto::Mono;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// Length of a period that is judged, in us: ten a second begin. A shorter one goes on, of a longer one nothing is known: the
/// process may have been stopped.
const PERIOD_US: RangeInclusive<u64> = 50_000..=300_000;
/// Workers queue that have waited for so many percent of the time that they ran.
const WAITED_MIN: u64 = 20;
/// Percentage of a core that they must have had: of less nothing is worth a change.
const RAN_MIN: u64 = 20;
/// Percentage of a core that a worker is given to do.
const FULL: u64 = 95;
/// Percentage of the time for which workers that have too much to do ran or waited.
const SATURATED: u64 = 99;
/// Periods in a row in which workers queue after which something is done.
const SURE: u32 = 2;
/// The same for those that have too much to do. A short while is no proof: who is given a core to himself may well use it.
const TOO_LONG: u32 = 10;
/// Periods for which workers are gathered before all try again.
const GATHERED: u32 = 50;

/// Time that a worker's thread has had a processor, and for which it has queued for one, in us.
#[derive(Clone, Copy, Default)]
pub struct Spent {
    pub ran_us: u64,
    pub waited_us: u64,
}

/// See the module's head.
pub struct ActiveWorkers {
    spent: Vec<CachePadded<[AtomicU64; 2]>>,
    active: AtomicUsize,
    judge: Mutex<Judge>,
    pub(crate) low_load: CachePadded<LowLoad>,
}

impl ActiveWorkers {
    /// All of `workers` serve.
    pub fn new(workers: usize) -> ActiveWorkers {
        ActiveWorkers {
            spent: (0..workers).map(|_| CachePadded::default()).collect(),
            active: AtomicUsize::new(workers),
            judge: Mutex::default(),
            low_load: CachePadded::default(),
        }
    }

    /// The first so many workers serve clients: 1 to all.
    pub fn active(&self) -> usize {
        self.active.load(Ordering::Relaxed)
    }

    /// What a worker has spent since it began.
    pub fn tell(&self, worker: usize, spent: Spent) {
        self.spent[worker][0].store(spent.ran_us, Ordering::Relaxed);
        self.spent[worker][1].store(spent.waited_us, Ordering::Relaxed);
    }

    /// By all workers together.
    pub(super) fn spent(&self) -> Spent {
        let load = |n: &AtomicU64| n.load(Ordering::Relaxed);
        self.spent.iter().fold(Spent::default(), |sum, of| Spent {
            ran_us: sum.ran_us + load(&of[0]),
            waited_us: sum.waited_us + load(&of[1]),
        })
    }

    /// Judges how many serve from now on. `wanted`: that many; 0: as many as is best.
    pub fn judge(&self, now: Mono, wanted: usize) {
        let all = self.spent.len();
        let mut judge = self.judge.lock().unwrap_or_else(PoisonError::into_inner);
        let active = judge.period(now, self.spent(), self.active(), all);
        self.active.store(if wanted > 0 { wanted.min(all) } else { active }, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Judge {
    /// When the period began, and what all workers together had spent by then.
    begun: Mono,
    before: Spent,
    /// Periods in a row in which they queued.
    queued: u32,
    /// Rises in each period in which the active workers were saturated, and falls in any other.
    saturated: u32,
    /// Periods until all try again.
    left: u32,
}

impl Judge {
    /// A period may have ended. `spent`: by all workers together; `active` of `all` serve. Returns how many do from now on.
    fn period(&mut self, now: Mono, spent: Spent, active: usize, all: usize) -> usize {
        let took_us = now.since(self.begun).as_micros() as u64;
        if took_us < *PERIOD_US.start() {
            return active;
        }
        let ran = spent.ran_us.saturating_sub(self.before.ran_us);
        let waited = spent.waited_us.saturating_sub(self.before.waited_us);
        (self.begun, self.before) = (now, spent);
        if took_us > *PERIOD_US.end() {
            (self.queued, self.saturated) = (0, 0);
            return active;
        }
        let has_queued = ran * 100 >= took_us * RAN_MIN && waited * 100 >= ran * WAITED_MIN;
        self.queued = if has_queued { self.queued + 1 } else { 0 };
        // One period below it is no proof of the opposite: the machine's host may have taken the processor.
        let is_saturated = (ran + waited) * 100 >= took_us * active as u64 * SATURATED;
        self.saturated = if is_saturated { self.saturated + 1 } else { self.saturated.saturating_sub(1) };
        self.left = self.left.saturating_sub(1);
        let needed = (ran * 100).div_ceil(took_us * FULL).max(1) as usize;
        let next = if active < all && (self.saturated >= TOO_LONG || self.left == 0) {
            all
        } else if self.queued >= SURE && needed < active {
            needed
        } else {
            active
        };
        if next != active {
            (self.queued, self.saturated) = (0, 0);
            self.left = if next < active { GATHERED } else { 0 };
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Workers on a machine, and how many of them serve after each period.
    struct Machine {
        active_workers: ActiveWorkers,
        now: Mono,
        spent: Spent,
    }

    impl Machine {
        fn new(workers: usize) -> Machine {
            let mut machine = Machine {
                active_workers: ActiveWorkers::new(workers),
                now: Mono(1),
                spent: Spent::default(),
            };
            machine.takes(1_000_000, 0, 0);
            machine
        }
        /// A period passes in which workers have run and waited for so many percent of a core.
        fn takes(&mut self, us: u64, ran: u64, waited: u64) -> usize {
            self.now.0 += us;
            self.spent.ran_us += us * ran / 100;
            self.spent.waited_us += us * waited / 100;
            self.active_workers.tell(0, self.spent);
            self.active_workers.judge(self.now, 0);
            self.active_workers.active()
        }
        fn period(&mut self, ran: u64, waited: u64) -> usize {
            self.takes(100_000, ran, waited)
        }
        /// The numbers of workers that serve, without repetitions.
        fn periods(&mut self, count: usize, ran: u64, waited: u64) -> Vec<usize> {
            let mut all: Vec<_> = (0..count).map(|_| self.period(ran, waited)).collect();
            all.dedup();
            all
        }
    }

    #[test]
    fn workers_that_queue_gather_and_try_again_after_a_time() {
        let mut machine = Machine::new(2);
        assert_eq!(machine.periods(20, 170, 5), [2], "they have a core each");
        assert_eq!((machine.period(88, 30), machine.period(88, 30)), (2, 1));
        assert_eq!(machine.periods(GATHERED as usize - 1, 92, 3), [1]);
        assert_eq!(machine.periods(20, 70, 5), [2], "the others have gone");
        assert_eq!(machine.periods(2, 88, 30), [2, 1], "they came back");
    }

    #[test]
    fn as_many_go_on_as_the_work_needs() {
        let mut machine = Machine::new(8);
        assert_eq!(machine.periods(3, 290, 100), [8, 4]);
        let mut machine = Machine::new(8);
        assert_eq!(machine.periods(20, 710, 200), [8], "it needs all of them");
        let mut machine = Machine::new(1);
        assert_eq!(machine.periods(20, 50, 50), [1]);
    }

    #[test]
    fn workers_stay_gathered_while_others_want_the_cores() {
        let mut machine = Machine::new(16);
        assert_eq!(machine.periods(2, 130, 300), [16, 2]);
        assert_eq!(machine.periods(GATHERED as usize, 50, 30), [2, 1]);
        assert_eq!(machine.periods(5, 50, 30), [1, 16, 1], "they try again, for a moment");
    }

    #[test]
    fn who_has_too_much_to_do_is_helped() {
        let mut machine = Machine::new(4);
        assert_eq!(machine.periods(2, 60, 30), [4, 1]);
        assert_eq!(machine.periods(TOO_LONG as usize - 1, 98, 2), [1]);
        assert_eq!(machine.period(98, 0), 1);
        assert_eq!(machine.periods(2, 98, 2), [1, 4]);
        assert_eq!(machine.periods(50, 300, 10), [4]);
        assert_eq!(machine.periods(2, 60, 30), [4, 1]);
    }

    #[test]
    fn nothing_is_made_of_little_or_of_what_is_not_known() {
        let mut machine = Machine::new(2);
        assert_eq!(machine.periods(20, RAN_MIN - 1, 50), [2], "hardly anything is done");
        for us in [40_000, 1_000_000] {
            let mut machine = Machine::new(2);
            machine.period(88, 30);
            assert_eq!(machine.takes(us, 88, 30), 2, "{us} us");
        }
        assert_eq!((machine.takes(60_000, 88, 30), machine.takes(60_000, 88, 30)), (2, 1));
    }

    #[test]
    fn a_number_that_is_wanted_holds() {
        let mut machine = Machine::new(4);
        for (wanted, active) in [(3, 3), (1, 1), (9, 4)] {
            machine.active_workers.judge(machine.now, wanted);
            assert_eq!(machine.active_workers.active(), active);
        }
        machine.active_workers.judge(machine.now, 1);
        assert_eq!(machine.periods(1, 10, 0), [4], "and no longer than it is");
    }
}
