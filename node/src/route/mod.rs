//! The router: a client of `router-port` sees the whole cluster as one server.
//!
//! Commands on keys of this node run here, as those of any client (`worker/routed.rs`). Others go to the owner of their slot, over
//! connections that many clients share ([`link`]), and their answers come back here ([`answer`]). What an owner did not run is sent again
//! ([`hold`]), so that a failover or a slot that moves costs time and no errors.
//!
//! Rules, explained in `docs/protocol.md`: F1 answers leave in the order of the commands; F2 commands of one client go to a slot one way
//! at a time; F3 what the owner marks as not run is sent again in order; F4 a write whose outcome is unknown ends its client's connection;
//! F10 a transaction over several shards holds its slots everywhere before any part runs; F11 what cannot be split runs on copies, under
//! such a hold; F12 with `durability in-sync` its decision outlives a node; F13 nothing waits at an owner for a hold that lasts;
//! F16 commands take effect in their order, and each at one moment; F17 reads of several shards check versions instead of holding slots.

mod all_keys;
pub mod answer;
mod ask;
mod catch_up;
pub(crate) mod commits;
pub mod dry_run;
pub mod everywhere;
pub(crate) mod gather;
mod group_commit;
pub(crate) mod hearing;
pub mod hold;
mod holding;
pub(crate) mod ids;
mod in_turn;
mod join;
pub(crate) mod leaving;
pub mod link;
mod links;
mod listen;
mod older_copies;
pub mod on_copies;
pub mod pages;
pub(crate) mod pipeline;
mod pops;
mod probe;
mod publish;
mod scope;
mod scratch;
pub mod send;
mod sent;
mod shares;
mod snapshot_read;
mod spanning;
mod tracking;
mod transaction;
mod unused_groups;
mod waits;

use crate::env::Env;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use answer::{Answer, Heard, Kind, To, Unrun};
use engine::{Session, Table};
use link::{CACHING, End, Key, Link, OPTIONAL, WAITS, is_shared};
use links::Links;
use listen::Listeners;
use proto::{ClusterView, NodeId};
use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};
use tokio::io::AsyncWrite;

/// What a worker has for the clients that it routes.
pub struct Router<E: Env> {
    pub(crate) links: Links<E>,
    retries: hold::Retries<E>,
    pub(crate) listeners: Listeners,
    scratch: scratch::ScratchThread,
    gathering: gather::Gathering,
    pub(crate) unused_groups: RefCell<unused_groups::UnusedGroups>,
    groups: group_commit::Groups<E>,
    pops: pops::PopQueues,
    /// Each client whose pipeline spans nodes has a reference.
    pipelines: Rc<()>,
    /// A client is parked until the reply to its last command here may leave.
    pub(crate) awaits_release: Cell<bool>,
}

impl<E: Env> Default for Router<E> {
    fn default() -> Self {
        Router {
            links: Links::default(),
            retries: Default::default(),
            listeners: Listeners::default(),
            scratch: Default::default(),
            gathering: Default::default(),
            unused_groups: RefCell::default(),
            groups: Default::default(),
            pops: Default::default(),
            pipelines: Rc::default(),
            awaits_release: Cell::new(false),
        }
    }
}

impl<E: Env> Worker<E> {
    /// The link for a client's commands to a node. `is_own`: which it does not share.
    fn link(self: &Rc<Self>, connection: &Connection<E>, node: NodeId, is_own: bool) -> Rc<Link<E>> {
        let shared = if connection.caches_reads() { CACHING } else { 0 };
        self.router.links.of(self, connection, node, if is_own { connection.id } else { shared })
    }

    /// Has the worker send what was added to links, once for all tasks that are ready.
    fn flush_links_soon(&self) {
        self.inbox.waker.wake();
    }

    /// Sends a command, or a transaction with so many replies, to the node that it belongs to. It waits where none can take it.
    pub(crate) fn send_or_hold(
        self: &Rc<Self>,
        view: &ClusterView,
        bytes: &[u8],
        replies: usize,
        answer: Answer<E>,
    ) {
        match hold::target(view, answer.to, b"") {
            Some(node) => self.send_to(view, node, bytes, replies, answer),
            None => self.hold_back(Unrun {
                answer,
                bytes: bytes.to_vec(),
                replies,
                refusal: Vec::new(),
                is_written: false,
            }),
        }
    }

    /// Sends a command to a node.
    fn send_to(
        self: &Rc<Self>,
        view: &ClusterView,
        node: NodeId,
        bytes: &[u8],
        replies: usize,
        answer: Answer<E>,
    ) {
        if !answer.is_read && !matches!(answer.to, To::Node(_)) {
            answer.connection.routed().writes_at(view, node);
        }
        if node == view.myself && matches!(answer.to, To::Slot(_)) {
            answer.connection.routed().sent_here();
        }
        let link = match answer.to {
            To::Optional(_) => self.router.links.of(self, &answer.connection, node, OPTIONAL),
            // ASK would end a link that clients share.
            To::Slot(slot) if view.hint(slot).is_some() => self.link(&answer.connection, node, true),
            _ if matches!(answer.kind, Kind::Wait(_))
                && replies == 1
                && self.can_share_wait(view, &answer, node) =>
            {
                self.router.links.of(self, &answer.connection, node, WAITS)
            }
            _ => self.link(&answer.connection, node, answer.is_own),
        };
        self.send_over(&link, bytes, replies, answer);
    }

    /// Sends a command that follows from an answer.
    fn ask_on(self: &Rc<Self>, answer: Answer<E>, command: &[u8]) {
        if let Some(view) = self.shared.view.load_full() {
            self.send_or_hold(&view, command, 1, answer);
            self.router.links.flush();
        }
    }

    /// Sends a command over a link, at the end of this pass.
    fn send_over(&self, link: &Rc<Link<E>>, bytes: &[u8], replies: usize, answer: Answer<E>) {
        if answer.connection.caches_reads() && !link.is_tracked.replace(true) {
            self.track_reads(&answer, link);
        }
        link.used.set(self.shared.env.now().mono);
        link.send(bytes, replies, answer);
        self.router.links.note_fresh(link);
    }

    /// Takes what was not answered from a link that has ended.
    pub(crate) fn link_ended(self: &Rc<Self>, link: &Rc<Link<E>>, end: &End) {
        self.router.links.remove(link);
        let mut answered = Vec::new();
        while let Some(mut unrun) = link.pop_unrun(b"") {
            self.note_wait(&mut unrun, link);
            match end {
                End::Denied(reply) => self.answered(unrun.answer, reply, &mut answered),
                End::Unrun => self.hold_back(unrun),
                End::Unknown if !unrun.is_written => self.hold_back(unrun),
                End::Unknown => self.outcome_unknown(unrun),
            }
        }
        for mut unrun in link.waits.take().into_values() {
            self.forget_wait(link, &mut unrun);
            self.outcome_unknown(unrun);
        }
        self.send_answers(answered);
    }

    /// F4: a read is asked again. Of a write nobody can say whether it has run, as if the server had died.
    fn outcome_unknown(self: &Rc<Self>, mut unrun: Unrun<E>) {
        // XREAD with `$` would skip what has been added since it was first sent.
        let is_from_now = |(_, args): &(_, Vec<Vec<u8>>)| args.iter().any(|arg| arg == b"$");
        let has_position = !matches!(unrun.answer.kind, Kind::Wait(_))
            || !self.commands_of(&unrun.bytes).iter().any(is_from_now);
        let Answer { connection, is_read, to, asker, .. } = &mut unrun.answer;
        if (*is_read && has_position || self.shared.env.lacks_rule("F4"))
            && (*to != To::Watched || asker.is_none())
        {
            return self.hold_back(unrun);
        }
        match asker.take() {
            Some(asker) => drop(asker.send(Heard::Unknown)),
            None => self.disconnect(connection),
        }
    }

    fn disconnect(&self, connection: &Connection<E>) {
        if !connection.is_closed() {
            tracing::info!(
                client = connection.id,
                "closed: a node has failed, and nobody knows what became of its command"
            );
            connection.uncork();
            connection.close(false);
        }
    }

    /// A client has gone: so do the own links that it was using, and with them what waits for it at other nodes.
    pub(crate) fn end_route(&self, connection: &Rc<Connection<E>>) {
        let Some(routed) = connection.routing() else { return };
        for link in self.router.links.of_client(connection.id) {
            if !link.is_committing.get() && (routed.is_awaiting() || !link.is_spare()) {
                link.close(End::Unrun);
            }
        }
        self.end_shared_waits(connection);
        // These refer to the connection, which would never be freed.
        drop((routed.unrun.take(), routed.watching.take(), routed.links.take()));
        routed.wait_ends.notify_one();
        if routed.is_awaiting() {
            // A link of many clients keeps the connection until its node answers. The client is not to wait for that.
            let stream = &mut *connection.stream.borrow_mut();
            let _ = Pin::new(stream).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        }
    }
}

pub(crate) fn key(table: &Table, session: &Session, node: NodeId, client: u64) -> Key {
    let user = session.user().map_or(b"default".to_vec(), |user| user.name.to_vec());
    let limited = session.user().filter(|_| !is_shared(client) && !session.is_free());
    // The limits of a client of another region are those that count.
    let rules =
        limited.map(|user| user.limits().map_or(&**user, |limits| limits).rights(table)).unwrap_or_default();
    Key { node, user, rules, is_resp3: session.is_resp3, db: session.db, client }
}
