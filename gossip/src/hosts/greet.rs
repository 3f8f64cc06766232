//! Pings beside those of failure detection: to both processes of a claim, and to where others have heard a member (H3).

use crate::config::Mutation;
use crate::core::Core;
use crate::effect::{Effect, Peer};
use crate::wire::Message;
use crate::wire::envelope::{Addressee, BusAddress, Envelope, MOVED_MAX, Stage};
use crate::wire::v3::News;
use proto::{NodeId, Now};

impl Core {
    /// It has no deadline of its own: failure detection ticks often enough.
    pub(crate) fn tick_hosts(&mut self, now: Now, out: &mut Vec<Effect>) {
        if now.mono < self.hosts.next_round {
            return;
        }
        self.hosts.next_round = now.mono + self.times.leader_period;
        let (topo, patience) = (self.record.topology.clone(), self.times.wait * 3);
        if std::mem::replace(&mut self.hosts.pruned_at, self.hash) != self.hash {
            self.hosts.accepted.retain(|node, _| topo.member(*node).is_some());
        }
        self.hosts
            .claims
            .retain(|(node, _), claim| topo.member(*node).is_some() && now.mono < claim.heard + patience);
        self.hosts.retired.retain(|(node, _)| topo.member(*node).is_some());
        self.log_twins(out);
        self.question_claims(out);
        for (node, address) in std::mem::take(&mut self.hosts.rumoured) {
            self.ping_at(Addressee { node, address, verdict: None }, 0, &[], out);
        }
        self.tick_arrival(now, out);
    }

    fn question_claims(&mut self, out: &mut Vec<Effect>) {
        if self.hosts.claims.is_empty() {
            return;
        }
        let moved = self.moved();
        for (&(node, run), claim) in &self.hosts.claims {
            self.ping(node, claim.seq, out);
            let is_taken = self.bus_address(node).is_some_and(|known| known == claim.address);
            let elsewhere = Some(claim.found_at()).filter(|found| is_taken && *found != claim.address);
            for address in elsewhere.into_iter().chain([claim.address.clone()]) {
                let verdict = claim.verdict.map(|verdict| (run, verdict));
                self.ping_at(Addressee { node, address, verdict }, claim.seq, &moved, out);
            }
        }
        self.hosts
            .claims
            .values_mut()
            .for_each(|c| c.rounds_unanswered = c.rounds_unanswered.saturating_add(1));
    }

    /// Members that were heard elsewhere than the topology says, voters first.
    fn moved(&self) -> Vec<(NodeId, BusAddress)> {
        let topo = &self.record.topology;
        let accepted = self.hosts.accepted.iter().map(|(node, process)| (*node, &process.address));
        let open = self.hosts.claims.iter().filter(|(_, claim)| claim.verdict.is_none());
        let heard = accepted.chain(open.map(|((node, _), claim)| (*node, &claim.address)));
        let mut moved: Vec<_> =
            heard.filter(|(node, at)| topo.member(*node).is_some_and(|m| !at.is(&m.address))).collect();
        moved.sort_by_key(|(node, _)| !topo.has_voter_node(*node));
        moved.into_iter().take(MOVED_MAX).map(|(node, at)| (node, at.clone())).collect()
    }

    pub(super) fn note_rumoured(&mut self, moved: &[(NodeId, BusAddress)]) {
        for (node, address) in moved {
            let is_news = self.bus_address(*node).is_some_and(|known| known != *address);
            if is_news && *node != self.record.node && !self.mutated(Mutation::H3) {
                self.hosts.rumoured.insert(*node, address.clone());
            }
        }
    }

    /// H4: the others need not wait for a process that ends.
    pub(crate) fn tell_stage(&mut self, stage: Stage, out: &mut Vec<Effect>) {
        self.hosts.stage = stage;
        self.others().for_each(|node| self.ping(node, 0, out));
    }

    pub(crate) fn ping(&self, node: NodeId, seq: u64, out: &mut Vec<Effect>) {
        self.ping_at(self.addressee(node), seq, &[], out);
    }

    fn ping_at(&self, to: Addressee, seq: u64, moved: &[(NodeId, BusAddress)], out: &mut Vec<Effect>) {
        let news =
            News { incarnation: self.record.boot.0 << 32, offset: self.membership.offset, ..News::default() };
        let peer = Peer::Node(to.node);
        let envelope = Envelope { moved: moved.to_vec(), ..self.envelope(Some(to)) };
        out.push(Effect::Send { to: peer, packet: self.packet_in(envelope, Message::Ping { seq, news }) });
    }
}
