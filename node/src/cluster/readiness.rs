//! Whether a rollout may stop the next node (H8): what the core says, and the link of a replica.

use crate::env::Env;
use crate::shared::Shared;
use gossip::Core;
use proto::{Mono, ShardId};
use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A replica stays ready for so long without its link. Choice: after a hand-over it follows the new primary within milliseconds.
const RELINKING: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Readiness {
    /// When this process last served a shard, or followed its primary.
    current: Cell<Option<(ShardId, Mono)>>,
}

impl Readiness {
    /// To be asked several times a second.
    pub fn obstacle<E: Env>(&self, shared: &Shared<E>, core: &Core) -> Option<String> {
        let now = shared.env.now().mono;
        let Some(shard) = core.shard_of(core.id()) else { return core.unready(now) };
        if shared.state.is_link_up.load(Ordering::Relaxed) || core.is_lease_valid(now) {
            self.current.set(Some((shard.id, now)));
        }
        let is_current = self.current.get().is_some_and(|(id, at)| id == shard.id && now < at + RELINKING);
        let lacks_link = shard.primary.node != core.id() && !is_current;
        core.unready(now)
            .or_else(|| lacks_link.then(|| "This replica is not in sync with its primary".into()))
    }
}
