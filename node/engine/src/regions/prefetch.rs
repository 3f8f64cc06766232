//! Asks the CPU for the ledgers that are about to be written or sent. All of it is guesses, on which no result depends.

use super::Regions;
use super::state::{Cell, Line};
use proto::Slot;
use regions::SlotLedger;
use std::sync::atomic::{AtomicPtr, AtomicU16, Ordering::Relaxed};
use storage::prefetch_from;

/// The start of a [`Line`], with all but the copy of its last SET.
const HEAD_BYTES: usize = 128;
/// An entry of a log, about.
const ENTRY_BYTES: usize = 72;

/// Where a slot's memory was after its last change. Nobody reads through the pointers.
#[derive(Default)]
pub(super) struct Hints {
    ledger: AtomicPtr<u8>,
    log_end: AtomicPtr<u8>,
    /// What a write searches.
    searched: AtomicPtr<u8>,
    searched_bytes: AtomicU16,
    /// Of the copy of its last SET, behind [`HEAD_BYTES`]. 0: there is none.
    set_bytes: AtomicU16,
}

impl Line {
    #[inline]
    fn prefetch_ledger(&self) {
        let ledger = self.hints.ledger.load(Relaxed);
        if !ledger.is_null() {
            // The counts of its `Arc` stand before it.
            prefetch_lines::<{ 16 + size_of::<SlotLedger>() }>(ledger.wrapping_sub(16));
        }
    }
    /// What a write appends to.
    #[inline]
    fn prefetch_ends(&self) {
        let Hints { log_end, searched, searched_bytes, .. } = &self.hints;
        prefetch_lines::<ENTRY_BYTES>(log_end.load(Relaxed));
        prefetch_from(searched.load(Relaxed), searched_bytes.load(Relaxed).into());
        self.prefetch_set();
    }
    #[inline]
    fn prefetch_set(&self) {
        let start = std::ptr::from_ref(self).cast::<u8>().wrapping_add(HEAD_BYTES);
        prefetch_from(start, self.hints.set_bytes.load(Relaxed).into());
    }
}

/// Without a loop. The last line may be left out if `start` is not the start of one.
#[inline(always)]
fn prefetch_lines<const BYTES: usize>(start: *const u8) {
    (0..BYTES.div_ceil(64)).for_each(|line| storage::prefetch(start.wrapping_add(64 * line)));
}

impl Regions {
    /// The first stage of [`Regions::prefetch`].
    #[inline]
    pub fn prefetch_cells(&self, slots: &[Slot]) {
        slots
            .iter()
            .for_each(|slot| prefetch_lines::<HEAD_BYTES>(std::ptr::from_ref(self.line(*slot)).cast()));
    }

    /// For slots that are about to be written, or else whose last changes are about to be sent.
    pub fn prefetch(&self, slots: &[Slot], are_written: bool) {
        for slot in slots {
            let line = self.line(*slot);
            if are_written {
                line.prefetch_ledger();
                line.prefetch_ends();
            } else if self.may_have_last_set(*slot) {
                line.prefetch_set();
            } else {
                line.prefetch_ledger();
                prefetch_from(
                    line.hints.log_end.load(Relaxed).wrapping_sub(2 * ENTRY_BYTES),
                    2 * ENTRY_BYTES,
                );
            }
        }
    }

    /// Whether the slot's next batch is likely to read neither its ledger nor its keys.
    #[inline]
    pub(super) fn may_have_last_set(&self, slot: Slot) -> bool {
        self.line(slot).hints.set_bytes.load(Relaxed) > 0
    }

    /// After a slot's ledger has changed.
    #[inline]
    pub(super) fn note_memory(&self, slot: Slot, cell: &Cell) {
        let (hints, Some(own)) = (&self.line(slot).hints, cell.ledger.as_deref()) else { return };
        let (log_end, searched) = own.ledger.memory_ahead();
        hints.ledger.store(std::ptr::from_ref(own).cast_mut().cast(), Relaxed);
        hints.log_end.store(log_end.cast_mut(), Relaxed);
        hints.searched.store(searched.start.cast_mut(), Relaxed);
        hints
            .searched_bytes
            .store((searched.end.addr().saturating_sub(searched.start.addr()) + 1) as u16, Relaxed);
        let set_bytes = cell.last_set.spare_bytes().map_or(0, |spare| size_of::<Line>() - HEAD_BYTES - spare);
        hints.set_bytes.store(set_bytes as u16, Relaxed);
    }
}
