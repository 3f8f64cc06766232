//! When the workers do their background work: in each round, or in every tenth while the node is at rest. Waking a thread costs far more
//! than a round in which it finds nothing to do.

use crate::env::Env;
use crate::shared::Shared;
use engine::keys::expire;
use proto::{ClusterView, Offset};
use std::sync::Arc;

const ROUNDS_AT_REST: u32 = 10;

/// What the last round has seen.
#[derive(Default)]
pub(crate) struct CronPace {
    skipped: u32,
    /// A replica's keys change without its workers.
    stream_end: Offset,
    view: Option<Arc<ClusterView>>,
}

impl CronPace {
    /// A round begins. Whether the workers are woken for it.
    pub fn is_due<E: Env>(&mut self, shared: &Shared<E>) -> bool {
        let (stream_end, view) = (shared.feed.committed_end(), shared.view.load_full());
        let is_due = self.skipped + 1 == ROUNDS_AT_REST
            || shared.inboxes.iter().any(|inbox| inbox.wants_cron())
            || stream_end != self.stream_end
            || view.as_ref().map(Arc::as_ptr) != self.view.as_ref().map(Arc::as_ptr)
            || expire::is_any_due(&shared.engine.keyspace, shared.env.now().wall.0);
        *self = CronPace { skipped: if is_due { 0 } else { self.skipped + 1 }, stream_end, view };
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, NodeSettings};
    use crate::env::Real;
    use proto::Slot;
    use storage::{Expiry, MemDisk};

    #[test]
    fn workers_rest_unless_one_has_work_or_a_key_has_expired() {
        let config = Config::default();
        let settings = NodeSettings::from(&config);
        let shared = crate::node::build(Real::new(Arc::new(MemDisk::new())), config, settings, 2).0;
        let mut pace = CronPace::default();
        let mut due_of_20 = || (0..20).filter(|_| pace.is_due(&shared)).count();
        shared.inboxes[0].set_wants_cron(false);
        assert_eq!(due_of_20(), 20);
        shared.inboxes[1].set_wants_cron(false);
        let keyspace = &shared.engine.keyspace;
        for (at_ms, due) in [(i64::MAX / 4096, 2), (1, 20)] {
            let mut guard = keyspace.lock_wait(Slot::of_key(b"key"));
            guard.db_mut(3).set_str(b"key", keyspace.hash(b"key"), b"value", Expiry::At(at_ms));
            drop(guard);
            assert_eq!(due_of_20(), due);
        }
    }
}
