//! One region gets all commands, and the others stand by. Whatever happens to them, its clients see one plain server.

use super::commands::{HASH, run_plain};
use super::expiries::{expect_few_stops, expect_none_wrong, text_at_rest};
use super::histories::{History, KEEPING_TIMES, WHILE_EXPIRING, seeds};
use super::maps::{Maps, split_time};
use super::world::{Copy, START_MS, region};
use crate::RegionSet;
use std::cell::Cell;

/// What is not due at this time.
fn living(maps: &Maps, now_ms: i64) -> Maps {
    let (mut maps, is_ahead) =
        (maps.clone(), |at_ms: Option<i64>| at_ms.is_none_or(|at_ms| at_ms > START_MS + now_ms));
    for key in maps.0.values_mut().filter(|key| key.kind == HASH) {
        key.items.retain(|_, value| is_ahead(split_time(value).1));
    }
    maps.0.retain(|_, key| is_ahead(key.expiry_ms) && !key.items.is_empty());
    maps
}

/// Up to `restored_max` regions start from old files, again and again. `stops` counts the histories that need an operator.
fn stand_by(seed: u64, restored_max: u8, stops: &Cell<usize>) -> Option<(String, String)> {
    let rows = [&WHILE_EXPIRING[..], &[KEEPING_TIMES]].concat();
    let mut history = History::new(seed, rows.get(seed as usize % (2 * rows.len())).copied());
    // Floating-point sums depend on their order.
    history.commands.retain(|command| !command.contains("0.1"));
    history.commands.extend(["EXPIREAT K T", "PERSIST K", "DEL K"]);
    history.world.sites.values_mut().for_each(|site| site.skew_ms = 0);
    history.world.use_writers(seed);
    history.world.settle(true);
    let (mut plain, mut steps, mut files) = (Maps::default(), String::new(), Vec::new());
    let restored =
        Vec::from_iter(history.world.numbers().into_iter().filter(|at| (1..=restored_max).contains(at)));
    for _ in 0..history.rng.pick(&[20, 50, 100]) {
        history.world.now_ms += history.rng.pick(&[0, 1, 5, 20]);
        let ((from, to), now_ms) = (history.rng.pick(&history.world.pairs()), history.world.now_ms);
        let step = match history.rng.below(100) {
            0..30 => {
                let line = history.line();
                plain = living(&plain, now_ms);
                run_plain(&mut plain, &line);
                history.world.run(0, &line);
                line
            }
            30..36 if restored.contains(&to) => {
                files.push((to, history.world.site(to).primary.clone()));
                format!("{to} saves a file")
            }
            36..44 if restored.contains(&to) => {
                let own = files.iter().filter(|(at, _)| *at == to).map(|(_, file)| file.clone());
                let own = Vec::from_iter(own.chain([Copy::default()]));
                let number = history.rng.below(own.len());
                history.world.restore(to, &own[number]);
                format!("{to} starts from file {number} of {}", own.len())
            }
            44..48 => {
                history.world.cut(RegionSet::default().with(region(to)));
                format!("{to} is cut off")
            }
            48..53 => {
                history.world.cut(RegionSet::default());
                "all are reached".into()
            }
            53..65 => history.flow(),
            _ => history.move_batches(from, to),
        };
        steps += &format!("[{now_ms}: {step}] ");
        history.note(step);
        let [found, expected] =
            [&history.world.sites[&0].primary.maps, &plain].map(|maps| living(maps, now_ms).without_places());
        if found != expected {
            let texts = |maps: &Maps| [maps.text("a"), maps.text("b")];
            let fault = format!("{}: the active region has changed", history.commands[0]);
            return Some((fault, format!("{steps}: {:?}, not {:?}", texts(&found), texts(&expected))));
        }
    }
    history.world.cut(RegionSet::default());
    history.world.settle(true);
    if !history.world.resyncs().stopped.is_empty() {
        stops.set(stops.get() + 1);
        return None;
    }
    text_at_rest(&mut history.world);
    let (found, expected) =
        (history.world.agreed().without_places(), living(&plain, history.world.now_ms).without_places());
    let texts = |maps: &Maps| [maps.text("a"), maps.text("b")];
    let fault = format!("{}: it ends wrong", history.commands[0]);
    (found != expected).then(|| (fault, format!("{steps}: {:?}, not {:?}", texts(&found), texts(&expected))))
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_that_stand_by_change_nothing() {
    let stops = Cell::new(0);
    let seeds = seeds(1000).chain([
        2243, 2508, 2753, 5230, 7662, 13_109, 18_640, 3_001_508, 5_055_450, 5_056_350, 5_065_774, 6_044_803,
        6_067_803, 6_090_123, 8_016_714,
    ]);
    expect_none_wrong(seeds, |seed| stand_by(seed, 0, &stops));
    assert_eq!(stops.get(), 0);
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_that_stand_by_change_nothing_although_one_is_restored() {
    let stops = Cell::new(0);
    let seeds = seeds(1000).chain([
        1392, 2441, 2495, 2726, 4622, 5179, 5478, 11_330, 15_674, 18_640, 19_424, 30_892, 31_640, 3_000_393,
        3_000_515, 5_004_178, 5_020_103, 5_054_654, 5_080_032, 5_091_085, 5_098_303, 6_012_323, 6_017_558,
        6_044_110, 6_062_952, 6_085_183, 8_082_384,
    ]);
    expect_none_wrong(seeds, |seed| stand_by(seed, 1, &stops));
    expect_few_stops(stops.get());
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_that_stand_by_change_nothing_although_all_are_restored() {
    let stops = Cell::new(0);
    let seeds = seeds(1000).chain([
        1392, 3965, 6022, 6144, 8034, 9460, 10_625, 10_944, 13_764, 13_859, 16_058, 16_862, 23_000, 26_421,
        30_936, 5_001_086, 5_007_290, 5_028_119, 5_032_500, 5_042_623, 5_052_539, 5_056_930, 5_087_101,
        5_094_794, 6_020_755, 6_034_244, 6_034_322, 6_040_705, 6_051_583, 6_051_682, 6_054_456, 6_081_588,
        8_039_410, 9_001_053,
    ]);
    expect_none_wrong(seeds, |seed| stand_by(seed, 3, &stops));
    expect_few_stops(stops.get());
}
