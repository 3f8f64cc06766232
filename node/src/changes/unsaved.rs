//! Without an append-only file a crash takes back entries, and changes that consumers have seen. A file shows that at the next start (C8).

use super::state::UNSAVED_FILE;
use crate::backup::owner;
use crate::env::Env;
use crate::replica::survive::is_serving;
use crate::shared::Shared;

pub(super) struct Unsaved {
    /// The last process has ended without a snapshot, and no primary has replaced this node's data since.
    is_gap_owed: bool,
}

impl Unsaved {
    pub async fn begin<E: Env>(shared: &Shared<E>) -> Unsaved {
        if shared.settings().appendonly {
            return Unsaved { is_gap_owed: false };
        }
        let is_gap_owed = !matches!(owner::read(&shared.env, UNSAVED_FILE).await, Ok(None));
        if !is_gap_owed && let Err(error) = owner::write(&shared.env, UNSAVED_FILE, String::new()).await {
            tracing::warn!(
                "{error}. After a crash a change feed reports its losses only with each slot's next entry"
            );
        }
        Unsaved { is_gap_owed }
    }

    pub fn look<E: Env>(&mut self, shared: &Shared<E>) {
        if !self.is_gap_owed {
            return;
        }
        let status = shared.status(shared.env.now().mono);
        if status.is_replica && status.is_link_up {
            self.is_gap_owed = false;
        } else if is_serving(shared) && shared.changes.feeds.is_on() {
            shared.changes.feeds.interrupt();
            self.is_gap_owed = false;
        }
    }
}
