//! The names of a stream's items, and of what a region keeps among the hidden ones for itself.

use super::value::{In, put_bytes};
use regions::Region;
use storage::StreamId;

/// The name of an item. That of a group comes first in what belongs to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Name<'a> {
    Entry(StreamId),
    /// By the number of a region, or [`OLDER`].
    Tally(u8),
    Pending(&'a [u8], StreamId),
    Consumer(&'a [u8], &'a [u8]),
    /// By the number of the region that has read.
    Cursor(&'a [u8], u8),
    Group(&'a [u8]),
}

/// Stands for who wrote a stream before there were regions.
pub(super) const OLDER: u8 = Region::COUNT;

/// No item: the greatest id that this region has had of each region, as [`super::Marks`].
pub(super) const TOPS: &[u8] = &[0];
/// No item: the name of a consumer follows, which is there only because an entry is pending for it.
pub(super) const IMPLIED: &[u8] = &[1];

const ENTRY: u8 = b'e';
pub(super) const GROUPS: u8 = b'g';
pub(super) const TALLIES: u8 = b't';

// What follows the name of a group. Removals travel in this order, so a group is empty when it goes.
const PENDING: u8 = 0;
const CONSUMER: u8 = 1;
const CURSOR: u8 = 2;
const GROUP: u8 = 3;

impl<'a> Name<'a> {
    /// `None`: it is no item. An item has one name only.
    pub fn parse(bytes: &'a [u8]) -> Option<Name<'a>> {
        let id = |bytes: &[u8]| bytes.try_into().ok().map(StreamId::from_be_bytes);
        match bytes {
            [ENTRY, rest @ ..] => id(rest).map(Name::Entry),
            [TALLIES, writer @ ..=OLDER] => Some(Name::Tally(*writer)),
            [GROUPS, rest @ ..] => {
                let mut input = In(rest);
                let group = input.bytes()?;
                match input.0 {
                    [PENDING, rest @ ..] => Some(Name::Pending(group, id(rest)?)),
                    [CONSUMER, consumer @ ..] => Some(Name::Consumer(group, consumer)),
                    [CURSOR, reader @ ..OLDER] => Some(Name::Cursor(group, *reader)),
                    [GROUP] => Some(Name::Group(group)),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    pub fn to_bytes(self) -> Vec<u8> {
        let of_group = |group, part, rest: &[u8]| [&group_prefix(group)[..], &[part], rest].concat();
        match self {
            Name::Entry(id) => [&[ENTRY][..], &id.to_be_bytes()].concat(),
            Name::Tally(writer) => vec![TALLIES, writer],
            Name::Pending(group, id) => of_group(group, PENDING, &id.to_be_bytes()),
            Name::Consumer(group, consumer) => of_group(group, CONSUMER, consumer),
            Name::Cursor(group, reader) => of_group(group, CURSOR, &[reader]),
            Name::Group(group) => of_group(group, GROUP, &[]),
        }
    }

    /// See [`IMPLIED`].
    pub fn implied(self) -> Vec<u8> {
        [IMPLIED, &self.to_bytes()].concat()
    }
}

/// How the names of a group and of all that belongs to it begin.
pub(super) fn group_prefix(group: &[u8]) -> Vec<u8> {
    let mut prefix = vec![GROUPS];
    put_bytes(&mut prefix, group);
    prefix
}
