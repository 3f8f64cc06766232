//! Functions: FCALL and FUNCTION.

use super::scripting::{FLUSH_MODE, RUN, RUN_RO, SUB, help, is_flush_mode, kill};
use crate::execute::command_context::EngineCx;
use crate::execute::propagate::{Cause, Unit, propagate};
use crate::script::control::{Control, busy_error};
use crate::script::library::{LibraryFunction, LibrarySet, RestorePolicy};
use crate::script::prepared::{self, Change, Changed};
use crate::spec::{Arg, Command, Handler, ScriptCommand, flag};
use crate::text::glob;
use crate::{Args, Engine, Error};
use storage::GateClosed;
use storage::rdb::{dump_functions, restore_functions};

const CALL_ARGS: &[Arg] = &[
    Arg::string("function"),
    Arg::integer("numkeys"),
    Arg::key("key", 0).optional().multiple(),
    Arg::string("arg").optional().multiple(),
];
const COMPLEXITY: &str = "That of the function.";

pub const FCALL: Command = Command {
    name: "fcall",
    summary: "Calls a function of a loaded library with keys and arguments.",
    since: "7.0.0",
    complexity: COMPLEXITY,
    args: CALL_ARGS,
    run: Handler::Script(ScriptCommand::Function { is_ro: false }),
    ..RUN
};
pub const FCALL_RO: Command = Command {
    name: "fcall_ro",
    summary: "Does what FCALL does, for a function with the flag no-writes.",
    complexity: COMPLEXITY,
    args: CALL_ARGS,
    run: Handler::Script(ScriptCommand::Function { is_ro: true }),
    ..RUN_RO
};

const FUNCTION_SUB: Command = Command { since: "7.0.0", ..SUB };
/// Changes the libraries: under the exclusive global lock, so that they have an order with all else that is replicated.
const CHANGE: u64 = flag::NOSCRIPT | flag::WRITE | flag::EXCLUSIVE | flag::SHARED;
const COMPILE: u64 = CHANGE | flag::DENYOOM | flag::LONG;
const ON_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];

pub const FUNCTION: Command = Command {
    name: "function",
    summary: "Groups the commands about libraries of functions.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    subcommands: &[
        Command {
            name: "delete",
            summary: "Unloads one library, so that its functions are gone.",
            arity: 3,
            flags: CHANGE,
            args: &[Arg::string("library-name")],
            tips: ON_SHARDS,
            run: Handler::Engine(|cx| change(cx, delete)),
            ..FUNCTION_SUB
        },
        Command {
            name: "dump",
            summary: "Encodes every library in one payload that FUNCTION RESTORE takes.",
            complexity: "O(N) for N functions",
            run: Handler::Engine(dump),
            ..FUNCTION_SUB
        },
        Command {
            name: "flush",
            summary: "Unloads every library.",
            complexity: "O(N) for N functions",
            arity: -2,
            flags: CHANGE | flag::LOGGED,
            args: &[FLUSH_MODE],
            tips: ON_SHARDS,
            run: Handler::Engine(|cx| change(cx, flush)),
            ..FUNCTION_SUB
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            flags: flag::LOADING | flag::STALE,
            run: Handler::Engine(help),
            ..FUNCTION_SUB
        },
        Command {
            name: "kill",
            summary: "Stops the function that is running, unless it has written.",
            flags: flag::NOSCRIPT | flag::ALLOW_BUSY,
            tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
            run: Handler::Engine(|cx| kill(cx, false)),
            ..FUNCTION_SUB
        },
        Command {
            name: "list",
            summary: "Describes the loaded libraries and their functions, with the code if asked.",
            complexity: "O(N) for N functions",
            arity: -2,
            args: &[
                Arg::string("library-name-pattern").token("LIBRARYNAME").optional(),
                Arg::word("withcode", "WITHCODE").optional(),
            ],
            tips: &["nondeterministic_output_order"],
            run: Handler::Engine(list),
            ..FUNCTION_SUB
        },
        Command {
            name: "load",
            summary: "Compiles a library from its code, and registers its functions.",
            complexity: "O(1), apart from compiling",
            arity: -3,
            flags: COMPILE,
            args: &[Arg::word("replace", "REPLACE").optional(), Arg::string("function-code")],
            tips: ON_SHARDS,
            prepare: Some(|context, args| prepared::prepare(context, args, load)),
            run: Handler::Engine(|cx| change(cx, load)),
            ..FUNCTION_SUB
        },
        Command {
            name: "restore",
            summary: "Loads the libraries in a payload of FUNCTION DUMP.",
            complexity: "O(N) for a payload of N functions",
            arity: -3,
            flags: COMPILE,
            args: &[
                Arg::string("serialized-value"),
                Arg::one_of(
                    "policy",
                    &[
                        Arg::word("flush", "FLUSH"),
                        Arg::word("append", "APPEND"),
                        Arg::word("replace", "REPLACE"),
                    ],
                )
                .optional(),
            ],
            tips: ON_SHARDS,
            prepare: Some(|context, args| prepared::prepare(context, args, restore)),
            run: Handler::Engine(|cx| change(cx, restore)),
            ..FUNCTION_SUB
        },
        Command {
            name: "stats",
            summary: "Says which function is running, and counts libraries and functions.",
            flags: flag::NOSCRIPT | flag::ALLOW_BUSY,
            tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
            run: Handler::Engine(stats),
            ..FUNCTION_SUB
        },
    ],
    run: Handler::Container,
    ..FUNCTION_SUB
};

/// Redis checks these counts in the function, and says so otherwise than by the arity.
fn wrong_count(args: Args) -> Error {
    let name = String::from_utf8_lossy(args[1]).into_owned();
    Error::err(&format!("unknown subcommand or wrong number of arguments for '{name}'. Try FUNCTION HELP."))
}

fn change(cx: &mut EngineCx<'_, '_>, change: Change) -> Result<(), Error> {
    match prepared::apply(cx.context, cx.args, change)? {
        Some(name) => cx.out.bulk(name.as_bytes()),
        None => cx.out.ok(),
    }
    cx.has_changed = true;
    Ok(())
}

/// What FUNCTION LOAD, RESTORE, DELETE or FLUSH makes of these libraries, and for LOAD the name of the new one.
pub fn changed(libraries: &LibrarySet, args: Args) -> Result<(LibrarySet, Option<String>), Error> {
    match &args[1].to_ascii_lowercase()[..] {
        b"load" => load(libraries, args),
        b"restore" => restore(libraries, args),
        b"delete" => delete(libraries, args),
        b"flush" => flush(libraries, args),
        _ => Err(wrong_count(args)),
    }
}

/// Makes the libraries of the cluster a part of a primary's data, so that its log and its replicas have them.
pub fn write_decided(engine: &Engine, _closed: &GateClosed<'_>) {
    let mut unit = Unit::default();
    unit.push(0, &[&b"FUNCTION"[..], b"RESTORE", &payload(engine), b"FLUSH"]);
    engine.scripts.libraries.replace(LibrarySet::clone(&engine.scripts.libraries.set()));
    propagate(engine, None, &unit, Cause::Command);
}

fn load(libraries: &LibrarySet, args: Args) -> Changed {
    let (code, options) = args[2..].split_last().expect("the arity demands it");
    for option in options {
        if !option.eq_ignore_ascii_case(b"replace") {
            let option = String::from_utf8_lossy(option);
            return Err(Error::err(&format!("Unknown option given: {option}")));
        }
    }
    libraries.with_loaded(code, !options.is_empty()).map(|(libraries, name)| (libraries, Some(name)))
}

fn delete(libraries: &LibrarySet, args: Args) -> Changed {
    Ok((libraries.without(args[2])?, None))
}

fn flush(_: &LibrarySet, args: Args) -> Changed {
    if args.len() > 3 {
        return Err(wrong_count(args));
    }
    if !is_flush_mode(args) {
        return Err(Error::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
    }
    Ok((LibrarySet::default(), None))
}

fn dump(cx: &mut EngineCx<'_, '_>) -> Result<(), Error> {
    cx.out.bulk(&payload(cx.context.engine));
    Ok(())
}

fn payload(engine: &Engine) -> Vec<u8> {
    let set = engine.scripts.libraries.set();
    let texts: Vec<&[u8]> = set.libraries.values().map(|l| l.text.as_slice()).collect();
    dump_functions(&texts, &engine.payload_format())
}

fn restore(libraries: &LibrarySet, args: Args) -> Changed {
    let policy = match args.len() {
        3 => RestorePolicy::Append,
        4 if args[3].eq_ignore_ascii_case(b"APPEND") => RestorePolicy::Append,
        4 if args[3].eq_ignore_ascii_case(b"REPLACE") => RestorePolicy::Replace,
        4 if args[3].eq_ignore_ascii_case(b"FLUSH") => RestorePolicy::Flush,
        4 => {
            return Err(Error::text(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
        _ => return Err(wrong_count(args)),
    };
    let texts = restore_functions(args[2]).map_err(|error| match error {
        storage::rdb::RdbError::Corrupt { what, .. } => Error::err(what),
        _ => Error::text("ERR DUMP payload version or checksum are wrong"),
    })?;
    Ok((libraries.with_restored(&texts, policy)?, None))
}

fn list(cx: &mut EngineCx<'_, '_>) -> Result<(), Error> {
    let (mut with_code, mut pattern, mut i) = (false, None, 2);
    while i < cx.args.len() {
        if !with_code && cx.is_word(i, "WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && cx.is_word(i, "LIBRARYNAME") {
            i += 1;
            let name = cx.args.get(i).copied();
            pattern = Some(name.ok_or(Error::text("ERR library name argument was not given"))?);
        } else {
            let shown = String::from_utf8_lossy(cx.args[i]).into_owned();
            return Err(Error::err(&format!("Unknown argument {shown}")));
        }
        i += 1;
    }
    let set = cx.context.engine.scripts.libraries.set();
    let libraries =
        glob::select(&[pattern.unwrap_or(b"*")], true, set.libraries.values(), |l| l.name.as_bytes())?;
    let out = &mut *cx.out;
    out.array(libraries.len());
    for library in libraries {
        out.fields(|f| {
            f.text("library_name", &library.name);
            f.text("engine", "LUA");
            f.list("functions", library.functions.iter(), list_function);
            if with_code {
                f.text("library_code", &library.text);
            }
        });
    }
    Ok(())
}

fn list_function(out: &mut proto::resp::Reply, function: &LibraryFunction) {
    out.fields(|f| {
        f.text("name", &function.name);
        f.text_or_null("description", function.description.as_ref());
        let (names, out) = (function.flags.names(), f.field("flags"));
        out.set(names.len());
        names.iter().for_each(|name| out.simple(name));
    });
}

fn stats(cx: &mut EngineCx<'_, '_>) -> Result<(), Error> {
    let scripts = &cx.context.engine.scripts;
    let running = scripts.control.oldest();
    if let Some(script) = running.as_ref().filter(|r| r.is_eval) {
        return Err(busy_error(script));
    }
    let (set, now) = (scripts.libraries.set(), cx.context.now.mono);
    cx.out.fields(|f| {
        let out = f.field("running_script");
        match running {
            None => out.null(),
            Some(script) => out.fields(|f| {
                f.text("name", script.name.as_bytes());
                f.list("command", script.command.iter(), |out, arg| out.bulk(arg));
                f.int("duration_ms", Control::ms(&script, now) as i64);
            }),
        }
        f.field("engines").fields(|f| {
            f.field("LUA").fields(|f| {
                f.int("libraries_count", set.libraries.len() as i64);
                f.int("functions_count", set.functions_len() as i64);
            });
        });
    });
    Ok(())
}

pub static COMMANDS: &[Command] = &[FCALL, FCALL_RO, FUNCTION];
