//! One term: the time for which a primary writes under one random name (B7). It goes on from the log of another term if the node has
//! kept the rest of that, and otherwise begins with a base.

use super::logs::{self, Cuts};
use super::owner::{self, COPY_FILE, Identity};
use super::place::Place;
use super::state::{Kept, Phase};
use super::{LOOK, bases};
use crate::config::backup::Settings;
use crate::env::Env;
use crate::shared::Shared;
use backup::mark::{Base, Saved};
use backup::name::{Fork, Home, Kind, Name, Owner, OwnerId, SINGLE, Term};
use backup::{Error, Stamp};
use proto::{Epoch, ShardId, Slot};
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
/// For so long a former primary that is cut off may go on writing. Whoever is beside it for longer was promoted to be a copy.
const RIVAL_PATIENCE: Duration = Duration::from_secs(600);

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
    let shard = topology
        .shard_of(view.myself)
        .filter(|shard| shard.primary.node == view.myself)
        .ok_or(Phase::Waiting)?;
    let owned: usize =
        topology.owners.iter().map(|owned| owned.range.last.index() + 1 - owned.range.first.index()).sum();
    // A node that has not joined yet is a cluster of its own, and must not claim the place.
    let is_formed = owned == Slot::COUNT || shared.backup.kept().is_some();
    if !is_formed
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
    /// The log is sent up to this offset without waiting for the interval.
    pub awaited_offset: Cell<u64>,
    /// The log has stood still for so long that another may have taken the place.
    pub has_stalled: Notify,
    /// Objects that it has written, and that the next look at the place is to find there.
    pub unchecked: RefCell<Vec<Name>>,
    /// It has had a part of the stream to send.
    has_stream: Cell<bool>,
}

/// Where a term writes, once it knows that it may.
pub struct Target<E> {
    pub place: Place<E>,
    pub owner: Owner,
    pub home: Home,
}

/// Another process that writes the shard's log.
enum Rival {
    None,
    /// It has written for a while after this node became a primary.
    Stopped,
    Writing,
}

/// Returns when the term has ended.
pub async fn lead<E: Env>(shared: &Arc<Shared<E>>, role: Role, settings: &Settings, identity: &mut Identity) {
    let term = Term(if shared.env.lacks_rule("B7") { 0 } else { shared.env.rand() });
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
        awaited_offset: Cell::new(0),
        has_stalled: Notify::new(),
        unchecked: RefCell::default(),
        has_stream,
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
                return self.note_gap("more than backup-buffer has waited for the store");
            }
            logs::tell_new_replicas(self, &mut replicas);
            match self.kept(|_| ()) {
                Some(()) => self.cuts.add(shared),
                None if self.has_stream.get() => return,
                None => {}
            }
            let pause = shared.env.until_next(LOOK).min(self.settings.borrow().interval);
            _ = tokio::time::timeout(pause, state.changed.notified()).await;
        }
    }

    pub fn note_gap(&self, why: &str) {
        let text = format!("The backup has a gap: {why}. It goes on with a new base");
        tracing::warn!("{text}");
        let mut report = self.shared.backup.report();
        (report.gaps, report.last_error) = (report.gaps + 1, text);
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
        let (shared, mut begun) = (self.shared, self.shared.feed.stamp() + 1);
        let access = self.settings.borrow().access.clone();
        let place = self.insist("open", async || Place::open(&shared.env, &access, true).await).await;
        let id = match self.role.cluster {
            Some(id) => id,
            None => self.insist("open", async || identity.id(shared).await).await,
        };
        if self.insist("open", async || owner::read(&shared.env, COPY_FILE).await).await.as_ref()
            == Some(&access.place)
        {
            return self.stay_out_as_copy().await;
        }
        let owner = self.insist("open", async || owner::claim(&place, id, false).await).await;
        if owner.id != id {
            return self
                .stay_out(format!(
                    "{} belongs to another server or cluster, with the id {}",
                    access.place, owner.id
                ))
                .await;
        }
        let target = Target { place, owner, home: Home { number: owner.number, shard: self.role.shard } };
        if parent.is_some_and(|parent| parent.home() != target.home) {
            return;
        }
        let proven = Some((access.place.clone(), owner));
        // The voters have ended the term of a cluster's former primary.
        let may_be_copy = identity.proven != proven && (parent.is_none() || self.role.cluster.is_none());
        if may_be_copy || parent.is_none() {
            match self.look_around(&target, may_be_copy, parent.is_some()).await {
                Rival::None => {}
                // Its moments stay as they are.
                Rival::Stopped => begun = shared.feed.stamp() + 1,
                Rival::Writing => {
                    identity.is_no_copy = false;
                    self.insist("open", async || {
                        owner::write(&shared.env, COPY_FILE, access.place.clone()).await
                    })
                    .await;
                    return self.stay_out_as_copy().await;
                }
            }
        }
        self.insist("open", async || target.place.check_encryption(target.home).await).await;
        identity.proven = proven;
        let fork = parent.map(|parent| Fork { parent: parent.term, offset: parent.offset });
        let stamp = if fork.is_some() { begun } else { shared.feed.stamp() + 1 };
        shared.feed.raise_stamp(stamp);
        self.write("log", &target, self.name(&target, stamp, Kind::Begin(fork)), Vec::new()).await;
        if fork.is_none() {
            *shared.backup.kept() = Some(Kept { sender: Some(self.term), ..shared.backup.keep_from_end() });
            self.has_stream.set(true);
        }
        tracing::info!(
            "The backup to {} {}",
            access.place,
            if fork.is_some() { "goes on" } else { "begins with a base" }
        );
        tokio::select! {
            biased;
            _ = logs::send(self, &target, parent) => {}
            () = bases::send(self, &target) => {}
            () = self.watch_place(&target) => {}
            never = self.watch_neighbour(&target) => match never {},
        }
    }

    /// Reads what the shard has in the store.
    async fn look_around(&self, target: &Target<E>, may_be_copy: bool, is_promoted: bool) -> Rival {
        let (shared, prefix) = (self.shared, target.home.to_string());
        let patience = shared.env.now().mono + if is_promoted { RIVAL_PATIENCE } else { Duration::ZERO };
        // A cluster's former primary may still be sending what the store lacks, but none of that is later than its lease.
        let lease_end = shared.feed.stamp() + 2 * SKEW_MS_MAX as u64;
        let is_later = |name: &Name| matches!(name.kind, Kind::Log { .. }) && name.stamp > lease_end;
        let mut rival = Rival::None;
        loop {
            let names = self.insist("open", async || target.place.names(&prefix).await).await;
            let interval = self.settings.borrow().interval;
            let is_written = async || owner::is_written(&target.place, &prefix, &names, interval).await;
            if !may_be_copy || !self.insist("open", is_written).await {
                shared.feed.raise_stamp(names.iter().map(|name| name.stamp + 1).max().unwrap_or(0));
                if !is_promoted && names.iter().any(|name| name.kind == Kind::Ready) && may_be_copy {
                    self.note_gap(
                        "this node has started, or was promoted before it had heard how far the backup is",
                    );
                }
                shared.backup.report().phase = if is_promoted { Phase::Sending } else { Phase::Starting };
                return rival;
            }
            let is_serving = self.role.cluster.is_none() || names.iter().any(is_later);
            if is_serving && shared.env.now().mono >= patience {
                return Rival::Writing;
            }
            rival = Rival::Stopped;
            self.show_foreign("Another primary still writes to the backup's place".into());
        }
    }

    async fn stay_out_as_copy(&self) {
        let place = self.settings.borrow().access.place.clone();
        let text = format!(
            "This node is a copy of one that writes to {place}. Give it another backup-to, or remove its file {COPY_FILE}"
        );
        self.stay_out(text).await;
    }

    async fn stay_out(&self, why: String) {
        self.has_stream.set(false);
        self.shared.backup.forget_stream();
        self.show_foreign(why);
        tokio::time::sleep(OWNER_LOOK).await;
    }

    fn show_foreign(&self, why: String) {
        let mut report = self.shared.backup.report();
        if report.last_error != why {
            tracing::warn!("This node writes no backup. {why}");
        }
        (report.phase, report.last_error) = (Phase::Foreign, why);
    }

    pub async fn write(&self, job: &'static str, target: &Target<E>, name: Name, content: Vec<u8>) {
        let object = target.place.seal(name.to_string(), content).await;
        self.insist(job, async || target.place.put(&object).await).await;
        self.unchecked.borrow_mut().push(name);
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
                        self.has_stalled.notify_one();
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
        // The other jobs wait for more than one call.
        if job == "log" {
            tokio::time::sleep(SLOW).await;
            self.show_trouble(
                job,
                &Error::Store(format!("The store has not answered for {} s", SLOW.as_secs())),
            );
        }
        std::future::pending().await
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
