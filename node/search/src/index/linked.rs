//! Where the vectors of a field are. A write appends its vector to the [`Unlinked`] ones, which each search compares one by one. For
//! HNSW background work then moves it into a graph, which takes about a hundred microseconds. A document that has ended stays in the
//! graph until the index is renewed.
//!
//! Invariant: a vector is in the graph before it leaves the unlinked ones. So a query finds it in one of the two.

use crate::index::restoring::Restoring;
use crate::index::table::Table;
use crate::value::vectors::{Coding, VectorKind};
use crate::work::SLICE_NS;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use storage::vector::{Code, Graph, Search};

/// With fewer vectors it is as quick to compare all.
pub const GRAPH_MIN: usize = 2000;
/// What a writer copies if a query shares it.
const CHUNK_BYTES: usize = 64 << 10;

/// Codes of vectors in the order of their documents. Those of one document are in one chunk. A copy shares them.
#[derive(Clone, Default, Debug)]
pub struct Unlinked {
    /// Documents before this one are in the graph, have ended, or have no vector.
    pub from: u32,
    full: Arc<VecDeque<Arc<Chunk>>>,
    last: Arc<Chunk>,
    len: usize,
}

#[derive(Clone, Default, Debug)]
pub(crate) struct Chunk {
    pub documents: Vec<u32>,
    codes: Vec<u8>,
    width: usize,
}

impl Chunk {
    #[inline]
    pub fn code(&self, at: usize) -> Code<'_> {
        Code::of(&self.codes[at * self.width..][..self.width])
    }
}

impl Unlinked {
    pub(crate) fn len(&self) -> usize {
        self.len
    }
    pub(crate) fn bytes(&self) -> usize {
        self.len * (self.last.width + size_of::<u32>())
    }
    /// The first may begin with documents before [`Unlinked::from`].
    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.full.iter().chain([&self.last]).map(|chunk| &**chunk)
    }

    pub(crate) fn push(&mut self, document: u32, code: &[u8]) {
        let is_full = self.last.codes.len() + code.len() > CHUNK_BYTES;
        if is_full && self.last.documents.last().is_some_and(|last| *last != document) {
            Arc::make_mut(&mut self.full).push_back(std::mem::take(&mut self.last));
        }
        let Chunk { documents, codes, width } = Arc::make_mut(&mut self.last);
        codes.reserve_exact((codes.len() + code.len()).next_power_of_two() - codes.len());
        codes.extend_from_slice(code);
        documents.push(document);
        (*width, self.len) = (code.len(), self.len + 1);
    }

    /// The first document, with its vectors.
    pub(crate) fn first(&self) -> Option<(u32, impl ExactSizeIterator<Item = Code<'_>>)> {
        let chunk = self.chunks().next()?;
        let start = chunk.documents.partition_point(|document| *document < self.from);
        let first = *chunk.documents.get(start)?;
        let end = chunk.documents.partition_point(|document| *document <= first);
        Some((first, (start..end).map(|at| chunk.code(at))))
    }
    /// Forgets the vectors of documents before this one.
    pub(crate) fn forget(&mut self, until: u32) {
        while self.first().is_some_and(|(document, _)| document < until) {
            let documents = &self.full.front().unwrap_or(&self.last).documents;
            let [start, end] = [self.from, until].map(|bound| documents.partition_point(|of| *of < bound));
            (self.from, self.len) = (documents[end - 1] + 1, self.len - (end - start));
            if end == documents.len() && Arc::make_mut(&mut self.full).pop_front().is_none() {
                self.last = Arc::default();
            }
        }
    }
    /// In pieces.
    pub(crate) fn free(self) {
        Arc::into_inner(self.full)
            .into_iter()
            .flatten()
            .for_each(|_| storage::freed(CHUNK_BYTES as u32 >> 8));
    }
}

/// The graph of a field. One thread at a time adds to it.
pub struct Linked {
    /// Short searches hold the lock. Long ones share the state, so that linking does not wait for them.
    state: RwLock<Arc<State>>,
    effort_to_link: usize,
    effort: usize,
    restoring: Mutex<Option<Restoring>>,
}

#[derive(Clone)]
pub(crate) struct State {
    pub graph: Graph,
    /// Of each vector, ascending.
    pub documents: Vec<u32>,
}

impl Linked {
    /// `None`: the field has no graph.
    pub(crate) fn new(kind: &VectorKind, coding: &Coding) -> Option<Linked> {
        let graph = || coding.graph(kind.links().clamp(4, 512) as u32);
        kind.has_graph().then(|| Linked {
            state: RwLock::new(Arc::new(State { graph: graph(), documents: Vec::new() })),
            effort_to_link: kind.effort_to_link(),
            effort: kind.effort(),
            restoring: Mutex::default(),
        })
    }

    fn state(&self) -> RwLockReadGuard<'_, Arc<State>> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }
    pub(crate) fn shared(&self) -> Arc<State> {
        self.state().clone()
    }
    pub fn bytes(&self) -> usize {
        let state = self.state();
        state.graph.heap_bytes() + size_of_val(&state.documents[..])
    }
    /// Vectors that a search keeps on its way, unless the query says how many.
    pub(crate) fn effort(&self) -> usize {
        self.effort
    }

    /// The links of a file, until the graph is made of them.
    pub(crate) fn restoring(&self) -> MutexGuard<'_, Option<Restoring>> {
        self.restoring.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Goes on with that. Returns the first document that is still unlinked.
    pub(crate) fn restore_some(&self, table: Arc<Table>, place: usize) -> u32 {
        let mut restoring = self.restoring();
        let Some((state, until)) =
            restoring.as_mut().and_then(|of| of.go_on(table, place, self.effort_to_link))
        else {
            return 0;
        };
        *self.state.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(state);
        *restoring = None;
        until
    }

    /// How many vectors of the document that is being linked are in the graph.
    pub(crate) fn count_of_last(&self, document: u32) -> usize {
        let documents = &self.state().documents;
        documents.len() - documents.partition_point(|other| *other < document)
    }
    pub(crate) fn add(&self, document: u32, code: &[u8]) {
        let neighbours = self.state().graph.neighbours(code, self.effort_to_link);
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        let state = Arc::make_mut(&mut state);
        state.graph.add_beside(code, neighbours);
        state.documents.push(document);
    }

    /// Calls `each` with the nearest vectors of the wanted documents and their distances, up to `effort` of them.
    /// `is_filtered`: many are not wanted.
    pub(crate) fn nearest(
        &self,
        code: &[u8],
        effort: usize,
        is_filtered: bool,
        cost_ns: usize,
        is_wanted: &dyn Fn(u32) -> bool,
        each: &mut dyn FnMut(u32, Code<'_>, f32),
    ) {
        let mut search = |state: &State, is_filtered: bool| {
            let State { graph, documents } = state;
            // Who finds too few compares all.
            let search = Search { effort, is_exact: false, judged_max: documents.len() / 2 };
            let mut accept = |node: u32| is_wanted(documents[node as usize]);
            let mut found = graph.nearest(code, &search, if is_filtered { Some(&mut accept) } else { None });
            // Reads all their document numbers first, so that the waits for memory overlap.
            std::hint::black_box(found.iter().fold(0, |all, found| all ^ documents[found.node as usize]));
            found.retain(|found| accept(found.node));
            let is_done = is_filtered || found.len() >= effort - effort / 8;
            if is_done {
                found.iter().for_each(|found| {
                    each(documents[found.node as usize], graph.code(found.node), found.distance)
                });
            }
            is_done
        };
        // Where nearly all are wanted it is quicker to leave out the others at the end.
        let is_done = match cost_ns < 10 * SLICE_NS {
            _ if is_filtered => false,
            true => search(&self.state(), false),
            false => search(&self.shared(), false),
        };
        if !is_done {
            search(&self.shared(), true);
        }
    }
}
