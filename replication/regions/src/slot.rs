//! All that a region keeps beside the keys of one slot, and how its other copies get it: replicas, files, the target of a slot move.
//!
//! They get *pieces*. A piece holds what has changed, or a part of everything. It follows the commands that have changed the keys, in
//! the same unit (R16).
//!
//! Invariant: a copy that has taken a piece has forgotten all that the slot had forgotten by then.

use crate::address::{Address, OwnedAddress, Part};
use crate::entry::{Entry, State};
use crate::expired::Unsent;
use crate::hidden::write_hidden;
use crate::item::Item;
use crate::ledger::replacement;
use crate::places::write_place;
use crate::wire::{Damaged, In, Out, require};
use crate::writers::Writers;
use crate::{HiddenItems, Kind, ListPlaces, Region, RegionLedger};
use std::collections::BTreeMap;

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
/// What has expired of a record (R38), ahead of a unit that has no room for it.
const UNSENT_AHEAD: u8 = 8;
/// As `LOGGED`, without what has come ahead.
const LOGGED_REST: u8 = 9;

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
    /// Only a copy has it, until the records come. It is no part of the ledger, so a stream may end in between.
    ahead: BTreeMap<OwnedAddress, Box<Unsent>>,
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
        SlotLedger {
            ledger,
            extras: self.extras.clone(),
            is_filled: true,
            told: self.told,
            ahead: BTreeMap::new(),
        }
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
            self.write_changes(bytes, write_entry);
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
        if !self.ahead.is_empty() {
            self.ahead.clear();
        }
    }

    /// As [`SlotLedger::take_changes`]. A piece of more than `bytes_max` goes without the values that have expired (R38).
    /// They are in the pieces that it returns, which begin as `bytes` does, and go ahead in units of their own.
    #[doc(hidden)]
    #[inline]
    pub fn take_changes_within(&mut self, bytes: &mut Vec<u8>, bytes_max: usize) -> Vec<Vec<u8>> {
        let (head, mut ahead) = (bytes.len(), Vec::new());
        self.write_changes(bytes, write_entry);
        if bytes.len() > bytes_max {
            bytes.truncate(head);
            let records = self.ledger.records.after(self.told).flat_map(Entry::records);
            ahead = pieces_ahead(bytes, records.filter_map(|(own, item)| Some((own, item.unsent.clone()?))));
            self.write_changes(bytes, write_rest);
        }
        self.take_changes(None);
        ahead
    }

    fn edited_writers(&self) -> Option<&Writers> {
        self.ledger.progress.writers.as_deref().filter(|_| self.ledger.progress.has_edited_writers)
    }

    fn write_changes(&self, bytes: &mut Vec<u8>, write_entry: impl for<'a> Fn(&'a Entry, &mut Out<'a>)) {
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
        pieces.extend(pieces_ahead(head, self.ahead.iter().map(|(own, unsent)| (own.get(), unsent.clone()))));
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
                UNSENT_AHEAD => {
                    let (address, item) = input.record()?;
                    self.ahead.insert(OwnedAddress::new(address), item.unsent.ok_or(Damaged)?);
                }
                LOGGED_REST => {
                    let (clock, (address, mut item)) = (input.stamp()?, input.record()?);
                    // A transaction may change a record twice.
                    let taken = || self.ledger.record(address)?.unsent.clone();
                    item.unsent = self.ahead.remove(&OwnedAddress::new(address)).or_else(taken);
                    self.ledger.restore(Some(clock), address, item);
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
        // Its records never come if their primary has failed.
        while let Some(first) = self.ahead.first_entry()
            && !first.get().is_news(self.ledger.cut())
        {
            first.remove();
        }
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

#[cold]
fn write_rest<'a>(entry: &'a Entry, out: &mut Out<'a>) {
    match &entry.state {
        State::Other(item) if item.unsent.is_some() => {
            out.number(LOGGED_REST);
            out.stamp(entry.clock);
            out.record(entry.address.get(), &Item { unsent: None, ..Item::clone(item) });
        }
        _ => write_entry(entry, out),
    }
}

#[cold]
fn pieces_ahead<'a>(head: &[u8], all: impl Iterator<Item = (Address<'a>, Box<Unsent>)>) -> Vec<Vec<u8>> {
    let (mut all, mut pieces) = (all.peekable(), Vec::new());
    while all.peek().is_some() {
        let mut piece = head.to_vec();
        let mut out = Out::new(&mut piece);
        while out.len() < PIECE_BYTES
            && let Some((address, unsent)) = all.next()
        {
            out.number(UNSENT_AHEAD);
            out.record(address, &Item { unsent: Some(unsent), ..Item::default() });
        }
        pieces.push(piece);
    }
    pieces
}
