//! The history of a cluster, from the histories of its nodes.
//!
//! Invariant: a sum that has every node never changes. It is kept here, so it outlasts a node that fails or restarts.
//! Invariant: a sum that lacks a node is marked, so nobody takes it for less traffic.
//!
//! Nodes are asked with the login of a page's user. So only what some page has asked for is kept.

use super::roster::Roster;
use crate::observe::history::{GAP, Join, LEVELS, METRICS, Point, SKIPPED_MAX, Series, join};
use std::collections::BTreeMap;

/// What a node has answered.
pub struct Part<'a> {
    pub id: &'a str,
    pub series: &'a Series,
    /// It is a primary with slots, so its keys and its memory count.
    pub is_owner: bool,
}

/// One point of a cluster.
#[derive(Clone, Copy)]
pub struct Sum {
    pub all: Point,
    /// Of the primaries alone. Replicas hold the same keys, and add no room.
    pub primaries: Point,
    /// Nodes that ran at that time, and whose numbers are not known.
    pub missing: usize,
}

/// Points that follow each other, as in [`Series`].
pub struct Sums {
    pub step_s: i64,
    pub from_s: i64,
    pub points: Vec<Sum>,
}

/// The sums that had every node, by step and by time. They take less than 3 MiB.
#[derive(Default)]
pub struct Past(BTreeMap<i64, BTreeMap<i64, Sum>>);

impl Past {
    /// The sums from `since_s` on. `excused`: nodes that keep no history. `None`: there are no parts.
    pub fn sums(&mut self, parts: &[Part], roster: &Roster, excused: &[&str], since_s: i64) -> Option<Sums> {
        let first = parts.first()?.series;
        let (step_s, until_s) = (first.step_s, until_s(parts));
        let (_, points_max) = LEVELS.into_iter().find(|(known_s, _)| *known_s == step_s)?;
        let oldest_s = until_s - step_s * points_max as i64;
        let kept = self.0.entry(step_s).or_default();
        let begins =
            parts.iter().filter(|part| !part.series.points.is_empty()).map(|part| part.series.from_s);
        let kept_from_s = kept.range(since_s..).next().map(|(at_s, _)| *at_s);
        let from_s = begins.chain(kept_from_s).min().unwrap_or(until_s).clamp(oldest_s, until_s);
        let times = || (from_s..until_s).step_by(step_s as usize);
        let all = joined(parts.iter(), times, |point| point);
        let primaries = joined(parts.iter().filter(|part| part.is_owner), times, without_limit_as_infinite);
        let series_of: BTreeMap<&str, &Series> = parts.iter().map(|part| (part.id, part.series)).collect();
        let points = times().enumerate().map(|(i, at_s)| {
            let is_known =
                |id: &&str| series_of.get(id).is_some_and(|series| point_at(series, at_s).is_some());
            let missing =
                roster.online(at_s, step_s).filter(|id| !is_known(id) && !excused.contains(id)).count();
            let primaries = primaries.get(i).unwrap_or(&GAP).map(|n| if n.is_infinite() { 0.0 } else { n });
            let sum = Sum { all: all[i], primaries, missing };
            match missing {
                0 => *kept.entry(at_s).or_insert(sum),
                _ => kept.get(&at_s).copied().unwrap_or(sum),
            }
        });
        let points = points.collect();
        while kept.len() > points_max {
            kept.pop_first();
        }
        Some(Sums { step_s, from_s, points })
    }

    /// Drops what lies in the future, after the clock was set back.
    pub fn forget_after(&mut self, now_s: i64) {
        self.0.values_mut().for_each(|kept| drop(kept.split_off(&(now_s + SKIPPED_MAX))));
    }
}

impl Sum {
    /// The same with gaps in place of sums that lack a node.
    pub fn or_gap(mut self) -> Sum {
        for (i, _) in METRICS.iter().enumerate().filter(|(_, (_, join))| *join == Join::Sum) {
            if self.missing > 0 {
                (self.all[i], self.primaries[i]) = (f32::NAN, f32::NAN);
            }
        }
        self
    }
}

/// Where the first history ends, unless that one is far behind. Later points of that node are on their way.
fn until_s(parts: &[Part]) -> i64 {
    let ends = parts.iter().map(|Part { series, .. }| {
        (series.from_s + series.points.len() as i64 * series.step_s, series.step_s)
    });
    let last_s = ends.clone().map(|(end_s, _)| end_s).max().unwrap_or(0);
    let near = ends.filter(|(end_s, step_s)| *end_s > last_s - SKIPPED_MAX * step_s);
    near.map(|(end_s, _)| end_s).min().unwrap_or(last_s)
}

/// A point for each of the times. There are none without parts.
fn joined<'a, T: Iterator<Item = i64>>(
    parts: impl Iterator<Item = &'a Part<'a>>,
    times: impl Fn() -> T,
    adapt: fn(Point) -> Point,
) -> Vec<Point> {
    let aligned = parts.map(|part| {
        let points = times().map(|at_s| point_at(part.series, at_s).map_or(GAP, adapt)).collect();
        Series { step_s: 1, from_s: 0, points }
    });
    join(&aligned.collect::<Vec<_>>()).map_or(Vec::new(), |series| series.points)
}

fn point_at(series: &Series, at_s: i64) -> Option<Point> {
    let index = usize::try_from((at_s - series.from_s).div_euclid(series.step_s)).ok()?;
    series.points.get(index).copied().filter(|point| point.iter().any(|number| !number.is_nan()))
}

/// One primary without `maxmemory` leaves the cluster without a limit.
fn without_limit_as_infinite(mut point: Point) -> Point {
    let limit = &mut point[column("memory_max")];
    if *limit == 0.0 {
        *limit = f32::INFINITY;
    }
    point
}

/// The place of a metric in a point.
pub fn column(name: &str) -> usize {
    METRICS.iter().position(|(known, _)| *known == name).expect("a metric of ours")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes `a` and `b` run from second 10 on. `b` ends after second 11.
    fn roster() -> Roster {
        let mut roster = Roster::default();
        for now_s in 10..14 {
            roster.note_members(vec![("a".into(), true), ("b".into(), now_s < 12)], now_s);
        }
        roster
    }
    fn series(from_s: i64, values: &[f32]) -> Series {
        Series { step_s: 1, from_s, points: values.iter().map(|value| [*value; METRICS.len()]).collect() }
    }
    fn part<'a>(id: &'a str, series: &'a Series) -> Part<'a> {
        Part { id, series, is_owner: true }
    }
    fn reads(past: &mut Past, parts: &[Part], excused: &[&str]) -> String {
        let sums = past.sums(parts, &roster(), excused, 0).expect("a part");
        format!("{:?}", sums.points.iter().map(|sum| sum.or_gap().all[0]).collect::<Vec<_>>())
    }

    #[test]
    fn the_past_of_a_failed_node_stays() {
        let (mut past, a, b) = (Past::default(), series(10, &[1.0, 1.0, 3.0, 3.0]), series(10, &[2.0, 2.0]));
        assert_eq!(reads(&mut past, &[part("a", &a), part("b", &b)], &[]), "[3.0, 3.0]");
        assert_eq!(reads(&mut past, &[part("a", &a)], &[]), "[3.0, 3.0, 3.0, 3.0]");
        let restarted = series(13, &[0.0]);
        assert_eq!(reads(&mut past, &[part("a", &a), part("b", &restarted)], &[]), "[3.0, 3.0, 3.0, 3.0]");
    }

    #[test]
    fn a_past_that_nobody_asked_for_is_a_gap() {
        let a = series(10, &[1.0, 1.0, 3.0, 3.0]);
        assert_eq!(reads(&mut Past::default(), &[part("a", &a)], &[]), "[NaN, NaN, 3.0, 3.0]");
    }

    #[test]
    fn a_late_answer_fills_the_gap() {
        let (mut past, a, b) = (Past::default(), series(10, &[1.0]), series(10, &[2.0]));
        assert_eq!(reads(&mut past, &[part("a", &a)], &[]), "[NaN]");
        assert_eq!(reads(&mut past, &[part("a", &a), part("b", &b)], &[]), "[3.0]");
    }

    #[test]
    fn a_node_without_history_makes_no_gap() {
        let (a, b) = (series(10, &[1.0]), series(0, &[]));
        assert_eq!(reads(&mut Past::default(), &[part("a", &a), part("b", &b)], &["b"]), "[1.0]");
    }

    #[test]
    fn the_room_is_that_of_the_primaries() {
        let room = |other: f32, is_owner: bool| {
            let (a, b) = (series(10, &[300.0]), series(10, &[other]));
            let parts = [part("a", &a), Part { is_owner, ..part("b", &b) }];
            let sums = Past::default().sums(&parts, &roster(), &[], 0).expect("a part");
            sums.points[0].primaries[column("memory_max")]
        };
        assert_eq!([room(300.0, false), room(300.0, true), room(0.0, true)], [300.0, 600.0, 0.0]);
    }
}
