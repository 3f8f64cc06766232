//! How to find a node or an edge without a hop: by its id, in an index, in the table of a join, or among all of its label.

use super::moves::{Join, Move, Scan, Seek, Test, Wanted};
use super::{Choice, MISS_NS, NEAR_NS, Planner};
use crate::Result;
use crate::check::program::{Comparison, Expr, Name, Op, Operator, Place};
use smallvec::smallvec;
use storage::value::property_graph::Entity;

impl<'q> Planner<'_, 'q> {
    /// `None`: the place is bound, or holds no single entity.
    pub(super) fn scan(&mut self, place: Place) -> Result<Option<Choice<'q>>> {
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
        let mut scan = Scan { entity, place, labels, seeks: Vec::new(), join: None };
        for condition in &self.conditions {
            if let Some(seek) = self.seek(&scan, indexed, condition) {
                add_seek(&mut scan.seeks, seek);
            }
        }
        let members = self.members(entity, labels);
        let (mut tried, mut kept) = (members, (members * self.share(&[place])).max(members.min(1.0)));
        let mut cost_ns = MISS_NS + members * NEAR_NS;
        if !scan.seeks.is_empty() {
            // A lone node has one plan, whatever it costs.
            for seek in scan.seeks.iter().filter(|_| matching.nodes.len() + matching.edges.len() > 1) {
                tried = tried.min(self.found(entity, seek, members)?);
            }
            (kept, cost_ns) = (tried, MISS_NS * (1.0 + tried));
        } else if let Some(join) = self.join(place) {
            scan.join = Some(join);
            tried = members / self.rows.max(1.0) + kept;
            cost_ns = MISS_NS + tried * NEAR_NS;
        }
        // In a small graph nodes come first, so that rows are in the order that users know.
        cost_ns += if entity == Entity::Edge && scan.seeks.is_empty() { 100.0 * MISS_NS } else { 0.0 };
        Ok(Some(Choice { next: Move::Scan(scan), cost_ns, tried, kept }))
    }

    fn found(&mut self, entity: Entity, seek: &Seek<'q>, members: f64) -> Result<f64> {
        let is_given = |expr: &Expr| !expr.reads(&mut |place| self.matching.places.contains(&place));
        let is_given = seek.iter().flat_map(|test| test.wanted.operands()).flatten().all(is_given);
        let guess = |test: &Test| if matches!(test.wanted, Wanted::Equal(_)) { 1.0 } else { members / 10.0 };
        let counted = if is_given { self.facts.found(entity, seek)? } else { None };
        Ok(counted.map_or_else(|| seek.iter().map(guess).sum(), |count| count.max(1) as f64))
    }

    fn seek(&self, scan: &Scan, labels: &[Name], condition: &'q Expr) -> Option<Seek<'q>> {
        let test = |subject: &Expr, value: &Expr, wanted| {
            let index = match subject.op {
                Op::Property(key) if subject.args[0].variable() == Some(scan.place) => {
                    Some((*labels.iter().find(|&&label| self.facts.has_index(scan.entity, label, key))?, key))
                }
                _ if subject.argument_of("id") == Some(scan.place) => None,
                _ => return None,
            };
            self.is_known(value, &[]).then(|| smallvec![Test { index, wanted }])
        };
        let compared = |comparison, left, right| {
            let (less, greater) = match comparison {
                Comparison::Unequal => return None,
                Comparison::Equal => {
                    return test(left, right, Wanted::Equal(right))
                        .or_else(|| test(right, left, Wanted::Equal(left)));
                }
                Comparison::Less | Comparison::AtMost => (left, right),
                Comparison::Greater | Comparison::AtLeast => (right, left),
            };
            test(less, greater, Wanted::Between(None, Some(greater)))
                .or_else(|| test(greater, less, Wanted::Between(Some(less), None)))
        };
        let mut sides = condition.args.iter().map(|side| self.seek(scan, labels, side));
        match (&condition.op, &condition.args[..]) {
            (Op::Operator(Operator::Compare(comparison)), [left, right]) => {
                compared(*comparison, left, right)
            }
            (Op::Membership(_), [item, list]) => test(item, list, Wanted::In(list)),
            (Op::Operator(Operator::StartsWith), [text, start]) => test(text, start, Wanted::Prefix(start)),
            (Op::Operator(Operator::Or), _) => sides.try_fold(Seek::new(), |mut all, side| {
                all.extend(side?);
                Some(all)
            }),
            (Op::Operator(Operator::And), _) => sides.flatten().next(),
            (Op::Operator(Operator::Chain(comparisons)), args) => {
                let mut seeks = Vec::new();
                for (&comparison, pair) in comparisons.iter().zip(args.windows(2)) {
                    compared(comparison, &pair[0], &pair[1])
                        .into_iter()
                        .for_each(|seek| add_seek(&mut seeks, seek));
                }
                seeks.pop()
            }
            _ => None,
        }
    }

    fn join(&self, place: Place) -> Option<Join<'q>> {
        let is_equality =
            |expr: &&&Expr| matches!(expr.op, Op::Operator(Operator::Compare(Comparison::Equal)));
        let both_ways =
            |expr: &&'q Expr| [0, 1].map(|at| Join { key: &expr.args[at], value: &expr.args[1 - at] });
        let joins =
            self.conditions.iter().filter(is_equality).flat_map(both_ways).filter(|Join { key, value }| {
                self.program.has_rewrites
                    && !key.is_random
                    && !key.reads(&mut |other| other != place)
                    && self.is_known(value, &[])
            });
        joins.min_by_key(|join| join.value.is_constant)
    }
}

/// A lower and an upper bound in the same index become one seek.
fn add_seek<'q>(seeks: &mut Vec<Seek<'q>>, new: Seek<'q>) {
    for seek in seeks.iter_mut() {
        if let ([old], [new]) = (&mut seek[..], &new[..])
            && let (Wanted::Between(low, None), Wanted::Between(None, high))
            | (Wanted::Between(None, high), Wanted::Between(low, None)) = (old.wanted, new.wanted)
            && old.index == new.index
        {
            old.wanted = Wanted::Between(low, high);
            return;
        }
    }
    if seeks.len() < SEEKS_MAX {
        seeks.push(new);
    }
}

/// Each row counts what each seek would find.
const SEEKS_MAX: usize = 8;
