//! SENTINEL, and what clients find at `sentinel-port` besides. Replies follow Redis 7.0.

use crate::client::registry::Door;
use crate::config::bytes::from_bytes;
use crate::env::Env;
use crate::replica::failover;
use crate::replica::state::Failover;
use crate::sentinel::follow::{self, group::Address};
use crate::sentinel::{self, Group, Instance, Picture};
use crate::worker::host::{Functions, HostCx};
use engine::spec::{Arg, Command, Group as Family, Handler, flag};
use engine::text::glob;
use engine::{Error, HostOutcome};
use proto::NodeId;
use proto::resp::Reply;
use proto::view::Health;

type Outcome = Result<HostOutcome, Error>;

/// The commands of a Sentinel. There are no others for its clients, and SENTINEL is there for them alone.
pub const OFFERED: [&str; 15] = [
    "acl",
    "auth",
    "client",
    "command",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "publish",
    "punsubscribe",
    "role",
    "sentinel",
    "shutdown",
    "subscribe",
    "unsubscribe",
];

const NO_GROUP: Error = Error::text("ERR No such master with that name");
const IS_OWN: Error =
    Error::text("ERR This Sentinel is part of a Shoal server, whose own data it always watches");
const DECIDES_NOTHING: Error =
    Error::text("ERR This Sentinel only follows that master. Ask one of its other Sentinels for a failover");
const NAME: &[Arg] = &[Arg::string("master-name")];

const SUB: Command = Command {
    group: Family::Server,
    since: "2.8.4",
    arity: 3,
    flags: flag::ADMIN | flag::NOSCRIPT | flag::LOADING | flag::STALE,
    args: NAME,
    run: Handler::Host,
    ..Command::BASE
};
const ALONE: Command = Command { arity: 2, args: &[], ..SUB };

pub static COMMANDS: &[Command] = &[Command {
    name: "sentinel",
    summary: "Groups the commands of Redis Sentinel.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    args: &[],
    run: Handler::Container,
    subcommands: &[
        Command { name: "ckquorum", summary: "Says whether a failed primary would be replaced.", ..SUB },
        Command {
            name: "config",
            summary: "Shows or accepts a setting of Sentinel.",
            since: "6.2.0",
            arity: -4,
            is_secret: Some(proto::secrets::sentinel_option),
            args: &[
                Arg::one_of("action", &[Arg::word("get", "GET"), Arg::word("set", "SET")]),
                Arg::string("parameter"),
                Arg::string("value").optional(),
            ],
            ..SUB
        },
        Command {
            name: "failover",
            summary: "Gives the role of a primary to a replica, without a loss.",
            ..SUB
        },
        Command {
            name: "flushconfig",
            summary: "Writes what is followed to the disk, where it always is.",
            ..ALONE
        },
        Command { name: "get-master-addr-by-name", summary: "Returns address and port of a primary.", ..SUB },
        Command {
            name: "is-master-down-by-addr",
            summary: "Says whether the primary at an address is down.",
            arity: 6,
            args: &[
                Arg::string("ip"),
                Arg::integer("port"),
                Arg::integer("current-epoch"),
                Arg::string("runid"),
            ],
            ..SUB
        },
        Command { name: "master", summary: "Describes a primary.", ..SUB },
        Command { name: "masters", summary: "Describes all primaries.", ..ALONE },
        Command {
            name: "monitor",
            summary: "Follows a primary of other servers, which other Sentinels decide about.",
            arity: 6,
            args: &[Arg::string("name"), Arg::string("ip"), Arg::integer("port"), Arg::integer("quorum")],
            ..SUB
        },
        Command {
            name: "myid",
            summary: "Says which id this node has as a Sentinel.",
            since: "6.2.0",
            ..ALONE
        },
        Command { name: "pending-scripts", summary: "Returns an empty list: no scripts are run.", ..ALONE },
        Command { name: "remove", summary: "Ends SENTINEL MONITOR.", ..SUB },
        Command { name: "replicas", summary: "Describes the replicas of a primary.", since: "5.0.0", ..SUB },
        Command {
            name: "reset",
            summary: "Discovers the replicas and Sentinels of a primary again.",
            args: &[Arg::pattern("pattern")],
            ..SUB
        },
        Command { name: "sentinels", summary: "Describes the other nodes that answer as a Sentinel.", ..SUB },
        Command {
            name: "set",
            summary: "Sets how a primary of other servers is followed.",
            arity: -5,
            is_secret: Some(proto::secrets::sentinel_option),
            args: &[
                Arg::string("master-name"),
                Arg::block("data", &[Arg::string("option"), Arg::string("value")]).multiple(),
            ],
            ..SUB
        },
        Command { name: "slaves", summary: "Describes the replicas of a primary.", ..SUB },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            ..ALONE
        },
    ],
    ..SUB
}];

fn picture<E: Env>(cx: &HostCx<E>) -> Picture {
    if !cx.host.batch_state.settings.is_cluster {
        // What a client has been told is what changes from now on.
        sentinel::tell(cx.shared(), |_, _| true);
    }
    sentinel::picture_by(
        cx.shared(),
        cx.host.batch_state.view,
        &cx.host.client.own.ip().to_canonical().to_string(),
    )
}

type Fields = Vec<(&'static str, String)>;

/// Milliseconds since a sign of life; the node itself is always alive.
fn since(heard_ms: i64, now_ms: i64) -> i64 {
    if heard_ms == 0 { 0 } else { (now_ms - heard_ms).max(0) }
}

fn flags(kind: &str, health: Health) -> String {
    match health {
        Health::Online => kind.into(),
        Health::Suspected => format!("s_down,{kind}"),
        Health::Failed if kind == "master" => "s_down,o_down,master,disconnected".into(),
        Health::Failed => format!("s_down,{kind},disconnected"),
    }
}

/// What replies say of primaries, replicas and sentinels alike.
fn common<E: Env>(cx: &HostCx<E>, name: String, kind: &str, group: &Group, instance: &Instance) -> Fields {
    let now_ms = cx.host.batch_state.now.wall.0;
    let silent_ms = since(instance.heard_ms, now_ms).to_string();
    let mut fields = vec![
        ("name", name),
        ("ip", instance.ip.clone()),
        ("port", instance.port.to_string()),
        ("runid", instance.id.clone()),
        ("flags", flags(kind, instance.health)),
        ("link-pending-commands", "0".into()),
        ("link-refcount", "1".into()),
        ("last-ping-sent", "0".into()),
        ("last-ok-ping-reply", silent_ms.clone()),
        ("last-ping-reply", silent_ms.clone()),
    ];
    if instance.health != Health::Online {
        fields.push(("s-down-time", silent_ms.clone()));
    }
    if instance.health == Health::Failed && kind == "master" {
        fields.push(("o-down-time", silent_ms));
    }
    let timeout_ms = group.watchers.down_after_ms.to_string();
    fields.push(("down-after-milliseconds", option(cx, group, "down-after-milliseconds", timeout_ms)));
    fields
}

/// As SENTINEL SET has it, if it does.
fn option<E: Env>(cx: &HostCx<E>, group: &Group, name: &str, actual: String) -> String {
    let sentinel = &cx.shared().sentinel;
    let given = match group.is_followed {
        true => sentinel.follow.option(&group.name, name),
        false => sentinel.option(&group.name, name),
    };
    given.unwrap_or(actual)
}

/// The role that an instance reports, and since when: this node knows it for as long as it runs.
fn role<E: Env>(cx: &HostCx<E>, role: &str, instance: &Instance, fields: &mut Fields) {
    let now = cx.host.batch_state.now;
    fields.push(("info-refresh", since(instance.heard_ms, now.wall.0).to_string()));
    fields.push(("role-reported", role.into()));
    let up_ms = now.mono.since(cx.shared().started.mono).as_millis();
    fields.push(("role-reported-time", up_ms.to_string()));
}

fn master<E: Env>(cx: &HostCx<E>, group: &Group) -> Fields {
    let mut fields = common(cx, group.name.clone(), "master", group, &group.primary);
    role(cx, "master", &group.primary, &mut fields);
    let set = |name, actual: &str| option(cx, group, name, actual.into());
    fields.extend([
        ("config-epoch", group.epoch.to_string()),
        ("num-slaves", group.replicas.len().to_string()),
        ("num-other-sentinels", group.watchers.sentinels.len().to_string()),
        ("quorum", set("quorum", &group.watchers.quorum.to_string())),
        ("failover-timeout", set("failover-timeout", "180000")),
        ("parallel-syncs", set("parallel-syncs", "1")),
    ]);
    fields
}

fn replica<E: Env>(cx: &HostCx<E>, group: &Group, instance: &Instance) -> Fields {
    let name = format!("{}:{}", instance.ip, instance.port);
    let mut fields = common(cx, name, "slave", group, instance);
    role(cx, "slave", instance, &mut fields);
    let down_ms =
        if instance.is_link_up { 0 } else { since(instance.heard_ms, cx.host.batch_state.now.wall.0) };
    fields.extend([
        ("master-link-down-time", down_ms.to_string()),
        ("master-link-status", if instance.is_link_up { "ok" } else { "err" }.into()),
        ("master-host", group.primary.ip.clone()),
        ("master-port", group.primary.port.to_string()),
        ("slave-priority", instance.priority.to_string()),
        ("slave-repl-offset", instance.offset.to_string()),
        ("replica-announced", "1".into()),
    ]);
    fields
}

fn other<E: Env>(cx: &HostCx<E>, group: &Group, instance: &Instance) -> Fields {
    let mut fields = common(cx, instance.id.clone(), "sentinel", group, instance);
    let silent_ms = since(instance.heard_ms, cx.host.batch_state.now.wall.0);
    fields.extend([
        ("last-hello-message", silent_ms.to_string()),
        ("voted-leader", "?".into()),
        ("voted-leader-epoch", "0".into()),
    ]);
    fields
}

fn write(out: &mut Reply, fields: &Fields) {
    out.map(fields.len());
    for (name, value) in fields {
        out.bulk(name.as_bytes());
        out.bulk(value.as_bytes());
    }
}

fn write_all(out: &mut Reply, all: &[Fields]) -> Outcome {
    out.array(all.len());
    all.iter().for_each(|fields| write(out, fields));
    Ok(HostOutcome::Done)
}

/// Answers about the group that the command names.
fn about<E: Env>(cx: &mut HostCx<E>, describe: impl Fn(&HostCx<E>, &Group) -> Vec<Fields>) -> Outcome {
    let picture = picture(cx);
    let group = picture.find(cx.args[2]).ok_or(NO_GROUP)?;
    let all = describe(cx, group);
    write_all(cx.out, &all)
}

fn replicas<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    about(cx, |cx, group| group.replicas.iter().map(|r| replica(cx, group, r)).collect())
}

fn address<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let picture = picture(cx);
    match picture.find(cx.args[2]).map(|group| &group.primary) {
        None if cx.host.batch_state.status.is_loading && picture.groups().next().is_none() => {
            return Err(Error::text("LOADING Redis is loading the dataset in memory"));
        }
        None => cx.out.null_array(),
        Some(primary) => {
            cx.out.array(2);
            cx.out.bulk(primary.ip.as_bytes());
            cx.out.bulk(primary.port.to_string().as_bytes());
        }
    }
    Ok(HostOutcome::Done)
}

fn check_quorum<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let picture = picture(cx);
    let watchers = &picture.find(cx.args[2]).ok_or(NO_GROUP)?.watchers;
    let usable = watchers.voters[1];
    if watchers.can_fail_over {
        cx.out.simple(&format!(
            "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
        ));
        return Ok(HostOutcome::Done);
    }
    let text = format!(
        "NOQUORUM {usable} usable Sentinels. Not enough available Sentinels to reach the majority and authorize a failover"
    );
    Err(Error::Text(text.into()))
}

/// `+OK` says that it begins, as in Redis.
fn fail_over<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    const NO_REPLICA: Error = Error::text("NOGOODSLAVE No suitable replica to promote");
    let (picture, shared) = (picture(cx), cx.shared().clone());
    let group = picture.find(cx.args[2]).ok_or(NO_GROUP)?;
    if group.is_followed {
        return Err(DECIDES_NOTHING);
    }
    let Some(view) = shared.view.load_full() else {
        return match failover::begin(&shared, Failover::new(None, false, None)) {
            Ok(()) => cx.ok(),
            Err(failover::Refusal::InProgress) => Err(Error::text("INPROG Failover already in progress")),
            Err(failover::Refusal::IsReplica) => {
                Err(Error::text("ERR Without a cluster FAILOVER is for the sentinel-port of the primary"))
            }
            Err(_) => Err(NO_REPLICA),
        };
    };
    let primary = NodeId::from_hex(group.primary.id.as_bytes()).and_then(|id| view.node(&id));
    let command = gossip::Command::HandOver { shard: primary.ok_or(NO_GROUP)?.shard };
    let pending_reply = cx.pending_reply();
    let answer = move |result: Result<gossip::Outcome, gossip::Refusal>| {
        pending_reply.answer(|out| match result {
            Ok(_) => out.ok(),
            Err(gossip::Refusal::Busy) => out.error("INPROG Failover already in progress"),
            Err(_) => out.error(&NO_REPLICA.to_string()),
        });
    };
    shared.control.ask(command, Box::new(answer));
    Ok(HostOutcome::Later)
}

/// What other Sentinels ask. The vote is none of theirs.
fn is_down<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let (picture, port) = (picture(cx), cx.int(3)?);
    cx.int(4)?;
    let ip = cx.text(2);
    let is_meant = |group: &&Group| group.primary.ip == ip && i64::from(group.primary.port) == port;
    let found = picture.groups().find(is_meant);
    cx.out.array(3);
    cx.out.int(found.is_some_and(|group| group.primary.health != Health::Online).into());
    cx.out.bulk(b"*");
    cx.out.int(0);
    Ok(HostOutcome::Done)
}

fn reset<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let picture = picture(cx);
    let meant = glob::select(&cx.args[2..3], false, picture.groups(), |group| group.name.as_bytes())?;
    for group in &meant {
        match group.is_followed {
            true => follow::reset(cx.shared(), &group.name),
            false => cx.shared().sentinel.forget_options(&group.name),
        }
    }
    cx.out.int(meant.len() as i64);
    Ok(HostOutcome::Done)
}

/// Options of SENTINEL SET with the number of their values.
const OPTIONS: [(&str, usize); 10] = [
    ("down-after-milliseconds", 1),
    ("failover-timeout", 1),
    ("parallel-syncs", 1),
    ("quorum", 1),
    ("notification-script", 1),
    ("client-reconfig-script", 1),
    ("auth-pass", 1),
    ("auth-user", 1),
    ("rename-command", 2),
    ("master-reboot-down-after-period", 1),
];

fn set<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let picture = picture(cx);
    let group = picture.find(cx.args[2]).ok_or(NO_GROUP)?;
    let mut given = Vec::new();
    let mut at = 3;
    while at < cx.args.len() {
        let name = cx.text(at).to_lowercase();
        let known = OPTIONS.iter().find(|(option, count)| *option == name && at + count < cx.args.len());
        let Some((option, count)) = known else {
            let text = format!("Unknown option or number of arguments for SENTINEL SET '{}'", cx.text(at));
            return Err(Error::err(&text));
        };
        let value = from_bytes(cx.args[at + 1]);
        let is_number = value.parse::<u32>().is_ok_and(|n| n > 0);
        if OPTIONS[..4].iter().any(|(number, _)| number == option) && !is_number {
            return Err(Error::err(&format!("Invalid argument '{value}' for SENTINEL SET '{option}'")));
        }
        given.push((*option, value));
        at += 1 + count;
    }
    if group.is_followed {
        follow::set(cx.shared(), &group.name, given);
        return cx.ok();
    }
    for (option, value) in given {
        tracing::info!("SENTINEL SET {} {option}: it is shown, and changes nothing", group.name);
        cx.shared().sentinel.set_option(&group.name, option, value);
    }
    cx.ok()
}

fn config<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let settings = cx.host.batch_state.settings;
    let has_names = settings.engine.preferred_endpoint == proto::view::EndpointType::Hostname;
    let yes_no = |is: bool| if is { "yes" } else { "no" }.to_string();
    let known = [
        ("resolve-hostnames", yes_no(true)),
        ("announce-hostnames", yes_no(has_names)),
        ("announce-ip", settings.announce_ip.clone()),
        ("announce-port", settings.sentinel_port.to_string()),
        ("sentinel-user", String::new()),
        ("sentinel-pass", String::new()),
    ];
    if cx.is_word(2, "SET") && cx.args.len() == 5 {
        let name = cx.text(3);
        if !known.iter().any(|(option, _)| option.eq_ignore_ascii_case(&name)) {
            return Err(Error::err(&format!("Invalid argument '{name}' to SENTINEL CONFIG SET")));
        }
        tracing::info!("SENTINEL CONFIG SET {name} changes nothing: CONFIG SET at port does");
        return cx.ok();
    }
    if !cx.is_word(2, "GET") || cx.args.len() != 4 {
        return Err(Error::text(
            "ERR Only SENTINEL CONFIG GET <option> / SET <option> <value> are supported.",
        ));
    }
    let fields = glob::select(&cx.args[3..], true, known, |(name, _)| name.as_bytes())?;
    write(cx.out, &fields);
    Ok(HostOutcome::Done)
}

fn my_id<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let id =
        cx.host.batch_state.view.map_or_else(|| cx.shared().run_id.clone(), |view| view.myself.to_string());
    cx.out.bulk(id.as_bytes());
    Ok(HostOutcome::Done)
}

fn monitor<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    const DUPLICATE: Error = Error::text("ERR Duplicate master name.");
    let number = |at: usize, max: i64| cx.int(at).ok().filter(|n| (1..=max).contains(n));
    let quorum = number(5, i32::MAX.into()).ok_or(Error::text("ERR Quorum must be 1 or greater."))?;
    let port = number(4, u16::MAX.into()).ok_or(Error::text("ERR Invalid port number"))?;
    let (name, host) = (from_bytes(cx.args[2]), cx.text(3));
    if host.is_empty() || host.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return Err(Error::text("ERR Invalid IP address or hostname specified"));
    }
    // A cluster that serves keeps its names. A server without one may replicate from the very group that it follows.
    if cx.host.batch_state.settings.is_cluster && picture(cx).find(cx.args[2]).is_some() {
        return Err(DUPLICATE);
    }
    match follow::begin(cx.shared(), &name, Address::new(&host, port as u16), quorum as usize) {
        Ok(()) => cx.ok(),
        Err(follow::Refusal::Duplicate) => Err(DUPLICATE),
        Err(follow::Refusal::TooMany) => Err(Error::text("ERR Too many masters are followed")),
    }
}

fn remove<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    match follow::end(cx.shared(), &from_bytes(cx.args[2])) {
        true => cx.ok(),
        false => Err(picture(cx).find(cx.args[2]).map_or(NO_GROUP, |_| IS_OWN)),
    }
}

/// The reply of ROLE at this port.
pub fn write_role<E: Env>(cx: &mut HostCx<E>) {
    let picture = picture(cx);
    cx.out.array(2);
    cx.out.bulk(b"sentinel");
    cx.out.array(picture.groups().count());
    picture.groups().for_each(|group| cx.out.bulk(group.name.as_bytes()));
}

/// Whether this client has come to ask a Sentinel.
pub fn is_asked<E: Env>(cx: &HostCx<E>) -> bool {
    cx.host.client.door == Door::Sentinel
}

/// The lines of INFO's section.
pub fn describe<E: Env>(shared: &crate::shared::Shared<E>, own_ip: &str) -> Vec<(String, String)> {
    let picture = sentinel::picture(shared, own_ip);
    let zero = |name: &str| (name.to_string(), "0".to_string());
    let mut lines = vec![
        ("sentinel_masters".into(), picture.groups().count().to_string()),
        zero("sentinel_tilt"),
        ("sentinel_tilt_since_seconds".into(), "-1".into()),
        zero("sentinel_running_scripts"),
        zero("sentinel_scripts_queue_length"),
        zero("sentinel_simulate_failure_flags"),
    ];
    for (index, group) in picture.groups().enumerate() {
        let status = match group.primary.health {
            Health::Online => "ok",
            Health::Suspected => "sdown",
            Health::Failed => "odown",
        };
        let (at, replicas) = (&group.primary, group.replicas.len());
        let text = format!(
            "name={},status={status},address={}:{},slaves={replicas},sentinels={}",
            crate::observe::one_line::word(&group.name),
            crate::observe::one_line::word(&at.ip),
            at.port,
            group.watchers.sentinels.len() + 1
        );
        lines.push((format!("master{index}"), text));
    }
    lines
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("sentinel|ckquorum", check_quorum::<E>),
        ("sentinel|config", config::<E>),
        ("sentinel|failover", fail_over::<E>),
        ("sentinel|flushconfig", |cx| cx.ok()),
        ("sentinel|get-master-addr-by-name", address::<E>),
        ("sentinel|is-master-down-by-addr", is_down::<E>),
        ("sentinel|master", |cx| {
            let picture = picture(cx);
            let group = picture.find(cx.args[2]).ok_or(NO_GROUP)?;
            let fields = master(cx, group);
            write(cx.out, &fields);
            Ok(HostOutcome::Done)
        }),
        ("sentinel|masters", |cx| {
            let picture = picture(cx);
            let all: Vec<Fields> = picture.groups().map(|group| master(cx, group)).collect();
            write_all(cx.out, &all)
        }),
        ("sentinel|monitor", monitor::<E>),
        ("sentinel|myid", my_id::<E>),
        ("sentinel|pending-scripts", |cx| write_all(cx.out, &[])),
        ("sentinel|remove", remove::<E>),
        ("sentinel|replicas", replicas::<E>),
        ("sentinel|reset", reset::<E>),
        ("sentinel|sentinels", |cx| {
            about(cx, |cx, group| group.watchers.sentinels.iter().map(|s| other(cx, group, s)).collect())
        }),
        ("sentinel|set", set::<E>),
        ("sentinel|slaves", replicas::<E>),
        ("sentinel|help", |cx| cx.help()),
    ]
}
