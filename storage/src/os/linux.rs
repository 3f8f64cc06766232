//! The Linux form: advice about the page cache, huge pages and io_uring.

use io_uring::{IoUring, opcode, types};
use rustix::fs::{Advice, fadvise};
use rustix::io::{ReadWriteFlags, preadv2};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::ptr::NonNull;

/// Switches the kernel's reading ahead off for a file. Where it stays on, all works as well.
pub(crate) fn expect_random_reads(file: &File) {
    _ = fadvise(file, 0, None, Advice::Random);
}

/// Has these bytes brought into the page cache. Without it the reads take longer, and find any error themselves.
pub(crate) fn read_ahead(file: BorrowedFd<'_>, offset: u64, len: u64) {
    _ = fadvise(file, offset, NonZeroU64::new(len), Advice::WillNeed);
}

/// Drops these bytes from the page cache, so that the next read asks the disk.
pub(crate) fn drop_cached(file: &File, offset: u64, len: u64) -> io::Result<()> {
    /// The kernel drops only pages that lie in the range as a whole. This is the size of the largest.
    const PAGE: u64 = 2 << 20;
    let (from, to) = (offset / PAGE * PAGE, (offset + len).next_multiple_of(PAGE));
    Ok(fadvise(file, from, NonZeroU64::new(to - from), Advice::DontNeed)?)
}

/// See [`crate::disk::ReadAt::read_cached`].
#[inline]
pub(crate) fn read_cached(file: &File, offset: u64, into: &mut [u8]) -> bool {
    let len = into.len();
    preadv2(file, &mut [IoSliceMut::new(into)], offset, ReadWriteFlags::NOWAIT) == Ok(len)
}

/// See [`crate::DiskFile::begin_writeback`].
pub(crate) fn begin_writeback(file: &File) {
    // SAFETY: no pointers, and the descriptor is open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

/// Gives pages back to the kernel. They read as zeros when next touched. A kernel that refuses keeps them.
/// SAFETY: they are whole pages of an anonymous mapping, and unused.
pub(crate) unsafe fn discard(memory: NonNull<u8>, bytes: usize) {
    // SAFETY: by contract.
    unsafe { libc::madvise(memory.as_ptr().cast(), bytes, libc::MADV_DONTNEED) };
}

/// Asks for huge pages in a mapping. False: the kernel has none.
pub(crate) fn allow_huge_pages(memory: NonNull<u8>, bytes: usize) -> bool {
    // SAFETY: this advice changes no byte.
    unsafe { libc::madvise(memory.as_ptr().cast(), bytes, libc::MADV_HUGEPAGE) == 0 }
}

/// Keeps the kernel from making new huge pages there.
pub(crate) fn forbid_huge_pages(memory: NonNull<u8>, bytes: usize) {
    // SAFETY: this advice changes no byte.
    unsafe { libc::madvise(memory.as_ptr().cast(), bytes, libc::MADV_NOHUGEPAGE) };
}

/// Has the kernel provide these pages now. False: it does not know how.
pub(crate) fn populate(memory: NonNull<u8>, bytes: usize) -> bool {
    // SAFETY: this advice changes no byte.
    unsafe { libc::madvise(memory.as_ptr().cast(), bytes, libc::MADV_POPULATE_WRITE) == 0 }
}

/// The kernel's side of a [`crate::disk::Ring`]. Its descriptor is readable when a read has ended.
pub(crate) struct ReadQueue(IoUring);

impl ReadQueue {
    /// With room for `depth` reads. `Err`: the kernel is older than 5.19, or forbids io_uring.
    #[inline]
    pub(crate) fn new(depth: u32) -> io::Result<ReadQueue> {
        // A read that ends does not interrupt the thread, which makes system calls often enough.
        IoUring::builder().setup_coop_taskrun().build(depth).map(ReadQueue)
    }

    /// Adds a read under a number. There must be room for it.
    /// SAFETY: file and buffer stay, untouched, until [`ReadQueue::pop`] has given this number.
    #[inline]
    pub(crate) unsafe fn push(&mut self, number: usize, file: RawFd, offset: u64, buffer: &mut [u8]) {
        let len = u32::try_from(buffer.len()).unwrap_or(u32::MAX);
        let read = opcode::Read::new(types::Fd(file), buffer.as_mut_ptr(), len);
        let entry = read.offset(offset).build().user_data(number as u64);
        // SAFETY: by contract.
        unsafe { self.0.submission().push(&entry) }.expect("there is an entry for each number");
    }

    #[inline]
    pub(crate) fn has_unsubmitted(&mut self) -> bool {
        !self.0.submission().is_empty()
    }

    #[inline]
    pub(crate) fn submit(&mut self) -> io::Result<usize> {
        self.0.submit()
    }

    /// The number of a read that has ended, and how many bytes it has read unless it has failed.
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<(usize, Option<usize>)> {
        let ended = self.0.completion().next()?;
        Some((ended.user_data() as usize, usize::try_from(ended.result()).ok()))
    }
}

impl AsRawFd for ReadQueue {
    #[inline]
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}
