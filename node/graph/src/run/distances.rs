//! How far nodes are from the one at which a path must end. A search level by level goes back from there, at the pace of the search
//! for paths. So that leaves ways which cannot arrive, and costs at most twice as much where all can.

use super::{Reader, Row, ended};
use crate::Result;
use crate::plan::moves::{Hop, reversed};
use crate::value::Value;
use crate::work::Held;
use hashbrown::HashTable;
use std::collections::VecDeque;

pub struct Distances<'q> {
    /// Nodes with their distances.
    known: HashTable<(u32, u32)>,
    /// Those whose edges are still to be read.
    open: VecDeque<(u32, u32)>,
    /// Edges that it may read, and how many the next node has.
    credit: u64,
    next_degree: u64,
    seed: u64,
    held: Held<'q>,
}

impl Distances<'_> {
    /// Whether a path of at most so many edges may lead from the node to the end.
    pub fn is_within(&self, node: u32, edges: usize) -> bool {
        let least = self.find(node).or_else(|| self.open.front().map(|(_, distance)| distance + 1));
        least.is_some_and(|least| least as usize <= edges)
    }

    fn find(&self, node: u32) -> Option<u32> {
        self.known.find(Value::Node(node).hash(self.seed), |entry| entry.0 == node).map(|entry| entry.1)
    }
    fn add(&mut self, node: u32, distance: u32) -> Result<()> {
        if self.find(node).is_none() {
            let hash = |entry: &(u32, u32)| Value::Node(entry.0).hash(self.seed);
            self.held.add(4 * size_of::<(u32, u32)>())?;
            self.known.insert_unique(hash(&(node, distance)), (node, distance), hash);
            self.open.push_back((node, distance));
        }
        Ok(())
    }
}

impl<'q> Reader<'_, 'q> {
    pub(super) fn distances_to(&self, end: u32) -> Result<Distances<'q>> {
        let (known, open, seed, held) =
            (HashTable::new(), VecDeque::new(), self.cx.run.seed, self.cx.work.held());
        let mut distances = Distances { known, open, credit: 0, next_degree: 0, seed, held };
        distances.add(end, 0).map(|()| distances)
    }

    /// The search for paths has read so many more edges.
    pub(super) fn widen(
        &self,
        hop: &Hop<'q>,
        distances: &mut Distances,
        edges: usize,
        row: &mut Row,
    ) -> Result<()> {
        let direction = reversed(hop.direction);
        distances.credit += edges as u64 + 1;
        while distances.credit > distances.next_degree
            && let Some(&(node, distance)) =
                distances.open.front().filter(|next| (next.1 as usize) < hop.length().max)
        {
            distances.next_degree = self.degree(hop, node, direction)?;
            let Some(credit) = distances.credit.checked_sub(distances.next_degree + 1) else { break };
            let mut ways = Vec::new();
            ended(self.ways(hop, node, direction, row, &mut ways))?;
            ways.iter().try_for_each(|way| distances.add(way.other, distance + 1))?;
            distances.open.pop_front();
            (distances.credit, distances.next_degree) = (credit, 0);
        }
        Ok(())
    }
}
