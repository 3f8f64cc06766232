//! What a primary does with a slot's ledger beside commands: it takes batches for other regions from it, and forgets what they all have.
//!
//! The caller holds the global lock shared, and the slot.

use super::record::{FORGOTTEN_MAX, conclude};
use super::types::kind_of;
use super::values::Source;
use super::{DB, Regions, piece};
use crate::execute::propagate::{Cause, propagate};
use crate::{Engine, Unit};
use proto::{Slot, WallMs};
use regions::{Batch, Cursor, Positions, Region, RegionSet, SlotLedger, Stamp, WrittenBatch};
use std::sync::Arc;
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

    /// Looks whether the receiver has changes of this region that the slot has lost. The slot need not be locked.
    #[doc(hidden)]
    pub fn look_for_loss(&self, regions: &Regions, slot: Slot, receiver: Region) {
        let (me, is_unfilled) = (regions.members().me, regions.is_unfilled(slot));
        let position = self.positions.of_region(me);
        let has_lost = || regions.cell_to_use(slot).tenure().1.has_lost(me, &self.positions);
        if regions.losses.stage(slot).is_some() || position > Stamp::default() && !is_unfilled && has_lost() {
            regions.losses.notice(slot, receiver, position);
        }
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
    if regions.losses.stage(guard.slot()).is_some() {
        return Ok(false);
    }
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
        return Err(Hindrance::Behind);
    }
    let (cursor, _) =
        progress.cursor.get_or_insert_with(|| (Cursor::new(progress.positions.clone(), link), generation));
    let keyspace = &*engine.keyspace;
    let source = Source::new(keyspace, guard, &own.extras, link);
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

/// The batches with the changes of a slot that has lost data, for a region with this position (R28).
#[doc(hidden)]
pub fn hand_in(
    engine: &Engine,
    regions: &Regions,
    guard: &SlotGuard<'_>,
    position: Stamp,
    link: u64,
) -> Result<Vec<Batch>, Hindrance> {
    let mut cell = regions.cell(guard.slot());
    if cell.ledger.is_none() {
        return Ok(Vec::new());
    }
    let (own, tenure) = cell.tenure();
    let source = Source::new(&engine.keyspace, guard, &own.extras, link);
    let bytes_max = engine.keyspace.scale().of(BATCH_BYTES);
    let batches = own.ledger.hand_in(&source, regions.members().me, tenure, position, bytes_max);
    source.unreadable.take().map_or(Ok(batches), |key| Err(Hindrance::Unreadable(key)))
}

/// What [`tidy_with`] may do beside forgetting.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct Chores {
    pub now: WallMs,
    /// All regions know R25.
    pub may_write_sums: bool,
    /// Later stamps are those of a wrong clock. `None`: this node's clock may be the wrong one.
    pub stamp_limit: Option<WallMs>,
}

/// Moves the slot's cut as far as the regions allow that there are now, and forgets some records. False: the slot is paused.
pub fn tidy(engine: &Engine, regions: &Regions, guard: &SlotGuard<'_>) -> bool {
    tidy_with(engine, regions, guard, Chores { now: WallMs(0), may_write_sums: false, stamp_limit: None })
}

/// As [`tidy`], with more.
#[doc(hidden)]
pub fn tidy_with(engine: &Engine, regions: &Regions, guard: &SlotGuard<'_>, chores: Chores) -> bool {
    let (slot, members) = (guard.slot(), regions.members());
    if guard.state().ownership != Ownership::Serving {
        return false;
    }
    if regions.is_unfilled(slot) || !regions.takes_batches() {
        return true;
    }
    let (mut cell, mut unit, mut piece) = (regions.cell_to_use(slot), Unit::default(), Vec::new());
    if let Some((own, limit)) = cell.ledger.as_ref().zip(chores.stamp_limit)
        && own.ledger.needs_new_stamps(limit)
    {
        let mut new = SlotLedger::clone(own);
        new.restamp(members.me, chores.now, limit);
        new.pieces(&piece::head(slot.number())).iter().for_each(|piece| piece::push(&mut unit, piece));
        cell.replace(Some(Arc::new(new)));
        regions.mark_written(slot, members.others);
    }
    let has_keys = !members.others.is_empty() && !guard.db(DB).is_empty();
    let has_chores = |own: &Arc<SlotLedger>| own.ledger.unsettled() > 0 || own.ledger.has_settled_counters();
    if has_keys || cell.ledger.as_ref().is_some_and(has_chores) {
        let own = cell.open().0;
        let writes_sums = chores.may_write_sums && own.ledger.has_settled_counters();
        if writes_sums {
            own.ledger.write_sums(members.me, chores.now, FORGOTTEN_MAX);
        }
        if writes_sums && own.ledger.has_settled_counters() {
            regions.mark_untidy(slot);
        }
        if writes_sums || has_keys && own.ledger.give_first_stamp(members.me, chores.now) {
            regions.mark_written(slot, members.others);
        }
        conclude(regions, &members, slot, own, &mut unit, Some(&mut piece));
    }
    if !unit.is_empty() {
        propagate(engine, Some(slot), &unit, Cause::Expiry);
    }
    true
}
