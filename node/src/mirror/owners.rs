//! Slots that change their owner while several nodes mirror: the new owner copies them anew.
//!
//! Invariant: nothing that a former owner has sent reaches the second system behind this copy.
//!
//! 1. A node sends only what belongs to its own slots, and only while it may serve them.
//! 2. What it had sent before is answered within [`SILENCE`], or its connection is reset, and what is on the way is dropped.
//! 3. The new owner begins when the second system has answered without a pause for as long as both take.

use super::link::SILENCE;
use super::state::MirrorState;
use super::target::Target;
use crate::env::Env;
use crate::shared::Shared;
use gossip::topology::Topology;
use proto::{Mono, NodeId, Slot};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Between two looks at what is unanswered.
const LOOK: Duration = Duration::from_millis(100);
/// Longest time between two answers. Behind a longer one, what others have sent may have waited as well.
const PROMPT: Duration = Duration::from_secs(1);

impl MirrorState {
    /// Another version of the cluster, before it is served. Nothing more is sent of slots that belong to other nodes now.
    pub fn follow_owners(&self, former: &Topology, topology: &Topology, me: NodeId, now: Mono) {
        let changed: Vec<_> = Slot::all()
            .map(|slot| (slot, primary(former, slot), primary(topology, slot)))
            .filter(|(_, before, after)| before != after)
            .collect();
        let lost = changed.iter().filter(|(_, before, _)| *before == Some(me));
        self.lose(&lost.map(|(slot, ..)| *slot).collect::<Vec<_>>(), now);
        if changed.iter().any(|(_, before, after)| before.is_some() && *after == Some(me)) {
            self.take_over();
        }
    }
    /// This node serves what another has served until now.
    pub fn take_over(&self) {
        self.owners.arrivals.fetch_add(1, Ordering::Relaxed);
    }
    /// Slots that are not to be mirrored from here any more.
    pub fn lose(&self, slots: &[Slot], now: Mono) {
        if !slots.is_empty() {
            self.queue.give_up(slots);
            self.owners.lost_at.store(now.0, Ordering::Relaxed);
        }
    }
}

fn primary(topology: &Topology, slot: Slot) -> Option<NodeId> {
    Some(topology.shard(topology.owner(slot)?)?.primary.node)
}

/// Whether what this node has in its slots is what clients see.
pub fn is_serving<E: Env>(shared: &Shared<E>) -> bool {
    let status = shared.status(shared.env.now().mono);
    !status.is_loading && !status.is_replica && (status.has_lease || shared.view.load().is_none())
}

/// Ends, with the reason, when the connections may not stay: see the rules 1 and 2.
pub async fn watch<E: Env>(shared: &Shared<E>, target: &Target) -> String {
    let mut was_serving = false;
    loop {
        let now = shared.env.now().mono;
        if std::mem::replace(&mut was_serving, is_serving(shared)) && !was_serving {
            return "this node does not serve at present".into();
        }
        let lost_at = Mono(shared.mirror.owners.lost_at.load(Ordering::Relaxed));
        let is_older = |sent: Mono| sent <= lost_at;
        if now.since(lost_at) >= SILENCE
            && target.links.iter().any(|link| link.oldest().is_some_and(is_older))
        {
            return "it has not taken the last writes of slots that have left".into();
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// For how long the second system has answered without a pause.
#[derive(Default)]
pub struct Settling {
    arrivals: u64,
    since: Mono,
    last: Mono,
}

impl Settling {
    /// Whether the second system has everything that former owners of this node's slots have sent. To be asked often until then.
    /// `Err`: the connection has ended.
    pub async fn is_over<E: Env>(&mut self, shared: &Shared<E>, target: &Target) -> Result<bool, String> {
        let owners = &shared.mirror.owners;
        let arrivals = owners.arrivals.load(Ordering::Relaxed);
        if owners.settled.load(Ordering::Relaxed) == arrivals {
            return Ok(true);
        }
        target.answers(shared.env.now().mono).await?;
        // A former owner that is cut off from the cluster may serve until its lease ends.
        let needed = SILENCE + Duration::from_millis(shared.settings().node_timeout_ms) + PROMPT;
        let is_over = self.answered(arrivals, shared.env.now().mono, needed);
        if is_over {
            owners.settled.store(arrivals, Ordering::Relaxed);
        }
        Ok(is_over)
    }
    fn answered(&mut self, arrivals: u64, now: Mono, needed: Duration) -> bool {
        if self.arrivals != arrivals || now.since(self.last) > PROMPT {
            (self.arrivals, self.since) = (arrivals, now);
        }
        self.last = now;
        now.since(self.since) >= needed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_or_another_arrival_begins_anew() {
        let (mut settling, needed) = (Settling::default(), Duration::from_secs(3));
        let mut is_over = |arrivals, ms| settling.answered(arrivals, Mono::from_ms(ms), needed);
        for ms in [10_000, 11_000, 12_000] {
            assert!(!is_over(1, ms));
        }
        assert!(is_over(1, 13_000));
        assert!(!is_over(2, 13_100) && !is_over(2, 14_000));
        // Another system's last writes may have waited as long as this answer.
        for ms in [15_500, 16_500, 17_500, 18_400] {
            assert!(!is_over(2, ms), "{ms}");
        }
        assert!(is_over(2, 18_500));
    }
}
