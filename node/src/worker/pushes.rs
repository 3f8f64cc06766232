//! Messages that clients get unasked: of channels, keyspace events, invalidations and MONITOR. A worker gathers those in its inbox, so
//! that one system call sends many.
//!
//! A write posts its messages before it unlocks its keys. The worker looks for a client's messages after each of its commands. So an
//! invalidation follows the reply that it outdates, and is at most one reply late.

use super::Worker;
use super::connection::{Connection, Phase};
use crate::client::inbox::{ClientMessage, InboxEntry, WorkerMessage};
use crate::client::message::Message;
use crate::env::Env;
use engine::Session;
use proto::resp::Reply;
use std::rc::Rc;

/// Deliveries that are gathered before any is made. Choice: gathering them takes less than a millisecond, and each of 1,000 subscribers gets
/// 64 messages with one system call.
const GATHERED_MAX: usize = 1 << 16;
/// Room for deliveries that is kept.
const KEPT_MAX: usize = 8192;
/// Bytes that are copied for one system call. A longer message is sent from where it is.
const JOINED_BYTES_MAX: usize = 32 * 1024;

/// Messages that are about to be sent.
#[derive(Default)]
pub(super) struct Gathered {
    messages: Vec<Message>,
    /// Ids of clients, each with the place of a message for it.
    receivers: Vec<(u64, usize)>,
    /// Empty: room for the bytes of one system call.
    joined: Vec<u8>,
}

impl Gathered {
    pub fn add(&mut self, message: Message, clients: &[u64]) {
        self.receivers.extend(clients.iter().map(|client| (*client, self.messages.len())));
        self.messages.push(message);
    }
    pub fn is_full(&self) -> bool {
        self.receivers.len() >= GATHERED_MAX
    }
}

impl<E: Env> Worker<E> {
    /// Adds the client's messages to its replies, in the middle of a batch. `reply_start`: where the last reply begins.
    #[inline(never)]
    pub(super) fn add_pushes(
        &self,
        to: &Connection<E>,
        session: &Session,
        out: &mut Reply,
        reply_start: usize,
    ) {
        let mut pushes = self.take_pushes(to.id, session);
        if let Some(was_resp3) = to.ended_subscription.take() {
            let reply = out.split_off(reply_start);
            for push in pushes.extract_if(.., |push| push.is_of_subscription(was_resp3)) {
                out.raw(&push);
            }
            out.raw(&reply);
        }
        for push in pushes.iter().filter(|push| push.is_for(session)) {
            out.raw(push);
        }
    }

    /// Empties the inbox in the middle of a batch, and returns the messages for one client. Clients that come later in the batch get
    /// theirs now. The rest waits for the end of the batch.
    pub(super) fn take_pushes(&self, client: u64, session: &Session) -> Vec<Message> {
        let pubsub = &self.shared.pubsub;
        // The messages of one write stay together.
        let may_be_partial = session.is_subscribed() && (pubsub.is_delivering() || !self.inbox.is_empty());
        let held = may_be_partial.then(|| pubsub.hold_deliveries());
        let (count, mut own) = (self.inbox.len(), Vec::new());
        drop(held);
        let mut is_left = |push: &Message, id: u64| {
            match self.connection(id) {
                _ if id == client => own.push(push.clone()),
                Some(other) if other.phase() == Phase::InBatch && push.is_for(&other.session.borrow()) => {
                    self.stats().net_out.add(push.len() as u64);
                    other.queue_shared(push.clone(), self.released());
                }
                Some(other) if other.phase() == Phase::InBatch => {}
                _ => return true,
            }
            false
        };
        for mut entry in std::iter::from_fn(|| self.inbox.take_entry()).take(count) {
            if let InboxEntry::Message(message) = &mut entry {
                match message {
                    WorkerMessage::Client(id, ClientMessage::Push(push)) if !is_left(push, *id) => continue,
                    WorkerMessage::Push(push, ids) => ids.retain(|id| is_left(push, *id)),
                    _ => {}
                }
            }
            self.set_aside.borrow_mut().push_back(entry);
        }
        own
    }

    /// Sends all that is gathered, each client's messages in their order.
    pub(super) fn send_pushes(&self, Gathered { messages, receivers, joined }: &mut Gathered) {
        receivers.sort_by_key(|(client, _)| *client);
        for own in receivers.chunk_by(|a, b| a.0 == b.0) {
            let (client, pushes) = (own[0].0, own.iter().map(|(_, place)| &messages[*place]));
            match self.connection(client) {
                Some(connection) => self.push_to(&connection, pushes, joined),
                None => pushes.for_each(|message| self.pass_on(client, ClientMessage::Push(message.clone()))),
            }
        }
        messages.clear();
        messages.shrink_to(KEPT_MAX);
        receivers.clear();
        receivers.shrink_to(KEPT_MAX);
    }

    /// `joined`: an empty buffer.
    pub(super) fn push_to<'a>(
        &self,
        connection: &Rc<Connection<E>>,
        pushes: impl ExactSizeIterator<Item = &'a Message>,
        joined: &mut Vec<u8>,
    ) {
        let (released, is_single) = (self.released(), pushes.len() == 1);
        let session = connection.session.borrow();
        for message in pushes {
            if connection.hold_push(message) || !message.is_for(&session) {
                continue;
            }
            self.stats().net_out.add(message.len() as u64);
            if joined.len() + message.len() > JOINED_BYTES_MAX {
                connection.send(joined, 0, released);
                joined.clear();
            }
            // What has to wait for its client is not copied: others may have the same message.
            match is_single || message.len() > JOINED_BYTES_MAX || connection.has_output() {
                true => connection.send_shared(message.clone(), released),
                false => joined.extend_from_slice(message),
            }
        }
        connection.send(joined, 0, released);
        joined.clear();
        self.count_buffers(connection);
        if connection.output_bytes() > 0 {
            self.check_output(connection, &self.shared.settings(), self.shared.env.now());
        }
    }
}
