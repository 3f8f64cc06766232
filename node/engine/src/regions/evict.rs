//! An eviction that other regions do not share (R31 of the crate `regions`).

use super::record::conclude;
use super::types::kind_of;
use super::{DB, Regions};
use crate::keys::Keys;
use crate::keys::notes::Opening;
use proto::Slot;
use std::sync::atomic::Ordering::Relaxed;

impl Regions {
    /// Whether the keys that a node with this limit evicts are to stay in other regions.
    #[doc(hidden)]
    pub fn evicts_alone(&self, maxmemory: u64) -> bool {
        let least = self.evicts_for_all_from.load(Relaxed);
        self.is_on() && maxmemory > 0 && (least == 0 || maxmemory < least)
    }

    /// Whether some region may lack a change of a key. Its slot is locked.
    pub(crate) fn is_unsettled(&self, slot: Slot, key: &[u8]) -> bool {
        self.cell(slot).ledger.as_ref().is_some_and(|own| !own.ledger.is_settled(key))
    }
}

impl Keys<'_> {
    /// As [`Keys::delete_quietly`]. If possible, the key stays in regions that have more room for it.
    pub(crate) fn evict(&mut self, slot: Slot, key: &[u8]) -> bool {
        let stays = |regions: &&Regions| {
            regions.evicts_alone(self.settings.maxmemory) && !regions.is_unsettled(slot, key)
        };
        let Some(regions) = self.regions.filter(|regions| self.db == DB && stays(regions)) else {
            return self.delete_quietly(key);
        };
        let Some((kind, expiry_ms)) =
            self.stored(key).map(|entry| (kind_of(entry.kind()), entry.expire_ms()))
        else {
            return false;
        };
        self.regions = None;
        self.delete_quietly(key);
        self.regions = Some(regions);
        let (mut cell, mut piece) = (regions.cell_to_use(slot), Vec::new());
        let own = cell.open().0;
        own.extras.delete(key);
        own.ledger.note_evicted(key, kind, expiry_ms);
        let piece = self.engine.feed.is_attached().then_some(&mut piece);
        conclude(regions, &regions.members(), slot, own, &mut self.unit, piece);
        true
    }

    /// A key that is not here was to be deleted. Other regions may have it.
    #[inline]
    pub(crate) fn note_missing(&mut self, key: &[u8]) {
        if self.with_ledger(key, |own, _| own.ledger.has_evicted(key)) == Some(true) {
            self.note_opening(key, Opening::Evicted);
        }
    }
}
