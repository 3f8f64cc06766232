//! One term: the time for which a primary writes under one random name (B7). It goes on from the log of another term if the node has
//! kept the rest of that, and otherwise begins with a base.

use super::admission::Admission;
use super::logs::{self, Cuts, Heartbeats};
use super::owner::{self, Identity};
use super::place::{Place, Sealed, TROUBLE_LOOK};
use super::state::{Kept, Phase};
use super::{LOOK, bases, retention};
use crate::config::backup::Settings;
use crate::env::Env;
use crate::shared::Shared;
use backup::clock::AHEAD_MS_MAX;
use backup::mark::{Base, Saved};
use backup::name::{Fork, Home, Kind, Name, Owner, OwnerId, SINGLE, Term};
use backup::{Error, Stamp};
use proto::{Epoch, Mono, ShardId, Slot};
use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;

/// Waits after a failure double from the first to the second.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(20));
/// A call that takes longer is shown as failing.
const SLOW: Duration = Duration::from_secs(15);
/// Between two looks at who owns the place.
pub const OWNER_LOOK: Duration = Duration::from_secs(60);

/// For what a node is the primary.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Role {
    pub cluster: Option<OwnerId>,
    pub shard: ShardId,
    epoch: Epoch,
}

/// `Err`: why it is none.
pub fn role<E: Env>(shared: &Shared<E>) -> Result<Role, Phase> {
    if shared.state.is_replica.load(Ordering::Acquire) {
        return Err(Phase::Following);
    }
    if !shared.settings().is_cluster {
        return Ok(Role { cluster: None, shard: SINGLE, epoch: Epoch(0) });
    }
    let (topology, view) = (shared.topology.load_full(), shared.view.load_full());
    let (topology, view) = topology.zip(view).ok_or(Phase::Waiting)?;
    let shard = topology.shard_of(view.myself).ok_or(Phase::Off)?;
    let owned: usize =
        topology.owners.iter().map(|owned| owned.range.last.index() + 1 - owned.range.first.index()).sum();
    // A node that has not joined yet is a cluster of its own, and must not claim the place.
    let is_formed = owned == Slot::COUNT || shared.backup.kept().is_some();
    if !is_formed
        || shard.primary.node != view.myself
        || shared.replication.tenure() != shard.epoch
        || shared.backup.is_restoring.load(Ordering::Relaxed)
    {
        return Err(Phase::Waiting);
    }
    Ok(Role { cluster: Some(proto::NodeId(topology.cluster.0)), shard: shard.id, epoch: shard.epoch })
}

/// What the parts of a term share.
pub struct Sender<'a, E: Env> {
    pub shared: &'a Arc<Shared<E>>,
    pub role: Role,
    pub term: Term,
    pub settings: RefCell<Settings>,
    pub cuts: Cuts,
    /// The newest whole base, and the newest of those that the log has reached.
    pub newest_base: Cell<Option<Base>>,
    /// The offset and the stamp of the base that is under way, and those up to which the store has this term's log.
    pub begun_base: Cell<Option<(u64, Stamp)>>,
    pub logged: Cell<(u64, Stamp)>,
    /// More than `backup-buffer` has waited, so the log has ended.
    has_overflowed: Cell<bool>,
    /// The log is sent up to this offset without waiting for the interval.
    pub awaited_offset: Cell<u64>,
    /// Until then the log is sent more often.
    pub hurries_until: Cell<Mono>,
    /// There is a new base, or the log has stood still for so long that another may have taken the place.
    pub is_look_due: Notify,
    /// Objects that it has written, and that the next look at the place is to find there.
    pub unchecked: RefCell<Vec<Name>>,
    /// It has had a part of the stream to send.
    pub has_stream: Cell<bool>,
    /// Once it is open.
    pub place: RefCell<Option<Place<E>>>,
    /// Heartbeats that later logs have replaced, and that are to be deleted.
    pub heartbeats: Heartbeats,
}

/// Where a term writes, once it knows that it may.
pub struct Target<E> {
    pub place: Place<E>,
    pub owner: Owner,
    pub home: Home,
}

/// Returns when the term has ended.
pub async fn lead<E: Env>(shared: &Arc<Shared<E>>, role: Role, settings: &Settings, identity: &mut Identity) {
    let term = Term(if shared.env.lacks_rule("B7") { 0 } else { shared.env.rand() });
    let now = shared.backup.clock.read(shared.env.now());
    if shared.backup.is_of_wrong_clock(shared.feed.stamp(), now) && !shared.env.lacks_rule("B10") {
        shared.backup.forget_stream();
        shared.backup.report().forget_moments(now);
        shared.feed.restart_stamp(now);
    }
    let parent = {
        let mut kept = shared.backup.kept();
        kept.take_if(|kept| kept.saved.is_none_or(|saved| saved.shard != role.shard));
        kept.iter_mut().for_each(|kept| kept.sender = Some(term));
        kept.as_ref().and_then(|kept| kept.saved)
    };
    let (settings, has_stream) = (settings.clone().into(), parent.is_some().into());
    let newest_base = parent.map(|parent| parent.base).into();
    let sender = Sender {
        shared,
        role,
        term,
        settings,
        cuts: Cuts::default(),
        newest_base,
        begun_base: Cell::default(),
        logged: Cell::default(),
        has_overflowed: Cell::default(),
        awaited_offset: Cell::new(0),
        hurries_until: Cell::new(Mono(0)),
        is_look_due: Notify::new(),
        unchecked: RefCell::default(),
        has_stream,
        place: RefCell::default(),
        heartbeats: Heartbeats::default(),
    };
    shared.backup.report().wait(if parent.is_some() { Phase::Sending } else { Phase::Starting });
    tokio::select! {
        biased;
        () = sender.watch() => {}
        () = sender.send(parent, identity) => shared.backup.forget_stream(),
    }
}

impl<E: Env> Sender<'_, E> {
    /// Ends when the role or the place is another, or the stream is lost. It does not wait for the store.
    async fn watch(&self) {
        let (shared, state) = (self.shared, &self.shared.backup);
        let (mut changes, mut replicas) = (u64::MAX, Vec::new());
        while role(shared) == Ok(self.role) {
            if std::mem::replace(&mut changes, state.settings_changes.load(Ordering::Relaxed)) != changes {
                let settings = Settings::of(&shared.config());
                if self.settings.replace(settings).access != self.settings.borrow().access {
                    return;
                }
            }
            if state.limit(self.settings.borrow().buffer_bytes) {
                self.note_gap("more than backup-buffer has waited for the store");
                self.has_overflowed.set(true);
            }
            // Several small steps back may add up.
            if shared.feed.stamp() > self.now() + AHEAD_MS_MAX && !shared.env.lacks_rule("B10") {
                return;
            }
            logs::tell_new_replicas(self, &mut replicas);
            match self.kept(|_| ()) {
                Some(()) => self.cuts.add(shared),
                None if self.is_finishing_base() => {}
                None if self.has_stream.get() || self.has_overflowed.get() => return,
                None => {}
            }
            let pause = shared.env.until_next(LOOK).min(self.settings.borrow().interval);
            _ = tokio::time::timeout(pause, state.changed.notified()).await;
        }
    }

    /// A term's first base is finished after an overflow, if the log has passed it. Otherwise a store that is always too slow gets no moment.
    fn is_finishing_base(&self) -> bool {
        let (offset, stamp) = self.logged.get();
        self.has_overflowed.get()
            && self.newest_base.get().is_none()
            && self.begun_base.get().is_some_and(|base| base.0 <= offset && base.1 <= stamp)
    }

    pub fn note_gap(&self, why: &str) {
        self.shared.backup.report().note_gap(why);
    }

    pub fn now(&self) -> Stamp {
        self.shared.backup.clock.read(self.shared.env.now())
    }

    /// `None`: this term has not the stream, or no more.
    pub fn kept<T>(&self, with: impl FnOnce(&mut Kept) -> T) -> Option<T> {
        self.shared.backup.kept().as_mut().filter(|kept| kept.sender == Some(self.term)).map(with)
    }

    pub fn name(&self, target: &Target<E>, stamp: Stamp, kind: Kind) -> Name {
        Name { home: target.home, stamp, term: self.term, kind }
    }

    /// Ends when the place is not this node's, or no more.
    async fn send(&self, parent: Option<Saved>, identity: &mut Identity) {
        let (shared, promoted) = (self.shared, self.shared.feed.stamp() + 1);
        let Some(Admission { target, predecessor, is_late }) = self.admit(parent, identity).await else {
            return;
        };
        shared.backup.report().is_watching = false;
        let location = self.settings.borrow().access.location();
        owner::change_own_terms(shared, |own| own.begin(self.term, location, predecessor)).await;
        identity.has_followed = false;
        self.insist("open", async || target.place.check_encryption(target.home).await).await;
        let fork = parent.map(|parent| Fork { parent: parent.term, offset: parent.offset });
        // A primary that is cut off would begin after its successor.
        self.until(|| self.may_be_serving()).await;
        // The moments of a former primary that has gone on for a while stay as they are.
        let stamp = if fork.is_some() && !is_late { promoted } else { shared.feed.stamp() + 1 };
        shared.feed.raise_stamp(stamp);
        tokio::select! {
            biased;
            () = self.send_from(&target, parent, self.name(&target, stamp, Kind::Begin(fork))) => {}
            () = retention::run(self, &target, predecessor.filter(|_| fork.is_none()).map(|(term, _)| term)) => {}
        }
    }

    async fn send_from(&self, target: &Target<E>, parent: Option<Saved>, begin: Name) {
        let shared = self.shared;
        let first = target.place.seal(begin.to_string(), Vec::new()).await;
        self.put("log", target, begin, &first).await;
        shared.backup.note_term(Some(self.term));
        if parent.is_none() {
            *shared.backup.kept() = Some(Kept { sender: Some(self.term), ..shared.backup.keep_from_end() });
            self.has_stream.set(true);
        }
        tracing::info!(
            "The backup to {} {}",
            self.settings.borrow().access.place,
            if parent.is_some() { "goes on" } else { "begins with a base" }
        );
        let send_log = async {
            logs::send(self, target, parent).await;
            self.until(|| !self.is_finishing_base()).await;
        };
        tokio::select! {
            biased;
            () = send_log => {}
            never = bases::send(self, target) => match never {},
            () = self.watch_place(target, begin, &first) => {}
            never = self.watch_neighbour(target) => match never {},
            never = self.watch_neighbours_clock() => match never {},
            never = logs::delete_heartbeats(self, target) => match never {},
        }
    }

    pub async fn write(&self, job: &'static str, target: &Target<E>, name: Name, content: Vec<u8>) {
        let object = target.place.seal(name.to_string(), content).await;
        self.put(job, target, name, &object).await;
    }

    async fn put(&self, job: &'static str, target: &Target<E>, name: Name, object: &Sealed) {
        self.insist(job, async || target.place.put(object).await).await;
        if !name.is_heartbeat() {
            self.unchecked.borrow_mut().push(name);
        }
        let (mut report, ahead_ms) =
            (self.shared.backup.report(), target.place.clock_ahead_ms().unwrap_or(0));
        if ahead_ms.abs() > SKEW_MS_MAX && report.clock_ahead_ms.abs() <= SKEW_MS_MAX {
            tracing::warn!(
                "This node's clock differs from that of the backup's store by {} s. The moments of a restore are off by as much",
                ahead_ms.abs() / 1000
            );
        }
        (report.sent_bytes, report.clock_ahead_ms) = (report.sent_bytes + object.bytes(), ahead_ms);
    }

    /// Tries until it succeeds. Meanwhile the backup is shown as failing.
    pub async fn insist<T>(
        &self,
        job: &'static str,
        mut attempt: impl AsyncFnMut() -> backup::Result<T>,
    ) -> T {
        let mut pause = RETRY.0;
        loop {
            let result = tokio::select! {
                biased;
                result = attempt() => result,
                never = self.show_slowness(job) => match never {},
            };
            match result {
                Ok(done) => {
                    if self.shared.backup.report().troubles.remove(job).is_some() {
                        self.is_look_due.notify_one();
                        tracing::info!("The backup works again");
                    }
                    return done;
                }
                Err(error) => self.show_trouble(job, &error),
            }
            tokio::time::sleep(pause / 2 + pause * (self.shared.env.rand() % 500) as u32 / 1000).await;
            pause = (pause * 2).min(RETRY.1);
        }
    }

    async fn show_slowness(&self, job: &'static str) -> Infallible {
        let (begun, mut is_shown) = (self.shared.env.now().mono, false);
        loop {
            tokio::time::sleep(TROUBLE_LOOK).await;
            let trouble = self.place.borrow().as_ref().and_then(Place::trouble);
            // The other jobs wait for more than one call.
            let is_slow = job == "log" && self.shared.env.now().mono.since(begun) >= SLOW;
            let slowness = || Error::Store(format!("The store has not answered for {} s", SLOW.as_secs()));
            match trouble.or(is_slow.then(slowness)) {
                Some(error) => {
                    self.show_trouble(job, &error);
                    is_shown = true;
                }
                None if std::mem::take(&mut is_shown) => _ = self.shared.backup.report().troubles.remove(job),
                None => {}
            }
        }
    }

    pub fn show_trouble(&self, job: &'static str, error: &Error) {
        let mut report = self.shared.backup.report();
        report.last_error = error.to_string();
        if report.troubles.insert(job, error.to_string()).is_none() {
            tracing::warn!("The backup fails, and is tried again. {error}");
        }
    }
}

/// The date in an answer has whole seconds.
pub const SKEW_MS_MAX: i64 = 2000;
