//! `cargo run -p sim --profile sim --bin city-backup -- [--seeds N] [--seed S] [--everything | --plain] [--mutation B4] [--tell]`
//!
//! As `city`, with a continuous backup to a store that fails. Moments of each run are restored and judged. Each seed then
//! takes a single server through restarts, drills and copies.

use sim::city::{Plan, run_drills, run_with_backup};
use sim::seeds::Seeds;

fn main() {
    let (seeds, mut failed) = (Seeds::from_args("city-backup"), 0);
    for seed in seeds.all() {
        let drawn = match seeds.has_everything {
            None => Plan::from_seed(seed),
            Some(true) => Plan::everything(seed),
            Some(false) => Plan::plain(seed),
        };
        let plan = Plan { is_told: seeds.is_told, mutation: seeds.mutation, ..drawn };
        let (mut report, coverage) = run_with_backup(&plan, true);
        report.failures.extend(run_drills(seed, seeds.mutation).err());
        println!(
            "seed {seed}: {} faults, {:.1} simulated s, {coverage:?}",
            report.faults,
            report.sim_ms as f64 / 1000.0
        );
        if !report.failures.is_empty() {
            failed += 1;
            println!("  {plan:?}");
            report.failures.iter().for_each(|failure| println!("  FAILED: {failure}"));
            let kind = if plan.everything.is_some() { "everything" } else { "plain" };
            println!("  repeat: cargo run -p sim --profile sim --bin city-backup -- --seed {seed} --{kind}");
        }
    }
    println!("{} seeds, {failed} failed", seeds.count);
    std::process::exit(i32::from(failed > 0));
}
