//! CHANGES: what nodes send each other for change feeds, and who may make a feed. See [`crate::changes`].

use crate::changes::round::await_kept;
use crate::config::Config;
use crate::config::bytes::from_bytes;
use crate::config::changes::{DIRECTIVE, check_databases, definitions};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::replica::survive::Instant;
use crate::worker::host::{Functions, HostCx};
use engine::commands::stream::changes::{APPLY, NEEDS_HOME, receiver};
use engine::feeds::Definition;
use engine::spec::{Command, Group, Handler, flag};
use engine::{Error, HostOutcome};
use proto::FeatureLevel;

/// An outbox does not follow single keys.
pub(super) const NO_KEY_BY_KEY: Error =
    Error::text("ERR With change feeds keys leave a node only with their slot: use CLUSTER MIGRATESLOTS");

const BASE: Command =
    Command { group: Group::Server, since: "7.0.0", arity: 2, run: Handler::Host, ..Command::BASE };

pub static COMMANDS: &[Command] = &[Command {
    name: "changes",
    summary: "Groups the internal commands of change feeds. The directive change-feeds makes a feed.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    run: Handler::Container,
    subcommands: &[
        APPLY,
        Command {
            name: "sync",
            summary: "An internal command: waits until the entries that this node has taken would survive a failover.",
            flags: flag::ADMIN | flag::NOSCRIPT | flag::NO_MULTI | flag::SKIP_MONITOR | flag::SKIP_SLOWLOG,
            ..BASE
        },
        Command {
            name: "help",
            summary: "Lists the subcommands of CHANGES.",
            flags: flag::LOADING | flag::STALE,
            ..BASE
        },
    ],
    ..BASE
}];

pub fn functions<E: Env>() -> Functions<E> {
    &[("changes|sync", sync::<E>), ("changes|help", |cx| cx.help())]
}

/// Answers as CHANGES APPLY does, so the sender sees whether one primary has answered both.
fn sync<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let (shared, reply, state) = (cx.shared().clone(), cx.pending_reply(), cx.host.batch_state);
    let (name, instant) = (receiver(state.view), Instant { term: state.term, end: shared.feed.end() });
    spawn_local(async move {
        match await_kept(&shared, instant).await {
            Ok(()) => reply.answer(|out| out.simple(&name)),
            Err(why) => reply.answer(|out| out.error(&format!("TRYAGAIN {why}"))),
        }
    });
    Ok(HostOutcome::Later)
}

/// Refuses a client's new value of a directive, if that is `change-feeds` and cannot work.
pub(super) fn admit<E: Env>(cx: &HostCx<E>, name: &str, next: &Config) -> Result<(), Error> {
    if name != DIRECTIVE {
        return Ok(());
    }
    let failed =
        |why| Error::err(&format!("CONFIG SET failed (possibly related to argument '{DIRECTIVE}') - {why}"));
    check_feeds(cx, next).map_err(failed)
}

/// For a feed that is made, changed or removed.
fn check_rights<E: Env>(cx: &HostCx<E>, feed: &Definition) -> Result<(), String> {
    let mut session = cx.session.for_script();
    session.db = feed.id.db;
    if !session.may_read_any_key(cx.spec, cx.args) {
        return Err("a feed shows keys to others, so its user must be allowed to read all keys".into());
    }
    let xadd = cx.shared().engine.table.declared(b"xadd").expect("it is declared");
    let is_denied = |key: &Vec<u8>| {
        let args: [&[u8]; 5] = [b"XADD", key, b"*", b"key", b"value"];
        cx.session.user().is_some_and(|user| user.check_in(Some(feed.id.db), xadd, &args).is_err())
    };
    match (0..feed.id.parts).map(|part| feed.id.stream(part)).find(is_denied) {
        Some(key) => Err(format!(
            "a feed writes and trims '{}', so its user must be allowed XADD there",
            from_bytes(&key).escape_debug()
        )),
        None => Ok(()),
    }
}

fn check_feeds<E: Env>(cx: &HostCx<E>, next: &Config) -> Result<(), String> {
    let (shared, state) = (cx.shared(), cx.host.batch_state);
    check_databases(next, shared.engine.keyspace.databases())?;
    let (known, settings) =
        (shared.changes.feeds.catalogue(), crate::config::NodeSettings::from(next).engine);
    let wanted = definitions(next);
    for feed in known.definitions.iter().filter(|feed| !wanted.contains(feed)) {
        check_rights(cx, feed)?;
    }
    for feed in wanted.iter().filter(|feed| !known.definitions.contains(feed)) {
        check_rights(cx, feed)?;
        let mut streams = (0..feed.id.parts).map(|part| feed.id.stream(part));
        if shared.regions.data.is_on()
            && let Some(key) = streams.find(|key| engine::regions::home_of(&settings, key).is_none())
        {
            return Err(format!("'{}': {NEEDS_HOME}", from_bytes(&key).escape_debug()));
        }
    }
    match state.view.filter(|_| known.definitions.is_empty() && !wanted.is_empty()) {
        Some(view) if view.lowest_level_of_all() < Some(FeatureLevel::CHANGE_FEEDS) => {
            Err("some node has an older release, or has not been heard yet: see cluster_feature_level in CLUSTER INFO".into())
        }
        Some(view) if !view.hints.is_empty() => Err("a slot is moving key by key: finish that first".into()),
        _ => Ok(()),
    }
}
