//! Ledgers and the registry as pieces (`slot_state/piece.rs`). The subject of one is a slot, the registry, or all ledgers.

use super::state::{Cell, Ledgers};
use super::{DB, Regions};
use crate::execute::propagate::{Cause, propagate};
use crate::slot_state::piece::{self, Kind};
use crate::{Args, Engine, Error, Unit};
use proto::Slot;
use regions::{Region, Registry, SlotLedger};
use std::sync::Arc;

/// Name of the fields of an RDB file that hold pieces.
pub const AUX: &[u8] = Kind::Regions.aux();

/// Its text follows. Nothing follows: the node belongs to no region.
const REGISTRY: u16 = u16::MAX;
/// No slot has a ledger any more.
const NO_LEDGERS: u16 = u16::MAX - 1;

const DAMAGED: Error = Error::text("ERR A piece of a region's ledger is damaged, or is of a later release");

pub(super) fn head(subject: u16) -> [u8; 6] {
    Kind::Regions.head(subject)
}

fn split(piece: &[u8]) -> Option<(u16, &[u8])> {
    Kind::Regions.split(piece)
}

/// The piece of regions that a command carries.
#[inline]
pub fn of_command<'a>(args: Args<'a>) -> Option<&'a [u8]> {
    piece::of_command(args).filter(|piece| Kind::of(piece) == Some(Kind::Regions))
}

/// The slot that a piece is about.
pub fn slot_of(piece: &[u8]) -> Option<Slot> {
    Slot::new(split(piece)?.0)
}

pub fn of_registry(registry: Option<&Registry>) -> Vec<u8> {
    [&head(REGISTRY), registry.map(Registry::to_text).unwrap_or_default().as_bytes()].concat()
}

/// The pieces of whole ledgers, each made when it is asked for. `source`: they are for a new region, from this one.
pub fn of_ledgers(ledgers: Ledgers, source: Option<Region>) -> impl Iterator<Item = Vec<u8>> + Send {
    ledgers.into_iter().flat_map(move |(slot, own)| match source {
        None => own.pieces(&head(slot.number())),
        Some(source) => own.copy_for_new_region(source).pieces(&head(slot.number())),
    })
}

impl Regions {
    /// Takes a piece from a primary, a file or the source of a slot move. `is_cluster`: the voters say which regions there are.
    pub fn take_piece(&self, piece: &[u8], is_cluster: bool) -> Result<(), Error> {
        match split(piece).ok_or(DAMAGED)? {
            (REGISTRY, _) if is_cluster => {}
            (REGISTRY, []) => self.set_registry(None),
            (REGISTRY, text) => {
                self.set_registry(Some(
                    str::from_utf8(text).ok().and_then(Registry::from_text).ok_or(DAMAGED)?,
                ));
            }
            (NO_LEDGERS, _) => drop(self.replace_ledgers(None)),
            (slot, _) => {
                self.cell_to_fill(Slot::new(slot).ok_or(DAMAGED)?).take_piece(piece)?;
                self.recalls.note_lacking();
            }
        }
        Ok(())
    }

    pub(crate) fn snapshot(&self, slots: &[Slot]) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        of_ledgers(self.ledgers(slots.iter().copied()), None)
    }

    /// The piece that drops all ledgers.
    pub(crate) fn piece_of_nothing() -> [u8; 6] {
        head(NO_LEDGERS)
    }

    pub(crate) fn drop_slot(&self, slot: Slot, unit: &mut Unit) {
        if self.has_ledger(slot) {
            reset(&mut self.cell(slot), slot, unit);
        }
    }
}

impl Cell {
    pub(super) fn take_piece(&mut self, piece: &[u8]) -> Result<(), Error> {
        let (_, rest) = split(piece).ok_or(DAMAGED)?;
        let ledger = self.replace(None);
        if rest == SlotLedger::RESET {
            return Ok(());
        }
        Arc::make_mut(self.ledger.insert(ledger.unwrap_or_default())).take_piece(rest).map_err(|_| DAMAGED)
    }
}

pub(super) fn push(unit: &mut Unit, piece: &[u8]) {
    piece::push(unit, DB, piece);
}

pub(super) fn push_ahead(unit: &mut Unit, piece: &[u8]) {
    unit.push_ahead(DB, &[b"PING", piece]);
}

/// Gives the other copies of a slot its whole ledger.
pub(super) fn push_all(unit: &mut Unit, slot: Slot, own: &SlotLedger) {
    for piece in own.pieces(&head(slot.number())) {
        push(unit, &piece);
    }
}

/// Removes the ledger of a locked slot, if it has one.
pub(super) fn reset(cell: &mut Cell, slot: Slot, unit: &mut Unit) {
    if cell.replace(None).is_some() {
        push(unit, &[&head(slot.number()), SlotLedger::RESET].concat());
    }
}

/// Tells a single server's replicas and its log of a new registry. Under the exclusive global lock.
pub fn append_registry(engine: &Engine, registry: Option<&Registry>) {
    append(engine, &of_registry(registry));
}

/// Removes all ledgers, also at replicas. Under the exclusive global lock. Returns them.
pub fn drop_ledgers(engine: &Engine, regions: &Regions) -> Ledgers {
    append(engine, &Regions::piece_of_nothing());
    regions.replace_ledgers(None)
}

fn append(engine: &Engine, piece: &[u8]) {
    let mut unit = Unit::default();
    push(&mut unit, piece);
    propagate(engine, None, &unit, Cause::Command);
}
