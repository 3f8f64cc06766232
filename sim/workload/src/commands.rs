//! How each row of the command table takes part in the workload. `sim/tests/workload.rs` fails for a row that is nowhere here.

use engine::Spec;
use engine::spec::{Arg, ArgKind, Handler};

/// Whether clients draw a command from its declared arguments: all that the engine runs on the keys that it names.
pub fn is_drawn(spec: &Spec) -> bool {
    let name = spec.full_name.as_str();
    matches!(spec.command.run, Handler::Keys(_))
        && has_key(spec.command.args)
        && !name.starts_with("region|")
        && !name.starts_with("changes|")
        && !IN_SCENARIOS.contains(&name)
        && !LEFT_OUT.iter().any(|(names, _)| names.contains(&name))
}

fn has_key(args: &[Arg]) -> bool {
    args.iter().any(|arg| arg.kind == ArgKind::Key || has_key(arg.children))
}

/// Whether every server that holds the same data gives the same reply.
pub(crate) fn is_reply_exact(spec: &Spec) -> bool {
    /// Their replies tell of encodings, of memory, of the time, or of the way through a graph.
    const INEXACT: [&str; 9] =
        ["object|", "memory|", "xinfo|", "json.debug", "arinfo", "vinfo", "vlinks", "vsim", "xreadgroup"];
    spec.command.time_unit_ms == 0
        && !spec.command.tips.contains(&"nondeterministic_output")
        && !INEXACT.iter().any(|name| spec.full_name.starts_with(name))
}

/// Commands that the steps, the operator, the checks and the plans send in an order of their own.
#[rustfmt::skip]
pub const IN_SCENARIOS: &[&str] = &[
    "multi", "exec", "watch", "wait", "move", "swapdb", "asking", "readonly", "keys", "dbsize",
    "flushall", "flushdb", "eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro", "script|load",
    "function|load", "ft.create", "ft.search", "ft.aggregate", "migrate", "bgsave", "bgrewriteaof", "save",
    "shutdown", "info", "config|set", "mirror|reset", "cluster|addslotsrange", "cluster|meet",
    "cluster|replicate", "cluster|failover", "cluster|nodes", "cluster|migrateslots",
    "cluster|getslotmigrations", "cluster|setslot", "cluster|getkeysinslot", "cluster|cancelslotmigrations",
    "region|create", "region|join", "region|forget", "ts.createrule", "ts.deleterule",
];

/// Commands that change no key. A client sends them to any node beside the others; the node has to survive them. The index `side`
/// comes and goes.
pub const ASIDE: &str = "\
FT.CREATE side PREFIX 1 hash: SCHEMA m0 TEXT tag TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2
FT.ALTER side SCHEMA ADD m1 TEXT
FT.DROPINDEX side
FT.ALIASADD other side
FT.ALIASUPDATE other side
FT.ALIASDEL other
FT._CREATEIFNX side PREFIX 1 hash: SCHEMA m0 TEXT
FT._ALTERIFNX side SCHEMA ADD m1 TEXT
FT._ALIASADDIFNX other side
FT._ALIASDELIFX other
FT._DROPINDEXIFX side
FT._DROPIFX side KEEPDOCS
FT.DROP side KEEPDOCS
FT.SYNUPDATE side group m0 m1
FT.SYNDUMP side
FT.DICTADD words one two
FT.DICTDEL words one
FT.DICTDUMP words
FT.SPELLCHECK side m9
FT.TAGVALS hashes tag
FT.INFO hashes
FT._LIST
FT.EXPLAIN hashes @n:[1,9]
FT.EXPLAINCLI hashes @tag:{t1}
FT.PROFILE hashes SEARCH QUERY @tag:{t1}
FT.HYBRID hashes SEARCH @tag:{t1} VSIM @v $v PARAMS 2 v 0123456789abcdef
FT.AGGREGATE hashes * LOAD 1 @n WITHCURSOR COUNT 2 MAXIDLE 100
FT.CURSOR READ hashes 1
FT.CURSOR DEL hashes 1
FT.CURSOR GC hashes 0
FT.CONFIG GET TIMEOUT
FT.CONFIG SET MINPREFIX 2
TS.QUERYINDEX m0=(m0,m1)
TS.QUERYLABELS VALUES m0
TS.MGET LATEST FILTER m0=m1
TS.MRANGE - + AGGREGATION twa 500 FILTER m0=(m0,m2) GROUPBY m0 REDUCE max
TS.MREVRANGE - + LATEST COUNT 3 SELECTED_LABELS m0 FILTER m0=m0
GRAPH.LIST
GRAPH.INFO
GRAPH.CONFIG GET *
GRAPH.CONFIG SET MAX_QUEUED_QUERIES 2000
RANDOMKEY
SCAN 0 COUNT 100
KEYS hash:*
CLUSTERSCAN 0
PUBLISH news hello
SPUBLISH news hello
PUBSUB CHANNELS
PUBSUB NUMPAT
PUBSUB NUMSUB news
PUBSUB SHARDCHANNELS
PUBSUB SHARDNUMSUB news
WAITAOF 0 0 10
DISCARD
UNWATCH
READWRITE
SCRIPT FLUSH
SCRIPT EXISTS 0
SCRIPT SHOW 0
FUNCTION LIST
FUNCTION DUMP
FUNCTION STATS
FUNCTION DELETE workload
FUNCTION FLUSH
PING
ECHO hello
TIME
ROLE
LASTSAVE
MEMORY STATS
MEMORY DOCTOR
MIRROR STATUS
MIRROR DIFFS
CLUSTER INFO
CLUSTER MYID
CLUSTER MYSHARDID
CLUSTER SLOTS
CLUSTER SHARDS
CLUSTER LINKS
CLUSTER EXPLAIN
CLUSTER HISTORY
CLUSTER KEYSLOT key
CLUSTER COUNTKEYSINSLOT 0
CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 3
CLUSTER MIGRATION STATUS ALL
CLUSTER DIGEST SLOTS 0 16383
CLUSTER SAVECONFIG";

/// Commands that no client sends, with the reason. The name of a container stands for its other subcommands.
pub const LEFT_OUT: [(&[&str], &str); 10] = [
    (
        &["ft.add", "ft.del", "ft.get", "ft.mget"],
        "they are old names for HSET, DEL and HGETALL, and are replicated as these",
    ),
    (&["changes"], "nodes send them to each other in runs with a change feed"),
    (&["region"], "regions send them to each other, or they show or set up regions and use no key"),
    (
        &["psync", "replconf", "restore-asking", "graph.apply", "cluster|syncslots"],
        "nodes send them to each other during full syncs and slot moves",
    ),
    (
        &["acl", "auth", "hello", "client", "quit", "reset", "select", "monitor", "script|debug"],
        "they are about users or about one connection",
    ),
    (
        &["subscribe", "unsubscribe", "psubscribe", "punsubscribe", "ssubscribe", "sunsubscribe"],
        "no promise is made for messages",
    ),
    (
        &[
            "command",
            "commandlog",
            "slowlog",
            "latency",
            "hotkeys",
            "observe",
            "memory",
            "module",
            "config",
            "lolwut",
            "pfselftest",
        ],
        "they show or set up the server, and use no key",
    ),
    (&["debug"], "it is switched off in production"),
    (
        &[
            "backup",
            "sentinel",
            "cluster|drained",
            "sync",
            "replicaof",
            "slaveof",
            "failover",
            "script|kill",
            "function|kill",
            "function|restore",
        ],
        "tests with real processes have scenarios of their own for them",
    ),
    (
        &[
            "cluster|addslots",
            "cluster|delslots",
            "cluster|delslotsrange",
            "cluster|flushslots",
            "cluster|flushslot",
            "trimslots",
            "cluster|forget",
            "cluster|reset",
            "cluster|drain",
            "cluster|bumpepoch",
            "cluster|set-config-epoch",
            "cluster|config",
            "cluster|route",
            "cluster|hop",
            "cluster|await",
            "cluster|subscribers",
            "cluster|replicas",
            "cluster|slaves",
            "cluster|count-failure-reports",
        ],
        "they change or show who is in the cluster, which the mesh simulates",
    ),
];
