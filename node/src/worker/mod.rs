//! A worker: one thread that serves many connections and executes their commands itself.
//!
//! In each pass of the event loop the worker polls the connections that were woken. They parse into its batch, and then the batch runs: the
//! memory that its commands will touch is prefetched in stages (slot, segment, pointer, entry), then they are executed in
//! order, then each connection's replies are written with one system call.
//!
//! Invariant: nothing is awaited while a slot is locked or the gate is entered.

pub mod active_workers;
mod batch;
mod cold_ring;
mod cold_values;
pub mod connection;
mod cron;
pub(crate) mod cron_pace;
mod executor;
mod graph_jobs;
mod held;
pub mod host;
mod input;
pub mod long_commands;
mod low_load;
pub mod lua_debugger;
mod places;
mod poll_delay;
mod pushes;
mod ready_queue;
mod rebalance;
mod reply;
mod routed;
mod run;
mod sampler;
mod scripts;
pub mod shard_channels;
mod shared_waits;
mod staging;
mod uploads;
pub(crate) mod wait;

use crate::env::task::spawn_local;
use crate::shared::batch_state::CachedState;
pub use poll_delay::LastSeen;

use crate::client::inbox::{ClientMessage, InboxEntry, WorkerInbox, WorkerMessage};
use crate::client::registry::{Client, Door};
use crate::env::Env;
use crate::memory::lazy_free::Freeing;
use crate::observe;
use crate::observe::samples::Sample;
use crate::route::Router;
use crate::shared::held_replies::Released;
use crate::shared::{Shared, Thread};
use batch::Batch;
use connection::{Connection, Phase};
use crossbeam::utils::CachePadded;
use engine::execute::session::Face;
use engine::stats::Stats;
use engine::{Local, Session};
use host::HostFns;
use long_commands::LongCommands;
use places::Places;
use poll_delay::PollDelay;
use proto::Slot;
use proto::resp::Reply;
use ready_queue::ReadyQueue;
use sampler::Sampler;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::{Future, poll_fn};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use storage::GateReader;

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use crate::client::inbox::WorkerWaker as Bell;
pub use crate::shared::batch_state::BatchState as Setting;

/// A reply that is looked at before it is sent: shorter ones are within every limit that makes sense. Redis's buffer of a
/// client that is not counted.
pub(crate) const LONG_REPLY_BYTES: usize = 16 * 1024;
/// After a batch of so many commands, other clients have hardly waited. Choice: what a library sends to add a job.
const SHORT_BATCH: usize = 16;
/// Between two looks at whether a pause has ended.
const PAUSE_ROUND: Duration = Duration::from_millis(10);

/// What the worker executes with.
struct Core {
    local: Local,
    out: Reply,
    /// The batch has several clients. Some replies then leave at its end: a system call between two scripts would empty the processor's
    /// caches of the interpreter.
    gathers_replies: bool,
    expire_cursor: engine::keys::expire::Cursor,
    sampler: Sampler,
}

/// See the module's head.
pub struct Worker<E: Env> {
    pub shared: Arc<Shared<E>>,
    pub(crate) functions: HostFns<E>,
    pub index: usize,
    pub inbox: Arc<WorkerInbox<E::Socket>>,
    pub connections: RefCell<BTreeMap<u64, Rc<Connection<E>>>>,
    places: RefCell<Places<Rc<Connection<E>>>>,
    ready: Arc<ReadyQueue>,
    /// Room for the places of those that are polled in this pass.
    called: RefCell<Vec<u32>>,
    /// `None` while it runs.
    batch: RefCell<Option<Box<Batch<E>>>>,
    core: RefCell<Core>,
    /// The command that is looked at for HOTKEYS while it runs.
    sample: RefCell<Sample>,
    gate: RefCell<GateReader>,
    cached: RefCell<CachedState<E>>,
    poll_delay: RefCell<PollDelay>,
    /// Connections that wait for a pause, or for a lock whose holder will not wake them.
    parked: RefCell<Vec<Rc<Connection<E>>>>,
    /// See [`storage::Holds::ended`].
    holds_ended: Cell<u64>,
    /// Connections of this batch whose replies wait for the append-only file or for replicas.
    held: RefCell<Vec<Rc<Connection<E>>>>,
    unsent: RefCell<held::Unsent>,
    /// Room for the messages that are gathered from the inbox.
    pushes: Cell<pushes::Gathered>,
    /// Messages that a batch has taken from the inbox, and left for its end. The box keeps the worker `Unpin`.
    set_aside: Box<RefCell<VecDeque<InboxEntry<E::Socket>>>>,
    /// Values that connections wait for.
    trips: RefCell<cold_values::Trips>,
    /// When the parked ones run their commands again.
    retry: RefCell<Retry>,
    /// See [`Worker::keep_timer_before`].
    first_timer: RefCell<Option<Pin<Box<tokio::time::Sleep>>>>,
    /// What came for clients that are on their way here from another worker.
    early: RefCell<Vec<(u64, ClientMessage)>>,
    /// Waiters whose wait is over and that stand beside slots yet.
    left_waiters: RefCell<Vec<(Arc<engine::keys::waiters::Waiter>, Slot)>>,
    /// By their ids.
    shared_waits: RefCell<BTreeMap<u64, shared_waits::SharedWait<E>>>,
    is_stopped: Cell<bool>,
    /// A round of background work has asked for [`Worker::lend_all`].
    is_lending_due: Cell<bool>,
    freeing: RefCell<Freeing>,
    /// Keys that this round of expiry may still remove, if there may be more whose time has come.
    expiring: Cell<usize>,
    /// Eviction has stopped before memory was within its limit.
    evicting: Cell<bool>,
    /// There may be indexes that lack keys.
    indexing: Cell<bool>,
    /// Commands that the last batch ran.
    ran: Cell<usize>,
    /// The last round of background work: when it was, and [`Env::event_loop_counts`] then.
    last_round: Cell<(proto::Mono, (u64, u64))>,
    stats: Arc<CachePadded<Stats>>,
    pub(crate) long_commands: RefCell<LongCommands>,
    scripts: scripts::Scripts<E>,
    /// Jobs whose commands are about to run again, by client.
    jobs: RefCell<BTreeMap<u64, graph_jobs::Detached>>,
    pub(crate) router: Router<E>,
}

/// When the parked connections run their commands again.
#[derive(Default)]
enum Retry {
    /// None did, at the last try.
    #[default]
    None,
    /// In the next pass.
    Soon,
    At(Pin<Box<tokio::time::Sleep>>),
    /// They are at it.
    Now,
}

impl<E: Env> Worker<E> {
    pub fn new(shared: Arc<Shared<E>>, functions: HostFns<E>, index: usize) -> Rc<Worker<E>> {
        let inbox = shared.inboxes[index].clone();
        let seed = shared.env.rand();
        let mut local = Local::new(seed, inbox.clone());
        local.effects.guests.gives_up = shared.engine.keyspace.tier().is_some();
        local.effects.graphs.shared = Some(shared.graphs.clone());
        let sampler = Sampler::new(seed.rotate_left(32));
        let gate = shared.engine.keyspace.gate().register();
        Rc::new(Worker {
            functions,
            index,
            connections: RefCell::default(),
            places: RefCell::new(Places::new()),
            ready: ReadyQueue::new(inbox.waker.clone()),
            called: RefCell::default(),
            batch: RefCell::new(Some(Box::default())),
            core: RefCell::new(Core {
                local,
                out: Reply::within(shared.room.replies.clone(), false),
                gathers_replies: false,
                expire_cursor: Default::default(),
                sampler,
            }),
            sample: RefCell::default(),
            gate: RefCell::new(gate),
            cached: RefCell::new(CachedState::new(&shared)),
            poll_delay: RefCell::default(),
            parked: RefCell::default(),
            holds_ended: Cell::new(0),
            held: RefCell::default(),
            unsent: RefCell::default(),
            pushes: Cell::default(),
            set_aside: Box::default(),
            trips: RefCell::default(),
            retry: RefCell::default(),
            first_timer: RefCell::default(),
            early: RefCell::default(),
            left_waiters: RefCell::default(),
            shared_waits: RefCell::default(),
            is_stopped: Cell::new(false),
            is_lending_due: Cell::new(false),
            freeing: RefCell::default(),
            expiring: Cell::new(0),
            evicting: Cell::new(false),
            indexing: Cell::new(false),
            ran: Cell::new(0),
            last_round: Cell::new((shared.started.mono, (0, 0))),
            stats: shared.stats_of(Thread::Worker(index)).clone(),
            long_commands: RefCell::default(),
            scripts: scripts::Scripts::default(),
            jobs: RefCell::default(),
            router: Router::default(),
            inbox,
            shared,
        })
    }

    /// Serves until the node stops. A batch, and a message to many, write to more sockets than tokio lets a task have in one
    /// go (128): further ones would look full, and what is for them be copied and wait.
    pub async fn run(self: Rc<Self>) {
        tokio::task::unconstrained(self.serve()).await;
    }

    async fn serve(self: Rc<Self>) {
        self.shared.env.step_forward();
        if self.index == 0 && self.shared.settings().is_cluster {
            spawn_local(self.clone().run_catch_up_rounds());
        }
        loop {
            self.turn();
            if !self.inbox.is_empty() && !self.is_stopped.get() && (1..=SHORT_BATCH).contains(&self.ran.get())
            {
                // It has served a blocked client or a subscriber, whose reply leaves without another look at the sockets.
                self.turn();
            }
            if self.is_stopped.get() {
                break;
            }
            if self.freeing.borrow_mut().go_on(self.ran.take(), &self.shared.disposal) {
                self.poll_delay.borrow_mut().disturb();
                self.inbox.waker.wake();
            }
            if self.go_on_expiring() | self.go_on_evicting() | self.go_on_indexing() {
                self.inbox.waker.wake();
            }
            let rest = self.poll_delay.borrow_mut().take_rest();
            if self.inbox.waker.is_woken() {
                // The sockets are looked at before those that go on have their next turn.
                tokio::task::yield_now().await;
            } else if let Some(rest) = rest {
                self.stats().rests.add(1);
                self.shared.env.stall(rest);
            }
            poll_fn(|cx| self.poll_wait(cx)).await;
        }
        let connections: Vec<_> = self.connections.borrow().values().cloned().collect();
        connections.iter().for_each(|c| c.close(false));
        self.poll_called();
    }

    /// All connections that are ready join the batch before it runs.
    #[inline]
    fn turn(self: &Rc<Self>) {
        if !self.inbox.is_empty() {
            self.process_inbox();
            if self.is_stopped.get() {
                return;
            }
            if self.is_lending_due.get() && self.lend_all() {
                self.is_lending_due.set(false);
            }
            self.inbox.pass_begins();
        }
        if matches!(*self.retry.borrow(), Retry::Soon) {
            self.retry_parked();
        }
        let replication = &self.shared.replication;
        let has_replicas = replication.begin_round();
        self.poll_called();
        self.run_batch();
        if has_replicas {
            replication.end_round(!self.held.borrow().is_empty(), &self.shared.counters.net_out);
        }
        self.send_held();
        self.router.links.flush();
        self.see_to_holds();
        self.schedule_retries();
    }

    /// Those who wait for a transaction over several shards go on as soon as a hold has ended, at whichever worker.
    fn see_to_holds(&self) {
        let is_any_parked = !self.parked.borrow().is_empty();
        if self.inbox.has_parked.load(Ordering::Relaxed) != is_any_parked {
            self.inbox.has_parked.store(is_any_parked, Ordering::SeqCst);
        }
        let ended = self.shared.engine.keyspace.holds().ended();
        if self.holds_ended.replace(ended) != ended {
            let waiting = self.shared.inboxes.iter().filter(|inbox| inbox.has_parked.load(Ordering::SeqCst));
            waiting.for_each(|inbox| inbox.waker.wake());
            if is_any_parked {
                self.retry_parked();
            }
        }
    }

    #[inline]
    fn poll_wait(&self, cx: &mut Context<'_>) -> Poll<()> {
        let is_time = match &mut *self.retry.borrow_mut() {
            Retry::At(time) => time.as_mut().poll(cx).is_ready(),
            _ => false,
        };
        if is_time {
            self.retry_parked();
        }
        self.inbox.waker.poll(cx)
    }

    fn poll_called(self: &Rc<Self>) {
        let mut called = self.called.take();
        self.ready.take(&mut called);
        if !called.is_empty() {
            self.inbox.set_wants_cron(true);
            if self.may_have_misplaced() && !self.is_stopped.get() {
                self.lend_before_reading(&called);
            }
        }
        for &place in &called {
            let connection = self.places.borrow_mut().watch(place);
            if let Some(connection) = connection
                && connection.poll(self).is_ready()
            {
                self.part_with(connection);
            }
        }
        called.clear();
        *self.called.borrow_mut() = called;
    }

    /// A connection has ended, or is more than commands and replies from now on.
    fn part_with(self: &Rc<Self>, connection: Rc<Connection<E>>) {
        let (debugged, sync) = (connection.debugged.take(), connection.sync.take());
        if connection.phase() == Phase::Closing
            && connection.routing().is_some_and(|routed| routed.is_leaving.get())
        {
            self.linger(&connection);
        }
        if connection.is_closed() || debugged.is_none() && sync.is_none() {
            return self.forget(&connection);
        }
        if sync.is_some() && self.should_move_link(&connection) {
            *proto::lock(&connection.client.moving_sync) = sync;
            return self.give_away(connection, 0);
        }
        // Its first poll is yet to come, and looks at everything.
        connection.set_apart(Some(Waker::noop().clone()));
        let worker = self.clone();
        spawn_local(async move {
            let task = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
            connection.set_apart(Some(task));
            if let Some(request) = debugged {
                lua_debugger::serve(&worker, &connection, request).await;
                connection.set_apart(None);
                return connection.wake();
            }
            if let Some(request) = sync {
                crate::replica::primary::serve(&worker.shared, &connection, request).await;
            }
            worker.forget(&connection);
        });
    }

    fn retry_parked(&self) {
        *self.retry.borrow_mut() = Retry::Now;
        for connection in self.parked.take() {
            if connection.phase() == Phase::Parked {
                connection.unpark();
            }
        }
    }

    /// Says when those run again whose slots were held.
    fn schedule_retries(&self) {
        let mut retry = self.retry.borrow_mut();
        let is_waiting = matches!(*retry, Retry::Soon | Retry::At(_));
        if is_waiting || self.parked.borrow().is_empty() && matches!(*retry, Retry::None) {
            return;
        }
        *retry = match *retry {
            _ if self.parked.borrow().is_empty() => Retry::None,
            // At first the slot's holder only needs the processor; a paused slot takes longer than a batch.
            Retry::None => {
                self.inbox.waker.wake();
                Retry::Soon
            }
            _ if self.shared.pause.holds_writes(self.shared.env.now().mono) => {
                Retry::At(Box::pin(tokio::time::sleep(PAUSE_ROUND)))
            }
            _ => Retry::At(Box::pin(tokio::time::sleep(crate::shared::exclusive::POLL))),
        };
    }

    /// Opens what came by now: messages that were posted before a command was sent are opened before it runs. So a client
    /// that has a reply, whatever its worker, finds the others told of what that command did.
    fn process_inbox(self: &Rc<Self>) {
        let (mut pushes, mut set_aside) = (self.pushes.take(), self.set_aside.take());
        while !self.is_stopped.get()
            && let Some(entry) = set_aside.pop_front().or_else(|| self.inbox.take_entry())
        {
            let message = match entry {
                InboxEntry::Message(message) => message,
                InboxEntry::Barrier(token) => {
                    self.send_pushes(&mut pushes);
                    self.pass_barrier(&token);
                    continue;
                }
            };
            if !matches!(message, WorkerMessage::Cron) {
                self.inbox.set_wants_cron(true);
            }
            match message {
                WorkerMessage::Client(client, ClientMessage::Push(message)) => pushes.add(message, &[client]),
                WorkerMessage::Push(message, clients) => pushes.add(message, &clients),
                other => {
                    // Who has a reply finds the others told.
                    self.send_pushes(&mut pushes);
                    self.open(other);
                }
            }
            if pushes.is_full() {
                self.send_pushes(&mut pushes);
            }
        }
        self.send_pushes(&mut pushes);
        self.pushes.set(pushes);
    }

    /// Clients whose waits at other nodes are ending keep the token until they have ended.
    fn pass_barrier(&self, token: &tokio::sync::mpsc::Sender<()>) {
        self.inbox.set_wants_cron(true);
        for routed in self.connections.borrow().values().filter_map(|connection| connection.routing()) {
            if routed.unblocked.get().is_some() {
                routed.barriers.borrow_mut().push(token.clone());
            }
        }
    }

    fn open(self: &Rc<Self>, message: WorkerMessage<E::Socket>) {
        match message {
            WorkerMessage::Socket(socket, peer, own, door) => self.accept(socket, (peer, own), door),
            WorkerMessage::Moved(moved) => self.take_in(*moved),
            WorkerMessage::Client(client, note) => match self.connection(client) {
                Some(connection) => self.heed(&connection, note),
                None if self.shared_waits.borrow().contains_key(&client) => {
                    self.heed_shared_wait(client, note)
                }
                None => self.pass_on(client, note),
            },
            WorkerMessage::Push(..) => unreachable!("these are gathered"),
            WorkerMessage::LongCommand(done) => self.finish_long_command(*done),
            WorkerMessage::Value(arrived) => self.take_value(*arrived),
            WorkerMessage::ValuesUsed(client, trip) => self.end_trip(client, trip),
            WorkerMessage::FlashFull(bytes, answer) => _ = answer.send(self.evict_from_flash(bytes)),
            WorkerMessage::UsersChanged => self.recheck_waiting(),
            WorkerMessage::Garbage(garbage) => self.freeing.borrow_mut().take(garbage),
            WorkerMessage::Cron => {
                self.inbox.cron_begins();
                self.cron();
            }
            WorkerMessage::Released => {
                self.send_released();
                if self.router.awaits_release.take() {
                    self.retry_parked();
                }
            }
            WorkerMessage::Stop => self.is_stopped.set(true),
        }
    }

    /// Does what one is told of a client.
    fn heed(self: &Rc<Self>, connection: &Rc<Connection<E>>, note: ClientMessage) {
        match note {
            ClientMessage::Reply { bytes, written } => self.answer(connection, bytes, written),
            ClientMessage::Retry => self.run_again(connection),
            ClientMessage::Push(message) => self.push_to(connection, [&message].into_iter(), &mut Vec::new()),
            ClientMessage::Kill { is_soft } => {
                if is_soft && connection.client.waits_away.load(Ordering::Relaxed) {
                    // The connection would stay until it has the reply.
                    self.unblock_away(connection, false);
                }
                connection.close(is_soft);
            }
            ClientMessage::Unblock { is_error, count } => self.unblock(connection, is_error, count),
            ClientMessage::Demoted => self.end_demoted(connection),
            ClientMessage::LostPrimary => self.lose_primary(connection),
            ClientMessage::Farewell => self.refuse_the_rest(connection),
            ClientMessage::ChannelMoved(name) => self.end_subscription(connection, &name),
        }
    }

    /// The connection of a client that this worker serves.
    pub(crate) fn connection(&self, client: u64) -> Option<Rc<Connection<E>>> {
        self.connections.borrow().get(&client).cloned()
    }

    pub(crate) fn released(&self) -> Released {
        self.shared.released()
    }

    fn accept(self: &Rc<Self>, socket: E::Socket, (peer, own): (SocketAddr, SocketAddr), door: Door) {
        let Ok(mut stream) = self.shared.env.adopt(socket) else {
            self.shared.load[self.index].fetch_sub(1, Ordering::Relaxed);
            return;
        };
        if !self.shared.env.is_secure(&stream) || self.shared.settings().certificate_user.is_none() {
            return self.begin_session(stream, (peer, own), door);
        }
        // The certificate says who the client is, so the handshake comes first. It has a deadline.
        let worker = self.clone();
        spawn_local(async move {
            match worker.shared.env.is_peer_certified(&mut stream).await {
                Ok(_) => worker.begin_session(stream, (peer, own), door),
                Err(_) => _ = worker.shared.load[worker.index].fetch_sub(1, Ordering::Relaxed),
            }
        });
    }

    fn begin_session(self: &Rc<Self>, stream: E::Stream, (peer, own): (SocketAddr, SocketAddr), door: Door) {
        let client = self.shared.clients.add_at(door, self.index, peer, own, self.shared.env.now().wall.0);
        let mut session = Session::new(client.id);
        session.is_tls = self.shared.env.is_secure(&stream);
        if door.is_routed() {
            (session.face, session.has_router) = (Face::OneServer, true);
            session.is_readonly =
                door == Door::Plain && self.shared.config().get("replica-local-reads") == "yes";
        }
        if door == Door::Sentinel {
            session.use_own_commands();
        }
        self.shared.users.begin(&mut session);
        if let Some(certificate) = self.shared.env.peer_certificate(&stream) {
            crate::acl::certificate::log_in(&self.shared, &client, &mut session, certificate);
        }
        if door == Door::Sentinel && !session.is_authenticated() {
            crate::acl::change::admit_to_sentinel(&self.shared, &mut session);
        }
        session.user().into_iter().for_each(|user| client.set_user(user));
        let connection = self.attach(client, session, stream);
        if door == Door::Plain {
            let until = self.shared.state.former_primary_until.load(Ordering::Relaxed);
            connection.routed().has_lost_primary.set(self.shared.env.now().mono.0 < until);
        }
    }

    /// A client's connection is this worker's from now on.
    fn attach(
        self: &Rc<Self>,
        client: Arc<Client>,
        session: Session,
        stream: E::Stream,
    ) -> Rc<Connection<E>> {
        let make = |place| Rc::new(Connection::new(client, stream, session, place, self.ready.waker(place)));
        let connection = self.places.borrow_mut().add(make);
        self.connections.borrow_mut().insert(connection.id, connection.clone());
        connection.wake();
        connection
    }

    /// A connection is no longer this worker's.
    fn detach(&self, connection: &Connection<E>) {
        self.connections.borrow_mut().remove(&connection.id);
        self.places.borrow_mut().remove(connection.place);
        self.unsent.borrow_mut().clients.remove(&connection.id);
    }

    /// Cleans up after a connection.
    pub fn forget(&self, connection: &Rc<Connection<E>>) {
        connection.set_phase(Phase::Closed);
        self.leave(connection);
        self.end_route(connection);
        self.detach(connection);
        self.uncount(&connection.client);
    }

    /// Takes a connection out of all registers. One that says goodbye is in none when it is answered.
    fn leave(&self, connection: &Rc<Connection<E>>) {
        if connection.has_left.replace(true) {
            return;
        }
        if let Some(waiter) = connection.left_waiting.take() {
            self.end_wait(&waiter);
        }
        self.refuse_shared_waits_of(connection);
        engine::execute::transaction::discard(&mut connection.session.borrow_mut(), &self.shared.engine);
        self.shared
            .pubsub_at(connection.client.door)
            .unsubscribe_all(connection.id, &connection.subscriptions.borrow());
        connection.session.borrow_mut().leave_lock_queue();
        self.shared.tracking.end(connection.id);
        if connection.session.borrow().face == Face::Hop {
            self.shared.tracking.remove_link(connection.id);
        }
        self.drop_job(connection.id);
        self.postpone(connection, false);
        if connection.session.borrow().is_monitor {
            observe::monitor::end_monitoring(&self.shared, connection.id);
        }
        crate::replica::forget_client(&self.shared, connection.id);
        self.shared.clients.remove(connection.id);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.get()
    }

    /// The counters of this worker.
    #[inline]
    pub fn stats(&self) -> &Stats {
        &self.stats
    }
}
