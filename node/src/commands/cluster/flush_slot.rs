//! CLUSTER FLUSHSLOT: deletes the keys of a slot, as Valkey 9 does.

use super::{Outcome, slot_arg, view};
use crate::cluster::slot_delete::{delete_some, forget};
use crate::env::Env;
use crate::worker::host::HostCx;
use engine::Error;
use engine::keys::slot_delete;
use proto::view::Role;
use storage::Ownership;

pub fn run<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let view = view(cx)?;
    let slot = slot_arg(cx, 2)?;
    // Values are freed in pieces either way.
    let is_known = |cx: &HostCx<E>| cx.is_word(3, "ASYNC") || cx.is_word(3, "SYNC");
    match cx.args.len() {
        3 => {}
        4 if is_known(cx) => {}
        4 => return Err(Error::Syntax),
        _ => return Err(cx.unknown_form()),
    }
    let error =
        Error::text("ERR With regions CLUSTER FLUSHSLOT is not allowed: DEL removes keys in all regions");
    crate::commands::region::refuse_in_region(cx, error)?;
    if view.me().role != Role::Primary {
        return Err(Error::ReadOnlyReplica);
    }
    if !cx.host.batch_state.status.has_lease {
        return Err(Error::CLUSTER_DOWN);
    }
    let shared = cx.shared().clone();
    loop {
        let mut guard = shared.engine.keyspace.lock_wait(slot);
        if guard.state().ownership == Ownership::Paused {
            return Err(Error::text("TRYAGAIN The slot is about to move to another shard"));
        }
        if shared.changes.feeds.is_any() && view.owner(slot).is_some_and(|owner| owner.id == view.myself) {
            let taken = slot_delete::flush(
                &shared.engine,
                &shared.changes.feeds,
                &mut guard,
                cx.host.batch_state.now.wall.0,
            );
            drop(guard);
            forget(&shared, taken);
            cx.session.written = shared.feed.end().0;
            break;
        }
        drop(guard);
        if delete_some(&shared, slot) == 0 {
            break;
        }
        cx.session.written = shared.feed.end().0;
    }
    cx.ok()
}
