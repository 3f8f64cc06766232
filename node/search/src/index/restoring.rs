//! Makes a graph of the links that a file had. `files/graphs.rs` describes their layout, and how a vector finds its saved twin.

use crate::error::Result;
use crate::index::linked::{Linked, State, Unlinked};
use crate::index::table::Table;
use crate::value::codec::Reader;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::vector::graph::LEVEL_MAX;
use xxhash_rust::xxh3::xxh3_64;

/// Vectors that get their saved links in the time in which one is linked anew.
const AT_ONCE: usize = 64;

/// A graph that is made of saved links. Queries get it when it is whole.
pub struct Restoring {
    links: Vec<u8>,
    /// Of each saved vector: where its links begin, and its place in the new graph.
    saved: Vec<(usize, Option<u32>)>,
    /// Hashes and numbers of those that have no place yet.
    free: BTreeSet<(u64, u32)>,
    state: State,
    /// Of each vector of the new graph: the links that it had on the lowest level.
    had: Vec<u16>,
    /// The documents when it began, and those of their vectors that have no place yet.
    source: Option<(Arc<Table>, Unlinked)>,
    /// Vectors before this one have all their links.
    mended: u32,
}

impl Restoring {
    pub(crate) fn new(graph: &Linked) -> Restoring {
        let (state, free) = (State::clone(&graph.shared()), BTreeSet::new());
        Restoring {
            links: Vec::new(),
            saved: Vec::new(),
            free,
            state,
            had: Vec::new(),
            source: None,
            mended: 0,
        }
    }

    /// How many saved vectors it has got.
    pub(crate) fn saved_count(&self) -> usize {
        self.saved.len()
    }

    pub(crate) fn add(&mut self, vectors: &[u8]) -> Result<()> {
        self.links.extend_from_slice(vectors);
        let mut reader = Reader::new(vectors);
        while !reader.rest().is_empty() {
            let (hash, at) = (reader.number()?, self.links.len() - reader.rest().len());
            read_links(&mut reader)?;
            self.free.insert((hash, self.saved.len() as u32));
            self.saved.push((at, None));
        }
        Ok(())
    }

    /// Does about as much as linking one vector. At the end it returns the graph, and the first document that it is not about.
    pub fn go_on(&mut self, table: Arc<Table>, place: usize, effort: usize) -> Option<(State, u32)> {
        let (table, mut left) =
            self.source.take().unwrap_or_else(|| (table.clone(), table.unlinked[place].clone()));
        for _ in 0..AT_ONCE {
            let placed = left.first().map(|(document, codes)| {
                codes
                    .filter(|_| table.is_living(document))
                    .for_each(|code| self.place(document, code.as_bytes()));
                document
            });
            if let Some(document) = placed {
                left.forget(document + 1);
            } else if let Some(had) = self.had.get(self.mended as usize) {
                self.mended += 1;
                if self.state.graph.mend(self.mended - 1, usize::from(*had), effort) {
                    break;
                }
            } else {
                return Some((self.state.clone(), left.from));
            }
        }
        self.source = Some((table, left));
        None
    }

    /// Adds a vector, with its saved links to those that are there. The others bring theirs when they come.
    fn place(&mut self, document: u32, code: &[u8]) {
        let (hash, graph) = (xxh3_64(code), &mut self.state.graph);
        self.state.documents.push(document);
        let Some(&(_, twin)) = self.free.range((hash, 0)..=(hash, u32::MAX)).next() else {
            graph.add_unlinked(code, None);
            return self.had.push(u16::MAX);
        };
        self.free.remove(&(hash, twin));
        let levels = read_links(&mut Reader::new(&self.links[self.saved[twin as usize].0..]))
            .expect("they were read before");
        let node = graph.add_unlinked(code, Some(((levels.len() - 1) as u8).min(LEVEL_MAX)));
        for (level, links) in (0..=LEVEL_MAX).zip(&levels) {
            let placed =
                links.iter().filter_map(|link| self.saved.get(u32::from_le_bytes(*link) as usize)?.1);
            placed.for_each(|other| graph.restore_link(node, other, level));
        }
        self.saved[twin as usize].1 = Some(node);
        self.had.push(levels[0].len() as u16);
    }
}

/// The links of a saved vector, by level.
fn read_links<'a>(reader: &mut Reader<'a>) -> Result<Vec<&'a [[u8; 4]]>> {
    let levels = (0..=reader.byte()?).map(|_| {
        let count = u16::from_le_bytes([reader.byte()?, reader.byte()?]);
        Ok(reader.take(4 * usize::from(count))?.as_chunks().0)
    });
    levels.collect()
}
