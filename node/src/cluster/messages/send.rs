//! Makes frames of published messages, and hands them to the links of the nodes that they are for.

use super::frames::{Piece, messages};
use super::link::{Frame, Link};
use super::state::{Batch, Counts, DELIVERY_MAX, FRAME_BYTES, Outbox};
use crate::cluster::bus::Bus;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use gossip::Core;
use gossip::topology::ClusterId;
use gossip::wire::FRAME_BODY_BYTES_MAX;
use proto::{ClusterView, FeatureLevel, Mono, NodeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;

/// A node counts as publishing for so long after its last message. Choice: longer than the pauses of most programs that publish.
const QUIET_AFTER: Duration = Duration::from_secs(50);

/// Another member.
#[derive(Clone)]
pub(super) struct Peer {
    pub id: NodeId,
    /// Of its bus.
    pub address: (String, u16),
    is_of_this_shard: bool,
    pub reads_pieces: bool,
}

/// See the module's head.
pub(in crate::cluster) struct Sender<E: Env> {
    pub(super) shared: Arc<Shared<E>>,
    pub(super) bus: Rc<Bus<E>>,
    identity: Cell<(ClusterId, NodeId)>,
    links: RefCell<BTreeMap<NodeId, (Rc<Link>, JoinHandle<()>)>>,
    /// Messages are taken from the outbox. That begins when the members are known, since clients may publish while the node loads.
    is_running: Cell<bool>,
}

impl<E: Env> Sender<E> {
    pub fn start(shared: &Arc<Shared<E>>, bus: &Rc<Bus<E>>, core: &Core) -> Rc<Sender<E>> {
        let identity = Cell::new((core.cluster(), core.id()));
        Rc::new(Sender {
            shared: shared.clone(),
            bus: bus.clone(),
            identity,
            links: RefCell::default(),
            is_running: Cell::new(false),
        })
    }

    /// Takes up who the members are, where they are and what they read.
    pub fn follow(self: &Rc<Self>, core: &Core, view: &ClusterView) {
        self.identity.set((core.cluster(), core.id()));
        self.bus.senders.follow(&self.shared, view);
        let topology = core.topology();
        let shard_of = |id: NodeId| core.shard_of(id).map(|shard| shard.id);
        let own_shard = shard_of(core.id());
        let peer = |id: NodeId| {
            let at = core.bus_address(id).filter(|at| !at.ip.is_empty() && at.port != 0)?;
            let reads_pieces = view.lowest_level([id]) >= Some(FeatureLevel::WHOLE_CLUSTER);
            Some((
                id,
                Peer {
                    id,
                    address: (at.ip, at.port),
                    is_of_this_shard: shard_of(id) == own_shard,
                    reads_pieces,
                },
            ))
        };
        let others = topology.members.iter().map(|member| member.id).filter(|id| *id != core.id());
        let peers: BTreeMap<NodeId, Peer> = others.filter(|_| !core.is_halted()).filter_map(peer).collect();
        let mut links = self.links.borrow_mut();
        links.extract_if(.., |id, _| !peers.contains_key(id)).for_each(|(_, (_, task))| task.abort());
        for (id, peer) in peers {
            if let Some((link, _)) = links.get(&id) {
                link.peer.replace(peer);
                continue;
            }
            let link = Rc::new(Link::new(peer, self.shared.env.rand()));
            links.insert(id, (link.clone(), spawn_local(link.run(self.clone()))));
        }
        drop(links);
        self.note_links(0);
        if !self.is_running.replace(true) {
            spawn_local(self.clone().run());
        }
    }

    async fn run(self: Rc<Self>) {
        loop {
            // Publishers wait for the delivery, but not for a node that has fallen silent.
            let is_awaited = !self.outbox().is_delivered();
            let patience = if is_awaited { DELIVERY_MAX / 4 } else { QUIET_AFTER };
            if tokio::time::timeout(patience, self.outbox().bell.notified()).await.is_err() {
                if is_awaited {
                    self.note_links(0);
                } else {
                    self.outbox().say_quiet();
                }
            }
            for batch in self.outbox().take() {
                self.send(&batch).await;
                self.note_links(batch.bytes.len());
            }
        }
    }

    async fn send(&self, batch: &Batch) {
        let (new, old): (Vec<Rc<Link>>, Vec<Rc<Link>>) = {
            let links = self.links.borrow();
            let is_meant = |link: &Rc<Link>| !batch.is_sharded || link.peer.borrow().is_of_this_shard;
            links
                .values()
                .map(|(link, _)| link.clone())
                .filter(is_meant)
                .partition(|link| link.peer.borrow().reads_pieces)
        };
        let last = (batch.bytes.len() - 1) / FRAME_BYTES;
        for (at, bytes) in batch.bytes.chunks(FRAME_BYTES).enumerate().filter(|_| !new.is_empty()) {
            let piece =
                Piece { begins: at == 0, ends: at == last, is_counted: batch.counts.is_some(), bytes };
            self.push(
                &new,
                &piece.encode(),
                (batch.count > 0).then_some(if piece.ends { batch.count } else { 0 }),
                batch.counts.clone(),
            );
            // The control loop runs on this thread.
            tokio::task::yield_now().await;
        }
        if old.is_empty() {
            return;
        }
        for message in messages(&batch.bytes) {
            if message.encoded.len() <= FRAME_BODY_BYTES_MAX {
                self.push(&old, message.encoded, Some(1), None);
            } else {
                tracing::warn!(
                    bytes = message.encoded.len(),
                    "A published message is too long for nodes of an older release"
                );
                self.outbox().dropped.fetch_add(old.len() as u64, Ordering::Relaxed);
            }
        }
        tokio::task::yield_now().await;
    }

    fn push(&self, links: &[Rc<Link>], body: &[u8], messages: Option<u64>, counts: Option<Arc<Counts>>) {
        let frame = Frame {
            bytes: self.frame(body),
            messages,
            made: self.now(),
            position: self.outbox().sent_bytes(),
            counts,
        };
        self.bus.sent.update(|sent| sent + links.len() as u64);
        links.iter().for_each(|link| link.push(self, frame.clone()));
    }

    /// Lets publishers go on if there is room. `sent_bytes`: have left the outbox for the links.
    pub(super) fn note_links(&self, sent_bytes: usize) {
        let slowest = self.links.borrow().values().map(|(link, _)| link.backlog()).max();
        self.outbox().note_links(sent_bytes, slowest.unwrap_or(0));
        let now = self.now();
        let first = self.links.borrow().values().filter_map(|(link, _)| link.first_undelivered(now)).min();
        self.outbox().note_delivered(first);
    }

    pub(super) fn frame(&self, body: &[u8]) -> Rc<Vec<u8>> {
        self.bus.encode_data(self.identity.get().0, body)
    }
    pub(super) fn signed_again(&self, frame: &[u8]) -> Rc<Vec<u8>> {
        self.frame(gossip::wire::decode_body(frame, None).expect("this node has made it").1)
    }
    pub(super) fn me(&self) -> NodeId {
        self.identity.get().1
    }
    pub(super) fn now(&self) -> Mono {
        self.shared.env.now().mono
    }
    pub(super) fn outbox(&self) -> &Outbox {
        &self.shared.control.outbox
    }
}
