//! How far a group has read: one id for the entries of each region, since those of another region may arrive behind later ones.

use super::name::Name;
use super::value::{In, put_id, put_number};
use regions::Region;
use storage::StreamId;
use storage::value::stream::{Entry, Group, Log};

const ORIGINS: usize = Region::COUNT as usize;

/// The region that has given an id.
fn origin(id: StreamId) -> usize {
    (id.seq % ORIGINS as u64) as usize
}

/// An id for each region.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Marks([StreamId; ORIGINS]);

impl Marks {
    /// Covers every id.
    pub const ALL: Marks = Marks::at(StreamId::MAX);

    pub(super) const fn at(id: StreamId) -> Marks {
        Marks([id; ORIGINS])
    }
    /// Whether an id is not above the mark of its region.
    pub fn covers(&self, id: StreamId) -> bool {
        id <= self.0[origin(id)]
    }
    pub(super) fn cover(&mut self, id: StreamId) {
        self.0[origin(id)] = self.0[origin(id)].max(id);
    }
    pub(super) fn greater(&self, other: &Marks) -> Marks {
        Marks(std::array::from_fn(|origin| self.0[origin].max(other.0[origin])))
    }
    pub(super) fn lesser(&self, other: &Marks) -> Marks {
        Marks(std::array::from_fn(|origin| self.0[origin].min(other.0[origin])))
    }

    /// The least id, and then the number and the id of each region that has a greater one.
    pub(super) fn to_bytes(self) -> Vec<u8> {
        let (mut out, least) = (Vec::new(), self.0.into_iter().min().unwrap_or_default());
        put_id(&mut out, least);
        for (origin, id) in self.0.into_iter().enumerate().filter(|(_, id)| *id != least) {
            put_number(&mut out, origin as u64);
            put_id(&mut out, id);
        }
        out
    }
    pub(super) fn parse(value: &[u8]) -> Option<Marks> {
        let mut input = In(value);
        let mut marks = Marks::at(input.id()?);
        while !input.0.is_empty() {
            let origin = usize::try_from(input.number()?).ok()?;
            *marks.0.get_mut(origin)? = input.id()?;
        }
        Some(marks)
    }
}

/// The value of a group and of a cursor.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// Another one with each CREATE and SETID. A cursor counts only while it has that of its group.
    pub epoch: u64,
    pub last_id: StreamId,
    pub entries_read: Option<i64>,
    /// The entries that are not to be delivered any more. None is above `last_id`.
    pub read: Marks,
}

impl Position {
    /// Of a group that is done with all entries up to its last id.
    pub fn whole(group: &Group, epoch: u64) -> Position {
        let Group { last_id, entries_read, .. } = *group;
        Position { epoch, last_id, entries_read, read: Marks::at(last_id) }
    }

    /// What a group and its cursors come to. `None`: the group is not among these hidden items, which are all its own.
    pub fn merged<'a>(items: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Option<Position> {
        let (mut group, mut cursors) = (None, Vec::new());
        for (name, value) in items {
            match Name::parse(name) {
                Some(Name::Group(_)) => group = Position::parse(value),
                Some(Name::Cursor(..)) => cursors.extend(Position::parse(value)),
                _ => {}
            }
        }
        let group = group?;
        Some(cursors.into_iter().filter(|cursor| cursor.epoch == group.epoch).fold(group, Position::farther))
    }

    fn farther(self, other: Position) -> Position {
        let (last_id, entries_read) =
            (self.last_id, self.entries_read).max((other.last_id, other.entries_read));
        Position { epoch: self.epoch, last_id, entries_read, read: self.read.greater(&other.read) }
    }

    /// The entries up to the last id that are still to be delivered. `tops`: no entry is above these.
    pub fn late<'l>(self, tops: &Marks, log: &'l Log) -> impl Iterator<Item = Entry<'l>> + use<'l> {
        let ends = tops.lesser(&Marks::at(self.last_id));
        let gaps = self.read.0.into_iter().zip(ends.0).filter(|(read, end)| read < end);
        let span = gaps.reduce(|(from, to), (read, end)| (from.min(read), to.max(end)));
        let entries = span.into_iter().flat_map(|(from, to)| log.range(from, to));
        entries.filter(move |entry| !self.read.covers(entry.id))
    }

    pub fn parse(value: &[u8]) -> Option<Position> {
        let mut input = In(value);
        let (epoch, last_id, read) = (input.number()?, input.id()?, input.number()?);
        let entries_read = Some(read.wrapping_sub(1) as i64).filter(|read| *read != -1);
        Some(Position { epoch, last_id, entries_read, read: Marks::parse(input.0)? })
    }
    pub fn to_bytes(self) -> Vec<u8> {
        let mut out = Vec::new();
        put_number(&mut out, self.epoch);
        put_id(&mut out, self.last_id);
        put_number(&mut out, self.entries_read.unwrap_or(-1).wrapping_add(1) as u64);
        out.extend(self.read.to_bytes());
        out
    }
}
