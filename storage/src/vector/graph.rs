//! The graph's memory: codes of vectors, and their links on each level.

use super::distance::{Code, Distance, HEAD, Metric, Quant};
use super::places::{Places, Row};
use super::rows::Rows;
use crate::value::cpu_prefetch::prefetch;

/// Most links on the levels above the lowest. From Redis 8, as the others.
pub const M_MAX: u32 = 4096;
pub const M_MIN: u32 = 4;
pub const M_DEFAULT: u32 = 16;
pub const LEVEL_MAX: u8 = 16;
pub const DIM_MAX: u32 = 1 << 16;
/// Vectors of a graph: [`super::search::Near`] has 31 bits for their places.
pub const LEN_MAX: u32 = (1 << 31) - 1;

/// See the module's head. A copy shares its pages.
#[derive(Clone)]
pub struct Graph {
    pub(super) quant: Quant,
    pub(super) dim: u32,
    pub(super) m: u32,
    /// What links are chosen by, and what searches rank by.
    pub(super) distance: Distance,
    pub(super) query_distance: Distance,
    /// The lengths of the vectors do not count.
    pub(super) is_by_angle: bool,
    codes: Rows<u8>,
    /// Of each vector: its row in `upper`, then the links of the lowest level. All places are one higher, and 0 is none.
    base: Places,
    /// Of each vector and higher level: the vector, the row of the next level, the links.
    upper: Places,
    /// Where searches begin: of the vectors with the most levels the one with the lowest place.
    pub(super) entry: u32,
    pub(super) top: u8,
    /// Vectors that were ever added.
    added: u64,
    /// While a file is read: there were lists of links that are too long.
    has_more_links: bool,
}

const BASE_HEAD: usize = 1;
const UPPER_HEAD: usize = 2;

impl Graph {
    /// Whether there are graphs of so many dimensions and links.
    pub fn fits(dim: u32, m: u32) -> bool {
        (1..=DIM_MAX).contains(&dim) && (M_MIN..=M_MAX).contains(&m)
    }
    /// A graph of angles.
    pub fn new(quant: Quant, dim: u32, m: u32) -> Graph {
        Graph::of(quant, dim, m, Metric::Angle)
    }
    pub fn of(quant: Quant, dim: u32, m: u32, metric: Metric) -> Graph {
        assert!(Graph::fits(dim, m));
        Graph {
            quant,
            dim,
            m,
            // By products all vectors would be nearest to the few longest, whose lists have no room for them.
            distance: Distance::of(
                quant,
                dim,
                if metric == Metric::Product { Metric::Inverted } else { metric },
            ),
            query_distance: Distance::of(quant, dim, metric),
            is_by_angle: metric == Metric::Angle,
            codes: Rows::new(HEAD + quant.bytes(dim)),
            base: Places::new(BASE_HEAD + 2 * m as usize),
            upper: Places::new(UPPER_HEAD + m as usize),
            entry: 0,
            top: 0,
            added: 0,
            has_more_links: false,
        }
    }

    pub fn quant(&self) -> Quant {
        self.quant
    }
    pub fn dim(&self) -> u32 {
        self.dim
    }
    pub fn m(&self) -> u32 {
        self.m
    }
    /// Number of vectors.
    pub fn len(&self) -> u32 {
        self.base.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// The highest level.
    pub fn top(&self) -> u8 {
        self.top
    }
    /// Vectors that were ever added.
    pub fn added(&self) -> u64 {
        self.added
    }
    pub fn heap_bytes(&self) -> usize {
        self.codes.heap_bytes() + self.base.heap_bytes() + self.upper.heap_bytes()
    }
    /// Where searches begin.
    pub fn entry(&self) -> u32 {
        self.entry
    }

    #[inline]
    pub fn code(&self, node: u32) -> Code<'_> {
        Code::of(self.codes.row(node))
    }
    /// Asks the CPU for the starts of some codes, and puts them into `codes`.
    #[inline(never)] // its arguments do not overlap, so what it needs of the graph stays in registers
    pub(super) fn codes_ahead<'a>(&'a self, nodes: &[u32], codes: &mut [Code<'a>]) {
        for (to, node) in codes.iter_mut().zip(nodes) {
            let code = self.codes.row(*node);
            prefetch_start(code);
            *to = Code::of(code);
        }
    }
    /// Asks the CPU for the links on the lowest level.
    #[inline]
    pub(super) fn prefetch_links(&self, node: u32) {
        prefetch_start(self.base.row(node).as_bytes());
    }
    #[inline]
    pub(super) fn between(&self, a: u32, b: u32) -> f32 {
        self.distance.between(self.code(a), self.code(b))
    }
    /// Distance of two vectors of the graph.
    pub fn distance(&self, a: u32, b: u32) -> f32 {
        self.between(a, b)
    }

    /// The highest level on which a vector is.
    pub fn level(&self, node: u32) -> u8 {
        let (mut level, mut row) = (0, self.base.row(node).get(0));
        while row != 0 {
            level += 1;
            row = self.upper.row(row - 1).get(1);
        }
        level
    }
    /// The row of a vector on a higher level, where it is.
    fn upper_row(&self, node: u32, level: u8) -> u32 {
        let first = self.base.row(node).get(0);
        (1..level).fold(first, |row, _| self.upper.row(row - 1).get(1)) - 1
    }

    #[inline(always)]
    fn list(&self, node: u32, level: u8) -> Row<'_> {
        match level {
            0 => self.base.row(node).behind(BASE_HEAD),
            _ => self.upper.row(self.upper_row(node, level)).behind(UPPER_HEAD),
        }
    }
    fn set_in_list(&mut self, node: u32, level: u8, at: usize, link: u32) {
        match level {
            0 => self.base.set(node, BASE_HEAD + at, link),
            _ => self.upper.set(self.upper_row(node, level), UPPER_HEAD + at, link),
        }
    }
    /// Where a link stands in the list of the vector that it comes from.
    fn position(&self, from: u32, to: u32, level: u8) -> usize {
        self.links(from, level).position(|link| link == to).expect("each link has its way back")
    }

    /// Vectors that one is linked with on a level where it is.
    #[inline]
    pub fn links(&self, node: u32, level: u8) -> impl Iterator<Item = u32> + Clone + '_ {
        self.list(node, level).take_while(|link| *link != 0).map(|link| link - 1)
    }
    /// The same with few branches. `room` has a place for each link that there may be.
    #[inline(always)]
    pub(super) fn links_in<'a>(
        &self,
        node: u32,
        level: u8,
        room: &'a mut [u32],
    ) -> impl Iterator<Item = u32> + 'a {
        self.list(node, level).copy_to(room);
        let count = room.iter().map(|link| u32::from(*link != 0)).sum::<u32>();
        room[..count as usize].iter().map(|link| link - 1)
    }
    /// Most links of a vector on a level.
    pub fn links_max(&self, level: u8) -> usize {
        if level == 0 { 2 * self.m as usize } else { self.m as usize }
    }
    /// With fewer links on a level, a vector gets some more.
    pub(super) fn least_links(&self) -> usize {
        (self.m.min(M_DEFAULT) / 2) as usize
    }
    pub(super) fn degree(&self, node: u32, level: u8) -> usize {
        let (list, mut least, mut most) = (self.list(node, level), 0, self.links_max(level));
        while least < most {
            let middle = (least + most) / 2;
            (least, most) = if list.get(middle) == 0 { (least, middle) } else { (middle + 1, most) };
        }
        least
    }
    pub(super) fn has_room(&self, node: u32, level: u8) -> bool {
        self.list(node, level).get(self.links_max(level) - 1) == 0
    }
    pub fn is_linked(&self, a: u32, b: u32, level: u8) -> bool {
        self.links(a, level).any(|link| link == b)
    }

    /// Links two vectors, which have room for it and were not linked.
    pub(super) fn link(&mut self, a: u32, b: u32, level: u8) {
        self.add_link(a, b, level);
        self.add_link(b, a, level);
    }
    fn add_link(&mut self, from: u32, to: u32, level: u8) {
        self.set_in_list(from, level, self.degree(from, level), to + 1);
    }
    pub(super) fn unlink(&mut self, a: u32, b: u32, level: u8) {
        self.drop_link(a, b, level);
        self.drop_link(b, a, level);
    }
    fn drop_link(&mut self, from: u32, to: u32, level: u8) {
        let last = self.degree(from, level) - 1;
        self.set_in_list(from, level, self.position(from, to, level), self.list(from, level).get(last));
        self.set_in_list(from, level, last, 0);
    }

    /// The level of the vector that is added next: one of sixteen goes up, as often as it is drawn. The draw depends on how many were
    /// added before.
    pub(super) fn next_level(&self) -> u8 {
        // The finalizer of MurmurHash3.
        let mut mixed = self.added + 1;
        for factor in [0xff51_afd7_ed55_8ccd_u64, 0xc4ce_b9fe_1a85_ec53] {
            mixed = (mixed ^ mixed >> 33).wrapping_mul(factor);
        }
        (((mixed ^ mixed >> 33).trailing_zeros() / 4) as u8).min(LEVEL_MAX)
    }

    /// Puts a vector behind the others, without links.
    pub(super) fn push(&mut self, code: &[u8], level: u8) -> u32 {
        assert!(self.len() < LEN_MAX);
        let node = self.base.push();
        self.codes.push();
        self.codes.row_mut(node).copy_from_slice(code);
        self.added += 1;
        if node == 0 {
            (self.entry, self.top) = (0, 0);
        }
        self.raise(node, level);
        node
    }

    /// Gives a vector the levels up to this one that it lacks, without links.
    pub(super) fn raise(&mut self, node: u32, level: u8) {
        let had = self.level(node);
        let mut below = (had > 0).then(|| self.upper_row(node, had));
        for _ in had..level {
            let row = self.upper.push();
            self.upper.set(row, 0, node + 1);
            match below {
                None => self.base.set(node, 0, row + 1),
                Some(below) => self.upper.set(below, 1, row + 1),
            }
            below = Some(row);
        }
        if level > self.top || level == self.top && node < self.entry {
            (self.entry, self.top) = (node, level);
        }
    }
    /// Takes a vector off the higher levels, where it has no links.
    pub(super) fn lower(&mut self, node: u32) {
        let mut rows: Vec<u32> = (1..=self.level(node)).map(|level| self.upper_row(node, level)).collect();
        // From the last on, so that none of them takes the place of another.
        rows.sort_unstable_by_key(|row| std::cmp::Reverse(*row));
        rows.into_iter().for_each(|row| self.take_upper_row(row));
        self.base.set(node, 0, 0);
    }

    /// Puts a vector of a file behind the others. Its links, each with its level, may lead to vectors that come later.
    pub fn load(&mut self, code: &[u8], level: u8, links: &[(u8, u32)]) {
        let node = self.push(code, level);
        for links in links.chunk_by(|a, b| a.0 == b.0) {
            let max = self.links_max(links[0].0);
            for (at, (level, to)) in links.iter().take(max).enumerate() {
                self.set_in_list(node, *level, at, to + 1);
            }
            self.has_more_links |= links.len() > max;
        }
    }
    /// Says how many vectors were ever added. False: links have no way back, and the graph must not be used.
    pub fn end_loading(&mut self, added: u64) -> bool {
        self.added = added;
        let mut short = Vec::new();
        // Redis lets a list be longer in rare cases. The surplus was left out.
        let may_mend = std::mem::take(&mut self.has_more_links);
        for node in 0..self.len() {
            for level in 0..=self.level(node) {
                let links: Vec<u32> = self.links(node, level).collect();
                for (i, link) in links.iter().enumerate() {
                    let has_way_back = *link < self.len()
                        && *link != node
                        && !links[..i].contains(link)
                        && self.level(*link) >= level
                        && self.is_linked(*link, node, level);
                    if !has_way_back && !may_mend {
                        return false;
                    }
                    if !has_way_back {
                        self.drop_link(node, *link, level);
                    }
                }
                if may_mend && self.degree(node, level) < self.least_links() {
                    short.push((node, level));
                }
            }
        }
        short.into_iter().for_each(|(node, level)| self.find_links(node, level));
        true
    }

    /// Takes away a vector that has no links. The last one gets its place.
    pub(super) fn take_away(&mut self, node: u32) {
        let last = self.len() - 1;
        let moved = self.level(last);
        if node != last {
            for level in 0..=moved {
                let links: Vec<u32> = self.links(last, level).collect();
                for link in links {
                    self.set_in_list(link, level, self.position(link, last, level), node + 1);
                }
            }
        }
        self.lower(node);
        if node != last {
            for level in 1..=moved {
                let row = self.upper_row(last, level);
                self.upper.set(row, 0, node + 1);
            }
        }
        self.base.swap_remove(node);
        self.codes.swap_remove(node);
        if node == self.entry {
            self.find_entry();
        } else if last == self.entry || moved == self.top && node < self.entry {
            self.entry = node;
        }
    }
    fn take_upper_row(&mut self, row: u32) {
        let last = self.upper.len() - 1;
        if row != last {
            let owner = self.upper.row(last).get(0) - 1;
            let mut below = None;
            let mut at = self.base.row(owner).get(0);
            while at != last + 1 {
                below = Some(at - 1);
                at = self.upper.row(at - 1).get(1);
            }
            match below {
                None => self.base.set(owner, 0, row + 1),
                Some(below) => self.upper.set(below, 1, row + 1),
            }
        }
        self.upper.swap_remove(row);
    }

    fn find_entry(&mut self) {
        let tops = (0..self.upper.len()).map(|row| self.upper.row(row)).filter(|row| row.get(1) == 0);
        let best =
            tops.map(|row| row.get(0) - 1).map(|node| (self.level(node), std::cmp::Reverse(node))).max();
        (self.top, self.entry) = best.map_or((0, 0), |(level, node)| (level, node.0));
    }
}

/// The CPU fetches what follows the first lines by itself.
#[inline]
fn prefetch_start(row: &[u8]) {
    for at in [0, 64, 128] {
        prefetch(row.as_ptr().wrapping_add(at.min(row.len() - 1)));
    }
}
