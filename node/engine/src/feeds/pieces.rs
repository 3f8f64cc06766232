//! Outboxes and positions as state of their slots. A piece without a body drops all that its subject has.

use super::feed::ChangeFeed;
use super::state::Feeds;
use crate::execute::propagate::propagate;
use crate::slot_state::piece::{self, Kind};
use crate::{Cause, Engine, Error, Unit};
use changes::{Outbox, Piece};
use proto::Slot;
use std::collections::BTreeSet;

const ALL_SLOTS: u16 = u16::MAX;
/// Of a piece in a snapshot. Choice: well below the lowest `proto-max-bulk-len`.
const SECTION_BYTES: usize = 256 << 10;

const DAMAGED: Error = Error::text("ERR A piece of a change feed is damaged, or is of a later release");

impl ChangeFeed {
    /// `slot`: the one that the piece moves with.
    pub(super) fn write_piece(&self, slot: Option<Slot>, piece: &Piece<'_>, out: &mut Vec<u8>) {
        out.extend_from_slice(&Kind::Feeds.head(slot.map_or(ALL_SLOTS, Slot::number)));
        piece.write(&self.id, out);
    }

    pub(crate) fn piece(&self, slot: Option<Slot>, piece: &Piece<'_>) -> Vec<u8> {
        let mut out = Vec::new();
        self.write_piece(slot, piece, &mut out);
        out
    }
}

impl Feeds {
    /// Takes a piece from a primary, a file or the source of a slot migration. `Err`: nothing has changed.
    pub(crate) fn take_piece(&self, bytes: &[u8]) -> Result<(), Error> {
        match Kind::Feeds.split(bytes).ok_or(DAMAGED)? {
            (ALL_SLOTS, []) => self.replace(None),
            (slot, []) => self.clear_slot(Slot::new(slot).ok_or(DAMAGED)?),
            (_, body) => {
                let (id, piece) = Piece::read(body).map_err(|_| DAMAGED)?;
                self.apply(&self.open(&id), &piece);
            }
        }
        Ok(())
    }

    /// For a primary's sender: makes a change here, and at the replicas and in the log. Under the global lock, which is exclusive for all
    /// but [`Piece::Delivered`].
    pub fn commit(&self, engine: &Engine, feed: &ChangeFeed, change: &Piece<'_>) {
        self.apply(feed, change);
        if engine.feed.is_attached() {
            let mut unit = Unit::default();
            piece::push(&mut unit, feed.id.db, &feed.piece(None, change));
            propagate(engine, None, &unit, Cause::Departure);
        }
    }

    fn apply(&self, feed: &ChangeFeed, piece: &Piece<'_>) {
        match piece {
            Piece::Added(section) => {
                // The primary runs the feed, so it has told of the interruption.
                feed.take_interruption(feed.id.part_of(section.slot));
                feed.change_outbox(section.slot, |outbox| outbox.add(section));
            }
            Piece::Delivered(all) => {
                for (slot, number) in all {
                    feed.change_outbox(*slot, |outbox| outbox.remove_up_to(*number));
                }
            }
            Piece::Positions(all) => {
                all.iter().for_each(|(slot, position)| feed.set_position(*slot, *position))
            }
            Piece::NoOutboxes => Slot::all().for_each(|slot| feed.drop_outbox(slot)),
            Piece::Forgotten => self.change(|next| next.feeds.retain(|other| other.id != feed.id)),
        }
    }

    /// The pieces of some slots. Those of outboxes are made when they are asked for.
    pub(crate) fn snapshot(&self, slots: &[Slot]) -> Box<dyn Iterator<Item = Vec<u8>> + Send> {
        let (mut outboxes, mut positions) = (Vec::new(), Vec::new());
        for feed in &self.catalogue().feeds {
            let of_streams = BTreeSet::from_iter(feed.streams.iter().map(|(_, slot)| *slot));
            for &slot in slots {
                let copy = |outbox: &Outbox| outbox.is_used().then(|| (feed.clone(), slot, outbox.clone()));
                outboxes.extend(feed.read_outbox(slot, copy));
                if of_streams.contains(&slot) && feed.positions_in(slot).next().is_some() {
                    positions
                        .push(feed.piece(Some(slot), &Piece::Positions(feed.positions_in(slot).collect())));
                }
            }
        }
        let outboxes = outboxes.into_iter().flat_map(|(feed, slot, outbox)| {
            let sections = outbox.all_sections(slot, SECTION_BYTES);
            Vec::from_iter(sections.map(|section| feed.piece(Some(slot), &Piece::Added(section))))
        });
        Box::new(outboxes.chain(positions))
    }

    pub(crate) fn has(&self, slot: Slot) -> bool {
        let has = |feed: &ChangeFeed| {
            feed.read_outbox(slot, Outbox::is_used) || feed.positions_in(slot).next().is_some()
        };
        self.catalogue().feeds.iter().any(|feed| has(feed))
    }

    pub(crate) fn drop_slot(&self, slot: Slot, unit: &mut Unit) {
        if self.has(slot) {
            self.clear_slot(slot);
            piece::push(unit, 0, &Kind::Feeds.head(slot.number()));
        }
    }

    fn clear_slot(&self, slot: Slot) {
        for feed in &self.catalogue().feeds {
            feed.drop_outbox(slot);
            feed.drop_positions_in(slot);
        }
    }

    /// The piece that drops all outboxes and positions.
    pub(crate) fn piece_of_nothing() -> [u8; 6] {
        Kind::Feeds.head(ALL_SLOTS)
    }
}
