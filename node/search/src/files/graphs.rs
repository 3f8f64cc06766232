//! The links of graphs in files, so that a restart or a new replica need not find them again.
//!
//! A saved vector is known by a hash of its code. When the index is filled, each vector that has a saved twin gets the links of that
//! twin, and the others are linked as usual. So links that do not fit the keys cost time, and never bring a wrong document.
//!
//! A piece is [`MARK`], the name of the index, the place of the field and the number of its first vector, as [`crate::results::parts::codec`]
//! writes them. Each vector follows with its hash, a byte for its highest level, and for each level 2 bytes for the number of links and
//! 4 for each link. All numbers are little-endian.

use crate::catalogue::Catalogue;
use crate::error::Result;
use crate::index::Index;
use crate::index::linked::{Linked, State, Unlinked};
use crate::index::table::Table;
use crate::lock::lock;
use crate::results::parts::codec::{Reader, put_bytes, put_len};
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::vector::graph::LEVEL_MAX;
use xxhash_rust::xxh3::xxh3_64;

/// No definition begins so. The digit is the version of the layout.
pub const MARK: &[u8] = b"G1";
/// Vectors of a piece: about 100 KiB, made in a fraction of a millisecond.
const PIECE: u32 = 1024;
/// Vectors that get their saved links in the time in which one is linked anew.
const AT_ONCE: usize = 64;

/// The graphs at one instant. Each piece is made when it is asked for.
#[derive(Clone, Default)]
pub struct Pieces {
    /// With the name of the index and the place of the field. The last is being written.
    graphs: Vec<(Vec<u8>, usize, Arc<State>)>,
    next: u32,
}

impl Pieces {
    pub(super) fn of(indexes: &[Arc<Index>]) -> Pieces {
        let mut graphs = Vec::new();
        for (index, generation) in indexes.iter().map(|index| (index, index.current())) {
            let graph = |place| Some((index.name.clone(), place, generation.graph(place)?.shared()));
            graphs.extend(
                (0..generation.schema.fields.len())
                    .filter_map(graph)
                    .filter(|(.., state)| !state.graph.is_empty()),
            );
        }
        Pieces { graphs, next: 0 }
    }
}

impl Iterator for Pieces {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let (name, place, state) = self.graphs.last()?;
        let (graph, mut out) = (&state.graph, MARK.to_vec());
        put_bytes(name, &mut out);
        [*place, self.next as usize].into_iter().for_each(|number| put_len(number, &mut out));
        for node in self.next..graph.len().min(self.next + PIECE) {
            out.extend_from_slice(&xxh3_64(graph.code(node).as_bytes()).to_le_bytes());
            out.push(graph.level(node));
            for level in 0..=graph.level(node) {
                out.extend_from_slice(&(graph.links(node, level).count() as u16).to_le_bytes());
                out.extend(graph.links(node, level).flat_map(u32::to_le_bytes));
            }
        }
        self.next += PIECE;
        if self.next >= graph.len() {
            self.graphs.pop();
            self.next = 0;
        }
        Some(out)
    }
}

impl Catalogue {
    /// Gives new indexes the pieces that came before them, and forgets the others.
    pub(crate) fn load_early_graphs(&self) {
        let pieces = std::mem::take(&mut *lock(&self.early_graphs));
        pieces.into_iter().for_each(|piece| _ = self.load_graph(&piece));
        lock(&self.early_graphs).clear();
    }

    /// Keeps a piece, without its mark, until its index is filled. One that fits no graph is left out.
    pub(crate) fn load_graph(&self, piece: &[u8]) -> Result<()> {
        let mut reader = Reader::new(piece);
        let (name, place, first) = (reader.bytes()?, reader.number()? as usize, reader.number()?);
        let Some(generation) = self.names().indexes.get(name).map(|index| index.current()) else {
            lock(&self.early_graphs).push(piece.to_vec());
            return Ok(());
        };
        let Some(graph) = generation.graph(place) else { return Ok(()) };
        let mut restoring = graph.restoring();
        if first == 0 && graph.shared().graph.is_empty() {
            *restoring = Some(Restoring::new(graph));
        }
        restoring
            .iter_mut()
            .filter(|of| of.saved.len() as u64 == first)
            .try_for_each(|of| of.add(reader.rest()))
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
    fn new(graph: &Linked) -> Restoring {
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

    fn add(&mut self, vectors: &[u8]) -> Result<()> {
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
