//! Searches that go level by level: the nodes within reach, and shortest paths from both ends.

use super::hops::arrives;
use super::matching::bound_id;
use super::node_set::NodeSet;
use super::plans::Plan;
use super::{Flow, Halt, Reader, Row, Sink, ended};
use crate::Result;
use crate::check::program::Shortest;
use crate::plan::moves::{Hop, Method, Needs, reversed, sides};
use crate::value::Value;
use crate::work::Held;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use storage::value::property_graph::{Direction, Link};

/// The nodes around one, by their distance from it.
struct Levels<'q> {
    direction: Option<Direction>,
    /// An edge that no path may use.
    barred: Option<u32>,
    /// The first is the start. A node that several shortest paths reach can have a visit for each of their last edges.
    visits: Vec<Visit>,
    /// Each node with its first visit.
    nodes: HashTable<(u32, u32)>,
    /// The first visit of the last level, and its distance.
    frontier: usize,
    depth: u32,
    seed: u64,
    held: Held<'q>,
}

#[derive(Clone, Copy, Default)]
struct Visit {
    node: u32,
    depth: u32,
    /// The visit before it, and the edge from there.
    parent: u32,
    edge: u32,
    /// The edge by which its path leaves the start.
    first_edge: u32,
    /// The next visit of the same node, or 0.
    sibling: u32,
    is_repeat: bool,
}

/// Two searches, and the visits in each at which they have met.
struct Meeting<'q> {
    sides: [Levels<'q>; 2],
    visits: Vec<[u32; 2]>,
}

impl<'q> Reader<'_, 'q> {
    #[inline(never)]
    pub(super) fn reach(&self, plan: &Plan<'q>, at: usize, hop: &Hop<'q>, row: &mut Row, sink: Sink) -> Flow {
        let errors = self.execution.guard_errors.get();
        self.ends_within_reach(hop, row, sink)?;
        if errors == self.execution.guard_errors.get() {
            return Ok(());
        }
        // Only the paths show whether an error of a guard counts. Rows that come twice do no harm.
        self.paths(plan, at, &Hop { method: Method::Paths, ..hop.clone() }, row, sink)
    }

    fn ends_within_reach(&self, hop: &Hop<'q>, row: &mut Row, sink: Sink) -> Flow {
        let (start, length) = (bound_id(&row[hop.from]), hop.length());
        if !self.may_begin_at(hop, start, row)?
            || (hop.is_into && !self.may_begin_at(hop, bound_id(&row[hop.to]), row)?)
        {
            return Ok(());
        }
        if hop.is_into && bound_id(&row[hop.to]) != start {
            let meeting = self.meet(hop, [start, bound_id(&row[hop.to])], None, length.max, row)?;
            return meeting.map_or(Ok(()), |meeting| self.arrive(hop, meeting.length(), row, sink));
        }
        if hop.direction.is_some() || length.min == 0 {
            return self.spread(hop, start, row, sink);
        }
        let mut found = |node, edges, row: &mut Row| match arrives(hop, node, row) {
            true => self.arrive(hop, edges, row, sink),
            false => Ok(()),
        };
        let (mut levels, mut cycle_max) = (self.levels(start, None, None), length.max);
        while (levels.depth as usize) < length.max && levels.width() > 0 {
            self.next_level(hop, &mut levels, row, &mut |new, earlier, row| {
                let Some(earlier) = earlier else { return found(new.node, new.depth as usize, row) };
                // Without direction, two paths that leave the start by different edges and meet are a way back to it.
                let is_cycle = match earlier.node == start {
                    true => new.depth == 1 || new.edge != new.first_edge,
                    false => earlier.first_edge != new.first_edge,
                };
                let edges = new.depth as usize + earlier.depth as usize;
                if !is_cycle || edges > cycle_max {
                    return Ok(());
                }
                cycle_max = if hop.needs == Needs::Length { edges - 1 } else { 0 };
                found(start, edges, row)
            })?;
        }
        Ok(())
    }

    /// For a search that need not know by which way it has come.
    fn spread(&self, hop: &Hop<'q>, start: u32, row: &mut Row, sink: Sink) -> Flow {
        let (mut seen, mut level, mut ways) = (NodeSet::new(&self.cx), vec![start], Vec::new());
        let (mut depth, mut held) = (0, self.cx.work.held());
        if hop.length().min == 0 && seen.insert(start)? && arrives(hop, start, row) {
            self.arrive(hop, 0, row, sink)?;
        }
        while depth < hop.length().max && !level.is_empty() {
            let last = std::mem::take(&mut level);
            for (at, &node) in last.iter().enumerate() {
                last.get(at + AHEAD).inspect(|&&soon| self.prefetch_links(soon, hop.direction));
                self.ways(hop, node, hop.direction, row, &mut ways)?;
                held.set(size_of::<u32>() * (last.len() + level.len()) + size_of_val(&ways[..]))?;
                for Link { other, .. } in ways.drain(..) {
                    if seen.insert(other)? {
                        level.push(other);
                        if arrives(hop, other, row) {
                            self.arrive(hop, depth + 1, row, sink)?;
                        }
                    }
                }
            }
            depth += 1;
        }
        Ok(())
    }

    /// Gives a row for an end whose shortest path has so many edges.
    #[inline]
    fn arrive(&self, hop: &Hop<'q>, edges: usize, row: &mut Row, sink: Sink) -> Flow {
        match hop.needs {
            Needs::Nothing => {}
            Needs::Length => row[hop.edge.place] = Value::Int(edges as i64),
            Needs::Whole if edges > 0 && bound_id(&row[hop.from]) == bound_id(&row[hop.to]) => {
                return self.arrive_by_cycles(hop, row, sink);
            }
            // The next hop leaves the end, and a shortest path has no edge that does.
            Needs::Whole => self.bind_edges(hop, &[], row)?,
        }
        sink(row)
    }

    /// The next hop may take any edge but the first of the cycle. With two cycles it has taken all.
    #[cold]
    fn arrive_by_cycles(&self, hop: &Hop<'q>, row: &mut Row, sink: Sink) -> Flow {
        let (start, mut ways, mut cycles) = (bound_id(&row[hop.from]), Vec::new(), 0);
        self.ways(hop, start, hop.direction, row, &mut ways)?;
        for Link { edge, other, .. } in ways {
            if cycles < 2 && self.meet(hop, [other, start], None, hop.length().max - 1, row)?.is_some() {
                cycles += 1;
                self.bind_edges(hop, &[edge], row)?;
                sink(row)?;
            }
        }
        Ok(())
    }

    fn prefetch_links(&self, node: u32, direction: Option<Direction>) {
        sides(direction).iter().for_each(|&side| self.cx.graph.prefetch_links(node, side));
    }

    #[inline(never)]
    pub(super) fn shortest(&self, hop: &Hop<'q>, row: &mut Row, sink: Sink) -> Flow {
        let ([from, to], length) = ([hop.from, hop.to].map(|place| bound_id(&row[place])), hop.length());
        let starts = match from == to && length.min > 0 {
            true => self.shortest_cycles(hop, from, row)?,
            false => vec![(None, from)],
        };
        for (first_edge, start) in starts {
            let Some(meeting) = self.meet(hop, [start, to], first_edge, length.max, row)? else { continue };
            for [left, right] in meeting.visits {
                meeting.sides[0].ways_back(left, &mut |left| {
                    meeting.sides[1].ways_back(right, &mut |right| {
                        let edges = first_edge.iter().chain(left.iter().rev()).chain(right);
                        self.bind_edges(hop, &edges.copied().collect::<Vec<_>>(), row)?;
                        sink(row)
                    })
                })?;
            }
        }
        Ok(())
    }

    /// The first edges of the shortest ways from a node to itself, with the nodes behind them.
    fn shortest_cycles(&self, hop: &Hop<'q>, node: u32, row: &mut Row) -> Result<Vec<(Option<u32>, u32)>> {
        let (mut ways, mut starts) = (Vec::new(), Vec::new());
        let Some(mut least) = hop.length().max.checked_sub(1) else { return Ok(starts) };
        ended(self.ways(hop, node, hop.direction, row, &mut ways))?;
        for Link { edge, other, .. } in ways {
            let Some(meeting) = self.meet(hop, [other, node], Some(edge), least, row)? else { continue };
            if meeting.length() < least || hop.edge.shortest == Some(Shortest::One) {
                starts.clear();
            }
            least = meeting.length();
            starts.push((Some(edge), other));
        }
        Ok(starts)
    }

    /// The side with fewer nodes in its last level goes on.
    #[inline(never)]
    fn meet(
        &self,
        hop: &Hop<'q>,
        ends: [u32; 2],
        barred: Option<u32>,
        max: usize,
        row: &mut Row,
    ) -> Result<Option<Meeting<'q>>> {
        self.spend(LEVELS_NS)?;
        let sides = [
            self.levels(ends[0], hop.direction, barred),
            self.levels(ends[1], reversed(hop.direction), barred),
        ];
        let (mut meeting, mut met) = (Meeting { sides, visits: Vec::new() }, Vec::new());
        met.extend((ends[0] == ends[1]).then_some(ends[0]));
        while met.is_empty() {
            if meeting.length() >= max || meeting.sides.iter().any(|side| side.width() == 0) {
                return Ok(None);
            }
            let [left, right] = &mut meeting.sides;
            let (near, far) = if left.width() <= right.width() { (left, right) } else { (right, left) };
            ended(self.next_level(hop, near, row, &mut |new, earlier, _| {
                met.extend((earlier.is_none() && far.find(new.node).is_some()).then_some(new.node));
                if met.is_empty() || hop.edge.shortest == Some(Shortest::All) {
                    Ok(())
                } else {
                    Err(Halt::Enough)
                }
            }))?;
        }
        let [left, right] = &meeting.sides;
        meeting.visits =
            met.into_iter().filter_map(|node| Some([left.find(node)?, right.find(node)?])).collect();
        Ok(Some(meeting))
    }

    fn levels(&self, start: u32, direction: Option<Direction>, barred: Option<u32>) -> Levels<'q> {
        let (visits, nodes) = (Vec::with_capacity(100), HashTable::with_capacity(100));
        let (seed, held) = (self.cx.run.seed, self.cx.work.held());
        let mut levels = Levels { direction, barred, visits, nodes, frontier: 0, depth: 0, seed, held };
        levels.add(Visit { node: start, ..Visit::default() }, false);
        levels
    }

    /// Tells of each edge that leaves the last level, and of the first visit of its node if that is not new.
    fn next_level(
        &self,
        hop: &Hop<'q>,
        levels: &mut Levels,
        row: &mut Row,
        each: &mut dyn FnMut(&Visit, Option<&Visit>, &mut Row) -> Flow,
    ) -> Flow {
        let (last, mut ways) = (levels.frontier..levels.visits.len(), Vec::new());
        (levels.frontier, levels.depth) = (last.end, levels.depth + 1);
        for at in last {
            levels.visits.get(at + AHEAD).inspect(|soon| self.prefetch_links(soon.node, levels.direction));
            let from = levels.visits[at];
            if !from.is_repeat {
                self.ways(hop, from.node, levels.direction, row, &mut ways)?;
            }
            levels.held.set(2 * size_of::<Visit>() * (levels.visits.len() + ways.len()))?;
            for Link { edge, other: node, .. } in ways.drain(..) {
                let first_edge = if at == 0 { edge } else { from.first_edge };
                let new = Visit {
                    node,
                    depth: levels.depth,
                    parent: at as u32,
                    edge,
                    first_edge,
                    ..Visit::default()
                };
                if levels.barred != Some(edge) {
                    each(&new, levels.add(new, hop.edge.shortest == Some(Shortest::All)), row)?;
                }
            }
        }
        Ok(())
    }
}

impl Meeting<'_> {
    fn length(&self) -> usize {
        self.sides.iter().map(|side| side.depth as usize).sum()
    }
}

impl Levels<'_> {
    fn width(&self) -> usize {
        self.visits.len() - self.frontier
    }
    #[inline]
    fn find(&self, node: u32) -> Option<u32> {
        self.nodes.find(Value::Node(node).hash(self.seed), |entry| entry.0 == node).map(|entry| entry.1)
    }

    /// Gives the first visit of the node, if this is not it.
    #[inline]
    fn add(&mut self, new: Visit, keeps_repeats: bool) -> Option<&Visit> {
        let entry = (new.node, self.visits.len() as u32);
        let hash = |entry: &(u32, u32)| Value::Node(entry.0).hash(self.seed);
        let first = match self.nodes.entry(hash(&entry), |other| other.0 == new.node, hash) {
            Entry::Occupied(known) => known.get().1 as usize,
            Entry::Vacant(vacant) => {
                vacant.insert(entry);
                self.visits.push(new);
                return None;
            }
        };
        if keeps_repeats && self.visits[first].depth == new.depth {
            let sibling = std::mem::replace(&mut self.visits[first].sibling, entry.1);
            self.visits.push(Visit { sibling, is_repeat: true, ..new });
        }
        Some(&self.visits[first])
    }

    /// The edges of each known way from a visit back to the start.
    fn ways_back(&self, mut next: u32, each: &mut dyn FnMut(&[u32]) -> Flow) -> Flow {
        let (mut edges, mut siblings) = (Vec::new(), Vec::new());
        loop {
            while next != 0 {
                let visit = self.visits[next as usize];
                edges.push(visit.edge);
                siblings.push(visit.sibling);
                next = visit.parent;
            }
            each(&edges)?;
            while next == 0 {
                let Some((sibling, _)) = siblings.pop().zip(edges.pop()) else { return Ok(()) };
                next = sibling;
            }
        }
    }
}

/// To set up two searches.
const LEVELS_NS: usize = 300;
/// The edges of a node are asked for so many nodes before they are read.
const AHEAD: usize = 6;
