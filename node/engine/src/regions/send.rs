//! What a primary does with a slot's ledger beside commands: it takes batches for other regions from it, and forgets what they all have.
//!
//! The caller holds the global lock shared, and the slot.

use super::Regions;
use super::record::conclude;
use super::types::kind_of;
use super::values::Source;
use crate::execute::propagate::{Cause, propagate};
use crate::{Engine, Unit};
use regions::{Batch, Cursor, Positions, RegionSet};
use std::sync::atomic::Ordering::Relaxed;
use storage::{Ownership, SlotGuard};

/// A slot is locked for so many bytes of records and values, and for one more value.
const BATCH_BYTES: usize = 64 * 1024;
/// A batch with late entries of a stream costs its receiver all entries behind them. So batches grow while a stream catches up.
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
}

/// Why a slot sends nothing.
#[derive(PartialEq, Eq, Debug)]
pub enum Hindrance {
    /// The receiver has changes of this region that the slot has lost.
    Behind,
    /// The value of this key cannot be read from flash.
    Unreadable(Vec<u8>),
}

/// The next batch for the connection with the number `link`. `None`: there is no news. After an error `progress` is of no use.
pub fn next_batch(
    engine: &Engine,
    regions: &Regions,
    guard: &SlotGuard<'_>,
    progress: &mut Progress,
    link: u64,
    detours: RegionSet,
) -> Result<Option<Batch>, Hindrance> {
    let (members, is_filling) = (regions.members(), regions.is_filling());
    let mut cell = regions.cell(guard.slot());
    if is_filling && !cell.is_filled() || cell.ledger.is_none() && progress.positions == Positions::default()
    {
        return Ok(None);
    }
    let generation = cell.generation;
    let (own, tenure) = cell.tenure();
    progress.cursor.take_if(|(_, of)| *of != generation);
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
        unreadable: Default::default(),
        fetched: Default::default(),
        reader: Default::default(),
    };
    let bytes_max = keyspace.scale().of(BATCH_BYTES) << progress.doublings;
    let batch = own.ledger.next_batch(&source, &members, cursor, detours, bytes_max);
    let stream = kind_of(storage::Kind::Stream);
    let grows = batch.iter().any(|batch| !batch.is_last() && batch.items().any(|item| item.kind == stream));
    progress.doublings = if grows { DOUBLINGS_MAX.min(progress.doublings + 1) } else { 0 };
    if let Some(key) = source.unreadable.take() {
        return Err(Hindrance::Unreadable(key));
    }
    tenure.claim(&own.ledger);
    Ok(batch)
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
