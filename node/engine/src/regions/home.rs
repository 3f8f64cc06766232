//! Home regions. Writes of keys that match a pattern of `region-home` are carried out in one region, so locks, queues and limits there
//! are exact. Other regions send such a command to the home and pass its reply on. They get its changes like any others.
//!
//! Invariant: outside of its home no command of a client changes such a key, and it does not expire.

use super::abroad::{home_of, is_abroad, is_other};
use crate::execute::admission::route;
use crate::execute::outcome::Outcome;
use crate::execute::transaction;
use crate::script::cache::parse_sha;
use crate::spec::{FlowCommand, Handler, ScriptCommand, flag};
use crate::{Args, Engine, Error, ExecContext, Session, Settings, Spec, script};
use proto::Slot;

/// Commands for another region.
pub struct Errand {
    /// Its name.
    pub home: String,
    /// Of one of their keys.
    pub slot: Slot,
    /// The reply to the last one is the client's.
    pub commands: Vec<Vec<Vec<u8>>>,
    /// It may wait for keys there, or run for long.
    pub may_block: bool,
}

const TWO_HOMES: Error = Error::text("CROSSHOME The keys have their homes in different regions");

/// Refuses a write in a script or a transaction that runs here, of a key whose home is elsewhere.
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
    match spec.key_positions(args).unwrap_or_default().iter().any(is_abroad) {
        true => Err(Error::text(
            "CROSSHOME The key has its home in another region. A script must name it in KEYS",
        )),
        false => Ok(()),
    }
}

fn is_exempt(session: &Session, spec: &Spec) -> bool {
    session.is_primary_link || session.importing.is_some() || spec.has(flag::ADMIN)
}

/// Hands a command, or the transaction of an EXEC, to the host if it writes and a key has its home elsewhere. `None`: it runs here.
#[cold]
pub(crate) fn send_home(
    context: &mut ExecContext,
    session: &mut Session,
    spec: &'static Spec,
    args: Args,
) -> Result<Option<Outcome>, Error> {
    let is_exec = matches!(spec.command.run, Handler::Flow(FlowCommand::Exec));
    let queued = session.multi.as_ref().filter(|multi| is_exec && !multi.is_aborted && multi.hold.is_none());
    let commands: Vec<(&Spec, Vec<&[u8]>)> = match queued {
        Some(multi) => {
            multi.queue.iter().map(|(spec, args)| (*spec, args.iter().map(Vec::as_slice).collect())).collect()
        }
        None => vec![(spec, args.to_vec())],
    };
    if is_exempt(session, spec) || !commands.iter().any(|(spec, args)| may_write(context.engine, spec, args))
    {
        return Ok(None);
    }
    let found = common_home(context.settings, &commands).and_then(|found| {
        let Some((home, slot)) = found.filter(|(home, _)| is_other(context.engine, home)) else {
            return Ok(None);
        };
        route(context, session, &[slot], flag::WRITE)?;
        errand(context.engine, session, &commands, is_exec, home, slot).map(Some)
    });
    // A redirect leaves a transaction to the usual way.
    let errand = match found {
        Err(error) if error.code() == "MOVED" => None,
        Ok(None) => None,
        found => {
            if is_exec {
                transaction::discard(session, context.engine);
            }
            found?
        }
    };
    errand.map(|errand| context.host.send_home(errand, session).map(|()| Outcome::Later)).transpose()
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

/// The home of those keys that have one, and the slot of the first of them.
fn common_home<'a>(
    settings: &'a Settings,
    commands: &[(&Spec, Vec<&[u8]>)],
) -> Result<Option<(&'a str, Slot)>, Error> {
    let keys = commands
        .iter()
        .flat_map(|(spec, args)| spec.key_positions(args).unwrap_or_default().into_iter().map(|at| args[at]));
    let mut homes = keys.filter_map(|key| Some((home_of(settings, key)?, key)));
    let Some((home, key)) = homes.next() else { return Ok(None) };
    if homes.all(|(other, _)| other == home) { Ok(Some((home, Slot::of_key(key)))) } else { Err(TWO_HOMES) }
}

fn errand(
    engine: &Engine,
    session: &Session,
    commands: &[(&Spec, Vec<&[u8]>)],
    is_transaction: bool,
    home: &str,
    slot: Slot,
) -> Result<Errand, Error> {
    if session.is_from_region {
        return Err(Error::err(&format!(
            "The regions differ in region-home: here the home of this key is {home}"
        )));
    }
    if is_transaction && session.watches.is_some() {
        return Err(Error::err(&format!(
            "WATCH of a key works only in its home, region {home}. Use a script"
        )));
    }
    let mut all = commands
        .iter()
        .map(|(spec, args)| for_home(engine, session, spec, args))
        .collect::<Result<Vec<_>, _>>()?;
    if is_transaction {
        all.insert(0, vec![b"MULTI".into()]);
        all.push(vec![b"EXEC".into()]);
    }
    let may_block = !is_transaction && commands[0].0.has(flag::BLOCKING | flag::DETACHES);
    Ok(Errand { home: home.into(), slot, commands: all, may_block })
}

/// A command as the home is sent it. There it has the rights of the link, and the scripts are not those of this region.
fn for_home(engine: &Engine, session: &Session, spec: &Spec, args: Args) -> Result<Vec<Vec<u8>>, Error> {
    let mut words: Vec<Vec<u8>> = args.iter().map(|arg| arg.to_vec()).collect();
    match spec.command.run {
        Handler::Script(_) | Handler::Keys(_)
            if spec.has(flag::SCRIPT | flag::ANY_KEY) && !session.is_free() =>
        {
            return Err(Error::text(
                "NOPERM In another region only a user without limits may run scripts or SORT",
            ));
        }
        Handler::Script(ScriptCommand::Eval { is_sha: true, is_ro }) => {
            let script = parse_sha(args[1])
                .and_then(|sha| engine.scripts.cache.get(&sha))
                .ok_or(script::run::NO_SCRIPT)?;
            (words[0], words[1]) = (if is_ro { "EVAL_RO" } else { "EVAL" }.into(), script.body.clone());
        }
        // A client may go on with EVALSHA.
        Handler::Script(ScriptCommand::Eval { .. }) => script::run::keep(engine, args[1]),
        Handler::Script(_) => {}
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
