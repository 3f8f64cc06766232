//! Replication links: replicas of this node ([`primary`]), and this node as a replica ([`link`]).
//!
//! The protocol is Redis's PSYNC, so that a stock Redis or Valkey can stand on either side.
//! Invariant: what the feed holds up to its end has been carried out here, and nothing else; a snapshot begun with the
//! global lock exclusive is therefore the state at the feed's end.
//! Invariant: when the history gets another name or begins again, all replicas of this node are made to ask again.

pub mod arrivals;
pub(crate) mod confirm;
mod describe;
mod failed_writes;
pub mod failover;
mod full_sync;
pub(crate) mod identity;
mod inlet;
mod link;
mod load;
pub mod outlets;
pub mod peer_version;
pub(crate) mod primary;
mod role;
mod side_link;
pub mod state;
mod stream_queue;
mod stream_thread;
pub(crate) mod survive;
pub mod sync_queue;
pub mod temporary_file;
mod transfer;
pub mod wait;

pub use describe::{Position, ReplicaView};
pub use peer_version::PeerVersion;
pub(crate) use role::has_replica_at;
pub use role::{follow, follow_closed, lead, lead_closed, remember, target};
pub use state::{Greeting, ReplInfo, ReplicationState, State, SyncRequest, Target};
pub(crate) use stream_thread::unapplied;
pub use wait::{
    NO_LOG, Wait, ask_for_acks, ask_for_last_acks, end_wait, log_was_synced, wait_for_copies,
    write as write_tally,
};

use crate::env::Env;
use crate::shared::Shared;
use proto::{Epoch, Mono, Offset};
use replication::acks::Acks;
use state::new_replid;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Takes up the role that the configuration says.
pub fn start<E: Env>(shared: &Arc<Shared<E>>) {
    if shared.settings().is_cluster {
        // Any node of a cluster may have to serve a replica's partial sync.
        shared.feed.turn_backlog_on();
        return;
    }
    if let Some(target) = configured_primary(shared) {
        {
            // Redis 7.0: what comes from a snapshot may be gone on from; a history of our own is shared by none.
            let mut state = shared.replication.state();
            state.has_history = state.is_history_loaded;
        }
        follow(shared, Some(target));
    } else {
        // REPLICAOF NO ONE may have come meanwhile.
        show_primary_while_loading(shared, None);
        lead(shared);
    }
}

/// The value of `replicaof`.
pub(crate) fn configured_primary<E: Env>(shared: &Shared<E>) -> Option<Target> {
    let config = shared.config();
    let (host, port) = config.get("replicaof").split_once(' ')?;
    Some(Target {
        host: host.into(),
        port: port.trim().parse().ok()?,
        node: None,
        generation: 0,
        tenure: Epoch(0),
    })
}

/// Has INFO and ROLE name this primary until the node follows it. Balancers look for `role:master`.
pub(crate) fn show_primary_while_loading<E: Env>(shared: &Shared<E>, primary: Option<Target>) {
    let mut state = shared.replication.state();
    if !state.is_following {
        state.target = primary;
    }
}

/// Background work and the link to the primary, for as long as the node lives.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    tokio::join!(rounds(&shared), link::run(&shared), full_sync::run(&shared));
}

/// Background work; waits of clients end in time.
const ROUND: Duration = Duration::from_millis(100);

async fn rounds<E: Env>(shared: &Arc<Shared<E>>) {
    let mut ticket = storage::lock_queue::Ticket::default();
    let mut seen = Default::default();
    loop {
        let stream = (shared.feed.committed_end(), shared.replication.turn());
        if std::mem::replace(&mut seen, stream) != stream {
            shared.replication.stream_moved.notify_waiters();
        }
        let now = shared.env.now().mono;
        failover::step(shared, &mut ticket);
        let pause = {
            let state = shared.replication.state();
            let wait = state.acks.next_deadline().map(|at| at.since(now));
            wait.into_iter()
                .chain(failover::due_in(&state, now))
                .fold(shared.env.until_next(ROUND), Duration::min)
        };
        tokio::select! {
            biased;
            () = shared.replication.round_due.notified() => continue,
            () = tokio::time::sleep(pause) => {}
        }
        round(shared, shared.env.now().mono);
    }
}

/// A client's connection has ended, which may have been a replica's.
pub fn forget_client<E: Env>(shared: &Shared<E>, client: u64) {
    shared.replication.written.forget(client);
    let mut state = shared.replication.state();
    state.greetings.remove(&client);
    state.levels.remove(&client);
    state.acks.forget_wait(client);
    if state.replicas.remove(&client).is_some() {
        state.acks.remove(client);
        count_good(shared, &state.acks, shared.env.now().mono);
        drop(state);
        shared.replication.acknowledged.notify_one();
    }
}

/// Says how many replicas count for `min-replicas-to-write`. To be called when one comes or goes, and now and then.
fn count_good<E: Env>(shared: &Shared<E>, acks: &Acks, now: Mono) {
    let good = match shared.settings().min_replicas_max_lag_s {
        // Redis: without a bound of the lag the check is off.
        0 => u32::MAX,
        lag_s => acks.good(now, Duration::from_secs(lag_s)) as u32,
    };
    shared.state.good_replicas.store(good, Ordering::Relaxed);
}

/// As [`count_good`], when the bounds may be others.
pub fn recount<E: Env>(shared: &Shared<E>) {
    count_good(shared, &shared.replication.state().acks, shared.env.now().mono);
}

/// Ends the link to the primary, which is then begun again. False: there is none.
pub fn cut_link<E: Env>(shared: &Shared<E>) -> bool {
    if !shared.state.is_link_up.load(Ordering::Acquire) {
        return false;
    }
    shared.replication.end_link(&mut shared.replication.state());
    true
}

fn round<E: Env>(shared: &Shared<E>, now: Mono) {
    let settings = shared.settings();
    let mut state = shared.replication.state();
    let finished = state.acks.expire(now);
    count_good(shared, &state.acks, now);
    let is_replica = state.is_following;
    let has_replicas = !state.replicas.is_empty();
    let is_ping_due =
        now.since(*state.last_ping.get_or_insert(now)) >= Duration::from_secs(settings.repl_ping_s);
    if is_ping_due {
        state.last_ping = Some(now);
    }
    let is_backlog_stale = drop_backlog_of_nobody(&mut state, now, has_replicas, settings.backlog_ttl_s);
    if is_backlog_stale && !is_replica && !settings.is_cluster && shared.feed.is_backlog_on() {
        // Without a backlog the offset stands still while data changes: the history ends here.
        state.history.replace(new_replid(&shared.env));
        shared.feed.turn_backlog_off();
        tracing::info!("Replication backlog freed after {} seconds without replicas", settings.backlog_ttl_s);
    }
    drop(state);
    wait::answer(shared, finished);
    // During a planned failover the feed's end stands still.
    let is_paused = shared.state.is_paused.load(Ordering::Relaxed);
    if has_replicas && !is_replica && is_ping_due && !is_paused {
        append(shared, &[b"PING"]);
    }
}

fn drop_backlog_of_nobody(state: &mut State, now: Mono, has_replicas: bool, ttl_s: u64) -> bool {
    if has_replicas || ttl_s == 0 {
        state.lonely_since = None;
        return false;
    }
    let since = *state.lonely_since.get_or_insert(now);
    now.since(since) >= Duration::from_secs(ttl_s)
}

/// Puts a command that changes no data into the stream.
pub(crate) fn append<E: Env>(shared: &Shared<E>, args: &[&[u8]]) -> Offset {
    let mut bytes = Vec::new();
    proto::resp::encode_command(args, &mut bytes);
    shared.feed.append(None, [(0u16, bytes.as_slice())].as_slice())
}

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use primary::serve;
pub mod wire {
    pub use crate::peer::connection::{Connection as Wire, LinkEnd};
}
