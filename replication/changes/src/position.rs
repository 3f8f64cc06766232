//! How far a stream has the entries of a slot (C4), and which are missing (C6).

use crate::wire::{Reader, push_number};
use crate::{Damaged, Group, Section};

/// The topology under which an entry was made. A single server's is all zeros.
///
/// A replica that takes over may give numbers a second time. Its version is higher, so its entries count all the same.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Version {
    /// Some bits of the cluster's id.
    pub cluster: u32,
    pub lineage: u64,
    pub epoch: u64,
}

impl Version {
    /// Orders versions as a node does whose own is `own`. What came with the files of another cluster is older than all of this one.
    pub(crate) fn rank(self, own: Version) -> (bool, u64, u64) {
        (self.cluster == own.cluster, self.lineage, self.epoch)
    }
}

/// An entry among those of its feed and slot. The default is before the first.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Position {
    pub version: Version,
    pub number: u64,
}

/// What a stream is to get.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Arrival<'a> {
    Group(Group<'a>),
    /// So many entries are missing. `None`: that is not known.
    Gap(Option<u64>),
}

impl Position {
    /// Calls `each` with what is new in a section, and moves behind that. `own`: the receiver's version.
    pub fn advance<'a>(&mut self, section: &Section<'a>, own: Version, mut each: impl FnMut(Arrival<'a>)) {
        let mut before = section.delivered;
        for group in section.each_group().map(Some).chain([None]) {
            let last = group.map_or(section.last, |group| group.last());
            if self.is_before(last, own) {
                let missing_up_to = group.map_or(last.number, |group| group.first - 1);
                let is_given_again = before < self.number && last.version != self.version;
                match missing_up_to.checked_sub(self.number).filter(|_| !is_given_again) {
                    Some(0) => {}
                    lost => each(Arrival::Gap(lost)),
                }
                if let Some(group) = group {
                    each(Arrival::Group(group));
                }
                *self = last;
            }
            before = last.number;
        }
    }

    fn is_before(self, other: Position, own: Version) -> bool {
        self.number == 0 || (self.version.rank(own), self.number) < (other.version.rank(own), other.number)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let Version { cluster, lineage, epoch } = self.version;
        for number in [cluster.into(), lineage, epoch, self.number] {
            push_number(out, number);
        }
    }

    pub(crate) fn read(from: &mut Reader<'_>) -> Result<Position, Damaged> {
        let version = Version { cluster: from.number()?, lineage: from.number()?, epoch: from.number()? };
        Ok(Position { version, number: from.entry_number()? })
    }
}
