//! What a command says of its changes while the node is in a region. Elsewhere each of these calls is one branch.
//!
//! [`Keys`] itself notes each key that is opened for a change. A command on a collection or a counter names the items too.

use super::DB;
use super::types::bloom::layout;
use super::types::{Item, array, kind_of, rule_of, string};
use crate::Error;
use crate::keys::Keys;
use crate::keys::notes::{Before, ListEdit, Note, Opening};
use proto::Slot;
use regions::{Bits, Extras, Members, SlotLedger};
use std::ops::Range;
use storage::value::json::Json;
use storage::{Array, Bloom, Collection};

impl Keys<'_> {
    /// Before a key changes.
    #[inline(always)]
    pub(crate) fn note_opening(&mut self, key: &[u8], opening: Opening) {
        if self.regions.is_some() {
            self.note_before(key, opening);
        }
    }
    #[cold]
    #[inline(never)]
    fn note_before(&mut self, key: &[u8], opening: Opening) {
        self.add_opening(key, opening);
    }
    #[inline(never)] // within a cold function it would be compiled for size
    fn add_opening(&mut self, key: &[u8], opening: Opening) {
        if self.db == DB {
            let at = self.place(key);
            let before = self.stored_at(key, at).map_or_else(Before::default, |entry| Before {
                kind: Some(kind_of(entry.kind())),
                expiry_ms: entry.expire_ms(),
                len: if entry.kind() == storage::Kind::List { entry.value().elements() as usize } else { 0 },
            });
            self.effects.notes.add_in(|| at.slot, key, Note::Opened(opening, before));
            self.effects.notes.last = at;
        }
    }

    /// These items have been written or removed, be it with the value that they had.
    #[inline]
    pub(crate) fn note_written<N: AsRef<[u8]>>(&mut self, key: &[u8], names: impl IntoIterator<Item = N>) {
        if self.regions.is_some() {
            let notes = &mut self.effects.notes;
            notes.add(key, Note::HasItems);
            for name in names {
                let name = notes.keep(name.as_ref());
                notes.add(key, Note::Written(name));
            }
        }
    }

    /// These items are removed before those that are noted later. The key does not go with them.
    pub(crate) fn note_gone<N: AsRef<[u8]>>(&mut self, key: &[u8], names: impl IntoIterator<Item = N>) {
        for name in names.into_iter().take_while(|_| self.regions.is_some()) {
            let name = self.effects.notes.keep(name.as_ref());
            self.effects.notes.add(key, Note::Gone(name));
        }
    }

    /// The time of these items has come, and they are removed.
    pub(crate) fn note_run_out(&mut self, key: &[u8], names: &[Vec<u8>]) {
        for name in names.iter().take_while(|_| self.regions.is_some()) {
            let name = self.effects.notes.keep(name);
            self.effects.notes.add(key, Note::RunOut(name));
        }
        self.note_written(key, names);
    }

    /// These items, which are about to be noted as written, have kept their expiry times.
    #[inline]
    pub(crate) fn note_kept_times(&mut self, key: &[u8], names: &[&[u8]]) {
        for name in names.iter().take_while(|_| self.regions.is_some()) {
            let name = self.effects.notes.keep(name);
            self.effects.notes.add(key, Note::KeptTime(name));
        }
    }

    /// These items may be about to change. Those that keep their value are not written.
    #[inline]
    pub(crate) fn will_change<N: AsRef<[u8]>>(
        &mut self,
        key: &[u8],
        names: impl IntoIterator<Item = N>,
    ) -> Result<(), Error> {
        if self.regions.is_some() {
            names.into_iter().try_for_each(|name| self.note_value(key, name.as_ref(), Note::Had))?;
        }
        Ok(())
    }

    /// These items may be about to get another expiry time, or to be removed.
    #[inline]
    pub(crate) fn will_retime(&mut self, key: &[u8], names: &[&[u8]]) -> Result<(), Error> {
        if self.regions.is_some() {
            names.iter().try_for_each(|name| self.note_value(key, name, Note::Timed))?;
        }
        Ok(())
    }

    /// These items have got an expiry time, be it the one that they had.
    #[inline]
    pub(crate) fn note_retimed(&mut self, key: &[u8], names: &[&[u8]]) {
        for name in names.iter().take_while(|_| self.regions.is_some()) {
            let name = self.effects.notes.keep(name);
            self.effects.notes.add(key, Note::Timed(name, None));
        }
    }

    /// A number may be about to be added to an item. The name of a string is empty.
    #[inline]
    pub(crate) fn will_add(&mut self, key: &[u8], name: &[u8]) -> Result<(), Error> {
        if self.regions.is_some() { self.note_value(key, name, Note::Adds) } else { Ok(()) }
    }

    #[cold]
    fn note_value(
        &mut self,
        key: &[u8],
        name: &[u8],
        note: fn(Range<usize>, Option<Vec<u8>>) -> Note,
    ) -> Result<(), Error> {
        let item = Item { key, name, extras: &Extras::default() };
        // Of another type the command will say WRONGTYPE.
        let has_names = |kind| rule_of(kind).has_named_items();
        let value = match self.peek(key).is_some_and(|entry| has_names(entry.kind())) {
            true => self.peek_value(key)?.and_then(|entry| rule_of(entry.kind()).get(entry.value(), &item)),
            false => None,
        };
        let name = self.effects.notes.keep(name);
        self.effects.notes.add(key, note(name, value));
        Ok(())
    }

    /// Writes or removes an item that the value has no room for. [`Keys::with_ledger`] shows it once the command has ended.
    pub(crate) fn note_hidden(&mut self, key: &[u8], name: &[u8], value: Option<&[u8]>) {
        if self.regions.is_some() {
            let name = self.effects.notes.keep(name);
            self.effects.notes.add(key, Note::Hidden(name, value.map(<[u8]>::to_vec)));
        }
    }

    /// As [`Keys::note_hidden`], but other regions are not told.
    pub(crate) fn note_local(&mut self, key: &[u8], name: &[u8], value: Option<&[u8]>) {
        if self.regions.is_some() {
            let name = self.effects.notes.keep(name);
            self.effects.notes.add(key, Note::Local(name, value.map(<[u8]>::to_vec)));
        }
    }

    /// Looks at the ledger of a key's slot, which is locked, and at the regions. `None`: the node is in no region.
    pub(crate) fn with_ledger<T>(
        &self,
        key: &[u8],
        look: impl FnOnce(&SlotLedger, Members) -> T,
    ) -> Option<T> {
        let regions = self.regions?;
        let cell = regions.cell(Slot::of_key(key));
        Some(look(cell.ledger.as_deref().unwrap_or(&SlotLedger::default()), regions.members()))
    }

    /// These bits of a string have been written. If they are very many, the whole string counts as written.
    #[inline]
    pub(crate) fn note_range(&mut self, key: &[u8], bits: Range<u64>) {
        /// A record holds its bits, and a piece with it must be far shorter than an argument may be.
        const BYTES_MAX: usize = 64 << 20;
        if self.regions.is_some()
            && let Some(bits) = Bits::new(bits).filter(|bits| bits.bytes().len() <= BYTES_MAX)
        {
            self.effects.notes.add(key, Note::Bits(bits));
        }
    }

    /// A HyperLogLog has changed only by these elements.
    #[inline]
    pub(crate) fn note_counted(&mut self, key: &[u8], elements: &[&[u8]]) {
        if self.regions.is_some() {
            let registers = self.effects.notes.keep(&string::registers_of(elements));
            self.effects.notes.add(key, Note::Raised(registers));
        }
    }

    /// These elements of an array have been written.
    #[inline]
    pub(crate) fn note_indexes(&mut self, key: &[u8], indexes: impl IntoIterator<Item = u64>) {
        self.note_written(key, indexes.into_iter().map(array::text_of));
    }
    /// The index of an array's last insertion has been written. To be said behind its elements.
    #[inline]
    pub(crate) fn note_inserted(&mut self, key: &[u8]) {
        self.note_written(key, [array::INSERTED]);
    }
    /// The elements of an array within these bounds are about to be removed.
    #[inline]
    pub(crate) fn will_remove_indexes(
        &mut self,
        key: &[u8],
        bounds: impl Iterator<Item = (u64, u64)>,
    ) -> Result<(), Error> {
        if self.regions.is_none() {
            return Ok(());
        }
        let Some(own) = self.peek_value(key)?.and_then(|entry| Array::of(entry.value())) else {
            return Ok(());
        };
        let (mut bounds, mut indexes) = (Vec::from_iter(bounds), Vec::new());
        bounds.sort_unstable();
        for (low, high) in bounds {
            let low = indexes.last().map_or(low, |last: &u64| low.max(last + 1));
            indexes.extend(own.range(low, high).map(|(index, _)| index));
        }
        let is_emptied = indexes.len() as u64 == own.count();
        // Also if none is left: other regions may have elements outside the bounds.
        self.note_indexes(key, indexes);
        if is_emptied {
            self.note_inserted(key);
        }
        Ok(())
    }

    /// These elements were new to a Bloom filter, and have been added.
    #[inline]
    pub(crate) fn note_added(&mut self, key: &[u8], elements: &[&[u8]]) {
        if self.regions.is_some() {
            self.note_bits(key, elements);
        }
    }
    #[cold]
    fn note_bits(&mut self, key: &[u8], elements: &[&[u8]]) {
        let bloom = self.stored(key).and_then(|entry| Bloom::of(entry.value()));
        let Some(changed) = bloom.and_then(|bloom| layout::changed_by(bloom, elements)) else { return };
        for (name, count) in changed.counts {
            let name = self.effects.notes.keep(&name);
            self.effects.notes.add(key, Note::Adds(name, (count > 0).then(|| count.to_string().into())));
        }
        self.note_written(key, changed.settings);
        for (name, bits) in changed.pieces {
            let (name, bits) = (self.effects.notes.keep(&name), self.effects.notes.keep(&bits));
            self.effects.notes.add(key, Note::Marked(name, bits));
        }
    }

    /// A part of this document is about to change.
    #[inline]
    pub(crate) fn note_document(&mut self, key: &[u8], old: &Json) {
        if self.regions.is_some() {
            self.effects.notes.add(key, Note::Document(old.clone()));
        }
    }

    /// These values of a document are about to be written, be it with what they are.
    pub(crate) fn note_set(&mut self, key: &[u8], values: &[storage::value::json::Item<'_>]) {
        for value in values {
            self.effects.notes.add(key, Note::Set(value.at()..value.at() + value.as_bytes().len()));
        }
    }

    /// A list has changed, or is about to. Its edits are noted in their order.
    #[inline]
    pub(crate) fn note_list(&mut self, key: &[u8], edit: ListEdit) {
        if self.regions.is_some() {
            self.effects.notes.add(key, Note::List(edit));
        }
    }
}
