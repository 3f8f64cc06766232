//! A city with a continuous backup. Its store fails, its clocks differ and jump, and after the run moments of it are restored and judged.

mod drills;
mod judge;
mod mishaps;
pub(crate) mod store;
mod witness;

pub use drills::run_drills;

use super::env::SimEnv;
use super::plan::{Durability, Plan};
use super::run::{Report, Stage, simulate};
use gossip::rng::Rng;
use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use store::SimStore;
use turmoil::Sim;
use workload::Workload;

const KEEP_S: u64 = 8;
/// The last is longer than a slot takes to move.
const SKEWS_MS_MAX: [u64; 3] = [0, 150, 1500];
/// After the run the store has so long to take the rest. Waits after failures reach 20 s.
const CATCHING_UP: Duration = Duration::from_secs(45);

/// What a run with a backup has judged.
#[derive(Clone, Copy, Default, Debug)]
pub struct BackupCoverage {
    pub windows: u64,
    /// Restored under load, and at checks of the workload of everything.
    pub moments: u64,
    pub quiet_moments: u64,
    pub transfer_rounds: u64,
    pub compared_bases: u64,
    pub deleted: u64,
}

pub(super) struct Archive {
    store: Arc<SimStore>,
    notes: witness::Notes,
    skew_ms_max: u64,
    has_mishaps: bool,
    coverage: RefCell<BackupCoverage>,
}

/// `has_store_faults`: the store fails, is away and gets full, and clocks jump.
pub fn run_with_backup(plan: &Plan, has_store_faults: bool) -> (Report, BackupCoverage) {
    let mut plan = Plan { busy_ms_max: 0, clients: plan.clients.min(1), ..plan.clone() };
    if has_store_faults && plan.everything.is_none() {
        // During a jump stamps follow the monotonic clock, and its drift would be a skew that the judge does not know.
        plan.drift_ppm.fill(0);
    }
    // Bases would keep the turn for snapshots from replicas.
    plan.everything
        .iter_mut()
        .for_each(|everything| everything.save_delay_us = everything.save_delay_us.min(1000));
    // The model of the workload of everything has one clock.
    let skew_ms_max = if plan.everything.is_none() { SKEWS_MS_MAX[plan.seed as usize % 3] } else { 0 };
    let store = Arc::new(SimStore::new(has_store_faults.then_some(plan.seed ^ 0x5704E)));
    let archive = Rc::new(Archive {
        store,
        notes: Default::default(),
        skew_ms_max,
        has_mishaps: has_store_faults,
        coverage: Default::default(),
    });
    let report = simulate(&plan, false, Some(&archive)).0;
    (report, archive.coverage.take())
}

impl Archive {
    pub fn directives() -> Vec<String> {
        let words = format!(
            "--backup-to file://simulated --backup-interval-ms 200 --backup-base-every 5 --backup-keep {KEEP_S}"
        );
        words.split(' ').map(String::from).collect()
    }

    pub fn equip(&self, envs: &[SimEnv], seed: u64) {
        let mut rng = Rng::new(seed ^ 0x5CE3);
        for env in envs {
            env.set_store(self.store.clone());
            env.shift_clock(rng.below(2 * self.skew_ms_max + 1) as i64 - self.skew_ms_max as i64);
        }
    }

    /// The workload of everything would flush and evict their keys.
    pub fn start_clients(
        self: &Rc<Self>,
        sim: &mut Sim<'_>,
        plan: &Plan,
        ips: &[IpAddr],
        envs: &[SimEnv],
        stage: &Rc<Stage>,
    ) {
        if plan.everything.is_some() {
            return;
        }
        if self.has_mishaps {
            let draw = mishaps::draw(self.store.clone(), envs.to_vec(), stage.clone(), plan.seed);
            sim.client("mishaps", async move {
                draw.await;
                Ok(())
            });
        }
        let (archive, stage, ips, seed, durability) =
            (self.clone(), stage.clone(), ips.to_vec(), plan.seed, plan.durability);
        sim.client("witness", async move {
            let notes = &archive.notes;
            tokio::join!(
                witness::write(ips.clone(), &stage, notes, seed, durability),
                witness::transfer(ips, &stage, notes, seed)
            );
            Ok(())
        });
    }

    /// The run is over, and its nodes still serve.
    pub fn judge(
        self: &Rc<Self>,
        sim: &mut Sim<'_>,
        plan: &Plan,
        workload: Option<&Workload>,
    ) -> Result<(), String> {
        self.store.heal();
        let (end_ms, deadline) = (sim.since_epoch().as_millis() as u64, sim.elapsed() + CATCHING_UP);
        while sim.elapsed() < deadline && !self.have_all_shards(end_ms, plan.shards) {
            for _ in 0..500 {
                sim.step().map_err(|error| error.to_string())?;
            }
        }
        let (archive, quiet) = (self.clone(), workload.map(Workload::quiet_moments).unwrap_or_default());
        let (is_in_sync, seed) = (plan.durability != Durability::Async, plan.seed);
        // Its clock stands before the run, so nothing expires after the moment that is restored.
        let mut after = turmoil::Builder::new()
            .epoch(std::time::UNIX_EPOCH)
            .simulation_duration(Duration::from_secs(36_000))
            .build();
        after.client("judge", async move {
            let (env, mut coverage) = (SimEnv::new(seed, 0, 0), BackupCoverage::default());
            env.set_store(archive.store.clone());
            let mut judge =
                judge::Judge { archive: &archive, quiet, is_in_sync, end_ms, rng: Rng::new(seed ^ 0x7D6E) };
            let verdict = judge.judge(&env, &mut coverage).await;
            archive.coverage.replace(coverage);
            Ok(verdict?)
        });
        after.run().map_err(|error| format!("backup: {error}"))
    }

    fn have_all_shards(&self, moment: u64, count: usize) -> bool {
        use backup::store::Store;
        let names = self.store.list("").expect("it is healed");
        let shards = backup::catalogue::Catalogue::of_all(
            names.iter().filter_map(|name| backup::name::Name::parse(name)),
        );
        shards.values().filter(|shard| shard.has(moment + 2 * self.skew_ms_max)).count() >= count
    }
}
