//! A time series: numbers by their time, with labels, a retention and rules of compaction, as RedisTimeSeries has them.
//!
//! Invariant: a sample that the retention has passed is gone for good, although its block is freed later. So copies of a series
//! answer alike, whatever blocks they have.

mod aggregate;
mod bits;
mod block;
pub(crate) mod gorilla;
mod labels;
mod rule;
pub(crate) mod samples;
#[cfg(test)]
mod tests;

pub use aggregate::{Accumulator, Aggregator, Bucket, Buckets};
pub use labels::{Label, Labels};
pub use rule::{Compacted, Rule};

use crate::keyspace::label_index::LISTED_BYTES;
use samples::Samples;
use std::ops::Range;
use std::sync::Arc;

/// A value at a time in ms.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Sample {
    pub time: u64,
    pub value: f64,
}

impl Sample {
    pub const TIME_MAX: u64 = i64::MAX as u64;

    /// Of a value that was computed. Processors give NaN different signs, and replicas must have the same bits.
    #[inline]
    pub fn new(time: u64, value: f64) -> Sample {
        Sample { time, value: if value.is_nan() { f64::NAN } else { value } }
    }
    #[inline]
    pub fn is_number(&self) -> bool {
        !self.value.is_nan()
    }
}

/// What becomes of a sample whose time is taken. The numbers are those of files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DuplicatePolicy {
    Block = 1,
    Last = 2,
    First = 3,
    Min = 4,
    Max = 5,
    Sum = 6,
}

impl DuplicatePolicy {
    pub const ALL: [Self; 6] = [Self::Block, Self::Last, Self::First, Self::Min, Self::Max, Self::Sum];
    pub const NAMES: &[&str] = &["block", "last", "first", "min", "max", "sum"];

    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize - 1]
    }
    /// In any case.
    pub fn named(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|own| own.name().as_bytes().eq_ignore_ascii_case(name))
    }
    /// The value that stays. `None`: the new one is refused.
    pub fn resolve(self, old: f64, new: f64) -> Option<f64> {
        match self {
            Self::Block => None,
            Self::Last => Some(if new.is_nan() { old } else { new }),
            Self::First => Some(if old.is_nan() { new } else { old }),
            _ if old.is_nan() != new.is_nan() => None,
            Self::Min => Some(if old < new { old } else { new }),
            Self::Max => Some(if old > new { old } else { new }),
            Self::Sum => Some(old + new),
        }
    }
}

/// What TS.CREATE and TS.ALTER set, but for the labels.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Options {
    /// How much older than the last sample another may be; 0: any age.
    pub retention_ms: u64,
    /// This and the next are for files. Memory has one form for all.
    pub chunk_bytes: u32,
    pub is_compressed: bool,
    /// `None`, in files of Redis Stack 7: the server's.
    pub policy: Option<DuplicatePolicy>,
    /// A sample is dropped if its time and its value are both so close to those of the last.
    pub ignore: (u64, f64),
}

impl Options {
    pub const CHUNK_BYTES: std::ops::RangeInclusive<u32> = 48..=1 << 20;

    /// `None`: no chunk has this size.
    pub fn chunk_bytes_of(bytes: i64) -> Option<u32> {
        u32::try_from(bytes).ok().filter(|bytes| Self::CHUNK_BYTES.contains(bytes) && bytes.is_multiple_of(8))
    }
}

impl Default for Options {
    fn default() -> Options {
        let policy = Some(DuplicatePolicy::Block);
        Options { retention_ms: 0, chunk_bytes: 4096, is_compressed: true, policy, ignore: (0, 0.0) }
    }
}

/// See the module's head. A copy shares the labels and all samples but the last few hundred.
#[derive(Clone)]
pub struct Series(Box<Inner>);

#[derive(Clone)]
struct Inner {
    samples: Samples,
    labels: Labels,
    retention_ms: u64,
    chunk_bytes: u32,
    is_compressed: bool,
    policy: Option<DuplicatePolicy>,
    rare: Option<Box<Rare>>,
}

// The allocator's next class is a quarter larger.
const _: () = assert!(size_of::<Inner>() == 128);

/// What most series do not have.
#[derive(Clone, Default)]
struct Rare {
    ignore: (u64, f64),
    source: Option<Arc<[u8]>>,
    rules: Vec<Rule>,
}

/// Changes for the destinations of rules, in order.
pub type Compactions = Vec<(Arc<[u8]>, Compacted)>;

impl Series {
    pub fn new(labels: Labels, options: Options) -> Series {
        Series::with_samples(labels, options, Samples::default())
    }
    pub(crate) fn with_samples(labels: Labels, options: Options, samples: Samples) -> Series {
        let Options { retention_ms, chunk_bytes, is_compressed, policy, ignore } = options;
        let rare = (ignore != (0, 0.0)).then(|| Box::new(Rare { ignore, ..Rare::default() }));
        let mut series = Series(Box::new(Inner {
            samples,
            labels,
            retention_ms,
            chunk_bytes,
            is_compressed,
            policy,
            rare,
        }));
        series.free_passed();
        series
    }

    /// Asks the CPU for these series, and then for their newest samples.
    pub(crate) fn prefetch_all(all: &[&Series]) {
        all.iter().for_each(|series| crate::value::cpu_prefetch::prefetch_value(&*series.0));
        all.iter().for_each(|series| series.0.samples.prefetch_end());
    }

    #[inline]
    pub fn options(&self) -> Options {
        let Inner { retention_ms, chunk_bytes, is_compressed, policy, .. } = *self.0;
        let ignore = self.0.rare.as_ref().map_or((0, 0.0), |rare| rare.ignore);
        Options { retention_ms, chunk_bytes, is_compressed, policy, ignore }
    }
    pub fn set_options(&mut self, options: Options) {
        self.remove_passed();
        if options.ignore != self.options().ignore {
            self.0.rare.get_or_insert_default().ignore = options.ignore;
        }
        (self.0.retention_ms, self.0.policy) = (options.retention_ms, options.policy);
        (self.0.chunk_bytes, self.0.is_compressed) = (options.chunk_bytes, options.is_compressed);
        self.free_passed();
    }

    #[inline]
    pub fn labels(&self) -> &Labels {
        &self.0.labels
    }
    /// At a key, this and [`Series::set_links`] go through [`crate::EntryMut::value_mut`], so that the index of labels follows.
    pub fn set_labels(&mut self, labels: Labels) {
        self.0.labels = labels;
    }
    pub fn rename(&mut self, key: &[u8]) {
        self.0.labels = Labels::new(key, self.0.labels.iter());
    }
    /// It is about to be stored at a key. A copy under another name is no part of the original's rules.
    pub(crate) fn settle_at(&mut self, key: &[u8]) {
        if self.labels().key() != key {
            self.rename(key);
            self.set_links(None, Vec::new());
        }
    }

    /// The series that has, or had, a rule for this one.
    pub fn source(&self) -> Option<&Arc<[u8]>> {
        self.0.rare.as_ref()?.source.as_ref()
    }
    /// Also those whose destination is gone.
    #[inline]
    pub fn rules(&self) -> &[Rule] {
        self.0.rare.as_ref().map_or(&[], |rare| &rare.rules)
    }
    pub fn rule_for(&self, destination: &[u8]) -> Option<&Rule> {
        self.rules().iter().find(|rule| *rule.destination == *destination)
    }
    /// The keys of its source and its destinations.
    pub fn partners(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.source().into_iter().chain(self.rules().iter().map(|rule| &rule.destination))
    }
    pub fn set_links(&mut self, source: Option<Arc<[u8]>>, mut rules: Vec<Rule>) {
        let ignore = self.options().ignore;
        let is_needed = source.is_some() || !rules.is_empty() || ignore != (0, 0.0);
        rules.shrink_to_fit();
        self.0.rare = is_needed.then(|| Box::new(Rare { ignore, source, rules }));
    }

    /// An empty series with the same options, labels and rules.
    pub fn description(&self) -> Series {
        let mut empty = Series::new(self.labels().clone(), self.options());
        empty.describe_as(self);
        empty
    }
    /// Takes the options, labels and rules of another series. A rule that it has already keeps its open bucket.
    pub fn describe_as(&mut self, other: &Series) {
        let kept = |new: &Rule| match self.rule_for(&new.destination) {
            Some(own) if (own.buckets, own.aggregator()) == (new.buckets, new.aggregator()) => own.clone(),
            _ => Rule::new(&new.destination, new.aggregator(), new.buckets),
        };
        self.set_links(other.source().cloned(), other.rules().iter().map(kept).collect());
        self.set_labels(Labels::new(self.labels().key(), other.labels().iter()));
        self.set_options(other.options());
    }

    #[inline]
    pub fn last(&self) -> Option<Sample> {
        self.0.samples.last()
    }
    /// The earliest time that the retention allows.
    #[inline]
    pub fn time_min(&self) -> u64 {
        let last = self.last().filter(|_| self.0.retention_ms > 0);
        last.map_or(0, |last| last.time.saturating_sub(self.0.retention_ms))
    }
    pub fn get(&self, time: u64) -> Option<f64> {
        let last = self.last().filter(|last| last.time >= time && self.0.samples.may_have(time))?;
        Some(if last.time == time { last } else { self.runs(time, time, false).find(|_| true)? }.value)
    }
    /// Samples within the retention.
    pub fn items(&self) -> u64 {
        let passed = |min| self.0.samples.unpacked(0).partition_point(|sample| sample.time < min) as u64;
        self.0.samples.len() as u64 - Some(self.time_min()).filter(|min| *min > 0).map_or(0, passed)
    }
    /// The samples from this time on, or at most one block more. It unpacks none.
    #[doc(hidden)]
    pub fn count_from(&self, from: u64) -> u64 {
        self.0.samples.len_from(self.0.samples.parts(from.max(self.time_min()), u64::MAX).start) as u64
    }
    /// About how many samples are unpacked to read these times.
    pub fn cost_of(&self, from: u64, to: u64) -> usize {
        self.0.samples.len_about(self.0.samples.parts(from, to))
    }
    /// The first and the last time, the samples and the bytes of each block. The times of an empty one are `u64::MAX`.
    pub fn blocks(&self) -> impl Iterator<Item = [u64; 4]> {
        self.0.samples.outline()
    }
    pub fn block_count(&self) -> usize {
        self.0.samples.parts(0, u64::MAX).len()
    }
    #[inline]
    pub(crate) fn heap_bytes(&self) -> usize {
        let rare = self.0.rare.as_ref().map_or(0, |rare| {
            size_of::<Rare>()
                + size_of_val(&rare.rules[..])
                + self.partners().map(|key| 16 + key.len()).sum::<usize>()
        });
        size_of::<Inner>() + LISTED_BYTES + self.0.labels.bytes() + self.0.samples.heap_bytes() + rare
    }

    /// The samples from one time to another.
    pub fn runs(&self, from: u64, to: u64, is_reverse: bool) -> Runs<'_> {
        let (samples, from) = (&self.0.samples, from.max(self.time_min()));
        Runs { samples, parts: samples.parts(from, to), from, to, is_reverse, run: Vec::new() }
    }
    /// All samples as they are now, whatever becomes of the series.
    pub fn iter(&self) -> impl Iterator<Item = Sample> + Send + use<> {
        let (samples, min) = (self.0.samples.clone(), self.time_min());
        let parts = samples.parts(min, Sample::TIME_MAX);
        parts.flat_map(move |part| samples.unpacked(part)).filter(move |sample| sample.time >= min)
    }

    /// Whether a sample of this time is the latest, cannot be ignored and closes no bucket.
    #[inline]
    pub fn is_plain_at(&self, time: u64) -> bool {
        self.last().is_none_or(|last| time > last.time + self.options().ignore.0)
            && self.rules().iter().all(|rule| rule.is_open_at(time))
    }
    /// Appends such a sample. False: it is none.
    #[inline]
    pub fn try_append(&mut self, sample: Sample) -> bool {
        if !self.is_plain_at(sample.time) {
            return false;
        }
        if let Some(rare) = &mut self.0.rare {
            rare.rules.iter_mut().for_each(|rule| _ = rule.appended(sample));
        }
        self.0.samples.push(sample);
        self.free_passed();
        true
    }

    /// Adds a sample, or replaces the one of its time. One that the retention has passed is dropped.
    pub fn put(&mut self, sample: Sample) -> Compactions {
        if sample.time < self.time_min() {
            return Vec::new();
        }
        let is_latest = self.last().is_none_or(|last| last.time < sample.time);
        self.0.samples.put(sample);
        self.free_passed();
        self.tell_rules(
            |rule, series| if is_latest { rule.appended(sample) } else { rule.changed(series, sample.time) },
        )
    }

    /// Removes the samples from one time to another. Returns how many they were.
    pub fn remove(&mut self, from: u64, to: u64) -> (usize, Compactions) {
        let Some(to) = self.last().map(|last| last.time.min(to)).filter(|to| from <= *to) else {
            return (0, Vec::new());
        };
        self.remove_passed();
        (self.0.samples.remove(from, to), self.tell_rules(|rule, series| rule.removed(series, from, to)))
    }

    fn tell_rules<I: IntoIterator<Item = Compacted>>(
        &mut self,
        tell: impl Fn(&mut Rule, &Series) -> I,
    ) -> Compactions {
        let (mut rare, mut all) = (self.0.rare.take(), Vec::new());
        for rule in rare.iter_mut().flat_map(|rare| &mut rare.rules) {
            all.extend(tell(rule, self).into_iter().map(|change| (rule.destination.clone(), change)));
        }
        self.0.rare = rare;
        all
    }

    #[inline]
    fn free_passed(&mut self) {
        if self.0.retention_ms > 0 {
            let min = self.time_min();
            self.0.samples.free_before(min);
        }
    }
    /// Comes before whatever may lower [`Series::time_min`].
    fn remove_passed(&mut self) {
        if let Some(to) = self.time_min().checked_sub(1) {
            self.0.samples.remove(0, to);
        }
    }
}

/// Reads samples block by block.
pub struct Runs<'a> {
    samples: &'a Samples,
    parts: Range<usize>,
    from: u64,
    to: u64,
    is_reverse: bool,
    run: Vec<Sample>,
}

impl Runs<'_> {
    /// The next samples in the order that was asked for, which may be none. The caller may change them.
    pub fn next_run(&mut self) -> Option<&mut Vec<Sample>> {
        let part = if self.is_reverse { self.parts.next_back() } else { self.parts.next() }?;
        let run = &mut self.run;
        self.samples.unpack(part, run);
        run.truncate(run.partition_point(|sample| sample.time <= self.to));
        run.drain(..run.partition_point(|sample| sample.time < self.from));
        if self.is_reverse {
            run.reverse();
        }
        Some(run)
    }
    pub fn find(mut self, is_wanted: impl Fn(&Sample) -> bool) -> Option<Sample> {
        loop {
            if let Some(sample) = self.next_run()?.iter().copied().find(&is_wanted) {
                return Some(sample);
            }
        }
    }
}
