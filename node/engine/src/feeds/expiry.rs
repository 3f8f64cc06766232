//! Active expiry waits while a feed is behind with its delivery, so that a mass expiry does not fill `change-buffer`.
//!
//! Invariant: a feed that stays behind delays expiry for at most [`WAIT_MAX_MS`].

use super::feed::ChangeFeed;
use super::notes::{Notes, taking};
use super::state::{Catalogue, Feeds};
use crate::settings::notify;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use storage::Due;

/// Choice: twice the default `cluster-node-timeout`, so that it covers a failover of the stream's shard.
const WAIT_MAX_MS: u64 = 30_000;
/// A feed is behind when it holds this part of its share of the buffer. The rest is for the writes of clients.
const BEHIND_DIVISOR: usize = 4;
/// One step of expiry copies about this part of the buffer. Each worker may take one when the feed is nearly behind.
const STEP_DIVISOR: usize = 256;

/// What one cycle of expiry knows of the feeds.
pub(crate) struct ExpiryPace {
    catalogue: Arc<Catalogue>,
    now_ms: i64,
}

impl ExpiryPace {
    /// Notes since when each feed is behind.
    pub fn begin(feeds: &Feeds, now_ms: i64) -> ExpiryPace {
        let pace = ExpiryPace { catalogue: feeds.catalogue(), now_ms };
        for feed in pace.catalogue.defined() {
            match pace.is_behind(feed) {
                true => _ = feed.behind_since_ms.compare_exchange(0, now_ms, Relaxed, Relaxed),
                false => feed.behind_since_ms.store(0, Relaxed),
            }
        }
        pace
    }

    /// Whether a key or its fields stay for now, because their entries are for a feed that is behind.
    pub fn must_wait(&self, db: u16, key: &[u8], due: &Due) -> bool {
        let classes = match due {
            Due::Key => notify::EXPIRED,
            Due::Fields => notify::HASH | notify::GENERIC,
        };
        taking(&self.catalogue, self.catalogue.covering(db, key), classes).any(|(index, _)| {
            let feed = &self.catalogue.feeds[index];
            let since_ms = feed.behind_since_ms.load(Relaxed);
            self.is_behind(feed) && (since_ms == 0 || since_ms.abs_diff(self.now_ms) < WAIT_MAX_MS)
        })
    }

    /// Whether a write has noted enough. The buffer sees its entries only when it ends.
    pub fn is_step_full(&self, notes: &Notes) -> bool {
        notes.bytes() > self.catalogue.buffer_bytes / STEP_DIVISOR
    }

    fn is_behind(&self, feed: &ChangeFeed) -> bool {
        feed.waiting_bytes() > self.catalogue.buffer_share(feed) / BEHIND_DIVISOR
    }
}
