//! The source's side of one move: a task that carries out what `migration::source` says.
//!
//! It waits in the queue for the locks that it needs, so it stops no script and does not block the control thread.

use super::link::{PausedAt, Progress, Sender};
use super::state::record;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::exclusive::POLL;
use crate::shared::{Shared, throttle};
use engine::keys::{SLOT_AWAITS_HOLD, SLOT_COPIED, SLOT_SENDS_KEYS};
use gossip::topology::Move;
use gossip::{Command, Request};
use migration::Tag;
use migration::source::{Effect, Event, Source, Why};
use proto::{Mono, NodeId, Now, Slot};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::lock_queue::Ticket;
use storage::{GateClosed, Ownership};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Bytes of writes that may wait for the link before writes wait themselves.
const BEHIND_MAX: u64 = 32 << 20;

/// Items the target may be behind when the slots pause. Choice: some ms of what a target applies.
const ITEMS_BEHIND_MAX: u64 = 1024;
/// Bytes of the feed that count as one item, until they are looked at. Choice: the size of a small write, since more
/// would stop the slots too early and less too late.
const ITEM_BYTES: u64 = 256;
/// Events that may wait for the task: one per adopted version; a task that is further behind hears of a later one.
const EVENTS_MAX: usize = 64;

/// Starts the task of a move; it ends by itself after the move did, or when its sender is dropped.
pub fn spawn<E: Env>(
    shared: &Arc<Shared<E>>,
    mv: &Move,
    tag: Tag,
    (me, target): (NodeId, NodeId),
) -> mpsc::Sender<Event> {
    let (sender, events) = mpsc::channel(EVENTS_MAX);
    shared.migrations.add(record(mv, true, me, target, shared.env.now().wall.0, "connecting"));
    let mut effects = Vec::new();
    let core = Source::new(tag, ITEMS_BEHIND_MAX, None, shared.env.now(), &mut effects);
    let export = Export {
        shared: shared.clone(),
        mv: mv.clone(),
        core,
        link: None,
        failure: String::new(),
        paused_since: None,
        awaits_holds: false,
        waited: Duration::ZERO,
    };
    let (shared, slots) = (shared.clone(), mv.slots.clone());
    spawn_local(async move {
        // An earlier migration of these slots may still have to take its marks away.
        while !shared.migrations.claim(&slots) {
            tokio::time::sleep(POLL).await;
        }
        export.run(effects, events).await;
        shared.migrations.release(&slots);
    });
    sender
}

struct Export<E: Env> {
    shared: Arc<Shared<E>>,
    mv: Move,
    core: Source,
    link: Option<Link>,
    /// What the last attempt failed with.
    failure: String,
    /// The slots are served by no node.
    paused_since: Option<Mono>,
    /// They are paused, but transactions that hold some of them have yet to run (F10).
    awaits_holds: bool,
    /// The time for which it has waited to pause the slots. It does not count as a part of a pause.
    waited: Duration,
}

struct Link {
    progress: Rc<Progress>,
    task: JoinHandle<()>,
    is_copied_told: bool,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<E: Env> Export<E> {
    async fn run(mut self, first: Vec<Effect>, mut events: mpsc::Receiver<Event>) {
        for effect in first {
            self.carry_out(effect).await;
        }
        while !self.core.has_ended() {
            const LOOK: Duration = Duration::from_millis(2);
            let progress = self.link.as_ref().map(|l| l.progress.clone());
            let event = tokio::select! {
                biased;
                event = events.recv() => match event {
                    Some(event) => Some(event),
                    None => return self.leave().await,
                },
                () = async {
                    match &progress {
                        Some(progress) => progress.changed.notified().await,
                        None => std::future::pending().await,
                    }
                } => None,
                () = tokio::time::sleep(LOOK) => None,
            };
            if let Some(event) = event {
                self.step(event).await;
            }
            self.observe().await;
            self.step(Event::Tick).await;
            self.describe();
        }
        self.link = None;
        self.shared.state.set_throttle(throttle::MIGRATION, false);
        tracing::info!("Slot migration {:016x} ended: {}", self.mv.id, self.core.state());
    }

    /// We are the source no more: the present source goes on with the migration (S8), and our word no longer serves the slots.
    async fn leave(mut self) {
        self.link = None;
        self.set_copied(false).await;
        self.shared.state.set_throttle(throttle::MIGRATION, false);
        self.end_pause().await;
        let now_ms = self.shared.env.now().wall.0;
        self.shared.migrations.update(self.mv.id, true, |m| {
            m.state = "failed";
            m.message = "this node is not the primary of the source any more".into();
            m.updated_ms = now_ms;
        });
    }

    async fn step(&mut self, event: Event) {
        let mut effects = Vec::new();
        let now = self.shared.env.now();
        self.core.step(
            Now { mono: Mono(now.mono.0 - self.waited.as_micros() as u64), ..now },
            event,
            &mut effects,
        );
        for effect in effects {
            self.carry_out(effect).await;
        }
    }

    /// Turns what the link did into events.
    async fn observe(&mut self) {
        if self.awaits_holds && self.link.is_some() && !self.is_any_held() {
            // A command under the exclusive global lock may have changed a slot and unlocked it, and not be in the feed yet.
            self.awaits_holds = !self.count_paused(&self.shared.close_gate_in_turn(Ticket::default()).await);
        }
        let Some(link) = &mut self.link else { return };
        let progress = link.progress.clone();
        let failure = progress.failure.borrow().clone();
        if let Some(reason) = failure {
            return self.on_failure(reason).await;
        }
        // B3: before the owner changes.
        if let stamp @ 1.. = progress.stamp.take() {
            self.shared.feed.raise_stamp_to_peer(stamp);
        }
        let (items, safe, is_copied) = (progress.items(), progress.safe(), progress.is_copied.get());
        let is_news = is_copied && !std::mem::replace(&mut link.is_copied_told, is_copied);
        let unsent_bytes =
            if is_copied { self.shared.feed.end().0.saturating_sub(progress.position.get()) } else { 0 };
        self.shared.state.set_throttle(throttle::MIGRATION, unsent_bytes > BEHIND_MAX);
        self.step(Event::Written { items, unnumbered: unsent_bytes / ITEM_BYTES }).await;
        if is_news {
            self.step(Event::Copied { items }).await;
        }
        // Every write from before the pause has a number then, and so has the check behind them.
        if self.paused_since.is_some() && !self.awaits_holds && progress.pause.get().is_none() {
            self.step(Event::Paused { items }).await;
        }
        self.step(Event::Ack { tag: self.core.tag(), applied: safe, safe }).await;
    }

    async fn on_failure(&mut self, reason: String) {
        tracing::warn!("Slot migration {:016x}: {reason}", self.mv.id);
        self.link = None;
        self.shared.state.set_throttle(throttle::MIGRATION, false);
        self.shared.migrations.update(self.mv.id, true, |m| m.message.clone_from(&reason));
        self.failure = reason;
        self.step(Event::Failed).await;
    }

    async fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Begin(tag) => self.begin(tag).await,
            Effect::Pause => self.pause().await,
            Effect::Resume => self.end_pause().await,
            Effect::AskCommit(Tag { id, epoch_from, epoch_to, .. }) => {
                // Whatever the answer, the next version of the topology decides (S2).
                self.ask(Request::MoveCommit { id, epoch_from, epoch_to });
            }
            Effect::AskCancel(id, why) => {
                let message = match why {
                    Why::Failing => format!("{why}, the last: {}", self.failure),
                    Why::Asked | Why::Undecided => why.to_string(),
                };
                self.shared.migrations.update(id, true, |m| m.message = message);
                self.ask(Request::MoveCancel { id });
            }
            Effect::Moved => {
                // Batches that began before the slots went still see them as ours. From here on those wait and are
                // looked at again; the closed gate ends what has passed that check.
                self.shared.state.slots_left.fetch_add(1, Ordering::Release);
                drop(self.shared.close_gate_in_turn(Ticket::default()).await);
                self.end("success", String::new()).await;
            }
            Effect::Cancelled => {
                let listed =
                    self.shared.migrations.list().into_iter().find(|m| m.id == self.mv.id && m.is_export);
                self.end("canceled", listed.map(|m| m.message).unwrap_or_default()).await;
            }
        }
    }

    fn ask(&self, request: Request) {
        self.shared.control.ask(Command::Decide(request), Box::new(|_| {}));
    }

    async fn end(&mut self, state: &'static str, message: String) {
        self.end_pause().await;
        self.set_copied(false).await;
        let now_ms = self.shared.env.now().wall.0;
        self.shared.migrations.update(self.mv.id, true, |m| {
            (m.state, m.message, m.updated_ms, m.remaining_bytes) = (state, message, now_ms, 0);
        });
    }

    fn slots(&self) -> impl Iterator<Item = Slot> {
        self.mv.slots.iter().flat_map(|range| range.iter())
    }

    /// Pauses the slots. Scripts that may write to any key wait as well: once they have written, they could not give way at a paused slot.
    ///
    /// MIGRATE ends a pause of its own when it likes. While it has one, nothing is paused here, and the core tries again later.
    async fn pause(&mut self) {
        if self.link.is_none() {
            return;
        }
        let (keyspace, asked) = (&self.shared.engine.keyspace, self.shared.env.now().mono);
        let closed = self.shared.close_gate_in_turn(Ticket::default()).await;
        let since = self.shared.env.now().mono;
        self.waited += since.since(asked);
        if self.slots().any(|slot| keyspace.lock_wait(slot).state().flags & SLOT_SENDS_KEYS != 0) {
            return;
        }
        for slot in self.slots() {
            let mut guard = keyspace.lock_wait(slot);
            guard.state_mut().ownership = Ownership::Paused;
            if keyspace.holds().has(slot) {
                guard.state_mut().flags |= SLOT_AWAITS_HOLD;
            }
        }
        if self.paused_since.replace(since).is_none() {
            assert!(keyspace.token().bar(), "no script runs under the exclusive global lock");
        }
        self.awaits_holds = !self.count_paused(&closed);
    }

    /// Counts the keys of the paused slots. False: a transaction still holds one.
    fn count_paused(&self, _closed: &GateClosed<'_>) -> bool {
        let Some(link) = self.link.as_ref().filter(|_| !self.is_any_held()) else { return false };
        let keys = self.slots().map(|slot| self.shared.engine.keyspace.slot_len_of_all(slot)).sum();
        link.progress.pause.set(Some(PausedAt { feed_end: self.shared.feed.end().0, keys }));
        link.progress.has_work.notify_one();
        true
    }

    fn is_any_held(&self) -> bool {
        self.slots().any(|slot| self.shared.engine.keyspace.holds().has(slot))
    }

    /// What the slots held still goes on: here, or with an answer that names the new owner.
    async fn end_pause(&mut self) {
        let Some(since) = self.paused_since.take() else { return };
        self.awaits_holds = false;
        self.link.iter().for_each(|link| link.progress.pause.set(None));
        for slot in self.slots() {
            let mut guard = self.shared.lock_in_turn(slot).await;
            guard.state_mut().ownership = Ownership::Serving;
            guard.state_mut().flags &= !SLOT_AWAITS_HOLD;
        }
        self.shared.engine.keyspace.token().unbar();
        let paused_us = self.shared.env.now().mono.since(since).as_micros() as u64;
        self.shared.migrations.update(self.mv.id, true, |m| m.paused_us = m.paused_us.max(paused_us));
    }

    async fn begin(&mut self, tag: Tag) {
        // Before the snapshot: a write of several slots that is not in it would not follow.
        self.set_copied(true).await;
        let progress = Rc::new(Progress::default());
        let sender =
            Sender { shared: self.shared.clone(), mv: self.mv.clone(), tag, progress: progress.clone() };
        let failed = progress.clone();
        let task = spawn_local(async move {
            if let Err(reason) = sender.run().await {
                failed.fail(reason);
            }
        });
        self.link = Some(Link { progress, task, is_copied_told: false });
    }

    async fn set_copied(&self, is_copied: bool) {
        for slot in self.slots() {
            let mut guard = self.shared.lock_in_turn(slot).await;
            let flags = &mut guard.state_mut().flags;
            *flags = if is_copied { *flags | SLOT_COPIED } else { *flags & !SLOT_COPIED };
        }
    }

    fn describe(&self) {
        let (state, now_ms) = (self.core.state(), self.shared.env.now().wall.0);
        let (position, keys) =
            self.link.as_ref().map_or((0, 0), |l| (l.progress.position.get(), l.progress.keys.get()));
        let end = self.shared.feed.end().0;
        self.shared.migrations.update(self.mv.id, true, |m| {
            m.state = state;
            m.updated_ms = now_ms;
            m.keys = m.keys.max(keys);
            m.remaining_bytes = if position == 0 { 0 } else { end.saturating_sub(position) };
        });
    }
}
