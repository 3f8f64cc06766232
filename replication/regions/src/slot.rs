//! All that a region keeps beside the keys of one slot, and how its other copies get it: replicas, files, the target of a slot move.
//!
//! They get *pieces*. A piece holds what has changed, or a part of everything. It follows the commands that have changed the keys, in
//! the same unit (R16).
//!
//! Invariant: a copy that has taken a piece has forgotten all that the slot had forgotten by then.

use crate::address::Part;
use crate::entry::{Entry, State};
use crate::hidden::write_hidden;
use crate::ledger::replacement;
use crate::places::write_place;
use crate::wire::{Damaged, In, Out, require};
use crate::writers::Writers;
use crate::{HiddenItems, Kind, ListPlaces, Region, RegionLedger};

/// Bytes of a piece of everything, about. Choice: far below what a command may have.
const PIECE_BYTES: usize = 1 << 20;

// What follows in a piece.
/// The slot begins anew.
const RESET: u8 = 0;
const PROGRESS: u8 = 1;
/// A record that the cut has not passed, behind the slot's clock at its last change.
const LOGGED: u8 = 2;
const SETTLED: u8 = 3;
const PLACE: u8 = 4;
const FILLED: u8 = 5;
const HIDDEN: u8 = 6;
const WRITERS: u8 = 7;

/// What the values of a slot have beyond what the keyspace holds. Unlike records it stays for as long as they do.
#[derive(Clone, Debug, Default)]
pub struct Extras {
    pub lists: ListPlaces,
    pub hidden: HiddenItems,
}

impl Extras {
    /// The key is gone.
    pub fn delete(&mut self, key: &[u8]) {
        self.lists.delete(key);
        self.hidden.delete(key);
    }

    /// Gives a key that has nothing here what it has in `other`.
    #[doc(hidden)]
    pub fn copy_key(&mut self, key: &[u8], other: &Extras) {
        for place in (0..).map_while(|index| other.lists.at(key, index)) {
            self.lists.insert(key, place);
        }
        for (name, value) in other.hidden.with_prefix(key, b"") {
            self.hidden.set(key, name, Some(value));
        }
    }
}

/// See the module's head.
#[derive(Clone, Debug, Default)]
pub struct SlotLedger {
    pub ledger: RegionLedger,
    pub extras: Extras,
    /// Another region has sent the keys that the slot had there.
    is_filled: bool,
    /// The other copies have the log up to here.
    told: u64,
}

impl SlotLedger {
    /// The piece that makes a copy of the slot forget everything.
    pub const RESET: &[u8] = &[RESET];

    pub fn is_filled(&self) -> bool {
        self.is_filled
    }
    /// An estimate of its memory.
    pub fn bytes(&self) -> usize {
        let of_keys = self.extras.lists.bytes() + self.extras.hidden.bytes() + self.ledger.evicted.bytes();
        let of_writers = self.ledger.progress.writers.as_deref().map_or(0, Writers::bytes);
        size_of::<SlotLedger>() + self.ledger.bytes() + of_keys + of_writers
    }

    /// As [`RegionLedger::copy_for_new_region`].
    pub fn copy_for_new_region(&self, source: Region) -> SlotLedger {
        let ledger = self.ledger.copy_for_new_region(source);
        SlotLedger { ledger, extras: self.extras.clone(), is_filled: true, told: self.told }
    }

    /// Whether there is something for [`SlotLedger::take_changes`].
    #[inline]
    pub fn has_changes(&self) -> bool {
        self.ledger.log_end() > self.told
            || self.ledger.progress.has_moved
            || self.extras.lists.has_edits()
            || self.extras.hidden.has_edits()
            || self.ledger.evicted.has_edits()
            || self.edited_writers().is_some()
    }

    /// Appends the piece with what has changed since the last call. `None`: nobody needs it.
    #[inline]
    pub fn take_changes(&mut self, bytes: Option<&mut Vec<u8>>) {
        if let Some(bytes) = bytes {
            self.write_changes(bytes);
        }
        (self.told, self.ledger.progress.has_moved) = (self.ledger.log_end(), false);
        if self.extras.lists.has_edits() || self.extras.hidden.has_edits() {
            self.extras.lists.forget_edits();
            self.extras.hidden.forget_edits();
        }
        if self.ledger.evicted.has_edits() {
            self.ledger.evicted.forget_edits();
        }
        self.ledger.progress.has_edited_writers = false;
    }

    fn edited_writers(&self) -> Option<&Writers> {
        self.ledger.progress.writers.as_deref().filter(|_| self.ledger.progress.has_edited_writers)
    }

    fn write_changes(&self, bytes: &mut Vec<u8>) {
        let mut out = Out::new(bytes);
        out.number(PROGRESS);
        self.ledger.progress.write(&mut out);
        write_writers(self.edited_writers(), &mut out);
        self.ledger.records.after(self.told).for_each(|entry| write_entry(entry, &mut out));
        self.extras.lists.write_edits(PLACE, &mut out);
        self.extras.hidden.write_edits(HIDDEN, &mut out);
        self.ledger.evicted.write_edits(HIDDEN, &mut out);
    }

    /// The pieces that make a copy of all of it. Each begins with `head`.
    pub fn pieces(&self, head: &[u8]) -> Vec<Vec<u8>> {
        let (mut logged, mut settled) = (self.ledger.records.after(0), self.ledger.records.settled());
        let (mut places, mut hidden) = (self.extras.lists.all(), self.extras.hidden.all());
        let (mut evicted, mut pieces, mut is_last) = (self.ledger.evicted_keys(), Vec::new(), false);
        while !is_last {
            let mut piece = head.to_vec();
            let mut out = Out::new(&mut piece);
            if pieces.is_empty() {
                out.number(RESET);
                out.number(PROGRESS);
                self.ledger.progress.write(&mut out);
                write_writers(self.ledger.progress.writers.as_deref(), &mut out);
            }
            while !is_last && out.len() < PIECE_BYTES {
                if let Some(entry) = logged.next() {
                    write_entry(entry, &mut out);
                } else if let Some((address, item)) = settled.next() {
                    out.number(SETTLED);
                    out.record(address, item);
                } else if let Some(place) = places.next() {
                    write_place(PLACE, place, &mut out);
                } else if let Some([key, name, value]) = hidden.next() {
                    write_hidden(HIDDEN, key, name, value, &mut out);
                } else if let Some(key) = evicted.next() {
                    self.ledger.evicted.write(HIDDEN, key, &mut out);
                } else {
                    is_last = true;
                }
            }
            if is_last && self.is_filled {
                out.number(FILLED);
            }
            pieces.push(piece);
        }
        pieces
    }

    /// Takes a piece of another copy, without its head. `Err`: a part of it may have been taken.
    pub fn take_piece(&mut self, piece: &[u8]) -> Result<(), Damaged> {
        let mut input = In::new(piece);
        while !input.is_at_end() {
            match input.number()? {
                RESET => *self = SlotLedger::default(),
                PROGRESS => self.ledger.progress.read(&mut input)?,
                LOGGED => self.take_logged(&mut input)?,
                SETTLED => {
                    let (address, item) = input.record()?;
                    require(matches!(address.part, Part::Item(_)))?;
                    self.ledger.restore(None, address, item);
                }
                PLACE => self.extras.lists.read_edit(&mut input)?,
                HIDDEN if self.ledger.evicted.read_edit(&mut input)? => {}
                HIDDEN => self.extras.hidden.read_edit(&mut input)?,
                WRITERS => {
                    let progress = &mut self.ledger.progress;
                    (progress.writers, progress.steady_sender) =
                        (Some(Box::new(Writers::read(&mut input)?)), None);
                }
                FILLED => self.is_filled = true,
                _ => return Err(Damaged),
            }
        }
        self.ledger.forget_passed(usize::MAX);
        (self.told, self.ledger.progress.has_moved) = (self.ledger.log_end(), false);
        Ok(())
    }

    /// The two records of a SET become one entry, as they are at the copy that has written them.
    fn take_logged(&mut self, input: &mut In<'_>) -> Result<(), Damaged> {
        let (clock, (address, item)) = (input.stamp()?, input.record()?);
        let mut ahead = input.clone();
        let is_followed = matches!(address.part, Part::Item(Kind::Whole(_)))
            && !ahead.is_at_end()
            && ahead.number() == Ok(LOGGED)
            && ahead.stamp() == Ok(clock);
        if is_followed
            && let Ok(next) = ahead.record()
            && let Some((kind, stamp, at_ms)) = replacement((address, &item), (next.0, &next.1))
            && self.ledger.records.replace(clock, address.key, kind, stamp, at_ms)
        {
            *input = ahead;
        } else {
            self.ledger.restore(Some(clock), address, item);
        }
        Ok(())
    }
}

fn write_writers(writers: Option<&Writers>, out: &mut Out<'_>) {
    if let Some(writers) = writers {
        out.number(WRITERS);
        writers.write(out);
    }
}

fn write_entry<'a>(entry: &'a Entry, out: &mut Out<'a>) {
    let begin = |out: &mut Out<'_>| {
        out.number(LOGGED);
        out.stamp(entry.clock);
    };
    if let State::Replaced(stamp, expiry) = entry.state {
        begin(out);
        out.address(entry.address.get());
        out.written(stamp, None);
        begin(out);
        return out.expiry_of_last_key(stamp, expiry.at_ms());
    }
    for (address, item) in entry.records() {
        begin(out);
        out.record(address, &item);
    }
}
