//! A crash may take back entries, and changes that consumers have seen. A file shows that at the next start (C8).

use super::state::UNSAVED_FILE;
use crate::backup::owner;
use crate::config::Fsync;
use crate::env::Env;
use crate::replica::survive::is_serving;
use crate::shared::Shared;
use std::sync::atomic::Ordering;

/// What can lose writes that clients have seen, from the least likely on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Risk {
    None,
    /// The file has the id of the machine's boot.
    PowerFailure,
    /// The file is empty.
    Crash,
}

pub(super) struct Unsaved {
    /// The last process may have lost writes, and no primary has replaced this node's data since.
    is_gap_owed: bool,
    /// The highest that this process has put into the file. `None`: the file is still that of the last process.
    noted: Option<Risk>,
}

impl Unsaved {
    pub async fn begin<E: Env>(shared: &Shared<E>) -> Unsaved {
        let is_gap_owed = match owner::read(&shared.env, UNSAVED_FILE).await {
            Ok(None) => false,
            Ok(Some(text)) => shared.env.boot_id().is_none_or(|boot_id| boot_id != text),
            Err(_) => true,
        };
        Unsaved { is_gap_owed, noted: None }
    }

    pub async fn look<E: Env>(&mut self, shared: &Shared<E>) {
        if self.is_gap_owed {
            let status = shared.status(shared.env.now().mono);
            if is_serving(shared) && shared.changes.feeds.is_on() {
                shared.changes.feeds.interrupt();
            } else if !(status.is_replica && status.is_link_up) {
                // The file stays as it is, for the next process.
                return;
            }
            self.is_gap_owed = false;
        }
        let risk = match (shared.settings().appendonly, shared.settings().appendfsync) {
            (false, _) => Risk::Crash,
            (true, Fsync::Always) => Risk::None,
            (true, _) => Risk::PowerFailure,
        };
        if Some(risk) <= self.noted {
            return;
        }
        self.noted = Some(risk);
        shared.changes.is_unsaved_file_own.store(true, Ordering::Relaxed);
        let env = &shared.env;
        let result = match risk {
            Risk::None => owner::remove(env, UNSAVED_FILE).await,
            Risk::PowerFailure => owner::write(env, UNSAVED_FILE, env.boot_id().unwrap_or_default()).await,
            Risk::Crash => owner::write(env, UNSAVED_FILE, String::new()).await,
        };
        if let Err(error) = result {
            tracing::warn!(
                "{error}. After a crash a change feed reports its losses only with each slot's next entry"
            );
        }
    }
}
