//! Drops the numbers and positions of a feed that is no longer defined, once its entries are delivered.

use crate::config::bytes::from_bytes;
use crate::env::Env;
use crate::replica::survive::is_serving;
use crate::shared::Shared;
use changes::{FeedId, Outbox, Piece};
use engine::feeds::ChangeFeed;
use proto::{Mono, Slot};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// In a cluster the positions stay for so long after the last entry, and after the last time that a shard was down. Another shard may
/// still send entries a second time.
const POSITIONS_KEPT: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Removed(BTreeMap<FeedId, Quiet>);

/// A feed whose outboxes are dropped.
struct Quiet {
    since: Mono,
    /// Entries that its streams here had got by then.
    added: u64,
}

impl Removed {
    pub async fn look<E: Env>(&mut self, shared: &Shared<E>) {
        let (catalogue, now) = (shared.changes.feeds.catalogue(), shared.env.now().mono);
        shared.changes.deliveries().retain(|id, _| catalogue.find(id).is_some());
        let done = Vec::from_iter(catalogue.removed().iter().filter(|feed| may_drop(shared, feed)));
        self.0.retain(|id, _| done.iter().any(|feed| feed.id == *id));
        for feed in done {
            let Some(view) = shared.view.load_full() else {
                commit(shared, feed, Piece::Forgotten).await;
                continue;
            };
            let latest = Quiet { since: now, added: feed.tally.added.load(Ordering::Relaxed) };
            let is_whole = view.is_ok && view.slots_with(proto::view::Health::Failed) == 0;
            match self.0.get_mut(&feed.id) {
                Some(quiet) if quiet.added != latest.added || !is_whole => *quiet = latest,
                Some(quiet) if now.since(quiet.since) >= POSITIONS_KEPT => {
                    _ = commit(shared, feed, Piece::Forgotten).await
                }
                Some(_) => {}
                None => {
                    let has_outboxes = Slot::all().any(|slot| feed.read_outbox(slot, Outbox::is_used));
                    if !has_outboxes || commit(shared, feed, Piece::NoOutboxes).await {
                        self.0.insert(feed.id.clone(), latest);
                    }
                }
            }
        }
    }
}

fn may_drop<E: Env>(shared: &Shared<E>, feed: &Arc<ChangeFeed>) -> bool {
    shared.changes.feeds.catalogue().removed().iter().any(|other| Arc::ptr_eq(other, feed))
        && feed.waiting_slots().next().is_none()
        && is_serving(shared)
        && !shared.status(shared.env.now().mono).is_paused
}

/// False: it is to be tried again.
async fn commit<E: Env>(shared: &Shared<E>, feed: &Arc<ChangeFeed>, piece: Piece<'_>) -> bool {
    // A write that began while the feed was defined may still add entries.
    let _closed = shared.close_gate_in_turn(Default::default()).await;
    if !may_drop(shared, feed) {
        return false;
    }
    shared.changes.feeds.commit(&shared.engine, feed, &piece);
    if piece == Piece::NoOutboxes || !shared.settings().is_cluster {
        tracing::info!(
            "The change feed '{}' has ended: change-feeds does not name it",
            from_bytes(&feed.id.name)
        );
    }
    true
}
