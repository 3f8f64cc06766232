//! What all threads of a node know of change feeds.

use super::budget::{Budget, Limits};
use super::definition::{Definition, FEEDS_MAX};
use super::feed::ChangeFeed;
use crate::settings::notify;
use changes::{FeedId, Version};
use proto::lock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex};

#[derive(Default)]
pub struct Feeds {
    catalogue: Mutex<Arc<Catalogue>>,
    /// [`Catalogue::serial`], to be read without the lock.
    serial: AtomicU64,
    /// The classes of events that commands have to note. 0: no feed is defined.
    classes: AtomicU32,
    /// A bit for each byte that a covered key may begin with.
    first_bytes: [AtomicU64; 4],
    /// Tells the sender of news, if that has asked for it.
    wake: Option<Box<dyn Fn() + Send + Sync>>,
    is_awaited: AtomicBool,
    /// A database was emptied since the sender has last looked.
    pub has_flushed: AtomicBool,
    /// A write has taken the room of the streams since then.
    pub(super) is_room_wanted: AtomicBool,
    /// `None`: memory sets the streams no limit.
    budget: Mutex<Option<Budget>>,
    lacked_rule: Option<&'static str>,
}

/// Which feeds there are. It is replaced whole, and each thread keeps the one that it has last seen.
#[derive(Clone, Default)]
pub struct Catalogue {
    pub(super) serial: u64,
    pub definitions: Vec<Definition>,
    /// First those of the definitions, in their order. The others were removed, or are defined only at other nodes.
    pub feeds: Vec<Arc<ChangeFeed>>,
    /// `change-buffer`.
    pub buffer_bytes: usize,
    pub version: Version,
}

impl Catalogue {
    /// The feeds that cover a key, as a bit for each.
    #[inline]
    pub(super) fn covering(&self, db: u16, key: &[u8]) -> u16 {
        let mut set = 0;
        for (index, definition) in self.definitions.iter().enumerate() {
            set |= u16::from(definition.matches(db, key)) << index;
        }
        if set != 0 && self.has_stream(db, key) { 0 } else { set }
    }

    /// Whether a key is a stream of a feed that is defined.
    pub(crate) fn has_stream(&self, db: u16, key: &[u8]) -> bool {
        self.defined().iter().any(|feed| feed.has_stream(db, key))
    }

    pub fn defined(&self) -> &[Arc<ChangeFeed>] {
        &self.feeds[..self.definitions.len()]
    }

    pub fn removed(&self) -> &[Arc<ChangeFeed>] {
        &self.feeds[self.definitions.len()..]
    }

    pub fn find(&self, id: &FeedId) -> Option<&Arc<ChangeFeed>> {
        self.feeds.iter().find(|feed| feed.id == *id)
    }

    pub fn waiting_bytes(&self) -> usize {
        self.feeds.iter().map(|feed| feed.waiting_bytes()).sum()
    }

    pub fn memory_bytes(&self) -> usize {
        self.feeds.iter().map(|feed| feed.memory_bytes()).sum()
    }

    /// The bytes of each stream of the feeds that are defined.
    pub(super) fn stream_sizes(&self) -> impl Iterator<Item = usize> {
        self.defined().iter().flat_map(|feed| feed.stream_sizes())
    }

    /// What a feed may hold in the buffer. Among several, none holds more than four times what stays free. So the one that holds
    /// most is refused first, and feeds that are stuck leave room for the others.
    pub(super) fn buffer_share(&self, feed: &ChangeFeed) -> usize {
        let of_others = self.waiting_bytes().saturating_sub(feed.waiting_bytes());
        let left = self.buffer_bytes.saturating_sub(of_others);
        if self.definitions.len() == 1 { left } else { left / 5 * 4 }
    }
}

impl Feeds {
    /// `lacked_rule`: a simulation shows that it is needed.
    pub fn new(wake: impl Fn() + Send + Sync + 'static, lacked_rule: Option<&'static str>) -> Feeds {
        Feeds { wake: Some(Box::new(wake)), lacked_rule, ..Feeds::default() }
    }

    pub fn catalogue(&self) -> Arc<Catalogue> {
        lock(&self.catalogue).clone()
    }

    #[inline]
    pub(super) fn is_current(&self, catalogue: &Catalogue) -> bool {
        self.serial.load(Acquire) == catalogue.serial
    }

    #[inline]
    pub(crate) fn classes(&self) -> u32 {
        self.classes.load(Acquire)
    }

    /// False for most keys that no feed covers.
    #[inline(always)]
    pub(crate) fn may_cover(&self, key: &[u8]) -> bool {
        key.first()
            .is_none_or(|byte| self.first_bytes[usize::from(byte / 64)].load(Acquire) >> (byte % 64) & 1 == 1)
    }

    /// Whether a feed is defined.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.classes() != 0
    }

    /// Whether a feed is defined, or something is left of one.
    pub fn is_any(&self) -> bool {
        !lock(&self.catalogue).feeds.is_empty()
    }

    pub(crate) fn lacks_rule(&self, rule: &str) -> bool {
        self.lacked_rule == Some(rule)
    }

    /// No two definitions have the same id.
    pub fn define(&self, definitions: Vec<Definition>, buffer_bytes: usize) {
        assert!(definitions.len() <= FEEDS_MAX);
        self.change(|next| (next.definitions, next.buffer_bytes) = (definitions, buffer_bytes));
    }

    /// To be called before the node serves under this version.
    pub fn set_version(&self, version: Version) {
        self.change(|next| next.version = version);
    }

    /// The feed with this id, which is made if there is none.
    pub(crate) fn open(&self, id: &FeedId) -> Arc<ChangeFeed> {
        let known = lock(&self.catalogue).find(id).cloned();
        known.unwrap_or_else(|| {
            self.change(|next| {
                if next.find(id).is_none() {
                    next.feeds.push(Arc::new(ChangeFeed::new(id.clone())));
                }
                next.find(id).expect("it is there now").clone()
            })
        })
    }

    /// Takes the outboxes and positions of another, or none. The definitions stay.
    pub fn replace(&self, other: Option<&Feeds>) {
        let feeds = other.map(|other| other.catalogue().feeds.clone()).unwrap_or_default();
        self.change(|next| next.feeds = feeds);
    }

    /// Replaces the catalogue. Afterwards each definition has its feed.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut Catalogue) -> R) -> R {
        let mut current = lock(&self.catalogue);
        let mut next = Catalogue { serial: current.serial + 1, ..Catalogue::clone(&current) };
        let result = change(&mut next);
        for (index, Definition { id, .. }) in next.definitions.iter().enumerate() {
            let feed = match next.feeds.iter().position(|feed| feed.id == *id) {
                Some(place) => next.feeds.remove(place),
                None => Arc::new(ChangeFeed::new(id.clone())),
            };
            next.feeds.insert(index, feed);
        }
        // Without all ordinary events it would not be known which writes have none.
        let classes = next.definitions.iter().fold(0, |all, own| all | own.classes | notify::ALL);
        *current = Arc::new(next);
        self.serial.store(current.serial, Release);
        for (bits, first) in self.first_bytes.iter().zip([0, 64, 128, 192]) {
            let may_begin = |bit: &u8| current.definitions.iter().any(|own| own.may_begin_with(first + bit));
            bits.store((0..64).filter(may_begin).map(|bit| 1 << bit).sum(), Release);
        }
        self.classes.store(classes, Release);
        if !current.feeds.is_empty() {
            self.wake_sender();
        }
        result
    }

    /// What the streams take at this node. They give way to writes.
    #[doc(hidden)]
    pub fn stream_bytes(&self) -> u64 {
        if self.is_on() { lock(&self.catalogue).stream_sizes().sum::<usize>() as u64 } else { 0 }
    }

    pub(super) fn set_budget(&self, budget: Option<Budget>) {
        *lock(&self.budget) = budget;
    }

    /// Of a stream beside others that take `other_bytes`.
    pub(crate) fn limits(&self, other_bytes: usize, maxlen: usize) -> Limits {
        Limits::of(*lock(&self.budget), other_bytes, maxlen)
    }

    /// Has the sender trim the streams at once.
    pub(crate) fn want_room(&self) {
        if !self.is_room_wanted.swap(true, Relaxed) {
            self.wake_sender();
        }
    }

    /// Whether a write has taken the room of the streams since the sender's last look at them.
    #[doc(hidden)]
    pub fn is_room_wanted(&self) -> bool {
        self.is_room_wanted.load(Relaxed)
    }

    /// The keys of this node have changed without entries, as in a restore. Each stream gets one gap for all its slots.
    #[doc(hidden)]
    pub fn interrupt(&self) {
        for feed in self.catalogue().defined() {
            (0..feed.id.parts).for_each(|part| feed.interrupt(part));
        }
        self.wake_sender();
    }

    /// The sender is about to look at the outboxes. It is woken once for what changes from now on.
    pub fn await_news(&self) {
        self.is_awaited.store(true, SeqCst);
    }

    pub(super) fn wake_sender(&self) {
        if self.is_awaited.load(SeqCst)
            && self.is_awaited.swap(false, SeqCst)
            && let Some(wake) = &self.wake
        {
            wake();
        }
    }
}
