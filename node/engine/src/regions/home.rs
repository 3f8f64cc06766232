//! Home regions. Writes of keys that match a pattern of `region-home` are carried out in one region, so locks, queues and limits there
//! are exact. Other regions send such a command to the home and pass its reply on. They get its changes like any others.
//!
//! Invariant: outside of its home no command of a client changes such a key, and it does not expire.

use super::abroad::{home_of, is_abroad, is_other};
use super::takeover;
use crate::acl::DEFAULT;
use crate::execute::admission::{admit, route};
use crate::execute::outcome::Outcome;
use crate::execute::session::{Face, ReplyMode};
use crate::execute::{exec, transaction};
use crate::keys::Keys;
use crate::keys::waiters::Waiter;
use crate::script::cache::parse_sha;
use crate::spec::{FlowCommand, Handler, ScriptCommand, flag};
use crate::{Args, Engine, Error, ExecContext, Session, Settings, Spec, script};
use proto::Slot;
use proto::resp::Reply;
use smallvec::SmallVec;

/// Commands for another region.
pub struct Errand {
    /// Its name.
    pub home: String,
    /// Of one of their keys.
    pub slot: Slot,
    /// The client gets the reply to each, or of a transaction that to the last.
    pub commands: Vec<Vec<Vec<u8>>>,
    /// It may wait for keys there, or run for long.
    pub may_block: bool,
}

/// What for and by whose rights an errand runs. They wait in [`super::Regions`] under the client's id: each client has one errand at most.
#[doc(hidden)]
#[derive(Default)]
pub struct Terms {
    pub purpose: Purpose,
    pub user: Vec<u8>,
    /// The rights of a user with limits, if the commands may use more than they name.
    pub rules: Vec<Vec<u8>>,
}

#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum Purpose {
    /// One command, or several of a pipeline.
    #[default]
    Commands,
    /// WATCH. The connection that takes it is kept for the transaction.
    Watch {
        is_first: bool,
    },
    Transaction {
        is_watched: bool,
    },
}

const TWO_HOMES: Error = Error::text("CROSSHOME The keys have their homes in different regions");
#[doc(hidden)]
pub const WATCHED_ELSEWHERE: Error =
    Error::text("CROSSHOME A transaction for another region can only watch keys that have their home there");
const HOME_MOVES: Error = Error::text("TRYAGAIN The home of this key is moving to this region");
const STOPPED: Error = Error::text(
    "HOMEDOWN The home of this key has stopped merging its slot. Run 'shoal-cli region status' there",
);
/// How the error begins with which a region refuses a forwarded command for a key that has its home elsewhere. It has not run.
#[doc(hidden)]
pub const HOMES_DIFFER: &str = "The regions differ in region-home";

/// Refuses a write in a script or a transaction that runs here, of a key whose home is elsewhere or is still moving here.
#[inline]
pub(crate) fn refuse_abroad(
    context: &ExecContext,
    session: &Session,
    spec: &Spec,
    args: Args,
) -> Result<(), Error> {
    if context.settings.region_homes.is_empty() || !spec.has(flag::WRITE) || is_exempt(session, spec) {
        return Ok(());
    }
    let is_abroad = |at: &usize| is_abroad(context.engine, context.settings, args[*at]);
    let positions = spec.key_positions(args).unwrap_or_default();
    if takeover::is_any(context.engine)
        && let Some(delay) =
            positions.iter().find_map(|at| takeover::delay_of(context.engine, context.settings, args[*at]))
    {
        return Err(delay.error);
    }
    if let Some(regions) = context.engine.feed.regions().filter(|_| session.is_from_region)
        && positions.iter().any(|at| regions.is_stopped(Slot::of_key(args[*at])))
    {
        return Err(STOPPED);
    }
    match positions.iter().any(is_abroad) {
        true => Err(Error::text(
            "CROSSHOME The key has its home in another region. A script must name it in KEYS",
        )),
        false => Ok(()),
    }
}

/// Whether a client has begun to wait before the home of its keys has moved. Its command has to run again, to go there.
#[doc(hidden)]
#[inline]
pub fn has_moved(engine: &Engine, settings: &Settings, waiter: &Waiter) -> bool {
    if settings.region_homes.is_empty() || !waiter.spec.has(flag::WRITE) {
        return false;
    }
    let args = SmallVec::<[&[u8]; 8]>::from_iter(waiter.args().iter().map(Vec::as_slice));
    waiter.spec.key_positions(&args).unwrap_or_default().into_iter().any(|at| {
        is_abroad(engine, settings, args[at])
            || takeover::is_any(engine) && takeover::delay_of(engine, settings, args[at]).is_some()
    })
}

impl Keys<'_> {
    #[inline]
    pub(crate) fn has_home_moved(&self, waiter: &Waiter) -> bool {
        has_moved(self.engine, self.settings, waiter)
    }
}

fn is_exempt(session: &Session, spec: &Spec) -> bool {
    session.is_primary_link || session.importing.is_some() || spec.has(flag::ADMIN)
}

/// Commands with their arguments.
type Commands<'a> = Vec<(&'a Spec, Vec<&'a [u8]>)>;

/// Hands a command, or the transaction of an EXEC, to the host if it is for another region. `None`: it runs here.
#[cold]
pub(crate) fn send_home(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &'static Spec,
    args: Args,
) -> Result<Option<Outcome>, Error> {
    if is_flow(spec, FlowCommand::Exec)
        && transaction::has_home_changed(session, context.engine, context.settings)
    {
        return Ok(None);
    }
    let commands = commands_of(session, spec, args);
    let found = match session.is_from_region && writes_stopped_slot(context.engine, session, spec, &commands)
    {
        true => Err(STOPPED),
        false => destination(context.engine, context.settings, session, spec, &commands),
    };
    let delay = match found {
        Ok(None) if takeover::is_any(context.engine) => takeover_delay(context, session, spec, &commands),
        _ => None,
    };
    if delay.as_ref().is_some_and(|delay| !delay.is_overdue) {
        // Other clients' commands stand behind this one on a router's link, so the router has it wait.
        let is_of_router = session.face == Face::Hop && session.marks_refusals;
        return if is_of_router { Err(HOME_MOVES) } else { Ok(Some(Outcome::again_later())) };
    }
    let found = found.and_then(|found| {
        let Some((home, slot)) = found else { return delay.map_or(Ok(None), |delay| Err(delay.error)) };
        route_here(context, session, slot)?;
        errand(context.engine, session, spec, &commands, home, slot.unwrap_or_default()).map(Some)
    });
    // A redirect leaves a transaction to the usual way.
    let errand = match found {
        Err(error) if error.code() == "MOVED" => None,
        Ok(None) => None,
        found => {
            if is_flow(spec, FlowCommand::Exec) {
                transaction::discard(session, context.engine);
            }
            found?
        }
    };
    let Some(((errand, terms), regions)) = errand.zip(context.engine.feed.regions()) else { return Ok(None) };
    if matches!(terms.purpose, Purpose::Watch { .. }) {
        if let Some(outcome) = watch_keys_without_home(context, session, spec, args)? {
            return Ok(Some(outcome));
        }
        transaction::begin_watch(session, context.engine, context.settings).home = Some(errand.home.clone());
    }
    context.host.send_home(errand, session)?;
    regions.terms().insert(session.id, terms);
    Ok(Some(Outcome::Later))
}

/// The home hears too late of what this region's clients write to the other keys of a WATCH. `Some`: the command is to run again.
fn watch_keys_without_home(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &Spec,
    args: Args,
) -> Result<Option<Outcome>, Error> {
    let keys = args[1..].iter().filter(|key| home_of(context.settings, key).is_none());
    let args = Vec::from_iter(args[..1].iter().chain(keys).copied());
    if args.len() == 1 {
        return Ok(None);
    }
    match exec::watch(context, session, spec, &args, &mut Reply::default()) {
        Ok(Outcome::Done) => Ok(None),
        Ok(outcome) => Ok(Some(outcome)),
        // A router's client knows no other node.
        Err(error) if session.is_routed() && ["MOVED", "CROSSSLOT"].contains(&&*error.code()) => {
            Err(WATCHED_ELSEWHERE)
        }
        Err(error) => Err(error),
    }
}

/// The client of a forwarded write could not read it in its own region.
fn writes_stopped_slot(engine: &Engine, session: &Session, spec: &Spec, commands: &Commands) -> bool {
    let Some(regions) = engine.feed.regions() else { return false };
    !ends_here(session, spec)
        && !is_exempt(session, spec)
        && keys_of(commands).any(|key| regions.is_stopped(Slot::of_key(key)))
        && commands.iter().any(|(spec, args)| may_write(engine, spec, args))
}

/// Why commands that would run here have to wait for the former home of one of their keys.
fn takeover_delay(
    context: &ExecContext,
    session: &Session,
    spec: &Spec,
    commands: &Commands,
) -> Option<takeover::Delay> {
    let (engine, settings) = (context.engine, context.settings);
    if context.status.is_replica
        || ends_here(session, spec)
        || is_exempt(session, spec)
        || !commands.iter().any(|(spec, args)| may_write(engine, spec, args))
    {
        return None;
    }
    let (delay, key) =
        keys_of(commands).find_map(|key| Some((takeover::delay_of(engine, settings, key)?, key)))?;
    // A client that is at the wrong node is told so.
    route(context, session, &[Slot::of_key(key)], flag::WRITE).is_ok().then_some(delay)
}

/// The home that the keys of forwarded commands have by now. `None`: they have none, or several.
#[doc(hidden)]
pub fn present_home<'a>(
    engine: &Engine,
    settings: &'a Settings,
    commands: &[Vec<Vec<u8>>],
) -> Option<&'a str> {
    let resolved = commands.iter().filter_map(|command| {
        let args = Vec::from_iter(command.iter().map(Vec::as_slice));
        Some((engine.table.resolve(&args).ok()?, args))
    });
    common_home(settings, &Vec::from_iter(resolved)).ok()?.map(|(home, _)| home)
}

/// Whether a command goes to another region, or is refused on its way there.
#[inline]
pub fn is_for_home(engine: &Engine, settings: &Settings, session: &Session, spec: &Spec, args: Args) -> bool {
    let is_queued = session.in_multi() && !spec.has(flag::NOT_QUEUED);
    !settings.region_homes.is_empty()
        && !spec.has(flag::READONLY)
        && !is_queued
        && destination(engine, settings, session, spec, &commands_of(session, spec, args)) != Ok(None)
}

impl Errand {
    /// Adds the next command of a pipeline, if its keys have the same home. That may be a read too. False: nothing has changed.
    #[doc(hidden)]
    pub fn add(&mut self, context: &mut ExecContext, session: &Session, spec: &Spec, args: Args) -> bool {
        let is_plain = matches!(spec.command.run, Handler::Keys(_) | Handler::Script(_))
            && !spec.has(flag::BLOCKING | flag::DETACHES | flag::ADMIN | flag::SCATTERED)
            && (spec.has(flag::WRITE) || session.tracking().is_none());
        let Some(regions) = context.engine.feed.regions() else { return false };
        if regions.terms().get(&session.id).is_none_or(|terms| terms.purpose != Purpose::Commands)
            || self.may_block
            || !is_plain
            || session.reply_mode != ReplyMode::On
        {
            return false;
        }
        let commands = [(spec, args.to_vec())];
        let Ok(Some((home, slot))) = common_home(context.settings, &commands) else { return false };
        // A read of another key may need a write that the home has not got yet.
        let has_home = |at: &usize| home_of(context.settings, args[*at]).is_some();
        if !spec.has(flag::WRITE | flag::SCRIPT)
            && !spec.key_positions(args).unwrap_or_default().iter().all(has_home)
        {
            return false;
        }
        // What is refused runs by itself later, and gets its error then.
        let is_admitted = home == self.home
            && session.check(spec, args).is_ok()
            && admit(context, session, spec, args).is_ok()
            && route_here(context, session, Some(slot)).is_ok();
        let Some(Ok((next, terms))) =
            is_admitted.then(|| errand(context.engine, session, spec, &commands, home, slot))
        else {
            return false;
        };
        self.commands.extend(next.commands);
        if !terms.rules.is_empty() {
            regions.terms().insert(session.id, terms);
        }
        true
    }
}

fn is_flow(spec: &Spec, command: FlowCommand) -> bool {
    matches!(spec.command.run, Handler::Flow(own) if own == command)
}

/// The command, or for EXEC those of its transaction.
fn commands_of<'a>(session: &'a Session, spec: &'a Spec, args: Args<'a>) -> Commands<'a> {
    match session.multi.as_ref().filter(|_| is_flow(spec, FlowCommand::Exec)) {
        Some(multi) => {
            multi.queue.iter().map(|(spec, args)| (*spec, args.iter().map(Vec::as_slice).collect())).collect()
        }
        None => vec![(spec, args.to_vec())],
    }
}

/// The other region that has to run the commands, and the slot of a key that has its home there.
fn destination<'a>(
    engine: &Engine,
    settings: &'a Settings,
    session: &'a Session,
    spec: &Spec,
    commands: &[(&Spec, Vec<&[u8]>)],
) -> Result<Option<(&'a str, Option<Slot>)>, Error> {
    let (is_exec, is_watch) = (is_flow(spec, FlowCommand::Exec), is_flow(spec, FlowCommand::Watch));
    let watched = watched_home(session).filter(|_| is_exec || is_watch);
    let is_own_watch = is_watch && session.face != Face::Hop;
    let may_leave = is_own_watch
        || watched.is_some()
        || commands.iter().any(|(spec, args)| may_write(engine, spec, args));
    if ends_here(session, spec) || !may_leave || is_exempt(session, spec) {
        return Ok(None);
    }
    match (common_home(settings, commands)?, watched) {
        (Some((home, _)), Some(watched)) if home != watched => Err(TWO_HOMES),
        (Some((home, slot)), _) => Ok(is_other(engine, home).then_some((home, Some(slot)))),
        (None, watched) => Ok(watched.map(|home| (home, None))),
    }
}

/// Whether the command is only queued, or is an EXEC whose result is decided already.
fn ends_here(session: &Session, spec: &Spec) -> bool {
    let is_exec = is_flow(spec, FlowCommand::Exec);
    match &session.multi {
        Some(multi) => {
            !is_exec
                || multi.is_aborted
                || multi.hold.is_some()
                || session.watches.as_ref().is_some_and(|watches| watches.is_dirty())
        }
        None => is_exec,
    }
}

fn watched_home(session: &Session) -> Option<&str> {
    session.watches.as_ref()?.home.as_deref()
}

/// A cluster's client is told which node has the slot. One of the router may be at any node.
fn route_here(context: &ExecContext, session: &Session, slot: Option<Slot>) -> Result<(), Error> {
    slot.filter(|_| !session.is_routed())
        .map_or(Ok(()), |slot| route(context, session, &[slot], flag::WRITE).map(drop))
}

fn may_write(engine: &Engine, spec: &Spec, args: Args) -> bool {
    match spec.command.run {
        Handler::Script(command) => {
            let flags = script::run::flags_of(engine, command, args, spec.command.flags);
            !command.is_ro() && flags & (flag::WRITE | flag::MAY_REPLICATE) != 0
        }
        Handler::Keys(_) => spec.has(flag::WRITE),
        _ => false,
    }
}

fn keys_of<'a>(commands: &'a [(&Spec, Vec<&[u8]>)]) -> impl Iterator<Item = &'a [u8]> {
    commands
        .iter()
        .flat_map(|(spec, args)| spec.key_positions(args).unwrap_or_default().into_iter().map(|at| args[at]))
}

/// The home of those keys that have one, and the slot of the first of them.
fn common_home<'a>(
    settings: &'a Settings,
    commands: &[(&Spec, Vec<&[u8]>)],
) -> Result<Option<(&'a str, Slot)>, Error> {
    let mut homes = keys_of(commands).filter_map(|key| Some((home_of(settings, key)?, key)));
    let Some((home, key)) = homes.next() else { return Ok(None) };
    if homes.all(|(other, _)| other == home) { Ok(Some((home, Slot::of_key(key)))) } else { Err(TWO_HOMES) }
}

fn errand(
    engine: &Engine,
    session: &Session,
    spec: &Spec,
    commands: &[(&Spec, Vec<&[u8]>)],
    home: &str,
    slot: Slot,
) -> Result<(Errand, Terms), Error> {
    if session.is_from_region {
        return Err(Error::err(&format!("{HOMES_DIFFER}: here the home of this key is {home}")));
    }
    let is_watched = watched_home(session).is_some();
    let purpose = match spec.command.run {
        Handler::Flow(FlowCommand::Exec) => Purpose::Transaction { is_watched },
        Handler::Flow(FlowCommand::Watch) => Purpose::Watch { is_first: !is_watched },
        _ => Purpose::Commands,
    };
    let mut all =
        commands.iter().map(|(spec, args)| for_home(engine, spec, args)).collect::<Result<Vec<_>, _>>()?;
    if matches!(purpose, Purpose::Transaction { .. }) {
        // Its rights may have changed since the commands were queued.
        session.check_queue()?;
        all.insert(0, vec![b"MULTI".into()]);
        all.push(vec![b"EXEC".into()]);
    }
    let may_block = purpose == Purpose::Commands && spec.has(flag::BLOCKING | flag::DETACHES);
    let needs_rules = matches!(purpose, Purpose::Watch { .. })
        || commands.iter().any(|(spec, _)| spec.has(flag::SCRIPT | flag::ANY_KEY));
    let limited = session.user().filter(|_| needs_rules && !session.is_free());
    let rules = limited.map(|user| user.rights(&engine.table)).unwrap_or_default();
    let user = session.user().map_or(DEFAULT, |user| &user.name).to_vec();
    Ok((Errand { home: home.into(), slot, commands: all, may_block }, Terms { purpose, user, rules }))
}

/// A command as the home is sent it. The scripts there are not those of this region.
fn for_home(engine: &Engine, spec: &Spec, args: Args) -> Result<Vec<Vec<u8>>, Error> {
    let mut words: Vec<Vec<u8>> = args.iter().map(|arg| arg.to_vec()).collect();
    match spec.command.run {
        Handler::Script(ScriptCommand::Eval { is_sha: true, is_ro }) => {
            let script = parse_sha(args[1])
                .and_then(|sha| engine.scripts.cache.get(&sha))
                .ok_or(script::run::NO_SCRIPT)?;
            (words[0], words[1]) = (if is_ro { "EVAL_RO" } else { "EVAL" }.into(), script.body.clone());
        }
        // A client may go on with EVALSHA.
        Handler::Script(ScriptCommand::Eval { .. }) => script::run::keep(engine, args[1]),
        Handler::Script(_) | Handler::Flow(FlowCommand::Watch | FlowCommand::Unwatch) => {}
        Handler::Host if ["ping", "echo", "time", "publish"].contains(&&*spec.full_name) => {}
        Handler::Keys(_) if !spec.has(flag::WHOLE_DB | flag::EXCLUSIVE) => {}
        _ => {
            return Err(Error::err(&format!(
                "'{}' cannot be part of a transaction for another region",
                spec.full_name
            )));
        }
    }
    Ok(words)
}
