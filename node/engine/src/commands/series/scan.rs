//! Carries out a [`Query`] on one series. Buckets are always computed forwards, so both directions give the same digits.

use super::SAMPLE_NS;
use super::query::{Aggregation, Query};
use super::rows::count_values;
use crate::Error;
use crate::keys::Budget;
use smallvec::SmallVec;
use storage::Series;
use storage::value::series::{Accumulator, Aggregator, Bucket, Sample};

/// Buckets that EMPTY may ask for. Choice: a reply of some ten megabytes.
const BUCKETS_MAX: u64 = 1_000_000;

pub(super) struct Scan<'a> {
    pub series: &'a Series,
    /// The open bucket of the rule that writes to it, if LATEST asks for that.
    pub latest: Option<Sample>,
    pub query: &'a Query,
    pub budget: &'a Budget,
}

/// The last sample of a series, or the open bucket that follows it.
pub(super) fn newest(series: &Series, latest: Option<Sample>) -> Option<Sample> {
    behind_last(series, latest).or(series.last())
}

fn behind_last(series: &Series, latest: Option<Sample>) -> Option<Sample> {
    latest.filter(|latest| series.last().is_none_or(|last| last.time < latest.time))
}

impl Scan<'_> {
    /// The rows in the order of the reply. `list`: which of the query's lists of aggregators.
    pub fn rows(&self, list: usize) -> Result<Vec<Sample>, Error> {
        let Query { from, to, is_reverse, count, .. } = *self.query;
        if count == usize::MAX && self.query.times.is_none() {
            self.budget.expect(self.series.cost_of(from, to) * SAMPLE_NS)?;
        }
        if let Some(aggregation) = &self.query.aggregation {
            return self.aggregated(aggregation, &aggregation.lists[list]);
        }
        let mut rows = Vec::new();
        self.each_run(from, to, is_reverse, |run| {
            let run = &run[..run.len().min(count - rows.len())];
            count_values(self.budget, run.len())?;
            rows.extend_from_slice(run);
            Ok(rows.len() < count)
        })?;
        Ok(rows)
    }

    /// Calls `each` with the samples that pass the filters, until it returns false.
    fn each_run(
        &self,
        from: u64,
        to: u64,
        is_reverse: bool,
        mut each: impl FnMut(&[Sample]) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let Query { times, values, .. } = self.query;
        let (from, to) =
            times.as_ref().map_or((from, to), |times| (from.max(times[0]), to.min(times[times.len() - 1])));
        let passes = |sample: &Sample| {
            values.is_none_or(|(min, max)| (min..=max).contains(&sample.value))
                && times.as_ref().is_none_or(|times| times.binary_search(&sample.time).is_ok())
        };
        let latest = behind_last(self.series, self.latest)
            .filter(|own| (from..=to).contains(&own.time) && passes(own));
        let mut runs = self.series.runs(from, to, is_reverse);
        let mut goes_on = !is_reverse || each(latest.as_slice())?;
        while goes_on && let Some(run) = runs.next_run() {
            self.budget.spend(run.capacity() * SAMPLE_NS)?;
            if times.is_some() || values.is_some() {
                run.retain(passes);
            }
            goes_on = each(run)?;
        }
        if goes_on && !is_reverse { each(latest.as_slice()).map(drop) } else { Ok(()) }
    }

    fn find(
        &self,
        from: u64,
        to: u64,
        is_reverse: bool,
        mut is_wanted: impl FnMut(&Sample) -> bool,
    ) -> Result<Option<Sample>, Error> {
        let mut found = None;
        self.each_run(from, to, is_reverse, |run| {
            found = run.iter().copied().find(&mut is_wanted);
            Ok(found.is_none())
        })?;
        Ok(found)
    }

    fn aggregated(
        &self,
        aggregation: &Aggregation,
        aggregators: &[Aggregator],
    ) -> Result<Vec<Sample>, Error> {
        let Some((from, to)) = self.reported_times(aggregation, aggregators)? else { return Ok(Vec::new()) };
        let has_twa = aggregators.contains(&Aggregator::Twa);
        let looks_back = has_twa || aggregation.has_empty && aggregators.contains(&Aggregator::Last);
        let previous =
            if looks_back && from > 0 { self.find(0, from - 1, true, Sample::is_number)? } else { None };
        let mut rows = Bucketing {
            scan: self,
            aggregation,
            accumulators: aggregators
                .iter()
                .map(|own| Accumulator::new(*own, Bucket::default(), None))
                .collect(),
            bucket: Bucket::default(),
            previous,
            next: has_twa.then(Sample::default),
            rows: Vec::new(),
            rows_left: self.query.count,
        };
        rows.open(from);
        self.each_run(from, to, false, |run| rows.add(run))?;
        let mut rows = rows.finish(to)?;
        if self.query.is_reverse {
            rows.reverse();
            rows.chunks_exact_mut(aggregators.len()).for_each(<[Sample]>::reverse);
        }
        Ok(rows)
    }

    /// The part of the range whose buckets are reported. EMPTY reports none before the first sample of the series or behind its last.
    fn reported_times(
        &self,
        aggregation: &Aggregation,
        aggregators: &[Aggregator],
    ) -> Result<Option<(u64, u64)>, Error> {
        let Query { mut from, mut to, is_reverse, count, .. } = *self.query;
        let buckets = aggregation.buckets;
        if aggregation.has_empty && from <= to {
            let end = |is_last| self.find(0, Sample::TIME_MAX, is_last, |_| true);
            let Some((first, last)) = end(false)?.zip(end(true)?) else { return Ok(None) };
            (from, to) = (from.max(first.time), to.min(last.time));
            if (to.saturating_sub(buckets.at(from).start) / buckets.duration_ms + 1).min(count as u64)
                > BUCKETS_MAX
            {
                return Err(refusal!("EMPTY would report more than 1000000 buckets"));
            }
            if is_reverse {
                from = from
                    .max(buckets.at(to).end.saturating_sub(buckets.duration_ms.saturating_mul(count as u64)));
            }
        } else if is_reverse && count != usize::MAX {
            let (mut start, mut left) = (u64::MAX, count);
            self.find(from, to, true, |sample| {
                if sample.time < start && aggregators.iter().any(|own| own.takes(sample.value)) {
                    (start, left) = (buckets.at(sample.time).start, left - 1);
                }
                left == 0
            })?;
            from = from.max(start);
        }
        Ok((from <= to).then_some((from, to)))
    }
}

/// Makes rows of samples that come in order.
struct Bucketing<'a> {
    scan: &'a Scan<'a>,
    aggregation: &'a Aggregation,
    accumulators: SmallVec<[Accumulator; 1]>,
    bucket: Bucket,
    /// The last sample so far that is a number.
    previous: Option<Sample>,
    /// The first such sample behind the bucket that was closed last. `None`: there is none, or no aggregator needs it.
    next: Option<Sample>,
    rows: Vec<Sample>,
    rows_left: usize,
}

impl Bucketing<'_> {
    fn open(&mut self, time: u64) {
        let (Query { from, to, .. }, bucket) = (self.scan.query, self.aggregation.buckets.at(time));
        let within = Bucket { start: bucket.start.max(*from), end: bucket.end.min(*to) };
        self.accumulators
            .iter_mut()
            .for_each(|own| *own = Accumulator::new(own.aggregator, within, self.previous));
        self.bucket = bucket;
    }

    /// False: there are enough rows.
    fn add(&mut self, mut run: &[Sample]) -> Result<bool, Error> {
        self.scan.budget.spend(run.len() * 2 * (self.accumulators.len() - 1))?;
        while self.rows_left > 0
            && let Some(last) = run.last()
        {
            let is_inside = |sample: &&Sample| sample.time < self.bucket.end;
            let len = if is_inside(&last) { run.len() } else { run.iter().take_while(is_inside).count() };
            let inside = run.split_off(..len).expect("it is a part of it");
            self.accumulators.iter_mut().for_each(|accumulator| accumulator.add(inside));
            self.previous = inside.iter().copied().rfind(Sample::is_number).or(self.previous);
            if let Some(behind) = run.first() {
                self.close(Some(*behind))?;
                self.open(if self.aggregation.has_empty { self.bucket.end } else { behind.time });
            }
        }
        Ok(self.rows_left > 0)
    }

    fn finish(mut self, to: u64) -> Result<Vec<Sample>, Error> {
        while self.rows_left > 0 {
            self.close(None)?;
            if !self.aggregation.has_empty || self.bucket.end > to {
                break;
            }
            self.open(self.bucket.end);
        }
        Ok(self.rows)
    }

    /// `behind`: the next sample, if it is at hand.
    fn close(&mut self, behind: Option<Sample>) -> Result<(), Error> {
        if !self.aggregation.has_empty && !self.accumulators.iter().any(|own| own.has_value) {
            return Ok(());
        }
        let end = self.bucket.end.min(self.scan.query.to + 1);
        if self.next.is_some_and(|next| next.time < end) {
            self.next = match behind.filter(Sample::is_number) {
                None => self.scan.find(end, Sample::TIME_MAX, false, Sample::is_number)?,
                at_hand => at_hand,
            };
        }
        count_values(self.scan.budget, self.accumulators.len())?;
        let time = (self.bucket.start + self.aggregation.offset_ms).min(Sample::TIME_MAX);
        self.rows.extend(self.accumulators.iter().map(|own| Sample { time, value: own.value(self.next) }));
        self.rows_left -= 1;
        Ok(())
    }
}
