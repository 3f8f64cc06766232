//! Relationships of variable length, and paths as values. A path may pass a node twice, but no edge.

use super::hops::arrives;
use super::lists::items;
use super::matching::bound_id;
use super::plans::Plan;
use super::{Flow, Reader, Row, Sink, tried};
use crate::check::program::Path;
use crate::plan::moves::{Hop, Move, Needs};
use crate::value::Value;
use crate::{Error, Result};
use std::collections::BTreeSet;
use storage::value::property_graph::Entity;

impl<'q> Reader<'_, 'q> {
    /// The hop is the move `at` of the plan.
    #[inline(never)]
    pub(super) fn paths(&self, plan: &Plan<'q>, at: usize, hop: &Hop<'q>, row: &mut Row, sink: Sink) -> Flow {
        let errors = self.execution.guard_errors.get();
        self.each_path(hop, row, |edges, row| {
            match hop.needs {
                Needs::Nothing => {}
                Needs::Length => row[hop.edge.place] = Value::Int(edges.len() as i64),
                Needs::Whole if edges.len() > LONG && self.is_dropped(hop, &plan.moves[at + 1..], row)? => {
                    return Ok(());
                }
                Needs::Whole => self.bind_edges(hop, edges, row)?,
            }
            if errors != self.execution.guard_errors.get()
                && let Err(error) = self.check_guards(hop, edges, row)
            {
                // As with any condition, the error counts only if all else matches.
                let is_final = matches!(error, Error::Stopped);
                let mut fail = |_: &mut Row| Err(error.clone().into());
                return if is_final { fail(row) } else { self.advance(plan, at + 1, row, &mut fail) };
            }
            sink(row)
        })
    }

    /// Depth first, with a stack of its own.
    #[inline]
    fn each_path(
        &self,
        hop: &Hop<'q>,
        row: &mut Row,
        mut each: impl FnMut(&[u32], &mut Row) -> Flow,
    ) -> Flow {
        let (length, mut node) = (hop.length(), bound_id(&row[hop.from]));
        if !self.may_begin_at(hop, node, row)? {
            return Ok(());
        }
        // `starts` says where the untried ways of each node of the trail begin.
        let (mut trail, mut ways, mut starts) = (Trail::default(), Vec::new(), Vec::new());
        let (mut held, mut steps, mut distances) = (self.cx.work.held(), 0, None);
        loop {
            if trail.edges.len() >= length.min && arrives(hop, node, row) {
                each(&trail.edges, row)?;
            }
            let start = ways.len();
            starts.push(start);
            if trail.edges.len() < length.max {
                let is_last = hop.is_into && trail.edges.len() + 1 == length.max;
                self.ways_to(
                    hop,
                    node,
                    hop.direction,
                    is_last.then(|| bound_id(&row[hop.to])),
                    row,
                    &mut ways,
                )?;
                ways[start..].reverse();
                held.set(size_of_val(&ways[..]) + 2 * size_of::<Value>() * starts.len())?;
            }
            steps += 1;
            if hop.is_into && steps == LONG {
                distances = Some(Box::new(self.distances_to(bound_id(&row[hop.to]))?));
            }
            if let Some(distances) = &mut distances {
                self.widen(hop, distances, ways.len() - start, row)?;
            }
            node = loop {
                let Some(way) = ways.pop() else { return Ok(()) };
                while starts.pop_if(|start| *start > ways.len()).is_some() {
                    trail.pop();
                }
                self.spend(20)?;
                let left = length.max - trail.edges.len() - 1;
                if distances.as_ref().is_none_or(|own| own.is_within(way.other, left)) && trail.push(way.edge)
                {
                    break way.other;
                }
            };
        }
    }

    /// Whether one of the next checks drops the row, whatever its edges are. Then they need not be copied.
    fn is_dropped(&self, hop: &Hop, later: &[Move<'q>], row: &mut Row) -> Result<bool> {
        for next in later {
            match next {
                Move::Filter(condition) if condition.is_random => break,
                Move::Filter(condition) if condition.reads(&mut |place| place == hop.edge.place) => {}
                Move::Filter(_) | Move::Labels(..) if tried(self.check(next, row))? == Some(false) => {
                    return Ok(true);
                }
                Move::Filter(_) | Move::Labels(..) => {}
                _ => break,
            }
        }
        Ok(false)
    }

    /// Fails as the conditions would that the guards replace.
    #[cold]
    fn check_guards(&self, hop: &Hop<'q>, edges: &[u32], row: &mut Row) -> Result<()> {
        for guard in hop.guards.iter().filter(|guard| guard.replaces.is_some()) {
            if guard.entity == Entity::Node {
                self.guarded(guard, bound_id(&row[hop.from]), row)?;
            }
            for &edge in edges {
                let ends = self.cx.ends(edge)?;
                let ids = if guard.entity == Entity::Node { &[ends.from, ends.to][..] } else { &[edge] };
                ids.iter().try_for_each(|&id| self.guarded(guard, id, row).map(drop))?;
            }
        }
        Ok(())
    }

    /// `edges` lead away from where the hop began.
    pub(super) fn bind_edges(&self, hop: &Hop, edges: &[u32], row: &mut Row) -> Result<()> {
        self.spend(60 + 10 * edges.len())?;
        let mut edges: Vec<Value> = edges.iter().copied().map(Value::Edge).collect();
        if hop.from != hop.edge.left {
            edges.reverse();
        }
        Value::list(edges).map(|list| row[hop.edge.place] = list)
    }

    /// Along a list of edges that an earlier clause has bound.
    #[inline(never)]
    pub(super) fn follow(&self, hop: &Hop, row: &mut Row, sink: Sink) -> Flow {
        let (list, length) = (row[hop.edge.place].clone(), hop.length());
        let Some(edges) = items(&list)?.filter(|edges| (length.min..=length.max).contains(&edges.len()))
        else {
            return Ok(());
        };
        let (mut node, mut trail) = (bound_id(&row[hop.from]), Trail::default());
        for at in 0..edges.len() {
            let edge = match &edges[if hop.from == hop.edge.left { at } else { edges.len() - 1 - at }] {
                Value::Edge(edge) => *edge,
                Value::Null => return Ok(()),
                other => return Err(Error::mismatch("Edge", other).into()),
            };
            match self.crossings(hop, edge, row)?.into_iter().flatten().find(|&(from, _)| from == node) {
                Some((_, to)) if trail.push(edge) => node = to,
                _ => return Ok(()),
            }
        }
        if arrives(hop, node, row) { sink(row) } else { Ok(()) }
    }

    /// For a path of which nothing else is read.
    pub(super) fn bind_length(&self, path: &Path, row: &mut Row) -> Result<()> {
        let length = |&place: &usize| match &row[place] {
            Value::Int(length) => *length,
            Value::List(edges) => edges.len() as i64,
            _ => 1,
        };
        row[path.place] = Value::Int(path.parts.iter().skip(1).step_by(2).map(length).sum());
        self.spend(5 * path.parts.len())
    }

    #[inline(never)]
    pub(super) fn bind_path(&self, path: &Path, row: &mut Row) -> Result<()> {
        let mut ids = vec![bound_id(&row[path.parts[0]])];
        for hop in path.parts[1..].chunks(2) {
            let Value::List(edges) = &row[hop[0]] else {
                ids.extend(hop.iter().map(|&place| bound_id(&row[place])));
                continue;
            };
            for edge in edges.iter().map(bound_id) {
                let ends = self.cx.ends(edge)?;
                ids.extend([edge, if ids.last() == Some(&ends.from) { ends.to } else { ends.from }]);
            }
        }
        self.spend(60 + 25 * ids.len())?;
        row[path.place] = Value::Path(ids.into());
        Ok(())
    }
}

/// Choice: from so many edges on it pays to ask whether a path is of use.
const LONG: usize = 16;

/// Edges without repeats.
#[derive(Default)]
struct Trail {
    edges: Vec<u32>,
    /// Those behind the first [`Trail::SEARCHED`].
    far: BTreeSet<u32>,
}

impl Trail {
    const SEARCHED: usize = 32;

    /// `false`: it has that edge.
    fn push(&mut self, edge: u32) -> bool {
        let near = &self.edges[..self.edges.len().min(Trail::SEARCHED)];
        let is_new = !near.contains(&edge) && (near.len() < Trail::SEARCHED || self.far.insert(edge));
        self.edges.extend(is_new.then_some(edge));
        is_new
    }
    fn pop(&mut self) {
        if let Some(edge) = self.edges.pop().filter(|_| !self.far.is_empty()) {
            self.far.remove(&edge);
        }
    }
}
