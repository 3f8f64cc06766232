//! Making a graph of links that were saved while it had partly other vectors: all vectors are added, with the links that still fit,
//! and then each is mended.

use super::graph::Graph;
use super::search::EFFORT_MAX;

impl Graph {
    /// Adds a vector without links. One without a saved `level` stays below the entry, which has to have links.
    pub fn add_unlinked(&mut self, code: &[u8], level: Option<u8>) -> u32 {
        self.push(code, level.unwrap_or(self.next_level().min(self.top)))
    }

    /// Links two vectors, if that breaks no rule of the graph.
    pub fn restore_link(&mut self, a: u32, b: u32, level: u8) {
        let fits = |node| self.level(node) >= level && self.has_room(node, level);
        if a != b && fits(a) && fits(b) && !self.is_linked(a, b, level) {
            self.link(a, b, level);
        }
    }

    /// Finds links for a vector that has lost a quarter of those that it `had` on the lowest level. False: it needs none.
    pub fn mend(&mut self, node: u32, had: usize, effort: usize) -> bool {
        let needs_links = 4 * self.degree(node, 0) <= 3 * had;
        if needs_links && !self.hang_again(node, effort.min(EFFORT_MAX)) {
            // From below: the way down must not end at this vector while it has no links there.
            (0..=self.level(node))
                .for_each(|level| self.find_links_with(node, level, effort.min(EFFORT_MAX)));
        }
        needs_links
    }
}
