//! Carries out the primary's stream on a thread of its own. A command of the stream may take seconds; the control thread answers
//! the cluster and reads from the primary meanwhile.
//!
//! Invariant: a unit is carried out only for the link that it came from. Who ends a link under the exclusive global lock, as a
//! change of role does, finds nothing of its stream after that.
//! Invariant: a link begins where the stream before it has ended: it waits for this thread first.

use super::inlet;
use super::stream_queue::{Order, StreamQueue, Told};
use crate::cold::loading::wait_for_room;
use crate::config::Durability;
use crate::env::{Env, ThreadMain};
use crate::peer::LinkEnd;
use crate::persist::{Applied, Applier, ApplyError};
use crate::shared::{Shared, throttle};
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// Bytes of the stream that are carried out at a time. Choice: less than a millisecond of short commands.
const APPLY_BYTES: usize = 16 * 1024;
/// The same where several threads share them. Choice: clients wait for half a millisecond or so.
const LANES_BYTES: usize = 256 * 1024;
/// Bytes of values on flash at which a piece ends early. Writes keep their values in memory, so a replica may be this far above its
/// limit before it waits for room.
const VALUE_BYTES_MAX: u64 = 512 * 1024;
/// How often is looked whether a pause is over.
const HELD_LOOK: Duration = Duration::from_millis(50);

/// The link's hold on the thread. It ends when this is dropped.
pub(super) struct StreamThread<'a> {
    queue: &'a StreamQueue,
}

impl<'a> StreamThread<'a> {
    pub fn start<E: Env>(shared: &'a Arc<Shared<E>>) -> StreamThread<'a> {
        let theirs = shared.clone();
        let main: ThreadMain = Box::new(move || Box::pin(run(theirs)));
        shared.env.spawn_thread("stream", main);
        StreamThread { queue: &shared.replication.stream }
    }

    /// Waits until everything is carried out that was read before.
    pub async fn settle(&self) {
        let (done, is_done) = oneshot::channel();
        self.queue.add(Order::Tell(done));
        // An error: the thread has ended with its node.
        let _ = is_done.await;
        self.queue.take_told();
    }
}

impl Drop for StreamThread<'_> {
    fn drop(&mut self) {
        self.queue.close();
    }
}

async fn run<E: Env>(shared: Arc<Shared<E>>) {
    // Who has written at the primary reads here next: what came before that should be carried out first.
    shared.env.step_forward();
    let mut applier: Option<Applier<E>> = None;
    while let Some(order) = next_order(&shared).await {
        match order {
            Order::Begin { link, db } => {
                let next = applier.insert(Applier::of_link(shared.clone(), link).ending_at_failures());
                next.set_foreign(
                    !shared.settings().is_cluster && shared.replication.state().link.level.is_none(),
                );
                assert!(next.select(db), "the link has looked whether the database is there");
            }
            Order::Bytes { bytes, round } => {
                carry_out(&shared, &mut applier, &bytes).await;
                shared.replication.arrivals.end(round);
            }
            Order::Tell(done) => {
                applier = None;
                let _ = done.send(());
            }
        }
    }
}

/// Reads from the primary while there is no order.
async fn next_order<E: Env>(shared: &Shared<E>) -> Option<Order> {
    loop {
        tokio::select! {
            biased;
            order = shared.replication.stream.next() => return order,
            () = poll_fn(|cx| inlet::poll_read(shared, cx)) => {}
        }
    }
}

/// Behind an error, or the end of their link, bytes are passed over.
async fn carry_out<E: Env>(shared: &Arc<Shared<E>>, applier: &mut Option<Applier<E>>, bytes: &[u8]) {
    let queue = &shared.replication.stream;
    let mut told = Told::default();
    let mut rest = bytes;
    let has_lanes = shared.env.has_side_threads() && applier.as_ref().is_some_and(Applier::has_lanes);
    while let Some(mut piece) = rest.chunks(if has_lanes { LANES_BYTES } else { APPLY_BYTES }).next() {
        wait_for_room(shared, || queue.is_end_awaited()).await;
        if hold(shared).await {
            *applier = None;
        }
        if let Some(current) = applier {
            let (ahead, len) = current.fetch_ahead_up_to(piece, VALUE_BYTES_MAX).await;
            piece = &piece[..len];
            let pushed = current.push(piece, &mut |unit| told.is_asked |= relay(shared, unit));
            current.let_go(ahead);
            match pushed {
                Ok(()) => {}
                Err(ApplyError::Ended) => *applier = None,
                Err(error) => {
                    shared.replication.state().is_stuck |= error == ApplyError::Unreadable;
                    if current.has_failed_write() {
                        shared.replication.note_failed_write(&shared.env);
                    }
                    told.end = Some(LinkEnd::Protocol(error.to_string()));
                    *applier = None;
                }
            }
        }
        rest = &rest[piece.len()..];
        queue.are_done(piece.len());
        shared.env.end_piece().await;
    }
    let durability = shared.settings().durability;
    if (told.is_asked || durability == Durability::InSyncFsync) && shared.is_log_behind() {
        // Clients of the primary wait for our disk. Else the log looks ten times a second.
        shared.persist.tail.ring();
    }
    // Where acknowledgements hold up replies they are sent for all that came at once.
    let is_awaited = told.is_asked || durability != Durability::Async;
    // The link answers a question again when the disk has the writes.
    let needs_link = told.end.is_some() || told.is_asked && shared.settings().appendonly;
    if needs_link || is_awaited && !inlet::acknowledge(shared) {
        queue.tell(told);
    }
}

/// The bytes that are received and about to be applied. `None`: the stream is held.
pub(crate) fn unapplied<E: Env>(shared: &Shared<E>) -> Option<Range<u64>> {
    if is_held(shared) {
        return None;
    }
    inlet::read_ahead(shared);
    Some(shared.replication.stream.waiting())
}

/// Redis: a paused replica takes what its primary sends, and does not carry it out. Nor does one that loads its log anew, or
/// writes its last files.
fn is_held<E: Env>(shared: &Shared<E>) -> bool {
    shared.pause.holds_writes(shared.env.now().mono)
        || shared.state.is_loading.load(Ordering::Acquire)
        || shared.state.throttle.load(Ordering::Acquire) & throttle::LAST_FILES != 0
}

/// Waits while the stream is held. True: the link has ended meanwhile.
async fn hold<E: Env>(shared: &Shared<E>) -> bool {
    while is_held(shared) {
        if shared.replication.stream.is_end_awaited() {
            return true;
        }
        tokio::time::sleep(HELD_LOOK).await;
    }
    false
}

/// Appends what was carried out to our own feed, under the global lock. True: the primary wants an acknowledgement.
fn relay<E: Env>(shared: &Shared<E>, unit: &Applied<'_>) -> bool {
    shared.feed.append_stream(unit.raw, unit.slot, unit.db);
    shared.state.stream_db.store(unit.db_after.into(), Ordering::Relaxed);
    match unit.link_command {
        Some(args @ [b"PING", _]) => {
            shared.backup.hear(args);
            false
        }
        Some([name, what, ..]) => {
            name.eq_ignore_ascii_case(b"replconf") && what.eq_ignore_ascii_case(b"getack")
        }
        _ => false,
    }
}
