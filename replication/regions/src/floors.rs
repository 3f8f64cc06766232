//! The expiry of a key takes no increments of a key that was made after it (R39).
//!
//! A region that still has the old time may get such increments, and removes them with the key. The region that has made the key anew
//! notices. It gives that removal *floors*: for each writer the total above which the removal takes nothing. The removal keeps its version.
//!
//! A revival would not do. Its value would lack what has expired, and could win in a region that has prolonged the former key (R14).

use crate::item::{Counter, Item, Version};
use crate::receive::Merge;
use crate::totals::{Total, Totals};
use crate::{Amount, Kind, Region, Stamp};

impl Merge<'_> {
    /// Merges an expiry with a counter that this region has made since its own. False: that is not the case, and nothing has changed.
    pub(crate) fn keep_new_counter(
        &mut self,
        key: &[u8],
        kind: Kind,
        own: &mut Item,
        removal: &Item,
    ) -> bool {
        let is_of_key =
            removal.is_removed_by_expiry() && !(removal.has_run_out() && matches!(kind, Kind::Collection(_)));
        if !is_of_key || !self.is_counter_made_anew(key, kind, own, removal) {
            return false;
        }
        let is_refused =
            self.has_prolonged(key, removal) && !self.takes_only_of_former_key(key, kind, own, removal);
        let (known, before) = (own.expired, own.counter.clone());
        own.merge(removal);
        let floors = match (before, &own.counter) {
            (Some(before), Some(after)) if is_refused => before.floors_against(after, self.key_made_at(key)),
            _ => Totals::default(),
        };
        if floors != Totals::default() && own.is_removed_by_expiry() {
            own.lower_floors(Some(&floors));
            own.expired = own.expired.max(known);
            own.changes.set(self.write.me, self.write.stamp());
        }
        true
    }

    /// Merges an expiry that has floors with an earlier removal by a command. That takes what it has seen, and the floors spare the rest.
    /// False: that is not the case, and nothing has changed.
    pub(crate) fn raise_floors(&mut self, own: &mut Item, other: &Item) -> bool {
        let (expiry, command) = if own.version > other.version { (&*own, other) } else { (other, &*own) };
        let Some(floors) = expiry.floors() else { return false };
        if !command.is_removed_by_command() || command.version == expiry.version {
            return false;
        }
        let mut raised = command.counter.as_ref().map(|counter| counter.seen.clone()).unwrap_or_default();
        raised.retain(|region, total| floors.like(region, total).is_some());
        raised.join(floors);
        let (is_new, expired) = (raised != *floors, expiry.expired);
        own.merge(other);
        own.expired = expired;
        own.counter.get_or_insert_default().floors = Some(Box::new(raised));
        if is_new {
            // Of two states with one version the lower floors would stay.
            own.version.turns = own.version.turns.saturating_add(2);
            own.note_new_removal(self.write.stamp());
        }
        true
    }

    /// Whether increments alone have made a counter since an expiry: that of this region, or `removal`.
    fn is_counter_made_anew(&self, key: &[u8], kind: Kind, own: &Item, removal: &Item) -> bool {
        let has_no_value = removal.unsent.as_ref().is_some_and(|unsent| unsent.item.is_removed_by_expiry());
        !own.is_written
            && own.is_live()
            && self.write.ledger.has_writers()
            && (self.has_expired_here(key, kind, own)
                // Another region's clear may have taken its value.
                || own.is_removed_by_expiry() && (!self.has_set_time(key) || has_no_value)
                || own.version == Version::default() && self.is_of_former_key(key, removal))
    }
}

impl Counter {
    /// How much of a total a write or a removal has taken.
    pub fn taken(&self, region: Region, total: Total) -> Option<Total> {
        let floor = self.floors.as_ref().and_then(|floors| floors.like(region, total));
        floor.or_else(|| self.seen.like(region, total))
    }

    /// The floors that give `merged` back what this counter shows of the writers that have added since `made_at`.
    fn floors_against(&self, merged: &Counter, made_at: Stamp) -> Totals {
        let mut floors = Totals::default();
        for (region, total) in self.totals.iter() {
            let (floor, taken) = (self.taken(region, total), merged.taken(region, total));
            if taken != floor && taken.is_some_and(|taken| taken.last >= made_at) {
                let none = Total { last: Stamp::default(), sum: Amount::default(), ..total };
                floors.set(region, floor.unwrap_or(none));
            }
        }
        floors
    }
}

impl Item {
    pub(crate) fn floors(&self) -> Option<&Totals> {
        self.counter.as_ref()?.floors.as_deref()
    }
    pub(crate) fn drop_floors(&mut self) {
        if let Some(counter) = &mut self.counter {
            counter.floors = None;
        }
    }
    /// Keeps the lower floor of each writer.
    pub(crate) fn lower_floors(&mut self, other: Option<&Totals>) {
        for (region, floor) in other.iter().flat_map(|floors| floors.iter()) {
            let floors = self.counter.get_or_insert_default().floors.get_or_insert_default();
            if floors.like(region, floor).is_none_or(|own| (floor.first, floor.last) < (own.first, own.last))
            {
                floors.set(region, floor);
            }
        }
    }
}
