//! Ranges that a command has replaced or removed stay away (R22).
//!
//! A region puts a range on top of its own write or removal that has not seen it. Another command may have seen that range, so stamps
//! alone cannot hide it. The record of a whole value therefore names each region's last range that its command has seen.
//!
//! A new writer sends a removal again as a removal. A write of what ranges have made of it since would win against a concurrent DEL.

use crate::address::{Address, Part};
use crate::evicted::RECALL;
use crate::item::{Item, Version};
use crate::ranges::time_of;
use crate::receive::Merge;
use crate::region::ByRegion;
use crate::{Kind, RegionLedger, Stamp};

impl RegionLedger {
    /// The [`Item::seen_ranges`] of a command that writes or removes an item now. `None`: the item has no ranges.
    #[inline]
    pub(crate) fn seen_ranges(&self, item: Address<'_>) -> Option<ByRegion<Stamp>> {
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

impl Merge<'_> {
    /// Merges two states. Of two removals the greater also takes the ranges that the other has seen, and is sent again if those are more.
    #[inline]
    pub(crate) fn merge_removed_ranges(&mut self, own: &mut Item, other: &Item) {
        let (winner, loser) = if own.version > other.version { (&*own, other) } else { (other, &*own) };
        let is_due = loser.has_seen_more_ranges_than(winner)
            && loser.is_removed_by_command()
            && winner.version.is_removed()
            && winner.version != loser.version;
        let more = if is_due { loser.seen_ranges.clone() } else { None };
        own.merge(other);
        if more.is_some() {
            own.see_ranges(more.as_deref());
            own.repeat(self.write.stamp());
        }
    }
}

impl Item {
    pub(crate) fn has_seen_range(&self, stamp: Stamp) -> bool {
        self.seen_ranges.as_ref().is_some_and(|seen| stamp <= seen.of(stamp.region()))
    }
    pub(crate) fn has_seen_more_ranges_than(&self, other: &Item) -> bool {
        self.seen_ranges
            .as_ref()
            .is_some_and(|seen| seen.iter().any(|(_, stamp)| !other.has_seen_range(stamp)))
    }
    pub(crate) fn see_ranges(&mut self, last: Option<&ByRegion<Stamp>>) {
        if let Some(last) = last {
            self.seen_ranges.get_or_insert_default().join(last);
        }
    }

    /// Of a whole value's removal: whether a region may lack some of it although its cut has passed its time. A new writer gives such
    /// a removal a later origin. The totals of a counter may be those of any former writer, and a recall has the time of the value.
    pub(crate) fn may_be_late(&self) -> bool {
        self.made_at() > time_of(self) || self.counter.is_some() || self.expired == Some(RECALL)
    }
}
