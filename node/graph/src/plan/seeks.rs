//! The conditions that an index or an id can serve.

use super::Planner;
use super::moves::{Seek, Test, Via, Wanted};
use crate::check::program::{
    Comparison, EdgePart, Expr, Gather, Loop, Name, Op, Operator, Place, Step, Subquery,
};
use smallvec::smallvec;
use storage::value::property_graph::Entity;

/// Looks for seeks of one scan, in the indexes of these labels.
#[derive(Clone, Copy)]
pub(super) struct Seeker<'s, 'a, 'q> {
    pub planner: &'s Planner<'a, 'q>,
    pub entity: Entity,
    pub place: Place,
    pub labels: &'s [Name],
    /// Those of a scan of nodes that may also be found as neighbours of others.
    pub scanned: Option<&'q [Name]>,
}

impl<'q> Seeker<'_, '_, 'q> {
    pub fn seeks(&self) -> Vec<Seek<'q>> {
        let mut seeks = Vec::new();
        for seek in self.planner.conditions.iter().filter_map(|condition| self.seek(condition)) {
            add_seek(&mut seeks, seek);
        }
        seeks
    }

    fn seek(&self, condition: &'q Expr) -> Option<Seek<'q>> {
        match (&condition.op, &condition.args[..]) {
            (&Op::Operator(Operator::Compare(comparison)), [left, right]) => {
                self.compared(comparison, left, right)
            }
            (Op::Membership(_), [item, list]) => {
                self.test(item, Wanted::In(list)).or_else(|| self.in_index(list, Wanted::Item(item)))
            }
            (&Op::Loop(Loop::Any, item), [list, condition]) => self.any(item, list, condition),
            (Op::Operator(Operator::StartsWith), [text, start]) => self.in_index(text, Wanted::Prefix(start)),
            (Op::Operator(Operator::Not), [arg]) if matches!(arg.op, Op::Operator(Operator::IsNull)) => {
                self.in_index(&arg.args[0], Wanted::Present)
            }
            (Op::Operator(Operator::Or), sides) => self.either(sides),
            (Op::Subquery(subquery), _) => self.beside_bound_node(subquery),
            (Op::Operator(Operator::And), sides) => {
                let seeks = sides.iter().filter_map(|side| self.seek(side));
                seeks.min_by_key(|seek| !matches!(seek[0].wanted, Wanted::Equal(_)))
            }
            (Op::Operator(Operator::Chain(comparisons)), args) => {
                let mut seeks = Vec::new();
                for (&comparison, pair) in comparisons.iter().zip(args.windows(2)) {
                    self.compared(comparison, &pair[0], &pair[1])
                        .into_iter()
                        .for_each(|seek| add_seek(&mut seeks, seek));
                }
                seeks.pop()
            }
            _ => None,
        }
    }

    fn compared(&self, comparison: Comparison, left: &'q Expr, right: &'q Expr) -> Option<Seek<'q>> {
        let (less, greater) = match comparison {
            Comparison::Unequal => return None,
            Comparison::Equal => {
                return self
                    .test(left, Wanted::Equal(right))
                    .or_else(|| self.test(right, Wanted::Equal(left)));
            }
            Comparison::Less | Comparison::AtMost => (left, right),
            Comparison::Greater | Comparison::AtLeast => (right, left),
        };
        if let (Op::Function(function), [a, b]) = (&less.op, &less.args[..])
            && function.name == "distance"
        {
            let near = |subject, middle| self.in_index(subject, Wanted::Near(middle, greater));
            if let Some(seek) = near(a, b).or_else(|| near(b, a)) {
                return Some(seek);
            }
        }
        self.test(less, Wanted::Between(None, Some(greater)))
            .or_else(|| self.test(greater, Wanted::Between(Some(less), None)))
    }

    /// `any(x IN n.tags WHERE x = value)`, `any(x IN n.tags WHERE x IN list)` and `any(x IN list WHERE x IN n.tags)`.
    fn any(&self, item: usize, list: &'q Expr, condition: &'q Expr) -> Option<Seek<'q>> {
        let [left, right] = &condition.args[..] else { return None };
        if left.variable() != Some(item) || right.reads(&mut |place| place == item) {
            return None;
        }
        match condition.op {
            Op::Operator(Operator::Compare(Comparison::Equal)) => self.in_index(list, Wanted::Item(right)),
            Op::Membership(_) => self
                .in_index(list, Wanted::AnyItem(right))
                .or_else(|| self.in_index(right, Wanted::AnyItem(list))),
            _ => None,
        }
    }

    /// The tests of its own index or id come first.
    fn either(&self, sides: &'q [Expr]) -> Option<Seek<'q>> {
        let (mut tests, mut others) = (Seek::new(), Seek::new());
        for side in sides {
            if self.planner.is_known(side, &[]) {
                others.push(Test::new(None, Wanted::Unless(side)));
            } else if let Some(seek) = self.seek(side) {
                tests.extend(seek);
            } else {
                others.extend(self.at_other_end(side)?);
            }
        }
        (!tests.is_empty()).then(|| tests.into_iter().chain(others).collect())
    }

    /// `b.id = 7` for `a` in `(a)-->(b)`.
    fn at_other_end(&self, condition: &'q Expr) -> Option<Seek<'q>> {
        self.planner.matching.edges.iter().filter_map(|edge| self.via(edge)).find_map(|via| {
            let labels = self.planner.labels(via.from);
            let mut seek = Seeker { place: via.from, labels, scanned: None, ..*self }.seek(condition)?;
            for test in &mut seek {
                test.via = Some(via);
            }
            seek.iter().all(|test| matches!(test.wanted, Wanted::Equal(_) | Wanted::In(_))).then_some(seek)
        })
    }

    /// `WHERE (a)-->(b)` for `a`, if `b` is bound.
    fn beside_bound_node(&self, subquery: &'q Subquery) -> Option<Seek<'q>> {
        let ([steps], Gather::Exists) = (&subquery.query.branches[..], subquery.gather) else { return None };
        let [Step::Match(matching), rest @ ..] = &steps[..] else { return None };
        let is_bound = |via: &Via| via.from < matching.places.start && self.planner.is_bound(via.from);
        let via = matching.edges.iter().filter_map(|edge| self.via(edge)).find(is_bound)?;
        let test = Test { index: None, wanted: Wanted::Bound(via.from), via: Some(via) };
        rest.iter().all(|step| matches!(step, Step::Project(_))).then(|| smallvec![test])
    }

    fn via(&self, edge: &'q EdgePart) -> Option<Via<'q>> {
        let from = match [edge.left, edge.right] {
            [own, other] | [other, own] if own == self.place && other != own => other,
            _ => return None,
        };
        edge.length.is_none().then_some(Via { edge, from, labels: self.scanned? })
    }

    fn test(&self, subject: &Expr, wanted: Wanted<'q>) -> Option<Seek<'q>> {
        match subject.argument_of("id") == Some(self.place) {
            true => self.if_known(Test::new(None, wanted)),
            false => self.in_index(subject, wanted),
        }
    }

    fn in_index(&self, subject: &Expr, wanted: Wanted<'q>) -> Option<Seek<'q>> {
        let (_, key) = subject.property().filter(|(owner, _)| *owner == self.place)?;
        let has_index = |label: &&Name| self.planner.facts.has_index(self.entity, **label, key);
        self.if_known(Test::new(Some((*self.labels.iter().find(has_index)?, key)), wanted))
    }

    fn if_known(&self, test: Test<'q>) -> Option<Seek<'q>> {
        let mut operands = test.wanted.operands().into_iter().flatten();
        operands.all(|operand| self.planner.is_known(operand, &[])).then(|| smallvec![test])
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
