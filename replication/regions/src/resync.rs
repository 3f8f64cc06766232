//! What each other region sends a new writer of a slot before its first batch (R35, R36).
//!
//! A *partial* resync has the records with changes of the writer's own region that the writer may lack. A *full* resync has all records and
//! all values, for a writer that lacks something of which the sender has no record any more (`rebase.rs`). The slot serves meanwhile.
//!
//! Invariant: a resync is merged at once or not at all, and a change keeps its version. Only its mark for sending is new.

use crate::address::{Address, OwnedAddress, Part};
use crate::evicted::Evicted;
use crate::item::{Item, Version};
use crate::ledger::encode_expiry;
use crate::lineage::{History, WriterId};
use crate::send::{SentRecords, without_patches};
use crate::wire::{Damaged, In, Out, require, without_checksum};
use crate::{Members, Positions, Received, Region, RegionLedger, RegionSet, Stamp, Values};
use proto::WallMs;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// See the module's head.
#[doc(hidden)]
#[derive(Clone, PartialEq, Debug)]
pub struct Resync {
    pub(crate) from: Region,
    pub(crate) writer: WriterId,
    /// The writer that it is for.
    to: WriterId,
    pub(crate) clock: Stamp,
    /// The sender has the changes of all regions up to here, so no cut is above it.
    pub(crate) has_all: Stamp,
    pub(crate) history: History,
    /// In the order of the sender's log.
    pub(crate) records: Vec<(OwnedAddress, Item)>,
    /// `None`: it is partial.
    pub(crate) full: Option<Keys>,
}

/// The sender's keyspace.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Keys {
    /// The items that have no record, and all expiry times.
    pub idle: Vec<(OwnedAddress, Item)>,
    pub evicted: BTreeMap<Vec<u8>, Evicted>,
    /// Evicted keys that it has asked for, and has not got whole.
    pub recalled: BTreeSet<Vec<u8>>,
}

impl Keys {
    /// Whether the key exists, and the sender does not have it.
    pub fn lacks(&self, key: &[u8]) -> bool {
        self.evicted.contains_key(key) || self.recalled.contains(key)
    }

    fn write<'a>(&'a self, out: &mut Out<'a>) {
        write_records(&self.idle, out);
        out.number(self.evicted.len() as u64);
        for (key, evicted) in &self.evicted {
            out.bytes(key);
            out.bytes(&evicted.encode());
        }
        for key in &self.recalled {
            out.bytes(key);
        }
    }

    fn read(input: &mut In<'_>) -> Result<Keys, Damaged> {
        let mut keys = Keys { idle: read_records(input)?, ..Keys::default() };
        for _ in 0..input.number::<u64>()? {
            keys.evicted.insert(input.bytes()?.to_vec(), Evicted::decode(input.bytes()?)?);
        }
        while !input.is_at_end() {
            keys.recalled.insert(input.bytes()?.to_vec());
        }
        Ok(keys)
    }
}

/// Why a resync was not merged. Nothing has changed.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ResyncRefusal {
    /// The slot has changed since it has named its positions, or waits for another region first. The sender is to ask for them again.
    Outdated,
    /// It is not known whether the sender's value of this key has a change of this slot in it. See [`RegionLedger::yield_to`].
    Undecided(Vec<u8>),
}

#[doc(hidden)]
impl RegionLedger {
    /// Whether [`RegionLedger::resync`] will read all keys of the slot.
    pub fn needs_full_resync(&self, members: &Members, theirs: &Positions) -> bool {
        let pending = theirs.standing.as_ref().and_then(|standing| standing.pending.as_ref());
        pending.is_some_and(|pending| pending.needs_keys_of(&self.history(members)))
    }

    /// For [`crate::Step::Resync`]. From now on the slot takes the batches of that writer alone, which must survive a failover before
    /// the resync leaves. `keys`: all of the slot, if it [`RegionLedger::needs_full_resync`].
    pub fn resync(
        &mut self,
        (values, keys): (&dyn Values, &[Vec<u8>]),
        members: &Members,
        to: Region,
        theirs: &Positions,
    ) -> Resync {
        let standing = theirs.standing.as_ref().expect("it has writers");
        let pending = standing.pending.as_ref().expect("its writer is pending");
        let mut history = self.history(members);
        let is_full = pending.needs_keys_of(&history);
        let shared = match history.lineages.of(to) {
            // The changes of a writer that was never confirmed may stand below the position.
            own if own.pending.is_some() => pending.history.cut,
            own => pending.history.lineages.of(to).reach_in(own).max(pending.history.cut),
        };
        // All records of such a key go along. One alone could meet an old retention of its time series, and be dropped.
        let due = self.all_records().filter(|(_, record)| !is_full && record.changes.of(to) > shared);
        let (due, mut records) = (BTreeSet::from_iter(due.map(|(address, _)| address.key)), Vec::new());
        for (address, record) in self.all_records().take_while(|_| is_full || !due.is_empty()) {
            if is_full {
                records.push((OwnedAddress::new(address), self.with_value(address, record, values)));
            } else if due.contains(address.key) {
                let item = self.state_of(address, Some(without_patches(record)), values);
                records.push((OwnedAddress::new(address), item));
            }
        }
        let mut accepting = history.lineages.of(to).clone();
        accepting.accept(pending.history.lineages.of(to));
        *history.lineages.entry(to) = accepting.clone();
        *self.writers_mut().lineage(to) = accepting;
        self.progress.withdraw_report(to);
        Resync {
            from: members.me,
            writer: self.progress.writer(),
            to: standing.writer,
            clock: self.progress.clock(),
            has_all: self.progress.has_all(members),
            records,
            full: is_full.then(|| self.keys(values, keys, members.me)),
            history,
        }
    }

    /// Merges a resync. After a full one the slot's other copies need all its pieces, and all its connections ask for the positions again.
    pub fn take_resync(
        &mut self,
        (values, keys): (&mut dyn Values, &[Vec<u8>]),
        members: &Members,
        resync: &Resync,
        now: WallMs,
    ) -> Result<Received, ResyncRefusal> {
        let is_wanted = self.is_pending() && resync.to == self.progress.writer();
        let Some(writers) = self.progress.writers.as_ref().filter(|_| is_wanted) else {
            return Err(ResyncRefusal::Outdated);
        };
        let (history, yields) = (self.history(members), writers.yields_to.contains(resync.from));
        let lacks_keys = writers.lacks_keys && !writers.fully_synced.contains(resync.from);
        let needs_keys = yields || lacks_keys || !history.covers(&resync.history);
        let is_covered = yields || resync.history.may_resync(&history);
        if !members.others.contains(resync.from) || !is_covered || needs_keys != resync.full.is_some() {
            return Err(ResyncRefusal::Outdated);
        }
        let is_in_doubt = !yields && (writers.lacks_keys || writers.fully_synced.is_empty());
        if let Some(full) = resync.full.as_ref().filter(|_| is_in_doubt)
            && self.puts_off(keys, members, (resync, full))
        {
            return Err(ResyncRefusal::Outdated);
        }
        if let Some(key) = self.undecided_counter(resync, values, members.me) {
            return Err(ResyncRefusal::Undecided(key));
        }
        let received = match resync.full {
            Some(_) => self.rebase((values, keys), members, (&history, resync), now)?,
            None => self.merge_partial(values, members.me, (&history, resync), now),
        };
        let theirs = resync.history.lineages.of(members.me);
        let writers = self.writers_mut();
        writers.synced = writers.synced.with(resync.from);
        writers.yields_to = writers.yields_to.without(resync.from);
        writers.lineage(members.me).follow(theirs);
        self.renew_writers(members);
        Ok(received)
    }
}

impl RegionLedger {
    /// Whether a full resync has to wait for other regions, because it lacks keys of which this slot has copies that may be old.
    /// Its sender has evicted them, or they have expired there and this slot has given them another time.
    fn puts_off(&mut self, keys: &[Vec<u8>], members: &Members, (resync, full): (&Resync, &Keys)) -> bool {
        let (lacked, from, others) =
            (|| keys.iter().filter(|key| full.lacks(key)), resync.from, members.others);
        if lacked().next().is_none() && !self.has_prolonged_any(resync, members.me) {
            return false;
        }
        let writers = self.writers_mut();
        writers.lacking = writers.lacking.with(from);
        writers.held = writers.regions_to_hold(others);
        if writers.held.contains(from) {
            return true;
        }
        // The merge would answer a recall with this slot's copy. So the others send their keys first.
        if !lacked()
            .any(|key| full.recalled.contains(key) && writers.may_get_newer(key, others.without(from)))
        {
            return false;
        }
        writers.put_off.insert(from, lacked().cloned().collect());
        if !writers.lacks_keys {
            (writers.lacks_keys, writers.synced) = (true, RegionSet::default());
        }
        true
    }

    /// Whether this slot has given another time to a key or an item that has expired at the sender of a resync, and is not back there.
    fn has_prolonged_any(&self, resync: &Resync, me: Region) -> bool {
        let records = || resync.records.iter().map(|(address, item)| (address.get(), item));
        let written =
            records().filter(|(address, item)| matches!(address.part, Part::Item(_)) && item.is_written);
        let written = BTreeSet::from_iter(written.map(|(address, _)| address.key));
        let is_own = |item: &Item| item.is_written && item.version.stamp.region() == me;
        records().any(|(address, item)| {
            let is_refused = matches!(address.part, Part::Clear(_)) && written.contains(address.key);
            item.is_removed_by_expiry()
                && !is_refused
                && (self.record(Address::expiry(address.key)).is_some_and(|time| is_own(&time))
                    || self.record(address).is_some_and(|own| is_own(&own) && own.version.is_retimed()))
        })
    }

    fn merge_partial(
        &mut self,
        values: &mut dyn Values,
        me: Region,
        (history, resync): (&History, &Resync),
        now: WallMs,
    ) -> Received {
        let (own, theirs) = (history.lineages.of(me), resync.history.lineages.of(me));
        let has_dropped = self.progress.writers.as_ref().is_some_and(|own| !own.fully_synced.is_empty());
        let is_known = |(address, item): &(OwnedAddress, Item)| {
            let change = item.changes.of(me);
            change == Stamp::default()
                || history.has_for_certain(&resync.history, change)
                    && self
                        .record(address.get())
                        .is_some_and(|own| own.changes.of(me) >= change && !has_dropped)
        };
        // The sender's position hides changes up to it, also if another resync has brought all that stands behind it.
        let position = theirs.until(theirs.confirmed);
        let is_above_position = self.progress.below_writer() >= position;
        if own.reach_in(theirs) == position && is_above_position && resync.records.iter().all(is_known) {
            return Received::default();
        }
        // As in a batch, a record counts only if it may bring something (R7).
        let news = resync
            .records
            .iter()
            .filter(|(_, item)| item.changes.of(me) > history.cut || self.lacks(me, item))
            .filter(|(address, item)| !self.has_had_removal(address.get(), item));
        let mut records = Vec::from_iter(news.map(|(address, item)| (address.get(), item)));
        self.progress.observe(resync.clock);
        self.lift_late_writes(history, resync, me);
        self.lift_late_counters(resync, me);
        let renewed = self.ranges_lost_by_yield(&records, (history, resync), me);
        records.retain(|(address, _)| !renewed.contains_key(address));
        records.extend(renewed.iter().map(|(address, range)| (*address, range)));
        let received = self.merge(values, me, &mut records, resync.history.cut, now);
        self.repeat_changes_of(RegionSet::default().with(me), me);
        Received { has_written: true, ..received }
    }

    /// The ranges of a resync that this slot may have given up, with new stamps. Below the cut they would count as forgotten ones, and
    /// only their sender would show them.
    fn ranges_lost_by_yield<'a>(
        &mut self,
        records: &[(Address<'a>, &Item)],
        (history, resync): (&History, &Resync),
        me: Region,
    ) -> BTreeMap<Address<'a>, Item> {
        let mut lost = Vec::new();
        for (address, item) in records.iter().take_while(|_| self.has_yielded()) {
            let stamp = item.version.stamp;
            let is_below_cut = matches!(address.part, Part::Range(_)) && stamp <= history.cut;
            if is_below_cut
                && self.record(*address).is_none()
                && !history.has_for_certain(&resync.history, stamp)
            {
                lost.push((stamp, *address, item.value.clone()));
            }
        }
        lost.sort();
        let mut renewed = BTreeMap::new();
        for (_, address, bytes) in lost {
            renewed.insert(address, Item::written(self.progress.next_stamp(me, WallMs(0)), bytes));
        }
        renewed
    }

    /// The records that other regions can use, in the order of the log.
    pub(crate) fn all_records(&self) -> impl Iterator<Item = (Address<'_>, Cow<'_, Item>)> {
        let settled = self.records.settled().map(|(address, item)| (address, Cow::Borrowed(item)));
        let all = settled.chain(self.records.after(0).flat_map(|entry| entry.records()));
        all.filter(|(address, _)| !is_local(*address))
    }

    /// A record as it is, with the value that the keyspace holds for it.
    fn with_value(&self, address: Address<'_>, record: Cow<'_, Item>, values: &dyn Values) -> Item {
        let mut item = record.into_owned();
        if let Part::Item(kind) = address.part
            && item.is_in_keyspace()
        {
            item.value = crate::values::value_of(values, address.key, kind, address.name);
        }
        item
    }

    fn keys(&self, values: &dyn Values, keys: &[Vec<u8>], me: Region) -> Keys {
        let mut idle = Vec::new();
        for key in keys {
            let Some(kind) = values.kind(key) else { continue };
            if let Some(at) = encode_expiry(values.expiry(key)) {
                idle.push((OwnedAddress::new(Address::expiry(key)), Item::settled(Some(at))));
            }
            for name in values.names(key) {
                let address = Address::item(key, kind, &name);
                if self.record(address).is_none() {
                    idle.push((OwnedAddress::new(address), Item::settled(values.get(key, &name))));
                }
            }
        }
        Keys { idle, evicted: self.evicted.to_map(), recalled: self.recalled_keys(me) }
    }

    /// Sends the records with changes of some regions to all regions again. A position from another writer may hide their stamps.
    pub(crate) fn repeat_changes_of(&mut self, regions: RegionSet, me: Region) {
        let cut = self.cut();
        let is_due = |item: &Item| {
            item.changes.iter().any(|(region, change)| regions.contains(region) && change > cut)
        };
        let due = self.all_records().filter(|(_, record)| is_due(record));
        let keys = BTreeSet::from_iter(due.map(|(address, _)| address.key.to_vec()));
        self.repeat_keys(&keys, me);
    }

    /// Makes the records of some keys changes of this region too.
    pub(crate) fn repeat_keys(&mut self, keys: &BTreeSet<Vec<u8>>, me: Region) {
        if keys.is_empty() {
            return;
        }
        let stamp = self.progress.next_stamp(me, WallMs(0));
        // All records of such a key go along, in their order. A region that has forgotten a clear would lose the items behind it.
        let moved = self.records.after(0).flat_map(|entry| entry.records());
        let moved = moved.filter(|(address, _)| keys.contains(address.key) && !is_local(*address));
        for address in Vec::from_iter(moved.map(|(address, _)| OwnedAddress::new(address))) {
            let address = address.get();
            self.change(address, |item| {
                if item.version != Version::default() || item.counter.is_some() {
                    item.repeat(stamp);
                    if item.may_be_late() {
                        item.write_if_made_of_ranges(me);
                    }
                }
            });
        }
    }
}

impl Resync {
    pub fn sender(&self) -> Region {
        self.from
    }
    pub fn is_full(&self) -> bool {
        self.full.is_some()
    }
    /// The sender's clock.
    pub fn newest(&self) -> Stamp {
        self.clock
    }
    /// The keys that exist, and that the sender has evicted.
    pub fn lacked_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.full.iter().flat_map(|full| full.evicted.keys().chain(&full.recalled)).map(Vec::as_slice)
    }
    /// Its records, and its items without one.
    pub fn sent(&self) -> [SentRecords<'_>; 2] {
        [SentRecords(&self.records), SentRecords(self.full.as_ref().map_or(&[], |full| &full.idle))]
    }

    /// Appends the resync, and a CRC32C of it.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let start = bytes.len();
        let mut out = Out::new(bytes);
        for number in [self.from.number().into(), self.writer.0, self.to.0] {
            out.number(number);
        }
        out.stamp(self.clock);
        out.stamp(self.has_all);
        self.history.write(&mut out);
        write_records(&self.records, &mut out);
        if let Some(keys) = &self.full {
            keys.write(&mut out);
        }
        out.checksum(start);
    }

    pub fn decode(bytes: &[u8]) -> Result<Resync, Damaged> {
        let mut input = In::new(without_checksum(bytes)?);
        let (from, writer, to) = (input.region()?, WriterId(input.number()?), WriterId(input.number()?));
        let (clock, has_all, history) = (input.stamp()?, input.stamp()?, History::read(&mut input)?);
        let records = read_records(&mut input)?;
        let full = if input.is_at_end() { None } else { Some(Keys::read(&mut input)?) };
        Ok(Resync { from, writer, to, clock, has_all, history, records, full })
    }
}

/// No batch holds such a record (R32).
fn is_local(address: Address<'_>) -> bool {
    address.part == Part::Item(crate::additions::ADDITIONS)
}

fn write_records<'a>(records: &'a [(OwnedAddress, Item)], out: &mut Out<'a>) {
    out.number(records.len() as u64);
    for (address, item) in records {
        out.record(address.get(), item);
    }
}

fn read_records(input: &mut In<'_>) -> Result<Vec<(OwnedAddress, Item)>, Damaged> {
    let mut records = Vec::new();
    for _ in 0..input.number::<u64>()? {
        let (address, item) = input.record()?;
        require(item.is_written == item.value.is_some() || address.part == Part::Expiry)?;
        records.push((OwnedAddress::new(address), item));
    }
    Ok(records)
}
