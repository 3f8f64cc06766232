//! The keys of a locked slot as a ledger sees them: to be read for a batch that leaves, and to be changed by one that has come.

use super::DB;
use super::types::json::Reader;
use super::types::{Change, Item, graph, kind_of, rule_of, rule_of_kind};
use crate::Settings;
use crate::execute::locks::Place;
use crate::keys::guests::in_memory;
use crate::settings::notify;
use regions::{Amount, Bits, Cause, Extras, Kind, Rivals, Values};
use std::cell::{Cell, RefCell};
use storage::{Entry, KeyAhead, Keyspace, SlotGuard, ValueRef};

pub(super) fn sum(kind: Kind, written: Option<&[u8]>, added: Amount) -> Vec<u8> {
    let sum = rule_of_kind(kind).and_then(|rule| rule.sum(written, added));
    sum.unwrap_or_else(|| written.unwrap_or_default().to_vec())
}

pub(super) fn with_time_of(kind: Kind, value: Option<&[u8]>, timed: &[u8]) -> Vec<u8> {
    rule_of_kind(kind).and_then(|rule| rule.with_time_of(value, timed)).unwrap_or_else(|| timed.to_vec())
}

fn expiry_event(at_ms: Option<i64>) -> &'static str {
    if at_ms.is_some() { "expire" } else { "persist" }
}

/// For a batch that leaves.
pub(super) struct Source<'a> {
    pub keyspace: &'a Keyspace,
    pub guard: &'a SlotGuard<'a>,
    pub extras: &'a Extras,
    /// The number of the connection. `None`: it is for a resync.
    pub link: Option<u64>,
    /// A key whose value could not be read from flash.
    pub unreadable: Cell<Option<Vec<u8>>>,
    /// The last value that was read from there: the items of a collection follow each other.
    pub fetched: RefCell<Option<(Vec<u8>, Option<storage::Fetched>)>>,
    pub reader: RefCell<Reader>,
    /// Only [`Values::union`] needs them.
    pub settings: Option<&'a Settings>,
}

impl<'a> Source<'a> {
    pub fn new(
        keyspace: &'a Keyspace,
        guard: &'a SlotGuard<'a>,
        extras: &'a Extras,
        link: Option<u64>,
    ) -> Source<'a> {
        let (unreadable, fetched, reader) = Default::default();
        Source { keyspace, guard, extras, link, unreadable, fetched, reader, settings: None }
    }
    fn entry(&self, key: &[u8]) -> Option<Entry<'_>> {
        self.guard.db(DB).get(key, self.keyspace.hash(key))
    }
    /// Shows `read` the entry of a key with its value in memory.
    fn with_value<T>(&self, key: &[u8], read: impl FnOnce(Entry<'_>) -> T) -> Option<T> {
        let (mut entry, mut last) = (self.entry(key)?, self.fetched.borrow_mut());
        if entry.cold().is_some() {
            if last.take_if(|(of, _)| of != key).is_some() {
                // A document that is read again may have its members at other bytes.
                self.reader.take();
            }
            let (_, fetched) = last.get_or_insert_with(|| (key.to_vec(), None));
            if fetched.is_none() && in_memory(self.keyspace, entry, fetched).is_err() {
                self.unreadable.set(Some(key.to_vec()));
            }
            entry = fetched.as_mut()?.beside(entry);
        }
        Some(read(entry))
    }
}

impl Values for Source<'_> {
    fn kind(&self, key: &[u8]) -> Option<Kind> {
        self.entry(key).map(|entry| kind_of(entry.kind()))
    }
    fn get(&self, key: &[u8], name: &[u8]) -> Option<Vec<u8>> {
        self.with_value(key, |entry| {
            if entry.kind() == storage::Kind::PropertyGraph {
                return match self.link {
                    Some(link) => graph::to_send(entry.value(), key, link, self.keyspace.scale()),
                    None => Some(graph::whole(entry.value())),
                };
            }
            let item = Item { key, name, extras: self.extras };
            rule_of(entry.kind()).get_next(entry.value(), &item, &mut self.reader.borrow_mut())
        })?
    }
    fn read_whole(&self, key: &[u8], kind: Kind, read: &mut dyn FnMut(&[u8])) {
        match self.entry(key).filter(|entry| kind_of(entry.kind()) == kind).map(|entry| entry.value()) {
            Some(ValueRef::Str(string)) => read(string),
            Some(_) => self.get(key, b"").iter().for_each(|value| read(value)),
            None => {}
        }
    }
    fn expiry(&self, key: &[u8]) -> Option<i64> {
        self.entry(key)?.expire_ms()
    }
    fn sum(&self, kind: Kind, written: Option<&[u8]>, added: Amount) -> Vec<u8> {
        sum(kind, written, added)
    }
    fn has_home(&self, kind: Kind) -> bool {
        kind == kind_of(storage::Kind::PropertyGraph)
    }
    fn time_of(&self, kind: Kind, value: &[u8]) -> Option<i64> {
        rule_of_kind(kind)?.time_of(value)
    }
    fn union(&self, kind: Kind, later: &[u8], earlier: &[u8]) -> Option<Vec<u8>> {
        rule_of_kind(kind)?.union(later, earlier, self.settings?)
    }
    fn names(&self, key: &[u8]) -> Vec<Vec<u8>> {
        self.with_value(key, |entry| rule_of(entry.kind()).names(entry.value(), key, self.extras))
            .unwrap_or_default()
    }
    fn set(&mut self, _key: &[u8], _kind: Kind, _name: &[u8], _value: &[u8]) {
        unreachable!("a batch is made without a change")
    }
    fn remove(&mut self, _key: &[u8], _name: &[u8]) {
        unreachable!("a batch is made without a change")
    }
    fn delete(&mut self, _key: &[u8]) {
        unreachable!("a batch is made without a change")
    }
    fn set_expiry(&mut self, _key: &[u8], _at_ms: Option<i64>) {
        unreachable!("a batch is made without a change")
    }
}

/// For a batch that has come. Its values are in memory, and its items have been checked. Each change is replayed as commands of Redis.
pub(super) struct Target<'a, 'g>(pub RefCell<Change<'a, 'g>>);

impl Values for Target<'_, '_> {
    fn kind(&self, key: &[u8]) -> Option<Kind> {
        self.0.borrow_mut().keys.stored(key).map(|entry| kind_of(entry.kind()))
    }
    fn get(&self, key: &[u8], name: &[u8]) -> Option<Vec<u8>> {
        let Change { keys, extras, reader, is_resync, .. } = &mut *self.0.borrow_mut();
        let entry = keys.stored(key)?;
        if *is_resync && entry.kind() == storage::Kind::PropertyGraph {
            return Some(graph::whole(entry.value()));
        }
        rule_of(entry.kind()).get_next(entry.value(), &Item { key, name, extras }, reader)
    }
    fn names(&self, key: &[u8]) -> Vec<Vec<u8>> {
        let Change { keys, extras, .. } = &mut *self.0.borrow_mut();
        keys.stored(key)
            .map_or_else(Vec::new, |entry| rule_of(entry.kind()).names(entry.value(), key, extras))
    }
    fn expiry(&self, key: &[u8]) -> Option<i64> {
        self.0.borrow_mut().keys.stored(key)?.expire_ms()
    }

    fn begin_merge(&mut self, key: &[u8]) {
        let Change { keys, before, is_resync, .. } = self.0.get_mut();
        // A place knows its key by its address, and the keys of a resync do not stay where they are.
        if !*is_resync {
            let at = keys.place(key);
            keys.set_only_place(Place::new(key, KeyAhead { slot: at.slot, hash: at.hash }));
        }
        keys.note_last_value(key);
        *before = keys.has_event_listeners().then(|| (keys.event_count(), keys.stored(key).is_some()));
    }
    /// The events so far name the steps of the merge. Subscribers are to hear what has happened in the other region.
    fn end_merge(&mut self, key: &[u8], cause: Cause) {
        let Change { keys, before, .. } = self.0.get_mut();
        let Some((first, was_there)) = before.take() else { return };
        let is_there = keys.stored(key).is_some();
        match (cause, was_there, is_there) {
            (_, false, false) => keys.rename_events(first, |_| None),
            (Cause::Expired | Cause::Deleted, true, false) => {
                keys.rename_events(first, |_| None);
                match cause {
                    Cause::Expired => keys.event(key, notify::EXPIRED, "expired"),
                    _ => keys.event(key, notify::GENERIC, "del"),
                }
            }
            (Cause::ItemExpired, ..) => {
                keys.rename_events(first, |name| Some(if name == "hdel" { "hexpired" } else { name }))
            }
            (Cause::Recalled, ..) => keys.rename_events(first, |name| (name != "del").then_some(name)),
            (Cause::Replaced, ..) => keys.rename_events(first, |name| (name != "persist").then_some(name)),
            (Cause::Added, ..) => keys.rename_events(first, |name| {
                Some(match name {
                    "set" => "incrby",
                    "hset" => "hincrby",
                    "zadd" => "zincr",
                    other => other,
                })
            }),
            _ => {}
        }
        keys.join_merge_steps(first, is_there);
    }
    fn note_bits_of_evicted(&mut self, key: &[u8]) {
        self.0.get_mut().keys.event_of_evicted(key, notify::STRING, "setrange");
    }
    fn note_expiry_of_evicted(&mut self, key: &[u8], at_ms: Option<i64>) {
        self.0.get_mut().keys.event_of_evicted(key, notify::GENERIC, expiry_event(at_ms));
    }
    fn set(&mut self, key: &[u8], kind: Kind, name: &[u8], value: &[u8]) {
        rule_of_kind(kind).expect("it was checked").set(self.0.get_mut(), key, name, value);
    }
    fn set_bits(&mut self, key: &[u8], _kind: Kind, bits: Bits, bytes: &[u8]) {
        self.0.get_mut().set_bits(key, bits, bytes);
    }
    fn remove(&mut self, key: &[u8], name: &[u8]) {
        let change = self.0.get_mut();
        if let Some(kind) = change.keys.stored(key).map(|entry| entry.kind()) {
            rule_of(kind).remove(change, key, name);
        }
    }
    fn delete(&mut self, key: &[u8]) {
        self.0.get_mut().delete(key);
    }
    fn set_expiry(&mut self, key: &[u8], at_ms: Option<i64>) {
        if self.expiry(key) == at_ms {
            return;
        }
        let change = self.0.get_mut();
        match at_ms {
            Some(at) => change.replay(&[b"PEXPIREAT", key, at.to_string().as_bytes()]),
            None => change.replay(&[b"PERSIST", key]),
        }
        change.keys.set_expire(key, at_ms);
        change.keys.changed(key, notify::GENERIC, expiry_event(at_ms));
    }

    fn sum(&self, kind: Kind, written: Option<&[u8]>, added: Amount) -> Vec<u8> {
        sum(kind, written, added)
    }
    fn with_time_of(&self, kind: Kind, value: Option<&[u8]>, timed: &[u8]) -> Vec<u8> {
        with_time_of(kind, value, timed)
    }
    fn has_home(&self, kind: Kind) -> bool {
        kind == kind_of(storage::Kind::PropertyGraph)
    }
    fn time_of(&self, kind: Kind, value: &[u8]) -> Option<i64> {
        rule_of_kind(kind)?.time_of(value)
    }
    fn union(&self, kind: Kind, later: &[u8], earlier: &[u8]) -> Option<Vec<u8>> {
        rule_of_kind(kind)?.union(later, earlier, self.0.borrow().keys.settings)
    }
    fn with_marks(&self, kind: Kind, value: &[u8], marks: &[u8]) -> Option<Vec<u8>> {
        rule_of_kind(kind)?.with_marks(value, marks)
    }
    fn with_only(&self, kind: Kind, value: &[u8], additions: &[&[u8]]) -> Option<Vec<u8>> {
        rule_of_kind(kind)?.with_only(value, additions, self.0.borrow().keys.settings)
    }

    fn has_rivals(&self, kind: Kind) -> bool {
        rule_of_kind(kind).is_some_and(|rule| rule.has_rivals())
    }
    fn rivals(&self, key: &[u8], _kind: Kind, name: &[u8], value: &[u8]) -> Rivals {
        let Change { keys, extras, .. } = &mut *self.0.borrow_mut();
        let Some(entry) = keys.stored(key) else { return Rivals::NONE };
        rule_of(entry.kind()).rivals(entry.value(), &Item { key, name, extras }, value)
    }
    fn show_all(&mut self, key: &[u8], kind: Kind, items: &[(&[u8], Option<&[u8]>)]) -> bool {
        rule_of_kind(kind).is_some_and(|rule| rule.show_all(self.0.get_mut(), key, items))
    }
    fn take_dropped(&mut self, key: &[u8]) -> Vec<Vec<u8>> {
        let names = std::mem::take(&mut self.0.get_mut().dropped);
        names.into_iter().filter(|name| self.get(key, name).is_none()).map(Vec::from).collect()
    }
    fn attached(&self, kind: Kind) -> Option<&'static [u8]> {
        rule_of_kind(kind)?.attached()
    }
}
