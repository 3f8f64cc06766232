//! How full `cold-dir` is, and what follows from that. All shares are per cent of the folder's limit.
//!
//! Flash is cheap and writing wears it, so dead bytes are collected as late as the room allows. Values never get all of the room: to
//! free a byte of a file that is four fifths live, four are written again.

use storage::cold::Waste;

/// Live bytes from which on keys are evicted, if the policy allows it, and from which on no value leaves memory.
const EVICT_FROM: u64 = 75;
const LIVE_MAX: u64 = 80;
/// Bytes of files from which on dead ones are collected in any case, and from which on the rest is the collector's.
const COLLECT_FROM: u64 = 94;
const DISK_MAX: u64 = 96;

/// In bytes.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub live: u64,
    pub disk: u64,
    /// `size`, or less if the disk has less.
    pub limit: u64,
    /// `cold-size`; 0: none.
    pub size: u64,
}

fn share(bytes: u64, percent: u64) -> u64 {
    (u128::from(bytes) * u128::from(percent) / 100) as u64
}

impl Room {
    /// Bytes of values that a folder with this limit holds under any policy.
    pub fn capacity_of(limit: u64) -> u64 {
        share(limit, EVICT_FROM)
    }
    /// No more values may come.
    pub fn is_full(&self) -> bool {
        self.live >= share(self.limit, LIVE_MAX) || self.disk >= share(self.limit, DISK_MAX)
    }
    /// Bytes that may be written before it is looked at again.
    pub fn step(&self) -> u64 {
        share(self.limit, 1).max(1)
    }

    /// Live bytes that eviction is to free.
    pub fn surplus(&self) -> u64 {
        let beyond = |limit| self.live.saturating_sub(Room::capacity_of(limit));
        // Where others have filled the disk, it could take all keys to make up for that.
        let is_crowded_out = self.live > self.limit;
        match (is_crowded_out, self.size) {
            (false, _) => beyond(self.limit),
            (true, 0) => 0,
            (true, size) => beyond(size),
        }
    }

    /// Which files are worth emptying now. The store begins with the most wasteful.
    pub fn waste(&self) -> Waste {
        match () {
            _ if self.disk >= share(self.limit, COLLECT_FROM) => Waste(12),
            _ if self.disk >= 2 * self.live => Waste(50),
            _ => Waste(100),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(live: u64, disk: u64) -> Room {
        Room { live, disk, limit: 1000, size: 1000 }
    }

    #[test]
    fn files_are_emptied_when_half_of_all_is_dead_or_room_is_short() {
        let waste = |live, disk| room(live, disk).waste().0;
        assert_eq!([waste(100, 199), waste(100, 200), waste(600, 939), waste(600, 940)], [100, 50, 100, 12]);
    }

    #[test]
    fn eviction_begins_before_the_folder_is_full() {
        let state = |live, disk| (room(live, disk).surplus(), room(live, disk).is_full());
        let states = [state(750, 900), state(770, 900), state(800, 900), state(500, 960), state(2000, 2000)];
        assert_eq!(states, [(0, false), (20, false), (50, true), (0, true), (1250, true)]);
    }

    #[test]
    fn nothing_is_evicted_for_what_others_put_on_the_disk() {
        for size in [0, 1000] {
            let room = Room { limit: 1, size, ..room(500, 500) };
            assert_eq!((room.surplus(), room.is_full()), (0, true));
        }
    }
}
