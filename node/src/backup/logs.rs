//! Sends the stream in objects, one at a time. So a hole in the log of a term is always damage.
//!
//! Without writes it sends *heartbeats*: logs without bytes, each of which makes those before it needless (B11).

use super::owner;
use super::state::Phase;
use super::term::{Sender, Target};
use crate::env::Env;
use crate::shared::Shared;
use backup::Stamp;
use backup::log::{Entry, LogReader};
use backup::mark::{Base, Mark, Saved};
use backup::name::{Kind, Name};
use backup::object::{PIECE_BYTES_MAX, log_head};
use proto::Mono;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;

/// So much is sent without waiting for the interval.
const DUE_BYTES: usize = 4 << 20;
/// Of cuts that are nearer than this, and not among the newest, one is enough.
const NEAR_BYTES: u64 = 64 << 10;
const NEWEST_CUTS: usize = 64;
/// Nobody takes a log for ended that has stood still for less than twice this.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// After so many heartbeats the pings in the stream are sent too, which new replicas wait for. Choice: 600 objects a week by default.
const HEARTBEATS_MAX: usize = 200;
/// A part of the stream that is longer is sent, without a look whether it has writes.
const IDLE_BYTES_MAX: u64 = 128 << 10;
/// So many logs stay behind a heartbeat before it is deleted, since a listing may miss both what comes and what goes during it.
const LOGS_BEHIND_HEARTBEAT: usize = 2;
/// Heartbeats that wait to be deleted. Beyond it they stay until `backup-keep` has passed.
const REPLACED_MAX: usize = 1000;
/// The node's file of terms is written when the log has gone on by this. A copy of that file is known as one from then on.
const STAMP_AHEAD_MS: u64 = 1000;
/// A replica that has left may be detached, and watch the log for only a second. So the log has this interval, for so long (B9).
const HURRIED_INTERVAL: Duration = Duration::from_millis(250);
const HURRY: Duration = Duration::from_secs(10);

/// No write behind the offset counts at the stamp or below (B5).
#[derive(Clone, Copy)]
struct Cut {
    offset: u64,
    stamp: Stamp,
}

/// The places at which the next object may end, in ascending order.
#[derive(Default)]
pub struct Cuts {
    all: RefCell<VecDeque<Cut>>,
    added: Notify,
}

impl Cuts {
    /// Without a lease another node may be serving, so that nothing can be said of the present.
    pub fn add<E: Env>(&self, shared: &Shared<E>) {
        if shared.settings().is_cluster
            && !shared.status(shared.env.now().mono).has_lease
            && !is_ending(shared)
        {
            return;
        }
        let (offset, stamp) = shared.feed.cut();
        let stamp = if shared.env.lacks_rule("B5") { shared.feed.stamp() + 10 } else { stamp };
        let mut all = self.all.borrow_mut();
        all.pop_back_if(|last| last.offset == offset.0);
        all.push_back(Cut { offset: offset.0, stamp });
        if let Some(at) = all.len().checked_sub(NEWEST_CUTS + 2)
            && all[at + 2].offset - all[at].offset < NEAR_BYTES
        {
            all.remove(at + 1);
        }
        self.added.notify_one();
    }

    /// The last one up to `released` that fits into an object, or else the first behind `from`.
    fn next(&self, from: u64, released: u64, bytes_max: u64) -> Option<Cut> {
        let mut all = self.all.borrow_mut();
        while let Some(second) = all.get(1).filter(|second| second.offset <= released)
            && (second.offset <= from + bytes_max || all[0].offset <= from)
        {
            all.pop_front();
        }
        all.front().copied().filter(|cut| cut.offset <= released)
    }
}

#[derive(Default)]
pub struct Heartbeats {
    /// The newest logs of any kind.
    newest: RefCell<VecDeque<Name>>,
    replaced: RefCell<Vec<Name>>,
    added: Notify,
}

impl Heartbeats {
    fn note_log(&self, name: Name) {
        let (mut newest, mut replaced) = (self.newest.borrow_mut(), self.replaced.borrow_mut());
        newest.push_back(name);
        if newest.len() > LOGS_BEHIND_HEARTBEAT
            && let Some(oldest) = newest.pop_front().filter(Name::is_heartbeat)
            && replaced.len() < REPLACED_MAX
        {
            replaced.push(oldest);
            self.added.notify_one();
        }
    }
}

/// One that cannot be deleted stays until `backup-keep` has passed.
pub async fn delete_heartbeats<E: Env>(sender: &Sender<'_, E>, target: &Target<E>) -> Infallible {
    loop {
        sender.heartbeats.added.notified().await;
        let replaced = sender.heartbeats.replaced.take();
        for name in replaced.iter().filter(|_| sender.settings.borrow().keep_s > 0) {
            if let Err(error) = target.place.delete(name.to_string()).await {
                tracing::debug!("{name} stays. {error}");
            }
        }
    }
}

fn is_ending<E: Env>(shared: &Shared<E>) -> bool {
    shared.backup.last_stamp.load(Ordering::Relaxed) != 0
}

/// B6: the store gets nothing that a failover could take back although no client was told of it.
fn released<E: Env>(shared: &Shared<E>) -> u64 {
    let is_gated = shared.state.is_gated.load(Ordering::SeqCst) && !shared.env.lacks_rule("B6");
    if is_gated { shared.released_for_waiter().end } else { u64::MAX }
}

/// `None`: the stream is lost.
pub async fn send<E: Env>(sender: &Sender<'_, E>, target: &Target<E>, parent: Option<Saved>) -> Option<()> {
    let shared = sender.shared;
    let mut sent = Cut {
        offset: sender.kept(|kept| kept.reader.position().0)?,
        stamp: parent.map_or(0, |parent| parent.stamp),
    };
    let (mut base, mut begun) = (parent.map(|parent| parent.base), Mono(0));
    // The first log of a term is no heartbeat: it may begin within a write.
    let mut heartbeats = HEARTBEATS_MAX;
    loop {
        let mut end = next_end(sender, sent, begun, base.is_none()).await;
        if heartbeats < HEARTBEATS_MAX && can_wait(sender, sent.offset, end.offset) {
            (end.offset, heartbeats) = (sent.offset, heartbeats + 1);
        } else {
            // An object of the greatest size may end within a write.
            let is_full = end.offset - sent.offset >= shared.env.scale().of(PIECE_BYTES_MAX) as u64;
            heartbeats = if is_full { HEARTBEATS_MAX } else { 0 };
        }
        if end.offset == sent.offset && end.stamp <= sent.stamp {
            // A held transaction keeps the stamp where it is.
            heartbeats = HEARTBEATS_MAX;
            continue;
        }
        note_stamp(shared, end.stamp).await;
        let previous = std::mem::replace(&mut begun, shared.env.now().mono);
        send_object(sender, target, sent.offset, end).await?;
        if shared.env.now().mono.since(previous) > 2 * sender.settings.borrow().interval.max(PAUSE_MIN) {
            sender.is_look_due.notify_one();
        }
        sent = end;
        let is_reached = |base: &Base| base.offset <= sent.offset && base.stamp <= sent.stamp;
        let reached = sender.newest_base.get().filter(is_reached);
        if let Some(first) = reached.filter(|_| base.is_none()) {
            sender.write("log", target, sender.name(target, first.stamp, Kind::Ready), Vec::new()).await;
        }
        base = reached.or(base);
        let (owner, shard, term) = (target.owner, target.home.shard, sender.term);
        let saved =
            base.map(|base| Saved { owner, shard, term, offset: sent.offset, stamp: sent.stamp, base });
        sender.kept(|kept| {
            kept.advance(sent.offset);
            kept.saved = saved;
        })?;
        let Some(saved) = saved else { continue };
        let is_last = || (1..=saved.stamp).contains(&shared.backup.last_stamp.load(Ordering::Relaxed));
        let has_ended = is_last();
        if has_ended {
            note_end(shared, true).await;
        }
        tell(shared, saved);
        if has_ended {
            // Unless the shutdown is given up, the log ends here.
            sender.until(|| !is_last()).await;
            note_end(shared, false).await;
        }
    }
}

/// B9: the node's file has a stamp before the store has it.
async fn note_stamp<E: Env>(shared: &Shared<E>, stamp: Stamp) {
    let noted = shared.backup.own_terms().as_ref().and_then(|own| Some(own.last()?.stamp_max));
    if noted < Some(stamp) {
        // Stamps hardly grow while the clock is behind them.
        let now = shared.backup.clock.read(shared.env.now());
        owner::change_last_term(shared, |own| own.stamp_max = stamp.max(now.min(stamp) + STAMP_AHEAD_MS))
            .await;
    }
}

async fn note_end<E: Env>(shared: &Shared<E>, has_ended: bool) {
    owner::change_last_term(shared, |own| own.has_ended = has_ended).await;
}

/// Whether this part of the stream has only pings, and neither a base nor a replica waits for the store to have it.
fn can_wait<E: Env>(sender: &Sender<'_, E>, from: u64, to: u64) -> bool {
    let is_awaited = from < sender.awaited_offset.get()
        || sender.newest_base.get().is_none_or(|base| from < base.offset)
        || is_ending(sender.shared);
    if is_awaited || to - from > IDLE_BYTES_MAX.min(sender.settings.borrow().buffer_bytes / 4) {
        return false;
    }
    let Some(Ok(pieces)) = sender.kept(|kept| kept.reader.pieces((to - from) as usize)) else { return false };
    let (mut reader, mut is_idle) = (LogReader::new(0), true);
    let mut note = |_, entry: Entry<'_>| match entry {
        Entry::Mark(Mark::Saved(_)) => {}
        Entry::Command { args, .. } if args[0].eq_ignore_ascii_case(b"SELECT") => {}
        _ => is_idle = false,
    };
    pieces.iter().all(|piece| reader.push(piece, &mut note).is_ok()) && is_idle && reader.is_between_writes()
}

/// Waits until an object is due, and says where it ends.
async fn next_end<E: Env>(sender: &Sender<'_, E>, sent: Cut, begun: Mono, lacks_base: bool) -> Cut {
    let (shared, scale) = (sender.shared, sender.shared.env.scale());
    let bytes_max = scale.of(PIECE_BYTES_MAX) as u64;
    loop {
        let (now, mut interval) = (shared.env.now().mono, sender.settings.borrow().interval);
        if now < sender.hurries_until.get() {
            interval = interval.min(HURRIED_INTERVAL);
        }
        let left = interval.saturating_sub(now.since(begun));
        if let Some(cut) = sender.cuts.next(sent.offset, released(shared), bytes_max) {
            if cut.offset > sent.offset + bytes_max {
                return Cut { offset: sent.offset + bytes_max, stamp: sent.stamp };
            }
            let is_behind = shared.feed.committed_end().0.min(released(shared))
                >= sent.offset + scale.of(DUE_BYTES) as u64;
            let is_awaited = sent.stamp < shared.backup.last_stamp.load(Ordering::Relaxed)
                || sent.offset < sender.awaited_offset.get()
                || lacks_base && sender.newest_base.get().is_some();
            let is_news = cut.offset > sent.offset || cut.stamp > sent.stamp;
            if is_news && (left.is_zero() || is_behind || is_awaited) {
                return Cut { stamp: cut.stamp.max(sent.stamp), ..cut };
            }
        }
        sender.cuts.added.notified().await;
    }
}

/// The tables of slots in it go first.
async fn send_object<E: Env>(sender: &Sender<'_, E>, target: &Target<E>, from: u64, end: Cut) -> Option<()> {
    let (pieces, notes) = sender.kept(|kept| {
        let notes =
            Vec::from_iter(kept.notes.iter().take_while(|(offset, _)| *offset <= end.offset).cloned());
        kept.reader.pieces((end.offset - from) as usize).ok().map(|pieces| (pieces, notes))
    })??;
    let mut flushes = Vec::new();
    for (offset, mark) in notes {
        match mark {
            Mark::Flush(stamp) => flushes.push(stamp),
            Mark::Slots(stamp, table) => {
                sender
                    .write(
                        "log",
                        target,
                        sender.name(target, stamp, Kind::Slots { offset }),
                        table.encode().into(),
                    )
                    .await;
            }
            _ => {}
        }
    }
    let kind = Kind::Log { from, to: end.offset, has_flush: !flushes.is_empty() };
    let join =
        move || [log_head(&flushes).into()].into_iter().chain(pieces).collect::<Vec<bytes::Bytes>>().concat();
    let content = sender.shared.env.blocking(join).await;
    let name = sender.name(target, end.stamp, kind);
    sender.write("log", target, name, content).await;
    sender.heartbeats.note_log(name);
    sender.logged.set((end.offset, end.stamp));
    Some(())
}

/// A replica keeps the stream from the first mark on that says how far the store is, and can take over once the store has reached
/// that mark. A rolling restart does not leave it two intervals for this. `known`: the replicas that have been told.
pub fn tell_new_replicas<E: Env>(sender: &Sender<'_, E>, known: &mut Vec<u64>) {
    let Some(saved) = sender.kept(|kept| kept.saved).flatten() else { return };
    let replicas = sender.shared.replication.replicas();
    let online =
        Vec::from_iter(replicas.iter().filter(|replica| replica.is_online).map(|replica| replica.client));
    if known.iter().any(|client| !online.contains(client)) {
        known.retain(|client| online.contains(client));
        sender.hurries_until.set(sender.shared.env.now().mono + HURRY);
    }
    if online.iter().any(|client| !known.contains(client)) && mark_saved(sender.shared, saved) {
        sender.awaited_offset.set(sender.shared.feed.committed_end().0);
        *known = online;
    }
}

/// Tells INFO and the replicas how far the store is.
fn tell<E: Env>(shared: &Shared<E>, saved: Saved) {
    let mut report = shared.backup.report();
    (report.phase, report.restorable) = (Phase::Sending, Some(saved.stamp));
    drop(report);
    mark_saved(shared, saved);
}

/// Returns whether it did.
fn mark_saved<E: Env>(shared: &Shared<E>, saved: Saved) -> bool {
    // During a planned failover the feed's end stands still.
    let status = shared.status(shared.env.now().mono);
    let stands_still =
        shared.state.is_paused.load(Ordering::Relaxed) || status.is_changing_role || is_ending(shared);
    if stands_still || shared.replication.replicas().is_empty() {
        return false;
    }
    shared.backup.append(Mark::Saved(saved));
    true
}
