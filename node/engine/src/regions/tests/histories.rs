//! Random commands in three regions, with links that work now and then, failovers, expiry and values on flash.
//!
//! `REGIONS_SEED` is the first seed and `REGIONS_SEEDS` their number.

use super::World;
use crate::Rng;

// K is a key, M a name, N a small number, I an index, U a word that is used once, and T some milliseconds.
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
    &["SADD K M M", "SREM K M", "SPOP K", "SMOVE a b M", "SUNIONSTORE K a b"],
    &[
        "HSET K M U",
        "HDEL K M",
        "HINCRBY K M N",
        "HINCRBYFLOAT K M 0.5",
        "HPEXPIRE K T FIELDS 1 M",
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
        "EVAL \"redis.pcall('DEL', KEYS[1]) redis.pcall('RPUSH', KEYS[1], 1, 2) redis.pcall('LPOP', KEYS[1])\" 1 K",
    ],
];
const REMOVALS: &[&str] = &["DEL K", "DEL K", "FLUSHALL", "RENAME a b", "COPY b a REPLACE"];
const EXPIRIES: &[&str] = &["PEXPIRE K T", "PEXPIRE K T", "PERSIST K"];

fn pick<'a, T>(rng: &mut Rng, all: &'a [T]) -> &'a T {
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
        word => word.into(),
    };
    pattern.split(' ').enumerate().map(word).collect::<Vec<_>>().join(" ")
}

fn history(world: &mut World, seed: u64) {
    let rng = &mut Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) << 1);
    let mut commands = pick(rng, FAMILIES).to_vec();
    for (more, one_in) in [(*pick(rng, FAMILIES), 3), (REMOVALS, 2), (EXPIRIES, 2)] {
        commands.extend(more.iter().filter(|_| rng.below(one_in) == 0));
    }
    let mut steps = vec![format!("REGIONS_SEED={seed} REGIONS_SEEDS=1")];
    for number in 0..20 + rng.below(60) as usize {
        let at = rng.below(3) as usize;
        let to = (at + 1 + rng.below(2) as usize) % 3;
        steps.push(match rng.below(100) {
            0..55 => {
                let pattern = *pick(rng, &commands);
                let line = line(rng, pattern, number);
                format!("{line} in {at}: {}", world.run(at, &line).trim_end())
            }
            55..88 => format!("{at} sends to {to}: {}", world.flow(at, to)),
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

#[test]
fn regions_and_their_replicas_agree_after_any_history() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("REGIONS_SEED", 0);
    for seed in first..first + number("REGIONS_SEEDS", 300) {
        let mut world = World::new(3);
        history(&mut world, seed);
        assert_eq!(world.unsettled(), 0, "REGIONS_SEED={seed}");
    }
}
