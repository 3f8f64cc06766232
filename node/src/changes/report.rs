//! The state of each feed at this node, for INFO, the page and CLUSTER EXPLAIN.

use super::round::FAILURES_TOLD;
use super::sender::own_waiting;
use crate::config::bytes::from_bytes;
use crate::env::Env;
use crate::shared::Shared;
use changes::Outbox;
use engine::feeds::ChangeFeed;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) struct Report {
    pub stream: String,
    pub db: u16,
    pub parts: u16,
    /// `ok`, `failing`, `removed` or `other-region`.
    pub state: &'static str,
    pub waiting_bytes: usize,
    /// The age of the oldest entry that this node has to send.
    pub lag_ms: u64,
    pub counters: [(&'static str, u64); 4],
    /// Since entries were last lost or trimmed unread.
    pub loss_age_ms: Option<i64>,
    pub last_error: String,
}

/// The feeds that are defined, and the removed ones whose entries still wait.
pub(crate) fn all<E: Env>(shared: &Shared<E>) -> Vec<Report> {
    let catalogue = shared.changes.feeds.catalogue();
    let removed = catalogue.removed().iter().filter(|feed| feed.waiting_slots().next().is_some());
    let defined = catalogue.defined().iter().map(|feed| of(shared, feed, true));
    defined.chain(removed.map(|feed| of(shared, feed, false))).collect()
}

fn of<E: Env>(shared: &Shared<E>, feed: &ChangeFeed, is_defined: bool) -> Report {
    let (view, now_ms, tally) = (shared.view.load_full(), shared.env.now().wall.0, &feed.tally);
    let is_primary = !shared.state.is_replica.load(Relaxed);
    let slots = Vec::from_iter(own_waiting(feed, view.as_deref()).take_while(|_| is_primary));
    let oldest_ms = slots.iter().filter_map(|slot| feed.read_outbox(*slot, Outbox::oldest_ms)).min();
    let (is_failing, last_error) = shared.changes.with_delivery(&feed.id, |delivery| {
        let fails = |slot| delivery.streams[usize::from(feed.id.part_of(slot))].failures >= FAILURES_TOLD;
        (slots.iter().copied().any(fails), delivery.last_error.clone())
    });
    let is_abroad = |key: &[u8]| engine::regions::is_abroad(&shared.engine, &shared.settings().engine, key);
    Report {
        stream: from_bytes(&feed.id.name),
        db: feed.id.db,
        parts: feed.id.parts,
        state: match () {
            () if is_failing => "failing",
            () if !is_defined => "removed",
            () if feed.streams.iter().all(|(key, _)| is_abroad(key)) => "other-region",
            () => "ok",
        },
        waiting_bytes: feed.waiting_bytes(),
        lag_ms: oldest_ms.map_or(0, |at_ms| (now_ms.max(0) as u64).saturating_sub(at_ms)),
        counters: [
            ("added", &tally.added),
            ("lost", &tally.lost),
            ("gaps", &tally.gaps),
            ("trimmed", &tally.trimmed),
        ]
        .map(|(name, counter)| (name, counter.load(Relaxed))),
        loss_age_ms: Some(tally.last_loss_ms.load(Relaxed))
            .filter(|at_ms| *at_ms > 0)
            .map(|at_ms| (now_ms - at_ms).max(0)),
        last_error,
    }
}
