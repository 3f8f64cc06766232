//! A *piece* is a change of the state of slots, or a part of that state. It travels where Redis must be able to read along: as the argument
//! of a PING in the replication stream and the append-only file, and as an AUX field of a snapshot. Redis ignores both.
//!
//! It begins with the mark of its kind, the version of its format, and two bytes for its subject: a slot, or a higher number whose meaning
//! is the kind's.

use crate::{Args, Unit};
use proto::Slot;

/// Whose state a piece is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Regions,
    Feeds,
}

impl Kind {
    const ALL: [Kind; 2] = [Kind::Regions, Kind::Feeds];

    /// Its mark, and the version that this release reads and writes.
    const fn mark(self) -> (&'static [u8; 3], u8) {
        match self {
            Kind::Regions => (b"\xffrg", regions::WIRE_VERSION),
            Kind::Feeds => (b"\xffch", changes::FORMAT),
        }
    }

    /// The name of its fields in a snapshot.
    pub const fn aux(self) -> &'static [u8] {
        match self {
            Kind::Regions => b"shoal-region",
            Kind::Feeds => b"shoal-changes",
        }
    }

    pub fn of(piece: &[u8]) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| piece.starts_with(kind.mark().0))
    }

    #[inline]
    pub fn head(self, subject: u16) -> [u8; 6] {
        let ((mark, version), [high, low]) = (self.mark(), subject.to_be_bytes());
        [mark[0], mark[1], mark[2], version, high, low]
    }

    /// The subject, and what follows it. `None`: the piece is of another kind or version.
    pub fn split(self, piece: &[u8]) -> Option<(u16, &[u8])> {
        let (head, rest) = piece.split_first_chunk::<6>()?;
        let subject = u16::from_be_bytes([head[4], head[5]]);
        (*head == self.head(subject)).then_some((subject, rest))
    }
}

/// The piece that a command carries.
#[inline]
pub fn of_command<'a>(args: Args<'a>) -> Option<&'a [u8]> {
    match args {
        [name, piece] if Kind::of(piece).is_some() && name.eq_ignore_ascii_case(b"PING") => Some(piece),
        _ => None,
    }
}

/// Whether a field of a snapshot with this name holds a piece.
pub fn is_aux(name: &[u8]) -> bool {
    Kind::ALL.iter().any(|kind| kind.aux() == name)
}

/// The slot that a piece is about. Only such pieces follow a slot that moves.
pub fn slot_of(piece: &[u8]) -> Option<Slot> {
    Slot::new(Kind::of(piece)?.split(piece)?.0)
}

/// `db`: that of the commands around it, so that it needs no SELECT.
pub(crate) fn push(unit: &mut Unit, db: u16, piece: &[u8]) {
    unit.push(db, &[b"PING", piece]);
}
