//! The bytes of batches, positions and ledgers: sequences of CBOR items (RFC 8949).
//!
//! Invariant: the layout is frozen with [`WIRE_VERSION`], since ledgers stand in files. A test holds its bytes.
//! Invariant: whatever is decoded can be merged without a panic, and no length that the bytes claim reserves memory.

use crate::address::{Address, OwnedAddress, Part};
use crate::commanded::{Commanded, Expiries, Times};
use crate::expired::Unsent;
use crate::former::Former;
use crate::item::{Counter, Item, Version};
use crate::lineage::{Lineages, WriterId};
use crate::ranges::is_range;
use crate::region::ByRegion;
use crate::removed_ranges::SeenRanges;
use crate::send::Report;
use crate::totals::{Total, Totals};
use crate::writers::Standing;
use crate::{Amount, Batch, Kind, Positions, Region, RegionSet, Stamp};
use minicbor::{Decoder, Encoder};

/// Of everything that regions exchange and store.
pub const WIRE_VERSION: u8 = 1;

/// Bytes are not what they should be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Damaged;

impl From<minicbor::decode::Error> for Damaged {
    fn from(_: minicbor::decode::Error) -> Damaged {
        Damaged
    }
}

pub(crate) fn require(holds: bool) -> Result<(), Damaged> {
    holds.then_some(()).ok_or(Damaged)
}

/// What stands before a CRC32C of it.
pub(crate) fn without_checksum(bytes: &[u8]) -> Result<&[u8], Damaged> {
    let (bytes, checksum) = bytes.split_last_chunk().ok_or(Damaged)?;
    require(crc32c::crc32c(bytes) == u32::from_le_bytes(*checksum)).map(|()| bytes)
}

impl Batch {
    /// Appends the batch, and a CRC32C of it.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut records = Vec::new();
        let mut out = Out::new(&mut records);
        self.records.iter().for_each(|(address, item)| out.record(address.get(), item));
        self.encode_with(self.records.len(), &records, bytes);
    }

    /// The same with other records than its own, which are encoded already.
    pub(crate) fn encode_with(&self, count: usize, records: &[u8], bytes: &mut Vec<u8>) {
        let start = bytes.len();
        let mut out = Out::new(bytes);
        let link = if self.parts_before > 0 || !self.is_last() { self.link } else { 0 };
        out.head(&Head {
            from: self.from,
            writer: self.writer,
            cut: self.cut,
            parts_before: self.parts_before,
            link,
            records: count,
        });
        out.buffer.extend_from_slice(records);
        if let Some(report) = &self.report {
            out.stamps(&report.bases);
            out.stamps(&report.positions);
            out.stamp(report.has_all);
            out.number(report.passed_on.to_bits());
            if !report.lineages.is_empty() {
                report.lineages.write(&mut out);
            }
        }
        out.checksum(start);
    }

    /// The key of the first record of an encoded batch, for who asks the CPU for its memory. Nothing is checked.
    pub fn first_key(bytes: &[u8]) -> Option<&[u8]> {
        let mut input = In::new(bytes);
        let count = (0..5).try_fold(0, |_, _| input.number::<u64>()).ok()?;
        input.bytes().ok().filter(|_| count > 0)
    }

    pub fn decode(bytes: &[u8]) -> Result<Batch, Damaged> {
        /// There is room for so many at once.
        const USUAL_RECORDS: usize = 16;
        let mut input = In::new(without_checksum(bytes)?);
        let (sender, cut, parts_before, link) =
            (input.number::<u64>()?, input.stamp()?, input.number()?, input.number()?);
        let from = Region::new((sender % REGIONS) as u8).ok_or(Damaged)?;
        let writer = WriterId((sender / REGIONS).try_into().map_err(|_| Damaged)?);
        let count: usize = input.number()?;
        let records = Vec::with_capacity(count.min(USUAL_RECORDS));
        let mut batch = Batch { from, writer, records, cut, report: None, link, parts_before };
        for _ in 0..count {
            let (address, item) = input.record()?;
            require(item.is_written == item.value.is_some() || address.part == Part::Expiry)?;
            require(!(item.is_written && item.version.is_removed()))?;
            batch.records.push((OwnedAddress::new(address), item));
        }
        if !input.is_at_end() {
            let (bases, positions, has_all) = (input.stamps()?, input.stamps()?, input.stamp()?);
            let passed_on = input.regions()?;
            let has_lineages = !input.is_at_end() && writer != WriterId::default();
            let lineages = has_lineages.then(|| Lineages::read(&mut input)).transpose()?.unwrap_or_default();
            batch.report = Some(Report { bases, positions, has_all, passed_on, lineages });
        }
        require(input.is_at_end()).map(|()| batch)
    }
}

impl Positions {
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut out = Out::new(bytes);
        out.stamps(&self.of);
        out.stamp(self.reported.0);
        out.number(self.reported.1.to_bits());
        if let Some(standing) = &self.standing {
            standing.write(&mut out);
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<Positions, Damaged> {
        let mut input = In::new(bytes);
        let (of, reported) = (input.stamps()?, (input.stamp()?, input.regions()?));
        let standing = (!input.is_at_end()).then(|| Standing::read(&mut input).map(Box::new)).transpose()?;
        let positions = Positions { of, reported, standing };
        require(input.is_at_end()).map(|()| positions)
    }
}

/// Which fields of an item follow.
mod has {
    pub const WRITTEN: u8 = 1 << 0;
    pub const VALUE: u8 = 1 << 1;
    /// Without it the only change is the write.
    pub const CHANGES: u8 = 1 << 2;
    pub const TURNS: u8 = 1 << 3;
    pub const REVIVER: u8 = 1 << 4;
    pub const EXPIRED: u8 = 1 << 5;
    pub const COUNTER: u8 = 1 << 6;
    /// It has an origin, and the totals of its counter name their writers.
    pub const WRITERS: u8 = 1 << 7;

    // In a second number, which stands behind the origin.
    pub const EDITED: u8 = 1 << 0;
    pub const BORN: u8 = 1 << 1;
    pub const UNSENT: u8 = 1 << 2;
    pub const FLOORS: u8 = 1 << 3;
    pub const SEEN_RANGES: u8 = 1 << 4;
    pub const COMMANDED: u8 = 1 << 5;
    pub const KEPT_TIME: u8 = 1 << 6;
    pub const KEPT_VALUE: u8 = 1 << 7;
}

/// One number has a batch's region and writer. A release without writers knows no such region, and refuses the batch.
const REGIONS: u64 = Region::COUNT as u64;

// What a record is about, in the lowest two bits of a number. The number of the kind stands above them.
const EXPIRY: u16 = 0;
const WHOLE: u16 = 1;
const ITEM: u16 = 2;
const CLEAR: u16 = 3;
/// In the number of an item's kind: it is a range of a whole value. A release without ranges knows no such kind, and refuses the batch.
const RANGE: u8 = 1 << 7;

// The first bytes of the commonest CBOR items. These are written and read here, since the library's functions are not inlined.
/// Up to here a number is its own byte, and a length is added to [`BYTES`].
const SMALL_MAX: u8 = 23;
const NUMBER_64: u8 = 0x1b;
const BYTES: u8 = 0x40;
const BYTES_8: u8 = 0x58;
const NULL: u8 = 0xf6;

/// What stands before the records of a batch.
pub(crate) struct Head {
    pub from: Region,
    pub writer: WriterId,
    pub cut: Stamp,
    pub parts_before: u32,
    pub link: u64,
    pub records: usize,
}

pub(crate) struct Out<'a> {
    buffer: &'a mut Vec<u8>,
    /// The last key that was written. The same key is not written again.
    key: Option<&'a [u8]>,
}

impl<'a> Out<'a> {
    pub fn new(buffer: &'a mut Vec<u8>) -> Out<'a> {
        Out { buffer, key: None }
    }
    pub fn len(&self) -> usize {
        self.buffer.len()
    }
    #[inline(always)]
    pub fn number(&mut self, number: impl Into<u64>) {
        match number.into() {
            small if small <= SMALL_MAX.into() => self.buffer.push(small as u8),
            large if large > u32::MAX.into() => {
                let mut item = [NUMBER_64; 9];
                item[1..].copy_from_slice(&large.to_be_bytes());
                self.buffer.extend_from_slice(&item);
            }
            other => self.other_number(other),
        }
    }
    #[inline(never)]
    fn other_number(&mut self, number: u64) {
        Encoder::new(&mut *self.buffer).u64(number).expect("memory takes all");
    }
    #[inline(always)]
    pub fn bytes(&mut self, bytes: &[u8]) {
        match u8::try_from(bytes.len()) {
            Ok(len @ ..=SMALL_MAX) => self.buffer.push(BYTES + len),
            Ok(len) => self.buffer.extend_from_slice(&[BYTES_8, len]),
            Err(_) => return self.long_bytes(bytes),
        }
        self.buffer.extend_from_slice(bytes);
    }
    #[inline(never)]
    fn long_bytes(&mut self, bytes: &[u8]) {
        Encoder::new(&mut *self.buffer).bytes(bytes).expect("memory takes all");
    }
    #[inline(always)]
    pub fn stamp(&mut self, stamp: Stamp) {
        self.number(stamp.to_bits());
    }
    pub fn each_region<T: Copy>(&mut self, all: &ByRegion<T>, write: impl Fn(&mut Self, T)) {
        self.number(all.iter().map(|(region, _)| region).collect::<RegionSet>().to_bits());
        all.iter().for_each(|(_, value)| write(self, value));
    }
    pub fn stamps(&mut self, stamps: &ByRegion<Stamp>) {
        self.each_region(stamps, Out::stamp);
    }
    #[inline(always)]
    pub fn key(&mut self, key: &'a [u8]) {
        match self.key.replace(key) == Some(key) {
            true => self.buffer.push(NULL),
            false => self.bytes(key),
        }
    }

    #[inline(always)]
    pub fn head(&mut self, head: &Head) {
        self.number(u64::from(head.from.number()) + REGIONS * u64::from(head.writer.0));
        self.stamp(head.cut);
        self.number(head.parts_before);
        self.number(head.link);
        self.number(head.records as u64);
    }
    /// The report of a region that sends its own changes alone, and has lost no other.
    #[inline(always)]
    pub fn own_report(&mut self, me: Region, base: Stamp, position: Stamp, has_all: Stamp) {
        for stamp in [base, position] {
            self.number(RegionSet::default().with(me).to_bits());
            self.stamp(stamp);
        }
        self.stamp(has_all);
        self.number(RegionSet::default().to_bits());
    }
    /// Ends a batch that begins at `start`.
    #[inline(always)]
    pub fn checksum(&mut self, start: usize) {
        let checksum = crc32c::crc32c(&self.buffer[start..]);
        self.buffer.extend_from_slice(&checksum.to_le_bytes());
    }

    pub fn record(&mut self, address: Address<'a>, item: &Item) {
        self.address(address);
        self.item(item);
    }
    /// The same with the key of the record before.
    pub fn record_of_last_key(&mut self, address: Address<'_>, item: &Item) {
        debug_assert_eq!(self.key, Some(address.key));
        self.buffer.push(NULL);
        self.part_of(address);
        self.item(item);
    }
    /// The two records of a SET: that of a whole value, and that of the key's expiry time.
    #[inline(always)]
    pub fn replaced(&mut self, address: Address<'a>, stamp: Stamp, value: &[u8], at_ms: Option<i64>) {
        self.address(address);
        self.written(stamp, Some(value));
        self.expiry_of_last_key(stamp, at_ms);
    }
    /// The record of an expiry time that a write has set.
    #[inline(always)]
    pub fn expiry_of_last_key(&mut self, stamp: Stamp, at_ms: Option<i64>) {
        self.buffer.push(NULL);
        self.number(EXPIRY);
        self.written(stamp, at_ms.map(i64::to_le_bytes).as_ref().map(|at| &at[..]));
    }
    /// What follows the address in the record of an [`Item::written`].
    #[inline(always)]
    pub fn written(&mut self, stamp: Stamp, value: Option<&[u8]>) {
        self.number(if value.is_some() { has::WRITTEN | has::VALUE } else { has::WRITTEN });
        self.stamp(stamp);
        if let Some(value) = value {
            self.bytes(value);
        }
    }

    #[inline(always)]
    pub fn address(&mut self, address: Address<'a>) {
        self.key(address.key);
        self.part_of(address);
    }
    #[inline(always)]
    fn part_of(&mut self, address: Address<'_>) {
        let (part, number) = match address.part {
            Part::Expiry => (EXPIRY, 0),
            Part::Clear(Kind::Whole(number) | Kind::Collection(number)) => (CLEAR, number),
            Part::Item(Kind::Whole(number)) => (WHOLE, number),
            Part::Item(Kind::Collection(number)) => (ITEM, number),
            Part::Range(number) => (ITEM, number | RANGE),
        };
        self.number(u16::from(number) << 2 | part);
        if part == ITEM {
            self.bytes(address.name);
        }
    }

    fn item(&mut self, item: &Item) {
        let Version { stamp, turns, reviver } = item.version;
        let has_changes = item.changes.only() != Some(stamp);
        let more = bits_of([
            (has::EDITED, item.edited.is_some()),
            (has::BORN, item.born != Stamp::default()),
            (has::UNSENT, item.unsent.is_some()),
            (has::FLOORS, item.floors().is_some()),
            (has::SEEN_RANGES, item.seen_ranges.is_some()),
            (has::COMMANDED, item.commanded().is_some()),
            (has::KEPT_TIME, item.kept_time != Stamp::default()),
            (has::KEPT_VALUE, item.kept_value != Stamp::default()),
        ]);
        let has_writers = item.origin != Stamp::default() || more != 0 || item.has_writers();
        let fields = [
            (has::WRITTEN, item.is_written),
            (has::VALUE, item.value.is_some()),
            (has::CHANGES, has_changes),
            (has::TURNS, turns > 0),
            (has::REVIVER, reviver.is_some()),
            (has::EXPIRED, item.expired.is_some()),
            (has::COUNTER, item.counter.is_some()),
            (has::WRITERS, has_writers),
        ];
        self.number(bits_of(fields));
        self.stamp(stamp);
        item.value.iter().for_each(|value| self.bytes(value));
        if has_changes {
            self.stamps(&item.changes);
        }
        if turns > 0 {
            self.number(turns);
        }
        reviver.into_iter().for_each(|region| self.number(region.number()));
        item.expired.into_iter().for_each(|stamp| self.stamp(stamp));
        if let Some(counter) = &item.counter {
            self.totals(&counter.totals, has_writers);
            self.totals(&counter.seen, has_writers);
        }
        if has_writers {
            self.stamp(item.origin);
            self.number(more);
            if let Some(edited) = item.edited {
                self.stamp(edited);
            }
            for stamp in [item.born, item.kept_time, item.kept_value] {
                if stamp != Stamp::default() {
                    self.stamp(stamp);
                }
            }
            if let Some(unsent) = &item.unsent {
                self.stamp(unsent.at);
                self.stamp(unsent.last);
                self.number(unsent.key_time.is_some());
                if let Some(key_time) = unsent.key_time {
                    self.stamp(key_time);
                }
                self.item(&unsent.item);
            }
            if let Some(floors) = item.floors() {
                self.totals(floors, true);
            }
            if let Some(seen) = &item.seen_ranges {
                self.stamps(&seen.by_write);
                self.stamps(&seen.by_any);
            }
            if let Some(Commanded { item, expiries }) = item.commanded() {
                let Expiries { made, refused, of_key, of_item, first, last, former } = expiries;
                self.stamps(made);
                self.stamps(refused);
                for times in [of_key, of_item] {
                    self.number(times.is_some());
                    if let Some(Times { known, due }) = times {
                        self.stamp(*known);
                        self.stamp(*due);
                    }
                }
                for stamp in [first, last, &former.stamp, &former.version.stamp] {
                    self.stamp(*stamp);
                }
                self.number(former.version.turns);
                self.totals(&former.totals, true);
                self.item(item);
            }
        }
    }

    fn totals(&mut self, totals: &Totals, has_writers: bool) {
        match has_writers {
            true => self.number(totals.iter().count() as u64),
            false => self.number(totals.iter().map(|(region, _)| region).collect::<RegionSet>().to_bits()),
        }
        for (region, total) in totals.iter() {
            if has_writers {
                self.number(region.number());
                self.number(total.writer.0);
            }
            self.stamp(total.first);
            self.stamp(total.last);
            self.bytes(&total.sum.whole.to_le_bytes());
            self.number(total.sum.float.to_bits());
        }
    }
}

fn bits_of<const N: usize>(fields: [(u8, bool); N]) -> u8 {
    fields.iter().filter(|(_, is_there)| *is_there).map(|(bit, _)| bit).sum()
}

#[derive(Clone)]
pub(crate) struct In<'a> {
    rest: &'a [u8],
    key: Option<&'a [u8]>,
}

impl<'a> In<'a> {
    pub fn new(bytes: &'a [u8]) -> In<'a> {
        In { rest: bytes, key: None }
    }
    pub fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }
    #[inline(always)]
    pub fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Damaged> {
        let (number, rest) = match self.rest {
            [small @ ..=SMALL_MAX, rest @ ..] => (u64::from(*small), rest),
            [NUMBER_64, rest @ ..] => rest
                .split_first_chunk()
                .map(|(large, rest)| (u64::from_be_bytes(*large), rest))
                .ok_or(Damaged)?,
            other => split_item(other, Decoder::u64)?,
        };
        self.rest = rest;
        number.try_into().map_err(|_| Damaged)
    }
    #[inline(always)]
    pub fn bytes(&mut self) -> Result<&'a [u8], Damaged> {
        let (bytes, rest) = match self.rest {
            [first @ BYTES..BYTES_8, rest @ ..] => {
                rest.split_at_checked((first - BYTES).into()).ok_or(Damaged)?
            }
            [BYTES_8, len, rest @ ..] => rest.split_at_checked((*len).into()).ok_or(Damaged)?,
            other => split_item(other, Decoder::bytes)?,
        };
        self.rest = rest;
        Ok(bytes)
    }
    #[inline(always)]
    pub fn stamp(&mut self) -> Result<Stamp, Damaged> {
        Some(Stamp::from_bits(self.number()?)).filter(|stamp| stamp.has_room()).ok_or(Damaged)
    }
    pub fn flag(&mut self) -> Result<bool, Damaged> {
        let number: u8 = self.number()?;
        require(number <= 1).map(|()| number == 1)
    }
    pub fn region(&mut self) -> Result<Region, Damaged> {
        Region::new(self.number()?).ok_or(Damaged)
    }
    pub fn regions(&mut self) -> Result<RegionSet, Damaged> {
        self.number().map(RegionSet::from_bits)
    }
    pub fn each_region<T: Copy>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, Damaged>,
    ) -> Result<ByRegion<T>, Damaged> {
        let mut all = ByRegion::default();
        for region in self.regions()?.iter() {
            all.set(region, read(self)?);
        }
        Ok(all)
    }
    pub fn stamps(&mut self) -> Result<ByRegion<Stamp>, Damaged> {
        self.each_region(In::stamp)
    }
    pub fn key(&mut self) -> Result<&'a [u8], Damaged> {
        match self.rest {
            [NULL, rest @ ..] => self.rest = rest,
            _ => self.key = Some(self.bytes()?),
        }
        self.key.ok_or(Damaged)
    }

    #[inline(always)] // or its result is copied twice
    pub fn record(&mut self) -> Result<(Address<'a>, Item), Damaged> {
        let (key, about) = (self.key()?, self.number::<u16>()?);
        let number = u8::try_from(about >> 2).map_err(|_| Damaged)?;
        let address = match about & 3 {
            WHOLE => Address::item(key, Kind::Whole(number), b""),
            ITEM if number & RANGE != 0 => {
                Address { key, part: Part::Range(number & !RANGE), name: self.bytes()? }
            }
            ITEM => Address::item(key, Kind::Collection(number), self.bytes()?),
            CLEAR => Address::clear(key, Kind::Collection(number)),
            _ => Address::expiry(key),
        };
        let item = self.item(matches!(address.part, Part::Item(_)))?;
        require(match address.part {
            Part::Item(Kind::Whole(_)) => true,
            Part::Item(Kind::Collection(_)) => !(item.is_written && item.version.is_removed()),
            Part::Range(_) => is_range(address.name, &item),
            Part::Clear(_) => item.version.is_removed() && !item.is_written && item.counter.is_none(),
            Part::Expiry => item.counter.is_none() && item.value.as_ref().is_none_or(|at| at.len() == 8),
        })?;
        Ok((address, item))
    }

    #[inline(always)]
    fn item(&mut self, is_outer: bool) -> Result<Item, Damaged> {
        let (fields, stamp) = (self.number::<u8>()?, self.stamp()?);
        let has = |field: u8| fields & field != 0;
        let mut item =
            Item { is_written: has(has::WRITTEN), version: Version::written(stamp), ..Item::default() };
        item.value = has(has::VALUE).then(|| self.bytes()).transpose()?.map(<[u8]>::to_vec);
        match has(has::CHANGES) {
            true => item.changes = self.stamps()?,
            false => item.changes.set(stamp.region(), stamp),
        }
        require(item.changes.iter().all(|(region, change)| change.region() == region))?;
        item.version.turns = if has(has::TURNS) { self.number()? } else { 0 };
        item.version.reviver = has(has::REVIVER).then(|| self.region()).transpose()?;
        item.expired = has(has::EXPIRED).then(|| self.stamp()).transpose()?;
        if has(has::COUNTER) {
            let (totals, seen) = (self.totals(has(has::WRITERS))?, self.totals(has(has::WRITERS))?);
            item.counter = Some(Box::new(Counter { totals, seen, ..Counter::default() }));
        }
        if has(has::WRITERS) {
            item.origin = self.stamp()?;
            let more = self.number::<u8>()?;
            require(is_outer || more & (has::UNSENT | has::COMMANDED) == 0)?;
            item.edited = (more & has::EDITED != 0).then(|| self.stamp()).transpose()?;
            if more & has::BORN != 0 {
                item.born = self.stamp()?;
            }
            if more & has::KEPT_TIME != 0 {
                item.kept_time = self.stamp()?;
            }
            if more & has::KEPT_VALUE != 0 {
                item.kept_value = self.stamp()?;
            }
            item.unsent = (more & has::UNSENT != 0).then(|| self.unsent()).transpose()?;
            if more & has::FLOORS != 0 {
                item.counter.as_mut().ok_or(Damaged)?.floors = Some(Box::new(self.totals(true)?));
            }
            if more & has::SEEN_RANGES != 0 {
                item.seen_ranges =
                    Some(Box::new(SeenRanges { by_write: self.stamps()?, by_any: self.stamps()? }));
            }
            if more & has::COMMANDED != 0 {
                item.counter.as_mut().ok_or(Damaged)?.commanded = Some(self.commanded()?);
            }
        }
        Ok(item)
    }

    /// A state within a record. No keyspace has its value.
    fn kept_item(&mut self) -> Result<Item, Damaged> {
        let item = self.item(false)?;
        require(item.is_written == item.value.is_some() && !(item.is_written && item.version.is_removed()))?;
        Ok(item)
    }

    #[inline(never)]
    fn commanded(&mut self) -> Result<Box<Commanded>, Damaged> {
        let (made, refused) = (self.stamps()?, self.stamps()?);
        let (of_key, of_item, first, last) = (self.times()?, self.times()?, self.stamp()?, self.stamp()?);
        let (stamp, mut version) = (self.stamp()?, Version::written(self.stamp()?));
        version.turns = self.number()?;
        let former = Former { version, totals: self.totals(true)?, stamp };
        let item = self.kept_item()?;
        Ok(Box::new(Commanded {
            item,
            expiries: Expiries { made, refused, of_key, of_item, first, last, former },
        }))
    }
    fn times(&mut self) -> Result<Option<Times>, Damaged> {
        self.flag()?.then(|| Ok(Times { known: self.stamp()?, due: self.stamp()? })).transpose()
    }

    #[inline(never)]
    fn unsent(&mut self) -> Result<Box<Unsent>, Damaged> {
        let (at, last, key_time) =
            (self.stamp()?, self.stamp()?, self.flag()?.then(|| self.stamp()).transpose()?);
        let item = self.kept_item()?;
        Ok(Box::new(Unsent { at, key_time, last, item }))
    }

    fn totals(&mut self, has_writers: bool) -> Result<Totals, Damaged> {
        let mut totals = Totals::default();
        if has_writers {
            for _ in 0..self.number::<u16>()? {
                let (region, writer) = (self.region()?, WriterId(self.number()?));
                totals.set(region, self.total(writer)?);
            }
        } else {
            for region in self.regions()?.iter() {
                totals.set(region, self.total(WriterId::default())?);
            }
        }
        Ok(totals)
    }

    fn total(&mut self, writer: WriterId) -> Result<Total, Damaged> {
        let (first, last) = (self.stamp()?, self.stamp()?);
        let whole = i128::from_le_bytes(self.bytes()?.try_into().map_err(|_| Damaged)?);
        let float = f64::from_bits(self.number()?);
        require(float.is_finite()).map(|()| Total { writer, first, last, sum: Amount { whole, float } })
    }
}

/// The first item of some bytes as the library reads it, and the bytes behind it.
#[inline(never)]
fn split_item<'a, T>(
    bytes: &'a [u8],
    read: impl FnOnce(&mut Decoder<'a>) -> Result<T, minicbor::decode::Error>,
) -> Result<(T, &'a [u8]), Damaged> {
    let mut decoder = Decoder::new(bytes);
    Ok((read(&mut decoder)?, &bytes[decoder.position()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_bytes_are_those_of_the_library() {
        let edges = (9..64).flat_map(|bit| [(1 << bit) - 1, 1 << bit]);
        for number in (0..300).chain(edges).chain([u64::MAX]) {
            let (text, mut own) = (vec![7; number as usize % 300], Vec::new());
            let (mut out, mut library) = (Out::new(&mut own), Encoder::new(Vec::new()));
            out.number(number);
            out.key(&text);
            out.key(&text);
            library.u64(number).unwrap().bytes(&text).unwrap().null().unwrap();
            assert_eq!(own, *library.writer());
            let read = |len: usize| {
                let mut input = In::new(&own[..len]);
                Ok((input.number()?, input.key()?, input.key()?, input.is_at_end()))
            };
            assert_eq!(read(own.len()), Ok((number, &text[..], &text[..], true)));
            (0..own.len()).for_each(|len| assert_eq!(read(len), Err(Damaged)));
        }
    }
}
