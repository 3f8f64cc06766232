//! Puts the notes of a command that has ended into the ledgers of its slots, which are still locked.

use super::recall::awaited_kind;
use super::state::Cell;
use super::types::json::Difference;
use super::types::{Item, kind_of, rule_of, rule_of_kind, series};
use super::{DB, Regions, SlotSet, piece};
use crate::Unit;
use crate::keys::Keys;
use crate::keys::notes::{Before, ListEdit, Note, Noted, Notes, Opening};
use proto::{Slot, WallMs};
use regions::{Amount, Bits, Extras, Gap, Kind, Members, Region, RegionLedger, SlotLedger, Values, Write};
use std::collections::BTreeSet;
use storage::value::json::Json;
use storage::{Collection, Entry, ValueRef};

/// Records that are forgotten under one lock, beyond those of the command itself. Choice: some hundred microseconds.
pub(super) const FORGOTTEN_MAX: usize = 2048;
/// Room for notes that is kept for the next command.
const KEPT: usize = 4096;
/// Expired values beyond this go ahead of their unit, which may have 3 GiB.
const PIECE_BYTES_MAX: usize = if cfg!(test) { 50_000 } else { 2 << 30 };

impl Keys<'_> {
    /// Ends a command. `has_changed`: false if it has only met what had expired.
    #[cold]
    #[inline(never)]
    pub(crate) fn record_notes(&mut self, has_changed: bool) {
        if let Some(regions) = self.regions.filter(|_| !self.effects.notes.list.is_empty())
            && !(has_changed && self.record_set(regions))
        {
            self.record_all(regions, has_changed);
        }
    }

    /// As [`Keys::record_all`], for a command that has replaced one string and done nothing else. False: it is not such a one.
    #[inline(never)]
    fn record_set(&mut self, regions: &Regions) -> bool {
        let (Notes { list, bytes: key, last, piece, .. }, kind) =
            (&mut self.effects.notes, kind_of(storage::Kind::Str));
        let [Noted { slot, note: Note::Opened(Opening::Both, before), .. }] = list[..] else { return false };
        if before.kind.is_some_and(|own| own != kind) || self.db != DB || key.len() > KEPT {
            return false;
        }
        let Some(entry) = self.locks.guard_at(*last).db(DB).get(key, last.hash) else { return false };
        let ValueRef::Str(value) = entry.value() else { return false };
        let (members, mut cell) = (regions.members(), regions.cell_to_use(slot));
        let (is_first, own) = (regions.mark_written(slot, members.others), cell.open().0);
        let previous = own.ledger.last_own_change();
        if regions.recalls.may_lack_keys() && before.kind.is_none() {
            Recorder::new(own, members.me, WallMs(self.now_ms), key).delete_recalled();
        }
        own.ledger.note_replaced(key, kind, entry.expire_ms(), members.me, WallMs(self.now_ms));
        conclude(
            regions,
            &members,
            slot,
            own,
            &mut self.unit,
            self.engine.feed.is_attached().then_some(piece),
        );
        if is_first && let Cell { ledger: Some(own), last_set, .. } = &mut *cell {
            last_set.keep(&own.ledger, &members, previous, kind, key, value);
        }
        regions.note_memory(slot, &cell);
        list.clear();
        key.clear();
        true
    }

    #[inline(never)] // within a cold function it would be compiled for size
    fn record_all(&mut self, regions: &Regions, has_changed: bool) {
        let mut notes = std::mem::take(&mut self.effects.notes);
        let (bytes, members) = (&notes.bytes, regions.members());
        let key_of = |noted: &Noted| (noted.slot, &bytes[noted.key.clone()]);
        if notes.list.len() > 1 {
            notes.list.sort_by_key(key_of);
        }
        let has_db = self.db == DB;
        for of_slot in notes.list.chunk_by(|a, b| a.slot == b.slot).filter(|_| has_db) {
            let slot = of_slot[0].slot;
            if self.locks.has_reservation() {
                // A deletion unlocks a reserved slot for a moment, so it cannot wait until the ledger is held.
                for (_, key) in
                    of_slot.chunk_by(|a, b| key_of(a) == key_of(b)).map(|of_key| key_of(&of_key[0]))
                {
                    if self.stored(key).is_some_and(series::has_no_item) {
                        self.delete_without_items(key);
                    }
                }
            }
            // A long command locks the slot again for this. Who holds a ledger never waits for a slot.
            self.locks.guard(slot);
            let mut cell = regions.cell_to_use(slot);
            let (own, mut has_stream) = (cell.open().0, false);
            for of_key in of_slot.chunk_by(|a, b| key_of(a) == key_of(b)) {
                let (key, now) = (key_of(&of_key[0]).1, WallMs(self.now_ms));
                let at = if notes.list.len() == 1 && is_opening(&of_key[0]) {
                    notes.last
                } else {
                    self.place(key)
                };
                // Not `stored_at`: for a long command that unlocks the slot, and whoever takes it then waits for the ledger.
                let mut after = self.locks.guard_at(at).db(DB).get(key, at.hash);
                if after.is_some_and(series::has_no_item) {
                    self.delete_without_items(key);
                    after = None;
                }
                has_stream |= after.is_some_and(|entry| entry.kind() == storage::Kind::Stream);
                let mut recorder = Recorder::new(own, members.me, now, key);
                if regions.recalls.may_lack_keys() && replaces_missing_key(of_key, after, has_changed) {
                    recorder.delete_recalled();
                }
                recorder.all(of_key, bytes, after, has_changed);
            }
            if own.has_changes() {
                regions.mark_written(slot, members.others);
                let piece = self.engine.feed.is_attached().then_some(&mut notes.piece);
                conclude(regions, &members, slot, own, &mut self.unit, piece);
            }
            regions.note_memory(slot, &cell);
            cell.has_streams |= has_stream;
        }
        notes.kept_bytes = 0;
        notes.list.clear();
        notes.list.shrink_to(KEPT);
        for room in [&mut notes.bytes, &mut notes.piece] {
            room.clear();
            room.shrink_to(16 * KEPT);
        }
        self.effects.notes = notes;
    }

    /// Other regions delete a key with its last item, so this one does too.
    #[cold]
    fn delete_without_items(&mut self, key: &[u8]) {
        self.delete_quietly(key);
        if self.engine.feed.is_attached() {
            self.unit.push(DB, &[&b"DEL"[..], key]);
        }
    }

    /// Notes the removal of all keys, before they are removed. Under the exclusive global lock.
    #[cold]
    pub(crate) fn record_flush(&mut self, slots: impl Iterator<Item = Slot>) {
        let Some(regions) = self.regions else { return };
        let (members, mut piece) = (regions.members(), Vec::new());
        let may_lack_keys = regions.recalls.may_lack_keys();
        let evicted = regions.slots_where(|own| {
            own.ledger.evicted_keys().len() > 0 || may_lack_keys && own.ledger.has_recalls()
        });
        for slot in slots.chain(evicted).collect::<SlotSet>().iter() {
            let guard = self.locks.guard(slot);
            let mut cell = regions.cell_to_use(slot);
            let (own, mut cursor) = (cell.open().0, 0);
            loop {
                cursor = guard.db(DB).scan(cursor, &mut |entry| {
                    let mut recorder = Recorder::new(own, members.me, WallMs(self.now_ms), entry.key());
                    recorder.key_is(Before {
                        kind: Some(kind_of(entry.kind())),
                        expiry_ms: entry.expire_ms(),
                        len: 0,
                    });
                    recorder.delete();
                });
                if cursor == 0 {
                    break;
                }
            }
            for key in Vec::from_iter(own.ledger.evicted_keys().map(<[u8]>::to_vec)) {
                Recorder::new(own, members.me, WallMs(self.now_ms), &key).delete();
            }
            if may_lack_keys && own.ledger.has_recalls() {
                for key in Vec::from_iter(own.ledger.unsettled_keys().into_iter().map(<[u8]>::to_vec)) {
                    Recorder::new(own, members.me, WallMs(self.now_ms), &key).delete_recalled();
                }
            }
            regions.mark_written(slot, members.others);
            conclude(
                regions,
                &members,
                slot,
                own,
                &mut self.unit,
                self.engine.feed.is_attached().then_some(&mut piece),
            );
        }
    }
}

/// Ends a change of a ledger: adds its piece to the unit, and forgets what all regions have. `piece`: room for it, if anybody reads it.
#[inline]
pub(super) fn conclude(
    regions: &Regions,
    members: &Members,
    slot: Slot,
    own: &mut SlotLedger,
    unit: &mut Unit,
    piece: Option<&mut Vec<u8>>,
) {
    let (own_change, was_pending) = (own.ledger.last_own_change(), own.ledger.is_pending());
    own.ledger.renew_cut(members);
    if own.ledger.last_own_change() > own_change || own.ledger.is_pending() != was_pending {
        regions.mark_written(slot, members.others);
    }
    match piece.filter(|_| own.has_changes()) {
        Some(piece) => {
            piece.clear();
            piece.extend_from_slice(&piece::head(slot.number()));
            for ahead in own.take_changes_within(piece, PIECE_BYTES_MAX) {
                piece::push_ahead(unit, &ahead);
            }
            piece::push(unit, piece);
        }
        None => own.take_changes(None),
    }
    if own.ledger.forget_passed(FORGOTTEN_MAX) {
        regions.mark_untidy(slot);
    }
}

/// Has other regions send one of so many `parts` of the keys again that a slot has evicted. False: it has none.
pub(super) fn recall_some(own: &mut SlotLedger, parts: usize, me: Region, now: WallMs) -> bool {
    let count = own.ledger.evicted_keys().len().div_ceil(parts).min(FORGOTTEN_MAX);
    for key in Vec::from_iter(own.ledger.evicted_keys().take(count).map(<[u8]>::to_vec)) {
        recall(own, &key, me, now);
    }
    count > 0
}

/// Has other regions send a key again that the slot has evicted.
pub(super) fn recall(own: &mut SlotLedger, key: &[u8], me: Region, now: WallMs) {
    Recorder::new(own, me, now, key).write().recall(key);
}

/// Whether a command has deleted a key that was not here, or has made it without naming its items.
fn replaces_missing_key(notes: &[Noted], after: Option<Entry<'_>>, has_changed: bool) -> bool {
    let is_made = has_changed && after.is_some() && notes.iter().all(is_opening);
    before(notes).is_some_and(|before| before.kind.is_none())
        && (is_made || notes.iter().any(|noted| matches!(noted.note, Note::Opened(Opening::Evicted, _))))
}

/// Makes the changes of one key again, for the ledger alone.
struct Recorder<'a> {
    ledger: &'a mut RegionLedger,
    extras: &'a mut Extras,
    me: Region,
    now: WallMs,
    key: &'a [u8],
    shadow: Shadow,
}

/// The key as it was at the step that is being recorded. The keyspace has all steps already.
#[derive(Default)]
struct Shadow {
    kind: Option<Kind>,
    expiry_ms: Option<i64>,
    /// Of the item that is added to.
    value: Option<Vec<u8>>,
    /// The key goes with the next item that is removed.
    is_last: bool,
}

impl<'a> Recorder<'a> {
    fn new(own: &'a mut SlotLedger, me: Region, now: WallMs, key: &'a [u8]) -> Recorder<'a> {
        Recorder { ledger: &mut own.ledger, extras: &mut own.extras, me, now, key, shadow: Shadow::default() }
    }
    fn write(&mut self) -> Write<'_> {
        self.ledger.write(&mut self.shadow, self.me, self.now)
    }
    fn key_is(&mut self, before: Before) {
        self.shadow = Shadow { kind: before.kind, expiry_ms: before.expiry_ms, ..Shadow::default() };
    }
    fn delete(&mut self) {
        let key = self.key;
        self.write().delete(key);
        self.extras.delete(key);
    }

    /// A key that is on its way back must not return after a command has deleted or replaced it.
    #[cold]
    fn delete_recalled(&mut self) {
        let key = self.key;
        if let Some(kind) = awaited_kind(self.ledger, key, self.me) {
            self.write().delete_recalled(key, kind);
        }
    }

    /// `after`: the key as it is now.
    fn all(&mut self, notes: &[Noted], bytes: &[u8], after: Option<Entry<'_>>, has_changed: bool) {
        let (key, mut notes, string) = (self.key, notes, kind_of(storage::Kind::Str));
        if let ([Noted { note: Note::Opened(Opening::Both, before), .. }], Some(entry), true) =
            (notes, after, has_changed)
            && let kind @ Kind::Whole(_) = kind_of(entry.kind())
            && before.kind.map_or(kind == string, |own| own == kind)
        {
            // SET: what follows comes to the same, in more time and memory.
            return self.ledger.note_replaced(key, kind, entry.expire_ms(), self.me, self.now);
        }
        if notes.iter().any(|noted| matches!(noted.note, Note::Opened(Opening::Evicted, _))) {
            self.delete();
        }
        if let Some(at) =
            notes.iter().position(|noted| matches!(noted.note, Note::Opened(Opening::Expired, _)))
        {
            self.key_is(before(notes).expect("it was opened"));
            self.write().expire(key);
            self.extras.delete(key);
            notes = &notes[at + 1..];
        }
        let Some(before) = before(notes) else { return };
        self.key_is(before);
        let opened =
            |wanted| notes.iter().any(|noted| matches!(noted.note, Note::Opened(why, _) if why == wanted));
        let kind = after.map(|entry| kind_of(entry.kind()));
        let has_items = !notes.iter().all(|noted| is_opening(noted) || matches!(noted.note, Note::Raised(_)));
        let mut writes_expiry = opened(Opening::Expiry);
        match before.kind.or(kind) {
            None => return,
            Some(own) if has_items && kind.is_none_or(|kind| kind == own) => {
                self.edit_list(own, before.len, notes, after.is_none());
                self.edit_document(own, notes, after);
                self.items(
                    own,
                    notes.iter().filter(|noted| {
                        has_changed
                            || matches!(noted.note, Note::Written(_) | Note::RunOut(_) | Note::Bits(_))
                    }),
                    bytes,
                    after,
                );
            }
            Some(_) if has_changed && (opened(Opening::Value) || opened(Opening::Both)) => {
                self.replace(after);
                if let Some(Noted { note: Note::Raised(registers), .. }) = notes.last() {
                    self.write().note_addition(key, &bytes[registers.clone()]);
                }
                // Of the commands that make a key, only those like SET say that it has no expiry time.
                writes_expiry |= opened(Opening::Both) && (before.kind.is_some() || kind == Some(string));
            }
            Some(_) => {}
        }
        if let Some(at_ms) = after.map(|entry| entry.expire_ms())
            && (at_ms != self.shadow.expiry_ms || writes_expiry)
        {
            self.write().set_expiry(key, at_ms);
        }
    }

    /// The key has a new value, or none.
    fn replace(&mut self, after: Option<Entry<'_>>) {
        let (key, kind) = (self.key, after.map(|entry| kind_of(entry.kind())));
        if self.shadow.kind != kind || matches!(kind, Some(Kind::Collection(_))) {
            self.delete();
        }
        let Some((entry, kind)) = after.zip(kind) else { return };
        match (kind, entry.kind()) {
            (Kind::Whole(_), _) => self.write().put(key, kind, b"", b""),
            (_, storage::Kind::List) => (0..entry.value().elements()).for_each(|_| self.insert(kind, None)),
            (_, own) => {
                rule_of(own).hide(entry.value(), key, self.me, self.extras);
                let names = rule_of(own).names(entry.value(), key, self.extras);
                names.iter().for_each(|name| self.write().put(key, kind, name, b""));
            }
        }
    }

    /// Items by their names. Those that are gone come last, since the key may go with them.
    fn items<'n>(
        &mut self,
        kind: Kind,
        notes: impl Iterator<Item = &'n Noted>,
        bytes: &[u8],
        after: Option<Entry<'_>>,
    ) {
        let (key, mut gone, mut run_out) = (self.key, BTreeSet::new(), BTreeSet::new());
        // Those that have run out and that the command has made anew, and those whose expiry time it has left as it was.
        let (mut made_anew, mut kept_times) = (BTreeSet::new(), BTreeSet::new());
        for noted in notes {
            if let Note::RunOut(name) = &noted.note {
                run_out.insert(&bytes[name.clone()]);
            }
            if let Note::KeptTime(name) = &noted.note {
                kept_times.insert(&bytes[name.clone()]);
            }
            if let (Note::Bits(bits), Some(ValueRef::Str(string))) =
                (&noted.note, after.map(|entry| entry.value()))
            {
                self.write().set_bits(key, kind, *bits, &string[bits.bytes()]);
            }
            if let Note::Gone(name) = &noted.note {
                self.write().remove(key, kind, &bytes[name.clone()]);
            }
            if let Note::Marked(name, bits) = &noted.note {
                self.write().mark(key, kind, &bytes[name.clone()], &bytes[bits.clone()]);
            }
            if let Note::Local(name, value) = &noted.note {
                self.extras.hidden.set(key, &bytes[name.clone()], value.as_deref());
            }
            let (Note::Written(name)
            | Note::Had(name, _)
            | Note::Adds(name, _)
            | Note::Timed(name, _)
            | Note::Hidden(name, _)) = &noted.note
            else {
                continue;
            };
            if let Note::Hidden(_, value) = &noted.note {
                self.extras.hidden.set(key, &bytes[name.clone()], value.as_deref());
            }
            if matches!(noted.note, Note::Adds(_, None)) && made_anew.remove(&bytes[name.clone()]) {
                // The increment stands on the expiry, and so adds to the item of a region that has prolonged it.
                self.write().expire_item(key, kind, &bytes[name.clone()]);
            }
            let item = Item { key, name: &bytes[name.clone()], extras: self.extras };
            let (name, rule) =
                (&bytes[name.clone()], after.map(|entry| (rule_of(entry.kind()), entry.value())));
            let value = || rule.and_then(|(rule, value)| rule.get(value, &item));
            let is_there = match &noted.note {
                Note::Had(_, old) => match value() {
                    new if new == *old => continue,
                    new => new.is_some(),
                },
                Note::Timed(_, old) => match value() {
                    new if new == *old => continue,
                    Some(new) => {
                        self.write().retime(key, kind, name, &new);
                        continue;
                    }
                    None => false,
                },
                Note::Adds(_, old) => match value() {
                    new if new == *old => continue,
                    Some(new) if self.add(kind, name, old, &new) => continue,
                    Some(_) if kind == kind_of(storage::Kind::Hash) => {
                        kept_times.insert(name);
                        true
                    }
                    new => new.is_some(),
                },
                _ => rule.is_some_and(|(rule, value)| rule.has(value, &item)),
            };
            match is_there {
                true if run_out.contains(name) => _ = made_anew.insert(name),
                true => self.put(kind, name, kept_times.contains(name)),
                false => _ = gone.insert(name),
            }
        }
        for name in made_anew {
            self.put(kind, name, kept_times.contains(name));
        }
        for (number, name) in gone.iter().enumerate() {
            self.shadow.is_last = after.is_none() && number + 1 == gone.len();
            match run_out.contains(name) {
                true => self.write().expire_item(key, kind, name),
                false => self.write().remove(key, kind, name),
            }
        }
        if after.is_none() {
            self.extras.delete(key);
        }
    }

    fn put(&mut self, kind: Kind, name: &[u8], keeps_time: bool) {
        let key = self.key;
        if keeps_time {
            self.write().put_keeping_time(key, kind, name, b"");
        } else {
            self.write().put(key, kind, name, b"");
        }
    }

    /// False: other regions would not come to `new` by adding, so it is to be written.
    fn add(&mut self, kind: Kind, name: &[u8], old: &Option<Vec<u8>>, new: &[u8]) -> bool {
        let Some(amount) = rule_of_kind(kind).and_then(|rule| rule.difference(old.as_deref(), new)) else {
            return false;
        };
        self.shadow.value.clone_from(old);
        let key = self.key;
        self.write().add(key, kind, name, amount) == new
    }

    fn edit_document(&mut self, kind: Kind, notes: &[Noted], after: Option<Entry<'_>>) {
        let old = notes
            .iter()
            .find_map(|noted| if let Note::Document(old) = &noted.note { Some(old) } else { None });
        let Some(old) = old else { return };
        let (key, new) =
            (self.key, after.and_then(|entry| Json::of(entry.value())).expect("a part has changed"));
        let set = notes
            .iter()
            .filter_map(|noted| if let Note::Set(bytes) = &noted.note { Some(bytes.clone()) } else { None });
        let difference = Difference::of(old, new, set.collect(), key, self.extras);
        difference.removed.iter().for_each(|name| self.write().remove(key, kind, name));
        difference.written.iter().for_each(|name| self.write().put(key, kind, name, b""));
    }

    /// `len`: entries before the first edit.
    fn edit_list(&mut self, kind: Kind, len: usize, notes: &[Noted], is_gone: bool) {
        let key = self.key;
        let edits = notes
            .iter()
            .filter_map(|noted| if let Note::List(edit) = noted.note { Some(edit) } else { None });
        for (number, edit) in edits.enumerate() {
            if number == 0 {
                self.extras.lists.open(key, len);
            }
            let place_at = |extras: &Extras, index| extras.lists.at(key, index).map(<[u8]>::to_vec);
            match edit {
                ListEdit::PushedFront(count) => (0..count).for_each(|_| self.insert(kind, Some(0))),
                ListEdit::PushedBack(count) => (0..count).for_each(|_| self.insert(kind, None)),
                ListEdit::Inserted(index) => self.insert(kind, Some(index)),
                ListEdit::Set(index) => {
                    place_at(self.extras, index)
                        .into_iter()
                        .for_each(|place| self.write().put(key, kind, &place, b""));
                }
                ListEdit::Removed(start, count) => {
                    for index in start..start + count {
                        self.shadow.is_last = is_gone && index - start + 1 == self.extras.lists.len(key);
                        place_at(self.extras, index)
                            .into_iter()
                            .for_each(|place| self.write().remove(key, kind, &place));
                    }
                    self.extras.lists.remove(key, start, count);
                }
            }
        }
    }

    /// `index`: `None` for the end.
    fn insert(&mut self, kind: Kind, index: Option<usize>) {
        let Recorder { ledger, extras, me, now, key, shadow } = self;
        let at = index.unwrap_or(extras.lists.len(key));
        let gap = match (
            at.checked_sub(1).and_then(|before| extras.lists.at(key, before)),
            extras.lists.at(key, at),
        ) {
            (Some(before), Some(after)) => Gap::Between(before, after),
            (None, after) if index.is_some() => Gap::Front(after),
            (before, _) => Gap::Back(before),
        };
        let place = ledger.write(shadow, *me, *now).insert(key, kind, gap, b"");
        extras.lists.insert(key, &place);
    }
}

fn is_opening(noted: &Noted) -> bool {
    matches!(noted.note, Note::Opened(..))
}

/// The key as it was when it was first opened.
fn before(notes: &[Noted]) -> Option<Before> {
    notes.iter().find_map(|noted| if let Note::Opened(_, before) = noted.note { Some(before) } else { None })
}

impl Values for Shadow {
    fn kind(&self, _key: &[u8]) -> Option<Kind> {
        self.kind
    }
    fn get(&self, _key: &[u8], _name: &[u8]) -> Option<Vec<u8>> {
        self.value.clone()
    }
    fn names(&self, _key: &[u8]) -> Vec<Vec<u8>> {
        unreachable!("only a merge asks for them")
    }
    fn expiry(&self, _key: &[u8]) -> Option<i64> {
        self.expiry_ms
    }
    fn set(&mut self, _key: &[u8], kind: Kind, _name: &[u8], _value: &[u8]) {
        self.kind = Some(kind);
    }
    fn set_bits(&mut self, _key: &[u8], kind: Kind, _bits: Bits, _bytes: &[u8]) {
        self.kind = Some(kind);
    }
    fn remove(&mut self, key: &[u8], _name: &[u8]) {
        if self.is_last {
            self.delete(key);
        }
    }
    fn delete(&mut self, _key: &[u8]) {
        *self = Shadow::default();
    }
    fn set_expiry(&mut self, _key: &[u8], at_ms: Option<i64>) {
        self.expiry_ms = at_ms;
    }
    fn with_time_of(&self, kind: Kind, value: Option<&[u8]>, timed: &[u8]) -> Vec<u8> {
        super::values::with_time_of(kind, value, timed)
    }
    fn sum(&self, kind: Kind, written: Option<&[u8]>, added: Amount) -> Vec<u8> {
        super::values::sum(kind, written, added)
    }
}
