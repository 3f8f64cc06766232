//! The limits of the command that runs: its budget, and the size of a reply that repeats values.

use super::Keys;
use super::budget::{Budget, check_wanted, no_room};
use super::size_limit::SizeLimit;
use crate::Error;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use storage::meter::{BYTES_MAX, Meter, NS_MAX, Share};

impl Keys<'_> {
    /// A new budget for the command that runs.
    #[inline]
    pub fn budget(&self) -> Budget {
        let (ns_max, bytes_max) =
            if self.is_replayed { (usize::MAX, usize::MAX) } else { (NS_MAX, BYTES_MAX) };
        let budget = Budget::of(ns_max, bytes_max, self.query_share());
        budget.of_command(self.size_limit, self.effects.is_abandoned.clone())
    }
    /// What the command's memory counts against. `None`: it leaves its worker before it takes much, or it cannot be refused,
    /// as in a script or a transaction that has written.
    #[inline]
    pub(crate) fn query_share(&self) -> Option<Arc<Share>> {
        let is_limited = self.size_limit == SizeLimit::NONE && !self.is_replayed && self.effects.dirty == 0;
        is_limited.then(|| self.engine.keyspace.query_share().clone())
    }
    /// For a command that counts its work by itself. `Err`: nobody needs its result any more.
    pub fn check_wanted(&self) -> Result<(), Error> {
        check_wanted(&self.effects.is_abandoned)
    }
}

/// The limit of memory for a reply whose arguments name stored values, as that of MGET. Only values that it has had before count.
pub struct Repeats {
    size_limit: SizeLimit,
    bytes: usize,
    /// Holds the values that were repeated. It is made with the first of them. The mutex only keeps this public type `Sync`.
    repeated: Option<Mutex<Meter>>,
    share: Option<Arc<Share>>,
    /// Addresses of the values that came after the first [`Repeats::UNWATCHED_BYTES`].
    seen: BTreeSet<usize>,
}

impl Repeats {
    /// Choice: nearly all replies are smaller, and pay one addition for each value.
    const UNWATCHED_BYTES: usize = 8 << 20;

    #[inline]
    pub fn new(keys: &Keys<'_>) -> Repeats {
        let (size_limit, share) = (keys.size_limit, keys.query_share());
        Repeats { size_limit, bytes: 0, repeated: None, share, seen: BTreeSet::new() }
    }
    /// For a command that cannot begin again on another thread.
    pub fn in_place(self) -> Repeats {
        Repeats { size_limit: SizeLimit::NONE, ..self }
    }
    /// Comes before a value is copied from where it is stored.
    #[inline]
    pub fn note(&mut self, value: &[u8]) -> Result<(), Error> {
        self.bytes += value.len();
        if self.bytes <= Repeats::UNWATCHED_BYTES { Ok(()) } else { self.watch(value) }
    }
    #[cold]
    fn watch(&mut self, value: &[u8]) -> Result<(), Error> {
        self.size_limit.check_bytes(self.bytes)?;
        if self.seen.insert(value.as_ptr().addr()) {
            return Ok(());
        }
        let repeated = self.repeated.get_or_insert_with(|| Meter::new(BYTES_MAX, self.share.take()).into());
        proto::lock(repeated).hold(value.len()).map_err(no_room)
    }
}
