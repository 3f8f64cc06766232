//! A key that one region has prolonged ends as it does in the same history without a partition at its expiry (R14, R38).

use super::commanded::Story;
use super::expiries::{expect_none_wrong, text_at_rest};
use super::histories::{Rng, seeds};
use super::table::run_lines;
use super::world::World;

const FIELD: &[&str] =
    &["HINCRBY k f N", "HINCRBY k f N", "HSET k f N", "HSETEX k KEEPTTL f N", "HSET k g N"];

/// What all regions have, what one of them does to prolong that, and what all run. `N` stands for a number that is used once.
#[rustfmt::skip]
const KINDS: &[(&str, &str, &[&str])] = &[
    ("SADD k a; SADD k b; SADD k z", "", &["SADD k a", "SADD k N", "SREM k a", "SREM k b", "SADD k c", "SREM k c"]),
    ("ZADD k 1 a; ZADD k 1 z", "", &["ZADD k N a", "ZINCRBY k N a", "ZINCRBY k N b", "ZREM k a", "ZREM k b"]),
    ("RPUSH k a; RPUSH k b", "", &["RPUSH k N", "LPUSH k N", "LSET k 0 N", "LINSERT k 0 N", "LTRIM k 2"]),
    ("HSET k f a; HSET k z 1", "", &["HSET k f N", "HSET k g N", "HDEL k f", "HDEL k g"]),
    ("HSET k f a", "", &["HSET k f N", "HSETEX k KEEPTTL f N", "HEXPIREAT k f 900", "HPERSIST k f"]),
    ("SET k abcd", "", &["SETRANGE k 1 N", "SETRANGE k 2 N", "SETBIT k 14 1"]),
    ("PFADD k a", "", &["PFADD k b", "PFADD k c", "PFADD k d"]),
    ("HSET k f 1; HEXPIREAT k f 40", "HEXPIREAT k f 900", FIELD),
    ("HINCRBY k f 1; HSET k z 1; HEXPIREAT k f 60", "HEXPIREAT k f 900", FIELD),
    ("HINCRBY k f 1; HSET k z 1; HEXPIREAT k f 40", "HEXPIREAT k f 900", FIELD),
];

/// Regions change a key before its time has come, and one gives it a later time.
fn before_expiry(seed: u64) -> Story {
    let (mut rng, (first, prolong, lines)) = (Rng::new(seed), KINDS[seed as usize % KINDS.len()]);
    let mut world = World::new(rng.pick(&[2, 3, 3, 4]));
    world.use_writers(seed);
    world.settle(true);
    run_lines(&mut world, 0, &format!("{first}; EXPIREAT k 50"));
    let forgets = rng.percent(50);
    world.settle(forgets);
    let steps = format!("{} regions{}: ", world.sites.len(), if forgets { ", which forget" } else { "" });
    let mut story = Story { world, rng, lines: [""; 3], has_writes: true, steps };
    let (count, flows_max) = (2 + story.rng.below(7), story.rng.below(4));
    let prolonged_at = story.rng.below(count);
    for step in 0..count {
        let (mut at, line) = (story.rng.pick(&story.world.numbers()), story.rng.pick(lines));
        // Beside a new time, the order of the batches decides whether additions count that only a losing write has seen (R40).
        if lines == FIELD && line.starts_with("HSET") {
            at = (seed % 2) as u8;
        }
        story.world.now_ms += story.rng.pick(&[0, 0, 1]);
        if step != prolonged_at {
            story.run(at, &line.replace(" N", &format!(" {}", 2 << step)));
        } else {
            for line in [prolong, "EXPIREAT k 900"].into_iter().filter(|line| !line.is_empty()) {
                story.run(at, line);
            }
        }
        story.flow(flows_max);
    }
    story
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn a_refused_expiry_changes_nothing_in_a_key() {
    expect_none_wrong(seeds(3000).chain([6764]), |seed| {
        let mut in_time = before_expiry(seed);
        in_time.world.settle(true);
        in_time.wait(100);
        let expected = text_at_rest(&mut in_time.world);

        let mut story = before_expiry(seed);
        let wait_ms = story.rng.pick(&[40, 100]);
        story.wait(wait_ms);
        story.flow(10);
        story.wait(60);
        let found = text_at_rest(&mut story.world);
        let first = KINDS[seed as usize % KINDS.len()].0;
        (found != expected).then(|| (first.into(), format!("{}: {found}, not {expected}", story.steps)))
    });
}
