//! What the streams of feeds need although no entry comes: trimming when memory is short, and a gap after a break in the feed's
//! history (C8). The sender looks at them several times a second.

use super::budget::Budget;
use super::feed::ChangeFeed;
use super::state::Feeds;
use super::trim;
use crate::ExecContext;
use crate::execute::conclude::conclude_removal;
use crate::execute::locks::Locks;
use crate::execute::propagate::Cause;
use crate::keys::{Keys, evict, has_home_abroad};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use storage::{Collection, Stream};

/// What a look has found of one stream.
#[derive(Default)]
struct Look {
    bytes: usize,
    begins_acknowledged: bool,
    lacks_gap: bool,
}

/// Measures the streams that this node has, and renews their budget. Returns those that need a batch, be it an empty one, as feed and
/// part. Under the global lock.
#[doc(hidden)]
pub fn look_at_streams(context: &mut ExecContext) -> Vec<(Arc<ChangeFeed>, u16)> {
    let Some(feeds) = context.engine.feed.slot_state().feeds else { return Vec::new() };
    let (catalogue, mut found, mut is_complete) = (feeds.catalogue(), Vec::new(), true);
    for feed in catalogue.defined() {
        for part in 0..feed.id.parts {
            let own = feed.stream_state(part);
            match look_at(context, feeds, feed, part) {
                Some(look) => {
                    own.bytes.store(look.bytes, Relaxed);
                    found.extend((look.bytes > 0 || look.lacks_gap).then_some((feed, part, look)));
                }
                // Its bytes would count as those of other keys.
                None => is_complete &= own.bytes.load(Relaxed) > 0,
            }
        }
    }
    // A write that has taken the room of the streams has found no key to evict.
    let is_room_wanted = feeds.is_room_wanted.swap(false, Relaxed);
    if is_complete {
        let (limit, other_bytes) = (context.settings.maxmemory, evict::bytes_beside_feeds(context));
        let streams = catalogue.stream_sizes().filter(|bytes| *bytes > 0).count();
        let is_cache = !is_room_wanted && evict::can_make_room(context);
        feeds.set_budget(
            (limit > 0).then(|| Budget::new(limit as usize, other_bytes as usize, is_cache, streams)),
        );
    }
    let all_bytes = catalogue.stream_sizes().sum::<usize>();
    found.retain(|(_, _, look)| {
        let limits = feeds.limits(all_bytes.saturating_sub(look.bytes), 0);
        let bytes_max = if look.begins_acknowledged { limits.acknowledged_bytes } else { limits.bytes };
        look.lacks_gap || look.bytes > trim::with_slack(bytes_max)
    });
    found.into_iter().map(|(feed, part, _)| (feed.clone(), part)).collect()
}

/// `None`: the stream's slot is locked.
fn look_at(context: &mut ExecContext, feeds: &Feeds, feed: &ChangeFeed, part: u16) -> Option<Look> {
    let (key, slot) = &feed.streams[usize::from(part)];
    if has_home_abroad(context, key) {
        feed.interrupt(part);
        return Some(Look::default());
    }
    if feed.stream_state(part).is_interrupted.load(Relaxed) && evict::may_evict(context) {
        tell_interruption(context, feeds, feed, part);
    }
    let keyspace = &context.engine.keyspace;
    if context.settings.maxmemory == 0 && feed.stream_state(part).is_continued.load(Relaxed)
        || feed.id.db >= keyspace.databases()
    {
        return Some(Look::default());
    }
    let guard = keyspace.lock(*slot)?;
    let entry = guard.db(feed.id.db).get(key, keyspace.hash(key));
    let look = |stream: &Stream| Look {
        bytes: trim::bytes(stream),
        begins_acknowledged: trim::begins_acknowledged(stream),
        lacks_gap: feed.lacks_gap(part, stream),
    };
    Some(entry.and_then(|entry| Stream::of(entry.value())).map(look).unwrap_or_default())
}

/// Puts the gap into the outbox of one of this node's slots, so that it reaches the stream wherever that is.
fn tell_interruption(context: &mut ExecContext, feeds: &Feeds, feed: &ChangeFeed, part: u16) {
    let is_own = |slot: &proto::Slot| {
        context.cluster.is_none_or(|view| view.owner(*slot).is_some_and(|owner| owner.id == view.myself))
    };
    let Some(slot) = feed.id.slots_of(part).find(is_own) else { return };
    let Ok(mut locks) = Locks::take_for(context, &[slot]) else { return };
    if evict::may_evict_from(context, locks.guard(slot)) && feed.take_interruption(part) {
        let mut keys = Keys::new(context, locks, feed.id.db);
        if keys.feeds.is_some() {
            keys.effects.feed_notes.note_stream_gap(feeds, &feed.id, slot);
        }
        conclude_removal(context, &mut keys, slot, Cause::Departure);
    }
}
