//! What all threads see of continuous backup: the part of the stream that is kept for the store, and what INFO shows.

use backup::Stamp;
use backup::mark::{Mark, Saved};
use proto::{Offset, WallMs, lock};
use replication::feed::{Feed, Keep, Reader, Wake};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;

/// Longer than a failover or a slow upload takes.
const SILENCE: Duration = Duration::from_secs(30);

pub struct BackupState {
    feed: Arc<Feed>,
    kept: Mutex<Option<Kept>>,
    report: Mutex<Report>,
    /// The configuration has changed, or the node is about to end.
    pub changed: Notify,
    pub settings_changes: AtomicU64,
    /// The node waits to end until the store has this stamp; 0: it does not.
    pub last_stamp: AtomicU64,
    /// The slots of this node wait for `restore-from`.
    pub is_restoring: AtomicBool,
    /// So may those of other shards, in a cluster that has just formed.
    pub is_cluster_restoring: AtomicBool,
    /// The shard's term and what the last mark has said of its own slots.
    pub marked_slots: Mutex<Option<(proto::Epoch, backup::slots::SlotTable)>>,
}

/// The stream from where the store may lack it.
pub struct Kept {
    pub reader: Reader,
    /// Where the reader stands. `None`: no term could go on from there.
    pub saved: Option<Saved>,
    /// Marks of flushes and slots that are in it, each with its end.
    pub notes: VecDeque<(u64, Mark)>,
    /// The term that sends it.
    pub sender: Option<backup::name::Term>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Phase {
    #[default]
    Off,
    /// The cluster has slots without an owner, is being restored, or has not given this node a shard.
    Waiting,
    Following,
    /// It has not made a moment restorable yet.
    Starting,
    Sending,
    Foreign,
}

#[derive(Clone, Default)]
pub struct Report {
    pub phase: Phase,
    /// The newest moment that this shard can be restored to.
    pub restorable: Option<Stamp>,
    /// As a replica it has all that the store lacks.
    may_take_over: bool,
    /// When the place was set.
    since: Stamp,
    pub gaps: u64,
    pub bases: u64,
    pub sent_bytes: u64,
    /// What fails at present, by the name of the job.
    pub troubles: BTreeMap<&'static str, String>,
    pub last_error: String,
    pub clock_ahead_ms: i64,
}

impl Report {
    pub fn state(&self) -> &'static str {
        match self.phase {
            Phase::Off => "off",
            Phase::Foreign => "foreign",
            _ if !self.troubles.is_empty() => "failing",
            Phase::Sending => "ok",
            Phase::Following if self.may_take_over => "ok",
            _ => "starting",
        }
    }

    /// The age of the newest moment that can be restored. Without one, the time since the place was set.
    pub fn lag_ms(&self, now: WallMs) -> u64 {
        if self.phase == Phase::Off {
            return 0;
        }
        (now.0 as u64).saturating_sub(self.restorable.unwrap_or(self.since))
    }

    /// Whether it would, as a primary.
    pub fn may_send(&self) -> bool {
        matches!(self.phase, Phase::Following | Phase::Starting | Phase::Sending)
    }

    /// A replica hears of each object, so silence means that its primary sends none.
    pub fn watch_primary(&mut self, now: WallMs, interval: Duration) {
        if self.restorable.is_some() && Duration::from_millis(self.lag_ms(now)) > SILENCE + 2 * interval {
            self.last_error = "The primary of this replica does not send its backup".into();
            self.troubles.insert("primary", self.last_error.clone());
        }
    }

    /// This node sends nothing.
    pub fn wait(&mut self, phase: Phase) {
        self.phase = phase;
        self.troubles.clear();
    }
}

struct NoWake;
impl Wake for NoWake {
    fn wake(&self) {}
}

impl BackupState {
    pub fn new(feed: Arc<Feed>) -> BackupState {
        BackupState {
            feed,
            kept: Mutex::default(),
            report: Mutex::default(),
            changed: Notify::new(),
            settings_changes: AtomicU64::new(0),
            last_stamp: AtomicU64::new(0),
            is_restoring: AtomicBool::new(false),
            is_cluster_restoring: AtomicBool::new(false),
            marked_slots: Mutex::default(),
        }
    }

    pub fn report(&self) -> MutexGuard<'_, Report> {
        lock(&self.report)
    }
    /// To be taken before the feed's lock.
    pub fn kept(&self) -> MutexGuard<'_, Option<Kept>> {
        lock(&self.kept)
    }

    /// There is another place, or none.
    pub fn begin_anew(&self, forgets_stream: bool, now: WallMs) {
        if forgets_stream {
            self.forget_stream();
        }
        *self.report() = Report { since: now.0 as u64, ..Report::default() };
    }

    /// The data were replaced outside of the stream, or the store will not get it.
    pub fn forget_stream(&self) {
        *self.kept() = None;
        self.report().may_take_over = false;
    }

    /// Keeps the stream from its end on.
    pub fn keep_from_end(&self) -> Kept {
        let reader = self.feed.attach_at_end(Keep::All, Arc::new(NoWake));
        Kept { reader, saved: None, notes: VecDeque::new(), sender: None }
    }

    pub fn kept_bytes(&self) -> u64 {
        self.kept()
            .as_ref()
            .map_or(0, |kept| self.feed.committed_end().0.saturating_sub(kept.reader.position().0))
    }

    /// Gives the stream up if more than this is kept. Returns whether it did.
    pub fn limit(&self, bytes_max: u64) -> bool {
        let is_over = self.kept_bytes() > bytes_max;
        if is_over {
            self.forget_stream();
        }
        is_over
    }

    /// At a primary: puts a mark into the stream.
    pub fn append(&self, mark: Mark) {
        let mut kept = self.kept();
        let end = self.feed.append(None, [(0u16, &mark.command()[..])].as_slice());
        kept.iter_mut().for_each(|kept| kept.note(end, &mark));
    }

    /// At a replica: takes note of a command between two nodes, which the feed has just got.
    pub fn hear(&self, args: &[&[u8]]) {
        let Some(mark) = Mark::of_command(args) else { return };
        match &mark {
            Mark::Time(stamp) => self.feed.raise_stamp(*stamp),
            Mark::Saved(saved) if self.feed.has_clock() => self.hear_saved(saved),
            _ => self.kept().iter_mut().for_each(|kept| kept.note(self.feed.committed_end(), &mark)),
        }
    }

    fn hear_saved(&self, saved: &Saved) {
        self.feed.raise_stamp(saved.stamp + 1);
        self.report().restorable = Some(saved.stamp);
        // Marks before the first of these were not noted, so the stream is kept from there.
        let mut guard = self.kept();
        let kept = guard.get_or_insert_with(|| self.keep_from_end());
        let is_held = (kept.reader.position()..=self.feed.committed_end()).contains(&Offset(saved.offset));
        (kept.sender, kept.saved) = (None, is_held.then_some(*saved));
        if is_held {
            kept.advance(saved.offset);
        }
        drop(guard);
        self.report().may_take_over = is_held;
    }
}

impl Kept {
    fn note(&mut self, end: Offset, mark: &Mark) {
        let is_repeated = self.notes.back().is_some_and(|(_, last)| last == mark);
        if matches!(mark, Mark::Flush(_) | Mark::Slots(..)) && !is_repeated {
            self.notes.push_back((end.0, mark.clone()));
        }
    }

    /// The store has all before this offset.
    pub fn advance(&mut self, offset: u64) {
        self.reader.advance(Offset(offset));
        while self.notes.pop_front_if(|(end, _)| *end <= offset).is_some() {}
    }
}
