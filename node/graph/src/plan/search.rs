//! The search for the cheapest order of moves, by Dijkstra's algorithm over the sets of bound parts. Each move is tried on a sample
//! of the rows before it, so hubs, frequent values and conditions that go together count as they are.

use super::moves::{Method, Move};
use super::{Choice, DEAR_NS, Figures, MISS_NS, NEAR_NS, Planner};
use crate::Result;
use crate::value::Value;
use std::rc::Rc;

/// Some of the rows behind a move.
#[derive(Clone)]
pub struct Sample {
    /// The places of the matching, and the share of all rows for which they stand.
    pub rows: Vec<(Vec<Value>, f64)>,
    /// No row is left out.
    pub is_whole: bool,
}

/// What a scan or a hop and its checks make of one row.
pub struct Trial {
    /// Entities or paths.
    pub found: f64,
    /// Of those, that pass the checks.
    pub share: f64,
    /// What the checks cost for one of them.
    pub check_ns: f64,
    /// `None`: it has not seen a row that passes.
    pub sample: Option<Sample>,
}

impl Sample {
    /// A sample seldom has a hub, so the mean of all nodes is the least that is expected.
    pub(super) fn hedged(&self, degree: f64, mean: f64) -> f64 {
        if self.is_whole { degree } else { degree.max(mean) }
    }
}

/// A plan, or one with a move that has not been tried yet.
struct Candidate<'a, 'q> {
    /// No complete plan that begins so costs less.
    least_ns: f64,
    /// See [`Planner::bits`].
    state: u64,
    planner: Rc<Planner<'a, 'q>>,
    /// With the cost of its cheapest rival.
    next: Option<(Choice<'q>, f64)>,
}

/// `guessed`: the moves of the plan that was made without samples. It stays unless another is clearly cheaper.
pub(super) fn cheapest<'a, 'q>(start: Planner<'a, 'q>, guessed: &[Move<'q>]) -> Result<Planner<'a, 'q>> {
    let guessed = start.clone().following(guessed)?;
    let (start_ns, mut promise_ns) = (start.facts.spent_ns(), f64::INFINITY);
    let (bound_ns, mut promising) = (CLEARLY * guessed.cost_ns, Rc::new(start));
    let mut open = vec![Candidate { least_ns: 0.0, state: 0, planner: promising.clone(), next: None }];
    let (mut settled, allowed_ns) = (Vec::<u64>::new(), (DEAR_NS + bound_ns / 4.0).min(SEARCH_NS_MAX));
    while guessed.facts.spent_ns() - start_ns < allowed_ns as usize {
        guessed.facts.spend(2 * open.len() + settled.len())?;
        let least = (0..open.len()).min_by(|&a, &b| open[a].least_ns.total_cmp(&open[b].least_ns));
        let Some(least) = least.filter(|&at| open[at].least_ns < bound_ns) else { return Ok(guessed) };
        let Candidate { state, planner, next, .. } = open.swap_remove(least);
        if settled.contains(&state) {
            continue;
        }
        if let Some((choice, rival_ns)) = next {
            let mut planner = Rc::unwrap_or_clone(planner);
            planner.make_beside(choice, rival_ns)?;
            let rest_ns = if planner.is_complete() { 0.0 } else { planner.rows * 3.0 * NEAR_NS };
            let planner = Rc::new(planner);
            let likely_ns =
                planner.cost_ns + planner.rows * 4.0 * MISS_NS * planner.open_edges().count() as f64;
            if likely_ns < promise_ns {
                (promising, promise_ns) = (planner.clone(), likely_ns);
            }
            open.push(Candidate { least_ns: planner.cost_ns + rest_ns, state, planner, next: None });
        } else if planner.is_complete() {
            return Ok(Rc::unwrap_or_clone(planner));
        } else {
            settled.push(state);
            open.extend(planner.choices()?.into_iter().map(|(choice, rival_ns)| Candidate {
                least_ns: planner.cost_ns + planner.rows * planner.least_ns(&choice),
                state: state | planner.bits(&choice.next),
                planner: planner.clone(),
                next: Some((choice, rival_ns)),
            }));
        }
    }
    let mut promising = Rc::unwrap_or_clone(promising);
    promising.finish()?;
    Ok(if promising.cost_ns < bound_ns { promising } else { guessed })
}

impl<'q> Planner<'_, 'q> {
    /// Makes these moves, to learn what they cost.
    fn following(mut self, moves: &[Move<'q>]) -> Result<Self> {
        for next in moves {
            let choice = match next {
                Move::Scan(scan) => self.scan(scan.place)?,
                Move::Hop(hop) => self.hop(hop.edge, hop.from)?,
                _ => continue,
            };
            let mut choice = choice.expect("it was chosen before");
            choice.next = next.clone();
            self.make(choice)?;
        }
        Ok(self)
    }

    /// Each with the cost of its cheapest rival.
    fn choices(&self) -> Result<Vec<(Choice<'q>, f64)>> {
        let mut choices = Vec::new();
        self.each_choice(&mut |choice| choices.push(choice))?;
        let mut costs: Vec<f64> =
            choices.iter().map(|choice| choice.cost_ns).chain([f64::INFINITY]).collect();
        costs.sort_unstable_by(f64::total_cmp);
        let rival_ns = |choice: &Choice| costs[usize::from(choice.cost_ns == costs[0])];
        Ok(choices
            .into_iter()
            .map(|choice| (rival_ns(&choice), choice))
            .map(|(ns, choice)| (choice, ns))
            .collect())
    }

    /// The cost of paths is only a guess before their trial.
    fn least_ns(&self, choice: &Choice) -> f64 {
        match &choice.next {
            Move::Hop(hop) if hop.edge.length.is_some() => MISS_NS,
            _ => choice.cost_ns,
        }
    }

    /// One for each part that a move binds, and one for an edge that it crosses.
    fn bits(&self, next: &Move) -> u64 {
        let (nodes, edges) = (self.matching.nodes.iter(), self.matching.edges.iter());
        let parts = nodes.map(|node| node.place).chain(edges.map(|edge| edge.place));
        let bits = parts.enumerate().map(|(at, place)| match next {
            Move::Hop(hop) if hop.edge.place == place => 1 << at | 1 << (PARTS_MAX + at),
            _ => u64::from(next.binds(place)) << at,
        });
        bits.fold(0, |all, bits| all | bits)
    }

    /// With a sample, replaces the guesses about the move at `at` and the checks behind it.
    pub(super) fn measured(&mut self, at: usize, guess: Figures) -> Result<Figures> {
        let Some(sample) = self.sample.take() else { return Ok(guess) };
        let draws = (self.rows * guess.cost_ns / (24.0 * MISS_NS)) as usize;
        let trial = self.facts.trial(&self.moves[at..], &sample, draws)?;
        let found = trial.as_ref().map_or(0.2 / sample.rows.len() as f64, |trial| trial.found);
        let share = trial.as_ref().map_or(guess.kept / guess.tried.max(1e-9), |trial| trial.share);
        // The meter does not see that a hop reads records which lie anywhere.
        let least_ns = if matches!(self.moves[at], Move::Scan(_)) { 0.0 } else { guess.check_ns };
        let check_ns = trial.as_ref().map_or(guess.check_ns, |trial| trial.check_ns.max(least_ns));
        self.sample = trial.and_then(|trial| trial.sample).map(Rc::new);
        let (cost_ns, tried) = match &self.moves[at] {
            Move::Hop(hop) if hop.walks() => self.walk(hop, sample.hedged(found, self.mean_degree(hop))),
            Move::Hop(hop) if hop.method == Method::Expand && self.sample.is_none() => {
                self.sample = Some(sample);
                (guess.cost_ns, guess.tried.min(found))
            }
            // A join tries only what passes.
            Move::Scan(scan)
                if !scan.joins.is_empty() && guess.tried == guess.kept && guess.cost_ns < found * NEAR_NS =>
            {
                return Ok(Figures { tried: found * share, kept: found * share, check_ns: MISS_NS, ..guess });
            }
            _ => (guess.cost_ns, found),
        };
        Ok(Figures { cost_ns, tried, kept: tried * share, check_ns })
    }
}

/// Nodes and edges of a pattern. A larger one keeps the plan that was guessed.
pub(super) const PARTS_MAX: usize = 24;
const _: () = assert!(2 * PARTS_MAX <= u64::BITS as usize);
/// Choice: samples err by about so much.
const CLEARLY: f64 = 0.7;
/// The search has a quarter of the work that it could save, and at most this. Then it completes its most promising plan
/// by the cheapest next moves.
const SEARCH_NS_MAX: f64 = 3_000_000.0;
