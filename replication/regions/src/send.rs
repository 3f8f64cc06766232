//! What one region sends another of a slot: the records that it lacks, and behind them how far that brings it.
//!
//! The receiver alone remembers positions. A new connection asks for them, so resuming, catching up after an hour and going on after a
//! failover are the same.

use crate::address::{Address, OwnedAddress, Part};
use crate::entry::{Entry, State};
use crate::item::Item;
use crate::lineage::{Lineages, WriterId};
use crate::region::ByRegion;
use crate::wire::Out;
use crate::writers::Standing;
use crate::{Bits, Kind, Members, Region, RegionLedger, RegionSet, Stamp, Values};
use std::borrow::Cow;

/// What an entry counts in a batch beside its bytes, also if it is passed over. Choice: about the time that so many bytes take.
const RECORD_BYTES: usize = 32;

/// How far a slot has the changes of each other region.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Positions {
    pub(crate) of: ByRegion<Stamp>,
    /// The last report of the region that asks.
    pub(crate) reported: (Stamp, RegionSet),
    /// `None`: the slot has no writers.
    pub(crate) standing: Option<Box<Standing>>,
}

/// How far one connection has come with one slot. It holds only for the ledger that it was first used with.
#[derive(Clone, PartialEq, Debug)]
pub struct Cursor {
    /// What the receiver has once all batches so far have arrived.
    pub(crate) positions: ByRegion<Stamp>,
    /// The last place of the log that was looked at.
    pub(crate) place: u64,
    /// The regions whose changes are sent.
    pub(crate) origins: RegionSet,
    pub(crate) reported: (Stamp, RegionSet),
    link: u64,
    /// Batches since the last one with a report.
    pub(crate) parts: u32,
    /// The receiver has the lineages with these confirmed writers.
    pub(crate) confirmed: ByRegion<WriterId>,
    /// And that of the pending writer here, as it was after the resyncs of these regions.
    synced: RegionSet,
    /// How far it has the changes of the sender, which may be above its position. The first batch takes it.
    received_until: Stamp,
}

impl Cursor {
    /// For a new connection, whose receiver has named its positions. `link`: a number that no other connection has.
    pub fn new(positions: Positions, link: u64) -> Cursor {
        let (Positions { of, reported, standing }, none) = (positions, RegionSet::default());
        let (confirmed, received_until) =
            standing.map(|own| (own.confirmed, own.accepted.1)).unwrap_or_default();
        Cursor {
            positions: of,
            place: 0,
            origins: none,
            reported,
            link,
            parts: 0,
            confirmed,
            synced: none,
            received_until,
        }
    }

    /// Whether an entry has a change that this connection is to bring.
    fn lacks(&self, entry: &Entry) -> bool {
        let is_news = |change: Stamp| {
            self.origins.contains(change.region()) && change > self.positions.of(change.region())
        };
        match &entry.state {
            State::Other(item) => item.changes.iter().any(|(_, change)| is_news(change)),
            state => state.only_change().is_some_and(is_news),
        }
    }
}

/// Changes of one slot. The batches of a connection must be received in order, and without a gap.
#[derive(Clone, PartialEq, Debug)]
pub struct Batch {
    pub(crate) from: Region,
    pub(crate) writer: WriterId,
    pub(crate) records: Vec<(OwnedAddress, Item)>,
    /// The sender's cut. It has forgotten which writes it has seen up to there.
    pub(crate) cut: Stamp,
    /// `None`: more records follow.
    pub(crate) report: Option<Report>,
    /// Its connection, and the batches without a report that have come by that just before it.
    pub(crate) link: u64,
    pub(crate) parts_before: u32,
}

/// A batch as bytes. One is used again and again, so that a batch takes no new memory.
#[derive(Default)]
pub struct WrittenBatch {
    bytes: Vec<u8>,
    records: Vec<u8>,
    /// The collections that it has items of, each once.
    kinds: Vec<Kind>,
    is_last: bool,
}

impl WrittenBatch {
    /// As [`Batch::encode`] writes them.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
    /// As [`Batch::is_last`].
    pub fn is_last(&self) -> bool {
        self.is_last
    }
    /// Whether it has an item of this kind of collection.
    pub fn has_items_of(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }
    /// Room for a last batch without items of collections.
    pub(crate) fn begin_last(&mut self) -> &mut Vec<u8> {
        self.is_last = true;
        self.kinds.clear();
        self.bytes.clear();
        &mut self.bytes
    }
}

/// An item in a batch, for who checks it.
pub struct SentItem<'a> {
    pub kind: Kind,
    pub name: &'a [u8],
    pub value: Option<&'a [u8]>,
    pub is_counter: bool,
}

/// Records of a batch or a resync, for who checks them.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct SentRecords<'a>(pub(crate) &'a [(OwnedAddress, Item)]);

impl<'a> SentRecords<'a> {
    pub fn keys(self) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().map(|(address, _)| address.get().key)
    }
    pub fn items(self) -> impl Iterator<Item = SentItem<'a>> {
        let unsent = self.0.iter().filter_map(|(address, item)| Some((address, &item.unsent.as_ref()?.item)));
        let commanded = self.0.iter().filter_map(|(address, item)| Some((address, &item.commanded()?.item)));
        let all = self.0.iter().map(|(address, item)| (address, item)).chain(unsent).chain(commanded);
        all.filter_map(|(address, item)| {
            let Address { part: Part::Item(kind), name, .. } = address.get() else { return None };
            Some(SentItem { kind, name, value: item.value.as_deref(), is_counter: item.counter.is_some() })
        })
    }
    pub fn ranges(self) -> impl Iterator<Item = (Kind, Bits)> {
        self.0.iter().filter_map(|(address, _)| {
            let Address { part: Part::Range(number), name, .. } = address.get() else { return None };
            Some((Kind::Whole(number), Bits::of_name(name)?))
        })
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Report {
    /// The positions that the receiver must have had before.
    pub bases: ByRegion<Stamp>,
    /// The receiver now has all changes of these regions up to here.
    pub positions: ByRegion<Stamp>,
    /// The sender has the changes of all regions up to here.
    pub has_all: Stamp,
    /// The sender has passed on all that it has of these lost or lapsed regions.
    pub passed_on: RegionSet,
    /// Those of the regions in `bases` that the receiver does not have yet.
    pub lineages: Lineages,
}

impl Batch {
    pub fn sender(&self) -> Region {
        self.from
    }
    /// The key of each record.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.sent().keys()
    }
    pub fn items(&self) -> impl Iterator<Item = SentItem<'_>> {
        self.sent().items()
    }
    /// The ranges that it overwrites, with the kinds of their values.
    pub fn ranges(&self) -> impl Iterator<Item = (Kind, Bits)> {
        self.sent().ranges()
    }
    #[doc(hidden)]
    pub fn sent(&self) -> SentRecords<'_> {
        SentRecords(&self.records)
    }
    pub fn records(&self) -> usize {
        self.records.len()
    }
    /// Whether the slot had nothing more to send.
    pub fn is_last(&self) -> bool {
        self.report.is_some()
    }
    /// Whether [`RegionLedger::hand_in`] has made it.
    pub(crate) fn is_handed_in(&self) -> bool {
        self.report.is_none() && self.link == 0
    }
    /// The greatest stamp in it. The caller may hold a batch back that comes from too far in the future.
    pub fn newest(&self) -> Stamp {
        let changes = self.records.iter().map(|(_, item)| item.changes.greatest());
        changes.chain(self.report.iter().map(|report| report.positions.greatest())).max().unwrap_or_default()
    }
}

impl RegionLedger {
    /// What a receiver tells a new connection of this region.
    pub fn positions(&self, sender: Region) -> Positions {
        let (of, reported) = (self.progress.positions().clone(), self.progress.report_of(sender));
        Positions { of, reported, standing: self.standing(sender) }
    }

    /// Shows `look` the keys that the next batch will read, of so many entries at most. For who asks the CPU for their memory.
    pub fn keys_ahead(&self, cursor: &Cursor, entries_max: usize, look: &mut dyn FnMut(&[u8])) {
        let entries = self.records.after(cursor.place).take(entries_max);
        entries.filter(|entry| cursor.lacks(entry)).for_each(|entry| look(entry.address.get().key));
    }

    /// As [`RegionLedger::write_batch`], decoded.
    pub fn next_batch(
        &self,
        values: &dyn Values,
        members: &Members,
        cursor: &mut Cursor,
        detours: RegionSet,
        bytes_max: usize,
    ) -> Option<Batch> {
        let mut batch = WrittenBatch::default();
        self.write_batch(values, members, cursor, detours, bytes_max, &mut batch)
            .then(|| Batch::decode(batch.bytes()).expect("it was written here"))
    }

    /// Writes the next batch for a connection. It looks at records of about `bytes_max` bytes, and at one at least. False: there is no news.
    ///
    /// `detours`: regions that cannot reach the receiver, whose changes go along. Those of lost and lapsed regions always do.
    pub fn write_batch(
        &self,
        values: &dyn Values,
        members: &Members,
        cursor: &mut Cursor,
        detours: RegionSet,
        bytes_max: usize,
        into: &mut WrittenBatch,
    ) -> bool {
        // Changes of a writer that may never be confirmed would reach a region that has no reason to send them on.
        let detours = if detours.is_empty() { detours } else { detours.without_all(self.pending_regions()) };
        let origins = detours.union(members.lost).union(self.lapsed()).with(members.me);
        if !cursor.origins.contains_all(origins) {
            cursor.place = 0;
        }
        cursor.origins = origins;
        if cursor.received_until > Stamp::default() {
            cursor.positions.raise(members.me, std::mem::take(&mut cursor.received_until));
        }
        let (from, writer, link, parts_before) =
            (members.me, self.progress.writer(), cursor.link, cursor.parts);
        let mut batch =
            Batch { from, writer, records: Vec::new(), cut: self.cut(), report: None, link, parts_before };
        let WrittenBatch { bytes, records, kinds, is_last } = into;
        records.clear();
        kinds.clear();
        let (mut out, mut count, mut looked_at) = (Out::new(records), 0, 0);
        *is_last = true;
        let has_third = members.others.iter().nth(1).is_some() && self.has_writers();
        let (mut previous, mut timed_key): (Option<&Entry>, _) = (None, None);
        for entry in self.records.after(cursor.place) {
            let is_full = out.len() + looked_at * RECORD_BYTES >= bytes_max.max(1);
            if is_full && !previous.is_some_and(|value| is_expiry_of(entry, value)) {
                *is_last = false;
                break;
            }
            previous = Some(entry);
            (cursor.place, looked_at) = (entry.place, looked_at + 1);
            if cursor.lacks(entry) {
                count += self.write_entry(entry, values, &mut out);
                let key = entry.address.get().key;
                let has_time =
                    matches!(entry.state, State::Replaced(..)) || entry.address.get().part == Part::Expiry;
                if has_third && !has_time && timed_key != Some(key) {
                    timed_key = Some(key);
                    count += self.write_expiry_of_others(entry.address.get(), origins, &mut out);
                }
                if has_third && self.records.has_ranges() {
                    count += self.write_ranges_of_others(entry.address.get(), origins, &mut out);
                }
                if let Part::Item(kind @ Kind::Collection(_)) = entry.address.get().part
                    && !kinds.contains(&kind)
                {
                    kinds.push(kind);
                }
            }
        }
        if *is_last {
            cursor.place = self.log_end();
            let report = self.report(members, cursor);
            let said = (report.has_all, report.passed_on);
            let has_news = count > 0
                || report.positions.iter().next().is_some()
                || cursor.reported != said
                || !report.lineages.is_empty();
            cursor.positions.join(&report.positions);
            (cursor.reported, cursor.parts, batch.report) = (said, 0, Some(report));
            if !has_news {
                return false;
            }
        } else {
            cursor.parts += 1;
        }
        bytes.clear();
        batch.encode_with(count, records, bytes);
        true
    }

    /// Writes the records of a key's expiry time and of its expiry, if a region has changed them whose changes do not go along. Without
    /// them the receiver could take a new key for an old one (R39). Returns the number of records.
    fn write_expiry_of_others<'a>(&self, item: Address<'a>, origins: RegionSet, out: &mut Out<'a>) -> usize {
        let clear = match item.part {
            Part::Item(kind @ Kind::Collection(_)) => Some(Address::clear(item.key, kind)),
            _ => None,
        };
        let mut count = 0;
        for address in clear.into_iter().chain([Address::expiry(item.key)]) {
            if let Some(record) = self.record(address)
                && (address.part == Part::Expiry || record.is_removed_by_expiry())
                && record.changes.iter().any(|(region, _)| !origins.contains(region))
            {
                out.record(address, &record);
                count += 1;
            }
        }
        count
    }

    /// Writes the records of an entry with their values. Returns their number.
    fn write_entry<'a>(&self, entry: &'a Entry, values: &dyn Values, out: &mut Out<'a>) -> usize {
        let (address, start) = (entry.address.get(), out.len());
        if let (State::Replaced(stamp, expiry), Part::Item(kind)) = (&entry.state, address.part) {
            values.read_whole(address.key, kind, &mut |value| {
                out.replaced(address, *stamp, value, expiry.at_ms())
            });
            if out.len() > start {
                return entry.len();
            }
        }
        for (address, record) in entry.records() {
            out.record(address, &self.state_of(address, Some(without_patches(record)), values));
        }
        entry.len()
    }

    /// For a receiver that gets all records up to the end of the log (R4, R5).
    fn report(&self, members: &Members, cursor: &mut Cursor) -> Report {
        let (progress, mut bases, mut positions) = (&self.progress, ByRegion::default(), ByRegion::default());
        let (mut lineages, is_pending) = (Lineages::default(), progress.is_pending());
        for region in cursor.origins.iter().filter(|region| !is_pending || *region == members.me) {
            // Records of another region may be ahead of the position, and may have holes there (R8).
            let own = if region == members.me { progress.clock() } else { progress.positions().of(region) };
            bases.set(region, cursor.positions.of(region));
            if own > cursor.positions.of(region) {
                positions.set(region, own);
            }
            let is_told =
                region == members.me && !is_pending && cursor.confirmed.of(region) == progress.writer();
            if let Some(writers) = progress.writers.as_ref().filter(|_| !is_told) {
                let confirmed = writers.lineages.of(region).confirmed;
                if cursor.confirmed.of(region) != confirmed && !is_pending
                    || is_pending && cursor.synced != writers.synced
                {
                    *lineages.entry(region) = self.lineage_now(region);
                    cursor.confirmed.set(region, confirmed);
                    cursor.synced = writers.synced;
                }
            }
        }
        let (has_all, passed_on) = match is_pending {
            true => cursor.reported,
            false => (progress.has_all(members), members.lost.union(self.lapsed())),
        };
        Report { bases, positions, has_all, passed_on, lineages }
    }
}

/// What ranges have made of a removed string is no write (R22).
pub(crate) fn without_patches(mut record: Cow<'_, Item>) -> Cow<'_, Item> {
    if record.version.is_removed() && record.is_written {
        let removal = record.to_mut();
        (removal.value, removal.is_written) = (None, false);
    }
    record
}

/// A value and the expiry time behind it go in one batch. If their region were lost in between, the value would take an old time.
fn is_expiry_of(entry: &Entry, value: &Entry) -> bool {
    let (own, value) = (entry.address.get(), value.address.get());
    own.part == Part::Expiry && own.key == value.key && matches!(value.part, Part::Item(Kind::Whole(_)))
}
