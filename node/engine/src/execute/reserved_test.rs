//! What other clients can do while a long command has its keys reserved.

use crate::testing::Runner;
use crate::{Outcome, Session};

fn attempt(runner: &mut Runner, line: &str) -> Outcome {
    runner.first_attempt(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

fn waits(runner: &mut Runner, line: &str) -> bool {
    matches!(attempt(runner, line), Outcome::Busy(_))
}

#[test]
fn only_who_wants_a_key_of_a_long_command_waits_for_it() {
    let mut r = Runner::hot();
    let pairs: String = (0..5000).map(|i| format!(" k{i} v")).collect();
    let reply = r.run_long(&format!("MSET{pairs}"), |other| {
        let waiting = (0..5000).filter(|i| waits(other, &format!("SET {{k{i}}}beside 1"))).count();
        assert_eq!(waiting, 0);
        assert_eq!(other.run("EXISTS {k1}beside {k2}beside"), ":2\r\n");
        assert_eq!(other.all(&["MULTI", "INCR {k1}beside", "EXEC"]), "*1\r\n:2\r\n");
        for line in ["GET k0", "DEL k4999", "MGET {k1}beside k2", "SORT {k1}list BY k*"] {
            assert!(waits(other, line), "{line}");
        }
    });
    assert_eq!((reply.as_str(), r.run("DBSIZE").as_str()), ("+OK\r\n", ":10000\r\n"));
}

#[test]
fn a_long_transaction_reserves_what_it_watches() {
    let mut r = Runner::hot();
    r.all(&["WATCH w", "MULTI", "MSET a 1 b 2", "INCR c"]);
    let reply = r.run_long("EXEC", |other| {
        assert!(["a", "b", "c", "w"].iter().all(|key| waits(other, &format!("SET {key} 9"))));
        assert!(!waits(other, "SET {w}beside 9"));
    });
    assert_eq!(reply, "*2\r\n+OK\r\n:1\r\n");
}

#[test]
fn a_client_that_waited_is_not_served_into_a_reserved_key() {
    let mut r = Runner::hot();
    r.run("RPUSH {t}to x");
    assert_eq!(r.run_as(&mut Session::new(7), "BLMOVE {t}from {t}to LEFT LEFT 0"), "blocked");
    assert_eq!(r.run_long("LLEN {t}to", |other| assert!(!waits(other, "RPUSH {t}from y"))), ":1\r\n");
    assert_eq!(*r.letters.0.lock().unwrap(), [(7, "retry".to_string())]);
}

#[test]
fn a_long_command_serves_clients_that_waited() {
    let mut r = Runner::hot();
    assert_eq!(r.run_as(&mut Session::new(7), "BLMOVE from to LEFT LEFT 0"), "blocked");
    r.run_long("RPUSH from x", |_| {});
    assert_eq!(*r.letters.0.lock().unwrap(), [(7, "$1\r\nx\r\n".to_string())]);
    assert_eq!(r.run("EXISTS from to"), ":1\r\n");
}

#[test]
fn a_transaction_leaves_its_worker_for_a_long_command_unless_it_has_written() {
    let mut r = Runner::hot();
    r.run(&format!("RPUSH list{}", " x".repeat(5000)));
    r.may_move = true;
    r.all(&["MULTI", "INCR n", "LPOS list y"]);
    assert!(matches!(attempt(&mut r, "EXEC"), Outcome::Done));
    r.all(&["MULTI", "GET n", "LPOS list y", "INCR n"]);
    assert!(matches!(attempt(&mut r, "EXEC"), Outcome::Elsewhere));
    r.may_move = false;
    assert_eq!(r.run_long("EXEC", |_| {}), "*3\r\n$1\r\n1\r\n$-1\r\n:2\r\n");
}
