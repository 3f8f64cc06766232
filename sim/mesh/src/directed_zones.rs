//! Nine nodes in three zones, in the weather of many seeds: no zone is needed (P2, P3).

use super::plan::{Plan, Profile};
use super::world::World;
use gossip::rng::Rng;

const MS: u64 = 1000;

fn in_zones(seed: u64) -> World {
    let mut order: Vec<usize> = (0..9).collect();
    Rng::new(seed).shuffle(&mut order);
    let weather = Plan::from_seed(Profile::C, seed);
    let quiet = Plan::quiet(&[&[0, 1, 2], &[3, 4, 5], &[6, 7, 8]], 9, &order[..5]);
    World::new(
        &Plan {
            seed,
            has_care: true,
            has_fixed_voters: false,
            delay_us: weather.delay_us,
            loss_per_mille: weather.loss_per_mille,
            dup_per_mille: weather.dup_per_mille,
            fsync_us: weather.fsync_us,
            ..quiet
        },
        false,
    )
}

#[test]
fn the_loss_of_any_zone_leaves_a_majority_and_every_slot_served() {
    for seed in 0..24 {
        let zone = seed as usize % 3;
        let mut world = in_zones(seed);
        // Wherever the voters were, they spread.
        world.run_until(8000 * MS);
        (0..9).filter(|i| i % 3 == zone).for_each(|i| world.crash(i));
        world.run_until(12_000 * MS);
        let served = |shard: usize| (0..9).any(|i| i / 3 == shard && i % 3 != zone && world.leased(i));
        assert!((0..3).all(served), "seed {seed}: zone {zone} was needed");
        assert!(!world.is_violated(), "seed {seed}");
    }
}
