//! The part of the configuration that the engine reads: one immutable value, replaced whole.

#[doc(hidden)]
pub mod graph;
#[doc(hidden)]
pub mod series;

use proto::view::EndpointType;
use storage::{BloomParams, Thresholds};

/// How counters of an LFU policy grow and fall: `lfu-log-factor` and `lfu-decay-time`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lfu {
    /// The higher, the more uses it takes to count as often used.
    pub log_factor: u32,
    /// Minutes after which an unused key counts as used once less; 0: never.
    pub decay_minutes: u32,
}

impl Default for Lfu {
    fn default() -> Lfu {
        Lfu { log_factor: 10, decay_minutes: 1 }
    }
}

/// How a cuckoo filter is made.
#[derive(Clone, Copy, Debug)]
pub struct CuckooOptions {
    /// Items that it is for at first.
    pub capacity: i64,
    /// As in [`storage::CuckooParams`].
    pub bucket_len: u16,
    pub moves_max: u16,
    pub growth: u16,
}

#[derive(Clone, Debug)]
pub struct Settings {
    pub databases: u16,
    pub thresholds: Thresholds,
    /// Bytes of keys and values; 0: no limit.
    pub maxmemory: u64,
    pub maxmemory_policy: EvictionPolicy,
    pub maxmemory_samples: u32,
    pub lfu: Lfu,
    /// Longest string value, in bytes.
    pub proto_max_bulk_len: usize,
    /// Longest sparse HyperLogLog, in bytes.
    pub hll_sparse_max_bytes: usize,
    /// For how long, in s, and how many messages of each producer a new stream remembers.
    pub stream_idmp: (u32, usize),
    /// How a Bloom filter is made where the command does not say it.
    pub bloom: BloomParams,
    /// The same of a cuckoo filter, and how many tables one has to which no item is added.
    pub cuckoo: CuckooOptions,
    pub cuckoo_tables_max: usize,
    pub series: series::SeriesSettings,
    pub graph: graph::GraphSettings,
    /// Expired keys stay, and clients that import see them.
    pub is_importing: bool,
    /// Set of [`notify`] classes; 0: no keyspace notifications.
    pub notify_keyspace_events: u32,
    /// Whether replicas delete with UNLINK instead of DEL.
    pub lazyfree_lazy_expire: bool,
    pub lazyfree_lazy_user_del: bool,
    pub replica_read_only: bool,
    pub replica_serve_stale_data: bool,
    pub cluster_require_full_coverage: bool,
    pub cluster_allow_reads_when_down: bool,
    /// What clients are redirected to.
    pub preferred_endpoint: EndpointType,
    /// Fewest replicas that must be in touch for a write to be taken; 0: any number.
    pub min_replicas_to_write: u32,
    pub active_expire_effort: u8,
    /// Time after which a script that runs is told to clients that wait for it, in ms; 0: never.
    pub busy_reply_threshold_ms: u64,
    /// All clients are told of a slow script, not only those that would have to wait for it.
    pub is_busy_for_all: bool,
    /// Changes from another region wait while they are further in the future than this.
    pub region_clock_max_ms: u64,
    /// Patterns of keys, each with the name of the region that carries out their writes.
    pub region_homes: Vec<(Vec<u8>, String)>,
    /// With regions XADD takes a full id from a client too.
    pub is_region_stream_id_free: bool,
    /// With regions each XREAD acts as with SETTLED.
    pub is_region_stream_read_settled: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            databases: 16,
            thresholds: Thresholds::default(),
            maxmemory: 0,
            maxmemory_policy: EvictionPolicy::NoEviction,
            maxmemory_samples: 5,
            lfu: Lfu::default(),
            proto_max_bulk_len: proto::limits::BULK_BYTES_MAX,
            hll_sparse_max_bytes: 3000,
            stream_idmp: (100, 100),
            bloom: BloomParams::default(),
            cuckoo: CuckooOptions { capacity: 1024, bucket_len: 2, moves_max: 20, growth: 1 },
            cuckoo_tables_max: 32,
            series: Default::default(),
            graph: Default::default(),
            is_importing: false,
            notify_keyspace_events: 0,
            lazyfree_lazy_expire: false,
            lazyfree_lazy_user_del: false,
            replica_read_only: true,
            replica_serve_stale_data: true,
            cluster_require_full_coverage: true,
            cluster_allow_reads_when_down: false,
            preferred_endpoint: EndpointType::Ip,
            min_replicas_to_write: 0,
            active_expire_effort: 1,
            busy_reply_threshold_ms: 5000,
            is_busy_for_all: false,
            region_clock_max_ms: 60_000,
            region_homes: Vec::new(),
            is_region_stream_id_free: false,
            is_region_stream_read_settled: false,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EvictionPolicy {
    NoEviction,
    AllKeysLru,
    AllKeysLfu,
    AllKeysRandom,
    VolatileLru,
    VolatileLfu,
    VolatileRandom,
    VolatileTtl,
    /// Least recently modified: as LRU, but reads leave the access clock alone.
    AllKeysLrm,
    VolatileLrm,
}

impl EvictionPolicy {
    pub const NAMES: &[(&str, EvictionPolicy)] = &[
        ("volatile-lru", EvictionPolicy::VolatileLru),
        ("volatile-lfu", EvictionPolicy::VolatileLfu),
        ("volatile-random", EvictionPolicy::VolatileRandom),
        ("volatile-ttl", EvictionPolicy::VolatileTtl),
        ("allkeys-lru", EvictionPolicy::AllKeysLru),
        ("allkeys-lfu", EvictionPolicy::AllKeysLfu),
        ("allkeys-random", EvictionPolicy::AllKeysRandom),
        ("volatile-lrm", EvictionPolicy::VolatileLrm),
        ("allkeys-lrm", EvictionPolicy::AllKeysLrm),
        ("noeviction", EvictionPolicy::NoEviction),
    ];
    pub fn is_lfu(self) -> bool {
        matches!(self, EvictionPolicy::AllKeysLfu | EvictionPolicy::VolatileLfu)
    }
    pub fn is_lrm(self) -> bool {
        matches!(self, EvictionPolicy::AllKeysLrm | EvictionPolicy::VolatileLrm)
    }
    /// Chooses keys by when or how often they were used.
    pub fn looks_at_use(self) -> bool {
        use EvictionPolicy::*;
        matches!(self, AllKeysLru | AllKeysLfu | VolatileLru | VolatileLfu) || self.is_lrm()
    }
    pub fn is_volatile(self) -> bool {
        use EvictionPolicy::*;
        matches!(self, VolatileLru | VolatileLfu | VolatileRandom | VolatileTtl | VolatileLrm)
    }
}

/// Classes of keyspace notifications, by the letters of `notify-keyspace-events`.
pub mod notify {
    pub const KEYSPACE: u32 = 1 << 0;
    pub const KEYEVENT: u32 = 1 << 1;
    pub const GENERIC: u32 = 1 << 2;
    pub const STRING: u32 = 1 << 3;
    pub const LIST: u32 = 1 << 4;
    pub const SET: u32 = 1 << 5;
    pub const HASH: u32 = 1 << 6;
    pub const ZSET: u32 = 1 << 7;
    pub const EXPIRED: u32 = 1 << 8;
    pub const EVICTED: u32 = 1 << 9;
    pub const STREAM: u32 = 1 << 10;
    pub const KEY_MISS: u32 = 1 << 11;
    pub const MODULE: u32 = 1 << 12;
    pub const NEW: u32 = 1 << 13;
    pub const ARRAY: u32 = 1 << 14;
    pub const OVERWRITTEN: u32 = 1 << 15;
    pub const TYPE_CHANGED: u32 = 1 << 16;
    /// The four kinds of channels that name the fields of a hash.
    pub const SUBKEYSPACE: u32 = 1 << 17;
    pub const SUBKEYEVENT: u32 = 1 << 18;
    pub const SUBKEYSPACE_ITEM: u32 = 1 << 19;
    pub const SUBKEYSPACE_EVENT: u32 = 1 << 20;
    pub const SUBKEYS: u32 = SUBKEYSPACE | SUBKEYEVENT | SUBKEYSPACE_ITEM | SUBKEYSPACE_EVENT;
    /// `A`: everything but misses, and keys that are new or overwritten.
    pub const ALL: u32 =
        GENERIC | STRING | LIST | SET | HASH | ZSET | EXPIRED | EVICTED | STREAM | MODULE | ARRAY;

    pub const LETTERS: &[(char, u32)] = &[
        ('A', ALL),
        ('g', GENERIC),
        ('$', STRING),
        ('l', LIST),
        ('s', SET),
        ('h', HASH),
        ('z', ZSET),
        ('x', EXPIRED),
        ('e', EVICTED),
        ('t', STREAM),
        ('d', MODULE),
        ('a', ARRAY),
        ('n', NEW),
        ('o', OVERWRITTEN),
        ('c', TYPE_CHANGED),
        ('K', KEYSPACE),
        ('E', KEYEVENT),
        ('m', KEY_MISS),
        ('S', SUBKEYSPACE),
        ('T', SUBKEYEVENT),
        ('I', SUBKEYSPACE_ITEM),
        ('V', SUBKEYSPACE_EVENT),
    ];

    /// `None` for a letter that is no class.
    pub fn parse(text: &str) -> Option<u32> {
        text.chars().try_fold(0, |set, c| LETTERS.iter().find(|(l, _)| *l == c).map(|(_, f)| set | f))
    }

    pub fn format(set: u32) -> String {
        let has_all = set & ALL == ALL;
        let is_shown = |f: u32| if f == ALL { has_all } else { set & f == f && !(has_all && ALL & f != 0) };
        LETTERS.iter().filter(|(_, f)| is_shown(*f)).map(|(l, _)| *l).collect()
    }
}
