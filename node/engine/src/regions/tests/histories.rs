//! Random commands in three regions, with links that work now and then, failovers, expiry and values on flash.
//!
//! `REGIONS_SEED` is the first seed and `REGIONS_SEEDS` their number.

use super::World;
use crate::Rng;
use std::ops::Range;
use std::sync::Arc;
use storage::{Keyspace, MemDisk, Scale};

// K is a key, M a name, N a small number, I an index, U a word that is used once, T some milliseconds, P a path and J a document.
const FAMILIES: &[&[&str]] = &[
    &[
        "SET K N",
        "SET K U",
        "SET K N PX T",
        "INCRBY K N",
        "INCRBYFLOAT K 0.1",
        "APPEND K 1",
        "MSET a U b N",
        "GETDEL K",
    ],
    &[
        "SETBIT K I 1",
        "SETBIT K 30 0",
        "SETRANGE K I U",
        "BITFIELD K SET u5 6 N INCRBY i9 20 N",
        "SET K U",
        "BITOP XOR K a b",
    ],
    &["SADD K M M", "SREM K M", "SPOP K", "SMOVE a b M", "SUNIONSTORE K a b"],
    &[
        "HSET K M U",
        "HDEL K M",
        "HINCRBY K M N",
        "HINCRBYFLOAT K M 0.5",
        "HPEXPIRE K T FIELDS 1 M",
        "HPEXPIRE K 100000 FIELDS 2 M M",
        "HPERSIST K FIELDS 1 M",
        "HSETEX K PX T FIELDS 1 M N",
        "HSETNX K M N",
    ],
    &[
        "ZADD K N M",
        "ZREM K M",
        "ZINCRBY K 0.1 M",
        "ZINCRBY K N M",
        "ZPOPMIN K",
        "ZREMRANGEBYRANK K 0 I",
        "ZADD K inf M",
    ],
    &[
        "LPUSH K M U",
        "RPUSH K U M U",
        "LPOP K",
        "RPOP K 2",
        "LINSERT K AFTER M U",
        "LSET K I U",
        "LTRIM K I -2",
        "LREM K N M",
    ],
    &["RPUSH K M U", "LMOVE a b LEFT RIGHT", "LMOVE K K RIGHT LEFT", "SORT a ALPHA STORE b", "BLPOP K 1"],
    &["PFADD K U", "PFMERGE K a b", "PFCOUNT K"],
    &["XADD K * f U", "XTRIM K MAXLEN 2", "JSON.SET K $ {}", "JSON.SET K .M N", "BF.ADD K U", "ARSET K I U"],
    &[
        "ARSET K I U",
        "ARMSET K I U I N",
        "ARDEL K I",
        "ARDELRANGE K I I",
        "ARINSERT K U",
        "ARRING K 3 U",
        "ARSEEK K I",
    ],
    &[
        "VADD K VALUES 3 N N 0.3 M",
        "VADD K VALUES 3 N 0.7 N M SETATTR U",
        "VADD K VALUES 2 N 0.1 M NOQUANT",
        "VADD K REDUCE 2 VALUES 3 N N 1 M BIN",
        "VSETATTR K M U",
        "VREM K M",
    ],
    &[
        "JSON.SET K $ J",
        "JSON.SET K $ {} NX",
        "JSON.SET K P J",
        "JSON.SET K P J",
        "JSON.SET K P N",
        "JSON.DEL K P",
        "JSON.MERGE K $ J",
        "JSON.CLEAR K P",
        "JSON.NUMINCRBY K $..x N",
        "JSON.ARRAPPEND K P N",
        "JSON.MSET a P J b P N",
    ],
    &[
        "BF.ADD K U",
        "BF.MADD K M U U",
        "BF.RESERVE K 0.01 2",
        "BF.RESERVE K 0.1 2000 EXPANSION 4",
        "BF.INSERT K CAPACITY 3 NONSCALING ITEMS U U",
    ],
    &[
        "EVAL \"redis.pcall('DEL', KEYS[1]) redis.pcall('RPUSH', KEYS[1], 1, 2) redis.pcall('LPOP', KEYS[1])\" 1 K",
    ],
];
const PATHS: &[&str] = &["$.x", "$.y", "$.z", "$.x.x", "$.x.y", "$.y.z", "$.x.y.z", "$.*.x"];
const DOCUMENTS: &[&str] = &[
    "{}",
    "[1]",
    r#"'{"y":1.5,"x":{}}'"#,
    r#"'{"x":{"y":{"z":1},"x":2},"z":[{"x":1}],"y":{}}'"#,
    r#"'{"z":null,"":{"a\"b":1},"y":{"z":"text"}}'"#,
];
const REMOVALS: &[&str] = &["DEL K", "DEL K", "FLUSHALL", "RENAME a b", "COPY b a REPLACE"];
const EXPIRIES: &[&str] = &["PEXPIRE K T", "PEXPIRE K T", "PERSIST K"];

pub(super) fn pick<'a, T>(rng: &mut Rng, all: &'a [T]) -> &'a T {
    &all[rng.below(all.len() as u64) as usize]
}

fn line(rng: &mut Rng, pattern: &str, unique: usize) -> String {
    let word = |(place, word): (usize, &str)| match word {
        "K" => pick(rng, &["a", "a", "b"]).to_string(),
        "M" | ".M" => word.replace('M', &pick(rng, &['x', 'y', 'z']).to_string()),
        "N" => pick(rng, &["1", "2", "-3"]).to_string(),
        "I" => rng.below(3).to_string(),
        "U" => format!("u{unique}.{place}"),
        "T" => pick(rng, &["5", "20", "100", "100000"]).to_string(),
        "P" => pick(rng, PATHS).to_string(),
        "J" => pick(rng, DOCUMENTS).to_string(),
        word => word.into(),
    };
    pattern.split(' ').enumerate().map(word).collect::<Vec<_>>().join(" ")
}

/// `restores`: the first region starts from older files now and then.
pub(super) fn history(world: &mut World, seed: u64, restores: bool) {
    let rng = &mut Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) << 1);
    let mut commands = pick(rng, FAMILIES).to_vec();
    for (more, one_in) in [(*pick(rng, FAMILIES), 3), (REMOVALS, 2), (EXPIRIES, 2)] {
        commands.extend(more.iter().filter(|_| rng.below(one_in) == 0));
    }
    let mut steps = vec![format!("REGIONS_SEED={seed} REGIONS_SEEDS=1")];
    let mut files = vec![0];
    for number in 0..20 + rng.below(60) as usize {
        let at = rng.below(3) as usize;
        let to = (at + 1 + rng.below(2) as usize) % 3;
        steps.push(match rng.below(if restores { 120 } else { 100 }) {
            100..108 => {
                files.push(world.save(0));
                format!("0 saves {files:?}")
            }
            108..112 => {
                files.truncate(1 + rng.below(files.len() as u64) as usize);
                format!("0 starts from the last of {files:?}: {:?}", world.restore(0, files[files.len() - 1]))
            }
            112.. => format!("all agree: {:?}", world.settle(&steps.join("\n"))),
            0..55 => {
                let pattern = *pick(rng, &commands);
                let line = line(rng, pattern, number);
                format!("{line} in {at}: {}", world.run(at, &line).trim_end())
            }
            55..65 => {
                format!("{at} sends a part to {to}: {}", world.flow_up_to(at, to, 1 + rng.below(4) as usize))
            }
            65..88 => format!("{at} sends to {to}: {}", world.flow(at, to)),
            88..90 => format!("all agree: {:?}", world.settle(&steps.join("\n"))),
            90..91 => format!("failover in {at}: {:?}", world.fail_over(at)),
            91..94 => {
                format!("all on flash in {at}: {:?}", world.runner(at).engine.keyspace.chill_all().is_ok())
            }
            _ => format!(
                "time passes {:?}, and {} expire in {at}",
                world.wait(15),
                world.runner(at).expire_cycle()
            ),
        });
    }
    world.settle(&steps.join("\n"));
}

pub(super) fn seeds() -> Range<u64> {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("REGIONS_SEED", 0);
    first..first + number("REGIONS_SEEDS", 300)
}

/// Three regions. With an odd seed each batch has one record.
pub(super) fn world_for(seed: u64) -> World {
    let mut world = World::new(3);
    for node in world
        .sites
        .iter_mut()
        .flat_map(|site| [&mut site.primary, &mut site.replica])
        .filter(|_| seed % 2 == 1)
    {
        node.runner.engine.keyspace = Arc::new(Keyspace::new(16, [1, 2]).at_scale(Scale::halved(20)));
        node.runner = std::mem::take(&mut node.runner).storing_on(&MemDisk::new());
    }
    world
}

/// Whoever writes has all earlier writes, while the third region gets them in any order.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn writes_that_have_seen_each_other_come_to_what_one_server_has() {
    let has_models = |family: &&&[&str]| {
        ["ARSET", "VADD", "JSON", "BF", "HSET"].iter().any(|own| family[0].starts_with(own))
    };
    let families: Vec<_> = FAMILIES.iter().filter(has_models).collect();
    for seed in seeds() {
        let (mut world, mut plain, mut at) = (world_for(seed), super::Node::new(0, 1), 0);
        plain.stream.regions.set_registry(None);
        let (rng, mut steps) =
            (&mut Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) << 1), format!("REGIONS_SEED={seed}"));
        let commands = [**pick(rng, &families), &["DEL K"]].concat();
        for number in 0..40 {
            let pattern = pick(rng, &commands).replace(" T ", " 100000 ");
            let line = line(rng, &pattern, number);
            steps += &format!("\n{line} in {at}");
            plain.runner.now_ms += 1;
            assert_eq!(world.run(at, &line), plain.runner.run(&line), "{steps}");
            let (from, to) = *pick(rng, &[(0, 2), (1, 2), (2, 0), (2, 1)]);
            world.flow_up_to(from, to, rng.below(5) as usize);
            if rng.below(3) == 0 {
                // R20 may take an answer.
                assert!((0..100).any(|_| !(world.flow(at, 1 - at) | world.flow(1 - at, at))), "{steps}");
                at = 1 - at;
            }
        }
        world.settle(&steps);
        assert_eq!(world.sites[0].primary.digests(), plain.digests(), "{steps}");
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_and_their_replicas_agree_after_any_history() {
    for seed in seeds() {
        let mut world = world_for(seed);
        history(&mut world, seed, false);
        assert_eq!(world.unsettled(), 0, "REGIONS_SEED={seed}");
    }
}
