//! Keys that this region has evicted, and that others keep (R31).
//!
//! Such a key leaves its name, and no record. Its removal is put off until the key changes. A command that deletes or replaces it then
//! removes it as usual. Ranges and expiry times that other regions give a string leave it evicted. Any other change *recalls* it: that
//! is a removal which each region that has the key refuses, as with R14. So the whole key comes back, or is gone everywhere.
//! A command that needs the key recalls it too, and runs when [`RegionLedger::awaits_recall`] says that nothing more will come.
//!
//! Invariant: a key that is listed here has no record, except for a string's ranges and expiry time from other regions.

use crate::address::{Address, Part};
use crate::hidden::{read_named_edit, write_hidden, write_removal};
use crate::item::{Item, Version};
use crate::ledger::{decode_expiry, encode_expiry};
use crate::receive::Merge;
use crate::wire::{Damaged, In, Out};
use crate::{Kind, Region, RegionLedger, Stamp, Write};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The [`Item::expired`] of a recall. No region gives this stamp. An older release takes the removal for an expiry.
pub(crate) const RECALL: Stamp = Stamp::from_bits(1);
/// Pieces hold an evicted key as a hidden item of this name, which an older release keeps and does not use.
const NAME: &[u8] = b"\xffevicted";
/// A key's share of the map, beside its name.
const KEY_BYTES: usize = 72;

/// What is kept of an evicted key.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Evicted {
    pub kind: Kind,
    pub expiry_ms: Option<i64>,
}

impl Evicted {
    pub fn encode(self) -> Vec<u8> {
        let kind = match self.kind {
            Kind::Whole(number) => [0, number],
            Kind::Collection(number) => [1, number],
        };
        [&kind[..], &encode_expiry(self.expiry_ms).unwrap_or_default()].concat()
    }
    pub fn decode(bytes: &[u8]) -> Result<Evicted, Damaged> {
        let (kind, expiry) = match bytes {
            [0, number, expiry @ ..] => (Kind::Whole(*number), expiry),
            [1, number @ ..128, expiry @ ..] => (Kind::Collection(*number), expiry),
            _ => return Err(Damaged),
        };
        Ok(Evicted { kind, expiry_ms: decode_expiry(Some(expiry)) })
    }
}

/// Those of one slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct EvictedKeys {
    keys: BTreeMap<Box<[u8]>, Evicted>,
    bytes: usize,
    /// The keys of which the slot's other copies have not been told yet.
    edited: Vec<Box<[u8]>>,
}

impl EvictedKeys {
    pub fn bytes(&self) -> usize {
        self.bytes
    }
    pub fn to_map(&self) -> BTreeMap<Vec<u8>, Evicted> {
        self.keys.iter().map(|(key, evicted)| (key.to_vec(), *evicted)).collect()
    }
    /// `None` removes the key. Returns what it had.
    fn set(&mut self, key: &[u8], evicted: Option<Evicted>) -> Option<Evicted> {
        let before = match evicted {
            Some(evicted) => self.keys.insert(key.into(), evicted),
            None => self.keys.remove(key),
        };
        self.bytes += evicted.map_or(0, |_| KEY_BYTES + key.len());
        self.bytes -= before.map_or(0, |_| KEY_BYTES + key.len());
        before
    }
    #[inline]
    pub fn take(&mut self, key: &[u8]) -> Option<Evicted> {
        if self.keys.is_empty() {
            return None;
        }
        self.set(key, None).inspect(|_| self.edited.push(key.into()))
    }

    pub fn has_edits(&self) -> bool {
        !self.edited.is_empty()
    }
    pub fn forget_edits(&mut self) {
        self.edited = Vec::new();
    }
    /// Writes the edits, each behind `tag`.
    pub fn write_edits<'a>(&'a self, tag: u8, out: &mut Out<'a>) {
        self.edited.iter().for_each(|key| self.write(tag, key, out));
    }
    pub fn write<'a>(&self, tag: u8, key: &'a [u8], out: &mut Out<'a>) {
        match self.keys.get(key) {
            Some(evicted) => write_hidden(tag, key, NAME, &evicted.encode(), out),
            None => write_removal(tag, key, NAME, out),
        }
    }
    /// Takes an edit of a hidden item if it is about an evicted key. False: it is not, and nothing was read.
    pub fn read_edit(&mut self, input: &mut In<'_>) -> Result<bool, Damaged> {
        let mut ahead = input.clone();
        let Some((key, value)) = read_named_edit(NAME, &mut ahead)? else { return Ok(false) };
        self.set(key, value.map(Evicted::decode).transpose()?);
        *input = ahead;
        Ok(true)
    }
}

#[doc(hidden)]
impl RegionLedger {
    /// Whether all regions have the key as it is here, and all its changes are forgotten.
    pub fn is_settled(&self, key: &[u8]) -> bool {
        self.records.some_of(key).is_empty()
    }
    /// Whether a key has records, and by a look at some of them no other region has changed it lately.
    pub fn is_changed_only_by(&self, key: &[u8], me: Region) -> bool {
        let records = self.records.some_of(key);
        !records.is_empty() && records.iter().all(|item| item.changes.iter().all(|(region, _)| region == me))
    }
    /// The slot has a key that its source has evicted.
    pub fn note_kept(&mut self, key: &[u8]) {
        self.evicted.take(key);
    }
    /// The caller has taken a key out of the keyspace that [`RegionLedger::is_settled`].
    pub fn note_evicted(&mut self, key: &[u8], kind: Kind, expiry_ms: Option<i64>) {
        self.evicted.set(key, Some(Evicted { kind, expiry_ms }));
        self.evicted.edited.push(key.into());
    }
    /// Whether other regions have been asked for an evicted collection, and may not have sent all of it yet.
    pub fn is_recalling(&self, key: &[u8], kind: Kind) -> bool {
        self.record(Address::clear(key, kind)).is_some_and(|clear| clear.expired == Some(RECALL))
    }
    /// Which of these kinds a key has that is recalled, if some of it may still be on its way to the region `me`.
    pub fn awaits_recall(
        &self,
        key: &[u8],
        kinds: impl IntoIterator<Item = Kind>,
        me: Region,
    ) -> Option<Kind> {
        let records = self.records.some_of(key);
        kinds.into_iter().take_while(|_| !records.is_empty()).find(|kind| {
            let Some(recall) = self.record(removal_of(key, *kind)).filter(|item| is_recall(item)) else {
                return false;
            };
            // A region reports that it has a change only behind its answer to it.
            let stamp = recall.changes.get(me).unwrap_or(recall.changes.greatest());
            let is_answer = |item: &Cow<'_, Item>| self.shows_whole_key(item, &recall, me);
            stamp > self.cut() && (matches!(kind, Kind::Whole(_)) || !records.iter().any(is_answer))
        })
    }
    /// Whether a record of a collection proves that its recall was answered, so that the reports of third regions need not be waited for.
    fn shows_whole_key(&self, item: &Item, recall: &Item, me: Region) -> bool {
        // A region writes all items again in one step, and its position moves only behind the last of them.
        let is_answer =
            |by| item.version == recall.version.revived(by) && self.progress.has(me, item.changes.of(by));
        // Commands here have waited for the answer.
        let is_written_here = item.made_at().region() == me && item.made_at() > recall.changes.greatest();
        is_written_here || item.version.reviver.is_some_and(is_answer)
    }
    /// All keys for which [`RegionLedger::awaits_recall`].
    pub(crate) fn recalled_keys(&self, me: Region) -> BTreeSet<Vec<u8>> {
        let mut keys = BTreeSet::new();
        for (address, item) in self.all_records() {
            if let Part::Item(kind @ Kind::Whole(_)) | Part::Clear(kind) = address.part
                && is_recall(&item)
                && self.awaits_recall(address.key, [kind], me).is_some()
            {
                keys.insert(address.key.to_vec());
            }
        }
        keys
    }
    /// Whether a recall is among the changes that some region may still lack.
    pub fn has_recalls(&self) -> bool {
        self.records.after(0).any(|entry| is_recall(&entry.state.item()))
    }
    pub fn has_evicted(&self, key: &[u8]) -> bool {
        self.evicted.keys.contains_key(key)
    }
    pub fn evicted_keys(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.evicted.keys.keys().map(|key| &key[..])
    }
}

/// The record that removes a key as a whole.
pub(crate) fn removal_of(key: &[u8], kind: Kind) -> Address<'_> {
    match kind {
        Kind::Whole(_) => Address::item(key, kind, b""),
        Kind::Collection(_) => Address::clear(key, kind),
    }
}

pub(crate) fn is_recall(item: &Item) -> bool {
    item.expired == Some(RECALL) && item.version.is_removed()
}

impl Write<'_> {
    /// Deletes a key of which nothing has come back yet. What is on its way is removed when it arrives (R33).
    #[doc(hidden)]
    pub fn delete_recalled(&mut self, key: &[u8], kind: Kind) {
        self.note_key_removal(key, kind, None);
    }

    /// Has the regions that keep an evicted key send it again.
    #[doc(hidden)]
    pub fn recall(&mut self, key: &[u8]) {
        if let Some(evicted) = self.take_evicted(key) {
            self.note_key_removal(key, evicted.kind, Some(RECALL));
            self.ledger.keep_expiry(key, evicted.expiry_ms);
        }
    }

    /// An older release may have made the key anew, and left it listed.
    #[inline]
    pub(crate) fn take_evicted(&mut self, key: &[u8]) -> Option<Evicted> {
        self.ledger.evicted.take(key).filter(|_| self.values.kind(key).is_none())
    }
}

impl Merge<'_> {
    /// Takes ranges and the expiry time of an evicted string into the ledger alone. The string's own record may follow them, and the stamps
    /// of a recall would then hide ranges, or bring back a deleted string. False: there are other records, and nothing has changed.
    #[inline]
    pub(crate) fn stays_evicted(&mut self, key: &[u8], records: &[(Address<'_>, &Item)]) -> bool {
        let Some(&Evicted { kind: kind @ Kind::Whole(number), expiry_ms }) =
            self.write.ledger.evicted.keys.get(key)
        else {
            return false;
        };
        let is_beside = |part| part == Part::Range(number) || part == Part::Expiry;
        if !records.iter().all(|(address, _)| is_beside(address.part))
            || self.write.values.kind(key).is_some()
        {
            return false;
        }
        let is_new_range = |(address, item): &(Address<'_>, &Item)| {
            address.part != Part::Expiry
                && self.write.ledger.record(*address).is_none_or(|own| item.version > own.version)
        };
        if records.iter().any(is_new_range) {
            self.write.values.note_bits_of_evicted(key);
        }
        self.take_ranges(key, kind, records);
        let ledger = &mut *self.write.ledger;
        if let Some((address, expiry)) = records.iter().find(|(address, _)| address.part == Part::Expiry) {
            ledger.change(*address, |own| own.merge(expiry));
            let merged_ms = ledger.recorded_expiry(key).unwrap_or(expiry_ms);
            ledger.note_evicted(key, kind, merged_ms);
            if merged_ms != expiry_ms {
                self.write.values.note_expiry_of_evicted(key, merged_ms);
            }
        }
        true
    }

    /// Before the records of a key are merged: recalls it if it was evicted, unless they say all about it.
    #[inline]
    pub(crate) fn recall_if_evicted(&mut self, key: &[u8], records: &[(Address<'_>, &Item)]) {
        let Some(Evicted { kind, expiry_ms }) = self.write.take_evicted(key) else { return };
        let part = if matches!(kind, Kind::Whole(_)) { Part::Item(kind) } else { Part::Clear(kind) };
        match records.iter().find(|(address, _)| address.part == part) {
            None => self.write.note_key_removal(key, kind, Some(RECALL)),
            // Increments bring the value that they stand on, which a merge would take to be here.
            Some((_, Item { version, value: Some(value), counter: Some(_), .. }))
                if *version == Version::default() =>
            {
                self.write.values.set(key, kind, b"", value);
            }
            // A region that has lost the key has made these increments.
            Some((_, Item { version, counter: Some(_), .. })) if *version == Version::default() => {
                self.write.note_key_removal(key, kind, Some(RECALL));
            }
            Some(_) => {}
        }
        self.write.ledger.keep_expiry(key, expiry_ms);
    }
}
