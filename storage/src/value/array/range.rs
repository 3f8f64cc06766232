//! Walking over elements of an array, from either end.

use super::Array;
use super::run::{Cursor, ELEMENTS_MAX, Mark, Run};
use crate::value::part::Part;
use arrayvec::ArrayVec;
use std::collections::btree_map;

/// The runs that may hold elements of a range.
struct Runs<'a> {
    inner: btree_map::Range<'a, u64, Run>,
    tail: Option<(u64, &'a Run)>,
}

impl<'a> Runs<'a> {
    fn new(array: &'a Array, low: u64, high: u64) -> Runs<'a> {
        let is_any = array.count > 0 && low <= high && low <= array.last;
        if !is_any || low >= array.tail_base {
            let tail = is_any.then_some((array.tail_base, &array.tail));
            return Runs { inner: array.runs.range(0..0), tail };
        }
        let first = array.runs.range(..=low).next_back().map_or(low, |(base, _)| *base);
        let tail = (array.tail_base <= high).then_some((array.tail_base, &array.tail));
        Runs { inner: array.runs.range(first..=high), tail }
    }

    #[inline(never)]
    fn next_run(&mut self) -> Option<Cursor<'a>> {
        let (base, run) = self.inner.next().map(|(base, run)| (*base, run)).or_else(|| self.tail.take())?;
        Some(run.cursor(base))
    }
}

/// Elements of an array with their indexes, in order.
pub struct Range<'a> {
    runs: Runs<'a>,
    run: Option<Cursor<'a>>,
    low: u64,
    high: u64,
}

impl<'a> Range<'a> {
    pub(super) fn new(array: &'a Array, low: u64, high: u64) -> Range<'a> {
        Range { runs: Runs::new(array, low, high), run: None, low, high }
    }
}

impl<'a> Iterator for Range<'a> {
    type Item = (u64, Part<'a>);

    #[inline(always)] // for most elements a call costs more than the work
    fn next(&mut self) -> Option<(u64, Part<'a>)> {
        loop {
            match self.run.as_mut().and_then(Cursor::next) {
                Some((index, _)) if index < self.low => {}
                // Those behind it are higher still.
                Some(element) => return (element.0 <= self.high).then_some(element),
                None => self.run = Some(self.runs.next_run()?),
            }
        }
    }
}

/// Elements of an array with their indexes, the last first.
pub struct RangeRev<'a> {
    runs: Runs<'a>,
    run: Option<Cursor<'a>>,
    /// Those of the run that are still to come.
    marks: ArrayVec<Mark, ELEMENTS_MAX>,
    low: u64,
    high: u64,
}

impl<'a> RangeRev<'a> {
    pub(super) fn new(array: &'a Array, low: u64, high: u64) -> RangeRev<'a> {
        RangeRev { runs: Runs::new(array, low, high), run: None, marks: ArrayVec::new(), low, high }
    }
}

impl<'a> Iterator for RangeRev<'a> {
    type Item = (u64, Part<'a>);

    fn next(&mut self) -> Option<(u64, Part<'a>)> {
        loop {
            if let (Some(mark), Some(run)) = (self.marks.pop(), &self.run) {
                return Some(run.at(mark));
            }
            let next = self.runs.tail.take();
            let (base, run) = next.or_else(|| self.runs.inner.next_back().map(|(base, run)| (*base, run)))?;
            let mut cursor = run.cursor(base);
            let wanted = self.low..=self.high;
            self.marks.extend(std::iter::from_fn(|| cursor.mark()).filter(|m| wanted.contains(&m.index)));
            self.run = Some(cursor);
        }
    }
}
