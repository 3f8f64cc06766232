//! Aggregation. Groups leave in the order in which they began.

use super::node_set::NodeSet;
use super::rows::RowSet;
use super::steps::Input;
use super::{Flow, Reader, Row, Sink};
use crate::Result;
use crate::check::program::{Place, Total};
use crate::functions::aggregate::Accumulator;
use crate::value::Value;
use crate::work::Held;
use storage::value::property_graph::Stored;

struct Groups<'q> {
    keys: RowSet<'q>,
    /// For each group, one for each total.
    accumulators: Vec<Accumulator>,
    /// For DISTINCT: the number of an accumulator, and a value that it has had.
    seen: RowSet<'q>,
    /// The nodes of the first accumulator, which is often the only one.
    seen_nodes: NodeSet<'q>,
    held: Held<'q>,
}

impl<'q> Reader<'_, 'q> {
    #[inline(never)]
    pub(super) fn aggregate(
        &self,
        keys: &[Place],
        totals: &'q [Total],
        input: Input<'_, 'q>,
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        let mut groups = Groups {
            keys: RowSet::new(keys, self.execution),
            accumulators: Vec::new(),
            seen: RowSet::new(&[0, 1], self.execution),
            seen_nodes: NodeSet::new(&self.cx),
            held: self.cx.work.held(),
        };
        if keys.is_empty() {
            groups.find(totals, row)?;
        }
        self.rows(input, row, &mut |row| {
            let first = if keys.is_empty() { 0 } else { groups.find(totals, row)? };
            Ok(totals
                .iter()
                .zip(first..)
                .try_for_each(|(total, at)| self.add(&mut groups, total, at, row))?)
        })?;
        let mut accumulators = groups.accumulators.into_iter();
        for group in 0..groups.keys.rows.len {
            self.spend(20 * (keys.len() + totals.len()))?;
            groups.keys.rows.load(group, row);
            for (total, accumulator) in totals.iter().zip(&mut accumulators) {
                row[total.place] = accumulator.finish(self.cx.work)?;
            }
            let flow = sink(row);
            totals.iter().for_each(|total| row[total.place] = Value::Null);
            flow?;
        }
        Ok(())
    }

    #[inline]
    fn add(&self, groups: &mut Groups, total: &'q Total, at: usize, row: &mut Row) -> Result<()> {
        let expr = &total.args[0];
        let second = total.args.get(1).map(|second| self.value(second, row)).transpose()?;
        let value = match (self.given(expr), expr.variable()) {
            (Some(given), _) => given,
            (_, Some(place)) => &row[place],
            _ => match self.in_place(expr, row) {
                Some((Stored::Int(number), ns)) => {
                    self.spend(ns)?;
                    &Value::Int(number)
                }
                _ => &self.value(expr, row)?,
            },
        };
        if value.is_null() || (total.is_distinct && !groups.is_new(at, value)?) {
            return self.spend(10);
        }
        if let Accumulator::Count(count) = &mut groups.accumulators[at] {
            *count += 1;
            return self.spend(10);
        }
        self.spend(20 + value.bytes() / 8)?;
        groups.accumulators[at].add(value, second.as_ref().unwrap_or(&Value::Null), &mut groups.held)
    }
}

impl Groups<'_> {
    /// The first accumulator of the row's group.
    fn find(&mut self, totals: &[Total], row: &Row) -> Result<usize> {
        let (group, is_new) = self.keys.insert(row)?;
        if is_new {
            self.held.add(totals.len() * size_of::<Accumulator>())?;
            self.accumulators.extend(totals.iter().map(|total| total.aggregate.start()));
        }
        Ok(group * totals.len())
    }

    #[inline]
    fn is_new(&mut self, accumulator: usize, value: &Value) -> Result<bool> {
        match (accumulator, value) {
            (0, &Value::Node(id)) => self.seen_nodes.insert(id),
            _ => Ok(self.seen.insert(&[Value::Int(accumulator as i64), value.clone()])?.1),
        }
    }
}
