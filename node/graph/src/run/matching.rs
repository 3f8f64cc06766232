//! MATCH: gets a plan when the first row comes, and makes its moves.

use super::plans::Plan;
use super::profile::Part;
use super::scans::Found;
use super::{Flow, Reader, Row, Sink};
use crate::check::program::{Matching, Name};
use crate::plan::moves::{Hop, Method, Move, Needs, Scan};
use crate::value::Value;
use crate::{Error, Result};
use storage::value::property_graph::Entity;

impl<'q> Reader<'_, 'q> {
    pub(super) fn matches(&self, matching: &'q Matching, row: &mut Row, sink: Sink) -> Flow {
        self.begin(&*self.plan(matching, row)?, 0, row, sink)
    }

    /// The moves before `at` are from an earlier plan.
    #[inline]
    fn begin(&self, plan: &Plan<'q>, at: usize, row: &mut Row, sink: Sink) -> Flow {
        if plan.matching.limit.is_some()
            && let Some(in_order) = self.plan_in_order(plan, at, row)?
        {
            return self.in_order(&in_order, plan, at, row, sink);
        }
        self.advance(plan, at, row, sink)
    }

    /// Makes the moves from `at` on.
    #[inline]
    pub(super) fn advance(&self, plan: &Plan<'q>, at: usize, row: &mut Row, sink: Sink) -> Flow {
        match plan.moves.get(at) {
            None => sink(row),
            Some(Move::Hop(hop))
                if hop.method == Method::Expand
                    && self.execution.profile.is_none()
                    && !self.may_be_hub(hop, row) =>
            {
                if at + 1 == plan.moves.len() {
                    return self.expand(hop, row, sink);
                }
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
        while let Some(next) = plan.moves.get(at).filter(|next| next.is_check()) {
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
            None => match plan.moves.get(at) {
                None => sink(row),
                Some(Move::Scan(scan)) => self.scan_or_detour(plan, at, scan, row, sink),
                Some(Move::Hop(hop)) => self.hop_or_detour(plan, at, hop, row, sink),
                Some(_) => unreachable!("the move only checks"),
            },
        }
    }

    #[inline(never)]
    fn scan_or_detour(&self, plan: &Plan<'q>, at: usize, scan: &Scan<'q>, row: &mut Row, sink: Sink) -> Flow {
        let outer = self.execution.enter(Part::Move(plan.number, at));
        let found =
            self.find(scan, &plan.moves[at + 1..], plan.joins.get(at).and_then(Option::as_deref), row)?;
        self.execution.leave(outer, 0);
        if found.count() > scan.found_max
            && !(scan.seeks.is_empty() && matches!(found, Found::Members(_)))
            && let Some(detour) = self.detour(plan, at, found.count(), row)?
        {
            return self.begin(&detour, at, row, sink);
        }
        self.watched(plan, at, sink, |rest| self.scan(scan, &found, &plan.moves[at + 1..], row, rest))
    }

    #[inline]
    fn hop_or_detour(&self, plan: &Plan<'q>, at: usize, hop: &Hop<'q>, row: &mut Row, sink: Sink) -> Flow {
        if self.may_be_hub(hop, row)
            && let degree = self.degree(hop, bound_id(&row[hop.from]), hop.direction)?
            && degree > hop.found_max
            && let Some(detour) = self.detour(plan, at, degree, row)?
        {
            return self.begin(&detour, at, row, sink);
        }
        self.watched(plan, at, sink, |rest| match hop.method {
            Method::Expand => self.expand(hop, row, rest),
            Method::Ends { is_from_bound } => self.ends(hop, is_from_bound, row, rest),
            Method::Paths => self.paths(plan, at, hop, row, rest),
            Method::Reach => self.reach(plan, at, hop, row, rest),
            Method::Shortest => self.shortest(hop, row, rest),
            Method::Follow => self.follow(hop, row, rest),
        })
    }

    /// `make` gives its rows to the moves behind `at`.
    #[inline]
    fn watched(&self, plan: &Plan<'q>, at: usize, sink: Sink, mut make: impl FnMut(Sink) -> Flow) -> Flow {
        if at + 1 == plan.moves.len() && self.execution.profile.is_none() {
            return make(sink);
        }
        let rest = &mut |row: &mut Row| self.advance(plan, at + 1, row, sink);
        match self.execution.profile {
            None => make(rest),
            Some(_) => self.execution.watch(Part::Move(plan.number, at), rest, &mut make),
        }
    }

    #[inline(always)]
    pub(super) fn check(&self, next: &Move<'q>, row: &mut Row) -> Result<bool> {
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
            Move::Path(path, Needs::Length) => self.bind_length(path, row).map(|()| true),
            Move::Path(path, _) => self.bind_path(path, row).map(|()| true),
            Move::Scan(_) | Move::Hop(_) => unreachable!("the move gives many rows"),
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
