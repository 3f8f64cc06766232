//! Numbers of the last day, for the charts: by seconds for 10 minutes, by ten seconds for 6 hours, by minutes for a day.
//!
//! A point tells what happened per second, as the difference of counters, and the highest value of everything else. What
//! is not known is a gap: the time before the start, a pause of the process, and counters that went back (CONFIG RESETSTAT).
//!
//! All points of a day take less than a megabyte. Memory is allocated as they come.

use engine::histogram;
use proto::Now;
use std::collections::VecDeque;
use std::sync::Arc;

/// How the numbers of several nodes become one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Join {
    Sum,
    /// The worst node is shown.
    Highest,
    /// The mean, in which a node counts for as much as it has commands.
    Mean,
}

/// What a point consists of. The first [`COUNTERS`] are differences of counters, and the last two are made from a histogram.
pub const METRICS: [(&str, Join); 30] = [
    ("reads", Join::Sum),
    ("writes", Join::Sum),
    ("others", Join::Sum),
    ("hits", Join::Sum),
    ("misses", Join::Sum),
    ("expired", Join::Sum),
    ("evicted", Join::Sum),
    ("errors", Join::Sum),
    ("net_in", Join::Sum),
    ("net_out", Join::Sum),
    ("connections", Join::Sum),
    ("cpu_us", Join::Sum),
    ("mirror_same", Join::Sum),
    ("mirror_different", Join::Sum),
    ("cold_hits", Join::Sum),
    ("cold_demoted", Join::Sum),
    ("cold_promoted", Join::Sum),
    ("memory", Join::Sum),
    ("memory_max", Join::Sum),
    ("rss", Join::Sum),
    ("keys", Join::Sum),
    ("clients", Join::Sum),
    ("blocked", Join::Sum),
    ("lag_s", Join::Highest),
    ("cold_bytes", Join::Sum),
    ("cold_disk_bytes", Join::Sum),
    ("cold_p99_us", Join::Highest),
    ("region_lag_s", Join::Highest),
    ("median_us", Join::Mean),
    ("p99_us", Join::Highest),
];
pub const COUNTERS: usize = 17;
const GAUGES: usize = METRICS.len() - COUNTERS - 2;

/// Values in the order of [`METRICS`]. NaN is a gap.
pub type Point = [f32; METRICS.len()];
pub(crate) const GAP: Point = [f32::NAN; METRICS.len()];

/// Seconds of a point, and how many points are kept.
pub(crate) const LEVELS: [(i64, usize); 3] = [(1, 600), (10, 2160), (60, 1440)];
const POINTS_MAX: usize = LEVELS[0].1 + LEVELS[1].1 + LEVELS[2].1;
const _: () = assert!(POINTS_MAX * size_of::<Point>() < 1 << 20);
/// Points for which room is made at a time.
const ROOM: usize = 60;
/// A busy machine may skip so many points: they get the mean. If more are missing, the process stood still.
pub(crate) const SKIPPED_MAX: i64 = 5;

/// What a node has counted up to a moment.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    pub counters: [u64; COUNTERS],
    pub gauges: [f32; GAUGES],
    /// How often commands took how long, as [`histogram`] counts.
    pub times: Vec<u32>,
    pub ticks_per_us: u64,
}

/// See the module's head.
pub struct History([Level; 3]);

/// Points of one length.
struct Level {
    step_s: i64,
    points_max: usize,
    /// Number of the first point since 1970.
    first: i64,
    points: VecDeque<Point>,
    current: Option<Current>,
}

/// A point that has begun.
struct Current {
    at: Now,
    totals: Arc<Totals>,
    highest: [f32; GAUGES],
}

/// Points that follow each other.
#[derive(Clone, Debug)]
pub struct Series {
    pub step_s: i64,
    /// Unix time at which the first point begins.
    pub from_s: i64,
    pub points: Vec<Point>,
}

impl Default for History {
    fn default() -> History {
        History(LEVELS.map(|(step_s, points_max)| Level {
            step_s,
            points_max,
            first: 0,
            points: VecDeque::new(),
            current: None,
        }))
    }
}

impl History {
    pub fn add(&mut self, now: Now, totals: Totals) {
        let totals = Arc::new(totals);
        self.0.iter_mut().for_each(|level| level.add(now, &totals));
    }

    /// Points that begin at `since_s` or later. `None`: there are none of this length.
    pub fn series(&self, step_s: i64, since_s: i64) -> Option<Series> {
        let level = self.0.iter().find(|level| level.step_s == step_s)?;
        let wanted = since_s.saturating_add(step_s - 1).div_euclid(step_s);
        let skipped = usize::try_from(wanted - level.first).unwrap_or(0).min(level.points.len());
        let from_s = (level.first + skipped as i64) * step_s;
        Some(Series { step_s, from_s, points: level.points.range(skipped..).copied().collect() })
    }
}

impl Level {
    fn number(&self, now: Now) -> i64 {
        now.wall.0.div_euclid(self.step_s * 1000)
    }

    fn add(&mut self, now: Now, totals: &Arc<Totals>) {
        if let Some(current) = &mut self.current {
            current.highest.iter_mut().zip(&totals.gauges).for_each(|(high, value)| *high = high.max(*value));
            let begun = current.at;
            let (number, next) = (self.number(begun), self.number(now));
            match next - number {
                // The same point, or the clock was set back a little.
                ..=0 if next > number - SKIPPED_MAX => return,
                // The clock was set: what is there belongs to another time.
                ..=0 => self.points.clear(),
                1..=SKIPPED_MAX => {
                    let point = self.current.as_ref().expect("just seen").point(now, totals);
                    (number..next).for_each(|number| self.push(number, point));
                }
                missing if missing <= self.points_max as i64 => {
                    (number..next).for_each(|number| self.push(number, GAP));
                }
                _ => self.points.clear(),
            }
        }
        self.current = Some(Current { at: now, totals: totals.clone(), highest: totals.gauges });
    }

    fn push(&mut self, number: i64, point: Point) {
        if self.points.len() == self.points_max {
            self.points.pop_front();
            self.first += 1;
        }
        if self.points.is_empty() {
            self.first = number;
        }
        if self.points.len() == self.points.capacity() {
            self.points.reserve_exact(ROOM);
        }
        self.points.push_back(point);
    }
}

impl Current {
    fn point(&self, now: Now, totals: &Totals) -> Point {
        let elapsed_s = now.mono.since(self.at.mono).as_secs_f32().max(0.001);
        let mut point = GAP;
        let (rates, others) = point.split_at_mut(COUNTERS);
        for (rate, (after, before)) in rates.iter_mut().zip(totals.counters.iter().zip(&self.totals.counters))
        {
            *rate = after.checked_sub(*before).map_or(f32::NAN, |count| count as f32 / elapsed_s);
        }
        let (gauges, percentiles) = others.split_at_mut(GAUGES);
        gauges.copy_from_slice(&self.highest);
        let pairs = totals.times.iter().zip(&self.totals.times);
        let times: Option<Vec<u32>> = pairs.map(|(after, before)| after.checked_sub(*before)).collect();
        for (value, percent) in percentiles.iter_mut().zip([50.0, 99.0]) {
            let ticks = times.as_ref().and_then(|times| histogram::percentile(times, percent));
            *value = ticks.map_or(f32::NAN, |ticks| ticks as f32 / totals.ticks_per_us.max(1) as f32);
        }
        point
    }
}

/// Makes one series of those of several nodes. It ends where the first of them ends, unless that one is far behind: else the
/// last points would lack what is on its way.
pub fn join(all: &[Series]) -> Option<Series> {
    let end = |series: &Series| series.from_s + series.points.len() as i64 * series.step_s;
    let full: Vec<&Series> = all.iter().filter(|series| !series.points.is_empty()).collect();
    let (step_s, last) = (all.first()?.step_s, full.iter().map(|s| end(s)).max());
    let Some(last) = last else { return all.first().cloned() };
    let until = full.iter().map(|s| end(s)).filter(|end| *end > last - SKIPPED_MAX * step_s).min()?;
    let from_s = full.iter().map(|series| series.from_s).min()?.min(until);
    let points = (from_s..until).step_by(step_s as usize).map(|at| {
        let at = |series: &&Series| {
            let index = usize::try_from((at - series.from_s) / step_s).ok().filter(|_| at >= series.from_s);
            index.and_then(|index| series.points.get(index).copied())
        };
        join_points(&full.iter().filter_map(at).collect::<Vec<_>>())
    });
    Some(Series { step_s, from_s, points: points.collect() })
}

fn join_points(points: &[Point]) -> Point {
    let mut joined = GAP;
    for (i, (_, join)) in METRICS.iter().enumerate() {
        let known = points.iter().filter(|point| !point[i].is_nan());
        joined[i] = match join {
            Join::Sum => known.map(|point| point[i]).reduce(|a, b| a + b).unwrap_or(f32::NAN),
            Join::Highest => known.map(|point| point[i]).fold(f32::NAN, f32::max),
            Join::Mean => {
                // Reads and writes. A node with a value had some.
                let weight = |point: &Point| (point[0] + point[1]).max(f32::MIN_POSITIVE);
                let (sum, weights) = known.fold((0.0, 0.0), |(sum, weights), point| {
                    (sum + point[i] * weight(point), weights + weight(point))
                });
                sum / weights
            }
        };
    }
    joined
}

/// How much of the replication stream there was at each of the last seconds, to tell for how long a replica has lacked some.
#[derive(Default)]
pub struct StreamEnds(VecDeque<u64>);

impl StreamEnds {
    /// Replicas acknowledge each second, so that less than this cannot be told from nothing.
    const KNOWN_S: usize = 2;
    const SECONDS_MAX: usize = 600;

    /// Adds the end of the stream now, a second after the last one. `is_lacking`: whether a replica has not acknowledged all
    /// before an offset. Returns the seconds.
    pub fn lag_s(&mut self, end: u64, is_lacking: impl Fn(u64) -> bool) -> usize {
        if self.0.back().is_some_and(|last| *last > end) {
            self.0.clear();
        }
        if self.0.len() > Self::SECONDS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(end);
        let lag = self.0.iter().rev().position(|end| !is_lacking(*end)).unwrap_or(self.0.len());
        if lag > Self::KNOWN_S { lag } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{Mono, WallMs};

    const START_S: i64 = 1_700_000_040;

    fn at(second: i64) -> Now {
        Now { mono: Mono::from_ms(second as u64 * 1000), wall: WallMs((START_S + second) * 1000) }
    }
    fn totals(reads: u64, memory: f32) -> Totals {
        let mut totals =
            Totals { times: vec![0; histogram::BUCKETS], ticks_per_us: 1000, ..Totals::default() };
        totals.counters[0] = reads;
        totals.gauges[0] = memory;
        totals.times[histogram::bucket(50_000)] = reads as u32;
        totals
    }
    fn reads(series: &Series) -> Vec<String> {
        series.points.iter().map(|point| point[0].to_string()).collect()
    }

    #[test]
    fn counters_become_rates_and_a_reset_is_a_gap() {
        let mut history = History::default();
        for (second, count) in [(0, 1000), (1, 1010), (2, 1030), (3, 5), (4, 10)] {
            history.add(at(second), totals(count, second as f32));
        }
        let series = history.series(1, 0).expect("a length");
        assert_eq!(
            (series.from_s, reads(&series)),
            (START_S, ["10", "20", "NaN", "5"].map(String::from).into())
        );
        let [memory, median] = [COUNTERS, METRICS.len() - 2].map(|i| series.points[1][i]);
        assert_eq!(memory, 2.0);
        assert!((50.0..60.0).contains(&median), "{median}");
        assert_eq!(reads(&history.series(1, START_S + 3).expect("a length")), ["5"]);
        assert_eq!(history.series(1, START_S + 99).expect("a length").points.len(), 0);
        assert!(history.series(7, 0).is_none());
    }

    #[test]
    fn a_late_look_is_spread_and_a_pause_is_a_gap() {
        let mut history = History::default();
        for (second, count) in [(0, 0), (3, 30), (20, 1000), (21, 1001)] {
            history.add(at(second), totals(count, 0.0));
        }
        let series = reads(&history.series(1, 0).expect("a length"));
        assert_eq!(series[..4], ["10", "10", "10", "NaN"]);
        assert_eq!((series.len(), series[20].as_str()), (21, "1"));
        assert_eq!(reads(&history.series(10, 0).expect("a length")), ["50", "50"]);
        // The clock is set: points of another time do not stay.
        history.add(Now { mono: at(22).mono, wall: WallMs(0) }, totals(1001, 0.0));
        assert_eq!(history.series(1, 0).expect("a length").points.len(), 0);
    }

    #[test]
    fn a_day_takes_less_than_a_megabyte() {
        let mut history = History::default();
        (0..90_000).for_each(|second| history.add(at(second), totals(second as u64, 0.0)));
        let kept: Vec<usize> = history.0.iter().map(|level| level.points.len()).collect();
        assert_eq!(kept, [600, 2160, 1440]);
        let bytes: usize = history.0.iter().map(|level| level.points.capacity() * size_of::<Point>()).sum();
        assert!(bytes < 1 << 20, "{bytes}");
        assert_eq!(history.series(60, 0).expect("a length").points[0][0], 1.0);
    }

    #[test]
    fn nodes_are_joined_up_to_the_end_of_the_slowest() {
        let series = |from_s: i64, reads: &[f32]| {
            let point = |reads: &f32| {
                let mut point = [1.0; METRICS.len()];
                (point[0], point[1], point[METRICS.len() - 2]) = (*reads, 0.0, *reads);
                point
            };
            Series { step_s: 1, from_s, points: reads.iter().map(point).collect() }
        };
        let all = [series(10, &[1.0, 2.0, 3.0]), series(11, &[6.0]), series(2, &[9.0]), series(0, &[])];
        let joined = join(&all).expect("some");
        assert_eq!((joined.from_s, joined.points.len()), (2, 10));
        let last = joined.points[9];
        assert_eq!((last[0], last[METRICS.len() - 1], last[METRICS.len() - 2]), (8.0, 1.0, 5.0));
        assert!(joined.points[3][0].is_nan());
    }

    #[test]
    fn a_lag_is_told_from_the_time_between_acknowledgements() {
        let mut ends = StreamEnds::default();
        let mut look = |end: u64, acked: u64| ends.lag_s(end, |offset| offset > acked);
        assert_eq!([look(10, 10), look(20, 10), look(30, 10), look(40, 10), look(50, 50)], [0, 0, 0, 3, 0]);
        assert_eq!(look(5, 0), 0, "another stream");
    }
}
