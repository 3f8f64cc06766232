//! The router: a client of `router-port` sees the whole cluster as one server.
//!
//! Commands on keys of this node run here, as those of any client (`worker/routed.rs`). Others go to the owner of their slot, over
//! connections that many clients share ([`link`]), and their answers come back here ([`answer`]). What an owner did not run is sent again
//! ([`hold`]), so that a failover or a slot that moves costs time and no errors.
//!
//! Rules, explained in `docs/protocol.md`: F1 answers leave in the order of the commands; F2 commands of one client go to a slot one way
//! at a time; F3 what the owner marks as not run is sent again in order; F4 a write whose outcome is unknown ends its client's connection;
//! F10 a transaction over several shards holds its slots everywhere before any part runs; F11 what cannot be split runs on copies, under
//! such a hold; F12 with `durability in-sync` its decision outlives a node.

mod all_keys;
pub mod answer;
mod ask;
pub(crate) mod commits;
pub mod dry_run;
pub mod everywhere;
mod gather;
pub mod hold;
mod holding;
mod in_turn;
mod join;
pub mod link;
mod listen;
mod older_copies;
pub mod on_copies;
pub mod pages;
mod probe;
mod scope;
mod scratch;
pub mod send;
mod sent;
mod shares;
mod transaction;

use crate::env::Env;
use crate::shared::Shared;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use answer::{Answer, Heard, Kind, To, Unrun};
use engine::{Session, Table};
use link::{ASIDE, End, Key, Link, OPTIONAL};
use listen::Listeners;
use proto::view::Health;
use proto::{ClusterView, Mono, NodeId};
use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::io::AsyncWrite;

/// A link of many clients ends after this time without commands, one of a single client sooner.
const SHARED_IDLE: Duration = Duration::from_secs(60);
const OWN_IDLE: Duration = Duration::from_secs(10);
/// Time for a node that seems to have failed, or that need not answer, to answer what it has.
const LAST_ANSWERS: Duration = Duration::from_millis(500);

/// What a worker has for the clients that it routes.
pub struct Router<E: Env> {
    links: RefCell<Vec<Rc<Link<E>>>>,
    /// Links that got commands in this pass, and send them at its end.
    fresh: RefCell<Vec<Rc<Link<E>>>>,
    /// Clients with commands that are to be sent again.
    held: RefCell<Vec<Rc<Connection<E>>>>,
    is_retrying: Cell<bool>,
    listeners: Listeners,
    probes: Rc<probe::Probes>,
    scratch: scratch::ScratchThread,
    gathering: gather::Gathering,
}

impl<E: Env> Default for Router<E> {
    fn default() -> Self {
        Router {
            links: RefCell::default(),
            fresh: RefCell::default(),
            held: RefCell::default(),
            is_retrying: Cell::new(false),
            listeners: Listeners::default(),
            probes: Rc::default(),
            scratch: Default::default(),
            gathering: Default::default(),
        }
    }
}

impl<E: Env> Router<E> {
    pub(crate) fn renew_listeners(&self, shared: &Arc<Shared<E>>, view: &ClusterView) {
        self.listeners.renew(shared, view);
    }
}

impl<E: Env> Worker<E> {
    /// The link for a client's commands to a node. `is_own`: which it does not share.
    fn link(self: &Rc<Self>, connection: &Connection<E>, node: NodeId, is_own: bool) -> Rc<Link<E>> {
        self.link_of(connection, node, if is_own { connection.id } else { 0 })
    }

    /// `client`: see [`Key::client`].
    fn link_of(self: &Rc<Self>, connection: &Connection<E>, node: NodeId, client: u64) -> Rc<Link<E>> {
        let routed = connection.routed();
        let is_it =
            |link: &&Rc<Link<E>>| link.key.node == node && link.key.client == client && !link.has_ended();
        if let Some(link) = routed.links.borrow().iter().find(is_it) {
            return link.clone();
        }
        // The keys that a node watches are those of one connection, even if the user's rights have changed since.
        if let Some(link) = routed.watching.borrow().iter().find(is_it)
            && link.key.fits(&connection.session.borrow())
        {
            return link.clone();
        }
        let key = key(&self.shared.engine.table, &connection.session.borrow(), node, client);
        let is_named = ![0, OPTIONAL].contains(&client) && self.has_own_links(connection);
        let fits = |l: &&Rc<Link<E>>| l.key == key && !l.has_ended() && (l.is_named.get() || !is_named);
        let found = self.router.links.borrow().iter().find(fits).cloned();
        let link = found.unwrap_or_else(|| self.new_link(key, is_named));
        let mut links = routed.links.borrow_mut();
        links.retain(|link| !link.has_ended());
        links.push(link.clone());
        link
    }

    /// A link of one client takes the connection that another has left idle. So there are as many as clients use at a time.
    fn new_link(self: &Rc<Self>, key: Key, is_named: bool) -> Rc<Link<E>> {
        let link = Link::new(key, self.shared.env.now().mono);
        link.is_named.set(is_named);
        let is_free = |other: &&Rc<Link<E>>| {
            let client = || self.connection(other.key.client & !ASIDE);
            other.is_spare()
                && other.key.is_like(&link.key)
                && client().is_none_or(|client| !client.routed().is_awaiting())
        };
        if !is_named && ![0, OPTIONAL].contains(&link.key.client) {
            self.router
                .links
                .borrow()
                .iter()
                .rfind(is_free)
                .into_iter()
                .for_each(|spare| link.take_over(spare));
        }
        self.router.links.borrow_mut().push(link.clone());
        tokio::task::spawn_local(link.clone().run(self.clone()));
        link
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
        if !answer.is_read {
            answer.connection.routed().writes_at(view, node);
        }
        if node == view.myself && matches!(answer.to, To::Slot(_)) {
            answer.connection.routed().sent_here();
        }
        let link = match answer.to {
            To::Optional(_) => self.link_of(&answer.connection, node, OPTIONAL),
            _ => self.link(&answer.connection, node, answer.is_own),
        };
        self.send_over(&link, bytes, replies, answer);
    }

    /// Sends a command that follows from an answer.
    fn ask_on(self: &Rc<Self>, answer: Answer<E>, command: &[u8]) {
        if let Some(view) = self.shared.view.load_full() {
            self.send_or_hold(&view, command, 1, answer);
            self.flush_links();
        }
    }

    /// Sends a command over a link, at the end of this pass.
    pub(crate) fn send_over(&self, link: &Rc<Link<E>>, bytes: &[u8], replies: usize, answer: Answer<E>) {
        link.used.set(self.shared.env.now().mono);
        link.send(bytes, replies, answer);
        let mut fresh = self.router.fresh.borrow_mut();
        if !fresh.iter().any(|l| Rc::ptr_eq(l, link)) {
            fresh.push(link.clone());
        }
    }

    /// Sends what the commands of this pass have added: all of a link's at once.
    pub(crate) fn flush_links(&self) {
        self.router.fresh.take().iter().for_each(|link| link.flush());
    }

    /// Takes what was not answered from a link that has ended.
    pub(crate) fn link_ended(self: &Rc<Self>, link: &Rc<Link<E>>, end: &End) {
        self.router.links.borrow_mut().retain(|l| !Rc::ptr_eq(l, link));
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
            connection.close(false);
        }
    }

    /// A client has gone: so do the own links that it was using, and with them what waits for it at other nodes.
    pub(crate) fn end_route(&self, connection: &Connection<E>) {
        let Some(routed) = &connection.routed else { return };
        let links = self.router.links.borrow();
        let own = links
            .iter()
            .filter(|link| link.key.client & !ASIDE == connection.id && !link.is_committing.get());
        own.filter(|link| routed.is_awaiting() || !link.is_spare()).for_each(|link| link.close(End::Unrun));
        // These refer to the connection, which would never be freed.
        drop((routed.unrun.take(), routed.watching.take(), routed.links.take()));
        routed.wait_ends.notify_one();
        if routed.is_awaiting() {
            // A link of many clients keeps the connection until its node answers. The client is not to wait for that.
            let stream = &mut *connection.stream.borrow_mut();
            let _ = Pin::new(stream).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        }
    }

    /// Ends links that nobody uses, and those to nodes that will not answer.
    pub(crate) fn check_links(&self, view: &ClusterView, now: Mono) {
        let hold = Duration::from_millis(self.shared.settings().router_hold_ms);
        for link in self.router.links.borrow().iter() {
            let node = view.node(&link.key.node);
            let patience = match node.map(|node| (node.health, node.serves_slots())) {
                _ if link.is_idle() => None,
                _ if link.key.client == OPTIONAL => Some(LAST_ANSWERS),
                Some((Health::Online | Health::Suspected, true)) => None,
                // It may come back, and no other node can answer for it.
                Some((Health::Failed, true)) => Some(hold),
                // It has handed over, and refuses what it did not run.
                Some((Health::Online, false)) => Some(hold.max(LAST_ANSWERS)),
                _ if !link.is_open() => Some(Duration::ZERO),
                _ => Some(LAST_ANSWERS),
            };
            let since = patience.map(|_| link.unserved_since.get().unwrap_or(now));
            link.unserved_since.set(since);
            if since.zip(patience).is_some_and(|(since, patience)| now.since(since) >= patience) {
                link.close(if link.is_open() { End::Unknown } else { End::Unrun });
            }
            link.look_at_traffic(now);
            if link.is_open()
                && link.key.node != view.myself
                && self.router.probes.is_lost(&self.shared, link.key.node, link.active.get(), hold)
            {
                link.close(End::Unknown);
            }
            let idle_max = if [0, OPTIONAL].contains(&link.key.client) { SHARED_IDLE } else { OWN_IDLE };
            if link.is_idle() && now.since(link.used.get()) > idle_max && !link.is_watching.get() {
                link.close(End::Unrun);
            }
        }
    }
}

pub(crate) fn key(table: &Table, session: &Session, node: NodeId, client: u64) -> Key {
    let user = session.user().map_or(b"default".to_vec(), |user| user.name.to_vec());
    let limited = session.user().filter(|_| ![0, OPTIONAL].contains(&client) && !session.is_free());
    let rules = limited.map(|user| user.rights(table)).unwrap_or_default();
    Key { node, user, rules, is_resp3: session.is_resp3, db: session.db, client }
}
