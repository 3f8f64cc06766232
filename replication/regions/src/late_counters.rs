//! A restored region may add to a counter below what the others have settled: its clock is behind, or theirs are ahead.
//!
//! Such increments would seem to be forgotten ones, or older than a sum (R25). So the region's changes of that counter get new stamps at
//! its first resync, before any region has them. They keep their order, and stand right above all that a region may have settled.

use crate::address::OwnedAddress;
use crate::item::Item;
use crate::lineage::Presence;
use crate::restamp::with_stamps;
use crate::resync::Resync;
use crate::totals::Total;
use crate::{Region, RegionLedger, Stamp};
use std::collections::{BTreeMap, BTreeSet};

impl RegionLedger {
    /// Before a resync is merged. Returns whether a counter has changed.
    pub(crate) fn lift_late_counters(&mut self, resync: &Resync, me: Region) -> bool {
        let (own, theirs) = (self.lineage_now(me), resync.history.lineages.of(me));
        // The changes above it are those of writers that were never confirmed.
        let start = own.until(own.confirmed);
        // A cut may still move up to the position that a former writer has there.
        let settled = resync.has_all.max(theirs.until(theirs.confirmed));
        if start >= settled || own.has_had_resync() {
            return false;
        }
        let is_late = |total: Total| total.first <= settled;
        let is_lacked = |total: Total| theirs.presence(total.writer, total.first) == Presence::Missing;
        let mut late = Vec::new();
        for (address, item) in self.all_records() {
            if item.totals_since(start, me).any(is_late) && item.totals_since(start, me).all(is_lacked) {
                late.push((OwnedAddress::new(address), item.into_owned()));
            }
        }
        for (address, item) in &late {
            let (mut renewed, mut last) = (BTreeMap::new(), settled);
            for stamp in item.own_stamps().into_iter().filter(|own| own.region() == me && *own > start) {
                last = if stamp > last { stamp } else { self.progress.stamp_above(me, last) };
                renewed.insert(stamp, last);
            }
            let lifted = with_stamps(item, &mut |stamp| renewed.get(&stamp).copied().unwrap_or(stamp));
            for total in lifted.totals_since(start, me) {
                // Another process of that writer may have gone on below these stamps, so no position covers them.
                self.writers_mut().lineage(me).touch_total(total.writer, total.last);
            }
            self.change(address.get(), |own| *own = lifted);
        }
        !late.is_empty()
    }
}

impl Item {
    /// The totals that a region has begun after a stamp.
    fn totals_since(&self, start: Stamp, me: Region) -> impl Iterator<Item = Total> {
        let all = self.counter.iter().flat_map(|counter| counter.totals.iter());
        all.filter(move |(region, total)| *region == me && total.first > start).map(|(_, total)| total)
    }

    /// Its stamps, without those that stand for its key's expiry time.
    fn own_stamps(&self) -> BTreeSet<Stamp> {
        let mut all = BTreeSet::new();
        with_stamps(self, &mut |stamp| {
            all.insert(stamp);
            stamp
        });
        for item in [self].into_iter().chain(self.unsent.as_ref().map(|unsent| &unsent.item)) {
            let of_unsent = item.unsent.iter().flat_map(|unsent| [Some(unsent.at), unsent.key_time]);
            for time in of_unsent.chain([item.expired.filter(|_| !item.has_run_out())]).flatten() {
                all.remove(&time);
            }
        }
        all
    }
}
