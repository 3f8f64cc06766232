//! What two regions hold after both have written the same key without having seen the other's write, and what they refuse.

use tests::client::flat;
use tests::regions::{self, apart, rest, settle};
use tests::{Client, Server, Value, eventually};

/// What both regions have at first; what one does; what the other does later; and what holds in both afterwards.
///
/// `;` separates commands, and `->` stands before the reply that one must have. `@` is the row's own key. `REPLY` stands for the last
/// reply.
type Row = [&'static str; 4];

#[rustfmt::skip]
const STRINGS: &[Row] = &[
    ["", "SET @ a", "SET @ b", "GET @ -> b"],
    ["SET @ old", "SET @ b", "SET @ a", "GET @ -> a"],
    ["", "INCRBY @ 7", "INCRBY @ 3", "GET @ -> 10"],
    ["SET @ 100", "INCRBY @ 7; INCR @", "DECR @; DECRBY @ 2", "GET @ -> 105"],
    ["INCRBY @ 100", "INCRBY @ 7", "INCRBY @ 3", "GET @ -> 110"],
    ["SET @ 1", "INCRBYFLOAT @ 1.5", "INCRBYFLOAT @ 2.25", "GET @ -> 4.75"],
    ["HSET @ f 1", "HINCRBY @ f 7", "HINCRBY @ f 3", "HGET @ f -> 11"],
    ["ZADD @ 1 m", "ZINCRBY @ 7 m", "ZINCRBY @ 3 m", "ZSCORE @ m -> 11"],
    ["", "SET @ 100", "INCRBY @ 5", "GET @ -> 105"],
    ["INCRBY @ 20", "INCRBY @ 5", "SET @ 100", "GET @ -> 105"],
    ["", "SET @ text", "INCRBY @ 5", "GET @ -> text"],
    ["", "INCRBY @ 5", "SET @ text", "GET @ -> text"],
    ["SET @ a", "DEL @", "SET @ b", "GET @ -> b"],
    ["SET @ a", "SET @ b", "DEL @", "GET @ -> b"],
    ["SET @ a", "SET @ b", "SET @ c; DEL @", "EXISTS @ -> 0"],
    ["SET @ a", "DEL @", "", "EXISTS @ -> 0"],
    ["SET @ 10", "DEL @", "INCRBY @ 5", "GET @ -> 5"],
    ["INCRBY @ 10", "INCRBY @ 5", "DEL @", "GET @ -> 5"],
    ["SET @ abc", "SETRANGE @ 0 x", "SETRANGE @ 2 y", "GET @ -> xby"],
    ["SET @ ab", "SETRANGE @ 3 x", "SETRANGE @ 2 y", "GET @ -> abyx"],
    ["SET @ abcd", "SETRANGE @ 1 xx", "SETRANGE @ 2 yy", "GET @ -> axyy"],
    ["", "SETBIT @ 1 1", "SETBIT @ 2 1; SETBIT @ 9 1", "BITCOUNT @ -> 3"],
    ["", "BITFIELD @ SET u4 0 9", "BITFIELD @ SET u7 4 100", "BITFIELD @ GET u4 0 GET u7 4 -> 9 100"],
    ["SET @ abcd", "SET @ wxyz", "SETRANGE @ 1 P", "GET @ -> wPyz"],
    ["SET @ abcd", "SETRANGE @ 1 P", "SET @ wxyz", "GET @ -> wPyz"],
    ["SETBIT @ 1 1", "SETBIT @ 2 1", "DEL @", "GETBIT @ 1 -> 0; GETBIT @ 2 -> 1"],
    ["SET @ s", "APPEND @ x", "APPEND @ y", "GET @ -> sy"],
    ["", "PFADD @ a b", "PFADD @ c", "PFCOUNT @ -> 3"],
    ["", "SET @ a NX -> OK", "SET @ b NX -> OK", "GET @ -> b"],
    ["", "SETNX @ a -> 1", "SETNX @ b -> 1", "GET @ -> b"],
    ["", "WATCH @; MULTI; SET @ a; EXEC -> OK", "WATCH @; MULTI; SET @ b; EXEC -> OK", "GET @ -> b"],
];

#[rustfmt::skip]
const KEYS: &[Row] = &[
    ["SET @ v", "EXPIREAT @ 4000000010", "EXPIREAT @ 4000000050", "EXPIRETIME @ -> 4000000050"],
    ["SET @ v", "EXPIREAT @ 4000000050", "EXPIREAT @ 4000000010", "EXPIRETIME @ -> 4000000010"],
    ["SET @ v EXAT 4000000000", "EXPIRE @ 1000", "PERSIST @", "TTL @ -> -1"],
    ["SET @ v EXAT 4000000000", "PERSIST @", "EXPIREAT @ 4000000010", "EXPIRETIME @ -> 4000000010"],
    ["HSET @ old v; EXPIREAT @ 4000000000", "DEL @", "HSET @ f v", "HGETALL @ -> f v; EXPIRETIME @ -> 4000000000"],
    ["SADD @ old; EXPIREAT @ 4000000000", "SADD @ m", "DEL @", "SMEMBERS @ -> m; EXPIRETIME @ -> 4000000000"],
    ["RPUSH @ old; EXPIREAT @ 4000000000", "DEL @", "RPUSH @ e", "LRANGE @ 0 -1 -> e; EXPIRETIME @ -> 4000000000"],
    ["", "SADD @ m", "SET @ v", "GET @ -> v"],
    ["", "SET @ v", "SADD @ m", "SMEMBERS @ -> m"],
    ["", "RPUSH @ e", "HSET @ f v", "HGETALL @ -> f v"],
    ["SADD @a x; SADD @ old", "RENAME @a @", "SADD @ new", "SORT_RO @ ALPHA -> new x; EXISTS @a -> 0"],
    ["SADD @a x", "RENAME @a @", "SADD @a y", "SMEMBERS @ -> x; SMEMBERS @a -> y"],
    ["HSET @a x 1; HSET @ old 2", "COPY @a @ REPLACE", "HSET @ new 3", "HMGET @ x old new -> 1 (nil) 3"],
    ["RPUSH @a 2 1; RPUSH @ old", "SORT @a STORE @", "RPUSH @ 3", "SORT_RO @ ALPHA -> 1 2 3"],
    ["SET @a x; SET @ old", "SET @ new", "BITOP OR @ @a", "GET @ -> x"],
    ["ZADD @a 1 x; ZADD @ 2 old", "ZUNIONSTORE @ 1 @a", "ZADD @ 3 new", "ZRANGE @ 0 -1 -> x new"],
    ["SADD @a x; SADD @ old", "DUMP @a; RESTORE @ 0 REPLY REPLACE", "SADD @ new", "SORT_RO @ ALPHA -> new x"],
];

#[rustfmt::skip]
const COLLECTIONS: &[Row] = &[
    ["SADD @ m", "SREM @ m; SADD @ m -> 1", "SREM @ m -> 1", "SMEMBERS @ -> m"],
    ["", "SADD @ m -> 1", "SREM @ m -> 0", "SMEMBERS @ -> m"],
    ["SADD @ m x", "SREM @ m", "SADD @ m -> 0", "SMEMBERS @ -> x"],
    ["SADD @ m", "SPOP @ -> m", "SPOP @ -> m", "EXISTS @ -> 0"],
    ["", "HSET @ f a", "HSET @ f b", "HGETALL @ -> f b"],
    ["", "HSET @ f a", "HSET @ g b", "HMGET @ f g -> a b"],
    ["HSET @ f a", "HDEL @ f", "HSET @ f b", "HGETALL @ -> f b"],
    ["HSET @ f a", "HSET @ f b", "HDEL @ f", "HGETALL @ -> f b"],
    ["", "ZADD @ 2 m", "ZADD @ 1 m", "ZSCORE @ m -> 1"],
    ["ZADD @ 1 m", "ZADD @ 10 m", "ZINCRBY @ 2 m", "ZSCORE @ m -> 12"],
    ["ZADD @ 1 m", "ZINCRBY @ 2 m", "ZADD @ 10 m", "ZSCORE @ m -> 12"],
    ["ZADD @ 10 m", "ZREM @ m", "ZINCRBY @ 2 m", "ZSCORE @ m -> 2"],
    ["", "GEOADD @ 1 1 m 2 2 x", "GEOADD @ 13.361389 38.115556 m", "GEOHASH @ m -> sqc8b49rny0; ZCARD @ -> 2"],
    ["RPUSH @ x", "RPUSH @ a1; RPUSH @ a2", "RPUSH @ b1 b2", "LRANGE @ 0 -1 -> x a1 a2 b1 b2"],
    ["RPUSH @ x", "LPUSH @ a1; LPUSH @ a2", "LPUSH @ b1 b2", "LRANGE @ 0 -1 -> b2 b1 a2 a1 x"],
    ["", "RPUSH @ a", "RPUSH @ b", "LRANGE @ 0 -1 -> a b"],
    ["RPUSH @ a b", "LPOP @ -> a", "LPOP @ -> a", "LRANGE @ 0 -1 -> b"],
    ["RPUSH @ a b c", "LINSERT @ BEFORE c x", "LPOP @; RPUSH @ d", "LRANGE @ 0 -1 -> b x c d"],
    ["RPUSH @ a b c", "LPOP @; RPUSH @ d", "LSET @ 1 x", "LRANGE @ 0 -1 -> x c d"],
    ["RPUSH @ a b a", "RPUSH @ a", "LREM @ 0 a", "LRANGE @ 0 -1 -> b a"],
    ["RPUSH @ a b c", "LPUSH @ x; RPUSH @ y", "LTRIM @ 1 1", "LRANGE @ 0 -1 -> x b y"],
    ["RPUSH @ a", "RPUSH @ b", "LRANGE @ 0 -1 -> a; DEL @", "LRANGE @ 0 -1 -> b"],
    ["", "MULTI; INCR @; SADD @a x; EXEC", "MULTI; INCR @; SADD @a y; EXEC", "GET @ -> 2; SORT_RO @a ALPHA -> x y"],
    ["", "EVAL redis.call('INCRBY',KEYS[1],7) 1 @", "EVAL redis.call('INCRBY',KEYS[1],3) 1 @", "GET @ -> 10"],
    ["ZADD @ 1 m", "ZADD @ GT 9 m", "ZADD @ GT 5 m", "ZSCORE @ m -> 5"],
];

#[rustfmt::skip]
const MODELS: &[Row] = &[
    ["HSET @ f a", "HEXPIREAT @ 4000000000 FIELDS 1 f", "HSET @ f b", "HGET @ f -> b; HTTL @ FIELDS 1 f -> -1"],
    ["HSET @ f a", "HSET @ f b", "HEXPIREAT @ 4000000000 FIELDS 1 f", "HGET @ f -> b; HEXPIRETIME @ FIELDS 1 f -> 4000000000"],
    ["HSET @ f a", "HDEL @ f", "HEXPIREAT @ 4000000000 FIELDS 1 f", "HGET @ f -> a"],
    ["", "XADD @ * f a; XADD @ * f b", "XADD @ * f c", "XLEN @ -> 3"],
    ["XADD @ * f a", "XADD @ * f b", "XTRIM @ MAXLEN 0", "XLEN @ -> 1"],
    ["XADD @ * f a", "XADD @ * f b", "DEL @", "XLEN @ -> 1"],
    ["", "JSON.SET @ $ [1]", "JSON.SET @ $ [2]", "JSON.GET @ -> [2]"],
    [r#"JSON.SET @ $ {"z":0}"#, "JSON.SET @ $.a 1; JSON.SET @ $.z 1", "JSON.SET @ $.b 2; JSON.SET @ $.z 2", r#"JSON.GET @ -> {"z":2,"a":1,"b":2}"#],
    [r#"JSON.SET @ $ {"a":{"x":1}}"#, "JSON.SET @ $.a.y 2", "JSON.DEL @ $.a", r#"JSON.GET @ -> {"a":{"y":2}}"#],
    [r#"JSON.SET @ $ {"n":1}"#, "JSON.NUMINCRBY @ $.n 5", "JSON.NUMINCRBY @ $.n 2", r#"JSON.GET @ -> {"n":3}"#],
    ["", "ARSET @ 0 a b", "ARSET @ 1 c d", "ARMGET @ 0 1 2 -> a c d"],
    ["", "ARINSERT @ b", "ARINSERT @ c", "ARMGET @ 0 1 -> c (nil)"],
    ["", "VADD @ VALUES 2 1 0 a", "VADD @ VALUES 2 0 1 b", "VCARD @ -> 2"],
    ["", "VADD @ VALUES 2 1 0 a", "VADD @ VALUES 3 0 1 0 b", "VCARD @ -> 1; VDIM @ -> 3"],
    ["", "BF.ADD @ a", "BF.ADD @ b", "BF.MEXISTS @ a b c -> 1 1 0; BF.CARD @ -> 2"],
];

/// Of these the later write of the key wins.
#[rustfmt::skip]
const WHOLE: &[Row] = &[
    ["", "CF.ADD @ a", "CF.ADD @ b", "CF.MEXISTS @ a b -> 0 1"],
];

/// Runs one column of all rows. Returns what was not as it should be.
fn run_column(server: &Server, rows: &[Row], column: usize, prefix: &str) -> Vec<String> {
    let (mut client, region) = (server.client(), regions::status(server, "name"));
    let run = |(number, row): (usize, &Row)| {
        let wrong = run_commands(&mut client, &row[column].replace('@', &format!("{{{prefix}:{number}}}")));
        Some(format!("{row:?}, at {region}: {}", wrong.err()?))
    };
    rows.iter().enumerate().filter_map(run).collect()
}

fn run_commands(client: &mut Client, commands: &str) -> Result<(), String> {
    let mut reply = Value::Null;
    for command in commands.split("; ").filter(|command| !command.is_empty()) {
        let (line, expected) = command.split_once(" -> ").map_or((command, None), |(a, b)| (a, Some(b)));
        let last = reply.as_bytes().unwrap_or_default();
        let words: Vec<&[u8]> =
            line.split(' ').map(|word| if word == "REPLY" { last } else { word.as_bytes() }).collect();
        reply = client.try_call(&words).expect("the server answers");
        if reply.is_error() || expected.is_some_and(|expected| expected != flat(&reply)) {
            return Err(format!("{line} answers '{}'", flat(&reply)));
        }
    }
    Ok(())
}

/// What is written after this is later than what was written before. All servers have this machine's clock.
fn let_time_pass(server: &Server) {
    let now_us = || {
        let time = server.client().ok("TIME");
        time.as_list()
            .expect("two numbers")
            .iter()
            .fold(0, |sum, n| sum * 1_000_000 + n.as_int().expect("a number"))
    };
    let begun_us = now_us();
    eventually("the clock goes on", || now_us() > begun_us + 3000);
}

#[test]
fn writes_that_have_not_seen_each_other_are_merged() {
    let [eu, us] = regions::start(&[]);
    let (rows, mut wrong) = ([STRINGS, KEYS, COLLECTIONS, MODELS, WHOLE].concat(), Vec::new());
    for (prefix, [early, late]) in [("eu-first", [&eu, &us]), ("us-first", [&us, &eu])] {
        wrong.extend(run_column(&eu, &rows, 0, prefix));
        rest(&[&eu, &us]);
        apart([&eu, &us], || {
            wrong.extend(run_column(early, &rows, 1, prefix));
            let_time_pass(early);
            wrong.extend(run_column(late, &rows, 2, prefix));
        });
        wrong.extend([&eu, &us].into_iter().flat_map(|server| run_column(server, &rows, 3, prefix)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(eu.run("DEBUG DIGEST"), us.run("DEBUG DIGEST"));
}

fn both_answer(pair: [&Server; 2], commands: &str) {
    for server in pair {
        assert_eq!(
            run_commands(&mut server.client(), commands),
            Ok(()),
            "at {}",
            regions::status(server, "name")
        );
    }
}

#[test]
fn a_key_that_was_prolonged_comes_back_where_it_has_expired() {
    let [eu, us] = regions::start(&[]);
    // On a busy machine the keys may expire before they are prolonged. Then they get more time.
    let is_prolonged = |ms: u32| {
        eu.client().ok("MSET longer v set v left v");
        ["longer", "set", "left"].iter().for_each(|key| _ = eu.client().ok(&format!("PEXPIRE {key} {ms}")));
        settle(&[&eu], 1);
        apart([&eu, &us], || {
            let replies = [us.run("EXPIREAT longer 4000000000"), us.run("SET set new XX")];
            eventually("the keys expire", || eu.run("EXISTS longer set left") == "0");
            replies == ["1", "OK"]
        })
    };
    assert!([500, 2000, 8000].into_iter().any(is_prolonged));
    both_answer(
        [&eu, &us],
        "MGET longer set left -> v new (nil); EXPIRETIME longer -> 4000000000; TTL set -> -1",
    );
}

#[test]
fn flushing_removes_what_was_seen() {
    let [eu, us] = regions::start(&[]);
    for flush in ["FLUSHALL", "FLUSHDB ASYNC"] {
        both_answer([&eu, &us], "DBSIZE -> 0");
        run_commands(&mut us.client(), "MSET seen 1 written old; SADD set old; INCRBY count 9").unwrap();
        settle(&[&us], 1);
        apart([&eu, &us], || {
            run_commands(&mut us.client(), "MSET unseen 2 written new; SADD set new; INCRBY count 5")
                .unwrap();
            let_time_pass(&us);
            eu.client().ok(flush);
        });
        both_answer(
            [&eu, &us],
            "MGET seen unseen written count -> (nil) 2 new 5; SMEMBERS set -> new; DBSIZE -> 4",
        );
        us.client().ok("FLUSHALL");
        settle(&[&us], 1);
    }
}

#[test]
fn what_regions_cannot_merge_is_refused() {
    let [eu] = regions::start(&[]);
    eu.client().ok("SET k v");
    for line in ["SELECT 1", "MOVE k 1", "SWAPDB 0 1"] {
        assert_eq!(eu.run(line), "ERR With regions there is one database", "{line}");
    }
    assert_eq!(eu.run("SELECT 0"), "OK");
    let full = Server::shoal(&[]);
    (0..12).for_each(|number| _ = full.client().ok(&format!("SET {number} v")));
    let refusal = full.run(&format!("REGION JOIN us 127.0.0.1 {}", eu.port));
    assert_eq!(refusal, "ERR This cluster holds 12 keys; a region joins empty");
    assert_eq!(full.run("REGION STATUS"), "ERR This node belongs to no region");
}

#[test]
fn readers_of_a_stream_miss_no_entry_that_comes_late() {
    let [eu, us] = regions::start(&[]);
    assert!(eu.run("XADD log 5-1 f v").contains("the server chooses the end of an id"));
    eu.client().ok("XGROUP CREATE log all 0 MKSTREAM");
    settle(&[&eu], 1);
    let mut reader = eu.client();
    apart([&eu, &us], || {
        us.client().ok("XADD log 5-* from us");
        eu.client().ok("XADD log 9-* from eu");
        assert!(eu.run("XREADGROUP GROUP all one STREAMS log >").ends_with("from eu"));
        reader.send(&["XREAD", "SETTLED", "COUNT", "1", "BLOCK", "0", "STREAMS", "log", "0"]).unwrap();
        eventually("it waits", || eu.client().info("blocked_clients") == "1");
    });
    assert!(reader.receive_text().ends_with("from us"));
    assert!(eu.run("XREADGROUP GROUP all one STREAMS log >").ends_with("from us"));
    settle(&[&eu], 1);
    assert!(us.run("XPENDING log all").starts_with("2 "));
    assert_eq!(us.run("XREADGROUP GROUP all two STREAMS log >"), "(nil)");
}

#[test]
fn a_directive_makes_each_xread_settled() {
    let [eu, us] = regions::start(&["--region-stream-reads", "settled"]);
    let mut reader = eu.client();
    apart([&eu, &us], || {
        us.client().ok("XADD log 5-* from us");
        eu.client().ok("XADD log 9-* from eu");
        assert_eq!([eu.run("XLEN log"), eu.run("XREAD STREAMS log 0")], ["1", "(nil)"]);
        us.client().ok("CONFIG SET region-stream-reads latest");
        assert!(us.run("XREAD STREAMS log 0").ends_with("from us"));
        reader.send(&["XREAD", "COUNT", "1", "BLOCK", "0", "STREAMS", "log", "0"]).unwrap();
        eventually("it waits", || eu.client().info("blocked_clients") == "1");
    });
    assert!(reader.receive_text().ends_with("from us"));
}

#[test]
fn key_events_name_what_has_happened_in_the_other_region() {
    let [eu, us] = regions::start(&["--notify-keyspace-events", "KA", "--enable-debug-command", "yes"]);
    let (mut listener, mut writer) = (us.client(), eu.client());
    ["DEBUG SET-ACTIVE-EXPIRE 0", "SUBSCRIBE __keyspace@0__:k"].iter().for_each(|line| _ = listener.ok(line));
    for (line, events) in [
        ("SET k 1 EX 100", &["set", "expire"][..]),
        ("SET k 2", &["set"]),
        ("INCR k", &["incrby"]),
        ("PEXPIRE k 100000", &["expire"]),
        ("DEL k", &["del"]),
        ("HINCRBY k f 1", &["hincrby"]),
        ("HDEL k f", &["hdel", "del"]),
        ("SADD k m", &["sadd"]),
        ("PEXPIRE k 1", &["expired"]),
    ] {
        writer.ok(line);
        let heard =
            std::iter::repeat_with(|| listener.receive_text().rsplit(' ').next().unwrap().to_string());
        // The new time may arrive before the key has expired.
        let heard = heard.filter(|event| event != "expire" || events != ["expired"]);
        assert_eq!(Vec::from_iter(heard.take(events.len())), events, "{line}");
    }
}
