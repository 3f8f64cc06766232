//! The control plane of one node: what the driver feeds with events and whose effects it carries out in order.
//!
//! Invariant: `step` reads no clock and keeps no promise that is not in its effects before it is relied upon.

use crate::admin::{Command, Meets, Submissions};
use crate::care::{CopyState, Vitals};
use crate::config::{Config, DataClass, DataPolicy, Mutation, Times};
use crate::effect::{Effect, Event, Peer};
use crate::hosts::Hosts;
use crate::marks::{Mark, Marks};
use crate::membership::{Mail, Membership};
use crate::promises::Promises;
use crate::quorum::{Ack, Draining, Role, Spread, Tenure, Vote};
use crate::record::Record;
use crate::rng::Rng;
use crate::seeds::Seeds;
use crate::topology::{Address, Ballot, ClusterId, Member, PROMISE_SETTING, Primary, Shard, Topology, Voter};
use crate::wire::envelope::{Envelope, Stage};
use crate::wire::v3::Position;
use crate::wire::{Message, Packet};
use proto::{Boot, Epoch, Generation, Mono, NodeId, Now, Offset, ShardId, SlotRange, StoreId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// See the module's head. One per node; not shared.
#[derive(Debug)]
pub struct Core {
    pub(crate) config: Config,
    pub(crate) data_policy: DataPolicy,
    /// `cluster-require-full-coverage no`
    pub(crate) allows_partial_coverage: bool,
    /// This process has started from restored files (H10).
    pub(crate) is_restored: bool,
    pub(crate) times: Times,
    pub(crate) rng: Rng,
    pub(crate) marks: Marks,
    /// What a restart would find once all effects so far are carried out.
    pub(crate) record: Record,
    /// Of `record.topology`.
    pub(crate) hash: u64,
    pub(crate) spread: Spread,
    pub(crate) promises: Promises,
    pub(crate) vote: Vote,
    pub(crate) role: Role,
    pub(crate) election_at: Mono,
    pub(crate) round_seen: u64,
    pub(crate) tenure: Option<Tenure>,
    pub(crate) draining: Option<Draining>,
    pub(crate) membership: Membership,
    pub(crate) submissions: Submissions,
    pub(crate) meets: Meets,
    pub(crate) hosts: Hosts,
    pub(crate) seeds: Seeds,
    pub(crate) position: Position,
    /// Until when our copy is known to have followed its primary in this life of the process (D19).
    pub(crate) followed: Option<Mono>,
    /// A term that names this process, which does not take it up (D16).
    pub(crate) void_term: Option<Epoch>,
    /// Members that did not answer this leader though they live; it does not give way for them again until then (A13).
    pub(crate) gave_way: BTreeMap<NodeId, Mono>,
    pub(crate) address: Address,
    pub(crate) stopped: Vec<SlotRange>,
    pub(crate) next_self_check: Mono,
    /// What this node says of itself, and when it says it again.
    pub(crate) vitals: Vitals,
    pub(crate) next_vitals: Mono,
    pub(crate) vitals_until: Mono,
    /// When replicas of this node last said that they are ill.
    pub(crate) ill_replicas: BTreeMap<NodeId, Mono>,
    /// Since when this replica has had no copy with which it could take over, and whether its vitals say so.
    pub(crate) no_copy_since: Option<Mono>,
    pub(crate) reports_no_copy: bool,
    /// A19
    pub(crate) is_loading: bool,
    /// The index of each member's shard, in the topology with this hash.
    shard_index: (u64, BTreeMap<NodeId, usize>),
}

/// What a node knows when it starts.
#[derive(Clone, Debug, Default)]
pub struct Start {
    /// From the store; `None` for a node that has none yet.
    pub record: Option<Record>,
    /// How far the recovered log reaches; `None` when nothing was recovered.
    pub recovered: Option<(Epoch, Offset)>,
    /// Entropy, drawn by the caller.
    pub seed: u64,
}

impl Core {
    /// Panics when the configured times break W13.
    pub fn new(config: Config, start: Start, now: Now, out: &mut Vec<Effect>) -> Core {
        Core::open(config, start, false, now, out)
    }

    pub(crate) fn open(
        config: Config,
        start: Start,
        is_loading: bool,
        now: Now,
        out: &mut Vec<Effect>,
    ) -> Core {
        let mut rng = Rng::new(start.seed);
        let times = Times::of(&config);
        let is_restart = start.record.is_some();
        let mut record = match start.record {
            Some(old) => Record { boot: Boot(old.boot.0 + 1), ..old },
            None => first_record(&config, &mut rng),
        };
        if is_restart && !is_loading {
            record.judge_copy(config.data_class, start.recovered);
        }
        let position = record.position_of(start.recovered);
        // A later life begins with a higher incarnation than any earlier one can have reached.
        let membership = Membership::new(record.node, now.mono, record.boot.0 << 32);
        let mut core = Core {
            hash: record.topology.hash(),
            spread: Spread::default(),
            promises: Promises::default(),
            vote: Vote::default(),
            role: Role::Follower,
            election_at: now.mono,
            round_seen: record.promised.round,
            tenure: None,
            draining: None,
            membership,
            submissions: Submissions::new(record.boot),
            meets: Meets::default(),
            hosts: Hosts::new(Rng::new(!start.seed).draw(), now.mono),
            seeds: Seeds::default(),
            position,
            followed: None,
            void_term: None,
            gave_way: BTreeMap::new(),
            address: config.address.clone(),
            stopped: Vec::new(),
            next_self_check: now.mono,
            vitals: Vitals::default(),
            no_copy_since: None,
            reports_no_copy: false,
            is_loading,
            shard_index: Default::default(),
            next_vitals: Mono(0),
            vitals_until: Mono(0),
            ill_replicas: BTreeMap::new(),
            marks: Marks::default(),
            data_policy: DataPolicy::default(),
            allows_partial_coverage: false,
            is_restored: false,
            record,
            config,
            times,
            rng,
        };
        core.begin(is_restart, now, out);
        core
    }

    #[doc(hidden)]
    pub fn set_data_policy(&mut self, policy: DataPolicy) {
        self.data_policy = policy;
    }

    #[doc(hidden)]
    pub fn allow_partial_coverage(&mut self, is_allowed: bool) {
        self.allows_partial_coverage = is_allowed;
    }

    fn begin(&mut self, is_restart: bool, now: Now, out: &mut Vec<Effect>) {
        // The boot is durable before anything is said.
        self.persist(out);
        let topo = self.record.topology.clone();
        self.membership.follow(&topo, now.mono);
        self.promises.hear(self.record.node, self.record.store, self.record.boot);
        if (is_restart || self.config.initial.is_some()) && self.config.mutation != Some(Mutation::W3) {
            // W3: what this voter promised before its restart is not remembered, so every primary counts as promised.
            self.promises.blanket(now.mono + self.longest_wait(&topo));
        }
        self.restart_election_timer(now);
        if self.is_only_voter() {
            self.election_at = now.mono;
        }
        self.vote.mask_dirty = true;
        out.push(Effect::Adopted(topo.clone()));
        self.take_up_tenure(now, out);
        self.say_hello(out);
    }

    /// Voters learn the new boot at once, so that they need not wait for the old one's lease (W10).
    pub(crate) fn say_hello(&self, out: &mut Vec<Effect>) {
        for voter in self.record.topology.voters.clone() {
            if voter.node != self.record.node {
                self.ping(voter.node, 0, out);
            }
        }
    }

    pub fn step(&mut self, now: Now, event: Event, out: &mut Vec<Effect>) {
        if self.is_halted() {
            return self.step_halted(now, event, out);
        }
        match event {
            Event::Tick => {}
            Event::Packet { from_ip, packet } => self.on_packet(now, from_ip, packet, out),
            Event::Command { token, command } => self.on_command(now, token, command, out),
            Event::Position(position) => {
                let (generation, continues) = (self.record.generation, self.record.continues);
                self.position = Position { generation, continues, ..position };
                self.membership.offset = position.offset.0;
            }
            Event::Configured(config) => self.configure(*config, now),
            Event::Followed(at) => self.followed = self.followed.max(Some(at.min(now.mono))),
            Event::Vitals(vitals) => self.on_own_vitals(now, vitals),
            Event::GenerationEnded => self.end_generation(out),
            Event::HighWater { epoch, offset } => self.on_high_water(epoch, offset, out),
            Event::Drained { to, generation } => self.on_drained(now, to, generation, out),
            Event::DrainFailed => self.on_drain_failed(out),
            Event::Stand => self.stand(now, out),
            Event::Lookup(lookup) => self.seeds.lookup = lookup,
            Event::Ending => self.tell_stage(Stage::Ending, out),
            Event::Staying => self.tell_stage(Stage::Accepted, out),
        }
        if !self.is_halted() {
            self.tick(now, out);
        }
        self.assert_invariants();
    }

    fn tick(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.index_shards();
        self.tick_tenure(now, out);
        self.tick_vote(now, out);
        self.tick_role(now, out);
        self.tick_submissions(now, out);
        self.tick_hosts(now, out);
        self.tick_seeds(now, out);
        self.tick_meets(now, out);
        self.tick_self_check(now, out);
        self.tick_vitals(now, out);
        let mut mail = Mail::new();
        self.membership.tick(now, &self.times, &mut self.rng, &mut mail);
        self.post(mail, out);
        if self.membership.take_changed() {
            out.push(Effect::Publish);
        }
    }

    fn index_shards(&mut self) {
        if self.shard_index.0 != self.hash {
            let shards = self.record.topology.shards.iter().enumerate();
            let members =
                shards.flat_map(|(index, shard)| shard.members.iter().map(move |node| (*node, index)));
            self.shard_index = (self.hash, members.collect());
        }
    }

    /// As [`Topology::shard_of`], without a pass over all shards.
    #[doc(hidden)]
    pub fn shard_of(&self, node: NodeId) -> Option<&Shard> {
        let topo = &self.record.topology;
        // The index is renewed at the end of a step.
        let indexed = self.shard_index.1.get(&node).and_then(|index| topo.shards.get(*index));
        indexed.filter(|shard| shard.members.contains(&node)).or_else(|| topo.shard_of(node))
    }

    /// When [`Event::Tick`] is due at the latest; it may lie in the past.
    pub fn next_deadline(&self) -> Mono {
        if self.is_halted() {
            return self.next_self_check;
        }
        let mut due = self.membership.next_deadline(&self.times).min(self.next_self_check);
        due = due.min(self.vote_deadline()).min(self.role_deadline());
        // Without a leader there is nobody to tell.
        due = due.min(if self.leader().is_some() { self.next_vitals } else { Mono(u64::MAX) });
        due = due.min(self.submissions.next_deadline()).min(self.meets.next_deadline());
        if let Some(tenure) = &self.tenure {
            due = due.min(tenure.next_request);
        }
        due
    }

    fn on_packet(&mut self, now: Now, from_ip: Option<String>, packet: Box<Packet>, out: &mut Vec<Effect>) {
        let is_own = packet.from == self.record.node;
        let run = packet.envelope.as_ref().map_or(self.hosts.run, |envelope| envelope.run);
        if is_own && (packet.boot, packet.store, run) != (self.record.boot, self.record.store, self.hosts.run)
        {
            return;
        }
        if self.is_gathering() {
            self.note_greeting(now.mono, from_ip.as_deref(), &packet);
        }
        if packet.cluster != self.record.cluster() {
            self.follow_voter_out(now, &packet, out);
            self.on_stranger(now, from_ip, *packet, out);
            return;
        }
        let from = packet.from;
        let is_member = self.record.topology.member(from).is_some();
        if is_member && !is_own {
            self.learn_address(now, &packet);
            if !self.admit(now.mono, from_ip.as_deref(), &packet) {
                return;
            }
            self.heed_verdict(now, &packet, out);
            if self.is_halted() {
                return;
            }
        }
        if packet.addressee().is_some_and(|to| to.node != self.record.node) && !self.mutated(Mutation::H2) {
            // H2: for the node that had our address before.
            return self.marks.hit(Mark::H2Misdelivered);
        }
        if is_member {
            if self.promises.hear(from, packet.store, packet.boot) {
                self.vote.mask_dirty = true;
            }
            self.membership.on_heard(from, now.mono);
        }
        let theirs = (packet.lineage, packet.ver);
        self.spread.heard(from, theirs, packet.speaks, now.mono);
        let is_topology = matches!(
            packet.message,
            Message::Decided { .. } | Message::DecidedFull { .. } | Message::NeedTopo { .. }
        );
        if is_topology || is_member {
            self.dispatch(now, from_ip, packet, out);
        }
        self.exchange_versions(now, from, theirs, out);
    }

    fn dispatch(&mut self, now: Now, from_ip: Option<String>, packet: Box<Packet>, out: &mut Vec<Effect>) {
        use Message::*;
        let Packet { from, boot, store, ver, lineage, speaks, .. } = *packet;
        // What belongs to an instance is judged at the same version only (A5).
        let is_same = (lineage, ver) == self.record.topology.order();
        let voter = Voter { node: from, store };
        let process = Primary { node: from, boot, store };
        let mut mail = Mail::new();
        match packet.message {
            Prepare { ballot } if is_same => self.on_prepare(now, voter, ballot, out),
            Promise { ballot, accepted } if is_same => self.on_promise(now, voter, ballot, accepted, out),
            Nack { promised } => self.on_nack(now, from, promised, out),
            Accept { ballot, value } if is_same => self.on_accept(now, from, ballot, value, out),
            Accepted { ballot } if is_same => self.on_accepted(now, voter, ballot, out),
            AcceptWait { ballot, remaining_us } if is_same => {
                self.on_accept_wait(now, voter, ballot, remaining_us)
            }
            Decided { chain } if lineage == self.record.topology.lineage => {
                self.on_decided(now, from, chain, out)
            }
            DecidedFull { topology } => self.on_decided_full(now, *topology, out),
            NeedTopo { ver, hash } => self.on_need_topo(now, from, ver, hash, out),
            LeadHb { ballot } => self.on_lead_hb(now, from, ballot, out),
            LeadAck { ballot, free, dangling, wait_us } => {
                let ack = Ack { at: now.mono, free: is_same.then_some(free), dangling, wait_us };
                self.on_lead_ack(now, voter, ballot, ack)
            }
            LeaseReq { tenure, sent, heard } => self.on_lease_req(now, process, tenure, (sent, heard), out),
            LeaseAck { boot, tenure, sent, cfg, wait_us } => {
                self.on_lease_ack(now, voter, (boot, tenure, sent, cfg), wait_us)
            }
            Release { boot, tenure } if boot == process.boot => self.on_release(process, tenure),
            PositionAsk { shard } => self.on_position_ask(now.mono, from, shard, out),
            PositionIs { shard, position } => {
                if is_same {
                    // D19: who does not know the present primary may take itself for it.
                    self.on_position(now, process, shard, position);
                }
                self.on_copy(now, process, position.generation, out);
            }
            Unserved { waits } => self.on_unserved(now, waits),
            Ask { id, is_retry, request } => self.on_ask(now, process, id, is_retry, *request, out),
            Answer { id, result } => self.on_answer(now, id, result, out),
            NotLeader { id, leader } => self.on_not_leader(now, id, leader),
            HandOver { shard, tenure } => self.on_hand_over(now, from, shard, tenure, out),
            HandOverRefused { shard, reason } => self.on_hand_over_refused(shard, reason, out),
            StepAside { tenure } => self.on_step_aside(from, tenure, out),
            Vitals { numbers, .. } if numbers[1..] != [0; 7] && lineage == self.record.topology.lineage => {
                self.on_confirmed(process, numbers)
            }
            Vitals { bits, numbers } => {
                self.on_vitals(now.mono, from, crate::care::Vitals(bits), CopyState::read(numbers[0]))
            }
            StandIn { shard, tenure } if !self.record.topology.is_guest(from) => {
                self.on_stand_in(now, shard, tenure, out)
            }
            Ping { seq, news } => self.membership.on_ping(from, seq, &news, now, &mut mail),
            Pong { seq, news } => {
                self.membership.on_pong(from, seq, &news, now, &mut mail);
                self.on_word(now, from, seq, out);
            }
            PingReq { seq, target, news } => {
                self.membership.on_ping_req(from, seq, target, &news, now.mono, &mut mail)
            }
            message @ (Hello { .. } | HelloAck { .. } | Invite { .. } | JoinAsk { .. }) => {
                self.on_meet_message(now, from_ip, (from, speaks), message, out)
            }
            _ => {}
        }
        self.post(mail, out);
    }

    // --- what all parts use ---

    /// For whoever listens where it is sent.
    pub(crate) fn packet(&self, message: Message) -> Box<Packet> {
        self.packet_in(self.envelope(None), message)
    }
    pub(crate) fn packet_in(&self, envelope: Envelope, message: Message) -> Box<Packet> {
        let (lineage, ver) = self.record.topology.order();
        Box::new(Packet {
            cluster: self.record.cluster(),
            lineage,
            from: self.record.node,
            boot: self.record.boot,
            store: self.record.store,
            ver,
            speaks: 3,
            message,
            envelope: Some(envelope),
        })
    }
    pub(crate) fn send(&self, to: NodeId, message: Message, out: &mut Vec<Effect>) {
        let packet = self.packet_in(self.envelope(Some(self.addressee(to))), message);
        out.push(Effect::Send { to: Peer::Node(to), packet });
    }
    pub(crate) fn post(&self, mail: Mail, out: &mut Vec<Effect>) {
        mail.into_iter().for_each(|(to, message)| self.send(to, message, out));
    }
    pub(crate) fn persist(&self, out: &mut Vec<Effect>) {
        out.push(Effect::Persist(Box::new(self.record.clone())));
    }
    pub(crate) fn persist_soon(&self, out: &mut Vec<Effect>) {
        out.push(Effect::PersistSoon(Box::new(self.record.clone())));
    }
    pub(crate) fn me(&self) -> Primary {
        Primary { node: self.record.node, boot: self.record.boot, store: self.record.store }
    }
    pub(crate) fn is_only_voter(&self) -> bool {
        self.is_voter() && self.record.topology.voters.len() == 1
    }
    pub(crate) fn mutated(&self, mutation: Mutation) -> bool {
        self.config.mutation == Some(mutation)
    }
    /// A4: how many votes decide.
    pub(crate) fn votes_needed(&self) -> usize {
        let majority = self.record.topology.majority();
        if self.mutated(Mutation::A4) { (majority - 1).max(1) } else { majority }
    }

    /// D10: the new generation is durable before anything is discarded, since effects are carried out in order.
    pub(crate) fn end_generation(&mut self, out: &mut Vec<Effect>) {
        self.record.generation.0 += 1;
        self.record.continues = self.record.generation;
        self.record.high_water = Default::default();
        let (generation, continues) = (self.record.generation, self.record.continues);
        self.position = Position { generation, continues, ..Position::default() };
        self.persist(out);
    }

    /// What follows from the configuration and may change while the node runs.
    fn configure(&mut self, config: Config, now: Now) {
        let Config { id, store, initial, mutation, .. } = std::mem::take(&mut self.config);
        self.config = Config { id, store, initial, mutation, ..config };
        self.times = Times::of(&self.config);
        let ip = std::mem::take(&mut self.address.ip);
        self.address = self.config.address.clone();
        if self.address.ip.is_empty() {
            // As others have seen us.
            self.address.ip = ip;
        }
        self.next_self_check = now.mono;
    }

    /// D18, D19
    pub(crate) fn has_current_copy(&self, now: Mono) -> bool {
        self.position.epoch != Epoch(0) && self.is_fresh(now)
    }

    /// D19: whether our copy followed its primary lately enough to take its place.
    pub fn is_fresh(&self, now: Mono) -> bool {
        let Some(validity) = self.config.validity else {
            return self.followed.is_some() || !self.is_restored;
        };
        self.followed.is_some_and(|at| now <= at + validity) || self.mutated(Mutation::D19)
    }

    fn on_high_water(&mut self, epoch: Epoch, offset: Offset, out: &mut Vec<Effect>) {
        if (epoch, offset) > self.record.high_water {
            self.record.high_water = (epoch, offset);
            match self.config.data_class {
                DataClass::Fsync => self.persist(out),
                // A slow disk must not stall replies that wait for no disk.
                DataClass::Memory => self.persist_soon(out),
            }
        }
    }

    /// The cluster's entry for this node follows its configuration and its store.
    fn tick_self_check(&mut self, now: Now, out: &mut Vec<Effect>) {
        if now.mono < self.next_self_check {
            return;
        }
        self.next_self_check = now.mono + self.times.upkeep_period;
        self.ask_whether_removed(now, out);
        self.forget_left(out);
        self.end_passing_over(now, out);
        let topo = self.record.topology.clone();
        let Some(entry) = topo.member(self.record.node) else { return };
        let mut wanted = entry.clone();
        wanted.store = self.record.store;
        wanted.no_failover = self.config.no_failover;
        // Members of an earlier release have no words for it.
        wanted.is_spare = self.config.is_spare && !self.has_old_members();
        wanted.address = self.address.clone();
        if wanted.address.ip.is_empty() {
            wanted.address.ip.clone_from(&entry.address.ip);
        }
        if topo.seal.is_some() {
            return;
        }
        // H1: the listed address may be an old one. A request with it could be decided after the one with the new address.
        let may_have_moved = self.address.ip.is_empty() && !self.is_known_to_voters();
        if wanted != *entry && !may_have_moved {
            self.submit_own(now, crate::admin::Request::Member(wanted), out);
        }
        if topo.is_guest(self.record.node) {
            return self.prove(now, out);
        }
        if topo.longest_promise().is_none_or(|longest| longest < self.times.wait) {
            // W15: until that is decided we promise no longer than the others know.
            let ms = self.times.wait.as_millis() as u64;
            self.submit_own(now, crate::admin::Request::PromiseLonger { ms }, out);
        }
    }

    fn assert_invariants(&self) {
        let topo = &self.record.topology;
        assert!(self.record.accepted.as_ref().is_none_or(|(_, value)| value.ver > topo.ver), "A12");
        if let Some(tenure) = &self.tenure {
            let shard = topo.shard(tenure.shard).expect("a tenure is in the topology");
            assert!(shard.primary == self.me() && shard.epoch == tenure.epoch, "D12");
        }
    }

    // --- what the driver reads ---

    pub fn id(&self) -> NodeId {
        self.record.node
    }
    pub fn boot(&self) -> Boot {
        self.record.boot
    }
    pub fn store(&self) -> StoreId {
        self.record.store
    }
    pub fn cluster(&self) -> ClusterId {
        self.record.cluster()
    }
    pub fn generation(&self) -> Generation {
        self.record.generation
    }
    pub fn topology(&self) -> &Arc<Topology> {
        &self.record.topology
    }
    pub fn record(&self) -> &Record {
        &self.record
    }
    pub fn times(&self) -> &Times {
        &self.times
    }
    pub fn marks(&self) -> &Marks {
        &self.marks
    }
    pub fn membership(&self) -> &Membership {
        &self.membership
    }
    pub fn is_voter(&self) -> bool {
        self.record.topology.is_voter(self.record.node, self.record.store)
    }
    /// The leader as last heard, ourselves included. A hint: nothing rests on it.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(_) => Some(self.record.node),
            // Others may still name this node: it led before it was restarted.
            _ => {
                // Who does not vote any more has followed an earlier one.
                let known = self.vote.following.max(self.membership.leader).map(|(_, node)| node);
                known.filter(|leader| *leader != self.record.node)
            }
        }
    }
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }
    pub fn ballot(&self) -> Ballot {
        self.record.promised
    }
    /// The shard this process serves and the epoch of its term, lease or not.
    pub fn tenure(&self) -> Option<(ShardId, Epoch)> {
        self.tenure.as_ref().map(|t| (t.shard, t.epoch))
    }
    /// Until when this process may serve its shard (W1); `None` when it may not at all. Compare it with a clock read
    /// *after* the data was (W12).
    pub fn lease_until(&self) -> Option<Mono> {
        let tenure = self.tenure.as_ref()?;
        if self.mutated(Mutation::W1NoLease) {
            return Some(Mono(u64::MAX));
        }
        let may_serve = !tenure.is_stepping && self.record.topology.seal.is_none();
        may_serve.then_some(tenure.lease_until)
    }
    pub fn is_lease_valid(&self, now: Mono) -> bool {
        self.lease_until().is_some_and(|until| now < until)
    }
    /// Whether a node has shown that it knows our version, or a later one.
    pub fn is_up_to_date(&self, node: NodeId) -> bool {
        self.spread.shown_by(node).is_some_and(|shown| shown >= self.record.topology.order())
    }
    /// Slots of ours that we are giving up: not to be served, whatever the topology says (S1).
    pub fn stopped_slots(&self) -> &[SlotRange] {
        &self.stopped
    }
    /// Whether a primary that dies now would be replaced without an operator: the voters that answer are a majority
    /// without any one of them.
    pub fn can_fail_over(&self) -> bool {
        let topo = &self.record.topology;
        let answering = topo.voters.iter().filter(|v| self.can_vote(v)).count();
        topo.voters.len() >= 3 && answering > topo.majority().saturating_sub(1) && answering >= 2
    }
    /// Whether a majority of the voters is known to answer.
    pub fn has_quorum(&self) -> bool {
        let topo = &self.record.topology;
        let answering = topo.voters.iter().filter(|v| self.can_vote(v)).count();
        answering >= topo.majority()
    }
    /// Whether a voter answers, and with the store that has the vote (A8).
    pub(crate) fn can_vote(&self, voter: &Voter) -> bool {
        self.membership.is_online(voter.node) && self.has_its_store(voter)
    }
    pub(crate) fn has_its_store(&self, voter: &Voter) -> bool {
        self.promises.seen(voter.node).is_none_or(|(store, _)| store == voter.store)
    }
    pub fn position(&self) -> Position {
        self.position
    }
    pub fn address(&self) -> &Address {
        &self.address
    }

    fn on_command(&mut self, now: Now, token: u64, command: Command, out: &mut Vec<Effect>) {
        match command {
            Command::Decide(request) => self.on_decide(now, token, request, out),
            Command::Meet { ip, bus_port } => self.on_meet(now, token, ip, bus_port, out),
            Command::Failover(mode) => self.on_failover(now, token, mode, out),
            Command::HandOver { shard } => self.on_ask_for_heir(token, shard, out),
            Command::Reset { is_hard, has_keys } => self.on_reset(now, token, is_hard, has_keys, out),
            Command::ShutDown => self.on_shut_down(now, token, out),
            Command::Resign => self.on_resign(now, token, out),
        }
    }
}

fn first_record(config: &Config, rng: &mut Rng) -> Record {
    let node = config.id.unwrap_or_else(|| NodeId(rng.id()));
    let store = config.store.unwrap_or_else(|| StoreId(rng.draw()));
    let topology = match &config.initial {
        Some(topology) => topology.clone(),
        None => {
            let generation = first_generation(store);
            Arc::new(fresh_chain(config, &config.address, (node, store), Boot(1), generation, rng))
        }
    };
    Record {
        node,
        store,
        boot: Boot(1),
        topology,
        promised: Ballot::default(),
        accepted: None,
        generation: first_generation(store),
        continues: first_generation(store),
        high_water: Default::default(),
        joins: 0,
        left: None,
    }
}

/// Generations are counted per store, so that the data of a lost store is never taken for that of the next.
pub fn first_generation(store: StoreId) -> Generation {
    Generation(((store.0 ^ (store.0 >> 32)) << 32) | 1)
}

/// Version 1 of a chain of this node's own.
pub(crate) fn fresh_chain(
    config: &Config,
    address: &Address,
    (id, store): (NodeId, StoreId),
    boot: Boot,
    generation: Generation,
    rng: &mut Rng,
) -> Topology {
    let (address, no_failover) = (address.clone(), config.no_failover);
    let member = Member { id, store, address, join: 0, no_failover, is_spare: false };
    let mut topology = Topology::alone(ClusterId(rng.id()), member, ShardId(rng.id()), boot, generation);
    let wait = config.node_timeout.as_millis().to_string();
    topology.settings.push((PROMISE_SETTING.into(), wait));
    topology
}
