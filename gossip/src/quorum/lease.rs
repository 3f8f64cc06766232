//! Leases, on both sides. Chapter 4.2.
//!
//! Invariant: a primary counts a lease from when it sent the request, a voter from when it received it (W1, W13).
//! Invariant: the voter says how long its promise runs, and the lease is a share of that, however the two are configured (W14).

use super::Role;
use super::confirmed::OwnConfirmed;
use crate::config::Mutation;
use crate::core::Core;
use crate::effect::Effect;
use crate::marks::Mark;
use crate::topology::{Primary, Voter};
use crate::wire::Message;
use proto::{Boot, Epoch, Mono, NodeId, Now, ShardId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The primary's side: one term of this very process.
#[derive(Debug)]
pub(crate) struct Tenure {
    pub shard: ShardId,
    pub epoch: Epoch,
    pub began: Mono,
    /// Newest grant of each voter.
    grants: BTreeMap<Voter, Grant>,
    /// When the newest request was sent that each voter has answered (W16).
    heard: BTreeMap<NodeId, Mono>,
    /// When the present voters were asked first.
    asked: Mono,
    pub lease_until: Mono,
    pub next_request: Mono,
    /// Released: it never serves again in this term (W11).
    pub is_stepping: bool,
    cfg: Epoch,
    pub confirmed: OwnConfirmed,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    sent: Mono,
    lease: Duration,
}

/// A hand-over in progress at the primary.
#[derive(Debug)]
pub(crate) struct Draining {
    /// Who asked; `None` for our own shutdown.
    pub to: Option<NodeId>,
    pub token: Option<u64>,
    pub deadline: Mono,
    pub is_done: bool,
}

impl Tenure {
    /// Three tries in the shortest lease that a voter gives.
    fn period(&self, longest: Duration) -> Duration {
        self.grants.values().map(|g| g.lease / 3).fold(longest, Duration::min)
    }
}

impl Core {
    /// Begins, continues or ends the term as the topology says.
    pub(crate) fn take_up_tenure(&mut self, now: Now, out: &mut Vec<Effect>) {
        let topo = self.record.topology.clone();
        // W1, D12: the topology must name this process; a restarted primary is nothing.
        let term = topo.tenure_of(self.me()).filter(|shard| self.void_term != Some(shard.epoch));
        let Some(shard) = term else {
            if let Some(tenure) = self.tenure.take() {
                // For as long as it had a lease this copy was the one that others followed.
                self.followed = self.followed.max(Some(tenure.lease_until.min(now.mono)));
            }
            self.end_draining(out);
            return;
        };
        match &mut self.tenure {
            Some(tenure) if tenure.shard == shard.id && tenure.epoch == shard.epoch => {
                if tenure.cfg != topo.cfg {
                    // W5: grants of the former configuration count no more; the lease they gave does.
                    tenure.cfg = topo.cfg;
                    tenure.grants.clear();
                    tenure.confirmed.repeat_at = now.mono;
                    (tenure.heard, tenure.asked) = (BTreeMap::new(), now.mono);
                    tenure.next_request = now.mono;
                }
            }
            _ => {
                let shutdown = self.draining.take().and_then(|draining| draining.token);
                self.tenure = Some(Tenure {
                    shard: shard.id,
                    epoch: shard.epoch,
                    began: now.mono,
                    grants: BTreeMap::new(),
                    heard: BTreeMap::new(),
                    asked: now.mono,
                    lease_until: Mono(0),
                    next_request: now.mono,
                    is_stepping: false,
                    cfg: topo.cfg,
                    confirmed: OwnConfirmed::default(),
                });
                let is_whole = shard.contains_in_sync(self.record.node, self.record.generation);
                if shard.strict && !is_whole && !self.mutated(Mutation::D6) {
                    // D16: what I hold is not what the set was promised.
                    self.release_tenure(out);
                }
                if let Some(token) = shutdown {
                    self.end_without_heir(token, out);
                }
            }
        }
        // W7: the first request leaves in the step that adopts.
        self.tick_tenure(now, out);
    }

    pub(crate) fn tick_tenure(&mut self, now: Now, out: &mut Vec<Effect>) {
        let Some(tenure) = &mut self.tenure else { return };
        if now.mono >= tenure.next_request && tenure.is_stepping {
            // Until it is decided who follows: the message may have been lost, and without it the voters wait for the lease to end.
            tenure.next_request = now.mono + self.times.request_retry;
            self.tell_release(out);
        } else if now.mono >= tenure.next_request {
            // W7: clients wait for the first lease, and a voter may hear of the term only after the first request.
            let is_first = tenure.lease_until == Mono(0) && now.mono < tenure.began + self.times.lease_period;
            let period = if is_first { self.times.resend } else { self.times.lease_period };
            tenure.next_request = now.mono + tenure.period(period);
            let (epoch, sent) = (tenure.epoch, now.mono);
            let (heard, asked) = (tenure.heard.clone(), tenure.asked);
            for voter in self.record.topology.voters.clone() {
                let heard = Some(heard.get(&voter.node).copied().unwrap_or(asked));
                self.send(voter.node, Message::LeaseReq { tenure: epoch, sent, heard }, out);
            }
            self.tell_confirmed(now.mono, out);
        }
    }

    /// W11: gives the lease back and never serves again in this term.
    pub(crate) fn release_tenure(&mut self, out: &mut Vec<Effect>) {
        let Some(tenure) = &mut self.tenure else { return };
        tenure.is_stepping = true;
        // It is said again soon.
        tenure.next_request = Mono(0);
        // The data plane stops before the voters hear that it has.
        out.push(Effect::Publish);
        self.tell_release(out);
    }

    /// Voters whose grant, if there ever was one, has run out.
    pub(crate) fn voters_without_grant(&self, now: Mono) -> Vec<NodeId> {
        let Some(tenure) = &self.tenure else { return Vec::new() };
        let is_open = |v: &&Voter| tenure.grants.get(v).is_none_or(|grant| now >= grant.sent + grant.lease);
        self.record.topology.voters.iter().filter(is_open).map(|v| v.node).collect()
    }

    fn tell_release(&mut self, out: &mut Vec<Effect>) {
        let Some(tenure) = &self.tenure else { return };
        let message = Message::Release { boot: self.record.boot, tenure: tenure.epoch };
        for voter in self.record.topology.voters.clone() {
            self.send(voter.node, message.clone(), out);
        }
    }

    pub(crate) fn on_lease_req(
        &mut self,
        now: Now,
        process: Primary,
        tenure: Epoch,
        (sent, heard): (Mono, Option<Mono>),
        out: &mut Vec<Effect>,
    ) {
        let topo = self.record.topology.clone();
        if !self.is_voter() || topo.is_closed() {
            return;
        }
        let own = self.shard_of(process.node).and_then(|shard| topo.shard(shard.id));
        let Some(shard) = own.filter(|s| s.primary == process && s.epoch == tenure) else {
            self.marks.hit(Mark::NotPrimary);
            return;
        };
        if self.promises.is_dead(process) || self.promises.is_released(process, tenure) {
            return;
        }
        if let Some((_, next)) = &self.record.accepted
            && !self.mutated(Mutation::W4)
        {
            // W4: what I have voted for may be decided already.
            let is_replaced = next.shard(shard.id).is_none_or(|s| s.primary != process);
            if next.voters != topo.voters || is_replaced || next.is_closed() {
                self.marks.hit(Mark::W4Refuse);
                return;
            }
        }
        if self.promises.is_condemned(process, topo.ver, now.mono) && !self.mutated(Mutation::W4) {
            // W9
            self.marks.hit(Mark::W9Condemned);
            return;
        }
        if self.promises.is_free(shard, now.mono) {
            self.vote.mask_dirty = true;
        }
        let wait = self.promise_length();
        // W16: a promise that its holder does not hear of only keeps others from serving.
        let is_heard = heard.is_none_or(|at| sent.since(at) <= self.lease_of(wait));
        match is_heard {
            true => self.vote.deaf.remove(&process.node),
            false => self.vote.deaf.insert(process.node),
        };
        let wait_us = if is_heard || self.mutated(Mutation::W16) {
            self.promises.promise(process, now.mono + wait);
            wait.as_micros() as u64
        } else {
            self.marks.hit(Mark::W16Unheard);
            0
        };
        let message =
            Message::LeaseAck { boot: process.boot, tenure, sent, cfg: topo.cfg, wait_us: Some(wait_us) };
        self.send(process.node, message, out);
    }

    /// W15: as configured, but never for longer than was decided, nor than what this voter has accepted says.
    pub(crate) fn promise_length(&self) -> Duration {
        let accepted = self.record.accepted.as_ref().and_then(|(_, next)| next.longest_promise());
        let bounds = [self.record.topology.longest_promise(), accepted];
        let bounds = bounds.into_iter().flatten().filter(|_| !self.mutated(Mutation::W15));
        bounds.fold(self.times.wait, Duration::min)
    }

    /// What a promise of this length is worth to its holder (W13).
    fn lease_of(&self, wait: Duration) -> Duration {
        wait * self.config.lease_percent / 100
    }

    pub(crate) fn on_lease_ack(
        &mut self,
        now: Now,
        from: Voter,
        (boot, epoch, sent, cfg): (Boot, Epoch, Mono, Epoch),
        wait_us: Option<u64>,
    ) {
        let lease = match wait_us {
            // W14
            Some(us) if !self.mutated(Mutation::W14) => self.lease_of(Duration::from_micros(us)),
            _ => self.times.lease,
        };
        let topo = self.record.topology.clone();
        let needed = self.votes_needed();
        let skips_cfg = self.mutated(Mutation::W5);
        let counts_receipt = self.mutated(Mutation::W1Receipt);
        let Some(tenure) = &mut self.tenure else { return };
        // W1: sends before the term began do not count; nor do those of the future.
        if boot != self.record.boot || epoch != tenure.epoch || sent < tenure.began || sent > now.mono {
            return;
        }
        let heard = tenure.heard.entry(from.node).or_default();
        *heard = (*heard).max(sent);
        if wait_us == Some(0) {
            // It knows now that we hear it, or will with the next request.
            tenure.next_request = now.mono;
            return;
        }
        // W5: the granter must know the configuration under which I count it.
        if (cfg != topo.cfg || !topo.voters.contains(&from)) && !skips_cfg {
            self.marks.hit(Mark::W5OtherCfg);
            return;
        }
        let granted = if counts_receipt { now.mono } else { sent };
        let grant = Grant { sent: granted, lease };
        let newest = tenure.grants.entry(from).or_insert(grant);
        if newest.sent <= granted {
            *newest = grant;
        }
        let mut ends: Vec<Mono> = tenure.grants.values().map(|g| g.sent + g.lease).collect();
        ends.sort_unstable_by(|a, b| b.cmp(a));
        if let Some(end) = ends.get(needed - 1) {
            tenure.lease_until = tenure.lease_until.max(*end);
        }
        let period = tenure.period(self.times.lease_period);
        tenure.next_request = tenure.next_request.min(now.mono + period);
    }

    pub(crate) fn on_release(&mut self, process: Primary, tenure: Epoch) {
        let topo = &self.record.topology;
        let Some(shard) = topo.tenure_of(process) else { return };
        // W11: a late copy of an old release says nothing about the present term.
        if shard.epoch == tenure {
            self.promises.release(process, tenure);
        } else if self.mutated(Mutation::W11) {
            self.promises.release(process, shard.epoch);
        } else {
            self.marks.hit(Mark::W11Late);
            return;
        }
        self.vote.mask_dirty = true;
    }

    /// Recomputes the mask of primaries that may be replaced as far as this voter is concerned (W8).
    pub(crate) fn refresh_mask(&mut self, now: Now) -> bool {
        let topo = &self.record.topology;
        let mut mask = vec![0u64; topo.shards.len().div_ceil(64)];
        let mut next = None;
        for (i, shard) in topo.shards.iter().enumerate() {
            let free_at = self.promises.free_at(shard);
            if free_at <= now.mono {
                mask[i / 64] |= 1 << (i % 64);
                if self.promises.is_dead(shard.primary) {
                    self.marks.hit(Mark::W10Void);
                }
            } else {
                next = Some(next.map_or(free_at, |n: Mono| n.min(free_at)));
            }
        }
        (self.vote.mask_at, self.vote.mask_dirty) = (next, false);
        let has_changed = mask != self.vote.mask;
        self.vote.mask = mask;
        has_changed
    }

    /// Pushes the mask when it changes: an expiring promise is an event because it is made one.
    pub(crate) fn tick_vote(&mut self, now: Now, out: &mut Vec<Effect>) {
        if !self.is_voter() {
            return;
        }
        let is_due = self.vote.mask_at.is_some_and(|at| now.mono >= at);
        if (self.vote.mask_dirty || is_due) && self.refresh_mask(now) {
            if let Role::Leader(leader) = &mut self.role {
                leader.is_stirred = true;
                if let Some(proposal) = &mut leader.proposal
                    && proposal.waits.remove(&self.record.node).is_some()
                {
                    proposal.resend_at = now.mono;
                }
            } else {
                self.send_lead_ack(out);
            }
        }
    }

    pub(crate) fn vote_deadline(&self) -> Mono {
        if self.is_voter() { self.vote.mask_at.unwrap_or(Mono(u64::MAX)) } else { Mono(u64::MAX) }
    }
}
