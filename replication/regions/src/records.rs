//! The records of one slot: a log in the order of their last changes, and beside it the counters that the cut has passed.
//!
//! A record that changes moves to the log's end and leaves a gap. Most logs are short, and are searched by the hashes of their
//! addresses. A long one has an index, and so has one with ranges of strings.
//!
//! A node has thousands of logs, so each entry that is read is a miss of the processor's cache. A write reads none but those of its key.

use crate::address::{Address, KEY_BITS, KeyFilter, OwnedAddress, Part};
use crate::entry::{Entry, Expiry, State};
use crate::index::Index;
use crate::item::Item;
use crate::region::ByRegion;
use crate::{Kind, Stamp};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// A log with more entries has an index. Choice: their hashes fill sixteen cache lines.
const SCANNED_MAX: usize = if cfg!(test) { 6 } else { 256 };
/// A short log keeps so many gaps more than it has records.
const GAPS_MAX: usize = SCANNED_MAX / 16;

#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    log: VecDeque<Entry>,
    /// Of each entry's address; 0 for a gap.
    hashes: VecDeque<u32>,
    /// Of the keys in the log, and of some that were.
    keys: KeyFilter,
    /// The places of the entries; empty while the log is short.
    index: Index,
    /// Records in the log, ranges among them, and its entries that are no gaps.
    logged: usize,
    ranges: usize,
    filled: usize,
    /// The stamp of each region's last range, of any key. It goes with the index.
    last_ranges: Option<Box<ByRegion<Stamp>>>,
    /// The last place that was given.
    end: u64,
    /// No entry has an earlier clock.
    oldest: Stamp,
    settled: BTreeMap<OwnedAddress, Item>,
    /// Of the names and values in records.
    outside_bytes: usize,
}

impl Records {
    pub fn len(&self) -> usize {
        self.logged + self.settled.len()
    }
    pub fn logged(&self) -> usize {
        self.logged
    }
    pub fn has_ranges(&self) -> bool {
        self.ranges > 0
    }
    pub fn last_ranges(&self) -> Option<&ByRegion<Stamp>> {
        self.last_ranges.as_deref()
    }
    pub fn end(&self) -> u64 {
        self.end
    }
    /// An estimate: B-trees are two thirds full.
    pub fn bytes(&self) -> usize {
        let trees = self.index.len() * size_of::<(OwnedAddress, u64)>()
            + self.settled.len() * size_of::<(OwnedAddress, Item)>();
        self.log.capacity() * (size_of::<Entry>() + size_of::<u32>()) + trees * 3 / 2 + self.outside_bytes
    }
    /// Where the log ends, and the hashes that a write is likely to use.
    #[inline]
    pub fn memory_ahead(&self) -> (*const u8, Range<*const u8>) {
        let ((front, back), (first, second)) = (self.log.as_slices(), self.hashes.as_slices());
        let tail = if back.is_empty() { front } else { back }.as_ptr_range().end;
        let last = if second.is_empty() { first } else { second }.as_ptr_range();
        let is_scanned = self.filled > KeyFilter::KEYS && self.index.is_empty();
        // The second part of a ring stands before the first.
        let (start, end) =
            if is_scanned { (last.start, first.as_ptr_range().end) } else { (last.end, last.end) };
        (tail.cast(), start.cast()..end.cast())
    }
    pub fn last(&self) -> Option<&Entry> {
        self.log.back()
    }

    pub fn get(&self, address: Address<'_>) -> Option<Cow<'_, Item>> {
        match self.find(address, address.hash()) {
            Some(at) => Some(self.log[at].item(address.part)),
            None if self.settled.is_empty() => None,
            None => self.settled.get(&OwnedAddress::new(address)).map(Cow::Borrowed),
        }
    }

    /// Some records of a key, if it has any: the first few in the log, and a settled one.
    pub fn some_of(&self, key: &[u8]) -> SmallVec<[Cow<'_, Item>; 2]> {
        const COUNT_MAX: usize = 8;
        let first = Address::first(key);
        let mut logged = SmallVec::new();
        if self.keys.may_have(first.hash()) && self.index.is_empty() {
            logged = self.scan(first.hash(), KEY_BITS);
            logged.retain(|at| !self.log[*at].is_gap() && self.log[*at].address.get().key == key);
        } else if !self.index.is_empty() {
            let places = self.index.others(first).chain(self.index.removed(first));
            logged.extend(places.take(COUNT_MAX).map(|(_, place)| self.count_before(place)));
        }
        let settled =
            self.settled.range(OwnedAddress::new(first)..).next().filter(|(own, _)| own.get().key == key);
        let logged = logged.iter().take(COUNT_MAX).map(|at| self.log[*at].state.item());
        logged.chain(settled.map(|(_, item)| Cow::Borrowed(item))).collect()
    }

    /// Where a record is in the log.
    fn find(&self, address: Address<'_>, hash: u32) -> Option<usize> {
        if !self.keys.may_have(hash) {
            return None;
        }
        let holds = |at: &usize| self.log[*at].holds(address);
        if self.index.is_empty() {
            return self.scan(hash, u32::MAX).into_iter().find(holds);
        }
        let own = self.index.get(&OwnedAddress::new(address)).map(|place| self.count_before(place));
        own.or_else(|| {
            // An expiry time may stand in the entry of its key's value.
            let first =
                (address.part == Part::Expiry).then_some(Address::item(address.key, Kind::Whole(0), b""))?;
            let is_whole = |own: Address<'_>| matches!(own.part, Part::Item(Kind::Whole(_)));
            self.indexed(first).take_while(|(own, _)| is_whole(*own)).map(|(_, at)| at).find(holds)
        })
    }

    /// Where in a short log the hashes have these bits. Gaps may be among them.
    #[inline]
    fn scan(&self, hash: u32, bits: u32) -> SmallVec<[usize; 4]> {
        let (mut found, (first, second)) = (SmallVec::new(), self.hashes.as_slices());
        let is_it = |own: &u32| (own ^ hash) & bits == 0;
        for (start, hashes) in [(0, first), (first.len(), second)] {
            // Without a branch for each, so that several are compared at a time.
            let (chunks, rest) = hashes.as_chunks::<16>();
            for (number, chunk) in chunks.iter().enumerate() {
                if chunk.iter().fold(false, |any, own| any | is_it(own)) {
                    found.extend((0..16).filter(|at| is_it(&chunk[*at])).map(|at| start + 16 * number + at));
                }
            }
            for at in (0..rest.len()).filter(|at| is_it(&rest[*at])) {
                found.push(start + 16 * chunks.len() + at);
            }
        }
        found
    }

    /// The entries of a key in a log with an index, from an address on. Removed items of collections are left out.
    fn indexed<'s, 'a>(
        &'s self,
        from: Address<'a>,
    ) -> impl Iterator<Item = (Address<'s>, usize)> + use<'s, 'a> {
        self.index.others(from).map(|(own, place)| (own, self.count_before(place)))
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

    /// The records in the log that have the key and the part of an address, from its name on and in the order of their names.
    /// Removed items of collections may be left out.
    pub fn logged_from<'s, 'a>(
        &'s self,
        from: Address<'a>,
    ) -> impl Iterator<Item = (Address<'s>, Cow<'s, Item>)> + use<'s, 'a> {
        let mut scanned =
            if self.index.is_empty() { self.scan(from.hash(), KEY_BITS) } else { SmallVec::new() };
        scanned.retain(|at| {
            let own = self.log[*at].address.get();
            !self.log[*at].is_gap() && (own.part, own.key) == (from.part, from.key) && own.name >= from.name
        });
        scanned.sort_by_key(|at| self.log[*at].address.get().name);
        let indexed = self.indexed(from).take_while(move |(own, _)| own.part == from.part).map(|(_, at)| at);
        indexed.chain(scanned).map(|at| (self.log[at].address.get(), self.log[at].state.item()))
    }

    /// The records of the items of one kind at a key, in the order of their names.
    pub fn items(&self, key: &[u8], kind: Kind) -> Vec<(Address<'_>, Cow<'_, Item>)> {
        let first = Address::item(key, kind, b"");
        let removed = self.index.removed(first).take_while(|(own, _)| own.part == first.part);
        let removed = removed.map(|(own, place)| (own, self.log[self.count_before(place)].state.item()));
        let mut all = Vec::from_iter(self.settled_of(first).chain(self.logged_from(first)).chain(removed));
        all.sort_by_key(|(address, _)| address.name);
        all
    }
    /// Those of them that are live. Its time does not grow with the others.
    pub fn live_items(&self, key: &[u8], kind: Kind) -> Vec<(Address<'_>, Cow<'_, Item>)> {
        let first = Address::item(key, kind, b"");
        let all = self.settled_of(first).chain(self.logged_from(first));
        let mut live = Vec::from_iter(all.filter(|(_, item)| item.is_live()));
        live.sort_by_key(|(address, _)| address.name);
        live
    }
    fn settled_of<'s, 'a>(
        &'s self,
        first: Address<'a>,
    ) -> impl Iterator<Item = (Address<'s>, Cow<'s, Item>)> + use<'s, 'a> {
        let settled = self.settled.range(OwnedAddress::new(first)..);
        let settled = settled.map(|(address, item)| (address.get(), Cow::Borrowed(item)));
        settled.take_while(move |(own, _)| (own.part, own.key) == (first.part, first.key))
    }

    /// The entries behind a place in the log.
    pub fn after(&self, place: u64) -> impl Iterator<Item = &Entry> {
        self.log
            .range(if place == 0 { 0 } else { self.count_before(place + 1) }..)
            .filter(|entry| !entry.is_gap())
    }
    pub fn settled(&self) -> impl Iterator<Item = (Address<'_>, &Item)> {
        self.settled.iter().map(|(address, item)| (address.get(), item))
    }

    /// Changes a record, which is made if there is none, and puts it at the end of the log. Without a clock it is settled.
    pub fn change(&mut self, clock: Option<Stamp>, address: Address<'_>, change: impl FnOnce(&mut Item)) {
        let (hash, owned) = (address.hash(), OwnedAddress::new(address));
        let mut item = match self.find(address, hash) {
            Some(at) => self.edit(at, |entry| entry.take(address.part)),
            None => self.take_settled(&owned).unwrap_or_default(),
        };
        change(&mut item);
        if let Part::Range(_) = address.part {
            self.last_ranges.get_or_insert_default().raise(item.version.stamp.region(), item.version.stamp);
        }
        match clock {
            Some(clock) => self.push(clock, hash, owned, State::new(address.part, item)),
            None => self.settle(owned, item),
        }
    }

    /// Notes a write of a key's whole value and of its expiry time, in one entry. False: nothing has changed, since the key has records
    /// that this write must be merged with.
    pub fn replace(
        &mut self,
        clock: Stamp,
        key: &[u8],
        kind: Kind,
        stamp: Stamp,
        at_ms: Option<i64>,
    ) -> bool {
        let address = Address::item(key, kind, b"");
        let (hash, owned) = (address.hash(), OwnedAddress::new(address));
        if self.settled.contains_key(&owned)
            || self.keys.may_have(hash) && !self.drop_outdated(hash, key, kind, stamp)
        {
            return false;
        }
        self.push(clock, hash, owned, State::Replaced(stamp, Expiry::new(at_ms)));
        true
    }

    /// Drops all entries of a key if a write of its whole value leaves nothing of them. False: nothing has changed.
    #[inline(never)]
    fn drop_outdated(&mut self, hash: u32, key: &[u8], kind: Kind, stamp: Stamp) -> bool {
        let mut before = match self.index.is_empty() {
            true => self.scan(hash, KEY_BITS),
            // A third is neither of the two.
            false if self.index.removed(Address::first(key)).next().is_some() => return false,
            false => self.indexed(Address::first(key)).take(3).map(|(_, at)| at).collect(),
        };
        before.retain(|at| !self.log[*at].is_gap() && self.log[*at].address.get().key == key);
        if !before.iter().all(|at| self.log[*at].is_outdated_by(kind, stamp)) {
            return false;
        }
        for at in &before {
            self.edit(*at, |entry| entry.state = State::Gap);
        }
        true
    }

    /// Changes an entry that is no gap, so that it holds less.
    #[inline]
    fn edit<T>(&mut self, at: usize, edit: impl FnOnce(&mut Entry) -> T) -> T {
        let (entry, has_index) = (&mut self.log[at], !self.index.is_empty());
        if has_index {
            self.index.remove(entry);
        }
        self.ranges -= usize::from(self.ranges > 0 && matches!(entry.address.get().part, Part::Range(_)));
        let before = (entry.len(), entry.outside_bytes());
        let result = edit(entry);
        self.logged -= before.0 - entry.len();
        self.outside_bytes -= before.1 - entry.outside_bytes();
        if entry.is_gap() {
            (self.hashes[at], self.filled) = (0, self.filled - 1);
        } else if has_index {
            self.index.insert(entry);
        }
        result
    }

    #[inline(always)]
    fn push(&mut self, clock: Stamp, hash: u32, address: OwnedAddress, state: State) {
        if self.log.len() > 2 * self.filled + GAPS_MAX {
            self.close_gaps();
        }
        self.end += 1;
        let entry = Entry { place: self.end, clock, address, state };
        self.oldest = if self.filled == 0 { clock } else { self.oldest.min(clock) };
        (self.logged, self.filled) = (self.logged + entry.len(), self.filled + 1);
        self.ranges += usize::from(matches!(entry.address.get().part, Part::Range(_)));
        self.outside_bytes += entry.outside_bytes();
        if !self.index.is_empty() {
            self.index.insert(&entry);
        }
        self.log.push_back(entry);
        self.hashes.push_back(hash);
        self.keys.insert(hash);
        if (self.log.len() > SCANNED_MAX || self.ranges > 0) && self.index.is_empty() {
            self.make_index();
        }
    }

    #[cold]
    fn make_index(&mut self) {
        self.log.iter().filter(|entry| !entry.is_gap()).for_each(|entry| self.index.insert(entry));
    }

    #[cold]
    fn close_gaps(&mut self) {
        let mut is_kept = self.log.iter().map(|entry| !entry.is_gap());
        self.hashes.retain(|_| is_kept.next() == Some(true));
        self.outside_bytes -=
            self.log.iter().filter(|entry| entry.is_gap()).map(Entry::outside_bytes).sum::<usize>();
        self.log.retain(|entry| !entry.is_gap());
    }

    fn settle(&mut self, address: OwnedAddress, item: Item) {
        self.outside_bytes += address.outside_bytes() + item.outside_bytes();
        self.settled.insert(address, item);
    }
    fn take_settled(&mut self, address: &OwnedAddress) -> Option<Item> {
        self.settled
            .remove(address)
            .inspect(|item| self.outside_bytes -= address.outside_bytes() + item.outside_bytes())
    }

    /// Takes the first entries out of the log that have not changed since `cut`, until `records_max` records have left it. Those for
    /// which `is_kept` holds stay as settled ones. Returns whether there are more.
    #[inline]
    pub fn forget(&mut self, cut: Stamp, records_max: usize, is_kept: impl Fn(&Item) -> bool) -> bool {
        self.oldest <= cut && !self.log.is_empty() && self.forget_first(cut, records_max, is_kept)
    }
    #[inline(never)]
    fn forget_first(&mut self, cut: Stamp, records_max: usize, is_kept: impl Fn(&Item) -> bool) -> bool {
        let least = self.logged.saturating_sub(records_max);
        while let Some(entry) =
            self.log.pop_front_if(|first| first.is_gap() || first.clock <= cut && self.logged > least)
        {
            self.hashes.pop_front();
            self.outside_bytes -= entry.outside_bytes();
            if entry.is_gap() {
                continue;
            }
            (self.logged, self.filled) = (self.logged - entry.len(), self.filled - 1);
            if !self.index.is_empty() {
                self.ranges -= usize::from(matches!(entry.address.get().part, Part::Range(_)));
                self.index.remove(&entry);
            }
            if let State::Other(item) = entry.state
                && is_kept(&item)
            {
                self.settle(entry.address, *item);
            }
        }
        self.oldest = self.log.front().map_or(cut, |first| first.clock);
        self.shrink();
        if self.index.is_empty() {
            self.keys = KeyFilter::default();
            self.hashes.iter().for_each(|hash| self.keys.insert(*hash));
        }
        self.oldest <= cut && self.filled > 0
    }

    /// Gives back memory that a longer log has needed.
    fn shrink(&mut self) {
        if self.log.is_empty() {
            (self.log, self.hashes) = Default::default();
        } else if self.log.capacity() > (SCANNED_MAX / 4).max(4 * self.log.len()) {
            self.log.shrink_to(2 * self.log.len());
            self.hashes.shrink_to(2 * self.log.len());
        }
        if self.log.len() <= SCANNED_MAX / 2 && self.ranges == 0 {
            (self.index, self.last_ranges) = (Index::default(), None);
        }
    }
}
