//! MIGRATE: keys to another server. The key-by-key way in which older tools reshard.
//!
//! Invariant: while a key is on its way no command uses its slot here, so that it is at one place at any time.

use crate::backup::marks;
use crate::client::pubsub::Space;
use crate::cluster::slot_delete::forget;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::pool::{self as links, Key as Target};
use crate::shared::Shared;
use crate::shared::connect::connect;
use crate::worker::host::{Functions, HostCx};
use engine::keys::{SLOT_AWAITS_HOLD, SLOT_SENDS_KEYS};
use engine::keys::{publish_event, slot_delete};
use engine::settings::notify;
use engine::spec::{Arg, Command, Group, Handler, KeySpec, acl, flag, key};
use engine::{Args, Error, HostOutcome};
use proto::Slot;
use proto::resp::{Value, encode_command};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::Ownership;
use storage::rdb::{Format, dump};

type Outcome = Result<HostOutcome, Error>;

/// The argument where options begin.
const OPTIONS_FROM: usize = 6;
/// Options before KEYS and how many operands each has. [`parse`] takes exactly these.
const OPTIONS: &[(&str, usize)] = &[("COPY", 0), ("REPLACE", 0), ("AUTH", 1), ("AUTH2", 2)];

pub static COMMANDS: &[Command] = &[Command {
    name: "migrate",
    summary: "Moves keys to another server.",
    since: "2.6.0",
    group: Group::Generic,
    complexity: "O(N) where N is the size of the values that are moved.",
    arity: -6,
    flags: flag::WRITE | flag::NO_MULTI | flag::NOSCRIPT,
    acl: acl::KEYSPACE | acl::DANGEROUS,
    keys: &[
        KeySpec::one(3, key::RW | key::ACCESS | key::DELETE | key::INCOMPLETE | key::NOT_EMPTY),
        KeySpec {
            begin: engine::spec::Begin::AfterOptionsFrom {
                word: "KEYS",
                start: -2,
                first: OPTIONS_FROM,
                options: OPTIONS,
            },
            find: engine::spec::Find::Range { last: -1, step: 1, limit: 0 },
            flags: key::RW | key::ACCESS | key::DELETE | key::INCOMPLETE,
        },
    ],
    args: &[
        Arg::string("host"),
        Arg::integer("port"),
        Arg::one_of("key-selector", &[Arg::key("key", 0), Arg::word("empty-string", "\"\"")]),
        Arg::integer("destination-db"),
        Arg::integer("timeout"),
        Arg::word("copy", "COPY").since("3.0.0").optional(),
        Arg::word("replace", "REPLACE").since("3.0.0").optional(),
        Arg::one_of(
            "authentication",
            &[
                Arg::string("password").token("AUTH").since("4.0.7"),
                Arg::block("auth2", &[Arg::string("username"), Arg::string("password")])
                    .token("AUTH2")
                    .since("6.0.0"),
            ],
        )
        .optional(),
        Arg::key("keys", 1).token("KEYS").since("3.0.6").multiple().optional(),
    ],
    tips: &["nondeterministic_output"],
    is_secret: Some(proto::secrets::migrate),
    run: Handler::Host,
    ..Command::BASE
}];

/// What a call asks for.
struct Request {
    target: Target,
    db: u16,
    target_db: i64,
    timeout: Duration,
    is_copy: bool,
    is_replace: bool,
    keys: Vec<Vec<u8>>,
    /// A cluster's target takes keys of a slot that it does not own yet.
    verb: &'static [u8],
}

/// The keys that users' rights are checked for: no others are moved.
fn keys(spec: &engine::Spec, args: Args) -> Vec<Vec<u8>> {
    let places = spec.key_positions(args).unwrap_or_default();
    places.iter().map(|place| args[*place].to_vec()).collect()
}

fn parse<E: Env>(cx: &HostCx<E>) -> Result<Request, Error> {
    let settings = cx.host.batch_state.settings;
    let target_db = cx.int(4).map_err(|_| Error::NotInteger)?;
    let timeout_ms = cx.int(5).map_err(|_| Error::NotInteger)?;
    let mut request = Request {
        target: Target {
            host: cx.text(1),
            port: cx.text(2).parse().map_err(|_| Error::NotInteger)?,
            login: Vec::new(),
        },
        db: cx.session.db,
        target_db,
        timeout: Duration::from_millis(if timeout_ms <= 0 { 1000 } else { timeout_ms as u64 }),
        is_copy: false,
        is_replace: false,
        keys: keys(cx.spec, cx.args),
        verb: if settings.is_cluster { b"RESTORE-ASKING" } else { b"RESTORE" },
    };
    let mut i = OPTIONS_FROM;
    while i < cx.args.len() {
        let left = cx.args.len() - i - 1;
        if cx.is_word(i, "COPY") {
            request.is_copy = true;
        } else if cx.is_word(i, "REPLACE") {
            request.is_replace = true;
        } else if cx.is_word(i, "AUTH") && left >= 1 {
            request.target.login = vec![cx.args[i + 1].to_vec()];
            i += 1;
        } else if cx.is_word(i, "AUTH2") && left >= 2 {
            request.target.login = vec![cx.args[i + 1].to_vec(), cx.args[i + 2].to_vec()];
            i += 2;
        } else if cx.is_word(i, "KEYS") {
            if !cx.args[3].is_empty() {
                return Err(Error::text(
                    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
                ));
            }
            break;
        } else {
            return Err(Error::Syntax);
        }
        i += 1;
    }
    Ok(request)
}

fn migrate<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let request = Arc::new(parse(cx)?);
    if !request.is_copy {
        super::region::refuse_in_region(
            cx,
            Error::text("ERR With regions MIGRATE needs COPY: DEL removes a key in all regions"),
        )?;
    }
    let shared = cx.shared().clone();
    if let Some(view) = cx.host.batch_state.view {
        let slots: std::collections::BTreeSet<Slot> = request.keys.iter().map(|k| Slot::of_key(k)).collect();
        if slots.len() > 1 {
            return Err(Error::CrossSlot);
        }
        let is_mine = slots.iter().all(|s| view.owner(*s).is_some_and(|n| n.id == view.myself));
        if !is_mine || !cx.host.batch_state.status.has_lease {
            return Err(Error::text("ERR The keys' slot is not served by this node"));
        }
    }
    if !shared.engine.keyspace.token().bar() {
        // A script runs that may use any key. None does under the exclusive global lock.
        return Ok(HostOutcome::NeedsGate);
    }
    let pause = Pause::begin(&shared, &request.keys)?;
    let pending_reply = cx.pending_reply();
    spawn_local(async move {
        // F10: a transaction that holds the slot runs first.
        while pause.slots.iter().any(|slot| shared.engine.keyspace.holds().has(*slot)) {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        let done = send(&shared, &request).await;
        drop(pause);
        pending_reply.answer(|out| match done {
            Ok(0) => out.simple("NOKEY"),
            Ok(_) => out.ok(),
            Err(text) => out.error(&text),
        });
    });
    Ok(HostOutcome::Later)
}

/// Slots that wait; dropping it serves them again, and unbars the token of scripts.
struct Pause<E: Env> {
    shared: Arc<Shared<E>>,
    slots: Vec<Slot>,
}

impl<E: Env> Pause<E> {
    fn begin(shared: &Arc<Shared<E>>, keys: &[Vec<u8>]) -> Result<Pause<E>, Error> {
        let mut slots: Vec<Slot> = keys.iter().map(|k| Slot::of_key(k)).collect();
        slots.sort_unstable();
        slots.dedup();
        let mut pause = Pause { shared: shared.clone(), slots: Vec::new() };
        for slot in slots {
            let mut guard = shared.engine.keyspace.lock_wait(slot);
            if guard.state().ownership != Ownership::Serving {
                return Err(Error::text("TRYAGAIN A slot of the keys is on its way already"));
            }
            guard.state_mut().ownership = Ownership::Paused;
            guard.state_mut().flags |= SLOT_SENDS_KEYS | SLOT_AWAITS_HOLD;
            pause.slots.push(slot);
        }
        Ok(pause)
    }
}

impl<E: Env> Drop for Pause<E> {
    fn drop(&mut self) {
        for slot in &self.slots {
            let mut guard = self.shared.engine.keyspace.lock_wait(*slot);
            guard.state_mut().ownership = Ownership::Serving;
            guard.state_mut().flags &= !(SLOT_SENDS_KEYS | SLOT_AWAITS_HOLD);
        }
        self.shared.engine.keyspace.token().unbar();
    }
}

/// Sends the keys and deletes what arrived. Returns how many there were. `Err`: the text for the client; keys that the
/// target did not confirm are still here.
async fn send<E: Env>(shared: &Arc<Shared<E>>, request: &Arc<Request>) -> Result<usize, String> {
    // Values may be large, or on flash: the worker serves its other clients meanwhile.
    let (theirs, wanted) = (shared.clone(), request.clone());
    let (mut commands, sent) = shared.env.blocking(move || restore_commands(&theirs, &wanted)).await?;
    if sent.is_empty() {
        return Ok(0);
    }
    // B3: the keys must not leave this shard's backup before they are in the target's.
    let hint = shared
        .topology
        .load()
        .as_ref()
        .and_then(|topology| topology.hint(Slot::of_key(&sent[0])).map(|hint| hint.to));
    let stamp = hint.and_then(|target| marks::stamp_command(shared, target));
    stamp.iter().for_each(|words| encode_command(words, &mut commands));
    let (commands, count) = (Arc::new(commands), sent.len() + usize::from(stamp.is_some()));
    let ask = links::Request { db: request.target_db, commands, count, timeout: request.timeout };
    let (target, is_tls) = (&request.target, shared.settings().is_cluster_tls);
    let connect = connect(shared, "", &target.host, target.port, is_tls);
    let mut answer = links::ask(&shared.migrate_links, target, ask, connect).await;
    // A user who may not ask for it still moves the keys.
    let stamps = answer.replies.drain(sent.len().min(answer.replies.len())..);
    stamps
        .filter_map(|reply| marks::stamp_in(&reply))
        .for_each(|stamp| shared.feed.raise_stamp_to_peer(stamp));
    if !request.is_copy {
        let has_arrived = |(_, reply): &(&Vec<u8>, &Value)| !reply.is_error();
        let arrived: Vec<Vec<u8>> =
            sent.iter().zip(&answer.replies).filter(has_arrived).map(|(key, _)| key.clone()).collect();
        delete(shared, request.db, &arrived, hint.is_some());
    }
    // Redis: what the target says goes before what became of the connection.
    match answer.replies.iter().find_map(links::failure).or(answer.error) {
        Some(text) => Err(text),
        None => Ok(sent.len()),
    }
}

/// The commands that make the keys at the target, and which of the keys there are.
fn restore_commands<E: Env>(
    shared: &Shared<E>,
    request: &Request,
) -> Result<(Vec<u8>, Vec<Vec<u8>>), String> {
    let now_ms = shared.env.now().wall.0;
    let format = Format { version: shared.settings().rdb_version as u16, ..Format::default() };
    let (mut commands, mut sent) = (Vec::new(), Vec::new());
    for name in &request.keys {
        let guard = shared.engine.keyspace.lock_wait(Slot::of_key(name));
        let Some(entry) = guard.db(request.db).get(name, shared.engine.keyspace.hash(name)) else { continue };
        let ttl = match entry.expire_ms() {
            Some(at) if at <= now_ms => continue,
            Some(at) => at - now_ms,
            None => 0,
        };
        let payload = shared.engine.keyspace.with_value(entry, |value| dump(value, &format));
        let payload = payload.map_err(|_| engine::Error::Unreadable.to_string())?;
        let mut words: Vec<&[u8]> = vec![request.verb, name];
        let ttl = ttl.to_string();
        words.extend([ttl.as_bytes(), &payload]);
        if request.is_replace {
            words.push(b"REPLACE");
        }
        encode_command(&words, &mut commands);
        sent.push(name.clone());
    }
    Ok((commands, sent))
}

/// `stay_in_cluster`: their slot moves, so clients of routers still have them.
fn delete<E: Env>(shared: &Shared<E>, db: u16, keys: &[Vec<u8>], stay_in_cluster: bool) {
    let mut by_slot: BTreeMap<Slot, Vec<&[u8]>> = BTreeMap::new();
    keys.iter().for_each(|k| by_slot.entry(Slot::of_key(k)).or_default().push(k));
    let mut gate = shared.engine.keyspace.gate().register();
    let inside = gate.enter_wait();
    let (engine, mut taken) = (&shared.engine, Vec::new());
    for (slot, keys) in by_slot {
        taken.extend(slot_delete::take_migrated(
            engine,
            &mut engine.keyspace.lock_wait(slot),
            db,
            &keys,
            shared.env.now().wall.0,
        ));
    }
    drop(inside);
    let gone = forget(shared, taken);
    let set = shared.settings().engine.notify_keyspace_events;
    if set & notify::GENERIC != 0 {
        let mut publish = |channel: &[u8], message: &[u8]| {
            if stay_in_cluster {
                shared.repeat_event(channel, message);
            } else {
                shared.publish(Space::Channel, channel, message);
            }
        };
        gone.iter().for_each(|c| publish_event(set, "del", db, &c.key, &mut publish));
    }
}

pub fn functions<E: Env>() -> Functions<E> {
    &[("migrate", migrate::<E>)]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is judged and moved, wherever the word KEYS stands.
    #[test]
    fn keys_begin_behind_the_first_keys_that_is_no_operand() {
        let table = crate::commands::table();
        let of = |line: &str| {
            let words = proto::resp::split_inline(line.as_bytes()).unwrap();
            let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let keys = keys(table.resolve(&args).unwrap(), &args);
            keys.iter().map(|k| String::from_utf8_lossy(k).into_owned()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(of("MIGRATE h 1 a 0 9"), "a");
        assert_eq!(of("MIGRATE h 1 KEYS 0 9 COPY"), "KEYS");
        assert_eq!(of("MIGRATE h 1 '' 0 9 COPY REPLACE KEYS secret KEYS mine"), "secret KEYS mine");
        assert_eq!(of("MIGRATE h 1 '' 0 9 AUTH KEYS keys KEYS mine"), "KEYS mine");
        assert_eq!(of("MIGRATE KEYS 1 '' 0 9 AUTH2 KEYS KEYS KEYS a"), "a");
        // No such option: the command refuses it.
        assert_eq!(of("MIGRATE h 1 '' 0 9 NONSENSE KEYS a"), "");
    }
}
