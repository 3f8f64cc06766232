//! A crash may take back entries, and changes that consumers have seen. A file shows that at the next start (C8).

use super::state::{UNSAVED_FILE, UnsavedFile};
use crate::backup::owner;
use crate::config::Fsync;
use crate::env::Env;
use crate::replica::survive::is_serving;
use crate::shared::Shared;
use std::sync::atomic::Ordering;
use storage::disk::write_atomic;

/// After what the next process may lack writes that clients have seen.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Risk {
    None,
    /// The file has the id of the machine's boot.
    PowerFailure,
    /// The file is empty.
    Crash,
    /// The file is empty, and outlasts a shutdown: a replica outside of a cluster may be started as a primary.
    AnyEnd,
}

pub(super) struct Unsaved {
    /// The last process may have lost writes, and no primary has replaced this node's data since.
    is_gap_owed: bool,
    /// What this process has put into the file. `None`: the file is still that of the last process.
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
        let status = shared.status(shared.env.now().mono);
        if status.is_loading {
            return;
        }
        if self.is_gap_owed {
            if is_serving(shared) && shared.changes.feeds.is_on() {
                shared.changes.feeds.interrupt();
            } else if !(status.is_replica && status.is_link_up) {
                // The file stays as it is, for the next process.
                return;
            }
            self.is_gap_owed = false;
        }
        let risk = risk(shared);
        if self.noted.replace(risk) == Some(risk) {
            return;
        }
        let text = shared.env.boot_id().filter(|_| risk == Risk::PowerFailure).unwrap_or_default();
        let (file, disk) = (shared.changes.unsaved_file.clone(), shared.env.disk());
        let write = move || {
            let mut file = proto::lock(&file);
            if *file == UnsavedFile::Removed {
                return Ok(());
            }
            *file = UnsavedFile::Own;
            match risk {
                Risk::None if disk.exists(UNSAVED_FILE)? => disk.remove(UNSAVED_FILE),
                Risk::None => Ok(()),
                _ => write_atomic(&*disk, UNSAVED_FILE, text.as_bytes()),
            }
        };
        if let Err(error) = shared.env.blocking(write).await {
            let error = owner::unusable(UNSAVED_FILE, &error);
            tracing::warn!(
                "{error}. After a crash a change feed reports its losses only with each slot's next entry"
            );
        }
    }
}

fn risk<E: Env>(shared: &Shared<E>) -> Risk {
    let settings = shared.settings();
    if !settings.is_cluster && shared.state.is_replica.load(Ordering::Relaxed) {
        Risk::AnyEnd
    } else if !settings.appendonly || !shared.persist.status().is_log_complete {
        Risk::Crash
    } else if settings.appendfsync != Fsync::Always {
        Risk::PowerFailure
    } else {
        Risk::None
    }
}
