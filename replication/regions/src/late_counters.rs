//! A restored region may add to a counter below what the others have settled: its clock is behind, or theirs are ahead.
//!
//! Such increments would seem to be forgotten ones, or older than a sum (R25). So the region's changes of that counter get new stamps at
//! its first resync. They keep their order, and stand right above all that its sender may have settled.
//!
//! That sender may be restored too, so that only a later resync shows them to be late. The link then stops if the counter can expire (R36).

use crate::address::OwnedAddress;
use crate::item::Item;
use crate::lineage::Presence;
use crate::restamp::with_stamps;
use crate::resync::Resync;
use crate::totals::Total;
use crate::{Region, RegionLedger, Stamp, Values};
use std::collections::{BTreeMap, BTreeSet};

impl RegionLedger {
    /// A key whose late increments could be lost when it expires. They cannot get new stamps, since another region may have them.
    pub(crate) fn undecided_counter(
        &self,
        resync: &Resync,
        values: &dyn Values,
        me: Region,
    ) -> Option<Vec<u8>> {
        if !self.has_had_resync(me) || self.progress.writers.as_ref()?.has_yielded {
            return None;
        }
        let may_expire = |(address, item): &(OwnedAddress, Item)| {
            values.expiry(address.get().key).is_some()
                || item.version.turns > 0 && !item.is_removed_by_command()
        };
        let (address, _) =
            self.late_counters(resync, resync.history.cut, me).0.into_iter().find(may_expire)?;
        Some(address.get().key.to_vec())
    }

    /// Before a resync is merged. Returns whether a counter has changed.
    pub(crate) fn lift_late_counters(&mut self, resync: &Resync, me: Region) -> bool {
        // A cut may still move up to the position that a former writer has there.
        let theirs = resync.history.lineages.of(me);
        let mut settled = resync.has_all.max(theirs.until(theirs.confirmed));
        if !self.has_had_resync(me) {
            // A sender that is restored itself has changes of that writer above its position.
            settled = resync.records.iter().map(|(_, item)| item.changes.of(me)).fold(settled, Stamp::max);
        }
        let (late, start) = self.late_counters(resync, settled, me);
        if self.has_had_resync(me) {
            return self.lift_expiries(&late, settled, me);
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

    fn has_had_resync(&self, me: Region) -> bool {
        self.progress.writers.as_ref().is_some_and(|writers| writers.lineages.of(me).has_had_resync())
    }

    /// Moves the expiries of these counters above `settled`. A cut would drop what they have kept, and a sum would hide it.
    /// Returns whether a record has changed.
    fn lift_expiries(&mut self, late: &[(OwnedAddress, Item)], settled: Stamp, me: Region) -> bool {
        let mut has_changed = false;
        for (address, item) in late {
            if item.unsent.as_ref().is_some_and(|unsent| !unsent.is_news(settled)) {
                let stamp = self.progress.stamp_above(me, settled);
                self.change(address.get(), |own| {
                    own.unsent.as_mut().expect("it has one").last = stamp;
                    if own.is_removed_by_expiry() {
                        own.version.stamp = own.version.stamp.max(settled);
                    }
                });
                has_changed = true;
            }
        }
        has_changed
    }

    /// The counters with totals up to `settled` that the sender lacks, and the stamp above which no writer of this region was confirmed.
    fn late_counters(
        &self,
        resync: &Resync,
        settled: Stamp,
        me: Region,
    ) -> (Vec<(OwnedAddress, Item)>, Stamp) {
        let (own, theirs) = (self.lineage_now(me), resync.history.lineages.of(me));
        let start = own.until(own.confirmed);
        let is_late = |total: Total| total.first <= settled;
        let is_lacked = |total: Total| theirs.presence(total.writer, total.first) == Presence::Missing;
        let mut records = Vec::new();
        for (address, item) in self.all_records().take_while(|_| start < settled) {
            if item.totals_since(start, me).any(is_late) && item.totals_since(start, me).all(is_lacked) {
                records.push((OwnedAddress::new(address), item.into_owned()));
            }
        }
        (records, start)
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
