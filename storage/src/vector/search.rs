//! Searching: from the entry down to the lowest level, there from the nearest known on, until nothing nearer shows.

use super::copies::Chain;
use super::distance::{Code, Distance};
use super::graph::{Graph, M_DEFAULT};
use super::seen::Seen;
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
/// Vectors that the way down keeps in mind, so as not to measure them again. A choice: it meets about half as many.
const REMEMBERED: usize = 128;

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
    fn is_tied(self, other: Near) -> bool {
        self.0 >> 32 == other.0 >> 32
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
    links: Vec<u32>,
    nodes: Vec<u32>,
    codes: Vec<Code<'a>>,
    distances: Vec<f32>,
    near: Vec<Near>,
    /// The copies that were passed over.
    chains: Vec<Chain>,
}

impl<'a> Walk<'a> {
    fn new(graph: &'a Graph, query: Query<'a>, level: u8, from: &[Near]) -> Walk<'a> {
        let most = graph.links_max(level);
        let (mut seen, mut nodes) = (Seen::new(graph.len()), vec![0; most.max(from.len())]);
        let measured = seen.news(from.iter().map(|near| near.node()), &mut nodes).len();
        let (links, near, padded) = (vec![0; most], vec![Near::FARTHEST; most], most.next_multiple_of(4));
        let (codes, distances) = (vec![query.0; padded], vec![0.0; padded]);
        Walk { graph, query, level, seen, measured, links, nodes, codes, distances, near, chains: Vec::new() }
    }

    /// The new vectors that one is linked with and that are nearer than `bound`, but for its copies.
    #[inline]
    fn follow(&mut self, from: Near, bound: Near) -> &[Near] {
        let (graph, node) = (self.graph, from.node());
        let nodes = self.seen.news(graph.links_in(node, self.level, &mut self.links), &mut self.nodes);
        self.measured += nodes.len();
        graph.codes_ahead(nodes, &mut self.codes);
        self.query.1.to_each(self.query.0, &self.codes, nodes.len(), &mut self.distances);
        // No branch depends on a distance: the CPU could not predict it.
        let (mut count, mut has_tie, nearer) = (0, false, &mut self.near[..]);
        for (node, distance) in nodes.iter().zip(&self.distances) {
            let near = Near::new(*distance, *node);
            nearer[count] = near;
            count += usize::from(near < bound);
            has_tie |= near.is_tied(from);
        }
        if has_tie && self.level == 0 {
            count = self.set_copies_aside(from, count);
        }
        &self.near[..count]
    }

    /// Returns how many of the first `count` in `near` are left.
    #[cold]
    fn set_copies_aside(&mut self, from: Near, count: usize) -> usize {
        let mut kept = 0;
        for at in 0..count {
            let near = self.near[at];
            if near.is_tied(from) && self.graph.is_copy(near.node()) {
                self.chains.push(Chain { original: from.node(), first: near });
            } else {
                self.near[kept] = near;
                kept += 1;
            }
        }
        kept
    }
}

/// The nearest vectors so far, in their order.
struct Nearest {
    /// Up to `len_max` the free places hold [`Near::FARTHEST`]. Behind that is room for moving.
    all: Vec<Near>,
    len: usize,
    len_max: usize,
}

impl Nearest {
    /// So many are moved whether they are there or not, which takes no call and no branch.
    const MOVED: usize = 16;

    fn new(len_max: usize) -> Nearest {
        Nearest { all: vec![Near::FARTHEST; len_max + 1 + Nearest::MOVED], len: 0, len_max }
    }
    /// Only what is nearer gets a place.
    #[inline]
    fn bound(&self) -> Near {
        self.all[self.len_max - 1]
    }
    /// Returns its place. That is behind the last if it is too far.
    #[inline]
    fn insert(&mut self, near: Near) -> usize {
        let at = self.all[..self.len_max].partition_point(|other| *other < near);
        match self.len - at {
            ..=Nearest::MOVED => self.all.copy_within(at..at + Nearest::MOVED, at + 1),
            _ => self.all.copy_within(at..self.len, at + 1),
        }
        (self.all[at], self.len) = (near, self.len_max.min(self.len + 1));
        at
    }
    /// The first from a place on whose links were not followed.
    #[inline]
    fn next_to_follow(&self, from: usize) -> Option<usize> {
        (from..self.len).find(|at| !self.all[*at].is_followed())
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
                None => {
                    let (mut near, chains) = self.walk_level(query, &[from], search.effort, 0);
                    self.add_copies(&mut near, chains, search.effort, search.effort, &mut |_| true);
                    near
                }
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
        let (mut nearest, mut measured) = (self.near(query, self.entry), [u32::MAX; REMEMBERED]);
        for level in (level + 1..=self.top).rev() {
            while let Some(nearer) =
                self.nearest_link(query, nearest.node(), level, &mut measured).filter(|link| *link < nearest)
            {
                nearest = nearer;
            }
        }
        nearest
    }

    /// Leaves out those that are in `measured`: none of them is nearer than `node`.
    fn nearest_link(
        &self,
        query: Query<'_>,
        node: u32,
        level: u8,
        measured: &mut [u32; REMEMBERED],
    ) -> Option<Near> {
        const FEW: usize = M_DEFAULT as usize;
        let (mut links, mut nearest) = (self.links(node, level).peekable(), Near::FARTHEST);
        while links.peek().is_some() {
            let (mut nodes, mut count) = ([0; FEW], 0);
            for link in links.by_ref().take(FEW) {
                nodes[count] = link;
                count +=
                    usize::from(std::mem::replace(&mut measured[link as usize % REMEMBERED], link) != link);
            }
            let (mut codes, mut distances) = ([query.0; FEW], [0.0; FEW]);
            self.codes_ahead(&nodes[..count], &mut codes);
            query.1.to_each(query.0, &codes, count, &mut distances);
            nearest = nodes[..count]
                .iter()
                .zip(distances)
                .map(|(node, of)| Near::new(of, *node))
                .fold(nearest, Near::min);
        }
        Some(nearest).filter(|near| *near != Near::FARTHEST)
    }

    /// The nearest on a level, at most `effort` of them, found by links from those that are known. Copies are left out.
    pub(super) fn search_level(
        &self,
        query: Query<'_>,
        from: &[Near],
        effort: usize,
        level: u8,
    ) -> Vec<Near> {
        self.walk_level(query, from, effort, level).0
    }
    fn walk_level(
        &self,
        query: Query<'_>,
        from: &[Near],
        effort: usize,
        level: u8,
    ) -> (Vec<Near>, Vec<Chain>) {
        let mut nearest = Nearest::new(effort.max(from.len()));
        from.iter().for_each(|near| _ = nearest.insert(Near(near.0 & !1)));
        let (mut walk, mut next) = (Walk::new(self, query, level, from), 0);
        while let Some(at) = nearest.next_to_follow(next) {
            nearest.all[at].follow();
            next = nearest.next_to_follow(at + 1).unwrap_or(nearest.len);
            if next < nearest.len {
                self.prefetch_links(nearest.all[next].node());
            }
            for &near in walk.follow(nearest.all[at], nearest.bound()) {
                next = next.min(nearest.insert(near));
            }
        }
        nearest.all.truncate(nearest.len);
        (nearest.all, walk.chains)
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
                    found = walk.follow(way, bound);
                }
                _ => break,
            }
        }
        let mut nearest = nearest.into_sorted_vec();
        self.add_copies(&mut nearest, walk.chains, search.effort, search.judged_max, accept);
        nearest
    }
}
