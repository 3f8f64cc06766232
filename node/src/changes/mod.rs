//! Change feeds: a primary empties the outboxes of its slots into the feeds' streams. The crate `changes` has the formats,
//! `engine::feeds` fills the outboxes, and `docs/protocol.md` has the rules C1 to C8.
//!
//! It runs on a thread of its own, once there is a feed. `sender.rs` makes batches, `round.rs` delivers them to one node, and `removed.rs`
//! drops what is left of removed feeds.
//!
//! Invariant: no write waits for a stream, and a stream that cannot be written delays no stream of another node.

mod local;
mod removed;
pub(crate) mod report;
pub(crate) mod round;
mod sender;
pub(crate) mod state;
mod unsaved;

use crate::env::Env;
use crate::shared::Shared;
use std::sync::Arc;

/// Starts the thread when the node first needs it.
pub(crate) async fn run<E: Env>(shared: Arc<Shared<E>>) {
    loop {
        shared.changes.feeds.await_news();
        if shared.changes.feeds.is_any() {
            let own = shared.clone();
            return shared.env.spawn_thread("changes", Box::new(move || Box::pin(sender::run(own))));
        }
        shared.changes.news.notified().await;
    }
}
