//! Which documents of a page match a query. Each part of the query is a [`Matcher`]. It is given the documents that are still in
//! question, and keeps what it has found for scores and positions.

use crate::bits::Bits;
use crate::error::Result;
use crate::index::postings::Reader;
use crate::index::table::Page;
use crate::matching::nearest::Distances;
use crate::query::Bound;
use crate::value::geo::Point;
use crate::value::shape::{Relation, Shape};
use crate::watch::Tally;
use crate::work::Work;
use proto::Mono;
use smallvec::SmallVec;
use std::sync::Arc;

/// Places of words in a document.
pub type Positions = SmallVec<[u32; 8]>;

#[derive(Debug)]
pub struct Matcher {
    pub kind: MatcherKind,
    pub weight: f64,
    /// Documents that it matches at most.
    pub size: usize,
    /// What RediSearch takes for that. It orders the parts of an intersection, on which scores depend.
    pub(crate) estimate: usize,
    /// What it has found in the last page. It holds for the documents that all matchers above it have found as well.
    pub bits: Bits,
    /// Only in a profiled query.
    pub(crate) trace: Option<Box<Trace>>,
}

/// What FT.PROFILE shows of a matcher.
#[derive(Clone, Default, Debug)]
pub(crate) struct Trace {
    pub tally: Tally,
    /// Its documents were counted on an earlier way through the pages.
    is_counted: bool,
    /// Of a union that stands for a pattern or for tags: RediSearch's name for that.
    pub origin: Option<String>,
}

/// Fields are named by their place among their kind.
#[derive(Debug)]
pub enum MatcherKind {
    Empty,
    All,
    /// A word or a tag.
    Word {
        reader: Reader,
        text: Arc<[u8]>,
        rarity: Rarity,
    },
    Range {
        field: usize,
        low: Bound,
        high: Bound,
    },
    Near {
        field: usize,
        point: Point,
        radius: f64,
    },
    Shape {
        field: usize,
        relation: Relation,
        shape: Shape,
    },
    /// With which of the query's distances these are.
    Distances(Distances, usize),
    And {
        parts: Vec<Matcher>,
        /// The parts from the rarest on.
        order: Vec<usize>,
        slop: Option<u32>,
        in_order: bool,
    },
    Or(Vec<Matcher>),
    Not(Box<Matcher>),
    Maybe(Box<Matcher>),
}

/// How much a word says, by the documents that have it.
#[derive(Clone, Copy, Debug)]
pub struct Rarity {
    pub tf_idf: f64,
    pub bm25: f64,
    /// Documents that have it, in a cluster those of all nodes.
    pub with_word: usize,
}

impl Rarity {
    /// Follows RediSearch: a logarithm without its fraction, and that of Okapi BM25.
    pub fn of(documents: usize, with_word: usize) -> Rarity {
        let (all, with) = (documents as f64, with_word as f64);
        let bm25 = (1.0 + (all - with.min(all) + 0.5) / (with + 0.5)).ln();
        Rarity { tf_idf: rarity(all, with), bm25, with_word }
    }
}

/// The factor of TFIDF for a word that so many of all documents have.
pub fn rarity(all: f64, with_word: f64) -> f64 {
    (1.0 + (all + 1.0) / with_word.max(1.0)).log2().floor()
}

impl MatcherKind {
    pub fn and(parts: Vec<Matcher>, slop: Option<u32>, in_order: bool) -> MatcherKind {
        let mut order: Vec<usize> = (0..parts.len()).collect();
        order.sort_by_key(|part| match &parts[*part].kind {
            MatcherKind::And { parts: own, .. } => parts[*part].estimate / own.len(),
            _ => parts[*part].estimate,
        });
        MatcherKind::And { parts, order, slop, in_order }
    }

    /// What scorers take for a match. Words have a frequency of their own in each document.
    pub(crate) fn frequency_and_rarity(&self) -> (f64, Option<Rarity>) {
        match self {
            MatcherKind::Word { rarity, .. } => (1.0, Some(*rarity)),
            MatcherKind::All => (1.0, Some(Rarity { tf_idf: 1.0, bm25: 1.0, with_word: 0 })),
            MatcherKind::Not(_) | MatcherKind::Distances(..) | MatcherKind::Shape { .. } => (0.0, None),
            _ => (1.0, None),
        }
    }
}

impl Matcher {
    /// `documents`: how many the index has.
    pub fn new(kind: MatcherKind, weight: f64, documents: usize) -> Matcher {
        let size = match &kind {
            MatcherKind::Empty => 0,
            MatcherKind::Word { reader, .. } => reader.len(),
            MatcherKind::Distances(distances, _) => distances.len(),
            MatcherKind::And { parts, .. } => parts.iter().map(|part| part.size).min().unwrap_or(0),
            MatcherKind::Or(parts) => parts.iter().map(|part| part.size).sum(),
            _ => documents,
        };
        let estimate = match &kind {
            MatcherKind::And { parts, .. } => parts.iter().map(|part| part.estimate).min().unwrap_or(0),
            MatcherKind::Or(parts) => parts.iter().map(|part| part.estimate).sum(),
            MatcherKind::Word { rarity, .. } => rarity.with_word,
            _ => size,
        };
        Matcher { kind, weight, size: size.min(documents), estimate, bits: Bits::NONE, trace: None }
    }

    /// Whether it is known that no node has a match.
    pub(crate) fn is_void(&self) -> bool {
        matches!(self.kind, MatcherKind::Empty) && self.estimate == 0
    }

    pub fn parts(&self) -> &[Matcher] {
        match &self.kind {
            MatcherKind::And { parts, .. } | MatcherKind::Or(parts) => parts,
            MatcherKind::Not(part) | MatcherKind::Maybe(part) => std::slice::from_ref(part),
            _ => &[],
        }
    }

    /// The parts in the order in which RediSearch measures how far neighbours stand apart.
    pub(crate) fn scored_parts(&self) -> impl Iterator<Item = &Matcher> + Clone {
        let order = match &self.kind {
            MatcherKind::And { order, in_order: false, .. } => &order[..],
            _ => &[],
        };
        (0..self.parts().len()).map(|at| &self.parts()[order.get(at).copied().unwrap_or(at)])
    }

    /// Goes back to the first page.
    pub fn rewind(&mut self) {
        self.trace.iter_mut().for_each(|trace| trace.is_counted = true);
        match &mut self.kind {
            MatcherKind::Word { reader, .. } => reader.rewind(),
            MatcherKind::And { parts, .. } | MatcherKind::Or(parts) => {
                parts.iter_mut().for_each(Matcher::rewind)
            }
            MatcherKind::Not(part) | MatcherKind::Maybe(part) => part.rewind(),
            _ => {}
        }
    }

    /// The first page from `from` on that may have a match.
    pub fn next_page(&self, from: usize) -> Option<usize> {
        match &self.kind {
            MatcherKind::Empty => None,
            MatcherKind::Word { reader, .. } => Some(reader.next_page()?.max(from)),
            MatcherKind::Distances(distances, _) => distances.next_page(from),
            MatcherKind::And { parts, .. } => parts.iter().try_fold(from, |from, part| part.next_page(from)),
            MatcherKind::Or(parts) => parts.iter().filter_map(|part| part.next_page(from)).min(),
            _ => Some(from),
        }
    }

    /// Which of the `wanted` documents of a page match. Pages are read in ascending order.
    pub(crate) fn read(
        &mut self,
        number: usize,
        page: &Page,
        wanted: &Bits,
        work: &Work<'_>,
    ) -> Result<Bits> {
        let (begun, mut cost_ns) = (work.now(), 30);
        self.bits = match &mut self.kind {
            MatcherKind::Empty => Bits::NONE,
            MatcherKind::All => *wanted,
            MatcherKind::Word { reader, .. } => {
                let bits = reader.read(number, wanted);
                cost_ns += reader.cost_ns();
                bits
            }
            MatcherKind::Range { field, low, high } => {
                cost_ns += 400;
                page.columns
                    .numbers
                    .get(*field)
                    .map_or(Bits::NONE, |numbers| numbers.within(*low, *high, wanted))
            }
            MatcherKind::Near { field, point, radius } => {
                let points = page.columns.points.get(*field).map_or(&[][..], Vec::as_slice);
                cost_ns += 10 * points.len();
                let points = points.iter().map(|(place, point)| (usize::from(*place), *point));
                points
                    .filter(|(place, to)| wanted.has(*place) && is_near(*point, *to, *radius))
                    .map(|(place, _)| place)
                    .collect()
            }
            MatcherKind::Shape { field, relation, shape } => {
                let mut bits = Bits::NONE;
                for place in wanted.iter() {
                    let mut shapes = page.life.extra(place).into_iter().flat_map(|extra| &extra.shapes);
                    let Some((_, own)) = shapes.find(|(of, _)| of == field) else { continue };
                    bits.add_if(place, own.is_within_limits(*relation, shape, work)?);
                }
                bits
            }
            MatcherKind::Distances(distances, _) => distances.bits(number) & *wanted,
            MatcherKind::And { parts, order, slop, in_order } => {
                let mut bits = *wanted;
                for part in order {
                    if !bits.is_empty() {
                        bits = parts[*part].read(number, page, &bits, work)?;
                    }
                }
                if slop.is_some() || *in_order {
                    work.spend(20 * parts.len() * bits.len())?;
                    bits = close(parts, &bits, *slop, *in_order);
                }
                bits
            }
            MatcherKind::Or(parts) => {
                let mut bits = Bits::NONE;
                for part in parts {
                    bits = bits | part.read(number, page, wanted, work)?;
                }
                bits
            }
            MatcherKind::Not(part) => *wanted & !part.read(number, page, wanted, work)?,
            MatcherKind::Maybe(part) => part.read(number, page, wanted, work).map(|_| *wanted)?,
        };
        work.spend(cost_ns)?;
        begun.into_iter().for_each(|begun| self.note(begun, work));
        Ok(self.bits)
    }

    /// Adds the time since `begun` and the documents of the last page to its trace.
    #[cold]
    pub(crate) fn note(&mut self, begun: Mono, work: &Work<'_>) {
        let trace = self.trace.get_or_insert_default();
        trace.tally.time += work.now().unwrap_or(begun).since(begun);
        trace.tally.count += if trace.is_counted { 0 } else { self.bits.len() };
    }

    /// See [`Reader::position_bits`]. `None` also where it is no word.
    #[inline]
    pub fn position_bits(&self, place: usize) -> Option<u64> {
        if let MatcherKind::Word { reader, .. } = &self.kind { reader.position_bits(place) } else { None }
    }
    /// The same for a word with its other forms, or any alternatives of words.
    #[inline]
    pub(crate) fn position_bits_of_any(&self, place: usize) -> Option<u64> {
        let MatcherKind::Or(parts) = &self.kind else { return self.position_bits(place) };
        let mut found = parts.iter().filter(|part| part.bits.has(place));
        found.try_fold(0, |all, part| Some(all | part.position_bits(place)?))
    }
    /// Adds the places of its words in a document, in their order.
    pub fn add_positions(&self, place: usize, out: &mut Positions) {
        match &self.kind {
            _ if !self.bits.has(place) => {}
            MatcherKind::Word { reader, .. } => reader.each_position(place, |position| out.push(position)),
            MatcherKind::Or(parts) => {
                parts.iter().for_each(|part| part.add_positions(place, out));
                out.sort_unstable();
            }
            MatcherKind::And { parts, .. } => parts[0].add_positions(place, out),
            _ => {}
        }
    }

    /// As [`Matcher::add_positions`], with all words of an intersection and optional ones.
    pub(crate) fn add_all_positions(&self, place: usize, out: &mut Positions) {
        self.each_leaf(Some(place), &mut |leaf| leaf.add_positions(place, out));
        out.sort_unstable();
    }

    /// Calls `each` for the matchers without parts that have found a document, or that may find any.
    pub fn each_leaf(&self, place: Option<usize>, each: &mut dyn FnMut(&Matcher)) {
        match self.parts() {
            _ if matches!(self.kind, MatcherKind::Not(_))
                || place.is_some_and(|place| !self.bits.has(place)) => {}
            [] => each(self),
            parts => parts.iter().for_each(|part| part.each_leaf(place, each)),
        }
    }
}

fn is_near(centre: Point, point: Point, radius: f64) -> bool {
    const METRES_PER_DEGREE: f64 = 111_000.0; // a little less than of latitude
    (point.latitude - centre.latitude).abs() * METRES_PER_DEGREE <= radius && centre.distance(point) <= radius
}

/// The documents in which words of all parts stand so close, in their order if that counts. Parts without words stand anywhere.
fn close(parts: &[Matcher], documents: &Bits, slop: Option<u32>, in_order: bool) -> Bits {
    let (phrases, undecided) = match in_order && slop == Some(0) {
        true => phrases(parts, documents),
        false => (Bits::NONE, *documents),
    };
    let mut lists: SmallVec<[Positions; 4]> = parts.iter().map(|_| Positions::new()).collect();
    let lists = &mut lists[..];
    phrases
        | undecided.filter(|place| {
            let mut count = 0;
            for part in parts {
                lists[count].clear();
                part.add_positions(place, &mut lists[count]);
                count += usize::from(!lists[count].is_empty());
            }
            if count < 2 {
                return true;
            }
            let span_max = slop.map_or(u32::MAX, |slop| slop.saturating_add(count as u32 - 1));
            if in_order {
                in_order_within(&lists[..count], span_max)
            } else {
                within(&lists[..count], span_max)
            }
        })
}

/// The documents in which the words stand one behind the other, and those of which [`Reader::position_bits`] cannot tell that.
fn phrases(parts: &[Matcher], documents: &Bits) -> (Bits, Bits) {
    // Each document with the positions at which its next word may stand.
    let mut all: SmallVec<[(usize, Option<u64>); 64]> =
        documents.iter().map(|place| (place, Some(u64::MAX))).collect();
    for part in parts {
        let MatcherKind::Word { reader, .. } = &part.kind else { return (Bits::NONE, *documents) };
        reader.each_position_bits(&mut all, |next, own| {
            *next = next.zip(own).map(|(next, own)| (next & own) << 1)
        });
    }
    let (mut phrases, mut undecided) = (Bits::NONE, Bits::NONE);
    for (place, next) in all.iter().filter(|(_, next)| *next != Some(0)) {
        if next.is_some() { phrases.add(*place) } else { undecided.add(*place) }
    }
    (phrases, undecided)
}

/// For each place of the first word the next of the others are the closest.
fn in_order_within(lists: &[Positions], span_max: u32) -> bool {
    lists[0].iter().any(|first| {
        let next = |last: u32, list: &Positions| list.get(list.partition_point(|p| *p <= last)).copied();
        let last = lists[1..].iter().try_fold(*first, next);
        last.is_some_and(|last| last - first <= span_max)
    })
}

/// Moves the foremost of the places on until they are close.
fn within(lists: &[Positions], span_max: u32) -> bool {
    let mut at: SmallVec<[usize; 4]> = SmallVec::from_elem(0, lists.len());
    loop {
        let places = lists.iter().zip(&at).map(|(list, at)| list[*at]);
        let (first, least) = places.clone().enumerate().min_by_key(|(_, place)| *place).expect("two or more");
        let most = places.max().expect("two or more");
        if most - least <= span_max {
            return true;
        }
        at[first] += 1;
        if at[first] == lists[first].len() {
            return false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_close_if_few_others_stand_between_them() {
        let lists = [Positions::from_slice(&[1, 20]), Positions::from_slice(&[5, 18])];
        assert!(within(&lists, 2) && !within(&lists, 1));
        assert!(in_order_within(&lists, 4) && !in_order_within(&lists, 3));
    }
}
