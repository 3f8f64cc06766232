//! What the threads of a node see of its links to other regions.

pub(crate) mod beats;
pub(crate) mod clocks;
pub(crate) mod comparisons;
pub(crate) mod messages;
pub(crate) mod speakers;

use self::beats::Beats;
use self::clocks::Clocks;
use self::comparisons::Comparison;
use self::messages::Messages;
use self::speakers::Speakers;
use crate::client::inbox::PendingReply;
use engine::Session;
use engine::regions::{Errand, Regions};
use proto::{FeatureLevel, Mono, SlotRange};
use regions::Region;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};

/// The primaries of a region: the address of each, and its slots. A single server has no address: it is the one that was asked.
pub type Directory = Vec<(String, Vec<SlotRange>)>;

/// Whose command goes to its home region.
pub struct Sender {
    pub client: u64,
    pub is_resp3: bool,
}

/// Each client has one at most.
pub type Errands<S> = mpsc::UnboundedReceiver<(Errand, Sender, PendingReply<S>)>;

/// Work for the control thread. Each client has one at most, and so has each link.
pub type Job = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// See the module's head.
pub struct RegionState<S> {
    /// Registry and ledgers.
    pub data: Arc<Regions>,
    /// Held while the registry is being changed from here.
    pub turn: tokio::sync::Mutex<()>,
    /// Rings when another region has acknowledged something.
    pub acknowledged: Notify,
    /// Rings when `region-home` has changed.
    pub(super) homes_changed: Notify,
    /// Of all ledgers, a moment ago.
    pub ledger_bytes: AtomicU64,
    pub has_thread: AtomicBool,
    pub is_stopped: AtomicBool,
    /// Writes wait, since the node has started and does not know yet whether it has lost data. See [`super::start`].
    pub(crate) is_starting: AtomicBool,
    /// The region is `behind` because this single server has started with data of no region.
    pub(super) has_other_data: AtomicBool,
    /// Drawn at its first use: see [`speakers::Process`].
    pub(super) run: OnceLock<u64>,
    /// It stands here until the upkeep has seen it.
    pub(crate) promotion: Mutex<Option<Promotion>>,
    pub(super) speakers: Mutex<Speakers>,
    pub(super) clocks: Mutex<Clocks>,
    pub(super) beats: Mutex<Beats>,
    pub(super) survey: Mutex<Survey>,
    pub(super) comparisons: Mutex<BTreeMap<Region, Comparison>>,
    pub(crate) messages: Messages,
    peers: Mutex<BTreeMap<Region, Peer>>,
    /// Of nodes of other regions by address, as their last answers to REGION HELLO have named them.
    levels: Mutex<BTreeMap<(Region, String), Option<FeatureLevel>>>,
    known_slots: Mutex<KnownSlots>,
    jobs: mpsc::UnboundedSender<Job>,
    errands: mpsc::UnboundedSender<(Errand, Sender, PendingReply<S>)>,
    inboxes: Mutex<Option<(mpsc::UnboundedReceiver<Job>, Errands<S>)>>,
}

/// This node's slots at the last look, and the wall clock when some were last found to have left.
#[derive(Default)]
pub(super) struct KnownSlots {
    pub slots: Vec<SlotRange>,
    pub departure_ms: i64,
}

/// The question to all regions for their positions, by which a primary notices lost data.
#[derive(Default)]
pub(crate) struct Survey {
    /// Counts those that were begun for a loss. The links of an earlier one end.
    pub number: u64,
    /// The links whose positions have been looked at, by region and address.
    pub told: BTreeSet<(Region, String)>,
    /// What the last one was for: the term and the slots of this node, and its number. And when it has begun.
    pub last: Option<((u64, Vec<SlotRange>, u64), Mono)>,
}

/// Another region, as this node's links see it.
#[derive(Clone, Default)]
pub struct Peer {
    /// It has all that was written here before this time.
    pub acked_until: Mono,
    /// Since when this node is a primary that owes it changes. `None`: it is not.
    pub owed_since: Option<Mono>,
    /// By the address of its primary.
    pub links: BTreeMap<String, LinkState>,
    /// The links have all slots of this node.
    pub is_covered: bool,
    /// Its primaries, as it has named them last.
    pub directory: Directory,
    /// Its `region-home` is not that of this node.
    pub has_other_homes: bool,
    /// It has refused the last request for a compressed connection.
    pub refuses_compression: bool,
    pub rtt: Duration,
    pub sent_bytes: u64,
    /// When one of its nodes last answered, and when one of its links last called.
    pub last_seen: Option<Mono>,
    pub last_heard: Option<Mono>,
    /// Why the last link has ended.
    pub error: String,
}

#[derive(Clone, Copy, Default)]
pub struct LinkState {
    pub is_up: bool,
    /// Some of its slots are not filled yet over there.
    pub is_filling: bool,
    pub is_compressed: bool,
    pub acked_until: Mono,
}

/// This node has stopped being a replica.
pub(crate) struct Promotion {
    pub at: Mono,
    /// Host and port of the primary that it followed.
    pub former_primary: Option<(String, u16)>,
}

impl Peer {
    /// After a link has come further.
    pub fn renew_acked(&mut self) {
        let least = self.links.values().map(|link| link.acked_until).min().filter(|_| self.is_covered);
        self.acked_until = self.acked_until.max(least.unwrap_or_default());
    }
    /// Age of the oldest change here that it may lack.
    pub fn lag_ms(&self, now: Mono) -> u64 {
        self.owed_since.map_or(0, |since| now.since(since.max(self.acked_until)).as_millis() as u64)
    }
    pub fn has_all_before(&self, time: Mono) -> bool {
        self.acked_until > time
    }
}

impl<S> RegionState<S> {
    pub fn new(data: Arc<Regions>) -> RegionState<S> {
        let ((jobs, job_inbox), (errands, errand_inbox)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        RegionState {
            data,
            turn: Default::default(),
            acknowledged: Notify::new(),
            homes_changed: Notify::new(),
            ledger_bytes: Default::default(),
            has_thread: Default::default(),
            is_stopped: Default::default(),
            run: OnceLock::new(),
            is_starting: AtomicBool::default(),
            has_other_data: AtomicBool::default(),
            promotion: Mutex::default(),
            speakers: Mutex::default(),
            clocks: Mutex::default(),
            beats: Mutex::default(),
            survey: Mutex::default(),
            comparisons: Mutex::default(),
            messages: Messages::default(),
            peers: Mutex::default(),
            levels: Mutex::default(),
            known_slots: Mutex::default(),
            jobs,
            errands,
            inboxes: Mutex::new(Some((job_inbox, errand_inbox))),
        }
    }

    pub fn peers(&self) -> MutexGuard<'_, BTreeMap<Region, Peer>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub(super) fn forget_peers(&self) {
        self.peers().clear();
        proto::lock(&self.speakers).heard_whole_at.clear();
        let mut beats = proto::lock(&self.beats);
        (beats.answers, beats.ready, beats.has_heard_of_writers) = Default::default();
        drop(beats);
        proto::lock(&self.comparisons).clear();
    }
    /// Notes what a primary of a region has answered to a beat, and forgets those to which no link goes.
    pub(super) fn note_answer(&self, region: Region, address: &str, answer: beats::Answer) {
        let (linked, mut beats) = (self.linked(region), proto::lock(&self.beats));
        let answers = beats.answers.entry(region).or_default();
        answers.retain(|address, _| linked.contains(address));
        answers.insert(address.into(), answer);
    }
    /// A link with stopped slots has delivered all that its other slots had at `began`.
    pub(super) fn note_round_without_stopped(&self, region: Region, address: &str, began: Mono) {
        let (linked, mut beats) = (self.linked(region), proto::lock(&self.beats));
        let rounds = beats.rounds_without_stopped.entry(region).or_default();
        rounds.retain(|address, _| linked.contains(address));
        rounds.insert(address.into(), began);
        drop(beats);
        self.acknowledged.notify_waiters();
    }
    /// As [`Peer::has_all_before`], but for the slots that are stopped.
    pub(super) fn has_unstopped_before(&self, region: Region, time: Mono) -> bool {
        let rounds =
            proto::lock(&self.beats).rounds_without_stopped.get(&region).cloned().unwrap_or_default();
        self.with_peer(region, |peer| {
            let has_sent = |(address, link): (&String, &LinkState)| {
                link.acked_until > time || rounds.get(address).is_some_and(|began| *began > time)
            };
            peer.has_all_before(time)
                || peer.is_covered && !rounds.is_empty() && peer.links.iter().all(has_sent)
        })
    }
    pub(super) fn known_slots(&self) -> MutexGuard<'_, KnownSlots> {
        self.known_slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn with_peer<T>(&self, region: Region, f: impl FnOnce(&mut Peer) -> T) -> T {
        f(self.peers().entry(region).or_default())
    }

    /// Notes the feature level of a node of a region, and forgets those to which no link goes.
    pub(super) fn note_level(&self, region: Region, address: &str, level: Option<FeatureLevel>) {
        let linked = self.linked(region);
        let mut levels = self.levels.lock().unwrap_or_else(PoisonError::into_inner);
        levels.retain(|(of, address), _| *of != region || linked.contains(address));
        levels.insert((region, address.into()), level);
    }
    /// The lowest feature level among the primaries of a region to which this node has links. `None`: also if it has no links.
    pub(crate) fn lowest_level(&self, region: Region) -> Option<FeatureLevel> {
        let linked = Some(self.linked(region)).filter(|linked| !linked.is_empty())?;
        let levels = self.levels.lock().unwrap_or_else(PoisonError::into_inner);
        FeatureLevel::lowest(linked.into_iter().map(|address| *levels.get(&(region, address))?))
    }
    fn linked(&self, region: Region) -> Vec<String> {
        self.with_peer(region, |peer| peer.links.keys().cloned().collect())
    }

    /// Has the control thread run what `make` makes.
    pub fn spawn<F: Future<Output = ()> + 'static>(&self, make: impl FnOnce() -> F + Send + 'static) {
        // Nobody takes it when the node ends.
        _ = self.jobs.send(Box::new(move || Box::pin(make())));
    }
    /// Has the control thread take a client's command to its home region.
    pub fn send_home(&self, errand: Errand, session: &Session, reply: PendingReply<S>) {
        // It fails only while the node ends.
        _ = self.errands.send((errand, Sender { client: session.id, is_resp3: session.is_resp3 }, reply));
    }
    pub(super) fn take_inboxes(&self) -> (mpsc::UnboundedReceiver<Job>, Errands<S>) {
        self.inboxes.lock().unwrap_or_else(PoisonError::into_inner).take().expect("one task runs the jobs")
    }
}
