//! The steps that only read. Each runs the steps before it, and gives them a sink that does its own work.

use super::profile::Part;
use super::rows::{RowSet, Rows};
use super::{Flow, Halt, Reader, Row, Sink, ended};
use crate::Result;
use crate::check::program::{Call, Expr, Matching, Place, Slice, Step, Union};
use crate::error::refuse;
use crate::procedures::Body;
use crate::value::Value;
use std::ops::Range;

/// Steps, and the rows that the first of them gets. `None` is the row as it is.
#[derive(Clone, Copy)]
pub struct Input<'a, 'q> {
    pub rows: Option<&'a Rows<'q>>,
    pub steps: &'q [Step],
}

impl<'q> Reader<'_, 'q> {
    #[inline(never)]
    pub fn union(&self, union: &'q Union, row: &mut Row, sink: Sink) -> Flow {
        let mut seen = union.is_distinct.then(|| RowSet::new(&union.columns, self.execution));
        union
            .branches
            .iter()
            .try_for_each(|steps| self.unseen(Input { rows: None, steps }, seen.as_mut(), row, sink))
    }

    /// The rows that are not in `seen` yet.
    pub(super) fn unseen(
        &self,
        input: Input<'_, 'q>,
        seen: Option<&mut RowSet>,
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        match seen {
            Some(seen) => {
                self.rows(input, row, &mut |row| if seen.insert(row)?.1 { sink(row) } else { Ok(()) })
            }
            None => self.rows(input, row, sink),
        }
    }

    pub(super) fn rows(&self, input: Input<'_, 'q>, row: &mut Row, sink: Sink) -> Flow {
        self.spend(STEP_NS)?;
        let Some((step, steps)) = input.steps.split_last() else {
            return match input.rows {
                Some(rows) => rows.give_all(row, sink),
                None => sink(row),
            };
        };
        let input = Input { steps, ..input };
        match self.execution.profile {
            None => self.step(step, input, row, sink),
            Some(_) => {
                self.execution.watch(Part::step(step), sink, &mut |sink| self.step(step, input, row, sink))
            }
        }
    }

    /// Steps with a state of their own are not inlined, because this frame is on the stack once for each step.
    fn step(&self, step: &'q Step, input: Input<'_, 'q>, row: &mut Row, sink: Sink) -> Flow {
        match step {
            Step::Match(matching) => self.rows(input, row, &mut |row| self.matches(matching, row, sink)),
            Step::Optional(steps, places) => {
                self.rows(input, row, &mut |row| self.optional(steps, places, row, sink))
            }
            Step::Unwind(list, item) => self.rows(input, row, &mut |row| self.unwind(list, *item, row, sink)),
            Step::LoadCsv(load) => self.rows(input, row, &mut |row| self.load_csv(load, row, sink)),
            Step::Project(columns) => self.rows(input, row, &mut |row| self.project(columns, row, sink)),
            Step::Filter(condition) => self.rows(input, row, &mut |row| match self.test(condition, row)? {
                Some(true) => sink(row),
                _ => Ok(()),
            }),
            Step::Distinct(places) => self.distinct(places, input, row, sink),
            Step::Aggregate { keys, totals } => self.aggregate(keys, totals, input, row, sink),
            &Step::Count(entity, label, place) => {
                row[place] = Value::Int(self.count(entity, label) as i64);
                sink(row)
            }
            Step::Sort { keys, live, slice } => self.sort(keys, live, slice, input, row, sink),
            Step::Slice(slice) => self.slice(slice, input, row, sink),
            Step::Call(call) => self.rows(input, row, &mut |row| self.call(call, row, sink)),
            Step::Subquery(union) => self.rows(input, row, &mut |row| match union.columns.is_empty() {
                true => self.union(union, row, &mut |_| Ok(())).and_then(|()| sink(row)),
                false => self.union(union, row, sink),
            }),
            Step::Write { .. } => unreachable!("a writer keeps its writes to itself"),
        }
    }

    fn optional(&self, steps: &'q [Step], places: &Range<Place>, row: &mut Row, sink: Sink) -> Flow {
        let mut has_match = false;
        self.rows(Input { rows: None, steps }, row, &mut |row| {
            has_match = true;
            sink(row)
        })?;
        row[places.clone()].fill(Value::Null);
        if has_match { Ok(()) } else { sink(row) }
    }

    fn unwind(&self, list: &'q Expr, place: Place, row: &mut Row, sink: Sink) -> Flow {
        let (list, _held) = self.held_value(list, row)?;
        let items = match &list {
            Value::Null => &[],
            Value::List(items) => &items[..],
            single => std::slice::from_ref(single),
        };
        for item in items {
            self.spend(STEP_NS)?;
            row[place] = item.clone();
            sink(row)?;
        }
        row[place] = Value::Null;
        Ok(())
    }

    fn project(&self, columns: &'q [(Place, Expr)], row: &mut Row, sink: Sink) -> Flow {
        let (mut held, mut bytes) = (self.cx.work.held(), 0);
        self.spend(5 * columns.len())?;
        for (place, expr) in columns {
            row[*place] = self.value(expr, row)?;
            bytes += if expr.is_constant { 0 } else { row[*place].bytes() };
            held.set(bytes)?;
        }
        let flow = sink(row);
        columns.iter().filter(|_| bytes > 0).for_each(|(place, _)| row[*place] = Value::Null);
        flow
    }

    #[inline(never)]
    fn distinct(&self, places: &[Place], input: Input<'_, 'q>, row: &mut Row, sink: Sink) -> Flow {
        self.unseen(input, Some(&mut RowSet::new(places, self.execution)), row, sink)
    }

    #[inline(never)]
    fn slice(&self, slice: &'q Slice, input: Input<'_, 'q>, row: &mut Row, sink: Sink) -> Flow {
        let (wanted, mut count, mut later) = (self.wanted(slice, row)?, 0, Ok(()));
        tell_limit(input.steps, wanted.end, row);
        if !wanted.is_empty() {
            ended(self.rows(input, row, &mut |row| {
                count += 1;
                if count > wanted.start {
                    later = sink(row);
                }
                if later.is_ok() && count < wanted.end { Ok(()) } else { Err(Halt::Enough) }
            }))?;
        }
        later
    }

    /// The numbers of the rows that SKIP and LIMIT leave.
    pub(super) fn wanted(&self, slice: &'q Slice, row: &mut Row) -> Result<Range<usize>> {
        let mut bound = |keyword, expr: &'q Option<Expr>, default| match expr
            .as_ref()
            .map(|expr| self.value(expr, row))
            .transpose()?
        {
            None => Ok(default),
            Some(Value::Int(count @ 0..)) => Ok(count as usize),
            Some(_) => refuse!("{keyword} specified value of invalid type, must be a positive integer"),
        };
        let skip = bound("SKIP", &slice.skip, 0)?;
        Ok(skip..skip.saturating_add(bound("LIMIT", &slice.limit, usize::MAX)?))
    }

    fn call(&self, call: &'q Call, row: &mut Row, sink: Sink) -> Flow {
        let Body::Read(read) = call.procedure.body else { unreachable!("the procedure writes") };
        let (args, mut later) = (self.values(&call.args, row)?, Ok(()));
        let _held = self.cx.work.hold(args.iter().map(Value::bytes).sum())?;
        read(&self.cx, &args, &mut |found| {
            self.spend(STEP_NS)?;
            call.yields.iter().for_each(|&(column, place)| row[place] = found[column].clone());
            if later.is_ok() {
                later = sink(row);
            }
            Ok(later.is_ok())
        })?;
        later
    }
}

/// Tells the MATCH among these steps how many of its rows are kept.
pub(super) fn tell_limit(steps: &[Step], count: usize, row: &mut Row) {
    if let Some(limit) = Matching::limit_behind(steps) {
        row[limit.count] = i64::try_from(count).map_or(Value::Null, Value::Int);
    }
}

const STEP_NS: usize = 20;
