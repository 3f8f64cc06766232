//! `cargo run -p sim --profile sim --bin restart -- [--seeds N] [--seed S] [--everything | --plain] [--trace] [--tell]`
//!
//! Runs seeds S, S+1, ... and prints the failures, each with the line that repeats it. `--trace` prints the trace alone, for
//! comparing two processes; `--tell` prints what happens as it happens, the node's log included. A quarter of the seeds run the workload of
//! everything as well: with `--everything` all do, with `--plain` none.

use sim::restart::{Plan, run};
use sim::seeds::Seeds;
use std::time::Instant;

fn main() {
    let seeds = Seeds::from_args("restart");
    let (started, mut failed, mut answered) = (Instant::now(), 0, 0);
    for seed in seeds.all() {
        let drawn = match seeds.has_everything {
            None => Plan::from_seed(seed),
            Some(true) => Plan::everything(seed),
            Some(false) => Plan::plain(seed),
        };
        let plan = Plan { is_told: seeds.is_told, ..drawn };
        let report = run(&plan);
        answered += report.answered;
        if seeds.is_trace {
            println!("{:016x}", report.trace);
            continue;
        }
        if !report.failures.is_empty() {
            failed += 1;
            println!("{plan:?}");
            report.failures.iter().for_each(|f| println!("  FAILED: {f}"));
            let kind = if plan.everything.is_some() { "everything" } else { "plain" };
            println!("  repeat: cargo run -p sim --profile sim --bin restart -- --seed {seed} --{kind}");
        }
    }
    if !seeds.is_trace {
        let minutes = started.elapsed().as_secs_f64() / 60.0;
        println!(
            "{} seeds, {failed} failed, {answered} writes answered, {:.0} seeds/min",
            seeds.count,
            seeds.count as f64 / minutes
        );
    }
    std::process::exit(i32::from(failed > 0));
}
