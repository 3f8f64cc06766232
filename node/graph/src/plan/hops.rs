//! How to cross one relationship of a pattern.

use super::moves::{Ahead, Guard, Hop, Method, Move, Needs, reversed};
use super::{Choice, MISS_NS, NEAR_NS, Planner, ROWS_MAX};
use crate::Result;
use crate::check::program::{EdgePart, Expr, Loop, Op, Path, Place};
use smallvec::SmallVec;
use storage::value::property_graph::{Direction, Entity};

impl<'q> Planner<'_, 'q> {
    /// Between two bound nodes the one that was bound first, whose edges stay in the cache.
    pub(super) fn near_end(&self, edge: &EdgePart) -> Place {
        if self.bound_at(edge.left) <= self.bound_at(edge.right) { edge.left } else { edge.right }
    }

    /// `None`: there is nothing yet to begin from.
    pub(super) fn hop(&self, edge: &'q EdgePart, from: Place) -> Result<Option<Choice<'q>>> {
        if !self.is_bound(from) && (edge.length.is_some() || !self.is_bound(edge.place)) {
            return Ok(None);
        }
        let (to, direction) = match from == edge.left {
            true => (edge.right, edge.direction),
            false => (edge.left, reversed(edge.direction)),
        };
        let is_into = self.is_bound(to) || from == to;
        let crossed = self.matching.edges.iter().zip(&self.is_crossed).filter(|(_, is_crossed)| **is_crossed);
        let taken =
            crossed.filter(|(other, _)| may_share(edge, other)).map(|(other, _)| other.place).collect();
        let guards: Vec<_> =
            self.conditions.iter().filter_map(|condition| self.guard(edge, condition)).collect();
        let is_rival = |other: &&EdgePart| other.place != edge.place && may_share(edge, other);
        let (needs, needs_all_paths) =
            match self.open_edges().filter(is_rival).take(2).collect::<SmallVec<[_; 2]>>()[..] {
                _ if edge.length.is_none() => (Needs::Whole, true),
                [] => self.needs_of_edges(edge, &guards),
                [next] if direction.is_some() && leaves(next, to) == direction => {
                    (Needs::Whole, self.needs_of_edges(edge, &guards).0 != Needs::Nothing)
                }
                _ => (Needs::Whole, true),
            };
        let method = self.method(edge, from, needs_all_paths);
        let is_opened = |place: Place| !is_into && self.program.variables[place].is_opened;
        let ahead = Ahead { edge: is_opened(edge.place), node: is_opened(to), links: &[] };
        let found_max = u64::MAX;
        let hop = Hop { method, edge, from, to, direction, is_into, taken, guards, ahead, needs, found_max };

        let mean = self.mean_degree(&hop);
        let degree = match (hop.walks(), &self.sample) {
            (false, _) => None,
            (_, Some(sample)) => self.facts.degree(&hop, Some(sample))?.map(|own| sample.hedged(own, mean)),
            (_, None) if self.is_given(from) => self.facts.degree(&hop, None)?,
            _ => None,
        };
        // Where there are any edges there are mostly more than the mean. Far from the start the mean decides.
        let depth = hop.length().max.clamp(1, 3 * NEAR_DEPTH);
        let (near, far) = (depth.min(NEAR_DEPTH) as i32, depth.saturating_sub(NEAR_DEPTH) as i32);
        let further = ((mean + 1.0).powi(near - 1) * mean.max(1.0).powi(far)).min(ROWS_MAX);
        let (cost_ns, tried) = self.walk(&hop, degree.unwrap_or(mean) * further);
        let kept = tried * self.share(&[edge.place, from, to]);
        Ok(Some(Choice { next: Move::Hop(hop), cost_ns, tried, kept }))
    }

    pub(super) fn mean_degree(&self, hop: &Hop) -> f64 {
        self.links(hop) / self.nodes_like(hop.from)
    }
    fn links(&self, hop: &Hop) -> f64 {
        self.members(Entity::Edge, &hop.edge.labels) * if hop.direction.is_some() { 1.0 } else { 2.0 }
    }

    /// What a hop costs and how many rows it gives, if so many paths leave its node.
    pub(super) fn walk(&self, hop: &Hop, paths: f64) -> (f64, f64) {
        // Estimates of long paths around cycles differ by many powers of ten, by chance. If all count as equally dear, the plan
        // wins that brings the fewest rows to them.
        let links = self.links(hop);
        let endless = PATHS_FOR_AN_EDGE_MAX * (links + 100.0);
        let is_endless = hop.length().max > NEAR_DEPTH && paths >= endless;
        let paths = if is_endless { endless } else { paths };
        let arrivals = paths / self.nodes_like(hop.to);
        let (steps, rows) = match (hop.method, hop.is_into) {
            (Method::Ends { .. } | Method::Follow, _) => return (NEAR_NS, 1.0),
            (Method::Shortest, _) => return (MISS_NS, 1.0),
            (Method::Expand, true) => return (3.0 * NEAR_NS, arrivals.min(1.0)),
            (Method::Expand, false) => (paths, paths),
            // Two searches meet half way.
            (Method::Reach, true) => (20.0 + 4.0 * paths.min(links).powf(0.75), arrivals.min(1.0)),
            (Method::Reach, false) => (paths.min(links), paths.min(self.members(Entity::Node, &[]))),
            // It may walk them all for each end, but is cheaper than a walk without an end if there are one or two.
            (Method::Paths, true) if is_endless => (0.7 * paths, arrivals),
            // Paths that cannot arrive are left early.
            (Method::Paths, true) => (2.0 * paths.min(2.0 * links + 10.0 * arrivals), arrivals),
            (Method::Paths, false) => (2.0 * paths, paths),
        };
        (MISS_NS + steps * NEAR_NS, rows + f64::from(hop.length().min == 0 && !hop.is_into))
    }

    /// The number of the move that binds a node.
    pub(super) fn bound_at(&self, place: Place) -> usize {
        self.moves.iter().position(|next| next.binds(place)).unwrap_or(usize::MAX)
    }

    fn method(&self, edge: &EdgePart, from: Place, needs_all_paths: bool) -> Method {
        match edge.length {
            None if self.is_bound(edge.place) => Method::Ends { is_from_bound: self.is_bound(from) },
            None => Method::Expand,
            _ if self.is_bound(edge.place) => Method::Follow,
            _ if edge.shortest.is_some() => Method::Shortest,
            Some(length) if self.matching.may_skip_repeats && !needs_all_paths && length.min <= 1 => {
                Method::Reach
            }
            Some(_) => Method::Paths,
        }
    }

    /// What the query reads of them, and whether that is more than the least length.
    fn needs_of_edges(&self, edge: &EdgePart, guards: &[Guard]) -> (Needs, bool) {
        let paths = self.matching.paths.iter().filter(|path| path.parts.contains(&edge.place));
        let (mut needs, mut needs_all_paths) = (Needs::Nothing, false);
        for (place, spared) in paths.clone().map(|path| (path.place, 0)).chain([(edge.place, paths.count())])
        {
            let least = self.matching.least_lengths.iter().filter(|least| **least == place).count();
            needs = needs.max(self.needs(place, spared, guards));
            needs_all_paths |= self.needs(place, spared + least, guards) != Needs::Nothing;
        }
        (needs, needs_all_paths || needs == Needs::Whole)
    }

    pub(super) fn needs_of_path(&self, path: &Path) -> Needs {
        let guards = self.moves.iter().find_map(|next| match next {
            Move::Hop(hop) if path.parts.get(1) == Some(&hop.edge.place) => Some(&hop.guards[..]),
            _ => None,
        });
        self.needs(path.place, 0, guards.unwrap_or_default())
    }

    /// Beside the reads of so many paths, and those of the conditions that the guards replace.
    fn needs(&self, place: Place, paths: usize, guards: &[Guard]) -> Needs {
        let replaced = guards.iter().filter_map(|guard| guard.replaces);
        let spared = paths + replaced.filter(|whole| whole.args[0].reads(&mut |read| read == place)).count();
        let variable = &self.program.variables[place];
        match variable.reads - spared {
            _ if !self.program.has_rewrites => Needs::Whole,
            0 => Needs::Nothing,
            reads if reads == variable.length_reads => Needs::Length,
            _ => Needs::Whole,
        }
    }

    /// `all` or `none` over the edges or the nodes of a path. A shortest path is the shortest of those that pass its guards.
    fn guard(&self, edge: &EdgePart, whole: &'q Expr) -> Option<Guard<'q>> {
        let (&Op::Loop(kind @ (Loop::All | Loop::None), item), [list, condition]) =
            (&whole.op, &whole.args[..])
        else {
            return None;
        };
        let its_path = |place| {
            let mut paths = self.matching.paths.iter();
            paths.find(|path| Some(path.place) == place && path.parts.contains(&edge.place))
        };
        let edges = list.argument_of("relationships");
        let (entity, path) = match its_path(edges) {
            _ if list.variable().or(edges) == Some(edge.place) => (Entity::Edge, None),
            Some(path) => (Entity::Edge, Some(path)),
            None => (Entity::Node, Some(its_path(list.argument_of("nodes"))?)),
        };
        let is_walked = edge.length.is_some() && edge.shortest.is_none() && self.program.has_rewrites;
        let covers_all =
            is_walked && !self.is_bound(edge.place) && path.is_none_or(|path| path.parts.len() == 3);
        ((is_walked || edge.shortest.is_some()) && self.is_known(condition, &[])).then_some(Guard {
            entity,
            item,
            condition,
            must_be: kind == Loop::All,
            replaces: covers_all.then_some(whole),
        })
    }
}

/// Edges of a path.
const NEAR_DEPTH: usize = 8;
/// Choice: without cycles a node seldom has more paths than the graph has edges.
const PATHS_FOR_AN_EDGE_MAX: f64 = 1000.0;

/// The direction of a single edge, seen from one of its ends. `None`: it has none, or is not such an edge.
fn leaves(edge: &EdgePart, node: Place) -> Option<Direction> {
    match edge.length {
        None if edge.left == node => edge.direction,
        None if edge.right == node => reversed(edge.direction),
        _ => None,
    }
}

/// Whether one edge could fit both, though it must not.
fn may_share(a: &EdgePart, b: &EdgePart) -> bool {
    let has_common_type = || a.labels.iter().any(|label| b.labels.binary_search(label).is_ok());
    a.clause == b.clause && (a.labels.is_empty() || b.labels.is_empty() || has_common_type())
}
