//! A region whose clock is wrong.

use super::World;
use crate::regions::send::{Chores, tidy_with};
use proto::{Slot, WallMs};

const DAY_MS: i64 = 86_400_000;

#[test]
fn a_list_keeps_its_order_when_its_stamps_are_given_anew() {
    let mut world = World::new(2);
    world.run(0, "RPUSH l old");
    world.settle("");
    world.runner(1).now_ms += DAY_MS;
    ["RPUSH l a b gone", "LPUSH l c", "LINSERT l AFTER a d", "RPOP l"]
        .iter()
        .for_each(|line| _ = world.run(1, line));
    world.runner(1).now_ms -= DAY_MS;
    let node = &world.sites[1].primary;
    let (engine, now) = (&node.runner.engine, node.runner.now_ms);
    let chores = Chores {
        now: WallMs(now),
        may_write_sums: true,
        stamp_limit: Some(WallMs(now + 60_000)),
        ..Chores::default()
    };
    assert!(tidy_with(engine, &node.stream.regions, &engine.keyspace.lock_wait(Slot::of_key(b"l")), chores));
    world.settle("new stamps");
    for (at, line) in [(0, "RPUSH l e"), (1, "RPUSH l f"), (0, "LPUSH l g"), (1, "LINSERT l AFTER a h")] {
        world.run(at, line);
        world.settle(line);
    }
    let list = world.run(0, "LRANGE l 0 -1");
    assert_eq!(Vec::from_iter(list.lines().skip(2).step_by(2)).join(" "), "g c old a h d b e f");
}

#[test]
fn a_field_outlives_its_expiry_in_a_region_whose_clock_is_ahead_unless_that_has_given_it_the_time() {
    for (line, left) in [("HLEN h", ":2\r\n"), ("HPEXPIRE h 1 FIELDS 1 f", ":1\r\n")] {
        let mut world = World::new(2);
        ["HSET h f v g w", "HEXPIRE h 20 FIELDS 1 f"].iter().for_each(|line| _ = world.run(0, line));
        world.settle("");
        world.run(1, line);
        world.runner(1).now_ms += 30_000;
        world.runner(1).expire_cycle();
        world.run(1, "HDEL h other");
        assert_eq!(world.run(1, "HLEN h"), ":1\r\n");
        world.runner(1).now_ms -= 30_000;
        world.settle(line);
        assert_eq!(world.run(0, "HLEN h"), left, "{line}");
    }
}
