//! COMMAND: what commands there are, from the table alone.

use crate::env::Env;
use crate::worker::host::{Functions, HostCx};
use engine::spec::{Arg, Begin, Command, Find, Group, Handler, KeySpec, acl, flag, key};
use engine::text::glob;
use engine::{Error, HostOutcome, Spec};
use proto::resp::Reply;
use smallvec::SmallVec;

type Outcome = Result<HostOutcome, Error>;

const SUB: Command = Command {
    group: Group::Server,
    since: "2.8.13",
    complexity: "O(N) for N commands",
    arity: -2,
    flags: flag::LOADING | flag::STALE,
    acl: acl::CONNECTION,
    run: Handler::Host,
    ..Command::BASE
};

pub const COMMAND: Command = Command {
    name: "command",
    summary: "Describes every command: arity, flags, and where its keys are.",
    arity: -1,
    subcommands: &[
        Command { name: "count", summary: "Says how many commands the server knows.", arity: 2, ..SUB },
        Command {
            name: "docs",
            summary: "Returns the summary and the arguments of the named commands, or of all.",
            since: "7.0.0",
            args: &[Arg::string("command-name").multiple().optional()],
            ..SUB
        },
        Command {
            name: "getkeys",
            summary: "Says which words of a command line are keys.",
            arity: -3,
            args: &[Arg::string("command"), Arg::string("arg").multiple().optional()],
            is_secret: Some(proto::secrets::get_keys),
            ..SUB
        },
        Command {
            name: "getkeysandflags",
            summary: "Says which words of a command line are keys, and how each is used.",
            since: "7.0.0",
            arity: -3,
            args: &[Arg::string("command"), Arg::string("arg").multiple().optional()],
            is_secret: Some(proto::secrets::get_keys),
            ..SUB
        },
        Command {
            name: "info",
            summary: "Returns arity, flags and key specs of the named commands, or of all.",
            args: &[Arg::string("command-name").multiple().optional()],
            ..SUB
        },
        Command {
            name: "list",
            summary: "Names the commands that the server knows, or those that pass a filter.",
            since: "7.0.0",
            args: &[Arg::one_of(
                "filterby",
                &[
                    Arg::string("module-name").token("MODULE"),
                    Arg::string("category").token("ACLCAT"),
                    Arg::pattern("pattern").token("PATTERN"),
                ],
            )
            .token("FILTERBY")
            .optional()],
            ..SUB
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            since: "5.0.0",
            arity: 2,
            ..SUB
        },
    ],
    ..SUB
};

fn all<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let table = cx.table();
    let specs: Vec<&'static Spec> = table.commands().collect();
    cx.out.array(specs.len());
    specs.iter().for_each(|s| info(s, cx.out));
    Ok(HostOutcome::Done)
}

fn some<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    if cx.args.len() == 2 {
        return all(cx);
    }
    cx.out.array(cx.args.len() - 2);
    for name in &cx.args[2..] {
        match cx.table().by_full_name(name) {
            Some(spec) => info(spec, cx.out),
            None => cx.out.null(),
        }
    }
    Ok(HostOutcome::Done)
}

/// One entry of COMMAND INFO.
fn info(spec: &Spec, out: &mut Reply) {
    let command = spec.command;
    let (first, last, step) = spec.legacy_range();
    out.array(10);
    out.bulk(spec.full_name.as_bytes());
    out.int(command.arity as i64);
    write_flags(out, &names_of(flags(command), flag::NAMES));
    out.int(first);
    out.int(last);
    out.int(step);
    let categories = names_of(spec.acl, acl::NAMES);
    out.set(categories.len());
    for category in categories {
        ["+@", category, "\r\n"].iter().for_each(|part| out.raw(part.as_bytes()));
    }
    out.array(command.tips.len());
    command.tips.iter().for_each(|t| out.bulk(t.as_bytes()));
    out.array(command.keys.len());
    command.keys.iter().for_each(|k| key_spec(k, out));
    out.array(spec.subcommands.len());
    spec.subcommands.iter().for_each(|s| info(s, out));
}

/// The names of the bits in a set.
fn names_of<T: Copy + Into<u64>>(set: T, names: &[(T, &'static str)]) -> SmallVec<[&'static str; 8]> {
    names.iter().filter(|(bit, _)| set.into() & (*bit).into() != 0).map(|(_, name)| *name).collect()
}

/// `movablekeys` follows from key specs that are no plain ranges.
fn flags(command: &Command) -> u64 {
    let is_plain = |k: &KeySpec| matches!((k.begin, k.find), (Begin::Index(_), Find::Range { .. }));
    let is_movable = command.keys.iter().any(|k| !is_plain(k) || k.flags & key::INCOMPLETE != 0);
    command.flags | if is_movable { flag::MOVABLE_KEYS } else { 0 }
}

fn key_spec(spec: &KeySpec, out: &mut Reply) {
    let (kind, numbers) = match spec.find {
        Find::Range { last, step, limit } => {
            ("range", [("lastkey", last), ("keystep", step), ("limit", limit)])
        }
        Find::Count { count, first, step } => {
            ("keynum", [("keynumidx", count), ("firstkey", first), ("keystep", step)])
        }
    };
    out.fields(|f| {
        write_flags(f.field("flags"), &names_of(spec.flags, key::NAMES));
        f.field("begin_search").fields(|f| match spec.begin {
            Begin::Index(index) => {
                f.text("type", "index");
                f.field("spec").fields(|f| f.int("index", index.into()));
            }
            Begin::Keyword { word, start }
            | Begin::AfterOptions { word, start, .. }
            | Begin::AfterOptionsFrom { word, start, .. }
            | Begin::Option { word, start, .. } => {
                f.text("type", "keyword");
                f.field("spec").fields(|f| {
                    f.text("keyword", word);
                    f.int("startfrom", start.into());
                });
            }
        });
        f.field("find_keys").fields(|f| {
            f.text("type", kind);
            f.field("spec")
                .fields(|f| numbers.into_iter().for_each(|(name, value)| f.int(name, value.into())));
        });
    });
}

fn write_flags(out: &mut Reply, names: &[&str]) {
    out.set(names.len());
    names.iter().for_each(|name| out.simple(name));
}

fn docs<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let table = cx.table();
    let specs: Vec<&'static Spec> = match cx.args.len() {
        2 => table.commands().collect(),
        _ => cx.args[2..].iter().filter_map(|n| table.by_full_name(n)).collect(),
    };
    cx.out.map(specs.len());
    for spec in specs {
        cx.out.bulk(spec.full_name.as_bytes());
        doc(spec, cx.out);
    }
    Ok(HostOutcome::Done)
}

fn doc(spec: &Spec, out: &mut Reply) {
    let c = spec.command;
    out.fields(|f| {
        f.text("summary", c.summary);
        f.text("since", c.since);
        f.text("group", c.group.name());
        f.text("complexity", c.complexity);
        f.text_if_any("module", c.group.module().unwrap_or_default());
        if let Some(deprecated) = c.deprecated {
            write_flags(f.field("doc_flags"), &["deprecated"]);
            f.text("deprecated_since", deprecated.since);
            f.text("replaced_by", deprecated.replaced_by);
        }
        if !c.history.is_empty() {
            let out = f.field("history");
            out.set(c.history.len());
            for (version, change) in c.history {
                out.array(2);
                out.bulk(version.as_bytes());
                out.bulk(change.as_bytes());
            }
        }
        if !c.args.is_empty() {
            f.list("arguments", c.args, |out, a| arg(a, out));
        }
        if !spec.subcommands.is_empty() {
            f.field("subcommands")
                .fields(|f| spec.subcommands.iter().for_each(|sub| doc(sub, f.field(&sub.full_name))));
        }
    });
}

fn arg(arg: &Arg, out: &mut Reply) {
    let flags = [
        (arg.is_optional, "optional"),
        (arg.is_multiple, "multiple"),
        (arg.is_multiple_token, "multiple_token"),
    ];
    let flags: Vec<&str> = flags.iter().filter(|(is, _)| *is).map(|(_, n)| *n).collect();
    out.fields(|f| {
        f.text("name", arg.name);
        f.text("type", arg.kind.name());
        if arg.children.is_empty() {
            f.text("display_text", arg.name);
        }
        if let Some(spec) = arg.key_spec {
            f.int("key_spec_index", spec as i64);
        }
        if let Some(token) = arg.token {
            f.text("token", token);
        }
        if let Some(since) = arg.since {
            f.text("since", since);
        }
        if !flags.is_empty() {
            write_flags(f.field("flags"), &flags);
        }
        if !arg.children.is_empty() {
            f.list("arguments", arg.children, |out, child| self::arg(child, out));
        }
    });
}

fn keys<E: Env>(cx: &mut HostCx<E>, has_flags: bool) -> Outcome {
    let args = &cx.args[2..];
    let Ok(spec) = cx.table().resolve(args) else {
        return Err(match cx.table().by_name(args[0]) {
            None => Error::text("ERR Invalid command specified"),
            Some(_) => Error::text("ERR Invalid number of arguments specified for command"),
        });
    };
    if spec.command.keys.iter().all(|k| k.flags & key::NOT_KEY != 0) {
        return Err(Error::text("ERR The command has no key arguments"));
    }
    let mut found: Vec<(usize, u16)> = Vec::new();
    for k in spec.command.keys.iter().filter(|k| k.flags & key::NOT_KEY == 0) {
        let flags = match spec.command.vary {
            Some(vary) if k.flags & key::VARIABLE_FLAGS != 0 => vary(args),
            _ => k.flags,
        };
        let is_fitting = k.positions(args, &mut |i| found.push((i, flags))).is_some();
        if !is_fitting && !spec.has(flag::NO_MANDATORY_KEYS) {
            return Err(Error::text("ERR Invalid arguments specified for command"));
        }
    }
    cx.out.array(found.len());
    for (place, flags) in found {
        if has_flags {
            cx.out.array(2);
        }
        cx.out.bulk(args[place]);
        if has_flags {
            write_flags(cx.out, &names_of(flags, key::NAMES));
        }
    }
    Ok(HostOutcome::Done)
}

fn list<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let table = cx.table();
    let is_by_pattern = cx.args.len() == 5 && cx.is_word(2, "FILTERBY") && cx.is_word(3, "PATTERN");
    let is_chosen: Box<dyn Fn(&Spec) -> bool> = match cx.args.len() {
        2 => Box::new(|_| true),
        5 if is_by_pattern => Box::new(|_| true),
        5 if cx.is_word(2, "FILTERBY") && cx.is_word(3, "ACLCAT") => {
            let name = cx.text(4).to_lowercase();
            let category = acl::NAMES.iter().find(|(_, n)| *n == name).map_or(0, |(c, _)| *c);
            Box::new(move |s| s.acl & category != 0)
        }
        5 if cx.is_word(2, "FILTERBY") && cx.is_word(3, "MODULE") => {
            let name = cx.text(4).to_owned();
            Box::new(move |s| s.command.group.module() == Some(&*name))
        }
        _ => return Err(Error::Syntax),
    };
    let mut names: Vec<&str> = Vec::with_capacity(table.len());
    for spec in table.commands() {
        let all = std::iter::once(&spec).chain(&spec.subcommands);
        all.filter(|s| is_chosen(s)).for_each(|s| names.push(&s.full_name));
    }
    if is_by_pattern {
        names = glob::select(&cx.args[4..], true, names, |name| name.as_bytes())?;
    }
    cx.out.array(names.len());
    cx.out.bulks(names.iter().map(|name| name.as_bytes()));
    Ok(HostOutcome::Done)
}

pub static COMMANDS: &[Command] = &[COMMAND];

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("command", all::<E>),
        ("command|count", |cx| {
            // They are the values of a map, which knows their number.
            let (count, _) = cx.table().commands().size_hint();
            cx.out.int(count as i64);
            Ok(HostOutcome::Done)
        }),
        ("command|docs", docs::<E>),
        ("command|getkeys", |cx| keys(cx, false)),
        ("command|getkeysandflags", |cx| keys(cx, true)),
        ("command|info", some::<E>),
        ("command|list", list::<E>),
        ("command|help", |cx| cx.help()),
    ]
}
