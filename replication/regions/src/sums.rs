//! A counter gives its record back when its sum is written (R25).
//!
//! The sum goes to the other regions like any write. So each knows which increments are in it before any forgets them.

use crate::address::OwnedAddress;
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
                    item.write(item.version_of_sum(), None, stamp);
                }
            });
        }
        self.drop_inherited_totals();
    }
}
