//! The order of a graph's writers. A job that writes has the graph's turn, and other writes queue behind it.
//!
//! The turn only saves work: a swap checks the version in any case. It goes by the name of the key, which need not exist yet.

use proto::lock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

type Name = (u16, Vec<u8>);

#[derive(Default)]
pub(super) struct Turns {
    queues: Mutex<BTreeMap<Name, Queue>>,
    has_any: AtomicBool,
}

#[derive(Default)]
struct Queue {
    /// The first has the turn.
    writers: BTreeMap<u64, Option<Waker>>,
    /// The first has taken its version. Until then new short writes pass, or a busy graph's queue would never empty.
    is_in_use: bool,
}

/// A place in a graph's queue, until it is dropped.
pub(super) struct Turn {
    turns: Arc<Turns>,
    name: Name,
    number: u64,
}

impl Turns {
    /// Whether a write now would make a job begin again. The key is locked.
    pub fn is_in_use(&self, db: u16, key: &[u8]) -> bool {
        self.has_any.load(Ordering::Relaxed)
            && lock(&self.queues).get(&(db, key.to_vec())).is_some_and(|queue| queue.is_in_use)
    }

    pub fn join(self: &Arc<Self>, db: u16, key: &[u8]) -> Turn {
        let (mut queues, name) = (lock(&self.queues), (db, key.to_vec()));
        let writers = &mut queues.entry(name.clone()).or_default().writers;
        let number = writers.last_key_value().map_or(0, |(last, _)| last + 1);
        writers.insert(number, None);
        self.has_any.store(true, Ordering::Relaxed);
        Turn { turns: self.clone(), name, number }
    }
}

impl Turn {
    /// Keeps other writes out from now on. The key is locked. False: another is first.
    pub fn try_use(&self) -> bool {
        self.with_queue(|queue, is_first| {
            queue.is_in_use |= is_first;
            is_first
        })
    }

    /// Ready when it is the first.
    pub fn poll(&self, waker: &Waker) -> Poll<()> {
        self.with_queue(|queue, is_first| {
            queue.writers.insert(self.number, (!is_first).then(|| waker.clone()));
            if is_first { Poll::Ready(()) } else { Poll::Pending }
        })
    }

    fn with_queue<T>(&self, change: impl FnOnce(&mut Queue, bool) -> T) -> T {
        let mut queues = lock(&self.turns.queues);
        let queue = queues.get_mut(&self.name).expect("it stands there");
        let is_first = queue.writers.keys().next() == Some(&self.number);
        let result = change(queue, is_first);
        if queue.writers.is_empty() {
            queues.remove(&self.name);
            self.turns.has_any.store(!queues.is_empty(), Ordering::Relaxed);
        }
        result
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let next = self.with_queue(|queue, is_first| {
            queue.writers.remove(&self.number);
            queue.is_in_use &= !is_first;
            queue.writers.values_mut().next()?.take()
        });
        next.into_iter().for_each(Waker::wake);
    }
}
