//! Crosses one edge. In a pattern without direction a loop is one match.

use super::matching::bound_id;
use super::{Flow, Halt, Reader, Row, Sink, ended};
use crate::plan::moves::{Ahead, Guard, Hop, Method, sides};
use crate::value::Value;
use crate::{Error, Result};
use storage::value::property_graph::{Direction, Ends, Entity, Link};

impl<'q> Reader<'_, 'q> {
    #[inline(never)]
    pub(super) fn expand(&self, hop: &Hop<'q>, row: &mut Row, sink: Sink) -> Flow {
        let (from, to) = (bound_id(&row[hop.from]), hop.is_into.then(|| bound_id(&row[hop.to])));
        self.links(hop, from, hop.direction, to, |link| {
            if self.is_taken(hop, link.edge, row)? {
                return Ok(());
            }
            row[hop.edge.place].set_entity(Entity::Edge, link.edge);
            row[hop.to].set_entity(Entity::Node, link.other);
            sink(row)
        })
    }

    /// Whether the node at which the hop begins has more edges, of any type, than its plan expects.
    #[inline]
    pub(super) fn may_be_hub(&self, hop: &Hop, row: &Row) -> bool {
        let degree = |&side| self.cx.graph.degree(bound_id(&row[hop.from]), side, None) as u64;
        hop.found_max < u64::MAX && sides(hop.direction).iter().map(degree).sum::<u64>() > hop.found_max
    }

    /// Counts the edges that have one of the hop's types.
    pub(super) fn degree(&self, hop: &Hop, node: u32, direction: Option<Direction>) -> Result<u64> {
        let mut degree = 0;
        ended(self.each_label(&hop.edge.labels, |label| {
            degree += sides(direction)
                .iter()
                .map(|&side| self.cx.graph.degree(node, side, label) as u64)
                .sum::<u64>();
            Ok(())
        }))?;
        Ok(degree)
    }

    pub(super) fn nth_link(&self, hop: &Hop, node: u32, mut nth: u64) -> Result<Option<Link>> {
        let mut found = None;
        ended(self.each_label(&hop.edge.labels, |label| {
            for &side in sides(hop.direction) {
                let mut links = self.cx.graph.links(node, side, label);
                let Some(rest) = nth.checked_sub(links.size_hint().0 as u64) else {
                    found = links.nth(nth as usize);
                    return Err(Halt::Enough);
                };
                nth = rest;
            }
            Ok(())
        }))?;
        Ok(found)
    }

    /// The edges of a node that have one of the hop's types.
    #[inline]
    fn links(
        &self,
        hop: &Hop,
        node: u32,
        direction: Option<Direction>,
        to: Option<u32>,
        mut each: impl FnMut(Link) -> Flow,
    ) -> Flow {
        self.each_label(&hop.edge.labels, |label| {
            for (at, &side) in sides(direction).iter().enumerate() {
                let mut links = match to {
                    Some(to) => self.cx.graph.links_to(node, side, label, to),
                    None => self.cx.graph.links(node, side, label),
                };
                if hop.ahead.edge || hop.ahead.node || !hop.ahead.links.is_empty() {
                    links.clone().take(AHEAD_LINKS).for_each(|link| self.prefetch(hop.ahead, link));
                }
                for link in &mut links {
                    self.spend(LINK_NS)?;
                    if at == 0 || link.other != node {
                        each(link)?;
                    }
                }
            }
            Ok(())
        })
    }

    fn prefetch(&self, ahead: Ahead, link: Link) {
        if ahead.edge {
            self.cx.graph.prefetch_record(Entity::Edge, link.edge);
        }
        if ahead.node {
            self.cx.graph.prefetch_record(Entity::Node, link.other);
        }
        ahead.links.iter().for_each(|&side| self.cx.graph.prefetch_links(link.other, side));
    }

    /// Appends the edges by which a path of this hop may leave a node.
    pub(super) fn ways(
        &self,
        hop: &Hop<'q>,
        node: u32,
        direction: Option<Direction>,
        row: &mut Row,
        ways: &mut Vec<Link>,
    ) -> Flow {
        self.ways_to(hop, node, direction, None, row, ways)
    }

    /// With `to`, only those that lead there.
    #[inline]
    pub(super) fn ways_to(
        &self,
        hop: &Hop<'q>,
        node: u32,
        direction: Option<Direction>,
        to: Option<u32>,
        row: &mut Row,
        ways: &mut Vec<Link>,
    ) -> Flow {
        self.links(hop, node, direction, to, |link| {
            if !self.is_taken(hop, link.edge, row)? && self.passes_guards(hop, link, row)? {
                ways.push(link);
            }
            Ok(())
        })
    }

    #[inline]
    fn passes_guards(&self, hop: &Hop<'q>, link: Link, row: &mut Row) -> Result<bool> {
        for guard in &hop.guards {
            if !self.passes(
                hop,
                guard,
                if guard.entity == Entity::Node { link.other } else { link.edge },
                row,
            )? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// For a node to which no edge of the path leads.
    pub(super) fn may_begin_at(&self, hop: &Hop<'q>, node: u32, row: &mut Row) -> Result<bool> {
        for guard in hop.guards.iter().filter(|guard| guard.entity == Entity::Node) {
            if !self.passes(hop, guard, node, row)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// An error counts only on a whole path that matches. So a search for paths goes on, and one for their ends does not.
    fn passes(&self, hop: &Hop, guard: &Guard<'q>, id: u32, row: &mut Row) -> Result<bool> {
        match self.guarded(guard, id, row) {
            Err(Error::Refused(_)) => {
                self.execution.guard_errors.update(|count| count + u64::from(guard.replaces.is_some()));
                Ok(hop.method != Method::Reach)
            }
            other => other,
        }
    }

    pub(super) fn guarded(&self, guard: &Guard<'q>, id: u32, row: &mut Row) -> Result<bool> {
        row[guard.item] = Value::entity(guard.entity, id);
        Ok(self.test(guard.condition, row)? == Some(guard.must_be))
    }

    #[inline]
    fn is_taken(&self, hop: &Hop, edge: u32, row: &Row) -> Result<bool> {
        let is_it = |value: &Value| matches!(value, Value::Edge(id) if *id == edge);
        for &place in &hop.taken {
            let is_taken = match &row[place] {
                Value::List(edges) => self.spend(edges.len()).map(|()| edges.iter().any(is_it))?,
                single => is_it(single),
            };
            if is_taken {
                return Ok(true);
            }
        }
        Ok(false)
    }

    #[inline(never)]
    pub(super) fn ends(&self, hop: &Hop, is_from_bound: bool, row: &mut Row, sink: Sink) -> Flow {
        for (from, to) in self.crossings(hop, bound_id(&row[hop.edge.place]), row)?.into_iter().flatten() {
            if !is_from_bound || bound_id(&row[hop.from]) == from {
                row[hop.from].set_entity(Entity::Node, from);
                if arrives(hop, to, row) {
                    sink(row)?;
                }
            }
        }
        Ok(())
    }

    /// The ways in which the hop can cross this edge: from which node to which.
    pub(super) fn crossings(&self, hop: &Hop, edge: u32, row: &Row) -> Result<[Option<(u32, u32)>; 2]> {
        let labels = &hop.edge.labels;
        self.spend(2 * LINK_NS + labels.len())?;
        let has_type =
            |ends: &Ends| labels.is_empty() || labels.iter().any(|&label| self.id(label) == Some(ends.label));
        let Some(Ends { from, to, .. }) = self.cx.graph.ends(edge).filter(has_type) else {
            return Ok([None; 2]);
        };
        Ok(match hop.direction {
            _ if self.is_taken(hop, edge, row)? => [None; 2],
            Some(Direction::Out) => [Some((from, to)), None],
            Some(Direction::In) => [Some((to, from)), None],
            None => [Some((from, to)), (from != to).then_some((to, from))],
        })
    }
}

/// Binds the end of the hop to this node, or says whether it is bound to it.
#[inline]
pub(super) fn arrives(hop: &Hop, node: u32, row: &mut Row) -> bool {
    if hop.is_into {
        return bound_id(&row[hop.to]) == node;
    }
    row[hop.to].set_entity(Entity::Node, node);
    true
}

const LINK_NS: usize = 20;
const AHEAD_LINKS: usize = 32;
