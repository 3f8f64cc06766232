//! The tables of the manual: each row has a case, and what they say of all commands and types holds for each in the command table.

use super::World;
use super::table::outcome;
use crate::keys::touched::{Words, tokens};
use crate::spec::{Handler, flag, key};
use crate::testing::Runner;
use crate::{Rng, Spec};
use std::collections::BTreeSet;

const MANUAL: &str = include_str!("../../../../../docs/regions.md");

/// The first two cells of a row, then the arguments of [`outcome`], and its result. `WAIT` lets 100 ms pass.
#[rustfmt::skip]
const CASES: &[[&str; 6]] = &[
    ["`SET k a` | `SET k b`", "", "SET k a", "SET k b", "GET k", "b"],
    ["`INCRBY k 7` | `INCRBY k 3`", "SET k 1", "INCRBY k 7", "INCRBY k 3", "GET k", "11"],
    ["`INCRBY k 7` | `INCRBY k 3`", "HSET k f 1", "HINCRBY k f 7", "HINCRBY k f 3", "HGET k f", "11"],
    ["`INCRBY k 7` | `INCRBY k 3`", "ZADD k 1 m", "ZINCRBY k 7 m", "ZINCRBY k 3 m", "ZSCORE k m", "11"],
    ["`INCRBY k 7` | `INCRBY k 3`", "SET k 1", "DECR k", "INCRBYFLOAT k 0.5", "GET k", "0.5"],
    ["`SET k 100` | `INCRBY k 5`", "SET k 1", "SET k 100", "INCRBY k 5", "GET k", "105"],
    ["`SET k text` | `INCRBY k 5`", "SET k 1", "SET k text", "INCRBY k 5", "GET k", "text"],
    ["`DEL k` | `SET k b`", "SET k a", "DEL k", "SET k b", "GET k", "b"],
    ["`DEL k` | `INCRBY k 5`", "SET k 9", "DEL k", "INCRBY k 5", "GET k", "5"],
    ["`SETBIT`, `SETRANGE`, `BITFIELD` | the same", "SET k abcd", "SETRANGE k 0 XX", "BITFIELD k SET u8 8 89; SETBIT k 26 0", "GET k", "XYcD"],
    ["`SET k abcd`; `DEL k` | `SETRANGE k 1 X`", "SET k wxyz", "SET k abcd", "SETRANGE k 1 X", "GET k", "aXcd"],
    ["`SET k abcd`; `DEL k` | `SETRANGE k 1 X`", "SET k wxyz", "DEL k", "SETRANGE k 1 X", "GET k", "\\x00X"],
    ["`APPEND k x` | `APPEND k y`", "SET k a", "APPEND k x", "APPEND k y", "GET k", "ay"],
    ["`PFADD k a` | `PFADD k b`", "", "PFADD k a", "PFADD k b", "PFCOUNT k", ":2"],
    ["`DEL k` | `PFADD k b`", "PFADD k 1 2 3 4", "DEL k", "PFADD k b; PFADD k c; PFCOUNT k", "PFCOUNT k", ":2"],
    ["`DEL k` | `APPEND k y`", "SET k a", "DEL k", "APPEND k y", "GET k", "ay"],
    ["`EXPIRE k 10` | `EXPIRE k 50`, `PERSIST k`", "SET k a", "EXPIRE k 10", "EXPIRE k 50", "TTL k", ":50"],
    ["`EXPIRE k 10` | `EXPIRE k 50`, `PERSIST k`", "SET k a EX 90", "EXPIRE k 10", "PERSIST k", "TTL k", ":-1"],
    ["`HSET k f v` makes it, `EXPIRE k 900` | `HSET k g w`, `INCR k` or another addition makes it", "", "HSET k f v; EXPIRE k 900", "HSET k g w", "TTL k", ":900"],
    ["the key expires | it was prolonged", "SET k v PX 50", "EXPIRE k 900", "WAIT; EXISTS k", "GET k", "v"],
    ["the key expires | it was prolonged", "SADD k m; PEXPIRE k 50", "EXPIRE k 900", "WAIT; EXISTS k", "SMEMBERS k", "m"],
    ["a write, and then the key expires | it was prolonged", "SADD k a b; PEXPIRE k 50", "EXPIRE k 900", "SADD k m; SREM k a; WAIT; EXISTS k", "SMISMEMBER k a b m", ":0 :1 :1"],
    ["a write, and then the key expires | it was prolonged, and then deleted", "SET k 1 PX 50", "EXPIRE k 900; DEL k", "INCR k; WAIT; EXISTS k", "EXISTS k", ":0"],
    ["the key expires, and a write makes it anew | it was prolonged", "RPUSH k a; PEXPIRE k 50", "EXPIRE k 900", "WAIT; RPUSH k b", "LRANGE k 0 -1", "a b"],
    ["the key expires, and a write makes it anew | it was prolonged", "SET k a PX 50", "EXPIRE k 900", "WAIT; APPEND k b", "GET k", "b"],
    ["a write, and then the key expires | a write makes the key after that time", "", "INCRBY k 5; PEXPIRE k 50; WAIT; EXISTS k", "INCR k; EXPIRE k 900", "GET k", "1"],
    ["a write, and then the key expires | a write makes the key after that time", "", "RPUSH k a; PEXPIRE k 50; WAIT", "RPUSH k b", "LRANGE k 0 -1", "b"],
    ["`DEL k` | `HSET k f v`, `SADD k m`, `RPUSH k e`", "RPUSH k a", "DEL k", "RPUSH k e", "LRANGE k 0 -1", "e"],
    ["`DEL k` | `HSET k f v`, `SADD k m`, `RPUSH k e`", "SADD k a; EXPIRE k 900", "DEL k", "SADD k m", "TTL k", ":900"],
    ["`SADD k m` | `SET k v`", "", "SADD k m", "SET k v", "TYPE k", "+string"],
    ["`RENAME`, `COPY`, `RESTORE`, `ZUNIONSTORE` and others that replace `k` | any write", "ZADD k 1 a; ZADD {k}2 2 b", "ZUNIONSTORE k 1 {k}2", "ZADD k 3 c", "ZRANGE k 0 -1", "b c"],
    ["`RENAME`, `COPY`, `RESTORE`, `ZUNIONSTORE` and others that replace `k` | any write", "ZADD k 1 a; ZADD {k}2 2 b", "RENAME {k}2 k", "ZADD k 3 c", "ZRANGE k 0 -1", "b c"],
    ["`FLUSHALL` | any write", "SADD k a", "FLUSHALL", "SADD k b", "SMEMBERS k", "b"],
    ["`SADD s m` adds it | `SREM s m`", "SADD s m", "SREM s m; SADD s m", "SREM s m", "SMEMBERS s", "m"],
    ["`SADD s m` finds it there | `SREM s m`", "SADD s m", "SREM s m", "SADD s m", "EXISTS s", ":0"],
    ["`HSET h f a` | `HSET h f b`; `HSET h g b`", "", "HSET h f a", "HSET h f b g b", "HMGET h f g", "b b"],
    ["`HDEL h f` | `HSET h f b`; `HINCRBY h f 2`", "HSET h f a", "HDEL h f", "HSET h f b", "HGET h f", "b"],
    ["`HDEL h f` | `HSET h f b`; `HINCRBY h f 2`", "HSET h f 1", "HDEL h f", "HINCRBY h f 2", "HGET h f", "2"],
    ["`HDEL h f` | `HSET h f b`; `HINCRBY h f 2`", "HSETEX h EX 900 FIELDS 1 f 1", "HDEL h f", "HINCRBY h f 2", "HTTL h FIELDS 1 f", ":-1"],
    ["`ZADD z 1 m` | `ZADD z 2 m`", "ZADD z 2 m", "ZADD z 1 m", "ZADD z 2 m", "ZSCORE z m", "2"],
    ["`ZADD z 1 m` | `ZADD z 2 m`", "ZADD z 1 m", "ZADD z GT 9 m", "ZADD z GT 2 m", "ZSCORE z m", "2"],
    ["`ZADD z 10 m`; `ZREM z m` | `ZINCRBY z 2 m`", "ZADD z 1 m", "ZADD z 10 m", "ZINCRBY z 2 m", "ZSCORE z m", "12"],
    ["`ZADD z 10 m`; `ZREM z m` | `ZINCRBY z 2 m`", "ZADD z 1 m", "ZREM z m", "ZINCRBY z 2 m", "ZSCORE z m", "2"],
    ["`RPUSH l a` | `RPUSH l b`", "", "RPUSH l a; RPUSH l c", "RPUSH l b", "LRANGE l 0 -1", "a c b"],
    ["`LPOP l`, `SPOP s` | the same", "RPUSH l a b", "LPOP l", "LPOP l", "LRANGE l 0 -1", "b"],
    ["`LINSERT`, `LSET`, `LREM`, `LTRIM` | pushes and pops", "RPUSH l a b c", "LSET l 1 B; LTRIM l 0 1", "LPOP l; RPUSH l d", "LRANGE l 0 -1", "B d"],
    ["`DEL l` | `RPUSH l b`", "RPUSH l a", "DEL l; RPUSH l b", "DEL l; RPUSH l b", "LRANGE l 0 -1", "b b"],
    ["`HSET h f b`; `HDEL h f` | `HEXPIRE h f`, later", "HSET h f a", "HSET h f b", "HEXPIRE h 900 FIELDS 1 f", "HGET h f", "b"],
    ["`HSET h f b`; `HDEL h f` | `HEXPIRE h f`, later", "HSET h f a", "HDEL h f", "HEXPIRE h 900 FIELDS 1 f", "HTTL h FIELDS 1 f", ":900"],
    ["`HSETEX h KEEPTTL f b` | `HEXPIRE h f`, `HPERSIST h f`", "HSETEX h PX 50 FIELDS 1 f a", "HEXPIRE h 900 FIELDS 1 f", "HSETEX h KEEPTTL FIELDS 1 f b", "HTTL h FIELDS 1 f", ":900"],
    ["`HSETEX h KEEPTTL f b` | `HEXPIRE h f`, `HPERSIST h f`", "HSETEX h PX 50 FIELDS 1 f a", "HPERSIST h FIELDS 1 f", "HSETEX h KEEPTTL FIELDS 1 f b; WAIT; HLEN h", "HGET h f", "b"],
    ["`HSETEX h KEEPTTL f b` | `HEXPIRE h f`, `HPERSIST h f`", "HSETEX h PX 50 FIELDS 1 f 1", "HINCRBY h f 1; HPERSIST h FIELDS 1 f", "HSETEX h KEEPTTL FIELDS 1 f 500; WAIT; HLEN h", "HGET h f", "501"],
    ["`HINCRBY h f 2`, and then the field expires | `HSET h f 10`; `HDEL h f`, before that time", "HINCRBY h f 100; HPEXPIRE h 50 FIELDS 1 f", "HDEL h f", "HINCRBY h f 2; WAIT; HLEN h", "EXISTS h", ":0"],
    ["`HINCRBY h f 2`, and then the field expires | `HSET h f 10`; `HDEL h f`, before that time", "HINCRBY h f 100; HPEXPIRE h 50 FIELDS 1 f", "HSET h f 10", "HINCRBY h f 2; WAIT; HLEN h", "HGET h f", "12"],
    ["`XADD` | `XADD`", "", "XADD x 1-* f a", "XADD x 1-* f b", "XLEN x", ":2"],
    ["`XDEL`, `XTRIM`, `DEL` | `XADD`", "XADD x 1-* f a", "XTRIM x MAXLEN 0", "XADD x 2-* f b", "XRANGE x - +", "2-1 f b"],
    ["`XREADGROUP ... >` | `XADD` with a lower id", "XGROUP CREATE x g 0 MKSTREAM", "XADD x 5-* f a; XREADGROUP GROUP g c STREAMS x >", "XADD x 2-* f b", "XREADGROUP GROUP g c STREAMS x >", "x 2-1 f b"],
    ["`XREADGROUP` | `XREADGROUP`", "XADD x 1-* f a; XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >", "XREADGROUP GROUP g d STREAMS x >", "XPENDING x g", ":1 1-0 1-0 d 1"],
    ["`XACK` | a later delivery or claim", "XADD x 1-* f a; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >", "XACK x g 1-0", "XCLAIM x g d 0 1-0", "XPENDING x g", ":1 1-0 1-0 d 1"],
    ["`XGROUP SETID`, `XGROUP DESTROY` | `XREADGROUP`", "XADD x 1-* f a; XGROUP CREATE x g 0", "XGROUP DESTROY x g", "XREADGROUP GROUP g d STREAMS x >", "XINFO GROUPS x", ""],
    ["JSON | each member of an object", r#"JSON.SET k $ '{"a":1,"b":[1]}'"#, "JSON.SET k $.a 2; JSON.ARRAPPEND k $.b 2", "JSON.ARRAPPEND k $.b 3", "JSON.GET k", r#"{"a":2,"b":[1,3]}"#],
    ["JSON | each member of an object", r#"JSON.SET k $ '{"a":1,"b":1}'"#, "JSON.SET k $.a 2; JSON.SET k $.b 2", r#"JSON.MERGE k $ '{"a":1}'"#, "JSON.GET k", r#"{"a":1,"b":2}"#],
    ["JSON | each member of an object", r#"JSON.SET k $ '{"a":1,"b":1}'"#, "JSON.SET k $.a 2; JSON.SET k $.b 2", "JSON.MSET k $.b 1", "JSON.GET k", r#"{"a":2,"b":1}"#],
    ["array | each index", "", "ARSET k 0 a b", "ARSET k 1 c", "ARMGET k 0 1", "a c"],
    ["vector set | each element, with its attributes", "", "VADD k VALUES 1 1 a", "VADD k VALUES 1 2 b", "VCARD k", ":2"],
    ["[time series](series.md#regions) | each sample, by its timestamp", "", "TS.ADD k 1 1; TS.ADD k 2 2", "TS.ADD k 2 3", "TS.RANGE k - +", ":1 +1 :2 +3"],
    ["Bloom filter | all elements of both", "", "BF.ADD k a", "BF.ADD k b", "BF.MEXISTS k a b", ":1 :1"],
    ["all others: cuckoo filters, count-min sketches, top-k, t-digests, suggestions | nothing", "", "CF.ADD k a", "CF.ADD k b", "CF.MEXISTS k a b", ":0 :1"],
];

/// The first two cells of each row of the tables about writes that have not seen each other.
fn rows() -> BTreeSet<String> {
    let section = MANUAL.split("\n## ").find(|section| section.starts_with("When two regions write at once"));
    let tables = section.unwrap().split("\n\n").filter(|paragraph| paragraph.starts_with('|'));
    let rows = tables.flat_map(|table| table.lines().skip(2));
    rows.map(|row| Vec::from_iter(row[2..].split(" | ").take(2)).join(" | ")).collect()
}

#[test]
fn each_row_has_a_case_that_comes_out_as_it_says() {
    assert_eq!(rows(), CASES.iter().map(|[row, ..]| row.to_string()).collect());
    let mut wrong = Vec::new();
    for [row, before, here, there, question, expected] in CASES {
        let found = outcome(before, here, there, question).replace('\0', "\\x00");
        wrong.extend((found != *expected).then(|| format!("{row}: {here} beside {there} gives {found}")));
    }
    assert_eq!(wrong, [""; 0]);
}

/// Lines for the key `k` of one type.
pub(super) struct Lines {
    pub make: &'static str,
    pub add: &'static str,
    /// Its answer is `gone` once the key has nothing left of what `make` has put there. `None`: the later write of the key wins.
    question: Option<(&'static str, &'static str)>,
}

const fn merged(make: &'static str, add: &'static str, question: &'static str, gone: &'static str) -> Lines {
    Lines { make, add, question: Some((question, gone)) }
}
const fn whole(make: &'static str, add: &'static str) -> Lines {
    Lines { make, add, question: None }
}

/// Graphs are left out: they have a home, and no writes that are unseen.
pub(super) const VALUES: &[Lines] = &[
    merged("SET k 100", "INCR k", "GET k", "1"),
    merged("SETBIT k 1 1", "SETBIT k 9 1", "BITCOUNT k", ":1"),
    merged("PFADD k a b c", "PFADD k d", "PFCOUNT k", ":1"),
    merged("HSET k old 1", "HSET k new 1", "HKEYS k", "new"),
    merged("SADD k old", "SADD k new", "SMEMBERS k", "new"),
    merged("ZADD k 1 old", "ZADD k 2 new", "ZRANGE k 0 -1", "new"),
    merged("RPUSH k old", "RPUSH k new", "LRANGE k 0 -1", "new"),
    merged(
        "XADD k 1-* f old; XGROUP CREATE k g 0; XREADGROUP GROUP g c STREAMS k >",
        "XADD k 2-* f new",
        "XLEN k",
        ":1",
    ),
    merged("ARSET k 0 old", "ARSET k 1 new", "ARCOUNT k", ":1"),
    merged(r#"JSON.SET k $ '{"old":1}'"#, "JSON.SET k $.new 1", "JSON.GET k", r#"{"new":1}"#),
    merged("VADD k VALUES 1 1 old", "VADD k VALUES 1 2 new", "VCARD k", ":1"),
    merged("TS.ADD k 1 1", "TS.ADD k 2 2", "TS.RANGE k - +", ":2 +2"),
    merged("BF.INSERT k CAPACITY 1000000 ITEMS old", "BF.ADD k new", "BF.MEXISTS k old new", ":0 :1"),
    whole("CF.ADD k old", "CF.ADD k new"),
    whole("CMS.INITBYDIM k 10 2", "CMS.INCRBY k new 1"),
    whole("TOPK.RESERVE k 2", "TOPK.ADD k new"),
    whole("TDIGEST.CREATE k", "TDIGEST.ADD k 1"),
    whole("FT.SUGADD k old 1", "FT.SUGADD k new 1"),
];

#[test]
fn a_deletion_of_any_type_takes_what_it_has_seen() {
    let mut kinds = BTreeSet::from([storage::Kind::PropertyGraph.name()].map(|name| format!("+{name}")));
    for value in VALUES {
        kinds.insert(outcome(value.make, "", "", "TYPE k"));
        assert_eq!(outcome(value.make, "DEL k", "", "EXISTS k"), ":0", "{}", value.make);
        let (question, expected) = value.question.unwrap_or(("EXISTS k", ":1"));
        assert_eq!(outcome(value.make, "DEL k", value.add, question), expected, "{}", value.make);
    }
    assert_eq!(kinds, storage::Kind::ALL.iter().map(|kind| format!("+{}", kind.name())).collect());
}

/// Drawn lines of each command that writes one key and does not wait. The key is `k`.
fn lines_of_each_write(mut try_lines: impl FnMut(&Spec, &[Vec<String>])) {
    let table = Runner::hot().engine.table;
    let writes = table.specs().iter().filter(|spec| spec.has(flag::WRITE) && !spec.has(flag::BLOCKING));
    for spec in writes.filter(|spec| matches!(spec.command.run, Handler::Keys(_))) {
        let mut options = Vec::new();
        tokens(spec.command.args, &mut options);
        let (mut words, mut lines) = (Words { rng: Rng::new(spec.id as u64), options }, Vec::new());
        for _ in 0..40 {
            let mut line = words.command(spec);
            let keys =
                spec.key_positions(&Vec::from_iter(line.iter().map(String::as_bytes))).unwrap_or_default();
            if let [at] = keys[..]
                && at < line.len()
                && spec.is_arity(line.len())
            {
                line[at] = "k".into();
                lines.push(line);
            }
        }
        try_lines(spec, &lines);
    }
}

fn run(world: &mut World, at: usize, line: &[String]) -> Vec<u8> {
    world.wait(1);
    world.runner(at).answer(&Vec::from_iter(line.iter().map(String::as_bytes))).1
}

/// The commands in the paragraph of the manual that begins so.
fn commands_in(start: &str) -> BTreeSet<String> {
    let paragraph = MANUAL.split("\n\n").find(|paragraph| paragraph.starts_with(start)).unwrap();
    paragraph.split('`').skip(1).step_by(2).map(str::to_lowercase).collect()
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn only_the_commands_that_the_manual_names_write_nothing_where_they_find_their_own_value() {
    let (mut world, mut silent, mut tried) = (World::new(2), BTreeSet::new(), BTreeSet::new());
    lines_of_each_write(|spec, lines| {
        let removes = spec.command.keys.iter().any(|own| own.flags & (key::DELETE | key::RM) != 0);
        let (mut is_tried, mut has_written) = (false, false);
        for (line, value) in lines.iter().flat_map(|line| VALUES.iter().map(move |value| (line, value))) {
            if removes || has_written {
                break;
            }
            world.run(0, "DEL k");
            value.make.split("; ").for_each(|line| _ = world.run(0, line));
            let digests = |world: &World| world.sites[0].primary.digests();
            let (before, _, first) = (digests(&world), run(&mut world, 0, line), digests(&world));
            if first == before || first.is_empty() {
                continue;
            }
            world.settle(&line.join(" "));
            let is_refused =
                run(&mut world, 0, line).split(|byte| *byte == b'\n').any(|reply| reply.starts_with(b"-"));
            if !is_refused && digests(&world) == first {
                (is_tried, has_written) = (true, world.flow(0, 1));
            }
        }
        tried.extend(is_tried.then(|| spec.full_name.to_string()));
        silent.extend((is_tried && !has_written).then(|| spec.full_name.to_string()));
    });
    assert!(["set", "hset", "zadd", "lset", "setbit"].iter().all(|name| tried.contains(*name)), "{tried:?}");
    assert_eq!(silent, commands_in("A command that finds its own value"));
}

#[test]
fn only_the_commands_that_the_manual_names_take_the_expiry_time_of_a_key_that_they_have_not_seen() {
    let (mut world, mut persisting, mut tried) = (World::new(2), BTreeSet::new(), 0);
    lines_of_each_write(|spec, lines| {
        for line in lines {
            world.run(0, "DEL k");
            run(&mut world, 0, line);
            if world.run(0, "TTL k") == ":-1\r\n" {
                world.run(0, "DEL k");
                world.settle("");
                run(&mut world, 0, line);
                world.run(0, "EXPIRE k 900");
                run(&mut world, 1, line);
                world.settle(&line.join(" "));
                persisting.extend((world.run(0, "TTL k") != ":900\r\n").then(|| spec.full_name.to_string()));
                tried += 1;
                break;
            }
        }
    });
    assert!(tried >= 25, "{tried}");
    assert_eq!(persisting, commands_in("A command that makes a key"));
}
