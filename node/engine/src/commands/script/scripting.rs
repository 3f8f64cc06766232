//! Scripts: EVAL and its kin, and SCRIPT.

use crate::execute::command_context::EngineCx;
use crate::script::cache::parse_sha;
use crate::script::run;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, ScriptCommand, flag, key};
use crate::{Args, Error};

const RUN_FLAGS: u64 = flag::NOSCRIPT
    | flag::STALE
    | flag::SKIP_MONITOR
    | flag::NO_MANDATORY_KEYS
    | flag::MOVABLE_KEYS
    | flag::SCRIPT
    | flag::LONG;
const KEYS: KeySpec = KeySpec::counted(2, key::RW | key::ACCESS | key::UPDATE);
const KEYS_RO: KeySpec = KeySpec::counted(2, key::RO | key::ACCESS);

/// What runs a script; a function as well.
pub(crate) const RUN: Command = Command {
    since: "2.6.0",
    group: Group::Scripting,
    complexity: "That of the script.",
    arity: -3,
    flags: RUN_FLAGS | flag::MAY_REPLICATE,
    keys: &[KEYS],
    args: &[
        Arg::string("script"),
        Arg::integer("numkeys"),
        Arg::key("key", 0).optional().multiple(),
        Arg::string("arg").optional().multiple(),
    ],
    ..Command::BASE
};
pub(crate) const RUN_RO: Command =
    Command { since: "7.0.0", flags: RUN_FLAGS | flag::READONLY, keys: &[KEYS_RO], ..RUN };
const SHA_ARGS: &[Arg] = &[
    Arg::string("sha1"),
    Arg::integer("numkeys"),
    Arg::key("key", 0).optional().multiple(),
    Arg::string("arg").optional().multiple(),
];

pub const EVAL: Command = Command {
    name: "eval",
    summary: "Runs Lua code atomically, with keys and arguments.",
    run: Handler::Script(ScriptCommand::Eval { is_sha: false, is_ro: false }),
    ..RUN
};
pub const EVALSHA: Command = Command {
    name: "evalsha",
    summary: "Runs a cached script, which is named by its SHA1.",
    args: SHA_ARGS,
    run: Handler::Script(ScriptCommand::Eval { is_sha: true, is_ro: false }),
    ..RUN
};
pub const EVAL_RO: Command = Command {
    name: "eval_ro",
    summary: "Does what EVAL does, but the script may not write.",
    run: Handler::Script(ScriptCommand::Eval { is_sha: false, is_ro: true }),
    ..RUN_RO
};
pub const EVALSHA_RO: Command = Command {
    name: "evalsha_ro",
    summary: "Does what EVALSHA does, but the script may not write.",
    args: SHA_ARGS,
    run: Handler::Script(ScriptCommand::Eval { is_sha: true, is_ro: true }),
    ..RUN_RO
};

/// A subcommand of SCRIPT or FUNCTION.
pub(crate) const SUB: Command =
    Command { since: "2.6.0", group: Group::Scripting, arity: 2, flags: flag::NOSCRIPT, ..Command::BASE };
const ON_ALL: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

pub const SCRIPT: Command = Command {
    name: "script",
    summary: "Groups the commands about cached and running scripts.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    subcommands: &[
        Command {
            name: "debug",
            summary: "Makes this client's next script run in the debugger, or turns that off.",
            since: "3.2.0",
            arity: 3,
            args: &[Arg::one_of(
                "mode",
                &[Arg::word("yes", "YES"), Arg::word("sync", "SYNC"), Arg::word("no", "NO")],
            )],
            run: Handler::Host,
            ..SUB
        },
        Command {
            name: "exists",
            summary: "Says for each SHA1 whether its script is cached.",
            complexity: "O(N) for N named scripts",
            arity: -3,
            args: &[Arg::string("sha1").multiple()],
            tips: &["request_policy:all_shards", "response_policy:agg_logical_and"],
            run: Handler::Engine(exists),
            ..SUB
        },
        Command {
            name: "flush",
            summary: "Forgets every cached script.",
            complexity: "O(N) for N cached scripts",
            arity: -2,
            flags: flag::NOSCRIPT | flag::SHARED | flag::LOGGED,
            args: &[FLUSH_MODE],
            history: &[("6.2.0", "Takes `ASYNC` and `SYNC`.")],
            tips: ON_ALL,
            run: Handler::Engine(flush),
            ..SUB
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            since: "5.0.0",
            flags: flag::LOADING | flag::STALE,
            run: Handler::Engine(help),
            ..SUB
        },
        Command {
            name: "kill",
            summary: "Stops the script that is running, unless it has written.",
            flags: flag::NOSCRIPT | flag::ALLOW_BUSY,
            tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
            run: Handler::Engine(|cx| kill(cx, true)),
            ..SUB
        },
        Command {
            name: "load",
            summary: "Caches a script without running it, and returns its SHA1.",
            complexity: "O(N) for a script of N bytes",
            arity: 3,
            flags: flag::NOSCRIPT | flag::STALE | flag::SHARED,
            args: &[Arg::string("script")],
            tips: ON_ALL,
            run: Handler::Engine(load),
            ..SUB
        },
        Command {
            name: "show",
            summary: "Returns the text of a script in the script cache.",
            since: "8.0.0",
            arity: 3,
            flags: flag::NOSCRIPT,
            args: &[Arg::string("sha1")],
            run: Handler::Engine(show),
            ..SUB
        },
    ],
    run: Handler::Container,
    ..SUB
};
/// Accepted; old scripts and libraries are dropped at once, and freed by each worker.
pub(crate) const FLUSH_MODE: Arg =
    Arg::one_of("flush-type", &[Arg::word("async", "ASYNC"), Arg::word("sync", "SYNC")])
        .since("6.2.0")
        .optional();

/// Whether the mode of a FLUSH is one.
pub(crate) fn is_flush_mode(args: Args) -> bool {
    match args {
        [_, _] => true,
        [_, _, mode] => [&b"sync"[..], b"async"].iter().any(|m| m.eq_ignore_ascii_case(mode)),
        _ => false,
    }
}

fn load(cx: &mut EngineCx<'_, '_>) -> Result<(), Error> {
    let sha = run::load(cx.context, cx.args[2])?;
    cx.out.bulk(sha.as_bytes());
    Ok(())
}

fn show(cx: &mut EngineCx<'_, '_>) -> Result<(), Error> {
    let script = parse_sha(cx.args[2]).and_then(|sha| cx.context.engine.scripts.cache.get(&sha));
    cx.out.bulk(&script.ok_or(run::NO_SCRIPT)?.body);
    Ok(())
}

fn exists(cx: &mut EngineCx<'_, '_>) -> Result<(), Error> {
    cx.out.array(cx.args.len() - 2);
    for text in &cx.args[2..] {
        let is_there = parse_sha(text).is_some_and(|sha| cx.context.engine.scripts.cache.get(&sha).is_some());
        cx.out.int(is_there.into());
    }
    Ok(())
}

/// Checks the arguments of SCRIPT FLUSH.
pub fn check_flush(args: Args) -> Result<(), Error> {
    is_flush_mode(args).then_some(()).ok_or(Error::text("ERR SCRIPT FLUSH only support SYNC|ASYNC option"))
}

fn flush(cx: &mut EngineCx<'_, '_>) -> Result<(), Error> {
    check_flush(cx.args)?;
    cx.context.engine.scripts.cache.flush();
    cx.out.ok();
    Ok(())
}

pub(crate) fn kill(cx: &mut EngineCx<'_, '_>, is_eval: bool) -> Result<(), Error> {
    let slow_ms = cx.context.settings.busy_reply_threshold_ms;
    cx.context.engine.scripts.control.kill(is_eval, cx.context.now.mono, slow_ms)?;
    cx.out.ok();
    Ok(())
}

/// Lines of the container's help.
pub(crate) fn help(cx: &mut EngineCx<'_, '_>) -> Result<(), Error> {
    let container = cx.context.engine.table.by_name(cx.args[0]).expect("the command was found by it");
    let lines = container.help();
    cx.out.array(lines.len());
    lines.iter().for_each(|line| cx.out.simple(line));
    Ok(())
}

pub static COMMANDS: &[Command] = &[EVAL, EVALSHA, EVAL_RO, EVALSHA_RO, SCRIPT];
