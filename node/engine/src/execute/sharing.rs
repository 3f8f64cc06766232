//! What may run at a node whose cluster shares its users, libraries and scripts.

use crate::spec::{FlowCommand, Group, Handler, flag};
use crate::{Error, ExecContext, Session, Spec};

/// Whether a node has the users, libraries and scripts of its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Sharing {
    /// Each node has its own.
    #[default]
    Off,
    Current,
    /// They may be outdated, since a moment ago: commands wait.
    Awaited,
    /// They may be outdated: commands are refused.
    Unconfirmed,
}

pub const IN_TRANSACTION: Error =
    Error::text("ERR Command not allowed inside a transaction while cluster-share-users-and-functions is on");
pub(super) const UNCONFIRMED: Error =
    Error::text("CLUSTERDOWN This node may lack the latest users and functions of its cluster");

impl Sharing {
    /// The node keeps clients from its data.
    pub fn is_closed(self) -> bool {
        matches!(self, Sharing::Awaited | Sharing::Unconfirmed)
    }
    /// Whether the voters decide what this command changes.
    pub fn decides(self, spec: &Spec) -> bool {
        self != Sharing::Off && spec.has(flag::SHARED)
    }
}

/// Commands of administration always run: an operator needs them to mend the cluster.
pub(super) fn admit(context: &ExecContext, session: &Session, spec: &Spec) -> Result<(), Error> {
    let flags = match (&session.multi, &spec.command.run) {
        (Some(multi), Handler::Flow(FlowCommand::Exec)) => multi.flags(),
        _ => spec.command.flags,
    };
    if flags & flag::SHARED != 0 {
        return if session.in_multi() { Err(IN_TRANSACTION) } else { Ok(()) };
    }
    if !context.status.sharing.is_closed() || spec.has(flag::ADMIN) {
        return Ok(());
    }
    let is_about_data = flags & (flag::WRITE | flag::READONLY | flag::SCRIPT | flag::PUBSUB) != 0
        || spec.command.group == Group::Scripting && !spec.has(flag::ALLOW_BUSY);
    let is_early_login = spec.has(flag::NO_AUTH) && context.status.sharing == Sharing::Awaited;
    let may_be_stale = super::closed::allows_outdated_users(context.cluster, context.settings);
    if (is_about_data || is_early_login) && !may_be_stale { Err(UNCONFIRMED) } else { Ok(()) }
}
