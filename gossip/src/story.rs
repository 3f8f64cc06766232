//! Scenarios of whole clusters: cores over a lossless network of 1 ms. Test only; the rough weather is in `sim`.

mod care;

use crate::admin::{Command, FailoverMode, Outcome, Refusal, Request};
use crate::core::Start;
use crate::topology::Address;
use crate::{Config, Core, DataClass, Effect, Event, Message, Packet, Peer, Position, Record, Topology};
use proto::{Epoch, Mono, NodeId, Now, Offset, Slot, SlotRange, WallMs};
use std::collections::BTreeMap;
use std::time::Duration;

struct Node {
    core: Option<Core>,
    config: Config,
    disk: Option<Record>,
    position: Position,
}

type MessageFilter = fn(&Message) -> bool;

struct World {
    nodes: Vec<Node>,
    us: u64,
    seq: u64,
    wire: BTreeMap<(u64, u64), (usize, Box<Packet>)>,
    answers: BTreeMap<u64, Result<Outcome, Refusal>>,
    cut: Vec<usize>,
    /// Messages of one kind to this node get lost.
    lost: Option<(usize, MessageFilter)>,
    /// These hear each other alone.
    apart: Vec<usize>,
    /// These two do not hear each other.
    parted: Vec<(usize, usize)>,
    /// Loses so many of a hundred packets.
    loss: Option<crate::rng::Rng>,
    lost_percent: u64,
    token: u64,
    /// Sends a damaged copy of each packet after it.
    damage: Option<crate::rng::Rng>,
    damaged: u64,
    /// What operators were told.
    tells: Vec<String>,
}

impl World {
    fn new(count: usize) -> World {
        let mut world = World {
            nodes: Vec::new(),
            us: 1_000_000,
            seq: 0,
            wire: BTreeMap::new(),
            answers: BTreeMap::new(),
            cut: Vec::new(),
            lost: None,
            apart: Vec::new(),
            parted: Vec::new(),
            loss: None,
            lost_percent: 0,
            token: 0,
            damage: None,
            damaged: 0,
            tells: Vec::new(),
        };
        for i in 0..count {
            let config = Config {
                id: Some(NodeId([i as u8 + 1; 20])),
                address: Address {
                    ip: format!("10.0.0.{}", i + 1),
                    port: 6379,
                    tls_port: 0,
                    bus_port: 16379,
                    ..Address::default()
                },
                node_timeout: Duration::from_millis(1000),
                data_class: DataClass::Fsync,
                migration_barrier: Some(1),
                ..Config::default()
            };
            let position = Position { epoch: Epoch(1), offset: Offset(10), ..Position::default() };
            world.nodes.push(Node { core: None, config, disk: None, position });
            world.start(i);
        }
        world
    }
    fn now(&self) -> Now {
        Now { mono: Mono(self.us), wall: WallMs(self.us as i64 / 1000) }
    }
    fn start(&mut self, i: usize) {
        let now = self.now();
        let node = &mut self.nodes[i];
        let recovered = node.disk.is_some().then_some((node.position.epoch, node.position.offset));
        let start = Start { record: node.disk.clone(), recovered, seed: self.us * 100 + i as u64 };
        let mut out = Vec::new();
        node.core = Some(Core::new(node.config.clone(), start, now, &mut out));
        self.carry_out(i, out);
        let position = self.nodes[i].position;
        self.step(i, Event::Position(position));
    }
    fn kill(&mut self, i: usize) {
        self.nodes[i].core = None;
    }
    fn step(&mut self, i: usize, event: Event) {
        let now = self.now();
        let Some(core) = self.nodes[i].core.as_mut() else { return };
        let mut out = Vec::new();
        core.step(now, event, &mut out);
        self.carry_out(i, out);
    }
    fn carry_out(&mut self, i: usize, out: Vec<Effect>) {
        for effect in out {
            match effect {
                Effect::Persist(record) => self.nodes[i].disk = Some(*record),
                // As if the power went before.
                Effect::PersistSoon(_) => {}
                Effect::Send { to, packet } => self.send(i, to, packet),
                Effect::Answer { token, result } => {
                    assert!(self.answers.insert(token, result).is_none(), "two answers");
                }
                Effect::Drain { to } => {
                    let to = to.map_or(1, |id| id.0[0] as usize - 1);
                    let generation = self.nodes[to].core.as_ref().unwrap().generation();
                    let id = self.nodes[to].config.id.unwrap();
                    self.step(i, Event::Drained { to: id, generation });
                }
                Effect::Tell(line) | Effect::Log(line) => self.tells.push(line),
                Effect::Adopted(_) | Effect::Publish => {}
            }
        }
    }
    fn send(&mut self, from: usize, to: Peer, packet: Box<Packet>) {
        let index = match to {
            Peer::Node(id) => self.nodes.iter().position(|n| n.core.as_ref().is_some_and(|c| c.id() == id)),
            Peer::Address { ip, .. } => self.nodes.iter().position(|n| n.config.address.ip == ip),
        };
        let Some(index) = index else { return };
        let is_own = index == from;
        if !is_own && self.lost.is_some_and(|(to, is_lost)| to == index && is_lost(&packet.message)) {
            return;
        }
        if !is_own && (self.cut.contains(&from) || self.cut.contains(&index)) {
            return;
        }
        if self.apart.contains(&from) != self.apart.contains(&index) {
            return;
        }
        if self.parted.contains(&(from, index)) || self.parted.contains(&(index, from)) {
            return;
        }
        let lost_percent = self.lost_percent;
        if !is_own && self.loss.as_mut().is_some_and(|rng| rng.below(100) < lost_percent) {
            return;
        }
        // Every packet crosses the wire as bytes.
        let packet = Box::new(Packet::from_bytes(&packet.to_bytes()).unwrap());
        self.seq += 1;
        if let Some(rng) = &mut self.damage
            && !is_own
        {
            let mut bytes = packet.to_bytes().to_vec();
            for _ in 0..rng.between(1, 3) {
                let at = rng.below(bytes.len() as u64) as usize;
                bytes[at] = match rng.below(3) {
                    0 => bytes[at] ^ 1 << rng.below(8),
                    1 => 0xff,
                    _ => rng.draw() as u8,
                };
            }
            if let Some(damaged) = Packet::from_bytes(&bytes) {
                self.damaged += 1;
                self.seq += 1;
                self.wire.insert((self.us + 1500, self.seq), (index, Box::new(damaged)));
            }
        }
        self.wire.insert((self.us + if is_own { 0 } else { 1000 }, self.seq), (index, packet));
    }
    fn run(&mut self, ms: u64) {
        let end = self.us + ms * 1000;
        while self.us < end {
            while let Some(first) = self.wire.first_entry().filter(|e| e.key().0 <= self.us) {
                let (to, packet) = first.remove();
                self.step(to, Event::Packet { from_ip: None, packet });
            }
            let now = self.now().mono;
            let due: Vec<usize> = (0..self.nodes.len())
                .filter(|i| self.nodes[*i].core.as_ref().is_some_and(|c| c.next_deadline() <= now))
                .collect();
            due.into_iter().for_each(|i| self.step(i, Event::Tick));
            self.us += 500;
        }
    }
    /// As `run`; never do two nodes serve one slot, in whatever clusters they are.
    fn run_watched(&mut self, ms: u64) {
        for _ in 0..ms {
            self.run(1);
            for slot in [0, 150].map(|n| Slot::new(n).unwrap()) {
                let is_served_by = |i: &usize| {
                    self.serves(*i) && self.topo(*i).owner(slot) == self.core(*i).tenure().map(|(id, _)| id)
                };
                let servers: Vec<usize> = (0..self.nodes.len()).filter(is_served_by).collect();
                assert!(servers.len() <= 1, "{servers:?} serve {slot:?}");
            }
        }
    }
    fn ask(&mut self, i: usize, command: Command) -> Result<Outcome, Refusal> {
        self.token += 1;
        let token = self.token;
        self.step(i, Event::Command { token, command });
        for _ in 0..200 {
            if let Some(answer) = self.answers.remove(&token) {
                return answer;
            }
            self.run(50);
        }
        panic!("no answer to {token}");
    }
    fn id(&self, i: usize) -> NodeId {
        self.core(i).id()
    }
    fn core(&self, i: usize) -> &Core {
        self.nodes[i].core.as_ref().unwrap()
    }
    fn topo(&self, i: usize) -> &Topology {
        self.core(i).topology()
    }
    fn serves(&self, i: usize) -> bool {
        self.nodes[i].core.as_ref().is_some_and(|c| c.is_lease_valid(self.now().mono))
    }
    fn add_slots(&mut self, i: usize, first: u16, last: u16) {
        let range = SlotRange::new(Slot::new(first).unwrap(), Slot::new(last).unwrap()).unwrap();
        let request = Request::AddSlots { node: self.id(i), slots: vec![range] };
        assert_eq!(self.ask(i, Command::Decide(request)), Ok(Outcome::Done));
    }
    fn meet(&mut self, i: usize, to: usize) -> Result<Outcome, Refusal> {
        let ip = self.nodes[to].config.address.ip.clone();
        self.ask(i, Command::Meet { ip, bus_port: 16379 })
    }
    /// As `--cluster create` does it: slots and epochs first, then MEET, then REPLICATE.
    fn created(primaries: usize, replicas: usize) -> World {
        let mut world = World::new(primaries + replicas);
        world.run(100);
        for i in 0..primaries {
            let share = 16384 / primaries;
            let last = if i + 1 == primaries { 16383 } else { (i + 1) * share - 1 };
            world.add_slots(i, (i * share) as u16, last as u16);
        }
        for i in 0..primaries + replicas {
            let request = Request::SetConfigEpoch { node: world.id(i), epoch: Epoch(i as u64 + 1) };
            assert_eq!(world.ask(i, Command::Decide(request)), Ok(Outcome::Done));
        }
        for i in 1..primaries + replicas {
            assert_eq!(world.meet(i, 0), Ok(Outcome::Done), "meet of {i}");
        }
        for i in primaries..primaries + replicas {
            let target = world.id((i - primaries) % primaries);
            let request = Request::Replicate { node: world.id(i), target };
            assert_eq!(world.ask(i, Command::Decide(request)), Ok(Outcome::Done), "replicate {i}");
        }
        for node in &mut world.nodes {
            // Of the first term of any shard (D18).
            node.position = Position { epoch: Epoch(1), offset: Offset(10), ..Position::default() };
        }
        for i in 0..world.nodes.len() {
            let position = world.nodes[i].position;
            world.step(i, Event::Position(position));
        }
        // Upkeep chooses voters, and the wait of W3 passes.
        world.run(6000);
        world
    }
}

#[test]
fn a_fresh_node_serves_at_once() {
    let mut world = World::new(1);
    world.run(20);
    assert!(world.serves(0));
    world.add_slots(0, 0, 16383);
    assert_eq!(world.topo(0).slots_assigned(), Slot::COUNT);
    let view = crate::view::build(world.core(0), world.now().mono);
    assert!(view.is_ok && !view.can_fail_over);
}

#[test]
fn a_node_alone_waits_for_its_disk() {
    let mut world = World::new(1);
    world.run(20);
    let slots = SlotRange::compact(Slot::all().take(100));
    let command = Command::Decide(Request::AddSlots { node: world.id(0), slots });
    let (now, mut out, mut later) = (world.now(), Vec::new(), Vec::new());
    let core = world.nodes[0].core.as_mut().expect("it lives");
    core.step(now, Event::Command { token: 900, command }, &mut out);
    // A minute passes until the disk has what was to be written.
    world.us += 60_000_000;
    let now = world.now();
    world.nodes[0].core.as_mut().expect("it lives").step(now, Event::Tick, &mut later);
    assert!(!later.iter().any(|effect| matches!(effect, Effect::Answer { .. })), "{later:?}");
    world.carry_out(0, out);
    world.carry_out(0, later);
    world.run(20);
    assert_eq!(world.answers.remove(&900), Some(Ok(Outcome::Done)));
}

#[test]
fn a_restarted_single_node_serves_at_once_in_a_new_tenure() {
    let mut world = World::new(1);
    world.add_slots(0, 0, 16383);
    let before = world.core(0).tenure().unwrap().1;
    world.kill(0);
    world.run(10);
    world.start(0);
    world.run(300);
    assert!(world.serves(0));
    assert!(world.core(0).tenure().unwrap().1 > before, "D12");
}

#[test]
fn cluster_create_in_the_order_of_the_tools() {
    let world = World::created(3, 3);
    let topo = world.topo(0).clone();
    assert!((0..6).all(|i| *world.topo(i) == topo));
    assert_eq!((topo.members.len(), topo.shards.len(), topo.voters.len()), (6, 3, 5));
    assert!((0..3).all(|i| world.serves(i)) && !(3..6).any(|i| world.serves(i)));
    let view = crate::view::build(world.core(4), world.now().mono);
    assert!(view.is_ok && view.can_fail_over);
    assert_eq!(view.replicas_of(world.id(1)).count(), 1);
    let epochs: Vec<u64> = (0..3).map(|i| topo.shard_of(world.id(i)).unwrap().config_epoch.0).collect();
    assert_eq!(epochs, [1, 2, 3]);
}

#[test]
fn a_dead_primary_is_replaced_after_the_wait() {
    let mut world = World::created(3, 3);
    world.kill(1);
    world.run(900);
    assert!(!world.serves(4), "W2");
    world.run(600);
    assert!(world.serves(4));
    assert!(!world.topo(0).shard_of(world.id(4)).unwrap().in_sync.is_empty(), "D8");
    world.start(1);
    world.run(1500);
    assert!(!world.serves(1) && world.topo(1) == world.topo(0));
}

#[test]
fn a_shard_that_lost_its_only_replica_gets_one_from_another() {
    let mut world = World::created(2, 3);
    let (spare, orphan) = (world.id(2), world.id(1));
    assert_eq!(world.topo(0).shard_of(spare).map(|s| s.members.len()), Some(3));
    world.kill(3);
    // Until it counts as failed, and for a while longer.
    world.run(10_000);
    let topo = world.topo(0);
    assert_eq!(topo.shard_of(spare).map(|s| s.primary.node), Some(orphan));
    assert_eq!(topo.shard_of(world.id(0)).map(|s| s.members.len()), Some(2), "it keeps one");
}

#[test]
fn power_cycle_all() {
    let mut world = World::created(3, 3);
    (0..6).for_each(|i| world.kill(i));
    world.run(10);
    (0..6).for_each(|i| world.start(i));
    world.run(950);
    // All boots are new, so all promises to old ones are void (W10): no node waits for E.
    assert!((0..3).filter(|i| world.serves(*i) || world.serves(i + 3)).count() == 3);
}

#[test]
fn a_planned_failover_takes_milliseconds() {
    let mut world = World::created(3, 3);
    let before = world.us;
    world.step(4, Event::Command { token: 900, command: Command::Failover(FailoverMode::Default) });
    while !world.serves(4) {
        world.run(1);
        assert!(world.us - before < 50_000, "too slow");
    }
    assert!(!world.serves(1));
    assert_eq!(world.answers.remove(&900), Some(Ok(Outcome::Done)));
}

#[test]
fn a_planned_failover_can_be_asked_for_at_any_node() {
    let mut world = World::created(3, 3);
    let shard = world.topo(0).shard_of(world.id(1)).unwrap().id;
    assert_eq!(world.ask(0, Command::HandOver { shard }), Ok(Outcome::Done));
    world.run(50);
    assert!(world.serves(4) && !world.serves(1));
    world.kill(1);
    world.run(3000);
    assert_eq!(world.ask(0, Command::HandOver { shard }), Err(Refusal::NotCandidate));
}

#[test]
fn d8_a_successor_knows_whether_its_primary_has_handed_over() {
    for is_planned in [true, false] {
        let mut world = World::created(3, 3);
        let former = world.id(1);
        let shard = world.topo(0).shard_of(former).unwrap().clone();
        if is_planned {
            assert_eq!(world.ask(0, Command::HandOver { shard: shard.id }), Ok(Outcome::Done));
        } else {
            world.kill(1);
        }
        world.run(5000);
        assert!(world.serves(4));
        assert_eq!(world.nodes[4].core.as_ref().unwrap().has_handed_over(former, shard.epoch), is_planned);
    }
}

#[test]
fn a_minority_stops_and_catches_up() {
    let mut world = World::created(3, 3);
    world.cut = vec![0, 1];
    world.run(1500);
    assert!(!world.serves(0) && !world.serves(1) && world.serves(2));
    assert!(world.serves(3) && world.serves(4));
    world.cut.clear();
    world.run(1500);
    assert!(!world.serves(0) && world.topo(0) == world.topo(5));
}

/// A16
#[test]
fn a_voter_that_was_away_does_not_end_the_leadership() {
    let mut world = World::created(3, 3);
    let (leader, ballot) = (world.core(0).leader(), world.core(0).record.promised);
    let away = (3..6).find(|i| world.core(*i).is_voter() && Some(world.id(*i)) != leader).unwrap();
    world.cut = vec![away];
    world.run(3000);
    world.cut.clear();
    world.run(1500);
    assert_eq!((world.core(away).leader(), world.core(away).record.promised), (leader, ballot));
}

/// A17
#[test]
fn a_primary_that_ends_waits_for_no_heir_when_all_nodes_end() {
    let mut world = World::created(1, 2);
    world.step(0, Event::Command { token: 99, command: Command::ShutDown });
    for i in [1, 2] {
        world.step(i, Event::Ending);
        world.kill(i);
    }
    world.run(10);
    assert_eq!(world.answers.get(&99), Some(&Err(Refusal::Changed)));
}

#[test]
fn c8_only_its_primary_can_tell_a_successor_that_it_has_all_writes() {
    let failover = Command::Failover(FailoverMode::Default);
    for (asking, command, is_heard) in
        [(0, Command::ShutDown, true), (1, failover.clone(), true), (1, failover, false)]
    {
        let mut world = World::created(1, 2);
        let term = world.topo(0).shard_of(world.id(0)).unwrap().epoch;
        if !is_heard {
            world.kill(0);
        }
        world.step(asking, Event::Command { token: 900, command });
        world.run(5000);
        assert!(world.serves(1) || world.serves(2));
        assert_eq!([1, 2].map(|i| world.core(i).has_all_writes_of(term)), [is_heard, false]);
    }
}

/// The primary 0 hands over to its replica 1, which does not tell its position. Returns after `silence_ms`.
fn hand_over_to_a_slow_replica((asking, command): (usize, Command), silence_ms: u64) -> World {
    let mut world = World::created(1, 2);
    let witness = Request::Replicate { node: world.id(2), target: world.id(2) };
    assert_eq!(world.ask(2, Command::Decide(witness)), Ok(Outcome::Done));
    world.step(asking, Event::Command { token: 99, command });
    world.lost = Some((1, |message| matches!(message, Message::PositionAsk { .. })));
    world.run(silence_ms);
    world
}

/// D23
#[test]
fn a_planned_failover_waits_for_a_replica_that_is_slow_to_answer() {
    for command in [(0, Command::ShutDown), (1, Command::Failover(FailoverMode::Default))] {
        let mut world = hand_over_to_a_slow_replica(command, 500);
        world.lost = None;
        world.run(200);
        assert_eq!(world.answers.get(&99), Some(&Ok(Outcome::Done)));
        assert!(world.serves(1));
    }
}

/// D23
#[test]
fn a_primary_whose_replica_stays_silent_serves_again_unless_it_ends() {
    let world = hand_over_to_a_slow_replica((1, Command::Failover(FailoverMode::Default)), 1000);
    assert_eq!((world.answers.get(&99), world.serves(0)), (Some(&Err(Refusal::Changed)), true));

    let mut world = hand_over_to_a_slow_replica((0, Command::ShutDown), 1000);
    assert_eq!((world.answers.get(&99), world.serves(0)), (Some(&Err(Refusal::NotCaughtUp)), false));
    let term = world.topo(2).shard_of(world.id(0)).unwrap().epoch;
    world.step(0, Event::Ending);
    world.run(1000);
    assert_eq!(world.topo(2).shard_of(world.id(0)).unwrap().epoch, term);
    world.lost = None;
    world.run(200);
    assert!(world.serves(1), "no lease was left to wait for");
}

#[test]
fn a_leader_that_ends_has_a_successor_at_once() {
    let mut world = World::created(3, 3);
    let leader = (0..6).find(|i| world.core(*i).is_leader()).unwrap();
    assert_eq!(world.ask((leader + 1) % 6, Command::Resign), Err(Refusal::Changed));
    assert_eq!(world.ask(leader, Command::Resign), Ok(Outcome::Done));
    world.kill(leader);
    world.run(10);
    assert_eq!((0..6).filter(|i| *i != leader && world.core(*i).is_leader()).count(), 1);
}

#[test]
fn a_move_that_ends_before_its_start_is_answered_is_neither_refused_nor_repeated() {
    for is_cancelled in [false, true] {
        let mut world = World::created(3, 3);
        let leader = (0..6).find(|i| world.core(*i).is_leader()).unwrap();
        let [asking, source] = [1, 2].map(|n| (leader + n) % 3);
        let [(to, epoch_to), (from, epoch_from)] = [asking, source].map(|i| world.core(i).tenure().unwrap());
        let start = Request::MoveStart { id: 7, slots: world.topo(source).slots_of(from), from, to };
        world.lost = Some((asking, |message| matches!(message, Message::Answer { .. })));
        world.step(asking, Event::Command { token: 900, command: Command::Decide(start) });
        world.run(20);
        let end = match is_cancelled {
            true => Request::MoveCancel { id: 7 },
            false => Request::MoveCommit { id: 7, epoch_from, epoch_to },
        };
        assert_eq!(world.ask(source, Command::Decide(end)), Ok(Outcome::Done));
        assert_eq!(world.ask(leader, Command::Resign), Ok(Outcome::Done));
        world.lost = None;
        world.run(2000);
        assert_eq!(world.answers.get(&900), Some(&Ok(Outcome::Done)));
        assert_eq!(world.topo(asking).moves, []);
    }
}

/// The primary gives its lease back before the hand-over is decided, so an ordinary failover may come first.
#[test]
fn the_replica_that_asks_is_promoted_or_told_that_another_one_was() {
    for asking in 3..9 {
        let mut world = World::created(3, 6);
        let leader = (0..9).find(|i| world.core(*i).is_leader()).unwrap();
        world.step(asking, Event::Command { token: 900, command: Command::Failover(FailoverMode::Default) });
        world.run(2);
        world.parted = vec![(leader, asking)];
        world.run(60);
        world.parted.clear();
        world.run(2000);
        let told = if world.serves(asking) { Ok(Outcome::Done) } else { Err(Refusal::Changed) };
        assert_eq!(world.answers.get(&900), Some(&told), "{asking}");
    }
}

/// P2: the loss of one zone leaves a majority.
#[test]
fn no_zone_has_a_majority_of_three() {
    let mut world = World::created(3, 6);
    assert_eq!(world.topo(0).voters.len(), 5);
    for i in 0..9 {
        let mut config = world.nodes[i].config.clone();
        config.address.zone = format!("region/{}", i / 3);
        world.step(i, Event::Configured(Box::new(config)));
    }
    world.run(20_000);
    let zone = |node: NodeId| world.topo(4).member(node).unwrap().address.zone.clone();
    let voters: Vec<String> = world.topo(4).voters.iter().map(|v| zone(v.node)).collect();
    assert!(
        voters.len() == 5
            && (0..3).all(|z| voters.iter().filter(|v| v.ends_with(&z.to_string())).count() <= 2)
    );
    world.cut = vec![0, 1, 2];
    world.run(4000);
    assert!((3..9).filter(|i| world.serves(*i)).count() == 3, "all shards are served without one zone");
    // Its voters are replaced, and then the rest stay who they are: of two zones one has most of them.
    world.run(150_000);
    let settled = world.topo(4).voters.clone();
    assert!(settled.iter().all(|v| !world.topo(4).member(v.node).unwrap().address.zone.ends_with('0')));
    for _ in 0..10 {
        world.run(5000);
        assert_eq!(world.topo(4).voters, settled);
    }
}

/// Two clusters, each a primary with two replicas: nodes 0 to 2 and 3 to 5.
fn two_parts(second_slots: (u16, u16)) -> World {
    let mut world = World::new(6);
    for (primary, (first, last)) in [(0, (0, 99)), (3, second_slots)] {
        world.add_slots(primary, first, last);
        for replica in [primary + 1, primary + 2] {
            assert_eq!(world.meet(replica, primary), Ok(Outcome::Done));
            let request = Request::Replicate { node: world.id(replica), target: world.id(primary) };
            assert_eq!(world.ask(replica, Command::Decide(request)), Ok(Outcome::Done));
        }
    }
    world.run(6000);
    assert!(world.serves(0) && world.serves(3));
    assert!(world.topo(0).voters.len() == 3 && world.topo(3).voters.len() == 3);
    world
}

#[test]
fn two_clusters_of_several_nodes_become_one() {
    for (from, to) in [(0, 3), (4, 2)] {
        let mut world = two_parts((100, 199));
        let before = world.us;
        assert_eq!(world.meet(from, to), Ok(Outcome::Done));
        while !(world.serves(0) && world.serves(3)) {
            world.run(1);
            assert!(world.us - before < 500_000, "no lease has to run out");
        }
        world.run(1000);
        for i in 1..6 {
            assert_eq!(world.topo(i), world.topo(0));
        }
        let topo = world.topo(0);
        assert_eq!((topo.members.len(), topo.shards.len(), topo.slots_assigned()), (6, 2, 200));
        assert!(topo.shards.iter().all(|s| s.members.len() == 3));
    }
}

/// A14: whoever reaches the bus can invite. Only a node alone follows.
#[test]
fn no_stranger_closes_a_cluster() {
    let mut world = two_parts((100, 199));
    let invite =
        Message::Invite { nonce: 1, address: world.nodes[3].config.address.clone(), seen_ip: String::new() };
    let mut packet = world.core(3).packet(invite);
    packet.speaks = 3;
    for i in 0..3 {
        world.step(i, Event::Packet { from_ip: None, packet: packet.clone() });
    }
    world.run(3000);
    assert!(world.serves(0) && world.topo(0).seal.is_none() && world.topo(0).members.len() == 3);
}

/// A script that names all others at one node, at once.
#[test]
fn meets_of_several_clusters_follow_one_another() {
    let mut world = two_parts((100, 199));
    let third = world.nodes.len();
    let mut other = World::new(third + 2);
    for node in other.nodes.drain(third..) {
        world.nodes.push(node);
    }
    assert_eq!(world.meet(third, third + 1), Ok(Outcome::Done));
    for (token, to) in [(900, 3), (901, third)] {
        let ip = world.nodes[to].config.address.ip.clone();
        world.step(0, Event::Command { token, command: Command::Meet { ip, bus_port: 16379 } });
    }
    world.run(8000);
    assert_eq!(world.answers.remove(&900), Some(Ok(Outcome::Done)));
    assert_eq!(world.answers.remove(&901), Some(Ok(Outcome::Done)));
    assert!((0..third + 2).all(|i| world.topo(i).members.len() == 8));
}

#[test]
fn a_cluster_that_is_refused_serves_again() {
    let mut world = two_parts((50, 60));
    let _ = world.meet(0, 3);
    world.run(3000);
    assert!(world.serves(0) && world.serves(3));
    assert!(world.topo(0).members.len() == 3 && world.topo(3).members.len() == 3);
}

/// A15: the primary and a voter do not hear that their cluster has joined another, which replaces the primary.
#[test]
fn a_primary_that_was_left_behind_has_no_lease_for_long() {
    let mut world = two_parts((100, 199));
    let leader = (3..6).find(|i| world.core(*i).is_leader()).unwrap();
    if leader == 3 {
        let position = world.nodes[4].position;
        world.step(4, Event::Position(position));
        assert_eq!(world.ask(4, Command::Failover(FailoverMode::Default)), Ok(Outcome::Done));
    }
    let ip = world.nodes[0].config.address.ip.clone();
    world.step(leader, Event::Command { token: 900, command: Command::Meet { ip, bus_port: 16379 } });
    for _ in 0..1000 {
        if world.topo(leader).seal.is_none() {
            world.run_watched(1);
        }
    }
    world.apart = (3..6).filter(|i| *i != leader).collect();
    assert!(
        world.apart.iter().all(|i| world.topo(*i).seal.is_none()),
        "they have voted for it, and know no more"
    );
    world.run_watched(5000);
    assert!(world.serves(leader), "the other cluster has promoted it");
    world.apart.clear();
    world.run_watched(5000);
    assert!((1..6).all(|i| world.topo(i) == world.topo(0)));
}

/// A15 with lost packets, cuts and restarts: nobody serves beside another, and all end up in one cluster.
#[test]
fn clusters_join_in_rough_weather() {
    let mut joined = 0;
    for seed in 0..40 {
        let mut world = two_parts((100, 199));
        let mut rng = crate::rng::Rng::new(seed);
        world.lost_percent = rng.below(40);
        world.loss = Some(crate::rng::Rng::new(seed + 1000));
        let ip = world.nodes[3].config.address.ip.clone();
        world.step(0, Event::Command { token: 900, command: Command::Meet { ip, bus_port: 16379 } });
        for _ in 0..rng.below(4) {
            world.run_watched(rng.below(400));
            let node = rng.below(6) as usize;
            match rng.below(3) {
                0 => world.cut = vec![node],
                1 => world.apart = vec![node, rng.below(6) as usize],
                _ => {
                    world.kill(node);
                    world.run_watched(rng.below(1500));
                    world.start(node);
                }
            }
        }
        world.run_watched(rng.below(5000));
        (world.cut, world.apart) = (Vec::new(), Vec::new());
        world.loss = None;
        world.run_watched(12_000);
        let sizes: Vec<usize> = (0..6).map(|i| world.topo(i).members.len()).collect();
        let is_one = sizes == [6; 6] && (1..6).all(|i| world.topo(i) == world.topo(0));
        // The MEET itself may have been lost, or refused.
        assert!(is_one || sizes == [3; 6], "seed {seed}: {sizes:?}");
        joined += is_one as u32;
        assert!((0..3).any(|i| world.serves(i)) && (3..6).any(|i| world.serves(i)), "seed {seed}");
    }
    assert!(joined > 30, "{joined}");
}

#[test]
fn overlapping_slots_are_refused_and_the_joiner_serves_again() {
    let mut world = World::new(2);
    world.add_slots(0, 0, 99);
    world.add_slots(1, 50, 60);
    assert_eq!(world.meet(1, 0), Err(Refusal::JoinVoid));
    world.run(500);
    assert!(world.serves(0) && world.serves(1));
    assert!(world.topo(1).seal.is_none() && world.topo(1).members.len() == 1);
}

#[test]
fn meet_crash_between_seal_and_join() {
    let mut world = World::new(2);
    world.add_slots(1, 50, 60);
    world.kill(0);
    // Closing the cluster needs an answer to Hello first, so let it come and kill the other side after.
    world.start(0);
    let ip = world.nodes[0].config.address.ip.clone();
    world.step(1, Event::Command { token: 1, command: Command::Meet { ip, bus_port: 16379 } });
    while world.topo(1).seal.is_none() {
        world.run(1);
    }
    world.kill(0);
    world.run(200);
    assert!(!world.serves(1), "sealed");
    world.kill(1);
    world.start(1);
    world.run(500);
    assert!(!world.serves(1), "still sealed");
    world.start(0);
    world.run(3000);
    assert_eq!(world.topo(0), world.topo(1));
    assert_eq!(world.topo(0).members.len(), 2);
    assert!(world.serves(0) && world.serves(1));
}

#[test]
fn two_that_meet_each_other_become_one_cluster() {
    let mut world = World::new(2);
    for (i, to) in [(0, "10.0.0.2"), (1, "10.0.0.1")] {
        let command = Command::Meet { ip: to.into(), bus_port: 16379 };
        world.step(i, Event::Command { token: 50 + i as u64, command });
    }
    world.run(5000);
    assert_eq!(world.topo(0), world.topo(1));
    assert_eq!(world.topo(0).members.len(), 2);
    assert!(world.serves(0) && world.serves(1));
}

#[test]
fn forget_of_a_living_slotless_primary_does_not_wait_for_its_lease() {
    let mut world = World::created(3, 1);
    let request = Request::Replicate { node: world.id(3), target: world.id(1) };
    assert_eq!(world.ask(3, Command::Decide(request)), Ok(Outcome::Done));
    let before = world.us;
    let forget = Request::Forget { node: world.id(3) };
    assert_eq!(world.ask(0, Command::Decide(forget.clone())), Ok(Outcome::Done));
    assert_eq!(world.ask(1, Command::Decide(forget)), Ok(Outcome::Done), "the tools repeat it");
    assert!(world.us - before < 400_000);
    world.run(1500);
    assert_eq!(world.topo(3).members.len(), 1);
    assert!(world.serves(3), "alone again");
}

#[test]
fn takeover_then_old_side_returns() {
    let mut world = World::created(3, 3);
    world.cut = vec![0, 1, 2];
    world.run(3000);
    // 3, 4 and 5 hold at most two of five voters.
    assert!(!world.core(4).has_quorum());
    assert_eq!(world.ask(4, Command::Failover(FailoverMode::Takeover)), Ok(Outcome::Done));
    world.run(3000);
    assert!(world.serves(4));
    world.cut.clear();
    world.run(3000);
    assert_eq!(world.topo(1), world.topo(4));
    assert_eq!(world.topo(1).lineage, 1);
    assert!(world.serves(4) && !world.serves(1));
}

#[test]
fn reset_of_a_replica_makes_a_chain_of_its_own() {
    let mut world = World::created(3, 3);
    let old = world.id(5);
    assert_eq!(world.ask(5, Command::Reset { is_hard: true, has_keys: true }), Ok(Outcome::Done));
    world.run(2000);
    assert!(world.topo(0).member(old).is_none(), "it asked to be forgotten");
    assert_eq!(world.topo(5).members.len(), 1);
    assert_ne!(world.id(5), old);
    let refused = world.ask(1, Command::Reset { is_hard: false, has_keys: true });
    assert_eq!(refused, Err(Refusal::HoldsKeys));
}

#[test]
fn delslots_stops_before_it_is_decided() {
    let mut world = World::created(3, 3);
    let range = SlotRange::new(Slot::new(0).unwrap(), Slot::new(9).unwrap()).unwrap();
    let command = Command::Decide(Request::DelSlots { node: world.id(0), slots: vec![range] });
    world.step(0, Event::Command { token: 77, command });
    assert_eq!(world.core(0).stopped_slots(), [range], "S1");
    assert!(world.topo(0).owner(range.first).is_some());
    world.run(100);
    assert_eq!(world.answers.remove(&77), Some(Ok(Outcome::Done)));
    assert!(world.core(0).stopped_slots().is_empty() && world.topo(3).owner(range.first).is_none());
}

#[test]
fn a_lost_quorum_is_said_so() {
    let mut world = World::created(3, 3);
    world.cut = vec![5];
    let request = Request::Setting { name: "x".into(), value: Some("1".into()) };
    assert_eq!(world.ask(5, Command::Decide(request)), Err(Refusal::NoQuorum));
}

#[test]
fn packets_of_a_peer_that_is_out_of_its_mind_do_not_stop_a_node() {
    for seed in 0..20 {
        println!("seed {seed}");
        let mut world = World::created(2, 2);
        world.damage = Some(crate::rng::Rng::new(seed));
        world.run(3000);
        world.kill(0);
        world.run(4000);
        world.start(0);
        world.run(2000);
        assert!(world.damaged > 100, "{} packets were damaged", world.damaged);
    }
}

/// A cluster of one whose clients need a password, and nodes that want to join it: with the password, or without.
fn with_password(newcomers: &[Option<&str>]) -> World {
    let mut world = World::new(1 + newcomers.len());
    for (i, password) in [Some("pw")].iter().chain(newcomers).enumerate() {
        let config = &mut world.nodes[i].config;
        config.has_guests = password.is_some();
        config.passwords = password.iter().map(|p| p.as_bytes().to_vec()).collect();
        let config = Box::new(config.clone());
        world.step(i, Event::Configured(config));
    }
    world.add_slots(0, 0, 16383);
    world
}

fn forget(world: &mut World, at: usize, whom: usize) -> Result<Outcome, Refusal> {
    let node = world.id(whom);
    world.ask(at, Command::Decide(Request::Forget { node }))
}

#[test]
fn a14_a_node_that_joined_by_itself_decides_only_about_itself() {
    let mut world = with_password(&[None, Some("pw")]);
    (1..3).for_each(|i| assert_eq!(world.meet(i, 0), Ok(Outcome::Done)));
    let target = world.id(0);
    assert_eq!(forget(&mut world, 1, 2), Err(Refusal::Guest));
    let slots = vec![SlotRange::new(Slot::new(0).unwrap(), Slot::new(9).unwrap()).unwrap()];
    assert_eq!(
        world.ask(1, Command::Decide(Request::AddSlots { node: world.id(1), slots })),
        Err(Refusal::Guest)
    );
    assert_eq!(world.ask(1, Command::Failover(FailoverMode::Takeover)), Err(Refusal::NotReplica));
    let follow = |node| Command::Decide(Request::Replicate { node, target });
    assert_eq!(world.ask(1, follow(world.id(1))), Ok(Outcome::Done), "its own role");
    assert_eq!(world.ask(1, follow(world.id(2))), Err(Refusal::Guest));
    assert_eq!(world.ask(1, Command::Failover(FailoverMode::Takeover)), Err(Refusal::Guest));
    assert_eq!(world.ask(1, Command::Failover(FailoverMode::Default)), Err(Refusal::Guest));
    assert_eq!(world.ask(1, Command::Reset { is_hard: false, has_keys: false }), Ok(Outcome::Done));
}

#[test]
fn a14_guests_do_not_vote() {
    let mut world = with_password(&[None, None]);
    (1..3).for_each(|i| assert_eq!(world.meet(i, 0), Ok(Outcome::Done)));
    world.run(6000);
    assert_eq!((world.topo(0).members.len(), world.topo(0).voters.len()), (3, 1));
    for i in 1..3 {
        assert_eq!(world.meet(0, i), Ok(Outcome::Done), "a member agrees");
        assert!(!world.topo(0).is_guest(world.id(i)));
    }
    world.run(6000);
    assert_eq!(world.topo(0).voters.len(), 3);
    assert_eq!(forget(&mut world, 1, 2), Ok(Outcome::Done));
}

#[test]
fn a14_who_knows_the_password_is_a_member_when_meet_is_answered() {
    let mut world = with_password(&[Some("pw"), Some("other")]);
    assert_eq!(world.meet(1, 0), Ok(Outcome::Done));
    assert!(!world.topo(1).is_guest(world.id(1)));
    assert_eq!(world.meet(2, 0), Ok(Outcome::Done));
    assert!(world.topo(0).is_guest(world.id(2)));
    assert_eq!(forget(&mut world, 2, 1), Err(Refusal::Guest));
    assert_eq!(forget(&mut world, 1, 2), Ok(Outcome::Done));
    assert_eq!(world.topo(0).guests(), 0);
}

#[test]
fn a14_a_role_that_a_member_gives_is_its_consent() {
    let mut world = with_password(&[None]);
    assert_eq!(world.meet(1, 0), Ok(Outcome::Done));
    let (slot, owner, guest) = (Slot::new(5).unwrap(), world.id(0), world.id(1));
    let to = |asker| Command::Decide(Request::SlotTo { slot, node: guest, asker });
    assert_eq!(world.ask(1, to(guest)), Err(Refusal::Guest));
    assert_eq!(world.ask(0, to(owner)), Ok(Outcome::Done));
    assert!(!world.topo(0).is_guest(guest));
}

/// A primary that is cut off comes back after its slots were given to another. Whether both serve a slot at some time.
fn two_serve_a_slot_of_a_lost_shard(mutation: Option<crate::Mutation>) -> bool {
    let mut world = World::created(3, 0);
    for node in &mut world.nodes {
        node.core.as_mut().expect("it lives").config.mutation = mutation;
    }
    let (old, slots) = (world.id(2), world.topo(0).slots_of(world.topo(0).shard_of(world.id(2)).unwrap().id));
    let (node, slot) = (world.id(0), slots[0].first);
    let del = Command::Decide(Request::DelSlots { node, slots: slots.clone() });
    world.cut = vec![2];
    assert_eq!(world.ask(0, del.clone()), Err(Refusal::SlotOfAnother(slot, old)), "S9: it may serve still");
    world.run(3000);
    assert_eq!(world.ask(0, del), Ok(Outcome::Done));
    assert_eq!(world.ask(0, Command::Decide(Request::AddSlots { node, slots })), Ok(Outcome::Done));
    let serves = |world: &World, i: usize| {
        let topo = world.topo(i);
        world.serves(i) && topo.owner(slot) == topo.shard_of(world.id(i)).map(|s| s.id)
    };
    assert!(serves(&world, 0));
    world.lost =
        Some((2, |message| matches!(message, Message::Decided { .. } | Message::DecidedFull { .. })));
    world.cut.clear();
    world.run(1000);
    let is_twice = serves(&world, 0) && serves(&world, 2);
    world.lost = None;
    world.run(3000);
    assert!(world.serves(2) && world.topo(2) == world.topo(0), "it is a primary without these slots");
    is_twice
}

#[test]
fn s9_a_lost_shard_loses_its_term_with_its_slots() {
    assert!(!two_serve_a_slot_of_a_lost_shard(None));
    assert!(two_serve_a_slot_of_a_lost_shard(Some(crate::Mutation::S9)));
}

#[test]
fn s9_a_shard_with_a_living_replica_is_not_lost() {
    let mut world = World::created(3, 1);
    // The replica has nothing to stand with, and stays one.
    world.step(3, Event::Position(Position::default()));
    let (node, old) = (world.id(1), world.id(0));
    world.kill(0);
    world.run(5000);
    let slots = vec![SlotRange::new(Slot::new(0).unwrap(), Slot::new(9).unwrap()).unwrap()];
    let refused = world.ask(1, Command::Decide(Request::DelSlots { node, slots: slots.clone() }));
    assert_eq!(refused, Err(Refusal::SlotOfAnother(slots[0].first, old)));
    world.kill(3);
    world.run(5000);
    assert_eq!(world.ask(1, Command::Decide(Request::DelSlots { node, slots })), Ok(Outcome::Done));
}
