//! What a slot carries beside its keys: its ledger for other regions, and its outboxes and positions of change feeds. Replicas, files and
//! slot migrations get all of it as pieces (`piece.rs`), and know nothing of its kinds.
//!
//! Invariant: the state that belongs to a write is in the same unit as the write.

pub mod piece;

use crate::feeds::Feeds;
use crate::regions::Regions;
use crate::{Error, Unit};
use piece::Kind;
use proto::Slot;
use std::any::Any;

/// The state of all slots. A kind is `None` where an engine cannot have it.
#[derive(Clone, Copy, Default)]
pub struct SlotState<'a> {
    pub regions: Option<&'a Regions>,
    pub feeds: Option<&'a Feeds>,
}

/// Fields of a snapshot: name and value. Each is made when it is asked for.
pub type AuxFields = Box<dyn Iterator<Item = (&'static [u8], Vec<u8>)> + Send>;

impl SlotState<'_> {
    /// Takes a piece from a primary, a file or the source of a slot migration.
    pub fn take_piece(self, piece: &[u8], is_cluster: bool) -> Result<(), Error> {
        match (Kind::of(piece), self.regions, self.feeds) {
            (Some(Kind::Regions), Some(regions), _) => regions.take_piece(piece, is_cluster),
            (Some(Kind::Feeds), _, Some(feeds)) => feeds.take_piece(piece),
            _ => Err(Error::text("ERR A piece of a slot's state is damaged, or is of a later release")),
        }
    }

    /// The state of some slots. Under the exclusive global lock it is that of one instant.
    pub fn snapshot(self, slots: &[Slot]) -> AuxFields {
        let of_regions = self.regions.map(|regions| regions.snapshot(slots)).into_iter().flatten();
        let of_feeds = self.feeds.map(|feeds| feeds.snapshot(slots)).into_iter().flatten();
        let named = |kind: Kind| move |piece| (kind.aux(), piece);
        Box::new(of_regions.map(named(Kind::Regions)).chain(of_feeds.map(named(Kind::Feeds))))
    }

    pub fn has(self, slot: Slot) -> bool {
        self.regions.is_some_and(|regions| regions.has_ledger(slot))
            || self.feeds.is_some_and(|feeds| feeds.has(slot))
    }

    /// Drops the state of a locked slot that is another node's now, or is about to arrive again.
    pub(crate) fn drop_slot(self, slot: Slot, unit: &mut Unit) {
        if let Some(regions) = self.regions {
            regions.drop_slot(slot, unit);
        }
        if let Some(feeds) = self.feeds {
            feeds.drop_slot(slot, unit);
        }
    }

    /// Adds the pieces that tell replicas and the log that no slot has any state.
    pub(crate) fn push_emptied(self, unit: &mut Unit) {
        if self.regions.is_some_and(Regions::has_ledgers) {
            piece::push(unit, 0, &Regions::piece_of_nothing());
        }
        if self.feeds.is_some_and(Feeds::is_any) {
            piece::push(unit, 0, &Feeds::piece_of_nothing());
        }
    }

    /// Puts the state that came with other data in the place of all. Under the exclusive global lock. Returns what is to be freed.
    pub fn replace(self, next: SlotState<'_>) -> Option<Box<dyn Any + Send>> {
        if let Some(feeds) = self.feeds {
            feeds.replace(next.feeds);
        }
        let ledgers = self.regions?.replace_ledgers(next.regions);
        (!ledgers.is_empty()).then(|| Box::new(ledgers) as _)
    }
}
