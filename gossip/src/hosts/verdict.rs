//! What a process does when others take it for its node, for a twin (H6), or for one with an older folder (H7).

use crate::admin::{Command, Outcome, Refusal, Request};
use crate::config::Mutation;
use crate::core::Core;
use crate::effect::{Effect, Event};
use crate::marks::Mark;
use crate::quorum::Role;
use crate::wire::Packet;
use crate::wire::envelope::{BusAddress, Stage, Verdict};
use proto::{Boot, Mono, NodeId, Now, StoreId};

/// Choice: each generation costs a full sync, and no process makes a million.
const GENERATIONS_PER_START_MAX: u64 = 1 << 20;

impl Core {
    /// What the sender says of this very process.
    pub(super) fn verdict_in(&self, packet: &Packet) -> Option<Verdict> {
        let (run, verdict) = packet.addressee().filter(|to| to.node == self.record.node)?.verdict?;
        (run == self.hosts.run).then_some(verdict)
    }

    /// H1: a node that announces no address keeps the listed one if it is reached there. Else it takes that at which it was accepted.
    pub(crate) fn learn_address(&mut self, now: Now, packet: &Packet) {
        let me = self.record.node;
        let Some(to) = packet.addressee().filter(|to| to.node == me && self.address.ip.is_empty()) else {
            return;
        };
        let is_listed =
            self.record.topology.member(me).is_some_and(|member| member.address.ip == to.address.ip);
        if is_listed || self.verdict_in(packet) == Some(Verdict::Accepted) {
            self.address.ip.clone_from(&to.address.ip);
            self.next_self_check = now.mono;
        }
    }

    /// For packets that were admitted. A process that most voters have accepted goes on, whatever one node says.
    pub(crate) fn heed_verdict(&mut self, now: Now, packet: &Packet, out: &mut Vec<Effect>) {
        let is_starting = self.hosts.stage == Stage::Starting;
        match self.verdict_in(packet) {
            Some(Verdict::Twin) if !self.mutated(Mutation::H6) => {
                let is_news = self.own_twin(now.mono).is_none();
                self.hosts.called_twin = Some(now.mono);
                if is_starting {
                    self.halt(out);
                }
                out.extend(self.own_twin(now.mono).filter(|_| is_news).map(Effect::Log));
            }
            Some(Verdict::Outdated(boot)) if is_starting && boot >= self.record.boot => {
                self.renew_store(now, boot, out)
            }
            _ if is_starting && self.knows_us(packet.from) && self.is_known_to_voters() => {
                self.hosts.stage = Stage::Accepted;
            }
            _ => {}
        }
    }

    fn halt(&mut self, out: &mut Vec<Effect>) {
        self.marks.hit(Mark::H6Halted);
        (self.hosts.stage, self.tenure, self.role) = (Stage::Halted, None, Role::Follower);
        self.refuse_all(Refusal::Twin, out);
        out.push(Effect::Publish);
    }

    /// A twin explains itself, and reminds the voters that it runs.
    pub(crate) fn step_halted(&mut self, now: Now, event: Event, out: &mut Vec<Effect>) {
        if let Event::Command { token, command } = event {
            let result = match command {
                Command::Decide(Request::Explain(_)) => {
                    Ok(Outcome::Explained(self.explain_more(now, Vec::new())))
                }
                _ => Err(Refusal::Twin),
            };
            out.push(Effect::Answer { token, result });
        }
        if now.mono >= self.next_self_check {
            self.next_self_check = now.mono + self.times.upkeep_period;
            self.say_hello(out);
        }
    }

    /// H7: the folder lacks votes and writes that were given in its name. So it is another store (A8) and another copy (D7).
    fn renew_store(&mut self, now: Now, heard: Boot, out: &mut Vec<Effect>) {
        if self.mutated(Mutation::H7) {
            return;
        }
        self.marks.hit(Mark::H7Outdated);
        self.hosts.restored = Some(now.mono);
        self.refuse_all(Refusal::Changed, out);
        // Nobody could give the only voter its vote back.
        if !self.is_only_voter() {
            (self.record.store, self.record.accepted) = (StoreId(self.rng.draw()), None);
        }
        let own = std::mem::replace(&mut self.record.boot, Boot(heard.0.min(u32::MAX.into()) + 1));
        (self.tenure, self.next_self_check) = (None, now.mono);
        self.step_down(now);
        self.promises.hear(self.record.node, self.record.store, self.record.boot);
        // A primary takes a lower generation for an earlier one.
        let skipped = self.record.boot.0.saturating_sub(own.0) * GENERATIONS_PER_START_MAX;
        self.record.generation.0 = self.record.generation.0.wrapping_add(skipped);
        self.end_generation(out);
        out.push(Effect::Adopted(self.record.topology.clone()));
        out.push(Effect::Tell(format!(
            "Node {} was started from an older copy of its directory: this is its start {own}, and start {heard} was heard before. It \
             goes on as a new copy of its shard, and votes again when the voters have agreed (H7)",
            self.record.node
        )));
    }

    /// Says so if others take this process for a twin.
    pub(crate) fn own_twin(&self, now: Mono) -> Option<String> {
        self.hosts.called_twin.filter(|at| self.is_halted() || now < *at + self.times.wait)?;
        Some(format!(
            "This process is a twin: node {} runs elsewhere, on a copy of the same directory. The cluster ignores this process. Stop it. \
             To make it a new node, start it with an empty directory (H6)",
            self.record.node
        ))
    }

    /// Twins of other members, with a sentence for each.
    pub(crate) fn twins(&self) -> impl Iterator<Item = (NodeId, String)> {
        let twins = self.hosts.claims.iter().filter(|(_, claim)| claim.is_twin());
        twins.map(|((node, _), claim)| (*node, self.twin_text(*node, &claim.found_at())))
    }

    pub(super) fn log_twins(&mut self, out: &mut Vec<Effect>) {
        let mut news = Vec::new();
        for ((node, _), claim) in self.hosts.claims.iter_mut().filter(|(_, c)| c.is_twin() && !c.is_logged) {
            claim.is_logged = true;
            news.push((*node, claim.found_at()));
        }
        out.extend(news.iter().map(|(node, at)| Effect::Log(self.twin_text(*node, at))));
    }

    fn twin_text(&self, node: NodeId, at: &BusAddress) -> String {
        let name = self.record.topology.place_of(node);
        format!(
            "{name} has a twin: the process with the cluster bus at {at} runs on a copy of its directory. The cluster ignores that \
             process. Stop it (H6)"
        )
    }
}
