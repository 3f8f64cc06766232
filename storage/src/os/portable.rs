//! The portable form. It gives no advice about the page cache, and has neither huge pages nor io_uring. `linux.rs` says what each
//! function is for.

use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::ptr::NonNull;

pub(crate) fn expect_random_reads(_file: &File) {}

pub(crate) fn read_ahead(_file: BorrowedFd<'_>, _offset: u64, _len: u64) {}

/// The bytes stay, so the next read may get them from the page cache again.
pub(crate) fn drop_cached(_file: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Ok(())
}

/// Any read may wait for the disk, so the caller leaves it to another thread.
pub(crate) fn read_cached(_file: &File, _offset: u64, _into: &mut [u8]) -> bool {
    false
}

pub(crate) fn begin_writeback(_file: &File) {}

/// Maps fresh pages over the old ones. After `MADV_DONTNEED` macOS would still count them as resident.
/// SAFETY: they are whole pages of an anonymous mapping, and unused.
pub(crate) unsafe fn discard(memory: NonNull<u8>, bytes: usize) {
    let (start, access) = (memory.as_ptr().cast(), libc::PROT_READ | libc::PROT_WRITE);
    let flags = libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    // SAFETY: by contract.
    let mapped = unsafe { libc::mmap(start, bytes, access, flags, -1, 0) };
    // After a failure the old pages may be gone too.
    assert_eq!(mapped, start, "memory cannot be mapped again");
}

pub(crate) fn allow_huge_pages(_memory: NonNull<u8>, _bytes: usize) -> bool {
    false
}

pub(crate) fn forbid_huge_pages(_memory: NonNull<u8>, _bytes: usize) {}

pub(crate) fn populate(_memory: NonNull<u8>, _bytes: usize) -> bool {
    false
}

/// None can be made.
pub(crate) struct ReadQueue(Infallible);

impl ReadQueue {
    pub(crate) fn new(_depth: u32) -> io::Result<ReadQueue> {
        Err(io::ErrorKind::Unsupported.into())
    }
    pub(crate) unsafe fn push(&mut self, _number: usize, _file: RawFd, _offset: u64, _buffer: &mut [u8]) {
        match self.0 {}
    }
    pub(crate) fn has_unsubmitted(&mut self) -> bool {
        match self.0 {}
    }
    pub(crate) fn submit(&mut self) -> io::Result<usize> {
        match self.0 {}
    }
    pub(crate) fn pop(&mut self) -> Option<(usize, Option<usize>)> {
        match self.0 {}
    }
}

impl AsRawFd for ReadQueue {
    fn as_raw_fd(&self) -> RawFd {
        match self.0 {}
    }
}
