//! `cargo run -p sim --profile sim --bin city -- [--seeds N] [--seed S] [--everything | --plain] [--regions | --feed] [--mutation F2] [--trace] [--tell]`
//!
//! Runs seeds S, S+1, ... and prints what each did; for a failure the line that repeats it. `--trace` prints the trace
//! alone, for comparing two processes; `--mutation` takes a rule of the router or of search out; `--tell` prints what happens as it happens, the nodes' logs included.
//! Half of the seeds run the workload of everything: with `--everything` all do, with `--plain` none. With `--regions` each seed runs
//! several regions, and with `--feed` a change feed.

use sim::city::{Plan, regions, run};
use sim::seeds::Seeds;
use std::time::Instant;

fn main() {
    let seeds = Seeds::from_args("city");
    if seeds.has_regions {
        std::process::exit(i32::from(seeds.all().filter(|seed| !run_regions(&seeds, *seed)).count() > 0));
    }
    let (started, mut failed, mut sim_ms) = (Instant::now(), 0, 0);
    for seed in seeds.all() {
        let drawn = match seeds.has_everything {
            None => Plan::from_seed(seed),
            Some(true) => Plan::everything(seed),
            Some(false) => Plan::plain(seed),
        };
        let drawn = if seeds.has_feed { drawn.with_feed() } else { drawn };
        let plan = Plan { is_told: seeds.is_told, mutation: seeds.mutation, ..drawn };
        if !seeds.is_trace {
            println!("{plan:?}");
        }
        let report = run(&plan);
        sim_ms += report.sim_ms;
        if seeds.is_trace {
            println!("{:016x}", report.trace);
            continue;
        }
        println!(
            "seed {seed}: {} acknowledged, {} unknown, {} faults, {} moves, {:.1} simulated s",
            report.acknowledged,
            report.unknown,
            report.faults,
            report.moves,
            report.sim_ms as f64 / 1000.0
        );
        if plan.flash.is_some()
            || plan.has_searches
            || seeds.has_feed
            || plan.everything.is_some()
            || report.coverage.bank_rounds > 0
        {
            println!("  {:?}", report.coverage);
        }
        if !report.failures.is_empty() {
            failed += 1;
            report.failures.iter().for_each(|f| println!("  FAILED: {f}"));
            let kind = if plan.everything.is_some() { "everything" } else { "plain" };
            let feed = if seeds.has_feed { " --feed" } else { "" };
            println!("  repeat: cargo run -p sim --profile sim --bin city -- --seed {seed} --{kind}{feed}");
        }
    }
    if !seeds.is_trace {
        let minutes = started.elapsed().as_secs_f64() / 60.0;
        println!(
            "{} seeds, {failed} failed, {:.1} seeds/min, {:.0} simulated s per real s",
            seeds.count,
            seeds.count as f64 / minutes,
            sim_ms as f64 / 60_000.0 / minutes
        );
    }
    std::process::exit(i32::from(failed > 0));
}

/// Returns whether all was well.
fn run_regions(seeds: &Seeds, seed: u64) -> bool {
    let drawn = regions::Plan::from_seed(seed, seeds.has_everything);
    let plan = regions::Plan { is_told: seeds.is_told, mutation: seeds.mutation, ..drawn };
    let report = regions::run(&plan);
    match seeds.is_trace {
        true => println!("{:016x}", report.trace),
        false => println!("{plan:?}\nseed {seed}: {report:?}"),
    }
    if !report.failures.is_empty() {
        let kind = if plan.everything.is_some() { "everything" } else { "plain" };
        println!(
            "  FAILED. Repeat: cargo run -p sim --profile sim --bin city -- --regions --seed {seed} --{kind}"
        );
    }
    report.failures.is_empty()
}
