//! Members that decide nothing yet (A14): who joined by its own MEET is a guest until a member agrees to it, or until it
//! has shown that it knows a password of the cluster.
//!
//! Why a setting names them: releases before version 3 keep settings, so that no node loses sight of a guest.

use super::apply::{Change, Verdict, successor};
use super::{Outcome, Refusal, Request};
use crate::core::Core;
use crate::effect::Effect;
use crate::quorum::Pending;
use crate::topology::{Ballot, SETTINGS_MAX, Topology};
use hmac::{Hmac, KeyInit, Mac};
use proto::{NodeId, Now, StoreId};
use sha2::Sha256;
use std::sync::Arc;

/// Guests of one cluster; more are not let in. They may not fill the room for settings.
const GUESTS_MAX: usize = SETTINGS_MAX / 2;
/// Passwords that a node shows or compares.
pub const PASSWORDS_MAX: usize = 16;
const PREFIX: &str = "cluster-guest-";
/// Value of the setting of a node that joined alone; else it names the first node of those that joined together.
const ALONE: &str = "yes";

/// The setting that makes a member a guest.
pub(crate) fn name(node: NodeId) -> String {
    format!("{PREFIX}{node}")
}

impl Topology {
    /// Whether this member decides nothing yet.
    pub fn is_guest(&self, node: NodeId) -> bool {
        self.guests() > 0 && self.setting(&name(node)).is_some()
    }
    pub fn guests(&self) -> usize {
        self.settings.iter().filter(|(name, _)| name.starts_with(PREFIX)).count()
    }
    /// Who came together is agreed to together.
    fn agree_to(&mut self, node: NodeId) {
        let Some(came_with) = self.setting(&name(node)).map(String::from) else { return };
        let name = name(node);
        let is_met = |n: &str, with: &str| {
            n == name || n.starts_with(PREFIX) && came_with != ALONE && with == came_with
        };
        self.settings.retain(|(n, with)| !is_met(n, with));
    }
    /// Who has left is no guest any more.
    fn forget_guests(&mut self) {
        let members: Vec<String> = self.members.iter().map(|m| name(m.id)).collect();
        self.settings.retain(|(name, _)| !name.starts_with(PREFIX) || members.contains(name));
    }
}

/// What a guest may ask for: its own place, and what the shard that it serves needs.
fn may_ask(topo: &Topology, guest: NodeId, request: &Request) -> bool {
    match request {
        Request::Member(member) => member.id == guest,
        Request::Replicate { node, .. } | Request::Forget { node } | Request::Prove { node, .. } => {
            *node == guest
        }
        Request::Drop { by, .. } | Request::Add { by, .. } | Request::Strict { by, .. } => *by == guest,
        Request::HandOver { shard, .. } => topo.shard(*shard).is_some_and(|s| s.primary.node == guest),
        // Whom it brings is a guest too.
        Request::Join(_) => true,
        _ => false,
    }
}

/// To whom the asker gives a role, and so agrees.
fn given_a_role(topo: &Topology, asker: NodeId, request: &Request) -> Vec<NodeId> {
    match request {
        Request::Migrating { target, .. } => vec![*target],
        Request::Replicate { node, target } if *node == asker => vec![*target],
        Request::SlotTo { node, .. } => vec![*node],
        Request::MoveStart { to, .. } => topo.shard(*to).map(|s| s.primary.node).into_iter().collect(),
        Request::Voters { nodes } => nodes.clone(),
        _ => Vec::new(),
    }
}

/// CLUSTER MEET of a guest, given at a member.
pub(crate) fn agree(topo: &Topology, node: NodeId, ballot: Ballot) -> Verdict {
    topo.member(node).ok_or(Refusal::UnknownNode)?;
    if !topo.is_guest(node) {
        return Ok(Change::Nothing(Outcome::Done));
    }
    let mut next = successor(topo, ballot);
    next.agree_to(node);
    Ok(Change::Next(Box::new(next), Outcome::Done))
}

/// Shows that a node knows a password without saying it. Of no use to another node or another store.
fn proof(password: &[u8], topo: &Topology, node: NodeId, store: StoreId) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(password).expect("any length will do");
    mac.update(b"shoal: a member of ");
    [&topo.cluster.0[..], &node.0, &store.0.to_le_bytes()].iter().for_each(|part| mac.update(part));
    mac
}

impl Core {
    /// Whether the asker is a guest that may not ask for this.
    pub(crate) fn is_beyond_guest(&self, pending: &Pending) -> bool {
        let (topo, from) = (&self.record.topology, pending.from.node);
        if !topo.is_guest(from) {
            return false;
        }
        match &pending.request {
            Request::Prove { node, proofs } if *node == from => !self.is_proven(*node, proofs),
            request => !may_ask(topo, from, request),
        }
    }

    fn is_proven(&self, node: NodeId, proofs: &[[u8; 32]]) -> bool {
        let topo = &self.record.topology;
        let Some(member) = topo.member(node) else { return false };
        let fits = |password: &Vec<u8>| {
            let mac = proof(password, topo, node, member.store);
            proofs.iter().take(PASSWORDS_MAX).any(|proof| mac.clone().verify_slice(proof).is_ok())
        };
        self.config.passwords.iter().any(fits)
    }

    /// What a decision means for guests.
    pub(crate) fn note_guests(
        &self,
        old: &Topology,
        next: &mut Topology,
        pending: &Pending,
    ) -> Result<(), Refusal> {
        next.forget_guests();
        match &pending.request {
            Request::Join(join) if self.config.has_guests && next.member(join.member.id).is_some() => {
                let new = next.members.iter().map(|m| m.id).filter(|id| old.member(*id).is_none());
                let with = join.part.as_ref().map_or(ALONE.into(), |_| join.member.id.to_string());
                let guests: Vec<(String, String)> = new.map(|id| (name(id), with.clone())).collect();
                if next.guests() + guests.len() > GUESTS_MAX {
                    return Err(Refusal::TooMany);
                }
                next.settings.extend(guests);
                next.settings.sort();
            }
            request if !old.is_guest(pending.from.node) => {
                given_a_role(old, pending.from.node, request).into_iter().for_each(|n| next.agree_to(n));
            }
            _ => {}
        }
        Ok(())
    }

    /// The operator has taken the passwords away, or has set a secret: whoever is here belongs here.
    pub(crate) fn make_guests_members(
        &mut self,
        now: Now,
        topo: &Topology,
        ballot: Ballot,
        out: &mut Vec<Effect>,
    ) -> bool {
        if self.config.has_guests || topo.guests() == 0 {
            return false;
        }
        let mut next = successor(topo, ballot);
        next.settings.retain(|(name, _)| !name.starts_with(PREFIX));
        self.propose(now, Arc::new(next), Vec::new(), out);
        true
    }

    /// A guest that knows passwords shows it.
    pub(crate) fn prove(&mut self, now: Now, out: &mut Vec<Effect>) {
        let (topo, node) = (self.record.topology.clone(), self.record.node);
        let Some(member) = topo.member(node).filter(|_| topo.is_guest(node)) else { return };
        let proofs = self.config.passwords.iter().take(PASSWORDS_MAX);
        let proofs: Vec<[u8; 32]> =
            proofs.map(|p| proof(p, &topo, node, member.store).finalize().into_bytes().into()).collect();
        if !proofs.is_empty() {
            self.submit_own(now, Request::Prove { node, proofs }, out);
        }
    }
}
