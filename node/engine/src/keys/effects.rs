//! What a command has done to keys: what others are told of it.

use super::events::Event;
use super::guests::Guests;
use crate::execute::exec_context::{ChangedKey, Host, Published};
use std::any::Any;

/// What a command has caused so far.
#[derive(Default)]
pub struct Effects {
    /// Number of changes; Redis's `dirty`.
    pub dirty: u64,
    pub(super) events: Vec<Event>,
    /// `has_rest` is set with them.
    pub(super) messages: HeldMessages,
    /// Keys that clients wait for and that changed.
    pub ready: Vec<(u16, Vec<u8>)>,
    /// Keys that changed, where clients want to be told so.
    pub(super) changed: Vec<ChangedKey>,
    /// Keys that changed and that an index may have.
    pub(super) indexed: Vec<Vec<u8>>,
    /// See [`super::Keys::may_read_all_with`]. It stands here so that other commands have nothing to drop.
    pub(super) readable: Vec<Vec<u8>>,
    /// The same for the keys that it may delete.
    pub(super) deletable: Vec<Vec<u8>>,
    /// A database was emptied.
    pub(super) is_flushed: bool,
    /// All databases were emptied.
    pub(super) is_emptied: bool,
    /// For the log: what FLUSHDB and FLUSHALL have emptied. `has_rest` is set with it.
    pub(crate) flushes: Vec<Option<u16>>,
    /// What the command has changed, for other regions.
    pub(crate) notes: super::notes::Notes,
    /// The same for change feeds.
    pub(crate) feed_notes: crate::feeds::notes::Notes,
    /// Values from the store.
    pub guests: Guests,
    /// There is more than the lists say: `is_emptied`, or there are guests.
    pub(super) has_rest: bool,
    /// Set by a thread for long commands while it runs one.
    pub is_abandoned: Option<super::budget::IsAbandoned>,
    /// Of the commands that this thread replays.
    #[doc(hidden)]
    pub origin: super::origin::SharedOrigin,
    pub graphs: Box<crate::commands::graph::LocalGraphs>,
    /// Removed values and tables, to be freed elsewhere.
    pub garbage: Vec<Box<dyn Any + Send>>,
}

/// What PUBLISH and SPUBLISH have left in a script or transaction.
#[derive(Default)]
pub(super) struct HeldMessages {
    /// Each with the number of keyspace events before it.
    pub list: Vec<(usize, Published)>,
    pub bytes: usize,
}

impl Effects {
    #[inline]
    pub(super) fn has_more(&self) -> bool {
        !self.garbage.is_empty() || !self.events.is_empty() || !self.ready.is_empty() || self.has_rest
    }

    pub(super) fn carry_out(&mut self, host: &mut dyn Host) {
        self.ready.clear();
        let garbage = std::mem::take(&mut self.garbage);
        if !garbage.is_empty() {
            host.dispose(garbage);
        }
        self.flushes.drain(..).for_each(|db| host.log_flush(db));
    }
}
