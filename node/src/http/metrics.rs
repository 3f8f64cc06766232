//! `/metrics`: what INFO, CLUSTER INFO, CONFIG GET, SLOWLOG and LATENCY say, as metrics.

use crate::commands::{cluster, info, latency};
use crate::env::Env;
use crate::observe::SLOW;
use crate::observe::metrics::Kind::Gauge;
use crate::observe::metrics::Metrics;
use crate::shared::Shared;
use engine::Spec;
use std::sync::atomic::Ordering;

/// The whole page.
pub fn text<E: Env>(shared: &Shared<E>) -> String {
    all(shared, &info::text(shared, &["all".into()], shared.env.now())).text()
}

/// `info`: all sections of INFO.
pub(super) fn all<E: Env>(shared: &Shared<E>, info: &str) -> Metrics {
    let mut metrics = Metrics::default();
    metrics.add("up", Gauge, "The server answers.", &[], 1);
    metrics.add("start_time_seconds", Gauge, "Unix time of the start.", &[], shared.started.wall.0 / 1000);
    metrics.add_info(info, shared.settings().engine.databases);
    if let Some(view) = &*shared.view.load() {
        metrics.add_cluster_info(&cluster::info_text(shared, view));
    }
    add_settings(shared, &mut metrics);
    add_logs(shared, &mut metrics);
    add_latencies(shared, &mut metrics);
    metrics
}

fn add_settings<E: Env>(shared: &Shared<E>, metrics: &mut Metrics) {
    let config = shared.config();
    for name in ["maxclients", "maxmemory", "io-threads", "repl-backlog-size"] {
        let metric = format!("config_{}", name.replace('-', "_"));
        metrics.add(&metric, Gauge, &format!("CONFIG GET {name}"), &[], config.get(name));
    }
    let from = "CONFIG GET client-output-buffer-limit";
    let words: Vec<&str> = config.get("client-output-buffer-limit").split(' ').collect();
    for limit in words.as_chunks::<4>().0 {
        for (kind, bytes) in [("hard", limit[1]), ("soft", limit[2])] {
            let labels = [("class", limit[0]), ("limit", kind)];
            metrics.add("config_client_output_buffer_limit_bytes", Gauge, from, &labels, bytes);
        }
        let labels = [("class", limit[0]), ("limit", "soft")];
        metrics.add("config_client_output_buffer_limit_overcome_seconds", Gauge, from, &labels, limit[3]);
    }
}

/// SLOWLOG and LATENCY LATEST.
fn add_logs<E: Env>(shared: &Shared<E>, metrics: &mut Metrics) {
    let slow = &shared.observe.logs[SLOW];
    let last = slow.newest(1).pop();
    let (id, us) = last.map_or((0, 0), |entry| (entry.id, entry.value));
    metrics.add("slowlog_length", Gauge, "SLOWLOG LEN", &[], slow.entries());
    metrics.add("slowlog_last_id", Gauge, "SLOWLOG GET", &[], id);
    metrics.add("last_slow_execution_duration_seconds", Gauge, "SLOWLOG GET", &[], us as f64 / 1e6);
    for (event, series) in shared.observe.events.all() {
        let Some(last) = series.samples.back() else { continue };
        let (labels, from) = ([("event_name", event)], "LATENCY LATEST");
        metrics.add("latency_spike_last", Gauge, from, &labels, last.at_s);
        metrics.add("latency_spike_duration_seconds", Gauge, from, &labels, last.ms as f64 / 1e3);
    }
}

/// LATENCY HISTOGRAM.
fn add_latencies<E: Env>(shared: &Shared<E>, metrics: &mut Metrics) {
    if !shared.settings().is_latency_tracked {
        return;
    }
    let stats = shared.total_stats();
    let per_us = shared.counters.ticks_per_us.load(Ordering::Relaxed).max(1);
    let has_run = |spec: &&&Spec| stats.commands[spec.id].calls.get() > 0;
    for spec in shared.engine.table.specs().iter().filter(has_run) {
        let steps = latency::cumulative(&stats.times(spec.id), per_us);
        if !steps.is_empty() {
            metrics.add_latencies(&spec.full_name, &steps, stats.commands[spec.id].ticks.get() / per_us);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, NodeSettings};
    use crate::env::Real;
    use std::collections::BTreeSet;
    use std::sync::Arc;
    use storage::MemDisk;

    /// What redis_exporter shows of a Redis 7.0 without options, and does not measure itself. Checked against its source.
    const GAUGES: &str = "
        watching_clients total_watched_keys total_blocking_keys total_blocking_keys_on_nokey
        instantaneous_eventloop_cycles_per_sec instantaneous_eventloop_duration_usec
        active_defrag_running allocator_active_bytes allocator_allocated_bytes allocator_frag_bytes allocator_frag_ratio
        allocator_resident_bytes allocator_rss_bytes allocator_rss_ratio aof_base_size_bytes aof_buffer_length
        aof_current_rewrite_duration_sec aof_current_size_bytes aof_delayed_fsync aof_enabled aof_last_bgrewrite_status
        aof_last_cow_size_bytes aof_last_rewrite_duration_sec aof_last_write_status aof_pending_bio_fsync aof_pending_rewrite
        aof_rewrite_in_progress aof_rewrite_scheduled async_loading blocked_clients client_recent_max_input_buffer_bytes
        client_recent_max_output_buffer_bytes clients_in_timeout_table cluster_connections cluster_enabled
        cluster_messages_received_total cluster_messages_sent_total cluster_current_epoch cluster_known_nodes cluster_my_epoch
        cluster_size cluster_slots_assigned cluster_slots_fail cluster_slots_ok cluster_slots_pfail cluster_state
        config_client_output_buffer_limit_bytes config_client_output_buffer_limit_overcome_seconds config_io_threads
        config_maxclients config_maxmemory config_repl_backlog_size configured_hz connected_clients connected_slave_lag_seconds
        connected_slave_offset_bytes connected_slaves current_eviction_exceeded_time_ms db_avg_ttl_seconds db_keys
        db_keys_expiring defrag_hits defrag_key_hits defrag_key_misses defrag_misses expired_stale_percentage hz instance_info
        io_threads_active last_slow_execution_duration_seconds latency_spike_duration_seconds latency_spike_last
        latest_fork_seconds lazyfree_pending_objects lazyfreed_objects loading_dump_file master_last_io_seconds_ago
        master_link_up master_repl_offset master_sync_in_progress max_clients mem_aof_buffer_bytes mem_clients_normal
        mem_clients_slaves mem_cluster_links_bytes mem_fragmentation_bytes mem_fragmentation_ratio
        mem_not_counted_for_eviction_bytes mem_replication_backlog_bytes mem_total_replication_buffers_bytes memory_max_bytes
        memory_used_bytes memory_used_dataset_bytes memory_used_functions_bytes memory_used_lua_bytes
        memory_used_overhead_bytes memory_used_peak_bytes memory_used_rss_bytes memory_used_scripts_bytes
        memory_used_scripts_eval_bytes memory_used_startup_bytes memory_used_vm_eval_bytes memory_used_vm_functions_bytes
        memory_used_vm_total migrate_cached_sockets_total module_fork_in_progress module_fork_last_cow_size
        number_of_cached_scripts number_of_functions number_of_libraries process_id pubsub_channels pubsub_clients
        pubsub_patterns pubsubshard_channels rdb_bgsave_in_progress rdb_changes_since_last_save rdb_current_bgsave_duration_sec
        rdb_last_bgsave_duration_sec rdb_last_bgsave_status rdb_last_cow_size_bytes rdb_last_load_expired_keys
        rdb_last_load_loaded_keys rdb_last_save_timestamp_seconds rdb_saves_total repl_backlog_first_byte_offset
        repl_backlog_history_bytes repl_backlog_is_active replica_partial_resync_accepted replica_partial_resync_denied
        replica_resyncs_full replication_backlog_bytes second_repl_offset slave_expires_tracked_keys slave_info slave_priority
        slave_repl_offset slowlog_last_id slowlog_length start_time_seconds total_system_memory_bytes tracking_clients
        tracking_total_items tracking_total_keys tracking_total_prefixes up uptime_in_seconds";
    const COUNTERS: &str = "
        evicted_scripts_total eventloop_cycles_total client_query_buffer_limit_disconnections_total
        client_output_buffer_limit_disconnections_total eventloop_duration_sum_usec_total eventloop_duration_cmd_sum_usec_total
        acl_access_denied_auth_total acl_access_denied_channel_total acl_access_denied_cmd_total acl_access_denied_key_total
        commands_duration_seconds_total commands_failed_calls_total commands_processed_total commands_rejected_calls_total
        commands_total connections_received_total cpu_sys_children_seconds_total cpu_sys_main_thread_seconds_total
        cpu_sys_seconds_total cpu_user_children_seconds_total cpu_user_main_thread_seconds_total cpu_user_seconds_total
        dump_payload_sanitizations errors_total evicted_clients_total evicted_keys_total eviction_exceeded_time_ms_total
        expire_cycle_cpu_time_ms_total expired_keys_total expired_subkeys_total expired_time_cap_reached_total
        io_threaded_reads_processed io_threaded_writes_processed keyspace_hits_total keyspace_misses_total
        net_input_bytes_total net_output_bytes_total net_repl_input_bytes_total net_repl_output_bytes_total
        rejected_connections_total reply_buffer_expands_total reply_buffer_shrinks_total total_error_replies
        total_reads_processed total_writes_processed unexpected_error_replies";

    /// Fields of INFO that are numbers and have no metric: parts of versions and labels, times that others follow from, and
    /// rates, which Prometheus makes of counters itself.
    const NOT_SHOWN: &str = "
        redis_git_sha1 redis_git_dirty redis_build_id arch_bits tcp_port server_time_usec uptime_in_days lru_clock workers_clients
        current_cow_peak current_cow_size current_cow_size_age current_fork_perc current_save_keys_processed
        current_save_keys_total aof_rewrites aof_rewrites_consecutive_failures total_forks total_active_defrag_time
        current_active_defrag_time instantaneous_ops_per_sec instantaneous_input_kbps instantaneous_output_kbps
        instantaneous_input_repl_kbps instantaneous_output_repl_kbps master_replid2
        paused_timeout_milliseconds used_memory_peak_time rdb_saves_consecutive_failures expired_fields expired_keys_active
        expired_subkeys_active slowlog_commands_time_ms_sum slowlog_commands_time_ms_max";

    fn node() -> Arc<Shared<Real>> {
        let mut config = Config::default();
        config.set("appendonly", &["yes".into()], true).expect("a directive");
        let settings = NodeSettings::from(&config);
        crate::node::build(Real::new(Arc::new(MemDisk::new())), config, settings, 1).0
    }

    #[test]
    fn every_exporter_name_has_its_kind() {
        let shared = node();
        shared.observe.events.add("command", 1, 200);
        shared.stats[0].ran(0, 1000);
        shared.stats[0].count_error("ERR".into());
        let info = info::text(&shared, &["all".into()], shared.env.now());
        let mut metrics = all(&shared, &info);
        metrics.add_info(
            "# Replication\nrole:slave\nmaster_link_status:up\nmaster_last_io_seconds_ago:1\nmaster_sync_in_progress:0\n\
             slave_repl_offset:1\nslave_priority:100\nslave0:ip=a,port=1,state=online,offset=1,lag=0\n# Keyspace\n\
             db0:keys=1,expires=0,avg_ttl=0\n",
            1,
        );
        let cluster = ["current_epoch", "known_nodes", "my_epoch", "size", "state", "stats_messages_sent"];
        let slots = ["slots_assigned", "slots_fail", "slots_ok", "slots_pfail", "stats_messages_received"];
        cluster.iter().chain(&slots).for_each(|name| metrics.add_cluster_info(&format!("cluster_{name}:1")));

        let text = metrics.text();
        let types = text.lines().filter_map(|l| l.strip_prefix("# TYPE redis_")).collect::<BTreeSet<_>>();
        let listed = |kind: &str, names: &str| {
            names.split_whitespace().map(|name| format!("{name} {kind}")).collect::<Vec<_>>()
        };
        let mut expected = [listed("gauge", GAUGES), listed("counter", COUNTERS)].concat();
        // The allocator of tests is the system's, which does not count.
        expected.retain(|name| !name.starts_with("allocator_"));
        expected.push("latency_percentiles_usec summary".into());
        expected.push("commands_latencies_usec histogram".into());
        let expected: BTreeSet<&str> = expected.iter().map(String::as_str).collect();
        assert_eq!(
            types.difference(&expected).collect::<Vec<_>>(),
            [&""; 0],
            "the exporter has none of these"
        );
        assert_eq!(expected.difference(&types).collect::<Vec<_>>(), [&""; 0], "the page lacks these");
    }

    #[test]
    fn info_and_metrics_agree() {
        let shared = node();
        let info = info::text(&shared, &[], shared.env.now());
        let page = all(&shared, &info).text();
        let mut undecided = Vec::new();
        let mut compared = 0;
        for (field, value) in info.lines().filter_map(|line| line.split_once(':')) {
            let of = |line: &str| {
                let (name, from) = line.strip_prefix("# HELP ")?.split_once(' ')?;
                (from.split(':').next() == Some(field)).then(|| name.to_string())
            };
            let name = page.lines().find_map(of);
            match name {
                Some(name) if name.ends_with("_state") => {
                    assert!(page.contains(&format!("\n{name}{{state=\"{value}\"}} 1\n")), "{field}\n{page}");
                }
                Some(name) if field == "refused_commands" => {
                    assert!(page.contains(&format!("\n{name}{{commands=\"{value}\"}} 1\n")), "{page}");
                }
                Some(name) => {
                    let value = match value {
                        "ok" => "1",
                        value => value,
                    };
                    assert!(page.lines().any(|l| l == format!("{name} {value}")), "{field}:{value}\n{page}");
                    compared += 1;
                }
                None if value.parse::<f64>().is_err() => {}
                None if NOT_SHOWN.split_whitespace().any(|name| name == field) => {}
                None => undecided.push(field),
            }
        }
        assert_eq!(undecided, [""; 0], "a metric, or a reason to have none");
        assert!(compared > 100, "{compared} fields");
    }
}
