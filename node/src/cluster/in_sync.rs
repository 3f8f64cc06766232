//! The in-sync classes of durability at this node: feeds `replication::insync` with what happens, opens the gate of
//! replies as far as the set holds the log, and asks the quorum for changes of the set. Rules D1..D17.
//!
//! Invariant: while a replica may be in the set, or may come to be, replies leave only as far as all of the set
//! acknowledged. Alone, with no replica that could be added, replies do not wait: own writes need no round trip.

use super::state::Answer;
use crate::config::Durability;
use crate::env::Env;
use crate::replica::ReplicaView;
use crate::replica::state::SteadySet;
use crate::shared::Shared;
use crate::shared::held_replies::reply_condition;
use gossip::topology::Shard;
use gossip::{Command, Core, Request};
use proto::{Epoch, Generation, Mono, NodeId, Now, Offset};
use replication::insync::{
    Ask, Class, Effect, Event, Follower, FollowerEffect, Primary, Settings, ShardState,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Least time between two asks of the same thing. Choice: a decision takes some round trips and fsyncs.
const RETRY: Duration = Duration::from_millis(100);
/// How often the mark of what others were told is made durable. Choice: it costs an fsync of the cluster's file.
const HIGH_WATER_EVERY: Duration = Duration::from_millis(200);

/// The same where acknowledgements do not wait for it: it tells after a restart of all whether much is missing.
const HELD_EVERY: Duration = Duration::from_secs(1);

/// How much of a copy that holds all up to `end` is there after the process was killed. `taken`: what its log has, where it has
/// one. A mark above that would take a copy for one that lost something.
fn found_again(class: Class, end: Offset, taken: Option<Offset>, synced: Offset) -> Offset {
    match (class, taken) {
        (Class::InSyncFsync, _) => synced,
        (_, Some(taken)) => end.min(taken),
        // It is saved when the node is told to stop, and no copy if it is killed.
        (_, None) => end,
    }
}

/// `None`: async.
fn class_of(durability: Durability) -> Option<Class> {
    match durability {
        Durability::Async => None,
        Durability::InSync => Some(Class::InSync),
        Durability::InSyncFsync => Some(Class::InSyncFsync),
    }
}

/// A request on its way: which, about whom, at which revision.
type AskKey = (u8, NodeId, u64);

/// What a round wants of the core.
#[derive(Default)]
pub struct Wants {
    pub asks: Vec<(Command, Answer)>,
    pub events: Vec<gossip::Event>,
    /// Our copy is given up: its generation is to end, and then it is synced again.
    pub is_discarding: bool,
}

/// See the module's head.
pub struct InSync<E: Env> {
    shared: Arc<Shared<E>>,
    /// `None`: async.
    class: Option<Class>,
    lag: Duration,
    primary: Option<Primary>,
    follower: Follower,
    /// Last acknowledgement told of each link, by client id.
    fed: BTreeMap<u64, Mono>,
    fed_at: Mono,
    /// Revision at which an Add was asked last: it may be decided until the revision moves (D4).
    added_at: Option<Epoch>,
    /// When this primary last asked to end the set (D25).
    left_set_at: Mono,
    /// Everything may leave: this node is the whole set.
    is_open: bool,
    /// The responsive copies when they were last compared with `min-in-sync`; 0 outside a term.
    copies: usize,
    silent_copies: usize,
    asking: Arc<Mutex<BTreeSet<AskKey>>>,
    high_water: (Epoch, Offset),
    high_water_at: Mono,
    /// The mark belongs to a generation: the next one begins without.
    marked: Generation,
    /// The version of the topology that was looked at last, and the replicas that were ending then.
    seen: ((u64, Epoch), Vec<NodeId>),
}

impl<E: Env> InSync<E> {
    pub fn new(shared: Arc<Shared<E>>, me: NodeId) -> InSync<E> {
        let settings = shared.settings.load_full();
        InSync {
            shared,
            class: class_of(settings.durability),
            lag: settings.in_sync_lag(),
            primary: None,
            follower: Follower::new(me),
            fed: BTreeMap::new(),
            fed_at: Mono(0),
            added_at: None,
            left_set_at: Mono(0),
            is_open: false,
            copies: 0,
            silent_copies: 0,
            asking: Arc::default(),
            high_water: (Epoch(0), Offset(0)),
            high_water_at: Mono(0),
            marked: Generation(0),
            seen: Default::default(),
        }
    }

    /// A term of ours has begun or goes on; this node does not serve yet if it has begun. `former`: who served before, and has failed.
    pub fn lead(&mut self, core: &Core, former: Option<NodeId>, now: Now) {
        self.take_set_back();
        self.class = class_of(self.shared.settings().durability);
        let Some(shard) = own_shard(core).filter(|s| core.tenure() == Some((s.id, s.epoch))) else {
            return self.end();
        };
        if self.primary.as_ref().is_some_and(|p| p.shard().epoch == shard.epoch) {
            return;
        }
        let Some(class) = self.class else { return self.end() };
        if self.primary.is_none() && !core.topology().has_slots(shard.id) {
            // Nothing can be written here; an empty node is free to join others.
            return;
        }
        self.enforce_minimum(shard.in_sync.len(), shard.in_sync.len());
        // The same process going on in another term has seen what was acknowledged; any other is told nothing (D13).
        let acknowledged = self.primary.take().map_or(Offset(0), |p| p.acknowledged());
        if acknowledged == Offset(0) {
            self.shared.hold_all();
        } else {
            self.shared.allow(reply_condition::IN_SYNC, Some(acknowledged.0));
        }
        // No worker is in the middle of a batch that saw the gate open. What scripts answer is looked at when they have ended.
        self.shared.engine.keyspace.gate().settle();
        let settings = Settings { class, lag: self.lag, retry: RETRY, mutation: None };
        let me = (core.id(), core.generation());
        let offsets = (acknowledged, self.shared.feed.end());
        let state = self.state_of(core, shard);
        self.primary = Some(Primary::new(me, state, offsets, former, settings, now));
        self.fed.clear();
        self.fed_at = now.mono;
        self.added_at = None;
        self.is_open = false;
    }

    /// No term of ours goes on, and this node serves no more: what was not acknowledged never will be.
    pub fn end(&mut self) {
        self.take_set_back();
        if self.primary.take().is_some() {
            self.copies = 0;
            self.show_silent_copies(0);
            self.shared.end_term();
            self.shared.state.is_short_of_copies.store(false, Ordering::Relaxed);
        }
    }

    /// One look at everything. `epoch`: of the stream that our copy comes from.
    pub fn round(&mut self, core: &Core, epoch: Epoch, now: Now) -> Wants {
        let mut wants = Wants::default();
        self.take_set_back();
        self.round_of_follower(core, &mut wants);
        self.follow_durability(core, now, &mut wants);
        if let Some(class) = self.class {
            if std::mem::replace(&mut self.marked, core.generation()) != core.generation() {
                (self.high_water, self.high_water_at) = Default::default();
            }
            self.raise_high_water(class, epoch, now, &mut wants);
        }
        if self.primary.is_some() {
            self.round_of_primary(core, now, &mut wants);
        }
        wants
    }

    /// The term, and how far the in-sync set holds its stream.
    pub(super) fn acknowledged(&self) -> Option<(Epoch, Offset)> {
        self.primary.as_ref().map(|primary| (primary.shard().epoch, primary.acknowledged()))
    }

    /// D25: takes up a change of `durability`. Replies wait for the set until the voters have ended it.
    fn follow_durability(&mut self, core: &Core, now: Now, wants: &mut Wants) {
        let settings = self.shared.settings();
        (self.class, self.lag) = (class_of(settings.durability), settings.in_sync_lag());
        drop(settings);
        let Some(shard) = own_shard(core).filter(|s| core.tenure() == Some((s.id, s.epoch))) else { return };
        if let Some(primary) = &mut self.primary {
            primary.reconfigure(self.class.unwrap_or(Class::InSync), self.lag);
        }
        if self.class.is_some() {
            if self.primary.is_none() {
                self.lead(core, None, now);
            }
        } else if !shard.strict {
            if self.primary.take().is_some() {
                self.copies = 0;
                self.show_silent_copies(0);
                self.shared.state.is_short_of_copies.store(false, Ordering::Relaxed);
                self.shared.stop_waiting_for_replicas();
            }
        } else if now.mono >= self.left_set_at + RETRY {
            self.left_set_at = now.mono;
            let leave = Ask::Drop { rev: shard.rev, node: core.id(), generation: core.generation() };
            self.ask(core, shard, leave, wants);
        }
    }

    /// D10: a copy that the primary cannot continue is given up once the in-sync set does not need it.
    fn round_of_follower(&mut self, core: &Core, wants: &mut Wants) {
        let refused = self.shared.replication.refused();
        if refused != Some(core.generation().0) {
            return;
        }
        let Some(shard) = own_shard(core) else { return };
        let (state, mut out) = (self.state_of(core, shard), Vec::new());
        let end = self.shared.feed.end();
        self.follower.on_diverged(&state, core.generation(), shard.epoch, end, &mut out);
        wants.is_discarding = out.contains(&FollowerEffect::DiscardAndSync);
    }

    /// D7: how far others were told that our disk reaches. D20: where memory is enough, how far we hold the log.
    fn raise_high_water(&mut self, class: Class, epoch: Epoch, now: Now, wants: &mut Wants) {
        let state = &self.shared.state;
        let every = if class == Class::InSyncFsync { HIGH_WATER_EVERY } else { HELD_EVERY };
        // A node that saves nothing finds nothing again, and a slow disk would only stall its replies.
        let is_due = now.mono >= self.high_water_at + every && !self.shared.settings().saves_nothing();
        let has_log = self.shared.settings().appendonly;
        let taken = has_log.then(|| Offset(state.log_taken.load(Ordering::Acquire)));
        let synced = Offset(state.log_synced.load(Ordering::Acquire));
        let offset = found_again(class, self.shared.feed.end(), taken, synced);
        if is_due && (epoch, offset) > self.high_water && self.shared.replication.has_history() {
            self.high_water = (epoch, offset);
            self.high_water_at = now.mono;
            wants.events.push(gossip::Event::HighWater { epoch, offset });
        }
    }

    fn round_of_primary(&mut self, core: &Core, now: Now, wants: &mut Wants) {
        let Some(shard) = own_shard(core) else { return };
        let mut primary = self.primary.take().expect("looked at by the caller");
        if core.tenure() != Some((shard.id, primary.shard().epoch)) || shard.epoch != primary.shard().epoch {
            // The version that ends this term is being adopted.
            self.primary = Some(primary);
            return;
        }
        primary.keep_members_below(if self.is_held_up(&primary) {
            0
        } else {
            self.shared.settings().min_in_sync
        });
        let seen = (core.topology().order(), ending(core, shard));
        if self.seen != seen {
            self.seen = seen;
            let state = self.state_of(core, shard);
            if state != *primary.shard() {
                if state.rev != primary.shard().rev {
                    tracing::info!("In-sync set at version {}: {} copies", shard.rev, shard.in_sync.len());
                }
                primary.note(now, Event::Topology(state));
            }
        }
        let replicas: Vec<_> = self.shared.replication.replicas();
        let replicas: Vec<_> =
            replicas.into_iter().filter(|r| r.is_online && r.tenure == Some(shard.epoch)).collect();
        let is_heard = replicas.iter().any(|r| r.node.is_some() && now.mono < r.acked_at + self.lag);
        if self.is_open && (is_heard || !shard.strict) {
            self.shut();
        }
        // After the acknowledgements were looked at: no replica acknowledges what is not there.
        primary.note(now, Event::Appended(self.shared.feed.end()));
        let synced = Offset(self.shared.state.log_synced.load(Ordering::Acquire));
        primary.note(now, Event::Synced(synced));
        for (node, (tenure, generation)) in self.shared.replication.take_diverged() {
            if tenure == shard.epoch && shard.members.contains(&node) {
                primary.note(now, Event::Diverged { node, generation: Generation(generation) });
            }
        }
        self.fed.retain(|client, _| replicas.iter().any(|r| r.client == *client));
        if !self.is_open {
            for r in &replicas {
                let Some((node, generation)) = r.node else { continue };
                if self.fed.insert(r.client, r.acked_at) == Some(r.acked_at) {
                    continue;
                }
                self.fed_at = now.mono;
                let ack = Event::Ack {
                    node,
                    generation: Generation(generation),
                    tenure: shard.epoch,
                    matched: r.acked,
                    synced: r.synced,
                };
                primary.note(now, ack);
            }
        }
        let mut out = Vec::new();
        primary.step(now, Event::Tick, &mut out);
        for effect in out {
            if let Effect::Ask(ask) = effect {
                self.ask(core, shard, ask, wants);
            }
        }
        self.publish(core, shard, &primary, is_heard, now);
        let set = self.steady_set(&primary, &replicas, now);
        self.shared.replication.state().steady_set = set;
        self.primary = Some(primary);
    }

    /// D28. `None`: each acknowledgement needs a round.
    fn steady_set(&self, primary: &Primary, replicas: &[ReplicaView], now: Now) -> Option<SteadySet> {
        let link_to = |(node, generation): (NodeId, Generation)| {
            Some(replicas.iter().rfind(|replica| replica.node == Some((node, generation.0)))?.client)
        };
        let links: Vec<u64> = primary.steady_set()?.map(link_to).collect::<Option<_>>()?;
        (!links.is_empty() && !self.is_open && self.silent_copies == 0).then(|| SteadySet {
            links,
            needs_disks: self.class == Some(Class::InSyncFsync),
            round_due: now.mono + self.lag / 8,
            acknowledged: primary.acknowledged(),
        })
    }

    fn take_set_back(&mut self) {
        if let Some((set, primary)) =
            self.shared.replication.state().steady_set.take().zip(self.primary.as_mut())
        {
            primary.note_acknowledged(set.acknowledged);
        }
    }

    /// Lets leave what the set holds.
    fn publish(&mut self, core: &Core, shard: &Shard, primary: &Primary, is_heard: bool, now: Now) {
        self.enforce_minimum(primary.responsive_copies(now).min(shard.in_sync.len()), shard.in_sync.len());
        self.give_up_without_lease(core, primary, now);
        let is_alone = shard.strict
            && shard.in_sync.iter().all(|m| m.node == core.id())
            && self.added_at != Some(shard.rev);
        // As long as a replica was heard of lately it may be added, and counts from that moment on (D1, D3).
        let may_open = is_alone && !is_heard && now.mono >= self.fed_at + self.lag;
        let is_durable_gate = self.class == Some(Class::InSync)
            || self.shared.settings().appendfsync == crate::config::Fsync::Always;
        if !self.is_open && may_open && is_durable_gate && primary.acknowledged() > Offset(0) {
            self.is_open = true;
            self.shared.allow(reply_condition::IN_SYNC, None);
        }
        if !self.is_open {
            self.shared.allow(reply_condition::IN_SYNC, Some(primary.acknowledged().0));
        }
    }

    /// Refuses writes below `min-in-sync`. Writes that have run and still wait for a silent replica lack a copy, so they get no reply.
    fn enforce_minimum(&mut self, copies: usize, listed: usize) {
        let is_short = copies < self.shared.settings().min_in_sync;
        // In this order: a batch reads the term first, so it refuses writes or its replies are void.
        self.shared.state.is_short_of_copies.store(is_short, Ordering::Relaxed);
        if is_short && copies < self.copies {
            tracing::warn!(
                copies,
                "Fewer in-sync copies than min-in-sync: writes are refused, and clients whose replies wait for a replica are disconnected"
            );
            self.shared.state.is_release_awaited.store(false, Ordering::SeqCst);
            self.shared.void_held_replies();
        }
        self.copies = copies;
        self.show_silent_copies(if is_short { listed - copies } else { 0 });
    }

    /// A primary that is cut off can drop no replica. Clients that wait for one are disconnected, so that they look for its successor.
    fn give_up_without_lease(&self, core: &Core, primary: &Primary, now: Now) {
        let Some(until) = core.lease_until().filter(|until| *until > Mono(0)) else { return };
        let is_replaceable = now.mono >= until + core.times().wait.saturating_sub(core.times().lease);
        if is_replaceable
            && primary.acknowledged() < self.shared.feed.end()
            && self.shared.state.is_release_awaited.swap(false, Ordering::SeqCst)
        {
            self.shared.void_held_replies();
        }
    }

    fn show_silent_copies(&mut self, count: usize) {
        if std::mem::replace(&mut self.silent_copies, count) != count {
            self.shared.replication.state().silent_copies = count;
        }
    }

    /// D26: whether somebody is about to be shown a write that a silent member of the set lacks. That member must then leave the set.
    fn is_held_up(&self, primary: &Primary) -> bool {
        self.silent_copies > 0
            && primary.acknowledged() < self.shared.feed.end()
            && self.shared.state.is_release_awaited.load(Ordering::SeqCst)
    }

    /// From here on replies wait; those that left did so before a replica could be added.
    fn shut(&mut self) {
        self.is_open = false;
        self.shared.allow(reply_condition::IN_SYNC, Some(self.shared.feed.end().0));
        self.shared.engine.keyspace.gate().settle();
    }

    fn state_of(&self, core: &Core, shard: &Shard) -> ShardState {
        let mut unwanted = match self.shared.settings().is_across_regions {
            true => Vec::new(),
            false => core.topology().too_far_for_in_sync(shard),
        };
        unwanted.extend(ending(core, shard));
        ShardState {
            id: shard.id,
            epoch: shard.epoch,
            rev: shard.rev,
            primary: shard.primary.node,
            in_sync: shard.in_sync.iter().map(|m| (m.node, m.generation)).collect(),
            members: shard.members.clone(),
            unwanted,
            strict: shard.strict,
        }
    }

    fn ask(&mut self, core: &Core, shard: &Shard, ask: Ask, wants: &mut Wants) {
        let (id, by) = (shard.id, core.id());
        let (key, request) = match ask {
            Ask::Drop { rev, node, generation } => {
                ((0, node, rev.0), Request::Drop { shard: id, rev, by, node, generation })
            }
            Ask::Add { rev, node, generation } => {
                self.added_at = Some(rev);
                ((1, node, rev.0), Request::Add { shard: id, rev, by, node, generation })
            }
            Ask::Strict { rev, generation } => {
                ((2, by, rev.0), Request::Strict { shard: id, rev, by, generation })
            }
        };
        let lock = |asking: &Mutex<BTreeSet<AskKey>>, change: &dyn Fn(&mut BTreeSet<AskKey>) -> bool| {
            change(&mut asking.lock().unwrap_or_else(PoisonError::into_inner))
        };
        if !lock(&self.asking, &|asking| asking.insert(key)) {
            return;
        }
        tracing::debug!(?request, "asks for a change of the in-sync set");
        let asking = self.asking.clone();
        let answer: Answer = Box::new(move |_| {
            lock(&asking, &|asking| asking.remove(&key));
        });
        wants.asks.push((Command::Decide(request), answer));
    }
}

fn own_shard(core: &Core) -> Option<&Shard> {
    core.shard_of(core.id())
}

/// Replicas that have said that they end. Writes need not wait until they are missed (D2).
fn ending(core: &Core, shard: &Shard) -> Vec<NodeId> {
    shard
        .members
        .iter()
        .copied()
        .filter(|node| *node != shard.primary.node && core.is_ending(*node))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_is_recorded_than_a_killed_process_finds_again() {
        let found = |class, taken| found_again(class, Offset(10), taken, Offset(5)).0;
        assert_eq!(found(Class::InSync, Some(Offset(8))), 8);
        assert_eq!(found(Class::InSync, Some(Offset(12))), 10);
        assert_eq!(found(Class::InSync, None), 10);
        assert_eq!(found(Class::InSyncFsync, Some(Offset(8))), 5);
    }
}
