//! Inboxes: how one thread reaches a client that another thread serves.

use super::registry::{Client, Door};
use crate::cold::reads::{Arrived, Taker};
use crate::persist::state::Emptied;
use crossbeam::queue::SegQueue;
use engine::Session;
use engine::keys::waiters::Mailbox;
use futures_util::task::AtomicWaker;
use proto::resp::Reply;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

/// What a worker is told.
pub enum WorkerMessage<S> {
    /// A new connection: peer and own address, and the port by its kind.
    Socket(S, SocketAddr, SocketAddr, Door),
    /// A connection that another worker has served.
    Moved(Box<Moved<S>>),
    /// For one client, by its id.
    Client(u64, ClientMessage),
    /// One [`ClientMessage::Push`] for several clients.
    Push(super::message::Message, Vec<u64>),
    /// What became of a command that ran on the side thread.
    LongCommand(Box<Done>),
    /// A value that is not in memory, for commands that wait for it.
    Value(Box<Arrived>),
    /// This client needs the values no more that were read for it: those of the trip with this number.
    ValuesUsed(u64, u64),
    /// Keys are to be evicted for so many bytes on flash. The answer says whether any could be.
    FlashFull(u64, tokio::sync::oneshot::Sender<bool>),
    /// Users have changed: a client that waits for what it may not any more is told so.
    UsersChanged,
    /// Large values that were removed, to be freed between batches.
    Garbage(crate::memory::lazy_free::Garbage),
    /// It is time for background work.
    Cron,
    /// Held replies may go.
    Released,
    /// The node ends.
    Stop,
}

/// What an inbox holds. [`WorkerMessage`] is public, and so cannot get more variants.
pub(crate) enum InboxEntry<S> {
    Message(WorkerMessage<S>),
    /// The worker drops this when the messages before it have had their effect, also on waits at other nodes.
    Barrier(tokio::sync::mpsc::Sender<()>),
}

/// What a client's worker is told of it.
pub enum ClientMessage {
    /// The reply for which it waited. `written`: end of what serving it put into the feed, 0 for nothing.
    Reply { bytes: Vec<u8>, written: u64 },
    /// It runs its command again.
    Retry,
    /// Something that no command of the client asked for: a message of a channel.
    Push(super::message::Message),
    /// The connection ends, after what it was sent before if `is_soft`.
    Kill { is_soft: bool },
    /// The client's wait was ended by another thread, which claimed it: it is answered with an error, or as if its time were
    /// up. `count`: what a wait for copies answers then.
    Unblock { is_error: bool, count: Option<Vec<u8>> },
    /// As [`ClientMessage::Unblock`] with an error: this node is a replica from now on. The client is disconnected, so that it
    /// looks for the new primary.
    Demoted,
    /// The client came to `port` of a cluster with `port-face plain`, and this node is a replica from now on.
    LostPrimary,
    /// This node has handed over and is about to end. The client is another node's router.
    Farewell,
    /// The slot of this shard channel is another shard's now.
    ChannelMoved(Vec<u8>),
}

/// A connection on its way from one worker to another: nothing of it is in progress but this.
pub struct Moved<S> {
    pub client: Arc<Client>,
    pub session: Session,
    pub socket: S,
    pub past: Option<Past>,
}

/// What the router has noted of a client, as far as that outlasts its commands.
pub struct Past {
    /// Primaries that have its writes, as the router's `Routed::written` has them.
    pub written: Vec<(proto::NodeId, proto::Epoch)>,
    pub written_here: u64,
    pub has_used_keys: bool,
    pub reads_at_primary: bool,
}

/// The rest of that, for WAIT. [`Past`] is public, and so cannot get more fields.
#[derive(Default, Debug)]
pub(crate) struct SentWrites {
    pub has_sent_write: bool,
    pub written_slots: u64,
}

/// A worker's inbox. Bounded by its senders: each message answers a command, carries what it removed or a message whose
/// receiver has an output limit.
pub struct WorkerInbox<S> {
    messages: SegQueue<InboxEntry<S>>,
    /// Rings for each message.
    pub waker: Arc<WorkerWaker>,
    /// A message for a cron run is on its way.
    is_cron_due: AtomicBool,
    /// Its worker has done something since its last cron run, or has left something for the next.
    wants_cron: AtomicBool,
    /// Some of its worker's clients wait for a slot.
    pub(crate) has_parked: AtomicBool,
    /// Its worker holds replies.
    pub(crate) awaits_release: AtomicBool,
}

impl<S> Default for WorkerInbox<S> {
    fn default() -> Self {
        WorkerInbox {
            messages: SegQueue::new(),
            waker: Arc::default(),
            is_cron_due: AtomicBool::new(false),
            wants_cron: AtomicBool::new(true),
            has_parked: AtomicBool::new(false),
            awaits_release: AtomicBool::new(false),
        }
    }
}

impl<S> WorkerInbox<S> {
    pub fn post(&self, message: WorkerMessage<S>) {
        self.post_entry(InboxEntry::Message(message));
    }
    pub(crate) fn post_entry(&self, entry: InboxEntry<S>) {
        self.messages.push(entry);
        self.waker.wake();
    }
    /// Asks for a cron run, unless one is asked for already.
    pub fn post_cron(&self) {
        if !self.is_cron_due.swap(true, Ordering::Relaxed) {
            self.post(WorkerMessage::Cron);
        }
    }
    /// The cron run that was asked for begins.
    pub fn cron_begins(&self) {
        self.is_cron_due.store(false, Ordering::Relaxed);
    }
    pub(crate) fn wants_cron(&self) -> bool {
        self.wants_cron.load(Ordering::Relaxed)
    }
    /// Only its worker calls this.
    #[inline]
    pub(crate) fn set_wants_cron(&self, wants: bool) {
        if self.wants_cron() != wants {
            self.wants_cron.store(wants, Ordering::Relaxed);
        }
    }
    /// The worker is about to poll its connections. What has woken it so far needs no further pass, unless a message is left.
    pub(crate) fn pass_begins(&self) {
        if self.waker.take() && !self.is_empty() {
            self.waker.wake();
        }
    }
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }
    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }
    /// The next message. It drops the barriers before that.
    pub fn take(&self) -> Option<WorkerMessage<S>> {
        loop {
            if let InboxEntry::Message(message) = self.take_entry()? {
                return Some(message);
            }
        }
    }
    pub(crate) fn take_entry(&self) -> Option<InboxEntry<S>> {
        self.messages.pop()
    }
}

impl<S: Send> Mailbox for WorkerInbox<S> {
    fn deliver(&self, session: u64, reply: Vec<u8>, written: u64) {
        self.post(WorkerMessage::Client(session, ClientMessage::Reply { bytes: reply, written }));
    }
    fn retry(&self, session: u64) {
        self.post(WorkerMessage::Client(session, ClientMessage::Retry));
    }
}

impl<S: Send> Taker for WorkerInbox<S> {
    fn take(&self, arrived: Box<Arrived>) {
        self.post(WorkerMessage::Value(arrived));
    }
}

/// Wakes a worker's task.
#[derive(Default)]
pub struct WorkerWaker {
    is_woken: AtomicBool,
    /// No lock: the worker often gets the processor from the thread that wakes it, and would sleep until that one lets go.
    waker: AtomicWaker,
}

impl WorkerWaker {
    pub fn wake(&self) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }
    pub fn is_woken(&self) -> bool {
        self.is_woken.load(Ordering::Acquire)
    }
    /// `Ready`: it was rung since this was last so.
    #[inline]
    pub fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.take() {
            return Poll::Ready(());
        }
        self.waker.register(cx.waker());
        if self.take() { Poll::Ready(()) } else { Poll::Pending }
    }
    fn take(&self) -> bool {
        self.is_woken.swap(false, Ordering::AcqRel)
    }
}

/// A reply that a client waits for while another thread works for it.
pub struct PendingReply<S> {
    inbox: Arc<WorkerInbox<S>>,
    client: u64,
    pub is_resp3: bool,
    /// It is one of several, which go out together.
    part: Option<(Arc<Together<S>>, usize)>,
}

/// The replies to a transaction of commands that other threads work for: the client gets them when all are there.
pub struct Together<S> {
    whole: PendingReply<S>,
    replies: Mutex<Vec<Option<Vec<u8>>>>,
}

impl<S> Together<S> {
    pub fn new(whole: PendingReply<S>, count: usize) -> Together<S> {
        Together { whole, replies: Mutex::new(vec![None; count]) }
    }
    pub fn put(&self, index: usize, reply: Vec<u8>) {
        let mut replies = self.replies.lock().unwrap_or_else(PoisonError::into_inner);
        replies[index] = Some(reply);
        if replies.iter().all(Option::is_some) {
            self.whole.post(|out| {
                out.array(replies.len());
                replies.iter().flatten().for_each(|reply| out.raw(reply));
            });
        }
    }
}

impl<S> PendingReply<S> {
    pub fn new(inbox: Arc<WorkerInbox<S>>, client: u64, is_resp3: bool) -> PendingReply<S> {
        PendingReply { inbox, client, is_resp3, part: None }
    }
    pub fn part_of(self, all: Arc<Together<S>>, index: usize) -> PendingReply<S> {
        PendingReply { part: Some((all, index)), ..self }
    }
    /// Answers with what `write` writes. A client that went away is not missed.
    pub fn answer(self, write: impl FnOnce(&mut Reply)) {
        let Some((all, index)) = &self.part else { return self.post(write) };
        let mut out = Reply::new(self.is_resp3);
        write(&mut out);
        all.put(*index, out.take());
    }
    fn post(&self, write: impl FnOnce(&mut Reply)) {
        let mut out = Reply::new(self.is_resp3);
        write(&mut out);
        self.inbox
            .post(WorkerMessage::Client(self.client, ClientMessage::Reply { bytes: out.take(), written: 0 }));
    }
}

/// What became of a long command.
pub struct Done {
    pub(crate) client: u64,
    pub(crate) reply: Reply,
    pub(crate) session: Session,
    /// It looked at data.
    pub(crate) is_data: bool,
    /// The term in which it began.
    pub(crate) term: u64,
    /// The connection ends: the reply must not be seen, or no client waits for it.
    pub(crate) is_void: bool,
    /// The connection ends behind the reply.
    pub(crate) is_last: bool,
    /// Has to be written before the client is answered.
    pub(crate) emptied: Option<Emptied>,
    /// The command has not run, and the router is to send it on.
    pub(crate) unrun: Option<proto::SharedBytes>,
    /// The command has not run, and is for its home region.
    pub(crate) errand: Option<engine::regions::Errand>,
}

impl Done {
    /// Nothing was done yet.
    pub(crate) fn new(client: u64, session: Session) -> Done {
        Done {
            client,
            reply: Reply::default(),
            session,
            is_data: false,
            term: 0,
            is_void: false,
            is_last: false,
            emptied: None,
            unrun: None,
            errand: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_ends_the_wake_up_unless_a_message_is_left() {
        let inbox = WorkerInbox::<()>::default();
        inbox.post(WorkerMessage::Released);
        inbox.pass_begins();
        assert!(inbox.waker.is_woken());
        inbox.take();
        inbox.pass_begins();
        assert!(!inbox.waker.is_woken());
    }
}
