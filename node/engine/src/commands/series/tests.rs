//! What the comparison with Redis Stack 7.4 (`tests/stock/series.py`) cannot show: newer commands, locks, limits and replication.

use crate::Outcome;
use crate::settings::series::Compaction;
use crate::testing::Runner;
use proto::Slot;

const RULE: &str = "TS.CREATE a; TS.CREATE b; TS.CREATERULE a b AGGREGATION sum 10; TS.ADD a 1 1";

/// The words of the last reply.
fn run(runner: &mut Runner, lines: &str) -> String {
    let reply = runner.all(&Vec::from_iter(lines.split("; ")));
    Vec::from_iter(
        reply
            .lines()
            .filter(|line| !line.starts_with(['*', '$']))
            .map(|line| line.trim_start_matches([':', '+'])),
    )
    .join(" ")
}

/// Each line of the table is commands, `=>` and the last reply.
fn check(runner: &mut Runner, table: &str) {
    for (lines, reply) in table.lines().map(|row| row.split_once("=>").expect("a row")) {
        assert_eq!(run(runner, lines.trim()), reply.trim(), "{lines}");
    }
}

#[test]
fn ranges_are_those_of_redis_8() {
    check(
        &mut Runner::default(),
        "TS.CREATE a LABELS x 1; TS.CREATE b LABELS x 2 y 3; TS.MADD a 1 1 a 2 3 a 12 nan a 41 5 b 2 0.25 => 1 2 12 41 2
        TS.RANGE a - + AGGREGATION avg 10 => 0 2 40 5
        TS.RANGE a - + AGGREGATION count,countnan,countall 10 => 0 2 0 2 10 0 1 1 40 1 0 1
        TS.REVRANGE a - + COUNT 2 AGGREGATION first,last 10 => 40 5 5 0 1 3
        TS.RANGE a 20 35 AGGREGATION last,sum,max 10 EMPTY => 20 3 0 NaN 30 3 0 NaN
        TS.REVRANGE a 0 99 COUNT 2 AGGREGATION last 10 EMPTY => 40 5 30 3
        TS.NRANGE 2 a b - 2 => 1 1 NaN 2 3 2.5E-1
        TS.NREVRANGE 2 a b - + AGGREGATION min,max count 10 => 40 5 5 NaN 0 1 3 1
        TS.MRANGE 40 + EXCLUDEEMPTY FILTER x=(1,2) => a 41 5
        TS.QUERYLABELS LABELS => x y
        TS.QUERYLABELS VALUES x FILTER y=3 => 2
        TS.READ a 2 MAX_COUNT 2 => 2 3 12 NaN
        TS.READ a $ =>
        TS.ADD a 9223372036854775807 1; TS.RANGE a - + AGGREGATION sum 1 EMPTY => -ERR TSDB: EMPTY would report more than 1000000 buckets
        TS.RANGE a 101 2000100 AGGREGATION sum 2 EMPTY => -ERR TSDB: EMPTY would report more than 1000000 buckets",
    );
}

#[test]
fn the_index_follows_the_keys() {
    let mut r = Runner::default();
    check(
        &mut r,
        "TS.CREATE a LABELS x 1=2; COPY a b; COPY a c; COPY a d; RENAME a e; TS.QUERYINDEX x=1=2 => b c d e
        SET b 1; DEL c; TS.ALTER d LABELS x 3; TS.QUERYINDEX x=1=2 => e
        MOVE e 1; TS.QUERYINDEX x=(1=2,3) => d
        SWAPDB 0 1; TS.QUERYINDEX x=(1=2,3) => e
        FLUSHDB; TS.CREATE {e}stays LABELS x 3; PEXPIRE {e}stays 5; TS.QUERYINDEX x=(1=2,3) => {e}stays",
    );
    (0..50).for_each(|number| _ = run(&mut r, &format!("TS.CREATE e LABELS x {number}; DEL e")));
    check(&mut r, "TS.QUERYINDEX x=3 => {e}stays");
    r.now_ms += 5;
    check(&mut r, "TS.QUERYINDEX x=3 =>");
}

#[test]
fn a_rule_goes_on_with_the_bucket_before_those_that_are_deleted() {
    let mut r = Runner::default();
    run(&mut r, RULE);
    check(
        &mut r,
        "TS.MADD a 11 2 a 21 4 a 31 8; TS.DEL a 20 +; TS.RANGE b - + => 0 1\nTS.MADD a 12 1 a 50 0; TS.GET b => 10 3",
    );
}

#[test]
fn a_rule_is_restored_under_its_own_keys_only() {
    let mut r = Runner::default();
    run(&mut r, RULE);
    let [a, b] = ["a", "b"].map(|key| r.dump(key));
    r.run("FLUSHALL");
    for (key, payload) in [(b"b", &b), (b"a", &a), (b"c", &a)] {
        r.run_args(&[b"RESTORE", key, b"0", payload]);
    }
    check(
        &mut r,
        "TS.ADD c 10 1; TS.GET b =>\nTS.ADD a 10 1; TS.GET b => 0 1\nDEL b; TS.CREATE b; TS.ADD a 20 1; TS.GET b =>",
    );
}

#[test]
fn nothing_changes_while_another_holds_the_destination() {
    let mut r = Runner::hot();
    run(&mut r, RULE);
    let keyspace = r.engine.keyspace.clone();
    let held = keyspace.lock_wait(Slot::of_key(b"b"));
    check(&mut r, "TS.ADD a 2 1 => 2");
    let script = "EVAL redis.call('TS.ADD',KEYS[1],10,1) 1 a";
    for line in ["TS.ADD a 10 1", "TS.MADD a 3 1 a 10 1", "TS.DEL a 1 1", "RENAME a c", script, "EXEC"] {
        if line == "EXEC" {
            run(&mut r, "MULTI; TS.ADD a 3 1; TS.ADD a 10 1");
        }
        assert!(
            matches!(
                r.first_attempt(&Vec::from_iter(line.split(' ').map(str::as_bytes))),
                Outcome::NeedsGate
            ),
            "{line}"
        );
    }
    drop(held);
    check(&mut r, "EXEC => 3 10\nTS.GET b => 0 3");
}

#[test]
fn a_policy_gives_rules_to_a_series_that_a_sample_creates() {
    let mut r = Runner::default();
    r.settings.series.compactions = Compaction::parse_all("max:1s:1d;sum:1M:0:5m").expect("a policy");
    check(
        &mut r,
        "TS.CREATE b LABELS x 1; TS.ADD a 1 7 LABELS x 1; TS.QUERYINDEX x=1 => a a_MAX_1000 a_SUM_60000_5 b
        TS.ADD a 1000 1; TS.MGET FILTER aggregation=MAX time_bucket=1000 => a_MAX_1000 0 7",
    );
    for text in ["max:1s", "max:0s:1d", "most:1s:1d", "max:1w:1d", "max:1s:999999999999999d"] {
        assert_eq!(Compaction::parse_all(text), None, "{text}");
    }
}

#[test]
fn a_long_range_leaves_the_worker() {
    let mut r = Runner::hot();
    r.run("TS.CREATE a LABELS x 1");
    r.run(&(0..10_000).fold("TS.MADD".to_string(), |line, time| line + &format!(" a {time} 1")));
    r.may_move = true;
    for (line, is_long) in
        [("TS.RANGE a - +", true), ("TS.MRANGE - + FILTER x=1", true), ("TS.REVRANGE a - + COUNT 5", false)]
    {
        let outcome = r.first_attempt(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
        assert_eq!(matches!(outcome, Outcome::Elsewhere), is_long, "{line}");
    }
}

#[test]
fn labels_in_small_letters_are_no_options() {
    let mut r = Runner::default();
    for time in [1000, 2000, 3000] {
        r.run(&format!("TS.ADD s {time} 1 LABELS retention 30 cause encoding job node"));
    }
    assert!(r.run("TS.RANGE s - +").starts_with("*3\r\n"));
    assert!(r.run("TS.INCRBY t 1 LABELS timestamp x").starts_with(':'));
    assert_eq!(r.run("TS.ADD s 3000 2 LABELS site north ON_DUPLICATE LAST"), ":3000\r\n");
}

#[test]
fn a_waiting_reader_is_served_by_the_sample_that_completes_its_count() {
    for from in [0, 700, 2900] {
        let mut r = Runner::hot();
        (1..=3000).for_each(|time| _ = r.run(&format!("TS.ADD s {time} 1")));
        let (own, count) =
            (std::mem::replace(&mut r.session, crate::Session::new(7)), 4000 - from.max(1) + 1);
        let line = format!("TS.READ s {from} BLOCK 0 {count}");
        r.answer(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        r.session = own;
        for time in 3001..=4000 {
            assert!(r.letters.0.lock().unwrap().is_empty());
            r.run(&format!("TS.ADD s {time} 1"));
        }
        assert!(r.letters.0.lock().unwrap()[0].1.starts_with(&format!("*{count}\r\n")));
    }
}

#[test]
fn late_samples_of_one_command_count_for_each_other() {
    let mut runner = crate::testing::Runner::default();
    runner.all(&["TS.CREATE {s}", "TS.CREATE {s}day", "TS.CREATERULE {s} {s}day AGGREGATION avg 86400000"]);
    let madd = |seconds: &mut dyn Iterator<Item = u64>| {
        format!("TS.MADD{}", String::from_iter(seconds.map(|second| format!(" {{s}} {} 1", second * 1000))))
    };
    assert!(runner.run(&madd(&mut (0..86_400).rev())).contains("limit of 3 seconds"));
    assert!(runner.run(&madd(&mut (0..86_400))).starts_with("*86400\r\n:0\r\n"));
}
