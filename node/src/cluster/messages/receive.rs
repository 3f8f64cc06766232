//! Messages of other nodes, on their way to this node's subscribers.

use super::frames::{Hello, Piece, messages};
use super::state::FRAME_BYTES;
use crate::env::Env;
use crate::shared::Shared;
use gossip::topology::ClusterId;
use proto::NodeId;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Messages that are delivered before the control loop gets a turn. Choice: some ms with a thousand subscribers.
const MESSAGES_AT_ONCE: usize = 128;

/// How far the messages of each node have come.
#[derive(Default)]
pub(in crate::cluster) struct Senders(RefCell<BTreeMap<NodeId, Rc<Mutex<Position>>>>);

#[derive(Default)]
struct Position {
    run: u64,
    /// Number of the frame that is due.
    next: u64,
    /// The beginning of a long message.
    begun: Vec<u8>,
}

/// A connection that brings messages. A node's next connection may come before this one has ended.
pub(in crate::cluster) struct Incoming {
    position: Rc<Mutex<Position>>,
    run: u64,
    next: u64,
}

/// Whether the first frame of a connection says that it brings messages.
pub(in crate::cluster) fn is_hello(body: &[u8]) -> bool {
    Hello::decode(body).is_some()
}

impl Senders {
    /// `None`: the sender is of another cluster.
    pub async fn greet<E: Env>(
        &self,
        shared: &Shared<E>,
        cluster: ClusterId,
        body: &[u8],
    ) -> Option<Incoming> {
        let (hello, topology) = (Hello::decode(body)?, shared.topology.load_full()?);
        if topology.cluster != cluster {
            return None;
        }
        let position = {
            let mut senders = self.0.borrow_mut();
            senders.retain(|id, position| topology.member(*id).is_some() || Rc::strong_count(position) > 1);
            senders.entry(hello.from).or_default().clone()
        };
        let mut known = position.lock().await;
        let is_same_run = known.run == hello.run;
        // Frames may have come whose acknowledgements were lost.
        if !is_same_run || known.next < hello.next {
            *known = Position { run: hello.run, next: hello.next, begun: Vec::new() };
            if let Some(ago_ms) = hello.dropped_ms_ago {
                let until_ms = shared.env.now().wall.0.saturating_sub_unsigned(ago_ms);
                shared.disconnect_subscribers(hello.from, |client, _, _| client.created_ms <= until_ms);
            }
        }
        drop(known);
        Some(Incoming { position, run: hello.run, next: hello.next })
    }
}

impl Incoming {
    /// Delivers the next frame, unless an earlier connection has brought it.
    pub async fn hear<E: Env>(&mut self, shared: &Arc<Shared<E>>, body: &[u8]) {
        let mut known = self.position.lock().await;
        let is_due = (known.run, known.next) == (self.run, self.next);
        self.next = self.next.wrapping_add(1);
        if !is_due {
            return;
        }
        known.next = self.next;
        let piece = Piece::decode(body);
        if piece.begins && piece.ends && piece.bytes.len() <= FRAME_BYTES {
            for (count, message) in (1..).zip(messages(piece.bytes)) {
                shared.pass_on(message.space, message.channel, message.text);
                if count % MESSAGES_AT_ONCE == 0 {
                    tokio::task::yield_now().await;
                }
            }
            return;
        }
        // The beginning of a message may have been dropped.
        if piece.begins || !known.begun.is_empty() {
            known.begun.extend_from_slice(piece.bytes);
        }
        if piece.ends {
            let (whole, node) = (std::mem::take(&mut known.begun), shared.clone());
            shared.env.blocking(move || deliver(&node, &whole)).await;
        }
    }
}

/// Hands encoded messages to this node's subscribers.
pub(in crate::cluster) fn deliver<E: Env>(shared: &Shared<E>, bytes: &[u8]) {
    for message in messages(bytes) {
        shared.pass_on(message.space, message.channel, message.text);
    }
}
