//! ORDER BY with LIMIT, `min` and `max`: a MATCH reads an index in that order, and ends when it has enough rows. The step behind it
//! still sorts them.
//!
//! Nobody knows how far it must read. So it has half the work of the plan without the order, which then gives the remaining rows.

use super::matching::bound_id;
use super::node_set::NodeSet;
use super::plans::{Plan, count_in};
use super::profile::Part;
use super::{Flow, Halt, Reader, Row, Sink, ended};
use crate::Result;
use crate::check::program::{Limit, Matching, Name, Order, Place};
use crate::plan::Task;
use crate::plan::moves::{Move, Scan, Test, Wanted};
use std::ops::Range;
use std::rc::Rc;
use storage::value::property_graph::{Entity, InOrder, RangeIndex, Span};

/// One pass over an index.
struct Pass<'p, 'q> {
    plan: &'p Plan<'q>,
    scan: &'p Scan<'q>,
    order: &'q Order,
    /// Rows that are still wanted.
    missing: usize,
    /// Entities whose rows were given.
    given: NodeSet<'q>,
    spent_ns_max: usize,
    has_given_up: bool,
}

impl<'g, 'q> Reader<'g, 'q> {
    /// For the moves of the other plan from `at` on. `None`: there is no such index, or these cost little.
    #[inline(never)]
    pub(super) fn plan_in_order(
        &self,
        other: &Plan<'q>,
        at: usize,
        row: &mut Row,
    ) -> Result<Option<Rc<Plan<'q>>>> {
        if let Some(known) = other.in_order.get() {
            return Ok(known.clone());
        }
        let plan = match wanted(other.matching, row) {
            Some((order, count))
                if allowance_ns(other) > least_ns(count)
                    && self.ordering_index(other.matching, order).is_some()
                    && !other.moves[..at].iter().any(|done| binds(done, order.place)) =>
            {
                let (done, first) = (&other.moves[..at], Some(order.place));
                let task = Task { done, first, uses: count as u64, ..Task::default() };
                // The work is only looked at between two entities.
                Some(self.new_plan(other.matching, task, row)?)
                    .filter(|plan| plan.entity_ns < allowance_ns(other))
            }
            _ => None,
        };
        Ok(other.in_order.get_or_init(|| plan).clone())
    }

    /// With its label.
    pub(super) fn ordering_index(
        &self,
        matching: &Matching,
        order: &Order,
    ) -> Option<(Name, &'g RangeIndex)> {
        let (entity, labels) = match matching.nodes.iter().find(|node| node.place == order.place) {
            Some(node) => (Entity::Node, &node.labels),
            None => {
                let edge =
                    matching.edges.iter().find(|edge| edge.place == order.place && edge.labels.len() == 1);
                (Entity::Edge, &edge?.labels)
            }
        };
        labels.iter().find_map(|&label| Some((label, self.range_index(entity, (label, order.key))?)))
    }

    #[inline(never)]
    pub(super) fn in_order(
        &self,
        plan: &Plan<'q>,
        other: &Plan<'q>,
        at: usize,
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        let (order, count) = wanted(plan.matching, row).expect("the plan was made for it");
        let (label, index) = self.ordering_index(plan.matching, order).expect("no query drops a range index");
        let Move::Scan(scan) = &plan.moves[plan.first] else { unreachable!("the plan begins with it") };
        if allowance_ns(other) < least_ns(count).max(plan.entity_ns) {
            return self.in_any_order(other, at, row, sink);
        }
        for check in &plan.moves[at..plan.first] {
            if super::tried(self.check(check, row))? != Some(true) {
                return self.advance(other, at, row, sink);
            }
        }
        let bounds = self.bounds(scan, (label, order.key), row)?;
        let has_nulls =
            bounds.is_none() && !order.skips_null && index.len() < self.count(scan.entity, Some(label));
        let ranks = bounds.unwrap_or_else(|| index.ranks(&Span::all()));
        let (given, spent_ns_max) = (
            NodeSet::of(scan.entity, &self.cx),
            self.cx.work.spent_ns().saturating_add(allowance_ns(other) as usize),
        );
        let mut pass = Pass { plan, scan, order, missing: count, given, spent_ns_max, has_given_up: false };
        for &is_descending in &order.directions {
            self.spend(3 * ENTITY_NS as usize)?;
            pass.missing = count;
            match index.in_order(ranks.clone(), is_descending) {
                Some(values) => {
                    ended(self.pass(&mut pass, values, has_nulls.then_some(label), is_descending, row, sink))?
                }
                None => pass.has_given_up = true,
            }
        }
        other.misses.set(if pass.has_given_up { other.misses.get() + 1 } else { 0 });
        if !pass.has_given_up {
            return Ok(());
        }
        self.in_any_order(other, at, row, &mut |row| {
            if pass.given.has(bound_id(&row[order.place])) { Ok(()) } else { sink(row) }
        })
    }

    /// The next row will know what this costs.
    fn in_any_order(&self, plan: &Plan<'q>, at: usize, row: &mut Row, sink: Sink) -> Flow {
        let (before_ns, known_ns) = (self.cx.work.spent_ns(), plan.cost_ns.get());
        self.advance(plan, at, row, sink)?;
        let spent_ns = (self.cx.work.spent_ns() - before_ns) as f64;
        // The row for which the table of a join was made says nothing of the next.
        plan.cost_ns.set(if plan.joins.is_empty() { spent_ns } else { spent_ns.min(known_ns) });
        Ok(())
    }

    /// The part of the index that the conditions leave. `None`: they say nothing of it.
    fn bounds(&self, scan: &Scan<'q>, index: (Name, Name), row: &mut Row) -> Result<Option<Range<u64>>> {
        let is_of_values = |test: &Test| match test.wanted {
            Wanted::Unless(_) => true,
            Wanted::Item(_) | Wanted::AnyItem(_) | Wanted::Near(..) => false,
            _ => test.index == Some(index) && test.via.is_none(),
        };
        let mut bounds = None::<Range<u64>>;
        for seek in scan.seeks.iter().filter(|seek| seek.iter().all(is_of_values)) {
            let Some(sought) = self.sought(scan.entity, seek, row)? else { continue };
            let (mut start, mut end) = (u64::MAX, 0);
            ended(self.lookups(&sought, &mut |lookup| {
                let ranks = lookup.ranks();
                if !ranks.is_empty() {
                    (start, end) = (start.min(ranks.start), end.max(ranks.end));
                }
                Ok(())
            }))?;
            bounds = Some(bounds.map_or(start..end, |bounds| bounds.start.max(start)..bounds.end.min(end)));
        }
        Ok(bounds)
    }

    /// Null is the greatest value. `nulls`: a label some of whose members lack the property.
    fn pass(
        &self,
        pass: &mut Pass<'_, 'q>,
        mut values: InOrder,
        nulls: Option<Name>,
        is_descending: bool,
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        if let Some(label) = nulls.filter(|_| is_descending) {
            self.visit_nulls(pass, label, row, sink)?;
        }
        while pass.missing > 0
            && let Some(are_equal) = values.next_group()
        {
            self.spend(GROUP_NS)?;
            while let Some(id) = values.next_id() {
                self.visit(pass, id, are_equal, row, sink)?;
            }
        }
        match nulls.filter(|_| !is_descending && pass.missing > 0) {
            Some(label) => self.visit_nulls(pass, label, row, sink),
            None => Ok(()),
        }
    }

    fn visit_nulls(&self, pass: &mut Pass<'_, 'q>, label: Name, row: &mut Row, sink: Sink) -> Flow {
        let (entity, key) = (pass.scan.entity, self.id(pass.order.key).expect("it has an index"));
        let mut record_of = self.cx.graph.records_in_order(entity);
        for id in self.cx.graph.ids(entity, self.id(label)) {
            let record = record_of(id).expect("a member has a record");
            self.spend(20 + record.bytes() / 4)?;
            if record.get(key).is_none() {
                self.visit(pass, id, true, row, sink)?;
            }
        }
        Ok(())
    }

    /// Gives the rows of one entity. `are_equal`: the others of its group have the same value.
    fn visit(&self, pass: &mut Pass<'_, 'q>, id: u32, are_equal: bool, row: &mut Row, sink: Sink) -> Flow {
        if self.cx.work.spent_ns() > pass.spent_ns_max {
            pass.has_given_up = true;
            return Err(Halt::Enough);
        }
        self.spend(20)?;
        self.execution.leave(self.execution.enter(Part::Move(pass.plan.number, pass.plan.first)), 1);
        row[pass.scan.place].set_entity(pass.scan.entity, id);
        self.advance(pass.plan, pass.plan.first + 1, row, &mut |row| {
            pass.given.insert(id)?;
            pass.missing = pass.missing.saturating_sub(1);
            sink(row)?;
            if pass.missing == 0 && are_equal && !pass.order.has_more_keys {
                Err(Halt::Enough)
            } else {
                Ok(())
            }
        })
    }
}

/// The order of the rows that are kept, and their number.
fn wanted<'q>(matching: &'q Matching, row: &Row) -> Option<(&'q Order, usize)> {
    let Some(Limit { count, order: Some(order) }) = &matching.limit else { return None };
    Some((order, if order.skips_null { 1 } else { count_in(&row[*count])? }))
}

/// The other plan gets its turn earlier and earlier if it was needed for the last rows, or if it has a join: that becomes cheap once
/// it has run a few times.
fn allowance_ns(other: &Plan) -> f64 {
    let has_join =
        |next: &Move| matches!(next, Move::Scan(scan) if !scan.joins.is_empty() && scan.seeks.is_empty());
    let may_get_cheap = other.moves[other.first..].iter().any(has_join);
    let turns = if may_get_cheap { other.uses.get() } else { other.misses.get() + 1 };
    other.cost_ns.get() / 2.0 / (turns as f64).powi(2)
}

/// To find so many rows in order.
fn least_ns(count: usize) -> f64 {
    (count as f64 + 4.0) * ENTITY_NS
}

/// A node or an edge.
fn binds(done: &Move, place: Place) -> bool {
    done.binds(place) || matches!(done, Move::Hop(hop) if hop.edge.place == place)
}

/// Estimates: to find the next value of an index, and to match an entity that lies anywhere.
const GROUP_NS: usize = 60;
const ENTITY_NS: f64 = 300.0;
