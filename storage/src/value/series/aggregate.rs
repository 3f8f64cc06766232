//! One number for the samples of a bucket of time. Sums add in the order of time, so that they have the digits that Redis gives.

use super::Sample;

/// The numbers are those of files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Aggregator {
    Min = 1,
    Max = 2,
    Sum = 3,
    Avg = 4,
    Count = 5,
    First = 6,
    Last = 7,
    Range = 8,
    StdP = 9,
    StdS = 10,
    VarP = 11,
    VarS = 12,
    /// The average over time of the line through the samples.
    Twa = 13,
    CountNan = 14,
    CountAll = 15,
}
use Aggregator::*;

impl Aggregator {
    pub const ALL: [Aggregator; 15] =
        [Min, Max, Sum, Avg, Count, First, Last, Range, StdP, StdS, VarP, VarS, Twa, CountNan, CountAll];
    const NAMES: [&str; 15] = [
        "min", "max", "sum", "avg", "count", "first", "last", "range", "std.p", "std.s", "var.p", "var.s",
        "twa", "countnan", "countall",
    ];

    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize - 1]
    }
    /// In any case.
    pub fn named(name: &[u8]) -> Option<Aggregator> {
        Self::ALL.into_iter().find(|own| own.name().as_bytes().eq_ignore_ascii_case(name))
    }
    /// Whether a sample with this value counts.
    #[inline]
    pub fn takes(self, value: f64) -> bool {
        self == CountAll || value.is_nan() == (self == CountNan)
    }
}

/// Time in parts of equal length. Both numbers are at most [`Sample::TIME_MAX`], and the length is not 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Buckets {
    pub duration_ms: u64,
    /// A time at which a bucket begins.
    pub alignment: u64,
}

/// The times from `start` on and before `end`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Bucket {
    pub start: u64,
    pub end: u64,
}

impl Buckets {
    /// The bucket of a time. One that would begin before 0 begins there.
    #[inline]
    pub fn at(self, time: u64) -> Bucket {
        let passed = (time as i64 - self.alignment as i64).rem_euclid(self.duration_ms as i64) as u64;
        Bucket { start: time.saturating_sub(passed), end: time + (self.duration_ms - passed) }
    }
}

/// What an aggregator knows of the samples so far. Files hold the fields that its aggregator uses.
#[derive(Clone, Copy, Debug)]
pub struct Accumulator {
    pub aggregator: Aggregator,
    /// A sample has counted.
    pub has_value: bool,
    /// The sum, the count, the first or last value, or the area below the line.
    pub(crate) total: f64,
    pub(crate) squares: f64,
    pub(crate) count: u64,
    pub(crate) min: f64,
    pub(crate) max: f64,
    /// The sum of an average has become too large, so `total` is the average itself.
    pub(crate) is_mean: bool,
    /// For [`Twa`]: the latest sample, which may be before the bucket.
    pub(crate) previous: Option<Sample>,
    pub(crate) bucket: Bucket,
    /// The times that the area covers.
    pub(crate) covered: Bucket,
}

impl Accumulator {
    /// `previous`: the last sample before the bucket that is a number. Only [`Twa`] needs the two.
    #[inline]
    pub fn new(aggregator: Aggregator, bucket: Bucket, previous: Option<Sample>) -> Accumulator {
        Accumulator {
            aggregator,
            has_value: false,
            total: 0.0,
            squares: 0.0,
            count: 0,
            min: f64::MAX,
            max: f64::MIN,
            is_mean: false,
            previous,
            bucket,
            covered: Bucket::default(),
        }
    }

    /// Takes the next samples of the bucket.
    #[inline]
    pub fn add(&mut self, samples: &[Sample]) {
        let aggregator = self.aggregator;
        let Some(first) = samples.iter().find(|sample| aggregator.takes(sample.value)) else { return };
        let numbers = || samples.iter().map(|sample| sample.value).filter(|value| !value.is_nan());
        if !self.has_value {
            (self.min, self.max) = (first.value, first.value);
        }
        match aggregator {
            Min | Max | Range => {
                let widened = |(min, max), v| (if v < min { v } else { min }, if v > max { v } else { max });
                (self.min, self.max) =
                    samples.iter().map(|sample| sample.value).fold((self.min, self.max), widened);
            }
            Sum => self.total = numbers().fold(self.total, |sum, value| sum + value),
            Avg => match samples.iter().fold(self.total, |sum, sample| sum + sample.value) {
                sum if sum.is_finite() && !self.is_mean => {
                    (self.total, self.count) = (sum, self.count.saturating_add(samples.len() as u64));
                }
                _ => numbers().for_each(|value| self.add_to_average(value)),
            },
            Count | CountNan | CountAll => {
                self.total += samples.iter().filter(|sample| aggregator.takes(sample.value)).count() as f64;
            }
            First if self.has_value => {}
            First => self.total = first.value,
            Last => self.total = numbers().next_back().unwrap_or(first.value),
            StdP | StdS | VarP | VarS => numbers().for_each(|value| {
                self.total += value;
                self.squares += value * value;
                self.count = self.count.saturating_add(1);
            }),
            Twa => samples
                .iter()
                .filter(|sample| !sample.value.is_nan())
                .for_each(|sample| self.add_area(*sample)),
        }
        self.has_value = true;
    }

    fn add_to_average(&mut self, value: f64) {
        let before = self.count as f64;
        self.count = self.count.saturating_add(1);
        if !self.is_mean && (self.total + value).is_finite() {
            self.total += value;
            return;
        }
        let weight = if std::mem::replace(&mut self.is_mean, true) { before } else { 1.0 };
        self.total = self.total * (weight / (before + 1.0)) + value / (before + 1.0);
    }

    fn add_area(&mut self, sample: Sample) {
        let from = match self.previous.replace(sample) {
            None => sample,
            Some(previous) if self.count == 0 => between(previous, sample, self.bucket.start),
            Some(previous) => previous,
        };
        if self.count == 0 {
            self.covered.start = from.time;
        }
        self.total += area(from, sample);
        (self.covered.end, self.count) = (sample.time, self.count.saturating_add(1));
    }

    /// The result. `next`: the first sample behind the bucket that is a number.
    #[inline]
    pub fn value(&self, next: Option<Sample>) -> f64 {
        let count = self.count as f64;
        match self.aggregator {
            Sum | Count | CountNan | CountAll => self.total,
            Twa => self.average_over_time(next),
            Last if !self.has_value => self.previous.map_or(f64::NAN, |sample| sample.value),
            _ if !self.has_value => f64::NAN,
            Min => self.min,
            Max => self.max,
            Range => self.max - self.min,
            Avg if !self.is_mean => self.total / count,
            Avg | First | Last => self.total,
            StdS | VarS if self.count == 1 => 0.0,
            VarP => self.variance(),
            VarS => self.variance() * count / (count - 1.0),
            StdP => self.variance().sqrt(),
            StdS => (self.variance() * count / (count - 1.0)).sqrt(),
        }
    }

    /// Rounding could leave less than 0.
    fn variance(&self) -> f64 {
        let count = self.count as f64;
        ((self.squares - self.total * self.total / count) / count).clamp(0.0, f64::INFINITY)
    }

    fn average_over_time(&self, next: Option<Sample>) -> f64 {
        let Some(last) = self.previous else { return f64::NAN };
        let at = |time| next.map(|next| between(last, next, time));
        if !self.has_value {
            let ends = at(self.bucket.start).zip(at(self.bucket.end));
            return ends.map_or(f64::NAN, |(start, end)| (start.value + end.value) / 2.0);
        }
        let end = at(self.bucket.end).unwrap_or(last);
        match end.time.abs_diff(self.covered.start) {
            0 => last.value,
            span => (self.total + area(last, end)) / span as f64,
        }
    }
}

/// The point of the line through two samples at a time.
fn between(from: Sample, to: Sample, time: u64) -> Sample {
    let rise = time.abs_diff(from.time) as f64 * (to.value - from.value) / to.time.abs_diff(from.time) as f64;
    Sample { time, value: from.value + rise }
}

fn area(from: Sample, to: Sample) -> f64 {
    (from.value + to.value) * to.time.abs_diff(from.time) as f64 / 2.0
}
