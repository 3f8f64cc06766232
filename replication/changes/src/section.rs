//! Entries of one feed and slot, as they stand in an outbox, a piece and a batch.

use crate::wire::{Reader, push_bytes, push_number};
use crate::{Damaged, Entry, Position, Version};
use proto::Slot;

/// The entries of one write. They are sent, added and lost together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Group<'a> {
    pub version: Version,
    /// The number of its first entry.
    pub first: u64,
    pub count: u64,
    pub at_ms: u64,
    /// As [`Entry::write`] writes them.
    pub entries: &'a [u8],
}

impl<'a> Group<'a> {
    /// Of its last entry.
    pub fn last(&self) -> Position {
        Position { version: self.version, number: self.first + self.count - 1 }
    }

    /// Each entry with its number.
    pub fn numbered(&self) -> impl Iterator<Item = (u64, Entry<'a>)> + use<'a> {
        (self.first..).zip(Reader(self.entries).items(Entry::read).map_while(Result::ok))
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        Position { version: self.version, number: self.first }.write(out);
        push_number(out, self.count);
        push_number(out, self.at_ms);
        push_bytes(out, self.entries);
    }

    pub(crate) fn read(from: &mut Reader<'a>) -> Result<Group<'a>, Damaged> {
        let Position { version, number: first } = Position::read(from)?;
        Ok(Group {
            version,
            first,
            count: from.entry_number()?,
            at_ms: from.number()?,
            entries: from.bytes()?,
        })
    }

    fn check(&self) -> Result<(), Damaged> {
        let mut count = 0;
        for entry in Reader(self.entries).items(Entry::read) {
            entry?.check()?;
            count += 1;
        }
        if count == self.count && count > 0 { Ok(()) } else { Err(Damaged) }
    }
}

/// Groups that follow each other in an outbox. A number between them, or behind them up to `last`, is that of a lost entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Section<'a> {
    pub slot: Slot,
    /// The stream has confirmed the entries up to this number.
    pub delivered: u64,
    pub last: Position,
    /// As [`Group::write`] writes them.
    pub groups: &'a [u8],
}

impl<'a> Section<'a> {
    pub fn each_group(&self) -> impl Iterator<Item = Group<'a>> + use<'a> {
        Reader(self.groups).items(Group::read).map_while(Result::ok)
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        push_number(out, self.slot.number().into());
        push_number(out, self.delivered);
        self.last.write(out);
        push_bytes(out, self.groups);
    }

    /// Checks all that it holds.
    pub(crate) fn read(from: &mut Reader<'a>) -> Result<Section<'a>, Damaged> {
        let (slot, delivered, last) = (from.slot()?, from.entry_number()?, Position::read(from)?);
        let (groups, mut before) = (from.bytes()?, delivered);
        for group in Reader(groups).items(Group::read) {
            let group = group?;
            group.check()?;
            if group.first <= before {
                return Err(Damaged);
            }
            before = group.last().number;
        }
        if before <= last.number { Ok(Section { slot, delivered, last, groups }) } else { Err(Damaged) }
    }
}
