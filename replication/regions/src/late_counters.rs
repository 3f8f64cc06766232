//! A restored region may add to a counter below what the others have settled: its clock is behind, or theirs are ahead.
//!
//! Such increments would seem to be forgotten ones, or older than a sum (R25). So the writer's changes of that counter get new stamps at
//! its first resync. They keep their order, and stand right above all that its sender may have settled.
//!
//! Another region may have them already at a later resync, or if a former writer has made them. They keep their stamps then. If a cut
//! has passed them and the counter can expire, the link stops (R36).

use crate::address::OwnedAddress;
use crate::commanded::Expiries;
use crate::item::Item;
use crate::lineage::{Lineage, Presence};
use crate::restamp::with_stamps;
use crate::resync::Resync;
use crate::totals::Total;
use crate::{Region, RegionLedger, Stamp, Values};
use std::collections::{BTreeMap, BTreeSet};

/// A record with increments of this region that the sender of a resync lacks, although it may have settled their stamps.
struct LateCounter {
    address: OwnedAddress,
    item: Item,
    /// No other region can have these increments.
    is_only_here: bool,
}

impl RegionLedger {
    /// A key whose late increments could be lost when it expires.
    pub(crate) fn undecided_counter(
        &self,
        resync: &Resync,
        values: &dyn Values,
        me: Region,
    ) -> Option<Vec<u8>> {
        if self.has_yielded() {
            return None;
        }
        for LateCounter { address, item, is_only_here } in self.late_counters(resync, resync.history.cut, me)
        {
            let has_expired = item.version.turns > 0 && !item.is_removed_by_command();
            if !is_only_here && (has_expired || values.expiry(address.get().key).is_some()) {
                return Some(address.get().key.to_vec());
            }
        }
        None
    }

    /// Before a resync is merged. Returns whether a counter has changed.
    pub(crate) fn lift_late_counters(&mut self, resync: &Resync, me: Region) -> bool {
        // A cut may still move up to the position that a former writer has there.
        let theirs = resync.history.lineages.of(me);
        let mut settled = resync.has_all.max(theirs.until(theirs.confirmed));
        if !self.lineage_now(me).has_had_resync() {
            // A sender that is restored itself has changes of that writer above its position.
            settled = resync.records.iter().map(|(_, item)| item.changes.of(me)).fold(settled, Stamp::max);
        }
        let (start, mut has_changed) = (self.writer_start(), false);
        for LateCounter { address, item, is_only_here } in self.late_counters(resync, settled, me) {
            let lifted = match is_only_here {
                true => self.with_new_stamps(&item, start, settled, me),
                false => self.with_later_expiry(&item, settled, me),
            };
            if lifted != item {
                self.change(address.get(), |own| *own = lifted);
                has_changed = true;
            }
        }
        has_changed
    }

    fn late_counters(&self, resync: &Resync, settled: Stamp, me: Region) -> Vec<LateCounter> {
        let (own, theirs) = (self.lineage_now(me), resync.history.lineages.of(me));
        let is_lacked = |total: &Total| theirs.presence(total.writer, total.first) == Presence::Missing;
        let mut late = Vec::new();
        for (address, item) in self.all_records() {
            let totals = item.unconfirmed_totals(&own, me);
            if totals.iter().any(|total| total.first <= settled) && totals.iter().all(is_lacked) {
                let is_own = totals.iter().all(|total| total.writer == self.progress.writer());
                let is_only_here = is_own && !own.has_had_resync();
                late.push(LateCounter {
                    address: OwnedAddress::new(address),
                    item: item.into_owned(),
                    is_only_here,
                });
            }
        }
        late
    }

    /// Moves the stamps above `settled` that this region has given after `start`.
    fn with_new_stamps(&mut self, item: &Item, start: Stamp, settled: Stamp, me: Region) -> Item {
        let (mut renewed, mut last) = (BTreeMap::new(), settled);
        for stamp in item.own_stamps().into_iter().filter(|own| own.region() == me && *own > start) {
            last = if stamp > last { stamp } else { self.progress.stamp_above(me, last) };
            renewed.insert(stamp, last);
        }
        with_stamps(item, &mut |stamp| renewed.get(&stamp).copied().unwrap_or(stamp))
    }

    /// Moves only the counter's expiry above `settled`. A cut would drop what that has kept, and a sum would hide it.
    fn with_later_expiry(&mut self, item: &Item, settled: Stamp, me: Region) -> Item {
        let mut lifted = item.clone();
        if let Some(unsent) = lifted.unsent.as_mut().filter(|unsent| !unsent.is_news(settled)) {
            unsent.last = self.progress.stamp_above(me, settled);
            if item.is_removed_by_expiry() {
                lifted.version.stamp = item.version.stamp.max(settled);
            }
        }
        lifted
    }
}

impl Item {
    /// The totals of those writers of a region that have begun after its confirmed one.
    fn unconfirmed_totals(&self, lineage: &Lineage, me: Region) -> Vec<Total> {
        let all = self.counter.iter().flat_map(|counter| counter.totals.iter());
        let own = all.filter(|(region, total)| *region == me && lineage.awaits_confirmation(total.writer));
        own.map(|(_, total)| total).collect()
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
        if let Some(Expiries { of_key, of_item, .. }) = self.commanded().map(|kept| &kept.expiries) {
            let of_key = of_key.iter().flat_map(|times| [times.known, times.due]);
            for time in of_key.chain(of_item.map(|times| times.due)) {
                all.remove(&time);
            }
        }
        all
    }
}
