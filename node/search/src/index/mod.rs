//! An index: its schema, and its documents on a [`Shelf`] under one lock.
//!
//! A writer prepares its documents first, and holds the lock exclusively only to append them, all of a command at once. A query holds
//! it shared for moments: to take the table of its instant, and each of its lists.
//!
//! Nothing is cleaned in place. When more documents have ended than live, or sooner if memory is short, the index is *renewed*: a new
//! generation is filled from the keys beside the old one.
//!
//! Invariant: the lock of a shelf is taken last, after those of slots, and never twice.

mod check;
mod column;
pub(crate) mod counts;
pub(crate) mod dictionary;
pub mod document;
mod filling;
pub mod linked;
pub(crate) mod lookup;
pub(crate) mod numbers;
pub(crate) mod postings;
pub(crate) mod restoring;
mod room;
pub(crate) mod shelf;
pub(crate) mod slots;
pub(crate) mod statistics;
pub(crate) mod table;
pub(crate) mod text;

pub use check::Mismatch;
pub use filling::NextKeys;
pub use room::Room;

use crate::index::document::{Document, Entry, Record};
use crate::index::filling::{Listed, Walk};
use crate::index::linked::{GRAPH_MIN, Linked};
use crate::index::postings::Reader;
use crate::index::room::{Role, Total};
use crate::index::shelf::Shelf;
use crate::index::statistics::Statistics;
use crate::index::table::Table;
use crate::schema::{Kind, Schema};
use crate::value::vectors::Coding;
use proto::Slot;
use proto::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Ended documents for which it is not worth to begin anew.
const ENDED_MIN: usize = 10_000;
/// Unless they take so many bytes, as long vectors do.
const ENDED_BYTES_MIN: usize = 8 << 20;
/// Numbers that a generation gives before it is renewed in any case.
const NUMBERS_MAX: usize = 1 << 31;

#[derive(Debug)]
pub struct Index {
    pub name: Vec<u8>,
    /// For digests and tables of keys.
    seed: u64,
    state: RwLock<State>,
    /// The commands that make it, for files and replicas.
    pub definition: Mutex<Vec<Vec<Vec<u8>>>>,
    /// What those and the synonyms take, about.
    defined_bytes: AtomicUsize,
    pub failures: Failures,
    pub(crate) statistics: Statistics,
    changes: AtomicU64,
    /// There may be background work for it.
    pub(crate) is_due: AtomicBool,
    /// When it was last used, for one that is temporary.
    pub used_ms: AtomicU64,
}

/// What the indexes of a node share.
pub(crate) struct Common {
    /// MINSTEMLEN for the documents that come next.
    pub stemmed_min: AtomicUsize,
    pub total: Total,
    next_walk: Mutex<Arc<Walk>>,
}

impl Default for Common {
    fn default() -> Common {
        let stemmed_min = crate::settings::Defaults::default().stemmed_min.into();
        Common { stemmed_min, total: Total::default(), next_walk: Mutex::default() }
    }
}

#[derive(Clone, Debug)]
struct State {
    /// What queries see.
    current: Arc<Generation>,
    /// What takes its place when it is filled.
    next: Option<Arc<Generation>>,
    /// Groups of synonyms by word.
    synonyms: Arc<Synonyms>,
}

impl State {
    fn newest(&self) -> &Arc<Generation> {
        self.next.as_ref().unwrap_or(&self.current)
    }
    fn generations(&self) -> impl Iterator<Item = &Arc<Generation>> {
        std::iter::once(&self.current).chain(&self.next)
    }
}

pub type Synonyms = BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>;

/// Documents that did not fit the schema.
#[derive(Default, Debug)]
pub struct Failures {
    pub count: AtomicU64,
    /// The last of them.
    pub last_key: Mutex<Vec<u8>>,
}

/// The documents of one schema.
pub struct Generation {
    pub schema: Arc<Schema>,
    shelf: RwLock<Shelf>,
    common: Arc<Common>,
    /// By the place of a field among those of vectors.
    vectors: Vec<(Coding, Option<Linked>)>,
    /// Held by the thread that links vectors.
    linking: Mutex<()>,
    /// Of the shelf, and of the graphs.
    bytes: AtomicUsize,
    graph_bytes: AtomicUsize,
    /// What the total of all indexes has of it.
    counted: Mutex<(Role, Room)>,
    walk: Arc<Walk>,
    listed: Mutex<Listed>,
    has_listed: AtomicBool,
}

/// A change of one key, ready to be made.
enum Change {
    Remove(Box<[u8]>),
    Insert(Slot, Box<Entry>),
    Expire(u32, i64),
}

/// Keys that are brought up to date together: a query sees all of them as they were before, or as they are.
pub struct Update<'a> {
    index: &'a Index,
    state: State,
    changes: Vec<Change>,
    next_changes: Vec<Change>,
}

impl Update<'_> {
    pub fn schema(&self) -> &Schema {
        &self.state.current.schema
    }
    pub fn schema_shared(&self) -> Arc<Schema> {
        self.state.current.schema.clone()
    }
    pub fn put(&mut self, slot: Slot, document: &Document<'_>) {
        let Update { index, state, changes, next_changes } = self;
        changes.extend(state.current.change(slot, index.seed, document, Some(index)));
        if let Some(next) = &state.next {
            next_changes.extend(next.change(slot, index.seed, document, None));
        }
    }
    /// The key is no document of the index.
    pub fn remove(&mut self, _: Slot, key: &[u8]) {
        let Update { state, changes, next_changes, .. } = self;
        changes.extend(state.current.removal(key));
        if let Some(next) = &state.next {
            next_changes.extend(next.removal(key));
        }
    }
    /// A renewal that has begun since this update does not know its keys.
    fn list_for_newer(&self, now: &State) {
        if Arc::ptr_eq(now.newest(), self.state.newest()) {
            return;
        }
        for change in &self.changes {
            if let Change::Insert(_, entry) = change {
                now.generations()
                    .filter(|of| !Arc::ptr_eq(of, &self.state.current))
                    .for_each(|of| of.list_key(&entry.record.key));
            }
        }
    }
    pub fn finish(self) {
        let now = self.index.state();
        self.list_for_newer(&now);
        if !self.changes.is_empty() {
            self.state.current.apply(self.changes);
            self.index.note_change();
        }
        if let Some(next) = self.state.next.filter(|_| !self.next_changes.is_empty()) {
            next.apply(self.next_changes);
        }
    }
}

impl std::fmt::Debug for Generation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Generation").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl Generation {
    /// `walks`: it needs a walk over all keys.
    fn new(schema: Arc<Schema>, seed: u64, common: &Arc<Common>, walks: bool) -> Arc<Generation> {
        let vectors = schema.fields.iter().filter_map(|field| {
            let Kind::Vector(kind) = &field.kind else { return None };
            let coding = Coding::of(kind, false);
            Some((coding, Linked::new(kind, &coding)))
        });
        let walk = if walks { Walk::join(&common.next_walk) } else { Walk::ended() };
        let empty = Generation::with_vectors(schema.clone(), seed, vectors.collect());
        Arc::new(Generation { common: common.clone(), walk, ..empty })
    }
    /// One that belongs to no index. It has no keys to read vectors from, so it keeps them exactly.
    pub(crate) fn apart(schema: Arc<Schema>) -> Generation {
        let vectors = schema.fields.iter().filter_map(|field| match &field.kind {
            Kind::Vector(kind) => Some((Coding::of(kind, true), None)),
            _ => None,
        });
        Generation::with_vectors(schema.clone(), 0, vectors.collect())
    }
    fn with_vectors(schema: Arc<Schema>, seed: u64, vectors: Vec<(Coding, Option<Linked>)>) -> Generation {
        Generation {
            shelf: RwLock::new(Shelf::new(&schema, seed)),
            vectors,
            schema,
            common: Arc::default(),
            linking: Mutex::default(),
            bytes: AtomicUsize::new(0),
            graph_bytes: AtomicUsize::new(0),
            counted: Mutex::default(),
            walk: Walk::ended(),
            listed: Mutex::default(),
            has_listed: AtomicBool::new(false),
        }
    }

    pub(crate) fn shelf(&self) -> RwLockReadGuard<'_, Shelf> {
        self.shelf.read().unwrap_or_else(PoisonError::into_inner)
    }
    pub(crate) fn shelf_mut(&self) -> RwLockWriteGuard<'_, Shelf> {
        self.shelf.write().unwrap_or_else(PoisonError::into_inner)
    }
    /// The documents at this instant.
    pub(crate) fn table(&self) -> Arc<Table> {
        self.shelf().table.clone()
    }

    /// Bytes that it takes, about.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed) + self.graph_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn coding(&self, place: usize) -> &Coding {
        &self.vectors[place].0
    }
    pub fn graph(&self, place: usize) -> Option<&Linked> {
        self.vectors.get(place)?.1.as_ref()
    }
    /// The graphs for which vectors wait, with their places and the number of these vectors.
    fn waiting(&self) -> impl Iterator<Item = (usize, &Linked, usize)> {
        (0..self.vectors.len()).filter_map(|place| {
            let (graph, unlinked) = (self.graph(place)?, &self.shelf().table.unlinked[place]);
            (unlinked.len() >= if unlinked.from > 0 { 1 } else { GRAPH_MIN }).then_some((
                place,
                graph,
                unlinked.len(),
            ))
        })
    }
    /// Vectors that wait to be linked.
    pub fn unlinked(&self) -> usize {
        self.waiting().map(|(_, _, count)| count).sum()
    }
    /// Links one vector. False: there is nothing to do.
    fn link_next(&self) -> bool {
        let _linking = lock(&self.linking);
        let Some((place, graph, _)) = self.waiting().max_by_key(|(_, _, count)| *count) else { return false };
        let (before, table) = (graph.bytes(), self.table());
        let until = if graph.restoring().is_some() {
            graph.restore_some(table, place)
        } else {
            let (document, mut codes) = table.unlinked[place].first().expect("it waits");
            let code = codes.nth(graph.count_of_last(document)).filter(|_| table.is_living(document));
            let (code, has_more) = (code.map(|code| code.as_bytes().to_vec()), codes.count() > 0);
            // Writers would have to copy it.
            drop(table);
            code.iter().for_each(|code| graph.add(document, code));
            if has_more && code.is_some() { document } else { document + 1 }
        };
        self.graph_bytes.fetch_add(graph.bytes().wrapping_sub(before), Ordering::Relaxed);
        let mut shelf = self.shelf_mut();
        shelf.table_mut().unlinked[place].forget(until);
        self.count_bytes(&shelf);
        true
    }

    /// Documents that live.
    pub fn documents(&self) -> usize {
        self.shelf().table.living
    }
    /// Numbers that were given to documents.
    pub fn given(&self) -> usize {
        self.shelf().table.given as usize
    }
    /// Keys of all documents.
    pub fn keys(&self) -> Vec<Vec<u8>> {
        let table = self.table();
        (0..table.given)
            .filter(|of| table.is_living(*of))
            .map(|document| table.key(document).to_vec())
            .collect()
    }
    /// Tags of the field at this place among those of tags, without those that no document has any more.
    pub fn tags(&self, place: usize) -> Vec<Vec<u8>> {
        let table = self.table();
        let living = |number: usize| {
            let shelf = self.shelf();
            let list = shelf.tags[place].list(number as u32);
            let (tag, mut reader, mut page) = (list.word().to_vec(), Reader::new(list, None)?, 0);
            drop(shelf);
            loop {
                page = reader.next_page()?.max(page);
                if !reader.read(page, &table.pages.get(page)?.life.living).is_empty() {
                    return Some(tag);
                }
                page += 1;
            }
        };
        let count = self.shelf().tags[place].len();
        let mut tags: Vec<Vec<u8>> = (0..count).filter_map(living).collect();
        tags.sort_unstable();
        tags
    }

    /// What is to be changed so that a key is in the index as it stands. `None`: nothing. `counting`: the index that counts a failure.
    fn change(
        &self,
        slot: Slot,
        seed: u64,
        document: &Document<'_>,
        counting: Option<&Index>,
    ) -> Option<Change> {
        let (digest, shelf) = (document.digest(seed), self.shelf());
        let before = shelf.document(document.key);
        if let Some(same) = before.filter(|before| shelf.table.digest(*before) == digest) {
            let (page, place) = shelf.table.page(same);
            return (page.life.expire_ms(place) != document.expire_ms)
                .then_some(Change::Expire(same, document.expire_ms));
        }
        drop(shelf);
        let mut field = 0;
        match Entry::read(self, document, digest, &mut field) {
            Ok(entry) => Some(Change::Insert(slot, Box::new(entry))),
            Err(_) => {
                counting.inspect(|index| index.count_misfit(&self.schema, document, field));
                before.map(|_| Change::Remove(document.key.into()))
            }
        }
    }
    fn removal(&self, key: &[u8]) -> Option<Change> {
        self.shelf().document(key).map(|_| Change::Remove(key.into()))
    }

    /// Makes changes so that a query sees all of them or none.
    fn apply(&self, changes: Vec<Change>) {
        let mut shelf = self.shelf_mut();
        for change in changes {
            match change {
                Change::Remove(key) => shelf.remove(&key),
                Change::Insert(slot, entry) => shelf.insert(slot, *entry),
                Change::Expire(document, expire_ms) => shelf.table_mut().set_expiry(document, expire_ms),
            }
        }
        self.count_bytes(&shelf);
    }

    fn is_worn(&self) -> bool {
        let given = self.given();
        let spare = ENDED_MIN.min(ENDED_BYTES_MIN * given / self.bytes().max(1));
        given > (2 * self.documents() + spare).min(NUMBERS_MAX)
    }
}

impl Index {
    pub fn new(name: &[u8], schema: Schema, seed: u64) -> Index {
        Index::among(&Arc::default(), name, schema, seed)
    }
    pub(crate) fn among(common: &Arc<Common>, name: &[u8], schema: Schema, seed: u64) -> Index {
        let walks = !schema.skips_initial_scan;
        let current = Generation::new(Arc::new(schema), seed, common, walks);
        Index {
            name: name.to_vec(),
            seed,
            state: RwLock::new(State { current, next: None, synonyms: Arc::default() }),
            definition: Mutex::default(),
            defined_bytes: AtomicUsize::new(0),
            failures: Failures::default(),
            statistics: Statistics::default(),
            changes: AtomicU64::new(0),
            is_due: AtomicBool::new(true),
            used_ms: AtomicU64::new(0),
        }
    }

    pub(crate) fn definition(&self) -> MutexGuard<'_, Vec<Vec<Vec<u8>>>> {
        lock(&self.definition)
    }
    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }
    fn set(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.write().unwrap_or_else(PoisonError::into_inner));
        self.note_change();
    }
    fn note_change(&self) {
        self.changes.fetch_add(1, Ordering::Release);
        self.is_due.store(true, Ordering::Release);
    }
    pub fn current(&self) -> Arc<Generation> {
        self.state().current.clone()
    }
    pub fn schema(&self) -> Arc<Schema> {
        self.state().current.schema.clone()
    }
    /// Bytes that it takes, about.
    pub fn bytes(&self) -> usize {
        let State { current, next, .. } = &*self.state();
        current.bytes() + next.as_ref().map_or(0, |next| next.bytes())
    }
    /// Keeps a command that has made or changed it.
    pub(crate) fn define<'a>(&self, command: impl Iterator<Item = &'a [u8]>) {
        let words: Vec<Vec<u8>> = command.map(<[u8]>::to_vec).collect();
        // Each word stands in the schema or among the synonyms as well.
        self.count_defined(2 * words.iter().map(|word| word_bytes(word)).sum::<usize>());
        lock(&self.definition).push(words);
    }
    pub(crate) fn count_defined(&self, bytes: usize) {
        self.defined_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
    pub(crate) fn defined_bytes(&self) -> usize {
        self.defined_bytes.load(Ordering::Relaxed)
    }
    pub fn synonyms(&self) -> Arc<Synonyms> {
        self.state().synonyms.clone()
    }
    pub fn set_synonyms(&self, synonyms: Synonyms) {
        self.set(|state| state.synonyms = Arc::new(synonyms));
    }

    /// Begins to bring keys up to date, whose slots are locked until it is finished.
    pub fn begin_update(&self) -> Update<'_> {
        Update { index: self, state: self.state().clone(), changes: Vec::new(), next_changes: Vec::new() }
    }

    /// Grows after each change, before the slots of its keys are unlocked. While it is what it was before a query began, all records of
    /// that query are current.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }
    /// Whether this is what a key holds now. Its slot is locked.
    pub fn is_current(&self, _: Slot, record: &Arc<Record>) -> bool {
        let state = self.state();
        let shelf = state.current.shelf();
        shelf.document(&record.key).is_some_and(|now| shelf.table.digest(now) == record.digest)
    }

    /// The generation that is to be filled next, if there is one. Begins a new one where more has ended than lives.
    pub fn unfilled(&self) -> Option<Arc<Generation>> {
        let state = self.state().clone();
        if !state.current.is_filled() {
            return Some(state.current);
        }
        match state.next {
            // Queries stay with the old graphs until the new ones are as far.
            Some(next) if next.is_filled() && next.unlinked() > state.current.unlinked() => None,
            Some(next) if next.is_filled() => {
                self.set(|state| self.end_renewal(state));
                None
            }
            Some(next) => Some(next),
            None if state.current.is_worn() => self.begin_renewal(),
            None => None,
        }
    }

    /// For a node that is short of memory: begins a renewal if that is worth it. False: none is under way.
    pub fn hasten_renewal(&self) -> bool {
        let State { current, next, .. } = self.state().clone();
        next.is_some() || current.is_filled() && current.room().is_wasted() && self.begin_renewal().is_some()
    }
    /// Whether a generation is filled beside the one that queries see.
    pub fn is_renewed(&self) -> bool {
        self.state().next.is_some()
    }
    fn begin_renewal(&self) -> Option<Arc<Generation>> {
        self.set(|State { current, next, .. }| {
            next.get_or_insert_with(|| {
                let next = Generation::new(current.schema.clone(), self.seed, &current.common, false);
                next.set_role(Role::Next);
                next.list_keys_of(current);
                lock(&self.statistics.renewals).last_us = 0;
                next
            });
        });
        self.state().next.clone()
    }
    fn end_renewal(&self, state: &mut State) {
        let Some(next) = state.next.take_if(|next| next.is_filled()) else { return };
        let mut renewals = lock(&self.statistics.renewals);
        renewals.count += 1;
        renewals.freed_bytes += state.current.bytes().saturating_sub(next.bytes()) as u64;
        state.current.set_role(Role::Gone);
        next.set_role(Role::Current);
        state.current = next;
    }

    /// Goes on linking vectors, `most` at a time. False: there is nothing to do.
    pub fn link_some(&self, most: usize) -> bool {
        let State { current, next, .. } = self.state().clone();
        let generation = next.unwrap_or(current);
        (0..most).take_while(|_| generation.link_next()).count() > 0
    }

    /// Begins anew, with another schema or since keys have changed as a whole.
    pub fn reset(&self, schema: Option<Schema>) {
        let schema = schema.map_or_else(|| self.schema(), Arc::new);
        self.replace(Generation::new(schema, self.seed, &self.current().common, true));
    }
    /// Begins anew with another schema, and takes only the keys that it has or was about to get.
    pub(crate) fn reset_without_scan(&self, schema: Schema) {
        let before = self.current();
        let current = Generation::new(Arc::new(schema), self.seed, &before.common, !before.has_walked());
        if before.has_walked() {
            current.list_keys_of(&before);
        }
        self.replace(current);
    }
    fn replace(&self, current: Arc<Generation>) {
        self.retire();
        self.set(|state| (state.current, state.next) = (current, None));
    }
    pub fn is_dropped(&self) -> bool {
        self.state().current.is_gone()
    }
    /// Its generations count for `maxmemory` no more.
    pub(crate) fn retire(&self) {
        self.state().generations().for_each(|generation| generation.set_role(Role::Gone));
    }

    /// An index of one document alone, to look whether a query finds it.
    pub fn of_one(schema: &Arc<Schema>, document: &Document<'_>) -> Option<Arc<Generation>> {
        let generation = Generation::apart(schema.clone());
        let slot = Slot::of_key(document.key);
        generation.apply(vec![generation.change(slot, 0, document, None)?]);
        Some(Arc::new(generation))
    }
}

/// A word with its place in a tree and the allocator's rounding.
pub(crate) fn word_bytes(word: &[u8]) -> usize {
    48 + word.len()
}
