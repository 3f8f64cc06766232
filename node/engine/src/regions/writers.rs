//! The writers that this node begins for its slots (R34), and the resyncs that they wait for (R35). None of this is stored.
//!
//! Invariant: with writers, a primary neither changes a slot nor tells of it before it has begun a writer for it.

use super::state::Cell;
use super::{Regions, SlotSet};
use proto::{Slot, SplitMix, lock};
use regions::{Region, RegionSet, WriterId};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// See the module's head.
#[derive(Default)]
pub(super) struct Writers {
    /// The ids of writers are drawn from it.
    seed: AtomicU64,
    /// The node has begun to take writes without all resyncs.
    is_unsure: AtomicBool,
    /// Resyncs that were merged since the start, and the full ones among them.
    resyncs: AtomicU64,
    full_resyncs: AtomicU64,
    /// Who holds it takes no cell.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The slots whose writers may be pending.
    pending: SlotSet,
    /// For each region, the slots that cannot be merged with it until an operator has chosen.
    stopped: BTreeMap<Region, SlotSet>,
    /// The regions that have sent a full resync, and may have more to send.
    mending: RegionSet,
    /// What has arrived of resyncs that come in parts.
    parts: BTreeMap<(Slot, Region), Vec<u8>>,
}

impl Writers {
    /// Most slots get the same one, so that what they send and store can be compressed.
    fn id_for(&self, generation: u64) -> WriterId {
        let state = self.seed.load(Relaxed).wrapping_add(generation.wrapping_mul(SplitMix::STEP));
        WriterId::new(SplitMix(state).draw())
    }

    /// Drops what it has of all other regions than these.
    pub fn keep_only(&self, others: RegionSet) {
        let mut state = lock(&self.state);
        state.stopped.retain(|region, _| others.contains(*region));
        state.parts.retain(|(_, region), _| others.contains(*region));
    }

    /// The slot waits for a resync from each region again.
    fn note_pending(&self, slot: Slot) {
        let mut state = lock(&self.state);
        state.pending.insert(slot);
        for stopped in state.stopped.values_mut() {
            stopped.remove(slot);
        }
    }

    pub fn note_resync(&self, slot: Slot, sender: Region, is_full: bool) {
        self.resyncs.fetch_add(1, Relaxed);
        if is_full {
            self.full_resyncs.fetch_add(1, Relaxed);
            self.note_pending(slot);
            self.note_mending(sender);
        }
        self.set_stopped(slot, sender, false);
    }

    /// The region has shown that a slot has lost data.
    pub fn note_mending(&self, sender: Region) {
        let mut state = lock(&self.state);
        state.mending = state.mending.with(sender);
    }

    pub fn set_stopped(&self, slot: Slot, other: Region, is_stopped: bool) {
        let stopped = &mut lock(&self.state).stopped;
        if is_stopped {
            stopped.entry(other).or_default().insert(slot);
        } else if let Some(slots) = stopped.get_mut(&other) {
            slots.remove(slot);
        }
    }

    /// Takes the parts of a resync that have arrived.
    pub fn take_parts(&self, slot: Slot, sender: Region) -> Vec<u8> {
        lock(&self.state).parts.remove(&(slot, sender)).unwrap_or_default()
    }
    pub fn keep_parts(&self, slot: Slot, sender: Region, parts: Vec<u8>) {
        lock(&self.state).parts.insert((slot, sender), parts);
    }
}

#[doc(hidden)]
impl Regions {
    /// At the start of a process. No other process may have the same number.
    pub fn seed_writers(&self, random: u64) {
        self.writers.seed.store(random, Relaxed);
    }

    /// The node takes writes from now on, and some region has not told it what it has lost.
    pub fn note_unsure(&self) {
        self.writers.is_unsure.store(true, Relaxed);
    }

    /// The least sequence number for a new entry of a stream. Entries that the slot has lost may have the usual ones.
    pub(super) fn sequence_min(&self, slot: Slot) -> u64 {
        /// Choice: no process adds so many entries in one millisecond, and the ids stay exact as floats.
        const BITS: u32 = 24;
        let is_unsure = self.writers.is_unsure.load(Relaxed)
            && self.cell_to_use(slot).ledger.as_ref().is_some_and(|own| own.ledger.is_pending());
        if is_unsure { (1 + self.writers.seed.load(Relaxed) % (1 << BITS)) << BITS } else { 0 }
    }

    /// A slot that is being filled begins its writer afterwards.
    #[inline(never)]
    pub(super) fn begin_writer_if_due(&self, slot: Slot, cell: &mut Cell) {
        let has_writers =
            self.has_writers() || cell.ledger.as_ref().is_some_and(|own| own.ledger.has_writers());
        if has_writers && (cell.is_filled() || !self.is_filling()) && self.losses.stage(slot).is_none() {
            self.begin_writer(slot, cell, None);
        }
    }

    /// `yields_to`: the region whose data the slot is to take where the merge cannot decide.
    pub(super) fn begin_writer(&self, slot: Slot, cell: &mut Cell, yields_to: Option<Region>) {
        let (members, id, ledger) =
            (self.members(), self.writers.id_for(cell.generation), &mut cell.open().0.ledger);
        match yields_to {
            Some(other) => ledger.yield_to(members.me, other, id),
            None => ledger.begin_writer(members.me, id),
        }
        (cell.has_writer, cell.generation) = (true, cell.generation + 1);
        self.writers.note_pending(slot);
        self.mark_written(slot, members.others);
    }

    /// Those of some slots that wait for a resync from a region, and can get one.
    pub fn awaiting_resync(&self, region: Region, of: &SlotSet) -> SlotSet {
        let stopped = self.stopped_slots(region, of);
        let pending = lock(&self.writers.state).pending.clone();
        let mut awaiting = SlotSet::default();
        for slot in pending.iter() {
            let cell = self.cell(slot);
            let Some(own) = cell.ledger.as_ref().filter(|own| cell.has_writer && own.ledger.is_pending())
            else {
                lock(&self.writers.state).pending.remove(slot);
                continue;
            };
            if of.contains(slot) && !stopped.contains(slot) && !own.ledger.is_synced_with(region) {
                awaiting.insert(slot);
            }
        }
        awaiting
    }

    /// For the slot's primary: whether its writer waits for a resync from some region. After a start it begins that writer.
    pub fn is_pending(&self, slot: Slot) -> bool {
        self.cell_to_use(slot).ledger.as_ref().is_some_and(|own| own.ledger.is_pending())
    }

    /// Whether some of these slots have lost data, and others still wait for the region that has brought it back.
    pub fn is_mending(&self, of: &SlotSet) -> bool {
        let senders = lock(&self.writers.state).mending;
        for sender in senders.iter() {
            if self.members().others.contains(sender) && !self.awaiting_resync(sender, of).is_empty() {
                return true;
            }
            let mut state = lock(&self.writers.state);
            state.mending = state.mending.without(sender);
        }
        false
    }

    /// How many of some slots have put off a region's full resync until the other regions are heard.
    pub fn slots_put_off(&self, region: Region, of: &SlotSet) -> usize {
        if !lock(&self.writers.state).mending.contains(region) {
            return 0;
        }
        let has_put_off =
            |slot: &Slot| self.cell(*slot).ledger.as_ref().is_some_and(|own| own.ledger.has_put_off(region));
        self.awaiting_resync(region, of).iter().filter(has_put_off).count()
    }

    /// Those of some slots that cannot be merged with a region until an operator has chosen.
    pub fn stopped_slots(&self, region: Region, of: &SlotSet) -> SlotSet {
        let state = lock(&self.writers.state);
        let stopped = state.stopped.get(&region).into_iter().flat_map(SlotSet::iter);
        stopped.filter(|slot| of.contains(*slot)).collect()
    }

    pub fn are_all_stopped(&self, region: Region, slots: &SlotSet) -> bool {
        lock(&self.writers.state).stopped.get(&region).is_some_and(|stopped| stopped.contains_all(slots))
    }

    /// Whether a slot cannot be merged with some region until an operator has chosen.
    pub(super) fn is_stopped(&self, slot: Slot) -> bool {
        lock(&self.writers.state).stopped.values().any(|stopped| stopped.contains(slot))
    }

    /// Those slots take the other region's data where the merge cannot decide. Returns their number.
    pub fn yield_to(&self, other: Region, of: &SlotSet) -> usize {
        let stopped = self.stopped_slots(other, of);
        for slot in stopped.iter() {
            self.begin_writer(slot, &mut self.cell_to_fill(slot), Some(other));
        }
        stopped.len()
    }

    /// Resyncs that were merged since the start.
    pub fn resyncs(&self) -> u64 {
        self.writers.resyncs.load(Relaxed)
    }
    pub fn full_resyncs(&self) -> u64 {
        self.writers.full_resyncs.load(Relaxed)
    }
}
