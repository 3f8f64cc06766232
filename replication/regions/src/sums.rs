//! A counter gives its record back when its sum is written (R25).
//!
//! The sum goes to the other regions like any write. So each knows which increments are in it before any forgets them.

use crate::address::OwnedAddress;
use crate::item::{Item, Version};
use crate::{Region, RegionLedger};
use proto::WallMs;

#[doc(hidden)]
impl RegionLedger {
    /// Whether there is something for [`RegionLedger::write_sums`].
    pub fn has_settled_counters(&self) -> bool {
        self.records.settled().next().is_some()
    }

    /// Writes the sums of up to `count_max` counters that all regions have. Each of these regions must know R25.
    pub fn write_sums(&mut self, me: Region, now: WallMs, count_max: usize) {
        let settled = self.records.settled().take(count_max);
        for address in Vec::from_iter(settled.map(|(address, _)| OwnedAddress::new(address))) {
            let stamp = self.progress.next_stamp(me, now);
            self.change(address.get(), |item| {
                // Any other was kept for a lapsed region, and goes with a later cut.
                if item.added().is_some() {
                    item.write(item.version_of_settled_sum(), None, stamp);
                }
            });
        }
        self.drop_inherited_totals();
    }
}

impl Item {
    /// Whether its value is the sum of the increments up to its version. A command's write has a stamp of its own.
    pub(crate) fn is_sum(&self) -> bool {
        self.is_written && self.version.turns == 0 && self.has_taken(self.version.stamp)
    }

    /// The same for an item with a new time, whose version stays.
    pub(crate) fn is_retimed_sum(&self) -> bool {
        self.version.is_retimed() && self.version.reviver == Region::new(Region::COUNT - 1)
    }

    /// It has the stamp of the last increment where it can, also if later changes have sent the item again.
    fn version_of_settled_sum(&self) -> Version {
        let last = self.newest();
        // Another region may still have the record of a version that is forgotten here, and that may be above a late increment.
        let is_above = self.version != Version::default() && last > self.version.stamp;
        if self.has_writers() && is_above && !self.version.is_retimed() {
            Version::written(last)
        } else {
            self.version_of_sum()
        }
    }
}
