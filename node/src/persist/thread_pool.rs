//! Threads that share the work of loading, or of a primary's stream, with the thread that reads it. With that one they are as many as
//! the node has workers.

use crate::env::Env;
use crate::shared::Shared;
use rayon_core::{ThreadBuilder, ThreadPoolBuilder};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

/// The threads are made when they are first needed, and end when this is dropped.
#[derive(Default)]
pub(super) struct ThreadPool {
    /// `Some(None)`: there are none to be had.
    threads: Option<Option<rayon_core::ThreadPool>>,
}

impl ThreadPool {
    /// Calls `work` for each task, in any order, and returns the results in the order of the tasks. `work` also gets the number of its
    /// thread, which is below the number of workers.
    pub fn map<E: Env, T: Sync, R: Send>(
        &mut self,
        shared: &Shared<E>,
        tasks: &[T],
        work: impl Fn(usize, &T) -> R + Sync,
    ) -> Vec<R> {
        let count = shared.inboxes.len().min(tasks.len()).max(1);
        let is_taken: Vec<_> = tasks.iter().map(|_| AtomicBool::new(false)).collect();
        // A thread begins with the same tasks in each call, whose data its cache may still have. Then it helps the others.
        let take_tasks = |thread: usize, done: &mut Vec<(usize, R)>| {
            let numbers = (thread..tasks.len()).step_by(count).chain((0..tasks.len()).rev());
            let untaken = numbers.filter(|number| !is_taken[*number].swap(true, Ordering::Relaxed));
            done.extend(untaken.map(|number| (number, work(thread, &tasks[number]))));
        };
        let mut done: Vec<_> = (0..count).map(|_| Vec::new()).collect();
        let (own, others) = done.split_first_mut().expect("at least one");
        match self.threads.get_or_insert_with(|| start(shared)) {
            None => take_tasks(0, own),
            Some(threads) => threads.in_place_scope(|scope| {
                for (thread, done) in (1..).zip(others) {
                    let take_tasks = &take_tasks;
                    scope.spawn(move |_| take_tasks(thread, done));
                }
                take_tasks(0, own);
            }),
        }
        let mut done: Vec<_> = done.into_iter().flatten().collect();
        done.sort_unstable_by_key(|(number, _)| *number);
        done.into_iter().map(|(_, result)| result).collect()
    }
}

fn start<E: Env>(shared: &Shared<E>) -> Option<rayon_core::ThreadPool> {
    let count = shared.inboxes.len() - 1;
    if count == 0 || !shared.env.has_side_threads() {
        return None;
    }
    let spawn = |thread: ThreadBuilder| {
        let name = format!("apply-{}", thread.index() + 1);
        let spawned = shared.env.try_spawn_thread(&name, Box::new(|| Box::pin(async { thread.run() })));
        spawned.map_err(|refused| io::Error::other(refused.to_string()))
    };
    let built = ThreadPoolBuilder::new().num_threads(count).spawn_handler(spawn).build();
    built.inspect_err(|error| tracing::warn!("{error}. Data are loaded and applied on one thread")).ok()
}
