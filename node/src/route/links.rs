//! The links of one worker to other nodes: which of them a client uses, and when they end.

use super::link::{ASIDE, End, Key, Link, OPTIONAL};
use super::probe::Probes;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use proto::view::Health;
use proto::{ClusterView, FeatureLevel, Mono, NodeId};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A link of many clients ends after this time without commands, one of a single client sooner.
const SHARED_IDLE: Duration = Duration::from_secs(60);
const OWN_IDLE: Duration = Duration::from_secs(10);
/// Time for a node that seems to have failed, or that need not answer, to answer what it has.
pub(super) const LAST_ANSWERS: Duration = Duration::from_millis(500);

/// See the module's head.
pub(crate) struct Links<E: Env> {
    all: RefCell<Vec<Rc<Link<E>>>>,
    /// Those that got commands in this pass, and send them at its end.
    fresh: RefCell<Vec<Rc<Link<E>>>>,
    probes: Rc<Probes>,
}

impl<E: Env> Default for Links<E> {
    fn default() -> Self {
        Links { all: RefCell::default(), fresh: RefCell::default(), probes: Rc::default() }
    }
}

impl<E: Env> Links<E> {
    /// The link for a client's commands to a node, which is opened if there is none. `client`: see [`Key::client`].
    pub(super) fn of(
        &self,
        worker: &Rc<Worker<E>>,
        connection: &Connection<E>,
        node: NodeId,
        client: u64,
    ) -> Rc<Link<E>> {
        let link = self.find_or_open(worker, connection, node, client);
        link.is_left.set(false);
        link
    }

    fn find_or_open(
        &self,
        worker: &Rc<Worker<E>>,
        connection: &Connection<E>,
        node: NodeId,
        client: u64,
    ) -> Rc<Link<E>> {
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
        let key = super::key(&worker.shared.engine.table, &connection.session.borrow(), node, client);
        let is_named = !key.is_shared() && worker.has_own_links(connection);
        let is_no_touch = is_named && connection.session.borrow().is_no_touch;
        let fits = |l: &&Rc<Link<E>>| {
            l.key == key
                && !l.has_ended()
                && (l.is_named.get() || !is_named)
                && l.is_no_touch.get() == is_no_touch
        };
        let found = self.all.borrow().iter().find(fits).cloned();
        let link = found.unwrap_or_else(|| self.open(worker, key, is_named));
        link.is_no_touch.set(is_no_touch);
        let mut links = routed.links.borrow_mut();
        links.retain(|link| !link.has_ended());
        links.push(link.clone());
        link
    }

    /// A link of one client takes the connection that another has left idle. So there are as many as clients use at a time.
    fn open(&self, worker: &Rc<Worker<E>>, key: Key, is_named: bool) -> Rc<Link<E>> {
        let link = Link::new(key, worker.shared.env.now().mono);
        link.is_named.set(is_named);
        link.is_ordered.set(can_be_ordered(&link, worker.shared.lowest_level([link.key.node])));
        let is_free = |other: &&Rc<Link<E>>| {
            let client = || worker.connection(other.key.client & !ASIDE);
            other.is_spare()
                && other.key.is_like(&link.key)
                && (other.is_left.get() || client().is_none_or(|client| !client.routed().is_awaiting()))
        };
        if !is_named
            && !link.key.is_shared()
            && let Some(spare) = self.all.borrow().iter().rfind(is_free)
        {
            link.take_over(spare);
        }
        self.all.borrow_mut().push(link.clone());
        spawn_local(link.clone().run(worker.clone()));
        link
    }

    /// Those that a client has alone.
    pub(super) fn of_client(&self, id: u64) -> Vec<Rc<Link<E>>> {
        self.all.borrow().iter().filter(|link| link.key.client & !ASIDE == id).cloned().collect()
    }

    pub(super) fn note_fresh(&self, link: &Rc<Link<E>>) {
        let mut fresh = self.fresh.borrow_mut();
        if !fresh.iter().any(|other| Rc::ptr_eq(other, link)) {
            fresh.push(link.clone());
        }
    }

    /// Sends what the commands of this pass have added: all of a link's at once.
    pub fn flush(&self) {
        self.fresh.take().iter().for_each(|link| link.flush());
    }

    pub(super) fn remove(&self, link: &Rc<Link<E>>) {
        self.all.borrow_mut().retain(|other| !Rc::ptr_eq(other, link));
    }

    /// Ends links that nobody uses, and those to nodes that will not answer.
    pub fn check(&self, shared: &Arc<Shared<E>>, view: &ClusterView, now: Mono) {
        let hold = Duration::from_millis(shared.settings().router_hold_ms);
        for link in self.all.borrow().iter() {
            let patience = patience(link, view, hold);
            let since = patience.map(|_| link.unserved_since.get().unwrap_or(now));
            link.unserved_since.set(since);
            if since.zip(patience).is_some_and(|(since, patience)| now.since(since) >= patience) {
                link.close(if link.is_open() { End::Unknown } else { End::Unrun });
            }
            link.look_at_traffic(now);
            // F14. Silence is usual while a client waits for keys, so its node is asked less often.
            let silence = if link.waits_for_keys() { 2 * hold } else { hold };
            if link.is_open()
                && link.key.node != view.myself
                && !shared.env.lacks_rule("F14")
                && (link.is_cut(&shared.env, now, silence)
                    || self.probes.is_lost(shared, link.key.node, link.active.get(), silence))
            {
                link.close(End::Unknown);
            }
            let idle_max = if link.key.is_shared() { SHARED_IDLE } else { OWN_IDLE };
            // It was opened before the level of its node was known.
            let is_outdated = link.key.is_shared()
                && !link.is_ordered.get()
                && can_be_ordered(link, view.lowest_level([link.key.node]));
            if link.is_idle()
                && (is_outdated || now.since(link.used.get()) > idle_max)
                && !link.is_watching.get()
            {
                link.close(End::Unrun);
            }
        }
    }
}

/// Whether a link carries pipelines, and its node knows CLUSTER HOP ORDERED.
fn can_be_ordered<E: Env>(link: &Link<E>, level: Option<FeatureLevel>) -> bool {
    (link.key.is_shared() || link.is_named.get()) && level >= Some(FeatureLevel::ONE_SERVER)
}

/// How long a link may still wait for answers, by what the cluster says of its node. `None`: it says nothing against the node.
fn patience<E: Env>(link: &Link<E>, view: &ClusterView, hold: Duration) -> Option<Duration> {
    match view.node(&link.key.node).map(|node| (node.health, node.serves_slots())) {
        _ if link.is_idle() => None,
        _ if link.key.client == OPTIONAL => Some(LAST_ANSWERS),
        Some((Health::Online | Health::Suspected, true)) => None,
        // It may come back, and no other node can answer for it.
        Some((Health::Failed, true)) => Some(hold),
        // It has handed over, and refuses what it did not run.
        Some((Health::Online, false)) => Some(hold.max(LAST_ANSWERS)),
        _ if !link.is_open() => Some(Duration::ZERO),
        _ => Some(LAST_ANSWERS),
    }
}
