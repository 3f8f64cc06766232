//! The values of entries, pending entries and tallies. A number takes seven bits a byte, the lowest first.

use storage::StreamId;
use storage::value::stream::{DELIVERIES_MAX, Entry, Group, Log};

/// The value of an entry: its fields and their values in turn.
pub(super) fn of_entry(entry: Entry<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    let parts = entry.fields.flat_map(|(name, value)| [name, value]);
    parts.for_each(|part| part.with(|part| put_bytes(&mut out, part)));
    out
}

/// `None`: it is not the value of an entry.
pub(super) fn pairs(value: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut input, mut pairs) = (In(value), Vec::new());
    while !input.0.is_empty() {
        pairs.extend([input.bytes()?, input.bytes()?]);
    }
    Some(pairs)
}

/// The value of a pending entry.
#[derive(PartialEq, Eq)]
pub(super) struct Delivery<'a> {
    /// `None`: it was given back.
    pub owner: Option<&'a [u8]>,
    pub delivered_ms: i64,
    pub deliveries: u64,
}

impl<'a> Delivery<'a> {
    pub fn of(group: &'a Group, id: StreamId) -> Option<Delivery<'a>> {
        let pending = group.pending(id)?;
        Some(Delivery {
            owner: pending.owner.map(|_| group.owner_name(pending)),
            delivered_ms: pending.delivered_ms,
            deliveries: pending.deliveries.min(DELIVERIES_MAX),
        })
    }
    pub fn parse(value: &'a [u8]) -> Option<Delivery<'a>> {
        let mut input = In(value);
        let (delivered_ms, deliveries) = (input.number()? as i64, input.number()?);
        let owner = if input.0.is_empty() { None } else { Some(input.bytes()?) };
        input.end(Delivery { owner, delivered_ms, deliveries })
    }
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_number(&mut out, self.delivered_ms as u64);
        put_number(&mut out, self.deliveries);
        self.owner.into_iter().for_each(|owner| put_bytes(&mut out, owner));
        out
    }
}

/// What a stream remembers of its past.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Counters {
    pub last_id: StreamId,
    pub max_deleted_id: StreamId,
    pub entries_added: u64,
}

impl Counters {
    pub fn of(log: &Log) -> Counters {
        Counters {
            last_id: log.last_id,
            max_deleted_id: log.max_deleted_id,
            entries_added: log.entries_added,
        }
    }

    /// What the tallies of a stream come to. They may lag behind its entries.
    pub fn merged<'a>(tallies: impl Iterator<Item = &'a [u8]>, log: &Log) -> Counters {
        let (last_id, entries_added) = (log.top_id().unwrap_or_default(), log.len() as u64);
        let (mut all, mut sum) = (Counters { last_id, entries_added, ..Counters::default() }, 0u64);
        for Tally { seen, added } in tallies.filter_map(Tally::parse) {
            sum = sum.saturating_add(added);
            all.last_id = all.last_id.max(seen.last_id);
            all.max_deleted_id = all.max_deleted_id.max(seen.max_deleted_id);
            all.entries_added = all.entries_added.max(seen.entries_added).max(sum);
        }
        all
    }
}

/// One region's part of the counters.
pub(super) struct Tally {
    /// The counters there, when it last changed them.
    pub seen: Counters,
    /// The entries that it has added itself.
    pub added: u64,
}

impl Tally {
    /// The only tally of a stream.
    pub fn whole(log: &Log) -> Tally {
        Tally { seen: Counters::of(log), added: log.entries_added }
    }
    pub fn parse(value: &[u8]) -> Option<Tally> {
        let mut input = In(value);
        let seen =
            Counters { last_id: input.id()?, max_deleted_id: input.id()?, entries_added: input.number()? };
        let added = input.number()?;
        input.end(Tally { seen, added })
    }
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_id(&mut out, self.seen.last_id);
        put_id(&mut out, self.seen.max_deleted_id);
        put_number(&mut out, self.seen.entries_added);
        put_number(&mut out, self.added);
        out
    }
}

const MORE: u8 = 0x80;

pub(super) fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= MORE.into() {
        out.push(number as u8 | MORE);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(super) fn put_id(out: &mut Vec<u8>, id: StreamId) {
    put_number(out, id.ms);
    put_number(out, id.seq);
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// What is left to read.
pub(super) struct In<'a>(pub &'a [u8]);

impl<'a> In<'a> {
    /// Only the shortest form counts.
    pub fn number(&mut self) -> Option<u64> {
        let last = self.0.iter().take(10).position(|byte| byte & MORE == 0)?;
        let own = self.0.split_off(..=last)?;
        let number = own.iter().rev().fold(0, |high, byte| high << 7 | u128::from(byte & !MORE));
        number.try_into().ok().filter(|_| last == 0 || own[last] != 0)
    }
    pub fn id(&mut self) -> Option<StreamId> {
        Some(StreamId::new(self.number()?, self.number()?))
    }
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..len)
    }
    /// What was read, if nothing is left.
    pub fn end<T>(&self, read: T) -> Option<T> {
        self.0.is_empty().then_some(read)
    }
}
