//! The slots of this node that have lost data or have lapsed, on their way to being filled again (R28 of the crate `regions`).
//! Slots with writers never get here, so it is empty unless a node of some region runs release 0.3.0.
//!
//! It is not stored. After a restart the positions of the other regions show the same losses again.

use proto::{Slot, lock};
use regions::{Extras, Region, RegionSet, Stamp, Tenure};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// See the module's head.
#[derive(Default)]
pub struct Losses {
    slots: Mutex<BTreeMap<Slot, Loss>>,
    /// Of all of them, and of those that are closed.
    count: AtomicUsize,
    closed: AtomicUsize,
    /// Since the node has started.
    refilled: AtomicUsize,
}

#[derive(Clone)]
pub struct Loss {
    pub stage: Stage,
    /// The region that is to fill the slot: of those that were asked, it has most of this region's changes.
    pub source: Region,
    /// How far it has them.
    pub position: Stamp,
    /// It may lack keys that it has evicted, so another with the same position is better.
    is_partial: bool,
    /// The regions that have lapsed together with this one. They cannot fill it.
    lapsed: RegionSet,
    pub(super) before: Option<Before>,
}

/// What is left of a slot's ledger when the slot is emptied.
#[derive(Clone, Default)]
pub(super) struct Before {
    pub tenure: Option<Tenure>,
    /// Of the keys that the slot keeps, since its source has evicted them.
    pub extras: Extras,
}

/// What is known of a region that could fill a slot. The fields are those of [`Loss`].
pub(super) struct Offer {
    pub source: Region,
    pub position: Stamp,
    pub is_partial: bool,
    pub lapsed: RegionSet,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The slot sends nothing any more.
    Noticed,
    /// Commands on it are refused.
    Closed,
    /// The source has adopted its changes, and may fill it.
    HandedIn,
}

impl Losses {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count.load(Relaxed) == 0
    }
    #[inline]
    pub(super) fn has_closed(&self) -> bool {
        self.closed.load(Relaxed) > 0
    }
    #[inline]
    pub fn stage(&self, slot: Slot) -> Option<Stage> {
        if self.is_empty() { None } else { lock(&self.slots).get(&slot).map(|loss| loss.stage) }
    }
    pub fn refilled(&self) -> usize {
        self.refilled.load(Relaxed)
    }
    /// Whether some of them have lapsed in another region.
    pub fn has_lapsed(&self) -> bool {
        lock(&self.slots).values().any(|loss| !loss.lapsed.is_empty())
    }
    /// The slots at a stage, each with its source and that region's position.
    pub fn at(&self, stage: Stage) -> Vec<(Slot, Region, Stamp)> {
        let slots = lock(&self.slots);
        let at_stage = slots.iter().filter(|(_, loss)| loss.stage == stage);
        at_stage.map(|(slot, loss)| (*slot, loss.source, loss.position)).collect()
    }

    /// A region has what the slot has lost.
    pub(super) fn notice(&self, slot: Slot, Offer { source, position, is_partial, lapsed }: Offer) {
        let mut slots = lock(&self.slots);
        let first = Loss { stage: Stage::Noticed, source, position, is_partial, lapsed, before: None };
        let loss = slots.entry(slot).or_insert(first);
        loss.lapsed = loss.lapsed.union(lapsed);
        let rank =
            |source, position, is_partial: bool| (!loss.lapsed.contains(source), position, !is_partial);
        let is_better =
            rank(source, position, is_partial) > rank(loss.source, loss.position, loss.is_partial);
        if loss.stage != Stage::HandedIn && is_better {
            (loss.source, loss.position, loss.is_partial) = (source, position, is_partial);
        }
        self.count.store(slots.len(), Relaxed);
    }

    /// Changes all of them, and drops those for which `keep` is false. Slots are closed only under the exclusive global lock.
    pub fn retain(&self, mut keep: impl FnMut(Slot, &mut Loss) -> bool) {
        let mut slots = lock(&self.slots);
        slots.retain(|slot, loss| keep(*slot, loss));
        self.count.store(slots.len(), Relaxed);
        self.closed.store(slots.values().filter(|loss| loss.stage >= Stage::Closed).count(), Relaxed);
    }

    /// The slot is about to be emptied, maybe not for the first time.
    pub(super) fn keep(&self, slot: Slot, before: Before) {
        if let Some(loss) = lock(&self.slots).get_mut(&slot) {
            loss.before.get_or_insert(before);
        }
    }
    /// The slot is filled.
    pub(super) fn end(&self, slot: Slot) -> Option<Loss> {
        let mut slots = lock(&self.slots);
        let loss = slots.remove(&slot)?;
        self.count.store(slots.len(), Relaxed);
        self.refilled.fetch_add(1, Relaxed);
        self.closed.fetch_sub(usize::from(loss.stage >= Stage::Closed), Relaxed);
        Some(loss)
    }
}
