//! The restarts' own checks: a seed decides a run, and runs of some seeds keep every promise.

use std::process::Command;

fn restart(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_restart")).args(args).output().expect("the binary runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn same_seed_same_trace_in_two_processes() {
    let trace = restart(&["--seed", "3", "--trace"]);
    assert_eq!(trace, restart(&["--seed", "3", "--trace"]));
    assert_ne!(trace, restart(&["--seed", "4", "--trace"]));
}

#[test]
fn acknowledged_writes_are_there_after_every_end() {
    // The step `restart` of .ci/run has the first 20 seeds.
    let told = restart(&["--seed", "1", "--seeds", "3"]);
    assert!(told.contains("3 seeds, 0 failed"), "{told}");
}

#[test]
fn a_lost_write_counts_where_it_must_not_be_lost() {
    use sim::restart::{End, Files, Life, Loss, Promises};
    let mut promises = Promises::default();
    for value in 1..=3 {
        promises.sent("k", value);
        promises.answered("k", value, value * 5000);
        if value == 1 {
            promises.saved(&promises.mark());
        }
    }
    let log = Files::Log("everysec");
    let life = |end| Life { jobs: Vec::new(), ends_after_ms: 0, end, disk_ms_max: 1 };
    assert_eq!(promises.may_lose(log, &life(End::Kill), 15_500), Loss::Nothing);
    assert_eq!(promises.may_lose(Files::Snapshots, &life(End::Kill), 15_500), Loss::Unsaved);
    assert_eq!(promises.may_lose(Files::Snapshots, &life(End::ShutDown("")), 15_500), Loss::Nothing);
    let power = promises.may_lose(log, &life(End::Power), 15_500);
    let judge = |shown, loss| promises.clone().judge("k", shown, loss, 16_000);
    assert!(judge(2, Loss::Nothing).is_err() && judge(3, Loss::Nothing).is_ok());
    assert!(judge(1, power).is_err() && judge(2, power).is_ok());
    assert!(judge(0, Loss::Unsaved).is_err() && judge(1, Loss::Unsaved).is_ok());
    assert!(judge(4, Loss::Nothing).is_err(), "nobody sent it");
}
