//! Batches that are made from the copy of a slot's last SET.

use super::World;
use crate::regions::ApplyEncoder;
use proto::Slot;

/// Two regions whose links have sent a batch of the slot of `k`.
fn linked() -> World {
    let mut world = World::new(2);
    world.run(0, "SET k 0");
    world.settle("at the start");
    world
}

fn has_copy(world: &World) -> bool {
    world.regions(0).cell(Slot::of_key(b"k")).last_set.spare_bytes().is_some()
}

#[test]
fn strings_of_each_length_arrive_with_their_expiry_times() {
    let mut world = linked();
    for len in 1..300 {
        let line = format!("SET k {} {}", "v".repeat(len), if len % 2 == 0 { "EX 100" } else { "GET" });
        world.run(0, &line);
        assert_eq!(has_copy(&world), len < 200, "{len}");
        world.settle(&line);
    }
}

#[test]
fn what_follows_a_set_arrives_in_the_same_batch() {
    for line in [
        "SET k 2",
        "SET {k}other 2",
        "INCR k",
        "APPEND k 2",
        "EXPIRE k 100",
        "DEL k",
        "SADD {k}set a",
        "FLUSHALL",
    ] {
        let mut world = linked();
        world.run(0, "SET k 1");
        assert!(has_copy(&world));
        world.run(0, line);
        world.flow_up_to(0, 1, 1);
        assert_eq!(world.sites[1].primary.digests(), world.sites[0].primary.digests(), "{line}");
    }
}

#[test]
fn a_region_that_lacks_an_earlier_write_gets_both() {
    let mut world = World::new(3);
    world.run(0, "SET k 0");
    world.settle("at the start");
    world.run(0, "SET {k}earlier 1");
    world.flow(0, 1);
    world.run(0, "SET k 2");
    assert!(has_copy(&world));
    world.flow(0, 2);
    assert_eq!(world.run(2, "MGET {k}earlier k"), "*2\r\n$1\r\n1\r\n$1\r\n2\r\n");
}

#[test]
fn apply_is_encoded_like_any_command() {
    for len in [0, 9, 100, 70_000] {
        let (batch, mut own, mut expected) = (vec![1; len], b"before".to_vec(), b"before".to_vec());
        ApplyEncoder::new(*b"12345678").encode(*b"abcdef", &batch, &mut own);
        proto::resp::encode_command(
            &[&b"REGION"[..], b"APPLY", b"abcdef", b"12345678", &batch],
            &mut expected,
        );
        assert_eq!(own, expected);
    }
}
