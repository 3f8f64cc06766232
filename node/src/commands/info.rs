//! INFO: sections of `key:value` lines, in the form that exporters parse.

pub use crate::config::REDIS_VERSION;
pub use crate::memory::process::resident_bytes;

use crate::changes::report::Report;
use crate::client::registry::{Client, Door};
use crate::env::Env;
use crate::memory::process::Process;
use crate::memory::usage::{self, Human, Overhead};
use crate::observe::one_line;
use crate::shared::Shared;
use crate::shared::tallies::Tally;
use engine::Spec;
use engine::acl::Reason;
use engine::spec::flag;
use engine::stats::{CommandStats, Stats};
use proto::Now;
use proto::view::Role;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};

/// Everything that a section is made from.
struct Info<'a, E: Env> {
    shared: &'a Shared<E>,
    /// Who asks, if it is a client.
    client: Option<&'a Client>,
    /// The sums of all threads' counters, once a section has needed them.
    stats: Option<Stats>,
    now: Now,
    out: String,
}

type Section<E> = fn(&mut Info<'_, E>);

fn sections<E: Env>() -> [(&'static str, bool, Section<E>); 22] {
    // Name, shown by default, function.
    [
        ("server", true, server),
        ("clients", true, clients),
        ("memory", true, memory_section),
        ("cold", true, cold),
        ("persistence", true, persistence),
        ("threads", false, threads),
        ("stats", true, stats),
        ("replication", true, replication),
        ("backup", true, backup),
        ("changes", true, changes),
        ("mirror", true, mirror),
        ("regions", true, regions),
        ("graph", true, graph),
        ("search", false, search),
        ("cpu", true, cpu),
        ("commandstats", false, command_stats),
        ("latencystats", false, latency_stats),
        ("errorstats", true, error_stats),
        ("cluster", true, cluster),
        ("keyspace", true, keyspace),
        ("keysizes", false, key_sizes),
        ("sentinel", true, sentinel),
    ]
}

/// Whether clients of a port find this section.
fn is_at(door: Door, section: &str) -> bool {
    match door {
        Door::Sentinel => ["server", "clients", "stats", "cpu", "sentinel"].contains(&section),
        _ => section != "sentinel",
    }
}

/// The text of the asked sections; none: the default ones.
pub fn text<E: Env>(shared: &Shared<E>, asked: &[String], now: Now) -> String {
    text_at(shared, None, asked, now)
}

/// As [`text`], as this client finds it at its port.
pub fn text_for<E: Env>(shared: &Shared<E>, client: &Client, asked: &[String], now: Now) -> String {
    text_at(shared, Some(client), asked, now)
}

fn text_at<E: Env>(shared: &Shared<E>, client: Option<&Client>, asked: &[String], now: Now) -> String {
    let mut info = Info { shared, client, stats: None, now, out: String::with_capacity(8 * 1024) };
    let door = info.door();
    let is_default = asked.is_empty() || asked.iter().any(|a| a == "default");
    let is_all = asked.iter().any(|a| a == "all" || a == "everything");
    for (name, is_shown, section) in sections::<E>().into_iter().filter(|(name, ..)| is_at(door, name)) {
        // In Redis the sections of modules are part of INFO MODULES.
        let is_asked = asked.iter().any(|a| a == name || name == "search" && a == "modules");
        if is_all || is_default && is_shown || is_asked {
            if !info.out.is_empty() {
                info.out.push_str("\r\n");
            }
            let (first, rest) = name.split_at(if name == "cpu" { name.len() } else { 1 });
            info.out.extend(["# ", &first.to_ascii_uppercase(), rest, "\r\n"]);
            section(&mut info);
        }
    }
    if door != Door::Sentinel && (is_all || is_default || asked.iter().any(|a| a == "modules")) {
        let gap = if info.out.is_empty() { "" } else { "\r\n" };
        let _ = write!(info.out, "{gap}# Modules\r\n{}", super::module::info());
    }
    info.out
}

/// What stands behind the name of a field. Most are integers, for which `Display` takes three times as long.
trait Value {
    fn write(&self, out: &mut String);
}

macro_rules! integers {
    ($($integer:ty),*) => {$(
        impl Value for $integer {
            fn write(&self, out: &mut String) {
                out.push_str(itoa::Buffer::new().format(*self));
            }
        }
    )*};
}
integers!(u8, u16, u32, u64, usize, i32, i64);

impl Value for &str {
    fn write(&self, out: &mut String) {
        out.push_str(&one_line::value(self));
    }
}

impl Value for String {
    fn write(&self, out: &mut String) {
        self.as_str().write(out);
    }
}

impl Value for Human {
    fn write(&self, out: &mut String) {
        let _ = write!(out, "{self}");
    }
}

impl<E: Env> Info<'_, E> {
    fn line(&mut self, name: &'static str, value: impl Value) {
        self.out.push_str(name);
        self.end_line(&value);
    }
    /// As [`Info::line`], with a name that a user may have chosen.
    fn named_line(&mut self, name: &str, value: impl Value) {
        self.out.push_str(&one_line::field(name));
        self.end_line(&value);
    }
    fn end_line(&mut self, value: &dyn Value) {
        self.out.push(':');
        value.write(&mut self.out);
        self.out.push_str("\r\n");
    }
    /// Fields of things that Redis has and Shoal has not. Dashboards and alert rules read them.
    fn zeros(&mut self, names: &[&'static str]) {
        names.iter().for_each(|name| self.line(name, 0));
    }
    fn take_stats(&mut self) -> Stats {
        self.stats.take().unwrap_or_else(|| self.shared.total_stats())
    }
    fn door(&self) -> Door {
        self.client.map_or(Door::Node, |client| client.door)
    }
    /// Who asks is to see a cluster.
    fn is_cluster(&self) -> bool {
        self.shared.settings().is_cluster && !self.door().is_routed()
    }
    fn uptime_s(&self) -> u64 {
        self.now.mono.since(self.shared.started.mono).as_secs()
    }
}

fn server<E: Env>(i: &mut Info<'_, E>) {
    let settings = i.shared.settings();
    let uptime_s = i.uptime_s();
    i.line("redis_version", REDIS_VERSION);
    let release = &i.shared.release;
    i.line("shoal_version", release.version());
    i.line("shoal_commit", release.commit());
    i.line("shoal_feature_level", proto::FeatureLevel::number(Some(release.level())));
    i.line("redis_git_sha1", release.redis_git_sha1());
    i.line("redis_git_dirty", 0);
    i.line("redis_build_id", "0");
    let (mode, port) = match i.door() {
        Door::Sentinel => ("sentinel", settings.sentinel_port),
        door => {
            let node = if settings.port != 0 { settings.port } else { settings.tls_port };
            let port = if door == Door::Router { settings.router_port } else { node };
            (if i.is_cluster() { "cluster" } else { "standalone" }, port)
        }
    };
    i.line("redis_mode", mode);
    i.line("server_mode", mode);
    i.line("os", std::env::consts::OS);
    i.line("arch_bits", usize::BITS);
    i.line("monotonic_clock", crate::os::LEASE_CLOCK_NAME);
    i.line("multiplexing_api", crate::os::MULTIPLEXING_API);
    i.line("atomicvar_api", "c11-builtin");
    i.line("gcc_version", "0.0.0");
    i.line("process_id", std::process::id());
    i.line("process_supervised", "no");
    i.line("run_id", i.shared.run_id.as_str());
    if let Some(view) = i.shared.view.load().as_ref() {
        i.line("shoal_node_id", view.myself.to_string());
    }
    i.line("tcp_port", port);
    i.line("availability_zone", settings.availability_zone.as_str());
    i.line("server_time_usec", i.now.wall.0 * 1000);
    if let Some(ms) = i.shared.persist.shutdown.remaining_ms(i.now.mono) {
        i.line("shutdown_in_milliseconds", ms);
    }
    i.line("uptime_in_seconds", uptime_s);
    i.line("uptime_in_days", uptime_s / 86400);
    i.line("hz", settings.hz);
    i.line("configured_hz", settings.hz);
    i.line("lru_clock", (i.now.wall.0 / 1000) & 0xFF_FFFF);
    i.line("executable", "shoal-server");
    let path = i.shared.config().path.clone().unwrap_or_default();
    i.line("config_file", path);
    i.line("io_threads_active", 0);
    i.line("workers", i.shared.inboxes.len());
    i.line("workers_active", i.shared.active_workers.active());
    let clients: Vec<_> = i.shared.load.iter().map(|load| load.load(Ordering::Relaxed).to_string()).collect();
    i.line("workers_clients", clients.join(","));
    i.line("workers_lent_clients", i.shared.active_workers.low_load.lent.load(Ordering::Relaxed));
    let bind: String = settings.bind.iter().map(|b| format!(",bind={b}")).collect();
    let ports =
        [("tcp", settings.port), ("tls", settings.tls_port)].into_iter().filter(|(_, port)| *port != 0);
    let mut listeners: Vec<String> =
        ports.map(|(name, port)| format!("name={name}{bind},port={port}")).collect();
    let unix = i.shared.clients.unix_path.get().map(|path| format!("name=unix,bind={path}"));
    listeners.extend(unix);
    for (index, listener) in listeners.iter().enumerate() {
        i.named_line(&format!("listener{index}"), listener.as_str());
    }
    certificates(i);
}

fn certificates<E: Env>(i: &mut Info<'_, E>) {
    let Some(tls) = i.shared.tls.load_full() else { return };
    for (whose, lifetime) in ["server", "client", "ca"].into_iter().zip(&tls.lifetimes) {
        let Some(lifetime) = lifetime else { continue };
        i.named_line(&format!("tls_{whose}_cert_serial"), lifetime.serial.as_str());
        i.named_line(
            &format!("tls_{whose}_cert_expires_in_seconds"),
            (lifetime.until_s - i.now.wall.0 / 1000).max(0),
        );
    }
}

fn graph<E: Env>(i: &mut Info<'_, E>) {
    let (graphs, jobs) = (&i.shared.graphs, i.shared.graphs.jobs());
    let running = jobs.iter().filter(|job| job.is_running.load(Ordering::Relaxed)).count();
    i.line("graph_running_queries", running);
    i.line("graph_waiting_queries", jobs.len() - running);
    i.line("graph_long_queries", graphs.detached.load(Ordering::Relaxed));
    i.line("graph_restarted_queries", graphs.restarted.load(Ordering::Relaxed));
    i.line("graph_timed_out_queries", graphs.timed_out.load(Ordering::Relaxed));
}

fn search<E: Env>(i: &mut Info<'_, E>) {
    for (name, value) in ::search::info::totals(&i.shared.engine.search) {
        i.line(name, value);
    }
}

fn sentinel<E: Env>(i: &mut Info<'_, E>) {
    let own_ip = i.client.map_or_else(String::new, |client| client.own.ip().to_canonical().to_string());
    super::sentinel::describe(i.shared, &own_ip)
        .into_iter()
        .for_each(|(name, value)| i.named_line(&name, value));
}

fn clients<E: Env>(i: &mut Info<'_, E>) {
    use crate::client::registry::state;
    /// A client counts as active for so long after a command.
    const ACTIVE_MS: i64 = 512;
    let (mut connected, mut pubsub, mut active, mut watching) = (0usize, 0usize, 0usize, 0usize);
    let (mut input_max, mut output_max, mut waiters) = (0, 0, i.shared.clients.shared_waits.all());
    i.shared.clients.look_at_all(|client| {
        connected += usize::from(!client.has(state::REPLICA));
        pubsub += usize::from(client.has(state::SUBSCRIBED));
        active += usize::from(i.now.wall.0 - client.last_active_ms.load(Ordering::Relaxed) < ACTIVE_MS);
        watching += usize::from(client.watched.load(Ordering::Relaxed) > 0);
        input_max = client.query_bytes.load(Ordering::Relaxed).max(input_max);
        output_max = client.output_bytes.load(Ordering::Relaxed).max(output_max);
        waiters.extend(client.waits_for());
    });
    i.line("connected_clients", connected);
    i.line("connected_priority_clients", i.shared.clients.priority_count.load(Ordering::Relaxed));
    i.line("cluster_connections", i.shared.control.links());
    i.line("maxclients", i.shared.settings().maxclients);
    i.line("client_recent_max_input_buffer", input_max);
    i.line("client_recent_max_output_buffer", output_max);
    i.line("blocked_clients", i.shared.counters.blocked.load(Ordering::Relaxed));
    i.line("tracking_clients", i.shared.tracking.figures()[0]);
    i.line("pubsub_clients", pubsub);
    i.line("active_clients", active);
    i.line("watching_clients", watching);
    i.line("total_watched_keys", i.shared.stats.iter().map(|stats| stats.watched_keys()).sum::<usize>());
    let keys = |is_meant: fn(&Spec) -> bool| {
        let meant = waiters.iter().filter(|waiter| is_meant(waiter.spec));
        meant
            .flat_map(|waiter| waiter.keys().iter().map(|key| (waiter.db, key)))
            .collect::<BTreeSet<_>>()
            .len()
    };
    i.line("clients_in_timeout_table", waiters.iter().filter(|waiter| waiter.timeout_ms > 0).count());
    i.line("total_blocking_keys", keys(|_| true));
    i.line("total_blocking_keys_on_nokey", keys(|spec| spec.full_name == "xreadgroup"));
    let (pause, now) = (&i.shared.pause, i.now.mono);
    let (reason, actions) = match (pause.holds_writes(now), pause.holds_all(now)) {
        (false, _) => ("none", "none"),
        (true, false) => ("client_pause", "write"),
        (true, true) => ("client_pause", "all"),
    };
    i.line("paused_reason", reason);
    i.line("paused_actions", actions);
    i.line("paused_timeout_milliseconds", pause.left(now).as_millis() as u64);
    let refuses =
        crate::health::refusal(i.shared).map_or(crate::health::Refuses::None, |finding| finding.refuses);
    i.line("refused_commands", refuses.name());
}

fn memory_section<E: Env>(i: &mut Info<'_, E>) {
    let beside = Overhead::of(i.shared);
    let used = usage::used_bytes(i.shared, &beside);
    let peak = usage::renew_peak(i.shared, used);
    let Process { resident_bytes, system_bytes: system, limit_bytes, allocator, slab } =
        i.shared.process.get(&i.shared.env);
    let rss = resident_bytes.unwrap_or(used);
    let limit = i.shared.settings().engine.maxmemory;
    let config = i.shared.config();
    let policy = config.get("maxmemory-policy").to_string();
    drop(config);
    i.line("used_memory", used);
    i.line("used_memory_human", Human(used));
    i.line("used_memory_rss", rss);
    i.line("used_memory_rss_human", Human(rss));
    i.line("used_memory_peak", peak);
    i.line("used_memory_peak_human", Human(peak));
    i.line("used_memory_peak_perc", format!("{:.2}%", used as f64 * 100.0 / peak.max(1) as f64));
    i.line("used_memory_peak_time", i.shared.counters.peak_at_s.load(Ordering::Relaxed));
    i.line("used_memory_overhead", beside.total());
    i.line("used_memory_dataset", used - beside.total());
    let dataset = (used - beside.total()) as f64 * 100.0 / used.max(1) as f64;
    i.line("used_memory_dataset_perc", format!("{dataset:.2}%"));
    i.line("used_memory_startup", 0);
    scripts(i);
    i.line("total_system_memory", system);
    i.line("total_system_memory_human", Human(system));
    i.line("memory_limit", limit_bytes);
    i.line("memory_limit_human", Human(limit_bytes));
    i.line("maxmemory", limit);
    i.line("maxmemory_human", Human(limit));
    i.line("maxmemory_policy", policy);
    i.line("mem_fragmentation_ratio", format!("{:.2}", rss as f64 / used.max(1) as f64));
    i.line("mem_fragmentation_bytes", rss as i64 - used as i64);
    let of_reads = crate::memory::queries::replies_and_cursors(i.shared) as u64;
    i.line("mem_not_counted_for_evict", beside.not_counted() + of_reads);
    i.line("mem_replication_backlog", beside.backlog);
    i.line("mem_total_replication_buffers", beside.backlog + beside.replicas);
    i.line("mem_clients_slaves", usage::replica_buffer_bytes(i.shared, &beside));
    i.line("mem_clients_normal", beside.clients);
    let queued: usize = i.shared.control.status().links.iter().map(|link| link.queued_bytes).sum();
    i.line("mem_cluster_links", queued);
    i.line("mem_aof_buffer", beside.log);
    i.line("mem_graph_queries", beside.graph_queries);
    let share = i.shared.engine.keyspace.query_share();
    i.line("mem_queries", share.used());
    i.line("maxmemory_queries", share.max());
    i.line("mem_allocator", allocator.map_or("system", |(name, _)| name));
    if let Some((_, m)) = allocator {
        // Spans of the slab are the kernel's pages and not the allocator's.
        let free = slab.span_bytes.saturating_sub(slab.object_bytes);
        let (allocated, active) = (m.allocated + slab.object_bytes, m.active + slab.span_bytes);
        let resident = m.resident + slab.span_bytes;
        let ratio = |of: u64, to: u64| format!("{:.2}", of as f64 / to.max(1) as f64);
        i.line("allocator_allocated", allocated);
        i.line("allocator_active", active);
        i.line("allocator_resident", resident);
        i.line("allocator_frag_ratio", ratio(active, allocated));
        // Other threads allocate between one number and the next.
        i.line("allocator_frag_bytes", (m.active + free).saturating_sub(m.allocated));
        i.line("allocator_rss_ratio", ratio(resident, active));
        i.line("allocator_rss_bytes", m.resident.saturating_sub(m.active));
        i.line("rss_overhead_ratio", ratio(rss, resident));
        i.line("rss_overhead_bytes", rss as i64 - resident as i64);
    }
    i.line("active_defrag_running", u8::from(i.shared.counters.defrag_since_ms.load(Ordering::Relaxed) > 0));
    i.line("lazyfree_pending_objects", i.shared.disposal.waiting.load(Ordering::Relaxed));
    i.line("lazyfreed_objects", i.shared.disposal.total.load(Ordering::Relaxed));
}

/// Values that are not in memory.
fn cold<E: Env>(i: &mut Info<'_, E>) {
    let state = &i.shared.cold;
    i.line("cold_state", state.condition(i.now.mono).name());
    let Some(tier) = i.shared.engine.keyspace.tier() else { return };
    let (usage, (reads, read_errors)) = (tier.store().usage(), tier.reads());
    let readers = &state.readers;
    let keyspace = &i.shared.engine.keyspace;
    let keys: u64 = (0..keyspace.databases()).map(|db| keyspace.len(db)).sum();
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    i.line("cold_keys", tier.keys());
    i.line("cold_bytes", usage.live);
    i.line("cold_disk_bytes", usage.disk);
    i.line("cold_base_bytes", crate::persist::thin_base::kept(i.shared).map_or(0, |kept| kept.all));
    i.line("cold_disk_limit", state.limit(i.shared.settings().cold.size).unwrap_or(0));
    i.line("cold_line_seconds", tier.line());
    i.line("cold_hits", reads);
    i.line("cold_waited_reads", load(&readers.ended));
    i.line("cold_io_uring", u8::from(crate::cold::uses_io_uring(i.shared)));
    i.line("cold_read_usec_p50", readers.percentile_us(50.0));
    i.line("cold_read_usec_p99", readers.percentile_us(99.0));
    i.line("cold_waiting_clients", load(&readers.waiting));
    i.line("cold_demoted", load(&state.demoted));
    i.line("cold_promoted", tier.promoted());
    i.line("cold_written_bytes", usage.written);
    i.line("cold_moved_bytes", usage.moved);
    i.line("cold_read_errors", read_errors);
    i.line("cold_write_errors", load(&state.write_errors));
    i.line("cold_blocking_reads", tier.blocking_reads());
    i.line(
        "cold_values_in_memory_perc",
        format!("{:.2}", 100.0 - 100.0 * tier.keys() as f64 / keys.max(1) as f64),
    );
}

/// Interpreters, texts of scripts and libraries. Interpreters are counted after each run of a script.
fn scripts<E: Env>(i: &mut Info<'_, E>) {
    let scripts = &i.shared.engine.scripts;
    let (eval_vm, function_vm) = (scripts.eval_vm_bytes(), scripts.function_vm_bytes());
    let (eval, set) = (scripts.cache.bytes(), scripts.libraries.set());
    let cached = scripts.cache.len();
    i.line("used_memory_vm_eval", eval_vm);
    i.line("used_memory_lua", eval_vm);
    i.line("used_memory_lua_human", Human(eval_vm));
    i.line("used_memory_scripts_eval", eval);
    i.line("number_of_cached_scripts", cached);
    i.line("number_of_functions", set.functions_len());
    i.line("number_of_libraries", set.libraries.len());
    i.line("used_memory_vm_functions", function_vm);
    i.line("used_memory_vm_total", eval_vm + function_vm);
    i.line("used_memory_vm_total_human", Human(eval_vm + function_vm));
    i.line("used_memory_functions", set.bytes());
    i.line("used_memory_scripts", eval + set.bytes());
    i.line("used_memory_scripts_human", Human((eval + set.bytes()) as u64));
}

/// How far loading is, in the fields of Redis.
fn loading<E: Env>(i: &mut Info<'_, E>) {
    let progress = &i.shared.persist.progress;
    let (total, loaded) = (progress.total.load(Ordering::Relaxed), progress.loaded.load(Ordering::Relaxed));
    let began_s = progress.began_s.load(Ordering::Relaxed);
    let elapsed_s = (i.now.wall.0 / 1000 - began_s).max(0) as u64;
    let share = if total == 0 { 0.0 } else { loaded as f64 * 100.0 / total as f64 };
    let eta_s = match loaded {
        0 => 1,
        _ => (elapsed_s * total.saturating_sub(loaded)).checked_div(loaded).unwrap_or(0),
    };
    i.line("loading_start_time", began_s);
    i.line("loading_total_bytes", total);
    i.line("loading_rdb_used_mem", 0);
    i.line("loading_loaded_bytes", loaded);
    i.line("loading_loaded_perc", format!("{share:.2}"));
    i.line("loading_eta_seconds", eta_s);
}

fn persistence<E: Env>(i: &mut Info<'_, E>) {
    let status = i.shared.persist.status();
    let is_loading = i.shared.state.is_loading.load(Ordering::Relaxed);
    let is_beside = i.shared.state.is_async_loading.load(Ordering::Relaxed);
    let settings = i.shared.settings();
    let dirty = i.shared.dirty().saturating_sub(status.dirty_at_save);
    let now_s = i.now.mono.as_ms() / 1000;
    let since = |is_on: bool, began_s: u64| if is_on { now_s.saturating_sub(began_s) as i64 } else { -1 };
    i.line("loading", is_loading as u8);
    i.line("async_loading", is_beside as u8);
    if is_loading || is_beside {
        loading(i);
    }
    i.line("current_cow_peak", 0);
    i.line("current_cow_size", 0);
    i.line("current_cow_size_age", 0);
    i.line("current_fork_perc", "0.00");
    i.line("current_save_keys_processed", 0);
    i.line("current_save_keys_total", 0);
    i.line("rdb_changes_since_last_save", dirty);
    i.line("rdb_bgsave_in_progress", status.is_saving as u8);
    i.line("rdb_last_save_time", status.last_save_s);
    i.line("rdb_last_bgsave_status", if status.is_last_save_ok { "ok" } else { "err" });
    i.line("rdb_last_bgsave_time_sec", status.last_save_duration_s);
    i.line("rdb_current_bgsave_time_sec", since(status.is_saving, status.save_began_s));
    i.line("rdb_saves", status.saves);
    i.line("rdb_saves_consecutive_failures", status.failed_saves);
    i.line("rdb_last_cow_size", 0);
    i.line("rdb_last_load_keys_expired", status.loaded_expired);
    i.line("rdb_last_load_keys_loaded", status.loaded_keys);
    i.line("aof_enabled", settings.appendonly as u8);
    // A log that was switched on is being written until it has its first base, as in Redis.
    let is_rewriting = status.is_rewriting || settings.appendonly && !status.is_log_complete;
    i.line("aof_rewrite_in_progress", is_rewriting as u8);
    i.line("aof_rewrite_scheduled", status.is_rewrite_scheduled as u8);
    i.line("aof_last_rewrite_time_sec", status.last_rewrite_duration_s);
    i.line("aof_current_rewrite_time_sec", since(status.is_rewriting, status.rewrite_began_s));
    i.line("aof_last_bgrewrite_status", if status.is_last_rewrite_ok { "ok" } else { "err" });
    i.line("aof_rewrites", status.rewrites);
    i.line("aof_rewrites_consecutive_failures", status.failed_rewrites);
    i.line("aof_last_write_status", if status.is_log_ok { "ok" } else { "err" });
    i.line("aof_last_cow_size", 0);
    i.line("module_fork_in_progress", 0);
    i.line("module_fork_last_cow_size", 0);
    if settings.appendonly {
        i.line("aof_current_size", status.log_bytes);
        i.line("aof_base_size", status.log_base_bytes);
        i.line("aof_pending_rewrite", 0);
        i.line("aof_buffer_length", Overhead::of(i.shared).log);
        i.line("aof_pending_bio_fsync", 0);
        i.line("aof_delayed_fsync", i.shared.persist.delayed_syncs.load(Ordering::Relaxed));
    }
}

fn stats<E: Env>(i: &mut Info<'_, E>) {
    let s = i.shared;
    let load = |n: &std::sync::atomic::AtomicU64| n.load(Ordering::Relaxed);
    let repl = s.replication.info();
    let total = s.total_counts();
    i.line("total_connections_received", load(&s.clients.accepted));
    i.line("total_commands_processed", s.total_calls());
    i.line("instantaneous_ops_per_sec", load(&s.counters.ops_per_s));
    i.line("total_net_input_bytes", load(&s.counters.net_in) + total.net_in.get());
    i.line("total_net_output_bytes", load(&s.counters.net_out) + total.net_out.get());
    i.line("total_net_repl_input_bytes", load(&s.counters.net_in));
    i.line("total_net_repl_output_bytes", load(&s.counters.net_out));
    let kib = |n| format!("{:.2}", load(n) as f64 / 1024.0);
    i.line("instantaneous_input_kbps", kib(&s.counters.bytes_in_per_s));
    i.line("instantaneous_output_kbps", kib(&s.counters.bytes_out_per_s));
    i.line("instantaneous_input_repl_kbps", kib(&s.counters.repl_in_per_s));
    i.line("instantaneous_output_repl_kbps", kib(&s.counters.repl_out_per_s));
    i.line("worker_rests", total.rests.get());
    i.line("worker_moves", total.moves.get());
    i.line("rejected_connections", load(&s.clients.rejected));
    i.line("sync_full", repl.full_syncs);
    i.line("sync_partial_ok", repl.partial_ok);
    i.line("sync_partial_err", repl.partial_err);
    i.line("expired_keys", total.expired.get());
    i.line("expired_subkeys", total.expired_fields.get());
    i.line("expired_stale_perc", "0.00");
    i.line("expired_fields", total.expired_fields.get());
    i.line("evicted_scripts", load(&s.engine.scripts.cache.evicted));
    i.line("evicted_keys", total.evicted.get());
    i.line("evicted_clients", load(&s.clients.evicted));
    i.line("rejected_priority_connections", load(&s.clients.priority_rejected));
    i.line("rejected_queries", load(&s.engine.keyspace.query_share().refusals));
    i.line("keyspace_hits", total.hits.get());
    i.line("keyspace_misses", total.misses.get());
    i.line("pubsub_channels", s.pubsub.len(crate::client::pubsub::Space::Channel));
    i.line("pubsub_patterns", s.pubsub.len(crate::client::pubsub::Space::Pattern));
    i.line("pubsubshard_channels", s.pubsub.len(crate::client::pubsub::Space::Sharded));
    i.line("pubsub_dropped_messages", load(&s.control.outbox.dropped));
    i.line("pubsub_loss_disconnections", load(&s.control.outbox.disconnected));
    i.line("latest_fork_usec", 0);
    i.line("total_forks", 0);
    i.line("migrate_cached_sockets", s.migrate_links.len());
    i.line("slave_expires_tracked_keys", 0);
    for (name, reason) in [
        ("auth", Reason::Auth),
        ("cmd", Reason::Command),
        ("key", Reason::Key),
        ("channel", Reason::Channel),
        ("tls_cert", Reason::Certificate),
    ] {
        i.named_line(&format!("acl_access_denied_{name}"), s.users.log.count(reason));
    }
    i.line("acl_access_denied_db", s.users.log.denied_databases());
    let [_, keys, items, prefixes] = s.tracking.figures();
    i.line("tracking_total_keys", keys);
    i.line("tracking_total_items", items);
    i.line("tracking_total_prefixes", prefixes);
    i.line("total_error_replies", total.errors.get());
    i.line("unexpected_error_replies", load(&s.replication.dropped));
    i.line("total_reads_processed", total.reads.get());
    i.line("total_writes_processed", total.writes.get());
    tallies(i);
    i.zeros(&[
        "active_defrag_hits",
        "active_defrag_misses",
        "active_defrag_key_hits",
        "active_defrag_key_misses",
        "dump_payload_sanitizations",
        "io_threaded_reads_processed",
        "io_threaded_writes_processed",
        "reply_buffer_shrinks",
        "reply_buffer_expands",
    ]);
}

fn tallies<E: Env>(i: &mut Info<'_, E>) {
    let counters = &i.shared.counters;
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    for (name, tally) in [
        ("expired_keys_active", Tally::KeysExpired),
        ("expired_subkeys_active", Tally::FieldsExpired),
        ("expired_time_cap_reached_count", Tally::ExpiryCapped),
        ("total_eviction_exceeded_time", Tally::OverLimitMs),
        ("current_eviction_exceeded_time", Tally::OverLimitNowMs),
        ("total_active_defrag_time", Tally::DefragMs),
        ("client_query_buffer_limit_disconnections", Tally::QueryLimitClosed),
        ("client_output_buffer_limit_disconnections", Tally::OutputLimitClosed),
        ("slowlog_commands_count", Tally::SlowCommands),
        ("eventloop_cycles", Tally::Passes),
        ("eventloop_duration_sum", Tally::PassUs),
    ] {
        i.line(name, counters.tallies.get(tally));
    }
    let ticks: u64 =
        i.shared.stats.iter().flat_map(|stats| &stats.commands).map(|command| command.ticks.get()).sum();
    i.line("eventloop_duration_cmd_sum", ticks / load(&counters.ticks_per_us).max(1));
    i.line("instantaneous_eventloop_cycles_per_sec", load(&counters.passes_per_s));
    i.line(
        "instantaneous_eventloop_duration_usec",
        load(&counters.pass_us_per_s) / load(&counters.passes_per_s).max(1),
    );
    let ms = |tally| format!("{:.2}", counters.tallies.get(tally) as f64 / 1000.0);
    i.line("slowlog_commands_time_ms_sum", ms(Tally::SlowUs));
    i.line("slowlog_commands_time_ms_max", ms(Tally::SlowUsMax));
    i.line("expire_cycle_cpu_milliseconds", counters.tallies.get(Tally::ExpiryUs) / 1000);
    let since_ms = Some(load(&counters.defrag_since_ms)).filter(|ms| *ms > 0);
    i.line("current_active_defrag_time", since_ms.map_or(0, |ms| i.now.mono.as_ms().saturating_sub(ms)));
}

fn replication<E: Env>(i: &mut Info<'_, E>) {
    let mut lines = i.shared.replication.describe(i.shared, i.now);
    if i.door() == Door::Router {
        // Whatever this node is, its router is a primary.
        i.line("role", "master");
        let own = lines.iter().position(|(name, _)| name == "connected_slaves");
        lines.drain(..own.unwrap_or(0));
    }
    for (name, value) in lines {
        i.named_line(&name, value);
    }
}

/// What the process or its children have spent.
pub(super) fn resource_usage(who: libc::c_int) -> libc::rusage {
    let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: the pointer is to a zeroed rusage, which the call fills; on failure it stays zero, which is valid.
    unsafe {
        libc::getrusage(who, usage.as_mut_ptr());
        usage.assume_init()
    }
}

fn changes<E: Env>(i: &mut Info<'_, E>) {
    let catalogue = i.shared.changes.feeds.catalogue();
    i.line("change_feeds", catalogue.definitions.len());
    if catalogue.feeds.is_empty() {
        return;
    }
    i.line("change_buffer_bytes", catalogue.waiting_bytes());
    for (number, report) in crate::changes::report::all(i.shared).iter().enumerate() {
        let Report { db, parts, state, waiting_bytes, lag_ms, .. } = report;
        let counters = String::from_iter(report.counters.map(|(name, count)| format!("{name}={count},")));
        // Clients split the line at commas and equals signs.
        let stream = report.stream.replace('%', "%25").replace(',', "%2C").replace('=', "%3D");
        let error = report.last_error.replace([',', '='], " ");
        i.named_line(
            &format!("change_feed{number}"),
            format!("stream={stream},db={db},parts={parts},state={state},waiting_bytes={waiting_bytes},lag_ms={lag_ms},{counters}last_error={error}"),
        );
    }
}

fn backup<E: Env>(i: &mut Info<'_, E>) {
    let report = i.shared.backup.report().clone();
    i.line("backup_state", report.state());
    if report.phase == crate::backup::state::Phase::Off && report.last_error.is_empty() {
        return;
    }
    i.line("backup_ok", u8::from(report.state() == "ok"));
    i.line("backup_lag_ms", report.lag_ms(i.shared.backup.clock.read(i.now)));
    i.line("backup_gaps", report.gaps);
    i.line("backup_bases", report.bases);
    i.line("backup_sent_bytes", report.sent_bytes);
    i.line("backup_buffer_bytes", i.shared.backup.kept_bytes());
    i.line("backup_clock_skew_ms", -report.clock_ahead_ms);
    i.line("backup_last_error", report.last_error.as_str());
}

fn mirror<E: Env>(i: &mut Info<'_, E>) {
    let (mirror, settings) = (&i.shared.mirror, i.shared.settings());
    let (same, different, unsure, refused) = {
        let report = mirror.report();
        (report.same, report.different, report.unsure, report.refused)
    };
    i.line("mirror_state", mirror.phase(&settings.mirror).name());
    i.line("mirror_percent", settings.mirror.percent);
    i.line("mirror_slots", mirror.queue.followed());
    i.line("mirror_queue_bytes", mirror.queue.held_bytes());
    i.line("mirror_slots_dropped", mirror.queue.dropped.load(Ordering::Relaxed));
    i.line("mirror_same", same);
    i.line("mirror_different", different);
    i.line("mirror_unsure", unsure);
    i.line("mirror_refused", refused);
}

fn regions<E: Env>(i: &mut Info<'_, E>) {
    let Some(status) = crate::regions::status::of(i.shared) else { return i.line("region_state", "off") };
    i.line("region_state", status.state);
    i.line("region_name", status.name);
    status.numbers.into_iter().for_each(|(name, number)| i.named_line(&format!("region_{name}"), number));
    let more = crate::regions::status::more_numbers(i.shared);
    more.into_iter().for_each(|(name, number)| i.named_line(&format!("region_{name}"), number));
    i.line("region_ledger_limit", crate::regions::status::ledger_limit(i.shared));
    for (index, other) in status.others.into_iter().enumerate() {
        let more = crate::regions::status::more_numbers_of(i.shared, &other);
        let numbers: String =
            other.numbers.iter().chain(&more).map(|(name, number)| format!(",{name}={number}")).collect();
        let (name, level) = (&other.name, crate::regions::status::feature_level(i.shared, &other));
        let text = format!(
            "name={name},state={},lag_ms={}{numbers},feature_level={level}",
            other.state, other.lag_ms
        );
        i.named_line(&format!("region{index}"), text);
    }
}

fn cpu<E: Env>(i: &mut Info<'_, E>) {
    let text = |t: libc::timeval| format!("{}.{:06}", t.tv_sec, t.tv_usec);
    let own = resource_usage(libc::RUSAGE_SELF);
    i.line("used_cpu_sys", text(own.ru_stime));
    i.line("used_cpu_user", text(own.ru_utime));
    let children = resource_usage(libc::RUSAGE_CHILDREN);
    i.line("used_cpu_sys_children", text(children.ru_stime));
    i.line("used_cpu_user_children", text(children.ru_utime));
    // All threads that serve clients are main threads.
    i.line("used_cpu_sys_main_thread", text(own.ru_stime));
    i.line("used_cpu_user_main_thread", text(own.ru_utime));
}

/// Commands as INFO shows them, with the ids of what counts as each: what Redis takes for plain arguments are not commands
/// of their own there.
fn shown<'a>(specs: &'a [&'static Spec]) -> impl Iterator<Item = (&'a str, Vec<usize>)> {
    let is_open = |spec: &&&Spec| spec.has(flag::OPEN_SUBCOMMANDS);
    let of = |spec: &Spec| spec.subcommands.iter().map(|s| s.id).collect::<Vec<_>>();
    let hidden: BTreeSet<usize> = specs.iter().filter(is_open).flat_map(|s| of(s)).collect();
    specs.iter().filter(move |s| !hidden.contains(&s.id)).map(move |s| {
        let ids = if is_open(&s) { of(s) } else { vec![s.id] };
        (s.full_name.as_str(), ids)
    })
}

fn command_stats<E: Env>(i: &mut Info<'_, E>) {
    let per_us = i.shared.counters.ticks_per_us.load(Ordering::Relaxed).max(1);
    let total = i.take_stats();
    for (name, ids) in shown(i.shared.engine.table.specs()) {
        let sum = |count: fn(&CommandStats) -> u64| -> u64 {
            ids.iter().filter_map(|id| total.commands.get(*id)).map(count).sum()
        };
        let (calls, rejected) = (sum(|s| s.calls.get()), sum(|s| s.rejected.get()));
        if calls + rejected == 0 {
            continue;
        }
        let ticks = sum(|s| s.ticks.get());
        let usec = ticks / per_us;
        let each = ticks as f64 / per_us as f64 / calls.max(1) as f64;
        i.named_line(
            &format!("cmdstat_{name}"),
            format!(
                "calls={calls},usec={usec},usec_per_call={each:.2},rejected_calls={rejected},failed_calls={}",
                sum(|s| s.failed.get())
            ),
        );
    }
    i.stats = Some(total);
}

fn latency_stats<E: Env>(i: &mut Info<'_, E>) {
    let settings = i.shared.settings();
    if !settings.is_latency_tracked {
        return;
    }
    let per_us = i.shared.counters.ticks_per_us.load(Ordering::Relaxed).max(1);
    let total = i.take_stats();
    for (name, ids) in shown(i.shared.engine.table.specs()) {
        if ids.iter().all(|id| total.commands[*id].calls.get() == 0) {
            continue;
        }
        let mut times = total.times(ids[0]);
        for id in &ids[1..] {
            times.iter_mut().zip(total.times(*id)).for_each(|(sum, n)| *sum = sum.saturating_add(n));
        }
        let part = |percent: &f64| {
            let ticks = engine::histogram::percentile(&times, *percent)?;
            Some(format!("p{percent}={:.3}", ticks as f64 / per_us as f64))
        };
        let parts: Vec<String> = settings.latency_percentiles.iter().filter_map(part).collect();
        if !parts.is_empty() {
            i.named_line(&format!("latency_percentiles_usec_{name}"), parts.join(","));
        }
    }
    i.stats = Some(total);
}

fn error_stats<E: Env>(i: &mut Info<'_, E>) {
    let codes = std::mem::take(&mut *i.shared.total_counts().error_codes());
    for (code, count) in codes {
        i.named_line(&format!("errorstat_{code}"), format!("count={count}"));
    }
}

fn cluster<E: Env>(i: &mut Info<'_, E>) {
    i.line("cluster_enabled", i.is_cluster() as u8);
    for (n, sentence) in i.shared.control.status().unserved.iter().enumerate() {
        i.named_line(&format!("cluster_unserved_{n}"), sentence.as_str());
    }
}

fn keyspace<E: Env>(i: &mut Info<'_, E>) {
    let keyspace = &i.shared.engine.keyspace;
    for db in 0..keyspace.databases() {
        let keys = keyspace.len(db);
        if keys > 0 {
            let expires = keyspace.expires_len(db);
            let fields = keyspace.field_expires_len(db);
            let ttl = if expires > 0 { i.shared.observe.census.sizes(db).average_ttl_ms() } else { 0 };
            i.named_line(
                &format!("db{db}"),
                format!("keys={keys},expires={expires},avg_ttl={ttl},subexpiry={fields}"),
            );
        }
    }
}

fn key_sizes<E: Env>(i: &mut Info<'_, E>) {
    let keyspace = &i.shared.engine.keyspace;
    for db in (0..keyspace.databases()).filter(|db| keyspace.len(*db) > 0) {
        for (name, text) in i.shared.observe.census.sizes(db).lines() {
            i.named_line(&format!("db{db}_distrib_{name}"), text);
        }
    }
}

/// The workers, which Redis 8 would call I/O threads.
fn threads<E: Env>(i: &mut Info<'_, E>) {
    for (index, (clients, stats)) in i.shared.load.iter().zip(&i.shared.stats).enumerate() {
        let (clients, reads, writes) =
            (clients.load(Ordering::Relaxed), stats.reads.get(), stats.writes.get());
        i.named_line(
            &format!("io_thread_{index}"),
            format!("clients={clients},reads={reads},writes={writes}"),
        );
    }
}

/// Whether a view shows this node as a primary.
pub fn is_primary<E: Env>(shared: &Shared<E>) -> bool {
    match &*shared.view.load() {
        Some(view) => view.me().role == Role::Primary,
        None => !shared.state.is_replica.load(Ordering::Relaxed),
    }
}
