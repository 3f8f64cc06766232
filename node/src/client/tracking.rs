//! Client-side caching: who is to be told when which keys change. Follows CLIENT TRACKING of Redis.
//!
//! Keys that a client has read stand in a table under its id, in parts that are locked by themselves; the first change takes
//! them out and tells. Clients in broadcast mode stand under their prefixes instead. Both happen while the keys' slots are
//! locked, so that a client that reads a value is in the table before another command changes it, and a change is told before
//! any command reads what it left. Messages go through the inbox of the client's worker, which puts them in order with
//! the replies.
//!
//! Invariant: while no client tracks keys nothing is remembered, and a command pays one branch.

use super::registry::Client;
use crate::acl::state::Users;
use engine::acl::User;
use engine::execute::session::Tracking as Mode;
use proto::NodeId;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

pub(crate) const PARTS: usize = 64;
/// What a prefix takes beside its bytes: places in two tables.
const PREFIX_BYTES: usize = 128;
/// What a key takes beside its bytes: its place in the table, of which a third is empty, and an allocation.
const KEY_BYTES: usize = 96;

/// Added to an id in the table: it is that of a client of another node's router.
pub(crate) const REMOTE: u64 = 1 << 63;

/// The routers of other nodes that cache keys of this one (F19).
#[derive(Default)]
struct Routers {
    /// The client that hears for each.
    listeners: BTreeMap<NodeId, u64>,
    /// By the id of a link: its router, and the client there that has it alone, or 0.
    links: BTreeMap<u64, (NodeId, u64)>,
}

/// One client that tracks.
pub struct Tracker {
    pub(crate) client: Arc<Client>,
    pub mode: Mode,
    /// It is not told of what it changes itself.
    pub is_noloop: bool,
    /// Id of the client that is told instead; 0: itself.
    pub redirect: u64,
    pub prefixes: BTreeSet<Vec<u8>>,
    /// Who should be told instead is gone.
    pub is_broken: AtomicBool,
    /// Its user, and the epoch of the users at which that was looked up.
    user: Mutex<Option<(u64, Arc<User>)>>,
}

impl Tracker {
    /// Its user as it is now. `None`: that is deleted.
    pub(crate) fn user(&self, users: &Users) -> Option<Arc<User>> {
        let (epoch, id) = (users.epoch(), self.client.user_id.load(Ordering::Relaxed));
        let mut known = proto::lock(&self.user);
        if known.as_ref().is_none_or(|(at, user)| (*at, user.id) != (epoch, id)) {
            *known = users.all().into_iter().find(|user| user.id == id).map(|user| (epoch, user));
        }
        known.as_ref().map(|(_, user)| user.clone())
    }
}

type Part = BTreeMap<Vec<u8>, SmallVec<[u64; 2]>>;

/// See the module's head.
pub struct Tracking {
    /// Clients that track.
    count: AtomicUsize,
    pub(crate) clients: RwLock<BTreeMap<u64, Arc<Tracker>>>,
    pub(crate) prefixes: RwLock<BTreeMap<Vec<u8>, BTreeSet<u64>>>,
    routers: RwLock<Routers>,
    pub(crate) parts: [Mutex<Part>; PARTS],
    pub(crate) keys: AtomicUsize,
    items: AtomicUsize,
    key_bytes: AtomicUsize,
}

impl Default for Tracking {
    fn default() -> Tracking {
        Tracking {
            count: AtomicUsize::new(0),
            clients: RwLock::default(),
            prefixes: RwLock::default(),
            routers: RwLock::default(),
            parts: std::array::from_fn(|_| Mutex::default()),
            keys: AtomicUsize::new(0),
            items: AtomicUsize::new(0),
            key_bytes: AtomicUsize::new(0),
        }
    }
}

pub(crate) fn read<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    lock.read().unwrap_or_else(PoisonError::into_inner)
}
fn write<T>(lock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    lock.write().unwrap_or_else(PoisonError::into_inner)
}
pub(crate) fn lock(part: &Mutex<Part>) -> MutexGuard<'_, Part> {
    part.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Tracking {
    /// A client tracks keys, or one did and its keys are still in the table.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0 || self.keys.load(Ordering::Relaxed) > 0
    }
    /// A client of the router tracks keys.
    pub fn has_routed(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
            && read(&self.clients).values().any(|tracker| tracker.client.hears_all_nodes())
    }
    /// As [`Tracking::has_routed`], with BCAST or without.
    pub(crate) fn has_routed_in_mode(&self, is_bcast: bool) -> bool {
        read(&self.clients)
            .values()
            .any(|tracker| tracker.mode.is_bcast == is_bcast && tracker.client.hears_all_nodes())
    }
    pub(crate) fn add_listener(&self, router: NodeId, client: u64) {
        // The greeting of a connection that was given up may run after that of the next one.
        let mut routers = write(&self.routers);
        let listener = routers.listeners.entry(router).or_default();
        *listener = client.max(*listener);
    }
    pub(crate) fn add_link(&self, link: u64, router: NodeId, client: u64) {
        write(&self.routers).links.insert(link, (router, client));
    }
    pub(crate) fn remove_link(&self, link: u64) {
        write(&self.routers).links.remove(&link);
    }
    /// The ids under which a client's reads are remembered. None for a router that does not listen: it flushes its caches when it begins to.
    pub(crate) fn readers(&self, client: u64) -> SmallVec<[u64; 2]> {
        let routers = read(&self.routers);
        let Some((router, remote)) = routers.links.get(&client) else {
            return SmallVec::from_slice(&[client]);
        };
        match routers.listeners.get(router) {
            None => SmallVec::new(),
            Some(listener) if *remote == 0 => SmallVec::from_slice(&[*listener]),
            Some(listener) => [*listener, remote | REMOTE].into(),
        }
    }
    /// Clients that track, keys and clients in the table, prefixes.
    pub fn figures(&self) -> [usize; 4] {
        let load = |n: &AtomicUsize| n.load(Ordering::Relaxed);
        [load(&self.count), load(&self.keys), load(&self.items), read(&self.prefixes).len()]
    }
    /// Bytes of the table, about. What is kept for prefixes is counted with their clients.
    pub fn bytes(&self) -> usize {
        let load = |n: &AtomicUsize| n.load(Ordering::Relaxed);
        load(&self.key_bytes) + load(&self.items) * size_of::<u64>()
    }
    pub fn get(&self, client: u64) -> Option<Arc<Tracker>> {
        read(&self.clients).get(&client).cloned()
    }

    /// A client tracks from now on, or in another way. Prefixes are added to those it has.
    pub fn begin(
        &self,
        client: &Arc<Client>,
        mode: Mode,
        is_noloop: bool,
        redirect: u64,
        prefixes: &[&[u8]],
    ) {
        let mut all: BTreeSet<Vec<u8>> = self.get(client.id).map(|t| t.prefixes.clone()).unwrap_or_default();
        if mode.is_bcast {
            let new: &[&[u8]] = if prefixes.is_empty() { &[b""] } else { prefixes };
            let mut table = write(&self.prefixes);
            for prefix in new {
                table.entry(prefix.to_vec()).or_default().insert(client.id);
                all.insert(prefix.to_vec());
            }
        }
        let bytes = all.iter().map(|prefix| prefix.len() + PREFIX_BYTES).sum();
        client.prefix_bytes.store(bytes, Ordering::Relaxed);
        let tracker = Tracker {
            client: client.clone(),
            mode,
            is_noloop,
            redirect,
            prefixes: all,
            is_broken: AtomicBool::new(false),
            user: Mutex::default(),
        };
        if write(&self.clients).insert(client.id, Arc::new(tracker)).is_none() {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A client tracks no more, if it did. What stands in the table for it goes when the keys change.
    pub fn end(&self, client: u64) {
        let Some(tracker) = write(&self.clients).remove(&client) else { return };
        if tracker.client.is_listener() {
            write(&self.routers).listeners.retain(|_, listener| *listener != client);
        }
        tracker.client.prefix_bytes.store(0, Ordering::Relaxed);
        self.count.fetch_sub(1, Ordering::Relaxed);
        let mut table = write(&self.prefixes);
        for prefix in &tracker.prefixes {
            if let Some(ids) = table.get_mut(prefix) {
                ids.remove(&client);
                if ids.is_empty() {
                    table.remove(prefix);
                }
            }
        }
    }

    fn part(&self, key: &[u8]) -> &Mutex<Part> {
        // Any spreading will do; a client that makes keys fall together slows down itself.
        let hash = key.iter().fold(key.len(), |hash, c| hash.wrapping_mul(31).wrapping_add(*c as usize));
        &self.parts[(hash ^ hash >> 8) % PARTS]
    }

    pub(crate) fn remember(&self, client: u64, key: &[u8]) {
        let mut part = lock(self.part(key));
        match part.get_mut(key) {
            Some(ids) if ids.contains(&client) => return,
            Some(ids) => ids.push(client),
            None => {
                part.insert(key.to_vec(), SmallVec::from_slice(&[client]));
                self.keys.fetch_add(1, Ordering::Relaxed);
                self.key_bytes.fetch_add(key.len() + KEY_BYTES, Ordering::Relaxed);
            }
        }
        self.items.fetch_add(1, Ordering::Relaxed);
    }

    /// Takes a key out of the table; gives who read it.
    pub(crate) fn forget(&self, key: &[u8]) -> SmallVec<[u64; 2]> {
        let Some(ids) = lock(self.part(key)).remove(key) else { return SmallVec::new() };
        self.keys.fetch_sub(1, Ordering::Relaxed);
        self.key_bytes.fetch_sub(key.len() + KEY_BYTES, Ordering::Relaxed);
        self.items.fetch_sub(ids.len(), Ordering::Relaxed);
        ids
    }

    /// Takes one client out of the readers of a key. False: it was none.
    pub(crate) fn forget_reader(&self, client: u64, key: &[u8]) -> bool {
        let mut part = lock(self.part(key));
        let Some(ids) = part.get_mut(key).filter(|ids| ids.contains(&client)) else { return false };
        ids.retain(|id| *id != client);
        self.items.fetch_sub(1, Ordering::Relaxed);
        true
    }

    /// Runs `begin` if some client tracks, and keeps [`Tracking::is_on`] true meanwhile.
    pub(crate) fn while_on<R>(&self, begin: impl FnOnce() -> R) -> Option<R> {
        self.count
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |count| (count > 0).then_some(count + 1))
            .ok()?;
        let result = begin();
        self.count.fetch_sub(1, Ordering::Relaxed);
        Some(result)
    }

    pub(crate) fn clear(&self) {
        for part in &self.parts {
            let part = std::mem::take(&mut *lock(part));
            self.keys.fetch_sub(part.len(), Ordering::Relaxed);
            self.key_bytes.fetch_sub(part.keys().map(|key| key.len() + KEY_BYTES).sum(), Ordering::Relaxed);
            self.items.fetch_sub(part.values().map(|ids| ids.len()).sum(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::registry::Clients;

    fn client(clients: &Clients) -> Arc<Client> {
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
        clients.add(0, address, address, 0)
    }

    #[test]
    fn keys_are_remembered_once_and_forgotten_at_once() {
        let tracking = Tracking::default();
        [(1, "a"), (1, "a"), (2, "a"), (1, "b")]
            .iter()
            .for_each(|(id, k)| tracking.remember(*id, k.as_bytes()));
        assert_eq!(tracking.figures()[1..3], [2, 3]);
        assert_eq!(tracking.bytes(), 2 * (1 + KEY_BYTES) + 3 * 8);
        assert_eq!(tracking.forget(b"a").as_slice(), [1, 2]);
        assert!(tracking.forget(b"a").is_empty());
        assert_eq!(tracking.bytes(), 1 + KEY_BYTES + 8);
        tracking.clear();
        assert_eq!((tracking.figures()[1..3].to_vec(), tracking.bytes()), (vec![0, 0], 0));
    }

    #[test]
    fn prefixes_add_up_and_go_with_their_client() {
        let (tracking, clients) = (Tracking::default(), Clients::default());
        let (one, two) = (client(&clients), client(&clients));
        let mode = Mode { is_bcast: true, ..Mode::default() };
        tracking.begin(&one, mode, false, 0, &[b"a:"]);
        tracking.begin(&one, mode, false, 0, &[b"b:"]);
        tracking.begin(&two, mode, false, 0, &[]);
        assert_eq!(tracking.figures(), [2, 0, 0, 3]);
        assert_eq!(tracking.get(one.id).unwrap().prefixes.len(), 2);
        tracking.end(one.id);
        assert_eq!(tracking.figures(), [1, 0, 0, 1]);
        tracking.end(two.id);
        assert!(!tracking.is_on());
    }
}
