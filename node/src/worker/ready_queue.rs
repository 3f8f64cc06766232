//! What a worker is woken for: connections that have something to do, and messages.
//!
//! A worker polls its connections itself: a task of the runtime for each would cost a small command a tenth more. Whoever
//! wakes a connection, from whatever thread, puts its place into the worker's queue; the first one in wakes the worker.
//!
//! Invariant: a thread that wakes a connection or the worker after the worker looked also wakes the worker's task.

use crate::client::inbox::WorkerWaker;
use proto::lock;
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

/// The connections of a worker that have something to do, in the order in which they were woken.
pub(super) struct ReadyQueue {
    worker: Arc<WorkerWaker>,
    queue: Mutex<Queue>,
}

/// No longer than there are places: each stands in it once.
#[derive(Default)]
struct Queue {
    places: Vec<u32>,
    is_in: Vec<bool>,
}

impl ReadyQueue {
    pub fn new(worker: Arc<WorkerWaker>) -> Arc<ReadyQueue> {
        Arc::new(ReadyQueue { worker, queue: Mutex::default() })
    }

    /// Wakes the connection at a place.
    pub fn waker(self: &Arc<Self>, place: u32) -> Waker {
        let is_in = &mut lock(&self.queue).is_in;
        let len = is_in.len().max(place as usize + 1);
        is_in.resize(len, false);
        Arc::new(Caller { ready: self.clone(), place }).into()
    }

    fn call(&self, place: u32) {
        let mut queue = lock(&self.queue);
        if std::mem::replace(&mut queue.is_in[place as usize], true) {
            return;
        }
        queue.places.push(place);
        let is_first = queue.places.len() == 1;
        drop(queue);
        if is_first {
            self.worker.wake();
        }
    }

    /// Moves the queue into `places`, which is empty. A place may have another connection by now.
    pub fn take(&self, places: &mut Vec<u32>) {
        debug_assert!(places.is_empty());
        let queue = &mut *lock(&self.queue);
        std::mem::swap(&mut queue.places, places);
        places.iter().for_each(|&place| queue.is_in[place as usize] = false);
    }
}

/// A connection, as the thread that wakes it sees it.
struct Caller {
    ready: Arc<ReadyQueue>,
    place: u32,
}

impl Wake for Caller {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }
    fn wake_by_ref(self: &Arc<Self>) {
        self.ready.call(self.place);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Context;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn taken(ready: &ReadyQueue) -> Vec<u32> {
        let mut places = Vec::new();
        ready.take(&mut places);
        places
    }

    #[test]
    fn each_stands_in_the_queue_once_and_the_first_rings() {
        let (worker, count) = (Arc::new(WorkerWaker::default()), Arc::new(Count::default()));
        let ready = ReadyQueue::new(worker.clone());
        let waker = Waker::from(count.clone());
        let mut cx = Context::from_waker(&waker);
        let [a, b] = [1, 0].map(|place| ready.waker(place));
        assert!(worker.poll(&mut cx).is_pending());
        a.wake_by_ref();
        b.wake_by_ref();
        a.wake();
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        assert!(worker.poll(&mut cx).is_ready() && worker.poll(&mut cx).is_pending());
        assert_eq!(taken(&ready), [1, 0]);
        b.wake();
        assert_eq!(taken(&ready), [0]);
        assert_eq!(count.0.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn no_call_from_another_thread_is_lost() {
        const ROUNDS: usize = 2_000;
        let worker = Arc::new(WorkerWaker::default());
        let ready = ReadyQueue::new(worker.clone());
        let answers = Arc::new(AtomicUsize::new(0));
        let callers = [0, 1].map(|place| {
            let (waker, answers) = (ready.waker(place), answers.clone());
            std::thread::spawn(move || {
                for round in 0..ROUNDS {
                    waker.wake_by_ref();
                    while answers.load(Ordering::Acquire) >> (32 * place) & 0xffff_ffff <= round {
                        std::thread::yield_now();
                    }
                }
            })
        });
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let mut left = 2 * ROUNDS;
            while left > 0 {
                std::future::poll_fn(|cx| worker.poll(cx)).await;
                for place in taken(&ready) {
                    answers.fetch_add(1 << (32 * place), Ordering::AcqRel);
                    left -= 1;
                }
            }
        });
        callers.into_iter().for_each(|c| c.join().unwrap());
    }
}
