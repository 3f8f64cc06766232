//! The threads for long queries of graphs. They are made when they are first needed, and step back behind the workers.

use super::Env;
use super::job_places::{Place, Places};
use engine::Error;
use proto::Mono;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// A query that has run so long gives way to others. Choice: ordinary queries end sooner, and so run in the order of their arrival.
const TURN: Duration = Duration::from_millis(100);
/// Between two looks at the queue.
const LOOK: Duration = Duration::from_millis(1);
/// Between two looks at whether a query that waits is still wanted.
pub(crate) const WAITING_LOOK: Duration = Duration::from_millis(50);

type Work = Box<dyn FnOnce() + Send>;
/// It has one piece of work at a time.
type Inbox = mpsc::UnboundedSender<Work>;

pub(crate) struct JobThreads {
    pub max: usize,
    /// Jobs that wait for a place or for their graph.
    pub waiting: AtomicUsize,
    places: Arc<Places>,
    idle: Mutex<Vec<Inbox>>,
}

/// A thread that has nothing else to do.
pub(crate) struct JobThread<'a> {
    all: &'a JobThreads,
    inbox: Inbox,
    place: Place,
    user_id: u64,
}

/// A query's place while it runs.
pub(crate) struct Running {
    places: Arc<Places>,
    /// `None`: it has stopped waiting, and is about to fail.
    place: Option<Place>,
    user_id: u64,
    next_look: Mono,
}

impl JobThreads {
    pub fn new(max: usize) -> JobThreads {
        JobThreads { max, waiting: AtomicUsize::new(0), places: Places::new(max), idle: Mutex::default() }
    }

    /// `Err`: the system refuses a new one.
    pub async fn take<E: Env>(&self, env: &E, user_id: u64) -> Result<JobThread<'_>, Error> {
        let place = self.places.ask(user_id).await.expect("the queue forgets nobody");
        let idle = self.idle().pop();
        Ok(JobThread { all: self, inbox: idle.map_or_else(|| spawn(env), Ok)?, place, user_id })
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Inbox>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl JobThread<'_> {
    /// `None`: the thread has ended.
    pub async fn run<T: Send + 'static>(
        self,
        now: Mono,
        work: impl FnOnce(&mut Running) -> T + Send + 'static,
    ) -> Option<T> {
        let (tell, told) = oneshot::channel();
        let (places, place) = (self.all.places.clone(), Some(self.place));
        let mut running = Running { places, place, user_id: self.user_id, next_look: now + TURN };
        self.inbox.send(Box::new(move || drop(tell.send((work(&mut running), running))))).ok()?;
        // The next query gets the place when this thread is idle.
        let (result, _running) = told.await.ok()?;
        let mut idle = self.all.idle();
        if idle.len() < self.all.max {
            idle.push(self.inbox);
        }
        Some(result)
    }
}

impl Running {
    pub fn must_give_way(&mut self, now: Mono) -> bool {
        if now < self.next_look {
            return false;
        }
        self.next_look = now + LOOK;
        self.places.is_wanted()
    }

    /// Blocks until the query has a place again, or is no longer wanted.
    pub fn give_way<E: Env>(&mut self, env: &E, is_wanted: impl Fn() -> bool) {
        let Some(place) = self.place.take() else { return };
        let given = self.places.give_way(place, self.user_id);
        while self.place.is_none() && is_wanted() {
            self.place = given.recv_timeout(WAITING_LOOK).ok();
        }
        self.next_look = env.now().mono + TURN;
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
