//! Takes batches from the outboxes, and begins a round for each node that owns their streams and has none under way.

use super::removed::Removed;
use super::round::{Couriers, Load, Owner, has_failed, owner_of};
use super::unsaved::Unsaved;
use crate::env::Env;
use crate::replica::survive::{Instant, is_serving};
use crate::shared::Shared;
use changes::{Batch, Room};
use engine::feeds::{Catalogue, ChangeFeed};
use proto::{ClusterView, Mono, Slot};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::GateReader;
use tokio::time::{sleep, timeout};

/// Between two rounds, at least. Writes that come meanwhile share a batch.
const PACE: Duration = Duration::from_millis(2);
/// Between two looks without news: a role or a slot may have come, or a pause have ended.
const LOOK: Duration = Duration::from_millis(100);
/// Between two looks at the sizes of the streams, at least, unless a write wants their room.
const STREAMS_LOOK: Duration = Duration::from_millis(20);
/// The shards of a cluster are flushed one by one. The flush of the stream's shard would delete the `flush` entries of those before it.
const AFTER_FLUSH: Duration = Duration::from_secs(1);
/// Of one batch. Choice: some milliseconds at the receiver.
const ROOM: Room = Room { bytes: 1 << 20, entries: 4096 };
/// So many streams of a feed have all that room. More share it.
const FULL_BATCHES_MAX: usize = 4;

struct Sender<E: Env> {
    shared: Arc<Shared<E>>,
    couriers: Rc<Couriers<E>>,
    paused_until: Mono,
    /// A slot or the global lock was held. Nothing tells when it is free.
    was_hindered: bool,
}

pub(super) async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let (state, couriers) = (&shared.changes, Rc::new(Couriers::new(&shared)));
    let mut sender = Sender { shared: shared.clone(), couriers, paused_until: Mono(0), was_hindered: false };
    let (mut gate, mut removed) = (shared.engine.keyspace.gate().register(), Removed::default());
    let (mut next_look, mut unsaved) = (Mono(0), Unsaved::begin(&shared).await);
    while !state.is_stopped.load(Ordering::Relaxed) {
        unsaved.look(&shared).await;
        state.feeds.await_news();
        let (now, is_room_wanted) = (shared.env.now().mono, state.feeds.is_room_wanted());
        if state.feeds.is_on() && (is_room_wanted || now >= next_look) {
            sender.couriers.look_at_streams();
            next_look = now + STREAMS_LOOK;
        }
        let has_begun = sender.begin_rounds(&mut gate);
        removed.look(&shared).await;
        if sender.was_hindered {
            sleep(PACE).await;
        } else if !state.feeds.is_any() {
            state.news.notified().await;
        } else {
            if has_begun || is_room_wanted || state.feeds.catalogue().waiting_bytes() > 0 {
                sleep(PACE).await;
            }
            _ = timeout(shared.env.until_next(LOOK), state.news.notified()).await;
        }
    }
}

/// The slots of this node whose outboxes have something to send.
pub(super) fn own_waiting<'a>(
    feed: &'a ChangeFeed,
    view: Option<&'a ClusterView>,
) -> impl Iterator<Item = Slot> {
    feed.waiting_slots().filter(move |slot| owner_of(view, *slot) == Some(Owner::ThisNode))
}

/// Whether entries are left from before the feed got another number of parts. They go first.
fn has_predecessor(catalogue: &Catalogue, feed: &ChangeFeed, view: Option<&ClusterView>) -> bool {
    let has_name = |other: &&Arc<ChangeFeed>| (other.id.db, &other.id.name) == (feed.id.db, &feed.id.name);
    catalogue.removed().iter().filter(has_name).any(|other| own_waiting(other, view).next().is_some())
}

impl<E: Env> Sender<E> {
    /// False: there was nothing to begin.
    fn begin_rounds(&mut self, gate: &mut GateReader) -> bool {
        let (shared, inside) = (self.shared.clone(), gate.enter_soon());
        let (now, view) = (shared.env.now().mono, shared.view.load_full());
        let (view, catalogue) = (view.as_deref(), shared.changes.feeds.catalogue());
        self.was_hindered = inside.is_none();
        if self.was_hindered {
            return false;
        }
        let has_other_shards = view.is_some_and(|view| !view.has_all_slots(view.myself));
        if shared.changes.feeds.has_flushed.swap(false, Ordering::Relaxed) && has_other_shards {
            self.paused_until = now + AFTER_FLUSH;
        }
        let term = shared.released().term;
        if now < self.paused_until || !is_serving(&shared) || shared.status(now).is_paused {
            return false;
        }
        let mut rounds = BTreeMap::<Owner, Vec<Load>>::new();
        let defined = catalogue.defined().iter().filter(|feed| !has_predecessor(&catalogue, feed, view));
        for feed in catalogue.removed().iter().chain(defined) {
            self.load_feed(feed, view, now, &mut rounds);
        }
        if rounds.is_empty() {
            return false;
        }
        let instant = Instant { term, end: shared.feed.end() };
        rounds.into_iter().for_each(|(owner, loads)| self.couriers.begin(owner, loads, instant));
        true
    }

    fn load_feed(
        &mut self,
        feed: &Arc<ChangeFeed>,
        view: Option<&ClusterView>,
        now: Mono,
        rounds: &mut BTreeMap<Owner, Vec<Load>>,
    ) {
        if feed.waiting_slots().next().is_none() {
            return;
        }
        let turns = self.shared.changes.with_delivery(&feed.id, |delivery| delivery.streams.clone());
        let owners = Vec::from_iter(feed.streams.iter().map(|(_, slot)| owner_of(view, *slot)));
        let is_due = Vec::from_iter(turns.iter().zip(&owners).map(|(turn, owner)| {
            !turn.is_busy
                && turn.retry_at <= Some(now)
                && !owner.is_some_and(|owner| self.couriers.is_busy(owner))
        }));
        if !is_due.contains(&true) {
            return;
        }
        let mut by_part = BTreeMap::<u16, Vec<Slot>>::new();
        for slot in own_waiting(feed, view).filter(|slot| is_due[usize::from(feed.id.part_of(*slot))]) {
            by_part.entry(feed.id.part_of(slot)).or_default().push(slot);
        }
        let share = |all: usize, streams: usize| {
            self.shared.env.scale().of(all).div_ceil(streams.div_ceil(FULL_BATCHES_MAX).max(1))
        };
        let room = Room {
            bytes: share(ROOM.bytes, by_part.len()),
            entries: share(ROOM.entries as usize, by_part.len()) as u64,
        };
        for (part, mut slots) in by_part {
            let Some(owner) = owners[usize::from(part)] else {
                has_failed(&self.shared, feed, part, "CLUSTERDOWN Hash slot not served");
                continue;
            };
            let first = slots.partition_point(|slot| slot.number() < turns[usize::from(part)].next_slot);
            slots.rotate_left(first);
            if let Some(load) = self.load_stream(feed, part, &slots, room) {
                rounds.entry(owner).or_default().push(load);
            }
        }
    }

    fn load_stream(
        &mut self,
        feed: &Arc<ChangeFeed>,
        part: u16,
        slots: &[Slot],
        mut room: Room,
    ) -> Option<Load> {
        let (mut batch, mut ends) = (Batch::head(&feed.id, part), Vec::new());
        for &slot in slots {
            // While the slot is locked, the write of its last entries may not be in the replication stream.
            let Some(_guard) = self.shared.engine.keyspace.lock(slot) else {
                self.was_hindered = true;
                continue;
            };
            feed.read_outbox(slot, |outbox| {
                let section = outbox.first_section(slot, &mut room);
                section.write(&mut batch);
                ends.push((slot, section.last.number));
            });
            if room.is_used_up() {
                break;
            }
        }
        let next_slot = ends.last()?.0.number() + 1;
        self.shared.changes.with_delivery(&feed.id, |delivery| {
            let turn = &mut delivery.streams[usize::from(part)];
            (turn.is_busy, turn.next_slot) = (true, next_slot);
        });
        Some(Load { feed: feed.clone(), part, batch, ends })
    }
}
