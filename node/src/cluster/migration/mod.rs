//! Slot migrations: the data path of both sides. The decisions are the quorum's, the order of steps is
//! `migration::source`'s.
//!
//! A move is replication of some slots: a snapshot of them at one offset of the feed, the writes behind it, a short
//! pause of those slots alone, and one decision. The stream is ordinary commands on an ordinary connection, so that what
//! arrives is logged and replicated at the target like any other write.

pub(crate) mod by_keys;
mod export;
mod foreign;
pub(crate) mod import;
mod link;
pub(crate) mod room;
pub mod state;
mod writes;

pub use import::sync_slots;
pub use state::{Migration, Migrations};

use crate::env::Env;
use crate::shared::Shared;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use foreign::Foreign;
use gossip::topology::{Move, Topology};
use gossip::{Command, Outcome, Request};
use migration::Tag;
use migration::source::Event;
use proto::resp::Reply;
use proto::{ClusterView, NodeId, ShardId, SlotRange};
use state::record;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc;

/// CLUSTER MIGRATESLOTS: asks for the moves; the answer comes when they are decided to begin.
pub fn start<E: Env>(
    cx: &mut HostCx<E>,
    view: &ClusterView,
    requests: Vec<(Vec<SlotRange>, NodeId)>,
) -> Result<HostOutcome, Error> {
    let shared = cx.shared().clone();
    let from = view.me().shard;
    let total = requests.len();
    let progress = Arc::new(Mutex::new((Some(cx.pending_reply()), 0usize)));
    for (slots, target) in requests {
        let to = view.node(&target).expect("looked up before").shard;
        let request = Request::MoveStart { id: shared.env.rand(), slots, from, to };
        let progress = progress.clone();
        let answer = Box::new(move |result: Result<Outcome, gossip::Refusal>| {
            let mut progress = progress.lock().unwrap_or_else(PoisonError::into_inner);
            progress.1 += 1;
            match result {
                Err(refusal) => {
                    if let Some(pending_reply) = progress.0.take() {
                        pending_reply.answer(|out| out.error(&refusal.to_string()));
                    }
                }
                Ok(_) if progress.1 == total => {
                    if let Some(pending_reply) = progress.0.take() {
                        pending_reply.answer(|out| out.ok());
                    }
                }
                Ok(_) => {}
            }
        });
        shared.control.ask(Command::Decide(request), answer);
    }
    Ok(HostOutcome::Later)
}

/// CLUSTER CANCELSLOTMIGRATIONS: the source stays as it was.
pub fn cancel_all<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let shared = cx.shared().clone();
    let topology = shared.topology.load_full();
    let moves = topology.as_ref().map(|t| outgoing(t, cx.host.batch_state.view)).unwrap_or_default();
    if moves.is_empty() {
        return Err(Error::text("ERR No migrations ongoing"));
    }
    cancel(cx, moves.into_iter().map(|m| m.id).collect(), |out| out.ok())
}

/// Asks for the end of these moves, of which there are some. `reply` is written when all of that is decided.
pub fn cancel<E: Env>(
    cx: &mut HostCx<E>,
    ids: Vec<u64>,
    reply: impl FnOnce(&mut Reply) + Send + 'static,
) -> Result<HostOutcome, Error> {
    let last = ids.len() - 1;
    let mut reply = Some(reply);
    for (i, id) in ids.into_iter().enumerate() {
        let waiting = (i == last).then(|| (cx.pending_reply(), reply.take().expect("there is one last")));
        let answer = Box::new(move |result: Result<Outcome, gossip::Refusal>| {
            if let Some((pending_reply, reply)) = waiting {
                pending_reply.answer(|out| match result {
                    Ok(_) => reply(out),
                    Err(refusal) => out.error(&refusal.to_string()),
                });
            }
        });
        cx.shared().control.ask(Command::Decide(Request::MoveCancel { id }), answer);
    }
    Ok(HostOutcome::Later)
}

fn outgoing(topology: &Topology, view: Option<&ClusterView>) -> Vec<Move> {
    let Some(shard) = view.map(|v| v.me().shard) else { return Vec::new() };
    topology.moves.iter().filter(|m| m.from == shard).cloned().collect()
}

/// Follows the topology: drives the moves that leave this primary, and removes keys of slots that are another's.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let mut exports: BTreeMap<u64, mpsc::Sender<Event>> = BTreeMap::new();
    // Their slots, and whose they will be: to tell what became of a move that is listed no more.
    let mut targets: BTreeMap<u64, (Vec<SlotRange>, ShardId)> = BTreeMap::new();
    let mut gate = shared.engine.keyspace.gate().register();
    let mut foreign: Option<Foreign> = None;
    loop {
        // Woken by each version; looks by itself too, since keys of foreign slots may be left for later.
        let pause = shared.env.until_next(Duration::from_millis(100));
        let _ = tokio::time::timeout(pause, shared.adopted.notified()).await;
        let (Some(topology), Some(view)) = (shared.topology.load_full(), shared.view.load_full()) else {
            continue;
        };
        let me = view.myself;
        let Some(shard) = topology.shard_of(me).filter(|s| s.primary.node == me).cloned() else {
            exports.clear();
            // What a primary sends may be for any slot.
            foreign = None;
            continue;
        };
        let now = shared.env.now();
        if !shared.status(now.mono).has_lease {
            continue;
        }
        exports.retain(|_, events| !events.is_closed());
        for mv in topology.moves.iter().filter(|m| m.from == shard.id) {
            let Some(target) = topology.shard(mv.to) else { continue };
            let tag = Tag { id: mv.id, epoch_from: shard.epoch, epoch_to: target.epoch, attempt: 0 };
            targets.insert(mv.id, (mv.slots.clone(), mv.to));
            let nodes = (me, target.primary.node);
            let events = exports.entry(mv.id).or_insert_with(|| export::spawn(&shared, mv, tag, nodes));
            // A full queue is no loss: this is said again at the next look.
            let _ = events.try_send(Event::Listed { epoch_from: tag.epoch_from, epoch_to: tag.epoch_to });
        }
        for (id, events) in &exports {
            if let Some((slots, to)) = targets.get(id)
                && topology.find_move(*id).is_none()
            {
                let _ =
                    events.try_send(Event::Gone { is_moved: topology.owner(slots[0].first) == Some(*to) });
            }
        }
        targets.retain(|id, _| exports.contains_key(id));
        note_imports(&shared, &topology, shard.id, me);
        let leaving: Vec<SlotRange> = targets.values().flat_map(|(slots, _)| slots).copied().collect();
        let foreign = foreign.get_or_insert_default();
        foreign.delete(&shared, &topology, shard.id, &leaving, &mut gate).await;
    }
}

fn note_imports<E: Env>(shared: &Shared<E>, topology: &Topology, shard: ShardId, me: NodeId) {
    let now_ms = shared.env.now().wall.0;
    shared.migrations.arriving().retain(|id| topology.find_move(id).is_some_and(|m| m.to == shard));
    for m in shared.migrations.list().iter().filter(|m| !m.is_export && m.state == "importing") {
        if !topology.moves.iter().any(|mv| mv.id == m.id) {
            let is_mine = m.slots.first().is_some_and(|r| topology.owner(r.first) == Some(shard));
            shared.migrations.update(m.id, false, |m| {
                m.state = if is_mine { "success" } else { "canceled" };
                m.updated_ms = now_ms;
            });
        }
    }
    for mv in topology.moves.iter().filter(|m| m.to == shard) {
        let is_known = shared.migrations.list().iter().any(|m| m.id == mv.id && !m.is_export);
        if !is_known {
            let source = topology.shard(mv.from).map_or(me, |s| s.primary.node);
            shared.migrations.add(record(mv, false, source, me, now_ms, "importing"));
        }
    }
}
