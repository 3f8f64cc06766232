//! MODULE: the container that clients and tools ask for. This server loads no modules, and whoever is allowed to load one is
//! told so. It lists those of Redis whose commands it has itself: clients look there before they use them.

use crate::env::Env;
use crate::worker::host::{Functions, HostCx};
use engine::spec::{Arg, Command, Group, Handler, Module, flag};
use engine::{Error, HostOutcome};
use proto::resp::Reply;
use std::fmt::Write as _;

type Outcome = Result<HostOutcome, Error>;

const SUB: Command = Command {
    group: Group::Server,
    since: "4.0.0",
    complexity: "O(1)",
    arity: 2,
    flags: flag::ADMIN | flag::NOSCRIPT,
    run: Handler::Host,
    ..Command::BASE
};

pub static COMMANDS: &[Command] = &[Command {
    name: "module",
    summary: "Groups the commands about modules.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    run: Handler::Container,
    subcommands: &[
        Command {
            name: "list",
            summary: "Returns the modules of Redis whose commands are built in.",
            complexity: "O(N) for N modules",
            tips: &["nondeterministic_output_order"],
            ..SUB
        },
        Command {
            name: "load",
            summary: "Loads a module: refused, there are none.",
            arity: -3,
            args: &[Arg::string("path"), Arg::string("arg").multiple().optional()],
            ..SUB
        },
        Command {
            name: "loadex",
            summary: "Loads a module with extended parameters: refused, there are none.",
            since: "7.0.0",
            arity: -3,
            args: &[
                Arg::string("path"),
                Arg::block("configs", &[Arg::string("name"), Arg::string("value")])
                    .token("CONFIG")
                    .multiple()
                    .multiple_token()
                    .optional(),
                Arg::block("args", &[Arg::string("arg")]).token("ARGS").multiple().optional(),
            ],
            ..SUB
        },
        Command {
            name: "unload",
            summary: "Unloads a module: refused, those listed are part of the server.",
            arity: 3,
            args: &[Arg::string("name")],
            ..SUB
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            since: "5.0.0",
            flags: flag::LOADING | flag::STALE,
            ..SUB
        },
    ],
    ..SUB
}];

/// Refuses with `why` whom `enable-module-command` lets in; others with what Redis tells them.
fn refuse<E: Env>(cx: &HostCx<E>, why: &'static str) -> Outcome {
    const DENIED: Error = Error::text(
        "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you can run it from a local connection, otherwise you need to set this option in the configuration file, and then restart the server.",
    );
    match cx.is_enabled("enable-module-command") {
        true => Err(Error::text(why)),
        false => Err(DENIED),
    }
}

fn refuse_load<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    refuse(cx, "ERR Error loading the extension. This server loads no modules.")
}

fn refuse_unload<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let is_built_in = Module::all().iter().any(|module| module.name == cx.text(2));
    refuse(
        cx,
        match is_built_in {
            true => "ERR Error unloading module: it is part of this server.",
            false => "ERR Error unloading module: no such module with that name",
        },
    )
}

/// The list as MODULE LIST and HELLO have it.
pub(super) fn reply_list(out: &mut Reply) {
    let modules = Module::all();
    out.array(modules.len());
    for module in modules {
        out.map(4);
        out.raw(b"$4\r\nname\r\n");
        out.bulk(module.name.as_bytes());
        out.raw(b"$3\r\nver\r\n");
        out.int(module.version.into());
        out.raw(b"$4\r\npath\r\n$0\r\n\r\n$4\r\nargs\r\n*0\r\n");
    }
}

/// The lines of INFO.
pub(super) fn info() -> String {
    let mut lines = String::new();
    for Module { name, version } in Module::all() {
        let _ = write!(
            lines,
            "module:name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]\r\n"
        );
    }
    lines
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("module|list", |cx| {
            reply_list(cx.out);
            Ok(HostOutcome::Done)
        }),
        ("module|load", refuse_load::<E>),
        ("module|loadex", refuse_load::<E>),
        ("module|unload", refuse_unload::<E>),
        ("module|help", |cx| cx.help()),
    ]
}
