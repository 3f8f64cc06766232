//! One run of a command that may become a [`Job`]: it does its work here, leaves a job, or takes the result of one.
//!
//! Invariant: each version of a graph follows from the one before by one command. A command that fails leaves nothing.

use super::attached::{Attached, Pin, SLOW_US, SlowQuery, shown};
use super::job::{Answer, Base, SHORT_NS};
use super::meter::{Memory, TIMED_OUT, Timer};
use super::task::{Action, Task};
use super::{Graphs, Job, key, swap};
use crate::Error;
use crate::execute::command_context::{Cx, Waiting};
use graph::Query;
use graph::draft::Commit;
use proto::SharedBytes;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

/// A longer command is not even parsed on a worker. Choice: about 100 µs.
const SHORT_BYTES: usize = 16 << 10;
/// A write that has found its version replaced so often keeps its key locked the next time.
const RESTARTS_MAX: u32 = 2;

struct Attempt {
    task: Task,
    job: Option<Box<Job>>,
    timer: Timer,
    may_detach: bool,
    is_long: bool,
    is_unlocked: bool,
    base: Base,
    pin: Option<Pin>,
}

pub(super) fn run(cx: &mut Cx, task: Task) -> Result<(), Error> {
    let local = &mut cx.keys.effects.graphs;
    let (mut job, may_detach) = (local.job.take(), std::mem::take(&mut local.may_detach));
    let task = job.as_mut().and_then(|job| job.task.take()).unwrap_or(task);
    let begin =
        || Timer { begun: graphs(cx).map(Graphs::now).unwrap_or_default(), timeout_ms: task.timeout_ms };
    let timer = job.as_deref().map_or_else(begin, Job::timer);
    let bytes: usize = cx.args.iter().map(|arg| arg.len()).sum();
    let is_long = bytes > cx.keys.engine.keyspace.scale().of(SHORT_BYTES)
        || job.as_ref().is_some_and(|job| job.is_long);
    let mut attempt =
        Attempt { task, job, timer, may_detach, is_long, is_unlocked: false, base: None, pin: None };
    let result = attempt.run(cx);
    match &result {
        Err(Error::Elsewhere) if attempt.may_detach => attempt.detach(cx),
        Err(Error::Elsewhere) => {}
        result => attempt.end(cx, result),
    }
    result
}

fn graphs<'a>(cx: &'a Cx) -> Option<&'a Graphs> {
    cx.keys.effects.graphs.shared.as_deref()
}

impl Attempt {
    fn run(&mut self, cx: &mut Cx) -> Result<(), Error> {
        if let Some(result) = self.job.as_mut().and_then(|job| job.result.take())
            && self.take_answer(cx, result?)?
        {
            return Ok(());
        }
        let key = self.task.key(cx.args);
        let graph = if self.job.is_some() { key::peek(cx.keys, key) } else { key::read(cx.keys, key) }?;
        self.task.check_key(key, graph.is_some())?;
        self.base = graph.map(|graph| graph.version().clone());
        self.pin = graph.filter(|_| self.may_detach).and_then(Pin::of);
        let commit = if self.may_detach { self.work_briefly(cx) } else { self.work_locked(cx) }?;
        let is_missing = self.base.is_none();
        // The swap decides where the old version is freed.
        self.base.take_if(|_| commit.is_some());
        self.commit(cx, is_missing, commit, None)
    }

    /// Where the command cannot become a job. Others wait for its locks, so it has the budget of any command.
    fn work_locked(&mut self, cx: &mut Cx) -> Result<Option<Commit>, Error> {
        let (budget, local, task) = (cx.keys.budget(), &cx.keys.effects.graphs, &mut self.task);
        let memory = Memory { bytes_max: task.bytes_max, share: cx.keys.query_share() };
        self.timer.meter(local.shared.as_deref(), memory, &mut |ns, _| budget.spend(ns), |work| {
            task.prepare(cx.args, local.shared.as_deref(), local.cache(), work)?;
            task.run(cx.args, self.base.as_deref(), work, cx.out)
        })
    }

    /// [`Error::Elsewhere`]: it is for a job.
    fn work_briefly(&mut self, cx: &mut Cx) -> Result<Option<Commit>, Error> {
        let Attempt { task, timer, is_long, base, .. } = self;
        if *is_long {
            return Err(Error::Elsewhere);
        }
        let mut left_ns = cx.keys.engine.keyspace.scale().of(SHORT_NS);
        let mut check = |ns, _| {
            *is_long = ns > left_ns;
            left_ns.checked_sub(ns).map(|left| left_ns = left).ok_or(Error::Elsewhere)
        };
        let local = &cx.keys.effects.graphs;
        let (graphs, cache) = (local.shared.as_deref(), local.cache());
        timer.meter(graphs, Memory::alone(task.bytes_max), &mut check, |work| {
            task.prepare(cx.args, graphs, cache, work)
        })?;
        let must_queue = task.writes
            && self.job.is_none()
            && graphs.is_some_and(|graphs| graphs.turns.is_in_use(cx.keys.db, task.key(cx.args)));
        if must_queue || task.folder.is_some() || task.query.as_ref().is_some_and(Query::was_long) {
            return Err(Error::Elsewhere);
        }
        // So all workers read one graph at the same time.
        self.is_unlocked = !task.writes && base.is_some() && cx.keys.unlock_early();
        let graphs = cx.keys.effects.graphs.shared.as_deref();
        timer.meter(graphs, Memory::alone(task.bytes_max), &mut check, |work| {
            task.run(cx.args, base.as_deref(), work, cx.out)
        })
    }

    fn detach(self, cx: &mut Cx) {
        let graphs = || cx.keys.effects.graphs.shared.clone().expect("only a node lets commands detach");
        let mut job = self.job.unwrap_or_else(|| Job::new(graphs(), cx, &self.task, self.timer));
        job.is_long = self.is_long;
        job.begin(self.task, self.base, self.pin);
        cx.keys.effects.graphs.job = Some(job);
    }

    /// False: the key has changed under a write, which has to begin again.
    fn take_answer(&mut self, cx: &mut Cx, answer: Answer) -> Result<bool, Error> {
        let found = key::peek(cx.keys, self.task.key(cx.args))
            .map(|graph| graph.map(|graph| Arc::as_ptr(graph.version())));
        let is_current = found == Ok(answer.base.as_ref().map(Weak::as_ptr));
        let graphs = graphs(cx).expect("it has a job");
        if self.task.writes && !is_current && !graphs.swaps_blindly {
            graphs.restarted.fetch_add(1, Relaxed);
            let job = self.job.as_mut().expect("it has answered");
            job.restarts += 1;
            self.may_detach &= job.restarts < RESTARTS_MAX;
            cx.keys.effects.garbage.push(Box::new(answer));
            return Ok(false);
        }
        cx.keys.effects.graphs.is_reply_outdated = !is_current;
        cx.out.raw_shared(&answer.reply);
        self.commit(cx, is_current && answer.base.is_none(), answer.commit, answer.replayed).map(|()| true)
    }

    /// Makes the result the key's version. A missing key is made also by a command that has changed nothing.
    fn commit(
        &self,
        cx: &mut Cx,
        is_missing: bool,
        commit: Option<Commit>,
        replayed: Option<SharedBytes>,
    ) -> Result<(), Error> {
        let Some(commit) = commit.or_else(|| is_missing.then(swap::empty)) else { return Ok(()) };
        let key = self.task.key(cx.args);
        if let Err(error) = self.admit(cx, &commit) {
            cx.keys.effects.garbage.push(Box::new((commit, replayed)));
            // A query that only reads does without its key.
            return if self.task.writes { Err(error) } else { Ok(()) };
        }
        let effects = self.task.effects(cx.args, &commit);
        swap::swap(cx.keys, key, &commit, &effects)?;
        if let Some(command) = replayed {
            cx.replay_nothing();
            cx.keys.unit.push_shared(cx.keys.db, command);
        } else if cx.keys.is_settled() && self.job.is_some() || !cx.keys.engine.feed.is_attached() {
            // Nobody reads it: a primary's stream is passed on as it came.
            cx.replay_nothing();
        } else if !matches!(self.task.action, Action::Apply { .. }) {
            swap::as_command(key, commit.serial, &effects, |args| cx.replay(args));
        }
        if commit.effects.len() > 1 {
            cx.keys.effects.garbage.push(Box::new(commit.effects));
        }
        Ok(())
    }

    fn admit(&self, cx: &Cx, commit: &Commit) -> Result<(), Error> {
        // A transaction was admitted as a whole.
        let is_limited = cx.settings.maxmemory > 0 && cx.waiting == Waiting::Allowed;
        if is_limited && commit.has_grown && cx.keys.effects.graphs.is_memory_full {
            return Err(Error::Oom);
        }
        if cx.keys.regions.is_some() {
            crate::regions::admit_graph(cx.settings, self.task.key(cx.args), commit)?;
        }
        swap::admit(cx.keys)
    }

    fn end(self, cx: &mut Cx, result: &Result<(), Error>) {
        if let Some(graphs) = graphs(cx).filter(|_| *result == Err(TIMED_OUT)) {
            graphs.timed_out.fetch_add(1, Relaxed);
        }
        if (self.job.is_some() || !self.may_detach) && !self.is_unlocked && !cx.keys.is_replayed {
            self.log_if_slow(cx);
        }
        let garbage = &mut cx.keys.effects.garbage;
        garbage.extend(self.job.and_then(Job::into_garbage));
        // The key was deleted or replaced during the read.
        if let Some(version) = self.base.and_then(Arc::into_inner) {
            garbage.push(Box::new(version));
        }
    }

    fn log_if_slow(&self, cx: &mut Cx) {
        let (us, at_s) = (self.timer.elapsed_us(graphs(cx)), cx.keys.now_ms / 1000);
        if us >= SLOW_US
            && let Ok(Some(graph)) = key::peek(cx.keys, self.task.key(cx.args))
        {
            let (parameters, text) = self.task.text(cx.args);
            let [command, text, parameters] = [cx.args[0], text, parameters].map(shown);
            Attached::of(graph).log(SlowQuery { at_s, command, text, us, parameters });
        }
    }
}
