use crate::testing::Runner;

/// The replies are those of RedisJSON 2.8.3, but for the order of members.
fn check(lines: &[(&str, &str)]) {
    let mut r = Runner::default();
    for (line, reply) in lines {
        assert_eq!(r.run(line), *reply, "{line}");
    }
}

#[test]
fn strings_numbers_and_booleans_are_changed() {
    check(&[
        (r#"JSON.SET k $ '{"a":1,"n":{"a":2.5},"s":"x","t":true,"l":[1,"y"]}'"#, "+OK\r\n"),
        ("JSON.NUMINCRBY k $..a 2", "$7\r\n[3,4.5]\r\n"),
        ("JSON.NUMINCRBY k .a 0.5", "$3\r\n3.5\r\n"),
        ("JSON.NUMMULTBY k $.l[*] 3", "$8\r\n[3,null]\r\n"),
        ("JSON.NUMPOWBY k $.n.a 2", "$7\r\n[20.25]\r\n"),
        ("JSON.NUMINCRBY k .s 1", "-ERR Path '$.s' does not exist or does not contains a number\r\n"),
        (r#"JSON.NUMINCRBY k .a '"1"'"#, "-bad input number\r\n"),
        ("JSON.NUMINCRBY k .a x", "-ERR expected value at line 1 column 1\r\n"),
        ("JSON.NUMINCRBY none .a 1", "-ERR could not perform this operation on a key that doesn't exist\r\n"),
        ("JSON.NUMMULTBY k .a 1e308", "-ERR result is not a number\r\n"),
        (r#"JSON.STRAPPEND k $.* '"é"'"#, "*5\r\n$-1\r\n$-1\r\n:3\r\n$-1\r\n$-1\r\n"),
        (r#"JSON.STRAPPEND k .s '"z"'"#, ":4\r\n"),
        (r#"JSON.STRAPPEND k .t '"z"'"#, "-ERR Path '$.t' does not exist or not a string\r\n"),
        ("JSON.STRAPPEND k .s 5", "-WRONGTYPE wrong type of path value - expected string but found 5\r\n"),
        ("JSON.STRLEN k .s", ":4\r\n"),
        ("JSON.STRLEN k $.*", "*5\r\n$-1\r\n$-1\r\n:4\r\n$-1\r\n$-1\r\n"),
        ("JSON.STRLEN k .t", "-WRONGTYPE wrong type of path value - expected string but found boolean\r\n"),
        ("JSON.STRLEN k .none", "-ERR Path '$.none' does not exist\r\n"),
        ("JSON.STRLEN none", "$-1\r\n"),
        ("JSON.STRLEN none $.a", "-ERR could not perform this operation on a key that doesn't exist\r\n"),
        ("JSON.TOGGLE k .t", "$5\r\nfalse\r\n"),
        ("JSON.TOGGLE k $.*", "*5\r\n$-1\r\n$-1\r\n$-1\r\n:1\r\n$-1\r\n"),
        ("JSON.TOGGLE k .s", "-ERR Path '$.s' does not exist or not a bool\r\n"),
        ("JSON.GET k", "$57\r\n{\"a\":3.5,\"n\":{\"a\":20.25},\"s\":\"xéz\",\"t\":true,\"l\":[3,\"y\"]}\r\n"),
    ]);
}

#[test]
fn arrays_are_changed() {
    check(&[
        (r#"JSON.SET k $ '{"a":[1,2,3],"n":{"a":[4]},"s":"x"}'"#, "+OK\r\n"),
        (r#"JSON.ARRAPPEND k $..a 7 '"q"'"#, "*2\r\n:5\r\n:3\r\n"),
        ("JSON.ARRAPPEND k .s 7", "-ERR Path '.s' does not exist or not an array\r\n"),
        ("JSON.ARRAPPEND k $.s 7", "*1\r\n$-1\r\n"),
        ("JSON.ARRINDEX k $..a 7", "*2\r\n:3\r\n:1\r\n"),
        ("JSON.ARRINDEX k .a 7 -1", ":-1\r\n"),
        (r#"JSON.ARRINDEX k .a '"q"' 0 -1"#, ":-1\r\n"),
        ("JSON.ARRINDEX k .s 7", "-WRONGTYPE wrong type of path value - expected array but found string\r\n"),
        ("JSON.ARRINDEX none .a 7", "-ERR Path '.a' does not exist\r\n"),
        ("JSON.ARRINSERT k .a -1 0", ":6\r\n"),
        ("JSON.ARRINSERT k .a 100 0", "-ERR index out of bounds\r\n"),
        ("JSON.ARRINSERT k .a x 0", "-Couldn't parse as integer\r\n"),
        ("JSON.ARRPOP k $..a 0", "*2\r\n$1\r\n1\r\n$1\r\n4\r\n"),
        ("JSON.ARRPOP k .a", "$3\r\n\"q\"\r\n"),
        ("JSON.ARRPOP k .a 100", "$1\r\n0\r\n"),
        ("JSON.ARRPOP k .s", "-ERR Path '$.s' does not exist or not an array\r\n"),
        ("JSON.ARRLEN k $..a", "*2\r\n:3\r\n:2\r\n"),
        ("JSON.ARRLEN k", "-ERR Path '.' does not exist or not an array\r\n"),
        ("JSON.ARRLEN none", "$-1\r\n"),
        ("JSON.ARRTRIM k .a 1 -1", ":2\r\n"),
        ("JSON.ARRTRIM k $.* 5 9", "*3\r\n:0\r\n$-1\r\n$-1\r\n"),
        ("JSON.GET k", "$34\r\n{\"a\":[],\"n\":{\"a\":[7,\"q\"]},\"s\":\"x\"}\r\n"),
    ]);
}

#[test]
fn values_are_set_and_merged() {
    check(&[
        ("JSON.SET k .a 1", "-ERR new objects must be created at the root\r\n"),
        (r#"JSON.SET k $ '{"a":1}' XX"#, "$-1\r\n"),
        (r#"JSON.SET k $ '{"a":1}' NX"#, "+OK\r\n"),
        ("JSON.SET k $ 5 NX", "$-1\r\n"),
        ("JSON.SET k $.a 2 NX", "$-1\r\n"),
        ("JSON.SET k $.b '[1]' XX", "$-1\r\n"),
        ("JSON.SET k $.b '[1]'", "+OK\r\n"),
        ("JSON.SET k $.c.d 1", "$-1\r\n"),
        ("JSON.SET k $.b[1] 1", "-ERR array index out of range\r\n"),
        ("JSON.SET k $.b.x 1", "$-1\r\n"),
        ("JSON.SET k $.*.x 1", "-Err wrong static path\r\n"),
        ("JSON.SET k $.b[0] 7", "+OK\r\n"),
        ("JSON.SET k $ {bad", "-key must be a string at line 1 column 2\r\n"),
        ("JSON.SET k $ 1 FOO", "-ERR syntax error\r\n"),
        (
            "JSON.SET k $[ 1",
            "-Error occurred on position 2, \"$[ <<<<----\", expected one of the following: '<string>[,<string>,...]', '<number>', ['start:end:steps'], '*'.\r\n",
        ),
        (r#"JSON.MERGE k $ '{"a":{"x":null,"y":1},"b":null}'"#, "+OK\r\n"),
        (r#"JSON.MERGE k $.a '{"y":null,"z":{"w":null,"v":2}}'"#, "+OK\r\n"),
        ("JSON.GET k", "$19\r\n{\"a\":{\"z\":{\"v\":2}}}\r\n"),
        ("JSON.MSET k $.a 1 j .x 1", "-ERR new objects must be created at the root\r\n"),
        ("JSON.MSET k $.a 1 j $ 2", "+OK\r\n"),
        ("JSON.MGET k j none $.a", "*3\r\n$3\r\n[1]\r\n$2\r\n[]\r\n$-1\r\n"),
        ("JSON.MGET k j none .a", "*3\r\n$1\r\n1\r\n$-1\r\n$-1\r\n"),
    ]);
}

#[test]
fn values_are_deleted_and_cleared() {
    check(&[
        (r#"JSON.SET k $ '{"a":{"a":2},"b":[1,{"a":1}],"n":5,"s":"x"}'"#, "+OK\r\n"),
        ("JSON.CLEAR k $.*", ":3\r\n"),
        ("JSON.CLEAR k $.*", ":0\r\n"),
        ("JSON.GET k", "$29\r\n{\"a\":{},\"b\":[],\"n\":0,\"s\":\"x\"}\r\n"),
        (r#"JSON.SET k $ '{"a":{"a":2},"b":[1,{"a":1}],"n":5,"s":"x"}'"#, "+OK\r\n"),
        ("JSON.DEL k $..a", ":2\r\n"),
        ("JSON.FORGET k .none", ":0\r\n"),
        ("JSON.GET k", "$26\r\n{\"b\":[1,{}],\"n\":5,\"s\":\"x\"}\r\n"),
        ("JSON.CLEAR none", "-ERR could not perform this operation on a key that doesn't exist\r\n"),
        ("JSON.DEL none", ":0\r\n"),
        ("JSON.DEL k", ":1\r\n"),
        ("EXISTS k", ":0\r\n"),
    ]);
}

#[test]
fn documents_are_described() {
    check(&[
        (r#"JSON.SET k $ '{"a":[1,2.5,null,true],"s":"x","o":{}}'"#, "+OK\r\n"),
        ("JSON.TYPE k", "$6\r\nobject\r\n"),
        ("JSON.TYPE k $.a[*]", "*4\r\n$7\r\ninteger\r\n$6\r\nnumber\r\n$4\r\nnull\r\n$7\r\nboolean\r\n"),
        ("JSON.TYPE k $.none", "*0\r\n"),
        ("JSON.TYPE none $.a", "$-1\r\n"),
        ("JSON.OBJKEYS k", "*3\r\n$1\r\na\r\n$1\r\ns\r\n$1\r\no\r\n"),
        ("JSON.OBJKEYS k $.*", "*3\r\n$-1\r\n$-1\r\n*0\r\n"),
        ("JSON.OBJKEYS k .s", "-ERR Path '$.s' does not exist or not an object\r\n"),
        ("JSON.OBJKEYS none $.a", "-ERR could not perform this operation on a key that doesn't exist\r\n"),
        ("JSON.OBJLEN k $.*", "*3\r\n$-1\r\n$-1\r\n:0\r\n"),
        ("JSON.OBJLEN k .s", "-WRONGTYPE wrong type of path value - expected object but found string\r\n"),
        ("JSON.OBJLEN none", "$-1\r\n"),
        (
            "JSON.RESP k",
            "*7\r\n+{\r\n$1\r\na\r\n*5\r\n+[\r\n:1\r\n$3\r\n2.5\r\n$-1\r\n+true\r\n$1\r\ns\r\n$1\r\nx\r\n$1\r\no\r\n*1\r\n+{\r\n",
        ),
        ("JSON.GET k .s .o", "$18\r\n{\".s\":\"x\",\".o\":{}}\r\n"),
        ("JSON.GET k .s $.o", "$23\r\n{\".s\":[\"x\"],\"$.o\":[{}]}\r\n"),
        (
            "JSON.GET k INDENT - NEWLINE n SPACE _ .o $.a",
            "$73\r\n{n-\".o\":_[n--{}n-],n-\"$.a\":_[n--[n---1,n---2.5,n---null,n---truen--]n-]n}\r\n",
        ),
        ("JSON.GET k .none", "-ERR Path '$.none' does not exist\r\n"),
        ("JSON.GET k $.none", "$2\r\n[]\r\n"),
        ("JSON.GET none", "$-1\r\n"),
        ("TYPE k", "+ReJSON-RL\r\n"),
        ("OBJECT ENCODING k", "$3\r\nraw\r\n"),
        ("SET str 1", "+OK\r\n"),
        ("JSON.GET str", "-Existing key has wrong Redis type\r\n"),
        ("GET k", "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
    ]);
}

/// RedisJSON turns the largest number into the smallest, and leaves out what follows a document.
#[test]
fn what_would_be_lost_is_refused() {
    check(&[
        ("JSON.SET k $ 9223372036854775807", "+OK\r\n"),
        ("JSON.NUMINCRBY k $ 1", "-ERR numeric overflow\r\n"),
        ("JSON.SET k $ '1 2'", "-trailing characters at line 1 column 3\r\n"),
        ("JSON.GET k", "$19\r\n9223372036854775807\r\n"),
    ]);
    let deep = "[".repeat(100) + &"]".repeat(100);
    let path = "[0]".repeat(99);
    let mut r = Runner::default();
    r.run(&format!("JSON.SET k $ {deep}"));
    assert_eq!(r.run(&format!("JSON.ARRAPPEND k ${path} {deep}")), "-ERR recursion limit exceeded\r\n");
    assert_eq!(r.run(&format!("JSON.ARRAPPEND k ${path} 1")), "*1\r\n:1\r\n");
}

#[test]
fn expiry_events_and_replicas() {
    let mut r = Runner::default();
    r.all(&["JSON.SET k $ 1", "EXPIRE k 100"]);
    assert_eq!(r.all(&["JSON.SET k $ '{\"a\":1}'", "TTL k"]), ":100\r\n");
    r.replayed();
    r.all(&["JSON.NUMINCRBY k $.a 1", "JSON.NUMINCRBY k $.none 1", "JSON.GET k"]);
    assert_eq!(r.replayed(), ["JSON.NUMINCRBY k $.a 1"]);
}

#[test]
fn format_gives_the_types_of_resp3() {
    let mut r = Runner::default();
    r.run(r#"JSON.SET k $ '{"format":[1.5,{"a":true}]}' FPHA FP32"#);
    assert_eq!(r.run("JSON.GET k FORMAT EXPAND $"), "-ERR FORMAT argument is not supported on RESP2\r\n");
    r.session.is_resp3 = true;
    for (line, reply) in [
        ("JSON.GET k format", r#"$16 [1.5,{"a":true}] "#),
        ("JSON.GET k FORMAT EXPAND $.format $.x", "*2 *1 *2 ,1.5 %1 $1 a #t *0 "),
        ("JSON.GET k FORMAT EXPAND1 $.format[*]", r#"*1 *2 ,1.5 $10 {"a":true} "#),
        ("JSON.GET k FORMAT STRINGS $", "-ERR wrong reply format "),
        ("JSON.ARRPOP k FORMAT EXPAND $.format", "*1 %1 $1 a #t "),
        ("JSON.SET k $ 1 FPHA FP8", "-ERR invalid FPHA type "),
    ] {
        assert_eq!(r.run(line).replace("\r\n", " "), reply, "{line}");
    }
}

#[test]
fn a_copy_stays_as_it_was_and_a_restored_document_is_as_small() {
    let mut r = Runner::default();
    r.all(&[r#"JSON.SET k $ '[{"first":1,"second":2}]'"#, "COPY k copy", "JSON.NUMINCRBY k $[0].first 1"]);
    assert_eq!(r.run(r#"JSON.ARRINDEX copy . '{"second":2,"first":1}'"#), ":0\r\n");
    assert_eq!(r.run("JSON.GET k [0].first"), "$1\r\n2\r\n");
    let payload = r.dump("k");
    r.run_args(&[b"RESTORE", b"again", b"0", &payload]);
    assert_eq!([r.run("JSON.DEBUG MEMORY k"), r.run("JSON.DEBUG MEMORY again")], [":12\r\n"; 2]);
}

#[test]
fn paths_that_come_twice_or_too_late() {
    let mut r = Runner::default();
    r.run(r#"JSON.SET k $ '{"a":[1],"b":1}'"#);
    assert_eq!(r.run("JSON.MSET k $.a[1] 2 k $.b 2"), "-ERR array index out of range\r\n");
    assert_eq!(r.run("JSON.MSET k $.a [] k $.a[0] 2 k $.b 3"), "+OK\r\n");
    assert_eq!(r.run("JSON.GET k a b a"), "$14\r\n{\"a\":[],\"b\":3}\r\n");
}

#[test]
fn a_large_document_that_others_share_leaves_its_key_to_be_changed() {
    let mut r = Runner::default();
    r.run(&format!(r#"JSON.SET k $ '{{"n":1,"text":"{}","list":[]}}'"#, "x".repeat(500_000)));
    for line in ["JSON.NUMINCRBY k n 1", "JSON.ARRAPPEND k list 7", "JSON.SET k new true"] {
        let before = r.all(&["EXPIRE k 100", "COPY k copy REPLACE", "JSON.GET k"]);
        r.replayed();
        assert!(!r.run_long(line, |_| {}).starts_with('-'), "{line}");
        assert_eq!(r.replayed(), [line]);
        assert!(r.run("JSON.GET copy") == before, "{line}");
    }
    assert_eq!(r.run("JSON.GET k n list new"), "$29\r\n{\"n\":2,\"list\":[7],\"new\":true}\r\n");
    assert_eq!(r.run("TTL k"), ":100\r\n");
}

#[test]
fn a_write_on_which_versions_disagree_is_replayed_as_its_result() {
    let document = r#"JSON.SET k $ '{"l":[[1,2],[3]],"m":{"a":1,"ab":2},"n":[0,1,2,3,4,5,6,7,8,9,10]}'"#;
    for (write, is_disputed) in [
        ("JSON.DEL k $.l[?(@[*]==1)]", true),
        ("JSON.SET k $.m[?(@==1)] 2", true),
        ("JSON.NUMINCRBY k $.l[1][0,0] 1", true),
        ("JSON.ARRAPPEND k $.l..* 1", true),
        ("JSON.MSET k $.l [1,2] k $.l[0,1] 3", true),
        ("JSON.MSET k $.m {} k $.m.a 3", true),
        ("JSON.DEL k $.m.*", true),
        ("JSON.DEL k $.n[1,10]", true),
        ("JSON.SET k $.n[?(!(@>1e0))] 7", true),
        ("JSON.SET k $.l[?(@>=$.l[1])] 7", true),
        ("JSON.DEL k $.n[2:]", false),
        ("JSON.NUMINCRBY k $.n[1,10] 1", false),
        ("JSON.MSET k $.m.a 2 k $.m.ab 3", false),
        ("JSON.DEL k $.l[?(@[0]==1)]", false),
        ("JSON.NUMINCRBY k $..a 1", false),
        ("JSON.CLEAR k $.l[0,1]", false),
    ] {
        let mut r = Runner::hot();
        r.run(document);
        r.replayed();
        assert!(!r.run(write).starts_with('-'), "{write}");
        let (replayed, result) = (r.replayed().concat(), r.run("JSON.GET k"));
        assert!(!replayed.is_empty(), "{write}");
        assert_eq!(replayed.contains(result.lines().nth(1).unwrap()), is_disputed, "{write}: {replayed}");
    }
}

#[test]
fn the_paths_of_one_write_share_a_small_budget_for_the_question_whether_versions_disagree() {
    let members: Vec<_> = (0..10_000).map(|number| format!(r#""{number}":0"#)).collect();
    // The search for this name counts as 0.1 s.
    let path = format!(r#"'$["{}","0"]'"#, "x".repeat(160_000));
    for (count, first_replayed) in [(2, "JSON.MSET"), (8, "JSON.SET")] {
        let (mut r, mut write) = (Runner::hot(), String::from("JSON.MSET"));
        for key in 0..count {
            r.run(&format!("JSON.SET {key} $ '{{{}}}'", members.join(",")));
            write += &format!(" {key} {path} 1");
        }
        r.replayed();
        assert_eq!(r.run(&write), "+OK\r\n");
        assert!(r.replayed().concat().contains(first_replayed), "{count} keys");
    }
}
