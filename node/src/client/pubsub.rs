//! Channels: who listens to what, over all workers.

use super::message::{FRAME_BYTES, Message, Messages};
use super::registry::Client;
use crossbeam::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};
use engine::Error;
use engine::keys::Budget;
use engine::text::glob;
use proto::resp::Reply;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The three name spaces of subscriptions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Space {
    Channel = 0,
    Pattern = 1,
    Sharded = 2,
}

/// Who receives, and the protocol that it speaks.
#[derive(Clone)]
pub struct Receiver {
    pub client: Arc<Client>,
    pub is_resp3: bool,
}

/// By the id of the client.
type Receivers = BTreeMap<u64, Receiver>;

#[derive(Default)]
struct Tables {
    /// By space and name.
    spaces: [BTreeMap<Vec<u8>, Receivers>; 3],
}

impl Tables {
    /// The patterns that match a channel, with their subscribers.
    fn patterns_of(&self, channel: &[u8], budget: &Budget) -> Result<Vec<(&[u8], &Receivers)>, TooSlow> {
        let (mut found, mut undecided) = (Vec::new(), Vec::new());
        budget.allow_for(channel.len());
        for (pattern, receivers) in &self.spaces[Space::Pattern as usize] {
            let alive =
                receivers.values().map(|receiver| &receiver.client).filter(|client| !client.is_killed());
            let is_costly = glob::is_costly(pattern, channel);
            if is_costly && alive.clone().next().is_none() {
                continue;
            }
            if glob::matches_within(pattern, channel, false, budget) {
                found.push((&pattern[..], receivers));
            } else if is_costly && budget.verdict().is_err() {
                // Those behind it were not compared, and may be quick.
                undecided.extend(alive.cloned());
                break;
            }
        }
        budget.verdict().map(|()| found).map_err(|error| TooSlow { error, undecided })
    }
}

/// Comparing a channel with the patterns has passed the budget.
pub struct TooSlow {
    pub error: Error,
    /// The subscribers of patterns that may match or not.
    pub undecided: Vec<Arc<Client>>,
}

/// All subscriptions of a node.
#[derive(Default)]
pub struct PubSub {
    /// Threads that publish share no cache line by this lock.
    tables: ShardedLock<Tables>,
    /// Held while a message is handed out, so that all subscribers get messages in the same order.
    delivering: Mutex<()>,
    /// A [`Publisher`] holds `delivering`.
    is_delivering: AtomicBool,
    /// Subscriptions of the router's clients that may be about keyspace events.
    to_events: AtomicUsize,
    /// All subscriptions of the router's clients.
    routed: AtomicUsize,
}

/// Whether channels of keyspace events may have this name, or match this pattern.
pub(crate) fn is_about_events(space: Space, name: &[u8]) -> bool {
    let literal = match space {
        Space::Channel => name.len(),
        Space::Pattern => name.iter().position(|c| b"*?[\\".contains(c)).unwrap_or(name.len()),
        Space::Sharded => return false,
    };
    const CHANNELS: [&[u8]; 3] = [b"__keyspace@", b"__keyevent@", b"__subkey"];
    CHANNELS.iter().any(|channel| {
        let len = literal.min(channel.len());
        name[..len] == channel[..len] && (space == Space::Pattern || literal >= channel.len())
    })
}

impl PubSub {
    fn read(&self) -> ShardedLockReadGuard<'_, Tables> {
        self.tables.read().unwrap_or_else(PoisonError::into_inner)
    }
    fn write(&self) -> ShardedLockWriteGuard<'_, Tables> {
        self.tables.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn subscribe(&self, space: Space, name: &[u8], receiver: Receiver) {
        if receiver.client.hears_all_nodes() {
            self.routed.fetch_add(1, Ordering::Relaxed);
            self.to_events.fetch_add(is_about_events(space, name).into(), Ordering::Relaxed);
        }
        let mut tables = self.write();
        tables.spaces[space as usize].entry(name.to_vec()).or_default().insert(receiver.client.id, receiver);
    }

    pub fn unsubscribe(&self, space: Space, name: &[u8], client: u64) {
        self.remove(&mut self.write(), space, name, client);
    }

    /// Ends these subscriptions of a client at one moment.
    pub(crate) fn unsubscribe_all(&self, client: u64, subscriptions: &Subscriptions) {
        let mut tables: Option<ShardedLockWriteGuard<Tables>> = None;
        for (space, names) in
            [Space::Channel, Space::Pattern, Space::Sharded].into_iter().zip(&subscriptions.spaces)
        {
            for name in names {
                self.remove(tables.get_or_insert_with(|| self.write()), space, name, client);
            }
        }
    }

    fn remove(&self, tables: &mut Tables, space: Space, name: &[u8], client: u64) {
        let table = &mut tables.spaces[space as usize];
        if let Some(receivers) = table.get_mut(name) {
            let removed = receivers.remove(&client);
            if removed.is_some_and(|r| r.client.hears_all_nodes()) {
                self.routed.fetch_sub(1, Ordering::Relaxed);
                self.to_events.fetch_sub(is_about_events(space, name).into(), Ordering::Relaxed);
            }
            if receivers.is_empty() {
                table.remove(name);
            }
        }
    }

    pub(crate) fn has_routed_subscribers(&self) -> bool {
        self.routed.load(Ordering::Relaxed) > 0
    }

    /// No message is handed out while this is held.
    pub(crate) fn hold_deliveries(&self) -> MutexGuard<'_, ()> {
        proto::lock(&self.delivering)
    }

    /// A client of the router listens to keyspace events.
    pub fn has_event_listeners(&self) -> bool {
        self.to_events.load(Ordering::Relaxed) > 0
    }

    /// As [`PubSub::publish_within`], however long the patterns take.
    pub fn publish(
        &self,
        space: Space,
        channel: &[u8],
        message: &[u8],
        messages: &Messages,
        deliver: &mut dyn FnMut(&Receiver, Message),
    ) -> usize {
        let published = self.publish_within(space, channel, message, messages, &Budget::unlimited(), deliver);
        published.unwrap_or_else(|_| unreachable!("there is no limit"))
    }

    /// Hands a message to everyone who listens; returns how many did. `deliver` gets the encoded message. `Err`: nobody has got it.
    pub fn publish_within(
        &self,
        space: Space,
        channel: &[u8],
        message: &[u8],
        messages: &Messages,
        budget: &Budget,
        deliver: &mut dyn FnMut(&Receiver, Message),
    ) -> Result<usize, TooSlow> {
        self.publisher().publish(space, channel, message, messages, budget, &mut |group, message| {
            group.iter().for_each(|receiver| deliver(receiver, message.clone()));
        })
    }

    pub(crate) fn publisher(&self) -> Publisher<'_> {
        Publisher { pubsub: self, delivering: None, tables: self.read() }
    }

    /// Whether some inboxes may have a message that others still lack.
    pub(crate) fn is_delivering(&self) -> bool {
        self.is_delivering.load(Ordering::Acquire)
    }

    /// Has all subscriptions of a client use another protocol from one moment on.
    pub(crate) fn set_protocol(&self, client: u64, subscriptions: &Subscriptions, is_resp3: bool) {
        for (table, names) in self.write().spaces.iter_mut().zip(&subscriptions.spaces) {
            for name in names {
                if let Some(receiver) = table.get_mut(name).and_then(|receivers| receivers.get_mut(&client)) {
                    receiver.is_resp3 = is_resp3;
                }
            }
        }
    }

    /// How many clients would get a message, without the routers that listen here.
    pub fn receivers(&self, channel: &[u8]) -> Result<usize, Error> {
        let tables = self.read();
        let patterns = tables.patterns_of(channel, &Budget::in_place()).map_err(|slow| slow.error)?;
        let all = patterns
            .into_iter()
            .map(|(_, receivers)| receivers)
            .chain(tables.spaces[Space::Channel as usize].get(channel));
        Ok(all
            .flat_map(Receivers::values)
            .filter(|r| !r.client.is_killed() && !r.client.is_listener())
            .count())
    }
    /// The patterns of clients, without those of the routers that listen here.
    pub fn patterns(&self) -> Vec<Vec<u8>> {
        let tables = self.read();
        let is_of_client = |receivers: &Receivers| receivers.values().any(|r| !r.client.is_listener());
        tables.spaces[Space::Pattern as usize]
            .iter()
            .filter(|(_, all)| is_of_client(all))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Shows each name with those who listen to it.
    pub fn for_each(&self, space: Space, mut f: impl FnMut(&[u8], &BTreeMap<u64, Receiver>)) {
        self.read().spaces[space as usize].iter().for_each(|(name, receivers)| f(name, receivers));
    }
    /// Names with a subscriber that match a pattern.
    pub fn names(&self, space: Space, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        let tables = self.read();
        let names = tables.spaces[space as usize].keys();
        names.filter(|n| pattern.is_none_or(|p| glob::matches(p, n, false))).cloned().collect()
    }
    pub fn count(&self, space: Space, name: &[u8]) -> usize {
        self.read().spaces[space as usize].get(name).map_or(0, |r| r.len())
    }
    /// Number of different names with a subscriber.
    pub fn len(&self, space: Space) -> usize {
        self.read().spaces[space as usize].len()
    }
}

/// Hands out messages in one step: nobody subscribes, unsubscribes or publishes between them.
pub(crate) struct Publisher<'a> {
    pubsub: &'a PubSub,
    /// It is taken at the first message that has a receiver.
    delivering: Option<MutexGuard<'a, ()>>,
    tables: ShardedLockReadGuard<'a, Tables>,
}

impl Publisher<'_> {
    /// As [`PubSub::publish_within`]. `deliver` gets all receivers of the same bytes at once.
    pub(crate) fn publish(
        &mut self,
        space: Space,
        channel: &[u8],
        message: &[u8],
        messages: &Messages,
        budget: &Budget,
        deliver: &mut dyn FnMut(&[&Receiver], Message),
    ) -> Result<usize, TooSlow> {
        let tables = &self.tables;
        let patterns = match space {
            Space::Channel => tables.patterns_of(channel, budget)?,
            _ => Vec::new(),
        };
        let subscribers = tables.spaces[space as usize].get(channel);
        if subscribers.is_none() && patterns.is_empty() {
            return Ok(0);
        }
        if self.delivering.is_none() {
            self.delivering = Some(self.pubsub.hold_deliveries());
            self.pubsub.is_delivering.store(true, Ordering::Release);
        }
        let mut count = 0;
        let mut send = |receivers: &BTreeMap<u64, Receiver>, pattern: Option<&[u8]>| {
            let mut groups: [SmallVec<[&Receiver; 32]>; 2] = Default::default();
            for receiver in receivers.values().filter(|r| !r.client.is_killed()) {
                groups[usize::from(receiver.is_resp3)].push(receiver);
            }
            for group in groups.iter().filter(|group| !group.is_empty()) {
                deliver(group, messages.make(encode(space, channel, pattern, message, group[0].is_resp3)));
                count += group.len();
            }
        };
        if let Some(receivers) = subscribers {
            send(receivers, None);
        }
        patterns.into_iter().for_each(|(pattern, receivers)| send(receivers, Some(pattern)));
        Ok(count)
    }
}

impl Drop for Publisher<'_> {
    fn drop(&mut self) {
        if self.delivering.is_some() {
            self.pubsub.is_delivering.store(false, Ordering::Release);
        }
    }
}

fn encode(space: Space, channel: &[u8], pattern: Option<&[u8]>, message: &[u8], is_resp3: bool) -> Vec<u8> {
    let mut out = Reply::new(is_resp3);
    out.reserve(FRAME_BYTES + pattern.map_or(0, <[u8]>::len) + channel.len() + message.len());
    match (space, pattern) {
        (_, Some(pattern)) => {
            out.push(4);
            out.bulk(b"pmessage");
            out.bulk(pattern);
        }
        (Space::Sharded, None) => {
            out.push(3);
            out.bulk(b"smessage");
        }
        _ => {
            out.push(3);
            out.bulk(b"message");
        }
    }
    out.bulk(channel);
    out.bulk(message);
    out.take()
}

/// What one connection listens to.
#[derive(Default)]
pub struct Subscriptions {
    pub spaces: [BTreeSet<Vec<u8>>; 3],
    /// Bytes that the names take, about.
    pub bytes: usize,
}

impl Subscriptions {
    /// What a name takes beside its bytes: places in two tables.
    const NAME_BYTES: usize = 128;

    /// False: it was there already.
    pub fn insert(&mut self, space: Space, name: &[u8]) -> bool {
        let is_new = self.spaces[space as usize].insert(name.to_vec());
        self.bytes += if is_new { name.len() + Self::NAME_BYTES } else { 0 };
        is_new
    }
    /// False: it was not there.
    pub fn remove(&mut self, space: Space, name: &[u8]) -> bool {
        let was_there = self.spaces[space as usize].remove(name);
        self.bytes -= if was_there { name.len() + Self::NAME_BYTES } else { 0 };
        was_there
    }
}
