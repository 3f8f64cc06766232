//! Queries, expressions and filters of searches: one reply, whatever the text.

use crate::taken;
use engine::testing::Runner;
use std::cell::RefCell;

const DATA: &[&str] = &[
    "FT.CREATE i SCHEMA text TEXT PHONETIC dm:en shape GEOSHAPE tag TAG number NUMERIC SORTABLE place GEO vector VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    "HSET a text hello,world tag red,green number 1 place 1,2 vector 0000 shape 'POLYGON((0 0,0 9,9 0))'",
    "HSET b text 'the cat runs' tag blue number -1.5",
    "HSET c text 'hello again, cat' number 7 place 3,4 vector 1111",
    "VADD v VALUES 2 1 0 a SETATTR '{\"year\":1980,\"genre\":\"drama\"}'",
    "VADD v VALUES 2 0 1 b",
];

thread_local! {
    static RUNNER: RefCell<Runner> = RefCell::new({
        let mut runner = Runner::default();
        DATA.iter().for_each(|line| drop(runner.run(line)));
        runner
    });
}

pub fn run(input: &[u8]) {
    let Some((form, first, second)) = taken::<(u8, &[u8], &[u8])>(input) else { return };
    let parameters: &[&[u8]] = &[b"PARAMS", b"2", b"p", second, b"DIALECT", b"2"];
    let (command, rest): (&[&[u8]], &[&[u8]]) = match form % 6 {
        0 if form >= 128 => (&[b"FT.HYBRID", b"i", b"SEARCH", first, b"VSIM", b"@vector", b"$p"], &parameters[..4]),
        1 if form >= 128 => (&[b"FT.SEARCH", b"i", b"@shape:[WITHIN $p]|@shape:[DISJOINT $p]"], parameters),
        0 => (&[b"FT.SEARCH", b"i", first], parameters),
        1 => (&[b"FT.SEARCH", b"i", first], &[b"DIALECT", b"1"]),
        2 => (&[b"FT.EXPLAIN", b"i", first], parameters),
        3 => (&[b"FT.AGGREGATE", b"i", b"*", b"LOAD", b"*", b"APPLY", first, b"AS", b"x"], &[b"FILTER", second]),
        4 => (&[b"FT.AGGREGATE", b"i", first, b"GROUPBY", b"1", b"@tag", b"REDUCE", b"AVG", b"1", b"@number"], &[]),
        _ => (&[b"VSIM", b"v", b"ELE", b"b", b"WITHATTRIBS", b"FILTER", first], &[]),
    };
    RUNNER.with_borrow_mut(|runner| {
        if form % 6 == 5 {
            runner.answer(&[b"VSETATTR", b"v", b"b", second]);
        }
        let (_, reply) = runner.answer(&[command, rest].concat());
        let (_, used) = proto::resp::decode(&reply).expect("a reply").expect("a whole reply");
        assert_eq!(used, reply.len());
    });
}
