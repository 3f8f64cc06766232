//! REPLICAOF, PSYNC, WAIT and their kin.

pub use crate::replica::remember;

use crate::client::registry::Door;
use crate::config::host::{is_host, is_host_or_nothing};
use crate::env::Env;
use crate::replica::state::Target;
use crate::replica::{self, PeerVersion, SyncRequest, failover};
use crate::worker::host::{Functions, HostCx};
use engine::execute::session::Face;
use engine::spec::{Arg, Command, Deprecated, Group, Handler, acl, flag};
use engine::{Error, HostOutcome};
use proto::{FeatureLevel, NodeId, Offset, ReplId};
use replication::acks::Tally;
use std::sync::atomic::Ordering;

type Outcome = Result<HostOutcome, Error>;

const BASE: Command = Command {
    group: Group::Server,
    flags: flag::ADMIN | flag::NOSCRIPT,
    run: Handler::Host,
    ..Command::BASE
};

/// The role changes under the exclusive global lock. Unlike Redis's it is allowed while a snapshot of the primary is loaded,
/// which takes as long as the network does: that is then given up.
const REPLICAOF: Command = Command {
    name: "replicaof",
    summary: "Makes this server follow a primary. With NO ONE it becomes a primary itself.",
    since: "5.0.0",
    arity: 3,
    flags: flag::ADMIN
        | flag::NOSCRIPT
        | flag::STALE
        | flag::LOADING
        | flag::NO_ASYNC_LOADING
        | flag::EXCLUSIVE
        | flag::ENDS_STREAM,
    args: &[Arg::one_of(
        "args",
        &[
            Arg::block("host-port", &[Arg::string("host"), Arg::integer("port")]),
            Arg::block("no-one", &[Arg::word("no", "NO"), Arg::word("one", "ONE")]),
        ],
    )],
    ..BASE
};
fn replicaof<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let shared = cx.shared().clone();
    if shared.settings().is_cluster {
        return Err(Error::text("ERR REPLICAOF not allowed in cluster mode."));
    }
    if cx.session.is_replica {
        return Err(Error::text("ERR Command is not valid when client is a replica."));
    }
    if failover::is_any(&shared) {
        return Err(Error::text("ERR REPLICAOF not allowed while failing over."));
    }
    if !cx.host.is_exclusive {
        return Ok(HostOutcome::NeedsGate);
    }
    if cx.is_word(1, "NO") && cx.is_word(2, "ONE") {
        if shared.state.is_replica.load(Ordering::Acquire) {
            replica::lead_closed(&shared);
            // C8: the primary may have had writes that this node lacks.
            shared.changes.feeds.interrupt();
            tracing::info!("MASTER MODE enabled (user request from '{}')", cx.host.client.peer);
        }
        remember(&shared, &[]);
        return cx.ok();
    }
    let port = engine::text::number::parse_i64(cx.args[2])
        .and_then(|n| u16::try_from(n).ok())
        .ok_or(Error::text("ERR Invalid master port"))?;
    if !is_host(&cx.text(1)) {
        return Err(Error::text("ERR Invalid master host"));
    }
    let target = Target { host: cx.text(1), port, node: None, generation: 0, tenure: proto::Epoch(0) };
    if replica::target(&shared).as_ref() == Some(&target) {
        cx.out.simple("OK Already connected to specified master");
        return Ok(HostOutcome::Done);
    }
    remember(&shared, &[target.host.clone(), port.to_string()]);
    tracing::info!("REPLICAOF {}:{port} enabled (user request from '{}')", target.host, cx.host.client.peer);
    let (was_replica, host) = (shared.state.is_replica.load(Ordering::Acquire), target.host.clone());
    replica::follow_closed(&shared, Some(target));
    if !was_replica {
        crate::notify::moved_to(&shared, &host, port);
    }
    cx.ok()
}

const ROLE: Command = Command {
    name: "role",
    summary: "Says whether this server is a primary or a replica, with its peers and offsets.",
    since: "2.8.12",
    flags: flag::NOSCRIPT | flag::LOADING | flag::STALE | flag::FAST,
    acl: acl::ADMIN | acl::DANGEROUS,
    ..BASE
};
fn role<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    if super::sentinel::is_asked(cx) {
        super::sentinel::write_role(cx);
        return Ok(HostOutcome::Done);
    }
    if cx.host.client.door == Door::Router {
        // Whatever this node is, its router is a primary.
        cx.out.array(3);
        cx.out.bulk(b"master");
        cx.out.int(cx.shared().feed.end().0 as i64);
        cx.out.array(0);
        return Ok(HostOutcome::Done);
    }
    let shared = cx.shared().clone();
    shared.replication.write_role(&shared, cx.out);
    Ok(HostOutcome::Done)
}

const REPLCONF: Command = Command {
    name: "replconf",
    summary: "An internal command by which a replica and its primary exchange settings and offsets.",
    since: "3.0.0",
    arity: -1,
    flags: flag::ADMIN | flag::NOSCRIPT | flag::LOADING | flag::STALE | flag::ALLOW_BUSY,
    ..BASE
};
fn replconf<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    // These two alone have several values.
    if cx.args.len() > 3 && cx.is_word(1, "shoal-side") {
        return super::side_link::answer(cx);
    }
    if cx.args.len() == 5 && cx.is_word(1, "shoal-node") {
        return replconf_node(cx);
    }
    if cx.args.len() == 3 && cx.is_word(1, replica::identity::QUESTION) {
        let own = replica::identity::own(cx.shared());
        cx.out.simple(&own.ok_or(Error::text("ERR This server is not a node of a cluster"))?);
        return Ok(HostOutcome::Done);
    }
    if cx.args.len() == 3 && cx.is_word(1, replica::state::TERM_START_OPTION) {
        let start = cx.shared().replication.state().term_start;
        cx.out.int(start.0 as i64);
        return Ok(HostOutcome::Done);
    }
    if cx.args.len() == 3 && cx.is_word(1, replica::state::DATABASES_OPTION) {
        let databases = cx.shared().engine.keyspace.databases();
        cx.out.int(databases.into());
        return Ok(HostOutcome::Done);
    }
    if cx.args.len() == 3 && cx.is_word(1, replica::state::LEVEL_OPTION) {
        return replconf_level(cx);
    }
    if cx.args.len().is_multiple_of(2) {
        return Err(Error::Syntax);
    }
    let shared = cx.shared().clone();
    let id = cx.session.id;
    for i in (1..cx.args.len()).step_by(2) {
        let value = cx.args[i + 1];
        match cx.text(i).to_ascii_lowercase().as_str() {
            "listening-port" => {
                let port = engine::text::number::parse_i64(value).and_then(|n| u16::try_from(n).ok());
                let port = port.ok_or(Error::NotInteger)?;
                shared.replication.greet(id, |g| g.port = port);
            }
            "ip-address" => {
                let ip = cx.text(i + 1);
                if !is_host_or_nothing(&ip) {
                    return Err(Error::err(&format!(
                        "REPLCONF ip-address provided by replica instance is too long: {} bytes",
                        ip.len()
                    )));
                }
                shared.replication.greet(id, |g| g.ip = (!ip.is_empty()).then_some(ip));
            }
            "capa" if value.eq_ignore_ascii_case(b"eof") => {
                shared.replication.greet(id, |g| g.can_eof = true)
            }
            "capa" if value.eq_ignore_ascii_case(b"psync2") => {
                shared.replication.greet(id, |g| g.can_psync2 = true)
            }
            "capa" if value.eq_ignore_ascii_case(b"shoal") => {
                shared.replication.greet(id, |g| g.is_shoal = true)
            }
            "capa" if value.eq_ignore_ascii_case(b"series") => {
                shared.replication.greet(id, |g| g.has_series = true)
            }
            "capa" if value.eq_ignore_ascii_case(b"graph") => {
                shared.replication.greet(id, |g| g.has_graphs = true)
            }
            // Those that we do not know are no reason to refuse.
            "capa" => {}
            "shoal-token" => {
                let token = ReplId::from_hex(value).ok_or(Error::Syntax)?;
                shared.replication.greet(id, |g| g.token = Some(token));
            }
            crate::backup::state::TERM_OPTION => {
                let term = u64::from_str_radix(&cx.text(i + 1), 16).map_err(|_| Error::Syntax)?;
                shared.backup.add_follower(::backup::name::Term(term));
            }
            "version" => {
                let version = PeerVersion::parse(&cx.text(i + 1))
                    .ok_or_else(|| Error::err(&format!("Unrecognized version format: {}", cx.text(i + 1))))?;
                shared.replication.greet(id, |g| g.version = Some(version));
            }
            // Redis answers neither of the two: outside of a link they mean nothing.
            "ack" | "getack" => return Ok(HostOutcome::Done),
            "rdb-only" => {
                let is_only = engine::text::number::parse_i64(value).ok_or(Error::NotInteger)? != 0;
                shared.replication.greet(id, |g| g.is_rdb_only = is_only);
            }
            "rdb-filter-only" => replconf_filter(cx, i + 1)?,
            name => return Err(Error::err(&format!("Unrecognized REPLCONF option: {name}"))),
        }
    }
    cx.ok()
}

/// `REPLCONF shoal-level <level>`: the replica names its feature level, and is told that of this node.
fn replconf_level<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let level = FeatureLevel::parse(&cx.text(2)).ok_or(Error::NotInteger)?;
    cx.shared().replication.greet_with_level(cx.session.id, level);
    cx.out.int(FeatureLevel::number(Some(FeatureLevel::CURRENT)).into());
    Ok(HostOutcome::Done)
}

fn replconf_filter<E: Env>(cx: &HostCx<E>, at: usize) -> Result<(), Error> {
    let text = cx.text(at);
    let mut is_without_data = false;
    for word in text.split_whitespace() {
        match word {
            "functions" => is_without_data = true,
            _ => return Err(Error::err(&format!("Unsupported rdb-filter-only option: {word}"))),
        }
    }
    cx.shared().replication.greet(cx.session.id, |g| g.is_without_data = is_without_data);
    Ok(())
}

/// `REPLCONF shoal-node <id> <generation> <tenure>`: in a cluster, who the replica is, which life its data is in, and
/// which term it follows.
fn replconf_node<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let node = NodeId::from_hex(cx.args[2]).ok_or(Error::Syntax)?;
    // Generations use all 64 bits.
    let number = |i: usize| cx.text(i).parse::<u64>().map_err(|_| Error::NotInteger);
    let (generation, tenure) = (number(3)?, proto::Epoch(number(4)?));
    cx.shared().replication.greet(cx.session.id, |g| {
        g.node = Some((node, generation));
        g.tenure = Some(tenure);
    });
    cx.ok()
}

const PSYNC: Command = Command {
    name: "psync",
    summary: "An internal command by which a replica asks for the writes from an offset on.",
    since: "2.8.0",
    arity: -3,
    flags: flag::ADMIN | flag::NO_ASYNC_LOADING | flag::NO_MULTI | flag::NOSCRIPT,
    args: &[Arg::string("replicationid"), Arg::integer("offset")],
    ..BASE
};
fn psync<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let place = cx.int(2)?;
    let replid = ReplId::from_hex(cx.args[1]);
    if cx.is_word(3, "FAILOVER") {
        if !cx.host.is_exclusive {
            return Ok(HostOutcome::NeedsGate);
        }
        take_over(cx, replid)?;
    }
    // On the wire places count from 1, and -1 means nothing.
    let has = replid.and_then(|id| u64::try_from(place - 1).ok().map(|n| (id, Offset(n))));
    let is_named = !cx.args[1].starts_with(b"?");
    start_sync(cx, SyncRequest { is_psync: true, is_named, has })
}

/// Our primary gives its role up and asks us to take it.
fn take_over<E: Env>(cx: &mut HostCx<E>, replid: Option<ReplId>) -> Result<(), Error> {
    let shared = cx.shared().clone();
    tracing::warn!("Failover request received for replid {}.", cx.text(1));
    if shared.settings().is_cluster || !shared.state.is_replica.load(Ordering::Acquire) {
        return Err(Error::text("ERR PSYNC FAILOVER can't be sent to a master."));
    }
    if replid != Some(shared.replication.replid()) {
        return Err(Error::text("ERR PSYNC FAILOVER replid must match my replid."));
    }
    replica::lead_closed(&shared);
    remember(&shared, &[]);
    tracing::info!("MASTER MODE enabled (failover request from '{}')", cx.host.client.peer);
    Ok(())
}

const SYNC: Command = Command {
    name: "sync",
    summary: "An internal command by which a replica asks for the writes from an offset on.",
    arity: 1,
    flags: flag::ADMIN | flag::NO_ASYNC_LOADING | flag::NO_MULTI | flag::NOSCRIPT,
    ..BASE
};
fn sync<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    start_sync(cx, SyncRequest { is_psync: false, is_named: false, has: None })
}

fn start_sync<E: Env>(cx: &mut HostCx<E>, request: SyncRequest) -> Outcome {
    if failover::is_any(cx.shared()) {
        return Err(Error::text("NOMASTERLINK Can't SYNC while failing over"));
    }
    let state = &cx.shared().state;
    if state.is_replica.load(Ordering::Acquire) && !state.is_link_up.load(Ordering::Acquire) {
        return Err(Error::text("NOMASTERLINK Can't SYNC while not connected with my master"));
    }
    if cx.session.is_subscribed() {
        return Err(Error::text("ERR SYNC and PSYNC are not allowed on a connection that is subscribed"));
    }
    if !cx.connection().input.borrow().is_empty() {
        // Redis says so of pending output; here what waits is input that would be taken for acknowledgements.
        tracing::debug!(client = cx.session.id, "a replica sent more before it got an answer");
    }
    cx.connection().is_movable_link.set(cx.session.may_move());
    cx.session.is_replica = true;
    *cx.connection().sync.borrow_mut() = Some(request);
    Ok(HostOutcome::Later)
}

const WAIT: Command = Command {
    name: "wait",
    summary: "Waits until a number of replicas have this client's writes, or until a timeout.",
    since: "3.0.0",
    group: Group::Generic,
    arity: 3,
    flags: flag::BLOCKING | flag::WAITS,
    acl: acl::CONNECTION,
    not_acl: acl::KEYSPACE,
    args: &[Arg::integer("numreplicas"), Arg::integer("timeout")],
    tips: &["request_policy:all_shards", "response_policy:agg_min"],
    ..BASE
};
fn wait<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let shared = cx.shared().clone();
    if shared.state.is_replica.load(Ordering::Acquire) {
        return Err(Error::text(
            "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is configured to be writable (which is not the default) writes to replicas are just local and are not propagated.",
        ));
    }
    let needed = Tally::Copies(usize::try_from(cx.int(1)?).unwrap_or(0));
    let timeout_ms = wait_timeout(cx, 2)?;
    wait_for(cx, needed, timeout_ms)
}

/// Redis 7.2. Which writes of others are durable says nothing here, so that it is the connection's own writes that count.
const WAITAOF: Command = Command {
    name: "waitaof",
    summary: "Waits until this client's writes are synced to the log on disk, here or at replicas.",
    since: "7.2.0",
    complexity: "O(1)",
    group: Group::Generic,
    arity: 4,
    flags: flag::BLOCKING | flag::WAITS,
    acl: acl::CONNECTION,
    not_acl: acl::KEYSPACE,
    args: &[Arg::integer("numlocal"), Arg::integer("numreplicas"), Arg::integer("timeout")],
    tips: &["request_policy:all_shards", "response_policy:agg_min"],
    ..BASE
};
fn waitaof<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let is_local = match cx.int(1)? {
        0 => false,
        1 => true,
        _ => return Err(Error::text("ERR value is out of range, value must between 0 and 1")),
    };
    let copies = usize::try_from(cx.int(2)?)
        .map_err(|_| Error::text("ERR value is out of range, must be positive"))?;
    let timeout_ms = wait_timeout(cx, 3)?;
    let shared = cx.shared();
    if shared.state.is_replica.load(Ordering::Acquire) {
        return Err(Error::text(
            "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local and are not propagated.",
        ));
    }
    if is_local && !shared.settings().appendonly {
        return Err(Error::text(replica::NO_LOG));
    }
    wait_for(cx, Tally::Synced { is_local, copies }, timeout_ms)
}

fn wait_timeout<E: Env>(cx: &HostCx<E>, at: usize) -> Result<u64, Error> {
    let timeout_ms = engine::text::number::parse_i64(cx.args[at])
        .ok_or(Error::text("ERR timeout is not an integer or out of range"))?;
    u64::try_from(timeout_ms).map_err(|_| Error::TimeoutNegative)
}

fn wait_for<E: Env>(cx: &mut HostCx<E>, needed: Tally, timeout_ms: u64) -> Outcome {
    // The client of a router has written over links that it shares with others.
    let written = match cx.session.face {
        Face::Hop => cx.shared().feed.end().0,
        _ => cx.session.written,
    };
    let wait = replica::Wait { offset: Offset(written), needed, timeout_ms, may_wait: !cx.is_nested() };
    let connection = cx.host.connection.filter(|_| wait.may_wait && cx.session.face == Face::OneServer);
    let routed = connection.and_then(|connection| connection.routing());
    if let Some(routed) = routed {
        routed.begin_wait();
    }
    let Some(tally) = replica::wait_for_copies(cx.shared(), cx.session.id, &wait) else {
        return Ok(HostOutcome::Later);
    };
    let start = cx.out.len();
    replica::write_tally(tally, cx.out);
    if let Some(routed) = routed {
        routed.end_wait(&cx.out.since(start));
    }
    Ok(HostOutcome::Done)
}

pub static COMMANDS: &[Command] = &[
    REPLICAOF,
    Command {
        name: "slaveof",
        summary: "Does what REPLICAOF does, under its older name.",
        since: "1.0.0",
        deprecated: Some(Deprecated { since: "5.0.0", replaced_by: "`REPLICAOF`" }),
        ..REPLICAOF
    },
    ROLE,
    REPLCONF,
    PSYNC,
    SYNC,
    WAIT,
    WAITAOF,
];

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("replicaof", replicaof::<E>),
        ("slaveof", replicaof::<E>),
        ("role", role::<E>),
        ("replconf", replconf::<E>),
        ("psync", psync::<E>),
        ("sync", sync::<E>),
        ("wait", wait::<E>),
        ("waitaof", waitaof::<E>),
    ]
}
