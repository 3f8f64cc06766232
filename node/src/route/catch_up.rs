//! F21: before the commands of a subscriber or a caching client run, the router *catches up* with the primaries. It asks a question on each
//! connection of [`super::listen`], whose answer follows all that the node had to tell. Clients share these rounds.
//!
//! Invariant: a node that does not answer in time delays one round, and none after that until it is heard again.

use super::everywhere::is_publish;
use crate::client::inbox::{ClientMessage, WorkerMessage};
use crate::env::Env;
use crate::worker::Worker;
use crate::worker::connection::{Connection, Phase};
use engine::Spec;
use engine::spec::flag;
use proto::ClusterView;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// Choice: below the timeouts of clients, and above the time for which a node waits for the delivery of its messages.
const PATIENCE: Duration = Duration::from_secs(1);

/// Which of a client's commands were sent before the last round began.
#[derive(Default)]
pub(crate) struct CaughtUp {
    /// All, while so many bytes have come from it.
    bytes: Cell<u64>,
    /// In any case the next so many.
    commands: Cell<usize>,
    /// It is a subscriber, and may have caused a message at another node since.
    pub(super) has_written: Cell<bool>,
    /// Since its last PUBLISH it has run a script or transaction at another node, whose messages must come first.
    pub(super) may_have_published: Cell<bool>,
}

impl CaughtUp {
    /// How many of `count` commands may run together here. 0: one command goes to another node.
    pub fn admit(&self, count: usize) -> usize {
        let left = self.commands.get();
        self.commands.set(left.saturating_sub(count.max(1)));
        if left > 0 { count.min(left) } else { count }
    }
}

/// The questions for one connection.
#[derive(Default)]
pub(super) struct Questions {
    /// Dropped when it is answered, or cannot be.
    next: Cell<Option<oneshot::Sender<()>>>,
    bell: Notify,
    pub state: Cell<Reach>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Reach {
    #[default]
    Connecting,
    Heard,
    Silent,
}

impl Questions {
    /// False: the node has not answered in time.
    pub async fn ask(&self) -> bool {
        let (question, answer) = oneshot::channel();
        self.next.set(Some(question));
        self.bell.notify_one();
        let is_answered = tokio::time::timeout(PATIENCE, answer).await.is_ok();
        if !is_answered {
            self.give_up();
        }
        is_answered
    }
    pub async fn next(&self) -> Option<oneshot::Sender<()>> {
        self.bell.notified().await;
        self.next.take()
    }
    pub fn give_up(&self) {
        self.state.set(Reach::Silent);
        self.next.take();
    }
}

impl<E: Env> Worker<E> {
    /// True: the client's `count` commands wait for a round. `spec`: of the first one.
    pub(crate) fn must_catch_up(
        &self,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        spec: Option<&Spec>,
        count: usize,
    ) -> bool {
        let (session, caught_up) = (connection.session.borrow(), &connection.routed().caught_up);
        let hearing = &self.shared.state.hearing;
        let publishes = spec.is_some_and(is_publish) && !session.in_multi();
        let publishes_next = publishes && caught_up.may_have_published.take();
        let changes_channels = spec.is_some_and(|spec| spec.has(flag::PUBSUB) && spec.has(flag::SUBSCRIBED));
        // Programs publish without waiting for the reply to their SUBSCRIBE, which came first.
        let subscribes = publishes_next || changes_channels || publishes && hearing.is_anyone_subscribing();
        let listens = session.is_subscribed() || session.tracking().is_some();
        if !subscribes && (!listens || view.has_all_slots(view.myself))
            || !session.is_authenticated()
            || !connection.client.hears_all_nodes()
        {
            return false;
        }
        let bytes = connection.client.bytes_in();
        let is_first_subscriber = subscribes && hearing.want_messages(self.shared.env.now().mono);
        let has_written = !connection.routed().is_awaiting() && caught_up.has_written.take();
        if !is_first_subscriber
            && !publishes_next
            && !has_written
            && (caught_up.commands.get() > 0 || caught_up.bytes.get() == bytes)
        {
            return false;
        }
        let (inbox, id) = (self.inbox.clone(), connection.id);
        let subscribing = changes_channels.then(|| hearing.subscribing.clone());
        // By the inbox, so that it follows the messages.
        let go_on = move || {
            inbox.post(WorkerMessage::Client(id, ClientMessage::Reply { bytes: Vec::new(), written: 0 }));
            drop(subscribing);
        };
        hearing.catch_up(subscribes || session.is_subscribed(), Box::new(go_on));
        caught_up.bytes.set(bytes);
        caught_up.commands.set(count);
        connection.set_phase(Phase::Waiting);
        true
    }

    /// Runs the rounds. The first worker does, since it has the connections.
    pub(crate) async fn run_catch_up_rounds(self: Rc<Self>) {
        loop {
            let round = self.shared.state.hearing.next_round().await;
            if let Some(view) = self.shared.view.load_full() {
                self.router.listeners.catch_up(&self.shared, &view, round.has_subscribers).await;
            }
            round.clients.into_iter().for_each(|go_on| go_on());
        }
    }
}
