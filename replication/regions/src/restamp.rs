//! Stamps that a wrong clock has given are replaced, while no other region has taken them (R27).
//!
//! Other regions refuse stamps from the future, and a slot's stamps only grow. Without this the slot would send nothing until that time.

use crate::address::Address;
use crate::commanded::Expiries;
use crate::item::Item;
use crate::region::ByRegion;
use crate::totals::{Total, Totals};
use crate::{Region, RegionLedger, SlotLedger, Stamp, list};
use proto::WallMs;
use std::collections::BTreeMap;

#[doc(hidden)]
impl RegionLedger {
    /// The time of the slot's greatest stamp.
    pub fn clock_time(&self) -> WallMs {
        self.progress.clock().time()
    }

    /// Whether it has stamps after `limit`, and no other region is known to have one.
    pub fn needs_new_stamps(&self, limit: WallMs) -> bool {
        self.clock_time() > limit && self.progress.greatest_shared().time() <= limit
    }
}

#[doc(hidden)]
impl SlotLedger {
    /// Gives new stamps for those after `limit`, also in the places of lists. They keep their order, and stand above all others. The slot's other
    /// copies need all its pieces afterwards.
    pub fn restamp(&mut self, me: Region, now: WallMs, limit: WallMs) {
        let (old, lists) = (std::mem::take(&mut self.ledger), std::mem::take(&mut self.extras.lists));
        let (mut late, mut last) = (BTreeMap::new(), old.progress.greatest_shared());
        let mut look = |stamp: Stamp| {
            match stamp.time() > limit {
                true => _ = late.insert(stamp.closed(), stamp),
                false => last = last.max(stamp),
            }
            stamp
        };
        lists.all().for_each(|(_, place)| drop(list::with_stamps(place, &mut look)));
        let mut progress = old.progress.clone();
        progress.restamp_writers(&mut look);
        for entry in old.records.after(0) {
            look(entry.clock);
            entry.records().for_each(|(_, item)| drop(with_stamps(&item, &mut look)));
        }
        for new in late.values_mut() {
            last = last.next(me, now);
            *new = last;
        }
        let mut renew = |stamp: Stamp| late.get(&stamp.closed()).map_or(stamp, |new| new.of(stamp.region()));
        let ledger = &mut self.ledger;
        progress
            .restamp_writers(&mut |stamp| if stamp.time() > limit { renew(stamp).closed() } else { stamp });
        (ledger.progress, ledger.evicted) = (progress, old.evicted.clone());
        ledger.progress.set_back(last.next(me, now));
        old.records.settled().for_each(|(address, item)| ledger.restore(None, address, item.clone()));
        for entry in old.records.after(0) {
            for (address, item) in entry.records() {
                // The place of an entry that is gone again may stay: no other region has it.
                let place = lists
                    .index(address.key, address.name)
                    .ok()
                    .map(|_| list::with_stamps(address.name, &mut renew));
                let address = Address { name: place.as_deref().unwrap_or(address.name), ..address };
                ledger.restore(Some(renew(entry.clock)), address, with_stamps(&item, &mut renew));
            }
        }
        lists.all().for_each(|(key, place)| {
            _ = self.extras.lists.insert(key, &list::with_stamps(place, &mut renew))
        });
        self.take_changes(None);
    }
}

pub(crate) fn with_stamps(item: &Item, renew: &mut dyn FnMut(Stamp) -> Stamp) -> Item {
    let mut new = item.clone();
    (new.version.stamp, new.expired) = (renew(item.version.stamp), item.expired.map(&mut *renew));
    (new.origin, new.edited) = (renew(item.origin), item.edited.map(&mut *renew));
    new.born = renew(item.born);
    (new.kept_time, new.kept_value) = (renew(item.kept_time), renew(item.kept_value));
    if let Some(unsent) = &mut new.unsent {
        (unsent.at, unsent.key_time) = (renew(unsent.at), unsent.key_time.map(&mut *renew));
        unsent.last = renew(unsent.last);
        unsent.item = with_stamps(&unsent.item, renew);
    }
    item.changes.iter().for_each(|(region, stamp)| new.changes.set(region, renew(stamp)));
    if let Some(seen) = &mut new.seen_ranges {
        renew_each([&mut seen.by_write, &mut seen.by_any], renew);
    }
    if let Some(kept) = new.counter.as_mut().and_then(|counter| counter.commanded.as_mut()) {
        let Expiries { made, refused, of_key, of_item, first, last, former } = &mut kept.expiries;
        renew_each([made, refused], renew);
        let times = of_key.iter_mut().chain(of_item).flat_map(|times| [&mut times.known, &mut times.due]);
        for stamp in times.chain([first, last, &mut former.stamp, &mut former.version.stamp]) {
            *stamp = renew(*stamp);
        }
        kept.item = with_stamps(&kept.item, renew);
    }
    let mut renew_all = |totals: &mut Totals| {
        for (region, total) in totals.clone().iter() {
            totals.set(region, Total { first: renew(total.first), last: renew(total.last), ..total });
        }
    };
    if let Some(counter) = &mut new.counter {
        renew_all(&mut counter.totals);
        renew_all(&mut counter.seen);
        if let Some(floors) = &mut counter.floors {
            renew_all(floors);
        }
        if let Some(kept) = &mut counter.commanded {
            renew_all(&mut kept.expiries.former.totals);
        }
    }
    new
}

fn renew_each(all: [&mut ByRegion<Stamp>; 2], renew: &mut dyn FnMut(Stamp) -> Stamp) {
    for stamps in all {
        for (region, stamp) in stamps.clone().iter() {
            stamps.set(region, renew(stamp));
        }
    }
}
