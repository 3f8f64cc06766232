//! What one command may do where its arguments multiply its work or its memory: paths, patterns, sketches, replies that repeat a value.
//!
//! Work is counted in estimated nanoseconds, so the same command meets the same limit on every machine. Past a small amount the command
//! leaves its worker ([`SizeLimit`]). Past the limit it is refused. Commands of a primary or of a file have no limit: they were accepted.
//!
//! Invariant: the budget is asked before memory is taken, and before anything has changed. After one refusal it refuses everything.

use super::size_limit::SizeLimit;
use crate::Error;
use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use storage::meter::{self, BYTES_MAX, Meter, NS_MAX, NoRoom, Share};

// Old paths, for programs that use this crate as a library.
pub use super::limits::Repeats;

/// Tells a command that nobody needs its result any more: its client has gone, or the server ends.
pub type IsAbandoned = Arc<dyn Fn() -> bool + Send + Sync>;

/// By how much the limits grow with each byte of the values that the command reads.
const NS_OF_BYTE: usize = 256;
const BYTES_OF_BYTE: usize = 8;
/// What [`SizeLimit`] calls an element.
const ELEMENT_NS: usize = 100;

const TOO_LONG: Error = Error::text(meter::TOO_LONG);
const TOO_LARGE: Error = Error::text("ERR The command needs more than its limit of 256 MiB of memory");
pub(crate) const ABANDONED: Error =
    Error::text("ERR The command was stopped: its client has disconnected, or the server is shutting down");

/// See the module's head.
pub struct Budget {
    meter: Meter,
    ns_max: Cell<usize>,
    size_limit: SizeLimit,
    is_abandoned: Option<IsAbandoned>,
    refusal: OnceCell<Error>,
}

pub(super) fn check_wanted(is_abandoned: &Option<IsAbandoned>) -> Result<(), Error> {
    if is_abandoned.as_ref().is_some_and(|is_abandoned| is_abandoned()) { Err(ABANDONED) } else { Ok(()) }
}

impl Budget {
    /// For work that is a small part of a command and cannot leave its thread, such as indexing a document.
    pub fn in_place() -> Budget {
        Budget::of(NS_MAX / 8, BYTES_MAX, None)
    }
    pub fn unlimited() -> Budget {
        Budget::of(usize::MAX, usize::MAX, None)
    }
    #[inline]
    pub(super) fn of(ns_max: usize, bytes_max: usize, share: Option<Arc<Share>>) -> Budget {
        Budget {
            meter: Meter::new(bytes_max, share),
            ns_max: Cell::new(ns_max),
            size_limit: SizeLimit::NONE,
            is_abandoned: None,
            refusal: OnceCell::new(),
        }
    }

    #[inline]
    pub(super) fn of_command(self, size_limit: SizeLimit, is_abandoned: Option<IsAbandoned>) -> Budget {
        Budget { size_limit, is_abandoned, ..self }
    }

    /// For work that a command does besides its own, with one of so many parts of the limit.
    pub(crate) fn with_part_of_its_work(self, parts: usize) -> Budget {
        if !self.is_unlimited() {
            self.ns_max.update(|ns| ns / parts);
        }
        self
    }

    /// The command was accepted before, by a primary or by whoever wrote a file.
    pub fn is_unlimited(&self) -> bool {
        self.ns_max.get() == usize::MAX
    }

    /// The command reads a value of so many bytes, which raises both limits. Once for each value.
    #[inline]
    pub fn allow_for(&self, bytes: usize) {
        self.ns_max.update(|ns| ns.saturating_add(bytes.saturating_mul(NS_OF_BYTE)));
        self.meter.raise_limit(bytes.saturating_mul(BYTES_OF_BYTE));
    }

    /// Counts work that is about to be done.
    #[inline]
    pub fn spend(&self, ns: usize) -> Result<(), Error> {
        if self.has_time(ns) { Ok(()) } else { self.verdict() }
    }
    /// Counts memory that is about to be taken, and the time to fill it.
    #[inline]
    pub fn take(&self, bytes: usize) -> Result<(), Error> {
        if self.has_room(bytes) { Ok(()) } else { self.verdict() }
    }
    /// As [`Budget::spend`], where no error can be returned. [`Budget::verdict`] has it afterwards.
    #[inline]
    pub fn has_time(&self, ns: usize) -> bool {
        self.meter.spend(ns) || self.look()
    }
    /// As [`Budget::take`], where no error can be returned.
    #[inline]
    pub fn has_room(&self, bytes: usize) -> bool {
        match self.meter.hold(bytes) {
            Ok(()) => self.has_time(bytes / 4),
            Err(why) => self.refuse(no_room(why)),
        }
    }
    /// Refuses now what would pass the limit of work later. It counts nothing.
    pub fn expect(&self, ns: usize) -> Result<(), Error> {
        let total = self.meter.spent_ns().saturating_add(ns);
        if total > self.ns_max.get() { Err(TOO_LONG) } else { self.size_limit.check(total / ELEMENT_NS) }
    }
    /// Whether the command's own limit leaves so much memory.
    #[inline]
    pub fn fits(&self, bytes: usize) -> bool {
        bytes <= self.meter.room()
    }
    /// Refuses now what would pass the limit of memory later. It counts nothing. For much memory the command leaves its worker, where the
    /// share of all queries is not asked.
    #[inline]
    pub fn expect_bytes(&self, bytes: usize) -> Result<(), Error> {
        self.meter.check_room(bytes).map_err(no_room)?;
        self.size_limit.check_bytes(bytes)
    }

    /// Ends the command for a reason of the caller. Returns false.
    #[cold]
    pub fn refuse(&self, error: Error) -> bool {
        self.refusal.get_or_init(|| error);
        self.meter.interrupt();
        false
    }
    /// `Err`: why the command may not go on. What it has found so far is incomplete.
    #[inline]
    pub fn verdict(&self) -> Result<(), Error> {
        self.refusal.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    #[cold]
    fn look(&self) -> bool {
        if let Err(error) =
            self.verdict().and_then(|()| self.expect(0)).and_then(|()| check_wanted(&self.is_abandoned))
        {
            return self.refuse(error);
        }
        self.meter.next_slice();
        true
    }
}

#[cold]
pub(super) fn no_room(why: NoRoom) -> Error {
    match why {
        NoRoom::Query => TOO_LARGE,
        NoRoom::Share => Error::text(meter::SHARE_IS_FULL),
    }
}

#[cfg(test)]
mod tests;
