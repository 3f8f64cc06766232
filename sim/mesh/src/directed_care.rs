//! V4: a primary that takes its lease and hands nothing over.

use super::plan::{Plan, Profile};
use super::world::World;
use gossip::DataClass;
use gossip::care::Vitals;

const MS: u64 = 1000;

/// Three copies of one shard, in the in-sync set once all is calm; node 0 serves.
fn strict_shard(seed: u64) -> World {
    let weather = Plan::from_seed(Profile::C, seed);
    let quiet = Plan::quiet_data(&[&[0, 1, 2]], 5, &[1, 3, 4], DataClass::Fsync);
    let plan = Plan { seed, has_care: true, delay_us: weather.delay_us, fsync_us: weather.fsync_us, ..quiet };
    let mut world = World::new(&plan, false);
    world.run_until(4000 * MS);
    assert!(world.leased(0));
    world
}

/// How long nobody serves the shard within the next seconds.
fn unserved_ms(world: &mut World, seconds: u64) -> u64 {
    let steps = (0..seconds * 1000).filter(|_| {
        world.run_until(world.now + MS);
        !(0..3).any(|i| world.leased(i))
    });
    steps.count() as u64
}

#[test]
fn v4_a_stuck_primary_that_refuses_writes_is_replaced() {
    for seed in 0..12 {
        let mut world = strict_shard(seed);
        world.ail(0, Vitals::LOG_FAILS, true);
        let ms = unserved_ms(&mut world, 14);
        assert!(!world.leased(0) && (1..3).any(|i| world.leased(i)), "seed {seed}: a sick primary for ever");
        // Until the longest promise has ended by all clocks, and a version is decided.
        assert!(ms <= world.plan.wait_ms + 200, "seed {seed}: {ms} ms without service");
        assert!(!world.is_violated(), "seed {seed}");
    }
}

#[test]
fn v4_a_stuck_primary_that_takes_writes_keeps_its_role() {
    let mut world = strict_shard(1);
    world.ail(0, Vitals::DISK_FULL, true);
    assert_eq!((unserved_ms(&mut world, 14), world.leased(0)), (0, true));
}
