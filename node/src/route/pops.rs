//! BLPOP, LMPOP and their relatives with keys of several shards. They take from the first key that exists at one moment (F20).
//!
//! An element of the first key needs no hold, and neither does finding nothing before a wait. Otherwise the slots are held up to that
//! of the first key that exists, and the part of its owner runs.

use super::answer::{Answer, Heard, To};
use super::ask::{hop, is_nil};
use super::hold::target;
use super::holding::{Holding, Offer};
use super::join::elements;
use super::link::Link;
use super::shares::Share;
use super::transaction::{Across, Stop};
use crate::env::Env;
use crate::worker::Worker;
use engine::execute::away::{Part, by_owner, in_order};
use engine::text::number::parse_u64;
use engine::{Args, Spec};
use proto::slot_groups::SlotGroup;
use proto::{ClusterView, FeatureLevel, Slot};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use tokio::sync::Mutex;

/// A worker's pops of the same slots follow each other. So they keep their order, and need one link to each owner.
#[derive(Default)]
pub(super) struct PopQueues(RefCell<BTreeMap<SlotGroup, Weak<Mutex<()>>>>);

impl PopQueues {
    fn of(&self, slots: &SlotGroup) -> Rc<Mutex<()>> {
        let mut queues = self.0.borrow_mut();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = queues.get(slots).and_then(Weak::upgrade).unwrap_or_default();
        queues.insert(slots.clone(), Rc::downgrade(&queue));
        queue
    }
}

impl<E: Env> Worker<E> {
    /// The reply, which may be nil. `None`: nobody knows whether an element was taken. `will_wait`: if the reply is nil.
    pub(super) async fn pop_under_holds(
        self: &Rc<Self>,
        (spec, args): (&'static Spec, Args<'_>),
        answer: &Answer<E>,
        will_wait: impl Fn() -> bool,
    ) -> Option<Vec<u8>> {
        let slots = SlotGroup::from_iter(spec.slots(args).unwrap_or_default());
        let places = spec.key_positions(args).unwrap_or_default();
        loop {
            let count = match self.count_to_first_present(spec, args, answer).await {
                Ok(None) if will_wait() => return Some(answer.connection.nil().to_vec()),
                Ok(count) => count.unwrap_or(places.len()),
                Err(Heard::Reply(error)) => return Some(error),
                Err(_) => return None,
            };
            let kept = (0..args.len()).filter(|at| places[count..].binary_search(at).is_err());
            let first_keys = Part { slot: Slot::default(), args: kept.collect(), keys: (0..count).collect() };
            let command = vec![(spec, first_keys.words(spec, args).into_iter().map(Vec::from).collect())];
            let across = Across::new(command, true, Vec::new(), answer.like(answer.to));
            let (queue, begun) = (self.router.pops.of(&slots), self.shared.env.now().mono);
            self.router.gathering.note(&self.shared, &slots, &[], false);
            let _turn = queue.lock().await;
            let reply = self.reply_since(&across, begun).await?;
            if !is_nil(&reply) || count == places.len() {
                return Some(reply);
            }
        }
    }

    /// How many keys there are up to the first slot in which one exists. The caller has tried the first slot.
    async fn count_to_first_present(
        self: &Rc<Self>,
        spec: &Spec,
        args: Args<'_>,
        answer: &Answer<E>,
    ) -> Result<Option<usize>, Heard> {
        let read = Answer { is_read: true, ..answer.like(answer.to) };
        let places = spec.key_positions(args).unwrap_or_default();
        for part in &in_order(spec, args)[1..] {
            let keys = part.keys.iter().map(|number| args[places[*number]]);
            let look = hop(&Vec::from_iter([&b"NOW"[..], b"CLUSTER", b"AWAIT"].into_iter().chain(keys)));
            match self.ask_owner(&read, part.slot, &look).await {
                Heard::Reply(reply) if is_nil(&reply) => {}
                Heard::Reply(reply) if reply.starts_with(b"+") => {
                    return Ok(part.keys.last().map(|last| last + 1));
                }
                failure => return Err(failure),
            }
        }
        Ok(None)
    }

    /// As [`Worker::attempt`], for a pop.
    pub(super) async fn attempt_pop(
        self: &Rc<Self>,
        across: &Across<E>,
        view: &ClusterView,
        links: &mut Vec<Rc<Link<E>>>,
    ) -> Result<Vec<u8>, Stop> {
        let (spec, args) = &across.queue[0];
        let (args, again) = (Vec::from_iter(args.iter().map(Vec::as_slice)), || Stop::Again(Vec::new()));
        let (mut parts, mut offers) = (by_owner(view, spec, &args), Vec::new());
        parts.sort_by_key(|part| view.owner(part.slot).map(|owner| owner.shard));
        for part in &parts {
            let is_heard = |node: &_| view.lowest_level([*node]) >= Some(FeatureLevel::ONE_SERVER);
            let node = target(view, To::Slot(part.slot), b"").filter(is_heard).ok_or_else(again)?;
            let mut share = Share::default();
            share.push(&self.shared.engine, spec, &part.words(spec, &args));
            offers.push(Offer { queue: share.queued(true), then: vec![hop(&[b"FIRST"])] });
            links.push(across.link_to(self, node));
        }
        let holding = Holding::new(self, across, links);
        let replies = holding.take(&offers).await?;
        holding.confirm().await?;
        let first_key = |at: usize| {
            let number = parse_u64(replies[at][0].strip_prefix(b":")?.trim_ascii_end())?;
            Some((parts[at].keys.get(number as usize)?, at))
        };
        let Some((_, owner)) = (0..parts.len()).filter_map(first_key).min() else {
            return Err(Stop::Answer(across.answer.connection.nil().to_vec()));
        };
        for other in (0..links.len()).filter(|at| *at != owner) {
            self.release(&across.answer, &links[other]);
        }
        let replies = Holding::new(self, across, &links[owner..=owner]).commit(view, &[], &[true]).await?;
        match elements(&replies[0])[..] {
            // The key has expired.
            [reply] if is_nil(reply) => Err(again()),
            [reply] => Ok(reply.to_vec()),
            _ => Err(Stop::Lost),
        }
    }
}
