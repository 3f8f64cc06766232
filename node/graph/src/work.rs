//! The limits of a query. It counts its work in estimated nanoseconds, as a search does, and the bytes that it holds. After each slice
//! of work it asks its host whether it may go on. So nothing here reads a clock.

use crate::{Error, Result};
pub use search::work::SLICE_NS;
use std::cell::{Cell, RefCell};

/// Whoever runs a query.
pub trait Host {
    /// The query has done `ns` more work, at least [`SLICE_NS`], or is about to. `false` ends it with [`Error::Stopped`].
    fn go_on(&mut self, ns: usize, held_bytes: usize) -> bool;
    /// Since the query began. Only for its statistics and its profile.
    fn elapsed_ns(&mut self) -> u64;
}

pub struct Work<'a> {
    host: RefCell<&'a mut dyn Host>,
    spent_ns: Cell<usize>,
    held_bytes: Cell<usize>,
    bytes_max: usize,
}

/// Bytes that count against the query's limit until this is dropped.
pub struct Held<'w> {
    all_bytes: &'w Cell<usize>,
    bytes_max: usize,
    bytes: usize,
}

impl<'a> Work<'a> {
    pub fn new(host: &'a mut dyn Host, bytes_max: usize) -> Work<'a> {
        let bytes_max = bytes_max.min(isize::MAX as usize);
        Work { host: RefCell::new(host), spent_ns: Cell::new(0), held_bytes: Cell::new(0), bytes_max }
    }

    #[inline]
    pub fn spend(&self, ns: usize) -> Result<()> {
        self.spent_ns.set(self.spent_ns.get().saturating_add(ns));
        if self.spent_ns.get() < SLICE_NS { Ok(()) } else { self.ask() }
    }
    #[cold]
    fn ask(&self) -> Result<()> {
        let may_go_on = self.host.borrow_mut().go_on(self.spent_ns.take(), self.held_bytes.get());
        if may_go_on { Ok(()) } else { Err(Error::Stopped) }
    }
    pub fn elapsed_ns(&self) -> u64 {
        self.host.borrow_mut().elapsed_ns()
    }

    /// Bytes that the query may still take.
    #[inline]
    pub fn room(&self) -> usize {
        self.bytes_max - self.held_bytes.get()
    }
    /// Fails unless the query may take so many bytes more.
    #[inline]
    pub fn check_room(&self, bytes: usize) -> Result<()> {
        if bytes > self.room() { Err(too_large()) } else { Ok(()) }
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
        Held { all_bytes: &self.held_bytes, bytes_max: self.bytes_max, bytes: 0 }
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
        self.host
            .borrow_mut()
            .go_on(self.spent_ns.take().saturating_add(ns), self.held_bytes.get() + held_bytes)
    }
    fn elapsed_ns(&mut self) -> u64 {
        Work::elapsed_ns(self)
    }
}

impl Held<'_> {
    #[inline]
    pub fn add(&mut self, bytes: usize) -> Result<()> {
        if bytes > self.bytes_max - self.all_bytes.get() {
            return Err(too_large());
        }
        self.all_bytes.set(self.all_bytes.get() + bytes);
        self.bytes += bytes;
        Ok(())
    }
    /// Replaces the number of bytes.
    #[inline]
    pub fn set(&mut self, bytes: usize) -> Result<()> {
        self.all_bytes.set(self.all_bytes.get() - std::mem::take(&mut self.bytes));
        self.add(bytes)
    }
}

impl Drop for Held<'_> {
    #[inline]
    fn drop(&mut self) {
        self.all_bytes.set(self.all_bytes.get() - self.bytes);
    }
}

#[cold]
pub(crate) fn too_large() -> Error {
    Error::new("Query's mem consumption exceeded capacity")
}
