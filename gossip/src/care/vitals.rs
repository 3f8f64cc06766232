//! What is wrong with a node, as it judges itself.
//!
//! V1: only ills that stay with the node count. Slow replies with a busy processor, long commands and hot keys are load:
//! they would follow the primary's role to the next node.
//! V2: a node whose disk runs full makes room first. It is ill only if that has not helped within two seconds.
//! V8: a node counts as ill, and as well again, at numbers that differ by more than double, so that it does not waver.

use std::time::Duration;

/// A set of ills.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Vitals(pub u64);

impl Vitals {
    /// The append-only file cannot be written.
    pub const LOG_FAILS: Vitals = Vitals(1);
    pub const DISK_FULL: Vitals = Vitals(1 << 1);
    pub const DISK_SLOW: Vitals = Vitals(1 << 2);
    /// The host gives the processor to others.
    pub const CPU_TAKEN: Vitals = Vitals(1 << 3);
    /// The disk of the cold tier gives errors, hangs or has lost files.
    pub const FLASH_FAILS: Vitals = Vitals(1 << 4);
    /// A replica has failed a write of its primary. The node says so itself: there is nothing to judge.
    #[doc(hidden)]
    pub const WRITE_FAILS: Vitals = Vitals(1 << 5);
    const WORDS: [(Vitals, &'static str); 6] = [
        (Vitals::LOG_FAILS, "its append-only file cannot be written"),
        (Vitals::DISK_FULL, "its disk is full or will be soon"),
        (Vitals::DISK_SLOW, "its disk has become slow"),
        (Vitals::CPU_TAKEN, "its host does not give it enough CPU time"),
        (Vitals::FLASH_FAILS, "the disk of its cold-dir fails (replace the node)"),
        (Vitals::WRITE_FAILS, "a write of its primary has failed there (its log names the command)"),
    ];

    pub fn is_well(self) -> bool {
        self.0 == 0
    }
    pub fn contains(self, ill: Vitals) -> bool {
        self.0 & ill.0 == ill.0
    }
    fn set(&mut self, ill: Vitals, is: bool) {
        self.0 = if is { self.0 | ill.0 } else { self.0 & !ill.0 };
    }
    /// As a part of a sentence. A later release may name ills that this one has no words for.
    pub fn describe(self) -> String {
        let known = Vitals::WORDS.iter().filter(|(ill, _)| self.contains(*ill)).map(|(_, words)| *words);
        let words: Vec<&str> = known.collect();
        if words.is_empty() { "it says that it is ill".into() } else { words.join(" and ") }
    }
}

/// What a node sees of itself within one second.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// Writes get errors because the append-only file cannot be written.
    pub is_log_failing: bool,
    /// See [`Vitals::FLASH_FAILS`].
    pub is_flash_failing: bool,
    /// Free bytes and size of the data folder's disk, if known.
    pub disk: Option<(u64, u64)>,
    /// The longest time that a sync of the append-only file has taken.
    pub sync: Duration,
    /// Share of the time, in percent, that the host of this machine gave to others although threads here could run.
    pub taken_percent: u32,
}

/// Judges the samples of one node.
#[derive(Clone, Debug, Default)]
pub struct Pulse {
    vitals: Vitals,
    log: Count,
    disk: Count,
    slow: Count,
    taken: Count,
    flash: Count,
    /// The usual time of a sync, in us: follows slowly.
    usual_sync_us: f64,
    free: Option<u64>,
    /// Bytes that the disk fills in a second, smoothed.
    fill_rate: f64,
    /// Seconds until the node may make room again.
    rests_s: u32,
    needs_room: bool,
}

/// What a sample says of the disk.
#[derive(Clone, Copy, Debug)]
struct Room {
    free: u64,
    /// Free part of the whole.
    share: f64,
    full_in_s: f64,
}

/// Seconds in a row for which something was so, and for which it was not.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    ill: u32,
    well: u32,
}

impl Count {
    /// Changes `is_ill` when enough seconds in a row say so.
    fn judge(&mut self, is_ill: bool, looks: (bool, bool), patience: (u32, u32)) -> bool {
        let (looks_ill, looks_well) = looks;
        self.ill = if looks_ill { self.ill + 1 } else { 0 };
        self.well = if looks_well { self.well + 1 } else { 0 };
        if is_ill { self.well < patience.1 } else { self.ill >= patience.0 }
    }
}

/// So much free space is enough, however large the disk is. Choice: several snapshots of a usual server.
const ROOM_BYTES: u64 = 32 << 30;
/// Seconds without any ill before a node calls itself well.
const WELL_S: u32 = 60;
/// Seconds for which a full disk is seen before the node is ill: it tries to make room meanwhile (V2).
const FULL_S: u32 = 3;
/// Seconds between two tries. Choice: each may write all data.
const RELIEF_S: u32 = 600;
/// The same when the log fails.
const RELIEF_FAILING_S: u32 = 30;

impl Pulse {
    /// Takes the sample of one more second.
    pub fn beat(&mut self, sample: Sample) -> Vitals {
        let is = |ill| self.vitals.contains(ill);
        let (log, disk, slow, taken) =
            (is(Vitals::LOG_FAILS), is(Vitals::DISK_FULL), is(Vitals::DISK_SLOW), is(Vitals::CPU_TAKEN));
        let failing = sample.is_log_failing;
        let room = sample.disk.map(|(free, size)| self.measure_room(free, size));
        self.needs_room = self.judge_room(failing, room);
        let log = self.log.judge(log, (failing, !failing), (FULL_S, WELL_S));
        let disk = room.map_or(disk, |room| self.judge_disk(disk, room));
        let us = sample.sync.as_micros() as f64;
        let is_slow = self.usual_sync_us > 0.0 && us > 100_000.0 && us > 10.0 * self.usual_sync_us;
        let slow =
            self.slow.judge(slow, (is_slow, us < 50_000.0_f64.max(5.0 * self.usual_sync_us)), (15, WELL_S));
        if us > 0.0 && !is_slow {
            let weight = if self.usual_sync_us == 0.0 { 1.0 } else { 1.0 / 3600.0 };
            self.usual_sync_us += (us - self.usual_sync_us) * weight;
        }
        let percent = sample.taken_percent;
        let taken = self.taken.judge(taken, (percent >= 30, percent <= 10), (15, WELL_S));
        let looks = (sample.is_flash_failing, !sample.is_flash_failing);
        let flash = self.flash.judge(self.vitals.contains(Vitals::FLASH_FAILS), looks, (FULL_S, WELL_S));
        self.vitals.set(Vitals::FLASH_FAILS, flash);
        self.vitals.set(Vitals::LOG_FAILS, log);
        self.vitals.set(Vitals::DISK_FULL, disk);
        self.vitals.set(Vitals::DISK_SLOW, slow);
        self.vitals.set(Vitals::CPU_TAKEN, taken);
        self.vitals
    }

    /// V2: after the last sample the node should remove from its disk what it can do without.
    pub fn needs_room(&self) -> bool {
        self.needs_room
    }

    fn measure_room(&mut self, free: u64, size: u64) -> Room {
        let filled = self.free.replace(free).map_or(0.0, |before| before as f64 - free as f64);
        // Over about a minute: a snapshot that is written fills the disk no further than it is long.
        self.fill_rate += (filled - self.fill_rate) / 60.0;
        let full_in_s = if self.fill_rate > 0.0 { free as f64 / self.fill_rate } else { f64::INFINITY };
        Room { free, share: free as f64 / size.max(1) as f64, full_in_s }
    }

    /// With 10 % left, or ten minutes, there is time to make room. If the log fails there is none.
    fn judge_room(&mut self, is_log_failing: bool, room: Option<Room>) -> bool {
        self.rests_s = self.rests_s.saturating_sub(1);
        let is_low = room.is_some_and(|room| !room.is_ample() || room.share < 0.30 && room.full_in_s < 600.0);
        let fails_since_now = is_log_failing && self.log.ill == 0;
        let has_rested = RELIEF_S - self.rests_s >= RELIEF_FAILING_S;
        let is_due = fails_since_now && has_rested || is_low && self.rests_s == 0;
        if is_due {
            self.rests_s = RELIEF_S;
        }
        is_due
    }

    /// Less than 3 % free, or less than 15 % and full within two minutes; well again with more than 10 %, and full in half an
    /// hour at the earliest.
    fn judge_disk(&mut self, is_ill: bool, room: Room) -> bool {
        let is_short = room.share < 0.03 && room.free < ROOM_BYTES;
        // A snapshot that is being written looks like this as well, while there is much room.
        let is_filling = room.share < 0.15 && room.full_in_s < 120.0;
        let looks = (is_short || is_filling, room.is_ample() && room.full_in_s > 1800.0);
        self.disk.judge(is_ill, looks, (FULL_S, WELL_S))
    }
}

impl Room {
    fn is_ample(&self) -> bool {
        self.share > 0.10 || self.free > 2 * ROOM_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1 << 30;
    fn fine() -> Sample {
        Sample { disk: Some((50 * GB, 100 * GB)), sync: Duration::from_millis(1), ..Sample::default() }
    }
    /// How many seconds of this sample change the judgement.
    fn seconds(pulse: &mut Pulse, sample: Sample) -> Option<u32> {
        let before = pulse.vitals;
        (1..=200).find(|_| pulse.beat(sample) != before)
    }

    #[test]
    fn a_failing_log_is_seen_after_three_seconds_and_forgiven_after_a_minute() {
        let mut pulse = Pulse::default();
        assert_eq!(seconds(&mut pulse, fine()), None);
        assert_eq!(seconds(&mut pulse, Sample { is_log_failing: true, ..fine() }), Some(3));
        assert_eq!(pulse.vitals, Vitals::LOG_FAILS);
        (0..59).for_each(|_| assert!(!pulse.beat(fine()).is_well()));
        assert!(!pulse.beat(Sample { is_log_failing: true, ..fine() }).is_well());
        assert_eq!(seconds(&mut pulse, fine()), Some(WELL_S));
    }

    #[test]
    fn a_disk_is_ill_when_it_is_full_or_will_be_soon() {
        let mut pulse = Pulse::default();
        let with = |free| Sample { disk: Some((free, 100 * GB)), ..fine() };
        assert_eq!(seconds(&mut pulse, with(4 * GB)), None);
        assert_eq!(seconds(&mut pulse, with(2 * GB)), Some(3));
        assert_eq!(seconds(&mut pulse, with(5 * GB)), None, "between the two numbers nothing changes");
        assert!(seconds(&mut pulse, with(20 * GB)).is_some());
        let mut free = 80 * GB;
        let is_ill = (0..100).any(|_| {
            free -= GB;
            !pulse.beat(with(free)).is_well()
        });
        assert!(is_ill && free > 5 * GB, "{free}");
    }

    #[test]
    fn v2_a_node_makes_room_before_it_is_ill() {
        let mut pulse = Pulse::default();
        let low = Sample { disk: Some((8 * GB, 100 * GB)), ..fine() };
        assert!(pulse.beat(low).is_well() && pulse.needs_room());
        let tries = (0..2 * RELIEF_S).filter(|_| pulse.beat(low).is_well() && pulse.needs_room()).count();
        assert_eq!(tries, 2, "not again and again");
        (0..RELIEF_FAILING_S).for_each(|_| assert!(pulse.beat(low).is_well() && !pulse.needs_room()));
        let full = Sample { is_log_failing: true, ..low };
        assert!(pulse.beat(full).is_well() && pulse.needs_room(), "at once when the log fails");
        assert!(pulse.beat(full).is_well() && !pulse.needs_room());
        assert!(pulse.beat(low).is_well(), "it has helped");
    }

    #[test]
    fn a_disk_that_was_always_slow_is_not_ill() {
        let slow = Sample { sync: Duration::from_millis(150), ..fine() };
        assert_eq!(seconds(&mut Pulse::default(), slow), None);
        let mut pulse = Pulse::default();
        (0..100).for_each(|_| assert!(pulse.beat(fine()).is_well()));
        assert_eq!(seconds(&mut pulse, slow), Some(15));
        assert_eq!(pulse.vitals.describe(), "its disk has become slow");
    }

    #[test]
    fn a_host_that_takes_the_processor_away_is_told_from_a_moment() {
        let mut pulse = Pulse::default();
        let taken = |taken_percent| Sample { taken_percent, ..fine() };
        for _ in 0..10 {
            (0..14).for_each(|_| assert!(pulse.beat(taken(90)).is_well()));
            pulse.beat(taken(20));
        }
        assert_eq!(seconds(&mut pulse, taken(31)), Some(15));
    }
}
