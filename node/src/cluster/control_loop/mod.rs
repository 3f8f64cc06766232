//! The loop itself. It waits for the disk when it saves its record, which is rare: leases are not saved.

mod publish;
mod start;

pub use start::run;
pub(crate) use start::run_while_loading;

use super::bus::{Bus, Inbound};
use super::decided::sharing::{self, Sharer};
use super::kept_copy::KeptCopy;
use super::lookup::Resolver;
use super::messages::{receive, send::Sender};
use super::readiness::Readiness;
use super::record_writer::RecordWriter;
use super::recovery::{stream_file, term_line};
use super::roles::Roles;
use super::slot_requests::{SlotRequests, check_keys};
use super::state::{Answer, ControlInbox, ControlRequest};
use super::vitals::Watch;
use super::{history, passwords};
use crate::config::{Durability, NodeSettings};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::{Shared, throttle};
use crate::worker::shard_channels;
use crate::{notify, sentinel};
use gossip::topology::{Address, Topology};
use gossip::{Config, Core, DataClass, Effect, Event, Outcome, Peer, Position, Refusal};
use proto::{ClusterView, Epoch, Mono, NodeId, Offset};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// Requests whose answer is awaited. Choice: one per connection is plenty; more are refused.
const PENDING_MAX: usize = 10_000;
/// Time goes on between two looks at the deadlines.
const STEP: Duration = Duration::from_millis(1);
/// Data of the bus that is a line for the history. [`super::messages`] has the numbers 0, 2, 4 and 5.
const NOTE: u8 = 3;
/// The loop runs at least this often, to keep positions fresh.
const PERIOD: Duration = Duration::from_millis(50);
/// The same while the position stays. It is the period of the node's other background work, so the thread wakes once for both.
const PERIOD_AT_REST: Duration = Duration::from_millis(100);

struct Driver<E: Env> {
    shared: Arc<Shared<E>>,
    core: Core,
    bus: Rc<Bus<E>>,
    sharer: Rc<Sharer<E>>,
    messages: Rc<Sender<E>>,
    writer: RecordWriter<E>,
    kept_copy: KeptCopy,
    /// The version that the log has told of last.
    told: Arc<Topology>,
    silent: history::Silent,
    vitals: Watch,
    /// What clients have been told of our slots.
    slots_told: notify::Slots,
    /// Of what the clients of Sentinel have been told.
    sentinel_told: Option<Arc<ClusterView>>,
    /// For each former primary of which they were not told yet: ends when it has answered its clients.
    drains: RefCell<BTreeMap<NodeId, tokio::task::JoinHandle<()>>>,
    pending: BTreeMap<u64, Answer>,
    slot_requests: SlotRequests,
    next_token: u64,
    roles: Roles<E>,
    /// The stream's epoch as the file beside the topology's has it.
    saved_epoch: Epoch,
    /// Its line for the stream file, until that is written.
    unsaved_term: Option<String>,
    published: publish::Published,
    /// As the core was told.
    followed: Option<Mono>,
    resolver: Resolver,
    readiness: Readiness,
    /// Where nodes are that are no members, as they were or as they say: those that were removed must hear of it.
    strangers: BTreeMap<NodeId, (String, u16)>,
    /// The highest wire version that each node reads.
    speaks: BTreeMap<NodeId, u8>,
    /// As the core was told.
    settings: Arc<NodeSettings>,
    /// Version of the users whose passwords the core knows.
    users_epoch: u64,
}

/// Longest time that a link of the bus may swallow frames.
fn silence(settings: &NodeSettings) -> Duration {
    Duration::from_millis((settings.node_timeout_ms / 3).clamp(150, 5000))
}

fn core_config(settings: &NodeSettings) -> Config {
    let port = |announced: u16, real: u16| if announced == 0 { real } else { announced };
    Config {
        address: Address {
            ip: settings.announce_ip.clone(),
            port: port(settings.announce_port, settings.port),
            tls_port: port(settings.announce_tls_port, settings.tls_port),
            bus_port: port(settings.announce_bus_port, settings.cluster_port),
            hostname: settings.announce_hostname.clone(),
            zone: settings.availability_zone.clone(),
            router_port: settings.router_port,
            sentinel_port: settings.sentinel_port,
            ..Address::default()
        },
        node_timeout: Duration::from_millis(settings.node_timeout_ms),
        data_class: match settings.durability {
            Durability::InSyncFsync => DataClass::Fsync,
            _ => DataClass::Memory,
        },
        no_failover: !settings.may_fail_over,
        validity: validity(settings),
        migration_barrier: settings.migration_barrier,
        heal: settings.heal,
        is_spare: settings.is_spare,
        has_role_balance: settings.has_role_balance,
        is_placement_strict: settings.is_placement_strict,
        is_across_regions: settings.is_across_regions,
        shape: (!settings.cluster_seeds.trim().is_empty()).then_some(gossip::Shape {
            shards: settings.cluster_shards as u16,
            replicas: settings.cluster_replicas as u8,
        }),
        ..Config::default()
    }
}

/// Redis: the node timeout times the factor, and a ping of the primary; any time with a factor of 0.
fn validity(settings: &NodeSettings) -> Option<Duration> {
    let factor = settings.replica_validity_factor;
    let ms = settings.node_timeout_ms.saturating_mul(factor).saturating_add(settings.repl_ping_s * 1000);
    (factor > 0).then(|| Duration::from_millis(ms))
}

impl<E: Env> Driver<E> {
    async fn run(
        &mut self,
        mut inbox: ControlInbox,
        mut inbound: mpsc::Receiver<Inbound>,
    ) -> Result<(), String> {
        let shared = self.shared.clone();
        let (mut looked_at, mut period) = (Mono(0), PERIOD);
        loop {
            let now = self.shared.env.now().mono;
            let is_awaited = self.roles.is_awaited(now) || !self.slot_requests.waiting.is_empty();
            let pause = if is_awaited { STEP } else { period };
            let due = self.core.next_deadline().min(looked_at + pause);
            let mut effects = Vec::new();
            tokio::select! {
                biased;
                request = inbox.recv() => match request {
                    Some(request) => self.on_request(request, &mut effects),
                    None => return Ok(()),
                },
                received = inbound.recv() => match received {
                    Some(received) => self.on_inbound(received, &mut effects),
                    None => return Ok(()),
                },
                () = shared.replication.acknowledged.notified() => {
                    // Replies wait for this and for nothing else.
                    self.keep_in_sync().await?;
                    if self.shared.env.now().mono < due && !self.roles.is_awaited(now) {
                        continue;
                    }
                    self.step(Event::Tick, &mut effects);
                }
                // A deadline may lie in the past for as long as what it waits for takes.
                () = tokio::time::sleep(due.since(now).max(STEP)) => self.step(Event::Tick, &mut effects),
            }
            // Whatever waits already is worked off before the effects' disk and network.
            for _ in 0..64 {
                match inbound.try_recv() {
                    Ok(received) => self.on_inbound(received, &mut effects),
                    Err(_) => break,
                }
            }
            if self.core.is_ending(self.core.id()) && !shared.state.is_shutting_down.load(Ordering::Relaxed) {
                self.step(Event::Staying, &mut effects);
            }
            self.submit_slot_requests(&mut effects);
            self.look_at_settings(&mut effects);
            let position = self.core.position();
            self.say_position(&mut effects);
            period =
                if position == self.core.position() { shared.env.until_next(PERIOD_AT_REST) } else { PERIOD };
            if let Some(lookup) = self.resolver.look(&shared, &self.core) {
                self.step(Event::Lookup(lookup), &mut effects);
            }
            if let Some(vitals) = self.vitals.look(&shared, self.shared.env.now().mono) {
                self.step(Event::Vitals(vitals), &mut effects);
            }
            let now = self.shared.env.now();
            looked_at = now.mono;
            for event in self.roles.poll(&self.core, now) {
                self.step(event, &mut effects);
            }
            shared.control.is_vote_leaving.store(self.core.is_vote_leaving(now), Ordering::Relaxed);
            self.carry_out(effects).await?;
            self.save_stream_epoch().await?;
            self.writer.poll().await?;
            self.keep_in_sync().await?;
            self.publish_lease();
            self.tell_clients();
            self.end_role_change();
            self.publish_status();
        }
    }

    /// Lets held replies go, and carries out what the in-sync set asks for.
    async fn keep_in_sync(&mut self) -> Result<(), String> {
        let (epoch, _) = self.roles.position();
        let wants = self.roles.in_sync.round(&self.core, epoch, self.shared.env.now());
        if let Some((term, offset)) = self.roles.in_sync.acknowledged() {
            self.core.set_acknowledged(term, offset);
        }
        let mut effects = Vec::new();
        for (command, answer) in wants.asks {
            self.on_request(ControlRequest::Command { command, answer }, &mut effects);
        }
        wants.events.into_iter().for_each(|event| self.step(event, &mut effects));
        let is_discarding = wants.is_discarding && self.kept_copy.may_discard(&self.shared, &self.core);
        if is_discarding {
            self.step(Event::GenerationEnded, &mut effects);
        }
        if !effects.is_empty() {
            self.carry_out(effects).await?;
        }
        if is_discarding {
            // D10: the new generation is durable; under its name nothing was acknowledged.
            let generation = self.core.generation();
            tracing::info!(generation = generation.0, "this node's copy is discarded, and gets a full sync");
            self.shared.replication.let_discard(generation.0);
            self.roles.follow(&self.core, self.core.topology());
        }
        Ok(())
    }

    fn step(&mut self, event: Event, effects: &mut Vec<Effect>) {
        let now = self.shared.env.now();
        self.core.step(now, event, effects);
    }

    fn on_request(&mut self, request: ControlRequest, effects: &mut Vec<Effect>) {
        match request {
            ControlRequest::Publish { space, channel, message } => {
                self.shared.control.publish(space, &channel, &message)
            }
            ControlRequest::Note(line) => self.tell_all(line),
            ControlRequest::Command { answer, .. }
                if self.pending.len() + self.slot_requests.waiting.len() >= PENDING_MAX =>
            {
                answer(Err(Refusal::Busy))
            }
            ControlRequest::Command { command: gossip::Command::Decide(request), answer }
                if self.slot_requests.holds_back(&self.core, &request) =>
            {
                self.slot_requests.waiting.push((request, answer))
            }
            ControlRequest::Command { command, answer } => self.submit(command, answer, effects),
        }
    }

    fn submit(&mut self, command: gossip::Command, answer: Answer, effects: &mut Vec<Effect>) {
        if command == gossip::Command::Resign {
            self.step(Event::Ending, effects);
        }
        let token = self.next_token;
        self.next_token += 1;
        self.pending.insert(token, answer);
        self.step(Event::Command { token, command }, effects);
    }

    fn submit_slot_requests(&mut self, effects: &mut Vec<Effect>) {
        let shared = self.shared.clone();
        let Some(_closed) = self.slot_requests.take_turn(&shared.engine.keyspace) else { return };
        for (request, answer) in std::mem::take(&mut self.slot_requests.waiting) {
            match check_keys(&self.core, &shared.engine.keyspace, &request) {
                Ok(()) => {
                    self.roles.pause_slots(&self.core.given_up(&request));
                    self.submit(gossip::Command::Decide(request), answer, effects);
                }
                Err(refusal) => answer(Err(refusal)),
            }
        }
        // This ends the pause for a request that was refused at once.
        effects.push(Effect::Publish);
    }

    fn on_inbound(&mut self, inbound: Inbound, effects: &mut Vec<Effect>) {
        match inbound {
            Inbound::Packet { from_ip, packet } => {
                self.speaks.insert(packet.from, packet.speaks);
                if let gossip::Message::Hello { address, .. } = &packet.message {
                    let ip = if address.ip.is_empty() { &from_ip } else { &address.ip };
                    self.note_stranger(packet.from, (ip.clone(), address.bus_port));
                }
                self.step(Event::Packet { from_ip: Some(from_ip), packet }, effects);
            }
            Inbound::Data { cluster, body } if cluster == self.core.cluster() => self.hear(&body),
            Inbound::Data { .. } => {}
        }
    }

    fn hear(&self, body: &[u8]) {
        match body {
            [sharing::BUS_DATA, rest @ ..] => self.sharer.hear(rest),
            [NOTE, _, _, _, _, line @ ..] => {
                std::str::from_utf8(line).into_iter().for_each(|line| self.tell(line.to_string()))
            }
            // An older node sends its messages beside its packets.
            _ => _ = receive::deliver(&self.shared, body),
        }
    }

    /// CONFIG SET changes time-outs and addresses while the node runs.
    fn look_at_settings(&mut self, effects: &mut Vec<Effect>) {
        let (settings, users_epoch) = (self.shared.settings.load_full(), self.shared.users.epoch());
        self.core.set_data_policy(gossip::DataPolicy {
            is_cache: settings.saves_nothing(),
            min_in_sync: settings.min_in_sync,
        });
        self.core.allow_partial_coverage(!settings.engine.cluster_require_full_coverage);
        if !Arc::ptr_eq(&settings, &self.settings) || users_epoch != self.users_epoch {
            self.bus.set_silence(silence(&settings));
            let config = passwords::complete(&self.shared, core_config(&settings));
            self.step(Event::Configured(Box::new(config)), effects);
            if settings.is_replication_tls != self.settings.is_replication_tls && !self.core.is_loading() {
                // The primary has another port for that.
                self.roles.follow(&self.core, self.core.topology());
            }
            (self.settings, self.users_epoch) = (settings, users_epoch);
        }
    }

    /// Tells the core how far our copy of the data reaches, and until when it has followed its primary.
    fn say_position(&mut self, effects: &mut Vec<Effect>) {
        let followed = self.roles.followed_at();
        if let Some(at) = followed.filter(|_| std::mem::replace(&mut self.followed, followed) != followed) {
            self.step(Event::Followed(at), effects);
        }
        let (epoch, offset) = self.roles.position();
        // A member that drains is promoted only if there is no other.
        let is_draining = self.shared.state.is_paused.load(Ordering::Relaxed)
            || self.shared.replication.failed_writes().is_differing;
        let position = Position {
            generation: self.core.generation(),
            epoch,
            offset,
            is_draining,
            ..Position::default()
        };
        let known = Position { continues: position.continues, ..self.core.position() };
        if position != known {
            self.step(Event::Position(position), effects);
        }
    }

    async fn carry_out(&mut self, effects: Vec<Effect>) -> Result<(), String> {
        let (mut queue, mut own) = (VecDeque::from(effects), VecDeque::new());
        loop {
            let Some(effect) = queue.pop_front() else {
                let Some(packet) = own.pop_front() else { return Ok(()) };
                let mut more = Vec::new();
                self.step(Event::Packet { from_ip: None, packet }, &mut more);
                queue.extend(more);
                continue;
            };
            match effect {
                Effect::Persist(mut record) => {
                    // Several in a row: the last one says all, and nothing was said between them.
                    while let Some(Effect::Persist(_)) = queue.front() {
                        let Some(Effect::Persist(next)) = queue.pop_front() else { unreachable!() };
                        record = next;
                    }
                    self.writer.save(&record).await?;
                }
                Effect::PersistSoon(record) => self.writer.save_soon(record),
                // The others' disks work while ours does.
                Effect::Send { to, packet } if to == Peer::Node(self.core.id()) => own.push_back(packet),
                Effect::Send { to, packet } => self.send(to, &packet),
                // A19: the data and the clients get the newest version when the data are loaded.
                Effect::Adopted(topology) if self.core.is_loading() => {
                    self.sharer.take_up(self.core.id(), &topology)
                }
                Effect::Publish if self.core.is_loading() => {}
                Effect::Adopted(topology) => {
                    self.shared.changes.take_version(&topology);
                    self.note_removed(&topology);
                    self.log_change(&topology);
                    self.log_promotion(&topology);
                    // Nothing is served any more by a term that has ended, before its replies are given up.
                    self.publish_lease();
                    // The role depends on `durability`.
                    super::decided::directives::take_up_durability(&self.shared, &topology);
                    self.roles.adopt(&self.core, &topology);
                    if let Some(shard) =
                        topology.shard_of(self.core.id()).filter(|_| self.core.tenure().is_some())
                    {
                        crate::backup::marks::mark_slots(&self.shared, &topology, shard);
                    }
                    let shard = topology.shard_of(self.core.id()).map(|s| s.id);
                    shard_channels::leave(&self.shared, |slot| {
                        shard.is_some() && topology.owner(slot) == shard
                    });
                    self.save_stream_epoch().await?;
                    self.sharer.take_up(self.core.id(), &topology);
                    super::decided::take_up(&self.shared, &topology);
                    self.tell_mirror(&topology);
                    // Before the view: who misses a node there must find it here.
                    self.shared.control.status().departed =
                        topology.departed.iter().map(|d| d.node).collect();
                    self.publish_view();
                    self.shared.topology.store(Some(topology));
                    self.shared.adopted.notify_one();
                }
                Effect::Publish => {
                    if self.core.is_halted() {
                        // H6: the primary would count what a twin acknowledges for the node itself.
                        crate::replica::follow(&self.shared, None);
                    }
                    self.publish_lease();
                    self.publish_view();
                }
                Effect::Drain { to } => self.roles.drain(to, self.shared.env.now().mono),
                Effect::Log(line) => self.tell(line),
                Effect::Tell(line) => self.tell_all(line),
                Effect::Answer { token, result } => self.answer(token, result),
            }
        }
    }

    fn answer(&mut self, token: u64, result: Result<Outcome, Refusal>) {
        if let Some(answer) = self.pending.remove(&token) {
            answer(result);
        }
    }

    /// What is written under a term is compared by its epoch after a restart: the epoch is durable before the term
    /// serves. An append-only file that still has the data from before a full sync keeps their epoch.
    async fn save_stream_epoch(&mut self) -> Result<(), String> {
        let epoch = self.roles.stream_epoch();
        if epoch != self.saved_epoch {
            self.saved_epoch = epoch;
            self.shared.replication.state().snapshot_term = Some(term_line(&self.core, epoch, Offset(0)));
            self.unsaved_term = Some(term_line(&self.core, epoch, self.shared.feed.end()) + "\n");
        }
        if self.settings.appendonly && self.shared.persist.is_log_outdated.load(Ordering::Acquire) {
            return Ok(());
        }
        let Some(text) = self.unsaved_term.take() else { return Ok(()) };
        self.writer.save_beside(stream_file(&self.writer.file), text).await
    }

    fn send(&self, to: Peer, packet: &gossip::Packet) {
        // Who is not known yet is spoken to as releases before version 3 do; the answer tells.
        let frame = match &to {
            Peer::Node(id) => self.bus.encode(packet, self.speaks.get(id).copied().unwrap_or(2)),
            // What version 2 cannot say is for nobody who has not shown that he reads version 3.
            Peer::Address { .. } => self.bus.encode(packet, 2).or_else(|| self.bus.encode(packet, 3)),
        };
        let Some(frame) = frame else { return };
        match to {
            Peer::Address { ip, bus_port } => self.bus.send(&ip, bus_port, frame),
            Peer::Node(id) => {
                let named = packet.addressee().map(|to| to.address.clone()).filter(|at| !at.ip.is_empty());
                if let Some(at) = named.or_else(|| self.core.bus_address(id)) {
                    self.bus.send(&at.ip, at.port, frame);
                } else if let Some((ip, bus_port)) = self.strangers.get(&id) {
                    self.bus.send(ip, *bus_port, frame);
                }
            }
        }
    }

    fn note_stranger(&mut self, node: NodeId, place: (String, u16)) {
        const STRANGERS_MAX: usize = 1024;
        if self.strangers.len() >= STRANGERS_MAX {
            self.strangers.clear();
        }
        self.strangers.insert(node, place);
    }

    /// Before anybody sees the new owners.
    fn tell_mirror(&self, topology: &Topology) {
        if let Some(former) = self.shared.topology.load_full()
            && self.shared.settings().mirror.target.is_some()
        {
            let now = self.shared.env.now().mono;
            self.shared.mirror.follow_owners(&former, topology, self.core.id(), now);
        }
    }

    /// Who was removed is told so where it was last. If that is this node, the log says it.
    fn note_removed(&mut self, topology: &Topology) {
        let former = self.shared.topology.load_full();
        let is_known = former.as_ref().is_some_and(|f| f.removed_at().is_some());
        if topology.removed_at().is_some() && !is_known {
            self.tell(crate::cluster::removed_text(topology));
        }
        let Some(former) = former else { return };
        for member in former.members.iter().filter(|m| topology.member(m.id).is_none()) {
            self.note_stranger(member.id, (member.address.ip.clone(), member.address.bus_port));
        }
    }

    /// As [`Driver::tell`], at all nodes.
    fn tell_all(&self, line: String) {
        let body = [&[NOTE][..], &(line.len() as u32).to_le_bytes(), line.as_bytes()].concat();
        if !self.core.is_halted() && body.len() <= gossip::wire::FRAME_BODY_BYTES_MAX {
            let frame = self.bus.encode_data(self.core.cluster(), &body);
            let others = self.core.topology().members.iter().filter(|member| member.id != self.core.id());
            for at in others.filter_map(|member| self.core.bus_address(member.id)) {
                self.bus.send(&at.ip, at.port, frame.clone());
            }
        }
        self.tell(line);
    }

    /// Says in the log what happened to the cluster, and keeps it for CLUSTER HISTORY.
    fn tell(&self, line: String) {
        tracing::warn!("{line}");
        self.shared.control.history().add(self.shared.env.now().wall, line);
    }

    fn log_change(&mut self, topology: &Arc<Topology>) {
        let before = std::mem::replace(&mut self.told, topology.clone());
        if before.ver > Epoch(0) && before.order() != topology.order() {
            self.tell_who_is_silent(&history::replaced_primaries(&before, topology));
            history::changes(&before, topology).into_iter().for_each(|line| self.tell(line));
            tracing::debug!("Cluster version {}", topology.ver);
            return;
        }
        let me = self.core.id();
        let role = match topology.shard_of(me) {
            Some(shard) if shard.primary.node == me => "primary".to_string(),
            Some(shard) => format!("replica of {}", shard.primary.node),
            None => "witness".to_string(),
        };
        tracing::info!(
            "Cluster version {}: {} nodes, {} shards; this node is {role}",
            topology.ver,
            topology.members.len(),
            topology.shards.len()
        );
    }

    /// Says what this node may lack when it takes the place of another.
    fn log_promotion(&self, topology: &Topology) {
        let Some((shard, former)) = self.roles.promoted_over(&self.core, topology) else { return };
        let heard = self.core.membership().peer(former).map_or(0, |p| p.offset);
        let (_, own) = self.roles.position();
        let is_in_doubt = topology.passed_over_at(former).is_some();
        let former = topology.place_of(former);
        let lack = match (shard.lossy, shard.strict) {
            (false, true) if is_in_doubt => {
                "acknowledged writes are missing only if our files have lost synced bytes".to_string()
            }
            (false, true) => "no acknowledged write is missing".to_string(),
            _ => format!(
                "up to {} bytes of its writes that were heard of may be missing",
                heard.saturating_sub(own.0)
            ),
        };
        self.tell(format!(
            "This node takes the place of primary {former}. Our copy ends at offset {own}, {former} was last heard of at {heard}: {lack}"
        ));
    }

    /// Tells clients which slots are about to leave and where they are then, and those of Sentinel who serves.
    fn tell_clients(&mut self) {
        let (core, state) = (&self.core, &self.shared.state);
        // Before a node ends its writes wait for the replicas.
        let is_ending = state.throttle.load(Ordering::Relaxed) & throttle::SHUTDOWN != 0;
        let is_handing_over = is_ending || state.is_paused.load(Ordering::Relaxed);
        let news = self.slots_told.news(core.topology(), core.id(), is_handing_over, |node| {
            core.is_up_to_date(node) || state.is_link_up.load(Ordering::Relaxed)
        });
        news.into_iter().for_each(|news| notify::tell_of_slots(&self.shared, &news));
        // The view is made anew whenever something changes that the clients of Sentinel are told.
        let view = self.shared.view.load_full();
        if self.sentinel_told.as_ref().map(Arc::as_ptr) == view.as_ref().map(Arc::as_ptr) {
            return;
        }
        let now = self.shared.env.now().mono;
        let is_told = sentinel::tell(&self.shared, |former, primary| {
            let node = |id: &str| NodeId::from_hex(id.as_bytes()).expect("the id of a member");
            let (former, primary) = (node(former), node(primary));
            let online = core.membership().is_online(former).then_some(former);
            let ask = || spawn_local(sentinel::drain::until_switched(self.shared.clone(), online, primary));
            (primary != core.id() || core.is_lease_valid(now))
                && (online.is_none() && core.is_up_to_date(primary)
                    || self.drains.borrow_mut().entry(former).or_insert_with(ask).is_finished())
        });
        if is_told {
            self.drains.take();
        }
        self.sentinel_told = view.filter(|_| is_told);
    }
}
