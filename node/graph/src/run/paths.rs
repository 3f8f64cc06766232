//! Relationships of variable length, and paths as values. A path may pass a node twice, but no edge.

use super::hops::arrives;
use super::lists::items;
use super::matching::bound_id;
use super::{Flow, Reader, Row, Sink};
use crate::check::program::Path;
use crate::plan::moves::Hop;
use crate::value::Value;
use crate::{Error, Result};
use std::collections::BTreeSet;

impl<'q> Reader<'_, 'q> {
    /// Depth first, with a stack of its own.
    #[inline(never)]
    pub(super) fn paths(&self, hop: &Hop<'q>, needs_edges: bool, row: &mut Row, sink: Sink) -> Flow {
        let (length, mut node) = (hop.length(), bound_id(&row[hop.from]));
        // `starts` says where the untried ways of each node of the trail begin.
        let (mut trail, mut ways, mut starts) = (Trail::default(), Vec::new(), Vec::new());
        let mut held = self.cx.work.held();
        loop {
            if trail.edges.len() >= length.min && arrives(hop, node, row) {
                if needs_edges {
                    self.bind_edges(hop, &trail.edges, row)?;
                }
                sink(row)?;
            }
            let start = ways.len();
            starts.push(start);
            if trail.edges.len() < length.max {
                self.ways(hop, node, hop.direction, row, &mut ways)?;
                ways[start..].reverse();
                held.set(size_of_val(&ways[..]) + 2 * size_of::<Value>() * starts.len())?;
            }
            node = loop {
                let Some(way) = ways.pop() else { return Ok(()) };
                while starts.pop_if(|start| *start > ways.len()).is_some() {
                    trail.pop();
                }
                self.spend(20)?;
                if trail.push(way.edge) {
                    break way.other;
                }
            };
        }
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
