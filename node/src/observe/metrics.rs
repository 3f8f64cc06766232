//! INFO as Prometheus reads it. Names, labels and kinds are those of redis_exporter (`exporter/exporter.go` and `info.go` of
//! github.com/oliver006/redis_exporter at cd5941f), so that its boards and alert rules work. What only Shoal has begins with
//! `shoal_`.
//!
//! Invariant: each number stands in a text that a command answers as well. Nothing is counted twice.

use Kind::{Counter as C, Gauge as G};
use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// Those of LATENCY HISTOGRAM, from a microsecond to 8 s.
const LATENCY_BUCKETS: u32 = 24;

/// What Prometheus takes a metric for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Gauge,
    Counter,
    Summary,
    Histogram,
}

/// Fields of INFO and CLUSTER INFO that are one number: the field, the metric's name and its kind. Names that do not begin
/// with `shoal_` get `redis_` before them. Of the fields that begin with `cluster_` all numbers are shown, and only those that
/// have another name, or are yes or no, stand here.
const FIELDS: &[(&str, &str, Kind)] = &[
    // Server
    ("uptime_in_seconds", "uptime_in_seconds", G),
    ("process_id", "process_id", G),
    ("hz", "hz", G),
    ("configured_hz", "configured_hz", G),
    ("io_threads_active", "io_threads_active", G),
    ("workers", "shoal_workers", G),
    ("workers_active", "shoal_workers_active", G),
    ("tls_server_cert_expires_in_seconds", "shoal_tls_server_cert_expires_in_seconds", G),
    ("tls_client_cert_expires_in_seconds", "shoal_tls_client_cert_expires_in_seconds", G),
    ("tls_ca_cert_expires_in_seconds", "shoal_tls_ca_cert_expires_in_seconds", G),
    // Clients
    ("watching_clients", "watching_clients", G),
    ("total_watched_keys", "total_watched_keys", G),
    ("total_blocking_keys", "total_blocking_keys", G),
    ("total_blocking_keys_on_nokey", "total_blocking_keys_on_nokey", G),
    ("active_clients", "shoal_active_clients", G),
    ("connected_clients", "connected_clients", G),
    ("blocked_clients", "blocked_clients", G),
    ("maxclients", "max_clients", G),
    ("tracking_clients", "tracking_clients", G),
    ("pubsub_clients", "pubsub_clients", G),
    ("clients_in_timeout_table", "clients_in_timeout_table", G),
    ("client_recent_max_input_buffer", "client_recent_max_input_buffer_bytes", G),
    ("client_recent_max_output_buffer", "client_recent_max_output_buffer_bytes", G),
    // Memory
    ("used_memory", "memory_used_bytes", G),
    ("used_memory_rss", "memory_used_rss_bytes", G),
    ("used_memory_peak", "memory_used_peak_bytes", G),
    ("used_memory_overhead", "memory_used_overhead_bytes", G),
    ("used_memory_dataset", "memory_used_dataset_bytes", G),
    ("used_memory_startup", "memory_used_startup_bytes", G),
    ("used_memory_lua", "memory_used_lua_bytes", G),
    ("used_memory_vm_eval", "memory_used_vm_eval_bytes", G),
    ("used_memory_vm_functions", "memory_used_vm_functions_bytes", G),
    ("used_memory_vm_total", "memory_used_vm_total", G),
    ("used_memory_scripts_eval", "memory_used_scripts_eval_bytes", G),
    ("used_memory_scripts", "memory_used_scripts_bytes", G),
    ("used_memory_functions", "memory_used_functions_bytes", G),
    ("number_of_cached_scripts", "number_of_cached_scripts", G),
    ("number_of_functions", "number_of_functions", G),
    ("number_of_libraries", "number_of_libraries", G),
    ("total_system_memory", "total_system_memory_bytes", G),
    ("memory_limit", "shoal_memory_limit_bytes", G),
    ("maxmemory", "memory_max_bytes", G),
    ("mem_fragmentation_ratio", "mem_fragmentation_ratio", G),
    ("mem_fragmentation_bytes", "mem_fragmentation_bytes", G),
    ("mem_not_counted_for_evict", "mem_not_counted_for_eviction_bytes", G),
    ("mem_replication_backlog", "mem_replication_backlog_bytes", G),
    ("mem_total_replication_buffers", "mem_total_replication_buffers_bytes", G),
    ("mem_clients_slaves", "mem_clients_slaves", G),
    ("mem_clients_normal", "mem_clients_normal", G),
    ("mem_cluster_links", "mem_cluster_links_bytes", G),
    ("mem_aof_buffer", "mem_aof_buffer_bytes", G),
    ("cold_keys", "shoal_cold_keys", G),
    ("cold_bytes", "shoal_cold_bytes", G),
    ("cold_disk_bytes", "shoal_cold_disk_bytes", G),
    ("cold_base_bytes", "shoal_cold_base_bytes", G),
    ("cold_disk_limit", "shoal_cold_disk_limit_bytes", G),
    ("cold_line_seconds", "shoal_cold_line_seconds", G),
    ("cold_hits", "shoal_cold_hits_total", C),
    ("cold_waited_reads", "shoal_cold_waited_reads_total", C),
    ("cold_io_uring", "shoal_cold_io_uring", G),
    ("cold_values_in_memory_perc", "shoal_cold_values_in_memory_perc", G),
    ("cold_read_usec_p50", "shoal_cold_read_usec_p50", G),
    ("cold_read_usec_p99", "shoal_cold_read_usec_p99", G),
    ("cold_waiting_clients", "shoal_cold_waiting_clients", G),
    ("cold_blocking_reads", "shoal_cold_blocking_reads_total", C),
    ("cold_demoted", "shoal_cold_demoted_total", C),
    ("cold_promoted", "shoal_cold_promoted_total", C),
    ("cold_written_bytes", "shoal_cold_written_bytes_total", C),
    ("cold_moved_bytes", "shoal_cold_moved_bytes_total", C),
    ("cold_read_errors", "shoal_cold_read_errors_total", C),
    ("cold_write_errors", "shoal_cold_write_errors_total", C),
    ("allocator_allocated", "allocator_allocated_bytes", G),
    ("allocator_active", "allocator_active_bytes", G),
    ("allocator_resident", "allocator_resident_bytes", G),
    ("allocator_frag_ratio", "allocator_frag_ratio", G),
    ("allocator_frag_bytes", "allocator_frag_bytes", G),
    ("allocator_rss_ratio", "allocator_rss_ratio", G),
    ("allocator_rss_bytes", "allocator_rss_bytes", G),
    ("active_defrag_running", "active_defrag_running", G),
    ("lazyfree_pending_objects", "lazyfree_pending_objects", G),
    ("lazyfreed_objects", "lazyfreed_objects", G),
    // Persistence
    ("loading", "loading_dump_file", G),
    ("async_loading", "async_loading", G),
    ("rdb_changes_since_last_save", "rdb_changes_since_last_save", G),
    ("rdb_bgsave_in_progress", "rdb_bgsave_in_progress", G),
    ("rdb_last_save_time", "rdb_last_save_timestamp_seconds", G),
    ("rdb_last_bgsave_status", "rdb_last_bgsave_status", G),
    ("rdb_last_bgsave_time_sec", "rdb_last_bgsave_duration_sec", G),
    ("rdb_current_bgsave_time_sec", "rdb_current_bgsave_duration_sec", G),
    ("rdb_saves", "rdb_saves_total", G),
    ("rdb_last_cow_size", "rdb_last_cow_size_bytes", G),
    ("rdb_last_load_keys_expired", "rdb_last_load_expired_keys", G),
    ("rdb_last_load_keys_loaded", "rdb_last_load_loaded_keys", G),
    ("aof_enabled", "aof_enabled", G),
    ("aof_rewrite_in_progress", "aof_rewrite_in_progress", G),
    ("aof_rewrite_scheduled", "aof_rewrite_scheduled", G),
    ("aof_last_rewrite_time_sec", "aof_last_rewrite_duration_sec", G),
    ("aof_current_rewrite_time_sec", "aof_current_rewrite_duration_sec", G),
    ("aof_last_bgrewrite_status", "aof_last_bgrewrite_status", G),
    ("aof_last_write_status", "aof_last_write_status", G),
    ("aof_last_cow_size", "aof_last_cow_size_bytes", G),
    ("aof_current_size", "aof_current_size_bytes", G),
    ("aof_base_size", "aof_base_size_bytes", G),
    ("aof_pending_rewrite", "aof_pending_rewrite", G),
    ("aof_buffer_length", "aof_buffer_length", G),
    ("aof_pending_bio_fsync", "aof_pending_bio_fsync", G),
    ("aof_delayed_fsync", "aof_delayed_fsync", G),
    ("module_fork_in_progress", "module_fork_in_progress", G),
    ("module_fork_last_cow_size", "module_fork_last_cow_size", G),
    // Stats
    ("total_connections_received", "connections_received_total", C),
    ("total_commands_processed", "commands_processed_total", C),
    ("rejected_connections", "rejected_connections_total", C),
    ("total_net_input_bytes", "net_input_bytes_total", C),
    ("total_net_output_bytes", "net_output_bytes_total", C),
    ("total_net_repl_input_bytes", "net_repl_input_bytes_total", C),
    ("total_net_repl_output_bytes", "net_repl_output_bytes_total", C),
    ("worker_rests", "shoal_worker_rests_total", C),
    ("worker_moves", "shoal_worker_moves_total", C),
    ("sync_full", "replica_resyncs_full", G),
    ("sync_partial_ok", "replica_partial_resync_accepted", G),
    ("sync_partial_err", "replica_partial_resync_denied", G),
    ("expired_keys", "expired_keys_total", C),
    ("expired_subkeys", "expired_subkeys_total", C),
    ("expired_stale_perc", "expired_stale_percentage", G),
    ("expired_time_cap_reached_count", "expired_time_cap_reached_total", C),
    ("expire_cycle_cpu_milliseconds", "expire_cycle_cpu_time_ms_total", C),
    ("instantaneous_eventloop_cycles_per_sec", "instantaneous_eventloop_cycles_per_sec", G),
    ("instantaneous_eventloop_duration_usec", "instantaneous_eventloop_duration_usec", G),
    ("evicted_scripts", "evicted_scripts_total", C),
    ("eventloop_cycles", "eventloop_cycles_total", C),
    ("client_query_buffer_limit_disconnections", "client_query_buffer_limit_disconnections_total", C),
    ("client_output_buffer_limit_disconnections", "client_output_buffer_limit_disconnections_total", C),
    ("eventloop_duration_sum", "eventloop_duration_sum_usec_total", C),
    ("eventloop_duration_cmd_sum", "eventloop_duration_cmd_sum_usec_total", C),
    ("acl_access_denied_db", "shoal_acl_access_denied_db_total", C),
    ("acl_access_denied_tls_cert", "shoal_acl_access_denied_tls_cert_total", C),
    ("slowlog_commands_count", "shoal_slowlog_commands_total", C),
    ("evicted_keys", "evicted_keys_total", C),
    ("evicted_clients", "evicted_clients_total", C),
    ("total_eviction_exceeded_time", "eviction_exceeded_time_ms_total", C),
    ("current_eviction_exceeded_time", "current_eviction_exceeded_time_ms", G),
    ("keyspace_hits", "keyspace_hits_total", C),
    ("keyspace_misses", "keyspace_misses_total", C),
    ("pubsub_channels", "pubsub_channels", G),
    ("pubsub_patterns", "pubsub_patterns", G),
    ("pubsubshard_channels", "pubsubshard_channels", G),
    ("latest_fork_usec", "latest_fork_seconds", G),
    ("migrate_cached_sockets", "migrate_cached_sockets_total", G),
    ("slave_expires_tracked_keys", "slave_expires_tracked_keys", G),
    ("active_defrag_hits", "defrag_hits", G),
    ("active_defrag_misses", "defrag_misses", G),
    ("active_defrag_key_hits", "defrag_key_hits", G),
    ("active_defrag_key_misses", "defrag_key_misses", G),
    ("acl_access_denied_auth", "acl_access_denied_auth_total", C),
    ("acl_access_denied_cmd", "acl_access_denied_cmd_total", C),
    ("acl_access_denied_key", "acl_access_denied_key_total", C),
    ("acl_access_denied_channel", "acl_access_denied_channel_total", C),
    ("tracking_total_keys", "tracking_total_keys", G),
    ("tracking_total_items", "tracking_total_items", G),
    ("tracking_total_prefixes", "tracking_total_prefixes", G),
    ("total_error_replies", "total_error_replies", C),
    ("unexpected_error_replies", "unexpected_error_replies", C),
    ("dump_payload_sanitizations", "dump_payload_sanitizations", C),
    ("total_reads_processed", "total_reads_processed", C),
    ("total_writes_processed", "total_writes_processed", C),
    ("io_threaded_reads_processed", "io_threaded_reads_processed", C),
    ("io_threaded_writes_processed", "io_threaded_writes_processed", C),
    ("reply_buffer_shrinks", "reply_buffer_shrinks_total", C),
    ("reply_buffer_expands", "reply_buffer_expands_total", C),
    // Backup
    ("backup_ok", "shoal_backup_ok", G),
    ("backup_lag_ms", "shoal_backup_lag_milliseconds", G),
    ("backup_gaps", "shoal_backup_gaps_total", C),
    ("backup_bases", "shoal_backup_bases_total", C),
    ("backup_sent_bytes", "shoal_backup_sent_bytes_total", C),
    ("backup_buffer_bytes", "shoal_backup_buffer_bytes", G),
    ("backup_clock_skew_ms", "shoal_backup_clock_skew_milliseconds", G),
    // Mirror
    ("mirror_percent", "shoal_mirror_percent", G),
    ("mirror_slots", "shoal_mirror_slots", G),
    ("mirror_queue_bytes", "shoal_mirror_queue_bytes", G),
    ("mirror_slots_dropped", "shoal_mirror_slots_dropped_total", C),
    ("mirror_same", "shoal_mirror_same_total", C),
    ("mirror_different", "shoal_mirror_different_total", C),
    ("mirror_unsure", "shoal_mirror_unsure_total", C),
    ("mirror_refused", "shoal_mirror_refused_total", C),
    // Regions
    ("region_count", "shoal_region_count", G),
    ("region_slots", "shoal_region_slots", G),
    ("region_slots_filled", "shoal_region_slots_filled", G),
    ("region_ledger_items", "shoal_region_ledger_items", G),
    ("region_ledger_unsettled", "shoal_region_ledger_unsettled", G),
    ("region_ledger_bytes", "shoal_region_ledger_bytes", G),
    ("region_ledger_limit", "shoal_region_ledger_limit_bytes", G),
    ("region_conflicts", "shoal_region_conflicts_total", C),
    ("region_type_conflicts", "shoal_region_type_conflicts_total", C),
    ("region_revived", "shoal_region_revived_total", C),
    ("graph_running_queries", "shoal_graph_running_queries", G),
    ("graph_waiting_queries", "shoal_graph_waiting_queries", G),
    ("graph_long_queries", "shoal_graph_long_queries_total", C),
    ("graph_restarted_queries", "shoal_graph_restarted_queries_total", C),
    ("graph_timed_out_queries", "shoal_graph_timed_out_queries_total", C),
    ("mem_graph_queries", "shoal_graph_queries_bytes", G),
    ("mem_queries", "shoal_queries_bytes", G),
    ("maxmemory_queries", "shoal_queries_max_bytes", G),
    ("connected_priority_clients", "shoal_connected_priority_clients", G),
    ("rejected_priority_connections", "shoal_rejected_priority_connections_total", C),
    ("rejected_queries", "shoal_rejected_queries_total", C),
    ("pubsub_dropped_messages", "shoal_pubsub_dropped_messages_total", C),
    ("pubsub_loss_disconnections", "shoal_pubsub_loss_disconnections_total", C),
    ("region_clock_ahead_ms", "shoal_region_clock_ahead_ms", G),
    ("region_slots_refilled", "shoal_region_slots_refilled_total", C),
    ("region_slots_to_refill", "shoal_region_slots_to_refill", G),
    ("region_evicted_only_here", "shoal_region_evicted_only_here", G),
    ("region_clock_error_ms", "shoal_region_clock_error_ms", G),
    ("region_messages_dropped", "shoal_region_messages_dropped_total", C),
    // Replication
    ("connected_slaves", "connected_slaves", G),
    ("slave_priority", "slave_priority", G),
    ("in_sync_copies", "shoal_in_sync_copies", G),
    ("master_repl_offset", "master_repl_offset", G),
    ("second_repl_offset", "second_repl_offset", G),
    ("repl_backlog_active", "repl_backlog_is_active", G),
    ("repl_backlog_size", "replication_backlog_bytes", G),
    ("repl_backlog_first_byte_offset", "repl_backlog_first_byte_offset", G),
    ("repl_backlog_histlen", "repl_backlog_history_bytes", G),
    // CPU
    ("used_cpu_sys", "cpu_sys_seconds_total", C),
    ("used_cpu_user", "cpu_user_seconds_total", C),
    ("used_cpu_sys_children", "cpu_sys_children_seconds_total", C),
    ("used_cpu_user_children", "cpu_user_children_seconds_total", C),
    ("used_cpu_sys_main_thread", "cpu_sys_main_thread_seconds_total", C),
    ("used_cpu_user_main_thread", "cpu_user_main_thread_seconds_total", C),
    ("shoal_feature_level", "shoal_feature_level", G),
    // CLUSTER INFO
    ("cluster_feature_level", "shoal_cluster_feature_level", G),
    ("cluster_stats_messages_sent", "cluster_messages_sent_total", G),
    ("cluster_stats_messages_received", "cluster_messages_received_total", G),
    ("cluster_can_fail_over", "shoal_cluster_can_fail_over", G),
    ("cluster_can_lose_a_zone", "shoal_cluster_can_lose_a_zone", G),
    ("cluster_bus_open", "shoal_cluster_bus_open", G),
];

/// Fields of INFO that `instance_info` has as labels.
const INSTANCE: [&str; 11] = [
    "role",
    "redis_version",
    "redis_build_id",
    "redis_mode",
    "os",
    "maxmemory_policy",
    "tcp_port",
    "run_id",
    "process_id",
    "master_replid",
    "shoal_version",
];

/// Metrics that become one page. The samples of one name stand together there, as the format demands.
#[derive(Default)]
pub struct Metrics {
    /// By full name: its lines.
    families: BTreeMap<String, String>,
}

/// A line `name:value` of INFO and the section that it stands in.
struct Field<'a> {
    section: &'a str,
    name: &'a str,
    value: &'a str,
}

fn fields(info: &str) -> Vec<Field<'_>> {
    let mut section = "";
    let mut fields = Vec::new();
    for line in info.lines() {
        if let Some(title) = line.strip_prefix("# ") {
            section = title;
        } else if let Some((name, value)) = line.split_once(':') {
            fields.push(Field { section, name, value });
        }
    }
    fields
}

/// The value after `name=` in `a=1,b=2`; empty: there is none.
fn part<'a>(text: &'a str, name: &str) -> &'a str {
    let mut parts = text.split(',').filter_map(|part| part.split_once('='));
    parts.find(|(n, _)| *n == name).map_or("", |(_, value)| value)
}

/// A value of INFO as a number, in digits; `None`: it is none.
fn number(value: &str) -> Option<&str> {
    match value {
        "ok" | "true" | "yes" | "up" => Some("1"),
        "err" | "fail" | "false" | "no" | "down" => Some("0"),
        _ => value.parse::<f64>().is_ok().then_some(value),
    }
}

fn per(value: &str, divisor: f64) -> f64 {
    value.parse::<f64>().unwrap_or(0.0) / divisor
}

impl Metrics {
    /// Adds a sample. `from`: the command or field that says the same, for people who meet the name in Prometheus.
    pub fn add(&mut self, name: &str, kind: Kind, from: &str, labels: &[(&str, &str)], value: impl Display) {
        self.add_part(name, "", kind, from, labels, value);
    }

    /// As [`Metrics::add`], for what a summary or histogram consists of. `part`: what follows the name.
    fn add_part(
        &mut self,
        name: &str,
        part: &str,
        kind: Kind,
        from: &str,
        labels: &[(&str, &str)],
        value: impl Display,
    ) {
        let name = if name.starts_with("shoal_") { name.to_string() } else { format!("redis_{name}") };
        if !self.families.contains_key(&name) {
            let kind = match kind {
                Kind::Gauge => "gauge",
                Kind::Counter => "counter",
                Kind::Summary => "summary",
                Kind::Histogram => "histogram",
            };
            self.families.insert(name.clone(), format!("# HELP {name} {from}\n# TYPE {name} {kind}\n"));
        }
        let lines = self.families.get_mut(&name).expect("just inserted");
        let _ = write!(lines, "{name}{part}");
        for (i, (label, text)) in labels.iter().enumerate() {
            let _ = write!(lines, "{}{label}=\"{}\"", if i == 0 { '{' } else { ',' }, Escaped(text));
        }
        let _ = writeln!(lines, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }

    /// The page, in Prometheus's text format 0.0.4.
    pub fn text(&self) -> String {
        self.families.values().map(String::as_str).collect()
    }

    /// Adds what INFO says, from the text of all its sections. `databases`: how many there are; INFO leaves out the empty
    /// ones, and boards do not.
    pub fn add_info(&mut self, text: &str, databases: u16) {
        let fields = fields(text);
        let get = |name: &str| fields.iter().find(|f| f.name == name).map_or("", |f| f.value);
        let mut runs: BTreeMap<&str, &str> = BTreeMap::new();
        // Scripts choose codes, and INFO may show two of them alike.
        let mut errors: BTreeMap<&str, u64> = BTreeMap::new();
        for Field { section, name, value } in &fields {
            match *section {
                "Commandstats" => {
                    let command = name.strip_prefix("cmdstat_").unwrap_or(name);
                    runs.insert(command, value);
                    self.add_command(command, value);
                }
                "Latencystats" => {
                    let command = name.strip_prefix("latency_percentiles_usec_").unwrap_or(name);
                    self.add_percentiles(command, value, runs.get(command).copied().unwrap_or_default());
                }
                "Errorstats" => {
                    let code = name.strip_prefix("errorstat_").unwrap_or(name);
                    *errors.entry(code).or_default() += part(value, "count").parse().unwrap_or(0);
                }
                "Keyspace" => {}
                "Cold" if *name == "cold_state" => {
                    self.add("shoal_cold_state", G, "INFO cold_state", &[("state", value)], 1)
                }
                "Regions" if *name == "region_state" => {
                    self.add("shoal_region_state", G, "INFO region_state", &[("state", value)], 1)
                }
                "Regions" if !name.starts_with("region_") => self.add_region(value),
                "Replication" if self.add_link(name, value, [get("master_host"), get("master_port")]) => {}
                _ => self.add_field(name, value),
            }
        }
        for (code, count) in errors {
            self.add("errors_total", C, "INFO errorstats", &[("err", code)], count);
        }
        for db in (0..databases).map(|db| format!("db{db}")) {
            self.add_database(&db, get(&db));
        }
        let labels = INSTANCE.map(|name| (name, get(name)));
        self.add("instance_info", G, "INFO", &labels, 1);
        if get("role") == "slave" {
            let labels = [("master_host", "master_host"), ("master_port", "master_port")];
            let mut labels = labels.map(|(label, field)| (label, get(field))).to_vec();
            labels.push(("read_only", get("slave_read_only")));
            self.add("slave_info", G, "INFO replication", &labels, 1);
        }
    }

    /// Adds what CLUSTER INFO says.
    pub fn add_cluster_info(&mut self, text: &str) {
        fields(text).iter().for_each(|field| self.add_field(field.name, field.value));
    }

    fn add_field(&mut self, field: &str, value: &str) {
        let Some(value) = number(value) else { return };
        match FIELDS.iter().find(|(name, ..)| *name == field) {
            Some(("latest_fork_usec", name, kind)) => self.add(name, *kind, field, &[], per(value, 1e6)),
            Some((_, name, kind)) => self.add(name, *kind, field, &[], value),
            None if field.starts_with("cluster_") => self.add(field, G, field, &[], value),
            None => {}
        }
    }

    fn add_command(&mut self, command: &str, value: &str) {
        let (labels, from) = ([("cmd", command)], "INFO commandstats");
        self.add("commands_total", C, from, &labels, part(value, "calls"));
        self.add("commands_duration_seconds_total", C, from, &labels, per(part(value, "usec"), 1e6));
        self.add("commands_rejected_calls_total", C, from, &labels, part(value, "rejected_calls"));
        self.add("commands_failed_calls_total", C, from, &labels, part(value, "failed_calls"));
    }

    /// `value`: `p50=1.5,p99=3`. `runs`: how often the command ran, as `commandstats` says it.
    fn add_percentiles(&mut self, command: &str, value: &str, runs: &str) {
        let (name, from) = ("latency_percentiles_usec", "INFO latencystats");
        // The directive may name a percentile twice, but a series must be there once.
        let mut seen = std::collections::BTreeSet::new();
        let parts = value.split(',').filter_map(|part| part.split_once('='));
        for (percent, time) in parts.filter(|(percent, _)| seen.insert(*percent)) {
            // The exporter has percentages here, and boards ask for them.
            let quantile = percent.strip_prefix('p').unwrap_or(percent);
            self.add(name, Kind::Summary, from, &[("cmd", command), ("quantile", quantile)], time);
        }
        for (end, field) in [("_sum", "usec"), ("_count", "calls")] {
            self.add_part(name, end, Kind::Summary, from, &[("cmd", command)], part(runs, field));
        }
    }

    /// Adds how often a command took at most so many microseconds: ascending, each count with those before it. Prometheus sums
    /// histograms bucket by bucket, so all have the same buckets.
    pub fn add_latencies(&mut self, command: &str, steps: &[(u64, u64)], sum_us: u64) {
        let (name, from) = ("commands_latencies_usec", "LATENCY HISTOGRAM");
        let up_to = |limit: u64| steps.iter().rfind(|(us, _)| *us <= limit).map_or(0, |(_, count)| *count);
        let limits = (0..LATENCY_BUCKETS).map(|doublings| (1024 << doublings) / 1000);
        let (buckets, count) = (limits.map(|us: u64| (us.to_string(), up_to(us))), up_to(u64::MAX));
        for (limit, count) in buckets.chain([("+Inf".to_string(), count)]) {
            let labels = [("cmd", command), ("le", limit.as_str())];
            self.add_part(name, "_bucket", Kind::Histogram, from, &labels, count);
        }
        self.add_part(name, "_sum", Kind::Histogram, from, &[("cmd", command)], sum_us);
        self.add_part(name, "_count", Kind::Histogram, from, &[("cmd", command)], count);
    }

    /// Adds a field that says something of one link between a primary and a replica. False: this is none.
    fn add_link(&mut self, field: &str, value: &str, [host, port]: [&str; 2]) -> bool {
        let from = "INFO replication";
        let name = match field {
            "master_link_status" => "master_link_up",
            "master_last_io_seconds_ago" | "master_sync_in_progress" | "slave_repl_offset" => field,
            _ => return self.add_replica(field, value),
        };
        let labels = [("master_host", host), ("master_port", port)];
        self.add(name, G, from, &labels, number(value).unwrap_or("0"));
        true
    }

    fn add_replica(&mut self, field: &str, value: &str) -> bool {
        let is_replica = |number: &str| !number.is_empty() && number.bytes().all(|c| c.is_ascii_digit());
        if !field.strip_prefix("slave").is_some_and(is_replica) {
            return false;
        }
        let labels = [("slave_ip", "ip"), ("slave_port", "port"), ("slave_state", "state")];
        let labels = labels.map(|(label, name)| (label, part(value, name)));
        self.add("connected_slave_offset_bytes", G, "INFO replication", &labels, part(value, "offset"));
        self.add("connected_slave_lag_seconds", G, "INFO replication", &labels, part(value, "lag"));
        true
    }

    /// `value`: `name=us,state=online,lag_ms=84` and more, of another region.
    fn add_region(&mut self, value: &str) {
        let (region, from) = (("region", part(value, "name")), "INFO regions");
        self.add("shoal_region_link_state", G, from, &[region, ("state", part(value, "state"))], 1);
        for (field, name, kind) in [
            ("lag_ms", "shoal_region_lag_ms", G),
            ("rtt_ms", "shoal_region_rtt_ms", G),
            ("missing_ms", "shoal_region_missing_ms", G),
            ("clock_offset_ms", "shoal_region_clock_offset_ms", G),
            ("sent_bytes", "shoal_region_sent_bytes_total", C),
            ("received_bytes", "shoal_region_received_bytes_total", C),
        ] {
            self.add(name, kind, from, &[region], part(value, field));
        }
    }

    /// `value`: `keys=1,expires=0,avg_ttl=0`; empty for a database without keys.
    fn add_database(&mut self, db: &str, value: &str) {
        let (labels, from) = ([("db", db)], "INFO keyspace");
        let count = |name| number(part(value, name)).unwrap_or("0");
        self.add("db_keys", G, from, &labels, count("keys"));
        self.add("db_keys_expiring", G, from, &labels, count("expires"));
        if !value.is_empty() {
            self.add("db_avg_ttl_seconds", G, from, &labels, per(count("avg_ttl"), 1e3));
        }
    }
}

/// The value of a label. Users choose some of them: codes of errors, names of commands, hosts.
struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for c in self.0.chars() {
            match c {
                '\\' => f.write_str("\\\\")?,
                '"' => f.write_str("\\\"")?,
                '\n' => f.write_str("\\n")?,
                c => f.write_char(c)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// INFO and CLUSTER INFO of a node that has all that they can say.
    const INFO: &str = "# Replication\r\nrole:slave\r\nmaster_host:db\"1\\\r\nmaster_port:6379\r\nmaster_link_status:up\r\n\
        master_last_io_seconds_ago:3\r\nmaster_sync_in_progress:0\r\nslave_repl_offset:70\r\nslave_read_only:1\r\n\
        slave0:ip=10.0.0.2,port=6380,state=online,offset=60,lag=1\r\nslave_priority:100\r\n\r\n\
        # Commandstats\r\ncmdstat_get:calls=4,usec=2000000,usec_per_call=500000.00,rejected_calls=1,failed_calls=2\r\n\r\n\
        # Latencystats\r\nlatency_percentiles_usec_get:p50=1.003,p99.9=7.5\r\n\r\n\
        # Errorstats\r\nerrorstat_MY\"CODE\\:count=2\r\nerrorstat_MY\"CODE\\:count=3\r\n\r\n\
        # Keyspace\r\ndb1:keys=9,expires=2,avg_ttl=1500,subexpiry=3\r\n";
    const CLUSTER_INFO: &str = "cluster_state:fail\r\ncluster_slots_assigned:5\r\ncluster_stats_messages_sent:8\r\n\
        cluster_can_fail_over:yes\r\ncluster_leader:-\r\ncluster_unserved_0:a sentence\r\n";

    fn shown() -> String {
        let mut metrics = Metrics::default();
        metrics.add_info(INFO, 2);
        metrics.add_cluster_info(CLUSTER_INFO);
        metrics.add_latencies("get", &[(1, 2), (4, 3)], 6);
        metrics.text()
    }

    #[test]
    fn lines_become_samples_with_labels() {
        let text = shown();
        for line in [
            r#"redis_master_link_up{master_host="db\"1\\",master_port="6379"} 1"#,
            r#"redis_slave_repl_offset{master_host="db\"1\\",master_port="6379"} 70"#,
            r#"redis_slave_info{master_host="db\"1\\",master_port="6379",read_only="1"} 1"#,
            r#"redis_connected_slave_offset_bytes{slave_ip="10.0.0.2",slave_port="6380",slave_state="online"} 60"#,
            r#"redis_connected_slave_lag_seconds{slave_ip="10.0.0.2",slave_port="6380",slave_state="online"} 1"#,
            "redis_slave_priority 100",
            r#"redis_commands_total{cmd="get"} 4"#,
            r#"redis_commands_duration_seconds_total{cmd="get"} 2"#,
            r#"redis_commands_failed_calls_total{cmd="get"} 2"#,
            r#"redis_latency_percentiles_usec{cmd="get",quantile="99.9"} 7.5"#,
            r#"redis_latency_percentiles_usec_sum{cmd="get"} 2000000"#,
            r#"redis_latency_percentiles_usec_count{cmd="get"} 4"#,
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="2"} 2"#,
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="4"} 3"#,
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="8589934"} 3"#,
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="+Inf"} 3"#,
            r#"redis_db_keys{db="db0"} 0"#,
            r#"redis_db_keys{db="db1"} 9"#,
            r#"redis_db_avg_ttl_seconds{db="db1"} 1.5"#,
            "redis_cluster_state 0",
            "redis_cluster_slots_assigned 5",
            "redis_cluster_messages_sent_total 8",
            "shoal_cluster_can_fail_over 1",
        ] {
            assert!(text.lines().any(|l| l == line), "{line}\n{text}");
        }
        assert!(!text.contains("unserved") && !text.contains("leader"), "{text}");
    }

    #[test]
    fn a_percentile_that_is_named_twice_is_one_series() {
        let mut metrics = Metrics::default();
        metrics.add_percentiles("get", "p50=1,p99=2,p50=1", "calls=1,usec=1");
        assert_eq!(metrics.text().matches("quantile=").count(), 2);
    }

    #[test]
    fn what_users_name_stays_in_its_label() {
        let text = shown();
        assert!(text.lines().any(|l| l == r#"redis_errors_total{err="MY\"CODE\\"} 5"#), "{text}");
        assert_eq!(Escaped("a\nb\\\"\u{e9}").to_string(), "a\\nb\\\\\\\"\u{e9}");
    }
}
