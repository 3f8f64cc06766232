//! Messages of other nodes, on their way to this node's subscribers.

use super::frames::{Hello, Piece, Report, messages};
use super::state::{FRAME_BYTES, QUIET};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use gossip::topology::ClusterId;
use proto::view::Health;
use proto::{ClusterView, Mono, NodeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Messages that are delivered before the control loop gets a turn. Choice: some ms with a thousand subscribers.
const MESSAGES_AT_ONCE: usize = 128;

/// How far the messages of each node have come.
#[derive(Default)]
pub(in crate::cluster) struct Senders(RefCell<BTreeMap<NodeId, Rc<Origin>>>);

#[derive(Default)]
struct Origin {
    position: Mutex<Position>,
    /// It has sent a message, and has not said since that it is quiet.
    is_publishing: Cell<bool>,
    /// Since when it counts as failed.
    failed_since: Cell<Option<Mono>>,
    /// What its last packet has said of its process.
    process: Cell<Option<u64>>,
}

impl Origin {
    /// M4: the node has ended or is cut off. If it was publishing, its clients may have replies for messages that have not come.
    fn is_gone<E: Env>(&self, shared: &Shared<E>, id: NodeId) {
        if self.is_publishing.take() {
            shared.disconnect_subscribers(id, |_, _, _| true);
        }
    }

    /// A node that has only stood still keeps its messages for the node timeout.
    fn wait_for_return<E: Env>(
        self: Rc<Self>,
        shared: Arc<Shared<E>>,
        id: NodeId,
    ) -> impl Future<Output = ()> {
        let since = Some(shared.env.now().mono);
        self.failed_since.set(since);
        async move {
            tokio::time::sleep(Duration::from_millis(shared.settings().node_timeout_ms)).await;
            if self.failed_since.get() == since {
                self.is_gone(&shared, id);
            }
        }
    }
}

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
    origin: Rc<Origin>,
    run: u64,
    next: u64,
}

/// Whether the first frame of a connection says that it brings messages.
pub(in crate::cluster) fn is_hello(body: &[u8]) -> bool {
    Hello::decode(body).is_some()
}

impl Senders {
    pub(super) fn follow<E: Env>(&self, shared: &Arc<Shared<E>>, view: &ClusterView) {
        let mut senders = self.0.borrow_mut();
        senders.retain(|id, origin| view.node(id).is_some() || Rc::strong_count(origin) > 1);
        for node in &view.nodes {
            let origin = senders.entry(node.id).or_default();
            if node.health != Health::Failed {
                origin.failed_since.set(None);
            } else if origin.failed_since.get().is_none() {
                spawn_local(origin.clone().wait_for_return(shared.clone(), node.id));
            }
        }
    }

    /// A node may start again before it counts as failed.
    pub fn note_process<E: Env>(&self, shared: &Shared<E>, id: NodeId, process: u64) {
        if let Some(origin) = self.0.borrow().get(&id)
            && origin.process.replace(Some(process)).is_some_and(|before| before != process)
        {
            origin.is_gone(shared, id);
        }
    }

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
        let origin = self.0.borrow_mut().entry(hello.from).or_default().clone();
        let mut known = origin.position.lock().await;
        let is_same_run = known.run == hello.run;
        if !is_same_run {
            origin.is_gone(shared, hello.from);
        }
        // Frames may have come whose acknowledgements were lost.
        if !is_same_run || known.next < hello.next {
            *known = Position { run: hello.run, next: hello.next, begun: Vec::new() };
            if let Some(ago_ms) = hello.dropped_ms_ago {
                let until_ms = shared.env.now().wall.0.saturating_sub_unsigned(ago_ms);
                shared.disconnect_subscribers(hello.from, |client, _, _| client.created_ms <= until_ms);
            }
        }
        drop(known);
        Some(Incoming { origin, run: hello.run, next: hello.next })
    }
}

impl Incoming {
    /// Delivers the next frame, unless an earlier connection has brought it. `frame`: its number on this connection. Reports for the
    /// sender are added to `out`.
    pub async fn hear<E: Env>(
        &mut self,
        shared: &Arc<Shared<E>>,
        body: &[u8],
        frame: u64,
        out: &mut Vec<u8>,
    ) {
        let mut known = self.origin.position.lock().await;
        let is_due = (known.run, known.next) == (self.run, self.next);
        self.next = self.next.wrapping_add(1);
        if !is_due {
            return;
        }
        known.next = self.next;
        let piece = Piece::decode(body);
        self.origin.is_publishing.set(!(piece.begins && piece.ends && piece.bytes == QUIET));
        let mut report = |place: usize, subscribers: usize| {
            if piece.is_counted && subscribers > 0 {
                Report { frame, place: place as u32, subscribers: subscribers as u32 }.encode(out);
            }
        };
        if piece.begins && piece.ends && piece.bytes.len() <= FRAME_BYTES {
            for (place, message) in messages(piece.bytes).enumerate() {
                report(place, shared.pass_on(message.space, message.channel, message.text));
                if (place + 1) % MESSAGES_AT_ONCE == 0 {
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
            report(0, shared.env.blocking(move || deliver(&node, &whole)).await);
        }
    }
}

/// Hands encoded messages to this node's subscribers. Returns how many have got one.
pub(in crate::cluster) fn deliver<E: Env>(shared: &Shared<E>, bytes: &[u8]) -> usize {
    messages(bytes).map(|message| shared.pass_on(message.space, message.channel, message.text)).sum()
}
