//! Tells clients with CLIENT TRACKING that keys have changed. Who has read what is in [`crate::client::tracking`].

use super::Shared;
use crate::client::inbox::ClientMessage;
use crate::client::message::{Audience, FRAME_BYTES};
use crate::client::registry::{Client, state};
use crate::client::tracking::{PARTS, REMOTE, Tracker, lock, read};
use crate::env::Env;
use engine::ChangedKey;
use proto::resp::Reply;
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Where RESP2 clients that another one is redirected to are told.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// What a client is told.
enum Message<'a> {
    Keys(&'a [&'a [u8]]),
    All,
    /// For another node's router: with the name of the link that has changed them, so that it can heed NOLOOP, and with
    /// clients of routers that have read them.
    KeysOf(&'a [&'a [u8]], &'a str, &'a [u64]),
}

/// Which of the router's caching clients are meant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Trackers {
    All,
    /// Those without BCAST.
    Readers,
    Broadcast,
    /// Those that may have keys of which only another node knows.
    OfScripts,
}

impl Trackers {
    pub fn has(self, tracker: &Tracker) -> bool {
        is_routed(tracker)
            && match self {
                Trackers::All => true,
                Trackers::Readers => !tracker.mode.is_bcast,
                Trackers::Broadcast => tracker.mode.is_bcast,
                Trackers::OfScripts => tracker.client.caches_scripts.load(Ordering::Relaxed),
            }
    }
}

/// A client has read keys, whose slots are locked.
pub fn remember<E: Env>(shared: &Shared<E>, client: u64, keys: &mut dyn Iterator<Item = &[u8]>) {
    let readers = shared.tracking.readers(client);
    for key in keys {
        for reader in &readers {
            shared.tracking.remember(*reader, key);
        }
    }
    trim(shared);
}

/// Keys changed, whose slots are locked. `by`: the client whose command it was.
pub fn invalidate<E: Env>(shared: &Shared<E>, by: Option<u64>, changed: &[ChangedKey]) {
    tell_readers(shared, by, changed);
    broadcast(shared, by, changed, told_of_own_keys(shared));
}

/// Routers hear of a replica's changes from its primary. A client that reads the replica's copy has to hear them when that has them.
fn told_of_own_keys<E: Env>(shared: &Shared<E>) -> fn(&Tracker) -> bool {
    match shared.state.is_replica.load(Ordering::Relaxed) {
        true if shared.settings().is_cluster => |tracker| {
            !tracker.client.is_listener() && (!is_routed(tracker) || tracker.client.has(state::READONLY))
        },
        _ => |_| true,
    }
}

/// Keys have changed at another node. Other routers have heard that themselves. If they were told too, they would tell this one again.
pub(crate) fn invalidate_routed<E: Env>(
    shared: &Shared<E>,
    whom: Trackers,
    by: Option<u64>,
    changed: &[ChangedKey],
) {
    if whom != Trackers::Broadcast {
        tell_readers(shared, by, changed);
    }
    if whom != Trackers::Readers {
        broadcast(shared, by, changed, is_routed);
    }
}

/// A client of the router sends a write to another node. That node's invalidation would come after the reply, so the client is told here.
pub(crate) fn invalidate_own<E: Env>(shared: &Shared<E>, client: u64, keys: &mut dyn Iterator<Item = &[u8]>) {
    let Some(tracker) = shared.tracking.get(client) else { return };
    // On another connection this could overtake the reply to an earlier read, and the owner's invalidation would find no reader.
    if tracker.is_noloop || tracker.redirect != 0 {
        return;
    }
    for key in keys {
        let is_broadcast = tracker.prefixes.iter().any(|prefix| key.starts_with(prefix));
        if is_broadcast || shared.tracking.forget_reader(client, key) {
            send(shared, &tracker, &Message::Keys(&[key]));
        }
    }
}

/// Has one client drop these keys from its cache, if it has one.
pub(crate) fn invalidate_for<E: Env>(shared: &Shared<E>, client: u64, keys: &[&[u8]]) {
    if let Some(tracker) = shared.tracking.get(client) {
        send(shared, &tracker, &Message::Keys(keys));
    }
}

/// As [`invalidate_routed`]: any key of another node may have changed.
pub(crate) fn invalidate_all_routed<E: Env>(shared: &Shared<E>, whom: Trackers) {
    tell_all(shared, |tracker| whom.has(tracker));
}

fn is_routed(tracker: &Tracker) -> bool {
    tracker.client.hears_all_nodes()
}

/// Tells the clients that have read the keys.
fn tell_readers<E: Env>(shared: &Shared<E>, by: Option<u64>, changed: &[ChangedKey]) {
    let tracking = &shared.tracking;
    for change in changed {
        let readers = tracking.forget(&change.key);
        for &id in &readers {
            let Some(tracker) = tracking.get(id) else { continue };
            let is_own = tracker.is_noloop && change.is_own && by == Some(id);
            if tracker.client.is_listener() {
                let link =
                    by.filter(|_| change.is_own).and_then(|id| name_of_link(shared, id)).unwrap_or_default();
                let remote = Vec::from_iter(readers.iter().filter_map(|id| id.checked_sub(REMOTE)));
                send(shared, &tracker, &Message::KeysOf(&[&change.key], &link, &remote));
            } else if !tracker.mode.is_bcast && !is_own {
                send(shared, &tracker, &Message::Keys(&[&change.key]));
            }
        }
    }
}

/// `None`: the client is no link of another node's router.
fn name_of_link<E: Env>(shared: &Shared<E>, client: u64) -> Option<String> {
    shared
        .clients
        .get(client)
        .filter(|client| client.has(state::HOP))
        .map(|client| client.text().name.clone())
}

/// Tells the clients of each prefix of all keys with it that their users may read, in one message each.
fn broadcast<E: Env>(
    shared: &Shared<E>,
    by: Option<u64>,
    changed: &[ChangedKey],
    is_told: fn(&Tracker) -> bool,
) {
    let tracking = &shared.tracking;
    let (prefixes, trackers) = (read(&tracking.prefixes), read(&tracking.clients));
    for (prefix, ids) in prefixes.iter() {
        // The last change of a key says whose it is.
        let matching = changed.iter().rev().filter(|c| c.key.starts_with(prefix));
        let mut keys: SmallVec<[(&[u8], bool); 4]> = matching.map(|c| (c.key.as_slice(), c.is_own)).collect();
        if keys.is_empty() {
            continue;
        }
        keys.sort_by_key(|(key, _)| *key);
        keys.dedup_by_key(|(key, _)| *key);
        let all: SmallVec<[&[u8]; 4]> = keys.iter().map(|(key, _)| *key).collect();
        let (mut encoded, mut direct) = (Encoded::default(), SmallVec::<[&Client; 32]>::new());
        // The id of a user who may read all of these keys. Most clients have the same.
        let mut allowed = None;
        for tracker in ids.iter().filter_map(|id| trackers.get(id)).filter(|tracker| is_told(tracker)) {
            let mut may_read_all = || {
                if allowed == Some(tracker.client.user_id.load(Ordering::Relaxed)) {
                    return true;
                }
                let user = tracker.user(&shared.users);
                allowed =
                    user.filter(|user| all.iter().all(|key| user.may_read_key(key))).map(|user| user.id);
                allowed.is_some()
            };
            if !tracker.is_noloop && !tracker.client.is_listener() && may_read_all() {
                match tracker.redirect == 0 && tracker.client.resp.load(Ordering::Relaxed) == 3 {
                    true => direct.push(&tracker.client),
                    false => send_encoded(shared, tracker, &Message::Keys(&all), &mut encoded),
                }
                continue;
            }
            let user = tracker.user(&shared.users);
            // The router of another node looks at the rights of its clients.
            let is_readable = |key: &[u8]| {
                tracker.client.is_listener() || user.as_ref().is_some_and(|user| user.may_read_key(key))
            };
            let link = by.filter(|_| tracker.client.is_listener()).and_then(|id| name_of_link(shared, id));
            let own: Vec<&[u8]> =
                keys.iter().filter(|(_, is_own)| link.is_some() && *is_own).map(|(key, _)| *key).collect();
            if let Some(link) = link.as_ref().filter(|_| !own.is_empty()) {
                send(shared, tracker, &Message::KeysOf(&own, link, &[]));
            }
            let is_skipped = |is_own: bool| {
                is_own && (link.is_some() || tracker.is_noloop && by == Some(tracker.client.id))
            };
            let told: Vec<&[u8]> = keys
                .iter()
                .filter(|(key, is_own)| !is_skipped(*is_own) && is_readable(key))
                .map(|(key, _)| *key)
                .collect();
            if !told.is_empty() {
                send(shared, tracker, &Message::Keys(&told));
            }
        }
        if !direct.is_empty() {
            shared.push_to_all(
                direct.iter().copied(),
                shared.messages.make_for(Audience::Tracker, encode(&Message::Keys(&all), true)),
            );
        }
    }
}

/// A database was emptied: no cache may use anything any more.
pub fn invalidate_all<E: Env>(shared: &Shared<E>) {
    if !shared.tracking.is_on() {
        return;
    }
    shared.tracking.clear();
    // At a replica the table also had what its router's clients have read at other nodes.
    let is_told = told_of_own_keys(shared);
    tell_all(shared, |tracker| is_told(tracker) || Trackers::Readers.has(tracker));
}

fn tell_all<E: Env>(shared: &Shared<E>, is_told: impl Fn(&Tracker) -> bool) {
    let trackers: Vec<Arc<Tracker>> = read(&shared.tracking.clients).values().cloned().collect();
    trackers
        .iter()
        .filter(|tracker| is_told(tracker))
        .for_each(|tracker| send(shared, tracker, &Message::All));
}

/// Keeps the table within `tracking-table-max-keys`: a client that read what is taken out is told that it changed.
pub fn trim<E: Env>(shared: &Shared<E>) {
    let tracking = &shared.tracking;
    let max = shared.settings().tracking_keys_max;
    while max > 0 && tracking.keys.load(Ordering::Relaxed) > max {
        let from = shared.env.rand() as usize % PARTS;
        let key = (0..PARTS).find_map(|i| {
            let part = lock(&tracking.parts[(from + i) % PARTS]);
            part.keys().next().cloned()
        });
        let Some(key) = key else { return };
        tell_readers(shared, None, &[ChangedKey { key, is_own: false }]);
    }
}

/// One message for RESP2 and for RESP3, as far as a client has needed these.
type Encoded = [Option<crate::client::message::Message>; 2];

fn send<E: Env>(shared: &Shared<E>, tracker: &Tracker, message: &Message) {
    send_encoded(shared, tracker, message, &mut Encoded::default());
}

fn send_encoded<E: Env>(shared: &Shared<E>, tracker: &Tracker, message: &Message, encoded: &mut Encoded) {
    let redirected = match tracker.redirect {
        0 => None,
        id => match shared.clients.get(id) {
            Some(client) => Some(client),
            None => return tell_broken(shared, tracker),
        },
    };
    let client = redirected.as_ref().unwrap_or(&tracker.client);
    let is_resp3 = client.resp.load(Ordering::Relaxed) == 3;
    // RESP2 has no place for what was not asked for.
    if is_resp3 || redirected.is_some() && client.has(state::SUBSCRIBED) {
        let audience = if redirected.is_some() { Audience::Redirect } else { Audience::Tracker };
        let bytes = encoded[usize::from(is_resp3)]
            .get_or_insert_with(|| shared.messages.make_for(audience, encode(message, is_resp3)));
        shared.tell(client, ClientMessage::Push(bytes.clone()));
    }
}

fn encode(message: &Message, is_resp3: bool) -> Vec<u8> {
    let mut out = Reply::new(is_resp3);
    out.reserve(FRAME_BYTES);
    if is_resp3 {
        out.push(if let Message::KeysOf(_, _, readers) = message { 3 + readers.len() } else { 2 });
        out.bulk(b"invalidate");
    } else {
        out.array(3);
        out.bulk(b"message");
        out.bulk(CHANNEL);
    }
    match message {
        Message::All => out.null(),
        Message::Keys(keys) | Message::KeysOf(keys, ..) => {
            out.array(keys.len());
            keys.iter().for_each(|key| out.bulk(key));
        }
    }
    if let (Message::KeysOf(_, link, readers), true) = (message, is_resp3) {
        out.bulk(link.as_bytes());
        for reader in *readers {
            out.int(*reader as i64);
        }
    }
    out.take()
}

/// The client that should be told is gone: the client that tracks learns it.
fn tell_broken<E: Env>(shared: &Shared<E>, tracker: &Tracker) {
    tracker.is_broken.store(true, Ordering::Relaxed);
    let client = &tracker.client;
    if client.resp.load(Ordering::Relaxed) != 3 {
        return;
    }
    let mut out = Reply::new(true);
    out.push(2);
    out.bulk(b"tracking-redir-broken");
    out.int(tracker.redirect as i64);
    shared.tell(client, ClientMessage::Push(shared.messages.make_for(Audience::Tracker, out.take())));
}
