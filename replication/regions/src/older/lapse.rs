//! A slot that keeps too much for a region which is away stops waiting for it: that region *lapses* (R30).
//!
//! The slot notes a report for it that it has never sent: a new stamp, above its position. The cut then moves up to that stamp, and the
//! records go. When the region is back it finds that stamp among the slot's positions. It hands in its changes and is filled again (R28).
//! Its next batch brings a position above the stamp, which ends the lapse.
//!
//! Invariant: while a region is lapsed, the cut moves only when all other regions have passed on what they have of it, as for R17.

use crate::item::Item;
use crate::lineage::WriterId;
use crate::{Members, Positions, Region, RegionLedger, RegionSet, Stamp};
use std::cmp::Reverse;

#[doc(hidden)]
impl Positions {
    /// The regions that have lapsed at the slot which has told these, if the one that has asked is among them.
    pub fn lapsed(&self, asker: Region) -> RegionSet {
        let (until, lapsed) = self.reported;
        if until > self.of.of(asker) { lapsed } else { RegionSet::default() }
    }

    /// Whether that slot has a report of the region that has asked, which has not lapsed there.
    pub(crate) fn has_report_above(&self, stamp: Stamp, asker: Region) -> bool {
        self.reported.0 > stamp && self.lapsed(asker).is_empty()
    }
}

#[doc(hidden)]
impl RegionLedger {
    /// The regions that are to be filled again before they exchange batches with this slot.
    #[inline]
    pub fn lapsed(&self) -> RegionSet {
        self.progress.lapsed()
    }

    /// Whether the regions that are away are to lapse, or to lapse further. Once one region has begun with that, all follow.
    /// `is_full`: the node keeps too much.
    pub fn is_to_lapse(&self, members: &Members, away: RegionSet, is_full: bool) -> bool {
        if self.has_writers() {
            return false;
        }
        if self.lapsed().contains_all(away) {
            return !away.is_empty() && self.unsettled() > 0;
        }
        let has_begun = |other| self.progress.report_of(other).1.contains_all(away);
        is_full && self.unsettled() > 0 || members.others.without_all(away).iter().any(has_begun)
    }

    /// Stops waiting for some regions, as far as the slot's changes up to now are concerned.
    pub fn lapse(&mut self, members: &Members, away: RegionSet) {
        self.progress.lapse(members, away);
    }

    /// Whether a region with these positions has lapsed here, and was not filled since.
    #[inline]
    pub fn awaits_refill(&self, other: Region, theirs: &Positions) -> bool {
        let until = self.progress.report_of(other).0;
        until > self.progress.positions().of(other) && until > theirs.of.of(until.region())
    }

    /// Whether this slot is to be filled again, since it has lapsed in a region with these positions. If each side has let the other lapse,
    /// the one with more regions fills the other, or else the one with the lowest number.
    pub fn needs_refill(&self, members: &Members, other: Region, theirs: &Positions) -> bool {
        let (until, lapsed_there) = (theirs.reported.0, theirs.lapsed(members.me));
        let rank = |lapsed: RegionSet| {
            let side = members.others.with(members.me).without_all(lapsed);
            (side.iter().count(), Reverse(side.iter().next()))
        };
        let is_on_top = self.lapsed().contains(other) && rank(self.lapsed()) > rank(lapsed_there);
        !lapsed_there.is_empty() && until > self.progress.positions().of(until.region()) && !is_on_top
    }

    /// Whether this region has let others lapse, and so has forgotten changes of its own that they lack.
    pub fn has_let_lapse(&self, me: Region) -> bool {
        self.lapsed().iter().any(|other| self.progress.report_of(other).0.region() == me)
    }
}

impl Item {
    /// Whether its version is that of a sum (R25) of release 0.3.0, which writes sums that a lapsed region has not had.
    pub(crate) fn is_sum_without_writers(&self) -> bool {
        // Increments since the upgrade may stand on top of it.
        let mut seen = self.counter.iter().flat_map(|counter| counter.seen.iter());
        self.is_written
            && self.has_taken(self.version.stamp)
            && seen.all(|(_, total)| total.writer == WriterId::default())
    }

    /// Whether one of these regions has added to it. It will hand in its total, of which only the rest is new.
    pub(crate) fn has_total_of(&self, regions: RegionSet) -> bool {
        let mut totals = self.counter.iter().flat_map(|counter| counter.totals.iter());
        totals.any(|(region, _)| regions.contains(region))
    }
}
