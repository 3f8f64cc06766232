//! The work of each node in a large cluster: at its start, at rest, and in a failover. Half of the nodes are replicas, and there are three zones.
//!
//! The network is perfect, and steps are not checked, since those checks look at all nodes.

use gossip::topology::{Address, ClusterId, Member, PROMISE_SETTING, Voter};
use gossip::{Config, Core, Effect, Event, Peer, Position, Start, Topology, first_generation};
use proto::{Boot, Epoch, Mono, NodeId, Now, Offset, ShardId, Slot, SlotRange, StoreId, WallMs};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const DELAY: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const REST: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(120);
/// As the leader chooses for 500 nodes and more.
const VOTERS: usize = 9;

/// What one node has done.
#[derive(Clone, Copy, Default, Debug)]
pub struct Work {
    pub packets: u64,
    pub busy: Duration,
}

#[derive(Debug)]
pub struct Phase {
    pub name: &'static str,
    /// In simulated time.
    pub lasted: Duration,
    pub median: Work,
    pub busiest: Work,
}

/// `clock` measures the time that steps take. Panics if the cluster does not serve or fail over.
pub fn measure(nodes: usize, clock: &dyn Fn() -> Duration) -> [Phase; 3] {
    let mut cluster = Cluster::start(nodes, clock);
    let start = cluster.phase("start", |core, now| core.unready(now).is_none() && core.leader().is_some());
    let until = cluster.now + REST;
    let rest = cluster.phase("rest", |_, now| now >= until);
    let (primary, replica) = (nodes - 2, nodes - 1);
    cluster.cores[primary] = None;
    let failover = cluster.phase("failover", |core, now| {
        let is_promoted = core.shard_of(id(replica)).is_some_and(|shard| shard.primary.node == id(replica));
        is_promoted && (core.tenure().is_none() || core.is_lease_valid(now))
    });
    [start, rest, failover]
}

struct Cluster<'a> {
    cores: Vec<Option<Core>>,
    work: Vec<Work>,
    timers: Vec<Mono>,
    /// By time and number.
    events: BTreeMap<(Mono, u64), (usize, Event)>,
    scheduled: u64,
    now: Mono,
    clock: &'a dyn Fn() -> Duration,
}

impl Cluster<'_> {
    fn start(nodes: usize, clock: &dyn Fn() -> Duration) -> Cluster<'_> {
        let (topology, now) = (Arc::new(topology(nodes)), Mono(0) + SECOND);
        let (work, timers) = (vec![Work::default(); nodes], vec![Mono(0); nodes]);
        let mut cluster =
            Cluster { cores: Vec::new(), work, timers, events: BTreeMap::new(), scheduled: 0, now, clock };
        for index in 0..nodes {
            let Member { id, store, address, .. } = member(index);
            let (id, store, initial) = (Some(id), Some(store), Some(topology.clone()));
            let config = Config { id, store, address, initial, validity: None, ..Config::default() };
            let (start, mut effects) = (Start { seed: index as u64, ..Start::default() }, Vec::new());
            cluster.cores.push(Some(Core::new(config, start, cluster.time(), &mut effects)));
            cluster.send(index, effects);
            let position = Position { epoch: Epoch(1), offset: Offset(1), ..Position::default() };
            cluster.schedule(now, index, Event::Position(position));
        }
        cluster
    }

    /// Runs until `is_done` holds at all nodes.
    fn phase(&mut self, name: &'static str, is_done: impl Fn(&Core, Mono) -> bool) -> Phase {
        let began = self.now;
        self.work.fill(Work::default());
        while !self.cores.iter().flatten().all(|core| is_done(core, self.now)) {
            assert!(self.now < began + PATIENCE, "the {name} does not end");
            self.run_until(self.now + SECOND / 10);
        }
        let ranked = |rank: usize| Work {
            packets: nth_lowest(self.work.iter().map(|work| work.packets), rank),
            busy: nth_lowest(self.work.iter().map(|work| work.busy), rank),
        };
        let (median, busiest) = (ranked(self.work.len() / 2), ranked(self.work.len() - 1));
        Phase { name, lasted: self.now.since(began), median, busiest }
    }

    fn run_until(&mut self, end: Mono) {
        while let Some(next) = self.events.first_entry().filter(|next| next.key().0 <= end) {
            let ((at, _), (index, event)) = next.remove_entry();
            self.now = at;
            if !matches!(event, Event::Tick) || self.timers[index] == at {
                self.step(index, event);
            }
        }
        self.now = end;
    }

    fn step(&mut self, index: usize, event: Event) {
        let (now, mut effects) = (self.time(), Vec::new());
        let Some(core) = &mut self.cores[index] else { return };
        let began = (self.clock)();
        core.step(now, event, &mut effects);
        let due = core.next_deadline().max(self.now + DELAY);
        self.work[index].busy += (self.clock)() - began;
        if due < self.timers[index] || self.timers[index] <= self.now {
            self.timers[index] = due;
            self.schedule(due, index, Event::Tick);
        }
        self.send(index, effects);
    }

    fn send(&mut self, from: usize, effects: Vec<Effect>) {
        for effect in effects {
            if let Effect::Send { to: Peer::Node(NodeId([high, low, ..])), packet } = effect {
                self.work[from].packets += 1;
                let to = u16::from_be_bytes([high, low]).into();
                self.schedule(self.now + DELAY, to, Event::Packet { from_ip: None, packet });
            }
        }
    }

    fn schedule(&mut self, at: Mono, index: usize, event: Event) {
        self.scheduled += 1;
        self.events.insert((at, self.scheduled), (index, event));
    }

    fn time(&self) -> Now {
        Now { mono: self.now, wall: WallMs(self.now.as_ms() as i64) }
    }
}

fn nth_lowest<T: Ord + Copy>(values: impl Iterator<Item = T>, rank: usize) -> T {
    *Vec::from_iter(values).select_nth_unstable(rank).1
}

fn id(index: usize) -> NodeId {
    let mut bytes = [1; 20];
    bytes[..2].copy_from_slice(&(index as u16).to_be_bytes());
    NodeId(bytes)
}

fn member(index: usize) -> Member {
    let ip = format!("10.0.{}.{}", index / 256, index % 256);
    let address = Address {
        ip,
        zone: ["a", "b", "c"][index % 3].into(),
        port: 6379,
        bus_port: 16379,
        ..Address::default()
    };
    Member { id: id(index), store: StoreId(1), address, join: 0, no_failover: false, is_spare: false }
}

/// Each node with an even index is a primary, and the next one is its replica.
fn topology(nodes: usize) -> Topology {
    let alone = |index| {
        let generation = first_generation(StoreId(1));
        Topology::alone(ClusterId([7; 20]), member(index), ShardId(id(index).0), Boot(1), generation)
    };
    let mut topology = Topology { members: (0..nodes).map(member).collect(), ..alone(0) };
    for primary in (0..nodes).step_by(2) {
        let mut shard = alone(primary).shards.remove(0);
        shard.members.push(id(primary + 1));
        let slots = Slot::all().take((primary + 2) * Slot::COUNT / nodes).skip(primary * Slot::COUNT / nodes);
        topology.assign(&SlotRange::compact(slots), Some(shard.id));
        topology.insert_shard(shard);
    }
    topology.voters = (0..VOTERS).map(|index| Voter { node: id(index), store: StoreId(1) }).collect();
    topology.settings.push((PROMISE_SETTING.into(), Config::default().node_timeout.as_millis().to_string()));
    topology.settings.push(("cluster-voters-fixed".into(), "yes".into()));
    topology.check().expect("an even number of nodes, and enough for the voters");
    topology
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_sends_at_most_twice_as_much_in_a_cluster_of_twice_the_size() {
        let [small, large] = [70, 140].map(|nodes| measure(nodes, &Duration::default));
        for (small, large) in small.iter().zip(&large) {
            assert!(large.median.packets <= small.median.packets * 22 / 10, "{small:?} {large:?}");
            assert!(large.busiest.packets <= small.busiest.packets * 22 / 10, "{small:?} {large:?}");
        }
    }
}
