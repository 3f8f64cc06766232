//! Options, ranges and filters of time series: one reply, whatever the words, and series that can be saved and loaded.
//!
//! An input is lines of words, each a command without its `TS.`.

use engine::testing::Runner;
use std::cell::RefCell;

const DATA: &[&str] = &[
    "FLUSHALL",
    "TS.CREATE a DUPLICATE_POLICY SUM LABELS x 1 y 2",
    "TS.CREATE b LABELS x 1",
    "TS.CREATERULE a b AGGREGATION twa 10 3",
    "TS.MADD a 0 1 a 5 nan a 17 1e308 a 18 1e308 a 60 -0.5",
];

thread_local! {
    static RUNNER: RefCell<Runner> = RefCell::default();
}

pub fn run(input: &[u8]) {
    RUNNER.with_borrow_mut(|runner| {
        runner.all(DATA);
        for line in input.split(|byte| *byte == b'\n').take(8) {
            let line = [b"TS.", line].concat();
            // In a transaction TS.READ does not wait.
            runner.run("MULTI");
            runner.answer(&Vec::from_iter(line.split(|byte| *byte == b' ')));
            let (_, reply) = runner.answer(&[b"EXEC"]);
            assert_eq!(proto::resp::decode(&reply).expect("a reply").expect("a whole reply").1, reply.len());
        }
        for key in ["a", "b"] {
            let payload = runner.dump(key);
            assert_eq!(runner.run_args(&[b"RESTORE", key.as_bytes(), b"0", &payload, b"REPLACE"]), "+OK\r\n");
            assert!(runner.dump(key) == payload);
        }
    });
}
