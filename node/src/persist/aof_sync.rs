//! Group commit with `appendfsync always`. The thread that has synced the append-only file releases the replies, or tells the primary,
//! and waits for the next write. So no write passes the control thread while clients keep writing.

use super::aof_tail::Trouble;
use crate::config::Fsync;
use crate::env::Env;
use crate::replica::confirm::{confirm, tell_primary_of_sync};
use crate::shared::Shared;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The log's task has its turn after this time, for its orders and for INFO. Choice: some dozen syncs of a fast disk.
const TURN: Duration = Duration::from_millis(20);
/// It also has it when no write comes for so long. Choice: a round trip of a client in another zone.
const PAUSE: Duration = Duration::from_millis(3);

/// Writes and syncs what comes, for some time. Returns as [`super::aof_tail::LogTail::write`] does.
pub(super) fn sync_writes<E: Env>(shared: &Shared<E>) -> Result<Option<u64>, Trouble> {
    let (tail, ends) = (&shared.persist.tail, shared.env.now().mono + TURN);
    let mut result = Ok(None);
    tail.sync_repeatedly(PAUSE, || {
        if matches!(result, Ok(Some(_))) && shared.settings().appendfsync != Fsync::Always {
            // CONFIG SET has come before this write, so the log's task takes it.
            tail.bell.notify_one();
            return false;
        }
        let (before, due) = (shared.state.log_taken.load(Ordering::SeqCst), shared.feed.committed_end().0);
        result = tail.write(true);
        let Ok(Some(synced)) = result else { return false };
        if synced > before {
            shared.log_took(synced);
            tell_synced(shared, synced, true);
            if !shared.state.is_replica.load(Ordering::Relaxed) {
                confirm(shared, None);
            }
        }
        // What is left belongs into the next file, or was too much for one write.
        synced >= due && shared.env.has_side_threads() && shared.env.now().mono < ends
    });
    result
}

/// Says how far the file is durable. `is_awaited`: replies wait for the file from now on.
pub(super) fn tell_synced<E: Env>(shared: &Shared<E>, synced: u64, is_awaited: bool) {
    shared.state.log_synced.store(synced, Ordering::Release);
    tell_primary_of_sync(shared);
    shared.hold_for_log(is_awaited);
    crate::replica::log_was_synced(shared);
}
