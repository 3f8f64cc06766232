//! A node from start to end: what it is made of and who runs where.

use crate::client::inbox::{WorkerInbox, WorkerMessage};
use crate::client::pubsub::PubSub;
use crate::client::registry::Clients;
use crate::cluster::state::ControlHandle;
use crate::commands;
use crate::config::{Config, NodeSettings};
use crate::env::Env;
use crate::env::job_threads::JobThreads;
use crate::env::pool::Pool;
use crate::env::task::spawn_local;
use crate::mirror::state::MirrorState;
use crate::persist::state::{HowToEnd, PersistHandle, PersistRequest};
use crate::persist::{self, Persist};
use crate::replica::state::ReplicationState;
use crate::restore::at_start::Start;
use crate::sentinel::state::SentinelState;
use crate::shared::tallies::Tally;
use crate::shared::{Counters, Shared, State};
use crate::tls::TlsSettings;
use crate::worker::Worker;
use crate::worker::host::HostFns;
use crate::writes::stamps::Stamped;
use crate::writes::{WithRegions, Writes};
use arc_swap::{ArcSwap, ArcSwapOption};
use engine::Engine;
use engine::commands::graph::Graphs;
use engine::stats::Stats;
use proto::{Offset, ReplId};
use replication::feed::Feed;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use storage::Keyspace;
use tokio::sync::watch;

/// Runs a node until it is told to end. `Err`: it could not start.
pub async fn run<E: Env>(env: E, config: Config) -> Result<(), String> {
    let (_sender, signals) = tokio::sync::mpsc::unbounded_channel();
    run_until(env, config, signals).await
}

/// [`run_until`] on the real machine. It is not generic, so the server is compiled with this library and not with `main.rs`, which each
/// commit compiles again.
#[doc(hidden)]
pub fn run_real(
    env: crate::Real,
    config: Config,
    signals: tokio::sync::mpsc::UnboundedReceiver<EndSignal>,
) -> std::pin::Pin<Box<dyn Future<Output = Result<(), String>>>> {
    Box::pin(run_until(env, config, signals))
}

/// Does what a start does with the configuration, and neither listens nor touches data. Returns the warnings of a start.
#[doc(hidden)]
pub fn check(env: crate::Real, mut config: Config) -> Result<Vec<String>, String> {
    config.set_memory_limit(crate::memory::process::limit_bytes(&env));
    if TlsSettings::is_wanted(&config) {
        env.load_tls(&TlsSettings::from(&config)).map_err(|why| format!("Failed to configure TLS: {why}"))?;
    }
    let settings = NodeSettings::from(&config);
    crate::cold::check(&config, &settings)?;
    check_feeds(&config, &settings)?;
    crate::listen::check_ports(&config, if settings.is_cluster { settings.cluster_port } else { 0 })?;
    if settings.is_cluster {
        settings.check_durability()?;
    }
    // Credentials may be there only where the server runs.
    let places = ["backup-to", "restore-from"].into_iter().filter(|name| !config.get(name).is_empty());
    let unusable = |name| {
        Some(format!("{name}: {}", env.open_store(&crate::config::backup::access(&config, name)).err()?))
    };
    let of_places = Vec::from_iter(places.filter_map(unusable));
    let shared = build(env, config, settings, 1).0;
    crate::acl::change::load_at_start(&shared)?;
    let warnings = crate::config::traps::warnings(&shared.config(), &shared.users.default_user());
    Ok(warnings.iter().map(ToString::to_string).chain(of_places).collect())
}

fn check_feeds(config: &Config, settings: &NodeSettings) -> Result<(), String> {
    crate::config::changes::check_databases(config, settings.engine.databases)
        .map_err(|why| format!("change-feeds: {why}"))
}

/// What `shoal-server --print metrics` prints.
#[doc(hidden)]
pub fn metrics_reference() -> String {
    let (env, config) = (crate::Real::new(Arc::new(storage::MemDisk::new())), Config::default());
    let settings = NodeSettings::from(&config);
    crate::http::metrics_reference::page(&build(env, config, settings, 1).0)
}

/// A request from outside to end.
#[derive(Clone, Copy, Debug)]
pub struct EndSignal {
    /// `shutdown-on-sigterm` or `shutdown-on-sigint`, which says how.
    pub directive: &'static str,
}

/// How many workers a node has with this value of `workers`. The standard library heeds the CPU quota of a container.
pub fn worker_count(configured: usize) -> usize {
    match configured {
        0 => std::thread::available_parallelism().map_or(1, |n| n.get()),
        n => n,
    }
}

/// As [`run`]; `signals` end it as well.
pub async fn run_until<E: Env>(
    env: E,
    mut config: Config,
    signals: tokio::sync::mpsc::UnboundedReceiver<EndSignal>,
) -> Result<(), String> {
    let limit = crate::memory::process::limit_bytes(&env);
    config.set_memory_limit(limit);
    let settings = NodeSettings::from(&config);
    if settings.engine.maxmemory > limit {
        tracing::warn!(
            "maxmemory is {} bytes, but this process may use only {limit}. Set a share, such as 'maxmemory 75%'",
            settings.engine.maxmemory
        );
    }
    check_feeds(&config, &settings)?;
    let workers = worker_count(settings.workers);
    let (shared, persist_inbox, control_inbox) = build(env, config, settings, workers);
    shared.publish_limits(&shared.config(), &shared.settings());
    crate::cold::open(&shared)?;
    let _supply = shared.env.has_side_threads().then(|| crate::memory::huge_pages::start(&shared));
    crate::acl::change::load_at_start(&shared)?;
    crate::cluster::decided::sharing::load_users(&shared)?;
    crate::sentinel::follow::load(&shared)?;
    let warnings = crate::config::traps::warnings(&shared.config(), &shared.users.default_user());
    warnings.iter().for_each(|text| tracing::warn!("{text}"));
    shared.config().without_effect().for_each(|text| tracing::info!("{text}"));
    shared.state.is_loading.store(true, Ordering::Release);
    shared.persist.progress.begin(shared.env.now().wall.0 / 1000, 0);
    crate::replica::show_primary_while_loading(&shared, primary_at_start(&shared).await);
    // As soon as may be: who saw the process start connects.
    let listening = crate::listen::Listening::start(&shared).await?;
    tracing::warn!("Server initialized");
    measure_ticks(&shared);
    let specs = shared.engine.table.specs();
    let functions: HostFns<E> = specs.iter().map(|s| commands::function::<E>(&s.full_name)).collect();
    for index in 0..workers {
        let (shared_, functions) = (shared.clone(), functions.clone());
        let main = move || -> std::pin::Pin<Box<dyn Future<Output = ()>>> {
            Box::pin(async move { Worker::new(shared_, functions, index).run().await })
        };
        shared
            .env
            .try_spawn_thread(&format!("worker-{index}"), Box::new(main))
            .map_err(|refused| refused.to_string())?;
    }
    spawn_local(cron(shared.clone()));
    spawn_local(listening.run());
    spawn_local(sample(shared.clone()));
    spawn_local(obey(shared.clone(), signals));
    let result = serve(&shared, persist_inbox, control_inbox).await;
    shared.inboxes.iter().for_each(|m| m.post(WorkerMessage::Stop));
    shared.http.stop();
    shared.cold.stop();
    shared.upstream.stop();
    shared.mirror.stop();
    shared.changes.stop();
    shared.regions.is_stopped.store(true, Ordering::Relaxed);
    result
}

/// Tells the workers when it is time for background work: expiry, limits, statistics. They have no clock of their own for
/// it: a thread that waits until some time costs the kernel more than one that waits for what comes.
async fn cron<E: Env>(shared: Arc<Shared<E>>) {
    const ROUND: Duration = Duration::from_millis(100);
    let mut pace = crate::worker::cron_pace::CronPace::default();
    loop {
        tokio::time::sleep(shared.env.until_next(ROUND)).await;
        if pace.is_due(&shared) {
            shared.inboxes.iter().for_each(|inbox| inbox.post_cron());
        }
        if !shared.settings().is_cluster {
            // In a cluster the control loop knows sooner.
            crate::sentinel::tell(&shared, |_, _| true);
        }
        crate::regions::look(&shared);
        if shared.sentinel.follow.is_any() {
            crate::sentinel::tell_of_followed(&shared);
        }
    }
}

/// Loads, and serves until the node ends. Clients may connect already, and are told that data are loaded.
async fn serve<E: Env>(
    shared: &Arc<Shared<E>>,
    mut persist_inbox: persist::state::PersistInbox<E::Socket>,
    control_inbox: crate::cluster::state::ControlInbox,
) -> Result<(), String> {
    let (loaded, is_loaded) = watch::channel(false);
    let mut doubt = crate::restore::cluster::Doubt::default();
    let start = if shared.settings().is_cluster {
        doubt = crate::restore::cluster::prepare(shared).await?;
        crate::cluster::take_up_directives(shared).await;
        spawn_local(control(shared.clone(), control_inbox, is_loaded));
        Start::Ordinary
    } else {
        crate::restore::at_start::run(shared, &mut persist_inbox).await?
    };
    let persist =
        if start == Start::Ended { None } else { Persist::start(shared.clone(), persist_inbox).await? };
    let Some(persist) = persist else {
        // It was told to end while it loaded.
        shared.env.exit(0);
        return Ok(());
    };
    if start == Start::Restored {
        crate::restore::at_start::finish(shared).await?;
    }
    if let Some(error) = shared.persist.lacking.get() {
        if primary_at_start(shared).await.is_none() {
            return Err(error.clone());
        }
        tracing::warn!("This replica starts without data, and gets them from its primary");
    }
    shared.apply_config();
    spawn_local(crate::memory::defrag::run(shared.clone()));
    spawn_local(crate::cold::checkup::run(shared.clone()));
    crate::replica::start(shared);
    spawn_local(crate::replica::run(shared.clone()));
    spawn_local(crate::sentinel::follow::run(shared.clone()));
    crate::regions::start::hold_writes(shared);
    if shared.settings().is_cluster {
        loaded.send_replace(true);
        while shared.view.load().is_none() {
            shared.adopted.notified().await;
        }
        crate::regions::start(shared);
        spawn_local(crate::cluster::migration::run(shared.clone()));
        spawn_local(crate::cluster::transactions::run(shared.clone()));
        spawn_local(crate::restore::cluster::run(shared.clone(), doubt));
    } else {
        crate::regions::file::take_up(shared).await;
        crate::regions::start(shared);
        shared.state.is_loading.store(false, Ordering::Release);
    }
    spawn_local(crate::backup::run(shared.clone()));
    spawn_local(crate::changes::run(shared.clone()));
    spawn_local(crate::mirror::run(shared.clone()));
    spawn_local(crate::regions::run(shared.clone()));
    shared.env.has_started();
    tracing::info!("Ready to accept connections");
    persist.run().await;
    Ok(())
}

async fn primary_at_start<E: Env>(shared: &Shared<E>) -> Option<crate::replica::Target> {
    match shared.settings().is_cluster {
        true => crate::cluster::last_primary(shared).await,
        false => crate::replica::configured_primary(shared),
    }
}

/// Redis obeys a signal in its cron, until which SHUTDOWN ABORT takes it back. Here it is obeyed at once, but
/// while the timers stand still (DEBUG PAUSE-CRON). False: it was taken back.
async fn has_gone_on<E: Env>(shared: &Shared<E>) -> bool {
    const LOOK: std::time::Duration = std::time::Duration::from_millis(5);
    let gone_on = async {
        while shared.state.is_cron_paused.load(Ordering::Relaxed) {
            tokio::time::sleep(LOOK).await;
        }
    };
    shared.persist.shutdown.wait(gone_on).await.is_some()
}

async fn obey<E: Env>(shared: Arc<Shared<E>>, mut signals: tokio::sync::mpsc::UnboundedReceiver<EndSignal>) {
    while let Some(signal) = signals.recv().await {
        if shared.state.is_cron_paused.load(Ordering::Relaxed) && !has_gone_on(&shared).await {
            continue;
        }
        let words = shared.config().get(signal.directive).to_string();
        let has = |word: &str| words.split_whitespace().any(|w| w.eq_ignore_ascii_case(word));
        let save = if has("save") {
            Some(true)
        } else if has("nosave") {
            Some(false)
        } else {
            None
        };
        let how = HowToEnd { save, is_now: has("now"), is_forced: has("force"), is_safe: has("safe") };
        shared.persist.request(PersistRequest::ShutDown { pending_reply: None, how });
    }
}

pub(crate) type Built<E> = (
    Arc<Shared<E>>,
    persist::state::PersistInbox<<E as Env>::Socket>,
    tokio::sync::mpsc::UnboundedReceiver<crate::cluster::state::ControlRequest>,
);

pub(crate) fn build<E: Env>(env: E, config: Config, mut settings: NodeSettings, workers: usize) -> Built<E> {
    settings.engine.thresholds.hash_seed = env.rand();
    let random_id = || {
        let mut id = [0u8; 20];
        id.chunks_mut(8).for_each(|c| c.copy_from_slice(&env.rand().to_le_bytes()[..c.len()]));
        id
    };
    let feed = Arc::new(Feed::new(Offset(0), settings.backlog_bytes).with_stages(workers));
    let keyspace =
        Arc::new(Keyspace::new(settings.engine.databases, [env.rand(), env.rand()]).at_scale(env.scale()));
    let staged = feed.clone();
    keyspace.on_staged(move |mark| staged.commit_marked(mark));
    let table = commands::renamed(&config.renames).expect("the loader has tried");
    let mirror = Arc::new(MirrorState::new(&table));
    let regions = Arc::<engine::regions::Regions>::default();
    let users = crate::acl::state::Users::new(&table);
    let sentinel = SentinelState::new(table.offering(&commands::sentinel::OFFERED));
    let (persist, persist_inbox) = PersistHandle::new();
    let (control, control_inbox) = ControlHandle::new(settings.is_cluster);
    let state = State::default();
    state.is_expiring.store(true, Ordering::Relaxed);
    let stats = (0..=crate::shared::Thread::Stream.index(workers))
        .map(|_| Arc::new(Stats::new(table.len()).into()))
        .collect();
    let clock = env.clone();
    let import_folder = crate::config::graph::import_folder(&config).map(|folder| env.disk_of(folder));
    let graphs = Graphs::new(move || clock.now().mono, env.lacks_rule("Q2"));
    let graphs = Arc::new(graphs.with_import_folder(import_folder));
    let graph_threads = JobThreads::new(crate::config::graph::threads(&config, workers));
    let clock = env.clone();
    let (script_clock, started) = (env.clone(), env.now());
    let backup = Arc::new(crate::backup::state::BackupState::new(feed.clone()));
    let changes = crate::changes::state::ChangesState::new(|rule| env.lacks_rule(rule));
    let shared = Shared {
        engine: Engine {
            keyspace,
            table,
            feed: Arc::new(Stamped {
                feed: WithRegions(Writes { stream: feed.clone(), listener: mirror.clone() }, regions.clone()),
                stream: feed.clone(),
                backup: backup.clone(),
                feeds: changes.feeds.clone(),
            }),
            mirror: mirror.clone(),
            scripts: engine::script::Scripts::with_clock(move || script_clock.now().mono.since(started.mono))
                .into(),
            search: Arc::new(::search::Catalogue::with_clock(move || clock.now().mono)),
            rdb_version: (settings.rdb_version as u16).into(),
        },
        feed,
        release: Arc::new(config.release.clone()),
        config: Mutex::new(config),
        settings: ArcSwap::from_pointee(settings),
        view: ArcSwapOption::empty(),
        topology: ArcSwapOption::empty(),
        adopted: tokio::sync::Notify::new(),
        state,
        clients: Clients::default(),
        cold: Default::default(),
        users,
        observe: Default::default(),
        debugging: Default::default(),
        tracking: Default::default(),
        pause: Default::default(),
        pubsub: PubSub::default(),
        sentinel,
        inboxes: (0..workers).map(|_| Arc::new(WorkerInbox::default())).collect(),
        load: (0..workers).map(|_| AtomicUsize::new(0)).collect(),
        active_workers: crate::worker::active_workers::ActiveWorkers::new(workers),
        stats,
        counters: Counters::default(),
        started,
        run_id: ReplId(random_id()).to_string(),
        control,
        persist,
        disposal: Default::default(),
        process: Default::default(),
        room: Default::default(),
        listening: Default::default(),
        http: Default::default(),
        upstream: Default::default(),
        tls: ArcSwapOption::empty(),
        replication: ReplicationState::new(ReplId(random_id())),
        mirror,
        regions: crate::regions::state::RegionState::new(regions),
        migrations: crate::cluster::migration::state::Migrations::default(),
        migrate_links: Default::default(),
        search_links: Default::default(),
        backup,
        changes,
        graphs,
        graph_threads,
        pool: Pool::new(2 * workers),
        messages: Default::default(),
        env,
    };
    (Arc::new(shared), persist_inbox, control_inbox)
}

/// Runs the cluster side; a node whose cluster side cannot go on must not go on either.
async fn control<E: Env>(
    shared: Arc<Shared<E>>,
    inbox: crate::cluster::state::ControlInbox,
    is_loaded: watch::Receiver<bool>,
) {
    if let Err(error) = crate::cluster::run_while_loading(shared.clone(), inbox, is_loaded).await {
        tracing::error!("{error}");
        shared.env.exit(1);
    }
}

/// How fast the counter runs that commands are measured with; [`sample`] measures it better later.
fn measure_ticks<E: Env>(shared: &Shared<E>) {
    let (ticks, at) = ((shared.env.ticks())(), shared.env.now().mono);
    shared.env.stall(std::time::Duration::from_millis(2));
    let ticks = (shared.env.ticks())().wrapping_sub(ticks);
    let micros = (shared.env.now().mono.since(at).as_micros() as u64).max(1);
    shared.counters.ticks_per_us.store((ticks / micros).max(1), Ordering::Relaxed);
    shared.renew_observe();
}

/// Rates that INFO shows.
async fn sample<E: Env>(shared: Arc<Shared<E>>) {
    const PERIOD: std::time::Duration = std::time::Duration::from_millis(1000);
    let (mut before, mut ticks_before, mut at) = ([0u64; 7], (shared.env.ticks())(), shared.env.now().mono);
    let mut is_measured = false;
    loop {
        tokio::time::sleep(shared.env.until_next(PERIOD)).await;
        let (now, ticks) = (shared.env.now().mono, (shared.env.ticks())());
        let micros = (now.since(at).as_micros() as u64).max(1);
        let counters = &shared.counters;
        let total = shared.total_counts();
        let counts = [
            shared.total_calls(),
            counters.net_in.load(Ordering::Relaxed) + total.net_in.get(),
            counters.net_out.load(Ordering::Relaxed) + total.net_out.get(),
            counters.net_in.load(Ordering::Relaxed),
            counters.net_out.load(Ordering::Relaxed),
            counters.tallies.get(Tally::Passes),
            counters.tallies.get(Tally::PassUs),
        ];
        let rates = [
            &counters.ops_per_s,
            &counters.bytes_in_per_s,
            &counters.bytes_out_per_s,
            &counters.repl_in_per_s,
            &counters.repl_out_per_s,
            &counters.passes_per_s,
            &counters.pass_us_per_s,
        ];
        for ((rate, count), before) in rates.into_iter().zip(counts).zip(before) {
            // After CONFIG RESETSTAT it is less than it was.
            rate.store(count.saturating_sub(before) * 1_000_000 / micros, Ordering::Relaxed);
        }
        // Times in INFO are all ticks so far, divided by this. Prometheus takes one that falls for a restart. So after the first
        // measurement it changes only with the processor, as when a virtual machine moves.
        let (known, found) = (
            counters.ticks_per_us.load(Ordering::Relaxed),
            (ticks.wrapping_sub(ticks_before) / micros).max(1),
        );
        if now.since(at) >= PERIOD / 2 && (!is_measured || found.abs_diff(known) > known / 10) {
            counters.ticks_per_us.store(found, Ordering::Relaxed);
            is_measured = true;
        }
        shared.renew_observe();
        shared.follow_memory_limit();
        crate::memory::usage::renew_peak(
            &shared,
            crate::memory::usage::used_bytes(&shared, &crate::memory::usage::Overhead::of(&shared)),
        );
        (before, ticks_before, at) = (counts, ticks, now);
    }
}
