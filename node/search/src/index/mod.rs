//! An index: its schema, and its documents on a [`Shelf`] under one lock.
//!
//! A writer prepares its documents first, and holds the lock exclusively only to append them, all of a command at once. A query holds
//! it shared for moments: to take the table of its instant, and each of its lists.
//!
//! Nothing is cleaned in place. When more documents have ended than live, a new generation is filled from the keys beside the old one,
//! as after a change of the schema. Filling is walking over the keys: there is one way in.
//!
//! Invariant: the lock of a shelf is taken last, after those of slots, and never twice.

mod check;
pub(crate) mod counts;
pub(crate) mod dictionary;
pub mod document;
pub mod linked;
pub(crate) mod lookup;
pub(crate) mod numbers;
pub(crate) mod postings;
pub(crate) mod shelf;
pub(crate) mod slots;
pub(crate) mod table;
pub(crate) mod text;

pub use check::Mismatch;

use crate::index::document::{Document, Entry, Record};
use crate::index::linked::{GRAPH_MIN, Linked};
use crate::index::postings::Reader;
use crate::index::shelf::Shelf;
use crate::index::table::Table;
use crate::schema::{Kind, Schema};
use crate::value::vectors::Coding;
use proto::Slot;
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
    changes: AtomicU64,
    /// When it was last used, for one that is temporary.
    pub used_ms: AtomicU64,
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
    /// MINSTEMLEN for the documents that come next. All generations of an index share it.
    stemmed_min: Arc<AtomicUsize>,
    /// By the place of a field among those of vectors.
    vectors: Vec<(Coding, Option<Linked>)>,
    /// Held by the thread that links vectors.
    linking: Mutex<()>,
    /// Of the shelf, and of the graphs.
    bytes: AtomicUsize,
    graph_bytes: AtomicUsize,
    /// Slots before this one are in the index.
    filled: AtomicUsize,
    is_filled: AtomicBool,
    /// Where background work stopped within a slot that has very many keys.
    stopped: Mutex<(u16, u64)>,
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
        changes.extend(state.current.change(slot, index.seed, document, &index.failures));
        if let Some(next) = &state.next {
            next_changes.extend(next.change(slot, index.seed, document, &Failures::default()));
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
    pub fn finish(self) {
        if !self.changes.is_empty() {
            self.state.current.apply(self.changes);
            self.index.changes.fetch_add(1, Ordering::Release);
        }
        if let Some(next) = self.state.next.filter(|_| !self.next_changes.is_empty()) {
            next.apply(self.next_changes);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl std::fmt::Debug for Generation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Generation").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl Generation {
    fn new(schema: Arc<Schema>, seed: u64) -> Generation {
        let vectors = schema.fields.iter().filter_map(|field| {
            let Kind::Vector(kind) = &field.kind else { return None };
            let coding = Coding::of(kind, false);
            Some((coding, Linked::new(kind, &coding)))
        });
        Generation::with_vectors(schema.clone(), seed, vectors.collect())
    }
    /// An empty one that is to take its place.
    fn successor(&self, schema: Arc<Schema>, seed: u64) -> Arc<Generation> {
        Arc::new(Generation { stemmed_min: self.stemmed_min.clone(), ..Generation::new(schema, seed) })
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
            stemmed_min: Arc::new(crate::settings::Defaults::default().stemmed_min.into()),
            linking: Mutex::default(),
            bytes: AtomicUsize::new(0),
            graph_bytes: AtomicUsize::new(0),
            filled: AtomicUsize::new(0),
            is_filled: AtomicBool::new(false),
            stopped: Mutex::default(),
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
        self.bytes.store(shelf.bytes(), Ordering::Relaxed);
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

    /// Whether all keys that were there are in the index.
    pub fn is_filled(&self) -> bool {
        self.is_filled.load(Ordering::Acquire)
    }
    /// The slot whose keys are to be put in next.
    pub fn next_slot(&self) -> Option<Slot> {
        Slot::new(u16::try_from(self.filled.load(Ordering::Acquire)).ok()?)
    }
    /// Slots up to this one are in the index.
    pub fn set_filled(&self, slot: Slot) {
        self.filled.fetch_max(slot.index() + 1, Ordering::AcqRel);
        if slot.index() + 1 >= Slot::COUNT {
            self.is_filled.store(true, Ordering::Release);
        }
    }
    /// Where to go on in a slot; 0: at its begin.
    pub fn place_in(&self, slot: Slot) -> u64 {
        let (of, place) = *lock(&self.stopped);
        if of == slot.number() { place } else { 0 }
    }
    pub fn stop_in(&self, slot: Slot, place: u64) {
        *lock(&self.stopped) = (slot.number(), place);
    }
    pub fn set_all_filled(&self) {
        self.set_filled(Slot::new(Slot::COUNT as u16 - 1).expect("the last slot"));
    }
    pub fn progress(&self) -> f64 {
        self.filled.load(Ordering::Acquire) as f64 / Slot::COUNT as f64
    }

    /// What is to be changed so that a key is in the index as it stands. `None`: nothing.
    fn change(&self, slot: Slot, seed: u64, document: &Document<'_>, failures: &Failures) -> Option<Change> {
        let (digest, shelf) = (document.digest(seed), self.shelf());
        let before = shelf.document(document.key);
        if let Some(same) = before.filter(|before| shelf.table.digest(*before) == digest) {
            let (page, place) = shelf.table.page(same);
            return (page.life.expire_ms(place) != document.expire_ms)
                .then_some(Change::Expire(same, document.expire_ms));
        }
        drop(shelf);
        match Entry::of(self, document, digest) {
            Ok(entry) => Some(Change::Insert(slot, Box::new(entry))),
            Err(_) => {
                failures.count.fetch_add(1, Ordering::Relaxed);
                *lock(&failures.last_key) = document.key.to_vec();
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
        self.bytes.store(shelf.bytes(), Ordering::Relaxed);
    }

    fn is_worn(&self) -> bool {
        let given = self.given();
        let spare = ENDED_MIN.min(ENDED_BYTES_MIN * given / self.bytes().max(1));
        given > (2 * self.documents() + spare).min(NUMBERS_MAX)
    }
}

impl Index {
    pub fn new(name: &[u8], schema: Schema, seed: u64) -> Index {
        let skips = schema.skips_initial_scan;
        let current = Arc::new(Generation::new(Arc::new(schema), seed));
        if skips {
            current.set_all_filled();
        }
        Index {
            name: name.to_vec(),
            seed,
            state: RwLock::new(State { current, next: None, synonyms: Arc::default() }),
            definition: Mutex::default(),
            defined_bytes: AtomicUsize::new(0),
            failures: Failures::default(),
            changes: AtomicU64::new(0),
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
        self.changes.fetch_add(1, Ordering::Release);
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
        self.count_defined(2 * words.iter().map(|word| crate::catalogue::word_bytes(word)).sum::<usize>());
        crate::catalogue::lock(&self.definition).push(words);
    }
    pub(crate) fn count_defined(&self, bytes: usize) {
        self.defined_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
    pub(crate) fn defined_bytes(&self) -> usize {
        self.defined_bytes.load(Ordering::Relaxed)
    }
    pub(crate) fn set_stemmed_min(&self, bytes: usize) {
        self.state().current.stemmed_min.store(bytes, Ordering::Relaxed);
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
                self.set(|state| {
                    if let Some(next) = state.next.take() {
                        state.current = next;
                    }
                });
                None
            }
            Some(next) => Some(next),
            None if state.current.is_worn() => {
                let next = state.current.successor(state.current.schema.clone(), self.seed);
                self.set(|state| state.next = Some(next.clone()));
                Some(next)
            }
            None => None,
        }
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
        let current = self.current().successor(schema, self.seed);
        self.set(|state| (state.current, state.next) = (current, None));
    }

    /// An index of one document alone, to look whether a query finds it.
    pub fn of_one(schema: &Arc<Schema>, document: &Document<'_>) -> Option<Arc<Generation>> {
        let generation = Generation::apart(schema.clone());
        let slot = Slot::of_key(document.key);
        generation.apply(vec![generation.change(slot, 0, document, &Failures::default())?]);
        generation.set_all_filled();
        Some(Arc::new(generation))
    }
}
