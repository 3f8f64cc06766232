//! What all threads see of continuous backup: the part of the stream that is kept for the store, and what INFO shows.

use backup::Stamp;
use backup::clock::{AHEAD_MS_MAX, SteadyClock};
use backup::mark::{Mark, Saved};
use backup::name::Term;
use backup::own_terms::OwnTerms;
use proto::{Mono, Now, Offset, lock};
use replication::feed::{Feed, Keep, Reader, Wake};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;

/// Longer than a failover or a slow upload takes.
const SILENCE: Duration = Duration::from_secs(30);
/// A replica whose clock is further ahead of the log begins with a base when it is promoted. The step would count as time in the backup.
const REPLICA_AHEAD_MS_MAX: u64 = 3_600_000;
/// Of former primaries that follow this node, the newest are remembered.
const FOLLOWERS_MAX: usize = 16;
/// `REPLCONF shoal-backup-term TERM`: the replica has written this term of the backup, and writes no more.
pub(crate) const TERM_OPTION: &str = "shoal-backup-term";
/// The auxiliary field that orders a snapshot against the backup (B12): `TERM OFFSET`, or `TERM -` if it is newer than all of that term.
pub(crate) const POSITION_AUX: &[u8] = b"shoal-backup-position";
/// The store has no objects of this term, so it counts as older than all.
pub(crate) const BEFORE_ALL: Term = Term(0);

pub struct BackupState {
    feed: Arc<Feed>,
    kept: Mutex<Option<Kept>>,
    report: Mutex<Report>,
    pub clock: Arc<SteadyClock>,
    /// The clock of this primary has stepped back, and no term has begun since.
    pub has_stepped_back: AtomicBool,
    /// Terms and offsets have shown that the backup has all of the RDB file from which this process has started, and more (B12).
    pub is_snapshot_superseded: AtomicBool,
    /// `None`: the file has not been read.
    own_terms: Mutex<Option<OwnTerms>>,
    /// Held while that file is written.
    pub writing_own_terms: Mutex<()>,
    /// The last write of that file has failed, and the log has said so.
    pub has_own_terms_failed: AtomicBool,
    /// The newest term that this process has found in the store, written there, or heard of from its primary.
    known_term: Mutex<Option<Term>>,
    /// No write follows the snapshot that is being saved.
    pub is_saving_last: AtomicBool,
    /// Terms whose writers have become replicas of this node.
    followers: Mutex<VecDeque<Term>>,
    /// BACKUP TAKEOVER has come, and the backup's task has not carried it out yet.
    pub is_takeover_asked: AtomicBool,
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
    /// There is no place, or this node belongs to no shard.
    #[default]
    Off,
    /// The cluster has slots without an owner, is being restored, or has not made this node the primary yet.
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
    /// At a replica: that moment, and since when it has stood still.
    heard: Option<(Stamp, Mono)>,
    /// As a replica it has all that the store lacks.
    may_take_over: bool,
    /// Whether this replica could read the newest base, and write. `None`: it has not tried yet.
    pub can_use_place: Option<bool>,
    /// It waits to see whether another process still writes the log.
    pub is_watching: bool,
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
            Phase::Following if self.can_use_place == Some(false) => "failing",
            Phase::Following if self.may_take_over && self.can_use_place.is_some() => "ok",
            _ => "starting",
        }
    }

    /// The age of the newest moment that can be restored. Without one, the time since the place was set.
    pub fn lag_ms(&self, now: Stamp) -> u64 {
        if self.phase == Phase::Off {
            return 0;
        }
        now.saturating_sub(self.restorable.unwrap_or(self.since))
    }

    /// Whether uploads are refused for lack of room, in the words of S3's kin or of a file system.
    pub fn is_store_full(&self) -> bool {
        let says_so = |text: &String| {
            let text = text.to_lowercase();
            ["quotaexceeded", "quota exceeded", "storagefull", "no space left"]
                .iter()
                .any(|words| text.contains(words))
        };
        ["log", "base"].iter().filter_map(|job| self.troubles.get(job)).any(says_so)
    }

    /// Whether it would, as a primary.
    pub fn may_send(&self) -> bool {
        matches!(self.phase, Phase::Following | Phase::Starting | Phase::Sending)
    }

    /// A replica hears of each object, so silence means that its primary sends none. The lag would count the skew of their clocks too.
    pub fn watch_primary(&mut self, now: Mono, interval: Duration) {
        let Some(restorable) = self.restorable else { return };
        self.heard.take_if(|(moment, _)| *moment != restorable);
        if now.since(self.heard.get_or_insert((restorable, now)).1) > SILENCE + 2 * interval {
            self.last_error = "The primary of this replica does not send its backup".into();
            self.troubles.insert("primary", self.last_error.clone());
        }
    }

    /// This node sends nothing.
    pub fn wait(&mut self, phase: Phase) {
        (self.phase, self.is_watching) = (phase, false);
        self.troubles.clear();
    }

    pub fn note_gap(&mut self, why: &str) {
        self.last_error = format!("The backup has a gap: {why}. It goes on with a new base");
        self.gaps += 1;
        tracing::warn!("{}", self.last_error);
    }

    /// The moments so far are those of another clock, so the lag counts from now.
    pub fn forget_moments(&mut self, now: Stamp) {
        (self.restorable, self.since) = (None, now);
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
            clock: Arc::default(),
            has_stepped_back: AtomicBool::new(false),
            is_snapshot_superseded: AtomicBool::new(false),
            own_terms: Mutex::default(),
            writing_own_terms: Mutex::default(),
            has_own_terms_failed: AtomicBool::new(false),
            known_term: Mutex::default(),
            is_saving_last: AtomicBool::new(false),
            followers: Mutex::default(),
            is_takeover_asked: AtomicBool::new(false),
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

    /// B10: whether a term that begins must leave a stamp behind, since a wrong clock has given it.
    pub fn is_of_wrong_clock(&self, stamp: Stamp, now: Stamp) -> bool {
        stamp > now + if self.has_stepped_back.load(Ordering::Relaxed) { 0 } else { AHEAD_MS_MAX }
    }

    pub fn own_terms(&self) -> MutexGuard<'_, Option<OwnTerms>> {
        lock(&self.own_terms)
    }
    /// The last one that this node has written.
    pub fn last_term(&self) -> Option<Term> {
        Some(self.own_terms().as_ref()?.last()?.term)
    }

    pub fn add_follower(&self, term: Term) {
        let mut followers = lock(&self.followers);
        followers.retain(|known| *known != term);
        followers.push_front(term);
        followers.truncate(FOLLOWERS_MAX);
    }
    pub fn is_followed_by(&self, term: Term) -> bool {
        lock(&self.followers).contains(&term)
    }

    pub fn known_term(&self) -> Option<Term> {
        *lock(&self.known_term)
    }
    /// `None`: the store has no term of this shard.
    pub fn note_term(&self, newest: Option<Term>) {
        let mut known = lock(&self.known_term);
        *known = newest.or(*known).or(Some(BEFORE_ALL));
    }

    /// The value of [`POSITION_AUX`] for a snapshot at this offset. `None`: the node knows of no backup.
    pub fn position(&self, offset: Offset, is_replica: bool) -> Option<String> {
        let running =
            self.kept().as_ref().and_then(|kept| kept.saved.map(|saved| saved.term).or(kept.sender));
        let logged = self.own_terms().as_ref().and_then(OwnTerms::last_logged);
        let term = running.or(self.known_term()).or(logged)?;
        Some(match is_replica || running.is_some() && !self.is_saving_last.load(Ordering::Relaxed) {
            true => format!("{:016x} {}", term.0, offset.0),
            false => format!("{:016x} -", term.0),
        })
    }

    /// There is another place, or none.
    pub fn begin_anew(&self, forgets_stream: bool, now: Now) {
        if forgets_stream {
            self.forget_stream();
        }
        *self.report() = Report { since: self.clock.read(now), ..Report::default() };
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
        let is_ahead = || self.feed.stamp() > saved.stamp + REPLICA_AHEAD_MS_MAX;
        if is_ahead() {
            // The primary's clock may have been ahead, and has been corrected.
            self.feed.restart_stamp(0);
        }
        self.feed.raise_stamp(saved.stamp + 1);
        self.report().restorable = Some(saved.stamp);
        self.note_term(Some(saved.term));
        // Marks before the first of these were not noted, so the stream is kept from there.
        let mut guard = self.kept();
        let kept = guard.get_or_insert_with(|| self.keep_from_end());
        let is_held = (kept.reader.position()..=self.feed.committed_end()).contains(&Offset(saved.offset));
        let may_take_over = is_held && !is_ahead();
        (kept.sender, kept.saved) = (None, may_take_over.then_some(*saved));
        if is_held {
            kept.advance(saved.offset);
        }
        drop(guard);
        self.report().may_take_over = may_take_over;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_blames_its_primary_for_silence_and_not_for_its_clock() {
        let mut report = Report::default();
        for (moment, now_ms, is_blamed) in [(1, 100_000, false), (2, 140_000, false), (2, 180_000, true)] {
            report.restorable = Some(moment);
            report.watch_primary(Mono::from_ms(now_ms), Duration::from_secs(1));
            assert_eq!(report.troubles.contains_key("primary"), is_blamed);
        }
    }
}
