//! A slot that has lost data is filled again from another region. Before, it *hands in* the changes that only it has (R28).
//!
//! The other region *adopts* them: they become changes of its own. So positions stay true, and all regions get them in the usual way.

use crate::address::{Address, OwnedAddress, Part};
use crate::item::{Counter, Item, Version};
use crate::ledger::encode_expiry;
use crate::lineage::FIRST_CUT;
use crate::totals::{Total, Totals};
use crate::{Amount, Batch, Kind, Positions, Received, Region, RegionLedger, Stamp, Tenure, Values};
use proto::WallMs;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// What a record counts in a batch beside its name and value.
const RECORD_BYTES: usize = 32;

/// This region's totals as the slot has inherited them, of counters that it has added to since. Another region may have later ones that
/// the slot has lost, so only the difference is new to it.
pub(crate) type InheritedTotals = BTreeMap<OwnedAddress, Total>;
/// Removals since the slot was inherited, of counters that it has added to afterwards. Their records do not say when they were removed.
pub(crate) type CounterRemovals = BTreeMap<OwnedAddress, Item>;

/// The batches that are handed in.
struct Batches {
    from: Region,
    /// The other region has this one's changes up to here.
    known: Stamp,
    bytes_max: usize,
    /// Of the last one.
    bytes: usize,
    list: Vec<Batch>,
}

impl Batches {
    fn push(&mut self, address: Address<'_>, item: Item) {
        if self.bytes >= self.bytes_max {
            let (from, cut, records) = (self.from, self.known, Vec::new());
            let writer = Default::default();
            self.list.push(Batch { from, writer, records, cut, report: None, link: 0, parts_before: 0 });
            self.bytes = 0;
        }
        self.bytes += RECORD_BYTES + address.key.len() + address.name.len() + item.outside_bytes();
        self.list.last_mut().expect("just made").records.push((OwnedAddress::new(address), item));
    }
}

#[doc(hidden)]
impl Positions {
    /// How far the slot has a region's changes.
    pub fn of_region(&self, region: Region) -> Stamp {
        self.of.of(region)
    }
}

#[doc(hidden)]
impl RegionLedger {
    /// Gives a slot with keys and without any stamp one. Other regions then notice if it comes back empty. False: it had one.
    pub fn give_first_stamp(&mut self, me: Region, now: WallMs) -> bool {
        let is_first = self.progress.clock() == Stamp::default();
        if is_first {
            self.progress.next_stamp(me, now);
        }
        is_first
    }

    /// Whether a region with these positions has a report of this slot, which is from before its first batch of that region.
    pub fn has_lost_report(&self, me: Region, other: Region, theirs: &Positions) -> bool {
        theirs.has_report_above(self.cut(), me) && self.progress.positions().get(other).is_none()
    }

    /// The slot has got this ledger from another region. Returns its tenure. `before`: the one that it had.
    pub fn take_over(&mut self, me: Region, now: WallMs, before: Option<&Tenure>) -> Tenure {
        let own_changes = self.progress.positions().of(me);
        self.progress.end_own_lapse(me);
        if own_changes != Stamp::default() {
            // Its next claim stands above all that it may have lost.
            self.progress.next_stamp(me, now);
        }
        Tenure::refilled(own_changes, before)
    }

    /// The changes of this region that one with this `position` lacks, in batches of about `bytes_max` bytes.
    ///
    /// `keys`: all of the slot, if it [`RegionLedger::has_let_lapse`]. Their items go along, and are taken where the other region has none.
    pub fn hand_in(
        &self,
        (values, keys): (&dyn Values, &[Vec<u8>]),
        me: Region,
        tenure: &Tenure,
        position: Stamp,
        bytes_max: usize,
    ) -> Vec<Batch> {
        let inherited = self.progress.inherited();
        let is_of_lost_changes = position > inherited && !tenure.has_claimed(position);
        let known = if is_of_lost_changes { inherited } else { position };
        let mut batches = Batches { from: me, known, bytes_max, bytes: bytes_max, list: Vec::new() };
        if is_of_lost_changes {
            self.counter_removals
                .iter()
                .for_each(|(address, item)| batches.push(address.get(), item.clone()));
            // A batch has each item once.
            batches.bytes = bytes_max;
        }
        let mut push = |address: Address<'_>, item: Item| batches.push(address, item);
        let settled = self.records.settled().map(|(address, item)| (address, Cow::Borrowed(item)));
        let records = settled.chain(self.records.after(0).flat_map(|entry| entry.records()));
        let records = Vec::from_iter(records.filter(|(_, record)| record.changes.of(me) > known));
        let mut deleted = BTreeSet::new();
        for (address, record) in &records {
            if address.part == Part::Expiry && record.is_written {
                // The key may have expired in the other region. Its expiry time comes first, so that this shows there.
                push(*address, Item::clone(record));
                self.hand_in_unchanged(values, address.key, known, record.changes.of(me), &mut push);
            } else if address.part != Part::Expiry && record.version.is_removed() && record.expired.is_none()
            {
                deleted.insert(address.key);
            }
        }
        if self.cut() > known {
            keys.iter().for_each(|key| self.hand_in_unchanged(values, key, known, known.of(me), &mut push));
        }
        for (address, record) in records {
            let mut item = self.state_of(address, Some(record), values);
            match address.part {
                // The string's own record has it with these bits, or without.
                Part::Range(number) if self.is_replaced_since(address.key, number, me, known) => continue,
                Part::Item(kind @ Kind::Whole(_)) => self.write_ranges_into(address.key, kind, &mut item, me),
                _ => {}
            }
            // The other region knows better when the key expires.
            let is_new_key = address.part == Part::Expiry && !deleted.contains(address.key);
            let is_by_time = item.version.is_removed() && (item.expired.is_some() || is_new_key);
            if is_by_time && item.added().is_none() {
                continue;
            }
            if item.version.is_removed() {
                (item.value, item.is_written) = (None, false);
            }
            if is_of_lost_changes {
                self.keep_only_new_increments(address, &mut item, me);
            } else {
                self.mark_inherited_total(address, &mut item, me, position);
            }
            push(address, item);
        }
        batches.list
    }

    /// Whether this region has written or removed a whole string after `known`.
    fn is_replaced_since(&self, key: &[u8], number: u8, me: Region, known: Stamp) -> bool {
        let whole = self.record(Address::item(key, Kind::Whole(number), b""));
        whole.is_some_and(|whole| whole.changes.of(me) > known)
    }

    /// Makes a string that has ranges one write. The stamps that it gets when it is adopted would not say which ranges are on top of it.
    fn write_ranges_into(&self, key: &[u8], kind: Kind, whole: &mut Item, me: Region) {
        let newest = self.newest_range(key, kind);
        if whole.is_in_keyspace() && newest > Stamp::default() {
            let changed = newest.of(me).max(whole.changes.of(me));
            whole.write(Version::written(changed), whole.value.clone(), changed);
        }
    }

    /// The expiry time and the items of a key for which no change of this region after `known` is recorded.
    ///
    /// `changed`: the stamp that they are to have. If it is after `known`, they count only where the key is gone.
    fn hand_in_unchanged(
        &self,
        values: &dyn Values,
        key: &[u8],
        known: Stamp,
        changed: Stamp,
        push: &mut dyn FnMut(Address<'_>, Item),
    ) {
        let (Some(kind), me) = (values.kind(key), changed.region()) else { return };
        let mut push = |address: Address<'_>, value: &dyn Fn() -> Option<Vec<u8>>| {
            if self.record(address).is_none_or(|record| record.changes.of(me) <= known)
                && let Some(value) = value()
            {
                let mut item = Item::settled(Some(value));
                item.changes.set(me, changed);
                push(address, item);
            }
        };
        push(Address::expiry(key), &|| encode_expiry(values.expiry(key)));
        values
            .names(key)
            .iter()
            .for_each(|name| push(Address::item(key, kind, name), &|| values.get(key, name)));
    }

    /// Takes a batch of [`RegionLedger::hand_in`]. One that has come before changes nothing.
    pub fn adopt(
        &mut self,
        values: &mut dyn Values,
        me: Region,
        batch: &Batch,
        tenure: &mut Tenure,
        now: WallMs,
    ) -> Received {
        self.progress.observe(batch.newest());
        let mut adopted = BTreeMap::new();
        for (address, item) in batch.records.iter().map(|(address, item)| (address.get(), item)) {
            let changed = item.changes.of(batch.from);
            if !tenure.adopts(address, changed) {
                continue;
            }
            let is_gone = values.kind(address.key).is_none();
            if is_gone
                && address.part == Part::Expiry
                && item.is_written
                && self.lapsed().contains(batch.from)
            {
                tenure.revive(batch.from, address.key);
            }
            let is_wanted =
                changed.closed() <= batch.cut.closed() || tenure.has_revived(batch.from, address.key);
            if !is_wanted && item.version == Version::default() && item.counter.is_none() {
                continue;
            }
            let stamp = self.progress.next_stamp(me, now);
            if is_gone {
                self.send_kept_expiry(address.key, stamp);
            }
            for (address, removal) in self.cleared_items(address, changed, values, stamp) {
                adopted.entry(address).or_insert(removal);
            }
            let item = self.adopted((address, item), batch, values, stamp, is_wanted);
            // Otherwise it has no record here, and nothing was taken.
            if item.version != Version::default() || item.counter.is_some() {
                adopted.insert(OwnedAddress::new(address), item);
            }
        }
        let mut records = Vec::from_iter(adopted.iter().map(|(address, item)| (address.get(), item)));
        self.merge(values, me, &mut records, self.cut(), now)
    }

    /// If `address` is a clear: the items that still have records here, removed if they are from before it. A region that has forgotten
    /// these records removes the items by the clear alone, so the later ones are sent again.
    fn cleared_items(
        &self,
        address: Address<'_>,
        cleared: Stamp,
        values: &dyn Values,
        stamp: Stamp,
    ) -> Vec<(OwnedAddress, Item)> {
        let Part::Clear(kind) = address.part else { return Vec::new() };
        let mut removals = Vec::new();
        for (address, record) in self.live_items(address.key, kind) {
            let mut item = self.state(address, values);
            match record.changes.greatest() < cleared {
                true => item.remove(self.cut(), None, stamp),
                false => item.changes.set(stamp.region(), stamp),
            }
            removals.push((OwnedAddress::new(address), item));
        }
        removals
    }

    /// A key that comes back gets the expiry time that is kept for it here, or none (R13). Other regions may have forgotten more or less.
    pub(crate) fn send_kept_expiry(&mut self, key: &[u8], stamp: Stamp) {
        // A new key may have removed that time, right behind a write that the cut has passed here.
        let (cut, written) = (self.cut(), if self.has_writers() { FIRST_CUT } else { self.cut() });
        self.change(Address::expiry(key), |expiry| {
            if expiry.version == Version::default() {
                match expiry.value {
                    Some(_) => (expiry.version, expiry.is_written) = (Version::written(written), true),
                    None => expiry.remove(cut, None, stamp),
                }
            }
            expiry.changes.set(stamp.region(), stamp);
        });
    }

    /// This region's state of an item with the other's change in it. `stamp`: of this change.
    ///
    /// `is_wanted`: its written value is taken if the item is missing here, also if the other region has not written it.
    fn adopted(
        &self,
        (address, other): (Address<'_>, &Item),
        batch: &Batch,
        values: &dyn Values,
        stamp: Stamp,
        is_wanted: bool,
    ) -> Item {
        let (mut own, cut) = (self.state(address, values), self.cut());
        let changed = other.changes.of(batch.from);
        let is_own_write = other.version.stamp.region() == batch.from && other.version.stamp > batch.cut;
        // The records that would tell whether the other has seen this sketch may be forgotten (R18).
        if let (Part::Item(kind), Some(theirs), Some(ours)) = (address.part, &other.value, &own.value)
            && is_own_write
            && !other.version.is_removed()
            && own.is_live()
            && let Some(union) = values.union(kind, theirs, ours)
        {
            own.write(Version::written(stamp), Some(union), stamp);
            return own;
        }
        let has_lapsed = self.lapsed().contains(batch.from);
        let is_missing = match address.part {
            Part::Item(_) => own == Item::default(),
            _ => values.kind(address.key).is_none(),
        };
        let version = match other.version.is_removed() {
            // Only increments are new. A region that has lapsed has had the time to remove it too.
            true if other.is_live()
                && !(has_lapsed && other.expired.is_none() && other.version > own.version) =>
            {
                Version::default()
            }
            // It was made after all that this region has forgotten.
            true => Version { stamp: other.version.stamp.max(cut), ..other.version },
            // Ranges keep their order only if all get new stamps.
            false if is_own_write && matches!(address.part, Part::Range(_)) => Version::written(stamp),
            false if other.version.stamp > cut => other.version,
            // Its region has lapsed. What was written here meanwhile is forgotten, so it cannot be told which is later (R30).
            // A removal has not seen it, and may be the clear that was handed in before it.
            false if is_own_write && (other.version > own.version || own.version.is_removed()) => {
                Version::written(stamp)
            }
            false if is_wanted && is_missing && other.is_written => Version::written(stamp),
            false => Version::default(),
        };
        if version > own.version {
            (own.version, own.is_written, own.expired) = (version, other.is_written, None);
            own.value.clone_from(&other.value);
            if let Some(Counter { totals, seen, .. }) = own.counter.as_deref_mut() {
                let made = if version.is_removed() { changed } else { other.version.stamp };
                totals
                    .iter()
                    .filter(|(_, total)| total.last < made)
                    .for_each(|(region, total)| seen.set(region, total));
                if let Some(other) = &other.counter {
                    seen.join(&other.seen);
                    // No total may stay behind what is seen of it: its region adds to it again once it is filled.
                    totals.join(&other.seen);
                }
            }
        }
        if let Some(amount) = new_increments(other, &own, batch.from) {
            own.add(amount, stamp, self.progress.writer());
        }
        own.changes.set(stamp.region(), stamp);
        own
    }
}

impl RegionLedger {
    /// Before this region adds to a counter.
    pub(crate) fn keep_inherited_total(&mut self, address: Address<'_>, item: &Item, me: Region) {
        if self.progress.writers.is_some() {
            return;
        }
        let total = item.counter.as_ref().and_then(|counter| counter.totals.get(me));
        if let Some(total) = total.filter(|total| total.last <= self.progress.inherited()) {
            self.inherited_totals.insert(OwnedAddress::new(address), total);
        }
        let inherited = self.progress.inherited();
        if self.cut() <= inherited
            && item.changes.of(me) > inherited
            && item.is_removed_by_command()
            && !item.is_live()
        {
            self.counter_removals.insert(OwnedAddress::new(address), item.clone());
        }
    }

    /// Once the cut has passed them, no region has lost ones.
    pub(crate) fn drop_inherited_totals(&mut self) {
        if self.cut() > self.progress.inherited() {
            self.inherited_totals.clear();
            self.counter_removals.clear();
        }
    }

    /// Marks the inherited total as seen if a region with this `position` has had it. That may have forgotten it, and would count it again.
    fn mark_inherited_total(&self, address: Address<'_>, item: &mut Item, me: Region, position: Stamp) {
        let Some(&had) = self.inherited_totals.get(&OwnedAddress::new(address)) else { return };
        // The other region may lack such a write, which would then seem to have replaced these increments.
        let is_below_increments = self.cut() < item.version.stamp && item.version.stamp <= had.last;
        if let Some(counter) = &mut item.counter
            && had.last <= position
            && !is_below_increments
            && counter.totals.get(me).is_some_and(|total| total.first == had.first)
            && counter.seen.get(me).is_none_or(|seen| seen.last < had.last)
        {
            counter.seen.set(me, had);
        }
    }

    /// Makes this region's total a new one, of what was added since the slot was inherited.
    fn keep_only_new_increments(&self, address: Address<'_>, item: &mut Item, me: Region) {
        let Some(counter) = item.counter.take() else { return };
        let Some(total) = counter.totals.get(me).filter(|total| total.last > self.progress.inherited())
        else {
            return;
        };
        let inherited = self.inherited_totals.get(&OwnedAddress::new(address)).copied();
        let Some(sum) = added_since(total, [counter.seen.get(me), inherited]) else { return };
        let mut totals = Totals::default();
        // No stamp will do as its first: a lost total may have begun with the same, if the clock has gone back.
        totals.set(me, Total { first: Stamp::default(), sum, ..total });
        item.counter = Some(Box::new(Counter { totals, ..Counter::default() }));
    }
}

/// What a region has added in `other`, and `own` lacks.
fn new_increments(other: &Item, own: &Item, region: Region) -> Option<Amount> {
    let Counter { totals, seen, .. } = other.counter.as_deref()?;
    let known = own.counter.as_ref().and_then(|counter| counter.totals.get(region));
    added_since(totals.get(region)?, [seen.get(region), known])
}

/// What a total has beyond the latest of its earlier states. `None`: nothing.
fn added_since(total: Total, earlier: [Option<Total>; 2]) -> Option<Amount> {
    let earlier = earlier.into_iter().flatten().filter(|earlier| earlier.first == total.first);
    match earlier.max_by_key(|earlier| earlier.last) {
        Some(earlier) if earlier.last >= total.last => None,
        Some(earlier) => Some(total.sum.minus(earlier.sum)),
        None => Some(total.sum),
    }
}
