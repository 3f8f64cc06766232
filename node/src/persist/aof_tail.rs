//! The end of the append-only file, where it is written.
//!
//! Without `appendfsync always` a worker writes it before it sends the replies of a batch: then the kernel has every write
//! that was answered, and a process that is killed loses none. Where the disk is busy, or a sync is in progress, the worker
//! goes on with other clients: the log's task writes, and the replies wait for it.
//!
//! Invariant: a reply leaves when the file has its write (`appendfsync always`: when it is durable).
//! Invariant: no worker waits for the disk but in the write itself.

use super::aof_times::{Clock, Times};
use proto::{Offset, lock};
use replication::feed::{Reader, Wake};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;
use storage::disk::DiskFile;
use tokio::sync::Notify;

/// Bytes written at a time. Choice: a few milliseconds of a disk, so that orders do not wait long.
const WRITE_BYTES_MAX: usize = 4 << 20;
/// Looks at a file that another worker writes, before the log's task is asked. Choice: some tens of microseconds, as long as
/// a batch takes to be written.
const LOOKS_MAX: u32 = 2000;

/// See the module's head.
#[derive(Default)]
pub struct LogTail {
    open: Mutex<Option<Open>>,
    /// Workers write.
    is_direct: AtomicBool,
    /// `aof-timestamp-enabled`.
    pub(crate) has_times: AtomicBool,
    /// A write failed; the log's task has not seen it yet.
    pub(super) failure: Mutex<Option<Trouble>>,
    /// The log's task wants to hear of the next write.
    pub(super) is_write_awaited: AtomicBool,
    /// For the log's task: there is something to do.
    pub(super) bell: Notify,
    /// With `appendfsync always` a thread that has synced waits for the next write, and is rung in the place of the log's task.
    syncer: Mutex<Syncer>,
    syncer_bell: Condvar,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Syncer {
    #[default]
    Absent,
    Listening,
    Rung,
}

struct Open {
    file: Box<dyn DiskFile>,
    reader: Reader,
    /// What comes behind this offset belongs into the next file.
    pub(super) end: u64,
    times: Times,
    clock: Clock,
}

/// Why a write was not made.
#[derive(Debug)]
pub(super) enum Trouble {
    /// Nothing of it is in the file: it may be tried again.
    Again(io::Error),
    /// It is not known what the file holds.
    Lost(io::Error),
}

/// The log's reader is woken by the thread that wants something written, not by each unit.
pub(super) struct Nobody;

impl Wake for Nobody {
    fn wake(&self) {}
}

/// What attaches the log's reader to the feed.
pub(super) fn wake() -> std::sync::Arc<dyn Wake> {
    std::sync::Arc::new(Nobody)
}

impl LogTail {
    fn open(&self) -> MutexGuard<'_, Option<Open>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Goes on with this file where the reader stands.
    pub(super) fn begin(&self, file: Box<dyn DiskFile>, reader: Reader, clock: Clock) {
        let times = Times { until: reader.position().0, last_s: None };
        *self.open() = Some(Open { file, reader, end: u64::MAX, times, clock });
    }
    pub(super) fn close(&self) {
        self.set_direct(false);
        *self.open() = None;
        *self.failure() = None;
    }

    /// Whether workers write.
    pub(super) fn set_direct(&self, is_direct: bool) {
        self.is_direct.store(is_direct, Ordering::Release);
    }
    pub(super) fn take_failure(&self) -> Option<Trouble> {
        self.failure().take()
    }
    pub(super) fn failure(&self) -> MutexGuard<'_, Option<Trouble>> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What comes behind `at` is not written before [`LogTail::switch`]. The global lock is held exclusively, and nothing
    /// behind it has been.
    pub(super) fn end_at(&self, at: u64) {
        if let Some(open) = &mut *self.open() {
            assert!(open.reader.position().0 <= at, "the file has more than the snapshot's instant");
            open.end = at;
        }
    }
    /// Goes on in another file; returns the old one.
    pub(super) fn switch(&self, file: Box<dyn DiskFile>) -> Option<Box<dyn DiskFile>> {
        let mut place = self.open();
        let open = place.as_mut()?;
        open.end = u64::MAX;
        open.times.last_s = None;
        Some(std::mem::replace(&mut open.file, file))
    }

    /// Up to where the file has the feed, and its length.
    pub(super) fn position(&self) -> Option<(u64, u64)> {
        self.open().as_ref().map(|open| (open.reader.position().0, open.file.len()))
    }
    /// Makes durable what is written by now, while others go on writing. Returns up to where that has the feed.
    pub(super) fn sync(&self) -> (u64, io::Result<()>) {
        let mut place = self.open();
        let Some(open) = place.as_mut() else { return (0, Err(io::Error::other("the log has ended"))) };
        let at = open.reader.position().0;
        match open.file.another() {
            Ok(mut file) => {
                drop(place);
                (at, file.sync())
            }
            // A file of one handle: writes wait.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => (at, open.file.sync()),
            Err(error) => (at, Err(error)),
        }
    }

    /// Writes what has come, about [`WRITE_BYTES_MAX`] of it, and with `is_synced` makes it durable. Returns up to where the
    /// file has the feed; of a log that has ended nothing.
    pub(super) fn write(&self, is_synced: bool) -> Result<Option<u64>, Trouble> {
        match &mut *self.open() {
            Some(open) => open.write(is_synced, &self.has_times).map(Some),
            None => Ok(None),
        }
    }

    pub(super) fn write_directly(&self) -> Option<Result<u64, Trouble>> {
        for _ in 0..LOOKS_MAX {
            if !self.is_direct.load(Ordering::Acquire) {
                return None;
            }
            match self.open.try_lock() {
                Ok(mut place) => return place.as_mut().map(|open| open.write(false, &self.has_times)),
                Err(TryLockError::WouldBlock) => std::hint::spin_loop(),
                Err(TryLockError::Poisoned(_)) => return None,
            }
        }
        None
    }

    /// Whether the log's task is rung when a worker has written: it then has something to sync.
    pub(super) fn await_write(&self, is_awaited: bool) {
        self.is_write_awaited.store(is_awaited, Ordering::SeqCst);
    }
    /// Something stands in the feed that no worker will write.
    pub fn ring(&self) {
        let mut syncer = lock(&self.syncer);
        if *syncer == Syncer::Absent {
            drop(syncer);
            self.bell.notify_one();
        } else if std::mem::replace(&mut *syncer, Syncer::Rung) == Syncer::Listening {
            drop(syncer);
            self.syncer_bell.notify_one();
        }
    }

    /// Calls `sync` now, and again whenever there is more to write, until it returns false or nothing comes for `patience`.
    pub(super) fn sync_repeatedly(&self, patience: Duration, mut sync: impl FnMut() -> bool) {
        *lock(&self.syncer) = Syncer::Listening;
        while sync() {
            let is_waiting = |syncer: &mut Syncer| *syncer == Syncer::Listening;
            let waited = self.syncer_bell.wait_timeout_while(lock(&self.syncer), patience, is_waiting);
            let (mut syncer, _) = waited.unwrap_or_else(PoisonError::into_inner);
            if std::mem::replace(&mut *syncer, Syncer::Listening) != Syncer::Rung {
                break;
            }
        }
        if std::mem::take(&mut *lock(&self.syncer)) == Syncer::Rung {
            self.bell.notify_one();
        }
    }
}

impl Open {
    pub(super) fn write(&mut self, is_synced: bool, has_times: &AtomicBool) -> Result<u64, Trouble> {
        let position = self.reader.position().0;
        let (mut times, mut line, mut until) = (self.times, None, self.end);
        if has_times.load(Ordering::Relaxed) {
            line = times.line(position, self.reader.feed().committed_end().0.min(self.end), &self.clock);
            until = times.until.max(position);
        }
        let max = usize::try_from(until - position).unwrap_or(usize::MAX).min(WRITE_BYTES_MAX);
        let gone = |_| Trouble::Lost(io::Error::other("the feed began anew"));
        let pieces = if self.end == position { Vec::new() } else { self.reader.pieces(max).map_err(gone)? };
        let before = self.file.len();
        let begun = line.map_or(Ok(()), |line| self.file.write(line.as_bytes()));
        if let Err(error) = begun.and_then(|()| pieces.iter().try_for_each(|piece| self.file.write(piece))) {
            // Half a unit must not stand before the next try.
            return Err(match self.file.truncate(before) {
                Ok(()) => Trouble::Again(error),
                Err(error) => Trouble::Lost(error),
            });
        }
        let end = position + pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        if is_synced && end > position {
            self.file.sync().map_err(Trouble::Lost)?;
        }
        if end > position && end - position < WRITE_BYTES_MAX as u64 {
            times.until = end;
        }
        self.times = times;
        self.reader.advance(Offset(end));
        Ok(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_ring_reaches_the_thread_that_syncs_or_else_the_task() {
        let (tail, mut syncs) = (LogTail::default(), 0);
        let is_task_rung = || tail.bell.notified().now_or_never().is_some();
        tail.sync_repeatedly(Duration::ZERO, || {
            syncs += 1;
            if syncs < 3 {
                tail.ring();
            }
            true
        });
        assert_eq!((syncs, is_task_rung()), (3, false));
        tail.sync_repeatedly(Duration::ZERO, || {
            tail.ring();
            false
        });
        assert!(is_task_rung(), "the thread has ended without that write");
        tail.ring();
        assert!(is_task_rung());
    }
}
