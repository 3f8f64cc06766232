//! Changes of one feed's outboxes and positions, as replicas, files and slot migrations get them.

use crate::wire::{Reader, push_number};
use crate::{Damaged, FeedId, Position, Section};
use proto::Slot;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Piece<'a> {
    /// An outbox has got these numbers.
    Added(Section<'a>),
    /// The entries of these slots are delivered, each up to a number. The target of a slot migration learns that from the next
    /// [`Piece::Added`], or sends them again.
    Delivered(Vec<(Slot, u64)>),
    /// A stream has the entries of these slots up to these positions.
    Positions(Vec<(Slot, Position)>),
    /// The feed was removed, and its outboxes are dropped.
    NoOutboxes,
    /// Its positions are dropped too.
    Forgotten,
}

const ADDED: u8 = 1;
const DELIVERED: u8 = 2;
const POSITIONS: u8 = 3;
const NO_OUTBOXES: u8 = 4;
const FORGOTTEN: u8 = 5;

impl<'a> Piece<'a> {
    pub fn write(&self, feed: &FeedId, out: &mut Vec<u8>) {
        feed.write(out);
        match self {
            Piece::Added(section) => {
                out.push(ADDED);
                section.write(out);
            }
            Piece::Delivered(all) => {
                out.push(DELIVERED);
                for (slot, number) in all {
                    push_number(out, slot.number().into());
                    push_number(out, *number);
                }
            }
            Piece::Positions(all) => {
                out.push(POSITIONS);
                for (slot, position) in all {
                    push_number(out, slot.number().into());
                    position.write(out);
                }
            }
            Piece::NoOutboxes => out.push(NO_OUTBOXES),
            Piece::Forgotten => out.push(FORGOTTEN),
        }
    }

    /// Checks all that it holds.
    pub fn read(bytes: &'a [u8]) -> Result<(FeedId, Piece<'a>), Damaged> {
        let mut from = Reader(bytes);
        let feed = FeedId::read(&mut from)?;
        let piece = match from.number()? {
            DELIVERED => return Ok((feed, Piece::Delivered(by_slot(from, Reader::entry_number)?))),
            POSITIONS => return Ok((feed, Piece::Positions(by_slot(from, Position::read)?))),
            ADDED => Piece::Added(Section::read(&mut from)?),
            NO_OUTBOXES => Piece::NoOutboxes,
            FORGOTTEN => Piece::Forgotten,
            _ => return Err(Damaged),
        };
        if from.0.is_empty() { Ok((feed, piece)) } else { Err(Damaged) }
    }
}

fn by_slot<'a, T>(
    from: Reader<'a>,
    read: impl Fn(&mut Reader<'a>) -> Result<T, Damaged>,
) -> Result<Vec<(Slot, T)>, Damaged> {
    from.items(|from| Ok((from.slot()?, read(from)?))).collect()
}
