//! A rule of compaction: each bucket of its series becomes one sample of another series, once a later bucket begins.

use super::{Accumulator, Aggregator, Bucket, Buckets, Sample, Series};
use std::sync::Arc;

/// See the module's head.
#[derive(Clone, Debug)]
pub struct Rule {
    pub destination: Arc<[u8]>,
    pub buckets: Buckets,
    /// The bucket that is not written yet. `None`: no sample has come since the rule was made.
    pub(crate) open: Option<Bucket>,
    pub(crate) accumulator: Accumulator,
}

/// What a change of a series means for the destination of a rule.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Compacted {
    Put(Sample),
    /// The samples from one time to another.
    Remove(u64, u64),
}

impl Rule {
    pub fn new(destination: &[u8], aggregator: Aggregator, buckets: Buckets) -> Rule {
        let accumulator = Accumulator::new(aggregator, Bucket::default(), None);
        Rule { destination: destination.into(), buckets, open: None, accumulator }
    }
    pub fn aggregator(&self) -> Aggregator {
        self.accumulator.aggregator
    }
    /// What the open bucket would be written as now.
    pub fn latest(&self) -> Option<Sample> {
        result(self.open?, &self.accumulator, None)
    }
    #[inline]
    pub(super) fn is_open_at(&self, time: u64) -> bool {
        self.open.is_some_and(|open| time < open.end)
    }

    /// The series has a new last sample.
    pub(super) fn appended(&mut self, sample: Sample) -> Option<Compacted> {
        let mut closed = None;
        if !self.is_open_at(sample.time) {
            let (bucket, next) = (self.buckets.at(sample.time), Some(sample).filter(Sample::is_number));
            closed = self.open.replace(bucket).and_then(|open| result(open, &self.accumulator, next));
            self.accumulator = Accumulator::new(self.aggregator(), bucket, self.accumulator.previous);
        }
        self.accumulator.add(&[sample]);
        closed.map(Compacted::Put)
    }

    /// The series has a sample that is not later than its last one was.
    pub(super) fn changed(&mut self, series: &Series, time: u64) -> Option<Compacted> {
        let bucket = self.buckets.at(time);
        if series.last().is_some_and(|last| last.time >= bucket.end) {
            return Some(self.computed(series, bucket));
        }
        self.reopen(series);
        None
    }

    /// The series has lost its samples from one time to another, which is not behind what was its last.
    pub(super) fn removed(&mut self, series: &Series, from: u64, to: u64) -> Vec<Compacted> {
        let (first, last) = (self.buckets.at(from), self.buckets.at(to));
        let newest = series.last().map_or(first, |sample| self.buckets.at(sample.time));
        if newest.start <= last.start {
            self.reopen(series);
        }
        let mut changes = vec![Compacted::Remove(first.start.min(newest.start), last.start)];
        let outer = std::iter::once(first).chain((last != first).then_some(last));
        changes.extend(
            outer.filter(|bucket| bucket.start < newest.start).map(|bucket| self.computed(series, bucket)),
        );
        changes
    }

    /// Goes on with the bucket of the last sample.
    fn reopen(&mut self, series: &Series) {
        self.open = series.last().map(|last| self.buckets.at(last.time));
        self.accumulator = self.accumulated(series, self.open.unwrap_or_default());
    }

    fn computed(&self, series: &Series, bucket: Bucket) -> Compacted {
        let next = self.neighbour(series, bucket.end, Sample::TIME_MAX, false);
        let sample = result(bucket, &self.accumulated(series, bucket), next);
        sample.map_or(Compacted::Remove(bucket.start, bucket.start), Compacted::Put)
    }

    fn accumulated(&self, series: &Series, bucket: Bucket) -> Accumulator {
        let previous = bucket.start.checked_sub(1).and_then(|to| self.neighbour(series, 0, to, true));
        let mut accumulator = Accumulator::new(self.aggregator(), bucket, previous);
        let mut runs = series.runs(bucket.start, bucket.end.saturating_sub(1), false);
        while let Some(run) = runs.next_run() {
            accumulator.add(run);
        }
        accumulator
    }

    fn neighbour(&self, series: &Series, from: u64, to: u64, is_reverse: bool) -> Option<Sample> {
        (self.aggregator() == Aggregator::Twa)
            .then(|| series.runs(from, to, is_reverse).find(Sample::is_number))?
    }
}

fn result(bucket: Bucket, accumulator: &Accumulator, next: Option<Sample>) -> Option<Sample> {
    accumulator.has_value.then(|| Sample::new(bucket.start, accumulator.value(next)))
}
