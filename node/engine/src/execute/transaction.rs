//! Transactions: MULTI queues, EXEC locks the slots of all queued commands at once, runs them and replays them as one
//! unit; WATCH marks.

pub use super::session::{Multi, Watches};
pub use crate::keys::watched::WatchedKey;
pub use crate::spec::FlowCommand;

use super::locks::{Locks, ascending};
use super::session::{Face, Session};
use crate::keys::waiters::SlotWaiters;
use crate::keys::watched::{Presence, Watched};
use crate::keys::{Keys, home_changes};
use crate::spec::{Arg, Command, Group, Handler, KeySpec, acl, flag, key};
use crate::{Args, Engine, Error, ExecContext, Settings};
use proto::resp::Reply;
use proto::{ClusterView, Slot};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError};

/// The watches of a client that sends WATCH, wherever its keys are.
#[doc(hidden)]
pub fn begin_watch<'a>(session: &'a mut Session, engine: &Engine, settings: &Settings) -> &'a mut Watches {
    session.watches.get_or_insert_with(|| {
        Box::new(Watches {
            home: None,
            homes: settings.region_homes.clone(),
            home_changes: home_changes(engine),
            bytes: 0,
            keys: BTreeMap::new(),
            flag: Arc::new(AtomicBool::new(false)),
        })
    })
}

/// Whether `region-home` has changed since a client's first WATCH. Only a key's home hears of all its changes in time, so EXEC
/// then answers as if a watched key had changed.
#[doc(hidden)]
pub fn has_home_changed(session: &Session, engine: &Engine, settings: &Settings) -> bool {
    let Some(watches) = &session.watches else { return false };
    watches.home_changes != home_changes(engine) || watches.homes != settings.region_homes
}

/// Watches the keys, whose slots are locked.
pub fn watch(session: &mut Session, keys: &mut Keys<'_>, args: Args) {
    let db = session.db;
    let watches = begin_watch(session, keys.engine, keys.settings);
    let mut marks = SmallVec::<[_; 4]>::with_capacity(args.len() - 1);
    let version = keys.cluster.map_or(0, |view| view.epoch.0);
    for key in &args[1..] {
        let Entry::Vacant(place) = watches.keys.entry((db, key.to_vec())) else { continue };
        let watched = Watched::at_version(&watches.flag, keys.presence(key) == Presence::Expired, version);
        marks.push((Slot::of_key(key), key, watched.clone()));
        const BESIDE: usize = 128; // places in two tables
        watches.bytes += key.len() + BESIDE;
        place.insert(watched);
    }
    // Slot by slot: the table of each is fetched from memory once.
    marks.sort_unstable_by_key(|(slot, ..)| *slot);
    let count = &keys.stats.watched;
    marks.iter().for_each(|(slot, key, watched)| keys.side(*slot).watch_counted(db, key, watched, count));
}

/// Forgets all watched keys. Does not wait: marks in slots that are held, maybe by a script without end, go when keys
/// are forgotten the next time, or by [`remove_left_marks`]. Called outside of any lock.
pub fn unwatch(session: &mut Session, engine: &Engine) {
    if let Some(watches) = session.watches.take() {
        remove_with_left(engine, &watches.keys);
    }
}

/// Removes the marks that [`unwatch`] had to leave, as far as their slots are free.
#[doc(hidden)]
pub fn remove_left_marks(engine: &Engine) {
    remove_with_left(engine, &BTreeMap::new());
}

fn remove_with_left(engine: &Engine, keys: &BTreeMap<(u16, Vec<u8>), Arc<Watched>>) {
    let left = || engine.scripts.left.lock().unwrap_or_else(PoisonError::into_inner);
    let before = std::mem::take(&mut *left());
    let all = before.iter().map(|(name, watched)| (name, watched)).chain(keys);
    let mut marks: SmallVec<[Mark<'_>; 4]> =
        all.map(|(name, watched)| (Slot::of_key(&name.1), name, watched)).collect();
    marks.sort_unstable_by_key(|(slot, ..)| *slot);
    for held in marks.chunk_by(|a, b| a.0 == b.0).filter(|of_slot| !remove_marks(engine, of_slot)) {
        left().extend(held.iter().map(|&(_, name, watched)| (name.clone(), watched.clone())));
    }
}

/// A [`WatchedKey`] and its slot.
type Mark<'a> = (Slot, &'a (u16, Vec<u8>), &'a Arc<Watched>);

/// The marks are of one slot. False: it is held.
fn remove_marks(engine: &Engine, marks: &[Mark<'_>]) -> bool {
    let Some(mut guard) = engine.keyspace.lock(marks[0].0) else { return false };
    let state = guard.state_mut();
    if let Some(side) = state.side.as_mut().and_then(|s| s.downcast_mut::<SlotWaiters>()) {
        marks.iter().for_each(|(_, (db, key), watched)| side.unwatch(*db, key, watched));
        if side.is_empty() {
            state.side = None;
        }
    }
    true
}

/// Whether a watched key changed or expired since. Their slots are locked.
pub fn is_watch_broken(session: &Session, keys: &mut Keys<'_>) -> bool {
    let Some(watches) = &session.watches else { return false };
    watches.is_dirty()
        || has_home_changed(session, keys.engine, keys.settings)
        || watches.keys.iter().any(|((db, key), watched)| {
            keys.db = *db;
            let presence = keys.presence(key);
            keys.db = session.db;
            presence == Presence::Expired && !watched.is_expired()
                || session.face != Face::Cluster && may_be_elsewhere(keys, key, presence)
                || keys.cluster.is_some_and(|view| was_away(view, key, watched.version))
        })
}

/// Whether another node may have served the key since this version of the cluster.
fn was_away(view: &ClusterView, key: &[u8], version: u64) -> bool {
    let age = view.epoch.0.saturating_sub(version);
    age > 0 && (age >= ClusterView::VERSIONS_KEPT || view.has_got_after(Slot::of_key(key), version))
}

/// Whether another shard may have the key by now, where nobody watches it.
fn may_be_elsewhere(keys: &Keys<'_>, key: &[u8], presence: Presence) -> bool {
    let slot = Slot::of_key(key);
    keys.cluster.is_some_and(|view| {
        view.owner(slot).is_none_or(|owner| owner.id != view.myself)
            || presence != Presence::Live && view.hint(slot).is_some()
    })
}

/// Whether values have to be read before a transaction, whose slots are locked, can run. Those of all its commands are noted.
pub fn lacks_values(session: &Session, keys: &mut Keys<'_>) -> bool {
    if !keys.effects.guests.gives_up {
        return false;
    }
    let queue = session.multi.iter().flat_map(|multi| &multi.queue);
    queue.fold(false, |is_lacking, (spec, args)| {
        let args: SmallVec<[&[u8]; 8]> = args.iter().map(Vec::as_slice).collect();
        keys.lacks_values(spec, &args) || is_lacking
    })
}

/// The slots of the watched keys, ascending and each once.
pub fn watched_slots(session: &Session) -> SmallVec<[Slot; 4]> {
    with_watched(session, &[])
}

pub(super) fn with_watched(session: &Session, slots: &[Slot]) -> SmallVec<[Slot; 4]> {
    if session.watches.is_none() {
        return SmallVec::from_slice(slots);
    }
    ascending(slots.iter().copied().chain(watched_keys(session).map(Slot::of_key)))
}

pub(crate) fn watched_keys(session: &Session) -> impl Iterator<Item = &[u8]> {
    session.watches.iter().flat_map(|watches| watches.keys.keys()).map(|(_, key)| key.as_slice())
}

/// MULTI, DISCARD and UNWATCH; EXEC and WATCH need locks and live in [`crate::execute`].
pub fn unlocked(
    command: FlowCommand,
    session: &mut Session,
    engine: &Engine,
    out: &mut Reply,
) -> Result<(), Error> {
    match command {
        FlowCommand::Multi if session.in_multi() => {
            return Err(Error::text("ERR MULTI calls can not be nested"));
        }
        FlowCommand::Multi => session.multi = Some(Box::default()),
        FlowCommand::Discard if !session.in_multi() => return Err(Error::text("ERR DISCARD without MULTI")),
        FlowCommand::Discard => discard(session, engine),
        FlowCommand::Unwatch => unwatch(session, engine),
        FlowCommand::Exec | FlowCommand::Watch | FlowCommand::Hop => unreachable!("these take locks"),
    }
    out.ok();
    Ok(())
}

/// Ends a transaction that is not carried out.
pub fn discard(session: &mut Session, engine: &Engine) {
    session.multi = None;
    unwatch(session, engine);
}

/// Locks for a transaction: the slots of its keys and of what it watches.
pub fn locks<'g>(session: &Session, context: &ExecContext<'g>) -> Result<Locks<'g>, Slot> {
    let slots = session.multi.as_ref().map(|m| m.slots()).unwrap_or_default();
    Locks::take_for(context, &with_watched(session, &slots))
}

/// The hashes of the keys that a transaction names or watches.
pub(super) fn key_hashes(session: &Session, engine: &Engine) -> impl Iterator<Item = u64> {
    let multi = session.multi.as_ref().expect("in a transaction");
    multi.keys().chain(watched_keys(session)).map(|key| engine.keyspace.hash(key))
}

const FLOW: u64 =
    flag::NOSCRIPT | flag::LOADING | flag::STALE | flag::FAST | flag::ALLOW_BUSY | flag::NOT_QUEUED;

pub static COMMANDS: &[Command] = &[
    Command {
        name: "multi",
        summary: "Begins to queue this client's commands, until EXEC or DISCARD.",
        since: "1.2.0",
        group: Group::Transactions,
        arity: 1,
        flags: FLOW,
        acl: acl::TRANSACTION,
        run: Handler::Flow(FlowCommand::Multi),
        ..Command::BASE
    },
    Command {
        name: "exec",
        summary: "Runs the queued commands atomically, unless a watched key has changed.",
        since: "1.2.0",
        group: Group::Transactions,
        complexity: "That of the queued commands together.",
        arity: 1,
        flags: (FLOW | flag::SKIP_SLOWLOG | flag::LONG) & !(flag::FAST | flag::ALLOW_BUSY),
        acl: acl::TRANSACTION,
        run: Handler::Flow(FlowCommand::Exec),
        ..Command::BASE
    },
    Command {
        name: "discard",
        summary: "Drops the commands queued since MULTI, and runs none of them.",
        since: "2.0.0",
        group: Group::Transactions,
        complexity: "O(N) for N queued commands",
        arity: 1,
        flags: FLOW,
        acl: acl::TRANSACTION,
        run: Handler::Flow(FlowCommand::Discard),
        ..Command::BASE
    },
    Command {
        name: "watch",
        summary: "Makes the next EXEC run nothing if one of these keys changes before it.",
        since: "2.2.0",
        group: Group::Transactions,
        complexity: "O(N) for N named keys",
        arity: -2,
        flags: FLOW | flag::PER_KEY,
        acl: acl::TRANSACTION,
        keys: &[KeySpec::range(1, -1, 1, key::RO)],
        args: &[Arg::key("key", 0).multiple()],
        run: Handler::Flow(FlowCommand::Watch),
        ..Command::BASE
    },
    Command {
        name: "unwatch",
        summary: "Ends WATCH for all keys of this client.",
        since: "2.2.0",
        group: Group::Transactions,
        arity: 1,
        flags: FLOW & !flag::NOT_QUEUED,
        acl: acl::TRANSACTION,
        run: Handler::Flow(FlowCommand::Unwatch),
        ..Command::BASE
    },
];
