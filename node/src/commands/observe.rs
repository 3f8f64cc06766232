//! OBSERVE: what the page at `http-port` shows of one node.
//!
//! The HTTP thread makes the replies, also for clients, so that a worker only passes the question on.

pub(crate) use crate::peer::primaries::field;

use crate::cluster::migration::Migration;
use crate::env::Env;
use crate::observe::census::{self, BigKey, Census, LastUse};
use crate::observe::history::{METRICS, Series};
use crate::observe::hot_keys::{self, HotKeys, Usage};
use crate::observe::state::{LARGE_REPLY, LARGE_REQUEST, SLOW};
use crate::shared::Shared;
use crate::worker::host::{Functions, HostCx};
use engine::acl::User;
use engine::spec::{Arg, Command, Group, Handler, flag, key};
use engine::text::number::parse_i64;
use engine::{Args, Error, HostOutcome, Spec};
use proto::resp::{Fields, Reply, Value};
use proto::view::{ClusterView, Health, NodeView, Role};
use proto::{FeatureLevel, Release, Slot, SlotRange};
use std::sync::Arc;
use std::sync::atomic::Ordering;

const SUB: Command = Command {
    group: Group::Server,
    since: "8.0.0",
    complexity: "O(N) where N is the number of entries in the reply",
    arity: 2,
    flags: flag::ADMIN
        | flag::LOADING
        | flag::STALE
        | flag::ALLOW_BUSY
        | flag::NOSCRIPT
        | flag::NO_MULTI
        | flag::SKIP_SLOWLOG,
    tips: &["request_policy:all_nodes", "nondeterministic_output"],
    run: Handler::Host,
    ..Command::BASE
};

pub static COMMANDS: &[Command] = &[Command {
    name: "observe",
    summary: "Groups the commands that return what the page at http-port shows.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    tips: &[],
    run: Handler::Container,
    subcommands: &[
        Command {
            name: "cluster",
            summary: "Returns the nodes with their roles, slots and health, moves of slots, and what happened.",
            tips: &["nondeterministic_output"],
            ..SUB
        },
        Command { name: "commands", summary: "Returns how often each command ran, and for how long.", ..SUB },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            flags: flag::LOADING | flag::STALE,
            tips: &[],
            ..SUB
        },
        Command {
            name: "history",
            summary: "Returns numbers of the last 10 minutes, 6 hours or day, by steps of 1, 10 or 60 seconds.",
            arity: -3,
            args: &[Arg::integer("step"), Arg::integer("unix-time-seconds").optional()],
            ..SUB
        },
        Command {
            name: "keys",
            summary: "Returns the hot, big and cold keys, for users who may run HOTKEYS.",
            ..SUB
        },
        Command { name: "moves", summary: "Returns the moves of slots that this node takes part in.", ..SUB },
        Command {
            name: "slow",
            summary: "Returns the worst of the commands that were slow or large, for users who may run SLOWLOG.",
            arity: -2,
            args: &[Arg::integer("count").optional()],
            ..SUB
        },
        Command { name: "unused", summary: "Returns the commands that were never called.", ..SUB },
    ],
    ..SUB
}];

/// Has the HTTP thread answer.
fn pass_on<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let args: Vec<Vec<u8>> = cx.args.iter().map(|arg| arg.to_vec()).collect();
    let user = cx.session.user().cloned();
    let (shared, spec, pending_reply) = (cx.shared().clone(), cx.spec, cx.pending_reply());
    cx.host.shared.http.run(Box::new(move || {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        pending_reply.answer(|out| {
            if let Err(error) = answer(&shared, user.as_deref(), spec, &args, out) {
                out.error(&error.to_string());
            }
        });
    }));
    Ok(HostOutcome::Later)
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("observe|cluster", pass_on::<E>),
        ("observe|commands", pass_on::<E>),
        ("observe|help", |cx| cx.help()),
        ("observe|history", pass_on::<E>),
        ("observe|keys", pass_on::<E>),
        ("observe|moves", pass_on::<E>),
        ("observe|slow", pass_on::<E>),
        ("observe|unused", pass_on::<E>),
    ]
}

/// Answers a subcommand for a user who may run it; `None`: one who may do everything. `Err`: nothing was written.
pub fn answer<E: Env>(
    shared: &Arc<Shared<E>>,
    user: Option<&User>,
    spec: &Spec,
    args: Args,
    out: &mut Reply,
) -> Result<(), Error> {
    let shows_names =
        user.is_none_or(|user| user.is_unrestricted() || user.may_use_any_key(spec, args, key::ACCESS));
    match spec.command.name {
        "cluster" => match &*shared.view.load() {
            Some(view) => cluster(shared, view, out),
            None => lone_node(shared, out),
        },
        "commands" => commands(shared, out),
        "history" => {
            let number = |i: usize| args.get(i).map_or(Ok(0), |arg| parse_i64(arg).ok_or(Error::NotInteger));
            let (step_s, since_s) = (number(2)?, number(3)?);
            let series = shared.http.history().series(step_s, since_s);
            let steps = Error::text("ERR the step must be 1, 10 or 60 seconds");
            let series = series.ok_or(steps)?;
            out.fields(|f| {
                series_fields(&series, f);
                super::observe_state::write(shared, f.field("state"));
            });
        }
        "keys" => {
            needs(shared, user, b"hotkeys|get")?;
            keys(&hot_keys::report(shared, shows_names), &census::report(shared, shows_names), out);
        }
        "moves" => moves(shared.migrations.list(), out),
        "slow" => {
            needs(shared, user, b"slowlog|get")?;
            let count =
                args.get(2).map_or(Some(16), |arg| parse_i64(arg).and_then(|n| usize::try_from(n).ok()));
            slow(shared, count.ok_or(Error::NotInteger)?, shows_names, out);
        }
        "unused" => unused(shared, out),
        name => unreachable!("{name} has no answer"),
    }
    Ok(())
}

/// What another command tells is only for those who may run that one.
fn needs<E: Env>(shared: &Shared<E>, user: Option<&User>, name: &[u8]) -> Result<(), Error> {
    let (Some(user), Some(spec)) = (user, shared.engine.table.declared(name)) else { return Ok(()) };
    let words: Vec<&[u8]> = name.split(|c| *c == b'|').collect();
    if user.is_unrestricted() {
        return Ok(());
    }
    user.check(spec, &words).map_err(|denied| denied.error(user, spec))
}

/// Writes an array.
fn list<T>(out: &mut Reply, all: &[T], each: impl Fn(&mut Reply, &T)) {
    out.array(all.len());
    all.iter().for_each(|element| each(out, element));
}

fn ranges(out: &mut Reply, slots: &[SlotRange]) {
    list(out, slots, |out, range| {
        out.array(2);
        out.int(range.first.number().into());
        out.int(range.last.number().into());
    });
}

/// No more precise than a chart shows it: whole from 100 on, below in eighths, which have few digits as text.
fn number(out: &mut Reply, value: f32) {
    let value = f64::from(value);
    let shown = if value >= 100.0 { value.round() } else { (value * 8.0).round() / 8.0 };
    match shown {
        _ if value.is_nan() => out.null(),
        whole if whole == whole.trunc() => out.int(whole as i64),
        part => out.double(part),
    }
}

pub fn write_series(series: &Series, out: &mut Reply) {
    out.fields(|f| series_fields(series, f));
}

fn series_fields(series: &Series, f: &mut Fields) {
    f.int("step", series.step_s);
    f.int("from", series.from_s);
    let out = f.field("series");
    out.map(METRICS.len());
    for (i, (name, _)) in METRICS.iter().enumerate() {
        out.bulk(name.as_bytes());
        list(out, &series.points, |out, point| number(out, point[i]));
    }
}

/// The reply to HISTORY of another node, which may have other metrics. `None`: it is none.
pub fn read_series(reply: &Value) -> Option<Series> {
    let (step_s, from_s) = (field(reply, "step")?.as_int()?, field(reply, "from")?.as_int()?);
    let columns = field(reply, "series")?;
    let mut points = Vec::new();
    for (i, (name, _)) in METRICS.iter().enumerate() {
        let Some(column) = field(columns, name) else { continue };
        let column = column.as_list()?;
        points.resize(points.len().max(column.len()), [f32::NAN; METRICS.len()]);
        for (point, value) in points.iter_mut().zip(column) {
            point[i] = match value {
                Value::Double(value) => *value as f32,
                Value::Int(value) => *value as f32,
                _ => f32::NAN,
            };
        }
    }
    Some(Series { step_s, from_s, points })
}

fn cluster<E: Env>(shared: &Shared<E>, view: &ClusterView, out: &mut Reply) {
    let status = shared.control.status().clone();
    let topology = shared.topology.load_full();
    let primary = |shard| {
        let shard = topology.as_ref().and_then(|topology| topology.shard(shard));
        shard.map_or_else(String::new, |shard| shard.primary.node.to_string())
    };
    let history: Vec<_> = shared.control.history().last(EVENTS_MAX).cloned().collect();
    out.fields(|f| {
        f.text("mode", "cluster");
        f.text("version", env!("CARGO_PKG_VERSION"));
        f.text("me", view.myself.to_string());
        f.field("is_ok").bool(view.is_ok);
        f.field("can_fail_over").bool(view.can_fail_over);
        f.field("can_lose_a_zone").bool(view.can_lose_a_zone());
        f.int("slots_without_owner", (Slot::COUNT - view.slots_assigned()) as i64);
        f.list("unserved", &status.unserved, |out, text| out.bulk(text.as_bytes()));
        f.list("nodes", &view.nodes, |out, node| write_node(out, view, node));
        f.list("moves", &status.moves, |out, one| {
            out.fields(|f| {
                f.text("id", format!("{:016x}", one.id));
                ranges(f.field("slots"), &one.slots);
                f.text("from", primary(one.from));
                f.text("to", primary(one.to));
            });
        });
        f.list("history", &history, |out, (at, line)| {
            out.array(2);
            out.int(at.0);
            out.bulk(line.as_bytes());
        });
    });
}

/// Lines of CLUSTER HISTORY. Choice: a screenful.
const EVENTS_MAX: usize = 50;

fn write_node(out: &mut Reply, view: &ClusterView, node: &NodeView) {
    let health = match node.health {
        Health::Online => "online",
        Health::Suspected => "suspected",
        Health::Failed => "failed",
    };
    let host = if node.hostname.is_empty() { &node.ip } else { &node.hostname };
    out.fields(|f| {
        f.text("id", node.id.to_string());
        f.text("address", format!("{host}:{}", node.client_port(false)));
        f.text("zone", &node.zone);
        let out = f.field("primary");
        match node.role {
            Role::Primary => out.null(),
            Role::Replica(of) => out.bulk(of.to_string().as_bytes()),
        }
        f.text("health", health);
        f.field("is_voter").bool(view.voters.contains(&node.id));
        ranges(f.field("slots"), &node.slots);
        write_release(f, view.release(node.id));
    });
}

/// Version and commit are empty for a node without a feature level.
fn write_release(f: &mut Fields, release: Option<&Release>) {
    f.text("version", release.map_or("", Release::version));
    f.text("commit", release.map_or("", Release::commit));
    f.int("feature_level", FeatureLevel::number(release.map(Release::level)).into());
}

/// As [`cluster`], for a node that is in none.
fn lone_node<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    let settings = shared.settings();
    let port = if settings.port != 0 { settings.port } else { settings.tls_port };
    let is_replica = shared.state.is_replica.load(Ordering::Relaxed);
    let following = crate::replica::target(shared).filter(|_| is_replica);
    out.fields(|f| {
        f.text("mode", "standalone");
        f.text("version", env!("CARGO_PKG_VERSION"));
        f.text("me", &shared.run_id);
        f.field("is_ok").bool(true);
        let out = f.field("nodes");
        out.array(1);
        out.fields(|f| {
            f.text("id", &shared.run_id);
            f.text("address", format!("port {port}"));
            f.text("zone", &settings.availability_zone);
            let out = f.field("primary");
            match &following {
                None => out.null(),
                Some(of) => out.bulk(format!("{}:{}", of.host, of.port).as_bytes()),
            }
            f.text("health", "online");
            f.field("slots").array(0);
            write_release(f, Some(&shared.release));
        });
    });
}

fn commands<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    let per_us = shared.counters.ticks_per_us.load(Ordering::Relaxed).max(1);
    let total = shared.total_stats();
    let has_run = |spec: &&&'static Spec| total.commands[spec.id].calls.get() > 0;
    let used: Vec<_> = shared.engine.table.specs().iter().filter(has_run).collect();
    out.map(used.len());
    for spec in used {
        let stats = &total.commands[spec.id];
        let p99 = engine::histogram::percentile(&total.times(spec.id), 99.0).unwrap_or(0);
        out.bulk(spec.full_name.as_bytes());
        out.fields(|f| {
            f.int("calls", stats.calls.get() as i64);
            f.int("usec", (stats.ticks.get() / per_us) as i64);
            number(f.field("p99_usec"), p99 as f32 / per_us as f32);
            f.int("failed", (stats.failed.get() + stats.rejected.get()) as i64);
        });
    }
}

fn unused<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    let is_used = |spec: &&&'static Spec| shared.stats.iter().any(|s| s.commands[spec.id].calls.get() > 0);
    let names: Vec<_> = shared
        .engine
        .table
        .specs()
        .iter()
        .filter(|spec| spec.subcommands.is_empty() && !is_used(spec))
        .map(|spec| spec.full_name.as_str())
        .collect();
    list(out, &names, |out, name| out.bulk(name.as_bytes()));
}

/// The slowest, then the largest of the logs.
/// Without `shows_names` only the names of the commands are shown.
fn slow<E: Env>(shared: &Shared<E>, count: usize, shows_names: bool, out: &mut Reply) {
    let kinds = [(SLOW, "slow"), (LARGE_REQUEST, "large-request"), (LARGE_REPLY, "large-reply")];
    let worst = |(log, kind): (usize, &'static str)| {
        let mut entries = shared.observe.logs[log].newest(usize::MAX);
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.value));
        entries.into_iter().take(count).map(move |entry| (kind, entry))
    };
    let entries: Vec<_> = kinds.into_iter().flat_map(worst).collect();
    list(out, &entries, |out, (kind, entry)| {
        out.fields(|f| {
            f.text("kind", kind);
            f.int("at", entry.at_s);
            f.int(if *kind == "slow" { "usec" } else { "bytes" }, entry.value as i64);
            f.list("args", &entry.args[..if shows_names { entry.args.len() } else { 1 }], |out, arg| {
                out.bulk(arg)
            });
            f.text("client", &entry.peer);
            f.text("name", &entry.name);
        });
    });
}

fn moves(all: Vec<Migration>, out: &mut Reply) {
    list(out, &all, |out, one| {
        out.fields(|f| {
            f.text("id", format!("{:016x}", one.id));
            f.field("is_export").bool(one.is_export);
            f.text("state", one.state);
            f.text("message", &one.message);
            f.int("keys", one.keys as i64);
            f.int("remaining_bytes", one.remaining_bytes as i64);
            f.int("created_ms", one.created_ms);
        });
    });
}

fn keys(hot: &HotKeys, census: &Census, out: &mut Reply) {
    let name = |out: &mut Reply, key: &Option<Vec<u8>>| match key {
        Some(key) => out.bulk(key),
        None => out.null(),
    };
    let usage = |f: &mut Fields, usage: &Usage| {
        number(f.field("calls_per_s"), usage.calls_per_s as f32);
        number(f.field("time_percent"), usage.time_share as f32 * 100.0);
        number(f.field("bytes_per_s"), usage.bytes_per_s as f32);
    };
    out.fields(|f| {
        f.int("samples", hot.samples as i64);
        f.list("hot", first(&hot.keys), |out, hot| {
            out.fields(|f| {
                f.int("db", hot.db.into());
                f.int("slot", hot.slot.number().into());
                name(f.field("key"), &hot.key);
                f.text("type", hot.kind);
                usage(f, &hot.usage);
            });
        });
        f.list("slots", first(&hot.slots), |out, hot| {
            out.fields(|f| {
                f.int("slot", hot.slot.number().into());
                usage(f, &hot.usage);
            });
        });
        f.list("prefixes", first(&hot.prefixes), |out, hot| {
            out.fields(|f| {
                f.text("prefix", &hot.prefix);
                usage(f, &hot.usage);
            });
        });
        f.list("big", &census.biggest, |out, big| {
            out.fields(|f| {
                f.text("type", big.kind);
                f.int("total", big.total as i64);
                f.int("total_bytes", big.total_bytes as i64);
                f.list("keys", first(&big.keys), |out, key| {
                    big_key(out, key, &name);
                });
            });
        });
        f.list("by_idle", &census.by_idle, |out, range| {
            triple(out, range.from_s.into(), range.keys, range.bytes);
        });
        f.list("by_frequency", &census.by_frequency, |out, range| {
            triple(out, range.from.into(), range.keys, range.bytes);
        });
        f.int_or_null("age_s", census.age_s.map(|seconds| seconds as i64));
        let out = f.field("walk_percent");
        match census.age_s {
            Some(_) => out.int(100),
            None => number(out, census.progress as f32 * 100.0),
        }
    });
}

/// What a page shows of a list of a node.
fn first<T>(all: &[T]) -> &[T] {
    const SHOWN_MAX: usize = 12;
    &all[..all.len().min(SHOWN_MAX)]
}

/// The lower end of a range, its keys and their bytes.
fn triple(out: &mut Reply, from: i64, keys: u64, bytes: u64) {
    out.array(3);
    [from, keys as i64, bytes as i64].into_iter().for_each(|number| out.int(number));
}

fn big_key(out: &mut Reply, big: &BigKey, name: &impl Fn(&mut Reply, &Option<Vec<u8>>)) {
    out.fields(|f| {
        f.int("db", big.db.into());
        f.int("slot", big.slot.number().into());
        name(f.field("key"), &big.key);
        f.int("bytes", big.bytes as i64);
        f.int("elements", big.elements as i64);
        f.int_or_null("ttl_ms", big.ttl_ms.map(|ms| ms as i64));
        let out = f.field("idle_s");
        match big.last_use {
            LastUse::IdleS(seconds) => out.int(seconds.into()),
            LastUse::Frequency(_) => out.null(),
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_is_read_as_it_was_written() {
        let mut point = [1.25; METRICS.len()];
        point[3] = f32::NAN;
        let series = Series { step_s: 10, from_s: 1_700_000_000, points: vec![point; 3] };
        let mut out = Reply::new(true);
        write_series(&series, &mut out);
        let (value, _) = proto::resp::decode(out.as_bytes()).expect("a reply").expect("whole");
        let read = read_series(&value).expect("a series");
        assert_eq!(format!("{read:?}"), format!("{series:?}"));
        assert!(read_series(&Value::Null).is_none());
    }
}
