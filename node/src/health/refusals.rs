//! What this node refuses now, by the conditions that admission asks (`engine::execute::closed`).

use super::{Finding, Refuses};
use crate::env::Env;
use crate::memory::usage;
use crate::shared::Shared;
use engine::execute::closed::{self, WritesClosed};
use engine::execute::decision::Record;
use engine::execute::exec_context::Status;
use engine::execute::sharing::Sharing;
use std::sync::atomic::Ordering::Relaxed;

/// The voters usually know the cause.
pub(crate) const CUT_OFF: &str = "cut-off";
/// The findings of the regions say more.
pub(crate) const REGION_BEHIND: &str = "region-closed";
/// It concerns the keys of other nodes.
pub(crate) const NODE_LOGIN: &str = "node-login";

const IS_DOWN: &str = "the cluster is down";
const ASK_THERE: &str = "If this lasts, run shoal-cli cluster explain at that node.";
const IS_SLOW: &str = "a script runs for too long";
const KILL: &str = "SCRIPT KILL or FUNCTION KILL ends it, unless it has written.";
const UNPAUSE: &str = "CLIENT UNPAUSE ends that.";

pub(super) fn of_all<E: Env>(shared: &Shared<E>, status: &Status) -> Option<Finding> {
    let (settings, view) = (shared.settings(), shared.view.load());
    let finding = |code, cause| Finding::new(Refuses::All, code, cause);
    // During a planned failover clients wait for a moment, and get no error.
    let lacks_lease =
        settings.is_cluster && !status.is_replica && !status.has_lease && !status.is_changing_role;
    Some(if status.is_loading {
        finding("refuses-all", "data are being loaded")
    } else if shared.backup.is_restoring.load(Relaxed) && closed::awaits_restore(status, view.as_deref()) {
        finding("refuses-all", "restore-from has not filled them yet")
    } else if status.is_busy {
        finding("refuses-all", IS_SLOW).advise(KILL)
    } else if is_down(shared) && !settings.engine.cluster_allow_reads_when_down {
        finding(CUT_OFF, IS_DOWN).advise(ASK_THERE)
    } else if lacks_lease && view.as_ref().is_some_and(|view| view.me().serves_slots()) {
        finding(CUT_OFF, "the primary has no lease from the voters").advise(ASK_THERE)
    } else if lacks_users(shared, status) {
        finding("refuses-all", "the latest users and functions may be missing")
    } else if closed::is_stale(status, &settings.engine) {
        finding("refuses-all", "the replica has no link to its primary, and must not serve old data")
    } else if status.is_paused_for_all {
        finding("refuses-all", "CLIENT PAUSE holds all commands")
    } else {
        return None;
    })
}

pub(super) fn of_writes<E: Env>(shared: &Shared<E>, status: &Status) -> Option<Finding> {
    const MEND_DISK: &str = "Make room on the disk, or mend what the log names.";
    let finding = |cause| Finding::new(Refuses::Writes, "refuses-writes", cause);
    let regions = &shared.regions.data;
    Some(if is_down(shared) {
        Finding::new(Refuses::Writes, CUT_OFF, IS_DOWN).advise(ASK_THERE)
    } else if status.is_replica || shared.view.load().as_ref().is_some_and(|view| !view.me().serves_slots()) {
        return None;
    } else if let Some(closed) = WritesClosed::of(status, &shared.settings().engine) {
        match closed {
            WritesClosed::LogFails => finding("the AOF cannot be written").advise(MEND_DISK),
            WritesClosed::SaveFails => finding("the RDB file cannot be saved").advise(MEND_DISK),
            WritesClosed::FewReplicas | WritesClosed::FewCopies => finding("too few replicas are in sync")
                .advise("Start or add a replica, or lower min-replicas-to-write or min-in-sync."),
        }
    } else if regions.registry().is_some_and(|known| known.phase == regions::Phase::Behind) {
        Finding::new(Refuses::Writes, REGION_BEHIND, "the region is behind, or is a copy")
    } else if regions.is_ledger_full.load(Relaxed) {
        finding("the changes kept for an unreachable region exceed region-ledger-max")
    } else if shared.pause.holds_writes(shared.env.now().mono) {
        finding("CLIENT PAUSE holds them").advise(UNPAUSE)
    } else if is_full(shared) {
        Finding::new(Refuses::Writes, "full", "maxmemory is reached, and no key may be evicted")
            .advise("Raise maxmemory, add shards or delete keys.")
    } else {
        return None;
    })
}

pub(super) fn of_some<E: Env>(shared: &Shared<E>, status: &Status) -> Option<Finding> {
    if shared.busy_script().is_some() {
        return Some(Finding::new(Refuses::Some, "busy-script", IS_SLOW).advise(KILL));
    }
    let is_prepared = |bytes: &[u8]| matches!(Record::read(bytes), Some(Record::Prepared { .. }));
    if status.has_lease
        && shared.engine.keyspace.holds().records_not_open().iter().any(|bytes| is_prepared(bytes))
    {
        let cause = "a transaction over several shards holds its slots until its deciding shard answers";
        return Some(
            Finding::new(Refuses::Some, "held-slots", cause)
                .advise("Start that shard, or give it up with shoal-cli cluster fix."),
        );
    }
    if shared.clients.is_full(shared.connection_count(), shared.settings().maxclients) {
        let finding = Finding::new(
            Refuses::Some,
            "maxclients",
            "maxclients is reached, so new clients are turned away",
        );
        return Some(finding.advise("Close idle connections, or raise it."));
    }
    let member = shared.control.refused_logins.recent(shared.env.now().mono)?;
    let cause = format!(
        "its router cannot log in at {}",
        shared.view.load().as_ref()?.node(&member)?.client_address()
    );
    Some(
        Finding::new(Refuses::Some, NODE_LOGIN, cause)
            .advise("Set cluster-secret or masterauth at all nodes."),
    )
}

pub(super) fn lacks_users<E: Env>(shared: &Shared<E>, status: &Status) -> bool {
    status.sharing == Sharing::Unconfirmed
        && !closed::allows_outdated_users(shared.view.load().as_deref(), &shared.settings().engine)
}

fn is_down<E: Env>(shared: &Shared<E>) -> bool {
    shared.view.load().as_ref().is_some_and(|view| closed::is_cluster_down(view, &shared.settings().engine))
}

fn is_full<E: Env>(shared: &Shared<E>) -> bool {
    let (limit, keyspace) = (shared.settings().engine.maxmemory, &shared.engine.keyspace);
    let may_make_room = usage::may_evict(shared) || shared.cold.makes_room(shared.env.now().mono);
    let lost = shared.room.lost.load(Relaxed);
    let used = keyspace.used_bytes().saturating_sub(shared.changes.feeds.stream_bytes());
    limit > 0 && !may_make_room && used + usage::counted(shared) + lost > limit
}
