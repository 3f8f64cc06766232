//! Which process speaks for a member (H4): a restart, a move, a twin or an older folder.

use super::{Claim, Process};
use crate::config::Mutation;
use crate::core::Core;
use crate::marks::Mark;
use crate::topology::{Address, MEMBERS_MAX, Primary};
use crate::wire::envelope::{BusAddress, Envelope, Stage, Verdict};
use crate::wire::{Message, Packet};
use proto::{Mono, NodeId};

/// So often the accepted process is asked before its silence counts: this node may have stood still itself.
const ROUNDS_MIN: u32 = 3;
/// Numbers of these pings: above those of failure detection, below those of requests that are held.
const SEQ_MIN: u64 = 1 << 62;

enum Judgement {
    /// The accepted process, or a later one at its address.
    Stays,
    /// Another process takes its place, although it may still run.
    Moved,
    Waits(Option<Verdict>),
    /// It was sent before what was heard already.
    Late,
}

impl Core {
    /// Whether a packet in the name of another member counts. Notes where its sender is.
    pub(crate) fn admit(&mut self, now: Mono, source: Option<&str>, packet: &Packet) -> bool {
        let topo = self.record.topology.clone();
        let listed = &topo.member(packet.from).expect("the caller has looked").address;
        let address = self.address_of_sender(source, packet, listed);
        let Some(envelope) = &packet.envelope else {
            let known = self.hosts.accepted.get(&packet.from);
            if known.is_none_or(|known| known.store != packet.store || known.boot <= packet.boot) {
                self.accept(now, source, packet, address, listed);
            }
            return true;
        };
        self.note_rumoured(&envelope.moved);
        match self.judge(now, source, (packet, envelope), &address, listed) {
            Judgement::Stays => {}
            Judgement::Moved if self.mutated(Mutation::H5) => {}
            Judgement::Moved => {
                self.marks.hit(Mark::H4Moved);
                self.promises.hear_elsewhere(Primary {
                    node: packet.from,
                    boot: packet.boot,
                    store: packet.store,
                });
                self.vote.mask_dirty = true;
            }
            Judgement::Waits(verdict) => {
                self.note_claim(now, source, (packet, envelope), address, verdict);
                return false;
            }
            Judgement::Late => return false,
        }
        self.accept(now, source, packet, address, listed);
        true
    }

    fn address_of_sender(&self, source: Option<&str>, packet: &Packet, listed: &Address) -> BusAddress {
        let known = self.hosts.accepted.get(&packet.from);
        let mut address = packet.envelope.as_ref().map_or_else(|| BusAddress::of(listed), |e| e.from.clone());
        if address.ip.is_empty() {
            // A host may be reached at another address than its packets come from.
            let same_host = known.filter(|known| known.source.as_deref() == source);
            address.ip = same_host.map_or(source.unwrap_or_default(), |known| &known.address.ip).into();
        }
        address
    }

    fn judge(
        &self,
        now: Mono,
        source: Option<&str>,
        (packet, envelope): (&Packet, &Envelope),
        address: &BusAddress,
        listed: &Address,
    ) -> Judgement {
        if envelope.stage == Stage::Halted {
            return Judgement::Waits(Some(Verdict::Twin));
        }
        let claim = self.hosts.claims.get(&(packet.from, envelope.run));
        let was_asked = claim.is_some_and(|claim| claim.rounds_unanswered >= ROUNDS_MIN);
        let is_silent =
            |since: Mono| was_asked && now >= since + self.times.wait || self.mutated(Mutation::H4);
        let Some(known) = self.hosts.accepted.get(&packet.from) else {
            return match address.is(listed) || listed.ip.is_empty() {
                true => Judgement::Stays,
                false if is_silent(self.hosts.began) => Judgement::Moved,
                false => Judgement::Waits(None),
            };
        };
        if known.run == Some(envelope.run) {
            return if packet.boot >= known.boot { Judgement::Stays } else { Judgement::Late };
        }
        // Two processes cannot listen at one address.
        let is_in_place = known.address == *address && known.source.as_deref() == source;
        let has_ended = known.stage == Stage::Ending && now >= known.heard + self.times.leader_period;
        let is_gone = has_ended || is_silent(known.heard);
        let is_chosen = address.is(listed) && !known.address.is(listed);
        let is_new_store =
            packet.store != known.store && !self.hosts.retired.contains(&(packet.from, packet.store));
        if is_new_store || packet.boot > known.boot {
            return match is_in_place {
                true => Judgement::Stays,
                false if is_gone || is_chosen => Judgement::Moved,
                false => Judgement::Waits(None),
            };
        }
        // Most voters know it, so the higher number was that of a twin which only few have heard.
        let is_node = envelope.stage == Stage::Accepted && claim.is_some_and(|claim| claim.is_alive);
        if is_node && (is_gone || is_chosen) {
            return Judgement::Moved;
        }
        Judgement::Waits((is_in_place || is_gone).then_some(Verdict::Outdated(known.boot)))
    }

    fn accept(
        &mut self,
        now: Mono,
        source: Option<&str>,
        packet: &Packet,
        address: BusAddress,
        listed: &Address,
    ) {
        let envelope = packet.envelope.as_ref();
        let (run, stage) = (envelope.map(|e| e.run), envelope.map(|e| e.stage).unwrap_or_default());
        let is_settled = address.is(listed) && stage != Stage::Ending;
        let claim = run.and_then(|run| self.hosts.claims.remove(&(packet.from, run)));
        if let Some(Claim { store, .. }) = claim
            && store != packet.store
        {
            self.hosts.retired.insert((packet.from, store));
        }
        self.answer_claims(packet.from, is_settled.then_some(&packet.message));
        let same = self.hosts.accepted.get(&packet.from).filter(|known| known.run == run);
        let knew_us = same.is_some_and(|known| known.knows_us);
        let process = Process {
            store: packet.store,
            boot: packet.boot,
            run,
            address,
            source: source.map(String::from),
            listed: BusAddress::of(listed),
            first_heard: same
                .filter(|known| known.boot == packet.boot)
                .map_or(now, |known| known.first_heard),
            heard: now,
            stage,
            shape: envelope.and_then(|e| e.shape),
            is_spare: envelope.is_some_and(|e| e.is_spare),
            has_copy: envelope.is_none_or(|e| e.has_copy),
            // Earlier releases accept any process.
            knows_us: knew_us || envelope.is_none() || self.verdict_in(packet) == Some(Verdict::Accepted),
        };
        self.hosts.changes += u64::from(same.is_none_or(|known| known.address != process.address));
        self.hosts.accepted.insert(packet.from, process);
    }

    /// The accepted process was heard. H6: if it answers a ping that was sent because of a claim, both processes run.
    fn answer_claims(&mut self, node: NodeId, message: Option<&Message>) {
        for (_, claim) in self.hosts.claims.range_mut((node, 0)..=(node, u64::MAX)) {
            claim.rounds_unanswered = 0;
            if matches!(message, Some(Message::Pong { seq, .. }) if *seq == claim.seq) {
                claim.verdict = Some(Verdict::Twin);
            }
        }
    }

    fn note_claim(
        &mut self,
        now: Mono,
        source: Option<&str>,
        (packet, envelope): (&Packet, &Envelope),
        address: BusAddress,
        verdict: Option<Verdict>,
    ) {
        let (claims, key) = (&mut self.hosts.claims, (packet.from, envelope.run));
        if claims.len() >= 2 * MEMBERS_MAX && !claims.contains_key(&key) {
            // It says so again, and claims that are not repeated make room.
            return;
        }
        let claim = claims.entry(key).or_insert_with(|| Claim {
            store: packet.store,
            address: BusAddress::default(),
            source: source.map(String::from),
            heard: now,
            seq: SEQ_MIN | (self.rng.draw() >> 2),
            rounds_unanswered: 0,
            is_alive: false,
            verdict: None,
            is_logged: false,
        });
        (claim.address, claim.heard, claim.verdict) = (address, now, verdict.or(claim.verdict));
        let is_answer = matches!(packet.message, Message::Pong { seq, .. } if seq == claim.seq);
        claim.is_alive |= is_answer || envelope.stage == Stage::Halted;
    }
}
