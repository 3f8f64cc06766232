//! What a primary does with a slot's ledger beside commands: it takes batches for other regions from it, and forgets what they all have.
//!
//! The caller holds the global lock shared, and the slot.

use super::Regions;
use super::record::conclude;
use super::types::kind_of;
use super::values::Source;
use crate::execute::propagate::{Cause, propagate};
use crate::{Engine, Unit};
use proto::Slot;
use regions::{Batch, Cursor, Positions, RegionSet, WrittenBatch};
use std::sync::atomic::Ordering::Relaxed;
use storage::{KeyAhead, Keyspace, Ownership, SlotGuard};

/// A slot is locked for so many bytes of records and values, and for one more value.
const BATCH_BYTES: usize = 64 * 1024;
/// A batch costs its receiver all entries of a stream behind a late one, and all of a document. So batches grow while these catch up.
const GROWING: [storage::Kind; 2] = [storage::Kind::Stream, storage::Kind::Json];
const DOUBLINGS_MAX: u32 = 7;

/// How far a connection has come with a slot.
pub struct Progress {
    /// As the receiver has named them.
    positions: Positions,
    /// With the generation of the ledger that it is for.
    cursor: Option<(Cursor, u64)>,
    /// Of the size of the next batch.
    doublings: u32,
}

impl Progress {
    pub fn new(positions: Positions) -> Progress {
        Progress { positions, cursor: None, doublings: 0 }
    }

    /// Adds the first keys that the slot's next batch will read. The slot need not be locked.
    #[inline]
    pub fn keys_ahead(&self, keyspace: &Keyspace, regions: &Regions, slot: Slot, into: &mut Vec<KeyAhead>) {
        /// Choice: those of sixteen slots fit into the first-level cache.
        const ENTRIES_MAX: usize = 8;
        if !regions.may_have_last_set(slot)
            && let Some((cursor, _)) = &self.cursor
            && let Some(cell) = regions.cell_if_free(slot)
            && let Some(own) = &cell.ledger
        {
            own.ledger.keys_ahead(cursor, ENTRIES_MAX, &mut |key| {
                into.push(KeyAhead { slot, hash: keyspace.hash(key) })
            });
        }
    }
}

/// Why a slot sends nothing.
#[derive(PartialEq, Eq, Debug)]
pub enum Hindrance {
    /// The receiver has changes of this region that the slot has lost.
    Behind,
    /// The value of this key cannot be read from flash.
    Unreadable(Vec<u8>),
}

/// As [`write_batch`], decoded. `None`: there is no news.
pub fn next_batch(
    engine: &Engine,
    regions: &Regions,
    guard: &SlotGuard<'_>,
    progress: &mut Progress,
    link: u64,
    detours: RegionSet,
) -> Result<Option<Batch>, Hindrance> {
    let mut batch = WrittenBatch::default();
    let has_news = write_batch(engine, regions, guard, progress, link, detours, &mut batch)?;
    Ok(has_news.then(|| Batch::decode(batch.bytes()).expect("it was written here")))
}

/// Writes the next batch for the connection with the number `link`. False: there is no news. After an error `progress` is of no use.
pub fn write_batch(
    engine: &Engine,
    regions: &Regions,
    guard: &SlotGuard<'_>,
    progress: &mut Progress,
    link: u64,
    detours: RegionSet,
    batch: &mut WrittenBatch,
) -> Result<bool, Hindrance> {
    let (members, is_filling) = (regions.members(), regions.is_filling());
    let mut cell = regions.cell(guard.slot());
    if is_filling && !cell.is_filled() || cell.ledger.is_none() && progress.positions == Positions::default()
    {
        return Ok(false);
    }
    let generation = cell.generation;
    progress.cursor.take_if(|(_, of)| *of != generation);
    let is_written = progress
        .cursor
        .as_mut()
        .is_some_and(|(cursor, _)| cell.last_set.write_batch(&members, cursor, detours, batch));
    let (own, tenure) = cell.tenure();
    if is_written {
        tenure.claim(&own.ledger);
        return Ok(true);
    }
    if progress.cursor.is_none() && tenure.has_lost(members.me, &progress.positions) {
        regions.is_behind.store(true, Relaxed);
        return Err(Hindrance::Behind);
    }
    let (cursor, _) =
        progress.cursor.get_or_insert_with(|| (Cursor::new(progress.positions.clone(), link), generation));
    let (keyspace, extras) = (&*engine.keyspace, &own.extras);
    let source = Source {
        keyspace,
        guard,
        extras,
        link,
        unreadable: Default::default(),
        fetched: Default::default(),
        reader: Default::default(),
    };
    let bytes_max = keyspace.scale().of(BATCH_BYTES) << progress.doublings;
    let has_news = own.ledger.write_batch(&source, &members, cursor, detours, bytes_max, batch);
    let grows = !batch.is_last() && GROWING.into_iter().any(|kind| batch.has_items_of(kind_of(kind)));
    progress.doublings = if grows { DOUBLINGS_MAX.min(progress.doublings + 1) } else { 0 };
    if let Some(key) = source.unreadable.take() {
        return Err(Hindrance::Unreadable(key));
    }
    tenure.claim(&own.ledger);
    Ok(has_news)
}

/// Moves the slot's cut as far as the regions allow that there are now, and forgets some records. False: the slot is paused.
pub fn tidy(engine: &Engine, regions: &Regions, guard: &SlotGuard<'_>) -> bool {
    let (slot, members) = (guard.slot(), regions.members());
    if guard.state().ownership != Ownership::Serving {
        return false;
    }
    if regions.is_unfilled(slot) {
        return true;
    }
    let (mut cell, mut unit, mut piece) = (regions.cell(slot), Unit::default(), Vec::new());
    if cell.ledger.as_ref().is_some_and(|own| own.ledger.unsettled() > 0) {
        conclude(regions, &members, slot, cell.open().0, &mut unit, Some(&mut piece));
    }
    if !unit.is_empty() {
        propagate(engine, Some(slot), &unit, Cause::Expiry);
    }
    true
}
