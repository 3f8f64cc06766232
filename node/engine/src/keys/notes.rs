//! What a command says of its changes, item by item. Regions read it.

use crate::execute::locks::At;
use proto::Slot;
use regions::{Bits, Kind};
use std::ops::Range;
use storage::value::json::Json;

/// The notes of one command, in order.
#[derive(Default)]
pub struct Notes {
    pub(crate) list: Vec<Noted>,
    /// Keys and names.
    pub(crate) bytes: Vec<u8>,
    /// Of the key that was opened last.
    pub(crate) last: At,
    /// Room for a piece.
    pub(crate) piece: Vec<u8>,
    /// Of the values that ledgers have taken from what has expired.
    pub(crate) kept_bytes: usize,
}

pub(crate) struct Noted {
    pub slot: Slot,
    pub key: Range<usize>,
    pub note: Note,
}

pub(crate) enum Note {
    Opened(Opening, Before),
    /// The command names all items that it changes, which may be none.
    HasItems,
    /// The item was written or removed.
    Written(Range<usize>),
    /// The item was removed, and its key stays.
    Gone(Range<usize>),
    /// Precedes its [`Note::Written`]: it was removed since its own time had come.
    RunOut(Range<usize>),
    /// Precedes its [`Note::Written`]: it has the expiry time that it had.
    KeptTime(Range<usize>),
    /// The item was written or removed, unless it still has this value.
    Had(Range<usize>, Option<Vec<u8>>),
    /// The item has this value, and a number is about to be added.
    Adds(Range<usize>, Option<Vec<u8>>),
    /// The item has this value, and its expiry time may be about to change.
    Timed(Range<usize>, Option<Vec<u8>>),
    /// A hidden item gets this value, or none.
    Hidden(Range<usize>, Option<Vec<u8>>),
    /// The same of what stands among the hidden items and is no item: it stays in this region.
    Local(Range<usize>, Option<Vec<u8>>),
    /// These bits of a string were written.
    Bits(Bits),
    /// The new value of a sketch has these registers raised, and is the old one otherwise.
    Raised(Range<usize>),
    /// The item has these bits set, and is the old one otherwise.
    Marked(Range<usize>, Range<usize>),
    List(ListEdit),
    /// The document was this one. What differs from it has changed.
    Document(Json),
    /// The value at these bytes of that document was written, be it with the same.
    Set(Range<usize>),
}

/// Why a key is opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Opening {
    /// Its value may change.
    Value,
    /// It gets a new value with a new expiry time.
    Both,
    Expiry,
    /// Its time has come.
    Expired,
    /// It is deleted, and only other regions have it.
    Evicted,
}

/// A key before its change.
#[derive(Clone, Copy, Default)]
pub(crate) struct Before {
    pub kind: Option<Kind>,
    pub expiry_ms: Option<i64>,
    /// Of a list.
    pub len: usize,
}

/// A change of a list, by indexes.
#[derive(Clone, Copy)]
pub(crate) enum ListEdit {
    PushedFront(usize),
    PushedBack(usize),
    /// An entry has got this index.
    Inserted(usize),
    Set(usize),
    /// So many entries from an index on.
    Removed(usize, usize),
}

impl Notes {
    pub(crate) fn keep(&mut self, bytes: &[u8]) -> Range<usize> {
        self.bytes.extend_from_slice(bytes);
        self.bytes.len() - bytes.len()..self.bytes.len()
    }
    pub(crate) fn add(&mut self, key: &[u8], note: Note) {
        self.add_in(|| Slot::of_key(key), key, note);
    }
    #[inline(always)]
    pub(crate) fn add_in(&mut self, slot: impl FnOnce() -> Slot, key: &[u8], note: Note) {
        let (slot, key) = match self.list.last().filter(|last| self.bytes[last.key.clone()] == *key) {
            Some(last) => (last.slot, last.key.clone()),
            None => (slot(), self.keep(key)),
        };
        self.list.push(Noted { slot, key, note });
    }
}
