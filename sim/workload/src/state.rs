//! What the clients, the operator and the checks of one run share.

use crate::consumer::{AllowedGaps, Consumer};
use crate::link::{Connect, eventually};
use crate::model::Model;
use crate::rounds::Story;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use storage::Scale;

/// A server under test.
#[derive(Clone, Copy, Debug)]
pub struct Node {
    pub address: SocketAddr,
    /// Its `router-port`, if it has one.
    pub router: Option<SocketAddr>,
}

/// The servers of a run, and how to reach them.
pub struct Setup {
    pub seed: u64,
    /// All nodes of a cluster, or a single server followed by its replicas.
    pub nodes: Vec<Node>,
    pub is_cluster: bool,
    /// A write is promised only when WAIT says that a replica has it.
    pub needs_wait: bool,
    /// Slots move key by key in this run. Scripts then declare all their keys, since a missing key may be at another node.
    pub moves_keys: bool,
    /// How far the servers have shrunk their thresholds.
    pub scale: Scale,
    /// The largest threshold that values are drawn around, in bytes.
    pub bytes_max: usize,
    /// Longest wait for a reply.
    pub patience: Duration,
    /// Between two steps of a client.
    pub pause: Duration,
    /// Messages of the longest pipeline of PUBLISH.
    pub burst: usize,
    pub connect: Connect,
    /// The wall clock of the servers.
    pub now_ms: fn() -> i64,
    /// Gets a line for each step and each operation.
    pub note: Box<dyn Fn(&str)>,
}

/// What a run has done.
#[derive(Clone, Copy, Default, Debug)]
pub struct Counts {
    /// Steps whose replies were compared with the model's.
    pub acknowledged: u64,
    /// Steps that the server refused for the moment.
    pub refused: u64,
    /// Steps that left their keys in doubt.
    pub unknown: u64,
    /// Values that the checks have compared.
    pub compared: u64,
}

/// What may make a round see less than it would in a quiet cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// Slots or primaries change on purpose.
    Move,
    /// Nodes cannot reach each other.
    Cut,
    /// Any other failure.
    Crash,
}

/// The state of one run.
pub struct Workload {
    pub(crate) setup: Setup,
    pub(crate) model: RefCell<Model>,
    pub(crate) counts: RefCell<Counts>,
    failures: RefCell<Vec<String>>,
    /// Clients begin no step.
    pub(crate) is_paused: Cell<bool>,
    /// Steps in progress.
    pub(crate) busy: Cell<usize>,
    /// Grows when a flush begins and when it ends, so it is odd during one.
    pub(crate) flushes: Cell<u64>,
    /// How much later than in the model a key may expire. MIGRATE sends the time that is left, and its own time adds to that.
    pub(crate) drift_ms: Cell<i64>,
    /// While a slot moves: its tag, and one that stays with the source.
    pub(crate) parting: Cell<Option<Parting>>,
    /// The seeds of the workloads in other regions, whose keys come here too.
    pub(crate) others: Vec<u64>,
    /// For each [`Trouble`]: how many are under way, and when the last has ended.
    troubles: [Cell<(u32, i64)>; 3],
    /// A simulated cut has ended. Unlike TCP, turmoil never sends again what that has swallowed, so links may be silent for ever.
    pub has_dead_links: Cell<bool>,
    /// Rounds that have come to a good end.
    pub(crate) told: RefCell<BTreeMap<Story, u64>>,
    pub(crate) quiet: RefCell<Vec<crate::check::Quiet>>,
    pub(crate) consumer: Option<RefCell<Consumer>>,
}

/// Two tags of one shard, of which one is about to leave it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parting {
    pub leaving: u64,
    pub staying: u64,
}

impl Workload {
    /// The clients wait until [`Workload::resume`].
    pub fn new(setup: Setup) -> Workload {
        Workload {
            setup,
            model: RefCell::default(),
            counts: RefCell::default(),
            failures: RefCell::default(),
            is_paused: Cell::new(true),
            busy: Cell::new(0),
            flushes: Cell::new(0),
            drift_ms: Cell::new(0),
            parting: Cell::new(None),
            others: Vec::new(),
            troubles: Default::default(),
            has_dead_links: Cell::new(false),
            told: RefCell::default(),
            quiet: RefCell::default(),
            consumer: None,
        }
    }

    /// What the checks have found so far.
    #[doc(hidden)]
    pub fn quiet_moments(&self) -> Vec<crate::check::Quiet> {
        self.quiet.take()
    }
    /// The same in a region, beside workloads with these seeds in the others.
    pub fn beside(self, others: Vec<u64>) -> Workload {
        Workload { others, ..self }
    }

    /// The same for servers with [`crate::consumer::FEED`].
    pub fn with_feed(self, allowed: AllowedGaps) -> Workload {
        Workload { consumer: Some(Consumer::new(allowed).into()), ..self }
    }
    /// Keys that the checks have compared with their last entry in the feed.
    pub fn compared_entries(&self) -> u64 {
        self.consumer.as_ref().map_or(0, |consumer| consumer.borrow().compared)
    }

    pub fn pause(&self) {
        self.is_paused.set(true);
    }
    pub fn resume(&self) {
        self.is_paused.set(false);
    }
    /// Pauses the clients, and waits for the steps that they have begun.
    pub async fn drain(&self) {
        self.pause();
        while self.busy.get() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    /// Waits until so many more steps are acknowledged, or one has failed. `Err`: for a minute none was.
    pub async fn wait_for_steps(&self, count: u64) -> Result<(), String> {
        let goal = self.counts().acknowledged + count;
        while let seen = self.counts().acknowledged
            && seen < goal
            && !self.has_failed()
        {
            let is_more = || self.counts().acknowledged > seen || self.has_failed();
            eventually(async || is_more().then_some(()).ok_or("no step is acknowledged any more".into()))
                .await?;
        }
        Ok(())
    }
    /// As [`Workload::wait_for_steps`], for rounds of each of these stories.
    pub async fn wait_for_rounds(&self, stories: &[Story], count: u64) -> Result<(), String> {
        for (story, goal) in Vec::from_iter(stories.iter().map(|story| (*story, self.told(*story) + count))) {
            let is_told = || self.told(story) >= goal || self.has_failed();
            eventually(async || {
                is_told().then_some(()).ok_or(format!("no round of {story:?} comes to its end"))
            })
            .await?;
        }
        Ok(())
    }
    /// The server was allowed to lose what it acknowledged from this time on.
    pub fn doubt_since(&self, at_ms: i64) {
        self.model.borrow_mut().doubt_since(at_ms);
    }

    pub fn begin(&self, trouble: Trouble) {
        self.troubles[trouble as usize].update(|(count, ended_ms)| (count + 1, ended_ms));
    }
    /// The cluster is whole again. `now_ms`: a simulation has no clock between its steps.
    pub fn end(&self, trouble: Trouble, now_ms: i64) {
        self.troubles[trouble as usize].update(|(count, _)| (count - 1, now_ms));
    }
    /// Whether it is under way, or has been since then.
    pub(crate) fn has_met(&self, trouble: Trouble, since_ms: i64) -> bool {
        let (count, ended_ms) = self.troubles[trouble as usize].get();
        count > 0 || ended_ms >= since_ms
    }
    /// How many rounds of a story have come to a good end.
    pub fn told(&self, story: Story) -> u64 {
        self.told.borrow().get(&story).copied().unwrap_or(0)
    }

    pub fn counts(&self) -> Counts {
        *self.counts.borrow()
    }
    /// Broken promises; empty: all is well.
    pub fn failures(&self) -> Vec<String> {
        self.failures.borrow().clone()
    }
    pub fn has_failed(&self) -> bool {
        !self.failures.borrow().is_empty()
    }

    pub(crate) fn fail(&self, what: String) {
        self.note(&format!("FAILED: {what}"));
        self.failures.borrow_mut().push(what);
    }
    pub(crate) fn note(&self, what: &str) {
        (self.setup.note)(what);
    }
    pub fn now_ms(&self) -> i64 {
        (self.setup.now_ms)()
    }
}
