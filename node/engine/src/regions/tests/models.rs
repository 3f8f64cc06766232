//! Arrays, vector sets, JSON documents, filters and times of fields: what single cases come to, and what they send.

use super::super::types::{kind_of, rule_of};
use super::World;
use super::table::outcome;
use crate::{Rng, Session, Settings};
use regions::SentItem;
use storage::Kind;
use storage::vector::distance::{Code, encode};
use storage::vector::{Quant, source};

fn check(rows: &[(&str, &str, &str, &str, &str)]) {
    for (before, here, there, question, expected) in rows {
        assert_eq!(outcome(before, here, there, question), *expected, "{here} beside {there}");
    }
}

#[test]
fn arrays_are_merged_by_index() {
    check(&[
        ("", "ARSET k 0 a b", "ARSET k 1 c d", "ARGETRANGE k 0 2", "a c d"),
        ("ARSET k 0 a b c", "ARDEL k 0", "ARDELRANGE k 2 9", "ARSCAN k 0 9", ":1 b"),
        ("ARSET k 0 a b", "ARSET k 1 c", "DEL k", "ARSCAN k 0 9", ":1 c"),
        ("ARINSERT k a", "ARINSERT k b", "ARINSERT k c", "ARGETRANGE k 0 1", "a c"),
        ("ARINSERT k a", "ARINSERT k b", "ARSET k 7 c", "ARNEXT k", ":2"),
        ("ARINSERT k a b", "ARDEL k 0", "ARDEL k 1", "EXISTS k", ":0"),
        ("ARINSERT k a", "DEL k", "ARSEEK k 5", "EXISTS k", ":0"),
    ]);
}

#[test]
fn the_place_of_the_next_insertion_may_arrive_before_all_elements() {
    let mut world = World::new(3);
    world.run(0, "ARSET k 0 a");
    world.flow(0, 1);
    world.run(1, "ARSEEK k 5");
    world.flow(1, 2);
    world.flow(2, 0);
    world.flow(2, 1);
    world.settle("");
    assert_eq!(world.run(2, "ARNEXT k"), ":5\r\n");
}

#[test]
fn a_place_of_insertion_that_was_written_again_does_not_outlive_its_array() {
    let mut world = World::new(3);
    world.run(0, "ARSET k 0 a");
    world.flow(0, 1);
    world.run(1, "ARSEEK k 5");
    world.flow(1, 0);
    world.flow(1, 2);
    world.flow(2, 1);
    world.run(0, "DEL k");
    world.run(0, "ARSET k 0 b");
    world.settle("");
    assert_eq!(world.run(2, "ARNEXT k"), ":0\r\n");
}

#[test]
fn vector_sets_are_merged_by_element() {
    let (one, all) = ("VADD k VALUES 2 1 2 a", "VRANGE k - +");
    check(&[
        ("", one, "VADD k VALUES 2 3 1 b", all, "a b"),
        (one, "VADD k VALUES 2 3 1 b", "VREM k a", all, "b"),
        (one, "VSETATTR k a 1", "VSETATTR k a 2", "VGETATTR k a", "2"),
        (one, "VSETATTR k a 1", "DEL k", "VGETATTR k a", "1"),
        ("", one, "VADD k VALUES 3 3 1 1 b; VADD k VALUES 3 3 1 2 c", all, "b c"),
        ("", one, "VADD k VALUES 2 3 1 b BIN", all, "b"),
        ("", "VADD k REDUCE 2 VALUES 3 1 2 3 a", "VADD k REDUCE 2 VALUES 3 3 2 1 b", all, "a b"),
    ]);
}

#[test]
fn nearly_every_vector_can_be_replayed_by_itself() {
    let rng = &mut Rng::new(1);
    for quant in [Quant::F32, Quant::Q8, Quant::Bin] {
        for dim in [1, 2, 3, 17, 300] {
            let is_missed = |_: &u32| {
                let vector: Vec<f32> = (0..dim).map(|_| rng.below(2_000_001) as f32 / 7e5 - 1.4).collect();
                source(Code::of(&encode(&vector, quant)), quant, dim).is_none()
            };
            let missed = (0..2000).filter(is_missed).count();
            assert!(missed <= 10, "{missed} of {quant:?} with {dim} dimensions");
        }
    }
}

#[test]
fn documents_are_merged_by_member() {
    let before = r#"JSON.SET k $ '{"z":1,"a":{"x":1},"l":[1]}'"#;
    for (here, there, expected) in [
        ("JSON.SET k $.z 2", "JSON.SET k $.a.x 3", r#"{"z":2,"a":{"x":3},"l":[1]}"#),
        ("JSON.SET k $.z 2", "JSON.SET k $.z 3", r#"{"z":3,"a":{"x":1},"l":[1]}"#),
        ("JSON.SET k $.n 2", "JSON.SET k $.m 3", r#"{"z":1,"a":{"x":1},"l":[1],"m":3,"n":2}"#),
        ("JSON.DEL k $.z; JSON.SET k $.z 2", "JSON.DEL k $.l", r#"{"a":{"x":1},"z":2}"#),
        ("JSON.ARRAPPEND k $.l 2", "JSON.ARRAPPEND k $.l 3", r#"{"z":1,"a":{"x":1},"l":[1,3]}"#),
        ("JSON.SET k $.a.y 2", "JSON.DEL k $.a", r#"{"a":{"y":2},"z":1,"l":[1]}"#),
        ("JSON.SET k $.a.y 2", "JSON.SET k $.a 5", r#"{"z":1,"a":5,"l":[1]}"#),
        ("JSON.SET k $.a 5", "JSON.SET k $.a.y 2", r#"{"a":{"y":2},"z":1,"l":[1]}"#),
        ("JSON.SET k $.a.y 2", "JSON.SET k $.a {}", r#"{"z":1,"a":{"y":2},"l":[1]}"#),
        ("JSON.SET k $.a.y 2", "DEL k", r#"{"a":{"y":2}}"#),
        (r#"JSON.SET k $ '{"b":1,"c":1}'"#, r#"JSON.SET k $ '{"b":2}'"#, r#"{"b":2,"c":1}"#),
        ("JSON.SET k $.z 2", "JSON.SET k $ 7", "7"),
    ] {
        assert_eq!(outcome(before, here, there, "JSON.GET k"), expected, "{here} beside {there}");
    }
}

#[test]
fn wide_objects_are_merged_by_member() {
    let mut world = World::new(2);
    let object = |step: usize, value: &str| {
        let members: Vec<_> =
            (0..3000).step_by(step).map(|number| format!(r#""m{number}":{value}"#)).collect();
        format!("{{{}}}", members.join(","))
    };
    world.run(0, &format!("JSON.SET k $ '{}'", object(1, r#"{"a":0}"#)));
    world.settle("made");
    world.run(0, &format!("JSON.MERGE k $ '{}'", object(7, "null")));
    world.run(1, &format!("JSON.MERGE k $ '{}'", object(5, r#"{"b":1}"#)));
    world.settle("changed");
    assert_eq!(world.run(0, "JSON.OBJLEN k"), format!(":{}\r\n", 3000 - 429 + 86));
    assert!(world.run(1, "JSON.GET k m5").contains(r#"{"a":0,"b":1}"#));
}

#[test]
fn bloom_filters_are_united() {
    let both = "BF.MEXISTS k a b c";
    check(&[
        ("", "BF.ADD k a", "BF.ADD k b", both, ":1 :1 :0"),
        ("BF.ADD k c", "BF.ADD k a", "BF.ADD k b", "BF.CARD k", ":3"),
        ("", "BF.ADD k a", "BF.RESERVE k 0.001 5000 EXPANSION 4; BF.ADD k b", both, ":1 :1 :0"),
        ("", "BF.ADD k a", "BF.RESERVE k 0.001 5000 EXPANSION 4", "BF.INFO k EXPANSION", ":4"),
        ("BF.ADD k c", "BF.ADD k a", "DEL k", "BF.EXISTS k a", ":1"),
        ("BF.ADD k c", "BF.ADD k a; BF.ADD k b", "DEL k", both, ":1 :1 :0"),
        ("BF.ADD k c", "DEL k; BF.ADD k b", "BF.ADD k a", "BF.MEXISTS k a b", ":1 :1"),
    ]);
}

#[test]
fn a_filter_that_grows_in_all_regions_misses_nothing() {
    for seed in 0..20 {
        let (mut world, mut rng) = (World::new(3), Rng::new(seed));
        world.run(0, "BF.RESERVE k 0.000001 8");
        for number in 0..150 {
            let at = rng.below(3) as usize;
            world.run(at, &format!("BF.ADD k e{number}"));
            if rng.below(3) == 0 {
                world.flow(at, (at + 1 + rng.below(2) as usize) % 3);
            }
        }
        world.settle(&format!("seed {seed}"));
        (0..150).for_each(|number| assert_eq!(world.run(0, &format!("BF.EXISTS k e{number}")), ":1\r\n"));
    }
}

#[test]
fn a_deletion_takes_no_element_that_it_has_not_seen() {
    for seed in 0..200 {
        let (mut world, mut rng) = (World::new(3), Rng::new(seed));
        world.run(0, "BF.ADD k old");
        world.settle("");
        // The first region hears nothing before its DEL, and the others never delete.
        world.run(0, "DEL k");
        for number in 0..12 {
            let at = rng.below(3) as usize;
            let is_new = world.run(at, &format!("BF.ADD k e{number}")) == ":1\r\n";
            assert!(is_new, "seed {seed}");
            let from = rng.below(3) as usize;
            world.flow(from, (from + 1 + rng.below(2) as usize) % 3);
        }
        world.settle(&format!("seed {seed}"));
        for number in 0..12 {
            assert_eq!(world.run(0, &format!("BF.EXISTS k e{number}")), ":1\r\n", "seed {seed}");
        }
    }
}

#[test]
fn an_element_of_a_large_filter_sends_little() {
    let mut world = World::new(2);
    world.run(0, "BF.RESERVE k 0.01 200000");
    world.settle("");
    for line in ["BF.ADD k a", "BF.ADD k b"] {
        let (sent, replayed) = cost(&mut world, line);
        assert!(sent < 2000 && replayed < 4000, "{line}: {sent}, {replayed}");
    }
}

#[test]
fn the_value_and_the_time_of_a_field_are_decided_each_for_itself() {
    let (expire, add) = ("HEXPIRE k 50 FIELDS 1 f", "HINCRBY k f 1; HEXPIRE k 50 FIELDS 1 f");
    for (before, here, there, value, time) in [
        ("HSET k f a", "HSET k f b", expire, "b", ":50"),
        ("HSET k f a", expire, "HSET k f b", "b", ":-1"),
        ("HSET k f a", "HSET k f b; HEXPIRE k 9 FIELDS 1 f", expire, "b", ":50"),
        ("HSET k f a", "HSET k f b", "HSET k f c; HEXPIRE k 50 FIELDS 1 f", "c", ":50"),
        ("HSETEX k EX 9 FIELDS 1 f a", "HSETEX k EX 9 FIELDS 1 f b", "HPERSIST k FIELDS 1 f", "b", ":-1"),
        ("HSET k f a", "HDEL k f", expire, "a", ":50"),
        ("", add, add, "2", ":50"),
        ("HINCRBY k f 5", "HDEL k f", expire, "5", ":50"),
    ] {
        check(&[(before, here, there, "HGET k f", value), (before, here, there, "HTTL k FIELDS 1 f", time)]);
    }
}

#[test]
fn a_hash_whose_fields_have_all_expired_begins_without_an_expiry_time() {
    for line in ["HSET k g v", "HSETNX k g v"] {
        let mut world = World::new(2);
        world.run(0, "HSETEX k PX 5 FIELDS 1 f v");
        world.run(0, "EXPIRE k 100");
        world.wait(10);
        world.run(0, line);
        world.settle(line);
        assert_eq!(world.run(1, "TTL k"), ":-1\r\n");
    }
}

#[test]
fn values_that_are_older_than_their_regions_are_merged_too() {
    let mut world = World::new(2);
    for node in world.sites.iter_mut().flat_map(|site| [&mut site.primary, &mut site.replica]) {
        for line in [r#"JSON.SET j $ '{"z":1,"y":2,"x":3}'"#, "BF.ADD b old"] {
            node.runner.run_as(&mut Session::for_replay(), line);
        }
    }
    for (at, line) in [(0, "JSON.DEL j $.z"), (1, "JSON.SET j $.a 4"), (0, "BF.ADD b 0"), (1, "BF.ADD b 1")] {
        world.run(at, line);
    }
    world.settle("");
    assert!(world.run(0, "JSON.GET j").contains(r#"{"y":2,"x":3,"a":4}"#));
    assert_eq!(world.run(0, "BF.MEXISTS b old 0 1"), "*3\r\n:1\r\n:1\r\n:1\r\n");
}

#[test]
fn a_chain_whose_filters_are_out_of_order_is_decided_as_a_whole() {
    let mut world = World::new(2);
    world.run(0, "BF.RESERVE own 0.01 100");
    let reply = world.runner(0).answer(&[b"BF.SCANDUMP", b"own", b"0"]).1;
    let head =
        proto::resp::decode(&reply).unwrap().unwrap().0.as_list().unwrap()[1].as_bytes().unwrap().to_vec();
    let twice = [&head[..8], &2u32.to_le_bytes(), &head[12..], &head[20..]].concat();
    world.run(1, "BF.ADD k earlier");
    world.wait(1);
    assert_eq!(world.runner(0).run_args(&[b"BF.LOADCHUNK", b"k", b"1", &twice]), "+OK\r\n");
    world.settle("loaded");
    world.run(1, "BF.ADD k a");
    world.settle("added");
    assert_eq!(world.run(0, "BF.MEXISTS k earlier a"), "*2\r\n:0\r\n:1\r\n");
}

#[test]
fn items_that_could_not_be_shown_are_refused() {
    let json = |rank: u64, text: &str| [&rank.to_le_bytes(), text.as_bytes()].concat();
    let vector =
        |numbers: [u32; 5], bytes| [numbers.map(u32::to_le_bytes).as_flattened(), &vec![0; bytes]].concat();
    let filter = |bytes: u64| {
        let numbers = [0.01f64.to_bits(), 1, 1f64.to_bits(), 64, bytes].map(u64::to_le_bytes);
        [numbers.as_flattened(), &[1, 0, 0, 1]].concat()
    };
    let piece = |number: u32| [&filter(8)[..], &number.to_be_bytes()].concat();
    for (kind, name, value, is_valid) in [
        (Kind::Array, &b"7"[..], vec![], true),
        (Kind::Array, b"07", vec![], false),
        (Kind::Array, b"18446744073709551615", vec![], false),
        (Kind::Array, b"", b"18446744073709551615".into(), false),
        (Kind::Json, b"\xffa", json(1, "[]"), true),
        (Kind::Json, b"a", json(1, "1"), false),
        (Kind::Json, b"\xff\xfe", json(1, "1"), false),
        (Kind::Json, b"\xffa", json(u64::MAX, "1"), false),
        (Kind::Json, b"\xffa", json(1, r#"{"b":1}"#), false),
        (Kind::Json, &[0xFF; 127], json(1, "[]"), false),
        (Kind::VectorSet, b"a", vector([1, 2, 16, 0, 0], 10), true),
        (Kind::VectorSet, b"a", vector([1, 2, 16, 0, 0], 9), false),
        (Kind::VectorSet, b"a", vector([1, 0, 16, 0, 0], 10), false),
        (Kind::VectorSet, b"a", vector([1, 2, 16, 3, 4], 14), false),
        (Kind::VectorSet, b"a", vector([1, 2, 16, u32::MAX, 0], 10), false),
        (Kind::Bloom, &filter(8), b"3".into(), true),
        (Kind::Bloom, &filter(1 << 60), b"3".into(), false),
        (Kind::Bloom, &filter(1), b"3".into(), false),
        (Kind::Bloom, &piece(0), vec![0xFF; 9], true),
        (Kind::Bloom, &piece(0), vec![0xFF; 10], false),
        (Kind::Bloom, &piece(1), vec![0xFF; 9], false),
    ] {
        let item = SentItem { kind: kind_of(kind), name, value: Some(&value), is_counter: false };
        assert_eq!(rule_of(kind).is_valid(&item, &Settings::default()), is_valid, "{name:?} {value:?}");
    }
}

/// The bytes that a line in region 1 sends to region 0, and those that this sends its replica.
fn cost(world: &mut World, line: &str) -> (usize, usize) {
    let before = world.sent_bytes;
    assert!(!world.run(1, line).starts_with('-'), "{line}");
    world.flow(1, 0);
    let replayed = world.sites[0].primary.stream.commands.lock().unwrap().iter().map(Vec::len).sum();
    world.settle(line);
    (world.sent_bytes - before, replayed)
}

#[test]
fn a_small_change_of_a_large_value_sends_little() {
    let mut world = World::new(2);
    world.run(0, "JSON.SET j $ {}");
    for number in 0..500 {
        for line in ["ARINSERT a N", "VADD v VALUES 3 N 7 -2 eN", r#"JSON.SET j $.mN '{"a":N,"b":"text"}'"#] {
            world.run(
                0,
                &line
                    .replace(" N", &format!(" {number}"))
                    .replace("eN", &format!("e{number}"))
                    .replace("mN", &format!("m{number}"))
                    .replace(":N", ":1"),
            );
        }
    }
    world.settle("filling");
    for line in [
        "ARSET a 7 x",
        "ARINSERT a x",
        "ARDELRANGE a 10 12",
        "VADD v VALUES 3 0.3 0.1 9 new",
        "VSETATTR v e7 {}",
        "VREM v e8",
        "JSON.SET j $.m7.a 2",
        "JSON.SET j $.new 2",
        "JSON.DEL j $.m3",
        "JSON.NUMINCRBY j $.m400.a 2",
        r#"JSON.MERGE j $ '{"m9":{"c":1}}'"#,
    ] {
        let (sent, replayed) = cost(&mut world, line);
        assert!((1..400).contains(&sent) && replayed < 800, "{line}: {sent}, {replayed}");
    }
}

#[test]
fn a_sketch_or_bitmap_that_was_prolonged_keeps_its_content_although_it_was_made_anew_where_it_has_expired() {
    for (first, line, question, expected) in [
        ("PFADD k a b", "PFADD k c", "PFCOUNT k", ":3\r\n"),
        ("BF.MADD k a b", "BF.ADD k c", "BF.MEXISTS k a b c", "*3\r\n:1\r\n:1\r\n:1\r\n"),
        ("SETBIT k 100 1", "SETBIT k 1 1", "BITCOUNT k", ":2\r\n"),
    ] {
        for (from, to) in [(0, 1), (1, 0)] {
            let mut world = World::new(2);
            world.run(0, first);
            world.run(0, "PEXPIRE k 50");
            world.settle("before");
            world.run(0, "PERSIST k");
            world.wait(100);
            world.run(1, line);
            world.flow(from, to);
            world.settle("after");
            assert_eq!(world.run(0, question), expected, "{line}, and region {from} sends first");
        }
    }
}

#[test]
fn an_increment_that_finds_its_field_expired_adds_to_the_field_of_a_region_that_has_prolonged_it() {
    for first in ["HSET k f 100", "HSET k f 100 other 1"] {
        let mut world = World::new(2);
        world.run(0, first);
        world.run(0, "HPEXPIRE k 50 FIELDS 1 f");
        world.settle("before");
        world.run(0, "HPERSIST k FIELDS 1 f");
        world.wait(100);
        assert_eq!(world.run(1, "HINCRBY k f 3"), ":3\r\n");
        world.settle("after");
        assert_eq!(world.run(1, "HGET k f"), "$3\r\n103\r\n", "{first}");
    }
}

#[test]
fn a_counter_in_a_field_that_was_prolonged_keeps_its_value_whichever_region_sends_first() {
    for (first, second) in [(0, 1), (1, 0)] {
        let mut world = World::new(2);
        for line in ["HSET k other 1", "HINCRBY k f 7", "HPEXPIRE k 50 FIELDS 1 f"] {
            world.run(0, line);
        }
        world.settle("before");
        world.run(0, "HPERSIST k FIELDS 1 f");
        world.wait(100);
        world.runner(1).expire_cycle();
        assert_eq!(world.run(1, "HEXISTS k f"), ":0\r\n");
        world.flow(first, second);
        world.settle("after");
        assert_eq!(world.run(0, "HGET k f"), "$1\r\n7\r\n", "region {first} sends first");
    }
}
