//! Ranges that a command has replaced or removed stay away (R22).
//!
//! A region puts a range on top of its own write or removal that has not seen it. Another command may have seen that range, so stamps
//! alone cannot hide it. The record of a whole value therefore names the ranges that commands have seen.
//!
//! A new writer sends a removal again as a removal. A write of what ranges have made of it since would win against a concurrent DEL.

use crate::address::{Address, Part};
use crate::evicted::{RECALL, is_recall};
use crate::item::{Item, Version};
use crate::ranges::time_of;
use crate::region::ByRegion;
use crate::{Kind, RegionLedger, Stamp};
use std::cmp::Ordering;

/// The stamp of each region's last range that commands on a whole string have seen.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct SeenRanges {
    /// By the command that has made the version. Other ranges may be in a written value already, and cannot be taken out.
    pub by_write: ByRegion<Stamp>,
    /// Also by the commands that have lost against it. A removal hides them all.
    pub by_any: ByRegion<Stamp>,
}

impl RegionLedger {
    /// The ranges that a command sees which writes or removes an item now. `None`: the item has none.
    #[inline]
    pub(crate) fn last_ranges(&self, item: Address<'_>) -> Option<ByRegion<Stamp>> {
        let (last, Part::Item(kind)) = (self.records.last_ranges()?, item.part) else { return None };
        (self.has_ranges(item.key, kind) && self.has_writers()).then(|| last.clone())
    }

    /// Whether a record only repeats the removal of a string that this slot has forgotten. Ranges may have made the string anew since.
    #[inline]
    pub(crate) fn has_had_removal(&self, address: Address<'_>, item: &Item) -> bool {
        item.edited.is_some_and(|time| time <= self.cut())
            && item.version.is_removed()
            && matches!(address.part, Part::Item(Kind::Whole(_)))
            && !item.may_be_late()
            && self.record(address).is_none_or(|own| own.version == Version::default())
    }
}

impl Item {
    /// Whether it hides the range with this stamp, whatever that stands on.
    pub(crate) fn hides_range(&self, stamp: Stamp) -> bool {
        if stamp < self.recalled_at() {
            return true;
        }
        let Some(seen) = &self.seen_ranges else { return false };
        let last = if self.version.is_removed() { &seen.by_any } else { &seen.by_write };
        stamp <= last.of(stamp.region())
    }
    /// When it was recalled, or the default if it is no recall. Earlier ranges come back with the answer, or are gone with their string.
    pub(crate) fn recalled_at(&self) -> Stamp {
        if is_recall(self) && self.edited.is_some() { self.made_at() } else { Stamp::default() }
    }
    /// Whether any of the commands that it was merged from has seen that range.
    pub(crate) fn has_seen_range(&self, stamp: Stamp) -> bool {
        self.seen_ranges.as_ref().is_some_and(|seen| stamp <= seen.by_any.of(stamp.region()))
    }
    pub(crate) fn has_seen_more_ranges_than(&self, other: &Item) -> bool {
        self.seen_ranges
            .as_ref()
            .is_some_and(|seen| seen.by_any.iter().any(|(_, stamp)| !other.has_seen_range(stamp)))
    }

    /// Whether it answers a recall with a string that only ranges have made. No other write is later than its last edit.
    pub(crate) fn is_answer_of_ranges(&self) -> bool {
        self.seen_ranges.is_some()
            && self.version.turns == 0
            && !self.is_lifted()
            && self.edited_at() < self.version.stamp
    }
    /// Whether it is such an answer, and `removal` has seen all its ranges.
    pub(crate) fn has_only_ranges_seen_by(&self, removal: &Item) -> bool {
        self.is_answer_of_ranges()
            && self.edited_at() <= time_of(removal)
            && !self.has_seen_more_ranges_than(removal)
    }

    /// This region writes or removes the string. `last`: see [`RegionLedger::last_ranges`].
    pub(crate) fn see_ranges(&mut self, last: Option<&ByRegion<Stamp>>) {
        if let Some(last) = last {
            self.seen_ranges.get_or_insert_default().by_any.join(last);
        }
        if let Some(seen) = &mut self.seen_ranges {
            seen.by_write = seen.by_any.clone();
        }
    }

    /// Whether it takes the place of another state's value. Two regions may turn one removal into a write, each with the ranges
    /// that it shows.
    pub(crate) fn outranks(&self, other: &Item) -> bool {
        let ranges =
            |item: &Item| Vec::from_iter(item.seen_ranges.iter().flat_map(|seen| seen.by_write.iter()));
        match self.version.cmp(&other.version) {
            Ordering::Equal => {
                self.seen_ranges.is_some() && !self.version.is_removed() && ranges(self) > ranges(other)
            }
            order => order.is_gt(),
        }
    }

    /// Before the versions are merged.
    pub(crate) fn join_seen_ranges(&mut self, other: &Item) {
        if self.seen_ranges.is_none() && other.seen_ranges.is_none() {
            return;
        }
        let (is_replaced, theirs) = (other.outranks(self), other.seen_ranges.clone().unwrap_or_default());
        if is_replaced && other.version == self.version && other.value.is_some() {
            self.value.clone_from(&other.value);
        }
        let own = self.seen_ranges.get_or_insert_default();
        own.by_any.join(&theirs.by_any);
        if is_replaced {
            own.by_write = theirs.by_write;
        }
    }

    /// Of a whole value's removal: whether a region may lack some of it although its cut has passed its time. A new writer gives such
    /// a removal a later origin. The totals of a counter may be those of any former writer, and a recall has the time of the value.
    pub(crate) fn may_be_late(&self) -> bool {
        self.made_at() > time_of(self) || self.counter.is_some() || self.expired == Some(RECALL)
    }
}
