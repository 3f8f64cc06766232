//! What single cases come to.

use super::{Site, World};
use crate::Session;
use proto::Slot;

/// `before` is in both regions. Then one runs `here` and the other `there`, which is later. Returns what both answer to `question`.
pub(super) fn outcome(before: &str, here: &str, there: &str, question: &str) -> String {
    let mut world = World::new(2);
    let run = |world: &mut World, at, lines: &str| {
        for line in lines.split_terminator("; ") {
            if line == "WAIT" { world.wait(100) } else { _ = world.run(at, line) }
        }
    };
    run(&mut world, 0, before);
    world.settle(before);
    run(&mut world, 0, here);
    run(&mut world, 1, there);
    world.settle(there);
    let answer = world.run(0, question);
    answer.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
}

#[test]
fn writes_that_have_not_seen_each_other_are_merged() {
    for (before, here, there, question, expected) in [
        ("", "SET k a", "SET k b", "GET k", "b"),
        ("SET k 1", "INCRBY k 7", "DECR k", "GET k", "7"),
        ("", "INCRBYFLOAT k 0.1; INCRBYFLOAT k 0.1", "INCRBYFLOAT k 0.1", "GET k", "0.3"),
        ("SET k 1", "INCRBY k 5", "SET k 100", "GET k", "105"),
        ("SET k 9", "DEL k", "INCRBY k 5", "GET k", "5"),
        ("SET k a", "SET k b", "DEL k", "GET k", "b"),
        ("SET k a", "EXPIRE k 10", "SET k b", "TTL k", ":-1"),
        ("PFADD k a", "PFADD k b c", "PFADD k d", "PFCOUNT k", ":4"),
        ("SADD k m", "SADD k m", "SREM k m", "EXISTS k", ":0"),
        ("HSET k a 1; EXPIRE k 50", "HSET k f v", "DEL k", "HGETALL k", "f v"),
        ("HSET k f 1", "HINCRBY k f 2", "HINCRBYFLOAT k f 0.5", "HGET k f", "3.5"),
        ("ZADD k 1 m", "ZINCRBY k 2 m", "ZADD k 10 m", "ZSCORE k m", "12"),
        ("RPUSH k x", "RPUSH k a; RPUSH k b", "RPUSH k c d; LPOP k", "LRANGE k 0 -1", "a b c d"),
        ("RPUSH k a b c", "LPOP k", "LSET k 1 B; LINSERT k BEFORE c x", "LRANGE k 0 -1", "B x c"),
        ("SET k 1", "SET other 1", "FLUSHALL", "KEYS *", "other"),
        ("", "SADD k m", "SET k v", "TYPE k", "+string"),
        ("ZADD k 1 m", "ZADD k 2 m", "ZADD k 1 m", "ZSCORE k m", "1"),
        (
            "ZADD k 1 m",
            "ZADD k 2 m",
            "ZADD k NX 1 m; ZADD k GT 1 m; ZADD k XX 1 other",
            "ZRANGE k 0 -1 WITHSCORES",
            "m 2",
        ),
        ("GEOADD k 1 1 m", "GEOADD k 2 2 m", "GEOADD k 1 1 m", "GEOHASH k m", "s00twy01mt0"),
        (
            r#"JSON.SET k $ '{"a":1,"b":{"c":[1]},"d":1}'"#,
            "JSON.SET k $.a 2; JSON.SET k $.b.c 2; JSON.SET k $.d 2",
            "JSON.SET k $.a 1; JSON.SET k $.b.c[0] 1",
            "JSON.GET k",
            r#"{"a":1,"b":{"c":[1]},"d":2}"#,
        ),
        ("SET k a", "EXPIRE k 900", "PERSIST k", "TTL k", ":-1"),
    ] {
        assert_eq!(outcome(before, here, there, question), expected, "{here} beside {there}");
    }
}

#[test]
fn a_small_change_of_a_large_collection_sends_little() {
    let mut world = World::new(2);
    for number in 0..2000 {
        for line in ["HSET h N v", "SADD s N", "ZADD z N N", "RPUSH l N"] {
            world.run(0, &line.replace('N', &number.to_string()));
        }
    }
    world.settle("filling");
    for line in [
        "HSET h 7 w",
        "SPOP s",
        "ZREMRANGEBYRANK z 5 5",
        "LINSERT l AFTER 1000 x",
        "LREM l 0 500",
        "EXPIRE l 100",
    ] {
        let before = world.sent_bytes;
        world.run(1, line);
        world.settle(line);
        assert!((1..400).contains(&(world.sent_bytes - before)), "{line}: {}", world.sent_bytes - before);
    }
}

#[test]
fn lists_that_are_older_than_their_regions_are_merged_too() {
    let mut world = World::new(2);
    for node in world.sites.iter_mut().flat_map(|site| [&mut site.primary, &mut site.replica]) {
        node.runner.run_as(&mut Session::for_replay(), "RPUSH l a b c");
    }
    world.run(0, "LPUSH l first");
    world.run(1, "LREM l 0 b");
    world.run(1, "RPUSH l last");
    world.settle("");
    assert_eq!(world.run(0, "LRANGE l 0 -1"), "*4\r\n$5\r\nfirst\r\n$1\r\na\r\n$1\r\nc\r\n$4\r\nlast\r\n");
}

#[test]
fn a_client_that_waits_is_served_by_a_push_elsewhere() {
    let mut world = World::new(2);
    assert_eq!(world.runner(1).run_as(&mut Session::new(7), "BLPOP l 0"), "blocked");
    world.run(0, "RPUSH l a");
    world.settle("");
    assert_eq!(*world.runner(1).letters.0.lock().unwrap(), [(7, "*2\r\n$1\r\nl\r\n$1\r\na\r\n".into())]);
    assert_eq!(world.run(0, "EXISTS l"), ":0\r\n");
}

#[test]
fn a_batch_that_does_not_belong_here_changes_nothing() {
    let (mut world, slot) = (World::new(2), Slot::of_key(b"k"));
    world.connect(0, 1, slot);
    world.runner(0).now_ms += 61_000;
    world.run(0, "SET k v");
    let node = &world.sites[0].primary;
    let guard = node.runner.engine.keyspace.lock_wait(slot);
    let mut progress = world.links.remove(&(0, 1, slot)).unwrap();
    let batch = super::next_batch(
        &node.runner.engine,
        &node.stream.regions,
        &guard,
        &mut progress,
        1,
        Default::default(),
    );
    let mut bytes = Vec::new();
    batch.unwrap().unwrap().encode(&mut bytes);
    drop(guard);
    let mut damaged = bytes.clone();
    damaged[8] ^= 1;
    for (tag, id, bytes, error) in [
        (&b"k"[..], 1u64, &damaged, "-ERR The batch is damaged"),
        (b"other", 1, &bytes, "-ERR The batch is damaged"),
        (b"k", 2, &bytes, "-ERR This node belongs to another region"),
        (b"k", 1, &bytes, "-TRYAGAIN The clock of the sender is 61 s ahead"),
    ] {
        let reply = world.runner(1).run_args(&[b"REGION", b"APPLY", tag, &id.to_be_bytes(), bytes]);
        assert!(reply.starts_with(error), "{reply}");
    }
    assert_eq!(world.run(1, "DBSIZE"), ":0\r\n");
    world.wait(0);
    world.runner(1).now_ms += 1000;

    world.runner(1).session.is_region_link = true;
    for (bytes, error) in [(&damaged, "-ERR The batch is damaged"), (&bytes, "-TRYAGAIN An earlier step")] {
        let reply = world.runner(1).run_args(&[b"REGION", b"APPLY", b"k", &1u64.to_be_bytes(), bytes]);
        assert!(reply.starts_with(error), "{reply}");
    }
    assert_eq!(world.run(1, "DBSIZE"), ":0\r\n");
    world.runner(1).session.is_out_of_sequence = false;
    world.settle("it is due");
}

#[test]
fn who_adds_to_a_key_that_it_has_not_heard_of_leaves_its_expiry_time() {
    let lines = [
        "INCR k",
        "APPEND k a",
        "SETBIT k 1 1",
        "PFADD k a",
        "HSET k f 1",
        "SADD k m",
        "ZADD k 1 m",
        "RPUSH k e",
        "XADD k * f v",
        "BF.ADD k e",
        "TS.ADD k 1 1",
        "ARSET k 0 v",
        "VADD k VALUES 1 1 e",
    ];
    for line in lines {
        assert_eq!(outcome("", &format!("{line}; EXPIRE k 900"), line, "TTL k"), ":900", "{line}");
    }
}

#[test]
fn a_former_primary_forgets_what_it_had_left() {
    let mut world = World::new(2);
    (0..10_000).for_each(|member| _ = world.run(0, &format!("SADD s {member}")));
    world.settle("");
    let Site { primary, replica, .. } = &world.sites[0];
    let unsettled = || [primary, replica].map(|node| node.stream.regions.totals().unsettled > 0);
    assert_eq!(unsettled(), [true, false]);
    while !primary.stream.regions.forget_passed(Slot::of_key(b"s")) {}
    assert_eq!(unsettled(), [false, false]);
}

#[test]
fn a_deleted_hyperloglog_keeps_only_unseen_elements_whichever_change_arrives_first() {
    for (from, to) in [(0, 1), (1, 0)] {
        let mut world = World::new(2);
        world.run(0, "PFADD k 1 2 3 4");
        world.settle("");
        world.run(0, "DEL k");
        for element in ["a", "b"] {
            world.run(1, &format!("PFADD k {element}"));
            world.flow(from, to);
        }
        world.settle("");
        assert_eq!(world.run(0, "PFCOUNT k"), ":2\r\n", "from {from}");
    }
}
