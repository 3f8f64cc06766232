//! The values in force, typed: made from the table whenever it changes.

use super::Config;
use super::bytes::to_bytes;
use super::host::host_and_port;
use engine::Settings;
use engine::keys::lru::Lfu;
use engine::settings::{CuckooOptions, EvictionPolicy, notify};
use gossip::care::Heal;
use proto::view::EndpointType;
use storage::{BloomParams, Entry, Kind, Thresholds};
use trust::identity::NameKind;

/// The second system that gets commands as well.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MirrorSettings {
    pub target: Option<(String, u16)>,
    pub user: String,
    pub password: String,
    pub percent: u8,
    pub queue_bytes: usize,
}

/// The directives for links to other regions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegionSettings {
    pub user: String,
    pub password: String,
    pub is_tls: bool,
    pub address_map: String,
    /// `region-home`, as it is written.
    pub homes: String,
    pub batch: std::time::Duration,
    pub window_bytes: usize,
    pub is_causal: bool,
    pub is_compressed: bool,
    /// 0: a tenth of the memory.
    pub ledger_bytes_max: u64,
}

/// Which values leave memory for `cold-dir`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ColdSettings {
    /// Per cent of `maxmemory`.
    pub from: u64,
    /// Bytes on the disk; 0: what it has, less a tenth of it.
    pub size: u64,
    /// Bytes of memory that a value has to free.
    pub value_min: usize,
    pub may_use_io_uring: bool,
    /// Values of these types and keys stay.
    pub kinds_kept: Vec<Kind>,
    pub patterns_kept: Vec<Vec<u8>>,
    /// `cold-base thin`.
    pub is_base_thin: bool,
}

impl ColdSettings {
    fn from(config: &Config) -> ColdSettings {
        let num = |name: &str| config.get(name).parse().expect("checked when it was set");
        let kind_of = |word: &str| {
            let name = word.strip_prefix("type:")?;
            Kind::ALL.into_iter().find(|kind| kind.name() == name)
        };
        let words = || config.get("cold-except").split_whitespace();
        ColdSettings {
            from: num("cold-from"),
            size: num("cold-size"),
            value_min: num("cold-value-min") as usize,
            may_use_io_uring: config.get("cold-io-uring") == "yes",
            is_base_thin: config.get("cold-base") == "thin",
            kinds_kept: words().filter_map(kind_of).collect(),
            patterns_kept: words().filter(|word| kind_of(word).is_none()).map(to_bytes).collect(),
        }
    }
    /// Whether the value of a key may leave memory.
    pub fn may_leave(&self, entry: &Entry<'_>) -> bool {
        let is_kept = |pattern: &Vec<u8>| engine::text::glob::matches(pattern, entry.key(), false);
        entry.gain() >= self.value_min
            && !self.kinds_kept.contains(&entry.kind())
            && !self.patterns_kept.iter().any(is_kept)
    }
}

/// What the node reads of its configuration.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    pub engine: Settings,
    pub port: u16,
    pub tls_port: u16,
    pub is_replication_tls: bool,
    pub is_mirror_tls: bool,
    pub is_upstream_tls: bool,
    pub is_cluster_tls: bool,
    pub is_http_tls: bool,
    pub is_router_tls: bool,
    pub is_sentinel_tls: bool,
    /// `tls-auto-reload-interval`.
    pub tls_reload_s: u64,
    pub bind: Vec<String>,
    pub workers: usize,
    /// 0: as many as is best.
    pub workers_active: usize,
    /// `worker-rest-us`.
    pub rest: std::time::Duration,
    pub maxclients: usize,
    /// `acl-pubsub-default allchannels`.
    pub has_all_channels_by_default: bool,
    pub acl_log_max: usize,
    /// Limits of what is slow (in us), a large request and a large reply (in bytes); negative: none.
    pub log_limits: [i64; 3],
    pub log_lens: [usize; 3],
    /// Arguments that these logs keep of a command, and bytes of each.
    pub log_entry_max: (usize, usize),
    /// `tls-auth-clients-user`.
    pub certificate_user: Option<NameKind>,
    /// `aof-timestamp-enabled`.
    pub has_aof_times: bool,
    /// 0: spikes are not kept.
    pub latency_threshold_ms: u64,
    pub is_latency_tracked: bool,
    /// See [`crate::observe::census`].
    pub has_census: bool,
    /// Bytes of all clients' buffers; 0: any number.
    pub clients_bytes_max: usize,
    /// 0: any number.
    pub tracking_keys_max: usize,
    pub latency_percentiles: Vec<f64>,
    pub masterauth: String,
    pub masteruser: String,
    pub mirror: MirrorSettings,
    pub regions: RegionSettings,
    pub cold: ColdSettings,
    /// `router-upstream`.
    pub upstream: Option<(String, u16)>,
    pub is_protected: bool,
    pub timeout_s: u64,
    pub query_bytes_max: usize,
    pub output_limits: [OutputLimit; 3],
    pub dbfilename: String,
    pub save: Vec<(u64, u64)>,
    pub stop_writes_on_save_error: bool,
    pub is_rdb_compressed: bool,
    pub is_rdb_checked: bool,
    pub is_rdb_for_redisearch: bool,
    pub rdb_version: u32,
    /// `rdb-skip-unknown`.
    pub is_unknown_skipped: bool,
    pub appendonly: bool,
    pub appendfsync: Fsync,
    pub appenddirname: String,
    pub appendfilename: String,
    pub aof_load_truncated: bool,
    pub aof_corrupt_tail_bytes_max: u64,
    pub aof_rewrite_percentage: u64,
    pub aof_rewrite_min_bytes: u64,
    pub backlog_bytes: usize,
    pub backlog_ttl_s: u64,
    pub repl_ping_s: u64,
    pub repl_timeout_s: u64,
    pub replica_priority: u64,
    pub diskless_load: DisklessLoad,
    /// `rdb-del-sync-files`, or `restore-from`, which that old file would turn off.
    pub is_sync_file_removed: bool,
    pub replica_announce_ip: String,
    pub replica_announce_port: u16,
    pub min_replicas_max_lag_s: u64,
    pub is_cluster: bool,
    pub node_timeout_ms: u64,
    /// `port-face plain`
    pub is_port_plain: bool,
    /// `router-hold`
    pub router_hold_ms: u64,
    /// `cluster-replica-validity-factor`.
    pub replica_validity_factor: u64,
    /// `cluster-migration-barrier`; `None`: `cluster-allow-replica-migration no`.
    pub migration_barrier: Option<usize>,
    pub heal: Heal,
    /// `spare`
    pub is_spare: bool,
    /// `cluster-role-balance`
    pub has_role_balance: bool,
    /// `cluster-placement strict`
    pub is_placement_strict: bool,
    pub is_across_regions: bool,
    pub cluster_port: u16,
    pub cluster_config_file: String,
    pub cluster_secret: String,
    pub cluster_secret_also: String,
    pub cluster_seeds: String,
    pub cluster_shards: usize,
    pub cluster_replicas: usize,
    pub are_users_and_functions_shared: bool,
    pub announce_ip: String,
    pub announce_port: u16,
    pub announce_tls_port: u16,
    pub announce_bus_port: u16,
    pub announce_hostname: String,
    pub availability_zone: String,
    pub router_port: u16,
    pub sentinel_port: u16,
    /// What clients of Sentinel call the cluster.
    pub sentinel_name: String,
    pub may_fail_over: bool,
    pub durability: Durability,
    pub min_in_sync: usize,
    pub shutdown_timeout_s: u64,
    pub hz: u64,
    /// Seconds after which the other side of a silent connection is looked for; 0: never.
    pub keepalive_s: u32,
    pub save_delay_us: u64,
    pub load_delay_us: u64,
    /// Bytes of a file that are loaded before others may take the exclusive global lock.
    pub load_events_bytes: usize,
    pub may_debug: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fsync {
    EverySecond,
    Always,
    No,
}

/// `repl-diskless-load`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DisklessLoad {
    Disabled,
    OnEmptyDb,
    SwapDb,
    FlushDb,
}

/// What must hold before a reply leaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    Async,
    InSync,
    InSyncFsync,
}

/// Limits of unsent replies; 0: none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OutputLimit {
    pub hard_bytes: u64,
    pub soft_bytes: u64,
    pub soft_s: u64,
}

impl NodeSettings {
    /// It writes neither snapshots nor an append-only file by itself.
    pub(crate) fn saves_nothing(&self) -> bool {
        self.save.is_empty() && !self.appendonly
    }

    /// How long a member of the in-sync set may hold up acknowledgements before it is dropped.
    // Choice: a quarter of the time after which nodes are replaced, never more than a second.
    pub fn in_sync_lag(&self) -> std::time::Duration {
        std::time::Duration::from_millis((self.node_timeout_ms / 4).clamp(250, 1000))
    }
    /// For a node of a cluster.
    pub(crate) fn check_durability(&self) -> Result<(), String> {
        if self.durability == Durability::InSyncFsync && !self.appendonly {
            return Err("durability in-sync-fsync needs appendonly yes".into());
        }
        Ok(())
    }
}

impl NodeSettings {
    /// Reads the typed values. The table has checked them already.
    pub fn from(config: &Config) -> NodeSettings {
        let int = |name: &str| config.get(name).parse::<i64>().expect("checked when it was set");
        let num = |name: &str| config.get(name).parse::<u64>().expect("checked when it was set");
        let flag = |name: &str| config.get(name) == "yes";
        let text = |name: &str| config.get(name).to_string();
        let numbers = |name: &str| -> Vec<u64> {
            config.get(name).split_whitespace().filter_map(|w| w.parse().ok()).collect()
        };
        let is_cluster = flag("cluster-enabled");
        let policy = config.get("maxmemory-policy");
        let engine = Settings {
            databases: int(if is_cluster { "cluster-databases" } else { "databases" }) as u16,
            thresholds: Thresholds {
                hash_max_listpack_entries: num("hash-max-listpack-entries") as usize,
                hash_max_listpack_value: num("hash-max-listpack-value") as usize,
                list_max_listpack_size: int("list-max-listpack-size") as i32,
                set_max_intset_entries: num("set-max-intset-entries") as usize,
                zset_max_listpack_entries: num("zset-max-listpack-entries") as usize,
                zset_max_listpack_value: num("zset-max-listpack-value") as usize,
                stream_node_max_bytes: num("stream-node-max-bytes") as usize,
                stream_node_max_entries: num("stream-node-max-entries") as usize,
                ..Thresholds::default()
            },
            maxmemory: num("maxmemory"),
            maxmemory_policy: EvictionPolicy::NAMES.iter().find(|(n, _)| *n == policy).expect("checked").1,
            maxmemory_samples: int("maxmemory-samples") as u32,
            lfu: Lfu {
                log_factor: int("lfu-log-factor") as u32,
                decay_minutes: int("lfu-decay-time") as u32,
            },
            proto_max_bulk_len: num("proto-max-bulk-len") as usize,
            hll_sparse_max_bytes: num("hll-sparse-max-bytes") as usize,
            stream_idmp: (int("stream-idmp-duration") as u32, int("stream-idmp-maxsize") as usize),
            bloom: BloomParams {
                capacity: num("bf-initial-size"),
                error_rate: config.get("bf-error-rate").parse().expect("checked"),
                growth: int("bf-expansion-factor").max(1) as u32,
                is_fixed: int("bf-expansion-factor") == 0,
            },
            cuckoo: CuckooOptions {
                capacity: num("cf-initial-size") as i64,
                bucket_len: int("cf-bucket-size") as u16,
                moves_max: int("cf-max-iterations") as u16,
                growth: int("cf-expansion-factor") as u16,
            },
            cuckoo_tables_max: int("cf-max-expansions") as usize,
            series: super::series::settings(config, is_cluster),
            graph: super::graph::settings(config),
            is_importing: flag("import-mode"),
            notify_keyspace_events: notify::parse(config.get("notify-keyspace-events")).expect("checked"),
            lazyfree_lazy_expire: flag("lazyfree-lazy-expire"),
            lazyfree_lazy_user_del: flag("lazyfree-lazy-user-del"),
            replica_read_only: flag("replica-read-only"),
            replica_serve_stale_data: flag("replica-serve-stale-data"),
            cluster_require_full_coverage: flag("cluster-require-full-coverage"),
            cluster_allow_reads_when_down: flag("cluster-allow-reads-when-down"),
            preferred_endpoint: match config.get("cluster-preferred-endpoint-type") {
                "hostname" => EndpointType::Hostname,
                "unknown-endpoint" => EndpointType::Unknown,
                _ => EndpointType::Ip,
            },
            min_replicas_to_write: int("min-replicas-to-write") as u32,
            active_expire_effort: int("active-expire-effort") as u8,
            busy_reply_threshold_ms: num("busy-reply-threshold"),
            is_busy_for_all: config.get("busy-reply-scope") == "node",
            region_clock_max_ms: num("region-clock-max") * 1000,
            is_region_stream_id_free: config.get("region-stream-ids") == "any",
            is_region_stream_read_settled: config.get("region-stream-reads") == "settled",
            region_homes: pairs(config.get("region-home"))
                .map(|(pattern, home)| (to_bytes(pattern), home.into()))
                .collect(),
        };
        NodeSettings {
            engine,
            port: int("port") as u16,
            tls_port: int("tls-port") as u16,
            is_replication_tls: flag("tls-replication"),
            is_mirror_tls: flag("tls-mirror"),
            is_upstream_tls: flag("tls-upstream"),
            is_cluster_tls: flag("tls-cluster"),
            is_http_tls: flag("tls-http"),
            is_router_tls: flag("tls-router"),
            is_sentinel_tls: flag("tls-sentinel"),
            tls_reload_s: num("tls-auto-reload-interval"),
            bind: config.get("bind").split_whitespace().map(String::from).collect(),
            workers: int("workers") as usize,
            workers_active: int("workers-active") as usize,
            rest: std::time::Duration::from_micros(num("worker-rest-us")),
            maxclients: num("maxclients") as usize,
            has_all_channels_by_default: config.get("acl-pubsub-default") == "allchannels",
            acl_log_max: num("acllog-max-len") as usize,
            log_limits: [
                int("slowlog-log-slower-than"),
                int("commandlog-request-larger-than"),
                int("commandlog-reply-larger-than"),
            ],
            log_lens: [
                num("slowlog-max-len") as usize,
                num("commandlog-large-request-max-len") as usize,
                num("commandlog-large-reply-max-len") as usize,
            ],
            log_entry_max: (
                num("slowlog-entry-max-argc") as usize,
                num("slowlog-entry-max-string-len") as usize,
            ),
            certificate_user: match config.get("tls-auth-clients-user") {
                "CN" => Some(NameKind::Common),
                "URI" => Some(NameKind::Uri),
                _ => None,
            },
            has_aof_times: flag("aof-timestamp-enabled"),
            latency_threshold_ms: num("latency-monitor-threshold"),
            is_latency_tracked: flag("latency-tracking"),
            has_census: flag("key-census"),
            clients_bytes_max: match config.get("maxmemory-clients").strip_suffix('%') {
                Some(percent) => {
                    let percent: u128 = percent.parse().expect("checked when it was set");
                    (num("maxmemory") as u128 * percent / 100) as usize
                }
                None => num("maxmemory-clients") as usize,
            },
            tracking_keys_max: num("tracking-table-max-keys") as usize,
            latency_percentiles: config
                .get("latency-tracking-info-percentiles")
                .split_whitespace()
                .filter_map(|p| p.parse().ok())
                .collect(),
            masterauth: text("masterauth"),
            upstream: host_and_port(config.get("router-upstream")),
            cold: ColdSettings::from(config),
            mirror: MirrorSettings {
                target: host_and_port(config.get("mirror-target")),
                user: text("mirror-user"),
                password: text("mirror-auth"),
                percent: num("mirror-percent") as u8,
                queue_bytes: num("mirror-queue-bytes") as usize,
            },
            regions: RegionSettings {
                user: text("region-user"),
                password: text("region-password"),
                is_tls: flag("tls-region"),
                address_map: text("region-address-map"),
                homes: text("region-home"),
                batch: std::time::Duration::from_millis(num("region-batch-ms")),
                window_bytes: num("region-window") as usize,
                is_compressed: config.get("region-compression") == "zstd",
                is_causal: flag("region-causal"),
                ledger_bytes_max: num("region-ledger-max"),
            },
            masteruser: text("masteruser"),
            is_protected: flag("protected-mode"),
            timeout_s: num("timeout"),
            query_bytes_max: num("client-query-buffer-limit") as usize,
            output_limits: output_limits(config.get("client-output-buffer-limit")),
            dbfilename: text("dbfilename"),
            save: numbers("save").as_chunks::<2>().0.iter().map(|c| (c[0], c[1])).collect(),
            stop_writes_on_save_error: flag("stop-writes-on-bgsave-error"),
            is_rdb_compressed: flag("rdbcompression"),
            is_rdb_checked: flag("rdbchecksum"),
            is_rdb_for_redisearch: flag("rdb-redisearch"),
            rdb_version: int("rdb-version") as u32,
            is_unknown_skipped: flag("rdb-skip-unknown"),
            appendonly: flag("appendonly"),
            appendfsync: match config.get("appendfsync") {
                "always" => Fsync::Always,
                // A promise that copies are on disk does not allow to put syncing off.
                _ if config.get("durability") == "in-sync-fsync" => Fsync::Always,
                "no" => Fsync::No,
                _ => Fsync::EverySecond,
            },
            appenddirname: text("appenddirname"),
            appendfilename: text("appendfilename"),
            aof_load_truncated: flag("aof-load-truncated"),
            aof_corrupt_tail_bytes_max: num("aof-load-corrupt-tail-max-size"),
            aof_rewrite_percentage: num("auto-aof-rewrite-percentage"),
            aof_rewrite_min_bytes: num("auto-aof-rewrite-min-size"),
            backlog_bytes: num("repl-backlog-size") as usize,
            backlog_ttl_s: num("repl-backlog-ttl"),
            repl_ping_s: num("repl-ping-replica-period"),
            repl_timeout_s: num("repl-timeout"),
            replica_priority: num("replica-priority"),
            diskless_load: match config.get("repl-diskless-load") {
                "on-empty-db" => DisklessLoad::OnEmptyDb,
                "swapdb" => DisklessLoad::SwapDb,
                "flushdb" | "flush-before-load" => DisklessLoad::FlushDb,
                _ => DisklessLoad::Disabled,
            },
            is_sync_file_removed: flag("rdb-del-sync-files") || !config.get("restore-from").is_empty(),
            replica_announce_ip: text("replica-announce-ip"),
            replica_announce_port: int("replica-announce-port") as u16,
            min_replicas_max_lag_s: num("min-replicas-max-lag"),
            is_cluster,
            node_timeout_ms: num("cluster-node-timeout").max(100),
            is_port_plain: config.get("port-face") == "plain",
            router_hold_ms: match num("router-hold") {
                // A failover takes as long as the node timeout. Clients wait for 10 s at most when they are told of one.
                0 => (num("cluster-node-timeout") + 1000).min(10_000),
                ms => ms,
            },
            replica_validity_factor: num("cluster-replica-validity-factor"),
            migration_barrier: flag("cluster-allow-replica-migration")
                .then(|| num("cluster-migration-barrier") as usize),
            heal: match config.get("heal") {
                "yes" => Heal::Yes,
                "no" => Heal::No,
                _ => Heal::Advise,
            },
            is_spare: flag("spare"),
            has_role_balance: flag("cluster-role-balance"),
            is_placement_strict: config.get("cluster-placement") == "strict",
            is_across_regions: flag("cluster-across-regions"),
            cluster_port: match int("cluster-port") as u16 {
                // Beside the port that nodes know each other by.
                0 => {
                    let base = if flag("tls-cluster") { "tls-port" } else { "port" };
                    (int(base) as u16).saturating_add(10000)
                }
                port => port,
            },
            cluster_config_file: text("cluster-config-file"),
            cluster_secret: text("cluster-secret"),
            cluster_secret_also: text("cluster-secret-also"),
            cluster_seeds: text("cluster-seeds"),
            cluster_shards: num("cluster-shards") as usize,
            cluster_replicas: num("cluster-replicas") as usize,
            are_users_and_functions_shared: flag("cluster-share-users-and-functions"),
            announce_ip: text("cluster-announce-ip"),
            announce_port: int("cluster-announce-port") as u16,
            announce_tls_port: int("cluster-announce-tls-port") as u16,
            announce_bus_port: int("cluster-announce-bus-port") as u16,
            announce_hostname: text("cluster-announce-hostname"),
            availability_zone: text("availability-zone"),
            router_port: int("router-port") as u16,
            sentinel_port: int("sentinel-port") as u16,
            sentinel_name: text("sentinel-name"),
            may_fail_over: !flag("cluster-replica-no-failover") && num("replica-priority") != 0,
            durability: match config.get("durability") {
                "in-sync" => Durability::InSync,
                "in-sync-fsync" => Durability::InSyncFsync,
                _ => Durability::Async,
            },
            min_in_sync: num("min-in-sync") as usize,
            shutdown_timeout_s: num("shutdown-timeout"),
            hz: num("hz"),
            keepalive_s: int("tcp-keepalive") as u32,
            save_delay_us: int("rdb-key-save-delay").max(0) as u64,
            load_events_bytes: int("loading-process-events-interval-bytes").max(1) as usize,
            load_delay_us: int("key-load-delay").max(0) as u64,
            may_debug: config.get("enable-debug-command") != "no",
        }
    }
}

/// The words of a text, two by two.
fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split_whitespace().step_by(2).zip(text.split_whitespace().skip(1).step_by(2))
}

/// Limits of normal clients, replicas and subscribers.
fn output_limits(text: &str) -> [OutputLimit; 3] {
    let words: Vec<&str> = text.split_whitespace().collect();
    let mut limits = [OutputLimit::default(); 3];
    for class in words.as_chunks::<4>().0 {
        let place = match class[0] {
            "normal" => 0,
            "slave" => 1,
            _ => 2,
        };
        let number = |i: usize| class[i].parse().unwrap_or(0);
        limits[place] = OutputLimit { hard_bytes: number(1), soft_bytes: number(2), soft_s: number(3) };
    }
    limits
}
