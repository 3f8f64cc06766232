//! The threads for work that would hold up a worker or a replica's stream: long commands, scripts and queries of graphs.
//!
//! A thread does one piece of work at a time, and one is made when none is idle. So no work waits here: it may hold what other work
//! waits for. Those who use the pool limit how many pieces they have under way. The threads step back behind the workers.

use super::threads::Refused;
use super::{Env, ThreadMain};
use proto::lock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::{mpsc, oneshot};

pub(crate) struct Pool {
    idle: Arc<Mutex<Vec<Thread>>>,
    /// Further threads end with their work.
    idle_max: usize,
    /// The last thread that was asked for was refused, and the log has said so.
    was_refused: AtomicBool,
}

/// A thread that has nothing to do. It ends when this is dropped.
pub(crate) struct Thread(mpsc::UnboundedSender<(ThreadMain, Thread)>);

impl Pool {
    pub fn new(idle_max: usize) -> Pool {
        Pool { idle: Arc::default(), idle_max, was_refused: AtomicBool::new(false) }
    }

    /// `Err`: none is idle, and the system refuses a new one.
    pub fn take<E: Env>(&self, env: &E) -> Result<Thread, Refused> {
        if let Some(thread) = lock(&self.idle).pop() {
            return Ok(thread);
        }
        let spawned = spawn(env, Arc::downgrade(&self.idle), self.idle_max);
        if let (false, Err(refused)) = (self.was_refused.swap(spawned.is_err(), Relaxed), &spawned) {
            tracing::warn!("{refused}. Long commands and scripts hold up other clients for now");
        }
        spawned
    }
}

impl Thread {
    /// The thread returns to the pool afterwards.
    pub fn run(self, work: ThreadMain) {
        assert!(self.0.clone().send((work, self)).is_ok(), "a thread lasts as long as its handle");
    }

    /// As [`Thread::run`], for work that awaits nothing.
    pub fn call<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
        let (tell, told) = oneshot::channel();
        self.run(Box::new(|| Box::pin(async { _ = tell.send(work()) })));
        told
    }
}

fn spawn<E: Env>(env: &E, idle: Weak<Mutex<Vec<Thread>>>, idle_max: usize) -> Result<Thread, Refused> {
    let ((send, mut orders), own) = (mpsc::unbounded_channel::<(ThreadMain, Thread)>(), env.clone());
    let main: ThreadMain = Box::new(move || {
        Box::pin(async move {
            own.step_back();
            while let Some((work, thread)) = orders.recv().await {
                work().await;
                let Some(idle) = idle.upgrade() else { return };
                let mut idle = lock(&idle);
                if idle.len() < idle_max {
                    idle.push(thread);
                }
            }
        })
    });
    env.try_spawn_plain_thread("pool", main).map(|()| Thread(send))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Real;

    #[test]
    fn no_work_waits_for_other_work_and_idle_threads_are_used_again() {
        let (pool, env) = (Pool::new(1), Real::new(Arc::new(storage::MemDisk::new())));
        let (both, id) = (Arc::new(std::sync::Barrier::new(2)), || std::thread::current().id());
        let calls = [both.clone(), both]
            .map(|both| pool.take(&env).ok().unwrap().call(move || (both.wait(), id()).1));
        let ids = calls.map(|call| call.blocking_recv().unwrap());
        while lock(&pool.idle).is_empty() {
            std::thread::yield_now();
        }
        assert!(ids.contains(&pool.take(&env).ok().unwrap().call(id).blocking_recv().unwrap()));
    }
}
