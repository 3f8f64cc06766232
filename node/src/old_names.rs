//! Names of methods in earlier releases, for programs that use this crate as a library. Nothing in the workspace uses them.

use crate::client::inbox::{PendingReply, WorkerInbox, WorkerMessage};
use crate::client::registry::Client;
use crate::env::Env;
use crate::observe::state::Observe;
use crate::shared::Shared;
use crate::shared::batch_state::BatchState;
use crate::worker::host::HostCx;
use crate::worker::long_commands::Done;
use engine::stats::Stats;
use engine::{ExecContext, Host, Local};
use std::sync::Arc;
use storage::GateClosed;

impl<E: Env> Shared<E> {
    /// [`Shared::inbox_of`].
    pub fn mail_of(&self, client: &Client) -> &Arc<WorkerInbox<E::Socket>> {
        self.inbox_of(client)
    }
}

impl<S> WorkerInbox<S> {
    /// [`WorkerInbox::post_cron`].
    pub fn post_round(&self) {
        self.post_cron();
    }
    /// [`WorkerInbox::cron_begins`].
    pub fn round_begins(&self) {
        self.cron_begins();
    }
}

// They were variants, and can still make one.
#[allow(non_upper_case_globals, non_snake_case)]
impl<S> WorkerMessage<S> {
    /// [`WorkerMessage::Cron`].
    pub const Round: WorkerMessage<S> = WorkerMessage::Cron;
    /// [`WorkerMessage::LongCommand`].
    pub fn Errand(done: Box<Done>) -> WorkerMessage<S> {
        WorkerMessage::LongCommand(done)
    }
}

impl<E: Env> HostCx<'_, '_, E> {
    /// [`HostCx::pending_reply`].
    pub fn ticket(&self) -> PendingReply<E::Socket> {
        self.pending_reply()
    }
    /// [`HostCx::reply_to_nobody`].
    pub fn ticket_of_nobody(&self) -> PendingReply<E::Socket> {
        self.reply_to_nobody()
    }
}

impl Observe {
    /// [`Observe::report_ticks`].
    pub fn told_ticks(&self) -> u64 {
        self.report_ticks()
    }
}

impl<'a> BatchState<'a> {
    /// [`BatchState::exec_context`].
    pub fn turn<'t, E: Env>(
        &self,
        shared: &'t Shared<E>,
        stats: &'t Stats,
        local: &'t mut Local,
        host: &'t mut dyn Host,
        exclusive: Option<&'t GateClosed<'t>>,
    ) -> ExecContext<'t>
    where
        'a: 't,
    {
        self.exec_context(shared, stats, local, host, exclusive)
    }
}
