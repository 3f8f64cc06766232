//! Long queries of graphs on threads of the pool. They take turns at a limited number of places.

use super::Env;
use super::job_places::{Place, Places};
use super::pool::{Pool, Thread};
use engine::Error;
use proto::Mono;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

/// A query that has run so long gives way to others. Choice: ordinary queries end sooner, and so run in the order of their arrival.
const TURN: Duration = Duration::from_millis(100);
/// Between two looks at the queue.
const LOOK: Duration = Duration::from_millis(1);
/// Between two looks at whether a query that waits is still wanted.
pub(crate) const WAITING_LOOK: Duration = Duration::from_millis(50);

pub(crate) struct JobThreads {
    pub max: usize,
    /// Jobs that wait for a place or for their graph.
    pub waiting: AtomicUsize,
    places: Arc<Places>,
}

/// A thread that has nothing else to do.
pub(crate) struct JobThread {
    places: Arc<Places>,
    thread: Thread,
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
        JobThreads { max, waiting: AtomicUsize::new(0), places: Places::new(max) }
    }

    /// `Err`: the system refuses a new one.
    pub async fn take<E: Env>(&self, env: &E, pool: &Pool, user_id: u64) -> Result<JobThread, Error> {
        let place = self.places.ask(user_id).await.expect("the queue forgets nobody");
        let thread = pool.take(env).map_err(|refused| Error::err(&refused.to_string()))?;
        Ok(JobThread { places: self.places.clone(), thread, place, user_id })
    }
}

impl JobThread {
    /// `None`: the thread has ended.
    pub async fn run<T: Send + 'static>(
        self,
        now: Mono,
        work: impl FnOnce(&mut Running) -> T + Send + 'static,
    ) -> Option<T> {
        let JobThread { places, thread, place, user_id } = self;
        let mut running = Running { places, place: Some(place), user_id, next_look: now + TURN };
        // The next query gets the place when this one is back.
        let (result, _running) = thread.call(move || (work(&mut running), running)).await.ok()?;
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
