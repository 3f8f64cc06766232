//! The writes of a batch wait in the worker's stage (`replication/src/stage.rs`), and go into the feed together when it ends. Until then
//! their offsets are not known, and replies wait.
//!
//! Invariant: no reply leaves before the feed has all that its worker has staged. So writes stand in the feed in the order in which
//! clients have seen them, whichever workers served these.

use super::batch::Group;
use super::{Core, Worker};
use crate::env::Env;
use engine::spec::{Handler, flag};
use engine::{STAGED, Session, Spec, Staging};
use replication::feed::STAGES_MAX;

/// Added to the offset that a reply waits for: it waits for the batch's end too.
pub(super) const AFTER_BATCH: u64 = 1 << 62;

/// Whether a command may run while earlier writes of its client are staged: it asks for no offset.
pub(super) fn runs_beside_stage(spec: &Spec) -> bool {
    matches!(spec.command.run, Handler::Keys(_) | Handler::Script(_))
        || spec.has(flag::PUBSUB) && spec.has(flag::MAY_REPLICATE)
}

impl<E: Env> Worker<E> {
    pub(super) fn begin_staging(&self, core: &mut Core) {
        if self.index < STAGES_MAX {
            core.local.staging = Staging::new(self.index);
        }
    }

    /// In the middle of a batch: before a command that needs the client's offset, or that another thread runs.
    pub(super) fn commit_staged(&self, session: &mut Session) {
        put_offset(session, self.shared.feed.commit(self.index).0);
    }

    pub(super) fn end_staging(&self, core: &mut Core, groups: &[Group<E>]) {
        if !std::mem::take(&mut core.local.staging).is_used() {
            return;
        }
        let end = self.shared.feed.commit(self.index).0;
        for Group { connection, .. } in groups {
            put_offset(&mut connection.session.borrow_mut(), end);
            connection.end_batch(|until| if until >= STAGED { end } else { until - AFTER_BATCH });
        }
    }
}

fn put_offset(session: &mut Session, end: u64) {
    if session.written >= STAGED {
        session.written = end;
    }
}
