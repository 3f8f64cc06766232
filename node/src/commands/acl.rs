//! ACL: users and their rights.

use super::sharing;
use crate::acl::change;
use crate::acl::state::Renewed;
use crate::cluster::decided::sharing::state::Edit;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::worker::host::{Functions, HostCx};
use engine::acl::{DEFAULT, Selector, has_spaces};
use engine::commands::search::check_deleting;
use engine::spec::{Arg, Command, Group, Handler, acl, flag};
use engine::{Error, HostOutcome};
use proto::resp::{Fields, Reply};
use std::sync::atomic::Ordering;
use std::time::Duration;

type Outcome = Result<HostOutcome, Error>;

const SUB: Command = Command {
    group: Group::Server,
    since: "6.0.0",
    complexity: "O(N) for N users",
    flags: flag::NOSCRIPT | flag::LOADING | flag::STALE,
    run: Handler::Host,
    ..Command::BASE
};
const ADMIN: Command = Command { flags: SUB.flags | flag::ADMIN, ..SUB };
const CHANGE: Command = Command { flags: ADMIN.flags | flag::SHARED | flag::LOGGED, ..ADMIN };
/// With thousands of users these take milliseconds.
const OF_ALL_USERS: Command = Command { flags: ADMIN.flags | flag::LONG, ..ADMIN };
const USERNAME: Arg = Arg::string("username");

pub static COMMANDS: &[Command] = &[Command {
    name: "acl",
    summary: "Groups the commands about users and their rights.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    run: Handler::Container,
    subcommands: &[
        Command {
            name: "cat",
            summary: "Returns the names of the categories, or which commands one of them has.",
            complexity: "O(1): the table of commands does not grow",
            arity: -2,
            args: &[Arg::string("category").optional()],
            ..SUB
        },
        Command {
            name: "deluser",
            summary: "Removes users. Clients that are logged in as one of them are disconnected.",
            complexity: "O(1) for a user of usual size",
            arity: -3,
            args: &[USERNAME.multiple()],
            is_secret: Some(proto::secrets::of_user),
            tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
            ..CHANGE
        },
        Command {
            name: "dryrun",
            summary: "Says whether a user would be allowed a command. The command does not run.",
            since: "7.0.0",
            complexity: "O(1).",
            arity: -4,
            args: &[USERNAME, Arg::string("command"), Arg::string("arg").multiple().optional()],
            is_secret: Some(proto::secrets::dry_run),
            ..ADMIN
        },
        Command {
            name: "genpass",
            summary: "Returns random bits as hexadecimal text, for use as a password.",
            complexity: "O(1)",
            arity: -2,
            args: &[Arg::integer("bits").optional()],
            ..SUB
        },
        Command {
            name: "getuser",
            summary: "Describes one user: flags, hashes of passwords, and what is allowed.",
            complexity: "O(N) for a user with N rules",
            arity: 3,
            args: &[USERNAME],
            is_secret: Some(proto::secrets::of_user),
            history: &[
                ("6.2.0", "Covers the channels that a user may use."),
                ("7.0.0", "The reply has selectors, and gives keys and channels as rules."),
            ],
            ..ADMIN
        },
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            complexity: "O(1)",
            arity: 2,
            ..SUB
        },
        Command {
            name: "list",
            summary: "Returns each user as one line, as an ACL file would have it.",
            arity: 2,
            ..OF_ALL_USERS
        },
        Command {
            name: "load",
            summary: "Replaces all users with those that `aclfile` has.",
            arity: 2,
            ..CHANGE
        },
        Command {
            name: "log",
            summary: "Returns the latest refused commands and logins, or forgets them.",
            complexity: "O(N) for N entries in the reply",
            arity: -2,
            args: &[
                Arg::one_of("operation", &[Arg::integer("count"), Arg::word("reset", "RESET")]).optional()
            ],
            history: &[("7.2.0", "Each entry has an id, and the times of its first and last event.")],
            ..ADMIN
        },
        Command {
            name: "save",
            summary: "Writes all users to `aclfile`.",
            arity: 2,
            tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
            ..OF_ALL_USERS
        },
        Command {
            name: "setuser",
            summary: "Applies rules to a user. An unknown name makes a new user.",
            complexity: "O(N) for N rules",
            arity: -3,
            args: &[USERNAME, Arg::string("rule").multiple().optional()],
            is_secret: Some(proto::secrets::of_user),
            tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
            history: &[
                ("6.2.0", "Covers the channels that a user may use."),
                ("7.0.0", "Takes selectors, and separate rights to read and to write keys."),
            ],
            ..CHANGE
        },
        Command { name: "users", summary: "Returns the name of each user.", arity: 2, ..ADMIN },
        Command {
            name: "whoami",
            summary: "Says as which user this client is logged in.",
            complexity: "O(1)",
            arity: 2,
            ..SUB
        },
    ],
    ..SUB
}];

fn cat<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let table = &cx.host.shared.engine.table;
    match cx.args {
        [_, _] => {
            cx.out.array(acl::NAMES.len());
            acl::NAMES.iter().for_each(|(_, name)| cx.out.bulk(name.as_bytes()));
        }
        [_, _, name] => {
            let category = acl::named(name).ok_or_else(|| {
                let name = String::from_utf8_lossy(&name[..name.len().min(128)]).into_owned();
                Error::err(&format!("Unknown category '{name}'"))
            })?;
            let found: Vec<&str> = table
                .commands()
                .flat_map(|s| std::iter::once(s).chain(s.subcommands.iter().copied()))
                .filter(|s| s.acl & category != 0)
                .map(|s| s.full_name.as_str())
                .collect();
            cx.out.array(found.len());
            found.iter().for_each(|name| cx.out.bulk(name.as_bytes()));
        }
        _ => return Err(cx.unknown_form()),
    }
    Ok(HostOutcome::Done)
}

fn set_user<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    if has_spaces(cx.args[2]) {
        return Err(Error::text("ERR Usernames can't contain spaces or null characters"));
    }
    if sharing::is_on(cx) {
        return sharing::change(cx, Edit::SetUser);
    }
    change::set(cx.shared(), cx.args[2], &cx.args[3..]).map_err(|text| Error::err(&text))?;
    Ok(end_change(cx, Reply::ok))
}

/// Answers a change of users. The reply waits until blocked clients that have lost their rights can take no element.
fn end_change<E: Env>(cx: &mut HostCx<E>, write: impl FnOnce(&mut Reply) + 'static) -> HostOutcome {
    /// Choice: operators change users also while a node is silent.
    const PATIENCE: Duration = Duration::from_secs(1);
    let outcome = renew_own(cx);
    let can_wait = matches!(outcome, HostOutcome::Done) && !cx.is_nested();
    if !can_wait || cx.shared().counters.blocked.load(Ordering::Relaxed) == 0 {
        write(cx.out);
        return outcome;
    }
    let (barrier, reply) = (cx.shared().barrier(), cx.pending_reply());
    spawn_local(async move {
        _ = tokio::time::timeout(PATIENCE, barrier).await;
        reply.answer(write);
    });
    HostOutcome::Later
}

/// The commands that follow in the same batch run with the rights of now; there are none for whom the user is gone.
fn renew_own<E: Env>(cx: &mut HostCx<E>) -> HostOutcome {
    let shared = cx.shared().clone();
    if cx.is_nested() {
        // The message of the client that removed the user ends the connection.
        crate::acl::change::renew_running(&shared, cx.session);
        return HostOutcome::Done;
    }
    match shared.users.renew(cx.session) {
        Renewed::Gone => HostOutcome::Close,
        Renewed::Same => HostOutcome::Done,
    }
}

fn del_user<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let names = &cx.args[2..];
    if names.contains(&DEFAULT) {
        return Err(Error::text("ERR The 'default' user cannot be removed"));
    }
    if sharing::is_on(cx) {
        return sharing::change(cx, Edit::DeleteUsers);
    }
    let deleted = names.iter().filter(|name| change::delete(cx.host.shared, name)).count();
    Ok(end_change(cx, move |out| out.int(deleted as i64)))
}

fn get_user<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let Some(user) = cx.shared().users.get(cx.args[2]) else {
        cx.out.null();
        return Ok(HostOutcome::Done);
    };
    let table = &cx.host.shared.engine.table;
    cx.out.fields(|f| {
        let (flags, out) = (user.flags(), f.field("flags"));
        out.set(flags.len());
        out.bulks(flags.iter().map(|flag| flag.as_bytes()));
        f.list("passwords", user.passwords().iter(), |out, password| out.bulk(password));
        selector(user.root(), table, f);
        f.list("selectors", user.more_selectors(), |out, more| out.fields(|f| selector(more, table, f)));
    });
    Ok(HostOutcome::Done)
}

fn selector(selector: &Selector, table: &engine::Table, f: &mut Fields) {
    f.text("commands", selector.describe_commands(table));
    f.text("keys", selector.describe_keys());
    f.text("channels", selector.describe_channels());
    if let Some(rule) = selector.describe_databases() {
        f.text("databases", if rule == "resetdbs" { "" } else { &rule });
    }
}

fn list<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let users = cx.shared().users.all();
    cx.out.array(users.len());
    users.iter().for_each(|user| cx.out.bulk(&user.line(&cx.host.shared.engine.table)));
    Ok(HostOutcome::Done)
}

fn names<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let users = cx.shared().users.all();
    cx.out.array(users.len());
    users.iter().for_each(|user| cx.out.bulk(&user.name));
    Ok(HostOutcome::Done)
}

fn who_am_i<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    match cx.session.user() {
        Some(user) => cx.out.bulk(&user.name),
        None => cx.out.null(),
    }
    Ok(HostOutcome::Done)
}

fn gen_pass<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    const BITS_MAX: i64 = 4096;
    let bits = match cx.args.len() {
        2 => 256,
        3 => cx.int(2)?,
        _ => return Err(cx.unknown_form()),
    };
    if !(1..=BITS_MAX).contains(&bits) {
        return Err(Error::err(&format!(
            "ACL GENPASS argument must be the number of bits for the output password, a positive number up to {BITS_MAX}"
        )));
    }
    let digits = (bits as usize).div_ceil(4);
    let mut text = String::new();
    while text.len() < digits {
        text += &format!("{:016x}", cx.shared().env.rand());
    }
    cx.out.bulk(&text.as_bytes()[..digits]);
    Ok(HostOutcome::Done)
}

fn check_has_file<E: Env>(cx: &HostCx<E>) -> Result<(), Error> {
    match cx.shared().config().get("aclfile").is_empty() {
        true => Err(Error::text(
            "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.",
        )),
        false => Ok(()),
    }
}

fn load<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    check_has_file(cx)?;
    if sharing::is_on(cx) {
        let users = change::users_of_file(cx.shared()).map_err(|text| Error::err(&text))?;
        return sharing::change(cx, Edit::ReplaceUsers(users));
    }
    change::load_file(cx.shared()).map_err(|text| Error::err(&text))?;
    Ok(end_change(cx, Reply::ok))
}

fn save<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    check_has_file(cx)?;
    change::save_file(cx.shared()).map_err(|error| {
        tracing::warn!(%error, "ACL SAVE");
        Error::text(
            "ERR There was an error trying to save the ACLs. Please check the server logs for more information",
        )
    })?;
    cx.ok()
}

fn log<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    const SHOWN: i64 = 10;
    let count = match cx.args.len() {
        2 => SHOWN,
        3 if cx.is_word(2, "RESET") => {
            cx.shared().users.log.clear();
            return cx.ok();
        }
        3 => cx.int(2)?,
        _ => return Err(cx.unknown_form()),
    };
    let entries = cx.shared().users.log.newest_with_reasons(count.max(0) as usize);
    let now_ms = cx.host.batch_state.now.wall.0;
    let out = &mut *cx.out;
    out.array(entries.len());
    for (entry, reason) in entries {
        out.fields(|f| {
            f.int("count", entry.count as i64);
            f.text("reason", reason);
            f.text("context", entry.context.name());
            f.text("object", &entry.object);
            f.text("username", &entry.user);
            f.double("age-seconds", (now_ms - entry.updated_ms).max(0) as f64 / 1000.0);
            f.text("client-info", &entry.client);
            f.int("entry-id", entry.id as i64);
            f.int("timestamp-created", entry.created_ms);
            f.int("timestamp-last-updated", entry.updated_ms);
        });
    }
    Ok(HostOutcome::Done)
}

fn dry_run<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let user = cx
        .shared()
        .users
        .get(cx.args[2])
        .ok_or_else(|| Error::err(&format!("User '{}' not found", cx.text(2))))?;
    let args = &cx.args[3..];
    let spec = cx
        .host
        .shared
        .engine
        .table
        .find(args)
        .map_err(|_| Error::err(&format!("Command '{}' not found", cx.text(3))))?;
    if !spec.is_arity(args.len()) {
        return Err(Error::Arity(spec.full_name.clone()));
    }
    let (indexes, now_ms) = (&cx.host.shared.engine.search, cx.host.batch_state.now.wall.0);
    match user
        .check_in(Some(cx.session.db), spec, args)
        .map(|()| check_deleting(indexes, &user, spec, args, now_ms))
    {
        Ok(Ok(())) => cx.out.ok(),
        Ok(Err(error)) => cx.out.bulk(error.to_string().trim_start_matches("NOPERM ").as_bytes()),
        Err(denied) => cx.out.bulk(&denied.explain(&user, spec, args)),
    }
    Ok(HostOutcome::Done)
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("acl|cat", cat::<E>),
        ("acl|deluser", del_user::<E>),
        ("acl|dryrun", dry_run::<E>),
        ("acl|genpass", gen_pass::<E>),
        ("acl|getuser", get_user::<E>),
        ("acl|help", |cx| cx.help()),
        ("acl|list", list::<E>),
        ("acl|load", load::<E>),
        ("acl|log", log::<E>),
        ("acl|save", save::<E>),
        ("acl|setuser", set_user::<E>),
        ("acl|users", names::<E>),
        ("acl|whoami", who_am_i::<E>),
    ]
}
