//! Adding a vector: its nearest are looked for on each of its levels, and some of them get a link to it.
//!
//! Of several near ones in the same direction one is enough, so a vector is linked with those to which no other link leads already. Who has
//! no room gives up a link.
//!
//! Invariant: a link goes only if a way of two others is left between its ends. So adding never cuts off a part of the graph.

use super::distance::Code;
use super::graph::Graph;
use super::search::{EFFORT_MAX, Near, Query};

/// The nearest to a vector that is about to be added, on each of its levels from the highest on.
pub struct Neighbours {
    levels: Vec<Vec<Near>>,
    /// [`Graph::added`] and [`Graph::len`] when they were found.
    state: (u64, u32),
}

impl Graph {
    /// Adds a vector, and returns its place, which is the last. `effort`: as of [`super::Search`].
    pub fn add(&mut self, code: &[u8], effort: usize) -> u32 {
        self.add_beside(code, self.neighbours(code, effort))
    }

    /// The first half of [`Graph::add`], which takes most of its time and changes nothing.
    pub fn neighbours(&self, code: &[u8], effort: usize) -> Neighbours {
        let (code, top) = (Query(Code::of(code), self.distance), self.next_level().min(self.top));
        let mut levels: Vec<Vec<Near>> = Vec::new();
        if !self.is_empty() {
            let entry = [self.descend(code, top)];
            for level in (0..=top).rev() {
                let from = levels.last().map_or(&entry[..], Vec::as_slice);
                levels.push(self.search_level(code, from, effort.min(EFFORT_MAX), level));
            }
        }
        Neighbours { levels, state: (self.added(), self.len()) }
    }

    /// The second half. The graph has not changed since the first.
    pub fn add_beside(&mut self, code: &[u8], neighbours: Neighbours) -> u32 {
        assert_eq!(neighbours.state, (self.added(), self.len()));
        if let Some(original) = neighbours.levels.last().and_then(|near| self.original_among(code, near)) {
            let node = self.push(code, 0);
            self.hang(node, original);
            return node;
        }
        let node = self.push(code, self.next_level());
        for (level, near) in neighbours.levels.iter().rev().enumerate() {
            self.connect(node, near, level as u8);
        }
        node
    }

    /// Links a vector with some of its nearest, which stand in their order.
    pub(super) fn connect(&mut self, node: u32, near: &[Near], level: u8) {
        let max = self.m as usize;
        let (mut chosen, mut others) = (Vec::with_capacity(max), Vec::new());
        for near in near {
            if chosen.len() == max {
                break;
            }
            let leads_there = |other: &Near| self.between(near.node(), other.node()) <= near.distance();
            if chosen.iter().any(leads_there) { others.push(*near) } else { chosen.push(*near) }
        }
        chosen.iter().for_each(|near| _ = self.try_link(node, near.node(), level));
        // Those in the same direction, if there are few others.
        for near in others {
            if self.degree(node, level) >= max / 2 {
                break;
            }
            self.try_link(node, near.node(), level);
        }
        if self.degree(node, level) == 0 {
            let end = self.end_near(near[0].node(), level);
            self.link(node, end, level);
        }
    }

    /// Links two vectors if they have room, or can do without another link.
    pub(super) fn try_link(&mut self, a: u32, b: u32, level: u8) -> bool {
        let has_room = self.make_room(a, level) && self.make_room(b, level);
        if has_room {
            self.link(a, b, level);
        }
        has_room
    }
    /// False: the vector has no room for a link, and needs all that it has.
    pub(super) fn make_room(&mut self, node: u32, level: u8) -> bool {
        if !self.has_room(node, level) {
            let Some(spare) = self.spare_link(node, level) else { return false };
            self.unlink(node, spare, level);
        }
        true
    }

    /// A vector with room for a link, to which links lead from one.
    pub(super) fn end_near(&mut self, node: u32, level: u8) -> u32 {
        let mut reached = vec![(node, node)];
        let mut next = 0;
        loop {
            let (at, from) = reached[next];
            if self.has_room(at, level) {
                return at;
            }
            // Whoever was reached on another way stays so without this link.
            let is_second_way = |link: &u32| *link != from && reached.iter().any(|(node, _)| node == link);
            let second_way = self.links(at, level).find(is_second_way);
            if let Some(link) = second_way {
                self.unlink(at, link, level);
                return at;
            }
            reached.extend(self.links(at, level).filter(|link| *link != from).map(|link| (link, at)));
            next += 1;
        }
    }

    /// The farthest link of a vector that others make up for, and whose other end is not left with few.
    fn spare_link(&self, of: u32, level: u8) -> Option<u32> {
        let least = self.least_links();
        let mut links: Vec<Near> =
            self.links(of, level).map(|link| Near::new(self.between(of, link), link)).collect();
        links.sort_unstable();
        let mut second = None;
        for link in links.iter().rev().filter(|link| self.degree(link.node(), level) > least) {
            let ways =
                self.links(link.node(), level).filter(|way| links.iter().any(|link| link.node() == *way));
            let mut is_spare = false;
            for way in ways {
                is_spare = true;
                if self.between(way, link.node()) < link.distance() {
                    return Some(link.node());
                }
            }
            second = second.or(is_spare.then_some(link.node()));
        }
        second
    }
}
