//! The limits of a query. It counts its work in estimated nanoseconds, as a search does, and the bytes that it holds. After each slice
//! of work it asks its host whether it may go on. So nothing here reads a clock.

use crate::{Error, Result};
pub use search::work::SLICE_NS;
use std::cell::RefCell;
use std::sync::Arc;
use storage::meter::{Meter, NoRoom, SHARE_IS_FULL, Share};

/// Whoever runs a query.
pub trait Host {
    /// The query has done `ns` more work, at least [`SLICE_NS`], or is about to. `false` ends it with [`Error::Stopped`].
    fn go_on(&mut self, ns: usize, held_bytes: usize) -> bool;
    /// Since the query began. Only for its statistics and its profile.
    fn elapsed_ns(&mut self) -> u64;
    /// Whether a property may be a time with a zone or a fraction, which earlier releases cannot read.
    #[doc(hidden)]
    fn takes_fine_times(&self) -> bool {
        true
    }
}

pub struct Work<'a> {
    host: RefCell<&'a mut dyn Host>,
    meter: Meter,
}

/// Bytes that count against the query's limit until this is dropped.
pub struct Held<'w> {
    meter: &'w Meter,
    bytes: usize,
}

impl<'a> Work<'a> {
    pub fn new(host: &'a mut dyn Host, bytes_max: usize) -> Work<'a> {
        Work::within(host, bytes_max, None)
    }
    /// Its memory also counts against what all queries have together.
    #[doc(hidden)]
    pub fn within(host: &'a mut dyn Host, bytes_max: usize, share: Option<Arc<Share>>) -> Work<'a> {
        Work { host: RefCell::new(host), meter: Meter::new(bytes_max, share) }
    }
    /// For a part of the query, with a shorter life.
    pub(crate) fn part_of(whole: &'a mut &Work<'_>) -> Work<'a> {
        Work { meter: whole.meter.part(), host: RefCell::new(whole) }
    }

    #[inline]
    pub fn spend(&self, ns: usize) -> Result<()> {
        if self.meter.spend(ns) { Ok(()) } else { self.ask() }
    }
    #[cold]
    fn ask(&self) -> Result<()> {
        let may_go_on = self.host.borrow_mut().go_on(self.meter.next_slice().len(), self.meter.held());
        if may_go_on { Ok(()) } else { Err(Error::Stopped) }
    }
    pub(crate) fn spent_ns(&self) -> usize {
        self.meter.spent_ns()
    }
    pub fn elapsed_ns(&self) -> u64 {
        self.host.borrow_mut().elapsed_ns()
    }

    pub(crate) fn takes_fine_times(&self) -> bool {
        self.host.borrow().takes_fine_times()
    }

    /// Bytes that the query may still take.
    #[inline]
    pub fn room(&self) -> usize {
        self.meter.room()
    }
    /// Fails unless the query may take so many bytes more.
    #[inline]
    pub fn check_room(&self, bytes: usize) -> Result<()> {
        self.meter.check_room(bytes).map_err(no_room)
    }
    /// Before a string or list is made: checks that it fits, and spends the work of filling it.
    #[inline]
    pub fn prepare(&self, bytes: usize) -> Result<()> {
        self.check_room(bytes)?;
        self.spend(bytes / 4)
    }
    /// An account with no bytes yet.
    #[inline]
    pub fn held(&self) -> Held<'_> {
        Held { meter: &self.meter, bytes: 0 }
    }
    #[inline]
    pub fn hold(&self, bytes: usize) -> Result<Held<'_>> {
        let mut held = self.held();
        held.add(bytes).map(|()| held)
    }
}

/// A part of a query can have a `Work` of its own, with a shorter life.
impl Host for &Work<'_> {
    fn go_on(&mut self, ns: usize, held_bytes: usize) -> bool {
        let ns = self.meter.next_slice().len().saturating_add(ns);
        self.host.borrow_mut().go_on(ns, self.meter.held() + held_bytes)
    }
    fn elapsed_ns(&mut self) -> u64 {
        Work::elapsed_ns(self)
    }
    fn takes_fine_times(&self) -> bool {
        Work::takes_fine_times(self)
    }
}

impl Held<'_> {
    #[inline]
    pub fn add(&mut self, bytes: usize) -> Result<()> {
        self.meter.hold(bytes).map_err(no_room)?;
        self.bytes += bytes;
        Ok(())
    }
    /// Replaces the number of bytes.
    #[inline]
    pub fn set(&mut self, bytes: usize) -> Result<()> {
        self.meter.release(std::mem::take(&mut self.bytes));
        self.add(bytes)
    }
}

impl Drop for Held<'_> {
    #[inline]
    fn drop(&mut self) {
        self.meter.release(self.bytes);
    }
}

#[cold]
fn no_room(why: NoRoom) -> Error {
    match why {
        NoRoom::Query => too_large(),
        NoRoom::Share => Error::new(SHARE_IS_FULL),
    }
}

#[cold]
pub(crate) fn too_large() -> Error {
    Error::new("Query's mem consumption exceeded capacity")
}
