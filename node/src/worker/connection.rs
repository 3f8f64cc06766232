//! One client connection: it reads and parses; the worker executes for it; it writes what the worker left.
//!
//! It is polled by its worker whenever it was woken. It hands complete commands to the worker's batch and keeps only what
//! belongs to no complete command, so that an idle connection holds no buffer. Who becomes a replica's link, or whose script
//! is debugged, gets a task of its own.
//!
//! Invariant: replies leave in the order of their commands; a held reply holds all that follow it.

use super::staging::AFTER_BATCH;
use super::{LastSeen, Worker};
use crate::client::message::Message;
use crate::client::pubsub::Subscriptions;
use crate::client::registry::{Client, Door, UNCLAIMED_INPUT_BYTES};
use crate::env::Env;
use crate::memory::uploads::{ARGUMENT_BYTES, Upload};
use crate::peer::compression::Decompressor;
use crate::route::answer::Routed;
use crate::shared::held_replies::Released;
use arrayvec::ArrayVec;
use engine::Session;
use engine::execute::session::Face;
use engine::keys::waiters::Waiter;
use proto::SharedBytes;
use proto::limits;
use proto::resp::{Limits, Partial, Piece, Reply};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::io::IoSlice;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

/// Bytes read at one wake: what a connection may do per pass, so that one pipelining client cannot starve the rest.
pub const READ_BYTES: usize = 16 * 1024;
/// The same while an argument of some KiB is on its way. Such commands cost little for their bytes, and the replies to many of them
/// leave with one system call.
const WIDE_READ_BYTES: usize = 128 * 1024;
/// The same for a connection of which a long command is on its way, or that waits for a reply: nothing is executed for it, only copied.
const OWN_READ_BYTES: usize = 256 * 1024;
/// Bytes that wait behind a command which waits, in parts of so many: each is parsed again after every command in it that waits.
const ASIDE_BYTES: usize = 16 * 1024;
/// Of one command that fills many of them, so many bytes are joined at once.
const JOINED_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of one reply written at a time: less than a hundred microseconds of the kernel's work. Measured: with a quarter of it a reply of
/// 100 MB costs a third more.
const WRITE_BYTES: usize = 512 * 1024;
/// Pieces of output that one system call takes at most. A choice: its cost is then small beside that of the pieces.
const PIECES_MAX: usize = 64;
/// A command of which more than this has arrived is read into the connection's own buffer.
const OWN_BUFFER_BYTES: usize = UNCLAIMED_INPUT_BYTES;
/// Bytes of replies at which a connection's part of a batch ends: `client-output-buffer-limit` is looked at between batches, so this is by
/// how much a pipeline may exceed it. Choice: twice the default soft limit of subscribers in redis.conf.
pub const TURN_REPLY_BYTES: usize = 16 * 1024 * 1024;
/// Its name in release 0.1.0.
pub const OUTPUT_PAUSE_BYTES: usize = TURN_REPLY_BYTES;

/// What a connection is doing.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Phase {
    /// Takes commands.
    #[default]
    Ready,
    /// Its commands stand in the worker's batch.
    InBatch,
    /// Runs its command again when a lock is free, or a pause has ended.
    Parked,
    /// Waits for keys until its waiter's time is up.
    Blocked,
    /// Another thread works on its reply.
    Waiting,
    /// Ends after what it has to say is sent.
    Closing,
    Closed,
}

/// A piece of output.
struct Output {
    bytes: Bytes,
    sent: usize,
    /// May leave when the feed is released up to here, in this term; 0: at once.
    until: u64,
    term: u64,
}

impl Output {
    fn rest(&self) -> &[u8] {
        &self.bytes.as_slice()[self.sent..]
    }
    /// It may never leave.
    fn is_void(&self, released: Released) -> bool {
        self.until > 0 && self.sent == 0 && self.term != released.term
    }
    fn waits(&self, released: Released) -> bool {
        self.until > released.end || matches!(self.bytes, Bytes::Awaited(_))
    }
}

enum Bytes {
    Owned(Vec<u8>),
    Shared(Message),
    /// A value, or what it was.
    Value(SharedBytes),
    /// The answer with this number comes from another node.
    Awaited(u64),
}

impl Bytes {
    fn as_slice(&self) -> &[u8] {
        match self {
            Bytes::Owned(b) => b,
            Bytes::Shared(b) => b,
            Bytes::Value(b) => b,
            Bytes::Awaited(_) => &[],
        }
    }
}

/// See the module's head.
pub struct Connection<E: Env> {
    pub id: u64,
    pub client: Arc<Client>,
    pub stream: RefCell<E::Stream>,
    /// REGION COMPRESS was sent: all input since then goes through it.
    pub(crate) decompressor: OnceCell<Box<RefCell<Decompressor>>>,
    pub session: RefCell<Session>,
    pub subscriptions: RefCell<Subscriptions>,
    /// For a client that sees one server.
    pub routed: Option<Box<Routed<E>>>,
    /// The same of a connection from another region, after REGION HOME ROUTE.
    pub(crate) routed_as_home: OnceCell<Box<Routed<E>>>,
    /// Its last command, which is for another region. The next ones may be added.
    pub(crate) errand: Cell<Option<Box<engine::regions::Errand>>>,
    /// Where its worker finds it.
    pub place: u32,
    pub last_seen: LastSeen,
    phase: Cell<Phase>,
    /// What it waits for, while it is blocked.
    waiter: RefCell<Option<Arc<Waiter>>>,
    /// Input that belongs to no complete command, or to commands that were put off.
    pub input: RefCell<Vec<u8>>,
    /// What came behind it while the client waited for a reply, in parts. There is none unless `has_deferred` is set.
    aside: RefCell<VecDeque<Vec<u8>>>,
    aside_bytes: Cell<usize>,
    /// The memory of the long request that is on its way.
    pub(super) upload: RefCell<Option<Box<Upload>>>,
    /// It reads nothing behind a command that waits, since memory is short.
    is_read_deferred: Cell<bool>,
    /// How far `input` was parsed.
    pub partial: RefCell<Option<Box<Partial>>>,
    /// `input` holds complete commands.
    pub has_deferred: Cell<bool>,
    /// Its traffic, and when that was first seen. For `timeout`, and for a router whose hold is overdue.
    pub(super) traffic_look: Cell<(u64, proto::Mono)>,
    /// It waits for the socket, although commands of its stand in the batch.
    is_listening: Cell<bool>,
    output: RefCell<VecDeque<Output>>,
    output_bytes: Cell<usize>,
    /// How far `output` was last seen to be released.
    released: Cell<Released>,
    /// Entries of `output` that wait for the end of the batch.
    after_batch: Cell<usize>,
    /// What of it others may send as well.
    shared_bytes: Cell<usize>,
    /// The last flush ended before the output did, although the socket takes more.
    is_cut: Cell<bool>,
    /// Since when the output is above the soft limit, in ms of the monotonic clock; 0: it is not.
    soft_since_ms: Cell<u64>,
    /// It waits for a pause to end, and is counted as blocked.
    pub is_postponed: Cell<bool>,
    /// As well as `is_postponed`: values were read for it that are not in memory, and it is not counted.
    pub has_values: Cell<bool>,
    /// What it waits for runs on the side thread.
    pub is_long_command: Cell<bool>,
    /// Pushed messages that wait for the reply of a long command, or of a blocking one that has been served. They count as output.
    held_pushes: RefCell<Option<Vec<Message>>>,
    /// Its command has ended a subscription, which was in RESP3 if true.
    pub(super) ended_subscription: Cell<Option<bool>>,
    /// It is parked, and the queue for locks will wake it.
    sleeps: Cell<bool>,
    /// The socket gave an error instead of its end.
    has_failed: Cell<bool>,
    /// Makes its worker poll it.
    waker: Waker,
    /// The task that has taken it over.
    apart: RefCell<Option<Waker>>,
    /// PSYNC or SYNC was sent: the connection becomes a replica's link.
    pub sync: RefCell<Option<crate::replica::state::SyncRequest>>,
    /// When it began its last wait with a timeout.
    pub(super) blocked_at: Cell<proto::Mono>,
    /// Its session could move to another worker when it asked for the stream.
    pub(crate) is_movable_link: Cell<bool>,
    /// SCRIPT DEBUG was sent: the next EVAL is debugged.
    pub debug_mode: Cell<Option<super::lua_debugger::Mode>>,
    /// It came: the connection is the session's.
    pub debugged: RefCell<Option<Box<super::lua_debugger::Request>>>,
    /// What the client waited for when its connection began to end.
    pub left_waiting: RefCell<Option<Arc<Waiter>>>,
    /// It is not counted any more: it is in no register.
    pub has_left: Cell<bool>,
    /// When a blocked client's time is up.
    pub deadline: RefCell<Option<Pin<Box<tokio::time::Sleep>>>>,
}

impl<E: Env> Connection<E> {
    /// `waker`: makes its worker poll it.
    pub fn new(
        client: Arc<Client>,
        stream: E::Stream,
        session: Session,
        place: u32,
        waker: Waker,
    ) -> Connection<E> {
        let routed = client.door.is_routed().then(Box::default);
        Connection {
            id: client.id,
            client,
            stream: RefCell::new(stream),
            decompressor: OnceCell::new(),
            routed_as_home: OnceCell::new(),
            errand: Cell::new(None),
            session: RefCell::new(session),
            subscriptions: RefCell::default(),
            routed,
            place,
            last_seen: LastSeen::default(),
            phase: Cell::default(),
            waiter: RefCell::default(),
            input: RefCell::default(),
            aside: RefCell::default(),
            aside_bytes: Cell::new(0),
            upload: RefCell::default(),
            is_read_deferred: Cell::new(false),
            partial: RefCell::default(),
            has_deferred: Cell::new(false),
            traffic_look: Cell::default(),
            is_listening: Cell::new(false),
            output: RefCell::default(),
            output_bytes: Cell::new(0),
            released: Cell::new(Released { end: 0, term: 0 }),
            after_batch: Cell::new(0),
            shared_bytes: Cell::new(0),
            is_cut: Cell::new(false),
            soft_since_ms: Cell::new(0),
            is_postponed: Cell::new(false),
            has_values: Cell::new(false),
            is_long_command: Cell::new(false),
            held_pushes: RefCell::new(None),
            ended_subscription: Cell::new(None),
            sleeps: Cell::new(false),
            has_failed: Cell::new(false),
            waker,
            apart: RefCell::new(None),
            sync: RefCell::new(None),
            blocked_at: Cell::default(),
            is_movable_link: Cell::new(false),
            debug_mode: Cell::new(None),
            debugged: RefCell::new(None),
            left_waiting: RefCell::new(None),
            has_left: Cell::new(false),
            deadline: RefCell::new(None),
        }
    }

    #[inline]
    pub fn phase(&self) -> Phase {
        self.phase.get()
    }
    /// Not for [`Phase::Blocked`]: see [`Connection::block`].
    #[inline]
    pub fn set_phase(&self, phase: Phase) {
        debug_assert!(phase != Phase::Blocked);
        if self.phase.replace(phase) == Phase::Blocked {
            self.stop_waiting(phase);
        }
    }
    /// Its command is to run again. False: the worker has to say when.
    pub(super) fn park(&self, session: &Session) -> bool {
        self.set_phase(Phase::Parked);
        self.sleeps.set(session.ticket.sleeps_with(&self.waker));
        self.sleeps.get()
    }
    /// Lets it try its command again.
    pub(super) fn unpark(&self) {
        self.set_phase(Phase::Ready);
        self.sleeps.set(false);
        self.has_deferred.set(true);
        self.wake();
    }
    /// Its command runs on another thread. Pushed messages follow the reply, since they may outdate it.
    pub(super) fn begin_long_command(&self) {
        self.is_long_command.set(true);
        self.held_pushes.replace(Some(Vec::new()));
    }
    /// The reply has come, for which these messages have waited.
    pub(super) fn take_held_pushes(&self) -> Vec<Message> {
        let pushes = self.held_pushes.take().unwrap_or_default();
        self.output_bytes.update(|bytes| bytes - pushes.iter().map(|push| push.len()).sum::<usize>());
        pushes
    }
    /// False: it need not wait for a reply.
    pub(super) fn hold_push(&self, push: &Message) -> bool {
        if self.phase() == Phase::Blocked && self.waiter().is_some_and(|waiter| waiter.has_ended()) {
            self.held_pushes.borrow_mut().get_or_insert_default();
        }
        let Some(held) = &mut *self.held_pushes.borrow_mut() else { return false };
        self.output_bytes.update(|bytes| bytes + push.len());
        held.push(push.clone());
        true
    }
    /// The last messages of the subscription go before the reply.
    pub(crate) fn note_ended_subscription(&self, is_resp3: bool) {
        self.ended_subscription.update(|first| first.or(Some(is_resp3)));
    }
    /// Puts commands before the rest of its input.
    pub(crate) fn put_back(&self, mut commands: Vec<u8>) {
        commands.extend_from_slice(&self.input.borrow());
        *self.input.borrow_mut() = commands;
        *self.partial.borrow_mut() = None;
        self.has_deferred.set(true);
    }
    /// It waits for keys.
    pub fn block(&self, waiter: Arc<Waiter>) {
        self.client.set_waiter(Some(waiter.clone()));
        *self.waiter.borrow_mut() = Some(waiter);
        self.phase.set(Phase::Blocked);
    }
    fn stop_waiting(&self, phase: Phase) {
        self.client.set_waiter(None);
        let waiter = self.waiter.take();
        if matches!(phase, Phase::Closing | Phase::Closed) {
            *self.left_waiting.borrow_mut() = waiter;
        }
    }
    /// What it waits for, if it is blocked.
    pub fn waiter(&self) -> Option<Arc<Waiter>> {
        self.waiter.borrow().clone()
    }
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.phase.get() == Phase::Closed
    }
    #[inline]
    pub fn is_ready(&self) -> bool {
        matches!(self.phase.get(), Phase::Ready | Phase::InBatch)
    }
    /// Lets its worker look at it again.
    pub fn wake(&self) {
        self.waker.wake_by_ref();
    }
    /// A task has taken it over: who wakes the connection wakes that. `None`: it is the worker's again.
    pub fn set_apart(&self, task: Option<Waker>) {
        *self.apart.borrow_mut() = task;
    }
    /// Ends the connection after its replies, or at once.
    pub fn close(&self, is_soft: bool) {
        let phase = if is_soft { Phase::Closing } else { Phase::Closed };
        if !self.is_closed() {
            self.set_phase(phase);
        }
        self.wake();
    }

    /// Nothing of it is in progress, and it gets no messages that it did not ask for: another worker may serve it from now on.
    /// One under TLS stays where it is.
    pub fn is_at_rest(&self) -> bool {
        self.is_between_commands() && self.session.borrow().may_move()
    }
    /// The same for a subscriber, which can move while no message is on its way.
    pub(super) fn is_subscriber_at_rest(&self) -> bool {
        self.is_between_commands()
            && self.client.door == Door::Node
            && self.session.borrow().may_move_with_subscriptions()
    }
    /// The same for a replica whose request for the stream was taken from [`Connection::sync`].
    pub(super) fn is_link_at_rest(&self) -> bool {
        self.is_movable_link.get() && self.has_nothing_in_progress()
    }
    fn is_between_commands(&self) -> bool {
        self.phase.get() == Phase::Ready && self.has_nothing_in_progress()
    }
    fn has_nothing_in_progress(&self) -> bool {
        let is_silent = self.input.borrow().is_empty()
            && self.partial.borrow().is_none()
            && !self.has_deferred.get()
            && !self.has_output();
        let is_special = self.apart.borrow().is_some()
            || self.sync.borrow().is_some()
            || self.debugged.borrow().is_some()
            || self.debug_mode.get().is_some()
            || self.is_postponed.get()
            || self.has_left.get()
            || self.decompressor.get().is_some()
            || self.routing().is_some_and(|routed| !routed.is_idle());
        is_silent && !is_special && !self.client.is_killed()
    }
    /// What another worker needs to serve it, if it is at rest.
    pub fn into_parts(self) -> (Arc<Client>, Session, E::Stream) {
        (self.client, self.session.into_inner(), self.stream.into_inner())
    }

    pub fn limits(&self, bulk_bytes_max: usize) -> Limits {
        self.session.borrow().limits(bulk_bytes_max)
    }

    /// Does what there is to do; the worker's to call when the connection was woken. `Ready`: it ends, or a task of its own
    /// takes it over.
    pub fn poll(self: &Rc<Self>, worker: &Rc<Worker<E>>) -> Poll<()> {
        if let Some(task) = &*self.apart.borrow() {
            task.wake_by_ref();
            return Poll::Pending;
        }
        let cx = &mut Context::from_waker(&self.waker);
        let (mut taken, mut copied) = (0, 0);
        loop {
            if self.has_output() {
                self.flush_some(worker);
            }
            match self.phase.get() {
                Phase::Closed => return Poll::Ready(()),
                Phase::Closing if !self.has_output() => return Poll::Ready(()),
                Phase::Parked if self.sleeps.get() && !self.park(&self.session.borrow()) => {
                    self.set_phase(Phase::Ready)
                }
                Phase::Closing if self.session.borrow().ticket.is_used() => {
                    self.session.borrow_mut().leave_lock_queue()
                }
                // As in Redis, a client that leaves during CLIENT PAUSE takes its commands along. A pop would lose its element.
                Phase::Parked if copied < OWN_READ_BYTES && self.is_paused(worker) => {
                    self.is_listening.set(false);
                    if !std::task::ready!(self.read_aside(cx, worker, &mut copied)) {
                        self.set_phase(Phase::Closed);
                    }
                }
                // Its turn comes when the batch was run, or the slot is free.
                Phase::Closing | Phase::InBatch | Phase::Parked => {
                    self.is_listening.set(false);
                    return Poll::Pending;
                }
                _ if copied >= OWN_READ_BYTES => {
                    // A client may send hundreds of megabytes behind a command that waits: others have their turn between the parts.
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                Phase::Ready if self.has_deferred.get() => {
                    // The socket may have woken it for this look, which does not read: it will not do so again.
                    self.is_listening.set(false);
                    self.has_deferred.set(self.aside_bytes.get() > 0);
                    if worker.resume(self) {
                        return Poll::Pending;
                    }
                    copied += self.take_aside();
                }
                Phase::Ready if taken >= self.turn_bytes() => {
                    // A part of a long command: others have their turn before the next part.
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                Phase::Ready => match self.read(cx, worker, &mut taken) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(true) => {
                        if self.listens_on(cx, worker, &mut taken) {
                            return Poll::Pending;
                        }
                    }
                    Poll::Ready(false) if self.phase.get() == Phase::Closing => {}
                    // Who will send no more still gets what other nodes answer.
                    Poll::Ready(false) if self.has_output() && self.routing().is_some() => {
                        self.set_phase(Phase::Closing);
                    }
                    Poll::Ready(false) => self.set_phase(Phase::Closed),
                },
                Phase::Waiting if self.sync.borrow().is_some() || self.debugged.borrow().is_some() => {
                    return if self.has_output() { Poll::Pending } else { Poll::Ready(()) };
                }
                Phase::Blocked | Phase::Waiting => {
                    if self.is_time_up(cx) {
                        worker.time_up(self);
                        continue;
                    }
                    if self.is_called_off() {
                        if self.client.claim_wait() {
                            worker.unblock(self, false, None);
                            continue;
                        }
                        if self.is_postponed.get()
                            && let Some(count) = crate::replica::end_wait(&worker.shared, self.id)
                        {
                            worker.unblock(self, false, Some(count));
                            continue;
                        }
                    }
                    // Read on, to see the client leave; what it sends waits.
                    match self.read_aside(cx, worker, &mut copied) {
                        Poll::Pending => return Poll::Pending,
                        Poll::Ready(true) => {}
                        // Who will send no more still gets its reply, and those of the commands that wait.
                        Poll::Ready(false)
                            if self.awaits_reply()
                                && (!self.has_failed.get()
                                    || self.is_client_of_router() && self.input_bytes() > 0) =>
                        {
                            self.client.has_hung_up.store(true, Ordering::Relaxed);
                            return Poll::Pending;
                        }
                        Poll::Ready(false) => self.set_phase(Phase::Closed),
                    }
                }
            }
        }
    }

    fn is_paused(&self, worker: &Worker<E>) -> bool {
        self.is_postponed.get()
            && !self.has_values.get()
            && worker.shared.pause.holds_writes(worker.shared.env.now().mono)
    }

    /// Its command runs elsewhere, and will be answered soon.
    fn awaits_reply(&self) -> bool {
        let is_blocked = self.phase.get() == Phase::Blocked || self.is_postponed.get();
        self.is_long_command.get() || self.routing().is_some() && !is_blocked
    }

    /// Sends what may leave.
    #[cold]
    fn flush_some(&self, worker: &Worker<E>) {
        if self.flush(worker.shared.released()).is_err() {
            self.set_phase(Phase::Closed);
        }
        if self.is_cut.take() {
            // The rest is written when the others have had their turn, and the sockets were looked at.
            self.wake();
        }
    }

    /// Reads on until the socket has no more, so that it wakes this connection by itself when it has: the batch then need
    /// not do so. The end of the input is left for later: what was read before it runs first.
    fn listens_on(self: &Rc<Self>, cx: &mut Context<'_>, worker: &Rc<Worker<E>>, taken: &mut usize) -> bool {
        while self.phase.get() == Phase::InBatch && !self.has_deferred.get() {
            if self.is_drained(cx) {
                self.is_listening.set(true);
                return true;
            }
            if *taken >= self.turn_bytes() {
                break;
            }
            match self.read(cx, worker, taken) {
                Poll::Pending => {
                    self.is_listening.set(true);
                    return true;
                }
                Poll::Ready(true) => {}
                Poll::Ready(false) => break,
            }
        }
        false
    }

    /// There is nothing to do for it before the socket wakes it. Asked once after each batch.
    pub fn is_at_ease(&self) -> bool {
        self.is_listening.replace(false)
            && self.phase.get() == Phase::Ready
            && !self.has_deferred.get()
            && self.output_bytes.get() == 0
    }

    /// It has just begun to wait for keys, and there is nothing to do for it before its socket or its deadline wakes it.
    pub(super) fn is_blocked_at_ease(&self) -> bool {
        let cx = &mut Context::from_waker(&self.waker);
        self.phase.get() == Phase::Blocked
            && self.input_bytes() == 0
            && !self.has_output()
            && !self.is_time_up(cx)
            && self.is_drained(cx)
    }

    /// A router sends nothing behind a command that waits for keys or for replicas, unless it wants the wait to end.
    fn is_called_off(&self) -> bool {
        let is_of_router = |session: &Session| session.marks_refusals && !session.is_from_region;
        self.input_bytes() > 0 && is_of_router(&self.session.borrow())
    }

    fn is_time_up(&self, cx: &mut Context<'_>) -> bool {
        match &mut *self.deadline.borrow_mut() {
            Some(deadline) => deadline.as_mut().poll(cx).is_ready(),
            None => false,
        }
    }

    /// Bytes that it reads in one pass.
    fn turn_bytes(&self) -> usize {
        self.partial
            .borrow()
            .as_ref()
            .map_or(READ_BYTES, |partial| turn_bytes(partial.end() - partial.begun()))
    }

    /// Reads once, adds the bytes to `taken`, and hands complete commands to the batch. `Ready(false)`: the client is gone or speaks
    /// nonsense.
    fn read(self: &Rc<Self>, cx: &mut Context<'_>, worker: &Rc<Worker<E>>, taken: &mut usize) -> Poll<bool> {
        let is_own = self.input.borrow().len() >= OWN_BUFFER_BYTES;
        let read = if is_own {
            if !std::task::ready!(worker.claim_input(self, self.bytes_to_claim(), &self.waker)) {
                return Poll::Ready(false);
            }
            let room = self.make_room();
            let read = self.read_into(cx, &mut self.input.borrow_mut(), room);
            if let (Poll::Ready(Ok(bytes)), Some(upload)) = (&read, &mut *self.upload.borrow_mut()) {
                upload.note_read(*bytes as u64);
            }
            read
        } else {
            worker.with_input(|buf| {
                let start = buf.len();
                let rest = self.input.borrow();
                if !rest.is_empty() {
                    buf.extend_from_slice(&rest);
                }
                let read = self.read_into(cx, buf, self.turn_bytes());
                if !matches!(read, Poll::Ready(Ok(n)) if n > 0) {
                    buf.truncate(start);
                }
                read
            })
        };
        let n = match read {
            Poll::Pending => return Poll::Pending,
            Poll::Ready(Ok(n)) if n > 0 => n,
            Poll::Ready(_) => return Poll::Ready(false),
        };
        self.client.count_input(worker.stats(), n);
        worker.stats().reads.add(1);
        *taken += n;
        let alive = match is_own {
            true => worker.parse_own(self, usize::MAX),
            false => worker.parse_shared(self, n),
        };
        Poll::Ready(alive)
    }

    /// The rest of a long argument, or one read. A buffer that grows is copied, so its bytes count too.
    fn bytes_to_claim(&self) -> usize {
        const FEW_ARGUMENTS: usize = 4096;
        let (len, capacity) = (self.input.borrow().len(), self.input.borrow().capacity());
        let bytes = self.long_argument_end().filter(|end| *end > len).map_or(OWN_READ_BYTES, |end| end - len);
        let copied = if len + bytes > capacity && len > OWN_READ_BYTES { len } else { 0 };
        let arguments = announced_arguments(&self.input.borrow());
        bytes + copied + if arguments > FEW_ARGUMENTS { arguments * ARGUMENT_BYTES } else { 0 }
    }
    /// It does not read, since memory is short. Background work wakes it.
    pub(super) fn waits_for_memory(&self) -> bool {
        self.is_read_deferred.get() || self.upload.borrow().as_ref().is_some_and(|upload| upload.is_waiting())
    }
    /// Its request is complete.
    pub(super) fn end_upload(&self) {
        self.upload.take();
    }
    /// Background work has woken it.
    pub(super) fn retry_reading(&self) {
        self.is_read_deferred.set(false);
        self.wake();
    }

    /// Makes room for what is read next. For a long argument, whose length is known, it is made once and for little more, so that its
    /// buffer is not copied while it grows, and may become the value ([`SharedBytes::part`]). The memory is taken when bytes arrive.
    /// Returns how many to read.
    fn make_room(&self) -> usize {
        /// For what stands behind the argument.
        const REST_BYTES: usize = 8 * 1024;
        let mut input = self.input.borrow_mut();
        match self.long_argument_end() {
            Some(end) if end > input.len() => reserve_until(&mut input, end, REST_BYTES),
            _ => input.reserve(OWN_READ_BYTES),
        }
        (input.capacity() - input.len()).min(OWN_READ_BYTES)
    }
    /// Where in `input` the long argument ends that is on its way, if the client may be believed.
    fn long_argument_end(&self) -> Option<usize> {
        let partial = self.partial.borrow();
        let long = partial.as_ref().filter(|partial| partial.end() - partial.begun() >= OWN_READ_BYTES)?;
        self.session.borrow().is_authenticated().then(|| long.end())
    }

    /// Reads into the connection's own buffer without looking at it, and adds the bytes to `copied`.
    fn read_aside(&self, cx: &mut Context<'_>, worker: &Rc<Worker<E>>, copied: &mut usize) -> Poll<bool> {
        let max = self.session.borrow().query_bytes_max(worker.shared.settings().query_bytes_max);
        // Clients write on while they wait, and some read nothing before they have written all.
        // A long command ends without them, and what follows it is copied less often if it is read afterwards.
        if self.input_bytes() > max || self.is_long_command.get() && self.input_bytes() >= OWN_READ_BYTES {
            return Poll::Pending;
        }
        if self.input_bytes() >= OWN_BUFFER_BYTES && worker.defers_reading(self) {
            self.is_read_deferred.set(true);
            return Poll::Pending;
        }
        let is_first = self.aside_bytes.get() == 0 && self.input.borrow().len() < ASIDE_BYTES;
        let read = match is_first {
            // By way of the worker's buffer, so that a client that waits holds no more memory than it has sent.
            true => worker.with_input(|buf| {
                let start = buf.len();
                let read = self.read_into(cx, buf, READ_BYTES);
                self.input.borrow_mut().extend_from_slice(&buf[start..]);
                buf.truncate(start);
                read
            }),
            false => {
                let mut aside = self.aside.borrow_mut();
                if aside.back().is_none_or(|part| part.len() >= ASIDE_BYTES) {
                    aside.push_back(Vec::new());
                }
                self.read_into(cx, aside.back_mut().expect("just seen"), READ_BYTES)
            }
        };
        match read {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok(n)) if n > 0 => {
                self.client.count_input(worker.stats(), n);
                worker.stats().reads.add(1);
                *copied += n;
                self.has_deferred.set(true);
                if !is_first {
                    self.aside_bytes.set(self.aside_bytes.get() + n);
                    worker.count_buffers(self);
                }
                Poll::Ready(true)
            }
            Poll::Ready(read) => {
                self.has_failed.set(read.is_err());
                Poll::Ready(false)
            }
        }
    }

    /// Reads what the socket has, to be run behind the commands that were read before.
    pub(crate) fn read_arrived(&self, worker: &Rc<Worker<E>>) {
        let (cx, mut copied) = (&mut Context::from_waker(&self.waker), 0);
        let may_read = !matches!(self.phase.get(), Phase::Closing | Phase::Closed);
        while may_read
            && copied < OWN_READ_BYTES
            && self.read_aside(cx, worker, &mut copied) == Poll::Ready(true)
        {}
        self.wake();
    }

    /// The next part of what came while it waited, where what came before holds no complete command. Returns its bytes.
    fn take_aside(&self) -> usize {
        let (mut input, mut aside) = (self.input.borrow_mut(), self.aside.borrow_mut());
        let joined = join(&mut input, &mut aside, self.long_argument_end());
        if joined > 0 {
            self.aside_bytes.set(self.aside_bytes.get() - joined);
            self.has_deferred.set(true);
        }
        joined
    }
    /// Bytes that were read and belong to no command that runs.
    pub fn input_bytes(&self) -> usize {
        self.input.borrow().len() + self.aside_bytes.get()
    }

    /// Reads once into the connection's own buffer, for the task that took the connection over. 0: the peer is gone.
    pub fn poll_input(&self, cx: &mut Context<'_>) -> Poll<std::io::Result<usize>> {
        self.read_into(cx, &mut self.input.borrow_mut(), READ_BYTES)
    }
    /// Writes once, for the task that took the connection over.
    pub fn poll_output(&self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        let written = E::poll_write(&mut self.stream.borrow_mut(), cx, bytes);
        if let Poll::Ready(Ok(bytes)) = written {
            self.client.count_output(bytes);
        }
        written
    }

    fn read_into(&self, cx: &mut Context<'_>, buf: &mut Vec<u8>, max: usize) -> Poll<std::io::Result<usize>> {
        match self.decompressor.get() {
            None => E::poll_read(&mut self.stream.borrow_mut(), cx, buf, max),
            Some(decompressor) => self.read_compressed(decompressor, cx, buf, max),
        }
    }
    #[cold]
    #[inline(never)]
    fn read_compressed(
        &self,
        decompressor: &RefCell<Decompressor>,
        cx: &mut Context<'_>,
        buf: &mut Vec<u8>,
        max: usize,
    ) -> Poll<std::io::Result<usize>> {
        let read = decompressor.borrow_mut().poll_read(cx, buf, max, |cx, buf, max| {
            E::poll_read(&mut self.stream.borrow_mut(), cx, buf, max)
        });
        if let Poll::Ready(Err(error)) = &read
            && error.kind() == std::io::ErrorKind::InvalidData
        {
            tracing::warn!(
                "Closing the connection from {}, whose compressed input is damaged: {error}",
                self.client.peer
            );
        }
        read
    }
    /// See [`Env::is_drained`].
    #[inline(always)]
    fn is_drained(&self, cx: &mut Context<'_>) -> bool {
        self.decompressor.get().is_none() && E::is_drained(&self.stream.borrow(), cx)
    }

    /// As [`Connection::send`] for a long reply, which is neither copied nor written in one go.
    pub fn send_owned(&self, bytes: Vec<u8>, until: u64, released: Released) {
        if bytes.len() <= WRITE_BYTES {
            return self.send(&bytes, until, released);
        }
        self.queue(Bytes::Owned(bytes), until, released);
    }

    /// As [`Connection::send_owned`] for a reply that may refer to values: then nothing leaves before [`Connection::flush`]. They
    /// count as the client's memory: it may be the last that has them.
    pub fn send_reply(&self, reply: &mut Reply, until: u64, released: Released) {
        if !reply.has_references() {
            return self.send_owned(reply.take(), until, released);
        }
        for piece in reply.take_pieces() {
            match piece {
                Piece::Own(bytes) => self.queue(Bytes::Owned(bytes), until, released),
                Piece::Shared(value) => self.queue(Bytes::Value(value), until, released),
            }
        }
    }

    /// Sends `bytes` after what waits already. `until`: see [`Output`].
    pub fn send(&self, bytes: &[u8], until: u64, released: Released) {
        if bytes.is_empty() {
            return;
        }
        let mut sent = 0;
        if !self.has_output() && until <= released.end {
            match self.write(bytes) {
                Ok(n) => sent = n,
                Err(_) => return self.close(false),
            }
        }
        if sent < bytes.len() {
            self.queue(Bytes::Owned(bytes[sent..].to_vec()), until, released);
        }
    }

    /// As [`Connection::send`], but nothing leaves before [`Connection::flush`].
    pub fn send_later(&self, bytes: &[u8], until: u64, released: Released) {
        if !bytes.is_empty() {
            self.queue(Bytes::Owned(bytes.to_vec()), until, released);
        }
    }

    /// As [`Connection::send`] for bytes that many connections get.
    pub fn send_shared(&self, message: Message, released: Released) {
        if !self.has_output() {
            return self.send(&message, 0, released);
        }
        self.queue_shared(message, released);
    }
    pub(super) fn queue_shared(&self, message: Message, released: Released) {
        message.count();
        self.shared_bytes.set(self.shared_bytes.get() + message.len());
        self.queue(Bytes::Shared(message), 0, released);
    }

    /// Its commands may belong to other nodes. Those of other nodes, which come to the same port, do not.
    #[inline]
    pub fn is_routed(&self) -> bool {
        self.routing().is_some() && self.session.borrow().face == Face::OneServer
    }
    #[inline]
    pub(crate) fn routing(&self) -> Option<&Routed<E>> {
        self.routed.as_ref().or(self.routed_as_home.get()).map(|routed| &**routed)
    }
    /// What a client of the router has under way.
    pub fn routed(&self) -> &Routed<E> {
        self.routing().expect("only clients of the router have commands at other nodes")
    }
    /// Keeps the place of an answer that another node gives. What is sent after it waits.
    pub fn await_answer(&self, number: u64, released: Released) {
        self.queue(Bytes::Awaited(number), 0, released);
    }
    /// Gives up the place that was kept last. False: there is none for this answer.
    pub(crate) fn give_up_place(&self, number: u64) -> bool {
        let is_it = |last: &mut Output| matches!(last.bytes, Bytes::Awaited(awaited) if awaited == number);
        self.output.borrow_mut().pop_back_if(is_it).is_some()
    }
    /// Nothing can be sent before another node has answered.
    pub fn awaits_first_answer(&self) -> bool {
        self.output.borrow().front().is_some_and(|first| matches!(first.bytes, Bytes::Awaited(_)))
    }
    /// The answer has come. One that no place is kept for goes nowhere: the client wants none.
    pub fn fill(&self, number: u64, answer: &[u8]) {
        self.fill_with(number, answer.to_vec());
    }
    pub(crate) fn fill_with(&self, number: u64, answer: Vec<u8>) {
        let mut output = self.output.borrow_mut();
        let is_it = |o: &&mut Output| matches!(o.bytes, Bytes::Awaited(awaited) if awaited == number);
        if let Some(place) = output.iter_mut().find(is_it) {
            self.output_bytes.set(self.output_bytes.get() + answer.len());
            place.bytes = Bytes::Owned(answer);
        }
    }
    /// Joins small replies that may leave now, so that one system call sends them.
    pub fn join_ready(&self) {
        let mut output = self.output.borrow_mut();
        let is_ready = |o: &Output| o.until == 0 && matches!(o.bytes, Bytes::Owned(_));
        let mut joined = match output.front_mut() {
            Some(Output { bytes: Bytes::Owned(bytes), until: 0, .. }) => std::mem::take(bytes),
            _ => return,
        };
        while joined.len() < WRITE_BYTES && output.get(1).is_some_and(is_ready) {
            joined.extend_from_slice(output.remove(1).expect("just seen").bytes.as_slice());
        }
        output[0].bytes = Bytes::Owned(joined);
    }

    /// Gives the replies that waited for the batch's end the offsets that they wait for.
    pub(super) fn end_batch(&self, offset: impl Fn(u64) -> u64) {
        let mut output = self.output.borrow_mut();
        let waiting = output.iter_mut().rev().filter(|output| output.until >= AFTER_BATCH);
        waiting.take(self.after_batch.take()).for_each(|output| output.until = offset(output.until));
    }

    fn queue(&self, bytes: Bytes, until: u64, released: Released) {
        self.note_release(released);
        self.after_batch.update(|count| count + usize::from(until >= AFTER_BATCH));
        self.output_bytes.set(self.output_bytes.get() + bytes.as_slice().len());
        self.output.borrow_mut().push_back(Output { bytes, sent: 0, until, term: released.term });
    }

    /// What was released in its term is still sent when that has ended: it has only waited for the client to read.
    fn note_release(&self, released: Released) {
        let before = self.released.replace(released);
        if before.term != released.term {
            for output in self.output.borrow_mut().iter_mut() {
                if output.term == before.term && output.until <= before.end {
                    output.until = 0;
                }
            }
        }
    }

    /// Writes as much as the socket takes.
    fn write(&self, bytes: &[u8]) -> std::io::Result<usize> {
        let mut stream = self.stream.borrow_mut();
        let mut cx = Context::from_waker(&self.waker);
        let mut sent = 0;
        while sent < bytes.len() {
            match E::poll_write(&mut stream, &mut cx, &bytes[sent..]) {
                Poll::Pending => break,
                Poll::Ready(Ok(0)) => return Err(std::io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(n)) => sent += n,
                Poll::Ready(Err(error)) => return self.drop_replies(error).map(|()| bytes.len()),
            }
        }
        self.client.count_output(sent);
        Ok(sent)
    }

    /// After a write has failed. One server runs all that it has read before it writes, while a router answers in between. So its client
    /// stays, without replies, until the rest of its commands have run.
    #[cold]
    fn drop_replies(&self, error: std::io::Error) -> std::io::Result<()> {
        if !self.is_client_of_router() {
            return Err(error);
        }
        self.client.has_hung_up.store(true, Ordering::Relaxed);
        Ok(())
    }
    /// As [`Connection::is_routed`], while the session may be borrowed.
    fn is_client_of_router(&self) -> bool {
        self.routed.is_some() && !self.client.has(crate::client::registry::state::HOP)
    }

    /// As [`Connection::write`], of pieces that follow each other.
    fn write_pieces(&self, mut pieces: &mut [IoSlice<'_>]) -> std::io::Result<usize> {
        let mut cx = Context::from_waker(&self.waker);
        let mut sent = 0;
        IoSlice::advance_slices(&mut pieces, 0); // skips those that are empty
        while pieces.len() > 1 {
            match E::poll_write_pieces(&mut self.stream.borrow_mut(), &mut cx, pieces) {
                Poll::Pending => return Ok(sent),
                Poll::Ready(Err(error)) => {
                    return self
                        .drop_replies(error)
                        .map(|()| sent + pieces.iter().map(|piece| piece.len()).sum::<usize>());
                }
                Poll::Ready(Ok(0)) => return Err(std::io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(n)) => {
                    sent += n;
                    self.client.count_output(n);
                    IoSlice::advance_slices(&mut pieces, n);
                }
            }
        }
        Ok(sent + pieces.first().map_or(Ok(0), |last| self.write(last))?)
    }

    /// Sends what may leave. `Err` also when something waits that never may.
    pub fn flush(&self, released: Released) -> std::io::Result<()> {
        self.note_release(released);
        let mut output = self.output.borrow_mut();
        while let Some(front) = output.front() {
            if front.is_void(released) {
                return Err(std::io::ErrorKind::ConnectionAborted.into());
            }
            if front.waits(released) {
                break;
            }
            let (count, len, mut sent) = {
                let mut pieces = next_pieces(&output, released);
                (
                    pieces.len(),
                    pieces.iter().map(|piece| piece.len()).sum::<usize>(),
                    self.write_pieces(&mut pieces)?,
                )
            };
            let is_all_taken = sent == len;
            self.output_bytes.set(self.output_bytes.get() - sent);
            for _ in 0..count {
                let front = &mut output[0];
                let n = sent.min(front.rest().len());
                (front.sent, sent) = (front.sent + n, sent - n);
                if let Bytes::Shared(_) = front.bytes {
                    self.shared_bytes.set(self.shared_bytes.get() - n);
                }
                if !front.rest().is_empty() {
                    self.is_cut.set(is_all_taken);
                    return Ok(());
                }
                output.pop_front();
            }
        }
        Ok(())
    }

    /// The last flush ended before the output did, although the socket takes more: who made it wakes the connection.
    pub fn is_cut(&self) -> bool {
        self.is_cut.get()
    }
    /// A reply waits for the append-only file or for replicas.
    pub(super) fn has_held_reply(&self, released: Released) -> bool {
        self.output
            .borrow()
            .iter()
            .rfind(|output| output.until > 0)
            .is_some_and(|last| last.until > released.end)
    }
    /// Something waits to be sent, be it empty.
    pub(super) fn has_output(&self) -> bool {
        !self.output.borrow().is_empty()
    }
    pub fn output_bytes(&self) -> usize {
        self.output_bytes.get()
    }
    /// What of the unsent bytes others may send as well.
    pub fn shared_bytes(&self) -> usize {
        self.shared_bytes.get()
    }

    /// Whether the client does not read what it asked for. `now_ms`: monotonic.
    pub fn is_over_limit(&self, limit: crate::config::OutputLimit, now_ms: u64) -> bool {
        let bytes = self.output_bytes.get() as u64;
        if !self.session.borrow().is_authenticated() && bytes > limits::REPLY_BYTES_MAX_UNAUTHENTICATED as u64
        {
            return true;
        }
        if limit.hard_bytes > 0 && bytes > limit.hard_bytes {
            return true;
        }
        if limit.soft_bytes == 0 || bytes <= limit.soft_bytes {
            self.soft_since_ms.set(0);
            return false;
        }
        if self.soft_since_ms.get() == 0 {
            self.soft_since_ms.set(now_ms.max(1));
        }
        now_ms.saturating_sub(self.soft_since_ms.get()) > limit.soft_s * 1000
    }
}

/// What one system call sends: the first piece of the output, which may leave, or a part of it; then those that fit and may leave too.
fn next_pieces(output: &VecDeque<Output>, released: Released) -> ArrayVec<IoSlice<'_>, PIECES_MAX> {
    let (mut pieces, mut bytes) = (ArrayVec::new(), 0);
    for piece in output.iter().take(PIECES_MAX) {
        let rest = piece.rest();
        bytes += rest.len();
        if !pieces.is_empty() && (bytes > WRITE_BYTES || piece.waits(released) || piece.is_void(released)) {
            break;
        }
        pieces.push(IoSlice::new(&rest[..rest.len().min(WRITE_BYTES)]));
    }
    pieces
}

/// Bytes that are read in one pass while an argument of this length is on its way. A very long one gets a buffer of its own.
fn turn_bytes(argument_bytes: usize) -> usize {
    const ARGUMENTS: usize = 16;
    match argument_bytes <= WIDE_READ_BYTES {
        true => (argument_bytes * ARGUMENTS).clamp(READ_BYTES, WIDE_READ_BYTES),
        false => READ_BYTES,
    }
}

/// Of the command with which the input begins. 0: it says no number.
fn announced_arguments(input: &[u8]) -> usize {
    let Some(rest) = input.strip_prefix(b"*") else { return 0 };
    let digits = rest.iter().take(10).take_while(|byte| byte.is_ascii_digit());
    digits.fold(0, |count, digit| count * 10 + usize::from(digit - b'0'))
}

/// Makes room for `end` bytes. If there was none, for `rest` more.
fn reserve_until(input: &mut Vec<u8>, end: usize, rest: usize) {
    if input.capacity() < end {
        input.reserve_exact(end + rest - input.len());
    }
}

/// Moves parts to the end of `input`, and returns their bytes: at least as many again as it has, so that a long command is not parsed
/// for each part. `argument_end`: of a long argument, for which room is made once, and of which as much is moved as would be read.
fn join(input: &mut Vec<u8>, parts: &mut VecDeque<Vec<u8>>, argument_end: Option<usize>) -> usize {
    const PART_BYTES_MAX: usize = ASIDE_BYTES + READ_BYTES;
    let before = input.len();
    let mut len = before + before.clamp(1, JOINED_BYTES_MAX);
    if let Some(end) = argument_end.filter(|end| *end > before && !parts.is_empty()) {
        reserve_until(input, end + PART_BYTES_MAX, 0);
        len = len.min(end).min(before + OWN_READ_BYTES);
    }
    while input.len() < len
        && let Some(part) = parts.pop_front()
    {
        input.extend_from_slice(&part);
    }
    input.len() - before
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_argument_that_has_waited_is_joined_in_pieces_and_never_moved() {
        const END: usize = 9_000_000;
        let mut input = vec![0; 100];
        let mut parts: VecDeque<_> = (0..1000).map(|_| vec![1; ASIDE_BYTES + 1000]).collect();
        join(&mut input, &mut parts, Some(END));
        let room = input.capacity();
        while input.len() < END {
            let joined = join(&mut input, &mut parts, Some(END));
            assert!((1..OWN_READ_BYTES + 2 * ASIDE_BYTES).contains(&joined), "{joined}");
        }
        assert_eq!(input.capacity(), room);
        assert!(room < END + END / 100, "it may become the value");
    }

    #[test]
    fn more_is_read_at_a_time_only_for_arguments_of_some_kib() {
        let turns = [0, 1000, 4096, 100_000, 1 << 20].map(turn_bytes);
        assert_eq!(turns, [READ_BYTES, READ_BYTES, 64 * 1024, WIDE_READ_BYTES, READ_BYTES]);
    }

    #[test]
    fn one_write_takes_the_pieces_that_fit_and_may_leave() {
        let piece = |len, until, term| Output { bytes: Bytes::Owned(vec![0; len]), sent: 0, until, term };
        let lens = |second: Output| -> Vec<usize> {
            let output = VecDeque::from([piece(1, 0, 0), second, piece(3, 0, 0)]);
            next_pieces(&output, Released { end: 10, term: 1 }).iter().map(|piece| piece.len()).collect()
        };
        assert_eq!(lens(piece(2, 10, 1)), [1, 2, 3]);
        assert_eq!(lens(piece(2, 11, 1)), [1], "it is held");
        assert_eq!(lens(piece(2, 10, 0)), [1], "its term is over");
        assert_eq!(lens(Output { bytes: Bytes::Awaited(7), ..piece(0, 0, 1) }), [1]);
        assert_eq!(lens(piece(WRITE_BYTES, 0, 1)), [1]);
    }
}
