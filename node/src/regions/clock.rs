//! The time by which a primary of a region stamps writes and lets keys expire. It is the system's, unless that is far off.
//!
//! The links measure the clocks of other regions. A node whose system's clock jumps keeps its former time until another region has the new one.
//! A node that starts with a time far from theirs takes that of a region which has been in step with another.
//!
//! Times are given by how far they are ahead of this node's monotonic clock, in ms.

use super::state::clocks::Reading;
use crate::env::Env;
use crate::env::anchor::TOLERANCE_MS;
use crate::shared::Shared;
use proto::resp::{Reply, Value};
use proto::{FeatureLevel, Now, lock};
use regions::{Region, RegionSet};
use std::time::Duration;

/// A measurement counts for so long. It is off by half of its round trip at most, which must be far below the tolerance.
const FRESH: Duration = Duration::from_secs(5);
const ROUND_TRIP_MAX: Duration = Duration::from_millis(TOLERANCE_MS as u64);

fn agree(a: i64, b: i64) -> bool {
    (a - b).abs() <= TOLERANCE_MS
}

impl Reading {
    /// What follows from the system's time and from the others. Of two that nobody has confirmed, one that is up to `ahead_max` ahead gives way.
    fn next(self, system: i64, others: &[Reading], ahead_max: i64) -> Reading {
        let used = if agree(system, self.used) { system } else { self.used };
        let find = |is_it: &dyn Fn(&Reading) -> bool| others.iter().find(|other| is_it(other));
        let is_near_another = |time: i64| others.iter().any(|other| (time - other.used).abs() <= ahead_max);
        let (used, is_confirmed) = if find(&|other| agree(other.system, system)).is_some() {
            (system, true)
        } else if let Some(other) = find(&|other| agree(other.used, system)) {
            (system, other.is_confirmed || self.is_confirmed && used == system)
        } else if let Some(other) = find(&|other| agree(other.used, used)) {
            // Two monotonic clocks drift apart.
            (
                if other.used == other.system { other.used } else { used },
                self.is_confirmed || other.is_confirmed,
            )
        } else if let Some(other) = find(&|other| other.is_confirmed && !self.is_confirmed) {
            (other.used, true)
        } else if !self.is_confirmed && is_near_another(system) && !is_near_another(used) {
            // The clock was wrong at the start, and has been corrected.
            (system, false)
        } else {
            let gives_way = |other: &Reading| {
                other.is_confirmed == self.is_confirmed && (0..=ahead_max).contains(&(used - other.used))
            };
            (find(&gives_way).map_or(used, |other| other.used), self.is_confirmed)
        };
        Reading { system, used, is_confirmed }
    }
}

fn mono_ms(now: Now) -> i64 {
    (now.mono.0 / 1000) as i64
}

/// Chooses the time. `is_sender`: the node is a primary with links to other regions.
pub(super) fn steer<E: Env>(shared: &Shared<E>, is_sender: bool) {
    let (now, mut clocks) = (shared.env.now(), lock(&shared.regions.clocks));
    let Some(anchor) = shared.env.anchor() else { return };
    let (system, was_off) = (anchor.system(), clocks.own.is_some_and(|own| own.used != own.system));
    clocks.others.retain(|_, (_, at)| now.mono.since(*at) < FRESH);
    let others = Vec::from_iter(clocks.others.values().map(|(reading, _)| *reading));
    let own = clocks.own.unwrap_or(Reading { system, used: system, is_confirmed: false });
    clocks.own =
        is_sender.then(|| own.next(system, &others, shared.settings().engine.region_clock_max_ms as i64));
    clocks.considered = clocks.others.keys().copied().collect();
    anchor.trust(clocks.own.map(|own| own.used));
    let off_ms = clocks.own.map_or(0, |own| own.system - own.used);
    if off_ms != 0 && !was_off {
        let off_s = off_ms / 1000;
        tracing::error!(
            "The system's clock differs by {off_s:+} s from the time of the regions. This node uses theirs until the clock is right again"
        );
    } else if off_ms == 0 && was_off {
        tracing::info!("This node uses the system's clock again");
    }
}

/// Whether this node has chosen its time with the clocks of these regions in view, and uses it.
pub(super) fn is_chosen_with<E: Env>(shared: &Shared<E>, regions: RegionSet) -> bool {
    if shared.env.anchor().is_none() {
        return true;
    }
    let tells_time =
        |region: &Region| shared.regions.lowest_level(*region) >= Some(FeatureLevel::MENDING_REGIONS);
    let wanted: RegionSet = regions.iter().filter(tells_time).collect();
    let (now, clocks) = (shared.env.now(), lock(&shared.regions.clocks));
    // The wall clock is cached, so it follows a choice some ms later.
    clocks.considered.contains_all(wanted)
        && clocks.own.is_none_or(|own| agree(own.used, now.wall.0 - mono_ms(now)))
}

/// Whether another region has agreed with the time that this node uses.
fn is_confirmed<E: Env>(shared: &Shared<E>) -> bool {
    lock(&shared.regions.clocks).own.is_some_and(|own| own.is_confirmed)
}

/// Whether this node's time is confirmed, or another region uses it too. Two regions whose system clocks stay apart never confirm one.
pub(super) fn is_common<E: Env>(shared: &Shared<E>) -> bool {
    let clocks = lock(&shared.regions.clocks);
    let Some(own) = clocks.own else { return false };
    own.is_confirmed || clocks.others.values().any(|(other, _)| agree(other.used, own.used))
}

/// How far the system's clock is ahead of the time that this node uses.
pub(super) fn error_ms<E: Env>(shared: &Shared<E>) -> i64 {
    lock(&shared.regions.clocks).own.map_or(0, |own| own.system - own.used)
}

/// How far another region's system clock is ahead of this node's. 0: also if that is not known.
pub(super) fn offset_ms<E: Env>(shared: &Shared<E>, region: Region) -> i64 {
    let clocks = lock(&shared.regions.clocks);
    clocks.own.zip(clocks.others.get(&region)).map_or(0, |(own, (other, _))| other.system - own.system)
}

/// Three numbers for the reply to REGION BEAT: the system's time and the one that is used, in Unix ms, and whether that is confirmed.
pub(crate) fn write<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    let (now, is_confirmed) = (shared.env.now(), is_confirmed(shared));
    let system = shared.env.anchor().map_or(now.wall.0, |anchor| anchor.system() + mono_ms(now));
    let used = if agree(system, now.wall.0) { system } else { now.wall.0 };
    [system, used, is_confirmed.into()].into_iter().for_each(|number| out.int(number));
}

/// Takes what [`write`] has written in another region.
pub(super) fn measure<E: Env>(shared: &Shared<E>, region: Region, numbers: &[Value], round_trip: Duration) {
    let now = shared.env.now();
    let then = mono_ms(now) - round_trip.as_millis() as i64 / 2;
    // A time that no clock shows would overflow.
    let time = |value: &Value| value.as_int().filter(|ms| (0..1 << 50).contains(ms)).map(|ms| ms - then);
    if let [system, used, is_confirmed] = numbers
        && let Some((system, used)) = time(system).zip(time(used))
        && round_trip <= ROUND_TRIP_MAX
    {
        let reading = Reading { system, used, is_confirmed: is_confirmed.as_int() == Some(1) };
        lock(&shared.regions.clocks).others.insert(region, (reading, now.mono));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: i64 = 365 * 86_400_000;

    /// The times that nodes use after each of these steps. In a step the systems show these times. `None`: the node starts anew with the next.
    fn used<const N: usize>(steps: &[[Option<i64>; N]]) -> Vec<[i64; N]> {
        let mut nodes: [Option<Reading>; N] = [None; N];
        let step = |systems: &[Option<i64>; N]| {
            for at in (0..N).cycle().take(4 * N) {
                let others = (0..N)
                    .filter(|other| *other != at)
                    .filter_map(|other| Some(Reading { system: systems[other]?, ..nodes[other]? }));
                let others = Vec::from_iter(others);
                nodes[at] = systems[at].map(|system| {
                    nodes[at]
                        .unwrap_or(Reading { system, used: system, is_confirmed: false })
                        .next(system, &others, 60_000)
                });
            }
            nodes.map(|node| node.map_or(0, |node| node.used))
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn a_clock_that_jumps_or_starts_far_off_is_not_followed() {
        for wrong in [YEAR, -YEAR, 30_000] {
            let (right, wrong) = (Some(0), Some(wrong));
            let steps = [
                [right, right],
                [right, wrong],
                [right, None],
                [right, wrong],
                [None, wrong],
                [right, wrong],
                [right, right],
            ];
            assert_eq!(used(&steps), [[0, 0]; 7]);
        }
    }

    #[test]
    fn a_wrong_start_is_corrected_although_the_clocks_stay_apart() {
        for (other, own) in [(0, 25_000), (25_000, 0), (0, -3000), (-3000, 0)] {
            for error in [YEAR, -YEAR, 30_000] {
                let steps = [Some(own), None, Some(own + error), Some(own)].map(|own| [Some(other), own]);
                assert_eq!(used(&steps)[3], [other.min(own); 2], "{other} {own} {error}");
            }
        }
    }

    #[test]
    fn clocks_that_are_set_together_are_followed() {
        assert_eq!(
            used(&[[Some(0); 2], [Some(YEAR), Some(0)], [Some(YEAR); 2]]),
            [[0; 2], [0; 2], [YEAR; 2]]
        );
    }

    #[test]
    fn of_two_that_start_apart_the_one_ahead_gives_way_if_it_is_near() {
        assert_eq!(used(&[[Some(30_000), Some(0)]]), [[0, 0]]);
        assert_eq!(used(&[[Some(0), Some(-YEAR)]]), [[0, -YEAR]]);
        assert_eq!(used(&[[Some(0), Some(0), Some(-YEAR)]]), [[0; 3]]);
    }
}
