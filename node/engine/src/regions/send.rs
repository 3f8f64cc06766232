//! What a primary does with a slot's ledger beside commands: it takes batches for other regions from it, and forgets what they all have.
//!
//! The caller holds the global lock shared, and the slot.

use super::fill::all_keys;
use super::losses::Offer;
use super::record::{FORGOTTEN_MAX, conclude, recall_some};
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
    /// The receiver, if it notices by itself that it has lapsed. An older release does so by the first batch.
    receiver: Option<Region>,
    /// With writers the positions hold for this generation of the ledger alone.
    generation: Option<u64>,
}

impl Progress {
    pub fn new(positions: Positions) -> Progress {
        Progress { positions, cursor: None, doublings: 0, receiver: None, generation: None }
    }
    pub(super) fn with_writers(positions: Positions, generation: u64) -> Progress {
        Progress { generation: Some(generation), ..Progress::new(positions) }
    }

    /// Looks whether the receiver has changes of this region that the slot has lost, or has let it lapse. The slot need not be locked.
    /// `is_partial`: the receiver may lack keys that it has evicted.
    #[doc(hidden)]
    pub fn look_for_loss(&self, regions: &Regions, slot: Slot, receiver: Region, is_partial: bool) {
        let (members, is_unfilled) = (regions.members(), regions.is_unfilled(slot));
        let (position, lapsed) = (self.positions.of_region(members.me), self.positions.lapsed(members.me));
        let (mut has_lapsed, mut has_lost) = (false, false);
        if !is_unfilled && (position > Stamp::default() || !lapsed.is_empty()) {
            let mut cell = regions.cell_to_use(slot);
            if cell.has_writer {
                return;
            }
            let (own, tenure) = cell.tenure();
            has_lapsed = own.ledger.needs_refill(&members, receiver, &self.positions);
            has_lost = (tenure.has_lost(members.me, &self.positions)
                || tenure.has_lost_report(&own.ledger, members.me, receiver, &self.positions))
                && !own.ledger.awaits_refill(receiver, &self.positions);
        }
        if has_lapsed || has_lost || regions.losses.stage(slot).is_some() {
            let lapsed = if has_lapsed { lapsed } else { RegionSet::default() };
            regions.losses.notice(slot, Offer { source: receiver, position, is_partial, lapsed });
        }
    }

    /// For a receiver that notices by itself that it has lapsed. `None`: it has, and gets no batch before it is filled again.
    #[doc(hidden)]
    pub fn unless_lapsed(self, regions: &Regions, slot: Slot, receiver: Region) -> Option<Progress> {
        let cell = regions.cell(slot);
        let has_lapsed =
            cell.ledger.as_ref().is_some_and(|own| own.ledger.awaits_refill(receiver, &self.positions));
        (!has_lapsed).then_some(Progress { receiver: Some(receiver), ..self })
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
    /// The receiver's positions hold no more: the slot has a new writer, or has had a full resync. Before slots have writers: the receiver
    /// has changes of this region that the slot has lost, or has lapsed.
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
    if progress.generation.map_or(cell.has_writer, |own| own != generation) {
        return Err(Hindrance::Behind);
    }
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
    let is_first = progress.cursor.is_none() && progress.generation.is_none();
    if is_first && tenure.has_lost(members.me, &progress.positions)
        || progress.receiver.is_some_and(|receiver| own.ledger.awaits_refill(receiver, &progress.positions))
    {
        return Err(Hindrance::Behind);
    }
    let (cursor, _) =
        progress.cursor.get_or_insert_with(|| (Cursor::new(progress.positions.clone(), link), generation));
    let keyspace = &*engine.keyspace;
    let source = Source::new(keyspace, guard, &own.extras, Some(link));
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
    let source = Source::new(&engine.keyspace, guard, &own.extras, Some(link));
    let bytes_max = engine.keyspace.scale().of(BATCH_BYTES);
    let me = regions.members().me;
    let keys = if own.ledger.has_let_lapse(me) { all_keys(guard) } else { Vec::new() };
    let batches = own.ledger.hand_in((&source, &keys), me, tenure, position, bytes_max);
    source.unreadable.take().map_or(Ok(batches), |key| Err(Hindrance::Unreadable(key)))
}

/// What [`tidy_with`] may do beside forgetting.
#[doc(hidden)]
#[derive(Clone, Copy, Default)]
pub struct Chores {
    pub now: WallMs,
    /// All regions know R25.
    pub may_write_sums: bool,
    /// Later stamps are those of a wrong clock. `None`: this node's clock may be the wrong one.
    pub stamp_limit: Option<WallMs>,
    /// The regions that may lapse, and whether the node keeps too much for them.
    pub away: RegionSet,
    pub is_full: bool,
    /// Keys that this node has evicted alone are to come back, in so many parts. 0: they are not.
    pub recall_parts: usize,
}

/// Moves the slot's cut as far as the regions allow that there are now, and forgets some records. False: the slot is paused.
pub fn tidy(engine: &Engine, regions: &Regions, guard: &SlotGuard<'_>) -> bool {
    tidy_with(engine, regions, guard, Chores::default())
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
        piece::push_all(&mut unit, slot, &new);
        cell.replace(Some(Arc::new(new)));
        regions.begin_writer_if_due(slot, &mut cell);
        regions.mark_written(slot, members.others);
    }
    let has_keys = !members.others.is_empty() && !guard.db(DB).is_empty();
    let has_chores = |own: &Arc<SlotLedger>| {
        let ledger = &own.ledger;
        let is_confirmed =
            ledger.is_pending() && members.others.iter().all(|other| ledger.is_synced_with(other));
        ledger.unsettled() > 0 || ledger.has_settled_counters() || is_confirmed
    };
    let lapses =
        cell.ledger.as_ref().is_some_and(|own| own.ledger.is_to_lapse(&members, chores.away, chores.is_full));
    let recalls = chores.recall_parts > 0
        && cell.ledger.as_ref().is_some_and(|own| own.ledger.evicted_keys().len() > 0);
    if has_keys || lapses || recalls || cell.ledger.as_ref().is_some_and(has_chores) {
        let own = cell.open().0;
        if lapses {
            own.ledger.lapse(&members, chores.away);
        }
        if recalls && recall_some(own, chores.recall_parts, members.me, chores.now) || lapses {
            regions.mark_written(slot, members.others);
        }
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
