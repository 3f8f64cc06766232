//! Connections that move from worker to worker: see [`super::active_workers`] and [`super::low_load`].
//!
//! Invariant: at any time one worker serves a connection, and the register of clients says which, or which is about to. Who
//! is told something of a client that is not there passes it on, or keeps it until the client comes.
//! Invariant: a published message is never passed on, since a later one could overtake it.

use super::Worker;
use super::active_workers::Spent;
use super::connection::{Connection, Phase};
use super::low_load::{self, LowLoad};
use crate::client::inbox::{ClientMessage, Moved, WorkerMessage};
use crate::client::registry::Client;
use crate::env::Env;
use crate::shared::Shared;
use crate::shared::batch_state::BatchState;
use proto::lock;
use std::rc::Rc;
use std::sync::atomic::Ordering;

impl<E: Env> Worker<E> {
    /// Does this worker's part in judging how many serve, and what follows from it.
    pub(super) fn rebalance(&self, batch_state: &BatchState) {
        let Shared { env, active_workers, .. } = &*self.shared;
        if self.shared.inboxes.len() == 1 {
            return; // there is no worker to share with
        }
        active_workers.tell(self.index, Spent { ran_us: env.busy_us(), waited_us: env.waited_us() });
        if self.index == 0 {
            active_workers.judge(batch_state.now.mono, batch_state.settings.workers_active);
            if batch_state.settings.workers_active > 0 {
                self.low_load().interrupt();
            }
            let clients = self.shared.load.iter().map(|load| load.load(Ordering::Relaxed)).sum();
            self.low_load().judge(batch_state.now.mono, active_workers.spent().ran_us, clients);
        }
        self.share_out();
        self.is_lending_due.set(true);
    }

    #[inline]
    pub(super) fn low_load(&self) -> &LowLoad {
        &self.shared.active_workers.low_load
    }

    /// Whether this worker has to lend its connections, or to give back those of others.
    #[inline]
    pub(super) fn may_have_misplaced(&self) -> bool {
        match self.index {
            0 => self.low_load().lent.load(Ordering::Relaxed) > 0 && !self.low_load().is_low(),
            _ => self.low_load().is_low(),
        }
    }

    /// The worker that a client should move to, if [`Worker::may_have_misplaced`].
    fn better_worker(&self, client: &Client, now_ms: i64) -> Option<usize> {
        match self.index {
            0 => Some(client.owner()).filter(|owner| *owner != 0),
            _ => low_load::is_settled(client, now_ms).then_some(0),
        }
    }

    /// Lends or gives back the connections at these places, before their next commands are read.
    #[cold]
    pub(super) fn lend_before_reading(&self, places: &[u32]) {
        let now_ms = self.shared.env.now().wall.0;
        for &place in places {
            let Some(connection) = self.places.borrow_mut().watch(place) else { continue };
            if let Some(to) = self.better_worker(&connection.client, now_ms)
                && connection.is_at_rest()
                && !is_in_use(&connection)
            {
                self.lend(connection, to);
            }
        }
    }

    /// The same for all connections, since subscribers send no commands. False: a message has to be delivered first.
    #[cold]
    pub(super) fn lend_all(&self) -> bool {
        if !self.may_have_misplaced() {
            return true;
        }
        let (mut moving, now_ms) = (Vec::new(), self.shared.env.now().wall.0);
        // Invalidations for a subscriber are not held back below.
        let may_subscribers_move = !self.shared.tracking.is_on();
        for connection in self.connections.borrow().values().cloned() {
            if let Some(to) = self.better_worker(&connection.client, now_ms)
                && (connection.is_at_rest() || may_subscribers_move && connection.is_subscriber_at_rest())
                && !is_in_use(&connection)
            {
                moving.push((connection, to));
            }
        }
        if !moving.is_empty() {
            let _held = self.shared.pubsub.hold_deliveries();
            if !self.inbox.is_empty() {
                return false;
            }
            moving.iter().for_each(|(connection, to)| connection.client.move_to(*to));
        }
        moving.into_iter().for_each(|(connection, to)| self.lend(connection, to));
        true
    }

    fn lend(&self, connection: Rc<Connection<E>>, to: usize) {
        match to {
            0 => self.low_load().lent.fetch_add(1, Ordering::Relaxed),
            _ => self.low_load().lent.fetch_sub(1, Ordering::Relaxed),
        };
        self.hand_over(connection, to);
    }

    /// Hands connections to other workers: all if this one is not to serve at present, else those above its share.
    fn share_out(&self) {
        if self.above_share().is_none() {
            return;
        }
        let connections: Vec<_> = self.connections.borrow().values().cloned().collect();
        for connection in connections {
            let Some(to) = self.above_share() else { return };
            if connection.is_at_rest() && connection.client.owner() == self.index && !is_in_use(&connection) {
                self.give_away(connection, to);
            }
        }
    }

    /// Links to replicas belong to the first worker. Under a low load it has the clients too, so an acknowledgement wakes no other.
    pub(super) fn should_move_link(&self, connection: &Rc<Connection<E>>) -> bool {
        self.index != 0 && connection.is_link_at_rest() && !is_in_use(connection)
    }

    /// Makes one of this worker's own connections that of another worker.
    pub(super) fn give_away(&self, connection: Rc<Connection<E>>, to: usize) {
        self.shared.load[self.index].fetch_sub(1, Ordering::Relaxed);
        self.shared.load[to].fetch_add(1, Ordering::Relaxed);
        connection.client.owner.store(to, Ordering::Relaxed);
        self.hand_over(connection, to);
    }

    /// Who should have one of this worker's connections. A small difference is left: they come and go.
    fn above_share(&self) -> Option<usize> {
        let load = |i: usize| self.shared.load[i].load(Ordering::Relaxed);
        let to = self.shared.least_loaded();
        let kept =
            if self.index < self.shared.active_workers.active() { load(to) + load(to) / 4 + 1 } else { 0 };
        (load(self.index) > kept).then_some(to)
    }

    fn hand_over(&self, connection: Rc<Connection<E>>, to: usize) {
        self.detach(&connection);
        let Some(connection) = Rc::into_inner(connection) else { unreachable!("nobody else has it") };
        let past = connection.routed.as_ref().map(|routed| routed.past());
        if let Some(routed) = connection.routed.as_ref() {
            *lock(&connection.client.moving_writes) = routed.sent_writes();
        }
        let subscriptions = connection.subscriptions.take();
        let (client, session, stream) = connection.into_parts();
        *lock(&client.moving_subscriptions) = session.is_subscribed().then(|| Box::new(subscriptions));
        client.move_to(to);
        match self.shared.env.release(stream) {
            Ok(socket) => {
                self.stats().moves.add(1);
                self.shared.inboxes[to].post(WorkerMessage::Moved(Box::new(Moved {
                    client,
                    session,
                    socket,
                    past,
                })));
            }
            Err(error) => self.lose(&client, &error),
        }
    }

    /// Serves a connection that another worker has served.
    pub(super) fn take_in(self: &Rc<Self>, moved: Moved<E::Socket>) {
        let Moved { client, session, socket, past } = moved;
        let early: Vec<_> = self.early.borrow_mut().extract_if(.., |(id, _)| *id == client.id).collect();
        match self.shared.env.adopt(socket) {
            Ok(stream) => {
                let connection = self.attach(client, session, stream);
                if let Some(subscriptions) = lock(&connection.client.moving_subscriptions).take() {
                    connection.subscriptions.replace(*subscriptions);
                }
                if let Some(request) = lock(&connection.client.moving_sync).take() {
                    connection.sync.replace(Some(request));
                    connection.set_phase(Phase::Waiting);
                }
                if let Some(past) = past {
                    connection.routed().go_on_from(past);
                    connection
                        .routed()
                        .set_sent_writes(std::mem::take(&mut lock(&connection.client.moving_writes)));
                }
                if connection.client.is_killed() {
                    connection.close(false);
                }
                early.into_iter().for_each(|(_, note)| self.heed(&connection, note));
            }
            Err(error) => self.lose(&client, &error),
        }
    }

    /// The client is not here: it has moved, is about to come, or has ended.
    #[cold]
    pub(super) fn pass_on(&self, client: u64, note: ClientMessage) {
        match self.shared.clients.get(client).map(|client| client.worker()) {
            Some(worker) if worker == self.index => self.early.borrow_mut().push((client, note)),
            Some(worker) => self.shared.inboxes[worker].post(WorkerMessage::Client(client, note)),
            None => {}
        }
    }

    /// A connection that was on its way is gone: the system has refused it.
    #[cold]
    fn lose(&self, client: &Client, error: &std::io::Error) {
        tracing::warn!(client = client.id, peer = %client.peer, %error, "closed: it could not be moved to another worker");
        if let Some(subscriptions) = lock(&client.moving_subscriptions).take() {
            self.shared.pubsub_at(client.door).unsubscribe_all(client.id, &subscriptions);
        }
        crate::replica::forget_client(&self.shared, client.id);
        self.shared.clients.remove(client.id);
        self.uncount(client);
    }

    /// A client is gone, and no worker counts it any more.
    pub(super) fn uncount(&self, client: &Client) {
        self.shared.load[client.owner()].fetch_sub(1, Ordering::Relaxed);
        if client.owner() != client.worker() {
            self.low_load().lent.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// A batch or a task refers to it.
fn is_in_use<E: Env>(connection: &Rc<Connection<E>>) -> bool {
    const KNOWN_BY: usize = 3; // by id, by place, and to our caller
    Rc::strong_count(connection) > KNOWN_BY
}
