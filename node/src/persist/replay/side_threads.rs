//! Long commands of a primary's stream run on threads of the pool, at most one for each worker, as they did at the primary.
//!
//! Invariant: a command has reserved its keys before the stream goes on. So a later command on one of them waits for it, and so does a
//! client: the result, and all that clients can read meanwhile, is that of one command after the other.
//! Invariant: the stream's thread holds the global lock shared while one of these threads works.

use super::host::{Failure, Failures, StreamHost, batch_state, local};
use crate::env::Env;
use crate::shared::{Shared, Thread};
use crossbeam::channel::{Receiver, Sender, unbounded};
use engine::stats::Stats;
use engine::{Local, Outcome, Session, Spec, execute};
use proto::resp::{Limits, Reply, parse_request};
use std::sync::Arc;
use std::time::Duration;

/// Between two attempts when keys are held. Choice: a tenth of the shortest long command.
pub(super) const PAUSE: Duration = Duration::from_micros(50);

pub(super) struct Job {
    /// Which unit of the plan it is.
    pub unit: usize,
    pub spec: &'static Spec,
    pub raw: Vec<u8>,
    pub db: u16,
}

enum Event {
    Reserved,
    Done { unit: usize, failure: Option<Failure> },
}

pub(super) struct SideThreads {
    events: (Sender<Event>, Receiver<Event>),
    /// In order.
    running: Vec<Running>,
}

/// A unit that has not ended.
struct Running {
    unit: usize,
    /// See [`stats`].
    counters: usize,
}

impl SideThreads {
    pub fn new() -> SideThreads {
        SideThreads { events: unbounded(), running: Vec::new() }
    }

    /// Returns when the command has its keys. `errors` counts commands that fail, here and below.
    pub fn begin<E: Env>(&mut self, shared: &Arc<Shared<E>>, job: Job, errors: &mut Failures) {
        while self.running.len() == shared.inboxes.len() {
            self.next_event(errors);
        }
        let is_free = |counters: &usize| self.running.iter().all(|running| running.counters != *counters);
        let (unit, counters) = (job.unit, (0..).find(is_free).expect("there are enough"));
        self.running.push(Running { unit, counters });
        let (own, events) = (shared.clone(), self.events.0.clone());
        let Ok(thread) = shared.pool.take(&shared.env) else {
            run(shared, counters, &mut local(shared), &job, &events);
            return self.join(errors);
        };
        drop(thread.call(move || {
            let mut local = local(&own);
            local.reserves_keys = true;
            run(&own, counters, &mut local, &job, &events);
        }));
        while !self.next_event(errors) && self.running.iter().any(|running| running.unit == unit) {}
    }

    /// The first unit that has not ended.
    #[inline]
    pub fn oldest(&mut self, errors: &mut Failures) -> Option<usize> {
        while !self.running.is_empty() && !self.events.1.is_empty() {
            self.next_event(errors);
        }
        self.running.first().map(|running| running.unit)
    }

    /// Waits until all commands have ended.
    pub fn join(&mut self, errors: &mut Failures) {
        while !self.running.is_empty() {
            self.next_event(errors);
        }
    }

    /// True: the last command has reserved its keys.
    fn next_event(&mut self, errors: &mut Failures) -> bool {
        let Event::Done { unit, failure } = self.events.1.recv().expect("there is a sender here") else {
            return true;
        };
        self.running.retain(|running| running.unit != unit);
        if let Some(failure) = failure {
            errors.report(failure);
        }
        false
    }
}

/// The counters with this number, which is below the number of workers.
pub(super) fn stats<E: Env>(shared: &Shared<E>, index: usize) -> &Stats {
    shared.stats_of(Thread::Replay(index))
}

fn run<E: Env>(shared: &Shared<E>, index: usize, local: &mut Local, job: &Job, events: &Sender<Event>) {
    let tell = |event| events.send(event).expect("the stream waits for its commands");
    let mut spans = Vec::new();
    parse_request(&job.raw, 0, &Limits::authenticated(usize::MAX), &mut spans, &mut None)
        .expect("parsed before");
    let args: Vec<&[u8]> = spans.iter().map(|span| span.of(&job.raw)).collect();
    let (mut session, mut out) = (Session::for_replay(), Reply::new(false));
    session.db = job.db;
    let (settings, stats) = (shared.settings(), stats(shared, index));
    let (batch_state, errors) = (batch_state(shared, &settings), stats.errors.get());
    let mut host = StreamHost { shared, on_reserved: &|| tell(Event::Reserved) };
    let mut context = batch_state.exec_context(shared, stats, local, &mut host, None);
    loop {
        context.local.ticked = (shared.env.ticks())();
        match execute(&mut context, &mut session, &Ok(job.spec), &args, None, &mut out) {
            Outcome::Done => break,
            Outcome::Busy(_) => shared.block_stream(&session.ticket),
            _ => break super::host::refuse_unfinished(stats, &mut out),
        }
    }
    tell(Event::Done {
        unit: job.unit,
        failure: (stats.errors.get() > errors).then(|| Failure::new(job.spec, &args, &out)),
    });
}
