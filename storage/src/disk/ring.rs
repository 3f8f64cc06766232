//! Reads that the kernel carries out while their thread goes on: io_uring.
//!
//! Invariant: the buffer and the file of a read live until the kernel has reported its end.

use super::Extent;
use crate::os::ReadQueue;
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, RawFd};

/// Reads in progress at a time. Choice: flash is at its best with fewer, and a disk's queue has room for these.
const DEPTH: u32 = 128;
/// Reads that wait for their turn behind those. More are refused.
const WAITING_MAX: usize = 4096;

/// Reads of one thread, each with a `T` that says what it is for. Its descriptor is readable when a read has ended.
pub struct Ring<T> {
    ring: ReadQueue,
    /// By the number that the kernel gives back.
    reads: Vec<Option<Read<T>>>,
    free: Vec<usize>,
    waiting: VecDeque<(Extent, T)>,
}

struct Read<T> {
    purpose: T,
    extent: Extent,
    buffer: Vec<u8>,
}

impl<T> Ring<T> {
    /// `Err`: the kernel is not Linux 5.19 or later, or forbids io_uring.
    pub fn new() -> io::Result<Ring<T>> {
        Ok(Ring {
            ring: ReadQueue::new(DEPTH)?,
            reads: (0..DEPTH).map(|_| None).collect(),
            free: (0..DEPTH as usize).collect(),
            waiting: VecDeque::new(),
        })
    }

    /// Adds a read, which begins with [`Ring::submit`]. `Err`: the ring is full, or cannot read that file.
    pub fn push(&mut self, extent: Extent, purpose: T) -> Result<(), T> {
        if extent.file.fd().is_none() || self.waiting.len() >= WAITING_MAX {
            return Err(purpose);
        }
        match self.free.pop() {
            Some(number) => self.prepare(number, extent, purpose),
            None => self.waiting.push_back((extent, purpose)),
        }
        Ok(())
    }

    fn prepare(&mut self, number: usize, extent: Extent, purpose: T) {
        let (fd, offset) = (extent.file.fd().expect("push has looked").as_raw_fd(), extent.offset);
        let buffer = vec![0; extent.len];
        let read = self.reads[number].insert(Read { purpose, extent, buffer });
        // SAFETY: buffer and file stay in `reads`, untouched, until `pop` has seen the end of this read. `drop` leaks them.
        unsafe { self.ring.push(number, fd, offset, &mut read.buffer) };
    }

    /// Whether there are reads for [`Ring::submit`].
    pub fn has_unsubmitted(&mut self) -> bool {
        self.ring.has_unsubmitted()
    }
    /// Begins the reads that were added, with one system call. Those that the kernel does not take now stay for the next call.
    pub fn submit(&mut self) {
        _ = self.try_submit();
    }
    /// As [`Ring::submit`]. `Err`: the kernel will take none, now or later.
    pub fn try_submit(&mut self) -> io::Result<()> {
        use io::ErrorKind::{Interrupted, OutOfMemory, ResourceBusy, WouldBlock};
        match self.has_unsubmitted().then(|| self.ring.submit()) {
            Some(Err(error))
                if !matches!(error.kind(), Interrupted | OutOfMemory | ResourceBusy | WouldBlock) =>
            {
                Err(error)
            }
            _ => Ok(()),
        }
    }
    /// Gives up all reads, so that they can be done in another way. Nothing else may be called afterwards.
    pub fn give_up(&mut self) -> Vec<T> {
        let begun = self.reads.drain(..).flatten().map(|read| {
            // The kernel may still write there.
            std::mem::forget(read.buffer);
            read.purpose
        });
        begun.chain(self.waiting.drain(..).map(|(_, purpose)| purpose)).collect()
    }

    /// A read that has ended, with its bytes unless it has failed or was short. One that has waited takes its place.
    pub fn pop(&mut self) -> Option<(T, Option<Vec<u8>>)> {
        let (number, len) = self.ring.pop()?;
        let Read { purpose, extent, buffer } = self.reads[number].take().expect("a read ends once");
        match self.waiting.pop_front() {
            Some((extent, purpose)) => self.prepare(number, extent, purpose),
            None => self.free.push(number),
        }
        Some((purpose, (len == Some(extent.len)).then_some(buffer)))
    }
}

impl<T> AsRawFd for Ring<T> {
    fn as_raw_fd(&self) -> RawFd {
        self.ring.as_raw_fd()
    }
}

impl<T> Drop for Ring<T> {
    fn drop(&mut self) {
        // The kernel may still write there, and a disk that hangs must not keep the thread from ending.
        self.reads.drain(..).flatten().for_each(|read| std::mem::forget(read.buffer));
    }
}
