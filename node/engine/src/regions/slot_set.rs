//! Sets of slots, a bit for each.

use proto::{Slot, SlotRange};
use std::sync::atomic::{AtomicU64, Ordering};

const WORDS: usize = Slot::COUNT / 64;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotSet(Box<[u64; WORDS]>);

impl Default for SlotSet {
    fn default() -> SlotSet {
        SlotSet(Box::new([0; WORDS]))
    }
}

fn place(slot: Slot) -> (usize, u64) {
    (slot.index() / 64, 1 << (slot.index() % 64))
}

impl SlotSet {
    pub fn all() -> SlotSet {
        SlotSet(Box::new([u64::MAX; WORDS]))
    }
    pub fn insert(&mut self, slot: Slot) {
        let (word, bit) = place(slot);
        self.0[word] |= bit;
    }
    pub fn insert_range(&mut self, range: SlotRange) {
        let ((first, low), (last, high)) = (place(range.first), place(range.last));
        for word in first..=last {
            let from = if word == first { !(low - 1) } else { u64::MAX };
            self.0[word] |= from & if word == last { high | (high - 1) } else { u64::MAX };
        }
    }
    pub fn remove(&mut self, slot: Slot) {
        let (word, bit) = place(slot);
        self.0[word] &= !bit;
    }
    pub fn contains(&self, slot: Slot) -> bool {
        let (word, bit) = place(slot);
        self.0[word] & bit != 0
    }
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }
    pub fn add_all(&mut self, other: &SlotSet) {
        self.0.iter_mut().zip(other.0.iter()).for_each(|(own, other)| *own |= other);
    }
    pub(super) fn contains_all(&self, other: &SlotSet) -> bool {
        self.0.iter().zip(other.0.iter()).all(|(own, other)| other & !own == 0)
    }
    pub fn iter(&self) -> impl Iterator<Item = Slot> {
        let (mut word, mut rest) = (0, self.0[0]);
        std::iter::from_fn(move || {
            while rest == 0 {
                rest = *self.0.get(word + 1)?;
                word += 1;
            }
            let number = word as u32 * 64 + rest.trailing_zeros();
            rest &= rest - 1;
            Slot::new(number as u16)
        })
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> SlotSet {
        let mut set = SlotSet::default();
        slots.into_iter().for_each(|slot| set.insert(slot));
        set
    }
}

/// Slots that some threads mark and another takes.
pub(super) struct Marks([AtomicU64; WORDS]);

impl Default for Marks {
    fn default() -> Marks {
        Marks([const { AtomicU64::new(0) }; WORDS])
    }
}

impl Marks {
    /// The caller holds the slot's ledger, which whoever takes the mark locks afterwards. Returns whether the mark is new.
    pub fn mark(&self, slot: Slot) -> bool {
        let (word, bit) = place(slot);
        let is_new = self.0[word].load(Ordering::SeqCst) & bit == 0;
        if is_new {
            self.0[word].fetch_or(bit, Ordering::SeqCst);
        }
        is_new
    }
    pub fn mark_all(&self) {
        self.0.iter().for_each(|word| word.store(u64::MAX, Ordering::SeqCst));
    }
    /// Moves the marks of some slots into a set.
    pub fn take(&self, of: &SlotSet, into: &mut SlotSet) {
        for ((marks, of), into) in self.0.iter().zip(of.0.iter()).zip(into.0.iter_mut()) {
            if marks.load(Ordering::SeqCst) & of != 0 {
                *into |= marks.fetch_and(!of, Ordering::SeqCst) & of;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_its_slots() {
        for (first, last) in [(0, 0), (5, 63), (63, 64), (100, 1000), (0, 16383)] {
            let range = SlotRange::new(Slot::new(first).unwrap(), Slot::new(last).unwrap()).unwrap();
            let mut set = SlotSet::default();
            set.insert_range(range);
            assert!(set.iter().eq(range.iter()), "{range}");
        }
    }
}
