//! MATCH: gets a plan when the first row comes, and makes its moves.

use super::profile::Part;
use super::scans::JoinTable;
use super::{Flow, Reader, Row, Sink};
use crate::check::program::{Matching, Name};
use crate::plan::moves::{Method, Move, Seek};
use crate::plan::{self, Facts};
use crate::value::Value;
use crate::{Error, Result};
use std::cell::RefCell;
use std::rc::Rc;
use storage::value::property_graph::Entity;

pub struct Plan<'q> {
    number: usize,
    pub moves: Vec<Move<'q>>,
    /// For each move, if any has a join.
    joins: Vec<RefCell<JoinTable<'q>>>,
    /// A query that makes the graph larger than this gets a new plan.
    entities_max: u64,
}

impl<'q> Reader<'_, 'q> {
    pub(super) fn matches(&self, matching: &'q Matching, row: &mut Row, sink: Sink) -> Flow {
        self.advance(&*self.plan(matching, row, true)?, 0, row, sink)
    }

    #[inline(never)]
    pub(super) fn plan(
        &self,
        matching: &'q Matching,
        row: &mut Row,
        may_renew: bool,
    ) -> Result<Rc<Plan<'q>>> {
        let known = &self.execution.plans[matching.number];
        let entities = self.count(Entity::Node, None) + self.count(Entity::Edge, None);
        if let Some(plan) = known.borrow().as_ref().filter(|plan| !may_renew || entities <= plan.entities_max)
        {
            return self.spend(10 * plan.moves.len()).map(|()| plan.clone());
        }
        let moves = plan::plan(matching, self.execution.program, &mut FirstRow { reader: self, row })?;
        let has_join = moves.iter().any(|next| matches!(next, Move::Scan(scan) if scan.join.is_some()));
        let joins = moves.iter().filter(|_| has_join).map(|_| RefCell::default()).collect();
        let plan = Rc::new(Plan { number: matching.number, moves, joins, entities_max: 2 * entities + 100 });
        Ok(known.borrow_mut().insert(plan).clone())
    }

    /// Makes the moves from `at` on.
    #[inline]
    fn advance(&self, plan: &Plan<'q>, at: usize, row: &mut Row, sink: Sink) -> Flow {
        match plan.moves.get(at) {
            None => sink(row),
            Some(Move::Hop(hop)) if hop.method == Method::Expand && self.execution.profile.is_none() => {
                self.expand(hop, row, &mut |row| self.advance(plan, at + 1, row, sink))
            }
            Some(_) => self.checks_and_move(plan, at, row, sink),
        }
    }

    /// Moves that only check take no stack, however many there are.
    #[inline(never)]
    fn checks_and_move(&self, plan: &Plan<'q>, first: usize, row: &mut Row, sink: Sink) -> Flow {
        let mut failure = None;
        let mut at = first;
        while let Some(next) = plan.moves.get(at).filter(|next| !matches!(next, Move::Scan(_) | Move::Hop(_)))
        {
            let outer = self.execution.enter(Part::Move(plan.number, at));
            let passes = self.check(next, row);
            self.execution.leave(outer, matches!(passes, Ok(true)).into());
            match passes {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(Error::Stopped) => return Err(Error::Stopped.into()),
                Err(error) if !matches!(next, Move::Filter(_)) => return Err(error.into()),
                Err(error) => _ = failure.get_or_insert(error),
            }
            at += 1;
        }
        match failure {
            // An error in a condition counts only if all else matches. So it does not depend on the plan.
            Some(error) => self.advance(plan, at, row, &mut |_| Err(error.clone().into())),
            None if at == plan.moves.len() => sink(row),
            None => {
                let rest = &mut |row: &mut Row| self.advance(plan, at + 1, row, sink);
                match self.execution.profile {
                    None => self.bind(plan, at, row, rest),
                    Some(_) => self
                        .execution
                        .watch(Part::Move(plan.number, at), rest, &mut |rest| self.bind(plan, at, row, rest)),
                }
            }
        }
    }

    #[inline]
    fn check(&self, next: &Move<'q>, row: &mut Row) -> Result<bool> {
        match *next {
            Move::Filter(condition) => Ok(self.test(condition, row)? == Some(true)),
            Move::Labels(place, labels) => {
                self.spend(10 * labels.len())?;
                Ok(labels.iter().all(|&label| self.has_label(Entity::Node, label, bound_id(&row[place]))))
            }
            Move::Bound(entity, place) => match row[place].as_entity() {
                Some((found, id)) if found == entity => Ok(self.cx.graph.has(entity, None, id)),
                _ if row[place].is_null() => Ok(false),
                _ => Err(Error::mismatch(Value::entity(entity, 0).type_name(), &row[place])),
            },
            Move::Path(path) => self.bind_path(path, row).map(|()| true),
            Move::Scan(_) | Move::Hop(_) => unreachable!("the move gives many rows"),
        }
    }

    #[inline]
    fn bind(&self, plan: &Plan<'q>, at: usize, row: &mut Row, sink: Sink) -> Flow {
        match &plan.moves[at] {
            Move::Scan(scan) => self.scan(scan, &plan.moves[at + 1..], plan.joins.get(at), row, sink),
            Move::Hop(hop) => match hop.method {
                Method::Expand => self.expand(hop, row, sink),
                Method::Ends { is_from_bound } => self.ends(hop, is_from_bound, row, sink),
                Method::Paths { needs_edges } => self.paths(hop, needs_edges, row, sink),
                Method::Reach => self.reach(hop, row, sink),
                Method::Shortest => self.shortest(hop, row, sink),
                Method::Follow => self.follow(hop, row, sink),
            },
            _ => unreachable!("the move only checks"),
        }
    }

    pub(super) fn count(&self, entity: Entity, label: Option<Name>) -> u64 {
        match label.map(|label| self.id(label)) {
            Some(None) => 0,
            label => self.cx.graph.count(entity, label.flatten()),
        }
    }
}

/// Of a node or an edge that an earlier move has bound or checked.
#[inline]
pub(super) fn bound_id(value: &Value) -> u32 {
    value.as_entity().expect("the place is bound").1
}

struct FirstRow<'a, 'g, 'q> {
    reader: &'a Reader<'g, 'q>,
    row: &'a mut Row,
}

impl<'q> Facts<'q> for FirstRow<'_, '_, 'q> {
    fn count(&self, entity: Entity, label: Option<Name>) -> u64 {
        self.reader.count(entity, label)
    }
    fn has_index(&self, entity: Entity, label: Name, key: Name) -> bool {
        self.reader.range_index(entity, (label, key)).is_some()
    }
    fn found(&mut self, entity: Entity, seek: &Seek<'q>) -> Result<Option<u64>> {
        self.reader.count_found(entity, seek, self.row)
    }
    fn spend(&self, ns: usize) -> Result<()> {
        self.reader.spend(ns)
    }
}
