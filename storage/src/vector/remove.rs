//! Removing a vector: those that were linked with it are linked with each other, the nearest first.

use super::distance::Code;
use super::graph::Graph;
use super::search::{Near, Query};

/// Of [`super::Search`], where a vector has lost too many links.
const EFFORT: usize = 64;
/// With how many others each vector is compared that has lost a link. A choice: enough for all but very long lists.
const PARTNERS: usize = 64;

impl Graph {
    /// Removes a vector. The last one gets its place.
    pub fn remove(&mut self, node: u32) {
        if self.leave_chain(node) {
            self.take_away(node);
        } else {
            self.remove_and_link(node);
        }
        self.keep_entry_at_an_original();
    }

    fn remove_and_link(&mut self, node: u32) {
        let last = self.len() - 1;
        let levels = 0..=self.level(node);
        let mut orphans: Vec<Vec<u32>> =
            levels.clone().map(|level| self.links(node, level).collect()).collect();
        for (level, orphans) in levels.clone().zip(&mut orphans) {
            for orphan in orphans {
                self.unlink(node, *orphan, level);
                if *orphan == last {
                    *orphan = node;
                }
            }
        }
        self.take_away(node);
        for (level, orphans) in levels.zip(orphans) {
            self.pair_up(&orphans, level);
            for orphan in orphans {
                if self.degree(orphan, level) < self.least_links() {
                    self.find_links(orphan, level);
                }
            }
        }
    }

    /// Gives each of some vectors that have lost a link a new one among them.
    fn pair_up(&mut self, orphans: &[u32], level: u8) {
        let mut pairs = Vec::new();
        for (i, a) in orphans.iter().enumerate() {
            let with = |j: usize| (Near::new(self.between(*a, orphans[j]), j as u32), i);
            pairs.extend((i + 1..orphans.len()).take(PARTNERS).map(with));
        }
        pairs.sort_unstable();
        self.bridge(orphans, &pairs, level);
        let mut is_paired = vec![false; orphans.len()];
        for (near, i) in pairs {
            let (i, j) = (i, near.node() as usize);
            let is_wanted = !is_paired[i] && !is_paired[j] && !self.is_linked(orphans[i], orphans[j], level);
            if is_wanted && self.try_link(orphans[i], orphans[j], level) {
                (is_paired[i], is_paired[j]) = (true, true);
            }
        }
    }

    /// Links those that nothing else may hold together.
    fn bridge(&mut self, orphans: &[u32], pairs: &[(Near, usize)], level: u8) {
        let mut groups = self.groups(orphans, level);
        for (near, i) in pairs {
            let (kept, joined) = (groups[*i], groups[near.node() as usize]);
            if kept == joined {
                continue;
            }
            let [a, b] = [*i, near.node() as usize].map(|at| self.end_near(orphans[at], level));
            if a != b && !self.is_linked(a, b, level) {
                self.link(a, b, level);
            }
            groups.iter_mut().filter(|group| **group == joined).for_each(|group| *group = kept);
        }
    }

    /// A number for each vector, which is the same for those that are linked or have a neighbour in common.
    fn groups(&self, nodes: &[u32], level: u8) -> Vec<usize> {
        let mut reached = Vec::with_capacity(nodes.len() * self.links_max(level));
        for (i, node) in nodes.iter().enumerate() {
            reached.push((*node, i));
            reached.extend(self.links(*node, level).map(|link| (link, i)));
        }
        reached.sort_unstable();
        let mut groups: Vec<usize> = (0..nodes.len()).collect();
        for [(a, i), (b, j)] in reached.array_windows() {
            let (kept, joined) = (groups[*i], groups[*j]);
            if a == b && kept != joined {
                groups.iter_mut().filter(|group| **group == joined).for_each(|group| *group = kept);
            }
        }
        groups
    }

    /// Looks for near vectors that one is not linked with, and links it with some.
    pub(super) fn find_links(&mut self, node: u32, level: u8) {
        self.find_links_with(node, level, EFFORT);
    }
    pub(super) fn find_links_with(&mut self, node: u32, level: u8, effort: usize) {
        let mut near = self.nearest_on(self.code(node).as_bytes(), level, effort);
        near.retain(|near| near.node() != node && !self.is_linked(node, near.node(), level));
        if !near.is_empty() {
            self.connect(node, &near, level);
        }
    }
    /// By the distance that links are chosen by, and without copies.
    pub(super) fn nearest_on(&self, code: &[u8], level: u8, effort: usize) -> Vec<Near> {
        let query = Query(Code::of(code), self.distance);
        self.search_level(query, &[self.descend(query, level)], effort, level)
    }
}
