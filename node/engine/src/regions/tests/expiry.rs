//! What expires in a cut-off region, while another region prolongs it (R38).

use super::World;

/// The lines that make a key, and what the cut-off region does to it.
const TYPES: &[(&str, &str)] = &[
    ("SET k 1", "INCRBY k 5; INCRBYFLOAT k 0.5"),
    ("SET k abc", "APPEND k d"),
    ("SET k abc", "SETRANGE k 1 X; SETBIT k 40 1"),
    ("PFADD k a", "PFADD k b c"),
    ("HSET k f 1 g 2", "HINCRBY k f 2; HSET k h 3; HDEL k g; HEXPIRE k 900 FIELDS 1 h"),
    ("SADD k a b", "SADD k c; SREM k a"),
    ("ZADD k 1 a", "ZINCRBY k 2 a; ZADD k 5 b"),
    ("RPUSH k a b c", "LMOVE k k LEFT RIGHT; LSET k 0 x; LINSERT k BEFORE c y"),
    ("XADD k * f 1; XGROUP CREATE k g 0", "XADD k * f 2; XREADGROUP GROUP g c STREAMS k >"),
    (r#"JSON.SET k $ '{"a":1,"b":{}}'"#, "JSON.SET k $.b.c 2; JSON.NUMINCRBY k $.a 1"),
    ("ARSET k 0 a", "ARSET k 5 b; ARINSERT k c"),
    ("BF.ADD k a", "BF.MADD k b c"),
    ("CF.ADD k a", "CF.ADD k b"),
    ("VADD k VALUES 2 1 0 a", "VADD k VALUES 2 0 1 b"),
    ("TS.ADD k 1 1", "TS.ADD k 2 2"),
];

fn run_all(world: &mut World, at: usize, lines: &str) {
    for line in lines.split("; ") {
        let reply = world.run(at, line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

/// Region 1 changes a key that region 0 prolongs. `expires`: it does not hear of that in time.
fn history(first: &str, there: &str, prolongs: &str, expires: bool, sender: usize) -> World {
    let mut world = World::new(2);
    run_all(&mut world, 0, first);
    world.settle("before");
    run_all(&mut world, 1, there);
    run_all(&mut world, 0, prolongs);
    if !expires {
        world.settle("in time");
    }
    world.wait(100);
    world.runner(1).expire_cycle();
    if sender == 2 {
        world.fail_over(1);
    } else {
        world.flow(sender, 1 - sender);
    }
    world.settle(there);
    world
}

#[test]
fn a_key_of_each_type_comes_back_as_if_it_had_not_expired() {
    for (first, there) in TYPES {
        let first = format!("{first}; PEXPIRE k 50");
        let expected = history(&first, there, "PERSIST k", false, 0).sites[0].primary.digests();
        assert_eq!(expected.len(), 1);
        for sender in 0..3 {
            let world = history(&first, there, "PERSIST k", true, sender);
            assert_eq!(world.sites[0].primary.digests(), expected, "{there}, variant {sender}");
        }
    }
}

/// R41
#[test]
fn a_counter_that_comes_back_keeps_the_effect_of_concurrent_commands() {
    for (first, there, here, read, expected) in [
        ("SET k 1", "INCRBY k 4", "INCRBY k 2; DEL k; INCRBY k 8", "GET k", "12"),
        ("SET k 1", "INCRBYFLOAT k 0.5", "SET k 100 KEEPTTL; PERSIST k", "GET k", "100.5"),
        ("HINCRBY k f 1", "HINCRBY k f 2", "PERSIST k; HSET k f 8", "HGET k f", "10"),
        ("HSET k f 1 g 1", "HINCRBY k f 2", "PERSIST k; HINCRBY k f 4; HDEL k f", "HGET k f", "2"),
        ("HSET k f 1", "HINCRBY k f 2; HEXPIRE k 900 FIELDS 1 f", "PERSIST k; HSET k f 8", "HGET k f", "10"),
        ("ZADD k 1 a 1 b", "ZINCRBY k 2 a", "PERSIST k; ZINCRBY k 4 a; ZREM k a", "ZSCORE k a", "2"),
    ] {
        for (expires, sender) in [(false, 0), (true, 0), (true, 1), (true, 2)] {
            let mut world = history(&format!("{first}; PEXPIRE k 50"), there, here, expires, sender);
            let expected = format!("${}\r\n{expected}\r\n", expected.len());
            assert_eq!(
                world.run(0, read),
                expected,
                "{there} | {here}, variant {sender}, expires: {expires}"
            );
        }
    }
}

#[test]
fn the_time_that_a_field_already_has_wins_against_an_earlier_command() {
    const TIME: &str = "HPEXPIREAT k 70000000000000 FIELDS 1 f";
    for earlier in ["HPEXPIRE k 50 FIELDS 1 f", "HDEL k f"] {
        let mut world = World::new(2);
        run_all(&mut world, 0, &format!("HSET k f v; {TIME}"));
        world.settle("before");
        run_all(&mut world, 0, earlier);
        world.wait(1);
        run_all(&mut world, 1, TIME);
        world.wait(100);
        world.runner(0).expire_cycle();
        world.settle(earlier);
        assert_eq!(world.run(0, "HGET k f"), "$1\r\nv\r\n", "{earlier}");
        assert_eq!(world.run(0, "HPEXPIRETIME k FIELDS 1 f"), "*1\r\n:70000000000000\r\n", "{earlier}");
    }
}

#[test]
fn a_field_keeps_its_unsent_increments_whichever_command_finds_it_expired() {
    for finder in ["HGET k f", "HSET k other 2", "HSETNX k new 2", "HINCRBY k other 1"] {
        let mut world = World::new(2);
        run_all(&mut world, 0, "HSET k f 100 other 1; HPEXPIRE k 50 FIELDS 1 f");
        world.settle("before");
        run_all(&mut world, 1, "HINCRBY k f 3");
        run_all(&mut world, 0, "HPERSIST k FIELDS 1 f");
        world.wait(100);
        run_all(&mut world, 1, finder);
        world.runner(1).expire_cycle();
        assert_eq!(world.run(1, "HEXISTS k f"), ":0\r\n");
        world.settle("after");
        assert_eq!(world.run(1, "HGET k f"), "$3\r\n103\r\n", "{finder}");
    }
}

#[test]
fn a_rate_limit_does_not_count_the_windows_that_have_expired_in_another_region() {
    for lines in ["INCR k; PEXPIRE k 50 NX", "SET k 0 PX 50 NX; INCR k"] {
        let mut world = World::new(2);
        for _ in 0..3 {
            run_all(&mut world, 1, lines);
            world.wait(100);
        }
        world.runner(1).expire_cycle();
        run_all(&mut world, 0, lines);
        world.settle(lines);
        assert_eq!(world.run(1, "GET k"), "$1\r\n1\r\n", "{lines}");
    }
}

#[test]
fn a_value_that_has_expired_unsent_counts_in_the_ledger_until_all_regions_have_it() {
    let mut world = World::new(2);
    world.run(1, &format!("SET k {} PX 50", "v".repeat(100_000)));
    let before = world.regions(1).totals().bytes;
    world.wait(100);
    assert_eq!(world.run(1, "EXISTS k"), ":0\r\n");
    assert!(world.regions(1).totals().bytes >= before + 100_000);
    world.settle("after");
    assert_eq!(world.run(0, "EXISTS k"), ":0\r\n");
    assert!(world.regions(1).totals().bytes < before + 10_000);
}

#[test]
fn expired_values_that_are_too_large_for_one_unit_survive_a_failover_at_any_moment() {
    for units in [0, 1, 2, 3, usize::MAX] {
        let mut world = World::new(2);
        run_all(&mut world, 0, "RPUSH k first; PEXPIRE k 50");
        world.settle("before");
        for number in 0..25 {
            world.run(1, &format!("RPUSH k {number}{}", "v".repeat(100_000)));
        }
        let expected = world.run(1, "LRANGE k 0 -1");
        world.sites[1].replicate();
        run_all(&mut world, 0, "PERSIST k");
        world.wait(100);
        assert_eq!(world.run(1, "EXISTS k"), ":0\r\n");
        let mut commands = world.sites[1].primary.stream.commands.lock().unwrap();
        // Three pieces go ahead of the unit, which has the DEL and a small piece.
        assert_eq!(
            Vec::from_iter(commands.iter().map(|own| own.len() > 50_000)),
            [true, true, true, false, false]
        );
        commands.truncate(units);
        drop(commands);
        world.fail_over(1);
        world.runner(1).expire_cycle();
        world.settle("after");
        assert!(world.run(0, "LRANGE k 0 -1") == expected, "after {units} units");
    }
}
