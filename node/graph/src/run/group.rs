//! Aggregation. Groups leave in the order in which they began.

use super::rows::RowSet;
use super::steps::Input;
use super::{Flow, Reader, Row, Sink};
use crate::Result;
use crate::check::program::{Place, Total};
use crate::functions::aggregate::Accumulator;
use crate::value::Value;
use crate::work::Held;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

struct Groups<'q> {
    keys: RowSet<'q>,
    /// For each group, one for each total.
    accumulators: Vec<Accumulator>,
    /// For DISTINCT: the number of an accumulator, and a value that it has had.
    seen: RowSet<'q>,
    /// The same for nodes, in one word.
    seen_nodes: HashTable<i64>,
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
            seen_nodes: HashTable::new(),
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
        let value = self.value(&total.args[0], row)?;
        if value.is_null() || (total.is_distinct && !groups.is_new(at, &value, self.cx.run.seed)?) {
            return self.spend(10);
        }
        if let Accumulator::Count(count) = &mut groups.accumulators[at] {
            *count += 1;
            return self.spend(10);
        }
        self.spend(20 + value.bytes() / 8)?;
        let second = total.args.get(1).map_or(Ok(Value::Null), |second| self.value(second, row))?;
        groups.accumulators[at].add(&value, &second, &mut groups.held)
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

    fn is_new(&mut self, accumulator: usize, value: &Value, seed: u64) -> Result<bool> {
        let (&Value::Node(id), Ok(high)) = (value, i32::try_from(accumulator)) else {
            return Ok(self.seen.insert(&[Value::Int(accumulator as i64), value.clone()])?.1);
        };
        let (word, hash) = (i64::from(high) << 32 | i64::from(id), |word: &i64| Value::Int(*word).hash(seed));
        if self.seen_nodes.is_empty() {
            self.seen_nodes.reserve(200, hash);
        }
        let Entry::Vacant(vacant) = self.seen_nodes.entry(hash(&word), |other| *other == word, hash) else {
            return Ok(false);
        };
        vacant.insert(word);
        self.held.add(2 * size_of::<i64>()).map(|()| true)
    }
}
