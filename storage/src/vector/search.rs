//! Searching: from the entry down to the lowest level, there from the nearest known on, until nothing nearer shows.

use super::distance::{Code, Distance};
use super::graph::{Graph, M_DEFAULT};
use super::seen::Seen;
use smallvec::{SmallVec, smallvec};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A vector that was found.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Found {
    pub node: u32,
    pub distance: f32,
}

/// What is looked for.
#[derive(Clone, Copy)]
pub struct Search {
    /// How many of the nearest are kept on the way: with more, fewer of them are missed.
    pub effort: usize,
    /// Looks at every vector, and misses none.
    pub is_exact: bool,
    /// Vectors that are judged at most where not all are wanted.
    pub judged_max: usize,
}

/// With more effort, keeping the nearest in order would take longer than looking at every vector.
pub(super) const EFFORT_MAX: usize = 4096;
/// As many vectors for each that is kept are looked at one by one sooner than by their links. Measured at 128 dimensions of 8 bits.
const ONE_BY_ONE: usize = 16;

/// A vector on the way, as a number: the smaller, the nearer. Distance, place, and whether its links were followed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Near(u64);

impl Near {
    const FARTHEST: Near = Near(u64::MAX);

    #[inline]
    pub fn new(distance: f32, node: u32) -> Near {
        // With the sign flipped, and all bits of negative numbers, floats have the order of integers.
        let bits = distance.to_bits();
        let ordered = bits ^ ((bits as i32 >> 31) as u32 | 1 << 31);
        Near(u64::from(ordered) << 32 | u64::from(node) << 1)
    }
    #[inline]
    pub fn node(self) -> u32 {
        self.0 as u32 >> 1
    }
    pub fn distance(self) -> f32 {
        let ordered = (self.0 >> 32) as u32;
        f32::from_bits(ordered ^ ((!ordered as i32 >> 31) as u32 | 1 << 31))
    }
    fn is_followed(self) -> bool {
        self.0 & 1 != 0
    }
    fn follow(&mut self) {
        self.0 |= 1;
    }
}

/// A vector that is looked for, and how others are measured against it.
#[derive(Clone, Copy)]
pub(super) struct Query<'a>(pub Code<'a>, pub Distance);

/// A walk along the links of one level, which measures each vector once.
struct Walk<'a> {
    graph: &'a Graph,
    query: Query<'a>,
    level: u8,
    seen: Seen,
    /// Vectors that were measured.
    measured: usize,
    /// Room for the links of one vector.
    nodes: Vec<u32>,
    codes: Vec<Code<'a>>,
    distances: Vec<f32>,
    near: Vec<Near>,
}

impl<'a> Walk<'a> {
    fn new(graph: &'a Graph, query: Query<'a>, level: u8, from: &[Near]) -> Walk<'a> {
        let links = graph.links_max(level);
        let (mut seen, mut nodes) = (Seen::new(graph.len()), vec![0; links.max(from.len())]);
        let measured = seen.news(from.iter().map(|near| near.node()), &mut nodes).len();
        let (codes, near) = (Vec::with_capacity(links), vec![Near::FARTHEST; links]);
        Walk { graph, query, level, seen, measured, nodes, codes, distances: vec![0.0; links], near }
    }

    /// The new vectors that one is linked with and that are nearer than `bound`.
    #[inline]
    fn follow(&mut self, node: u32, bound: Near) -> &[Near] {
        let graph = self.graph;
        let nodes = self.seen.news(graph.links(node, self.level), &mut self.nodes);
        self.measured += nodes.len();
        self.codes.clear();
        self.codes.extend(nodes.iter().map(|node| graph.code_ahead(*node)));
        self.query.1.to_each(self.query.0, &self.codes, &mut self.distances);
        // No branch depends on a distance: the CPU could not predict it.
        let mut count = 0;
        for (node, distance) in nodes.iter().zip(&self.distances) {
            let near = Near::new(*distance, *node);
            self.near[count] = near;
            count += usize::from(near < bound);
        }
        &self.near[..count]
    }
}

impl Graph {
    /// How many vectors a search looks at, about.
    pub fn looked_at(&self, search: &Search, is_filtered: bool) -> usize {
        let all = self.len() as usize;
        if self.is_one_by_one(search, is_filtered) {
            // They stand one behind the other, which is several times quicker.
            return all / 4;
        }
        // Measured: four for each that is kept.
        let judged = if is_filtered { search.judged_max } else { 0 };
        (4 * search.effort).saturating_add(judged).min(all)
    }
    /// The same for a vector that is added.
    pub fn looked_at_by_add(&self, effort: usize) -> usize {
        // Measured: ten for each that is kept, with those that are looked at for their links.
        (10 * effort.min(EFFORT_MAX)).min(2 * self.len() as usize)
    }
    fn is_one_by_one(&self, search: &Search, is_filtered: bool) -> bool {
        let all = self.len() as usize;
        let is_quicker = match is_filtered {
            true => all <= search.judged_max,
            false => search.effort > EFFORT_MAX || all <= ONE_BY_ONE * search.effort,
        };
        search.is_exact || is_quicker
    }

    /// The nearest vectors to one, the nearest first; of those that `accept` wants, if it is given.
    pub fn nearest(
        &self,
        query: &[u8],
        search: &Search,
        accept: Option<&mut dyn FnMut(u32) -> bool>,
    ) -> Vec<Found> {
        let query = Query(Code::of(query), self.query_distance);
        if self.is_empty() || search.effort == 0 {
            return Vec::new();
        }
        let near = if self.is_one_by_one(search, accept.is_some()) {
            self.one_by_one(query, search.effort, accept)
        } else {
            let from = self.descend(query, 0);
            match accept {
                None => self.search_level(query, &[from], search.effort, 0),
                Some(accept) => self.search_some(query, from, search, accept),
            }
        };
        near.into_iter().map(|near| Found { node: near.node(), distance: near.distance() }).collect()
    }

    #[inline]
    pub(super) fn near(&self, query: Query<'_>, node: u32) -> Near {
        Near::new(query.1.between(query.0, self.code(node)), node)
    }

    fn one_by_one(
        &self,
        query: Query<'_>,
        count: usize,
        mut accept: Option<&mut dyn FnMut(u32) -> bool>,
    ) -> Vec<Near> {
        let mut nearest: Vec<Near> = Vec::new();
        // Twice as many as are wanted, before the farther half goes.
        let full = count.saturating_mul(2).max(1024);
        let mut worst = Near::FARTHEST;
        for node in 0..self.len() {
            let near = self.near(query, node);
            if near < worst && accept.as_mut().is_none_or(|accept| accept(node)) {
                nearest.push(near);
            }
            if nearest.len() == full {
                worst = *nearest.select_nth_unstable(count).1;
                nearest.truncate(count);
            }
        }
        nearest.sort_unstable();
        nearest.truncate(count);
        nearest
    }

    /// The nearest that following links downhill finds, on the way from the entry to the level above `level`.
    pub(super) fn descend(&self, query: Query<'_>, level: u8) -> Near {
        let mut nearest = self.near(query, self.entry);
        for level in (level + 1..=self.top).rev() {
            while let Some(nearer) =
                self.nearest_link(query, nearest.node(), level).filter(|link| *link < nearest)
            {
                nearest = nearer;
            }
        }
        nearest
    }

    fn nearest_link(&self, query: Query<'_>, node: u32, level: u8) -> Option<Near> {
        type Few<T> = SmallVec<[T; M_DEFAULT as usize]>;
        let (links, mut codes) = (self.links(node, level), Few::new());
        for link in links.clone() {
            codes.push(self.code_ahead(link));
            self.prefetch_head(link);
        }
        let mut distances: Few<f32> = smallvec![0.0; codes.len()];
        query.1.to_each(query.0, &codes, &mut distances);
        links.zip(&distances).map(|(link, distance)| Near::new(*distance, link)).min()
    }

    /// The nearest on a level, at most `effort` of them, found by links from those that are known.
    pub(super) fn search_level(
        &self,
        query: Query<'_>,
        from: &[Near],
        effort: usize,
        level: u8,
    ) -> Vec<Near> {
        let mut nearest = Vec::with_capacity(effort + 1);
        nearest.extend(from.iter().map(|near| Near(near.0 & !1)));
        nearest.sort_unstable();
        let (mut walk, mut next) = (Walk::new(self, query, level, from), 0);
        while next < nearest.len() {
            let near: &mut Near = &mut nearest[next];
            if near.is_followed() {
                next += 1;
                continue;
            }
            near.follow();
            let node = near.node();
            next += 1;
            let bound = if nearest.len() < effort { Near::FARTHEST } else { nearest[nearest.len() - 1] };
            for &near in walk.follow(node, bound) {
                self.prefetch_links(near.node());
                if nearest.len() >= effort {
                    if nearest.last().is_some_and(|last| *last < near) {
                        continue;
                    }
                    nearest.pop();
                }
                let at = nearest.partition_point(|other| *other < near);
                nearest.insert(at, near);
                next = next.min(at);
            }
        }
        nearest
    }

    /// As [`Graph::search_level`] on the lowest level, of those that `accept` wants. The others show the way as well.
    fn search_some(
        &self,
        query: Query<'_>,
        from: Near,
        search: &Search,
        accept: &mut dyn FnMut(u32) -> bool,
    ) -> Vec<Near> {
        let mut walk = Walk::new(self, query, 0, &[from]);
        let (mut ways, mut nearest) = (BinaryHeap::new(), BinaryHeap::new());
        let (mut found, mut bound) = (&[from][..], Near::FARTHEST);
        loop {
            for &near in found {
                ways.push(Reverse(near));
                if near < bound && accept(near.node()) {
                    nearest.push(near);
                    if nearest.len() > search.effort {
                        bound = nearest.pop().expect("one too many");
                    }
                }
            }
            match ways.pop() {
                Some(Reverse(way)) if way <= bound && walk.measured < search.judged_max => {
                    found = walk.follow(way.node(), bound);
                }
                _ => return nearest.into_sorted_vec(),
            }
        }
    }
}
