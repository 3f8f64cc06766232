//! The thread on which a worker's commands run on copies. It is made when it is first needed, and keeps its engine and its Lua.

use super::ask::error_reply;
use super::shares::Queue;
use super::transaction::{Across, Stop};
use crate::client::registry::Client;
use crate::env::Env;
use crate::shared::batch_state::BatchState;
use crate::shared::{Shared, Thread};
use crate::worker::Worker;
use crate::worker::host::{HostFns, NodeHost};
use engine::execute::on_copies::{Changes, Conditions, Dumped, Scratch, Verdict};
use engine::script::Scripts;
use engine::stats::Stats;
use engine::{Error, Local, Ran, Session};
use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

const TOO_SLOW: Error = Error::text(
    "ERR A script with keys of several shards has run for longer than busy-reply-threshold, and has changed nothing",
);
/// Between two looks at whether a script is to be stopped.
const LOOK: Duration = Duration::from_millis(100);

/// A client's commands with the copies of their keys.
pub(super) struct Job {
    pub copies: Vec<(u16, Dumped)>,
    commands: Queue,
    is_command: bool,
    client: Arc<Client>,
    session: Session,
    /// `None`: this node's clock.
    now_ms: Option<i64>,
    pub conditions: Conditions,
    is_reported: Arc<AtomicBool>,
}

impl Job {
    pub fn new<E: Env>(
        across: &Across<E>,
        copies: Vec<(u16, Dumped)>,
        now_ms: Option<i64>,
        conditions: Conditions,
    ) -> Box<Job> {
        let connection = &across.answer.connection;
        let (own, mut session) = (connection.session.borrow(), Session::new(connection.id));
        (session.db, session.is_resp3, session.users_epoch) = (own.db, own.is_resp3, own.users_epoch);
        session.face = own.face;
        session.set_user(own.user().cloned(), true);
        let (commands, is_command, client) =
            (across.queue.clone(), across.is_command, connection.client.clone());
        let is_reported = across.is_reported.clone();
        Box::new(Job { copies, commands, is_command, client, session, now_ms, conditions, is_reported })
    }
}

type Order = (Box<Job>, oneshot::Sender<(Result<Verdict, Error>, Box<Job>)>);

/// See the module's head. Each client has one job at a time.
#[derive(Default)]
pub(super) struct ScratchThread {
    orders: RefCell<Option<mpsc::UnboundedSender<Order>>>,
    scripts: std::cell::OnceCell<Arc<Scripts>>,
}

impl ScratchThread {
    /// Returns the job too, so that it can run again.
    pub async fn run<E: Env>(&self, worker: &Worker<E>, job: Box<Job>) -> Result<(Verdict, Box<Job>), Stop> {
        let refuse = |error: &dyn ToString| Stop::Answer(error_reply(&error.to_string()));
        let shared = &worker.shared;
        let scripts = self.scripts.get_or_init(|| {
            let (env, begun) = (shared.env.clone(), shared.env.now().mono);
            Arc::new(Scripts::with_clock(move || env.now().mono.since(begun)))
        });
        if self.orders.borrow().is_none() {
            let (orders, jobs) = mpsc::unbounded_channel();
            let (node, functions, scripts, index) =
                (shared.clone(), worker.functions.clone(), scripts.clone(), worker.index);
            let main = move || -> Pin<Box<dyn Future<Output = ()>>> {
                Box::pin(serve(node, functions, scripts, index, jobs))
            };
            let started = shared.env.try_spawn_plain_thread(&format!("copies-{index}"), Box::new(main));
            started.map_err(|refused| refuse(&format!("ERR {refused}")))?;
            self.orders.replace(Some(orders));
        }
        let (done, mut answer) = oneshot::channel();
        if let Some(orders) = &*self.orders.borrow() {
            _ = orders.send((job, done));
        }
        loop {
            match tokio::time::timeout(LOOK, &mut answer).await {
                Ok(Ok((verdict, job))) => return Ok((verdict.map_err(|error| refuse(&error))?, job)),
                Ok(Err(_)) => return Err(Stop::Again(Vec::new())),
                Err(_) => scripts.control.stop(shared.env.now().mono, patience(shared).as_millis() as u64),
            }
        }
    }
}

fn patience<E: Env>(shared: &Shared<E>) -> Duration {
    Duration::from_millis(shared.settings().engine.busy_reply_threshold_ms).max(Duration::from_secs(1))
}

/// Works until its worker ends.
async fn serve<E: Env>(
    shared: Arc<Shared<E>>,
    functions: HostFns<E>,
    scripts: Arc<Scripts>,
    worker: usize,
    mut jobs: mpsc::UnboundedReceiver<Order>,
) {
    // The same at all routers, since a scan of copies may go on at another one.
    let cluster =
        shared.topology.load().as_ref().and_then(|topology| topology.cluster.0.last_chunk().copied());
    let order = u64::from_le_bytes(cluster.unwrap_or_default());
    let mut scratch = Scratch::new(&shared.engine, scripts, [order, shared.env.rand()]);
    let mut local = Local::new(shared.env.rand(), shared.inboxes[worker].clone());
    let stats = shared.stats_of(Thread::Copies(worker));
    while let Some((job, done)) = jobs.recv().await {
        let begun = shared.env.now().mono;
        let verdict = BatchState::with(&shared, |batch_state| {
            let mut host = NodeHost::new(&functions, &shared, &job.client, batch_state);
            batch_state.start_clocks(&shared, &mut local);
            let mut context = batch_state.exec_context(&shared, stats, &mut local, &mut host, None);
            context.now.wall.0 = job.now_ms.unwrap_or(context.now.wall.0);
            let copies = Vec::from_iter(job.copies.iter().map(|(db, copy)| (*db, copy)));
            let flow =
                |name: &[u8]| (shared.engine.table.declared(name).expect("declared"), vec![name.to_vec()]);
            let transaction;
            let commands = if job.is_command {
                &job.commands
            } else {
                transaction = [&[flow(b"multi")], &job.commands[..], &[flow(b"exec")]].concat();
                &transaction
            };
            scratch.run(&mut context, &mut job.session.lend(), &copies, commands, &job.conditions)
        });
        if let Ok(Verdict::Ran(changes)) = &verdict
            && !job.is_reported.swap(true, Ordering::Relaxed)
        {
            report(&shared, stats, &job, changes, &scratch.times);
        }
        let has_script = job.commands.iter().any(|(spec, _)| spec.has(engine::spec::flag::SCRIPT));
        // A script that was stopped has done a part of its work.
        let is_stopped = has_script && shared.env.now().mono.since(begun) + LOOK / 10 >= patience(&shared);
        _ = done.send((if is_stopped { Err(TOO_SLOW) } else { verdict }, job));
    }
}

/// Tells commandstats, SLOWLOG and COMMANDLOG of the commands that no owner sees. The owners count the copying and the writes.
fn report<E: Env>(shared: &Shared<E>, stats: &Stats, job: &Job, changes: &Changes, times: &[(usize, u64)]) {
    let mut times = times.iter();
    for (spec, args) in
        job.commands.iter().filter(|(spec, _)| !spec.is_single_key && !spec.command.keys.is_empty())
    {
        let Some(&(_, ticks)) = times.find(|(id, _)| *id == spec.id) else { return };
        let args = &Vec::from_iter(args.iter().map(Vec::as_slice));
        let reply: &[u8] = if job.is_command { &changes.reply } else { &[] };
        stats.ran(spec.id, ticks).failed.add(reply.starts_with(b"-").into());
        let ran = Ran { spec, args, ticks, db: job.session.db, is_script: false, is_waiting: false };
        crate::observe::note_time(shared, &job.client, &ran);
        crate::observe::was_large(
            shared,
            &job.client,
            spec,
            args,
            args.iter().map(|arg| arg.len()).sum(),
            reply.len(),
        );
    }
}
