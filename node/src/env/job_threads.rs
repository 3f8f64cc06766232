//! The threads for long queries of graphs. They are made when they are first needed, step back behind the workers, and end with the node.

use super::Env;
use engine::Error;
use std::sync::atomic::AtomicUsize;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};

type Work = Box<dyn FnOnce() + Send>;
/// It has one piece of work at a time.
type Inbox = mpsc::UnboundedSender<Work>;

pub(crate) struct JobThreads {
    pub max: usize,
    /// Jobs that wait for a thread or for their graph.
    pub waiting: AtomicUsize,
    free: Semaphore,
    idle: Mutex<Vec<Inbox>>,
}

/// A thread that has nothing else to do.
pub(crate) struct JobThread<'a> {
    all: &'a JobThreads,
    inbox: Inbox,
    _permit: SemaphorePermit<'a>,
}

impl JobThreads {
    pub fn new(max: usize) -> JobThreads {
        JobThreads { max, waiting: AtomicUsize::new(0), free: Semaphore::new(max), idle: Mutex::default() }
    }

    /// Callers get theirs in the order in which they have asked. `Err`: the system refuses a new one.
    pub async fn take<E: Env>(&self, env: &E) -> Result<JobThread<'_>, Error> {
        let _permit = self.free.acquire().await.expect("it is never closed");
        let idle = self.idle().pop();
        Ok(JobThread { all: self, inbox: idle.map_or_else(|| spawn(env), Ok)?, _permit })
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Inbox>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl JobThread<'_> {
    /// `None`: the thread has ended.
    pub async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let (tell, told) = oneshot::channel();
        self.inbox.send(Box::new(move || drop(tell.send(work())))).ok()?;
        let result = told.await.ok()?;
        self.all.idle().push(self.inbox);
        Some(result)
    }
}

fn spawn<E: Env>(env: &E) -> Result<Inbox, Error> {
    let ((inbox, mut orders), own) = (mpsc::unbounded_channel::<Work>(), env.clone());
    let main = async move {
        own.step_back();
        while let Some(work) = orders.recv().await {
            work();
        }
    };
    let spawned = env.try_spawn_plain_thread("graph", Box::new(move || Box::pin(main)));
    spawned.map(|()| inbox).map_err(|refused| Error::err(&refused.to_string()))
}
