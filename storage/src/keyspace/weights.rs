//! Draws keys so that each has the same chance, however unevenly tags spread them over slots and databases.
//!
//! Each slot has a *weight*: its number of keys, rounded up. A draw picks a slot by its weight, and misses if it falls into the part that
//! was rounded up. Writers raise a weight only when the keys outgrow it, so few writes touch what all threads share. A draw that misses
//! lowers a weight that is far too high.
//!
//! Invariant: a slot's weight changes only under its lock, and is never below its number of keys.

use super::Keyspace;
use super::entry::Entry;
use super::slot::SlotGuard;
use proto::Slot;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// Which keys are drawn.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Among {
    All = 0,
    /// Keys with an expiry time.
    Expiring = 1,
}

/// A slot that was drawn. [`SlotGuard::drawn`] gives the key.
#[doc(hidden)]
#[non_exhaustive]
#[derive(Clone, Copy, Debug)]
pub struct Draw {
    pub db: u16,
    pub slot: Slot,
    /// Chooses the key within the slot.
    pub rand: u64,
    among: Among,
    /// Below the slot's weight. The draw misses unless it is below the number of keys.
    rank: u64,
}

impl Keyspace {
    /// Draws a slot of these databases, without locks. `None`: they have no such keys.
    #[doc(hidden)]
    pub fn draw(&self, dbs: &[u16], among: Among, rand: u64) -> Option<Draw> {
        let weights = |db: u16| Some(&self.homes[self.place(db) as usize].get()?.weights[among as usize]);
        let totals = || dbs.iter().map(|db| weights(*db).map_or(0, Weights::total));
        let total: u64 = totals().sum();
        if total == 0 {
            return None;
        }
        let (index, point) = locate(totals(), ((u128::from(rand) * u128::from(total)) >> 64) as u64);
        let (slot, rank) = weights(dbs[index])?.find(point);
        // The high bits have chosen the slot.
        let rand = rand.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(23);
        Some(Draw { db: dbs[index], slot, rand, among, rank })
    }
}

impl SlotGuard<'_> {
    /// The key of a draw of this slot. `None`: the draw has missed, and is to be repeated. Up to half of them do. After many keys were
    /// deleted, each of their slots may miss once more.
    #[doc(hidden)]
    pub fn drawn(&self, draw: &Draw) -> Option<Entry<'_>> {
        assert!(draw.slot == self.slot());
        let db = self.db(draw.db);
        let count = match draw.among {
            Among::All => db.len(),
            Among::Expiring => db.expires_len(),
        };
        if draw.rank >= count {
            db.weights(draw.among).lower(draw.slot, count as u32);
            return None;
        }
        db.sample_among(draw.among, draw.rand)
    }
}

/// Slots in a group, and groups in a block. Choice: the weights of a group fill a cache line.
const FAN: usize = 16;
const GROUPS: usize = Slot::COUNT / FAN;
const BLOCKS: usize = GROUPS / FAN;
const QUARTERS: usize = BLOCKS / FAN;

/// The weights of one database's slots, and their sums as a tree.
pub(super) struct Weights {
    slots: [AtomicU32; Slot::COUNT],
    groups: [AtomicU64; GROUPS],
    blocks: [AtomicU64; BLOCKS],
    quarters: [AtomicU64; QUARTERS],
}

impl Weights {
    /// One for each [`Among`]. What is not touched takes no memory.
    pub(super) fn new_pair() -> Box<[Weights; 2]> {
        // SAFETY: zeros are valid atomic numbers.
        unsafe { Box::new_zeroed().assume_init() }
    }

    /// Whether a slot that has just got one more key, and has `count` now, may have outgrown its weight.
    #[inline]
    pub(super) fn may_be_outgrown(count: u32) -> bool {
        let before = count - 1;
        before <= 7 || before >> before.trailing_zeros() <= 7
    }

    /// Makes the weight at least `count`.
    #[inline(never)]
    pub(super) fn raise(&self, slot: Slot, count: u32) {
        if self.slots[slot.index()].load(Ordering::Relaxed) < count {
            self.set(slot, rounded_up(count));
        }
    }

    /// Leaves a weight that is one step too high, so that a count which goes up and down does not change it each time.
    pub(super) fn lower(&self, slot: Slot, count: u32) {
        let weight = rounded_up(count);
        let allowed = if count == 0 { 0 } else { rounded_up(weight.saturating_add(1)) };
        if self.slots[slot.index()].load(Ordering::Relaxed) > allowed {
            self.set(slot, weight);
        }
    }

    fn set(&self, slot: Slot, weight: u32) {
        let at = slot.index();
        let before = self.slots[at].swap(weight, Ordering::Relaxed);
        let change = u64::from(weight).wrapping_sub(u64::from(before));
        self.groups[at / FAN].fetch_add(change, Ordering::Relaxed);
        self.blocks[at / FAN.pow(2)].fetch_add(change, Ordering::Relaxed);
        self.quarters[at / FAN.pow(3)].fetch_add(change, Ordering::Relaxed);
    }

    fn total(&self) -> u64 {
        self.quarters.iter().map(|sum| sum.load(Ordering::Relaxed)).sum()
    }

    /// The slot in which `point` lies if all weights are put end to end, and how far into it.
    fn find(&self, point: u64) -> (Slot, u64) {
        let load = |sum: &AtomicU64| sum.load(Ordering::Relaxed);
        let (mut at, mut point) = locate(self.quarters.iter().map(load), point);
        for level in [&self.blocks[..], &self.groups[..]] {
            let (child, rest) =
                locate_in_fan(std::array::from_fn(|child| load(&level[at * FAN..][..FAN][child])), point);
            (at, point) = (at * FAN + child, rest);
        }
        let slots = &self.slots[at * FAN..][..FAN];
        let (child, rank) =
            locate_in_fan(std::array::from_fn(|child| slots[child].load(Ordering::Relaxed).into()), point);
        (Slot::new((at * FAN + child) as u16).expect("below the count"), rank)
    }
}

/// The index of the weight in which `point` lies, and how far into it. While another thread changes a weight the sums may disagree. A
/// point behind the end then counts for the last weight, and the draw misses.
#[inline]
fn locate(weights: impl ExactSizeIterator<Item = u64>, point: u64) -> (usize, u64) {
    // Without a branch, which would be mispredicted at each level of each draw.
    let (last, mut sum, mut index, mut before) = (weights.len() - 1, 0u64, 0, 0);
    for weight in weights.take(last) {
        sum = sum.wrapping_add(weight);
        index += usize::from(point >= sum);
        before = std::hint::select_unpredictable(point >= sum, sum, before);
    }
    (index, point - before)
}

/// As [`locate`], first among the sums of four. That takes six comparisons instead of fifteen.
#[inline]
fn locate_in_fan(weights: [u64; FAN], point: u64) -> (usize, u64) {
    let (fours, _) = weights.as_chunks::<4>();
    let (four, point) = locate(fours.iter().map(|four| four.iter().sum()), point);
    let (index, point) = locate(fours[four].into_iter(), point);
    (4 * four + index, point)
}

/// The next number with at most three significant bits: 7, 8, 10, 12, 14, 16, 20 and so on.
fn rounded_up(count: u32) -> u32 {
    let step = 1 << (u32::BITS - count.leading_zeros()).saturating_sub(3);
    count.checked_next_multiple_of(step).unwrap_or(u32::MAX)
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::Expiry;
    use std::collections::BTreeMap;
    use xxhash_rust::xxh3::xxh3_64;

    fn add(keyspace: &Keyspace, db: u16, prefix: &str, count: usize, expiry: Expiry) {
        for key in (0..count).map(|i| format!("{prefix}:{i}").into_bytes()) {
            let mut guard = keyspace.lock_wait(Slot::of_key(&key));
            guard.db_mut(db).set_str(&key, keyspace.hash(&key), b"v", expiry);
        }
    }

    /// Of 4,000 keys that are drawn: how many have each prefix, in percent.
    fn shares(keyspace: &Keyspace, among: Among) -> BTreeMap<String, usize> {
        let prefix = |number: u64| {
            let draw = keyspace.draw(&[0, 1], among, xxh3_64(&number.to_le_bytes())).expect("there are keys");
            let key = String::from_utf8(keyspace.lock_wait(draw.slot).drawn(&draw)?.key().to_vec());
            Some(key.unwrap().split(':').next()?.to_string())
        };
        let mut counts = BTreeMap::new();
        for prefix in (0..8000).filter_map(prefix).take(4000) {
            *counts.entry(prefix).or_insert(0) += 1;
        }
        assert_eq!(counts.values().sum::<usize>(), 4000, "most draws find a key");
        counts.into_iter().map(|(prefix, count)| (prefix, count / 40)).collect()
    }

    #[track_caller]
    fn assert_shares(keyspace: &Keyspace, among: Among, expected: &[(&str, usize)]) {
        let seen = shares(keyspace, among);
        let is_near =
            |(prefix, share): &(&str, usize)| seen.get(*prefix).is_some_and(|n| n.abs_diff(*share) <= 4);
        assert!(seen.len() == expected.len() && expected.iter().all(is_near), "{seen:?}");
    }

    #[test]
    fn each_key_has_the_same_chance_whatever_its_tag_and_database() {
        let keyspace = Keyspace::new(2, [1, 2]);
        add(&keyspace, 0, "{large}", 1300, Expiry::None);
        add(&keyspace, 0, "plain", 200, Expiry::None);
        add(&keyspace, 1, "{other}", 500, Expiry::None);
        assert_shares(&keyspace, Among::All, &[("{large}", 65), ("plain", 10), ("{other}", 25)]);
    }

    #[test]
    fn deleted_keys_lose_their_weight() {
        let keyspace = Keyspace::new(2, [1, 2]);
        add(&keyspace, 0, "{large}", 2000, Expiry::None);
        add(&keyspace, 0, "plain", 90, Expiry::None);
        for key in (10..2000).map(|i| format!("{{large}}:{i}").into_bytes()) {
            assert!(keyspace.lock_wait(Slot::of_key(&key)).db_mut(0).delete(&key, keyspace.hash(&key)));
        }
        assert_shares(&keyspace, Among::All, &[("{large}", 10), ("plain", 90)]);
    }

    #[test]
    fn few_expiring_keys_are_found_among_many_others_of_their_tag() {
        let keyspace = Keyspace::new(2, [1, 2]);
        add(&keyspace, 0, "{tag}kept", 1000, Expiry::None);
        assert!(keyspace.draw(&[0, 1], Among::Expiring, 7).is_none());
        add(&keyspace, 0, "{tag}early", 5, Expiry::At(9));
        add(&keyspace, 1, "late", 15, Expiry::None);
        add(&keyspace, 1, "late", 15, Expiry::At(9));
        assert_shares(&keyspace, Among::Expiring, &[("{tag}early", 25), ("late", 75)]);
    }

    #[test]
    fn a_writer_looks_at_the_weight_whenever_it_may_be_outgrown() {
        for count in (1..3000).chain(u32::MAX - 3..=u32::MAX) {
            assert!(rounded_up(count) >= count && rounded_up(count) - count <= count / 4);
            assert_eq!(Weights::may_be_outgrown(count), rounded_up(count - 1) < count, "{count}");
        }
    }
}
