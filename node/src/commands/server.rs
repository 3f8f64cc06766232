//! The server as a whole: CONFIG, INFO, saving, ending.

use super::{cluster, sharing};
use crate::cluster::decided::sharing::state::Edit;
use crate::config::bytes::{from_bytes, to_bytes, to_path};
use crate::config::{Config, Kind, NodeSettings, rewrite, user_line};
use crate::env::Env;
use crate::env::open_files::Needs;
use crate::listen::state::Relisten;
use crate::persist::state::{HowToEnd, NO_SAVE, PersistRequest};
use crate::worker::host::{Functions, HostCx};
use engine::spec::{Arg, Command, Group, Handler, acl, flag};
use engine::{Error, HostOutcome};

use proto::file_text::plain;
use std::io::ErrorKind;

type Outcome = Result<HostOutcome, Error>;

const BASE: Command = Command {
    group: Group::Server,
    arity: 1,
    flags: flag::ADMIN | flag::NOSCRIPT,
    acl: acl::DANGEROUS,
    run: Handler::Host,
    ..Command::BASE
};
const CONFIG_SUB: Command = Command {
    since: "2.0.0",
    complexity: "O(N) for N directives",
    flags: flag::ADMIN | flag::NOSCRIPT | flag::LOADING | flag::STALE,
    ..BASE
};

pub static COMMANDS: &[Command] = &[
    Command {
        name: "info",
        summary: "Reports the server's state and counters as text, in sections.",
        arity: -1,
        flags: flag::LOADING | flag::STALE,
        args: &[Arg::string("section").multiple().optional()],
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        ..BASE
    },
    Command {
        name: "config",
        summary: "Groups the commands that read and change directives.",
        since: "2.0.0",
        complexity: "Each subcommand has its own.",
        arity: -2,
        flags: 0,
        run: Handler::Container,
        subcommands: &[
            Command {
                name: "get",
                summary: "Returns the directives whose names fit a pattern, with the values in force.",
                arity: -3,
                args: &[Arg::string("parameter").multiple()],
                ..CONFIG_SUB
            },
            Command {
                name: "set",
                summary: "Changes directives while the server runs.",
                arity: -4,
                args: &[Arg::block("data", &[Arg::string("parameter"), Arg::string("value")]).multiple()],
                flags: CONFIG_SUB.flags | flag::LOGGED,
                is_secret: Some(|args, index| {
                    let is_unknown =
                        || Config::directive(&String::from_utf8_lossy(args[index - 1])).is_none();
                    proto::secrets::config_set(args, index) || index > 2 && index % 2 == 1 && is_unknown()
                }),
                tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
                ..CONFIG_SUB
            },
            Command {
                name: "rewrite",
                summary: "Updates the configuration file to the values in force.",
                since: "2.8.0",
                arity: 2,
                ..CONFIG_SUB
            },
            Command {
                name: "resetstat",
                summary: "Sets the counters of INFO back to zero.",
                arity: 2,
                ..CONFIG_SUB
            },
            Command {
                name: "help",
                summary: "Lists the subcommands, each with its syntax and what it does.",
                since: "5.0.0",
                arity: 2,
                flags: flag::LOADING | flag::STALE,
                acl: 0,
                ..CONFIG_SUB
            },
        ],
        ..BASE
    },
    Command {
        name: "time",
        summary: "Reads the server's clock, as Unix seconds and microseconds.",
        since: "2.6.0",
        flags: flag::LOADING | flag::STALE | flag::FAST,
        acl: 0,
        tips: &["nondeterministic_output"],
        ..BASE
    },
    Command {
        name: "save",
        summary: "Writes a snapshot, and replies when it is on disk.",
        complexity: "O(N) for a server with N keys",
        flags: flag::ADMIN | flag::NOSCRIPT | flag::NO_ASYNC_LOADING | flag::NO_MULTI,
        ..BASE
    },
    Command {
        name: "bgsave",
        summary: "Begins to write a snapshot, and replies at once.",
        arity: -1,
        args: &[Arg::one_of(
            "operation",
            &[Arg::word("schedule", "SCHEDULE").since("3.2.2"), Arg::word("cancel", "CANCEL").since("8.1.0")],
        )
        .optional()],
        flags: flag::ADMIN | flag::NOSCRIPT | flag::NO_ASYNC_LOADING,
        ..BASE
    },
    Command {
        name: "bgrewriteaof",
        summary: "Rewrites the append-only file while serving.",
        flags: flag::ADMIN | flag::NOSCRIPT | flag::NO_ASYNC_LOADING,
        ..BASE
    },
    Command {
        name: "lastsave",
        summary: "Says when a snapshot was last completed, in Unix seconds.",
        flags: flag::LOADING | flag::STALE | flag::FAST,
        acl: acl::ADMIN | acl::DANGEROUS,
        tips: &["nondeterministic_output"],
        ..BASE
    },
    Command {
        name: "shutdown",
        summary: "Ends the server, after a snapshot if one is configured or asked for.",
        complexity: "O(N) for a snapshot of N keys; O(1) without a snapshot",
        arity: -1,
        flags: flag::ADMIN
            | flag::NOSCRIPT
            | flag::LOADING
            | flag::STALE
            | flag::NO_MULTI
            | flag::ALLOW_BUSY
            | flag::WAITS,
        args: &[
            Arg::one_of("save-selector", &[Arg::word("nosave", "NOSAVE"), Arg::word("save", "SAVE")])
                .optional(),
            Arg::word("now", "NOW").since("7.0.0").optional(),
            Arg::word("force", "FORCE").since("7.0.0").optional(),
            Arg::word("safe", "SAFE").since("9.0.0").optional(),
            Arg::word("failover", "FAILOVER").since("9.0.0").optional(),
            Arg::word("abort", "ABORT").since("7.0.0").optional(),
        ],
        ..BASE
    },
];

fn info<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let sections: Vec<String> = (1..cx.args.len()).map(|i| cx.text(i).to_lowercase()).collect();
    let text = super::info::text_for(cx.shared(), cx.host.client, &sections, cx.host.batch_state.now);
    Ok(super::keyspace_info::answer(cx, text))
}

fn config_get<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let shared = cx.shared().clone();
    let config = shared.config();
    let found = config.try_matching(&cx.args[2..])?;
    cx.out.map(found.len());
    for (name, value) in found {
        let is_of_cluster = name == "databases" && cx.host.batch_state.settings.is_cluster;
        let value = if is_of_cluster { config.get("cluster-databases") } else { value };
        // As INFO says it there: clients see one server.
        let value = if name == "cluster-enabled" && cx.host.client.door.is_routed() { "no" } else { value };
        cx.out.bulk(name.as_bytes());
        cx.out.bulk(&to_bytes(value));
    }
    Ok(HostOutcome::Done)
}

fn config_set<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    if !cx.args.len().is_multiple_of(2) {
        return Err(Error::Arity("config|set".into()));
    }
    let shared = cx.shared().clone();
    let (pairs, next) = checked(cx, &shared.config())?;
    let (is_concerned, is_moved, name) = {
        let config = shared.config();
        let moved = ["port", "tls-port", "bind"].into_iter().find(|name| next.get(name) != config.get(name));
        let first = pairs.first().map_or("", |(name, _)| *name);
        (crate::listen::is_concerned(&pairs, &config, &next), moved.is_some(), moved.unwrap_or(first))
    };
    if !is_moved && pairs.iter().any(|(name, _)| *name == "tls-cluster") {
        check_bus_port_stays(&shared.settings(), &NodeSettings::from(&next))?;
    }
    if pairs.iter().any(|(name, _)| *name == "maxclients") {
        let wanted: u64 = next.get("maxclients").parse().expect("checked when it was set");
        let fit = shared.env.fit_clients(wanted, Needs::of(&next, shared.inboxes.len()));
        if fit < wanted {
            return Err(Error::err(&format!(
                "CONFIG SET failed (possibly related to argument 'maxclients') - The operating system is not able to handle the specified number of clients, try with {fit}"
            )));
        }
    }
    if next.get("appendonly") == "yes" && !shared.settings().appendonly {
        shared.persist.claims.lock_log(&*shared.env.disk(), &shared.settings()).map_err(|reason| {
            Error::err(&format!("CONFIG SET failed (possibly related to argument 'appendonly') - {reason}"))
        })?;
    }
    let (wide, own): (Pairs, Pairs) =
        pairs.iter().cloned().partition(|(name, _)| cluster::settings::is_for_all_nodes(cx, name));
    if sharing::is_on(cx) && pairs.iter().any(|(name, _)| *name == "requirepass") {
        return match is_concerned || !wide.is_empty() {
            true => Err(not_alone("requirepass")),
            false => set_shared_password(cx, next.get("requirepass").to_string(), pairs),
        };
    }
    if shared.settings().is_cluster && cx.host.batch_state.view.is_some() && !wide.is_empty() {
        if is_concerned {
            return Err(not_alone(wide[0].0));
        }
        let values = wide.iter().map(|(name, _)| (*name, next.as_set(name))).collect();
        return cluster::settings::decide(cx, values, move || set_now(&shared, &own));
    }
    if !is_concerned {
        let has_log_ended = shared.settings().appendonly && next.get("appendonly") == "no";
        shared.replace_config(next);
        if has_log_ended && !cx.is_nested() && !cx.host.batch_state.status.is_loading {
            return persist(cx, PersistRequest::LogEnded);
        }
        return cx.ok();
    }
    let failed = |reason| {
        Err(Error::err(&format!("CONFIG SET failed (possibly related to argument '{name}') - {reason}")))
    };
    if is_moved && shared.settings().is_cluster {
        return failed("can't be changed in cluster mode");
    }
    if cx.is_nested() {
        return failed("can't be changed in a transaction");
    }
    shared.listening.request(Relisten { pending_reply: cx.pending_reply(), pairs });
    Ok(HostOutcome::Later)
}

type Pairs = Vec<(&'static str, Vec<String>)>;

/// The default of `cluster-port` depends on `tls-cluster`. The node would announce a port on which it does not listen.
fn check_bus_port_stays(now: &NodeSettings, next: &NodeSettings) -> Result<(), Error> {
    if !now.is_cluster || next.cluster_port == now.cluster_port {
        return Ok(());
    }
    Err(Error::err(&format!(
        "CONFIG SET failed (possibly related to argument 'tls-cluster') - would change the port of the cluster bus. \
         Set it in the configuration file together with cluster-port {}, and restart the node",
        now.cluster_port
    )))
}

fn not_alone(name: &str) -> Error {
    Error::err(&format!(
        "CONFIG SET failed (possibly related to argument '{name}') - is decided for the whole cluster, set it alone"
    ))
}

/// Gives the default user of all nodes a password, and then sets the directives at this one.
fn set_shared_password<E: Env>(cx: &mut HostCx<E>, password: String, pairs: Pairs) -> Outcome {
    let shared = cx.shared().clone();
    sharing::ask(cx, Some(Edit::DefaultPassword(to_bytes(&password))), move |reply, _| {
        // First and by itself, so that the user is not changed again here.
        shared.config().reset_and_set("requirepass", &[password]).expect("it was valid a moment ago");
        set_now(&shared, &pairs);
        reply.answer(|out| out.ok());
    })
}

/// Sets what was checked before.
fn set_now<E: Env>(shared: &crate::shared::Shared<E>, pairs: &Pairs) {
    let mut next = shared.config().clone();
    for (name, words) in pairs {
        next.reset_and_set(name, words).expect("it was valid a moment ago");
    }
    shared.replace_config(next);
}

/// The directives among the arguments, and a configuration that has them: all or nothing.
fn checked<E: Env>(cx: &HostCx<E>, config: &Config) -> Result<(Pairs, Config), Error> {
    let mut next: Config = config.clone();
    let mut pairs = Pairs::new();
    for i in (2..cx.args.len()).step_by(2) {
        let (name, value) = (cx.text(i), from_bytes(cx.args[i + 1]));
        let Some(directive) = Config::directive(&name) else {
            return Err(Error::err(&format!(
                "Unknown option or number of arguments for CONFIG SET - '{name}'"
            )));
        };
        if pairs.iter().any(|(n, _)| *n == directive.name) {
            let shown = name.to_lowercase();
            return Err(Error::err(&format!(
                "CONFIG SET failed (possibly related to argument '{shown}') - duplicate parameter"
            )));
        }
        cx.check_protection(config, directive)?;
        let status = &cx.host.batch_state.status;
        if directive.is_for_loaded && (status.is_loading || status.is_async_loading) {
            return Err(Error::text("LOADING Redis is loading the dataset in memory"));
        }
        let words: Vec<String> = match directive.kind {
            Kind::Words
            | Kind::Percentiles
            | Kind::Flags(_)
            | Kind::Primary
            | Kind::Save
            | Kind::Homes
            | Kind::OutputLimits => value.split_whitespace().map(String::from).collect(),
            _ => vec![value],
        };
        next.reset_and_set(&name, &words).map_err(|text| Error::Text(text.into()))?;
        pairs.push((directive.name, words));
    }
    pairs.iter().try_for_each(|(name, _)| super::changes::admit(cx, name, &next))?;
    // Tools set all that CONFIG GET has shown. That must not take `durability` away from the configuration files.
    pairs.retain(|(name, _)| *name != "durability" || next.get(name) != config.get(name));
    pairs.iter().try_for_each(|(name, _)| cluster::settings::check_durability(cx, name, &next))?;
    Ok((pairs, next))
}

/// Writes what is in force into the configuration file; `is_full`: defaults as well.
pub fn rewrite_config<E: Env>(cx: &mut HostCx<E>, is_full: bool) -> Outcome {
    let shared = cx.shared().clone();
    let config = shared.config().clone();
    let Some(path) = config.path.clone() else {
        return Err(Error::text("ERR The server is running without a config file"));
    };
    let fail = |e: std::io::Error| Error::err(&format!("Rewriting config file: {e}"));
    let file = to_path(&path);
    let old = match std::fs::read(&file) {
        Ok(old) => from_bytes(&plain(&old)),
        // It alone says which commands are disabled: a new file would bring them back.
        Err(e) if e.kind() != ErrorKind::NotFound || !config.renames.is_empty() => return Err(fail(e)),
        Err(_) => String::new(),
    };
    let users: Vec<String> = match config.get("aclfile").is_empty() {
        true => shared.users.all().iter().map(|u| user_line(&u.line(&shared.engine.table))).collect(),
        false => Vec::new(),
    };
    let text = rewrite(&config, &old, is_full, &users);
    crate::env::rewritten::rewrite(&file, &to_bytes(&text), &shared.run_id).map_err(fail)?;
    cx.ok()
}

fn time<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    // Not the batch's: it goes on while a script runs.
    let now = cx.shared().env.now();
    cx.out.array(2);
    cx.out.bulk_int(now.wall.0 / 1000);
    cx.out.bulk_int(now.wall.0 % 1000 * 1000 + (now.mono.0 % 1000) as i64);
    Ok(HostOutcome::Done)
}

/// Hands a request to the persistence task, which answers.
fn persist<E: Env>(
    cx: &mut HostCx<E>,
    make: fn(crate::client::inbox::PendingReply<E::Socket>) -> PersistRequest<E::Socket>,
) -> Outcome {
    let request = make(cx.pending_reply());
    cx.shared().persist.request(request);
    Ok(HostOutcome::Later)
}

fn shutdown<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    if super::sentinel::is_asked(cx) {
        // Who ends a Sentinel does not mean the data.
        return Err(Error::text(
            "ERR This Sentinel is part of a Shoal server: CONFIG SET sentinel-port 0 turns it off",
        ));
    }
    let (mut how, mut hands_over, mut is_abort) = (HowToEnd::default(), false, false);
    for i in 1..cx.args.len() {
        match cx.text(i).to_lowercase().as_str() {
            "save" if how.save.is_none() => how.save = Some(true),
            "nosave" if how.save.is_none() => how.save = Some(false),
            "now" => how.is_now = true,
            "force" => how.is_forced = true,
            "safe" => how.is_safe = true,
            "failover" => hands_over = true,
            "abort" => is_abort = true,
            _ => return Err(Error::Syntax),
        }
    }
    if is_abort {
        let shared = cx.shared().clone();
        let serve_again = || shared.state.is_shutting_down.store(false, std::sync::atomic::Ordering::Relaxed);
        return match cx.args.len() {
            2 if shared.persist.shutdown.abort_after(serve_again) => {
                tracing::warn!("Shutdown manually aborted.");
                cx.ok()
            }
            2 => Err(Error::text("ERR No shutdown in progress.")),
            _ => Err(Error::Syntax),
        };
    }
    if hands_over && !cx.shared().settings().is_cluster {
        return Err(Error::text("ERR SHUTDOWN FAILOVER is only supported in cluster mode."));
    }
    // A primary hands over unless it has to end at once.
    how.is_now &= !hands_over;
    // Redis 7.0: what a slow script has done so far is not saved, so only NOSAVE ends the server in its middle.
    if how.save != Some(false)
        && let Some(busy) = cx.shared().busy_script()
    {
        return Err(busy);
    }
    let pending_reply = Some(cx.pending_reply());
    cx.shared().persist.request(PersistRequest::ShutDown { pending_reply, how });
    Ok(HostOutcome::Later)
}

fn cancel_save<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    if !cx.is_nested() {
        return persist(cx, PersistRequest::CancelSave);
    }
    // A transaction has its reply at once.
    let status = cx.shared().persist.status().clone();
    let answer = match (status.is_saving, status.is_save_scheduled) {
        (true, _) => "Background saving cancelled",
        (false, true) => "Scheduled background saving cancelled",
        (false, false) => return Err(Error::text(NO_SAVE)),
    };
    let pending_reply = cx.reply_to_nobody();
    cx.shared().persist.request(PersistRequest::CancelSave(pending_reply));
    cx.out.simple(answer);
    Ok(HostOutcome::Done)
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("info", info::<E>),
        ("config|get", config_get::<E>),
        ("config|set", config_set::<E>),
        ("config|rewrite", |cx| rewrite_config(cx, false)),
        ("config|resetstat", |cx| {
            cx.shared().reset_stats();
            cx.ok()
        }),
        ("config|help", |cx| cx.help()),
        ("time", time::<E>),
        ("save", |cx| persist(cx, PersistRequest::Save)),
        ("bgsave", |cx| match (cx.args.len(), cx.is_word(1, "SCHEDULE")) {
            (2, _) if cx.is_word(1, "CANCEL") => cancel_save(cx),
            (1, _) | (2, true) if cx.is_nested() => {
                let pending_reply = cx.reply_to_nobody();
                cx.shared()
                    .persist
                    .request(PersistRequest::BackgroundSave { pending_reply, is_scheduled: true });
                cx.out.simple("Background saving scheduled");
                Ok(HostOutcome::Done)
            }
            (1, _) => persist(cx, |pending_reply| PersistRequest::BackgroundSave {
                pending_reply,
                is_scheduled: false,
            }),
            (2, true) => persist(cx, |pending_reply| PersistRequest::BackgroundSave {
                pending_reply,
                is_scheduled: true,
            }),
            _ => Err(Error::Syntax),
        }),
        ("bgrewriteaof", |cx| {
            if !cx.is_nested() {
                return persist(cx, PersistRequest::RewriteLog);
            }
            let pending_reply = cx.reply_to_nobody();
            cx.shared().persist.request(PersistRequest::RewriteLog(pending_reply));
            cx.out.simple("Background append only file rewriting scheduled");
            Ok(HostOutcome::Done)
        }),
        ("lastsave", |cx| {
            let at_s = cx.shared().persist.status().last_save_s;
            cx.out.int(at_s);
            Ok(HostOutcome::Done)
        }),
        ("shutdown", shutdown::<E>),
    ]
}
