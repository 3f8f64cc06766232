//! Where a MATCH begins, and in which order it goes on. A plan is made for each run, from the real counts and parameters.
//!
//! The planner always takes the cheapest next move. If the whole plan is dear, it tries each other beginning too. A condition stands
//! where its last variable is bound.

mod hops;
pub mod moves;
mod scans;

use crate::Result;
use crate::check::program::{Comparison, Expr, Matching, Name, Op, Operator, Place, Program};
use moves::{Move, Seek, sides};
use smallvec::{SmallVec, smallvec};
use storage::value::property_graph::Entity;

/// What the planner asks of the graph and of the first row.
pub trait Facts<'q> {
    fn count(&self, entity: Entity, label: Option<Name>) -> u64;
    fn has_index(&self, entity: Entity, label: Name, key: Name) -> bool;
    /// How many entities it finds. `None`: not known.
    fn found(&mut self, entity: Entity, seek: &Seek<'q>) -> Result<Option<u64>>;
    fn spend(&self, ns: usize) -> Result<()>;
}

pub fn plan<'q>(
    matching: &'q Matching,
    program: &'q Program,
    facts: &mut dyn Facts<'q>,
) -> Result<Vec<Move<'q>>> {
    let (mut best, mut least_ns) = Planner::new(matching, program, facts).finish(None)?;
    let parts = matching.nodes.len() + matching.edges.len();
    if least_ns > DEAR_NS && (2..=TRIED_PARTS_MAX).contains(&parts) {
        for first in matching.places.clone() {
            let (moves, cost_ns) = Planner::new(matching, program, facts).finish(Some(first))?;
            if cost_ns < 0.9 * least_ns {
                (best, least_ns) = (moves, cost_ns);
            }
        }
    }
    Ok(best)
}

struct Planner<'a, 'q> {
    matching: &'q Matching,
    program: &'q Program,
    facts: &'a mut dyn Facts<'q>,
    /// For each place of the matching.
    is_bound: SmallVec<[bool; 16]>,
    /// For each of its edges.
    is_crossed: SmallVec<[bool; 16]>,
    /// Those that have no move yet.
    conditions: SmallVec<[&'q Expr; 8]>,
    moves: Vec<Move<'q>>,
    rows: f64,
    cost_ns: f64,
}

/// A possible next move. The figures are for one row that comes in.
struct Choice<'q> {
    next: Move<'q>,
    cost_ns: f64,
    /// Before and after the conditions that it makes possible.
    tried: f64,
    kept: f64,
}

impl Choice<'_> {
    fn score(&self) -> f64 {
        self.cost_ns + self.kept * 4.0 * MISS_NS
    }
}

impl<'a, 'q> Planner<'a, 'q> {
    fn new(matching: &'q Matching, program: &'q Program, facts: &'a mut dyn Facts<'q>) -> Self {
        Planner {
            matching,
            program,
            facts,
            is_bound: smallvec![false; matching.places.len()],
            is_crossed: smallvec![false; matching.edges.len()],
            conditions: matching.conditions.iter().collect(),
            moves: Vec::with_capacity(8),
            rows: 1.0,
            cost_ns: 0.0,
        }
    }

    /// The moves, and what they cost.
    fn finish(mut self, first: Option<Place>) -> Result<(Vec<Move<'q>>, f64)> {
        for node in self.matching.nodes.iter().filter(|node| node.place < self.matching.places.start) {
            self.moves.push(Move::Bound(Entity::Node, node.place));
            self.check_labels(node.place);
        }
        for edge in self.matching.edges.iter().filter(|edge| edge.place < self.matching.places.start) {
            self.moves.extend(edge.length.is_none().then_some(Move::Bound(Entity::Edge, edge.place)));
        }
        self.settle();
        if let Some(choice) = first.map(|place| self.scan(place)).transpose()?.flatten() {
            self.make(choice);
        }
        while let Some(choice) = self.cheapest()? {
            self.make(choice);
        }
        self.moves.extend(self.conditions.into_iter().map(Move::Filter));
        Ok((self.moves, self.cost_ns))
    }

    fn cheapest(&mut self) -> Result<Option<Choice<'q>>> {
        let matching = self.matching;
        let parts = matching.nodes.len() + matching.edges.len();
        self.facts.spend(parts * (50 + 5 * parts + 30 * self.conditions.len()))?;
        let open =
            || matching.edges.iter().zip(&self.is_crossed).filter(|(_, is)| !**is).map(|(edge, _)| edge);
        let hops = open().filter(|edge| edge.shortest.is_none()).filter_map(|edge| self.hop(edge));
        let mut best = hops.min_by(|a, b| a.score().total_cmp(&b.score()));
        let (has_hop, shortest) = (best.is_some(), open().next());
        for place in matching.places.clone() {
            // Beside a hop, a scan would multiply the rows.
            if let Some(scan) = self.scan(place)?.filter(|scan| !has_hop || scan.kept <= 1.0)
                && best.as_ref().is_none_or(|best| scan.score() < best.score())
            {
                best = Some(scan);
            }
        }
        // A shortest path comes last: it needs both ends, and all that its guards read.
        Ok(best.or_else(|| self.hop(shortest?)))
    }

    fn make(&mut self, choice: Choice<'q>) {
        let (places, knows_labels) = match &choice.next {
            Move::Scan(scan) => {
                ([scan.place; 3], scan.seeks.is_empty() && self.labels(scan.place).len() == 1)
            }
            Move::Hop(hop) => {
                let at = self.matching.edges.iter().position(|edge| edge.place == hop.edge.place);
                self.is_crossed[at.expect("the edge is of this matching")] = true;
                let binder = self.bound_at(hop.from);
                if let Some(Move::Hop(earlier)) = self.moves.get_mut(binder) {
                    earlier.ahead.links = sides(hop.direction);
                }
                ([hop.edge.place, hop.from, hop.to], false)
            }
            _ => unreachable!("only scans and hops are chosen"),
        };
        // A scan reads records in the order in which they lie.
        let read_ns = if matches!(choice.next, Move::Scan(_)) { NEAR_NS } else { MISS_NS };
        self.moves.push(choice.next);
        for place in places {
            if self.bind(place) && !knows_labels {
                self.check_labels(place);
            }
        }
        self.cost_ns += self.rows * (choice.cost_ns + choice.tried * read_ns * self.settle() as f64);
        self.rows = (self.rows * choice.kept).min(1e30);
    }

    /// Adds the paths and the conditions whose variables are bound. Gives the number of those conditions.
    fn settle(&mut self) -> usize {
        let count = self.conditions.len();
        self.add_filters();
        for path in &self.matching.paths {
            let mut edges = self.matching.edges.iter().zip(&self.is_crossed);
            if path.parts.iter().all(|&place| self.is_bound(place))
                && edges.all(|(edge, &is_crossed)| is_crossed || !path.parts.contains(&edge.place))
                && self.bind(path.place)
            {
                self.moves.push(Move::Path(path));
                self.add_filters();
            }
        }
        count - self.conditions.len()
    }

    fn add_filters(&mut self) {
        for condition in std::mem::take(&mut self.conditions) {
            match self.is_known(condition, &[]) {
                true => self.moves.push(Move::Filter(condition)),
                false => self.conditions.push(condition),
            }
        }
    }

    fn check_labels(&mut self, place: Place) {
        let labels = self.labels(place);
        self.moves.extend((!labels.is_empty()).then_some(Move::Labels(place, labels)));
    }

    /// Of a node.
    fn labels(&self, place: Place) -> &'q [Name] {
        self.matching.nodes.iter().find(|node| node.place == place).map_or(&[], |node| &node.labels)
    }
    fn is_bound(&self, place: Place) -> bool {
        self.is_bound.get(place.wrapping_sub(self.matching.places.start)) != Some(&false)
    }
    /// Whether it was not bound.
    fn bind(&mut self, place: Place) -> bool {
        let is_bound = self.is_bound.get_mut(place.wrapping_sub(self.matching.places.start));
        is_bound.is_some_and(|is_bound| !std::mem::replace(is_bound, true))
    }
    /// Whether it can be computed once these places are bound too. A random value is drawn for whole matches only.
    fn is_known(&self, expr: &Expr, new: &[Place]) -> bool {
        !expr.is_random && !expr.reads(&mut |place| !self.is_bound(place) && !new.contains(&place))
    }

    /// A guess at the share of rows that pass the conditions which these places make possible.
    fn share(&self, new: &[Place]) -> f64 {
        let shares = self.conditions.iter().filter(|condition| self.is_known(condition, new));
        let share = |condition: &&Expr| match condition.op {
            Op::Operator(Operator::Compare(Comparison::Equal)) => 0.05,
            Op::Membership(_) => 0.2,
            _ => 0.5,
        };
        shares.map(share).product()
    }

    /// Nodes that have the rarest label of this one. At least 1.
    fn nodes_like(&self, place: Place) -> f64 {
        let counts = self.labels(place).iter().map(|&label| self.facts.count(Entity::Node, Some(label)));
        counts.min().unwrap_or_else(|| self.facts.count(Entity::Node, None)).max(1) as f64
    }
    /// Entities with one of the labels, or all.
    fn members(&self, entity: Entity, labels: &[Name]) -> f64 {
        let counts = labels.iter().map(|&label| self.facts.count(entity, Some(label)));
        counts.reduce(|a, b| a + b).unwrap_or_else(|| self.facts.count(entity, None)) as f64
    }
}

/// To read what lies beside the last thing read, and what lies anywhere.
const NEAR_NS: f64 = 20.0;
const MISS_NS: f64 = 150.0;
/// Choice: far more than it costs to try the other beginnings.
const DEAR_NS: f64 = 200_000.0;
const TRIED_PARTS_MAX: usize = 24;
