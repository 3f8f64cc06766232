//! Changes of role: primary, or replica of another node.
//!
//! Invariant: the role changes under the exclusive global lock, so that no command runs half as one and half as the other.

pub use super::state::Target;

use super::state::{LinkStage, LinkState, new_replid};
use super::wait;
use crate::client::inbox::ClientMessage;
use crate::client::registry::{Client, Door, state as client_state};
use crate::env::Env;
use crate::regions::state::Promotion;
use crate::shared::Shared;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Makes this node a replica of `target`; `None`: a replica that does not know yet of whom. Does nothing if it is so
/// already. The caller does not hold the global lock.
pub fn follow<E: Env>(shared: &Shared<E>, target: Option<Target>) {
    let (is_following, is_same) = {
        let state = shared.replication.state();
        (state.is_following, state.target == target)
    };
    if is_following && is_same {
        return;
    }
    let closed = shared.close_gate();
    follow_closed(shared, target);
    drop(closed);
}

/// Makes this node a primary. Does nothing if it is one. The caller does not hold the global lock.
pub fn lead<E: Env>(shared: &Shared<E>) {
    let is_change = {
        let state = shared.replication.state();
        state.is_following || state.is_history_loaded
    };
    if is_change {
        let closed = shared.close_gate();
        lead_closed(shared);
        drop(closed);
    }
}

/// The primary that this node follows, if it is a replica and knows.
pub fn target<E: Env>(shared: &Shared<E>) -> Option<Target> {
    shared.replication.state().target.clone()
}

/// Whether a replica of this node listens at this address, as INFO names it.
pub(crate) fn has_replica_at<E: Env>(shared: &Shared<E>, host: &str, port: u16) -> bool {
    let state = shared.replication.state();
    state
        .replicas
        .values()
        .any(|replica| replica.ip.eq_ignore_ascii_case(host) && replica.greeting.port == port)
}

/// As [`follow`], for a caller that holds the global lock exclusively.
pub fn follow_closed<E: Env>(shared: &Shared<E>, target: Option<Target>) {
    assert!(shared.engine.keyspace.gate().is_closed(), "roles change with the gate closed");
    let now = shared.env.now().mono;
    let mut state = shared.replication.state();
    let was_following = std::mem::replace(&mut state.is_following, true);
    state.target = target;
    shared.replication.end_link(&mut state);
    state.link = LinkState { down_since: Some(now), ..LinkState::default() };
    shared.state.is_link_up.store(false, Ordering::Release);
    if !was_following {
        // What was written without a backlog is in no offset: no replica can share this history.
        if !shared.feed.is_backlog_on() || state.is_history_loaded && shared.feed.end() != state.loaded_end {
            state.history.replace(new_replid(&shared.env));
        }
        shared.feed.turn_backlog_on();
        shared.feed.set_following(true);
        shared.state.is_replica.store(true, Ordering::Release);
    }
    drop(state);
    if !was_following {
        crate::observe::log_format::set_role(true);
        shared.engine.keyspace.holds().close_all();
        tell_routed_clients(shared);
        wait::end_all(shared);
        unblock_clients(shared);
    }
}

/// As [`lead`], for a caller that holds the global lock exclusively.
pub fn lead_closed<E: Env>(shared: &Shared<E>) {
    assert!(shared.engine.keyspace.gate().is_closed(), "roles change with the gate closed");
    let mut state = shared.replication.state();
    if !state.is_following && !state.is_history_loaded {
        return;
    }
    if state.is_following && shared.settings().mirror.target.is_some() {
        shared.mirror.take_over();
    }
    if state.is_following {
        let former_primary = state.target.as_ref().map(|target| (target.host.clone(), target.port));
        *proto::lock(&shared.regions.promotion) =
            Some(Promotion { at: shared.env.now().mono, former_primary });
    }
    let replid = new_replid(&shared.env);
    let end = if state.is_following { shared.feed.end() } else { state.loaded_end };
    match state.has_history {
        true => state.history.shift(replid, end),
        // Cut off in the middle of a full sync: what is here is no node's history.
        false => state.history.replace(replid),
    }
    state.has_history = true;
    state.is_history_loaded = false;
    state.is_following = false;
    state.is_stuck = false;
    state.failed_writes = Default::default();
    state.target = None;
    shared.replication.end_link(&mut state);
    state.link = LinkState { stage: LinkStage::Connect, ..LinkState::default() };
    state.lonely_since = None;
    tracing::info!(
        "Setting secondary replication ID to {}, valid up to offset: {}. New replication ID is {replid}",
        state.history.replid2(),
        state.history.second_offset()
    );
    drop(state);
    // Replicas learn the new name when they ask again.
    shared.replication.next_turn();
    shared.feed.set_following(false);
    if shared.state.is_partial.swap(false, Ordering::AcqRel) {
        // What is here is all there will be: it is kept again.
        shared.persist.start_log();
    }
    shared.state.is_link_up.store(false, Ordering::Release);
    shared.state.is_replica.store(false, Ordering::Release);
    crate::observe::log_format::set_role(false);
}

/// Clients of a router see no change of roles: WAIT answers with the copies that it has counted.
fn tell_routed_clients<E: Env>(shared: &Shared<E>) {
    /// Choice: far above the time that Sentinels and their clients take to learn of a new primary.
    const NEWS: std::time::Duration = std::time::Duration::from_secs(2);
    if shared.view.load().as_deref().is_some_and(|view| shared.has_sentinels(view)) {
        shared.state.former_primary_until.store((shared.env.now().mono + NEWS).0, Ordering::Relaxed);
    }
    let is_routed = |client: &&Arc<Client>| client.door.is_routed() || client.has(client_state::HOP);
    for client in shared.clients.all().iter().filter(|_| shared.settings().is_cluster).filter(is_routed) {
        if let Some(bytes) = wait::end_wait(shared, client.id) {
            shared.tell(client, ClientMessage::Reply { bytes, written: 0 });
        }
        if client.door == Door::Plain {
            client.is_leaving.store(true, Ordering::Relaxed);
            shared.tell(client, ClientMessage::LostPrimary);
        }
    }
}

/// Clients that wait for keys wait for writes that will not be theirs to serve.
fn unblock_clients<E: Env>(shared: &Shared<E>) {
    for client in shared.clients.all().iter().filter(|c| c.has(client_state::BLOCKED)) {
        if client.claim_wait() {
            shared.tell(client, ClientMessage::Demoted);
        }
    }
    for waiter in shared.clients.shared_waits.all() {
        shared.give_back_shared_wait(waiter.session);
    }
}

/// CONFIG GET shows the primary and CONFIG REWRITE keeps it.
pub fn remember<E: Env>(shared: &crate::shared::Shared<E>, words: &[String]) {
    let result = shared.config().set("replicaof", words, true);
    assert!(result.is_ok(), "any words are a valid 'replicaof'");
}
