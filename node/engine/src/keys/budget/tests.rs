use super::*;
use crate::Outcome;
use crate::testing::Runner;

const LONG: &str = "-ERR The command needs more than its limit of 3 seconds of work\r\n";
const LARGE: &str = "-ERR The command needs more than its limit of 256 MiB of memory\r\n";

fn start_of(reply: String) -> String {
    reply.chars().take(120).collect()
}

#[test]
fn after_one_refusal_it_refuses_everything() {
    let budget = Budget::of(1_000_000, 100, None);
    assert_eq!(budget.take(100), Ok(()));
    assert_eq!(budget.take(1), Err(TOO_LARGE));
    assert_eq!(budget.spend(1), Err(TOO_LARGE));
    let budget = Budget::of(1_000_000, 100, None);
    budget.allow_for(1000);
    assert_eq!((budget.take(8100), budget.spend(1_200_000)), (Ok(()), Ok(())));
    assert_eq!(budget.spend(100_000), Err(TOO_LONG));
}

#[test]
fn a_reply_that_repeats_a_value_is_refused() {
    let (mut runner, value) = (Runner::hot(), "x".repeat(1 << 20));
    for line in ["SET s", "XADD x 1 f", "HSET h f", "SADD t", "ZADD z 1", "ARSET a 0", "VADD v VALUES 1 1"] {
        runner.run(&format!("{line} {value}"));
    }
    runner.run_args(&[b"JSON.SET", b"j", b"$", format!("\"{value}\"").as_bytes()]);
    let repeated =
        [("MGET", " s", ""), ("HMGET h", " f", ""), ("ARMGET a", " 0", ""), ("JSON.MGET", " j", " $")];
    let lines = repeated.map(|(head, word, tail)| format!("{head}{}{tail}", word.repeat(1000)));
    let counted = ["SRANDMEMBER t", "ZRANDMEMBER z", "VRANDMEMBER v"].map(|head| format!("{head} -1000"));
    runner.run("XGROUP CREATE x g 0");
    let streams = format!("STREAMS{}{}", " x".repeat(1000), " 0".repeat(1000));
    let claim = format!("XCLAIM x g c 0{} FORCE", " 1".repeat(1000));
    let of_streams = [format!("XREAD {streams}"), format!("XREADGROUP GROUP g c {streams}"), claim];
    for line in lines.iter().chain(&counted).chain(&of_streams) {
        assert_eq!(start_of(runner.run(line)), LARGE, "{}", &line[..12]);
    }
}

#[test]
fn a_path_that_multiplies_is_refused_and_changes_nothing() {
    let mut runner = Runner::hot();
    runner.run("JSON.SET j $ [[[[1]]]]");
    let path = format!("${}", format!("[{}0]", "0,".repeat(200)).repeat(4));
    for line in [format!("JSON.GET j {path}"), format!("JSON.SET j {path} 2"), format!("JSON.DEL j {path}")] {
        let reply = start_of(runner.run(&line));
        assert!([LONG, LARGE].contains(&reply.as_str()), "{reply}");
    }
    assert_eq!(runner.run("JSON.GET j"), "$9\r\n[[[[1]]]]\r\n");
}

#[test]
fn a_short_command_with_much_work_leaves_the_worker() {
    let mut runner = Runner::hot();
    runner.run(&format!("JSON.SET j $ [{}0]", "1,".repeat(1000)));
    runner.run(&format!("SADD s {}", "a".repeat(20_000)));
    runner.may_move = true;
    let pattern = format!("*{}b", "a".repeat(1000));
    for line in ["JSON.GET j $[?($[?(@==$[-1])])]".to_string(), format!("SSCAN s 0 MATCH {pattern}")] {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        assert!(matches!(runner.first_attempt(&args), Outcome::Elsewhere), "{}", &line[..12]);
    }
}

#[test]
fn a_command_stops_when_nobody_needs_it() {
    let mut runner = Runner::hot();
    runner.run(&format!("JSON.SET j $ [{}0]", "1,".repeat(1000)));
    runner.local.effects.is_abandoned = Some(Arc::new(|| true));
    assert_eq!(runner.run("JSON.GET j $[?($[?(@==$[-1])])]"), format!("-{ABANDONED}\r\n"));
}

#[test]
fn long_expressions_are_ordinary_and_giants_are_refused() {
    let mut runner = Runner::hot();
    let filter = format!("{}@n==1", "@n==0||".repeat(50_000));
    assert_eq!(runner.run(&format!("FT.CREATE i FILTER {filter} SCHEMA n NUMERIC t TEXT")), "+OK\r\n");
    runner.all(&["HSET a n 1 t text", "HSET b n 2 t text"]);
    assert_eq!(runner.run("FT.SEARCH i * NOCONTENT"), "*2\r\n:1\r\n$1\r\na\r\n");
    let sum = runner.run(&format!("FT.AGGREGATE i * APPLY 1{} AS x TIMEOUT 0", "+1".repeat(49_999)));
    assert!(sum.ends_with("$5\r\n50000\r\n"), "{sum}");
    let doubled = " APPLY format(@f,@t,@t) AS t".repeat(40);
    runner.run("HSET a f %s%s");
    let giant = start_of(runner.run(&format!("FT.AGGREGATE i * TIMEOUT 0 LOAD 2 @t @f{doubled}")));
    assert!(giant.contains("256 MiB"), "{giant}");
}

#[test]
fn cursors_and_dictionaries_count_as_memory() {
    let mut runner = Runner::hot();
    runner.run("FT.CREATE i SCHEMA n NUMERIC");
    (0..20).for_each(|n| _ = runner.run(&format!("HSET {n} n {n} t {}", "x".repeat(50_000))));
    runner.run("FT.SEARCH i * NOCONTENT");
    let before = runner.engine.search.bytes();
    runner.run(&format!("FT.DICTADD d {}", "w".repeat(100_000)));
    assert!(runner.engine.search.bytes() >= before + 100_000);
    runner.settings.maxmemory = 5 << 20;
    let replies = [(); 3].map(|()| start_of(runner.run("FT.AGGREGATE i * LOAD 1 @t WITHCURSOR COUNT 1")));
    assert!(replies[1].starts_with('*') && replies[2].starts_with("-SEARCH_OOM Cursors"), "{replies:?}");
    assert!(runner.engine.search.bytes() >= before + 1_900_000);
}

#[test]
fn a_name_that_is_not_utf8_is_refused_unless_it_is_replayed() {
    let mut runner = Runner::hot();
    runner.run("JSON.SET j $ {}");
    for name in [b"JSON.SET".as_slice(), b"JSON.MSET", b"JSON.MERGE"] {
        assert_eq!(
            runner.run_args(&[name, b"j", b"$['\xfe']", b"1"]),
            "-ERR The name of a member must be UTF-8\r\n"
        );
    }
    runner.session.is_primary_link = true;
    assert_eq!(runner.run_args(&[b"JSON.SET", b"j", b"$['\xfe']", b"1"]), "+OK\r\n");
    let payload = runner.dump("j");
    assert_eq!(runner.run_args(&[b"RESTORE", b"k", b"0", &payload]), "+OK\r\n");
    assert_eq!(runner.run("JSON.GET k"), "$9\r\n{\"\u{fffd}\":1}\r\n");
}

#[test]
fn one_item_added_very_often_to_a_cuckoo_filter_meets_the_limit() {
    let mut runner = Runner::hot();
    runner.run("CF.RESERVE c 512 BUCKETSIZE 255 EXPANSION 1");
    let reply = runner.run(&format!("CF.INSERT c ITEMS{}", " item".repeat(50_000)));
    assert!(reply.starts_with("*50000\r\n:1\r\n") && reply.ends_with(LONG));
    assert_eq!(runner.run("CF.COUNT c item"), format!(":{}\r\n", reply.matches(":1\r\n").count()));
}

#[test]
fn many_sets_are_ordinary_and_one_set_named_very_often_is_refused() {
    let mut runner = Runner::hot();
    (0..20_000).for_each(|n| _ = runner.run(&format!("SADD s{n} {n} {}", n + 1)));
    let names: String = (0..20_000).map(|n| format!(" s{n}")).collect();
    assert_eq!(runner.run(&format!("SUNIONCARD 20000{names}")), ":20001\r\n");
    assert_eq!(runner.run(&format!("SUNIONCARD 20000{names} LIMIT 77")), ":77\r\n");
    runner.run(&format!("SADD large{names}"));
    for head in ["SUNION", "SINTER", "ZUNION 10000", "SUNIONCARD 10000"] {
        assert_eq!(start_of(runner.run(&format!("{head}{}", " large".repeat(10_000)))), LONG, "{head}");
    }
}

#[test]
fn a_cuckoo_filter_of_many_tables_is_compacted() {
    let mut runner = Runner::hot();
    runner.run(&format!("CF.INSERT c ITEMS{}{}", " one".repeat(400), " two".repeat(800)));
    let before = runner.run("CF.INFO c");
    (0..800).for_each(|_| assert_eq!(runner.run("CF.DEL c two"), ":1\r\n"));
    assert_eq!(runner.all(&["CF.COMPACT c", "CF.COUNT c one"]), ":400\r\n");
    assert!(
        before.contains("filters\r\n:200\r\n") && runner.run("CF.INFO c").contains("filters\r\n:100\r\n"),
        "{before}"
    );
}

#[test]
fn the_largest_count_of_suggestions_is_taken() {
    let reply = crate::testing::run(&["FT.SUGADD s word 1", "FT.SUGGET s w MAX 9223372036854775807"]);
    assert_eq!(reply, "*1\r\n$4\r\nword\r\n");
}

#[test]
fn long_replies_count_for_the_share_of_all_queries() {
    let mut runner = Runner::hot();
    let long = "x".repeat(100_000);
    runner.all(&[
        &format!("SET k {long}"),
        &format!("HSET d t {long}"),
        "FT.CREATE i PREFIX 1 d SCHEMA n NUMERIC",
    ]);
    runner.run(&format!("JSON.SET j $ [{}1]", "1,".repeat(300)));
    let lines = [
        format!("MGET{}", " k".repeat(300)),
        format!("JSON.GET j NEWLINE {long}"),
        format!("FT.AGGREGATE i * LOAD 300{}", " @t".repeat(300)),
    ];
    for line in lines {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        runner.engine.keyspace.query_share().set_max(16 << 20);
        runner.may_move = true;
        assert!(
            line.starts_with("FT") || matches!(runner.first_attempt(&args), Outcome::Elsewhere),
            "{}",
            &line[..12]
        );
        runner.may_move = false;
        assert!(runner.run(&line).starts_with("-OOM"), "{}", &line[..12]);
        runner.engine.keyspace.query_share().set_max(128 << 20);
        assert!(runner.run(&line).len() > 100_000, "{}", &line[..12]);
    }
}
