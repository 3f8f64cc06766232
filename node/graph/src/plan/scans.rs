//! How to find a node or an edge without a hop: by its id, in an index, in the table of a join, or among all of its label.

use super::moves::{self, Join, Move, Scan, Seek, Test, Wanted};
use super::seeks::Seeker;
use super::{Choice, MISS_NS, NEAR_NS, Planner};
use crate::Result;
use crate::check::program::{Comparison, Expr, Op, Operator, Place};
use storage::value::property_graph::Entity;

impl<'q> Planner<'_, 'q> {
    /// `None`: the place is bound, or holds no single entity.
    pub(super) fn scan(&self, place: Place) -> Result<Option<Choice<'q>>> {
        let matching = self.matching;
        let (entity, indexed, labels) = match matching.edges.iter().find(|edge| edge.place == place) {
            _ if self.is_bound(place) || matching.paths.iter().any(|path| path.place == place) => {
                return Ok(None);
            }
            Some(edge) if edge.length.is_some() => return Ok(None),
            Some(edge) => {
                (Entity::Edge, if edge.labels.len() == 1 { &edge.labels[..] } else { &[] }, &edge.labels[..])
            }
            None => {
                let labels = self.labels(place);
                let rarest =
                    labels.chunks(1).min_by_key(|label| self.facts.count(Entity::Node, Some(label[0])));
                (Entity::Node, labels, rarest.unwrap_or_default())
            }
        };
        let (seeks, joins, found_max) = (Vec::new(), Vec::new(), u64::MAX);
        let mut scan = Scan { entity, place, labels, seeks, joins, found_max };
        let scanned = (entity == Entity::Node && self.program.has_rewrites).then_some(labels);
        scan.seeks = Seeker { planner: self, entity, place, labels: indexed, scanned }.seeks();
        scan.joins = self.joins(&scan);

        let members = self.members(entity, labels);
        let (mut tried, mut kept) = (members, (members * self.share(&[place])).max(members.min(1.0)));
        let mut cost_ns = MISS_NS + members * NEAR_NS;
        // A lone node has one plan, whatever it costs.
        let has_order = matching.limit.as_ref().is_some_and(|limit| limit.order.is_some());
        for seek in scan.seeks.iter().filter(|_| self.parts() > 1 || has_order) {
            let found = self.found(entity, seek, members)?;
            if found < tried || members <= 1.0 {
                // Other conditions drop some of them. Where it finds most, all members are read.
                (tried, kept) = (found, kept.min(found));
                cost_ns = MISS_NS + if found > members / 4.0 { members * NEAR_NS } else { found * MISS_NS };
            }
        }
        if !scan.joins.is_empty() {
            // Scans come first, until they have cost as much as the table.
            let scans = if self.facts.has_table(&scan) { 0 } else { 2 * scan.table_cost() };
            let made_ns = members * NEAR_NS * scans as f64;
            let joined_ns = 2.0 * MISS_NS + made_ns / self.rows.max(1.0);
            if joined_ns < cost_ns {
                (tried, cost_ns) = (kept, joined_ns);
            }
        }
        // In a small graph nodes come first, so that rows are in the order that users know.
        cost_ns += if entity == Entity::Edge && scan.seeks.is_empty() { 100.0 * MISS_NS } else { 0.0 };
        Ok(Some(Choice { next: Move::Scan(scan), cost_ns, tried, kept }))
    }

    fn found(&self, entity: Entity, seek: &Seek<'q>, members: f64) -> Result<f64> {
        let mut operands = seek.iter().flat_map(|test| test.wanted.operands()).flatten();
        let is_given = operands.all(|operand| !operand.reads(&mut |place| !self.is_given(place)))
            && seek.iter().all(|test| !matches!(test.wanted, Wanted::Bound(place) if !self.is_given(place)));
        if is_given || self.sample.is_some() {
            let found = self.facts.found(entity, seek, self.sample.as_deref().filter(|_| !is_given))?;
            return Ok(found.map_or(members, |found| found.max(1.0)));
        }
        let guess = |test: &Test| match (test.wanted, test.index) {
            (Wanted::Equal(_), Some(index)) => {
                self.facts.repeats(entity, index).map(|count| count.max(1) as f64)
            }
            (Wanted::Equal(_), None) => Ok(1.0),
            (Wanted::Unless(_), _) => Ok(0.0),
            _ => Ok(members / 10.0),
        };
        seek.iter().map(guess).sum()
    }

    /// None if the only one has a constant value, and a seek.
    fn joins(&self, scan: &Scan) -> Vec<Join<'q>> {
        let can_join = |Join { key, value, .. }: &Join| {
            self.program.has_rewrites
                && !key.is_random
                && !key.reads(&mut |other| other != scan.place)
                && self.is_known(value, &[])
        };
        let join = |expr: &'q Expr, at: usize, is_list| Join {
            key: &expr.args[at],
            value: &expr.args[1 - at],
            is_list,
        };
        let is_equality =
            |expr: &&&Expr| matches!(expr.op, Op::Operator(Operator::Compare(Comparison::Equal)));
        let equalities = self.conditions.iter().filter(is_equality);
        let joins = equalities.flat_map(|expr| [0, 1].map(|at| join(expr, at, false))).filter(can_join);
        if joins.clone().next().is_none() {
            let lists = self.conditions.iter().filter(|expr| matches!(expr.op, Op::Membership(_)));
            return lists.map(|expr| join(expr, 0, true)).find(can_join).into_iter().collect();
        }
        let is_served = scan.seeks.iter().any(moves::is_equality)
            && joins.clone().map(|join| join.value.is_constant).eq([true]);
        if is_served { Vec::new() } else { joins.take(JOINS_MAX).collect() }
    }
}

/// Each is computed for each entity of a table.
const JOINS_MAX: usize = 8;
