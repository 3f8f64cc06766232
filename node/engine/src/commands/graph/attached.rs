//! What a graph has beside its data, once it needs any of it. None of it is saved, copied or replicated.

use crate::regions::trail::Trail;
use proto::lock;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use storage::value::property_graph::PropertyGraph;

/// As in FalkorDB: the slow log has so many queries, which have taken at least so long.
const SLOW_MAX: usize = 10;
pub(super) const SLOW_US: u64 = 10_000;
/// Of a text in the slow log, in GRAPH.INFO or in an error.
const SHOWN_BYTES_MAX: usize = 2048;
/// Old versions of smaller graphs are not counted, so that these need no attachment.
const PINNED_BYTES_MIN: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Attached {
    pub(super) slow: Vec<SlowQuery>,
    /// The sum of what each version has had and the next one has not.
    pub(super) released_bytes: usize,
    pub trail: Option<Trail>,
}

pub(super) struct SlowQuery {
    pub at_s: i64,
    pub command: String,
    pub text: String,
    pub us: u64,
    pub parameters: String,
}

impl Attached {
    pub fn find(graph: &PropertyGraph) -> Option<MutexGuard<'_, Attached>> {
        graph.attachment().get()?.downcast_ref().map(lock)
    }

    /// Makes it if there is none.
    pub fn of(graph: &PropertyGraph) -> MutexGuard<'_, Attached> {
        graph.attachment().get_or_init(|| Arc::new(Mutex::new(Attached::default())));
        Attached::find(graph).expect("only the engine attaches anything")
    }

    /// Keeps the slowest run of each of the slowest texts.
    pub(super) fn log(&mut self, query: SlowQuery) {
        let same = self.slow.iter().position(|old| old.text == query.text && old.command == query.command);
        let fastest = (0..self.slow.len()).min_by_key(|at| self.slow[*at].us);
        match same.or(fastest.filter(|_| self.slow.len() == SLOW_MAX)) {
            Some(at) if self.slow[at].us < query.us => self.slow[at] = query,
            Some(_) => {}
            None => self.slow.push(query),
        }
    }
}

/// Tells how much memory a version keeps alive while its graph changes.
pub(super) struct Pin {
    attached: Weak<Mutex<Attached>>,
    released_before: usize,
    all_bytes: usize,
}

impl Pin {
    pub fn of(graph: &PropertyGraph) -> Option<Pin> {
        let all_bytes = Some(graph.version().heap_bytes()).filter(|bytes| *bytes >= PINNED_BYTES_MIN)?;
        let released_before = Attached::of(graph).released_bytes;
        let attached = Arc::downgrade(&graph.attachment().get()?.clone().downcast().ok()?);
        Some(Pin { attached, released_before, all_bytes })
    }

    /// The same number for all versions of one graph.
    pub fn graph(&self) -> usize {
        self.attached.as_ptr().addr()
    }

    pub fn bytes(&self) -> usize {
        let Some(attached) = self.attached.upgrade() else { return self.all_bytes };
        self.all_bytes.min(lock(&attached).released_bytes.wrapping_sub(self.released_before))
    }
}

/// The beginning of what a user has written.
pub(super) fn shown(text: &[u8]) -> String {
    let (kept, rest) = text.split_at(text.len().min(SHOWN_BYTES_MAX));
    String::from_utf8_lossy(kept).into_owned() + if rest.is_empty() { "" } else { "..." }
}
