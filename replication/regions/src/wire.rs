//! The bytes of batches, positions and ledgers: sequences of CBOR items (RFC 8949).
//!
//! Invariant: the layout is frozen with [`WIRE_VERSION`], since ledgers stand in files. A test holds its bytes.
//! Invariant: whatever is decoded can be merged without a panic, and no length that the bytes claim reserves memory.

use crate::address::{Address, OwnedAddress, Part};
use crate::item::{Counter, Item, Total, Version};
use crate::ranges::is_range;
use crate::region::ByRegion;
use crate::send::Report;
use crate::{Amount, Batch, Kind, Positions, Region, RegionSet, Stamp};
use minicbor::data::Type;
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
        out.number(self.from.number());
        out.stamp(self.cut);
        out.number(self.parts_before);
        out.number(if self.parts_before > 0 || !self.is_last() { self.link } else { 0 });
        out.number(count as u64);
        out.cbor.writer_mut().0.extend_from_slice(records);
        if let Some(report) = &self.report {
            out.stamps(&report.bases);
            out.stamps(&report.positions);
            out.stamp(report.has_all);
            out.number(report.passed_on.to_bits());
        }
        let checksum = crc32c::crc32c(&bytes[start..]);
        bytes.extend_from_slice(&checksum.to_le_bytes());
    }

    /// The key of the first record of an encoded batch, for who asks the CPU for its memory. Nothing is checked.
    pub fn first_key(bytes: &[u8]) -> Option<&[u8]> {
        let mut input = In::new(bytes);
        let count = (0..5).try_fold(0, |_, _| input.number::<u64>()).ok()?;
        input.bytes().ok().filter(|_| count > 0)
    }

    pub fn decode(bytes: &[u8]) -> Result<Batch, Damaged> {
        let (bytes, checksum) = bytes.split_last_chunk().ok_or(Damaged)?;
        require(crc32c::crc32c(bytes) == u32::from_le_bytes(*checksum))?;
        let mut input = In::new(bytes);
        let (from, cut, parts_before, link) =
            (input.region()?, input.stamp()?, input.number()?, input.number()?);
        let mut batch = Batch { from, records: Vec::new(), cut, report: None, link, parts_before };
        for _ in 0..input.number::<u64>()? {
            let (address, item) = input.record()?;
            require(item.is_written == item.value.is_some() || address.part == Part::Expiry)?;
            require(!(item.is_written && item.version.is_removed()))?;
            batch.records.push((OwnedAddress::new(address), item));
        }
        if !input.is_at_end() {
            let (bases, positions, has_all) = (input.stamps()?, input.stamps()?, input.stamp()?);
            batch.report = Some(Report { bases, positions, has_all, passed_on: input.regions()? });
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
    }

    pub fn decode(bytes: &[u8]) -> Result<Positions, Damaged> {
        let mut input = In::new(bytes);
        let positions = Positions { of: input.stamps()?, reported: (input.stamp()?, input.regions()?) };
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
}

// What a record is about, in the lowest two bits of a number. The number of the kind stands above them.
const EXPIRY: u16 = 0;
const WHOLE: u16 = 1;
const ITEM: u16 = 2;
const CLEAR: u16 = 3;
/// In the number of an item's kind: it is a range of a whole value. A release without ranges knows no such kind, and refuses the batch.
const RANGE: u8 = 1 << 7;

/// The library's own writer for vectors is not inlined, so each number would take two calls of `memmove`.
struct Appender<'a>(&'a mut Vec<u8>);

impl minicbor::encode::Write for Appender<'_> {
    type Error = std::convert::Infallible;

    #[inline(always)]
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), Self::Error> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

pub(crate) struct Out<'a> {
    cbor: Encoder<Appender<'a>>,
    /// The last key that was written. The same key is not written again.
    key: Option<&'a [u8]>,
}

impl<'a> Out<'a> {
    pub fn new(bytes: &'a mut Vec<u8>) -> Out<'a> {
        Out { cbor: Encoder::new(Appender(bytes)), key: None }
    }
    pub fn len(&self) -> usize {
        self.cbor.writer().0.len()
    }
    pub fn number(&mut self, number: impl Into<u64>) {
        self.cbor.u64(number.into()).expect("memory takes all");
    }
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.cbor.bytes(bytes).expect("memory takes all");
    }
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
    pub fn key(&mut self, key: &'a [u8]) {
        match self.key.replace(key) == Some(key) {
            true => _ = self.cbor.null().expect("memory takes all"),
            false => self.bytes(key),
        }
    }

    pub fn record(&mut self, address: Address<'a>, item: &Item) {
        self.address(address);
        self.item(item);
    }
    /// As [`Out::record`] of [`Item::written`].
    pub fn written(&mut self, address: Address<'a>, stamp: Stamp, value: Option<&[u8]>) {
        self.address(address);
        self.number(if value.is_some() { has::WRITTEN | has::VALUE } else { has::WRITTEN });
        self.stamp(stamp);
        value.into_iter().for_each(|value| self.bytes(value));
    }

    fn address(&mut self, address: Address<'a>) {
        self.key(address.key);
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
        let fields = [
            (has::WRITTEN, item.is_written),
            (has::VALUE, item.value.is_some()),
            (has::CHANGES, has_changes),
            (has::TURNS, turns > 0),
            (has::REVIVER, reviver.is_some()),
            (has::EXPIRED, item.expired.is_some()),
            (has::COUNTER, item.counter.is_some()),
        ];
        self.number(fields.iter().filter(|(_, is_there)| *is_there).map(|(bit, _)| bit).sum::<u8>());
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
            self.each_region(&counter.totals, Out::total);
            self.each_region(&counter.seen, Out::total);
        }
    }

    fn total(&mut self, total: Total) {
        self.stamp(total.first);
        self.stamp(total.last);
        self.bytes(&total.sum.whole.to_le_bytes());
        self.number(total.sum.float.to_bits());
    }
}

#[derive(Clone)]
pub(crate) struct In<'a> {
    cbor: Decoder<'a>,
    key: Option<&'a [u8]>,
}

impl<'a> In<'a> {
    pub fn new(bytes: &'a [u8]) -> In<'a> {
        In { cbor: Decoder::new(bytes), key: None }
    }
    pub fn is_at_end(&self) -> bool {
        self.cbor.position() == self.cbor.input().len()
    }
    pub fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Damaged> {
        self.cbor.u64()?.try_into().map_err(|_| Damaged)
    }
    pub fn bytes(&mut self) -> Result<&'a [u8], Damaged> {
        Ok(self.cbor.bytes()?)
    }
    pub fn stamp(&mut self) -> Result<Stamp, Damaged> {
        Some(Stamp::from_bits(self.number()?)).filter(|stamp| stamp.has_room()).ok_or(Damaged)
    }
    fn region(&mut self) -> Result<Region, Damaged> {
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
        match self.cbor.datatype()? {
            Type::Null => self.cbor.null()?,
            _ => self.key = Some(self.bytes()?),
        }
        self.key.ok_or(Damaged)
    }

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
        let item = self.item()?;
        require(match address.part {
            Part::Item(Kind::Whole(_)) => true,
            Part::Item(Kind::Collection(_)) => !(item.is_written && item.version.is_removed()),
            Part::Range(_) => is_range(address.name, &item),
            Part::Clear(_) => item.version.is_removed() && !item.is_written && item.counter.is_none(),
            Part::Expiry => item.counter.is_none() && item.value.as_ref().is_none_or(|at| at.len() == 8),
        })?;
        Ok((address, item))
    }

    fn item(&mut self) -> Result<Item, Damaged> {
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
            let (totals, seen) = (self.each_region(In::total)?, self.each_region(In::total)?);
            item.counter = Some(Box::new(Counter { totals, seen }));
        }
        Ok(item)
    }

    fn total(&mut self) -> Result<Total, Damaged> {
        let (first, last) = (self.stamp()?, self.stamp()?);
        let whole = i128::from_le_bytes(self.bytes()?.try_into().map_err(|_| Damaged)?);
        let float = f64::from_bits(self.number()?);
        require(float.is_finite()).map(|()| Total { first, last, sum: Amount { whole, float } })
    }
}
