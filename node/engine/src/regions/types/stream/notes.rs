//! What a command on a stream knows of regions, and what it says of its changes.
//!
//! Invariant: when the notes have ended, the stream shows what its items come to.

use super::name::{GROUPS, IMPLIED, Name, OLDER, TALLIES, TOPS, group_prefix};
use super::position::{Marks, Position};
use super::value::{Counters, Tally};
use super::{implied, members};
use crate::Error;
use crate::commands::collection::held;
use crate::keys::Keys;
use crate::keys::notes::Note;
use regions::Region;
use std::collections::BTreeMap;
use storage::value::stream::{Entry, Group, Log, References};
use storage::{Collection, Stream, StreamId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A command begins them before it changes the stream. It ends them if it has changed something, and else may drop them.
pub(crate) struct StreamNotes<'k> {
    key: &'k [u8],
    me: u8,
    /// See [`crate::regions::Regions::sequence_min`].
    sequence_min: u64,
    /// A copy of the hidden items that the command needs.
    hidden: BTreeMap<Vec<u8>, Vec<u8>>,
    edits: Vec<Edit>,
    /// Entries that the command has added.
    added: u64,
}

/// By the name of an item. See [`Note`].
enum Edit {
    Written(Vec<u8>),
    Hidden(Vec<u8>),
    Local(Vec<u8>),
}

impl<'k> StreamNotes<'k> {
    /// For a command that needs the position of no group. `None`: the node is in no region.
    #[inline]
    pub fn of_entries(keys: &mut Keys<'_>, key: &'k [u8]) -> Result<Option<StreamNotes<'k>>, Error> {
        if keys.regions.is_none() { Ok(None) } else { StreamNotes::begin(keys, key, None) }
    }
    /// For a command that needs the position of one group.
    #[inline]
    pub fn of_group(
        keys: &mut Keys<'_>,
        key: &'k [u8],
        group: &[u8],
    ) -> Result<Option<StreamNotes<'k>>, Error> {
        if keys.regions.is_none() {
            Ok(None)
        } else {
            StreamNotes::begin(keys, key, Some(&group_prefix(group)))
        }
    }
    /// For a command that removes entries, and may ask [`StreamNotes::read_by_all`].
    #[inline]
    pub fn of_removal(
        keys: &mut Keys<'_>,
        key: &'k [u8],
        references: References,
    ) -> Result<Option<StreamNotes<'k>>, Error> {
        if keys.regions.is_none() {
            return Ok(None);
        }
        StreamNotes::begin(keys, key, (references == References::Acknowledged).then_some(&[GROUPS]))
    }

    /// `groups`: how the names of the positions begin that are needed.
    #[cold]
    fn begin(
        keys: &mut Keys<'_>,
        key: &'k [u8],
        groups: Option<&[u8]>,
    ) -> Result<Option<StreamNotes<'k>>, Error> {
        let prefixes = [TOPS, IMPLIED, &[TALLIES]];
        let copy = keys.with_ledger(key, |own, members| {
            let items = prefixes
                .into_iter()
                .chain(groups)
                .flat_map(|start| own.extras.hidden.with_prefix(key, start));
            (members.me.number(), items.map(|(name, value)| (name.to_vec(), value.to_vec())).collect())
        });
        let Some((me, hidden)) = copy else { return Ok(None) };
        let sequence_min = keys.regions.map_or(0, |regions| regions.sequence_min(proto::Slot::of_key(key)));
        let mut notes = StreamNotes { key, me, sequence_min, hidden, edits: Vec::new(), added: 0 };
        notes.take_earlier(keys);
        match held::<Stream>(keys, key)? {
            // The ledger may still have the items of a stream that has just expired.
            None => {
                notes.hidden.clear();
                notes.keep(TOPS.to_vec(), Some(Marks::default().to_bytes()));
            }
            Some(stream) if !notes.hidden.contains_key(TOPS) => {
                implied(stream).for_each(|(name, value)| notes.keep(name, Some(value)));
            }
            Some(_) => {}
        }
        Ok(Some(notes))
    }

    /// A command may name a key twice. The ledger gets its notes only when it has ended.
    fn take_earlier(&mut self, keys: &Keys<'_>) {
        let notes = &keys.effects.notes;
        for noted in &notes.list {
            if let Note::Hidden(name, value) | Note::Local(name, value) = &noted.note
                && notes.bytes[noted.key.clone()] == *self.key
            {
                self.put(&notes.bytes[name.clone()], value.clone());
            }
        }
    }

    /// The first id from this one on that ends in the number of this region.
    pub fn own_id_from(&self, id: StreamId) -> Option<StreamId> {
        let (me, id) = (u64::from(self.me), StreamId::new(id.ms, id.seq.max(self.sequence_min)));
        match id.seq.checked_add(me.wrapping_sub(id.seq) % u64::from(Region::COUNT)) {
            Some(seq) => Some(StreamId::new(id.ms, seq)),
            None => Some(StreamId::new(id.ms.checked_add(1)?, me)),
        }
    }
    /// Whether another region has added or deleted entries.
    pub fn has_other_writers(&self) -> bool {
        self.with_prefix(&[TALLIES]).any(|(name, _)| ![self.me, OLDER].contains(&name[1]))
    }
    /// The entries that a group has passed before they came.
    pub fn late<'l>(&self, group: &[u8], log: &'l Log) -> impl Iterator<Item = Entry<'l>> + use<'l> {
        self.position(group).map(|position| position.late(&self.tops(), log)).into_iter().flatten()
    }
    /// Covers the entries that all groups have got.
    pub fn read_by_all(&self, stream: &Stream) -> Marks {
        let positions = stream.groups().filter_map(|(name, _)| self.position(name));
        positions.fold(Marks::ALL, |all, position| all.lesser(&position.read))
    }

    /// XADD has made this entry.
    pub fn added(&mut self, id: StreamId) {
        let mut tops = self.tops();
        tops.cover(id);
        self.keep(TOPS.to_vec(), Some(tops.to_bytes()));
        self.entries([id]);
        self.added += 1;
    }
    /// These entries have come or gone.
    pub fn entries(&mut self, ids: impl IntoIterator<Item = StreamId>) {
        self.written(ids.into_iter().map(Name::Entry));
    }
    /// These entries have been delivered, claimed, given back or acknowledged.
    pub fn pending(&mut self, group: &[u8], ids: impl IntoIterator<Item = StreamId>) {
        self.written(ids.into_iter().map(|id| Name::Pending(group, id)));
    }
    /// A consumer has come or gone.
    pub fn consumer(&mut self, group: &[u8], consumer: &[u8]) {
        self.written([Name::Consumer(group, consumer)]);
    }
    pub fn destroyed(&mut self, name: &[u8], group: &Group) {
        self.written(members(name, group));
        self.remove_all(&group_prefix(name));
    }

    /// A group has got all entries that are here up to `last`.
    pub fn has_read(&mut self, name: &[u8], group: &mut Group, log: &Log, last: StreamId) {
        let Some(before) = self.position(name) else { return };
        let (tops, last_id) = (self.tops(), group.last_id);
        let read = before.read.greater(&tops.lesser(&Marks::at(last)));
        let mut position = Position { last_id, read, entries_read: group.entries_read, ..before };
        if self.has_other_writers() {
            // Of regions that read at the same time only one count stays. At the end of the stream it is known again.
            let is_at_end = log.top_id() <= Some(last_id) && position.late(&tops, log).next().is_none();
            let added = i64::try_from(log.entries_added).ok();
            let count = if is_at_end { added } else { group.entries_read.min(added) };
            // Of two cursors with the same last id the greater count shows.
            group.entries_read = count.max(before.entries_read.filter(|_| before.last_id == last_id));
            position.entries_read = group.entries_read;
        }
        self.write(Name::Cursor(name, self.me).to_bytes(), Some(position.to_bytes()));
    }
    /// XCLAIM has moved the last id of a group forward.
    pub fn skipped(&mut self, name: &[u8], group: &Group) {
        let position = self.position(name).map(|before| Position::whole(group, before.epoch).to_bytes());
        self.write(Name::Cursor(name, self.me).to_bytes(), position);
    }

    /// Ends XGROUP CREATE and SETID. `is_at_end`: the id was `$`, which passes only the entries that are here.
    pub fn end_with_new_position(mut self, keys: &mut Keys<'_>, name: &[u8], is_at_end: bool) {
        let before = self.position(name).map_or(0, |position| position.epoch);
        let epoch = xxh3_64_with_seed(&[&keys.now_ms.to_le_bytes()[..], &[self.me]].concat(), before);
        let group = self.stream(keys).group(name).expect("the command has changed it");
        let mut position = Position::whole(group, epoch);
        if is_at_end {
            position.read = position.read.lesser(&self.tops());
        }
        self.remove_all(&group_prefix(name));
        self.write(Name::Group(name).to_bytes(), Some(position.to_bytes()));
        self.end(keys);
    }

    /// Ends XSETID.
    pub fn end_with_new_counters(mut self, keys: &mut Keys<'_>) {
        self.remove_all(&[TALLIES]);
        self.added = self.stream(keys).log.entries_added;
        self.end(keys);
    }

    pub fn end(mut self, keys: &mut Keys<'_>) {
        self.adopt_consumers();
        self.count(&self.stream(keys).log);
        let (key, value) = (self.key, |name: &Vec<u8>| self.hidden.get(name).map(Vec::as_slice));
        keys.note_written(key, None::<&[u8]>);
        for edit in &self.edits {
            match edit {
                Edit::Written(name) => keys.note_written(key, [name]),
                Edit::Hidden(name) => keys.note_hidden(key, name, value(name)),
                Edit::Local(name) => keys.note_local(key, name, value(name)),
            }
        }
    }

    /// Makes items of the consumers that are only implied. The command may have taken their last pending entry, and they stay.
    fn adopt_consumers(&mut self) {
        for marker in self.names(IMPLIED) {
            let name = marker[IMPLIED.len()..].to_vec();
            self.keep(marker, None);
            self.edits.push(Edit::Written(name));
        }
    }

    /// Writes this region's tally, unless the tallies come to the counters as they are. A stream with a tally stays when it is empty.
    fn count(&mut self, log: &Log) {
        let tallies = || self.with_prefix(&[TALLIES]).map(|(_, value)| value);
        let seen = Counters::of(log);
        if self.added > 0 || tallies().next().is_none() || Counters::merged(tallies(), log) != seen {
            let name = Name::Tally(self.me).to_bytes();
            let before =
                self.hidden.get(&name).and_then(|value| Tally::parse(value)).map_or(0, |own| own.added);
            self.write(name, Some(Tally { seen, added: before.saturating_add(self.added) }.to_bytes()));
        }
    }

    fn stream<'s>(&self, keys: &'s mut Keys<'_>) -> &'s Stream {
        keys.stored(self.key).and_then(|entry| Stream::of(entry.value())).expect("the command has opened it")
    }
    fn tops(&self) -> Marks {
        self.hidden.get(TOPS).and_then(|value| Marks::parse(value)).unwrap_or_default()
    }
    fn position(&self, group: &[u8]) -> Option<Position> {
        Position::merged(self.with_prefix(&group_prefix(group)))
    }
    fn with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let rest = self.hidden.range(prefix.to_vec()..).map(|(name, value)| (&name[..], &value[..]));
        rest.take_while(move |(name, _)| name.starts_with(prefix))
    }
    fn names(&self, prefix: &[u8]) -> Vec<Vec<u8>> {
        self.with_prefix(prefix).map(|(name, _)| name.to_vec()).collect()
    }

    fn written<'n>(&mut self, names: impl IntoIterator<Item = Name<'n>>) {
        self.edits.extend(names.into_iter().map(|name| Edit::Written(name.to_bytes())));
    }
    fn remove_all(&mut self, prefix: &[u8]) {
        self.names(prefix).into_iter().for_each(|name| self.write(name, None));
    }
    fn write(&mut self, name: Vec<u8>, value: Option<Vec<u8>>) {
        self.put(&name, value);
        self.edits.push(Edit::Hidden(name));
    }
    /// As [`StreamNotes::write`], for this region alone.
    fn keep(&mut self, name: Vec<u8>, value: Option<Vec<u8>>) {
        self.put(&name, value);
        self.edits.push(Edit::Local(name));
    }
    fn put(&mut self, name: &[u8], value: Option<Vec<u8>>) {
        match value {
            Some(value) => self.hidden.insert(name.to_vec(), value),
            None => self.hidden.remove(name),
        };
    }
}
