//! A set of slots, one bit for each.

use proto::{Slot, SlotRange};
use std::ops::{BitAnd, BitOr, BitOrAssign, BitXor, Sub};

const WORDS: usize = Slot::COUNT / u64::BITS as usize;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Slots([u64; WORDS]);

impl Slots {
    pub const NONE: Slots = Slots([0; WORDS]);
    pub const ALL: Slots = Slots([u64::MAX; WORDS]);

    pub fn of(ranges: &[SlotRange]) -> Slots {
        ranges.iter().flat_map(|range| range.iter()).collect()
    }

    pub fn contains(&self, slot: Slot) -> bool {
        self.0[slot.index() / 64] >> (slot.index() % 64) & 1 == 1
    }

    pub fn is_empty(&self) -> bool {
        *self == Slots::NONE
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub fn iter(&self) -> impl Iterator<Item = Slot> {
        Slot::all().filter(|slot| self.contains(*slot))
    }

    fn join(&self, other: &Slots, join: impl Fn(u64, u64) -> u64) -> Slots {
        Slots(std::array::from_fn(|at| join(self.0[at], other.0[at])))
    }
}

impl Default for Slots {
    fn default() -> Slots {
        Slots::NONE
    }
}

impl FromIterator<Slot> for Slots {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Slots {
        let mut set = Slots::NONE;
        slots.into_iter().for_each(|slot| set.0[slot.index() / 64] |= 1 << (slot.index() % 64));
        set
    }
}

impl BitAnd for &Slots {
    type Output = Slots;
    fn bitand(self, other: &Slots) -> Slots {
        self.join(other, |a, b| a & b)
    }
}

impl BitOr for &Slots {
    type Output = Slots;
    fn bitor(self, other: &Slots) -> Slots {
        self.join(other, |a, b| a | b)
    }
}

impl BitXor for &Slots {
    type Output = Slots;
    fn bitxor(self, other: &Slots) -> Slots {
        self.join(other, |a, b| a ^ b)
    }
}

impl Sub for &Slots {
    type Output = Slots;
    fn sub(self, other: &Slots) -> Slots {
        self.join(other, |a, b| a & !b)
    }
}

impl BitOrAssign<&Slots> for Slots {
    fn bitor_assign(&mut self, other: &Slots) {
        *self = &*self | other;
    }
}
