//! An eviction that other regions do not share (R31 of the crate `regions`).

use super::record::conclude;
use super::types::kind_of;
use super::types::string::is_hyperloglog;
use super::{DB, Regions};
use crate::keys::Keys;
use crate::keys::evict::Obstacle;
use crate::keys::notes::Opening;
use proto::Slot;
use std::sync::atomic::Ordering::Relaxed;
use storage::{Entry, Kind, ValueRef};

fn is_replaced_by_additions(entry: Entry<'_>) -> bool {
    match entry.kind() {
        Kind::Str => matches!(entry.value(), ValueRef::Str(string) if is_hyperloglog(string)),
        kind => kind == Kind::Bloom || matches!(kind_of(kind), regions::Kind::Whole(_)),
    }
}

impl Regions {
    /// Whether the keys that a node with this limit evicts are to stay in other regions.
    #[doc(hidden)]
    pub fn evicts_alone(&self, maxmemory: u64) -> bool {
        let least = self.evicts_for_all_from.load(Relaxed);
        self.is_on() && maxmemory > 0 && (least == 0 || maxmemory < least)
    }

    /// For a node that evicts for itself alone. The slot is locked.
    pub(crate) fn obstacle(&self, slot: Slot, entry: Entry<'_>) -> Option<Obstacle> {
        if is_replaced_by_additions(entry) {
            return Some(Obstacle::Type);
        }
        let cell = self.cell(slot);
        let own = cell.ledger.as_ref().filter(|own| !own.ledger.is_settled(entry.key()))?;
        match self.is_cut_off.load(Relaxed) && own.ledger.is_changed_only_by(entry.key(), self.members().me) {
            true => Some(Obstacle::Unsent),
            false => Some(Obstacle::Unsettled),
        }
    }
}

impl Keys<'_> {
    /// As [`Keys::delete_quietly`]. The key stays in regions that would keep it for longer. False: it is gone, or may not go.
    pub(crate) fn evict(&mut self, slot: Slot, key: &[u8]) -> bool {
        let maxmemory = self.settings.maxmemory;
        let Some(regions) = self.regions.filter(|regions| self.db == DB && regions.evicts_alone(maxmemory))
        else {
            return self.delete_quietly(key);
        };
        let Some(entry) = self.stored(key) else { return false };
        let (kind, expiry_ms) = (kind_of(entry.kind()), entry.expire_ms());
        match regions.obstacle(slot, entry) {
            None => {}
            Some(Obstacle::Unsent) => return self.delete_quietly(key),
            Some(Obstacle::Type | Obstacle::Unsettled) => return false,
        }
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
