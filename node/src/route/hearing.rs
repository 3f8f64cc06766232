//! Whether this node's router hears the keyspace events of all nodes. A subscription waits for that, so that it misses none (M3).

use proto::{Mono, lock};
use std::sync::Mutex;
use std::time::Duration;

/// The router listens for so long after a client has asked, although that has not subscribed yet.
const ASKED_FOR: Duration = Duration::from_secs(2);

/// See the module's head.
#[derive(Default)]
pub(crate) struct Hearing(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    asked: Option<Mono>,
    is_whole: bool,
}

impl Hearing {
    /// For a client that is about to subscribe. False: it has to ask again.
    pub fn ask(&self, now: Mono) -> bool {
        let mut inner = lock(&self.0);
        inner.asked = Some(now);
        inner.is_whole
    }

    /// Whether the router is to listen. If not, it counts as deaf at once.
    pub(super) fn is_wanted(&self, now: Mono, has_subscribers: bool) -> bool {
        let mut inner = lock(&self.0);
        let is_wanted = has_subscribers || inner.asked.is_some_and(|asked| now.since(asked) < ASKED_FOR);
        inner.is_whole &= is_wanted;
        is_wanted
    }

    pub(super) fn set_whole(&self, is_whole: bool) {
        lock(&self.0).is_whole = is_whole;
    }
}
