//! The city's own checks: a seed decides a run, and runs of some seeds keep every promise.

use std::process::Command;

fn city(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_city")).args(args).output().expect("the binary runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

#[test]
fn same_seed_same_trace_in_two_processes() {
    let traces = [("3", "--plain"), ("7", "--plain"), ("8", "--everything")].map(|(seed, kind)| {
        let trace = city(&["--seed", seed, kind, "--trace"]);
        assert_eq!(trace, city(&["--seed", seed, kind, "--trace"]), "seed {seed}");
        trace
    });
    assert_ne!(traces[0], traces[1]);
}

#[test]
fn connections_move_between_two_workers() {
    let told = city(&["--seed", "4717", "--plain"]);
    assert!(told.contains(" workers: 2,"), "another seed is needed: {told}");
    assert!(!told.contains(" 0 moves,"), "{told}");
}

#[test]
fn a_search_that_does_not_check_its_slots_is_noticed() {
    let seed = ["--seed", "1300", "--plain"];
    city(&seed);
    let output =
        Command::new(env!("CARGO_BIN_EXE_city")).args(seed).args(["--mutation", "Q1"]).output().unwrap();
    let told = String::from_utf8_lossy(&output.stdout);
    assert!(told.contains("FAILED: search at"), "another seed is needed: {told}");
}

/// Seeds that once failed, with what they found.
const REGRESSIONS: [(&str, &str); 5] = [
    ("13", "a connection whose slot was paused for a move kept its worker from ever resting"),
    ("14", "a command without an owner went to the next one before those still on their way to a dead node"),
    (
        "30",
        "a router that was without its lease for a moment let a client's newer writes overtake older ones",
    ),
    ("49", "the control loop went round without time passing while a deadline lay in the past"),
    ("62", "a hand-over waited in vain for a feed that other clients' WAIT made longer"),
];

#[test]
fn seeds_that_once_failed() {
    for (seed, found) in REGRESSIONS {
        let told = city(&["--seed", seed, "--plain"]);
        assert!(told.contains("0 failed"), "{found}: {told}");
    }
}
