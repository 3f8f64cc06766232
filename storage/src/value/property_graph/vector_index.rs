//! An index of the vectors of one property: a [`Graph`] of their codes. The exact floats stay in the records.
//!
//! Invariant: its links follow from its form in a file and the order of later changes, so replicas have the same.

use super::account::Account;
use super::ordered::Ordered;
use super::stored::{Reader, Stored};
use crate::value::varint::put_varint;
use crate::vector::distance::{encode, encode_unscaled};
use crate::vector::graph::{LEN_MAX, LEVEL_MAX, M_MIN};
use crate::vector::rows::Rows;
use crate::vector::{Graph, Metric, Quant, Search};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VectorOptions {
    pub dimension: u32,
    /// Else Euclidean.
    pub is_cosine: bool,
    pub m: u32,
    pub ef_construction: u32,
    pub ef_runtime: u32,
}

/// Choice: a row of links takes 2 KiB at least then, whatever a file has of it.
const M_MAX: u32 = 512;
/// Choice: shorter vectors are often measurements or coordinates, which 8 bits do not tell apart, and their floats cost little.
const EXACT_DIMENSION_MAX: u32 = 32;
/// Estimate: a change copies a page of codes and the pages of its neighbours' links.
const COPIED_BYTES: usize = 256 << 10;

impl VectorOptions {
    pub fn is_valid(&self) -> bool {
        Graph::fits(self.dimension, M_MIN)
            && (1..=M_MAX).contains(&self.m)
            && self.ef_construction > 0
            && self.ef_runtime > 0
    }
}

#[derive(Clone)]
pub struct VectorIndex {
    pub options: VectorOptions,
    pub(super) graph: Graph,
    /// By place.
    ids: Rows<u32>,
    /// Id and place.
    pub(super) places: Ordered,
    /// Its rows are arriving from a file or in a slot move. It can neither be asked nor changed.
    pub is_loading: bool,
    /// Of the graph: what an older version may still have too.
    pub(super) shared_bytes: usize,
}

impl VectorIndex {
    pub(super) fn new(options: VectorOptions, is_loading: bool) -> VectorIndex {
        let quant = if options.dimension <= EXACT_DIMENSION_MAX { Quant::F32 } else { Quant::Q8 };
        let metric = if options.is_cosine { Metric::Angle } else { Metric::Squares };
        let graph = Graph::of(quant, options.dimension, options.m.max(M_MIN), metric);
        VectorIndex {
            options,
            graph,
            ids: Rows::new(1),
            places: Ordered::default(),
            is_loading,
            shared_bytes: 0,
        }
    }

    /// Vectors that it has.
    pub fn count(&self) -> u32 {
        self.graph.len()
    }
    /// The ids of up to `search.effort` vectors that are near one of the index's dimension, the nearest by their codes first.
    pub fn nearest(&self, vector: &[f32], search: &Search) -> Vec<u32> {
        assert!(!self.is_loading && vector.len() == self.options.dimension as usize);
        let found = self.graph.nearest(&self.code(vector), search, None);
        found.iter().map(|found| self.ids.row(found.node)[0]).collect()
    }
    /// The estimated time of [`VectorIndex::nearest`].
    pub fn search_ns(&self, search: &Search) -> usize {
        // Measured at 384 dimensions without clusters, where a search looks at many more than usual.
        4 * (self.graph.looked_at(search, false) + 20) * self.distance_ns()
    }
    pub(super) fn change_ns(&self) -> usize {
        (self.graph.looked_at_by_add(self.options.ef_construction as usize) + 40) * self.distance_ns()
    }
    fn distance_ns(&self) -> usize {
        30 + self.options.dimension as usize / 8
    }

    /// The vector, if the index is for such a value.
    pub(super) fn accepted<'a>(&self, value: Option<Stored<'a>>) -> Option<&'a [f32]> {
        let Some(Stored::Vector(vector)) = value else { return None };
        (vector.len() == self.options.dimension as usize && vector.iter().all(|x| x.is_finite()))
            .then_some(vector)
    }
    pub(super) fn code(&self, vector: &[f32]) -> Vec<u8> {
        let quant = self.graph.quant();
        if self.options.is_cosine {
            encode(vector, quant)
        } else {
            encode_unscaled(vector, quant == Quant::F32)
        }
    }
    pub(super) fn code_at(&self, id: u32) -> Option<&[u8]> {
        self.place(id).map(|place| self.graph.code(place).as_bytes())
    }
    fn place(&self, id: u32) -> Option<u32> {
        let both = u64::from_be_bytes(self.places.seek(&id.to_be_bytes()).next()?.tail());
        (both >> 32 == u64::from(id)).then_some(both as u32)
    }
    /// Without `places`, which keeps the account itself.
    pub(super) fn rows_bytes(&self) -> usize {
        self.graph.heap_bytes() + self.ids.heap_bytes()
    }

    /// Adds, replaces or removes the code of an entity.
    pub(super) fn set(&mut self, id: u32, code: Option<&[u8]>, account: &mut Account) {
        account.release(self.shared_bytes.min(COPIED_BYTES));
        self.shared_bytes = self.shared_bytes.saturating_sub(COPIED_BYTES);
        if let Some(place) = self.place(id) {
            self.graph.remove(place);
            self.ids.swap_remove(place);
            self.places.remove(&entry(id, place), account);
            if place < self.count() {
                let moved = self.ids.row(place)[0];
                self.places.remove(&entry(moved, self.count()), account);
                self.places.insert(&entry(moved, place), true, account);
            }
        }
        if let Some(code) = code {
            self.graph.add(code, self.options.ef_construction as usize);
            self.name_last(id, account);
        }
    }
    fn name_last(&mut self, id: u32, account: &mut Account) {
        let place = self.ids.push();
        self.ids.row_mut(place)[0] = id;
        self.places.insert(&entry(id, place), true, account);
    }

    /// The id, the highest level, and for each level the number of links and their places.
    pub(super) fn write_row(&self, place: u32, out: &mut Vec<u8>) {
        put_varint(out, self.ids.row(place)[0].into());
        out.push(self.graph.level(place));
        for level in 0..=self.graph.level(place) {
            let links = self.graph.links(place, level);
            put_varint(out, links.clone().count() as u64);
            links.for_each(|link| put_varint(out, link.into()));
        }
    }
    /// Reads a row behind its id.
    pub(super) fn load_row(
        &mut self,
        id: u32,
        code: &[u8],
        row: &mut Reader<'_>,
        account: &mut Account,
    ) -> Option<()> {
        let (top, mut links) = (row.byte().filter(|&top| top <= LEVEL_MAX)?, Vec::new());
        for level in 0..=top {
            for _ in 0..row.number::<usize>().filter(|&count| count <= self.graph.links_max(level))? {
                links.push((level, row.number().filter(|&place| place < LEN_MAX)?));
            }
        }
        (self.place(id).is_none() && self.count() < LEN_MAX).then(|| {
            self.graph.load(code, top, &links);
            self.name_last(id, account);
        })
    }
}

fn entry(id: u32, place: u32) -> [u8; 8] {
    (u64::from(id) << 32 | u64::from(place)).to_be_bytes()
}
