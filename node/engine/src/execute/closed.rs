//! States in which a server refuses all reads or all writes. Admission and the server's verdict of health both ask these functions.

use super::exec_context::Status;
use crate::{Error, Settings};
use proto::ClusterView;

/// Why a primary takes no write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WritesClosed {
    LogFails,
    SaveFails,
    FewReplicas,
    FewCopies,
}

impl WritesClosed {
    #[inline]
    pub fn of(status: &Status, settings: &Settings) -> Option<WritesClosed> {
        if status.is_log_failing {
            Some(WritesClosed::LogFails)
        } else if status.is_save_failing {
            Some(WritesClosed::SaveFails)
        } else if settings.min_replicas_to_write > status.good_replicas {
            Some(WritesClosed::FewReplicas)
        } else {
            status.is_short_of_copies.then_some(WritesClosed::FewCopies)
        }
    }

    pub(super) fn error(self) -> Error {
        Error::text(match self {
            WritesClosed::LogFails => {
                "MISCONF Errors writing to the AOF file: the disk refuses. Writes are disabled."
            }
            WritesClosed::SaveFails => {
                "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that may modify the data set are disabled, because this instance is configured to report errors during writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB error."
            }
            WritesClosed::FewReplicas => "NOREPLICAS Not enough good replicas to write.",
            WritesClosed::FewCopies => "NOREPLICAS Not enough in-sync copies to write.",
        })
    }
}

/// A replica answers MASTERDOWN.
#[inline]
pub fn is_stale(status: &Status, settings: &Settings) -> bool {
    status.is_replica && !status.is_link_up && !settings.replica_serve_stale_data
}

/// Writes get CLUSTERDOWN, and so do reads without `cluster-allow-reads-when-down`.
#[inline]
pub fn is_cluster_down(view: &ClusterView, settings: &Settings) -> bool {
    !view.is_ok && settings.cluster_require_full_coverage
}

/// Whether reads go on although the shared users and functions may be outdated.
pub fn allows_outdated_users(view: Option<&ClusterView>, settings: &Settings) -> bool {
    settings.cluster_allow_reads_when_down && view.is_some_and(|view| !view.is_ok)
}

/// Whether `restore-from` closes this node while it fills the shard. A primary without slots has nothing to wait for.
pub fn awaits_restore(status: &Status, view: Option<&ClusterView>) -> bool {
    status.is_replica || view.is_some_and(|view| view.me().serves_slots())
}
