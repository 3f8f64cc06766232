//! What all threads see of the router's listening. A subscription to keyspace events waits until all nodes are heard, so that it misses
//! none (M3). Other commands wait for a round of catching up (F21).

use proto::{Mono, lock};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

/// The router listens for so long after a client has asked, although that has not subscribed yet.
const ASKED_FOR: Duration = Duration::from_secs(2);
/// Other nodes count on subscribers here for so long after the last one. Choice: libraries subscribe for each lock that they wait for.
const SUBSCRIBED_FOR: Duration = Duration::from_secs(10);

/// What clients want the router to hear, and which other routers listen here.
#[derive(Default)]
pub(crate) struct Hearing {
    inner: Mutex<Inner>,
    round_is_due: Notify,
    /// Clients whose SUBSCRIBE or UNSUBSCRIBE waits for a round.
    pub(super) subscribing: Arc<()>,
    /// Each router with subscribers keeps a connection to this node, which has a reference.
    pub routers: Arc<()>,
}

/// The clients that wait for the next round.
#[derive(Default)]
pub(super) struct Round {
    pub clients: Vec<Box<dyn FnOnce() + Send>>,
    pub has_subscribers: bool,
}

#[derive(Default)]
struct Inner {
    asked: Option<Mono>,
    is_whole: bool,
    subscribed: Option<Mono>,
    round: Round,
}

impl Hearing {
    /// Whether another node's router may have subscribers.
    pub fn has_routers(&self) -> bool {
        Arc::strong_count(&self.routers) > 1
    }

    pub(super) fn is_anyone_subscribing(&self) -> bool {
        Arc::strong_count(&self.subscribing) > 1
    }

    /// A client subscribes. True: other nodes do not know yet that this router has subscribers.
    pub(super) fn want_messages(&self, now: Mono) -> bool {
        lock(&self.inner).subscribed.replace(now).is_none()
    }

    pub(super) fn are_messages_wanted(&self, now: Mono, has_subscribers: bool) -> bool {
        let mut inner = lock(&self.inner);
        let last = if has_subscribers { Some(now) } else { inner.subscribed };
        inner.subscribed = last.filter(|last| now.since(*last) < SUBSCRIBED_FOR);
        inner.subscribed.is_some()
    }

    /// Calls `go_on` after a round that has not begun yet.
    pub(super) fn catch_up(&self, is_subscriber: bool, go_on: Box<dyn FnOnce() + Send>) {
        let round = &mut lock(&self.inner).round;
        round.clients.push(go_on);
        round.has_subscribers |= is_subscriber;
        if round.clients.len() == 1 {
            self.round_is_due.notify_one();
        }
    }

    pub(super) async fn next_round(&self) -> Round {
        self.round_is_due.notified().await;
        std::mem::take(&mut lock(&self.inner).round)
    }

    /// For a client that is about to subscribe. False: it has to ask again.
    pub fn ask(&self, now: Mono) -> bool {
        let mut inner = lock(&self.inner);
        inner.asked = Some(now);
        inner.is_whole
    }

    /// Whether the router is to listen. If not, it counts as deaf at once.
    pub(super) fn is_wanted(&self, now: Mono, has_subscribers: bool) -> bool {
        let mut inner = lock(&self.inner);
        let is_wanted = has_subscribers || inner.asked.is_some_and(|asked| now.since(asked) < ASKED_FOR);
        inner.is_whole &= is_wanted;
        is_wanted
    }

    pub(super) fn set_whole(&self, is_whole: bool) {
        lock(&self.inner).is_whole = is_whole;
    }
}
