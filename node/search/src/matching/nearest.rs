//! KNN and VECTOR_RANGE. Candidates come from the graph of a field ([`crate::index::linked`]) or from comparing all codes. Where codes have
//! 8 bits a dimension, the candidates that may be among the results are measured again with the vectors in their keys.
//! A document with several vectors is as near as the nearest of them.

use crate::bits::{Bits, PAGE, locate};
use crate::error::{Error, Result};
use crate::index::Generation;
use crate::index::linked::{Linked, Unlinked};
use crate::index::table::Table;
use crate::matching::query_work::QueryWork;
use crate::query::{Nearest, Parameter};
use crate::schema::{Field, Kind};
use crate::value::vectors::Coding;
use crate::work::AHEAD;
use std::cmp::Ordering;
use storage::vector::Code;

/// A graph is quicker where the square of what matches is more than so many times all documents and the effort. A search measures
/// about this many vectors for each that it keeps.
const FEW: usize = 20;
/// Efforts with which a graph is searched for a range, until its results reach beyond it.
const RANGE_EFFORTS: [usize; 3] = [128, 512, 2048];

/// Documents in ascending order, with their distances.
#[derive(Default, Debug)]
pub struct Distances(Vec<Near>);

#[derive(Clone, Copy, PartialEq, Debug)]
struct Near {
    distance: f32,
    document: u32,
}

impl Near {
    /// A number with the order of distances, and then of documents. To compare these takes no branch.
    #[inline]
    fn rank(self) -> i64 {
        let bits = self.distance.to_bits() as i32;
        i64::from(bits ^ (bits >> 31 & i32::MAX)) << 32 | i64::from(self.document)
    }
}

impl Eq for Near {}
impl Ord for Near {
    #[inline]
    fn cmp(&self, other: &Near) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}
impl PartialOrd for Near {
    fn partial_cmp(&self, other: &Near) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Distances {
    fn new(mut all: Vec<Near>) -> Distances {
        all.sort_unstable_by_key(|near| near.document);
        Distances(all)
    }
    pub fn len(&self) -> usize {
        self.0.len()
    }
    fn onwards(&self, document: usize) -> &[Near] {
        &self.0[self.0.partition_point(|near| (near.document as usize) < document)..]
    }
    pub fn next_page(&self, from: usize) -> Option<usize> {
        self.onwards(from * PAGE).first().map(|near| locate(near.document).0)
    }
    pub fn bits(&self, page: usize) -> Bits {
        let places = self.onwards(page * PAGE).iter().map(|near| locate(near.document));
        places.take_while(|(of, _)| *of == page).map(|(_, place)| place).collect()
    }
    /// The documents with their distances, from the nearest on.
    pub fn ascending(&self) -> impl Iterator<Item = (u32, f32)> + use<> {
        let mut all = self.0.clone();
        all.sort_unstable();
        all.into_iter().map(|near| (near.document, near.distance))
    }
    /// The distance of one of them.
    pub fn of(&self, document: u32) -> f32 {
        self.onwards(document as usize)[0].distance
    }
}

type IsWanted<'a> = &'a dyn Fn(u32) -> bool;

/// Distances of the vectors of a field from one.
pub struct Measure<'a> {
    table: &'a Table,
    field: &'a Field,
    coding: &'a Coding,
    unlinked: &'a Unlinked,
    /// `None`: no document of the table is in a graph.
    graph: Option<&'a Linked>,
    /// The vector as floats, and as the field keeps vectors.
    exact: Box<[f32]>,
    code: Vec<u8>,
}

impl<'a> Measure<'a> {
    /// `None`: there is no such field.
    pub fn new(
        generation: &'a Generation,
        table: &'a Table,
        name: &[u8],
        vector: &Parameter,
    ) -> Result<Option<Measure<'a>>> {
        let Some(field) = generation.schema.field(name) else { return Ok(None) };
        let Kind::Vector(kind) = &field.kind else { return Ok(None) };
        let from = kind.of_blob(&vector.value).ok_or_else(|| {
            Error::new(format!(
                "Error parsing vector similarity query: query vector blob size ({}) does not match index's expected size ({}).",
                vector.value.len(),
                kind.blob_bytes()
            ))
        })?;
        let (coding, unlinked) = (generation.coding(field.place), &table.unlinked[field.place]);
        let graph = generation.graph(field.place).filter(|_| unlinked.from > 0);
        Ok(Some(Measure { table, field, coding, unlinked, graph, code: coding.encode(&from), exact: from }))
    }

    /// The nearest of the wanted documents. `filter`: all of these, by page, if the query has one.
    pub fn nearest(
        &self,
        asked: &Nearest,
        filter: Option<&[Bits]>,
        is_wanted: IsWanted<'_>,
        work: &QueryWork<'_>,
    ) -> Result<Distances> {
        let matching = filter.map_or(self.table.living, |pages| pages.iter().map(Bits::len).sum());
        if let Some(graph) = self.graph.filter(|_| !asked.compares_all) {
            let effort = asked.effort.unwrap_or(graph.effort()).max(asked.count);
            if matching.saturating_pow(2) >= (FEW * effort).saturating_mul(self.table.given as usize) {
                let mut candidates = self.follow_links(graph, effort, matching, is_wanted, work)?;
                if candidates.len() >= asked.count {
                    let is_blurred = candidates.iter().all(|near| self.coding.is_blurred(near.distance));
                    self.compare_unlinked(filter, is_wanted, &mut |near| candidates.push(near), work)?;
                    let found = self.rank(candidates, asked.count, 0, work)?;
                    // Codes that cannot tell the candidates apart have not led the search, unless the vectors are the same.
                    if found.len() == asked.count
                        && !(is_blurred && found.iter().any(|near| near.distance > 1e-6))
                    {
                        return Ok(Distances::new(found));
                    }
                }
            }
        }
        /// Candidates beyond the wanted ones that are measured again in any case: small indexes are expected to be exact.
        const SPARE: usize = 16;
        let mut candidates = Vec::new();
        work.check_memory(matching * size_of::<Near>())?;
        self.compare_linked(filter, is_wanted, &mut |near| candidates.push(near), work)?;
        self.compare_unlinked(filter, is_wanted, &mut |near| candidates.push(near), work)?;
        self.rank(candidates, asked.count, asked.count + SPARE, work).map(Distances::new)
    }

    /// The living documents that are not farther than `radius`.
    pub fn within(&self, radius: f64, work: &QueryWork<'_>) -> Result<Distances> {
        let (is_in, is_living) =
            (|near: &Near| f64::from(near.distance) <= radius, |of| self.table.is_living(of));
        let mut linked = None;
        for effort in RANGE_EFFORTS {
            if let Some(graph) = self.graph.filter(|_| linked.is_none()) {
                let found = self.follow_links(graph, effort, self.table.living, &is_living, work)?;
                linked = Some(found)
                    .filter(|found| 2 * found.iter().filter(|near| is_in(near)).count() < found.len());
            }
        }
        let (mut candidates, mut found) = (Vec::new(), Vec::new());
        let mut add = |near: Near| candidates.extend(Some(near).filter(is_in));
        match linked {
            Some(linked) => linked.into_iter().for_each(&mut add),
            None => self.compare_linked(None, &is_living, &mut add, work)?,
        }
        self.compare_unlinked(None, &is_living, &mut add, work)?;
        // A distance of FLOAT64 vectors is compared before it is rounded to 32 bits, which may carry it over the radius.
        let if_within = |vector: &[f32]| {
            self.coding.distance_within(&self.exact, vector, radius).unwrap_or(f32::INFINITY)
        };
        for some in candidates.chunks(AHEAD) {
            if self.coding.is_rounded {
                found.extend(
                    self.measured(some, &if_within, work)?
                        .filter(|near| near.distance.is_finite() || is_in(near)),
                );
            } else {
                found.extend(self.exactly(some, work)?.filter(is_in));
            }
        }
        Ok(Distances::new(found))
    }

    /// A candidate, with the least distance that its code allows.
    #[inline]
    fn candidate(&self, document: u32, code: Code<'_>, distance: f32) -> Near {
        Near { distance: self.coding.distance_min(distance, Code::of(&self.code), code), document }
    }

    /// About `effort` documents. Vectors of one document are often near each other, so it may take more vectors than that.
    fn follow_links(
        &self,
        graph: &Linked,
        effort: usize,
        matching: usize,
        is_wanted: IsWanted<'_>,
        work: &QueryWork<'_>,
    ) -> Result<Vec<Near>> {
        let mut vectors = effort;
        loop {
            let mut found = self.nearest_vectors(graph, vectors, matching, is_wanted, work)?;
            if !self.table.has_several_vectors {
                return Ok(found);
            }
            let are_all = found.len() <= vectors / 2;
            found.sort_unstable_by_key(|near| (near.document, *near));
            found.dedup_by_key(|near| near.document);
            if are_all || found.len() >= effort {
                return Ok(found);
            }
            vectors = 2 * vectors.max(vectors * effort / found.len() * 2 / 3);
            work.check_memory(vectors * size_of::<Near>())?;
        }
    }

    fn nearest_vectors(
        &self,
        graph: &Linked,
        effort: usize,
        matching: usize,
        is_wanted: IsWanted<'_>,
        work: &QueryWork<'_>,
    ) -> Result<Vec<Near>> {
        let thinning = self.table.given as usize / matching.max(1);
        let cost_ns = (10 * effort * thinning).min(self.table.given as usize) * self.coding.cost_ns();
        work.spend(cost_ns)?;
        // Those that were linked since the query began are among its unlinked ones.
        let is_wanted = |document| document < self.unlinked.from && is_wanted(document);
        let (mut found, is_filtered) =
            (Vec::with_capacity(effort), matching < self.table.given as usize / 16 * 15);
        graph.nearest(
            &self.code,
            effort,
            is_filtered,
            cost_ns,
            &is_wanted,
            &mut |document, code, distance| {
                found.push(self.candidate(document, code, distance));
            },
        );
        Ok(found)
    }

    fn compare_linked(
        &self,
        filter: Option<&[Bits]>,
        is_wanted: IsWanted<'_>,
        each: &mut impl FnMut(Near),
        work: &QueryWork<'_>,
    ) -> Result<()> {
        let Some(state) = self.graph.map(Linked::shared) else { return Ok(()) };
        let len = state.documents.partition_point(|document| *document < self.unlinked.from);
        self.compare(
            &state.documents[..len],
            |node| state.graph.code(node as u32),
            filter,
            is_wanted,
            each,
            work,
        )
    }
    fn compare_unlinked(
        &self,
        filter: Option<&[Bits]>,
        is_wanted: IsWanted<'_>,
        each: &mut impl FnMut(Near),
        work: &QueryWork<'_>,
    ) -> Result<()> {
        let is_wanted = |document| document >= self.unlinked.from && is_wanted(document);
        let mut chunks = self.unlinked.chunks();
        chunks.try_for_each(|chunk| {
            self.compare(&chunk.documents, |at| chunk.code(at), filter, &is_wanted, each, work)
        })
    }
    fn compare<'c>(
        &self,
        documents: &[u32],
        code: impl Fn(usize) -> Code<'c>,
        filter: Option<&[Bits]>,
        is_wanted: IsWanted<'_>,
        each: &mut impl FnMut(Near),
        work: &QueryWork<'_>,
    ) -> Result<()> {
        let mut at = 0;
        while let Some(&document) = documents.get(at) {
            let (page, place) = locate(document);
            let gap = filter.map_or(0, |pages| pages[page].next(place).unwrap_or(PAGE) - place);
            if gap > 0 {
                let skipped = &documents[at..documents.len().min(at + gap)];
                at += skipped.partition_point(|other| *other < document + gap as u32);
                continue;
            }
            let count = documents[at..].iter().take_while(|other| **other == document).count();
            if is_wanted(document) {
                let near =
                    |code| self.candidate(document, code, self.coding.between(Code::of(&self.code), code));
                each((at..at + count).map(&code).map(near).min().expect("one or more"));
                work.spend(count * self.coding.cost_ns())?;
            }
            at += count;
        }
        Ok(())
    }

    /// The nearest `count` candidates. They are measured again, `least` of them in any case, until no other can be nearer.
    fn rank(
        &self,
        mut candidates: Vec<Near>,
        count: usize,
        least: usize,
        work: &QueryWork<'_>,
    ) -> Result<Vec<Near>> {
        // One more than is wanted is nearly always needed.
        let first = least.max(count + 1).min(candidates.len());
        if first < candidates.len() {
            candidates.select_nth_unstable(first);
        }
        let (mut nearest, mut rest) = (Vec::with_capacity(first + AHEAD), candidates.split_off(first));
        let keep_nearest = |nearest: &mut Vec<Near>, of: &[Near]| -> Result<()> {
            for some in of.chunks(AHEAD) {
                nearest.extend(self.exactly(some, work)?);
            }
            nearest.sort_unstable();
            nearest.truncate(count);
            Ok(())
        };
        keep_nearest(&mut nearest, &candidates)?;
        let may_be_nearer = |nearest: &[Near], near: &Near| {
            nearest.len() < count || nearest.last().is_some_and(|last| near < last)
        };
        rest.retain(|near| may_be_nearer(&nearest, near));
        rest.sort_unstable();
        // As many at a time as are wanted, so that sorting takes no longer than measuring.
        for some in rest.chunks(count.max(AHEAD)) {
            let some = &some[..some.partition_point(|near| may_be_nearer(&nearest, near))];
            if some.is_empty() {
                break;
            }
            keep_nearest(&mut nearest, some)?;
        }
        Ok(nearest)
    }

    /// Up to [`AHEAD`] candidates with their true distances. Those whose keys have no vector any more are left out.
    fn exactly<'c>(
        &self,
        some: &'c [Near],
        work: &QueryWork<'_>,
    ) -> Result<impl Iterator<Item = Near> + use<'c>> {
        self.measured(some, &|vector| self.coding.distance(&self.exact, vector), work)
    }
    /// The same with what `distance` says of the vectors that have to be read from their keys.
    fn measured<'c>(
        &self,
        some: &'c [Near],
        distance: &dyn Fn(&[f32]) -> f32,
        work: &QueryWork<'_>,
    ) -> Result<impl Iterator<Item = Near> + use<'c>> {
        let mut distances = [None; AHEAD];
        if self.coding.is_exact && !self.coding.is_rounded {
            work.spend(50 * some.len())?;
        } else {
            distances =
                work.distances(self.table, some.iter().map(|near| near.document), self.field, distance)?;
        }
        let has_floats = self.coding.is_exact;
        Ok(some.iter().zip(distances).filter_map(move |(near, distance)| {
            Some(Near { distance: distance.or(has_floats.then_some(near.distance))?, ..*near })
        }))
    }
}
