//! Long queries of graphs. They hold no lock, so nothing waits for them but their client and later writers of their graph.
//!
//! A task of the worker waits for the job's turn, or has a thread do its work. Then the command goes back to the head of its connection's
//! input, and finds the job when it runs again ([`Job`]).
//!
//! Invariant: a job that has come back belongs to its client's next command. It is dropped if that does not run here.

use super::Worker;
use super::batch::{Batch, Item};
use super::connection::{Connection, Phase};
use super::long_commands::abandonment;
use crate::env::Env;
use crate::env::job_threads::{Running, WAITING_LOOK};
use crate::env::task::spawn_local;
use crate::shared::Shared;
use engine::commands::graph::Job;
use engine::keys::budget::IsAbandoned;
use engine::{Args, ChangedKey, Error, ExecContext, Outcome, Session, Spec, execute};
use futures_util::FutureExt;
use proto::SharedBytes;
use proto::resp::{Reply, Span};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A job with what its worker knows of it.
pub(super) struct Detached {
    job: Box<Job>,
    /// Its time on a thread, which counts as the command's.
    ticks: u64,
    tenure: Tenure,
    user_id: u64,
    /// See [`Worker::fingerprint`].
    command: (usize, [u64; 2]),
}

/// A version that was taken under another role or in another term may have writes that are lost by now.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Tenure {
    term: u64,
    is_replica: bool,
}

impl Tenure {
    fn of<E: Env>(shared: &Shared<E>) -> Tenure {
        Tenure { term: shared.state.term.load(Relaxed), is_replica: shared.state.is_replica.load(Relaxed) }
    }
}

impl<E: Env> Worker<E> {
    /// Runs a command with the flag DETACHES.
    #[inline(never)]
    pub(super) fn run_detaching(
        self: &Rc<Self>,
        context: &mut ExecContext,
        session: &mut Session,
        connection: &Rc<Connection<E>>,
        (spec, args): (&'static Spec, Args),
        (batch, item): (&Batch<E>, &Item),
        out: &mut Reply,
    ) -> Outcome {
        let tenure = Tenure::of(&self.shared);
        let mut back = self.jobs.borrow_mut().remove(&connection.id);
        let command = || self.fingerprint(batch.raw(item));
        self.discard(
            back.take_if(|back| back.tenure != tenure || back.command != command()).map(|back| back.job),
        );
        let (job, ticks) = back.map_or((None, 0), |back| (Some(back.job), back.ticks));
        let local = &mut context.local.effects.graphs;
        (local.job, local.may_detach) = (job, self.shared.env.moves_long_commands());
        let (ticked, earlier) = (context.local.ticked, context.local.ticked.wrapping_sub(ticks));
        context.local.ticked = earlier;
        let outcome = execute(context, session, &Ok(spec), args, None, out);
        if context.local.ticked == earlier {
            context.local.ticked = ticked;
        }
        let local = &mut context.local.effects.graphs;
        local.may_detach = false;
        if std::mem::take(&mut local.is_reply_outdated) && session.tracking().is_some() {
            // It was told before it had the reply.
            let changed = ChangedKey { key: args[1].to_vec(), is_own: false };
            crate::shared::invalidate::invalidate(&self.shared, None, &[changed]);
        }
        let Some(job) = local.job.take() else { return outcome };
        let user_id = session.user().map_or(0, |user| user.id);
        let detached = Detached { job, ticks, tenure, user_id, command: command() };
        match outcome {
            Outcome::Elsewhere => {
                connection.is_long_command.set(true);
                let is_abandoned = abandonment(&self.shared, &connection.client, true);
                let command = (batch.raw_to_send(item), batch.own_spans(item).collect());
                spawn_local(self.clone().attend(connection.id, detached, command, is_abandoned));
                return Outcome::Later;
            }
            Outcome::Busy(_) | Outcome::Cold => _ = self.jobs.borrow_mut().insert(connection.id, detached),
            _ => self.discard(Some(detached.job)),
        }
        outcome
    }

    /// Keeps a job from answering another command, should a refusal ever leave it behind. Of a large command only the ends count.
    fn fingerprint(&self, raw: &[u8]) -> (usize, [u64; 2]) {
        let end = raw.len().min(32 << 10);
        (raw.len(), [&raw[..end], &raw[raw.len() - end..]].map(|part| self.shared.engine.keyspace.hash(part)))
    }

    async fn attend(
        self: Rc<Self>,
        client: u64,
        mut detached: Detached,
        (raw, spans): (SharedBytes, Vec<Span>),
        is_abandoned: IsAbandoned,
    ) {
        let (shared, tenure, threads) = (self.shared.clone(), detached.tenure, &self.shared.graph_threads);
        let is_abandoned = move || is_abandoned() || Tenure::of(&shared) != tenure;
        let ready = async {
            poll_fn(|cx| detached.job.poll_turn(cx.waker())).await;
            if detached.job.has_work() {
                threads.take(&self.shared.env, &self.shared.pool, detached.user_id).await.map(Some)
            } else {
                Ok(None)
            }
        };
        let thread = wait(&self.shared, &detached.job, &is_abandoned, ready).await;
        let Ok(Some(thread)) = thread.map_err(|error| detached.job.fail(error)) else {
            return self.take_back(client, detached, raw.to_vec());
        };
        let (shared, ticks) = (self.shared.clone(), self.shared.env.ticks());
        let work = move |running: &mut Running| {
            let (begun, args) = (ticks(), Vec::from_iter(spans.iter().map(|span| span.of(&raw))));
            let mut give_way = |job: &Job| give_way(&shared, running, job, &is_abandoned);
            detached.job.run_in_turns(&args, true, &is_abandoned, &mut give_way);
            detached.ticks += ticks().wrapping_sub(begun);
            (detached, raw.to_vec())
        };
        let done = thread.run(self.shared.env.now().mono, work).await;
        self.shared.env.end_job().await;
        match done {
            Some((detached, command)) => self.take_back(client, detached, command),
            None => self.connection(client).iter().for_each(|connection| connection.close(false)),
        }
    }

    fn take_back(&self, client: u64, detached: Detached, command: Vec<u8>) {
        let Some(connection) =
            self.connection(client).filter(|connection| connection.phase() == Phase::Waiting)
        else {
            return self.discard(Some(detached.job));
        };
        self.jobs.borrow_mut().insert(client, detached);
        connection.is_long_command.set(false);
        self.run_next(&connection, command);
    }

    /// The client has left, or its next command does not reach the engine.
    pub(super) fn drop_job(&self, client: u64) {
        let back = self.jobs.borrow_mut().remove(&client);
        self.discard(back.map(|back| back.job));
    }

    fn discard(&self, job: Option<Box<Job>>) {
        if let Some(garbage) = job.and_then(Job::into_garbage) {
            self.shared.dispose_at(&self.inbox, vec![garbage]);
        }
    }
}

/// Pauses a job on its thread if others are to run. A simulation has one thread, and a slot that arrives must not wait for clients.
fn give_way<E: Env>(shared: &Shared<E>, running: &mut Running, job: &Job, is_abandoned: &dyn Fn() -> bool) {
    let (status, waiting) = (job.status(), &shared.graph_threads.waiting);
    if shared.env.has_side_threads() && !status.is_replayed && running.must_give_way(shared.env.now().mono) {
        status.is_running.store(false, Relaxed);
        waiting.fetch_add(1, Relaxed);
        running.give_way(&shared.env, || job.check(is_abandoned).is_ok());
        waiting.fetch_sub(1, Relaxed);
        status.is_running.store(true, Relaxed);
    }
}

/// Waits within `graph-queue-max` and the job's timeout.
async fn wait<E: Env, T>(
    shared: &Arc<Shared<E>>,
    job: &Job,
    is_abandoned: &dyn Fn() -> bool,
    ready: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let (mut ready, waiting) = (std::pin::pin!(ready), &shared.graph_threads.waiting);
    if let Some(result) = ready.as_mut().now_or_never() {
        return result;
    }
    let is_full = waiting.fetch_add(1, Relaxed) >= shared.settings().engine.graph.queued_max;
    let result = async {
        if is_full && !job.status().is_replayed {
            return Err(Error::text("Max pending queries exceeded"));
        }
        loop {
            let result = tokio::time::timeout(WAITING_LOOK, ready.as_mut()).await;
            job.check(is_abandoned)?;
            if let Ok(result) = result {
                return result;
            }
        }
    };
    result.inspect(|_| _ = waiting.fetch_sub(1, Relaxed)).await
}
