//! One run: form the cluster, write while faults come and go, then all is healed: the cluster must serve, and everything
//! that was promised must be there.

use super::admin::administer;
use super::backup::Archive;
use super::client::PORT;
use super::director::Director;
use super::env::SimEnv;
use super::everything::{Everything, Staff};
use super::flash::Flash;
use super::inquiry::{self, Explanation};
use super::oracle::Oracle;
use super::plan::{Durability, Fault, Plan};
use super::workload::write;
use super::{archive, bank, chains, feed, routed, searches, stranger};
use node::load_config::load_args;
use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};
use turmoil::Sim;
use workload::rounds::Story;

/// What a run did.
#[derive(Clone, Debug)]
pub struct Report {
    pub seed: u64,
    /// Changes whenever anything that a client saw, or when it saw it, changes.
    pub trace: u64,
    pub acknowledged: u64,
    pub unknown: u64,
    pub sim_ms: u64,
    pub faults: usize,
    /// Connections that went from one worker to another.
    pub moves: u64,
    pub coverage: Coverage,
    /// Broken promises, and what did not come back; empty: all is well.
    pub failures: Vec<String>,
}

/// How much of the cold tier and of search a run has used.
#[derive(Clone, Copy, Default, Debug)]
pub struct Coverage {
    /// At the end, over all nodes: keys, those whose values are on flash, reads from there, and bytes that were collected.
    pub keys: u64,
    pub cold_keys: u64,
    pub cold_hits: u64,
    pub cold_moved_bytes: u64,
    /// Searches whose results were judged.
    pub searches: u64,
    /// Of the workload of everything: slots that got a new owner, and values that the checks have compared.
    pub slot_moves: u64,
    pub compared: u64,
    /// Rounds of the bank that were judged.
    pub bank_rounds: u64,
    /// Those that were judged after a failure.
    pub bank_failures: u64,
    /// Rounds of the workload that were judged: those of [`Story::ALL`], and evictions.
    pub rounds: [u64; 5],
    pub evictions: u64,
    /// Writes of graphs that were promised.
    pub graph_steps: u64,
    /// Entries of a change feed that were judged.
    pub feed_entries: u64,
}

/// What clients and the director of faults share.
#[derive(Default)]
pub(super) struct Stage {
    pub oracle: RefCell<Oracle>,
    /// What was promised of documents.
    pub documents: RefCell<Oracle>,
    pub chains: RefCell<chains::Chains>,
    pub coverage: RefCell<Coverage>,
    pub has_flash: bool,
    pub has_series: bool,
    /// In the streams of the counters. `None`: there are no counters.
    pub allowed_gaps: Cell<Option<workload::consumer::AllowedGaps>>,
    /// Their streams have a small `maxlen`.
    pub are_counts_trimmed: Cell<bool>,
    pub is_formed: Cell<bool>,
    /// Odd while the cluster forms, and from a fault that nobody has planned until it has healed.
    pub strikes: Cell<u64>,
    /// The number of the fault that lasts, and when it began.
    pub fault: Cell<Option<(usize, Duration)>>,
    pub explanations: RefCell<Vec<Explanation>>,
    pub is_over: Cell<bool>,
    pub is_judged: Cell<bool>,
    pub trace: Cell<u64>,
    pub is_told: Cell<bool>,
    pub failures: RefCell<Vec<String>>,
    /// Requests of the director that an administrator carries out.
    pub orders: RefCell<Vec<Fault>>,
    pub migration_begins: tokio::sync::Notify,
    /// Who is primary of each shard's slots, as last seen: index of the host.
    pub primaries: RefCell<Vec<usize>>,
    /// A primary that is the only whole copy of its shard. It comes back whatever happens to it, so that what it has
    /// answered is a promise in every class.
    pub lone: Cell<Option<IpAddr>>,
    /// The last host is not yet part of a shard.
    pub has_spare: Cell<bool>,
    /// A primary that takes part in a slot move, and is to die.
    pub victim: Cell<Option<IpAddr>>,
    /// The host that is no node when it starts next.
    pub stranger: Cell<Option<usize>>,
}

impl Stage {
    pub fn note(&self, what: &str) {
        let at = turmoil::sim_elapsed().unwrap_or_default().as_micros() as u64;
        if self.is_told.get() {
            println!("{:>10.3} {what}", at as f64 / 1e6);
        }
        let mut hash = self.trace.get() ^ at.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        for byte in what.bytes() {
            hash = (hash ^ byte as u64).wrapping_mul(0x0000_0100_0000_01B3);
        }
        self.trace.set(hash.rotate_left(5));
    }
    /// A number as clients write it. With a cold tier it is long enough to leave memory.
    pub fn text_of(&self, number: u64) -> String {
        if self.has_flash { format!("{number:048}") } else { number.to_string() }
    }
    pub fn fail(&self, what: String) {
        self.note(&format!("FAILED: {what}"));
        self.failures.borrow_mut().push(what);
    }
}

pub(super) const NODE_TIMEOUT_MS: u64 = 1000;
pub(super) const ROUTER_PORT: u16 = 7379;

/// Runs a plan to its end.
pub fn run(plan: &Plan) -> Report {
    simulate(plan, false, None).0
}

/// As [`run`], with what the nodes have answered to CLUSTER EXPLAIN during the faults.
pub fn run_explained(plan: &Plan) -> (Report, Vec<Explanation>) {
    simulate(plan, true, None)
}

pub(super) fn simulate(
    plan: &Plan,
    is_explained: bool,
    backup: Option<&Rc<Archive>>,
) -> (Report, Vec<Explanation>) {
    let stage =
        Rc::new(Stage { has_flash: plan.flash.is_some(), has_series: plan.has_series, ..Stage::default() });
    stage.is_told.set(plan.is_told);
    stage.has_spare.set(plan.has_spare());
    let mut sim = turmoil::Builder::new()
        .rng_seed(plan.seed)
        .epoch(UNIX_EPOCH + Duration::from_secs(1_700_000_000))
        .simulation_duration(Duration::from_secs(900))
        .tick_duration(Duration::from_millis(1))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(plan.latency_ms_max))
        .tcp_capacity(65_536)
        .build();
    let scale = plan.everything.as_ref().map(|everything| everything.scale);
    // Only with a scale do long commands leave their workers.
    let scale = scale.or((plan.has_graphs && plan.flash.is_none()).then_some(storage::Scale::FULL));
    let env_of = |i: usize, drift_ppm| {
        SimEnv::new(plan.seed.wrapping_mul(31) + i as u64 * 977 + 7, drift_ppm, 0)
            .without(plan.mutation)
            .at_scale(scale)
    };
    let mut envs: Vec<SimEnv> = (0..plan.nodes()).map(|i| env_of(i, plan.drift_ppm[i])).collect();
    envs.iter().for_each(|env| env.set_busy_ms_max(plan.busy_ms_max));
    backup.iter().for_each(|backup| backup.equip(&envs, plan.seed));
    let directives = [directives(plan), backup.map(|_| Archive::directives()).unwrap_or_default()].concat();
    for (i, env) in envs.iter().enumerate() {
        env.flash_disk().set_cached_bytes(plan.flash.as_ref().map_or(0, |flash| flash.cached_bytes));
        host(&mut sim, i, env.clone(), directives.clone(), stage.clone());
    }
    let ips: Vec<IpAddr> = (0..plan.nodes()).map(|i| sim.lookup(name(i))).collect();
    let mirror = plan.everything.as_ref().is_some_and(|everything| everything.has_mirror).then(|| {
        let i = envs.len();
        envs.push(env_of(i, 0));
        host(&mut sim, i, envs[i].clone(), single_server(), stage.clone());
        sim.lookup(name(i))
    });
    let workload = plan.workload(&ips, stage.clone()).map(Rc::new);
    if let Some((everything, workload)) = plan.everything.as_ref().zip(workload.as_ref()) {
        everything.start_clients(&mut sim, workload);
    }
    if plan.feed.is_some() {
        feed::start_clients(&mut sim, plan, &ips, &stage, workload.clone());
    }
    backup.iter().for_each(|backup| backup.start_clients(&mut sim, plan, &ips, &envs, &stage));
    for c in 0..plan.clients {
        let (stage, ips, seed, durability) = (stage.clone(), ips.clone(), plan.seed, plan.durability);
        let (has_searches, has_graphs) = (plan.has_searches, plan.has_graphs);
        sim.client(format!("client-{c}"), async move {
            // In the place of plain clients, so that a run costs no more.
            match c {
                0 if stage.has_flash => archive::work(ips, &stage, seed, durability).await,
                0 if has_graphs => chains::work(ips, &stage, seed, durability).await,
                1 if has_searches => searches::work(ips, &stage, seed, durability).await,
                _ => write(c, ips, stage, seed, durability).await,
            }
            Ok(())
        });
    }
    for c in 0..plan.routed {
        let (stage, ips, seed, durability) = (stage.clone(), ips.clone(), plan.seed, plan.durability);
        sim.client(format!("routed-{c}"), async move {
            routed::write(c, ips, stage, seed, durability).await;
            Ok(())
        });
    }
    if plan.routed > 0 && plan.flash.is_none() {
        let (stage, ips, seed, durability) = (stage.clone(), ips.clone(), plan.seed, plan.durability);
        sim.client("bank", async move {
            bank::work(ips, &stage, seed, durability).await;
            Ok(())
        });
    }
    {
        let (stage, ips, shards, workload) = (stage.clone(), ips.clone(), plan.shards, workload.clone());
        sim.client("admin", async move {
            administer(ips, shards, stage, workload.as_deref().map(|workload| Staff::new(workload, mirror)))
                .await;
            Ok(())
        });
    }
    for (node, ip) in ips.iter().copied().enumerate().filter(|_| is_explained) {
        let stage = stage.clone();
        sim.client(format!("inquirer-{node}"), async move {
            inquiry::ask_while_faults_last(node, ip, &stage).await;
            Ok(())
        });
    }
    Director {
        sim: &mut sim,
        plan,
        envs: &envs,
        stage: stage.clone(),
        workload: workload.as_deref(),
        may_exit: None,
    }
    .direct();
    if let Some(Err(failure)) = backup.map(|backup| backup.judge(&mut sim, plan, workload.as_deref())) {
        stage.failures.borrow_mut().push(failure);
    }
    let (oracle, counts) =
        (stage.oracle.borrow(), workload.as_ref().map(|workload| workload.counts()).unwrap_or_default());
    let told = |story| workload.as_ref().map_or(0, |workload| workload.told(story));
    let found = workload.iter().flat_map(|workload| workload.failures());
    let report = Report {
        seed: plan.seed,
        trace: stage.trace.get(),
        acknowledged: oracle.acknowledged + counts.acknowledged,
        unknown: oracle.unknown + counts.unknown,
        sim_ms: sim.elapsed().as_millis() as u64,
        faults: plan.faults.len(),
        moves: envs.iter().map(SimEnv::moves).sum(),
        coverage: Coverage {
            compared: counts.compared,
            rounds: Story::ALL.map(told),
            feed_entries: workload
                .as_ref()
                .map_or(stage.coverage.borrow().feed_entries, |workload| workload.compared_entries()),
            evictions: told(Story::Eviction),
            ..*stage.coverage.borrow()
        },
        failures: found.chain(stage.failures.borrow().clone()).collect(),
    };
    (report, stage.explanations.take())
}

pub(super) fn name(i: usize) -> String {
    format!("node-{i}")
}

/// The command line of a server that keeps nothing on disk.
pub(super) fn single_server() -> Vec<String> {
    let port = PORT.to_string();
    ["--port", &port, "--bind", "0.0.0.0", "--save", "", "--protected-mode", "no"].map(String::from).into()
}

/// The command line of a node of the cluster.
fn directives(plan: &Plan) -> Vec<String> {
    let (timeout, workers) = (NODE_TIMEOUT_MS.to_string(), plan.workers.to_string());
    let (router_port, durability) = (ROUTER_PORT.to_string(), plan.durability);
    let cluster = [
        ["--router-port", &router_port],
        ["--appendonly", "yes"],
        // In memory the set alone keeps the promises.
        ["--appendfsync", if durability == Durability::InSync { "everysec" } else { "always" }],
        ["--durability", durability.name()],
        ["--cluster-enabled", "yes"],
        ["--cluster-node-timeout", &timeout],
        // What a cut swallows, turmoil's streams never send again, as TCP would.
        ["--repl-timeout", "10"],
        ["--workers", &workers],
    ];
    let mut words = single_server();
    words.extend(cluster.iter().flatten().map(|word| word.to_string()));
    words.extend(plan.feed_directives());
    words.extend(plan.flash.iter().flat_map(Flash::directives));
    words.extend(plan.everything.iter().flat_map(Everything::directives));
    words
}

pub(super) fn host(sim: &mut Sim<'_>, i: usize, env: SimEnv, args: Vec<String>, stage: Rc<Stage>) {
    sim.host(name(i), move || {
        let (env, args, is_stranger) = (env.clone(), args.clone(), stage.stranger.get() == Some(i));
        async move {
            if is_stranger {
                return Ok(stranger::serve().await?);
            }
            env.begin();
            let config =
                load_args(&args, &|_| Err(std::io::ErrorKind::NotFound.into()), &mut || Ok(String::new()));
            let config = config.map_err(|e| e.to_string())?;
            if let Err(error) = node::run(env.clone(), config).await {
                // A node that cannot start has ended, as its process would.
                node::Env::exit(&env, 1);
                eprintln!("node-{i}: {error}");
            }
            // The director takes the host down; until then it only is there.
            std::future::pending::<()>().await;
            Ok(())
        }
    });
}
