//! Long commands of a primary's stream run on threads of their own, one for each worker, as they did at the primary.
//!
//! Invariant: a command has reserved its keys before the stream goes on. So a later command on one of them waits for it, and so does a
//! client: the result, and all that clients can read meanwhile, is that of one command after the other.
//! Invariant: the stream's thread holds the global lock shared while one of these threads works.

use super::host::{Failures, StreamHost, batch_state, local, report};
use crate::env::Env;
use crate::shared::Shared;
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
    /// With the reply, if that is an error.
    Done {
        unit: usize,
        failure: Option<(&'static Spec, Reply)>,
    },
}

/// The threads are made when they are first needed, and end when this is dropped.
pub(super) struct SideThreads {
    jobs: (Sender<Job>, Receiver<Job>),
    events: (Sender<Event>, Receiver<Event>),
    threads: usize,
    /// The last thread that was asked for was refused, and the log has said so.
    was_refused: bool,
    /// Units that have not ended, in order.
    running: Vec<usize>,
}

impl SideThreads {
    pub fn new() -> SideThreads {
        SideThreads {
            jobs: unbounded(),
            events: unbounded(),
            threads: 0,
            was_refused: false,
            running: Vec::new(),
        }
    }

    /// Returns when the command has its keys. `errors` counts commands that fail, here and below.
    pub fn begin<E: Env>(&mut self, shared: &Arc<Shared<E>>, job: Job, errors: &mut Failures) {
        while self.running.len() == shared.inboxes.len() {
            self.next_event(errors);
        }
        if self.running.len() == self.threads && !self.spawn(shared) {
            // It runs here, when the others have ended and their counters are free.
            self.join(errors);
            self.running.push(job.unit);
            run(shared, 0, &mut local(shared), &job, &self.events.0);
            return self.join(errors);
        }
        let unit = job.unit;
        self.running.push(unit);
        self.jobs.0.send(job).expect("there is a receiver here");
        while !self.next_event(errors) && self.running.contains(&unit) {}
    }

    /// The first unit that has not ended.
    #[inline]
    pub fn oldest(&mut self, errors: &mut Failures) -> Option<usize> {
        while !self.running.is_empty() && !self.events.1.is_empty() {
            self.next_event(errors);
        }
        self.running.first().copied()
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
        self.running.retain(|running| *running != unit);
        failure.into_iter().for_each(|(spec, reply)| report(errors, spec, &reply));
        false
    }

    /// False: the system refuses the thread.
    fn spawn<E: Env>(&mut self, shared: &Arc<Shared<E>>) -> bool {
        let (theirs, jobs, events, index) =
            (shared.clone(), self.jobs.1.clone(), self.events.0.clone(), self.threads);
        let main = async move {
            theirs.env.step_back();
            let mut local = local(&theirs);
            local.reserves_keys = true;
            jobs.iter().for_each(|job| run(&theirs, index, &mut local, &job, &events));
        };
        let spawned =
            shared.env.try_spawn_thread(&format!("stream-{index}"), Box::new(move || Box::pin(main)));
        if let (Err(refused), false) = (&spawned, self.was_refused) {
            tracing::warn!("{refused}. Long commands of the primary run one after the other for now");
        }
        self.was_refused = spawned.is_err();
        self.threads += usize::from(spawned.is_ok());
        spawned.is_ok()
    }
}

/// The counters of the thread with this number, which is below the number of workers.
pub(super) fn stats<E: Env>(shared: &Shared<E>, index: usize) -> &Stats {
    &shared.stats[2 * shared.inboxes.len() + index]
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
            Outcome::Busy(_) => shared.end_slow_scripts(),
            _ => break super::host::refuse_unfinished(stats, &mut out),
        }
        shared.env.stall(PAUSE);
    }
    tell(Event::Done { unit: job.unit, failure: (stats.errors.get() > errors).then_some((job.spec, out)) });
}
