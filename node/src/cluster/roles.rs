//! What a topology means for this node's data: follow a primary or lead, pause slots that leave, hand over.

use super::in_sync::InSync;
use crate::env::Env;
use crate::replica;
use crate::shared::Shared;
use futures_util::FutureExt;
use gossip::topology::Shard;
use gossip::{Core, Event, Topology};
use proto::{Epoch, FeatureLevel, Mono, NodeId, Now, Offset, ShardId, Slot, SlotRange};
use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::Ownership;
use storage::lock_queue::Ticket;

/// Clients wait for so long, at most, until who got slots knows it. Choice: news of a version take some milliseconds.
const HEIR_PATIENCE: Duration = Duration::from_millis(20);
/// Redis: a manual failover gives up after five seconds.
const DRAIN_PATIENCE: Duration = Duration::from_secs(5);
/// V10: after this time a primary that shuts down hands over to any replica. Choice: it leaves time for that.
const HEALTHY_PATIENCE: Duration = Duration::from_secs(2);

/// A planned failover whose writes have stopped.
struct Draining {
    to: Option<NodeId>,
    began: Mono,
    /// A replica has everything, and reads wait as well.
    is_matched: bool,
    /// No worker is any more in the middle of what waits now.
    is_quiet: bool,
    ticket: Ticket,
    /// The end of the stream when it became quiet. Replies wait for nothing behind it.
    replies_until: u64,
    /// Ends when the workers have seen that all replies are released.
    replies_sent: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Draining {
    /// D29: the end of the term would disconnect clients whose replies wait for a slower replica, and a pop would lose its element.
    fn has_answered<E: Env>(&mut self, shared: &Shared<E>) -> bool {
        let state = &shared.state;
        // Below `min-in-sync` those clients are disconnected already.
        if !state.is_read_gated.load(Ordering::Acquire) || state.is_short_of_copies.load(Ordering::Relaxed) {
            return true;
        }
        if state.is_gated.load(Ordering::Acquire) && shared.released().end < self.replies_until {
            return false;
        }
        self.replies_sent.get_or_insert_with(|| Box::pin(shared.barrier())).now_or_never().is_some()
    }
}

/// See the module's head.
pub struct Roles<E: Env> {
    shared: Arc<Shared<E>>,
    /// The primary that is followed and the epoch of its term.
    followed: Option<(NodeId, Epoch)>,
    /// Epoch of the stream that our copy comes from; 0: it is not known to be whole.
    stream_epoch: Epoch,
    /// The files from which this node has started hold data of its shard, even if their epoch is not known.
    has_recovered_copy: bool,
    /// The shard that this node belonged to last.
    shard: Option<ShardId>,
    paused: RefCell<Vec<SlotRange>>,
    draining: Option<Draining>,
    /// Who got slots of ours with the last version.
    heirs: Vec<NodeId>,
    pub in_sync: InSync<E>,
}

impl<E: Env> Roles<E> {
    pub fn new(shared: Arc<Shared<E>>, me: NodeId) -> Roles<E> {
        let in_sync = InSync::new(shared.clone(), me);
        Roles {
            shared,
            followed: None,
            stream_epoch: Epoch(0),
            has_recovered_copy: false,
            shard: None,
            paused: RefCell::default(),
            draining: None,
            heirs: Vec::new(),
            in_sync,
        }
    }

    /// The files from which this node has started reach so far.
    pub fn recover(&mut self, epoch: Epoch, offset: Offset) {
        (self.stream_epoch, self.has_recovered_copy) = (epoch, offset > Offset(0));
    }

    /// Takes up the role that a new version gives this node.
    pub fn adopt(&mut self, core: &Core, topology: &Arc<Topology>) {
        let Some(shard) = topology.shard_of(core.id()) else {
            self.shared.replication.set_tenure(Epoch(0));
            return self.in_sync.end();
        };
        if self.shard.replace(shard.id).is_some_and(|was| was != shard.id) {
            // D18: what is held here is nothing of this shard, until a sync has finished.
            (self.stream_epoch, self.has_recovered_copy) = (Epoch(0), false);
        }
        if shard.primary.node == core.id() {
            let was_replica = self.followed.is_some() && core.tenure().is_some();
            if core.tenure().is_none() {
                self.shared.replication.set_tenure(Epoch(0));
                self.in_sync.end();
            } else {
                // Replies are held before anything can be served.
                let failed = self.followed.filter(|(node, term)| !core.has_handed_over(*node, *term));
                let may_lack_writes = (!shard.strict || shard.lossy)
                    && self.followed.is_some_and(|(node, term)| !self.has_all_writes(core, node, term));
                self.in_sync.lead(core, failed.map(|(node, _)| node), self.shared.env.now());
                if self.followed.take().is_some() || self.stream_epoch != shard.epoch {
                    replica::lead(&self.shared);
                    let end = self.shared.feed.end();
                    self.shared.replication.state().term_start = end;
                }
                if may_lack_writes {
                    // C8: the primary may have had writes that this node lacks.
                    self.shared.changes.feeds.interrupt();
                }
                self.stream_epoch = shard.epoch;
                self.shared.replication.set_tenure(shard.epoch);
            }
            self.end_drain_if_over(core);
            self.heirs =
                self.shared.topology.load().as_ref().map_or(Vec::new(), |f| heirs(f, topology, shard.id));
            if !self.heirs.is_empty() {
                self.hold_data(HEIR_PATIENCE);
            }
            if !core.is_lease_valid(self.shared.env.now().mono) {
                // Clients come before the first lease does.
                self.hold_data(if was_replica { self.hand_over_patience() } else { self.lease_patience() });
            }
            return;
        }
        self.shared.replication.set_tenure(Epoch(0));
        self.in_sync.end();
        self.draining = None;
        self.shared.state.is_paused.store(false, Ordering::Relaxed);
        let primary = (shard.primary.node, shard.epoch);
        if self.followed != Some(primary) {
            self.followed = Some(primary);
        }
        self.follow(core, topology);
    }

    /// Whether a former primary has handed over with all its writes. An older release does not say so, and is believed if it was asked to.
    fn has_all_writes(&self, core: &Core, former: NodeId, term: Epoch) -> bool {
        let is_older = self.shared.lowest_level([former]) < Some(FeatureLevel::ONE_SERVER);
        core.has_all_writes_of(term) || is_older && core.has_handed_over(former, term)
    }

    /// Follows the primary of our shard, as who we are now.
    pub fn follow(&self, core: &Core, topology: &Topology) {
        let Some(shard) = topology.shard_of(core.id()).filter(|s| s.primary.node != core.id()) else {
            return;
        };
        let Some(member) = topology.member(shard.primary.node).filter(|_| !core.is_halted()) else { return };
        let target = replica::state::Target {
            host: member.address.ip.clone(),
            port: member.address.port_for(self.shared.settings().is_replication_tls),
            node: Some(core.id()),
            generation: core.generation().0,
            tenure: shard.epoch,
        };
        replica::follow(&self.shared, Some(target));
    }

    /// Epoch of the stream that our copy comes from.
    pub fn stream_epoch(&self) -> Epoch {
        self.stream_epoch
    }

    fn end_drain_if_over(&mut self, core: &Core) {
        if self.draining.is_none() && core.tenure().is_some() {
            self.shared.state.is_paused.store(false, Ordering::Relaxed);
        }
    }

    /// When the primary of our shard was heard last by the copy that follows it.
    pub fn followed_at(&self) -> Option<Mono> {
        self.followed.and_then(|_| self.shared.replication.followed_at())
    }
    /// The shard that this version gives to this replica, and who served it before. To be asked before [`Roles::adopt`].
    pub fn promoted_over<'a>(&self, core: &Core, topology: &'a Topology) -> Option<(&'a Shard, NodeId)> {
        // A replica that was removed is a primary of nothing.
        let (former, _) = self.followed.filter(|(former, _)| topology.member(*former).is_some())?;
        let shard = topology.shard_of(core.id()).filter(|s| s.primary.node == core.id())?;
        core.tenure().map(|_| (shard, former))
    }

    /// Whether clients wait for what [`Roles::poll`] finds.
    pub fn is_awaited(&self, now: Mono) -> bool {
        self.draining.is_some() || self.shared.state.is_changing_role(now)
    }

    /// The epoch of the primary, once this replica has all that was written before that term. Until then it must not beat a longer
    /// copy of the term before (D9).
    fn followed_epoch(&self) -> Option<Epoch> {
        let (_, epoch) = self.followed.filter(|_| self.followed_at().is_some())?;
        if epoch == self.stream_epoch {
            return Some(epoch);
        }
        let term_start = self.shared.replication.state().term_start;
        (self.shared.feed.end() >= term_start).then_some(epoch)
    }

    /// How far our copy reaches.
    pub fn position(&self) -> (Epoch, Offset) {
        let epoch = self.followed_epoch().unwrap_or(self.stream_epoch);
        let has_never_synced = epoch == Epoch(0) && !self.has_recovered_copy;
        if has_never_synced || !self.shared.replication.has_history() {
            // Until a full sync has ended there is nothing that could be served.
            return (Epoch(0), Offset(0));
        }
        (epoch, self.shared.feed.end())
    }

    /// What has come to an end since the last look.
    pub fn poll(&mut self, core: &Core, now: Now) -> Vec<Event> {
        self.stream_epoch = self.followed_epoch().unwrap_or(self.stream_epoch);
        self.become_quiet();
        let Some(draining) = &mut self.draining else { return Vec::new() };
        let end = self.shared.feed.end().0;
        let mut matched = self.shared.replication.matched(end);
        if let Some(shard) = core.topology().shard_of(core.id()).filter(|s| s.strict) {
            // D6: of a strict shard only a member of the set is promoted.
            matched.retain(|(node, g)| shard.contains_in_sync(*node, proto::Generation(*g)));
        }
        let candidate = match draining.to {
            Some(to) => matched.iter().find(|(node, _)| *node == to).copied(),
            None => {
                let is_choosy = now.mono < draining.began + HEALTHY_PATIENCE;
                let avoided = if is_choosy { core.replicas_to_avoid(now.mono) } else { Vec::new() };
                matched.retain(|(node, _)| !avoided.contains(node));
                let may_lead = |node: NodeId| core.topology().member(node).is_some_and(|m| !m.no_failover);
                matched.iter().find(|(node, _)| may_lead(*node)).copied()
            }
        };
        if let Some((to, generation)) = candidate.filter(|_| draining.is_quiet) {
            if !std::mem::replace(&mut draining.is_matched, true) {
                // Nobody reads when the lease ends: a reply that was on its way then could not be sent (W12).
                draining.is_quiet = false;
                self.hold_data(self.hand_over_patience());
                self.become_quiet();
            }
            if self
                .draining
                .take_if(|draining| draining.is_quiet && draining.has_answered(&self.shared))
                .is_none()
            {
                return Vec::new();
            }
            return vec![Event::Drained { to, generation: proto::Generation(generation) }];
        }
        if now.mono >= draining.began + DRAIN_PATIENCE {
            self.draining = None;
            self.shared.state.is_paused.store(false, Ordering::Relaxed);
            self.shared.state.role_changes_until.store(0, Ordering::Relaxed);
            return vec![Event::DrainFailed];
        }
        Vec::new()
    }

    /// Stops writes until a replica has everything.
    pub fn drain(&mut self, to: Option<NodeId>, now: Mono) {
        self.shared.state.is_paused.store(true, Ordering::SeqCst);
        self.draining = Some(Draining {
            to,
            began: now,
            is_matched: false,
            is_quiet: false,
            ticket: Ticket::default(),
            replies_until: 0,
            replies_sent: None,
        });
        self.become_quiet();
    }

    /// Makes clients wait for `patience` at most, until it is known who serves the shard. They then get a reply or a redirect, and no
    /// error.
    fn hold_data(&self, patience: Duration) {
        let until = self.shared.env.now().mono + patience;
        self.shared.state.role_changes_until.fetch_max(until.0, Ordering::SeqCst);
    }

    /// Time for a first lease: a tenth of the node timeout. With a short timeout it is up to half of it, since the voters' disks are no
    /// faster then.
    fn lease_patience(&self) -> Duration {
        let timeout = Duration::from_millis(self.shared.settings().node_timeout_ms);
        (timeout / 10).max(Duration::from_secs(1).min(timeout / 2))
    }

    /// Time for a hand-over, which may need an election first: as long as the core tries to have it decided.
    fn hand_over_patience(&self) -> Duration {
        (Duration::from_millis(self.shared.settings().node_timeout_ms) * 2).max(Duration::from_secs(5))
    }

    /// Whether clients need not wait any more: see [`Roles::hold_data`].
    pub fn is_settled(&self, core: &Core, now: Mono) -> bool {
        match core.topology().shard_of(core.id()) {
            None => true,
            Some(shard) if shard.primary.node == core.id() => {
                // A client that is sent there earlier would be sent back. Some libraries give up after three times.
                let are_heirs_ready = self.heirs.iter().all(|node| core.is_up_to_date(*node));
                // Until a replica has everything only writes wait. The replica may have yet to connect, and its PING must be answered.
                let is_leaving = self.draining.as_ref().is_some_and(|draining| draining.is_matched);
                !is_leaving && are_heirs_ready && core.is_lease_valid(now)
            }
            // As above.
            Some(shard) => {
                core.is_up_to_date(shard.primary.node) || self.shared.state.is_link_up.load(Ordering::Relaxed)
            }
        }
    }

    /// No worker is in the middle of a batch any more once the global lock was exclusive. A script may stay for long, and
    /// a transaction that holds slots has yet to run (F10): the lock is asked for again with each look.
    fn become_quiet(&mut self) {
        let keyspace = &self.shared.engine.keyspace;
        let Some(draining) = self.draining.as_mut().filter(|draining| !draining.is_quiet) else { return };
        let Some(closed) = keyspace.close_in_turn(&mut draining.ticket) else { return };
        (draining.is_quiet, draining.ticket) = (!keyspace.holds().is_any(), Ticket::default());
        draining.replies_until = self.shared.feed.end().0;
        drop(closed);
        if draining.is_quiet {
            replica::ask_for_last_acks(&self.shared);
        }
    }

    /// Pauses the slots that the core is giving up, and serves again those that it keeps.
    pub fn publish_slots(&self, core: &Core) {
        let stopped = core.stopped_slots();
        if *self.paused.borrow() == stopped {
            return;
        }
        self.set_paused(stopped);
        if stopped.is_empty() {
            self.shared.engine.search.leaving.end(core.topology().ver);
        }
    }

    /// Pauses further slots, until the next [`Roles::publish_slots`].
    pub(super) fn pause_slots(&self, slots: &[SlotRange]) {
        let all = [&self.paused.borrow(), slots].concat();
        self.set_paused(&all);
    }

    fn set_paused(&self, stopped: &[SlotRange]) {
        let mut paused = self.paused.borrow_mut();
        if !stopped.is_empty() {
            self.shared.engine.search.leaving.begin();
        }
        let is_in = |ranges: &[SlotRange], slot: Slot| ranges.iter().any(|r| r.contains(slot));
        for slot in paused.iter().chain(stopped).flat_map(|r| r.iter()) {
            let (was, is) = (is_in(&paused, slot), is_in(stopped, slot));
            if was != is {
                let mut guard = self.shared.lock_for_node(slot);
                guard.state_mut().ownership = if is { Ownership::Paused } else { Ownership::Serving };
            }
        }
        *paused = stopped.to_vec();
    }
}

/// The primaries of other shards that have slots now which were this shard's.
fn heirs(former: &Topology, topology: &Topology, own: ShardId) -> Vec<NodeId> {
    let had = former.slots_of(own);
    let overlaps = |range: SlotRange| {
        had.get(had.partition_point(|had| had.last < range.first)).is_some_and(|had| had.first <= range.last)
    };
    let gone = topology.owners.iter().filter(|owned| owned.shard != own && overlaps(owned.range));
    let mut shards: Vec<ShardId> = gone.map(|owned| owned.shard).collect();
    shards.dedup();
    shards.iter().filter_map(|shard| Some(topology.shard(*shard)?.primary.node)).collect()
}

/// Listens on the bus port of every address that clients may use.
pub async fn listen<E: Env>(shared: &Shared<E>, port: u16) -> Result<Vec<E::Listener>, String> {
    crate::listen::listen_on(shared, port).await
}
