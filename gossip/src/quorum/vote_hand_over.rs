//! A18: a voter that shuts down hands over its vote, so that planned stops do not cost the majority.

use super::Role;
use super::failover::is_freed;
use crate::admin::{successor, with_voters};
use crate::core::Core;
use crate::effect::Effect;
use crate::topology::Voter;
use proto::{Now, Slot};
use std::sync::Arc;

impl Core {
    /// Whether this process is ending, and should wait a moment for the version that takes its vote.
    #[doc(hidden)]
    pub fn is_vote_leaving(&self, now: Now) -> bool {
        let me = self.record.node;
        self.is_ending(me)
            && self.is_voter()
            && self.has_quorum()
            && self.voters_after_shutdowns(now).is_some_and(|next| next.iter().all(|voter| voter.node != me))
    }

    /// True: a change was proposed.
    pub(super) fn propose_vote_hand_over(&mut self, now: Now, out: &mut Vec<Effect>) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let Some(voters) = self.voters_after_shutdowns(now) else { return false };
        let next = with_voters(successor(&self.record.topology, leader.ballot), voters);
        self.propose(now, Arc::new(next), Vec::new(), out);
        true
    }

    /// `None`: the voters stay as they are.
    fn voters_after_shutdowns(&self, now: Now) -> Option<Vec<Voter>> {
        let topo = &self.record.topology;
        let is_ending = |voter: &Voter| self.is_ending(voter.node);
        let is_fixed = topo.setting("cluster-voters-fixed") == Some("yes") || topo.seal.is_some();
        if !topo.voters.iter().any(is_ending) || is_fixed || self.is_gathering() {
            return None;
        }
        let (ending, mut next): (Vec<Voter>, Vec<Voter>) = topo.voters.iter().copied().partition(is_ending);
        let has_reserve =
            |voters: &[Voter]| voters.iter().filter(|v| self.can_vote(v)).count() > topo.majority();
        // W3: a change of voters would delay a failover that is on its way.
        if has_reserve(&next) && self.is_failover_coming() {
            return None;
        }
        let is_new = |node| !topo.has_voter_node(node);
        next.extend(self.next_voters(now, &next, is_new).into_iter().take(ending.len()));
        let living = Vec::from_iter(next.iter().copied().filter(|voter| self.can_vote(voter)));
        let missing = topo.voters.len() - next.len();
        if missing > 0 && !has_reserve(&next) && self.may_vote_alone(&living) {
            // An even number of voters survives no more failures than one fewer.
            next = living[1 - living.len() % 2..].to_vec();
        } else {
            next.extend(&ending[..missing]);
        }
        next.sort();
        (next != topo.voters && living.len() > next.len() / 2).then_some(next)
    }

    fn is_failover_coming(&self) -> bool {
        self.record.topology.shards.iter().enumerate().any(|(index, shard)| {
            let has_failed =
                is_freed(&self.vote.mask, index) || !self.membership.is_online(shard.primary.node);
            has_failed && shard.members.iter().any(|member| self.membership.is_online(*member))
        })
    }

    /// Whether the voters may shrink to these. The loss of a single voter stops the cluster, so it must be the node that serves all slots.
    fn may_vote_alone(&self, voters: &[Voter]) -> bool {
        let [only] = voters else { return voters.len() >= 3 };
        let topo = &self.record.topology;
        let Some(shard) = topo.shard_of(only.node).filter(|shard| shard.primary.node == only.node) else {
            return false;
        };
        topo.slots_of(shard.id).iter().map(|range| range.iter().count()).sum::<usize>() == Slot::COUNT
    }
}
