//! GRAPH.CONFIG and GRAPH.INFO, which are about the node. The other commands of graphs are the engine's.

use super::cluster::settings::decide;
use crate::config::SetError;
use crate::config::graph::{FIELDS, Field, field, settings};
use crate::env::Env;
use crate::worker::host::{Functions, HostCx};
use engine::commands::graph::{self, JobStatus};
use engine::spec::{Arg, Handler, acl, flag};
use engine::{Command, Error, HostOutcome};
use proto::Mono;
use proto::resp::Reply;
use std::sync::atomic::Ordering;

type Outcome = Result<HostOutcome, Error>;

const BASE: Command =
    Command { flags: graph::BASE.flags | flag::LOADING | flag::STALE, run: Handler::Host, ..graph::BASE };
const UNKNOWN: Error = Error::text("Unknown configuration field");

const CONFIG: Command = Command {
    name: "graph.config",
    summary: "Groups the commands about the settings of graphs.",
    arity: -2,
    subcommands: &[
        Command {
            name: "get",
            summary: "Returns one setting of graphs, or all.",
            arity: 3,
            args: &[Arg::string("name")],
            ..BASE
        },
        Command {
            name: "set",
            summary: "Changes settings of graphs.",
            arity: -4,
            flags: BASE.flags | flag::ADMIN | flag::LOGGED,
            // A user of graphs may not lift their limits.
            not_acl: acl::GRAPH,
            args: &[Arg::block("setting", &[Arg::string("name"), Arg::string("value")]).multiple()],
            ..BASE
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            arity: 2,
            ..BASE
        },
    ],
    ..graph::BASE
};

fn get<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let fields = match cx.args[2] {
        b"*" => {
            cx.out.array(FIELDS.len());
            FIELDS
        }
        _ => &[field(&cx.text(2)).ok_or(UNKNOWN)?],
    };
    let (config, threads) = (cx.host.shared.config(), cx.host.shared.graph_threads.max.to_string());
    for (name, field) in fields {
        let value = match *field {
            Field::Directive("graph-threads") => &threads,
            Field::Directive(directive) => config.get(directive),
            Field::Idle(value) => value,
        };
        cx.out.array(2);
        cx.out.bulk(name.as_bytes());
        match value.parse() {
            Ok(number) => cx.out.int(number),
            Err(_) => cx.out.bulk(value.as_bytes()),
        }
    }
    Ok(HostOutcome::Done)
}

/// Sets all or none.
fn set<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    if !cx.args.len().is_multiple_of(2) {
        return Err(Error::Arity(cx.spec.full_name.clone()));
    }
    let (mut next, mut values) = (cx.shared().config().clone(), Vec::new());
    for at in (2..cx.args.len()).step_by(2) {
        let (name, value) = (cx.text(at), cx.text(at + 1));
        let Field::Directive(directive) = field(&name).ok_or(UNKNOWN)?.1 else { continue };
        next.set(directive, std::slice::from_ref(&value), false).map_err(|refusal| match refusal {
            SetError::Immutable => Error::text("This configuration parameter cannot be set at run-time"),
            _ => Error::Text(format!("Failed to set config value {name} to {value}").into()),
        })?;
        values.push((directive, next.get(directive).to_string()));
    }
    let limits = settings(&next);
    if values.iter().any(|(name, _)| *name == "graph-timeout")
        && (1..limits.timeout_ms).contains(&limits.timeout_max_ms)
    {
        return Err(Error::text(
            "TIMEOUT_DEFAULT configuration parameter cannot be set to a value higher than TIMEOUT_MAX",
        ));
    }
    if cx.host.batch_state.view.is_some() && !values.is_empty() {
        return decide(cx, values, || {});
    }
    cx.shared().replace_config(next);
    cx.ok()
}

const INFO: Command = Command {
    name: "graph.info",
    summary: "Returns the long queries that run or wait at this node.",
    complexity: "O(N) where N is the number of these queries.",
    arity: -1,
    args: &[Arg::string("section").optional().multiple()],
    tips: &["nondeterministic_output"],
    ..BASE
};

fn info<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let mut sections =
        vec![("RunningQueries", "# Running queries", true), ("WaitingQueries", "# Waiting queries", false)];
    sections.retain(|(name, ..)| cx.args.len() == 1 || (1..cx.args.len()).any(|at| cx.is_word(at, name)));
    if sections.is_empty() {
        cx.out.bulk(b"no section found");
        return Ok(HostOutcome::Done);
    }
    // A text holds data, so it is for those who may see the graph's slow log.
    let slow_log = cx.shared().engine.table.declared(b"graph.slowlog").expect("it is declared");
    let (mut jobs, now) = (cx.shared().graphs.jobs(), cx.shared().env.now().mono);
    if let Some(user) = cx.session.user() {
        jobs.retain(|job| user.check_in(Some(job.db), slow_log, &[b"graph.slowlog", &job.key]).is_ok());
    }
    let (running, waiting): (Vec<_>, _) = jobs.iter().partition(|job| job.is_running.load(Ordering::Relaxed));
    cx.out.array(2 * sections.len());
    for (_, title, is_running) in sections {
        let jobs = if is_running { &running } else { &waiting };
        cx.out.bulk(title.as_bytes());
        cx.out.array(jobs.len());
        jobs.iter().for_each(|job| describe(job, is_running, now, cx.out));
    }
    Ok(HostOutcome::Done)
}

/// An array also in RESP3.
fn describe(job: &JobStatus, is_running: bool, now: Mono, out: &mut Reply) {
    out.array(if is_running { 10 } else { 8 });
    out.bulk(b"Received at");
    out.int(job.received_ms / 1000);
    out.bulks([b"Graph name", &job.key[..], b"Query", job.text().as_bytes()].into_iter());
    out.bulk(if is_running { b"Execution duration" } else { b"Wait duration" });
    out.double(now.since(job.begun).as_micros() as f64 / 1000.0);
    if is_running {
        out.bulk(b"Replicated command");
        out.int(job.is_replayed.into());
    }
}

pub static COMMANDS: &[Command] = &[CONFIG, INFO];

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("graph.config|get", get::<E>),
        ("graph.config|set", set::<E>),
        ("graph.config|help", |cx| cx.help()),
        ("graph.info", info::<E>),
    ]
}
