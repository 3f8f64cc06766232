//! What a command says of the keys that feeds cover, and the entries that follow from that.
//!
//! Invariant: the last entry that a command makes for a key shows the key as the command has left it.

use super::definition::Definition;
use super::pending::{self, Pending, reuse};
use super::state::{Catalogue, Feeds};
use super::value::{self, Copied};
use crate::settings::notify;
use crate::{Engine, Unit};
use changes::{Entry, FeedId};
use proto::Slot;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use storage::Kind;

/// What a thread keeps for its write.
#[derive(Default)]
pub(crate) struct Notes {
    /// It stays the same from a write's first note to its end.
    catalogue: Arc<Catalogue>,
    list: Vec<Note>,
    keys: Vec<u8>,
    values: Vec<u8>,
    pending: Pending,
}

struct Note {
    db: u16,
    key: Range<usize>,
    /// The feeds that cover the key, as a bit for each.
    feeds: u16,
    what: What,
}

enum What {
    /// The key has changed. Mostly an event follows.
    Touched,
    /// A class and a name.
    Event(u32, &'static str),
    /// The key had this value, and may be gone.
    Had(Copied),
}

/// The locked keys of a command.
pub(crate) trait Values {
    fn get(&mut self, db: u16, key: &[u8]) -> Option<storage::Entry<'_>>;
}

/// What one command has said of one key.
#[derive(Default)]
struct Story {
    /// The place of one of its notes.
    note: usize,
    former_values: VecDeque<Copied>,
    is_touched: bool,
    /// An event names what the command has done. Those of expiry do not.
    is_named: bool,
    /// Its last event says that it is gone.
    is_removed: bool,
}

fn is_removal(event: &str) -> bool {
    matches!(event, "del" | "expired" | "evicted")
}

/// Of a write that has no event.
fn class_of(kind: Option<Kind>) -> u32 {
    match kind {
        None => notify::GENERIC,
        Some(Kind::Str) => notify::STRING,
        Some(Kind::List) => notify::LIST,
        Some(Kind::Set) => notify::SET,
        Some(Kind::Hash) => notify::HASH,
        Some(Kind::ZSet) => notify::ZSET,
        Some(Kind::Stream) => notify::STREAM,
        Some(Kind::Array) => notify::ARRAY,
        Some(_) => notify::MODULE,
    }
}

/// Those of a set of feeds that take one of these classes, each with its place.
pub(super) fn taking(
    catalogue: &Catalogue,
    set: u16,
    classes: u32,
) -> impl Iterator<Item = (usize, &Definition)> {
    let all = catalogue.definitions.iter().enumerate();
    all.filter(move |(index, definition)| set & 1 << index != 0 && definition.classes & classes != 0)
}

/// `None`: no feed of the set takes one of these classes.
fn value_bytes_max(catalogue: &Catalogue, set: u16, classes: u32) -> Option<usize> {
    taking(catalogue, set, classes).map(|(_, definition)| definition.value_bytes_max).max()
}

impl Notes {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty() && self.pending.is_empty()
    }

    /// Of the notes of the present command.
    #[inline]
    pub fn count(&self) -> usize {
        self.list.len()
    }

    /// Of the keys and values in these notes.
    pub(super) fn bytes(&self) -> usize {
        self.keys.len() + self.values.len()
    }

    #[inline(always)]
    fn renew(&mut self, feeds: &Feeds) {
        if !feeds.is_current(&self.catalogue) && self.is_empty() {
            self.catalogue = feeds.catalogue();
        }
    }

    #[inline]
    fn covering(&mut self, feeds: &Feeds, db: u16, key: &[u8]) -> u16 {
        self.renew(feeds);
        self.catalogue.covering(db, key)
    }

    #[inline(never)]
    fn add(&mut self, db: u16, key: &[u8], feeds: u16, what: What) {
        self.keys.extend_from_slice(key);
        self.list.push(Note { db, key: self.keys.len() - key.len()..self.keys.len(), feeds, what });
    }

    /// A key has changed, with this class and event if it has one.
    #[inline(never)]
    pub fn note(&mut self, feeds: &Feeds, db: u16, key: &[u8], event: Option<(u32, &'static str)>) {
        let set = self.covering(feeds, db, key);
        if set != 0 {
            self.add(db, key, set, event.map_or(What::Touched, |(class, name)| What::Event(class, name)));
        }
    }

    /// A key may be about to go. The next event that says so brings the value that it has now, also the fields that have expired.
    pub fn note_last_value(&mut self, feeds: &Feeds, db: u16, key: &[u8], values: &mut dyn Values) {
        let set = self.covering(feeds, db, key);
        if set == 0 {
            return;
        }
        let Some(entry) = values.get(db, key) else { return };
        let classes = notify::GENERIC | notify::EXPIRED | notify::EVICTED;
        let bytes_max = value_bytes_max(&self.catalogue, set, classes).unwrap_or(0);
        let copied = match self.values.len() > pending::bytes_max(&self.catalogue) {
            true => value::copy_without_value(entry, &mut self.values),
            false => value::copy(Some(entry), bytes_max, i64::MIN, &mut self.values),
        };
        self.add(db, key, set, What::Had(copied));
    }

    /// Gives the events from the note with this number on other names. `None` drops one. A change without an event has an empty name.
    pub fn rename(&mut self, first: usize, rename: impl Fn(&'static str) -> Option<&'static str>) {
        let is_dropped = |note: &mut Note| match &mut note.what {
            What::Touched => rename("").is_none(),
            What::Event(_, name) => rename(name).map(|new| *name = new).is_none(),
            What::Had(_) => false,
        };
        self.list.extract_if(first.., is_dropped).for_each(drop);
    }

    /// The notes from this number on are the steps by which a key was merged. Leaves each event once, and none from before a removal that
    /// the key has outlived.
    pub fn join_steps(&mut self, first: usize, is_there: bool) {
        let is_gone = |note: &Note| matches!(note.what, What::Event(_, name) if is_removal(name));
        if let Some(last) = self.list[first..].iter().rposition(is_gone).filter(|_| is_there) {
            self.list[first + last].what = What::Touched;
            self.list.drain(first..first + last);
        }
        let mut seen = BTreeSet::new();
        let is_repeated = |note: &mut Note| matches!(note.what, What::Event(_, name) if !seen.insert(name));
        self.list.extract_if(first.., is_repeated).for_each(drop);
    }

    /// A string has changed that only other regions have, so its entry has no value.
    pub fn note_evicted(&mut self, feeds: &Feeds, db: u16, key: &[u8], class: u32, event: &str) {
        let (set, omitted) = (self.covering(feeds, db, key), value::omitted(Kind::Str, "evicted"));
        for (index, definition) in taking(&self.catalogue, set, class) {
            let fields = if definition.value_bytes_max == 0 { &[][..] } else { &omitted };
            let entry = Entry { event: event.as_bytes(), key: Some(key), fields };
            self.pending.add(&self.catalogue, index, Slot::of_key(key), entry);
        }
    }

    /// All keys of a slot in a database are gone, or are others.
    pub fn note_flush(&mut self, feeds: &Feeds, db: u16, slot: Slot) {
        self.add_for_slot(
            feeds,
            db,
            slot,
            notify::GENERIC,
            Entry { event: b"flush", key: None, fields: b"" },
        );
    }

    /// The keys of a slot change in ways that have no entries.
    pub fn note_gap(&mut self, feeds: &Feeds, db: u16, slot: Slot) {
        self.add_for_slot(feeds, db, slot, u32::MAX, Entry::UNKNOWN_GAP);
    }

    /// One feed has missed changes in any slot of the stream that gets the entries of this one.
    pub(super) fn note_stream_gap(&mut self, feeds: &Feeds, id: &FeedId, slot: Slot) {
        self.renew(feeds);
        if let Some(index) = self.catalogue.definitions.iter().position(|own| own.id == *id) {
            self.pending.add(&self.catalogue, index, slot, Entry::STREAM_GAP);
        }
    }

    fn add_for_slot(&mut self, feeds: &Feeds, db: u16, slot: Slot, classes: u32, entry: Entry<'_>) {
        self.renew(feeds);
        for (index, _) in taking(&self.catalogue, u16::MAX, classes).filter(|(_, own)| own.id.db == db) {
            self.pending.add(&self.catalogue, index, slot, entry);
        }
    }

    /// Makes entries of the notes of a command with this name.
    pub fn end_command(&mut self, name: &str, values: &mut dyn Values, now_ms: i64) {
        let Notes { catalogue, list, keys, values: copies, pending, .. } = self;
        let mut maker = Maker { catalogue, keys, copies, pending, values, now_ms };
        match &list[..] {
            [] => return,
            // Nearly all commands.
            [note @ Note { what: What::Event(class, event), .. }] => maker.add_present(note, *class, event),
            all => maker.add_all(all, name),
        }
        self.clear_notes();
    }

    /// Ends the write. Its slots stay locked until `unit` is in the replication stream. `is_abroad` says of a key that its home is another
    /// region.
    pub fn fill_outboxes(
        &mut self,
        (engine, feeds): (&Engine, &Feeds),
        now_ms: i64,
        unit: &mut Unit,
        is_abroad: impl Fn(&[u8]) -> bool,
    ) {
        if !self.pending.is_empty() {
            let unit = (engine.feed.is_attached() && !feeds.lacks_rule("C1")).then_some(unit);
            self.pending.fill_outboxes((feeds, &self.catalogue), now_ms, unit, is_abroad);
        }
    }

    fn clear_notes(&mut self) {
        reuse(&mut self.list);
        reuse(&mut self.keys);
        reuse(&mut self.values);
    }
}

/// Makes the entries of one command.
struct Maker<'a> {
    catalogue: &'a Catalogue,
    keys: &'a [u8],
    copies: &'a mut Vec<u8>,
    pending: &'a mut Pending,
    values: &'a mut dyn Values,
    now_ms: i64,
}

impl<'a> Maker<'a> {
    fn key(&self, note: &Note) -> &'a [u8] {
        &self.keys[note.key.clone()]
    }

    fn add_all(&mut self, notes: &[Note], command: &str) {
        let mut stories = BTreeMap::<_, Story>::new();
        for (place, note) in notes.iter().enumerate() {
            let story = stories.entry((note.db, self.key(note))).or_default();
            story.note = place;
            match &note.what {
                What::Touched => story.is_touched = true,
                What::Had(copied) => story.former_values.push_back(copied.clone()),
                What::Event(..) => {}
            }
        }
        for note in notes {
            let What::Event(class, event) = note.what else { continue };
            let story = stories.get_mut(&(note.db, self.key(note))).expect("each note has one");
            story.is_named |= class & notify::ALL != 0 && !matches!(event, "expired" | "hexpired");
            story.is_removed = is_removal(event);
            match story.former_values.pop_front_if(|_| is_removal(event)) {
                Some(copied) => self.add(note, class, event, &copied),
                None => self.add_present(note, class, event),
            }
        }
        stories.into_values().for_each(|story| self.complete(&notes[story.note], story, command));
    }

    /// Adds what the events of a key have left out: a write that has none, and a removal without `del`.
    fn complete(&mut self, note: &Note, mut story: Story, command: &str) {
        let kind = self.values.get(note.db, self.key(note)).map(|entry| entry.kind());
        let is_untold = story.is_touched && !story.is_named;
        match (kind, story.former_values.pop_front()) {
            (Some(_), _) if is_untold || story.is_removed => self.add_present(note, class_of(kind), command),
            (None, Some(copied)) if !story.is_removed && (story.is_touched || story.is_named) => {
                self.add(note, notify::GENERIC, "del", &copied)
            }
            (None, None) if !story.is_removed && is_untold => self.add_present(note, class_of(kind), command),
            _ => {}
        }
    }

    /// Adds an entry with the value that the key has now.
    fn add_present(&mut self, note: &Note, class: u32, event: &str) {
        let Some(bytes_max) = value_bytes_max(self.catalogue, note.feeds, class) else { return };
        let (kept, key) = (self.copies.len(), self.key(note));
        let copied = value::copy(self.values.get(note.db, key), bytes_max, self.now_ms, self.copies);
        self.add(note, class, event, &copied);
        self.copies.truncate(kept);
    }

    /// Adds an entry to each feed that takes it.
    fn add(&mut self, note: &Note, class: u32, event: &str, copied: &Copied) {
        let (key, expiry) = (self.key(note), &self.copies[copied.fields.start..copied.type_at]);
        for (index, definition) in taking(self.catalogue, note.feeds, class) {
            let without_value;
            let fields = match copied.value {
                _ if definition.value_bytes_max == 0 => expiry,
                Some((kind, size)) if size > definition.value_bytes_max => {
                    without_value = [expiry, &value::omitted(kind, "size")[..]].concat();
                    &without_value[..]
                }
                _ => &self.copies[copied.fields.clone()],
            };
            let entry = Entry { event: event.as_bytes(), key: Some(key), fields };
            self.pending.add(self.catalogue, index, Slot::of_key(key), entry);
        }
    }
}
