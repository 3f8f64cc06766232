//! How to cross one relationship of a pattern.

use super::moves::{Ahead, Guard, Hop, Method, Move, reversed};
use super::{Choice, MISS_NS, NEAR_NS, Planner};
use crate::check::program::{EdgePart, Expr, Loop, Op, Place};
use storage::value::property_graph::Entity;

impl<'q> Planner<'_, 'q> {
    /// `None`: there is nothing yet to begin from.
    pub(super) fn hop(&self, edge: &'q EdgePart) -> Option<Choice<'q>> {
        // Between two bound nodes it begins at the one that was bound first, whose edges stay in the cache.
        let (from, to, direction) = match self.bound_at(edge.left) <= self.bound_at(edge.right) {
            true => (edge.left, edge.right, edge.direction),
            false => (edge.right, edge.left, reversed(edge.direction)),
        };
        let (method, is_into) = (self.method(edge, from)?, self.is_bound(to) || from == to);
        let crossed = self.matching.edges.iter().zip(&self.is_crossed).filter(|(_, is_crossed)| **is_crossed);
        let taken =
            crossed.filter(|(other, _)| may_share(edge, other)).map(|(other, _)| other.place).collect();
        let guards = self.conditions.iter().filter_map(|condition| self.guard(edge, condition)).collect();

        let ways = if direction.is_some() { 1.0 } else { 2.0 };
        let degree = ways * self.members(Entity::Edge, &edge.labels) / self.nodes_like(from);
        let paths = edge.length.map_or(degree, |length| (degree + 1.0).powi(length.max.min(6) as i32));
        let (tried, cost_ns) = match method {
            Method::Ends { .. } | Method::Follow => (1.0, NEAR_NS),
            Method::Shortest => (1.0, MISS_NS),
            Method::Expand if is_into => ((paths / self.nodes_like(to)).min(1.0), NEAR_NS),
            _ if is_into => (paths / self.nodes_like(to), MISS_NS + paths * NEAR_NS),
            _ => (paths, MISS_NS + paths * NEAR_NS),
        };
        let kept = tried * self.share(&[edge.place, from, to]);
        let is_opened = |place: Place| !is_into && self.program.variables[place].is_opened;
        let ahead = Ahead { edge: is_opened(edge.place), node: is_opened(to), links: &[] };
        let next = Move::Hop(Hop { method, edge, from, to, direction, is_into, taken, guards, ahead });
        Some(Choice { next, cost_ns, tried, kept })
    }

    /// The number of the move that binds a node.
    pub(super) fn bound_at(&self, place: Place) -> usize {
        let binds = |next: &Move| match next {
            Move::Bound(_, bound) => *bound == place,
            Move::Scan(scan) => scan.place == place,
            Move::Hop(hop) => hop.from == place || hop.to == place,
            _ => false,
        };
        self.moves.iter().position(binds).unwrap_or(usize::MAX)
    }

    fn method(&self, edge: &EdgePart, from: Place) -> Option<Method> {
        let is_from_bound = self.is_bound(from);
        Some(match edge.length {
            None if self.is_bound(edge.place) => Method::Ends { is_from_bound },
            _ if !is_from_bound => return None,
            None => Method::Expand,
            _ if self.is_bound(edge.place) => Method::Follow,
            _ if edge.shortest.is_some() => Method::Shortest,
            Some(length) => {
                let needs_edges = self.program.variables[edge.place].last_read > 0
                    || self.matching.edges.iter().filter(|other| may_share(edge, other)).count() > 1;
                match self.matching.may_skip_repeats && !needs_edges && length.min <= 1 {
                    true => Method::Reach,
                    false => Method::Paths { needs_edges },
                }
            }
        })
    }

    /// `all` or `none` over the edges or the nodes of a path. A shortest path is the shortest of those that pass its guards.
    fn guard(&self, edge: &EdgePart, condition: &'q Expr) -> Option<Guard<'q>> {
        let (&Op::Loop(kind @ (Loop::All | Loop::None), item), [list, condition]) =
            (&condition.op, &condition.args[..])
        else {
            return None;
        };
        let is_its_path = |place| {
            self.matching
                .paths
                .iter()
                .any(|path| Some(path.place) == place && path.parts.contains(&edge.place))
        };
        let edges = list.argument_of("relationships");
        let entity = match () {
            () if list.variable().or(edges) == Some(edge.place) || is_its_path(edges) => Entity::Edge,
            () if is_its_path(list.argument_of("nodes")) => Entity::Node,
            () => return None,
        };
        let is_wanted = edge.shortest.is_some() || (edge.length.is_some() && self.program.has_rewrites);
        (is_wanted && self.is_known(condition, &[])).then_some(Guard {
            entity,
            item,
            condition,
            must_be: kind == Loop::All,
        })
    }
}

/// Whether one edge could fit both.
fn may_share(a: &EdgePart, b: &EdgePart) -> bool {
    a.labels.is_empty()
        || b.labels.is_empty()
        || a.labels.iter().any(|label| b.labels.binary_search(label).is_ok())
}
