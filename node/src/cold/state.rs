//! What all threads see of the cold tier.

use super::reads::Readers;
use super::room::Room;
use proto::Mono;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::{Disk, Tier};

/// See the module's head.
#[derive(Default)]
pub struct ColdState {
    condition: AtomicU8,
    /// When that was said, in microseconds of the monotonic clock.
    said: AtomicU64,
    /// Where `cold-dir` is.
    pub disk: OnceLock<Arc<dyn Disk>>,
    /// Bytes that its disk has for it; 0: that is not known.
    disk_room: AtomicU64,
    is_stopped: AtomicBool,
    /// Values that left memory by themselves.
    pub demoted: AtomicU64,
    pub write_errors: AtomicU64,
    /// Reads have failed lately, or none has ended for long.
    pub are_reads_failing: AtomicBool,
    /// Values that were read from flash for a million commands, in about the last minute.
    pub reads_ppm: AtomicU64,
    pub readers: Readers,
    pub health: super::health::Health,
    /// Bytes of a keyspace that a full sync fills beside the one in use.
    pub beside_bytes: AtomicU64,
}

/// How the tier gets on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Condition {
    Off = 0,
    Ok = 1,
    /// More is used than `maxmemory`, and values leave memory.
    Behind = 2,
    /// Nothing more can leave memory, or the disk has no room.
    Full = 3,
    /// The disk gives errors, or does not answer.
    Failing = 4,
}

impl Condition {
    const ALL: [Condition; 5] =
        [Condition::Off, Condition::Ok, Condition::Behind, Condition::Full, Condition::Failing];

    pub fn name(self) -> &'static str {
        ["off", "ok", "behind", "full", "failing"][self as usize]
    }
}

impl ColdState {
    pub fn condition(&self, now: Mono) -> Condition {
        if self.are_reads_failing.load(Ordering::Relaxed) { Condition::Failing } else { self.of_cooler(now) }
    }
    fn of_cooler(&self, now: Mono) -> Condition {
        /// A disk that takes longer for a megabyte is as good as none.
        const SILENCE_MAX: Duration = Duration::from_secs(10);
        let condition = Condition::ALL[self.condition.load(Ordering::Relaxed) as usize];
        let is_silent = now.since(Mono(self.said.load(Ordering::Relaxed))) > SILENCE_MAX;
        if (is_silent || self.health.is_folder_lost()) && condition != Condition::Off {
            Condition::Failing
        } else {
            condition
        }
    }
    pub fn set(&self, condition: Condition, now: Mono) {
        self.said.store(now.0, Ordering::Relaxed);
        self.condition.store(condition as u8, Ordering::Relaxed);
    }
    /// Whether who needs memory may wait for it.
    #[inline]
    pub fn makes_room(&self, now: Mono) -> bool {
        // Asked for each batch, where nearly always there is no tier.
        self.condition.load(Ordering::Relaxed) != Condition::Off as u8 && self.is_getting_on(now)
    }
    fn is_getting_on(&self, now: Mono) -> bool {
        matches!(self.of_cooler(now), Condition::Ok | Condition::Behind)
    }
    /// Bytes that the folder may have, by the last [`ColdState::room`]; `None`: that is not known. `size`: what the configuration says.
    pub fn limit(&self, size: u64) -> Option<u64> {
        [size, self.disk_room.load(Ordering::Relaxed)].into_iter().filter(|bytes| *bytes > 0).min()
    }
    /// Asks the disk how much room it has, and tells the store. A tenth of the disk stays free.
    pub fn room(&self, tier: &Tier, size: u64) -> Room {
        let usage = tier.store().usage();
        let space = self.disk.get().and_then(|disk| disk.space());
        let disk_room =
            space.map_or(0, |(free, total)| (usage.disk + free).saturating_sub(total / 10).max(1));
        self.disk_room.store(disk_room, Ordering::Relaxed);
        let limit = self.limit(size).unwrap_or(u64::MAX);
        tier.store().fit_into(limit);
        Room { live: usage.live, disk: usage.disk, limit, size }
    }
    /// No more values may go to the folder.
    pub fn has_no_room(&self, tier: &Tier, size: u64) -> bool {
        self.room(tier, size).is_full()
    }
    /// Ends the threads of the tier.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.readers.ring();
    }
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }
}
