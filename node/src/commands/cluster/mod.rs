//! CLUSTER: what the cluster looks like and how it is changed. What is shown derives from one view; what is changed is a
//! decision of the quorum.

mod change;
pub(super) mod digest;
mod explain;
mod findings;
mod flush_slot;
mod migration;
mod route;
pub mod settings;
mod show;

pub use show::info_text;
mod slot_stats;

use crate::client::registry::Door;
use crate::env::Env;
use crate::worker::host::{Functions, HostCx};
use engine::spec::{Arg, Command, FlowCommand, Group, Handler, KeySpec, flag, key};
use engine::{Error, HostOutcome};
use proto::{ClusterView, NodeId, Slot};

type Outcome = Result<HostOutcome, Error>;

const SHOW: Command = Command {
    group: Group::Cluster,
    since: "3.0.0",
    complexity: "O(N) for a cluster of N nodes",
    arity: 2,
    flags: flag::STALE | flag::LOADING,
    run: Handler::Host,
    ..Command::BASE
};
const CHANGE: Command = Command {
    complexity: "One decision of the voters.",
    flags: flag::ADMIN | flag::STALE | flag::NO_ASYNC_LOADING | flag::NO_MULTI,
    ..SHOW
};
/// What routers send on their own account.
const INTERNAL: u64 = flag::ADMIN | flag::STALE | flag::LOADING | flag::NOSCRIPT | flag::FOR_ROUTER;
/// As redis-cli repairs a cluster, in transactions.
const CHANGE_IN_MULTI: Command = Command { flags: CHANGE.flags & !flag::NO_MULTI | flag::LATER, ..CHANGE };
const SLOT_LIST: &[Arg] = &[Arg::integer("slot").multiple()];
const SLOT_RANGES: &[Arg] =
    &[Arg::block("range", &[Arg::integer("start-slot"), Arg::integer("end-slot")]).multiple()];

pub static COMMANDS: &[Command] = &[Command {
    name: "cluster",
    summary: "Groups the commands that show and change the cluster.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    run: Handler::Container,
    subcommands: &[
        Command {
            name: "addslots",
            summary: "Makes this node the owner of slots that have none.",
            arity: -3,
            args: SLOT_LIST,
            ..CHANGE_IN_MULTI
        },
        Command {
            name: "addslotsrange",
            summary: "Makes this node the owner of ranges of slots that have none.",
            since: "7.0.0",
            arity: -4,
            args: SLOT_RANGES,
            ..CHANGE_IN_MULTI
        },
        Command {
            name: "bumpepoch",
            summary: "Raises the config epoch that this node shows.",
            ..CHANGE_IN_MULTI
        },
        Command {
            name: "cancelslotmigrations",
            summary: "Cancels all slot migrations that this node sends.",
            since: "9.0.0",
            ..CHANGE
        },
        Command {
            name: "config",
            summary: "Returns or sets directives that all nodes of the cluster share.",
            since: "8.0.0",
            arity: -4,
            args: &[Arg::one_of(
                "action",
                &[
                    Arg::string("pattern").token("GET").multiple(),
                    Arg::block("set", &[Arg::string("parameter"), Arg::string("value")])
                        .token("SET")
                        .multiple(),
                    Arg::string("parameter").token("UNSET").multiple(),
                ],
            )],
            is_secret: Some(proto::secrets::cluster_config),
            ..CHANGE
        },
        Command {
            name: "count-failure-reports",
            flags: SHOW.flags | flag::ADMIN,
            summary: "Says how many reports there are that a node has failed.",
            arity: 3,
            args: &[Arg::string("node-id")],
            ..SHOW
        },
        Command {
            name: "countkeysinslot",
            summary: "Counts the keys that this node has in one slot.",
            complexity: "O(1)",
            arity: 3,
            args: &[Arg::integer("slot")],
            ..SHOW
        },
        Command {
            name: "delslots",
            summary: "Leaves slots without an owner.",
            arity: -3,
            args: SLOT_LIST,
            ..CHANGE_IN_MULTI
        },
        Command {
            name: "delslotsrange",
            summary: "Leaves ranges of slots without an owner.",
            since: "7.0.0",
            arity: -4,
            args: SLOT_RANGES,
            ..CHANGE_IN_MULTI
        },
        Command {
            name: "digest",
            summary: "Returns digests of slots and keys, by which copies are compared, and checks indexes.",
            complexity: "O(N) where N is the size of the values that are looked at",
            since: "8.0.0",
            arity: -3,
            flags: flag::ADMIN | flag::STALE | flag::NOSCRIPT | flag::NO_MULTI,
            args: digest::ARGS,
            tips: &["nondeterministic_output"],
            ..SHOW
        },
        Command {
            name: "drain",
            summary: "Makes the cluster take all roles from a node or a zone, or stops that.",
            since: "8.0.0",
            arity: -4,
            args: &[
                Arg::one_of(
                    "what",
                    &[Arg::string("zone").token("ZONE"), Arg::string("node-id").token("NODE")],
                ),
                Arg::word("stop", "STOP").optional(),
            ],
            ..CHANGE
        },
        Command {
            name: "explain",
            summary: "Returns what is wrong with the cluster or one fault away from it, why, and what helps.",
            since: "8.0.0",
            arity: -2,
            args: &[Arg::one_of(
                "question",
                &[
                    Arg::string("slot-or-id").token("SHARD"),
                    Arg::string("node-id").token("LOSS"),
                    Arg::block(
                        "loss-of-zone",
                        &[Arg::word("loss", "LOSS"), Arg::string("zone").token("ZONE")],
                    ),
                ],
            )
            .optional()],
            flags: SHOW.flags | flag::ADMIN | flag::NO_MULTI,
            ..SHOW
        },
        Command {
            name: "failover",
            summary: "Makes a replica the primary of its shard.",
            arity: -2,
            args: &[Arg::one_of(
                "options",
                &[Arg::word("force", "FORCE"), Arg::word("takeover", "TAKEOVER")],
            )
            .optional()],
            ..CHANGE
        },
        Command {
            name: "flushslot",
            summary: "Empties one slot of its keys.",
            complexity: "O(N) for a slot with N keys",
            since: "9.0.0",
            arity: -3,
            flags: flag::ADMIN | flag::WRITE | flag::WHOLE_DB | flag::NO_MULTI | flag::LOGGED,
            acl: engine::spec::acl::KEYSPACE,
            args: &[
                Arg::integer("slot"),
                Arg::one_of("flush-type", &[Arg::word("async", "ASYNC"), Arg::word("sync", "SYNC")])
                    .optional(),
            ],
            ..CHANGE
        },
        Command { name: "flushslots", summary: "Makes this node give up every slot that it owns.", ..CHANGE },
        Command {
            name: "forget",
            summary: "Ends the membership of another node.",
            arity: 3,
            args: &[Arg::string("node-id")],
            ..CHANGE
        },
        Command {
            name: "getkeysinslot",
            summary: "Lists keys that this node has in one slot, up to a count.",
            complexity: "O(N) for N keys in the reply",
            arity: 4,
            args: &[Arg::integer("slot"), Arg::integer("count")],
            ..SHOW
        },
        Command {
            name: "getslotmigrations",
            summary: "Returns the slot migrations that this node knows of.",
            since: "9.0.0",
            ..SHOW
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            since: "5.0.0",
            ..SHOW
        },
        Command {
            name: "history",
            summary: "Returns what happened to the cluster: times in ms, and sentences.",
            since: "8.0.0",
            arity: -2,
            args: &[Arg::integer("count").optional()],
            ..SHOW
        },
        Command {
            name: "info",
            summary: "Says whether the cluster is up, and counts its slots and nodes.",
            complexity: "O(1)",
            ..SHOW
        },
        Command {
            name: "keyslot",
            summary: "Computes to which slot a key belongs.",
            complexity: "O(N) for a key of N bytes",
            arity: 3,
            args: &[Arg::string("key")],
            ..SHOW
        },
        Command { name: "links", summary: "Returns a list of all bus links.", since: "7.0.0", ..SHOW },
        Command {
            name: "meet",
            summary: "Makes two clusters one.",
            arity: -4,
            args: &[
                Arg::string("ip"),
                Arg::integer("port"),
                Arg::integer("cluster-bus-port").since("4.0.0").optional(),
            ],
            ..CHANGE
        },
        Command {
            name: "migrateslots",
            summary: "Moves slots to other nodes, each range atomically.",
            since: "9.0.0",
            arity: -7,
            args: &[Arg::block(
                "migration",
                &[
                    Arg::block("range", &[Arg::integer("start-slot"), Arg::integer("end-slot")])
                        .token("SLOTSRANGE")
                        .multiple(),
                    Arg::string("node-id").token("NODE"),
                ],
            )
            .multiple()],
            ..CHANGE
        },
        Command {
            name: "migration",
            summary: "Brings slots to this node, each request atomically; shows and cancels this.",
            since: "8.4.0",
            arity: -4,
            args: &[Arg::one_of(
                "subcommand",
                &[
                    Arg::block("import", &[Arg::integer("start-slot"), Arg::integer("end-slot")])
                        .token("IMPORT")
                        .multiple(),
                    Arg::one_of("cancel", &[Arg::string("task-id").token("ID"), Arg::word("all", "ALL")])
                        .token("CANCEL"),
                    Arg::one_of("status", &[Arg::string("task-id").token("ID"), Arg::word("all", "ALL")])
                        .token("STATUS"),
                ],
            )],
            ..CHANGE
        },
        Command { name: "myid", summary: "Says which id this node has.", complexity: "O(1)", ..SHOW },
        Command {
            name: "myshardid",
            summary: "Says which id this node's shard has.",
            since: "7.2.0",
            complexity: "O(1)",
            ..SHOW
        },
        Command {
            name: "nodes",
            summary: "Describes each node on one line: id, address, role, state and slots.",
            ..SHOW
        },
        Command {
            name: "replicas",
            flags: SHOW.flags | flag::ADMIN,
            summary: "Returns the lines of CLUSTER NODES for the nodes that follow a primary.",
            since: "5.0.0",
            arity: 3,
            args: &[Arg::string("node-id")],
            ..SHOW
        },
        Command {
            name: "replicate",
            summary: "Makes a node the replica of a primary, or of no one.",
            arity: -3,
            args: &[Arg::one_of(
                "args",
                &[
                    Arg::string("node-id"),
                    Arg::block("no-one", &[Arg::word("no", "NO"), Arg::word("one", "ONE")]).since("9.0.0"),
                ],
            )],
            ..CHANGE
        },
        Command {
            name: "reset",
            summary: "Makes a node leave its cluster.",
            arity: -2,
            flags: flag::ADMIN | flag::STALE | flag::NOSCRIPT | flag::NO_MULTI,
            args: &[
                Arg::one_of("reset-type", &[Arg::word("hard", "HARD"), Arg::word("soft", "SOFT")]).optional()
            ],
            ..CHANGE
        },
        Command {
            name: "route",
            summary: "An internal command by which other nodes send what their clients ask.",
            since: "8.0.0",
            arity: -4,
            flags: flag::ADMIN
                | flag::STALE
                | flag::LOADING
                | flag::NO_MULTI
                | flag::NOSCRIPT
                | flag::ENDS_IF_REFUSED,
            args: &[
                Arg::string("username"),
                Arg::integer("protover"),
                Arg::string("rule").optional().multiple(),
            ],
            ..SHOW
        },
        Command {
            name: "hop",
            summary: "An internal command by which the router of another node steers its connection.",
            since: "8.0.0",
            arity: -3,
            // What it runs may wait, and stays with the worker.
            flags: INTERNAL | flag::NOT_QUEUED | flag::BLOCKING,
            args: &[Arg::string("verb"), Arg::string("arg").optional().multiple()],
            run: Handler::Flow(FlowCommand::Hop),
            ..SHOW
        },
        Command {
            name: "await",
            summary: "An internal command by which the router of another node waits until one of some keys exists.",
            since: "8.0.0",
            arity: -3,
            flags: flag::ADMIN | flag::NOSCRIPT | flag::NO_MULTI | flag::FOR_ROUTER | flag::BLOCKING,
            keys: &[KeySpec::range(2, -1, 1, key::RO)],
            args: &[Arg::key("key", 0).multiple()],
            run: Handler::Keys(engine::execute::hop::await_keys),
            ..SHOW
        },
        Command {
            name: "subscribers",
            summary: "An internal command by which the router of another node counts subscribers, or listens for its own.",
            since: "8.0.0",
            arity: -3,
            flags: INTERNAL,
            args: &[Arg::string("verb"), Arg::string("channel").optional()],
            ..SHOW
        },
        Command {
            name: "drained",
            summary: "An internal command by which another node asks whether a former primary has answered its clients.",
            since: "8.0.0",
            arity: 2,
            flags: INTERNAL,
            ..SHOW
        },
        Command {
            name: "saveconfig",
            summary: "Saves the topology: every version is saved when it is decided.",
            ..CHANGE
        },
        Command {
            name: "set-config-epoch",
            summary: "Chooses the config epoch that a new node shows.",
            arity: 3,
            args: &[Arg::integer("config-epoch")],
            ..CHANGE
        },
        Command {
            name: "setslot",
            summary: "Names the owner of a slot, or marks the slot as on its way.",
            arity: -4,
            args: &[
                Arg::integer("slot"),
                Arg::one_of(
                    "subcommand",
                    &[
                        Arg::string("node-id").token("IMPORTING"),
                        Arg::string("node-id").token("MIGRATING"),
                        Arg::string("node-id").token("NODE"),
                        Arg::word("stable", "STABLE"),
                    ],
                ),
                Arg::integer("timeout").token("TIMEOUT").since("8.0.0").optional(),
            ],
            ..CHANGE_IN_MULTI
        },
        Command {
            name: "shards",
            summary: "Describes each shard: its slots, and its nodes with their roles and health.",
            since: "7.0.0",
            ..SHOW
        },
        Command {
            name: "slaves",
            flags: SHOW.flags | flag::ADMIN,
            summary: "Returns the lines of CLUSTER NODES for the nodes that follow a primary.",
            arity: 3,
            args: &[Arg::string("node-id")],
            deprecated: Some(engine::spec::Deprecated { since: "5.0.0", replaced_by: "`CLUSTER REPLICAS`" }),
            ..SHOW
        },
        Command {
            name: "slot-stats",
            summary: "Returns how many keys the slots of this node have.",
            since: "8.0.0",
            arity: -4,
            args: &[Arg::one_of(
                "filter",
                &[
                    Arg::block("slotsrange", &[Arg::integer("start-slot"), Arg::integer("end-slot")])
                        .token("SLOTSRANGE"),
                    Arg::block(
                        "orderby",
                        &[
                            Arg::string("metric"),
                            Arg::integer("limit").token("LIMIT").optional(),
                            Arg::one_of("order", &[Arg::word("asc", "ASC"), Arg::word("desc", "DESC")])
                                .optional(),
                        ],
                    )
                    .token("ORDERBY"),
                ],
            )],
            ..SHOW
        },
        Command {
            name: "slots",
            summary: "Lists the ranges of slots, each with its primary and replicas.",
            ..SHOW
        },
        Command {
            name: "syncslots",
            summary: "An internal command by which slots arrive from another shard.",
            since: "9.0.0",
            arity: -3,
            flags: flag::ADMIN | flag::NO_MULTI | flag::NOSCRIPT,
            args: &[Arg::string("argument").multiple()],
            ..SHOW
        },
    ],
    ..SHOW
}];

fn view<'h, E: Env>(cx: &HostCx<'_, 'h, E>) -> Result<&'h ClusterView, Error> {
    if !cx.host.batch_state.settings.is_cluster || cx.host.client.door == Door::Router {
        return Err(Error::text("ERR This instance has cluster support disabled"));
    }
    cx.host.batch_state.view.ok_or(Error::text("LOADING The cluster side of this node is starting"))
}

fn slot_arg<E: Env>(cx: &HostCx<E>, index: usize) -> Result<Slot, Error> {
    let number = engine::text::number::parse_i64(cx.args[index]);
    number
        .and_then(|n| u16::try_from(n).ok())
        .and_then(Slot::new)
        .ok_or(Error::text("ERR Invalid or out of range slot"))
}

/// A node of the cluster among the arguments.
fn node_arg<E: Env>(cx: &HostCx<E>, view: &ClusterView, index: usize) -> Result<NodeId, Error> {
    let unknown = || Error::err(&format!("Unknown node {}", cx.text(index)));
    let id = NodeId::from_hex(cx.args[index]).ok_or_else(unknown)?;
    view.node(&id).map(|n| n.id).ok_or_else(unknown)
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("cluster|addslots", |cx| change::slots(cx, change::SlotChange::Add, false)),
        ("cluster|addslotsrange", |cx| change::slots(cx, change::SlotChange::Add, true)),
        ("cluster|bumpepoch", change::bump_epoch::<E>),
        ("cluster|cancelslotmigrations", change::cancel_migrations::<E>),
        ("cluster|config", settings::config::<E>),
        ("cluster|count-failure-reports", show::failure_reports::<E>),
        ("cluster|countkeysinslot", show::count_keys::<E>),
        ("cluster|delslots", |cx| change::slots(cx, change::SlotChange::Delete, false)),
        ("cluster|delslotsrange", |cx| change::slots(cx, change::SlotChange::Delete, true)),
        ("cluster|digest", digest::run::<E>),
        ("cluster|drain", explain::drain::<E>),
        ("cluster|explain", explain::explain::<E>),
        ("cluster|failover", change::failover::<E>),
        ("cluster|flushslot", flush_slot::run::<E>),
        ("cluster|flushslots", change::flush_slots::<E>),
        ("cluster|forget", change::forget::<E>),
        ("cluster|getkeysinslot", show::keys_in_slot::<E>),
        ("cluster|getslotmigrations", show::migrations::<E>),
        ("cluster|help", |cx| cx.help()),
        ("cluster|history", show::history::<E>),
        ("cluster|info", show::info::<E>),
        ("cluster|keyslot", |cx| {
            cx.out.int(Slot::of_key(cx.args[2]).number() as i64);
            Ok(HostOutcome::Done)
        }),
        ("cluster|slot-stats", slot_stats::run::<E>),
        ("cluster|links", show::links::<E>),
        ("cluster|meet", change::meet::<E>),
        ("cluster|migration", migration::run::<E>),
        ("cluster|migrateslots", change::migrate_slots::<E>),
        ("cluster|myid", |cx| {
            let id = view(cx)?.myself.to_string();
            cx.out.bulk(id.as_bytes());
            Ok(HostOutcome::Done)
        }),
        ("cluster|myshardid", |cx| {
            let id = view(cx)?.me().shard.to_string();
            cx.out.bulk(id.as_bytes());
            Ok(HostOutcome::Done)
        }),
        ("cluster|nodes", show::nodes::<E>),
        ("cluster|replicas", show::replicas::<E>),
        ("cluster|replicate", change::replicate::<E>),
        ("cluster|reset", change::reset::<E>),
        ("cluster|route", route::run::<E>),
        ("cluster|drained", route::drained::<E>),
        ("cluster|subscribers", route::subscribers::<E>),
        ("cluster|saveconfig", |cx| {
            view(cx)?;
            cx.ok()
        }),
        ("cluster|set-config-epoch", change::set_config_epoch::<E>),
        ("cluster|setslot", change::set_slot::<E>),
        ("cluster|shards", show::shards::<E>),
        ("cluster|slaves", show::replicas::<E>),
        ("cluster|slots", show::slots::<E>),
        ("cluster|syncslots", crate::cluster::migration::sync_slots::<E>),
    ]
}
