//! Equal vectors. Many of them would fill all lists of links and of candidates, and hide the others.
//!
//! So only one of them, the *original*, has links to other vectors. Its *copies* hang on it in a chain, on the lowest level. A search
//! passes them over, and adds them at its end. Links alone tell what is a copy, so files need nothing more.
//!
//! Invariant: a search never begins at a copy.

use super::distance::Code;
use super::graph::Graph;
use super::search::Near;

/// The first copy of a vector that a search has met.
pub(super) struct Chain {
    pub original: u32,
    pub first: Near,
}

impl Graph {
    /// Whether no query can tell a vector from this code.
    fn has_code(&self, node: u32, code: Code<'_>) -> bool {
        let own = self.code(node);
        own.dims() == code.dims()
            && own.range().to_bits() == code.range().to_bits()
            && (self.is_by_angle || own.norm().to_bits() == code.norm().to_bits())
    }

    pub(super) fn is_copy(&self, node: u32) -> bool {
        node != self.entry && self.has_links_of_a_copy(node)
    }
    fn has_links_of_a_copy(&self, node: u32) -> bool {
        (1..=2).contains(&self.degree(node, 0))
            && self.level(node) == 0
            && self.links(node, 0).all(|link| self.has_code(link, self.code(node)))
    }
    fn first_copy(&self, original: u32) -> Option<u32> {
        self.links(original, 0).find(|link| self.is_copy(*link))
    }

    /// The vectors from `first` on, away from `before`. The last is the end of the chain, or the first that is no copy.
    fn along(&self, before: u32, first: u32) -> impl Iterator<Item = u32> + '_ {
        let next = move |&(from, at): &(u32, u32)| {
            let next = self.links(at, 0).find(|link| *link != from);
            next.filter(|_| at != before && self.is_copy(at)).map(|next| (at, next))
        };
        std::iter::successors(Some((before, first)), next).map(|(_, at)| at)
    }

    /// An equal vector among the nearest that can take a copy.
    pub(super) fn original_among(&mut self, code: &[u8], near: &[Near]) -> Option<u32> {
        let code = Code::of(code);
        let own = self.distance.between(code, code);
        let tied = near.iter().filter(|near| near.distance() == own).map(|near| near.node());
        let mut equal: Vec<u32> = tied.clone().filter(|node| self.has_code(*node, code)).collect();
        // A vector of zeros is as far from itself as from any other. So it is not among its nearest, but beside them.
        if equal.is_empty() {
            equal.extend(tied.flat_map(|node| self.links(node, 0)).find(|link| self.has_code(*link, code)));
        }
        equal.into_iter().find(|node| self.first_copy(*node).is_some() || self.make_room(*node, 0))
    }

    /// Puts a vector without links at the front of a chain.
    pub(super) fn hang(&mut self, node: u32, original: u32) {
        if let Some(first) = self.first_copy(original) {
            self.unlink(original, first, 0);
            self.link(node, first, 0);
        }
        self.link(original, node, 0);
    }

    /// Takes all links from a copy, or from an original that has one. No other vector loses a way. False: it is neither.
    pub(super) fn leave_chain(&mut self, node: u32) -> bool {
        let heir = if self.is_copy(node) { self.links(node, 0).next() } else { self.first_copy(node) };
        let Some(heir) = heir else { return false };
        self.unlink(node, heir, 0);
        self.raise(heir, self.level(node));
        for level in 0..=self.level(node) {
            for link in self.links(node, level).collect::<Vec<_>>() {
                self.unlink(node, link, level);
                if !self.is_linked(heir, link, level) {
                    self.link(heir, link, level);
                }
            }
        }
        true
    }

    /// In a graph of one level any vector can become the entry. If that was a copy, its original gets a second level.
    pub(super) fn keep_entry_at_an_original(&mut self) {
        let entry = self.entry;
        if !self.is_empty() && self.has_links_of_a_copy(entry) {
            let mut ends = self.links(entry, 0).filter_map(|link| self.along(entry, link).last());
            let original = ends.find(|end| !self.is_copy(*end)).unwrap_or(entry);
            drop(ends);
            self.raise(original, 1);
        }
    }

    /// For a vector that lacks saved links: hangs it on an equal one, with the rest of its chain. False: it needs links of its own.
    pub(super) fn hang_again(&mut self, node: u32, effort: usize) -> bool {
        let is_unlinked = (0..=self.level(node)).all(|level| self.degree(node, level) == 0);
        let ends_a_chain = self.is_copy(node) && self.degree(node, 0) == 1;
        if node == self.entry || !(is_unlinked || ends_a_chain) {
            return false;
        }
        let mut piece = vec![node];
        piece.extend(self.links(node, 0).flat_map(|link| self.along(node, link)));
        if !is_unlinked && !self.is_copy(piece[piece.len() - 1]) {
            return true;
        }
        let code = self.code(node).as_bytes().to_vec();
        let mut near = self.nearest_on(&code, 0, effort);
        near.retain(|near| near.node() != node);
        let Some(original) = self.original_among(&code, &near) else { return false };
        self.lower(node);
        piece.array_windows().for_each(|[a, b]| self.unlink(*a, *b, 0));
        piece.into_iter().for_each(|copy| self.hang(copy, original));
        true
    }

    /// Adds the copies that belong among the `count` nearest. `accept` is asked `judged_max` times at most.
    pub(super) fn add_copies(
        &self,
        nearest: &mut Vec<Near>,
        mut chains: Vec<Chain>,
        count: usize,
        judged_max: usize,
        accept: &mut dyn FnMut(u32) -> bool,
    ) {
        if chains.is_empty() {
            return;
        }
        let bound = nearest.get(count - 1).map_or(f32::INFINITY, |last| last.distance());
        chains.sort_unstable_by_key(|chain| chain.first);
        let copies = chains.iter().take_while(|chain| chain.first.distance() <= bound).flat_map(|chain| {
            let copies = self.along(chain.original, chain.first.node()).filter(|node| self.is_copy(*node));
            copies.map(|copy| Near::new(chain.first.distance(), copy))
        });
        nearest.extend(copies.take(judged_max).filter(|copy| accept(copy.node())).take(count));
        nearest.sort_unstable();
        nearest.dedup_by_key(|near| near.node());
        nearest.truncate(count);
    }
}
