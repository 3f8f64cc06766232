//! An eviction that other regions do not share (R31 of the crate `regions`).

use super::recall::awaited_kind;
use super::record::conclude;
use super::types::kind_of;
use super::types::string::is_hyperloglog;
use super::{DB, Regions};
use crate::keys::Keys;
use crate::keys::evict::Obstacle;
use crate::keys::guests::in_memory;
use crate::keys::notes::Opening;
use proto::Slot;
use regions::{Members, SlotLedger};
use std::sync::atomic::Ordering::Relaxed;
use storage::{ColdValue, Collection, Entry, Keyspace, Kind, Series, ValueRef};

/// The sparse form, with a header and one byte for each register. The dense form is shorter.
const HYPERLOGLOG_BYTES_MAX: usize = 16 + 16384;

fn is_replaced_by_additions(entry: Entry<'_>) -> bool {
    match entry.kind() {
        Kind::Str => matches!(entry.value(), ValueRef::Str(string) if is_hyperloglog(string)),
        // Consumers make their group at each start, which would set it back.
        Kind::Stream | Kind::Bloom => true,
        // Commands change the other series of a compaction rule without naming it.
        Kind::Series => Series::of(entry.value()).is_some_and(|series| series.partners().next().is_some()),
        kind => matches!(kind_of(kind), regions::Kind::Whole(_)),
    }
}

/// Reads a string on flash that is short enough to be one. A value that cannot be read is of no use here, so it may go.
fn is_cold_hyperloglog(keyspace: &Keyspace, entry: Entry<'_>) -> bool {
    let is_short = |cold: ColdValue| cold.elements as usize <= HYPERLOGLOG_BYTES_MAX;
    entry.kind() == Kind::Str
        && entry.cold().is_some_and(is_short)
        && in_memory(keyspace, entry, &mut None).is_ok_and(is_replaced_by_additions)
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
        if self.recalls.is_awaited(slot, entry.key()) {
            return Some(Obstacle::Unsettled);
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
        let keyspace = &*self.engine.keyspace;
        let Some(entry) = self.stored(key) else { return false };
        if is_cold_hyperloglog(keyspace, entry) {
            return false;
        }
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
        regions.recalls.note_lacking();
        let piece = self.engine.feed.is_attached().then_some(&mut piece);
        conclude(regions, &regions.members(), slot, own, &mut self.unit, piece);
        true
    }

    /// A key that is not here was to be deleted. Other regions may have it.
    #[inline]
    pub(crate) fn note_missing(&mut self, key: &[u8]) {
        let is_elsewhere = |own: &SlotLedger, members: Members| {
            own.ledger.has_evicted(key)
                || self.may_lack_keys() && awaited_kind(&own.ledger, key, members.me).is_some()
        };
        if self.with_ledger(key, is_elsewhere) == Some(true) {
            self.note_opening(key, Opening::Evicted);
        }
    }
}
