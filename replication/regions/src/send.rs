//! What one region sends another of a slot: the records that it lacks, and behind them how far that brings it.
//!
//! The receiver alone remembers positions. A new connection asks for them, so resuming, catching up after an hour and going on after a
//! failover are the same.

use crate::address::{Address, Part};
use crate::item::Item;
use crate::region::ByRegion;
use crate::{Kind, Members, Region, RegionLedger, RegionSet, Stamp, Values};

/// What a record counts in a batch beside its names and its value. Choice: about its size on a link.
const RECORD_BYTES: usize = 32;

/// How far a slot has the changes of each other region.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Positions {
    pub(crate) of: ByRegion<Stamp>,
    /// The last report of the region that asks.
    pub(crate) reported: (Stamp, RegionSet),
}

/// How far one connection has come with one slot. It holds only for the ledger that it was first used with.
#[derive(Clone, Debug)]
pub struct Cursor {
    /// What the receiver has once all batches so far have arrived.
    positions: ByRegion<Stamp>,
    /// The last place of the log that was looked at.
    place: u64,
    /// The regions whose changes are sent.
    origins: RegionSet,
    reported: (Stamp, RegionSet),
    link: u64,
    /// Batches since the last one with a report.
    parts: u32,
}

impl Cursor {
    /// For a new connection, whose receiver has named its positions. `link`: a number that no other connection has.
    pub fn new(positions: Positions, link: u64) -> Cursor {
        let Positions { of, reported } = positions;
        Cursor { positions: of, place: 0, origins: RegionSet::default(), reported, link, parts: 0 }
    }
}

/// Changes of one slot. The batches of a connection must be received in order, and without a gap.
#[derive(Clone, PartialEq, Debug)]
pub struct Batch {
    pub(crate) from: Region,
    pub(crate) records: Vec<(Address, Item)>,
    /// The sender's cut. It has forgotten which writes it has seen up to there.
    pub(crate) cut: Stamp,
    /// `None`: more records follow.
    pub(crate) report: Option<Report>,
    /// Its connection, and the batches without a report that have come by that just before it.
    pub(crate) link: u64,
    pub(crate) parts_before: u32,
}

/// An item in a batch, for who checks it.
pub struct SentItem<'a> {
    pub kind: Kind,
    pub name: &'a [u8],
    pub value: Option<&'a [u8]>,
    pub is_counter: bool,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Report {
    /// The positions that the receiver must have had before.
    pub bases: ByRegion<Stamp>,
    /// The receiver now has all changes of these regions up to here.
    pub positions: ByRegion<Stamp>,
    /// The sender has the changes of all regions up to here.
    pub has_all: Stamp,
    /// The sender has passed on all that it has of these lost regions.
    pub passed_on: RegionSet,
}

impl Batch {
    pub fn sender(&self) -> Region {
        self.from
    }
    /// The key of each record.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.records.iter().map(|(address, _)| &*address.key)
    }
    pub fn items(&self) -> impl Iterator<Item = SentItem<'_>> {
        self.records.iter().filter_map(|(address, item)| {
            let Part::Item(kind, name) = &address.part else { return None };
            Some(SentItem {
                kind: *kind,
                name,
                value: item.value.as_deref(),
                is_counter: item.counter.is_some(),
            })
        })
    }
    pub fn records(&self) -> usize {
        self.records.len()
    }
    /// Whether the slot had nothing more to send.
    pub fn is_last(&self) -> bool {
        self.report.is_some()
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
        Positions { of: self.progress.positions().clone(), reported: self.progress.report_of(sender) }
    }

    /// The next batch for a connection. It looks at records of about `bytes_max` bytes, and at one at least. `None`: there is no news.
    ///
    /// `detours`: regions that cannot reach the receiver, whose changes go along. Those of lost regions always do.
    pub fn next_batch(
        &self,
        values: &dyn Values,
        members: &Members,
        cursor: &mut Cursor,
        detours: RegionSet,
        bytes_max: usize,
    ) -> Option<Batch> {
        let origins = detours.union(members.lost).with(members.me);
        if !cursor.origins.contains_all(origins) {
            cursor.place = 0;
        }
        cursor.origins = origins;
        let (from, link, parts_before) = (members.me, cursor.link, cursor.parts);
        let mut batch =
            Batch { from, records: Vec::new(), cut: self.cut(), report: None, link, parts_before };
        let mut bytes = 0;
        for (place, address, item) in self.logged_after(cursor.place) {
            if bytes >= bytes_max.max(1) {
                cursor.parts += 1;
                return Some(batch);
            }
            cursor.place = place;
            bytes += RECORD_BYTES;
            let is_news = |(region, change)| origins.contains(region) && change > cursor.positions.of(region);
            if item.changes.iter().any(is_news) {
                let item = self.state(address, values);
                bytes += address.bytes() + item.value.as_ref().map_or(0, Vec::len);
                batch.records.push((address.clone(), item));
            }
        }
        cursor.place = self.log_end();
        let report = self.report(members, cursor);
        let said = (report.has_all, report.passed_on);
        let has_news =
            !batch.records.is_empty() || report.positions != ByRegion::default() || cursor.reported != said;
        cursor.positions.join(&report.positions);
        (cursor.reported, cursor.parts, batch.report) = (said, 0, Some(report));
        has_news.then_some(batch)
    }

    /// For a receiver that gets all records up to the end of the log (R4, R5).
    fn report(&self, members: &Members, cursor: &Cursor) -> Report {
        let (progress, mut bases, mut positions) = (&self.progress, ByRegion::default(), ByRegion::default());
        for region in cursor.origins.iter() {
            // Records of another region may be ahead of the position, and may have holes there (R8).
            let own = if region == members.me { progress.clock() } else { progress.positions().of(region) };
            bases.set(region, cursor.positions.of(region));
            if own > cursor.positions.of(region) {
                positions.set(region, own);
            }
        }
        Report { bases, positions, has_all: progress.has_all(members), passed_on: members.lost }
    }
}
