//! Looks at the streams of this node and runs CHANGES APPLY for them, without a connection.

use super::round::Verdict;
use crate::env::Env;
use crate::shared::batch_state::BatchState;
use crate::shared::{Shared, Thread};
use crate::worker::host::CronHost;
use engine::feeds::{ChangeFeed, look_at_streams};
use engine::{Args, Local, Outcome, Session};
use proto::resp::Reply;
use std::sync::Arc;

pub(super) struct LocalClient {
    local: Local,
    session: Session,
}

impl LocalClient {
    pub fn new<E: Env>(shared: &Shared<E>) -> LocalClient {
        let mut local = Local::new(shared.env.rand(), shared.inboxes[0].clone());
        // Other keys of the stream's slot can be written meanwhile.
        local.reserves_keys = true;
        LocalClient { local, session: Session::new(0) }
    }

    /// See [`look_at_streams`].
    pub fn look<E: Env>(&mut self, shared: &Arc<Shared<E>>) -> Vec<(Arc<ChangeFeed>, u16)> {
        let (mut host, stats) =
            (CronHost { shared, inbox: &shared.inboxes[0] }, shared.stats_of(Thread::Changes));
        BatchState::with(shared, |state| match state.status.is_loading {
            true => Vec::new(),
            false => {
                look_at_streams(&mut state.exec_context(shared, stats, &mut self.local, &mut host, None))
            }
        })
    }

    /// Under the global lock.
    pub fn run<E: Env>(&mut self, shared: &Arc<Shared<E>>, db: u16, args: Args) -> Verdict {
        if db >= shared.engine.keyspace.databases() {
            return Verdict::Failed("ERR DB index is out of range".into());
        }
        let (mut host, mut out) = (CronHost { shared, inbox: &shared.inboxes[0] }, Reply::new(false));
        let (spec, stats) = (shared.engine.table.resolve_replayed(args), shared.stats_of(Thread::Changes));
        (self.session.db, self.local.ticked) = (db, shared.env.ticks()());
        let outcome = BatchState::with(shared, |state| {
            let mut context = state.exec_context(shared, stats, &mut self.local, &mut host, None);
            engine::execute(&mut context, &mut self.session, &spec, args, None, &mut out)
        });
        // Its next attempt may be far off.
        self.session.leave_lock_queue();
        match (outcome, out.as_bytes().strip_prefix(b"-")) {
            (Outcome::Done, None) => Verdict::Delivered,
            (Outcome::Done, Some(error)) => Verdict::Failed(String::from_utf8_lossy(error).trim_end().into()),
            _ => Verdict::Later,
        }
    }
}
