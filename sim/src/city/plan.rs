//! What happens in a run: drawn from its seed, printed at its start.

use super::everything::{Beside, Everything, Operation};
use super::feed::Feed;
use super::flash::Flash;
use gossip::rng::Rng;
use workload::Trouble;

/// A fault, and how long it lasts in ms.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// A primary's process dies and is started again; the machine keeps what was written.
    CrashPrimary { shard: usize, down_ms: u64 },
    /// As `CrashPrimary`, a moment after it was cut off from its replica alone.
    CrashAheadOfReplica { shard: usize, down_ms: u64 },
    /// A replica's process dies and is started again.
    CrashReplica { shard: usize, down_ms: u64 },
    /// A primary is cut off from all others, and from nobody's clients.
    CutPrimary { shard: usize, for_ms: u64 },
    /// Power fails everywhere: unsynced bytes are lost, all start again.
    PowerFailure { down_ms: u64 },
    /// A third of a shard's slots go to the next shard while everybody writes.
    MoveSlots { from: usize },
    /// A planned hand-over to the shard's replica.
    HandOver { shard: usize },
    /// Every process ends; they start again one by one, in an order that `order` decides.
    RestartAll { down_ms: u64, order: u64 },
    /// A replica is stopped for longer than its copy stays good. Then its primary dies, and the replica is back first.
    Maintain { shard: usize, down_ms: u64 },
    /// CONFIG SET cluster-node-timeout at a primary alone, which is then cut off for as long as that is.
    Retime { shard: usize, ms: u64 },
    /// A wrong firewall rule: nothing gets from one node to another.
    Firewall { from: usize, to: usize, for_ms: u64 },
    /// Nothing more can be written to a node's disk.
    FullDisk { node: usize, for_ms: u64 },
    /// A node without data becomes a replica of a shard whose copies are all down.
    Enlist { shard: usize, down_ms: u64 },
    /// A primary dies, and for a while an empty server that is no part of the cluster has its address.
    Stranger { shard: usize, for_ms: u64 },
    /// The operator of the workload of everything does something.
    Operate(Operation),
}

impl Fault {
    /// `None`: it is none, or the operator tells the workload itself.
    pub(super) fn trouble(self) -> Option<Trouble> {
        match self {
            Fault::Operate(Operation::Move { beside: Beside::Crash { .. }, .. }) => Some(Trouble::Crash),
            Fault::Operate(_) => None,
            Fault::MoveSlots { .. } | Fault::HandOver { .. } => Some(Trouble::Move),
            Fault::CutPrimary { .. } | Fault::Firewall { .. } => Some(Trouble::Cut),
            _ => Some(Trouble::Crash),
        }
    }
}

/// What a reply to a write promises.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// Nothing: a write counts as promised once WAIT says so.
    Async,
    InSync,
    InSyncFsync,
}

impl Durability {
    /// As the configuration says it.
    pub fn name(self) -> &'static str {
        match self {
            Durability::Async => "async",
            Durability::InSync => "in-sync",
            Durability::InSyncFsync => "in-sync-fsync",
        }
    }
}

/// A whole run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub shards: usize,
    pub clients: usize,
    /// Clients that know no cluster and use the routers.
    pub routed: usize,
    pub workers: usize,
    pub latency_ms_max: u64,
    pub drift_ppm: Vec<i64>,
    /// Says what happens as it happens.
    pub is_told: bool,
    /// A rule that the nodes lack.
    pub mutation: Option<&'static str>,
    pub durability: Durability,
    /// Longest time that a replica takes for a piece of its primary's stream, in ms; 0: none takes any.
    pub busy_ms_max: u64,
    /// Faults in order; each begins so many ms after the one before has healed.
    pub faults: Vec<(u64, Fault)>,
    pub flash: Option<Flash>,
    /// One of the clients writes documents, and others search for them.
    pub has_searches: bool,
    /// These documents are time series.
    pub has_series: bool,
    /// One of the clients writes and reads graphs, unless there is flash.
    pub has_graphs: bool,
    /// The workload of everything runs in the place of the clients above.
    pub everything: Option<Everything>,
    /// See [`Plan::with_feed`].
    pub feed: Option<Feed>,
}

impl Plan {
    /// Half of the seeds run the workload of everything.
    pub fn from_seed(seed: u64) -> Plan {
        if Rng::new(seed ^ 0xA11).chance(500) { Plan::everything(seed) } else { Plan::plain(seed) }
    }

    /// A run whose clients write numbers. One shard's faults do not meet: a shard of two copies stands one fault at a time.
    pub fn plain(seed: u64) -> Plan {
        let durability = match Rng::new(seed ^ 0xD07A).draw() % 4 {
            0 => Durability::InSync,
            1 => Durability::InSyncFsync,
            _ => Durability::Async,
        };
        let mut rng = Rng::new(seed ^ 0xC17F);
        let mut below = |n: u64| rng.draw() % n;
        let shards = 2 + below(2) as usize;
        let nodes = shards * 2;
        let count = 2 + below(4);
        let faults: Vec<(u64, Fault)> = (0..count)
            .map(|_| {
                let shard = below(shards as u64) as usize;
                let fault = match below(8) {
                    0 | 1 => Fault::CrashPrimary { shard, down_ms: 50 + below(4000) },
                    2 => Fault::CrashReplica { shard, down_ms: 50 + below(3000) },
                    3 | 4 => Fault::CutPrimary { shard, for_ms: 500 + below(4000) },
                    5 => match (durability, 100 + below(2000)) {
                        (Durability::Async, down_ms) => Fault::PowerFailure { down_ms },
                        // A set that dies as a whole keeps no promise: its members lose their generations.
                        (_, down_ms) => Fault::CrashReplica { shard, down_ms },
                    },
                    6 => Fault::MoveSlots { from: shard },
                    _ => Fault::HandOver { shard },
                };
                (200 + below(1500), fault)
            })
            .collect();
        let operators = operators(seed, shards);
        let nodes = nodes + usize::from(operators.iter().any(|(_, f)| matches!(f, Fault::Enlist { .. })));
        Plan {
            seed,
            shards,
            clients: 2 + below(3) as usize,
            routed: 1 + (Rng::new(seed ^ 0x2007).draw() % 2) as usize,
            workers: 1 + below(2) as usize,
            latency_ms_max: 1 + below(20),
            is_told: false,
            mutation: None,
            drift_ppm: (0..nodes).map(|_| below(20_000) as i64 - 10_000).collect(),
            durability,
            busy_ms_max: [0, 0, 20, 300, 1000][Rng::new(seed ^ 0xB05F).draw() as usize % 5],
            flash: Flash::from_seed(seed, faults.len() + operators.len()),
            has_searches: Rng::new(seed ^ 0x5EC6).below(3) == 0,
            has_series: Rng::new(seed ^ 0x75DB).below(3) == 0,
            has_graphs: Rng::new(seed ^ 0x62A3).below(3) == 0,
            faults: faults.into_iter().chain(operators).collect(),
            everything: None,
            feed: None,
        }
    }

    pub fn nodes(&self) -> usize {
        self.drift_ppm.len()
    }
    /// Beside the nodes of the shards there is one that holds nothing.
    pub fn has_spare(&self) -> bool {
        self.nodes() > self.shards * 2
    }
    /// The hosts that began with copies of the same shard as this one.
    pub fn copies_of(&self, host: usize) -> impl Iterator<Item = usize> {
        let shards = self.shards;
        (0..shards * 2).filter(move |i| i % shards == host % shards)
    }
}

/// What people do to the cluster after the faults, in half of the runs. Of dice of their own, so that the faults of a seed
/// stay what they were.
fn operators(seed: u64, shards: usize) -> Vec<(u64, Fault)> {
    let mut rng = Rng::new(seed ^ 0x09E7);
    let mut below = |n: u64| rng.draw() % n;
    let count = below(4).saturating_sub(1);
    let mut work: Vec<(u64, Fault)> = (0..count)
        .map(|_| {
            let shard = below(shards as u64) as usize;
            let node = below(shards as u64 * 2) as usize;
            let other = (node + 1 + below(shards as u64 * 2 - 1) as usize) % (shards * 2);
            let fault = match below(6) {
                0 => Fault::RestartAll { down_ms: below(3000), order: below(1 << 32) },
                1 => Fault::Maintain { shard, down_ms: 21_000 + below(3000) },
                2 => Fault::Retime { shard, ms: 2000 + below(8000) },
                3 => Fault::Firewall { from: node, to: other, for_ms: 1000 + below(8000) },
                4 => Fault::FullDisk { node, for_ms: 500 + below(5000) },
                _ => Fault::Enlist { shard, down_ms: 500 + below(4000) },
            };
            (200 + below(1500), fault)
        })
        .collect();
    // The shard has three copies from then on, which other faults do not expect.
    let is_enlisting = |(_, fault): &(u64, Fault)| matches!(fault, Fault::Enlist { .. });
    if let Some(first) = work.iter().position(is_enlisting) {
        work.truncate(first + 1);
    }
    work
}
