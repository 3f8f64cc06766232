//! The records of one slot: a log in the order of their last changes, and beside it the counters that the cut has passed.
//!
//! A record that changes moves to the log's end and leaves a gap. Most logs are short, and are searched by the hashes of their
//! addresses. A long one has an index.

use crate::address::{Address, Part};
use crate::item::Item;
use crate::{Kind, Stamp};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A log with more entries has an index. Choice: their hashes fill eight cache lines.
const SCANNED_MAX: usize = if cfg!(test) { 6 } else { 128 };

#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    log: VecDeque<Entry>,
    /// Of each entry's address.
    hashes: VecDeque<u32>,
    /// The places of the records in the log; empty while that is short.
    index: BTreeMap<Address, u64>,
    logged: usize,
    /// The last place that was given.
    end: u64,
    settled: BTreeMap<Address, Item>,
    /// Of the names and values in records.
    outside_bytes: usize,
}

#[derive(Clone, Debug)]
struct Entry {
    place: u64,
    /// `None`: a gap.
    record: Option<Record>,
}

#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub address: Address,
    pub item: Item,
    /// The slot's clock at its last change.
    pub clock: Stamp,
}

impl Records {
    pub fn len(&self) -> usize {
        self.logged + self.settled.len()
    }
    pub fn logged(&self) -> usize {
        self.logged
    }
    pub fn end(&self) -> u64 {
        self.end
    }
    /// An estimate: B-trees are two thirds full.
    pub fn bytes(&self) -> usize {
        let trees = self.index.len() * size_of::<(Address, u64)>()
            + self.settled.len() * size_of::<(Address, Item)>();
        self.log.capacity() * (size_of::<Entry>() + size_of::<u32>()) + trees * 3 / 2 + self.outside_bytes
    }

    pub fn get(&self, address: &Address) -> Option<&Item> {
        match self.find(address, address.hash()) {
            Some(at) => self.log[at].record.as_ref().map(|record| &record.item),
            None => self.settled.get(address),
        }
    }

    /// Where a record is in the log.
    fn find(&self, address: &Address, hash: u32) -> Option<usize> {
        if !self.index.is_empty() {
            return self.index.get(address).map(|place| self.count_before(*place));
        }
        let is_it =
            |at: &usize| self.log[*at].record.as_ref().is_some_and(|record| record.address == *address);
        self.hashes.iter().enumerate().rev().filter(|(_, own)| **own == hash).map(|(at, _)| at).find(is_it)
    }

    /// The entries with a lower place.
    fn count_before(&self, place: u64) -> usize {
        // Places follow each other, unless gaps have been closed since.
        let guess = usize::try_from((self.end + 1).saturating_sub(place))
            .ok()
            .and_then(|rest| self.log.len().checked_sub(rest));
        let guess = guess.filter(|at| self.log.get(*at).is_none_or(|entry| entry.place == place));
        guess.unwrap_or_else(|| self.log.partition_point(|entry| entry.place < place))
    }

    /// The records of the items of one kind at a key, in the order of their names.
    pub fn items(&self, key: &Arc<[u8]>, kind: Kind) -> Vec<(&Address, &Item)> {
        let is_own = |address: &Address| {
            address.key == *key && matches!(address.part, Part::Item(own, _) if own == kind)
        };
        let first = Address::item(key, kind, b"");
        let mut all: Vec<_> =
            self.settled.range(&first..).take_while(|(address, _)| is_own(address)).collect();
        let indexed = self.index.range(&first..).take_while(|(address, _)| is_own(address));
        let indexed = indexed.map(|(_, place)| &self.log[self.count_before(*place)]);
        let scanned = self.log.iter().take_while(|_| self.index.is_empty());
        let records = indexed.chain(scanned).filter_map(|entry| entry.record.as_ref());
        all.extend(
            records.filter(|record| is_own(&record.address)).map(|record| (&record.address, &record.item)),
        );
        all.sort_by_key(|(address, _)| address.name());
        all
    }

    /// The first name from `from` on of a live item in the log.
    pub fn first_live(&self, key: &Arc<[u8]>, kind: Kind, from: &[u8]) -> Option<&[u8]> {
        let is_own = |address: &Address| {
            address.key == *key && matches!(address.part, Part::Item(own, _) if own == kind)
        };
        let indexed = self.index.range(Address::item(key, kind, from)..);
        let indexed = indexed.take_while(|(address, _)| is_own(address));
        let mut indexed =
            indexed.filter_map(|(_, place)| self.log[self.count_before(*place)].record.as_ref());
        let scanned = self.after(0).take_while(|_| self.index.is_empty()).map(|(_, record)| record);
        let live = scanned.filter(|record| is_own(&record.address) && record.item.is_live());
        let live = live.chain(indexed.find(|record| record.item.is_live()));
        live.map(|record| record.address.name()).filter(|name| *name >= from).min()
    }

    /// The records behind a place in the log, with their places.
    pub fn after(&self, place: u64) -> impl Iterator<Item = (u64, &Record)> {
        let rest = self.log.range(if place == 0 { 0 } else { self.count_before(place + 1) }..);
        rest.filter_map(|entry| Some((entry.place, entry.record.as_ref()?)))
    }
    pub fn settled(&self) -> impl Iterator<Item = (&Address, &Item)> {
        self.settled.iter()
    }

    /// Changes a record, which is made if there is none, and puts it at the end of the log. Without a clock it is settled.
    pub fn change(&mut self, clock: Option<Stamp>, address: Address, change: impl FnOnce(&mut Item)) {
        let hash = address.hash();
        let before = match self.find(&address, hash) {
            Some(at) => self.log[at].record.take().inspect(|_| self.logged -= 1).map(|record| record.item),
            None => self.settled.remove(&address),
        };
        self.outside_bytes -= before.as_ref().map_or(0, |item| address.bytes() + item.outside_bytes());
        let mut item = before.unwrap_or_default();
        change(&mut item);
        self.outside_bytes += address.bytes() + item.outside_bytes();
        let Some(clock) = clock else {
            self.index.remove(&address);
            self.settled.insert(address, item);
            return self.close_gaps();
        };
        (self.end, self.logged) = (self.end + 1, self.logged + 1);
        if !self.index.is_empty() {
            self.index.insert(address.clone(), self.end);
        }
        self.close_gaps();
        self.log.push_back(Entry { place: self.end, record: Some(Record { address, item, clock }) });
        self.hashes.push_back(hash);
        if self.log.len() > SCANNED_MAX && self.index.is_empty() {
            self.index = self.after(0).map(|(place, record)| (record.address.clone(), place)).collect();
        }
    }

    /// Those at the front at once, since each look at the cut would pass them. The others once they are half of the log.
    fn close_gaps(&mut self) {
        while self.log.pop_front_if(|entry| entry.record.is_none()).is_some() {
            self.hashes.pop_front();
        }
        if self.log.len() > 2 * self.logged + SCANNED_MAX / 16 {
            let mut is_kept = self.log.iter().map(|entry| entry.record.is_some());
            self.hashes.retain(|_| is_kept.next() == Some(true));
            self.log.retain(|entry| entry.record.is_some());
        }
    }

    /// Whether the log's first record has not changed since this stamp.
    pub fn has_passed(&self, cut: Stamp) -> bool {
        self.after(0).next().is_some_and(|(_, first)| first.clock <= cut)
    }

    /// Takes the first record out of the log. It stays as a settled one if `is_kept` says so.
    pub fn settle_first(&mut self, is_kept: impl FnOnce(&Record) -> bool) {
        let mut entries = std::iter::from_fn(|| self.hashes.pop_front().and(self.log.pop_front()));
        let Some(record) = entries.find_map(|entry| entry.record) else { return };
        self.logged -= 1;
        self.index.remove(&record.address);
        self.close_gaps();
        match is_kept(&record) {
            true => _ = self.settled.insert(record.address, record.item),
            false => self.outside_bytes -= record.address.bytes() + record.item.outside_bytes(),
        }
    }

    /// Gives back memory that a longer log has needed.
    pub fn shrink(&mut self) {
        if self.logged == 0 {
            (self.log, self.hashes, self.index) = Default::default();
        } else if self.log.capacity() > SCANNED_MAX.max(4 * self.log.len()) {
            self.log.shrink_to(2 * self.log.len());
            self.hashes.shrink_to(2 * self.log.len());
        }
        if self.log.len() <= SCANNED_MAX / 2 {
            self.index.clear();
        }
    }
}
