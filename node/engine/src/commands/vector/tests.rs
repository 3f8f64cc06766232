use crate::Outcome;
use crate::testing::{Runner, run};

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";

/// With four elements: east, north and north-east, and west without attributes.
fn runner() -> Runner {
    let mut r = Runner::default();
    for line in [
        r#"VADD k VALUES 2 1 0 east SETATTR '{"n":1}'"#,
        r#"VADD k VALUES 2 0 2 north SETATTR '{"n":2,"s":"x"}'"#,
        r#"VADD k VALUES 2 1 1 north-east CAS Q8 EF 100 M 16 SETATTR '{"n":3}'"#,
        "VADD k VALUES 2 -1 0 west",
    ] {
        assert_eq!(r.run(line), ":1\r\n", "{line}");
    }
    r
}

#[test]
fn the_nearest_are_found() {
    let mut r = runner();
    assert_eq!(r.run("VSIM k VALUES 2 3 0 COUNT 2"), "*2\r\n$4\r\neast\r\n$10\r\nnorth-east\r\n");
    assert_eq!(
        r.run("VSIM k ELE east WITHSCORES WITHATTRIBS EPSILON 0.1"),
        "*3\r\n$4\r\neast\r\n$1\r\n1\r\n$7\r\n{\"n\":1}\r\n"
    );
    assert_eq!(r.run("VSIM k ELE west WITHSCORES COUNT 1"), "*2\r\n$4\r\nwest\r\n$1\r\n1\r\n");
    assert_eq!(
        r.run("VSIM k ELE east TRUTH NOTHREAD FILTER '.n > 1 and .s == \"x\"'"),
        "*1\r\n$5\r\nnorth\r\n"
    );
    assert_eq!(r.run("VSIM k ELE east FILTER '.n > 0' FILTER-EF 10 EF 10 COUNT 1"), "*1\r\n$4\r\neast\r\n");
    assert_eq!(r.run("VSIM k ELE east FILTER '.n > 1' FILTER-EF 1"), "*0\r\n", "only east is judged");
    assert_eq!(r.run("VSIM none ELE east"), "*0\r\n");
    r.session.is_resp3 = true;
    assert_eq!(r.run("VSIM k ELE west COUNT 1"), "*1\r\n$4\r\nwest\r\n");
    assert_eq!(r.run("VSIM k ELE west COUNT 1 WITHATTRIBS"), "%1\r\n$4\r\nwest\r\n_\r\n");
    assert_eq!(
        r.run("VSIM k ELE west COUNT 1 WITHATTRIBS WITHSCORES"),
        "%1\r\n$4\r\nwest\r\n*2\r\n,1\r\n_\r\n"
    );
    assert_eq!(r.run("VADD k VALUES 2 -1 0 west"), "#f\r\n");
}

#[test]
fn elements_are_read_and_changed() {
    let mut r = runner();
    assert_eq!(r.run("VEMB k north"), "*2\r\n$1\r\n0\r\n$1\r\n2\r\n");
    assert_eq!(r.run("VEMB k north RAW"), "*4\r\n+int8\r\n$2\r\n\0\u{7f}\r\n$1\r\n2\r\n$1\r\n1\r\n");
    assert_eq!(r.run("VGETATTR k east"), "$7\r\n{\"n\":1}\r\n");
    assert_eq!(r.all(&["VSETATTR k east ''", "VGETATTR k east"]), "$-1\r\n");
    assert_eq!(r.all(&["VADD k VALUES 2 5 5 north", "VEMB k north"]), "*2\r\n$1\r\n5\r\n$1\r\n5\r\n");
    assert_eq!(r.run("VGETATTR k north"), "$15\r\n{\"n\":2,\"s\":\"x\"}\r\n");
    assert_eq!(r.run("VINFO k").matches("attributes-count\r\n:2\r\n").count(), 1);
    assert_eq!(r.run("VREM k north") + &r.run("VREM k north"), ":1\r\n:0\r\n");
    assert_eq!(r.run("VLINKS k west").lines().next(), Some("*1"));
    assert_eq!(
        r.run("VLINKS k west WITHSCORES").matches("$1\r\n0\r\n").count(),
        1,
        "{}",
        r.run("VLINKS k west WITHSCORES")
    );
    assert_eq!(r.all(&["VREM k east", "VREM k west", "VREM k north-east", "EXISTS k"]), ":0\r\n");
}

#[test]
fn names_are_in_order() {
    let mut r = runner();
    for (line, names) in [
        ("VRANGE k - +", "east north north-east west"),
        ("VRANGE k - + 2", "east north"),
        ("VRANGE k (east [north-east", "north north-east"),
        ("VRANGE k [f (north-east", "north"),
        ("VRANGE k [x +", ""),
        ("VRANGE k - + 0", ""),
        ("VRANGE none - +", ""),
    ] {
        let names: Vec<&str> = names.split_whitespace().collect();
        let each: String = names.iter().map(|name| format!("${}\r\n{name}\r\n", name.len())).collect();
        assert_eq!(r.run(line), format!("*{}\r\n{each}", names.len()), "{line}");
    }
    let mut drawn: Vec<String> =
        r.run("VRANDMEMBER k 3").lines().skip(2).step_by(2).map(str::to_string).collect();
    drawn.sort();
    drawn.dedup();
    assert_eq!(drawn.len(), 3);
    assert_eq!(r.run("VRANDMEMBER k -9").lines().next(), Some("*9"));
    assert_eq!(r.run("VRANDMEMBER k 9").lines().next(), Some("*4"));
    assert_eq!(r.run("VRANDMEMBER none") + &r.run("VRANDMEMBER none 2"), "$-1\r\n*0\r\n");
}

#[test]
fn shorter_vectors() {
    let mut r = Runner::default();
    assert_eq!(r.run("VADD k REDUCE 2 VALUES 4 1 2 3 4 a NOQUANT"), ":1\r\n");
    assert_eq!(r.run("VDIM k"), ":2\r\n");
    assert_eq!(r.run("VEMB k a"), "*2\r\n$1\r\n5\r\n$2\r\n-1\r\n");
    assert_eq!(
        r.run("VSIM k VALUES 4 1 2 3 4") + &r.run("VSIM k VALUES 2 5 -1"),
        "*1\r\n$1\r\na\r\n".repeat(2)
    );
    for (line, error) in [
        ("VADD k VALUES 4 1 2 3 4 b NOQUANT", "ERR Vector dimension mismatch - got 4 but set has 2"),
        (
            "VADD k REDUCE 2 VALUES 3 1 2 3 b NOQUANT",
            "ERR Input dimension mismatch for projection - got 3 but projection expects 4",
        ),
        (
            "VSIM k VALUES 3 1 2 3",
            "ERR Input dimension mismatch for projection - got 3 but projection expects 4",
        ),
    ] {
        assert_eq!(r.run(line), format!("-{error}\r\n"), "{line}");
    }
}

#[test]
fn what_is_refused() {
    let vector = "ERR invalid vector specification";
    for (line, error) in [
        ("VADD k VALUES 3 1 2 x a", vector),
        ("VADD k VALUES 3 1 2 a", vector),
        ("VADD k VALUES 0 a b c", vector),
        ("VADD k VALUES 99999999999 1 a", vector),
        ("VADD k FP32 abc a", vector),
        ("VADD k REDUCE 3 VALUES 2 1 1 a", vector),
        ("VADD k REDUCE 0 VALUES 2 1 1 a", vector),
        ("VADD k OTHER 2 1 1 a", vector),
        ("VADD k VALUES 2 1 1", "ERR wrong number of arguments for 'vadd' command"),
        ("VADD k VALUES 2 1 1 a EF 0", "ERR invalid EF"),
        ("VADD k VALUES 2 1 1 a M 3", "ERR invalid M"),
        ("VADD k VALUES 2 1 1 a M", "ERR invalid option after element"),
        ("VADD k VALUES 2 1 1 a BIN", "ERR asked quantization mismatch with existing vector set"),
        ("VADD k VALUES 2 1 1 a M 8", "ERR asked M value mismatch with existing vector set"),
        ("VADD k VALUES 3 1 1 1 a", "ERR Vector dimension mismatch - got 3 but set has 2"),
        ("VSIM k ELE nobody", "ERR element not found in set"),
        ("VSIM k OTHER east", vector),
        ("VSIM k VALUES 3 1 1 1", "ERR Vector dimension mismatch - got 3 but set has 2"),
        ("VSIM k ELE east COUNT 0", "ERR invalid COUNT"),
        ("VSIM k ELE east EPSILON 0", "ERR invalid EPSILON"),
        ("VSIM k ELE east EF 1000001", "ERR invalid EF"),
        ("VSIM k ELE east FILTER-EF 0", "ERR invalid FILTER-EF"),
        ("VSIM k ELE east FILTER '.a = 1'", "ERR syntax error in FILTER expression near:  1"),
        ("VSIM k ELE east OTHER", "ERR syntax error in VSIM command"),
        ("VSIM k ELE east COUNT", "ERR syntax error in VSIM command"),
        ("VEMB k east OTHER", "ERR invalid option"),
        ("VDIM none", "ERR key does not exist"),
        ("VRANDMEMBER k x", "ERR COUNT value is not an integer"),
        ("VRANGE k - + x", "ERR invalid COUNT value"),
        ("VRANGE k a +", "ERR invalid start range format"),
        ("VRANGE k - (", "ERR invalid end range format"),
        ("VRANGE k + -", "ERR '-' can only be used as first argument, '+' only as second"),
    ] {
        assert_eq!(runner().run(line), format!("-{error}\r\n"), "{line}");
    }
    for line in ["VADD k VALUES 1 1 a", "VSIM k ELE a", "VCARD k", "VREM k a", "VINFO k", "VRANGE k - +"] {
        assert_eq!(run(&["SET k v", line]), WRONG_TYPE, "{line}");
    }
    assert_eq!(run(&["VADD k REDUCE 65536 VALUES 1 1 a"]), format!("-{vector}\r\n"));
}

#[test]
fn each_change_reaches_replicas() {
    let mut r = runner();
    r.replayed();
    for line in [
        "VADD k VALUES 2 1 2 east",
        "VADD k VALUES 2 1 2 east SETATTR x",
        "VSETATTR k east y",
        "VREM k east",
        "VADD k VALUES 2 1 2 new CAS",
    ] {
        r.run(line);
        assert_eq!(r.replayed(), [line]);
    }
    r.all(&["VREM k nobody", "VSETATTR k nobody x", "VSIM k ELE new", "VADD k VALUES 3 1 1 1 x"]);
    assert_eq!(r.replayed(), Vec::<String>::new());
}

#[test]
fn what_takes_long_runs_elsewhere() {
    let mut r = Runner::default();
    let values = |i: u32, dim: u32| {
        (0..dim).map(|d| format!(" {}", (i + 1) * (d + 3) * 7919 % 101)).collect::<String>()
    };
    (0..300).for_each(|i| _ = r.run(&format!("VADD k VALUES 1600{} e{i} EF 20 NOQUANT", values(i, 1600))));
    r.may_move = true;
    let mut answer = |line: &str| r.answer(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()).0;
    assert!(matches!(answer("VSIM k ELE e1 EF 4"), Outcome::Done));
    assert!(matches!(answer("VRANDMEMBER k -5000"), Outcome::Elsewhere));
    assert!(matches!(answer("VSIM k ELE e1 FILTER .a TRUTH"), Outcome::Done));
    let add = format!("VADD k VALUES 1600{} new EF 4000 NOQUANT", values(1, 1600));
    assert!(matches!(answer(&add), Outcome::Elsewhere));
    assert!(matches!(answer("VISMEMBER k new"), Outcome::Done));
}

#[test]
fn a_filter_finds_matches_that_lie_far_from_the_query() {
    let mut r = Runner::default();
    (0..2500).for_each(|n| {
        drop(r.run(&format!("VADD k VALUES 2 1000 {n} e{n} NOQUANT EF 20 SETATTR '{{\"n\":{n}}}'")))
    });
    for from in [5, 70, 2000] {
        let query = format!("VSIM k ELE e0 FILTER '.n >= {from}'");
        let found = r.run(&query);
        assert!(found.starts_with("*10") && found == r.run(&format!("{query} TRUTH")), "{from}: {found}");
    }
}
