//! A long command on a graph, apart from its key.
//!
//! The command gives up and leaves its job. Whoever has run it lets the job wait for its turn or do its work, without any lock, and then
//! runs the command again with the job at hand. So the reply and the swap pass admission like any command.

use super::attached::{Pin, shown};
use super::meter::{Memory, Timer};
use super::task::Task;
use super::turn::Turn;
use super::{Graphs, JobStatus, swap};
use crate::execute::command_context::Cx;
use crate::keys::budget::ABANDONED;
use crate::{Args, Error};
use graph::draft::Commit;
use proto::SharedBytes;
use proto::lock;
use proto::resp::{Reply, encode_command};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Poll, Waker};
use storage::value::property_graph::Version;

/// Work that a query may do on its worker. Choice: as much as other commands do there.
pub(super) const SHORT_NS: usize = 400_000;
/// Whatever `graph-query-memory` allows: buffers have 32-bit lengths, and replicas take units of 3 GiB at most.
const OUTPUT_BYTES_MAX: usize = 2 << 30;

/// See the module's head.
pub struct Job {
    graphs: Arc<Graphs>,
    number: u64,
    status: Arc<JobStatus>,
    is_resp3: bool,
    timer: Timer,
    memory: Memory,
    /// The command has it while it runs.
    pub(super) task: Option<Task>,
    pub(super) turn: Option<Turn>,
    /// What it is to work on.
    base: Option<Base>,
    pub(super) result: Option<Result<Answer, Error>>,
    /// It is known to be too long for a worker.
    pub(super) is_long: bool,
    pub(super) restarts: u32,
}

/// A graph as a command has found it. `None`: there is no such key.
pub(super) type Base = Option<Arc<Version>>;

pub(super) struct Answer {
    pub base: Option<Weak<Version>>,
    pub reply: SharedBytes,
    pub commit: Option<Commit>,
    /// GRAPH.APPLY, which is encoded here so that the worker copies nothing.
    pub replayed: Option<SharedBytes>,
}

impl Job {
    pub(super) fn new(graphs: Arc<Graphs>, cx: &Cx, task: &Task, timer: Timer) -> Box<Job> {
        let status = Arc::new(JobStatus {
            db: cx.keys.db,
            key: task.key(cx.args).to_vec(),
            received_ms: cx.keys.now_ms,
            begun: timer.begun,
            is_replayed: cx.keys.is_replayed,
            is_running: false.into(),
            text: Mutex::new(shown(task.text(cx.args).1)),
            held_bytes: cx.args.iter().map(|arg| arg.len()).sum::<usize>().into(),
            pin: Mutex::default(),
        });
        let share = (!cx.keys.is_replayed).then(|| cx.keys.engine.keyspace.query_share().clone());
        Box::new(Job {
            number: graphs.enter(status.clone()),
            graphs,
            status,
            is_resp3: cx.out.is_resp3(),
            timer,
            memory: Memory { bytes_max: task.bytes_max, share },
            task: None,
            turn: None,
            base: None,
            result: None,
            is_long: false,
            restarts: 0,
        })
    }

    /// Takes the version, unless it has to wait for its turn. For a write the key is locked.
    pub(super) fn begin(&mut self, task: Task, base: Base, pin: Option<Pin>) {
        if self.lacks_turn(&task) {
            self.turn = Some(self.graphs.turns.join(self.status.db, &self.status.key));
        }
        self.task = Some(task);
        if self.turn.as_ref().is_none_or(Turn::try_use) {
            (self.base, *lock(&self.status.pin)) = (Some(base), pin);
        }
    }

    /// Nobody else writes what a primary or the source of a slot sends.
    fn lacks_turn(&self, task: &Task) -> bool {
        task.writes && self.turn.is_none() && !self.status.is_replayed
    }

    pub(super) fn timer(&self) -> Timer {
        self.timer
    }

    pub fn status(&self) -> &JobStatus {
        &self.status
    }

    /// False: it waits for [`Job::poll_turn`].
    pub fn has_work(&self) -> bool {
        self.base.is_some()
    }

    pub fn poll_turn(&self, waker: &Waker) -> Poll<()> {
        self.turn.as_ref().map_or(Poll::Ready(()), |turn| turn.poll(waker))
    }

    /// For a job that waits. `Err`: what it is to [`Job::fail`] with.
    pub fn check(&self, is_abandoned: &dyn Fn() -> bool) -> Result<(), Error> {
        if is_abandoned() { Err(ABANDONED) } else { self.timer.check(Some(&self.graphs)) }
    }

    /// The command will answer with this error.
    pub fn fail(&mut self, error: Error) {
        (self.result, self.turn) = (Some(Err(error)), None);
    }

    /// Does the work. `args`: those of its command. `is_replicated`: false where the changes go into no stream.
    pub fn run(&mut self, args: Args, is_replicated: bool, is_abandoned: &dyn Fn() -> bool) {
        self.run_in_turns(args, is_replicated, is_abandoned, &mut |_| {});
    }

    /// As [`Job::run`]. `give_way` is called after each slice of work, and may block.
    #[doc(hidden)]
    pub fn run_in_turns(
        &mut self,
        args: Args,
        is_replicated: bool,
        is_abandoned: &dyn Fn() -> bool,
        give_way: &mut dyn FnMut(&Job),
    ) {
        let (mut task, base) = self.task.take().zip(self.base.take()).expect("it has work");
        self.status.is_running.store(true, Relaxed);
        match self.work(&mut task, args, &base, is_abandoned, give_way) {
            Ok(Some(mut answer)) => {
                answer.replayed = answer.commit.as_ref().filter(|_| is_replicated).map(|commit| {
                    let mut bytes = Vec::new();
                    let effects = task.effects(args, commit);
                    swap::as_command(task.key(args), commit.serial, &effects, |args| {
                        encode_command(args, &mut bytes)
                    });
                    bytes.into()
                });
                self.result = Some(Ok(answer));
            }
            Ok(None) => self.status.is_running.store(false, Relaxed),
            Err(error) => self.fail(error),
        }
        // Large parameters are freed on this thread, and so is a version that no key has any more.
        task.query.take_if(|_| self.result.is_some());
        drop(base);
        (self.task, *lock(&self.status.pin)) = (Some(task), None);
        self.status.held_bytes.store(0, Relaxed);
    }

    /// `None`: the text has turned out to write, so it needs the turn first.
    fn work(
        &self,
        task: &mut Task,
        args: Args,
        base: &Base,
        is_abandoned: &dyn Fn() -> bool,
        give_way: &mut dyn FnMut(&Job),
    ) -> Result<Option<Answer>, Error> {
        let (mut spent_ns, mut out) = (0usize, Reply::new(self.is_resp3));
        let mut check = |ns, held_bytes| {
            spent_ns = spent_ns.saturating_add(ns);
            self.status.held_bytes.store(held_bytes, Relaxed);
            give_way(self);
            if is_abandoned() { Err(ABANDONED) } else { Ok(()) }
        };
        let ran = self.timer.meter(Some(&self.graphs), self.memory.clone(), &mut check, |work| {
            task.prepare(args, Some(&self.graphs), self.graphs.cache(), work)?;
            *lock(&self.status.text) = shown(task.text(args).1);
            (!self.lacks_turn(task)).then(|| task.run(args, base.as_deref(), work, &mut out)).transpose()
        });
        task.query.iter().for_each(|query| query.set_long(spent_ns > SHORT_NS));
        let base = base.as_ref().map(Arc::downgrade);
        let (Some(commit), mut reply) = (ran?, out.take()) else { return Ok(None) };
        let effects = commit.iter().flat_map(|commit| &commit.effects);
        if reply.len().max(effects.map(Vec::len).sum()) > OUTPUT_BYTES_MAX {
            return Err(Error::text("ERR The reply or the changes of the query take more than 2 GiB"));
        }
        reply.shrink_to_fit();
        Ok(Some(Answer { base, reply: reply.into(), commit, replayed: None }))
    }

    /// Ends it. Returns what it still has, which may take long to free.
    pub fn into_garbage(mut self: Box<Job>) -> Option<Box<dyn std::any::Any + Send>> {
        let task = self.task.take().filter(|task| task.query.is_some());
        let rest = (task, self.base.take(), self.result.take());
        if matches!(rest, (None, None, None)) { None } else { Some(Box::new(rest)) }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.graphs.leave(self.number);
    }
}
