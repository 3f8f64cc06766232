//! A worker reads small values from flash through an io_uring of its own, which saves the hand-over to a thread and back.
//!
//! A task beside the worker's loop submits what a batch has asked for and takes what has arrived. The loop knows nothing of it.
//! A read that fails goes to the reader threads, which try again and report the error.

use super::Worker;
use crate::cold::reads::Arrived;
use crate::env::Env;
use crate::env::task::spawn_local;
use proto::Mono;
use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use storage::Wanted;
use storage::disk::Ring;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::task::JoinHandle;

/// See the module's head. The ring is made for the first read.
#[derive(Default)]
pub(super) enum ColdRing {
    #[default]
    Unused,
    Refused,
    Open(Rc<RefCell<Reads>>, JoinHandle<()>),
}

pub(super) struct Reads {
    /// Each with the time at which it was asked for.
    ring: AsyncFd<Ring<(Wanted, Mono)>>,
    task: Option<Waker>,
    has_failed: bool,
}

impl ColdRing {
    /// Has a value read and brought to [`Worker::take_value`]. `Err`: it has to be read in another way.
    pub(super) fn read<E: Env>(&mut self, worker: &Rc<Worker<E>>, wanted: Wanted) -> Result<(), Wanted> {
        let shared = &worker.shared;
        if !wanted.is_small() || !crate::cold::uses_io_uring(shared) {
            return Err(wanted);
        }
        let tier = shared.engine.keyspace.tier().expect("the value is there");
        let Some(extent) = tier.store().locate(wanted.place()) else { return Err(wanted) };
        if let ColdRing::Unused = self {
            *self = ColdRing::open(Rc::downgrade(worker));
        }
        let ColdRing::Open(reads, _) = self else { return Err(wanted) };
        let reads = &mut *reads.borrow_mut();
        if reads.has_failed {
            return Err(wanted);
        }
        reads.ring.get_mut().push(extent, (wanted, shared.env.now().mono)).map_err(|(wanted, _)| wanted)?;
        reads.task.take().into_iter().for_each(Waker::wake);
        Ok(())
    }

    fn open<E: Env>(worker: Weak<Worker<E>>) -> ColdRing {
        // SAFETY: the ring owns its descriptor, and is never replaced by another.
        let register = |ring| Ok(unsafe { AsyncFd::register_with_interest(ring, Interest::READABLE) }?);
        let reads = match Ring::new().and_then(register) {
            Ok(ring) => Rc::new(RefCell::new(Reads { ring, task: None, has_failed: false })),
            Err(error) => {
                tracing::warn!("A worker got no io_uring, so threads read cold-dir for it: {error}");
                return ColdRing::Refused;
            }
        };
        let polled = reads.clone();
        let task = poll_fn(move |cx| {
            worker.upgrade().map_or(Poll::Ready(()), |worker| polled.borrow_mut().poll(&worker, cx))
        });
        ColdRing::Open(reads, spawn_local(task))
    }
}

impl Drop for ColdRing {
    fn drop(&mut self) {
        if let ColdRing::Open(_, task) = self {
            task.abort();
        }
    }
}

impl Reads {
    fn poll<E: Env>(&mut self, worker: &Worker<E>, cx: &mut Context<'_>) -> Poll<()> {
        self.task.get_or_insert_with(|| cx.waker().clone());
        if let Err(error) = self.ring.get_mut().try_submit() {
            tracing::warn!("A worker's io_uring has failed, so threads read cold-dir for it: {error}");
            for (wanted, _) in self.ring.get_mut().give_up() {
                worker.shared.cold.readers.ask(wanted, worker.inbox.clone());
            }
            self.has_failed = true;
            return Poll::Ready(());
        }
        // What ends from here on wakes this task again.
        while let Poll::Ready(Ok(mut ready)) = self.ring.poll_read_ready(cx) {
            ready.clear_ready();
        }
        let (shared, now) = (&worker.shared, worker.shared.env.now().mono);
        let tier = shared.engine.keyspace.tier().expect("there is a store");
        while let Some(((wanted, asked), bytes)) = self.ring.get_mut().pop() {
            shared.cold.readers.note(asked, now);
            match bytes.and_then(|bytes| tier.fetch_from(&wanted, &bytes)) {
                None => shared.cold.readers.ask(wanted, worker.inbox.clone()),
                value => worker.take_value(Arrived { wanted, value }),
            }
        }
        if self.ring.get_mut().has_unsubmitted() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}
