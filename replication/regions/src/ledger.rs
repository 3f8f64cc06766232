//! What a slot remembers of recent changes, and when it forgets them.
//!
//! Invariant: an item without a record has the same value in all regions, unless a change of it is on its way here, or its key is evicted.
//! Invariant: in the log a clear stands before the live items of its collection. So none of them loses its record while the clear has one.
//! Invariant: the keyspace shows each live record, and none that is not.

use crate::address::{Address, Part};
use crate::evicted::EvictedKeys;
use crate::item::Item;
use crate::older::hand_in::{CounterRemovals, InheritedTotals};
use crate::progress::Progress;
use crate::records::Records;
use crate::values::value_of;
use crate::{Kind, Members, Region, Stamp, Values};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

/// The records of one slot. It holds none for values that all regions have, except for counters until their sum is written.
#[derive(Clone, Debug, Default)]
pub struct RegionLedger {
    pub(crate) records: Records,
    pub(crate) progress: Progress,
    pub(crate) inherited_totals: InheritedTotals,
    pub(crate) counter_removals: CounterRemovals,
    pub(crate) evicted: EvictedKeys,
}

impl RegionLedger {
    pub fn len(&self) -> usize {
        self.records.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Records that some region may still lack.
    pub fn unsettled(&self) -> usize {
        self.records.logged()
    }
    /// The keys of those records.
    pub fn unsettled_keys(&self) -> BTreeSet<&[u8]> {
        self.records.after(0).map(|entry| entry.address.get().key).collect()
    }
    /// The first name from `from` on of a live item that some region may still lack.
    pub fn first_unsettled(&self, key: &[u8], kind: Kind, from: &[u8]) -> Option<&[u8]> {
        let mut all = self.records.logged_from(Address::item(key, kind, from));
        all.find(|(_, item)| item.is_live()).map(|(address, _)| address.name)
    }
    /// An estimate of its memory.
    pub fn bytes(&self) -> usize {
        self.records.bytes()
    }
    /// Memory beside its own that the next write will use: the end of the log, and what is searched before. For who asks the CPU for it.
    #[inline]
    pub fn memory_ahead(&self) -> (*const u8, Range<*const u8>) {
        self.records.memory_ahead()
    }
    /// All regions have all changes up to this stamp.
    #[inline]
    pub fn cut(&self) -> Stamp {
        self.progress.cut()
    }

    /// No change of this region is above this stamp.
    #[inline]
    pub fn last_own_change(&self) -> Stamp {
        self.progress.given()
    }

    /// The ledger for a new region that gets the slot's values of the same instant from this one, which is `source`.
    /// All regions must count the new one by then (R9).
    pub fn copy_for_new_region(&self, source: Region) -> RegionLedger {
        RegionLedger { progress: self.progress.copied(source), ..self.clone() }
    }

    /// Moves the cut, and forgets up to `records_max` records that it has passed (R3). Returns whether there are more of them.
    pub fn forget(&mut self, members: &Members, records_max: usize) -> bool {
        self.renew_cut(members);
        self.forget_passed(records_max)
    }
    /// The first half of [`RegionLedger::forget`]. It may make changes of this region (R24).
    #[inline]
    pub fn renew_cut(&mut self, members: &Members) {
        if self.progress.is_pending() || !members.lost.is_empty() {
            self.renew_writers(members);
        }
        let before = self.cut();
        self.progress.renew_cut(members);
        let absent = members.lost.union(self.lapsed());
        if !absent.is_empty() {
            self.repeat_what_lost_clears_spared(&Members { lost: absent, ..*members }, before);
            self.progress.end_lapse_of(members.lost);
        }
    }
    /// The second half.
    #[inline]
    pub fn forget_passed(&mut self, records_max: usize) -> bool {
        let progress = &self.progress;
        let is_kept = |item: &Item| item.added().is_some() || item.has_total_of(progress.lapsed());
        self.records.forget(progress.cut(), records_max, is_kept)
    }

    pub(crate) fn record(&self, address: Address<'_>) -> Option<Cow<'_, Item>> {
        self.records.get(address)
    }
    pub(crate) fn clear(&self, key: &[u8], kind: Kind) -> Option<Cow<'_, Item>> {
        matches!(kind, Kind::Collection(_)).then(|| self.record(Address::clear(key, kind))).flatten()
    }

    /// The records of the items of one kind at a key.
    pub(crate) fn items(&self, key: &[u8], kind: Kind) -> impl Iterator<Item = (Address<'_>, Cow<'_, Item>)> {
        self.records.items(key, kind).into_iter()
    }
    /// Those of them that are live.
    pub(crate) fn live_items(
        &self,
        key: &[u8],
        kind: Kind,
    ) -> impl Iterator<Item = (Address<'_>, Cow<'_, Item>)> {
        self.records.live_items(key, kind).into_iter()
    }
    pub(crate) fn log_end(&self) -> u64 {
        self.records.end()
    }

    /// The state of an item, a clear or an expiry time with its written value, whether it has a record or not.
    pub(crate) fn state(&self, address: Address<'_>, values: &dyn Values) -> Item {
        self.state_of(address, self.record(address), values)
    }
    /// The same, for who has its record.
    pub(crate) fn state_of(
        &self,
        address: Address<'_>,
        record: Option<Cow<'_, Item>>,
        values: &dyn Values,
    ) -> Item {
        let Address { key, part: Part::Item(kind), name } = address else {
            return record.unwrap_or_default().into_owned();
        };
        let (shown, has_record) = (|| value_of(values, key, kind, name), record.is_some());
        let mut item = record.map_or_else(|| Item::settled(shown()), Cow::into_owned);
        if item.is_in_keyspace() && has_record {
            item.value = shown();
            // A value that cannot be read must not end the node. The caller knows of it, and sends nothing.
            item.is_written = item.value.is_some();
            #[cfg(test)]
            assert!(item.is_written, "the keyspace shows a live record");
        }
        self.clear(key, kind).iter().for_each(|clear| item.merge_version(clear));
        item
    }

    /// Changes a record, which is made if there is none, and puts it at the end of the log.
    pub(crate) fn change(&mut self, address: Address<'_>, change: impl FnOnce(&mut Item)) {
        self.change_at(Some(self.progress.clock()), address, change);
    }
    /// Puts in a record of another copy of the slot. `clock`: `None` if the cut has passed it.
    pub(crate) fn restore(&mut self, clock: Option<Stamp>, address: Address<'_>, item: Item) {
        self.change_at(clock, address, |own| *own = item);
    }
    fn change_at(&mut self, clock: Option<Stamp>, address: Address<'_>, change: impl FnOnce(&mut Item)) {
        self.records.change(clock, address, |item| {
            change(item);
            if matches!(address.part, Part::Item(_)) && item.is_in_keyspace() {
                item.value = None;
            }
        });
    }

    /// The expiry time of a key as its record has it. `None`: it has no record.
    pub(crate) fn recorded_expiry(&self, key: &[u8]) -> Option<Option<i64>> {
        self.record(Address::expiry(key)).map(|item| decode_expiry(item.value.as_deref()))
    }

    /// Keeps the expiry time of a key that is gone or cleared, for items that other regions have added or kept (R13, R24).
    pub(crate) fn keep_expiry(&mut self, key: &[u8], expiry_ms: Option<i64>) {
        let expiry_ms = self.recorded_expiry(key).unwrap_or(expiry_ms);
        if expiry_ms.is_some() {
            self.change(Address::expiry(key), |item| item.value = encode_expiry(expiry_ms));
        }
    }
}

/// The stamp and the expiry time of a write that has left exactly these two records, as SET does.
pub(crate) fn replacement(
    value: (Address<'_>, &Item),
    expiry: (Address<'_>, &Item),
) -> Option<(Kind, Stamp, Option<i64>)> {
    let Part::Item(kind @ Kind::Whole(_)) = value.0.part else { return None };
    let stamp = value.1.only_write().filter(|stamp| expiry.1.only_write() == Some(*stamp))?;
    (expiry.0 == Address::expiry(value.0.key))
        .then(|| (kind, stamp, decode_expiry(expiry.1.value.as_deref())))
}

pub(crate) fn encode_expiry(at_ms: Option<i64>) -> Option<Vec<u8>> {
    at_ms.map(|at| at.to_le_bytes().into())
}

pub(crate) fn decode_expiry(value: Option<&[u8]>) -> Option<i64> {
    Some(i64::from_le_bytes(value?.try_into().ok()?))
}
