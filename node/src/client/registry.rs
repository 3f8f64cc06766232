//! The register of clients: what CLIENT LIST shows of connections that other threads serve.

use super::maintenance::Notified;
use super::reserve::Reserve;
use crate::env::socket::UNIX_ADDRESS;
use engine::Session;
use engine::keys::waiters::Waiter;
use engine::stats::Stats;
use proto::Now;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU16, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// CLIENT LIST counts unsent bytes in blocks of this size, which Redis keeps them in.
const OUTPUT_BLOCK_BYTES: usize = 16 * 1024;
/// So much of a client's input, with its queued transaction, counts for `maxmemory`. More is claimed beside it.
pub(crate) const UNCLAIMED_INPUT_BYTES: usize = 32 * 1024;

/// One client. Numbers are written by its worker after each batch, without synchronisation.
pub struct Client {
    pub id: u64,
    pub door: Door,
    /// See [`Client::worker`].
    worker: AtomicUsize,
    /// The worker among whose clients it counts. That may have lent it to the first one.
    pub(crate) owner: AtomicUsize,
    /// What it listens to, while it moves to another worker.
    pub(crate) moving_subscriptions: Mutex<Option<Box<super::pubsub::Subscriptions>>>,
    /// Its request for the replication stream, while it moves to the first worker.
    pub(crate) moving_sync: Mutex<Option<crate::replica::state::SyncRequest>>,
    /// What the router has noted of its writes, while it moves to another worker.
    pub(crate) moving_writes: Mutex<super::inbox::SentWrites>,
    /// Another thread has claimed its wait, so that its command runs again.
    pub(crate) is_retry_claimed: AtomicBool,
    pub peer: SocketAddr,
    pub own: SocketAddr,
    /// It came by the Unix socket at this path.
    pub unix_path: Option<Arc<str>>,
    /// Wall clock, in ms.
    pub created_ms: i64,
    pub text: Mutex<ClientText>,
    /// What it is told of maintenance; `None`: nothing.
    notified: Mutex<Option<Notified>>,
    /// Id of the client that is told instead of it; -1: it does not track.
    pub redirect: AtomicI64,
    /// Id of its user.
    pub user_id: AtomicU64,
    pub last_active_ms: AtomicI64,
    pub db: AtomicU16,
    /// Set of [`state`]s.
    pub state: AtomicU32,
    pub subscriptions: [AtomicU32; 3],
    /// -1: not in a transaction.
    pub multi: AtomicI64,
    pub query_bytes: AtomicUsize,
    /// Bytes of arguments that have come of a command that has not come whole.
    pub argument_bytes: AtomicUsize,
    pub output_bytes: AtomicUsize,
    /// What of that others may send as well.
    pub shared_bytes: AtomicUsize,
    /// Bytes of the arguments that are queued since MULTI.
    pub multi_bytes: AtomicUsize,
    /// Bytes of its commands that other nodes have not answered.
    pub routed_bytes: AtomicUsize,
    /// Bytes of names that are kept for it: channels, watched keys, prefixes.
    pub name_bytes: AtomicUsize,
    pub prefix_bytes: AtomicUsize,
    /// Keys that it watches.
    pub watched: AtomicUsize,
    /// It came from `priority-subnets`, as they were then.
    has_priority: bool,
    /// What of its memory, and of what it shares, stands in the sums over all clients.
    counted: AtomicUsize,
    counted_shared: AtomicUsize,
    counted_for_eviction: AtomicUsize,
    counted_upload: AtomicUsize,
    pub resp: AtomicU32,
    /// Id of the last command's spec plus one; 0: none yet.
    pub command: AtomicUsize,
    pub total_commands: AtomicU64,
    /// Bytes that it has sent, and that were written for it.
    net_in: AtomicU64,
    net_out: AtomicU64,
    is_killed: AtomicBool,
    /// It brings slots from another shard.
    pub(crate) is_importing: AtomicBool,
    /// It is another node, and takes no client's place.
    is_node: AtomicBool,
    /// What it waits for.
    waiter: Mutex<Option<Arc<Waiter>>>,
    /// There is one. For who looks at all clients.
    has_waiter: AtomicBool,
    /// Its connection has ended.
    pub is_gone: AtomicBool,
    /// It sends no more, while a command of it is in progress. Whether it still reads is not known.
    pub has_hung_up: AtomicBool,
    /// It waits for keys of other nodes, through the router.
    pub waits_away: AtomicBool,
    /// Its node is no primary any more, and may have to answer and disconnect it.
    pub(crate) is_leaving: AtomicBool,
    /// Told when its wait for keys of other nodes is over: true if it has got nothing.
    pub(crate) remote_wait_ended: Mutex<Option<tokio::sync::oneshot::Sender<bool>>>,
    /// See [`crate::route::hearing::Hearing::routers`].
    pub(crate) as_router: std::sync::OnceLock<Arc<()>>,
    /// It is another node's router, which hears events and changes of keys for its clients. It is no subscriber of what they publish.
    pub is_listener: AtomicBool,
    /// It may cache keys that a script has read at another node.
    pub(crate) caches_scripts: AtomicBool,
    /// The home regions to which commands of it were sent, a bit for each.
    pub homes: AtomicU16,
}

/// Bits of an id that name its node. Choice: JavaScript and Lua still hold the ids of eight billion connections exactly.
pub(crate) const NODE_TAG_BITS: u32 = 20;

/// Which port a client has connected to. What the server shows it follows from this, never from guessing what it is.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Door {
    /// `port` or `tls-port`: this node.
    #[default]
    Node,
    /// The same with `port-face plain`: the data of the whole cluster, and this node for operators.
    Plain,
    /// `router-port`: the whole cluster as one server.
    Router,
    /// `sentinel-port`: a Sentinel that watches the cluster.
    Sentinel,
}

impl Door {
    /// Clients see one server, whichever nodes have the keys.
    pub fn is_routed(self) -> bool {
        matches!(self, Door::Plain | Door::Router)
    }
}

/// What seldom changes.
#[derive(Clone, Default)]
pub struct ClientText {
    pub name: String,
    pub user: String,
    pub lib_name: String,
    pub lib_version: String,
}

/// States that CLIENT LIST shows as letters.
pub mod state {
    pub const BLOCKED: u32 = 1 << 0;
    pub const MULTI: u32 = 1 << 1;
    pub const SUBSCRIBED: u32 = 1 << 2;
    pub const REPLICA: u32 = 1 << 3;
    pub const PRIMARY: u32 = 1 << 4;
    pub const READONLY: u32 = 1 << 5;
    pub const NO_EVICT: u32 = 1 << 6;
    pub const NO_TOUCH: u32 = 1 << 7;
    pub const DIRTY: u32 = 1 << 8;
    pub const CLOSING: u32 = 1 << 9;
    pub const MONITOR: u32 = 1 << 10;
    pub const TRACKING: u32 = 1 << 11;
    pub const BCAST: u32 = 1 << 12;
    pub const IMPORT_SOURCE: u32 = 1 << 13;
    /// It is another node's router, and takes marked refusals. It has no letter.
    pub const HOP: u32 = 1 << 14;
    /// CLIENT CAPA REDIRECT. It has no letter.
    pub(crate) const TAKES_REDIRECTS: u32 = 1 << 15;
}

/// All clients, by id.
#[derive(Default)]
pub struct Clients {
    /// Path of the Unix socket, in the place of addresses of clients that came there.
    pub unix_path: OnceLock<Arc<str>>,
    all: Mutex<BTreeMap<u64, Arc<Client>>>,
    pub(crate) shared_waits: super::shared_waits::SharedWaits,
    next: AtomicU64,
    /// The low bits of new ids in a cluster; 0: they have none.
    node_tag: AtomicU64,
    pub count: AtomicUsize,
    /// Those of them that are other nodes.
    nodes: AtomicUsize,
    pub accepted: AtomicU64,
    pub rejected: AtomicU64,
    pub evicted: AtomicU64,
    /// Bytes of all clients' buffers; what several share counts for each.
    bytes: AtomicUsize,
    /// What of that is shared.
    shared_bytes: AtomicUsize,
    /// What of that is input beyond [`UNCLAIMED_INPUT_BYTES`].
    upload_bytes: AtomicUsize,
    /// What is none of these, and no reply.
    bytes_for_eviction: AtomicUsize,
    /// What they may be at most, `maxmemory-clients`; 0: any number.
    pub bytes_max: AtomicUsize,
    reserve: Mutex<Reserve>,
    /// Clients that came from `priority-subnets`, and those of them that were refused.
    pub(crate) priority_count: AtomicUsize,
    pub(crate) priority_rejected: AtomicU64,
}

impl Client {
    /// The worker that serves it, or is about to.
    #[inline]
    pub fn worker(&self) -> usize {
        self.worker.load(Ordering::Acquire)
    }
    pub(crate) fn owner(&self) -> usize {
        self.owner.load(Ordering::Relaxed)
    }
    /// Its worker hands it to another.
    pub fn move_to(&self, worker: usize) {
        self.worker.store(worker, Ordering::Release);
    }
    /// Its worker has run so many commands of it.
    #[inline]
    pub fn saw(&self, ran: usize, now: Now) {
        self.last_active_ms.store(now.wall.0, Ordering::Relaxed);
        // Only this thread counts.
        let before = self.total_commands.load(Ordering::Relaxed);
        self.total_commands.store(before + ran as u64, Ordering::Relaxed);
    }
    /// So many bytes of it were read.
    #[inline]
    pub(crate) fn count_input(&self, stats: &Stats, bytes: usize) {
        stats.net_in.add(bytes as u64);
        self.net_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }
    /// So many bytes were written to its socket.
    #[inline]
    pub(crate) fn count_output(&self, bytes: usize) {
        self.net_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }
    /// Renews what CLIENT LIST and INFO show of its session.
    pub fn show(&self, session: &Session, is_blocked: bool) {
        self.db.store(session.db, Ordering::Relaxed);
        self.resp.store(if session.is_resp3 { 3 } else { 2 }, Ordering::Relaxed);
        self.multi.store(session.multi.as_ref().map_or(-1, |m| m.queue.len() as i64), Ordering::Relaxed);
        self.multi_bytes.store(session.multi.as_ref().map_or(0, |m| m.memory_bytes()), Ordering::Relaxed);
        self.watched.store(session.watches.as_ref().map_or(0, |w| w.keys.len()), Ordering::Relaxed);
        let flags = [
            (is_blocked, state::BLOCKED),
            (session.in_multi(), state::MULTI),
            (session.is_subscribed(), state::SUBSCRIBED),
            (session.is_replica, state::REPLICA),
            (session.is_monitor, state::MONITOR),
            (session.tracking().is_some(), state::TRACKING),
            (session.tracking().is_some_and(|t| t.is_bcast), state::BCAST),
            (session.is_readonly && !session.has_router, state::READONLY),
            (session.is_no_evict, state::NO_EVICT),
            (session.is_no_touch, state::NO_TOUCH),
            (session.is_import_source, state::IMPORT_SOURCE),
            (session.marks_refusals, state::HOP),
            (session.takes_redirects(), state::TAKES_REDIRECTS),
            (session.watches.as_ref().is_some_and(|w| w.is_dirty()), state::DIRTY),
        ];
        let set = flags.iter().filter(|(is, _)| *is).fold(0, |set, (_, f)| set | f);
        self.state.store(set, Ordering::Relaxed);
        for (count, n) in self.subscriptions.iter().zip(session.subscriptions) {
            count.store(n as u32, Ordering::Relaxed);
        }
    }
    /// Nothing stood in its buffers when they were looked at last, and it is counted so.
    #[inline]
    pub fn has_empty_buffers(&self) -> bool {
        let all = [&self.query_bytes, &self.argument_bytes, &self.output_bytes];
        all.iter().all(|bytes| bytes.load(Ordering::Relaxed) == 0)
            && self.counted.load(Ordering::Relaxed) == self.memory_bytes()
    }
}

impl Clients {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Client>>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_node_tag(&self, tag: u64) {
        self.node_tag.store(tag, Ordering::Relaxed);
    }

    pub fn add(&self, worker: usize, peer: SocketAddr, own: SocketAddr, now_ms: i64) -> Arc<Client> {
        self.add_at(Door::Node, worker, peer, own, now_ms)
    }

    pub fn add_at(
        &self,
        door: Door,
        worker: usize,
        peer: SocketAddr,
        own: SocketAddr,
        now_ms: i64,
    ) -> Arc<Client> {
        let number = self.next.fetch_add(1, Ordering::Relaxed) + 1;
        let tag = self.node_tag.load(Ordering::Relaxed);
        let id = if tag == 0 { number } else { number << NODE_TAG_BITS | tag };
        let client = Arc::new(Client {
            id,
            door,
            worker: AtomicUsize::new(worker),
            owner: AtomicUsize::new(worker),
            moving_subscriptions: Mutex::default(),
            moving_sync: Mutex::default(),
            moving_writes: Mutex::default(),
            is_retry_claimed: AtomicBool::new(false),
            peer,
            own,
            unix_path: self.unix_path.get().filter(|_| peer == UNIX_ADDRESS).cloned(),
            created_ms: now_ms,
            text: Mutex::new(ClientText { user: "default".into(), ..ClientText::default() }),
            notified: Mutex::default(),
            redirect: AtomicI64::new(-1),
            user_id: AtomicU64::new(0),
            last_active_ms: AtomicI64::new(now_ms),
            db: AtomicU16::new(0),
            state: AtomicU32::new(0),
            subscriptions: Default::default(),
            multi: AtomicI64::new(-1),
            query_bytes: AtomicUsize::new(0),
            argument_bytes: AtomicUsize::new(0),
            output_bytes: AtomicUsize::new(0),
            shared_bytes: AtomicUsize::new(0),
            multi_bytes: AtomicUsize::new(0),
            name_bytes: AtomicUsize::new(0),
            prefix_bytes: AtomicUsize::new(0),
            watched: AtomicUsize::new(0),
            has_priority: self.has_priority(peer),
            counted: AtomicUsize::new(0),
            counted_shared: AtomicUsize::new(0),
            counted_for_eviction: AtomicUsize::new(0),
            counted_upload: AtomicUsize::new(0),
            resp: AtomicU32::new(2),
            command: AtomicUsize::new(0),
            total_commands: AtomicU64::new(0),
            net_in: AtomicU64::new(0),
            net_out: AtomicU64::new(0),
            is_killed: AtomicBool::new(false),
            is_importing: AtomicBool::new(false),
            is_node: AtomicBool::new(false),
            waiter: Mutex::default(),
            has_waiter: AtomicBool::new(false),
            is_gone: AtomicBool::new(false),
            has_hung_up: AtomicBool::new(false),
            waits_away: AtomicBool::new(false),
            remote_wait_ended: Mutex::default(),
            as_router: std::sync::OnceLock::new(),
            is_leaving: AtomicBool::new(false),
            is_listener: AtomicBool::new(false),
            caches_scripts: AtomicBool::new(false),
            homes: AtomicU16::new(0),
            routed_bytes: AtomicUsize::new(0),
        });
        self.lock().insert(id, client.clone());
        self.priority_count.fetch_add(client.has_priority.into(), Ordering::Relaxed);
        self.count.fetch_add(1, Ordering::Relaxed);
        client
    }

    pub fn remove(&self, id: u64) {
        let removed = self.lock().remove(&id);
        if let Some(client) = removed {
            client.is_gone.store(true, Ordering::Relaxed);
            self.uncount(&client);
            self.nodes.fetch_sub(client.is_node.load(Ordering::Relaxed).into(), Ordering::Relaxed);
            self.priority_count.fetch_sub(client.has_priority.into(), Ordering::Relaxed);
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
    }
    /// The connection is a link of another node's router, and no longer counts for `maxclients`.
    pub(crate) fn count_as_node(&self, client: &Client) {
        if !client.has_priority && !client.is_node.swap(true, Ordering::Relaxed) {
            self.nodes.fetch_add(1, Ordering::Relaxed);
        }
    }
    pub(crate) fn reserve(&self) -> MutexGuard<'_, Reserve> {
        self.reserve.lock().unwrap_or_else(PoisonError::into_inner)
    }
    fn has_priority(&self, peer: SocketAddr) -> bool {
        peer != UNIX_ADDRESS && self.reserve().has_priority(peer.ip())
    }
    /// Whether one more client may come from this address, where `count` are there.
    pub(crate) fn has_room_for(&self, peer: SocketAddr, count: usize, maxclients: usize) -> bool {
        if !self.has_priority(peer) {
            return !self.is_full(count, maxclients);
        }
        let count = count.saturating_sub(self.nodes.load(Ordering::Relaxed));
        self.priority_rejected.fetch_add((count >= maxclients).into(), Ordering::Relaxed);
        count < maxclients
    }
    /// Whether a client without priority is turned away.
    pub(crate) fn is_full(&self, count: usize, maxclients: usize) -> bool {
        let count = count.saturating_sub(self.nodes.load(Ordering::Relaxed));
        let others = count.saturating_sub(self.priority_count.load(Ordering::Relaxed));
        count >= maxclients || others >= self.reserve().left_of(maxclients)
    }
    /// Bytes of all clients' buffers; what several share counts for each.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
    /// Bytes of what is no client's alone.
    pub fn shared_bytes(&self) -> usize {
        self.shared_bytes.load(Ordering::Relaxed)
    }
    /// What counts for `maxmemory`, beside the messages that clients share.
    pub(crate) fn bytes_for_eviction(&self) -> usize {
        self.bytes_for_eviction.load(Ordering::Relaxed)
    }
    /// Long requests that are being read, and long transactions that are being queued.
    fn upload_bytes(&self) -> usize {
        self.upload_bytes.load(Ordering::Relaxed)
    }
    /// Replies that clients have not read yet.
    pub(crate) fn reply_bytes(&self) -> usize {
        self.bytes().saturating_sub(self.shared_bytes() + self.bytes_for_eviction() + self.upload_bytes())
    }
    /// Counts what a client takes now, unless it has ended or is about to.
    pub fn count_bytes(&self, client: &Client) {
        let now = client.memory_bytes();
        let has_ended = || client.is_gone.load(Ordering::Relaxed) || client.is_killed();
        let input = client.query_bytes.load(Ordering::Relaxed)
            + client.argument_bytes.load(Ordering::Relaxed)
            + client.multi_bytes.load(Ordering::Relaxed);
        let upload = input.saturating_sub(UNCLAIMED_INPUT_BYTES);
        let is_upload_counted = client.counted_upload.load(Ordering::Relaxed) == upload;
        if client.counted.load(Ordering::Relaxed) == now && is_upload_counted || has_ended() {
            return;
        }
        let renew = |sum: &AtomicUsize, counted: &AtomicUsize, now: usize| {
            sum.fetch_add(now.wrapping_sub(counted.swap(now, Ordering::AcqRel)), Ordering::Relaxed);
        };
        // In this order no other thread takes a growing request for a reply.
        if upload > client.counted_upload.load(Ordering::Relaxed) {
            renew(&self.upload_bytes, &client.counted_upload, upload);
        }
        renew(&self.bytes, &client.counted, now);
        if upload < client.counted_upload.load(Ordering::Relaxed) {
            renew(&self.upload_bytes, &client.counted_upload, upload);
        }
        let shared = client.shared_bytes.load(Ordering::Relaxed);
        if client.counted_shared.load(Ordering::Relaxed) != shared {
            renew(&self.shared_bytes, &client.counted_shared, shared);
        }
        // The output of a subscriber or a monitor comes of what others write.
        let is_listening = client.has(state::SUBSCRIBED | state::MONITOR);
        let left_out = if is_listening { shared } else { client.output_bytes.load(Ordering::Relaxed) };
        let for_eviction = now.saturating_sub(left_out + upload);
        if client.counted_for_eviction.load(Ordering::Relaxed) != for_eviction {
            renew(&self.bytes_for_eviction, &client.counted_for_eviction, for_eviction);
        }
        if has_ended() {
            self.uncount(client);
        }
    }
    fn uncount(&self, client: &Client) {
        self.bytes.fetch_sub(client.counted.swap(0, Ordering::AcqRel), Ordering::Relaxed);
        self.shared_bytes.fetch_sub(client.counted_shared.swap(0, Ordering::AcqRel), Ordering::Relaxed);
        self.upload_bytes.fetch_sub(client.counted_upload.swap(0, Ordering::AcqRel), Ordering::Relaxed);
        let for_eviction = client.counted_for_eviction.swap(0, Ordering::AcqRel);
        self.bytes_for_eviction.fetch_sub(for_eviction, Ordering::Relaxed);
    }
    /// Chooses clients to be disconnected, the largest first, until the others take at most `max` bytes. Links of
    /// replicas and of the primary stay, and who said CLIENT NO-EVICT ON.
    pub fn choose_victims(&self, max: usize) -> Vec<Arc<Client>> {
        // Held throughout: who comes meanwhile finds the sum as it is then, and does not choose others.
        let clients = self.lock();
        let mut all: Vec<_> = clients.values().cloned().collect();
        all.retain(|c| !c.has(state::NO_EVICT | state::REPLICA | state::PRIMARY) && !c.is_killed());
        all.sort_by_key(|c| std::cmp::Reverse(c.counted.load(Ordering::Relaxed)));
        let mut victims = Vec::new();
        for client in all {
            if self.bytes() <= max {
                break;
            }
            if !client.kill() {
                continue;
            }
            self.uncount(&client);
            self.evicted.fetch_add(1, Ordering::Relaxed);
            victims.push(client);
        }
        victims
    }
    pub fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.lock().get(&id).cloned()
    }
    pub fn all(&self) -> Vec<Arc<Client>> {
        self.lock().values().cloned().collect()
    }
    /// As [`Clients::all`], without a reference for each. No client comes or goes meanwhile, so `look` must be quick.
    pub(crate) fn look_at_all(&self, mut look: impl FnMut(&Client)) {
        self.lock().values().for_each(|client| look(client));
    }
    /// An id for something that behaves like a client but has no connection to a worker.
    pub fn next_id(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed) + 1
    }
}

impl Client {
    pub fn text(&self) -> MutexGuard<'_, ClientText> {
        self.text.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Says whose connection this is.
    pub fn set_user(&self, user: &engine::acl::User) {
        self.user_id.store(user.id, Ordering::Relaxed);
        self.text().user = String::from_utf8_lossy(&user.name).into_owned();
    }
    /// Says what it is told of maintenance from now on.
    pub fn notify(&self, notified: Option<Notified>) {
        *self.notified.lock().unwrap_or_else(PoisonError::into_inner) = notified;
    }
    /// What it is told of maintenance. RESP2 has no place for it.
    pub fn notified(&self) -> Option<Notified> {
        let notified = *self.notified.lock().unwrap_or_else(PoisonError::into_inner);
        notified.filter(|_| self.resp.load(Ordering::Relaxed) == 3 && !self.is_killed())
    }
    /// It is ended: from now on it is not served, told or listed. Its worker has to be told. False: it was ended before.
    pub fn kill(&self) -> bool {
        let is_first = !self.is_killed.swap(true, Ordering::AcqRel);
        self.claim_wait();
        is_first
    }
    pub fn is_killed(&self) -> bool {
        self.is_killed.load(Ordering::Acquire)
    }
    fn waiter(&self) -> MutexGuard<'_, Option<Arc<Waiter>>> {
        self.waiter.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// What it waits for.
    pub(crate) fn waits_for(&self) -> Option<Arc<Waiter>> {
        if self.has_waiter.load(Ordering::Acquire) { self.waiter().clone() } else { None }
    }
    /// Says what it waits for.
    pub fn set_waiter(&self, waiter: Option<Arc<Waiter>>) {
        self.has_waiter.store(waiter.is_some(), Ordering::Release);
        *self.waiter() = waiter;
        if self.is_killed() {
            self.claim_wait();
        }
    }
    /// Ends its wait, so that it is not served any more; its worker has to be told. False: it does not wait, or was
    /// served.
    pub fn claim_wait(&self) -> bool {
        self.waiter().as_ref().is_some_and(|waiter| waiter.claim())
    }
    pub(crate) fn bytes_in(&self) -> u64 {
        self.net_in.load(Ordering::Relaxed)
    }
    /// Bytes that have come and left.
    pub(crate) fn traffic(&self) -> u64 {
        self.net_in.load(Ordering::Relaxed) + self.net_out.load(Ordering::Relaxed)
    }
    pub fn is_listener(&self) -> bool {
        self.is_listener.load(Ordering::Relaxed)
    }
    /// It gets the keyspace events and invalidations of all nodes. Another router, which may have come by a plain port, does not.
    pub(crate) fn hears_all_nodes(&self) -> bool {
        self.door.is_routed() && !self.is_listener()
    }
    pub fn has(&self, states: u32) -> bool {
        self.state.load(Ordering::Relaxed) & states != 0
    }

    /// Bytes of its buffers, and of what is kept for it anyway.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        const KEPT: usize = 1024;
        let buffers = [
            &self.query_bytes,
            &self.argument_bytes,
            &self.output_bytes,
            &self.multi_bytes,
            &self.routed_bytes,
            &self.name_bytes,
            &self.prefix_bytes,
        ];
        buffers.iter().map(|n| n.load(Ordering::Relaxed)).sum::<usize>() + KEPT
    }
    /// The letters of its states, as CLIENT LIST shows them.
    pub fn flags(&self) -> String {
        const LETTERS: [(u32, char); 14] = [
            (state::MONITOR, 'O'),
            (state::REPLICA, 'S'),
            (state::PRIMARY, 'M'),
            (state::SUBSCRIBED, 'P'),
            (state::MULTI, 'x'),
            (state::BLOCKED, 'b'),
            (state::TRACKING, 't'),
            (state::BCAST, 'B'),
            (state::DIRTY, 'd'),
            (state::CLOSING, 'c'),
            (state::READONLY, 'r'),
            (state::NO_EVICT, 'e'),
            (state::NO_TOUCH, 'T'),
            (state::IMPORT_SOURCE, 'I'),
        ];
        let flags: String = LETTERS.iter().filter(|(s, _)| self.has(*s)).map(|(_, l)| *l).collect();
        let flags = if self.unix_path.is_some() { flags + "U" } else { flags };
        if flags.is_empty() { "N".into() } else { flags }
    }
    /// Whole seconds since its last command.
    pub fn idle_s(&self, now_ms: i64) -> i64 {
        (now_ms - self.last_active_ms.load(Ordering::Relaxed)).max(0) / 1000
    }
    /// Whole seconds since it came.
    pub fn age_s(&self, now_ms: i64) -> i64 {
        (now_ms - self.created_ms).max(0) / 1000
    }
    /// The peer's address, as CLIENT LIST shows it.
    pub fn peer_text(&self) -> String {
        self.unix_path.as_ref().map_or_else(|| self.peer.to_string(), |path| format!("{path}:0"))
    }
    /// Our own address.
    pub fn own_text(&self) -> String {
        self.unix_path.as_ref().map_or_else(|| self.own.to_string(), |path| format!("{path}:0"))
    }

    /// `normal`, `pubsub`, `replica` or `master`.
    pub fn kind(&self) -> &'static str {
        if self.has(state::REPLICA) {
            "replica"
        } else if self.has(state::PRIMARY) {
            "master"
        } else if self.has(state::SUBSCRIBED) {
            "pubsub"
        } else {
            "normal"
        }
    }

    /// Its line of CLIENT LIST with the name of its last command, without its end.
    pub fn full_line(&self, table: &engine::Table, now_ms: i64, query: Option<usize>) -> String {
        let id = self.command.load(Ordering::Relaxed);
        let command = id.checked_sub(1).and_then(|i| table.specs().get(i)).map_or("NULL", |s| &s.full_name);
        self.line(now_ms, command, query)
    }
    /// The line of CLIENT LIST, without its end. `query`: bytes of its command, if it is the one that asks.
    pub fn line(&self, now_ms: i64, command: &str, query: Option<usize>) -> String {
        let load = |n: &AtomicUsize| n.load(Ordering::Relaxed);
        let [sub, psub, ssub] = [0, 1, 2].map(|i: usize| self.subscriptions[i].load(Ordering::Relaxed));
        let (text, own_bytes) = (self.text(), query.unwrap_or(0));
        let mut line = Line(String::with_capacity(Line::USUAL_BYTES));
        line.number("id=", self.id);
        let _ = match &self.unix_path {
            Some(path) => write!(line.0, " addr={path}:0 laddr={path}:0"),
            None => write!(line.0, " addr={} laddr={}", self.peer, self.own),
        };
        line.number(" fd=", self.id + 7).text(" name=", &text.name);
        line.number(" age=", self.age_s(now_ms)).number(" idle=", self.idle_s(now_ms));
        line.text(" flags=", &self.flags()).number(" db=", self.db.load(Ordering::Relaxed));
        line.number(" sub=", sub).number(" psub=", psub).number(" ssub=", ssub);
        line.number(" multi=", self.multi.load(Ordering::Relaxed));
        line.number(" watch=", load(&self.watched));
        line.number(" qbuf=", query.unwrap_or_else(|| load(&self.query_bytes)));
        line.number(" qbuf-free=0 argv-mem=", own_bytes + load(&self.argument_bytes));
        line.number(" multi-mem=", load(&self.multi_bytes));
        line.number(" rbs=0 rbp=0 obl=0 oll=", load(&self.output_bytes).div_ceil(OUTPUT_BLOCK_BYTES));
        line.number(" omem=", load(&self.output_bytes)).number(" tot-mem=", self.memory_bytes() + own_bytes);
        line.text(" events=r cmd=", command).text(" user=", &text.user);
        line.number(" redir=", self.redirect.load(Ordering::Relaxed));
        line.number(" resp=", self.resp.load(Ordering::Relaxed));
        line.text(" lib-name=", &text.lib_name).text(" lib-ver=", &text.lib_version);
        line.number(" tot-net-in=", self.net_in.load(Ordering::Relaxed));
        line.number(" tot-net-out=", self.net_out.load(Ordering::Relaxed));
        line.number(" tot-cmds=", self.total_commands.load(Ordering::Relaxed));
        line.0
    }
}

/// A line of CLIENT LIST while it is written. `format!` takes twice as long.
struct Line(String);

impl Line {
    const USUAL_BYTES: usize = 384;

    fn text(&mut self, label: &str, value: &str) -> &mut Line {
        self.0.push_str(label);
        self.0.push_str(value);
        self
    }
    fn number(&mut self, label: &str, value: impl itoa::Integer) -> &mut Line {
        self.text(label, itoa::Buffer::new().format(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_go_until_the_rest_fits() {
        let clients = Clients::default();
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let sizes = [10_000, 50_000, 30_000, 90_000];
        let all: Vec<_> = sizes
            .iter()
            .map(|bytes| {
                let client = clients.add(0, address, address, 0);
                client.query_bytes.store(*bytes, Ordering::Relaxed);
                clients.count_bytes(&client);
                client
            })
            .collect();
        all[3].state.store(state::NO_EVICT, Ordering::Relaxed);
        assert_eq!(clients.bytes(), 180_000 + 4 * 1024);
        all[0].output_bytes.store(500, Ordering::Relaxed);
        all[0].shared_bytes.store(400, Ordering::Relaxed);
        clients.count_bytes(&all[0]);
        assert_eq!((clients.bytes(), clients.shared_bytes()), (180_500 + 4 * 1024, 400));
        all[0].output_bytes.store(0, Ordering::Relaxed);
        all[0].shared_bytes.store(0, Ordering::Relaxed);
        clients.count_bytes(&all[0]);
        assert_eq!(clients.shared_bytes(), 0);
        let victims: Vec<u64> = clients.choose_victims(140_000).iter().map(|c| c.id).collect();
        assert_eq!(victims, [all[1].id]);
        assert!(clients.choose_victims(140_000).is_empty());
        clients.count_bytes(&all[1]);
        assert_eq!(clients.bytes(), 130_000 + 3 * 1024, "one that is about to end takes nothing");
        clients.remove(all[3].id);
        assert_eq!(clients.bytes(), 40_000 + 2 * 1024);
        clients.count_bytes(&all[3]);
        assert_eq!(clients.bytes(), 40_000 + 2 * 1024, "one that is gone takes nothing");
    }
}
