//! The decision about a transaction over several shards, where it is to outlive a node (F12, with the rules X1 to X7).
//!
//! One shard *decides*: its part and the record `committed` are one unit of its replication stream. Before that, each other shard has
//! `prepared`: its stream has its part, whose slots stay held at every copy until `done`. So whoever serves these slots next can ask the
//! shard that decides, and then runs the part or drops it.
//!
//! A record is the argument of a PING in the stream and an AUX field of a snapshot, which Redis and earlier releases pass over. It is
//! [`MARK`] and an encoded list:
//!
//! ```text
//! prepared   id   deciding shard   user   time of the hold   1 if the events are listed   slots, two bytes each   [db command ...]
//! committed  id   [shard that has prepared ...]
//! done       id
//! ```
//!
//! Invariant: a transaction that is neither open nor committed at the primary of its deciding shard never will be committed.

use super::lend;
use super::session::{Multi, Role, Step};
use crate::keys::{Keys, SLOT_HELD};
use crate::script::cache::parse_sha;
use crate::spec::{Handler, ScriptCommand};
use crate::text::number::parse_i64;
use crate::{Args, Engine, Error, ExecContext, Session, Spec};
use proto::Slot;
use proto::decision::Known;
use proto::resp::{Reply, arguments, encode_command};
use storage::Keyspace;

/// Name of the fields of an RDB file that hold records.
pub const AUX: &[u8] = b"shoal-transaction";
/// It ends with the version of the format.
const MARK: &[u8] = b"\xfftx\x01";

const DAMAGED: Error = Error::text("ERR The record of a transaction over several shards is damaged");
const NOT_OPEN: Error = Error::text("TRYAGAIN The transaction is not open at this node");

/// What a record that is kept waits for.
#[derive(PartialEq, Eq, Debug)]
pub enum Record<'a> {
    Prepared { id: &'a [u8], decider: &'a [u8], user: &'a [u8] },
    Committed { id: &'a [u8], shards: Vec<&'a [u8]> },
}

impl Record<'_> {
    pub fn read(record: &[u8]) -> Option<Record<'_>> {
        match words(record)?[..] {
            [b"prepared", id, decider, user, ..] => Some(Record::Prepared { id, decider, user }),
            [b"committed", id, ref shards @ ..] => Some(Record::Committed { id, shards: shards.to_vec() }),
            _ => None,
        }
    }
}

fn words(record: &[u8]) -> Option<Vec<&[u8]>> {
    arguments(record.strip_prefix(MARK)?)
}

fn record(words: &[&[u8]]) -> Vec<u8> {
    let mut record = MARK.to_vec();
    encode_command(words, &mut record);
    record
}

/// The record that a command of a stream carries.
#[inline]
pub fn of_command<'a>(args: Args<'a>) -> Option<&'a [u8]> {
    match args {
        [name, record] if record.starts_with(MARK) && name.eq_ignore_ascii_case(b"PING") => Some(record),
        _ => None,
    }
}

pub(super) fn slots_of(bytes: &[u8]) -> Option<Vec<Slot>> {
    bytes.as_chunks().0.iter().map(|number| Slot::new(u16::from_le_bytes(*number))).collect()
}

/// Takes up a record of this node, of its primary or of a file. For `prepared` no slot may be locked.
pub fn take(keyspace: &Keyspace, record: &[u8]) -> Result<(), Error> {
    match words(record).ok_or(DAMAGED)?[..] {
        [b"prepared", id, _, _, _, _, slots, ..] => {
            let slots = slots_of(slots).filter(|slots| slots.is_sorted()).ok_or(DAMAGED)?;
            keyspace.holds().keep(id, slots.clone(), record.into());
            slots.iter().for_each(|slot| keyspace.lock_wait(*slot).state_mut().flags |= SLOT_HELD);
        }
        [b"committed", id, ..] => keyspace.holds().keep(id, Vec::new(), record.into()),
        [b"done", id] => keyspace.holds().forget(id),
        _ => return Err(DAMAGED),
    }
    Ok(())
}

/// The verbs of CLUSTER HOP that are about decisions. `args` begins with the verb.
pub(super) fn run(
    context: &mut ExecContext,
    session: &mut Session,
    args: Args,
    out: &mut Reply,
) -> Result<(), Error> {
    if !context.status.has_lease {
        return Err(Error::CLUSTER_DOWN);
    }
    let holds = context.engine.keyspace.holds();
    match args {
        // Behind a TRY that was told BUSY it does nothing.
        [b"OPEN", id] => {
            if let Some(multi) = session.multi.as_mut().filter(|multi| multi.hold.is_some()) {
                multi.open = Some((holds.open(id).ok_or(NOT_OPEN)?, Role::Undecided));
            }
        }
        [b"PREPARE", decider] => {
            let prepared = prepared(context.engine, session, decider)?;
            take(&context.engine.keyspace, &prepared)?;
            set_role(session, Role::Prepared)?;
            super::replay(context, session, &[b"PING", &prepared], None, 0);
        }
        [b"DECIDE", shards @ ..] => {
            let is_set =
                set_role(session, Role::Decides(shards.iter().map(|shard| shard.to_vec()).collect()));
            // The EXEC behind it must not run the part.
            is_set.inspect_err(|_| session.multi = None)?;
        }
        [b"OUTCOME", id] => {
            // Its record is kept before it is closed.
            let is_open = holds.is_open(id);
            let known = match holds.record(id).as_deref().and_then(Record::read) {
                _ if is_open => Known::Open,
                Some(Record::Prepared { .. }) => Known::Prepared,
                Some(Record::Committed { .. }) => Known::Committed,
                None => Known::Nothing,
            };
            out.simple(known.word());
            // X5: the reply waits until the replicas know as much.
            session.written = context.host.stream_end();
            return Ok(());
        }
        [b"FINISH", id] => finish(context, session, id)?,
        [b"FORGET", id] if holds.is_open(id) => {
            return Err(Error::text("TRYAGAIN The transaction is still open"));
        }
        [b"FORGET", id] => {
            let (done, written) = (record(&[b"done", id]), session.written);
            super::replay(context, session, &[b"PING", &done], None, 0);
            holds.forget(id);
            // If this is lost, it is found out again. So nobody waits for the replicas.
            session.written = written;
        }
        _ => return Err(Error::Syntax),
    }
    out.ok();
    Ok(())
}

/// The client's transaction, if it is open and has its writes queued.
fn open_part(session: &Session) -> Result<(&Multi, &[u8]), Error> {
    let multi = session
        .multi
        .as_ref()
        .filter(|multi| multi.lending.as_ref().is_none_or(|lending| lending.step == Step::Write));
    let multi = multi.ok_or(NOT_OPEN)?;
    let (open, _) = multi.open.as_ref().filter(|(open, _)| open.is_valid()).ok_or(NOT_OPEN)?;
    Ok((multi, open.id()))
}

fn set_role(session: &mut Session, role: Role) -> Result<(), Error> {
    open_part(session)?;
    session.multi.as_mut().and_then(|multi| multi.open.as_mut()).expect("just seen").1 = role;
    Ok(())
}

fn prepared(engine: &Engine, session: &Session, decider: &[u8]) -> Result<Vec<u8>, Error> {
    let ((multi, id), text) = (open_part(session)?, |number: i64| number.to_string().into_bytes());
    let (hold, _) = multi.hold.as_ref().ok_or(NOT_OPEN)?;
    let slots = hold.slots().iter().flat_map(|slot| slot.number().to_le_bytes()).collect();
    let mut rest = vec![text(multi.held_at_ms), text(multi.lending.is_some().into()), slots];
    for (at, (spec, args)) in multi.queue.iter().enumerate() {
        let db = multi.lending.as_ref().map_or(session.db, |lending| lending.dbs[at]);
        rest.extend([text(db.into()), with_script(engine, spec, args)]);
    }
    for (channel, message) in multi.lending.iter().flat_map(|lending| lending.events.iter().flatten()) {
        let mut event = Vec::new();
        encode_command(&[channel, message], &mut event);
        rest.extend([lend::EVENT.to_vec(), event]);
    }
    let user = session.user().map_or(crate::acl::DEFAULT, |user| &user.name);
    let first = [&b"prepared"[..], id, decider, user];
    Ok(record(&Vec::from_iter(first.into_iter().chain(rest.iter().map(Vec::as_slice)))))
}

/// A command, encoded. A replica does not have the scripts of its primary, so EVALSHA becomes EVAL.
fn with_script(engine: &Engine, spec: &Spec, args: &[Vec<u8>]) -> Vec<u8> {
    let script = match spec.command.run {
        Handler::Script(ScriptCommand::Eval { is_sha: true, .. }) => {
            parse_sha(&args[1]).and_then(|sha| engine.scripts.cache.get(&sha))
        }
        _ => None,
    };
    let (mut words, name) =
        (Vec::from_iter(args.iter().map(Vec::as_slice)), spec.full_name.replace("evalsha", "eval"));
    if let Some(script) = &script {
        (words[0], words[1]) = (name.as_bytes(), &script.body);
    }
    let mut command = Vec::new();
    encode_command(&words, &mut command);
    command
}

/// Queues a part that is prepared, and that no router has open. EXEC runs it.
fn finish(context: &ExecContext, session: &mut Session, id: &[u8]) -> Result<(), Error> {
    let holds = context.engine.keyspace.holds();
    let open = holds.open(id).ok_or(Error::text("TRYAGAIN The transaction is still open"))?;
    let record = holds.record(id).ok_or(NOT_OPEN)?;
    let [b"prepared", _, _, _, at_ms, lists_events, _, ref pairs @ ..] = words(&record).ok_or(DAMAGED)?[..]
    else {
        return Err(NOT_OPEN);
    };
    session.multi = None;
    lend::queue(context, session, &[&[&b"WRITE"[..]], pairs].concat())?;
    let multi = session.multi.as_mut().expect("it was queued");
    // The record holds the slots.
    multi.hold = Some((holds.take(Vec::new()), context.now.mono));
    multi.held_at_ms = parse_i64(at_ms).ok_or(DAMAGED)?;
    multi.open = Some((open, Role::Prepared));
    let lending = multi.lending.as_mut().expect("it was queued");
    if lists_events != b"1" {
        lending.events = None;
        // Scripts begin in the database of their connection.
        session.db = lending.dbs.first().copied().unwrap_or(session.db);
    }
    Ok(())
}

/// Adds to the unit of a part that has run what that means for its transaction.
pub(super) fn conclude(multi: &Multi, keys: &mut Keys<'_>) {
    let record = match &multi.open {
        None | Some((_, Role::Undecided)) => return,
        Some((open, Role::Prepared)) => record(&[b"done", open.id()]),
        Some((open, Role::Decides(shards))) => record(&Vec::from_iter(
            [b"committed", open.id()].into_iter().chain(shards.iter().map(Vec::as_slice)),
        )),
    };
    keys.unit.push(keys.db, &[b"PING", &record[..]]);
    take(&keys.engine.keyspace, &record).expect("it was just made");
}
