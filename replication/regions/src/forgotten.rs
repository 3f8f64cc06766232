//! The totals that a slot has had and forgotten (R25). Their increments are in its values, and must not count again.
//!
//! A cut alone does not tell them. A restored region may have added below the cut of the others, who have never had that total (R35).

use crate::item::Item;
use crate::lineage::Presence;
use crate::totals::{Total, Totals};
use crate::{Region, RegionLedger, Stamp};

/// What a slot may have forgotten.
#[derive(Clone, Copy)]
pub(crate) struct Forgotten<'a> {
    ledger: &'a RegionLedger,
    /// The slot's own cut, or the later one of a sender.
    pub cut: Stamp,
}

impl RegionLedger {
    pub(crate) fn forgotten_at(&self, cut: Stamp) -> Forgotten<'_> {
        Forgotten { ledger: self, cut }
    }
}

impl Forgotten<'_> {
    /// Whether the slot has had this state of a total, and may have forgotten it.
    pub fn covers(self, region: Region, total: Total) -> bool {
        if total.last > self.cut {
            return false;
        }
        if !self.ledger.has_writers() {
            return true;
        }
        let lineage = self.ledger.lineage_now(region);
        lineage.presence(total.writer, total.last) != Presence::Missing
            && !lineage.awaits_confirmation(total.writer)
    }
}

impl Item {
    /// Takes the increments of another state. A total that this state has forgotten is in its value.
    pub(crate) fn join_totals_behind(&mut self, other: &Item, forgotten: Forgotten<'_>) {
        self.see_forgotten(other, forgotten);
        self.join_totals(other);
    }

    /// Counts the totals of `other` as seen that this state has forgotten.
    pub(crate) fn see_forgotten(&mut self, other: &Item, forgotten: Forgotten<'_>) {
        let Some(other) = &other.counter else { return };
        let own = self.counter.get_or_insert_default();
        for (region, total) in other.seen.iter() {
            let is_recorded = own.totals.like(region, total).is_some_and(|own| own.first == total.first);
            if !is_recorded && forgotten.covers(region, total) {
                let mut seen = Totals::default();
                seen.set(region, total);
                own.seen.join(&seen);
            }
        }
    }
}
