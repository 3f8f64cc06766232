//! MIRROR: how far the mirror is, and what its comparison has shown. See [`crate::mirror`].

use crate::config::bytes::to_bytes;
use crate::env::Env;
use crate::mirror::{Counts, Found};
use crate::worker::host::{Functions, HostCx};
use engine::spec::{Arg, Command, Group, Handler, flag};
use engine::stats::Stats;
use engine::{Error, HostOutcome, Spec, histogram};
use std::sync::atomic::Ordering;

type Outcome = Result<HostOutcome, Error>;

const SUB: Command = Command {
    group: Group::Server,
    since: "7.0.0",
    arity: 2,
    flags: flag::ADMIN | flag::NOSCRIPT | flag::LOADING | flag::STALE,
    run: Handler::Host,
    ..Command::BASE
};

pub static COMMANDS: &[Command] = &[Command {
    name: "mirror",
    summary: "Groups the commands about the second system that gets commands to compare its replies.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    run: Handler::Container,
    subcommands: &[
        Command {
            name: "status",
            summary: "Returns how far the mirror is, and for each command how many replies were the same.",
            complexity: "O(N) where N is the number of commands that were compared.",
            tips: &["nondeterministic_output"],
            ..SUB
        },
        Command {
            name: "diffs",
            summary: "Returns the last replies that differed, with their keys. The newest is the first.",
            complexity: "O(N) where N is the number of differences returned.",
            arity: -2,
            args: &[Arg::string("command").optional()],
            tips: &["nondeterministic_output"],
            ..SUB
        },
        Command {
            name: "reset",
            summary: "Forgets what was compared, and copies all mirrored slots again.",
            ..SUB
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            ..SUB
        },
    ],
    ..SUB
}];

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("mirror|status", status::<E>),
        ("mirror|diffs", diffs::<E>),
        ("mirror|reset", |cx| {
            crate::mirror::reset(cx.shared());
            cx.ok()
        }),
        ("mirror|help", |cx| cx.help()),
    ]
}

fn status<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let shared = cx.shared().clone();
    let (mirror, settings) = (&shared.mirror, shared.settings());
    let (phase, error) = (mirror.phase(&settings.mirror), mirror.error());
    let target = shared.config().get("mirror-target").to_string();
    let report = mirror.report();
    let out = &mut *cx.out;
    let texts = [("state", phase.name()), ("target", &target), ("last_error", &error)];
    let numbers = [
        ("percent", settings.mirror.percent.into()),
        ("slots", mirror.queue.followed() as u64),
        ("queue_bytes", mirror.queue.held_bytes() as u64),
        ("slots_dropped", mirror.queue.dropped.load(Ordering::Relaxed) as u64),
        ("same", report.same),
        ("different", report.different),
        ("unsure", report.unsure),
        ("refused", report.refused),
    ];
    let ticks_per_us = shared.counters.ticks_per_us.load(Ordering::Relaxed).max(1);
    let own = shared.total_stats();
    out.fields(|f| {
        texts.into_iter().for_each(|(name, text)| f.text(name, to_bytes(text)));
        numbers.into_iter().for_each(|(name, number)| f.int(name, number as i64));
        f.text("last_refusal", to_bytes(&report.last_refusal));
        f.field("commands").fields(|f| {
            for (name, (spec, counts)) in &report.commands {
                let own_us = |percent| below_us(&own, spec, percent, ticks_per_us);
                command(f.field(name), counts, [own_us(50.0), own_us(99.0)]);
            }
        });
    });
    Ok(HostOutcome::Done)
}

/// Below this were so many percent of the times that a command took here.
fn below_us(stats: &Stats, spec: &Spec, percent: f64, ticks_per_us: u64) -> u64 {
    histogram::percentile(&stats.times(spec.id), percent).unwrap_or(0) / ticks_per_us
}

fn command(out: &mut proto::resp::Reply, counts: &Counts, own_us: [u64; 2]) {
    let fields = [
        ("same", counts.same),
        ("different", counts.different()),
        ("unsure", counts.unsure),
        ("median_us", own_us[0]),
        ("p99_us", own_us[1]),
        ("target_median_us", counts.below_us(50.0)),
        ("target_p99_us", counts.below_us(99.0)),
    ];
    out.fields(|f| fields.into_iter().for_each(|(name, number)| f.int(name, number as i64)));
}

fn diffs<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    if cx.args.len() > 3 {
        return Err(cx.unknown_form());
    }
    let wanted = (cx.args.len() == 3).then(|| cx.text(2).to_lowercase());
    let report = cx.shared().mirror.report();
    let is_wanted = |found: &&Found| wanted.as_ref().is_none_or(|name| *name == found.command);
    let found: Vec<Found> = report.found.iter().filter(is_wanted).cloned().collect();
    drop(report);
    // As in HOTKEYS, keys are for those who may read all of them.
    let shows_keys = cx.session.may_read_any_key(cx.spec, cx.args);
    cx.out.array(found.len());
    for one in &found {
        cx.out.fields(|f| {
            f.int("time_ms", one.at.0);
            f.int("db", one.db.into());
            f.text("command", &one.command);
            f.text("key", shown(shows_keys, &one.key));
            f.text("kind", one.kind.name());
            f.text("here", shown(shows_keys, one.ours.as_bytes()));
            f.text("target", shown(shows_keys, one.theirs.as_bytes()));
        });
    }
    Ok(HostOutcome::Done)
}

fn shown(is_shown: bool, text: &[u8]) -> &[u8] {
    if is_shown { text } else { b"(hidden)" }
}
