//! Where a MATCH begins, and in which order it goes on. A plan is made for each run, from the real counts and parameters.
//!
//! The planner first takes the cheapest next move each time, by counts and means. If that plan may be dear and there is another way,
//! `search` tries the moves on samples of the graph. A condition stands where its last variable is bound.
//!
//! A plan cannot know each row. So a move says how much it may find, and a row that finds more gets a plan for its remaining moves.

mod hops;
pub mod moves;
mod scans;
mod search;
mod seeks;

use crate::Result;
use crate::check::program::{Comparison, EdgePart, Expr, Matching, Name, Op, Operator, Place, Program};
use moves::{Hop, Move, Needs, Scan, Seek, sides};
pub use search::{Sample, Trial};
use smallvec::{SmallVec, smallvec};
use std::rc::Rc;
use storage::value::property_graph::Entity;

/// What the planner asks of the graph. Without a sample it asks about the row for which the plan is made.
pub trait Facts<'q> {
    fn count(&self, entity: Entity, label: Option<Name>) -> u64;
    fn has_index(&self, entity: Entity, label: Name, key: Name) -> bool;
    /// Whether the table of its join has been made.
    fn has_table(&self, scan: &Scan) -> bool;
    /// How many entities share a typical value of an index.
    fn repeats(&self, entity: Entity, index: (Name, Name)) -> Result<u64>;
    /// How many entities it finds for a row. `None`: it cannot serve.
    fn found(&self, entity: Entity, seek: &Seek<'q>, sample: Option<&Sample>) -> Result<Option<f64>>;
    /// Of the node at which it begins. `None`: there is no node.
    fn degree(&self, hop: &Hop<'q>, sample: Option<&Sample>) -> Result<Option<f64>>;
    /// Of that row alone.
    fn sample(&self) -> Sample;
    /// Makes a scan or a hop and the checks behind it, for about so many of its results. `None`: it has none.
    fn trial(&self, moves: &[Move<'q>], sample: &Sample, draws: usize) -> Result<Option<Trial>>;
    fn spend(&self, ns: usize) -> Result<()>;
    fn spent_ns(&self) -> usize;
}

/// What a plan is made for.
#[derive(Clone, Copy, Default)]
pub struct Task<'a, 'q> {
    /// Moves that the row has passed. The plan begins with them.
    pub done: &'a [Move<'q>],
    pub is_detour: bool,
    /// The caller binds this entity itself. The plan begins with its scan.
    pub first: Option<Place>,
    /// Rows that have come so far. As many are expected to follow.
    pub uses: u64,
    /// No more rows are taken from it.
    pub limit: Option<usize>,
}

pub struct Planned<'q> {
    pub moves: Vec<Move<'q>>,
    /// For one row that comes in.
    pub cost_ns: f64,
    pub rows: f64,
    /// Its moves could have another order.
    pub has_rival: bool,
}

pub fn plan<'q>(
    matching: &'q Matching,
    program: &'q Program,
    facts: &dyn Facts<'q>,
    task: Task<'_, 'q>,
) -> Result<Planned<'q>> {
    let mut best = Planner::new(matching, program, facts, task, None)?;
    let first = best.moves.len();
    best.finish()?;
    let uses = task.uses.max(1) as f64;
    let share = task.limit.map_or(1.0, |limit| (limit as f64 / best.rows).min(1.0));
    let (worst_ns, has_rival) = (best.worst_ns * share, best.rival_ns.is_finite());
    if worst_ns > DEAR_NS && best.rival_ns < worst_ns / 2.0 {
        let start = Planner::new(matching, program, facts, task, Some(Rc::new(facts.sample())))?;
        best = search::cheapest(start, &best.moves[first..])?;
    }
    best.moves.extend(best.conditions.into_iter().map(Move::Filter));
    Ok(Planned { moves: best.moves, cost_ns: best.cost_ns / uses, rows: best.rows / uses, has_rival })
}

/// A plan that is under way.
#[derive(Clone)]
struct Planner<'a, 'q> {
    matching: &'q Matching,
    program: &'q Program,
    facts: &'a dyn Facts<'q>,
    /// For each place of the matching.
    is_bound: SmallVec<[bool; 16]>,
    /// The same for the row for which the plan is made.
    is_given: SmallVec<[bool; 16]>,
    /// For each of its edges.
    is_crossed: SmallVec<[bool; 16]>,
    /// Those that have no move yet.
    conditions: SmallVec<[&'q Expr; 8]>,
    moves: Vec<Move<'q>>,
    /// Of the rows behind the moves.
    sample: Option<Rc<Sample>>,
    rows: f64,
    cost_ns: f64,
    /// The same if no condition drops a row.
    worst_rows: f64,
    worst_ns: f64,
    /// No other order of moves costs less.
    rival_ns: f64,
}

/// A possible next move. The figures are for one row that comes in.
struct Choice<'q> {
    next: Move<'q>,
    cost_ns: f64,
    /// Before and after the conditions that it makes possible.
    tried: f64,
    kept: f64,
}

/// Those of a [`Choice`], and what the checks cost for a row that is tried.
#[derive(Clone, Copy)]
struct Figures {
    cost_ns: f64,
    tried: f64,
    kept: f64,
    check_ns: f64,
}

impl Choice<'_> {
    fn score(&self) -> f64 {
        self.cost_ns + self.kept * 4.0 * MISS_NS
    }
}

impl<'a, 'q> Planner<'a, 'q> {
    fn new(
        matching: &'q Matching,
        program: &'q Program,
        facts: &'a dyn Facts<'q>,
        task: Task<'_, 'q>,
        sample: Option<Rc<Sample>>,
    ) -> Result<Self> {
        let mut planner = Planner {
            matching,
            program,
            facts,
            is_bound: smallvec![true; matching.places.len()],
            is_given: SmallVec::new(),
            is_crossed: smallvec![false; matching.edges.len()],
            conditions: matching.conditions.iter().collect(),
            moves: Vec::with_capacity(8),
            sample,
            rows: 1.0,
            cost_ns: 0.0,
            worst_rows: 1.0,
            worst_ns: 0.0,
            rival_ns: f64::INFINITY,
        };
        let (nodes, edges) = (matching.nodes.iter(), matching.edges.iter());
        let parts = nodes.map(|node| node.place).chain(edges.map(|edge| edge.place));
        for place in parts.chain(matching.paths.iter().map(|path| path.place)) {
            if let Some(at) = place.checked_sub(matching.places.start) {
                planner.is_bound[at] = false;
            }
        }
        if task.done.is_empty() {
            planner.check_earlier_variables();
        }
        task.done.iter().for_each(|done| planner.add(done.clone()));
        planner.settle();
        planner.is_given = planner.is_bound.clone();
        if let Some(place) = task.first {
            planner.make(planner.scan(place)?.expect("it is a new node or edge"))?;
        }
        let uses = task.uses.max(1) as f64;
        (planner.rows, planner.worst_rows, planner.cost_ns, planner.worst_ns) = (uses, uses, 0.0, 0.0);
        Ok(planner)
    }

    fn check_earlier_variables(&mut self) {
        for node in self.matching.nodes.iter().filter(|node| node.place < self.matching.places.start) {
            self.moves.push(Move::Bound(Entity::Node, node.place));
            self.check_labels(node.place);
        }
        for edge in self.matching.edges.iter().filter(|edge| edge.place < self.matching.places.start) {
            self.moves.extend(edge.length.is_none().then_some(Move::Bound(Entity::Edge, edge.place)));
        }
    }

    /// Takes the cheapest next move until all is bound.
    fn finish(&mut self) -> Result<()> {
        while !self.is_complete() {
            let (mut best, mut has_hop, mut rival_ns) = (None::<Choice>, false, f64::INFINITY);
            self.each_choice(&mut |choice| {
                let is_hop = matches!(choice.next, Move::Hop(_));
                has_hop |= is_hop;
                // Beside a hop, a scan would multiply the rows.
                let is_better = (is_hop || !has_hop || choice.kept <= 1.0)
                    && best.as_ref().is_none_or(|best| choice.score() < best.score());
                let rival = if is_better { best.replace(choice) } else { Some(choice) };
                rival_ns = rival.map_or(rival_ns, |rival| rival_ns.min(rival.cost_ns));
            })?;
            self.make_beside(best.expect("a part is left"), rival_ns)?;
        }
        Ok(())
    }

    fn is_complete(&self) -> bool {
        !self.is_crossed.contains(&false) && self.matching.nodes.iter().all(|node| self.is_bound(node.place))
    }

    /// Hops come before scans.
    fn each_choice(&self, each: &mut dyn FnMut(Choice<'q>)) -> Result<()> {
        self.facts.spend(self.parts() * (50 + 5 * self.parts() + 30 * self.conditions.len()))?;
        let mut count = 0;
        let mut offer = |choice: Option<Choice<'q>>| {
            count += usize::from(choice.is_some());
            choice.into_iter().for_each(&mut *each);
        };
        for edge in self.open_edges().filter(|edge| edge.shortest.is_none()) {
            let near = self.near_end(edge);
            offer(self.hop(edge, near)?);
            if edge.length.is_some() && edge.left != edge.right {
                offer(self.hop(edge, if near == edge.left { edge.right } else { edge.left })?);
            }
        }
        for place in self.matching.places.clone() {
            offer(self.scan(place)?);
        }
        // A shortest path comes last: it needs both ends, and all that its guards read.
        if let Some(edge) = self.open_edges().next().filter(|_| count == 0) {
            self.hop(edge, self.near_end(edge))?.into_iter().for_each(each);
        }
        Ok(())
    }

    fn open_edges(&self) -> impl Iterator<Item = &'q EdgePart> {
        self.matching.edges.iter().zip(&self.is_crossed).filter(|(_, is)| !**is).map(|(edge, _)| edge)
    }
    fn parts(&self) -> usize {
        self.matching.nodes.len() + self.matching.edges.len()
    }

    /// The cheapest other move that could be made here costs `rival_ns`.
    fn make_beside(&mut self, mut choice: Choice<'q>, rival_ns: f64) -> Result<()> {
        if rival_ns.is_finite() && self.parts() <= search::PARTS_MAX {
            self.rival_ns = self.rival_ns.min(self.cost_ns + self.rows.min(1.0) * rival_ns);
            // What is found is the start of further work.
            let found_max = FOUND_MIN.max((rival_ns / (8.0 * MISS_NS)) as u64);
            // What a scan is expected to find was weighed against other scans. A hop from a node may be cheaper for some rows.
            let has_hop = self.open_edges().any(|edge| self.is_bound(edge.left) || self.is_bound(edge.right));
            match &mut choice.next {
                Move::Scan(scan) if has_hop => scan.found_max = found_max,
                Move::Scan(scan) => scan.found_max = found_max.max((4.0 * choice.tried) as u64),
                Move::Hop(hop) if hop.walks() => {
                    hop.found_max = found_max.max(3 * self.mean_degree(hop) as u64)
                }
                _ => {}
            }
        }
        self.make(choice)
    }

    fn make(&mut self, Choice { next, cost_ns, tried, kept }: Choice<'q>) -> Result<()> {
        let (places, knows_labels) = match &next {
            Move::Scan(scan) => {
                ([scan.place; 2], scan.seeks.is_empty() && self.labels(scan.place).len() == 1)
            }
            Move::Hop(hop) => {
                let binder = self.bound_at(hop.from);
                if let Some(Move::Hop(earlier)) = self.moves.get_mut(binder) {
                    earlier.ahead.links = sides(hop.direction);
                }
                ([hop.from, hop.to], false)
            }
            _ => unreachable!("only scans and hops are chosen"),
        };
        // A scan reads records in the order in which they lie.
        let read_ns = if matches!(next, Move::Scan(_)) { NEAR_NS } else { MISS_NS };
        let (at, is_new) = (self.moves.len(), places.map(|place| !knows_labels && !self.is_bound(place)));
        self.add(next);
        if is_new[0] {
            self.check_labels(places[0]);
        }
        if is_new[1] && places[0] != places[1] {
            self.check_labels(places[1]);
        }
        let check_ns = read_ns * self.settle().min(FILTERS_RECKONED) as f64;
        let Figures { cost_ns, tried, kept, check_ns } =
            self.measured(at, Figures { cost_ns, tried, kept, check_ns })?;
        self.cost_ns += self.rows * (cost_ns + tried * check_ns);
        self.worst_ns += self.worst_rows * (cost_ns + tried * check_ns);
        self.rows = (self.rows * kept).min(ROWS_MAX);
        self.worst_rows = (self.worst_rows * tried).min(ROWS_MAX);
        Ok(())
    }

    /// Appends a move, and notes what it settles.
    fn add(&mut self, next: Move<'q>) {
        match &next {
            Move::Scan(scan) => _ = self.bind(scan.place),
            Move::Hop(hop) => {
                let at = self.matching.edges.iter().position(|edge| edge.place == hop.edge.place);
                self.is_crossed[at.expect("the edge is of this matching")] = true;
                [hop.edge.place, hop.from, hop.to].into_iter().for_each(|place| _ = self.bind(place));
                for replaced in hop.guards.iter().filter_map(|guard| guard.replaces) {
                    self.conditions.retain(|open| !std::ptr::eq(*open, replaced));
                }
            }
            Move::Filter(condition) => self.conditions.retain(|open| !std::ptr::eq(*open, *condition)),
            Move::Path(path, _) => _ = self.bind(path.place),
            Move::Bound(..) | Move::Labels(..) => {}
        }
        self.moves.push(next);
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
                let needs = self.needs_of_path(path);
                self.moves.extend((needs != Needs::Nothing).then_some(Move::Path(path, needs)));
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
    /// Whether the row for which the plan is made has its value.
    fn is_given(&self, place: Place) -> bool {
        self.is_given.get(place.wrapping_sub(self.matching.places.start)) != Some(&false)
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
/// Choice: about what the smallest search costs.
pub const DEAR_NS: f64 = 30_000.0;
/// Choice: to follow so many edges costs about as much as a plan.
const FOUND_MIN: u64 = 32;
/// Few rows get as far as a later filter.
const FILTERS_RECKONED: usize = 2;
const ROWS_MAX: f64 = 1e30;
