//! What tells feeds apart, and the names of their streams.

use crate::Damaged;
use crate::wire::{Reader, push_bytes, push_number};
use proto::Slot;
use std::io::Write;

/// A feed keeps its numbers for as long as these three stay.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FeedId {
    pub db: u16,
    pub name: Vec<u8>,
    /// From 1 to [`FeedId::PARTS_MAX`].
    pub parts: u16,
}

impl FeedId {
    /// Choice: each part still has 64 slots.
    pub const PARTS_MAX: u16 = 256;

    /// The part that gets the entries of a slot.
    #[inline]
    pub fn part_of(&self, slot: Slot) -> u16 {
        slot.number() % self.parts
    }

    /// The slots whose entries a part gets.
    pub fn slots_of(&self, part: u16) -> impl Iterator<Item = Slot> + use<> {
        (part..).step_by(self.parts.into()).map_while(Slot::new)
    }

    /// The key of a part's stream.
    pub fn stream(&self, part: u16) -> Vec<u8> {
        let mut key = self.name.clone();
        if self.parts > 1 {
            write!(key, ":{part}").expect("a vector takes all");
        }
        key
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        push_number(out, self.db.into());
        push_bytes(out, &self.name);
        push_number(out, self.parts.into());
    }

    pub(crate) fn read(from: &mut Reader<'_>) -> Result<FeedId, Damaged> {
        /// The whole directive has no more.
        const NAME_BYTES_MAX: usize = 4096;
        let (db, name, parts) = (from.number()?, from.bytes()?, from.number()?);
        if name.len() > NAME_BYTES_MAX || !(1..=FeedId::PARTS_MAX).contains(&parts) {
            return Err(Damaged);
        }
        Ok(FeedId { db, name: name.to_vec(), parts })
    }
}
