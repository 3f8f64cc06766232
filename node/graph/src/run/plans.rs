//! The plans of a MATCH in one run. The first is made for the first row. Another follows when many rows have come or the graph has
//! grown, and a row that meets a hub or a frequent value takes a detour: a plan of its own for the moves that are left.

use super::joins::SharedTable;
use super::samples::Facts;
use super::{Reader, Row};
use crate::Result;
use crate::check::program::Matching;
use crate::plan::moves::Move;
use crate::plan::{self, Planned, Task};
use crate::value::Value;
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use storage::value::property_graph::Entity;

pub struct Plan<'q> {
    pub matching: &'q Matching,
    /// Among all plans of the run.
    pub number: usize,
    pub moves: Vec<Move<'q>>,
    /// For each move, if any has a join.
    pub joins: Vec<Option<SharedTable<'q>>>,
    pub kind: Kind,
    /// Its first scan or hop that is not from the plan before.
    pub first: usize,
    /// What one row costs, with the sort behind it. It is an estimate until the plan has run in the place of `in_order`.
    pub cost_ns: Cell<f64>,
    /// The same up to its first result. For a plan in order that is for one entity.
    pub entity_ns: f64,
    /// The plan that reads an index in the order of the result, if that may pay.
    pub in_order: OnceCell<Option<Rc<Plan<'q>>>>,
    /// Rows in succession for which that has not found enough.
    pub misses: Cell<u64>,
    /// Rows that have come, with those of the plans that it has replaced. It was made for the row `first_use`.
    pub uses: Cell<u64>,
    first_use: u64,
    /// Beyond both it is replaced, so plans are a small part of the work.
    uses_max: u64,
    spent_ns_max: usize,
    /// So it is in a graph that has grown beyond this.
    entities_max: u64,
    /// The first move of a detour may find so much.
    expected: Cell<u64>,
    detours: RefCell<Vec<Detour<'q>>>,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Whole,
    Detour,
    InOrder,
}

/// For rows at a move whose nodes have about the same degrees.
struct Detour<'q> {
    at: usize,
    degrees: u64,
    plan: Rc<Plan<'q>>,
}

impl<'q> Reader<'_, 'q> {
    /// For one more row.
    #[inline(never)]
    pub(super) fn plan(&self, matching: &'q Matching, row: &mut Row) -> Result<Rc<Plan<'q>>> {
        let known = &self.execution.plans[matching.number];
        let uses = known.borrow().as_ref().map_or(1, |plan| plan.uses.get() + 1);
        if let Some(plan) = known.borrow().as_ref().filter(|plan| self.serves_again(plan)) {
            return self.spend(10 * plan.moves.len()).map(|()| plan.clone());
        }
        let plan = self.new_plan(matching, Task { uses, ..Task::default() }, row)?;
        Ok(known.borrow_mut().insert(plan).clone())
    }

    fn serves_again(&self, plan: &Plan) -> bool {
        plan.uses.set(plan.uses.get() + 1);
        (plan.uses.get() <= plan.uses_max || self.cx.work.spent_ns() <= plan.spent_ns_max)
            && self.entities() <= plan.entities_max
    }
    fn entities(&self) -> u64 {
        self.count(Entity::Node, None) + self.count(Entity::Edge, None)
    }

    pub(super) fn new_plan(
        &self,
        matching: &'q Matching,
        task: Task<'_, 'q>,
        row: &mut Row,
    ) -> Result<Rc<Plan<'q>>> {
        let before_ns = self.cx.work.spent_ns();
        let limit = matching.limit.as_ref().filter(|limit| limit.order.is_none());
        let task = Task { limit: limit.and_then(|limit| count_in(&row[limit.count])), ..task };
        let Planned { moves, cost_ns, rows, has_rival } =
            plan::plan(matching, self.execution.program, &Facts::new(self, matching, row), task)?;
        let spent_ns = self.cx.work.spent_ns();
        let has_join = moves.iter().any(|next| matches!(next, Move::Scan(scan) if !scan.joins.is_empty()));
        let checks = moves[task.done.len()..].iter().take_while(|next| next.is_check()).count();
        let plan = Rc::new(Plan {
            matching,
            number: self.execution.plan_count.replace(self.execution.plan_count.get() + 1),
            joins: moves.iter().filter(|_| has_join).map(|next| self.join_table(matching, next)).collect(),
            moves,
            kind: match (task.first, task.is_detour) {
                (Some(_), _) => Kind::InOrder,
                (None, true) => Kind::Detour,
                (None, false) => Kind::Whole,
            },
            first: task.done.len() + checks,
            cost_ns: Cell::new(cost_ns + rows * SORTED_ROW_NS),
            entity_ns: cost_ns / rows.max(1.0),
            in_order: OnceCell::new(),
            misses: 0.into(),
            uses: task.uses.into(),
            first_use: task.uses,
            uses_max: if has_rival { task.uses.saturating_mul(4) } else { u64::MAX },
            spent_ns_max: spent_ns + 4 * (spent_ns - before_ns + plan::DEAR_NS as usize),
            entities_max: 2 * self.entities() + 100,
            expected: 0.into(),
            detours: RefCell::default(),
        });
        if self.execution.profile.is_some() {
            self.execution.profiled_plans.borrow_mut().push(plan.clone());
        }
        Ok(plan)
    }

    /// The move at `at` finds more than its plan expects. `None`: it is made all the same.
    #[cold]
    pub(super) fn detour(
        &self,
        plan: &Plan<'q>,
        at: usize,
        found: u64,
        row: &mut Row,
    ) -> Result<Option<Rc<Plan<'q>>>> {
        if at == plan.first && plan.uses.get() == plan.first_use {
            // The plan was made for this very row.
            plan.expected.set(if plan.kind == Kind::Detour { found.saturating_mul(4) } else { 0 });
            return Ok(None);
        }
        if at == plan.first && found <= plan.expected.get() {
            return Ok(None);
        }
        let degrees = self.degrees(plan, at, found, row)?;
        let known =
            plan.detours.borrow().iter().position(|detour| (detour.at, detour.degrees) == (at, degrees));
        let old = known.map(|known| plan.detours.borrow()[known].plan.clone());
        let uses = old.as_ref().map_or(1, |old| old.uses.get() + 1);
        let count = &self.execution.detour_count;
        match old {
            Some(old) if self.serves_again(&old) => return Ok(Some(old)),
            None if count.get() == DETOURS_MAX => return Ok(None),
            None => count.set(count.get() + 1),
            Some(_) => {}
        }
        let task = Task { done: &plan.moves[..at], is_detour: true, uses, ..Task::default() };
        let new = self.new_plan(plan.matching, task, row)?;
        match known {
            Some(known) => plan.detours.borrow_mut()[known].plan = new.clone(),
            None => plan.detours.borrow_mut().push(Detour { at, degrees, plan: new.clone() }),
        }
        Ok(Some(new))
    }

    /// A hash of the magnitudes of what is found, and of the degrees at which the later hops could begin.
    fn degrees(&self, plan: &Plan<'q>, at: usize, found: u64, row: &Row) -> Result<u64> {
        let (done, later) = plan.moves.split_at(at);
        let magnitude = |count: u64| u64::from(count.max(4).ilog2() / 2);
        let mut hash = magnitude(found);
        self.spend(10 * plan.moves.len() + 2 * plan.detours.borrow().len())?;
        for next in &later[1..] {
            let Move::Hop(hop) = next else { continue };
            for (place, direction) in
                [(hop.from, hop.direction), (hop.to, plan::moves::reversed(hop.direction))]
            {
                if let Value::Node(node) = row[place]
                    && done.iter().any(|done| done.binds(place))
                {
                    hash = hash.wrapping_mul(31).wrapping_add(magnitude(self.degree(hop, node, direction)?));
                }
            }
        }
        Ok(hash)
    }
}

/// The number that a step has put at the place of a limit.
pub(super) fn count_in(value: &Value) -> Option<usize> {
    if let Value::Int(count) = *value { usize::try_from(count).ok() } else { None }
}

const SORTED_ROW_NS: f64 = 150.0;
/// Of one run. Further rows follow the plans that they are in.
const DETOURS_MAX: usize = 100;
