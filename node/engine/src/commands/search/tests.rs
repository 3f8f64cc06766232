//! Commands as a client sees them. What queries mean is tested in the crate `search`.

use crate::Outcome;
use crate::testing::Runner;
use proto::Mono;
use search::Catalogue;
use search::reply_style::ReplyStyle;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const SCHEMA: &str = "FT.CREATE i PREFIX 1 d: SCHEMA t TEXT SORTABLE g TAG n NUMERIC";

fn keys(reply: &str) -> Vec<&str> {
    let lines: Vec<&str> = reply.split("\r\n").collect();
    lines[2..].iter().skip(1).step_by(2).copied().filter(|line| !line.is_empty()).collect()
}

/// Keys that a query finds.
fn found(runner: &mut Runner, query: &str) -> Vec<String> {
    let reply = runner.run(&format!("FT.SEARCH i '{query}' NOCONTENT"));
    let mut keys: Vec<String> = keys(&reply).into_iter().map(String::from).collect();
    keys.sort();
    keys
}

fn runner() -> Runner {
    let mut runner = Runner::default();
    runner.all(&[
        "HSET d:1 t 'hello world' g a,b n 1",
        "HSET other t hello",
        SCHEMA,
        "HSET d:2 t 'hello there' g b n 2",
    ]);
    runner
}

#[test]
fn who_writes_finds_what_he_wrote() {
    let mut r = runner();
    assert_eq!(found(&mut r, "hello"), ["d:1", "d:2"]);
    for (line, query, keys) in [
        ("HSET d:2 t bye", "hello", &["d:1"][..]),
        ("HSET d:3 t hello n 5", "hello", &["d:1", "d:3"]),
        ("HINCRBY d:3 n 5", "@n:[10 10]", &["d:3"]),
        ("HDEL d:3 t", "hello", &["d:1"]),
        ("RENAME d:1 d:4", "hello", &["d:4"]),
        ("RENAME d:4 away", "hello", &[]),
        ("RENAME away d:1", "hello", &["d:1"]),
        ("COPY d:1 d:5", "hello", &["d:1", "d:5"]),
        ("DEL d:1", "hello", &["d:5"]),
        ("SET d:5 string", "hello", &[]),
        ("MOVE d:3 1", "*", &["d:2"]),
    ] {
        r.run(line);
        assert_eq!(found(&mut r, query), keys, "{line}");
    }
    let dump = {
        r.run("HSET x t hello");
        r.dump("x")
    };
    r.run_args(&[b"RESTORE", b"d:6", b"0", &dump]);
    assert_eq!(found(&mut r, "hello"), ["d:6"]);
}

#[test]
fn transactions_and_scripts_find_what_they_wrote() {
    let mut r = runner();
    r.all(&["MULTI", "HSET d:9 t fresh", "FT.SEARCH i fresh NOCONTENT"]);
    assert_eq!(r.run("EXEC"), "*2\r\n:1\r\n*2\r\n:1\r\n$3\r\nd:9\r\n");
    let reply = r.eval(
        "redis.call('HSET','d:8','t','newest') return redis.call('FT.SEARCH','i','newest','NOCONTENT')[2]",
    );
    assert_eq!(reply, "$3\r\nd:8\r\n");
}

#[test]
fn expired_keys_are_not_found() {
    let mut r = runner();
    r.run("PEXPIRE d:1 100");
    assert_eq!(found(&mut r, "hello"), ["d:1", "d:2"]);
    r.now_ms += 101;
    assert_eq!(found(&mut r, "hello"), ["d:2"]);
    assert_eq!(r.expire_cycle(), 1);
    assert_eq!(found(&mut r, "hello"), ["d:2"]);
    r.all(&["PEXPIRE d:2 100", "PERSIST d:2"]);
    r.now_ms += 101;
    assert_eq!(found(&mut r, "hello"), ["d:2"]);
}

#[test]
fn emptied_databases_take_their_indexes_with_them() {
    for (line, is_gone) in [("FLUSHALL", true), ("FLUSHDB", true)] {
        let mut r = runner();
        assert_eq!(r.run(line), "+OK\r\n");
        assert_eq!(r.run("FT._LIST") == "*0\r\n", is_gone, "{line}");
    }
    let mut r = runner();
    r.run("SWAPDB 0 1");
    assert!(found(&mut r, "hello").is_empty());
    r.run("SWAPDB 0 1");
    assert_eq!(found(&mut r, "hello"), ["d:1", "d:2"]);
}

#[test]
fn documents_of_json() {
    let mut r = Runner::default();
    r.run("FT.CREATE i ON JSON SCHEMA $.t AS t TEXT $.tags[*] AS g TAG $.n AS n NUMERIC SORTABLE");
    r.run_args(&[b"JSON.SET", b"k:1", b"$", br#"{"t":"hello json","tags":["a","b c"],"n":5}"#]);
    r.run_args(&[b"JSON.SET", b"k:2", b"$", br#"{"t":7,"n":6}"#]);
    assert_eq!(found(&mut r, "@g:{b c}"), ["k:1"]);
    assert_eq!(found(&mut r, "*"), ["k:1"]);
    assert_eq!(
        r.run("FT.SEARCH i hello RETURN 2 t $.tags"),
        "*3\r\n:1\r\n$3\r\nk:1\r\n*4\r\n$1\r\nt\r\n$10\r\nhello json\r\n$6\r\n$.tags\r\n$11\r\n[\"a\",\"b c\"]\r\n"
    );
    r.run("JSON.SET k:2 $.t '\"hello\"'");
    assert_eq!(found(&mut r, "hello"), ["k:1", "k:2"]);
    r.run("JSON.NUMINCRBY k:2 $.n 10");
    assert_eq!(found(&mut r, "@n:[16 16]"), ["k:2"]);
}

#[test]
fn definitions_make_the_same_indexes_again() {
    let mut r = runner();
    r.all(&[
        "FT.ALTER i SCHEMA ADD x TEXT",
        "FT.ALIASADD a i",
        "FT.SYNUPDATE i g1 hello hey",
        "FT.DICTADD d one two",
    ]);
    assert_eq!(found(&mut r, "hey"), ["d:1", "d:2"]);
    let texts = r.engine.search.definitions();
    let commands = r.replayed();
    assert!(commands.contains(&SCHEMA.to_string()) && commands.len() == 8, "{commands:?}");
    let info = r.run("FT.INFO a");
    r.engine.search.clear();
    assert_eq!(
        r.run("FT.SEARCH i hello"),
        "-SEARCH_INDEX_NOT_FOUND Index not found: i; i: no such index\r\n"
    );
    texts.iter().for_each(|text| r.engine.search.load(text, 1, 0).unwrap());
    assert_eq!(r.engine.search.definitions(), texts);
    assert_eq!(found(&mut r, "hey"), ["d:1", "d:2"]);
    assert_eq!(r.run("FT.INFO a").len(), info.len());
    assert_eq!(r.run("FT.DICTDUMP d"), "*2\r\n$3\r\none\r\n$3\r\ntwo\r\n");
}

#[test]
fn an_index_and_its_documents_are_dropped() {
    let mut r = runner();
    assert_eq!(r.run("FT.DROPINDEX i DD"), "+OK\r\n");
    assert_eq!(r.run("KEYS *"), "*1\r\n$5\r\nother\r\n");
    assert_eq!(r.run("FT.INFO i"), "-SEARCH_INDEX_NOT_FOUND Index not found: i; Unknown index name\r\n");
    assert_eq!(r.run("FT.DROPINDEX i"), "-SEARCH_INDEX_NOT_FOUND Index not found: i; Unknown Index name\r\n");
}

#[test]
fn cursors_give_rows_in_parts() {
    let mut r = runner();
    let reply = r.run("FT.AGGREGATE i * LOAD 1 @n SORTBY 2 @n ASC WITHCURSOR COUNT 1");
    let cursor = reply.trim_end().rsplit(':').next().unwrap().to_string();
    assert!(reply.starts_with("*2\r\n*2\r\n:2\r\n*2\r\n$1\r\nn\r\n$1\r\n1\r\n:"), "{reply}");
    let next = r.run(&format!("FT.CURSOR READ i {cursor}"));
    assert_eq!(next, "*2\r\n*2\r\n:1\r\n*2\r\n$1\r\nn\r\n$1\r\n2\r\n:0\r\n");
    assert_eq!(r.run(&format!("FT.CURSOR READ i {cursor}")), "-Cursor not found\r\n");

    let reply = r.run("FT.AGGREGATE i * WITHCURSOR COUNT 1");
    r.all(&["FT.DROPINDEX i", "FT.CREATE i PREFIX 1 other SCHEMA t TEXT"]);
    let cursor = reply.trim_end().rsplit(':').next().unwrap();
    assert_eq!(r.run(&format!("FT.CURSOR READ i {cursor}")), "-Cursor not found\r\n");
}

#[test]
fn background_work_fills_an_index() {
    let mut r = Runner::default();
    (0..1000).for_each(|i| drop(r.run(&format!("HSET {{one}}{i} n {i}"))));
    r.run("FT.CREATE i SCHEMA n NUMERIC");
    let mut rounds = 0;
    while r.fill_indexes() {
        rounds += 1;
    }
    assert!(rounds > 2, "{rounds}");
    r.may_move = true;
    assert_eq!(r.run("FT.SEARCH i '@n:[10 19]' LIMIT 0 0"), "*1\r\n:10\r\n");
}

#[test]
fn many_changes_renew_an_index() {
    let mut r = Runner::default();
    r.run("FT.CREATE i SCHEMA n NUMERIC t TEXT");
    (0..11_000).for_each(|i| drop(r.run(&format!("HSET k{} n {i} t w{i}", i % 7))));
    let given = |r: &Runner| r.engine.search.all()[0].current().given();
    assert_eq!(given(&r), 11_000);
    while r.fill_indexes() {}
    assert_eq!(given(&r), 7);
    assert_eq!(found(&mut r, "w10999"), ["k2"]);
}

/// The iterators and the result processors of a profile, in which no time passes.
fn profile(runner: &mut Runner, query: &str) -> String {
    runner.engine.search.set_reply_style(ReplyStyle::RedisStack);
    let reply = flat(&runner.run(&format!("FT.PROFILE i {query}")));
    let (_, parts) = reply.split_once("+Iterators profile ").expect(&reply);
    let noise = ["+Type ", "+Time 0 +Counter ", "+Result processors profile", "+"];
    noise.iter().fold(parts.into(), |parts: String, word| parts.replace(word, ""))
}

#[test]
fn a_profile_counts_what_each_part_passes_on() {
    let mut r = runner();
    for (query, parts) in [
        (
            "SEARCH QUERY 'hello -world' NOCONTENT VERBATIM",
            "INTERSECT :1 Child iterators TEXT Term hello :2 Size :2 NOT :1 Child iterator TEXT Term world :1 Size :1  \
             Index :1 Scorer :1 Sorter :1",
        ),
        (
            "SEARCH LIMITED QUERY hel* LIMIT 0 0",
            "UNION Query type PREFIX - hel :2 Child iterators The number of iterators in the union is 1  Index :2 Counter :1",
        ),
        (
            "SEARCH QUERY * SCORER BM25STD.NORM LIMIT 1 5 HIGHLIGHT",
            "WILDCARD :2  Index :2 Scorer :2 Sorter :2 Pager/Limiter :1 Loader :1 Highlighter :1",
        ),
        (
            "AGGREGATE QUERY * LOAD 1 t FILTER @n>1 APPLY upper(@t) AS u GROUPBY 1 @u SORTBY 1 @u LIMIT 0 1",
            "WILDCARD :2  Index :2 Loader :2 Filter - Predicate > :1 Projector - Function upper :1 Grouper :1 Sorter :1",
        ),
    ] {
        assert_eq!(profile(&mut r, query), parts, "{query}");
    }
    assert_eq!(r.run("FT.PROFILE i AGGREGATE QUERY * WITHCURSOR"), "-FT.PROFILE does not support cursor\r\n");
}

#[test]
fn a_profile_has_the_shape_of_redis_8() {
    let reply = flat(&runner().run("FT.PROFILE i AGGREGATE QUERY 'hello|world' VERBATIM"));
    let word = |word, count| {
        format!(
            "+Type +TEXT +Term +{word} +Time 0 +Number of reading operations :{count} +Estimated number of matches :{count}"
        )
    };
    let expected = format!(
        ":1 +Shards +Total profile time 0 +Parsing time 0 +Pipeline creation time 0 +Warning +None +Iterators profile \
         +Type +UNION +Query type +UNION +Time 0 +Number of reading operations :2 +Child iterators {} {} \
         +Result processors profile +Type +Index +Time 0 +Results processed :2 +Coordinator",
        word("hello", 2),
        word("world", 1)
    );
    assert_eq!(reply, expected);
}

#[test]
fn a_pattern_with_too_many_words_gets_a_warning() {
    let mut r = runner();
    r.all(&["HSET d:3 t 'help helm'", "FT.CONFIG SET MAXEXPANSIONS 3"]);
    r.session.is_resp3 = true;
    for command in ["FT.SEARCH", "FT.AGGREGATE"] {
        assert!(r.run(&format!("{command} i hel*")).ends_with("warning\r\n*0\r\n"));
        r.run("HSET d:5 t 'wax way wag war'");
        assert!(r.run(&format!("{command} i wa*")).ends_with("+Max prefix expansions limit was reached\r\n"));
    }
}

#[test]
fn valkeys_clients_get_arrays_and_may_send_its_options() {
    let mut r = runner();
    r.engine.search.set_reply_style(ReplyStyle::Valkey);
    for line in [
        "FT.SEARCH i hello ALLSHARDS CONSISTENT",
        "FT.AGGREGATE i * LOAD 1 @n",
        "FT.INFO i LOCAL",
        "FT._LIST",
    ] {
        let replies = [false, true].map(|is_resp3| {
            r.session.is_resp3 = is_resp3;
            r.run(line)
        });
        assert!(replies[0].starts_with('*') && replies[0] == replies[1], "{line}: {replies:?}");
    }
    r.run("FT.CREATE all PREFIX 1 d: NOSTOPWORDS WITHOFFSETS MINSTEMSIZE 4 INDEXALL ENABLE SCHEMA t TEXT NOSUFFIXTRIE");
    assert_eq!(flat(&r.run("FT.SEARCH all there NOCONTENT")), ":1 d:2");
    assert!(flat(&r.run("FT.INFO all PRIMARY")).starts_with("mode primary index_name all num_docs 2"));
    assert!(r.run("FT.CREATE other MINSTEMSIZE 6 SCHEMA t TEXT").contains("search-min-stem-len"));
}

#[test]
fn an_expander_chooses_the_forms_of_a_word() {
    let mut r = runner();
    r.all(&["FT.CREATE p PREFIX 1 p: SCHEMA t TEXT PHONETIC dm:en", "FT.SYNUPDATE p group world earth"]);
    r.all(&["HSET p:same t world", "HSET p:stem t worlds", "HSET p:synonym t earth", "HSET p:sound t wurld"]);
    // The answers of Redis Stack.
    for (name, expected) in [
        ("DEFAULT", &["same", "sound", "stem", "synonym"][..]),
        ("SBSTEM", &["same", "stem"]),
        ("SYNONYM", &["same", "synonym"]),
        ("PHONETIC", &["same", "sound", "stem"]),
        ("none", &["same"]),
    ] {
        let reply = r.run(&format!("FT.SEARCH p world EXPANDER {name} NOCONTENT"));
        let mut found: Vec<_> = reply.lines().filter_map(|line| line.strip_prefix("p:")).collect();
        found.sort_unstable();
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn only_a_profile_reads_the_clock_and_its_times_add_up() {
    let (mut r, looks) = (Runner::default(), Arc::new(AtomicU64::new(0)));
    let clock = looks.clone();
    r.engine.search =
        Arc::new(Catalogue::with_clock(move || Mono::from_ms(clock.fetch_add(1, Ordering::Relaxed))));
    r.all(&[SCHEMA, "HSET d:1 t hello", "FT.SEARCH i hello", "FT.AGGREGATE i hello SORTBY 1 @t"]);
    assert_eq!(looks.load(Ordering::Relaxed), 0);
    let reply = r.run("FT.PROFILE i SEARCH QUERY hello");
    let lines: Vec<&str> = reply.lines().collect();
    let times = lines.windows(3).filter(|lines| lines[0].ends_with("ime"));
    let times: Vec<u64> = times.map(|lines| lines[2].parse().expect("a time")).collect();
    let [total, parsing, planning, iterator, ref processors @ ..] = times[..] else { panic!("{reply}") };
    assert_eq!(total + 1, looks.load(Ordering::Relaxed));
    assert_eq!(total, parsing + planning + processors.iter().sum::<u64>());
    assert!(processors.len() == 4 && !times.contains(&0) && iterator < processors[0], "{times:?}");
}

#[test]
fn an_index_that_was_made_while_a_client_waited_has_what_it_writes() {
    let mut r = Runner::default();
    let reply = r.answer_in_lane_after(&[b"HSET", b"d:1", b"t", b"hello"], |engine| {
        let index = engine.search.create(&[b"i", b"SCHEMA", b"t", b"TEXT"], 1, 0, false).expect("right");
        index.current().set_all_filled();
    });
    assert_eq!(reply.as_deref(), Some(&b":1\r\n"[..]));
    assert_eq!(found(&mut r, "hello"), ["d:1"]);
}

#[test]
fn a_whole_hash_comes_without_its_expired_fields_and_behind_its_distance() {
    let mut r = Runner::default();
    r.all(&[
        &format!("FT.CREATE i SCHEMA {VECTOR}"),
        "HSET k v b empty '' brief x",
        "HPEXPIRE k 5 FIELDS 1 brief",
    ]);
    r.now_ms += 10;
    let reply = r.run("FT.SEARCH i '*=>[KNN 1 @v $v AS d]' PARAMS 2 v a DIALECT 2");
    assert_eq!(flat(&reply), ":1 k d 1 v b empty ");
    assert!(reply.contains("\r\n*6\r\n"), "{reply}");
}

#[test]
fn a_field_that_is_named_twice_is_answered_once() {
    let mut r = runner();
    let once = "*3\r\n:1\r\n$3\r\nd:1\r\n*4\r\n$1\r\nn\r\n$1\r\n1\r\n$1\r\nu\r\n$1\r\n1\r\n";
    assert_eq!(r.run("FT.SEARCH i world RETURN 5 n n AS u n"), once);
}

/// All that a reply says, in one line.
fn flat(reply: &str) -> String {
    reply.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
}

const VECTOR: &str = "v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2";

#[test]
fn a_query_that_takes_long_fails_at_its_timeout_and_leaves_the_worker() {
    const TIMED_OUT: &str = "-Timeout limit was reached\r\n";
    let (mut r, looks) = (Runner::default(), AtomicU64::new(0));
    // Each look at the clock takes a millisecond.
    r.engine.search =
        Arc::new(Catalogue::with_clock(move || Mono::from_ms(looks.fetch_add(1, Ordering::Relaxed))));
    (0..3000).for_each(|i| drop(r.run(&format!("HSET k{i} t word{i} v a"))));
    r.run(&format!("FT.CREATE i SCHEMA t TEXT {VECTOR}"));
    assert_eq!(r.run("FT.SEARCH i word1 TIMEOUT 2"), TIMED_OUT, "while the index is filled");
    r.run("FT.CONFIG SET TIMEOUT 2");
    for line in [
        "FT.SEARCH i * SORTBY t",
        "FT.SEARCH i %ward%",
        "FT.SEARCH i '*=>[KNN 3000 @v $v]' LIMIT 0 3000 PARAMS 2 v a DIALECT 2",
        "FT.AGGREGATE i * LOAD 1 t",
        "FT.HYBRID i SEARCH %ward% VSIM @v $v PARAMS 2 v a",
    ] {
        let unlimited = format!("{line} TIMEOUT 0");
        assert!(r.run(&unlimited).starts_with('*'), "{line}");
        assert_eq!(r.run(line), TIMED_OUT, "{line}");
    }
    r.may_move = true;
    assert_eq!(flat(&r.run("FT.SEARCH i word7 NOCONTENT")), ":1 k7");
    assert!(matches!(
        r.first_attempt(&[b"FT.SEARCH", b"i", b"%ward%", b"TIMEOUT", b"0"]),
        Outcome::Elsewhere
    ));
}

#[test]
fn each_limit_has_its_error() {
    let mut r = runner();
    let many =
        |count: usize, each: &str| (0..count).map(|n| each.replace('#', &n.to_string())).collect::<String>();
    r.run(&format!("HSET d:3 t big x {}", "x".repeat(1 << 20)));
    for (line, error) in [
        (format!("FT.CREATE j SCHEMA {}", many(1025, "f# TAG ")), "limited to 1024 fields"),
        (format!("FT.CREATE j SCHEMA {}", many(129, "f# TEXT ")), "limited to 128 TEXT fields"),
        (format!("FT.CREATE j SCHEMA {}", VECTOR.replace("DIM 1", "DIM 32769")), "outside acceptable bounds"),
        (format!("FT.SEARCH i {}", "x".repeat((4 << 20) + 1)), "longer than 4194304 bytes"),
        ("FT.SEARCH i * LIMIT 0 1000001".into(), "LIMIT exceeds maximum of 1000000"),
        ("FT.SEARCH i '*=>[KNN 1000001 @v $v]' DIALECT 2".into(), "invalid K"),
        (format!("FT.AGGREGATE i * {}", many(1025, "FILTER 1 ")), "More than 1024 steps"),
        (format!("FT.AGGREGATE i big LOAD 1 x {}", many(300, "APPLY @x AS x# ")), "SEARCH_OOM"),
        (format!("FT.SEARCH i big RETURN 900 {}", many(300, "x AS x# ")), "SEARCH_OOM"),
    ] {
        let reply = r.run(&line);
        assert!(reply.starts_with('-') && reply.contains(error), "{line:.60}: {reply:.100}");
    }
    (0..300).for_each(|i| drop(r.run(&format!("HSET d:{i} t word{i}"))));
    assert_eq!(found_count(&mut r), ":200");
    r.run("FT.CONFIG SET MAXEXPANSIONS 250");
    assert_eq!(found_count(&mut r), ":250");
    fn found_count(r: &mut Runner) -> String {
        flat(&r.run("FT.SEARCH i word* LIMIT 0 0"))
    }
}

#[test]
fn text_and_vectors_are_ranked_together() {
    let mut r = Runner::default();
    r.run(&format!("FT.CREATE i SCHEMA t TEXT g TAG {VECTOR}"));
    r.all(&["HSET a t blue g x v a", "HSET b t red g y v b", "HSET c t 'red red' g y v c"]);
    for (options, reply) in [
        (
            "KNN 2 K 2 COMBINE RRF 2 CONSTANT 0",
            ":3 results __key a __score 1 __key b __score 1 __key c __score 1",
        ),
        ("COMBINE RRF 2 WINDOW 1 LIMIT 1 1", ":2 results __key c __score 0.016393442623"),
        (
            "COMBINE LINEAR 6 ALPHA 1 BETA 10 YIELD_SCORE_AS s LOAD 1 @g",
            ":3 results s 10 g x s 6 g y s 4 g y",
        ),
        (
            "RANGE 2 RADIUS 1 FILTER @g:{y} YIELD_SCORE_AS near LOAD 3 @__key AS k",
            ":2 results near 0.5 k b k c",
        ),
        ("LIMIT 0 1 GROUPBY 1 @g REDUCE COUNT 0 AS n SORTBY 2 @n ASC", ":2 results g x n 1"),
        ("KNN 2 K 0", "-Invalid K value"),
        ("KNN 2 RADIUS 1", "-Unknown argument `RADIUS` in KNN"),
        ("COMBINE LINEAR 2 ALPHA 1", "-Missing value for BETA"),
        ("FILTER '*=>[KNN 1 @v $v]'", "-Vector expressions are not allowed in FT.HYBRID VSIM FILTER"),
    ] {
        let whole = if reply.starts_with('-') {
            reply.into()
        } else {
            format!("total_results {reply} warnings execution_time 0")
        };
        assert_eq!(
            flat(&r.run(&format!("FT.HYBRID i SEARCH red SCORER DISMAX VSIM @v $v {options} PARAMS 2 v a"))),
            whole,
            "{options}"
        );
    }
}

#[test]
fn hashes_on_flash_are_indexed_and_returned_without_holding_their_slots() {
    let mut r = Runner::with_store();
    r.run("HSET k t hello");
    r.engine.keyspace.chill_all().unwrap();
    assert_eq!(flat(&r.all(&["FT.CREATE i SCHEMA t TEXT", "FT.SEARCH i hello"])), ":1 k t hello");
    let tier = r.engine.keyspace.tier().unwrap();
    assert_eq!((tier.reads().0, tier.blocking_reads()), (2, 0));
}

#[test]
fn chinese_text_is_found_by_its_words() {
    let mut r = Runner::default();
    r.run("FT.CREATE i LANGUAGE chinese SCHEMA t TEXT u TEXT");
    r.all(&[
        "HSET a t '我们支持数据同步。Shoal很快'",
        "HSET b t '同步需要数据' u 北京",
        "HSET c t 数量和上海",
        "FT.SYNUPDATE i g 上海 申城",
    ]);
    for (query, keys) in [
        ("数据", &["a", "b"][..]),
        ("数据同步", &["a", "b"]),
        ("\"数据同步\"", &["a"]),
        ("-数据同步", &["c"]),
        ("ＳＨＯＡＬ，同步", &["a"]),
        ("北京数据", &["b"]),
        ("@t:北京数据", &[]),
        ("数*", &["a", "b", "c"]),
        ("数量*", &["c"]),
        ("\"量数\"", &[]),
        ("上海", &["c"]),
        ("申城", &["c"]),
        ("。", &[]),
    ] {
        assert_eq!(found(&mut r, query), keys, "{query}");
    }
    let reply = r.run("FT.SEARCH i '支持同步 shoal ~数量' HIGHLIGHT");
    assert!(reply.contains("我们<b>支持</b>数据<b>同步</b>。<b>Shoal</b>很快"), "{reply}");
    let long = format!("{} ", "数据".repeat(50)).repeat(1400);
    assert_eq!(r.run(&format!("FT.SEARCH i '{long}'")), "-Query has more than 65536 parts\r\n");
}

#[test]
fn a_chinese_word_of_one_character_counts_once() {
    let mut r = Runner::default();
    r.all(&["FT.CREATE i LANGUAGE chinese SCHEMA t TEXT", "HSET a t '猫 x'"]);
    assert_eq!(r.run("FT.SEARCH i 猫 WITHSCORES NOCONTENT"), r.run("FT.SEARCH i x WITHSCORES NOCONTENT"));
}

#[test]
fn a_document_is_as_near_as_the_nearest_of_its_vectors() {
    let mut r = Runner::default();
    for (key, v) in
        [("two", "[[1],[7]]"), ("one", "[[3],null]"), ("flat", "[2]"), ("bad", "[[5],[5,5]]"), ("none", "[]")]
    {
        r.run_args(&[b"JSON.SET", key.as_bytes(), b"$", format!(r#"{{"v":{v}}}"#).as_bytes()]);
    }
    // Each as RediSearch answers.
    for (path, query, wanted) in [
        ("$.v[*]", "*=>[KNN 9 @v $b AS d]", "two 1 one 9"),
        ("$.v[*]", "@v:[VECTOR_RANGE 50 $b]=>{$yield_distance_as:d}", "two 1 one 9"),
        ("$..v", "*=>[KNN 9 @v $b AS d]", "two 1 one 9 flat 16"),
        ("$.v", "*=>[KNN 9 @v $b AS d]", "flat 16"),
    ] {
        r.run(&format!(
            "FT.CREATE i ON JSON SCHEMA {path} AS v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2"
        ));
        let reply = r.run(&format!("FT.SEARCH i '{query}' SORTBY d RETURN 1 d DIALECT 2 PARAMS 2 b \x06"));
        let words =
            reply.split("\r\n").filter(|word| word.starts_with(char::is_alphanumeric) && *word != "d");
        assert_eq!(words.collect::<Vec<_>>().join(" "), wanted, "{path} {query}");
        r.run("FT.DROPINDEX i");
    }
}

#[test]
fn marks_and_separators_keep_to_the_memory_of_a_query() {
    let mut r = Runner::hot();
    r.engine.keyspace.query_share().set_max(16 << 20);
    r.run("FT.CREATE i SCHEMA t TEXT");
    r.run(&format!("HSET h t \"{}\"", "hello b c d e f g h i j k l ".repeat(1000)));
    let long = "x".repeat(100_000);
    for words in [format!("HIGHLIGHT TAGS {long} y"), format!("SUMMARIZE FRAGS 1000 SEPARATOR {long}")] {
        assert!(r.run(&format!("FT.SEARCH i hello {words}")).starts_with("-OOM"));
    }
    assert!(r.run("FT.SEARCH i hello HIGHLIGHT SUMMARIZE").contains("<b>hello</b>"));
}

#[test]
fn slop_and_inorder_count_the_words_in_parentheses() {
    let mut r = runner();
    r.all(&["HSET d:3 t 'red oak elm'", "HSET d:4 t 'red elm oak'", "HSET d:5 t 'red oak x y z elm'"]);
    for query in ["red (oak elm)", "(red oak) elm"] {
        let reply = r.run(&format!("FT.SEARCH i '{query}' SLOP 0 INORDER NOCONTENT"));
        assert_eq!(keys(&reply), ["d:3"], "{query}");
        assert_eq!(found(&mut r, &format!("({query})=>{{$inorder:true}}")), ["d:3", "d:5"], "{query}");
    }
}

#[test]
fn odd_numbers_and_empty_text_give_the_right_values() {
    let mut r = Runner::default();
    r.all(&[
        "FT.CREATE i SCHEMA t TEXT INDEXEMPTY g TAG INDEXMISSING n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        "HSET a t '' n 4 v aaaa",
        "HSET b t x n -1",
    ]);
    for (line, last) in [
        ("FT.SEARCH i '(-12)=>{$phonetic:true}'", ":0"),
        (
            "FT.SEARCH i '*=>[KNN 1 @v $p]' PARAMS 2 p aaaa FILTER n 0 9 SCORER DISMAX WITHSCORES NOCONTENT",
            "1",
        ),
        ("FT.AGGREGATE i * APPLY '(2^64)%7' AS r", "2"),
        ("FT.AGGREGATE i * APPLY '(0-4)%2' AS r", "0"),
        ("FT.AGGREGATE i \"''\" APPLY matched_terms() AS r", ""),
        ("FT.AGGREGATE i ismissing(@g) APPLY exists(matched_terms()) AS r", "0"),
        ("FT.AGGREGATE i * APPLY exp(1000) AS r GROUPBY 0 REDUCE AVG 1 @r", "inf"),
        ("FT.AGGREGATE i * LOAD 1 @n APPLY abs(sqrt(@n)) AS r GROUPBY 0 REDUCE QUANTILE 2 @r 1", "2"),
    ] {
        let reply = r.run(&format!("{line} DIALECT 2"));
        assert_eq!(reply.lines().last(), Some(last), "{line}: {reply}");
    }
}
