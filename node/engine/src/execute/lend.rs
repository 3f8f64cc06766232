//! The owner's side of a command that a router runs on copies of its keys (F11). The router holds the slots, reads the keys, and sends
//! what the command has written. Both go through the queue of a transaction, whose commands are the router's own and need no rights.
//!
//! Invariant: from the hold to the end of the writes, keys are looked at as of one moment, and none expires or is evicted.

use super::Outcome;
use super::admission::{self, Route};
use super::locks::Locks;
use super::session::{Lending, Multi, Step};
use crate::acl::Context;
use crate::keys::{Keys, evict};
use crate::spec::Group;
use crate::text::number::parse_i64;
use crate::{Args, Error, ExecContext, Session, Spec};
use proto::Slot;
use proto::resp::{Reply, arguments};
use storage::{Keyspace, Kind, ValueRef};

/// In the place of a database: the command is the channel and the text of a keyspace event.
pub const EVENT: &[u8] = b"EVENT";

fn number<T: TryFrom<i64>>(text: &[u8]) -> Result<T, Error> {
    parse_i64(text).and_then(|number| number.try_into().ok()).ok_or(Error::NotInteger)
}

fn database(context: &ExecContext, text: &[u8]) -> Result<u16, Error> {
    let db = number(text).ok().filter(|db| *db < context.engine.keyspace.databases());
    db.ok_or(Error::text("ERR DB index is out of range"))
}

/// `READ bytes-max [db command ...]` and `WRITE [db command ...]` replace the queue. A hold stays.
pub(super) fn queue(context: &ExecContext, session: &mut Session, args: Args) -> Result<(), Error> {
    let (step, pairs) = match args {
        [b"READ", bytes_max, pairs @ ..] => (Step::Read { bytes_max: number(bytes_max)? }, pairs),
        [b"WRITE", pairs @ ..] => (Step::Write, pairs),
        _ => return Err(Error::Syntax),
    };
    // If this fails, the EXEC behind it finds nothing to run.
    let (before, mut events) = (session.multi.take(), Vec::new());
    let (pairs, []) = pairs.as_chunks() else { return Err(Error::Syntax) };
    let (mut multi, mut lending) = (Multi::default(), Lending { step, dbs: Vec::new(), events: None });
    for [db, command] in pairs {
        match (*db, &arguments(command).ok_or(Error::Syntax)?[..]) {
            (EVENT, [channel, message]) => events.push((channel.to_vec(), message.to_vec())),
            (db, args) => {
                lending.dbs.push(database(context, db)?);
                let spec = context.engine.table.resolve_replayed(args)?;
                admit_type(&context.engine.keyspace, spec, args)?;
                multi.push(spec, args);
            }
        }
    }
    if let Some(before) = before {
        (multi.hold, multi.held_at_ms, multi.open) = (before.hold, before.held_at_ms, before.open);
        multi.pin = before.pin;
    }
    lending.events = Some(events);
    multi.lending = Some(Box::new(lending));
    session.multi = Some(Box::new(multi));
    Ok(())
}

/// `KEYS count-max db slot` answers the keys of a slot that the router holds, or their number if they are more.
pub(super) fn list_keys(
    context: &mut ExecContext,
    session: &Session,
    [count_max, db, slot]: [&[u8]; 3],
    out: &mut Reply,
) -> Result<Outcome, Error> {
    let (count_max, db): (u64, u16) = (number(count_max)?, database(context, db)?);
    let slot = Slot::new(number(slot)?).ok_or(Error::Syntax)?;
    if !matches!(admission::route(context, session, &[slot], 0)?, Route::Here) {
        return Err(Error::TryAgain);
    }
    let Ok(mut locks) = Locks::take(&context.engine.keyspace, &[slot]) else {
        return Ok(Outcome::Busy(slot));
    };
    let table = locks.guard(slot).db(db);
    if table.len() > count_max {
        out.int(table.len() as i64);
        return Ok(Outcome::Done);
    }
    let (mut names, mut cursor) = (Vec::new(), 0);
    loop {
        cursor = table.scan(cursor, &mut |entry| names.push(entry.key().to_vec()));
        if cursor == 0 {
            break;
        }
    }
    out.array(names.len());
    names.iter().for_each(|name| out.bulk(name));
    Ok(Outcome::Done)
}

/// The type that a write may bring to a shard, if an older replica would drop it.
pub(super) fn newer_type(spec: &Spec, args: Args) -> Option<Kind> {
    let is_restored =
        |kind: &Kind| spec.full_name == "restore" && storage::rdb::is_payload_of(*kind, args[3]);
    match spec.command.group {
        _ if !spec.is_write() => None,
        Group::Series => Some(Kind::Series),
        Group::Graph => Some(Kind::PropertyGraph),
        _ => [Kind::Series, Kind::PropertyGraph].into_iter().find(is_restored),
    }
}

fn admit_type(keyspace: &Keyspace, spec: &Spec, args: Args) -> Result<(), Error> {
    match newer_type(spec, args) {
        Some(Kind::Series) if !keyspace.admit_series() => {
            Err(Error::text("ERR A replica has no time series yet: upgrade all nodes"))
        }
        Some(Kind::PropertyGraph) if !keyspace.admit_graphs() => {
            Err(Error::text("ERR A replica has no graphs yet: upgrade all nodes"))
        }
        _ => Ok(()),
    }
}

/// `TERMS` answers what a run on copies has to know of this node: the time of the hold, `notify-keyspace-events`, whether JUDGE can refuse
/// anything, why it takes no writes, and why none that need memory. False: room is being made, so the router is to wait.
pub(super) fn terms(context: &mut ExecContext, session: &Session, out: &mut Reply) -> bool {
    let room = evict::make_room(context);
    if room.is_err() && context.status.is_room_coming {
        return false;
    }
    out.array(5);
    out.int(session.multi.as_ref().map_or(0, |multi| multi.held_at_ms));
    out.int(context.settings.notify_keyspace_events.into());
    out.int((!session.is_free() || !context.settings.region_homes.is_empty()).into());
    // The writes are a client's. CLUSTER HOP itself is an admin command, which no region refuses.
    let exec = context.engine.table.declared(b"exec").expect("EXEC is declared");
    for verdict in [admission::may_write(context, exec), room] {
        match verdict {
            Ok(()) => out.null(),
            Err(error) => out.bulk(error.to_string().as_bytes()),
        }
    }
    true
}

/// `JUDGE [db command ...]`: whether the user may run these commands here (F7).
pub(super) fn judge(context: &mut ExecContext, session: &Session, args: Args) -> Result<(), Error> {
    let mut own = session.for_script();
    for [db, command] in args.as_chunks().0 {
        let args = arguments(command).ok_or(Error::Syntax)?;
        let spec = context.engine.table.resolve_replayed(&args)?;
        own.db = database(context, db)?;
        if let Err(denied) = own.check(spec, &args) {
            context.host.denied(&denied, Context::Toplevel, spec, &args, &own);
            return Err(denied.error(own.denied_user(), spec));
        }
        super::refuse_abroad(context, &own, spec, &args)?;
    }
    Ok(())
}

/// The bytes of the values that a READ would copy, if they are more than it allows. Their slots are locked.
pub(super) fn too_many_bytes(multi: &Multi, keys: &mut Keys<'_>) -> Option<usize> {
    let Lending { step: Step::Read { bytes_max }, dbs, .. } = &**multi.lending.as_ref()? else { return None };
    let (own_db, gives_up, mut bytes) = (keys.db, keys.set_gives_up(false), 0);
    for ((_, args), db) in multi.queue.iter().zip(dbs).filter(|((spec, _), _)| spec.full_name == "dump") {
        keys.db = *db;
        bytes += match keys.peek_value(&args[1]).ok().flatten().map(|entry| entry.value()) {
            Some(ValueRef::Str(text)) => text.len(),
            Some(value) => value.outside_bytes(),
            None => 0,
        };
    }
    keys.db = own_db;
    keys.set_gives_up(gives_up);
    (bytes > *bytes_max).then_some(bytes)
}
