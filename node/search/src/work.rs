//! The limits of a query. It counts what it does, in estimated nanoseconds, and asks after each slice whether it may go on. So the
//! caller can end it at its timeout, or move it to another thread, and nothing here reads a clock. Only a profiled query is given one.
//!
//! Invariant: a query that may not go on fails. It never answers with a part of its results.

use crate::error::{Error, Result};
use crate::watch::{Stage, Watch};
use proto::Mono;
use std::cell::RefCell;
use std::sync::Arc;
use storage::meter::{self, Meter, NoRoom, Share};

pub const TIMED_OUT: Error = Error::text("Timeout limit was reached");
pub const TOO_LONG: &str = meter::TOO_LONG;
/// Results that one command may ask for.
pub const RESULTS_MAX: usize = 1_000_000;
/// Work after which a query asks whether it may go on.
pub const SLICE_NS: usize = meter::SLICE_NS;
/// Documents whose memory is asked for at a time.
pub const AHEAD: usize = 16;

/// Memory that a query may build: its lists, and results, rows and groups that wait at the same time.
pub const BYTES_MAX: usize = meter::BYTES_MAX;
/// Work of a command that has no timeout.
pub const NS_MAX: usize = meter::NS_MAX;

const TOO_LARGE: Error = Error::text("SEARCH_OOM Query needs more than 256 MiB: use LIMIT, or a filter");

/// The limit of one query, for code that has no meter.
pub fn check_memory(bytes: usize) -> Result<()> {
    if bytes > BYTES_MAX { Err(TOO_LARGE) } else { Ok(()) }
}

/// Whoever runs a query.
pub(crate) trait Caller {
    /// Called after each [`SLICE_NS`] of work. False: the query is to fail.
    fn go_on(&self) -> bool;
}

/// Nobody, so the query has no timeout.
impl Caller for () {
    fn go_on(&self) -> bool {
        true
    }
}

/// Code that only counts takes `&Work<'_>`. A reference to the work of any caller coerces to that.
pub(crate) struct Work<'a, C: ?Sized = dyn Caller + 'a> {
    meter: Meter,
    /// It has no timeout, and [`NS_MAX`] instead.
    is_limited: bool,
    watch: Option<RefCell<Watch<'a>>>,
    pub caller: C,
}

impl Work<'_, ()> {
    /// Without a limit of time.
    pub fn without_caller() -> Self {
        Work::of((), None)
    }
}

impl<'a, C> Work<'a, C> {
    /// `share`: what its memory counts against, beside its own limit.
    pub fn of(caller: C, share: Option<Arc<Share>>) -> Self {
        Work { meter: Meter::new(BYTES_MAX, share), is_limited: false, watch: None, caller }
    }
    pub fn watched(self, watch: Watch<'a>) -> Self {
        Work { watch: Some(RefCell::new(watch)), ..self }
    }
    /// For what no TIMEOUT ends. It has the limit of any command.
    pub fn limited(self) -> Self {
        Work { is_limited: true, ..self }
    }
    pub fn into_watch(self) -> Option<Watch<'a>> {
        self.watch.map(RefCell::into_inner)
    }
}

impl<'a, C: Caller + ?Sized> Work<'a, C> {
    /// Does nothing unless the query is profiled.
    #[inline]
    pub fn watch(&self, note: impl FnOnce(&mut Watch<'a>)) {
        if let Some(watch) = &self.watch {
            note(&mut watch.borrow_mut());
        }
    }
    #[inline]
    pub fn enter(&self, stage: Stage) {
        self.watch(|watch| watch.enter(stage));
    }
    #[inline]
    pub fn count(&self, stage: Stage, results: usize) {
        self.watch(|watch| watch.count(stage, results));
    }
    /// `None`: the query is not profiled.
    #[inline]
    pub fn now(&self) -> Option<Mono> {
        self.watch.as_ref().map(|watch| watch.borrow().now())
    }

    /// The caller holds no lock of the index.
    #[inline]
    pub fn spend(&self, ns: usize) -> Result<()> {
        if self.meter.spend(ns) { Ok(()) } else { self.ask() }
    }
    #[cold]
    fn ask(&self) -> Result<()> {
        let spent = self.meter.next_slice();
        if self.is_limited && spent.end > NS_MAX {
            return Err(Error::text(TOO_LONG));
        }
        let slices = spent.end / SLICE_NS - spent.start / SLICE_NS;
        if (0..slices).all(|_| self.caller.go_on()) { Ok(()) } else { Err(TIMED_OUT) }
    }

    /// Fails unless one stage of the query may have so many bytes.
    #[inline]
    pub fn check_memory(&self, bytes: usize) -> Result<()> {
        self.meter.check_room(bytes).map_err(|why| match why {
            NoRoom::Query => TOO_LARGE,
            NoRoom::Share => Error::text(meter::SHARE_IS_FULL),
        })
    }
}
