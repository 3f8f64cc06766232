//! The links of graphs in files, so that a restart or a new replica need not find them again.
//!
//! A saved vector is known by a hash of its code. When the index is filled, each vector that has a saved twin gets the links of that
//! twin, and the others are linked as usual. So links that do not fit the keys cost time, and never bring a wrong document.
//!
//! A piece is [`MARK`], the name of the index, the place of the field and the number of its first vector, as [`crate::value::codec`]
//! writes them. Each vector follows with its hash, a byte for its highest level, and for each level 2 bytes for the number of links and
//! 4 for each link. All numbers are little-endian.

use crate::catalogue::Catalogue;
use crate::error::Result;
use crate::index::Index;
use crate::index::linked::State;
use crate::index::restoring::Restoring;
use crate::value::codec::{Reader, put_bytes, put_len};
use proto::lock;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// No definition begins so. The digit is the version of the layout.
pub const MARK: &[u8] = b"G1";
/// Vectors of a piece: about 100 KiB, made in a fraction of a millisecond.
const PIECE: u32 = 1024;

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
            .filter(|of| of.saved_count() as u64 == first)
            .try_for_each(|of| of.add(reader.rest()))
    }
}
