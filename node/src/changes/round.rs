//! One round: batches go to the node that owns their streams, and leave the outboxes when that node cannot lose them (C3, C5).

use super::local::LocalClient;
use crate::config::bytes::from_bytes;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::{self, Connection, LinkEnd, Target};
use crate::replica::survive::{Copies, Instant, is_serving, survive};
use crate::shared::Shared;
use changes::{Batch, Piece};
use engine::feeds::ChangeFeed;
use proto::resp::{Value, encode_command};
use proto::{ClusterView, NodeId, Slot};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use storage::GateReader;

/// Longest silence of a node that owes an answer.
const SILENCE: Duration = Duration::from_secs(10);
/// Between two looks at who owns the streams, while a node does not answer.
const LOOK: Duration = Duration::from_millis(50);
/// The pause after a failure doubles from this on.
const FIRST_PAUSE: Duration = Duration::from_millis(12);
/// After so many failures in a row the pause stays at 0.4 s, and the feed counts as failing.
pub(super) const FAILURES_TOLD: u32 = 6;
/// Half of the lowest `proto-max-bulk-len`.
const ARGUMENT_BYTES: usize = 512 << 10;

/// The primary of a slot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    ThisNode,
    Other(NodeId),
}

pub(super) fn owner_of(view: Option<&ClusterView>, slot: Slot) -> Option<Owner> {
    let Some(view) = view else { return Some(Owner::ThisNode) };
    view.owner(slot)
        .map(|owner| if owner.id == view.myself { Owner::ThisNode } else { Owner::Other(owner.id) })
}

/// A batch for one stream.
pub(super) struct Load {
    pub feed: Arc<ChangeFeed>,
    pub part: u16,
    pub batch: Vec<u8>,
    /// Its slots, each with the last number that it has.
    pub ends: Vec<(Slot, u64)>,
}

impl Load {
    fn stream(&self) -> &(Vec<u8>, Slot) {
        &self.feed.streams[usize::from(self.part)]
    }

    fn command(&self) -> Vec<&[u8]> {
        [&b"CHANGES"[..], b"APPLY", &self.stream().0]
            .into_iter()
            .chain(self.batch.chunks(ARGUMENT_BYTES))
            .collect()
    }
}

/// What has become of a batch.
#[derive(Clone)]
pub(super) enum Verdict {
    Delivered,
    /// It is sent again at once.
    Later,
    Failed(String),
}

/// What the rounds share. Each node has one round at a time.
pub(super) struct Couriers<E: Env> {
    shared: Arc<Shared<E>>,
    busy: RefCell<BTreeSet<Owner>>,
    idle: RefCell<BTreeMap<NodeId, Connection<E::Stream>>>,
    local: RefCell<LocalClient>,
    gate: RefCell<GateReader>,
}

/// C5: ends when what the streams of this node have taken would survive a failover.
pub(crate) async fn await_kept<E: Env>(shared: &Shared<E>, instant: Instant) -> Result<(), String> {
    // A single server has outboxes and streams in one log, and no slot leaves it.
    if !shared.settings().is_cluster || shared.env.lacks_rule("C5") {
        return Ok(());
    }
    survive(shared, instant, Copies::Successors).await
}

impl<E: Env> Couriers<E> {
    pub fn new(shared: &Arc<Shared<E>>) -> Couriers<E> {
        Couriers {
            shared: shared.clone(),
            busy: RefCell::default(),
            idle: RefCell::default(),
            local: LocalClient::new(shared).into(),
            gate: shared.engine.keyspace.gate().register().into(),
        }
    }

    pub fn is_busy(&self, owner: Owner) -> bool {
        self.busy.borrow().contains(&owner)
    }

    /// Gives an empty batch to each stream of this node that has to be trimmed, or lacks a gap. What fails is found again.
    pub fn look_at_streams(&self) {
        let (shared, mut gate) = (&self.shared, self.gate.borrow_mut());
        let due = gate.enter_soon().map(|_inside| self.local.borrow_mut().look(shared)).unwrap_or_default();
        drop(gate);
        for (feed, part) in due {
            let load = Load { batch: Batch::head(&feed.id, part), feed, part, ends: Vec::new() };
            if owner_of(shared.view.load().as_deref(), load.stream().1) == Some(Owner::ThisNode) {
                self.apply_here(&load, Instant::now(shared));
            }
        }
    }

    /// `instant`: the replication stream had the writes of all these entries by then.
    pub fn begin(self: &Rc<Self>, owner: Owner, loads: Vec<Load>, instant: Instant) {
        self.busy.borrow_mut().insert(owner);
        let own = self.clone();
        spawn_local(async move {
            let verdicts = own.deliver(owner, &loads, instant).await;
            let verdicts = verdicts.unwrap_or_else(|of_all| vec![of_all; loads.len()]);
            loads.into_iter().zip(verdicts).for_each(|(load, verdict)| own.conclude(load, verdict, instant));
            own.busy.borrow_mut().remove(&owner);
            own.shared.changes.news.notify_one();
        });
    }

    /// `Err`: the verdict on all.
    async fn deliver(&self, owner: Owner, loads: &[Load], instant: Instant) -> Result<Vec<Verdict>, Verdict> {
        let shared = &*self.shared;
        if !shared.env.lacks_rule("C3") {
            survive(shared, instant, Copies::Successors).await.map_err(|_| Verdict::Later)?;
        }
        let Owner::Other(node) = owner else {
            let verdicts = loads.iter().map(|load| self.apply_here(load, instant)).collect();
            await_kept(shared, Instant { end: shared.feed.end(), ..instant })
                .await
                .map_err(|_| Verdict::Later)?;
            return Ok(verdicts);
        };
        let is_owner = |load: &Load| owner_of(shared.view.load().as_deref(), load.stream().1) == Some(owner);
        let is_replaced = async {
            while loads.iter().any(is_owner) {
                tokio::time::sleep(LOOK).await;
            }
        };
        tokio::select! {
            biased;
            verdicts = self.send(node, loads) => verdicts,
            () = is_replaced => Err(Verdict::Later),
        }
    }

    async fn send(&self, node: NodeId, loads: &[Load]) -> Result<Vec<Verdict>, Verdict> {
        let view = self.shared.view.load_full().ok_or(Verdict::Later)?;
        let member = view.node(&node).ok_or(Verdict::Later)?;
        let failed = |end: LinkEnd| Verdict::Failed(format!("{}: {end}", member.client_address()));
        self.idle.borrow_mut().retain(|node, _| view.node(node).is_some_and(|node| node.serves_slots()));
        let kept = self.idle.borrow_mut().remove(&node);
        let is_new = kept.is_none();
        let mut connection = match kept {
            Some(connection) => connection,
            None => {
                let target = Target::of_member(&self.shared.settings(), &view, member)
                    .with_proof(&self.shared, member.id);
                peer::open(&self.shared, &target, SILENCE).await.map_err(failed)?
            }
        };
        let verdicts = exchange(&mut connection, loads).await.map_err(|end| match end {
            // The other node may have closed it long ago, for its `timeout`.
            LinkEnd::Closed | LinkEnd::Io(_) if !is_new => Verdict::Later,
            end => failed(end),
        })?;
        self.idle.borrow_mut().insert(node, connection);
        Ok(verdicts)
    }

    /// Runs `write` under the global lock, if this node may write and still has the data that the batch was taken from.
    fn as_primary<R>(&self, load: &Load, instant: Instant, write: impl FnOnce() -> R) -> Option<R> {
        let (shared, mut gate) = (&*self.shared, self.gate.borrow_mut());
        let _inside = gate.enter_soon()?;
        let has_data =
            shared.changes.feeds.catalogue().feeds.iter().any(|feed| Arc::ptr_eq(feed, &load.feed));
        let may_write = is_serving(shared) && !shared.status(shared.env.now().mono).is_paused;
        (has_data && may_write && shared.released().term == instant.term).then(write)
    }

    fn apply_here(&self, load: &Load, instant: Instant) -> Verdict {
        let apply = || self.local.borrow_mut().run(&self.shared, load.feed.id.db, &load.command());
        self.as_primary(load, instant, apply).unwrap_or(Verdict::Later)
    }

    fn conclude(&self, mut load: Load, verdict: Verdict, instant: Instant) {
        let (shared, delivered) = (&*self.shared, Piece::Delivered(std::mem::take(&mut load.ends)));
        match &verdict {
            // If they cannot be removed now, they are sent again.
            Verdict::Delivered => {
                self.as_primary(&load, instant, || {
                    shared.changes.feeds.commit(&shared.engine, &load.feed, &delivered)
                });
            }
            Verdict::Later => {}
            Verdict::Failed(error) => has_failed(shared, &load.feed, load.part, error),
        }
        shared.changes.with_delivery(&load.feed.id, |delivery| {
            let turn = &mut delivery.streams[usize::from(load.part)];
            turn.is_busy = false;
            if matches!(verdict, Verdict::Delivered) && std::mem::take(&mut turn.failures) >= FAILURES_TOLD {
                tracing::info!(
                    "The stream '{}' of a change feed takes entries again",
                    from_bytes(&load.stream().0)
                );
            }
        });
    }
}

pub(super) fn has_failed<E: Env>(shared: &Shared<E>, feed: &ChangeFeed, part: u16, error: &str) {
    shared.changes.with_delivery(&feed.id, |delivery| {
        let turn = &mut delivery.streams[usize::from(part)];
        turn.retry_at =
            Some(shared.env.now().mono + FIRST_PAUSE * (1 << turn.failures.min(FAILURES_TOLD - 1)));
        turn.failures = turn.failures.saturating_add(1);
        let stream = from_bytes(&feed.id.stream(part));
        if turn.failures == FAILURES_TOLD {
            tracing::warn!(
                "The stream '{stream}' of a change feed cannot be written, so its entries wait: {error}"
            );
        }
        delivery.last_error = if feed.id.parts > 1 { format!("{stream}: {error}") } else { error.into() };
    });
}

/// Sends all batches and CHANGES SYNC at once. A batch is delivered if one primary has answered both.
async fn exchange<S>(connection: &mut Connection<S>, loads: &[Load]) -> Result<Vec<Verdict>, LinkEnd>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    let (mut commands, mut replies) = (Vec::new(), Vec::new());
    for load in loads {
        encode_command(&["SELECT", &load.feed.id.db.to_string()], &mut commands);
        encode_command(&load.command(), &mut commands);
    }
    encode_command(&["CHANGES", "SYNC"], &mut commands);
    connection.send(&commands).await?;
    for _ in loads {
        replies.push([connection.any_reply().await?, connection.any_reply().await?]);
    }
    let keeper = connection.reply().await?;
    let verdict = |(load, replies): (&Load, [Value; 2])| match replies {
        // Database 0 needs no right to SELECT.
        [Value::Error(error), _] if load.feed.id.db != 0 => Verdict::Failed(error),
        [_, Value::Error(error)] => Verdict::Failed(error),
        [_, receiver] if receiver == keeper => Verdict::Delivered,
        _ => Verdict::Later,
    };
    Ok(loads.iter().zip(replies).map(verdict).collect())
}
