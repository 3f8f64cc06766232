//! Sends the stream in objects, one at a time. So a hole in the log of a term is always damage.

use super::state::Phase;
use super::term::{Sender, Target};
use crate::env::Env;
use crate::shared::Shared;
use backup::Stamp;
use backup::mark::{Base, Mark, Saved};
use backup::name::Kind;
use backup::object::{PIECE_BYTES_MAX, log_head};
use proto::Mono;
use std::cell::RefCell;
use std::collections::VecDeque;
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
    loop {
        let end = next_end(sender, sent, begun, base.is_none()).await;
        let previous = std::mem::replace(&mut begun, shared.env.now().mono);
        send_object(sender, target, sent.offset, end).await?;
        if shared.env.now().mono.since(previous) > 2 * sender.settings.borrow().interval.max(PAUSE_MIN) {
            sender.has_stalled.notify_one();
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
        if let Some(saved) = saved {
            tell(shared, saved);
        }
    }
}

/// Waits until an object is due, and says where it ends.
async fn next_end<E: Env>(sender: &Sender<'_, E>, sent: Cut, begun: Mono, lacks_base: bool) -> Cut {
    let (shared, scale) = (sender.shared, sender.shared.env.scale());
    let bytes_max = scale.of(PIECE_BYTES_MAX) as u64;
    loop {
        let left = sender.settings.borrow().interval.saturating_sub(shared.env.now().mono.since(begun));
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
    sender.write("log", target, sender.name(target, end.stamp, kind), content).await;
    Some(())
}

/// A replica keeps the stream from the first mark on that says how far the store is, and can take over once the store has reached
/// that mark. A rolling restart does not leave it two intervals for this. `known`: the replicas that have been told.
pub fn tell_new_replicas<E: Env>(sender: &Sender<'_, E>, known: &mut Vec<u64>) {
    let Some(saved) = sender.kept(|kept| kept.saved).flatten() else { return };
    let replicas = sender.shared.replication.replicas();
    let online =
        Vec::from_iter(replicas.iter().filter(|replica| replica.is_online).map(|replica| replica.client));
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
